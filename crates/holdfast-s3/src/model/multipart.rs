//! What clients say of a multipart upload: its id, part numbers, and the parts that they choose.

use std::fmt;

use holdfast_digest::{Digest, Md5};

use crate::encoding::binary::{from_hex, hex};
use crate::error::{S3Error, S3Result};
use crate::limits::PART_NUMBER_MAX;
use crate::model::checksum::{Checksum, UploadChecksum};
use crate::model::write_conditions::WriteConditions;

/// An upload id as S3 clients see it: the cluster's id for the upload, followed by the chosen checksum.
///
/// With this suffix, a part can be received without reading the upload and its list of parts, which would take O(n²)
/// for n parts. The completion does not trust the suffix, and uses the stored upload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UploadName {
    pub id: u128,
    pub checksum: Option<UploadChecksum>,
}

impl UploadName {
    pub fn parse(text: &str) -> S3Result<Self> {
        let unknown = || S3Error::no_such_upload().with("UploadId", text);
        let mut fields = text.splitn(3, '-');
        Ok(Self {
            id: u128::from_be_bytes(fields.next().and_then(from_hex).ok_or_else(unknown)?),
            checksum: UploadChecksum::from_names(fields.next(), fields.next()).map_err(|_| unknown())?,
        })
    }
}

impl fmt::Display for UploadName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = self
            .checksum
            .map(|chosen| format!("-{}-{}", chosen.algorithm.name(), chosen.kind.name()));
        write!(f, "{:032x}{}", self.id, suffix.unwrap_or_default().to_lowercase())
    }
}

/// A request to make an object of parts. The completion fails unless the object matches what the
/// request declares.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UploadCompletion {
    /// The parts to assemble, at least one, in the order in which the client listed them.
    pub parts: Vec<CompletedPart>,
    pub size: Option<u64>,
    /// The object's checksum as the client declares it. A composite value may lack its number of parts.
    pub checksum: Option<Checksum>,
    /// The conditions that the object being replaced must meet.
    pub conditions: WriteConditions,
    /// Whether the replaced object must have the upload's tags: see
    /// [`IF_SAME_TAGS_HEADER`](super::evidence::IF_SAME_TAGS_HEADER).
    pub requires_same_tags: bool,
}

/// A part that the client lists in `CompleteMultipartUpload`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CompletedPart {
    pub number: u16,
    /// The part's ETag, without quotes.
    pub etag: String,
    pub checksums: Vec<Checksum>,
}

pub fn part_number(text: &str) -> S3Result<u16> {
    let number = text
        .parse()
        .ok()
        .filter(|number| (1..=PART_NUMBER_MAX).contains(number));
    number.ok_or_else(|| S3Error::invalid_argument("partNumber", text, "must be an integer between 1 and 10000"))
}

/// The ETag of a multipart object: the MD5 of its parts' MD5s, `-`, and the number of parts. `None`
/// if an ETag is no MD5.
pub fn etag_of_parts<'a>(etags: impl IntoIterator<Item = &'a str>) -> Option<String> {
    let digests: Vec<[u8; 16]> = etags.into_iter().map(from_hex).collect::<Option<_>>()?;
    Some(format!(
        "{}-{}",
        hex(&Md5::digest(digests.as_flattened())),
        digests.len()
    ))
}
