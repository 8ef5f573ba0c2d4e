"""What init jobs and entry points run: MinIO's own mc against both servers, and the image's small one beside it."""

import json
import os
import subprocess

import pytest
from application import STARTS, preflight
from clients.receiver import Receiver
from fixtures.cluster import until
from fixtures.programs import ROOT
from fixtures.stores import MINIO_PACKAGES, bare_environment, installed
from script_host import ORIGIN, ROOT_KEY, SERVER, on_both, on_holdfast

pytestmark = pytest.mark.soak


@on_both
def test_rules_that_each_start_adds_send_one_event(host, request):
    """`mc admin info` named no ARN. Each start added a copy of the rule, `rm` left the copies, and a wider rule doubled the events."""
    receiver = Receiver()
    request.addfinalizer(receiver.stop)
    variables = {"MINIO_NOTIFY_WEBHOOK_ENABLE_one": "on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_one": receiver.url}
    with host.serving(SERVER, ROOT_KEY | variables) as store:
        host.initialise("mc mb store/scans; mc admin info --json store > info.json")
        (arn,) = json.loads((host.directory / "info.json").read_text())["info"]["sqsARN"]
        assert arn == "arn:minio:sqs::one:webhook"
        s3 = store.s3()

        def rule_count():
            return len(s3.get_bucket_notification_configuration(Bucket="scans").get("QueueConfigurations", []))

        for events, count in (("put", 1), ("put", 1), ("put,delete", 2), ("put,delete", 2)):
            host.initialise(f"mc event add -p store/scans {arn} --event {events}")
            assert rule_count() == count
        s3.put_object(Bucket="scans", Key="a")
        until(receiver.events)
        s3.delete_object(Bucket="scans", Key="a")
        until(lambda: len(receiver.events()) == 2)
        # A delivery may be repeated, but then it is the same record.
        assert len({json.dumps(record) for record in receiver.records}) == 2
        host.initialise(f"mc event rm store/scans {arn} --event put; mc event rm store/scans {arn} --event put,delete")
        assert rule_count() == 0


@on_holdfast
def test_mc_stat_shows_what_a_bucket_holds(host):
    """mc printed zeros without an error. MinIO is left out, because its scanner counts only after a minute."""
    with host.serving(SERVER, ROOT_KEY):
        host.initialise("""
            mc mb store/full store/other; echo kelp > file
            for key in a b c; do mc cp file store/full/$key; done; mc cp file store/other
            mc stat --json store/full > stat.json""")
        usage = json.loads((host.directory / "stat.json").read_text())["Usage"]
        assert (usage["objectsCount"], usage["size"]) == (3, 15)


@on_both
def test_settings_of_the_server_do_not_end_the_job(host):
    """Only webhooks could be set, so a job under `set -e` never made its buckets."""
    script = f"""
        mc admin config set store api cors_allow_origin='*'
        mc admin config set store region name=us-east-1
        mc admin config set store scanner speed=slow
        mc admin config set store api cors_allow_origin={ORIGIN},https://admin.example.org requests_max=100
        mc mb --ignore-existing store/app"""
    for start in STARTS:
        with host.serving(SERVER, ROOT_KEY) as store:
            if start == 1:
                host.initialise(script)
            assert [preflight(f"{store.url}/app/new", origin) for origin in (ORIGIN, "https://other.example.org")] == [ORIGIN, None]


@on_holdfast
def test_a_setting_that_cannot_hold_is_refused_and_changes_nothing(host):
    refused = ["root_access=off", "root_acess=off"]
    refused = [f"api cors_allow_origin={ORIGIN} {more}" for more in refused] + ["region name=eu-west-3", "notify_kafka:a brokers=b"]
    with host.serving(f"mkdir -p data/app; exec {SERVER}", ROOT_KEY) as store:
        host.initialise("\n".join(f"if mc admin config set store {line}; then exit 1; fi" for line in refused))
        assert preflight(f"{store.url}/app/new", "https://other.example.org") == "https://other.example.org"
        host.initialise("mc admin config set store logger_webhook:a auth_token=kelp")
    assert "`logger_webhook` has no effect" in host.log.read_text() and "kelp" not in host.log.read_text()


SEEDING = """
    mc alias set own http://127.0.0.1:$PORT $MINIO_ROOT_USER $MINIO_ROOT_PASSWORD
    mc --version
    mc ping -c 1 own
    mc ping -x own
    mc mb --ignore-existing own/$B
    mc mb --with-versioning own/$B-versions
    mc mb --with-lock own/$B-locked
    mc version suspend own/$B-versions
    mc version enable own/$B-versions
    mc cp --recursive $PWD/icons/ own/$B/contents/
    mc cp -r icons own/$B/named
    mc cp -r icons/. empty/ file own/$B/several/
    mc cp -r file own/$B/folder
    mc cp file own/$B
    mc cp file own/$B/renamed
    mc cp file own/$B/named
    mc cp file icons/a.txt own/$B/two/
    mc cp file icons/a.txt own/$B/no-slash
    mc cp icons own/$B/not-recursive
    mc cp missing own/$B
    mc cp file own/$B-missing
    mc mirror icons own/$B/mirrored
    mc cp file own/$B/kept/a.txt
    mc cp file own/$B/replaced/a.txt
    mc mirror icons own/$B/kept || true
    mc mirror --overwrite icons/ own/$B/replaced/
    mc cp own/$B/renamed $B.txt && cmp file $B.txt
    mc cat own/$B/renamed | cmp file
    mc stat own/$B
    mc stat own/$B/renamed
    mc stat own/$B/contents
    mc stat own/$B/missing
    mc stat own/$B-missing
    mc rm own/$B/two/file
    mc rm own/$B/missing
    mc rm -r own/$B/several
    mc rm -r --force own/$B/several/icons/sub
    mc rm -r --force own/$B/missing
"""


@on_holdfast
@pytest.mark.needs("curl")
def test_the_small_mc_does_what_the_real_one_does(host, binary):
    """It refused `mc cp --recursive`, the entry point went on, and the container was healthy without its files."""
    for name, text in {"icons/a.txt": "a", "icons/.hidden": "h", "icons/sub/b c.png": "b", "file": "kelp"}.items():
        (host.directory / name).parent.mkdir(parents=True, exist_ok=True)
        (host.directory / name).write_text(text)
    (host.directory / "empty").mkdir()
    (host.directory / "bin/holdfast").symlink_to(binary)
    with host.serving(SERVER, ROOT_KEY) as store:
        s3 = store.s3()

        def outcome(bucket, programs):
            variables = host.variables | ROOT_KEY | {"B": bucket, "MC_CONFIG_DIR": "mc", "TMPDIR": str(host.directory)}
            variables["PATH"] = f"{programs}{os.pathsep}{variables['PATH']}"
            options = {"cwd": host.directory, "env": bare_environment(host.directory, **variables), "timeout": 120}
            codes = {line: subprocess.run(["bash", "-c", line], **options).returncode for line in SEEDING.strip().splitlines()}
            keys = [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket)["Contents"]]
            objects = {key: s3.get_object(Bucket=bucket, Key=key) for key in keys}
            versioning = [s3.get_bucket_versioning(Bucket=f"{bucket}-{name}")["Status"] for name in ("versions", "locked")]
            assert objects["contents/sub/b c.png"]["ContentType"] == "image/png"
            return codes, {key: found["Body"].read() for key, found in objects.items()}, versioning

        real, small = outcome("real", installed(*MINIO_PACKAGES)), outcome("small", ROOT / "deploy/minio")
        for theirs, ours in zip(real, small, strict=True):
            assert ours == theirs
