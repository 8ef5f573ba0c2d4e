"""Every answer of the S3 port spells its header names as AWS does.

All names were in lower case. samtools looks for `ETag:` in the answer to a part, so it could write no file.
"""

import base64
import hashlib
import http.client
import socket
from contextlib import closing
from urllib.parse import urlsplit

import botocore.session
import pytest
from botocore.auth import S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from fixtures.cluster import running
from fixtures.site import Site
from fixtures.stores import run

# What AWS sends beside the names in botocore's model. That has `accept-ranges`, unlike AWS's answers and MinIO's.
BEYOND_MODEL = """Accept-Ranges Allow Connection Date Retry-After Transfer-Encoding Vary Access-Control-Allow-Credentials
    Access-Control-Allow-Headers Access-Control-Allow-Methods Access-Control-Allow-Origin Access-Control-Expose-Headers
    Access-Control-Max-Age""".split()
ORIGIN = {"Origin": "https://app.example.org"}
WEBSITE = {"Host": "box.s3-website.localhost"}
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
CUSTOMER_KEY = {
    "x-amz-server-side-encryption-customer-algorithm": "AES256",
    "x-amz-server-side-encryption-customer-key": base64.b64encode(bytes(32)).decode(),
    "x-amz-server-side-encryption-customer-key-MD5": base64.b64encode(hashlib.md5(bytes(32)).digest()).decode(),
}
STORED = {"Cache-Control": "no-cache", "Content-Disposition": "inline", "Content-Encoding": "br", "Content-Language": "de"}
STORED |= {"Expires": "Thu, 01 Jan 2026 00:00:00 GMT", "x-amz-meta-my-city": "Rome"}


@pytest.fixture(scope="module")
def shared(binary, tmp_path_factory):
    directory = tmp_path_factory.mktemp("header-case")
    with running(binary, directory, nodes=1) as cluster:
        site, s3 = Site(binary, cluster, directory), cluster.s3()
        s3.create_bucket(Bucket="box")
        site.holdfast("bucket", "website", "box", "--public", "--yes")
        rule = {"AllowedOrigins": [ORIGIN["Origin"]], "AllowedMethods": ["GET"], "AllowedHeaders": ["*"], "ExposeHeaders": ["ETag"]}
        s3.put_bucket_cors(Bucket="box", CORSConfiguration={"CORSRules": [rule | {"MaxAgeSeconds": 60}]})
        yield site


@pytest.fixture(scope="module")
def spellings():
    model = botocore.session.get_session().get_service_model("s3")
    outputs = filter(None, (model.operation_model(name).output_shape for name in model.operation_names))
    members = (member.serialization for output in outputs for member in output.members.values())
    return {name.lower(): name for name in [*(one["name"] for one in members if one.get("location") == "header"), *BEYOND_MODEL]}


def ask(site, endpoint, method, target, headers=None, body=b"", service="s3"):
    request = AWSRequest(method, endpoint + target, headers, body)
    if service:
        key = Credentials(*(site.cluster.environment[name] for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")))
        (S3SigV4Auth if service == "s3" else SigV4Auth)(key, service, "us-east-1").add_auth(request)
    with closing(http.client.HTTPConnection(urlsplit(endpoint).netloc, timeout=60)) as connection:
        connection.request(method, target, body, dict(request.headers))
        answer = connection.getresponse()
        answer.read()
        return answer


def assert_spelt_as_by_aws(site, endpoint, spellings):
    def check(status, expected, *request, **options):
        answer = ask(site, endpoint, *request, **options)
        names = answer.headers.keys()
        assert answer.status == status, request
        assert names == [spellings.get(name.lower(), name.lower()) for name in names], request
        assert {"Date", *expected.split()} <= set(names), request
        return answer

    etag = check(200, "ETag Content-Length x-amz-request-id", "PUT", "/box/plain", body=b"plain").headers["ETag"]
    check(200, "ETag", "PUT", "/box/folder/index.html", STORED, b"page")
    check(200, "x-amz-server-side-encryption-customer-key-MD5", "PUT", "/box/secret", CUSTOMER_KEY, b"secret")
    for method in ("GET", "HEAD"):
        check(200, "Accept-Ranges Content-Length Content-Type ETag Last-Modified", method, "/box/plain")
        check(200, " ".join(STORED), method, "/box/folder/index.html")
        check(206, "Content-Range", method, "/box/plain", {"Range": "bytes=1-2"})
        check(304, "ETag Last-Modified", method, "/box/plain", {"If-None-Match": etag})
        check(404, "Content-Type", method, "/box/missing")
    check(416, "Content-Range", "GET", "/box/plain", {"Range": "bytes=9-"})
    check(403, "Content-Length", "GET", "/", service=None)
    check(200, "Content-Type Connection", "GET", "/box?list-type=2", {"Connection": "close"})
    check(200, "Content-Type", "PUT", "/box/copy", {"x-amz-copy-source": "box/plain"})
    check(204, "", "DELETE", "/box/copy")
    check(200, "Location", "PUT", "/made")
    check(204, "", "DELETE", "/made")
    preflight = ORIGIN | {"Access-Control-Request-Method": "GET", "Access-Control-Request-Headers": "range"}
    check(200, "Access-Control-Allow-Headers Access-Control-Max-Age Vary", "OPTIONS", "/box/plain", preflight, service=None)
    check(200, "Access-Control-Allow-Origin Access-Control-Expose-Headers ETag", "GET", "/box/plain", ORIGIN)
    check(200, "ETag Cache-Control", "GET", "/folder/", WEBSITE, service=None)
    check(302, "Location", "GET", "/folder", WEBSITE, service=None)
    check(404, "Content-Type", "GET", "/missing", WEBSITE, service=None)
    check(405, "Allow", "DELETE", "/plain", WEBSITE, service=None)
    check(200, "Content-Type Cache-Control", "POST", "/", FORM, b"Action=GetCallerIdentity&Version=2011-06-15", service="sts")
    check(200, "Content-Type", "POST", "/", FORM, b"Action=ListUsers&Version=2010-05-08", service="iam")
    check(200, "", "GET", "/minio/health/live", service=None)


def test_a_node_and_a_gateway_spell_as_aws(shared, spellings):
    shared.holdfast("cluster", "defaults", "--admin-apis", "on")
    assert_spelt_as_by_aws(shared, shared.cluster.s3_endpoints[0], spellings)
    with shared.gateway() as endpoint:
        assert_spelt_as_by_aws(shared, endpoint, spellings)


@pytest.mark.parametrize(
    ("sent", "status"),
    [(b"GET / HTTP/1.1\r\nno colon\r\n\r\n", 400), (b"GET / HTTP/1.1\r\n" + b"a: b\r\n" * 200 + b"\r\n", 431)],
    ids=["malformed", "too many headers"],
)
def test_the_refusal_of_an_unreadable_request_is_spelt_alike(shared, sent, status):
    address = urlsplit(shared.cluster.s3_endpoints[0])
    with socket.create_connection((address.hostname, address.port), timeout=60) as stream:
        stream.sendall(sent)
        answer = http.client.HTTPResponse(stream)
        answer.begin()
    assert answer.status == status
    assert {"Connection", "Content-Length"} <= set(answer.headers.keys()) <= {"Connection", "Content-Length", "Content-Type", "Date"}


def test_an_object_that_looks_like_a_refusal_keeps_its_bytes(shared):
    body = b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\netag: x\r\n\r\n"
    s3 = shared.s3()
    for size in (1, 20_000):
        s3.put_object(Bucket="box", Key="refusal", Body=body * size)
        assert s3.get_object(Bucket="box", Key="refusal")["Body"].read() == body * size


@pytest.mark.soak
@pytest.mark.needs("samtools")
def test_samtools_writes_and_reads_a_file(shared, work):
    read = "r1\t0\tchr1\t1\t60\t4M\t*\t0\t0\tACGT\tIIII\n"
    (work / "a.sam").write_text(f"@HD\tVN:1.6\n@SQ\tSN:chr1\tLN:100\n{read}")
    variables = {"HTS_S3_HOST": urlsplit(shared.cluster.s3_endpoints[0]).netloc, "HTS_S3_ADDRESS_STYLE": "path"}
    variables |= {name: shared.cluster.environment[name] for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")}
    run(["samtools", "view", "-b", "-o", "s3+http://box/a.bam", "a.sam"], work, **variables)
    assert run(["samtools", "view", "s3+http://box/a.bam"], work, **variables) == read
