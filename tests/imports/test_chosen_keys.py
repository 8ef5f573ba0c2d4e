"""Keys with a chosen id and secret, a boundary or an expiry work through every front end, on nodes and on a gateway."""

import json
from contextlib import suppress
from datetime import UTC, datetime, timedelta

import boto3
import pytest
import requests
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from fixtures import stores
from fixtures.cluster import until

ID, SECRET = "ann+s3@example.org", "a b c d/"
pytestmark = pytest.mark.soak


def allowing(*actions):
    statement = {"Effect": "Allow", "Action": [f"s3:{action}" for action in actions], "Resource": "*"}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def create(cluster, rest=None, **fields):
    headers = {"authorization": f"Bearer {cluster.environment['HOLDFAST_ADMIN_TOKEN']}"}
    return requests.post(f"{rest or cluster.rest_endpoints[0]}/v1/keys", json=fields, headers=headers)


def client(service, url, key=(ID, SECRET), version="s3v4"):
    config = Config(signature_version=version, retries={"total_max_attempts": 1}, s3={"addressing_style": "path"}, proxies={})
    return boto3.Session(*key, region_name="us-east-1").client(service, endpoint_url=url, config=config)


def temporary_key(answer):
    return [answer["Credentials"][name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")]


def status_of(call, **arguments):
    try:
        return call(Bucket="box", Key="file", **arguments)["ResponseMetadata"]["HTTPStatusCode"]
    except ClientError as error:
        return error.response["ResponseMetadata"]["HTTPStatusCode"]


def signed_rest(method, url):
    request = AWSRequest(method, url)
    S3SigV4Auth(Credentials(ID, SECRET), "s3", "us-east-1").add_auth(request)
    return requests.request(method, url, headers=dict(request.headers))


@pytest.fixture
def gateway(binary, cluster, work):
    """The URLs of its S3 and REST. Each node takes ten ports, and those after them are free."""
    port = cluster.port_base + 10 * len(cluster.s3_endpoints)
    command = [binary, "gateway", f"--via=127.0.0.1:{cluster.port_base + 2}", f"--token-file={cluster.data}/node-0/data/gateway-token"]
    command += [f"--s3-bind=127.0.0.1:{port}", f"--rest-bind=127.0.0.1:{port + 1}"]

    def is_ready():
        with suppress(requests.ConnectionError):
            return requests.get(f"http://127.0.0.1:{port}/minio/health/ready").ok
        return False

    with stores.serving(command, work, HOLDFAST_ADMIN_TOKEN=cluster.environment["HOLDFAST_ADMIN_TOKEN"]) as wait_for:
        wait_for(is_ready)
        yield f"http://127.0.0.1:{port}", f"http://127.0.0.1:{port + 1}"


def test_a_boundary_binds_a_chosen_key_and_all_that_derives_from_it(cluster, gateway, holdfast):
    cluster.s3().create_bucket(Bucket="box")
    cluster.s3().put_object(Bucket="box", Key="file", Body=b"x")
    servers = [gateway, (cluster.s3_endpoints[-1], cluster.rest_endpoints[-1])]
    # No server may remember that the id was unknown.
    assert [status_of(client("s3", s3).get_object) for s3, _ in servers] == [403, 403]
    limits = {"policy": allowing("*"), "boundary": allowing("GetObject", "PutObject")}
    assert create(cluster, gateway[1], access_key_id=ID, secret_access_key=SECRET, **limits).status_code == 201
    assert [status_of(client("s3", s3).get_object) for s3, _ in servers] == [200, 200]
    holdfast("role", "set", "all", "--rights", "admin", "--trust", f"key:{ID}")
    for s3, rest in servers:
        sts = client("sts", s3, version="v4")
        role = sts.assume_role(RoleArn="arn:aws:iam:::role/all", RoleSessionName="test")
        clients = [client("s3", s3)]
        clients += [client("s3", s3, temporary_key(answer)) for answer in (sts.get_session_token(), role)]
        for one in clients:
            assert (status_of(one.get_object), status_of(one.delete_object)) == (200, 403)
        # SigV2 is accepted only in URLs and forms.
        for one in [*clients, client("s3", s3, version="s3")]:
            assert requests.get(one.generate_presigned_url("get_object", {"Bucket": "box", "Key": "file"})).content == b"x"
            form = one.generate_presigned_post("box", "form")
            assert requests.post(form["url"], data=form["fields"], files={"file": b"x"}).status_code == 204
        url = f"{rest}/v1/buckets/box/objects/file"
        assert (signed_rest("GET", url).status_code, signed_rest("DELETE", url).status_code) == (200, 403)
        with requests.Session() as console:
            console.headers["holdfast-console"] = "1"
            assert console.post(f"{rest}/console/session", json={"access_key_id": ID, "secret_access_key": SECRET}).ok
            assert (console.get(url).status_code, console.delete(url).status_code) == (200, 403)


def test_an_expired_key_ends_with_its_links_and_temporary_keys(cluster, holdfast):
    cluster.s3().create_bucket(Bucket="box")
    cluster.s3().put_object(Bucket="box", Key="file", Body=b"x")
    s3, sts = client("s3", cluster.s3_endpoints[0]), client("sts", cluster.s3_endpoints[0], version="v4")
    expires = (datetime.now(UTC) + timedelta(seconds=10)).strftime("%Y-%m-%dT%H:%M:%SZ")
    assert create(cluster, access_key_id=ID, secret_access_key=SECRET, expires=expires).status_code == 201
    temporary = client("s3", cluster.s3_endpoints[0], temporary_key(sts.get_session_token()))
    cluster.environment |= {"AWS_ACCESS_KEY_ID": ID, "AWS_SECRET_ACCESS_KEY": SECRET}
    link = holdfast("share", "hf://box/file").stdout.strip()
    assert (status_of(temporary.get_object), requests.get(link).status_code) == (200, 200)
    assert "enabled, expires" in holdfast("key", "list").stdout
    until(lambda: status_of(s3.get_object) == 403)
    assert (status_of(temporary.get_object), requests.get(link).status_code) == (403, 403)
    assert "expired" in holdfast("key", "list").stdout
    holdfast("key", "rights", ID, "--rights", "read")
    assert status_of(s3.get_object) == 403


def test_only_the_removal_of_a_policy_removes_boundary_and_expiry(cluster, holdfast):
    limits = {"policy": allowing("*"), "boundary": allowing("GetObject"), "expires": "2099-01-01T00:00:00Z"}
    assert create(cluster, access_key_id=ID, **limits).status_code == 201
    before, replaced, removed = (
        json.loads(holdfast("key", "rights", ID, "--json", *flags).stdout) for flags in [(), ("--rights", "read"), ("--all",)]
    )
    assert replaced["policy"] != before["policy"]
    assert (replaced["boundary"], replaced["expires"]) == (before["boundary"], before["expires"])
    assert removed == {"access_key_id": ID, "policy": None}


def test_no_id_is_used_twice_or_names_another_principal(cluster, holdfast, work):
    (work / "secret").write_bytes(f"\ufeff{SECRET}\r\n".encode())
    assert holdfast("key", "create", "--id", "bob", "--secret-file", "secret").stdout == "export AWS_ACCESS_KEY_ID=bob\n"
    assert client("s3", cluster.s3_endpoints[-1], ("bob", SECRET)).list_buckets()["Buckets"] == []
    holdfast("key", "create", "--id", "gone")
    holdfast("key", "delete", "gone")
    holdfast("key", "create", "--user", "red")
    for taken in ("bob", "gone", "red", cluster.environment["AWS_ACCESS_KEY_ID"]):
        assert create(cluster, access_key_id=taken, secret_access_key=SECRET).status_code == 409, taken
    for invalid in ("ab", "admin", "anonymous", "role/bob", "link~bob", "corp:bob", "b*b", "ASIA0123456789ABCDEF"):
        assert create(cluster, access_key_id=invalid).status_code == 400, invalid
    for invalid in ("1234567", "\0fingerprint:00", "x" * 513):
        assert create(cluster, secret_access_key=invalid).status_code == 400
