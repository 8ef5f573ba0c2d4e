"""Upgraded nodes refuse requests while a member of release 0.3.0 or 0.4.0 runs, and say what to do (rule L8)."""

import random
from urllib.error import HTTPError

import pytest
from botocore.exceptions import ClientError
from fixtures.contents import MIB
from fixtures.rack import Rack, Shape

pytestmark = pytest.mark.soak

BODIES = {"small": b"kelp", "large": random.Random(1).randbytes(2 * MIB)}


def assert_all_is_read(machine, bodies):
    s3 = machine.s3()
    wrong = [key for key, body in bodies.items() if s3.get_object(Bucket="old", Key=key)["Body"].read() != body]
    assert wrong == [], machine.host


def assert_refuses_and_advises(machine):
    status = machine.wait_for(machine.status, lambda status: "Upgraded nodes refuse" in str(status["diagnosis"]))
    assert "runs a release that is too old to connect" in status["diagnosis"]["problem"]
    assert "install this release" in status["diagnosis"]["action"]
    machine.wait_for(machine.logged, lambda log: "this node refuses requests while members of a release before 0.5.0 run" in log)
    with pytest.raises(HTTPError) as not_ready:
        machine.get("/health/ready")
    assert not_ready.value.code == 503
    for request in (machine.s3().get_object, machine.s3().put_object):
        with pytest.raises(ClientError) as refused:
            request(Bucket="old", Key="small")
        assert refused.value.response["ResponseMetadata"]["HTTPStatusCode"] == 503


@pytest.mark.parametrize("release", ["0.3.0", "0.4.0"])
def test_upgraded_nodes_serve_once_the_last_old_member_has_stopped(new_machine, work, binary, binary_0_3, binary_0_4, release):
    def old_machine(host):
        machine = new_machine(host)
        machine.binary = binary_0_3 if release == "0.3.0" else binary_0_4
        return machine

    rack = Rack(old_machine, work, Shape(3, 1, "Can lose 1"))
    rack.wait_until_ready()
    *upgraded, old = rack.paths
    s3 = old.s3()
    s3.create_bucket(Bucket="old")
    for key, body in BODIES.items():
        s3.put_object(Bucket="old", Key=key, Body=body)

    for machine in upgraded:
        machine.stop()
    for machine in upgraded:
        machine.binary = binary
        rack.launch(machine)
    for machine in upgraded:
        machine.wait_for(machine.status, lambda status: sum(member["up"] for member in status["members"]) == len(upgraded))
    for machine in upgraded:
        assert_refuses_and_advises(machine)

    old.stop()
    for machine in upgraded:
        machine.wait_for_members(len(upgraded))
    for machine in upgraded:
        assert_all_is_read(machine, BODIES)
    rack.first.s3().put_object(Bucket="old", Key="new", Body=b"urchin")

    old.binary = binary
    rack.start([old])
    rack.wait_until_ready()
    for machine in rack.paths:
        assert_all_is_read(machine, BODIES | {"new": b"urchin"})
