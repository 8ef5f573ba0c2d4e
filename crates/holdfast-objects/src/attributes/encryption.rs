//! The stored headers that say how a body is encrypted: which parent key protects it, and how its own key derives.

use std::borrow::Cow;

use holdfast_core::types::sealed::SEALED_HEADER;
use holdfast_core::wire::request::ReadFault;
use holdfast_s3::model::encryption::{CUSTOMER_ALGORITHM_HEADER, Encryption, KMS_KEY_HEADER, SSE_HEADER};

use super::{Attributes, StoredHeaders};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeySource<'a> {
    Cluster,
    /// A key of SSE-KMS, by the id that the client wrote.
    Named(&'a str),
    Customer,
}

/// The inputs from which the key of a body is derived, besides its parent key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct KeyRecipe<'a> {
    /// The number of the cluster key from which the body's key derives.
    pub(crate) cluster_key: usize,
    /// The recipe as stored. The body's key derives from these exact bytes, so they are never encoded anew.
    text: Cow<'a, str>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Seal<'a> {
    pub(crate) recipe: KeyRecipe<'a>,
    /// A hash of the derived key, which detects a wrong parent key. `None` if the hash is malformed, so no key fits.
    pub(crate) check: Option<blake3::Hash>,
}

impl KeyRecipe<'_> {
    /// Builds the recipe for a new body's key. `context` is the encryption context of SSE-KMS, or empty.
    pub(crate) fn new(cluster_key: usize, salt: u128, context: &str) -> Self {
        let text = format!("1 {cluster_key} {salt:032x} {context}").into();
        Self { cluster_key, text }
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.text.as_bytes()
    }

    /// The headers to store with a body whose key derives from this recipe and has the hash `check`.
    pub(crate) fn headers(&self, encryption: &Encryption, check: blake3::Hash) -> StoredHeaders {
        let mut headers = encryption.shown_headers();
        headers.push((SEALED_HEADER.to_owned(), format!("{} {check}", self.text)));
        headers
    }
}

impl<'a> Attributes<'a> {
    pub(crate) fn is_sealed(&self) -> bool {
        self.text(SEALED_HEADER).is_some()
    }

    /// Whose key protects the body. An unencrypted body also returns [`KeySource::Cluster`].
    pub(crate) fn key_source(&self) -> KeySource<'a> {
        if self.text(CUSTOMER_ALGORITHM_HEADER).is_some() {
            return KeySource::Customer;
        }
        self.text(KMS_KEY_HEADER).map_or(KeySource::Cluster, KeySource::Named)
    }

    /// The `Encryption` that a request needs to be encrypted like this body. `None` if unencrypted, or under SSE-C.
    pub(crate) fn encryption(&self) -> Option<Encryption> {
        let sealed = self.text(SEALED_HEADER)?;
        match self.key_source() {
            KeySource::Cluster => Some(Encryption::ClusterKey),
            KeySource::Named(id) => Some(Encryption::NamedKey {
                id: id.to_owned(),
                context: sealed.split(' ').nth(3).unwrap_or_default().to_owned(),
            }),
            KeySource::Customer => None,
        }
    }

    /// Decodes the recipe and the check hash of the body's key. `None` if the body is not encrypted.
    pub(crate) fn seal(&self) -> Result<Option<Seal<'a>>, ReadFault> {
        let decode = |sealed: &'a str| {
            let (text, check) = sealed.rsplit_once(' ')?;
            let cluster_key = text.strip_prefix("1 ")?.split(' ').next()?.parse().ok()?;
            Some(Seal {
                recipe: KeyRecipe {
                    cluster_key,
                    text: text.into(),
                },
                check: blake3::Hash::from_hex(check).ok(),
            })
        };
        let sealed = self.text(SEALED_HEADER);
        sealed
            .map(|sealed| decode(sealed).ok_or(ReadFault::Damaged))
            .transpose()
    }
}

pub(crate) fn is_of_encryption(header: &str) -> bool {
    header == SEALED_HEADER || header.starts_with(SSE_HEADER)
}

/// The stored headers that an S3 response repeats, to say how its object is encrypted.
pub fn shown_encryption(headers: &[(String, String)]) -> impl Iterator<Item = &(String, String)> {
    headers.iter().filter(|(name, _)| name.starts_with(SSE_HEADER))
}
