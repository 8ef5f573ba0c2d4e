//! The encryption key of one sibling or upload. It derives from a parent key and from a random salt in the sibling's
//! headers, so it is stored nowhere. docs/internals/format.md has the header.

use aws_lc_rs::aead::LessSafeKey;
use base64_simd::STANDARD;
use holdfast_core::types::content::ManifestPart;
use holdfast_core::types::ids::{ObjectKey, PartId};
use holdfast_core::wire::request::ReadFault;
use holdfast_node::random::unique_id;
use holdfast_s3::encoding::binary::hex;
use holdfast_s3::error::ErrorCode::{AccessDenied, InvalidRequest, KmsNotFound};
use holdfast_s3::model::checksum::Algorithm;
use holdfast_s3::model::encryption::Encryption;
use holdfast_s3::model::object_headers;

use super::keyring::EncryptionKeys;
use super::{SecretKey, cipher, derive};
use crate::attributes::{Attributes, KeyRecipe, KeySource, Seal};
use crate::error::{BackendResult, OperationError};

/// The part id that stands for the object as a whole, and for a body that was not uploaded in parts.
pub(crate) const WHOLE: PartId = PartId(0);

/// The entry among a part's checksums that holds, in hex, the former id under which the part was encrypted. A part that
/// a restore or a replica receives encrypted needs a new id, because two bodies must never share chunks (rule D10).
const KEY_ID_PAIR: &str = "holdfast-key-id";

/// The id from which a part's encryption key derives: its former id if it has one, else its own.
pub(crate) fn key_id_of(part: &ManifestPart) -> PartId {
    let kept = object_headers::get(&part.checksums, KEY_ID_PAIR);
    (kept.and_then(|hex| u128::from_str_radix(hex, 16).ok())).map_or(part.id, PartId)
}

pub(crate) fn keep_key_id(checksums: &mut Vec<(String, String)>, id: PartId) {
    object_headers::set(checksums, KEY_ID_PAIR, format!("{:032x}", id.0));
}

pub(crate) struct BodyKey {
    key: SecretKey,
    /// The key that hides ETags and checksums, by which a reader of the disk could test guesses at the body. SSE-S3 has
    /// none, because S3 demands the MD5 as its ETag. The key belongs to one object name or one upload: otherwise a
    /// client could test a guess by writing it elsewhere.
    etag_key: Option<SecretKey>,
    /// The encryption headers to store with the sibling, from which its key can be derived again.
    pub(crate) headers: Vec<(String, String)>,
}

impl std::fmt::Debug for BodyKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("BodyKey")
    }
}

impl EncryptionKeys {
    /// Whether the key that has encrypted a sibling with these headers is provably gone: given up, deleted, lost with its
    /// row of the registry, or replaced by another of its name (rule U1). An error means that this server cannot tell,
    /// as while Vault is sealed. A customer's key is never ours to lose.
    pub(crate) async fn has_lost_key(&self, headers: &[(String, String)]) -> BackendResult<bool> {
        let attributes = Attributes::new(headers);
        if attributes.key_source() == KeySource::Customer {
            return Ok(false);
        }
        let Some(seal) = attributes.seal()? else {
            return Ok(false);
        };
        let is_gone = |error: &OperationError| matches!(error, OperationError::Invalid(error) if error.code == KmsNotFound || error.code == AccessDenied);
        match BodyKey::stored(self, headers, None).await {
            Err(error) if is_gone(&error) || error == ReadFault::Damaged.into() => {}
            found => return found.map(|_| false),
        }
        // Only a majority proves that a key is missing, because this server's copy of the registry may be behind.
        if let KeySource::Named(id) = attributes.key_source() {
            self.confirm_named_key(id).await?;
        }
        if seal.recipe.cluster_key >= self.confirmed_key_count().await? {
            return Ok(true);
        }
        match BodyKey::stored(self, headers, None).await {
            Err(error) if is_gone(&error) => Ok(true),
            found => found.map(|_| false),
        }
    }

    /// Whether this server has the very key that has encrypted a sibling with these headers. A key of the same number
    /// or name is not enough. True if the sibling needs no key of the cluster.
    pub(crate) async fn can_decrypt(&self, headers: &[(String, String)]) -> BackendResult<bool> {
        if Attributes::new(headers).key_source() == KeySource::Customer {
            return Ok(true);
        }
        match BodyKey::stored(self, headers, None).await {
            Err(OperationError::Invalid(_) | OperationError::Read(ReadFault::Damaged)) => Ok(false),
            found => found.map(|_| true),
        }
    }
}

impl BodyKey {
    pub(crate) async fn new(
        keyring: &EncryptionKeys,
        encryption: &Encryption,
        object: &ObjectKey,
    ) -> BackendResult<Self> {
        let (number, context) = match encryption {
            Encryption::CustomerKey(_) => (0, ""),
            Encryption::ClusterKey => (keyring.newest().await?.0, ""),
            Encryption::NamedKey { context, .. } => (keyring.newest().await?.0, context.as_str()),
        };
        let recipe = KeyRecipe::new(number, unique_id(), context);
        Self::derived(keyring, encryption, &recipe, Some(object)).await
    }

    /// Derives the encryption key of a stored sibling from its headers. `None`: the sibling is not encrypted.
    pub(crate) async fn stored(
        keyring: &EncryptionKeys,
        headers: &[(String, String)],
        given: Option<&Encryption>,
    ) -> BackendResult<Option<Self>> {
        let attributes = Attributes::new(headers);
        let given = given.filter(|given| matches!(given, Encryption::CustomerKey(_)));
        let encryption = match (attributes.key_source(), given) {
            (KeySource::Customer, Some(given)) => given.clone(),
            (KeySource::Customer, None) => {
                return Err(InvalidRequest
                    .because("The object is encrypted by a customer's key. Send that key, over S3.")
                    .into());
            }
            (_, Some(_)) => {
                return Err(InvalidRequest
                    .because("The object is not encrypted by a customer's key. Send none.")
                    .into());
            }
            (KeySource::Named(id), None) => Encryption::NamedKey {
                id: id.to_owned(),
                context: String::new(),
            },
            (KeySource::Cluster, None) => Encryption::ClusterKey,
        };
        let Some(Seal { recipe, check }) = attributes.seal()? else {
            return Ok(None);
        };
        let key = Self::derived(keyring, &encryption, &recipe, None).await?;
        // Compare the key's check value as a `blake3::Hash`, whose comparison takes constant time.
        if check != Some(check_of(&key.key)) {
            return Err(AccessDenied.because("The object was encrypted by another key.").into());
        }
        Ok(Some(key))
    }

    /// Derives a body's key from its recipe. `object` is given for a single put: each attempt at it has a new recipe,
    /// so its ETag key derives from the object's name instead. All parts of an upload share one recipe.
    async fn derived(
        keyring: &EncryptionKeys,
        encryption: &Encryption,
        recipe: &KeyRecipe<'_>,
        object: Option<&ObjectKey>,
    ) -> BackendResult<Self> {
        let number = recipe.cluster_key;
        let parent = match encryption {
            Encryption::CustomerKey(key) => key.0,
            Encryption::ClusterKey => keyring.numbered(number).await?,
            Encryption::NamedKey { id, .. } => named_key(&keyring.numbered(number).await?, &keyring.salt(id).await?),
        };
        let key = body_key(&parent, recipe);
        let headers = recipe.headers(encryption, check_of(&key));
        let etag_key = (!matches!(encryption, Encryption::ClusterKey)).then(|| match object {
            Some(object) => {
                let name = [&object.bucket.0.to_be_bytes()[..], object.key.as_bytes()].concat();
                derive(&parent, "etag", &name)
            }
            None => derive(&key, "etag", &[]),
        });
        Ok(Self { key, etag_key, headers })
    }

    /// The cipher for one part. Each attempt to upload a part has its own id and key, so no nonce is used twice.
    pub(super) fn cipher(&self, part: PartId) -> LessSafeKey {
        cipher(&derive(&self.key, "part", &part.0.to_be_bytes()))
    }

    pub(crate) const fn hides_digests(&self) -> bool {
        self.etag_key.is_some()
    }

    /// The ETag of a body with this MD5. It is the same for each attempt at a put, although their keys differ (rule
    /// D7).
    pub(crate) fn etag(&self, md5: &[u8]) -> String {
        self.etag_key
            .map_or_else(|| hex(md5), |key| hex(&derive(&key, "md5", md5)[..16]))
    }

    /// Masks the checksum among these headers with the body's key, or unmasks it. The value keeps its format.
    pub(crate) fn toggle_checksum(&self, part: PartId, headers: &mut [(String, String)]) {
        for (_, value) in headers
            .iter_mut()
            .filter(|(name, _)| self.hides_digests() && Algorithm::from_header(name).is_some())
        {
            let (digest, count) = value.split_at(value.find('-').unwrap_or(value.len()));
            let mut bytes = STANDARD.decode_to_vec(digest).unwrap_or_default();
            let mask = ["checksum 0", "checksum 1"].map(|half| derive(&self.key, half, &part.0.to_be_bytes()));
            bytes
                .iter_mut()
                .zip(mask.as_flattened())
                .for_each(|(byte, mask)| *byte ^= mask);
            *value = STANDARD.encode_to_string(bytes) + count;
        }
    }

    #[cfg(test)]
    pub(super) const fn fixed(byte: u8) -> Self {
        Self {
            key: [byte; 32],
            etag_key: None,
            headers: Vec::new(),
        }
    }
}

pub(super) fn named_key(cluster_key: &SecretKey, salt: &str) -> SecretKey {
    derive(cluster_key, "named", salt.as_bytes())
}

pub(super) fn body_key(parent: &SecretKey, recipe: &KeyRecipe<'_>) -> SecretKey {
    derive(parent, "object", recipe.as_bytes())
}

pub(super) fn check_of(key: &SecretKey) -> blake3::Hash {
    derive(key, "check", &[]).into()
}
