"""Writes a round of data of every kind, and reads every subject of the ledger."""

import base64
import hashlib
import json
import random
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException
from urllib.parse import urlsplit

from damage.ledger import SECRET, key_id, marked
from fixtures.machine import ADMIN_TOKEN
from fixtures.plain_s3 import ROOT_KEY, Answer, exchange, signed

from explorer.ledger import Subject, Unreadable, Write

PLAIN, VERSIONED, LOCKED = map(marked, ("plain", "versioned", "locked"))
# A tiny body lies in a table, a small one in a blob file, and the others in segments. With 4+2 only a large one is coded.
SIZES = {"tiny": 200, "small": 2 << 10, "chunk": 40 << 10, "large": 300 << 10}
INLINE_BYTES_MAX, TRACE_BYTES = 32 << 10, 16
ENCRYPTED = {"x-amz-server-side-encryption": "AES256"}
RETAINED = {"x-amz-object-lock-mode": "GOVERNANCE", "x-amz-object-lock-retain-until-date": "2099-01-01T00:00:00Z"}
VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
LOCKING = b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>"
# A node without a quorum would answer only after 20 s.
WRITE_S_MAX, READ_S_MAX = 4, 10
# A round ends after so many writes without an answer.
FAILURES_MAX = 2
READERS = 8
EXISTS = "exists"


def send(url, method, target, body=b"", headers=None, key=ROOT_KEY, within_s=READ_S_MAX):
    """Signs the request unless `key` is None."""
    host, headers = urlsplit(url).netloc, headers or {}
    headers = signed(method, host, target, key, headers) if key else headers
    try:
        status, answered, content = exchange(host, method, target, body, headers, within_s)
    except (OSError, HTTPException) as error:
        return Answer(0, {"error": type(error).__name__}, b"")
    return Answer(status, {name.lower(): value for name, value in answered.items()}, content)


def state_of(body, headers):
    lock = [headers.get("x-amz-object-lock-mode"), headers.get("x-amz-object-lock-legal-hold") == "ON" and "held"]
    return " ".join(filter(None, [hashlib.md5(body).hexdigest()[:8], *lock]))


def target_of(subject):
    return f"/{subject.bucket}/{subject.name}" + (f"?versionId={subject.version}" if subject.version else "")


class Round:
    """The writes between two steps. Round 0 is flushed into tables before the story begins."""

    def __init__(self, ledger, machine, number):
        self.ledger, self.cluster, self.number = ledger, machine.cluster, number
        self.failure_count, self.writes = 0, []

    def write(self, subject, write, method, target, body=b"", headers=None):
        """Returns the answer to an acknowledged write. A refused one has changed nothing, and is left out of the ledger."""
        if self.failure_count >= FAILURES_MAX:
            return None
        write.began = time.time()
        if subject.kind == "access key":
            headers = {"Authorization": f"Bearer {ADMIN_TOKEN}", "Content-Type": "application/json"}
            answer = send(self.cluster.rest_endpoints[0], method, target, body, headers, None, WRITE_S_MAX)
        else:
            headers = {"content-md5": base64.b64encode(hashlib.md5(body).digest()).decode(), **(headers or {})}
            answer = send(self.cluster.s3_endpoints[0], method, target, body, headers, ROOT_KEY, WRITE_S_MAX)
        write.ended, write.is_acknowledged = time.time(), 200 <= answer.status < 300
        if not 400 <= answer.status < 500:
            self.ledger.note(subject, write)
            self.writes.append((subject, write))
            self.failure_count += not write.is_acknowledged
        return answer if write.is_acknowledged else None

    def put(self, bucket, name, headers=None, size=None):
        subject, headers = Subject("object", marked(name), bucket), headers or {}
        draw = random.Random(f"{name} {self.number} {len(self.writes)}")
        body, trace = draw.randbytes(SIZES[size or name.partition("-")[0]]), draw.randbytes(TRACE_BYTES // 2).hex()
        write = Write(state_of(body, headers), traces={trace.encode()}, has_pieces=len(body) > INLINE_BYTES_MAX)
        if not write.has_pieces and not ENCRYPTED.keys() <= headers.keys():
            write.body_trace = body[len(body) // 2 :][:TRACE_BYTES]
        answer = self.write(subject, write, "PUT", target_of(subject), body, headers | {"x-amz-meta-trace": trace})
        if answer and (version := answer.headers.get("x-amz-version-id")):
            self.ledger.note(subject._replace(version=version), write)

    def delete(self, subject):
        if subject in self.ledger:
            self.write(subject, Write(None), "DELETE", target_of(subject))

    def versions(self, bucket, name):
        return [subject for subject in self.ledger if (subject.bucket, subject.name) == (bucket, marked(name)) and subject.version]

    def hold(self, version):
        write, current = Write(f"{self.ledger.last(version).state} held"), version._replace(version="")
        self.write(version, write, "PUT", f"{target_of(version)}&legal-hold", b"<LegalHold><Status>ON</Status></LegalHold>")
        if self.ledger[version][-1] is write:
            self.ledger.note(current, write)

    def set_bucket(self, name, exists, headers=None):
        write = Write(EXISTS, traces={name[-12:].encode()}) if exists else Write(None)
        self.write(Subject("bucket", name), write, "PUT" if exists else "DELETE", f"/{name}", headers=headers)

    def set_access_key(self, name, exists):
        subject = Subject("access key", key_id(name))
        if exists:
            body = json.dumps({"name": name, "rights": ["read"], "access_key_id": subject.name, "secret_access_key": SECRET}).encode()
            self.write(subject, Write(EXISTS, traces={subject.name[-12:].encode()}), "POST", "/v1/keys", body)
        else:
            self.write(subject, Write(None), "DELETE", f"/v1/keys/{subject.name}")

    def write_first(self):
        self.set_bucket(PLAIN, True)
        self.set_bucket(VERSIONED, True)
        assert send(self.cluster.s3_endpoints[0], "PUT", f"/{VERSIONED}?versioning", VERSIONING).status == 200
        self.set_bucket(LOCKED, True, {"x-amz-bucket-object-lock-enabled": "true"})
        for name in ("small-first", "small-second", "small-third", "large-first", "chunk-first"):
            self.put(PLAIN, name)

    def write_new(self):
        now, is_even = self.number, self.number % 2 == 0
        self.put(PLAIN, f"small-{now}-kept")
        self.put(PLAIN, f"{'large' if is_even else 'chunk'}-{now}-kept")
        self.put(PLAIN, f"{'tiny' if is_even else 'chunk'}-{now}-overwritten")
        self.put(PLAIN, f"{'chunk' if is_even else 'small'}-{now}-deleted")
        self.put(PLAIN, f"{'small' if is_even else 'chunk'}-{now}-encrypted", ENCRYPTED)
        for _ in range(2):
            self.put(VERSIONED, f"small-{now}-versions")
        self.put(LOCKED, f"small-{now}-locked", RETAINED)
        self.set_bucket(marked(f"bucket-{now}"), True)
        if is_even:
            self.put(marked(f"bucket-{now}"), f"tiny-{now}-alone")
        self.set_access_key(f"key{now}", True)

    def change_earlier(self):
        before, was_even = self.number - 1, self.number % 2 == 1
        self.put(PLAIN, f"{'tiny' if was_even else 'chunk'}-{before}-overwritten", size="small")
        self.delete(Subject("object", marked(f"{'chunk' if was_even else 'small'}-{before}-deleted"), PLAIN))
        if was_even:
            self.delete(Subject("object", marked(f"small-{before}-versions"), VERSIONED))
            for version in self.versions(LOCKED, f"small-{before}-locked"):
                self.hold(version)
            self.set_access_key(f"key{before}", False)
        else:
            for version in self.versions(VERSIONED, f"small-{before}-versions")[:-1]:
                self.delete(version)
            self.set_bucket(marked(f"bucket-{before}"), False)

    def run(self):
        if self.number == 0:
            self.write_first()
        self.write_new()
        if self.number > 0:
            self.change_earlier()
        return self.writes


def read(url, subject):
    if subject.kind == "access key":
        answer = send(url, "GET", f"/{PLAIN}/absent", key=(subject.name, SECRET))
    elif subject.kind == "bucket":
        answer = send(url, "HEAD", f"/{subject.name}")
    else:
        answer = send(url, "GET", target_of(subject))
    # An object whose key was given up still exists.
    if answer.status == 0 or answer.status >= 500 or answer.code == "KMS.NotFoundException":
        return Unreadable(answer.status)
    if subject.kind == "access key":
        return None if answer.code == "InvalidAccessKeyId" else EXISTS
    if answer.status != 200:
        return None
    return EXISTS if subject.kind == "bucket" else state_of(answer.body, answer.headers)


def read_all(machine, subjects):
    with ThreadPoolExecutor(READERS) as pool:
        return dict(zip(subjects, pool.map(lambda subject: read(machine.cluster.s3_endpoints[0], subject), subjects), strict=True))
