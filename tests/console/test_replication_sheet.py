"""The console's sheet of replicated buckets and replicas, in Chromium."""

import pytest
from playwright.sync_api import expect
from test_version_pages import inspect, page  # noqa: F401

pytestmark = [pytest.mark.soak, pytest.mark.needs("chromium")]


def test_lag_failures_and_replicas_are_shown(site, page):  # noqa: F811
    s3 = site.s3()
    site.holdfast("remote", "set", "offsite", *site.store().remote_arguments())
    site.holdfast("mb", "--replica", "hf://photos-copy")
    for bucket in ("photos", "invoices"):
        s3.create_bucket(Bucket=bucket)
        site.holdfast("bucket", "set", bucket, "--replicate-to", f"offsite/{bucket}-copy")
        s3.put_object(Bucket=bucket, Key="kelp", Body=b"kelp")

    page.goto("/console/buckets")
    sheet = page.get_by_role("region", name="Replication")
    for text in ("Up to date", "behind, 1 write waiting", "the target bucket does not exist", "from photos", "Replica, last contact"):
        expect(sheet).to_contain_text(text, timeout=60_000)
    inspect(page, "replication")
    site.holdfast("mb", "--replica", "hf://invoices-copy")
    expect(sheet).not_to_contain_text("behind", timeout=60_000)
