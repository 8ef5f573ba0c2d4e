"""Clients that write, read, delete and list at a steady pace, and check every answer.

Each client has keys of its own, so it knows what they hold. It repeats a request only if the connection failed.
"""

import json
import random
import time
from collections import Counter
from collections.abc import Callable
from copy import copy
from functools import cache
from threading import Event, Lock, Thread
from typing import Any

import harness
from botocore import exceptions
from harness import KIB, MIB, md5
from members import until
from nodes import BINARY
from pace import Pace

BUCKET = "load"
PAUSE_S = 0.02
BROKEN = (exceptions.ConnectionError, exceptions.ConnectionClosedError, exceptions.ResponseStreamingError, exceptions.IncompleteReadError)
_making = Lock()


@cache
def client_of(endpoint: str) -> Any:
    with _making:
        return harness.s3_client(endpoint)


class Writer:
    """One client. `endpoints` may change while it runs. Each multipart upload is followed by `rounds` rounds of the other requests."""

    def __init__(self, name: str, endpoints: list[str], rounds: int = 25) -> None:
        self.rounds = rounds
        self.prefix, self.endpoints, self.random = f"{name}/", endpoints, random.Random(name)
        # The MD5 of each body, or None after a delete.
        self.held: dict[str, str | None] = {}

    def call(self, operation: str, if_repeated: str = "", **arguments: Any) -> Any:
        """`if_repeated` is the error that says that an attempt without an answer has succeeded."""
        for attempt in range(200):
            endpoint = self.random.choice(self.endpoints)
            try:
                answer = getattr(client_of(endpoint), operation)(Bucket=BUCKET, **arguments)
                return md5(answer["Body"].read()) if "Body" in answer else answer
            except BROKEN:
                time.sleep(0.02)
            except exceptions.ClientError as error:
                code = error.response["Error"]["Code"]
                if (operation, code) == ("get_object", "NoSuchKey") or (attempt and code == if_repeated):
                    return None
                raise AssertionError(f"{endpoint} {arguments.get('Key')}: {error}") from error
        raise AssertionError("no endpoint takes a connection")

    def key(self, kind: str, count: int) -> str:
        return f"{self.prefix}{kind}-{self.random.randrange(count)}"

    def put(self, key: str, size: int, **condition: str) -> None:
        body = self.random.randbytes(size)
        self.call("put_object", "PreconditionFailed", Key=key, Body=body, **condition)
        self.held[key] = md5(body)
        self.expect(key)

    def expect(self, key: str) -> None:
        found = self.call("get_object", Key=key)
        assert found == self.held.get(key), f"{key} holds {found}, not {self.held.get(key)}"

    def small(self) -> None:
        self.put(self.key("small", 150), self.random.randrange(4 * KIB))

    def chunked(self) -> None:
        self.put(self.key("chunked", 30), self.random.randrange(100 * KIB, 400 * KIB))

    def conditional(self) -> None:
        key = self.key("conditional", 10)
        self.put(key, 100, **({"IfMatch": f'"{self.held[key]}"'} if self.held.get(key) else {"IfNoneMatch": "*"}))

    def multipart(self) -> None:
        key, bodies = self.key("parts", 2), [self.random.randbytes(5 * MIB), self.random.randbytes(KIB)]
        upload = {"Key": key, "UploadId": self.call("create_multipart_upload", Key=key)["UploadId"]}
        parts = [{"PartNumber": at, "ETag": self.call("upload_part", **upload, PartNumber=at, Body=body)["ETag"]} for at, body in enumerate(bodies, 1)]
        self.call("complete_multipart_upload", "NoSuchUpload", **upload, MultipartUpload={"Parts": parts})
        self.held[key] = md5(b"".join(bodies))

    def delete(self) -> None:
        key = self.random.choice([self.key("small", 150), self.key("chunked", 30)])
        self.call("delete_object", Key=key)
        self.held[key] = None

    def read(self) -> None:
        self.expect(self.random.choice([*self.held, self.prefix]))

    def listing(self) -> None:
        listed = {found["Key"] for found in self.call("list_objects_v2", Prefix=self.prefix).get("Contents", [])}
        wrong = listed ^ {key for key, held in self.held.items() if held}
        assert not wrong, f"the listing is wrong about {sorted(wrong)[:5]}"

    def expect_all(self, endpoints: list[str]) -> None:
        reader = copy(self)
        reader.endpoints = endpoints
        reader.listing()
        for key in self.held:
            reader.expect(key)

    def steps(self) -> list[Callable[[], None]]:
        return [self.multipart, *[self.small, self.read, self.chunked, self.small, self.conditional, self.read, self.delete, self.listing] * self.rounds]


class FileCopier(Writer):
    """Moves large files with `holdfast cp`, straight to and from the nodes that hold them."""

    def __init__(self, name: str, endpoints: list[str], size: int) -> None:
        super().__init__(name, endpoints)
        self.file, self.size, self.copied = harness.WORK / name, size, 0

    def cp(self, source: object, target: object) -> None:
        nodes = {"HOLDFAST_S3_ENDPOINTS": ",".join(self.endpoints), "HOLDFAST_REST_ENDPOINTS": ",".join(harness.REST_ENDPOINTS)}
        told = harness.run(BINARY, "cp", source, target, "--json", **nodes)
        assert json.loads(told.splitlines()[0])["nodes"], f"the transfer was not direct: {told}"
        self.copied += 1

    def upload(self) -> None:
        key, body = self.key("file", 4), self.random.randbytes(self.size)
        self.cp(harness.write_file(self.file, body), f"hf://{BUCKET}/{key}")
        self.held[key] = md5(body)

    def download(self) -> None:
        key = self.random.choice([*self.held])
        self.file.unlink(missing_ok=True)
        self.cp(f"hf://{BUCKET}/{key}", self.file)
        assert md5(self.file.read_bytes()) == self.held[key], f"{key} came back with other bytes"

    def steps(self) -> list[Callable[[], None]]:
        return [self.upload, *[self.download] * 5]


class MixedLoad:
    """Runs from its creation until `stop`."""

    def __init__(self, writers: list[Writer], short_pause_s: float = PAUSE_S) -> None:
        self.writers, self.over, self.pace = writers, Event(), Pace(short_pause_s, PAUSE_S)
        self.failures: list[str] = []
        self.done: Counter[str] = Counter()
        self.threads = [Thread(target=self.work, args=[writer], daemon=True) for writer in writers]
        for thread in self.threads:
            thread.start()

    def work(self, writer: Writer) -> None:
        while True:
            for step in writer.steps():
                self.pace.pause()
                if self.over.is_set():
                    return
                try:
                    step()
                    self.done[writer.prefix] += 1
                except Exception as error:
                    self.failures.append(f"{time.strftime('%T', time.gmtime())} {step.__name__}: {error}")

    def assert_served(self) -> None:
        """Every client has been served since the last call, and none has failed."""
        until(lambda: self.failures or len(self.done) == len(self.writers))
        failures, self.failures, self.done = self.failures, [], Counter()
        assert not failures, f"{len(failures)} requests failed: {failures[:4]}"

    def stop(self) -> None:
        self.over.set()
        for thread in self.threads:
            thread.join()
        assert not self.failures, self.failures[:4]
