"""`holdfast replication failback` between two real sites (rule M14). Proxies count the bytes that travel in each direction."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count

import pytest
from botocore.exceptions import ClientError
from fixtures import contents
from fixtures.cluster import until
from fixtures.comparison import assert_holds, inventory, listed_versions, read, refusal
from fixtures.contents import MIB, PART_BYTES_MIN, days_from_now, put, put_many, put_parts, tag_set
from fixtures.faulty_proxy import Request, error, proxying
from fixtures.site import PROGRESS_S_MAX
from test_replication import CUSTOMER_KEY, assert_equal, is_sent, keys_of, replicate, versioned_bucket, wait_for

pytestmark = pytest.mark.soak
one_node = pytest.mark.cluster(nodes=1)
PHOTOS = {"Bucket": "photos"}


class Sites:
    """`out` carries the replication to the second site, and `back` the requests of the failback to it."""

    def __init__(self, first, second, out, back):
        self.first, self.second, self.out, self.back = first, second, out, back
        self.a, self.b, self.answered_bytes = first.s3(), second.s3(), 0
        token = first.work / "second-token"
        token.touch(mode=0o600)
        token.write_text(second.cluster.environment["HOLDFAST_ADMIN_TOKEN"])
        self.command = ["replication", "failback", "photos", "--from", back.url, "--from-token-file", token, "--delete-missing"]
        back.fault = self.count_answer

    def count_answer(self, request):
        answer = request.forward()
        self.answered_bytes += len(answer.body)
        return answer

    def sent_bytes(self):
        return sum(len(request.body or b"") for request in self.out.requests)

    def replicate(self):
        replicate(self.first, self.second, "photos", url=self.out.url)
        wait_for(self.first, is_sent)

    def promote(self):
        wait_for(self.first, is_sent)
        self.second.holdfast("replication", "promote", "photos", "--yes")
        self.out.requests.clear()

    def fail_back(self, *flags):
        """The fate of each listed key, and the last line that counts differences."""
        lines = [json.loads(line) for line in self.first.holdfast(*self.command, *flags, "--yes", "--json").stdout.splitlines()]
        return {line["key"]: line["fate"] for line in lines if "fate" in line}, [line for line in lines if "differences" in line][-1]

    def assert_roles_are_restored(self, *keys):
        assert refusal(self.b.put_object, **PHOTOS, Key="refused")[0] == 409
        assert self.first.rest("GET", "/v1/replication")["replicas"] == [] == self.first.rest("GET", "/v1/imports")["imports"]
        put_many(self.a, "photos", ["home again", *keys])
        assert not assert_equal(self.first, self.second, "photos")["problems"]


@contextmanager
def linked(first, second):
    rest = second.store()
    rest.url = second.cluster.rest_endpoints[0]
    with proxying(second.store()) as out, proxying(rest) as back:
        yield Sites(first, second, out, back)


@pytest.fixture
def sites(site, new_site):
    with linked(site, new_site()) as both:
        yield both


def test_only_the_differences_travel_and_no_unsent_write_is_lost(sites):
    a, b, first = sites.a, sites.b, sites.first
    a.create_bucket(**PHOTOS)
    first.holdfast("bucket", "set", "photos", "--quota", "1GB", "--expire", "365d")
    put(a, "photos", "untouched", 8 * MIB)
    put_many(a, "photos", ["both", "here", "there", "deleted here", "deleted there", "revived", "untagged", "tagged"])
    a.put_object_tagging(**PHOTOS, Key="untagged", Tagging=tag_set(by="first"))
    sites.replicate()
    settings = [f"/v1/buckets/photos/configurations/{kind}" for kind in ("quota", "lifecycle", "replication")]
    before = [first.rest("GET", path) for path in settings]
    sites.promote()
    put_many(b, "photos", ["both", "there", "revived"])
    put(b, "photos", "new there", MIB, IfNoneMatch="*")
    b.delete_object(**PHOTOS, Key="deleted there")
    b.delete_object_tagging(**PHOTOS, Key="untagged")
    b.put_object_tagging(**PHOTOS, Key="tagged", Tagging=tag_set(by="second"))
    put_many(a, "photos", ["both", "here", "new here"])
    for key in ("deleted here", "revived"):
        a.delete_object(**PHOTOS, Key=key)
    a.put_object_tagging(**PHOTOS, Key="untouched", Tagging=tag_set(by="first"))
    ours, theirs = inventory(a, "photos"), inventory(b, "photos")
    wait_for(first, lambda status: status["failure"])
    assert "waiting: 'deleted here', 'new here', both" in first.holdfast("replication", "status").stdout

    expected = {"both": "saved", "here": "current", "new here": "current", "deleted here": "deleted", "revived": "overwritten"}
    expected |= {"deleted there": "removed", "untouched": "amended"}
    differences = {"copied": 4, "copied_bytes": MIB + 900, "deleted": 1, "amended": 2}
    fates, preview = sites.fail_back("--dry-run")
    assert (fates, preview["differences"]) == (expected, differences)
    unasked = first.holdfast(*sites.command, check=False)
    assert unasked.returncode == 2 and "--yes" in unasked.stderr and "'new here'" in unasked.stdout
    undecided = first.holdfast(*sites.command[:-1], "--yes", check=False)
    assert undecided.returncode == 2 and "--delete-missing" in undecided.stderr
    assert inventory(a, "photos") == ours and not first.rest("GET", "/v1/replication")["replicas"]

    fates, result = sites.fail_back()
    assert (fates, result["differences"]) == (expected, differences)
    print(f"{sites.answered_bytes} bytes came back, and {sites.sent_bytes()} went out")
    assert sites.answered_bytes < MIB + 50_000 and sites.sent_bytes() < 50_000
    del theirs["deleted here"]
    assert_holds(a, {"photos": theirs | {key: ours[key] for key in ("here", "new here", "untouched")}})
    assert_holds(a, {result["saved_in"]: {"both": ours["both"]}})
    assert [first.rest("GET", path) for path in settings] == before
    a.delete_object(**PHOTOS, Key="new there")
    a.put_object_tagging(**PHOTOS, Key="tagged", Tagging=tag_set(by="first"))
    sites.assert_roles_are_restored("there")
    assert "nothing has to come back" in first.holdfast(*sites.command, "--yes").stdout

    # In a second disaster, what clients wrote at the second site during the first one is no longer new.
    sites.promote()
    put(a, "photos", "both")
    put(b, "photos", "there")
    b.delete_object(**PHOTOS, Key="revived")
    fates, result = sites.fail_back("--keep-missing")
    assert fates == {"both": "current", "revived": "current", "there": "saved"}
    assert result["differences"] == {"copied": 1, "copied_bytes": 300, "deleted": 0, "amended": 0}
    sites.assert_roles_are_restored("there")


@one_node
def test_versions_markers_locks_and_encryption_come_back(sites):
    a, b = sites.a, sites.b
    a.create_bucket(**PHOTOS, ObjectLockEnabledForBucket=True)
    locked = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": days_from_now(1)}
    put_many(a, "photos", ["both", "hidden", "undeleted", "held here", "released"])
    put(a, "photos", "extended", **locked)
    a.put_object_legal_hold(**PHOTOS, Key="released", LegalHold={"Status": "ON"})
    marker = a.delete_object(**PHOTOS, Key="undeleted")["VersionId"]
    sites.replicate()
    sites.promote()
    put(b, "photos", "both", **locked)
    put(b, "photos", "both", IfMatch=b.head_object(**PHOTOS, Key="both")["ETag"])
    b.delete_object(**PHOTOS, Key="hidden")
    b.delete_object(**PHOTOS, Key="undeleted", VersionId=marker)
    b.put_object_legal_hold(**PHOTOS, Key="released", LegalHold={"Status": "OFF"})
    b.put_object_retention(**PHOTOS, Key="extended", Retention={"Mode": "COMPLIANCE", "RetainUntilDate": days_from_now(2)})
    put_parts(b, "photos", "parts", {1: PART_BYTES_MIN, 2: 5}, ServerSideEncryption="AES256")
    sites.second.holdfast("encryption-key", "create", "named")
    put(b, "photos", "named", ServerSideEncryption="aws:kms", SSEKMSKeyId="named")
    put(a, "photos", "both", **locked)
    a.put_object_legal_hold(**PHOTOS, Key="held here", LegalHold={"Status": "ON"})
    ours, expected = inventory(a, "photos"), inventory(b, "photos")

    stopped = sites.first.holdfast(*sites.command, "--yes", check=False)
    assert stopped.returncode == 1 and "named cannot be copied" in stopped.stderr and "offsite/photos takes writes" in stopped.stderr
    assert f"undeleted ({marker}): the delete marker is gone at the replica" in stopped.stdout
    sites.first.holdfast("encryption-key", "create", "named")
    assert sites.fail_back()[0] == {"both": "noncurrent", "held here": "locked"}
    assert sites.answered_bytes < PART_BYTES_MIN + 100_000 and sites.sent_bytes() < 50_000
    expected["both"].insert(2, ours["both"][0])
    assert_holds(a, {"photos": expected | {"held here": ours["held here"]}})
    a.delete_object(**PHOTOS, Key="named")
    sites.assert_roles_are_restored("both", "hidden")


@one_node
def test_removed_versions_stay_away_and_null_versions_keep_their_place(sites):
    a, b = versioned_bucket(sites.first), sites.b
    removed, kept = put(a, "photos", "history"), put(a, "photos", "history")
    contents.set_versioning(a, "photos", "Suspended")
    put_many(a, "photos", ["null below", "null marker"])
    sites.replicate()
    a.delete_object(**PHOTOS, Key="history", VersionId=removed)
    sites.promote()
    put_many(b, "photos", ["null below"] * 520)
    contents.set_versioning(b, "photos", "Suspended")
    b.delete_object(**PHOTOS, Key="null marker")
    for s3, body in ((a, b"unsent"), (b, b"later")):
        s3.put_object(**PHOTOS, Key="sealed", Body=body, **CUSTOMER_KEY)
    fates, result = sites.fail_back()
    assert fates == {"sealed": "saved"}
    assert [read(a, bucket, "sealed", **CUSTOMER_KEY) for bucket in ("photos", result["saved_in"])] == [b"later", b"unsent"]
    assert [one["id"] for one in inventory(a, "photos", Prefix="history")["history"]] == [kept]
    ours, theirs = (list(listed_versions(s3, "photos", Prefix="null")) for s3 in (a, b))
    assert ours == theirs and len(ours) == 522
    assert sites.sent_bytes() < 20_000


@one_node
def test_no_removal_is_undone_without_consent(sites: Sites) -> None:
    """`--yes` brought removed versions back, no flag kept them away, and a queued removal was dated 1970."""
    a, first = versioned_bucket(sites.first), sites.first
    ids = {key: put(a, "photos", key) for key in ("before", "after")}
    sites.replicate()
    a.delete_object(**PHOTOS, Key="before", VersionId=ids["before"])
    sites.promote()
    a.delete_object(**PHOTOS, Key="after", VersionId=ids["after"])
    put(sites.b, "photos", "new")
    assert sites.fail_back("--dry-run")[0] == {"before": "restored", "after": "deleted"}
    for flags in ([], ["--yes"]):
        refused = first.holdfast(*sites.command, *flags, check=False)
        assert refused.returncode == 2 and "removed or lost would come back" in refused.stderr and "1970-" not in refused.stdout
    assert not keys_of(a, "photos") and not first.rest("GET", "/v1/replication")["replicas"]
    # The rule sends no removals, so the final comparison reports that the replica still serves both.
    done = first.holdfast(*sites.command, "--yes", "--keep-removed", check=False)
    assert done.returncode == 6 and "stays only at the replica" in done.stdout
    assert (keys_of(a, "photos"), keys_of(sites.b, "photos")) == (["new"], ["after", "before", "new"])


@one_node
def test_a_removed_version_is_listed_after_the_replication_was_off(sites: Sites) -> None:
    """Such an origin was taken for a new bucket, so the version came back unlisted."""
    a, first = versioned_bucket(sites.first), sites.first
    removed = put(a, "photos", "cat")
    sites.replicate()
    a.delete_object(**PHOTOS, Key="cat", VersionId=removed)
    sites.promote()
    for target in ("off", "offsite/photos"):
        first.holdfast("bucket", "set", "photos", "--replicate-to", target)
    assert sites.fail_back("--dry-run")[0] == {"cat": "restored"}
    command = [*sites.command, "--yes", "--restore-removed"]
    assert "has forgotten the removal" in first.holdfast(*command, check=False).stderr
    sites.b.delete_object(**PHOTOS, Key="cat", VersionId=removed)
    first.holdfast(*command)
    sites.assert_roles_are_restored("cat")


@pytest.mark.cluster(nodes=1, settings=["dead_wait_s=1", "message_life_ms=1000"])
def test_a_removed_version_comes_back_once_its_removal_is_forgotten(sites: Sites) -> None:
    a = versioned_bucket(sites.first)
    removed = put(a, "photos", "cat")
    sites.replicate()
    a.delete_object(**PHOTOS, Key="cat", VersionId=removed)
    sites.promote()
    until(lambda: sites.first.holdfast(*sites.command, "--yes", "--restore-removed", check=False).returncode == 0)
    restored, original = (s3.get_object(**PHOTOS, Key="cat") for s3 in (a, sites.b))
    assert (restored["VersionId"], restored["Body"].read()) == (removed, original["Body"].read())
    sites.assert_roles_are_restored("cat")


@one_node
def test_a_deletion_after_the_preview_needs_consent(sites: Sites) -> None:
    """An empty preview let `--yes` delete whatever went missing at the replica afterwards."""
    sites.a.create_bucket(**PHOTOS)
    put(sites.a, "photos", "cat")
    sites.replicate()
    sites.promote()

    def delete_before_the_demotion(request: Request) -> object:
        if request.target.endswith("/demote"):
            sites.b.delete_object(**PHOTOS, Key="cat")
        return request.forward()

    sites.back.fault = delete_before_the_demotion
    stopped = sites.first.holdfast(*sites.command[:-1], "--yes", check=False)
    assert "the preview did not show" in stopped.stderr and "offsite/photos takes writes" in stopped.stderr
    assert keys_of(sites.a, "photos") == ["cat"]


@one_node
def test_it_survives_being_killed_in_each_step_while_clients_write(sites):
    a, b, acknowledged = sites.a, sites.b, {}
    a.create_bucket(**PHOTOS)
    sites.replicate()
    sites.promote()
    put_many(b, "photos", ["early", "short-lived"])
    put(a, "photos", "early")
    unsent = read(a, "photos", "early")

    def kill_at(condition):
        with sites.back.stalling(condition) as stalled, sites.first.in_background(*sites.command, "--yes"):
            assert stalled.wait(PROGRESS_S_MAX)

    def is_closed_there():
        return sites.second.rest("GET", "/v1/replication/photos")["is_replica"]

    def write_until_refused():
        with suppress(ClientError):
            for number in count():
                b.put_object(**PHOTOS, Key=f"busy/{number % 50}", Body=str(number))
                acknowledged[f"busy/{number % 50}"] = number

    kill_at(lambda request: request.target.endswith("/bodies") and b"early" in request.body)
    assert refusal(a.put_object, **PHOTOS, Key="refused")[0] == 409
    wait_for(sites.first, lambda status: "run it again" in (status["failure"] or ""))

    # The second site fails during the last comparison, and must take writes again.
    forward = sites.back.fault
    sites.back.fault = lambda request: error(400, "Lost") if "/versions" in request.target and is_closed_there() else forward(request)
    assert "offsite/photos takes writes" in sites.first.holdfast(*sites.command, "--yes", check=False).stderr
    sites.back.fault = forward
    assert "short-lived" in keys_of(a, "photos")
    b.delete_object(**PHOTOS, Key="short-lived")

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write_until_refused)
        try:
            until(lambda: len(acknowledged) == 50)
            kill_at(lambda request: "/versions" in request.target and is_closed_there())
        except AssertionError:
            sites.second.stop()
            raise
        writer.result()
    assert [refusal(s3.put_object, **PHOTOS, Key="refused")[0] for s3 in (a, b)] == [409, 409]
    sites.first.kill(0)
    sites.first.holdfast("dev", "start-node", str(sites.first.dead.pop()), "--data", sites.first.cluster.data)
    assert read(a, sites.fail_back()[1]["saved_in"], "early") == unsent
    assert all(int(read(a, "photos", key)) >= number for key, number in acknowledged.items())
    assert "short-lived" not in keys_of(a, "photos")
    sites.assert_roles_are_restored("early")


@one_node
def test_a_bucket_that_is_not_its_replica_is_refused(sites, new_site):
    sites.a.create_bucket(**PHOTOS)
    put(sites.a, "photos", "kept")
    sites.replicate()
    sites.promote()
    other = new_site()
    other.holdfast("mb", "--replica", "hf://photos")
    other.holdfast("replication", "promote", "photos", "--yes")
    for wrong in (other, sites.first):
        sites.command[-2].write_text(wrong.cluster.environment["HOLDFAST_ADMIN_TOKEN"])
        sites.back.store.url = wrong.cluster.rest_endpoints[0]
        refused = sites.first.holdfast(*sites.command, "--yes", check=False)
        assert refused.returncode == 1 and "is no promoted replica" in refused.stderr
    put(sites.a, "photos", "still open")
    assert keys_of(sites.a, "photos") == ["kept", "still open"]
