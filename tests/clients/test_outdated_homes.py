"""Nodes that have missed writes answer no read with 404 or with old bytes (rules Q3, Q6, H4)."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import ClientError
from fixtures.cluster import until

BUCKET = "photos"
KEYS = [f"key-{number:04}" for number in range(600)]
pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=5)]


@pytest.fixture
def s3(site):
    site.s3().create_bucket(Bucket=BUCKET)
    until(lambda: site.holdfast("cluster", "status", check=False).returncode == 0)
    return site.s3()


def for_each(work, items):
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(work, items))


def start(site, node):
    site.holdfast("dev", "start-node", str(node), "--data", site.cluster.data)
    site.dead.remove(node)


def wrong_answers(site):
    nodes = [site.s3(site.cluster.s3_endpoints[node]) for node in site.living()]

    def get(number):
        try:
            return nodes[number % len(nodes)].get_object(Bucket=BUCKET, Key=KEYS[number])["Body"].read()
        except ClientError as error:
            return error.response["Error"]["Code"]

    return [answer for answer in for_each(get, range(len(KEYS))) if answer != b"new"]


def test_conditional_writes_are_found_beside_the_one_home_that_missed_them(site, s3):
    etags = {key: s3.put_object(Bucket=BUCKET, Key=key, Body=b"old")["ETag"] for key in KEYS[::10]}
    site.kill(0)

    def put(key):
        s3.put_object(Bucket=BUCKET, Key=key, Body=b"new", **({"IfMatch": etags[key]} if key in etags else {"IfNoneMatch": "*"}))

    for_each(put, KEYS)
    site.kill(1, 2)
    start(site, 0)
    assert wrong_answers(site) == []
    assert [entry["Key"] for entry in s3.list_objects_v2(Bucket=BUCKET)["Contents"]] == KEYS


def test_two_homes_that_have_just_returned_show_what_they_missed(site, s3):
    site.kill(0, 1)
    for_each(lambda key: s3.put_object(Bucket=BUCKET, Key=key, Body=b"new"), KEYS)
    start(site, 0)
    start(site, 1)
    assert wrong_answers(site) == []
