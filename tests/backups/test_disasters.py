"""Causes each disaster of docs/operate/disasters.md and failure.md, and runs their commands word for word."""

import secrets
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from archives import bucket_names, cut, end_second, flip_a_bit, inventories, photos
from fixtures import manual
from fixtures.cluster import until
from fixtures.comparison import assert_holds, inventory, read, refusal
from fixtures.contents import HEADERS, put, put_many, set_versioning
from fixtures.site import wait_for_status

pytestmark = [pytest.mark.soak, pytest.mark.needs("jq")]
one_node = pytest.mark.cluster(nodes=1)
BLOCKS = manual.blocks_by_heading("operate/disasters.md")
FAILURE = manual.blocks_by_heading("operate/failure.md")
KEYS = ["2025/old", "2026/a", "2026/b c", "2026/it's"]
CHUNKED_BYTES = 40_000


def current(s3, bucket="photos"):
    """What a copy keeps of each current object."""
    newest = {key: versions[0] for key, versions in inventory(s3, bucket).items() if not versions[0]["is_marker"]}
    return {key: [facts.get(name) for name in ("sha256", "metadata", "tags", *HEADERS)] for key, facts in newest.items()}


def album(site, is_versioned=False):
    s3 = photos(site, KEYS)
    put(s3, "photos", "2026/described", Tagging="a=b", **HEADERS)
    if is_versioned:
        set_versioning(s3, "photos", "Enabled")
    return s3


def ruin(s3):
    put(s3, "photos", "2026/a")
    for key in ("2026/b c", "2026/described"):
        s3.delete_object(Bucket="photos", Key=key)


def with_rules(site, receiver):
    site.holdfast("webhook", "set", "thumbnails", receiver.url)
    site.holdfast("bucket", "set", "photos", "--expire", "36500d", "--notify", "thumbnails")


def assert_rules_act(s3, receiver):
    assert "Expiration" in s3.put_object(Bucket="photos", Key="announced")
    until(lambda: ("ObjectCreated:Put", "announced") in receiver.events())


def bring_back_what_is_lost(site, archive):
    find, copy = BLOCKS["Bring back only what is lost"]
    manual.run(site, find, ARCHIVE=archive.place)
    wanted = (site.work / "wanted").read_text().splitlines()
    manual.run(site, copy)
    assert site.holdfast("repair", "--lost", "--json").stdout == "" and bucket_names(site.s3()) == ["photos"]
    return wanted


def test_every_section_is_tried_here():
    source = Path(__file__).read_text()
    assert [heading for heading in BLOCKS if f'BLOCKS["{heading}"]' not in source] == []


@one_node
@pytest.mark.parametrize("is_versioned", [True, False], ids=["rewind", "restore"])
def test_objects_were_deleted_or_overwritten(site, archive, is_versioned):
    s3 = album(site, is_versioned)
    archive.create()
    expected, before = current(s3), end_second()
    ruin(s3)
    put_many(s3, "photos", ["2025/old", "2026/new"])
    archive.create()
    expected |= {key: facts for key, facts in current(s3).items() if key in ("2025/old", "2026/new")}
    rewind, restore = BLOCKS["Objects were deleted or overwritten"]
    manual.run(site, rewind if is_versioned else restore, ARCHIVE=archive.place, BEFORE=before)
    assert current(s3) == expected and bucket_names(s3) == ["photos"]


@pytest.mark.cluster(nodes=1, settings=["unsafe_lifecycle_day_s=2"])
def test_a_lifecycle_rule_was_wrong(site, archive):
    s3 = album(site)
    archive.create()
    expected, before = current(s3), end_second()
    # The recipe left a rule with a prefix, and one of S3's call. They then deleted the restored objects again.
    rule = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}
    s3.put_bucket_lifecycle_configuration(Bucket="photos", LifecycleConfiguration={"Rules": [rule]})
    site.holdfast("bucket", "set", "photos", "--expire", "1d", "--prefix", "2026/", "--yes")
    until(lambda: not s3.list_objects_v2(Bucket="photos")["KeyCount"], 120)
    [remove] = BLOCKS["A lifecycle rule was wrong"]
    manual.run(site, remove + BLOCKS["Objects were deleted or overwritten"][1], ARCHIVE=archive.place, BEFORE=before)
    assert current(s3) == {key: facts for key, facts in expected.items() if key.startswith("2026/")}
    assert "Expiration" not in s3.head_object(Bucket="photos", Key="2026/a")


def test_a_bucket_was_deleted(site, archive, receiver):
    s3 = album(site, is_versioned=True)
    ruin(s3)
    with_rules(site, receiver)
    archive.create()
    expected, before = inventories(s3, "photos"), end_second()
    site.holdfast("rb", "--all-versions", "--yes", "hf://photos")
    archive.create()
    [restore] = BLOCKS["A bucket was deleted"]
    manual.run(site, restore, ARCHIVE=archive.place, BEFORE=before)
    assert_holds(s3, expected)
    assert_rules_act(s3, receiver)


def test_a_node_is_lost(site):
    expected = inventories(album(site), "photos")
    site.holdfast("dev", "add-node", "--data", site.cluster.data)
    site.kill(2)
    site.wait_until_deaths_are_noticed()
    site.wait_for_proposal()
    [replacement] = FAILURE["Replace a dead node"]
    manual.run(site, replacement)
    assert_holds(site.s3(), expected)


@pytest.mark.cluster(nodes=5)
def test_too_many_nodes_are_lost(site, archive):
    site.rest("PUT", "/v1/buckets/photos", {"n": 2, "r": 1, "w": 2})
    s3, keys = site.s3(site.cluster.s3_endpoints[0]), [f"2026/it's {number}" for number in range(200)]
    for key in keys:
        put(s3, "photos", key, CHUNKED_BYTES, Metadata={"taken": "2026"})
    archive.create()
    expected = current(s3)
    site.kill(3, 4)
    site.wait_until_deaths_are_noticed()
    site.wait_for_proposal()
    [give_up] = FAILURE["Too many nodes are lost"]
    manual.run(site, give_up, NEW_ARCHIVE=site.work / "what-is-left")
    assert 0 < len(bring_back_what_is_lost(site, archive)) < len(keys) / 2
    assert current(s3) == expected


def test_the_cluster_is_lost(site, archive, receiver, new_site):
    s3 = album(site, is_versioned=True)
    with_rules(site, receiver)
    key = site.result("key", "create", "client", "--rights", "read")
    archive.create()
    expected = inventories(s3, "photos")
    site.stop()
    shutil.rmtree(site.cluster.data)
    new = new_site()
    for block in BLOCKS["The cluster is lost"]:
        manual.run(new, block, ARCHIVE=archive.place)
    assert_holds(new.s3(), expected)
    assert read(new.store().s3(key["access_key_id"], key["secret_access_key"]), "photos", "2026/a")
    assert_rules_act(new.s3(), receiver)
    assert replace(archive, site=new).create()["bodies_read"] == 1


@one_node
def test_the_site_is_lost_and_the_bucket_returns(site, new_site):
    s3, second = album(site, is_versioned=True), new_site()
    second.holdfast("mb", "--replica", "hf://photos")
    site.holdfast("remote", "set", "offsite", *second.store().remote_arguments())
    site.holdfast("bucket", "set", "photos", "--replicate-to", "offsite/photos")
    site.holdfast("replication", "sync", "photos")
    expected = inventories(s3, "photos")
    site.stop()
    [promote] = BLOCKS["The site is lost"]
    manual.run(second, promote)
    assert_holds(second.s3(), expected)
    ruin(second.s3())

    first = new_site()
    fail_back, prepare = BLOCKS["The way back"]
    key = second.holdfast("key", "create", "first-site", "--rights", "replicate", "--bucket", "photos", "--json").stdout
    for name, secret in {"first-site.json": key, "second-token": second.cluster.environment["HOLDFAST_ADMIN_TOKEN"]}.items():
        (first.work / name).touch(mode=0o600)
        (first.work / name).write_text(secret)
    manual.run(first, prepare, SECOND_SITE=second.cluster.s3_endpoints[0])
    expected = inventories(second.s3(), "photos")
    assert "and sent 0 " in manual.run(first, fail_back, SECOND_REST=second.cluster.rest_endpoints[0])
    assert_holds(first.s3(), expected)
    put(first.s3(), "photos", "home again")
    first.holdfast("replication", "sync", "photos")
    assert_holds(second.s3(), inventories(first.s3(), "photos"))


@one_node
def test_the_master_key_is_lost(archive, new_site, work):
    master_key = work / "master-key"
    master_key.touch(mode=0o600)
    master_key.write_text(secrets.token_hex(32))
    site = new_site(settings=[f"master_key_file={master_key}"])
    s3, archive = photos(site, ["unencrypted"]), replace(archive, site=site)
    site.holdfast("bucket", "set", "photos", "--encrypt")
    put_many(s3, "photos", KEYS)
    put(s3, "photos", "chunked", CHUNKED_BYTES)
    archive.create()
    expected = current(s3)
    site.kill(0)
    master_key.write_text(secrets.token_hex(32))
    site.holdfast("dev", "start-node", str(site.dead.pop()), "--data", site.cluster.data)
    wait_for_status(site.findings, lambda findings: "master_key_missing" in findings)
    [give_up] = BLOCKS["The master key is lost"]
    manual.run(site, give_up)
    assert sorted(bring_back_what_is_lost(site, archive)) == [*KEYS, "chunked"]
    assert current(site.s3()) == expected
    assert site.s3().head_object(Bucket="photos", Key="chunked")["ServerSideEncryption"] == "AES256"


@one_node
@pytest.mark.needs("openssl")
def test_vault_is_lost(vault, archive, new_site):
    site = new_site(settings=[f'{name}="{value}"' for name, value in vault.settings().items()])
    s3, archive = photos(site, ["unencrypted"]), replace(archive, site=site)
    site.holdfast("bucket", "set", "photos", "--encrypt")
    put_many(s3, "photos", KEYS)
    expected = current(s3)
    vault.destroy()
    save, replace_key = BLOCKS["Vault is lost"]
    manual.run(site, save, ARCHIVE=archive.place, TOKEN_FILE=vault.token_file)
    assert [backup["is_whole"] for backup in archive.backups()] == [True]
    vault.start()
    vault.unseal()
    vault.set_up()
    vault.new_token()
    manual.run(site, replace_key)
    site.kill(0)
    site.restart_nodes()
    assert current(site.s3()) == expected


@one_node
def test_the_backup_key_is_lost(site, archive, new_site, work):
    s3 = album(site)
    archive.create()
    (work / "backup-key").unlink()
    [begin_anew] = BLOCKS["The backup key is lost"]
    manual.run(site, begin_anew, NEW_ARCHIVE=work / "new-archive")
    target = new_site()
    replace(archive, place=work / "new-archive", key_file="new-backup-key").restore(target)
    assert_holds(target.s3(), inventories(s3, "photos"))


@one_node
@pytest.mark.parametrize(("folder", "damage"), [("packs", flip_a_bit), ("packs", cut), ("lists", flip_a_bit)])
def test_the_archive_is_damaged(site, archive, folder, damage):
    s3 = album(site)
    old = archive.create()
    damage(archive.files(folder)[0])
    [check_and_create] = BLOCKS["The archive is damaged"]
    assert old["id"] in manual.run(site, check_and_create, ARCHIVE=archive.place)
    archive.run("forget", old["id"], "--yes")
    archive.run("check")
    archive.restore(site, "--bucket", "photos", "--as", "copy")
    assert_holds(s3, {"copy": inventory(s3, "photos")})


@one_node
def test_a_damaged_archive_gives_back_all_that_is_intact(site, archive, new_site):
    s3 = album(site)
    archive.create()
    intact, packs = inventories(s3, "photos"), archive.files("packs")
    put(s3, "photos", "2026/damaged", CHUNKED_BYTES)
    archive.create()
    [pack] = set(archive.files("packs")) - set(packs)
    flip_a_bit(pack)
    target = new_site()
    assert "2026/damaged" in archive.said("restore", "--yes", at=target, status=1)
    assert refusal(target.cluster.s3().list_objects_v2, Bucket="photos")[0] == 503
    archive.run("restore", "--yes", "--abandon", at=target, status=6)
    assert_holds(target.s3(), intact)


@one_node
def test_credentials_were_stolen(site):
    s3, key = album(site, is_versioned=True), site.result("key", "create", "stolen", "--rights", "read,write")
    thief = site.store().s3(key["access_key_id"], key["secret_access_key"])
    expected, before = current(s3), end_second()
    ruin(thief)
    put(thief, "photos", "ransom note")
    [lock_out] = BLOCKS["Credentials were stolen"]
    manual.run(site, lock_out, STOLEN_KEY_ID=key["access_key_id"], BEFORE=before)
    assert current(s3) == expected
    assert refusal(thief.put_object, Bucket="photos", Key="again") == (403, "InvalidAccessKeyId")
