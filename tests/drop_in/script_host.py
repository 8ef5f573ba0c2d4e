"""Runs the scripts of a set-up, in which `minio` is the real one or Holdfast."""

import os
import signal
import subprocess
from contextlib import contextmanager, suppress

import pytest
from fixtures.cluster import until
from fixtures.stores import MINIO_PACKAGES, Store, bare_environment, installed, run

USER, PASSWORD = "operator", "a-password-for-tests"
ROOT_KEY = {"MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": PASSWORD}
ADDRESSES = "--address 127.0.0.1:$PORT --console-address 127.0.0.1:$CONSOLE_PORT"
SERVER = f"minio server data {ADDRESSES}"
ORIGIN = "https://app.example.org"

REAL_MINIO = pytest.param("minio", marks=pytest.mark.soak)
on_both = pytest.mark.parametrize("host", [REAL_MINIO, pytest.param("holdfast", marks=pytest.mark.soak)], indirect=True)
on_holdfast = pytest.mark.parametrize("host", ["holdfast"], indirect=True)
guard = pytest.mark.parametrize("host", [REAL_MINIO, "holdfast"], indirect=True)


class Host:
    """A directory in which scripts find the program `minio`, and the ports `$PORT` and `$CONSOLE_PORT`."""

    def __init__(self, directory, port):
        self.directory, self.port = directory, port
        self.log = directory.parent / "server.log"
        self.variables = {"PATH": f"{directory}/bin:{os.environ['PATH']}", "PORT": str(port), "CONSOLE_PORT": str(port + 1)}
        self.variables |= {"MINIO_UPDATE": "off", "MC_UPDATE": "off"}

    @contextmanager
    def serving(self, script, variables, key=(USER, PASSWORD), scheme="http"):
        """Waits for the log line as test fixtures do, and sends no request before it. Stops the server as a supervisor does."""
        url, environment = f"{scheme}://127.0.0.1:{self.port}", bare_environment(self.directory, **self.variables, **variables)
        with self.log.open("wb") as log:
            server = subprocess.Popen(["bash", "-ec", script], cwd=self.directory, env=environment, stderr=log, process_group=0)
        try:
            ready = f"API: {variables.get('MINIO_SERVER_URL', url)}"
            until(lambda: server.poll() is not None or ready in self.log.read_text())
            assert server.poll() is None, self.log.read_text()
            yield Store(url, *key, self.directory / "bin", self.directory)
            server.terminate()
            assert server.wait(60) == 0, self.log.read_text()
        finally:
            with suppress(ProcessLookupError):
                os.killpg(server.pid, signal.SIGKILL)
            server.wait()

    def initialise(self, script):
        """Runs a script with MinIO's own client, which knows the server as `store`."""
        alias = f"mc alias set store http://127.0.0.1:$PORT {USER} {PASSWORD}"
        variables = self.variables | {"PATH": f"{installed(*MINIO_PACKAGES)}:{os.environ['PATH']}", "MC_CONFIG_DIR": "mc"}
        run(["bash", "-ec", f"{alias}\n{script}"], self.directory, **variables)
