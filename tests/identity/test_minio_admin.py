"""MinIO's admin API with mc and minio-py. The init scripts run twice against real MinIO and Holdfast, with equal outcomes."""

import json
import re
import shlex
import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from functools import partial
from io import BytesIO
from pathlib import Path
from threading import Event
from timeit import repeat, timeit

import pytest
import urllib3
from clients.receiver import Receiver
from fixtures.cluster import until
from fixtures.site import wait_for_status
from fixtures.stores import bare_environment
from minio import Minio, crypto
from minio_clients import Admin, as_minio, document, error_of, is_allowed, through

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]

SECRET = "a-password-for-tests"
READ_APP = document(("Allow", ["s3:GetObject"], ["arn:aws:s3:::app/*"]))
TIMES = {"updatedAt", "UpdateDate", "CreateDate", "timestamp"}

INIT_SCRIPT = f"""
    mb --ignore-existing root/app
    admin policy create root read-app read-app.json
    admin policy info root read-app
    admin user add root ann {SECRET}
    admin user add root bob {SECRET}
    admin user add root eve {SECRET}
    admin policy attach root readwrite --user ann
    admin group add root readers bob eve
    admin policy attach root read-app --group readers
    admin user disable root eve
    admin policy attach root readwrite --user eve
    admin user ls root
    admin user info root bob
    admin user info root nobody
    admin group ls root
    admin group info root readers
    admin policy entities root --policy read-app
    admin policy rm root read-app
    admin group rm root readers
    admin user svcacct add root ann --access-key ann-reader --secret-key {SECRET} --policy read-app.json --name reader
    admin user svcacct ls root ann
    admin user svcacct info root ann-reader
    admin accesskey create ann --access-key ann-own --secret-key {SECRET}
    admin accesskey ls ann
    admin accesskey ls root ann
    admin user ls ann
    admin user svcacct ls ann bob
    admin accesskey create root bob --access-key bob-brief --secret-key {SECRET}
    admin accesskey disable root bob-brief
    admin accesskey rm root bob-brief
    admin user add root brief {SECRET}
    admin policy attach root writeonly --user brief
    admin policy detach root writeonly --user brief
    admin user rm root brief
    admin policy rm root never-made
    quota set root/app --size 1GiB
    quota info root/app
    quota clear root/app
"""
RIGHTS = {"ann": ["get", "put"], "bob": ["get"], "eve": [], "ann-reader": ["get"], "ann-own": ["get", "put"], "bob-brief": []}


def mc(store, line, *flags):
    """Runs mc, which knows the store as `root`, and with the key of a user as `ann`."""
    address = store.url.removeprefix("http://")
    aliases = {"MC_HOST_root": f"http://{store.access_key}:{store.secret_key}@{address}", "MC_HOST_ann": f"http://ann:{SECRET}@{address}"}
    (store.directory / "read-app.json").write_text(json.dumps(READ_APP))
    command = [store.programs / "mc", "--config-dir", "mc-admin", *flags, *shlex.split(line)]
    environment = bare_environment(store.directory, MC_UPDATE="off", **aliases)
    return subprocess.run(command, cwd=store.directory, env=environment, capture_output=True, text=True, timeout=120)


def comparable(value):
    """Sorts lists, drops empty fields, and keeps only the code of an error."""
    if isinstance(value, list):
        return sorted(map(comparable, value), key=lambda item: json.dumps(item, sort_keys=True))
    if isinstance(value, dict) and value.get("status") == "error":
        return value["error"]["cause"]["error"].get("Code")
    if isinstance(value, dict):
        return {name: comparable(field) for name, field in value.items() if name not in TIMES and field}
    return value


def printed(store, line):
    done = mc(store, line, "--json")
    if re.search("(svcacct|accesskey) ls", line) and done.returncode == 0:
        # MinIO 2025-01-20 lists keys without the fields that its clients know by now.
        return sorted(re.findall(r'"(user|accessKey)":"(.*?)"', done.stdout))
    return done.returncode, comparable([json.loads(text) for text in done.stdout.splitlines()])


def rights(store, key_id, secret=SECRET):
    s3 = store.s3(key_id, secret)
    requests = {"get": s3.get_object, "put": s3.put_object}
    return [name for name, request in requests.items() if is_allowed(request, Bucket="app", Key="kept")]


def fill(store):
    store.s3().create_bucket(Bucket="app")
    store.s3().put_object(Bucket="app", Key="kept", Body=b"kelp")


@pytest.fixture
def holdfast(site):
    store = as_minio(site)
    fill(store)
    return store


@pytest.mark.parametrize("is_gateway", [False, True], ids=["node", "gateway"])
def test_a_script_of_mc_runs_twice_as_on_minio(site, holdfast, minio, is_gateway):
    fill(minio)
    with site.gateway() if is_gateway else nullcontext(holdfast.url) as url:
        store = through(holdfast, url)
        for run in (1, 2):
            for line in INIT_SCRIPT.strip().splitlines():
                assert printed(store, line) == printed(minio, line), f"run {run}: {line}"
            for each in (store, minio):
                assert {key_id: rights(each, key_id) for key_id in RIGHTS} == RIGHTS


def test_mc_prints_for_people(holdfast):
    for line, expected in [
        (f"admin user add root ann {SECRET}", "ann"),
        ("admin policy create root read-app read-app.json", "read-app"),
        ("admin policy attach root read-app --user ann", "read-app"),
        ("admin policy ls root", "consoleAdmin"),
        ("admin user policy root ann", "s3:GetObject"),
        (f"admin accesskey create root ann --access-key ann-reader --secret-key {SECRET} --policy read-app.json", SECRET),
        ("admin accesskey edit root ann-reader --name renamed", "ann-reader"),
        ("admin accesskey info root ann-reader", "renamed"),
        ("admin accesskey ls root", "ann-reader"),
        ("admin user svcacct info root ann-reader --policy", "s3:GetObject"),
        ("admin user svcacct ls root ann", "ann-reader"),
        ("admin info root", "4 B Used, 1 Bucket, 1 Object"),
    ]:
        done = mc(holdfast, line)
        assert done.returncode == 0 and expected in done.stdout, f"{line}: {done.stdout}{done.stderr}"


def test_a_webhook_is_configured_and_the_restart_ends(holdfast, minio):
    fill(minio)
    for store in (minio, holdfast):
        receiver = Receiver()
        try:
            for _ in range(2):
                setting = f"admin config set root notify_webhook:app endpoint={receiver.url} auth_token='Bearer token' queue_limit=10"
                assert mc(store, setting, "--json").returncode == 0
                assert mc(store, "admin service restart root --wait", "--json").returncode == 0
                until(store.answers)
            event = "event add root/app arn:minio:sqs::app:webhook --event put --ignore-existing"
            until(lambda: mc(store, event).returncode == 0)  # noqa: B023
            store.s3().put_object(Bucket="app", Key="new")
            until(receiver.events)
            assert [key for _, key in receiver.events()] == ["new"] and "Bearer token" in receiver.authorizations
        finally:
            receiver.stop()
    refused = error_of(Admin(holdfast).config_set, "notify_webhook:app", {"endpoint": "ftp://127.0.0.1", "auth_token": SECRET})
    assert refused["Status"] == 400 and SECRET not in refused["Message"]
    assert error_of(Admin(holdfast).config_set, "identity_ldap", {"server_addr": "127.0.0.1"})["Status"] == 501
    assert json.loads(mc(holdfast, "admin info root", "--json").stdout)["info"]["mode"] == "online"


def run_with_minio_py(store):
    """Returns the code of each call's error, and what the store reports afterwards."""
    root, ann = Admin(store), Admin(store, "ann", SECRET)
    errors = [
        error_of(root.policy_add, "read-app", policy=READ_APP),
        error_of(root.user_add, "ann", SECRET),
        error_of(root.group_add, "staff", ["ann", "nobody"]),
        error_of(root.group_info, "staff"),
        error_of(root.group_add, "staff", ["ann"]),
        error_of(root.attach_policy, ["read-app"], group="staff"),
        error_of(root.attach_policy, ["never-made"], user="ann"),
        error_of(root.policy_set, "writeonly", user="ann"),
        error_of(root.detach_policy, ["readonly"], user="ann"),
        error_of(root.policy_remove, "read-app"),
        error_of(root.group_remove, "staff"),
        error_of(root.bucket_quota_set, "app", 1 << 30),
        error_of(root.bucket_quota_get, "never-made"),
        error_of(root.get_service_account, "never-made"),
        error_of(root.add_account, targetUser="nobody"),
        error_of(ann.add_service_account, access_key="ann-reader", secret_key=SECRET, policy=READ_APP, description="reads"),
        error_of(ann.user_add, "bob", SECRET),
        error_of(ann.add_account, targetUser=store.access_key),
    ]
    reports = [root.user_list(), root.group_info("staff"), root.policy_info("read-app"), ann.get_service_account("ann-reader")]
    *reports, account = map(json.loads, reports)
    reports += [json.loads(account["policy"]), {name: account[name] for name in ("parentUser", "accountStatus", "description")}]
    reports += [account["accessKey"] for account in json.loads(ann.list_service_account("ann"))["accounts"]]
    reports = [comparable(report) for report in reports]
    quota = json.loads(root.bucket_quota_get("app"))["quota"]
    return [error.get("Code") for error in errors], reports, quota, rights(store, "ann"), rights(store, "ann-reader")


def test_a_script_of_minio_py_runs_twice_as_on_minio(holdfast, minio):
    fill(minio)
    for _ in range(2):
        outcome = run_with_minio_py(holdfast)
        assert outcome == run_with_minio_py(minio)
        assert outcome[-2:] == (["get", "put"], ["get"])


def test_an_update_keeps_the_policy_and_a_user_cannot_remove_it(holdfast):
    root, ann = Admin(holdfast), Admin(holdfast, "ann", SECRET)
    root.user_add("ann", SECRET)
    root.attach_policy(["readwrite"], user="ann")
    root.add_account(targetUser="ann", accessKey="ann-reader", secretKey=SECRET, policy=READ_APP)
    root.add_account(accessKey="of-root", secretKey=SECRET)
    root.update_service_account(access_key="ann-reader", name="renamed")
    no_policy = {"Version": "", "Statement": None}
    assert error_of(ann.update_service_account, access_key="ann-reader", policy=no_policy)["Status"] == 403
    assert rights(holdfast, "ann-reader") == ["get"]
    assert [error_of(ann.delete_service_account, key_id)["Status"] for key_id in ("ann", "of-root")] == [404, 404]
    assert [error_of(Admin(holdfast, key_id, SECRET).add_account)["Status"] for key_id in ("ann-reader", "of-root")] == [403, 403]
    root.update_service_account(access_key="ann-reader", policy=no_policy, secret_key="another-password")
    assert (rights(holdfast, "ann-reader"), rights(holdfast, "ann-reader", "another-password")) == ([], ["get", "put"])


def sealed_with(algorithm, text, secret, monkeypatch):
    """minio-py reads both ciphers, but writes only the first."""
    cipher = crypto._get_cipher
    with monkeypatch.context() as patch:
        patch.setattr(crypto, "_get_cipher", lambda _, key, nonce: cipher(algorithm, key, nonce))
        sealed = crypto.encrypt(text.encode(), secret)
    return sealed[:32] + bytes([algorithm]) + sealed[33:]


@pytest.mark.parametrize("algorithm", [0, 1], ids=["aes", "chacha"])
def test_bodies_of_several_fragments_pass_a_gateway_both_ways(site, holdfast, algorithm, monkeypatch):
    site.holdfast("audit", "enable")
    with site.gateway() as url:
        root, secret = Admin(through(holdfast, url)), holdfast.secret_key
        text = json.dumps({"accessKey": "padded", "secretKey": SECRET, "policy": READ_APP})
        sealed = sealed_with(algorithm, text.ljust(40_000), secret, monkeypatch)
        for damaged in (sealed[: 41 + 16_400], sealed[:-1], text.encode()):
            assert error_of(root.send, "PUT", "add-service-account", damaged)["Code"] == "XMinioAdminInvalidArgument"
        assert error_of(root.send, "PUT", "add-service-account", sealed * 2)["Code"] == "MaxMessageLengthExceeded"
        created = json.loads(crypto.decrypt(root.send("PUT", "add-service-account", sealed), secret))
        assert created["credentials"]["secretKey"] == SECRET
        assert rights(holdfast, "padded") == ["get"]
        names = [f"user-{number:058}" for number in range(150)]
        for name in names:
            site.rest("PUT", f"/v1/users/{name}", {})
        answer = root.user_list()
        assert len(answer) > 16_384 and sorted(json.loads(answer)) == names

        assert error_of(root.config_set, "notify_webhook:app", {"endpoint": "http://127.0.0.1"})["Status"] == 501
        Admin(holdfast).config_set("notify_webhook:app", {"endpoint": holdfast.url})
        assert json.loads(root.info())["sqsARN"] == ["arn:minio:sqs::app:webhook"]
        log = wait_for_status(lambda: site.holdfast("audit", "--all", "--json").stdout, lambda log: "SetConfigKV" in log)
    (record,) = [record for record in map(json.loads, log.splitlines()) if record.get("subject") == "padded"]
    assert (record["operation"], record["principal"], record["status"]) == ("AddServiceAccount", holdfast.access_key, 200)
    assert SECRET not in log


def test_the_switch_and_a_bucket_named_minio(site, holdfast):
    s3, root = holdfast.s3(), Admin(holdfast)
    s3.create_bucket(Bucket="minio")
    s3.put_object(Bucket="minio", Key="admin/v3/info", Body=b"an object")
    assert json.loads(root.info())["buckets"]["count"] == 2
    assert s3.get_object(Bucket="minio", Key="admin/v3/info")["Body"].read() == b"an object"

    # An application with the root key may let its users name the objects that it stores or presigns.
    key, call = "admin/v3/update-group-members", b'{"group": "staff"}'
    pool = urllib3.PoolManager(retries=False)
    application = Minio(holdfast.url.removeprefix("http://"), *root.key, secure=False, region="us-east-1", http_client=pool)
    application.put_object("minio", key, BytesIO(call), len(call))
    link = application.presigned_put_object("minio", key)
    assert urllib3.request("PUT", link, body=call + b" ", headers={"User-Agent": "madmin-go"}).status == 200
    assert s3.get_object(Bucket="minio", Key=key)["Body"].read() == call + b" " and json.loads(root.group_list()) == []

    site.holdfast("cluster", "defaults", "--admin-apis", "off")
    done = mc(holdfast, f"admin user add root ann {SECRET}")
    assert done.returncode == 1 and "holdfast cluster defaults --admin-apis on" in done.stderr and "holdfast user" in done.stderr
    assert site.rest("GET", "/v1/users")["users"] == []


def resident_mib(site, field):
    pid = json.loads((site.cluster.data / "node-0/process.json").read_text())["pid"]
    return int(re.search(rf"{field}:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text())[1]) // 1024


@pytest.mark.alone
def test_a_flood_of_sealed_requests_leaves_memory_gets_and_operators_alone(site, holdfast):
    """A derivation takes 64 MiB, and the allocator may keep those of the one before. Without a queue, the flood would take 3 GiB."""
    root, ann, s3 = Admin(holdfast), Admin(holdfast, "ann", SECRET), holdfast.s3()
    before_mib, ends = resident_mib(site, "VmRSS"), Event()
    root.user_add("ann", SECRET)
    root.attach_policy(["readwrite"], user="ann")
    # Only the derived key shows that this body is not sealed with the user's secret.
    body, statuses, calls_s, gets_s = bytes(133), Counter(), [], []

    def get():
        assert s3.get_object(Bucket="app", Key="kept")["Body"].read() == b"kelp"

    def flood():
        while not ends.wait(0.05):
            statuses[error_of(ann.send, "PUT", "add-service-account", body)["Status"]] += 1

    with ThreadPoolExecutor(48) as threads:
        floods = [threads.submit(flood) for _ in range(48)]
        try:
            until(lambda: statuses[503])
            for number in range(10):
                calls_s.append(timeit(partial(root.user_add, f"user-{number}", SECRET), number=1))
                gets_s += repeat(get, number=1, repeat=10)
        finally:
            ends.set()
    for each in floods:
        each.result()
    growth_mib = resident_mib(site, "VmHWM") - before_mib
    print(f"{dict(statuses)}; memory has grown from {before_mib} MiB by at most {growth_mib} MiB")
    print(f"the slowest get took {max(gets_s):.3f} s, and the slowest call of the operator {max(calls_s):.3f} s")
    assert set(statuses) == {400, 503}
    assert growth_mib < 2 * 64 + 48
    until(lambda: resident_mib(site, "VmRSS") - before_mib < 48)
