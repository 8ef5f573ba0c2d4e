"""`holdfast apply` and `holdfast export` on real clusters. Every address in these files is a socket of the test."""

import json
import signal
import socket
import subprocess
import tomllib
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

ROOT = Path(__file__).parents[2]
DIFFERS = 7
SECRETS = {
    "BACKUP_SECRET": "backup-secret-0123456789",
    "OIDC_CLIENT_SECRET": "oidc-secret-0123456789",
    "THUMBNAILS_TOKEN": "webhook-token-0123456789",
    "OFFSITE_SECRET": "remote-secret-0123456789",
}
PLAIN_BUCKET = {"copies": 3, "object_ownership": "BucketOwnerEnforced"}
PLAIN_BUCKET |= dict.fromkeys(["owner", "versioning", "object_lock", "block_public_access", "compatibility"], False)
one_node = pytest.mark.cluster(nodes=1)


def apply(site, text, *flags, check=True, **environment):
    (site.work / "declared.toml").write_text(text)
    return site.holdfast("apply", "declared.toml", *(flags or ["--yes"]), check=check, **environment)


def lines(done):
    return [json.loads(line) for line in done.stdout.splitlines()]


def exported(site, **environment):
    return json.loads(site.holdfast("export", "--json", **environment).stdout)


def client(site, key_id, secret):
    config = Config(retries={"total_max_attempts": 1}, s3={"addressing_style": "path"}, proxies={})
    keys = {"aws_access_key_id": key_id, "aws_secret_access_key": secret}
    return boto3.client("s3", endpoint_url=site.cluster.s3_endpoints[0], region_name="us-east-1", config=config, **keys)


def error_code(call, **arguments):
    with pytest.raises(ClientError) as refused:
        call(**arguments)
    return refused.value.response["Error"]["Code"]


def unsigned_status(site, path):
    try:
        return build_opener(ProxyHandler({})).open(site.cluster.s3_endpoints[0] + path).status
    except HTTPError as error:
        return error.code


@pytest.fixture
def closed_url():
    """An address that refuses connections, and that nobody else can take."""
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{held.getsockname()[1]}"


@pytest.fixture
def example(closed_url, work):
    """deploy/declared.toml, whose provider has given keys so that no node contacts it."""
    (work / "jwks.json").write_text(json.dumps({"keys": [{"kty": "RSA", "n": "w" * 342, "e": "AQAB"}]}))
    text = (ROOT / "deploy/declared.toml").read_text().replace("console = true", "").replace("# keys_file", "keys_file")
    for host in ("login", "keys", "thumbnails", "s3.offsite"):
        text = text.replace(f"https://{host}.example.org", closed_url)
    assert [line for line in text.splitlines() if "https://" in line and "cors" not in line] == []
    return text


@pytest.mark.soak
def test_the_example_takes_effect_and_survives_a_round_trip(site, new_site, example, closed_url):
    s3 = site.cluster.s3()
    preview = apply(site, example, "--dry-run", **SECRETS).stdout
    assert "IRREVERSIBLE: object lock" in preview and "DELETES DATA" in preview and "OPENS ACCESS: the bucket is public" in preview
    assert apply(site, example, "--json", check=False, **SECRETS).returncode == 2, "without a terminal it needs --yes"
    assert s3.list_buckets()["Buckets"] == []

    done = apply(site, example, **SECRETS)
    assert done.stdout.count("AWS_SECRET_ACCESS_KEY=") == 1, "only the key without a given secret"
    assert s3.get_bucket_versioning(Bucket="photos")["Status"] == "Enabled"
    assert all(s3.get_public_access_block(Bucket="photos")["PublicAccessBlockConfiguration"].values())
    assert s3.get_bucket_replication(Bucket="photos")["ReplicationConfiguration"]["Role"] == "offsite"
    assert s3.get_object_lock_configuration(Bucket="ledger")["ObjectLockConfiguration"]["Rule"]["DefaultRetention"]["Days"] == 90
    assert {rule["ID"] for rule in s3.get_bucket_lifecycle_configuration(Bucket="inbox")["Rules"]} == {"expire", "tmp"}
    assert ("WRITE", "alice") in [(one["Permission"], one["Grantee"]["ID"]) for one in s3.get_bucket_acl(Bucket="inbox")["Grants"]]
    assert s3.get_bucket_logging(Bucket="site")["LoggingEnabled"] == {"TargetBucket": "logs", "TargetPrefix": "site/"}
    s3.put_object(Bucket="site", Key="index.html", Body=b"hello")
    assert unsigned_status(site, "/site/index.html") == 200
    backup = client(site, "backup-2026", SECRETS["BACKUP_SECRET"])
    assert backup.put_object(Bucket="photos", Key="2026/a", Body=b"a")["ServerSideEncryption"] == "AES256"
    assert error_code(backup.put_object, Bucket="photos", Key="2025/a", Body=b"a") == "AccessDenied"

    assert "Nothing to do" in apply(site, example, "--check", "--prune", **SECRETS).stdout
    file = site.holdfast("export").stdout
    assert not [secret for secret in SECRETS.values() if secret in file + preview + done.stdout + done.stderr]
    tables = tomllib.loads(file)
    assert tables["buckets"]["photos"]["quota"] == "2TB" and tables["buckets"]["site"]["public"] is True
    assert (tables["keys"]["backup"]["rights"], tables["keys"]["backup"]["prefix"]) == (["read", "write"], "2026/")
    assert tables["audit"] == {"enabled": True, "bucket": "logs", "prefix": "audit/", "webhook": False, "reads": False, "keep": "90d"}
    assert "WEBHOOK_THUMBNAILS_URL is not set" in apply(site, file, "--check", "--prune").stderr
    site.holdfast("apply", "--check", "--prune", "-", input=site.holdfast("export", "--json").stdout)

    empty = new_site(nodes=1)
    assert "REMOTE_OFFSITE_SECRET is not set" in apply(empty, file, check=False).stderr
    variables = dict.fromkeys(["WEBHOOK_THUMBNAILS_TOKEN", "REMOTE_OFFSITE_SECRET", "OIDC_COMPANY_CLIENT_SECRET"], "another-secret")
    apply(empty, file, WEBHOOK_THUMBNAILS_URL=closed_url, **variables)
    assert empty.holdfast("export").stdout == file


@one_node
def test_drift_is_found_and_only_prune_deletes(site):
    s3 = site.cluster.s3()
    text = '[buckets.kept]\nquota = "1GB"\n[keys.app]\nrights = ["read"]\n'
    apply(site, text + "[buckets.empty]\n[buckets.full]\n[buckets.history]\nversioning = true\n[keys.old]\n")
    for bucket in ("full", "history"):
        s3.put_object(Bucket=bucket, Key="a", Body=b"a")
    s3.delete_object(Bucket="history", Key="a")
    site.holdfast("bucket", "set", "kept", "--quota", "5GB", "--tag", "by=hand")

    drift = apply(site, text, "--check", check=False)
    assert drift.returncode == DIFFERS and '~ quota: "5GB" -> "1GB"' in drift.stdout
    apply(site, text)
    assert exported(site)["buckets"]["kept"]["tags"] == {"by": "hand"} and len(exported(site)["buckets"]) == 4
    apply(site, text, "--check")
    assert apply(site, text, "--check", "--prune", check=False).returncode == DIFFERS

    pruned = apply(site, text, "--prune", "--yes").stdout
    assert "buckets.full: not in the file, but it holds 1 object" in pruned and "it holds objects or old versions" in pruned
    after = exported(site)
    assert set(after["buckets"]) == {"kept", "full", "history"} and "tags" not in after["buckets"]["kept"]
    assert set(after["keys"]) == {"app"}
    apply(site, "[buckets.kept]\n", "--prune", "--yes")
    assert set(exported(site)["keys"]) == {"app"}, "a file without the table prunes no key"


@pytest.mark.soak
@one_node
def test_each_mistake_is_named_before_anything_changes(site):
    apply(site, '[buckets.locked]\nobject_lock = true\n[keys.app]\nid = "app-id"\nuser = "alice"\nexpires = "2400-01-01T00:00:00Z"\n')
    before = exported(site)
    for wrong, place, advice in [
        ("[bucket.a]", "line 2, bucket", "did you mean buckets?"),
        ("[buckets.abc]\nversionning = true", "line 3, buckets.abc.versionning", "did you mean versioning?"),
        ('[buckets.abc]\nquota = "lots"', "line 3, buckets.abc.quota", "2TB"),
        ("[buckets.abc]\nquota = 2TB", "line 3: this is not valid TOML", "text needs quotes"),
        ("[buckets.abc]\nowner = “alice”", "line 3", "curly quotes"),
        ("```", "line 2", "Markdown"),
        ("// the buckets", "line 2", "begin with #"),
        ("[buckets.www.example.org]", "buckets.www.example", "quote it"),
        ("[buckets.Photos]", "line 2, buckets.Photos", "lower-case"),
        ('[buckets.abc]\nowner = "alise"', "line 3, buckets.abc.owner", "did you mean alice?"),
        ('[buckets.abc]\n\nnotify = "nobody"', "line 4", "declare [webhooks.nobody]"),
        ('[buckets.abc]\npublic = "false"', "line 3", "web/"),
        ('[buckets.abc]\npolicy_file = "absent.json"', "line 3", "relative path"),
        ('[buckets.abc]\npolicy = { Statement = [{ Effect = "Alow" }] }', "line 3, buckets.abc.policy", "policy-language.md"),
        ("[buckets.locked]\nobject_lock = false", "line 3", "retention = false"),
        ('[buckets.locked]\nmode = "strict"', "line 3, buckets.locked.mode", "new bucket"),
        ('[keys.new]\nsecret = "hunter2-hunter2"', "line 3", "secret_env"),
        ('[keys.new]\nsecret_env = "ABSENT"', "line 3", "ABSENT is not set"),
        ('[keys.new]\nsecret_env = "hunter2-hunter2"', "line 3", "the variable that secret_env names is not set"),
        ('[buckets.abc]\nowner = "alice"\nlog_to = "locked/"', "line 4", "locked has another owner"),
        ('[buckets.abc]\nowner = "alice"\nlog_to = "first/"', "line 4", "the same owner"),
        ('[keys.new]\nrights = ["read"]\nbuckets = []', "keys.new", "buckets is empty"),
        ('[keys.new]\nbuckets = ["first"]', "line 3", "add rights"),
        ('[keys.app]\nid = "app-id"\nexpires = "2401-01-01T00:00:00Z"', "line 4", "fixed at creation"),
        ('[roles.r]\nrights = ["read"]\ntrust = ["key:app"]', "line 4", "write key:app-id"),
    ]:
        done = apply(site, f"[buckets.first]\n{wrong}\n", check=False)
        assert done.returncode == 2 and "declared.toml, " in done.stderr, wrong
        assert place in done.stderr and advice in done.stderr and "hunter2" not in done.stderr, wrong
    assert "did you mean locked?" in apply(site, '[audit]\nbucket = "loked"\n', "--dry-run", check=False).stderr
    typo = apply(site, '[buckets.photos]\n[keys.new]\nrights = ["read"]\nbuckets = ["photso", "photos", "locked"]\n', "--dry-run").stderr
    assert typo.count("does not exist") == 1 and "photso does not exist; did you mean photos?" in typo
    assert "hunter2" not in apply(site, '[keys.app]\nid = "app-id"\nsecret_env = "hunter2hunter2"\n', "--check").stderr
    assert exported(site) == before


@pytest.mark.soak
@one_node
def test_files_as_windows_and_helm_save_them(site):
    (site.work / "config").mkdir()
    policy = {"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::abc/*"}]}
    toml = '[buckets.abc]\nquota_objects = 5000000\ntags = { city = "Zürich" }\npolicy_file = "policy.json"\n'
    toml += '[keys.app]\nid = "app-id"\nsecret_file = "secret"\n'
    helm = '{"buckets": {"abc": {"quota_objects": 5e+06, "quota": null}}, "keys": {"app": {"id_env": "ID"}}, "roles": null}'
    for at, encoding in enumerate(["utf-16", "utf-8-sig", "utf-8"]):
        for name, text in {"a.toml": toml, "a.json": helm, "policy.json": json.dumps(policy, indent=2), "secret": "s" * 20 + "\n"}.items():
            (site.work / "config" / name).write_text(text, encoding=encoding, newline="\r\n")
        site.holdfast("apply", "config/a.toml", "--check" if at else "--yes")
        site.holdfast("apply", "config/a.json", "--check", ID="app-id")
    assert client(site, "app-id", "s" * 20).get_bucket_tagging(Bucket="abc")["TagSet"] == [{"Key": "city", "Value": "Zürich"}]


@pytest.mark.soak
@one_node
def test_secrets_are_compared_and_replaced_without_being_shown(site, closed_url):
    text = f'[keys.app]\nid = "app-id"\nsecret_env = "S"\n[webhooks.hook]\nurl = "{closed_url}/path"\ntoken_env = "S"\n'
    old, new = "old-secret-0123456789", "new-secret-0123456789"
    apply(site, text, S=old)
    apply(site, text, "--check", S=old)
    drift = apply(site, text, "--check", "--json", check=False, S=new)
    assert [change["field"] for line in lines(drift) for change in line.get("changes", [])] == ["secret", "token"]
    done = apply(site, text, S=new)
    assert "-secret-" not in drift.stdout + done.stdout + done.stderr
    assert client(site, "app-id", new).list_buckets()["Buckets"] == []
    assert error_code(client(site, "app-id", old).list_buckets) == "SignatureDoesNotMatch"
    apply(site, text, "--check", S=new)
    assert "add token_env" in apply(site, f'[webhooks.hook]\nurl = "{closed_url}/other"\n', check=False).stderr


@pytest.mark.soak
@one_node
def test_a_failure_says_what_was_done_and_a_second_run_continues(site, closed_url):
    text = '[buckets.abc]\nquota = "1GB"\n[keys.app]\nrights = ["read"]\n[roles.last]\nrights = ["read"]\n'
    failed = apply(site, f'{text}[oidc.down]\nissuer = "{closed_url}"\nclient_id = "a"\n', check=False)
    assert failed.returncode != 0 and "oidc.down: " in failed.stderr and "2 of 4 entries are done" in failed.stderr
    assert "AWS_SECRET_ACCESS_KEY=" in failed.stdout
    assert [line["name"] for line in lines(apply(site, text, "--yes", "--json")) if "done" in line] == ["last"]


@pytest.mark.soak
def test_a_killed_run_is_completed_by_the_next(site):
    file = {
        "buckets": {f"bucket-{n}": {"owner": f"user-{n}", "quota": "1GB", "versioning": True, "expire": "9d"} for n in range(60)},
        "keys": {f"key-{n}": {"user": f"user-{n}", "rights": ["read"], "secret_env": "S"} for n in range(60)},
    }
    (site.work / "declared.json").write_text(json.dumps(file))
    command, secret = ["apply", "declared.json", "--json"], {"S": "secret-0123456789"}
    for table in ("keys", "buckets"):
        options = {"cwd": site.work, "env": site.environment(**secret), "stdout": subprocess.PIPE}
        with subprocess.Popen([site.binary, *command, "--yes"], **options) as run:
            assert any("done" in line and line["table"] == table for line in map(json.loads, run.stdout))
            run.kill()
    site.holdfast(*command, "--yes", **secret)
    summary = lines(site.holdfast(*command, "--check", "--prune", **secret))[-1]["summary"]
    assert summary == {"create": 0, "change": 0, "delete": 0, "unchanged": 120, "not_in_file": 0}


@pytest.mark.soak
@one_node
def test_a_user_applies_and_exports_its_own_buckets(site):
    keys = '[keys.a]\nuser = "alice"\n[keys.b]\nuser = "bob"\n[buckets.of-bob]\nowner = "bob"\n'
    key = next(line for line in lines(apply(site, keys, "--yes", "--json")) if line.get("created_key") == "a")
    alice = {"HOLDFAST_ADMIN_TOKEN": "", "AWS_ACCESS_KEY_ID": key["access_key_id"], "AWS_SECRET_ACCESS_KEY": key["secret_access_key"]}
    apply(site, '[buckets.mine]\nversioning = true\nblock_public_access = true\nexpire = "9d"\n', **alice)
    site.holdfast("bucket", "set", "mine", "--quota", "1GB")
    own = exported(site, **alice)
    assert list(own) == ["buckets"] and list(own["buckets"]) == ["mine"] and own["buckets"]["mine"]["expire"] == "9d"
    assert "of-bob" not in apply(site, json.dumps(own), "--prune", "--check", **alice).stdout
    assert "only an operator" in apply(site, '[buckets.mine]\nquota = "9TB"\n', check=False, **alice).stderr
    assert apply(site, "[keys.more]\n", check=False, **alice).returncode == 5
    assert apply(site, "[buckets.of-bob]\npublic = true\n", check=False, **alice).returncode != 0
    assert exported(site)["buckets"]["of-bob"] == PLAIN_BUCKET | {"owner": "bob"}


@pytest.mark.soak
def test_existing_entries_change_in_every_direction(site):
    first = """
        [cluster]
        autopilot = false
        object_ownership = "ObjectWriter"
        [audit]
        keep = "1w"
        [buckets.abc]
        copies = 3
        owner = "alice"
        versioning = true
        object_ownership = "ObjectWriter"
        acl = { read = ["group:AllUsers"], write = ["bob"] }
        unsigned_writes = true
        public = "web/"
        website = true
        block_public_access = ["BlockPublicAcls", "BlockPublicPolicy"]
        [buckets.mirror]
        replica = true
        [buckets."with.siblings"]
        copies = 2
        write_quorum = 1
        conflict = "siblings"
        [keys.a]
        id = "key-a"
        user = "alice"
        rights = ["read"]
        disabled = false
        [keys.b]
        user = "bob"
        [users.alice]
        max_buckets = 1
        max_keys = 0
    """
    second = """
        [cluster]
        throttle = "1MiB"
        [audit]
        enabled = false
        [buckets.abc]
        copies = 2
        owner = "bob"
        versioning = false
        object_ownership = "BucketOwnerEnforced"
        public = false
        block_public_access = false
        [keys.a]
        id = "key-a"
        user = "bob"
        rights = ["write"]
        buckets = ["abc"]
        disabled = true
        [keys.b]
        user = "bob"
        [users]
    """
    apply(site, first)
    apply(site, first, "--check", "--prune")
    apply(site, site.holdfast("export").stdout, "--check", "--prune")
    assert "surplus copies are removed" in apply(site, second, "--yes", "--prune").stdout
    apply(site, second, "--check", "--prune")
    after = exported(site)
    assert after["buckets"]["abc"] == PLAIN_BUCKET | {"copies": 2, "owner": "bob", "versioning": "suspended"}
    assert after["audit"] == {"enabled": False}
    assert after["cluster"]["autopilot"] is False and after["cluster"]["throttle"] == "1MiB"
    assert after["keys"]["a"] == {"id": "key-a", "user": "bob", "disabled": True, "rights": ["write"], "buckets": ["abc"]}
    site.holdfast("cluster", "layout", "--wait")
    assert site.result("bucket", "info", "hf://abc")["n"] == 2


@pytest.mark.soak
def test_what_other_clients_have_set_survives_an_export(site, new_site, closed_url):
    s3 = site.cluster.s3()
    site.holdfast("webhook", "set", "hook", f"{closed_url}/events")
    for name in ("twin", "twin", "", "a.b 'c' \"d\" \u00e9", "a\u2028b"):
        site.rest("POST", "/v1/keys", {"name": name, "user": "alice"})
    site.holdfast("key", "create", "brief", "--bucket", "one", "--rights", "read", "--prefix", "a*", "--for", "30d")
    s3.create_bucket(Bucket="one", ObjectLockEnabledForBucket=True)
    s3.create_bucket(Bucket="two.example.org", ObjectOwnership="ObjectWriter", ACL="public-read")
    one, two = {"Bucket": "one"}, {"Bucket": "two.example.org"}
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Years": 1}}}
    s3.put_object_lock_configuration(**one, ObjectLockConfiguration=lock)
    rules = [
        {"Status": "Enabled", "Prefix": "old/", "Expiration": {"Date": "2040-01-01"}},
        {"Status": "Disabled", "Filter": {}, "Expiration": {"ExpiredObjectDeleteMarker": True}},
        {"Status": "Enabled", "Filter": {"And": {"Prefix": "a", "Tags": [{"Key": "k", "Value": ""}]}}, "Expiration": {"Days": 3}},
    ]
    s3.put_bucket_lifecycle_configuration(**one, LifecycleConfiguration={"Rules": rules})
    site.holdfast("bucket", "set", "one", "--keep-versions", "5d", "--abort-uploads", "2d")
    site.holdfast("bucket", "set", "one", "--prefix", "tmp/", "--expire", "1d", "--notify", "hook")
    queue = {"QueueArn": "arn:aws:sqs:::hook", "Events": ["s3:ObjectCreated:Put"]}
    s3.put_bucket_notification_configuration(**two, NotificationConfiguration={"QueueConfigurations": [queue]})
    encryption = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}, "BucketKeyEnabled": False}
    s3.put_bucket_encryption(**one, ServerSideEncryptionConfiguration={"Rules": [encryption]})
    s3.put_bucket_tagging(**one, Tagging={"TagSet": [{"Key": "z z", "Value": ""}, {"Key": "a.b", "Value": "\u00fc"}]})
    s3.put_bucket_cors(**two, CORSConfiguration={"CORSRules": [{"AllowedOrigins": ["*"], "AllowedMethods": ["GET"], "MaxAgeSeconds": 0}]})
    s3.put_bucket_website(**two, WebsiteConfiguration={"RedirectAllRequestsTo": {"HostName": "example.org"}})
    s3.put_bucket_versioning(**two, VersioningConfiguration={"Status": "Suspended"})
    s3.put_bucket_logging(**one, BucketLoggingStatus={"LoggingEnabled": {"TargetBucket": two["Bucket"], "TargetPrefix": ""}})
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::two.example.org/*"}
    s3.put_bucket_policy(**two, Policy=json.dumps({"Statement": statement}))
    s3.put_public_access_block(**two, PublicAccessBlockConfiguration={"BlockPublicAcls": True, "BlockPublicPolicy": True})

    file, empty = site.holdfast("export").stdout, new_site(nodes=1)
    apply(site, file, "--check", "--prune")
    apply(empty, file, WEBHOOK_HOOK_URL=f"{closed_url}/events")
    assert empty.holdfast("export").stdout == file


@pytest.mark.soak
@one_node
def test_a_key_of_another_user_is_not_taken_for_the_declared_one(site):
    apply(site, '[keys.app]\nid = "of-bob"\nuser = "bob"\nrights = ["read"]\n')
    text = '[keys.app]\nsecret_env = "S"\n[keys.second]\nname = "app"\nuser = "alice"\nsecret_env = "T"\n'
    secrets = {"S": "one-secret-0123456789", "T": "two-secret-0123456789"}
    assert "2 to create, 1 not in the file" in apply(site, text, **secrets).stdout
    apply(site, text, "--check", **secrets)
    assert exported(site)["keys"]["of-bob"] == {"id": "of-bob", "name": "app", "user": "bob", "disabled": False, "rights": ["read"]}
    apply(site, site.holdfast("export").stdout, "--check", "--prune")
    assert "! OPENS ACCESS: the key's user changes" in apply(site, '[keys.app]\nid = "of-bob"\nuser = "alice"\n', "--dry-run").stdout


@pytest.mark.soak
@one_node
def test_wider_rights_and_another_owner_get_a_caution(site):
    def cautions(file):
        return [caution for line in lines(apply(site, json.dumps(file), "--dry-run", "--json")) for caution in line.get("cautions", [])]

    def key(**changes):
        scope = {"rights": ["read"], "buckets": ["abc", "def"], "prefix": "a/b/", "until": "2400-01-01T00:00:00Z"}
        return {"keys": {"app": {"user": "alice"} | {name: value for name, value in (scope | changes).items() if value}}}

    apply(site, json.dumps(key() | {"buckets": {"abc": {}, "def": {}}}))
    policy = {"Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}
    no_scope = dict.fromkeys(["rights", "buckets", "prefix", "until"])
    wider = [{"buckets": None, "prefix": None}, {"buckets": ["abc", "ghi"]}, {"prefix": None}, {"prefix": "a/"}]
    wider += [{"rights": ["read", "write"]}, {"until": None}]
    for changes in [*wider, no_scope | {"policy": policy}, no_scope | {"rights": "all"}]:
        assert cautions(key(**changes)) == ["OPENS ACCESS: the new rights may allow what the old ones did not"], changes
    for changes in [{}, {"buckets": ["def"]}, {"prefix": "a/b/c/"}, {"until": "2399-01-01T00:00:00Z"}]:
        assert cautions(key(**changes)) == [], changes
    assert cautions({"buckets": {"abc": {"owner": "alice"}}}) == ["OPENS ACCESS: the bucket and all its objects pass to another owner"]
    assert cautions({"buckets": {"new": {"owner": "alice"}}}) == []
    apply(site, '[buckets.abc]\nowner = "alice"\n')
    for file in ({"buckets": {"abc": {}}}, {"keys": {"other": {"rights": ["write"], "buckets": ["abc"]}}}):
        [caution] = cautions(file)
        assert "abc belongs to the user alice" in caution


TEAM = """
    [policies.editors]
    rights = ["read", "write"]
    buckets = ["photos"]
    [groups.design]
    policies = ["editors"]
    [users.ada]
    kind = "shared"
    groups = ["design"]
    [keys.ada]
    id = "ada"
    user = "ada"
    secret_env = "BACKUP_SECRET"
    [buckets.photos]
"""


@pytest.mark.soak
@one_node
def test_a_team_is_declared_changed_and_pruned(site):
    apply(site, TEAM, **SECRETS)
    ada = client(site, "ada", SECRETS["BACKUP_SECRET"])
    ada.put_object(Bucket="photos", Key="a", Body=b"a")
    assert site.result("user", "show", "ada")["kind"] == "shared"
    apply(site, TEAM, "--check", "--prune", **SECRETS)
    apply(site, site.holdfast("export").stdout, "--check", "--prune")
    assert list(exported(site)["policies"]) == ["editors"], "built-in policies are left out"

    keep = {"Statement": [{"Effect": "Deny", "Action": "s3:DeleteObject", "Resource": "*"}]}
    changed = {
        "policies": {"editors": {"rights": ["write"], "buckets": ["photos"], "description": "Uploads"}},
        "users": {"ada": {"inline_policies": {"keep": keep}}, "idle": {"kind": "tenant", "policies": False}},
        "roles": {"guest": {"trust": ["user:ada"], "policies": ["read-access"]}},
        "cluster": {"admin_apis": True},
    }
    apply(site, json.dumps(changed))
    apply(site, json.dumps(changed), "--check")
    apply(site, site.holdfast("export").stdout, "--check", "--prune")
    ada.put_object(Bucket="photos", Key="b", Body=b"b")
    assert [error_code(call, Bucket="photos", Key="a") for call in (ada.get_object, ada.delete_object)] == ["AccessDenied"] * 2
    assert "as a new operator, ada" in apply(site, '[groups.design]\npolicies = ["consoleAdmin"]', "--dry-run").stdout

    tables = "[users]\n[groups]\n[policies]\n"
    assert "users.ada: not in the file, but keys.ada refers to it" in apply(site, tables, "--prune", "--yes").stdout
    assert list(exported(site)["users"]) == ["ada"]
    apply(site, tables + "[keys]\n[roles]\n", "--prune", "--yes")
    after = exported(site)
    assert [after[table] for table in ("users", "groups", "policies", "keys", "roles")] == [{}] * 5


@pytest.mark.soak
@one_node
def test_a_file_without_kinds_makes_tenants_and_prunes_no_user(site):
    site.holdfast("user", "create", "ada")
    text = '[keys.laptop]\nuser = "alice"\n[users.alice]\nquota = "1GB"\n'
    apply(site, text, "--prune", "--yes")
    apply(site, text, "--check", "--prune")
    users = exported(site)["users"]
    assert (users["alice"]["kind"], users["alice"]["policies"], users["alice"]["quota"]) == ("tenant", ["full-access"], "1GB")
    assert users["ada"]["kind"] == "shared"


@pytest.mark.soak
@one_node
def test_an_export_finds_drift_from_the_defaults(site):
    apply(site, '[audit]\nenabled = true\n[buckets.alog]\n[buckets.abc]\n[keys.app]\nid = "app-id"\n')
    file = site.holdfast("export").stdout
    apply(site, file, "--check", "--prune")
    site.holdfast("audit", "enable", "--no-reads", "--keep", "1d", "--bucket", "alog")
    site.holdfast("key", "disable", "app-id")
    apply(site, "[buckets.abc]\nblock_public_access = true\n")
    drift = apply(site, file, "--check", "--prune", "--json", check=False)
    fields = {change["field"] for line in lines(drift) for change in line.get("changes", [])}
    assert drift.returncode == DIFFERS and fields >= {"reads", "keep", "bucket", "disabled", "block_public_access"}
    assert "the disabled key works again" in apply(site, file).stdout
    assert site.holdfast("export").stdout == file


@pytest.mark.soak
@one_node
def test_ctrl_c_loses_no_secret(site):
    (site.work / "declared.json").write_text(json.dumps({"keys": {f"key-{n}": {} for n in range(900)}}))
    options = {"cwd": site.work, "env": site.environment(), "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    printed = set()
    with subprocess.Popen([site.binary, "apply", "declared.json", "--json", "--yes"], **options) as run:
        for line in map(json.loads, run.stdout):
            if "secret_access_key" in line:
                if not printed:
                    run.send_signal(signal.SIGINT)
                printed.add(line["access_key_id"])
        failure = json.loads(run.stderr.readlines()[-1])
    assert (run.returncode, failure["error"]) == (130, "interrupted") and f"{len(printed)} of 900 entries are done" in failure["state"]
    assert {key["id"] for key in exported(site)["keys"].values()} == printed
