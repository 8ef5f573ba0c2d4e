"""The end of a run: every site must equal the oracle. Then all is deleted, and the space must return."""

import json
import re
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import count

from fixtures.pieces import allocated_bytes, pieces_in

from gauntlet.clients import BUCKETS, WITH_LIFECYCLE
from gauntlet.oracle import Unreadable, Violation, current
from gauntlet.s3 import Unavailable, Unknown, customer_headers, digest, rest_path
from gauntlet.sites import PATIENCE_S, patiently, wait_for

REQUESTS_AT_ONCE = 6
# An empty segment keeps its header, and the file system some blocks for its extents.
EMPTY_SEGMENT_BYTES_MAX = 64 << 10
# Without holes, the open segment is removed once a 64th of its largest size is dead.
UNREWRITTEN_BYTES_MAX = 4 << 20
# A write with an unknown outcome is queued up to 36 s later, and its entry then waits three minutes for it to appear (rule M12).
QUEUE_WAIT_S = 36 + 180
READ_ATTEMPTS, HOMES = 3, 3
READ_REPAIR_S_MAX, REPAIR_S_MAX = 30, 300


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
    site.tally.report(problems)
    site.tally.say(f"{name} has {sum(map(len, found.values()))} versions, and {len(problems)} differences from the oracle")
    return found


def final_read(store, key):
    """Only a 503 is retried, so that no retry hides a broken connection or an internal error."""
    for attempt in range(1, READ_ATTEMPTS + 1):
        try:
            return store.read(key)
        except (Unknown, Violation) as error:
            if not isinstance(error, Unavailable) or attempt == READ_ATTEMPTS:
                return Unreadable(str(error))
        time.sleep(0.5 * (attempt - 1))


def compare_nodes(tally, stores, keys):
    """Reads the keys of one bucket through each node, and compares the node's listing with what it has returned."""
    reads = in_parallel(lambda key: {node: final_read(store, key) for node, store in enumerate(stores)}, keys)
    for key, seen in zip(keys, reads, strict=True):
        for kind, problem in key.judge_reads(seen).items():
            tally.violation(problem, kind)
    for node, store in enumerate(stores):
        returned = {key.name for key, seen in zip(keys, reads, strict=True) if isinstance(seen[node], str)}
        if (names := store.names(keys[0].bucket)) != returned:
            tally.violation(f"the listing of node {node} adds {sorted(names - returned)[:5]}, and omits {sorted(returned - names)[:5]}")
    tally.say(f"{len(keys)} keys were read through every node")


def compare_homes(tally, stores, keys, excused=()):
    """All homes must have the same clock when first asked, except for the excused keys. The read repairs, so then those must agree too."""

    def check(key):
        deadline = time.monotonic() + READ_REPAIR_S_MAX
        for attempt in count():
            try:
                reply = stores[attempt % len(stores)].send("GET", rest_path(key, "meta"), ok=(200, 404), is_rest=True, r=HOMES)
                clocks = [home["clock"] for home in json.loads(reply.body)["clocks"]]
            except Unknown as error:
                clocks = [str(error)]
            if len(clocks) == HOMES and all(clock == clocks[0] for clock in clocks):
                return attempt > 0
            if attempt == 0 and key not in excused:
                tally.violation(f"{key}: its homes have not caught up by themselves: {clocks}")
            if time.monotonic() > deadline:
                tally.violation(f"{key}: its homes still differ after read repair: {clocks}")
                return True
            time.sleep(1)

    tally.say(f"the homes of {sum(in_parallel(check, keys))} of {len(keys)} keys differed when first asked")


def repair_twice(tally, servers):
    """The first repair may find what the faults have left, and must heal it. The second must find nothing."""

    def repair():
        def reports():
            return {server.host: server.rest("GET", "/v1/repair")["repair"] for server in servers}

        for server in servers:
            server.rest("POST", "/v1/repair")
        wait_for("the repair", lambda: [host for host, one in reports().items() if one["running"]], timeout_s=REPAIR_S_MAX, poll_s=0.2)
        found = reports()
        tally.report(f"{host} leaves damage: {one}" for host, one in found.items() if one["unhealed"]["count"] or one["left_out"])
        return found

    first = repair().values()
    tally.say("the repair has found " + " ".join(f"{what}={sum(one[what] for one in first)}" for what in ("damaged", "differences")))
    tally.report(f"the second repair of {host} finds more: {one}" for host, one in repair().items() if one["damaged"] or one["differences"])


def merge_siblings(tally, stores, key, written):
    """Each node must return exactly the siblings with these digests. A put with their context must then replace them all."""
    for node, store in enumerate(stores):
        found, context = store.siblings(key)
        if found != sorted(written):
            tally.violation(f"{key}: both sides of a partition have acknowledged {written}, but node {node} returns {found}")
    stores[0].put_by_rest(key, b"merged", {"holdfast-context": context})
    if (found := stores[-1].siblings(key)[0]) != [digest(b"merged")]:
        tally.violation(f"{key}: after a put with the context of both siblings, the versions are {found}")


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
    """Reads the segment files, because a node that has lost track of a chunk reports no garbage."""

    def leftovers():
        disks = disks_of(cluster)
        segments = sum(len(list(disk.glob("store/segments/*.seg"))) for disk in disks)
        keys = sorted({piece.key for disk in disks for piece in pieces_in(disk)})
        used = used_bytes(cluster)
        keeps_space = used > segments * (EMPTY_SEGMENT_BYTES_MAX if has_holes else UNREWRITTEN_BYTES_MAX)
        return (keys or keeps_space) and f"{used} bytes stay, with chunks of {len(keys)} keys: {keys[:20]}"

    wait_for("the space to return", leftovers)
