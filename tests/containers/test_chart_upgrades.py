"""Helm installs, upgrades and removes the chart on a real API server of Kubernetes. No kubelet runs, so no pod starts."""

import json
import secrets
import ssl
import urllib.request
from contextlib import suppress

import pytest
from chart import CHART, NAMESPACE, RELEASE, example, helm, render
from fixtures.cluster import reserved_ports
from fixtures.stores import installed, run, serving

pytestmark = [pytest.mark.soak, pytest.mark.heavy]
PACKAGES = ("kubernetes-server=1.34.3", "etcd=3.4.16")


@pytest.fixture
def kubernetes(work):
    """Yields a function that sends a request to the API server, and writes the file by which Helm finds it."""
    programs, token, authority = installed(*PACKAGES), secrets.token_hex(16), work / "api/apiserver.crt"
    for directory in ("etcd", "api"):
        (work / directory).mkdir()
    (work / "api/tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    run(["openssl", "genrsa", "-out", "accounts.key", "2048"], work / "api")
    with reserved_ports() as port:
        url, store, peer = f"https://127.0.0.1:{port}", f"http://127.0.0.1:{port + 1}", f"http://127.0.0.1:{port + 2}"
        etcd = [programs / "etcd", f"--listen-client-urls={store}", f"--advertise-client-urls={store}", f"--listen-peer-urls={peer}"]
        etcd += [f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}"]
        api = [programs / "kube-apiserver", f"--etcd-servers={store}", f"--secure-port={port}", "--cert-dir=."]
        api += ["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"]
        api += ["--token-auth-file=tokens.csv", "--service-cluster-ip-range=10.96.0.0/24", f"--service-account-issuer={url}"]
        api += ["--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key"]
        config = {
            "clusters": [{"name": "test", "cluster": {"server": url, "certificate-authority": str(authority)}}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        (work / "kubeconfig").write_text(json.dumps(config))

        def request(path, document=None):
            tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=authority))
            headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
            asked = urllib.request.Request(url + path, document and json.dumps(document).encode(), headers)
            with urllib.request.build_opener(urllib.request.ProxyHandler({}), tls).open(asked, timeout=30) as answer:
                assert not answer.headers.get_all("Warning")
                return json.load(answer)

        def is_ready():
            with suppress(OSError):
                return request("/api/v1/namespaces/default")

        with serving(etcd, work / "etcd"), serving(api, work / "api") as wait_for:
            wait_for(is_ready)
            labels = {"pod-security.kubernetes.io/warn": "restricted"}
            request("/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": labels}})
            yield request


def test_secrets_outlive_upgrades_and_the_release(work, kubernetes):
    values = example() | {"serviceMonitor": {}, "prometheusRule": {}, "replicas": 3}

    def upgrade(**changes):
        # Helm would wait for the Job, which cannot run here.
        return helm(work, "upgrade", "--install", "--no-hooks", RELEASE, CHART, values=values | changes)

    def notes(**changes):
        done = upgrade(**changes)
        print(done.stdout)
        assert done.returncode == 0 and "PodSecurity" not in done.stderr, done.stderr
        return done.stdout

    def stored_secrets():
        listed = kubernetes(f"/api/v1/namespaces/{NAMESPACE}/secrets?fieldSelector=type%3DOpaque")["items"]
        return {secret["metadata"]["name"]: secret["data"] for secret in listed}

    assert "cluster add" not in notes()
    first = stored_secrets()
    assert first.keys() == {"holdfast", "holdfast-key-gallery"} and len(set(first["holdfast"].values())) == 4
    kubernetes(f"/apis/batch/v1/namespaces/{NAMESPACE}/jobs?fieldValidation=Strict", render(work, values)["Job", "holdfast-apply"])

    assert "cluster add holdfast-3 holdfast-4\n" in notes(replicas=5, found=False, image={"repository": "holdfast", "tag": "next"})
    assert stored_secrets() == first
    assert "HOLDFAST_CLUSTER_OF" not in kubernetes(f"/api/v1/namespaces/{NAMESPACE}/configmaps/holdfast-founding")["data"]

    refused = upgrade(replicas=4)
    assert refused.returncode != 0 and "`holdfast cluster drain holdfast-4`" in refused.stderr, refused.stderr
    notes(replicas=4, drainedTo=4)
    assert upgrade(replicas=3, drainedTo=4).returncode != 0

    assert helm(work, "uninstall", "--no-hooks", RELEASE).returncode == 0
    notes()
    assert stored_secrets() == first
