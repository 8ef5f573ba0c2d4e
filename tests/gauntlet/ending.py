"""The end of a run: every site must equal the oracle. Then all is deleted, and the space must return."""

from concurrent.futures import ThreadPoolExecutor
from functools import partial

from fixtures.pieces import allocated_bytes, pieces_in

from gauntlet.clients import BUCKETS, WITH_LIFECYCLE
from gauntlet.oracle import Violation, current
from gauntlet.s3 import Unknown, customer_headers
from gauntlet.sites import patiently, wait_for

REQUESTS_AT_ONCE = 6
# An empty segment keeps its header, and the file system some blocks for its extents.
EMPTY_SEGMENT_BYTES_MAX = 64 << 10


def in_parallel(function, items):
    pool = ThreadPoolExecutor(REQUESTS_AT_ONCE)
    try:
        return list(pool.map(function, items))
    finally:
        pool.shutdown(cancel_futures=True)


def listed(store, buckets):
    listings = {bucket: patiently(f"a listing of {bucket}", partial(store.versions, bucket)) for bucket in buckets}
    return {(bucket, name): versions for bucket, listing in listings.items() for name, versions in listing.items()}


def await_expiry(store, oracle):
    """Waits until no version has the expiring tag, even if the request that set it was never acknowledged."""
    oracle.end_expiry()

    def unexpired():
        found = listed(store, WITH_LIFECYCLE)
        return [
            f"{key} {version.id}"
            for place, key in oracle.keys.items()
            if (version := key.expiring) and (version.id, version.etag) in found.get(place, [])
            if store.tag(key, version.id) == version.tag
        ]

    wait_for("the lifecycle rules", unexpired)


def inventory(store, buckets):
    """Returns the state of every key. It downloads each version to hash its body."""

    def read_key(place):
        key = "/".join(place)
        state = tuple(store.whole_version(key, *version) for version in found[place])
        # A get without a version id resolves the current version by other code than a listing, so both are checked.
        head = store.send("HEAD", key, headers=customer_headers(key), ok=(200,) if current(state) else (404,))
        if current(state) and head.version_id() != state[-1].id:
            raise Violation(f"{key}: {head.version_id()} is current, but the listing has {state}")
        return state

    found = listed(store, buckets)
    return dict(zip(found, in_parallel(lambda place: patiently(f"a read of {place}", partial(read_key, place)), found), strict=True))


def compare(name, site, oracle, bucket_suffix=""):
    found = inventory(site.store, [bucket + bucket_suffix for bucket in BUCKETS])
    found = {(bucket.removesuffix(bucket_suffix), key): state for (bucket, key), state in found.items()}
    problems = oracle.differences(name, found)
    problems += [f"{name} has the deleted bucket {bucket}" for bucket in patiently("buckets", site.store.buckets) & oracle.deleted_buckets]
    for problem in problems:
        site.tally.violation(problem)
    site.tally.say(f"{name} has {sum(map(len, found.values()))} versions, and {len(problems)} differences from the oracle")
    return found


def delete_everything(store):
    def remove(bucket, name, version_id, etag):
        key = f"{bucket}/{name}"
        if bucket == "locked" and etag:
            store.set_hold(key, version_id, False, ok=(200, 404))
        bypass = {"x-amz-bypass-governance-retention": "true"} if bucket == "locked" else {}
        if store.send("DELETE", key, headers=bypass, ok=(204, 403), versionId=version_id).status == 403:
            raise Unknown(f"{key} is still locked")

    buckets = patiently("buckets", store.buckets)
    versions = [(*place, *version) for place, found in listed(store, buckets).items() for version in found]
    in_parallel(lambda version: patiently("a deletion", partial(remove, *version)), versions)
    for bucket in buckets:
        patiently(f"the deletion of {bucket}", partial(store.send, "DELETE", bucket, ok=(204, 404)))


def disks_of(cluster):
    return [disk for server in cluster.servers for disk in server.disks]


def used_bytes(cluster):
    return sum(map(allocated_bytes, disks_of(cluster)))


def await_space(cluster):
    """Reads the segment files, because a node that has lost track of a chunk reports no garbage."""

    def leftovers():
        disks = disks_of(cluster)
        segments = sum(len(list(disk.glob("store/segments/*.seg"))) for disk in disks)
        keys = sorted({piece.key for disk in disks for piece in pieces_in(disk)})
        used = used_bytes(cluster)
        return (keys or used > segments * EMPTY_SEGMENT_BYTES_MAX) and f"{used} bytes stay, with chunks of {len(keys)} keys: {keys[:20]}"

    wait_for("the space to return", leftovers)
