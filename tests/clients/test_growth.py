"""One node grows to three and to twenty, and one zone to three, under load and while `holdfast cp` moves files."""

import json
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import harness
import nodes
from harness import MIB, REST_ENDPOINTS, S3_ENDPOINTS, check
from members import all_see, change, cluster, grow, says
from mixed_load import BUCKET, FileCopier, MixedLoad, Writer

sys.path.append(str(Path(__file__).parent.parent / "systems"))
from gateway import Gateway

NAMES = [f"node-{node}" for node in range(20)]


@contextmanager
def paused_cp(source: object, target: object) -> Iterator[None]:
    """A transfer stands still in the middle, and then goes on with its outdated plan."""
    process = subprocess.Popen([nodes.BINARY, "cp", str(source), str(target), "--parallel", "1", "--json"], stdout=subprocess.PIPE)
    try:
        # The first two lines count the bytes that it has read and written.
        while max(int(line.split()[1]) for line in Path(f"/proc/{process.pid}/io").read_text().splitlines()[:2]) < 24 * MIB:
            assert process.poll() is None
            time.sleep(0.005)
        process.send_signal(signal.SIGSTOP)
        yield
        assert process.poll() is None, "it had ended before the pause"
        process.send_signal(signal.SIGCONT)
        told = process.communicate(timeout=300)[0]
        assert process.returncode == 0 and json.loads(told.splitlines()[0])["nodes"], told
    finally:
        process.kill()


harness.s3_client().create_bucket(Bucket=BUCKET)
gateway = Gateway(len(NAMES))
# What these clients write on the first day is never written again, so only a move can keep it.
first_day = [Writer(f"first-day-{number}", S3_ENDPOINTS) for number in range(8)]
for writer in first_day:
    for step in writer.steps():
        step()
large = harness.write_file(harness.WORK / "large", harness.random_bytes(200 * MIB))
fetched = harness.WORK / "fetched"
harness.run(nodes.BINARY, "cp", large, f"hf://{BUCKET}/before")
copier = FileCopier("cp", S3_ENDPOINTS, 20 * MIB)
load = MixedLoad([Writer("a", S3_ENDPOINTS), Writer("b", S3_ENDPOINTS), Writer("gateway", [gateway.s3]), copier])

with check("one node grows to three"):
    grow(1, 2)
    load.assert_served()

with check("three nodes grow to twenty, with even shares, in the middle of an upload and a download"):
    # The nodes stand for twenty machines, but share the throttle of one host. This gives each the default of 64 MiB/s.
    cluster(f"tune --throttle {64 * len(NAMES)}MiB --yes")
    with paused_cp(large, f"hf://{BUCKET}/meanwhile"), paused_cp(f"hf://{BUCKET}/before", fetched):
        grow(*range(3, 20))
    assert harness.file_digest(fetched) == harness.file_digest(large)
    all_see(range(20), NAMES)
    shares = [member["share"] for member in json.loads(cluster("layout --json"))["members"]]
    assert max(shares) < 1.1 * min(shares), shares
    load.assert_served()

with check("one zone becomes two"):
    change(REST_ENDPOINTS[0], "set", *NAMES[7:14], "--zone", "second")
    load.assert_served()

with check("two zones become three"):
    says(f"set {' '.join(NAMES[14:])} --zone third --dry-run", 0, "Afterwards any 1 node may fail, but not a whole zone", "--second-zone wait")
    change(REST_ENDPOINTS[0], "tune", "--second-zone", "wait")
    says(f"set {' '.join(NAMES[14:])} --zone third --dry-run", 0, "Afterwards any 1 node or 1 whole zone may fail")
    change(REST_ENDPOINTS[0], "set", *NAMES[14:], "--zone", "third")
    load.assert_served()

with check("the founder is drained, although `cp` asks it first"):
    change(REST_ENDPOINTS[1], "drain", "node-0")
    load.assert_served()

with check("every object is there without the whole zone of the first nodes"):
    load.stop()
    for node in range(1, 7):
        nodes.kill(node)
    writers = [*first_day, *load.writers]
    for writer in writers:
        writer.expect_all([gateway.s3, *S3_ENDPOINTS[7:]])
    for key in ("before", "meanwhile"):
        assert Writer("large", [gateway.s3]).call("get_object", Key=key) == harness.md5(large.read_bytes())
    print(f"             {sum(len(writer.held) for writer in writers)} keys, {copier.copied} direct transfers")

harness.finish()
