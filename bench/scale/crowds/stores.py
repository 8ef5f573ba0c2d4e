"""Starts Holdfast or MinIO in a control group, with a bucket that unsigned clients may read and write.

Both have their default settings for that much memory. MinIO looks for its limit only where a container would show it, so it is told.
"""

import json
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from memory_limit import MemoryLimit, memory_limit

from scale import s3
from scale.many_objects import anonymous_mib
from scale.servers import Options, Servers, launchers, minio, scratch

OURS, THEIRS = "Holdfast", "MinIO"
BUCKET = "box"
MEMORY_MIB = 1024
OPEN_TO_ALL = {"Effect": "Allow", "Principal": "*", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": f"arn:aws:s3:::{BUCKET}/*"}


@dataclass
class Store:
    servers: Servers
    group: MemoryLimit

    def memory_mib(self) -> float:
        """The anonymous memory of all processes. The limit also covers their page cache, which the kernel can reclaim."""
        total = 0.0
        for pid in self.group.pids():
            with suppress(OSError):
                total += anonymous_mib(pid)
        return total


@contextmanager
def fresh_store(options: Options, name: str) -> Iterator[Store]:
    mib = options.crowd_memory_mib or MEMORY_MIB
    with scratch() as data, memory_limit("crowds", mib) as group:
        with holdfast_in(group, options, data) if name == OURS else minio_in(group, options, data, mib) as servers:
            policy = {"Version": "2012-10-17", "Statement": [OPEN_TO_ALL]}
            s3.require(servers, "PUT", f"/{BUCKET}?policy=", json.dumps(policy).encode())
            yield Store(servers, group)


@contextmanager
def holdfast_in(group: MemoryLimit, options: Options, data: Path) -> Iterator[Servers]:
    flags = [f"--connections-max={options.crowd_requests_max}"] if options.crowd_requests_max else []
    with launchers(replace(options, binary=wrapped(options.binary, group, data)), data, options.crowd_disks or 1, flags=flags) as servers:
        s3.require(servers, "PUT", f"/{BUCKET}")
        rest = f"--rest-endpoint=http://127.0.0.1:{servers.s3_port() + 1}"
        command = [options.binary, "bucket", "set", BUCKET, "--unsigned-writes=on", "--yes", rest]
        subprocess.run(command, env={"HOLDFAST_ADMIN_TOKEN": servers.flag("secret-key")}, check=True, capture_output=True)
        yield servers
        # A worker that the kernel has killed is a result of this benchmark, and not its failure.
        servers.has_killed = group.kills() > 0


@contextmanager
def minio_in(group: MemoryLimit, options: Options, data: Path, mib: int) -> Iterator[Servers]:
    settings = {"MINIO_MEMLIMIT": f"{mib}MiB"}
    if options.crowd_requests_max:
        settings["MINIO_API_REQUESTS_MAX"] = str(options.crowd_requests_max)
    with minio(replace(options, minio=wrapped(str(options.minio), group, data)), data, options.crowd_disks or 1, **settings) as servers:
        s3.require(servers, "PUT", f"/{BUCKET}")
        yield servers


def wrapped(program: str, group: MemoryLimit, data: Path) -> str:
    """The path of a script that becomes the program, inside the group."""
    script = data / "limited"
    script.write_text(f'#!/bin/sh\nexec {shlex.join([*map(str, group.wrapper), program])} "$@"\n')
    script.chmod(0o700)
    return str(script)
