//! The digests that a client declares for a body, and their comparison with what arrived.
//!
//! **Invariant.** Nothing is committed before [`DeclaredDigests::verify`] has passed.

use http::HeaderMap;

use crate::encoding::binary::{base64, from_base64, hex};
use crate::encoding::headers;
use crate::error::ErrorCode::{BadDigest, InvalidDigest, InvalidRequest, XAmzContentSHA256Mismatch};
use crate::error::{S3Error, S3Result};
use crate::model::checksum::{ALGORITHM_HEADER, Algorithm, Checksum, HEADER_PREFIX};

/// The digests that a client declares for a request body.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DeclaredDigests {
    /// The MD5 that `Content-MD5` declares.
    pub md5: Option<[u8; 16]>,
    /// The SHA-256 that the signature covers.
    pub sha256: Option<[u8; 32]>,
    /// The algorithm of the checksum to compute and to store.
    pub algorithm: Option<Algorithm>,
    /// The value that the body's checksum must have. If it comes in a trailer, it is known only after the body.
    pub checksum: Option<String>,
}

/// The digests computed from a body: always its MD5, and its SHA-256 and checksum if they were declared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BodyDigests {
    pub md5: [u8; 16],
    pub sha256: Option<[u8; 32]>,
    pub checksum: Option<Checksum>,
}

impl DeclaredDigests {
    /// The digests in the headers of a write. `trailer`: the checksum that will follow the body.
    pub fn from_headers(headers: &HeaderMap, trailer: Option<Algorithm>) -> S3Result<Self> {
        let (mut algorithm, checksum) = match (declared_checksum(headers)?, trailer) {
            (Some(_), Some(_)) => return Err(several()),
            (Some(Checksum { algorithm, value }), None) if from_base64(&value).is_none() => {
                return Err(InvalidRequest.because(format!("Value for {} header is invalid.", algorithm.header())));
            }
            (Some(Checksum { algorithm, value }), None) => (Some(algorithm), Some(value)),
            (None, trailer) => (trailer, None),
        };
        for header in ["x-amz-sdk-checksum-algorithm", ALGORITHM_HEADER] {
            let Some(name) = headers::value(headers, header) else {
                continue;
            };
            let named = Algorithm::from_name(&name)?;
            if *algorithm.get_or_insert(named) != named {
                return Err(BadDigest.because(format!("{header} names {name}, but the request has another checksum.")));
            }
        }
        Ok(Self {
            md5: content_md5(headers)?,
            sha256: None,
            algorithm,
            checksum,
        })
    }

    /// Compares the declared digests with those of the body.
    pub fn verify(&self, body: &BodyDigests) -> S3Result<()> {
        let differs =
            |what: &str| format!("The {what} you specified did not match what we received; nothing was changed.");
        if let Some(declared) = self.sha256.filter(|_| self.sha256 != body.sha256) {
            return Err(XAmzContentSHA256Mismatch
                .because(differs("x-amz-content-sha256"))
                .with("ClientComputedContentSHA256", hex(&declared))
                .with("S3ComputedContentSHA256", hex(&body.sha256.unwrap_or_default())));
        }
        if let Some(declared) = self.md5.filter(|declared| *declared != body.md5) {
            let error = BadDigest
                .because(differs("Content-MD5"))
                .with("ExpectedDigest", base64(&declared));
            return Err(error.with("CalculatedDigest", base64(&body.md5)));
        }
        if self.checksum.is_some() && self.checksum.as_ref() != body.checksum.as_ref().map(|ours| &ours.value) {
            return Err(BadDigest.because(differs(self.algorithm.map_or("checksum", Algorithm::name))));
        }
        Ok(())
    }
}

/// The single `x-amz-checksum-*` value in the headers, if any. An unknown algorithm is refused, because its sender
/// relies on a check that would not happen.
pub fn declared_checksum(headers: &HeaderMap) -> S3Result<Option<Checksum>> {
    let mut found = None;
    for (name, value) in headers {
        let algorithm = match name.as_str().strip_prefix(HEADER_PREFIX) {
            None | Some("algorithm" | "type" | "mode") => continue,
            Some(name) => Algorithm::from_name(name)?,
        };
        let value = String::from_utf8_lossy(value.as_bytes()).into_owned();
        if found.replace(Checksum { algorithm, value }).is_some() {
            return Err(several());
        }
    }
    Ok(found)
}

pub(crate) fn content_md5(headers: &HeaderMap) -> S3Result<Option<[u8; 16]>> {
    let Some(value) = headers::value(headers, "content-md5") else {
        return Ok(None);
    };
    let md5 = from_base64(&value).and_then(|bytes| bytes.try_into().ok());
    md5.map(Some)
        .ok_or_else(|| InvalidDigest.because("The Content-MD5 you specified is not 16 bytes in base64."))
}

fn several() -> S3Error {
    InvalidRequest.because("Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.")
}
