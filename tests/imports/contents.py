"""What the tests put into a source: a little of everything that a store in use holds."""

import random
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

MIB = 1 << 20
# S3 refuses a smaller part, unless it is the last one.
PART_BYTES_MIN = 5 * MIB
ODD_KEYS = ["a b", "a+b", "a%20b", "100%", "é/雪/🐟", "q?x=1&y#z", "<&>\"'", "tab\there", "line\nfeed", "bell\a", " edge ", "~*(!)"]
HEADERS = {
    "ContentType": "text/plain; charset=utf-8",
    "CacheControl": "max-age=60",
    "ContentDisposition": 'attachment; filename="a b.txt"',
    "ContentEncoding": "gzip",
    "ContentLanguage": "de",
    "Expires": datetime(2040, 1, 1, tzinfo=UTC),
    "Metadata": {"colour": "kelp green", "mtime": "1700000000.5"},
}


def days_from_now(days):
    return datetime.now(UTC).replace(microsecond=0) + timedelta(days=days)


def tag_set(**tags):
    return {"TagSet": [{"Key": key, "Value": value} for key, value in tags.items()]}


def put(s3, bucket, key, size=300, **arguments):
    """Puts a body that no other version has, and returns the version's id."""
    return s3.put_object(Bucket=bucket, Key=key, Body=random.randbytes(size), **arguments).get("VersionId")


def put_many(s3, bucket, keys):
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda key: put(s3, bucket, key), keys))


def put_parts(s3, bucket, key, sizes, **arguments):
    """`sizes` has the size for each part number."""
    upload = {"Bucket": bucket, "Key": key, "UploadId": s3.create_multipart_upload(Bucket=bucket, Key=key, **arguments)["UploadId"]}
    checksum = {name: value for name, value in arguments.items() if name == "ChecksumAlgorithm"}
    parts = []
    for number, size in sizes.items():
        answer = s3.upload_part(**upload, **checksum, PartNumber=number, Body=random.randbytes(size))
        parts.append({"PartNumber": number} | {name: answer[name] for name in ["ETag", *(f"Checksum{one}" for one in checksum.values())]})
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})


def set_versioning(s3, bucket, status):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})


def plain(s3, bucket="plain", tags=True):
    s3.create_bucket(Bucket=bucket)
    put_many(s3, bucket, [f"odd/{key}" for key in ODD_KEYS] + ["tree-1", "tree/a/1", "tree/a/2", "tree/b/1", "tree0"])
    put(s3, bucket, "empty", size=0)
    put(s3, bucket, "folder/", size=0)
    put(s3, bucket, "folder/inside")
    put(s3, bucket, "chunks", size=MIB + 1)
    put(s3, bucket, "headers", **HEADERS, **({"Tagging": "team=kelp&two%20words=a%2Bb"} if tags else {}))
    put_parts(s3, bucket, "parts/uneven", {1: PART_BYTES_MIN + 7, 2: PART_BYTES_MIN, 3: 11}, Metadata={"in": "parts"})
    put_parts(s3, bucket, "parts/one", {1: 1000})


def checksums(s3, bucket):
    for algorithm in ("CRC32", "SHA1", "SHA256"):
        put(s3, bucket, f"checksums/{algorithm}", ChecksumAlgorithm=algorithm)
    put_parts(s3, bucket, "checksums/parts", {1: PART_BYTES_MIN, 2: 9}, ChecksumAlgorithm="SHA256")


def versioned(s3, bucket="versioned"):
    s3.create_bucket(Bucket=bucket)
    put_many(s3, bucket, ["only-null", "null-below"])
    set_versioning(s3, bucket, "Enabled")
    put_many(s3, bucket, ["null-below", "deleted", "returned", "gone/deleted", "odd/a b+%é"])
    for key in ("deleted", "returned", "returned", "gone/deleted"):
        s3.delete_object(Bucket=bucket, Key=key)
    put(s3, bucket, "returned", size=0)
    only = put(s3, bucket, "only-marker")
    s3.delete_object(Bucket=bucket, Key="only-marker")
    s3.delete_object(Bucket=bucket, Key="only-marker", VersionId=only)
    for number in range(12):
        put(s3, bucket, "often", Tagging=f"number={number}", Metadata={"number": str(number)})
    put_parts(s3, bucket, "often", {1: 1000})
    put(s3, bucket, "often")


def suspended(s3, bucket="suspended"):
    s3.create_bucket(Bucket=bucket)
    keys = ["null-between", "null-on-top", "null-marker"]
    set_versioning(s3, bucket, "Enabled")
    put_many(s3, bucket, keys)
    set_versioning(s3, bucket, "Suspended")
    put_many(s3, bucket, keys)
    s3.delete_object(Bucket=bucket, Key="null-marker")
    set_versioning(s3, bucket, "Enabled")
    put(s3, bucket, "null-between")
    set_versioning(s3, bucket, "Suspended")


def locked(s3, bucket="locked"):
    """The default retention comes last, so that `free` has none, and must not get one from the import."""
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    put(s3, bucket, "free")
    for mode in ("GOVERNANCE", "COMPLIANCE"):
        put(s3, bucket, mode.lower(), ObjectLockMode=mode, ObjectLockRetainUntilDate=days_from_now(2), ChecksumAlgorithm="CRC32")
    put(s3, bucket, "held", ObjectLockLegalHoldStatus="ON", ChecksumAlgorithm="CRC32")
    put(s3, bucket, "held")
    s3.delete_object(Bucket=bucket, Key="compliance")
    default = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}}
    s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration=default)


def every_kind(s3):
    """Fills a bucket of each kind, and returns their names."""
    kinds = [plain, versioned, suspended, locked]
    for fill in kinds:
        fill(s3)
    return [fill.__name__ for fill in kinds]
