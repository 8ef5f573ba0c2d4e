"""One story for each section of docs/operate/disasters.md. It causes the disaster, runs the section's commands as they are printed,
does what the text asks of the operator, and tells the model what the page promises.
"""

import json
import re

from fixtures import manual
from fixtures.vault import running_vault

from gauntlet.recipes.model import History, Rules, content, copy_of, failed_back
from gauntlet.recipes.world import SHORT_DAY_S
from gauntlet.recipes.writers import BUCKET, INSIDE, NAMES, OUTSIDE
from gauntlet.s3 import Store
from gauntlet.sites import REAL_DAY_S, patiently, wait_for

BLOCKS = manual.blocks_by_heading("operate/disasters.md")
FAILURE = manual.blocks_by_heading("operate/failure.md")
RESTORED = f"{BUCKET}-restored"
FAILED = "the failback has ended with"


def keep_history(world):
    """A recipe that rewinds is promised to work only within the time of `--keep-versions`."""
    if world.model.rules.removes_noncurrent and world.model.has_versions:
        world.set_day(REAL_DAY_S)


def bring_back_folder(world, then, before, may_rewind=True):
    rewind, restore = BLOCKS["Objects were deleted or overwritten"]
    model, rewinds = world.model, world.random.random() < 0.4 and may_rewind and world.model.has_versions
    if model.rules.expires_tagged:
        # `sync` ends with 6 if a rule takes an object meanwhile, and the page lets the operator go on only after 0.
        restore = re.sub(r"^holdfast sync .*", r"\g<0> || { [ $? = 6 ] && \g<0>; }", restore, flags=re.MULTILINE)
    with world.writer().beside(OUTSIDE):
        world.first.run(rewind if rewinds else restore, ARCHIVE=world.archive, BEFORE=before)
    for name in INSIDE:
        model[name] = model[name].rewound_to(then[name], keeps_new=True) if rewinds else model[name].synced_from(then[name].currents)


def objects_were_overwritten(world):
    then, before = world.back_up()
    world.writer().write_some(INSIDE, share=2)
    if world.random.random() < 0.5:
        world.back_up()
    bring_back_folder(world, then, before, may_rewind=not world.model.rules.removes_noncurrent)


def a_rule_was_wrong(world):
    first, model = world.first, world.model
    patiently("the removal of the rules", lambda: first.store.send("DELETE", BUCKET, lifecycle=""))
    then, before = world.back_up()
    first.command("bucket", "set", BUCKET, "--expire=1d", "--yes")
    world.set_day(SHORT_DAY_S)
    model.set_rules(Rules(expires_all=True))
    wait_for("the wrong rule", lambda: [name for name, versions in first.store.versions(BUCKET).items() if versions[-1][1]])
    [remove] = BLOCKS["A lifecycle rule was wrong"]
    first.run(remove)
    model.set_rules(Rules())
    world.judge()
    bring_back_folder(world, then, before)
    world.judge()
    world.set_rules()


def return_to(world, backup):
    world.model.keys = backup.keys
    world.update_rules()
    world.judge()
    world.replicate()


def a_bucket_was_deleted(world):
    backup, before = world.back_up()
    world.writer().write_some()
    world.first.command("bucket", "set", BUCKET, "--replicate-to=off", "--yes")
    world.first.command("rb", "--all-versions", "--yes", f"hf://{BUCKET}")
    if world.random.random() < 0.5:
        world.back_up()
    [restore] = BLOCKS["A bucket was deleted"]
    world.first.run(restore, ARCHIVE=world.archive, BEFORE=before)
    return_to(world, backup)


def the_cluster_is_lost(world):
    backup, _ = world.back_up()
    world.writer().write_some()
    world.first.found_anew()
    for block in BLOCKS["The cluster is lost"]:
        world.first.run(block, ARCHIVE=world.archive)
    return_to(world, backup)


def await_proposal(site):
    """`holdfast recover` proposes nothing while a member is only suspected."""
    wait_for("a proposal", lambda: not site.servers[0].get("/v1/cluster/recovery")["proposal"])


def a_node_is_lost(world):
    world.set_day(REAL_DAY_S)
    first = world.first
    first.settle()
    lost = world.random.choice(first.servers[1:])
    lost.power_off()
    world.writer().write_some()
    first.wipe(lost)
    lost.power_on()
    await_proposal(first)
    [recover] = FAILURE["Replace a dead node"]
    with world.writer().beside(NAMES):
        first.run(recover)
    first.settle()


def bring_back_what_is_lost(world, backup):
    """Returns the key and id of each version that is reported lost. The run has no old disks, so it deletes what the backup lacks."""
    first, (find, copy), wanted = world.first, BLOCKS["Bring back only what is lost"], world.work / "wanted"
    first.run(find, ARCHIVE=world.archive)
    lost = [json.loads(line) for line in first.attempt("repair", "--lost", "--json").stdout.splitlines()]
    lost, listed = [one for one in lost if one["bucket"] == BUCKET], first.store.versions(BUCKET)
    lost_versions = [(one["key"], one["version_id"]) for one in lost if one.get("version_id")]
    names = {*wanted.read_text().splitlines(), *(name for name, version_id in lost_versions if listed[name][-1][0] == version_id)}
    names = {name for name in names if any(world.model[name].currents)}
    saved = {name for name in names if any(backup[name].currents)}
    wanted.write_text("".join(f"{name}\n" for name in sorted(saved)))
    first.run(copy)
    for name in sorted(names - saved):
        first.command("rm", f"hf://{BUCKET}/{name}")
    for name, version_id in lost_versions:
        first.command("rm", "--version-id", version_id, "--yes", f"hf://{BUCKET}/{name}")
    if left := first.attempt("repair", "--lost", "--json").stdout:
        world.tally.violation(f"after {world.story}, objects are still lost: {left}")
    return {(one["key"], one.get("version_id") or "null") for one in lost}


def too_many_nodes_are_lost(world):
    world.set_day(REAL_DAY_S)
    first, model = world.first, world.model
    first.command("cluster", "copies", BUCKET, "2", "--yes")
    first.settle()
    backup, _ = world.back_up()
    earlier = model.snapshot()
    world.writer().write_some()
    world.judge()
    for server in world.random.sample(first.servers[1:], 2):
        server.power_off()
        first.servers.remove(server)
    await_proposal(first)
    [give_up] = FAILURE["Too many nodes are lost"]
    first.run(give_up, NEW_ARCHIVE=world.new_path("archive"))
    listed = first.store.versions(BUCKET)
    lost = bring_back_what_is_lost(world, backup)
    for name in NAMES:
        [newest], left = model[name].currents, [entry for entry in listed.get(name, []) if (name, entry[0]) not in lost]
        if not newest or (newest.id, newest.etag) not in left:
            # The page promises no more than the backup for what the lost nodes have taken along, which may be a deletion.
            since = [version for version in model[name].written if version not in earlier[name].written]
            model[name] = model[name].or_becoming(*map(copy_of, (*backup[name].currents, *since)))
        model[name] = model[name].without(lambda version, left=left: (version.id, version.etag) not in left)
    first.command("cluster", "copies", BUCKET, "3", "--yes")
    world.judge()
    world.replicate()


def the_master_key_is_lost(world):
    world.set_day(REAL_DAY_S)
    first, model = world.first, world.model
    backup, _ = world.back_up()
    writer = world.writer()
    writer.write_some()
    # The page expects that some object is lost.
    writer.put(world.random.choice(NAMES), writer.random, encryptions=["AES256"])
    world.judge_replica()
    first.power_off()
    first.replace_master_key()
    first.power_on(REAL_DAY_S)
    wait_for("the alarm", lambda: "master_key_missing" not in [finding["kind"] for finding in first.servers[0].status()["findings"]])
    [give_up] = BLOCKS["The master key is lost"]
    first.run(give_up)
    bring_back_what_is_lost(world, backup)
    for name in NAMES:
        if any(version and version.encryption for version in model[name].currents):
            model[name] = model[name].becoming(*map(copy_of, backup[name].currents))
        model[name] = model[name].without(lambda version: version.encryption)
    world.judge()
    world.replicate()


def vault_is_lost(world):
    """The other stories have a key file, so this one moves the key into Vault first, and back at the end."""
    world.set_day(REAL_DAY_S)
    first, (save, replace) = world.first, BLOCKS["Vault is lost"]

    def restart(change):
        for server in first.servers:
            server.stop()
            server.variables = change(server.variables)
        first.power_on(REAL_DAY_S)
        first.await_members()

    with running_vault(world.new_path("vault")) as vault:
        vault.set_up()
        vault.new_token()
        restart(lambda variables: variables | vault.variables())
        first.command("secret", "replace", "master-key")
        writer = world.writer()
        writer.put(world.random.choice(NAMES), writer.random, encryptions=["AES256"])
        vault.destroy()
        first.run(save, ARCHIVE=world.archive, TOKEN_FILE=vault.token_file)
        world.judge_backup(world.model)
        vault.start()
        vault.unseal()
        vault.set_up()
        vault.new_token()
        with world.writer().beside(NAMES):
            first.run(replace)
        restart(dict)
        first.command("secret", "replace", "master-key", "--to-file")
        restart(lambda variables: {name: value for name, value in variables.items() if name not in vault.variables()})


def the_site_is_lost(world):
    """The first site goes on taking writes for a moment after the promotion. Those are the writes that never arrive."""
    world.set_day(REAL_DAY_S)
    first, second, model, draws = world.first, world.second, world.model, world.random
    world.writer().retag_some()
    world.judge_replica()
    [promote], (fail_back, prepare) = BLOCKS["The site is lost"], BLOCKS["The way back"]
    second.run(promote)
    base, there = model.snapshot(), model.snapshot()
    world.writer().write_some(share=draws.choice([0, 0.3]))
    first.power_off()
    writer, markers = world.writer(second, there), markers_of(second)
    writer.undelete_some(second)
    removed_markers = markers - markers_of(second)
    writer.retag_some()
    writer.write_some(share=0.4)
    world.compare("the promoted replica", second.inventory(BUCKET), there)
    if is_rebuilt := draws.random() < 0.25:
        world.found(first)
        world.connect(prepare)
        model.keys, world.archive = dict(base.keys), world.new_path("archive")
    else:
        first.power_on(draws.choice([REAL_DAY_S, *[SHORT_DAY_S] * 4]))
        first.await_members()
        if first.day_s == SHORT_DAY_S:
            world.let_days_pass()
    here = model.snapshot()
    shown = first.run(f"{fail_back.strip()} || echo {FAILED} $?", SECOND_REST=second.servers[0].cluster.rest_endpoints[0])
    if re.search(rf"{FAILED} \d", shown):
        remove_refused_markers(world, shown, removed_markers)
    has_whole_queue = is_rebuilt or "The queue is incomplete" not in shown
    model.keys = {name: failed_back(base[name], here[name], there[name], has_whole_queue) for name in NAMES}
    if is_rebuilt:
        world.set_rules()
    world.update_rules()
    judge_unsent(world, base, here)


def markers_of(site, without_current=False):
    listed = patiently("a listing", lambda: site.store.versions(BUCKET))
    end = -1 if without_current else None
    return {(name, version_id) for name, versions in listed.items() for version_id, etag in versions[:end] if not etag}


def remove_refused_markers(world, shown, removed_markers):
    """A failback with an incomplete queue keeps old markers that clients have removed at the second site. That site refuses them for an
    hour and a half (docs/reference/limits.md), so the command ends with 6. No other failure is allowed, and nothing else may differ."""
    first, refusal = world.first, "is not sent: the replica refuses version {}: The version was removed here"
    refused = {(name, version_id) for name, version_id in removed_markers if refusal.format(version_id) in shown}
    noncurrent = markers_of(first, without_current=True)
    expected = ("The queue is incomplete", "takes writes again", f"error: {len(refused)} key", f"{FAILED} 6")
    if not refused or not refused <= noncurrent or not all(text in shown for text in expected):
        first.has_failed = True
        world.tally.violation(f"the failback fails: {shown}")
        return
    world.tally.say(f"the second site refuses markers that it has removed: {sorted(refused)}")
    writer = world.writer()
    for name, version_id in sorted(removed_markers & noncurrent):
        writer.send("DELETE", name, versionId=version_id)
    first.command("replication", "sync", BUCKET)


def judge_unsent(world, base, here):
    """Without versions, an object that never arrived stays current, or moves to a bucket of its own. A rule may take it, too."""
    first, held = world.first, []
    for bucket in first.store.buckets():
        held += [content(version) for state in first.inventory(bucket).values() for version in state]
        if bucket.startswith(f"{BUCKET}-unsent-"):
            first.command("rb", "--all-versions", "--yes", f"hf://{bucket}")
    for name in NAMES if not world.model.has_versions else ():
        [unsent], staying = here[name].currents, History(here[name].currents).aged(world.model.rules).currents
        if None not in staying and content(unsent) not in (*held, *map(content, base[name].written)):
            world.tally.violation(f"after {world.story}, {name}: no bucket has the write that never arrived:\n    {unsent}")


def the_backup_key_is_lost(world):
    world.back_up()
    world.writer().write_some()
    key, world.archive = world.work / "backup-key", world.new_path("archive")
    key.unlink()
    [begin_anew] = BLOCKS["The backup key is lost"]
    world.first.run(begin_anew, NEW_ARCHIVE=world.archive)
    (world.work / "new-backup-key").rename(key)
    world.judge_backup(world.model)


def the_archive_is_damaged(world):
    world.back_up()
    world.writer().write_some(share=0.3)
    draws = world.writer().random
    file = draws.choice(sorted(path for folder in ("packs", "lists") for path in (world.archive / folder).rglob("*") if path.is_file()))
    damaged = bytearray(file.read_bytes())
    damaged[len(damaged) // 2] ^= 1 << draws.randrange(8)
    file.write_bytes(damaged)
    [check_and_create] = BLOCKS["The archive is damaged"]
    world.first.run(check_and_create, ARCHIVE=world.archive)
    world.judge_backup(world.model)


def credentials_were_stolen(world):
    keep_history(world)
    first, model = world.first, world.model
    key = json.loads(first.command("key", "create", "stolen", "--rights", "read,write", "--json").stdout)
    then, before = world.back_up()
    thief = world.writer()
    thief.store = Store(world.tally, first.shuffled, (key["access_key_id"], key["secret_access_key"]), first.store.timeout_s)
    thief.write_some(share=1.5)
    [lock_out] = BLOCKS["Credentials were stolen"]
    first.run(lock_out if model.has_versions else lock_out.splitlines()[0], STOLEN_KEY_ID=key["access_key_id"], BEFORE=before)
    thief.send("DELETE", NAMES[0], ok=(403,))
    if model.has_versions:
        for name in NAMES:
            model[name] = model[name].rewound_to(then[name], keeps_new=False)
    else:
        bring_back_folder(world, then, before)


# Each story, with the nodes that the first site needs for it.
STORIES = {
    **dict.fromkeys((objects_were_overwritten, a_rule_was_wrong, a_bucket_was_deleted, the_cluster_is_lost, the_site_is_lost), 1),
    **dict.fromkeys((the_master_key_is_lost, vault_is_lost, the_backup_key_is_lost, the_archive_is_damaged, credentials_were_stolen), 1),
    a_node_is_lost: 3,
    too_many_nodes_are_lost: 5,
}
