"""Reads settings from docs/use/applications.md, so that the page cannot differ from what is tested."""

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import harness

TEXT = (Path(__file__).resolve().parents[2] / "docs/use/applications.md").read_text()


def code_under(heading: str) -> str:
    section = TEXT.split(f"\n### {heading}\n")[1].split("\n##")[0]
    [code] = re.findall(r"```\w+\n(.*?)\n```", section, re.DOTALL)
    return str(code)


def tested_applications() -> list[str]:
    tested = TEXT[TEXT.index("\n## restic, pgBackRest and the like") : TEXT.index("\n## Tried, but not in the test")]
    return re.findall(r"^### (.+)", tested, re.MULTILINE)


def shell(script: str, **environment: object) -> str:
    return harness.run("bash", "-euc", script, **environment)


@dataclass(frozen=True)
class Settings:
    """The code under one heading, with the test's port, key, bucket and directory filled in."""

    heading: str
    port: int

    @property
    def bucket(self) -> str:
        return self.heading.lower().replace(" ", "-")

    @property
    def directory(self) -> Path:
        return harness.WORK / self.bucket

    @property
    def text(self) -> str:
        values = {
            "localhost:9000": f"localhost:{self.port}",
            "MY_KEY": harness.ACCESS_KEY,
            "MY_SECRET": harness.SECRET_KEY,
            "my-bucket": self.bucket,
            "my-directory": f"./{self.directory.name}",
        }
        return re.sub("|".join(values), lambda found: values[found[0]], code_under(self.heading))

    def variable(self, name: str) -> Any:
        """Runs the settings as Python, and returns one of their variables."""
        variables: dict[str, Any] = {}
        exec(self.text, variables)
        return variables[name]

    def objects(self) -> dict[str, str]:
        """The ETag of each key in the bucket."""
        pages = harness.s3_client().get_paginator("list_objects_v2").paginate(Bucket=self.bucket)
        return {item["Key"]: item["ETag"] for page in pages for item in page.get("Contents", [])}

    def assert_multipart(self, key_part: str) -> None:
        """An application that raises its threshold must not make its job easier unnoticed."""
        etags = [etag for key, etag in self.objects().items() if key_part in key]
        assert any(re.search(r'-(?!1")', etag) for etag in etags), f"not in parts: {etags}"
