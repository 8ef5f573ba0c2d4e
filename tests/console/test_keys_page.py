"""The console's page of keys, and the other forms that take a key, a prefix or a resource, in Chromium."""

import json

import pytest
import test_forms
from playwright.sync_api import expect
from test_forms import MARKUP, fill
from test_version_pages import inspect, press

pytestmark = [pytest.mark.soak, pytest.mark.needs("chromium"), pytest.mark.cluster(nodes=1)]
page, s3 = test_forms.page, test_forms.s3

TYPO = "the bucket phtos does not exist; did you mean photos?"


def test_keys_are_listed_by_name_with_their_rights_and_a_typo_gets_a_warning(site, s3, page):
    """The list called every key "limited", in the order of the random ids, and the form took a mistyped bucket without a word."""
    reads = {"Effect": "Allow", "Action": ["s3:GetObject*"], "Resource": ["arn:aws:s3:::photos/*"]}
    lists_more = {"Effect": "Allow", "Action": ["s3:ListBucket", "s3:ListBucketVersions"], "Resource": ["arn:aws:s3:::*"]}
    for name, rights in {
        "zulu": {"rights": ["admin"]},
        "Mike": {"rights": ["read", "write"], "buckets": ["photos"], "prefix": f"{MARKUP}/"},
        "kilo": {"policy": json.dumps({"Statement": [reads, lists_more]})},
    }.items():
        site.rest("POST", "/v1/keys", {"name": name} | rights)
    page.goto("/console/keys")
    fill(page, {"Name of the new key": "alpha", "Buckets, with commas": "phtos", "Prefix": "web"})
    press(page, "New key")
    expect(page.locator(".rights")).to_contain_text(TYPO)
    expect(page.locator(".rights")).to_contain_text('the prefix "web" is no folder')
    expect(page.locator(".key-list tbody th div")).to_have_text(["alpha", "kilo", "Mike", "root", "zulu"])
    words = ["read on phtos/web", "by its own policy", f"read, write on photos/{MARKUP}/", "admin on all buckets"]
    expect(page.locator(".key-list button[aria-label^='Rights of']")).to_have_text(words)
    inspect(page, "keys-by-name")


def test_the_other_forms_read_names_and_prefixes_as_the_commands_do(site, s3, page):
    key_id = site.rest("POST", "/v1/keys", {"name": "app", "rights": ["read"]})["access_key_id"]
    page.goto("/console/why?access_key_id=app&action=GetObject&bucket=arn:aws:s3:::photos/a")
    expect(page.get_by_label("Answer").get_by_role("heading")).to_have_text("Allowed")

    page.goto("/console/roles")
    press(page, "New role")
    page.get_by_label("Trusts the").select_option("key:")
    fill(page, {"Name": "readers", "Its name or ID": "app", "Buckets, with commas": "phtos"})
    press(page, "Save the role")
    page.get_by_text(TYPO).wait_for()
    assert site.rest("GET", "/v1/roles")["roles"][0]["trusts"] == [f"key:{key_id}"]

    page.goto("/console/buckets/photos/rules")
    for prefix in ("web/*", "*", "/web/", "./web", "hf://photos/web/", "web"):
        said = site.holdfast("bucket", "set", "photos", "--abort-uploads", "7d", "--prefix", prefix).stderr
        page.get_by_label("Prefix", exact=True).first.fill(prefix)
        page.get_by_text(said.splitlines()[0].removeprefix("warning: ")).wait_for()
    inspect(page, "odd-prefix")
    page.get_by_label("Prefix", exact=True).first.fill("web/")
    expect(page.get_by_text('the prefix "')).to_have_count(0)
