"""Terraform's AWS provider makes a public website, changes it while a node is down, and destroys it."""

import os
import urllib.request

import harness
import nodes
from harness import run
from page import Settings

RESOURCES = """
variable "origin" {}
resource "aws_s3_bucket" "site" {
  bucket        = "provided"
  force_destroy = true
  tags          = { origin = var.origin }
}
resource "aws_s3_bucket_lifecycle_configuration" "site" {
  bucket = aws_s3_bucket.site.id
  rule {
    id     = "logs"
    status = "Enabled"
    filter { prefix = "logs/" }
    expiration { days = 30 }
  }
}
resource "aws_s3_bucket_server_side_encryption_configuration" "site" {
  bucket = aws_s3_bucket.site.id
  rule {
    apply_server_side_encryption_by_default { sse_algorithm = "AES256" }
  }
}
resource "aws_s3_bucket_ownership_controls" "site" {
  bucket = aws_s3_bucket.site.id
  rule { object_ownership = "BucketOwnerPreferred" }
}
resource "aws_s3_bucket_public_access_block" "site" {
  bucket = aws_s3_bucket.site.id
}
resource "aws_s3_bucket_acl" "site" {
  bucket = aws_s3_bucket_ownership_controls.site.bucket
  acl    = "public-read"
}
resource "aws_s3_bucket_policy" "site" {
  bucket = aws_s3_bucket.site.id
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Principal = "*", Action = "s3:GetObject", Resource = "${aws_s3_bucket.site.arn}/*" }]
  })
}
resource "aws_s3_bucket_cors_configuration" "site" {
  bucket = aws_s3_bucket.site.id
  cors_rule {
    allowed_methods = ["GET"]
    allowed_origins = [var.origin]
  }
}
resource "aws_s3_bucket_website_configuration" "site" {
  bucket = aws_s3_bucket.site.id
  index_document { suffix = "index.html" }
}
resource "aws_s3_object" "index" {
  bucket  = aws_s3_bucket.site.id
  key     = "index.html"
  content = var.origin
  tags    = { origin = var.origin }
}
"""
DOWN = 2


def job(settings: Settings) -> None:
    (settings.directory / "main.tf").write_text(settings.text + RESOURCES)
    tofu = [os.environ["OPENTOFU_BIN"], f"-chdir={settings.directory}"]
    run(*tofu, "init", f"-plugin-dir={os.environ['OPENTOFU_PLUGINS']}")

    def apply(origin: str) -> None:
        run(*tofu, "apply", "-auto-approve", f"-var=origin={origin}")
        assert "No changes" in run(*tofu, "plan", f"-var=origin={origin}")
        request = urllib.request.Request(f"http://127.0.0.1:{settings.port}/provided/index.html", headers={"Origin": origin})
        with urllib.request.urlopen(request) as answer:
            assert answer.read().decode() == answer.headers["Access-Control-Allow-Origin"] == origin

    apply("https://a.example.org")
    nodes.kill(DOWN)
    apply("https://b.example.org")
    run(*tofu, "destroy", "-auto-approve", "-var=origin=none")
    assert "provided" not in [bucket["Name"] for bucket in harness.s3_client().list_buckets()["Buckets"]]
    nodes.start(DOWN)
