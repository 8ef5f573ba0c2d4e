"""Runs a suite twice: through three nodes and a gateway, and again after one node was killed."""

import json
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import cycle
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1] / "systems"))

import harness
import nodes
import requests
from gateway import Gateway
from harness import ADMIN_TOKEN, REST_ENDPOINTS, S3_ENDPOINTS

Json = dict[str, Any]
VICTIM = 2


@dataclass
class Half:
    name: str
    # A boto3 client for each server that is up.
    clients: list[Any]

    def __post_init__(self) -> None:
        self.turns = cycle(self.clients)

    @property
    def s3(self) -> Any:
        """Another server each time, so that a check never reads only where it wrote."""
        return next(self.turns)

    def bucket(self, name: str) -> str:
        self.s3.create_bucket(Bucket=f"{name}-{self.name}")
        return f"{name}-{self.name}"

    def check(self, what: str) -> Any:
        return harness.check(f"{self.name}: {what}")


def halves(gateway: Gateway | None = None) -> Iterator[Half]:
    urls = [*S3_ENDPOINTS, (gateway or Gateway(0)).s3]
    yield Half("all-up", [harness.s3_client(url) for url in urls])
    nodes.kill(VICTIM)
    yield Half("one-down", [harness.s3_client(url) for url in urls if url != S3_ENDPOINTS[VICTIM]])


def side_by_side(half: Half, *stories: Callable[[Half], None]) -> None:
    """A change of a configuration takes 2 s, so stories wait together. Each says in its docstring what it proves."""

    def run(story: Callable[[Half], None]) -> None:
        with half.check(" ".join(str(story.__doc__).split())):
            story(Half(half.name, half.clients))

    with ThreadPoolExecutor(len(stories)) as pool:
        list(pool.map(run, stories))


def wait_until(holds: Callable[[], object], seconds: float = 60) -> None:
    deadline = time.monotonic() + seconds
    while not holds():
        assert time.monotonic() < deadline, f"not within {seconds} s"
        time.sleep(0.1)


def holdfast(*words: object, ok: tuple[int, ...] = (0,)) -> str:
    return harness.run(nodes.BINARY, *words, ok=ok)


def holdfast_json(*words: object) -> list[Json]:
    return [json.loads(line) for line in holdfast(*words, "--json").splitlines()]


def refusal(*words: object) -> str:
    """What a command says when it fails."""
    try:
        holdfast(*words)
    except AssertionError as error:
        return str(error).partition("` ended with ")[2]
    raise AssertionError(f"{words} has succeeded")


def rest(method: str, path: str, **more: Any) -> requests.Response:
    headers = {"Authorization": f"Bearer {ADMIN_TOKEN}"}
    return requests.request(method, f"{REST_ENDPOINTS[0]}/v1/{path}", headers=headers, timeout=30, **more)


def keys_of(s3: Any, bucket: str) -> set[str]:
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket)
    return {entry["Key"] for page in pages for entry in page.get("Contents", [])}


def upload(s3: Any, bucket: str, key: str, parts: list[bytes], each: Json = {}, **first: Any) -> Json:
    """A multipart upload. `each` goes with all its requests, and `first` with the first."""
    at = {"Bucket": bucket, "Key": key, **each}
    at["UploadId"] = s3.create_multipart_upload(**at, **first)["UploadId"]
    answers = [s3.upload_part(**at, PartNumber=number, Body=part) for number, part in enumerate(parts, 1)]
    kept = ("ETag", "ChecksumCRC32") if "ChecksumAlgorithm" in first else ("ETag",)
    listed = [{"PartNumber": number} | {name: answer[name] for name in kept} for number, answer in enumerate(answers, 1)]
    return s3.complete_multipart_upload(**at, MultipartUpload={"Parts": listed})


def limited_client(*rights: object) -> Any:
    """A boto3 client with a new key that has only these rights."""
    [key] = holdfast_json("key", "create", "limited", *rights)
    return harness.s3_client(key=(key["access_key_id"], key["secret_access_key"]))
