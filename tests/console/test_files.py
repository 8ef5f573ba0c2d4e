"""The console's file manager, in Chromium. Each test checks through S3 what the page has done.

Each task is done at two sizes, and every state that is inspected is checked at both and in both themes.
"""

import colorsys
import http.client
import json
import re
import struct
import time
import zipfile
import zlib
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlencode, urlsplit

import browser
import pytest
from playwright.sync_api import expect
from test_imports_page import rest
from test_version_pages import BUCKET, HOME, confirm, contents, follow, inspect, page, press, put, s3  # noqa: F401

pytestmark = [pytest.mark.soak, pytest.mark.needs("chromium")]

MARKUP = "<img src=x onerror=alert(1)>"


def fill(client, *keys):
    for key in keys:
        put(client, key, key)


def visit(tab, **query):
    tab.goto(f"{HOME}?{urlencode(query)}")


def choose(tab, *keys):
    for key in keys:
        tab.get_by_label(f"Choose {key}", exact=True).check()


def shows(tab, *names):
    expect(tab.locator(".file-name")).to_have_text(list(names))


def says(tab, text, timeout=15_000):
    expect(tab.locator(".notices")).to_contain_text(text, timeout=timeout)
    for dismiss in tab.get_by_label("Dismiss").element_handles():
        dismiss.evaluate("button => button.click()")


def submit(tab, label, text):
    tab.get_by_label(label).fill(text)
    tab.keyboard.press("Enter")


def downloaded(tab, button, name):
    with tab.expect_download(timeout=600_000) as download:
        press(tab, button)
    assert download.value.suggested_filename == name
    with zipfile.ZipFile(download.value.path()) as archive:
        return {entry.filename: archive.read(entry).decode() for entry in archive.infolist()}


def seascape(number):
    """A PNG of a sun above the sea, in colours of its own."""
    def pixel(x, y):
        if y < 70 and (x - 30 - number * 37 % 100) ** 2 + (y - 45) ** 2 < 200:
            return b"\xff\xe9\xb0"
        hue, light = (0.5 + number * 0.11, 0.55 + y / 250) if y < 70 else (0.55, 0.75 - y / 220)
        return bytes(int(255 * part) for part in colorsys.hls_to_rgb(hue % 1, light, 0.5))

    def chunk(kind, data):
        return struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))

    rows = b"".join(b"\0" + b"".join(pixel(x, y) for x in range(160)) for y in range(120))
    head = chunk(b"IHDR", struct.pack(">IIBBBBB", 160, 120, 8, 2, 0, 0, 0))
    return b"\x89PNG\r\n\x1a\n" + head + chunk(b"IDAT", zlib.compress(rows)) + chunk(b"IEND", b"")


def test_a_folder_is_created_filled_downloaded_renamed_moved_and_deleted(s3, page):  # noqa: F811
    s3.create_bucket(Bucket="attic")
    s3.put_object(Bucket="attic", Key="old/", Body=b"")
    s3.put_object(Bucket=BUCKET, Key="plan.txt", Body=b"plan", ContentType="text/x-plan", Metadata={"by": "anna"}, Tagging="sea=kelp")
    visit(page)
    press(page, "New folder")
    submit(page, "Name of the folder", "..")
    expect(page.locator(".fault")).to_contain_text("cannot be “.” or “..”")
    submit(page, "Name of the folder", "trip")
    shows(page, "trip/", "plan.txt")
    follow(page, "trip/")
    page.get_by_text("This folder is empty").wait_for()
    page.locator("input[type=file]").first.set_input_files({"name": "map.txt", "mimeType": "text/plain", "buffer": b"map"})
    shows(page, "map.txt")
    page.get_by_label("Close the list of uploads").click()
    press(page, "More")
    assert downloaded(page, "Download folder", "trip.zip") == {"map.txt": "map"}

    follow(page, BUCKET)
    choose(page, "trip/", "plan.txt")
    assert downloaded(page, "Download", "photos.zip") == {"plan.txt": "plan", "trip/": "", "trip/map.txt": "map"}
    press(page, "Move")
    submit(page, "To folder", "trip/deeper")
    expect(page.locator(".fault")).to_have_text("A folder cannot be moved into itself.")
    page.get_by_label("To bucket").select_option("attic")
    press(page, "old/")
    press(page, "Move here")
    says(page, "3 objects are moved.")
    assert contents(s3) == {}
    moved = s3.get_object(Bucket="attic", Key="old/plan.txt")
    assert (moved["ContentType"], moved["Metadata"], moved["TagCount"]) == ("text/x-plan", {"by": "anna"}, 1)

    page.goto("/console/buckets/attic?prefix=old/")
    choose(page, "old/trip/")
    press(page, "Rename")
    submit(page, "New name", "voyage")
    says(page, "2 objects are moved.")
    shows(page, "voyage/", "plan.txt")
    choose(page, "old/voyage/")
    press(page, "Delete 1 folder")
    page.get_by_text("Delete 2 objects of attic for good?").wait_for()
    confirm(page, "2")
    shows(page, "plan.txt")
    assert [one["Key"] for one in s3.list_objects_v2(Bucket="attic")["Contents"]] == ["old/", "old/plan.txt"]


def test_a_move_asks_before_it_replaces_and_works_by_keyboard(s3, page):  # noqa: F811
    fill(s3, "a.txt", "b.txt", "to/a.txt", "to/b.txt", "to/b (2).txt")

    def move(choice):
        page.get_by_label("Choose a.txt", exact=True).focus()
        for key in ("Shift+ArrowDown", "m"):
            page.keyboard.press(key)
        expect(page.get_by_label("To folder")).to_be_focused()
        page.get_by_role("button", name="to/", exact=True).wait_for()
        if choice == "Skip":
            inspect(page, "files-move")
        page.keyboard.type("to\n")
        expect(page.get_by_role("alertdialog")).to_contain_text("2 names exist already")
        if choice == "Skip":
            inspect(page, "files-names")
        page.get_by_role("button", name=choice).press("Enter")

    before = contents(s3)
    visit(page)
    move("Skip")
    says(page, "0 objects are moved. 2 skipped.")
    assert contents(s3) == before
    move("Keep both")
    shows(page, "to/")
    after = {key: key for key in before if key.startswith("to/")} | {"to/a (2).txt": "a.txt", "to/b (3).txt": "b.txt"}
    assert contents(s3) == after
    fill(s3, "a.txt", "b.txt")
    visit(page)
    move("Replace")
    shows(page, "to/")
    assert contents(s3) == after | {"to/a.txt": "a.txt", "to/b.txt": "b.txt"}

    page.get_by_label("Choose to/", exact=True).press("Space")
    page.keyboard.press("F2")
    page.keyboard.type("new\n")
    shows(page, "new/")
    page.get_by_label("Choose new/", exact=True).press("Space")
    page.keyboard.press("Delete")
    expect(page.get_by_label("Type 5 to go on")).to_be_focused()
    page.keyboard.type("5\n")
    page.get_by_text("Nothing is in this bucket yet").wait_for()
    assert contents(s3) == {}


def test_names_with_markup_dots_and_control_characters_mean_themselves(s3, page):  # noqa: F811
    names = [MARKUP, "..", "../up.txt", "/rooted", "back\\slash", "new\nline\x07", "\u202egpj.exe"]
    fill(s3, "up.txt", *(f"odd/{name}" for name in names))
    visit(page, prefix="odd/")
    shows(page, "../", "/", "..", MARKUP, "back\\slash", "new␊line␇", "\\u202egpj.exe")
    page.get_by_label("Choose all objects of this page").check()
    inspect(page, "files-odd")
    safe = [MARKUP, "__ (2)", "__/up.txt", "_/rooted", "back_slash", "new_line_", "_gpj.exe"]
    assert downloaded(page, "Download", "odd.zip") == {entry: f"odd/{name}" for entry, name in zip(safe, names, strict=True)}
    press(page, "Move")
    submit(page, "To folder", "<i>")
    says(page, "7 objects are moved.")
    assert contents(s3) == {"up.txt": "up.txt"} | {f"<i>/{name}": f"odd/{name}" for name in names}
    visit(page, prefix="<i>/")
    follow(page, "../")
    shows(page, "up.txt")
    visit(page)
    choose(page, "<i>/")
    press(page, "Delete 1 folder")
    page.get_by_text("Delete 7 objects").first.wait_for()
    inspect(page, "files-delete")
    confirm(page, "7")
    shows(page, "up.txt")
    assert contents(s3) == {"up.txt": "up.txt"}


def test_a_move_goes_to_the_folder_that_was_picked_or_meant(s3, page):  # noqa: F811
    fill(s3, "1", "2", "3", "/rooted/x", "two\nlines/x", "a/x", "a/a/x", "a/a/a/x")
    visit(page)
    for key, folders in (("1", ["two␊lines/"]), ("2", ["/", "rooted/"])):
        choose(page, key)
        for button in ("Move", *folders, "Move here"):
            press(page, button)
        says(page, "1 object is moved.")
        expect(page.get_by_label(f"Choose {key}", exact=True)).to_have_count(0)
    choose(page, "3")
    press(page, "Move")
    submit(page, "To folder", " pasted/ ")
    says(page, "1 object is moved.")

    # Each of these names is taken only until its object has moved, too.
    visit(page, prefix="a/")
    page.get_by_label("Choose all objects of this page").check()
    press(page, "Move")
    submit(page, "To folder", "")
    says(page, "3 objects are moved.")
    moved = {"two\nlines/1": "1", "/rooted/2": "2", "pasted/3": "3", "x": "a/x", "a/x": "a/a/x", "a/a/x": "a/a/a/x"}
    assert contents(s3) == moved | {key: key for key in ("/rooted/x", "two\nlines/x")}


def test_keep_both_replaces_neither_an_unreadable_object_nor_a_running_upload(cluster, s3, page):  # noqa: F811
    """A key that may list and write, but not read, took every numbered name for free."""
    def drop(name, body):
        page.locator("input[type=file]").first.set_input_files({"name": name, "mimeType": "text/plain", "buffer": body})

    fill(s3, "a.txt", "a (2).txt")
    policy = {"Statement": {"Effect": "Allow", "Action": ["s3:ListBucket", "s3:PutObject"], "Resource": f"arn:aws:s3:::{BUCKET}*"}}
    key = rest(cluster, "POST", "keys", {"policy": json.dumps(policy)})
    press(page, "Sign out")
    page.get_by_label("Access key ID").fill(key["access_key_id"])
    submit(page, "Secret access key", key["secret_access_key"])
    page.get_by_role("button", name="Sign out").wait_for()
    visit(page)
    shows(page, "a (2).txt", "a.txt")
    drop("a.txt", b"new")
    press(page, "Keep both")
    page.get_by_text("1 of 1 uploaded").wait_for()

    held = []
    page.route("**/objects/b.txt", lambda route: held.append(route))
    with page.expect_request("**/objects/b.txt"):
        drop("b.txt", b"first")
    drop("b.txt", b"second")
    press(page, "Keep both")
    held[0].continue_()
    page.get_by_text("3 of 3 uploaded").wait_for()
    assert contents(s3) == {"a.txt": "a.txt", "a (2).txt": "a (2).txt", "a (3).txt": "new", "b.txt": "first", "b (2).txt": "second"}


def test_files_are_sorted_searched_and_shown_as_pictures(s3, page):  # noqa: F811
    folder, pictures = "holiday/2026/", [seascape(number) for number in range(9)]
    sizes = {"budget.xlsx": 48_000, "diary.md": 7_300, "ferry.mp4": 2_400_000, "gulls.mp3": 310_000, "route.json": 900, "scans.zip": 99_000}
    for name, size in sizes.items():
        put(s3, folder + name, bytes(size))
    put(s3, f"{folder}beach-1.jpg", pictures[0], "image/png")
    fill(s3, f"{folder}tickets/ferry.pdf", "Cafe\u0301 BEACH.txt")
    for number in range(100):
        put(s3, f"{folder}coast/sunset-{number:03}.png", pictures[number % 9], "image/png")

    visit(page)
    shows(page, "holiday/", "Cafe\u0301 BEACH.txt")
    page.keyboard.press("Control+k")
    page.get_by_role("combobox", name="Find").fill("beach")
    expect(page.get_by_role("dialog")).to_contain_text("2 matches among 109 names.")
    inspect(page, "palette")
    page.get_by_role("option", name=f"{BUCKET}/{folder}beach-1.jpg").click()
    page.get_by_role("heading", name="beach-1.jpg").wait_for()

    visit(page, prefix=folder)
    press(page, "Size")
    by_size = sorted(sizes | {"beach-1.jpg": len(pictures[0])}, key=lambda name: -sizes.get(name, len(pictures[0])))
    shows(page, "coast/", "tickets/", *by_size)
    expect(page.get_by_role("button", name="Size")).to_be_focused()
    press(page, "View")
    page.get_by_label("Order").select_option("Oldest first")
    press(page, "View")
    page.reload()
    shows(page, "coast/", "tickets/", *sizes, "beach-1.jpg")
    press(page, "View")
    page.get_by_label("Order").select_option("Name, A to Z")
    press(page, "View")
    shows(page, "coast/", "tickets/", "beach-1.jpg", *sizes)
    kinds = page.locator(".file-icon").evaluate_all("icons => icons.map((icon) => icon.dataset.kind)")
    assert kinds == ["folder", "folder", "picture", "table", "document", "film", "sound", "code", "archive"]
    choose(page, f"{folder}tickets/", f"{folder}diary.md")
    inspect(page, "files")

    visit(page)
    page.get_by_label("Search names").fill("Beach")
    shows(page, "Cafe\u0301 BEACH.txt", f"{folder}beach-1.jpg")
    inspect(page, "files-search")
    page.get_by_label("Search names").fill("CAFÉ")
    shows(page, "Cafe\u0301 BEACH.txt")
    page.reload()
    shows(page, "Cafe\u0301 BEACH.txt")

    page.set_viewport_size(browser.SIZES["narrow"])
    visit(page, prefix=folder)
    press(page, "View")
    press(page, "Grid")
    follow(page, "coast/")
    page.reload()
    loaded = "[...document.querySelectorAll('.tile img')].filter((picture) => picture.naturalWidth === 160).length"
    expect(page.locator(".tile img").first).to_have_js_property("naturalWidth", 160)
    assert page.locator(".tile img").count() == 100 and page.evaluate(loaded) < 60
    inspect(page, "files-grid")


def test_emptying_a_bucket_says_what_stays(s3, page):  # noqa: F811
    s3.create_bucket(Bucket="vault", ObjectLockEnabledForBucket=True)
    for key, hold in (("a", "OFF"), ("a", "OFF"), ("deep/b", "OFF"), (MARKUP, "ON")):
        s3.put_object(Bucket="vault", Key=key, Body=b"x", ObjectLockLegalHoldStatus=hold)
    page.goto("/console/buckets/vault")
    press(page, "More")
    press(page, "Empty bucket…")
    page.get_by_text("All versions stay").wait_for()
    confirm(page, "vault")
    says(page, "3 objects are deleted.")
    assert s3.list_objects_v2(Bucket="vault")["KeyCount"] == 0 and len(s3.list_object_versions(Bucket="vault")["Versions"]) == 4

    press(page, "More")
    # The list is reloaded after a task, which once closed an open menu.
    shows(page)
    press(page, "Empty bucket…")
    page.get_by_label("Also destroy all old versions").check()
    page.get_by_text("a legal hold stays").wait_for()
    inspect(page, "files-empty")
    confirm(page, "vault")
    says(page, "6 versions are deleted. 1 failed.")
    expect(page.get_by_label("What failed")).to_contain_text(f"{MARKUP}A retention or a legal hold protects this version.")
    inspect(page, "files-report")
    assert s3.list_objects_v2(Bucket="vault")["KeyCount"] == 0
    assert [one["Key"] for one in s3.list_object_versions(Bucket="vault")["Versions"]] == [MARKUP]


def test_a_limited_key_does_what_it_may_and_is_told_the_rest(cluster, s3, page, monkeypatch):  # noqa: F811
    fill(s3, "team/a.txt", "other/b.txt")

    def sign_in_with(rights):
        key = rest(cluster, "POST", "keys", {"name": rights[0], "rights": rights, "buckets": [BUCKET], "prefix": "team/"})
        press(page, "Sign out")
        page.get_by_label("Access key ID").fill(key["access_key_id"])
        submit(page, "Secret access key", key["secret_access_key"])
        page.get_by_role("button", name="Sign out").wait_for()

    sign_in_with(["read"])
    visit(page)
    page.get_by_text("may not list").wait_for()
    inspect(page, "files-limited")
    submit(page, "Keys that begin with", "team/")
    shows(page, "a.txt")
    press(page, "More")
    assert downloaded(page, "Download folder", "team.zip") == {"a.txt": "team/a.txt"}
    choose(page, "team/a.txt")
    press(page, "Rename")
    submit(page, "New name", "c.txt")
    says(page, "0 objects are moved. 1 failed.")

    # This key cannot find out whether a name exists, so the upload itself must.
    monkeypatch.setattr(browser, "EXPECTED", (*browser.EXPECTED, "status of 412"))
    sign_in_with(["write"])
    visit(page, prefix="team/")
    page.get_by_text("may not list").wait_for()
    page.locator("input[type=file]").first.set_input_files({"name": "a.txt", "mimeType": "text/plain", "buffer": b"new"})
    page.get_by_text("this name exists already").wait_for()
    assert contents(s3) == {"team/a.txt": "team/a.txt", "other/b.txt": "other/b.txt"}
    press(page, "Replace")
    page.get_by_text("1 of 1 uploaded").wait_for()
    assert contents(s3)["team/a.txt"] == "new"


def fill_quickly(cluster, bodies):
    """REST with the admin token needs no signatures, so it costs a tenth of boto3's CPU."""
    headers = {"Authorization": f"Bearer {cluster.environment['HOLDFAST_ADMIN_TOKEN']}"}

    def send(pairs):
        connection = http.client.HTTPConnection(urlsplit(cluster.rest_endpoints[0]).netloc, timeout=120)
        for key, body in pairs:
            connection.request("PUT", f"/v1/buckets/{BUCKET}/objects/{key}", body.encode(), headers)
            answer = connection.getresponse()
            assert (answer.status, bool(answer.read())) == (201, True)

    pairs = list(bodies.items())
    with ThreadPoolExecutor(32) as pool:
        list(pool.map(send, [pairs[start::32] for start in range(32)]))


@pytest.mark.cluster(nodes=1)
@pytest.mark.timeout(3600)
def test_a_large_folder_shows_progress_and_can_be_stopped(cluster, s3, page, pytestconfig):  # noqa: F811
    total = 100_000 if pytestconfig.getoption("long") else 2_500
    last, patience, began = f"{total - 1:06}.txt", 1_200_000, time.monotonic()
    bodies = {f"{number:06}.txt": "x" for number in range(total)} | {last: "largest"}

    def done(step):
        nonlocal began
        print(f"{step}: {time.monotonic() - began:.1f} s")
        began = time.monotonic()

    def hold_back(pattern):
        """Lets no such request pass until the test does, so that there is always something to stop."""
        held = []
        page.route(re.compile(pattern), lambda route: held.append(route))
        return held

    fill_quickly(cluster, {f"big/{name}": body for name, body in bodies.items()})
    done(f"writing {total} objects")
    visit(page, prefix="big/")
    expect(page.locator(".file-name")).to_have_count(100)
    done("the first page")

    hold_back("/objects.*after=")
    press(page, "Size")
    page.get_by_text("Only the first 1,000 by name are sorted so far.").wait_for()
    press(page, "Stop")
    page.get_by_text("Stopped. Only the first 1,000").wait_for()
    inspect(page, "files-stopped")
    page.unroute(re.compile("/objects.*after="))
    done("stopping and inspecting")
    press(page, "Go on")
    page.get_by_text(f"All {total:,} are sorted.").wait_for(timeout=patience)
    expect(page.locator(".file-name").first).to_have_text(last)
    done("sorting")
    press(page, "Next page")
    expect(page.locator(".file-name").first).to_have_text("000099.txt")
    page.get_by_label("Search names").fill(last[1:].upper())
    page.get_by_text(f"1 match among all {total:,} names.").wait_for(timeout=patience)
    shows(page, last)
    done("searching")

    visit(page, prefix="big/")
    press(page, "More")
    assert downloaded(page, "Download folder", "big.zip") == bodies
    done("the zip")

    page.get_by_label("Choose all objects of this page").check()
    press(page, "Choose all pages")
    press(page, "Move")
    held = hold_back("/move$")
    with page.expect_request("**/move", timeout=patience):
        submit(page, "To folder", "moved")
    press(page, "Stop")
    held[0].continue_()
    says(page, f"Stopped. 128 objects are moved. {total - 128:,} not moved.", patience)
    done("counting, and moving one batch")

    visit(page)
    choose(page, "big/", "moved/")
    press(page, "Delete 2 folders")
    page.get_by_text(f"Delete {total:,} objects of {BUCKET} for good?").wait_for(timeout=patience)
    confirm(page, str(total))
    says(page, f"{total:,} objects are deleted.", patience)
    done("deleting")
    assert s3.list_objects_v2(Bucket=BUCKET)["KeyCount"] == 0
