"""A `sync` of many files takes its evidence from the listing, and still sees every change that a HEAD for each file shows."""

import json
import os
import time
import urllib.request

import pytest
from fixtures.cluster import until
from fixtures.faulty_proxy import Page, key_of, proxying
from fixtures.site import HTTP

pytestmark = pytest.mark.cluster(nodes=1)
# The fewest files for which `sync` asks the cluster to check a listing.
FILES = 200
UP, DOWN = ("home", "hf://files"), ("hf://files", "home")


def upload(site, body):
    home = site.work / "home"
    home.mkdir()
    for number in range(FILES):
        (home / str(number)).write_bytes(body)
    site.holdfast("mb", "hf://files")
    site.holdfast("cp", "-r", "-q", *UP)
    return home


def forge(file, original):
    """Writes other bytes with the length and the time of the original."""
    times = original.stat()
    file.write_bytes(b"evil")
    os.utime(file, ns=(times.st_atime_ns, times.st_mtime_ns))


def planned_copies(site, *arguments, **environment):
    lines = site.holdfast("sync", "--dry-run", *arguments, **environment).stdout.splitlines()
    assert not lines[-1].startswith("would copy 1 files")
    return {line.split()[2] for line in lines[:-1]}


def test_only_changed_files_cost_a_request(site):
    s3, home = site.s3(), upload(site, b"good")
    uploaded_at = time.time()

    def put(key, body, **more):
        s3.put_object(Bucket="files", Key=key, Body=body, Metadata=s3.head_object(Bucket="files", Key=key)["Metadata"], **more)

    site.holdfast("encryption-key", "create", "invoices")
    put("1", b"good", ServerSideEncryption="aws:kms", SSEKMSKeyId="invoices")
    put("2", b"good", ChecksumAlgorithm="CRC32")
    # Only the comparison of a settled file is remembered.
    until(lambda: time.time() > uploaded_at + 3)
    with proxying(site.store()) as proxy:

        def copies_and_heads(*arguments):
            proxy.requests.clear()
            copies = planned_copies(site, *arguments, HOLDFAST_ENDPOINT=proxy.url)
            return copies, {request.key for request in proxy.requests if request.key}

        # The encrypted object has neither an MD5 nor a CRC-64, so each direction reads it once.
        assert [copies_and_heads(*ends) for ends in (UP, UP, DOWN, DOWN)] == [(set(), {"1"}), (set(), set())] * 2

        site.holdfast("encryption-key", "delete", "invoices", "--yes")
        put("2", b"evil", ChecksumAlgorithm="CRC32")
        forge(site.work / "other", home / "3")
        site.holdfast("cp", "other", "hf://files/3")
        forge(home / "4", home / "4")
        unreadable_or_other_bytes = {"1", "2", "3", "4"}
        os.utime(home / "5", (1, 1))
        s3.put_object(Bucket="files", Key="6", Body=b"good", Metadata={"mtime": "1"})
        changed = unreadable_or_other_bytes | {"5", "6"}
        assert [copies_and_heads(*ends) for ends in (UP, DOWN)] == [(changed, changed)] * 2
        assert copies_and_heads(*UP, "--checksum") == (unreadable_or_other_bytes, unreadable_or_other_bytes)


def test_a_checked_listing_needs_the_right_to_read_each_object(site):
    s3 = site.s3()
    s3.create_bucket(Bucket="files")
    for key in ("public", "secret"):
        s3.put_object(Bucket="files", Key=key, Body=b"body", Metadata={"mtime": "1"})
    resources = ["arn:aws:s3:::files", "arn:aws:s3:::files/public"]
    statement = {"Effect": "Allow", "Principal": "*", "Action": ["s3:ListBucket", "s3:GetObject"], "Resource": resources}
    s3.put_bucket_policy(Bucket="files", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    unsigned = urllib.request.Request(f"{site.cluster.s3_endpoints[0]}/files?list-type=2", headers={"x-holdfast-check": "head"})
    with HTTP.open(unsigned, timeout=60) as answer:
        entries = Page(answer.read()).entries
    assert {key_of(entry): entry.findtext(".//{*}X-Amz-Meta-Mtime") for entry in entries} == {"public": "1", "secret": None}

    url = s3.generate_presigned_url("list_objects_v2", Params={"Bucket": "files"})
    with HTTP.open(urllib.request.Request(url, headers={"x-holdfast-check": "head"}), timeout=60) as answer:
        entries = Page(answer.read()).entries
    assert {key_of(entry): entry.findtext(".//{*}X-Amz-Meta-Mtime") for entry in entries} == {"public": None, "secret": None}


@pytest.mark.soak
def test_objects_whose_chunks_are_lost_are_replaced(new_site):
    site = new_site(nodes=5)
    upload(site, bytes(40_000))
    site.kill(2, 3, 4)
    site.wait_until_deaths_are_noticed()
    site.holdfast("cluster", "remove", "node-2", "node-3", "node-4", "--force", "--yes")
    until(lambda: site.rest("GET", "/v1/cluster")["verdict"] == "data_loss")
    site.holdfast("repair", check=False)
    lost = {uri.rpartition("/")[2] for uri in site.holdfast("repair", "--lost").stdout.split()}
    listed = {entry["Key"] for entry in site.s3().list_objects_v2(Bucket="files")["Contents"]}
    assert lost and planned_copies(site, *UP) & listed == lost
