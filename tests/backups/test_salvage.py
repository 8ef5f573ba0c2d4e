"""After more losses than a cluster tolerates, a backup saves every object whose bytes exist, and names the gaps (rule M11)."""

from urllib.parse import urlencode

import pytest
from archives import Archive, inventories
from fixtures import contents
from fixtures.comparison import assert_holds
from fixtures.rack import Rack, Shape

pytestmark = [pytest.mark.soak, pytest.mark.heavy, pytest.mark.timeout(900)]

NOT_WHOLE = 6
LARGE_KEYS = ["large-1", "large-2"]


def fill(machine):
    s3 = machine.s3()
    s3.create_bucket(Bucket="plain")
    contents.put_many(s3, "plain", [f"small-{number}" for number in range(40)])
    s3.put_object_tagging(Bucket="plain", Key="small-0", Tagging=contents.tag_set(changed="later"))
    machine.holdfast("encryption-key", "create", "named")
    contents.put(s3, "plain", "sse-kms", ServerSideEncryption="aws:kms", SSEKMSKeyId="named")
    contents.put(s3, "plain", "sse-s3", ServerSideEncryption="AES256")
    for key in LARGE_KEYS:
        contents.put(s3, "plain", key, 2**20)
    machine.rest("PUT", "/v1/buckets/strict", {"mode": "strict"})
    contents.put_many(s3, "strict", "abc")
    contents.suspended(s3)
    contents.locked(s3)
    # Afterwards every home has every write.
    machine.holdfast("repair")
    return inventories(s3, "plain", "strict", "suspended", "locked")


def homes_of(machine, bucket, key):
    place = machine.get(f"/v1/locate?{urlencode({'bucket': bucket, 'key': key})}")
    return {node["id"] for node in place["preference_list"][: place["homes"]]}


# With three of five nodes lost, the random homes of a chunk decide whether it is left.
@pytest.mark.parametrize(
    ("hosts", "disks", "lost", "large_counts"),
    [(1, 3, (0, 0), {2}), (5, 1, (0, 1), {2}), (5, 1, (0, 1, 2), {0, 1, 2}), (1, 6, (0, 0, 0), {0})],
    ids=["1x3-less-2", "5x1-less-2", "5x1-less-3", "1x6-less-3"],
)
def test_a_backup_saves_what_is_left(new_machine, new_site, work, hosts, disks, lost, large_counts):
    rack = Rack(new_machine, work, Shape(hosts, disks, ""))
    written = fill(rack.first)
    homes = {(bucket, key): homes_of(rack.first, bucket, key) for bucket, keys in written.items() for key in keys}
    rack.first.holdfast("backup", "key", "backup-key")
    rack.lose(lost)
    survivors = {member["id"] for member in rack.first.status()["members"] if member["up"]}
    for stage in ("running", "restarted"):
        if stage == "restarted":
            rack.restart()
        archive, target = Archive(rack.first, work / stage), new_site()
        gaps = str(archive.create(status=NOT_WHOLE)["gaps"])
        assert all(member["name"] in gaps for member in rack.first.status()["members"] if not member["up"])
        expected = {bucket: {key: keys[key] for key in keys if homes[bucket, key] & survivors} for bucket, keys in written.items()}
        for key in LARGE_KEYS:
            if f"plain/{key} cannot be read" in gaps:
                del expected["plain"][key]
        assert len(expected["plain"].keys() & LARGE_KEYS) in large_counts
        archive.run("restore", "--yes", at=target, status=NOT_WHOLE)
        assert_holds(target.s3(), expected)
