//! Sends current objects to a store that is no Holdfast replica, by plain puts and deletes (rule M13).
//!
//! **Invariants.** No request names a version id. An encrypted object is only sent to a store that encrypts. What the
//! target has is skipped, so retries add no versions there, and two buckets that replicate to each other converge.
//!
//! **Weak**: if the node dies during an upload in parts, that upload stays open at the target. A copy whose metadata
//! leaves no room for ours has no original date, so a pass replaces it even if it is newer.

use bytes::Bytes;
use futures_core::stream::BoxStream;
use futures_util::TryStreamExt;
use holdfast_digest::{Digest, Md5};
use holdfast_s3::encoding::time::parse_http_date;
use holdfast_s3::encoding::url::encode_component;
use holdfast_s3::encoding::{binary, headers, xml};
use holdfast_s3::limits::USER_METADATA_BYTES_MAX;
use holdfast_s3::model::encryption::SSE_HEADER;
use holdfast_s3::model::lock::ObjectLock;
use holdfast_s3::model::object_headers::{self, USER_METADATA_PREFIX};
use holdfast_s3::model::tags::{self, Tags};
use holdfast_s3::portable::{PortableEncryption, PortableVersion, VersionFrame};
use holdfast_s3::remote;
use http::{HeaderMap, Method, StatusCode};

use super::differences::{KeyDifference, version_lock};
use super::key_state::{KeyReader, KeyState, newer_at_target};
use super::store_probes::{StoreProbes, may_be_folded};
use super::target::{ReplicationTarget, SendError, SendResult, TargetAnswer, TargetCall};
use crate::attributes::lock_of;
use crate::features::imports::state::Amount;

/// The metadata of a copy: our version id, its date, and a digest of our ETag, size and metadata, with spaces between.
const VERSION_METADATA: &str = "x-amz-meta-holdfast-version";
/// The part size at the target. A part is held in memory, as its MD5 precedes it. Objects above 78 GiB need more.
const PART_BYTES: u64 = 8 << 20;
const PARTS_MAX: u64 = 10_000;

pub(super) struct StoreWrites<'a> {
    pub(super) target: &'a ReplicationTarget,
    pub(super) probes: &'a StoreProbes,
    pub(super) reader: &'a KeyReader,
    pub(super) key: &'a str,
}

/// Whether a key is safe in a URL. Stores and proxies that resolve `.` and `..` would hit another key, or the bucket.
fn is_safe_path(key: &str) -> bool {
    let segments = || key.split(['/', '\\']);
    segments().all(|segment| !matches!(segment, "." | "..")) && segments().any(|segment| !segment.is_empty())
}

fn metadata(version: &PortableVersion) -> Vec<(String, String)> {
    let is_sent = |name: &str| object_headers::is_stored(name) && name != VERSION_METADATA;
    version
        .headers
        .iter()
        .filter(|(name, _)| is_sent(name))
        .cloned()
        .collect()
}

fn digest(version: &PortableVersion) -> String {
    let described = serde_json::to_vec(&(&version.etag, version.size, metadata(version))).unwrap_or_default();
    blake3::hash(&described).to_hex()[..32].to_owned()
}

/// The value of [`VERSION_METADATA`], if the object's own metadata leaves room for it. MinIO counts the prefixes too.
fn version_metadata(version: &PortableVersion) -> Option<String> {
    let text = format!("{} {} {}", version.id, version.date_ms, digest(version));
    let of_user = metadata(version)
        .into_iter()
        .filter(|(name, _)| name.starts_with(USER_METADATA_PREFIX));
    let bytes: usize = of_user.map(|(name, value)| name.len() + value.len()).sum();
    (bytes + VERSION_METADATA.len() + text.len() <= USER_METADATA_BYTES_MAX).then_some(text)
}

fn lacks_encryption(version: &PortableVersion, held: &HeaderMap) -> bool {
    version.encryption.is_some() && !held.contains_key(SSE_HEADER)
}

/// Whether the headers of the target's object describe a copy of this version.
fn is_copy_of(version: &PortableVersion, held: &HeaderMap, is_of_pass: bool) -> bool {
    let value = |name: &str| headers::value(held, name).unwrap_or_default();
    if lacks_encryption(version, held) {
        return false;
    }
    if held.contains_key(VERSION_METADATA) || version_metadata(version).is_some() {
        return value(VERSION_METADATA).ends_with(&digest(version));
    }
    let (ours, mut theirs) = (
        metadata(version),
        object_headers::from_request(held).unwrap_or_default(),
    );
    theirs.retain(|(name, _)| name != "content-type" || object_headers::get(&ours, name).is_some());
    // Parts and encryption change the ETag, so a pass compares dates instead, or it would send the object every day.
    let has_own_etag = version.etag.contains('-') || version.size > PART_BYTES || held.contains_key(SSE_HEADER);
    let is_later = parse_http_date(&value("last-modified")).is_some_and(|date_s| date_s > version.date_ms / 1_000);
    ours == theirs
        && value("content-length") == version.size.to_string()
        && (value("etag").trim_matches('"') == version.etag || is_of_pass && has_own_etag && is_later)
}

/// The date that the target's copy of an object has at its origin, from the copy's metadata.
fn original_date_ms(held: &TargetAnswer) -> Option<u64> {
    headers::value(&held.headers, VERSION_METADATA)?
        .rsplit(' ')
        .nth(1)?
        .parse()
        .ok()
}

fn tags_of(version: &PortableVersion) -> Tags {
    Tags::stored(object_headers::get(&version.headers, tags::STORED_HEADER))
}

fn put_headers(version: &PortableVersion) -> SendResult<Vec<(String, String)>> {
    let mut sent = metadata(version);
    sent.extend(version_metadata(version).map(|text| (VERSION_METADATA.into(), text)));
    let pair = |(name, value): (&String, &String)| format!("{}={}", encode_component(name), encode_component(value));
    let pairs = Vec::from_iter(tags_of(version).0.iter().map(pair));
    if !pairs.is_empty() {
        sent.push((tags::REQUEST_HEADER.into(), pairs.join("&")));
    }
    match version.encryption {
        Some(PortableEncryption::CustomerKey { .. }) => {
            let why = "it is encrypted by a customer's key (SSE-C), which only a Holdfast replica can take";
            return Err(SendError::refused(why.into()));
        }
        Some(_) => sent.push((SSE_HEADER.into(), "AES256".into())),
        None => {}
    }
    Ok(sent)
}

impl StoreWrites<'_> {
    pub(super) async fn send(&self, mut state: KeyState) -> SendResult<Amount> {
        let version = state.versions.pop();
        if version.is_some() && !self.is_kept_apart().await? {
            let why = "the target could take the key for another one, because of its dots, slashes or suffix; rename \
                       it, or replicate to a Holdfast replica";
            return Err(SendError::refused(why.into()));
        }
        if version.is_none() && state.deletions.ids().is_empty() {
            return Ok(Amount::default());
        }
        let held = self.head().await?;
        match (version, held) {
            (None, None) => Ok(Amount::default()),
            (None, Some(_)) => {
                self.target
                    .send(self.call(Method::DELETE, Vec::new()))
                    .await?
                    .successful()?;
                Ok(Amount { versions: 1, bytes: 0 })
            }
            (Some(version), Some(held)) if is_copy_of(&version, &held.headers, state.is_of_pass) => {
                let has_tags = held.headers.contains_key("x-amz-tagging-count");
                self.update_tags(tags_of(&version), has_tags).await?;
                Ok(Amount::default())
            }
            (Some(version), Some(held)) if state.is_of_pass && original_date_ms(&held) > Some(version.date_ms) => {
                Err(newer_at_target())
            }
            (Some(version), _) => self.put(version).await,
        }
    }

    async fn is_kept_apart(&self) -> SendResult<bool> {
        Ok(is_safe_path(self.key) && self.probes.keeps_apart(self.target, self.key).await?)
    }

    /// Asks for the target's object under exactly this key. Must precede a deletion: SeaweedFS answers 404 for `a/`,
    /// but would delete `a`.
    async fn head(&self) -> SendResult<Option<TargetAnswer>> {
        if !is_safe_path(self.key) {
            return Ok(None);
        }
        let head = self.target.send(self.call(Method::HEAD, Vec::new())).await?;
        // MinIO answers 400 for a key with two slashes in a row.
        let is_impossible = head.status == StatusCode::BAD_REQUEST && may_be_folded(self.key);
        if head.status == StatusCode::NOT_FOUND || is_impossible || !self.is_kept_apart().await? {
            return Ok(None);
        }
        head.successful().map(Some)
    }

    /// How the target's object differs from ours in a way that sending does not change.
    pub(super) async fn difference(&self) -> SendResult<Option<KeyDifference>> {
        let Some(TargetAnswer { headers: held, .. }) = self.head().await? else {
            return Ok(None);
        };
        let Some(ours) = self.reader.current(self.key).await?.filter(|ours| !ours.is_marker) else {
            // A key that ends in a slash needs our metadata, as SeaweedFS answers for every folder with objects.
            let is_object = !self.key.ends_with('/') || held.contains_key(VERSION_METADATA);
            return Ok(is_object.then_some(KeyDifference::OnlyThere));
        };
        let mut theirs = lock_of(ObjectLock::from_headers(&held).unwrap_or_default());
        if let Some(retention) = &mut theirs.retention {
            // Rounds the retention date up, because a store may show it in whole seconds.
            retention.until_ms = retention.until_ms.saturating_add(999);
        }
        Ok(
            (!theirs.is_as_strong_as(&version_lock(&ours), self.reader.backend.agreed_ms()))
                .then_some(KeyDifference::WeakerLock),
        )
    }

    async fn require_encryption(&self) -> SendResult<()> {
        if self.probes.encrypts(self.target, self.key).await? {
            return Ok(());
        }
        let why = "it is encrypted here, and the target ignores the demand to encrypt it; delete any copy there, turn \
                   on the target's encryption, and run `holdfast replication sync`";
        Err(SendError::refused(why.into()))
    }

    fn call(&self, method: Method, query: Vec<(&'static str, String)>) -> TargetCall<'_> {
        TargetCall {
            method,
            key: self.key,
            query,
            ..TargetCall::default()
        }
    }

    /// Sends a request whose body is in memory, with its `Content-MD5`.
    async fn send_body(&self, mut call: TargetCall<'_>, pieces: Vec<Bytes>) -> SendResult<TargetAnswer> {
        let mut md5 = Md5::default();
        for piece in &pieces {
            md5.update(piece);
            tokio::task::yield_now().await;
        }
        call.headers
            .push(("content-md5".into(), binary::base64(&md5.finalize())));
        // Waits for the uplink before the request, so that no timeout runs meanwhile (rule Z4).
        let bytes: usize = pieces.iter().map(Bytes::len).sum();
        self.target.backend.client.await_uplink(bytes).await;
        call.pieces = pieces;
        self.target.send(call).await?.successful()
    }

    async fn update_tags(&self, tags: Tags, has_tags: bool) -> SendResult<()> {
        let query = || vec![("tagging", String::new())];
        if tags.0.is_empty() && !has_tags || !self.target.stores_tags().await? {
            return Ok(());
        }
        let held = self.target.send(self.call(Method::GET, query())).await?.successful()?;
        if remote::tags_of(&held.body).is_ok_and(|held| held == tags) {
            return Ok(());
        }
        let document = tags.response().into_body();
        self.send_body(self.call(Method::PUT, query()), vec![document])
            .await
            .map(drop)
    }

    async fn put(&self, version: PortableVersion) -> SendResult<Amount> {
        // Refuses an object that cannot be sent, before its body is read.
        put_headers(&version)?;
        let mut frames = self.reader.body(version, 0);
        let Some(VersionFrame::Version(version)) = frames.try_next().await? else {
            return Err(SendError::Alone);
        };
        let (headers, bytes) = (put_headers(&version)?, version.size);
        if version.encryption.is_some() {
            self.require_encryption().await?;
        }
        let mut body = BodyParts {
            frames,
            piece: Bytes::new(),
            bytes_left: bytes,
            part_bytes: PART_BYTES.max(bytes.div_ceil(PARTS_MAX)),
        };
        if bytes <= PART_BYTES {
            let call = TargetCall {
                headers,
                ..self.call(Method::PUT, Vec::new())
            };
            self.send_body(call, body.next_part().await?).await?;
        } else {
            self.upload(headers, body).await?;
        }
        if version.encryption.is_some()
            && self
                .head()
                .await?
                .is_some_and(|held| lacks_encryption(&version, &held.headers))
        {
            self.probes.forget();
            let why = "the target has stored it unencrypted; delete that copy, and turn on the target's encryption";
            return Err(SendError::refused(why.into()));
        }
        Ok(Amount { versions: 1, bytes })
    }

    async fn upload(&self, mut headers: Vec<(String, String)>, mut body: BodyParts) -> SendResult<()> {
        let malformed = || SendError::Retry("the target's answer to an upload in parts is not S3's".into());
        headers.push(("content-length".into(), "0".into()));
        let call = TargetCall {
            headers,
            ..self.call(Method::POST, vec![("uploads", String::new())])
        };
        let created = self.target.send(call).await?.successful()?;
        let created = xml::parse(&created.body, "InitiateMultipartUploadResult").map_err(|_| malformed())?;
        let id = created.child_text("UploadId").ok_or_else(malformed)?.to_owned();
        let mut open = OpenUpload(Some((self.target.clone(), self.key.to_owned(), id.clone())));
        let (mut document, mut number) = (String::from("<CompleteMultipartUpload>"), 0_u32);
        while body.bytes_left > 0 {
            number += 1;
            let query = vec![("partNumber", number.to_string()), ("uploadId", id.clone())];
            let stored = self
                .send_body(self.call(Method::PUT, query), body.next_part().await?)
                .await?;
            let etag = headers::value(&stored.headers, "etag").filter(|etag| !etag.contains(['<', '&']));
            let etag = etag.ok_or_else(malformed)?;
            document += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
        }
        document += "</CompleteMultipartUpload>";
        let call = self.call(Method::POST, vec![("uploadId", id)]);
        let completed = self.send_body(call, vec![document.into()]).await?;
        // Parses the answer, because S3 reports a late failure of a completion under the status 200.
        if xml::parse(&completed.body, "CompleteMultipartUploadResult").is_err() {
            return Err(completed.error());
        }
        open.0 = None;
        Ok(())
    }
}

/// A guard that aborts a multipart upload at the target if the sending fails or is cancelled.
struct OpenUpload(Option<(ReplicationTarget, String, String)>);

impl Drop for OpenUpload {
    fn drop(&mut self) {
        let Some(((target, key, id), runtime)) = self.0.take().zip(tokio::runtime::Handle::try_current().ok()) else {
            return;
        };
        runtime.spawn(async move {
            let call = TargetCall {
                method: Method::DELETE,
                key: &key,
                query: vec![("uploadId", id)],
                ..TargetCall::default()
            };
            if let Err(error) = target.send(call).await.and_then(TargetAnswer::successful) {
                tracing::warn!(remote = target.rules.remote, object = key, %error, "an upload stays open at the target");
            }
        });
    }
}

/// Cuts a body into parts of equal length for the target, whatever parts it has in this cluster.
struct BodyParts {
    frames: BoxStream<'static, SendResult<VersionFrame>>,
    piece: Bytes,
    bytes_left: u64,
    part_bytes: u64,
}

impl BodyParts {
    async fn next_part(&mut self) -> SendResult<Vec<Bytes>> {
        let (mut pieces, mut wanted) = (Vec::new(), self.part_bytes.min(self.bytes_left));
        self.bytes_left -= wanted;
        while wanted > 0 {
            while self.piece.is_empty() {
                match self.frames.try_next().await? {
                    Some(VersionFrame::Data(data)) => self.piece = data,
                    Some(_) => {}
                    None => return Err(SendError::Retry("its body here is shorter than its size".into())),
                }
            }
            let length = wanted.min(self.piece.len() as u64);
            pieces.push(self.piece.split_to(length as usize));
            wanted -= length;
        }
        Ok(pieces)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_could_name_another_path_are_not_sent() {
        assert!(["a", "a/b..c/", "/a", ".a"].into_iter().all(is_safe_path));
        assert!(
            !["..", ".", "a/../b", "a\\..\\b", "a/./b", "/", "//"]
                .into_iter()
                .any(is_safe_path)
        );
    }

    #[test]
    fn a_copy_has_the_digest_of_its_original() {
        let original = PortableVersion {
            headers: vec![("content-type".into(), "text/plain".into())],
            ..PortableVersion::default()
        };
        let mut copy = PortableVersion {
            headers: put_headers(&original).unwrap(),
            id: "another".into(),
            ..original.clone()
        };
        assert_eq!(digest(&copy), digest(&original));
        copy.headers[0].1 = "text/html".into();
        assert_ne!(digest(&copy), digest(&original));
    }

    #[test]
    fn a_copy_is_recognised_without_our_metadata_but_not_without_its_encryption() {
        for (length, has_room) in [(10, true), (1_990, false)] {
            let mut version = PortableVersion {
                headers: vec![("x-amz-meta-a".into(), "x".repeat(length))],
                etag: "e".into(),
                ..PortableVersion::default()
            };
            let mut sent = put_headers(&version).unwrap();
            sent.extend([("etag".into(), "\"e\"".into()), ("content-length".into(), "0".into())]);
            let held: HeaderMap = sent
                .iter()
                .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
                .collect();
            assert_eq!(held.contains_key(VERSION_METADATA), has_room);
            assert!(is_copy_of(&version, &held, false));
            version.encryption = Some(PortableEncryption::ClusterKey);
            assert!(!is_copy_of(&version, &held, true));
            (version.encryption, version.etag) = (None, "other".into());
            assert!(!is_copy_of(&version, &held, true));
        }
    }
}
