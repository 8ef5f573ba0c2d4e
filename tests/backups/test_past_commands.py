"""The commands that compare before they change a bucket, with a key that sees the past."""

import pytest
from past import BUCKET, SHORT_DAYS, environment_of, key_at, moment, versioned_bucket

NOT_FOUND, DENIED = 3, 5


@pytest.mark.cluster(nodes=1, settings=SHORT_DAYS)
def test_no_command_takes_the_past_for_the_present(site):
    """`sync --delete` back into the bucket said "2 were the same" and ended with 0, and the bucket stayed wrecked."""
    s3, uri = versioned_bucket(site), f"hf://{BUCKET}"
    for name in ("a", "b"):
        s3.put_object(Bucket=BUCKET, Key=name, Body=b"good")
    then = moment()
    for name in ("a", "new/ransom"):
        s3.put_object(Bucket=BUCKET, Key=name, Body=b"evil")
    s3.delete_object(Bucket=BUCKET, Key="b")
    past, before = environment_of(key_at(site, then)), s3.list_object_versions(Bucket=BUCKET)["Versions"]
    site.holdfast("sync", uri, "then", **past)
    assert (site.work / "then/a").read_bytes() == b"good"
    newest = s3.head_object(Bucket=BUCKET, Key="a")["VersionId"]
    for line in (
        f"sync --delete then {uri}",
        f"sync -n then {uri}",
        f"sync --delete {uri}/old {uri}/new",
        f"cp -r {uri}/new {uri}/copy",
        f"cp --if-none-match * then/b {uri}/b",
        f"mv -r {uri}/new {uri}/moved",
        f"mv {uri}/new/ransom {uri}/moved",
        f"rm {uri}/new/ransom",
        f"rm -rf {uri}/new",
        f"rm -r --prefix {uri}/n",
        f"rm -r --all-versions -y {uri}/new",
        f"rm --version-id {newest} {uri}/a",
        f"undelete -r {uri}",
        f"undelete {uri}/b",
        f"rewind -n {uri} --to {then}",
    ):
        done = site.holdfast(*line.split(), check=False, **past)
        assert done.returncode == DENIED and "use an ordinary key" in done.stderr, line
    secret = site.work / "past-secret"
    secret.touch(mode=0o600)
    secret.write_text(past["AWS_SECRET_ACCESS_KEY"])
    key_flags = ("--access-key", past["AWS_ACCESS_KEY_ID"], "--secret-key-file", secret)
    site.holdfast("remote", "set", "old", site.cluster.s3_endpoints[0], *key_flags)
    site.holdfast("sync", f"old:{BUCKET}", "then")
    done = site.holdfast("sync", "--delete", "then", f"old:{BUCKET}", check=False)
    assert done.returncode == DENIED and "sees the past" in done.stderr
    (site.work / "declared.toml").write_text(f"[buckets.{BUCKET}]\nversioning = true\nexpire = \"9d\"\n")
    for line in (f"mb {uri}", f"rb --force {uri}", f"lock {uri}/a --legal-hold off", "apply -y declared.toml"):
        assert site.holdfast(*line.split(), check=False, HOLDFAST_ADMIN_TOKEN="", **past).returncode != 0, line
    assert s3.list_object_versions(Bucket=BUCKET)["Versions"] == before


@pytest.mark.cluster(nodes=1)
def test_the_advice_of_undelete_fits(site):
    """With -r and an ordinary key, it said that a folder needs -r, and spoke of keys that see the past."""
    versioned_bucket(site).put_object(Bucket=BUCKET, Key="folder/a", Body=b"a")
    for flags, name, needs_r in ((["-r"], "folder", False), ([], "typo", False), ([], "folder", True)):
        done = site.holdfast("undelete", *flags, f"hf://{BUCKET}/{name}", check=False)
        assert done.returncode == NOT_FOUND and ("needs -r" in done.stderr) == needs_r and "past" not in done.stderr
