"""What changes while a backup runs, or between a backup and its restore."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from archives import inventories, photos
from fixtures.cluster import until
from fixtures.comparison import assert_holds
from fixtures.contents import MIB, put, set_versioning
from fixtures.faulty_proxy import proxying

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]


def test_a_key_that_changes_between_its_listing_and_its_copy_is_listed_again(site, archive, minio):
    """A whole backup once lacked a key that always had an object, and made an older version the current one."""
    # Each of these takes one of the four requests, so the small objects wait until a pack has been written.
    s3 = photos(site, [f"large/{number}" for number in range(5)], size=33 * MIB)
    put(s3, "photos", "small/null")
    set_versioning(s3, "photos", "Enabled")
    for key in ("small/null", "small/replaced"):
        put(s3, "photos", key)
    [old] = s3.list_object_versions(Bucket="photos", Prefix="small/replaced")["Versions"]
    with proxying(minio) as proxy, ThreadPoolExecutor(1) as pool:
        archive = archive.in_store(minio, proxy.url)
        with proxy.stalling(lambda request: request.method == "PUT" and "/packs/" in request.key) as has_stalled:
            backup = pool.submit(archive.create)
            until(has_stalled.is_set)
            put(s3, "photos", "small/replaced")
            s3.delete_object(Bucket="photos", Key="small/replaced", VersionId=old["VersionId"])
            set_versioning(s3, "photos", "Suspended")
            put(s3, "photos", "small/null")
        backup.result()
        archive.restore(site, "--bucket", "photos", "--as", "restored")
    assert_holds(s3, {"restored": inventories(s3, "photos")["photos"]})


def test_a_deleted_encryption_key_is_a_gap_and_a_restore_asks_first(site, archive):
    """Such a backup once reused the body and called itself whole, but could not be restored."""
    s3 = photos(site)
    site.holdfast("encryption-key", "create", "shredded")
    put(s3, "photos", "secret", ServerSideEncryption="aws:kms", SSEKMSKeyId="shredded")
    whole = archive.create()
    site.holdfast("encryption-key", "delete", "shredded", "--yes")
    assert "photos/secret" in str(archive.create(status=6)["gaps"])
    assert f"--backup {whole['id']}" in archive.said("restore", "--bucket", "photos", "--as", "restored", status=2)


def test_a_restore_names_its_backup_once_there_is_a_newer_one(site, archive, new_site):
    photos(site)
    first, target = archive.create(), new_site()
    archive.restore(target)
    assert "nothing is copied" in archive.restore(target)
    archive.create()
    said = archive.said("restore", "--activate", "lifecycle", at=target, status=1)
    assert first["id"] in said and "--backup" in said and "delete" not in said
