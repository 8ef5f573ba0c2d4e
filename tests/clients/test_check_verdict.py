"""`holdfast server --check` ends with a verdict."""

import subprocess
from pathlib import Path

import pytest
from fixtures.cluster import reserved_ports


@pytest.mark.soak
def test_the_verdict_names_the_file_system_of_the_data(binary: Path, work: Path) -> None:
    """The check printed its settings and nothing more, even while it examined another disk than the node would use."""

    def check(*flags: str) -> tuple[int, str]:
        with reserved_ports() as base:
            ports = [f"--{name}-bind=127.0.0.1:{base + offset}" for offset, name in enumerate(["s3", "rest", "node"])]
            command = [binary, "server", "--check", "--data=new/data", *ports, *flags]
            done = subprocess.run(command, cwd=work, capture_output=True, text=True)
        return done.returncode, done.stdout.splitlines()[-1].removeprefix("verdict").strip()

    mount_point = subprocess.run(["stat", "--format=%m", work], capture_output=True, text=True, check=True).stdout.strip()
    status, verdict = check()
    assert status == 0 and verdict.startswith("The node can start") and f"file system at {mount_point}, " in verdict
    assert check("--found=3", "--cluster-secret-file=absent") == (2, "The node is not ready to start: 1 error.")
