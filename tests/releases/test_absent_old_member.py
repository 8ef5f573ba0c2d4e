"""A member of release 0.4.0 does not say which siblings it holds, so no chunk is freed while it is away (rule X1)."""

import random
import time

import pytest
from fixtures.cluster import until
from fixtures.contents import MIB
from fixtures.pieces import pieces_in
from fixtures.rack import Rack, Shape

pytestmark = pytest.mark.soak

# With the message life of a `Machine`. The first is the commit span and a comparison, after which a new member would not be waited for.
SETTLED_S, GATE_S = 20, 10
BODIES = {key: random.Random(key).randbytes(2 * MIB) for key in ("deleted", "kept", "replaced")}


def test_an_absent_member_of_release_0_4_keeps_all_chunks(new_machine, work, binary, binary_0_4):
    def old_machine(host):
        machine = new_machine(host)
        machine.binary, machine.variables = binary_0_4, {"HOLDFAST_DEAD_WAIT_S": "1"}
        return machine

    def chunks(machines):
        return {(machine.host, piece.key, piece.chunk) for machine in machines for piece in pieces_in(rack.paths[machine][0])}

    rack = Rack(old_machine, work, Shape(3, 1, "Can lose 1"))
    rack.wait_until_ready()
    *upgraded, old = rack.paths
    for machine in upgraded:
        machine.stop()
        machine.binary = binary
        rack.start([machine])
        rack.wait_until_ready()
    s3 = rack.first.s3()
    s3.create_bucket(Bucket="mixed")
    for key, body in BODIES.items():
        s3.put_object(Bucket="mixed", Key=key, Body=body)
    time.sleep(SETTLED_S)
    before = chunks(upgraded)
    assert {key for _, key, _ in before} == set(BODIES)

    old.power_off()
    for machine in upgraded:
        machine.wait_for(machine.status, lambda status: status["down"])
    s3.delete_object(Bucket="mixed", Key="deleted")
    s3.put_object(Bucket="mixed", Key="replaced", Body=b"new")
    for machine in upgraded:
        machine.rest("POST", "/v1/free-space", {})
    # Only time can show that nothing happens. A running pass and the one that was asked for take a gate each.
    time.sleep(3 * GATE_S)
    assert chunks(upgraded) == before

    rack.start([old])
    rack.wait_until_ready()
    # The same chunks go now, so only the absence has kept them.
    until(lambda: {key for _, key, _ in chunks(rack.paths)} == {"kept"}, 120)
    for machine in rack.paths:
        s3 = machine.s3()
        keys = [entry["Key"] for entry in s3.list_objects_v2(Bucket="mixed")["Contents"]]
        found = {key: s3.get_object(Bucket="mixed", Key=key)["Body"].read() for key in keys}
        is_intact = found == {"kept": BODIES["kept"], "replaced": b"new"}
        assert is_intact, (machine.host, keys)
