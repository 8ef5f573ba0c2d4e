"""The OpenAPI document against the running server, with schemathesis: what the document says is what the server does.

Thousands of requests are made from the document, valid ones and wrong ones, and every answer is held to it: status,
content type, headers, body. What is allowed beyond the usual is listed below, each with its reason.
"""

import json
import os
import subprocess
import sys
import urllib.request
from pathlib import Path

import harness
from harness import ADMIN_TOKEN, REST_ENDPOINTS, WORK, check

REST = REST_ENDPOINTS[0]
BEARER = {"Authorization": f"Bearer {ADMIN_TOKEN}"}
# For each operation, and for each chain of operations.
EXAMPLES = 50 if harness.IS_LONG else 5
RUN_S_MAX = 600

CONFIG = """
[checks.positive_data_acceptance]
# 507 is left out: a cluster for tests has room. 5xx is what the check `not_a_server_error` is for.
expected-statuses = [{usual}]

# What a schema cannot say of a request is refused with 400: that r and w are at most n, that names with two dots in a row
# or like an address are no names of buckets.
[[operations]]
include-operation-id = ["create_bucket", "create_named_bucket", "create_replica"]
[operations.checks.positive_data_acceptance]
expected-statuses = [{usual}, "400"]

# Nor that a context was made for this very key by this cluster, that a digest is that of the body, that a file in a form
# has a name; and 409 is a request id that was used for another write.
[[operations]]
include-operation-id = ["put_object", "post_object", "post_form", "delete_object"]
[operations.checks.positive_data_acceptance]
expected-statuses = [{usual}, "400", "412"]

# Nor that parts are those that were sent, that none is chosen before there is any, and that the last part asked for is one, too;
# nor that a position is looked for or a key, and not both.
[[operations]]
include-operation-id = ["begin_or_complete_upload", "put_part", "plan_write", "chord_lookup"]
[operations.checks.positive_data_acceptance]
expected-statuses = [{usual}, "400", "412"]

# Nor that a string holds a policy, which fields exclude each other, and that an end lies in the future.
[[operations]]
include-operation-id = ["create_key", "replace_key_policy", "replace_bucket_policy", "preview_layout", "set_role", "delete_role", "delete_provider"]
[operations.checks.positive_data_acceptance]
expected-statuses = [{usual}, "400"]

# Nor that a user or webhook exists, what each kind of configuration holds, and which names, origins and markers are valid.
[[operations]]
include-operation-id = [
    "change_bucket_ownership", "replace_bucket_configuration", "preview_expirations",
    "create_encryption_key", "delete_encryption_key", "test_webhook", "delete_webhook",
    "set_user_quota", "set_user_key_limit", "list_lost_objects", "check_objects", "delete_remote", "remote_key",
    "start_import", "change_import", "import_keys", "finish_import", "enable_audit", "change_bucket_defaults",
]
[operations.checks.positive_data_acceptance]
expected-statuses = [{usual}, "400"]

# Nor that a string holds a policy, an action or an address, and that `.` is no name.
[[operations]]
include-operation-id = [
    "set_policy", "policy_info", "delete_policy", "create_group", "group_info", "change_group", "delete_group",
    "create_user", "change_user", "delete_user", "explain_access",
]
[operations.checks.positive_data_acceptance]
expected-statuses = [{usual}, "400"]

# Nor that a key excludes a prefix, that a bucket has versions or locks, and which changes of them exclude each other.
[[operations]]
include-operation-id = [
    "list_objects", "list_versions", "plan_rewind", "change_bucket_versioning", "version_lock", "change_version_lock",
    "object_tags", "replace_object_tags",
    "key_info", "chunks", "share_object", "plan_read", "restore_version",
]
[operations.checks.positive_data_acceptance]
expected-statuses = [{usual}, "400", "412"]

# Nor that a folder ends in a slash, that its keys are not too long, and that a batch names possible versions and no key twice.
[[operations]]
include-operation-id = ["download_zip", "delete_objects", "move_objects"]
[operations.checks.positive_data_acceptance]
expected-statuses = [{usual}, "400"]

# Nor that settings and positions are those that a backup has read.
[[operations]]
include-operation-id = ["copy_replica_settings", "export_versions", "remember_archive", "report_backup", "restore_access", "start_restore"]
[operations.checks.positive_data_acceptance]
expected-statuses = [{usual}, "400"]

# Nor that a bucket is a replica, which must be promoted before it is deleted, and that `after_version` belongs to `after`.
[[operations]]
include-operation-id = ["delete_bucket", "list_orphaned_versions"]
[operations.checks.positive_data_acceptance]
expected-statuses = [{usual}, "400"]

# Conditions may fail, and ranges lie beyond the end: that is what they are for. A bucket without versions refuses their ids.
[[operations]]
include-operation-id = ["read_object", "look_at_object"]
[operations.checks.positive_data_acceptance]
expected-statuses = [{usual}, "400", "412", "416"]
""".format(usual='"2xx", "3xx", "401", "403", "404", "409"')

# Events never end, so no answer can be held to a schema; the checks below read some. `object_level_authorization` is about
# callers who own different objects, of which REST has none.
EXCLUDED = ["--exclude-path", "/v1/cluster/events", "--exclude-path", "/v1/cluster/stream"]
# A node would connect to whatever issuer or receiver is made up.
EXCLUDED += ["--exclude-operation-id", "set_provider", "--exclude-operation-id", "set_webhook"]
# An import would connect to a remote that is made up.
EXCLUDED += ["--exclude-operation-id", "set_remote"]
# A request that replaced the admin token would end the run.
EXCLUDED += ["--exclude-path", "/v1/secrets/{name}/replace"]
# So would one that drained the node.
EXCLUDED += ["--exclude-path", "/v1/layout/apply", "--exclude-operation-id", "recover"]
# A demoted bucket would refuse all later writes.
EXCLUDED += ["--exclude-operation-id", "demote_bucket"]
# Schemathesis cannot make a stream of versions, nor the offers of a salvage.
EXCLUDED += ["--exclude-operation-id", "export_bodies", "--exclude-operation-id", "restore_versions"]
EXCLUDED += ["--exclude-operation-id", "return_versions", "--exclude-operation-id", "salvage"]
EXCLUDED += ["--exclude-checks", "object_level_authorization"]


def ask(path, method="GET", body=None, headers=BEARER, base=REST):
    request = urllib.request.Request(base + path, data=body, method=method, headers=headers)
    return urllib.request.urlopen(request, timeout=30)


with check("every node serves the document to anybody, and the same"):
    documents = [json.load(ask("/v1/openapi.json", headers={}, base=base)) for base in REST_ENDPOINTS]
    assert all(document == documents[0] for document in documents)
    document = documents[0]
    assert document["openapi"].startswith("3.1"), document["openapi"]
    assert {"admin_token", "sigv4", "grant"} <= document["components"]["securitySchemes"].keys()

with check("events are as the document says"):
    import jsonschema_rs

    stream = ask("/v1/cluster/events")
    assert stream.headers["content-type"] == "text/event-stream"
    assert stream.readline() == b": listening\n"
    member = json.load(ask("/v1/cluster"))["members"][-1]["name"]
    for method in ("POST", "DELETE"):
        ask(f"/v1/cluster/members/{member}/maintenance", method)
    schema = {"$ref": "#/components/schemas/Event", "components": document["components"]}
    validator = jsonschema_rs.Draft202012Validator(schema)
    seen = []
    # A line comes at least every 15 seconds, whether or not anything happens.
    for _ in range(20):
        line = stream.readline() if len(seen) < 2 else b""
        if line.startswith(b"data: "):
            event = json.loads(line[6:])
            validator.validate(event)
            seen.append(event["event"])
    stream.close()
    assert seen == ["maintenance", "maintenance"], seen
    assert not validator.is_valid({**event, "event": "unheard_of"})

with check("the stream of the whole cluster is as the document says"):
    schemas = {"view": "View", "past": "Event", "happened": "Event", "requests": "Request"}
    validators = {
        kind: jsonschema_rs.Draft202012Validator(
            {"$ref": f"#/components/schemas/{name}", "components": document["components"]}
        )
        for kind, name in schemas.items()
    }
    stream = ask("/v1/cluster/stream")
    assert stream.headers["content-type"] == "text/event-stream"
    ask("/v1/buckets/photos", "PUT")
    kinds, stats = [], {}
    # The first view says what is known already, later ones what the others told meanwhile.
    for number in range(300):
        if kinds.count("view") == 3 and {"past", "happened", "requests"} <= set(kinds):
            break
        ask("/v1/buckets/photos/objects/tide.txt", "PUT", b"high", {**BEARER, "Content-Type": "text/plain"})
        if number == 2:
            ask(f"/v1/cluster/members/{member}/maintenance", "POST")
            ask(f"/v1/cluster/members/{member}/maintenance", "DELETE")
        line = stream.readline().decode()
        if not line.startswith("event: "):
            continue
        kind, told = line[7:].strip(), json.loads(stream.readline()[6:])
        for one in told if kind == "requests" else [told]:
            validators[kind].validate(one)
        kinds.append(kind)
        if kind == "view":
            stats = told["stats"]
    stream.close()
    assert {"view", "past", "happened", "requests"} <= set(kinds), kinds
    figures = json.load(ask("/v1/stats"))["average"]
    assert stats and all(told.keys() == figures.keys() for told in stats.values()), stats


def nested(value):
    """Every object in a part of the document, and in the schemas that it refers to."""
    if isinstance(value, dict):
        yield value
        referred = [document["components"]["schemas"][value["$ref"].rpartition("/")[2]]] if "$ref" in value else []
        value = [*value.values(), *referred]
    for inner in value if isinstance(value, list) else []:
        yield from nested(inner)


with check("each wide integer of a request has a maximum, whether or not a case is drawn for it"):
    operations = [operation for path in document["paths"].values() for operation in path.values()]
    inputs = nested([[operation.get("parameters"), operation.get("requestBody")] for operation in operations])
    wide = [schema for schema in inputs if schema.get("format") == "int64"]
    assert wide and [schema for schema in wide if "maximum" not in schema] == []


def with_stated_maximum(schema):
    """An unsigned field has the format int64 and a greater maximum. Schemathesis would replace that by the format's."""
    if schema.get("format") == "int64" and schema.get("maximum", 0) >= 2**63:
        del schema["format"]
    return schema


with check("thousands of requests made from the document are answered as it says"):
    # What the examples name, so that they find something.
    ask("/v1/buckets/photos", "PUT")
    ask("/v1/buckets/photos/objects/cat.jpg", "PUT", b"meow", {**BEARER, "Content-Type": "image/jpeg"})
    (WORK / "schemathesis.toml").write_text(CONFIG)
    (WORK / "openapi.json").write_text(json.dumps(json.loads(json.dumps(document), object_hook=with_stated_maximum)))
    command = [Path(sys.executable).parent / "schemathesis", "--config-file", WORK / "schemathesis.toml", "run"]
    command += [WORK / "openapi.json", "--url", REST, "-H", f"Authorization: Bearer {ADMIN_TOKEN}", "--checks", "all", *EXCLUDED]
    # One worker: with several, CPython 3.11 loses count in `ast.parse`, which hypothesis calls from all of them.
    command += ["--max-examples", EXAMPLES, "--seed", "1", "--no-color"]
    # The order of Python's sets must not change what the seed draws. Ids that the cluster makes up still enter later requests.
    os.environ["PYTHONHASHSEED"] = "0"
    done = subprocess.run([str(word) for word in command], cwd=WORK, capture_output=True, text=True, timeout=RUN_S_MAX)
    (WORK / "schemathesis.log").write_text(done.stdout + done.stderr)
    lines = done.stdout.splitlines()
    print("              " + next((line.strip() for line in lines if " generated, " in line), "nothing was tested"))
    assert done.returncode == 0, done.stdout.partition("= WARNINGS =")[0][-12_000:] + done.stderr

harness.finish()
