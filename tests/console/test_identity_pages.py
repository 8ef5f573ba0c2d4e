"""The console's pages of users, groups and policies, and "Why was this refused?", in Chromium.

Each test checks through S3 or REST what a page has done. Descriptions and key names contain markup, which must stay text.
"""

import json
import re

import browser
import pytest
import requests
import test_forms
from fixtures.cluster import until
from playwright.sync_api import expect
from test_forms import MARKUP, fill, navigate, notice, region, shown_key
from test_version_pages import confirm, follow, inspect, press

pytestmark = [pytest.mark.soak, pytest.mark.needs("chromium"), pytest.mark.cluster(nodes=1)]
page, s3 = test_forms.page, test_forms.s3

NO_SECRETS = {"Statement": [{"Sid": "NoSecrets", "Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/secret/*"}]}
# The example of RFC 8037. A provider whose keys are given is never contacted.
PUBLIC_KEYS = {"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "one", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}


def may_read(site, key, name):
    client = site.store().s3(*key)
    try:
        return client.get_object(Bucket="photos", Key=name)["Body"].read() == b"kelp"
    except client.exceptions.ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403
        return False


def row(page, name):
    return page.get_by_role("row").filter(has=page.get_by_role("rowheader", name=name, exact=True))


def tick(page, *names):
    for name in names:
        page.get_by_role("checkbox", name=name, exact=True).check()


def save(page, noun, name):
    press(page, f"Save the {noun}")
    notice(page, f"{name} is saved")


def staff_with_ada(site):
    """The group staff reads the bucket photos, but not its secrets. Returns a key of its member ada."""
    site.rest("PUT", "/v1/policies/readers", {"allows": {"rights": ["read"], "buckets": ["photos"]}})
    site.rest("PUT", "/v1/policies/no-secrets", {"allows": {"policy": json.dumps(NO_SECRETS)}})
    site.rest("PUT", "/v1/groups/staff", {"policies": ["readers", "no-secrets"]})
    site.rest("PUT", "/v1/users/ada", {"groups": ["staff"]})
    key = site.rest("POST", "/v1/keys", {"name": "laptop", "user": "ada"})
    return key["access_key_id"], key["secret_access_key"]


def test_a_team_gets_its_rights_from_a_group_and_loses_them_again(site, s3, page):
    s3.put_object(Bucket="photos", Key="cat.jpg", Body=b"kelp")
    navigate(page, "Security", "Policies")
    expect(row(page, "full-access").get_by_role("button")).to_have_count(0)
    expect(row(page, "consoleAdmin")).to_contain_text("makes an operator")
    press(page, "New policy")
    fill(page, {"Name": "readers", "Description": MARKUP, "Buckets, with commas": "photos"})
    save(page, "policy", "readers")
    expect(row(page, "readers")).to_contain_text("Allows its holder to read: on all objects of photos.")

    navigate(page, "Groups")
    press(page, "New group")
    fill(page, {"Name": "staff", "Add members": "ada"})
    tick(page, "readers")
    press(page, "Save the group")
    expect(page.locator(".form .problem")).to_contain_text("There is no user ada")
    assert site.rest("GET", "/v1/groups")["groups"] == []
    fill(page, {"Add members": ""})
    save(page, "group", "staff")

    navigate(page, "Users")
    press(page, "New user")
    expect(page.get_by_label("Size", exact=True)).to_be_hidden()
    fill(page, {"Name": "ada"})
    tick(page, "staff")
    save(page, "user", "ada")
    key = shown_key(page)
    expect(row(page, "ada")).to_contain_text(re.compile("shared.*on.*Groups: staff.*1 key"))
    assert may_read(site, key, "cat.jpg")
    inspect(page, "users-shared")
    press(page, "Turn off ada")
    confirm(page, "ada")
    notice(page, "ada is turned off")
    assert not may_read(site, key, "cat.jpg")
    press(page, "Turn on ada")
    notice(page, "ada is turned on")
    assert may_read(site, key, "cat.jpg")

    navigate(page, "Policies")
    expect(row(page, "readers")).to_contain_text("Groups: staff")
    inspect(page, "policies")
    press(page, "Delete readers")
    confirm(page, "readers")
    expect(page.locator(".problem")).to_contain_text("staff")
    follow(page, "staff")
    expect(row(page, "staff")).to_contain_text("ada")
    press(page, "Edit staff")
    fill(page, {"Remove members": "ad"})
    expect(page.locator("datalist option[value=ada]")).to_have_count(1)
    fill(page, {"Remove members": "ada"})
    inspect(page, "groups")
    save(page, "group", "staff")
    assert not may_read(site, key, "cat.jpg")

    for entry, name in (("Groups", "staff"), ("Policies", "readers"), ("Users", "ada")):
        navigate(page, entry)
        press(page, f"Delete {name}")
        confirm(page, name)
        notice(page, f"{name} is deleted")
        assert name not in [one["name"] for one in site.rest("GET", f"/v1/{entry.lower()}")[entry.lower()]]


def test_a_new_key_has_no_rights_that_nobody_chose(site, s3, page):
    """One click on "New key" made a key with all rights."""
    navigate(page, "Security", "Keys")
    press(page, "New key")
    expect(page.get_by_label("Buckets, with commas")).to_be_focused()
    fill(page, {"Buckets, with commas": "photos"})
    press(page, "New key")
    key = shown_key(page)
    s3.put_object(Bucket="photos", Key="cat.jpg", Body=b"kelp")
    assert may_read(site, key, "cat.jpg") and len(site.rest("GET", "/v1/keys")["keys"]) == 2
    with pytest.raises(s3.exceptions.ClientError, match="AccessDenied"):
        site.store().s3(*key).delete_object(Bucket="photos", Key="cat.jpg")


def test_a_user_gets_a_password_and_ticked_policies(site, s3, page):
    first, second = "kelp 8 ü", "sixteen-or-more-letters"
    s3.put_object(Bucket="photos", Key="cat.jpg", Body=b"kelp")
    site.rest("POST", "/v1/keys", {"access_key_id": "taken", "secret_access_key": second})
    navigate(page, "Security", "Users")
    press(page, "New user")
    expect(page.get_by_role("checkbox", name="consoleAdmin makes an operator")).not_to_be_checked()
    tick(page, "read-access")
    for name, refusal in (("al", "at least 3 characters"), ("taken", "Another key has the ID taken")):
        fill(page, {"Name": name, "Password": first})
        press(page, "Save the user")
        expect(page.locator(".form .problem")).to_contain_text(refusal)
    assert site.rest("GET", "/v1/users")["users"] == []
    fill(page, {"Name": "ada"})
    inspect(page, "user-new")
    save(page, "user", "ada")
    expect(row(page, "ada")).to_contain_text(re.compile("Policies: read-access.*1 key"))
    assert may_read(site, ("ada", first), "cat.jpg")

    press(page, "Edit ada")
    fill(page, {"New password": second})
    save(page, "user", "ada")
    assert may_read(site, ("ada", second), "cat.jpg") and not may_read(site, ("ada", first), "cat.jpg")

    site.rest("DELETE", "/v1/users/ada")
    press(page, "New user")
    fill(page, {"Name": "ada", "Password": first})
    tick(page, "read-access")
    save(page, "user", "ada")
    press(page, "Sign out")
    browser.sign_in(page, "ada", first, lands_on="Buckets")
    expect(page.locator("tbody th")).to_have_text(["photos"])


def test_a_password_never_replaces_a_secret_of_the_cluster(site, page):
    site.rest("PUT", "/v1/users/admin-token", {})
    site.rest("POST", "/v1/keys", {"user": "admin-token", "access_key_id": "admin-token", "secret_access_key": "first password"})
    navigate(page, "Security", "Users")
    press(page, "Edit admin-token")
    fill(page, {"New password": "sixteen-or-more-letters"})
    press(page, "Save the user")
    expect(page.locator(".form .problem")).to_contain_text("also names a secret of the cluster")


def test_a_ticked_policy_outlasts_the_filter_of_a_long_list(site, page):
    """The browser gets invented policies after the real ones."""
    listed = site.rest("GET", "/v1/policies")
    listed["policies"] += [{"name": f"team-{number:04}", "built_in": False} for number in range(1000)]
    page.route("**/v1/policies", lambda route: route.fulfill(json=listed))
    navigate(page, "Security", "Users")
    press(page, "New user")
    boxes = page.get_by_role("group", name="Policies").get_by_role("checkbox")
    expect(boxes).to_have_count(24)
    fill(page, {"Name": "ada", "Find policies": "read-acc"})
    tick(page, "read-access")
    fill(page, {"Find policies": "0999"})
    expect(boxes).to_have_count(2)
    save(page, "user", "ada")
    assert site.rest("GET", "/v1/users/ada")["users"][0]["policies"] == ["read-access"]


def test_an_outdated_form_brings_no_right_back(site, s3, page):
    staff_with_ada(site)
    navigate(page, "Security", "Users")
    press(page, "Edit ada")
    tick(page, "no-secrets")
    site.rest("PATCH", "/v1/users/ada", {"leave": ["staff"]})
    save(page, "user", "ada")
    [ada] = site.rest("GET", "/v1/users/ada")["users"]
    assert (ada["policies"], ada["groups"]) == (["no-secrets"], [])


def test_a_refusal_leads_from_the_audit_log_to_its_statement(site, s3, page):
    secret = f"secret/{MARKUP}"
    site.holdfast("audit", "enable", "--no-reads")
    key = staff_with_ada(site)
    s3.put_object(Bucket="photos", Key=secret, Body=b"kelp")
    assert not may_read(site, key, secret)
    assert requests.head(f"{site.cluster.s3_endpoints[0]}/photos/cat.jpg").status_code == 403
    until(lambda: len(site.rest("GET", "/v1/audit/records?refused=true")["records"]) == 2)
    answer, deciding = region(page, "Answer"), page.locator(".chain [aria-current]")

    page.goto("/console/audit?refused=true&operation=HeadObject")
    follow(page, "Why refused?")
    expect(answer.get_by_role("heading")).to_have_text("Refused")
    expect(page.get_by_label("Access key ID")).to_have_value("")

    page.goto("/console/audit?refused=true&who=ada")
    follow(page, "Why refused?")
    expect(page.get_by_label("Object", exact=True)).to_have_value(secret)
    page.reload()
    expect(answer.get_by_role("heading")).to_have_text("Refused")
    for text in ("no-secrets", "staff", "decides", "NoSecrets"):
        expect(deciding).to_contain_text(text)
    inspect(page, "why")

    navigate(page, "Keys")
    follow(page, "Why refused? laptop")
    expect(page.get_by_label("Access key ID")).to_have_value(key[0])
    fill(page, {"Action": "Juggle", "Bucket": "photos", "Object": "cat.jpg"})
    press(page, "Explain")
    expect(page.locator(".problem")).to_contain_text("Juggle")
    fill(page, {"Action": "GetObject"})
    press(page, "Explain")
    expect(answer.get_by_role("heading")).to_have_text("Allowed")
    expect(answer).to_contain_text("readers")
    inspect(page, "why-allowed")


def test_roles_providers_and_the_switch_of_the_admin_apis(site, s3, page):
    navigate(page, "Security", "Roles")
    press(page, "New role")
    page.get_by_label("Rights", exact=True).select_option("none")
    fill(page, {"Name": "backup", "Its name or ID": "ada", "Until (local time)": "2999-01-01T12:00"})
    tick(page, "read-access")
    save(page, "role", "backup")
    [role] = site.rest("GET", "/v1/roles")["roles"]
    assert (role["policy"], role["policies"]) == ("", ["read-access"]) and role["until"]
    press(page, "Edit backup")
    save(page, "role", "backup")
    assert site.rest("GET", "/v1/roles")["roles"] == [role]

    press(page, "New provider")
    page.get_by_text("More settings").click()
    fill(page, {"Name": "corp", "Issuer": site.cluster.rest_endpoints[0], "Client ID": "holdfast", "Public keys": json.dumps(PUBLIC_KEYS)})
    page.get_by_label("People sign in to the console").uncheck()
    page.get_by_label("Each group in a token").check()
    save(page, "provider", "corp")
    assert site.rest("GET", "/v1/oidc")["providers"]["corp"]["groups_name_policies"]

    navigate(page, "Buckets")
    page.get_by_text("Defaults of the cluster").click()
    press(page, "Turn on: Serve the admin APIs of MinIO and IAM")
    confirm(page, "defaults")
    expect(page.locator("main")).to_contain_text("Serve the admin APIs of MinIO and IAM: on.")
    assert site.rest("GET", "/v1/cluster/bucket-defaults")["admin_apis"] is True


def test_ten_thousand_users_are_filtered_and_never_all_drawn(site, s3, page):
    """The browser gets copies of one real user, because creating so many takes minutes."""
    staff_with_ada(site)
    listed = site.rest("GET", "/v1/users")
    listed["users"] = [listed["users"][0] | {"name": f"user-{number:05}", "groups": [f"team-{number % 1000}"]} for number in range(10_000)]
    page.route("**/v1/users", lambda route: route.fulfill(json=listed))
    navigate(page, "Security", "Users")
    expect(page.get_by_role("rowheader")).to_have_count(100)
    expect(page.locator(".filtered")).to_contain_text("The first 100 of 10,000 are shown.")
    fill(page, {"Filter": "09999"})
    expect(page.get_by_role("rowheader")).to_have_text(["user-09999"])
    # The groups team-70 and team-700 must not match.
    fill(page, {"Filter": "group:team-7"})
    page.reload()
    expect(page.get_by_role("rowheader")).to_have_text([f"user-0{thousand}007" for thousand in range(10)])
    inspect(page, "users-filtered")
