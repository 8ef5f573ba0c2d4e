"""A cluster grows from one node to five and shrinks to four, under load, without a failed request or a lost object."""

import shutil
import sys
from pathlib import Path

import harness
import nodes
from harness import IS_LONG, REST_ENDPOINTS, S3_ENDPOINTS, check, run
from members import all_see, change, directory, grow, log, until
from mixed_load import BUCKET, MixedLoad, Writer

sys.path.append(str(Path(__file__).parent.parent / "systems"))
from gateway import Gateway

harness.s3_client().create_bucket(Bucket=BUCKET)
# Both know only the founder. One of them gets no request until the founder has left.
gateway, idle_gateway = Gateway(5), Gateway(6)
# What this client writes on the first day is never written again, so only a move can keep it.
first_day = Writer("first-day", S3_ENDPOINTS)
for step in first_day.steps():
    step()
# A short run sends fewer requests, so more of them must be multipart uploads, or none would overlap a change.
ROUNDS = 25 if IS_LONG else 3
writers = [Writer("a", S3_ENDPOINTS, ROUNDS), Writer("b", S3_ENDPOINTS, ROUNDS), Writer("gateway", [gateway.s3], ROUNDS)]
load = MixedLoad(writers, short_pause_s=0.25)

with check("one node grows to three"):
    grow(1, 2)
    load.assert_served()

with check("three nodes grow to five"):
    with load.pace.full_load():
        grow(3, 4)
    all_see(range(5), [f"node-{node}" for node in range(5)])
    load.assert_served()

with check("a node is killed and wiped, returns under its name and address, and replaces its former self"):
    load.pace.hurry()
    nodes.kill(1)
    shutil.rmtree(directory(1) / "data")
    nodes.start(1)
    until(lambda: "holdfast cluster replace node-1 node-1-2" in log(1))
    change(REST_ENDPOINTS[2], "replace", "node-1", "node-1-2")
    load.assert_served()

LAST = ["node-1-2", "node-2", "node-3", "node-4"]
with check("the founder is drained, and ends by itself"):
    with load.pace.full_load():
        change(REST_ENDPOINTS[2], "drain", "node-0")
    until(lambda: "ended cleanly" in log(0))
    assert "has left the cluster" in log(0)
    all_see(range(1, 5), LAST)
    load.assert_served()

with check("the four restart one after the other"):
    for node in range(1, 5):
        load.pace.hurry()
        nodes.stop(node)
        # Each chunk needs a lookup, on a ring that has not recovered from the restart before.
        for _ in range(25 if IS_LONG else 10):
            Writer("lookups", [gateway.s3]).chunked()
        nodes.start(node)
        all_see(range(1, 5), LAST)
    load.assert_served()

with check("every object is there, also without the last of the first three nodes"):
    load.stop()
    nodes.stop(2)
    for writer in [first_day, *load.writers]:
        writer.expect_all([idle_gateway.s3, *(S3_ENDPOINTS[node] for node in (1, 3, 4))])

with check("`holdfast dev` starts the present members again"):
    run(nodes.BINARY, "dev", "--detach", "--data", nodes.DATA)
    all_see(range(1, 5), LAST)

harness.finish()
