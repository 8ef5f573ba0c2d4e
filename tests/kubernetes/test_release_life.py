"""One release of the chart goes through all that docs/operate/helm.md describes, from the last release on, while an application uses it."""

import shutil
from datetime import datetime
from itertools import pairwise

import pytest
import yaml
from application import Application, s3_client
from containers.chart import example
from fixtures.manual import blocks_by_heading
from fixtures.programs import ROOT
from fixtures.stores import run
from kubelets import ZONES
from namespace import OLD_VERSION, VERSION

pytestmark = [pytest.mark.soak, pytest.mark.heavy, pytest.mark.alone, pytest.mark.timeout(2400)]
OLD_COMMIT = "a958bf4"
MANUAL = blocks_by_heading("operate/helm.md")
# CoreDNS may answer with a pod's old address for this long.
DNS_CACHE_S = 30


def install_as_printed(storage, values):
    """Returns what Helm has said. The line before would push the image, and the line after would not wait for a green status."""
    (storage.work / "my-values.yaml").write_text(yaml.safe_dump(values))
    return storage.shell.run("\n".join(MANUAL["Install"][0].splitlines()[1:-1]))


def install_the_old_release(storage, values):
    deploy = storage.work / "deploy"
    shutil.rmtree(deploy)
    # Under sudo, the checkout belongs to another user.
    run(["git", "-c", f"safe.directory={ROOT}", "archive", "--output", storage.work / "old.tar", OLD_COMMIT, "deploy"], ROOT)
    run(["tar", "-xf", "old.tar"], storage.work)
    assert "cluster add" not in install_as_printed(storage, values)
    shutil.rmtree(deploy)
    shutil.copytree(ROOT / "deploy", deploy)
    storage.wait_until_green(3)
    assert versions(storage) == {OLD_VERSION}


def versions(storage):
    return {storage.holdfast("--version", pod=pod).stdout.split()[1] for pod in storage.pods()}


def pod_ids(storage):
    return {pod["metadata"]["uid"] for pod in storage.pods().values()}


def pauses_of_the_rollout(storage):
    """The seconds from the start of each new pod until Kubernetes told the next one to stop."""
    stops = storage.get("events", "--field-selector=reason=Killing")["items"]
    stopped = {event["involvedObject"]["name"]: datetime.fromisoformat(event["firstTimestamp"]) for event in stops}
    states = {name: pod["status"]["containerStatuses"][0]["state"] for name, pod in storage.pods().items()}
    started = {name: datetime.fromisoformat(state["running"]["startedAt"]) for name, state in states.items()}
    return [(stopped[then] - started[first]).total_seconds() for first, then in pairwise(sorted(started, reverse=True))]


def test_a_release_is_upgraded_repaired_resized_and_installed_again(new_namespace):
    storage = new_namespace("storage")
    values = {name: example()[name] for name in ("buckets", "keys")}
    install_the_old_release(storage, values)
    secrets = {name: storage.secret(name) for name in ("holdfast", "holdfast-key-gallery")}
    assert len(set(secrets["holdfast"].values())) == 4
    application = Application(s3_client(storage.address(), secrets["holdfast-key-gallery"]))
    machines = {name: pod["spec"]["nodeName"] for name, pod in storage.pods().items()}
    assert {name: member["zone"] for name, member in storage.members().items()} == {name: ZONES[on] for name, on in machines.items()}

    values["found"] = False
    with application.undisturbed():
        storage.upgrade(values, "--wait")
        storage.wait_until_green(3)
    assert versions(storage) == {VERSION}
    assert min(pauses_of_the_rollout(storage)) >= DNS_CACHE_S

    with application.undisturbed():
        storage.kubectl("delete", "pod", "holdfast-1")
        storage.wait_until_green(3)

    # The first pod is the hard case, because it has founded the cluster.
    with application.undisturbed():
        storage.kubectl("delete", "pvc/data-holdfast-0", "pod/holdfast-0")
        storage.wait_for_members("holdfast-0-2", pod="holdfast-1")
        storage.change_members("replace", "holdfast-0", "holdfast-0-2", pod="holdfast-1")
        storage.wait_until_green(3)

    before, values["replicas"] = pod_ids(storage), 5
    with application.undisturbed():
        notes = storage.upgrade(values, "--wait").stdout
        assert "cluster add holdfast-3 holdfast-4\n" in notes
        storage.wait_for_members("holdfast-3", "holdfast-4")
        storage.change_members("add", "holdfast-3", "holdfast-4")
        storage.wait_until_green(5)
    assert before < pod_ids(storage)
    assert [member["role"] for member in storage.members().values()] == ["serving"] * 5

    values["replicas"] = 4
    assert "`holdfast cluster drain holdfast-4`" in storage.upgrade(values, check=False).stderr
    values["drainedTo"] = 4
    with application.undisturbed():
        storage.change_members("drain", "holdfast-4")
        storage.upgrade(values, "--wait")
        storage.kubectl("delete", "pvc", "data-holdfast-4")
        storage.wait_until_green(4)
    assert "drainedTo=3" in storage.upgrade(values | {"replicas": 3}, check=False).stderr

    # All pods come back with new addresses, and so does the service.
    storage.helm("uninstall", "holdfast")
    storage.kubectl("wait", "--for=delete", "--timeout=5m", "pods", "--selector=app.kubernetes.io/component=node")
    install_as_printed(storage, values)
    storage.wait_until_green(4)
    assert {name: storage.secret(name) for name in secrets} == secrets
    application.s3 = s3_client(storage.address(), secrets["holdfast-key-gallery"])
    application.put()
    application.read_back()
