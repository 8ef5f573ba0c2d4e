"""An archive as its operator sees it: by the commands `backup` and `restore`, and as files."""

import hashlib
import json
import time
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path

from fixtures.cluster import until
from fixtures.comparison import inventory
from fixtures.contents import put
from fixtures.site import Site


@dataclass
class Archive:
    """`site` is the cluster that is backed up. `place` is a directory or a URL."""

    site: Site
    place: Path | str
    key_file: str = "backup-key"
    environment: dict = field(default_factory=dict)

    def in_store(self, store, url=None):
        """An archive with the same key in a new bucket. The URL is that of a proxy, if one is given."""
        store.s3().create_bucket(Bucket="safe")
        key = {"HOLDFAST_ARCHIVE_ACCESS_KEY_ID": store.access_key, "HOLDFAST_ARCHIVE_SECRET_ACCESS_KEY": store.secret_key}
        return replace(self, place=f"{url or store.url}/safe/nightly", environment=key)

    def command(self, verb, *arguments):
        return [*(["backup"] if verb != "restore" else []), verb, self.place, "--key-file", self.key_file, *arguments]

    def run(self, verb, *arguments, at=None, status=0):
        """Runs a command against the cluster `at`, and returns the finished process."""
        done = (at or self.site).holdfast(*self.command(verb, *arguments), check=False, **self.environment)
        assert done.returncode == status, f"{verb} ended with {done.returncode}: {done.stdout}{done.stderr}"
        return done

    def said(self, verb, *arguments, **options):
        done = self.run(verb, *arguments, **options)
        return done.stdout + done.stderr

    def in_background(self, verb, *arguments, at=None):
        return (at or self.site).in_background(*self.command(verb, *arguments), **self.environment)

    def create(self, *arguments, status=0):
        backup = json.loads(self.run("create", "--json", *arguments, status=status).stdout.splitlines()[-1])
        assert backup["is_whole"] == (status == 0) == (not backup["gaps"]), backup
        return backup

    def backups(self):
        listed = map(json.loads, self.run("list", "--json").stdout.splitlines())
        return sorted(listed, key=lambda backup: backup["began_ms"])

    def ids(self):
        return [backup["id"] for backup in self.backups()]

    def restore(self, site, *arguments):
        return self.said("restore", "--yes", *arguments, at=site)

    def files(self, folder=""):
        """The files of an archive in a directory, the longest first."""
        return sorted((path for path in (self.place / folder).rglob("*") if path.is_file()), key=lambda path: -path.stat().st_size)

    def hashes(self):
        return {path: hashlib.sha256(path.read_bytes()).hexdigest() for path in self.files()}

    def stored_bytes(self):
        return sum(path.stat().st_size for path in self.files())


def flip_a_bit(path):
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 1
    path.write_bytes(content)


def cut(path):
    path.write_bytes(path.read_bytes()[:-1])


@contextmanager
def damaged(path, damage):
    intact = path.read_bytes()
    damage(path)
    yield
    path.write_bytes(intact)


def bucket_names(s3):
    return [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]]


def inventories(s3, *buckets):
    return {bucket: inventory(s3, bucket) for bucket in buckets}


def photos(site, keys=("a", "b", "c"), size=300):
    s3 = site.s3()
    s3.create_bucket(Bucket="photos")
    for key in keys:
        put(s3, "photos", key, size)
    return s3


def end_second():
    """Ends the present second, and returns it as commands take a time. Such a time includes its whole second."""
    second = int(time.time())
    until(lambda: time.time() >= second + 1)
    return datetime.fromtimestamp(second, UTC).strftime("%Y-%m-%d %H:%M:%S")
