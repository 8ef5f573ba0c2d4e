"""The console's pages about versions and locks, in Chromium. Each test checks through S3 what the page has done.

Key names and bodies contain markup, which must stay text. The browser's time zone is not UTC, so a time that is converted wrongly shows.
"""

import json
import re
import urllib.request
from datetime import UTC, datetime, timedelta, timezone
from itertools import product
from pathlib import Path
from urllib.parse import urlencode

import browser
import pytest
from fixtures.cluster import until
from identity.rest_calls import client_of
from playwright.sync_api import expect

pytestmark = [pytest.mark.soak, pytest.mark.needs("chromium")]

BUCKET = "photos"
HOME = f"/console/buckets/{BUCKET}"
FOLDER = "2026 <i>&amp;/"
NAME = "<img src=x onerror=alert(1)> \"a+b\" 100%?#.txt"
KEY = FOLDER + NAME
# India has no summer time.
ZONE_NAME, ZONE = "Asia/Kolkata", timezone(timedelta(hours=5, minutes=30))


@pytest.fixture
def s3(cluster):
    client = cluster.s3()
    client.create_bucket(Bucket=BUCKET)
    return client


@pytest.fixture(params=browser.SCREENS, ids="-".join)
def page(request, cluster, pytestconfig, monkeypatch):
    monkeypatch.setenv("TZ", ZONE_NAME)
    monkeypatch.setattr(browser, "PICTURES", pytestconfig.getoption("pictures"))
    expect.set_options(timeout=15_000)
    with browser.browser() as opened, opened.page(cluster.rest_endpoints[0], *request.param) as signed_in:
        browser.sign_in(signed_in, cluster.environment["AWS_ACCESS_KEY_ID"], cluster.environment["AWS_SECRET_ACCESS_KEY"])
        yield signed_in
        opened.assert_no_complaints()


def inspect(page, name):
    """Checks the page in both themes and sizes."""
    assert page.locator("main img[src=x], main i:not(.meter i), main script").count() == 0
    for dismiss in page.get_by_label("Dismiss").element_handles():
        dismiss.evaluate("button => button.click()")
    own = ("wide", "light") if page.viewport_size == browser.SIZES["wide"] else ("narrow", "dark")
    # The test goes on with the last of these.
    for size, theme in sorted(product(browser.SIZES, ("light", "dark")), key=lambda screen: screen == own):
        page.set_viewport_size(browser.SIZES[size])
        # A new size keeps the old offset, at which the sticky status bar may cover half of a button.
        page.evaluate("window.scrollTo(0, 0)")
        page.emulate_media(color_scheme=theme)
        browser.picture(page, f"{name}-{size}-{theme}", full=size == "narrow")
        assert browser.violations(page) == [] and browser.overflows(page) <= 0, (name, size, theme)


def press(page, name):
    page.get_by_role("button", name=name, exact=True).click()


def follow(page, name):
    page.locator("main").get_by_role("link", name=name, exact=True).click()


def confirm(page, word):
    question = page.locator("form.confirm")
    expect(question.locator("[type=submit]")).to_be_disabled()
    question.get_by_role("textbox").fill(word)
    question.locator("[type=submit]").click()


def fill_time(page, label, time):
    # Chromium normalizes the value, and drops seconds that are zero.
    page.get_by_label(label).fill(time.astimezone(ZONE).strftime("%Y-%m-%dT%H:%M:%S").removesuffix(":00"))


def set_versioning(s3, status="Enabled"):
    s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": status})


def put(s3, key, body, kind="text/plain"):
    return s3.put_object(Bucket=BUCKET, Key=key, Body=body, ContentType=kind).get("VersionId")


def version_ids(s3):
    return [one["VersionId"] for one in s3.list_object_versions(Bucket=BUCKET).get("Versions", [])]


def contents(s3):
    keys = [one["Key"] for one in s3.list_objects_v2(Bucket=BUCKET).get("Contents", [])]
    return {key: s3.get_object(Bucket=BUCKET, Key=key)["Body"].read().decode() for key in keys}


def choose(page, version_id):
    page.get_by_role("row").filter(has_text=version_id[:8]).get_by_role("link").click()
    expect(page.get_by_role("region", name="Chosen version")).to_contain_text(version_id)


def test_settings_ask_before_what_cannot_be_undone(s3, page):
    page.goto(HOME)
    follow(page, "Versioning")
    press(page, "Enable versioning")
    press(page, "Suspend…")
    confirm(page, BUCKET)
    page.get_by_text("Suspended. Existing versions are kept").wait_for()
    assert s3.get_bucket_versioning(Bucket=BUCKET)["Status"] == "Suspended"
    page.get_by_label("Keep for days").fill("30")
    press(page, "Save the limit")
    confirm(page, BUCKET)
    page.get_by_text("A version is kept for 30 days").wait_for()
    assert s3.get_bucket_lifecycle_configuration(Bucket=BUCKET)["Rules"][0]["NoncurrentVersionExpiration"] == {"NoncurrentDays": 30}

    page.get_by_label("Default retention").select_option("compliance")
    page.get_by_label("Period").fill("90")
    press(page, "Turn on…")
    page.get_by_text("Nobody, not even the root key, can delete a new version for 90 days").wait_for()
    inspect(page, "versioning")
    assert s3.get_bucket_versioning(Bucket=BUCKET)["Status"] == "Suspended"
    confirm(page, BUCKET)
    page.get_by_text("Each new version is locked for 90 days in compliance mode").wait_for()
    lock = s3.get_object_lock_configuration(Bucket=BUCKET)["ObjectLockConfiguration"]
    assert lock["Rule"]["DefaultRetention"] == {"Mode": "COMPLIANCE", "Days": 90}
    expect(page.get_by_role("button", name="Suspend…")).to_have_count(0)
    page.get_by_label("Default retention").select_option("none")
    press(page, "Save the default")
    page.get_by_text("A version is locked only if its client asks for it").wait_for()

    page.goto(f"{HOME}/rules")
    page.get_by_text("deletes old versions after 30 days").wait_for()
    page.goto("/console/buckets")
    page.get_by_role("link", name="object lock").wait_for()


def test_history_previews_downloads_restores_and_destroys(s3, page):
    put(s3, KEY, "before versioning")
    set_versioning(s3)
    picture = put(s3, KEY, '<svg xmlns="http://www.w3.org/2000/svg" width="123" height="45"/>', "image/svg+xml")
    draft = put(s3, KEY, "<script>alert(1)</script> draft")
    final = put(s3, KEY, "final")
    page.goto(f"{HOME}/object?{urlencode({'key': KEY})}")
    follow(page, "History")
    expect(page.locator(".preview")).to_have_text("final")
    expect(page.locator("main h1")).to_contain_text(NAME)
    choose(page, "null")
    expect(page.locator(".preview")).to_have_text("before versioning")
    choose(page, picture)
    expect(page.locator(".preview img")).to_have_js_property("naturalWidth", 123)
    choose(page, draft)
    page.reload()
    expect(page.locator(".preview")).to_have_text("<script>alert(1)</script> draft")
    with page.expect_download() as download:
        follow(page, "Download")
    assert Path(download.value.path()).read_text() == "<script>alert(1)</script> draft"

    page.get_by_role("button", name="Restore").dblclick()
    expect(page.locator(".history tbody tr")).to_have_count(5)
    assert contents(s3) == {KEY: "<script>alert(1)</script> draft"}
    restored, *older = version_ids(s3)
    assert older == [final, draft, picture, "null"]
    press(page, "Delete for good…")
    inspect(page, "history-removal")
    confirm(page, restored[:8])
    expect(page.locator(".preview")).to_have_text("final")
    assert version_ids(s3) == older

    for number in range(25):
        put(s3, KEY, str(number))
    page.reload()
    follow(page, "Older")
    expect(page.locator(".history tbody code")).to_have_text([version_id[:8] for version_id in older])
    choose(page, picture)


def test_a_version_is_retained_and_held(s3, page):
    set_versioning(s3)
    s3.put_object_lock_configuration(Bucket=BUCKET, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
    key = "contracts/harbour.txt"
    draft, signed = (put(s3, key, f"Mooring at pier 4\n\n{state}") for state in ("Draft.", "Signed by both parties."))
    s3.delete_object(Bucket=BUCKET, Key=key)
    later = datetime.now(UTC).replace(microsecond=0) + timedelta(days=30)
    page.goto(f"{HOME}/history?{urlencode({'key': key})}")
    remove = page.get_by_role("button", name="Delete for good…")

    choose(page, draft)
    fill_time(page, "Until", later)
    press(page, "Save the retention")
    page.get_by_text("Retained in governance mode").wait_for()
    assert s3.get_object_retention(Bucket=BUCKET, Key=key, VersionId=draft)["Retention"] == {"Mode": "GOVERNANCE", "RetainUntilDate": later}
    fill_time(page, "Until", later - timedelta(days=1))
    press(page, "Save the retention")
    confirm(page, draft[:8])
    expect(page.locator("form.confirm")).to_have_count(0)
    assert s3.get_object_retention(Bucket=BUCKET, Key=key, VersionId=draft)["Retention"]["RetainUntilDate"] == later - timedelta(days=1)
    press(page, "Place a legal hold")
    expect(remove).to_be_disabled()
    assert s3.get_object_legal_hold(Bucket=BUCKET, Key=key, VersionId=draft)["LegalHold"] == {"Status": "ON"}

    choose(page, signed)
    page.get_by_label("Mode").select_option("compliance")
    fill_time(page, "Until", later)
    press(page, "Save the retention")
    page.get_by_text("Nobody, not even the root key").wait_for()
    assert "ObjectLockMode" not in s3.head_object(Bucket=BUCKET, Key=key, VersionId=signed)
    confirm(page, signed[:8])
    expect(remove).to_be_disabled()
    expect(page.locator(".preview")).to_contain_text("Signed")
    inspect(page, "history")
    fill_time(page, "Until", later - timedelta(days=1))
    press(page, "Save the retention")
    confirm(page, signed[:8])
    expect(page.get_by_role("region", name="Lock").get_by_role("alert")).to_contain_text("Nothing was changed.")
    assert s3.get_object_retention(Bucket=BUCKET, Key=key, VersionId=signed)["Retention"]["RetainUntilDate"] == later

    choose(page, draft)
    press(page, "Release the hold")
    remove.click()
    page.get_by_text("This bypasses its retention").wait_for()
    confirm(page, draft[:8])
    expect(page.locator(".history tbody tr")).to_have_count(2)
    assert version_ids(s3) == [signed]
    press(page, "Undelete")
    page.get_by_role("link", name="Current object").wait_for()
    assert list(contents(s3)) == [key]


@pytest.mark.cluster(nodes=1, settings=["unsafe_lifecycle_day_s=2"])
def test_the_page_of_a_rewind_offers_a_key_that_sees_that_time(site, s3, page):
    set_versioning(s3)
    put(s3, KEY, "good")
    # The page's time is a whole second, and includes the writes of that second.
    then = datetime.now(UTC).replace(microsecond=0)
    until(lambda: datetime.now(UTC) > then + timedelta(seconds=1.1))
    put(s3, KEY, "wrecked")
    page.goto(f"{HOME}/rewind?{urlencode({'prefix': FOLDER, 'to': then.isoformat()})}")
    press(page, "Create such a key")
    sheet = page.get_by_label("A key that sees the past")
    expect(sheet).to_contain_text(f"This key reads {BUCKET}/{FOLDER} as it was")
    inspect(page, "past-key")
    key_id, secret = re.findall(r"AWS_\w+=(\w+)", sheet.inner_text())
    past = client_of(site, {"access_key_id": key_id, "secret_access_key": secret})
    assert past.get_object(Bucket=BUCKET, Key=KEY)["Body"].read() == b"good"
    page.goto("/console/keys")
    page.get_by_role("button", name="sees the past").click()
    page.get_by_text(f"It only reads {BUCKET}/{FOLDER} as it was").wait_for()
    inspect(page, "past-key-listed")


def test_deleted_objects_are_shown_on_request_and_undeleted(s3, page):
    set_versioning(s3)
    before = {KEY: "deleted", f"{FOLDER}kept": "kept"}
    for key, body in before.items():
        put(s3, key, body)
    page.goto(f"{HOME}?{urlencode({'prefix': FOLDER})}")
    page.get_by_label(f"Choose {KEY}").check()
    press(page, "Delete 1 object")
    page.get_by_text("You can undelete later.").wait_for()
    confirm(page, "1")
    expect(page.get_by_role("link", name=NAME)).to_have_count(0)
    press(page, "More")
    page.get_by_role("link", name="Rewind…").wait_for()
    inspect(page, "objects-versioned")

    page.goto(f"{HOME}/object?{urlencode({'key': KEY})}")
    page.get_by_text(f"{KEY} was deleted").wait_for()
    page.get_by_role("link", name="History").wait_for()
    page.goto(HOME)
    press(page, "More")
    follow(page, "Show deleted")
    expect(page.locator("main h1")).to_contain_text("Deleted objects")
    follow(page, FOLDER)
    expect(page.locator("tbody th")).to_have_text([NAME])
    inspect(page, "deleted")
    press(page, f"Undelete {KEY}")
    page.get_by_role("link", name="Undeleted").wait_for()
    assert contents(s3) == before


def test_a_folder_is_rewound_after_a_preview_and_a_question(cluster, s3, page):
    set_versioning(s3)
    folder, notes = "2026/", "2026/<i>notes & a+b.txt"
    before = {notes: "old"} | {f"{folder}{name}": name for name in ("kelp.jpg", "same.jpg", "trip/otter.jpg", "trip/seal.jpg")}
    for key, body in (before | {"outside": "old"}).items():
        put(s3, key, body)
    moment = s3.head_object(Bucket=BUCKET, Key="outside")["LastModified"]
    until(lambda: datetime.now(UTC) > moment + timedelta(seconds=1))
    for key in (notes, f"{folder}kelp.jpg", f"{folder}ransom.txt", "outside"):
        put(s3, key, "new")
    for name in ("otter", "seal"):
        s3.delete_object(Bucket=BUCKET, Key=f"{folder}trip/{name}.jpg")
    damaged, versions = contents(s3), version_ids(s3)

    page.goto(f"{HOME}?{urlencode({'prefix': folder})}")
    press(page, "More")
    follow(page, "Rewind…")
    fill_time(page, "Back to", moment)
    press(page, "Preview")
    page.get_by_text("2 overwritten, 2 deleted, 1 new").wait_for()
    page.get_by_label("Keep the new objects").check()
    expect(page.get_by_role("row").filter(has_text="ransom.txt")).to_contain_text("keep")
    press(page, "Rewind…")
    inspect(page, "rewind")
    assert contents(s3) == damaged

    # One request is held back, so that the progress can be seen.
    held = []
    page.route(re.compile("/restore/.*seal"), lambda route: held.append(route), times=1)
    confirm(page, "4")
    expect(page.get_by_role("progressbar")).to_have_js_property("value", 3)
    inspect(page, "rewind-progress")
    held[0].continue_()
    page.get_by_text("Rewound 4 objects.").wait_for()
    assert contents(s3) == before | {f"{folder}ransom.txt": "new", "outside": "new"}

    page.reload()
    page.get_by_text("0 overwritten, 0 deleted, 1 new").wait_for()
    press(page, "Rewind…")
    set_versioning(s3, "Suspended")
    confirm(page, "1")
    page.get_by_text("A rewind needs versioning to be enabled").wait_for()
    set_versioning(s3)
    page.reload()
    press(page, "Rewind…")
    confirm(page, "1")
    page.get_by_text("Rewound 1 object.").wait_for()
    assert contents(s3) == before | {"outside": "new"}
    assert set(versions) < set(version_ids(s3))


def test_a_key_that_only_reads_sees_the_history_and_is_told_why_it_cannot_restore(cluster, s3, page):
    set_versioning(s3)
    old, new = put(s3, KEY, "old"), put(s3, KEY, "new")
    headers = {"Authorization": f"Bearer {cluster.environment['HOLDFAST_ADMIN_TOKEN']}", "Content-Type": "application/json"}
    rights = json.dumps({"name": "reader", "rights": ["read"], "buckets": [BUCKET]}).encode()
    with urllib.request.urlopen(urllib.request.Request(f"{cluster.rest_endpoints[0]}/v1/keys", rights, headers)) as answer:
        key = json.load(answer)
    press(page, "Sign out")
    page.get_by_label("Access key ID").wait_for()
    browser.sign_in(page, key["access_key_id"], key["secret_access_key"], lands_on="Buckets")
    page.goto(f"{HOME}/object?{urlencode({'key': KEY})}")
    follow(page, "History")
    choose(page, old)
    expect(page.locator(".preview")).to_have_text("old")
    press(page, "Restore")
    expect(page.get_by_role("alert")).to_contain_text("Nothing was changed.")
    assert version_ids(s3) == [new, old]
