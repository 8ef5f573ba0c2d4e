"""With --tls-auto the cluster's own authority certifies the public ports from the first start."""

import atexit
import os
import ssl
import subprocess
import time
import urllib.request

import harness
from harness import S3_ENDPOINTS, WORK, check, run
from nodes import BINARY

# Nodes take ten ports each.
PORT = int(S3_ENDPOINTS[-1].rsplit(":", 1)[1]) + 10

# Commands must find this node and its keys by themselves.
for name in [name for name in os.environ if name.startswith(("HOLDFAST_", "AWS_"))]:
    del os.environ[name]
os.environ["HOLDFAST_DATA"] = str(WORK / "node")
for offset, port in enumerate(["S3", "REST", "NODE"]):
    os.environ[f"HOLDFAST_{port}_BIND"] = f"127.0.0.1:{PORT + offset}"


def start(*flags: str) -> subprocess.Popen[bytes]:
    with open(WORK / "node.log", "w") as log:
        node = subprocess.Popen([BINARY, "server", *flags], stdout=log, stderr=log)
    atexit.register(node.kill)
    while "ready to serve" not in (said := (WORK / "node.log").read_text()):
        assert node.poll() is None, said
        time.sleep(0.1)
    return node


def is_trusted(authority: str) -> bool:
    context = ssl.create_default_context(cadata=authority)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    try:
        return bool(urllib.request.urlopen(f"https://localhost:{PORT + 1}/health/live", context=context, timeout=30))
    except OSError as error:
        assert "CERTIFICATE_VERIFY_FAILED" in str(error), error
        return False


with check("the setting passes --check before the first start, and excludes a certificate file"):
    run(BINARY, "server", "--tls-auto", "--check")
    run(BINARY, "server", "--tls-auto", "--tls-cert", "c", "--tls-key", "k", "--check", ok=(2,))

with check("OpenSSL trusts the printed authority, and local commands need no flags"):
    node = start("--tls-auto")
    first = run(BINARY, "authority")
    assert is_trusted(first) and "PRIVATE" not in first
    run(BINARY, "mb", "hf://photos")
    assert "photos" in run("sh", "-c", 'eval "$($0 env)"; unset HOLDFAST_DATA; $0 ls', BINARY)

with check("a client's authority outlasts one replacement of the certificates, but not two"):
    run(BINARY, "secret", "replace", "certificates")
    second = run(BINARY, "authority")
    assert first not in second and is_trusted(first) and is_trusted(second)
    run(BINARY, "secret", "replace", "certificates")
    assert not is_trusted(first) and is_trusted(second) and "photos" in run(BINARY, "ls")

with check("without the setting, node and local commands speak plain HTTP again"):
    node.kill()
    node.wait()
    start()
    assert "photos" in run(BINARY, "ls")

harness.finish()
