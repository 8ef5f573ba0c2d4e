"""Measures what a policy of ten statements adds to the CPU of 4 KiB puts and gets.

A key with the policy and a key without take turns on three fresh nodes. Neither is the root key,
which nodes need not look up.
"""

import argparse
import json
import subprocess
import tempfile
from pathlib import Path

from compare import holdfast, print_row
from conditional import NODES, run_step

STEPS = ("get-4k", "put-4k")
BUCKET = "holdfast-bench"


def statement(effect: str, resource: str, **condition: dict[str, str]) -> dict[str, object]:
    """Every statement is about every action, so none is passed over for its action alone."""
    fields: dict[str, object] = {"Effect": effect, "Action": "s3:*", "Resource": f"arn:aws:s3:::{resource}"}
    return fields | ({"Condition": condition} if condition else {})


STATEMENTS = [
    *(statement("Allow", f"{name}/*") for name in ("photos", "backups", "logs")),
    statement("Allow", BUCKET + "/home/${aws:userid}/*"),
    statement("Deny", f"{BUCKET}/private/*"),
    statement("Deny", f"{BUCKET}/*.pem"),
    statement("Deny", "*", NotIpAddress={"aws:SourceIp": "127.0.0.0/8"}),
    statement("Deny", "*", DateGreaterThan={"aws:CurrentTime": "2099-01-01T00:00:00Z"}),
    statement("Allow", BUCKET),
    statement("Allow", f"{BUCKET}/*"),
]


def create_key(binary: str, data: str, *flags: str) -> list[str]:
    """Returns the generator's arguments for the new key."""
    command = ["sh", "-c", '. "$0/env" && "$@"', data, binary, "key", "create", "bench", "--json", *flags]
    key = json.loads(subprocess.check_output(command))
    return [f"--access-key={key['access_key_id']}", f"--secret-key={key['secret_access_key']}"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default="target/release/holdfast")
    parser.add_argument("--bench", default="target/release/holdfast-bench")
    for name, default in {"pairs": 16, "seconds": 1, "port-base": 17400}.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    ports = [options.port_base + 10 * node for node in range(NODES)]
    plain: list[dict[str, float]] = [{} for _ in range(options.pairs)]
    limited: list[dict[str, float]] = [{} for _ in range(options.pairs)]
    with tempfile.TemporaryDirectory(prefix="holdfast-bench-") as data, holdfast(options.binary, Path(data), ports) as access:
        policy, report = Path(data) / "policy.json", Path(data) / "report.json"
        policy.write_text(json.dumps({"Version": "2012-10-17", "Statement": STATEMENTS}))
        turns = [(plain, create_key(options.binary, data)), (limited, create_key(options.binary, data, f"--policy={policy}"))]
        command = [options.bench, *access[: access.index("--access-key")], f"--bucket={BUCKET}", "--keys=1000", f"--seconds={options.seconds}"]
        run_step([*command, *turns[0][1], "--step=load"], report)
        # Gets come first, so that they do not pay for the work that puts leave behind.
        for step in STEPS:
            for pair in range(options.pairs):
                for figures, key in reversed(turns) if pair % 2 else turns:
                    figures[pair][step] = run_step([*command, *key, f"--step={step}"], report)[-1]
    print(f"| server CPU, ms | {' | '.join(plain[0])} |\n| --- | ---: | ---: |")
    print_row("no policy", plain)
    print_row("ten statements", limited)
    print_row("ratio", [{step: own[step] / base[step] for step in own} for own, base in zip(limited, plain)])


if __name__ == "__main__":
    main()
