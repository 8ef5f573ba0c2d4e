"""A Deny binds every interface, and a restriction that cannot be enforced is refused (rule I8)."""

import json

import pytest
import requests
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.exceptions import ClientError
from fixtures.cluster import running, until
from fixtures.site import Site
from identity.rest_calls import client_of, credentials_of, fill_photos, new_user, policy, refusal, rights, send, set_policy, temporary_key
from minio_clients import Admin, as_minio, document, error_of, is_allowed, through

pytestmark = pytest.mark.cluster(nodes=1)

PHOTOS = "arn:aws:s3:::photos"
ALL = "get secret put"


def statement(effect, action, resource="*", **more):
    return {"Effect": effect, "Action": action, "Resource": resource, **more}


def text(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


CONTRACTORS = {"StringEquals": {"aws:PrincipalTag/kind": "contractor"}}
BY_TAG = text(statement("Deny", "s3:*", Condition=CONTRACTORS))
BUCKET_BY_TAG = text(statement("Deny", "s3:*", f"{PHOTOS}/*", Principal="*", Condition=CONTRACTORS))


def iam_of(site, key=None):
    root = site.cluster.environment
    return client_of(site, key or {"access_key_id": root["AWS_ACCESS_KEY_ID"], "secret_access_key": root["AWS_SECRET_ACCESS_KEY"]}, "iam")


@pytest.fixture
def iam(site):
    site.rest("PUT", "/v1/cluster/bucket-defaults", {"admin_apis": True})
    fill_photos(site)
    return iam_of(site)


def test_a_denial_of_everything_leaves_no_key_no_role_and_no_operator(site, iam):
    """Under `Deny *`, a leaked key made itself a new one, and an operator deleted the Deny."""
    keys = {name: new_user(site, name, policies=[granted]) for name, granted in (("ann", "read-access"), ("bob", "consoleAdmin"))}
    site.rest("PUT", "/v1/roles/job", {"trusts": ["user:ann"], "policies": ["full-access"]})
    for name, key in keys.items():
        iam.put_user_policy(UserName=name, PolicyName="stop", PolicyDocument=policy("Deny", "*"))
        assert send(site, key, "POST", "keys", {}).status_code == 403
    with pytest.raises(ClientError, match="AccessDenied"):
        iam_of(site, keys["bob"]).delete_user_policy(UserName="bob", PolicyName="stop")

    def assume():
        return temporary_key(site.cluster.s3_endpoints[0], keys["ann"], "arn:aws:iam:::role/job")

    iam.put_user_policy(UserName="ann", PolicyName="stop", PolicyDocument=policy("Deny", "sts:AssumeRole"))
    with pytest.raises(ClientError, match="denies sts:AssumeRole"):
        assume()
    iam.delete_user_policy(UserName="ann", PolicyName="stop")
    assert rights(site, assume()) == ALL


@pytest.mark.soak
def test_sealed_calls_are_judged_with_the_facts_of_their_request(site, iam):
    """`mc admin accesskey create` worked under any Deny in AWS's dialect. For a gateway, a node judged it without its headers."""
    store, key = as_minio(site), new_user(site, "ann", policies=["read-access"])

    def deny_creation(condition):
        denial = statement("Deny", "iam:CreateAccessKey", Condition=condition)
        iam.put_user_policy(UserName="ann", PolicyName="stop", PolicyDocument=text(denial))

    with site.gateway() as gateway:
        for each in (store, through(store, gateway)):
            ann = Admin(each, key["access_key_id"], key["secret_access_key"])
            deny_creation({"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}})
            made = ann.add_account()["accessKey"]
            facts = {"aws:UserAgent": "*minio-py*", "s3:authType": "REST-HEADER"}
            deny_creation({"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}, "StringLike": facts})
            assert error_of(ann.add_account)["Status"] == 403
            assert error_of(ann.update_service_account, access_key=made, secret_key="another-secret")["Status"] == 403
            ann.delete_service_account(made)


@pytest.mark.soak
def test_the_user_id_of_iam_names_one_life_of_a_user(site, iam):
    """A Deny for the `UserId` of get-user was accepted, and the user read on."""
    ann, bob = (new_user(site, name, policies=["full-access"]) for name in ("ann", "bob"))
    by_id = {"StringEquals": {"aws:userid": iam.get_user(UserName="ann")["User"]["UserId"]}}
    denial = statement("Deny", "s3:GetObject", f"{PHOTOS}/*", Principal="*", Condition=by_id)
    site.s3().put_bucket_policy(Bucket="photos", Policy=text(denial))
    session = temporary_key(site.cluster.s3_endpoints[0], ann)
    assert [rights(site, key) for key in (ann, session, bob)] == ["put", "put", ALL]
    site.rest("DELETE", "/v1/users/ann")
    assert rights(site, new_user(site, "ann", policies=["full-access"])) == ALL


def ways_to_set(site, name, body=BY_TAG):
    """The REST requests that give a policy to each kind of holder."""
    return [
        ("PUT", f"policies/{name}", {"allows": {"policy": body}}),
        ("PATCH", f"users/{name}", {"inline_policies": {"stop": body}, "boundary": body}),
        ("PATCH", f"groups/{name}", {"inline_policies": {"stop": body}}),
        ("PUT", f"roles/{name}", {"trusts": [f"user:{name}"], "allows": {"policy": body}}),
        ("PUT", f"keys/{name}-key/policy", {"policy": body}),
    ]


def add_holders(site, name):
    site.rest("PUT", f"/v1/groups/{name}", {})
    site.rest("PUT", f"/v1/users/{name}", {"policies": ["full-access"]})
    return site.rest("POST", "/v1/keys", {"user": name, "access_key_id": f"{name}-key"})


@pytest.mark.soak
def test_a_denial_by_the_tags_of_users_is_refused_everywhere(site, iam):
    """IAM took the tag and the Deny, and the user read on."""
    key = add_holders(site, "ann")
    assert [refusal(site, *request)[0] for request in ways_to_set(site, "ann")] == [400] * 5
    for call, arguments in (
        (iam.create_policy, {"PolicyName": "stop", "PolicyDocument": BY_TAG}),
        (iam.put_user_policy, {"UserName": "ann", "PolicyName": "stop", "PolicyDocument": BY_TAG}),
        (site.s3().put_bucket_policy, {"Bucket": "photos", "Policy": BUCKET_BY_TAG}),
        (temporary_key, {"endpoint": site.cluster.s3_endpoints[0], "parent": key, "Policy": BY_TAG}),
    ):
        with pytest.raises(ClientError, match="MalformedPolicy.*restricts nobody"):
            call(**arguments)
    assert "policy_unenforced" not in site.findings()


def test_a_denial_of_kms_is_reported_wherever_it_is_stored(site, iam):
    """IAM took a Deny of kms:Decrypt, and the user read objects with SSE-KMS. Neither the status nor `user show` said so."""
    key, no_kms = add_holders(site, "ann"), text(statement("Deny", "kms:Decrypt"))
    iam.put_user_policy(UserName="ann", PolicyName="stop", PolicyDocument=no_kms)
    assert iam.get_user_policy(UserName="ann", PolicyName="stop")["PolicyDocument"] == json.loads(no_kms)
    assert "the inline policy stop: in statement 1, a Deny of kms:Decrypt stops nothing" in site.holdfast("user", "show", "ann").stderr
    # Release 0.5.0 gave a temporary key for such a policy, so that must keep working.
    assert temporary_key(site.cluster.s3_endpoints[0], key, Policy=no_kms)
    for method, path, body in ways_to_set(site, "ann", no_kms):
        site.rest(method, f"/v1/{path}", body)
    assert "kms:Decrypt stops nothing" in site.holdfast("group", "show", "ann").stderr

    def unenforced():
        return site.findings().get("policy_unenforced", {}).get("message", "")

    until(lambda: "the policy ann, the group ann, the user ann, the role ann, the key ann-key" in unenforced())

    def by_arn(arn):
        return statement("Deny", "s3:*", Condition={"ArnLike": {"aws:PrincipalArn": arn}})

    a_key = "arn:aws:kms:us-east-1:000000000000:key/payroll"
    harmless = [
        statement("Allow", "kms:Decrypt"),
        statement("Deny", "kms:ScheduleKeyDeletion"),
        statement("Deny", ["s3:*", "kms:*"]),
        statement("Deny", "kms:*", Condition={"StringNotEquals": {"kms:ViaService": "s3.us-east-1.amazonaws.com"}}),
        by_arn("arn:aws:iam::*:user/contractors/*"),
        by_arn("arn:aws:iam::*:role/job-*"),
    ]
    void = [
        statement("Deny", "KMS:De*", a_key),
        statement("Deny", "kms:GenerateDataKey*"),
        statement("Deny", "*", a_key),
        statement("Deny", "s3:GetObjectAttributes"),
        by_arn("arn:aws:iam::*:role/team/*"),
        by_arn("arn:aws:iam::000000000000:group/staff"),
        by_arn("arn:*:iam::000000000000:user/b*"),
    ]
    for kind, statements in (("harmless", harmless), ("void", void)):
        for number, one in enumerate(statements):
            iam.create_policy(PolicyName=f"{kind}{number}", PolicyDocument=text(one))
    until(lambda: f"policy void{len(void) - 1}" in unenforced())
    assert unenforced().startswith(f"{5 + len(void)} stored") and "harmless" not in unenforced()


def test_a_denial_of_kms_in_a_session_policy_is_reported(site, iam):
    """STS took a Deny of kms:Decrypt, and nothing told the operator that it stopped nothing."""
    key, allowed = add_holders(site, "ann"), statement("Allow", "s3:*")
    for denied in ("s3:DeleteObject", "kms:ScheduleKeyDeletion", "kms:Decrypt"):
        session = temporary_key(site.cluster.s3_endpoints[0], key, Policy=text(allowed, statement("Deny", denied)))
        assert rights(site, session) == ALL
    until(lambda: "session_policy_unenforced" in site.findings())
    message = site.findings()["session_policy_unenforced"]["message"]
    assert message.startswith("1 temporary key was") and "ann-key: in statement 2, a Deny of kms:Decrypt stops nothing" in message


def test_a_denial_for_a_path_binds_its_users(site, iam):
    """IAM took the path and the Deny for `user/contractors/*`, and the user read on."""
    keys = {}
    for name, path in (("ann", "/contractors/east/"), ("bob", "/staff/"), ("eve", "/")):
        iam.create_user(UserName=name, Path=path)
        iam.attach_user_policy(UserName=name, PolicyArn="arn:aws:iam::aws:policy/AmazonS3FullAccess")
        keys[name] = site.rest("POST", "/v1/keys", {"user": name})
    session = temporary_key(site.cluster.s3_endpoints[0], keys["ann"])
    for operator, arn in (
        ("StringLike", "*/contractors/*"),
        ("ArnLike", "arn:aws:iam::*:user/contr*"),
        ("StringEqualsIgnoreCase", "arn:aws:iam::000000000000:user/Contractors/East/Ann"),
        ("ArnLike", "arn:aws:iam::000000000000:user/contractors/*"),
    ):
        condition = {operator: {"aws:PrincipalArn": arn}}
        denial = statement("Deny", "s3:GetObject", f"{PHOTOS}/*", Principal="*", Condition=condition)
        site.s3().put_bucket_policy(Bucket="photos", Policy=text(denial))
        assert [rights(site, key) for key in (*keys.values(), session)] == ["put", ALL, ALL, "put"], arn
    iam.update_user(UserName="bob", NewPath="/contractors/")
    assert rights(site, keys["bob"]) == "put"
    site.s3().delete_bucket_policy(Bucket="photos")

    iam.put_user_policy(UserName="ann", PolicyName="stop", PolicyDocument=text(statement("Deny", "*", Condition=condition)))
    assert rights(site, keys["ann"]) == "" and send(site, keys["ann"], "POST", "keys", {}).status_code == 403
    for operator, expected in (("ArnNotLike", ["", ALL]), ("ArnLike", ["", ""])):
        boundary = text(statement("Allow", "s3:*", Condition={operator: condition["ArnLike"]}))
        for name in ("bob", "eve"):
            site.rest("PATCH", f"/v1/users/{name}", {"boundary": boundary})
        assert [rights(site, keys[name]) for name in ("bob", "eve")] == expected


@pytest.mark.soak
def test_a_stored_restriction_that_cannot_be_enforced_loads_and_is_named(binary, binary_0_4, work):
    with running(binary_0_4, work.parent, 1) as cluster:
        site = Site(binary_0_4, cluster, work)
        fill_photos(site)
        add_holders(site, "ann")
        for method, path, body in ways_to_set(site, "ann"):
            site.rest(method, f"/v1/{path}", body)
        site.s3().put_bucket_policy(Bucket="photos", Policy=BUCKET_BY_TAG)
        bob = new_user(site, "bob", policies=["full-access", "ann"])

        site.kill(0)
        site.binary = binary
        site.restart_nodes()
        until(lambda: "policy_unenforced" in site.findings())
        message = site.findings()["policy_unenforced"]["message"]
        assert "the policy ann, the group ann, the user ann, the role ann, the bucket photos, the key ann-key" in message
        assert rights(site, bob) == ALL
        for method, path, body in ways_to_set(site, "ann", json.dumps(json.loads(BY_TAG), indent=1)):
            site.rest(method, f"/v1/{path}", body)
        site.s3().put_bucket_policy(Bucket="photos", Policy=BUCKET_BY_TAG)
        assert refusal(site, *ways_to_set(site, "other")[0])[0] == 400

        for method, path, body in ways_to_set(site, "ann", policy("Allow", "s3:*")):
            site.rest(method, f"/v1/{path}", body)
        site.s3().delete_bucket_policy(Bucket="photos")
        until(lambda: "policy_unenforced" not in site.findings())


@pytest.mark.soak
def test_the_id_of_a_replaced_policy_version_is_refused(iam):
    """A rollback to v1 was answered with 200, and the wider text stayed in force."""
    made = iam.create_policy(PolicyName="app", PolicyDocument=policy("Allow", "s3:GetObject"))["Policy"]
    app, ids = {"PolicyArn": made["Arn"]}, [made["DefaultVersionId"]]
    for action in ("s3:*", "s3:GetObject"):
        iam.tag_policy(**app, Tags=[{"Key": "next", "Value": action.strip("*")}])
        iam.set_default_policy_version(**app, VersionId=ids[-1])
        version = iam.create_policy_version(**app, PolicyDocument=policy("Allow", action), SetAsDefault=True)
        ids.append(version["PolicyVersion"]["VersionId"])
    assert 1 == int(ids[0][1:]) < int(ids[1][1:]) < int(ids[2][1:])
    for replaced in ids[:2]:
        with pytest.raises(ClientError, match="NoSuchEntity"):
            iam.set_default_policy_version(**app, VersionId=replaced)


@pytest.mark.soak
def test_an_allow_for_a_user_whose_policies_lack_it_is_warned_about(site, iam):
    """In AWS the bucket's policy suffices. Here the user got 403, and nothing said why."""
    key = new_user(site, "ann")
    grant = statement("Allow", "s3:GetObject", f"{PHOTOS}/*", Principal={"AWS": "arn:aws:iam::000000000000:user/ann"})
    site.s3().put_bucket_policy(Bucket="photos", Policy=text(grant))
    [warning] = site.rest("GET", "/v1/buckets/photos/policy")["warnings"]
    assert "an Allow for ann grants nothing" in warning and rights(site, key) == ""
    site.rest("PATCH", "/v1/users/ann", {"attach": ["readonly"]})
    assert not site.rest("GET", "/v1/buckets/photos/policy").get("warnings") and rights(site, key) == "get secret"


@pytest.mark.soak
def test_a_session_policy_has_the_dialect_of_its_parent(site, iam):
    """In MinIO `photos/*` covers the bucket. The temporary key listed it, and could make it public."""
    session = text(statement("Allow", "s3:*", "arn:aws:s3:::*"), statement("Deny", "s3:*", f"{PHOTOS}/*"))
    users = [("ann", ["readwrite"], False), ("bob", ["readwrite", "read-access"], False), ("cyd", ["full-access"], True)]
    for name, policies, lists in users:
        s3 = client_of(site, temporary_key(site.cluster.s3_endpoints[0], new_user(site, name, policies=policies), Policy=session))
        assert is_allowed(s3.list_objects_v2, Bucket="photos") == is_allowed(s3.delete_bucket_policy, Bucket="photos") == lists
        assert not is_allowed(s3.get_object, Bucket="photos", Key="cat")


@pytest.mark.soak
@pytest.mark.parametrize("action", ["s3:ListenBucketNotification", "s3:ListBucketNotification"])
def test_actions_that_only_minio_has_are_dropped(site, iam, action):
    """MinIO takes them beside others, and Holdfast answered 400."""
    listing = statement("Allow", ["s3:ListBucket", action], PHOTOS)
    site.s3().put_bucket_policy(Bucket="photos", Policy=text(listing | {"Principal": "*"}))
    assert requests.get(f"{site.cluster.s3_endpoints[0]}/photos", timeout=60).status_code == 200
    key = temporary_key(site.cluster.s3_endpoints[0], new_user(site, "ann", policies=["readwrite"]), Policy=text(listing))
    assert is_allowed(client_of(site, key).list_objects_v2, Bucket="photos") and rights(site, key) == ""


@pytest.mark.soak
def test_sts_answers_on_any_path(site):
    """MinIO issues a key at /minio/v1/assume-role, where Holdfast answered 405."""
    url, form = f"{site.cluster.s3_endpoints[0]}/minio/v1/assume-role", b"Action=AssumeRole&Version=2011-06-15"
    request = AWSRequest("POST", url, data=form, headers={"Content-Type": "application/x-www-form-urlencoded"})
    SigV4Auth(credentials_of(new_user(site, "ann", policies=["readwrite"])), "sts", "us-east-1").add_auth(request)
    answer = requests.post(url, data=form, headers=dict(request.headers), timeout=60)
    assert answer.status_code == 200 and "<SessionToken>" in answer.text


@pytest.mark.soak
def test_minios_dialect_has_conditions_on_versions_and_locks(site):
    """Policies that protect backups by these keys were refused."""
    root, objects = site.s3(), "arn:aws:s3:::backups/*"
    root.create_bucket(Bucket="backups", ObjectLockEnabledForBucket=True)
    retain = ["s3:PutObjectRetention"]
    guard = document(("Allow", ["s3:DeleteObject"], [objects]), ("Allow", retain, [objects]), ("Deny", retain, [objects]))
    guard["Statement"][2]["Condition"] = {"StringEquals": {"s3:object-lock-mode": "COMPLIANCE"}}
    for number, unversioned in enumerate(({"Null": {"s3:versionid": "true"}}, {"StringEquals": {"s3:versionid": ""}})):
        guard["Statement"][0]["Condition"] = unversioned
        set_policy(site, "guard", json.dumps(guard), dialect="minio")
        s3 = client_of(site, new_user(site, f"user-{number}", policies=["guard"]))
        name = {"Bucket": "backups", "Key": str(number)}
        version = name | {"VersionId": root.put_object(**name)["VersionId"]}
        assert is_allowed(s3.delete_object, **name) and not is_allowed(s3.delete_object, **version)
        for mode in ("COMPLIANCE", "GOVERNANCE"):
            retention = {"Mode": mode, "RetainUntilDate": "2200-01-01T00:00:00Z"}
            assert is_allowed(s3.put_object_retention, **version, Retention=retention) == (mode == "GOVERNANCE")


@pytest.mark.soak
def test_iam_reads_no_form_while_it_is_off(site):
    """It read and parsed 64 KiB of anybody's form before it looked at the switch."""
    headers = {"Authorization": "AWS4-HMAC-SHA256 Credential=nobody/20000101/us-east-1/iam/aws4_request"}
    answer = requests.post(site.cluster.s3_endpoints[0], data=b"Action=ListUsers", headers=headers, timeout=60)
    assert answer.status_code == 403 and "--admin-apis on" in answer.text


@pytest.mark.soak
def test_a_role_gains_nothing_by_the_name_of_its_parents_user(site, iam):
    """A boundary for `${aws:username}` and a key's Deny for nameless clients had shut a role out, and then let it in."""
    nameless = statement("Deny", "s3:*", Condition={"Null": {"aws:username": "true"}})
    bounded = new_user(site, "cat", policies=["full-access"], boundary=policy("Allow", "s3:*", PHOTOS + "/${aws:username}"))
    limited = new_user(site, "ann", policies=["full-access"])
    site.rest("PUT", f"/v1/keys/{limited['access_key_id']}/policy", {"policy": text(statement("Allow", "s3:*"), nameless)})
    site.rest("PUT", "/v1/roles/job", {"trusts": ["user:cat", "user:ann"], "policies": ["full-access"]})
    for key, own in ((bounded, "get"), (limited, ALL)):
        role = temporary_key(site.cluster.s3_endpoints[0], key, "arn:aws:iam:::role/job")
        assert (rights(site, key), rights(site, role)) == (own, "")


@pytest.mark.soak
def test_a_session_policy_that_minio_would_refuse_keeps_its_meaning_in_aws(site, iam):
    """Release 0.4.0 took these from a user with MinIO's policies. They got 400, because they have no translation."""
    key = new_user(site, "ann", policies=["readwrite"])
    allowed = [statement("Allow", "s3:*"), statement("Deny", "s3:GetObject", f"{PHOTOS}/secret")]
    for session in (
        text(*allowed, statement("Deny", "s3:PutObjectAcl")),
        text(*allowed, statement("Deny", "s3:PutObject", Condition={"StringEquals": {"s3:x-amz-acl": "public-read"}})),
        text(*allowed).replace("2012", "2008"),
    ):
        assert rights(site, temporary_key(site.cluster.s3_endpoints[0], key, Policy=session)) == "get put"


@pytest.mark.soak
def test_the_console_judges_an_operator_by_its_address(site):
    """Under a Deny for other networks, each reload showed the operator as a limited client."""
    elsewhere = text(statement("Deny", "*", Condition={"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}}))
    key, rest = new_user(site, "ann", policies=["consoleAdmin"], inline_policies={"office": elsewhere}), site.cluster.rest_endpoints[0]
    with requests.Session() as browser:
        browser.headers.update({"holdfast-console": "1", "Origin": rest})
        credentials = {name: key[name] for name in ("access_key_id", "secret_access_key")}
        url = f"{rest}/console/session"
        answers = [browser.post(url, json=credentials, timeout=60), browser.get(url, timeout=60)]
    assert [(answer.json()["manages_keys"], answer.json()["limited"]) for answer in answers] == [(True, False)] * 2


@pytest.mark.soak
def test_an_upgrade_binds_stored_service_accounts_and_keeps_version_ids(binary, binary_0_4, work):
    """Release 0.4.0 has stored the translation of a key's policy without its Deny of STS, and has dated changes of tags.
    So the key still got temporary ones, and `v1` of a tagged policy was refused."""
    with running(binary_0_4, work.parent, 1) as cluster:
        site = Site(binary_0_4, cluster, work)
        site.rest("PUT", "/v1/cluster/bucket-defaults", {"admin_apis": True})
        site.rest("PUT", "/v1/users/ann", {"policies": ["readwrite"]})
        no_sts = text(statement("Allow", "s3:*"), statement("Deny", "sts:AssumeRole"))
        key = site.rest("POST", "/v1/keys?minio_dialect=true", {"user": "ann", "policy": no_sts})
        iam = iam_of(site)
        arns = [iam.create_policy(PolicyName=name, PolicyDocument=policy("Allow", "s3:*"))["Policy"]["Arn"] for name in "ab"]
        for arn in arns:
            iam.tag_policy(PolicyArn=arn, Tags=[{"Key": "team", "Value": "a"}])

        site.kill(0)
        site.binary = binary
        site.restart_nodes()
        with pytest.raises(ClientError, match="denies sts:AssumeRole"):
            temporary_key(cluster.s3_endpoints[0], key)
        # One tag in a thousand is dated a whole number of seconds after the creation, like a new text.
        iam = iam_of(site)
        arn = next(arn for arn in arns if iam.get_policy(PolicyArn=arn)["Policy"]["DefaultVersionId"] == "v1")
        assert iam.get_policy_version(PolicyArn=arn, VersionId="v1")["PolicyVersion"]["IsDefaultVersion"]
