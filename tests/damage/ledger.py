"""What clients were told, and whether a cluster still says the same.

The ledger writes a history in which every kind of lost row shows: objects in rows, in blobs and in segments, overwrites, deletions,
versions, won conditions, and buckets and access keys that were created or deleted. A *subject* is the name of an object, a bucket or an
access key. Each ends in a random mark, by which `intact.py` finds it in a file.

An answer is right, a *failure* (5xx or a broken connection), or a *lie* (anything else).
"""

import hashlib
import random
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import cache, partial

from fixtures.plain_s3 import ask

MARK_LENGTH = 12
# A small body lies in a table, a medium one in a blob file, and the others in segments. With 4+2 only a large one is coded.
SIZES = {"small": 200, "medium": 20 << 10, "chunk": 40 << 10, "large": 300 << 10}
# Bodies of up to 32 KiB pass through the journal.
FILLER = random.Random(0).randbytes(31 << 10)
# Each thread writes its own key, because concurrent puts of one key may get 503 if they take over a second (rule D7).
FILLER_NAMES = [f"filler-{writer}" for writer in range(4)]
SECOND_WINNER = b"the second winner"
SECRET = "a-secret-of-forty-characters-0123456789a"
# Requests that wait for an absent member wait side by side.
READERS = 12


def marked(name):
    return f"{name}-{hashlib.sha256(name.encode()).hexdigest()[:MARK_LENGTH]}"


def key_id(name):
    return marked(name).replace("-", "").upper()


PLAIN, VERSIONED = marked("plain"), marked("versioned")


@cache
def body_of(key, generation):
    """The body of a key in one generation, or None for a key without an object. The key's prefix selects the size."""
    return None if generation is None else random.Random(f"{key} {generation}").randbytes(SIZES.get(key.partition("-")[0], SIZES["small"]))


@dataclass
class Verdict:
    """What was wrong, by subject. A listing that fails is a subject of its own."""

    lies: dict = field(default_factory=dict)
    failures: dict = field(default_factory=dict)
    # The subjects of those lies that are no former state either: bytes or an ETag that nobody wrote.
    invented: set = field(default_factory=set)

    def note(self, subject, request, answer):
        """Notes an answer that is not the right one."""
        wrong = self.failures if answer.status == 0 or answer.status >= 500 else self.lies
        wrong.setdefault(subject, f"{request}: {answer}" + (", with other bytes" if answer.status == 200 and request == "get" else ""))


class Ledger:
    def __init__(self):
        # For each key of PLAIN, the generations that it may have: one, or more after a write whose outcome is unknown.
        self.objects = {}
        # For each key of either bucket, all generations that it has ever had.
        self.history = {}
        # For each key of VERSIONED, the ids and generations of its versions, oldest first. A delete marker has no generation.
        self.versions = {}
        # Whether each bucket and access key exists.
        self.buckets, self.access_keys = {}, {}
        self.won = []
        # For each subject, the Unix times before and after each of its writes.
        self.written = {}
        self.generation, self.machine = 0, None
        # The writes that have failed. While this is None, none may.
        self.failed_writes = None

    def write(self, subject, method, target, body=b"", headers=None):
        began = time.time()
        answer = ask(self.machine.cluster.s3_endpoints[0], method, target, body, headers)
        self.written.setdefault(subject, []).append((began, time.time()))
        if answer.status not in (200, 204):
            assert self.failed_writes is not None and (answer.status == 0 or answer.status >= 500), f"{method} {target}: {answer}"
            self.failed_writes.append((subject, answer))
        return answer

    def change(self, name, generation, headers=None):
        key = marked(name)
        self.history.setdefault(key, set()).add(generation)
        answer = self.write(key, "DELETE" if generation is None else "PUT", f"/{PLAIN}/{key}", body_of(key, generation) or b"", headers)
        self.objects[key] = {generation} | (set() if answer.status in (200, 204) else self.objects.get(key, {None}))

    def put(self, *names, headers=None):
        for name in names:
            self.generation += 1
            self.change(name, self.generation, headers)

    def delete(self, *names):
        for name in names:
            self.change(name, None)

    def win(self, name):
        self.put(name, headers={"if-none-match": "*"})
        self.won.append(marked(name))

    def add_version(self, name, is_marker=False):
        self.generation += 1
        key, generation = marked(name), None if is_marker else self.generation
        self.history.setdefault(key, set()).add(generation)
        answer = self.write(key, "DELETE" if is_marker else "PUT", f"/{VERSIONED}/{key}", body_of(key, generation) or b"")
        self.versions.setdefault(key, []).append((answer.headers["x-amz-version-id"], generation))

    def remove_oldest_version(self, name):
        key = marked(name)
        self.write(key, "DELETE", f"/{VERSIONED}/{key}?versionId={self.versions[key].pop(0)[0]}")

    def set_bucket(self, bucket, exists):
        self.write(bucket, "PUT" if exists else "DELETE", f"/{bucket}")
        self.buckets[bucket] = exists

    def set_access_key(self, name, exists):
        began, key = time.time(), key_id(name)
        if exists:
            self.machine.rest("POST", "/v1/keys", {"name": name, "rights": ["read"], "access_key_id": key, "secret_access_key": SECRET})
        else:
            with self.machine.request("DELETE", f"/v1/keys/{key}") as answer:
                assert answer.status < 300, answer.read()
        self.written.setdefault(key, []).append((began, time.time()))
        self.access_keys[key] = exists

    def write_round(self, now, before=None):
        """Writes subjects of each kind, and overwrites and deletes some of the round before."""
        self.put(*(f"{size}-{now}-{fate}" for size in SIZES for fate in ("kept", "overwritten", "deleted")))
        self.win(f"won-{now}")
        self.set_bucket(marked(f"bucket-{now}"), True)
        self.set_access_key(f"revoked{now}", True)
        for name in (f"small-{now}-versions", f"small-{now}-versions", f"chunk-{now}-versions"):
            self.add_version(name)
        if before:
            self.put(*(f"{size}-{before}-overwritten" for size in SIZES))
            self.delete(*(f"{size}-{before}-deleted" for size in SIZES))
            self.set_bucket(marked(f"bucket-{before}"), False)
            self.set_access_key(f"revoked{before}", False)
            self.remove_oldest_version(f"small-{before}-versions")
            self.add_version(f"chunk-{before}-versions", is_marker=True)

    def create_buckets(self):
        self.set_bucket(PLAIN, True)
        self.create_versioned_bucket()

    def create_versioned_bucket(self):
        self.set_bucket(VERSIONED, True)
        enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
        self.write(VERSIONED, "PUT", f"/{VERSIONED}?versioning", enabled)

    def write_filler(self, count):
        """Fills the journal by overwriting a few keys, and deletes them."""

        def overwrite(key):
            for _ in range(count // len(FILLER_NAMES)):
                self.write(key, "PUT", f"/{PLAIN}/{key}", FILLER)

        with ThreadPoolExecutor(len(FILLER_NAMES)) as pool:
            list(pool.map(overwrite, map(marked, FILLER_NAMES)))
        self.delete(*FILLER_NAMES)

    def subjects(self):
        return {*self.objects, *self.versions, *self.buckets, *self.access_keys}

    def is_deleted(self, subject):
        has_marker = subject in self.versions and self.versions[subject][-1][1] is None
        return has_marker or self.objects.get(subject) == {None} or False in (self.buckets.get(subject), self.access_keys.get(subject))

    def check(self, endpoint, retries_broken=False, only=None):
        """Asks about every subject, or `only` some. `retries_broken` is for a fault that may end a worker with its connections."""
        verdict = Verdict()

        def asking(*arguments, **options):
            answer = ask(endpoint, *arguments, **options)
            return ask(endpoint, *arguments, **options) if retries_broken and answer.status == 0 and not answer.body else answer

        checks = [(key, partial(self.check_get, key, f"/{PLAIN}/{key}", allowed)) for key, allowed in self.objects.items()]
        for key, versions in self.versions.items():
            checks.append((key, partial(self.check_get, key, f"/{VERSIONED}/{key}", {versions[-1][1]})))
            stored = [(f"/{VERSIONED}/{key}?versionId={version}", {generation}) for version, generation in versions if generation]
            checks += [(key, partial(self.check_get, key, *version)) for version in stored]
        checks += [(key, partial(self.check_condition, key)) for key in self.won]
        checks += [(key, partial(self.check_access_key, key)) for key in self.access_keys]
        checks += [("the objects", self.check_objects), ("the versions", self.check_versions), ("the buckets", self.check_buckets)]
        with ThreadPoolExecutor(READERS) as pool:
            list(pool.map(lambda check: check(asking, verdict), [check for subject, check in checks if only is None or subject in only]))
        return verdict

    def former_bodies(self, key):
        bodies = [body_of(key, generation) for generation in self.history.get(key, ()) if generation]
        return bodies + [SECOND_WINNER] * (key in self.won) + [FILLER] * (key in map(marked, FILLER_NAMES))

    def check_get(self, key, target, allowed, asking, verdict):
        answer, bodies = asking("GET", target), [body_of(key, generation) for generation in allowed]
        if answer.status in (0, 200) and not any(body.startswith(answer.body) for body in self.former_bodies(key)):
            verdict.invented.add(key)
        if answer.status == 0 and answer.body and not any(body and body.startswith(answer.body) for body in bodies):
            verdict.lies[key] = "get: other bytes, before the connection broke"
        elif not (answer.status == 200 and answer.body in bodies or answer.code == "NoSuchKey" and None in bodies):
            verdict.note(key, "get", answer)

    def check_condition(self, key, asking, verdict):
        answer = asking("PUT", f"/{PLAIN}/{key}", SECOND_WINNER, {"if-none-match": "*"})
        if answer.status != 412:
            verdict.note(key, "a second put with If-None-Match", answer)

    def check_access_key(self, key, asking, verdict):
        answer = asking("GET", f"/{PLAIN}/{marked('absent')}", key=(key, SECRET))
        is_accepted = answer.status == 404
        if not (is_accepted if self.access_keys[key] else answer.code == "InvalidAccessKeyId"):
            verdict.note(key, f"a get with the {'valid' if self.access_keys[key] else 'deleted'} access key", answer)

    def listing(self, subject, bucket, query, asking, verdict):
        answer = asking("GET", f"/{bucket}{query}")
        if answer.status != 200:
            verdict.note(bucket if answer.code == "NoSuchBucket" else subject, "listing", answer)
        return answer if answer.status == 200 else None

    def check_objects(self, asking, verdict):
        if answer := self.listing("the objects", PLAIN, "?list-type=2", asking, verdict):
            listed = {entry["Key"]: entry["ETag"].strip('"') for entry in answer.elements("Contents")}
            for key in {*listed, *self.objects}:
                etags = [generation and hashlib.md5(body_of(key, generation)).hexdigest() for generation in self.objects.get(key, {None})]
                if listed.get(key) not in etags:
                    verdict.lies.setdefault(key, f"the listing has the ETag {listed.get(key)}, not {etags}")
                    if key in listed and listed[key] not in (hashlib.md5(body).hexdigest() for body in self.former_bodies(key)):
                        verdict.invented.add(key)

    def check_versions(self, asking, verdict):
        if answer := self.listing("the versions", VERSIONED, "?versions", asking, verdict):
            entries = [(entry, name == "DeleteMarker") for name in ("Version", "DeleteMarker") for entry in answer.elements(name)]
            listed = {(entry["Key"], entry["VersionId"], is_marker, entry["IsLatest"] == "true") for entry, is_marker in entries}
            stored = {
                (key, version, generation is None, version == versions[-1][0])
                for key, versions in self.versions.items()
                for version, generation in versions
            }
            for key, version, *_ in listed ^ stored:
                verdict.lies.setdefault(key, f"the listing of versions is wrong about {version}")

    def check_buckets(self, asking, verdict):
        if answer := self.listing("the buckets", "", "", asking, verdict):
            listed = {entry["Name"] for entry in answer.elements("Bucket")}
            for bucket in listed ^ {bucket for bucket, exists in self.buckets.items() if exists}:
                verdict.lies.setdefault(bucket, "the list of buckets " + ("has it" if bucket in listed else "lacks it"))
