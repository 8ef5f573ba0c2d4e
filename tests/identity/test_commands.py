"""The commands `user`, `group`, `policy` and `why`, checked by the requests of real keys."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]

USAGE, NOT_FOUND = 2, 3
KEEP = {"Version": "2012-10-17", "Statement": [{"Sid": "KeepAll", "Effect": "Deny", "Action": "s3:DeleteObject", "Resource": "*"}]}
ADMIN = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["admin:*"]}]}


def new_key(site, user):
    """The id of a new key of this user, and a client that has it."""
    key = site.result("key", "create", "--user", user)
    config = Config(retries={"total_max_attempts": 1}, s3={"addressing_style": "path"}, proxies={})
    keys = {"aws_access_key_id": key["access_key_id"], "aws_secret_access_key": key["secret_access_key"]}
    s3 = boto3.client("s3", endpoint_url=site.cluster.s3_endpoints[0], region_name="us-east-1", config=config, **keys)
    return key["access_key_id"], s3


def is_allowed(call):
    try:
        call(Bucket="photos", Key="a")
    except ClientError as error:
        if error.response["ResponseMetadata"]["HTTPStatusCode"] != 403:
            raise
        return False
    return True


def rows(site, command):
    return {line.split()[0]: line for line in site.holdfast(command, "list").stdout.splitlines()}


@pytest.fixture
def ada(site):
    """A member of a group that may edit the bucket photos."""
    site.holdfast("mb", "hf://photos")
    site.holdfast("policy", "set", "editors", "--rights", "read,write", "--bucket", "photos")
    site.holdfast("group", "create", "design", "--policy", "editors")
    assert "holdfast key create --user ada" in site.holdfast("user", "create", "ada", "--group", "design").stdout
    return new_key(site, "ada")


def test_each_command_changes_what_a_key_may_do(site, ada):
    key_id, s3 = ada
    assert is_allowed(s3.put_object)
    for takes, gives in [
        ("group remove design ada", "group add design ada"),
        ("group disable design", "group enable design"),
        ("user disable ada", "user enable ada"),
        ("policy detach editors --group design", "policy attach editors --user ada"),
        ("policy set editors --rights read", "policy set editors --rights write"),
    ]:
        site.holdfast(*takes.split())
        assert not is_allowed(s3.put_object), takes
        site.holdfast(*gives.split())
        assert is_allowed(s3.put_object), gives

    for in_use in (("policy", "delete", "editors"), ("group", "delete", "design")):
        assert site.holdfast(*in_use, check=False).returncode == 1
    asked = site.holdfast("user", "delete", "ada", check=False)
    assert asked.returncode == USAGE and "with its 1 key" in asked.stderr and is_allowed(s3.put_object)
    assert site.holdfast("user", "delete", "adda", check=False).returncode == NOT_FOUND
    site.holdfast("user", "delete", "ada", "--yes")
    assert not is_allowed(s3.put_object) and key_id not in rows(site, "key")
    site.holdfast("group", "delete", "design")
    site.holdfast("policy", "delete", "editors")
    assert "design" not in rows(site, "group") and "editors" not in rows(site, "policy")


def test_lists_show_who_has_what(site, ada):
    site.holdfast("user", "create", "acme", "--tenant")
    of_tenant, _ = new_key(site, "acme")
    site.holdfast("role", "set", "guest", "--trust", "user:ada", "--attach", "editors")
    users, keys = rows(site, "user"), rows(site, "key")
    assert users["USER"].split() == ["USER", "BUCKETS", "OBJECTS", "SIZE", "KIND", "STATE", "GROUPS", "POLICIES"]
    assert users["ada"].split()[-3:] == ["shared", "enabled", "design"]
    assert users["acme"].split()[-3:] == ["tenant", "enabled", "full-access"]
    assert "as its user" in keys[ada[0]] and "own buckets" in keys[of_tenant]
    assert rows(site, "group")["design"].split() == ["design", "enabled", "editors", "ada"]
    assert "group design, role guest" in rows(site, "policy")["editors"]
    assert rows(site, "role")["guest"].endswith("editors")
    assert site.result("user", "show", "ada")["keys"] == [ada[0]]
    assert site.result("group", "show", "design")["members"] == ["ada"]
    site.holdfast("role", "set", "guest", "--trust", "user:ada", "--rights", "read")
    assert site.result("policy", "show", "editors")["roles"] == []
    assert site.result("cluster", "defaults", "--admin-apis", "on")["admin_apis"] is True


def test_why_agrees_with_the_request_and_names_the_statement(site, ada):
    key_id, s3 = ada
    site.holdfast("policy", "set", "keep", "--file", "-", input=json.dumps(KEEP))
    site.holdfast("policy", "attach", "keep", "--user", "ada")
    for action, call, expected in (("s3:PutObject", s3.put_object, True), ("deleteobject", s3.delete_object, False)):
        assert site.result("why", key_id, action, "hf://photos/a")["allowed"] == is_allowed(call) == expected
    text = site.holdfast("why", key_id, "DeleteObject", "hf://photos/a").stdout
    assert text.splitlines()[0] == f"REFUSED: s3:DeleteObject on hf://photos/a by {key_id}"
    assert text.index("Decided by") < text.index("KeepAll") < text.index("What to do:")
    assert site.result("why", "anonymous", "HeadObject", "hf://photos/a", "--from", "127.0.0.1", "--tls")["allowed"] is False
    typo = site.holdfast("why", key_id, "GetObjcet", "hf://photos/a", check=False)
    assert typo.returncode == USAGE and "did you mean GetObject?" in typo.stderr


def test_a_command_says_if_it_does_something_else_than_it_seems(site, ada):
    assert "adaa is a new tenant" in site.holdfast("key", "create", "--user", "adaa").stderr
    assert "tenant" not in site.holdfast("key", "create", "--user", "ada").stderr
    assert "its groups: design" in site.holdfast("policy", "detach", "editors", "--user", "ada").stdout
    assert "limits nothing" in site.holdfast("user", "set", "ada", "--quota", "1GB").stderr
    assert "limits nothing" not in site.holdfast("user", "set", "adaa", "--quota", "1GB").stderr
    assert "only roles replicate" in site.holdfast("policy", "set", "fill", "--rights", "replicate").stderr
    assert "2 keys have the name ada" in site.holdfast("why", "ada", "GetObject", "hf://photos/a", check=False).stderr
    assert "the name of a user does not work" in site.holdfast("why", "nobody", "GetObject", "hf://photos/a").stdout
    for line, advice in [("user create ..", "cannot take . or .."), ("key create app --policy editors", "through its --user")]:
        done = site.holdfast(*line.split(), check=False)
        assert done.returncode == USAGE and advice in done.stderr, line


def test_nobody_becomes_an_operator_without_a_question(site, ada):
    (site.work / "admin.json").write_text(json.dumps(ADMIN), encoding="utf-16")
    assert "--dialect minio" in site.holdfast("policy", "set", "p", "--file", "admin.json", check=False).stderr
    site.holdfast("group", "create", "admins", "--policy", "consoleAdmin", "--yes")
    before = site.holdfast("export").stdout
    for line in [
        "policy attach consoleAdmin --user ada",
        "policy attach consoleAdmin --group design",
        "policy set editors --file admin.json --dialect minio",
        "group add admins ada",
        "group create more --policy consoleAdmin",
        "user create bob --policy consoleAdmin",
        "user create bob --group admins",
    ]:
        asked = site.holdfast(*line.split(), check=False)
        assert asked.returncode == USAGE and "makes operators" in asked.stderr, line
    assert site.holdfast("export").stdout == before
    assert site.at_terminal("yes", "group", "add", "admins", "ada")[0] == 0
    assert site.result("group", "show", "admins")["members"] == ["ada"]


def test_a_shown_policy_can_be_set_again_in_its_dialect(site):
    site.holdfast("policy", "set", "p", "--file", "-", "--dialect", "minio", "--description", "Admins", input=json.dumps(ADMIN))
    for flags in ([], ["--json"]):
        site.holdfast("policy", "set", "p", "--file", "-", input=site.holdfast("policy", "show", "p", *flags).stdout)
        stored = site.result("policy", "show", "p")
        assert (json.loads(stored["policy"]), stored["dialect"], stored["description"]) == (ADMIN, "minio", "Admins")


class OlderServer(BaseHTTPRequestHandler):
    """Answers as release 0.3.0 does for a route or a method that it lacks."""

    def refuse(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, code = (405, "method_not_allowed") if self.path.startswith("/v1/users/") else (404, "no_such_resource")
        body = json.dumps({"status": "failure", "error": code, "message": "this path does not exist"}).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        self.refuse()

    do_PUT = do_PATCH = do_POST = do_GET


def test_an_older_server_is_named_as_the_cause(site):
    with HTTPServer(("127.0.0.1", 0), OlderServer) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        for line in [
            "user create ada",
            "user disable ada",
            "group list",
            "policy set p --rights read",
            "why anonymous ListBucket hf://photos",
            "role set r --trust user:ada --attach p",
            "cluster defaults --admin-apis on",
        ]:
            done = site.holdfast(*line.split(), "--rest-endpoint", f"http://127.0.0.1:{server.server_port}", check=False)
            assert done.returncode == 1 and "upgrade all nodes" in done.stderr, line
        server.shutdown()


def test_a_boundary_limits_a_user_until_it_is_lifted(site, ada, tmp_path):
    _, s3 = ada
    file = tmp_path / "boundary.json"
    file.write_text(json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}]}))
    site.holdfast("user", "set", "ada", "--boundary", str(file))
    assert not is_allowed(s3.put_object)
    site.holdfast("user", "set", "ada", "--boundary", "off")
    assert is_allowed(s3.put_object)
