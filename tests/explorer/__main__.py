"""Runs the stories of a range of seeds, several at once. `cargo xtask explore` starts it as `python -m explorer` in `tests`.

It prints a line for each story, and a tally. A failed run leaves its history, logs and disks in the directory of `--dir`.
Exit status: 0 if all runs have passed, and 1 if not.
"""

import argparse
import multiprocessing
import os
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter
from contextlib import redirect_stdout, suppress
from pathlib import Path
from typing import NamedTuple

from damage import files
from fixtures.cluster import reserved_ports
from fixtures.programs import TARGET, last_build
from scale.figures import Skipped

from explorer.draw import story_of
from explorer.oracle import Violation
from explorer.run import Run, Stage
from explorer.shapes import SHAPES
from explorer.shrink import shrunk
from explorer.story import Story, parse

BROKEN = "error in the explorer"
# Syncs would take most of a run's time on a disk.
MEMORY = Path("/dev/shm")


class Result(NamedTuple):
    story: Story
    # The kind of the failure and its text, or None.
    kind: str | None
    text: str
    counts: Counter
    wall_s: float
    cpu_s: float


def seeds(text):
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=lambda text: Path(text).resolve(), default=last_build("holdfast"), help="the program to test")
    parser.add_argument("--seeds", type=seeds, default=seeds("1-20"), metavar="FIRST-LAST")
    parser.add_argument("--shape", choices=SHAPES, help="give every seed this shape")
    parser.add_argument("--story", type=parse, action="append", help="replay this line instead of seeds; may be repeated")
    parser.add_argument("--jobs", type=int, default=3 * os.cpu_count(), help="how many stories run at once; they mostly wait")
    parser.add_argument("--shrink", action="store_true", help="shrink each failing story")
    parser.add_argument("--keep", action="store_true", help="keep the history of the runs that pass, too")
    parser.add_argument("--dir", type=lambda text: Path(text).resolve(), default=TARGET / "explorer", help="where runs are kept")
    return parser.parse_args()


def cpu_s():
    return sum(os.times()[:4])


def play(stage, story, options):
    began, cpu_before, kind, text = time.monotonic(), cpu_s(), None, ""
    try:
        run = Run(stage, story)
    except Skipped as reason:
        return Result(story, BROKEN, f"{BROKEN}: {reason}", Counter(), 0, 0)
    try:
        run.play()
    except Violation as violation:
        kind, text = violation.kind, str(violation)
    except Exception as error:
        kind, text = BROKEN, f"{BROKEN}: {error!r:.300}"
        run.log(traceback.format_exc())
    if kind or options.keep:
        kept = options.dir / f"{story.shape}-{story.seed}"
        shutil.rmtree(kept, ignore_errors=True)
        with suppress(shutil.Error):
            files.copy_tree(stage.live, kept) if kind else kept.mkdir(parents=True)
        (kept / "history.log").write_text("\n".join([str(story), *run.lines, text, f"last status: {run.last_status}\n"]))
    return Result(story, kind, text.replace(f"{stage.live}/disks/", ""), +run.counts, time.monotonic() - began, cpu_s() - cpu_before)


def work(options, stories, results):
    # The default action would leave the servers running.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    memory = MEMORY if MEMORY.is_dir() else None
    with reserved_ports() as port, tempfile.TemporaryDirectory(prefix="explorer-", dir=memory) as home, redirect_stdout(None):
        stage = Stage(options.binary, Path(home), port)
        for story in iter(stories.get, None):
            result = play(stage, story, options)
            if options.shrink and result.kind not in (None, BROKEN):
                shortest = shrunk(story, lambda candidate, kind=result.kind: play(stage, candidate, options).kind == kind)
                result = result._replace(text=f"{result.text}\n    shortest: --story '{shortest}'")
            results.put(result)


def main():
    options = parse_options()
    chosen = options.story or [story_of(seed, options.shape) for seed in options.seeds]
    stories, results, done = multiprocessing.Queue(), multiprocessing.Queue(), []
    count = min(options.jobs, len(chosen))
    workers = [multiprocessing.Process(target=work, args=(options, stories, results), daemon=True) for _ in range(count)]
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    for worker in workers:
        worker.start()
    for story in [*chosen, *[None] * count]:
        stories.put(story)
    for _ in chosen:
        done.append(result := results.get())
        line = f"{'FAILED' if result.kind else 'ok':6} {result.wall_s:3.0f} s, {result.cpu_s:4.1f} s of CPU  {result.story}"
        print(line + f"\n    {result.text}" * bool(result.kind), flush=True)
    for worker in workers:
        worker.join()
    for name, number in sorted(sum((result.counts for result in done), Counter()).items()):
        print(f"{number:5}  {name}")
    failures = Counter(result.kind for result in done if result.kind)
    means = f"{sum(one.wall_s for one in done) / len(done):.0f} s and {sum(one.cpu_s for one in done) / len(done):.1f} s of CPU each"
    print(f"{len(done)} stories, {means}; {failures.total()} failed", *(f"{kind}: {number}" for kind, number in failures.items()), sep="; ")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
