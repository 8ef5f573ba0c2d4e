"""Nodes join on a later day, find back after the members have changed, and stay out once they are removed.

The script starts its own servers, on the ports after those of the cluster that it gets.
"""

import atexit
import os
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import time
import urllib.request

import harness
import nodes
from harness import WORK, check, run
from members import change, members_up, until

PORT_BASE = int(harness.S3_ENDPOINTS[0].rsplit(":", 1)[1]) + 10
SECRET_FILE = str(harness.write_file(WORK / "secret", os.urandom(32).hex().encode() + b"\n"))
BODY = harness.random_bytes(300_000)
DENIED = 5
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))


class Server:
    def __init__(self, name: str, slot: int) -> None:
        self.name, self.data, self.slot = name, WORK / f"{name}-{slot}", slot
        self.log = self.data.with_suffix(".log")

    def start(self, *flags: str) -> "Server":
        self.port = PORT_BASE + 3 * self.slot + 2
        s3, rest, self.address = (f"127.0.0.1:{self.port - back}" for back in (2, 1, 0))
        self.s3, self.rest = harness.s3_client(f"http://{s3}"), f"http://{rest}"
        command = [nodes.BINARY, "server", "--data", str(self.data), "--name", self.name, "--s3-bind", s3, "--rest-bind", rest]
        command += ["--node-bind", self.address, "--shutdown-delay-s=0", "--message-life-ms=2000", *flags]
        keys = {"ROOT_ACCESS_KEY": harness.ACCESS_KEY, "ROOT_SECRET_KEY": harness.SECRET_KEY}
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env={f"HOLDFAST_{name}": value for name, value in keys.items()})
        atexit.register(self.process.kill)
        return self

    def is_ready(self) -> bool:
        assert self.process.poll() is None, self.log.read_text()[-600:]
        try:
            return bool(urllib.request.urlopen(f"{self.rest}/health/ready", timeout=5))
        except OSError:
            return False

    def serves(self) -> "Server":
        until(self.is_ready)
        assert self.s3.get_object(Bucket="kept", Key="first")["Body"].read() == BODY
        return self

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def ends(self, code: int, saying: str) -> None:
        assert self.process.wait(60) == code and saying in self.log.read_text()[-1500:], self.log.read_text()[-600:]

    def invitation(self) -> list[str]:
        return ["--join", self.address, "--token", run(nodes.BINARY, "cluster", "token", "--rest-endpoint", self.rest).strip()]

    def sees(self, names: str) -> None:
        until(lambda: members_up(self.rest) == dict.fromkeys(names, True))

    def use_admin_token(self) -> None:
        os.environ["HOLDFAST_ADMIN_TOKEN"] = (self.data / "admin-token").read_text().strip()


def may_offer_keys(holder: Server, to: Server) -> bool:
    identity = holder.data / "identity"
    context = ssl.create_default_context(cafile=identity / "authority.pem")
    context.check_hostname = False
    context.load_cert_chain(identity / "node.pem", identity / "node.key")
    context.set_alpn_protocols(["holdfast-keys/1"])
    with context.wrap_socket(socket.create_connection(("127.0.0.1", to.port), 10)) as connection:
        return b"only a member" not in connection.recv(200)


a = Server("a", 0).start()
until(a.is_ready)
a.use_admin_token()
a.s3.create_bucket(Bucket="kept")
a.s3.put_object(Bucket="kept", Key="first", Body=BODY)
shutil.copytree(a.data / "identity", WORK / "first-identity")

with check("a node that is killed again and again while it joins becomes one member"):
    b, invitation = Server("b", 1), a.invitation()
    for wait_ms in (0, 5, 10, 20, 40, 80):
        b.start(*invitation)
        until(lambda: any(b.data.glob("identity*")))
        time.sleep(wait_ms / 1000)
        b.kill()
    b.start(*invitation).serves().sees("ab")

with check("a node whose answer was lost gets the same id from another member"):
    c = Server("c", 2).start(*invitation).serves()
    c.kill()
    key, first = ((c.data / "identity" / name).read_bytes() for name in ("node.key", "node"))
    shutil.rmtree(c.data)
    harness.write_file(c.data / "identity.joining", key)
    c.start(*b.invitation()).serves().sees("abc")
    assert (c.data / "identity/node").read_bytes() == first
    change(a.rest, "add", "b", "c")

with check("the name of a running member is refused, and so is a store without an identity"):
    Server("b", 3).start(*invitation).ends(DENIED, "another --name")
    used = Server("used", 3)
    shutil.copytree(b.data / "store", used.data / "store")
    used.start(*invitation).ends(2, "joins only empty")

with check("the founder returns with the identity of its first day and no store, and does not stay alone"):
    a.kill()
    shutil.rmtree(a.data)
    shutil.copytree(WORK / "first-identity", a.data / "identity")
    a.start("--disk-lost=fill")
    until(lambda: "is refilled and holds" in a.log.read_text())
    a.serves().sees("abc")

with check("replaced secrets end a token, and a new token brings the new keys"):
    for name in ("admin-token", "gateway-token", "cluster-secret", "certificates"):
        run(nodes.BINARY, "secret", "replace", name, "--rest-endpoint", a.rest)
        a.use_admin_token()
    Server("late", 3).start(*invitation).ends(DENIED, "holdfast cluster token")
    d = Server("d", 3).start(*c.invitation()).serves()
    d.sees("abcd")

with check("the cluster secret admits a node only through a member that is told to"):
    d.kill()
    b.kill()
    b.start("--cluster-secret-file", SECRET_FILE)
    e = Server("e", 4).start("--join", b.address, "--cluster-secret-file", SECRET_FILE)
    until(lambda: "its secret admits no further node" in e.log.read_text())
    b.kill()
    b.start("--cluster-secret-file", SECRET_FILE, "--admit-by-secret")
    e.serves()

with check("all first members are drained, and a node joins after that"):
    change(e.rest, "add", "e")
    change(e.rest, "drain", "a", "b", "c")
    for server in (a, b, c):
        server.ends(0, "has left the cluster")
    f = Server("f", 5).start(*e.invitation()).serves()

with check("a node whose peers have all left is found at its address, or finds the members through --join"):
    d.start().serves().sees("def")
    f.sees("def")
    f.kill()
    g = Server("g", 6).start(*e.invitation()).serves()
    change(g.rest, "replace", "e", "g")
    d.kill()
    f.slot = 7
    f.start("--join", g.address).serves()

with check("a removed node learns it, stays stopped without touching its store, and its certificate is refused"):
    assert may_offer_keys(d, g)
    change(g.rest, "remove", "d")
    g.sees("fg")
    assert not may_offer_keys(d, g)
    d.start().ends(DENIED, "was removed from its cluster")
    before = harness.tree_digests(d.data / "store")
    d.start().ends(DENIED, "holdfast cluster token")
    assert harness.tree_digests(d.data / "store") == before
    g.serves().sees("fg")

harness.finish()
