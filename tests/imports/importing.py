"""What an operator does during an import, and what happens to the cluster meanwhile."""

import json
import os
import signal
import urllib.error
import urllib.request
from contextlib import contextmanager, suppress

import stores
from fixtures.cluster import until

HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))
# A dead node must be noticed before another one takes its import, and retries back off.
PROGRESS_S_MAX = 120
# The nodes of a cluster take its first ports.
GATEWAY_PORT_OFFSET = 100


class Imports:
    """The imports of one cluster, from the remote `old`."""

    def __init__(self, cluster, holdfast):
        self.cluster, self.holdfast = cluster, holdfast
        self.dead = set()

    def living(self):
        return [node for node in range(len(self.cluster.rest_endpoints)) if node not in self.dead]

    def rest(self, method, path, document=None):
        headers = {"Authorization": f"Bearer {self.cluster.environment['HOLDFAST_ADMIN_TOKEN']}", "Content-Type": "application/json"}
        body = None if document is None else json.dumps(document).encode()
        request = urllib.request.Request(self.cluster.rest_endpoints[self.living()[0]] + path, body, headers, method=method)
        try:
            with HTTP.open(request, timeout=60) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{method} {path}: {error.code} {error.read().decode()}") from None

    def connect(self, store, url=None):
        self.holdfast("remote", "set", "old", *store.remote_arguments(url))

    def start(self, store, url=None, *flags):
        self.connect(store, url)
        return self.holdfast("import", "old", "--yes", *flags)

    def start_paused(self, *buckets):
        """The command line cannot stop before the first copy."""
        for bucket in buckets:
            self.rest("PUT", f"/v1/imports/{bucket}", {"remote": "old", "paused": True})

    def verify(self, bucket):
        """Begins passes now, without waiting for the next one and without finishing."""
        self.rest("PATCH", f"/v1/imports/{bucket}", {"verify": True})

    def status(self, bucket):
        return next(one for one in self.rest("GET", "/v1/imports")["imports"] if one["bucket"] == bucket)

    def wait(self, bucket, condition):
        """Returns the first status of which the condition holds."""
        seen = []

        def is_reached():
            seen[:] = [self.status(bucket)]
            return condition(seen[0])

        try:
            until(is_reached, PROGRESS_S_MAX)
        except AssertionError as error:
            raise AssertionError(f"{error}; the last status: {seen}") from None
        return seen[0]

    def wait_for_a_pass(self, *buckets):
        for bucket in buckets:
            self.wait(bucket, lambda status: status["passes"] > 0)

    def finish(self, *flags):
        return self.holdfast("import", "finish", "--yes", *flags)

    def refused_finish(self, bucket, *flags):
        """What the command says when it must not finish this bucket."""
        done = self.holdfast("import", "finish", "--bucket", bucket, *flags, check=False)
        assert done.returncode != 0 and self.status(bucket)["stage"] != "finished"
        return done.stdout + done.stderr

    def kill_node_of(self, bucket):
        name = self.wait(bucket, lambda status: status["node"])["node"]
        member = next(one for one in self.rest("GET", "/v1/cluster")["members"] if one["name"] == name)
        node = [url.rpartition("/")[2] for url in self.cluster.rest_endpoints].index(member["rest"].rpartition("/")[2])
        os.kill(json.loads((self.cluster.data / f"node-{node}/process.json").read_text())["pid"], signal.SIGKILL)
        self.dead.add(node)

    def restart_nodes(self):
        while self.dead:
            self.holdfast("dev", "start-node", str(self.dead.pop()), "--data", self.cluster.data)
        until(lambda: self.holdfast("cluster", "status", check=False).returncode == 0)

    def s3(self, endpoint=None):
        """A client of a living node. It retries `SlowDown`, the answer to a request that has waited long for its key's copy."""
        client = self.cluster.s3(endpoint or self.cluster.s3_endpoints[self.living()[-1]])

        def delay_s(response, attempts, **_):
            is_slow_down = response and response[1].get("Error", {}).get("Code") == "SlowDown"
            return 0.5 if is_slow_down and attempts < 10 else None

        client.meta.events.register("needs-retry.s3", delay_s)
        return client


@contextmanager
def gateway(binary, cluster, directory):
    """Yields the S3 endpoint of a gateway that is ready."""
    directory.mkdir()
    port = cluster.port_base + GATEWAY_PORT_OFFSET
    nodes = ",".join(f"127.0.0.1:{cluster.port_base + 10 * node + 2}" for node in range(len(cluster.s3_endpoints)))
    command = [binary, "gateway", "--via", nodes, "--token-file", cluster.data / "node-0/data/gateway-token"]
    command += ["--s3-bind", f"127.0.0.1:{port}", "--rest-bind", f"127.0.0.1:{port + 1}"]

    def is_ready():
        with suppress(OSError), HTTP.open(f"http://127.0.0.1:{port + 1}/health/ready", timeout=5):
            return True
        return False

    with stores.serving(command, directory) as wait_for:
        wait_for(is_ready)
        yield f"http://127.0.0.1:{port}"
