"""The CPU of six directories with the code 4+2 and unsigned payloads, divided by that of MinIO with the same."""

import os
from collections.abc import Iterator

import compare

from scale.cpu import Rounds, ratio
from scale.erasure import CODE, start
from scale.figures import Figure
from scale.many_disks import require_minio
from scale.servers import Options, scratch

ROUNDS, STEP_SECONDS = 5, 3
# The name, the bar and the goal of each step.
STEPS = {
    "get-64m": ("a get of 64 MiB", 1.25, 0.8),
    "get-1m": ("a get of 1 MiB", 1.0, 0.6),
    "put-64m": ("a put of 64 MiB in parts of 8", 1.0, 0.7),
    "put-1m": ("a put of 1 MiB", 0.8, 0.5),
    "put-4k": ("a put of 4 KiB", 0.33, 0.2),
    "get-4k": ("a get of 4 KiB", 0.36, 0.2),
}


def like_for_like(options: Options) -> Iterator[Figure]:
    require_minio(options)
    rounds: dict[str, Rounds] = {CODE: [], "MinIO": []}
    for number in range(1 if options.quick else ROUNDS):
        # The order alternates, so that a drift of the machine's speed favours neither.
        for name in reversed(rounds) if number % 2 else rounds:
            with scratch() as data, start(options, data, name) as servers:
                rounds[name].append(compare.measure_running([*servers.generator, "--unsigned-payload"], list(STEPS), STEP_SECONDS))
            os.sync()
    for step, (what, bar, goal) in STEPS.items():
        yield ratio(f"CPU of {what} ÷ MinIO, {CODE}", step, rounds[CODE], rounds["MinIO"], bar, goal)
