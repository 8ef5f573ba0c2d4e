"""One run of the gauntlet. `cargo xtask` starts it as `PYTHONPATH=../bench python -m gauntlet` in the directory `tests`.

By default it tests all features (`features.py`), which is `cargo xtask gauntlet`. With `--availability` it tests plain writes under
harsher faults (`availability.py`), which is `cargo xtask faults`. `conditions.py` can give the machines other file systems, another
user and little memory.

Exit status: 0 if all promises held, 1 if not, and 2 if this machine cannot make network namespaces or a condition.
"""

import argparse
import os
import random
import shutil
import signal
import sys
from pathlib import Path

from faults import hosts
from faults.loop_disks import MOUNT_POINTS_PARENT
from fixtures.programs import TARGET

from gauntlet import availability, conditions, ending, slow_links
from gauntlet.features import FULL_MINUTES, OVERTIME_FACTOR, FeatureRun
from gauntlet.oracle import Violation

# The final checks have this overall timeout, in addition to the timeout of each wait.
ENDING_S_MAX = 900 + ending.QUEUE_WAIT_S


def parse_options():
    def path(text):
        return Path(text).resolve()

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=path, required=True, help="the program to test")
    parser.add_argument("--from", type=path, dest="old", help="the program of the last release; without it there is no upgrade")
    parser.add_argument("--minutes", type=float, help="no round of faults begins after this time")
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    parser.add_argument("--dir", type=path, default=TARGET / "gauntlet", help="where the run creates its directory")
    shape = parser.add_mutually_exclusive_group()
    shape.add_argument("--absent", action="store_true", help="one disk is dead throughout the faults, and garbage must go without it")
    shape.add_argument("--sites", type=slow_links.links, metavar="MBIT:MS,...", help="run in three zones, with a link for each")
    shape.add_argument("--witness", action="store_true", help="two servers and a witness lose each link and each machine")
    shape.add_argument("--availability", action="store_true", help="five nodes must take plain writes on both sides of partitions")
    conditions.add_options(parser)
    availability.add_options(parser.add_argument_group("with --availability"))
    options = parser.parse_args()
    if options.availability:
        if options.old or options.file_system == "ramfs":
            parser.error("--availability has no upgrade, and needs disks that it can fill")
        options.file_system = options.file_system or "ext4"
    elif options.smoke or options.light or options.scenario or options.unfenced or options.pace_s is not None:
        parser.error("--smoke, --light, --scenario, --unfenced and --pace-s need --availability")
    if options.witness and options.old:
        parser.error("--witness has no upgrade")
    if options.minutes is None:
        options.minutes = availability.MINUTES if options.availability else FULL_MINUTES
    return options


def time_out(*_):
    raise Violation("the run has exceeded its time limit")


def main():
    options = parse_options()
    name = f"{options.seed}-{os.getpid()}"
    # Another user may not enter the home in which the repository lies.
    directory = MOUNT_POINTS_PARENT / f"holdfast-gauntlet-{name}" if options.without_root else options.dir / name
    try:
        hosts.require()
        if options.sites:
            slow_links.require_relay()
        hosts.sweep_leftovers(directory)
        given = conditions.Conditions(options, availability.DISK_BYTES) if options.availability else conditions.Conditions(options)
    except hosts.Impossible as reason:
        print(f"the gauntlet cannot run here: {reason}", file=sys.stderr)
        return 2
    for number in (signal.SIGTERM, signal.SIGHUP):
        # Under `nohup`, SIGHUP must stay ignored.
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, lambda number, _: sys.exit(128 + number))
    # The races end after a number of writes, however long those take.
    if options.scenario != "races":
        signal.signal(signal.SIGALRM, time_out)
        signal.alarm(int(60 * options.minutes * OVERTIME_FACTOR) + ENDING_S_MAX)
    print(f"seed {options.seed}; a failed run leaves its disks, logs and history.log in {directory}", flush=True)
    with given.cleanup:
        run = (availability.AvailabilityRun if options.availability else FeatureRun)(options, directory, given)
        run.play()
    run.tally.print_counts()
    if not run.tally.violations:
        shutil.rmtree(directory)
    print(*(f"{name}={figure}" for name, figure in run.summary().items()))
    return 1 if run.tally.violations else 0


if __name__ == "__main__":
    sys.exit(main())
