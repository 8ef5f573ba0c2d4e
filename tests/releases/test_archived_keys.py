"""Every key in the archives of releases gets the same answers from today's program as from the last release.

The archives' own steps ask each key only a few times. Here each asks about every bucket, and about the routes that manage.
"""

import json
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest
from botocore.exceptions import ClientError
from fixtures.cluster import Cluster
from fixtures.site import Site
from identity.rest_calls import status_at, temporary_key

# The archives have fixed ports.
pytestmark = [pytest.mark.soak, pytest.mark.alone]

PORT_BASE = 8200
OF_BUCKET = [("GET", ""), ("GET", "?acl="), ("GET", "?policy="), ("GET", "?versions="), ("GET", "/absent"), ("PUT", "/asked")]
ROUTES = ("buckets", "keys", "users", "users/alice", "roles", "cluster")


@contextmanager
def opened(binary, archive, directory):
    directory.mkdir()
    subprocess.run(["tar", "-C", directory, "-xJf", archive], check=True)
    data = directory / "c"
    for config in data.glob("*/config.toml"):
        config.write_text(config.read_text().replace("@DIR@", str(data)))
    start = [binary, "dev", f"--port-base={PORT_BASE}", "--detach", "--data", data, "--env-file", directory / "new-env"]
    try:
        subprocess.run(start, check=True, timeout=300)
        yield Site(binary, Cluster(data, PORT_BASE, directory / "env"), directory)
    finally:
        subprocess.run([binary, "dev", "stop", "--data", data], check=False, timeout=300)


def all_answers(site):
    expected, environment = json.loads((site.work / "expected.json").read_text()), site.cluster.environment
    s3, rest = site.cluster.s3_endpoints[0], site.cluster.rest_endpoints[0]
    clients = {name: client for name, client in expected["clients"].items() if "id" in client}
    clients["root"] = {"id": environment["AWS_ACCESS_KEY_ID"], "secret": environment["AWS_SECRET_ACCESS_KEY"]}
    stored = {key["access_key_id"] for key in site.rest("GET", "/v1/keys")["keys"]}
    assert stored <= {client["id"] for client in clients.values()}, "the archive has a key without a recorded secret"
    requests = [(s3, "GET", "/"), *((rest, "GET", f"/v1/{route}") for route in ROUTES)]
    requests += [(s3, method, f"/{bucket}{target}") for bucket in expected["buckets"] for method, target in OF_BUCKET]
    # Names with other characters would have to be escaped.
    objects = {path.partition("/")[0]: path for path in expected["objects"] if path.isascii() and path.replace("/", "").isalnum()}
    requests += [(s3, "GET", f"/{path}") for path in objects.values()]
    answers = {}
    for name, client in clients.items():
        key = {"access_key_id": client["id"], "secret_access_key": client["secret"]}
        try:
            key = temporary_key(s3, key, client["role"]) if "role" in client else key
        except ClientError as refusal:
            answers[name, "AssumeRole"] = refusal.response["ResponseMetadata"]["HTTPStatusCode"]
            continue
        answers |= {(name, f"{method} {path}"): status_at(endpoint, key, method, path) for endpoint, method, path in requests}
    return answers


@pytest.mark.parametrize("release", ["0.2.0", "0.3.0", "0.4.0", "0.5.0"])
def test_every_stored_key_gets_its_earlier_answers(binary, old_binary, work, release):
    archive = Path(__file__).with_name(f"{release}.tar.xz")
    with opened(old_binary, archive, work / "old") as site:
        before = all_answers(site)
    assert {200, 403} <= {status for (name, _), status in before.items() if name == "reader"}
    with opened(binary, archive, work / "new") as site:
        assert all_answers(site) == before
