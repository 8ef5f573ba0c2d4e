"""The options of pytest, and which tests run in which order. README.md says how to write and run a test."""

import fcntl
import os
from pathlib import Path

import pytest

PLUGINS = ("programs", "cluster", "stores", "site", "machine", "servers", "nats", "vault", "scripts", "summary")
pytest_plugins = [f"fixtures.{name}" for name in PLUGINS]
pytest.register_assert_rewrite(*(f"fixtures.{name}" for name in ("comparison", "manual", "operations", "rack", "traffic", "witness")))

# `cargo xtask apps` and `cargo xtask containers` run these, after they have installed or built what the scripts need.
collect_ignore = ["apps", *(f"containers/test_{name}.py" for name in ("backup_timer", "compose", "disks", "first_object"))]
collect_ignore += ["drop_in/test_image.py"]
# `cargo xtask arm64` runs these on its static program.
collect_ignore += ["platforms"]
# `cargo xtask soak --only kubernetes` runs these, after it has built their images.
collect_ignore += ["kubernetes"]


def pytest_addoption(parser):
    group = parser.getgroup("holdfast")
    group.addoption("--binary", metavar="FILE", help="the program to test, instead of the last build in target/debug or target/checked")
    group.addoption("--old-binary", metavar="FILE", help="a build of the last release, instead of the one in target/releases")
    group.addoption("--binary-0-4", metavar="FILE", help="the same for release 0.4.0")
    group.addoption("--binary-0-3", metavar="FILE", help="the same for release 0.3.0")
    group.addoption("--native-binary", metavar="FILE", help="the program for the servers beside a witness whose --binary is emulated")
    group.addoption("--only", metavar="NAME", action="append", help="run the script of this name, or the tests of test_NAME.py")
    group.addoption("--long", action="store_true", help="use as many keys and as much time as a test can")
    group.addoption("--pictures", metavar="DIR", help="keep pictures of what the browser saw")
    group.addoption("--note-skips", metavar="FILE", help="append a line to this file for each thing that was skipped")
    group.addoption("--damage-cluster", metavar="NAME", action="append", help="run the damage matrix only on this cluster")
    group.addoption("--damage-kind", metavar="NAME", action="append", help="run the damage matrix only on this kind of file")
    group.addoption("--damage-sample", metavar="COUNT", type=int, help="draw so many cells of the damage matrix")
    group.addoption("--damage-seed", metavar="SEED", type=int, default=0, help="draw other cells, files and places in the damage matrix")


def pytest_configure():
    # No test may find the user's own account at AWS.
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    os.environ.update(AWS_EC2_METADATA_DISABLED="true", AWS_CONFIG_FILE=os.devnull, AWS_SHARED_CREDENTIALS_FILE=os.devnull)
    # awscrt is installed for its checksums only. boto3 must behave as it does without it.
    os.environ["BOTO_DISABLE_CRT"] = "true"


def short_name(item):
    return item.name if is_script(item) else item.path.stem.removeprefix("test_")


def is_script(item):
    return hasattr(item, "script")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    for item in items:
        if {"old_binary", "binary_0_4", "binary_0_3"} & set(item.fixturenames):
            item.add_marker("old_release")
    if only := config.getoption("only"):
        names = {short_name(item) for item in items}
        if unknown := set(only) - names:
            raise pytest.UsageError(f"no test is named {', '.join(sorted(unknown))}; there are: {', '.join(sorted(names))}")
        config.hook.pytest_deselected(items=[item for item in items if short_name(item) not in only])
        items[:] = [item for item in items if short_name(item) in only]
    items.sort(key=lambda item: (is_alone(item), item.script.position if is_script(item) else -1))


def is_alone(item):
    return item.get_closest_marker("alone") is not None


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_protocol(item):
    """Keeps other workers away from a test that runs alone. The wait counts neither as its duration nor against its timeout."""
    with Path(__file__).open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX if is_alone(item) else fcntl.LOCK_SH)
        return (yield)
