"""The end of a run: every site must equal the oracle. Then all is deleted, and the space must return."""

import json
import re
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from fixtures.pieces import allocated_bytes, pieces_in

from gauntlet.clients import BUCKETS, WITH_LIFECYCLE
from gauntlet.oracle import Violation, current
from gauntlet.s3 import Unknown, customer_headers
from gauntlet.sites import PATIENCE_S, patiently, wait_for

REQUESTS_AT_ONCE = 6
# An empty segment keeps its header, and the file system some blocks for its extents.
EMPTY_SEGMENT_BYTES_MAX = 64 << 10
# A write with an unknown outcome is queued up to 36 s later, and its entry then waits three minutes for it to appear (rule M12).
QUEUE_WAIT_S = 36 + 180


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


def doubt_unlogged_expiries(cluster, oracle):
    """An expiry is logged once it is queued. Without that line its outcome is unknown, so the replica may keep the object (rule M12)."""
    logs = "".join(log.read_text(errors="replace") for log in cluster.servers[0].log.parent.glob("host*.log"))
    logged = set(re.findall(r'deleted: bucket="([^"]+)" object="([^"]+)" by="\(cluster\)"', logs))
    for place, key in oracle.keys.items():
        # Without any match, the format of the line may have changed, which must not excuse every key.
        if logged and key.must_expire and not key.has_versions and place not in logged:
            cluster.tally.say(f"{key} has expired with an unknown outcome")
            key.doubt((key.expiring,))


def await_queues(cluster):
    def last_passes():
        buckets = json.loads(cluster.store.send("GET", "v1/replication", is_rest=True).body)["buckets"]
        if unsent := [one for one in buckets if one["writes_waiting"] or one["lag_ms"] or one["failure"] or not one["last_pass"]]:
            raise Unknown(unsent)
        return [bucket["last_pass"] for bucket in buckets]

    passes = patiently("empty replication queues", last_passes, QUEUE_WAIT_S + PATIENCE_S)
    age_s = time.time() - max(one["ended_ms"] for one in passes) / 1_000
    cluster.tally.say(f"the replication queues are empty, and no pass has run for {age_s:.0f} s")


def sync(cluster, oracle, bucket):
    """Runs a pass, and returns how many versions only the replica has. Only a key with an unknown outcome may still differ."""
    done = cluster.command("replication", "sync", bucket, "--json", ok=(0, 6))
    status = json.loads(done.stdout)
    named, last_pass = {problem["key"] for problem in status["problems"]}, status["last_pass"]
    if done.returncode and (not named or named - oracle.doubted(bucket) or last_pass["has_gaps"]):
        raise Violation(f"`replication sync {bucket}` ends with {done.returncode}, which no unknown outcome explains: {status}")
    return last_pass["surplus"]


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


def await_space(cluster, has_holes):
    """Reads the segment files, because a node that has lost track of a chunk reports no garbage. Without holes, only the chunks must go."""

    def leftovers():
        disks = disks_of(cluster)
        segments = sum(len(list(disk.glob("store/segments/*.seg"))) for disk in disks)
        keys = sorted({piece.key for disk in disks for piece in pieces_in(disk)})
        used = used_bytes(cluster)
        keeps_space = has_holes and used > segments * EMPTY_SEGMENT_BYTES_MAX
        return (keys or keeps_space) and f"{used} bytes stay, with chunks of {len(keys)} keys: {keys[:20]}"

    wait_for("the space to return", leftovers)
