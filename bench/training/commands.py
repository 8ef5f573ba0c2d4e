"""The client commands that move many objects or bytes. Each process writes a large file of counts, so there are only a few."""

import json
import os
import subprocess
import time
from pathlib import Path

from training.client import Access

FILES = 300
LARGE_BYTES = 24 << 20
REPAIR_RETRIES = 4


class Commands:
    def __init__(self, binary: str, data: Path, root: Access, rest_endpoint: str, token: str) -> None:
        self.binary, self.data, self.root = binary, data, root
        self.environment = {
            "HOME": str(data),
            "HOLDFAST_ENDPOINT": root.endpoint,
            "HOLDFAST_REST_ENDPOINT": rest_endpoint,
            "HOLDFAST_ADMIN_TOKEN": token,
            "AWS_ACCESS_KEY_ID": root.key_id,
            "AWS_SECRET_ACCESS_KEY": root.secret,
        } | ({"AWS_CA_BUNDLE": root.ca_file} if root.ca_file else {})

    def run(self, *words: str) -> bytes:
        ended = subprocess.run([self.binary, *words], env=self.environment, cwd=self.data, capture_output=True, timeout=600)
        if ended.returncode != 0:
            output = (ended.stdout[-2000:] + ended.stderr[-2000:]).decode(errors="replace")
            raise RuntimeError(f"`holdfast {' '.join(words)}` ended with status {ended.returncode}: {output}")
        return ended.stdout

    def create_buckets(self) -> None:
        for bucket, flags in {"plain": [], "versioned": ["--versioning=on"], "encrypted": ["--encrypt", "--quota=1PB"]}.items():
            self.run("mb", f"hf://{bucket}")
            if flags:
                self.run("bucket", "set", bucket, *flags)

    def create_key(self) -> Access:
        """Unlike the root key, this one has a policy that each request must pass."""
        key = json.loads(self.run("key", "create", "application", "--rights=admin", "--json"))
        return self.root._replace(key_id=key["access_key_id"], secret=key["secret_access_key"])

    def repair(self) -> None:
        """A repair fails if a node that has just started still counts as down, so it is tried again."""
        for _ in range(REPAIR_RETRIES):
            try:
                self.run("repair")
                return
            except RuntimeError as error:
                print(f"trying again: {error}", flush=True)
                time.sleep(3)
        self.run("repair")

    def move_files(self) -> None:
        for number in range(FILES):
            file = self.data / f"files/{number % 10}/{number}.txt"
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(os.urandom(number**2))
        (self.data / "files/large").write_bytes(os.urandom(LARGE_BYTES))
        self.run("cp", "-r", "files", "hf://plain/files")
        self.run("sync", "files", "hf://plain/files")
        for file in (self.data / "files/0").iterdir():
            file.unlink()
        for file in (self.data / "files/1").iterdir():
            file.write_bytes(b"changed")
        self.run("sync", "--delete", "files", "hf://plain/files")
        self.run("cp", "-r", "hf://plain/files", "copies")
        self.run("sync", "hf://plain/files", "copies")
        self.run("sync", "hf://plain/files", "hf://versioned/files")
        self.run("ls", "-r", "hf://plain")
        self.run("du", "hf://plain")
        self.run("rm", "-r", "--yes", "hf://plain/files")
