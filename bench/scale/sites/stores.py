"""Holdfast or Garage across the sites of a network, with each site as a zone, and a client beside each site's first node.

The data lie in memory, so that only the links are slow. Node `b1` is the first one of the second site, and logs to `b1/log`.
"""

import http.client
import json
import os
import secrets
import socket
import subprocess
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from itertools import permutations
from pathlib import Path
from typing import Any, NamedTuple

from scale.peers import READY_S_MAX, Processes, form_garage, garage_settings
from scale.s3 import Key, request_head
from scale.servers import HTTP, PORTS_PER_NODE, until
from scale.sites.network import Network

BUCKET = "sites"
# No other program has ports in these namespaces.
FIRST_PORT = 9000
MEMORY = Path("/dev/shm")
# So many clients fill a store, which hides the round trips of their puts.
CLIENTS = 24


class Answer(NamedTuple):
    # None if no whole answer came in time.
    status: int | None
    body: bytes
    seconds: float


@dataclass
class Node:
    name: str
    site: int
    address: str
    # That of S3. The node's other ports follow it.
    port: int
    processes: Processes

    def kill(self) -> None:
        self.processes.close()
        self.processes.started.clear()


class Store(ExitStack):
    """The nodes of one store. They are killed at the end of the block."""

    def __init__(self, program: str, network: Network, logs: Path, nodes_per_site: int, disks: int, flags: Sequence[str]) -> None:
        super().__init__()
        self.program, self.network, self.logs, self.disks = program, network, logs, disks
        # Garage accepts only keys of this form.
        self.key = Key(f"GK{secrets.token_hex(12)}", secrets.token_hex(32))
        self.data = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="holdfast-sites-", dir=MEMORY if MEMORY.is_dir() else None)))
        # Every node of Holdfast gets these.
        self.flags = flags
        self.nodes: list[Node] = []
        for site in network.sites:
            for _ in range(nodes_per_site):
                self.add_node(site)

    def add_node(self, site: int) -> Node:
        """Gives a further node its name, ports and log, and does not start it."""
        number = sum(node.site == site for node in self.nodes)
        name = f"{zone(site)}{number + 1}"
        (self.logs / name).mkdir(parents=True, exist_ok=True)
        (self.logs / name / "log").write_bytes(b"")
        processes = self.enter_context(Processes(self.logs / name))
        self.nodes.append(Node(name, site, self.network.address(site), FIRST_PORT + PORTS_PER_NODE * number, processes))
        return self.nodes[-1]

    def launch(self, node: Node) -> None:
        raise NotImplementedError

    def found(self) -> None:
        raise NotImplementedError

    def start(self, site: int) -> None:
        """Starts the nodes of a site, and does not wait for them."""
        for node in self.nodes:
            if node.site == site:
                self.launch(node)

    def kill(self, site: int) -> None:
        for node in self.nodes:
            if node.site == site:
                node.kill()

    @contextmanager
    def hurried(self, site: int) -> Iterator[None]:
        """Does during the block what an operator must do for a returned site to catch up at once."""
        yield

    def connect(self, site: int, within_s: float) -> socket.socket:
        with self.network.inside(site):
            return socket.create_connection((self.network.address(site), FIRST_PORT), timeout=within_s)

    def is_listening(self, site: int) -> bool:
        with suppress(OSError), self.connect(site, within_s=1):
            return True
        return False

    def request(self, site: int, method: str, target: str, body: bytes = b"", within_s: float = 30) -> Answer:
        """Sends one request, and never repeats it. `target` follows the name of the bucket."""
        began = time.monotonic()
        with suppress(OSError, http.client.HTTPException):
            with self.connect(site, within_s) as connection, http.client.HTTPResponse(connection, method=method) as answer:
                # A refusal may come before the body has been taken.
                with suppress(BrokenPipeError, ConnectionResetError):
                    connection.sendall(request_head(self.key, method, f"/{BUCKET}{target}", len(body)))
                    connection.sendall(body)
                connection.settimeout(max(0.001, began + within_s - time.monotonic()))
                answer.begin()
                return Answer(answer.status, answer.read(), time.monotonic() - began)
        return Answer(None, b"", time.monotonic() - began)

    def require(self, site: int, method: str, target: str, body: bytes = b"") -> Answer:
        if (answer := self.request(site, method, target, body)).status != 200:
            raise RuntimeError(f"{method} {target} in site {zone(site)} was answered with {answer.status}: {answer.body[:300]!r}")
        return answer

    def put_all(self, keys: list[str], body_of: Callable[[str], bytes]) -> None:
        """Puts objects in the first site. The clients keep their connections, because many puts would use up the ports."""

        def put(own: list[str]) -> None:
            with self.connect(0, READY_S_MAX) as connection:
                for key in own:
                    body = body_of(key)
                    connection.sendall(request_head(self.key, "PUT", f"/{BUCKET}{key}", len(body)) + body)
                    with http.client.HTTPResponse(connection, method="PUT") as answer:
                        answer.begin()
                        text = answer.read()
                    if answer.status != 200:
                        raise RuntimeError(f"PUT {key} was answered with {answer.status}: {text[:300]!r}")

        with ThreadPoolExecutor(CLIENTS) as clients:
            list(clients.map(put, (keys[first::CLIENTS] for first in range(CLIENTS))))

    def wait_until_serving(self, site: int) -> None:
        def site_takes_a_put() -> bool:
            return self.request(site, "PUT", f"/ready-{site}", b"ready", within_s=5).status == 200

        until(site_takes_a_put, READY_S_MAX)


class Holdfast(Store):
    def launch(self, node: Node, *flags: str) -> None:
        command = [self.program, "server", "--capacity=10GB", "--log-format=plain", *self.flags, *flags]
        if self.disks == 1:
            command.append(f"--data={self.data / node.name}")
        else:
            command.append("--allow-shared-disk")
            for directory in (self.data / node.name / f"d{number + 1}" for number in range(self.disks)):
                directory.mkdir(parents=True, exist_ok=True)
                command.append(f"--data={directory}")
        command += [f"--name={node.name}", f"--host={node.name}", f"--zone={zone(node.site)}"]
        command += [f"--{name}-bind={node.address}:{node.port + offset}" for offset, name in enumerate(("s3", "rest", "node"))]
        seeds = ",".join(f"{other.address}:{other.port + 2}" for other in self.nodes)
        command += [f"--cluster-of={len(self.nodes) * self.disks}", f"--join={seeds}", f"--cluster-secret-file={self.data / 'secret'}"]
        settings = {"ROOT_ACCESS_KEY": self.key.id, "ROOT_SECRET_KEY": self.key.secret, "ADMIN_TOKEN": self.key.secret}
        settings["LOG"] = os.environ.get("HOLDFAST_LOG", "info")
        node.processes.start([*self.network.wrapper(node.site), *command], **{f"HOLDFAST_{name}": text for name, text in settings.items()})

    def found(self) -> None:
        (self.data / "secret").touch(0o600)
        (self.data / "secret").write_text(secrets.token_hex(24))
        for node in self.nodes:
            self.launch(node)
        for node in self.nodes:
            self.wait_for_members(node)

    def wait_for_members(self, node: Node) -> None:
        def sees_all_members() -> None:
            try:
                members = self.get(node, "/v1/cluster")["members"]
            except OSError as error:
                raise RuntimeError(f"{node.name} has no status: {error}") from None
            if sum(member["up"] for member in members) < len(self.nodes) * self.disks:
                raise RuntimeError(f"{node.name} sees only {[member['name'] for member in members if member['up']]}")

        node.processes.retry(sees_all_members)

    def get(self, node: Node, path: str) -> Any:
        request = urllib.request.Request(f"http://{node.address}:{node.port + 1}{path}")
        request.add_header("Authorization", f"Bearer {self.key.secret}")
        with self.network.inside(node.site), HTTP.open(request, timeout=10) as answer:
            return json.load(answer)

    def command(self, site: int, *arguments: str, check: bool = True) -> str:
        """Runs the command line against the first node of a site, and returns its output."""
        endpoint = f"http://{self.network.address(site)}:{FIRST_PORT + 1}"
        variables = {"HOME": str(self.data), "HOLDFAST_REST_ENDPOINT": endpoint, "HOLDFAST_ADMIN_TOKEN": self.key.secret}
        variables["HOLDFAST_ENDPOINT"] = f"http://{self.network.address(site)}:{FIRST_PORT}"
        variables |= {"AWS_ACCESS_KEY_ID": self.key.id, "AWS_SECRET_ACCESS_KEY": self.key.secret}
        words = [*self.network.wrapper(site), self.program, *arguments]
        return subprocess.run(words, env=variables, capture_output=True, text=True, check=check, timeout=READY_S_MAX).stdout


class Garage(Store):
    """One of its processes serves all disks of a machine, so their number changes nothing between sites."""

    def launch(self, node: Node) -> None:
        node.processes.start([*self.words(node), "server"], RUST_LOG="warn")

    def words(self, node: Node) -> list[str]:
        return [*self.network.wrapper(node.site), self.program, f"--config={self.data / node.name}.toml"]

    def found(self) -> None:
        rpc_secret = secrets.token_hex(32)
        for node in self.nodes:
            # Garage's manual recommends larger blocks than this default only for fast links.
            settings = garage_settings(self.data / node.name, node.address, node.port, rpc_secret, block_size="1MiB")
            (self.data / f"{node.name}.toml").write_text(settings)
            self.launch(node)
        form_garage(self.nodes[0].processes, [self.words(node) for node in self.nodes], [node.site for node in self.nodes], *self.key)

    @contextmanager
    def hurried(self, site: int) -> Iterator[None]:
        """Left alone, Garage compares its tables every ten minutes, and then waits ten more for a block that it lacks."""
        node, has_ended = next(node for node in self.nodes if node.site == site), threading.Event()

        def run(*arguments: str, on: Node = node) -> str:
            outputs: list[str] = []
            on.processes.retry(lambda: outputs.append(on.processes.run([*self.words(on), *arguments])))
            return outputs[0]

        def repair() -> None:
            # Nodes would dial each other again only after half a minute.
            for one, other in permutations(self.nodes, 2):
                if node in (one, other):
                    run("node", "connect", run("node", "id", "--quiet", on=other).strip(), on=one)
            run("worker", "set", "resync-worker-count", "8")
            run("worker", "set", "resync-tranquility", "0")
            run("repair", "--all-nodes", "--yes", "tables")
            while not has_ended.wait(2):
                run("repair", "--yes", "blocks")

        with ThreadPoolExecutor(1) as operator:
            repairing = operator.submit(repair)
            try:
                yield
            finally:
                has_ended.set()
        repairing.result()


def zone(site: int) -> str:
    return chr(ord("a") + site)


@contextmanager
def running(
    kind: type[Store], program: str, network: Network, logs: Path, nodes_per_site: int = 1, disks: int = 1, flags: Sequence[str] = ()
) -> Iterator[Store]:
    """Founds a store with one bucket, and waits until each site takes a put."""
    with kind(program, network, logs, nodes_per_site, disks, flags) as store:
        store.found()
        # A try whose answer was lost may have made the bucket.
        until(lambda: store.request(0, "PUT", "").status in (200, 409), READY_S_MAX)
        for site in network.sites:
            store.wait_until_serving(site)
        yield store
