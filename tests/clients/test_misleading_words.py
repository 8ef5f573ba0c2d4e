"""What the commands say about secrets and changes must not mislead an operator on the first day."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest
from fixtures.site import Site


@pytest.mark.cluster(nodes=1)
def test_the_secret_for_joining_has_its_own_name(site: Site) -> None:
    """After the file of --cluster-secret-file had leaked, "Replaced cluster-secret." seemed to end it, but meant another secret."""
    listed = {one["name"]: one["about"] for one in map(json.loads, site.holdfast("secret", "list", "--json").stdout.splitlines())}
    assert "not the one in --cluster-secret-file" in listed["cluster-secret"] and "join-secret" not in listed
    assert "--cluster-secret-file" in site.holdfast("secret", "list").stdout.partition("join-secret")[2]
    refused = site.holdfast("secret", "replace", "join-secret", check=False)
    assert refused.returncode != 0 and "into that file on every node" in refused.stderr
    site.holdfast("secret", "replace", "gateway-token")
    site.cluster.environment["HOLDFAST_ADMIN_TOKEN"] = site.result("secret", "replace", "admin-token")["value"]
    assert "join-secret, stays valid" in site.holdfast("secret", "replace", "cluster-secret").stderr
    assert "join-secret, stays valid" in site.result("secret", "replace", "certificates")["warning"]


@pytest.mark.soak
def test_the_join_of_a_spare_is_no_earlier_change(site: Site) -> None:
    """`cluster add` warned of an unfinished change while the members checked their copies after the spare's own join."""
    with ThreadPoolExecutor() as pool:
        joined, previews = pool.submit(site.holdfast, "dev", "add-node", "--data", site.cluster.data), []
        # Previews the change from the moment of the join until the members have settled.
        while not (previews and joined.done() and site.rest("GET", "/v1/layout/status")["progress"]["phase"] == "idle"):
            with site.request("POST", "/v1/layout/preview", b'{"add": ["node-3"]}', **{"Content-Type": "application/json"}) as answer:
                previews += [answer.read().decode()] if answer.status == 200 else []
            assert not joined.done() or joined.result()
    assert [preview for preview in previews if "earlier change" in preview] == []
