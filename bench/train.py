"""Runs the usual requests against an instrumented build, which records them for profile-guided optimisation.

The compiler optimises for size what this never runs. So it uses both ways in which members talk: separate nodes
with copies under TLS, and the workers of one machine with an erasure code.
"""

import argparse
import subprocess

from scale.servers import Options, Servers, holdfast, launchers, scratch

STEPS = ("put-4k", "get-4k", "list-1000", "put-1m", "get-1m", "put-64m", "get-64m")
STEP_SECONDS = 3


def train(servers: Servers) -> None:
    servers.run("enable-versioning", bucket="versioned")
    for bucket, steps in (("plain", STEPS), ("versioned", STEPS[:3])):
        # The generator reads only the large objects that the same run has put.
        command = servers.command("load", bucket=bucket, keys=2000, seconds=STEP_SECONDS, large_mib_max=512)
        subprocess.run([*command, *(f"--step={step}" for step in steps)], check=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the instrumented program")
    parser.add_argument("bench", help="the load generator")
    given = parser.parse_args()
    options = Options(given.binary, given.bench, minio=None, objects=(), quick=False)
    with scratch() as data, holdfast(options, data, nodes=3) as nodes:
        train(nodes)
    with scratch() as data, launchers(options, data, disks=6) as machine:
        train(machine)


if __name__ == "__main__":
    main()
