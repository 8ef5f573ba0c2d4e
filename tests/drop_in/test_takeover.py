"""Holdfast starts on the volume and with the settings of a MinIO, and loses neither writes nor protection without a word."""

import fcntl
import json
import shutil
import subprocess

import pytest
from application import bucket_names, fetch, preflight
from fixtures import stores
from fixtures.cluster import reserved_ports, until
from fixtures.comparison import read, refusal
from script_host import ORIGIN, PASSWORD, ROOT_KEY, SERVER, USER, Host, on_holdfast

pytestmark = on_holdfast
soak = pytest.mark.soak
IMPORTING = ROOT_KEY | {"HOLDFAST_IMPORT_MINIO": "yes"}


def refused_start(host, variables):
    """Returns the log of a start that ends before it serves."""
    environment = stores.bare_environment(host.directory, **host.variables, **variables)
    command = ["bash", "-ec", f"exec {SERVER}"]
    done = subprocess.run(command, cwd=host.directory, env=environment, capture_output=True, text=True, timeout=90)
    assert done.returncode != 0 and "API: " not in done.stderr, done.stderr
    return done.stderr


def holdfast(host, *arguments):
    return stores.run([(host.directory / "bin/minio").resolve(), *arguments], host.directory, HOLDFAST_DATA="data")


def status(host):
    return holdfast(host, "cluster", "status", "--details")


def plain_volume(host, files):
    """Builds a volume in MinIO's older format of plain files."""
    files = {".minio.sys/format.json": json.dumps({"version": "1", "format": "fs", "id": "old", "fs": {"version": "2"}})} | files
    for name, text in files.items():
        (host.directory / "data" / name).parent.mkdir(parents=True, exist_ok=True)
        (host.directory / "data" / name).write_text(text)


def stored_config(subsystem, key, value):
    return {".minio.sys/config/config.json": json.dumps({subsystem: {"_": [{"key": key, "value": value}]}})}


def test_a_volume_in_use_or_with_a_stored_protection_is_refused(host):
    """Only a visible process counted as a user of the volume, and only variables counted as settings."""
    plain_volume(host, {"app/a": "one"})
    with (host.directory / "data/.minio.sys/format.json").open() as held:
        fcntl.flock(held, fcntl.LOCK_SH)
        assert "MinIO is still running" in refused_start(host, IMPORTING)
    for setting in [("api", "root_access", "off"), ("policy_plugin", "url", "http://plugin"), ("identity_ldap", "server_addr", "ldap:636")]:
        plain_volume(host, stored_config(*setting))
        assert f"add config:{setting[0]} to HOLDFAST_IMPORT_LEAVE_OUT" in refused_start(host, IMPORTING)
    assert not (host.directory / "data/.holdfast").exists()


@soak
def test_a_minio_that_no_process_reveals_is_noticed_before_and_after_the_import(host):
    """An import beside a MinIO in another container was "complete", and what that MinIO acknowledged later was missing."""
    # Under another name, the process is as invisible as in another PID namespace.
    shutil.copy(stores.installed(*stores.MINIO_PACKAGES) / "minio", host.directory / "bin/hidden")
    with reserved_ports() as port:
        other = Host(host.directory, port)
        other.log = host.log.with_name("minio.log")

        def hidden_minio():
            return other.serving(f"exec hidden server data {SERVER.partition(' data ')[2]}", ROOT_KEY)

        with hidden_minio() as minio:
            minio.s3().create_bucket(Bucket="app")
            assert "has just written" in refused_start(host, IMPORTING)
            minio.s3().put_object(Bucket="app", Key="late", Body=b"one")
        with host.serving(SERVER, IMPORTING) as store:
            until(lambda: "is complete" in host.log.read_text(), 120)
            assert read(store.s3(), "app", "late") == b"one" and "after the import" not in status(host)
            with hidden_minio():
                until(lambda: "MinIO has used its volume after the import" in status(host))
    with host.serving(SERVER, ROOT_KEY):
        assert "MinIO has used its volume after the import" in status(host)
        until(lambda: "again after the import" in host.log.read_text())


@soak
def test_mc_shows_and_removes_the_anonymous_access_of_an_imported_volume(host):
    """The import added a condition to each statement. `mc anonymous get` then said `custom`, and `set none` left the bucket public."""
    modes = {"shelf": "download", "inbox": "upload", "board": "public", "mixed/open": "download"}
    buckets = [path.partition("/")[0] for path in modes]

    def shown(store):
        access = [json.loads(store.mc("--json", "anonymous", "get", f"old/{path}"))["permission"] for path in modes]
        return access, [json.loads(store.s3().get_bucket_policy(Bucket=bucket)["Policy"]) for bucket in buckets]

    with stores.minio(host.directory.parent / "minio", secret_key=PASSWORD) as minio:
        for bucket, (path, mode) in zip(buckets, modes.items(), strict=True):
            minio.s3().create_bucket(Bucket=bucket)
            minio.s3().put_object(Bucket=bucket, Key="open/a")
            minio.mc("anonymous", "set", mode, f"old/{path}")
        before = shown(minio)
    (minio.directory / "drive").rename(host.directory / "data")
    stores.backdate(host.directory / "data")
    with host.serving(SERVER, IMPORTING | {"MINIO_ROOT_USER": "admin"}, ("admin", PASSWORD)) as store:
        until(lambda: "is complete" in host.log.read_text(), 120)
        here = stores.Minio(store.url, "admin", PASSWORD, minio.programs, host.directory)
        after = shown(here)
        assert after[0] == before[0] == list(modes.values())
        assert [list(map(as_sets, one["Statement"])) for one in after[1]] == [list(map(as_sets, one["Statement"])) for one in before[1]]
        assert [fetch("GET", f"{store.url}/{bucket}/open/a").status for bucket in buckets] == [200, 403, 200, 200]
        for path in modes:
            here.mc("anonymous", "set", "none", f"old/{path}")
        assert [fetch("GET", f"{store.url}/{bucket}/open/a").status for bucket in buckets] == [403] * 4
        assert fetch("PUT", f"{store.url}/inbox/new", b"x").status == 403


def as_sets(statement):
    """MinIO prints each list of a policy in random order."""
    return {name: set(value) if isinstance(value, list) else value for name, value in statement.items()}


@soak
def test_a_word_accepts_a_stored_setting_and_no_key_gains_rights(host):
    """The stored `root_access=off` was ignored, so the root's service accounts worked again."""
    with stores.minio(host.directory.parent / "minio", secret_key=PASSWORD) as minio:
        minio.s3().create_bucket(Bucket="app")
        minio.mc("anonymous", "set", "public", "old/app")
        minio.mc("admin", "user", "add", "old", "ann", PASSWORD)
        minio.mc("admin", "policy", "attach", "old", "readwrite", "--user", "ann")
        for parent in ("ann", "admin"):
            key = ["--access-key", f"of-{parent}", "--secret-key", PASSWORD, "--name", "ci", "--description", "builds at night"]
            minio.mc("admin", "user", "svcacct", "add", "old", parent, *key)
        minio.mc("admin", "config", "set", "old", "notify_webhook:scans", f"endpoint={minio.url}")
        minio.mc("admin", "config", "set", "old", "api", f"cors_allow_origin={ORIGIN}", "root_access=off")
    (minio.directory / "drive").rename(host.directory / "data")
    for name in ("@eaDir", "#recycle"):
        (host.directory / "data" / name).mkdir()
    root = {"MINIO_ROOT_USER": "admin"}
    assert "`api root_access`" in refused_start(host, IMPORTING | root)
    with host.serving(SERVER, IMPORTING | root | {"HOLDFAST_IMPORT_LEAVE_OUT": "config:api"}, ("admin", PASSWORD)) as store:
        until(lambda: "is complete" in host.log.read_text(), 120)
        assert bucket_names(store.s3("of-ann", PASSWORD)) == ["app"]
        assert refusal(store.s3("of-admin", PASSWORD).list_buckets)[0] == 403
        assert [preflight(f"{store.url}/app/a", origin) for origin in (ORIGIN, "https://other.example.org")] == [ORIGIN, None]
        assert "scans" in holdfast(host, "webhook", "list")
        client = stores.Minio(store.url, "admin", PASSWORD, minio.programs, host.directory)
        for key in ("of-ann", "of-admin"):
            shown = json.loads(client.mc("--json", "admin", "user", "svcacct", "info", "old", key))
            assert (shown["name"], shown["description"]) == ("ci", "builds at night")
        log = host.log.read_text()
        assert fetch("PUT", f"{store.url}/app/unsigned", b"x").status == 200 and "lets anybody write without a signature" in log
        assert "writes are refused" not in log and "was empty" not in log
    with host.serving(SERVER, ROOT_KEY | root):
        until(lambda: "`api root_access` (MINIO_API_ROOT_ACCESS) does not hold here" in host.log.read_text())


@soak
def test_what_minio_overlooks_stops_no_start_and_requests_are_not_logged(host):
    """Each of these stopped the start or was misread, and each health check left a line in the log."""
    (host.directory / "data").mkdir()
    (host.directory / "data/README.md").write_text("the volume")
    (host.directory / "config.env").write_text("MINIO_DEFAULT_BUCKETS=my_bucket,app\n")
    variables = {"MINIO_ROOT_USER": f"{USER} ", "MINIO_ROOT_PASSWORD": f"{PASSWORD}\n", "MINIO_CONFIG_ENV_FILE": "config.env"}
    with host.serving(f"{SERVER} --idle-timeout 30s --shutdown-timeout=5s --anonymous=true", variables) as store:
        assert bucket_names(store.s3()) == ["app"]
        assert fetch("GET", f"{store.url}/minio/health/live").status == 200
    log = host.log.read_text()
    assert all(words in log for words in ("README.md", "my_bucket", "--idle-timeout has no effect")) and "request_id" not in log


@soak
def test_a_switch_with_white_space_stops_only_a_founding(host):
    """Release 0.4.0 took these switches for off, and its clusters did not start after the upgrade. Deletions left the log, too."""
    switches = {"MINIO_IDENTITY_OPENID_ENABLE": "on\n", "MINIO_IDENTITY_OPENID_CONFIG_URL": "http://127.0.0.1/sign-in"}
    switches["MINIO_NOTIFY_WEBHOOK_ENABLE"] = "on "
    assert "MINIO_IDENTITY_OPENID_CONFIG_URL" in refused_start(host, ROOT_KEY | switches)
    with host.serving(SERVER, ROOT_KEY) as store:
        store.s3().create_bucket(Bucket="app")
        store.s3().put_object(Bucket="app", Key="short-lived", Body=b"x")
    with host.serving(SERVER, ROOT_KEY | switches) as store:
        store.s3().delete_object(Bucket="app", Key="short-lived")
        until(lambda: "short-lived" in host.log.read_text())
    assert host.log.read_text().count("so it counts as off") == 2


@soak
def test_an_upgrade_keeps_a_changed_password_with_white_space(host, binary_0_4):
    """The upgrade trimmed the password, took that for a change, and so locked all clients out."""
    link, padded = host.directory / "bin/minio", "another-long-password "
    new_binary = link.resolve()
    for program, password in [(binary_0_4, PASSWORD), (binary_0_4, padded), (new_binary, padded), (new_binary, padded.strip())]:
        link.unlink()
        link.symlink_to(program)
        with host.serving(SERVER, ROOT_KEY | {"MINIO_ROOT_PASSWORD": password}, (USER, password)) as store:
            assert bucket_names(store.s3()) == []
