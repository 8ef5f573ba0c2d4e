"""The fixtures of the tests of imports: a store to import from, and the command line of the cluster."""

import importing
import pytest
from fixtures import stores
from fixtures.faulty_proxy import proxying

pytest.register_assert_rewrite("moving")


@pytest.fixture
def seaweedfs(work):
    with stores.seaweedfs(work.parent / "seaweedfs") as store:
        yield store


@pytest.fixture
def garage(work):
    with stores.garage(work.parent / "garage") as store:
        yield store


@pytest.fixture
def imports(binary, cluster, work):
    return importing.Imports(binary, cluster, work)


@pytest.fixture
def holdfast(imports):
    return imports.holdfast


@pytest.fixture
def gateway(imports):
    with imports.gateway() as endpoint:
        yield endpoint


@pytest.fixture
def proxy(minio):
    """A proxy before MinIO. It also shows that Holdfast never writes to a source."""
    with proxying(minio) as started:
        yield started
    assert not started.writes
