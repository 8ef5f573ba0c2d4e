"""The console's page for the audit log, in Chromium. Key names contain markup and control characters, which must stay text."""

from datetime import UTC, datetime, timedelta

import browser
import pytest
import requests
import test_version_pages
from fixtures.cluster import until
from playwright.sync_api import expect
from test_forms import fill, navigate
from test_version_pages import BUCKET, confirm, fill_time, follow, inspect, press

pytestmark = [pytest.mark.soak, pytest.mark.needs("chromium")]
page, s3 = test_version_pages.page, test_version_pages.s3

ODD_KEY = "../<img src=x onerror=alert(1)>\n\u202e100%+.txt"


def wait_for_records(site, count, query):
    until(lambda: len(site.rest("GET", f"/v1/audit/records?limit=1000&{query}")["records"]) >= count)


def new_key(site, *arguments):
    """The environment in which a command uses the key."""
    key = site.result("key", "create", *arguments)
    return {"AWS_ACCESS_KEY_ID": key["access_key_id"], "AWS_SECRET_ACCESS_KEY": key["secret_access_key"]}


def operations(page):
    return page.locator("tbody strong")


def test_an_operator_turns_the_log_on_searches_it_and_turns_it_off(site, s3, page):
    s3.create_bucket(Bucket="logs")
    navigate(page, "Security", "Audit log")
    expect(page.locator("main")).to_contain_text("No record matches, and the audit log is off.")
    page.get_by_label("Also send to").select_option("bucket")
    fill(page, {"Private bucket": "missing", "Prefix": "audit/", "Keep for days": "90"})
    page.get_by_label("Record reads").uncheck()
    press(page, "Turn on")
    expect(page.locator(".form .problem")).to_contain_text("missing")
    inspect(page, "audit-off")
    fill(page, {"Private bucket": "logs"})
    press(page, "Turn on")
    expect(page.get_by_role("region", name="Recording")).to_contain_text("They also go to logs/audit/")
    assert site.rest("GET", "/v1/audit")["options"] == {"bucket": "logs", "prefix": "audit/", "keep_days": 90, "reads": False}

    s3.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": f"old/{number}"} for number in range(150)]})
    for key in (ODD_KEY, "2026/cat.jpg", "2026/dog.jpg"):
        s3.put_object(Bucket=BUCKET, Key=key, Body=b"kelp")
    requests.get(f"{site.cluster.s3_endpoints[0]}/{BUCKET}/2026/cat.jpg")
    site.holdfast("rm", f"hf://{BUCKET}/2026/cat.jpg", **new_key(site, "nightly-cleanup"))
    wait_for_records(site, 4, "prefix=2026/")
    wait_for_records(site, 151, "operation=DeleteObject")
    fill(page, {"Bucket": BUCKET, "Object or folder": "old/"})
    press(page, "Search")
    expect(operations(page)).to_have_count(100)
    press(page, "Search further back")
    expect(operations(page)).to_have_count(150)

    fill(page, {"Object or folder": "2026/"})
    press(page, "Search")
    expect(operations(page)).to_have_text(["DeleteObject", "GetObject", "PutObject", "PutObject"])
    expect(page.locator("tbody tr").first).to_contain_text("nightly-cleanup")
    inspect(page, "audit")
    page.get_by_label("Only refusals").check()
    fill_time(page, "From", (datetime.now(UTC) - timedelta(hours=1)).replace(second=0))
    press(page, "Search")
    page.reload()
    expect(page.locator("tbody tr")).to_contain_text(["anonymous"])
    fill_time(page, "From", (datetime.now(UTC) + timedelta(hours=1)).replace(second=0))
    press(page, "Search")
    expect(page.locator("main")).to_contain_text("No record matches.")

    page.goto(f"/console/buckets/{BUCKET}")
    follow(page, "Audit log")
    page.get_by_role("link", name="onerror").click()
    expect(operations(page)).to_have_text(["PutObject"])
    with page.expect_response("**/v1/audit/records?*") as again:
        press(page, "Search")
    assert [record["key"] for record in again.value.json()["records"]] == [ODD_KEY]
    page.locator("tbody summary").click()
    expect(page.locator("tbody dl")).to_contain_text("127.0.0.1")
    page.get_by_text("Settings", exact=True).click()
    inspect(page, "audit-record")

    fill(page, {"Keep for days": "7"})
    press(page, "Save")
    confirm(page, "delete")
    expect(page.get_by_role("region", name="Recording")).to_contain_text("kept for 7 days")
    page.get_by_text("Settings", exact=True).click()
    press(page, "Turn off")
    confirm(page, "off")
    expect(page.get_by_role("region", name="Recording")).to_contain_text("The log is off.")
    assert not site.rest("GET", "/v1/audit")["enabled"]


@pytest.mark.cluster(nodes=1)
def test_a_user_finds_who_deleted_its_object(site, s3, page):
    site.holdfast("audit", "enable", "--no-reads")
    key = new_key(site, "laptop", "--user", "ada")
    site.holdfast("mb", "hf://diary", **key, HOLDFAST_ADMIN_TOKEN="")
    s3.put_object(Bucket="diary", Key="monday")
    s3.delete_object(Bucket="diary", Key="monday")
    wait_for_records(site, 2, "key=monday")
    press(page, "Sign out")
    browser.sign_in(page, *key.values(), lands_on="Buckets")
    page.goto("/console/buckets/diary/object?key=monday")
    follow(page, "Audit log")
    expect(operations(page)).to_have_text(["DeleteObject", "PutObject"])
    expect(page.locator("tbody tr").first).to_contain_text(site.cluster.environment["AWS_ACCESS_KEY_ID"])
    expect(page.get_by_role("region", name="Recording")).to_have_count(0)
    fill(page, {"Bucket": BUCKET})
    press(page, "Search")
    expect(page.locator(".audit .problem")).to_contain_text("the owner of a bucket")
    inspect(page, "audit-refused")
