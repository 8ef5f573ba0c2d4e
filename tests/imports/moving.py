"""Clients that move to Holdfast while it imports, and those that still change the source.

Each step writes through one server and reads through the other, and notes what its key must hold in the end.
"""

from fixtures.comparison import assert_lists, hash_of, inventory, listed_versions, read, refusal
from fixtures.contents import PART_BYTES_MIN, days_from_now, put, put_many, tag_set


def prepare(source):
    """Adds the keys that the clients will change to the buckets of `contents.every_kind`."""
    names = ["overwritten", "deleted", "again", "taken", "matched", "tagged", "emptied/last"]
    put_many(source, "plain", [f"moved/{name}" for name in names] + ["stayed/overwritten", "stayed/deleted", "stayed/tagged"])
    names = ["overwritten", "deleted", "rolled-back", "undeleted", "tagged"]
    for _ in range(3):
        put_many(source, "versioned", [f"moved/{name}" for name in names] + ["stayed/overwritten", "stayed/pruned"])
    source.delete_object(Bucket="versioned", Key="moved/undeleted")
    put_many(source, "locked", ["moved/extended", "stayed/extended"])


class Clients:
    def __init__(self, source, buckets, writer, reader):
        self.source, self.buckets, self.writer, self.reader = source, buckets, writer, reader
        self.changed = {bucket: {} for bucket in buckets}

    def expected(self):
        """The source as it is now, with the clients' changes."""
        merged = {bucket: inventory(self.source, bucket) | self.changed[bucket] for bucket in self.buckets}
        return {bucket: {key: versions for key, versions in keys.items() if versions} for bucket, keys in merged.items()}

    def at_source(self, bucket, key):
        return inventory(self.source, bucket, Prefix=key).get(key, [])

    def newest(self, bucket, key):
        return inventory(self.reader, bucket, Prefix=key)[key][0]

    def put(self, bucket, key, **conditions):
        body = f"a client wrote {key}".encode()
        version = self.writer.put_object(Bucket=bucket, Key=key, Body=body, **conditions).get("VersionId")
        assert read(self.reader, bucket, key) == body
        newest = self.newest(bucket, key)
        assert newest["id"] == (version or "null")
        self.changed[bucket][key] = [newest, *(self.at_source(bucket, key) if version else [])]

    def delete(self, bucket, key):
        marker = self.writer.delete_object(Bucket=bucket, Key=key).get("VersionId")
        assert refusal(self.reader.get_object, Bucket=bucket, Key=key) == (404, "NoSuchKey")
        self.changed[bucket][key] = [self.newest(bucket, key) | {"id": marker}, *self.at_source(bucket, key)] if marker else []

    def remove_newest(self, bucket, key):
        newest, *rest = self.at_source(bucket, key)
        self.writer.delete_object(Bucket=bucket, Key=key, VersionId=newest["id"])
        assert hash_of(self.reader.get_object(Bucket=bucket, Key=key)) == rest[0]["sha256"]
        assert refusal(self.reader.get_object, Bucket=bucket, Key=key, VersionId=newest["id"]) == (404, "NoSuchVersion")
        self.changed[bucket][key] = rest

    def tag_oldest(self, bucket, key):
        *rest, oldest = self.at_source(bucket, key)
        name = {"Bucket": bucket, "Key": key, **({"VersionId": oldest["id"]} if rest else {})}
        self.writer.put_object_tagging(**name, Tagging=tag_set(by="client"))
        assert self.reader.get_object_tagging(**name)["TagSet"] == tag_set(by="client")["TagSet"]
        self.changed[bucket][key] = [*rest, oldest | {"tags": {"by": "client"}}]

    def write(self):
        for bucket in ("plain", "versioned"):
            self.put(bucket, "moved/new")
            self.put(bucket, "moved/overwritten")
            self.delete(bucket, "moved/deleted")
            self.tag_oldest(bucket, "moved/tagged")
            self.writer, self.reader = self.reader, self.writer
        self.delete("plain", "moved/emptied/last")
        self.remove_newest("versioned", "moved/rolled-back")
        self.remove_newest("versioned", "moved/undeleted")
        self.write_conditionally()
        self.meet_locks()

    def write_conditionally(self):
        failed = (412, "PreconditionFailed")
        assert refusal(self.writer.put_object, Bucket="plain", Key="moved/taken", IfNoneMatch="*") == failed
        assert refusal(self.reader.put_object, Bucket="plain", Key="moved/matched", IfMatch=f'"{"0" * 32}"') == failed
        self.put("plain", "moved/matched", IfMatch=self.at_source("plain", "moved/matched")[0]["ETag"])
        self.put("plain", "moved/free", IfNoneMatch="*")
        self.delete("plain", "moved/again")
        self.put("plain", "moved/again", IfNoneMatch="*")

    def meet_locks(self):
        for key in ("governance", "compliance", "held"):
            version = self.at_source("locked", key)[-1]["id"]
            assert refusal(self.writer.delete_object, Bucket="locked", Key=key, VersionId=version)[0] == 403
        date = days_from_now(5)
        self.writer.put_object_retention(Bucket="locked", Key="moved/extended", Retention={"Mode": "GOVERNANCE", "RetainUntilDate": date})
        self.changed["locked"]["moved/extended"] = [self.at_source("locked", "moved/extended")[0] | {"ObjectLockRetainUntilDate": date}]

    def read_ranges(self):
        ranges = {"parts/uneven": f"{PART_BYTES_MIN}-{PART_BYTES_MIN + 20}", "chunks": "-10", "odd/a+b": "290-", "odd/é/雪/🐟": "0-0"}
        for s3 in (self.writer, self.reader):
            for key, span in ranges.items():
                ours, theirs = (one.get_object(Bucket="plain", Key=key, Range=f"bytes={span}") for one in (s3, self.source))
                assert ours["Body"].read() == theirs["Body"].read()
                assert all(ours[name] == theirs[name] for name in ("ContentRange", "ETag", "LastModified")), (ours, theirs)
            name = {"Bucket": "plain", "Key": "tree0"}
            assert refusal(s3.get_object, **name, Range="bytes=300-") == (416, "InvalidRange")
            assert refusal(s3.get_object, **name, IfNoneMatch=self.at_source("plain", "tree0")[0]["ETag"])[0] == 304
            assert refusal(s3.get_object, Bucket="plain", Key="nowhere") == (404, "NoSuchKey")
            assert refusal(s3.get_object, Bucket="versioned", Key="deleted") == (404, "NoSuchKey")

    def list(self, page_sizes):
        for bucket in ("plain", "versioned"):
            listed = {}
            for key, facts in listed_versions(self.source, bucket):
                listed.setdefault(key, []).append(facts)
            keys = {key: versions for key, versions in (listed | self.changed[bucket]).items() if versions}
            for page_size in page_sizes:
                arguments = {"bucket": bucket, "keys": keys, "page_size": page_size, "emptied": ["moved/emptied/", "gone/"]}
                assert_lists(self.reader, **arguments)
                assert_lists(self.writer, **arguments, delimiter="/")
                assert_lists(self.reader, **arguments, prefix="moved/", delimiter="/")

    def change_source(self):
        """Clients that have not moved change other keys. Those that have moved see it at once."""
        source = self.source
        for bucket in ("plain", "versioned"):
            for key in ("stayed/overwritten", "stayed/new"):
                put(source, bucket, key)
                assert read(self.reader, bucket, key) == read(self.writer, bucket, key) == read(source, bucket, key)
        source.delete_object(Bucket="plain", Key="stayed/deleted")
        assert refusal(self.reader.get_object, Bucket="plain", Key="stayed/deleted") == (404, "NoSuchKey")
        source.delete_object(Bucket="versioned", Key="stayed/pruned", VersionId=self.at_source("versioned", "stayed/pruned")[1]["id"])
        # No listing shows the next three changes.
        source.put_object_tagging(Bucket="plain", Key="stayed/tagged", Tagging=tag_set(by="source"))
        retention = {"Mode": "GOVERNANCE", "RetainUntilDate": days_from_now(9)}
        source.put_object_retention(Bucket="locked", Key="stayed/extended", Retention=retention)
        source.put_object_legal_hold(Bucket="locked", Key="stayed/extended", LegalHold={"Status": "ON"})
