"""Compares two stores by what boto3 reads from them. It shares nothing with the import, so both cannot err in the same way."""

import hashlib
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import unquote_plus
from xml.etree import ElementTree

from botocore.exceptions import ClientError

HEADERS = ["ETag", "LastModified", "ContentLength", "ContentType", "CacheControl", "ContentDisposition", "ContentEncoding"]
HEADERS += ["ContentLanguage", "ExpiresString", "ServerSideEncryption"]
HEADERS += ["ObjectLockMode", "ObjectLockRetainUntilDate", "ObjectLockLegalHoldStatus"]
CHECKSUMS = ["ChecksumCRC32", "ChecksumSHA1", "ChecksumSHA256"]


def refusal(call, **arguments):
    """The status and the code of a request that must fail."""
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["ResponseMetadata"]["HTTPStatusCode"], error.response["Error"]["Code"]
    raise AssertionError(f"{call.__name__}({arguments}) has succeeded")


def read(s3, bucket, key, **arguments):
    return s3.get_object(Bucket=bucket, Key=key, **arguments)["Body"].read()


def hash_of(answer):
    return hashlib.sha256(answer["Body"].read()).hexdigest()


def listed_versions(s3, bucket, page_size=1000, checks_latest=True, **arguments):
    """The key and the listed facts of each version and marker, in the store's order."""
    entries = []

    # boto3 puts versions and markers into two lists, which loses their order.
    def keep_order(response_dict, **_):
        if response_dict["status_code"] == 200:
            page = ElementTree.fromstring(response_dict["body"])
            decode = unquote_plus if page.findtext("{*}EncodingType") == "url" else str
            for entry in page:
                if (kind := entry.tag.rpartition("}")[2]) in ("Version", "DeleteMarker"):
                    entries.append((kind, decode(entry.findtext("{*}Key")), entry.findtext("{*}VersionId")))

    found = {}
    s3.meta.events.register("before-parse.s3.ListObjectVersions", keep_order)
    try:
        for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket, MaxKeys=page_size, **arguments):
            found |= {(one["Key"], one["VersionId"]): one for one in page.get("Versions", []) + page.get("DeleteMarkers", [])}
    finally:
        s3.meta.events.unregister("before-parse.s3.ListObjectVersions", keep_order)
    seen = set()
    for kind, key, version in entries:
        assert not checks_latest or found[key, version]["IsLatest"] == (key not in seen), f"IsLatest of {key!r}, version {version}"
        seen.add(key)
        yield key, listed_facts(found[key, version]) | {"id": version, "is_marker": kind == "DeleteMarker"}


def listed_objects(s3, bucket):
    """The same for a store without versions."""
    for page in s3.get_paginator("list_objects_v2").paginate(Bucket=bucket):
        yield from ((one["Key"], listed_facts(one) | {"id": "null", "is_marker": False}) for one in page.get("Contents", []))


def listed_facts(entry):
    return {"listed_date": entry["LastModified"], "listed_etag": entry.get("ETag"), "listed_size": entry.get("Size")}


def describe(s3, bucket, key, version=None):
    """All that a client can read of one version."""
    name = {"Bucket": bucket, "Key": key, **({"VersionId": version} if version else {})}
    answer = s3.get_object(**name)
    # Garage sends no type where S3 sends its default.
    facts = {"ContentType": "binary/octet-stream"} | {header: answer[header] for header in HEADERS if header in answer}
    facts["sha256"] = hash_of(answer)
    facts["metadata"] = {name.lower(): value for name, value in answer["Metadata"].items()}
    facts["checksums"] = {kind: answer[kind] for kind in CHECKSUMS if kind in answer}
    if answer.get("ServerSideEncryption") == "aws:kms":
        # Each store spells the ARN in its own way.
        facts["kms_key"] = answer["SSEKMSKeyId"].replace("/", ":").rpartition(":")[2]
    if parts := answer["ETag"].strip('"').partition("-")[2]:
        facts["parts"] = [len(s3.get_object(**name, PartNumber=number + 1)["Body"].read()) for number in range(int(parts))]
    try:
        facts["tags"] = {tag["Key"]: tag["Value"] for tag in s3.get_object_tagging(**name)["TagSet"]}
    except ClientError as error:
        # Garage has no tags.
        assert error.response["Error"]["Code"] == "NotImplemented", error
        facts["tags"] = {}
    return facts


def inventory(s3, bucket, has_versions=True, **arguments):
    """For each key its versions and markers, the newest first."""
    listed = list(listed_versions(s3, bucket, **arguments) if has_versions else listed_objects(s3, bucket))
    is_versioned = has_versions and "Status" in s3.get_bucket_versioning(Bucket=bucket)

    def complete(entry):
        key, facts = entry
        return key, facts if facts["is_marker"] else facts | describe(s3, bucket, key, facts["id"] if is_versioned else None)

    keys = {}
    with ThreadPoolExecutor(4) as pool:
        for key, facts in pool.map(complete, listed):
            keys.setdefault(key, []).append(facts)
    return keys


def differences(expected, found):
    for key in sorted(expected.keys() | found.keys()):
        ours, theirs = found.get(key, []), expected.get(key, [])
        if (ids := [one["id"] for one in ours]) != (expected_ids := [one["id"] for one in theirs]):
            yield f"{key!r} has the versions {ids}, not {expected_ids}"
            continue
        for own, other in zip(ours, theirs, strict=True):
            for fact in sorted(own.keys() | other.keys()):
                if own.get(fact) != other.get(fact):
                    yield f"{key!r}, version {own['id']}: {fact} is {own.get(fact)!r}, not {other.get(fact)!r}"


def assert_holds(s3, expected):
    """`expected` has the inventory of each bucket."""
    assert any(expected.values()), "there is nothing to compare"
    lines = [f"{bucket}: {line}" for bucket, keys in expected.items() for line in differences(keys, inventory(s3, bucket))]
    assert not lines, "\n".join([f"{len(lines)} differences:", *lines[:40]])


def assert_lists(s3, bucket, keys, page_size, prefix="", delimiter="", emptied=()):
    """All three listings show this inventory, in order and once. Folders in `emptied` may show, too."""

    def folder_of(key):
        head, found, _ = key.removeprefix(prefix).partition(delimiter) if delimiter else ("", "", "")
        return prefix + head + found if found else None

    every = sorted((key for key in keys if key.startswith(prefix)), key=str.encode)
    current = [key for key in every if not keys[key][0]["is_marker"]]
    folders = list(dict.fromkeys(filter(None, map(folder_of, current))))
    expected = [(key, keys[key][0]["listed_etag"], keys[key][0]["listed_size"]) for key in current if not folder_of(key)]
    arguments = {"Prefix": prefix, **({"Delimiter": delimiter} if delimiter else {})}
    for operation in ("list_objects", "list_objects_v2"):
        pages = list(s3.get_paginator(operation).paginate(Bucket=bucket, MaxKeys=page_size, **arguments))
        assert all(len(page.get("Contents", []) + page.get("CommonPrefixes", [])) <= page_size for page in pages), operation
        objects = [(one["Key"], one["ETag"], one["Size"]) for page in pages for one in page.get("Contents", [])]
        assert objects == expected, operation
        shown = [one["Prefix"] for page in pages for one in page.get("CommonPrefixes", [])]
        assert [folder for folder in shown if folder in folders or folder not in emptied] == folders, operation
    versions = [(key, facts["id"]) for key, facts in listed_versions(s3, bucket, page_size, **arguments)]
    assert versions == [(key, facts["id"]) for key in every if not folder_of(key) for facts in keys[key]]
