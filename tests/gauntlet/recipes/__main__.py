"""Runs of the recipes. `cargo xtask gauntlet --recipes` starts them as `PYTHONPATH=../bench python -m gauntlet.recipes` in `tests`.

A seed shuffles the stories of `disasters.py` and `routines.py`. Clients write before and during each (`writers.py`). After each,
every version of the bucket is read, and judged by the model (`model.py`).

Exit status: 0 if all promises held, and 1 if not.
"""

import argparse
import os
import random
import shutil
import signal
import sys
from contextlib import suppress
from pathlib import Path

from fixtures.cluster import reserved_ports
from fixtures.programs import TARGET

from gauntlet.clients import EXPIRING_TAG
from gauntlet.oracle import current
from gauntlet.recipes import disasters, routines
from gauntlet.recipes.world import SHORT_DAY_S, World
from gauntlet.recipes.writers import BUCKET
from gauntlet.sites import REAL_DAY_S, wait_for
from gauntlet.tally import Tally

STORIES = disasters.STORIES | routines.STORIES
# These depend most on the history before them.
TWICE = (disasters.objects_were_overwritten, disasters.the_site_is_lost, routines.copy_in_place, routines.days_pass)
REAL_DAYS_SHARE, REPLICA_JUDGED_SHARE = 0.3, 0.3


def rules_still_act(world):
    """No recipe may leave the rules asleep."""

    def tagged():
        return [name for name, state in world.first.inventory(BUCKET).items() if current(state) and current(state).tag == EXPIRING_TAG]

    world.set_day(SHORT_DAY_S)
    world.let_days_pass()
    wait_for("the lifecycle rules", tagged)


def shuffled_stories(draws, options):
    stories = [*STORIES, *TWICE]
    draws.shuffle(stories)
    stories.insert(draws.randint(0, stories.index(routines.rewind)), routines.versioning_begins)
    chosen = [story for story in stories if not options.only or story.__name__ in options.only]
    return chosen if options.only else [*chosen, rules_still_act]


def play(world, options):
    world.set_up()
    stories = shuffled_stories(world.random, options)
    for story in stories:
        if len(world.first.servers) < STORIES.get(story, 1):
            continue
        if world.random.random() < REAL_DAYS_SHARE:
            world.set_day(REAL_DAY_S)
        world.story, writer = story.__name__, world.writer()
        world.tally.fault(world.story, f"a day lasts {world.first.day_s} s")
        writer.remove_old_versions()
        writer.undelete_some(world.first)
        writer.write_some()
        story(world)
        if world.first.has_failed or world.second.has_failed:
            world.judge()
            return
        if world.random.random() < REPLICA_JUDGED_SHARE or story in (disasters.the_site_is_lost, routines.the_replica_is_lost, stories[-1]):
            world.judge_replica()
        world.judge()


def run(options, seed):
    """Returns whether all promises held."""
    directory = TARGET / "gauntlet" / f"recipes-{seed}-{os.getpid()}"
    (directory / "files").mkdir(parents=True)
    print(f"seed {seed}; a failed run leaves its disks, logs and history.log in {directory}", flush=True)
    tally = Tally(directory)
    with reserved_ports() as port_base:
        world = World(options, seed, tally, directory / "files", port_base)
        servers = world.first.all_servers + world.second.all_servers
        try:
            with tally.catching():
                play(world, options)
        finally:
            for server in servers:
                server.power_off()
    for server in servers:
        with suppress(FileNotFoundError):
            for panic in server.panics():
                tally.violation(f"{server.host}: {panic}")
    if not tally.violations:
        shutil.rmtree(directory)
    figures = {"seed": seed, "seconds": round(tally.seconds()), "acknowledged": tally.acknowledged.total(), "stories": tally.faults.total()}
    figures |= {"versions": world.versions_judged, "violations": len(tally.violations)}
    print(*(f"{name}={figure}" for name, figure in figures.items()), flush=True)
    return not tally.violations


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=lambda text: Path(text).resolve(), required=True, help="the program to test")
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    parser.add_argument("--runs", type=int, default=1, help="also run the seeds that follow")
    parser.add_argument("--nodes", type=int, choices=(1, 3, 5), default=1, help="of the first site; the recipes for lost nodes need 5")
    names = sorted(story.__name__ for story in (*STORIES, routines.versioning_begins))
    parser.add_argument("--only", type=lambda text: text.split(","), help=f"stories, separated by commas: {', '.join(names)}")
    options = parser.parse_args()
    if unknown := set(options.only or ()) - set(names):
        parser.error(f"no story is named {', '.join(sorted(unknown))}; --help lists them")
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    return 0 if all([run(options, seed) for seed in range(options.seed, options.seed + options.runs)]) else 1


if __name__ == "__main__":
    sys.exit(main())
