"""The clients beside the recipes. They draw writes to a few keys, so that most are overwrites, and tell the model each answer."""

import random
import threading
import time
from contextlib import contextmanager
from itertools import count

from fixtures.faulty_proxy import proxying
from fixtures.stores import Store as Endpoint

from gauntlet.clients import EXPIRING_TAG, PART_BYTES_MIN
from gauntlet.oracle import ANY, Version
from gauntlet.s3 import CHECKSUM_ALGORITHM, CRC32, crc32, digest, headers_of
from gauntlet.sites import patiently

# The recipes name this bucket and this folder.
BUCKET, FOLDER = "photos", "2026/"
INSIDE = tuple(FOLDER + name for name in ("a.jpg", "b c.jpg", "it's.txt", "notes.txt", "trip/d.jpg", "trip/e+%é.jpg", "trip/f.txt"))
OUTSIDE = ("2025/old.jpg", "2026.txt", "20260/near.jpg")
NAMES = (*INSIDE, *OUTSIDE)
# The sizes cover an inline body, a shared file, and a chunk.
SIZES = (0, 300, 300, 5_000, 40_000, 200_001)
SAME_LENGTH_SHARE, TWO_PARTS_SHARE = 0.6, 0.01
ENCRYPTIONS = ("AES256", "aws:kms")
VERSIONS_MAX = 3
WEIGHTS = {"put": 5, "upload": 2, "delete": 2, "retag": 3}
# A copy on the server reads its source and writes its target within about this time.
RACE_S = 0.03
BESIDE_PAUSE_S = 0.2


class Writer:
    def __init__(self, seed, store, model, is_rival=False):
        self.seed, self.store, self.model = seed, store, model
        # No condition tells two empty bodies apart. A bucket may encrypt during a race, which would change a plain write.
        self.bytes_min, self.encryptions = (1, ENCRYPTIONS) if is_rival else (0, (None, None, *ENCRYPTIONS))
        self.random, self.numbers = random.Random(seed), count()

    def write(self, name, kinds=tuple(WEIGHTS)):
        """Each write draws from a generator of its own, so that its outcome changes no later draw."""
        draws = random.Random(self.random.random())
        [kind] = draws.choices(kinds, [WEIGHTS[kind] for kind in kinds])
        getattr(self, kind)(name, draws)
        self.store.tally.count(self.store.tally.acknowledged, kind)

    def write_some(self, names=NAMES, share=0.6):
        for name in self.random.choices(names, k=round(len(names) * share)):
            self.write(name)

    def retag_some(self):
        for name in self.random.sample(NAMES, len(NAMES) * 2 // 3):
            self.write(name, ("retag",))

    def send(self, method, name, *arguments, **options):
        return patiently(f"a write of {name}", lambda: self.store.send(method, f"{BUCKET}/{name}", *arguments, **options))

    def body(self, name, draws):
        size, written = draws.choice(SIZES), self.model[name].written
        if draws.random() < SAME_LENGTH_SHARE and written:
            size = min(int(written[-1].digest.partition("/")[2]), max(SIZES))
        return draws.randbytes(max(size, self.bytes_min))

    def new_version(self, body, draws, encryptions=None, tags=(None, "keep", EXPIRING_TAG)):
        encryption, tag = draws.choice(encryptions or self.encryptions), draws.choice(tags)
        return Version(digest=digest(body), metadata=f"{self.seed}/{next(self.numbers)}", encryption=encryption, tag=tag)

    def acknowledge(self, name, version, reply):
        # A slow completion sends its headers before the version id is known.
        version = version._replace(id=reply.headers.get("x-amz-version-id", ANY))
        self.model[name] = self.model[name].becoming(version).keeping(*[version] * self.model.has_versions)

    def put(self, name, draws, **choices):
        body = self.body(name, draws)
        version, checksum = self.new_version(body, draws, **choices), draws.choice([{}, {CRC32: crc32(body)}, {CRC32: crc32(body)}])
        self.acknowledge(name, version, self.send("PUT", name, body, headers_of(version) | checksum))

    def upload(self, name, draws):
        bodies = [self.body(name, draws)]
        if draws.random() < TWO_PARTS_SHARE:
            bodies.insert(0, draws.randbytes(PART_BYTES_MIN))
        version = self.new_version(b"".join(bodies), draws)
        headers = headers_of(version) | draws.choice([{}, {CHECKSUM_ALGORITHM: "CRC32"}, {CHECKSUM_ALGORITHM: "CRC32"}])
        upload, document = patiently("an upload", lambda: self.store.begin_upload(f"{BUCKET}/{name}", headers, enumerate(bodies, 1)))
        self.acknowledge(name, version, self.send("POST", name, document, uploadId=upload))

    def delete(self, name, _):
        self.send("DELETE", name)
        self.model[name] = self.model[name].becoming(None)

    def retag(self, name, _):
        """Exchanges the tag that the lifecycle rule selects, and the one that it does not."""
        history = self.model[name]
        if old := next(filter(None, history.currents), None):
            tag = "keep" if old.tag == EXPIRING_TAG else EXPIRING_TAG
            # A rule may have taken the object, which the model then allows already.
            patiently("a tag", lambda: self.store.set_tag(f"{BUCKET}/{name}", tag, ok=(200, 404, 405)))
            self.model[name] = history.becoming(*(version and version._replace(tag=tag) for version in history.currents))

    def listed(self):
        return patiently("a listing", lambda: self.store.versions(BUCKET))

    def undelete_some(self, site):
        """Only a version that no rule may remove meanwhile is brought back."""
        for name, versions in self.listed().items():
            objects, history = [version_id for version_id, etag in versions if etag], self.model[name]
            hidden = [one for one in history.kept if one.id is not ANY and [one.id] == objects[-1:] and history.currents == (None,)]
            if hidden and random.Random(f"{self.seed}/{name}/{len(versions)}").random() < 0.5:
                site.command("undelete", f"hf://{BUCKET}/{name}")
                tags = [version.tag for version in history.written if version.metadata == hidden[0].metadata]
                self.model[name] = history.becoming(*(hidden[0]._replace(tag=tag) for tag in tags))
                site.tally.count(site.tally.acknowledged, "undelete")

    def remove_old_versions(self):
        """This bounds the cost of a judgement, which reads every version."""
        for name, versions in self.listed().items():
            newest_object = [version_id for version_id, etag in versions if etag][-1:]
            removed = [version_id for version_id, _ in versions[:-VERSIONS_MAX] if [version_id] != newest_object]
            for version_id in removed:
                self.send("DELETE", name, versionId=version_id)
            self.model[name] = self.model[name].without(lambda version, removed=removed: version.id in removed)

    @contextmanager
    def beside(self, names):
        """Writes to these keys while the block runs."""

        def work():
            with self.store.tally.catching():
                for name in self.random.choices(names, k=2 * len(names)):
                    time.sleep(BESIDE_PAUSE_S)
                    self.write(name)

        thread = threading.Thread(target=work, daemon=True)
        thread.start()
        try:
            yield
        finally:
            thread.join()

    @contextmanager
    def racing(self, site, names, kinds=("put", "delete")):
        """Yields an endpoint for a command, and the keys on which a client's write has met the command's write."""
        delays_s = {name: self.random.uniform(0, RACE_S) for name in self.random.sample(names, len(names) * 2 // 3)}
        rivals = {name: Writer(f"{self.seed}.{number}", self.store, self.model, is_rival=True) for number, name in enumerate(delays_s)}
        raced = set()

        def compete(name, delay_s):
            with self.store.tally.catching():
                time.sleep(delay_s)
                rivals[name].write(name, kinds)
                raced.add(name)

        def forward(request):
            if request.method in ("GET", "HEAD") or request.key not in delays_s:
                return request.forward()
            rival = threading.Thread(target=compete, args=(request.key, delays_s.pop(request.key)))
            rival.start()
            try:
                return request.forward()
            finally:
                rival.join()

        with proxying(Endpoint(site.servers[0].cluster.s3_endpoints[0], "", "", None, None)) as proxy:
            proxy.fault = forward
            yield proxy.url, raced
