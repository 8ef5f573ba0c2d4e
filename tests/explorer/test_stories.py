"""The shortest forms of sequences that have cost data. Each comment says what went wrong in release 0.5.0."""

import pytest
from fixtures.cluster import reserved_ports
from scale.figures import Skipped

from explorer.run import Run, Stage
from explorer.story import parse

SOAK = pytest.mark.soak
STORIES = [
    # The drain dropped the two intact copies of small objects, and said that all data had moved.
    "three-nodes 7: rot-body a; drain b c",
    # Giving up left no bucket, and the status was green.
    "three-nodes 34: wipe b; zero-journal a c",
    # The salvage left small bodies damaged, and said that none was lost.
    pytest.param("three-nodes 25: rot-body c; lose a b", marks=SOAK),
    # Giving up dropped what two restored members had acknowledged, and nothing named the rows that still had it.
    pytest.param("three-nodes 189: snapshot a b; stop c; restore a b", marks=SOAK),
    # The drain to two nodes dropped the only intact copy of large objects.
    pytest.param("three-nodes 109: rot-piece b c; drain a", marks=SOAK),
    # A read kept failing beside an intact copy, because it started no repair.
    pytest.param("three-nodes 60: rot-body b; drain a", marks=SOAK),
    # The status advised waiting for a refill that could never end.
    pytest.param("witness 22: rot-body a b; wipe w", marks=SOAK),
    pytest.param("witness 116: snapshot a b w; swap b w; flip-journal a", marks=SOAK),
    # The same beside a damaged block, which hides the last copy of the registry.
    pytest.param("three-nodes 1004: rot-body c; wipe a b; rot-record c", marks=SOAK),
    # The same on a member that was salvaged as the last copy, and that no majority could confirm.
    pytest.param("three-nodes 1040: stop a b; zero-journal c; lose a b", marks=SOAK),
    # The first node set its damaged rows aside after the others had given up, and they looked erasable.
    pytest.param("one-node 2080: rot-body a; grow d e; zero-journal d e; interrupt 1 85", marks=SOAK),
    # The member that knew of the later history forgot it with its damaged rows, so nobody noticed the snapshots.
    pytest.param("three-nodes 1046: snapshot a c; stop b; flip-journal b; restore a c", marks=SOAK),
    # A machine without any of its disks was told to correct --data, and that it started for the first time.
    pytest.param("six-disks 2129: stop a-d4 a-d6; swap a-d1 a-d2 a-d3 a-d5", marks=SOAK),
    # The status advised a restore after a salvage had mended every object.
    pytest.param("six-disks 2196: stop a-d2 a-d4; rot-body a-d1 a-d3 a-d5 a-d6; lose a-d2 a-d4", marks=SOAK),
    # The drain waited for ever for a version in a damaged block. Without that, it left the intact bodies in rows that were set aside.
    pytest.param("three-nodes 2138: rot-body a c; rot-record b; drain a c", marks=SOAK),
    # The advice was to wait, and then to restore objects, although a salvage mends the damaged blocks of the registry.
    pytest.param("three-nodes 2300: rot-record a b c; drain a b", marks=SOAK),
    # A legal hold followed the gap in the journal, and its record's old time ended the span of lost writes too early.
    pytest.param("one-node 7128: rot-body a; flip-journal a; zero-journal a", marks=SOAK),
    # The advice was to restore two deleted objects, whose rotten chunks were not collected yet.
    pytest.param("three-nodes 7151: rot-piece a c; lose b; interrupt 1 1743", marks=SOAK),
    # The advice was to restore objects while four refills had not ended, and before any loss was proven.
    pytest.param(
        "six-disks 8025: stop a-d1 a-d3 a-d4 a-d6; rot-body a-d2 a-d5; wipe a-d1 a-d3 a-d4 a-d6; rot-piece a-d2 a-d5", marks=SOAK
    ),
    # The last member had chunks of buckets that the registry had lost, and its handover waited for those for ever.
    # After that, the salvage put locked versions into a bucket without object lock.
    pytest.param("witness 9390: grow d; lose a b w; zero-journal d", marks=SOAK),
    # The refill of the only home ended as if nothing were missing.
    pytest.param("three-nodes 10092: copies 1; wipe a", marks=SOAK),
    # The status advised a restore for a rotten chunk that no object named, because its next repair was not due yet.
    pytest.param("three-nodes 32067: zero-journal a b; stop c; lose a c; rot-piece b; flip-journal b", marks=SOAK),
    # Two damaged blocks held up a forced removal, and the advice was to add the new disks, which could not end either.
    pytest.param("six-disks 35023: rot-record a-d3 a-d6; lose a-d1 a-d2 a-d4 a-d5", marks=SOAK),
    # The witness promised the loss of a host beside a cut, and each server advised replacing the other.
    pytest.param("witness-sites 1: cut", marks=SOAK),
    pytest.param("sites 2: cut-one-way", marks=SOAK),
    # A third member relayed the gossip, so the status did not name the cut.
    pytest.param("sites 7: cut-udp", marks=SOAK),
    pytest.param("sites 8: cut-tcp", marks=SOAK),
    # The site that was cut off advised giving up the two others.
    pytest.param("sites 3: isolate", marks=SOAK),
    # The status said that all nodes were up while two processes evicted each other. The others then kept the clone's address.
    pytest.param("sites 4: clone", marks=SOAK),
    # The member stayed down at its first address.
    pytest.param("sites 5: fall-back", marks=SOAK),
    # The refill could not reach its second source, and a third node advised giving up.
    pytest.param("sites 35071: fall-back; cut-one-way", marks=SOAK),
    # The disk still counted for its former host.
    pytest.param("hosts 6: move-disk", marks=SOAK),
    # This one has always held. It guards the salvage of a single node, with an interruption.
    "one-node 3: zero-journal a; interrupt 1 30",
]


@pytest.mark.parametrize("line", STORIES)
def test_the_operator_loses_nothing_unawares(binary, work, line):
    with reserved_ports() as port_base:
        try:
            run = Run(Stage(binary, work, port_base), parse(line))
        except Skipped as reason:
            pytest.skip(str(reason))
        try:
            run.play()
        finally:
            print(*run.lines, sep="\n")
