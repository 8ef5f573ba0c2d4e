"""The fixture `host`, whose parameter says which program is called `minio`."""

import pytest
from fixtures.cluster import reserved_ports
from fixtures.stores import MINIO_PACKAGES, installed
from script_host import Host


@pytest.fixture
def host(request, work):
    program = installed(*MINIO_PACKAGES) / "minio" if request.param == "minio" else request.getfixturevalue("binary")
    (work / "bin").mkdir()
    (work / "bin/minio").symlink_to(program)
    with reserved_ports() as port:
        yield Host(work, port)
