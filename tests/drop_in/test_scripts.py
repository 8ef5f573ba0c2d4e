"""Set-ups that start the program `minio` from a script.

Each runs against real MinIO and against Holdfast under that name, with the same assertions, so their outcomes are equal.
"""

import base64
import json

import pytest
from application import STARTS, assert_keeps_objects, bucket_names, fetch, preflight
from clients.receiver import Receiver
from fixtures.cluster import until
from fixtures.comparison import refusal
from fixtures.stores import run
from script_host import ADDRESSES, ORIGIN, PASSWORD, ROOT_KEY, SERVER, USER, guard, on_both


def ensure_bucket(s3, bucket, **arguments):
    if bucket not in bucket_names(s3):
        s3.create_bucket(Bucket=bucket, **arguments)


@guard
def test_buckets_by_mkdir_and_the_older_variables(host):
    variables = {"MINIO_ACCESS_KEY": USER, "MINIO_SECRET_KEY": PASSWORD}
    for start in STARTS:
        with host.serving(f"mkdir -p data/logs data/rules; exec {SERVER}", variables) as store:
            s3 = store.s3()
            assert bucket_names(s3) == ["logs", "rules"]
            assert_keeps_objects(s3, "logs", start)
            assert fetch("GET", f"{store.url}/minio/health/live").status == 200
            assert fetch("GET", f"{store.url}/logs/kept/1").status == 403


@on_both
def test_a_script_of_mc_makes_buckets_public(host):
    script = """
        mc ready store
        mc mb --ignore-existing store/private store/assets store/inbox
        mc anonymous set download store/assets
        mc anonymous set public store/inbox
    """
    for start in STARTS:
        with host.serving(SERVER, ROOT_KEY) as store:
            host.initialise(script)
            statuses = {}
            for bucket in bucket_names(store.s3()):
                assert_keeps_objects(store.s3(), bucket, start)
                url = f"{store.url}/{bucket}"
                requests = [("GET", f"{url}/kept/1"), ("GET", url), ("PUT", f"{url}/unsigned", b"x"), ("DELETE", f"{url}/unsigned")]
                statuses[bucket] = [fetch(*request).status for request in requests]
            assert statuses == {"private": [403, 403, 403, 403], "assets": [200, 200, 403, 403], "inbox": [200, 200, 200, 204]}


@on_both
def test_a_web_page_uploads_without_any_cors_rule(host):
    for start in STARTS:
        with host.serving(SERVER, ROOT_KEY | {"MINIO_BROWSER": "off"}) as store:
            s3 = store.s3()
            ensure_bucket(s3, "uploads")
            link = s3.generate_presigned_url("put_object", {"Bucket": "uploads", "Key": "avatar"})
            assert preflight(link, ORIGIN) in (ORIGIN, "*")
            answer = fetch("PUT", link, b"picture", {"Origin": ORIGIN})
            assert answer.status == 200 and answer.getheader("Access-Control-Allow-Origin") in (ORIGIN, "*")
            assert "etag" in answer.getheader("Access-Control-Expose-Headers").lower().replace(" ", "").split(",")
            assert_keeps_objects(s3, "uploads", start)


@on_both
def test_an_application_that_was_written_for_aws(host):
    """Its region, ACLs and storage class are accepted without effect, and its keys begin with a slash."""
    for start in STARTS:
        with host.serving(SERVER, ROOT_KEY) as store:
            store.region = "ap-south-1"
            s3 = store.s3()
            ensure_bucket(s3, "media", ACL="public-read", CreateBucketConfiguration={"LocationConstraint": store.region})
            assert_keeps_objects(s3, "media", start, ACL="public-read", StorageClass="REDUCED_REDUNDANCY")
            assert fetch("GET", f"{store.url}/media/kept/1").status == 403
            s3.put_object(Bucket="media", Key=f"/rooted/{start}", Body=b"kelp")
            assert s3.get_object(Bucket="media", Key=f"rooted/{start}")["Body"].read() == b"kelp"


@on_both
def test_a_site_with_a_region_a_domain_and_a_list_of_origins(host):
    variables = {"MINIO_VOLUMES": "data", "MINIO_SITE_REGION": "eu-west-3", "MINIO_DOMAIN": "s3.example.org"}
    variables["MINIO_API_CORS_ALLOW_ORIGIN"] = f"{ORIGIN},https://admin.example.org"
    for start in STARTS:
        with host.serving(f"minio server {ADDRESSES}", ROOT_KEY | variables) as store:
            host.initialise("mc mb --ignore-existing store/site; mc anonymous set download store/site")
            store.region = "eu-west-3"
            s3 = store.s3()
            assert s3.get_bucket_location(Bucket="site")["LocationConstraint"] == "eu-west-3"
            assert_keeps_objects(s3, "site", start)
            assert fetch("GET", f"{store.url}/kept/1", headers={"Host": f"site.s3.example.org:{host.port}"}).body == b"\1" * 100
            assert [preflight(f"{store.url}/site/new", origin) for origin in (ORIGIN, "https://other.example.org")] == [ORIGIN, None]


@on_both
def test_a_webhook_from_variables(host, request):
    receiver = Receiver()
    request.addfinalizer(receiver.stop)
    webhook = {"ENABLE": "on", "ENDPOINT": receiver.url, "AUTH_TOKEN": "a-token"}
    variables = {f"MINIO_NOTIFY_WEBHOOK_{name}_APP": value for name, value in webhook.items()}
    script = "mc mb --ignore-existing store/scans; mc event add --ignore-existing store/scans arn:minio:sqs::APP:webhook --event put"
    for start in STARTS:
        with host.serving(SERVER, ROOT_KEY | variables) as store:
            host.initialise(script)
            key = f"scan-{start}"
            etag = store.s3().put_object(Bucket="scans", Key=key, Body=b"kelp", ContentType="image/png", Metadata={"owner": "ada"})["ETag"]
            until(lambda key=key: ("s3:ObjectCreated:Put", key) in receiver.events())
            record = next(record for record in receiver.records if record["s3"]["object"]["key"] == key)
            told = record["s3"]["object"]
            assert record["s3"]["bucket"]["name"] == "scans"
            assert (told["size"], told["eTag"], told["contentType"]) == (4, etag.strip('"'), "image/png")
            assert told["userMetadata"]["X-Amz-Meta-Owner"] == "ada"
            assert "Bearer a-token" in receiver.authorizations


@on_both
def test_encryption_with_a_static_key(host):
    variables = {"MINIO_KMS_SECRET_KEY": f"app-key:{base64.b64encode(bytes(range(32))).decode()}"}
    for start in STARTS:
        with host.serving(SERVER, ROOT_KEY | variables) as store:
            host.initialise("mc mb --ignore-existing store/by-default store/by-name; mc encrypt set sse-s3 store/by-default")
            s3 = store.s3()
            assert_keeps_objects(s3, "by-default", start)
            assert_keeps_objects(s3, "by-name", start, ServerSideEncryption="aws:kms", SSEKMSKeyId="app-key")
            by_default, by_name = (s3.head_object(Bucket=bucket, Key="kept/1") for bucket in ("by-default", "by-name"))
            assert (by_default["ServerSideEncryption"], by_name["ServerSideEncryption"]) == ("AES256", "aws:kms")
            assert by_name["SSEKMSKeyId"].endswith("app-key")


@on_both
@pytest.mark.needs("openssl")
def test_tls_from_a_directory_of_certificates(host):
    script = f"""
        mkdir -p certs data/secure
        test -e certs/public.crt || openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=store -addext subjectAltName=IP:127.0.0.1 \
            -keyout certs/private.key -out certs/public.crt
        exec {SERVER} --certs-dir certs
    """
    for start in STARTS:
        with host.serving(script, ROOT_KEY, scheme="https") as store:
            assert fetch("GET", f"{store.url}/minio/health/ready", ca_file=store.ca_file).status == 200
            assert_keeps_objects(store.s3(), "secure", start)


@on_both
def test_four_directories(host):
    for start in STARTS:
        # Without MINIO_CI_CD, MinIO refuses directories of the system's disk.
        with host.serving(f"minio server 'disk{{1...4}}' {ADDRESSES}", ROOT_KEY | {"MINIO_CI_CD": "1"}) as store:
            ensure_bucket(store.s3(), "spread")
            assert_keeps_objects(store.s3(), "spread", start, size=2 << 20)
            assert all(any((host.directory / f"disk{number}").iterdir()) for number in range(1, 5))


@on_both
def test_a_mail_address_as_the_user_and_a_password_that_changes(host):
    user, passwords = "admin@example.org", {1: "the first pass phrase", 2: "the second pass phrase"}
    for start in STARTS:
        variables = {"MINIO_ROOT_USER": user, "MINIO_ROOT_PASSWORD": passwords[start]}
        with host.serving(SERVER, variables, key=(user, passwords[start])) as store:
            ensure_bucket(store.s3(), "notes")
            assert_keeps_objects(store.s3(), "notes", start)
            assert refusal(store.s3(secret_key=passwords[3 - start]).list_buckets) == (403, "SignatureDoesNotMatch")


@pytest.mark.soak
@pytest.mark.parametrize("host", ["holdfast"], indirect=True)
def test_an_import_that_fails_late_stops_no_client_and_brings_no_bucket_back(host, binary):
    """The server once exited with its import, after it had acknowledged writes. Its next start imported deleted buckets again."""
    files = {".minio.sys/format.json": json.dumps({"version": "1", "format": "fs", "id": "old", "fs": {"version": "2"}})}
    files |= {"sound/a": "one", "troubled/a": "one"}
    # Only the copy shows that these bodies differ from their ETags, and they are too many for a finish.
    for number in range(21):
        files[f"troubled/{number}"] = "changed"
        files[f".minio.sys/buckets/troubled/{number}/fs.json"] = json.dumps({"version": "1.0.2", "meta": {"etag": "1" * 32}})
    for name, text in files.items():
        (host.directory / "data" / name).parent.mkdir(parents=True, exist_ok=True)
        (host.directory / "data" / name).write_text(text)
    (host.directory / "data/gone").mkdir()

    def holdfast(*arguments):
        return run([binary, *arguments], host.directory, HOLDFAST_DATA="data")

    def assert_serves(s3, start):
        assert all(s3.get_object(Bucket=bucket, Key="a")["Body"].read() == b"one" for bucket in ("sound", "troubled"))
        assert_keeps_objects(s3, "troubled", start)

    with host.serving(SERVER, ROOT_KEY | {"HOLDFAST_IMPORT_MINIO": "yes"}) as store:
        until(lambda: "This server goes on serving" in host.log.read_text(), 120)
        assert_serves(store.s3(), start=1)
        assert "see the server's log" in holdfast("cluster", "status", "--details")
        assert refusal(store.s3().delete_bucket, Bucket="gone") == (400, "InvalidRequest")
        holdfast("import", "finish", "--abandon", "--bucket", "gone", "--yes")
        store.s3().delete_bucket(Bucket="gone")
    with host.serving(SERVER, ROOT_KEY | {"HOLDFAST_IMPORT_LEAVE_OUT": "damaged"}) as store:
        until(lambda: "That of gone had ended before" in host.log.read_text(), 120)
        assert bucket_names(store.s3()) == ["sound", "troubled"]
        assert_serves(store.s3(), start=2)
        assert "is complete" not in host.log.read_text() and "see the server's log" not in holdfast("cluster", "status", "--details")


@pytest.mark.soak
@pytest.mark.parametrize("host", ["minio"], indirect=True)
def test_users_and_groups_come_along_at_the_start_and_a_later_one_undoes_no_change(host, binary):
    with host.serving(SERVER, ROOT_KEY) as store:
        store.s3().create_bucket(Bucket="app")
        store.s3().put_object(Bucket="app", Key="a", Body=b"one")
        host.initialise(f"""
            mc admin user add store ann {PASSWORD}
            mc admin group add store staff ann
            mc admin policy attach store readonly --group staff""")
    (host.directory / "bin/minio").unlink()
    (host.directory / "bin/minio").symlink_to(binary)
    importing = ROOT_KEY | {"HOLDFAST_IMPORT_MINIO": "yes"}
    with host.serving(SERVER, importing) as store:
        ann = store.s3("ann", PASSWORD)
        assert ann.get_object(Bucket="app", Key="a")["Body"].read() == b"one"
        assert refusal(ann.put_object, Bucket="app", Key="b") == (403, "AccessDenied")
        until(lambda: "is complete" in host.log.read_text(), 120)
        host.initialise("mc admin policy detach store readonly --group staff")
    with host.serving(SERVER, importing) as store:
        assert refusal(store.s3("ann", PASSWORD).get_object, Bucket="app", Key="a") == (403, "AccessDenied")
