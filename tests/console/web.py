"""A website and a CORS rule are set in the console. A script of that website then uploads to another origin."""

import objects
from browser import SIZES, Browser, overflows, picture, sign_in, violations
from harness import ACCESS_KEY, REST_ENDPOINTS, SECRET_KEY, check, md5, s3_client
from playwright.sync_api import expect

UPLOAD = """(url) => fetch(url, { method: "PUT", body: "kelp" })
    .then((answer) => [answer.status, answer.headers.get("ETag")], () => "blocked")"""


def web(opened: Browser) -> None:
    s3 = s3_client()
    s3.create_bucket(Bucket="blog")
    s3.put_object(Bucket="blog", Key="index.html", Body=b"<h1>Kelp</h1>", ContentType="text/html")
    objects.rest("PUT", "/v1/buckets/blog/policy", b'{"public_prefix": "", "confirm_public": true}', content_type="application/json")
    signed = s3.generate_presigned_url("put_object", {"Bucket": "blog", "Key": "comment"})
    with (
        check("a website opens from its link, and its script can upload to S3 once a CORS rule allows that"),
        opened.page(REST_ENDPOINTS[0]) as page,
        opened.chromium.new_page() as visitor,
    ):
        sign_in(page, ACCESS_KEY, SECRET_KEY)
        page.goto("/console/buckets/blog")
        page.get_by_role("link", name="Web", exact=True).click()
        page.get_by_role("button", name="Save the website").click()
        url = page.get_by_role("link", name="s3-website").inner_text()
        visitor.goto(url)
        expect(visitor.locator("h1")).to_have_text("Kelp")
        assert visitor.evaluate(UPLOAD, signed) == "blocked"

        page.get_by_label("Origin", exact=True).fill(url)
        page.get_by_role("combobox").select_option(index=1)
        page.get_by_role("button", name="Add the rule").click()
        page.get_by_role("rowheader", name=url.rstrip("/")).wait_for()
        assert visitor.evaluate(UPLOAD, signed) == [200, f'"{md5(b"kelp")}"']
        assert visitor.evaluate(UPLOAD, signed.replace("comment", "another")) == [403, None]
        picture(page, "web-wide-light")

        page.set_viewport_size(SIZES["narrow"])
        page.get_by_text("Edit all of it").first.click()
        page.get_by_role("button", name="Remove…").first.click()
        page.get_by_label("Type blog to go on").fill("blog")
        picture(page, "web-narrow-light", full=True)
        assert not (found := violations(page)) and overflows(page) <= 0, found
        page.get_by_role("button", name="Remove", exact=True).click()
        page.get_by_text("not a website").wait_for()
        opened.assert_no_complaints()
