"""Rights never grow (rule M10): an imported key gets the answers that MinIO gave it, or a refusal that the preview named."""

import json
import subprocess
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest
import requests
from botocore.exceptions import ClientError
from fixtures.cluster import running, until
from fixtures.site import Site

BUCKETS = ["home", "plain", "secret", "versions"]
SECRET = "a b c d+"


def statement(effect, actions, *paths, **more):
    names = [f"s3:{name}" for name in actions.split()]
    return {"Effect": effect, "Action": names, "Resource": [f"arn:aws:s3:::{path}" for path in paths], **more}


ALL = statement("Allow", "*", "*")
TAGGED = {"StringEquals": {"s3:ExistingObjectTag/kind": "open"}}
POLICIES = {
    "homes": [
        statement("Allow", "*", "home/${aws:username}/*"),
        statement("Allow", "ListBucket", "home", Condition={"StringLike": {"s3:prefix": "${aws:username}/*"}}),
    ],
    "objects-only": [statement("Allow", "*", "plain/*", "versions/*")],
    "no-secrets": [ALL, statement("Deny", "ListBucket GetObjectVersion", "secret/*")],
    "no-removals": [ALL, statement("Deny", "DeleteObjectVersion", "*"), statement("Deny", "PutBucketPolicy GetBucketPolicy", "plain")],
    "patterns": [statement("Allow", "*", "p*", "*ions/*")],
    "no-changes": [ALL, statement("Deny", "Put* Delete* Create*", "*")],
    "version-actions": [
        statement("Allow", "GetObjectVersion DeleteObjectVersion ListBucketVersions GetObjectVersionTagging", "versions/*")
    ],
    "wildcards": [statement("Allow", "Get* List*", "plain", "plain/*", "home/*")],
    "networks": [
        statement("Allow", "GetObject", "plain/*", Condition={"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}),
        statement("Allow", "PutObject", "plain/*", Condition={"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}),
        statement("Allow", "*", "home/*", Condition={"StringEquals": {"aws:username": "networks"}}),
        statement("Deny", "DeleteObject", "*", Condition={"Bool": {"aws:SecureTransport": "false"}}),
    ],
    "deny-star": [ALL, {**statement("Deny", "", "secret/*"), "Action": ["*"]}],
    "get-by-tag": [statement("Allow", "GetObject", "plain/*", Condition=TAGGED)],
    "no-get-by-tag": [ALL, statement("Deny", "GetObject", "home/*", Condition=TAGGED)],
    "allow-by-tag": [statement("Allow", "*", "plain/*", Condition=TAGGED)],
    "deny-by-tag": [ALL, statement("Deny", "*", "secret/*", Condition=TAGGED)],
}
CANNED = ["readonly", "writeonly", "readwrite", "consoleAdmin", "diagnostics"]
ANN = "ann@example.org"
# The keys that lose a right, each with the line of the preview that says so.
NARROWED = {
    "allow-by-tag": "the policy allow-by-tag loses an Allow",
    "deny-by-tag": "the user deny-by-tag is disabled",
    "no-secrets": "the policy no-secrets has a Deny of s3:ListBucket",
    "with:colon": "the key with:colon is left out",
}


def write_policy(work, name, statements):
    (work / f"{name}.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": statements}))
    return work / f"{name}.json"


def add_identities(minio, work):
    """Returns the ids of all keys. Each policy has a user of the same name."""
    ids = []

    def user(name, *policies):
        ids.append(name)
        minio.mc("admin", "user", "add", "old", name, SECRET)
        if policies:
            minio.mc("admin", "policy", "attach", "old", *policies, "--user", name)

    def account(name, parent, *flags):
        ids.append(name)
        minio.mc("admin", "user", "svcacct", "add", "old", parent, "--access-key", name, "--secret-key", SECRET, *flags)

    for name, statements in POLICIES.items():
        minio.mc("admin", "policy", "create", "old", name, write_policy(work, name, statements))
    for name in [*POLICIES, *CANNED]:
        user(name, name)
    user(ANN, "homes")
    user("new")
    for name in ("with:colon", "off", "former"):
        user(name, "readonly")
    for group, policy, member in [("staff", "wildcards", ANN), ("closed", "readwrite", "former")]:
        minio.mc("admin", "group", "add", "old", group, member)
        minio.mc("admin", "policy", "attach", "old", policy, "--group", group)
    writer = write_policy(work, "writer", [statement("Allow", "PutObject GetObject", "home/${aws:username}/*", "secret/*")])
    account("of-ann", ANN, "--expiry", (datetime.now(UTC) + timedelta(days=30)).date().isoformat())
    account("limited-of-ann", ANN, "--policy", writer)
    account("stopped-of-ann", ANN)
    account("of-off", "off")
    account("of-root", minio.access_key)
    account("limited-of-root", minio.access_key, "--policy", writer)
    minio.mc("admin", "user", "svcacct", "disable", "old", "stopped-of-ann")
    minio.mc("admin", "user", "disable", "old", "off")
    minio.mc("admin", "group", "disable", "old", "closed")
    return ids


def fill(root):
    for bucket in BUCKETS:
        root.create_bucket(Bucket=bucket)
        if bucket == "versions":
            root.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        for key in ("file", f"{ANN}/file"):
            root.put_object(Bucket=bucket, Key=key, Body=b"x", Tagging="kind=open")


def is_allowed(call, **arguments):
    try:
        answer = call(**arguments)
    except ClientError as error:
        status = error.response["ResponseMetadata"]["HTTPStatusCode"]
        assert status in (403, 404, 409), error
        return status != 403
    return not answer.get("Errors")


def allowed_requests(s3, root):
    """The names of the requests that a client is not refused. None of them changes the answer to a later one."""
    # MinIO resets the connection after it has refused a put, without announcing that.
    s3.meta.events.register("before-send.s3", lambda request, **_: request.headers.update({"Connection": "close"}))
    version = root.put_object(Bucket="versions", Key="old", Body=b"x")["VersionId"]
    old, plain, tags = {"Bucket": "versions", "Key": "old", "VersionId": version}, {"Bucket": "plain"}, {"TagSet": []}
    calls = [
        ("list_objects_v2", {"Bucket": "home", "Prefix": f"{ANN}/"}),
        ("get_object", {"Bucket": "home", "Key": f"{ANN}/file"}),
        ("put_object", {"Bucket": "home", "Key": f"{ANN}/new"}),
        *[("list_object_versions", {"Bucket": bucket}) for bucket in ("versions", "secret")],
        *[(name, old) for name in ("get_object", "get_object_tagging", "delete_object")],
        ("copy_object", {**plain, "Key": "copy", "CopySource": "secret/file"}),
        ("put_object_tagging", {**plain, "Key": f"{ANN}/file", "Tagging": tags}),
        ("create_multipart_upload", {**plain, "Key": "upload"}),
        ("delete_objects", {**plain, "Delete": {"Objects": [{"Key": "copy"}]}}),
        *[(f"get_bucket_{name}", plain) for name in ("location", "policy", "acl", "versioning", "tagging", "lifecycle_configuration")],
        *[(name, plain) for name in ("head_bucket", "list_multipart_uploads", "delete_bucket", "delete_bucket_policy")],
        ("create_bucket", {"Bucket": "private"}),
        ("list_buckets", {}),
    ]
    for bucket in BUCKETS:
        calls += [("list_objects_v2", {"Bucket": bucket}), ("get_object", {"Bucket": bucket, "Key": "file"})]
        calls += [(name, {"Bucket": bucket, "Key": "new"}) for name in ("put_object", "delete_object")]
    allowed = set()
    for name, arguments in calls:
        if is_allowed(getattr(s3, name), **arguments):
            names = [str(arguments.get(field, "")) for field in ("Bucket", "Key", "Prefix")]
            allowed.add(" ".join([name, *filter(None, names)]))
    is_allowed(root.delete_bucket, Bucket="private")
    return allowed


def store_of(cluster, minio):
    """Holdfast, with the same settings of clients as MinIO."""
    key = {"access_key": cluster.environment["AWS_ACCESS_KEY_ID"], "secret_key": cluster.environment["AWS_SECRET_ACCESS_KEY"]}
    return replace(minio, url=cluster.s3_endpoints[-1], **key)


def import_keys(minio, holdfast, work):
    minio.mc("admin", "cluster", "iam", "export", "old", cwd=work)
    holdfast("remote", "set", "old", *minio.remote_arguments())
    return holdfast("import", "old", "--keys", "old-iam-info.zip", "--yes").stdout


@pytest.mark.soak
def test_every_key_gets_the_answers_of_minio_or_a_named_refusal(minio, cluster, holdfast, work):
    ids = add_identities(minio, work)
    preview = import_keys(minio, holdfast, work)
    assert f"created {len(ids) - 1} access keys" in preview
    answers = []
    for store in (minio, store_of(cluster, minio)):
        root = store.s3()
        fill(root)
        answers.append({key: allowed_requests(store.s3(key, SECRET), root) for key in ids})
    there, here = answers
    without_rights = {"new", "homes", "deny-star", "diagnostics", "off", "of-off", "former", "stopped-of-ann"}
    assert {key for key in ids if not there[key]} == without_rights
    assert {key: here[key] - there[key] for key in ids if here[key] - there[key]} == {}
    lost = {key: there[key] - here[key] for key in ids if there[key] - here[key]}
    assert lost.keys() == NARROWED.keys(), lost
    assert all(line in preview for line in NARROWED.values())
    assert "in the policy networks, a condition on aws:SourceIp" in preview and "What still differs" in preview
    assert "the user consoleAdmin becomes an operator" in preview


@pytest.mark.soak
def test_keys_stay_out_of_buckets_that_are_not_from_minio(minio, cluster, holdfast, work):
    minio.s3().create_bucket(Bucket="imported")
    minio.mc("admin", "user", "add", "old", "writer", SECRET)
    minio.mc("admin", "policy", "attach", "old", "readwrite", "--user", "writer")
    cluster.s3().create_bucket(Bucket="unrelated")
    assert "do not come from this remote: unrelated" in import_keys(minio, holdfast, work)
    cluster.s3().create_bucket(Bucket="later")
    writer = store_of(cluster, minio).s3("writer", SECRET)
    for call, arguments in [(writer.list_objects_v2, {}), (writer.put_object, {"Key": "new"})]:
        assert [is_allowed(call, Bucket=bucket, **arguments) for bucket in ("imported", "later", "unrelated")] == [True, True, False]


@pytest.mark.soak
def test_a_repeated_import_revives_no_key(minio, holdfast, work):
    for name in ("deleted", "disabled"):
        minio.mc("admin", "user", "add", "old", name, SECRET)
    import_keys(minio, holdfast, work)
    holdfast("key", "delete", "deleted")
    holdfast("key", "disable", "disabled")
    keys = holdfast("key", "list").stdout
    again = holdfast("import", "old", "--keys", "old-iam-info.zip", "--yes").stdout
    assert "created 0 access keys" in again and "deleted, disabled" in again
    assert holdfast("key", "list").stdout == keys


def add_team(minio, work):
    """Ann has the policy `team` through the group `staff`, and a service account."""
    minio.s3().create_bucket(Bucket="plain")
    minio.s3().put_object(Bucket="plain", Key="file", Body=b"x")
    minio.mc("admin", "policy", "create", "old", "team", write_policy(work, "team", [statement("Allow", "GetObject", "plain/*")]))
    minio.mc("admin", "user", "add", "old", "ann", SECRET)
    minio.mc("admin", "group", "add", "old", "staff", "ann")
    minio.mc("admin", "policy", "attach", "old", "team", "--group", "staff")
    minio.mc("admin", "user", "svcacct", "add", "old", "ann", "--access-key", "of-ann", "--secret-key", SECRET)


def identities(holdfast):
    return [holdfast(noun, "list").stdout for noun in ("user", "group", "policy", "key")]


@pytest.mark.soak
def test_groups_and_policies_stay_shared_and_a_repeat_undoes_no_change(minio, cluster, holdfast, work):
    add_team(minio, work)
    assert "created 2 access keys, 1 user, 1 group, 1 policy" in import_keys(minio, holdfast, work)
    clients = [store_of(cluster, minio).s3(key, SECRET) for key in ("ann", "of-ann")]
    assert [is_allowed(s3.delete_object, Bucket="plain", Key="new") for s3 in clients] == [False, False]
    wider = write_policy(work, "wider", [statement("Allow", "*", "plain/*")])
    holdfast("policy", "set", "team", "--file", wider, "--dialect", "minio")
    assert [is_allowed(s3.delete_object, Bucket="plain", Key="new") for s3 in clients] == [True, True]
    for deletion in ["", "user delete ann --yes", "group delete staff", "policy delete team"]:
        if deletion:
            holdfast(*deletion.split())
        before = identities(holdfast)
        assert "created 0 access keys;" in holdfast("import", "old", "--keys", "old-iam-info.zip", "--yes").stdout
        assert identities(holdfast) == before, deletion


@pytest.mark.soak
def test_a_policy_or_group_with_another_meaning_is_not_adopted(minio, cluster, holdfast, work):
    add_team(minio, work)
    holdfast("policy", "set", "team", "--rights", "admin")
    holdfast("group", "create", "staff", "--policy", "team")
    before = holdfast("policy", "show", "team").stdout
    preview = import_keys(minio, holdfast, work)
    assert "the policy team is called team-minio here" in preview and "the group staff is called staff-minio here" in preview
    assert holdfast("policy", "show", "team").stdout == before
    ann = store_of(cluster, minio).s3("ann", SECRET)
    assert is_allowed(ann.get_object, Bucket="plain", Key="file") and not is_allowed(ann.delete_object, Bucket="plain", Key="file")


@pytest.mark.soak
def test_an_import_that_stopped_before_the_keys_is_completed(minio, cluster, holdfast, work):
    add_team(minio, work)
    holdfast("policy", "set", "team", "--file", work / "team.json", "--dialect", "minio")
    holdfast("group", "create", "staff", "--policy", "team")
    holdfast("user", "create", "ann", "--group", "staff")
    assert "created 2 access keys\n" in import_keys(minio, holdfast, work)
    assert is_allowed(store_of(cluster, minio).s3("of-ann", SECRET).get_object, Bucket="plain", Key="file")


@pytest.mark.soak
def test_an_import_during_an_upgrade_stores_only_what_the_old_member_can_read(minio, binary, old_binary, binary_0_3, work):
    """The command is today's, and the cluster is on its way from 0.3.0 to 0.5.0."""
    add_team(minio, work)
    statements = [statement("Allow", "PutObject", "plain/*"), *POLICIES["get-by-tag"]]
    minio.mc("admin", "policy", "create", "old", "team", write_policy(work, "team", statements))
    with running(binary_0_3, work.parent) as cluster:
        site = Site(binary_0_3, cluster, work)
        site.kill(0)
        site.binary = old_binary
        site.restart_nodes()
        site.wait_until_deaths_are_noticed()
        site.binary = binary
        assert "the policy team loses an Allow with a condition on a tag" in import_keys(minio, site.holdfast, work)
        ann = store_of(cluster, minio).s3("ann", SECRET)
        assert is_allowed(ann.put_object, Bucket="plain", Key="new") and not is_allowed(ann.get_object, Bucket="plain", Key="new")


@pytest.mark.soak
def test_a_public_bucket_gives_keys_no_rights(minio, cluster, holdfast, work):
    minio.s3().create_bucket(Bucket="open")
    minio.s3().put_object(Bucket="open", Key="file", Body=b"x")
    minio.mc("anonymous", "set", "public", "old/open")
    minio.mc("admin", "user", "add", "old", "reader", SECRET)
    minio.mc("admin", "policy", "attach", "old", "readonly", "--user", "reader")
    assert "--unsigned-writes on" in import_keys(minio, holdfast, work)
    here = store_of(cluster, minio)
    until(lambda: requests.get(f"{here.url}/open/file").content == b"x")
    assert requests.put(f"{here.url}/open/new", data=b"x").status_code == 403
    for store in (minio, here):
        reader = store.s3("reader", SECRET)
        assert is_allowed(reader.get_object, Bucket="open", Key="file")
        assert not is_allowed(reader.put_object, Bucket="open", Key="new")
        assert not is_allowed(reader.list_objects_v2, Bucket="open")


@pytest.mark.soak
def test_mc_finds_the_cluster_ready(minio, cluster, work):
    here = store_of(cluster, minio)
    alias = here.url.replace("://", f"://{here.access_key}:{here.secret_key}@")
    command = [minio.programs / "mc", "--config-dir", work / "mc", "ready", "new"]
    done = subprocess.run(command, env={"MC_HOST_new": alias, "HOME": str(work)}, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0 and "is ready" in done.stdout, done
