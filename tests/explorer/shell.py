"""Runs the operator's commands with `--json`, interrupts one of them, and keeps all that they have said."""

import json
import subprocess
from contextlib import suppress
from typing import NamedTuple

COMMAND_S_MAX = 75
UNCHANGED = "nothing was changed"


class Outcome(NamedTuple):
    arguments: list
    # None if the operator has stopped waiting.
    code: int | None
    # The JSON lines of standard output, and the failure on standard error.
    lines: list
    failure: dict

    @property
    def last(self):
        return self.lines[-1] if self.lines else {}

    def __str__(self):
        return f"`holdfast {' '.join(self.arguments)}`"


def json_lines(text):
    found = []
    for line in text.splitlines():
        with suppress(ValueError):
            found.append(json.loads(line))
    return [value for value in found if isinstance(value, dict)]


def failure_in(text):
    return next((line for line in reversed(json_lines(text)) if "error" in line and "advice" in line), {})


class Shell:
    def __init__(self, world, interruption, log):
        self.world, self.interruption, self.log = world, interruption, log
        self.outcomes, self.command_count, self.has_interrupted = [], 0, False

    def run(self, arguments, within_s=COMMAND_S_MAX):
        """A command that the story interrupts is repeated at once, as the manual allows."""
        self.command_count += 1
        if self.interruption and self.interruption.command_number == self.command_count:
            done = self.attempt(arguments, self.interruption.after_ms / 1000)
            if done.code is not None:
                return done
            self.has_interrupted = True
        return self.attempt(arguments, within_s)

    def attempt(self, arguments, within_s):
        machine, arguments, code = self.world.front(), list(map(str, arguments)), None
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        self.log(f"$ holdfast {' '.join(arguments)}    # through {machine.host}")
        with subprocess.Popen([machine.binary, *arguments, "--json"], cwd=machine.work, env=machine.environment(), **streams) as process:
            try:
                said, complained = process.communicate(timeout=within_s)
                code = process.returncode
            except subprocess.TimeoutExpired:
                process.kill()
                said, complained = process.communicate()
            finally:
                # Otherwise a run that is ended would wait for a command that never ends.
                process.kill()
        self.log(f"{'interrupted' if code is None else f'exit code {code}'}\n{said}{complained}".strip())
        failure = failure_in(complained) or ({"error": complained, "advice": "", "state": UNCHANGED} if code == 2 else {})
        self.outcomes.append(Outcome(arguments, code, json_lines(said), failure))
        return self.outcomes[-1]

    def token(self):
        machine = self.world.front()
        done = subprocess.run([machine.binary, "cluster", "token"], env=machine.environment(), capture_output=True, text=True)
        return done.stdout if done.returncode == 0 else None
