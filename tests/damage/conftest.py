"""The fixture `new_rig`, whose prepared copies last for the whole session."""

import shutil
import tempfile
from pathlib import Path

import pytest
from fixtures.cluster import reserved_ports
from fixtures.programs import TARGET

pytest.register_assert_rewrite("advice", "cells", "ledger", "rigs")


@pytest.fixture(scope="session")
def prepared_rigs(binary):
    from rigs import CLUSTERS, Rig

    (TARGET / "clients/runs").mkdir(parents=True, exist_ok=True)
    with reserved_ports() as port_base, tempfile.TemporaryDirectory(prefix="rigs-", dir=TARGET / "clients/runs") as home:
        yield {cluster: Rig(cluster, binary, Path(home) / cluster, port_base) for cluster in CLUSTERS}


@pytest.fixture
def new_rig(prepared_rigs, work):
    """Returns the rig of a cluster. After the test its processes are killed, and its data and logs move to where `work` keeps them."""
    yield prepared_rigs.__getitem__
    for rig in prepared_rigs.values():
        rig.end("killed")
        if rig.live.exists():
            shutil.move(rig.live, work / rig.cluster)
