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
    probe.sent |= {(op, name) for message in given.values() if isinstance(message, dict) for name in message}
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
call("Buckets.Create", name="locks")
call("Versions.SetSettings", bucket="locks", object_lock=True)
for listed in ("list/a", "list/b/c"):
    call("Objects.Put", bucket="locks", key=listed)
LONG_AGO, FAR_AHEAD = {"seconds": 1}, {"seconds": 2**35}
# The fields without which a method fails.
NEEDS: dict[str, dict[str, Any]] = {
    "Versions.SetSettings": {"keep_versions_days": 0},
    "Versions.Restore": {"version_id": "null"},
    "Versions.PlanRewind": {"to": LONG_AGO},
    "Versions.SetLock": {"legal_hold": False},
}


def new_version() -> dict[str, str]:
    put = call("Objects.Put", bucket="locks", key=fresh())
    return {"bucket": "locks", "key": put.key, "version_id": put.version_id}


@probe("*", "bucket")
def _(op: str, name: str) -> None:
    assert call(op, bucket=fresh(), **NEEDS.get(op, {})) == "no_such_bucket"


@probe("*", "key")
def _(op: str, name: str) -> None:
    version = new_version()
    given = NEEDS.get(op, {}) | (version if op == "Versions.Restore" else {"bucket": "locks", "key": version["key"]})
    answer = str(call(op, **given))
    assert version["key"] in answer or version["version_id"] in answer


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


@probe("*", "version_id")
def _(op: str, name: str) -> None:
    old = new_version()
    call("Objects.Put", bucket="locks", key=old["key"], data=b"newer")
    answer = call(op, **NEEDS.get(op, {}) | old)
    assert read(bucket="locks", key=old["key"]) == b"12345" if op == "Versions.Restore" else old[name] in str(answer)
    assert call(op, **NEEDS.get(op, {}) | old | {name: "no id"}) == "bad_request"


@probe("Versions.Restore", "request_id")
def _(op: str, name: str) -> None:
    old = new_version()
    first, retry, other = (call(op, **old, request_id=request).version_id for request in "aab")
    assert first == retry != other


@probe("Versions.List Versions.PlanRewind", "only_key prefix delimiter after limit")
def _(op: str, name: str) -> None:
    value, key = {"only_key": ("list/b/c", "list/b/c"), "prefix": ("list/b", "list/b/c"), "delimiter": ("/", "list/a"),
                  "after": ("list/a", "list/b/c"), "limit": (1, "list/a")}[name]
    page = call(op, **NEEDS.get(op, {}) | {"bucket": "locks", "prefix": "" if name == "only_key" else "list/", name: value})
    assert [one.key for one in (page.versions if op == "Versions.List" else page.changes)] == [key]


@probe("Versions.List", "after_version")
def _(op: str, name: str) -> None:
    old = new_version()
    call("Objects.Delete", bucket="locks", key=old["key"])
    first = call(op, bucket="locks", only_key=old["key"], limit=1)
    [rest] = call(op, bucket="locks", only_key=old["key"], after=first.next, after_version=first.next_version).versions
    assert first.versions[0].delete_marker and rest.version_id == old["version_id"]
    assert call("Versions.Undelete", bucket="locks", key=old["key"]).markers_removed == 1


@probe("Objects.List Versions.PlanRewind", "at to")
def _(op: str, name: str) -> None:
    answers = [call(op, bucket="locks", prefix="list/", **{name: time}) for time in (LONG_AGO, FAR_AHEAD)]
    assert ["list/a" in str(answer) for answer in answers] == [name == "to", name == "at"]
    assert call(op, bucket="locks", **{name: {"seconds": -1}}) == "bad_request"


@probe("Objects.Delete Versions.SetLock", "bypass_governance mode until remove_retention")
def _(op: str, name: str) -> None:
    version = new_version()
    retention = call("Versions.SetLock", **version, retention={"mode": 1, "until": FAR_AHEAD}).retention
    assert (retention.mode, retention.until.seconds) == (1, FAR_AHEAD["seconds"])
    weaker = version | ({"remove_retention": True} if op == "Versions.SetLock" else {})
    assert call(op, **weaker) == "locked" and call(op, **weaker, bypass_governance=True).version_id


@probe("Versions.SetLock", "legal_hold confirm_compliance")
def _(op: str, name: str) -> None:
    version, strict = new_version(), {"mode": 2, "until": FAR_AHEAD}
    assert call(op, **version, legal_hold=True).legal_hold
    assert call(op, **version, retention=strict) == "would_be_irreversible"
    assert call(op, **version, retention=strict, confirm_compliance=True) == call("Versions.GetLock", **version)


@probe("Versions.SetSettings", "versioning object_lock mode days years remove_default_retention keep_versions_days confirm_compliance")
def _(op: str, name: str) -> None:
    bucket = call("Buckets.Create", name=fresh()).bucket.name
    strict = {"default_retention": {"mode": 2, "years" if name == "years" else "days": 3}}
    given, shown = {
        "versioning": ({name: 3}, "SUSPENDED"),
        "object_lock": ({name: True}, "object_lock: true"),
        "keep_versions_days": ({name: 7}, f"{name}: 7"),
    }.get(name, (strict | {"confirm_compliance": True}, "years: 3" if name == "years" else "COMPLIANCE"))
    assert call(op, bucket=bucket, **strict) == "would_be_irreversible"
    assert shown in str(call(op, bucket=bucket, **given)) and shown in str(call("Versions.GetSettings", bucket=bucket))
    if name == "remove_default_retention":
        assert shown not in str(call(op, bucket=bucket, remove_default_retention=True))


probe.check_complete()
harness.finish()
