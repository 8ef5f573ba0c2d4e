"""Carries out the steps of a story. A step leaves out the members that are gone, so that any part of a story is a story."""

import random
import shutil
from contextlib import suppress

from damage import files
from fixtures.pieces import pieces_in

from explorer import clients, evidence
from explorer.world import host_of, waited

# A change that has not ended after this time waits for a member, and is left to the operator.
CHANGE_S_MAX = 40
# Rot spares the other objects, so that a verdict must tell them apart.
ROTTEN_SHARE = 0.6


def members_of(run, step):
    return [member for member in step.words if member in run.world.present()]


def stop(run, step):
    for member in set(members_of(run, step)) - run.world.stopped:
        run.world.stop(member)


def start(run, step):
    run.world.bring_back(run.world.stopped.intersection(step.words))


def lose(run, step):
    """One member always stays, also if a growth before this step has failed."""
    for member in members_of(run, step)[: len(run.world.present()) - 1]:
        run.world.shelve(member)


def snapshot(run, step):
    """The members are stopped for it. The cluster would not recognise a copy of a running one for up to 20 s (limits.md)."""
    world = run.world
    with world.switched_off(members_of(run, step)):
        for member in members_of(run, step):
            world.snapshots[member] = world.new_path(f"snapshot-{member}")
            world.snapshot_at[member] = len(world.starts)
            files.copy_tree(world.place(member), world.snapshots[member])


def offline(strike):
    """Makes a step of a function that damages the directory of a stopped member."""

    def carry_out(run, step):
        with run.world.switched_off(members_of(run, step)), run.destroying(step):
            for member in members_of(run, step):
                strike(run, member, run.world.place(member))

    return carry_out


def restore(run, member, directory):
    if member in run.world.snapshots:
        shutil.rmtree(directory)
        files.copy_tree(run.world.snapshots[member], directory)


def wipe(_run, _member, directory):
    """The identity stays, as if the operator had put its copy on the new disk."""
    shutil.rmtree(directory / "store", ignore_errors=True)


def swap(_run, _member, directory):
    shutil.rmtree(directory)
    directory.mkdir()


def damage_journal(fault):
    def strike(run, member, directory):
        with suppress(files.NotApplicable):
            damage = files.damage(directory, "journal", fault, f"{run.story.seed} {member}")
            run.evidence.note_damage(damage.path, damage.original, damage.span)
            run.log(damage)

    return strike


def is_chosen(run, key, share=ROTTEN_SHARE):
    """All members lose the same objects, or else the others would always have a copy."""
    return random.Random(f"{run.story.seed} {key}").random() < share


def flip(run, directory, pattern, traces):
    for path in directory.glob(f"store/rows/keyspaces/*/{pattern}/*"):
        original = evidence.content(path)
        for at in (at for trace in traces if (at := original.find(trace)) >= 0):
            files.flip_bit(path, at)
            run.log(f"flips a bit in {path} at byte {at}")
            run.evidence.note_damage(path, original, range(at, at + 1))


def rot_record(run, _member, directory):
    """One bit costs a whole block of records. A running member would have that block in its cache."""
    writes = [run.ledger.last(subject) for subject in run.ledger if subject.kind == "object" and "-first" in subject.name]
    flip(run, directory, "tables", random.Random(run.story.seed).choice(writes).traces)


def rot_body(run, step):
    """Only flushed bodies can rot unnoticed, because a start checks the journal."""
    traces = {run.ledger.last(subject).body_trace for subject in run.ledger if is_chosen(run, subject.name)} - {b""}
    for member in members_of(run, step):
        flip(run, run.world.place(member), "blobs", traces)


def rot_piece(run, step):
    for member in members_of(run, step):
        for piece in pieces_in(run.world.place(member)):
            if is_chosen(run, piece.key) and evidence.piece_bytes(piece) not in run.evidence.rotten_pieces:
                piece.flip_a_bit()
                run.evidence.rotten_pieces.add(evidence.piece_bytes(piece))


def grow(run, step):
    run.evidence.trusts_removals = True
    if all(run.join(host) for host in step.words if host not in run.world.machines):
        run.shell.run(["cluster", "add", *step.words, "--yes"], CHANGE_S_MAX)


def reduce(run, arguments):
    """Runs a command that drops copies. If it says that it is done, all that was whole before must still be readable."""
    world = run.world
    up = [world.place(member) for member in world.present() if world.runs(host_of(member)) and member not in world.stopped]
    # After an earlier reduction the disks have the bytes of dropped copies, which would pass for intact ones.
    whole = set() if run.has_reduced else run.evidence.whole(run.ledger, up)
    run.evidence.trusts_removals = True
    done, run.has_reduced = run.shell.run([*arguments, "--yes"], CHANGE_S_MAX), True
    return done, whole


def drain(run, step):
    if not (members := members_of(run, step)):
        return
    done, whole = reduce(run, ["cluster", "drain", *members])
    if done.code == 0:
        for member in members:
            waited(lambda member=member: not run.world.runs(host_of(member)), CHANGE_S_MAX)
            run.world.shelve(member)
            # The manual says to erase the directory of a drained node.
            run.world.erase(run.world.shelf[-1])
        run.check_kept(done, whole)


def copies(run, step):
    done, whole = reduce(run, ["cluster", "copies", clients.PLAIN, *step.words])
    if done.code == 0:
        run.check_kept(done, whole)


FAULTS = {
    "stop": stop,
    "start": start,
    "lose": lose,
    "snapshot": snapshot,
    "restore": offline(restore),
    "wipe": offline(wipe),
    "swap": offline(swap),
    "flip-journal": offline(damage_journal("flipped-bit")),
    "zero-journal": offline(damage_journal("zeroed-block")),
    "rot-record": offline(rot_record),
    "rot-body": rot_body,
    "rot-piece": rot_piece,
    "grow": grow,
    "drain": drain,
    "copies": copies,
}
