"""What an operator sees while five nodes shrink to one: previews, refusals, progress, health, and the last resorts."""

import json

import requests

import harness
import nodes
from harness import ADMIN_TOKEN, MIB, REST_ENDPOINTS, check, random_bytes
from members import cluster, health_with, says

OBJECTS = {f"large-{seed}": random_bytes(MIB, seed) for seed in range(32)}


def roles() -> dict[str, str]:
    return {member["name"]: member["role"] for member in json.loads(cluster("layout --json"))["members"]}


s3 = harness.s3_client(harness.S3_ENDPOINTS[0])
s3.create_bucket(Bucket="moved")
for key, body in OBJECTS.items():
    s3.put_object(Bucket="moved", Key=key, Body=body)

with check("previews and refusals change nothing, and say what to do"):
    preview = json.loads(cluster("drain node-4 --dry-run --json"))["preview"]
    assert 0.8 < preview["bytes"] / (len(OBJECTS) * MIB * 3 / 5) < 1.5, preview
    says("drain node-4", 2, "60 % -> 0 %", "Meanwhile any 1 node", "--yes")
    says("drain node-2 node-3 node-4 --dry-run", 0, "2 copies instead of 3")
    says("drain node-0 node-1 node-2 node-3 node-4 --yes", 1, "add another node")
    says("add node-9 --yes", 3, "holdfast cluster token")
    says("replace node-1 node-2 --yes", 1, "node-2 is serving already")
    says("remove node-1 --yes", 1, "holdfast cluster drain")
    says("remove node-1 --force --yes", 1, "leave --force out")
    says("set node-1 --capacity 0 --yes", 1, "holdfast cluster drain")
    says("cancel --yes", 1, "opposite change")
    assert json.loads(cluster("layout --json"))["epoch"] == 1

with check("a key that is no operator may neither look nor change"):
    made = json.loads(harness.run(nodes.BINARY, "key", "create", "app", "--json"))
    session = requests.Session()
    session.headers["holdfast-console"] = "1"
    assert session.post(f"{REST_ENDPOINTS[0]}/console/session", json={name: made[name] for name in ("access_key_id", "secret_access_key")}).ok
    assert session.get(f"{REST_ENDPOINTS[0]}/v1/cluster").ok
    for method, path in (("GET", "status"), ("POST", "preview"), ("POST", "apply")):
        assert session.request(method, f"{REST_ENDPOINTS[0]}/v1/layout/{path}").status_code == 403

with check("a preview cannot be applied after another change"):
    stale = json.loads(cluster("drain node-1 --dry-run --json"))["change"]
    says("tune --throttle 2MiB --autopilot 2h --yes", 0, "2.0 MiB/s", "dead for 2 h")
    answer = requests.post(f"{REST_ENDPOINTS[0]}/v1/layout/apply", json=stale, headers={"Authorization": f"Bearer {ADMIN_TOKEN}"})
    assert answer.json()["error"] == "layout_outdated"

with check("a drain tells its progress to the end, through the node that leaves"):
    says("drain node-4 --yes", 0, "Step 2 of 2", "All data have moved", at=4)
    assert roles() == {f"node-{node}": "serving" for node in range(4)}

with check("the advice for a dead node names the command and the autopilot"):
    nodes.kill(3)
    health_with("`holdfast recover`, which proposes the safest step. The autopilot replaces it in about 2 h")
    says("drain node-3 --yes", 1, "holdfast recover")

with check("a change that needs the dead node is stuck, and can be cancelled"):
    says("drain node-2 --yes --no-wait", 0, "down: node-3")
    health_with("The change of the layout waits for node-3")
    says("members", 0, "up, leaving")
    cluster("cancel --yes")
    assert roles()["node-2"] == "serving"

with check("after a removal the cluster is not green until the chunks are copied"):
    cluster("tune --throttle 256KiB --yes")
    says("remove node-3 --yes --no-wait", 0, "can only return empty")
    assert health_with(" left. Some objects may lack a copy")["level"] == "watch"
    cluster("tune --throttle off --yes")
    says("layout --wait", 0, "No change is under way")
    health_with("All 3 nodes up. No damage is known")

with check("the last node goes on by force, and has every object"):
    nodes.kill(1)
    nodes.kill(2)
    health_with("Only 1 of 3")
    says("remove node-1 node-2 --yes", 4, "--force")
    says("remove node-1 node-2 --force --yes", 0, "must stay off", "Partitions perhaps outdated: 0-1023", "1 copy instead of 3")
    for key, body in OBJECTS.items():
        assert s3.get_object(Bucket="moved", Key=key)["Body"].read() == body

harness.finish()
