"""Each kind of argument is read alike by all commands that take it: a key, a prefix, a resource, and a name in rights."""

import json
import re
from pathlib import Path

import pytest
import requests
from backups.past import BUCKET, SHORT_DAYS, key_at, moment, versioned_bucket
from botocore.exceptions import ClientError
from fixtures.cluster import until
from identity.rest_calls import client_of, send

pytestmark = pytest.mark.cluster(nodes=1, settings=SHORT_DAYS)

PREFIX_COMMANDS = {
    "key create": "app --rights read --bucket photos",
    "key rights": "reader --rights read --bucket photos",
    "role set": "readers --trust key:reader --rights read --bucket photos",
    "policy set": "readers --rights read --bucket photos",
    "bucket policy": "photos --public --yes",
    "bucket set": "photos --abort-uploads 7d",
    "audit enable": "--bucket logs",
}
ODD_PREFIXES = {"web/*": "has no wildcards", "/web/": "is no path", "web": "is no folder", "hf://photos/web/": "takes no address"}


@pytest.fixture
def run(site):
    """Runs a command line, in a cluster with the object photos/web/a."""
    site.s3().create_bucket(Bucket="photos")
    site.s3().put_object(Bucket="photos", Key="web/a", Body=b"kelp")
    return lambda line, **options: site.holdfast(*line.split(), **options)


def apply(site, text, *flags):
    (site.work / "declared.toml").write_text(text)
    return site.holdfast("apply", "declared.toml", *flags).stderr


def new_key(site, name, **fields):
    return site.rest("POST", "/v1/keys", {"name": name} | fields)["access_key_id"]


def listed(site):
    return {key["access_key_id"]: key for key in site.rest("GET", "/v1/keys")["keys"]}


def test_every_command_takes_a_key_by_its_name(site, run):
    """`key list` showed the name app, but `key disable app` said that no such key exists, and left it enabled."""
    run("audit enable")
    key = site.rest("POST", "/v1/keys", {"name": "app"})
    key_id = key["access_key_id"]
    client_of(site, key).put_object(Bucket="photos", Key="by-app", Body=b"")
    assert "ALLOWED" in run("why app GetObject hf://photos/web/a").stdout
    assert "ALLOWED" in run(f"why arn:aws:iam:::user/{key_id} GetObject hf://photos/web/a").stdout
    assert site.result("role", "set", "readers", "--trust", "key:app", "--rights", "read")["trusts"] == [f"key:{key_id}"]
    assert key_id in run("secret replace app").stdout
    assert f"{key_id} has no policy" in run("key rights app").stdout
    for line, field, value in [("disable app", "state", "disabled"), ("enable app", "state", "enabled"), ("user app ada", "user", "ada")]:
        assert key_id in run(f"key {line}").stdout and listed(site)[key_id][field] == value, line
    until(lambda: "by-app" in run("audit --who app").stdout)
    run("key delete app")
    assert key_id not in listed(site)
    assert run("key disable app", check=False).returncode == 3


def test_a_name_never_selects_the_wrong_key(site, run):
    twins, nameless = [new_key(site, "twin") for _ in range(2)], new_key(site, "")
    refused = run("key delete twin", check=False)
    assert refused.returncode == 2 and all(twin in refused.stderr for twin in twins)
    assert run("audit --who twin").stdout == ""
    assert site.holdfast("key", "delete", "", check=False).returncode == 2
    namesake = new_key(site, "chosen-id")
    new_key(site, "other", access_key_id="chosen-id", secret_access_key="a long enough secret")
    run("key disable chosen-id")
    states = {key_id: key["state"] for key_id, key in listed(site).items()}
    assert states["chosen-id"] == "disabled" and {states[key_id] for key_id in (*twins, nameless, namesake)} == {"enabled"}


def test_the_id_of_a_deleted_key_never_selects_its_namesake(site, run):
    """A script that ran `key delete ID` twice deleted a second key, whose name was that id."""
    new_key(site, "old", access_key_id="chosen-id", secret_access_key="a long enough secret")
    namesake = new_key(site, "chosen-id")
    run("key delete chosen-id")
    for command in ("delete", "disable", "rights"):
        again = run(f"key {command} chosen-id", check=False)
        assert again.returncode == 3 and namesake in again.stderr, command
    declared = '[roles.job]\nrights = ["read"]\ntrust = ["key:chosen-id"]'
    assert run("apply -y -", input=declared, check=False).returncode == 2
    assert listed(site)[namesake]["state"] == "enabled"

    tenant = site.rest("POST", "/v1/keys", {"user": "red", "name": "chosen-id"})
    assert "deleted_ids" not in send(site, tenant, "GET", "keys").json(), "a tenant learns no id of others"
    own = {"AWS_ACCESS_KEY_ID": tenant["access_key_id"], "AWS_SECRET_ACCESS_KEY": tenant["secret_access_key"], "HOLDFAST_ADMIN_TOKEN": ""}
    new_key(site, "old", user="red", access_key_id="reds-id", secret_access_key="a long enough secret")
    new_key(site, "reds-id", user="red")
    assert [run("key delete reds-id", check=False, **own).returncode for _ in range(2)] == [0, 3]


def test_apply_takes_the_names_of_trusted_keys(site, run):
    """`role set --trust key:app` worked, but `apply` demanded an id, which a key of the same file does not have yet."""
    older, of_tenant = new_key(site, "older"), new_key(site, "theirs", user="red")
    role = '[roles.job]\nrights = ["read"]\ntrust = '
    declared = f'[keys.app]\n{role}["key:app", "key:older", "key:{older}", "arn:aws:iam:::user/red"]'
    apply(site, declared, "--yes")
    [app] = [key_id for key_id, key in listed(site).items() if key["name"] == "app"]
    assert sorted(site.result("role", "list")["trusts"]) == sorted([f"key:{app}", f"key:{older}", "user:red"])
    apply(site, declared, "--check")

    twin = new_key(site, "older")
    for name, advice in [("older", twin), ("theirs", of_tenant), ("absent", "declare [keys.absent]")]:
        refused = run("apply -y -", input=f'{role}["key:{name}"]', check=False)
        assert refused.returncode == 2 and advice in refused.stderr, name
    apply(site, f'[keys.theirs]\nuser = "red"\n{role}["key:theirs"]', "--yes")
    assert site.result("role", "list")["trusts"] == [f"key:{of_tenant}"]


def test_a_tilde_before_no_user_is_part_of_a_name(site, run):
    """`cp hf://photos/web/a ~tmp` was refused, although a shell and release 0.5.0 take that for a file."""
    for written, made in [("~tmp", "~tmp"), ("~folder/", "~folder/a"), ("~$report.docx", "~$report.docx")]:
        run(f"cp hf://photos/web/a {written}")
        assert (site.work / made).read_text() == "kelp"
    assert run("cp hf://photos/web/a ~root/a", check=False).returncode == 2


def test_a_key_with_all_rights_says_so_and_the_list_shows_rights_by_name(site, run):
    """`key create app` gave all rights without a word. The list called all other keys "limited", in the order of their random ids."""
    said = run("key create zulu").stderr
    assert "all rights in all buckets" in said and "--rights" in said
    assert run("key create Mike --rights read --bucket photos").stderr == ""
    run("key create alpha --rights read,write --bucket photos --prefix a*$/")
    new_key(site, "bravo", rights=["admin"], until="2999-01-01T00:00:00Z")
    new_key(site, "kilo", policy=json.dumps({"Statement": [{"Effect": "Allow", "Action": "s3:Get*", "Resource": "*"}]}))
    rows = [re.split(r"\s{2,}", line.strip()) for line in run("key list").stdout.splitlines()[1:]]
    assert [(row[1], row[4]) for row in rows] == [
        ("alpha", "read, write on photos/a*$/"),
        ("bravo", "admin on all buckets until 2999-01-01T00:00:00Z"),
        ("kilo", "by its own policy"),
        ("Mike", "read on photos"),
        ("root", "all"),
        ("zulu", "all"),
    ]


def test_what_holdfast_prints_is_taken_as_input(site, run):
    """`why` took the ARN from a refusal for the name of a bucket, and answered REFUSED although the key could read the object."""
    key = site.rest("POST", "/v1/keys", {"rights": ["read"], "buckets": ["hf://photos"]})
    with pytest.raises(ClientError) as refused:
        client_of(site, key).put_object(Bucket="photos", Key="web/a", Body=b"")
    [arn] = re.findall(r"arn:\S+\w", str(refused.value))
    why = f"why {key['access_key_id']} GetObject"
    for place in (arn, "s3://photos/web/a", "hf://photos/web/a"):
        assert "ALLOWED" in run(f"{why} {place}").stdout
        assert run(f"cat {place}").stdout == run(f"cp {place} -").stdout == "kelp"
        bucket = place.removesuffix("/web/a")
        assert "web/" in run(f"ls {bucket}").stdout and "has no policy" in run(f"bucket policy {bucket}").stdout
        assert "arn:aws:s3:::photos/*" in run(f"key rights {key['access_key_id']} --rights read --bucket {bucket}").stdout
        run(f"audit {bucket}")
    for impossible in ("Photos/a", "arn:aws:iam:::user/ada"):
        done = run(f"{why} {impossible}", check=False)
        assert done.returncode == 2 and "no bucket can have the name" in done.stderr
    with site.request("POST", "/v1/explain", json.dumps({"action": "ListBucket", "bucket": "Photos"}).encode()) as answer:
        assert answer.status == 400 and b"no bucket can have the name" in answer.read()

    iam = "arn:aws:iam::000000000000"
    run("group create staff")
    run(f"user create ada --group {iam}:group/staff --policy {iam}:policy/read-access")
    assert "policies: read-access" in run(f"user show {iam}:user/ada").stdout
    role = run(f"role set readers --rights read --trust {iam}:user/ada").stdout.strip()
    assert "user:ada" in run("role list").stdout
    assert run(f"role delete {role}").stdout == "deleted readers\n"


def test_the_list_of_commands_with_a_prefix_is_complete():
    reference = (Path(__file__).parents[2] / "docs/reference/cli.md").read_text()
    commands = {name.strip() for name in re.findall(r"^\| `([a-z -]+)[^|]*\|.*\|.*`--prefix`.*\|$", reference, re.MULTILINE)}
    # The --prefix of `rm` is a switch, with which its address is a text prefix on purpose.
    assert commands - {"rm"} == set(PREFIX_COMMANDS)


@pytest.mark.parametrize(
    "prefix", [pytest.param(prefix, id=why, marks=[] if "*" in prefix else [pytest.mark.soak]) for prefix, why in ODD_PREFIXES.items()]
)
def test_every_prefix_is_checked_alike(site, run, prefix):
    """`--public --prefix 'web/*'` said that the bucket was public, but the star was literal. `--prefix old` also opened old-secret/."""
    versioned_bucket(site)
    site.s3().create_bucket(Bucket="logs")
    new_key(site, "reader", access_key_id="reader", secret_access_key="a long enough secret")
    then = moment()
    lines = [f"{command} {flags}" for command, flags in PREFIX_COMMANDS.items()] + [f"key create past --bucket {BUCKET} --at {then}"]
    said = [run(f"{line} --prefix {prefix}").stderr for line in lines]
    rights = f'rights = ["read"]\nbuckets = ["photos"]\nprefix = "{prefix}"'
    tables = [f"[{table}.declared]\n{rights}" for table in ("keys", "policies")] + [
        f'[roles.declared]\ntrust = ["key:reader"]\n{rights}',
        f'[keys.declared]\npast = {{ bucket = "{BUCKET}", at = "{then}", prefix = "{prefix}" }}',
        f'[audit]\nbucket = "logs"\nprefix = "{prefix}"',
        f'[buckets.new]\nlog_to = "logs/{prefix}"',
        f'[[buckets.new.lifecycle.Rules]]\nStatus = "Enabled"\nFilter.Prefix = "{prefix}"\nExpiration.Days = 9',
    ]
    run("audit disable")
    said += [apply(site, table, "--dry-run") for table in tables]
    warnings = [re.findall(r'the prefix ".*', text) for text in said]
    [warning] = warnings[0]
    assert ODD_PREFIXES[prefix] in warning and warning.endswith('write "web/"')
    assert warnings == [[warning]] * len(said)


def test_a_folder_gets_no_warning(site, run):
    for command in ("key create", "bucket policy", "bucket set"):
        assert "warning" not in run(f"{command} {PREFIX_COMMANDS[command]} --prefix web/").stderr


def test_rights_that_name_nothing_get_the_same_warning(site, run):
    """`key create app --bucket phtos --rights read` made a useless key without a word, while `apply` asked "did you mean"."""
    warning, rights = "the bucket phtos does not exist; did you mean photos?", "--rights read --bucket phtos"
    denial = json.dumps({"Statement": [{"Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::phtos/*"}]})
    (site.work / "denial.json").write_text(denial)
    run("user create ada")
    run("group create staff")
    for line in [
        f"key create app {rights}",
        f"key rights app {rights}",
        "key rights app --policy denial.json",
        f"policy set typo {rights}",
        f"role set typo --trust user:ada {rights}",
        "role set typo --trust user:ada --attach typo",
        "user create bob --policy typo",
        "group create guests --policy typo",
        "policy attach typo --user ada",
        "policy attach typo --group staff",
    ]:
        assert run(line).stderr.count(warning) == 1, line
    assert "phtos" not in run("key delete app").stderr
    assert "the user adda does not exist; did you mean ada?" in run("role set other --trust user:adda --rights read").stderr

    declared = '[keys.one]\nrights = ["read"]\nbuckets = ["phtos", "later"]\n[buckets.later]\n'
    declared += f"[groups.two]\ninline_policies.no = '{denial}'\n[roles.three]\nrights = ['read']\ntrust = ['user:adda']\n"
    assert sorted(re.findall("warning: (.* does not exist.*)", apply(site, declared, "--yes"))) == [
        f"groups.two: {warning}",
        f"keys.one: {warning}",
        "roles.three: the user adda does not exist; did you mean ada?",
    ]


def test_a_suggestion_reveals_no_bucket_to_a_tenant(site, run):
    tenant = site.rest("POST", "/v1/keys", {"user": "red"})
    own = {"AWS_ACCESS_KEY_ID": tenant["access_key_id"], "AWS_SECRET_ACCESS_KEY": tenant["secret_access_key"], "HOLDFAST_ADMIN_TOKEN": ""}
    said = run("key create mine --rights read --bucket phtos", **own).stderr
    assert "phtos does not exist" in said and "photos" not in said
    assert "deleted" in run("key delete mine", **own).stdout


def test_a_second_public_prefix_joins_the_policy(site, run):
    """A second `--public --prefix` was refused, and people had to edit JSON."""
    for key in ("docs/a", "docs/secret/a", "private/a"):
        site.s3().put_object(Bucket="photos", Key=key, Body=b"kelp")
    denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/docs/secret/*"}
    site.s3().put_bucket_policy(Bucket="photos", Policy=json.dumps({"Version": "2012-10-17", "Statement": denial}))
    run("bucket policy photos --public --prefix web/ --yes")
    assert run("bucket policy photos --public --prefix docs/", check=False).returncode == 2
    for _ in range(2):
        done = run("bucket policy photos --public --prefix docs/ --yes")
        assert len(json.loads(done.stdout)["Statement"]) == 3 and "keeps its Deny" in done.stderr
    url = f"{site.cluster.s3_endpoints[0]}/photos"
    statuses = [requests.get(f"{url}/{key}", timeout=30).status_code for key in ("web/a", "docs/a", "docs/secret/a", "private/a")]
    assert statuses == [200, 200, 403, 403]


def test_a_key_that_sees_the_past_may_ask_for_the_versioning(site):
    """The manual listed `GetBucketVersioning` as allowed, but the key got a 403 that blamed `--for`."""
    versioned_bucket(site)
    key = key_at(site, moment())
    assert client_of(site, key).get_bucket_versioning(Bucket=BUCKET)["Status"] == "Enabled"
    policy = json.loads(key["policy"])
    policy["Statement"].append({"Effect": "Deny", "Action": "s3:GetBucketVersioning", "Resource": "*"})
    site.rest("PUT", f"/v1/keys/{key['access_key_id']}/policy", {"policy": json.dumps(policy)})
    ordinary = site.rest("POST", "/v1/keys", {"rights": ["read"], "buckets": [BUCKET]})
    for refused in (key, ordinary):
        with pytest.raises(ClientError, match="AccessDenied"):
            client_of(site, refused).get_bucket_versioning(Bucket=BUCKET)
