"""Damage to the files in `identity/` is harmless, or ends in a refusal whose advice works.

A flipped bit in `secret` or `layout` once gave a node another secret or root key without a word. A node without `keys` went back
to the keys that had been replaced, and a node without `identity` founded a new cluster over its store.
"""

import json
import shutil

import pytest
from fixtures.cluster import until
from fixtures.machine import is_running

from damage import advice

BODY = b"kept"
PROTECTED = ("node", "node.pem", "node.key", "authority.pem", "authority.key", "secret", "layout", "stored", "keys", "members")
# A node derives these from its identity at each start.
DERIVED = ("root-key", "gateway-token")


def flip_a_bit(path):
    """Flips a bit in the file's second-to-last byte, which is a digit of the secret or a letter of the root key."""
    data = bytearray(path.read_bytes())
    data[-2] ^= 1
    path.write_bytes(data)


FAULTS = {
    "flipped-bit": flip_a_bit,
    "removed": lambda path: path.unlink(),
    "emptied": lambda path: path.write_bytes(b""),
    "shortened": lambda path: path.write_bytes(path.read_bytes()[: path.stat().st_size // 2]),
}


class Node:
    """A single node with one object."""

    def __init__(self, machine, work):
        self.machine, self.data, self.identity = machine, work / "data", work / "data/identity"
        self.start()
        machine.s3().create_bucket(Bucket="plain")
        machine.s3().put_object(Bucket="plain", Key="k", Body=BODY)

    def launch(self, *flags):
        self.machine.launch([self.data], *flags)

    def start(self, *flags):
        self.launch(*flags)
        self.machine.wait_for(self.ask_readiness, lambda status: status == 200)

    def ask_readiness(self):
        assert self.machine.launcher.poll() is None, self.machine.logged()
        with self.machine.request("GET", "/health/ready") as answer:
            return answer.status

    def refusal(self):
        self.launch()
        found = advice.current(self.machine)
        assert found and found.is_refusal, found
        return found

    def change_keys_and_members(self, number):
        """Writes `keys` and `members`, and leaves the node stopped."""
        self.machine.holdfast("secret", "replace", "certificates")
        self.machine.holdfast("cluster", "rename-host", self.machine.status()["members"][0]["host"], f"renamed-{number}")
        self.machine.stop()

    def files(self):
        paths = [self.identity / f"{name}{ending}" for name in PROTECTED for ending in ("", ".copy")]
        paths += [self.data / name for name in DERIVED]
        return {path.name: path.read_bytes() for path in paths}

    def assert_is_served(self):
        assert self.machine.s3().get_object(Bucket="plain", Key="k")["Body"].read() == BODY

    def assert_starts_as(self, intact):
        self.start()
        self.assert_is_served()
        self.machine.stop()
        assert [name for name, data in self.files().items() if data != intact[name]] == []


@pytest.fixture
def node(new_machine, work):
    return Node(new_machine(), work)


@pytest.mark.parametrize("ending", ["", pytest.param(".copy", marks=pytest.mark.soak)], ids=["files", "copies"])
def test_damaged_files_are_mended(node, ending):
    node.change_keys_and_members(0)
    intact = node.files()
    for fault in FAULTS.values():
        for name in PROTECTED:
            fault(node.identity / f"{name}{ending}")
        node.assert_starts_as(intact)
    assert "is restored from its second copy" in node.machine.logged()


@pytest.mark.soak
def test_older_versions_of_files_are_replaced(node):
    node.change_keys_and_members(0)
    older = node.files()
    node.start()
    node.change_keys_and_members(1)
    intact = node.files()
    for name in ("keys", "members"):
        assert older[name] != intact[name]
        (node.identity / name).write_bytes(older[name])
    node.assert_starts_as(intact)


@pytest.mark.soak
def test_a_list_of_members_that_is_damaged_twice_can_be_removed(node):
    node.change_keys_and_members(0)
    for name in ("members", "members.copy"):
        flip_a_bit(node.identity / name)
    refusal = node.refusal()
    assert "identity/members" in refusal.problem and "remove the file" in refusal.action
    (node.identity / "members").unlink()
    node.start()
    node.assert_is_served()
    assert node.machine.status()["members"][0]["host"] == "renamed-0"


@pytest.mark.soak
def test_a_lost_store_is_noticed_without_the_file_that_records_it(node):
    node.machine.stop()
    (node.identity / "stored").unlink()
    shutil.rmtree(node.data / "store")
    assert "is missing, though this node had a store" in node.refusal().problem


@pytest.mark.soak
def test_no_cluster_is_founded_over_a_store_unasked(node, work):
    node.machine.stop()
    node.identity.rename(work / "backup")
    refusal = node.refusal()
    assert str(node.identity) in refusal.problem and not node.identity.exists()

    assert "restore the identity" in refusal.action
    shutil.copytree(work / "backup", node.identity)
    node.start()
    node.assert_is_served()
    node.machine.stop()

    assert "--disk-lost=give-up" in refusal.action
    shutil.rmtree(node.identity)
    node.start("--disk-lost=give-up")
    node.assert_is_served()


@pytest.mark.soak
def test_the_files_of_another_node_are_not_taken_for_damage(node, new_machine, work):
    other = Node(new_machine("b"), work / "other")
    for each in (node, other):
        each.machine.stop()
    shutil.copytree(other.identity, node.identity, dirs_exist_ok=True, ignore=shutil.ignore_patterns("*.copy"))
    assert "their second copies to another" in node.refusal().problem


@pytest.mark.soak
@pytest.mark.cluster(nodes=4)
def test_a_removed_member_stays_removed_without_its_marker(site):
    directory = site.cluster.data / "node-3"
    site.holdfast("cluster", "drain", "node-3", "--yes")
    until((directory / "data/identity/removed").exists)
    pid = json.loads((directory / "process.json").read_text())["pid"]
    until(lambda: not is_running(pid))
    site.stop()
    for names in (["removed"], ["removed", "removed.copy"]):
        for name in names:
            (directory / "data/identity" / name).unlink(missing_ok=True)
        started = site.holdfast("server", "--config", directory / "config.toml", check=False)
        assert started.returncode != 0 and "was removed from its cluster" in started.stderr


@pytest.mark.soak
def test_release_0_4_runs_in_between_and_its_changes_count(node, binary, binary_0_4):
    node.change_keys_and_members(0)
    node.machine.binary = binary_0_4
    node.start()
    node.assert_is_served()
    node.machine.holdfast("secret", "replace", "certificates")
    node.machine.holdfast("cluster", "rename-host", "renamed-0", "renamed-1")
    node.machine.stop()
    changed = node.files()
    node.machine.binary = binary
    node.start()
    node.assert_is_served()
    assert "second copy" not in node.machine.logged()
    for name in ("keys", "members"):
        assert node.files()[name] == changed[name] and node.files()[f"{name}.copy"].startswith(changed[name])
