"""A node that was down while versioning was enabled returns to no majority, so it goes by the settings that it last knew (rule V4)."""

from contextlib import suppress

import pytest
from botocore.exceptions import ClientError, ConnectionError

from fixtures.cluster import until

KEYS = [f"key-{number}" for number in range(120)]


def homes_of(site, key):
    place = site.rest("GET", f"/v1/locate?bucket=photos&key={key}")
    return {node["name"] for node in place["preference_list"][: place["homes"]]}


@pytest.mark.soak
@pytest.mark.cluster(nodes=7)
def test_reads_do_not_miss_the_new_versions(site):
    """They once saw only the null version: 404 for new keys, and the old body for overwritten or deleted ones."""
    s3 = site.s3(site.cluster.s3_endpoints[0])
    s3.create_bucket(Bucket="photos")
    for key in KEYS[::2]:
        s3.put_object(Bucket="photos", Key=key, Body=b"old")
    returned = site.s3(site.cluster.s3_endpoints[1])
    returned.head_bucket(Bucket="photos")
    site.kill(1)
    s3.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
    expected = {key: 404 if number % 4 == 0 else b"new" for number, key in enumerate(KEYS)}
    version_ids = {}
    for key in KEYS:
        version_ids[key] = s3.put_object(Bucket="photos", Key=key, Body=b"new")["VersionId"]
        if expected[key] == 404:
            s3.delete_object(Bucket="photos", Key=key)
    # The returned node abstains, so only keys whose homes include both survivors can be read.
    deleted_homes = [homes_of(site, key) for key in KEYS if expected[key] == 404]
    partner = max(range(2, 7), key=lambda node: sum({"node-0", f"node-{node}"} <= homes for homes in deleted_homes))
    assert any({"node-0", f"node-{partner}"} <= homes for homes in deleted_homes)
    site.kill(*(node for node in range(2, 7) if node != partner))
    served = set()

    def read(key, **version):
        try:
            return returned.get_object(Bucket="photos", Key=key, **version)["Body"].read()
        except ClientError as error:
            return error.response["ResponseMetadata"]["HTTPStatusCode"]

    def has_served_each_kind():
        with suppress(ConnectionError):
            for number, key in enumerate(KEYS):
                assert (answer := read(key)) in (expected[key], 503), key
                assert read(key, VersionId="null") in (404 if number % 2 else b"old", 503), key
                assert read(key, VersionId=version_ids[key]) in (b"new", 503), key
                served.add(answer)
        return served >= {404, b"new"}

    with site.in_background("dev", "start-node", "1", "--data", site.cluster.data):
        until(has_served_each_kind)
