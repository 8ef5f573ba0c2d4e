"""Clusters whose master key is in Vault: their settings, their objects, and what their status says."""

import json
import os
import time
from contextlib import suppress

import pytest
from botocore.exceptions import ClientError

from fixtures.cluster import until
from fixtures.site import HTTP, wait_for_status

# With this minute, a server forgets the key after five seconds of refusals.
MINUTE_MS = 500
FORGET_S = 10 * MINUTE_MS / 1000
BODY = os.urandom(100_000)
KEY_FINDINGS = ("vault_", "master_key_")


def soak(test):
    return pytest.mark.soak(pytest.mark.needs("openssl")(test))


def quick(vault):
    return vault.settings(unsafe_vault_minute_ms=MINUTE_MS)


def as_flags(settings):
    return [f"--{name.replace('_', '-')}={value}" for name, value in settings.items()]


def as_lines(settings):
    return [f"{name} = {json.dumps(value)}" for name, value in settings.items()]


def key_file(work, name):
    path = work / name
    path.touch(0o600)
    path.write_text(os.urandom(32).hex())
    return {"master_key_file": str(path)}


def restart(site, settings, *nodes):
    """Restarts nodes of `holdfast dev` with other settings, one at a time."""
    path = site.cluster.data / "dev.json"
    path.write_text(json.dumps(json.loads(path.read_text()) | {"settings": as_lines(settings)}))
    for node in nodes or site.living():
        site.kill(node)
        site.holdfast("dev", "start-node", str(site.dead.pop()), "--data", site.cluster.data)
    until(lambda: not site.rest("GET", "/v1/cluster")["down"])


def fill(site):
    s3 = site.s3()
    for bucket in ("plain", "secret"):
        s3.create_bucket(Bucket=bucket)
    site.holdfast("bucket", "set", "secret", "--encrypt")
    for bucket in ("plain", "secret"):
        s3.put_object(Bucket=bucket, Key="first", Body=BODY)


def assert_served(site, *endpoints, bucket="secret"):
    for s3 in map(site.s3, endpoints or site.cluster.s3_endpoints):
        answer = s3.put_object(Bucket=bucket, Key="later", Body=BODY)
        assert ("ServerSideEncryption" in answer) == (bucket == "secret")
        assert all(s3.get_object(Bucket=bucket, Key=key)["Body"].read() == BODY for key in ("first", "later"))


def assert_only_plain_is_served(site, *endpoints):
    assert_served(site, *endpoints, bucket="plain")
    for s3 in map(site.s3, endpoints or site.cluster.s3_endpoints):
        for request in (s3.get_object, s3.put_object):
            with pytest.raises(ClientError, match=r"ServiceUnavailable.*Vault"):
                request(Bucket="secret", Key="first")


def wait_for_findings(site, *kinds, on=()):
    """Waits until the findings about the master key are exactly these, and each names all of `on`. Returns them."""

    def found():
        return {kind: finding for kind, finding in site.findings().items() if kind.startswith(KEY_FINDINGS)}

    def is_reached(found):
        return found.keys() == set(kinds) and all(name in one["message"] for one in found.values() for name in on)

    return wait_for_status(found, is_reached)


def assert_served_beyond_forgetting(site):
    end = time.monotonic() + 1.5 * FORGET_S
    while time.monotonic() < end:
        assert_served(site)


def refusal(site, *arguments):
    done = site.holdfast(*arguments, check=False)
    assert done.returncode != 0
    return done.stderr


def failed_check(site, settings):
    return refusal(site, "server", "--check", "--data", site.cluster.data / "node-0/data", *as_flags(settings))


def is_ready(rest):
    with suppress(OSError), HTTP.open(f"{rest}/health/ready", timeout=5):
        return True
    return False


def place(site):
    return site.rest("GET", "/v1/encryption-keys")["master_key"]
