"""Runs the benchmarks, and prints each figure beside its bar. A missed bar is reported; only a failed benchmark is an error."""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import fields

from scale import cpu, hard_disks, many_disks, page, registry
from scale.absent import absent
from scale.audit import audit
from scale.backups import backups
from scale.core_lock import core_lock
from scale.crowds.benchmark import crowds
from scale.deleted_keys import deleted_keys
from scale.disk_use import disk_use
from scale.erasure import erasure
from scale.feature_costs import feature_costs
from scale.figures import TABLE_HEAD, Figure, Skipped
from scale.first_start import first_start
from scale.garbage import garbage
from scale.identities import identities
from scale.idle_cluster import idle_cluster
from scale.imports import imports
from scale.like_for_like import like_for_like
from scale.listings import listings
from scale.many_objects import many_objects
from scale.replication import replication
from scale.servers import Options
from scale.simulated import simulated_disks
from scale.sites.benchmark import ROWS, sites
from scale.sleeping_disks import sleep
from scale.slow_reads import slow_reads
from scale.three_nodes import three_nodes
from scale.unchanged_sync import unchanged_sync
from scale.versions import versions

BENCHMARKS: dict[str, Callable[[Options], Iterator[Figure]]] = {
    "three-nodes": three_nodes,
    "slow-reads": slow_reads,
    "core-lock": core_lock,
    "large-gets": cpu.large_gets,
    "large-puts": cpu.large_puts,
    "like-for-like": like_for_like,
    "feature-costs": feature_costs,
    "many-buckets": registry.many_buckets,
    "bucket-changes": registry.bucket_changes,
    "identities": identities,
    "garbage": garbage,
    "absent": absent,
    "versions": versions,
    "audit": audit,
    "listings": listings,
    "deleted-keys": deleted_keys,
    "many-objects": many_objects,
    "disk-use": disk_use,
    "import": imports,
    "backup": backups,
    "replication": replication,
    "unchanged-sync": unchanged_sync,
    "many-disks": many_disks.against_minio,
    "disks-and-cores": many_disks.against_cores,
    "idle-disks": many_disks.idle,
    "idle-cluster": idle_cluster,
    "first-start": first_start,
    "erasure": erasure,
    "busy-disks": hard_disks.busy_disks,
    "scrub": hard_disks.scrub,
    "rebuild": hard_disks.rebuild,
    "restart": hard_disks.restart,
    "metadata-device": hard_disks.metadata_device,
    "sleep": sleep,
    "zones": hard_disks.zones,
    "crowds": crowds,
    "simulated-disks": simulated_disks,
    "sites": sites,
}
# These take long. Of their figures, the page shows only one of `sleep`.
ONLY_BY_NAME = (
    "many-objects disk-use import backup replication disks-and-cores erasure identities idle-cluster sites absent deleted-keys sleep"
).split()


def sizes(text: str) -> tuple[int, ...]:
    counts = tuple(map(int, text.split(",")))
    if len(counts) < 2 or counts[0] < 1 or list(counts) != sorted(set(counts)):
        raise argparse.ArgumentTypeError("give two or more rising numbers, such as 10000,100000")
    return counts


def one_or_three(text: str) -> tuple[float, ...]:
    numbers = tuple(map(float, text.split(",")))
    if len(numbers) not in (1, 3) or not all(0 < number < float("inf") for number in numbers):
        raise argparse.ArgumentTypeError("give one positive number or three, such as 20 or 100,100,10")
    return numbers


def program(name: str) -> str:
    if not (path := shutil.which(name)):
        raise argparse.ArgumentTypeError(f"{name} is not a program")
    # Some servers run in a directory of their own.
    return os.path.abspath(path)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask bench", description=__doc__)
    parser.add_argument("--only", action="append", choices=BENCHMARKS, help="only this benchmark; may be repeated")
    parser.add_argument("--scale", action="store_true", help="leave out three-nodes")
    parser.add_argument("--binary", type=program, default="target/release/holdfast")
    parser.add_argument("--installed", type=program, help="the build of `cargo install`, which like-for-like also measures")
    parser.add_argument("--bench", type=program, default="target/release/holdfast-bench", help="the load generator")
    parser.add_argument("--minio", type=program, default=shutil.which("minio"), help="MinIO's server, if it is not on the PATH")
    parser.add_argument("--garage", type=program, default=shutil.which("garage"), help="Garage, if it is not on the PATH")
    parser.add_argument("--seaweedfs", type=program, default=shutil.which("weed"), help="SeaweedFS's weed, if it is not on the PATH")
    parser.add_argument("--objects", type=sizes, default="1000000,10000000", help="the sizes that many-objects compares")
    parser.add_argument("--import-keys", type=int, help="the small objects that import copies; default: 100000")
    parser.add_argument("--import-mib", type=int, help="the MiB of large objects that import copies; default: 4096")
    parser.add_argument("--backup-keys", type=int, help="the most small objects that backup and replication copy; default: 200000")
    parser.add_argument("--backup-mib", type=int, help="the MiB of large objects that backup copies; default: 1024")
    parser.add_argument("--crowd-uploads", type=int, help="the slow uploads of crowds, or 0 for none; default: 1000")
    parser.add_argument("--crowd-downloads", type=int, help="the slow downloads of crowds, or 0 for none; default: 2000")
    parser.add_argument("--crowd-memory-mib", type=int, help="the memory of each store in crowds; default: 1024")
    parser.add_argument("--crowd-disks", type=int, help="the directories of each store in crowds; default: 1")
    parser.add_argument("--crowd-requests-max", type=int, help="replaces each store's own limit on connections or requests in crowds")
    parser.add_argument("--sites-row", action="append", choices=ROWS, help="only this row of sites; may be repeated")
    parser.add_argument("--sites-mbit", type=one_or_three, default=(), help="the rate of all sites, or of a,b,c; default: by the row")
    parser.add_argument("--sites-round-trip-ms", type=one_or_three, default=(), help="the same for the round trips of a-b,a-c,b-c")
    parser.add_argument("--sites-logs", metavar="DIR", help="keep the logs of the nodes of sites here")
    parser.add_argument("--sites-baseline", type=program, help="an earlier release, with which the row refill compares")
    parser.add_argument("--sites-refill-keys", type=int, help="the small objects of refill; its 1 GiB shrinks with them; default: 100000")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--quick", action="store_true", help="one short round: shows that it works, but the figures mean little")
    about = "write the figures into bench/README.md; MACHINE replaces the detected hardware"
    mode.add_argument("--publish", metavar="MACHINE", nargs="?", const=page.this_machine(), help=about)
    return parser.parse_args()


def main() -> None:
    given = parse()
    options = Options(**{field.name: getattr(given, field.name) for field in fields(Options) if field.name in given})
    # The exception stops the servers and removes their data.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    left_out = (*ONLY_BY_NAME, "three-nodes") if given.scale else ONLY_BY_NAME
    rows, failed = [], []
    for name in dict.fromkeys(given.only or [name for name in BENCHMARKS if name not in left_out]):
        began, figures = time.monotonic(), []
        try:
            for figure in BENCHMARKS[name](options):
                figures.append(figure)
                print(figure.row(name), flush=True)
        except Skipped as reason:
            print(f"{name}: {'the rest is ' * bool(figures)}skipped: {reason}")
        except (OSError, RuntimeError, subprocess.SubprocessError) as error:
            print(f"{name} FAILED: {explain(error)}")
            failed.append(name)
        print(f"{name} took {time.monotonic() - began:.0f} s", flush=True)
        rows += [figure.row(name) for figure in figures]
        cells = [cell for figure in figures for cell in figure.cells]
        if given.publish and cells and name not in failed:
            page.publish(name, cells, given.publish, BENCHMARKS)
            print("wrote bench/README.md")
    print("", *TABLE_HEAD, *rows, sep="\n")
    if failed:
        sys.exit(f"failed: {', '.join(failed)}")


def explain(error: Exception) -> str:
    if isinstance(error, subprocess.CalledProcessError):
        output = [text if isinstance(text, str) else text.decode(errors="replace") for text in (error.stdout, error.stderr) if text]
        return "\n".join([f"{error.cmd[0]} ended with status {error.returncode}", *output])
    return str(error)


if __name__ == "__main__":
    main()
