"""The stores that imports read: real MinIO, SeaweedFS and Garage from conda-forge, each one process on loopback."""

import base64
import json
import os
import secrets
import subprocess
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest
from fixtures.cluster import READY_S_MAX, reserved_ports, until
from fixtures.programs import from_conda_forge

# `cargo xtask setup` reads the same file.
MINIO_PACKAGES = Path(__file__).with_name("minio-packages.txt").read_text().split()
KMS_KEY = "old-key"


def installed(*packages):
    try:
        return from_conda_forge(*packages)
    except subprocess.CalledProcessError:
        pytest.skip(f"micromamba cannot install {' '.join(packages)} from conda-forge")


@dataclass
class Store:
    """A store that is running, and a key that may do everything there."""

    url: str
    access_key: str
    secret_key: str
    programs: Path
    directory: Path
    region: str = "us-east-1"
    attempts: int = 1

    def s3(self, access_key=None, secret_key=None):
        """A boto3 client that sends a checksum only where a test or S3 asks for one."""
        import boto3
        from botocore.config import Config

        return boto3.client(
            "s3",
            endpoint_url=self.url,
            aws_access_key_id=access_key or self.access_key,
            aws_secret_access_key=secret_key or self.secret_key,
            region_name=self.region,
            verify=str(self.ca_file) if self.ca_file else None,
            config=Config(
                retries={"total_max_attempts": self.attempts},
                s3={"addressing_style": "path"},
                signature_version="s3v4",
                proxies={},
                request_checksum_calculation="when_required",
            ),
        )

    @property
    def ca_file(self):
        return self.directory / "certs/public.crt" if self.url.startswith("https:") else None

    def remote_arguments(self, url=None):
        """What follows the name in `holdfast remote set NAME`. The URL is that of a proxy, if one is given."""
        secret_file = self.directory / "secret"
        secret_file.touch(mode=0o600)
        secret_file.write_text(f"{self.secret_key}\n")
        key = ["--access-key", self.access_key, "--secret-key-file", secret_file, "--region", self.region]
        return [url or self.url, *key, *(["--ca", self.ca_file] if self.ca_file else [])]

    def answers(self):
        from botocore.exceptions import BotoCoreError, ClientError

        with suppress(BotoCoreError, ClientError):
            return "Buckets" in self.s3().list_buckets()
        return False


class Minio(Store):
    def mc(self, *arguments, cwd=None):
        """Runs mc, which knows this server as `old` and no other, and returns its output."""
        config = self.directory / "mc"
        if not config.exists():
            (config / "certs/CAs").mkdir(parents=True)
            alias = {"url": self.url, "accessKey": self.access_key, "secretKey": self.secret_key, "api": "S3v4", "path": "on"}
            (config / "config.json").write_text(json.dumps({"version": "10", "aliases": {"old": alias}}))
            if self.ca_file:
                (config / "certs/CAs/old.crt").write_bytes(self.ca_file.read_bytes())
        command = [self.programs / "mc", "--config-dir", config, "--quiet", *arguments]
        return run(command, cwd or self.directory, MC_UPDATE="off")


def bare_environment(directory, **more):
    return {"PATH": os.environ["PATH"], "HOME": str(directory), **more}


def run(command, directory, **environment):
    done = subprocess.run(command, cwd=directory, env=bare_environment(directory, **environment), capture_output=True, text=True)
    assert done.returncode == 0, f"{command} ended with status {done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout


@contextmanager
def serving(command, directory, **environment):
    """Runs a server, and yields a function that waits for a condition for as long as the server lives."""
    log, environment = directory / "server.log", bare_environment(directory, **environment)
    with log.open("ab") as output, subprocess.Popen(command, cwd=directory, env=environment, stdout=output, stderr=output) as server:

        def wait_for(condition):
            until(lambda: server.poll() is not None or condition(), READY_S_MAX)
            assert server.poll() is None, f"{command[0]} has ended:\n{log.read_text()}"

        try:
            yield wait_for
        finally:
            server.kill()


@contextmanager
def minio(directory, kms=False, tls=False):
    """`kms` gives MinIO the static key `KMS_KEY`, which SSE-S3 and SSE-KMS need. SSE-C needs `tls`."""
    programs = installed(*MINIO_PACKAGES)
    (directory / "certs").mkdir(parents=True)
    if tls:
        certificate = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=old -keyout private.key -out public.crt"
        extensions = ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=critical,CA:FALSE"]
        run(["openssl", *certificate.split(), *extensions], directory / "certs")
    with reserved_ports() as port:
        store = Minio(f"{'https' if tls else 'http'}://127.0.0.1:{port}", "admin", secrets.token_hex(16), programs, directory)
        environment = {"MINIO_ROOT_USER": store.access_key, "MINIO_ROOT_PASSWORD": store.secret_key}
        # MINIO_CI_CD is MinIO's setting for tests, whose drives are directories of the system's disk.
        environment |= {"MINIO_UPDATE": "off", "MINIO_CALLHOME_ENABLE": "off", "MINIO_BROWSER": "off", "MINIO_CI_CD": "1"}
        if kms:
            environment["MINIO_KMS_SECRET_KEY"] = f"{KMS_KEY}:{base64.b64encode(secrets.token_bytes(32)).decode()}"
        command = [programs / "minio", "server", "--quiet", "--address", f"127.0.0.1:{port}", "--certs-dir", "certs", "drive"]
        with serving(command, directory, **environment) as wait_for:
            wait_for(store.answers)
            yield store


@contextmanager
def seaweedfs(directory):
    programs = installed("seaweedfs=4.18")
    directory.mkdir(parents=True)
    with reserved_ports() as port:
        # SeaweedFS fails some puts while it elects its master and makes a bucket's volumes.
        store = Store(f"http://127.0.0.1:{port}", "admin", secrets.token_hex(16), programs, directory, attempts=5)
        credentials = [{"accessKey": store.access_key, "secretKey": store.secret_key}]
        identity = {"name": "admin", "credentials": credentials, "actions": ["Admin", "Read", "Write", "List", "Tagging"]}
        (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
        command = [programs / "weed", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]
        command += ["-s3", "-s3.config=s3.json", "-s3.ip.bind=127.0.0.1", "-s3.port.iceberg=0"]
        command += ["-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"]
        # Each bucket takes several volumes.
        command += ["-master.volumeSizeLimitMB=64", "-volume.max=100", "-volume.minFreeSpace=0"]
        for number, part in enumerate(["s3", "master", "volume", "filer"]):
            command += [f"-{part}.port={port + 2 * number}", f"-{part}.port.grpc={port + 2 * number + 1}"]
        with serving(command, directory) as wait_for:
            wait_for(store.answers)
            yield store


@contextmanager
def garage(directory):
    programs = installed("garage=2.2.0")
    directory.mkdir(parents=True)
    with reserved_ports() as port:
        store = Store(f"http://127.0.0.1:{port}", f"GK{secrets.token_hex(12)}", secrets.token_hex(32), programs, directory, "garage")
        (directory / "garage.toml").write_text(f"""
            metadata_dir = "{directory}/meta"
            data_dir = "{directory}/data"
            db_engine = "sqlite"
            replication_factor = 1
            rpc_bind_addr = "127.0.0.1:{port + 1}"
            rpc_public_addr = "127.0.0.1:{port + 1}"
            rpc_secret = "{secrets.token_hex(32)}"
            [s3_api]
            s3_region = "{store.region}"
            api_bind_addr = "127.0.0.1:{port}"
        """)
        program = [programs / "garage", "--config", "garage.toml"]
        with serving([*program, "server"], directory) as wait_for:
            wait_for(lambda: subprocess.run([*program, "status"], cwd=directory, capture_output=True).returncode == 0)
            node = run([*program, "node", "id", "--quiet"], directory).partition("@")[0]
            run([*program, "layout", "assign", "--zone=one", "--capacity=1G", node], directory)
            run([*program, "layout", "apply", "--version=1"], directory)
            run([*program, "key", "import", "--yes", store.access_key, store.secret_key], directory)
            run([*program, "key", "allow", "--create-bucket", store.access_key], directory)
            wait_for(store.answers)
            yield store
