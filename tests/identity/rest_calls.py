"""What the tests of REST and of roles share: requests with any key, and documents of policies."""

import json

import boto3
import requests
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials


def policy(effect, action, *resources):
    statement = {"Effect": effect, "Action": [action], "Resource": resources or ["*"]}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def credentials_of(key):
    return Credentials(key["access_key_id"], key["secret_access_key"], key.get("session_token"))


def client_of(site, key, service="s3", endpoint=None):
    return boto3.client(
        service,
        endpoint_url=endpoint or site.cluster.s3_endpoints[-1],
        aws_access_key_id=key["access_key_id"],
        aws_secret_access_key=key["secret_access_key"],
        aws_session_token=key.get("session_token"),
        region_name="us-east-1",
        config=Config(retries={"total_max_attempts": 1}, s3={"addressing_style": "path"}, proxies={}),
    )


def send(site, key, method, path, document=None, endpoint=None):
    """A REST request that is signed with this key, or for `None` has the admin token."""
    body = b"" if document is None else json.dumps(document).encode()
    request = AWSRequest(method, f"{endpoint or site.cluster.rest_endpoints[0]}/v1/{path}", data=body)
    if key:
        S3SigV4Auth(credentials_of(key), "s3", "us-east-1").add_auth(request)
    else:
        request.headers["Authorization"] = f"Bearer {site.cluster.environment['HOLDFAST_ADMIN_TOKEN']}"
    return requests.request(method, request.url, data=body, headers=dict(request.headers), timeout=60)


def status_at(endpoint, key, method, path):
    """The status of a signed request to any port. It costs a tenth of a new boto3 client."""
    request = AWSRequest(method, endpoint + path, data=b"")
    S3SigV4Auth(credentials_of(key), "s3", "us-east-1").add_auth(request)
    return requests.request(method, request.url, headers=dict(request.headers), timeout=60, allow_redirects=False).status_code


def answer_of(site, node, method, path, document=None):
    """The status and the document with which this node answers the admin token's request."""
    body = None if document is None else json.dumps(document).encode()
    with site.request(method, f"/v1/{path}", body, node, **{"Content-Type": "application/json"}) as answer:
        return answer.status, json.load(answer)


def temporary_key(endpoint, parent, role=None, **more):
    """A key from STS, with the rights of this role or else of its parent."""
    sts = client_of(None, parent, "sts", endpoint)
    got = sts.assume_role(RoleArn=role or "arn:xxx:xxx:xxx:xxxx", RoleSessionName="test", **more)["Credentials"]
    return {"access_key_id": got["AccessKeyId"], "secret_access_key": got["SecretAccessKey"], "session_token": got["SessionToken"]}


def refusal(site, method, path, document=None):
    """The status and the error code with which the admin token's request is answered."""
    answer = send(site, None, method, path, document)
    return answer.status_code, answer.json().get("error")


def fill_photos(site):
    s3 = site.s3()
    s3.create_bucket(Bucket="photos")
    for name in ("cat", "secret"):
        s3.put_object(Bucket="photos", Key=name, Body=b"kelp")


def rights(site, key, endpoint=None):
    """Which of these a key may do in the bucket photos: get `cat`, get `secret`, and put."""
    s3, allowed = client_of(site, key, endpoint=endpoint), []
    for right, call, name in (("get", s3.get_object, "cat"), ("secret", s3.get_object, "secret"), ("put", s3.put_object, "new")):
        try:
            call(Bucket="photos", Key=name)
            allowed.append(right)
        except s3.exceptions.ClientError as error:
            assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, error.response
    return " ".join(allowed)


def set_policy(site, name, text, **more):
    return site.rest("PUT", f"/v1/policies/{name}", {"allows": {"policy": text}, **more})["policies"][0]


def new_user(site, name, **settings):
    """Creates a user, and returns a key of it."""
    site.rest("PUT", f"/v1/users/{name}", settings)
    return site.rest("POST", "/v1/keys", {"user": name})


NO_SECRET = policy("Deny", "s3:GetObject", "arn:aws:s3:::photos/secret")
