"""The files that tie a data disk to its metadata device (rule K7), on a single node. The matrix has no such device."""

import advice
import files
import pytest

pytestmark = pytest.mark.soak
# The place of a digit of the generation that is zero in any test. A flipped bit raises it to one.
LEADING_DIGIT = 3


@pytest.mark.parametrize("name", ["OWNER", "METADATA"])
@pytest.mark.parametrize("fault", ["flipped", "removed"])
def test_the_advice_after_a_flipped_or_lost_generation_loses_nothing(new_machine, work, name, fault):
    machine, disk, flash = new_machine("a"), work / "disk", work / "flash"
    flash.mkdir()
    flags = ["--allow-shared-disk", f"--metadata={flash}"]
    machine.start([disk], *flags)
    machine.s3().create_bucket(Bucket="kept")
    bodies = {"small": b"small", "large": bytes(1 << 20)}
    for key, body in bodies.items():
        machine.s3().put_object(Bucket="kept", Key=key, Body=body)
    machine.stop()
    (file,) = [*flash.glob(f"*/{name}"), *disk.glob(f"store/{name}")]
    if fault == "flipped":
        files.flip_bit(file, LEADING_DIGIT)
    else:
        file.unlink()

    def launch(*more):
        machine.launch([disk], *flags, *more)

    launch()
    ending = advice.follow(machine, launch, set)
    assert ending.is_healthy and ending.steps == ["start with"], ending
    assert {key: machine.s3().get_object(Bucket="kept", Key=key)["Body"].read() for key in bodies} == bodies
