"""Runs the chart's Job with its rendered arguments, variables and files against a dev cluster. It needs no image."""

import json

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from chart import example, render
from pods import Pods

pytestmark = pytest.mark.soak


def run_job(site, pods):
    """Only the cluster's address and the directories of the mounts differ from the pod's."""
    spec = pods.resources["Job", "holdfast-apply"]["spec"]["template"]["spec"]
    (container,), volumes = spec["containers"], {volume["name"]: volume for volume in spec["volumes"]}
    mounts = {mount["mountPath"]: pods.directory_of(volumes[mount["name"]]) for mount in container["volumeMounts"]}

    def local(text):
        directory, _, name = text.rpartition("/")
        return str(mounts[directory] / name) if directory in mounts else text

    environment = dict.fromkeys(site.cluster.environment, "")
    environment |= {name: local(value) for name, value in pods.environment(container, {}).items()}
    environment["HOLDFAST_REST_ENDPOINT"] = site.cluster.rest_endpoints[0]
    return site.holdfast(*map(local, container["args"]), check=False, **environment)


def test_the_job_applies_the_values_once_and_then_changes_nothing(site, work):
    values = example()
    values["buckets"] |= {"big.example.org": {"quota_objects": 5_000_000, "expire": "30d"}, "plain": {}}
    values["keys"] |= {"ann-laptop": {"user": "ann", "rights": "all"}}
    values["apply"] = {"tables": {"users": {"ann": {"quota": "1TB"}}, "audit": {"bucket": "plain"}}}
    pods = Pods(work, network="")
    pods.add_secret("holdfast", {"admin-token": site.cluster.environment["HOLDFAST_ADMIN_TOKEN"]})
    pods.apply(render(work, values))

    first, second = run_job(site, pods), run_job(site, pods)
    assert (first.returncode, second.returncode) == (0, 0)
    assert "created buckets.photos" in first.stdout and "Nothing to do: 8 unchanged" in second.stdout
    key = pods.secret("holdfast-key-gallery")
    assert key["AWS_SECRET_ACCESS_KEY"] not in first.stdout + first.stderr and "AWS_SECRET_ACCESS_KEY" not in first.stdout
    credentials = {name.lower(): key[name] for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")}
    s3 = boto3.client("s3", key["AWS_REGION"], endpoint_url=site.cluster.s3_endpoints[0], config=Config(proxies={}), **credentials)
    assert s3.put_object(Bucket="photos", Key="cat", Body=b"kelp")["VersionId"]
    with pytest.raises(ClientError, match="AccessDenied"):
        s3.put_object(Bucket="site", Key="index.html", Body=b"")

    pods.apply(render(work, values | {"buckets": {"photos": {"quota": "3TB"}}, "keys": {}}))
    assert run_job(site, pods).returncode == 0
    after = json.loads(site.holdfast("export", "--json").stdout)
    assert after["buckets"]["photos"]["quota"] == "3TB" and after["buckets"]["big.example.org"]["quota_objects"] == 5_000_000
    assert set(after["keys"]) == {"gallery", "ann-laptop"}

    pods.apply(render(work, values | {"buckets": {"photos": {"qouta": "1TB"}}}))
    (rule,) = pods.resources["Job", "holdfast-apply"]["spec"]["podFailurePolicy"]["rules"]
    mistaken = run_job(site, pods)
    assert mistaken.returncode in rule["onExitCodes"]["values"] and "did you mean quota?" in mistaken.stderr
