"""The verdict of `holdfast salvage` survives a crash, and the command fails safe (rule U6).

Only the first test is a guard of `ci`.
"""

import json
import shutil
import signal
import subprocess
import time
from contextlib import contextmanager

import files
import pytest
from fixtures.cluster import until
from fixtures.machine import contents
from fixtures.plain_s3 import ask
from fixtures.site import PROGRESS_S_MAX

LARGE = bytes(range(256)) * 4096
SHORT_DAYS = "--unsafe-lifecycle-day-s=1"
LOCKED = {"x-amz-bucket-object-lock-enabled": "true"}
# Fills a small file system, enlarges it, and runs the same command again. The server's refusal lies between the two.
ON_SMALL_DISK = """mount -t tmpfs -o size=2m tmpfs "$2" || exit 99
"$0" salvage "$1" --to "$2" --json 2> full.json
cp -a "$2" unfinished
mount -o remount,size=256m "$2" && "$0" salvage "$1" --to "$2" --json && cp -a "$2" finished"""


class Node:
    """A single node with the bucket `photos`."""

    def __init__(self, machine, data):
        self.machine, self.data = machine, data
        self.start()
        self.send("PUT", "/photos")

    def start(self, *flags):
        self.machine.start([self.data], *flags)

    def ask(self, method, target, body=b"", headers=None):
        return ask(self.machine.cluster.s3_endpoints[0], method, target, body, headers)

    def send(self, *request):
        answer = self.ask(*request)
        assert answer.status in (200, 204), answer
        return answer

    def salvage(self, *arguments):
        """The exit code, and the last line of the output."""
        done = self.machine.holdfast("salvage", *arguments, "--json", check=False)
        return done.returncode, json.loads((done.stdout or done.stderr).splitlines()[-1])

    @contextmanager
    def losing_writes(self):
        """Yields a function that zeroes the part of the journal that the body of the `with` has written."""
        (journal,) = files.KINDS["journal"](self.data)
        span = [len(files.content(journal))]
        yield lambda: files.overwrite(journal, span[0], bytes(span[1] - span[0]))
        span.append(len(files.content(journal)))

    def refusal(self, *directories):
        """What `holdfast --json server` prints when it refuses to start."""
        self.machine.launch(directories, "--json", "--allow-shared-disk")
        assert self.machine.launcher.wait(PROGRESS_S_MAX) != 0
        return json.loads(self.machine.logged().splitlines()[-1])

    def follow(self, steps):
        for step in steps:
            if step["kind"] == "start":
                self.start(*step["command"][2:])
            else:
                self.machine.holdfast(*step["command"][1:], *["--yes"] * (step["kind"] == "enable_versioning"), check=False)


@pytest.fixture
def node(new_machine, work):
    return Node(new_machine(), work / "data")


def steps_of(verdict, way=0):
    return verdict["next"]["ways"][way]["steps"]


def test_a_salvage_that_is_interrupted_after_the_swap_says_the_same_again(node):
    """The report was stored after the swap. A repeated command then said "Nothing is known to be lost", with exit code 0."""
    node.send("PUT", "/photos/kept", b"kept")
    with node.losing_writes() as lose:
        node.send("PUT", "/photos/lost", b"lost")
    node.send("PUT", "/photos/later", b"later")
    node.machine.power_off()
    lose()
    command = steps_of(node.refusal(node.data))[-1]["command"]
    assert command == ["holdfast", "salvage", str(node.data)]

    store, streams = node.data / "store", {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    with subprocess.Popen([node.machine.binary, *command[1:]], env=node.machine.environment(), **streams) as first:
        while first.poll() is None and not ((store / "old-copy-1/rows").exists() and (store / "rows").exists()):
            time.sleep(0.0002)
        first.send_signal(signal.SIGINT)
    before = contents(node.data)
    code, report = node.salvage(node.data)
    assert (code, report["saved_objects"], report["may_be_outdated"]) == (6, 2, True) and report["lost_periods"], report
    assert node.salvage(node.data) == (code, report) and contents(node.data) == before
    node.follow(steps_of(report))
    assert [node.ask("GET", f"/photos/{key}").status for key in ("kept", "lost", "later")] == [200, 404, 200]
    assert "expiry_paused" not in node.machine.findings()


@pytest.mark.soak
@pytest.mark.parametrize("is_copy_damaged", [False, True])
def test_the_copy_of_a_running_node_is_an_old_disk(node, work, is_copy_damaged):
    """`salvage COPY` wrote to last night's copy, gave the node nothing, and advised starting the server on the copy."""
    node.send("PUT", "/photos/large", LARGE)
    with node.losing_writes() as lose:
        node.send("PUT", "/photos/small", b"small")
    node.machine.stop()
    copy = work / "copy"
    files.copy_tree(node.data, work / "sound")
    if is_copy_damaged:
        lose()
    node.data.rename(copy)
    (work / "sound").rename(node.data)
    (copy / "lock").unlink()
    before = contents(copy)
    if not is_copy_damaged:
        assert node.salvage(copy)[0] == 0 and contents(copy) == before
    for segment in node.data.glob("store/segments/*.seg"):
        segment.unlink()
    node.start()
    node.send("PUT", "/photos/later", b"later")
    assert node.ask("GET", "/photos/large").body != LARGE
    node.salvage(copy)
    assert contents(copy) == before
    assert [node.send("GET", f"/photos/{key}").body for key in ("large", "later")] == [LARGE, b"later"]


@pytest.mark.soak
def test_an_endpoint_that_rejects_the_token_stops_the_mend(node, work):
    """Such an endpoint counted as silent, so the damaged copy of the running node was mended in place."""
    with node.losing_writes() as lose:
        node.send("PUT", "/photos/small", b"small")
    node.machine.stop()
    copy = work / "copy"
    files.copy_tree(node.data, work / "sound")
    lose()
    node.data.rename(copy)
    (work / "sound").rename(node.data)
    node.start()
    before, outdated = contents(copy), ("--admin-token", "a-token-that-was-replaced")
    code, refusal = node.salvage(copy, *outdated)
    assert code == 5 and "may be a copy" in refusal["error"] and contents(copy) == before
    [overrule] = steps_of(refusal, 1)
    assert node.salvage(*overrule["command"][2:], *outdated)[0] == 6 and (copy / "store/old-copy-1").exists()
    node.machine.stop()
    files.copy_tree(node.data, work / "sound")
    node.start()
    assert node.salvage(work / "sound", *outdated)[0] == 0


@pytest.mark.soak
def test_a_rule_that_may_have_returned_expires_nothing_until_it_is_confirmed(node):
    """The removals of a public policy and of an expiry rule were lost. The report named neither, and the rule deleted objects."""
    holdfast = node.machine.holdfast
    node.send("PUT", "/ledger", b"", LOCKED)
    holdfast("bucket", "policy", "photos", "--public", "--yes")
    holdfast("bucket", "set", "photos", "--expire", "1d", "--yes")
    with node.losing_writes() as lose:
        holdfast("bucket", "policy", "photos", "--remove")
        holdfast("bucket", "set", "photos", "--expire", "off", "--yes")
    node.send("PUT", "/photos/precious", b"precious")
    node.machine.power_off()
    lose()
    text = holdfast("salvage", node.data, check=False).stdout
    node.start(SHORT_DAYS)
    # Without a pause, the object expires within three of these days.
    time.sleep(10)
    assert node.ask("GET", "/photos/precious").status == 200
    assert "Policies, locks, legal holds and lifecycle rules" in text
    report = json.loads((node.data / "store/old-copy-1/salvage.json").read_text())
    assert [report[f"{kind}_buckets"] for kind in ("public", "locked", "expiring")] == [["photos"], ["ledger"], ["photos"]]

    node.machine.stop()
    node.start(SHORT_DAYS)
    diagnosis = node.machine.status()["diagnosis"]
    assert diagnosis["kind"] == "expiry_paused" and "photos" in diagnosis["problem"], diagnosis
    assert node.ask("GET", "/photos/precious").status == 200
    node.follow(steps_of(diagnosis))
    until(lambda: node.ask("GET", "/photos/precious").status == 404 and "expiry_paused" not in node.machine.findings())


@pytest.mark.soak
def test_objects_without_their_key_or_their_bucket_are_reported_as_lost(node):
    """Objects under a lost encryption key counted as saved. A lost bucket had no name, and looked empty once it was created again."""
    node.send("PUT", "/photos/by-cluster-key", b"readable", {"x-amz-server-side-encryption": "AES256"})
    with node.losing_writes() as lose:
        node.send("PUT", "/ledger", b"", LOCKED)
        node.machine.holdfast("encryption-key", "create", "payroll")
    encrypted = {"x-amz-server-side-encryption": "aws:kms", "x-amz-server-side-encryption-aws-kms-key-id": "payroll"}
    node.send("PUT", "/photos/by-named-key", b"secret", encrypted)
    node.machine.s3().put_object(Bucket="ledger", Key="2026/march", Body=b"held", ObjectLockLegalHoldStatus="ON")
    node.machine.power_off()
    lose()
    code, report = node.salvage(node.data)
    assert (code, report["saved_objects"], report["unreadable"]) == (6, 1, ["photos/by-named-key"]), report
    assert report["undecryptable"] == {"encryption key payroll": ["photos/by-named-key"]}
    (bucket,) = report["lost_buckets"]
    assert (bucket["sample_keys"], bucket["had_versions"], bucket["had_locks"]) == (["2026/march"], True, True)
    assert [step["kind"] for step in steps_of(report)] == ["start", "create_bucket", "enable_versioning", "repair"]
    text = node.machine.holdfast("salvage", node.data, check=False).stdout
    assert all(words in text for words in ("encryption key payroll", "had versions and locks", "2026/march"))

    node.start()
    node.send("PUT", "/ledger")
    node.machine.holdfast("bucket", "set", "ledger", "--lock", "on", "--yes")
    assert node.send("GET", "/ledger/2026/march").headers["x-amz-object-lock-legal-hold"] == "ON"


@pytest.mark.soak
def test_an_unfinished_copy_is_redone_and_no_server_starts_on_it(node, work):
    """`--to` filled its target. The same command was then refused, and a server founded a new cluster there."""
    if subprocess.run(["unshare", "-rm", "true"]).returncode != 0:
        pytest.skip("a small file system needs a mount namespace")
    for number in range(4):
        node.send("PUT", f"/photos/{number}", LARGE)
    node.machine.stop()
    (new := work / "new").mkdir()
    command = ["unshare", "-rm", "sh", "-c", ON_SMALL_DISK, node.machine.binary, node.data, new]
    done = subprocess.run(command, cwd=work, env=node.machine.environment(), capture_output=True, text=True)
    assert done.returncode == 0 and json.loads(done.stdout)["saved_objects"] == 4, done
    assert [step["kind"] for step in steps_of(json.loads((work / "full.json").read_text()))] == ["make_room", "salvage"]

    unfinished = work / "unfinished"
    again = ["holdfast", "salvage", str(node.data), "--to", str(unfinished)]
    for refusal in (node.refusal(unfinished), node.refusal(unfinished, work / "second"), node.salvage(unfinished)[1]):
        assert steps_of(refusal)[0]["command"] == again, refusal
    files.copy_tree(node.data, work / "other")
    assert node.salvage(work / "other", "--to", unfinished)[0] == 2
    node.data = work / "finished"
    node.start()
    assert all(node.send("GET", f"/photos/{number}").body == LARGE for number in range(4))


@pytest.mark.soak
def test_a_start_without_its_store_names_the_flag_as_a_step(node):
    node.machine.stop()
    shutil.rmtree(node.data / "store")
    refusal = node.refusal(node.data)
    assert [step["kind"] for step in steps_of(refusal)] == ["mount_disk"]
    assert steps_of(refusal, 1)[0]["command"] == ["holdfast", "server", "--disk-lost=fill"]
    node.follow(steps_of(refusal, 1))
