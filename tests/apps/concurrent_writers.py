"""Jobs for applications that keep their writers apart by conditional writes.

The writers of a job use different gateways, so that no single process could order them.
"""

import json
import os
import subprocess
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from typing import TypeVar

import obstore.exceptions as refusals
import pyarrow as pa
from deltalake import CommitProperties, DeltaTable, write_deltalake
from harness import run, write_file
from lance import dataset, write_dataset
from page import Settings

Result = TypeVar("Result")
GATEWAYS, WRITERS, COMMITS = 2, 10, 3
# A resource that is built in, so that OpenTofu downloads no provider.
HOLD_THE_LOCK = """
resource "terraform_data" "held" {
  provisioner "local-exec" {
    command = "touch holds; timeout 120 sh -c 'until [ -e ../release ]; do sleep 0.1; done'"
  }
}
"""


def of_writer(settings: Settings, writer: int) -> Settings:
    return replace(settings, port=settings.port + 10 * (writer % GATEWAYS))


def at_once(work: Callable[[int], Result], writers: int = WRITERS) -> list[Result]:
    start = threading.Barrier(writers)

    def begin(writer: int) -> Result:
        start.wait()
        return work(writer)

    with ThreadPoolExecutor(writers) as pool:
        return list(pool.map(begin, range(writers)))


def rows_of(writer: int) -> list[pa.Table]:
    return [pa.table({"id": [1 + writer * COMMITS + commit]}) for commit in range(COMMITS)]


def assert_every_row_once(table: pa.Table) -> None:
    ids = sorted(table["id"].to_pylist())
    assert ids == list(range(1 + WRITERS * COMMITS)), ids


def delta_lake(settings: Settings) -> None:
    url, options = f"s3://{settings.bucket}/table", settings.variable("storage_options")
    write_deltalake(url, pa.table({"id": [0]}), storage_options=options)

    def append(writer: int) -> None:
        own = of_writer(settings, writer).variable("storage_options")
        # A writer may lose against every other commit.
        patience = CommitProperties(max_commit_retries=WRITERS * COMMITS)
        for row in rows_of(writer):
            write_deltalake(url, row, mode="append", storage_options=own, commit_properties=patience)

    at_once(append)
    table = DeltaTable(url, storage_options=options)
    assert table.version() == WRITERS * COMMITS, table.version()
    table.optimize.compact()
    assert_every_row_once(table.to_pyarrow_table())


def lance(settings: Settings) -> None:
    url, options = f"s3://{settings.bucket}/table", settings.variable("storage_options")
    write_dataset(pa.table({"id": [0]}), url, storage_options=options)

    def append(writer: int) -> None:
        own = of_writer(settings, writer).variable("storage_options")
        for row in rows_of(writer):
            write_dataset(row, url, mode="append", storage_options=own)

    at_once(append)
    table = dataset(url, storage_options=options)
    assert table.version == 1 + WRITERS * COMMITS, table.version
    assert_every_row_once(table.to_table())


def obstore(settings: Settings) -> None:
    stores = [of_writer(settings, writer).variable("store") for writer in range(WRITERS)]

    def create(writer: int) -> bool:
        with suppress(refusals.AlreadyExistsError):
            stores[writer].put("list", json.dumps([writer]).encode(), mode="create")
            return True
        return False

    def append(writer: int) -> None:
        for _ in range(WRITERS):
            old = stores[writer].get("list")
            version = {"e_tag": old.meta["e_tag"]}
            with suppress(refusals.PreconditionError):
                stores[writer].put("list", json.dumps([*json.loads(bytes(old.bytes())), writer]).encode(), mode=version)
                return

    # From the second time on, the writers race for a key that was deleted.
    for _ in range(5):
        created = at_once(create)
        assert sum(created) == 1, created
        at_once(append)
        creator, *appended = json.loads(bytes(stores[0].get("list").bytes()))
        assert created[creator] and sorted(appended) == list(range(WRITERS)), (created, creator, appended)
        stores[0].delete("list")


def opentofu(settings: Settings) -> None:
    directories = [settings.directory / str(writer) for writer in range(4)]
    programs = [[os.environ["OPENTOFU_BIN"], f"-chdir={directory}"] for directory in directories]
    for writer, directory in enumerate(directories):
        write_file(directory / "main.tf", (of_writer(settings, writer).text + HOLD_THE_LOCK).encode())
        run(*programs[writer], "init", "-input=false")
    apply = ["apply", "-auto-approve", "-input=false", "-no-color"]
    racers = [subprocess.Popen([*tofu, *apply], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) for tofu in programs]
    try:
        deadline = time.monotonic() + 100
        while any(racer.poll() is None and not (own / "holds").exists() for racer, own in zip(racers, directories)):
            assert time.monotonic() < deadline, "an apply neither got the lock nor gave up"
            time.sleep(0.1)
        was_locked = "terraform.tfstate.tflock" in settings.objects()
    finally:
        (settings.directory / "release").touch()
        complaints = [racer.communicate()[1] for racer in racers]
    assert sorted(racer.returncode for racer in racers) == [0, 1, 1, 1], complaints
    assert was_locked and sum(b"PreconditionFailed" in complaint for complaint in complaints) == 3, complaints
    for tofu in programs:
        assert "No changes" in run(*tofu, *apply)
    assert list(settings.objects()) == ["terraform.tfstate"]
