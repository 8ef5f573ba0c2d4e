//! Encrypts the copy of an encrypted object in another store, or warns that this has failed.

use holdfast_s3::model::encryption::{KMS_KEY_HEADER, SSE_HEADER};
use reqwest::Response;

use crate::error::Error;
use crate::s3::response::{document, header};
use crate::s3::{Method, S3Client, S3Request};
use crate::uri::HfUri;

/// The headers that ask for one kind of encryption.
pub(super) type EncryptionHeaders = Vec<(&'static str, String)>;

/// The kinds of encryption to ask the target for, best first. Like an import, a copy into the cluster takes the named key
/// of the same name, or else the default one. Like replication, a copy to a remote asks for SSE-S3.
pub(super) async fn choices(source: &Response, target: &S3Client, bucket: &str) -> Vec<EncryptionHeaders> {
    let Some(kind) = header(source, SSE_HEADER) else {
        return Vec::new();
    };
    let (mut choices, mut fallback) = (Vec::new(), "AES256");
    if kind.starts_with("aws:kms") && target.remote().is_none() {
        fallback = "aws:kms";
        // MinIO writes `arn:aws:kms:NAME`, and AWS `arn:aws:kms:REGION:ACCOUNT:key/NAME`.
        let name = header(source, KMS_KEY_HEADER).and_then(|id| id.rsplit(':').next());
        let name = name.map(|name| name.strip_prefix("key/").unwrap_or(name));
        choices.extend(name.map(|name| vec![(SSE_HEADER, fallback.into()), (KMS_KEY_HEADER, name.into())]));
    }
    // The header would override the key that the bucket's owner has chosen.
    if has_default_key(target, bucket).await != Some(true) {
        choices.push(vec![(SSE_HEADER, fallback.into())]);
    }
    choices
}

async fn has_default_key(target: &S3Client, bucket: &str) -> Option<bool> {
    let answer = target
        .send(S3Request::bucket(Method::Get, bucket).query("encryption", ""))
        .await
        .ok()?;
    let rules = document(answer, "ServerSideEncryptionConfiguration", "the bucket's encryption")
        .await
        .ok()?;
    let default = rules.child("Rule")?.child("ApplyServerSideEncryptionByDefault")?;
    Some(default.child_text("SSEAlgorithm")?.starts_with("aws:kms"))
}

/// Whether a write may have been refused for the encryption that it asked for.
pub(super) fn is_refused(error: &Error) -> bool {
    let codes = [
        "KMS.NotFoundException",
        "NotImplemented",
        "InvalidArgument",
        "InvalidRequest",
        "AccessDenied",
    ];
    codes.into_iter().any(|code| error.has_code(code))
}

/// Garage, for one, accepts the header and stores plain text. So only the head of the copy counts.
pub(super) async fn warn_unless_encrypted(source: &S3Client, from: &HfUri, target: &S3Client, to: &HfUri) {
    let Some(warn) = source.on_warning().or(target.on_warning()) else {
        return;
    };
    let state = match target.send(S3Request::object(Method::Head, &to.bucket, &to.key)).await {
        Ok(head) if head.headers().contains_key(SSE_HEADER) => return,
        Ok(_) => "is not",
        Err(_) => "may not be",
    };
    let (from, to) = (source.name_of(from), target.name_of(to));
    warn(&format!(
        "{from} is encrypted, but its copy {to} {state}; check the encryption of that store, and copy it again"
    ));
}
