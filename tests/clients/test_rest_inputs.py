"""REST ignores nothing: each parameter, header and field of the served OpenAPI document has an effect or is refused."""

import base64
import hashlib
import io
import json
import time
import zipfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path
from typing import Any

import requests

import harness
import nodes
from harness import ADMIN_TOKEN, MIB, REST_ENDPOINTS, check, md5
from oidc_provider import KEYS, Provider
from orphans import make_orphans
from probes import Probes, assert_waits_for_three, fresh
from receiver import Receiver
from s3_probes import POLICY

Json = dict[str, Any]
HTTP = requests.Session()
DOCUMENT: Json = HTTP.get(f"{REST_ENDPOINTS[0]}/v1/openapi.json").json()
ROUTES = {route["operationId"]: (method, path, route) for path, item in DOCUMENT["paths"].items() for method, route in item.items()}
BODY, CRC = b"123456789", "rosUhgp5mIg="
PUTS, READS, UPLOAD = "put_object post_object post_form", "read_object look_at_object", "begin_or_complete_upload"
# These take `key` as an optional filter.
LISTINGS = ["list_objects", "list_versions", "plan_rewind", "export_versions", "search_audit"]
LONG_AGO, FAR_AHEAD = "2001-01-01T00:00:00Z", "2999-01-01T00:00:00.000Z"
IMPORT_NEEDS: dict[str, Json] = {"start_import": {".remote": "itself"}, "change_import": {".paused": True},
                                 "import_keys": {".keys": ["a"]}, "finish_import": {".abandon": True}}
GOLDEN = Path(__file__).parents[2] / "crates/holdfast-api/tests/golden"
SAVED_BUCKET, SAVED_ACCESS = (json.loads((GOLDEN / f"backup-{name}-1.json").read_text()) for name in ("bucket", "access"))
SAVED_BUCKET |= {"configurations": {"lifecycle": SAVED_BUCKET["configurations"]["lifecycle"]}, "uses_encryption": False, "user": None}
ORPHANED = make_orphans("orphaned", dict.fromkeys(("list/a", "list/b/c", "recover_orphan", "discard_orphan"), BODY))


def fields(schema: Json) -> Iterator[str]:
    """The names in a JSON body, at any depth."""
    if "$ref" in schema:
        schema = DOCUMENT["components"]["schemas"][schema["$ref"].split("/")[-1]]
    yield from schema.get("properties", {})
    choices = [one for kind in ("oneOf", "allOf", "anyOf") for one in schema.get(kind, [])]
    for inner in filter(None, [*schema.get("properties", {}).values(), *choices, schema.get("items")]):
        yield from fields(inner)


def inputs_of(op: str) -> dict[str, str]:
    """Each input of an operation with its place. Names of JSON fields begin with a dot."""
    route = ROUTES[op][2]
    schema = route.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema", {})
    return {one["name"]: one["in"] for one in route.get("parameters", [])} | {f".{name}": "body" for name in fields(schema)}


probe = Probes({(op, name) for op in ROUTES for name in inputs_of(op)})


def call(op: str, given: Json | None = None, body: bytes = BODY, **more: Any) -> requests.Response:
    """Puts each input where the document wants it. One that the operation does not have goes into the query."""
    method, path, route = ROUTES[op]
    places = inputs_of(op)
    named = ("bucket",) if op in LISTINGS else ("bucket", "key")
    given = {name: "probed" for name in named if name in places} | (given or {}) | more
    headers = {"Authorization": given.pop("grant", f"Bearer {ADMIN_TOKEN}")}
    at: dict[str, Json] = {"path": {}, "query": {}, "header": headers, "body": {}}
    files = {"file": (given.pop("key", "probed"), body)} if op == "post_form" else None
    for name, value in given.items():
        at[places.get(name, "query")][name.lstrip(".")] = value
    probe.sent |= {(op, name) for name in places if name in given or f'"{name[1:]}":' in json.dumps(at["body"])}
    data = body if "*/*" in route.get("requestBody", {}).get("content", {}) else None
    return HTTP.request(method, REST_ENDPOINTS[0] + path.format(**at["path"]), params=at["query"], headers=headers,
                        json=at["body"] or None, data=data, files=files, timeout=30)


def ok(op: str, given: Json | None = None, **more: Any) -> Json:
    response = call(op, given, **more)
    assert response.ok, (op, response.text)
    return response.json()


def upload() -> Json:
    """A new upload of a new key."""
    key = fresh()
    return {"key": key, "upload": ok(UPLOAD, key=key)["upload"]}


def new_version(key: str | None = None, body: bytes = BODY) -> Json:
    """A new version in the bucket with object lock, by default of a new key."""
    put = ok("put_object", bucket="locks", key=key or fresh(), body=body)
    return {name: put[name] for name in ("bucket", "key", "version_id")}


def needs(op: str) -> Json:
    """The inputs without which an operation fails."""
    if op == "write_part":
        return {"grant": "Grant " + ok("plan_write", needs("plan_write"))["parts"][0]["grant"], "x-amz-checksum-crc64nvme": CRC}
    if op == "read_part":
        return {"grant": "Grant " + ok("plan_read", key="large")["parts"][0]["grant"]}
    if op == "replace_key_policy":
        return {".rights": ["read"]}
    if op == "replace_object_tags":
        return {".tags": {}}
    if op == "replace_key_user":
        return {".user": "alice"}
    if op == "change_bucket_ownership":
        return {".object_ownership": "ObjectWriter"}
    if op == "replace_bucket_policy":
        return {".policy": POLICY}
    if op == "change_bucket_versioning":
        return {".keep_versions_days": 0}
    if op in IMPORT_NEEDS:
        return IMPORT_NEEDS[op]
    if op == "demote_bucket":
        return {".origin_id": "cluster/bucket", ".origin_bucket": "elsewhere"}
    if op == "copy_replica_settings":
        return {".origin_id": "cluster/bucket", ".definition": SAVED_BUCKET, ".keys": {}}
    if op == "start_restore":
        return {".source": "probe", ".definition": SAVED_BUCKET}
    if op in ("delete_objects", "move_objects"):
        return {".objects": [{"key": ok("put_object", key=fresh())["key"]} | ({"to_key": fresh()} if op == "move_objects" else {})]}
    if op == "plan_rewind":
        return {"bucket": "locks", "to": LONG_AGO}
    if op in ("undelete_object", "restore_version", "version_lock", "change_version_lock"):
        version = {name: value for name, value in new_version().items() if name != "version_id" or op == "restore_version"}
        return version | ({".legal_hold": False} if op == "change_version_lock" else {})
    if "kind" in inputs_of(op):
        return {"kind": "website"}
    if "orphan" in op and "id" in inputs_of(op):
        return {"id": ORPHANED}
    if "upload" not in inputs_of(op):
        return {}
    begun = upload()
    ok("put_part", begun, part=1)
    return begun | {name: value for name, value in (("part", 1), ("part_bytes", len(BODY))) if name in inputs_of(op)}


ok("create_bucket", r=1, w=1)
ok("put_object", key="large", body=BODY * MIB)
for listed in ("probed", "list/a", "list/b/c"):
    ok("put_object", key=listed)
ok("create_bucket", bucket="locks")
ok("change_bucket_versioning", {".object_lock": True}, bucket="locks")
for listed in ("list/a", "list/b/c"):
    new_version(listed)
ok("set_remote", {".url": harness.S3_ENDPOINTS[0], ".access_key_id": harness.ACCESS_KEY, ".secret_access_key": harness.SECRET_KEY,
                  ".region": harness.REGION, ".ca": Path(harness.CA_FILE).read_text() if harness.CA_FILE else None}, name="itself")


@probe(" ".join(ROUTES.keys() - {"search_audit"}), "bucket")
def _(op: str, name: str) -> None:
    bucket = fresh()
    response = call(op, needs(op), bucket=bucket)
    assert response.status_code == {"create_bucket": 201, "start_import": 502, "start_restore": 200, "create_replica": 200}.get(op, 404)
    assert op in ("look_at_object", "start_import") or bucket in response.text


@probe(" ".join(ROUTES.keys() - LISTINGS), "key")
def _(op: str, name: str) -> None:
    """The response names the new key, or finds nothing under it."""
    given, key = needs(op), fresh()
    response = call(op, given, key=key)
    assert key in response.text or (response.status_code == 404 and call(op, given).ok)


@probe("create_bucket create_named_bucket", "n r w conflict sloppy mode .n .r .w .conflict .sloppy .mode")
def _(op: str, name: str) -> None:
    bucket, field = fresh(), name.lstrip(".")
    value = {"conflict": "siblings", "sloppy": False, "mode": "strict"}.get(field, 1)
    made = ok(op, {"bucket" if op == "create_bucket" else ".name": bucket, name: "false" if name == "sloppy" else value})
    assert made[field] == value


@probe("create_bucket", "name .name")
def _(op: str, name: str) -> None:
    assert [call(op, {name: bucket}).status_code for bucket in ("probed", "another")] == [200, 400]


@probe("create_replica", ".n .r .w .conflict .sloppy .mode .name")
def _(op: str, name: str) -> None:
    bucket, field = fresh(), name.lstrip(".")
    value = {"conflict": "siblings", "sloppy": False, "mode": "strict", "name": "another"}.get(field, 1)
    if field in ("mode", "name"):
        assert call(op, {name: value}, bucket=bucket).status_code == 400
    else:
        ok(op, {name: value}, bucket=bucket)
        assert ok("bucket_info", bucket=bucket)[field] == value


@probe("create_named_bucket create_key", ".name")
def _(op: str, name: str) -> None:
    assert ok(op, {name: "named"})["name"] == "named"


def change_key(op: str, given: Json) -> Json:
    key = ok("create_key", {".name": op})["access_key_id"]
    changed = ok(op, given, id=key)
    assert key in changed.values()
    return changed


def change_bucket(given: Json) -> Json:
    bucket = ok("create_bucket", bucket=fresh())["name"]
    ok("replace_bucket_policy", given, bucket=bucket)
    return ok("bucket_policy", bucket=bucket)


KEY_CHANGES = "disable_key enable_key delete_key replace_key_policy remove_key_policy replace_key_user remove_key_user"
SCOPE = {".rights": ["write"], ".buckets": ["scoped"], ".prefix": "folder/", ".until": "2099-01-02T03:04:05Z"}
KEY_POLICY = POLICY.replace('"Principal": "*", ', "")
# For each field: a request with it, what the policy then shows, and a value that is refused.
RIGHTS: dict[str, tuple[Json, str, object]] = {
    ".policy": ({".policy": KEY_POLICY}, KEY_POLICY, POLICY),
    ".rights": (SCOPE, "s3:PutObject", []),
    ".buckets": (SCOPE, ":::scoped/", []),
    ".prefix": (SCOPE, "/folder/*", "x" * 2000),
    ".until": (SCOPE, "2099-01-02T03:04:05", "tomorrow"),
}
PUBLIC = {".public_prefix": "folder/", ".confirm_public": True}
# Each of these changes takes 2 s, so they run side by side, before their probes.
with ThreadPoolExecutor(16) as pool:
    CHANGED = {op: pool.submit(change_key, op, needs(op)) for op in KEY_CHANGES.split()}
    CHANGED |= {name: pool.submit(change_key, "replace_key_policy", given) for name, (given, _, _) in RIGHTS.items()}
    CHANGED |= {"private": pool.submit(change_bucket, {".policy": POLICY}), "public": pool.submit(change_bucket, PUBLIC)}


@probe(KEY_CHANGES, "id")
def _(op: str, name: str) -> None:
    assert CHANGED[op].result()["name"] == op and call(op, needs(op), id="none").status_code == 404


@probe("create_key replace_key_policy", " ".join(RIGHTS))
def _(op: str, name: str) -> None:
    given, shown, wrong = RIGHTS[name]
    key = ok(op, given) if op == "create_key" else CHANGED[name].result()
    assert shown in key["policy"]
    assert call(op, given | {name: wrong} | ({} if op == "create_key" else {"id": key["access_key_id"]})).status_code == 400


@probe("create_key replace_key_user", ".user")
def _(op: str, name: str) -> None:
    key = ok(op, {name: "alice"}) if op == "create_key" else CHANGED[op].result()
    assert key["user"] == "alice"
    for wrong in ("", "a b", "a" * 64, key["access_key_id"]):
        assert call(op, {name: wrong} | ({} if op == "create_key" else {"id": key["access_key_id"]})).status_code == 400


# For each field of a new key: a value, the field that shows it, and a value that is refused.
CHOSEN: dict[str, tuple[object, str, object]] = {
    ".access_key_id": ("chosen@example", "access_key_id", "a b"),
    ".secret_access_key": ("with a space", "secret_access_key", "short"),
    ".boundary": (KEY_POLICY, "boundary", "{"),
    ".expires": (FAR_AHEAD, "expires", LONG_AGO),
}


@probe("create_key", " ".join(CHOSEN))
def _(op: str, name: str) -> None:
    value, shown, wrong = CHOSEN[name]
    assert ok(op, {name: value})[shown] == value and call(op, {name: wrong}).status_code == 400


@probe("create_key", ".disabled")
def _(op: str, name: str) -> None:
    assert ok(op, {name: True})["state"] == "disabled"


def import_of(bucket: str, reached: Callable[[Json], object]) -> Json:
    """Waits until the import of a bucket has reached a state."""
    for _ in range(300):
        [status] = [one for one in ok("list_imports")["imports"] if one["bucket"] == bucket]
        if reached(status):
            return status
        time.sleep(0.1)
    raise AssertionError(status)


SOURCE_KEYS = [f"key-{number}" for number in range(12)]
ok("create_bucket", bucket="source")
for listed in SOURCE_KEYS:
    ok("put_object", bucket="source", key=listed)
IMPORTED = {"bucket": "imported", ".remote": "itself", ".source_bucket": "source", ".paused": True}


@probe("start_import", ".remote .source_bucket .paused")
def _(op: str, name: str) -> None:
    [status] = ok(op, IMPORTED)["imports"]
    assert (status["remote"], status["source_bucket"], status["stage"]) == ("itself", "source", "paused")
    assert name == ".paused" or call(op, IMPORTED | {name: "locks"}).status_code == (404 if name == ".remote" else 409)


@probe("import_keys", ".keys")
def _(op: str, name: str) -> None:
    assert [problem["key"] for problem in ok(op, {name: ["key-0", "absent"]}, bucket="imported")["problems"]] == ["absent"]


@probe("change_import", ".paused")
def _(op: str, name: str) -> None:
    ok(op, {name: False}, bucket="imported")
    assert import_of("imported", lambda status: status["passes"])["versions_copied"] == len(SOURCE_KEYS) - 1


@probe("change_import", ".leave_out")
def _(op: str, name: str) -> None:
    assert call(op, {name: [f"{number:01000}" for number in range(40)]}, bucket="imported").status_code == 400


@probe("change_import", ".verify")
def _(op: str, name: str) -> None:
    ok("put_object", bucket="imported", key="key-0", body=b"here")
    time.sleep(0.01)
    ok("put_object", bucket="source", key="key-0", body=b"there")
    for key in SOURCE_KEYS[1:]:
        ok("delete_object", bucket="source", key=key)
    ok(op, {name: True}, bucket="imported")
    assert import_of("imported", lambda status: status["stage"] == "verified")["deletions_held"] == len(SOURCE_KEYS) - 1


@probe("change_import", ".allow_deletions")
def _(op: str, name: str) -> None:
    ok(op, {name: True, ".verify": True}, bucket="imported")
    assert import_of("imported", lambda status: status["stage"] == "verified")["deletions_held"] == 0


@probe("finish_import", ".accept_conflicts")
def _(op: str, name: str) -> None:
    assert [call(op, {name: accepts}, bucket="imported").status_code for accepts in (False, True)] == [409, 200]


@probe("finish_import", ".abandon")
def _(op: str, name: str) -> None:
    ok("start_import", IMPORTED, bucket="abandoned")
    harness.run(nodes.BINARY, "rb", "--force", "hf://abandoned", ok=(1,))
    assert call("read_object", bucket="abandoned", key="key-0").content == b"there"
    assert "being imported" in call("delete_bucket", bucket="abandoned").text
    assert [call(op, {name: abandons}, bucket="abandoned").status_code for abandons in (False, True)] == [409, 200]


@probe("report_backup", ".archive .began_ms .is_whole .versions .bytes .age_s_max")
def _(op: str, name: str) -> None:
    report = {".archive": fresh(), ".began_ms": 1000, ".is_whole": True, ".versions": 2, ".bytes": 3, ".age_s_max": 0}
    assert ok(op, report)["last_whole"][name[1:]] == report[name] == ok("last_backup")["last"][name[1:]]


@probe("rename_host", ".old .new")
def _(op: str, name: str) -> None:
    host, other = ok("layout_status")["members"][0]["host"], fresh()
    assert call(op, {".old": other, ".new": fresh()}).status_code == 404
    for old, new in ((host, other), (other, host)):
        ok(op, {".old": old, ".new": new})
        assert ok("layout_status")["members"][0]["host"] == new


@probe("remember_archive", ".archive .dry_run")
def _(op: str, name: str) -> None:
    asked = {".archive": fresh(), ".dry_run": name == ".dry_run"}
    assert [ok(op, asked)["was_known"] for _ in range(2)] == [False, name == ".archive"]


@probe("restore_access", ".access .only_encryption_keys .dry_run")
def _(op: str, name: str) -> None:
    role = fresh()
    empty = dict.fromkeys(("keys", "user_quotas", "providers", "webhooks", "remotes", "encryption_keys"), {})
    access = SAVED_ACCESS | empty | {"roles": {role: SAVED_ACCESS["roles"]["reader"]}, "default_object_ownership": None}
    ok(op, {name: True} | {".access": access})
    assert call("delete_role", name=role).status_code == (200 if name == ".access" else 404)


@probe("start_restore", ".source .definition .dry_run .activate")
def _(op: str, name: str) -> None:
    given = needs(op) | {"bucket": fresh()}
    assert ok(op, given | {".dry_run": True})["inactive"] == ["lifecycle"] and not ok(op, given)["is_continued"]
    assert call(op, given | {".source": "another"}).status_code == 409
    ok("finish_restore", bucket=given["bucket"])
    assert ok(op, given | {".activate": ["lifecycle"]})["inactive"] == []


@probe("finish_restore", ".abandon")
def _(op: str, name: str) -> None:
    bucket = fresh()
    ok("start_restore", needs("start_restore"), bucket=bucket)
    assert not ok(op, {name: True}, bucket=bucket)["is_finished"] and call("delete_bucket", bucket=bucket).ok


@probe("order_replication_pass", ".prune_max")
def _(op: str, name: str) -> None:
    bucket, target = (ok("create_bucket", bucket=fresh())["name"] for _ in range(2))
    assert call(op, {name: 1}, bucket=bucket).status_code == 409
    for key in ("a", "b"):
        ok("put_object", bucket=target, key=key)
    rules = {"Role": "itself", "Rules": [{"Status": "Enabled", "Destination": {"Bucket": target}}]}
    ok("replace_bucket_configuration", {".configuration": rules}, bucket=bucket, kind="replication")
    order, deadline = ok(op, {name: 1}, bucket=bucket)["order"], time.monotonic() + 60
    while True:
        [last] = [one["last_pass"] for one in ok("list_replication")["buckets"] if one["bucket"] == bucket]
        if last and last["order"] == order:
            break
        assert time.monotonic() < deadline, last
        time.sleep(0.2)
    assert (last["surplus"], last["pruned"]) == (2, 1)
    assert [call("read_object", bucket=target, key=key).status_code for key in ("a", "b")] == [404, 200]
    ok("remove_bucket_configuration", bucket=bucket, kind="replication")


@probe("demote_bucket", ".origin_id .origin_bucket")
def demotion(op: str, name: str) -> None:
    given = needs(op) | {"bucket": ok("create_bucket", bucket=fresh())["name"]}
    assert call(op, given | {name: ""}).status_code == 400
    assert ok(op, given)["replicas"][0]["origin"] == "elsewhere"
    assert ok("get_replication_end", bucket=given["bucket"])["origin_id"] == "cluster/bucket"
    assert call(op, given | {".origin_id": "another"}).status_code == call("put_object", bucket=given["bucket"]).status_code == 409
    ok("promote_replica", bucket=given["bucket"])


@probe("copy_replica_settings", ".origin_id .definition .keys .dry_run")
def copy_of_settings(op: str, name: str) -> None:
    given = needs(op) | {"bucket": ok("create_bucket", bucket=fresh())["name"]}
    ok("demote_bucket", needs("demote_bucket"), bucket=given["bucket"])
    value, status = {".origin_id": ("another", 409), ".definition": ({}, 400), ".keys": ({"id": {}}, 400), ".dry_run": (True, 200)}[name]
    assert call(op, given | {name: value}).status_code == status
    assert "add lifecycle" in ok(op, given)["changes"] and not ok(op, given)["changes"]
    ok("promote_replica", bucket=given["bucket"])


@probe("get_replication_end", "target_id")
def ledger_of_another_target(op: str, name: str) -> None:
    bucket, target = (ok("create_bucket", bucket=fresh())["name"] for _ in range(2))
    rules = {"Role": "itself", "Rules": [{"Status": "Enabled", "Destination": {"Bucket": target}}]}
    ok("replace_bucket_configuration", {".configuration": rules}, bucket=bucket, kind="replication")
    own_id, deadline = ok(op, bucket=target)["id"], time.monotonic() + 60
    while not ok(op, {name: own_id}, bucket=bucket)["ledger"]["has_passed"]:
        assert time.monotonic() < deadline
        time.sleep(0.2)
    assert not ok(op, {name: "another/bucket"}, bucket=bucket)["ledger"]["has_passed"]
    ok("remove_bucket_configuration", bucket=bucket, kind="replication")


@probe("get_replication_end", "after")
def page_of_the_queue(op: str, name: str) -> None:
    bucket = ok("create_bucket", bucket=fresh())["name"]
    rules = {"Role": "itself", "Rules": [{"Status": "Enabled", "Destination": {"Bucket": fresh()}}]}
    ok("replace_bucket_configuration", {".configuration": rules}, bucket=bucket, kind="replication")
    ok("put_object", bucket=bucket)
    assert [len(ok(op, {name: position}, bucket=bucket)["ledger"]["waiting"]) for position in ("", "z")] == [1, 0]
    assert call(op, {name: "z" * 1025}, bucket=bucket).status_code == 400
    ok("remove_bucket_configuration", bucket=bucket, kind="replication")


@probe("change_bucket_ownership", ".user .object_ownership")
def _(op: str, name: str) -> None:
    value = "alice" if name == ".user" else "ObjectWriter"
    assert ok(op, {name: value}, bucket=ok("create_bucket", bucket=fresh())["name"])[name[1:]] == value
    assert call(op, {name: "unknown"}).status_code == 400


@probe("change_bucket_ownership", ".unsigned_writes")
def _(op: str, name: str) -> None:
    assert ok(op, {name: True}, bucket=ok("create_bucket", bucket=fresh())["name"])[name[1:]] is True


@probe("change_bucket_ownership", ".acl .public_access_block")
def _(op: str, name: str) -> None:
    bucket, value = ok("create_bucket", bucket=fresh())["name"], {"read": ["alice"]} if name == ".acl" else ["BlockPublicAcls"]
    ok(op, {".object_ownership": "ObjectWriter"}, bucket=bucket)
    ok(op, {name: value}, bucket=bucket)
    assert ok("bucket_ownership", bucket=bucket)[name[1:]] == value


@probe("change_bucket_defaults", ".object_ownership")
def _(op: str, name: str) -> None:
    for value in ("ObjectWriter", "BucketOwnerEnforced"):
        assert ok(op, {name: value})[name[1:]] == value
    assert call(op, {name: "unknown"}).status_code == 400


@probe(
    "change_bucket_defaults",
    ".cors_origins .ignore_acl_headers .drop_leading_slashes .unsigned_writes_follow_policy .ignore_read_events .admin_apis",
)
def _(op: str, name: str) -> None:
    for value in (["*"], []) if name == ".cors_origins" else (True, False):
        assert ok(op, {name: value})[name[1:]] == ok("bucket_defaults")[name[1:]] == value


@probe("replace_bucket_policy remove_bucket_policy", "keep_unsigned_writes")
def _(op: str, name: str) -> None:
    bucket = ok("create_bucket", bucket=fresh())["name"]
    given = PUBLIC if op == "replace_bucket_policy" else {}
    ok("change_bucket_ownership", {".unsigned_writes": True}, bucket=bucket)
    ok("change_bucket_defaults", {".unsigned_writes_follow_policy": True})
    for keeps in (True, False):
        ok(op, given | {name: json.dumps(keeps)}, bucket=bucket)
        assert ok("bucket_ownership", bucket=bucket)["unsigned_writes"] is keeps
    ok("change_bucket_defaults", {".unsigned_writes_follow_policy": False})


@probe("replace_bucket_policy", ".policy")
def _(op: str, name: str) -> None:
    assert CHANGED["private"].result() == {"status": "success", "policy": POLICY, "public": False}
    assert call(op, {name: KEY_POLICY}).status_code == 400


@probe("replace_bucket_policy", ".public_prefix .confirm_public")
def _(op: str, name: str) -> None:
    stored = CHANGED["public"].result()
    assert stored["public"] and "/folder/*" in stored["policy"]
    assert call(op, PUBLIC | {".confirm_public": False}).json()["error"] == "would_be_public"
    assert "policy" not in ok("bucket_policy")


@probe("bucket_configuration replace_bucket_configuration remove_bucket_configuration", "kind")
def _(op: str, name: str) -> None:
    assert "no such kind" in call(op, kind="none").text and "no such kind" not in call(op, kind="cors").text


@probe("replace_bucket_configuration", ".configuration")
def _(op: str, name: str) -> None:
    website = {"IndexDocument": {"Suffix": "index.html"}}
    assert [call(op, {name: website}, kind=kind).status_code for kind in ("website", "cors")] == [200, 400]
    assert [ok("bucket_configuration", kind=kind).get("configuration") for kind in ("website", "cors")] == [website, None]


@probe("preview_maintenance", "member")
def _(op: str, name: str) -> None:
    member = ok("locate")["preference_list"][-1]
    assert [call(op, member=one).status_code for one in (member["name"], "nobody")] == [200, 404]


@probe("begin_maintenance end_maintenance", "member")
def _(op: str, name: str) -> None:
    member = ok("locate")["preference_list"][-1]
    assert ok(op, member=member["name"])["member"] == member


@probe("list_objects list_orphans", "prefix delimiter after limit")
def _(op: str, name: str) -> None:
    value, key = {"prefix": ("list/b", "list/b/c"), "delimiter": ("/", "list/a"), "after": ("list/a", "list/b/c"), "limit": (1, "list/a")}[name]
    assert [one["key"] for one in ok(op, needs(op) | {"prefix": "list/", name: value})["objects"]] == [key]


@probe(f"{PUTS} delete_object", "w wait")
def _(op: str, name: str) -> None:
    option = {name: 3 if name == "w" else "all"}
    assert_waits_for_three(lambda: len(ok(op, option, key=fresh())["replicas_written"]), lambda: len(ok(op, key=fresh())["replicas_written"]))


@probe(f"{PUTS} delete_object", "Holdfast-Context")
def _(op: str, name: str) -> None:
    key = fresh()
    old, unseen = ok("put_object", key=key), ok("put_object", key=key, body=b"unseen")
    ok(op, {name: old["context"]}, key=key)
    assert unseen["dot"] in [version["dot"] for version in ok("key_info", key=key)["versions"]]


@probe(f"{PUTS} delete_object", "Holdfast-Request-Id")
def _(op: str, name: str) -> None:
    key = fresh()
    first, retry, other = (ok(op, {name: request}, key=key)["dot"] for request in "aab")
    assert first == retry != other


@probe(f"{PUTS} put_part write_part", "Content-MD5 x-amz-checksum-crc64nvme")
def _(op: str, name: str) -> None:
    right = hashlib.md5(BODY).digest() if name == "Content-MD5" else base64.b64decode(CRC)
    assert call(op, needs(op) | {name: base64.b64encode(right[::-1])}).status_code == 400
    ok(op, needs(op) | {name: base64.b64encode(right)})


@probe(f"{PUTS} {UPLOAD}", "Cache-Control")
def _(op: str, name: str) -> None:
    key = fresh()
    if begun := ok(op, {name: "max-age=9"}, key=key).get("upload"):
        ok("put_part", key=key, upload=begun, part=1)
        ok(op, key=key, upload=begun)
    assert call("read_object", key=key).headers[name] == "max-age=9"


@probe(f"{READS} key_info", "r")
def _(op: str, name: str) -> None:
    """The metadata has a clock for each replica that was asked. A HEAD shows that in its length."""
    one, three = (call(op, {} if op == "key_info" else {"meta": ""}, r=r) for r in (1, 3))
    assert int(one.headers["Content-Length"]) < int(three.headers["Content-Length"])


@probe(READS, "meta")
def _(op: str, name: str) -> None:
    assert call(op, meta="").headers["Content-Type"] == "application/json" != call(op).headers["Content-Type"]


@probe(READS, "sibling")
def _(op: str, name: str) -> None:
    key = fresh()
    seen = {"Holdfast-Context": ok("put_object", key=key)["context"]}
    for dot in [ok("put_object", seen, key=key, body=body)["dot"] for body in (b"a", b"b")]:
        assert call(op, key=key, sibling=dot).headers["Holdfast-Dot"] == dot


@probe(f"{READS} read_part", "Range")
def _(op: str, name: str) -> None:
    assert call(op, needs(op), Range="bytes=1-2").headers["Content-Range"].startswith("bytes 1-2/")


@probe(f"{READS} layout", "If-Match If-None-Match If-Modified-Since If-Unmodified-Since")
def _(op: str, name: str) -> None:
    now = call(op).headers
    values = (f'"old", {now["ETag"]}', '"old"') if "Match" in name else (now["Last-Modified"], "Sun, 06 Nov 1994 08:49:37 GMT")
    expected = [200, 412] if name in ("If-Match", "If-Unmodified-Since") else [304, 200]
    assert [call(op, {name: value}).status_code for value in values] == expected


@probe(f"{PUTS} {UPLOAD} delete_object", "If-Match If-None-Match x-amz-if-match-size x-amz-if-match-last-modified-time")
def _(op: str, name: str) -> None:
    given = {"key": fresh()} | needs(op)
    old = ok("put_object", key=given["key"], wait="all")
    values = {"If-Match": ("other", old["etag"]), "If-None-Match": ("*", "other"), "x-amz-if-match-size": ("1", "9")}
    wrong, right = values.get(name, ("Sun, 06 Nov 1994 08:49:37 GMT", old["modified"]))
    assert call(op, given | {name: wrong}).status_code == 412
    ok(op, given | {name: right})


@probe("list_orphaned_versions", "prefix delimiter after limit after_version")
def _(op: str, name: str) -> None:
    if name == "after_version":
        assert [call(op, needs(op) | {"after": "list/a", name: version}).status_code for version in ("null", "no id")] == [200, 400]
        return
    value, key = {"prefix": ("list/b", "list/b/c"), "delimiter": ("/", "list/a"), "after": ("list/a", "list/b/c"), "limit": (1, "list/a")}[name]
    assert [one["key"] for one in ok(op, needs(op) | {"prefix": "list/", name: value})["versions"]] == [key]


@probe("list_orphans list_orphaned_versions recover_orphan discard_orphan", "id")
def _(op: str, name: str) -> None:
    given = {} if op.startswith("list") else {"key": op}
    assert [call(op, given, id=bucket).status_code for bucket in (ok("bucket_info")["id"], ORPHANED)] == [404, 200]


@probe(READS, "If-Range")
def _(op: str, name: str) -> None:
    assert [call(op, {name: f'"{tag}"'}, Range="bytes=1-2").status_code for tag in (md5(BODY), "old")] == [206, 200]


@probe("begin_repair", "check_objects")
def _(op: str, name: str) -> None:
    assert [ok(op, {name: wanted})["repair"]["objects"] is None for wanted in ("false", "true")] == [True, False]


@probe("list_lost_objects", "after")
def _(op: str, name: str) -> None:
    assert call(op, {name: "no position"}).status_code == 400 and ok(op, {name: "lost/a"})["objects"] == []


@probe("check_objects", "after")
def _(op: str, name: str) -> None:
    assert call(op, {name: "no position"}).status_code == 400 and ok(op, {name: "~//"})["next"] is None
    assert ok(op, {name: ""})["lost"] == []


@probe("export_versions", "after")
def _(op: str, name: str) -> None:
    rest = call(op, {name: "/list/a"}).content
    assert call(op, {name: "no position"}).status_code == 400 and b'"list/b/c"' in rest and b'"list/a"' not in rest


@probe("export_versions", "key")
def _(op: str, name: str) -> None:
    one = call(op, {name: "list/a"}).content
    assert call(op, {name: "k" * 1025}).status_code == 400 and b'"list/a"' in one and b'"list/b/c"' not in one


@probe("chunks", "from limit")
def _(op: str, name: str) -> None:
    assert [one["number"] for one in ok(op, {name: 1}, key="large")["chunks"]] == {"from": [1, 2], "limit": [0]}[name]


@probe("plan_read", "from")
def _(op: str, name: str) -> None:
    assert [len(ok(op, {name: offset}, key="large")["parts"]) for offset in (0, 1)] == [1, 0]


@probe("share_object plan_read plan_write", "expires_s")
def _(op: str, name: str) -> None:
    until = ok(op, needs(op), expires_s=100)["until" if op == "share_object" else "expires"]
    assert 50 < datetime.fromisoformat(until).timestamp() - time.time() <= 100


@probe(f"{UPLOAD} put_part upload_info give_up_upload", "upload")
def _(op: str, name: str) -> None:
    given = needs(op)
    assert call(op, given, upload=fresh()).json()["error"] == "no_such_upload"
    ok(op, given)


@probe("put_part", "part")
@probe(UPLOAD, ".parts .number .etag")
def _(op: str, name: str) -> None:
    begun = needs(UPLOAD)
    ok("put_part", begun, part=7, body=b"seven")
    for number, body, status in ((1, b"seven", 400), (7, BODY, 400), (7, b"seven", 201)):
        assert call(UPLOAD, begun | {".parts": [{"number": number, "etag": md5(body)}]}).status_code == status
    assert call("read_object", key=begun["key"]).content == b"seven"


@probe("plan_write", "upload part count part_bytes")
def _(op: str, name: str) -> None:
    begun = upload()
    for part in ok(op, begun, part=4, count=2, part_bytes=len(BODY))["parts"]:
        granted = {"grant": f"Grant {part['grant']}", "x-amz-checksum-crc64nvme": CRC}
        assert [call("write_part", granted, body).status_code for body in (BODY, BODY + b"0")] == [200, 403]
    assert [part["number"] for part in ok("upload_info", begun)["parts"]] == [4, 5]


LAYOUT_REFUSALS: dict[str, tuple[Json, str]] = {
    ".based_on": ({".based_on": "0.0"}, "since the preview"),
    ".add": ({".add": ["node-1"]}, "serving already"),
    ".drain": ({".drain": ["node-0", "node-1", "node-2"]}, "no node would be left"),
    ".remove": ({".remove": ["node-1"]}, "node-1 is up"),
    ".copies": ({".copies": {"nowhere": 5}}, "nowhere does not exist"),
    ".erasure": ({".erasure": {"nowhere": "4+2"}}, "nowhere does not exist"),
    ".default_erasure": ({".default_erasure": "4+2"}, "needs 6 nodes"),
    ".cancel": ({".cancel": True}, "nothing_to_cancel"),
    ".give_up": ({".give_up": True}, "only the removal"),
    ".force": ({".force": True, ".remove": ["node-1"]}, "has_majority"),
    ".zone": ({".set": [{"member": "node-1", "zone": "a b"}]}, "without spaces"),
    ".capacity_bytes": ({".set": [{"member": "node-1", "capacity_bytes": 0}]}, "more than 0"),
    ".witness": ({".set": [{"member": name, "witness": True} for name in ("node-1", "node-2")]}, "at most one"),
    ".accept_single_copies": ({".accept_single_copies": ["node-1"]}, "takes its copies"),
    # No disk is full here, so only its type is tried.
    ".ignore_space": ({".ignore_space": "yes"}, "expected a boolean"),
    **dict.fromkeys((".set", ".member"), ({".set": [{"member": "nobody"}]}, "nobody is no member")),
    **dict.fromkeys((".replace", ".old", ".new"), ({".replace": [{"old": "node-1", "new": "node-1"}]}, "replace itself")),
}


@probe("preview_layout apply_layout", " ".join(LAYOUT_REFUSALS))
def _(op: str, name: str) -> None:
    given, refusal = LAYOUT_REFUSALS[name]
    assert refusal in call(op, {".based_on": ok("layout_status")["stamp"]} | given).text


@probe("preview_layout apply_layout", ".move_bytes_per_s .replace_after_s")
def _(op: str, name: str) -> None:
    answer = ok(op, {".based_on": ok("layout_status")["stamp"], name: 777})
    assert (answer.get("change") or ok("layout_status"))[name[1:]] == 777


@probe("preview_layout apply_layout", ".second_zone .uplink_bytes_per_s")
def _(op: str, name: str) -> None:
    value, refused = {".second_zone": ("wait", "on"), ".uplink_bytes_per_s": (2**30, 777)}[name]
    assert call(op, {".based_on": ok("layout_status")["stamp"], name: refused}).status_code == 400
    answer = ok(op, {".based_on": ok("layout_status")["stamp"], name: value})
    assert (answer.get("change") or ok("layout_status"))[name[1:]] == value


@probe("recover", ".id .give_up .admit .accept_empty_registry")
def _(op: str, name: str) -> None:
    # Nothing is broken here. test_recover.py and test_status_advice.py show what the inputs do after a failure.
    assert "proposal_outdated" in call(op, {".id": "former", ".give_up": True}).text
    assert call(op, {".id": "former", name: 7}).status_code == 400


@probe("chord_lookup", "position")
def _(op: str, name: str) -> None:
    assert ok(op, position="8" * 16, bucket=None, key=None)["position"] == "8" * 16
    assert call(op, position="8" * 16, bucket=None).status_code == 200


@probe("replace_secret", "name .value")
def _(op: str, name: str) -> None:
    key, value = ok("create_key")["access_key_id"], "a-secret-that-was-chosen"
    ok(op, {"name": key, ".value": value})
    credentials = {"access_key_id": key, "secret_access_key": value}
    assert requests.post(f"{REST_ENDPOINTS[0]}/console/session", json=credentials, headers={"holdfast-console": "1"}).ok


@probe("replace_secret", ".keep_old_s")
def _(op: str, name: str) -> None:
    assert "only the gateway token" in call(op, {"name": "share-links", name: 60}).text


@probe("replace_secret", ".give_up .skip_down")
def _(op: str, name: str) -> None:
    assert "only the master key" in call(op, {"name": "share-links", name: True}).text


@probe("replace_secret", "to_file")
def _(op: str, name: str) -> None:
    assert "can move to a file" in call(op, {"name": "share-links", name: "true"}).text
    assert "no readable --master-key-file" in call(op, {"name": "master-key", name: "true"}).text


def role(rights: Json) -> Json:
    return {"name": "probed", ".allows": {name[1:]: value for name, value in rights.items()}, ".trusts": ["user:alice"], ".duration_s_max": 777}


ISSUER = Provider().issuer
PROVIDER = {"name": "probed", ".issuer": ISSUER, ".client_id": "id", ".client_secret": "hidden", ".console": True, ".groups_claim": "teams",
            ".groups_name_policies": True, ".scopes": ["teams"], ".other_origins": [ISSUER]}
ok("set_role", role(SCOPE))
ok("set_provider", PROVIDER)


@probe("set_role", ".rights .buckets .prefix .until .policy")
def _(op: str, name: str) -> None:
    given, shown, refused = RIGHTS[name]
    [stored] = (ok(op, role(given) | {"name": "second"}) if name == ".policy" else ok("list_roles"))["roles"][:1]
    assert shown in f"{stored['policy']} {stored['until']}" and call(op, role(given | {name: refused})).status_code == 400


@probe("set_role", "name .allows .trusts .duration_s_max")
def _(op: str, name: str) -> None:
    assert name == ".allows" or ok("list_roles")["roles"][0][name.lstrip(".")] == role(SCOPE)[name]
    assert call(op, role(SCOPE) | {name: "no good"}).status_code == 400


@probe("set_provider", " ".join([*PROVIDER, ".ca"]))
def _(op: str, name: str) -> None:
    """Signing in shows the effect of the secret and of the authority: see test_sts.py."""
    shown = ok("list_providers")["providers"]["probed"].get(name[1:])
    assert shown == (None if name in ("name", ".client_secret", ".ca") else PROVIDER[name])
    assert call(op, PROVIDER | {name: "no good" if name == "name" else 7}).status_code == 400


@probe("set_provider", ".trusted_clients .keys")
def _(op: str, name: str) -> None:
    value = ["friend"] if name == ".trusted_clients" else json.dumps({"keys": [KEYS["RS256"]]})
    given = {"name": name[1:], ".issuer": ISSUER, ".client_id": name, name: value}
    assert ok(op, given)["providers"][name[1:]][name[1:]] == value
    assert call(op, given | {name: "no good"}).status_code == 400


@probe("set_role", ".policies")
def _(op: str, name: str) -> None:
    given = {"name": "third", ".trusts": ["user:alice"]}
    assert ok(op, given | {name: ["read-access"]})["roles"][0]["policies"] == ["read-access"]
    assert call(op, given | {name: ["none"]}).status_code == 404


def allowing(rights: Json) -> Json:
    return {"name": fresh(), ".allows": {name[1:]: value for name, value in rights.items() if name != ".until"}}


@probe("set_policy", ".rights .buckets .prefix .policy")
def _(op: str, name: str) -> None:
    given, shown, refused = RIGHTS[name]
    assert shown in ok(op, allowing(given))["policies"][0]["policy"] and call(op, allowing(given | {name: refused})).status_code == 400


@probe("set_policy", ".allows .until")
def _(op: str, name: str) -> None:
    assert call(op, {"name": fresh(), ".allows": {"rights": ["read"], "until": FAR_AHEAD} if name == ".until" else {}}).status_code == 400


@probe("set_policy", "name .dialect .description")
def _(op: str, name: str) -> None:
    text = json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"]}]})
    given = allowing({".policy": text}) | {".dialect": "minio", ".description": "for people"}
    assert ok(op, given)["policies"][0][name.lstrip(".")] == given[name]
    assert call(op, given | {name: "no good" if name == "name" else 7}).status_code == 400


ok("create_group", name="joined")
# For each field of a user or group: a value, the field of the answer that it changes, and what that shows.
HOLDER_FIELDS: dict[str, tuple[object, str, object]] = {
    ".kind": ("tenant", "kind", "tenant"),
    ".state": ("disabled", "state", "disabled"),
    ".policies": (["read-access"], "policies", ["read-access"]),
    ".attach": (["read-access"], "policies", ["read-access"]),
    ".detach": (["read-access"], "policies", []),
    ".inline_policies": ({"own": KEY_POLICY}, "inline_policies", {"own": KEY_POLICY}),
    ".groups": (["joined"], "groups", ["joined"]),
    ".join": (["joined"], "groups", ["joined"]),
    ".leave": (["joined"], "groups", []),
    ".boundary": (KEY_POLICY, "boundary", KEY_POLICY),
}


@probe("create_user create_group change_user change_group", " ".join(HOLDER_FIELDS))
def _(op: str, name: str) -> None:
    (verb, kind), holder = op.split("_"), fresh()
    value, field, shown = HOLDER_FIELDS[name]
    if verb == "change":
        ok(f"create_{kind}", {f".{field}": value} if shown == [] else {}, name=holder)
    assert call(op, {name: 7}, name=holder).status_code == 400
    assert ok(op, {name: value}, name=holder)[f"{kind}s"][0][field] == shown


@probe("create_user create_group change_user change_group group_info policy_info delete_user delete_group delete_policy", "name")
def _(op: str, name: str) -> None:
    kind, named = op.removesuffix("_info").split("_")[-1], fresh()
    is_creation = op.startswith("create")
    assert call(op, name=named).status_code == (200 if is_creation else 404)
    if not is_creation:
        ok(*(("set_policy", allowing(SCOPE)) if kind == "policy" else (f"create_{kind}",)), name=named)
    assert call(op, name=named).status_code == (409 if is_creation else 200)


@probe("create_user create_group set_policy", "once")
def _(op: str, name: str) -> None:
    given = allowing(SCOPE) if op == "set_policy" else {"name": fresh()}
    ok(op, given, once="true")
    assert call(f"delete_{op.split('_')[1]}", name=given["name"]).ok
    assert call(op, given, once="true").status_code == 409
    ok(op, given)


@probe("create_key", "once")
def _(op: str, name: str) -> None:
    given = {".user": fresh()}
    ok(op, given, once="true")
    ok("delete_user", name=given[".user"])
    assert call(op, given, once="true").status_code in (404, 409)
    ok(op, given)


@probe("create_key", "reuse")
def _(op: str, name: str) -> None:
    given = {".access_key_id": fresh(), ".secret_access_key": "a chosen secret"}
    assert call("delete_key", id=ok(op, given)["access_key_id"]).ok
    assert call(op, given).status_code == 409
    ok(op, given, reuse="true")


@probe("create_key", "description")
def _(op: str, name: str) -> None:
    # Only MinIO's admin API shows it, which `tests/drop_in/test_takeover.py` checks.
    ok(op, description="d" * 1_000)
    assert call(op, description="d" * 1_001).status_code == 400


@probe("create_key", "minio_dialect")
def _(op: str, name: str) -> None:
    # In MinIO's dialect, this resource also covers the bucket.
    statement = {"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::probed/*"]}
    given = {".policy": json.dumps({"Version": "2012-10-17", "Statement": [statement]})}
    for dialect, covers_bucket in (("true", True), ("false", False)):
        assert ('"arn:aws:s3:::probed"' in ok(op, given, minio_dialect=dialect)["policy"]) == covers_bucket


CONDITION = {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}, "Bool": {"aws:SecureTransport": "true"}}
ASKED_VERSION = new_version("explained")["version_id"]
ONE_VERSION = {"Effect": "Allow", "Action": "s3:GetObjectVersion", "Resource": "arn:aws:s3:::locks/explained", "Condition": CONDITION}
QUESTION = {".access_key_id": ok("create_key", {".policy": json.dumps({"Statement": ONE_VERSION})})["access_key_id"], ".action": "GetObject",
            ".bucket": "locks", ".key": "explained", ".version": ASKED_VERSION, ".address": "192.0.2.7", ".tls": True}


@probe("explain_access", " ".join(QUESTION))
def _(op: str, name: str) -> None:
    other = {".action": "PutObjectTagging", ".bucket": "probed", ".key": "other", ".address": "198.51.100.7", ".tls": False}.get(name)
    assert [ok(op, question)["allowed"] for question in (QUESTION, QUESTION | {name: other})] == [True, False]


@probe("delete_role delete_provider", "name")
def _(op: str, name: str) -> None:
    assert [call(op, name=one).status_code for one in ("probed", "none")] == [200, 404]
    assert '"probed"' not in call(op.replace("delete", "list") + "s").text


RECEIVER = Receiver()


@probe("set_webhook", "name .url .token .ca .backlog_max")
def _(op: str, name: str) -> None:
    webhook = {"name": "probed", ".url": RECEIVER.url, ".token": "probed"}
    if name == "name":
        ok(op, webhook)
    assert call(op, webhook | {name: "no good"}).status_code == 400


@probe("set_webhook", "accept_loss")
def _(op: str, name: str) -> None:
    url, rule = "nats://127.0.0.1:1/a", {"QueueArn": "arn:aws:sqs:::lossy", "Events": ["s3:ObjectCreated:*"]}
    ok(op, {"name": "lossy", ".url": url})
    s3 = harness.s3_client()
    s3.create_bucket(Bucket="lossy")
    s3.put_bucket_notification_configuration(Bucket="lossy", NotificationConfiguration={"QueueConfigurations": [rule]})
    s3.put_object(Bucket="lossy", Key="waits")
    plain = {"name": "lossy", ".url": f"{url}?jetstream=off"}
    assert [call(op, plain | {name: value}).status_code for value in ("false", "true")] == [409, 200]
    s3.delete_object(Bucket="lossy", Key="waits")
    s3.delete_bucket(Bucket="lossy")
    ok("delete_webhook", name="lossy")


@probe("test_webhook", "name")
def _(op: str, name: str) -> None:
    assert [call(op, name=one).status_code for one in ("probed", "none")] == [200, 404]
    assert RECEIVER.authorizations == {"Bearer probed"}


@probe("set_remote", "name .url .region .access_key_id .secret_access_key .ca .session_token .proxy")
def _(op: str, name: str) -> None:
    remote = {"name": "kept", ".url": RECEIVER.url.rpartition("/")[0], ".access_key_id": "id", ".secret_access_key": "secret"}
    if name == "name":
        ok(op, remote)
    assert call(op, remote | {name: "no\tgood"}).status_code == 400


@probe("set_remote", ".virtual_hosts .no_tags")
def _(op: str, name: str) -> None:
    remote = {"name": "with-option", ".url": "http://localhost:1", ".access_key_id": "id", ".secret_access_key": "secret"}
    assert ok(op, remote | {name: True})["remotes"][0][name[1:]] is True
    ok("delete_remote", name="with-option")


@probe("remote_key", "name")
def _(op: str, name: str) -> None:
    assert ok(op, name="kept")["remote"]["secret_access_key"] == "secret"
    assert call(op, name="none").status_code == 404


@probe("delete_remote", "name")
def _(op: str, name: str) -> None:
    assert [call(op, name=one).status_code for one in ("kept", "none")] == [200, 404]


@probe("create_encryption_key", "name")
def _(op: str, name: str) -> None:
    assert ok(op, name="probed")["names"] == ["probed"]


@probe("delete_webhook delete_encryption_key", "name")
def _(op: str, name: str) -> None:
    assert [call(op, name=one).status_code for one in ("probed", "none")] == [200, 404]
    assert '"probed"' not in call(op.replace("delete", "list") + "s").text


@probe("preview_expirations", ".configuration .after")
def _(op: str, name: str) -> None:
    rules = {".configuration": [{"Status": "Enabled", "Prefix": "list/", "Expiration": {"Days": 1}}]}
    keys = [[one["key"] for one in ok(op, given)["soonest"]] for given in ({}, rules, rules | {".after": "list/a"})]
    assert keys == [[], ["list/a", "list/b/c"], ["list/b/c"]]


@probe("set_user_quota", "name .bytes .objects .buckets")
def _(op: str, name: str) -> None:
    quota = {"bytes": 2**40, "objects": 2**20, "buckets": 77}
    if name == ".buckets":  # The first to be probed.
        ok(op, {"name": "alice"} | {f".{field}": limit for field, limit in quota.items()})
    assert call(op, {"name": "alice", name: "no good"}).status_code == 400
    assert ok("user_info", name="alice")["users"][0]["quota"] == quota


@probe("set_user_key_limit", "name .keys_max")
def _(op: str, name: str) -> None:
    assert ok(op, {"name": "alice", ".keys_max": 7})["users"][0]["keys_max"] == 7
    assert call(op, {"name": "alice", ".keys_max": 7, name: "no good"}).status_code == 400


@probe("replace_object_tags", ".tags")
def _(op: str, name: str) -> None:
    old = new_version()
    new = new_version(old["key"])
    ok("replace_object_tags", old | {".tags": {"team": "kelp"}})
    assert [ok("object_tags", version)["tags"] for version in (old, new)] == [{"team": "kelp"}, {}]
    assert call("replace_object_tags", old | {".tags": {"aws:team": "b"}}).status_code == 400


@probe("user_info", "name")
def _(op: str, name: str) -> None:
    assert [call(op, name=one).status_code for one in ("alice", "none")] == [200, 404]


@probe("list_versions plan_rewind", "key prefix delimiter after limit")
def _(op: str, name: str) -> None:
    value, key = {"key": ("list/b/c", "list/b/c"), "prefix": ("list/b", "list/b/c"), "delimiter": ("/", "list/a"),
                  "after": ("list/a", "list/b/c"), "limit": (1, "list/a")}[name]
    page = ok(op, needs(op) | {"bucket": "locks", "prefix": None if name == "key" else "list/", name: value})
    assert [one["key"] for one in page["versions" if op == "list_versions" else "changes"]] == [key]


@probe("list_objects plan_rewind", "at to")
@probe("list_objects", "key")
def _(op: str, name: str) -> None:
    when, listed = ("at", "objects") if op == "list_objects" else ("to", "changes")
    counts = [len(ok(op, {when: time}, bucket="locks", key="list/a")[listed]) for time in (LONG_AGO, FAR_AHEAD)]
    assert counts == ([0, 1] if op == "list_objects" else [1, 0])
    assert [call(op, {when: time}, bucket="locks", key="list/a").status_code for time in (None, "yesterday")] == [400, 400]


@probe("list_versions", "after_version")
def _(op: str, name: str) -> None:
    old = new_version()
    new_version(old["key"])
    first = ok(op, bucket="locks", key=old["key"], limit=1)
    [rest] = ok(op, bucket="locks", key=old["key"], after=first["next"], after_version=first["next_version"])["versions"]
    assert rest["version_id"] == old["version_id"] and not rest["latest"]


@probe("*", "version_id")
def _(op: str, name: str) -> None:
    old = new_version()
    new_version(old["key"], b"newer")
    response = call(op, old | {"change_version_lock": {".legal_hold": True}, "replace_object_tags": {".tags": {}}}.get(op, {}))
    if op in ("restore_version", "chunks"):
        assert response.json().get("etag") == md5(BODY) or response.json()["size"] == len(BODY)
    else:
        assert response.ok and old[name] in response.headers.get("Holdfast-Version-Id", response.text)
    assert call(op, needs(op) | old | {name: "no id"}).status_code == 400


@probe("restore_version", "If-Match If-None-Match Holdfast-Request-Id")
def _(op: str, name: str) -> None:
    old = new_version()
    if name == "Holdfast-Request-Id":
        first, retry, other = (ok(op, old | {name: request})["version_id"] for request in "aab")
        assert first == retry != other
    else:
        wrong, right = ("other", md5(BODY)) if name == "If-Match" else ("*", "other")
        assert [call(op, old | {name: value}).status_code for value in (wrong, right)] == [412, 201]


@probe("delete_object change_version_lock", "bypass_governance .retention .mode .until .remove_retention")
def _(op: str, name: str) -> None:
    version, retention = new_version(), {"mode": "governance", "until": FAR_AHEAD}
    assert ok("change_version_lock", version | {".retention": retention})["retention"] == retention
    weaker = version | ({".remove_retention": True} if op == "change_version_lock" else {})
    assert call(op, weaker).json()["error"] == "locked"
    assert "retention" not in ok(op, weaker, bypass_governance="true")


@probe("change_version_lock", ".legal_hold .confirm_compliance")
def _(op: str, name: str) -> None:
    version = new_version()
    assert ok(op, version | {".legal_hold": True})["legal_hold"] and ok("version_lock", version)["legal_hold"]
    strict = version | {".retention": {"mode": "compliance", "until": FAR_AHEAD}}
    assert [call(op, strict | {".confirm_compliance": is_meant}).status_code for is_meant in (False, True)] == [409, 200]


# For each field: a change with it, and what the answer then has. They are probed in the order of their names.
VERSIONING: dict[str, tuple[Json, Json]] = {
    **dict.fromkeys((".confirm_compliance", ".default_retention", ".mode", ".years"), (
        {".default_retention": {"mode": "compliance", "years": 2}, ".confirm_compliance": True},
        {"default_retention": {"mode": "compliance", "years": 2}},
    )),
    ".days": ({".default_retention": {"mode": "governance", "days": 3}}, {"default_retention": {"mode": "governance", "days": 3}}),
    ".keep_versions_days": ({".keep_versions_days": 7}, {"keep_versions_days": 7}),
    ".object_lock": ({".object_lock": True, "bucket": ok("create_bucket", bucket=fresh())["name"]}, {"object_lock": True}),
    ".remove_default_retention": ({".remove_default_retention": True}, {"default_retention": None}),
    ".versioning": ({".versioning": "suspended", "bucket": ok("create_bucket", bucket=fresh())["name"]}, {"versioning": "suspended"}),
}
ok("create_bucket", bucket="settings")


@probe("change_bucket_versioning", " ".join(VERSIONING))
def _(op: str, name: str) -> None:
    given, shown = VERSIONING[name]
    given = {"bucket": "settings"} | given
    assert name != ".confirm_compliance" or call(op, given | {name: False}).json()["error"] == "would_be_irreversible"
    answer = ok(op, given)
    assert {field: answer.get(field) for field in shown} == shown and answer == ok("bucket_versioning", bucket=given["bucket"])


@probe("download_zip", "prefix select")
def _(op: str, name: str) -> None:
    value, names = {"prefix": ("list/", ["a", "b/c"]), "select": (["list/b/", "probed"], ["list/b/c", "probed"])}[name]
    assert zipfile.ZipFile(io.BytesIO(call(op, {name: value}).content)).namelist() == names


@probe("delete_objects", ".objects .key .version_id")
def _(op: str, name: str) -> None:
    old = new_version()
    new_version(old["key"], b"newer")
    deleted = {field: old[field] for field in ("key", "version_id") if field == "key" or name == ".version_id"}
    assert ok(op, {".objects": [deleted]}, bucket="locks")["done"] == 1
    found = [call("read_object", old).ok, call("read_object", bucket="locks", key=old["key"]).ok]
    assert found == [name != ".version_id", name == ".version_id"]


@probe("move_objects", ".objects .key .to_key .to_bucket .replace")
def _(op: str, name: str) -> None:
    move = needs(op)[".objects"][0]
    ok("put_object", bucket="locks", key=move["to_key"], body=b"older")
    given = {".objects": [move], ".to_bucket": "locks"}
    assert [ok(op, given | {".replace": replace})["done"] for replace in (False, True)] == [0, 1]
    assert call("read_object", bucket="locks", key=move["to_key"]).content == BODY and not call("read_object", key=move["key"]).ok


@probe("metrics", "sizes")
def _(op: str, name: str) -> None:
    assert ["holdfast_bucket_objects{" in call(op, sizes=value).text for value in ("true", "false")] == [True, False]


@probe("enable_audit", ".bucket .prefix .webhook .reads .keep_days")
def _(op: str, name: str) -> None:
    to_bucket = {".bucket": ok("create_bucket", bucket=fresh())["name"], ".prefix": "log/"}
    ok("set_webhook", {"name": "audited", ".url": RECEIVER.url})
    given = {".webhook": {name: "audited"}, ".reads": {name: False}, ".keep_days": {name: 7}}.get(name, to_bucket)
    assert ok(op, given)["options"][name[1:]] == given[name]


ok("enable_audit", {".reads": False})
ok("create_bucket", bucket="audited")
for listed in ("a", "b/c"):
    ok("put_object", bucket="audited", key=listed)
ok("delete_object", bucket="audited", key="a")
assert call("read_object", bucket="audited", key="secret", grant="Bearer wrong").status_code in (401, 403)


@probe("search_audit", "bucket key prefix who operation refused since until limit")
def _(op: str, name: str) -> None:
    everything = ["secret", "a", "b/c", "a", None]
    value, keys = {"bucket": ("audited", everything), "key": ("a", ["a", "a"]), "prefix": ("b/", ["b/c"]), "who": ("admin", everything[1:]),
                   "operation": ("deleteobject", ["a"]), "refused": ("true", ["secret"]), "since": (FAR_AHEAD, []), "until": (LONG_AGO, []),
                   "limit": (1, ["secret"])}[name]
    deadline = time.monotonic() + 30
    while (found := [one.get("key") for one in ok(op, {"bucket": "audited", name: value})["records"]]) != keys:
        assert time.monotonic() < deadline, found
        time.sleep(0.2)


ok("disable_audit")
probe.check_complete()

with check("every route refuses the parameters of all other routes, unless ignoring them is harmless"):
    parameters = {name for op in ROUTES.keys() - {"metrics"} for name, place in inputs_of(op).items() if place == "query"}
    for op in (op for op, (_, _, route) in ROUTES.items() if "401" in route["responses"]):
        given = {name: "none" for name, place in inputs_of(op).items() if place == "path"} | needs(op)
        harmless = {"w", "wait", "n", "conflict", "sloppy", "mode", "expires_s", "limit"} if ROUTES[op][0] in ("get", "head") else {"r"}
        harmless |= {"wait"} if "w" in inputs_of(op) else set()
        harmless |= {"prefix", "delimiter", "after", "id"} if op in READS.split() else set()
        for name in parameters - inputs_of(op).keys() - harmless - ({"key"} if op == "post_form" else set()):
            response = call(op, given | {name: 1})
            assert response.status_code == 400 and (op == "look_at_object" or f"`{name}`" in response.text), (op, name)

# This is here because orphans take seconds to make.
with check("the command line lists orphans, recovers those whose key is free, and discards the rest"):
    command = (nodes.BINARY, "bucket", "orphans")
    ok("create_bucket", bucket="orphaned")
    ok("put_object", bucket="orphaned", key="list/a", body=b"mine")
    assert [line.split()[-1] for line in harness.run(*command).splitlines()] == ["orphaned/list/a", "orphaned/list/b/c"]
    assert harness.run(*command, ORPHANED, "--recover-into", "hf://orphaned", ok=(1,)) == "recovered list/b/c\n"
    assert harness.run(*command, ORPHANED, "--discard") == "discarded list/a\n"
    assert [call("read_object", bucket="orphaned", key=key).content for key in ("list/a", "list/b/c")] == [b"mine", BODY]
    assert harness.run(*command) == "there are no orphans\n"

harness.finish()
