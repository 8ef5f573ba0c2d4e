"""Members set their rows aside, and an operator gives up (rules U3, U4, U5)."""

import json
import os
import random
import shutil
import socket
import subprocess
import time
import urllib.parse

import files
import pytest
from botocore.exceptions import ClientError
from fixtures.cluster import until
from fixtures.machine import contents
from fixtures.site import PROGRESS_S_MAX

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900)]

SMALL_BYTES, LARGE_BYTES = 3_000, 300_000


def body_of(key):
    return random.Random(key).randbytes(LARGE_BYTES if "large" in key else SMALL_BYTES)


class Nodes:
    """Three machines with one disk each. Their sweep begins a second after each start."""

    def __init__(self, new_machine, work, has_device=False):
        self.work, self.has_device = work, has_device
        self.machines = {host: new_machine(host) for host in "abc"}
        self.a = self.machines["a"]
        (work / "secret").touch(0o600)
        (work / "secret").write_text(os.urandom(32).hex())
        for host, machine in self.machines.items():
            machine.timing = ["--shutdown-delay-s=0", "--message-life-ms=1000", "--compare-every-s=2"]
            machine.timing += ["--dead-wait-s=1", "--commit-within-s=15"]
            (work / host / "device").mkdir(parents=True)

    def data(self, host):
        return self.work / host / "data"

    def launch(self, hosts, *flags):
        seeds = ",".join(machine.node_address for machine in self.machines.values())
        flags += ("--cluster-of=3", "--cluster-secret-file", self.work / "secret", "--join", seeds)
        for host in hosts:
            device = ("--allow-shared-disk", f"--metadata={self.work / host / 'device'}") if self.has_device else ()
            self.machines[host].launch([self.data(host)], *flags, *device)

    def start(self, hosts):
        self.launch(hosts)
        for host in hosts:
            self.machines[host].wait_for_members(len(hosts))

    def stop(self, hosts):
        for host in hosts:
            self.machines[host].stop()

    def snapshot(self, hosts, name):
        for host in hosts:
            subprocess.run(["cp", "-a", self.work / host, self.work / f"{host}-{name}"], check=True)

    def restore(self, hosts, name):
        for host in hosts:
            shutil.rmtree(self.work / host)
            (self.work / f"{host}-{name}").rename(self.work / host)

    def put(self, bucket, *keys, **options):
        for key in keys:
            self.a.s3().put_object(Bucket=bucket, Key=key, Body=body_of(key), **options)

    def keys(self, bucket):
        """The listed keys, each of which is checked by a read."""
        s3 = self.a.s3()
        keys = {entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", [])}
        assert all(s3.get_object(Bucket=bucket, Key=key)["Body"].read() == body_of(key) for key in keys)
        return keys

    def await_advice(self, words):
        return self.a.wait_for(lambda: self.a.status()["diagnosis"], lambda found: found and words in found["action"])

    def await_green(self):
        self.a.wait_for(self.a.status, lambda status: status["verdict"] == "ok" and "unsalvaged" not in str(status["findings"]))

    def run(self, *arguments):
        """The exit code, and all lines of JSON."""
        done = self.a.holdfast(*arguments, "--json", check=False)
        return done.returncode, [json.loads(line) for line in (done.stdout + done.stderr).splitlines() if line.startswith("{")]

    def give_up(self):
        self.await_advice("`holdfast recover --give-up`")
        code, lines = self.run("recover", "--give-up", "--yes")
        assert code == 0
        return lines


def steps_of(advice, kind):
    return [step for way in advice["ways"] for step in way["steps"] if step["kind"] == kind]


def found(lines, finding):
    return {f"{line['bucket']}/{line['key']}" for line in lines if line.get("finding") == finding}


FORKED = {f"{size}-{number}" for size in ("small", "large") for number in range(4)}


def fork(nodes):
    """Members a and b return to a snapshot, and take writes that c has never seen. Then c returns."""
    nodes.start("abc")
    s3 = nodes.a.s3()
    for bucket in ("photos", "removed-by-all"):
        s3.create_bucket(Bucket=bucket)
    nodes.put("photos", "large-old", "deleted-by-all", "deleted-by-two")
    nodes.a.holdfast("repair")
    nodes.stop("abc")
    nodes.snapshot("ab", "old")

    nodes.start("abc")
    s3 = nodes.a.s3()
    s3.delete_bucket(Bucket="removed-by-all")
    s3.delete_object(Bucket="photos", Key="deleted-by-all")
    # Once its tombstone is erased, only the log of erasures tells this deletion from a lost write.
    until(lambda: nodes.machines["c"].metrics()["holdfast_dead_bodies"] > 0)
    until(lambda: all(machine.metrics()["holdfast_dead_bodies"] == 0 for machine in nodes.machines.values()), 2 * PROGRESS_S_MAX)
    nodes.stop("abc")

    nodes.restore("ab", "old")
    nodes.start("ab")
    s3 = nodes.a.s3()
    nodes.put("photos", *FORKED)
    nodes.put("photos", "conditional", IfNoneMatch="*")
    s3.delete_object(Bucket="photos", Key="deleted-by-two")
    s3.create_bucket(Bucket="made-by-two")
    nodes.put("made-by-two", "large-inside")
    nodes.put("removed-by-all", "large-orphan")
    key = nodes.a.rest("POST", "/v1/keys", {"name": "made-by-two", "rights": ["read"]})["access_key_id"]
    nodes.launch("c")
    return key


@pytest.mark.parametrize("has_device", [False, True])
def test_the_writes_of_a_restored_majority_return_from_its_old_rows(new_machine, work, has_device):
    """After `recover --give-up` these writes were gone, the status was green, and `salvage` refused `old-copy-1`."""
    nodes = Nodes(new_machine, work, has_device)
    key = fork(nodes)
    proposal, *_, ending = nodes.give_up()
    copies = [path for host in "ab" for path in (work / host).rglob("old-copy-1")]
    assert len(copies) == 2 and all(str(path) in " ".join(proposal["proposal"]["risks"]) for path in copies)
    salvages = [(step["members"], step["command"]) for step in steps_of(ending["next"], "salvage")]
    assert salvages == [([host], ["holdfast", "salvage", str(path)]) for host, path in zip("ab", copies, strict=True)]

    # The wait outlasts a restart, and the sweep finds the pieces that only the old rows name, but may not delete them.
    nodes.stop("abc")
    nodes.start("abc")
    assert steps_of(nodes.await_advice("`holdfast salvage")["next"], "salvage") == steps_of(ending["next"], "salvage")
    until(lambda: nodes.a.metrics()["holdfast_dead_bytes"] >= 4 * LARGE_BYTES, PROGRESS_S_MAX)
    until(lambda: any(series.startswith("holdfast_gate_held") and value for series, value in nodes.a.metrics().items()), PROGRESS_S_MAX)
    assert nodes.a.holdfast("cluster", "status", check=False).returncode == 4
    assert nodes.keys("photos") == {"large-old", "deleted-by-two"}

    before = contents(copies[0])
    code, lines = nodes.run("salvage", copies[0])
    assert code == 6 and found(lines, "previewed") == {f"photos/{key}" for key in {*FORKED, "conditional"}}
    code, lines = nodes.run("salvage", copies[0], "--yes")
    assert code == 6 and found(lines, "without_bucket") == {"made-by-two/large-inside"}
    assert found(lines, "withheld") == {"photos/deleted-by-all", "photos/deleted-by-two", "removed-by-all/large-orphan"}
    (registry,) = (line["registry"] for line in lines if "registry" in line)
    assert (registry["buckets"], registry["access_keys"]) == (["made-by-two", "removed-by-all"], [key])
    assert nodes.keys("photos") == {"large-old", "deleted-by-two", "conditional", *FORKED}
    assert str(copies[0]) in nodes.await_advice("`holdfast salvage")["action"]

    nodes.a.s3().create_bucket(Bucket="made-by-two")
    assert nodes.run("salvage", copies[0], "--yes", "--free-left-out")[0] == 0
    assert nodes.keys("made-by-two") == {"large-inside"} and contents(copies[0]) == before
    assert str(copies[0]) not in nodes.a.holdfast("cluster", "status", check=False).stdout
    assert nodes.run("salvage", copies[1])[0] == 6, "the data of what is left out are freed only with consent"
    assert str(copies[1]) in nodes.await_advice("`holdfast salvage")["action"]
    shutil.rmtree(copies[1])
    nodes.await_green()
    # The gate opens again, and the collectors drop the notes of what has returned.
    until(lambda: nodes.a.metrics()["holdfast_dead_bytes"] == 0, 2 * PROGRESS_S_MAX)
    assert nodes.keys("photos") >= FORKED


def test_only_a_consent_of_its_own_frees_what_is_left_out(new_machine, work):
    """The advised `--yes` ended the wait without a word, and so did a drain. The sweep then deleted what was left out."""
    nodes = Nodes(new_machine, work)
    fork(nodes)
    nodes.give_up()
    nodes.a.s3().create_bucket(Bucket="made-by-two")
    nodes.a.wait_for(nodes.a.findings, lambda findings: "refilling" not in findings)
    copies = {host: str(nodes.data(host) / "store/old-copy-1") for host in "ab"}
    nodes.run("backup", "key", work / "backup.key")
    backup = ("backup", "create", work / "archive", "--key-file", work / "backup.key")
    code, (summary, _) = nodes.run(*backup)
    assert code == 6 and any("not salvaged" in gap for gap in summary["gaps"]), "the backup lacks what only the old rows have"
    for host, copy in copies.items():
        code, lines = nodes.run("salvage", copy, "--yes")
        assert code == 6 and "removed-by-all/large-orphan" in found(lines, "withheld")
        *_, summary, failure = lines
        assert summary["next"] == failure["next"]
        [copy_out], [free] = (way["steps"] for way in failure["next"]["ways"])
        assert (copy_out["kind"], free["kind"]) == ("copy_out", "free_left_out") and "deletes their data" in free["text"]

        code, [refusal] = nodes.run("cluster", "drain", host, "--yes")
        assert code == 1 and f"`holdfast salvage {copy}` on {host}" in refusal["error"]
        assert [copy] in (step["paths"] for step in steps_of(refusal["next"], "salvage"))
        assert nodes.run(*free["command"][1:])[0] == 0
        assert nodes.run("cluster", "drain", host, "--dry-run")[0] == 0
    nodes.await_green()
    assert nodes.run(*backup)[0] == 0


def test_an_admission_is_advised_only_when_it_is_next_and_is_not_denied_afterwards(new_machine, work):
    """`--details` advised `--admit` without a majority. After an admission, `recover` said that nothing was changed."""
    nodes = Nodes(new_machine, work)
    nodes.start("abc")
    nodes.a.s3().create_bucket(Bucket="photos")
    # The only copy of some keys is on b, so its successor takes its place only with --give-up.
    nodes.a.holdfast("cluster", "copies", "photos", "1", "--yes")
    nodes.stop("bc")
    shutil.rmtree(nodes.data("b"))
    nodes.launch("b")

    def advice_on_b():
        return next((one["next"] for one in nodes.a.status()["findings"] if "runs with an empty disk" in one["message"]), None)

    assert not steps_of(nodes.a.wait_for(advice_on_b, bool), "admit")
    nodes.launch("c")
    (admit,) = steps_of(nodes.a.wait_for(advice_on_b, lambda advice: advice and steps_of(advice, "admit")), "admit")
    code, (*_, refusal) = nodes.run(*admit["command"][1:], "--yes")
    assert code == 2 and "was admitted" in refusal["state"] and steps_of(refusal["next"], "give_up")


@pytest.mark.parametrize("has_device", [False, True])
def test_what_is_left_out_can_be_copied_out_as_the_manual_says(new_machine, work, has_device):
    nodes = Nodes(new_machine, work, has_device)
    fork(nodes)
    nodes.give_up()
    # The pieces of the bucket that only the old rows know have no home, and kept the refill of pieces from ending.
    nodes.a.wait_for(nodes.a.findings, lambda findings: "refilling" not in findings)
    nodes.stop("abc")
    for host in "ab":
        (old_copy,) = (work / host).rglob("old-copy-1")
        (old_copy.parent / "rows").rename(work / f"{host}-rows")
        (old_copy / "rows").rename(old_copy.parent / "rows")
        assert nodes.run("salvage", nodes.data(host), "--as-last-copy", "--yes")[0] in (0, 6)
    nodes.launch("ab")
    nodes.give_up()
    assert nodes.keys("removed-by-all") == {"large-orphan"}
    assert nodes.keys("photos") == {"large-old", "deleted-by-all", "conditional", *FORKED}


def test_an_old_copy_restarts_although_a_comparison_falls_due_while_it_stops(new_machine, work):
    """The comparison stayed due, so the timer task never yielded, and its worker polled no socket and no timeout again."""
    nodes = Nodes(new_machine, work)
    nodes.start("abc")
    nodes.a.s3().create_bucket(Bucket="photos")
    nodes.stop("abc")
    nodes.snapshot("ab", "old")
    # One start more than the restored members will make, so that their data are surely the older ones.
    for _ in range(2):
        nodes.start("abc")
        nodes.stop("abc")
    nodes.restore("ab", "old")
    nodes.a.variables["TOKIO_WORKER_THREADS"] = "1"
    nodes.start("ab")
    link = urllib.parse.urlsplit(nodes.a.s3().generate_presigned_url("put_object", {"Bucket": "photos", "Key": "unfinished"}))
    with socket.create_connection((link.hostname, link.port), PROGRESS_S_MAX) as upload:
        head = f"PUT {link.path}?{link.query} HTTP/1.1\r\nHost: {link.netloc}\r\nContent-Length: 9\r\nExpect: 100-continue\r\n\r\n"
        upload.sendall(head.encode())
        assert b" 100 " in upload.recv(100)
        nodes.launch("c")
        until(lambda: "stopping: no new connections" in nodes.a.logged(), PROGRESS_S_MAX)
        # The upload holds up the stop for longer than the interval of comparisons.
        time.sleep(3)
    until((nodes.data("a") / "store/old-copy-1").exists, 2 * PROGRESS_S_MAX)
    assert "has not ended in time" not in nodes.a.logged()


def lose_every_registry(nodes, flag):
    """One byte changes in the journals of a and b, and c starts with an empty store."""
    nodes.start("abc")
    nodes.a.s3().create_bucket(Bucket="photos")
    nodes.put("photos", "small", "large", "small-last")
    nodes.a.holdfast("repair")
    nodes.stop("abc")
    for host in "ab":
        (journal,) = files.KINDS["journal"](nodes.data(host))
        files.flip_bit(journal, files.content(journal).index(body_of("small")) + 100)
    shutil.rmtree(nodes.data("c") / "store")
    nodes.launch("ab", *[flag] * (flag == "--disk-lost=give-up"))
    nodes.launch("c", flag)
    return nodes.await_advice("--as-last-copy")


@pytest.mark.parametrize("flag", ["--disk-lost=fill", "--disk-lost=give-up"])
def test_giving_up_is_refused_without_a_sound_registry(new_machine, work, flag):
    """The status advised giving up, which left no bucket and said that the recovery was complete."""
    nodes = Nodes(new_machine, work)
    diagnosis = lose_every_registry(nodes, flag)
    assert not diagnosis["recoverable"]
    code, (proposal, refusal) = nodes.run("recover", "--give-up", "--yes")
    assert code == 2 and refusal["next"] == diagnosis["next"]
    consent = json.dumps({"id": proposal["proposal"]["id"], "give_up": True}).encode()
    with nodes.a.request("POST", "/v1/cluster/recovery", consent, **{"Content-Type": "application/json"}) as answer:
        assert answer.status == 409 and "--as-last-copy" in json.load(answer)["what_to_do"]
    if flag == "--disk-lost=give-up":
        until(lambda: all("does not give up" in machine.logged() for machine in nodes.machines.values()))

    nodes.stop("abc")
    steps = steps_of(diagnosis["next"], "salvage_as_last_copy")
    assert [step["paths"] for step in steps] == [[str(nodes.data(host))] for host in "ab"]
    for step in steps:
        assert nodes.run(*step["command"][1:], "--yes")[0] in (0, 6)
    if flag == "--disk-lost=give-up":
        nodes.launch("abc", flag)
    else:
        nodes.launch("abc")
        nodes.give_up()
    nodes.a.wait_for_members(3)
    nodes.await_green()
    assert nodes.keys("photos") == {"small", "large", "small-last"}


def test_an_empty_registry_can_be_accepted_and_the_old_rows_stay_a_source(new_machine, work):
    nodes = Nodes(new_machine, work)
    (step,) = steps_of(lose_every_registry(nodes, "--disk-lost=fill")["next"], "give_up")
    assert nodes.run(*step["command"][1:], "--yes")[0] == 0
    with pytest.raises(ClientError, match="NoSuchBucket"):
        nodes.keys("photos")
    nodes.a.s3().create_bucket(Bucket="photos")
    for step in steps_of(nodes.await_advice("`holdfast salvage")["next"], "salvage"):
        assert nodes.run(*step["command"][1:], "--yes")[0] == 0
    nodes.await_green()
    assert nodes.keys("photos") == {"small", "large", "small-last"}


def test_a_write_of_a_first_node_from_before_its_growth_can_be_salvaged(new_machine, work):
    """The node knows of no peer, so it serves alone until they reach it. What it has acknowledged by then is set aside."""
    nodes = Nodes(new_machine, work)
    nodes.a.start([nodes.data("a")])
    nodes.a.s3().create_bucket(Bucket="photos")
    nodes.stop("a")
    nodes.snapshot("a", "alone")
    nodes.a.start([nodes.data("a")])
    for host in "bc":
        token = nodes.a.result("cluster", "token")["token"]
        nodes.machines[host].variables["HOLDFAST_TOKEN"] = token
        nodes.machines[host].launch([nodes.data(host)], "--join", nodes.a.node_address)
    nodes.a.wait_for_members(3)
    nodes.a.holdfast("cluster", "add", "b", "c", "--yes")
    nodes.stop("abc")

    nodes.restore("a", "alone")
    nodes.a.start([nodes.data("a")])
    nodes.put("photos", "small", "large")
    for host in "bc":
        nodes.machines[host].launch([nodes.data(host)])
    old_copy = nodes.data("a") / "store/old-copy-1"
    until(old_copy.exists, PROGRESS_S_MAX)
    nodes.a.wait_for_members(3)
    nodes.await_green()
    assert nodes.keys("photos") == set()
    assert nodes.run("salvage", old_copy, "--yes")[0] == 0
    assert nodes.keys("photos") == {"small", "large"}
