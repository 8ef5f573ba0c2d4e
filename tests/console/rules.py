"""The page Rules: what will expire is shown, and a rule that deletes at once must be confirmed."""

import json

import objects
from browser import SIZES, Browser, overflows, picture, sign_in, violations
from harness import ACCESS_KEY, KIB, REST_ENDPOINTS, SECRET_KEY, check, s3_client
from playwright.sync_api import expect


def rules(opened: Browser) -> None:
    s3 = s3_client()
    s3.create_bucket(Bucket="camera")
    for key, size in {"logs/monday": 40, "logs/<b>tuesday": 60, "raw/kelp.dng": 300, "album/kelp.jpg": 90}.items():
        s3.put_object(Bucket="camera", Key=key, Body=bytes(size * KIB))
    raw = {"ID": "raw files", "Status": "Enabled", "Filter": {"Prefix": "raw/"}, "Expiration": {"Date": "2099-01-01T00:00:00Z"}}
    for kind, configuration in {"lifecycle": [raw], "quota": {"Objects": 10}}.items():
        objects.rest("PUT", f"/v1/buckets/camera/configurations/{kind}", json.dumps({"configuration": configuration}).encode(), content_type="application/json")
    with check("the page Rules sets an expiry and encryption, and shows what will expire when"), opened.page(REST_ENDPOINTS[0]) as page:
        sign_in(page, ACCESS_KEY, SECRET_KEY)
        page.goto("/console/buckets/camera")
        page.get_by_role("link", name="Rules", exact=True).click()
        page.get_by_text("4 of 10 objects").wait_for()
        page.get_by_label("Prefix", exact=True).fill("logs/")
        page.get_by_label("Delete after days").fill("30")
        page.get_by_role("button", name="Add the rule").click()
        page.get_by_role("link", name="logs/<b>tuesday").wait_for()
        day = s3.list_objects_v2(Bucket="camera", Prefix="logs/")["Contents"][0]["LastModified"].date()
        days = page.get_by_role("region", name="What will expire").locator("tbody tr")
        expect(days).to_have_text([f"{day.fromordinal(day.toordinal() + 31)}2100 KiB", "2099-01-011300 KiB"])
        page.reload()
        days.first.wait_for()
        picture(page, "rules-wide-light")
        page.get_by_role("button", name="Encrypt new objects").click()
        page.get_by_text("New objects are encrypted.").wait_for()
        assert s3.put_object(Bucket="camera", Key="new")["ServerSideEncryption"] == "AES256"

        page.set_viewport_size(SIZES["narrow"])
        page.get_by_text("Edit all of it").first.click()
        page.get_by_label("JSON or XML").first.fill(json.dumps([raw | {"Expiration": {"Date": "2020-01-01"}}]))
        page.get_by_role("button", name="Replace").first.click()
        page.get_by_text("1 object with 300 KiB will be deleted for good").wait_for()
        picture(page, "rules-narrow-light", full=True)
        assert not (found := violations(page)) and overflows(page) <= 0, found
        page.get_by_role("button", name="Cancel").click()
        assert s3.get_bucket_lifecycle_configuration(Bucket="camera")["Rules"][0]["Expiration"]["Date"].year == 2099
        opened.assert_no_complaints()
