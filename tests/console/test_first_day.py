"""What a newcomer needs of the console: a bucket's settings at a glance, tables that fit a phone, and a right command to join."""

import browser
import pytest
from playwright.sync_api import expect
from test_version_pages import inspect, page  # noqa: F401

pytestmark = [pytest.mark.soak, pytest.mark.needs("chromium")]


def test_one_page_sums_up_a_bucket(site, page):  # noqa: F811
    """The settings lay on four pages, and the form for public files stood below ACLs and unsigned writes."""
    s3 = site.s3()
    s3.create_bucket(Bucket="photos")
    page.goto("/console/buckets/photos/access")
    expect(page.locator("main h2")).to_have_text(["Private.", "Public files", "Owner and ACLs"])
    inspect(page, "access")
    page.get_by_role("link", name="Summary").click()
    values = page.get_by_role("region", name="Settings").locator("dd")
    unset = ["private", "no user", "off", "off", "never", "none", "only if a client asks", "none", "none", "none", "none", "no rules"]
    expect(values).to_have_text([*unset, "up to 3 copies", "newest wins"])

    s3.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
    s3.put_bucket_tagging(Bucket="photos", Tagging={"TagSet": [{"Key": "team", "Value": "web"}]})
    rule = {"ID": "logs", "Status": "Enabled", "Filter": {"Prefix": "logs/"}, "Expiration": {"Days": 30}}
    s3.put_bucket_lifecycle_configuration(Bucket="photos", LifecycleConfiguration={"Rules": [rule]})
    site.rest("PUT", "/v1/buckets/photos/configurations/quota", {"configuration": {"Objects": 100}})
    site.holdfast("bucket", "website", "photos", "--public", "--yes")
    page.reload()
    expect(values).to_contain_text(["public, with a policy", "enabled", "1 rule", "100 objects", "team=web", "photos.s3-website"])
    inspect(page, "summary")
    page.get_by_role("link", name="Expiry").click()
    expect(page.get_by_role("region", name="Expiry")).to_contain_text("Deletes objects by their age")
    inspect(page, "rules-with-help")


def test_buckets_and_nodes_fit_the_screen(site, page):  # noqa: F811
    """On a phone, the last column of both tables was cut off."""
    for name in ("photos", "a" * 63):
        site.s3().create_bucket(Bucket=name)
        site.s3().put_object(Bucket=name, Key="one", Body=b"x" * 12345)
    for name, figure in [("buckets", "KiB"), ("nodes", "serves this page")]:
        page.goto(f"/console/{name}")
        table = page.locator("main .scroll").first
        expect(table).to_contain_text(figure)
        browser.picture(page, f"{name}-in-{page.viewport_size['width']}", full=True)
        assert table.evaluate("table => table.scrollWidth - table.clientWidth") <= 0, name


@pytest.mark.cluster(nodes=1, tls=True)
def test_the_command_to_join_has_the_flags_for_tls(cluster):
    """A node that joined by the console's command served plain HTTP."""
    with browser.browser() as opened:
        own = opened.chromium.new_page(base_url=cluster.rest_endpoints[0], ignore_https_errors=True)
        browser.sign_in(own, cluster.environment["AWS_ACCESS_KEY_ID"], cluster.environment["AWS_SECRET_ACCESS_KEY"])
        own.goto("/console/layout")
        own.get_by_role("button", name="Make a join token").click()
        expect(own.locator("main")).to_contain_text("--tls-cert FILE --tls-key FILE", timeout=15_000)
