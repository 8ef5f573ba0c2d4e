"""A witness runs out of room, is flooded, and joins and leaves its role under load (docs/operate/witness.md)."""

import os
import re
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count
from pathlib import Path

import memory_limit
import pytest
from fixtures.contents import MIB
from fixtures.pieces import allocated_bytes, misplaced, pieces_in
from fixtures.plain_s3 import ask
from fixtures.small_disk import small_disk
from fixtures.traffic import BUCKET, body_of, new_traffic

pytestmark = pytest.mark.soak

SHARED, INLINE_BYTES_MAX = "--allow-shared-disk", 32 << 10
WITNESS_DISK_MIB, WITNESS_MEMORY_MIB = 200, 256
# The bodies of the first wave fit into the 64 MiB that may wait for a witness's disk.
FLOOD_CLIENTS, FLOOD_BODY_BYTES = (4, 32, 96), 12 * MIB


def disks(work, machine, disk_count):
    (work / machine.host).mkdir(exist_ok=True)
    return [work / machine.host / f"d{number}" for number in range(disk_count)]


@contextmanager
def founded(machines, work, disk_count):
    """The last machine is the witness. Yields a function that starts a server again."""
    (work / "secret").touch(0o600)
    (work / "secret").write_text(os.urandom(32).hex())
    member_count = 2 * disk_count + 1
    flags = [SHARED, f"--cluster-of={member_count}", "--cluster-secret-file", work / "secret"]
    flags += ["--join", ",".join(machine.node_address for machine in machines)]

    def launch(server):
        server.launch(disks(work, server, disk_count), *flags)

    *servers, witness = machines
    try:
        for server in servers:
            launch(server)
        witness.launch(disks(work, witness, 1), "--witness", *flags)
        for machine in machines:
            machine.wait_for_members(member_count)
        witness.s3().create_bucket(Bucket=BUCKET)
        wait_for_green(*machines)
        yield launch
    finally:
        # The witness must end before its disk or its control group goes.
        witness.power_off()


def wait_for_green(*machines, promise="Can lose 1 host."):
    for machine in machines:
        machine.wait_for(machine.status, lambda status: status["level"] == "good" and status["tolerance"].startswith(promise))


def send(machine, method, key, body=b""):
    return ask(machine.cluster.s3_endpoints[0], method, f"/{BUCKET}/{key}", body)


def size_of(key):
    return int(key.rpartition("-")[2])


def lacking(work, machine, keys):
    """The keys of which the machine's disks do not hold exactly one whole copy."""
    held = Counter()
    for piece in pieces_in(work / machine.host):
        held[piece.key] += piece.body_bytes * (piece.code == (0, 0))
    return [key for key in keys if size_of(key) > INLINE_BYTES_MAX and held[key] != size_of(key)]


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


@pytest.mark.heavy
def test_a_witness_stands_in_for_a_flooded_server_within_its_memory(new_machine, work):
    if reason := memory_limit.why_unavailable():
        pytest.skip(reason)
    a, b, w = machines = list(map(new_machine, "abw"))
    body, stored = os.urandom(FLOOD_BODY_BYTES), []

    def assert_witness_lives(when):
        assert limit.kills() == 0 and w.launcher.pid in limit.pids(), when
        [peak] = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{w.launcher.pid}/status").read_text())
        print(f"{when}: the witness has needed {int(peak) >> 10} MiB")

    with memory_limit.memory_limit("witness", WITNESS_MEMORY_MIB) as limit:
        w.wrapper = limit.wrapper
        with founded(machines, work, 1) as launch:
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
            a.wait_for(lambda: lacking(work, b, stored), lambda keys: limit.kills() or not keys)
            assert_witness_lives("the server has its copies")
            wait_for_green(a)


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
