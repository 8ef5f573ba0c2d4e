apiVersion: v2
name: holdfast
description: A leaderless S3 object store
type: application
# Both are the version in Cargo.toml.
version: 0.6.0
appVersion: "0.6.0"
kubeVersion: ">= 1.27.0-0"
keywords: [s3, object-storage]
