"""Maintenance and the removal of a host go by what the status says that the cluster can lose (rules T1, T4)."""

import os

import pytest
from fixtures.rack import Rack, Shape

pytestmark = [pytest.mark.soak, pytest.mark.heavy, pytest.mark.timeout(1200)]


def wait_for_sentence(rack, sentence):
    rack.first.wait_for(lambda: rack.first.status()["protection"], lambda seen: seen["sentence"] == sentence)


def wait_for_metric(rack: Rack, disks: int, hosts: int) -> None:
    expected = {'holdfast_can_lose{worker="a-d1",unit="disks"}': disks, 'holdfast_can_lose{worker="a-d1",unit="hosts"}': hosts}
    rack.first.wait_for(rack.first.metrics, lambda metrics: expected.items() <= metrics.items())


def answer_maintenance(rack: Rack, answer: str) -> tuple[int, str]:
    """Marks host c at a terminal. Its disks must be marked exactly if the command succeeds."""
    status, shown = rack.first.at_terminal(answer, "cluster", "maintenance", "host:c")
    wait_for_marks(rack, 3 if status == 0 else 0)
    rack.first.holdfast("cluster", "maintenance", "host:c", "--off")
    wait_for_marks(rack, 0)
    return status, shown


def wait_for_marks(rack: Rack, count: int) -> None:
    rack.first.wait_for(rack.first.status, lambda status: sum(member["maintenance"] for member in status["members"]) == count)


def warning_of_maintenance(rack, name):
    said = rack.first.holdfast("cluster", "maintenance", name).stderr
    rack.first.holdfast("cluster", "maintenance", name, "--off")
    return said


def test_a_host_is_stopped_and_replaced_within_the_budget(new_machine, work):
    rack = Rack(new_machine, work, Shape(3, 3, "", [], ("cluster erasure 6+2",)))
    holdfast = rack.first.holdfast
    said = warning_of_maintenance(rack, "host:c")
    assert "some requests may fail" in said and "holdfast cluster erasure auto" in said
    for answer, expected in (("no", 1), ("yes", 0)):
        status, shown = answer_maintenance(rack, answer)
        assert status == expected and "Type yes" in shown and shown.count("some requests may fail") == 1, shown
    holdfast("cluster", "erasure", "auto", "--yes")
    wait_for_sentence(rack, "Can lose 2 disks or 1 host.")
    assert warning_of_maintenance(rack, "host:c") == ""
    status, shown = answer_maintenance(rack, "no")
    assert status == 0 and "Type yes" not in shown, shown
    wait_for_metric(rack, disks=2, hosts=1)

    s3, bodies = rack.first.s3(), {f"k{size}": os.urandom(size) for size in (100, 100_000, 1 << 20)}
    s3.create_bucket(Bucket="photos")
    for key, body in bodies.items():
        s3.put_object(Bucket="photos", Key=key, Body=body)
    rack.lose((1, 1, 1))
    rack.restart()
    protection = rack.first.status()["protection"]
    assert (protection["disks"], protection["hosts"], protection["is_exceeded"]) == (0, 0, False)
    wait_for_metric(rack, disks=0, hosts=0)
    assert "3 disks of host b" in warning_of_maintenance(rack, "host:c")
    assert "may be lost" not in holdfast("cluster", "remove", "host:b", "--dry-run").stdout
    assert "no spare" in holdfast("cluster", "replace", "host:b", "--yes", check=False).stderr

    rack.bring_new_hardware()
    rack.wait_until_noticed()
    holdfast("cluster", "replace", "host:b", "--yes")
    wait_for_sentence(rack, "Can lose 2 disks or 1 host.")
    s3 = rack.first.s3()
    assert {key: s3.get_object(Bucket="photos", Key=key)["Body"].read() for key in bodies} == bodies

    rack.lose((0, 1, 2))
    status = rack.first.status()
    refusal = holdfast("cluster", "remove", *(dead["name"] for dead in status["down"]), "--yes", check=False).stderr
    assert status["protection"]["is_exceeded"] and "at risk" in refusal.lower() and "--give-up" in refusal
