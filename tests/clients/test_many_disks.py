"""One `holdfast server` serves many directories: founding, restarts, growth, several machines, and rules K1, K3, K4 and K6.

All directories lie on one file system, so this needs no root. `faults/test_failing_disks.py` breaks real disks.
"""

import os
import random
import re
import shutil
import signal
import subprocess
import sys
import urllib.request
from contextlib import closing, suppress
from pathlib import Path

import pytest
from fixtures.cluster import until
from fixtures.machine import ADMIN_TOKEN, contents, is_running, state_of
from fixtures.site import HTTP, PROGRESS_S_MAX
from fixtures.traffic import BUCKET, Connection, connect_to_each, new_traffic

SHARED = "--allow-shared-disk"


def directories(work, host, count):
    paths = [work / host / f"d{number}" for number in range(1, count + 1)]
    for path in paths:
        path.mkdir(parents=True, exist_ok=True)
    return paths


def ids_by_path(machine, paths):
    return {path: member["id"] for path, member in machine.wait_for_paths(paths).items()}


def loaded(machine):
    """Puts and gets objects through every worker, and returns the record of that."""
    traffic = new_traffic(machine)
    with traffic.running(machine.workers().values()):
        pass
    traffic.assert_failures_only_at()
    return traffic


def test_one_command_serves_all_disks_and_a_dead_worker_takes_nothing_along(new_machine, work):
    machine, paths = new_machine(), directories(work, "a", 4)
    # A dead worker is restarted after a twelfth of this time.
    machine.launch([work / "a/d{1..4}"], SHARED, "--unsafe-disk-timeout-s=36")
    machine.wait_for_members(4)
    members = machine.wait_for_paths(paths)
    assert [(members[path]["name"], members[path]["role"]) for path in paths] == [(f"a-d{number}", "serving") for number in range(1, 5)]
    assert [members[path]["address"] for path in paths] == [f"127.0.0.1:{machine.port + 2 + 2 * disk}" for disk in range(4)]

    others = machine.workers()
    with new_traffic(machine).running(others.values()) as traffic:
        victim = others.pop(paths[0])
        os.kill(victim, signal.SIGKILL)
        traffic.wait_for_writes(20)
        until(lambda: machine.workers().get(paths[0], victim) != victim)
    traffic.assert_failures_only_at(victim)
    traffic.assert_all_is_read_back()
    assert others.items() <= machine.workers().items(), "a healthy worker was restarted"
    machine.stop()
    assert not any(map(is_running, others.values()))


def test_workers_read_fragments_without_messages_and_survive_a_damaged_or_frozen_one(new_machine, work):
    machine, paths = new_machine(), directories(work, "a", 4)
    machine.start(paths, SHARED)
    machine.holdfast("cluster", "erasure", "2+2", "--yes")
    body = random.Random(1).randbytes(32 << 20)
    machine.s3().create_bucket(Bucket="coded")
    machine.s3().put_object(Bucket="coded", Key="video", Body=body)
    members = machine.wait_for_paths(paths)
    rest = members[paths[0]]["rest"]

    def received_bytes():
        return sum(link["received_bytes"] for link in machine.get("/v1/stats", rest)["links"])

    def download():
        """Reads the object through the first worker, and returns how many bytes came to it as messages."""
        before = received_bytes()
        request = urllib.request.Request(f"{rest}/v1/buckets/coded/objects/video", headers={"Authorization": f"Bearer {ADMIN_TOKEN}"})
        with HTTP.open(request, timeout=PROGRESS_S_MAX) as answer:
            assert answer.read() == body
        return received_bytes() - before

    def damage_data_fragments(path):
        """Flips a bit of each data fragment in a directory, and returns how many there are."""
        count = 0
        for segment in path.rglob("*.seg"):
            stored = segment.read_bytes()
            places = [stored.find(body[start : start + 64]) for start in range(0, len(body), 2 << 20)]
            with segment.open("r+b") as file:
                for place in filter(lambda place: place >= 0, places):
                    count += os.pwrite(file.fileno(), bytes([stored[place] ^ 1]), place)
        return count

    until(lambda: download() < 1 << 20)
    damaged = next(path for path in paths[1:] if damage_data_fragments(path))
    assert download() > 1 << 20
    until(lambda: download() < 1 << 20)

    frozen = machine.workers()[damaged]
    os.kill(frozen, signal.SIGSTOP)
    assert download() > 1 << 20
    os.kill(frozen, signal.SIGCONT)
    until(lambda: download() < 1 << 20)


@pytest.mark.soak
def test_members_keep_their_directories_across_restarts_in_any_order(new_machine, work):
    machine, paths = new_machine(), directories(work, "a", 4)
    machine.start(paths, SHARED)
    ids, traffic = ids_by_path(machine, paths), loaded(machine)
    # Directories that have data need no permission to share a disk.
    for end, order in [(machine.stop, paths), (machine.power_off, paths[::-1]), (machine.stop, paths[1:] + paths[:1])]:
        end()
        machine.start(order)
        assert ids_by_path(machine, paths) == ids
        traffic.assert_all_is_read_back()
    machine.wait_for(machine.status, lambda status: status["verdict"] == "ok")


@pytest.mark.soak
@pytest.mark.parametrize("old", [0, 2], ids=["first", "last"])
def test_a_node_with_one_directory_adds_disks(new_machine, work, old):
    machine, paths = new_machine(), directories(work, "a", 3)
    machine.start([paths[old]])
    assert machine.children() == [], "one directory needs no launcher"
    assert not machine.status()["members_are_disks"]
    bodies = {f"old-{size}": random.Random(size).randbytes(size) for size in (100, 200_000, 5 << 20)}
    machine.s3().create_bucket(Bucket="old")
    for key, body in bodies.items():
        machine.s3().put_object(Bucket="old", Key=key, Body=body)
    (founder,) = machine.status()["members"]
    machine.stop()

    machine.start(paths, SHARED)
    members = machine.wait_for_paths(paths)
    assert members.pop(paths[old])["id"] == founder["id"] and machine.status()["members_are_disks"]
    assert [member["role"] for member in members.values()] == ["spare", "spare"]
    machine.wait_for(lambda: machine.holdfast("cluster", "status", check=False).stdout, lambda text: "holdfast cluster add" in text)
    machine.holdfast("cluster", "add", *(member["name"] for member in members.values()), "--yes")
    machine.stop()

    # The new disks have all data.
    machine.start(list(members))
    for key, body in bodies.items():
        assert machine.s3().get_object(Bucket="old", Key=key)["Body"].read() == body


@pytest.mark.soak
def test_three_machines_keep_copies_apart_and_survive_the_loss_of_one(new_machine, work):
    machines = [new_machine(host) for host in "abc"]
    secret = work / "secret"
    secret.touch(0o600)
    secret.write_text(os.urandom(32).hex())
    flags = [SHARED, "--cluster-of=9", "--join", ",".join(machine.node_address for machine in machines), "--cluster-secret-file", secret]
    for machine in reversed(machines):
        machine.launch(directories(work, machine.host, 3), *flags)
    for machine in machines:
        machine.wait_for_members(9)
    lost, kept, other = machines
    status = kept.status()
    assert {machine.status()["cluster"] for machine in machines} == {status["cluster"]}
    assert "1 host" in status["tolerance"]

    layout, hosts = kept.get("/v1/layout"), {member["id"]: member["host"] for member in status["members"]}
    assert len(layout["lists"]) == status["partitions"]
    for homes in layout["lists"]:
        assert sorted(hosts[layout["members"][home]["id"]] for home in homes[:3]) == ["a", "b", "c"]

    with new_traffic(kept).running(kept.workers().values()) as traffic:
        lost.power_off()
        kept.wait_for_members(6)
        traffic.wait_for_writes()
    traffic.assert_failures_only_at()
    traffic.assert_all_is_read_back(other)

    # Rule K6: three disks of one host are no quorum.
    other.power_off()
    kept.wait_for(kept.status, lambda status: len(status["down"]) == 6)
    for number in range(10):
        with kept.request("PUT", f"/v1/buckets/{BUCKET}/objects/alone-{number}", b"one host") as answer:
            assert answer.status == 503

    for machine in (lost, other):
        machine.launch(directories(work, machine.host, 3), *flags)
    for machine in machines:
        machine.wait_for_members(9)
    traffic.assert_all_is_read_back(lost)


def refusal(machine, paths, *flags):
    """What a server says that refuses to start."""
    machine.launch(paths, *flags)
    assert machine.launcher.wait(PROGRESS_S_MAX) == 1, machine.logged()
    return machine.logged()


def founded(machine, paths):
    machine.start(paths, SHARED)
    machine.stop()
    return paths


@pytest.mark.soak
def test_empty_directories_on_one_disk_are_refused(new_machine, work):
    paths = directories(work, "a", 3)
    said = refusal(new_machine(), paths)
    assert SHARED in said and any(str(path) in said for path in paths)
    assert [entry for path in paths for entry in path.iterdir()] == []


@pytest.mark.soak
def test_a_used_disk_does_not_take_a_new_machine(new_machine, work):
    used = founded(new_machine("b"), directories(work, "b", 2))[0]
    assert "has served on host b" in refusal(new_machine(), [used, *directories(work, "a", 2)], SHARED)


@pytest.mark.soak
def test_a_mistyped_path_does_not_end_the_way_back(new_machine, work):
    machine, (path,) = new_machine(), directories(work, "a", 1)
    machine.start([path])
    machine.stop()
    machine.start([path, work / "a/typo"], members_up=1)
    machine.wait_for_idle_disk(work / "a/typo", "not_mounted")
    assert not machine.status()["members_are_disks"]


@pytest.mark.soak
def test_directories_of_two_clusters_are_refused(new_machine, work):
    machine = new_machine()
    ours, theirs = founded(machine, directories(work, "a", 2)), founded(new_machine("b"), directories(work, "b", 2))
    assert "another cluster" in refusal(machine, [ours[0], theirs[0]])
    # The cluster with more directories serves, whatever their order.
    before = contents(theirs[0])
    machine.start([theirs[0], *ours], members_up=2)
    assert "another cluster" in machine.wait_for_idle_disk(theirs[0], "refused")["error"]
    assert contents(theirs[0]) == before


@pytest.mark.soak
def test_two_directories_of_one_member_are_refused(new_machine, work):
    machine = new_machine()
    paths = founded(machine, directories(work, "a", 3))
    copy, link = shutil.copytree(paths[2], work / "copy"), work / "link"
    link.symlink_to(paths[2])
    before = contents(copy)
    for twin in (copy, link):
        machine.start([*paths, twin], members_up=2)
        # Nobody can tell which of the two is outdated, so neither serves.
        assert str(twin) in machine.wait_for_idle_disk(paths[2], "refused")["error"]
        assert str(paths[2]) in machine.wait_for_idle_disk(twin, "refused")["error"]
        machine.stop()
    assert contents(copy) == contents(paths[2]) == before


@pytest.mark.soak
def test_a_frozen_worker_gets_no_new_clients_and_is_replaced(new_machine, work):
    machine, paths = new_machine(), directories(work, "a", 4)
    machine.start(paths, SHARED, "--unsafe-disk-timeout-s=10")
    ids, others = ids_by_path(machine, paths), machine.workers()
    with new_traffic(machine).running(others.values()) as traffic:
        victim = others.pop(paths[1])
        os.kill(victim, signal.SIGSTOP)
        until(lambda: all(state_of(thread.name) == "T" for thread in Path(f"/proc/{victim}/task").iterdir()))
        # Rule K4. With a socket for each worker, a quarter of these would wait for the frozen one.
        for _ in range(40):
            with closing(Connection(machine)) as connection:
                assert connection.worker not in (None, victim)
        # Rule K3.
        until(lambda: not is_running(victim))
        until(lambda: machine.workers().get(paths[1], victim) != victim)
        assert ids_by_path(machine, paths) == ids
        machine.wait_for_members(4)
        for connection in connect_to_each(machine, set(machine.workers().values())):
            with closing(connection):
                assert traffic.request(connection, "GET", traffic.acknowledged[0])
    traffic.assert_failures_only_at(victim)
    traffic.assert_all_is_read_back()
    assert others.items() <= machine.workers().items(), "a healthy worker was restarted"


@pytest.mark.soak
@pytest.mark.parametrize("end", [signal.SIGTERM, signal.SIGINT, signal.SIGKILL], ids=lambda number: number.name)
def test_workers_end_with_the_launcher(new_machine, work, end):
    machine, paths = new_machine(), directories(work, "a", 3)
    machine.start(paths, SHARED)
    workers = machine.workers().values()
    assert len(workers) == 3
    try:
        machine.launcher.send_signal(end)
        assert machine.launcher.wait(PROGRESS_S_MAX) == (-end if end == signal.SIGKILL else 0)
        until(lambda: not any(map(is_running, workers)))
    finally:
        for orphan in filter(is_running, workers):
            with suppress(ProcessLookupError):
                os.kill(orphan, signal.SIGKILL)
    # Ports and directories are free again.
    machine.start(paths)


@pytest.mark.soak
def test_direct_transfers_use_the_port_of_each_disk(new_machine, work):
    machine, paths = new_machine(), directories(work, "a", 4)
    machine.start(paths, SHARED)
    members = machine.wait_for_paths(paths)
    assert [members[path]["rest"] for path in paths] == [f"http://127.0.0.1:{machine.port + 3 + 2 * disk}" for disk in range(4)]
    assert [machine.status(members[path]["rest"])["node"]["id"] for path in paths] == [members[path]["id"] for path in paths]
    body = random.Random(1).randbytes(40 << 20)
    (work / "up").write_bytes(body)
    machine.holdfast("mb", "hf://large")
    for source, target in [("up", "hf://large/file"), ("hf://large/file", "down")]:
        copied = machine.result("cp", source, target)
        assert (copied["via"], copied["moved"]) == ("nodes", len(body)) and len(copied["nodes"]) > 1
    assert (work / "down").read_bytes() == body


@pytest.mark.soak
@pytest.mark.needs("promtool")
def test_the_metrics_of_all_workers_are_one_valid_page(new_machine, work):
    machine, paths = new_machine(), directories(work, "a", 3)
    machine.start(paths, SHARED)
    traffic = loaded(machine)
    with machine.request("GET", "/metrics") as answer:
        page = answer.read().decode()
    promtool = shutil.which("promtool") or Path(sys.prefix).parent / "promtool/usr/bin/promtool"
    checked = subprocess.run([promtool, "check", "metrics"], input=page, capture_output=True, text=True)
    assert checked.returncode == 0, checked.stdout + checked.stderr
    samples = [line.rpartition(" ") for line in page.splitlines() if line and not line.startswith("#")]
    assert len({series for series, _, _ in samples}) == len(samples), "Prometheus drops a series that comes twice"

    def requests(worker):
        counters = (sample for sample in samples if sample[0].startswith("holdfast_requests_total{"))
        return sum(float(value) for series, _, value in counters if f'worker="{worker}"' in series)

    for disk, (path, pid) in enumerate(sorted(machine.workers().items()), 1):
        assert requests(f"a-d{disk}") >= traffic.served.count(pid) > 0, path

    # A worker that does not answer costs only its own series.
    os.kill(machine.workers()[paths[2]], signal.SIGSTOP)
    machine.wait_for(
        lambda: set(re.findall(r'worker="([^"]+)"', " ".join(machine.metrics()))),
        lambda workers: workers == {"a-d1", "a-d2"},
    )
