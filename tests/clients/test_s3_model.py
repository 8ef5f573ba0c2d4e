"""Nothing is ignored: every input in AWS's model of S3 does what the table in docs/s3.md says.

botocore ships the model. An input that is kept shows its effect to a probe of s3_probes.py. With an
input without effect, answer and state are the same as without it. Every other input is refused and
changes nothing, also one that S3 defines for other operations only.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from itertools import zip_longest
from pathlib import Path
from urllib.parse import parse_qsl, quote, urlencode
from xml.etree import ElementTree

import harness
from botocore.model import OperationModel, Shape
from harness import MIB, S3_ENDPOINTS, check
from s3_probes import BASE_INPUTS, BODY, MODEL, PART, PAST, PROBES, VALID_VALUES, Inputs
from s3_wire import DIGESTS, Client, Response, checksum

KEPT, WITHOUT_EFFECT, REFUSED = "kept", "without effect", "refused"
EVERY_OPERATION = "every operation"
REFUSALS = ("400 InvalidArgument", "501 NotImplemented")
# What differs between two runs of one request, and the mere echo of a marker.
VOLATILE = re.compile(
    r"\n(date|content-length|last-modified|x-amz-request-id|holdfast-[\w-]+): [^\n]*"
    r"|<(LastModified|Initiated|CreationDate|RequestId|UploadId|NextUploadIdMarker|VersionIdMarker)>[^<]*"
)


def read_table() -> dict[str, dict[str, str]]:
    """For each operation that has a row, the verdicts by item: `name`, `name*` or `name=value`."""
    page = (Path(__file__).resolve().parents[2] / "docs/s3.md").read_text()
    rows = page.split("<!-- table begins -->")[1].split("<!-- table ends -->")[0].strip().splitlines()
    table: dict[str, dict[str, str]] = {}
    for row in rows[2:]:
        names, *cells = (re.findall("`(.*?)`", cell) for cell in row.split("|")[1:-1])
        columns = zip(cells, (KEPT, WITHOUT_EFFECT, REFUSED), strict=True)
        table |= dict.fromkeys(names or [EVERY_OPERATION], {item: said for cell, said in columns for item in cell})
    return table


def wire_name(name: str) -> str:
    return name.lstrip("?").rpartition("/")[2]


def leaves(name: str, shape: Shape) -> Iterator[tuple[str, list[str]]]:
    """The inputs in a member of the model, each with the values to try."""
    if shape.type_name == "structure":
        for child, member in shape.members.items():
            yield from leaves(f"{name}/{member.serialization.get('name', child)}", member)
    elif shape.type_name == "list":
        is_wrapped = name.startswith("/") and not shape.serialization.get("flattened")
        yield from leaves(f"{name}/{shape.member.serialization.get('name')}" if is_wrapped else name, shape.member)
    elif shape.type_name == "map":
        yield f"{name}probe", ["1"]
    elif shape.type_name != "blob":
        by_type = {"boolean": ["true", "false"], "timestamp": [PAST]}.get(shape.type_name)
        yield name, getattr(shape, "enum", None) or by_type or [VALID_VALUES.get(name, "1")]


@dataclass(eq=False)
class Operation:
    name: str
    method: str
    path: str
    # The inputs by which a server tells this operation from others, with valid values.
    required: dict[str, str]
    inputs: dict[str, list[str]]

    @staticmethod
    def of(model: OperationModel) -> "Operation":
        path, _, query = model.http["requestUri"].partition("?")
        required = {f"?{name}": value for name, value in parse_qsl(query, keep_blank_values=True)}
        inputs: dict[str, list[str]] = {}
        for member, shape in model.input_shape.members.items():
            place, name = shape.serialization.get("location"), shape.serialization.get("name", member)
            if place != "uri":
                name = {None: f"/{name}", "querystring": f"?{name}"}.get(place, name.lower())
                inputs |= leaves(name, shape)
                if place and member in model.input_shape.required_members:
                    required[name] = VALID_VALUES.get(name, "1")
        return Operation(model.name, model.http["method"], path, {**required, **BASE_INPUTS.get(model.name, {})}, inputs)

    def verdict(self, name: str, value: str) -> str | None:
        """What the table says of an input. An XML element is refused if its parent is."""
        parent, name = name.rpartition("/")[0], wire_name(name)
        if parent and self.verdict(parent, "") == REFUSED:
            return REFUSED
        for row in (TABLE[self.name], TABLE[EVERY_OPERATION]):
            prefixes = [item for item in row if item.endswith("*") and name.startswith(item[:-1])]
            for item in (f"{name}={value}", name, *sorted(prefixes, key=len, reverse=True)):
                if item in row:
                    return row[item]
            if any(item.startswith(f"{name}=") for item in row):
                return REFUSED
        return None

    def listed_values(self, name: str) -> list[str]:
        start = wire_name(name) + "="
        return [item.removeprefix(start) for item in TABLE[self.name] | TABLE[EVERY_OPERATION] if item.startswith(start)]

    def foreign_inputs(self) -> dict[str, list[str]]:
        """The inputs of other operations, but for those that turn this one into another."""
        others = [other for other in OPERATIONS if (other.method, other.path) == (self.method, self.path)]
        routes = [{name for name in other.required if name[0] == "?" or name == "x-amz-copy-source"} for other in others]
        own = routes[others.index(self)]
        names = ALL_INPUTS.keys() - self.inputs.keys() - own
        # HTTP lets a server ignore its own headers, so these count only where the table has them.
        names = {name for name in names if name.startswith(("?", "x-amz-")) or self.verdict(name, "")}
        return {name: ALL_INPUTS[name] for name in sorted(names) if own | {name} not in routes}


def document(inputs: Inputs) -> bytes:
    top = ElementTree.Element("top")
    for path in (name for name in inputs if name.startswith("/")):
        element = top
        for tag in path.split("/")[1:]:
            child = element.find(tag)
            element = ElementTree.SubElement(element, tag) if child is None else child
        element.text = inputs[path]
    return b"".join(map(ElementTree.tostring, top))


def transcript(response: Response) -> str:
    headers = "".join(f"{name}: {value}\n" for name, value in sorted(response.headers.items()))
    return VOLATILE.sub("", f"{response.status}\n{headers}{response.body[:9999].decode()}\n")


class Scene:
    """The buckets, objects and uploads that every request meets."""

    def __init__(self) -> None:
        self.s3 = s3 = Client(S3_ENDPOINTS[0], "model")
        for bucket in ("/model", "/model-empty"):
            s3.send_signed("PUT", bucket).expect("200")
        s3.key = "parts"
        upload = s3.create_upload({"x-amz-checksum-algorithm": "CRC32"})
        s3.ask("POST", upload, body=s3.upload_parts(upload, [bytes(5 * MIB), PART], "CRC32")).expect("200")
        s3.key = "source"
        s3.put(b"source", {"x-amz-meta-of": "source"})
        self.values = {"source_modified": s3.head()["last-modified"], "upload": "none"}
        s3.key = "list/a b"
        s3.put(b"listed")
        s3.create_upload()
        s3.create_upload()
        s3.key = "key"
        self.values["other_upload"] = s3.ask("GET", "uploads", key="").texts("UploadId")[0]
        self.restore_object()
        self.restore_upload()
        self.first_state = self.state()
        self.values["key_token"] = s3.ask("GET", "list-type=2&max-keys=1", key="").texts("NextContinuationToken")[0]
        self.values["bucket_token"] = s3.send_signed("GET", "/?max-buckets=1").texts("ContinuationToken")[0]

    def restore_object(self) -> None:
        self.s3.put(b"the old body", {"x-amz-checksum-crc32": checksum("CRC32", b"the old body")})
        self.values["key_modified"] = self.s3.head()["last-modified"]

    def restore_upload(self, algorithm: str = "") -> None:
        self.s3.ask("DELETE", "uploadId=" + self.values["upload"])
        upload = self.s3.create_upload({"x-amz-checksum-algorithm": algorithm} if algorithm else {})
        self.s3.upload_parts(upload, [PART, PART], algorithm)
        self.values["upload"] = upload.removeprefix("uploadId=")
        self.values["initiated"] = self.s3.ask("GET", "uploads&prefix=key", key="").texts("Initiated")[0]

    def state(self) -> str:
        targets = ["/", "/model", "/model?uploads", "/model/key?uploadId=" + self.values["upload"]]
        responses = [self.s3.send_signed("GET", target) for target in targets]
        return "".join(map(transcript, [*responses, self.s3.ask("GET", "", {"x-amz-checksum-mode": "ENABLED"})]))

    def send(self, operation: Operation, inputs: Inputs, key: str = "key") -> Response:
        inputs = {**operation.required, **inputs}
        has_data = operation.name in ("PutObject", "UploadPart") and inputs.get("content-length") != "0"
        body = BODY if has_data else document(inputs)
        if operation.name == "DeleteObjects":
            inputs = {"content-md5": "{MD5}", **inputs}

        def fill(value: str) -> str:
            name = value.strip("{}")
            return value if name == value else checksum(name, body) if name in DIGESTS else self.values[name]

        query = urlencode({name[1:]: fill(value) for name, value in inputs.items() if name[0] == "?"}, quote_via=quote)
        headers = {name: fill(value) for name, value in inputs.items() if name[0] not in "?/"}
        bucket = {"CreateBucket": "model-new", "DeleteBucket": "model-empty"}.get(operation.name, "model")
        path = operation.path.replace("{Bucket}", bucket).replace("{Key+}", key)
        return self.s3.send_signed(operation.method, path + (query and f"?{query}"), headers, body)

    def observe(self, operation: Operation, inputs: Inputs, key: str = "key", algorithm: str = "") -> str:
        """The answer to a request and, for a write, the state that it leaves. Then undoes the write."""
        if algorithm:
            self.restore_upload(algorithm)
        response = self.send(operation, inputs, key)
        if operation.method in ("GET", "HEAD") or response.status >= 400:
            if algorithm:
                self.restore_upload()
            return transcript(response)
        if operation.name == "CreateMultipartUpload":
            upload = "uploadId=" + response.texts("UploadId")[0]
            parts = self.s3.upload_parts(upload, [BODY], inputs.get("x-amz-checksum-algorithm", ""))
            self.s3.ask("POST", upload, body=parts).expect("200")
        state = self.state()
        if operation.name == "CreateBucket":
            self.s3.send_signed("DELETE", "/model-new")
        elif operation.name == "DeleteBucket":
            self.s3.send_signed("PUT", "/model-empty")
        elif not state.endswith("the old body\n"):
            self.restore_object()
        if "?uploadId" in operation.required:
            self.restore_upload()
        return transcript(response) + state


@cache
def observe_once(operation: Operation, key: str, algorithm: str, *inputs: tuple[str, str]) -> str:
    """Many probes compare themselves with the same request."""
    return scene.observe(operation, dict(inputs), key, algorithm)


def faults_of_kept(operation: Operation, name: str, values: list[str]) -> Iterator[str]:
    probes = PROBES.get(f"{operation.name} {name}") or PROBES.get(name, [])
    if not probes or (len(values) > 1 and not set(values) <= {probe.value for probe in probes}):
        yield f"{name} is kept, and lacks a probe for one of {values}"
    for probe in probes:
        for value, should_show in ((probe.value, True), (probe.instead_of, False)):
            inputs = {**probe.given, **({} if value is None else {name: value})}
            seen = observe_once(operation, probe.key, probe.upload_algorithm, *inputs.items())
            if bool(re.search(probe.shows, seen, re.DOTALL)) != should_show:
                yield f"{name} is kept, but {inputs} {'lacks' if should_show else 'shows'} {probe.shows}: {seen!r:.400}"


def is_refusal(operation: Operation, name: str, response: Response) -> bool:
    if operation.method == "HEAD":
        return response.status in (400, 501)
    # A multi-delete may refuse its keys one by one.
    if name.startswith("/Delete/") and response.status == 200:
        return response.texts("Error/Key") == ["key"]
    return response.outcome in REFUSALS


def faults(operation: Operation) -> Iterator[str]:
    plain = scene.observe(operation, {})
    # A feature that was never configured is an error of its own.
    if not re.match(r"(?s)20|400.*Object Lock|404(?!.*<Code>NoSuch(Key|Bucket|Upload)<)", plain):
        yield f"the plain request fails: {plain!r:.400}"
    refused: list[tuple[str, str]] = []
    idle: list[list[tuple[str, str]]] = []
    for name, values in (operation.inputs | operation.foreign_inputs()).items():
        verdicts = {value: operation.verdict(name, value) for value in values + operation.listed_values(name)}
        if kept := [value for value in verdicts if verdicts[value] == KEPT]:
            yield from faults_of_kept(operation, name, kept)
        idle.append([(name, value) for value in verdicts if verdicts[value] == WITHOUT_EFFECT])
        refused += [(name, value) for value in verdicts if verdicts[value] in (REFUSED, None)]
    # To save time, one request has one value of each input without effect.
    for inputs in (dict(filter(None, pairs)) for pairs in zip_longest(*idle)):
        if (seen := scene.observe(operation, inputs)) != plain:
            yield f"one of {inputs} has an effect: {set(seen.splitlines()) - set(plain.splitlines())!r:.400}"
    for name, value in refused:
        if not is_refusal(operation, name, response := scene.send(operation, {name: value})):
            yield f"{name}={value} is not refused: {response.outcome}"
    if scene.state() != scene.first_state:
        yield "a request that should be refused has changed something"
        scene.restore_object()
        scene.restore_upload()


TABLE = read_table()
MODELS = [MODEL.operation_model(name) for name in MODEL.operation_names]
# A deprecated operation is the same request as its successor.
OPERATIONS = [Operation.of(model) for model in MODELS if not model.deprecated]
ALL_INPUTS = {
    name: values[:1]
    for operation in OPERATIONS
    for name, values in ({name: [value] for name, value in operation.required.items()} | operation.inputs).items()
    if not name.startswith("/")
} | {"if-range": [PAST], "content-range": ["bytes 0-9/99"]}
scene = Scene()

with check("the table names only operations of S3"):
    # The model lacks browser forms, which test_s3_forms.py covers.
    assert not (unknown := TABLE.keys() - {*MODEL.operation_names, "PostObject", EVERY_OPERATION}), unknown

absent = [operation for operation in OPERATIONS if operation.name not in TABLE]
with check(f"{len(absent)} operations without a row answer 501 and change nothing"):
    outcomes = {operation.name: scene.send(operation, {}).outcome for operation in absent}
    # This operation belongs to another host. At S3's own, its path reads as the name of a bucket.
    assert outcomes.pop("WriteGetObjectResponse") == "400 InvalidBucketName"
    assert not (wrong := {name: said for name, said in outcomes.items() if said != "501 NotImplemented"}), wrong
    assert scene.state() == scene.first_state

present = [operation for operation in OPERATIONS if operation.name in TABLE]
with check(f"{len(present)} operations treat their own inputs, and all {len(ALL_INPUTS)} of S3, as the table says"):
    found = [f"\n       {operation.name}: {fault}" for operation in present for fault in faults(operation)]
    assert present and not found, "".join(found)

harness.finish()
