"""Five real nodes keep every promise under real faults: the short runs of `run.py`. `cargo xtask faults` has the long ones."""

import subprocess
import sys
from pathlib import Path

import pytest

RUN = Path(__file__).with_name("run.py")
# The seed is fixed, so that a failure is there again when the test is repeated.
SHORT = ["--smoke", "--seed", "1"]


@pytest.fixture
def play(binary, work, run_python):
    probe = subprocess.run([sys.executable, RUN, "--can-it-run"], capture_output=True, text=True)
    if probe.returncode == 2:
        pytest.skip(probe.stderr.strip())
    return lambda *arguments: run_python(RUN, "--binary", binary, "--dir", work, *arguments)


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
