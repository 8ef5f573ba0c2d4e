"""Each application of docs/use/applications.md does a small job with the settings on that page.

The applications use a gateway, as the page advises. Arguments choose applications by heading.
"""

import os
import signal
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "clients"))

import harness  # First, because it clears the environment that the libraries read.

import aws_provider
import backups
import concurrent_writers
import datasets
import elasticsearch_rules
import files
import nodes
import page
import postgres
import servers
from harness import check
from page import Settings
from processes import answers, running

JOBS: dict[str, Callable[[Settings], None]] = {
    "restic": backups.restic,
    "duplicity": backups.duplicity,
    "pgBackRest": postgres.pgbackrest,
    "Barman": postgres.barman,
    "rclone": files.rclone,
    "s3fs-fuse": files.s3fs_fuse,
    "s3backer": files.s3backer,
    "Docker registry": servers.docker_registry,
    "Django": servers.django,
    "Polars": datasets.polars,
    "PyArrow": datasets.pyarrow,
    "PyIceberg": datasets.pyiceberg,
    "Zarr": datasets.zarr,
    "GDAL": datasets.gdal,
    "Delta Lake": concurrent_writers.delta_lake,
    "Lance": concurrent_writers.lance,
    "obstore": concurrent_writers.obstore,
    "OpenTofu": concurrent_writers.opentofu,
    "Terraform AWS provider": aws_provider.job,
    "Elasticsearch": elasticsearch_rules.job,
}
NODE_PORTS = [int(url.rsplit(":", 1)[1]) for url in harness.S3_ENDPOINTS]
# Each node takes ten ports.
PORT = NODE_PORTS[-1] + 10


def use_only_the_page() -> None:
    """Removes the harness's S3 settings, which would hide one that the page lacks."""
    Path(os.environ["AWS_CONFIG_FILE"]).unlink()
    prefixes = ("AWS_ACCESS", "AWS_SECRET", "AWS_DEFAULT", "AWS_MAX_ATTEMPTS", "HOLDFAST_", "PG", "XDG_")
    for name in [name for name in os.environ if name.startswith(prefixes)]:
        del os.environ[name]
    os.environ.update(pair.split("=", 1) for pair in Settings("Keys", PORT).text.split()[1:])
    # The harness turns off instance metadata for the AWS SDKs. GDAL and Rust's object_store would
    # ask for it if the keys were missing, so its address is the gateway's.
    for name in ("CPL_AWS_EC2_API_ROOT_URL", "AWS_METADATA_ENDPOINT", "AWS_EC2_METADATA_SERVICE_ENDPOINT"):
        os.environ[name] = f"http://127.0.0.1:{PORT + 1}"
    # Terraform and its forks must not look for updates.
    os.environ["CHECKPOINT_DISABLE"] = "1"


def gateway(port: int) -> AbstractContextManager[None]:
    seeds = ",".join(f"127.0.0.1:{port + 2}" for port in NODE_PORTS[:2])
    command = page.code_under("One endpoint").removeprefix("holdfast")
    command = command.replace("a.example.org,b.example.org", seeds)
    command = command.replace("/etc/holdfast", f'"{nodes.DATA}/node-0/data"')
    command = f'"{nodes.BINARY}"{command} --s3-bind 127.0.0.1:{port} --rest-bind 127.0.0.1:{port + 1}'
    return running(f"gateway-{port}", command, lambda: answers(f"http://127.0.0.1:{port + 1}/health/ready"))


chosen = sys.argv[1:] or list(JOBS)
assert set(chosen) <= set(JOBS), f"the applications are: {', '.join(JOBS)}"
assert page.tested_applications() == list(JOBS), "the page and the jobs differ"
# A timeout must not leave mounts or servers behind.
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
os.chdir(harness.WORK)
use_only_the_page()

with gateway(PORT), gateway(PORT + 10):
    s3 = harness.s3_client(f"http://127.0.0.1:{PORT}")
    for heading in chosen:
        with check(heading):
            settings = Settings(heading, PORT)
            settings.directory.mkdir()
            s3.create_bucket(Bucket=settings.bucket)
            JOBS[heading](settings)

    s3.create_bucket(Bucket="page")
    s3.put_object(Bucket="page", Key="before", Body=b"before")
    with check("the gateway reads and writes after its first node is killed"):
        nodes.kill(0)
        s3.put_object(Bucket="page", Key="after", Body=b"after")
        for key in ("before", "after"):
            assert s3.get_object(Bucket="page", Key=key)["Body"].read() == key.encode()

harness.finish()
