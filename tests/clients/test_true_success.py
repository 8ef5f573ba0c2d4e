"""A command ends with 0 only if what was asked is now true."""

import json
import re
import shlex
from itertools import count

import pytest
import requests
from fixtures.cluster import running
from fixtures.site import Site

FAILED, USAGE, PARTLY = 1, 2, 6
NUMBERS = count()
EXPIRE, KEEP = {"Expiration": {"Days": 7}}, {"NoncurrentVersionExpiration": {"NoncurrentDays": 7}}
ABORT = {"AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 7}}
ACTIONS = {"--expire": EXPIRE, "--keep-versions": KEEP, "--abort-uploads": ABORT}
VALUES = dict.fromkeys(ACTIONS, "7d") | {"--notify": "hook", "--replicate-to": "far/copy"}
# The first word of the lines in which `bucket set` shows the rules of a flag.
TOPICS = dict(zip(VALUES, ("expire", "keep", "uploads", "notify", "sent"), strict=True))


@pytest.fixture(scope="module")
def site(binary, tmp_path_factory):
    directory = tmp_path_factory.mktemp("true-success")
    with running(binary, directory, nodes=1) as cluster:
        site = Site(binary, cluster, directory)
        # No bucket with a rule for them gets an object, so nothing is ever sent to these two.
        site.holdfast("webhook", "set", "hook", cluster.rest_endpoints[0])
        site.holdfast("remote", "set", "far", *site.store().remote_arguments(None))
        site.holdfast("mb", "hf://copy")
        yield site


@pytest.fixture
def bucket(site):
    name = f"photos-{next(NUMBERS)}"
    site.holdfast("mb", f"hf://{name}")
    site.holdfast("bucket", "set", name, "--versioning")
    return name


def change(site, bucket, *flags):
    return site.holdfast("bucket", "set", bucket, *flags, check=False)


def prefixes(site, bucket, flag):
    """The prefixes for which the bucket has a rule of this flag."""
    lines = [line for line in change(site, bucket).stdout.splitlines() if line.split()[0] == TOPICS[flag]]
    return sorted(found for line in lines for found in re.findall(r"(?:under|prefix) (\S+)", line))


def follow(site, failure):
    """Runs the first command that a failure advises."""
    site.holdfast(*shlex.split(re.search(r"do: .*?`holdfast (.*?)`", failure.stderr)[1]))


def set_rules(site, bucket, *rules):
    enabled = [{"Status": "Enabled"} | rule for rule in rules]
    site.s3().put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": enabled})


def rules_of(site, bucket):
    return site.s3().get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"]


@pytest.mark.parametrize("flag", VALUES)
def test_off_ends_the_rules_of_all_prefixes_within_its_own(site, bucket, flag):
    """`--expire off` ended with 0 and left the rule of `--prefix logs/`, which then deleted what had just been restored."""
    for prefix in ("logs/a/", "logs/b/", "tmp/"):
        site.holdfast("bucket", "set", bucket, flag, VALUES[flag], "--prefix", prefix)
    off = ["off", *["--all-rules"] * (flag not in ACTIONS)]
    if flag not in ACTIONS:
        refused = change(site, bucket, flag, "off", "--prefix", "logs/")
        assert refused.returncode == FAILED and "--all-rules" in refused.stderr, "what is not sent meanwhile would be lost"
    assert change(site, bucket, flag, *off, "--dry-run").returncode == 0
    assert prefixes(site, bucket, flag) == ["logs/a/", "logs/b/", "tmp/"]
    done = change(site, bucket, flag, *off, "--prefix", "logs/")
    assert done.returncode == 0 and done.stderr.count("this has ended") == 2
    assert prefixes(site, bucket, flag) == ["tmp/"]
    covered = change(site, bucket, flag, "off", "--prefix", "tmp/keep/")
    assert covered.returncode == FAILED and "--prefix='tmp/'" in covered.stderr and "other keys" in covered.stderr
    assert change(site, bucket, flag, *off).returncode == 0
    assert prefixes(site, bucket, flag) == []


@pytest.mark.parametrize("flag", ACTIONS)
def test_off_names_the_lifecycle_rules_of_s3_and_can_take_its_action_out_of_them(site, bucket, flag):
    """`off` ended with 0 although a rule of S3's call went on doing the same."""
    mixed = {"ID": "mixed", "Filter": {"Prefix": "logs/"}} | EXPIRE | KEEP | ABORT
    resting = {"ID": "resting", "Status": "Disabled", "Filter": {"Prefix": ""}} | ACTIONS[flag]
    markers = {"ID": "markers", "Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"ExpiredObjectDeleteMarker": True}}
    set_rules(site, bucket, mixed, {"ID": "old form", "Prefix": "tmp/"} | ACTIONS[flag], resting, markers)
    before = rules_of(site, bucket)
    site.holdfast("bucket", "set", bucket, flag, "3d")
    partly = change(site, bucket, flag, "off", "--yes")
    assert partly.returncode == PARTLY and rules_of(site, bucket) == before
    assert re.findall(r"\(rule (.*?)\)", partly.stderr.partition("error:")[2]) == ["mixed", "old form"]
    follow(site, partly)
    rest = {name: value for name, value in before[0].items() if name not in ACTIONS[flag]}
    assert rules_of(site, bucket) == [rest, resting, markers]


def test_a_webhook_is_taken_by_the_arn_that_was_printed(site, bucket):
    """`--notify` stored a doubled ARN, and ended with 0."""
    site.holdfast("bucket", "set", bucket, "--notify", "arn:aws:sqs:::hook")
    [rule] = site.s3().get_bucket_notification_configuration(Bucket=bucket)["QueueConfigurations"]
    assert rule["QueueArn"] == "arn:aws:sqs:::hook"


def test_off_names_the_notifications_of_s3(site, bucket):
    """`--notify off` ended with 0, and the events went on."""
    rule = {"QueueArn": "arn:aws:sqs:::hook", "Events": ["s3:ObjectCreated:*"]}
    site.s3().put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={"QueueConfigurations": [rule]})
    refused = change(site, bucket, "--notify", "off")
    assert refused.returncode == FAILED and "arn:aws:sqs:::hook" in refused.stderr
    follow(site, refused)
    assert "QueueConfigurations" not in site.s3().get_bucket_notification_configuration(Bucket=bucket)
    assert change(site, bucket, "--notify", "hook", "--all-rules").returncode == USAGE


@pytest.mark.parametrize("flag", ACTIONS)
def test_an_age_that_a_shorter_one_overrules_is_no_success(site, bucket, flag):
    """`--expire 365d --prefix keep/` ended with 0, and the bucket's own rule deleted those objects after a week."""
    site.holdfast("bucket", "set", bucket, flag, "1d", "--prefix", "tmp/")
    site.holdfast("bucket", "set", bucket, flag, "7d")
    overruled = change(site, bucket, flag, "365d", "--prefix", "keep/")
    assert overruled.returncode == PARTLY and "7 days" in overruled.stderr


def test_a_rule_for_tagged_objects_overrules_no_age(site, bucket):
    set_rules(site, bucket, {"Filter": {"Tag": {"Key": "draft", "Value": "yes"}}} | EXPIRE)
    assert change(site, bucket, "--expire", "365d").returncode == 0


@pytest.mark.parametrize("flag", ACTIONS)
def test_apply_refuses_a_false_that_an_undeclared_rule_makes_untrue(site, bucket, flag):
    """`expire = false` was "unchanged" while the rule of a prefix went on deleting."""
    site.holdfast("bucket", "set", bucket, flag, "7d", "--prefix", "logs/")
    declared = f"[buckets.{bucket}]\n{flag[2:].replace('-', '_')} = false\n"
    refused = site.holdfast("apply", "-y", "-", input=declared, check=False)
    assert refused.returncode == USAGE and "under logs/" in refused.stderr
    site.holdfast("apply", "-y", "-", input=declared + "lifecycle = false\n")
    assert prefixes(site, bucket, flag) == []


def test_the_forecast_names_a_rule_that_has_nothing_left_to_delete(site, bucket):
    """It said "No object will expire", so the operator restored the objects, and the rule deleted them again."""
    assert "has no rule" in site.holdfast("bucket", "expiring", bucket).stdout
    site.holdfast("bucket", "set", bucket, "--expire", "1d", "--prefix", "logs/")
    assert "restored later:\n  objects expire after 1 day, under logs/" in site.holdfast("bucket", "expiring", bucket).stdout


def test_a_removal_says_what_still_opens_the_bucket(site, bucket):
    """Without its policy a bucket stayed public by its ACL, and without its CORS rules it allowed more origins. Nothing said so."""
    removals = [("bucket", kind, bucket, "--remove") for kind in ("policy", "cors")]
    assert [site.holdfast(*words).stderr for words in removals] == ["", ""]
    site.holdfast("bucket", "owner", bucket, "--acls", "on", "--yes")
    site.s3().put_bucket_acl(Bucket=bucket, ACL="public-read")
    site.holdfast("cluster", "defaults", "--cors-origin", "https://app.example.org")
    policy, cors = [site.holdfast(*words).stderr for words in removals]
    assert "PUBLIC" in policy and "--acls off" in policy and "https://app.example.org" in cors


def test_taking_rights_away_is_not_silent_if_they_stay(site):
    """With a mistyped group or policy, or a policy that came through a group, the user kept all rights without a warning."""
    for line in ("policy set editors --rights write", "group create staff --policy editors", "user create ada --group staff"):
        site.holdfast(*line.split())
    for line in ("group remove staf ada", "policy detach editor --user ada", "policy detach editor --group staff"):
        # A script that removes these again after their deletion must keep working, so a missing one is only a warning.
        assert "does not exist" in site.holdfast(*line.split()).stderr, line
    site.holdfast("policy", "attach", "editors", "--user", "ada")
    first, repeated = [site.holdfast("policy", "detach", "editors", "--user", "ada").stderr for _ in range(2)]
    assert first == repeated and "ada keeps editors through the group staff" in first
    site.holdfast(*re.search("`holdfast (.*?)`", first)[1].split())
    assert site.result("user", "show", "ada")["groups"] == []
    # What is true already stays a success, so that a script can run twice.
    for line in ("group remove staff ada", "policy detach editors --user ada", *["policy detach editors --group staff"] * 2):
        site.holdfast(*line.split())


def denial(bucket, keys="*", **more):
    return {"Effect": "Deny", "Principal": "*", "Action": "s3:Get*", "Resource": f"arn:aws:s3:::{bucket}/{keys}"} | more


def set_policy(site, bucket, *statements):
    site.s3().put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))


def test_a_bucket_is_not_called_public_under_a_denial_of_all_its_reads(site, bucket):
    """`bucket policy --public` ended with 0 and said PUBLIC, while a Deny refused every read."""
    all_but_web = denial(bucket, "web/*")
    all_but_web["NotResource"] = all_but_web.pop("Resource")
    for statement, command in [
        (denial(bucket), "policy"),
        (denial(bucket), "website"),
        (denial(bucket, "d*"), "policy --prefix=docs/"),
        (all_but_web, "policy --prefix=docs/"),
        (denial(bucket, Condition={"StringEquals": {"aws:PrincipalType": "Anonymous"}}), "policy"),
    ]:
        set_policy(site, bucket, statement)
        before = site.s3().get_bucket_policy(Bucket=bucket)["Policy"]
        refused = site.holdfast("bucket", *command.split(), bucket, "--public", "--yes", check=False)
        assert refused.returncode == FAILED and "statement 1 " in refused.stderr, statement
        assert site.s3().get_bucket_policy(Bucket=bucket)["Policy"] == before


def test_a_denial_of_some_reads_lets_a_bucket_become_public(site, bucket):
    site.s3().put_object(Bucket=bucket, Key="docs/a", Body=b"kelp")
    elsewhere = {"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}}
    exceptions = [denial(bucket, keys) for keys in ("docs/secret/*", "docs/", "*.key")]
    set_policy(site, bucket, *exceptions, denial(bucket, Condition=elsewhere), denial(bucket, Action="s3:PutObject"))
    site.holdfast("bucket", "policy", bucket, "--public", "--prefix=docs/", "--yes")
    assert requests.get(f"{site.cluster.s3_endpoints[0]}/{bucket}/docs/a", timeout=30).content == b"kelp"


def test_mb_fails_if_the_existing_bucket_is_of_another_kind(site):
    """`mb --mode available` ended with 0 for a bucket that was strict, and stayed so."""
    flags = {"available": "--mode=available", "strict": "--mode=strict", "replica": "--replica"}
    for existing, first in flags.items():
        site.holdfast("mb", f"hf://is-{existing}", first)
        assert "exists already" in site.holdfast("mb", f"hf://is-{existing}").stdout
        for asked, flag in flags.items():
            is_true = asked == existing or (existing, asked) == ("replica", "available")
            done = site.holdfast("mb", f"hf://is-{existing}", flag, check=False)
            assert done.returncode == (0 if is_true else FAILED), (existing, asked)


def test_rest_names_the_rules_that_remove_versions_sooner_than_it_was_asked(site, bucket):
    """`keep_versions_days: 0` was answered as if versions were kept for ever, while other rules went on deleting them."""
    path, everything = f"/v1/buckets/{bucket}/versioning", {"Filter": {"Prefix": ""}}
    rules = [{"ID": "weekly"} | KEEP, {"ID": "resting", "Status": "Disabled"} | KEEP, {"ID": "current"} | EXPIRE]
    set_rules(site, bucket, *(everything | rule for rule in rules))
    site.holdfast("bucket", "set", bucket, "--keep-versions", "3d", "--prefix", "logs/")
    for days, sooner in [(2, []), (7, ["keep-versions logs/"]), (0, ["weekly", "keep-versions logs/"])]:
        for answer in (site.rest("PUT", path, {"keep_versions_days": days}), site.rest("GET", path)):
            assert [warning.split('"')[1] for warning in answer.get("warnings", [])] == sooner
