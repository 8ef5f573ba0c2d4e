"""Requests that S3 stores are known to answer wrongly, through a node and through a gateway.

The right answers are those of the S3 API reference, RFC 9110, RFC 2047 and XML 1.0.
"""

import re
from email.header import decode_header, make_header
from functools import cache
from itertools import product
from urllib.parse import quote, unquote_plus

import harness
from s3_cases import MISSING_FEATURES, cases
from s3_wire import Client, Headers, Response, Signer, checksum, etag

OLD, NEW = b"the whole film", b"scene two"
ETAG = etag(OLD)
INVALID, NOT_IMPLEMENTED = "400 InvalidArgument", "501 NotImplemented"
WRITES = ["put", "copy", "multipart"]
boto3_client = cache(harness.s3_client)


def write(s3: Client, how: str, headers: Headers) -> Response:
    """Writes NEW in one of the three ways that give an object its headers."""
    if how == "put":
        return s3.ask("PUT", "", headers, NEW)
    if how == "copy":
        s3.put(NEW, key="source")
        source = {"x-amz-copy-source": s3.target(key="source"), "x-amz-metadata-directive": "REPLACE"}
        return s3.ask("PUT", "", {**source, **headers})
    created = s3.ask("POST", "uploads", headers)
    if created.status != 200:
        return created
    upload = "uploadId=" + created.texts("UploadId")[0]
    return s3.ask("POST", upload, body=s3.upload_parts(upload, [NEW]))


def deletion(key: str) -> str:
    return f"<Delete><Object><Key>{key}</Key></Object></Delete>"


@cases("a request that lacks a parameter, or has one too many, does not become another operation", [
    ("PUT", "partNumber=2", INVALID),
    ("PUT", "partNumber=", INVALID),
    ("PUT", "part%4Eumber=2", INVALID),
    ("PUT", "{upload}", INVALID),
    ("PUT", "{upload}&partNumber=0", INVALID),
    ("PUT", "{upload}&partNumber=10001", INVALID),
    ("PUT", "{upload}&partNumber=65537", INVALID),
    ("PUT", "{upload}&partNumber=1&partNumber=2", INVALID),
    ("PUT", "uploadId=&partNumber=1", "404 NoSuchUpload"),
    ("PUT", "versionId=1", INVALID),
    ("PUT", "uploadid=1&partnumber=2", INVALID),
    ("DELETE", "UploadId=1", INVALID),
    ("DELETE", "partNumber=1", INVALID),
    ("DELETE", "{upload}&partNumber=1", INVALID),
    ("DELETE", "uploadId=", "404 NoSuchUpload"),
    ("DELETE", "prefix=a", INVALID),
    ("PUT", "if-none-match=%2A", NOT_IMPLEMENTED),
    ("GET", "part&{upload}&partNumber=1", NOT_IMPLEMENTED),
    *((method, "annotation", NOT_IMPLEMENTED) for method in ("GET", "PUT", "DELETE")),
    *(("PUT", query, NOT_IMPLEMENTED) for query in ("encryption", "renameObject")),
    *(("PUT", query, "400 MalformedXML") for query in ("tagging", "retention", "legal-hold")),
])
def _(s3: Client, method: str, query: str, outcome: str) -> None:
    s3.put(OLD)
    upload = s3.create_upload()
    s3.ask(method, query.format(upload=upload), body=NEW if method == "PUT" else b"").expect(outcome)
    assert s3.read() == OLD
    assert s3.ask("GET", upload).expect("200").texts("Part") == []


@cases("a copied part without its upload replaces nothing", [
    ("partNumber=2", {}),
    ("", {"x-amz-copy-source-range": "bytes=0-1"}),
])
def _(s3: Client, query: str, headers: Headers) -> None:
    s3.put(OLD)
    s3.put(NEW, key="source")
    s3.ask("PUT", query, {"x-amz-copy-source": s3.target(key="source"), **headers}).expect(INVALID)
    assert s3.read() == OLD


@cases("missing features are refused", product(WRITES, MISSING_FEATURES))
def _(s3: Client, how: str, headers: Headers) -> None:
    write(s3, how, headers).expect(NOT_IMPLEMENTED)
    assert s3.read() is None


@cases("a condition on a write holds, fails or is refused, but is never dropped", [
    *(({"if-match": tags}, "200") for tags in (ETAG, ETAG.strip('"'), f'"old", {ETAG}', ['"old"', ETAG], "*")),
    *(({"if-match": tags}, "412") for tags in ('"old"', f"W/{ETAG}", '""')),
    *(({"if-none-match": tags}, "412") for tags in ("*", '"*"', ETAG, f'"old", W/{ETAG}')),
    *(({"if-none-match": tags}, INVALID) for tags in ("", "a," * 33, "a" * 257)),
    ({"if-none-match": ",".join(["a" * 256] * 32)}, "200"),
    ({"if-match": ETAG, "if-none-match": "*"}, "412"),
])
def _(s3: Client, condition: Headers, outcome: str) -> None:
    s3.put(OLD)
    write(s3, "put", condition).expect(outcome)
    assert s3.read() == (NEW if outcome == "200" else OLD)


@cases("what is missing fails a condition on the ETag, but none on size or time")
def _(s3: Client) -> None:
    s3.ask("DELETE", "", {"if-match": "*"}).expect("404 NoSuchKey")
    s3.ask("DELETE", "", {"x-amz-if-match-size": "1"}).expect("204")
    s3.ask("DELETE", "uploadId=" + "0" * 32, {"x-amz-if-match-initiated-time": "Sun, 06 Nov 1994 08:49:37 GMT"}).expect("204")


@cases("a key that stands twice in a multi-delete is judged by each of its conditions")
def _(s3: Client) -> None:
    s3.put(OLD)
    objects = "".join(f"<Object><Key>{s3.key}</Key><ETag>{tag}</ETag></Object>" for tag in ("other", ETAG))
    body = f"<Delete>{objects}</Delete>".encode()
    answer = s3.ask("POST", "delete", {"content-md5": checksum("MD5", body), "amz-sdk-invocation-id": "1"}, body, key="")
    assert answer.texts("Deleted/Key") == answer.texts("Error/Key") == [s3.key] and s3.read() is None


@cases("the tags of a new bucket are kept")
def _(s3: Client) -> None:
    tags = b"<Tags><Tag><Key>a</Key><Value>b</Value></Tag></Tags>"
    document = b"<CreateBucketConfiguration>%b</CreateBucketConfiguration>" % tags
    s3.send_signed("PUT", f"/{s3.key}", body=document).expect("200")
    assert s3.send_signed("GET", f"/{s3.key}?tagging").texts("Tag/Value") == ["b"]


@cases("a multi-delete deletes the key that its XML spells, and no other", [
    ("<![CDATA[1&2]]>", "1&2"),
    ("<![CDATA[&amp;]]]]><![CDATA[>]]>z", "&amp;]]>z"),
    ("&#128512;", "\U0001f600"),
    ("&#x1F600;&#xe9;", "\U0001f600é"),
    ("&lt;&gt;&amp;&quot;&apos;", "<>&\"'"),
    ("&amp;lt;", "&lt;"),
    ("<!-- a comment -->a", "a"),
    ("<?an instruction?>a", "a"),
    (" ", " "),
    ("&#13;&#10;&#9;", "\r\n\t"),
    # XML 1.0 reads this as a line feed. Holdfast does not, because that is another object's key.
    ("a\r\nb", "a\r\nb"),
    ("%20+", "%20+"),
])
def _(s3: Client, spelled: str, meant: str) -> None:
    s3.put(OLD)
    s3.put(OLD, key=s3.key + meant)
    assert s3.delete_objects(deletion(s3.key + spelled)).expect("200").texts("Deleted/Key") == [s3.key + meant]
    assert (s3.read(), s3.read(s3.key + meant)) == (OLD, None)


@cases("well-formed XML is read, and other XML deletes nothing", [
    ('\ufeff<?xml version="1.0" encoding="UTF-8"?>\n' + deletion("KEY") + "\n<!-- end -->", "200"),
    ("<Delete xmlns='http://s3.amazonaws.com/doc/2006-03-01/'>\n <Object ><Key>KEY</Key ></Object></Delete>", "200"),
    *((document, "400 MalformedXML") for document in [
        *map(deletion, ["KEY<b/>", "KEY&unknown;", "KEY&", "KEY&#xD800;", "KEY<![CDATA[", "a</Key><Key>KEY"]),
        deletion("KEY").removesuffix("</Delete>"),
        deletion("KEY").replace("Delete", "Keep"),
        deletion("KEY").replace("</Key>", "</Key><Unless>1</Unless>"),
        deletion("KEY") * 2,
        '<!DOCTYPE Delete [<!ENTITY k "KEY">]>' + deletion("&k;"),
        "<Delete>" + "<Object><Key>KEY</Key></Object>" * 1001 + "</Delete>",
        "<Delete>" + "<Object>" * 100_000,
    ]),
])
def _(s3: Client, document: str, outcome: str) -> None:
    s3.put(OLD)
    s3.delete_objects(document.replace("KEY", s3.key)).expect(outcome)
    assert s3.read() == (None if outcome == "200" else OLD)


@cases("a completion reads every spelling of an ETag", ['<![CDATA["%s"]]>', "&#34;%s&#x22;", "&quot;%s&quot;", "%s"])
def _(s3: Client, spelling: str) -> None:
    upload = s3.create_upload()
    document = s3.upload_parts(upload, [OLD]).decode().replace(ETAG, spelling % ETAG.strip('"'))
    s3.ask("POST", upload, body=document.encode()).expect("200")
    assert s3.read() == OLD


@cases("every XML answer spells a key as it is", ["\r.eml", "\r\n\t", "<&>\"'", "]]>", " +%2F", "/../a//", "\x85\u2028"])
def _(s3: Client, ending: str) -> None:
    s3.key += ending
    prefix = f"prefix={quote(s3.key, '')}"
    responses = [s3.ask("GET"), s3.ask("POST", "uploads"), s3.ask("GET", f"uploads&{prefix}", key="")]
    upload = "uploadId=" + responses[1].texts("UploadId")[0]
    responses += [s3.ask("GET", upload), s3.ask("POST", upload, body=s3.upload_parts(upload, [OLD]))]
    responses += [s3.ask("GET", listing + prefix, key="") for listing in ("", "list-type=2&", "versions&")]
    for response in responses:
        assert response.texts("Key") == [s3.key], response.body


@cases("a key with a control character can be listed, aborted and deleted", ["\r", "\x01", "\x1b"])
def _(s3: Client, character: str) -> None:
    query = f"encoding-type=url&prefix={s3.key}"
    spelled = f"{s3.key}&#{ord(character)};"
    s3.key += character
    s3.put(OLD)
    # XML 1.0 cannot spell most of these, so only the listings with `encoding-type` are parsed.
    created = s3.ask("POST", "uploads").expect("200")
    for listing in ("", "list-type=2&", "versions&", "uploads&"):
        listed = s3.ask("GET", listing + query, key="")
        assert [unquote_plus(key) for key in listed.texts("Key")] == [s3.key]
    s3.ask("DELETE", "uploadId=" + listed.texts("UploadId")[0]).expect("204")
    deleted = s3.delete_objects(deletion(spelled)).expect("200")
    assert character.encode() not in created.body + deleted.body
    assert s3.read() is None


@cases("GetObjectAttributes reads a list of attributes", ["ETag,ObjectSize", "ObjectSize, ETag", ["ETag", "ObjectSize"]])
def _(s3: Client, attributes: str | list[str]) -> None:
    s3.put(OLD)
    response = s3.ask("GET", "attributes", {"x-amz-object-attributes": attributes}).expect("200")
    found = [response.texts(name) for name in ("ETag", "ObjectSize", "StorageClass")]
    assert found == [[ETAG.strip('"')], [str(len(OLD))], []], found


@cases("a copy may ask for no tags, and a copy onto itself must ask for something", [
    ("-copy", {"x-amz-tagging-directive": "REPLACE"}, "200"),
    ("-copy", {"x-amz-tagging-directive": "REPLACE", "x-amz-tagging": ""}, "200"),
    ("-copy", {"x-amz-tagging-directive": "COPY"}, "200"),
    ("", {"x-amz-storage-class": "STANDARD"}, "200"),
    ("", {}, "400 InvalidRequest"),
])
def _(s3: Client, ending: str, headers: Headers, outcome: str) -> None:
    s3.put(OLD, {"x-amz-meta-a": "b"})
    source = s3.target()
    s3.key += ending
    s3.ask("PUT", "", {"x-amz-copy-source": source, **headers}).expect(outcome)
    assert (s3.read(), s3.head()["x-amz-meta-a"]) == (OLD, "b")


@cases("ranges follow RFC 9110, section 14", [
    (b"", "bytes=-8", "200", b"", None),
    (b"", "bytes=-0", "416", None, "bytes */0"),
    (b"", "bytes=0-", "416", None, "bytes */0"),
    (b"abc", "bytes=-8", "206", b"abc", "bytes 0-2/3"),
    (b"abc", "bytes=-0", "416", None, "bytes */3"),
    (b"abc", "bytes=3-", "416", None, "bytes */3"),
    (b"abc", "bytes=1-" + "9" * 30, "206", b"bc", "bytes 1-2/3"),
    *((b"abc", ignored, "200", b"abc", None) for ignored in ("bytes=2-1", "lines=0-1", "bytes=0-0,2-2", "bytes=x")),
])
def _(s3: Client, stored: bytes, wanted: str, status: str, body: bytes | None, content_range: str | None) -> None:
    s3.put(stored)
    for method in ("HEAD", "GET"):
        response = s3.ask(method, "", {"range": wanted}).expect(status)
        assert response.headers.get("content-range") == content_range, response.headers
    assert response.outcome == "416 InvalidRange" if body is None else response.body == body


@cases("an object's headers come back as S3 keeps them", [(how, *row) for how in WRITES for row in [
    *(("expires", text, text) for text in ("0", "never", "2099-01-01T00:00:00Z", "Sunday, 06-Nov-94 08:49:37 GMT")),
    *((name, ["a", "b"], "a,b") for name in ("x-amz-meta-twice", "cache-control", "content-language")),
    ("content-type", "no type", "no type"),
    ("x-amz-meta-spaces", "a  b", "a  b"),
    ("x-amz-meta-empty", "", ""),
]])
def _(s3: Client, how: str, name: str, sent: str | list[str], kept: str) -> None:
    write(s3, how, {name: sent}).expect("200")
    assert s3.head()[name] == kept, s3.head()


@cases("metadata outside ASCII comes back in the form of RFC 2047", [(how, *row) for how in WRITES for row in [
    ("Köln", "Köln"),
    ("=?UTF-8?B?S8O2bG4=?=", "Köln"),
    ("東京 ?=_" * 30, "東京 ?=_" * 30),
]])
def _(s3: Client, how: str, sent: str, meant: str) -> None:
    write(s3, how, {"x-amz-meta-town": sent}).expect("200")
    for method in ("HEAD", "GET"):
        value = s3.ask(method).headers["x-amz-meta-town"]
        assert value.isascii() and value.startswith("=?UTF-8?"), value
        assert str(make_header(decode_header(value))) == meant, value


PAST = ["Sun, 06 Nov 1994 08:49:37 GMT", "Sunday, 06-Nov-94 08:49:37 GMT", "Sun Nov  6 08:49:37 1994"]


@cases("conditions of reads and of copies follow RFC 9110, section 13", [
    *(({"if-none-match": tags}, "304") for tags in (f'"old", {ETAG}', ['"old"', ETAG], f"W/{ETAG}", "*")),
    *(({"if-match": tags}, "200") for tags in (f'"a,b",{ETAG}', ['"old"', ETAG], ETAG.strip('"'), "*")),
    *(({"if-match": tags}, "412") for tags in ('"old", "older"', f"W/{ETAG}", '"*"')),
    *(({"if-modified-since": date}, "200") for date in [*PAST, "yesterday"]),
    *(({"if-unmodified-since": date}, "412") for date in PAST),
    ({"if-none-match": '"old", "older"'}, "200"),
    ({"if-unmodified-since": "yesterday"}, "200"),
    ({"if-match": ETAG, "if-unmodified-since": PAST[0]}, "200"),
    ({"if-none-match": ETAG, "if-modified-since": PAST[0]}, "304"),
])
def _(s3: Client, conditions: Headers, status: str) -> None:
    s3.put(OLD)
    for method in ("GET", "HEAD"):
        s3.ask(method, "", conditions).expect(status)
    copy = {f"x-amz-copy-source-{name}": value for name, value in conditions.items()}
    copy["x-amz-copy-source"] = s3.target()
    s3.key += "-copy"
    for query in ("", f"{s3.create_upload()}&partNumber=1"):
        s3.ask("PUT", query, copy).expect("200" if status == "200" else "412 PreconditionFailed")
    assert s3.read() == (OLD if status == "200" else None)


@cases("a 304 has the headers that a cache needs", product(
    ["GET", "HEAD"], [("if-none-match", "etag"), ("if-modified-since", "last-modified")],
))
def _(s3: Client, method: str, condition: tuple[str, str]) -> None:
    caching = {"cache-control": "max-age=9", "expires": PAST[0]}
    s3.put(OLD, caching)
    response = s3.ask(method, "", {condition[0]: s3.head()[condition[1]]}).expect("304")
    assert {**caching, "etag": ETAG}.items() <= response.headers.items(), response.headers


@cases("only an object that was uploaded in parts has a count of parts", product(WRITES, ["GET", "HEAD"]))
def _(s3: Client, how: str, method: str) -> None:
    write(s3, how, {}).expect("200")
    headers = s3.ask(method, "partNumber=1").expect("206").headers
    assert headers.get("x-amz-mp-parts-count") == ("1" if how == "multipart" else None)
    assert headers["content-range"] == "bytes 0-8/9"
    s3.ask(method, "partNumber=2").expect("416")


def presign(s3: Client, version: str, operation: str, expires_s: int = 60, **arguments: object) -> str:
    client = boto3_client(s3.url, signature_version=version)
    url: str = client.generate_presigned_url(operation, {"Bucket": s3.bucket, **arguments}, expires_s)
    return url.removeprefix(s3.url)


@cases("boto3's presigned listings work", product(
    ["s3", "s3v4"], ["list_objects", "list_objects_v2", "list_object_versions", "list_multipart_uploads"],
))
def _(s3: Client, version: str, operation: str) -> None:
    s3.put(OLD)
    s3.create_upload()
    assert s3.send("GET", presign(s3, version, operation, Prefix=s3.key)).expect("200").texts("Key") == [s3.key]


@cases("a presigned URL does what was signed, and nothing else", product(["s3", "s3v4"], ["", " +%ü?/"]))
def _(s3: Client, version: str, ending: str) -> None:
    s3.key += ending
    put = presign(s3, version, "put_object", Key=s3.key)
    s3.send("PUT", put, body=OLD).expect("200")
    s3.send("PUT", put, {"x-amz-meta-added": "1"}, NEW).expect("403")
    s3.send("PUT", put + "&x-amz-meta-added=1", body=NEW).expect("403")
    s3.send("PUT", put.replace("case", "other", 1), body=NEW).expect("403 SignatureDoesNotMatch")
    s3.send("DELETE", put).expect("403 SignatureDoesNotMatch")
    got = s3.send("GET", presign(s3, version, "get_object", Key=s3.key, ResponseContentType="a/b; c=d")).expect("200")
    assert (got.body, got.headers["content-type"]) == (OLD, "a/b; c=d")
    s3.send("DELETE", presign(s3, version, "delete_object", Key=s3.key)).expect("204")
    assert s3.read() is None


@cases("SignatureDoesNotMatch tells what the server has signed")
def _(s3: Client) -> None:
    signer = Signer("another secret")
    refused = s3.send_signed("PUT", s3.target(), {"x-amz-meta-a": "<&>"}, NEW, signer)
    assert refused.expect("403 SignatureDoesNotMatch").texts("CanonicalRequest") == [signer.canonical_request]
    assert refused.texts("StringToSign") == [signer.string_to_sign]
    assert refused.texts("SignatureProvided") == [signer.signature]
    for version, element in (("s3", "StringToSign"), ("s3v4", "CanonicalRequest")):
        refused = s3.send("PUT", presign(s3, version, "get_object", Key=s3.key)).expect("403 SignatureDoesNotMatch")
        assert re.match(rf"(?s)PUT\n.*{s3.target()}", refused.texts(element)[0])
    s3.send("PUT", presign(s3, "s3", "put_object", -5, Key=s3.key)).expect("403 AccessDenied")
    assert s3.read() is None


harness.finish()
