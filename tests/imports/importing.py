"""What an operator does during an import, and what happens to the cluster meanwhile."""

from fixtures.site import Site, wait_for_status


class Imports(Site):
    """The imports of one cluster, from the remote `old`."""

    def s3(self, endpoint=None):
        """Retries `SlowDown`, which an import answers if a request has waited 15 s for the copy of its key."""
        client = super().s3(endpoint)

        def delay_s(response, attempts, **_):
            is_slow_down = response and response[1].get("Error", {}).get("Code") == "SlowDown"
            return 0.5 if is_slow_down and attempts < 10 else None

        client.meta.events.register("needs-retry.s3", delay_s)
        return client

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
        return wait_for_status(lambda: self.status(bucket), condition)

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
        self.kill(node)
