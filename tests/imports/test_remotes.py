"""`holdfast remote`, and `cp` and `sync` with other stores."""

import json
import random

import pytest
from fixtures.cluster import reserved_ports
from fixtures.faulty_proxy import Proxy, error

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]

MIB = 1 << 20
HEADERS = {"ContentType": "text/x-kelp", "CacheControl": "max-age=5", "Metadata": {"colour": "deep green"}}
TAGS = [{"Key": "a b", "Value": "c+d=e/f"}]
ODD_KEY = "odd/a b+c%20&ü=?#.txt"


def noise(length):
    return random.Random(length).randbytes(length)


def fill(s3, bucket, has_tags):
    """Stores objects of each shape, and returns their bodies by key."""
    about = HEADERS | ({"Tagging": "a%20b=c%2Bd%3De%2Ff"} if has_tags else {})
    bodies = {"empty": b"", ODD_KEY: b"odd", "one-piece": noise(9 * MIB)}
    s3.create_bucket(Bucket=bucket)
    for key, body in bodies.items():
        s3.put_object(Bucket=bucket, Key=key, Body=body, **about)
    parts, at = [noise(6 * MIB), noise(6 * MIB)[::-1], b"end"], {"Bucket": bucket, "Key": "in-parts"}
    at["UploadId"] = s3.create_multipart_upload(**at, **about)["UploadId"]
    done = [{"PartNumber": n, "ETag": s3.upload_part(**at, PartNumber=n, Body=part)["ETag"]} for n, part in enumerate(parts, 1)]
    s3.complete_multipart_upload(**at, MultipartUpload={"Parts": done})
    return bodies | {"in-parts": b"".join(parts)}


def keys_of(s3, bucket):
    return {entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", [])}


def summary(done):
    return json.loads(done.stdout.splitlines()[-1])["summary"]


@pytest.fixture
def proxy(minio, holdfast, cluster):
    """The remote `old`, which is MinIO behind a proxy. Both stores have an empty bucket `photos`."""
    minio.s3().create_bucket(Bucket="photos")
    cluster.s3().create_bucket(Bucket="photos")
    with reserved_ports() as port:
        proxy = Proxy(minio, port)
        holdfast("remote", "set", "old", *minio.remote_arguments(proxy.url))
        yield proxy
        proxy.go_away()


@pytest.mark.parametrize("maker", ["minio", "seaweedfs", "garage"])
def test_objects_travel_in_all_directions(request, maker, holdfast, cluster, work):
    store, has_tags = request.getfixturevalue(maker), maker != "garage"
    old, here = store.s3(), cluster.s3()
    bodies = fill(old, "photos", has_tags)
    holdfast("remote", "set", "old", *store.remote_arguments())
    here.create_bucket(Bucket="photos")
    for bucket in ("back", "files"):
        old.create_bucket(Bucket=bucket)
    for source, target in [("old:photos", "hf://photos"), ("hf://photos", "old:back"), ("old:back", "down"), ("down", "old:files")]:
        assert [summary(holdfast("sync", "--json", source, target))["copied"] for _ in range(2)] == [len(bodies), 0]
    for key, body in bodies.items():
        assert (work / "down" / key).read_bytes() == body
        assert old.get_object(Bucket="files", Key=key)["Body"].read() == body
        for s3, bucket in [(here, "photos"), (old, "back")]:
            copy = s3.get_object(Bucket=bucket, Key=key)
            assert copy["Body"].read() == body
            assert {name: copy[name] for name in HEADERS} == HEADERS
            assert copy["ETag"] == old.head_object(Bucket="photos", Key=key)["ETag"]
            assert not has_tags or s3.get_object_tagging(Bucket=bucket, Key=key)["TagSet"] == TAGS

    old.put_object(Bucket="photos", Key=ODD_KEY, Body=b"new")
    old.delete_object(Bucket="photos", Key="empty")
    for source, target in [("old:photos", "hf://photos"), ("hf://photos", "old:back")]:
        done = summary(holdfast("sync", "--json", "--delete", source, target))
        assert (done["copied"], done["deleted"]) == (1, 1)
    assert keys_of(old, "back") == bodies.keys() - {"empty"}
    assert holdfast("cp", f"old:back/{ODD_KEY}", "-").stdout == "new"

    holdfast("cp", "-", "old:files/pipe/text", input="piped")
    holdfast("cp", "-r", "old:files/pipe", "hf://photos/tree")
    assert holdfast("cp", "hf://photos/tree/text", "old:back/x/").stdout.startswith("hf://photos/tree/text -> old:back/x/text")
    assert old.get_object(Bucket="back", Key="x/text")["Body"].read() == b"piped"


def test_an_object_that_is_too_large_for_one_part_is_copied_once(minio, holdfast, cluster):
    body = noise(65 * MIB)
    minio.s3().create_bucket(Bucket="photos")
    minio.s3().put_object(Bucket="photos", Key="large", Body=body)
    cluster.s3().create_bucket(Bucket="photos")
    holdfast("remote", "set", "old", *minio.remote_arguments())
    assert [summary(holdfast("sync", "--json", "old:photos", "hf://photos"))["copied"] for _ in range(2)] == [1, 0]
    copy = cluster.s3().get_object(Bucket="photos", Key="large")
    assert copy["ETag"].endswith('-9"')
    assert copy["Body"].read() == body


def test_a_damaged_body_is_not_stored_and_a_cut_one_is_resumed(proxy, holdfast, cluster, work):
    bodies = fill(proxy.store.s3(), "source", has_tags=False)
    flips = iter(range(1000))

    def flip(request):
        answer = request.forward()
        if request.is_download:
            body = bytearray(answer.body)
            body[next(flips)] ^= 1
            answer.body = bytes(body)
        return answer

    def cut(request):
        answer = request.forward()
        answer.cut_at = 4 * MIB if request.is_download else None
        return answer

    proxy.fault = flip
    for key in ("one-piece", "in-parts"):
        for target in ("hf://photos", "file"):
            assert f"old:source/{key} was damaged" in holdfast("cp", f"old:source/{key}", target, check=False).stderr
    assert not keys_of(cluster.s3(), "photos")
    assert "Uploads" not in cluster.s3().list_multipart_uploads(Bucket="photos")
    assert not (work / "file").exists()
    proxy.fault = cut
    assert json.loads(holdfast("cp", "--json", "old:source/in-parts", "hf://photos").stdout)["checked"] == "etag"
    assert cluster.s3().get_object(Bucket="photos", Key="in-parts")["Body"].read() == bodies["in-parts"]


def test_nothing_is_deleted_after_an_incomplete_listing(proxy, holdfast, cluster):
    for key in "abc":
        proxy.store.s3().put_object(Bucket="photos", Key=key, Body=b"x")
    holdfast("sync", "old:photos", "hf://photos")
    cluster.s3().put_object(Bucket="photos", Key="only-here", Body=b"x")

    def fail_on_second_page(request):
        return error(500, "InternalError") if request.position else request.page(1).answer()

    def repeat_first_page(request):
        return request.page(1, from_start=True).answer()

    def hide_last_key(request):
        page = request.page(1000)
        page.entries.pop()
        return page.answer()

    for fault, cause in [(fail_on_second_page, "status 500"), (repeat_first_page, "the same page"), (hide_last_key, "lacks old:photos/c")]:
        proxy.fault = lambda request, fault=fault: fault(request) if request.is_listing else request.forward()
        assert cause in holdfast("sync", "--delete", "old:photos", "hf://photos", check=False).stderr
        assert keys_of(cluster.s3(), "photos") == {*"abc", "only-here"}
    proxy.fault = lambda request: hide_last_key(request) if request.is_listing else error(404, "")
    assert "does not prove" in holdfast("sync", "--delete", "old:photos", "hf://photos", check=False).stderr
    proxy.recover()
    holdfast("sync", "--delete", "old:photos", "hf://photos")
    assert keys_of(cluster.s3(), "photos") == {*"abc"}


def test_a_failed_lookup_does_not_make_a_remote_a_path(proxy, holdfast, cluster, work):
    cluster.s3().put_object(Bucket="photos", Key="file", Body=b"x")
    done = holdfast("sync", "--rest-endpoint", proxy.url, "hf://photos", "old:photos", check=False)
    assert done.returncode != 0 and "cannot be looked up" in done.stderr
    token, cluster.environment["HOLDFAST_ADMIN_TOKEN"] = cluster.environment["HOLDFAST_ADMIN_TOKEN"], "a-token-that-was-replaced"
    done = holdfast("sync", "hf://photos", "old:photos", check=False)
    cluster.environment["HOLDFAST_ADMIN_TOKEN"] = token
    assert done.returncode != 0 and "cannot be looked up" in done.stderr
    assert not (work / "old:photos").exists()


@pytest.mark.parametrize("limits", [(), ("--rights", "read")])
def test_a_key_that_is_no_operator_has_no_remotes(limits, proxy, holdfast, cluster, work):
    cluster.s3().put_object(Bucket="photos", Key="file", Body=b"x")
    key, before = json.loads(holdfast("key", "create", "plain", *limits, "--json").stdout), dict(cluster.environment)
    cluster.environment |= {"AWS_ACCESS_KEY_ID": key["access_key_id"], "AWS_SECRET_ACCESS_KEY": key["secret_access_key"]}
    cluster.environment["HOLDFAST_ADMIN_TOKEN"] = ""
    done = holdfast("cp", "hf://photos/file", "old:file", check=False)
    cluster.environment |= before
    assert "is taken as a local path" in done.stderr
    assert (work / "old:file").read_bytes() == b"x"


def test_a_path_with_a_colon_stays_local(proxy, holdfast, work):
    for name in ("old:photos", "mine:photos"):
        (work / name).mkdir()
        (work / name / "local").write_text("local")
    for ends in [("old:photos", "hf://photos"), ("hf://photos", "old:photos")]:
        done = holdfast("sync", *ends, check=False)
        assert done.returncode != 0 and "write ./old:photos" in done.stderr
    holdfast("sync", "mine:photos", "hf://photos")
    for target in ("./old:photos/new", "other:photos/new", "12:30.txt"):
        holdfast("cp", "hf://photos/local", target)
        assert (work / target).read_text() == "local"
    assert not proxy.writes
    assert "there is no remote typo" in holdfast("cp", "typo:photos/a", "hf://photos", check=False).stderr


@pytest.mark.parametrize("maker", ["minio", pytest.param("minio", marks=pytest.mark.minio(tls=True), id="tls"), "seaweedfs", "garage"])
def test_set_names_the_cause_of_a_failure(request, maker, holdfast, cluster, work):
    store = request.getfixturevalue(maker)
    (work / "wrong").write_text("wrong-secret")

    def refusal(**changed):
        url, *flags = store.remote_arguments(changed.pop("url", None))
        flags = dict(zip(flags[::2], flags[1::2], strict=True)) | {f"--{name.replace('_', '-')}": value for name, value in changed.items()}
        done = holdfast("remote", "set", "old", url, *(word for pair in flags.items() if pair[1] for word in pair), check=False)
        assert done.returncode != 0
        return done.stderr

    assert "the secret is wrong" in refusal(secret_key_file="wrong")
    assert "does not know the access key" in refusal(access_key="GK000000000000000000000000")
    assert "port for REST and the console" in refusal(url=cluster.rest_endpoints[0])
    assert "has no bucket, path" in refusal(url=f"{store.url}/photos")
    if store.ca_file:
        assert "--ca FILE" in refusal(ca=None)
        assert "speaks TLS" in refusal(url=store.url.replace("https:", "http:"))
    else:
        assert "speaks plain HTTP" in refusal(url=store.url.replace("http:", "https:"))
    if maker == "garage":
        assert "--region garage" in refusal(region="us-east-1")
    assert holdfast("remote", "list", "--json").stdout == ""

    holdfast("remote", "set", "old", *store.remote_arguments())
    listed = json.loads(holdfast("remote", "list", "--json").stdout)
    assert listed.pop("ca", "").strip() == (store.ca_file.read_text().strip() if store.ca_file else "")
    assert listed == {"name": "old", "url": store.url, "region": store.region, "access_key_id": store.access_key}
    assert [holdfast("remote", "delete", "old", check=False).returncode for _ in range(2)] == [0, 3]


def test_only_operators_get_the_key_to_a_remote(proxy, holdfast, cluster):
    import requests
    from botocore.auth import S3SigV4Auth
    from botocore.awsrequest import AWSRequest
    from botocore.credentials import Credentials

    key = json.loads(holdfast("key", "create", "plain", "--json").stdout)
    root = cluster.environment["AWS_ACCESS_KEY_ID"], cluster.environment["AWS_SECRET_ACCESS_KEY"]

    def status(credentials, method, path):
        request = AWSRequest(method, f"{cluster.rest_endpoints[0]}/v1/remotes{path}")
        S3SigV4Auth(Credentials(*credentials), "s3", "us-east-1").add_auth(request)
        return requests.request(method, request.url, headers=dict(request.headers), timeout=30).status_code

    for method, path in [("GET", ""), ("GET", "/old/key"), ("DELETE", "/old")]:
        assert [status(one, method, path) for one in [(key["access_key_id"], key["secret_access_key"]), root]] == [403, 200]


def test_a_key_that_may_not_list_buckets_is_set_with_a_warning(proxy, holdfast):
    proxy.fault = lambda _: error(403, "AccessDenied")
    assert "warning: access to the remote narrow" in holdfast("remote", "set", "narrow", *proxy.store.remote_arguments(proxy.url)).stderr
    assert "narrow" in holdfast("remote", "list").stdout
