"""A key of encryption, a user, a bucket or a remote is recognised by what it is. Another one of its name is a namesake."""

import json
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest
from archives import Archive, bucket_names, photos
from fixtures.cluster import until
from fixtures.comparison import read, refusal
from fixtures.contents import put
from fixtures.site import Site

pytestmark = pytest.mark.cluster(nodes=1)


def add_key(site: Site, **fields: str) -> tuple[str, str]:
    key = site.rest("POST", "/v1/keys", {"name": "laptop", **fields})
    return key["access_key_id"], key["secret_access_key"]


def add_tenant(site: Site, has_row: bool) -> tuple[str, str]:
    if has_row:
        site.holdfast("user", "create", "ada", "--tenant")
    return add_key(site, user="ada")


def test_an_erased_object_is_a_gap_although_a_new_key_has_the_name(site: Site, archive: Archive) -> None:
    """A backup took the body from the backup before, so the object outlived its key and every forgotten backup."""
    s3, encrypted = photos(site), {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "shredded"}
    site.holdfast("encryption-key", "create", "shredded")
    put(s3, "photos", "erased", **encrypted)
    archive.create()
    site.holdfast("encryption-key", "delete", "shredded", "--yes")
    site.holdfast("encryption-key", "create", "shredded")
    put(s3, "photos", "later", **encrypted)
    for bodies_read in (1, 0):
        backup = archive.create(status=6)
        [gap] = backup["gaps"]
        assert gap.startswith("photos/erased ") and (backup["versions"], backup["bodies_read"]) == (4, bodies_read)


@pytest.mark.soak
def test_a_body_is_not_reused_if_its_key_cannot_be_looked_up(archive: Archive, new_site: Callable[..., Site]) -> None:
    """Only a key that was found and did not fit counted as erased. Here the lookup fails, because the master key is given up."""
    master = archive.site.work / "master-key"
    master.write_text("1" * 64)
    site = archive.site = new_site(settings=[f'master_key_file="{master}"'])
    site.holdfast("encryption-key", "create", "shredded")
    put(photos(site), "photos", "erased", ServerSideEncryption="aws:kms", SSEKMSKeyId="shredded")
    archive.create()
    site.holdfast("encryption-key", "delete", "shredded", "--yes")
    site.holdfast("encryption-key", "create", "shredded")
    site.kill(0)
    master.write_text("2" * 64)
    # The node is not ready before the lost key is given up.
    with ThreadPoolExecutor() as pool:
        restarted = pool.submit(site.restart_nodes)
        until(lambda: site.holdfast("secret", "give-up", "master-key", "--yes", check=False).returncode == 0)
        restarted.result()
    [gap] = archive.create(status=6)["gaps"]
    assert gap.startswith("photos/erased ")


def unusual_warnings(output: str) -> list[str]:
    """Leaves out what every restore under a new name says on a single node."""
    usual = ("by name does not hold", "asks for 3 copies", "--master-key-file")
    return [line for line in output.splitlines() if "warning" in line and not any(text in line for text in usual)]


@pytest.mark.soak
def test_a_restore_warns_of_erased_objects_although_a_new_key_has_the_name(site: Site, archive: Archive) -> None:
    """The warning came only while no key had the name, so erased objects returned without a word."""
    site.holdfast("encryption-key", "create", "shredded")
    put(photos(site), "photos", "erased", ServerSideEncryption="aws:kms", SSEKMSKeyId="alias/shredded")
    archive.create()
    restore = ["restore", "--bucket", "photos", "--as", "copy"]
    assert not unusual_warnings(archive.said(*restore, "--dry-run"))
    site.holdfast("encryption-key", "delete", "shredded", "--yes")
    assert "the encryption key shredded was deleted here" in archive.said(*restore, "--dry-run")
    site.holdfast("encryption-key", "create", "shredded")
    assert "copy uses the encryption key shredded, and the key of that name here is not the backup's" in archive.said(*restore)
    assert not unusual_warnings(archive.said(*restore))


@pytest.mark.soak
def test_a_restore_asks_although_the_original_bucket_names_the_namesake(site: Site, archive: Archive) -> None:
    """The original's policy still named ada, so a new ada got objects unasked that were deleted before she existed."""
    s3 = photos(site, keys=["a"])
    add_tenant(site, has_row=True)
    statement = {"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam:::user/ada"}, "Action": "s3:*", "Resource": "arn:aws:s3:::photos/*"}
    s3.put_bucket_policy(Bucket="photos", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    archive.create()
    s3.delete_object(Bucket="photos", Key="a")
    site.rest("DELETE", "/v1/users/ada")
    add_tenant(site, has_row=True)
    assert "copy gives rights to ada" in archive.said("restore", "--bucket", "photos", "--as", "copy", status=2)


@pytest.mark.soak
def test_a_tenants_keys_return_only_once_its_namesake_has_no_live_key(site: Site, archive: Archive, new_site: Callable[..., Site]) -> None:
    """A live key with the id of a deleted one made two tenants one, and a deleted key of a namesake kept all keys out."""
    add_key(site, user="ada", access_key_id="ada-1", secret_access_key="the-secret-of-the-origin")
    ada, bob = add_key(site, user="ada"), add_key(site, user="bob")
    site.rest("DELETE", "/v1/keys/ada-1")
    archive.create()
    other = new_site()
    add_key(other, user="ada", access_key_id="ada-1", secret_access_key="the-secret-of-the-other")
    namesake = add_key(other, user="bob")
    said = archive.restore(other)
    assert f"the key {ada[0]} is not restored" in said and f"the key {bob[0]} is not restored" in said
    other.rest("DELETE", f"/v1/keys/{namesake[0]}")
    archive.restore(other)
    assert bucket_names(other.store().s3(*bob)) == []
    assert refusal(other.store().s3(*ada).list_buckets) == (403, "InvalidAccessKeyId")


@pytest.mark.parametrize("has_row", [True, pytest.param(False, marks=pytest.mark.soak)])
def test_a_restore_asks_before_a_namesake_gets_a_tenants_bucket(site: Site, archive: Archive, has_row: bool) -> None:
    """A new tenant ada got the objects of the deleted one, and no warning named her."""
    key = add_tenant(site, has_row)
    ada = site.store().s3(*key)
    ada.create_bucket(Bucket="diary")
    put(ada, "diary", "monday")
    archive.create()
    site.holdfast("rb", "--force", "hf://diary")
    assert "gives rights" not in archive.said("restore", "--bucket", "diary", "--dry-run")
    site.rest("DELETE", "/v1/users/ada" if has_row else f"/v1/keys/{key[0]}")
    namesake = site.store().s3(*add_tenant(site, has_row))

    assert "diary gives rights to ada" in archive.said("restore", "--bucket", "diary", status=2)
    assert bucket_names(site.s3()) == []
    assert "diary gives rights to ada" in archive.restore(site, "--bucket", "diary")
    assert read(namesake, "diary", "monday")


@pytest.mark.soak
def test_a_tenant_with_new_keys_is_recognised_by_its_bucket(site: Site, archive: Archive) -> None:
    key = add_tenant(site, has_row=False)
    site.store().s3(*key).create_bucket(Bucket="diary")
    archive.create()
    add_key(site, user="ada")
    site.rest("DELETE", f"/v1/keys/{key[0]}")
    assert "gives rights" not in archive.said("restore", "--bucket", "diary", "--as", "copy")


@pytest.mark.soak
def test_namesakes_in_another_cluster_get_no_key_trust_or_object(site: Site, archive: Archive, new_site: Callable[..., Site]) -> None:
    """Tenants that only their keys imply were merged by name, and a role trusted whichever key had the id."""
    s3, old = photos(site), add_tenant(site, has_row=False)
    add_key(site, access_key_id="robot", secret_access_key="the-secret-of-the-origin")
    site.holdfast("role", "set", "auditor", "--rights", "read", "--trust", "key:robot", "--trust", "user:ada")
    statement = {"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam:::user/robot"}, "Action": "s3:*", "Resource": "arn:aws:s3:::photos/*"}
    s3.put_bucket_policy(Bucket="photos", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    s3.create_bucket(Bucket="shared", ObjectOwnership="ObjectWriter")
    put(s3, "shared", "note", GrantRead="id=ada")
    archive.create()
    other = new_site()
    other.store().s3(*add_tenant(other, has_row=False)).create_bucket(Bucket="theirs")
    add_key(other, access_key_id="robot", secret_access_key="the-secret-of-the-other")

    said = archive.said("restore", at=other, status=2)
    assert "photos gives rights to robot" in said and "shared gives rights to ada" in said
    assert f"the key {old[0]} is not restored" in archive.restore(other)
    assert refusal(other.store().s3(*old).list_objects_v2, Bucket="theirs") == (403, "InvalidAccessKeyId")
    assert other.rest("GET", "/v1/backup/settings")["access"]["roles"]["auditor"]["trusts"] == []


@pytest.mark.soak
def test_events_are_not_activated_silently_for_another_webhook(site: Site, archive: Archive, receiver) -> None:
    site.rest("PUT", "/v1/webhooks/hook", {"url": receiver.url})
    rule = {"Id": "all", "QueueArn": "arn:aws:sqs:::hook", "Events": ["s3:ObjectCreated:*"]}
    photos(site).put_bucket_notification_configuration(Bucket="photos", NotificationConfiguration={"QueueConfigurations": [rule]})
    archive.create()
    restore = ["restore", "--bucket", "photos", "--as", "copy"]
    assert "webhook" not in archive.said(*restore, "--activate", "events", "--dry-run")
    site.rest("PUT", "/v1/webhooks/hook", {"url": receiver.url + "/other"})
    archive.run(*restore)
    assert "copy sends to the webhook hook" in archive.said(*restore, "--activate", "events", status=2)


@pytest.mark.soak
def test_a_restore_names_the_backups_that_it_passes_over(site: Site, archive: Archive) -> None:
    """A restore of everything took older bytes without a word, although the bucket had a newer backup of its own."""
    s3 = photos(site)
    whole = archive.create()
    put(s3, "photos", "a", 7)
    newer = archive.create("--bucket", "photos")
    site.holdfast("rb", "--force", "hf://photos")
    assert "--backup" not in archive.said("restore", "--backup", whole["id"], "--dry-run")
    assert "--backup" not in archive.said("restore", "--bucket", "photos", "--dry-run")
    assert f"`--backup {newer['id']} --bucket photos --as NEW`" in archive.said("restore")

    site.holdfast("rb", "--force", "hf://photos")
    s3.create_bucket(Bucket="photos")
    archive.create()
    said = archive.said("restore", "--bucket", "photos", "--as", "copy")
    assert f"an earlier bucket was also named photos; `--backup {newer['id']} " in said
