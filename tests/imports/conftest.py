"""The fixtures of the tests of imports: a store to import from, and the command line of the cluster."""

import os
import subprocess

import importing
import pytest
import stores
from fixtures.cluster import reserved_ports

pytest.register_assert_rewrite("comparison", "moving")


@pytest.fixture
def minio(request, work):
    """An empty MinIO. The marker `minio` passes its options to `stores.minio`."""
    marker = request.node.get_closest_marker("minio")
    with stores.minio(work.parent / "minio", **(marker.kwargs if marker else {})) as store:
        yield store


@pytest.fixture
def seaweedfs(work):
    with stores.seaweedfs(work.parent / "seaweedfs") as store:
        yield store


@pytest.fixture
def garage(work):
    with stores.garage(work.parent / "garage") as store:
        yield store


@pytest.fixture
def holdfast(binary, cluster, work):
    """Runs a command as the cluster's operator, in `work`, and returns the finished process. `check=False` allows a failure."""

    def run(*arguments, check=True, input=""):
        environment = {"PATH": os.environ["PATH"], "HOME": str(work), **cluster.environment}
        done = subprocess.run([binary, *arguments], cwd=work, env=environment, input=input, capture_output=True, text=True, timeout=300)
        print("$ holdfast", *arguments, f"\n{done.stdout}{done.stderr}", end="")
        assert not check or done.returncode == 0, f"status {done.returncode}: {done.stdout}{done.stderr}"
        return done

    return run


@pytest.fixture
def imports(cluster, holdfast):
    return importing.Imports(cluster, holdfast)


@pytest.fixture
def gateway(binary, cluster, work):
    with importing.gateway(binary, cluster, work.parent / "gateway") as endpoint:
        yield endpoint


@pytest.fixture
def proxy(minio):
    """A proxy before MinIO. It also shows that Holdfast never writes to a source."""
    from faulty_proxy import Proxy

    with reserved_ports() as port:
        started = Proxy(minio, port)
        yield started
        started.go_away()
    assert not started.writes
