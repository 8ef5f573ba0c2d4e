"""The steps of advice that need hands.

Each function takes the run and the step, and returns what carries the step out, or None if this operator cannot. The operator has
spare hardware, but no backup, and cannot revive a machine that the story has lost.
"""

from pathlib import Path

from explorer import clients
from explorer.world import NEW_HOSTS, host_of


def members_in(world, step):
    """The cluster gives a member that replaces another a new name, such as `b-2`, so its path decides."""
    status = world.status()[1] or {"members": []}
    paths = {member["name"]: member["path"] for member in status["members"]}
    by_path = {str(path): member for member, path in world.paths.items()}
    found = [by_path.get(paths.get(name)) or (name if name in world.paths else host_of(name)) for name in step.members]
    return [member for member in dict.fromkeys([*found, *map(by_path.get, step.paths)]) if member in world.paths]


def hosts_in(world, step):
    hosts = map(host_of, members_in(world, step) or world.present())
    return [host for host in dict.fromkeys(hosts) if host not in world.gone]


def nothing(*_):
    return lambda: None


def bring_back(run, step):
    """A member that has just been started needs only time."""
    world, named = run.world, members_in(run.world, step)
    missing = named or world.stopped | world.gone
    if missing and all(member in world.gone or host_of(member) in world.ended() for member in missing):
        return None
    return lambda: world.bring_back(world.stopped.intersection(named or world.stopped))


def mount_disk(run, step):
    """That also works while the disk's server refuses to start."""
    world = run.world
    unplugged = world.stopped.intersection(members_in(world, step) or filter(world.is_disk, world.stopped))
    return (lambda: world.bring_back(unplugged)) if unplugged else None


def mount_empty_disk(run, step):
    world = run.world
    members = members_in(world, step) or [member for member in world.gone if world.is_disk(member)]
    members = [member for member in members if world.is_disk(member) or member not in world.gone]
    return (lambda: world.mount_empty_disks(members)) if members else None


def add_machine(run, step):
    hosts = [host for host in NEW_HOSTS if host not in run.world.machines][: len(set(map(host_of, step.members))) or 1]
    return (lambda: [run.join(host, is_witness=step.kind == "add_witness") for host in hosts]) if hosts else None


def stop(run, step):
    return lambda: [run.world.shut_down(host) for host in hosts_in(run.world, step)]


def start(run, step):
    world, flags = run.world, [word for word in step.command if word.startswith("--disk-lost")]

    def carry_out():
        for host in hosts_in(world, step):
            if flags:
                world.shut_down(host)
            if not world.runs(host) and (host not in world.stopped or step.members):
                world.launch(host, *flags)
        world.wait_until_ready()

    return carry_out


def homeless(run):
    """The objects that the last salvage has found without their bucket, or without its versioning."""
    salvages = [done for done in run.shell.outcomes if done.arguments[0] == "salvage"]
    # A way may salvage several sources, so the advice to create buckets need not come from the last of them.
    found = ([line for line in done.lines if line.get("finding") == "without_bucket"] for done in reversed(salvages))
    return next(filter(None, found), [])


def create_bucket(run, _step):
    def carry_out():
        for bucket in {line["bucket"] for line in homeless(run)}:
            run.recreate(bucket)

    return carry_out


def enable_versioning(run, _step):
    def carry_out():
        for bucket in {line["bucket"] for line in homeless(run) if line["version_id"]}:
            clients.send(run.world.front().cluster.s3_endpoints[0], "PUT", f"/{bucket}?versioning", clients.VERSIONING)
        for bucket in {line["bucket"] for line in homeless(run) if line.get("is_locked")}:
            clients.send(run.world.front().cluster.s3_endpoints[0], "PUT", f"/{bucket}?object-lock", clients.LOCKING)

    return carry_out


def erase(run, step):
    return lambda: [run.world.erase(Path(path)) for path in step.paths]


HANDS = {
    "bring_back": bring_back,
    "mount_disk": mount_disk,
    "copy_disks": mount_disk,
    "mount_empty_disk": mount_empty_disk,
    "add_machine": add_machine,
    "add_witness": add_machine,
    "stop": stop,
    "start": start,
    "create_bucket": create_bucket,
    "enable_versioning": enable_versioning,
    "erase": erase,
    # No later step depends on these.
    "check_disk": nothing,
    "back_up": nothing,
}
