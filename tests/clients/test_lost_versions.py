"""A version whose chunks are damaged on every node is reported by its id (rule D11), and stays where it is."""

import json
import random
import subprocess
from datetime import UTC, datetime

import pytest
from botocore.exceptions import ClientError

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]

BUCKET = "history"


def damage(cluster, body):
    """Flips a bit of the body in the node's segment files."""
    middle = body[100_000:100_032]
    [segment] = [path for path in cluster.data.glob("node-0/**/segments/*.seg") if middle in path.read_bytes()]
    with segment.open("r+b") as file:
        file.seek(file.read().index(middle))
        file.write(bytes([middle[0] ^ 1]))


def test_a_repair_names_each_lost_version_until_it_is_removed(cluster, binary):
    s3, bodies = cluster.s3(), [random.Random(seed).randbytes(200_000) for seed in range(4)]
    at = {"Bucket": BUCKET, "Key": "key"}

    def holdfast(*words, status=0):
        done = subprocess.run([binary, *words], env=cluster.environment, capture_output=True, text=True)
        assert done.returncode == status, done
        return done.stdout.splitlines()

    def lost_ids():
        return {json.loads(line)["version_id"] for line in holdfast("repair", "--lost", "--json")}

    s3.create_bucket(Bucket=BUCKET)
    s3.put_object(**at, Body=bodies[0])
    s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    s3.put_object_lock_configuration(Bucket=BUCKET, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
    lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": datetime(2099, 1, 1, tzinfo=UTC)}
    locked = s3.put_object(**at, Body=bodies[1], **lock)["VersionId"]
    free, intact = (s3.put_object(**at, Body=body)["VersionId"] for body in bodies[2:])
    # No listing of objects shows the key now.
    s3.delete_object(**at)
    for body in bodies[:3]:
        damage(cluster, body)

    report = json.loads(holdfast("repair", "--json", status=1)[-1])
    assert (report["objects"]["checked"], report["lost"]["count"]) == (4, 3)
    assert lost_ids() == {"null", locked, free}
    assert f"hf://{BUCKET}/key (version {locked})" in holdfast("repair", "--lost")
    assert s3.get_object(**at, VersionId=intact)["Body"].read() == bodies[3]

    s3.put_object(**at, Body=bodies[1])
    for version in ("null", free):
        s3.delete_object(**at, VersionId=version)
    with pytest.raises(ClientError, match="AccessDenied"):
        s3.delete_object(**at, VersionId=locked)
    assert lost_ids() == {locked}
    assert locked in [one["VersionId"] for one in s3.list_object_versions(Bucket=BUCKET)["Versions"]]
