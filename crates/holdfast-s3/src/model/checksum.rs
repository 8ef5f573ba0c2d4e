//! The ten checksum algorithms of S3, for one body and for bodies made of parts.
//!
//! **Invariant.** A value is in base64. One with a `-` is *composite*: the hash of the parts' hashes, then the number
//! of parts. Base64 has no `-`, so a stored value alone shows its type.
//!
//! Source: "Checking object integrity in Amazon S3".

use crc_fast::CrcAlgorithm;
use sha2::Digest;
use xxhash_rust::xxh3::Xxh3Default;
use xxhash_rust::xxh64::Xxh64;

pub use crate::encoding::binary::from_hex;
use crate::encoding::binary::{base64, from_base64};
use crate::error::ErrorCode::InvalidRequest;
use crate::error::S3Result;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Algorithm {
    Crc32,
    Crc32c,
    Crc64Nvme,
    Sha1,
    Sha256,
    Sha512,
    Md5,
    XxHash64,
    XxHash3,
    XxHash128,
}

/// Each algorithm with its header and its XML element, in the order of the enum.
const NAMES: [(Algorithm, &str, &str); 10] = [
    (Algorithm::Crc32, "x-amz-checksum-crc32", "ChecksumCRC32"),
    (Algorithm::Crc32c, "x-amz-checksum-crc32c", "ChecksumCRC32C"),
    (Algorithm::Crc64Nvme, "x-amz-checksum-crc64nvme", "ChecksumCRC64NVME"),
    (Algorithm::Sha1, "x-amz-checksum-sha1", "ChecksumSHA1"),
    (Algorithm::Sha256, "x-amz-checksum-sha256", "ChecksumSHA256"),
    (Algorithm::Sha512, "x-amz-checksum-sha512", "ChecksumSHA512"),
    (Algorithm::Md5, "x-amz-checksum-md5", "ChecksumMD5"),
    (Algorithm::XxHash64, "x-amz-checksum-xxhash64", "ChecksumXXHASH64"),
    (Algorithm::XxHash3, "x-amz-checksum-xxhash3", "ChecksumXXHASH3"),
    (Algorithm::XxHash128, "x-amz-checksum-xxhash128", "ChecksumXXHASH128"),
];

/// The prefix of every header about checksums.
pub const HEADER_PREFIX: &str = "x-amz-checksum-";
pub const ALGORITHM_HEADER: &str = "x-amz-checksum-algorithm";
pub const TYPE_HEADER: &str = "x-amz-checksum-type";

impl Algorithm {
    pub fn all() -> impl Iterator<Item = Self> {
        NAMES.iter().map(|(algorithm, ..)| *algorithm)
    }

    /// The header that carries a checksum of this algorithm.
    #[must_use]
    pub const fn header(self) -> &'static str {
        NAMES[self as usize].1
    }

    /// The XML element that carries a checksum of this algorithm.
    #[must_use]
    pub const fn element(self) -> &'static str {
        NAMES[self as usize].2
    }

    #[must_use]
    pub fn name(self) -> &'static str {
        &self.element()["Checksum".len()..]
    }

    /// Parses the name of a checksum algorithm, ignoring case.
    pub fn from_name(name: &str) -> S3Result<Self> {
        Self::all()
            .find(|algorithm| algorithm.name().eq_ignore_ascii_case(name))
            .ok_or_else(|| {
                let known = Self::all().map(Self::name).collect::<Vec<_>>().join(", ");
                InvalidRequest.because(format!(
                    "The checksum algorithm {name} is unsupported. Use one of {known}."
                ))
            })
    }

    /// The algorithm whose checksum `header` carries. `header` must be in lower case.
    #[must_use]
    pub fn from_header(header: &str) -> Option<Self> {
        Self::all().find(|algorithm| algorithm.header() == header)
    }

    /// Computes the checksum of `bytes` with this algorithm.
    #[must_use]
    pub fn of(self, bytes: &[u8]) -> Checksum {
        let mut hasher = ChecksumHasher::new(self);
        hasher.update(bytes);
        hasher.finish()
    }

    const fn crc(self) -> Option<CrcAlgorithm> {
        match self {
            Self::Crc32 => Some(CrcAlgorithm::Crc32IsoHdlc),
            Self::Crc32c => Some(CrcAlgorithm::Crc32Iscsi),
            Self::Crc64Nvme => Some(CrcAlgorithm::Crc64Nvme),
            _ => None,
        }
    }

    fn crc_value(self, crc: u64) -> String {
        base64(&crc.to_be_bytes()[if self == Self::Crc64Nvme { 0 } else { 4 }..])
    }
}

/// The checksum of an object or a part.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Checksum {
    pub algorithm: Algorithm,
    pub value: String,
}

/// What the checksum of an object covers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChecksumType {
    /// The checksum covers the checksums of the object's parts.
    Composite,
    /// The checksum covers the object's bytes.
    FullObject,
}

impl ChecksumType {
    #[must_use]
    pub fn of(value: &str) -> Self {
        if value.contains('-') {
            Self::Composite
        } else {
            Self::FullObject
        }
    }

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Composite => "COMPOSITE",
            Self::FullObject => "FULL_OBJECT",
        }
    }

    /// Parses the name of a checksum type, ignoring case.
    pub fn from_name(name: &str) -> S3Result<Self> {
        let found = [Self::Composite, Self::FullObject]
            .into_iter()
            .find(|kind| kind.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| InvalidRequest.because("x-amz-checksum-type must be COMPOSITE or FULL_OBJECT."))
    }
}

/// The checksum that was chosen when a multipart upload was created.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UploadChecksum {
    pub algorithm: Algorithm,
    pub kind: ChecksumType,
}

impl UploadChecksum {
    /// Parses the names of a checksum's algorithm and type, and refuses pairs that S3 does not offer.
    pub fn from_names(algorithm: Option<&str>, kind: Option<&str>) -> S3Result<Option<Self>> {
        let algorithm = match (algorithm, kind) {
            (Some(name), _) => Algorithm::from_name(name)?,
            (None, None) => return Ok(None),
            (None, Some(_)) => return Err(InvalidRequest.because(format!("{TYPE_HEADER} needs {ALGORITHM_HEADER}."))),
        };
        let kind = match kind.map(ChecksumType::from_name).transpose()? {
            None | Some(ChecksumType::Composite) if algorithm != Algorithm::Crc64Nvme => ChecksumType::Composite,
            None | Some(ChecksumType::FullObject) if algorithm.crc().is_some() => ChecksumType::FullObject,
            _ => {
                let (kind, name) = (kind.unwrap_or_default(), algorithm.name());
                return Err(InvalidRequest.because(format!("The {kind} checksum type cannot be used with {name}.")));
            }
        };
        Ok(Some(Self { algorithm, kind }))
    }

    /// Computes the checksum of a multipart object from the checksum and the length of each part. `None` if a part's
    /// checksum is not base64.
    #[must_use]
    pub fn of_parts(self, parts: &[(&str, u64)]) -> Option<Checksum> {
        let algorithm = self.algorithm;
        let values: Vec<Vec<u8>> = parts
            .iter()
            .map(|(value, _)| from_base64(value))
            .collect::<Option<_>>()?;
        let value = match self.kind {
            ChecksumType::Composite => format!("{}-{}", algorithm.of(&values.concat()).value, parts.len()),
            ChecksumType::FullObject => {
                let crc = algorithm.crc()?;
                // Combining starts from 0, which is the CRC of no bytes in all three CRC algorithms.
                algorithm.crc_value(values.iter().zip(parts).fold(0, |before, (value, (_, length))| {
                    let value = value.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
                    crc_fast::checksum_combine(crc, before, value, *length)
                }))
            }
        };
        Some(Checksum { algorithm, value })
    }
}

/// A checksum that is being computed.
pub struct ChecksumHasher(Algorithm, State);

enum State {
    Crc(crc_fast::Digest),
    Sha1(sha1::Sha1),
    Sha256(holdfast_digest::BodySha256),
    Sha512(sha2::Sha512),
    Md5(holdfast_digest::Md5),
    Xxh64(Xxh64),
    Xxh3(Box<Xxh3Default>),
}

impl ChecksumHasher {
    #[must_use]
    pub fn new(algorithm: Algorithm) -> Self {
        let crc = |crc| State::Crc(crc_fast::Digest::new(crc));
        let state = match algorithm {
            Algorithm::Crc32 => crc(CrcAlgorithm::Crc32IsoHdlc),
            Algorithm::Crc32c => crc(CrcAlgorithm::Crc32Iscsi),
            Algorithm::Crc64Nvme => crc(CrcAlgorithm::Crc64Nvme),
            Algorithm::Sha1 => State::Sha1(Digest::new()),
            Algorithm::Sha256 => State::Sha256(holdfast_digest::BodySha256::default()),
            Algorithm::Sha512 => State::Sha512(Digest::new()),
            Algorithm::Md5 => State::Md5(Digest::new()),
            Algorithm::XxHash64 => State::Xxh64(Xxh64::new(0)),
            Algorithm::XxHash3 | Algorithm::XxHash128 => State::Xxh3(Box::default()),
        };
        Self(algorithm, state)
    }

    pub fn update(&mut self, bytes: &[u8]) {
        match &mut self.1 {
            State::Crc(state) => state.update(bytes),
            State::Sha1(state) => state.update(bytes),
            State::Sha256(state) => state.update(bytes),
            State::Sha512(state) => state.update(bytes),
            State::Md5(state) => state.update(bytes),
            State::Xxh64(state) => state.update(bytes),
            State::Xxh3(state) => state.update(bytes),
        }
    }

    #[must_use]
    pub fn finish(self) -> Checksum {
        let algorithm = self.0;
        let value = match self.1 {
            State::Crc(state) => algorithm.crc_value(state.finalize()),
            State::Sha1(state) => base64(&state.finalize()),
            State::Sha256(state) => base64(&state.finish()),
            State::Sha512(state) => base64(&state.finalize()),
            State::Md5(state) => base64(&state.finalize()),
            State::Xxh64(state) => base64(&state.digest().to_be_bytes()),
            State::Xxh3(state) if algorithm == Algorithm::XxHash3 => base64(&state.digest().to_be_bytes()),
            State::Xxh3(state) => base64(&state.digest128().to_be_bytes()),
        };
        Checksum { algorithm, value }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoding::binary::hex;

    /// The check values of the CRC catalogue, FIPS 180, RFC 1321 and xxHash begin like this.
    #[test]
    fn values_of_known_inputs() {
        for (name, input, beginning) in [
            ("crc32", "123456789", "cbf43926"),
            ("crc32c", "123456789", "e3069283"),
            ("crc64nvme", "123456789", "ae8b14860a799888"),
            ("sha1", "abc", "a9993e364706816a"),
            ("sha256", "abc", "ba7816bf8f01cfea"),
            ("sha512", "abc", "ddaf35a193617aba"),
            ("md5", "abc", "900150983cd24fb0"),
            ("xxhash64", "", "ef46db3751d8e999"),
            ("xxhash3", "", "2d06800538d394c2"),
            ("xxhash128", "", "99aa06d3014798d8"),
        ] {
            let algorithm = Algorithm::from_name(name).unwrap();
            assert_eq!(
                Algorithm::from_header(&format!("{HEADER_PREFIX}{name}")),
                Some(algorithm)
            );
            let value = from_base64(&algorithm.of(input.as_bytes()).value).unwrap();
            assert!(hex(&value).starts_with(beginning), "{name}");
        }
    }

    #[test]
    fn parts_combine_to_the_whole() {
        let parts = [vec![7; 100_001], vec![9; 54_321], Vec::new()];
        for name in ["CRC32", "CRC32C", "CRC64NVME"] {
            let chosen = UploadChecksum::from_names(Some(name), Some("FULL_OBJECT"))
                .unwrap()
                .unwrap();
            let [a, b, c] = parts.each_ref().map(|part| chosen.algorithm.of(part).value);
            let whole = chosen.of_parts(&[(&a, 100_001), (&b, 54_321), (&c, 0)]);
            assert_eq!(whole, Some(chosen.algorithm.of(&parts.concat())));
        }
        assert!(UploadChecksum::from_names(Some("SHA1"), Some("FULL_OBJECT")).is_err());
        assert!(UploadChecksum::from_names(Some("CRC64NVME"), Some("COMPOSITE")).is_err());
    }
}
