"""The Python client of clients/python against real nodes, and its generated code against the document that they serve."""

import hashlib
import io
import json
import os
import pickle
import random
import re
import signal
import socket
import subprocess
import sys
import threading
import zipfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import get_args

import generate
import pytest
from fixtures.cluster import until
from holdfast_client import (
    AccessKey,
    AdminToken,
    Client,
    Conflict,
    Denied,
    HasSiblings,
    HoldfastError,
    NotFound,
    PreconditionFailed,
    Unavailable,
    UsageError,
    models,
)

ROOT = Path(__file__).parents[2]
KEYS = ["..", ".", "a/../b", "/first", "two//slashes", "folder/", "50%2F50%", "a b+c?d#e&f=g", "größe/海藻", "{0}", "line\nbreak", "b\\s"]


@pytest.fixture
def client(cluster):
    return Client.from_env(cluster.environment)


def failure(kind, call, *arguments, **keywords):
    with pytest.raises(kind) as raised:
        call(*arguments, **keywords)
    assert raised.value.what_to_do and raised.value.what_to_do in str(raised.value)
    return raised.value


@contextmanager
def answering(answer):
    """Yields the URL of a server that sends these bytes to each request, and the list of the requests."""
    requests = []

    def serve():
        while (connection := server.accept()[0]) and (request := connection.recv(65536)):
            with connection:
                requests.append(request)
                connection.sendall(answer)
                connection.shutdown(socket.SHUT_WR)
                while connection.recv(65536):
                    pass

    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield f"http://127.0.0.1:{server.getsockname()[1]}", requests
        socket.create_connection(server.getsockname()).close()
        thread.join()


@pytest.mark.cluster(nodes=1)
def test_the_generated_code_is_current(client, binary):
    files = generate.generate(client.openapi())
    stale = [name for name, text in files.items() if (generate.PACKAGE / name).read_text(encoding="utf-8") != text]
    assert not stale, f"the REST API has changed: run `python3 clients/python/generate.py {binary}`, and commit the result"
    # An event is an `allOf` of a `oneOf` of `allOf`s, so it shows whether the generator loses fields.
    assert all({"event", "node"} <= kind.__required_keys__ for kind in get_args(models.Event))
    assert {"key", "for"} <= models.EventHintStored.__required_keys__


@pytest.mark.soak
def test_the_manual_runs_from_a_fresh_installation(cluster, tmp_path):
    page = (ROOT / "docs/use/python.md").read_text()
    subprocess.run([sys.executable, "-m", "venv", tmp_path / "venv"], check=True)
    (install,) = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
    subprocess.run(install, shell=True, check=True, cwd=ROOT, env=os.environ | {"PATH": f"{tmp_path}/venv/bin:{os.environ['PATH']}"})
    program = "\n".join(re.findall(r"```python\n(.*?)```", page, re.DOTALL))
    (tmp_path / "manual.py").write_text(program)
    (tmp_path / "film.mp4").write_bytes(film := random.Random(1).randbytes(9 << 20))
    python = tmp_path / "venv/bin/python"
    done = subprocess.run([python, "manual.py"], cwd=tmp_path, env=cluster.environment, capture_output=True, text=True)
    assert done.stdout.splitlines() == re.findall(r"print\(.*\)  # (.*)", program) and done.returncode == 0, done.stderr
    assert (tmp_path / "copy.mp4").read_bytes() == film

    # The installed package gives its types to a checker, which finds only the planted mistakes.
    (tmp_path / "manual.py").write_text(program + 'client.cluster()["verdikt"]\nclient.create_key({"name": 1})\n')
    mypy = [sys.executable, "-m", "mypy", "--strict", "--python-executable", python, "manual.py"]
    report = subprocess.run(mypy, cwd=tmp_path, capture_output=True, text=True).stdout
    assert [int(line) - program.count("\n") for line in re.findall(r":(\d+): error", report)] == [1, 2], report


@pytest.mark.soak
def test_siblings_are_made_listed_and_resolved(cluster, client):
    client.create_bucket("carts", conflict="siblings")
    empty = client.read_siblings("carts", "anna")
    assert empty.values == []
    for index, endpoint in enumerate(cluster.rest_endpoints):
        writer = Client.from_env(cluster.environment | {"HOLDFAST_REST_ENDPOINT": endpoint})
        writer.put_object("carts", "anna", b"%d" % index, context=empty.context, wait="all")
    assert client.list_objects("carts")["objects"][0]["siblings"] == 3
    assert failure(HasSiblings, client.read_object, "carts", "anna").code == "siblings"
    three = client.read_siblings("carts", "anna")
    assert sorted(sibling.body for sibling in three.values) == [b"0", b"1", b"2"]

    client.delete_object("carts", "anna", context=three.context)
    client.put_object("carts", "anna", b"012", context=three.context)
    beside_a_deletion = client.read_siblings("carts", "anna")
    assert [sibling.body for sibling in beside_a_deletion.values] == [b"012"]
    assert client.put_object("carts", "anna", b"merged", context=beside_a_deletion.context)["siblings"] == 1
    assert cluster.s3().get_object(Bucket="carts", Key="anna")["Body"].read() == b"merged"

    def add(item):
        cart = client.read_siblings("carts", "ben")
        items = {item, *(one for sibling in cart.values for one in sibling.body.split())}
        client.put_object("carts", "ben", b" ".join(items), context=cart.context)

    items = {b"%d" % number for number in range(24)}
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(add, items))
    assert {one for sibling in client.read_siblings("carts", "ben").values for one in sibling.body.split()} == items


@pytest.mark.soak
@pytest.mark.cluster(tls=True)
def test_keys_and_bodies_arrive_unchanged_over_tls(cluster, client):
    client.create_bucket("odd")
    for key in KEYS:
        assert client.put_object("odd", key, key.encode())["key"] == key
        assert client.read_object("odd", key).read() == key.encode()
        assert key in [entry["key"] for entry in client.list_objects("odd", prefix=key)["objects"]]
    assert sorted(entry["Key"] for entry in cluster.s3().list_objects_v2(Bucket="odd")["Contents"]) == sorted(KEYS)
    archive = client.download_zip("odd", select=["{0}", "größe/"]).read()
    assert sorted(zipfile.ZipFile(io.BytesIO(archive)).namelist()) == ["größe/海藻", "{0}"]

    data = random.Random(2).randbytes(10 << 20)
    file = io.BytesIO(b"skipped" + data)
    file.seek(7)
    for body in (data, file, iter([data[:5], b"", data[5:]])):
        written = client.put_object("odd", "large", body, headers={"x-amz-meta-place": "Kiel  Förde"})
        assert written["etag"] == hashlib.md5(data).hexdigest()
    pieces = list(client.read_object("odd", "large"))
    assert b"".join(pieces) == data and max(map(len, pieces)) < 1 << 20
    assert client.read_object("odd", "large", range="bytes=1-3").read() == data[1:4]
    assert client.read_object("odd", "large", if_none_match=written["etag"]).status == 304
    assert client.look_at_object("odd", "large").headers["content-length"] == str(len(data))

    def broken_source():
        yield b"half"
        raise OSError("the source has failed")

    with pytest.raises(OSError, match="the source"):
        client.put_object("odd", "half", broken_source())
    assert not client.key_info("odd", "half")["exists"]
    assert failure(NotFound, client.put_object, "absent", "large", io.BytesIO(data)).code == "no_such_bucket"
    untrusting = Client.from_env(cluster.environment | {"AWS_CA_BUNDLE": ""})
    assert "AWS_CA_BUNDLE" in failure(Unavailable, untrusting.cluster).what_to_do


@pytest.mark.soak
def test_administration(cluster, client):
    client.create_bucket("team")
    key = client.create_key({"name": "anna", "rights": ["read", "write"], "buckets": ["team"]})
    anna = Client(cluster.rest_endpoints, AccessKey(key["access_key_id"], key["secret_access_key"]))
    assert client.change_bucket_versioning("team", {"versioning": "enabled"})["versioning"] == "enabled"
    anna.put_object("team", "plan", b"one")
    anna.delete_object("team", "plan")
    assert anna.read_siblings("team", "plan").values == []
    client.undelete_object("team", "plan")
    assert anna.read_object("team", "plan").read() == b"one"
    assert failure(Denied, anna.list_keys).status == 403
    client.disable_key(key["access_key_id"])
    failure(Denied, anna.list_objects, "team")

    member = client.cluster()["members"][-1]["name"]
    with client.follow_events() as stream:
        client.begin_maintenance(member)
        assert next(event for _, event in stream.events() if event["event"] == "maintenance")["member"]["name"] == member
    client.end_maintenance(member)
    client.begin_repair()
    until(lambda: not client.repair_report()["repair"]["running"])
    assert b"holdfast_" in client.metrics().read()

    # The fingerprint of a token takes one block of BLAKE3 for each 64 bytes.
    for length in (16, 64, 65, 128):
        client.replace_secret("admin-token", {"value": "t" * length})
        client = Client(cluster.rest_endpoints[0], AdminToken("t" * length))
        assert client.list_keys()["keys"]
    assert Client(cluster.rest_endpoints[0], AdminToken("t" * 128, bearer=True)).list_keys()["keys"]


@pytest.mark.soak
@pytest.mark.cluster(nodes=1)
def test_errors_name_their_cause(cluster, client, work):
    client.create_bucket("full")
    client.put_object("full", "one", b"1")
    missing = failure(NotFound, client.bucket_info, "absent")
    assert (missing.code, missing.status, missing.state_changed) == ("no_such_bucket", 404, False) and missing.request_id
    assert vars(pickle.loads(pickle.dumps(missing))) == vars(missing)
    failure(NotFound, client.look_at_object, "full", "two")
    failure(Conflict, client.delete_bucket, "full")
    failure(PreconditionFailed, client.put_object, "full", "one", b"2", if_none_match="*")
    assert failure(UsageError, client.create_bucket, "No Name").status == 400
    assert "empty" in failure(UsageError, client.delete_object, "full", "").message
    assert "str" in failure(UsageError, client.put_object, "full", "one", "text").message
    failure(UsageError, client.put_object, "full", "one", b"2", context="two\r\nlines")

    def with_variables(**changes):
        return Client.from_env(cluster.environment | changes).list_keys()

    failure(Denied, with_variables, HOLDFAST_ADMIN_TOKEN="wrong")
    assert with_variables(HOLDFAST_ADMIN_TOKEN="")["keys"]
    assert "credentials" in failure(UsageError, with_variables, HOLDFAST_ADMIN_TOKEN="", AWS_ACCESS_KEY_ID="").message
    assert "S3" in failure(UsageError, with_variables, HOLDFAST_REST_ENDPOINT=cluster.s3_endpoints[0]).message
    for endpoint in (",", "localhost:9001", "http://localhost:port", "http://user@localhost"):
        failure(UsageError, with_variables, HOLDFAST_REST_ENDPOINT=endpoint)
    secure = cluster.rest_endpoints[0].replace("http", "https")
    assert "http://" in failure(Unavailable, with_variables, HOLDFAST_REST_ENDPOINT=secure).what_to_do
    token = cluster.environment["HOLDFAST_ADMIN_TOKEN"]
    for encoding in ("utf-8-sig", "utf-16"):
        (work / "token").write_text(f"{token}\r\n", encoding)
        assert with_variables(HOLDFAST_ADMIN_TOKEN="wrong", HOLDFAST_ADMIN_TOKEN_FILE=str(work / "token"))["keys"]
    for name in ("token", "absent"):
        assert name in failure(UsageError, with_variables, HOLDFAST_REST_ENDPOINT=secure, AWS_CA_BUNDLE=str(work / name)).message

    with answering(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf") as (url, requests):
        assert "cut off" in failure(Unavailable, list, Client(url, AdminToken(token)).read_object("full", "one")).message
        assert token.encode() not in requests[0]
    with answering(b"HTTP/1.1 200 OK\r\n\r\n<html>") as (url, _):
        assert "JSON" in failure(HoldfastError, Client(url, AdminToken(token)).cluster).message


def test_wrong_arguments_are_named_and_control_characters_are_escaped():
    token = AdminToken("a-token")
    with answering(b'HTTP/1.1 404 Not Found\r\n\r\n{"message": "no key a\\u001b[2J\\u009b\\u00fc"}') as (url, _):
        assert str(failure(NotFound, Client(url, token).key_info, "abc", "a")).startswith("no key a\\x1b[2J\\x9bü.")
        text = str(failure(UsageError, Client, url, "a-token"))
        assert "AdminToken(token)" in text and "a-token" not in text
        for path in ("/console", "/console/", "/console/#/buckets"):
            assert "address of the console" in failure(UsageError, Client, url + path, token).message
    with socket.create_server(("127.0.0.1", 0)) as server:
        client = Client(f"http://127.0.0.1:{server.getsockname()[1]}", token)
        text = str(failure(UsageError, client.put_object, "abc", "a", Path("photo.jpg")))
        assert "Path" in text and "opened with 'rb'" in text


@pytest.mark.soak
def test_a_call_goes_to_another_node_only_when_that_is_safe(cluster, site, client):
    def fresh(*first, timeout_s=45):
        return Client([*first, *cluster.rest_endpoints], AdminToken(cluster.environment["HOLDFAST_ADMIN_TOKEN"]), timeout_s=timeout_s)

    client.create_bucket("kept")
    refusal = b'HTTP/1.1 503 Busy\r\n\r\n{"error": "unavailable", "state_changed": %b}'
    for answer in (b"", b"HTTP/1.1 502 Bad Gateway\r\n\r\n<html>", refusal % b"null"):
        with answering(answer) as (url, requests):
            assert failure(Unavailable, fresh(url).create_key, {"name": "never"}).state_changed is None
            assert "never" not in [key["name"] for key in fresh(url).list_keys()["keys"]]
            assert len(requests) == 2
    with answering(refusal % b"false") as (url, _):
        fresh(url).put_object("kept", "one", b"1")
        assert failure(Unavailable, fresh(url).put_object, "kept", "one", io.BytesIO(b"2")).state_changed is False

    pid = json.loads((cluster.data / "node-0/process.json").read_text())["pid"]
    os.kill(pid, signal.SIGSTOP)
    try:
        # The signal is asynchronous, so under load a thread could still answer.
        until(lambda: all("\nState:\tT" in thread.read_text() for thread in Path(f"/proc/{pid}/task").glob("*/status")))
        assert fresh(timeout_s=3).stats()["node"]["name"] == "node-1"
        assert failure(Unavailable, fresh(timeout_s=1).put_object, "kept", "two", b"2").state_changed is None
    finally:
        site.kill(0)
    site.wait_until_deaths_are_noticed()
    fresh().put_object("kept", "three", iter([b"3"]))
    assert [client.read_object("kept", key).read() for key in ("one", "three")] == [b"1", b"3"]

    site.kill(1)
    site.wait_until_deaths_are_noticed()
    assert failure(Unavailable, client.read_object, "kept", "one").status == 503
    site.stop()
    nobody = failure(Unavailable, client.create_key, {"name": "late"})
    assert nobody.state_changed is False and nobody.message.count("cannot connect") == 3
