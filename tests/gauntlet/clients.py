"""The clients. Each draws operations on keys of its own, tells the oracle their outcomes, and has it judge every answer."""

import json
import random
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count

from gauntlet.oracle import ANY, EXPIRING_TAG, Version, Violation, by_id, current, replaced
from gauntlet.s3 import CUSTOMER_SUFFIX, Unknown, customer_headers, digest, headers_of, timestamp

BUCKETS = ("plain", "strict", "versioned", "locked", "imported")
WITH_VERSIONS = ("versioned", "locked", "imported")
WITH_LIFECYCLE = ("plain", "versioned")
LIMITED_BUCKET, QUOTA_BYTES = "limited", 50_000
# The sizes cover each way to store a body: inline, in a shared file, as a replicated chunk, and as erasure-coded fragments.
SIZES = (0, 300, 300, 5_000, 5_000, 40_000, 200_001, 270_000)
PART_BYTES_MIN = 5 << 20
KEYS_PER_BUCKET, VERSIONS_MAX = 3, 4
# Nobody can lift a compliance lock, so it must end before the run deletes everything.
COMPLIANCE_S, GOVERNANCE_S = 30, 7 * 86_400
# Every write of a key with this suffix has a condition, as docs/use/consistency.md demands of programs that rely on conditions.
CONDITIONAL_SUFFIX = ".conditional"
CONDITIONAL_ATTEMPTS = 3
WEIGHTS = {
    **{"put": 12, "delete": 4, "copy": 3, "move": 2, "upload": 3, "abort_upload": 1, "remove_version": 8},
    **{"set_tag": 3, "expire": 1, "set_hold": 2, "retain": 1, "remove_locked": 2, "exceed_quota": 1, "delete_bucket": 1},
    **{"conditional_put": 4, "conditional_delete": 2, "unmet_condition": 2, "race": 1},
    **{"get": 12, "get_version": 4, "get_tag": 3, "list_versions": 2, "list_objects": 2},
}


class Inapplicable(Exception):
    """No key is in a state for this operation."""


@contextmanager
def writing(key, state, may_rank_low=False):
    """Tells the oracle the outcome of the enclosed request. `state` is the key's state if the request takes effect."""
    try:
        yield
    except Unknown:
        if may_rank_low and key.has_versions and not key.name.endswith(CONDITIONAL_SUFFIX):
            key.doubt(*key.with_lower_rank(state[-1]))
        key.doubt(state)
        raise
    key.acknowledge(state)


def without_tag(version):
    return version and version._replace(tag=None)


def is_locked(version, at_s):
    return version.is_held or bool(version.retention and version.retention[1] > at_s)


class Client:
    def __init__(self, name, seed, store, oracle, buckets):
        self.name, self.store, self.oracle, self.buckets = name, store, oracle, buckets
        self.random, self.numbers, self.keys = random.Random(f"{seed}/{name}"), count(), []
        self.scratch_bucket = self.new_name()

    def step(self, excluded=()):
        tally, kinds = self.store.tally, [kind for kind in WEIGHTS if kind not in excluded]
        [kind] = self.random.choices(kinds, [WEIGHTS[kind] for kind in kinds])
        try:
            getattr(self, kind)()
            tally.count(tally.acknowledged, kind)
        except Unknown:
            tally.count(tally.unknown, kind)
        except Inapplicable:
            self.step({*excluded, kind})

    def new_name(self):
        return f"{self.name}-{next(self.numbers):05}"

    def new_key(self, bucket, suffix=""):
        self.keys.append(self.oracle.new_key(bucket, self.new_name() + suffix, bucket in WITH_VERSIONS))
        return self.keys[-1]

    def choose(self, candidates):
        if not candidates:
            raise Inapplicable
        return self.random.choice(candidates)

    def writable(self, buckets=None):
        return [key for key in self.keys if not key.is_retired and key.bucket in (buckets or self.buckets)]

    def target(self, is_conditional=False):
        """Chooses the key for a new version from a small set, so that most writes are overwrites."""
        bucket = self.random.choice(self.buckets)
        keys = [key for key in self.writable([bucket]) if key.name.endswith(CONDITIONAL_SUFFIX) == is_conditional]
        keys = [key for key in keys if len(key.state) < VERSIONS_MAX]
        if is_conditional:
            return keys[0] if keys else self.new_key(bucket, CONDITIONAL_SUFFIX)
        if len(keys) < KEYS_PER_BUCKET:
            return self.new_key(bucket, self.random.choice(["", "", "", CUSTOMER_SUFFIX]))
        return self.random.choice(keys)

    def stored_object(self, *suffixes):
        keys = [key for key in self.writable() if current(key.state)]
        key = self.choose([key for key in keys if "".join(key.name.partition(".")[1:]) in suffixes])
        return key, current(key.state)

    def stored_version(self, buckets=None, condition=lambda version: version.digest):
        keys = [key for key in self.writable(buckets) if not key.name.endswith(CONDITIONAL_SUFFIX)]
        return self.choose([(key, one) for key in keys for one in key.state if one.id is not ANY and condition(one)])

    def body(self):
        return self.random.randbytes(self.random.choice(SIZES))

    def new_version(self, key, body_digest):
        draw, name = self.random.choice, self.new_name()
        encryption = "customer" if customer_headers(key) else draw([None, None, "AES256", "aws:kms"])
        version = Version(digest=body_digest, metadata=name, encryption=encryption, tag=draw([None, name]))
        if key.bucket != "locked":
            return version
        now_s = int(time.time())
        retention = draw([None, None, ("GOVERNANCE", now_s + GOVERNANCE_S), ("COMPLIANCE", now_s + COMPLIANCE_S)])
        return version._replace(is_held=draw([False, False, True]), retention=retention)

    def create(self, key, version, request):
        with writing(key, key.after_put(version), may_rank_low=self.store.has_early_ticks()):
            reply = request()
        etag = reply.headers["etag"] or reply.xml().findtext("ETag")
        # A slow copy or completion sends its headers before the version id is known.
        version_id = reply.headers.get("x-amz-version-id", key.state[-1].id)
        key.acknowledge((*key.state[:-1], version._replace(id=version_id, etag=etag)))

    def hide(self, key, request):
        with writing(key, key.after_delete(), may_rank_low=self.store.has_early_ticks()):
            reply = request()
        if key.has_versions:
            key.acknowledge((*key.state[:-1], key.state[-1]._replace(id=reply.version_id())))

    def put(self):
        key, body = self.target(), self.body()
        version = self.new_version(key, digest(body))
        self.create(key, version, lambda: self.store.send("PUT", key, body, headers_of(version)))

    def delete(self):
        key, _ = self.stored_object("", CUSTOMER_SUFFIX)
        self.hide(key, lambda: self.store.send("DELETE", key))

    def copy(self):
        (source, original), key = self.stored_object("", CONDITIONAL_SUFFIX), self.target()
        version = self.new_version(key, original.digest)
        headers = {"x-amz-copy-source": str(source), "x-amz-metadata-directive": "REPLACE", "x-amz-tagging-directive": "REPLACE"}
        try:
            self.create(key, version, lambda: self.store.send("PUT", key, headers=headers | headers_of(version)))
        except Unknown:
            # The copy may still be running, so a later write to its source could change what it copies.
            source.doubt()
            raise

    def move(self):
        """S3 has no move, so this one request goes to REST."""
        source, original = self.stored_object("")
        target = self.new_key(self.random.choice(self.buckets))
        moved = original._replace(id=ANY, etag=ANY, is_held=False, retention=None)
        request = json.dumps({"objects": [{"key": source.name, "to_key": target.name}], "to_bucket": target.bucket})
        self.oracle.doubtful_moves.append((source, target))
        with writing(source, source.after_delete()), writing(target, target.after_put(moved)):
            answer = json.loads(self.store.send("POST", f"v1/buckets/{source.bucket}/move", request, is_rest=True).body)
            self.store.tally.record(f"the move of {source} to {target}: {answer}")
            for failure in answer["failures"]:
                is_wrong = failure["problem"]["error"] in ("no_such_key", "target_exists", "source_changed")
                raise (Violation if is_wrong else Unknown)(f"{source}: its move to {target} fails with {failure}")
        self.oracle.doubtful_moves.remove((source, target))

    def upload(self, is_large=False):
        """Some uploads replace their last part. Few have two parts, because the first must then be large."""
        key, parts = self.target(), [(2, self.body()) for _ in range(self.random.choice([1, 1, 2]))]
        if is_large or self.random.random() < 0.05:
            parts.insert(0, (1, self.random.randbytes(PART_BYTES_MIN)))
        version = self.new_version(key, digest(b"".join(dict(parts).values())))
        upload, document = self.store.begin_upload(key, headers_of(version), parts)
        self.create(key, version, lambda: self.store.send("POST", key, document, customer_headers(key), uploadId=upload))

    def abort_upload(self):
        key = self.target()
        upload, _ = self.store.begin_upload(key, customer_headers(key), [(1, self.body())])
        self.store.send("DELETE", key, uploadId=upload)

    def remove_version(self):
        buckets = [bucket for bucket in self.buckets if bucket in WITH_VERSIONS]
        key, version = self.stored_version(buckets, lambda version: not is_locked(version, time.time() - 1))
        with writing(key, replaced(key.state, version)):
            self.store.send("DELETE", key, versionId=version.id)

    def remove_locked(self):
        key, version = self.stored_version(["locked"], lambda version: is_locked(version, time.time() + COMPLIANCE_S / 2))
        # A delayed request may arrive after a compliance lock has expired, and then removes the version.
        late = key.state if is_locked(version, time.time() + COMPLIANCE_S) else replaced(key.state, version)
        try:
            self.store.send("DELETE", key, ok=(403,), versionId=version.id)
        except Unknown:
            key.doubt(late)
            raise

    def write_tag(self, key, version, tag):
        with writing(key, replaced(key.state, version, version._replace(tag=tag))):
            self.store.set_tag(key, tag, versionId=version.id if key.has_versions else None)

    def set_tag(self):
        self.write_tag(*self.stored_version(), self.new_name())

    def expire(self):
        key, version = self.stored_version(WITH_LIFECYCLE)
        try:
            self.write_tag(key, version, EXPIRING_TAG)
        except Unknown:
            key.expire(version._replace(tag=EXPIRING_TAG))
            raise
        key.expire(version._replace(tag=EXPIRING_TAG))

    def set_hold(self):
        key, version = self.stored_version(["locked"])
        with writing(key, replaced(key.state, version, version._replace(is_held=not version.is_held))):
            self.store.set_hold(key, version.id, not version.is_held)

    def retain(self):
        key, version = self.stored_version(["locked"], lambda version: version.digest and "COMPLIANCE" not in (version.retention or ()))
        until_s = int(time.time()) + GOVERNANCE_S
        document = f"<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>{timestamp(until_s)}</RetainUntilDate></Retention>"
        with writing(key, replaced(key.state, version, version._replace(retention=("GOVERNANCE", until_s)))):
            self.store.send("PUT", key, document, retention="", versionId=version.id)

    def send_conditional(self, method, key, body, headers, **options):
        """Retries under one request id, through any node. The write must happen at most once (rule C8)."""
        headers = {"amz-sdk-invocation-id": str(uuid.uuid4()), **headers}
        began = time.monotonic()
        for _ in range(CONDITIONAL_ATTEMPTS - 1):
            try:
                return self.store.send(method, key, body, headers, **options)
            except Unknown:
                # A later attempt could be refused because its retention lies in the past.
                if "COMPLIANCE" in headers.values() and time.monotonic() - began > COMPLIANCE_S / 3:
                    raise
        return self.store.send(method, key, body, headers, **options)

    def conditional_put(self):
        key, body = self.target(is_conditional=True), self.body()
        old, version = current(key.state), self.new_version(key, digest(body))
        condition = {"if-match": old.etag} if old else {"if-none-match": "*"}
        self.create(key, version, lambda: self.send_conditional("PUT", key, body, condition | headers_of(version)))

    def conditional_delete(self):
        key, old = self.stored_object(CONDITIONAL_SUFFIX)
        self.hide(key, lambda: self.send_conditional("DELETE", key, b"", {"if-match": old.etag}))

    def unmet_condition(self):
        key, _ = self.stored_object(CONDITIONAL_SUFFIX)
        condition = self.random.choice([{"if-none-match": "*"}, {"if-match": f'"{"0" * 32}"'}])
        with writing(key, key.state):
            self.store.send("PUT", key, self.body(), condition, ok=(412,))

    def race(self):
        key = self.new_key(self.random.choice(self.buckets), CONDITIONAL_SUFFIX)
        bodies = [self.body() for _ in range(3)]
        versions = [self.new_version(key, digest(body)) for body in bodies]

        def compete(body, version):
            with suppress(Unknown):
                return self.send_conditional("PUT", key, body, {"if-none-match": "*", **headers_of(version)}, ok=(200, 412)).status

        with ThreadPoolExecutor() as pool:
            statuses = list(pool.map(compete, bodies, versions))
        if statuses.count(200) > 1 or set(statuses) == {412}:
            raise Violation(f"{key}: a race is answered with {statuses}")
        if 200 not in statuses:
            key.doubt(*(key.after_put(version) for version, status in zip(versions, statuses, strict=True) if not status))
            raise Unknown
        key.acknowledge(key.after_put(versions[statuses.index(200)]))
        key.doubt()

    def exceed_quota(self):
        """During faults a server may not know the bucket's usage, so only an object larger than the quota must always be refused."""
        key = f"{LIMITED_BUCKET}/{self.name}"
        self.store.send("PUT", key, b"fits")
        self.store.send("PUT", key, bytes(QUOTA_BYTES + 1), ok=(403,))

    def delete_bucket(self):
        """Creates, fills, empties and deletes a bucket. Its name is reused, unless an outcome was unknown."""
        bucket, self.scratch_bucket = self.scratch_bucket, self.new_name()
        send, key = self.store.send, f"{bucket}/{self.new_name()}"
        self.oracle.deleted_buckets.discard(bucket)
        send("PUT", bucket)
        if found := self.store.versions(bucket):
            raise Violation(f"the new bucket {bucket} has {found}")
        send("PUT", key, self.body())
        send("DELETE", bucket, ok=(409,))
        self.store.begin_upload(key, {}, [(1, self.body())])
        send("DELETE", key)
        send("DELETE", bucket)
        self.oracle.deleted_buckets.add(bucket)
        self.scratch_bucket = bucket

    def readable(self):
        return self.choose([key for key in self.keys if key.bucket in self.buckets])

    def readable_version(self):
        key = self.readable()
        return key, self.choose([version.id for version in key.state if version.digest and version.id is not ANY])

    def get(self):
        key = self.readable()
        key.check("a get", self.store.get(key), lambda state: without_tag(current(state)))

    def get_version(self):
        key, version_id = self.readable_version()
        key.check(f"a get of {version_id}", self.store.get(key, version_id), lambda state: without_tag(by_id(state, version_id)))

    def get_tag(self):
        key, version_id = self.readable_version()
        key.check(f"the tag of {version_id}", self.store.tag(key, version_id), lambda state: getattr(by_id(state, version_id), "tag", None))

    def list_versions(self):
        bucket = self.random.choice(self.buckets)
        found = self.store.versions(bucket, f"{self.name}-")
        for key in self.keys:
            if key.bucket == bucket:
                key.check("a listing of versions", found.get(key.name, []), lambda state: [(one.id, one.etag) for one in state])

    def list_objects(self):
        bucket = self.random.choice(self.buckets)
        page = self.store.send("GET", bucket, prefix=f"{self.name}-", **{"list-type": 2}).xml()
        found = {entry.findtext("Key"): [entry.findtext("ETag")] for entry in page.iter("Contents")}
        for key in self.keys:
            if key.bucket == bucket and (page.findtext("IsTruncated") != "true" or key.name <= max(found, default="")):
                key.check("a listing", found.get(key.name), lambda state: current(state) and [current(state).etag])
