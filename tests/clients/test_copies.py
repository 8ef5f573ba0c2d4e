"""A bucket goes from one copy to three, five and two, under load, without a failed request or a lost object."""

import json
import sys
from contextlib import suppress
from pathlib import Path

import harness
import nodes
from harness import MIB, REST_ENDPOINTS, S3_ENDPOINTS, check
from members import all_see, cluster, directory, health_with, says, until
from mixed_load import BUCKET, FileCopier, MixedLoad, Writer

sys.path.append(str(Path(__file__).parent.parent / "systems"))
from gateway import Gateway
from rest import Rest

rest = Rest(REST_ENDPOINTS[0])


def quorums(asked: Rest) -> list[int]:
    shown = asked.json("GET", f"/v1/buckets/{BUCKET}")
    return [shown[field] for field in "nrw"]


def change_to(copies: int, *said: str) -> None:
    says(f"copies {BUCKET} {copies} --yes", 0, *said, "has its new number of copies")
    assert quorums(rest) == [copies, copies // 2 + 1, copies // 2 + 1]
    until(lambda: quorums(gateway.api) == quorums(rest))
    load.assert_served()


def copies_on_disks() -> set[int]:
    """On how many nodes each of the marked bodies lies."""
    counts = dict.fromkeys(MARKS, 0)
    for node in range(5):
        stored = b""
        for segment in directory(node).rglob("*.seg"):
            with suppress(FileNotFoundError):
                stored += segment.read_bytes()
        for mark in MARKS:
            counts[mark] += mark in stored
    return set(counts.values())


def start_again(*stopped: int) -> None:
    for node in stopped:
        nodes.start(node)
    all_see(range(5), [f"node-{node}" for node in range(5)])


rest.json("POST", "/v1/buckets", json.dumps({"name": BUCKET, "n": 1, "r": 1, "w": 1}).encode(), type="application/json")
gateway = Gateway(0)
# Nobody reads or writes these objects during the changes, so only the changes can copy them.
first_day = Writer("first-day", S3_ENDPOINTS)
for step in first_day.steps():
    step()
BODIES = [harness.random_bytes(MIB // 4, seed) for seed in range(12)]
MARKS = [body[100_000:100_032] for body in BODIES]
for number, body in enumerate(BODIES):
    first_day.call("put_object", Key=f"marked-{number}", Body=body)

with check("previews and refusals change nothing, and say what to do"):
    preview = json.loads(cluster(f"copies hf://{BUCKET} 3 --dry-run --json"))["preview"]
    assert 1.99 < preview["bytes"] / rest.json("GET", f"/v1/buckets/{BUCKET}")["bytes"] < 2.01, preview
    says(f"copies {BUCKET} 7", 2, "20 % -> 100 %", "only 5 copies until you add nodes", "--yes")
    says(f"copies {BUCKET} 1 --yes", 1, "has 1 copy already")
    says("copies nowhere 3 --yes", 3, "holdfast ls")
    for wrong in (0, 255, 256):
        rest.json("POST", "/v1/layout/preview", json.dumps({"copies": {BUCKET: wrong}}).encode(), expect=400)
    assert copies_on_disks() == {1}

with check("a change names the member for which it waits, and can be cancelled"):
    cluster("tune --throttle 1KiB --yes")
    cluster(f"copies {BUCKET} 3 --yes --no-wait")
    health_with(f"Bucket {BUCKET} goes from 1 to 3 copies. Step 1 of 2")
    nodes.stop(4)
    health_with("waits for node-4")
    says("cancel --yes", 0, "keeps 1 copy")
    says(f"copies {BUCKET} 3 --yes", 1, "node-4 cannot be reached")
    cluster("tune --throttle off --yes")
    start_again(4)
    assert quorums(rest) == [1, 1, 1]

writers = [Writer("nodes", S3_ENDPOINTS), Writer("gateway", [gateway.s3]), FileCopier("cp", S3_ENDPOINTS, 9 * MIB)]
load = MixedLoad(writers)

with check("one copy becomes three"):
    change_to(3, "the majority, 2 of 3")
    assert copies_on_disks() == {3}

with check("three copies become five"):
    change_to(5, "Meanwhile any 1 node", "Afterwards any 2 nodes")
    assert copies_on_disks() == {5}

with check("every object is there while two nodes are stopped"):
    load.stop()
    nodes.stop(3)
    nodes.stop(4)
    for writer in [first_day, *writers]:
        writer.expect_all([gateway.s3, *S3_ENDPOINTS[:3]])
start_again(3, 4)
load = MixedLoad(writers)

with check("five copies become two, and the surplus leaves the disks"):
    change_to(2, "That frees about", "warning: Bucket load: Its objects will have 2 copies instead of 5")
    load.stop()
    until(lambda: copies_on_disks() == {2})
    for writer in [first_day, *writers]:
        writer.expect_all([gateway.s3, *S3_ENDPOINTS])

harness.finish()
