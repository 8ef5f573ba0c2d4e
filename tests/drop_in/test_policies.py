"""Policies that applications send to MinIO with its root key."""

import json

import boto3
import pytest
from application import fetch
from botocore.config import Config
from fixtures.cluster import until
from identity.minio_clients import document, is_allowed
from script_host import PASSWORD, ROOT_KEY, SERVER, USER, on_both

OBJECTS = ["arn:aws:s3:::data/*"]


@on_both
def test_a_session_policy_of_the_root_is_in_minios_dialect(host):
    """`data/*` covers the bucket in MinIO. In Holdfast the temporary key could list it, and set its policy."""
    policy = document(("Allow", ["s3:*"], ["arn:aws:s3:::*"]), ("Deny", ["s3:*"], OBJECTS))
    with host.serving(SERVER, ROOT_KEY) as store:
        options = {"region_name": "us-east-1", "endpoint_url": store.url, "config": Config(retries={"total_max_attempts": 1}, proxies={})}
        sts = boto3.client("sts", aws_access_key_id=USER, aws_secret_access_key=PASSWORD, **options)
        key = sts.assume_role(RoleArn="arn:xxx:xxx:xxx:xxxx", RoleSessionName="job", Policy=json.dumps(policy))["Credentials"]
        options |= {"aws_access_key_id": key["AccessKeyId"], "aws_secret_access_key": key["SecretAccessKey"]}
        s3 = boto3.client("s3", aws_session_token=key["SessionToken"], **options)
        for bucket in ("data", "other"):
            store.s3().create_bucket(Bucket=bucket)
            assert is_allowed(s3.list_objects_v2, Bucket=bucket) == is_allowed(s3.delete_bucket_policy, Bucket=bucket) == (bucket != "data")


@pytest.mark.soak
@pytest.mark.parametrize("host", ["holdfast"], indirect=True)
def test_the_log_says_how_a_policy_against_hotlinking_spares_the_keys(host):
    """MinIO applies a bucket's Deny only to unsigned requests. Here all applications got 403, and nothing said why."""
    policy = document(("Allow", ["s3:GetObject"], OBJECTS), ("Deny", ["s3:GetObject"], OBJECTS))
    for statement in policy["Statement"]:
        statement["Principal"] = "*"
    conditions = policy["Statement"][1]["Condition"] = {"StringNotLike": {"aws:Referer": "https://example.org/*"}}
    with host.serving(SERVER, ROOT_KEY) as store:
        s3, advice = store.s3(), "add the condition StringEquals aws:PrincipalType Anonymous"
        s3.create_bucket(Bucket="data")
        s3.put_object(Bucket="data", Key="logo")
        s3.put_bucket_policy(Bucket="data", Policy=json.dumps(policy))
        assert not is_allowed(s3.get_object, Bucket="data", Key="logo")
        until(lambda: advice in host.log.read_text(), within_s=20)

        conditions["StringEquals"] = {"aws:PrincipalType": "Anonymous"}
        s3.put_bucket_policy(Bucket="data", Policy=json.dumps(policy))
        assert is_allowed(s3.get_object, Bucket="data", Key="logo")
        statuses = [fetch("GET", f"{store.url}/data/logo", headers={"Referer": f"https://example.{it}/"}).status for it in ("org", "com")]
        assert statuses == [200, 403]
    assert host.log.read_text().count(advice) == 1
