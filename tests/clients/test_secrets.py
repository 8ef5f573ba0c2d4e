"""Secrets are replaced while the cluster runs: the old value ends everywhere, with all that was made with it."""

import json
import os
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

sys.path.append(str(Path(__file__).resolve().parents[1] / "systems"))

import harness
import nodes
from doors import ALLOWED, ROOT, S3, Console, Grpc, Key, Rest
from gateway import Gateway
from harness import MIB, REST_ENDPOINTS, S3_ENDPOINTS, WORK, check
from s3_wire import Client, Headers, Response

GATEWAY = Gateway(0)
S3_URLS, REST_URLS = [*S3_ENDPOINTS, GATEWAY.s3], [*REST_ENDPOINTS, GATEWAY.rest]
FIRST_TOKEN = harness.ADMIN_TOKEN
CONSOLE = {"holdfast-console": "1"}


def holdfast(*words: str | Path, code: int = 0) -> subprocess.CompletedProcess[str]:
    done = subprocess.run([nodes.BINARY, *words], capture_output=True, text=True, timeout=60)
    assert done.returncode == code, done
    return done


def replace(name: str) -> str:
    return str(json.loads(holdfast("secret", "replace", name, "--json").stdout)["value"])


def create_key() -> Key:
    key = json.loads(holdfast("key", "create", "app", "--json").stdout)
    return Key(key["access_key_id"], key["secret_access_key"])


def ask(method: str, path: str, headers: Headers, body: bytes = b"", node: int = 0) -> Response:
    return Client(REST_URLS[node], "").send(method, path, headers, body)


def key_works(key: Key) -> set[bool]:
    answers = [S3(url, key).ask("GET", "/") for url in S3_URLS]
    answers += [Rest(url, key).ask("GET", "/v1/buckets") for url in REST_URLS]
    answers += [Grpc(url, key).ask("Buckets.List", {}) for url in REST_URLS]
    return {answer.verdict == ALLOWED for answer in answers}


def token_status(token: str, node: int) -> int:
    return ask("GET", "/v1/buckets", {"authorization": f"Bearer {token}"}, node=node).status


class Belongings:
    """A session, a grant and a link, made with one secret."""

    def __init__(self, by: Key | str) -> None:
        fields = {"admin_token": by} if isinstance(by, str) else {"access_key_id": by.id, "secret_access_key": by.secret}
        signed_in = ask("POST", "/console/session", CONSOLE, json.dumps(fields).encode()).expect("200")
        self.session = CONSOLE | {"cookie": signed_in.headers["set-cookie"].split(";")[0]}
        self.grant = json.loads(ask("GET", "/v1/buckets/kept/transfers/file", self.session).body)["parts"][0]["grant"]
        self.link = urlsplit(json.loads(ask("POST", "/v1/buckets/kept/share/file", self.session).body)["url"])
        assert self.working() == "session grant link"

    def working(self) -> str:
        link, granted = self.link, {"authorization": f"Grant {self.grant}"}
        statuses = {
            "session": {ask("GET", "/v1/buckets", self.session, node=node).status for node in (0, 1)},
            "grant": {ask("GET", "/v1/transfers/part", granted, node=node).status for node in (0, 1)},
            "link": {Client(url, "").send("GET", f"{link.path}?{link.query}", {"host": link.netloc}).status for url in S3_URLS[1::2]},
        }
        assert all(found in ({200}, {401}, {403}) for found in statuses.values()), statuses
        return " ".join(name for name, found in statuses.items() if found == {200})


def lose_answer(listener: socket.socket) -> bytes:
    """Hands one request to a node, and hangs up instead of answering."""
    with listener.accept()[0] as client, socket.create_connection(("127.0.0.1", urlsplit(REST_URLS[0]).port)) as node:
        request = b""
        while not request.endswith(b"}") and (more := client.recv(4096)):
            request += more
        node.sendall(request)
        assert node.recv(4096).startswith(b"HTTP/1.1 200")
    return request


holdfast("mb", "hf://kept")
S3(S3_URLS[0]).send("PUT", "/kept/file", bytes(100_000)).expect("200")

with check("a download follows no link that lies where it keeps its unfinished data"):
    holdfast("cp", harness.write_file(WORK / "large", bytes(9 * MIB)), "hf://kept/large")
    thesis = harness.write_file(WORK / "thesis", b"mine")
    for name, ending in (("a", "hfpart"), ("b", "hfpart.journal")):
        (WORK / f".{name}.{ending}").symlink_to(thesis)
        assert "is a symbolic link" in holdfast("cp", "hf://kept/large", WORK / name, code=1).stderr
        assert thesis.read_bytes() == b"mine"

APP, BYSTANDER = create_key(), create_key()

with check("a sign-out holds on a node that was down meanwhile, and ends no other session"):
    leaving, staying = Console(REST_URLS[0], APP), Console(REST_URLS[0], APP)
    nodes.stop(2)
    answer = leaving.json("DELETE", "/console/session")
    nodes.start(2)
    assert [ask("GET", "/v1/buckets", door.session, node=2).status for door in (leaving, staying)] == [401, 200]
    assert answer["everywhere"]

UNTOUCHED = Belongings(BYSTANDER)

with check("only an operator replaces secrets, and only by usable values"):
    assert Rest(REST_URLS[0], APP).send("POST", "/v1/secrets/root-key/replace").status == 403
    assert Rest(REST_URLS[0], APP).send("GET", "/v1/secrets").status == 403
    for name, value in (("root-key", "short"), ("root-key", "x" * 129), ("admin-token", "two words" * 3), ("token-key", "x" * 20)):
        assert Rest(REST_URLS[0]).send("POST", f"/v1/secrets/{name}/replace", json.dumps({"value": value}).encode()).status == 400
    assert "holdfast secret list" in holdfast("secret", "replace", "rootkey", code=3).stderr

with check("the secrets of the root key and of an access key end at every door"), ThreadPoolExecutor() as pool:
    made = [Belongings(ROOT), Belongings(APP)]
    assert key_works(ROOT) == key_works(APP) == {True}
    NEW_ROOT, NEW_APP = map(Key, (ROOT.id, APP.id), pool.map(replace, ("root-key", APP.id)))
    assert key_works(ROOT) == key_works(APP) == {False}
    assert key_works(NEW_ROOT) == key_works(NEW_APP) == {True}
    assert [one.working() for one in made] == ["", ""]

with check("the admin token is replaced without being sent, while a node is down and the answer is lost"):
    of_token = Belongings(FIRST_TOKEN)
    assert token_status(FIRST_TOKEN, 3) == 200
    nodes.stop(2)
    with socket.create_server(("127.0.0.1", 0)) as proxy, ThreadPoolExecutor() as pool:
        proxy.settimeout(20)
        sent = pool.submit(lose_answer, proxy)
        lost = holdfast("secret", "replace", "admin-token", "--rest-endpoint", f"http://127.0.0.1:{proxy.getsockname()[1]}", code=4)
    assert FIRST_TOKEN.encode() not in sent.result()
    TOKEN = os.environ["HOLDFAST_ADMIN_TOKEN"] = harness.ADMIN_TOKEN = lost.stdout.strip().split("=")[1]
    assert [token_status(FIRST_TOKEN, node) for node in (0, 1, 3)] == [403] * 3 and of_token.working() == ""
    nodes.start(2)
    assert [token_status(token, 2) for token in (FIRST_TOKEN, TOKEN)] == [403, 200]
    GATEWAY.kill()
    GATEWAY.start()
    holdfast("key", "list", "--rest-endpoint", GATEWAY.rest)

with check("a link ends with its sharer's right"):
    of_app = Belongings(NEW_APP)
    holdfast("key", "rights", APP.id, "--rights", "write")
    assert of_app.working() == "session"

with check("share-links ends only links, and token-key ends sessions and grants, too"):
    assert UNTOUCHED.working() == "session grant link"
    replace("share-links")
    assert UNTOUCHED.working() == "session grant"
    of_root = Belongings(NEW_ROOT)
    replace("token-key")
    assert UNTOUCHED.working() == of_root.working() == ""
    Belongings(TOKEN)

with check("the list says what was replaced, and no log shows a value"):
    listed = map(json.loads, holdfast("secret", "list", "--json").stdout.splitlines())
    assert {one["name"] for one in listed if one["replaced"]} == {"root-key", "admin-token", "share-links", "token-key", APP.id}
    log = Path(nodes.DATA, "node-0/log").read_text()
    assert "a secret was replaced" in log and TOKEN not in log and NEW_ROOT.secret not in log

with check("`env` and `dev` hand out the new values"):
    holdfast("dev", "stop", "--data", nodes.DATA)
    holdfast("dev", "--data", nodes.DATA, "--env-file", WORK / "env", "--detach")
    for text in ((WORK / "env").read_text(), holdfast("env", "--config", f"{nodes.DATA}/node-2/config.toml", "--data", f"{nodes.DATA}/node-2/data").stdout):
        assert TOKEN in text and NEW_ROOT.secret in text, text

harness.finish()
