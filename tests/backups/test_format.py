"""Archives of every format still restore, and the limits of lists and requests change nothing of a bucket's history."""

import json
import shutil
from pathlib import Path

import pytest
from archives import Archive, inventories
from fixtures.comparison import listed_versions, read
from fixtures.contents import put_many, set_versioning

# Never change these files. A new format gets a directory of its own.
GOLDEN = Path(__file__).parent / "golden"
CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}


@pytest.mark.cluster(nodes=1)
@pytest.mark.parametrize("golden", ["format-1"])
def test_an_earlier_archive_is_restored(site, work, golden):
    shutil.copytree(GOLDEN / golden, work, dirs_exist_ok=True)
    archive, expected = Archive(site, work / "archive"), json.loads((work / "expected.json").read_text())
    archive.run("check")
    archive.restore(site)
    s3 = site.s3()
    assert json.loads(json.dumps(inventories(s3, *expected["buckets"]), default=str)) == expected["buckets"]
    assert read(s3, "customer", "sealed", **CUSTOMER_KEY) == b"only the customer has this key"
    assert s3.get_bucket_tagging(Bucket="plain")["TagSet"] == [{"Key": "team", "Value": "blue"}]
    assert expected["access_key_id"] in [key["access_key_id"] for key in site.rest("GET", "/v1/keys")["keys"]]


@pytest.mark.soak
@pytest.mark.cluster(nodes=1)
def test_a_key_with_thousands_of_versions_keeps_their_order(site, archive):
    s3 = site.s3()
    s3.create_bucket(Bucket="history")
    put_many(s3, "history", ["long"])
    set_versioning(s3, "history", "Enabled")
    put_many(s3, "history", [f"before/{number % 90}" for number in range(900)] + ["long"] * 2_600)
    s3.delete_object(Bucket="history", Key="long")
    put_many(s3, "history", ["long"] * 100 + [f"more/{number % 300}" for number in range(900)])
    archive.create()
    put_many(s3, "history", ["long"] * 7)
    assert archive.create()["bodies_read"] == 7
    archive.restore(site, "--bucket", "history", "--as", "restored")
    assert list(listed_versions(s3, "restored")) == list(listed_versions(s3, "history"))


@pytest.mark.soak
@pytest.mark.cluster(nodes=1)
def test_an_archive_does_not_back_up_itself(site, archive):
    assert "the bucket safe" in archive.in_store(site.store()).said("create", status=2)


@pytest.mark.soak
@pytest.mark.cluster(nodes=1)
def test_an_archive_begins_only_in_an_empty_directory(site, archive, work):
    for place, cause in ((work, "backup-key"), (work / "unmounted/archive", "unmounted does not exist")):
        assert cause in Archive(site, place).said("create", status=2)
    assert [path.name for path in work.iterdir()] == ["backup-key"]
