"""The client: the generated methods, and what takes more than one request."""

import os
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Self

from .errors import Conflict, NotFound, UsageError
from .models import Version
from .operations import Operations
from .signature import AccessKey, AdminToken
from .transport import TIMEOUT_S, read_text

_READ_ATTEMPTS_MAX = 5


@dataclass(frozen=True)
class Sibling:
    version: Version
    body: bytes


@dataclass(frozen=True)
class SiblingSet:
    values: list[Sibling]
    """Newest first, without deletions. Empty if the key does not exist."""
    context: str
    """A write with this context replaces exactly what was read."""


class Client(Operations):
    """A client for the REST ports of one cluster. Creating it sends no request, and threads may share it."""

    @classmethod
    def from_env(cls, variables: Mapping[str, str] = os.environ, *, timeout_s: float | None = TIMEOUT_S) -> Self:
        """Reads the variables of the command line, which `holdfast env` prints. The admin token goes before an access key."""

        def get(name: str) -> str | None:
            return variables.get(name, "").strip() or None

        credentials: AccessKey | AdminToken
        if token_file := get("HOLDFAST_ADMIN_TOKEN_FILE"):
            credentials = AdminToken(read_text(token_file, "admin token file"))
        elif token := get("HOLDFAST_ADMIN_TOKEN"):
            credentials = AdminToken(token)
        elif (key_id := get("AWS_ACCESS_KEY_ID")) and (secret := get("AWS_SECRET_ACCESS_KEY")):
            credentials = AccessKey(key_id, secret, get("AWS_SESSION_TOKEN"))
        else:
            raise UsageError("no credentials are set", "set HOLDFAST_ADMIN_TOKEN, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
        endpoints = get("HOLDFAST_REST_ENDPOINT") or get("HOLDFAST_REST_ENDPOINTS") or ""
        return cls(endpoints, credentials, ca_file=get("AWS_CA_BUNDLE"), timeout_s=timeout_s)

    def read_siblings(self, bucket: str, key: str, *, r: int | None = None) -> SiblingSet:
        """Reads all concurrent values of a key into memory."""
        for _ in range(_READ_ATTEMPTS_MAX):
            known = self.key_info(bucket, key, r=r)
            versions = [version for version in known["versions"] if version["kind"] == "value" and known["exists"]]
            try:
                values = [Sibling(version, self.read_object(bucket, key, r=r, sibling=version["dot"]).read()) for version in versions]
            except NotFound:
                # Another client has replaced a sibling meanwhile.
                continue
            return SiblingSet(values, known["context"])
        raise Conflict(f"the siblings of {key!r} kept changing while they were read", "try again")
