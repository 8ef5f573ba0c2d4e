"""The console's first page, in Chromium. The history is real: a day of the cluster is shortened to some seconds."""

import math
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import browser
import pytest
import requests
from fixtures.cluster import until
from playwright.sync_api import expect
from test_version_pages import page, press  # noqa: F401

pytestmark = [pytest.mark.soak, pytest.mark.needs("chromium")]

DAY_S = 36
MARKUP = "<img src=x onerror=alert(1)>.jpg"


def inspect(page, name):  # noqa: F811
    assert page.locator("main img, main script").count() == 0
    for size, theme in (("narrow", "light"), ("narrow", "dark"), ("wide", "dark"), ("wide", "light")):
        page.set_viewport_size(browser.SIZES[size])
        page.emulate_media(color_scheme=theme)
        page.evaluate("scrollTo(0, 0)")
        browser.picture(page, f"{name}-{size}-{theme}", full=True)
        assert browser.violations(page) == [] and browser.overflows(page) <= 0, (name, size, theme)


def work_like_a_day(cluster, stop):
    """Reads that rise and fall with the day, steady writes, and now and then a client without a key."""
    s3 = cluster.s3(cluster.s3_endpoints[1])
    for bucket in ("photos", "backups", "logs"):
        s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket="photos", Key=MARKUP, Body=bytes(90_000))
    number = 0
    while not stop.wait(0.05 - 0.045 * math.sin(2 * math.pi * time.time() / DAY_S)):
        number += 1
        s3.get_object(Bucket="photos", Key=MARKUP)["Body"].read()
        if number % 4 == 0:
            s3.put_object(Bucket="logs", Key=f"{number}.log", Body=bytes(20_000))
        if number % 16 == 0:
            s3.put_object(Bucket="backups", Key=f"{number}.tar", Body=bytes(900_000))
        if number % 23 == 0:
            requests.get(f"{cluster.s3_endpoints[2]}/backups/16.tar")


@pytest.mark.cluster(settings=[f"unsafe_usage_day_s={DAY_S}"])
def test_the_graphs_are_there_when_the_page_is_opened(site, page):  # noqa: F811
    page.goto("/console/")
    expect(page.get_by_text("There is no bucket yet.")).to_be_visible()
    expect(page.get_by_role("region", name="Space")).to_contain_text("it needs a day of history")
    expect(page.get_by_text("No requests at the moment.")).to_be_visible()
    inspect(page, "overview-empty")
    page.goto("about:blank")

    stop = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        working = pool.submit(work_like_a_day, site.cluster, stop)
        try:
            until(lambda: time.sleep(2) or site.rest("GET", "/v1/overview")["forecast"]["days_left"], within_s=4 * DAY_S)
            with page.expect_response("**/v1/overview") as answer:
                page.goto("/console/")
            overview = answer.value.json()
            requests_sheet = page.get_by_role("region", name="Requests", exact=True)
            expect(requests_sheet).to_contain_text(f"{sum(overview['last_day']['requests']):,} requests")
            assert requests_sheet.locator("rect").count() > 48
            expect(page.get_by_role("region", name="Errors")).to_contain_text(f"{sum(overview['last_day']['refused'])} refused")
            expect(page.get_by_role("region", name="Space")).to_contain_text("the room lasts")
            expect(page.get_by_role("region", name="Largest buckets").get_by_role("link")).to_have_text(["backups", "logs", "photos"])
            expect(page.get_by_role("region", name="Busiest buckets").get_by_role("link").first).to_have_text("photos")
            live = page.get_by_role("region", name="Load now")
            expect(live.get_by_role("rowheader", name="photos")).to_be_visible()
            press(page, "Pause")
            inspect(page, "overview")

            press(page, "Object")
            page.reload()
            expect(live.get_by_role("rowheader", name=f"photos/{MARKUP}")).to_be_visible()
        finally:
            stop.set()
        working.result()

    site.kill(2)
    expect(live).to_contain_text("No answer from node-2.")
    page.get_by_text("The graphs as a table").click()
    expect(page.get_by_role("region", name="The last 24 hours").get_by_role("row")).to_have_count(25)
    inspect(page, "overview-table")


@pytest.mark.cluster(nodes=1)
def test_a_user_lands_on_its_buckets(site):
    key = site.result("key", "create", "ada", "--user", "ada")
    with browser.browser() as opened, opened.page(site.cluster.rest_endpoints[0]) as own:
        browser.sign_in(own, key["access_key_id"], key["secret_access_key"], lands_on="Buckets")
        own.goto("/console/")
        expect(own.get_by_role("heading", name="Buckets", exact=True)).to_be_visible()
        expect(own.get_by_role("link", name="Overview")).to_have_count(0)
        opened.assert_no_complaints()


@pytest.mark.cluster(nodes=1)
def test_one_node_is_calm_and_shows_version_and_help(site, page, work):  # noqa: F811
    """A node that ran alone by design had a warning on every page, also with a fresh backup."""
    site.s3().create_bucket(Bucket="photos")
    page.goto("/console/")
    protection, health = page.get_by_role("region", name="Protection"), page.get_by_role("status", name="Health of the cluster")
    expect(health).to_contain_text("no recent backup")
    expect(health).to_have_attribute("data-level", "good")
    expect(protection).to_have_class("sheet vital away")
    version = site.rest("GET", "/v1/cluster")["members"][0]["version"]
    expect(page.locator(".head")).to_contain_text(f"Holdfast {version}")
    inspect(page, "one-node")

    site.holdfast("backup", "key", work / "backup-key")
    site.holdfast("backup", "create", work / "archive", "--key-file", work / "backup-key")
    expect(protection).to_have_class("sheet vital good", timeout=60_000)
    expect(health).not_to_contain_text("no recent backup")
    press(page, "Help")
    expect(page.get_by_role("dialog", name="Help")).to_contain_text(site.cluster.s3_endpoints[0])
    inspect(page, "help")
    page.get_by_role("dialog").get_by_role("link", name="Users").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Users")
    expect(page.get_by_role("dialog")).to_have_count(0)
