"""What lies in `deploy/` is what its readers understand: Kubernetes' own schemas, systemd's own parser, and what hangs together.

The schemas come with the package `kubernetes-validate`; nothing is downloaded and no cluster is asked.
"""

import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import kubernetes_validate
import yaml

ROOT = Path(__file__).resolve().parents[2]
DEPLOY = ROOT / "deploy"
# The oldest that its makers still mended when this was written, and the newest of the package.
VERSIONS = ["1.32", "1.35"]


def said(what):
    print(f"     ok      {what}", flush=True)


def manifests():
    documents = []
    for path in [*sorted((DEPLOY / "kubernetes").glob("*.yaml")), DEPLOY / "backup/cronjob.yaml"]:
        if path.name != "kustomization.yaml":
            documents += [(path.name, document) for document in yaml.safe_load_all(path.read_text()) if document]
    return documents


def of_kind(kind):
    found = [document for _, document in manifests() if document["kind"] == kind]
    assert found, f"there is no {kind}"
    return found


def test_schemas():
    for version in VERSIONS:
        for name, document in manifests():
            try:
                kubernetes_validate.validate(document, version, strict=True)
            except kubernetes_validate.ValidationError as error:
                raise AssertionError(f"{name} ({document['kind']}) for Kubernetes {version}: {error.message}") from error
    listed = yaml.safe_load((DEPLOY / "kubernetes" / "kustomization.yaml").read_text())["resources"]
    assert sorted(listed) == sorted({name for name, _ in manifests()} - {"cronjob.yaml"}), listed
    said(f"{len(manifests())} manifests fit the schemas of Kubernetes {' and '.join(VERSIONS)}")


def test_schemas_see_a_mistake():
    _, document = next(found for found in manifests() if found[1]["kind"] == "StatefulSet")
    document["spec"]["podManagementPolicy"] = ["Parallel"]
    document["spec"]["replica"] = 5
    try:
        kubernetes_validate.validate(document, VERSIONS[-1], strict=True)
    except kubernetes_validate.ValidationError:
        return
    raise AssertionError("a misspelt manifest passed")


def test_pods_find_each_other():
    """What one document says of another: names of services, ports, labels, the number of nodes."""
    (stateful,), services = of_kind("StatefulSet"), {service["metadata"]["name"]: service for service in of_kind("Service")}
    spec, pod = stateful["spec"], stateful["spec"]["template"]
    labels = pod["metadata"]["labels"]
    headless = services[spec["serviceName"]]
    assert headless["spec"]["clusterIP"] == "None" and headless["spec"]["publishNotReadyAddresses"] is True
    for service in services.values():
        assert service["spec"]["selector"].items() <= labels.items(), service["metadata"]["name"]
    assert spec["selector"]["matchLabels"].items() <= labels.items()
    # Nodes wait for each other before they are ready: one after the other they would wait for ever.
    assert spec["podManagementPolicy"] == "Parallel"
    (node,) = pod["spec"]["containers"]
    environment = {entry["name"]: entry.get("value") for entry in node["env"]}
    words = node["args"]
    assert words[words.index("--cluster-of") + 1] == str(spec["replicas"])
    first = words[words.index("--join") + 1].split(",")[0]
    advertised = environment["HOLDFAST_ADVERTISE"].replace("$(POD_NAME)", f"{stateful['metadata']['name']}-0")
    assert first == f"{advertised}:9002", f"no pod would found: {first} is not {advertised}:9002"
    (budget,) = of_kind("PodDisruptionBudget")
    assert budget["spec"]["maxUnavailable"] == 1
    secret = pod["spec"]["volumes"][0]["secret"]
    made = re.search(r"kubectl create secret generic (\S+) --from-file=([^=]+)=", (ROOT / "docs/operate/containers.md").read_text())
    assert made and made.groups() == (secret["secretName"], secret["items"][0]["key"]), "people are told to make another secret"
    ports = {port["name"]: port["containerPort"] for port in node["ports"]}
    for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
        assert node[probe]["httpGet"]["port"] in ports, probe
    for service in services.values():
        assert all(port["targetPort"] in ports for port in service["spec"]["ports"])
    security = {**pod["spec"]["securityContext"], **node["securityContext"]}
    assert security["runAsNonRoot"] and security["readOnlyRootFilesystem"] and security["capabilities"] == {"drop": ["ALL"]}
    said("pods, services, secret and budget name each other as they should")


def test_the_backup_finds_the_cluster_and_its_secret():
    """tests/backups/test_schedules.py runs its commands."""
    (job,) = of_kind("CronJob")
    pod = job["spec"]["jobTemplate"]["spec"]["template"]
    services = {service["metadata"]["name"]: service["spec"] for service in of_kind("Service")}
    assert not any(service["selector"].items() <= pod["metadata"]["labels"].items() for service in services.values())
    page = (ROOT / "docs/operate/archives.md").read_text()
    (name,), keys = re.findall(r"kubectl create secret generic (\S+)", page), re.findall(r"--from-file=([\w-]+)", page)
    secret = pod["spec"]["volumes"][0]["secret"]
    for container in pod["spec"]["initContainers"] + pod["spec"]["containers"]:
        used = [(secret["secretName"], item["key"]) for item in secret["items"]]
        used += [tuple(entry["valueFrom"]["secretKeyRef"].values()) for entry in container["env"] if "valueFrom" in entry]
        assert sorted(used) == sorted((name, key) for key in keys), "people are told to make another secret"
        (url,) = [entry["value"] for entry in container["env"] if entry["name"] == "HOLDFAST_REST_ENDPOINT"]
        host, port = url.removeprefix("http://").split(":")
        assert any((one["name"], one["port"]) == ("rest", int(port)) for one in services[host]["ports"])
    said("the backup names the cluster's service and the secret of the manual, and no service selects its pod")


def test_supervisors_allow_for_the_shutdown() -> None:
    """After the delay, requests may take 20 s and the last sync 15 s."""
    pod = of_kind("StatefulSet")[0]["spec"]["template"]["spec"]
    (node,) = pod["containers"]
    (delay_s,) = [int(entry["value"]) for entry in node["env"] if entry["name"] == "HOLDFAST_SHUTDOWN_DELAY_S"]
    assert node["readinessProbe"]["periodSeconds"] * node["readinessProbe"]["failureThreshold"] < delay_s
    assert pod["terminationGracePeriodSeconds"] > delay_s + 35
    (default_s,) = re.findall(r"`shutdown_delay_s` \| (\d+)", (ROOT / "docs/reference/settings.md").read_text())
    (unit_s,) = re.findall(r"TimeoutStopSec=(\d+)", (DEPLOY / "holdfast.service").read_text())
    assert int(unit_s) > int(default_s) + 35
    said("Kubernetes and systemd give a node the time to stop")


def test_no_secret_is_shipped():
    """It would be everybody's, and applying the manifests again would replace the operator's own."""
    assert "Secret" not in {document["kind"] for _, document in manifests()}
    said("no secret is among the manifests")


def test_units():
    units = [DEPLOY / "holdfast.service", DEPLOY / "backup/holdfast-backup.service", DEPLOY / "backup/holdfast-backup.timer"]
    node, backup, _ = (unit.read_text().splitlines() for unit in units)
    assert {"Type=notify", "RestartPreventExitStatus=2 5"} <= set(node)
    assert "OOMPolicy=continue" in node, "systemd would stop all disks when the kernel kills one worker"
    hardening = node[node.index("NoNewPrivileges=yes") : node.index("[Install]") - 1]
    assert set(hardening) <= set(backup), "the backup is less confined than a node"
    if shutil.which("systemd-analyze") is None:
        print("     skipped systemd-analyze is not here: the units were not looked at", flush=True)
        return
    with tempfile.TemporaryDirectory() as directory:
        copies = [Path(directory, unit.name) for unit in units]
        for unit, copy in zip(units, copies):
            # The binary need not be installed where this runs.
            copy.write_text(unit.read_text().replace("/usr/local/bin/holdfast", "/bin/true"))
        done = subprocess.run(["systemd-analyze", "verify", "--man=no", *copies], capture_output=True, text=True, timeout=60)
    ours = [line for line in done.stderr.splitlines() if "holdfast" in line]
    assert done.returncode == 0 and not ours, done.stderr
    said("systemd understands the units")


for name, test in list(globals().items()):
    if name.startswith("test_"):
        test()
