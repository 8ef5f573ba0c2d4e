"""What an operator does in one namespace: run Helm, kubectl and the manual's commands, and wait for a green status."""

import base64
import json
import shutil
import subprocess
from contextlib import contextmanager

import yaml
from containers.chart import CHART
from fixtures.manual import Shell
from fixtures.programs import ROOT
from kubelets import REGISTRY, wait_while

VERSION, OLD_VERSION = yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"], "0.5.0"


class Namespace:
    def __init__(self, kubernetes, name, work):
        self.kubernetes, self.name, self.work = kubernetes, name, work
        self.shell = Shell(work, kubernetes.environment | {"REGISTRY": REGISTRY})

    def kubectl(self, *arguments, **options):
        return self.kubernetes.kubectl(f"--namespace={self.name}", *arguments, **options)

    def get(self, *what):
        return json.loads(self.kubectl("get", *what, "--output=json").stdout)

    def secret(self, name):
        return {key: base64.b64decode(value).decode() for key, value in self.get("secret", name)["data"].items()}

    def add_secret(self, name, data):
        self.kubectl("create", "secret", "generic", name, *(f"--from-literal={key}={value}" for key, value in data.items()))

    def address(self, service="holdfast-client"):
        return self.get("service", service)["spec"]["clusterIP"]

    def helm(self, *arguments, values=None, check=True):
        command = ["helm", *arguments, f"--namespace={self.name}"]
        if values is not None:
            (self.work / "values.json").write_text(json.dumps({"image": {"repository": f"{REGISTRY}/holdfast"}} | values))
            command.append("--values=values.json")
        done = subprocess.run(command, cwd=self.work, env=self.kubernetes.environment, capture_output=True, text=True)
        print(*command, done.stdout, done.stderr)
        assert not check or done.returncode == 0, done.stderr
        return done

    def upgrade(self, values, *flags, check=True):
        """Also installs."""
        return self.helm("upgrade", "--install", "holdfast", "deploy/helm/holdfast", "--timeout=10m", *flags, values=values, check=check)

    def holdfast(self, *arguments, pod="holdfast-0", check=True):
        return self.kubectl("exec", pod, "--", "/holdfast", *arguments, check=check)

    def members(self, pod="holdfast-0"):
        lines = self.holdfast("cluster", "members", "--json", pod=pod, check=False).stdout.splitlines()
        return {member["name"]: member for member in map(json.loads, lines)}

    def pods(self):
        """Those of the nodes, by name."""
        pods = self.get("pods", "--selector=statefulset.kubernetes.io/pod-name")["items"]
        return {pod["metadata"]["name"]: pod for pod in pods}

    def wait_for_members(self, *names, pod="holdfast-0"):
        """Gossip's `state` can be `up` before DNS has a new pod's address, but the field `up` also needs a connection."""
        wait_while(lambda: set(names) - {name for name, member in self.members(pod).items() if member["up"]})

    def change_members(self, *change, pod="holdfast-0"):
        self.holdfast("cluster", *change, "--yes", pod=pod)

    def wait_until_green(self, count):
        """So many pods are ready, each has a green status, and no container has ended by itself."""

        def obstacles():
            pods = self.pods()
            states = {name: pod["status"].get("containerStatuses", [{}])[0] for name, pod in pods.items()}
            assert not any(state.get("restartCount") for state in states.values()), states
            ready = [name for name, pod in pods.items() if states[name].get("ready") and "deletionTimestamp" not in pod["metadata"]]
            if not len(ready) == len(pods) == count:
                return f"of {list(pods)}, {ready} are ready"
            for name in pods:
                done = self.holdfast("cluster", "status", "--json", pod=name, check=False)
                if done.returncode != 0 or any(finding["level"] != "good" for finding in json.loads(done.stdout)["findings"]):
                    return f"{name}: {done.stdout}{done.stderr}"
            return None

        wait_while(obstacles)


@contextmanager
def in_namespace(kubernetes, name, work):
    """The namespace admits only pods of the level `restricted`. The directory gets a copy of `deploy`."""
    shutil.copytree(ROOT / "deploy", work / "deploy")
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    kubernetes.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}})
    kubernetes.add_volumes(4)
    namespace = Namespace(kubernetes, name, work)
    try:
        yield namespace
    finally:
        (work / "state.txt").write_text(namespace.kubectl("get", "pods,pvc,jobs,events", "--output=wide").stdout)
        for pod in namespace.kubectl("get", "pods", "--output=name").stdout.split():
            (work / f"{pod.removeprefix('pod/')}.log").write_text(namespace.kubectl("logs", "--all-containers", pod, check=False).stdout)
        namespace.kubectl("delete", "statefulsets,cronjobs,jobs", "--all", "--wait=false")
