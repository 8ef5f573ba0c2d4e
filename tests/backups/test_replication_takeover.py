"""The announcement of the job that replicates a bucket (rule M12): it must stop a job that was frozen, but not one whose disks are full."""

import json
import os
import signal
import time
from contextlib import ExitStack, contextmanager

import pytest
from fixtures.cluster import running, until
from fixtures.comparison import assert_holds, inventory, read, refusal
from fixtures.contents import MIB, put, put_many, set_versioning
from fixtures.faulty_proxy import proxying
from fixtures.site import Site, wait_for_status
from fixtures.small_disk import small_disk
from test_replication import is_sent, keys_of, wait_for

pytestmark = pytest.mark.soak
ANNOUNCEMENT_S = 10
RESTART = "a replication restarts"
EXPIRED = "holdfast_replication_announcements_expired_total"
# Another store gets an object of this size in parts.
LARGE = 17 * MIB
every_target = pytest.mark.parametrize(
    ("is_replica", "is_versioned"), [(True, False), (True, True), (False, False)], ids=["replica", "replica with versions", "plain bucket"]
)


def start_replication(origin, target, proxy, is_replica, is_versioned):
    """Returns once the target has the keys `kept`, `overwritten` and `deleted`."""
    s3 = origin.s3()
    s3.create_bucket(Bucket="photos")
    if is_versioned:
        set_versioning(s3, "photos", "Enabled")
    put_many(s3, "photos", ["kept", "overwritten", "deleted"])
    target.holdfast("mb", "hf://photos", *["--replica"] * is_replica)
    origin.holdfast("remote", "set", "offsite", *target.store().remote_arguments(proxy.url))
    origin.holdfast("bucket", "set", "photos", "--replicate-to", "offsite/photos")
    wait_for(origin, is_sent)


def bodies(site):
    s3 = site.s3()
    return {key: read(s3, "photos", key) for key in keys_of(s3, "photos")}


def etags(site):
    return {one["Key"]: one["ETag"] for one in site.s3().list_objects_v2(Bucket="photos")["Contents"]}


def assert_same(origin, target, is_replica):
    assert bodies(target) == bodies(origin)
    if is_replica:
        assert_holds(target.s3(), {"photos": inventory(origin.s3(), "photos")})


def nodes_with_a_job(site):
    return [node for node in site.living() if site.metrics(node)["holdfast_replications_running"]]


@contextmanager
def frozen(site, node):
    pid = json.loads((site.cluster.data / f"node-{node}/process.json").read_text())["pid"]
    os.kill(pid, signal.SIGSTOP)
    site.dead.add(node)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)
        site.dead.remove(node)


@every_target
def test_a_job_that_was_frozen_in_a_send_restarts_and_undoes_nothing(site, new_site, is_replica, is_versioned):
    """A node freezes while it sends an object. Clients delete that key, and another node sends the deletion and empties the queue.

    If the first node went on after its thaw, it would complete its upload, and the target would serve the deleted object.
    """
    target = new_site()
    with proxying(target.store()) as proxy:
        start_replication(site, target, proxy, is_replica, is_versioned)
        until(lambda: len(nodes_with_a_job(site)) == 1)
        [sender] = nodes_with_a_job(site)
        log = site.cluster.data / f"node-{sender}/log"
        expired = site.metrics(sender)[EXPIRED]
        with ExitStack() as freeze:
            with proxy.stalling(lambda request: len(request.body or b"") >= MIB) as has_stalled:
                put(site.s3(), "photos", "deleted", size=LARGE)
                until(has_stalled.is_set)
                freeze.enter_context(frozen(site, sender))
            expires_at, restarts = time.monotonic() + ANNOUNCEMENT_S, log.read_text().count(RESTART)
            site.wait_until_deaths_are_noticed()
            s3 = site.s3()
            s3.delete_object(Bucket="photos", Key="deleted")
            put_many(s3, "photos", ["overwritten", "new"])
            until(lambda: keys_of(target.s3(), "photos") == ["kept", "new", "overwritten"])
            wait_for(site, is_sent)
            assert_same(site, target, is_replica)
            until(lambda: time.monotonic() > expires_at)

        until(lambda: log.read_text().count(RESTART) > restarts)
        until(lambda: site.metrics(sender)[EXPIRED] > expired)
        until(lambda: nodes_with_a_job(site) == [sender])
        put(site.s3(), "photos", "after")
        until(lambda: "after" in keys_of(target.s3(), "photos"))
        wait_for(site, is_sent)
        assert keys_of(target.s3(), "photos") == ["after", "kept", "new", "overwritten"]
        assert_same(site, target, is_replica)
        site.holdfast("replication", "sync", "photos")


@every_target
def test_an_origin_with_full_disks_sends_its_backlog(binary, work, new_site, is_replica, is_versioned):
    """The origin's disks fill up while the target is away, so the job cannot store its announcement.

    If it waited for room, the newest writes would have no second copy while an operator deletes objects to make some.
    """
    target = new_site()
    with small_disk(work / "disk", 900 * MIB) as disk, running(binary, disk) as cluster, proxying(target.store()) as proxy:
        origin, filler = Site(binary, cluster, work), disk / "filler"
        start_replication(origin, target, proxy, is_replica, is_versioned)
        proxy.go_away()
        s3 = origin.s3()
        s3.delete_object(Bucket="photos", Key="deleted")
        put_many(s3, "photos", ["overwritten", "new"])
        wait_for(origin, lambda status: status["failure"] and status["writes_waiting"] == 3)

        with pytest.raises(OSError, match="No space left"), filler.open("wb", buffering=0) as file:
            while True:
                file.write(bytes(MIB))
        wait_for_status(origin.findings, lambda findings: "disk_full" in findings)
        expires_at = time.monotonic() + ANNOUNCEMENT_S
        until(lambda: time.monotonic() > expires_at)
        assert refusal(cluster.s3().put_object, Bucket="photos", Key="refused") == (503, "SlowDown")
        assert keys_of(target.s3(), "photos") == ["deleted", "kept", "overwritten"]

        proxy.recover()
        wait_for_status(lambda: etags(target), lambda found: found == etags(origin))
        assert keys_of(target.s3(), "photos") == ["kept", "new", "overwritten"]
        assert_same(origin, target, is_replica)

        filler.unlink()
        wait_for(origin, is_sent)
        assert_same(origin, target, is_replica)
