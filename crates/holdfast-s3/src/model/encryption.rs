//! What requests say about server-side encryption. The server chooses the cipher.

use base64_simd::STANDARD;
use holdfast_digest::{Digest, Md5};
use http::HeaderMap;

use crate::encoding::headers;
use crate::error::ErrorCode::{InvalidArgument, InvalidEncryptionAlgorithmError};
use crate::error::{S3Error, S3Result};
use crate::model::names::ACCOUNT;

/// The header that selects server-side encryption. Its name is also the prefix of the other encryption headers.
pub const SSE_HEADER: &str = "x-amz-server-side-encryption";
pub const KMS_KEY_HEADER: &str = "x-amz-server-side-encryption-aws-kms-key-id";
pub const CONTEXT_HEADER: &str = "x-amz-server-side-encryption-context";
pub const CUSTOMER_ALGORITHM_HEADER: &str = "x-amz-server-side-encryption-customer-algorithm";
pub const CUSTOMER_MD5_HEADER: &str = "x-amz-server-side-encryption-customer-key-md5";
/// The KMS key that is used if an SSE-KMS request names none. This key always exists.
pub const KMS_KEY_DEFAULT: &str = "aws/s3";

/// With which key an object is encrypted.
#[derive(Clone, Debug)]
pub enum Encryption {
    /// SSE-S3: the object is encrypted with the cluster's key.
    ClusterKey,
    /// SSE-KMS: the object is encrypted with a named key. `id` is as the client wrote it, and `context` is JSON in
    /// base64 or empty.
    NamedKey { id: String, context: String },
    /// SSE-C: the object is encrypted with a key that the client sends.
    CustomerKey(CustomerKey),
}

#[derive(Clone)]
pub struct CustomerKey(pub [u8; 32]);

impl std::fmt::Debug for CustomerKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CustomerKey")
    }
}

impl Encryption {
    pub(crate) fn of(algorithm: &str, id: Option<String>, context: Option<String>) -> S3Result<Self> {
        let is_json = |text: &String| {
            let bytes = STANDARD.decode_to_vec(text).unwrap_or_default();
            serde_json::from_slice::<serde_json::Value>(&bytes).is_ok_and(|value| value.is_object())
        };
        match algorithm {
            "aws:kms" if context.as_ref().is_none_or(is_json) => Ok(Self::NamedKey {
                id: id.unwrap_or_else(|| format!("alias/{KMS_KEY_DEFAULT}")),
                context: context.unwrap_or_default(),
            }),
            "aws:kms" => Err(InvalidArgument.because(format!("{CONTEXT_HEADER} must be a JSON object in base64."))),
            "aws:kms:dsse" => Err(S3Error::not_implemented("Encryption in two layers")),
            _ if id.is_some() || context.is_some() => Err(S3Error::invalid_argument(
                SSE_HEADER,
                algorithm,
                "must be aws:kms to go with a key id or a context",
            )),
            "AES256" => Ok(Self::ClusterKey),
            _ => Err(S3Error::invalid_argument(
                SSE_HEADER,
                algorithm,
                "must be AES256 or aws:kms",
            )),
        }
    }

    pub fn from_headers(sent: &HeaderMap) -> S3Result<Option<Self>> {
        if !sent.keys().any(|name| name.as_str().starts_with(SSE_HEADER)) {
            return Ok(None);
        }
        let given = [SSE_HEADER, KMS_KEY_HEADER, CONTEXT_HEADER].map(|name| value(sent, name));
        match (given, Self::of_customer(sent, SSE_HEADER)?) {
            ([None, None, None], customer) => Ok(customer),
            ([algorithm, id, context], None) => Self::of(&algorithm.unwrap_or_default(), id, context).map(Some),
            _ => Err(InvalidArgument.because("A customer's key cannot be combined with another kind of encryption.")),
        }
    }

    /// Reads an SSE-C key from the headers that begin with `prefix`. No error message contains the key.
    pub(crate) fn of_customer(sent: &HeaderMap, prefix: &str) -> S3Result<Option<Self>> {
        let given = ["algorithm", "key", "key-md5"].map(|name| value(sent, &format!("{prefix}-customer-{name}")));
        let (key, md5) = match given {
            [None, None, None] => return Ok(None),
            [Some(algorithm), ..] if algorithm != "AES256" => {
                return Err(
                    InvalidEncryptionAlgorithmError.because("The algorithm of a customer's key must be AES256.")
                );
            }
            [Some(_), Some(key), Some(md5)] => (key, md5),
            _ => {
                return Err(
                    InvalidArgument.because(format!("Send all of {prefix}-customer-algorithm, -key and -key-MD5."))
                );
            }
        };
        let key = STANDARD
            .decode_to_vec(key)
            .ok()
            .and_then(|key| <[u8; 32]>::try_from(key).ok());
        let key = key.ok_or_else(|| InvalidArgument.because("A customer's key must be 32 bytes in base64."))?;
        if STANDARD.encode_to_string(Md5::digest(key)) != md5 {
            return Err(InvalidArgument.because("The MD5 of the customer's key does not match the key."));
        }
        Ok(Some(Self::CustomerKey(CustomerKey(key))))
    }

    /// This encryption, with a key's name or alias replaced by its ARN, which is what AWS answers with.
    #[must_use]
    pub fn with_key_arn(&self, region: &str) -> Self {
        match self {
            Self::NamedKey { id, context } if !(id.starts_with("arn:") && id.contains(":key/")) => Self::NamedKey {
                // Leaves a name with a colon unchanged. No key has such a name, and within an ARN the part after the
                // colon could be mistaken for a key's name.
                id: match key_name(id) {
                    name if name.contains(':') => id.clone(),
                    name => format!("arn:aws:kms:{region}:{ACCOUNT}:key/{name}"),
                },
                context: context.clone(),
            },
            other => other.clone(),
        }
    }

    /// The encryption headers that are stored with the object, and that reads return.
    pub fn shown_headers(&self) -> Vec<(String, String)> {
        let shown = match self {
            Self::ClusterKey => vec![(SSE_HEADER, "AES256")],
            Self::NamedKey { id, .. } => vec![(SSE_HEADER, "aws:kms"), (KMS_KEY_HEADER, id.as_str())],
            Self::CustomerKey(_) => vec![(CUSTOMER_ALGORITHM_HEADER, "AES256")],
        };
        shown
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    }
}

fn value(sent: &HeaderMap, name: &str) -> Option<String> {
    headers::value(sent, name)
        .filter(|value| !value.is_empty())
        .map(String::from)
}

/// Extracts the KMS key's name from a key id, which may also be an alias or an ARN.
pub fn key_name(id: &str) -> &str {
    let resource = id
        .strip_prefix("arn:")
        .and_then(|arn| arn.rsplit(':').next())
        .unwrap_or(id);
    ["key/", "alias/"]
        .iter()
        .find_map(|kind| resource.strip_prefix(kind))
        .unwrap_or(resource)
}
