//! `import`: moves buckets and access keys in from another S3 store.

pub mod minio_keys;
