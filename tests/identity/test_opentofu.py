"""OpenTofu's AWS provider manages buckets, users, keys, groups and policies, with the provider blocks of the manual.

The provider sends to Amazon whatever has no endpoint in its block. So the nodes and OpenTofu run in a network that has only loopback,
where such a call reaches nobody. The provider repeats it for minutes, so the test then fails by a timeout.
"""

import ctypes
import json
import os
import re
import subprocess

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from faults.hosts import CLONE_NEWNET
from fixtures.programs import ROOT, from_conda_forge

# The provider has nearly a gigabyte, so only `soak` installs it.
pytestmark = [pytest.mark.soak, pytest.mark.heavy, pytest.mark.needs("ip")]

PACKAGES = ("opentofu=1.11.5", "terraform-provider-aws=6.46.0")
BUCKET = """
variable "prefix" {}
resource "aws_s3_bucket" "data" {
  bucket        = "data"
  force_destroy = true
  tags          = { (var.prefix) = "yes" }
}
"""
IDENTITIES = """
terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}
data "aws_iam_policy_document" "allow" {
  for_each = toset([var.prefix, "user", "group"])
  statement {
    actions   = ["s3:GetObject"]
    resources = ["${aws_s3_bucket.data.arn}/${each.key}/*"]
  }
}
resource "aws_iam_user" "app" {
  name          = "app"
  path          = "/${var.prefix}/"
  force_destroy = true
  tags          = { (var.prefix) = "yes" }
}
resource "aws_iam_user" "auditor" { name = "auditor" }
resource "aws_iam_access_key" "app" { user = aws_iam_user.app.name }
resource "aws_iam_access_key" "auditor" {
  user   = aws_iam_user.auditor.name
  status = "Inactive"
}
resource "aws_iam_group" "apps" { name = "apps" }
resource "aws_iam_group" "auditors" { name = "auditors" }
resource "aws_iam_user_group_membership" "app" {
  user   = aws_iam_user.app.name
  groups = [aws_iam_group.apps.name]
}
resource "aws_iam_group_membership" "auditors" {
  name  = "auditors"
  group = aws_iam_group.auditors.name
  users = [aws_iam_user.auditor.name]
}
resource "aws_iam_policy" "readers" {
  name        = "readers"
  path        = "/teams/"
  description = "Reads one prefix"
  policy      = data.aws_iam_policy_document.allow[var.prefix].json
  tags        = { (var.prefix) = "yes" }
}
resource "aws_iam_group_policy_attachment" "apps" {
  group      = aws_iam_group.apps.name
  policy_arn = aws_iam_policy.readers.arn
}
resource "aws_iam_user_policy_attachment" "auditor" {
  user       = aws_iam_user.auditor.name
  policy_arn = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
}
resource "aws_iam_policy_attachment" "auditors" {
  name       = "auditors"
  groups     = [aws_iam_group.auditors.name]
  policy_arn = "arn:aws:iam::aws:policy/readonly"
}
resource "aws_iam_user_policy" "app" {
  user   = aws_iam_user.app.name
  policy = data.aws_iam_policy_document.allow["user"].json
}
resource "aws_iam_group_policy" "apps" {
  group  = aws_iam_group.apps.name
  policy = data.aws_iam_policy_document.allow["group"].json
}
output "key" {
  value     = [aws_iam_access_key.app.id, aws_iam_access_key.app.secret]
  sensitive = true
}
"""
PREFIXES = ("first", "second", "user", "group")


@pytest.fixture
def programs():
    return from_conda_forge(*PACKAGES)


@pytest.fixture(autouse=True)
def own_network(programs):
    """Moves this thread, and all that it starts, into a network without a way out. The installation needs one, so it comes first."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as outside:
        if libc.unshare(CLONE_NEWNET) != 0:
            pytest.skip(f"a network namespace needs root: {os.strerror(ctypes.get_errno())}")
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            yield
        finally:
            assert libc.setns(outside.fileno(), CLONE_NEWNET) == 0


class Tofu:
    """One file, which has the provider block of a page of the manual and the given resources."""

    def __init__(self, programs, site, page, resources):
        self.program, self.site = programs / "tofu", site
        [provider] = [block for block in re.findall(r"```hcl\n(.*?)```", (ROOT / page).read_text(), re.DOTALL) if 'provider "aws"' in block]
        (site.work / "main.tf").write_text(provider.replace("http://localhost:9000", site.cluster.s3_endpoints[0]) + resources)
        # With a mirror alone, OpenTofu asks no registry.
        settings = site.work / "tofurc"
        settings.write_text(f'provider_installation {{\n  filesystem_mirror {{ path = "{programs.parent}/plugins" }}\n}}\n')
        environment = site.environment(TF_CLI_CONFIG_FILE=str(settings), CHECKPOINT_DISABLE="1", AWS_EC2_METADATA_DISABLED="true")
        # An endpoint in the environment would hide that the block lacks one.
        self.environment = {name: value for name, value in environment.items() if not name.startswith("AWS_ENDPOINT_URL")}
        self.run("init")

    def run(self, command, *arguments):
        words, work = [self.program, command, "-no-color", *arguments], self.site.work
        done = subprocess.run(words, cwd=work, env=self.environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300)
        assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
        return done.stdout

    def apply(self, prefix):
        self.run("apply", "-auto-approve", f"-var=prefix={prefix}")
        # With this flag, a plan that has changes ends with status 2.
        self.run("plan", "-detailed-exitcode", f"-var=prefix={prefix}")
        assert self.site.s3().get_bucket_tagging(Bucket="data")["TagSet"] == [{"Key": prefix, "Value": "yes"}]

    def destroy(self, prefix):
        self.run("destroy", "-auto-approve", f"-var=prefix={prefix}")
        assert self.site.s3().list_buckets()["Buckets"] == []


def test_it_manages_a_bucket_without_the_admin_apis(programs, site):
    tofu = Tofu(programs, site, "docs/use/applications.md", BUCKET)
    tofu.apply("first")
    tofu.apply("second")
    tofu.destroy("second")


def test_it_applies_changes_destroys_and_applies_again(programs, site):
    """The manual's block let the provider learn an account id. With one, it asked Amazon's S3 Control for the tags of a bucket."""
    tofu, endpoint = Tofu(programs, site, "docs/reference/iam.md", BUCKET + IDENTITIES), site.cluster.s3_endpoints[0]

    def apply(prefix):
        tofu.apply(prefix)
        for name in PREFIXES:
            site.s3().put_object(Bucket="data", Key=f"{name}/file", Body=name.encode())
        return json.loads(tofu.run("output", "-json", "key"))

    def client(service, key_id, secret):
        key = {"aws_access_key_id": key_id, "aws_secret_access_key": secret}
        config = Config(retries={"total_max_attempts": 1}, proxies={})
        return boto3.client(service, "us-east-1", endpoint_url=endpoint, config=config, **key)

    def readable(key):
        s3, found = client("s3", *key), set()
        for prefix in PREFIXES:
            try:
                found.add(s3.get_object(Bucket="data", Key=f"{prefix}/file")["Body"].read().decode())
            except ClientError as error:
                assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403
        return found

    site.holdfast("cluster", "defaults", "--admin-apis", "on")
    iam = client("iam", tofu.environment["AWS_ACCESS_KEY_ID"], tofu.environment["AWS_SECRET_ACCESS_KEY"])

    key = apply("first")
    assert readable(key) == {"first", "user", "group"}
    assert apply("second") == key and readable(key) == {"second", "user", "group"}

    # `force_destroy` must find and delete a key that OpenTofu has not made.
    iam.create_access_key(UserName="app")
    tofu.destroy("second")
    assert iam.list_users()["Users"] == iam.list_groups()["Groups"] == iam.list_policies(Scope="Local")["Policies"] == []

    assert readable(apply("first")) == {"first", "user", "group"}
    assert readable(key) == set()
