"""What a store across three sites must show. Each scenario founds a store of its own, and returns its figures by name.

A figure's bar is what Holdfast must reach. A store that is too slow gives a figure that misses its bar, and no exception.
Clients are in the first site, unless a scenario says otherwise.
"""

import os
import shutil
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import cycle
from pathlib import Path

from scale.figures import Figure, Skipped
from scale.servers import until
from scale.sites.network import Network
from scale.sites.stores import BUCKET, FIRST_PORT, Answer, Holdfast, Store, running

MIB, SMALL = 2**20, b"x" * 1024
FAST_MBIT = 1000
# The share of a link that the headers of IP and TCP leave.
PAYLOAD_SHARE = 0.95
LIMIT_S = 90
# Gossip and small puts stay well below this, and a transfer on the thinnest link well above.
QUIET_S, QUIET_BYTES = 4, 200_000
# `cargo xtask setup` installs the AWS CLI here.
CLIENTS = Path(__file__).resolve().parents[3] / os.environ.get("CARGO_TARGET_DIR", "target") / "clients/venv/bin"

Figures = dict[str, Figure]


@dataclass(frozen=True)
class Trial:
    """The store to try, and the links that replace those of a scenario. A single number stands for all three."""

    program: str
    logs: Path
    kind: type[Store] = Holdfast
    # One for each site.
    mbit: tuple[float, ...] = ()
    # Between the first site and the second, the first and the third, and the second and the third.
    round_trip_ms: tuple[float, ...] = ()

    @contextmanager
    def store(
        self, mbit: float, *round_trip_ms: float, nodes_per_site: int = 1, disks: int = 1, flags: tuple[str, ...] = ()
    ) -> Iterator[Store]:
        """The delays hold from the founding on, so that no node remembers a shorter one."""
        with Network() as network:
            set_rates(network, self.mbit or (mbit,))
            for pair, ms in zip(network.pairs, cycle(self.round_trip_ms or round_trip_ms)):
                network.set_round_trip(*pair, ms)
            with running(self.kind, self.program, network, self.logs.resolve(), nodes_per_site, disks, flags) as store:
                yield store


def set_rates(network: Network, rates: tuple[float, ...]) -> None:
    for site, mbit in zip(network.sites, cycle(rates)):
        network.set_rate(site, mbit)


def wire_s(size: int, mbit: float) -> float:
    return size * 8e-6 / mbit / PAYLOAD_SHARE


def limit_s(network: Network, size: int) -> float:
    """How long to wait for a transfer. Links that are thinner than a scenario's own get longer."""
    return max(LIMIT_S, 1.5 * wire_s(2 * size, min(network.links.up_mbit)))


def round_trips_s(network: Network) -> list[float]:
    """From the first site to the others, the nearer one first."""
    return sorted(ms / 500 for ms in network.links.delay_ms[0][1:])


def random_objects(count: int, size: int) -> dict[str, bytes]:
    """No two bodies are equal, because Garage would store and send them once."""
    return {f"/object-{number}": os.urandom(size) for number in range(count)}


def put_at_once(store: Store, objects: dict[str, bytes], within_s: float) -> list[Answer]:
    with ThreadPoolExecutor(len(objects)) as clients:
        return list(clients.map(lambda key: store.request(0, "PUT", key, objects[key], within_s), objects))


def failures(what: str, answers: list[Answer]) -> Figure:
    failed = [str(answer.status or "no answer") for answer in answers if answer.status != 200]
    slowest = f"of {len(answers)}; the slowest took {max(answer.seconds for answer in answers):.1f} s"
    return Figure(f"{what} that failed", len(failed), "; ".join([slowest, *sorted(set(failed))]), bar=0)


def comes_to_rest(network: Network, crossed_min: float, deadline: float, meanwhile: Callable[[], object] = lambda: None) -> bool:
    """Waits until so many bytes have crossed, and then hardly any more."""
    busy_at, busy_bytes = time.monotonic(), network.crossed()
    while time.monotonic() < deadline:
        meanwhile()
        time.sleep(0.25)
        if (crossed := network.crossed()) - busy_bytes > QUIET_BYTES:
            busy_at, busy_bytes = time.monotonic(), crossed
        elif crossed >= crossed_min and time.monotonic() - busy_at > QUIET_S:
            return True
    return False


def lost_site(trial: Trial) -> Figures:
    """Ten puts at once in a site of two nodes, which is lost with the last answer."""
    objects = random_objects(10, 4 * MIB)
    with trial.store(20, 50, nodes_per_site=2) as store:
        answers = put_at_once(store, objects, limit_s(store.network, 40 * MIB))
        store.network.cut(0)
        store.kill(0)
        set_rates(store.network, (FAST_MBIT,))
        acknowledged = [key for key, answer in zip(objects, answers, strict=True) if answer.status == 200]
        # The others need some seconds to notice the loss.
        deadline = time.monotonic() + 20

        def is_lost(key: str) -> bool:
            while store.request(1, "GET", key, within_s=10).body != objects[key]:
                if time.monotonic() > deadline:
                    return True
                time.sleep(1)
            return False

        with ThreadPoolExecutor(len(objects)) as clients:
            lost = sum(clients.map(is_lost, acknowledged))
    return {
        "lost": Figure("acknowledged objects lost with their site", lost, f"of {len(acknowledged)}", bar=0),
        "failed": failures("puts before the loss", answers),
    }


def aws_cp(trial: Trial) -> Figures:
    """The AWS CLI uploads 64 MiB over a thin link. It has its defaults, except that no retry hides an error."""
    if not (aws := shutil.which("aws") or shutil.which("aws", path=CLIENTS)):
        raise Skipped("the AWS CLI is missing: `cargo xtask setup` installs it")
    body = os.urandom(64 * MIB)
    with trial.store(20, 50) as store:
        network = store.network
        (store.data / "file").write_bytes(body)
        variables = {"AWS_ACCESS_KEY_ID": store.key.id, "AWS_SECRET_ACCESS_KEY": store.key.secret, "AWS_DEFAULT_REGION": "us-east-1"}
        variables |= {"HOME": str(store.data), "AWS_MAX_ATTEMPTS": "1", "AWS_EC2_METADATA_DISABLED": "true"}
        command = [*network.wrapper(0), aws, f"--endpoint-url=http://{network.address(0)}:{FIRST_PORT}"]
        command += ["s3", "cp", "--only-show-errors", str(store.data / "file"), f"s3://{BUCKET}/file"]
        began, before, two_copies_s = time.monotonic(), network.crossed(), wire_s(2 * len(body), network.links.up_mbit[0])
        try:
            ended = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=limit_s(network, len(body)))
            error = f"status {ended.returncode}: {' '.join(ended.stderr.split())[-200:]}" if ended.returncode else ""
        except subprocess.TimeoutExpired:
            error = "unfinished"
        seconds, crossed = time.monotonic() - began, network.crossed() - before
        set_rates(network, (FAST_MBIT,))
        if not error and store.request(0, "GET", "/file").body != body:
            error = "the object cannot be read back"
    took = f"{'failed after' if error else 'took'} {seconds:.1f} s, in which {crossed / MIB:.0f} MiB crossed"
    seconds = float("inf") if error else seconds
    return {
        "failed": Figure("errors of `aws s3 cp` of 64 MiB", int(bool(error)), error, bar=0),
        "seconds": Figure("time of `aws s3 cp`", seconds, took, " s"),
        "of_wire": Figure("the same, to the time of two copies on the uplink", seconds / two_copies_s, f"{two_copies_s:.1f} s", " ×"),
    }


def bytes_put(store: Store, what: str, ideal: float, bar: float) -> Figures:
    """Ten puts at once, as of the parts of an upload. What crosses after the answers counts, too."""
    network, objects, size = store.network, random_objects(10, 8 * MIB), 80 * MIB
    began, before, within_s = time.monotonic(), network.crossed(), limit_s(network, size)
    answers = put_at_once(store, objects, within_s)
    is_done = comes_to_rest(network, before + ideal * size, began + within_s)
    took = f"ideal {ideal:g}; {'at rest' if is_done else 'unfinished'} after {time.monotonic() - began:.0f} s"
    return {
        "bytes": Figure(f"bytes for each byte put, {what}", (network.crossed() - before) / size, took, bar=bar),
        "unfinished": Figure(f"transfers that did not end, {what}", int(not is_done), bar=0),
        "failed": failures(f"puts of {what}", answers),
    }


def bytes_of_copies(trial: Trial) -> Figures:
    with trial.store(50, 50) as store:
        return bytes_put(store, "copies", ideal=2, bar=2.3)


def bytes_of_code(trial: Trial) -> Figures:
    if trial.kind is not Holdfast:
        raise Skipped("it has no erasure codes")
    with trial.store(50, 50, nodes_per_site=2) as store:
        assert isinstance(store, Holdfast)
        store.command(0, "cluster", "erasure", "4+2", "--yes")
        return bytes_put(store, "4+2", ideal=1, bar=1.3)


def catch_up(trial: Trial) -> Figures:
    """The third site misses some puts, and returns on a thin link. Its own clients make small puts meanwhile."""
    objects, size = random_objects(8, 4 * MIB), 32 * MIB
    with trial.store(20, 50) as store:
        network, rates = store.network, tuple(store.network.links.up_mbit)
        store.kill(2)
        set_rates(network, (FAST_MBIT,))
        for key, body in objects.items():
            store.require(0, "PUT", key, body)
        comes_to_rest(network, 0, time.monotonic() + 15)
        set_rates(network, rates)
        began, before = time.monotonic(), network.crossed()
        store.start(2)
        store.wait_until_serving(2)
        puts: list[Answer] = []

        def put() -> None:
            puts.append(store.request(2, "PUT", f"/small-{len(puts)}", SMALL))

        put()
        is_done = comes_to_rest(network, before + size, began + limit_s(network, size), put)
        took, crossed = f"{'at rest' if is_done else 'unfinished'} after {time.monotonic() - began:.0f} s", network.crossed() - before
        if is_done:
            # Quiet links do not prove that the site has everything. Its reads would fetch what it still lacks.
            before = network.crossed()
            is_done = all(store.request(2, "GET", key).body == body for key, body in objects.items())
            if not (is_done := is_done and network.crossed() - before < size / 10):
                took += ", but the site lacks objects"
    seconds = [answer.seconds for answer in puts]
    median = f"of {len(puts)}; median {statistics.median(seconds):.2f} s"
    return {
        "bytes": Figure("bytes for each missed byte after an outage", crossed / size, took, bar=1.3, goal=1.1),
        "unfinished": Figure("sites that did not catch up", int(not is_done), bar=0),
        "put_s": Figure("the slowest small put in the returning site", max(seconds), median, " s", bar=0.5),
        "failed": failures("small puts in the returning site", puts),
    }


def near_reads(trial: Trial) -> Figures:
    """One site is near and one is far. The near one makes a majority with the client's own."""
    objects = random_objects(60, len(SMALL))
    with trial.store(FAST_MBIT, 20, 200, 200) as store:
        near_s, far_s = round_trips_s(store.network)
        if far_s - near_s < 0.02:
            raise Skipped("the other sites are equally far")
        for key, body in objects.items():
            store.require(0, "PUT", key, body)
        # Each node must have had the time to ping the others.
        time.sleep(5)
        store.require(0, "GET", "/ready-0")
        gets = [store.require(0, "GET", key).seconds for key in objects]
        listings = [store.require(0, "GET", "?max-keys=10").seconds for _ in range(10)]

    def waiting(what: str, seconds: list[float], bar: int) -> Figure:
        count = sum(taken > near_s + 0.9 * (far_s - near_s) for taken in seconds)
        median = f"of {len(seconds)}; median {statistics.median(seconds) * 1000:.0f} ms"
        return Figure(f"{what} that wait for the far site", count, median, bar=bar, goal=0)

    return {"gets": waiting("gets", gets, bar=3), "listings": waiting("listings", listings, bar=1)}


def round_trips(store: Store, what: str, seconds: list[float], bar: int, goal: int | None = None) -> Figure:
    """Rounding hides the time that the nodes compute, as long as the delay is much longer."""
    trip_s = round_trips_s(store.network)[0]
    measured = f"{' '.join(f'{taken * 1000:.0f}' for taken in seconds)} ms, at {trip_s * 1000:.0f} ms"
    return Figure(f"round trips of {what}", round(statistics.median(seconds) / trip_s), measured, bar=bar, goal=goal)


def idle_get(trial: Trial) -> Figures:
    with trial.store(FAST_MBIT, 100) as store:
        store.require(0, "PUT", "/small", SMALL)
        seconds = []
        for idle_s in (4, 5, 6):
            time.sleep(idle_s)
            seconds.append(store.require(0, "GET", "/small").seconds)
        return {"get": round_trips(store, "a get after some idle seconds", seconds, bar=2, goal=1)}


def small_requests(trial: Trial) -> Figures:
    requests = {"put": ("PUT", "/small", SMALL), "get": ("GET", "/small", b""), "head": ("HEAD", "/small", b""), "list": ("GET", "", b"")}
    with trial.store(FAST_MBIT, 100) as store:
        seconds = {name: [store.require(0, *request).seconds for _ in range(5)] for name, request in requests.items()}
        return {name: round_trips(store, f"a small {name}", seconds[name], bar=1) for name in requests}


def long_link(trial: Trial) -> Figures:
    """One large put on a fast and long link. Ideally the uplink carries two copies, and nothing else."""
    with trial.store(FAST_MBIT, 100) as store:
        mbit = store.network.links.up_mbit[0]
        # The ideal put takes nine seconds at any rate, of which TCP's slow start is a small part.
        size = min(512, max(4, int(mbit / 2))) * MIB
        before = store.network.crossed()
        answer = store.request(0, "PUT", "/large", os.urandom(size), limit_s(store.network, size))
        crossed = store.network.crossed() - before
    share = wire_s(2 * size, mbit) / answer.seconds if answer.status == 200 else 0
    measured = f"{size // MIB} MiB at {size * 8e-6 / answer.seconds:.0f} Mbit/s; {crossed / size:.2f} bytes for each byte"
    return {
        "share": Figure("share of the ideal rate that one put reaches", share, measured, bar=0.7, goal=0.9, more_is_better=True),
        "failed": failures("large puts", [answer]),
    }


def behind_nat(trial: Trial) -> Figures:
    """The third site restarts behind NAT, so no connection to it is left. It may serve or refuse, but must not hang."""
    with trial.store(FAST_MBIT, 50) as store:
        store.kill(2)
        store.network.block_inbound(2)
        store.start(2)

        def node_listens() -> bool:
            return store.is_listening(2)

        until(node_listens, within_s=30)
        # A node needs a while to learn that nobody reaches it.
        time.sleep(10)
        requests = [("PUT", "/nat", SMALL), ("GET", "/ready-0", b""), ("GET", "", b""), ("PUT", "/large", os.urandom(MIB))]
        with ThreadPoolExecutor(len(requests)) as clients:
            asked = [clients.submit(store.request, 2, method, target, body, within_s=15) for method, target, body in requests]
        answers = [question.result() for question in asked]
        others = [store.request(0, *request) for request in requests]
        if isinstance(store, Holdfast):
            (store.logs / "status-behind-nat").write_text(store.command(2, "cluster", "status", check=False))
    statuses = ", ".join(f"{answer.status or 'no answer'} in {answer.seconds:.1f} s" for answer in answers)
    slowest_s = max(answer.seconds if answer.status else float("inf") for answer in answers)
    return {
        "answer_s": Figure("the slowest answer or refusal behind NAT", slowest_s, statuses, " s", bar=5),
        "failed": failures("requests in another site", others),
    }


SCENARIOS: dict[str, Callable[[Trial], Figures]] = {
    "lost-site": lost_site,
    "aws-cp": aws_cp,
    "bytes-of-copies": bytes_of_copies,
    "bytes-of-code": bytes_of_code,
    "catch-up": catch_up,
    "near-reads": near_reads,
    "idle-get": idle_get,
    "small-requests": small_requests,
    "long-link": long_link,
    "behind-nat": behind_nat,
}
