"""The CPU time of a page of keys, divided by that of MinIO.

Three nodes and MinIO on four drives each hold 10,000 keys, and take turns in five rounds with 8 clients.
"""

from collections.abc import Iterator

from scale.figures import Figure, Skipped
from scale.servers import Options, holdfast, minio, scratch
from scale.versions import FULL, QUICK, ratio, turn

# MinIO's pages cost far more, so fewer of them fill as many of the kernel's CPU ticks.
PAGES_PER_MINIO_PAGE = 10


def listings(options: Options) -> Iterator[Figure]:
    if not options.minio:
        raise Skipped("MinIO is not installed")
    sizes = QUICK if options.quick else FULL
    with scratch() as data, scratch() as drives, holdfast(options, data, nodes=3) as ours, minio(options, drives) as theirs:
        for servers in (ours, theirs):
            servers.run("load", bucket="listed", keys=sizes.keys)
        own = turn(ours, "list-1000", "listed", sizes.pages, keys=sizes.keys, clients=8)
        other = turn(theirs, "list-1000", "listed", sizes.pages // PAGES_PER_MINIO_PAGE, keys=sizes.keys, clients=8)
        yield ratio("CPU of a page of 1,000 keys ÷ MinIO, 3 nodes", sizes, (own, other), bar=None)
