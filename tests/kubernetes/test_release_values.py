"""The chart's values do on real pods what docs/operate/helm.md says: several disks, the Job, the ingress, TLS and secrets."""

import json
import secrets
import urllib.request

import pytest
from application import Application, s3_client
from botocore.exceptions import ClientError
from containers.chart import example
from fixtures.manual import blocks_by_heading
from fixtures.site import HTTP
from fixtures.stores import run
from kubelets import CONTROL_ADDRESS

pytestmark = [pytest.mark.soak, pytest.mark.heavy, pytest.mark.alone, pytest.mark.timeout(1500)]
UNAVAILABLE = 4


def test_pods_gain_a_disk_and_have_one_replaced(new_namespace):
    disks = new_namespace("disks")
    values = {name: example()[name] for name in ("buckets", "keys", "persistence")}
    values["persistence"]["disks"] = 2
    disks.upgrade(values, "--wait")
    disks.wait_until_green(3)
    assert disks.members().keys() == {f"holdfast-{pod}-d{disk}" for pod in range(3) for disk in (1, 2)}
    application = Application(s3_client(disks.address(), disks.secret("holdfast-key-gallery")))

    values["found"], values["persistence"]["disks"] = False, 3
    with application.undisturbed():
        disks.kubectl("delete", "statefulset", "holdfast", "--cascade=orphan")
        disks.upgrade(values)
        spares = [f"holdfast-{pod}-d3" for pod in range(3)]
        for pod, spare in enumerate(spares):
            disks.kubectl("delete", "pod", f"holdfast-{pod}")
            disks.wait_for_members(spare)
            disks.wait_until_green(3)
        disks.change_members("add", *spares)
        disks.wait_until_green(3)

    # Its volumes tie the pod to its machine, so it stays away while all objects are read.
    machine = disks.pods()["holdfast-1"]["spec"]["nodeName"]
    disks.kubectl("cordon", machine)
    try:
        with application.undisturbed():
            disks.kubectl("delete", "pvc/data-d3-holdfast-1", "pod/holdfast-1")
        assert not disks.members()["holdfast-1-d1"]["up"]
    finally:
        disks.kubectl("uncordon", machine)
    with application.undisturbed():
        disks.wait_for_members("holdfast-1-d3-2")
        disks.wait_until_green(3)
    assert [member["role"] for member in disks.members().values()] == ["serving"] * 9


def test_the_job_declares_the_values_and_an_ingress_is_trusted(new_namespace):
    declared = new_namespace("declared")
    # The test takes the place of the ingress controller, and there is no Prometheus Operator.
    values = {name: example()[name] for name in ("buckets", "keys", "ingress", "dashboard")}
    values |= {"replicas": 1, "minReadySeconds": 15, "trustedProxies": [CONTROL_ADDRESS]}
    values["buckets"] |= {"big.example.org": {"quota_objects": 5_000_000, "expire": "30d"}, "plain": {}}
    values["keys"] |= {"ann-laptop": {"user": "ann", "rights": "all"}}
    values["apply"] = {"tables": {"users": {"ann": {"quota": "1TB"}}, "audit": {"bucket": "plain"}}}

    def log_of_job(state):
        (pod,) = declared.get("pods", "--selector=job-name=holdfast-apply", f"--field-selector=status.phase={state}")["items"]
        return declared.kubectl("logs", pod["metadata"]["name"]).stdout

    # Without --wait, the Job starts before the node serves, and must be repeated.
    declared.upgrade(values)
    early = declared.get("pods", "--selector=job-name=holdfast-apply", "--field-selector=status.phase=Failed")["items"]
    assert {pod["status"]["containerStatuses"][0]["state"]["terminated"]["exitCode"] for pod in early} == {UNAVAILABLE}
    key, first = declared.secret("holdfast-key-gallery"), log_of_job("Succeeded")
    assert "created buckets.photos" in first and key["AWS_SECRET_ACCESS_KEY"] not in first and "AWS_SECRET_ACCESS_KEY" not in first
    declared.upgrade(values)
    assert "Nothing to do: 8 unchanged" in declared.kubectl("logs", "job/holdfast-apply").stdout
    address = declared.address()
    s3 = s3_client(address, key)
    assert s3.put_object(Bucket="photos", Key="cat", Body=b"kelp")["VersionId"]
    with pytest.raises(ClientError, match="AccessDenied"):
        s3.put_object(Bucket="site", Key="index.html", Body=b"")
    declared.holdfast("cp", "hf://photos/cat", "hf://site/cat")

    def through_ingress(port, path, host, **headers):
        headers |= {"Host": host, "X-Forwarded-Proto": "https", "X-Forwarded-For": "192.0.2.7"}
        with HTTP.open(urllib.request.Request(f"http://{address}:{port}{path}", headers=headers), timeout=30) as answer:
            return answer.read()

    assert through_ingress(9000, "/cat", "site.s3.example.org") == b"kelp"
    token = f"Bearer {declared.secret('holdfast')['admin-token']}"
    cluster = json.loads(through_ingress(9001, "/v1/cluster", "console.example.org", Authorization=token))
    assert {member["s3"] for member in cluster["members"]} == {"https://s3.example.org"}

    declared.upgrade(values | {"buckets": {"photos": {"quota": "3TB"}}, "keys": {}})
    after = json.loads(declared.holdfast("export", "--json").stdout)
    assert after["buckets"]["photos"]["quota"] == "3TB" and after["buckets"]["big.example.org"]["quota_objects"] == 5_000_000
    assert set(after["keys"]) == {"gallery", "ann-laptop"}

    # A mistake fails the upgrade after one pod.
    assert declared.upgrade(values | {"buckets": {"photos": {"qouta": "1TB"}}}, check=False).returncode != 0
    assert "did you mean quota?" in log_of_job("Failed")


def test_one_node_with_tls_a_master_key_and_secrets_of_its_own(new_namespace):
    own = new_namespace("own")
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes".split()
    run([*new, "-subj", "/CN=authority", "-keyout", "ca.key", "-out", "ca.crt"], own.work)
    names = "subjectAltName=DNS:holdfast-client.own.svc,DNS:*.holdfast.own.svc"
    signed = ["-CA", "ca.crt", "-CAkey", "ca.key", "-addext", names, "-addext", "basicConstraints=CA:FALSE"]
    run([*new, "-subj", "/CN=holdfast", "-keyout", "tls.key", "-out", "tls.crt", *signed], own.work)
    own.add_secret("tls", {name: (own.work / name).read_text() for name in ("tls.crt", "tls.key", "ca.crt")})
    own.add_secret("master", {"master-key": secrets.token_hex(32) + "\n"})
    own.add_secret("app", {"AWS_ACCESS_KEY_ID": "my-app", "AWS_SECRET_ACCESS_KEY": secrets.token_hex(20)})
    own.shell.run(blocks_by_heading("operate/helm.md")["Secrets and TLS"][0].replace("-n storage", "-n own"))
    values = {
        "replicas": 1,
        "minReadySeconds": 0,
        "existingSecret": "holdfast-own",
        "tls": {"existingSecret": "tls"},
        "masterKey": {"existingSecret": "master"},
        "settings": {"region": "eu-1", "scrub_every_s": 2_592_000, "cache_memory": "16MiB", "presigned_v2": False},
        "buckets": {"vault": {"encryption": True, "quota_objects": 5_000_000}},
        "keys": {"my-app": {"existingSecret": "app", "rights": "all"}},
        "apply": {"tables": {"roles": {"readers": {"trust": ["key:my-app"], "rights": ["read"]}}}},
    }
    own.upgrade(values, "--wait")
    assert "readers" in own.holdfast("role", "list").stdout
    as_app = ["--access-key=my-app", f"--secret-key={own.secret('app')['AWS_SECRET_ACCESS_KEY']}"]
    own.holdfast("cp", "/licences/LICENSE", "hf://vault/text", *as_app)
    assert "Apache License" in own.holdfast("cat", "hf://vault/text").stdout
    assert "AES256" in own.holdfast("stat", "hf://vault/text").stdout
    assert "file" in next(line for line in own.holdfast("secret", "list").stdout.splitlines() if "master-key" in line)
    # The volumes of these tests lie in memory, which the node must notice.
    (warning,) = (line for line in own.kubectl("logs", "holdfast-0").stdout.splitlines() if '"level":"WARN"' in line)
    assert "/data lies in memory (tmpfs)" in warning
