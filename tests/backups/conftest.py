"""The fixtures of the tests of backups: an archive in a directory, and a receiver of events."""

import sys
from pathlib import Path

import pytest

pytest.register_assert_rewrite("archives", "manual", "tenants", "writers")
sys.path.append(str(Path(__file__).parents[1] / "clients"))

from archives import Archive  # noqa: E402
from receiver import Receiver  # noqa: E402


@pytest.fixture
def archive(site, work):
    """The directory does not exist yet. Its key is the file `backup-key` in `work`."""
    site.holdfast("backup", "key", "backup-key")
    return Archive(site, work / "archive")


@pytest.fixture
def receiver():
    started = Receiver()
    yield started
    started.stop()
