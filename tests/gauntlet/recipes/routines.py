"""The stories without a disaster: commands that overwrite or delete many objects, and changes of what surrounds them."""

import os
import shutil
from fnmatch import fnmatch

from gauntlet.oracle import Version, current
from gauntlet.recipes.model import copy_of
from gauntlet.recipes.world import SHORT_DAY_S, end_second
from gauntlet.recipes.writers import BUCKET, FOLDER, INSIDE, NAMES, OUTSIDE
from gauntlet.s3 import digest

# A folder's name matches none of the patterns that a filter includes.
FILTERS = {"*": (), "*.jpg": ("--exclude", "*", "--include", "*.jpg"), "*.txt": ("--exclude", "*.jpg")}
LINKED = "trip"
# The exit status of a command that has done all but what it names.
SOME_LEFT = 6


def days_pass(world):
    """The rules act during the next stories, until one of them needs real days."""
    world.set_day(SHORT_DAY_S)


def versioning_begins(world):
    world.first.command("bucket", "set", BUCKET, "--versioning", "--yes")
    world.model.has_versions = True
    world.set_rules()


def rewind(world):
    """Rewinds the folder or the bucket, and sometimes undoes that by a second rewind."""
    model, draws = world.model, world.random
    # If a rule may have removed the version of that time, the rewind may leave the object as it is.
    may_leave = model.rules.removes_noncurrent
    place, names, others = draws.choice([(FOLDER.rstrip("/"), INSIDE, OUTSIDE), (FOLDER, INSIDE, OUTSIDE), ("", NAMES, ())])
    then, before = model.snapshot(), end_second()
    world.writer().write_some(share=1.5)
    if draws.random() < 0.5 and may_leave:
        world.let_days_pass()
    for _ in range(draws.choice([1, 2])):
        keeps_new, undone = draws.random() < 0.3, (model.snapshot(), end_second())
        command = ("rewind", f"hf://{BUCKET}/{place}", "--to", before, "--yes", *["--keep-new"] * keeps_new)
        with world.writer().beside(others):
            world.expect(*command, ok=(0, 1) if may_leave else (0,))
        for name in names:
            model[name] = model[name].rewound_to(then[name], keeps_new).or_becoming(*model[name].currents * may_leave)
        world.judge()
        then, before = undone


def copy_onto_itself(version):
    """The copy gets the bucket's encryption, but stays under a named key, so that the deletion of that key still erases it."""
    return version and copy_of(version)._replace(encryption=version.encryption or "AES256")


def copy_in_place(world):
    """docs/use/encryption.md advises this command while clients write."""
    model = world.model
    world.first.command("bucket", "set", BUCKET, "--encrypt")
    with world.writer().racing(world.first, NAMES, ("put", "delete", "retag")) as (endpoint, raced):
        world.expect("cp", "-r", f"hf://{BUCKET}", f"hf://{BUCKET}", "--endpoints", endpoint, ok=(0, SOME_LEFT))
    world.first.command("bucket", "set", BUCKET, "--encrypt=off")
    for name in NAMES:
        model[name] = model[name].becoming(*map(copy_onto_itself, model[name].currents), *model[name].currents * (name in raced))


def sync_back(world, source, sources, spared=()):
    """`sources` has what the source holds for each key. What a client writes meanwhile must stay."""
    model, pattern, writer = world.model, world.random.choice(list(FILTERS)), world.writer()
    writer.write_some(INSIDE, share=1)
    chosen = [name for name in INSIDE if fnmatch(name, pattern) and name not in spared]
    is_empty, before = not any(name in sources for name in chosen), model.snapshot()
    command = ("sync", source, f"hf://{BUCKET}/{FOLDER}", "--delete", *FILTERS[pattern])
    rivals = world.writer().racing(world.first, world.random.choice([(), chosen]))
    with writer.beside([name for name in NAMES if name not in chosen]), rivals as (endpoint, raced):
        status = world.expect(*command, "--endpoints", endpoint, ok=range(SOME_LEFT + 1) if is_empty else (0, SOME_LEFT))
    if status == SOME_LEFT and not raced and not model.rules.expires_tagged:
        world.tally.violation(f"after {world.story}, `sync` has left objects out, although nothing else has changed them")
    for name in chosen:
        history, may_be_absent = model[name], None in before[name].currents
        if name in raced:
            # The deletion of an absent object is no write that `sync` could notice.
            is_unnoticed = may_be_absent and history.currents == (None,) and name in sources
            # The copy may have come first, and is then an old version.
            copied = history.or_becoming(copy_of(sources.get(name)))
            model[name] = copied if is_unnoticed else copied.becoming(*history.currents)
        elif name in sources:
            has_expired = status == SOME_LEFT and may_be_absent and any(history.currents)
            model[name] = history.synced_from([sources[name]]).or_becoming(*[None] * has_expired)
        elif sources:
            # `sync` deletes nothing after a copy that has failed, or if the source is empty. A filter may make it so.
            model[name] = history.or_becoming(None) if status or is_empty else history.becoming(None)


def judge_copy(world, what, digests):
    for name in INSIDE:
        allowed = [version and version.digest for version in world.model[name].currents]
        if digests.get(name) not in allowed:
            world.tally.violation(f"after {world.story}, in {what}, {name} has the bytes {digests.get(name)} instead of one of {allowed}")


def fill_folder(world):
    """`sync` refuses an empty source, and no rule expires this object."""
    writer = world.writer()
    writer.put(world.random.choice(INSIDE), writer.random, tags=["keep"])


def sync_from_a_bucket(world):
    fill_folder(world)
    world.first.command("mb", "hf://staging")
    world.first.command("sync", f"hf://{BUCKET}/{FOLDER}", f"hf://staging/{FOLDER}", "--delete")
    sources = {name: current(state) for name, state in world.first.inventory("staging").items()}
    judge_copy(world, "the other bucket", {name: version.digest for name, version in sources.items()})
    sync_back(world, f"hf://staging/{FOLDER}", sources)
    world.first.command("rb", "--all-versions", "--yes", "hf://staging")


def sync_from_a_directory(world):
    """Downloads the folder, edits the files, and uploads them. Sometimes a subfolder has moved to another disk, behind a link."""
    fill_folder(world)
    home, writer = world.new_path("home"), world.writer()
    files = {name: home / name.removeprefix(FOLDER) for name in INSIDE}
    (home / LINKED).mkdir(parents=True)
    world.first.command("sync", f"hf://{BUCKET}/{FOLDER}", home, "--delete")
    judge_copy(world, "the directory", {name: digest(file.read_bytes()) for name, file in files.items() if file.exists()})
    (home / LINKED).mkdir(exist_ok=True)
    for name in writer.random.sample(INSIDE, 2):
        files[name].write_bytes(writer.body(name, writer.random))
    files[writer.random.choice(INSIDE)].unlink(missing_ok=True)
    spared = [name for name in INSIDE if f"/{LINKED}/" in name] if world.random.random() < 0.5 else []
    if spared:
        os.symlink(shutil.move(home / LINKED, world.new_path("disk")), home / LINKED)
    present = {name: file for name, file in files.items() if file.exists() and name not in spared}
    sync_back(world, home, {name: Version(digest=digest(file.read_bytes())) for name, file in present.items()}, spared)


def the_replica_is_lost(world):
    """The second site or only its bucket is lost, and is made again under its name. Clients write before or after that."""
    writer, draws = world.writer(), world.random
    world.judge_replica()

    def write():
        # Without a write, the origin has no reason to ask its replica before the next pass.
        writer.write(draws.choice(NAMES), ("put",))

    if draws.random() < 0.7:
        world.second.power_off()
        write()
        world.found(world.second)
    world.replicate(meanwhile=write)
    write()


STORIES = dict.fromkeys((days_pass, rewind, copy_in_place, sync_from_a_bucket, sync_from_a_directory, the_replica_is_lost), 1)
