"""Unchanged applications write, are wrecked, and get their data back with nothing but another key."""

import random
import shutil
import subprocess
import sys

import pytest
from fixtures.programs import ROOT, TARGET
from past import BUCKET, SHORT_DAYS, environment_of, key_at, moment, versioned_bucket

pytestmark = [pytest.mark.soak, pytest.mark.cluster(settings=SHORT_DAYS)]

ICEBERG = """
import sys
import pyarrow
from pyiceberg.catalog import load_catalog

step, database, endpoint, bucket = sys.argv[1:]
catalog = load_catalog("lake", **{
    "uri": f"sqlite:///{database}",
    "warehouse": f"s3://{bucket}/warehouse",
    "py-io-impl": "pyiceberg.io.fsspec.FsspecFileIO",
    "s3.endpoint": endpoint,
    "s3.region": "us-east-1",
})
if step == "write":
    rows = pyarrow.table({"id": range(3000)})
    catalog.create_namespace("shop")
    table = catalog.create_table("shop.sales", rows.schema)
    table.append(rows[:1000])
    table.append(rows[1000:])
elif step == "purge":
    catalog.purge_table("shop.sales")
else:
    print(sorted(catalog.load_table("shop.sales").scan().to_arrow()["id"].to_pylist()))
"""


def run(site, *command, check=True, **environment):
    environment = site.environment(AWS_EC2_METADATA_DISABLED="true", **environment)
    done = subprocess.run(command, cwd=site.work, env=environment, capture_output=True, text=True, timeout=300)
    assert not check or done.returncode == 0, done.stdout + done.stderr
    return done


@pytest.mark.needs("restic")
def test_restic_restores_a_repository_that_was_pruned_and_overwritten(site):
    s3, draw = versioned_bucket(site), random.Random(1)
    settings = {"RESTIC_REPOSITORY": f"s3:{site.cluster.s3_endpoints[0]}/{BUCKET}", "RESTIC_PASSWORD": "hold fast"}

    def restic(*words, **options):
        return run(site, "restic", "--no-cache", *words, **settings, **options)

    files = {f"file-{number}": draw.randbytes(size) for number, size in enumerate([0, 100, 50_000, 6 << 20])}
    (site.work / "tree").mkdir()
    for name, content in files.items():
        (site.work / "tree" / name).write_bytes(content)
    restic("init")
    restic("backup", "tree")
    then = moment()

    for name in files:
        (site.work / "tree" / name).write_bytes(b"encrypted")
    restic("backup", "tree")
    restic("forget", "--keep-last", "1", "--prune")
    s3.put_object(Bucket=BUCKET, Key="config", Body=b"pay us")
    assert restic("snapshots", check=False).returncode != 0

    past = environment_of(key_at(site, then))
    restic("--no-lock", "check", "--read-data", **past)
    restic("--no-lock", "restore", "latest", "--target", "restored", **past)
    assert {path.name: path.read_bytes() for path in (site.work / "restored/tree").iterdir()} == files


@pytest.fixture
def python_with_iceberg():
    """PyIceberg's S3 client needs another botocore than the tests have, so it gets an environment of its own."""
    python = TARGET / "clients/iceberg/bin/python"
    if not python.exists():
        subprocess.run([sys.executable, "-m", "venv", python.parents[1]], check=True)
    pins = (ROOT / "tests/apps/requirements.txt").read_text().splitlines()
    wanted = [pin for pin in pins if pin.startswith(("aiobotocore", "botocore", "pyarrow", "pyiceberg", "s3fs"))]
    subprocess.run([python, "-m", "pip", "install", "--quiet", *wanted], check=True)
    return python


def test_pyiceberg_reads_a_purged_table_with_the_backup_of_its_catalog(site, python_with_iceberg):
    s3 = versioned_bucket(site)

    def iceberg(step, database, **options):
        return run(site, python_with_iceberg, "-c", ICEBERG, step, database, site.cluster.s3_endpoints[0], BUCKET, **options)

    iceberg("write", "catalog.db")
    shutil.copy(site.work / "catalog.db", site.work / "backup.db")
    then = moment()
    iceberg("purge", "catalog.db")
    assert s3.list_objects_v2(Bucket=BUCKET)["KeyCount"] == 0
    assert "FileNotFoundError" in iceberg("read", "backup.db", check=False).stderr
    assert iceberg("read", "backup.db", **environment_of(key_at(site, then))).stdout == f"{list(range(3000))}\n"
