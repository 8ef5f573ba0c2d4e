"""Settings as people and their tools write them: tildes, empty variables, lists, homemade certificates, and unusual networks."""

import ctypes
import errno
import platform
import re
import ssl
import struct
import subprocess
import urllib.request
from contextlib import suppress

import pytest
from fixtures.cluster import until
from fixtures.machine import ACCESS_KEY, ADMIN_TOKEN, SECRET_KEY
from fixtures.plain_s3 import ask

# A network namespace without a way out, whose processes end with the first one.
OWN_NETWORK = ["unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "sh", "-ec"]


def check(servers, settings="", *flags, **variables):
    (servers.work / "node.toml").write_text(settings)
    return servers.run("server", "--check", "--config=node.toml", *servers.ports, *flags, variables=variables)


def test_a_tilde_is_the_home_directory_wherever_a_path_is_written(servers):
    """With `data = "~/store"`, a node created a folder named `~`, which invited `rm -r ~`."""
    (servers.home / "token").write_text(ADMIN_TOKEN)
    (servers.home / "node.toml").write_text('data = "~/store"\nadmin_token_file = "~/token"\n')
    servers.start("--config=~/node.toml")
    assert (servers.home / "store/identity").is_dir()
    assert ask(servers.s3, "PUT", "/box").status == 200
    (servers.home / "policy.json").write_text('{"Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}]}')
    (servers.home / "declared.toml").write_text('[policies.declared]\npolicy_file = "~/policy.json"\n')
    variables = {"HOLDFAST_DATA": "~/store", "HOLDFAST_ADMIN_TOKEN_FILE": "~/token"}
    for command in [
        "cp ~/token hf://box/token",
        "cp hf://box/token ~/folder/",
        "sync hf://box ~/synced",
        "policy set written --file=file://~/policy.json",
        "apply ~/declared.toml --yes",
        "backup key ~/backup.key",
        "backup create ~/archive --key-file=~/backup.key",
        "env --data=~/store",
    ]:
        done = servers.run(*command.split(), variables=variables)
        assert done.returncode == 0, f"{command}: {done.stdout}"
    assert all((servers.home / name).exists() for name in ("folder/token", "synced/token", "backup.key", "archive"))
    assert not list(servers.work.iterdir())


def test_each_source_of_settings_expands_a_tilde_or_refuses_it(servers):
    """Only the shell expanded a tilde, and only at the start of a word."""
    home = servers.home
    (home / "seeds").write_text("127.0.0.1:1\n")
    minio = {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD_FILE": "~/secret", "MINIO_VOLUMES": "~/volume"}
    (home / "secret").write_text(SECRET_KEY)
    for done, path in [
        (check(servers, 'data = ["~/d1", "~/d2"]'), "d2"),
        (check(servers, 'data = "{~/d1,~/d2}"'), "d2"),
        (check(servers, HOLDFAST_DATA="~/d{1..2}"), "d2"),
        (check(servers, 'metadata = "~/flash"'), "flash"),
        (check(servers, "", "--tls-cert=~/absent", "--tls-key=~/absent"), "absent"),
        (check(servers, 'join = "@~/seeds"\ntoken_file = "token"'), "seeds"),
        (servers.run("minio", "server", "--check", *servers.ports, variables=minio), "volume"),
    ]:
        assert f"{home}/{path}" in done.stdout, done.stdout
    for done in (check(servers, 'data = "~root/store"'), check(servers, "", "--data=~root/store"), check(servers, HOLDFAST_DATA="~root")):
        assert done.returncode == 2 and "write the full path" in done.stdout, done.stdout


def test_a_store_in_a_folder_named_tilde_still_opens(servers):
    """Releases up to 0.5.0 created such stores. Expanding their path would found an empty cluster in the home directory."""
    first = servers.start("--data=./~/d1")
    assert [ask(servers.s3, "PUT", path, body).status for path, body in (("/box", b""), ("/box/key", b"kelp"))] == [200, 200]
    first.terminate()
    assert first.wait(30) == 0
    for written in ("~/d1", "~/d{1..1}"):
        again = servers.start(variables={"HOLDFAST_DATA": written})
        assert ask(servers.s3, "GET", "/box/key").body == b"kelp"
        again.terminate()
        assert again.wait(30) == 0
    assert not list(servers.home.iterdir())
    assert "rmdir ./~" in servers.log.read_text()


def test_every_empty_variable_is_unset(servers):
    """Compose passed `HOLDFAST_TLS_CERT: ${CERT:-}`, and the start stopped for a flag that nobody had given."""
    commands = ("server --help-all", "gateway --help", "cp --help", "backup create --help")
    helps = "".join(servers.run(*command.split()).stdout for command in commands)
    empty = dict.fromkeys(re.findall(r"env: (\w+)", helps), "")
    assert len(empty) > 70
    servers.start("--data=data", "--found=1", variables=empty)
    assert all(f"HOLDFAST_{name} is empty" in servers.log.read_text() for name in ("MASTER_KEY_FILE", "TLS_CERT"))
    for command in ("mb hf://box", "cluster status", "health", "env"):
        done = servers.run(*command.split(), variables=empty | {"HOLDFAST_DATA": "data"})
        assert done.returncode == 0, f"{command}: {done.stdout}"
    ports = [f"--s3-bind=127.0.0.1:{servers.port + 10}", f"--rest-bind=127.0.0.1:{servers.port + 11}"]
    gateway = servers.launch("gateway", f"--via=127.0.0.1:{servers.port + 2}", "--token-file=data/gateway-token", *ports, variables=empty)
    servers.wait_until_ready(gateway, f"http://127.0.0.1:{servers.port + 11}")


def test_an_empty_variable_is_named_where_it_matters(servers):
    """Taken as unset, these would found a cluster by mistake, or be reported as a missing flag."""
    server = ["server", "--check", *servers.ports]
    for name, arguments in [
        ("HOLDFAST_DATA", server),
        ("HOLDFAST_CONFIG", server),
        ("HOLDFAST_JOIN", [*server, "--data=data", "--token=hf1-00"]),
        ("HOLDFAST_TLS_CERT", [*server, "--data=data", "--tls-key=key"]),
        ("HOLDFAST_VIA", ["gateway", "--token=t"]),
    ]:
        done = servers.run(*arguments, variables={name: ""})
        assert done.returncode == 2 and name in done.stdout and "empty" in done.stdout, done.stdout


def test_the_file_takes_lists_in_both_forms_and_suggests_keys(servers):
    """`join` refused a list, `base_domains` demanded one, and `tls-auto` got no suggestion."""
    done = check(servers, 'join = ["127.0.0.1:1", "127.0.0.1:2"]\ntoken_file = "t"\nbase_domains = "a.example, b.example"')
    assert done.returncode == 0 and all(word in done.stdout for word in ("127.0.0.1:1,127.0.0.1:2", "b.example")), done.stdout
    assert check(servers, 'cors_origins = "*"\ntrusted_proxies = "127.0.0.1"\nfirst_buckets = "box"').returncode == 0
    for written, meant in [("tls-auto", "tls_auto"), ("HOLDFAST_ZONE", "zone"), ("trusted-proxy", "trusted_proxies"), ("regoin", "region")]:
        done = check(servers, f"\n{written} = true")
        assert done.returncode == 2 and f"line 2: unknown key `{written}`; did you mean {meant}?" in done.stdout, done.stdout


def test_a_mistake_in_a_limit_of_rights_names_that_limit(servers):
    """For `until = 2040-01-01`, `apply` blamed the field `rights` and its line."""
    for field, value in [("until", "2040-01-01"), ("buckets", "[]"), ("buckets", "[1]"), ("prefix", '""')]:
        (servers.work / "declared.toml").write_text(f'[keys.app]\nrights = ["read"]\n{field} = {value}\n')
        done = servers.run("apply", "declared.toml")
        assert done.returncode == 2 and f"line 3, keys.app.{field}: " in done.stdout, done.stdout


@pytest.mark.needs("openssl")
def test_a_certificate_of_version_1_is_served_and_other_faults_are_named(servers):
    """`openssl x509 -req` made a certificate without extensions. The start advised checking that it belongs to its key."""

    def openssl(command):
        return subprocess.run(["openssl", *command.split()], cwd=servers.work, check=True, capture_output=True).stdout

    openssl("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=authority -keyout ca.key -out ca.crt")
    openssl("req -newkey rsa:2048 -nodes -subj /CN=localhost -keyout own.key -out own.csr")
    # From version 3.2 on, OpenSSL makes version 1 only on request.
    openssl("x509 -req -in own.csr -CA ca.crt -CAkey ca.key -set_serial 1 -out own.crt")
    if b"Version: 1" not in openssl("x509 -in own.crt -noout -text"):
        openssl("req -x509 -x509v1 -in own.csr -CA ca.crt -CAkey ca.key -config /dev/null -out own.crt")
    assert b"Version: 1" in openssl("x509 -in own.crt -noout -text")
    openssl("req -x509 -newkey rsa:1024 -nodes -subj /CN=localhost -keyout small.key -out small.crt")
    (servers.work / "reversed.crt").write_bytes(openssl("x509 -in ca.crt") + openssl("x509 -in own.crt"))
    (servers.work / "damaged.crt").write_text("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n")
    for certificate, key, cause in [
        ("own", "ca", "issued for another key"),
        ("small", "small", "openssl genpkey"),
        ("reversed", "own", "is not the first"),
        ("damaged", "own", "is damaged"),
    ]:
        done = check(servers, "", f"--tls-cert={certificate}.crt", f"--tls-key={key}.key")
        assert done.returncode == 2 and cause in done.stdout, done.stdout

    process = servers.launch("server", "--data=data", *servers.ports, "--tls-cert=own.crt", "--tls-key=own.key")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(servers.work / "ca.crt")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))

    def is_ready():
        assert process.poll() is None, servers.log.read_text()
        with suppress(OSError), opener.open(f"https://localhost:{servers.port + 1}/health/ready", timeout=5):
            return True
        return False

    until(is_ready)
    assert servers.run("health", variables={"HOLDFAST_DATA": "data"}).returncode == 0
    assert "version 1" in servers.log.read_text()


def without_ipv6():
    """Makes `socket(AF_INET6, …)` fail in this process and its children as in a kernel without IPv6. See seccomp(2)."""
    load, jump_if_equal, answer, allow, fail = 0x20, 0x15, 0x06, 0x7FFF0000, 0x00050000
    call, af_inet6 = {"x86_64": 41, "aarch64": 198}[platform.machine()], 10
    steps = [(load, 0, 0, 0), (jump_if_equal, 0, 3, call), (load, 0, 0, 16), (jump_if_equal, 0, 1, af_inet6)]
    steps += [(answer, 0, 0, fail | errno.EAFNOSUPPORT), (answer, 0, 0, allow)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    prctl, set_no_new_privs, set_seccomp, mode_filter = ctypes.CDLL(None).prctl, 38, 22, 2
    assert prctl(set_no_new_privs, 1, 0, 0, 0) == 0
    assert prctl(set_seccomp, mode_filter, struct.pack("HP", len(steps), ctypes.addressof(code)), 0, 0) == 0


def wait_for_log(servers, process, text, count=1):
    def is_logged():
        has_ended = process.poll() is not None
        found = servers.log.read_text().count(text) >= count
        assert found or not has_ended, servers.log.read_text()
        return found

    until(is_logged)


@pytest.mark.soak
@pytest.mark.needs("unshare", "ip")
@pytest.mark.parametrize(
    ("flags", "outcome"),
    [
        ("--data=data --found=1 --bind=::", "ready to serve"),
        ("--data=d{1..2} --found=2 --allow-shared-disk --s3-bind=[::]:9000", "ready to serve"),
        ("--data=data --bind=::1", "0.0.0.0"),
    ],
)
def test_all_interfaces_are_those_of_ipv4_in_a_kernel_without_ipv6(servers, flags, outcome):
    """The manual sets `bind = "::"`. Without IPv6 the start stopped with "correct --s3-bind or --bind"."""
    wrapper = [*OWN_NETWORK, 'ip link set lo up; exec "$0" "$@"']
    process = servers.launch("server", *flags.split(), wrapper=wrapper, preexec_fn=without_ipv6)
    wait_for_log(servers, process, outcome)
    assert "this machine has no IPv6" in servers.log.read_text()


@pytest.mark.soak
@pytest.mark.needs("unshare", "ip")
def test_three_nodes_of_one_machine_may_differ_only_in_their_address(servers):
    """With three addresses outside loopback and the same port, each joiner took the founder for itself."""
    (servers.work / "secret").write_text("a-secret-that-all-three-nodes-share-0123456789")
    script = """ip link set lo up
        for n in 1 2 3; do ip address add 10.0.0.$n/32 dev lo; done
        for n in 1 2 3; do "$0" "$@" --bind=10.0.0.$n --name=n$n --data=n$n & done
        wait"""
    flags = ["--cluster-of=3", "--join=10.0.0.1,10.0.0.2,10.0.0.3", "--cluster-secret-file=secret"]
    wait_for_log(servers, servers.launch("server", *flags, wrapper=[*OWN_NETWORK, script]), "ready to serve", count=3)
    assert "this node itself" not in servers.log.read_text()
