"""Each way to install Holdfast leads to a stored object, outside the checkout. Prints how long that took.

Variables choose the ways: FROM_IMAGE=TAG, FROM_PACKAGE=FILE.deb, FROM_REPOSITORY=URL (for `cargo install --git`),
FROM_PROGRAM=FILE (one that is installed already), FROM_RELEASE=DIR (all that `cargo xtask release` has made). The package is
unpacked into a directory, and the command of its unit runs without systemd, so the machine stays as it was.
"""

import os
import re
import socket
import subprocess
import tarfile
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import ConnectionClosedError, EndpointConnectionError

KEY, SECRET = "app", "secret-of-the-application"
FIRST = {"HOLDFAST_FIRST_BUCKETS": "photos", "HOLDFAST_FIRST_ACCESS_KEY": KEY, "HOLDFAST_FIRST_SECRET_KEY": SECRET}
ROOT = {"HOLDFAST_ROOT_ACCESS_KEY": "admin", "HOLDFAST_ROOT_SECRET_KEY": "secret-of-the-operator"}
MINIO = {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_DEFAULT_BUCKETS": "photos"}


def run(*words: str) -> str:
    return subprocess.run(words, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def store_object(address: str, way: str, began: float) -> None:
    """Only the connection is tried again: once the port answers, bucket and key must be there."""
    s3 = boto3.client(
        "s3", endpoint_url=f"http://{address}", region_name="us-east-1", aws_access_key_id=KEY, aws_secret_access_key=SECRET,
        config=Config(retries={"total_max_attempts": 1}, proxies={}),
    )
    until = time.monotonic() + 60
    while True:
        try:
            s3.put_object(Bucket="photos", Key="first", Body=b"kelp")
            break
        except (ConnectionClosedError, EndpointConnectionError):
            assert time.monotonic() < until, f"{way}: nothing answers at {address}"
            time.sleep(0.05)
    took_s = time.monotonic() - began
    assert s3.get_object(Bucket="photos", Key="first")["Body"].read() == b"kelp"
    print(f"     ok      {way}: the first object is stored after {took_s:.1f} s", flush=True)


def start_container(stack: ExitStack, image: str, variables: dict[str, str]) -> str:
    flags = [f"--env={name}={value}" for name, value in variables.items()]
    container = run("docker", "run", "--detach", "--publish=127.0.0.1::9000", *flags, image)
    stack.callback(run, "docker", "rm", "--force", "--volumes", container)
    return container


def start_program(stack: ExitStack, command: list[str], directory: str) -> str:
    """Returns the S3 address."""
    with ExitStack() as sockets:
        free = {port: sockets.enter_context(socket.create_server(("127.0.0.1", 0))) for port in ("S3", "REST", "NODE")}
        binds = {f"HOLDFAST_{port}_BIND": f"127.0.0.1:{held.getsockname()[1]}" for port, held in free.items()}
    node = stack.enter_context(subprocess.Popen(command, cwd=directory, env={**FIRST, **binds, "HOLDFAST_LOG": "error"}))
    stack.callback(node.kill)
    return binds["HOLDFAST_S3_BIND"]


def by_image(stack: ExitStack, image: str) -> None:
    for way, variables in (("docker run", ROOT | FIRST), ("docker run with MinIO's variables", MINIO)):
        began = time.monotonic()
        store_object(run("docker", "port", start_container(stack, image, variables), "9000"), way, began)
    # These may be members of a cluster whose volume is missing.
    for variables in ({}, ROOT | {"HOLDFAST_ADVERTISE": "localhost"}):
        assert run("timeout", "60", "docker", "wait", start_container(stack, image, variables)) == "2", variables


def by_package(stack: ExitStack, package: str) -> None:
    began, root = time.monotonic(), stack.enter_context(tempfile.TemporaryDirectory())
    run("dpkg-deb", "--extract", package, root)
    (line,) = re.findall(r"^ExecStart=(.*)", Path(root, "usr/lib/systemd/system/holdfast.service").read_text(), re.M)
    command = [root + word if word.startswith("/") else word for word in line.split()]
    store_object(start_program(stack, command, root), "Debian package", began)
    sections = run("readelf", "--sections", "--wide", command[0])
    assert ".symtab" in sections and ".gnu_debuglink" in sections and ".debug_line" not in sections, sections


def by_cargo(stack: ExitStack, repository: str) -> None:
    began, root = time.monotonic(), stack.enter_context(tempfile.TemporaryDirectory())
    subprocess.run(["cargo", "install", "--locked", "--root", root, "--git", repository, "holdfast"], cwd=root, check=True)
    program = Path(root, "bin/holdfast")
    way = f"cargo install ({program.stat().st_size / 1e6:.0f} MB)"
    store_object(start_program(stack, [str(program), "server"], root), way, began)


def by_program(stack: ExitStack, program: str, way: str = "installed program") -> None:
    began, root = time.monotonic(), stack.enter_context(tempfile.TemporaryDirectory())
    store_object(start_program(stack, [os.path.abspath(program), "server"], root), way, began)


def by_release(stack: ExitStack, directory: str) -> None:
    release, root = Path(directory), Path(stack.enter_context(tempfile.TemporaryDirectory()))
    checked = subprocess.run(["sha256sum", "--check", "SHA256SUMS"], cwd=release, stdout=subprocess.PIPE, text=True, check=True).stdout
    assert set(re.findall(r"(.+): OK", checked)) == set(os.listdir(release)) - {"SHA256SUMS"}, checked
    (archive,), (package,), (image,), (chart,), (dashboard,), (dependencies,) = (
        release.glob(pattern) for pattern in ("*64.tar.gz", "holdfast_*.deb", "*-image.tar.gz", "*.tgz", "*.json", "*.tsv")
    )
    run("tar", "-xf", str(archive), "--strip-components=1", "-C", str(root))
    by_program(stack, str(root / "holdfast"), "archive")
    assert all((root / f"deploy/backup/holdfast-backup.{ending}").exists() for ending in ("env", "service", "timer"))
    by_package(stack, str(package))
    tag = run("docker", "load", "--quiet", "--input", str(image)).split()[-1]
    by_image(stack, tag)
    (second_image,) = release.glob("*-image-minio.tar.gz")
    second_tag = run("docker", "load", "--quiet", "--input", str(second_image)).split()[-1]
    began = time.monotonic()
    store_object(run("docker", "port", start_container(stack, second_tag, MINIO), "9000"), "the image in MinIO's place", began)

    texts = (root / "licences/third-party.txt").read_text()
    licences = {name: licence for name, _, licence, _ in (row.split("\t") for row in dependencies.read_text().splitlines()[1:])}
    assert {"fjall", "aws-lc-sys", "libc6"} <= licences.keys() and not {"proptest", "syn", "cc"} & licences.keys()
    without_text = [name for name, licence in licences.items() if licence != "0BSD" and not re.search(rf"^{name}( |$)", texts, re.M)]
    assert without_text == ["Rust's standard library"] and (root / "licences/rust-library.html").exists(), without_text
    assert "licences/third-party.txt" in run("dpkg-deb", "--contents", str(package))
    run("docker", "cp", f"{start_container(stack, tag, {})}:/licences/third-party.txt", str(root / "of-image"))
    assert (root / "of-image").read_text() == texts
    with tarfile.open(chart) as files:
        assert files.extractfile("holdfast/files/dashboard.json").read() == dashboard.read_bytes()
        assert files.extractfile("holdfast/files/alerts.yaml").read() == (root / "deploy/alerts.yaml").read_bytes()
    print(f"     ok      the checksums fit, and {len(licences)} dependencies come with their licences", flush=True)


WAYS = {
    "FROM_IMAGE": by_image, "FROM_PACKAGE": by_package, "FROM_REPOSITORY": by_cargo, "FROM_PROGRAM": by_program, "FROM_RELEASE": by_release,
}
assert WAYS.keys() & os.environ.keys(), __doc__
for variable, install in WAYS.items():
    if variable in os.environ:
        with ExitStack() as cleanup:
            install(cleanup, os.environ[variable])
