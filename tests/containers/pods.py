"""Starts rendered pods as containers, and so stands in for the kubelet and for Kubernetes' DNS.

Arguments, variables, mounts, users and names all come from the resources. The network has no way out.
"""

import base64
import json
import os
import re
import secrets
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path

from chart import NAMESPACE


def docker(*arguments, check=True):
    done = subprocess.run(["docker", *map(str, arguments)], capture_output=True, text=True, timeout=180)
    assert not check or done.returncode == 0, f"docker {arguments}: {done.stdout}{done.stderr}"
    return done


class Pods:
    def __init__(self, work, network):
        self.work, self.network = work, network
        self.resources = {}
        self.started = set()

    def apply(self, resources):
        """Keeps the Secrets that exist, as the chart's `lookup` does on a real cluster."""
        self.resources = resources | {key: resource for key, resource in self.resources.items() if key[0] == "Secret"}

    def add_secret(self, name, data):
        self.resources["Secret", name] = {"data": {key: base64.b64encode(text.encode()) for key, text in data.items()}}

    def secret(self, name):
        return {key: base64.b64decode(value).decode() for key, value in self.resources["Secret", name]["data"].items()}

    def container(self, pod):
        return f"{self.network}-{pod}"

    def start_node(self, ordinal, zone=""):
        spec = self.resources["StatefulSet", "holdfast"]["spec"]
        pod, labels = f"holdfast-{ordinal}", spec["template"]["metadata"]["labels"].items()
        services = [name for (kind, name), one in self.resources.items() if kind == "Service" and one["spec"]["selector"].items() <= labels]
        aliases = [f"--network-alias={name}.{NAMESPACE}.svc" for name in [f"{pod}.{spec['serviceName']}", *services]]
        fields = {"metadata.name": pod, "spec.nodeName": f"machine-{ordinal}", "metadata.labels['topology.kubernetes.io/zone']": zone}
        self.started.add(pod)
        docker("run", "--detach", f"--name={self.container(pod)}", *aliases, *self.arguments(pod, spec["template"]["spec"], fields))

    def remove_with_volume(self, pod):
        docker("rm", "--force", "--volumes", self.container(pod), check=False)

    def run_job(self):
        spec = self.resources["Job", "holdfast-apply"]["spec"]["template"]["spec"]
        done = docker("run", "--rm", *self.arguments("apply", spec, {}), check=False)
        print(done.stdout, done.stderr)
        return done

    def exec(self, pod, *arguments, check=True):
        return docker("exec", self.container(pod), "/holdfast", *arguments, check=check)

    def members(self, pod):
        lines = self.exec(pod, "cluster", "members", "--json", check=False).stdout.splitlines()
        return {member["name"]: member for member in map(json.loads, lines)}

    def log(self, pod):
        return docker("logs", self.container(pod), check=False).stderr

    def address(self, pod):
        return docker("inspect", "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", self.container(pod)).stdout.strip()

    def arguments(self, pod, spec, fields):
        (container,), security = spec["containers"], spec["securityContext"]
        assert container["securityContext"]["readOnlyRootFilesystem"]
        flags = [f"--network={self.network}", f"--hostname={pod}", "--read-only", "--cap-drop=ALL", "--pull=never", "--no-healthcheck"]
        # The engine would pass unknown names on to the machine's resolver.
        flags.append("--dns=127.0.0.1")
        # The files keep the group of this process, which thus takes the place of fsGroup.
        flags += [f"--user={security['runAsUser']}:{security['runAsGroup']}", f"--group-add={os.getgid()}"]
        flags += [f"--env={name}={value}" for name, value in self.environment(container, fields).items()]
        volumes = {volume["name"]: volume for volume in spec["volumes"]}
        for mount in container["volumeMounts"]:
            if mount["name"].startswith("data") and mount["mountPath"] != "/data":
                # Each disk of a pod must be a file system of its own.
                flags.append(f"--tmpfs={mount['mountPath']}:size=1g,uid={security['runAsUser']}")
                continue
            source = "" if mount["name"] == "data" else f"{self.directory_of(volumes[mount['name']])}:"
            flags.append(f"--volume={source}{mount['mountPath']}{':ro' if mount.get('readOnly') else ''}")
        return [*flags, container["image"], *container["args"]]

    def environment(self, container, fields):
        variables = {}
        for source in container.get("envFrom", []):
            variables |= self.resources["ConfigMap", source["configMapRef"]["name"]]["data"]
        for entry in container["env"]:
            match entry:
                case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                    variables[entry["name"]] = fields[path]
                case {"valueFrom": {"secretKeyRef": {"name": name, "key": key}}}:
                    variables[entry["name"]] = self.secret(name)[key]
                case _:
                    variables[entry["name"]] = re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], entry["value"])
        return variables

    def directory_of(self, volume):
        if secret := volume.get("secret"):
            files, mode = {item["path"]: self.secret(secret["secretName"])[item["key"]] for item in secret["items"]}, secret["defaultMode"]
        else:
            files, mode = self.resources["ConfigMap", volume["configMap"]["name"]]["data"], 0o644
        directory = Path(tempfile.mkdtemp(dir=self.work))
        directory.chmod(0o755)
        for name, text in files.items():
            (directory / name).write_text(text)
            (directory / name).chmod(mode)
        return directory


@contextmanager
def running(work):
    pods = Pods(work, f"holdfast-chart-{secrets.token_hex(4)}")
    docker("network", "create", "--internal", pods.network)
    try:
        yield pods
    finally:
        for pod in sorted(pods.started):
            print(f"---- {pod}:\n{pods.log(pod)[-3000:]}")
            pods.remove_with_volume(pod)
        docker("network", "rm", pods.network)
