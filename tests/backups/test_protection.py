"""An archive is as safe as it seems: under object lock, after deletions and signals, with wrong clocks and incomplete listings."""

import os
import shutil
import signal
from dataclasses import replace
from unittest.mock import patch

import pytest
from archives import damaged, end_second, flip_a_bit, inventories, photos
from fixtures.clocks import clock
from fixtures.cluster import until
from fixtures.comparison import assert_holds
from fixtures.contents import MIB, put
from fixtures.faulty_proxy import Page, answer_of, error, key_of, proxying

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]
FAILED, NOT_FOUND, INTERRUPTED = 1, 3, 130


def retain(s3, days):
    rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": days}}
    s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})


def locked(archive, store, url=None):
    store.s3().create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    retain(store.s3(), 1)
    return replace(archive.in_store(store), place=f"{url or store.url}/locked/nightly")


def keys(s3, bucket, folder=""):
    return [one["Key"] for one in s3.list_objects_v2(Bucket=bucket, Prefix=f"nightly/{folder}").get("Contents", [])]


def test_a_backup_extends_the_locks_of_the_files_that_it_reuses(site, archive, minio):
    photos(site)
    s3 = minio.s3()

    def locked_until(key):
        return s3.get_object_retention(Bucket="locked", Key=key)["Retention"]["RetainUntilDate"]

    with proxying(minio) as proxy:
        archive = locked(archive, minio, proxy.url)
        archive.create()
        retain(s3, 9)
        second = archive.create()
        assert second["bodies_read"] == 0
        [pack] = keys(s3, "locked", "packs")
        assert locked_until(pack) == locked_until("nightly/holdfast-archive") == locked_until(f"nightly/backups/{second['id']}")
        retain(s3, 2)
        assert "warning" not in archive.said("create"), "a longer lock suffices"
        retain(s3, 20)
        proxy.fault = lambda request: error(403, "AccessDenied") if "retention" in request.query else request.forward()
        assert "s3:PutObjectRetention" in archive.said("create")


@pytest.mark.parametrize("maker", ["minio", "holdfast"])
def test_a_locked_archive_is_restored_from_below_delete_markers_and_overwrites(site, archive, request, new_site, maker):
    store = request.getfixturevalue("minio") if maker == "minio" else new_site().store()
    expected, s3, archive = inventories(photos(site), "photos")["photos"], store.s3(), locked(archive, store)
    assert "warning" not in archive.said("create")
    before = end_second()
    [pack] = keys(s3, "locked", "packs")
    s3.put_object(Bucket="locked", Key=pack, Body=b"ransom", ChecksumAlgorithm="CRC32")
    assert "--include-deleted" in archive.said("check", status=FAILED)
    archive.run("check", "--include-deleted")
    archive.restore(site, "--include-deleted", "--bucket", "photos", "--as", "first")

    for key in keys(s3, "locked"):
        s3.delete_object(Bucket="locked", Key=key)
    assert "deleted versions" in archive.said("create", status=FAILED)
    archive.run("check", "--quick", status=NOT_FOUND)
    assert keys(s3, "locked") == []
    assert "has been deleted" in archive.restore(site, "--at", before, "--bucket", "photos", "--as", "second")
    assert_holds(site.s3(), {"first": expected, "second": expected})


def test_a_check_warns_of_packs_in_cold_storage(site, archive, minio):
    photos(site)
    with proxying(minio) as proxy:
        archive = archive.in_store(minio, proxy.url)
        archive.create()
        for storage_class, is_cold in (("DEEP_ARCHIVE", True), ("GLACIER", True), ("GLACIER_IR", False)):

            def transitioned(request, name=storage_class):
                answer = request.forward()
                return answer_of(200, answer.body.replace(b"STANDARD", name.encode())) if request.is_listing else answer

            proxy.fault = transitioned
            assert (f"{storage_class} holds 1 of" in archive.said("check", "--quick")) == is_cold


def test_a_signal_releases_the_lock_and_a_backup_without_its_lock_adds_nothing(site, archive, minio):
    photos(site)
    s3 = minio.s3()

    def put_in(folder):
        return lambda request: request.method == "PUT" and f"/{folder}/" in request.key

    with proxying(minio) as proxy:
        archive = archive.in_store(minio, proxy.url)
        for number in (signal.SIGTERM, signal.SIGINT):
            with proxy.stalling(put_in("packs")) as has_stalled, archive.in_background("create") as process:
                until(has_stalled.is_set)
                assert keys(s3, "safe", "locks")
                process.send_signal(number)
                assert process.wait(30) == INTERRUPTED and keys(s3, "safe", "locks") == []

        def take_over(request):
            if put_in("backups")(request):
                s3.delete_object(Bucket="safe", Key=keys(s3, "safe", "locks")[0])
            return request.forward()

        proxy.fault = take_over
        assert "taken over" in archive.said("create", status=FAILED) and archive.ids() == []
        proxy.recover()
        archive.create()
        archive.run("forget", "--keep-last", "1", "--yes")
        assert len(keys(s3, "safe", "lists")) == 1
        archive.run("check")


def test_forget_harms_no_backup_that_a_listing_omits(site, archive, minio):
    s3 = photos(site)
    with proxying(minio) as proxy:
        archive = archive.in_store(minio, proxy.url)
        archive.create()
        put(s3, "photos", "only-in-the-last")
        last = archive.create()["id"]
        # The command reads the catalog twice, with two listings each, and then lists what it would delete.
        for omissions, status in ((4, FAILED), (99, 0)):
            left = iter(range(omissions, 0, -1))

            def omit(request, left=left):
                answer = request.forward()
                if not request.is_listing or last.encode() not in answer.body or not next(left, 0):
                    return answer
                page = Page(answer.body)
                page.entries = [entry for entry in page.entries if last not in key_of(entry)]
                return page.answer()

            proxy.fault = omit
            archive.run("forget", "--keep-last", "1", "--yes", status=status)
            proxy.recover()
            assert last in archive.ids()
            archive.run("check")


def test_a_backup_from_the_future_displaces_no_later_one(site, archive, new_site):
    with patch.dict(os.environ, clock("+365d")):
        ahead = new_site()
    misdated = replace(archive, site=ahead).create()
    photos(site)
    last = archive.create("--new-cluster")
    assert misdated["began_ms"] > last["began_ms"] and last["id"] in archive.restore(ahead, "--dry-run")
    archive.run("forget", "--keep-last", "1", "--yes")
    assert archive.ids() == [last["id"]]


def test_an_archive_that_has_vanished_is_not_begun_again_silently(site, archive, work):
    photos(site)
    partial, last = (replace(archive, place=work / name) for name in ("partial", "last"))
    archive.create()
    partial.create("--bucket", "photos")
    last.create()
    for one in (archive, partial, last):
        shutil.rmtree(one.place)
        one.place.mkdir()
        assert "is mounted" in replace(one, place=f"{one.place}/").said("create", status=FAILED) and one.files() == []
    archive.create("--new-archive")
    archive.create()


def test_a_restore_turns_the_audit_log_on_again(site, archive, new_site):
    photos(site).create_bucket(Bucket="log")
    site.holdfast("audit", "enable", "--keep", "90d", "--no-reads", "--bucket", "log")
    archive.create()
    target = new_site()
    assert "audit log" in archive.restore(target, "--dry-run") and not target.rest("GET", "/v1/audit")["enabled"]
    assert "audit enable --keep 90d --no-reads --bucket='log'" in archive.restore(target)
    audit = target.rest("GET", "/v1/audit")
    assert audit["enabled"] and audit["options"] == {"keep_days": 90, "reads": False}
    target.holdfast("audit", "disable")
    assert "turned off here" in archive.restore(target) and not target.rest("GET", "/v1/audit")["enabled"]
    [receipt] = archive.files("receipts")
    with damaged(receipt, flip_a_bit):
        assert receipt.name in archive.said("check", status=FAILED)
        assert "has lost" in archive.restore(target)


def test_a_restore_sets_the_erasure_codes_that_fit(site, archive, new_site):
    def codes(one):
        layout = one.rest("GET", "/v1/layout/status")
        of_clients = [it for it in layout["buckets"] if not it["name"].startswith("_")]
        return layout["default_erasure"], [(it["name"], it["erasure"], it["erasure_is_default"]) for it in of_clients]

    origin = new_site(nodes=3)
    origin.holdfast("cluster", "erasure", "2+1", "--yes")
    origin.holdfast("audit", "enable")
    s3 = photos(origin, size=MIB)
    for bucket, code in (("coded", "2+1"), ("copied", "off")):
        s3.create_bucket(Bucket=bucket)
        origin.holdfast("bucket", "set", bucket, "--erasure", code, "--yes")
        put(s3, bucket, "large", MIB)
    replace(archive, site=origin).create()
    expected, expected_codes = inventories(s3, "photos", "coded", "copied"), codes(origin)
    origin.stop()
    target = new_site(nodes=3)
    archive.restore(target)
    assert codes(target) == expected_codes
    said = archive.restore(site)
    assert all(f"{bucket} does not get its erasure code 2+1" in said for bucket in ("coded", "photos"))
    for one in (site, target):
        assert_holds(one.s3(), expected)
