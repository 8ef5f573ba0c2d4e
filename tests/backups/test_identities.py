"""Users, groups and named policies in backups and at replicas: no key gets more rights than it had."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest
from archives import Archive
from fixtures.cluster import running
from fixtures.comparison import read, refusal
from fixtures.contents import put_many
from fixtures.site import Site
from test_replica_settings import address, client, copy, create_key, policy
from test_replication import is_sent, replicate, wait_for

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]
DENIED, UNKNOWN = (403, "AccessDenied"), (403, "InvalidAccessKeyId")
CATS = policy(Effect="Allow", Action="s3:GetObject", Resource="arn:aws:s3:::photos/cat")
EVERYTHING = policy(Effect="Allow", Action="s3:*", Resource="*")


def set_policy(site: Site, name: str, text: str) -> None:
    site.rest("PUT", f"/v1/policies/{name}", {"allows": {"policy": text}})


def add_ada(site: Site) -> None:
    set_policy(site, "cats", CATS)
    site.rest("PUT", "/v1/groups/staff", {"policies": ["cats"]})
    site.rest("PUT", "/v1/users/ada", {"groups": ["staff"]})


def fill(site: Site) -> None:
    site.s3().create_bucket(Bucket="photos")
    put_many(site.s3(), "photos", ["cat", "dog"])
    add_ada(site)
    for name in ("ada", "robot"):
        create_key(site, name, user="ada")


def assert_reads_only_cats(site: Site, name: str) -> None:
    s3 = client(site, name)
    assert read(s3, "photos", "cat")
    assert refusal(s3.get_object, Bucket="photos", Key="dog") == DENIED


def cat_refusal(site: Site, name: str) -> tuple[int, str]:
    return refusal(client(site, name).get_object, Bucket="photos", Key="cat")


def names(site: Site, kind: str) -> list[str]:
    return [one["name"] for one in site.rest("GET", f"/v1/{kind}")[kind]]


def test_later_lives_are_restored_and_nothing_of_earlier_ones(site: Site, archive: Archive, new_site: Callable[..., Site]) -> None:
    fill(site)
    site.rest("PUT", "/v1/users/bob", {"policies": ["full-access"]})
    create_key(site, "of-bob", user="bob")
    site.holdfast("role", "set", "auditor", "--attach", "cats", "--trust", "user:bob", "--trust", "user:ada")
    site.holdfast("cluster", "defaults", "--admin-apis", "on")
    older = site.rest("GET", "/v1/backup/settings")["access"]
    site.rest("DELETE", "/v1/users/bob")
    site.rest("PUT", "/v1/users/bob", {"policies": ["cats"]})
    create_key(site, "bob", user="bob")
    archive.create()

    restored = new_site()
    assert "is not restored" not in archive.restore(restored)
    for kind in ("policies", "groups"):
        assert restored.rest("GET", f"/v1/{kind}") == site.rest("GET", f"/v1/{kind}")
    access = restored.rest("GET", "/v1/backup/settings")["access"]
    assert access["roles"]["auditor"]["trusts"] == ["user:ada"] and access["bucket_defaults"]["admin_apis"]
    # The older backup has the first bob, with all rights and a key.
    assert "the user bob exists here" in str(restored.rest("POST", "/v1/restore/access", {"access": older})["warnings"])
    for name in ("ada", "robot", "bob"):
        assert_reads_only_cats(restored, name)
    assert cat_refusal(restored, "of-bob") == UNKNOWN


def test_another_policy_of_the_same_name_is_not_attached(site: Site, archive: Archive, new_site: Callable[..., Site]) -> None:
    fill(site)
    archive.create()
    other = new_site()
    set_policy(other, "cats", EVERYTHING)
    said = archive.restore(other)
    for entry in ("group staff", "user ada", "key ada", "key robot"):
        assert f"the {entry} is not restored" in said
    assert names(other, "users") == [] and cat_refusal(other, "robot") == UNKNOWN

    set_policy(other, "cats", CATS)
    assert "is not restored" not in archive.restore(other)
    assert_reads_only_cats(other, "robot")


@pytest.mark.parametrize("namesake", ["tenant", "shared"])
def test_a_namesake_gets_no_key_and_is_not_adopted(site: Site, archive: Archive, new_site: Callable[..., Site], namesake: str) -> None:
    fill(site)
    archive.create()
    other = new_site()
    if namesake == "shared":
        other.rest("PUT", "/v1/users/ada", {"policies": ["full-access"]})
    create_key(other, "theirs", user="ada")
    assert "the key robot is not restored" in archive.restore(other)
    [ada] = other.rest("GET", "/v1/users/ada")["users"]
    assert (ada["kind"], ada["policies"], ada["groups"]) == (namesake, ["full-access"], [])
    assert cat_refusal(other, "robot") == UNKNOWN


def test_a_key_is_copied_only_to_a_user_with_the_same_rights(site: Site, new_site: Callable[..., Site]) -> None:
    fill(site)
    second = new_site()
    replicate(site, second, "photos")
    wait_for(site, is_sent)
    refused = site.holdfast("replication", "copy-settings", "photos", *address(second), "--key=robot", "--yes", check=False)
    assert refused.returncode and "differ at the replica" in refused.stderr
    add_ada(second)
    assert copy(site, second, "--key=ada", "--key=robot") == ["add key ada", "add key robot"]
    assert copy(site, second, "--key=ada", "--key=robot") == []
    assert_reads_only_cats(second, "robot")

    site.rest("PATCH", "/v1/users/ada", {"leave": ["staff"]})
    assert copy(site, second, "--key=ada", "--key=robot") == ["replace key ada", "replace key robot"]
    assert cat_refusal(second, "robot") == UNKNOWN


def test_release_0_3_refuses_what_it_would_misread(site: Site, binary_0_3: Path, work: Path) -> None:
    fill(site)
    directory = work.parent / "old"
    directory.mkdir()
    with running(binary_0_3, directory, 1) as cluster:
        old = Site(binary_0_3, cluster, work)
        body = json.dumps({"access": site.rest("GET", "/v1/backup/settings")["access"]}).encode()
        with old.request("POST", "/v1/restore/access", body, **{"Content-Type": "application/json"}) as answer:
            assert answer.status == 400 and b"unknown field" in answer.read()
        replicate(site, old, "photos")
        wait_for(site, is_sent)
        refused = site.holdfast("replication", "copy-settings", "photos", *address(old), "--key=robot", "--yes", check=False)
        assert refused.returncode and cat_refusal(old, "robot") == UNKNOWN
