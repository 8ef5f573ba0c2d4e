"""AWS's IAM API, as boto3 and the aws command line use it. Every answer is compared with botocore's model."""

import json
import re
import subprocess
import sys
from pathlib import Path

import boto3
import pytest
from botocore import xform_name
from botocore.config import Config
from botocore.exceptions import ClientError

from fixtures.programs import ROOT
from fixtures.site import wait_for_status

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]

ARN = "arn:aws:iam::000000000000:"
FULL_ACCESS = "arn:aws:iam::aws:policy/AmazonS3FullAccess"
READ_ACCESS = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
# The statuses that botocore's model does not have, because all services of AWS share these codes.
COMMON_STATUSES = {"ValidationError": 400, "AccessDenied": 403, "InvalidClientTokenId": 403, "SignatureDoesNotMatch": 403}
COMMON_STATUSES["NotImplemented"] = 501


def document(action, effect="Allow", resource="arn:aws:s3:::data/*"):
    return {"Version": "2012-10-17", "Statement": [{"Effect": effect, "Action": action, "Resource": resource}]}


GET, PUT = json.dumps(document("s3:GetObject")), json.dumps(document("s3:PutObject"))


def assert_required_members(shape, value):
    if shape.type_name == "list":
        for member in value:
            assert_required_members(shape.member, member)
    elif shape.type_name == "structure":
        assert set(shape.required_members) <= set(value), shape.name
        for name in shape.members.keys() & value.keys():
            assert_required_members(shape.members[name], value[name])


def client(site, key=None, service="iam", endpoint=None):
    """`key` is an answer of CreateAccessKey or STS. The default is the root key."""
    root = site.cluster.environment
    key = key or {"AccessKeyId": root["AWS_ACCESS_KEY_ID"], "SecretAccessKey": root["AWS_SECRET_ACCESS_KEY"]}
    made = boto3.client(
        service,
        "us-east-1",
        endpoint_url=endpoint or site.cluster.s3_endpoints[0],
        aws_access_key_id=key["AccessKeyId"],
        aws_secret_access_key=key["SecretAccessKey"],
        aws_session_token=key.get("SessionToken"),
        config=Config(retries={"total_max_attempts": 1}, parameter_validation=False, proxies={}),
    )

    def check(http_response, parsed, model, **_):
        if "Error" in parsed:
            shapes = [shape for shape in made.meta.service_model.error_shapes if "error" in shape.metadata]
            statuses = COMMON_STATUSES | {shape.error_code: shape.metadata["error"]["httpStatusCode"] for shape in shapes}
            assert http_response.status_code == statuses[parsed["Error"]["Code"]], parsed
        elif model.output_shape:
            assert_required_members(model.output_shape, parsed)

    made.meta.events.register("after-call.iam", check)
    return made


@pytest.fixture
def iam(site):
    site.holdfast("cluster", "defaults", "--admin-apis", "on")
    site.s3().create_bucket(Bucket="data")
    site.s3().put_object(Bucket="data", Key="old", Body=b"old")
    return client(site)


def error(call, **arguments):
    """The error of a call, which is empty if the call succeeds."""
    try:
        call(**arguments)
    except ClientError as raised:
        return raised.response["Error"]
    return {}


def code(call, **arguments):
    return error(call, **arguments).get("Code")


def rights(site, key, endpoint=None):
    s3 = client(site, key, "s3", endpoint)
    codes = {"get": code(s3.get_object, Bucket="data", Key="old"), "put": code(s3.put_object, Bucket="data", Key="new")}
    assert set(codes.values()) <= {None, "AccessDenied", "InvalidAccessKeyId"}
    return {name for name, refusal in codes.items() if refusal is None}


def user_with_key(iam, name):
    iam.create_user(UserName=name)
    return iam.create_access_key(UserName=name)["AccessKey"]


def listed(iam, action, path, **arguments):
    """A field of everything in a list, read in pages of two."""
    pages = iam.get_paginator(action).paginate(**arguments, PaginationConfig={"PageSize": 2})
    return list(pages.search(path))


def test_it_is_off_until_an_operator_turns_it_on(site):
    iam, sts = client(site), client(site, service="sts")
    refusal = error(iam.create_user, UserName="ada")
    assert refusal["Code"] == "AccessDenied" and "holdfast cluster defaults --admin-apis on" in refusal["Message"]
    who = sts.get_caller_identity()["Arn"]
    site.holdfast("cluster", "defaults", "--admin-apis", "on")
    assert iam.list_users()["Users"] == []
    assert iam.get_user()["User"]["Arn"] == sts.get_caller_identity()["Arn"] == who
    site.holdfast("cluster", "defaults", "--admin-apis", "off")
    assert code(iam.list_users) == "AccessDenied"


def test_only_operators_may_use_it(site, iam):
    key = user_with_key(iam, "ada")
    iam.attach_user_policy(UserName="ada", PolicyArn=FULL_ACCESS)
    plain = site.result("key", "create", "plain")
    plain = {"AccessKeyId": plain["access_key_id"], "SecretAccessKey": plain["secret_access_key"]}
    temporary = client(site, service="sts").get_session_token()["Credentials"]
    for other in (key, plain, temporary):
        assert code(client(site, other).list_users) == "AccessDenied"
        assert code(client(site, other).create_access_key, UserName="ada") == "AccessDenied"
    assert code(client(site, key | {"SecretAccessKey": "wrong"}).list_users) == "SignatureDoesNotMatch"
    assert code(client(site, key | {"AccessKeyId": "UNKNOWN"}).list_users) == "InvalidClientTokenId"

    iam.attach_user_policy(UserName="ada", PolicyArn="arn:aws:iam::aws:policy/consoleAdmin")
    ada = client(site, key)
    assert ada.get_user()["User"]["Arn"] == client(site, key, "sts").get_caller_identity()["Arn"] == f"{ARN}user/ada"
    assert listed(ada, "list_access_keys", "AccessKeyMetadata[].AccessKeyId") == [key["AccessKeyId"]]


def test_users(iam):
    tags = [{"Key": "empty", "Value": ""}, {"Key": "team", "Value": "a + b"}]
    ada = iam.create_user(UserName="ada", Path="/staff/", Tags=tags)["User"]
    assert (ada["Arn"], ada["Path"], ada["Tags"]) == (f"{ARN}user/ada", "/staff/", tags)
    assert iam.get_user(UserName="ada")["User"] == ada
    assert code(iam.create_user, UserName="ada") == "EntityAlreadyExists"
    assert code(iam.create_user, UserName="a=b") == "ValidationError"
    assert code(iam.create_user, UserName="bob", PermissionsBoundary=READ_ACCESS) == "NotImplemented"
    assert code(iam.get_user, UserName="bob") == code(iam.delete_user, UserName="bob") == "NoSuchEntity"

    iam.tag_user(UserName="ada", Tags=[{"Key": "team", "Value": "c"}, {"Key": "x", "Value": "1"}, {"Key": "y", "Value": "2"}])
    iam.untag_user(UserName="ada", TagKeys=["empty"])
    assert listed(iam, "list_user_tags", "Tags[].Value", UserName="ada") == ["c", "1", "2"]
    assert code(iam.tag_user, UserName="ada", Tags=[{"Key": f"k{n}", "Value": ""} for n in range(50)]) == "LimitExceeded"

    for name in "edcb":
        iam.create_user(UserName=name)
    iam.update_user(UserName="d", NewUserName="d", NewPath="/staff/old/")
    assert code(iam.update_user, UserName="d", NewUserName="f") == "NotImplemented"
    assert listed(iam, "list_users", "Users[].UserName") == ["ada", *"bcde"]
    assert listed(iam, "list_users", "Users[].UserName", PathPrefix="/staff/") == ["ada", "d"]

    iam.delete_user(UserName="ada")
    assert code(iam.get_user, UserName="ada") == "NoSuchEntity"
    again = iam.create_user(UserName="ada")["User"]
    assert again["UserId"] != ada["UserId"] and "Tags" not in again


def test_access_keys(site, iam):
    assert code(iam.create_access_key, UserName="ada") == "NoSuchEntity"
    assert code(iam.create_access_key) == "ValidationError"
    key = user_with_key(iam, "ada")
    assert rights(site, key) == set()
    iam.attach_user_policy(UserName="ada", PolicyArn=READ_ACCESS)
    named = {"UserName": "ada", "AccessKeyId": key["AccessKeyId"]}
    for status, expected in (("Inactive", set()), ("Active", {"get"})):
        iam.update_access_key(**named, Status=status)
        assert listed(iam, "list_access_keys", "AccessKeyMetadata[].Status", UserName="ada") == [status]
        assert rights(site, key) == expected

    iam.create_user(UserName="bob")
    for other in (key["AccessKeyId"], site.cluster.environment["AWS_ACCESS_KEY_ID"]):
        assert code(iam.delete_access_key, UserName="bob", AccessKeyId=other) == "NoSuchEntity"
    iam.delete_access_key(**named)
    assert rights(site, key) == set() and code(iam.delete_access_key, **named) == "NoSuchEntity"


def test_a_user_has_no_other_credentials(iam):
    iam.create_user(UserName="ada")
    assert code(iam.get_login_profile, UserName="ada") == code(iam.delete_login_profile, UserName="ada") == "NoSuchEntity"
    assert iam.list_virtual_mfa_devices(AssignmentStatus="Assigned")["VirtualMFADevices"] == []
    for call, element in (
        (iam.list_mfa_devices, "MFADevices"),
        (iam.list_ssh_public_keys, "SSHPublicKeys"),
        (iam.list_signing_certificates, "Certificates"),
        (iam.list_service_specific_credentials, "ServiceSpecificCredentials"),
    ):
        assert call(UserName="ada")[element] == [] and code(call, UserName="bob") == "NoSuchEntity"


def test_groups(site, iam):
    key = user_with_key(iam, "ada")
    staff = iam.create_group(GroupName="staff", Path="/a/")["Group"]
    assert staff["Arn"] == f"{ARN}group/a/staff" and iam.get_group(GroupName="staff")["Group"] == staff
    assert code(iam.create_group, GroupName="staff") == "EntityAlreadyExists"
    iam.create_group(GroupName="other")
    iam.update_group(GroupName="other", NewPath="/b/")
    assert listed(iam, "list_groups", "Groups[].GroupName") == ["other", "staff"]
    assert listed(iam, "list_groups", "Groups[].GroupName", PathPrefix="/b") == ["other"]
    for call in (iam.add_user_to_group, iam.remove_user_from_group):
        assert code(call, GroupName="none", UserName="ada") == code(call, GroupName="staff", UserName="none") == "NoSuchEntity"

    iam.attach_group_policy(GroupName="staff", PolicyArn=READ_ACCESS)
    for name in ("bob", "cy"):
        iam.create_user(UserName=name)
    for name in ("ada", "ada", "bob", "cy"):
        iam.add_user_to_group(GroupName="staff", UserName=name)
    assert listed(iam, "get_group", "Users[].UserName", GroupName="staff") == ["ada", "bob", "cy"]
    assert iam.list_groups_for_user(UserName="ada")["Groups"] == [staff]
    assert rights(site, key) == {"get"}
    iam.remove_user_from_group(GroupName="staff", UserName="ada")
    assert rights(site, key) == set()


@pytest.mark.parametrize("kind", ["user", "group"])
def test_attached_and_inline_policies(site, iam, kind):
    key = user_with_key(iam, "ada")
    iam.create_group(GroupName="staff")
    iam.add_user_to_group(GroupName="staff", UserName="ada")
    holder = {"UserName": "ada"} if kind == "user" else {"GroupName": "staff"}
    attach, detach, put, get, delete = (getattr(iam, f"{verb}_{kind}_policy") for verb in ("attach", "detach", "put", "get", "delete"))

    writers = iam.create_policy(PolicyName="writers", Path="/a/", PolicyDocument=PUT)["Policy"]["Arn"]
    for arn in (writers, writers, READ_ACCESS):
        attach(**holder, PolicyArn=arn)
    attached = (iam, f"list_attached_{kind}_policies", "AttachedPolicies[].PolicyArn")
    assert listed(*attached, **holder) == [READ_ACCESS, writers] and listed(*attached, **holder, PathPrefix="/a/") == [writers]
    assert rights(site, key) == {"get", "put"}
    for arn in (f"{ARN}policy/none", f"{ARN}policy/b/writers", "arn:aws:iam::aws:policy/AdministratorAccess"):
        assert code(attach, **holder, PolicyArn=arn) == "NoSuchEntity"
    assert code(attach, **holder, PolicyArn="writers") == "InvalidInput"

    denial = document("s3:PutObject", "Deny", ["arn:aws:s3:::data/new", "arn:aws:s3:::data/100% a+b&<ü>"])
    put(**holder, PolicyName="denial", PolicyDocument=json.dumps(denial, ensure_ascii=False))
    assert get(**holder, PolicyName="denial")["PolicyDocument"] == denial
    assert listed(iam, f"list_{kind}_policies", "PolicyNames", **holder) == ["denial"]
    assert rights(site, key) == {"get"}
    assert code(put, **holder, PolicyName="bad", PolicyDocument="{}") == "MalformedPolicyDocument"
    delete(**holder, PolicyName="denial")
    detach(**holder, PolicyArn=READ_ACCESS)
    assert rights(site, key) == {"put"}
    assert code(get, **holder, PolicyName="denial") == code(delete, **holder, PolicyName="denial") == "NoSuchEntity"
    assert code(detach, **holder, PolicyArn=READ_ACCESS) == "NoSuchEntity"


def test_managed_policies(site, iam):
    policy = iam.create_policy(PolicyName="app", PolicyDocument=GET, Description="The app", Tags=[{"Key": "a", "Value": "1"}])["Policy"]
    app = {"PolicyArn": policy["Arn"]}
    assert policy["Arn"] == f"{ARN}policy/app" and iam.get_policy(**app)["Policy"] == policy
    for name in ("app", "readonly"):
        assert code(iam.create_policy, PolicyName=name, PolicyDocument=PUT) == "EntityAlreadyExists"
    assert code(iam.create_policy, PolicyName="bad", PolicyDocument="[") == "MalformedPolicyDocument"
    assert code(iam.create_policy, PolicyName="big", PolicyDocument=" " * 65_536 + GET) == "ValidationError"

    key = user_with_key(iam, "ada")
    iam.create_user(UserName="bob")
    iam.create_group(GroupName="staff")
    iam.attach_group_policy(GroupName="staff", **app)
    for name in ("ada", "bob"):
        iam.attach_user_policy(UserName=name, **app)
    entities = (iam, "list_entities_for_policy", "[PolicyGroups[].GroupName, PolicyUsers[].UserName][]")
    assert listed(*entities, **app) == ["staff", "ada", "bob"] and listed(*entities, **app, EntityFilter="Group") == ["staff"]
    iam.create_policy(PolicyName="unused", Path="/a/", PolicyDocument=GET)
    policies = (iam, "list_policies", "Policies[].PolicyName")
    assert listed(*policies, Scope="Local") == ["app", "unused"] and listed(*policies, PathPrefix="/a/") == ["unused"]
    assert listed(*policies, OnlyAttached=True) == ["app"]
    assert "AmazonS3FullAccess" in listed(*policies, Scope="AWS") and "app" not in listed(*policies, Scope="AWS")

    assert code(iam.create_policy_version, **app, PolicyDocument=PUT) == "NotImplemented"
    assert rights(site, key) == {"get"}
    version = iam.create_policy_version(**app, PolicyDocument=PUT, SetAsDefault=True)["PolicyVersion"]
    assert rights(site, key) == {"put"} and iam.list_policy_versions(**app)["Versions"] == [version]
    iam.set_default_policy_version(**app, VersionId=version["VersionId"])
    assert code(iam.delete_policy_version, **app, VersionId=version["VersionId"]) == "DeleteConflict"
    assert code(iam.get_policy_version, **app, VersionId="v9") == "NoSuchEntity"

    iam.tag_policy(**app, Tags=[{"Key": "b", "Value": "2"}])
    iam.untag_policy(**app, TagKeys=["a"])
    assert iam.list_policy_tags(**app)["Tags"] == [{"Key": "b", "Value": "2"}]
    changed = iam.get_policy(**app)["Policy"]
    assert (changed["PolicyId"], changed["Description"], changed["AttachmentCount"]) == (policy["PolicyId"], "The app", 3)
    assert iam.get_policy_version(**app, VersionId=changed["DefaultVersionId"])["PolicyVersion"]["Document"] == json.loads(PUT)
    assert code(iam.delete_policy, PolicyArn=FULL_ACCESS) == "InvalidInput"
    assert code(iam.create_policy_version, PolicyArn=READ_ACCESS, PolicyDocument=PUT, SetAsDefault=True) == "InvalidInput"


def test_nothing_with_dependents_is_deleted(iam):
    user, group, inline = {"UserName": "ada"}, {"GroupName": "staff"}, {"PolicyName": "inline"}
    iam.create_user(**user)
    iam.create_group(**group)
    policy = {"PolicyArn": iam.create_policy(PolicyName="app", PolicyDocument=GET)["Policy"]["Arn"]}
    deletions = {"user": (iam.delete_user, user), "group": (iam.delete_group, group), "policy": (iam.delete_policy, policy)}

    def assert_kept(*kinds):
        for call, arguments in (deletions[kind] for kind in kinds):
            assert code(call, **arguments) == "DeleteConflict"

    key = iam.create_access_key(**user)["AccessKey"]
    assert_kept("user")
    iam.delete_access_key(**user, AccessKeyId=key["AccessKeyId"])
    iam.add_user_to_group(**user, **group)
    assert_kept("user", "group")
    iam.remove_user_from_group(**user, **group)
    for kind, holder in (("user", user), ("group", group)):
        getattr(iam, f"attach_{kind}_policy")(**holder, **policy)
        assert_kept(kind, "policy")
        getattr(iam, f"detach_{kind}_policy")(**holder, **policy)
        getattr(iam, f"put_{kind}_policy")(**holder, **inline, PolicyDocument=GET)
        assert_kept(kind)
        getattr(iam, f"delete_{kind}_policy")(**holder, **inline)
    for call, arguments in deletions.values():
        assert [code(call, **arguments), code(call, **arguments)] == [None, "NoSuchEntity"]


def test_actions_and_their_required_members_agree_with_the_model_and_the_manual(iam):
    values = {"PolicyArn": f"{ARN}policy/none", "Status": "Active", "Tags": [], "TagKeys": []}
    model, implemented = iam.meta.service_model, set()
    for action in model.operation_names:
        call = getattr(iam, xform_name(action))
        if code(call) == "NotImplemented":
            continue
        implemented.add(action)
        required = {name: values.get(name, "none") for name in model.operation_model(action).input_shape.required_members}
        for name in required:
            others = {other: value for other, value in required.items() if other != name}
            assert error(call, **others)["Message"] == f"The request lacks the parameter {name}.", action
        refusal = error(call, **required)
        assert refusal.get("Code") != "NotImplemented" and "lacks the parameter" not in refusal.get("Message", ""), action
    table = (ROOT / "docs/reference/iam.md").read_text().partition("## Actions")[2].partition("\n## ")[0]
    assert implemented == set(re.findall(r"`(\w+)`", table))


@pytest.mark.cluster(nodes=3)
def test_changes_through_a_gateway_hold_everywhere_and_are_audited(site, iam):
    site.holdfast("audit", "enable")
    with site.gateway() as gateway:
        through = client(site, endpoint=gateway)
        key = user_with_key(through, "ada")
        through.attach_user_policy(UserName="ada", PolicyArn=READ_ACCESS)
        everywhere = [gateway, *site.cluster.s3_endpoints]
        assert [rights(site, key, endpoint) for endpoint in everywhere] == [{"get"}] * 4
        through.update_access_key(UserName="ada", AccessKeyId=key["AccessKeyId"], Status="Inactive")
        assert [rights(site, key, endpoint) for endpoint in everywhere] == [set()] * 4
        assert code(through.delete_user, UserName="ada") == "DeleteConflict"
        text = wait_for_status(lambda: site.holdfast("audit", "--json").stdout, lambda text: "DeleteConflict" in text)
    records = {record["operation"]: record for record in map(json.loads, text.splitlines())}
    attached = records["AttachUserPolicy"]
    assert (attached["subject"], attached["detail"]) == ("ada", f"PolicyArn {READ_ACCESS}")
    assert attached["principal"] == site.cluster.environment["AWS_ACCESS_KEY_ID"]
    assert records["CreateAccessKey"]["subject"] == key["AccessKeyId"] and key["SecretAccessKey"] not in text


SCRIPT = f"""
set -eu
policy={ARN}policy/readers
aws iam get-user --user-name app >&2 || aws iam create-user --user-name app >&2
aws iam get-group --group-name apps >&2 || aws iam create-group --group-name apps >&2
if aws iam get-policy --policy-arn $policy >&2; then
    aws iam create-policy-version --policy-arn $policy --policy-document '{GET}' --set-as-default >&2
else
    aws iam create-policy --policy-name readers --policy-document '{GET}' >&2
fi
aws iam attach-group-policy --group-name apps --policy-arn $policy
aws iam add-user-to-group --group-name apps --user-name app
aws iam put-user-policy --user-name app --policy-name uploads --policy-document '{PUT}'
for old in $(aws iam list-access-keys --user-name app --query 'AccessKeyMetadata[].AccessKeyId' --output text); do
    aws iam delete-access-key --user-name app --access-key-id $old
done
aws iam create-access-key --user-name app --query AccessKey --output json
"""


@pytest.mark.usefixtures("iam")
def test_a_script_of_the_command_line_runs_twice(site):
    environment = site.environment(
        PATH=f"{Path(sys.executable).parent}:{site.environment()['PATH']}",
        AWS_ENDPOINT_URL=site.cluster.s3_endpoints[0],
        AWS_DEFAULT_REGION="us-east-1",
        AWS_EC2_METADATA_DISABLED="true",
    )
    keys = [json.loads(subprocess.check_output(["sh", "-c", SCRIPT], env=environment, timeout=300)) for _ in range(2)]
    assert [rights(site, key) for key in keys] == [set(), {"get", "put"}]
