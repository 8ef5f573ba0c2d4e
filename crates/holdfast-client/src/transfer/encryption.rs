//! Encrypts the copy of an encrypted object in another store, or warns that this has failed.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use holdfast_s3::model::encryption::{KMS_KEY_HEADER, SSE_HEADER};
use reqwest::Response;
use tokio::sync::Mutex;

use crate::error::{Error, ErrorKind};
use crate::s3::response::{body_text, document, element, header};
use crate::s3::{Method, S3Client, S3Request};
use crate::uri::HfUri;

/// The headers that ask for one kind of encryption.
pub(super) type EncryptionHeaders = Vec<(&'static str, String)>;

/// How long the result of probing a bucket for a default KMS key is cached. Probes must be rare, because a client that
/// may not abort uploads leaves an empty one behind with each.
const PROBE_KEPT_FOR: Duration = Duration::from_secs(600);

/// Caches whether a bucket has a default KMS key, for the buckets whose configuration this client cannot read.
#[derive(Default)]
pub(super) struct DefaultKeyProbes(Mutex<HashMap<String, (Instant, bool)>>);

impl DefaultKeyProbes {
    /// Probes for a bucket's default KMS key by beginning an upload and aborting it. The answer names the encryption
    /// that the bucket would apply.
    async fn has_default_key(&self, target: &S3Client, to: &HfUri) -> Option<bool> {
        let mut known = self.0.lock().await;
        known.retain(|_, (at, _)| at.elapsed() < PROBE_KEPT_FOR);
        if let Some((_, has_key)) = known.get(&to.bucket) {
            return Some(*has_key);
        }
        let begin = S3Request::object(Method::Post, &to.bucket, &to.key).query("uploads", "");
        let answer = target.send(begin).await.ok()?;
        let has_key = header(&answer, SSE_HEADER).is_some_and(|kind| kind.starts_with("aws:kms"));
        known.insert(to.bucket.clone(), (Instant::now(), has_key));
        let text = body_text(answer, "the beginning of the upload").await;
        if let Some(id) = text.ok().and_then(|text| element(&text, "UploadId")) {
            let _ = target.abort_upload(to, &id).await;
        }
        Some(has_key)
    }
}

/// The kinds of encryption to ask the target for, best first. Like an import, a copy into the cluster uses the KMS key
/// of the same name, or else the default one. Like replication, a copy to a remote asks for SSE-S3.
pub(super) async fn choices(
    source: &Response,
    target: &S3Client,
    to: &HfUri,
    probes: &DefaultKeyProbes,
) -> Vec<EncryptionHeaders> {
    let Some(kind) = header(source, SSE_HEADER) else {
        return Vec::new();
    };
    let (mut choices, mut fallback) = (Vec::new(), "AES256");
    if kind.starts_with("aws:kms") && target.remote().is_none() {
        fallback = "aws:kms";
        // Extracts the key's name from its ARN. MinIO writes `arn:aws:kms:NAME`, and AWS
        // `arn:aws:kms:REGION:ACCOUNT:key/NAME`.
        let name = header(source, KMS_KEY_HEADER).and_then(|id| id.rsplit(':').next());
        let name = name.map(|name| name.strip_prefix("key/").unwrap_or(name));
        choices.extend(name.map(|name| vec![(SSE_HEADER, fallback.into()), (KMS_KEY_HEADER, name.into())]));
    }
    // Sends no fallback encryption header if the bucket has a default KMS key, because the header would override the
    // owner's choice.
    if has_default_key(target, to, probes).await != Some(true) {
        choices.push(vec![(SSE_HEADER, fallback.into())]);
    }
    choices
}

/// Whether the target bucket has a default KMS key, or `None` if the store does not reveal that.
pub(super) async fn has_default_key(target: &S3Client, to: &HfUri, probes: &DefaultKeyProbes) -> Option<bool> {
    let request = S3Request::bucket(Method::Get, &to.bucket).query("encryption", "");
    let answer = match target.send(request).await {
        Err(error) if error.has_code("ServerSideEncryptionConfigurationNotFoundError") => return Some(false),
        Err(error) if matches!(error.kind, ErrorKind::Denied | ErrorKind::Unavailable) => {
            return probes.has_default_key(target, to).await;
        }
        answer => answer.ok()?,
    };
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

/// Warns unless a HEAD shows that the copy of an encrypted object is encrypted. A successful put proves nothing:
/// Garage, for one, accepts the header and stores plain text.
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
