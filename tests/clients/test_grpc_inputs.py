"""gRPC ignores nothing: each field of each request that reflection describes has an effect or is refused."""

import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
from google.protobuf.descriptor import Descriptor
from google.protobuf.descriptor_pool import DescriptorPool
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase

import harness
from probes import Probes, assert_waits_for_three, fresh

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "examples" / "python"))
from holdfast_grpc import PACKAGE, Holdfast, problem  # noqa: E402

CLIENT = Holdfast(harness.REST_ENDPOINTS[0].split("//")[-1], harness.ADMIN_TOKEN)
POOL = DescriptorPool(ProtoReflectionDescriptorDatabase(CLIENT.channel))
SERVICES = [POOL.FindServiceByName(name) for name in CLIENT.services if name.startswith(PACKAGE)]
WRITES = "Objects.Put Objects.Delete"


def fields(message: Descriptor) -> Iterator[str]:
    """The names of the fields that hold values, at any depth."""
    for field in message.fields:
        is_nested = field.message_type and field.message_type.name != "Timestamp" and not field.message_type.GetOptions().map_entry
        yield from fields(field.message_type) if is_nested else [field.name]


probe = Probes({(f"{service.name}.{method.name}", name)
                for service in SERVICES for method in service.methods for name in fields(method.input_type)})


def call(op: str, **given: Any) -> Any:
    """The response, the list of a stream's messages, or the word of an error."""
    if "position" not in given:
        given = {name: "probed" for name in ("bucket", "key") if (op, name) in probe.documented} | given
    probe.sent |= {(op, name) for name in given}
    service, method = op.split(".")
    try:
        if method == "Put":
            return CLIENT.put(body=given.pop("data", b"12345"), **given)
        answer = getattr(getattr(CLIENT, service), method)(**({"key": given} if method == "Lookup" and "key" in given else given))
        return list(answer) if isinstance(answer, Iterator) else answer
    except grpc.RpcError as error:
        return problem(error)["error"]


def read(**given: Any) -> bytes:
    return b"".join(message.data for message in call("Objects.Get", **given))


call("Buckets.Create", name="probed", r=1, w=1)
for listed in ("probed", "list/a", "list/b/c"):
    call("Objects.Put", key=listed)


@probe("*", "bucket")
def _(op: str, name: str) -> None:
    assert call(op, bucket=fresh()) == "no_such_bucket"


@probe("*", "key")
def _(op: str, name: str) -> None:
    key = call("Objects.Put", key=fresh()).key
    assert key in str(call(op, key=key))


@probe("Buckets.Create", "name n r w conflict sloppy mode")
def _(op: str, name: str) -> None:
    value = {"name": "named", "conflict": 2, "mode": 2, "sloppy": False}.get(name, 1)
    chosen, default = call(op, **{"name": fresh(), name: value}), call(op, name=fresh())
    assert getattr(chosen.bucket, name) == value != getattr(default.bucket, name)


@probe("Buckets.Get Buckets.Delete", "name")
def _(op: str, name: str) -> None:
    bucket = call("Buckets.Create", name=fresh()).bucket
    assert call("Buckets.Get", name=bucket.name).bucket == bucket
    call("Buckets.Delete", name=bucket.name)
    assert call(op, name=bucket.name) == "no_such_bucket"


@probe(WRITES, "w wait_all")
def _(op: str, name: str) -> None:
    option = {name: 3 if name == "w" else True}
    assert_waits_for_three(lambda: len(call(op, key=fresh(), **option).replicas_written), lambda: len(call(op, key=fresh()).replicas_written))


@probe(WRITES, "context")
@probe("Objects.Get", "sibling")
def _(op: str, name: str) -> None:
    key = fresh()
    old, unseen = call("Objects.Put", key=key), call("Objects.Put", key=key, data=b"unseen")
    assert call(op if name == "context" else "Objects.Put", key=key, context=old.context).dot
    assert read(key=key, sibling=unseen.dot) == b"unseen"


@probe(WRITES, "request_id")
def _(op: str, name: str) -> None:
    key = fresh()
    first, retry, other = (call(op, key=key, request_id=request).dot for request in "aab")
    assert first == retry != other


@probe(WRITES, "if_match if_none_match if_match_size if_match_modified")
def _(op: str, name: str) -> None:
    old = call("Objects.Put", key=fresh(), wait_all=True)
    wrong, right = {"if_match": ("other", old.etag), "if_none_match": ("*", "other"), "if_match_size": (0, 5),
                    "if_match_modified": ({"seconds": 1}, {"seconds": old.modified.seconds})}[name]
    assert call(op, key=old.key, **{name: wrong}) == "precondition_failed"
    assert call(op, key=old.key, **{name: right}).dot


@probe("Objects.Put", "data size headers")
def _(op: str, name: str) -> None:
    key = call(op, key=fresh(), data=b"abc", size=3, headers={"expires": "0"}).key
    assert call(op, key=key, size=4) == "bad_request"
    assert read(key=key) == b"abc" and call("Objects.Stat", key=key).versions[0].headers["expires"] == "0"


@probe("Objects.Get Objects.Stat", "r")
def _(op: str, name: str) -> None:
    for r in (1, 3):
        answer = call(op, r=r)
        assert len((answer if op == "Objects.Stat" else answer[0].header.found).clocks) == r


@probe("Objects.Get", "offset length last")
def _(op: str, name: str) -> None:
    assert read(**{name: 2}) == {"offset": b"345", "length": b"12", "last": b"45"}[name]


@probe("Objects.List", "prefix delimiter after limit")
def _(op: str, name: str) -> None:
    value, key = {"prefix": ("list/b", "list/b/c"), "delimiter": ("/", "list/a"), "after": ("list/a", "list/b/c"), "limit": (1, "list/a")}[name]
    assert [one.key for page in call(op, **{"prefix": "list/", name: value}) for one in page.objects] == [key]


@probe("Cluster.Lookup", "position")
def _(op: str, name: str) -> None:
    assert call(op, position="8" * 16).position == "8" * 16


probe.check_complete()
harness.finish()
