"""Clients that MinIO serves and AWS does not, and the image's `mc` behind a proxy."""

import base64
import hashlib
import hmac
import json
import subprocess
import time
from email.utils import formatdate

import pytest
from application import fetch
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from fixtures.programs import ROOT
from fixtures.stores import bare_environment, run
from script_host import PASSWORD, ROOT_KEY, SERVER, USER, on_both, on_holdfast

PERL = """
    my $s3 = Net::Amazon::S3->new(
        aws_access_key_id => $ENV{KEY}, aws_secret_access_key => $ENV{SECRET}, host => $ENV{HOST}, secure => 0);
    my $bucket = $s3->add_bucket({bucket => 'perl'}) or die $s3->errstr;
    $bucket->add_key('a b/c+d', 'hello', {content_type => 'text/plain', 'x-amz-meta-by' => 'perl'}) or die $s3->errstr;
    my $got = $bucket->get_key('a b/c+d');
    print "$got->{value} $got->{'x-amz-meta-by'}\\n";
    for (@{$bucket->list_all->{keys}}) {
        print "$_->{key} $_->{size}\\n";
        $bucket->delete_key($_->{key}) or die $s3->errstr;
    }
    $bucket->delete_bucket or die $s3->errstr;
    print scalar @{$s3->buckets->{buckets}}, " buckets\\n";
"""


def by_version_2(url, method, target, body=None, secret=PASSWORD, age_s=0, date_header="Date", unsigned=None):
    """Sends a request whose `Authorization` has version 2."""
    date = formatdate(time.time() - age_s, usegmt=True)
    lines = [date] if date_header == "Date" else ["", f"x-amz-date:{date}"]
    mac = hmac.digest(secret.encode(), "\n".join([method, "", "", *lines, target]).encode(), "sha1")
    headers = {date_header: date, "Authorization": f"AWS {USER}:{base64.b64encode(mac).decode()}"}
    return fetch(method, url + target, body, headers | (unsigned or {}))


def without_payload_header(url, method, target, body=None, signed_body=b"", key=(USER, PASSWORD), unsigned=None):
    """Signs as curl 7 does: the hash of `--data`, or else that of an empty body, and no `x-amz-content-sha256`."""
    request = AWSRequest(method, url + target, data=signed_body)
    SigV4Auth(Credentials(*key), "s3", "us-east-1").add_auth(request)
    return fetch(method, url + target, body, dict(request.headers) | (unsigned or {}))


def assert_refused(answer, status, text):
    assert answer.status == status and text in answer.body.decode(), answer.body


@on_holdfast
def test_minio_mode_accepts_two_more_kinds_of_signature(host):
    """Debian 12's curl sends no `x-amz-content-sha256`, and Perl's Net::Amazon::S3 signs with version 2. Both got 400."""
    with host.serving(f"mkdir -p data/box; exec {SERVER}", ROOT_KEY) as store:
        url, s3 = store.url, store.s3()
        for send in (by_version_2, without_payload_header):
            body = send.__name__.encode()
            assert send(url, "PUT", "/box/k", body).status == 200
            assert send(url, "GET", "/box/k").body == body
            assert send(url, "PUT", "/box/copy", unsigned={"x-amz-copy-source": "box/k"}).status == 403
            assert (send(url, "PUT", "/other").status, send(url, "DELETE", "/other").status) == (200, 204)
            assert send(url, "GET", "/minio/admin/v3/list-users").status == 400

        assert by_version_2(url, "GET", "/box/k", date_header="x-amz-date").status == 200
        assert by_version_2(url, "GET", "/box?versioning").status == 200
        assert_refused(by_version_2(url, "GET", "/box/k", secret="wrong"), 403, "SignatureDoesNotMatch")
        assert_refused(by_version_2(url, "DELETE", "/box?encryption"), 403, "does not cover the parameter encryption")
        for date_header in ("Date", "x-amz-date"):
            assert_refused(by_version_2(url, "GET", "/box/k", age_s=3600, date_header=date_header), 403, "RequestTimeTooSkewed")
        assert_refused(fetch("GET", f"{url}/box/k", headers={"Authorization": f"AWS {USER}:c2ln"}), 403, "x-amz-date or Date")
        assert_refused(fetch("GET", f"{url}/box/k", headers={"Authorization": f"AWS {USER}"}), 400, "KEY:SIGNATURE")
        assert_refused(without_payload_header(url, "GET", "/box/k", key=(USER, "wrong")), 403, "SignatureDoesNotMatch")
        assert_refused(without_payload_header(url, "PUT", "/box/k", b"data", signed_body=b"data"), 403, "UNSIGNED-PAYLOAD")
        wrong_md5 = {"Content-MD5": base64.b64encode(hashlib.md5(b"other").digest()).decode()}
        assert_refused(without_payload_header(url, "PUT", "/box/k", b"data", unsigned=wrong_md5), 400, "BadDigest")

        denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::box/*"}
        denial["Condition"] = {"StringEquals": {"s3:x-amz-content-sha256": "UNSIGNED-PAYLOAD"}}
        s3.put_bucket_policy(Bucket="box", Policy=json.dumps({"Version": "2012-10-17", "Statement": [denial]}))
        s3.put_object(Bucket="box", Key="k", Body=b"signed")
        for send in (by_version_2, without_payload_header):
            assert_refused(send(url, "PUT", "/box/k", b"unsigned"), 403, "AccessDenied")


@pytest.mark.soak
@on_holdfast
def test_version_2_can_be_turned_off(host):
    with host.serving(SERVER, ROOT_KEY | {"HOLDFAST_PRESIGNED_V2": "false"}) as store:
        assert_refused(by_version_2(store.url, "GET", "/"), 400, "AWS4-HMAC-SHA256")


@pytest.mark.soak
@pytest.mark.cluster(nodes=1)
def test_other_servers_refuse_both_and_say_what_to_do(cluster):
    url = cluster.s3_endpoints[0]
    assert_refused(by_version_2(url, "GET", "/"), 400, "AWS4-HMAC-SHA256")
    assert_refused(without_payload_header(url, "GET", "/"), 400, "x-amz-content-sha256: UNSIGNED-PAYLOAD")


@on_both
@pytest.mark.needs("curl")
def test_curl_signs_a_put_and_a_get(host):
    data = "0123456789" * 200_000
    (host.directory / "file").write_text(data)
    with host.serving(SERVER, ROOT_KEY) as store:
        curl = ["curl", "-sS", "--fail-with-body", "--aws-sigv4", "aws:amz:us-east-1:s3", "-u", f"{USER}:{PASSWORD}"]
        run([*curl, "-X", "PUT", f"{store.url}/box"], host.directory)
        run([*curl, "-T", "file", f"{store.url}/box/k"], host.directory)
        assert run([*curl, f"{store.url}/box/k"], host.directory) == data
        run([*curl, "-X", "DELETE", f"{store.url}/box/k"], host.directory)
        assert "<Key>" not in run([*curl, f"{store.url}/box"], host.directory)


@on_both
@pytest.mark.needs("perl")
def test_net_amazon_s3_works_with_its_defaults(host):
    if subprocess.run(["perl", "-MNet::Amazon::S3", "-e", "1"], capture_output=True).returncode != 0:
        pytest.skip("Net::Amazon::S3 is missing: apt-get install libnet-amazon-s3-perl")
    with host.serving(SERVER, ROOT_KEY):
        printed = run(["perl", "-MNet::Amazon::S3", "-e", PERL], host.directory, KEY=USER, SECRET=PASSWORD, HOST=f"127.0.0.1:{host.port}")
        assert printed == "hello perl\na b/c+d 5\n0 buckets\n"


@on_both
@pytest.mark.needs("davix-put")
def test_davix_works_with_its_defaults(host):
    (host.directory / "file").write_text("hello")
    with host.serving(SERVER, ROOT_KEY) as store:
        store.s3().create_bucket(Bucket="box")
        options, url = ["--s3accesskey", USER, "--s3secretkey", PASSWORD, "--s3alternate"], f"s3://127.0.0.1:{host.port}/box/k"
        for region in ([], ["--s3region", "us-east-1"]):
            run(["davix-put", *options, *region, "file", url], host.directory)
            assert run(["davix-get", *options, *region, url], host.directory) == "hello"
            run(["davix-rm", *options, *region, url], host.directory)


@on_holdfast
@pytest.mark.needs("curl")
def test_the_images_mc_takes_no_proxy_to_loopback(host, binary):
    """Docker can give `http_proxy` to all containers. `mc ready local` then asked the proxy for `localhost`, and never ended."""
    (host.directory / "bin/holdfast").symlink_to(binary)
    with host.serving(SERVER, ROOT_KEY) as store:

        def mc(*words, **variables):
            environment = bare_environment(host.directory, **host.variables, **ROOT_KEY, **variables)
            environment |= {"MINIO_API_PORT_NUMBER": str(host.port), "MC_CONFIG_DIR": "mc"}
            command = ["bash", ROOT / "deploy/minio/mc", *words]
            return subprocess.run(command, cwd=host.directory, env=environment, capture_output=True, text=True, timeout=20)

        # The console's port stands in for a proxy that cannot reach the store.
        proxy = f"http://127.0.0.1:{host.port + 1}"
        for words in ("ready local", "ping --count 1 local", f"alias set own {store.url} {USER} {PASSWORD}", "mb own/box", "ls local"):
            done = mc(*words.split(), http_proxy=proxy, ALL_PROXY=proxy, no_proxy="example.org")
            assert done.returncode == 0, done.stderr
        assert done.stdout == "box/\n"
        (host.directory / "file").write_text("hello")
        assert mc("cp", "file", "local/box", http_proxy=proxy).returncode == 0
        # Any other host is still asked through the proxy, for which the store stands in.
        assert mc("ping", "--count", "1", "far", MC_HOST_far="http://a:b@localhost.invalid", http_proxy=store.url).returncode == 0
