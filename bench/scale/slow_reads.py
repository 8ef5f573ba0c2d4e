"""Gets of objects that are in no cache, from disks that take 2 ms for a read.

Three nodes are loaded, and restarted on the slow disk with empty caches. All gets go through one node. Each object is read at most once,
and the run fails if the disk sees too few reads.

**Weak**: the disk takes about 0.1 ms of CPU for a read from the same cores, and MinIO reads four times for a get.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from typing import NamedTuple

import slow_disk

from scale.figures import Figure, Skipped
from scale.servers import Cluster, Options, Servers, holdfast, minio, scratch, until

READ_S = 0.002
OBJECT_BYTES = 16 * 1024
MANY_CLIENTS = 32
ONE_CLIENT_GETS = 250
# A node empties its memtables and caches when it has been idle for 12 s.
IDLE_S = 14
# Read-ahead brings some objects into the page cache. With fewer reads than this for a get, the gets were not cold.
READS_PER_GET_MIN = 0.8


class Rates(NamedTuple):
    one_client: float
    many_clients: float
    reads_per_get: float
    # The slow disk has one thread. Near a whole core, it limits the rate.
    disk_cores: float

    def __str__(self) -> str:
        rates = f"{self.many_clients:,.0f} and {self.one_client:,.0f} gets/s"
        return f"{rates}; {self.reads_per_get:.1f} reads for a get; the disk took {self.disk_cores:.2f} cores"


def slow_reads(options: Options) -> Iterator[Figure]:
    if reason := slow_disk.why_unavailable():
        raise Skipped(reason)
    ours = measure(options, lambda data: holdfast(options, data, nodes=3), keys=8_000)
    what = f"cold gets of 16 KiB at 2 ms a read: {MANY_CLIENTS} clients"
    yield Figure(f"{what} ÷ one", ours.many_clients / ours.one_client, str(ours), bar=6, goal=12, more_is_better=True)
    if not options.minio:
        raise Skipped("MinIO is not installed")
    # MinIO takes far longer to load its objects, and reads fewer in a second.
    theirs = measure(options, lambda data: minio(options, data), keys=2_000)
    yield Figure(f"{what} ÷ MinIO", ours.many_clients / theirs.many_clients, f"MinIO: {theirs}", bar=1, more_is_better=True)


def measure(options: Options, start: Callable[[Path], AbstractContextManager[Servers]], keys: int) -> Rates:
    keys //= 2 if options.quick else 1
    objects = {"keys": keys, "small_bytes": OBJECT_BYTES}
    with scratch() as directory:
        (source := directory / "files").mkdir()
        # Loading bypasses the slow disk, and the restart empties the servers' own caches.
        with start(source) as servers:
            servers.run("load", clients=MANY_CLIENTS, **objects)
        with slow_disk.mounted(source, directory / "slow") as disk, start(disk.path) as servers:
            # MinIO has one endpoint, too. Through three, even nodes that read one object at a time would triple their rate.
            servers.use_first_endpoint()
            # The first requests of a process are slow. They get objects that are not read again.
            used = servers.run("get-once", clients=MANY_CLIENTS, operations=keys // 4, **objects)["operations"]
            if isinstance(servers, Cluster):
                until(servers.can_compare)
                time.sleep(IDLE_S)
            disk.drop_page_cache()
            disk.set_delay(READ_S)
            disk.take_reads()
            disk_cpu_s = disk.cpu_s()
            many = servers.run("get-once", clients=MANY_CLIENTS, skip_keys=used, operations=keys // 2, seconds=4, **objects)
            disk_cores = (disk.cpu_s() - disk_cpu_s) / many["seconds"]
            reads_per_get = sum(disk.take_reads().values()) / many["operations"]
            # One client comes second. Its few gets would otherwise pay for loading the indexes, which would flatter the ratio.
            disk.drop_page_cache()
            one = servers.run("get-once", clients=1, skip_keys=used + many["operations"], operations=ONE_CLIENT_GETS, **objects)
            disk.set_delay(0)
    if reads_per_get < READS_PER_GET_MIN:
        raise RuntimeError(f"a get took only {reads_per_get:.2f} reads, so a cache held the objects")
    return Rates(one["per_second"], many["per_second"], reads_per_get, disk_cores)
