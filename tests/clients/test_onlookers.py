"""No request and no stop waits for a log, a stream of events or a receiver that nobody reads."""

import json
import os
import re
import socket
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from fixtures.cluster import until
from fixtures.machine import ACCESS_KEY, ADMIN_TOKEN, SECRET_KEY
from fixtures.plain_s3 import ask, signed
from fixtures.servers import KEYS
from fixtures.site import HTTP

# Far below the minute after which a server cuts its own stop short.
STOP_S_MAX = 30


class FullPipe:
    """A pipe that takes no further byte until it is read."""

    def __init__(self, is_blocking=True):
        self.reader, self.writer = os.pipe()
        os.set_blocking(self.reader, False)
        os.set_blocking(self.writer, False)
        with suppress(BlockingIOError):
            while True:
                os.write(self.writer, b"\n" * 4096)
        os.set_blocking(self.writer, is_blocking)
        self.text = ""

    def read(self):
        """All that has arrived so far."""
        with suppress(BlockingIOError):
            while more := os.read(self.reader, 1 << 20):
                self.text += more.decode(errors="replace")
        return self.text


@pytest.fixture
def pipe(request):
    full = FullPipe(getattr(request, "param", True))
    yield full
    os.close(full.reader)
    os.close(full.writer)


def put_and_delete(endpoint, rounds):
    for _ in range(rounds):
        assert ask(endpoint, "PUT", "/box/key", b"kelp").status == 200
        assert ask(endpoint, "DELETE", "/box/key").status == 204


def launch(servers, kind, output):
    own = ["server", *servers.ports, "--shutdown-delay-s=0"]
    if kind == "gateway":
        ports = [f"--{name}-bind=127.0.0.1:{servers.port + 10 + offset}" for offset, name in enumerate(("s3", "rest", "node"))]
        node = servers.launch("server", "--data=data", *ports, variables=KEYS)
        servers.wait_until_ready(node, f"http://127.0.0.1:{servers.port + 11}")
        own = ["gateway", *servers.ports[:2], "--shutdown-delay-s=0", f"--via=127.0.0.1:{servers.port + 12}"]
        return servers.launch(*own, "--token-file=data/gateway-token", output=output)
    if kind == "minio":
        ports = [f"--address=127.0.0.1:{servers.port}", f"--console-address=127.0.0.1:{servers.port + 1}"]
        root = {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY}
        return servers.launch("server", "data", *ports, variables=root, output=output)
    data = ["--data=d{1..2}", "--allow-shared-disk"] if kind == "launcher" else ["--data=data"]
    return servers.launch(*own, *data, "--log-format=plain", variables=KEYS, output=output)


@pytest.mark.parametrize("kind", ["server", *(pytest.param(kind, marks=pytest.mark.soak) for kind in ("minio", "gateway", "launcher"))])
def test_a_server_whose_output_is_not_read_serves_and_stops(servers, pipe, kind):
    """A test suite started a server with its output in a pipe. After 77 puts and deletions it hung, and ignored SIGTERM."""
    process = launch(servers, kind, pipe.writer)
    servers.wait_until_ready(process)
    assert ask(servers.s3, "PUT", "/box").status == 200
    put_and_delete(servers.s3, 10)
    process.terminate()
    assert process.wait(STOP_S_MAX) == 0


@pytest.mark.soak
def test_a_test_cluster_whose_output_is_not_read_serves_and_stops(servers, pipe):
    """`holdfast dev` handles SIGTERM itself, so a blocked write of its banner kept it and its nodes running."""
    process = servers.launch("dev", "--nodes=1", "--data=dev", f"--port-base={servers.port}", "--env-file=env", output=pipe.writer)
    servers.cleanup.callback(servers.run, "dev", "stop", "--data=dev")
    until((servers.work / "env").exists)
    servers.wait_until_ready(process)
    process.terminate()
    assert process.wait(STOP_S_MAX) == 0
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", servers.port))


@pytest.mark.soak
@pytest.mark.parametrize("pipe", [True, False], indirect=True, ids=["blocking", "non-blocking"])
def test_each_line_arrives_whole_or_is_counted(servers, pipe):
    """The log had no queue, so it could only block. In a non-blocking pipe, it lost lines without a word."""
    process = servers.launch("server", "--data=data", *servers.ports, "--log=warn,access=info", variables=KEYS, output=pipe.writer)
    servers.wait_until_ready(process)

    def dropped():
        with HTTP.open(f"{servers.rest}/metrics", timeout=20) as page:
            return int(re.search(r"^holdfast_log_dropped_total (\d+)", page.read().decode(), re.M)[1])

    assert dropped() == 0
    sent = 0
    while not dropped():
        assert sent < 20_000, "the queue has no bound"
        for _ in range(200):
            assert ask(servers.s3, "GET", "/absent/" + "k" * 1000).status == 404
        sent += 200
    until(lambda: "log lines were dropped" in pipe.read())
    assert ask(servers.s3, "GET", "/absent/last").status == 404
    until(lambda: re.search("/absent/last.*\n", pipe.read()))
    lines = [json.loads(line) for line in pipe.text[: pipe.text.rindex("\n")].splitlines() if line]
    reported = sum(line["lines"] for line in lines if "log lines were dropped" in line.get("message", ""))
    assert reported == dropped()
    assert 0 < sent - sum("kkk" in line.get("path", "") for line in lines) <= reported


def test_dropped_lines_are_a_finding(servers):
    """Only a counter showed that a log had gaps, and the warning about them went into that same log."""
    reader, writer = os.pipe()
    servers.cleanup.callback(os.close, reader)
    process = servers.launch("server", "--data=data", *servers.ports, "--log=access=info", variables=KEYS, output=writer)
    os.close(writer)
    servers.wait_until_ready(process)

    def findings():
        variables = {"HOLDFAST_REST_ENDPOINT": servers.rest, "HOLDFAST_ADMIN_TOKEN": ADMIN_TOKEN}
        return servers.run("cluster", "status", "--json", variables=variables).stdout

    assert "log_dropped" not in findings()
    # A write to a pipe without a reader fails, which drops lines at once. A full queue takes thousands of requests.
    with open(os.devnull) as nothing:
        os.dup2(nothing.fileno(), reader)
    assert ask(servers.s3, "GET", "/absent/key").status == 404
    until(lambda: "log_dropped" in findings())
    assert re.search(r"\d+ log lines? (was|were) dropped lately on \w", findings())


@pytest.mark.parametrize("log_format", ["plain", "json"])
def test_the_reason_of_a_failed_start_waits_for_the_reader(servers, pipe, log_format):
    """A queue must not lose the last lines, which are written just before the process exits."""
    with socket.create_server(("127.0.0.1", servers.port)):
        process = servers.launch("server", "--data=data", *servers.ports, f"--log-format={log_format}", output=pipe.writer)
        until(lambda: any("pipe_write" in path.read_text() for path in Path(f"/proc/{process.pid}/task").glob("*/wchan")))
        until(lambda: "cannot open the S3 port" in pipe.read())
        assert process.wait(STOP_S_MAX) == 1


@pytest.mark.soak
def test_a_failed_start_ends_although_nobody_reads_why(servers, pipe):
    """The process stayed in the write of its error, so no supervisor could start it again."""
    with socket.create_server(("127.0.0.1", servers.port)):
        process = servers.launch("server", "--data=data", *servers.ports, "--log-format=plain", output=pipe.writer)
        assert process.wait(STOP_S_MAX) == 1


@pytest.mark.soak
def test_streams_and_receivers_that_are_never_read_hold_up_nothing(servers):
    """Besides the log, a server writes to the console's stream, to those of REST and gRPC, and to webhooks of events and audit records."""
    sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "examples/python"))
    from holdfast_grpc import Holdfast

    process = servers.start("--data=data")
    assert ask(servers.s3, "PUT", "/box").status == 200

    def holdfast(*arguments):
        done = servers.run(*arguments, variables={"HOLDFAST_REST_ENDPOINT": servers.rest, "HOLDFAST_ADMIN_TOKEN": ADMIN_TOKEN})
        assert done.returncode == 0, done.stdout
        return done.stdout

    with ExitStack() as onlookers:

        def request(port, target, headers):
            connection = onlookers.enter_context(socket.socket())
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
            connection.connect(("127.0.0.1", port))
            connection.sendall("\r\n".join([f"GET {target} HTTP/1.1", *map(": ".join, headers.items()), "", ""]).encode())
            connection.settimeout(STOP_S_MAX)
            return int(connection.recv(12).split()[1])

        for target in ("/v1/cluster/stream", "/v1/cluster/events"):
            assert request(servers.port + 1, target, {"host": "127.0.0.1", "authorization": f"Bearer {ADMIN_TOKEN}"}) == 200
        # Holdfast does not serve the streams of `mc admin trace` and `mc watch`.
        for target in ("/minio/admin/v3/trace", "/box?events=s3%3AObjectCreated%3A%2A&ping=10"):
            request(servers.port, target, signed("GET", f"127.0.0.1:{servers.port}", target, (ACCESS_KEY, SECRET_KEY), {}))
        client = Holdfast(f"127.0.0.1:{servers.port + 1}", ADMIN_TOKEN)
        onlookers.callback(client.close)
        watch = client.Cluster.Watch()
        watch.initial_metadata()
        receiver = onlookers.enter_context(socket.create_server(("127.0.0.1", 0)))
        arn = re.search(r"arn:\S+", holdfast("webhook", "set", "silent", f"http://127.0.0.1:{receiver.getsockname()[1]}/"))[0]
        holdfast("audit", "enable", "--webhook", "silent")
        rule = f"<QueueConfiguration><Queue>{arn}</Queue><Event>s3:ObjectCreated:*</Event></QueueConfiguration>"
        rules = f"<NotificationConfiguration>{rule}</NotificationConfiguration>".encode()
        assert ask(servers.s3, "PUT", "/box?notification", rules, {"x-amz-skip-destination-validation": "true"}).status == 200
        put_and_delete(servers.s3, 500)
        receiver.settimeout(STOP_S_MAX)
        onlookers.enter_context(receiver.accept()[0])
        process.terminate()
        assert process.wait(STOP_S_MAX) == 0
