"""Five real nodes keep every promise under real faults: short runs of `gauntlet/availability.py`. `cargo xtask faults` has long ones."""

import subprocess
import sys

import pytest
from fixtures.programs import ROOT

TESTS = ROOT / "tests"
# The seed is fixed, so that a failure is there again when the test is repeated.
SHORT = ["--smoke", "--seed", "1"]


@pytest.fixture
def play(binary, work, run_python):
    probe = subprocess.run([sys.executable, TESTS / "faults/hosts.py"], capture_output=True, text=True)
    if probe.returncode == 2:
        pytest.skip(probe.stderr.strip())
    command = [TESTS / "gauntlet/__main__.py", "--availability", "--binary", binary, "--dir", work]
    return lambda *arguments: run_python(*command, *arguments, environment={"PYTHONPATH": f"{TESTS}:{ROOT / 'bench'}"})


def test_drawn_faults_lose_no_write(play, pytestconfig):
    play(*SHORT, *([] if pytestconfig.getoption("long") else ["--light"]))


@pytest.mark.soak
@pytest.mark.parametrize("story", ["late", "full", "behind"])
def test_a_story_that_once_lost_or_refused_writes(play, story):
    play("--scenario", story)


@pytest.mark.soak
@pytest.mark.alone
def test_races_have_one_winner(play):
    play(*SHORT, "--scenario", "races")
