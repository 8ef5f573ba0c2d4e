"""Links and totals beside the list of files, and names that would read backwards, in Chromium."""

from urllib.parse import parse_qs, quote, urlsplit

import pytest
import requests
from playwright.sync_api import expect
from test_files import choose, fill, says, visit
from test_version_pages import BUCKET, HOME, confirm, inspect, page, press, s3  # noqa: F401

pytestmark = [pytest.mark.soak, pytest.mark.needs("chromium"), pytest.mark.cluster(nodes=1)]


def invent_endless_folder(tab):
    """Answers each listing without a delimiter with 1,000 objects of 1 KiB. Returns the positions that were asked for."""
    asked = []

    def answer(route):
        query = parse_qs(urlsplit(route.request.url).query)
        if "delimiter" in query:
            return route.fallback()
        asked.append(int(query.get("after", ["0"])[0]))
        objects = [{"key": f"big/{asked[-1] + number}", "size": 1024} for number in range(1000)]
        return route.fulfill(json={"objects": objects, "prefixes": [], "next": str(asked[-1] + 1000)})

    tab.route(f"**/v1/buckets/{BUCKET}/objects?*", answer)
    return asked


def test_a_row_and_a_selection_are_shared(s3, page):  # noqa: F811
    fill(s3, "a+b #1.txt", "c.txt", "trip/d.txt", "trip/more/e.txt")
    s3.put_object(Bucket=BUCKET, Key="void/", Body=b"")
    visit(page)
    dialog = page.get_by_role("dialog")
    links = dialog.locator(".command code")
    press(page, "Share a+b #1.txt")
    dialog.get_by_label("Good for").select_option("86400")
    press(page, "Make a link")
    assert "X-Amz-Expires=86400" in links.inner_text() and requests.get(links.inner_text()).text == "a+b #1.txt"
    inspect(page, "share-one")
    dialog.get_by_label("Good for").select_option("3600")
    expect(links).to_have_count(0)
    page.keyboard.press("Escape")
    expect(page.get_by_role("button", name="Share a+b #1.txt")).to_be_focused()

    choose(page, "void/")
    press(page, "Share")
    says(page, "There is no object to share")
    choose(page, "c.txt", "trip/")
    page.keyboard.press("s")
    press(page, "Make 3 links")
    inspect(page, "share-several")
    press(page, "Copy all 3")
    copied = page.evaluate("navigator.clipboard.readText()").split("\n")
    assert [requests.get(link).text for link in copied] == ["c.txt", "trip/d.txt", "trip/more/e.txt"]
    press(page, "Close")

    asked = invent_endless_folder(page)
    press(page, "Share")
    says(page, "more than 100 objects")
    assert asked == [0]


def test_a_folder_and_a_history_have_totals(s3, page):  # noqa: F811
    s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    for key, size in (("trip/", 0), ("trip/a", 1024), ("trip/more/b", 2048), ("tripod", 1024)):
        s3.put_object(Bucket=BUCKET, Key=key, Body=bytes(size))
    totals = page.locator(".tally")
    visit(page, prefix="trip/")
    expect(totals).to_have_text("2 objects, 3.0 KiB", use_inner_text=True)
    inspect(page, "folder-totals")
    page.locator("input[type=file]").first.set_input_files({"name": "c", "mimeType": "text/plain", "buffer": bytes(1024)})
    expect(totals).to_have_text("3 objects, 4.0 KiB", use_inner_text=True)

    # The history shows 25 versions at once.
    s3.delete_object(Bucket=BUCKET, Key="tripod")
    for _ in range(29):
        s3.put_object(Bucket=BUCKET, Key="tripod", Body=bytes(1024))
    page.goto(f"{HOME}/history?key=tripod")
    expect(totals).to_have_text("30 versions, 30.0 KiB, and 1 delete marker", use_inner_text=True)
    inspect(page, "history-totals")


def test_a_huge_folder_is_counted_only_as_far_as_asked(s3, page):  # noqa: F811
    fill(s3, "big/0")
    asked, totals = invent_endless_folder(page), page.locator(".tally")
    visit(page, prefix="big/")
    expect(totals).to_contain_text("At least 1,000 objects, 1000 KiB")
    inspect(page, "folder-huge")
    assert asked == [0]
    press(page, "Count more")
    expect(totals).to_contain_text("At least 101,000 objects, 98.6 MiB", timeout=120_000)
    expect(totals.get_by_role("button")).to_have_text("Count more")
    assert asked == list(range(0, 101_000, 1000))

    page.route("**/objects?*after=103000", lambda route: None, times=1)
    press(page, "Count more")
    expect(totals).to_contain_text("At least 103,000 objects")
    expect(totals.get_by_role("progressbar")).to_be_visible()
    press(page, "Stop counting")
    expect(totals.get_by_role("button")).to_have_text("Count more")
    assert len(asked) == 103


def test_no_page_shows_a_name_backwards(site, s3, page):  # noqa: F811
    """Only the list of files and the audit log escaped U+202E. Elsewhere `gpj.exe` read as `exe.jpg`."""
    key, shown = "a\u2067/b\u202egpj.exe", "b\\u202egpj.exe"
    s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    s3.put_object(Bucket=BUCKET, Key=key, Body=b"kelp")
    site.rest("POST", "/v1/keys", {"name": key})

    def assert_escaped():
        expect(page.locator("body")).to_contain_text(shown)
        assert not {"\u2067", "\u202e"} & set(page.locator("body").text_content() + page.title()), page.url

    for path in ("/console/keys", f"{HOME}/history?key={quote(key)}", f"{HOME}/object?key={quote(key)}"):
        page.goto(path)
        assert_escaped()
    press(page, "Delete")
    confirm(page, shown)
    expect(page.locator(".notices")).to_contain_text("is deleted")
    assert_escaped()
    page.goto(f"{HOME}/deleted?prefix={quote(key[:3])}")
    assert_escaped()
