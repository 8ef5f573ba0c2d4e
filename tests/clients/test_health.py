"""The command line, REST and the alerts say the same about a node that is down and about a full disk.

A node with a full disk takes deletions, and comes back by itself. Its disk is a small tmpfs in a mount namespace of its own.
"""

import json
import os
import shutil
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import nodes
from harness import ADMIN_TOKEN, REST_ENDPOINTS, WORK, check, finish, random_bytes, run
from monitoring import assert_firing, roomy, scrape

SMALL = 2
LARGE, LATER = 32 << 20, 2 << 20
# Five message lives, as tests/scripts.toml has them.
GATE_S = 5
WELL = "No damage is known."
STORE = next(Path(nodes.DATA, f"node-{SMALL}").glob("**/store"))


def rest(method: str, path: str, body: bytes | None = None, node: int = 0) -> tuple[int, Any]:
    """The status is 0 if the node does not answer."""
    headers = {"Authorization": f"Bearer {ADMIN_TOKEN}", "Content-Type": "application/octet-stream"}
    try:
        with urllib.request.urlopen(urllib.request.Request(REST_ENDPOINTS[node] + path, body, headers, method=method), timeout=40) as answer:
            return answer.status, json.load(answer)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)
    except OSError:
        return 0, None


def until(condition: Callable[[], object], pause_s: float = 0.1) -> None:
    deadline = time.monotonic() + 40
    while not condition():
        assert time.monotonic() < deadline, nodes.status(0)
        time.sleep(pause_s)


def cluster(verb: str, exit_code: int = 0) -> str:
    return str(run(nodes.BINARY, "cluster", *verb.split(), "--rest-endpoint", REST_ENDPOINTS[0], ok=(exit_code,)))


def says(text: str, exit_code: int) -> None:
    until(lambda: text in rest("GET", "/v1/cluster")[1]["sentence"])
    assert text in cluster("status --details", exit_code)


def chunk_bytes(store: Path) -> int:
    return sum(segment.stat().st_blocks * 512 for segment in store.glob("segments/*.seg"))


def put(key: str) -> bool:
    return rest("PUT", f"/v1/buckets/usual/objects/{key}", random_bytes(20_000), SMALL)[0] in (200, 201)


with check("a healthy cluster says so, and lists the version of every member"):
    says("All 3 nodes up.", 0)
    version = run(nodes.BINARY, "--version").split()[1]
    until(lambda: [line.split()[-1] for line in cluster("members").splitlines()[:4]] == ["VERSION"] + [version] * 3)

with check("a bucket with more copies than nodes is created with a warning"):
    assert rest("PUT", "/v1/buckets/usual")[1]["warning"] is None
    assert rest("PUT", "/v1/buckets/five?n=5")[1]["warning"] == "Requests fail unless all 3 nodes are up."
    says("Bucket five: Requests fail unless all 3 nodes are up.", 0)
    assert rest("DELETE", "/v1/buckets/five")[0] == 200

with check("with one node of three down, the sentence counts the copies, and the alerts fire"):
    nodes.stop(SMALL)
    says("New objects have 2 copies instead of 3 until it is back.", 4)
    assert_firing(roomy(scrape()), {"HoldfastMemberDown", "HoldfastCopiesMissing"})

with check("the sentence is not green before the node that returned holds what it missed"):
    assert rest("PUT", "/v1/buckets/usual/objects/large", random_bytes(LARGE))[0] in (200, 201)
    with ThreadPoolExecutor() as pool:
        started = pool.submit(nodes.start, SMALL)
        # The level would also depend on how full the disk of this machine is.
        until(lambda: WELL in rest("GET", "/v1/cluster")[1]["sentence"], pause_s=0.005)
        assert chunk_bytes(STORE) >= LARGE
        started.result()
    nodes.stop(SMALL)

if subprocess.run(["unshare", "-rm", "mount", "-t", "tmpfs", "tmpfs", WORK]).returncode != 0:
    print("     SKIPPED no mount namespace is allowed here: NOTHING was proved about full disks")
    finish()

(STORE / "BALLAST").unlink(missing_ok=True)
# A start succeeds while the last page of the journal has room, so the node is started until one fails.
ON_FULL_DISK = """cp -a "$0" data && mount -t tmpfs -o size=128m tmpfs "$0" && cp -a data/. "$0" || exit
head -c 128M /dev/zero >"$0/store/other" 2>/dev/null
log="$6/node-$4/log"
while :; do
  lines=$(wc -l <"$log")
  "$@" >start.log 2>&1 &
  until tail -n "+$((lines + 1))" "$log" | grep -q 'restarts until it has room\\|status=503'; do sleep 0.1; done
  sleep 0.5
  if grep -q 'restarts until it has room' "$log"; then wait $!; exit; fi
  kill -9 "$(grep -o '"pid": *[0-9]*' "$6/node-$4/process.json" | tr -cd 0-9)"; wait $!
done"""
start = [nodes.BINARY, "dev", "start-node", str(SMALL), "--data", nodes.DATA]
starting = subprocess.Popen(["unshare", "-rm", "sh", "-c", ON_FULL_DISK, STORE.parent, *start], cwd=WORK)
until(lambda: "this node restarts until it has room" in Path(nodes.DATA, f"node-{SMALL}/log").read_text())
pid = json.loads(Path(nodes.DATA, f"node-{SMALL}/process.json").read_text())["pid"]
disk = Path(f"/proc/{pid}/root{STORE}")
assert shutil.disk_usage(disk).total == 128 << 20, "only the small disk may be filled"

with check("a node that starts on a full disk comes back by itself when there is room"):
    (disk / "other").unlink()
    assert starting.wait(timeout=40) == 0
    until(lambda: put("kept"))


def fill() -> None:
    """Takes the last block, as another program could."""
    with open(disk / "other", "ab") as file:
        for step in (1 << 20, 4096):
            try:
                while True:
                    os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, step)
            except OSError:
                continue


def boots() -> int:
    until(lambda: rest("GET", "/health/live", node=SMALL)[0] == 200)
    return int(nodes.member(SMALL, asked=SMALL)["facts"]["boot"])


with check("a node whose journal meets a full disk comes back by itself, while the disk is still full"):
    before = boots()

    def surprise() -> bool:
        """The node looks at its disk once a second. If it sees in time that the disk is full, it only refuses the write."""
        (disk / "other").unlink(missing_ok=True)
        until(lambda: put("a") and put("b") and put("kept") and (disk / "BALLAST").exists())
        fill()
        return rest("PUT", "/v1/buckets/usual/objects/more", random_bytes(20_000), SMALL)[0] in (0, 500, 503)

    until(surprise)
    until(lambda: nodes.member(SMALL)["facts"]["boot"] > before)
    assert boots() > before

with check("another node names the full disk, with exit code 4, and the alerts fire"):
    says("The disk of node-2 is full: it refuses new data.", 4)
    told = cluster("status", 4)
    assert told.startswith("Problem: The disk of node-2 is full") and "New objects" not in told, told
    assert "\n- New objects have 2 copies instead of 3.\n" in cluster("status --details", 4)
    assert "disk full" in cluster("members")
    assert_firing(scrape(), {"HoldfastDiskFull", "HoldfastDiskFilling", "HoldfastCopiesMissing"})

with check("when a second node stops, the sentence says that writes fail, and deletions still work through both nodes"):
    nodes.stop(1)
    says("Writes fail: they need 2 copies, and 1 can be stored.", 4)
    assert not put("refused")
    for key, node in (("a", 0), ("b", SMALL)):
        status, answer = rest("DELETE", f"/v1/buckets/usual/objects/{key}", node=node)
        assert status == 200, answer
    keys = {one["key"] for one in rest("GET", "/v1/buckets/usual/objects")[1]["objects"]}
    # A write that has failed may have left one copy.
    assert keys - {"more", "refused"} == {"kept", "large"}, keys

with check("with room again, the node takes writes and sets space aside"):
    (disk / "other").unlink()
    until(lambda: put("again") and (disk / "BALLAST").exists())

with check("free-space goes on while a node is down, and says what stays"):
    told = cluster("free-space")
    assert "node-0 frees up to" in told and "node-1 frees" not in told and "While node-1 is down" in told, told
    nodes.start(1)
    says("All 3 nodes up.", 0)

with check("free-space gives a full disk room after the gate, and spares what is deleted later"):
    assert rest("PUT", "/v1/buckets/usual/objects/later?w=3", random_bytes(LATER))[0] in (200, 201)
    with open(disk / "other", "wb") as other:
        os.posix_fallocate(other.fileno(), 0, shutil.disk_usage(disk).free - (4 << 20))
    says("The disk of node-2 is full", 4)
    assert rest("DELETE", "/v1/buckets/usual/objects/large?w=3")[0] == 200
    began, told = time.monotonic(), cluster("free-space")
    assert all(words in told for words in ("node-2 frees 32", f"about {GATE_S} s", "may break")), told
    assert rest("DELETE", "/v1/buckets/usual/objects/later?w=3")[0] == 200
    until(lambda: shutil.disk_usage(disk).free > LARGE // 2)
    assert time.monotonic() - began >= GATE_S
    until(lambda: put("freed"))
    time.sleep(GATE_S + 1)
    assert LATER <= chunk_bytes(disk) < LARGE

finish()
