"""Trains an instrumented build for profile-guided optimisation: `cargo xtask program` runs this between its two builds.

The compiler optimises for size what never runs here, so add each kind of work whose speed matters. A process writes its counts
only when it exits normally.
"""

import argparse
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from dev_cluster import dev_cluster, read_environment
from scale.erasure import CODE, DISKS
from scale.servers import Machines, Options, Servers, await_steady_state, children, free_ports, holdfast, launchers, scratch, until
from training.client import Access, Client
from training.commands import Commands
from training.mix import PART, send_mix

STEPS = ("put-4k", "get-4k", "list-1000", "put-1m", "get-1m", "put-64m", "get-64m")
STEP_SECONDS, MIX_SECONDS = 2, 8


def generate_load(servers: Servers, *flags: str) -> None:
    """Only the load generator is fast enough to fill the queues and batches of a busy server."""
    # The generator reads only the large objects that the same run has put.
    command = servers.command("load", keys=1000, seconds=STEP_SECONDS, large_mib_max=256)
    subprocess.run([*command, *flags, *(f"--step={step}" for step in STEPS)], check=True, stdout=subprocess.DEVNULL)


def commands_of(options: Options, data: Path, environment: dict[str, str]) -> Commands:
    endpoint, rest_endpoint = (environment[f"HOLDFAST_{name}_ENDPOINTS"].split(",")[0] for name in ("S3", "REST"))
    root = Access(endpoint, environment["AWS_ACCESS_KEY_ID"], environment["AWS_SECRET_ACCESS_KEY"], environment.get("AWS_CA_BUNDLE"))
    return Commands(options.binary, data, root, rest_endpoint, environment["HOLDFAST_ADMIN_TOKEN"])


def three_nodes(options: Options, data: Path) -> list[int]:
    """Trains separate nodes that keep copies. Like the next two, it returns the ids of the servers' processes, which have ended."""
    with holdfast(options, data, nodes=3) as nodes:
        commands = commands_of(options, data, nodes.environment)
        commands.create_buckets()
        await_steady_state(options)
        generate_load(nodes)
        send_mix(commands.create_key(), MIX_SECONDS)
        commands.move_files()
        commands.repair()
        nodes.metrics()
        return nodes.pids


def one_machine(options: Options, data: Path) -> list[int]:
    """Trains the workers of six disks with an erasure code, which talk through Unix sockets and shared memory."""
    with launchers(options, data, DISKS) as machine:
        root = Access(machine.flag("endpoint"), machine.flag("access-key"), machine.flag("secret-key"))
        commands = Commands(options.binary, data, root, f"http://127.0.0.1:{machine.s3_port() + 1}", root.secret)
        commands.run("cluster", "erasure", CODE, "--yes")
        commands.create_buckets()
        await_steady_state(options)
        generate_load(machine, "--unsigned-payload")
        send_mix(root, MIX_SECONDS)
        return stop_without_kills(machine)


def stop_without_kills(machine: Machines) -> list[int]:
    """A launcher kills each worker that reports its end, before that has written its counts. So it is paused while they exit."""
    (launcher,) = machine.launcher_pids
    workers = children(launcher)
    with paused(workers):
        os.kill(launcher, signal.SIGTERM)
        # The launcher now passes the signal on, and the workers read it when they continue.
        time.sleep(1)
        os.kill(launcher, signal.SIGSTOP)
    try:
        await_exit(workers)
    finally:
        os.kill(launcher, signal.SIGCONT)
    machine.has_killed = True
    await_exit([launcher])
    return [launcher, *workers]


@contextmanager
def paused(pids: list[int]) -> Iterator[None]:
    try:
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


def await_exit(pids: list[int]) -> None:
    def has_exited(pid: int) -> bool:
        try:
            return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
        except (FileNotFoundError, ProcessLookupError):
            return True

    def servers_have_exited() -> bool:
        return all(map(has_exited, pids))

    until(servers_have_exited, within_s=120)


def failures_under_tls(options: Options, data: Path) -> list[int]:
    """Trains TLS, reads that need parity, hints, and the rebuild of a disk, on six nodes with an erasure code."""
    cluster, env_file, body = data / "cluster", data / "env", PART * 2
    with dev_cluster(options.binary, cluster, env_file, DISKS, free_ports(DISKS)[0], ["--tls"]):
        commands = commands_of(options, data, read_environment(env_file))
        pids = [int(pid) for pid in read_environment(env_file)["HOLDFAST_PIDS"].split(",")]
        commands.run("cluster", "erasure", CODE, "--yes")
        commands.create_buckets()
        send_mix(commands.root, MIX_SECONDS)
        with closing(Client(commands.root, "plain")) as client:
            for number in range(6):
                client.send("PUT", f"coded/{number}", body)
            for pid in pids[-2:]:
                os.kill(pid, signal.SIGTERM)
            await_exit(pids[-2:])
            for number in range(6):
                if client.send("GET", f"coded/{number}").body != body:
                    raise RuntimeError("a get without two nodes has returned other bytes than were put")
            for number in range(200):
                client.send("PUT", f"hinted/{number}", body[:2000])
                client.send("GET", f"hinted/{number}")
        shutil.rmtree(cluster / f"node-{DISKS - 1}/data/store")
        commands.run("dev", "start-node", str(DISKS - 2), f"--data={cluster}")
        commands.run("dev", "start-node", str(DISKS - 1), f"--data={cluster}", "--disk-lost=fill")
        commands.repair()
        return pids + [int(pid) for pid in read_environment(env_file)["HOLDFAST_PIDS"].split(",")]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath, help="the instrumented program")
    parser.add_argument("bench", help="the load generator")
    parser.add_argument("--counts", type=Path, help="each server must leave its counts in COUNTS/PID")
    given = parser.parse_args()
    for setup in (one_machine, three_nodes, failures_under_tls):
        began = time.monotonic()
        with scratch() as data:
            pids = setup(Options(given.binary, given.bench), data)
        if given.counts and (lost := [pid for pid in pids if not any(given.counts.glob(f"{pid}/*.profraw"))]):
            raise SystemExit(f"{setup.__name__}: the processes {lost} left no counts in {given.counts}. Were they killed?")
        print(f"{setup.__name__} took {time.monotonic() - began:.0f} s", flush=True)


if __name__ == "__main__":
    main()
