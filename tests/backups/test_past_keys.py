"""A key that sees the past answers as the bucket answered at its time, or refuses. It never shows the present."""

import json
import random
import time
from datetime import UTC, datetime, timedelta
from urllib.parse import quote

import grpc
import pytest
import requests
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.exceptions import ClientError
from fixtures import contents
from fixtures.cluster import until
from fixtures.contents import put, put_many, set_versioning
from identity.rest_calls import client_of, credentials_of, new_user, policy, refusal, send, set_policy, status_at, temporary_key
from past import BUCKET, DAY_S, SHORT_DAYS, environment_of, key_at, moment, request_at, versioned_bucket
from test_replica_settings import address
from test_replication import is_sent, replicate, wait_for

soak = pytest.mark.soak
one_node = pytest.mark.cluster(nodes=1, settings=SHORT_DAYS)


def body(s3, key, **arguments):
    return s3.get_object(Bucket=BUCKET, Key=key, **arguments)["Body"].read()


def error_of(call, **arguments):
    with pytest.raises(ClientError) as refused:
        call(**{"Bucket": BUCKET} | arguments)
    return refused.value.response["Error"]


def names(s3, **arguments):
    page = s3.list_objects_v2(Bucket=BUCKET, **arguments)
    return [one["Prefix"] for one in page.get("CommonPrefixes", [])] + [one["Key"] for one in page.get("Contents", [])]


def wrecked(site):
    """Fills the bucket, and then overwrites, deletes and adds objects. Returns the time in between."""
    s3 = versioned_bucket(site)
    for key in ("kept", "changed", "old/deleted", "gone"):
        s3.put_object(Bucket=BUCKET, Key=key, Body=b"good")
    s3.delete_object(Bucket=BUCKET, Key="gone")
    then = moment()
    for key in ("changed", "gone", "new/ransom"):
        s3.put_object(Bucket=BUCKET, Key=key, Body=b"wrecked")
    s3.delete_object(Bucket=BUCKET, Key="old/deleted")
    return then


def keep_versions(s3, days, prefix=""):
    rule = {"Status": "Enabled", "Filter": {"Prefix": prefix}, "NoncurrentVersionExpiration": {"NoncurrentDays": days}}
    s3.put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration={"Rules": [rule]})


def expiry_s(site, key):
    [listed] = [one for one in site.rest("GET", "/v1/keys")["keys"] if one["access_key_id"] == key["access_key_id"]]
    return listed.get("expires") and datetime.fromisoformat(listed["expires"]).timestamp()


@one_node
def test_a_key_reads_the_bucket_as_it_was_and_writes_nothing(site):
    past = client_of(site, site.result("key", "create", "drill", "--bucket", BUCKET, "--at", wrecked(site)))
    assert names(past, Delimiter="/") == ["old/", "changed", "kept"]
    assert {body(past, key) for key in ("kept", "changed", "old/deleted")} == {b"good"}
    assert {error_of(past.get_object, Key=key)["Code"] for key in ("gone", "new/ransom")} == {"NoSuchKey"}
    assert "as it was at" in error_of(past.put_object, Key="kept")["Message"]
    assert error_of(past.delete_object, Key="kept")["Code"] == "AccessDenied"


def listings(s3, sizes):
    """Every kind of listing, in pages of several sizes."""
    found = {}
    for call in ("list_objects", "list_objects_v2", "list_object_versions"):
        for scope in ({}, {"Delimiter": "/"}, {"Prefix": "odd/", "Delimiter": "/"}, {"Prefix": "o", "Delimiter": "e"}, {"Prefix": "tree"}):
            for size in sizes:
                pages = list(s3.get_paginator(call).paginate(Bucket=BUCKET, **scope, PaginationConfig={"PageSize": size}))
                parts = ("Contents", "CommonPrefixes", "Versions", "DeleteMarkers")
                assert all(sum(len(page.get(part, [])) for part in parts) <= size for page in pages)
                found[call, str(scope), size] = {part: [one for page in pages for one in page.get(part, [])] for part in parts}
    found["after"] = names(s3, StartAfter="often")
    return found


def reads(s3, keys):
    """The answers to every kind of read of these keys."""

    def answer(call, **arguments):
        try:
            got = call(Bucket=BUCKET, **arguments)
        except ClientError as error:
            return error.response["Error"]["Code"]
        del got["ResponseMetadata"]
        return got | {"Body": got["Body"].read()} if "Body" in got else got

    calls = [
        (s3.get_object, {}),
        (s3.get_object, {"Range": "bytes=5-9"}),
        (s3.get_object, {"PartNumber": 1}),
        (s3.head_object, {}),
        (s3.get_object_attributes, {"ObjectAttributes": ["ETag", "ObjectSize", "ObjectParts"]}),
        (s3.get_object_tagging, {}),
        (s3.get_object_acl, {}),
    ]
    return {key: [answer(call, Key=key, **arguments) for call, arguments in calls] for key in keys}


@soak
@pytest.mark.cluster(nodes=3, settings=SHORT_DAYS)
def test_all_reads_and_listings_equal_those_of_that_time_also_through_a_gateway_with_a_node_down(site):
    s3, draw = site.s3(), random.Random(1)
    contents.versioned(s3, BUCKET)
    contents.plain(s3, BUCKET)
    put(s3, BUCKET, "sealed", size=100_000, ServerSideEncryption="AES256")
    old = sorted({one["Key"] for one in s3.list_object_versions(Bucket=BUCKET)["Versions"]} | {"only-marker"})
    new = ["0-first", "new/a", "new/b/c", "odd/new/x", "often-new", "tree/a/0", "zz-last"]
    expected = listings(s3, (1, 3, 1000)), reads(s3, old + new)
    then = moment()
    # One key gets more versions than a page holds.
    put_many(s3, BUCKET, ["often"] * 1100 + new + draw.sample(old, len(old) // 2) + ["sealed", "chunks", "parts/uneven", "deleted"])
    for key in draw.sample(old, len(old) // 3):
        s3.delete_object(Bucket=BUCKET, Key=key)
    key = key_at(site, then)
    past = client_of(site, key)
    assert listings(past, (1, 3, 1000)) == expected[0]
    assert reads(past, old + new) == expected[1]
    with site.gateway() as endpoint:
        site.kill(1)
        site.wait_until_deaths_are_noticed()
        past = client_of(site, key, endpoint=endpoint)
        assert listings(past, (1000,)).items() <= expected[0].items()
        assert reads(past, old + new) == expected[1]


@soak
@one_node
def test_conditions_versions_links_and_temporary_keys_keep_the_time(site):
    key, s3 = key_at(site, wrecked(site)), site.s3()
    past, now = client_of(site, key), s3.head_object(Bucket=BUCKET, Key="changed")
    then = past.head_object(Bucket=BUCKET, Key="changed")
    assert body(past, "changed", IfMatch=then["ETag"], VersionId=then["VersionId"]) == b"good"
    assert error_of(past.get_object, Key="changed", IfMatch=now["ETag"])["Code"] == "PreconditionFailed"
    assert error_of(past.get_object, Key="changed", IfNoneMatch=then["ETag"])["Code"] == "304"
    assert error_of(past.get_object, Key="changed", VersionId=now["VersionId"])["Code"] == "NoSuchVersion"

    link = past.generate_presigned_url("get_object", {"Bucket": BUCKET, "Key": "changed"})
    shared = send(site, key, "POST", f"buckets/{BUCKET}/share/changed").json()["url"]
    assert [requests.get(url, timeout=60).content for url in (link, shared)] == [b"good", b"good"]

    site.rest("PUT", "/v1/roles/all", {"trusts": [f"key:{key['access_key_id']}"], "allows": {"rights": ["admin"]}})
    for role in (None, "arn:aws:iam:::role/all"):
        temporary = client_of(site, temporary_key(site.cluster.s3_endpoints[0], key, role))
        assert (body(temporary, "changed"), names(temporary)) == (b"good", ["changed", "kept", "old/deleted"])
        assert error_of(temporary.put_object, Key="kept")["Code"] == "AccessDenied"


def over_grpc(site, key, method, *texts):
    """Calls a method whose first fields are these texts. Returns its encoded answers, or the name of its error."""
    message = b"".join(bytes([number << 3 | 2, len(text)]) + text.encode() for number, text in enumerate(texts, 1))
    host, path = site.cluster.rest_endpoints[0].removeprefix("http://"), f"/holdfast.v1.{method}"
    request = AWSRequest("POST", f"http://{host}{path}", headers={"X-Amz-Content-SHA256": "UNSIGNED-PAYLOAD"})
    SigV4Auth(credentials_of(key), "s3", "us-east-1").add_auth(request)
    metadata = [(name.lower(), value) for name, value in request.headers.items()]
    with grpc.insecure_channel(host) as channel:
        try:
            return b"".join(channel.unary_stream(path)(message, metadata=metadata, timeout=30))
        except grpc.RpcError as error:
            return error.code().name


@soak
@one_node
def test_rest_grpc_and_the_commands_keep_the_time(site):
    s3, large = versioned_bucket(site), random.Random(1).randbytes(20 << 20)
    s3.put_object(Bucket=BUCKET, Key="large", Body=large)
    key = key_at(site, wrecked(site))
    s3.put_object(Bucket=BUCKET, Key="large", Body=large[::-1])

    def rest(path):
        return send(site, key, "GET", f"buckets/{BUCKET}{path}")

    assert (rest("/objects/changed").content, rest("/objects/new/ransom").status_code) == (b"good", 404)
    for query in ("", f"?at={quote(moment())}"):
        listed = {one["key"]: one["size"] for one in rest(f"/objects{query}").json()["objects"]}
        assert listed == {"changed": 4, "kept": 4, "large": len(large), "old/deleted": 4}
    assert [(one["size"], one["latest"]) for one in rest("/versions?key=changed").json()["versions"]] == [(4, True)]
    assert rest("/meta/changed").json()["versions"][0]["size"] == rest("/transfers/changed").json()["size"] == 4
    assert "cannot count" in rest("").json()["message"]

    assert b"good" in over_grpc(site, key, "Objects/Get", BUCKET, "changed")
    assert over_grpc(site, key, "Objects/Get", BUCKET, "new/ransom") == "NOT_FOUND"
    listed = over_grpc(site, key, "Objects/List", BUCKET)
    assert b"old/deleted" in listed and b"ransom" not in listed
    assert over_grpc(site, key, "Objects/Delete", BUCKET, "kept") == over_grpc(site, key, "Cluster/View") == "PERMISSION_DENIED"

    # `sync --delete` asks for a confirmed absence before it deletes a file.
    (site.work / "then/new").mkdir(parents=True)
    (site.work / "then/new/ransom").write_text("wrecked")
    site.holdfast("sync", "--delete", f"hf://{BUCKET}", "then", **environment_of(key))
    files = {str(path.relative_to(site.work / "then")): path.read_bytes() for path in (site.work / "then").rglob("*") if path.is_file()}
    assert files == {"changed": b"good", "kept": b"good", "large": large, "old/deleted": b"good"}


@soak
@one_node
def test_nothing_widens_the_view(site):
    then, s3 = wrecked(site), site.s3()
    s3.create_bucket(Bucket="other")
    s3.put_object(Bucket="other", Key="old/k", Body=b"present")
    upload = s3.create_multipart_upload(Bucket=BUCKET, Key="old/upload")["UploadId"]
    # The key has no policy, and both buckets allow it everything by name.
    key = site.rest("POST", "/v1/keys", request_at(then, Prefix="old/"))
    for bucket in (BUCKET, "other"):
        allowing = json.loads(policy("Allow", "s3:*", f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"))
        allowing["Statement"][0]["Principal"] = {"AWS": f"arn:aws:iam:::user/{key['access_key_id']}"}
        s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps(allowing))
    past, before = client_of(site, key), s3.list_object_versions(Bucket=BUCKET)["Versions"]
    assert [one["Name"] for one in past.list_buckets()["Buckets"]] == [BUCKET]
    assert (body(past, "old/deleted"), names(past, Prefix="old/")) == (b"good", ["old/deleted"])
    for call, arguments in [
        (past.get_object, {"Key": "kept"}),
        (past.list_objects_v2, {}),
        (past.get_object, {"Bucket": "other", "Key": "old/k"}),
        (past.copy_object, {"Bucket": "other", "Key": "old/k", "CopySource": f"{BUCKET}/old/deleted"}),
        (past.delete_objects, {"Delete": {"Objects": [{"Key": "old/deleted"}]}}),
        (past.put_object_tagging, {"Key": "old/deleted", "Tagging": contents.tag_set(a="b")}),
        (past.create_multipart_upload, {"Key": "old/upload"}),
        (past.list_multipart_uploads, {"Prefix": "old/"}),
        (past.list_parts, {"Key": "old/upload", "UploadId": upload}),
        (past.create_bucket, {}),
        (past.delete_bucket_policy, {}),
    ]:
        assert error_of(call, **arguments)["Code"] == "AccessDenied", call
    form = past.generate_presigned_post(BUCKET, "old/posted")
    assert requests.post(form["url"], form["fields"], files={"file": b"x"}, timeout=60).status_code == 403
    for method, path in [("POST", "keys"), ("GET", "cluster"), ("POST", f"buckets/{BUCKET}/undelete/old/deleted")]:
        assert send(site, key, method, path).status_code == 403, path
    rewound = send(site, key, "GET", f"buckets/{BUCKET}/rewind?prefix=old%2F&to={quote(then)}")
    assert rewound.status_code == 403 and "cannot rewind" in rewound.text
    site.holdfast("cluster", "defaults", "--admin-apis", "on")
    assert status_at(site.cluster.s3_endpoints[0], key, "GET", "/minio/admin/v3/list-users") == 403
    assert s3.list_object_versions(Bucket=BUCKET)["Versions"] == before

    assert "cannot lose that limit" in site.holdfast("key", "rights", key["access_key_id"], "--all", check=False).stderr
    site.holdfast("key", "rights", key["access_key_id"], "--rights", "admin")
    assert error_of(past.put_object, Key="old/k")["Code"] == "AccessDenied"
    assert f"reads {BUCKET}/old/ as it was at {then}" in site.holdfast("key", "list").stdout
    why = site.holdfast("why", key["access_key_id"], "s3:PutObject", f"hf://{BUCKET}/old/k", check=False)
    assert "only reads" in why.stdout


@soak
@one_node
def test_a_user_needs_the_right_to_read_old_versions(site):
    then = wrecked(site)
    current = json.loads(policy("Allow", "s3:GetObject"))
    current["Statement"][0]["Action"] += ["s3:ListBucket", "s3:ListBucketVersions"]
    set_policy(site, "current", json.dumps(current))
    ada = new_user(site, "ada", kind="shared", policies=["current"])
    assert "may not s3:GetObjectVersion" in send(site, ada, "POST", "keys", request_at(then)).json()["message"]
    site.rest("PATCH", "/v1/users/ada", {"policies": ["read-access"]})
    past = client_of(site, send(site, ada, "POST", "keys", request_at(then)).json())
    assert body(past, "changed") == b"good"
    site.rest("PATCH", "/v1/users/ada", {"policies": ["current"]})
    assert error_of(past.get_object, Key="changed")["Code"] == "AccessDenied"
    assert send(site, new_user(site, "eve", kind="tenant"), "POST", "keys", request_at(then)).status_code == 403


@soak
@pytest.mark.cluster(nodes=1)
def test_bad_input_is_refused_with_its_cause(site):
    s3 = versioned_bucket(site)
    for bucket in ("plain", "suspended"):
        s3.create_bucket(Bucket=bucket)
    set_versioning(s3, "suspended", "Enabled")
    set_versioning(s3, "suspended", "Suspended")
    for flags, cause in [
        (["--bucket", BUCKET, "--at", "4 minutes ago"], "five minutes"),
        (["--bucket", BUCKET, "--at", "yesterday 14:00"], "was only created at"),
        (["--bucket", BUCKET, "--at", "2999-01-01"], "in the future"),
        (["--bucket", BUCKET, "--at", "teatime"], "2 hours ago"),
        (["--bucket", "plain", "--at", "1h"], "has no versioning"),
        (["--bucket", "suspended", "--at", "1h"], "suspended"),
        (["--bucket", "missing", "--at", "1h"], "does not exist"),
        (["--bucket", f"{BUCKET},plain", "--at", "1h"], "only one bucket"),
        (["--at", "1h"], "--bucket"),
        (["--bucket", BUCKET, "--at", "1h", "--rights", "write"], "cannot be used with"),
        (["--bucket", BUCKET], "--rights"),
    ]:
        done = site.holdfast("key", "create", "drill", *flags, check=False)
        assert done.returncode != 0 and cause in done.stderr, flags
    for document, cause in [
        (request_at("2026-03-01T14:30:00"), "not a time with a zone"),
        (request_at(moment(), Bucket="A B"), "name of a bucket"),
        (request_at(moment(), Until="later"), "unknown field `Until`"),
        ({"policy": request_at(moment())["boundary"]}, "Statement"),
    ]:
        answer = send(site, None, "POST", "keys", document)
        assert answer.status_code == 400 and cause in answer.json()["message"], document
    assert len(site.rest("GET", "/v1/keys")["keys"]) == 1


@soak
@one_node
def test_a_key_expires_when_a_rule_could_remove_its_versions(site):
    then, s3 = wrecked(site), site.s3()

    def end_s(days):
        return (datetime.fromisoformat(then).timestamp() // DAY_S + 1 + days) * DAY_S

    keep_versions(s3, 9000, "old/")
    key, beside = key_at(site, then), site.rest("POST", "/v1/keys", request_at(then, Prefix="kept"))
    past = client_of(site, key)
    assert (expiry_s(site, key), expiry_s(site, beside)) == (end_s(9000), None)
    keep_versions(s3, 5000, "old/")
    until(lambda: expiry_s(site, key) == end_s(5000))
    assert body(past, "changed") == b"good" and "past_key_expiring" not in site.findings()

    set_versioning(s3, BUCKET, "Suspended")
    assert "suspended" in error_of(past.get_object, Key="changed")["Message"]
    set_versioning(s3, BUCKET, "Enabled")

    until(lambda: time.time() > end_s(1))
    keep_versions(s3, 1, "old/")
    assert error_of(past.list_objects_v2)["Code"] in ("AccessDenied", "InvalidAccessKeyId")
    assert refusal(site, "POST", "keys", request_at(then)) == (409, "no_such_past")
    until(lambda: f"{key['access_key_id']} (expired)" in site.findings().get("past_key_expiring", {}).get("message", ""))
    # The key has pinned nothing, and does not return without the rule.
    until(lambda: "Versions" not in s3.list_object_versions(Bucket=BUCKET, Prefix="old/"))
    s3.delete_bucket_lifecycle(Bucket=BUCKET)
    assert error_of(past.list_objects_v2)["Code"] == "InvalidAccessKeyId"
    assert body(client_of(site, beside), "kept") == b"good"
    site.holdfast("key", "delete", key["access_key_id"])
    until(lambda: "past_key_expiring" not in site.findings())


@soak
@pytest.mark.cluster(nodes=1, settings=["unsafe_lifecycle_day_s=600"])
def test_the_status_names_a_key_a_day_before_it_expires(site):
    then = wrecked(site)
    until(lambda: refusal(site, "POST", "keys", request_at(then))[0] == 201)
    soon = (datetime.now(UTC) + timedelta(seconds=500)).isoformat()
    key = site.rest("POST", "/v1/keys", request_at(then) | {"expires": soon})
    until(lambda: "past_key_expiring" in site.findings())
    message = site.findings()["past_key_expiring"]["message"]
    assert f"1 key that sees the past has less than a day left: {key['access_key_id']}." in message
    site.holdfast("cluster", "status")


@soak
@one_node
def test_a_key_whose_time_has_ended_is_told_so(site):
    past = client_of(site, site.result("key", "create", "drill", "--bucket", BUCKET, "--at", wrecked(site), "--for", "1s"))
    time.sleep(2)
    assert "`--for` has not ended" in error_of(past.get_object, Key="kept")["Message"]


@soak
@one_node
def test_apply_declares_and_exports_the_key(site):
    then = wrecked(site)
    keep_versions(site.s3(), 9000)
    key = {"access_key_id": "drill", "secret_access_key": "a secret of the drill"}

    def apply(fields, *flags):
        (site.work / "declared.json").write_text(json.dumps({"keys": {"drill": {"id": "drill", "secret_env": "SECRET"} | fields}}))
        return site.holdfast("apply", "declared.json", *flags, check=False, SECRET=key["secret_access_key"])

    past = {"bucket": BUCKET, "at": then}
    for fields, cause in [
        ({"past": None}, "it is null"),
        ({"past": {"bucket": BUCKET}}, "is not valid here"),
        ({"past": past | {"at": "yesterday"}}, "not a time with a zone"),
        ({"past": past | {"bucket": "missing"}}, "will not exist"),
        ({"past": past, "expires": "2400-01-01T00:00:00Z"}, "`until` instead"),
    ]:
        assert cause in apply(fields, "--yes").stderr, fields
    assert apply({"past": past}, "--yes").returncode == apply({"past": past}, "--check").returncode == 0
    assert body(client_of(site, key), "changed") == b"good"
    assert "fixed at creation" in apply({"past": past | {"at": moment()}}, "--yes").stderr
    assert json.loads(site.holdfast("export", "--json").stdout)["keys"]["drill"]["past"] == past
    (site.work / "exported.toml").write_text(site.holdfast("export").stdout)
    site.holdfast("apply", "exported.toml", "--check")


@soak
@one_node
def test_a_restored_key_sees_the_same_past(site, new_site, archive):
    then = wrecked(site)
    keep_versions(site.s3(), 9000)
    key = key_at(site, then)
    archive.create()
    second = new_site(settings=SHORT_DAYS)
    archive.restore(second)
    past = client_of(second, key)
    assert (body(past, "changed"), names(past)) == (b"good", ["changed", "kept", "old/deleted"])
    assert body(second.s3(), "changed") == b"wrecked"
    assert error_of(past.put_object, Key="kept")["Code"] == "AccessDenied"
    assert expiry_s(second, key) == expiry_s(site, key)


@soak
@one_node
def test_an_imported_bucket_shows_its_past_once_the_import_has_ended(site, new_site):
    then, second = wrecked(site), new_site(settings=SHORT_DAYS)
    second.holdfast("remote", "set", "old", *site.store().remote_arguments(None))
    second.holdfast("import", "old", "--yes", "--wait")
    assert "is being imported" in send(second, None, "POST", "keys", request_at(then)).json()["message"]
    second.holdfast("import", "finish", "--yes")
    key = key_at(second, then)
    assert "only the versions that were copied into it" in str(key)
    past = client_of(second, key)
    assert (body(past, "changed"), names(past)) == (b"good", ["changed", "kept", "old/deleted"])


@soak
@one_node
def test_a_replica_takes_no_copy_of_the_key_but_shows_its_own_past(site, new_site):
    then, second = wrecked(site), new_site(settings=SHORT_DAYS)
    replicate(site, second, BUCKET)
    wait_for(site, is_sent)
    copy = ["replication", "copy-settings", BUCKET, *address(second), "--yes", "--key", key_at(site, then)["access_key_id"]]
    assert "sees the past" in site.holdfast(*copy, check=False).stderr
    key = key_at(second, then)
    assert "choose a time before its lag" in str(key) and "only the versions" not in str(key_at(site, then))
    past = client_of(second, key)
    assert (body(past, "changed"), names(past)) == (b"good", ["changed", "kept", "old/deleted"])


def warnings_at(site, at):
    return " ".join(site.rest("POST", "/v1/keys", request_at(at)).get("warnings", []))


@soak
@one_node
def test_a_key_in_a_restored_bucket_is_warned_of_what_the_backup_lacks(site, new_site, archive):
    """A rule had removed the versions of a time. After a restore, a key for that time was created without a word."""
    then, s3 = wrecked(site), site.s3()
    keep_versions(s3, 1)
    until(lambda: "Versions" not in s3.list_object_versions(Bucket=BUCKET, Prefix="old/"))
    assert "a backup from before" in send(site, None, "POST", "keys", request_at(then)).text
    kept = moment()
    archive.create()
    second = new_site(settings=SHORT_DAYS)
    archive.restore(second)
    assert f"restored from the backup of {kept[:4]}" in warnings_at(second, then)
    assert "A lifecycle rule may have removed" in warnings_at(second, then)
    assert "restored from" in warnings_at(second, kept)
    assert warnings_at(second, moment()) == ""


@soak
@one_node
def test_at_a_replica_only_the_rules_count_whose_removals_arrive(site, new_site):
    """Copied rules ended a replica's keys although it kept every version. With replicated removals, no key was warned."""
    then, second = wrecked(site), new_site(settings=SHORT_DAYS)
    copy = ["replication", "copy-settings", BUCKET, *address(second), "--yes"]
    replicate(site, second, BUCKET)
    wait_for(site, is_sent)
    assert "the origin's lifecycle rules remove versions here too" in warnings_at(second, then)
    keep_versions(site.s3(), 1)
    site.holdfast(*copy)
    until(lambda: "Versions" not in site.s3().list_object_versions(Bucket=BUCKET, Prefix="old/"))
    key = key_at(second, then)
    assert expiry_s(second, key) is None and body(client_of(second, key), "old/deleted") == b"good"

    site.holdfast("bucket", "set", BUCKET, "--replicate-to", f"offsite/{BUCKET}", "--replicate-removals", "--yes")
    site.holdfast(*copy)
    assert refusal(second, "POST", "keys", request_at(then)) == (409, "no_such_past")
    until(lambda: expiry_s(second, key))


@one_node
def test_a_key_does_not_hide_what_was_overwritten_without_versioning(site):
    """After a suspension a key worked again, and lacked the overwritten object. So did one for a time before versioning."""
    s3 = site.s3()
    s3.create_bucket(Bucket=BUCKET)
    for key in ("null/object", "other/object"):
        s3.put_object(Bucket=BUCKET, Key=key, Body=b"good")
    before = moment()
    set_versioning(s3, BUCKET, "Enabled")
    then = moment()
    assert "enabled only since" in warnings_at(site, before) and warnings_at(site, then) == ""
    key, beside = key_at(site, then), site.rest("POST", "/v1/keys", request_at(then, Prefix="other/"))

    set_versioning(s3, BUCKET, "Suspended")
    s3.put_object(Bucket=BUCKET, Key="null/object", Body=b"wrecked")
    set_versioning(s3, BUCKET, "Enabled")
    assert error_of(client_of(site, key).list_objects_v2)["Code"] == "InvalidAccessKeyId"
    assert body(client_of(site, beside), "other/object") == b"good"
    assert "enabled only since" in warnings_at(site, then) and warnings_at(site, moment()) == ""


@soak
@one_node
def test_a_suspension_ends_a_key_with_a_large_view_only_if_that_was_overwritten(site):
    """Enabling versioning again ended every key with more than 10,000 versions under its prefix."""
    s3 = site.s3()
    s3.create_bucket(Bucket=BUCKET)
    s3.put_object(Bucket=BUCKET, Key="z", Body=b"good")
    set_versioning(s3, BUCKET, "Enabled")
    s3.put_object(Bucket=BUCKET, Key="many/kept", Body=b"good")
    for page in range(11):
        s3.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": f"many/{page}-{index}"} for index in range(1000)]})
    then = moment()
    intact, overwritten = site.rest("POST", "/v1/keys", request_at(then, Prefix="many/")), key_at(site, then)
    set_versioning(s3, BUCKET, "Suspended")
    s3.put_object(Bucket=BUCKET, Key="z", Body=b"wrecked")
    set_versioning(s3, BUCKET, "Enabled")
    until(lambda: expiry_s(site, overwritten))
    assert body(client_of(site, intact), "many/kept") == b"good"
