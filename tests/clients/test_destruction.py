"""Promise P10: outages and wrong clocks make no job destroy data (rules J1, J2, J4)."""

import json
import os
import subprocess
import time
from pathlib import Path

import pytest
from fixtures.clocks import clock
from fixtures.cluster import Cluster, until
from fixtures.comparison import refusal
from fixtures.contents import days_from_now, put, put_many, set_versioning, tag_set
from fixtures.site import Site, wait_for_status

pytestmark = pytest.mark.soak
UNAVAILABLE = 4


def keys_of(site, bucket):
    return {one["key"] for one in site.rest("GET", f"/v1/buckets/{bucket}/objects")["objects"]}


def start_node(site, node, **environment):
    site.holdfast("dev", "start-node", str(node), "--data", site.cluster.data, **environment)
    site.dead.remove(node)


@pytest.mark.cluster(nodes=5, settings=["unsafe_lifecycle_day_s=2"])
def test_an_outdated_home_makes_neither_lifecycle_nor_sync_delete(site):
    """A home missed new tags and new keys. With the other homes down, it was believed together with an empty stand-in."""
    s3, keys = site.s3(), {f"k{number}" for number in range(100)}
    s3.create_bucket(Bucket="tagged")
    s3.create_bucket(Bucket="files")
    set_versioning(s3, "tagged", "Enabled")
    for key in keys | {"due"}:
        put(s3, "tagged", key, Tagging="t=expire")
    site.kill(0)
    site.wait_until_deaths_are_noticed()
    for key in keys:
        s3.put_object_tagging(Bucket="tagged", Key=key, Tagging=tag_set(t="keep"))
        put(s3, "files", key, IfNoneMatch="*")
    site.holdfast("sync", "-q", "hf://files", "copy")
    (site.work / "copy/surplus").touch()
    site.kill(1, 2)
    start_node(site, 0)
    rule = {"Status": "Enabled", "Filter": {"Tag": {"Key": "t", "Value": "expire"}}, "Expiration": {"Days": 1}}
    rule["NoncurrentVersionExpiration"] = {"NoncurrentDays": 1}
    s3.put_bucket_lifecycle_configuration(Bucket="tagged", LifecycleConfiguration={"Rules": [rule]})

    def attempts():
        names = ["holdfast_lifecycle_failures_total", "holdfast_lifecycle_expired_total"]
        return sum(site.metrics(node).get(name, 0) for node in site.living() for name in names)

    until(lambda: attempts() >= 5)
    code = site.holdfast("sync", "-q", "--delete", "hf://files", "copy", check=False).returncode
    files = {file.name for file in (site.work / "copy").iterdir()}
    site.restart_nodes()
    until(lambda: "Versions" not in s3.list_object_versions(Bucket="tagged", Prefix="due"))
    assert (keys - keys_of(site, "tagged"), keys - files, code) == (set(), set(), UNAVAILABLE)
    site.holdfast("sync", "-q", "--delete", "hf://files", "copy")
    assert {file.name for file in (site.work / "copy").iterdir()} == keys


def test_a_machine_that_boots_with_a_wrong_clock_expires_nothing_until_the_operator_accepts_it(new_machine, work):
    """The four disks confirmed each other's clock, and all objects were deleted. A clock far behind was green."""
    machine, disks = new_machine(), [work / f"d{number}" for number in range(4)]
    for disk in disks:
        disk.mkdir()

    def boot(offset=None):
        if machine.launcher:
            machine.stop()
        machine.variables = clock(offset) if offset else {}
        machine.start(disks, "--allow-shared-disk", "--unsafe-lifecycle-day-s=10")

    def jump():
        return json.dumps(wait_for_status(machine.findings, lambda found: "clock_jumped" in found)["clock_jumped"])

    def remove_locked():
        return machine.holdfast("rm", "hf://locked/k", "--version-id", version, check=False, **machine.variables)

    boot()
    s3, keys = machine.s3(), {f"k{number}" for number in range(20)}
    s3.create_bucket(Bucket="aging")
    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    machine.holdfast("bucket", "set", "aging", "--expire", "365d", "--yes")
    put_many(s3, "aging", keys)
    version = put(s3, "locked", "k", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=days_from_now(365))

    boot("-30d")
    assert "behind" in jump()
    boot("+1825d")
    assert "ahead" in jump()
    assert machine.holdfast("cluster", "status", check=False, **machine.variables).returncode == UNAVAILABLE
    assert "protects this version" in remove_locked().stderr
    # Nothing signals a pass that does not begin. Lifecycle polls every second.
    time.sleep(5)
    assert keys_of(machine, "aging") == keys

    boot()
    put(machine.s3(), "aging", "k0")
    assert "clock_jumped" not in machine.findings() and keys_of(machine, "aging") == keys

    boot("+1830d")
    jump()
    machine.holdfast("cluster", "accept-clock", **machine.variables)
    until(lambda: not keys_of(machine, "aging") and "clock_jumped" not in machine.findings())
    assert remove_locked().returncode == 0


def test_a_machine_with_a_trusted_clock_expires_objects_after_a_week_without_power(new_machine, work):
    """Somebody had to run `accept-clock` after every start."""
    machine, flags = new_machine(), ["--trust-clock", "--unsafe-lifecycle-day-s=10"]
    machine.start([work / "data"], *flags)
    s3 = machine.s3()
    s3.create_bucket(Bucket="aging")
    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    machine.holdfast("bucket", "set", "aging", "--expire", "365d", "--yes")
    put(s3, "aging", "k")
    versions = [put(s3, "locked", "k", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=days_from_now(days)) for days in (1, 10)]

    def has_ended(version):
        return machine.holdfast("rm", "hf://locked/k", "--version-id", version, check=False, **machine.variables).returncode == 0

    for offset, ended in (("+7d", 1), ("+14d", 2)):
        machine.stop()
        machine.variables = clock(offset)
        machine.start([work / "data"], *flags)
        until(lambda ended=ended: has_ended(versions[ended - 1]))
        assert not any(map(has_ended, versions[ended:]))
        until(lambda: not keys_of(machine, "aging") and "clock_jumped" not in machine.findings())


@pytest.mark.alone
def test_the_first_start_after_an_upgrade_notices_a_wrong_clock(binary: str, work: Path) -> None:
    """Release 0.3.0 stored no time, so whatever the clock showed at that start was trusted. The archive has fixed ports."""
    subprocess.run(["tar", "-C", work, "-xJf", Path(__file__).parents[1] / "releases/0.3.0.tar.xz"], check=True)
    data, variables = work / "c", work / "new-env"
    for config in data.glob("*/config.toml"):
        config.write_text(config.read_text().replace("@DIR@", str(data)))
    start = [binary, "dev", "--port-base=8200", "--detach", "--data", data, "--env-file", variables]
    # The second start follows writes under the wrong clock.
    for _ in range(2):
        try:
            subprocess.run(start, env=os.environ | clock("+400d"), check=True)
            site = Site(binary, Cluster(data, 8200, variables), work)
            assert "ahead" in wait_for_status(site.findings, lambda found: "clock_jumped" in found)["clock_jumped"]["message"]
        finally:
            subprocess.run([binary, "dev", "stop", "--data", data], check=True)


def test_a_node_whose_clock_refuses_signatures_is_not_ready(site):
    site.kill(2)
    start_node(site, 2, **clock("+2h"))
    until(lambda: [site.request("GET", "/health/ready", node=node).status for node in range(3)] == [200, 200, 503])
    assert json.load(site.request("GET", "/health/ready", node=2))["error"] == "clock_off"
    assert site.request("POST", "/v1/cluster/accept-clock", b"{}", node=2, **{"Content-Type": "application/json"}).status == 409


@pytest.mark.cluster(nodes=1)
def test_a_deletion_that_names_a_write_spares_an_equal_one(site):
    s3, headers, writes = site.s3(), {"x-holdfast-check": "write"}, []
    s3.meta.events.register("before-call.s3", lambda params, **_: params["headers"].update(headers))
    s3.create_bucket(Bucket="files")
    for _ in range(2):
        s3.put_object(Bucket="files", Key="k", Body=b"same")
        writes.append(s3.head_object(Bucket="files", Key="k")["ResponseMetadata"]["HTTPHeaders"]["x-holdfast-write"])
    headers["x-holdfast-if-write"] = writes[0]
    assert refusal(s3.delete_object, Bucket="files", Key="k")[0] == 412
    headers["x-holdfast-if-write"] = writes[1]
    s3.delete_object(Bucket="files", Key="k")
    assert not keys_of(site, "files")
