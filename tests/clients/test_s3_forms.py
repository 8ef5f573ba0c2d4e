"""Uploads by browser forms, signed with SigV4 and SigV2, through a node and through a gateway.

The right answers are those of "POST Object" and "POST Policy" in the S3 API reference, of RFC 7578
and of RFC 2046, section 5.1.
"""

import hmac
import json
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, closing
from email.header import decode_header, make_header
from itertools import product
from urllib.parse import parse_qsl, unquote

import harness
from harness import ACCESS_KEY, MIB, SECRET_KEY, random_bytes
from s3_cases import KEPT_FEATURES, MISSING_FEATURES, cases
from s3_wire import DIGESTS, Client, Response, Signer, b64, checksum, checksum_header, etag

Fields = Mapping[str, str]
DATA = b"from Ann"
DENIED, BAD_POLICY = "403 AccessDenied", "400 InvalidPolicyDocument"
FORM_TYPE = "multipart/form-data; boundary=cut"


def both_versions(rows: Iterable[tuple[object, ...]]) -> list[tuple[object, ...]]:
    return [(version, *row) for row, version in product(rows, (4, 2))]


def sign(
    s3: Client, fields: Fields = {}, conditions: Sequence[object] | None = None, *, version: int = 4,
    age_s: int = 0, life_s: int = 3600, secret: str = SECRET_KEY, edit: Callable[[str], str] = str,
) -> dict[str, str]:
    """The fields of a signed form. Without conditions, its policy demands the fields as they are."""
    signer = Signer(secret, age_s)
    credential = f"{ACCESS_KEY}/{signer.scope}"
    v4 = {"x-amz-algorithm": "AWS4-HMAC-SHA256", "x-amz-credential": credential, "x-amz-date": signer.date}
    exact = {**(v4 if version == 4 else {}), **(fields if conditions is None else {})}
    demands = [{"bucket": s3.bucket}, ["starts-with", "$key", s3.key], *(conditions or [])]
    demands += [{name: value} for name, value in exact.items()]
    expiration = time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(time.time() - age_s + life_s))
    policy = b64(edit(json.dumps({"expiration": expiration, "conditions": demands})).encode())
    v2 = {"AWSAccessKeyId": ACCESS_KEY, "signature": b64(hmac.digest(secret.encode(), policy.encode(), "sha1"))}
    proof = {**v4, "x-amz-signature": signer.sign(policy)} if version == 4 else v2
    return {"key": s3.key, **fields, "policy": policy, **proof}


def part(name: str, value: bytes, parameters: str = "") -> bytes:
    return f'--cut\r\nContent-Disposition: form-data; name="{name}"{parameters}\r\n\r\n'.encode() + value + b"\r\n"


def encode(fields: Fields, data: bytes = DATA, filename: str = "a.txt") -> bytes:
    parts = [part(name, value.encode()) for name, value in fields.items()]
    return b"".join([*parts, part("file", data, f'; filename="{filename}"'), b"--cut--\r\n"])


def post(s3: Client, body: bytes, content_type: str = FORM_TYPE) -> Response:
    return s3.send("POST", f"/{s3.bucket}", {"content-type": content_type}, body)


def submit(s3: Client, fields: Fields, outcome: str = "204", data: bytes = DATA) -> Response:
    """Posts a form, and asserts that the file is stored exactly if the outcome is a success."""
    response = post(s3, encode(fields, data)).expect(outcome)
    assert s3.read(fields.get("key") or None) == (data if response.status < 400 else None)
    return response


@cases("boto3's forms work, and each visitor's file gets its own key", ["s3", "s3v4"])
def _(s3: Client, version: str) -> None:
    client = harness.s3_client(s3.url, signature_version=version)
    fields = client.generate_presigned_post(s3.bucket, s3.key + "/${filename}")["fields"]
    for name in ("ann", "bob"):
        post(s3, encode(fields, name.encode(), name)).expect("204")
    assert [s3.read(f"{s3.key}/{name}") for name in ("ann", "bob", "${filename}")] == [b"ann", b"bob", None]


@cases("${filename} is replaced in all fields before the policy is checked", both_versions([
    ("a.txt", "a.txt"),
    ("../../a.txt", "a.txt"),
    ("C:\\Program Files\\new\\a.txt", "a.txt"),
    ("a; name=b %41.txt", "a; name=b %41.txt"),
    ("Köln.txt", "Köln.txt"),
    ("${filename}x", "${filename}x"),
    ("", ""),
]))
def _(s3: Client, version: int, sent: str, name: str) -> None:
    fields = {"key": s3.key + "/${filename}", "x-amz-meta-name": "${filename}|${filename}"}
    form = sign(s3, fields, [{"key": f"{s3.key}/{name}"}, {"x-amz-meta-name": f"{name}|{name}"}], version=version)
    post(s3, encode(form, filename="other")).expect(DENIED)
    post(s3, encode(form, filename=sent)).expect("204")
    s3.key += f"/{name}"
    assert str(make_header(decode_header(s3.head()["x-amz-meta-name"]))) == f"{name}|{name}"


@cases("every condition must hold, and every field needs a condition", both_versions([
    ({"x-amz-meta-a": "bc"}, [["eq", "$x-amz-meta-a", "bc"]], "204"),
    ({"x-amz-meta-a": "bc"}, [["eq", "$x-amz-meta-a", "b"]], DENIED),
    ({"x-amz-meta-a": "bc"}, [{"x-amz-meta-a": "BC"}], DENIED),
    ({"X-Amz-Meta-A": "bc"}, [["StArTs-WiTh", "$x-amz-META-a", "b"]], "204"),
    ({"x-amz-meta-a": "bc"}, [["starts-with", "$x-amz-meta-a", ""]], "204"),
    ({"x-amz-meta-a": "bc"}, [["starts-with", "$x-amz-meta-a", "c"]], DENIED),
    ({"x-amz-meta-a": "bc"}, [["starts-with", "$x-amz-meta-a", "b"], {"x-amz-meta-a": "bd"}], DENIED),
    ({"x-amz-meta-a": "b,c"}, [["starts-with", "$x-amz-meta-a", "b"]], "204"),
    ({"Content-Type": "image/png,image/gif"}, [["starts-with", "$Content-Type", "image/"]], "204"),
    ({"Content-Type": "image/png,text/html"}, [["starts-with", "$Content-Type", "image/"]], DENIED),
    ({}, [{"x-amz-meta-a": "b"}], DENIED),
    ({}, [["starts-with", "$Content-Type", "image/"]], DENIED),
    ({}, [{"bucket": "other"}], DENIED),
    ({"key": "elsewhere"}, [], DENIED),
    *(({name: "private"}, [], DENIED) for name in ("x-amz-meta-a", "acl", "Content-Type", "redirect", "comment")),
    ({"x-ignore-a": "b", "X-Ignore-C": "d"}, [], "204"),
    ({"Filename": "a.txt"}, [["starts-with", "$Filename", ""]], "204"),
    ({}, [["content-length-range", 8, 8]], "204"),
    ({}, [["content-length-range", "1", "8"]], "204"),
    ({}, [["content-length-range", 0, 7]], "400 EntityTooLarge"),
    ({}, [["content-length-range", 9, 99]], "400 EntityTooSmall"),
    ({}, [["content-length-range", 0, 7], ["content-length-range", 0, 99]], "400 EntityTooLarge"),
    *(({}, [bad], BAD_POLICY) for bad in (["content-length-range", 0], ["ends-with", "$key", ""], ["eq", "$key"], 1)),
    ({}, [{}], BAD_POLICY),
]))
def _(s3: Client, version: int, fields: Fields, conditions: list[object], outcome: str) -> None:
    submit(s3, sign(s3, fields, conditions, version=version), outcome)


@cases("a policy is read as the reference writes it, and must name bucket, key and expiration", both_versions([
    (".000Z", "Z", "204"),
    ("}]}", "},\n]}", "204"),
    ("5$", "5\\$", "204"),
    ("5$", "5\\u0024", "204"),
    ('{"bucket": "BUCKET"}, ', "", DENIED),
    ('["starts-with", "$key", "KEY"], ', "", DENIED),
    ("expiration", "EXPIRATION", BAD_POLICY),
    ("conditions", "CONDITIONS", BAD_POLICY),
    (".000Z", " o'clock", BAD_POLICY),
    ("}]}", "}]", BAD_POLICY),
    ('"conditions": ', '"conditions": ' + "[" * 5000, BAD_POLICY),
]))
def _(s3: Client, version: int, old: str, new: str, outcome: str) -> None:
    def edit(policy: str) -> str:
        before, after = policy.split(old.replace("BUCKET", s3.bucket).replace("KEY", s3.key))
        return before + new + after

    submit(s3, sign(s3, {"x-amz-meta-price": "5$"}, version=version, edit=edit), outcome)


@cases("a form lives as long as its policy says", both_versions([
    (16 * 60, 3600, "204"),
    (3 * 86400, 4 * 86400, "204"),
    (30 * 86400, 31 * 86400, "204"),
    (10, 5, DENIED),
]))
def _(s3: Client, version: int, age_s: int, life_s: int, outcome: str) -> None:
    submit(s3, sign(s3, version=version, age_s=age_s, life_s=life_s), outcome)


@cases("a form that is not signed for this policy and this bucket stores nothing", [4, 2])
def _(s3: Client, version: int) -> None:
    form = sign(s3, version=version)
    submit(s3, {"key": s3.key}, DENIED)
    submit(s3, sign(s3, version=version, secret="another"), "403 SignatureDoesNotMatch")
    submit(s3, form | {"policy": sign(s3, version=version, life_s=9999)["policy"]}, "403 SignatureDoesNotMatch")
    submit(s3, {name: value.replace(ACCESS_KEY, "NOBODY") for name, value in form.items()}, "403 InvalidAccessKeyId")
    for missing in ("key", "policy", "signature"):
        submit(s3, {name: value for name, value in form.items() if not name.endswith(missing)}, "400 InvalidArgument")
    other = Client(s3.url, s3.key)
    other.ask("PUT", key="").expect("200")
    submit(other, form, DENIED)
    assert post(other, encode(form | {"bucket": s3.bucket})).status in (400, 403)
    assert (other.read(s3.key), s3.read()) == (None, None)


@cases("a field means what the header of its name means", [4, 2])
def _(s3: Client, version: int) -> None:
    kept = {
        "Cache-Control": "max-age=9", "Content-Type": "image/png", "Content-Disposition": 'inline; filename="a"',
        "Content-Encoding": "gzip", "Content-Language": "de", "Expires": "0", "X-Amz-Meta-Name": "Ann",
    }
    others = {"acl": "private", "x-amz-storage-class": "STANDARD", "Content-MD5": checksum("MD5", DATA)}
    submit(s3, sign(s3, kept | others | {"bucket": s3.bucket}, version=version))
    found = s3.head()
    assert {name: found.get(name.lower()) for name in kept} == kept, found


@cases("a form asks for encryption and tags as headers do", both_versions(KEPT_FEATURES))
def _(s3: Client, version: int, fields: Fields, key: Fields, shown: tuple[str, str]) -> None:
    post(s3, encode(sign(s3, fields, version=version), DATA)).expect("204")
    read = s3.ask("GET", "", key).expect("200")
    assert read.body == DATA and shown in read.headers.items(), read.headers


@cases("a field that cannot be kept refuses the form", both_versions([
    *((fields, "501 NotImplemented") for fields in [
        *MISSING_FEATURES,
        {"If-None-Match": "*"},
    ]),
    ({"acl": "public-read"}, "400 AccessControlListNotSupported"),
    ({"Content-MD5": checksum("MD5", b"")}, "400 BadDigest"),
    ({"x-amz-meta-long": "a" * 3000}, "400 MetadataTooLarge"),
    ({"Cache-Control": "a\r\nSet-Cookie: b"}, "400 InvalidArgument"),
    ({"x-amz-copy-source": "node/source"}, "400 InvalidArgument"),
]))
def _(s3: Client, version: int, fields: Fields, outcome: str) -> None:
    submit(s3, sign(s3, fields, version=version), outcome)


@cases("a form's checksum is verified and kept", product(DIGESTS, [True, False]))
def _(s3: Client, algorithm: str, names_algorithm: bool) -> None:
    name, value = checksum_header(algorithm), checksum(algorithm, DATA)
    form = sign(s3, {name: value} | ({"x-amz-checksum-algorithm": algorithm} if names_algorithm else {}))
    submit(s3, form, "400 BadDigest", b"damaged")
    assert submit(s3, form).headers[name] == s3.head()[name] == value


@cases("a success has the status that the form asks for, and the object's URL", [
    ({}, "204"),
    *(({"success_action_status": status}, status) for status in ("200", "201", "204")),
    *(({"success_action_status": status}, "204") for status in ("404", "fine", "")),
    *(({"success_action_redirect": url}, "204") for url in ("/thanks", "")),
    ({"success_action_redirect": "thanks", "success_action_status": "201"}, "201"),
])
def _(s3: Client, fields: Fields, status: str) -> None:
    s3.key += "/a &?ü"
    response = submit(s3, sign(s3, fields), status)
    url = response.headers["location"]
    assert unquote(url) == f"{s3.url}/{s3.bucket}/{s3.key}" and url.endswith("%3F%C3%BC"), url
    assert response.headers["etag"] == etag(DATA)
    if status == "201":
        found = [response.texts(name)[0] for name in ("Location", "Bucket", "Key", "ETag")]
        assert found == [url, s3.bucket, s3.key, etag(DATA)], found
    else:
        assert response.body == b""


@cases("only a success redirects, with bucket, key and ETag", product(
    ["success_action_redirect", "redirect"], ["", "?from=form"], ["", "#top"],
))
def _(s3: Client, field: str, query: str, fragment: str) -> None:
    s3.key += "/a &+ü"
    fields = {field: f"https://app.example/thanks{query}{fragment}", "success_action_status": "201"}
    assert "location" not in submit(s3, sign(s3, fields, life_s=-5), DENIED).headers
    url = submit(s3, sign(s3, fields), "303").headers["location"]
    page, _, found = url.removesuffix(fragment).partition("?")
    assert page == "https://app.example/thanks" and url.endswith(fragment), url
    assert parse_qsl(found) == [*parse_qsl(query[1:]), ("bucket", s3.bucket), ("key", s3.key), ("etag", etag(DATA))], url


@cases("every spelling of multipart/form-data is read, and a broken form stores nothing", [
    (b'a.txt"', b'a.txt"\r\nContent-Type: text/plain\r\nContent-Length: 8', "204"),
    (b"--cut\r\n", b"--cut\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: binary\r\n", "204"),
    (b"Content-Disposition: form-data; name", b"content-disposition:form-data;NAME", "204"),
    (b'name="file"; filename="a.txt"', b"filename=a.txt; name=file; filename*=utf-8''a.txt", "204"),
    (b'name="file"; filename="a.txt"', b'name="File"', "204"),
    (b'--cut\r\nContent-Disposition: form-data; name="key"', b"preamble\r\n" + part("key", b"").rstrip(), "204"),
    (b"--cut\r\n", b"--cut \t\r\n", "204"),
    (b"--cut--\r\n", b"--cut--", "204"),
    (b"--cut--\r\n", b"--cut--\r\nepilogue", "204"),
    (b"--cut--", part("submit", b"Upload") + part("key", b"ignored") + b"--cut--", "204"),
    (b"\r\n--cut--\r\n", b"", "400"),
    (b"--cut--\r\n", b"--cu", "400"),
    (b"--cut", b"--other", "400 MalformedPOSTRequest"),
    (b'name="file"; filename="a.txt"', b'name="x-ignore-file"', "400"),
    (b'name="key"', b'name="x-ignore-a"\r\n\r\n' + b"a" * 100_000 + b"\r\n" + part("key", b"").rstrip(), "400"),
])
def _(s3: Client, old: bytes, new: bytes, outcome: str) -> None:
    body = encode(sign(s3))
    assert old in body
    post(s3, body.replace(old, new)).expect(outcome)
    assert s3.read() == (DATA if outcome == "204" else None)


@cases("the boundary is found in every spelling", [
    'multipart/form-data; boundary="cut"',
    "Multipart/Form-Data;charset=utf-8;Boundary=cut",
    "multipart/form-data; boundary=cut; charset=utf-8",
])
def _(s3: Client, content_type: str) -> None:
    post(s3, encode(sign(s3)), content_type).expect("204")
    assert s3.read() == DATA


@cases("a second key does not escape the policy", ["before", "after"])
def _(s3: Client, place: str) -> None:
    second = {"KEY": "elsewhere"}
    post(s3, encode(second | sign(s3) if place == "before" else sign(s3) | second))
    assert s3.read("elsewhere") is None


@cases("a file may be empty, or resemble the boundary", [b"", b"\r\n", b"a--cut--\r\n", b"\r\n--cu" * 100_000 + b"\r"])
def _(s3: Client, data: bytes) -> None:
    submit(s3, sign(s3), data=data)


@cases("a file of 20 MiB is stored, and its length is checked to the byte")
def _(s3: Client) -> None:
    data = random_bytes(20 * MIB)
    submit(s3, sign(s3, {}, [["content-length-range", 0, len(data) - 1]]), "400 EntityTooLarge", data)
    response = submit(s3, sign(s3, {}, [["content-length-range", len(data), len(data)]]), data=data)
    assert response.headers["etag"] == etag(data)


@cases("fields that ${filename} makes too long are refused, and the file stays as it is")
def _(s3: Client) -> None:
    post(s3, encode(sign(s3) | {"x-ignore-a": "${filename}" * 5_000}, filename="n" * 50_000)).expect("400 MalformedPOSTRequest")
    submit(s3, sign(s3), data=b"${filename}")


@cases("a small form that grows by ${filename} needs room in the memory for forms")
def _(s3: Client) -> None:
    growing = encode(sign(s3) | {f"x-ignore-{name}": "${filename}" * 50 for name in "abc"}, filename="n" * 1_000)

    def until(status: int) -> None:
        deadline = time.monotonic() + 10
        while post(s3, growing).status != status:
            assert time.monotonic() < deadline, f"the form never gets {status}"

    with ExitStack() as unfinished:
        # Each of these forms reserves 1 MiB of the 64.
        for _ in range(64):
            connection = unfinished.enter_context(closing(Client(s3.url, s3.bucket).connection))
            headers = {"content-type": FORM_TYPE, "content-length": str(MIB)}
            connection.request("POST", f"/{s3.bucket}", part("x-ignore-a", b"a" * 40_000) * 2, headers)
        until(503)
        submit(s3, sign(s3))
    until(204)


harness.finish()
