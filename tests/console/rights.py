"""Rights in the console: a limited key from its creation to its own session, and a public bucket."""

import json
import re

import objects
from browser import Browser, overflows, picture, sign_in, violations
from harness import ACCESS_KEY, REST_ENDPOINTS, SECRET_KEY, check
from playwright.sync_api import Page, expect

POLICY = {
    "Statement": {
        "Effect": "Allow",
        "Principal": "*",
        "NotAction": "s3:ListBucket",
        "NotResource": "arn:aws:s3:::team/<b>x</b>/*",
        "Condition": {"StringLike": {"aws:Referer": "shop*"}},
    }
}


def limited_key(page: Page, other: Page) -> None:
    page.goto("/console/keys")
    page.get_by_label("Name of the new key").fill("reports")
    page.get_by_role("combobox").select_option("read")
    page.get_by_label("Buckets, with commas").fill("team")
    page.get_by_label("Prefix").fill("2026/")
    page.get_by_role("button", name="New key").click()
    key, secret = re.findall(r"=(\S+)", page.locator(".command code", has_text="AWS_ACCESS_KEY_ID").inner_text())
    page.get_by_role("button", name="Rights of reports: read on team/2026/").click()
    sheet = page.get_by_role("form", name="Rights of reports")
    expect(sheet).to_contain_text("Allows this key to read: on all objects of team that begin with 2026/.")
    picture(page, "rights-wide-light", full=True)
    # A change takes 2 s, so its result is looked at last.
    text = sheet.locator("textarea")
    text.fill(text.input_value().replace('"s3:GetObject*"', '"s3:GetObject*", "s3:DeleteObject"'))
    sheet.get_by_role("button", name="Replace the rights").click()

    asked: list[str] = []
    other.on("request", lambda request: asked.append(request.url))
    sign_in(other, key, secret, lands_on="Buckets")
    expect(other.locator("nav a")).to_have_text(["Buckets"])
    expect(other.locator("tbody th")).to_have_text(["team"])
    other.get_by_role("link", name="team").click()
    other.get_by_text("may not list").wait_for()
    other.get_by_label("Keys that begin with").fill("2026/")
    other.keyboard.press("Enter")
    other.get_by_role("link", name="plan.txt").click()
    other.get_by_text("grow kelp").wait_for()
    picture(other, "limited-wide-light")
    assert not [url for url in asked if re.search("/v1/(?!buckets)", url)], asked
    sheet.get_by_text("to read, delete:").wait_for()


def public_bucket(page: Page) -> None:
    page.set_viewport_size({"width": 360, "height": 740})
    page.goto("/console/buckets/team/access")
    page.get_by_label("Policy in JSON").fill(json.dumps(POLICY))
    page.get_by_role("button", name="Save the policy").click()
    expect(page.locator(".confirm li")).to_have_text(
        "Allows anybody to do anything EXCEPT list objects: on everything EXCEPT all objects of team that begin with <b>x</b>/; "
        "only if the Referer, which anybody can forge, matches shop*."
    )
    assert not objects.rest("GET", "/v1/buckets/team/policy")[0]["public"]
    picture(page, "access-narrow-light", full=True)
    assert not (found := violations(page)) and overflows(page) <= 0, found
    page.get_by_label("Type team to go on").fill("team")
    page.get_by_role("button", name="Make it public").click()
    page.get_by_role("button", name="Remove the policy").wait_for()
    page.get_by_role("link", name="Buckets").click()
    expect(page.locator("tbody th:has(.tag)")).to_have_text(["team public"])


def users(page: Page) -> None:
    page.set_viewport_size({"width": 1280, "height": 800})
    page.goto("/console/keys")
    page.get_by_label("Name of the new key").fill("laptop")
    page.get_by_label("User", exact=True).fill("alice")
    page.get_by_label("Rights", exact=True).select_option("all")
    page.get_by_role("button", name="New key").click()
    page.get_by_role("button", name="Rights of laptop: as its user").wait_for()
    page.goto("/console/buckets/team/access")
    page.get_by_label("User", exact=True).fill("alice")
    for button, result in (("Change the owner", "belongs to alice"), ("Turn ACLs on", "ACLs are on")):
        page.get_by_role("button", name=button).click()
        page.get_by_label("Type team to go on").fill("team")
        page.keyboard.press("Enter")
        page.get_by_text(result).wait_for()
    picture(page, "owner-wide-light")
    page.goto("/console/keys")
    page.get_by_role("cell", name="alice").wait_for()
    picture(page, "keys-wide-light")


def rights(opened: Browser) -> None:
    objects.rest("POST", "/v1/buckets", b'{"name": "team"}', content_type="application/json")
    objects.rest("PUT", "/v1/buckets/team/objects/2026/plan.txt", b"grow kelp", content_type="text/plain")
    with opened.page(REST_ENDPOINTS[0]) as page, opened.page(REST_ENDPOINTS[0]) as other:
        sign_in(page, ACCESS_KEY, SECRET_KEY)
        with check("a limited key is made, said in words and changed; its console has its bucket and no cluster"):
            limited_key(page, other)
            opened.assert_no_complaints()
        with check("a bucket becomes public after a warning that leaves nothing out, and is marked"):
            public_bucket(page)
            # The warning begins with a refusal by the node.
            opened.complaints = [text for text in opened.complaints if "status of 409" not in text]
            opened.assert_no_complaints()
        with check("a key gets a user, and a bucket an owner and ACLs"):
            users(page)
            opened.assert_no_complaints()
