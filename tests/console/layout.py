"""The page Layout. It drains a node, so it comes last."""

from browser import SIZES, Browser, overflows, picture, sign_in, violations
from harness import ACCESS_KEY, REST_ENDPOINTS, SECRET_KEY, check, s3_client


def layout(opened: Browser) -> None:
    with opened.page(REST_ENDPOINTS[0]) as page, check("three changes are staged, previewed, applied and followed to their end"):
        s3_client().create_bucket(Bucket="scratch")
        sign_in(page, ACCESS_KEY, SECRET_KEY)
        page.get_by_role("link", name="Layout").click()
        members = page.get_by_role("table", name="Members")
        page.get_by_label("Change node-4").select_option("Drain")
        page.get_by_text("20 % → 0 %").wait_for()
        page.get_by_text("Copies of buckets").click()
        page.get_by_label("Copies of scratch").fill("2")
        page.keyboard.press("Tab")
        page.get_by_text("2 copies instead of 3").wait_for()
        assert not violations(page), violations(page)
        page.set_viewport_size(SIZES["narrow"])
        assert overflows(page) <= 0
        page.set_viewport_size(SIZES["wide"])
        page.evaluate("scrollTo(0, 0)")
        picture(page, "layout-wide-light", full=True)

        page.get_by_label("Change node-1").select_option("Zone or capacity")
        page.get_by_role("textbox", name="Zone").fill("<b>attic")
        page.keyboard.press("Tab")
        page.get_by_role("table", name="After the change").get_by_text("<b>attic").wait_for()
        page.get_by_role("button", name="Apply…").click()
        page.get_by_label("Type apply to go on").fill("apply")
        page.keyboard.press("Enter")
        page.get_by_role("progressbar").wait_for()
        page.get_by_role("heading", name="No change is under way").wait_for(timeout=120_000)
        assert "<b>attic" in members.inner_text() and "node-4" not in members.inner_text()
        assert page.get_by_role("row", name="scratch").get_by_role("cell").nth(1).inner_text() == "2"
        opened.assert_no_complaints()
