"""MinIO's directory of certificates: renewals, further host names, and encrypted keys."""

import shutil
import socket
import ssl
import subprocess

import pytest
from fixtures.cluster import until
from fixtures.stores import bare_environment, run
from script_host import ADDRESSES, ROOT_KEY, SERVER, on_both, on_holdfast

pytestmark = [pytest.mark.soak, pytest.mark.needs("openssl")]


def write_pair(directory, name="first.test"):
    """Returns the certificate as a handshake shows it."""
    directory.mkdir(parents=True, exist_ok=True)
    request = f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=store -addext subjectAltName=DNS:{name}"
    run(["openssl", *request.split(), "-keyout", "private.key", "-out", "public.crt"], directory)
    return ssl.PEM_cert_to_DER_cert((directory / "public.crt").read_text())


def served(port, name=None):
    """The bytes are compared, so the certificate is not verified."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with socket.create_connection(("127.0.0.1", port), timeout=30) as plain, context.wrap_socket(plain, server_hostname=name) as tls:
        return tls.getpeercert(binary_form=True)


@on_both
def test_a_renewal_is_served_and_each_name_gets_its_certificate(host):
    """The old certificate was served until it expired, and the clients of a second name got the first one."""
    certs, names = host.directory / "certs", [None, "first.test", "a.second.test", "other.test"]

    def write_both():
        first, second = write_pair(certs), write_pair(certs / "second", "*.second.test")
        return [first, first, second, first]

    expected = write_both()
    write_pair(certs / "CAs", "other.test")
    with host.serving(f"{SERVER} --certs-dir certs", ROOT_KEY | {"MINIO_BROWSER": "off"}, scheme="https"):
        assert [served(host.port, name) for name in names] == expected
        expected = write_both()
        until(lambda: [served(host.port, name) for name in names] == expected)


@on_holdfast
def test_every_worker_keeps_its_certificate_until_both_files_are_renewed(host):
    """Kubernetes renews by swapping a link, which changes neither file that the server has opened."""
    old, new = write_pair(host.directory / "old"), write_pair(host.directory / "new")
    certs = host.directory / "certs"
    certs.symlink_to("old")
    script = f"exec minio server disk1 disk2 {ADDRESSES} --certs-dir certs"
    with host.serving(script, ROOT_KEY | {"MINIO_CI_CD": "1"}, scheme="https"):

        def all_served():
            return {served(host.port + offset) for offset in (0, 1) for _ in range(10)}

        shutil.copy(host.directory / "new/public.crt", certs)
        until(lambda: host.log.read_text().count("the old certificate stays in use") == 2)
        assert all_served() == {old}
        certs.unlink()
        certs.symlink_to("new")
        until(lambda: host.log.read_text().count("the certificate was renewed") == 2)
        assert all_served() == {new}


@on_holdfast
@pytest.mark.parametrize("form", [[], ["-traditional"]])
def test_an_encrypted_key_is_refused_with_the_command_that_decrypts_it(host, form):
    """The error spoke of base64, and its advice of permissions."""
    certs = host.directory / "certs"
    write_pair(certs)
    encrypted = run(["openssl", "pkey", "-in", "private.key", "-aes256", "-passout", "pass:kelp", *form], certs)
    (certs / "private.key").write_text(encrypted)
    environment = bare_environment(host.directory, **host.variables, **ROOT_KEY, MINIO_CERT_PASSWD="kelp")
    command = ["bash", "-c", f"exec {SERVER} --certs-dir certs"]
    done = subprocess.run(command, cwd=host.directory, env=environment, capture_output=True, text=True, timeout=60)
    assert done.returncode == 2 and "private.key is encrypted" in done.stderr and "openssl pkey" in done.stderr, done.stderr
