//! Validates what a sender says of a version and its parts. A sender may have no right but `s3:ReplicateObject`, so it
//! must not store anything that an export could not have produced.

use holdfast_core::import::VersionFacts;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::{KEY_BYTES_MAX, PartId, VersionId};
use holdfast_core::types::import::ID_HEADER;
use holdfast_core::types::lock::{LOCK_HEADER, Lock};
use holdfast_core::types::sealed::{SEALED_HEADER, plain_bytes, sealed_bytes};
use holdfast_core::wire::format::limit::ETAG_BYTES_MAX;
use holdfast_node::clock::unix_ms;
use holdfast_s3::error::ErrorCode::InvalidArgument;
use holdfast_s3::error::S3Result;
use holdfast_s3::limits::{BODY_BYTES_MAX, GRANTS_MAX, PART_NUMBER_MAX};
use holdfast_s3::model::checksum::Algorithm;
use holdfast_s3::model::encryption::{
    CONTEXT_HEADER, CUSTOMER_ALGORITHM_HEADER, Encryption, KMS_KEY_HEADER, SSE_HEADER,
};
use holdfast_s3::model::tags::Tags;
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::model::{acl, object_headers, tags};
use holdfast_s3::portable::{PortableEncryption, PortablePart, PortableVersion};
use http::{HeaderMap, HeaderName, HeaderValue};

use super::describe::is_portable;
use crate::attributes::{Attributes, StoredHeaders};
use crate::features::imports::writes::can_lock;

/// The longest accepted `stamp`, the sender's opaque name for a version's write. This release writes 50 bytes.
const STAMP_BYTES_MAX: usize = 256;
/// The longest checksum that is accepted: SHA-512 in base64 has 88 bytes, and a count of parts may follow.
const CHECKSUM_BYTES_MAX: usize = 96;
/// The latest accepted date of a version: the end of the year 9999, because HTTP has no form for a later one.
const DATE_MS_MAX: u64 = 253_402_300_799_999;

/// A received version that has passed validation, and may be stored.
pub(super) struct CheckedVersion {
    pub(super) facts: VersionFacts,
    pub(super) stamp: String,
    pub(super) is_hidden_sibling: bool,
    /// The headers to store with the version, except those of an encryption key that this cluster creates.
    pub(super) headers: StoredHeaders,
    /// How this cluster encrypts the body.
    pub(super) encryption: Option<Encryption>,
    /// Whether the body arrives encrypted with a customer's key (SSE-C).
    pub(super) is_sealed: bool,
}

fn require(holds: bool, rule: &str) -> S3Result<()> {
    if holds {
        return Ok(());
    }
    Err(InvalidArgument.because(format!("The version is invalid: {rule}.")))
}

/// Validates a received version's key, id and write name (`stamp`), and returns its id in this cluster.
pub(super) fn check_address(key: &str, id: &str, stamp: &str) -> S3Result<VersionId> {
    require((1..=KEY_BYTES_MAX).contains(&key.len()), "a key has 1 to 1024 bytes")?;
    require(stamp.len() <= STAMP_BYTES_MAX, "its stamp is too long")?;
    VersionName::parse(id)?;
    Ok(VersionId::of_source(id))
}

pub(super) fn check_version(bucket: &Bucket, offered: PortableVersion) -> S3Result<CheckedVersion> {
    let version = check_address(&offered.key, &offered.id, &offered.stamp)?;
    let PortableVersion {
        is_marker,
        is_hidden_sibling,
        etag,
        size,
        date_ms,
        mut headers,
        ..
    } = offered;
    require(
        bucket.settings.versioning.has_versions() || version.is_null() && !is_marker,
        "ids and delete markers need a bucket with versioning",
    )?;
    require(
        !is_hidden_sibling || version.is_null() && !is_marker,
        "only a value of the null version can be a hidden sibling",
    )?;
    require(
        !is_marker || etag.is_empty() && size == 0 && headers.is_empty() && offered.encryption.is_none(),
        "a delete marker has neither content nor headers",
    )?;
    require(
        etag.len() <= ETAG_BYTES_MAX && !etag.contains(char::is_control),
        "its ETag is too long, or has a control character",
    )?;
    require(size <= BODY_BYTES_MAX * u64::from(PART_NUMBER_MAX), "it is too large")?;
    require(date_ms <= DATE_MS_MAX, "its date lies after the year 9999")?;
    check_headers(&headers)?;
    if !can_lock(bucket) {
        let is_locked = Attributes::new(&headers).get::<Lock>().is_active(unix_ms());
        require(!is_locked, "it is locked, but the bucket allows no lock")?;
        headers.retain(|(name, _)| name != LOCK_HEADER);
    }
    if offered.id != version.to_string() {
        headers.push((ID_HEADER.to_owned(), offered.id));
    }
    let is_sealed = matches!(offered.encryption, Some(PortableEncryption::CustomerKey { .. }));
    let encryption = match offered.encryption {
        None => None,
        Some(PortableEncryption::ClusterKey) => Some(Encryption::ClusterKey),
        Some(PortableEncryption::NamedKey { id, context }) => {
            let request = [
                (SSE_HEADER, "aws:kms"),
                (KMS_KEY_HEADER, &id),
                (CONTEXT_HEADER, &context),
            ];
            Encryption::from_headers(&header_map(request)?)?
        }
        Some(PortableEncryption::CustomerKey { headers: seal }) => {
            check_seal(&seal)?;
            headers.extend(seal);
            None
        }
    };
    Ok(CheckedVersion {
        facts: VersionFacts {
            version,
            is_marker,
            etag,
            size,
            date_ms,
        },
        stamp: offered.stamp,
        is_hidden_sibling,
        headers: object_headers::sort_and_check(headers)?,
        encryption,
        is_sealed,
    })
}

fn header_map<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> S3Result<HeaderMap> {
    let mut map = HeaderMap::new();
    for (name, value) in pairs {
        let pair = (HeaderName::from_lowercase(name.as_bytes()).ok()).zip(HeaderValue::from_str(value).ok());
        let is_new = pair.is_some_and(|(name, value)| matches!(map.try_insert(name, value), Ok(None)));
        require(is_new, &format!("its header {name:.64?} is malformed or repeated"))?;
    }
    Ok(map)
}

fn check_headers(headers: &[(String, String)]) -> S3Result<()> {
    object_headers::from_request(&header_map(headers.iter().map(|(name, value)| (&**name, &**value)))?)?;
    for (name, value) in headers {
        let is_valid = match name.as_str() {
            tags::STORED_HEADER => Tags::is_stored_form(value),
            acl::STORED_HEADER => !value.is_empty() && value.split(' ').count() <= GRANTS_MAX + 1,
            LOCK_HEADER => !value.is_empty() && Lock::decode(Some(value)).encode() == *value,
            name if Algorithm::from_header(name).is_some() => is_checksum(value),
            name => is_portable(name),
        };
        if !is_valid {
            return require(
                false,
                &format!("its header {name:.64} is malformed, or cannot be stored"),
            );
        }
    }
    Ok(())
}

fn is_checksum(value: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=-".contains(&byte);
    value.len() <= CHECKSUM_BYTES_MAX && value.bytes().all(is_allowed)
}

/// Validates received SSE-C headers. Requiring the algorithm header keeps a sender from naming a key of this cluster.
fn check_seal(headers: &[(String, String)]) -> S3Result<()> {
    let seal = Attributes::new(headers).seal().ok().flatten();
    let is_valid = headers.len() == 2
        && object_headers::get(headers, CUSTOMER_ALGORITHM_HEADER) == Some("AES256")
        && object_headers::get(headers, SEALED_HEADER).is_some_and(|text| !text.contains(char::is_control))
        && seal.is_some_and(|seal| seal.check.is_some());
    require(is_valid, "the headers of its customer's key are malformed")
}

/// A received part that has passed validation, and may be stored.
pub(super) struct CheckedPart {
    /// The part's size as clients see it, without the overhead of encryption.
    pub(super) size: u64,
    /// The id from which the encryption key of an SSE-C part is derived.
    pub(super) key_id: Option<PartId>,
}

impl CheckedVersion {
    /// Whether the ETag is that of a multipart body. Readers rely on the ETag, so the frames must agree with it.
    pub(super) fn has_parts(&self) -> bool {
        self.facts.etag.contains('-')
    }

    /// Validates a received part. `previous` is the number of the preceding part, or 0.
    pub(super) fn check_part(&self, part: &PortablePart, previous: u16) -> S3Result<CheckedPart> {
        let size = if self.is_sealed {
            plain_bytes(part.length)
        } else {
            part.length
        };
        require(
            size <= self.facts.size && (!self.is_sealed || sealed_bytes(size) == part.length),
            "a part has an impossible length",
        )?;
        if !self.has_parts() {
            require(
                (part.number, part.is_last, size) == (0, true, self.facts.size),
                "its ETag and size call for one part with the number 0 and all bytes",
            )?;
            require(
                part.checksums.is_empty() && part.key_id.is_none(),
                "only numbered parts have checksums",
            )?;
            return Ok(CheckedPart { size, key_id: None });
        }
        require(
            previous < part.number && part.number <= PART_NUMBER_MAX,
            "part numbers must ascend from 1 to 10,000",
        )?;
        let is_valid = |(name, value): &(String, String)| Algorithm::from_header(name).is_some() && is_checksum(value);
        require(
            part.checksums.len() <= 1 && part.checksums.iter().all(is_valid),
            "the checksum of a part is malformed",
        )?;
        let key_id = part
            .key_id
            .as_deref()
            .and_then(|hex| u128::from_str_radix(hex, 16).ok());
        require(
            key_id.is_some() == self.is_sealed && part.key_id.is_some() == self.is_sealed,
            "exactly the parts of a customer's key have a key id",
        )?;
        let key_id = key_id.map(PartId);
        Ok(CheckedPart { size, key_id })
    }
}
