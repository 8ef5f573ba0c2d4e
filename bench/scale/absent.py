"""Whether space returns while members are away (rule X1), and how soon a full store takes writes again (rule X2).

All timings are the defaults, so the four clusters mostly wait, side by side, for about 13 minutes. `--quick` shortens the message life.
Space is what the segment files of the reachable members take. The full store lies on a tmpfs, which needs root.
"""

import math
import os
import random
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from scale import s3
from scale.figures import Figure, Skipped
from scale.servers import Cluster, Machines, Options, Servers, children, data_directory, holdfast, launchers, scratch, until

MIB = 1 << 20
OBJECTS, OBJECT_BYTES = 5, 20 * MIB
DISK_BYTES, DUMP_BYTES = 600 * MIB, 40 * MIB
LIFE_S, QUICK_LIFE_S = 60, 2
# Ten minutes with the default, which are two gates.
MEASURED_LIVES = 10
COMPARISON_S = 10
LEFT_PERCENT_MAX, FULL_MINUTES_MAX = 10, 10


@dataclass(frozen=True)
class Absence:
    what: str
    servers: Cluster | Machines
    rest: str
    token: str
    reachable: list[Path]
    absent_members: int
    begin: Callable[[], None]


def absent(options: Options) -> Iterator[Figure]:
    life_s = QUICK_LIFE_S if options.quick else LIFE_S
    settings = {"message_life_ms": 1000 * life_s} if options.quick else {}
    flags = [f"--message-life-ms={1000 * life_s}"] if options.quick else []
    # The servers end first, so that an interrupted run does not leave them to the threads.
    with ThreadPoolExecutor(4) as pool, ExitStack() as stack:
        # They start in turns, because a range of ports counts as free until it is in use.
        nodes, disks, sites, small = (stack.enter_context(scratch()) for _ in range(4))
        absences = [
            dead_node(stack.enter_context(holdfast(options, nodes, 3, **settings)), nodes),
            dead_disk(stack.enter_context(launchers(options, disks, 6, flags=flags)), disks),
            dead_site(stack.enter_context(launchers(options, sites, 2, 3, [*flags, "--zone=site{machine}"])), sites),
        ]
        mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", small], capture_output=True)
        can_mount, full = mounted.returncode == 0, []
        if can_mount:
            stack.callback(lambda: subprocess.run(["umount", "--lazy", small], check=True))
            full.append(pool.submit(full_store, stack.enter_context(holdfast(options, small, 1, **settings)), life_s))
        for figure in [pool.submit(space_left, options, absence, life_s) for absence in absences] + full:
            yield figure.result()
    if not can_mount:
        raise Skipped("only root can mount the small disk of the full store")


def dead_node(cluster: Cluster, data: Path) -> Absence:
    def kill() -> None:
        os.kill(cluster.pids[2], signal.SIGKILL)

    reachable = [data / f"cluster/node-{node}" for node in (0, 1)]
    return Absence("one of three nodes dead", cluster, cluster.rest_endpoints[0], cluster.token, reachable, 1, kill)


def dead_disk(machine: Machines, data: Path) -> Absence:
    *reachable, last = (data_directory(data, 0, disk) for disk in range(6))

    def kill() -> None:
        machine.kill_worker(last)
        last.rename(data / "lost")
        # A missing directory would be created, and take the disk's place at once.
        last.touch()

    return Absence("one of six disks dead", machine, rest_of(machine), machine.flag("secret-key"), reachable, 1, kill)


def dead_site(machines: Machines, data: Path) -> Absence:
    def kill() -> None:
        launcher, machines.has_killed = machines.launcher_pids[2], True
        # A launcher that stands still starts no worker, and reaps none, so their ids stay theirs.
        os.kill(launcher, signal.SIGSTOP)
        for pid in [*children(launcher), launcher]:
            os.kill(pid, signal.SIGKILL)

    return Absence("one of three sites down", machines, rest_of(machines), machines.flag("secret-key"), [data / "m0", data / "m1"], 2, kill)


def rest_of(machines: Machines) -> str:
    return f"http://127.0.0.1:{machines.worker_ports[0]}"


def space_left(options: Options, absence: Absence, life_s: int) -> Figure:
    def used() -> int:
        return sum(512 * file.stat().st_blocks for disk in absence.reachable for file in disk.glob("**/store/segments/*.seg"))

    def is_noticed() -> bool:
        return len(absence.servers.get("/v1/cluster")["down"]) == absence.absent_members

    servers, keys = absence.servers, [f"/nightly/{number}" for number in range(OBJECTS)]
    s3.require(servers, "PUT", "/nightly")
    for key in keys:
        s3.require(servers, "PUT", key, random.randbytes(OBJECT_BYTES))
    # Bodies that were written within a commit span before a member left would wait for it.
    time.sleep(min(60, 8 * life_s) * 17 / 16 + COMPARISON_S)
    absence.begin()
    until(is_noticed, within_s=120, every_s=1)
    before = used()
    for key in keys:
        delete(servers, key)
    environment = {"HOLDFAST_REST_ENDPOINTS": absence.rest, "HOLDFAST_ADMIN_TOKEN": absence.token}
    asked = subprocess.run([options.binary, "cluster", "free-space"], env=environment, capture_output=True, text=True)
    began, freed_s = time.monotonic(), None
    while time.monotonic() < began + MEASURED_LIVES * life_s:
        time.sleep(life_s / 12)
        if freed_s is None and 100 * used() <= LEFT_PERCENT_MAX * before:
            freed_s = time.monotonic() - began
    left = used()
    measured = f"{left / MIB:.0f} of {before / MIB:.0f} MiB" + (f"; below the bar after {freed_s:.0f} s" if freed_s else "")
    if asked.returncode:
        measured += f"; `free-space` has ended with status {asked.returncode}"
    what = f"space of deleted objects still taken {MEASURED_LIVES * life_s} s after `free-space`, {absence.what}"
    return Figure(what, 100 * left / before, measured, " %", bar=LEFT_PERCENT_MAX)


def full_store(node: Cluster, life_s: int) -> Figure:
    def is_taken(body: bytes) -> bool:
        try:
            status = s3.send(node, "PUT", "/nightly/dump", [body], len(body))
        except (BrokenPipeError, ConnectionResetError):
            # A refusal can close the connection while the body is being sent. A server that has ended refuses the next one.
            return False
        if status not in (200, 503):
            raise RuntimeError(f"a put was answered with {status}")
        return status == 200

    what, dump = "minutes until a full store takes writes again after a deletion", random.randbytes(DUMP_BYTES)
    s3.require(node, "PUT", "/nightly")
    taken = next((count for count in range(2 * DISK_BYTES // DUMP_BYTES) if not is_taken(dump)), 0)
    if not taken:
        raise RuntimeError("the store has refused the first put, or none")
    delete(node, "/nightly/dump")
    began, measured = time.monotonic(), f"full after {taken} puts of {DUMP_BYTES // MIB} MiB"
    while time.monotonic() < began + (MEASURED_LIVES + 2) * life_s:
        if is_taken(b"1") and is_taken(dump):
            return Figure(what, (time.monotonic() - began) / 60, measured, bar=FULL_MINUTES_MAX)
        time.sleep(life_s / 12)
    return Figure(what, math.inf, f"{measured}; still full after {time.monotonic() - began:.0f} s", bar=FULL_MINUTES_MAX)


def delete(servers: Servers, target: str) -> None:
    if (status := s3.send(servers, "DELETE", target, [], 0)) != 204:
        raise RuntimeError(f"DELETE {target} was answered with {status}")
