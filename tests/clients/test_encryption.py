"""Server-side encryption, as "Protecting data with server-side encryption" in S3's user guide describes it."""

import json
import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import harness
import nodes
import requests
from halves import VICTIM, Gateway, Half, Json, halves, holdfast, refusal, rest, side_by_side, upload, wait_until
from harness import KIB, MIB, S3_ENDPOINTS, WORK, check, error_of, md5, random_bytes, write_file
from s3_wire import b64, checksum

BLOCK = 64 * KIB - 16
SIZES = (0, 1, 32 * KIB - 16, 32 * KIB, BLOCK, BLOCK + 1, 4 * MIB + 7)
CUSTOMERS_KEY = b"a-customers-key-of-32-characters"
CUSTOMER, WRONG = (
    {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": b64(key), "SSECustomerKeyMD5": checksum("MD5", key)} for key in (CUSTOMERS_KEY, bytes(32))
)
# What a write sends, and what a read must send.
KINDS: dict[str, tuple[Json, Json]] = {
    "s3": ({"ServerSideEncryption": "AES256"}, {}),
    "kms": ({"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "arn:aws:kms:us-east-1:000000000000:key/named", "SSEKMSEncryptionContext": b64(b'{"a": "b"}')}, {}),
    "customer": (CUSTOMER, CUSTOMER),
}
# Every encrypted body is made of this text, and the one that is not encrypted of the other.
SECRET, OPEN = b"nobody-may-read-this-from-a-disk", b"anybody-may-read-this-from-a-disk"


def body_of(size: int, text: bytes = SECRET) -> bytes:
    """Random bytes stand between the texts, so that no compression hides them."""
    noise = random_bytes(size + 64)
    return b"".join(text + noise[at : at + 64] for at in range(0, size, 64))[:size]


def read(half: Half, bucket: str, key: str, **more: object) -> bytes:
    return half.s3.get_object(Bucket=bucket, Key=key, **more)["Body"].read()


def of_source(key: Json) -> Json:
    return {f"CopySource{name}": value for name, value in key.items()}


def bodies(half: Half) -> None:
    """bodies of each kind read back whole and in ranges, with their true size and checksum"""
    bucket = half.bucket("bodies")
    for kind, (written, shown) in KINDS.items():
        for size in SIZES:
            key, body = f"{kind}/{size}", body_of(size)
            put = half.s3.put_object(Bucket=bucket, Key=key, Body=body, **written)
            got = half.s3.get_object(Bucket=bucket, Key=key, ChecksumMode="ENABLED", **shown)
            assert got["Body"].read() == body and got["ChecksumCRC32"] == checksum("CRC32", body), key
            for name in written.keys() - {"SSECustomerKey", "SSEKMSEncryptionContext"}:
                assert put[name] == got[name] == written[name], (key, name)
            assert put["ETag"] == got["ETag"] and (put["ETag"] == f'"{md5(body)}"') == (kind == "s3"), key
        for first, last in ((0, 0), (BLOCK - 1, BLOCK), (4 * MIB - 2000, 4 * MIB + 6)):
            assert read(half, bucket, key, Range=f"bytes={first}-{last}", **shown) == body[first : last + 1], (key, first)
    listed = half.s3.list_objects_v2(Bucket=bucket)["Contents"]
    assert len(listed) == len(KINDS) * len(SIZES) and all(entry["Key"].endswith(f"/{entry['Size']}") for entry in listed)
    assert rest("GET", f"buckets/{bucket}").json()["bytes"] == len(KINDS) * sum(SIZES)


def parts_and_copies(half: Half) -> None:
    """uploads in parts are encrypted, and a copy can change the kind"""
    bucket, parts = half.bucket("parts"), [body_of(5 * MIB + 1), body_of(77)]
    for kind, (written, shown) in KINDS.items():
        first = {name: value for name, value in written.items() if name not in shown}
        upload(half.s3, bucket, kind, parts, shown, ChecksumAlgorithm="CRC32", **first)
        assert read(half, bucket, kind, Range=f"bytes={5 * MIB - 3}-{5 * MIB + 9}", **shown) == b"".join(parts)[5 * MIB - 3 : 5 * MIB + 10]
        assert read(half, bucket, kind, PartNumber=2, ChecksumMode="ENABLED", **shown) == parts[1]
    for source, target in zip(KINDS, [*KINDS][1:] + ["s3"]):
        half.s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/{source}", **of_source(KINDS[source][1]), **KINDS[target][0])
        assert read(half, bucket, "copy", **KINDS[target][1]) == b"".join(parts), (source, target)
    at = {"Bucket": bucket, "Key": "piece", **CUSTOMER}
    at["UploadId"] = half.s3.create_multipart_upload(**at)["UploadId"]
    assert error_of(half.s3.upload_part, **at | WRONG, PartNumber=1, Body=SECRET) == ("InvalidRequest", 400)
    assert error_of(half.s3.upload_part, Bucket=bucket, Key="piece", UploadId=at["UploadId"], PartNumber=1, Body=SECRET) == ("InvalidRequest", 400)
    part = half.s3.upload_part_copy(**at, PartNumber=1, CopySource=f"{bucket}/kms", CopySourceRange="bytes=5-99")["CopyPartResult"]
    assert half.s3.list_parts(**at)["Parts"][0]["Size"] == 95
    half.s3.complete_multipart_upload(**at, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})
    assert read(half, bucket, "piece", **CUSTOMER) == parts[0][5:100]


def wrong_keys(half: Half) -> None:
    """a wrong or missing key gets neither bytes, nor metadata, nor a digest to test a guess with"""
    at, body = {"Bucket": half.bucket("wrong"), "Key": "k"}, body_of(99)
    half.s3.put_object(**at, Body=body, ChecksumAlgorithm="SHA256", **CUSTOMER)
    for key, expected in (({}, ("InvalidRequest", 400)), (WRONG, ("AccessDenied", 403))):
        assert error_of(half.s3.get_object, **at, **key) == expected
        assert error_of(half.s3.head_object, **at, **key)[1] == expected[1]
        assert error_of(half.s3.get_object_attributes, **at, ObjectAttributes=["Checksum"], **key) == expected
        assert error_of(half.s3.copy_object, Bucket=at["Bucket"], Key="copy", CopySource=at, **of_source(key)) == expected
    assert rest("GET", f"buckets/{at['Bucket']}/objects/k").status_code == 400
    shown = rest("GET", f"buckets/{at['Bucket']}/meta/k").text + str(half.s3.list_objects_v2(Bucket=at["Bucket"]))
    assert not any(digest in shown for digest in (md5(body), checksum("SHA256", body), "holdfast-sealed"))
    for wrong in (CUSTOMER | {"SSECustomerKeyMD5": "AAAAAAAAAAAAAAAAAAAAAA=="}, {"SSECustomerAlgorithm": "AES256"}, CUSTOMER | KINDS["s3"][0],
                  {"ServerSideEncryption": "AES128"}, {"SSEKMSKeyId": "named"}):
        assert error_of(half.s3.put_object, **at, **wrong) == ("InvalidArgument", 400), wrong
    assert error_of(half.s3.put_object, **at, ServerSideEncryption="aws:kms", SSEKMSKeyId="absent") == ("KMS.NotFoundException", 400)
    assert read(half, at["Bucket"], "k", **CUSTOMER) == body


def by_default(half: Half) -> None:
    """a bucket's default holds for REST and for direct transfers, and deleting its key ends its objects"""
    bucket, large = half.bucket("default"), write_file(WORK / half.name / "large", body_of(70 * MIB // 2) * 2)
    assert error_of(half.s3.get_bucket_encryption, Bucket=bucket) == ("ServerSideEncryptionConfigurationNotFoundError", 404)
    assert "no key" in refusal("bucket", "set", bucket, f"--encrypt={bucket}")
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": bucket}}
    half.s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
    assert error_of(half.s3.put_object, Bucket=bucket, Key="early") == ("KMS.NotFoundException", 400)
    holdfast("encryption-key", "create", bucket)
    assert f"by the key {bucket}" in holdfast("bucket", "set", bucket, "--encrypt", bucket)
    rest("PUT", f"buckets/{bucket}/objects/rest", data=body_of(999)).raise_for_status()
    assert rest("GET", f"buckets/{bucket}/objects/rest").content == body_of(999)
    holdfast("sync", large.parent, f"hf://{bucket}")
    holdfast("cp", f"hf://{bucket}/large", WORK / f"{half.name}.back")
    assert harness.file_digest(WORK / f"{half.name}.back") == harness.file_digest(large)
    assert all(half.s3.head_object(Bucket=bucket, Key=key)["SSEKMSKeyId"] == bucket for key in ("rest", "large"))
    half.s3.put_object(Bucket=(target := half.bucket("copies")), Key="older")
    holdfast("bucket", "set", target, "--encrypt")
    holdfast("cp", "-r", f"hf://{target}", f"hf://{target}")
    assert half.s3.head_object(Bucket=target, Key="older")["ServerSideEncryption"] == "AES256"
    copies = ("sync", f"hf://{bucket}", f"hf://{target}")
    assert "rest" in holdfast(*copies) and "rest" not in holdfast(*copies), "the other ETag of a copy is no reason to copy again"
    assert "--yes" in refusal("encryption-key", "delete", bucket)
    holdfast("encryption-key", "delete", bucket, "--yes")
    assert all(error_of(s3.get_object, Bucket=bucket, Key="rest") == ("KMS.NotFoundException", 400) for s3 in half.clients)
    holdfast("encryption-key", "create", bucket)
    assert error_of(half.s3.get_object, Bucket=bucket, Key="rest") == ("AccessDenied", 403)
    # Every later repair would report these objects as lost.
    for key in ("rest", "large"):
        half.s3.delete_object(Bucket=bucket, Key=key)


def on_disks(*texts: bytes) -> set[bytes]:
    found: set[bytes] = set()
    for path in (path for path in Path(nodes.DATA).glob("node-*/**/*") if path.is_file()):
        try:
            content = path.read_bytes()
        except FileNotFoundError:
            continue
        found |= {text for text in texts if text in content}
    return found


def all_read(*urls: str) -> bool:
    objects = [{"Bucket": "bodies-all-up", "Key": f"{kind}/{BLOCK}"} for kind in ("s3", "kms")]
    return all(harness.s3_client(url).get_object(**at)["Body"].read() == body_of(BLOCK) for url in urls for at in objects)


holdfast("encryption-key", "create", "named")
gateway = Gateway(0)
for each in halves(gateway):
    side_by_side(each, bodies, parts_and_copies, wrong_keys, by_default)

with check("no disk and no log has an encrypted body or a customer's key, while the same search finds a plain body"):
    harness.s3_client().put_object(Bucket="bodies-all-up", Key="plain", Body=body_of(999, OPEN))
    assert on_disks(SECRET, OPEN, CUSTOMERS_KEY, b64(CUSTOMERS_KEY).encode()) == {OPEN}

with check("the master key moves into a file and is replaced there, and a server without it reads nothing"):
    first, second = (os.urandom(32).hex().encode() for _ in range(2))
    master = write_file(WORK / "master-key", first + b"\r\n")
    os.environ["HOLDFAST_MASTER_KEY_FILE"] = str(master)
    cluster = Path(nodes.DATA) / "dev.json"
    cluster.write_text(json.dumps(json.loads(cluster.read_text()) | {"settings": [f'master_key_file = "{master}"']}))
    for node in (VICTIM, 0, 1):
        if node != VICTIM:
            nodes.stop(node)
        nodes.start(node)
        assert node != VICTIM or "node-0 has no readable" in refusal("secret", "replace", "master-key")
    holdfast("secret", "replace", "master-key")
    assert "given by --master-key-file" in holdfast("secret", "list") and all_read(*S3_ENDPOINTS)
    assert error_of(harness.s3_client(gateway.s3).get_object, Bucket="bodies-all-up", Key="s3/1") == ("ServiceUnavailable", 503)
    assert 'kind="master_key_missing"} 1' in requests.get(f"{gateway.rest}/metrics").text
    master.write_bytes(second)
    assert "has lost the key on node-0, node-1 and node-2" in holdfast("cluster", "status", ok=(4,))
    holdfast("secret", "replace", "master-key")
    gateway.kill()
    gateway.start()
    assert all_read(gateway.s3, *S3_ENDPOINTS) and not on_disks(first, second, bytes.fromhex(second.decode()))

with check("a node that starts with a wrong key leaves the load balancer, and neither a repair nor a check passes"):
    nodes.stop(VICTIM)
    master.write_bytes(first)
    # The start returns only once the node is ready.
    starting = ThreadPoolExecutor().submit(nodes.start, VICTIM)
    wait_until(lambda: "wrong or missing on node-2" in holdfast("cluster", "status", ok=(0, 4)))
    wait_until(lambda: "lacks the master key" in requests.get(f"{harness.REST_ENDPOINTS[VICTIM]}/health/ready").text)
    assert "wrong or missing on node-2" in (said := refusal("repair")), said
    assert "lacks the master key" in refusal("server", "--check", "--data", f"{nodes.DATA}/node-{VICTIM}/data")
    assert "not lost" in refusal("secret", "give-up", "master-key", "--yes")
    master.write_bytes(second)
    starting.result()

harness.finish()
