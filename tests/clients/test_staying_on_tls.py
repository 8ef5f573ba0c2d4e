"""Nothing leaves TLS silently, neither a client nor a new node.

A plain node advertises the port of a relay, which counts the connections that reach it without TLS.
"""

import json
import os
import random
import re
import select
import socket
import ssl
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from urllib.parse import urlsplit

import holdfast_client
import pytest
from fixtures.cluster import reserved_ports, until
from fixtures.stores import serving

TOKEN, KEY, SECRET = "tls-tests-token-0123456789abcdef", "TLSTESTSROOTKEY", "tls-tests-secret-0123456789abcdef"
# Direct transfers spread the five parts of such a file over the nodes.
LARGE_BYTES = 40 << 20


class Listener:
    """Counts the connections to a port on loopback, and serves each in a thread. With `pem` it ends TLS."""

    def __init__(self, serve: Callable[[socket.socket], None], pem: Path | None = None) -> None:
        self.socket, self.connections, self.tls = socket.create_server(("127.0.0.1", 0)), 0, None
        self.url = f"{'https' if pem else 'http'}://127.0.0.1:{self.socket.getsockname()[1]}"
        if pem:
            self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            self.tls.load_cert_chain(pem)
        threading.Thread(target=self.accept, args=[serve], daemon=True).start()

    def accept(self, serve: Callable[[socket.socket], None]) -> None:
        def run(client: socket.socket) -> None:
            with suppress(OSError), self.tls.wrap_socket(client, server_side=True) if self.tls else client as stream:
                serve(stream)

        with suppress(OSError):
            while client := self.socket.accept()[0]:
                self.connections += 1
                threading.Thread(target=run, args=[client], daemon=True).start()

    def close(self) -> None:
        self.socket.shutdown(socket.SHUT_RDWR)
        self.socket.close()


def relay_to(port: int) -> Callable[[socket.socket], None]:
    def serve(client: socket.socket) -> None:
        with socket.create_connection(("127.0.0.1", port)) as node:
            while True:
                for source in select.select([client, node], [], [])[0]:
                    # This exceeds a record of TLS, so that no decrypted bytes stay hidden from `select`.
                    if not (data := source.recv(1 << 16)):
                        return
                    (node if source is client else client).sendall(data)

    return serve


class Nodes:
    """Servers that are started as an operator starts them, and commands that know only the TLS of the node `a`."""

    def __init__(self, binary: Path, work: Path, port_base: int, stack: ExitStack) -> None:
        self.binary, self.work, self.port_base, self.stack = binary, work, port_base, stack
        self.pem, self.authority = work / "a/data/identity/tls.pem", work / "a/data/identity/ca.pem"
        self.relays: list[Listener] = []
        self.environment = {
            "HOLDFAST_S3_ENDPOINTS": f"https://127.0.0.1:{self.port('a')}",
            "HOLDFAST_REST_ENDPOINTS": f"https://127.0.0.1:{self.port('a') + 1}",
            "HOLDFAST_ADMIN_TOKEN": TOKEN,
            "AWS_ACCESS_KEY_ID": KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET,
            "AWS_CA_BUNDLE": str(self.authority),
        }

    def port(self, name: str) -> int:
        return self.port_base + 10 * (ord(name) - ord("a"))

    def binds(self, name: str) -> list[str]:
        return [f"--{kind}-bind=127.0.0.1:{self.port(name) + offset}" for offset, kind in enumerate(["s3", "rest", "node"])]

    def listen(self, serve: Callable[[socket.socket], None], has_tls: bool = False) -> Listener:
        listener = Listener(serve, self.pem if has_tls else None)
        self.stack.callback(listener.close)
        return listener

    def run(self, name: str, *arguments: str, until_logged: str = "ready to serve", **environment: str) -> str:
        directory = self.work / name
        directory.mkdir()
        wait_for = self.stack.enter_context(serving([self.binary, *arguments], directory, **environment))
        wait_for(lambda: until_logged in (directory / "server.log").read_text())
        return (directory / "server.log").read_text()

    def start(self, name: str, *flags: str) -> None:
        secrets = {"HOLDFAST_ROOT_ACCESS_KEY": KEY, "HOLDFAST_ROOT_SECRET_KEY": SECRET, "HOLDFAST_ADMIN_TOKEN": TOKEN}
        self.run(name, "server", "--data=data", f"--name={name}", f"--host={name}", *self.binds(name), *flags, **secrets)

    def start_plain(self, name: str, *flags: str) -> None:
        s3, rest = (self.listen(relay_to(self.port(name) + offset)) for offset in (0, 1))
        self.relays += [s3, rest]
        self.start(name, f"--s3-advertise={s3.url}", f"--rest-advertise={rest.url}", *flags)

    def holdfast(self, *arguments: str, code: int | None = 0, input: str = "", **environment: str) -> subprocess.CompletedProcess[str]:
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.work)} | self.environment | environment
        command = [self.binary, *arguments]
        done = subprocess.run(command, cwd=self.work, env=environment, input=input, capture_output=True, text=True, timeout=300)
        assert code in (done.returncode, None), done.stdout + done.stderr
        return done

    def joining(self, name: str) -> list[str]:
        return [f"--join=127.0.0.1:{self.port(name) + 2}", f"--token={self.holdfast('cluster', 'token').stdout.strip()}"]

    def status(self) -> dict:
        return json.loads(self.holdfast("cluster", "status", "--json", code=None).stdout)

    @contextmanager
    def staying_on_tls(self) -> Iterator[None]:
        before = [relay.connections for relay in self.relays]
        yield
        assert [relay.connections for relay in self.relays] == before, "a client has connected without TLS"

    def copy_both_ways(self, bucket: str, **environment: str) -> None:
        content = random.Random(1).randbytes(LARGE_BYTES)
        (self.work / "large").write_bytes(content)
        self.holdfast("cp", "large", f"hf://{bucket}/large", **environment)
        self.holdfast("cp", f"hf://{bucket}/large", f"{bucket}.back", **environment)
        assert (self.work / f"{bucket}.back").read_bytes() == content


@contextmanager
def nodes_in(binary: Path, work: Path) -> Iterator[Nodes]:
    """Begins with the node `a`, a cluster of its own with --tls-auto."""
    with reserved_ports() as port_base, ExitStack() as stack:
        nodes = Nodes(binary, work, port_base, stack)
        nodes.start("a", "--found=1", "--tls-auto", "--website-domain=web.example.org", "--website-host=www.example.org")
        yield nodes


@pytest.fixture(scope="module")
def mixed(binary: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    """`a` has TLS, and `b` was started without."""
    with nodes_in(binary, tmp_path_factory.mktemp("mixed")) as nodes:
        nodes.start_plain("b", *nodes.joining("a"))
        nodes.holdfast("cluster", "add", "b", "--yes")
        nodes.holdfast("mb", "hf://small")
        nodes.holdfast("cp", "-", "hf://small/one", input="one")
        yield nodes


@pytest.fixture
def alone(binary: Path, work: Path) -> Iterator[Nodes]:
    with nodes_in(binary, work) as nodes:
        yield nodes


def kinds_of(status: dict) -> list[str]:
    return [finding["kind"] for finding in status["findings"]]


def test_the_printed_command_starts_a_node_with_tls(alone: Nodes) -> None:
    """The command lacked --tls-auto, so a node that joined by it served plain HTTP."""
    printed = alone.holdfast("cluster", "token")
    [flags] = re.findall(r"holdfast server --data DIR (.*) --name NAME", printed.stderr)
    alone.start("b", *flags.replace("TOKEN", printed.stdout.strip()).split())
    alone.holdfast("ls", HOLDFAST_S3_ENDPOINTS=f"https://127.0.0.1:{alone.port('b')}")
    alone.holdfast("cluster", "add", "b", "--yes")
    assert "plain_http" not in kinds_of(alone.status())


def test_a_founder_logs_a_command_with_its_kind_of_tls(mixed: Nodes) -> None:
    """The command in the log of a founder lacked the flags, too."""
    for name, flags, printed in [
        ("f", ["--tls-auto"], "--tls-auto"),
        ("g", [f"--tls-cert={mixed.pem}", f"--tls-key={mixed.pem}"], "--tls-cert FILE --tls-key FILE"),
    ]:
        log = mixed.run(name, "server", "--data=data", "--found=3", *mixed.binds(name), *flags, until_logged="--token TOKEN")
        assert f"--token TOKEN {printed}" in log


def test_the_status_names_a_plain_node(mixed: Nodes) -> None:
    """The status was green. It still ends with 0, because a rolling change to TLS must fail no script."""
    until(lambda: "plain_http" in kinds_of(mixed.status()))
    shown = mixed.holdfast("cluster", "status").stdout
    assert "Clients reach b by plain HTTP" in shown and "--tls-auto" in shown


def test_direct_transfers_pass_over_a_plain_node(mixed: Nodes) -> None:
    """With only https endpoints, `cp` sent parts to the plain node, and read them from there."""
    # With one copy, some chunks lie only on the plain node.
    holdfast_client.Client.from_env(mixed.environment).create_bucket("single", n=1, r=1, w=1)
    with mixed.staying_on_tls():
        mixed.copy_both_ways("single")


def test_a_plain_rest_endpoint_gets_no_objects_that_are_meant_for_tls(mixed: Nodes) -> None:
    """Large files went to the REST endpoint, whatever the scheme of the S3 endpoint was."""
    with mixed.staying_on_tls():
        mixed.copy_both_ways("small", HOLDFAST_REST_ENDPOINTS=mixed.relays[1].url)


@pytest.mark.parametrize("command", ["repair", "cluster free-space", "bucket orphans"])
def test_a_command_for_each_node_refuses_a_plain_one(mixed: Nodes, command: str) -> None:
    """These asked each member at the address that it advertises."""
    plain = mixed.relays[1].url
    with mixed.staying_on_tls():
        assert f"add {plain} to --rest-endpoints" in mixed.holdfast(*command.split(), code=2).stderr
    mixed.holdfast(*command.split(), "--rest-endpoints", f"{mixed.environment['HOLDFAST_REST_ENDPOINTS']},{plain}")


@pytest.mark.parametrize("command", ["repair", "cluster free-space", "bucket orphans"])
def test_a_command_for_each_node_takes_a_given_endpoint_with_tls(mixed: Nodes, command: str) -> None:
    """The warning of `bucket orphans` advised to add such an endpoint, but the command then ignored it."""
    proxy = mixed.listen(relay_to(mixed.port("b") + 1), has_tls=True)
    with mixed.staying_on_tls():
        mixed.holdfast(*command.split(), "--rest-endpoints", f"{mixed.environment['HOLDFAST_REST_ENDPOINTS']},{proxy.url}")


def test_env_and_setup_hand_out_no_plain_endpoint(mixed: Nodes) -> None:
    """Their lists had the plain node, to which a shell and the nightly backup failed over."""
    local = {"HOLDFAST_DATA": str(mixed.work / "a/data")}
    printed = mixed.holdfast("env", **local)
    assert "https://" in printed.stdout and "http://" not in printed.stdout
    assert f"{mixed.relays[0].url} is left out" in printed.stderr
    mixed.holdfast("identity", "a.identity", **local)
    assert "http://" not in (mixed.work / "a.identity").read_text()
    # The files of earlier releases have such lists.
    both = f"{mixed.environment['HOLDFAST_S3_ENDPOINTS']},{mixed.relays[0].url}"
    done = mixed.holdfast("setup", "--root=root", f"--endpoints={both}", "a.identity")
    assert f"will use {mixed.relays[0].url} without TLS" in done.stderr


def test_the_shell_connects_with_tls(mixed: Nodes) -> None:
    """`connect HOST:PORT` always chose plain HTTP."""
    assert "connected to a" in mixed.holdfast("shell", input=f"connect 127.0.0.1:{mixed.port('a') + 1}\n").stdout


def test_no_client_follows_a_redirect_to_plain_http(mixed: Nodes) -> None:
    """Commands repeated their signed requests, with the bodies, wherever a proxy pointed."""
    target = mixed.listen(lambda client: None)

    def redirect(client: socket.socket) -> None:
        while client.recv(1 << 16):
            client.sendall(f"HTTP/1.1 307 Temporary Redirect\r\nLocation: {target.url}/\r\nContent-Length: 0\r\n\r\n".encode())

    proxy = mixed.listen(redirect, has_tls=True).url
    endpoints = {"HOLDFAST_S3_ENDPOINTS": proxy, "HOLDFAST_REST_ENDPOINTS": proxy}
    mixed.holdfast("backup", "key", "backup.key")
    for command in ["ls", "cat hf://small/one", "key list", "backup create archive --key-file backup.key"]:
        assert f"redirects to plain HTTP, at {target.url}" in mixed.holdfast(*command.split(), code=4, **endpoints).stderr
    with pytest.raises(holdfast_client.HoldfastError):
        holdfast_client.Client.from_env(mixed.environment | endpoints).list_secrets()
    assert target.connections == 0


def test_a_gateway_says_that_it_has_no_tls(mixed: Nodes) -> None:
    """It ignored the variable of the nodes' settings without a word."""
    flags = [f"--via=127.0.0.1:{mixed.port('a') + 2}", f"--token-file={mixed.work}/a/data/gateway-token", *mixed.binds("h")[:2]]
    assert "this gateway serves plain HTTP" in mixed.run("h", "gateway", *flags, HOLDFAST_TLS_AUTO="true")


@pytest.mark.soak
def test_a_proxy_before_plain_nodes_keeps_working(alone: Nodes) -> None:
    """Large files bypassed the proxy that ends TLS, and nothing said that a link or a command did so."""
    # The node `a` only lends its certificate to the proxy.
    s3, rest = (alone.listen(relay_to(alone.port("b") + offset), has_tls=True) for offset in (0, 1))
    alone.environment |= {"HOLDFAST_S3_ENDPOINTS": s3.url, "HOLDFAST_REST_ENDPOINTS": rest.url}
    alone.start_plain("b", "--found=1")
    assert "would serve plain HTTP" in alone.holdfast("cluster", "token").stderr
    alone.start_plain("c", *alone.joining("b"))
    alone.start_plain("w", *alone.joining("b"), "--witness")
    with alone.staying_on_tls():
        alone.holdfast("cluster", "add", "c", "w", "--yes")
        alone.holdfast("mb", "hf://proxied")
        alone.copy_both_ways("proxied")
        alone.holdfast("backup", "key", "backup.key")
        alone.holdfast("backup", "create", "archive", "--key-file", "backup.key")
        assert "the link is plain HTTP" in alone.holdfast("share", "hf://proxied/large").stderr
        session = alone.holdfast("shell", input=f"connect {rest.url}\nsave star Vega\ncat star\n")
        assert "Vega" in session.stdout and "advertises S3 without TLS" in session.stderr
        alone.holdfast("repair", "--send-admin-token", code=2)
    assert "c is asked without TLS" in alone.holdfast("repair").stderr
    assert "plain_http" not in kinds_of(alone.status())
    browser = HTTPSConnection(urlsplit(s3.url).netloc, context=ssl.create_default_context(cafile=alone.authority))
    browser.request("GET", "/", headers={"Accept": "text/html", "X-Forwarded-Proto": "https"})
    assert browser.getresponse().getheader("Location") is None


def test_a_proxy_may_have_the_ports_of_its_node(mixed: Nodes) -> None:
    """The node took an advertised URL with its own port for its own address, and replaced the proxy's https by http."""
    console = f"https://proxy.example.org:{mixed.port('e') + 1}"
    mixed.start("e", "--found=1", f"--rest-advertise={console}")
    browser = HTTPConnection("127.0.0.1", mixed.port("e"))
    browser.request("GET", "/", headers={"Accept": "text/html"})
    assert browser.getresponse().getheader("Location") == f"{console}/console/"


@pytest.mark.parametrize("bucket", ["blog", "www.example.org"])
def test_the_certificate_covers_websites(mixed: Nodes, bucket: str) -> None:
    """The address that `bucket website` printed failed verification."""
    mixed.holdfast("mb", f"hf://{bucket}")
    said = mixed.holdfast("bucket", "website", bucket, "--public", "--yes").stderr
    [url] = map(urlsplit, re.findall(r"The website is at (\S+)", said))
    context = ssl.create_default_context(cafile=mixed.authority)
    context.wrap_socket(socket.create_connection(("127.0.0.1", url.port)), server_hostname=url.hostname).close()
    assert "does not cover" not in said


def test_a_website_that_no_wildcard_covers_is_named(mixed: Nodes) -> None:
    """A wildcard stands for one label, so it does not cover a bucket with a dot."""
    mixed.holdfast("mb", "hf://my.blog")
    said = mixed.holdfast("bucket", "website", "my.blog", "--public", "--yes").stderr
    assert "does not cover my.blog.web.example.org" in said
