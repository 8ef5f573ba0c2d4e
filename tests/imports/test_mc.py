"""mc and minio-py against Holdfast: each of MinIO's extensions is served or refused."""

import io
from dataclasses import replace

import pytest
from fixtures.cluster import until
from minio import Minio, S3Error
from minio.commonconfig import SnowballObject
from urllib3 import PoolManager

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]


@pytest.fixture
def ours(site, minio, work):
    """The cluster with the bucket `box`. Its mc knows it as `old`."""
    store = site.store()
    ours = replace(minio, url=store.url, access_key=store.access_key, secret_key=store.secret_key, directory=work)
    ours.mc("mb", "--with-versioning", "--region", "eu-west-1", "old/box")
    return ours


def test_mc_encrypts_finds_purges_and_removes(ours, work):
    s3 = ours.s3()
    (work / "large").write_bytes(bytes(17_000_000))
    ours.mc("cp", "--enc-s3", "old/box", "large", "old/box/plain")
    head = s3.head_object(Bucket="box", Key="plain")
    assert (head["ServerSideEncryption"], head["ETag"][-3:]) == ("AES256", '-2"')
    s3.put_object(Bucket="box", Key="kept", Tagging="keep=R%26D", Metadata={"city": "Bonn"})
    assert ours.mc("find", "old/box", "--tags", "keep=").split() == ["old/box/plain"]
    assert ours.mc("find", "old/box", "--tags", "keep=R&D").split() == ["old/box/kept"]
    assert ours.mc("find", "old/box", "--metadata", "X-Amz-Meta-City=Bonn").split() == ["old/box/kept"]
    ours.mc("mb", "old/mirror")
    for _ in range(2):
        ours.mc("mirror", "-a", "old/box", "old/mirror")
    assert s3.head_object(Bucket="mirror", Key="kept")["Metadata"]["city"] == "Bonn"
    ours.mc("rm", "--force", "--purge", "old/box/plain")
    assert "plain" not in ours.mc("ls", "--versions", "old/box")
    s3.create_multipart_upload(Bucket="box", Key="abandoned")
    ours.mc("rb", "--force", "old/box")
    assert "box" not in ours.mc("ls", "old")


def test_refusals_say_what_to_do(ours, minio):
    target = minio.url.replace("//", f"//{minio.access_key}:{minio.secret_key}@") + "/box"
    minio.mc("mb", "--with-versioning", "old/box")
    for command, advice in (
        ("ilm rule add --expire-days 7 --expire-all-object-versions", "ExpiredObjectAllVersions"),
        ("ilm rule add --noncurrent-expire-newer 3", "--noncurrent-expire-days 1"),
        ("version enable --excluded-prefixes tmp/", "NoncurrentVersionExpiration"),
        (f"replicate add --remote-bucket {target}", "--replicate-to"),
    ):
        with pytest.raises(AssertionError, match=advice):
            ours.mc(*command.split(), "old/box")
    client = Minio(ours.url.removeprefix("http://"), ours.access_key, ours.secret_key, secure=False, http_client=PoolManager(retries=False))
    with pytest.raises(S3Error, match="one by one"):
        client.upload_snowball_objects("box", [SnowballObject("a", data=io.BytesIO(b"a"), length=1)])
    assert not list(client.list_objects("box"))


def test_the_log_says_why_minio_cannot_replicate_here(ours, minio, cluster):
    target = ours.url.replace("//", f"//{ours.access_key}:{ours.secret_key}@") + "/box"
    minio.mc("mb", "--with-versioning", "old/box")
    minio.mc("replicate", "add", "--remote-bucket", target, "old/box")
    minio.s3().put_object(Bucket="box", Key="k")
    until(lambda: any("`holdfast import` copies" in log.read_text() for log in cluster.data.glob("*/log")))
    assert "Contents" not in ours.s3().list_objects_v2(Bucket="box")
