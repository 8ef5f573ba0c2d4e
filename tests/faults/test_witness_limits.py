"""A witness runs out of room, has a slow disk, is flooded, and joins and leaves its role under load (docs/operate/witness.md)."""

import os
import signal
import subprocess
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count

import pytest
import slow_disk
from fixtures.cluster import until
from fixtures.contents import MIB
from fixtures.machine import ADMIN_TOKEN
from fixtures.pieces import allocated_bytes, misplaced, pieces_in
from fixtures.plain_s3 import ask
from fixtures.small_disk import small_disk
from fixtures.traffic import BUCKET, body_of, new_traffic
from fixtures.witness import INLINE_BYTES_MAX, SHARED, disks, founded, lacking, send, size_of, small_memory, wait_for_green
from slow_disk.arm import Costs

pytestmark = pytest.mark.soak

WITNESS_DISK_MIB = 200
# The bodies of the first wave fit into the 64 MiB that may wait for a witness's disk.
FLOOD_CLIENTS, FLOOD_BODY_BYTES = (4, 32, 96), 12 * MIB
# The slowest speed that a card of class 10 may have.
SD_CARD = Costs(seek_s=0.001, sync_s=0.05, bytes_per_s=10e6)
# No write takes this long unless it waits for such a sync.
LONG_SYNC_S = 8


def test_a_server_stays_away_until_the_witness_is_full(new_machine, work):
    a, b, w = machines = list(map(new_machine, "abw"))
    stored, numbers = [], count()

    def put(size):
        key = f"{next(numbers)}-{size}"
        status = send(a, "PUT", key, body_of(key)).status
        stored.extend([key] * (status == 200))
        return status

    with small_disk(work / "w", WITNESS_DISK_MIB * MIB), founded(machines, work, 2) as launch:
        b.power_off()
        a.wait_for(a.findings, lambda found: found.keys() & {"witness_stands_in", "witness_low"})
        assert {put(2 * MIB) for _ in range(WITNESS_DISK_MIB // 4)} == {200}
        warning = a.wait_for(a.findings, lambda found: "witness_low" in found)["witness_low"]
        assert warning["level"] != "good" and "that lasts about" in warning["message"]
        assert put(2 * MIB) == 200

        assert next(status for _ in range(WITNESS_DISK_MIB) if (status := put(2 * MIB)) != 200) == 503
        a.wait_for(a.findings, lambda found: "witness_full" in found)
        assert [put(size) for size in (MIB, INLINE_BYTES_MAX + 1, INLINE_BYTES_MAX, 100)] == [503, 503, 200, 200]
        assert send(a, "DELETE", stored.pop()).status == 204
        assert lacking(work, a, stored) == lacking(work, w, stored) == []
        assert "second_copy_missing" not in a.findings()

        a.wait_for_proposal()
        assert "which accepts single copies" in " ".join(a.holdfast("cluster", "status", check=False).stdout.split())
        a.holdfast("recover", "--yes")
        assert {put(MIB) for _ in range(5)} == {200}
        assert lacking(work, w, stored) == stored[-5:]
        a.wait_for(a.findings, lambda found: "5 chunks have only one copy" in found.get("second_copy_missing", {}).get("message", ""))

        launch(b)
        wait_for_green(a)
        a.power_off()
        b.wait_for_members(3)
        assert [key for key in stored if send(b, "GET", key).body != body_of(key)] == []


def test_a_server_that_fails_again_before_it_has_its_single_copies_is_replaced_as_usual(new_machine, work):
    """`recover` demanded `--give-up`, although that server held no single copy."""
    a, b, w = machines = list(map(new_machine, "abw"))
    keys = [f"{number}-{2 * MIB}" for number in range(WITNESS_DISK_MIB)]
    with small_disk(work / "w", WITNESS_DISK_MIB * MIB), founded(machines, work, 1) as launch:
        b.power_off()
        a.wait_for(a.findings, lambda found: found.keys() & {"witness_stands_in", "witness_low"})
        refused = next(number for number, key in enumerate(keys) if send(a, "PUT", key, body_of(key)).status != 200)
        a.wait_for(a.findings, lambda found: "witness_full" in found)
        a.wait_for_proposal()
        a.holdfast("recover", "--yes")
        assert send(a, "PUT", keys[refused], body_of(keys[refused])).status == 200

        # The handover that follows the return cannot end without the witness.
        epoch = a.status()["epoch"]
        w.launcher.send_signal(signal.SIGSTOP)
        launch(b)
        a.wait_for(a.status, lambda status: status["epoch"] > epoch)
        b.power_off()
        w.launcher.send_signal(signal.SIGCONT)
        a.wait_for(a.status, lambda status: {one["name"] for one in status["members"] if one["up"]} == {"a", "w"})

        c = new_machine("c")
        c.variables["HOLDFAST_TOKEN"] = a.result("cluster", "token")["token"]
        c.launch(disks(work, c, 1), SHARED, "--join", a.node_address)
        a.wait_for_members(3)
        proposal = a.wait_for(
            lambda: a.get("/v1/cluster/recovery")["proposal"], lambda found: found and (found["gives_up"] or found["step"] == "replace")
        )
        assert not proposal["gives_up"] and "may be undone" not in str(proposal), proposal
        a.holdfast("recover", "--yes")
        wait_for_green(a)
        assert lacking(work, c, keys[: refused + 1]) == []


@pytest.mark.heavy
def test_a_witness_stands_in_for_a_flooded_server_within_its_memory(new_machine, work):
    a, b, w = machines = list(map(new_machine, "abw"))
    body, stored = os.urandom(FLOOD_BODY_BYTES), []
    with small_memory(w) as assert_witness_lives, founded(machines, work, 1) as launch:
        b.power_off()
        a.wait_for_members(2)
        for clients in FLOOD_CLIENTS:
            keys = [f"{clients}/{number}-{len(body)}" for number in range(clients)]
            with ThreadPoolExecutor(clients) as pool:
                answers = list(pool.map(lambda key: send(a, "PUT", key, body), keys))
            assert_witness_lives(f"{clients} uploads at once got {dict(Counter(map(str, answers)))}")
            statuses = {answer.status for answer in answers}
            assert statuses == {200} or (statuses == {200, 503} and clients > FLOOD_CLIENTS[0])
            stored += [key for key, answer in zip(keys, answers, strict=True) if answer.status == 200]
        assert lacking(work, w, stored) == []

        launch(b)
        a.wait_for(lambda: lacking(work, b, stored), lambda keys: w.launcher.poll() is not None or not keys)
        assert_witness_lives("the server has its copies")
        wait_for_green(a)


@pytest.fixture
def card(work):
    """The disk of the machine `w`. It takes no time until it is given costs."""
    if reason := slow_disk.why_unavailable():
        pytest.skip(reason)
    with slow_disk.mounted_hard_disk(work / "card", work / "w") as disk:
        yield disk


@contextmanager
def running_as_gateway(machine, server, work):
    command = [server.binary, "gateway", f"--via={server.node_address}", "--token-file", work / server.host / "d0/gateway-token"]
    command += [f"--{name}-bind={machine.address}:{machine.port + offset}" for offset, name in enumerate(("s3", "rest"))]
    environment = {"HOLDFAST_ADMIN_TOKEN": ADMIN_TOKEN}
    with machine.log.open("wb") as log, subprocess.Popen(command, env=environment, stdout=log, stderr=log) as gateway:
        try:
            until(lambda: send(machine, "GET", "").status == 200)
            yield
        finally:
            gateway.kill()


def test_no_write_waits_for_the_disk_of_the_witness_while_both_servers_are_up(card, new_machine, work):
    """A gateway once had the witness coordinate every third write, which then waited for its sync, or for a timeout."""
    a, b, _ = machines = list(map(new_machine, "abw"))
    gateway = new_machine("gateway")
    with founded(machines, work, 1), running_as_gateway(gateway, a, work):
        # A gateway tells the witness from the routes that it has looked up.
        assert {send(gateway, "GET", number).status for number in range(32)} == {404}
        written = [gateway.rest("PUT", f"/v1/buckets/{BUCKET}/objects/turn-{number}", {}) for number in range(12)]
        names = {member["id"]: member["name"] for member in a.status()["members"]}
        assert {names[answer["node"]["id"]] for answer in written} == {"a", "b"}

        card.set_costs(Costs(sync_s=LONG_SYNC_S))
        for endpoint in [machine.cluster.s3_endpoints[0] for machine in (a, b, gateway)]:
            for number, size in enumerate([100, 100, 20_000, 5 * MIB] * 3):
                target, body = f"/{BUCKET}/{number}", os.urandom(size)
                for method, headers, status in (("PUT", {"if-none-match": "*"}, 200), ("PUT", {}, 200), ("DELETE", {}, 204)):
                    begun = time.monotonic()
                    assert ask(endpoint, method, target, body * (method == "PUT"), headers).status == status
                    assert time.monotonic() - begun < LONG_SYNC_S, f"{method} {headers} of {size} bytes through {endpoint}"
        assert not card.is_idle() and not list(pieces_in(card.source))


@pytest.mark.parametrize("disk_count", [1, 3])
def test_uploads_slow_down_to_the_disk_of_a_witness_that_stands_in(card, new_machine, work, disk_count):
    """Every upload once got 503 whose chunk did not fit into the 64 MiB that may wait for the witness's disk."""
    a, b, _ = machines = list(map(new_machine, "abw"))
    body = os.urandom(8 * MIB)
    keys = [f"{number}-{len(body)}" for number in range(16)]
    with founded(machines, work, disk_count):
        b.power_off()
        a.wait_for_members(disk_count + 1)
        card.set_costs(SD_CARD)
        with ThreadPoolExecutor(len(keys)) as pool:
            answers = [pool.submit(send, a, "PUT", key, body) for key in keys]
            while not all(answer.done() for answer in answers):
                assert send(a, "PUT", "small", b"small").status == 200
                time.sleep(1)
        assert Counter(answer.result().status for answer in answers) == {200: len(keys)}
        assert {piece.key for piece in pieces_in(card.source)} == set(keys)
        # With several disks, the scrape may reach a process that has coordinated no refused chunk.
        assert disk_count > 1 or a.metrics()["holdfast_upload_backoffs_total"] > 0


def test_one_coded_machine_grows_to_two_and_a_witness_and_then_to_three(new_machine, work):
    """These are the commands of the manual, with addresses on the loopback, and without TLS."""
    a, b, w = map(new_machine, "abw")
    a.start(disks(work, a, 6), SHARED)
    traffic = new_traffic(a)
    old = [f"old/{number}-{size}" for number, size in enumerate([5 * MIB, MIB, 300_000, 4096] * 6)]
    assert {send(a, "PUT", key, body_of(key)).status for key in old} == {200}
    traffic.acknowledged += old
    assert (4, 2) in {piece.code for piece in pieces_in(work / "a")}

    with traffic.running(a.workers().values()):
        (work / "join-token").touch(0o600)
        (work / "join-token").write_text(a.holdfast("cluster", "token").stdout)
        joining = [SHARED, "--join", a.node_address, "--token-file", work / "join-token"]
        b.start(disks(work, b, 6), *joining, members_up=12)
        w.start(disks(work, w, 1), "--witness", *joining, members_up=13)
        a.wait_for_members(13)
        a.holdfast("cluster", "add", "host:b", "w", "--yes")
        a.wait_for(lambda: a.get("/v1/layout/status")["progress"], lambda progress: progress["phase"] == "idle")
        traffic.wait_for_writes()
    assert traffic.failures == []
    wait_for_green(a, b, w)
    keys = traffic.acknowledged
    large = [key for key in keys if size_of(key) > INLINE_BYTES_MAX]
    a.wait_for(lambda: lacking(work, a, keys) + lacking(work, b, keys) + list(pieces_in(work / "w")), lambda wrong: not wrong)
    factor = a.wait_for(lambda: allocated_bytes(work) / sum(map(size_of, large)), lambda factor: factor <= 2.1)
    print(f"large objects take {factor:.3f} times their size")

    with traffic.running(a.workers().values()):
        a.holdfast("cluster", "set", "w", "--witness", "off", "--yes")
        w.stop()
        w.start(disks(work, w, 1), *joining, members_up=13)
        traffic.wait_for_writes()
    assert traffic.failures == []
    wait_for_green(a, b, w, promise="Can lose 1 disk or 1 host.")
    a.wait_for(lambda: misplaced(work, None, large) + lacking(work, w, keys), lambda wrong: not wrong)
    a.power_off()
    w.wait_for_members(7)
    traffic.assert_all_is_read_back(w)
