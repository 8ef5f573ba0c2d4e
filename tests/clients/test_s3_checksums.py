"""S3's ten checksums and its chunked bodies, through a node and through a gateway.

The right answers are those of "Checking object integrity" in the S3 user guide, and of "Transfer
Payload in Multiple Chunks" in the API reference.
"""

import re
from collections.abc import Callable
from itertools import product
from urllib.parse import urlencode

import harness
from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from harness import KIB, MIB, random_bytes
from s3_cases import cases
from s3_wire import DIGESTS, Client, Headers, Response, Signer, checksum, checksum_header, sha256

SIGNED = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
SIGNED_TRAILER = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER"
UNSIGNED_TRAILER = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"
PLAIN = "UNSIGNED-PAYLOAD"
FRAMINGS = [PLAIN, SIGNED, SIGNED_TRAILER, UNSIGNED_TRAILER]
CHUNK_BYTES = 64 * KIB
DATA = random_bytes(2 * CHUNK_BYTES + 17)
PARTS = [random_bytes(5 * MIB), b"the end"]
CRCS = ["CRC32", "CRC32C", "CRC64NVME"]


def send_framed(
    s3: Client, method: str, target: str, data: bytes, framing: str, algorithm: str = "CRC32",
    *, is_right: bool = True, headers: Headers = {}, damage: Callable[[bytes], bytes] = bytes,
) -> Response:
    """Sends a body with its checksum: in a trailer if the framing has one, else in a header."""
    name, value = checksum_header(algorithm), checksum(algorithm, data if is_right else b"other data")
    has_trailer, is_signed = framing.endswith("TRAILER"), framing.startswith(SIGNED)
    head = {"host": s3.host, "x-amz-content-sha256": framing}
    head |= {"x-amz-trailer": name} if has_trailer else {name: value}
    if framing == PLAIN:
        return s3.send_signed(method, target, {**head, **headers}, data)
    head |= {"content-encoding": "aws-chunked", "x-amz-decoded-content-length": str(len(data))}
    signer, body = Signer(), b""
    signed_head = signer.authorize(method, target, {**head, **headers})
    for chunk in [*(data[at : at + CHUNK_BYTES] for at in range(0, len(data), CHUNK_BYTES)), b""]:
        proof = f";chunk-signature={signer.sign_next('PAYLOAD', sha256(b''), sha256(chunk))}" if is_signed else ""
        body += f"{len(chunk):x}{proof}\r\n".encode() + (chunk and chunk + b"\r\n")
    if has_trailer:
        body += f"{name}:{value}\r\n".encode()
    if has_trailer and is_signed:
        proof = signer.sign_next("TRAILER", sha256(f"{name}:{value}\n".encode()))
        body += f"x-amz-trailer-signature:{proof}\r\n".encode()
    return s3.send(method, target, signed_head, damage(body + b"\r\n"))


def assert_stored(s3: Client, algorithm: str, value: str, kind: str = "FULL_OBJECT") -> None:
    found = {name: text for name, text in s3.head().items() if name.startswith("x-amz-checksum-")}
    assert found == {checksum_header(algorithm): value, "x-amz-checksum-type": kind}, found
    attributes = s3.ask("GET", "attributes", {"x-amz-object-attributes": "Checksum"})
    assert attributes.texts(f"Checksum{algorithm}")[0].split("-")[0] == value.split("-")[0]


@cases("a put verifies its checksum, keeps it and returns it", product(DIGESTS, FRAMINGS))
def _(s3: Client, algorithm: str, framing: str) -> None:
    send_framed(s3, "PUT", s3.target(), DATA, framing, algorithm, is_right=False).expect("400 BadDigest")
    assert s3.read() is None
    for data in (b"", b"short", DATA):
        response = send_framed(s3, "PUT", s3.target(), data, framing, algorithm).expect("200")
        assert response.headers[checksum_header(algorithm)] == checksum(algorithm, data)
        assert s3.read() == data
    assert_stored(s3, algorithm, checksum(algorithm, DATA))


@cases("a part verifies its checksum, and ListParts returns it", product(DIGESTS, [PLAIN, UNSIGNED_TRAILER]))
def _(s3: Client, algorithm: str, framing: str) -> None:
    upload = s3.create_upload({"x-amz-checksum-algorithm": algorithm})
    first, second = (s3.target(f"{upload}&partNumber={number}") for number in (1, 2))
    send_framed(s3, "PUT", first, DATA, framing, algorithm).expect("200")
    send_framed(s3, "PUT", second, DATA, framing, algorithm, is_right=False).expect("400 BadDigest")
    assert s3.ask("GET", upload).texts(f"Part/Checksum{algorithm}") == [checksum(algorithm, DATA)]


@cases("a multi-delete verifies its checksum", product(DIGESTS, FRAMINGS))
def _(s3: Client, algorithm: str, framing: str) -> None:
    s3.put(b"kept")
    target, document = s3.target("delete", ""), f"<Delete><Object><Key>{s3.key}</Key></Object></Delete>".encode()
    send_framed(s3, "POST", target, document, framing, algorithm, is_right=False).expect("400 BadDigest")
    assert s3.read() == b"kept"
    send_framed(s3, "POST", target, document, framing, algorithm).expect("200")
    assert s3.read() is None


@cases("a checksum that is malformed, missing, unknown or one of two stores nothing", [
    ({"x-amz-checksum-sha512": "AAAA"}, "400 BadDigest"),
    *(({checksum_header(algorithm): "not base64"}, "400") for algorithm in DIGESTS),
    ({"x-amz-sdk-checksum-algorithm": "MD4"}, "400 InvalidRequest"),
    ({"x-amz-checksum-md4": "AAAA"}, "400"),
    ({"x-amz-trailer": "x-amz-checksum-crc32"}, "400"),
    ({checksum_header(algorithm): checksum(algorithm, b"x") for algorithm in ("MD5", "SHA1")}, "400 InvalidRequest"),
    ({"content-md5": checksum("MD5", b"y"), "x-amz-checksum-md5": checksum("MD5", b"x")}, "400 BadDigest"),
    ({"content-md5": "AAAA"}, "400 InvalidDigest"),
    ({"x-amz-content-sha256": sha256(b"y")}, "400 XAmzContentSHA256Mismatch"),
])
def _(s3: Client, headers: Headers, outcome: str) -> None:
    upload = s3.create_upload()
    for query in ("", f"{upload}&partNumber=1"):
        s3.ask("PUT", query, headers, b"x").expect(outcome)
    assert (s3.read(), s3.ask("GET", upload).texts("Part")) == (None, [])


@cases("a digest in a presigned URL binds the body, unless it is an SDK's checksum of no bytes", [
    ({"x-amz-checksum-sha256": checksum("SHA256", b"signed")}, {}, False),
    ({"X-Amz-Content-Sha256": sha256(b"signed")}, {}, False),
    ({"X-Amz-Content-Sha256": sha256(b"signed")}, {"x-amz-content-sha256": PLAIN}, False),
    ({"x-amz-checksum-crc32": checksum("CRC32", b""), "x-amz-sdk-checksum-algorithm": "CRC32"}, {}, True),
])
def _(s3: Client, query: dict[str, str], headers: Headers, takes_any_body: bool) -> None:
    request = AWSRequest("PUT", s3.url + s3.target(urlencode(query)))
    S3SigV4QueryAuth(Credentials(harness.ACCESS_KEY, harness.SECRET_KEY), "s3", harness.REGION).add_auth(request)
    target = request.url.removeprefix(s3.url)
    s3.send("PUT", target, {}, b"signed").expect("200")
    assert s3.send("PUT", target, headers, b"other").status // 100 == (2 if takes_any_body else 4)
    assert s3.read() == (b"other" if takes_any_body else b"signed")


@cases("a copy computes the checksum that it asks for, or else that of its source", DIGESTS)
def _(s3: Client, algorithm: str) -> None:
    s3.put(DATA, {"x-amz-checksum-sha1": checksum("SHA1", DATA)})
    choice = {"x-amz-checksum-algorithm": algorithm}
    for headers in (choice, {}):
        source = {"x-amz-copy-source": s3.target()}
        s3.key += "-copy"
        assert s3.put(b"", source | headers).texts(f"Checksum{algorithm}") == [checksum(algorithm, DATA)]
        assert_stored(s3, algorithm, checksum(algorithm, DATA))
    part = s3.ask("PUT", f"{s3.create_upload(choice)}&partNumber=1", source | {"x-amz-copy-source-range": "bytes=1-9"})
    assert part.expect("200").texts(f"Checksum{algorithm}") == [checksum(algorithm, DATA[1:10])]


@cases("an upload in parts has a composite checksum, or a CRC of the whole", product(DIGESTS, ["COMPOSITE", "FULL_OBJECT"]))
def _(s3: Client, algorithm: str, kind: str) -> None:
    choice = {"x-amz-checksum-algorithm": algorithm, "x-amz-checksum-type": kind}
    if algorithm == "CRC64NVME" if kind == "COMPOSITE" else algorithm not in CRCS:
        s3.ask("POST", "uploads", choice).expect("400 InvalidRequest")
        return
    if kind == "COMPOSITE":
        covered, count, other_kind = b"".join(map(DIGESTS[algorithm], PARTS)), "-2", "FULL_OBJECT"
    else:
        covered, count, other_kind = b"".join(PARTS), "", "COMPOSITE"
    name, value, wrong = checksum_header(algorithm), checksum(algorithm, covered) + count, checksum(algorithm, b"")
    upload = s3.create_upload(choice)
    document = s3.upload_parts(upload, PARTS, algorithm)
    wrong_part = document.replace(checksum(algorithm, PARTS[1]).encode(), wrong.encode())
    s3.ask("POST", upload, {}, wrong_part).expect("400 InvalidPart")
    s3.ask("POST", upload, {name: wrong + count}, document).expect("400 BadDigest")
    assert s3.read() is None
    done = s3.ask("POST", upload, {name: value, "x-amz-checksum-type": other_kind}, document).expect("200")
    assert (done.texts(f"Checksum{algorithm}"), done.texts("ChecksumType")) == ([value], [kind])
    assert_stored(s3, algorithm, value, kind)


@cases("a completion verifies the digests of its document", [
    ({"content-md5": checksum("MD5", b"")}, "400 BadDigest"),
    ({"x-amz-content-sha256": sha256(b"")}, "400 XAmzContentSHA256Mismatch"),
])
def _(s3: Client, headers: Headers, outcome: str) -> None:
    upload = s3.create_upload()
    s3.ask("POST", upload, headers, s3.upload_parts(upload, [b"x"])).expect(outcome)
    assert s3.read() is None


@cases("the documents of a completion and of a new bucket may come in chunks", [SIGNED_TRAILER, UNSIGNED_TRAILER])
def _(s3: Client, framing: str) -> None:
    upload = s3.create_upload()
    send_framed(s3, "POST", s3.target(upload), s3.upload_parts(upload, [b"x"]), framing).expect("200")
    assert s3.read() == b"x"
    send_framed(s3, "PUT", f"/{s3.key}", b"<CreateBucketConfiguration/>", framing).expect("200")
    s3.send_signed("HEAD", f"/{s3.key}").expect("200")


@cases("`aws-chunked` is not stored as an encoding", [
    ("aws-chunked", None),
    ("AWS-CHUNKED", None),
    ("gzip, Aws-Chunked", "gzip"),
    (["aws-chunked", "gzip"], "gzip"),
])
def _(s3: Client, sent: str | list[str], kept: str | None) -> None:
    send_framed(s3, "PUT", s3.target(), b"x", UNSIGNED_TRAILER, headers={"content-encoding": sent}).expect("200")
    assert (s3.read(), s3.head().get("content-encoding")) == (b"x", kept)


@cases("chunks that were changed or cut off store nothing", [
    (SIGNED, rb"hello", b"jello", "403 SignatureDoesNotMatch"),
    (SIGNED, rb"\n0;chunk-signature=\w+", b"\n0;chunk-signature=" + b"0" * 64, "403 SignatureDoesNotMatch"),
    (SIGNED, rb"\n0;.*", b"\n", "400 IncompleteBody"),
    (SIGNED, rb";chunk-signature=\w+", b"", "4"),
    (SIGNED_TRAILER, rb"trailer-signature:\w+", b"trailer-signature:" + b"0" * 64, "403 SignatureDoesNotMatch"),
    (SIGNED_TRAILER, rb"x-amz-trailer-signature:\w+\r\n", b"", "4"),
    (UNSIGNED_TRAILER, rb"hello", b"jello", "400 BadDigest"),
    (UNSIGNED_TRAILER, rb"llo.*", b"", "400 IncompleteBody"),
    (UNSIGNED_TRAILER, rb"x-amz-checksum\S+\r\n", b"", "400 MalformedTrailerError"),
    (UNSIGNED_TRAILER, rb"crc32", b"crc32c", "400 MalformedTrailerError"),
    *((UNSIGNED_TRAILER, rb"^5", size, "400") for size in (b"4", b"6", b"-5", b"1" + b"0" * 15 + b"5")),
])
def _(s3: Client, framing: str, pattern: bytes, replacement: bytes, outcome_start: str) -> None:
    def damage(body: bytes) -> bytes:
        return re.sub(pattern, replacement, body, flags=re.DOTALL)

    response = send_framed(s3, "PUT", s3.target(), b"hello", framing, damage=damage)
    assert response.outcome.startswith(outcome_start), response.outcome
    assert s3.read() is None


@cases("chunks of another length than announced store nothing", product(FRAMINGS[1:], ["0", "4", "6"]))
def _(s3: Client, framing: str, length: str) -> None:
    headers = {"x-amz-decoded-content-length": length}
    send_framed(s3, "PUT", s3.target(), b"hello", framing, headers=headers).expect("400 IncompleteBody")
    assert s3.read() is None


harness.finish()
