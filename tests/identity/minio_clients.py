"""What the tests of MinIO's admin API share: a cluster that is used like a MinIO, and minio-py's admin client."""

import json
from dataclasses import replace
from types import SimpleNamespace

import urllib3
from botocore.exceptions import ClientError
from fixtures.stores import MINIO_PACKAGES, Minio, installed
from minio import MinioAdmin, crypto
from minio.credentials import StaticProvider
from minio.error import MinioAdminException


def as_minio(site):
    """Turns the admin API on, and returns the first node as a store that mc knows."""
    site.holdfast("cluster", "defaults", "--admin-apis", "on")
    store = site.store()
    return Minio(store.url, store.access_key, store.secret_key, installed(*MINIO_PACKAGES), store.directory)


def through(store, url):
    """The same store at another endpoint."""
    directory = store.directory / f"through-{url.rpartition(':')[2]}"
    directory.mkdir(exist_ok=True)
    return replace(store, url=url, directory=directory)


class Admin(MinioAdmin):
    """A client that never retries, with the root key unless it gets another."""

    def __init__(self, store, *key):
        self.key = key or (store.access_key, store.secret_key)
        pool = urllib3.PoolManager(retries=False, timeout=60, maxsize=64)
        super().__init__(endpoint=store.url.removeprefix("http://"), credentials=StaticProvider(*self.key), secure=False, http_client=pool)

    def send(self, method, call, body=None, **query):
        """Sends a body as it is. The answer can be passed to `crypto.decrypt`."""
        return self._url_open(method=method, command=SimpleNamespace(value=call), query_params=query, body=body, preload_content=False)

    def add_account(self, **fields):
        """minio-py's own method cannot name a user."""
        answer = self.send("PUT", "add-service-account", crypto.encrypt(json.dumps(fields).encode(), self.key[1]))
        return json.loads(crypto.decrypt(answer, self.key[1]))["credentials"]


def error_of(call, *arguments, **options):
    """The JSON of the error of an admin call, with its `Status`. It is empty if the call succeeds."""
    try:
        call(*arguments, **options)
    except MinioAdminException as error:
        return json.loads(error._body) | {"Status": int(error._code)}
    return {}


def is_allowed(call, **arguments):
    """Whether an S3 request succeeds. Any failure but a 403 fails the test."""
    try:
        answer = call(**arguments)
    except ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, error
        return False
    if "Body" in answer:
        answer["Body"].read()
    return True


def document(*statements):
    fields = ("Effect", "Action", "Resource")
    return {"Version": "2012-10-17", "Statement": [dict(zip(fields, statement, strict=True)) for statement in statements]}
