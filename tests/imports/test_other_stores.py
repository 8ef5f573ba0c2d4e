"""Imports from SeaweedFS, whose version ids are not MinIO's, and from Garage, which has no versions, tags or locks."""

import pytest
from fixtures import contents
from fixtures.comparison import assert_holds, inventory, read, refusal
from fixtures.contents import put, put_many

pytestmark = [pytest.mark.soak, pytest.mark.heavy]


def test_seaweedfs(seaweedfs, imports, gateway):
    source = seaweedfs.s3()
    buckets = contents.every_kind(source)
    expected = import_while_clients_move(seaweedfs, buckets, imports, gateway)
    # SeaweedFS lists a null version last, and as the latest, wherever it belongs.
    expected |= {bucket: inventory(source, bucket, checks_latest=False) for bucket in ("versioned", "locked")}
    assert_holds(imports.s3(), expected)
    for key in ("null-between", "null-on-top"):
        assert read(imports.s3(), "suspended", key) == read(source, "suspended", key)


def test_garage(garage, imports, gateway):
    contents.plain(garage.s3(), tags=False)
    expected = import_while_clients_move(garage, ["plain"], imports, gateway)
    assert_holds(imports.s3(), expected)


def import_while_clients_move(store, buckets, imports, gateway):
    """A node dies, too. Returns the inventory that the bucket `plain` must have."""
    source = store.s3()
    put_many(source, "plain", [f"many/{number:04}" for number in range(1100)])
    imports.start(store)
    imports.kill_node_of("plain")

    node, other = imports.s3(), imports.s3(gateway)
    node.put_object(Bucket="plain", Key="many/1000", Body=b"moved")
    other.delete_object(Bucket="plain", Key="many/1001")
    assert refusal(other.put_object, Bucket="plain", Key="many/1002", IfNoneMatch="*") == (412, "PreconditionFailed")
    put(source, "plain", "many/0001")
    source.delete_object(Bucket="plain", Key="many/0002")
    for s3 in (node, other):
        assert read(s3, "plain", "many/1000") == b"moved"
        assert read(s3, "plain", "many/0001") == read(source, "plain", "many/0001")
        assert read(s3, "plain", "parts/uneven", Range="bytes=-20") == read(source, "plain", "parts/uneven", Range="bytes=-20")
        assert refusal(s3.get_object, Bucket="plain", Key="many/0002") == (404, "NoSuchKey")
        listed = s3.list_objects_v2(Bucket="plain", StartAfter="many/0999", MaxKeys=3)["Contents"]
        assert [one["Key"] for one in listed] == ["many/1000", "many/1002", "many/1003"]

    imports.wait_for_a_pass(*buckets)
    imports.restart_nodes()
    imports.finish()
    assert read(node, "plain", "many/1000") == b"moved"
    expected = inventory(source, "plain", has_versions=False) | inventory(node, "plain", Prefix="many/1000")
    del expected["many/1001"]
    return {"plain": expected}
