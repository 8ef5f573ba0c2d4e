"""The chart renders what Kubernetes' schemas accept, and refuses values that would give a broken cluster."""

import json
import re

import kubernetes_validate
import pytest
import yaml
from chart import CHART, HELM, example, helm, render
from fixtures.programs import ROOT

pytestmark = pytest.mark.soak
KUBERNETES_VERSIONS = ["1.32", "1.35"]
HELM_3 = "kubernetes-helm=3.14.4"
INGRESS = {"trustedProxies": ["10.42.0.0/16"], "ingress": {"s3": {"host": "s3.example.org"}}}
VALUES = {
    "defaults": {},
    "manual": example(),
    "one node": {"replicas": 1, "podDisruptionBudget": {"enabled": False}, "podAntiAffinity": "preferred", "resources": None},
    "s3 only": {"service": {"type": "LoadBalancer", "annotations": {"a": "b"}, "s3Only": True}},
    "gitops": {"existingSecret": "mine", "found": False, "keys": {"app": {"existingSecret": "app", "rights": "all"}}},
    "everything": example() | {
        "image": {"repository": "registry.example.org:5000/holdfast", "tag": "1", "pullSecrets": [{"name": "login"}]},
        "fullnameOverride": "n" * 52,
        "tls": {"existingSecret": "tls"},
        "masterKey": {"existingSecret": "master"},
        "persistence": {"disks": 12, "size": "2Ti", "storageClass": "local"},
        "settings": {"bind": "::", "scrub_every_s": 2_592_000, "presigned_v2": False, "website_domains": ["a.example", "b.example"]},
        "service": {"type": "LoadBalancer", "annotations": {"a": "true"}},
        "serviceMonitor": {"enabled": True, "withAdminToken": True, "labels": {"release": "prometheus"}},
        "nodeSelector": {"disks": "1"},
        "tolerations": [{"key": "storage", "operator": "Exists"}],
        "nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [{"matchExpressions": []}]}},
        "priorityClassName": "high",
        "podSecurityContext": {"runAsUser": None, "runAsGroup": None, "fsGroup": None},
        "podLabels": {"team": "a"},
        "podAnnotations": {"a": "b: c"},
        "statefulSetAnnotations": {"a": "1"},
        "extraEnv": [{"name": "SSL_CERT_FILE", "value": "/authorities/all.pem"}],
        "extraVolumes": [{"name": "authorities", "configMap": {"name": "authorities"}}],
        "extraVolumeMounts": [{"name": "authorities", "mountPath": "/authorities"}],
        "apply": {"tables": {"users": {"ann": {"quota": "1TB"}}}, "env": [{"name": "TOKEN", "value": "t"}]},
    },
}


def node_environment(resources):
    (stateful,) = (resource for (kind, _), resource in resources.items() if kind == "StatefulSet")
    return {entry["name"]: entry.get("value") for entry in stateful["spec"]["template"]["spec"]["containers"][0]["env"]}


@pytest.mark.parametrize("package", [HELM, HELM_3])
@pytest.mark.parametrize("name", VALUES)
def test_the_resources_fit_the_schemas(work, name, package):
    linted = helm(work, "lint", "--strict", CHART, values=VALUES[name], package=package)
    assert linted.returncode == 0, linted.stdout
    resources = render(work, VALUES[name], package)
    for (_, resource_name), resource in resources.items():
        assert len(resource_name) <= 63 or resource["kind"] == "Secret"
        # Kubernetes has no schemas for the resources of the Prometheus Operator.
        if not resource["apiVersion"].startswith("monitoring.coreos.com"):
            for version in KUBERNETES_VERSIONS:
                kubernetes_validate.validate(resource, version, strict=True)
    assert not any("e+" in (value or "") for value in node_environment(resources).values())


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ({"image": {}}, "image.repository is not set"),
        ({"image": {"repository": "holdfast:0.3.0"}}, "/image/repository"),
        ({"replica": 5}, "'replica' not allowed"),
        ({"replicas": 0}, "/replicas"),
        ({"replicas": 256}, "/replicas"),
        ({"persistence": {"size": "100GB"}}, "/persistence/size"),
        ({"replicas": 22, "persistence": {"disks": 12}}, "at most 255"),
        ({"settings": {"regoin": "eu"}}, "'regoin' not allowed"),
        ({"settings": {"admin_token": "in the values"}}, "'admin_token' not allowed"),
        ({"buckets": {"Photos": {}}}, "Photos"),
        ({"keys": {"app": {"secret": "in the values"}}}, "secret"),
        ({"fullnameOverride": "n" * 53}, "at most 52"),
        ({"ingress": INGRESS["ingress"]}, "needs trustedProxies"),
        (INGRESS | {"ingress": {"s3": {"host": "https://s3.example.org"}}}, "/ingress/s3/host"),
        (INGRESS | {"ingress": {"s3": {"host": "a.example"}, "console": {"host": "a.example"}}}, "must differ"),
        (INGRESS | {"ingress": {"https": False, "console": {"host": "a.example"}}}, "nobody could sign in"),
        ({"ingress": {"s3": {"bucketHosts": True}}}, "needs ingress.s3.host"),
        ({"service": {"externalTrafficPolicy": "Local"}}, "needs service.type"),
        ({"service": {"type": "NodePort", "externalTrafficPolicy": "local"}}, "/service/externalTrafficPolicy"),
        ({"service": {"type": "NodePort", "loadBalancerSourceRanges": ["192.0.2.0/24"]}}, "would keep nobody out"),
        ({"service": {"type": "LoadBalancer", "loadBalancerSourceRanges": ["192.0.2.7"]}}, "/service/loadBalancerSourceRanges"),
        ({"serviceMonitor": {"withAdminToken": True}}, "would ignore the token"),
        ({"existingSecret": "mine", "keys": {"app": {}}}, "keys.app.existingSecret"),
    ],
)
def test_bad_values_are_refused_by_name(work, values, named):
    done = helm(work, "template", CHART, values=values)
    assert done.returncode != 0 and named in done.stderr, done.stderr


def test_s3_can_be_published_alone(work):
    def published(values):
        services = [one for one in render(work, values).values() if one.get("spec", {}).get("type") == "LoadBalancer"]
        return [[port["name"] for port in service["spec"]["ports"]] for service in services]

    assert published({"service": {"type": "LoadBalancer"}}) == [["s3", "rest"]]
    assert published(VALUES["s3 only"]) == [["s3"]]
    internal = ("Service", "holdfast-client")
    assert render(work, VALUES["s3 only"])[internal] == render(work, {})[internal]


@pytest.mark.parametrize("s3_only", [False, True])
def test_a_load_balancer_keeps_and_limits_the_addresses_of_clients(work, s3_only):
    """The schema forbade both fields, so outside clients arrived with an address of the pod network, which `trustedProxies` covered."""
    exposure = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "loadBalancerSourceRanges": ["192.0.2.0/24", "2001:db8::/32"]}
    resources = render(work, {"service": exposure | {"s3Only": s3_only}})
    assert exposure.items() <= resources["Service", "holdfast-s3" if s3_only else "holdfast-client"]["spec"].items()
    assert sum("externalTrafficPolicy" in resource.get("spec", {}) for resource in resources.values()) == 1


@pytest.mark.parametrize(
    ("values", "warnings"),
    [
        (INGRESS, []),
        (INGRESS | {"service": {"type": "LoadBalancer", "externalTrafficPolicy": "Local"}}, []),
        ({"service": {"type": "LoadBalancer"}}, ["aws:SourceIp"]),
        (INGRESS | {"service": {"type": "LoadBalancer"}}, ["aws:SourceIp", "TRUSTED PROXY"]),
        (INGRESS | {"service": {"type": "NodePort", "externalTrafficPolicy": "Cluster"}}, ["aws:SourceIp", "TRUSTED PROXY"]),
    ],
)
def test_the_notes_warn_of_replaced_addresses(work, values, warnings):
    done = helm(work, "install", "holdfast", CHART, "--dry-run=client", values=values)
    assert done.returncode == 0, done.stderr
    assert re.findall("aws:SourceIp|TRUSTED PROXY", done.stdout.partition("NOTES:")[2]) == warnings


@pytest.mark.parametrize("package", [HELM, HELM_3])
def test_a_null_limit_reaches_apply_which_refuses_it(work, package):
    limited = {"app": {"rights": ["read"], "buckets": None}}
    resources = render(work, {"keys": limited, "apply": {"tables": {"roles": limited}}}, package)
    declared = json.loads(resources["ConfigMap", "holdfast-declared"]["data"]["declared.json"])
    assert declared["keys"]["app"]["buckets"] is None and declared["roles"] == limited


def test_with_existing_secrets_each_run_renders_the_same(work):
    resources = render(work, VALUES["gitops"])
    assert resources == render(work, VALUES["gitops"])
    assert "Secret" not in {kind for kind, _ in resources}


def test_the_number_of_nodes_is_not_in_the_pods_template(work):
    """Otherwise adding a node would restart all others."""
    first, later = (render(work, values)["StatefulSet", "holdfast"] for values in ({}, {"replicas": 5, "found": False}))
    assert first["spec"]["template"] == later["spec"]["template"]


def test_alerts_and_dashboard_are_those_of_deploy(work):
    resources = render(work, example())
    assert resources["PrometheusRule", "holdfast"]["spec"] == yaml.safe_load((ROOT / "deploy/alerts.yaml").read_text())
    assert resources["ConfigMap", "holdfast-dashboard"]["data"]["holdfast.json"] == (ROOT / "deploy/grafana/holdfast.json").read_text()


def test_selectors_find_the_nodes_and_nothing_else(work):
    resources = render(work, example())
    owners = [("StatefulSet", "holdfast"), ("Job", "holdfast-apply")]
    node, job = (resources[owner]["spec"]["template"]["metadata"]["labels"] for owner in owners)
    services = {name: resource for (kind, name), resource in resources.items() if kind == "Service"}
    selectors = [service["spec"]["selector"] for service in services.values()]
    for selector in [*selectors, resources["PodDisruptionBudget", "holdfast"]["spec"]["selector"]["matchLabels"]]:
        assert selector.items() <= node.items() and not selector.items() <= job.items()
    monitor = resources["ServiceMonitor", "holdfast"]["spec"]
    (scraped,) = (one for one in services.values() if monitor["selector"]["matchLabels"].items() <= one["metadata"]["labels"].items())
    assert scraped["spec"]["publishNotReadyAddresses"]
    assert {endpoint["port"] for endpoint in monitor["endpoints"]} <= {port["name"] for port in scraped["spec"]["ports"]}


def test_the_schema_offers_only_settings_that_exist():
    offered = json.loads((CHART / "values.schema.json").read_text())["properties"]["settings"]["properties"]
    known = set(re.findall(r"`(HOLDFAST_\w+)` \| `(\w+)`", (ROOT / "docs/reference/settings.md").read_text()))
    assert {(f"HOLDFAST_{key.upper()}", key) for key in offered} <= known
