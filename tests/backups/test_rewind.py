"""A rewind goes by the true dates of versions, and does not take an expired version for one that never existed."""

import time
from datetime import UTC, datetime

import pytest
from fixtures.cluster import until
from fixtures.contents import set_versioning

pytestmark = pytest.mark.soak


def moment():
    """A time that lies strictly between the writes before and after this call."""
    time.sleep(0.01)
    now = datetime.now(UTC).isoformat(timespec="milliseconds")
    time.sleep(0.01)
    return now


def bodies(s3, bucket):
    keys = [one["Key"] for one in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


@pytest.mark.cluster(nodes=1)
def test_versions_written_after_a_restart_have_the_date_of_their_write(site):
    """They were all dated up to 20 s ahead, so a rewind restored an older version and hid a good new object."""
    s3 = site.s3()
    s3.create_bucket(Bucket="photos")
    set_versioning(s3, "photos", "Enabled")
    s3.put_object(Bucket="photos", Key="k", Body=b"old")
    site.kill(0)
    site.holdfast("dev", "start-node", str(site.dead.pop()), "--data", site.cluster.data)
    s3 = site.s3()
    s3.put_object(Bucket="photos", Key="k", Body=b"good")
    s3.put_object(Bucket="photos", Key="new", Body=b"good")
    between = moment()
    s3.put_object(Bucket="photos", Key="k", Body=b"bad")
    assert s3.head_object(Bucket="photos", Key="k")["LastModified"] <= datetime.now(UTC)
    site.holdfast("rewind", "hf://photos", "--to", between, "--yes")
    assert bodies(s3, "photos") == {"k": b"good", "new": b"good"}


@pytest.mark.cluster(nodes=1, settings=["unsafe_lifecycle_day_s=2"])
def test_an_object_whose_old_version_has_expired_is_not_hidden(site):
    """The object counted as newer and got a marker. A day later the rule destroyed its last version.

    Then the rewind left the object out, but ended with 0.
    """
    s3 = site.s3()
    s3.create_bucket(Bucket="photos")
    set_versioning(s3, "photos", "Enabled")
    rule = {"Status": "Enabled", "Filter": {"Prefix": "short/"}, "NoncurrentVersionExpiration": {"NoncurrentDays": 1}}
    s3.put_bucket_lifecycle_configuration(Bucket="photos", LifecycleConfiguration={"Rules": [rule]})
    for key in ("short/k", "kept/k"):
        s3.put_object(Bucket="photos", Key=key, Body=b"first")
    between = moment()
    for key in ("short/k", "kept/k", "kept/new"):
        s3.put_object(Bucket="photos", Key=key, Body=b"second")
    until(lambda: len(s3.list_object_versions(Bucket="photos", Prefix="short/")["Versions"]) == 1)

    assert "lifecycle rule that may have removed" in site.holdfast("ls", "-r", "hf://photos", "--at", between).stderr
    assert "warning" not in site.holdfast("ls", "hf://photos/kept/", "--at", between).stderr
    assert "warning" not in site.holdfast("rewind", "hf://photos/kept/", "--to", between, "--dry-run").stderr
    done = site.holdfast("rewind", "hf://photos", "--to", between, "--yes", check=False)
    assert done.returncode == 1 and "1 object could not be rewound" in done.stderr
    assert bodies(s3, "photos") == {"short/k": b"second", "kept/k": b"first"}
    assert "may have expired: short/k" in done.stderr
    assert "keep old versions only since" in done.stderr
    again = site.holdfast("rewind", "hf://photos", "--to", between, "--yes", check=False)
    assert again.returncode == 1 and "as it was" not in again.stdout
    assert site.result("rewind", "hf://photos", "--to", between, "--dry-run")["summary"]["unknown"] == 1


@pytest.mark.cluster(nodes=1, settings=["unsafe_lifecycle_day_s=2"])
def test_a_version_that_a_filter_has_spared_does_not_stand_in_for_its_expired_successor(site):
    s3 = site.s3()
    s3.create_bucket(Bucket="photos")
    set_versioning(s3, "photos", "Enabled")
    rule = {"Status": "Enabled", "Filter": {"Tag": {"Key": "t", "Value": "expire"}}, "NoncurrentVersionExpiration": {"NoncurrentDays": 3}}
    s3.put_bucket_lifecycle_configuration(Bucket="photos", LifecycleConfiguration={"Rules": [rule]})
    s3.put_object(Bucket="photos", Key="k", Body=b"spared")
    s3.put_object(Bucket="photos", Key="k", Body=b"expired", Tagging="t=expire")
    s3.put_object(Bucket="photos", Key="lately", Body=b"good")
    between = moment()
    s3.put_object(Bucket="photos", Key="k", Body=b"current")
    until(lambda: len(s3.list_object_versions(Bucket="photos", Prefix="k")["Versions"]) == 2)
    s3.put_object(Bucket="photos", Key="lately", Body=b"bad")
    assert site.holdfast("rewind", "hf://photos", "--to", between, "--yes", check=False).returncode == 1
    assert bodies(s3, "photos") == {"k": b"current", "lately": b"good"}


@pytest.mark.cluster(nodes=1)
def test_a_time_before_versioning_gets_a_warning_and_hides_no_overwritten_object(site):
    """`--at` answered without a word. A rewind took the overwritten object for a new one, hid it, and ended with 0."""
    s3 = site.s3()
    s3.create_bucket(Bucket="photos")
    for key in ("kept", "overwritten"):
        s3.put_object(Bucket="photos", Key=key, Body=b"first")
    before = moment()
    s3.put_object(Bucket="photos", Key="overwritten", Body=b"second")
    set_versioning(s3, "photos", "Enabled")
    after = moment()
    for key in ("kept", "new"):
        s3.put_object(Bucket="photos", Key=key, Body=b"third")

    for *command, flag in (
        ["ls", "hf://photos", "--at"],
        ["cp", "-r", "hf://photos", "then", "--at"],
        ["rewind", "hf://photos", "-n", "--to"],
    ):
        assert site.holdfast(*command, flag, before).stderr.count("versioning enabled only since") == 1
        assert "warning" not in site.holdfast(*command, flag, after).stderr
    done = site.holdfast("rewind", "hf://photos", "--to", before, "--yes", check=False)
    assert done.returncode == 1 and "1 object could not be rewound" in done.stderr
    assert bodies(s3, "photos") == {"kept": b"first", "overwritten": b"second"}
    set_versioning(s3, "photos", "Suspended")
    assert "versioning suspended" in site.holdfast("ls", "hf://photos", "--at", after).stderr
