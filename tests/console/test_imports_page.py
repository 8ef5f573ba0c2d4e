"""The console's page of imports, in Chromium. Keys and causes come from the source store, so their markup must stay text."""

from datetime import UTC, datetime

import pytest
import requests
from playwright.sync_api import expect
from test_version_pages import inspect, page, press  # noqa: F401

pytestmark = [pytest.mark.soak, pytest.mark.needs("chromium")]

MARKUP = "<img src=x onerror=alert(1)>"
GIB = 1 << 30


def rest(cluster, method, path, document=None):
    headers = {"Authorization": f"Bearer {cluster.environment['HOLDFAST_ADMIN_TOKEN']}"}
    answer = requests.request(method, f"{cluster.rest_endpoints[0]}/v1/{path}", json=document, headers=headers, timeout=60)
    assert answer.ok, answer.text
    return answer.json()


def status(bucket, stage, **fields):
    counts = "passes versions_done bytes_done versions_unlisted versions_copied bytes_copied bytes_per_second deletions_held"
    counts += " problem_count left_out_count conflict_count"
    absent = dict.fromkeys(["versions_total", "bytes_total", "seconds_left", "failure"])
    names = {"bucket": bucket, "remote": "old", "source_bucket": bucket, "stage": stage, "node": "node-2"}
    lists = {"problems": [], "conflicts": [], "updated": datetime.now(UTC).isoformat()}
    return dict.fromkeys(counts.split(), 0) | absent | names | lists | fields


def test_an_import_is_resumed_followed_and_paused(cluster, page):  # noqa: F811
    page.goto("/console/imports")
    expect(page.get_by_text("Add the other store as a remote")).to_be_visible()
    inspect(page, "imports-empty")

    # The source is another bucket of the same cluster.
    s3 = cluster.s3()
    s3.create_bucket(Bucket="source")
    for key in "abc":
        s3.put_object(Bucket="source", Key=key, Body=b"kelp")
    key = {"access_key_id": cluster.environment["AWS_ACCESS_KEY_ID"], "secret_access_key": cluster.environment["AWS_SECRET_ACCESS_KEY"]}
    rest(cluster, "PUT", "remotes/old", {"url": cluster.s3_endpoints[0], **key})
    rest(cluster, "PUT", "imports/photos", {"remote": "old", "source_bucket": "source", "paused": True})

    page.get_by_role("link", name="Buckets").click()
    page.get_by_role("link", name="importing").click()
    photos = page.get_by_role("region", name="photos")
    expect(photos).to_contain_text("Paused")
    press(page, "Resume")
    expect(photos).to_contain_text("Following the source", timeout=60_000)
    expect(photos).to_contain_text("3 versions, 12 B")
    expect(photos.get_by_role("button", name="Verify")).to_be_visible()
    expect(photos.get_by_role("button", name="Pause")).to_be_focused()
    press(page, "Pause")
    expect(photos).to_contain_text("Paused")
    assert [one["stage"] for one in rest(cluster, "GET", "imports")["imports"]] == ["paused"]


def test_progress_and_trouble_are_told_in_words(page):  # noqa: F811
    """The answers are invented, because a real import of this size takes hours."""
    done = {"versions_done": 1_204_311, "bytes_done": 1_930 * GIB, "versions_copied": 1_204_311, "bytes_copied": 1_930 * GIB}
    total = {"versions_total": 3_000_000, "bytes_total": 4_830 * GIB, "bytes_per_second": 412 << 20, "seconds_left": 7_200}
    imports = [
        status("invoices", "following", versions_copied=48_210, bytes_copied=9 * GIB),
        status("photos", "copying", **done, **total),
    ]
    page.route("**/v1/imports", lambda route: route.fulfill(json={"status": "success", "imports": imports}))
    page.goto("/console/imports")
    photos = page.get_by_role("region", name="photos")
    for text in ("1,204,311 of about 3,000,000 versions", "412 MiB/s", "about 2 h"):
        expect(photos).to_contain_text(text)
    assert photos.get_by_role("progressbar").evaluate("bar => bar.position") == pytest.approx(0.4, abs=0.01)
    inspect(page, "imports")

    imports[0] = status("invoices", "finished", remote="")
    imports[1] |= {"failure": f"old answers 503: {MARKUP}", "deletions_held": 900, "conflict_count": 1, "conflicts": [MARKUP * 9]}
    imports[1] |= {"problem_count": 12, "problems": [{"key": MARKUP, "reason": "it is encrypted with a customer's key"}]}
    for text in ("Stalled", f"old answers 503: {MARKUP}", "12 keys cannot be copied", "And 11 more", "900 versions", "1 key changed"):
        expect(photos).to_contain_text(text)
    expect(photos).not_to_contain_text("Time left")
    expect(page.get_by_role("region", name="invoices").get_by_role("button")).to_have_count(0)
    inspect(page, "imports-trouble")
