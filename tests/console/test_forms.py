"""The console's forms, in Chromium. Each test checks through S3 or REST what a form has done.

Names and prefixes contain markup wherever the cluster allows it, and it must stay text.
"""

import re

import browser
import pytest
from clients.receiver import Receiver
from fixtures.cluster import until
from playwright.sync_api import expect
from test_version_pages import confirm, inspect, press

pytestmark = [pytest.mark.soak, pytest.mark.needs("chromium"), pytest.mark.cluster(nodes=1)]

MARKUP = "<img src=x onerror=alert(1)>"


@pytest.fixture(params=browser.SCREENS, ids="-".join)
def page(request, cluster, pytestconfig, monkeypatch):
    monkeypatch.setattr(browser, "PICTURES", pytestconfig.getoption("pictures"))
    expect.set_options(timeout=30_000)
    with browser.browser() as opened, opened.page(cluster.rest_endpoints[0], *request.param) as signed_in:
        signed_in.set_default_timeout(30_000)
        browser.sign_in(signed_in, cluster.environment["AWS_ACCESS_KEY_ID"], cluster.environment["AWS_SECRET_ACCESS_KEY"])
        yield signed_in
        # The browser logs the refusals that the tests provoke.
        opened.complaints = [text for text in opened.complaints if not re.search("status of 40[09]", text)]
        opened.assert_no_complaints()


@pytest.fixture
def s3(site):
    client = site.s3()
    client.create_bucket(Bucket="photos")
    return client


def fill(place, values):
    for label, value in values.items():
        place.get_by_label(label, exact=True).last.fill(value)


def region(page, name):
    return page.get_by_role("region", name=name, exact=True).first


def notice(page, text):
    page.locator(".notice", has_text=text).last.get_by_label("Dismiss").click()


def navigate(page, *entries):
    for entry in entries:
        page.get_by_role("navigation").get_by_role("link", name=entry, exact=True).click()


def shown_key(place):
    return re.findall(r"=(\S+)", place.locator(".command code", has_text="AWS_SECRET").inner_text())


def test_a_webhook_and_the_rules_of_a_bucket(site, s3, page):
    receiver = Receiver()
    navigate(page, "Integrations")
    press(page, "New webhook")
    fill(page, {"Name": "thumbnails", "URL": "ftp://127.0.0.1/", "Bearer token": "sesame"})
    press(page, "Save the webhook")
    expect(page.locator(".form .problem")).to_contain_text("The webhook cannot be used")
    inspect(page, "webhooks")
    fill(page, {"URL": "nats://127.0.0.1:1,127.0.0.1:2/a.*?jetstream=off"})
    expect(page.get_by_text("NATS keeps nothing")).to_be_visible()
    press(page, "Save the webhook")
    expect(page.locator(".form .problem")).to_contain_text("without spaces or wildcards")
    fill(page, {"URL": receiver.url})
    expect(page.get_by_text("NATS keeps nothing")).to_be_hidden()
    press(page, "Save the webhook")
    press(page, "Test thumbnails")
    notice(page, "has confirmed a test event")
    assert receiver.authorizations == {"Bearer sesame"}
    press(page, "New webhook")
    fill(page, {"Name": "thumbnails", "URL": receiver.url})
    press(page, "Save the webhook")
    expect(page.locator(".form .problem")).to_contain_text("exists already")

    page.goto("/console/buckets/photos/rules")
    fill(page, {"Keys that begin with": MARKUP})
    press(page, "Send events")
    expect(region(page, "Events").locator("tbody")).to_contain_text(f"thumbnailswritten, deleted, expiredprefix {MARKUP}")
    s3.put_object(Bucket="photos", Key=f"{MARKUP}.jpg")
    until(lambda: len(receiver.events()) == 1)

    fill(page, {"Size": "10"})
    assert "a number and a unit" in page.get_by_label("Size", exact=True).evaluate("input => input.validationMessage")
    fill(page, {"Size": "2tb"})
    press(page, "Save the quota")
    expect(region(page, "Quota")).to_contain_text("0 B of 2 TB")
    expect(page.get_by_label("Size", exact=True)).to_have_value("2 TB")
    assert site.rest("GET", "/v1/buckets/photos/configurations/quota")["configuration"] == {"Bytes": 2 * 10**12}

    press(page, "Add a tag")
    fill(page, {"Tag": "team", "Value": MARKUP})
    assert page.get_by_label("Value", exact=True).evaluate("input => input.validity.valid")
    fill(page, {"Value": "Seetang grün"})
    press(page, "Save the tags")
    notice(page, "Tags: saved")
    assert s3.get_bucket_tagging(Bucket="photos")["TagSet"] == [{"Key": "team", "Value": "Seetang grün"}]

    for prefix in ("logs/", MARKUP):
        fill(page, {"Prefix": prefix, "Delete after days": "30"})
        press(page, "Add the rule")
        notice(page, "Expiry: saved")
    press(page, "Remove the rule expire logs/")
    inspect(page, "rules-forms")
    confirm(page, "photos")
    notice(page, "Expiry: saved")
    assert [rule["Filter"] for rule in s3.get_bucket_lifecycle_configuration(Bucket="photos")["Rules"]] == [{"Prefix": MARKUP}]
    page.get_by_role("button", name="Remove the rule for thumbnails").click()
    confirm(page, "photos")
    notice(page, "Events: removed")
    assert "QueueConfigurations" not in s3.get_bucket_notification_configuration(Bucket="photos")

    navigate(page, "Integrations")
    press(page, "Delete thumbnails")
    confirm(page, "thumbnails")
    page.get_by_text("There is no webhook yet").wait_for()
    receiver.stop()


def test_an_outdated_page_brings_no_removed_rule_back(s3, page):
    """The form wrote the rules that the page had loaded, so an expiry that somebody had removed began to delete again."""
    rule = {"ID": "mistake", "Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Days": 1}}
    s3.put_bucket_lifecycle_configuration(Bucket="photos", LifecycleConfiguration={"Rules": [rule]})
    page.goto("/console/buckets/photos/rules")
    expiry = region(page, "Expiry")
    fill(expiry, {"Prefix": "logs/", "Delete after days": "30"})
    s3.delete_bucket_lifecycle(Bucket="photos")
    press(expiry, "Add the rule")
    expect(expiry).to_contain_text("has changed since the page was loaded")
    with pytest.raises(s3.exceptions.ClientError, match="NoSuchLifecycleConfiguration"):
        s3.get_bucket_lifecycle_configuration(Bucket="photos")


def test_an_object_speaks_plainly_and_its_tags_set_its_expiry(s3, page):
    rule = {"Status": "Enabled", "Filter": {"Tag": {"Key": "draft", "Value": "yes"}}, "Expiration": {"Date": "2999-06-15T00:00:00Z"}}
    s3.put_bucket_lifecycle_configuration(Bucket="photos", LifecycleConfiguration={"Rules": [rule]})
    s3.put_object(Bucket="photos", Key=MARKUP, Body=b"kelp", Metadata={"mtime": "1000000000.5"})
    page.goto("/console/buckets/photos")
    page.get_by_role("link", name=MARKUP).first.click()
    main = page.locator("main")
    page.get_by_text("1 copy, on node-0.").wait_for()
    assert "2001" in main.inner_text() and not re.search("home 1|was not asked|mtime|Clock|Expires", main.inner_text())
    for value in ("no", "yes"):
        press(page, "Add a tag")
        fill(page, {"Tag": "draft", "Value": value})
    press(page, "Save the tags")
    page.get_by_text("Two tags are named draft").wait_for()
    page.get_by_role("button", name="Remove this tag").first.click()
    press(page, "Save the tags")
    expect(main).to_contain_text(re.compile(r"Expires1[45] Jun 2999"))
    assert s3.get_object_tagging(Bucket="photos", Key=MARKUP)["TagSet"] == [{"Key": "draft", "Value": "yes"}]
    inspect(page, "object-tags")
    page.get_by_text("Nodes, clocks and chunks").click()
    expect(page.get_by_text("home 1")).to_be_visible()


def test_a_new_user_signs_in_to_its_own_buckets_and_keys(site, s3, page):
    root = site.cluster.environment["AWS_ACCESS_KEY_ID"]
    navigate(page, "Security", "Users")
    press(page, "New user")
    page.get_by_label("Kind").select_option("tenant")
    fill(page, {"Name": "ada", "Size": "2 MB", "Buckets": "5", "Keys": "2"})
    page.get_by_label("full-access").uncheck()
    press(page, "Save the user")
    expect(page.locator(".form .problem")).to_contain_text("would get full-access")
    page.get_by_label("full-access").check()
    press(page, "Save the user")
    expect(page.locator("tbody")).to_contain_text("0 B of 2 MB")
    key = shown_key(page)
    press(page, "Edit ada")
    inspect(page, "users")
    press(page, "Sign out")

    browser.sign_in(page, *key, lands_on="Buckets")
    expect(page.locator("nav a")).to_have_text(["Buckets", "Keys"])
    press(page, "Make the first one")
    fill(page, {"Name": "photos"})
    press(page, "Create")
    expect(page.locator(".form .problem")).to_be_visible()
    fill(page, {"Name": "diary"})
    press(page, "Create")
    expect(page.locator("tbody th")).to_have_text(["diary"])
    s3.put_object(Bucket="diary", Key="monday", Body=bytes(512 << 10))
    site.holdfast("bucket", "set", "diary", "--quota", "1MB")
    page.reload()
    expect(page.locator("tbody")).to_contain_text("512 KiB of 1 MB")
    expect(region(page, "Your use")).to_contain_text("1 of 5")
    inspect(page, "own-buckets")

    navigate(page, "Keys")
    page.get_by_label("Rights", exact=True).select_option("read")
    fill(page, {"Name of the new key": MARKUP, "Buckets, with commas": "diary"})
    press(page, "New key")
    reader, _ = shown_key(page)
    expect(page.locator("tbody tr")).to_have_count(2)
    assert root not in page.locator("main").inner_text()
    [stored] = [one for one in site.rest("GET", "/v1/keys")["keys"] if one["access_key_id"] == reader]
    assert stored["user"] == "ada" and "PutObject" not in stored["policy"]
    press(page, "New key")
    expect(page.locator(".form .problem")).to_contain_text("at most 2 keys")
    inspect(page, "own-keys")
    press(page, f"Delete {MARKUP}")
    confirm(page, MARKUP)
    expect(page.locator("tbody tr")).to_have_count(1)


def test_roles_secrets_and_the_upkeep_of_nodes(site, s3, page):
    navigate(page, "Security", "Roles")
    press(page, "New role")
    page.get_by_label("Trusts the").select_option("key:")
    fill(page, {"Name": "backup", "Its name or ID": MARKUP, "Buckets, with commas": "photos", "Until (local time)": "2999-01-01T12:00"})
    press(page, "Save the role")
    expect(page.locator(".form .problem")).to_contain_text(f"cannot trust `key:{MARKUP}`")
    page.get_by_label("Trusts the").select_option("user:")
    press(page, "Save the role")
    notice(page, "backup is saved")
    [role] = site.rest("GET", "/v1/roles")["roles"]
    assert role["trusts"] == [f"user:{MARKUP}"] and role["until"]
    press(page, "Edit backup")
    inspect(page, "roles")
    press(page, "Save the role")
    notice(page, "backup is saved")
    [again] = site.rest("GET", "/v1/roles")["roles"]
    assert again | {"policy": "".join(again["policy"].split())} == role | {"policy": "".join(role["policy"].split())}
    press(page, "Delete backup")
    confirm(page, "backup")
    page.get_by_text("There is no role yet").wait_for()

    navigate(page, "Cluster", "Layout")
    press(page, "Make a join token")
    expect(page.locator(".command")).to_contain_text(re.compile(r"--join 127\.0\.0\.1:\d+ --token \S{20}"))
    inspect(page, "join")
    page.goto("/console/nodes/node-0")
    press(page, "Start repair")
    expect(region(page, "Upkeep")).to_contain_text("Nothing was damaged")
    press(page, "Free deleted space…")
    inspect(page, "upkeep")
    confirm(page, "node-0")
    notice(page, "node-0 frees")

    navigate(page, "Security", "Secrets")
    press(page, "New encryption key")
    fill(page, {"Name": "finance"})
    press(page, "Save the encryption key")
    notice(page, "finance is saved")
    page.goto("/console/buckets/photos/rules")
    page.get_by_label("Named key").select_option("finance")
    press(page, "Encrypt new objects")
    notice(page, "Encryption: saved")
    assert s3.put_object(Bucket="photos", Key="kelp")["SSEKMSKeyId"].endswith("finance")

    # The new secret must outlast the session that it ends.
    navigate(page, "Security", "Secrets")
    press(page, "Replace root-key")
    inspect(page, "secrets")
    confirm(page, "root-key")
    key = shown_key(page.get_by_role("dialog"))
    page.locator("h1", has_text="Sign in").wait_for()
    inspect(page, "new-secret")
    press(page, "Done")
    browser.sign_in(page, *key)


def test_a_remote_an_import_and_a_replica(site, s3, page):
    """The remote is the cluster itself."""
    environment = site.cluster.environment
    s3.put_object(Bucket="photos", Key=MARKUP, Body=b"kelp")
    navigate(page, "Integrations", "Remotes")
    press(page, "New remote")
    fill(page, {"Name": "old", "URL": site.cluster.s3_endpoints[0], "Access key ID": environment["AWS_ACCESS_KEY_ID"]})
    fill(page, {"Secret access key": environment["AWS_SECRET_ACCESS_KEY"]})
    inspect(page, "remotes")
    press(page, "Save the remote")
    notice(page, "old is saved")

    navigate(page, "Imports")
    fill(page, {"Bucket there": "photos"})
    press(page, "Begin the import")
    expect(page.locator(".form .problem")).to_be_visible()
    fill(page, {"New bucket here": "moved"})
    press(page, "Begin the import")
    expect(region(page, "moved")).to_contain_text("Following the source", timeout=60_000)
    press(page, "Verify")
    page.get_by_role("button", name="Finish…").click(timeout=120_000)
    inspect(page, "import-finish")
    confirm(page, "moved")
    expect(region(page, "moved")).to_contain_text("Finished")
    assert s3.get_object(Bucket="moved", Key=MARKUP)["Body"].read() == b"kelp"

    navigate(page, "Buckets")
    press(page, "New bucket")
    fill(page, {"Name": "spare"})
    page.get_by_label("A replica").check()
    press(page, "Create")
    notice(page, "Created the bucket spare")
    page.goto("/console/buckets/photos/rules")
    fill(page, {"Bucket there": "spare"})
    press(page, "Replicate")
    expect(region(page, "Replication rules")).to_contain_text("old/spare")
    navigate(page, "Buckets")
    expect(region(page, "Replication")).to_contain_text("Up to date", timeout=60_000)
    press(page, "Compare photos")
    notice(page, "is being compared")
    press(page, "Promote spare")
    inspect(page, "promote")
    confirm(page, "spare")
    expect(region(page, "Replication")).to_contain_text("Promoted")
    s3.put_object(Bucket="spare", Key="own")
    assert s3.get_object(Bucket="spare", Key=MARKUP)["Body"].read() == b"kelp"
