"""A machine gets another name. The cluster once kept the former one for ever, and refused the new one."""

import pytest
from fixtures.rack import Rack, Shape

pytestmark = pytest.mark.soak


def test_a_renamed_host_restarts_and_takes_a_new_disk(new_machine, work):
    rack = Rack(new_machine, work, Shape(1, 3, "Can lose 1 disk"))
    machine = rack.first
    machine.host = "nas"
    rack.restart()
    machine.wait_for(machine.logged, lambda log: log.count("holdfast cluster rename-host a nas") == 3)
    assert "rename-host" in machine.holdfast("cluster", "maintenance", "host:nas", check=False).stderr
    for old, new, error in (("b", "nas", "is no member"), ("a", "a", "already"), ("a", "two words", "without spaces")):
        assert error in machine.holdfast("cluster", "rename-host", old, new, check=False).stderr

    rack.lose((0,))
    lists = machine.wait_for(lambda: machine.get("/v1/layout")["lists"], bool)
    machine.holdfast("cluster", "rename-host", "host:a", "nas")
    phases = set()

    def is_renamed(layout):
        phases.add(layout["progress"]["phase"])
        return {one["host"] for one in layout["members"]} == {"nas"} and layout["progress"]["phase"] == "idle"

    machine.wait_for(lambda: machine.get("/v1/layout/status"), is_renamed)
    assert phases <= {"finishing", "idle"} and machine.get("/v1/layout")["lists"] == lists, "a rename moves no data"
    rack.bring_new_hardware()
    rack.follow_the_status()
    assert "another machine" not in machine.logged()
    rack.restart()
    rack.wait_until_ready()
    assert "another machine" not in machine.logged() and "rename-host" not in machine.logged()
