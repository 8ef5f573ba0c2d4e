"""An origin whose replica has taken over, and a replica that was built anew (rules J3, M12, M14)."""

import json
import re

import pytest
from fixtures import contents
from fixtures.cluster import running, until
from fixtures.comparison import inventory, read
from fixtures.contents import put, put_many, tag_set
from fixtures.faulty_proxy import Request, error
from fixtures.site import Site, wait_for_status
from test_failback import PHOTOS, Sites, linked, sites  # noqa: F401
from test_replication import PARTLY, assert_equal, is_sent, keys_of, replicate, versioned_bucket, wait_for

soak, one_node = pytest.mark.soak, pytest.mark.cluster(nodes=1)
short_days = pytest.mark.cluster(nodes=1, settings=["unsafe_lifecycle_day_s=2"])
BY_TAG = {"ID": "by-tag", "Status": "Enabled", "Filter": {"Tag": {"Key": "t", "Value": "expire"}}, "Expiration": {"Days": 1}}
OLD_VERSIONS = {"ID": "old", "Status": "Enabled", "Filter": {}, "NoncurrentVersionExpiration": {"NoncurrentDays": 1}}


def set_rules(s3, *rules):
    s3.put_bucket_lifecycle_configuration(**PHOTOS, LifecycleConfiguration={"Rules": list(rules)})


def await_completed(s3, key, **version):
    """Lifecycle judges by the same dates as this header, so from then on only the replica's role can hold an expiry."""
    wait_for_status(lambda: s3.head_object(**PHOTOS, Key=key, **version)["ReplicationStatus"], lambda status: status == "COMPLETED")


def await_lifecycle_passes(site):
    """An object outside the replicated prefix expires in any case. Once two have in turn, a whole pass lies between."""
    s3 = site.s3()
    for _ in range(2):
        put(s3, "photos", "local", Tagging="t=expire")
        wait_for_status(lambda: keys_of(s3, "photos"), lambda keys: "local" not in keys)


@soak
@short_days
@pytest.mark.parametrize("is_versioned", [False, True], ids=["retagged", "undeleted"])
def test_a_replaced_origin_expires_nothing(sites, is_versioned):  # noqa: F811
    """The origin expired what clients had saved at the promoted replica, and after the failback its queue did so there."""
    a, b, first = sites.a, sites.b, sites.first
    a.create_bucket(**PHOTOS)
    if is_versioned:
        contents.set_versioning(a, "photos", "Enabled")
    version = put(a, "photos", "k", Tagging="t=keep" if is_versioned else "t=expire")
    body, address = read(a, "photos", "k"), {"VersionId": version} if is_versioned else {}
    if is_versioned:
        a.delete_object(**PHOTOS, Key="k")
    replicate(first, sites.second, "photos", url=sites.out.url, flags=["--prefix", "k", "--replicate-removals"])
    await_completed(a, "k", **address)
    sites.promote()
    if is_versioned:
        sites.second.holdfast("undelete", "hf://photos/k")
    else:
        b.put_object_tagging(**PHOTOS, Key="k", Tagging=tag_set(t="keep"))

    sites.out.go_away()
    set_rules(a, BY_TAG, OLD_VERSIONS)
    for _ in ("unreachable", "promoted"):
        await_lifecycle_passes(first)
        assert a.get_object(**PHOTOS, Key="k", **address)["Body"].read() == body
        sites.out.recover()
    wait_for_status(first.findings, lambda findings: "photos: expiry waits" in str(findings.get("replication_behind")))
    assert "lifecycle rules expire no replicated key" in first.holdfast("replication", "status").stdout

    sites.fail_back("--keep-missing", "--restore-removed")
    await_lifecycle_passes(first)
    assert [read(s3, "photos", "k") for s3 in (a, b)] == [body, body]
    a.put_object_tagging(**PHOTOS, Key="k", Tagging=tag_set(t="expire"))
    wait_for_status(lambda: keys_of(b, "photos"), lambda keys: not keys)


@soak
@short_days
@pytest.mark.parametrize(("is_versioned", "flag"), [(False, "--restore-removed"), (False, "--keep-removed"), (True, None)])
def test_an_expiry_that_never_arrived_is_not_sent_after_a_failback(sites, is_versioned, flag):  # noqa: F811
    """The queue did not tell an expiry from a client's deletion, so it deleted what clients had retagged at the replica."""
    a, b, first = sites.a, sites.b, sites.first
    a.create_bucket(**PHOTOS)
    if is_versioned:
        contents.set_versioning(a, "photos", "Enabled")
    put(a, "photos", "k", Tagging="t=expire")
    body = read(a, "photos", "k")
    sites.replicate()
    sites.out.fault = lambda request: error(500, "InternalError") if b'"key":"k"' in (request.body or b"") else request.forward()
    set_rules(a, BY_TAG)
    wait_for(first, lambda status: status["writes_waiting"])
    sites.second.holdfast("replication", "promote", "photos", "--yes")
    sites.out.fault = Request.forward
    b.put_object_tagging(**PHOTOS, Key="k", Tagging=tag_set(t="keep"))

    assert sites.fail_back("--dry-run")[0] == {"k": "unexpired" if is_versioned else "restored"}
    assert first.holdfast(*sites.command[:-1], "--yes", check=False).returncode == 2
    done = first.holdfast(*sites.command, "--yes", *filter(None, [flag]), check=False)
    wait_for(first, is_sent)
    assert read(b, "photos", "k") == body
    assert (done.returncode, keys_of(a, "photos")) == ((PARTLY, []) if flag == "--keep-removed" else (0, ["k"]))


@soak
@short_days
@pytest.mark.parametrize("is_null", [True, False], ids=["null object", "object with an id"])
def test_an_unsent_null_marker_of_an_expiry_never_reaches_the_replica(sites, is_null):  # noqa: F811
    """The marker survived the failback, and then destroyed or hid the object that clients had retagged at the replica."""
    a, b, first = versioned_bucket(sites.first), sites.b, sites.first
    contents.set_versioning(a, "photos", "Suspended" if is_null else "Enabled")
    put(a, "photos", "k", Tagging="t=expire")
    contents.set_versioning(a, "photos", "Suspended")
    body = read(a, "photos", "k")
    sites.replicate()
    sites.out.fault = lambda request: error(500, "InternalError") if b'"key":"k"' in (request.body or b"") else request.forward()
    set_rules(a, BY_TAG)
    wait_for(first, lambda status: status["writes_waiting"])
    sites.second.holdfast("replication", "promote", "photos", "--yes")
    sites.out.fault = Request.forward
    b.put_object_tagging(**PHOTOS, Key="k", Tagging=tag_set(t="keep"))

    assert sites.fail_back("--dry-run", "--keep-removed")[0] == {"k": "withheld" if is_null else "unexpired"}
    done = first.holdfast(*sites.command, "--yes", "--keep-removed", check=False)
    wait_for(first, is_sent)
    assert read(b, "photos", "k") == body
    assert (done.returncode, keys_of(a, "photos")) == ((PARTLY, []) if is_null else (0, ["k"]))


@soak
@short_days
def test_a_failback_uncovers_no_older_version_in_place_of_a_withheld_one(sites):  # noqa: F811
    """`--keep-removed` removed the null marker of an unsent expiry, so the origin served the version below it."""
    a, b, first = versioned_bucket(sites.first), sites.b, sites.first
    put(a, "photos", "k")
    contents.set_versioning(a, "photos", "Suspended")
    put(a, "photos", "k", Tagging="t=expire")
    body = read(a, "photos", "k")
    sites.replicate()
    sites.out.fault = lambda request: error(500, "InternalError") if b'"key":"k"' in (request.body or b"") else request.forward()
    set_rules(a, BY_TAG)
    wait_for(first, lambda status: status["writes_waiting"])
    sites.second.holdfast("replication", "promote", "photos", "--yes")
    sites.out.fault = Request.forward
    b.put_object_tagging(**PHOTOS, Key="k", Tagging=tag_set(t="keep"))

    refused = first.holdfast(*sites.command, "--yes", "--keep-removed", check=False)
    assert refused.returncode == 1 and "would bring back an older version" in refused.stderr
    assert keys_of(a, "photos") == []
    first.holdfast(*sites.command, "--yes", "--restore-removed")
    assert read(a, "photos", "k") == read(b, "photos", "k") == body


@soak
def test_a_repeated_undeletion_uncovers_no_older_version_either(sites):  # noqa: F811
    """The origin had removed the version below the marker, and so served one that neither site had served."""
    a, b, first = versioned_bucket(sites.first), sites.b, sites.first
    a.put_object(**PHOTOS, Key="k", Body=b"older")
    newer = a.put_object(**PHOTOS, Key="k", Body=b"newer")["VersionId"]
    marker = a.delete_object(**PHOTOS, Key="k")["VersionId"]
    sites.replicate()
    a.delete_object(**PHOTOS, Key="k", VersionId=newer)
    sites.promote()
    b.delete_object(**PHOTOS, Key="k", VersionId=marker)

    refused = first.holdfast(*sites.command, "--yes", "--keep-removed", check=False)
    assert refused.returncode == 1 and "would bring back an older version" in refused.stderr
    assert (keys_of(a, "photos"), read(b, "photos", "k")) == ([], b"newer")


@soak
@short_days
@pytest.mark.parametrize(("missing", "removed"), [("--delete-missing", "--restore-removed"), ("--keep-missing", "--keep-removed")])
def test_the_operator_decides_about_a_marker_that_may_not_have_arrived(sites, missing, removed):  # noqa: F811
    """After a day alone, the origin kept a marker that a client had removed at the replica, and its rules destroyed the object.

    With `--keep-missing` it removed a marker that the replica may have lost, without asking.
    """
    a, first = versioned_bucket(sites.first), sites.first
    put(a, "photos", "k")
    a.delete_object(**PHOTOS, Key="k")
    sites.replicate()
    sites.promote()
    sites.second.holdfast("undelete", "hf://photos/k")
    if missing == "--delete-missing":
        put(a, "photos", "unsent")
        wait_for(first, lambda status: status["failure"] and not status["writes_waiting"])
    command = [*sites.command[:-1], missing, "--yes"]
    refused = first.holdfast(*command, check=False)
    assert refused.returncode == 2 and "1 object that this site has hidden by a delete marker would come back" in refused.stderr
    done = first.holdfast(*command, removed, check=False)
    if removed == "--restore-removed":
        assert done.returncode == 0 and keys_of(a, "photos") == keys_of(sites.b, "photos") == ["k", "unsent"]
    else:
        # The replica refuses the marker until it has forgotten its removal.
        assert done.returncode == PARTLY and "the replica lacks the delete marker; it stays" in done.stdout
        assert not keys_of(a, "photos")


@soak
def test_the_move_of_side_records_overrides_no_tags_of_the_replica(binary, binary_0_4, work, new_site):
    """The move was queued like a client's change, so a failback reverted what clients had retagged at the replica."""
    # Only a release up to 0.4.0 writes side records, and only in a bucket that it has created.
    with (
        running(binary_0_4, work.parent, 1) as cluster,
        linked(Site(binary_0_4, cluster, work), new_site()) as both,
    ):
        a, b, first = both.a, both.b, both.first
        a.create_bucket(**PHOTOS)
        put(a, "photos", "k")
        both.replicate()
        a.put_object_tagging(**PHOTOS, Key="k", Tagging=tag_set(t="expire"))
        both.promote()
        b.put_object_tagging(**PHOTOS, Key="k", Tagging=tag_set(t="keep"))

        first.kill(0)
        # Only the new program gets short days, so that the old one does not begin the move.
        state, short = cluster.data / "dev.json", ["unsafe_lifecycle_day_s = 10", "message_life_ms = 1000"]
        state.write_text(json.dumps(json.loads(state.read_text()) | {"settings": short}))
        first.binary = binary
        first.holdfast("dev", "start-node", str(first.dead.pop()), "--data", cluster.data)
        log = cluster.data / "node-0/log"
        wait_for_status(log.read_text, lambda text: "keeps all tags and ACLs with its objects" in text)
        assert "Moved" in log.read_text(), "the bucket had no lines to move"
        assert both.fail_back()[0] == {}
        assert [s3.get_object_tagging(**PHOTOS, Key="k")["TagSet"] for s3 in (a, b)] == [tag_set(t="keep")["TagSet"]] * 2


@soak
@short_days
def test_a_node_that_cannot_ask_the_replica_says_that_expiry_waits(sites):  # noqa: F811
    """Only the node with the job of the replication reported a failure, so another one held its expiries in silence."""
    a, first = sites.a, sites.first
    a.create_bucket(**PHOTOS)
    put(a, "photos", "k", Tagging="t=expire")
    sites.replicate()
    await_completed(a, "k")
    # An idle job does not ask for a minute.
    sites.out.fault = lambda request: error(500, "InternalError") if request.method == "HEAD" else request.forward()
    set_rules(a, BY_TAG)
    wait_for_status(first.findings, lambda findings: "cannot reach the replica" in str(findings.get("replication_behind")))
    sites.out.fault = Request.forward
    wait_for_status(first.findings, lambda findings: "replication_behind" not in findings and not keys_of(a, "photos"))


def replicate_altered(sites, alter):  # noqa: F811
    """The replica confirms the first pass, but has stored something else."""

    def forward(request):
        request.body = request.body and alter(request.body)
        return request.forward()

    sites.out.fault = forward
    sites.replicate()
    sites.out.fault = Request.forward


@soak
@one_node
def test_a_pass_does_not_hide_a_newer_version_that_the_origin_has_lost(sites):  # noqa: F811
    """An origin that was rolled back sent its old version again, made it current at the replica, and was *up to date*."""
    old = put(versioned_bucket(sites.first), "photos", "cat")
    lost = old[:-1] + ("1" if old.endswith("0") else "0")

    def as_successor(body):
        later = re.sub(rb'(?<="date_ms":)\d{13}', lambda date: b"%d" % (int(date[0]) + 1000), body)
        return later.replace(old.encode(), lost.encode())

    replicate_altered(sites, as_successor)
    done = sites.first.holdfast("replication", "sync", "photos", check=False)
    assert [one["id"] for one in inventory(sites.b, "photos")["cat"]] == [lost, old]
    assert done.returncode == PARTLY and "cat differs" in done.stdout


@soak
@one_node
def test_a_new_key_of_the_remote_causes_a_pass(sites):  # noqa: F811
    """A replica that was restored from a snapshot kept its identity, so it stayed *up to date* without the later writes."""
    sites.a.create_bucket(**PHOTOS)
    put(sites.a, "photos", "cat")
    replicate_altered(sites, lambda body: body.replace(b'"key":"cat"', b'"key":"dog"'))
    key, store = sites.second.result("key", "create", "first-site", "--rights", "replicate", "--bucket", "photos"), sites.second.store()
    store.access_key, store.secret_key = key["access_key_id"], key["secret_access_key"]
    sites.first.holdfast("remote", "set", "offsite", *store.remote_arguments(sites.out.url))
    wait_for(sites.first, is_sent)
    assert "cat" in keys_of(sites.b, "photos")


def rebuild_replica(second):
    second.holdfast("replication", "promote", "photos", "--yes")
    second.holdfast("rb", "--all-versions", "--yes", "hf://photos")
    second.holdfast("mb", "--replica", "hf://photos")


@one_node
def test_a_replica_that_was_built_anew_gets_everything(site, new_site):
    """It had the address and the name of the former one, so it got only new writes, and was *up to date*."""
    replica, s3 = new_site(), site.s3()
    s3.create_bucket(**PHOTOS)
    put_many(s3, "photos", "abc")
    replicate(site, replica, "photos")
    wait_for(site, is_sent)
    rebuild_replica(replica)
    put(s3, "photos", "d")
    assert_equal(site, replica, "photos")


@soak
@one_node
def test_a_new_key_of_the_remote_makes_an_idle_origin_identify_its_replica(sites, new_site):  # noqa: F811
    sites.a.create_bucket(**PHOTOS)
    put(sites.a, "photos", "cat")
    sites.replicate()
    rebuilt = new_site()
    rebuilt.holdfast("mb", "--replica", "hf://photos")
    key, store = rebuilt.result("key", "create", "first-site", "--rights", "replicate", "--bucket", "photos"), rebuilt.store()
    store.access_key, store.secret_key = key["access_key_id"], key["secret_access_key"]
    sites.out.store = store
    sites.first.holdfast("remote", "set", "offsite", *store.remote_arguments(sites.out.url))
    assert_equal(sites.first, rebuilt, "photos")


@soak
@one_node
def test_a_failback_deletes_nothing_that_a_new_replica_never_got(sites):  # noqa: F811
    sites.a.create_bucket(**PHOTOS)
    put_many(sites.a, "photos", "abc")
    sites.replicate()
    rebuild_replica(sites.second)
    sites.out.fault = lambda request: error(500, "InternalError") if request.method == "GET" else request.forward()
    put(sites.a, "photos", "d")
    wait_for(sites.first, lambda status: not status["writes_waiting"])
    sites.second.holdfast("replication", "promote", "photos", "--yes")
    sites.out.recover()
    fates, result = sites.fail_back()
    assert (fates, result["differences"]["deleted"]) == (dict.fromkeys("abc", "current"), 0)
    sites.assert_roles_are_restored()


@soak
@one_node
def test_a_failback_from_a_former_replica_deletes_nothing_that_only_its_successor_got(sites, new_site):  # noqa: F811
    sites.a.create_bucket(**PHOTOS)
    sites.replicate()
    sites.promote()
    successor = new_site()
    replicate(sites.first, successor, "photos")
    put(sites.a, "photos", "later")
    until(lambda: keys_of(successor.s3(), "photos"))
    wait_for(sites.first, is_sent)
    fates, preview = sites.fail_back("--dry-run")
    assert (fates, preview["differences"]["deleted"]) == ({"later": "current"}, 0)


@soak
@one_node
def test_a_prune_makes_the_origins_version_current_above_a_locked_one(site, new_site):
    """A prune could not delete the locked version that hid it, so somebody had to write the key again."""
    replica, s3 = new_site(), versioned_bucket(site)
    site.holdfast("bucket", "set", "photos", "--lock", "governance:1d")
    kept, gone = (put(s3, "photos", "cat", ChecksumAlgorithm="CRC32") for _ in range(2))
    replicate(site, replica, "photos")
    wait_for(site, is_sent)
    s3.delete_object(**PHOTOS, Key="cat", VersionId=gone, BypassGovernanceRetention=True)
    assert site.holdfast("replication", "prune", "photos", "--yes", check=False).returncode == PARTLY
    assert [one["id"] for one in inventory(replica.s3(), "photos")["cat"]] == [kept, gone]
