//! Reads the addresses and ARNs that Holdfast prints, so that people can paste them wherever it asks for a name.

/// What the ARN of a bucket or object begins with.
pub const S3_ARN: &str = "arn:aws:s3:::";

/// The `BUCKET/KEY` of an `hf://` address, an `s3://` address or an ARN. `None` for any other text.
pub fn path_in(text: &str) -> Option<&str> {
    ["hf://", "s3://", S3_ARN]
        .into_iter()
        .find_map(|start| text.strip_prefix(start))
}

/// The name of a bucket that is written as a name, an address or an ARN. It may be invalid.
pub fn bucket_in(text: &str) -> &str {
    path_in(text).unwrap_or(text).trim_end_matches('/')
}

/// The name in the ARN of a `user`, `group`, `policy` or `role`, without its path. `None` for any other text.
pub fn name_in_arn<'a>(kind: &str, text: &'a str) -> Option<&'a str> {
    let (_account, resource) = text.strip_prefix("arn:aws:iam::")?.split_once(':')?;
    resource.strip_prefix(kind)?.strip_prefix('/')?.rsplit('/').next()
}
