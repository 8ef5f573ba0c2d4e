"""Nothing is ignored: every input in AWS's model of S3 does what the table in docs/reference/s3.md says.

botocore ships the model. An input that is kept shows its effect to a probe of s3_probes.py. With an
input without effect, answer and state are the same as without it. Every other input is refused and
changes nothing, also one that S3 defines for other operations only.
"""

import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from itertools import zip_longest
from urllib.parse import quote, urlencode

import harness
from halves import holdfast, rest
from harness import MIB, S3_ENDPOINTS, check
from probes import fresh
from receiver import Receiver
from s3_operations import ALL_INPUTS, KEPT, OPERATIONS, REFUSED, TABLE, WITHOUT_EFFECT, Operation, document
from s3_probes import BODY, LOCKED, MODEL, PART, PROBES, RETENTION, WITH_ACLS, Inputs, Probe
from s3_wire import CUSTOMER_KEY, DIGESTS, Client, Response, checksum

REFUSALS = ("400 InvalidArgument", "501 NotImplemented")
# These operations take 2 s. Each request gets a bucket of its own, so that all can run side by side.
SLOW = ("PutBucketCors", "PutBucketWebsite", "PutBucketPolicy", "PutPublicAccessBlock")
SLOW += ("PutBucketAcl", "PutBucketOwnershipControls", "DeleteBucketOwnershipControls")
SLOW += ("PutBucketTagging", "PutBucketLifecycleConfiguration", "PutBucketEncryption", "PutBucketNotificationConfiguration")
SLOW += ("PutBucketVersioning", "PutObjectLockConfiguration", "PutBucketReplication", "PutBucketLogging")
CONFIGURATIONS = ("acl", "ownershipControls", "cors", "website", "tagging", "lifecycle", "encryption", "notification")
CONFIGURATIONS += ("versioning", "object-lock", "replication", "logging")
# These operations need a bucket with object lock.
ON_LOCKS = ("GetObjectRetention", "PutObjectRetention", "GetObjectLegalHold", "PutObjectLegalHold")
WITH_LOCK = {"x-amz-bucket-object-lock-enabled": "true"}
# What differs between two runs of one request, and the mere echo of a marker.
VOLATILE = re.compile(
    r"\n(date|content-length|last-modified|x-amz-request-id|x-amz-version-id|holdfast-[\w-]+): [^\n]*"
    r"|<(LastModified|Initiated|CreationDate|RequestId|UploadId|NextUploadIdMarker|VersionIdMarker)>[^<]*"
)


def transcript(response: Response) -> str:
    headers = "".join(f"{name}: {value}\n" for name, value in sorted(response.headers.items()))
    return VOLATILE.sub("", f"{response.status}\n{headers}{response.body[:9999].decode()}\n")


class Scene:
    """The buckets, objects and uploads that every request meets."""

    def __init__(self) -> None:
        self.s3 = s3 = Client(S3_ENDPOINTS[0], "model")
        for bucket in ("/model", "/model-empty", "/model-logs"):
            s3.send_signed("PUT", bucket, WITH_ACLS).expect("200")
        self.locked = Client(S3_ENDPOINTS[0], "model-locked")
        self.locked.ask("PUT", "", WITH_LOCK, key="").expect("200")
        self.locked.put(b"an earlier version")
        s3.key = "parts"
        upload = s3.create_upload({"x-amz-checksum-algorithm": "CRC32"})
        s3.ask("POST", upload, body=s3.upload_parts(upload, [bytes(5 * MIB), PART], "CRC32")).expect("200")
        s3.key = "source"
        s3.put(b"source", {"x-amz-meta-of": "source", "x-amz-tagging": "of=source"})
        self.values = {"source_modified": s3.head()["last-modified"], "upload": "none"}
        s3.put(b"locked", CUSTOMER_KEY, "source-locked")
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
        targets = ["/", "/model", "/model?uploads", "/model?policy", "/model?publicAccessBlock"]
        targets += ["/model/key?uploadId=" + self.values["upload"]]
        targets += ["/model/key?acl", "/model/key?tagging", *(f"/model?{query}" for query in CONFIGURATIONS)]
        responses = [self.s3.send_signed("GET", target) for target in targets]
        return "".join(map(transcript, [*responses, self.s3.ask("GET", "", {"x-amz-checksum-mode": "ENABLED"})]))

    def send(self, operation: Operation, inputs: Inputs, key: str = "key", s3: Client | None = None) -> Response:
        s3 = s3 or self.s3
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
        bucket = {"CreateBucket": "model-new", "DeleteBucket": "model-empty"}.get(operation.name, s3.bucket)
        path = operation.path.replace("{Bucket}", bucket).replace("{Key+}", key)
        return s3.send_signed(operation.method, path + (query and f"?{query}"), headers, body)

    def observe_apart(self, operation: Operation, inputs: Inputs) -> str:
        s3 = Client(S3_ENDPOINTS[0], fresh())
        s3.ask("PUT", "", WITH_LOCK if operation.name == "PutObjectLockConfiguration" else WITH_ACLS, key="").expect("200")
        responses = [self.send(operation, inputs, s3=s3), *(s3.ask("GET", query, key="") for query in ("policy", "publicAccessBlock"))]
        responses += [s3.ask("GET", query, key="") for query in CONFIGURATIONS]
        s3.ask("DELETE", key="").expect("204")
        return "".join(map(transcript, responses)).replace(s3.bucket, "model")

    def observe_locked(self, operation: Operation, inputs: Inputs) -> str:
        """Each request meets a new version, because a lock cannot always be undone."""
        s3 = self.locked
        version = s3.put(b"locked", RETENTION | {"x-amz-object-lock-legal-hold": "OFF"}).headers["x-amz-version-id"]
        response = self.send(operation, {name: value.replace("{version}", version) for name, value in inputs.items()}, s3=s3)
        if operation.name == "CreateMultipartUpload" and response.status == 200:
            upload = "uploadId=" + response.texts("UploadId")[0]
            s3.ask("POST", upload, body=s3.upload_parts(upload, [BODY])).expect("200")
        return transcript(response) + transcript(s3.ask("HEAD"))

    def observe(self, operation: Operation, inputs: Inputs, key: str = "key", algorithm: str = "") -> str:
        """The answer to a request and, for a write, the state that it leaves. Then undoes the write."""
        if operation.name in SLOW:
            return self.observe_apart(operation, inputs)
        if key == LOCKED or operation.name in ON_LOCKS:
            return self.observe_locked(operation, inputs)
        if algorithm:
            self.restore_upload(algorithm)
        response = self.send(operation, inputs, key)
        if operation.method in ("GET", "HEAD") or response.status >= 400:
            if algorithm:
                self.restore_upload()
            return transcript(response)
        if operation.name == "CreateMultipartUpload":
            upload = "uploadId=" + response.texts("UploadId")[0]
            key = {name: inputs[name] for name in CUSTOMER_KEY if name in inputs}
            parts = self.s3.upload_parts(upload, [BODY], inputs.get("x-amz-checksum-algorithm", ""), key)
            self.s3.ask("POST", upload, body=parts).expect("200")
        state = self.state()
        if operation.name == "CreateBucket":
            state += "".join(transcript(self.s3.send_signed("GET", f"/model-new?{query}")) for query in CONFIGURATIONS)
            self.s3.send_signed("DELETE", "/model-new")
        elif operation.name == "DeleteBucket":
            self.s3.send_signed("PUT", "/model-empty")
        elif operation.name in ("PutObjectAcl", "PutObjectTagging") or not state.endswith("the old body\n"):
            self.restore_object()
        if "?uploadId" in operation.required:
            self.restore_upload()
        return transcript(response) + state


@cache
def observe_once(operation: Operation, key: str, algorithm: str, *inputs: tuple[str, str]) -> str:
    """Many probes compare themselves with the same request."""
    return scene.observe(operation, dict(inputs), key, algorithm)


def probes_of(operation: Operation, name: str) -> list[Probe]:
    return PROBES.get(f"{operation.name} {name}") or PROBES.get(name, [])


def requests_of(name: str, probe: Probe) -> list[Inputs]:
    """The request that shows the effect, and the one that does not."""
    return [{**probe.given, **({} if value is None else {name: value})} for value in (probe.value, probe.instead_of)]


def inputs_by_verdict(operation: Operation, *wanted: str | None) -> dict[str, list[str]]:
    found = {
        name: [value for value in dict.fromkeys(values + operation.listed_values(name)) if operation.verdict(name, value) in wanted]
        for name, values in (operation.inputs | operation.foreign_inputs()).items()
    }
    return {name: values for name, values in found.items() if values}


def idle_requests(operation: Operation) -> list[Inputs]:
    """To save time, one request has one value of each input without effect."""
    idle = [[(name, value) for value in values] for name, values in inputs_by_verdict(operation, WITHOUT_EFFECT).items()]
    return [dict(filter(None, pairs)) for pairs in zip_longest(*idle)]


def observe_slow_ahead() -> None:
    with ThreadPoolExecutor(100) as pool:
        for operation in (operation for operation in OPERATIONS if operation.name in SLOW):
            probes = [(name, probe) for name in inputs_by_verdict(operation, KEPT) for probe in probes_of(operation, name)]
            requests = [{}, *idle_requests(operation), *(inputs for pair in probes for inputs in requests_of(*pair))]
            for inputs in {tuple(inputs.items()) for inputs in requests}:
                pool.submit(observe_once, operation, "key", "", *inputs)


def faults_of_kept(operation: Operation, name: str, values: list[str]) -> Iterator[str]:
    probes = probes_of(operation, name)
    if name == "?id" and "NoSuchConfiguration" in observe_once(operation, "key", ""):
        return  # No configuration of this kind can be made, so every id is unknown.
    if not probes or (len(values) > 1 and not set(values) <= {probe.value for probe in probes}):
        yield f"{name} is kept, and lacks a probe for one of {values}"
    for probe in probes:
        for inputs, should_show in zip(requests_of(name, probe), (True, False)):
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
    plain = observe_once(operation, "key", "")
    # A feature that was never configured is an error of its own.
    if not re.match(r"(?s)20|404(?!.*<Code>NoSuch(Key|Bucket|Upload)<)", plain):
        yield f"the plain request fails: {plain!r:.400}"
    for name, values in inputs_by_verdict(operation, KEPT).items():
        yield from faults_of_kept(operation, name, values)
    for inputs in idle_requests(operation):
        if (seen := observe_once(operation, "key", "", *inputs.items())) != plain:
            yield f"one of {inputs} has an effect: {set(seen.splitlines()) - set(plain.splitlines())!r:.400}"
    refused = [(name, value) for name, values in inputs_by_verdict(operation, REFUSED, None).items() for value in values]
    for name, value in refused:
        if not is_refusal(operation, name, response := scene.send(operation, {name: value})):
            yield f"{name}={value} is not refused: {response.outcome}"
    if scene.state() != scene.first_state:
        yield "a request that should be refused has changed something"
        scene.restore_object()
        scene.restore_upload()


holdfast("encryption-key", "create", "probe")
holdfast("webhook", "set", "probe", Receiver().url)
# The probes' rules name buckets that do not exist there, so nothing is sent.
remote = {"url": S3_ENDPOINTS[0], "access_key_id": harness.ACCESS_KEY, "secret_access_key": harness.SECRET_KEY}
rest("PUT", "remotes/probe", json=remote).raise_for_status()
scene = Scene()

with check("the table names only operations of S3"):
    # The model lacks browser forms, which test_s3_forms.py covers.
    named = {title for title in TABLE if not title.startswith("every ")}
    assert not (unknown := named - {*MODEL.operation_names, "PostObject"}), unknown

absent = [operation for operation in OPERATIONS if operation.name not in TABLE]
with check(f"{len(absent)} operations without a row answer 501 and change nothing"):
    outcomes = {operation.name: scene.send(operation, {}).outcome for operation in absent}
    # This operation belongs to another host. At S3's own, its path reads as the name of a bucket.
    assert outcomes.pop("WriteGetObjectResponse") == "400 InvalidBucketName"
    assert not (wrong := {name: said for name, said in outcomes.items() if said != "501 NotImplemented"}), wrong
    assert scene.state() == scene.first_state

present = [operation for operation in OPERATIONS if operation.name in TABLE]
with check(f"{len(present)} operations treat their own inputs, and all {len(ALL_INPUTS)} of S3, as the table says"):
    observe_slow_ahead()
    found = [f"\n       {operation.name}: {fault}" for operation in present for fault in faults(operation)]
    assert present and not found, "".join(found)

harness.finish()
