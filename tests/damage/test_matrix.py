"""A damaged disk never lies (promise P12): each kind of file, each fault and each moment, in three clusters.

    cargo xtask pytest tests/damage/test_matrix.py -n 6 --dist loadgroup
    cargo xtask pytest tests/damage/test_matrix.py --damage-cluster one-node --damage-kind journal --damage-sample 5 --damage-seed 3

`files.py` has the kinds and faults, `rigs.py` the clusters, `ledger.py` the data, and `cells.py` what must hold. A run ends with a table
of the outcomes. The seed draws the file, the place in it and the disk. It does not repeat the file's bytes, which hold times and ids.
"""

import random
from contextlib import ExitStack
from itertools import product

import files
import pytest
from bad_sectors import BadSectors
from cells import SERVES, Cell, Trial
from rigs import CLUSTERS, MOMENTS

# These files are written once, so they have no older version. A lock has no bytes at all.
NEVER_REWRITTEN = {"fjall-version", "list-current", "identity"}
# What `ci` draws from the cells of one node: so many of the journal, and so many of the other kinds.
CI_JOURNAL_CELLS, CI_OTHER_CELLS = 3, 2


def exists(kind, fault):
    return not (kind == "fjall-lock" and fault != "removed" or kind in NEVER_REWRITTEN and fault == "older-version")


def all_cells(seed):
    return [Cell(*place, seed) for place in product(CLUSTERS, files.KINDS, files.FAULTS, MOMENTS) if exists(*place[1:3])]


def cells_of_ci(cells):
    draw = random.Random(cells[0].seed)
    cheap = [cell for cell in cells if cell.cluster == "one-node" and cell.kind != "sealed-journal" and cell.moment != "running"]
    journal = [cell for cell in cheap if cell.kind == "journal"]
    return draw.sample(journal, CI_JOURNAL_CELLS) + draw.sample([cell for cell in cheap if cell not in journal], CI_OTHER_CELLS)


def pytest_generate_tests(metafunc):
    if "cell" not in metafunc.fixturenames:
        return
    option = metafunc.config.getoption
    cells = all_cells(option("damage_seed"))
    in_ci = cells_of_ci(cells)
    for name, known in (("cluster", CLUSTERS), ("kind", files.KINDS)):
        if unknown := set(chosen := option(f"damage_{name}") or known) - set(known):
            raise pytest.UsageError(f"no {name} is named {', '.join(sorted(unknown))}; there are: {', '.join(known)}")
        cells = [cell for cell in cells if getattr(cell, name) in chosen]
    if count := option("damage_sample"):
        cells = sorted(random.Random(option("damage_seed")).sample(cells, min(count, len(cells))), key=cells.index)

    def marks(cell):
        # Each process prepares its own copies, and those with a sealed journal take 64 MB of writes.
        group = [pytest.mark.xdist_group(f"long-{cell.cluster}")] * (cell.kind == "sealed-journal")
        return [] if cell in in_ci else [pytest.mark.soak, pytest.mark.heavy, *group]

    metafunc.parametrize("cell", [pytest.param(cell, id=str(cell), marks=marks(cell)) for cell in cells])


def test_cell(new_rig, cell, record_property):
    rig = new_rig(cell.cluster)
    with ExitStack() as stack:
        trial = Trial(rig, cell, stack.enter_context(BadSectors()) if cell.fault == "read-error" else None)
        stack.callback(rig.end, "killed")
        stack.callback(lambda: record_property("damage", f"{cell.cluster}: {trial.outcome}"))
        trial.run()


@pytest.mark.soak
@pytest.mark.parametrize("moment", MOMENTS)
@pytest.mark.parametrize("shape", CLUSTERS)
def test_without_a_fault_everything_is_served(new_rig, shape, moment):
    """Without this control case, the matrix would pass a store that takes every crash for damage."""
    trial = Trial(new_rig(shape), Cell(shape, "journal", "none", moment))
    trial.run()
    assert trial.outcome == SERVES
