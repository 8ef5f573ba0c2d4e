//! Grants: capabilities for one operation on one part, which any node accepts.
//!
//! A grant allows reading one part of a given sibling, or sending one part of an upload. It ends in a MAC
//! that only members can compute ([`holdfast_objects::server::NodeControl::grant_code`]), and expires after
//! minutes. It contains nothing that its holder may not know. Its bytes are specified in
//! docs/internals/format.md, "Grants", because nodes of two releases may read each other's grants.
//!
//! **Invariant**: a grant allows no more than its access key may do at the time of use.

use bytes::{Buf, BufMut};
use holdfast_core::types::content::ManifestPart;
use holdfast_core::types::ids::{ActorId, BucketId, Dot, KEY_BYTES_MAX, NodeId, PartId, Tick, UploadId, VersionId};
use holdfast_objects::access::sts::token::TOKEN_CHARS_MAX;
use holdfast_objects::server::NodeControl;
use holdfast_s3::encoding::binary::hex;

/// The format version, which is the first byte of a grant.
const VERSION: u8 = 1;
/// The format version of a grant with a longer principal, which a temporary key may need.
const VERSION_LONG: u8 = 2;
const READ: u8 = 1;
const WRITE: u8 = 2;
const READ_NAMED_VERSION: u8 = 3;
const READ_CURRENT_VERSION: u8 = 4;
/// Length of the MAC at the end of a grant.
const CODE_BYTES: usize = 16;
/// Longest name of a bucket or access key. Real ones are much shorter.
const NAME_BYTES_MAX: usize = 255;
/// The maximum size of a grant. Longer ones are rejected unread.
const BYTES_MAX: usize = 144 + KEY_BYTES_MAX + 2 * NAME_BYTES_MAX + TOKEN_CHARS_MAX;

/// A signed, expiring permission to read or upload one part of an object at any node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Grant {
    /// Who requested the permission, in a form that a replaced secret invalidates
    /// ([`holdfast_objects::access::tickets`]).
    pub(crate) principal: String,
    /// When the grant expires, in Unix milliseconds.
    pub(crate) expires_ms: u64,
    /// Name of the bucket when the grant was made.
    pub(crate) bucket: String,
    /// Id of the bucket. A name can be deleted and created again.
    pub(crate) bucket_id: BucketId,
    /// Key of the object.
    pub(crate) key: String,
    pub(crate) may: GrantedOperation,
}

/// An operation that a grant can allow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum GrantedOperation {
    /// Read one part of one sibling.
    Read {
        /// The version of the object that may be read.
        version: VersionId,
        /// Whether the client has named the version. That needs another right than reading the current one.
        is_named: bool,
        /// The dot of the sibling that may be read.
        dot: Dot,
        /// The part that may be read, without its checksums.
        part: ManifestPart,
    },
    /// Send one part of an upload.
    Write {
        /// The upload to which the part belongs.
        upload: UploadId,
        /// The part's number.
        number: u16,
        /// The node chosen to receive the part.
        receiver: NodeId,
        /// Maximum size of the part.
        bytes_max: u64,
    },
}

/// Why a grant is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum GrantError {
    /// The MAC is wrong, or the grant is malformed.
    Forged,
    Expired,
}

impl Grant {
    /// Encodes and signs the grant.
    pub(crate) fn seal(&self, node: &dyn NodeControl) -> String {
        let mut bytes = self.encode();
        let code = node.grant_code(&bytes);
        bytes.extend_from_slice(&code);
        hex(&bytes)
    }

    /// Decodes a grant. Checks its MAC and expiry.
    pub(crate) fn open(node: &dyn NodeControl, text: &str, now_ms: u64) -> Result<Self, GrantError> {
        if text.len() > 2 * BYTES_MAX {
            return Err(GrantError::Forged);
        }
        let bytes = hex_simd::decode_to_vec(text).map_err(|_| GrantError::Forged)?;
        let split = bytes.len().checked_sub(CODE_BYTES).ok_or(GrantError::Forged)?;
        let (grant, code) = bytes.split_at(split);
        let expected = node.grant_code(grant);
        // Compares BLAKE3 hashes of the MACs, because those compare in constant time.
        if blake3::hash(code) != blake3::hash(&expected) {
            return Err(GrantError::Forged);
        }
        let grant = Self::decode(grant).ok_or(GrantError::Forged)?;
        if grant.expires_ms < now_ms {
            return Err(GrantError::Expired);
        }
        Ok(grant)
    }

    fn encode(&self) -> Vec<u8> {
        let mut to = Vec::with_capacity(128 + self.key.len());
        let is_long = self.principal.len() > NAME_BYTES_MAX;
        to.put_u8(if is_long { VERSION_LONG } else { VERSION });
        to.put_u64(self.expires_ms);
        to.put_u64(self.bucket_id.0);
        to.put_u8(self.bucket.len() as u8);
        to.put_slice(self.bucket.as_bytes());
        to.put_uint(self.principal.len() as u64, if is_long { 2 } else { 1 });
        to.put_slice(self.principal.as_bytes());
        to.put_u16(self.key.len() as u16);
        to.put_slice(self.key.as_bytes());
        match &self.may {
            GrantedOperation::Read {
                version,
                is_named,
                dot,
                part,
            } => {
                let kind = match (is_named, version.is_null()) {
                    (true, _) => READ_NAMED_VERSION,
                    (false, false) => READ_CURRENT_VERSION,
                    (false, true) => READ,
                };
                to.put_u8(kind);
                if kind != READ {
                    to.put_u128(version.0);
                }
                to.put_u64(dot.actor.0);
                to.put_u64(dot.life.0);
                to.put_u64(dot.tick.0);
                to.put_u128(part.id.0);
                to.put_u16(part.number);
                to.put_u64(part.size);
                to.put_u32(part.chunk_bytes);
            }
            GrantedOperation::Write {
                upload,
                number,
                receiver,
                bytes_max,
            } => {
                to.put_u8(WRITE);
                to.put_u128(upload.0);
                to.put_u16(*number);
                to.put_u64(receiver.0);
                to.put_u64(*bytes_max);
            }
        }
        to
    }

    fn decode(mut from: &[u8]) -> Option<Self> {
        let length_bytes = match from.try_get_u8().ok()? {
            VERSION => 1,
            VERSION_LONG => 2,
            _ => return None,
        };
        let expires_ms = from.try_get_u64().ok()?;
        let bucket_id = BucketId(from.try_get_u64().ok()?);
        let text = |from: &mut &[u8], length: usize| {
            let (text, rest) = from.split_at_checked(length)?;
            *from = rest;
            String::from_utf8(text.to_vec()).ok()
        };
        let length = from.try_get_u8().ok()?;
        let bucket = text(&mut from, usize::from(length))?;
        let length = from.try_get_uint(length_bytes).ok()?;
        let principal = text(&mut from, length as usize)?;
        let length = from.try_get_u16().ok()?;
        let key = text(&mut from, usize::from(length))?;
        let may = match from.try_get_u8().ok()? {
            kind @ (READ | READ_NAMED_VERSION | READ_CURRENT_VERSION) => GrantedOperation::Read {
                version: match kind {
                    READ => VersionId::NULL,
                    _ => VersionId(from.try_get_u128().ok()?),
                },
                is_named: kind == READ_NAMED_VERSION,
                dot: Dot {
                    actor: ActorId(from.try_get_u64().ok()?),
                    life: Tick(from.try_get_u64().ok()?),
                    tick: Tick(from.try_get_u64().ok()?),
                },
                part: ManifestPart {
                    id: PartId(from.try_get_u128().ok()?),
                    number: from.try_get_u16().ok()?,
                    size: from.try_get_u64().ok()?,
                    chunk_bytes: from.try_get_u32().ok()?,
                    checksums: Vec::new(),
                },
            },
            WRITE => GrantedOperation::Write {
                upload: UploadId(from.try_get_u128().ok()?),
                number: from.try_get_u16().ok()?,
                receiver: NodeId(from.try_get_u64().ok()?),
                bytes_max: from.try_get_u64().ok()?,
            },
            _ => return None,
        };
        from.is_empty().then_some(Self {
            principal,
            expires_ms,
            bucket,
            bucket_id,
            key,
            may,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_objects::server::MemoryNode;

    fn grants() -> [Grant; 4] {
        let grant = |may| Grant {
            principal: "K".to_owned(),
            expires_ms: 1_000,
            bucket: "b".to_owned(),
            bucket_id: BucketId(2),
            key: "k/ü".to_owned(),
            may,
        };
        let dot = Dot {
            actor: ActorId(3),
            life: Tick(4),
            tick: Tick(5),
        };
        let part = ManifestPart {
            id: PartId(6),
            number: 7,
            size: 8,
            chunk_bytes: 9,
            checksums: Vec::new(),
        };
        let read = |version, is_named| {
            grant(GrantedOperation::Read {
                version,
                is_named,
                dot,
                part: part.clone(),
            })
        };
        [
            read(VersionId::NULL, false),
            read(VersionId(10), true),
            read(VersionId(10), false),
            grant(GrantedOperation::Write {
                upload: UploadId(6),
                number: 7,
                receiver: NodeId(8),
                bytes_max: 9,
            }),
        ]
    }

    #[test]
    fn a_grant_decodes_until_it_expires() {
        let node = MemoryNode::start("key", "secret");
        for grant in grants() {
            let text = grant.seal(&node);
            assert_eq!(Grant::open(&node, &text, 1_000), Ok(grant));
            assert_eq!(Grant::open(&node, &text, 1_001), Err(GrantError::Expired));
        }
    }

    #[test]
    fn a_changed_grant_is_invalid() {
        let node = MemoryNode::start("key", "secret");
        for grant in grants() {
            let text = grant.seal(&node);
            for at in 0..text.len() {
                let mut other = text.clone().into_bytes();
                other[at] = if other[at] == b'0' { b'1' } else { b'0' };
                let other = String::from_utf8(other).unwrap();
                assert_eq!(Grant::open(&node, &other, 0), Err(GrantError::Forged), "{at}");
            }
            assert_eq!(Grant::open(&node, &text[2..], 0), Err(GrantError::Forged));
        }
        for text in ["", "00", "zz", &"0".repeat(1 << 20)] {
            assert_eq!(Grant::open(&node, text, 0), Err(GrantError::Forged));
        }
    }

    /// Nodes of two releases read each other's grants, so these bytes must not change.
    #[test]
    fn the_bytes_are_those_of_the_format() {
        let [read, named, current, write] = grants().map(|grant| hex(&grant.encode()));
        let (names, key) = ("0162014b", "00046b2fc3bc");
        let head = format!("01{:016x}{:016x}{names}{key}", 1_000, 2);
        assert_eq!(
            read,
            format!(
                "{head}01{:016x}{:016x}{:016x}{:032x}{:04x}{:016x}{:08x}",
                3, 4, 5, 6, 7, 8, 9
            )
        );
        let rest = format!("{:032x}{}", 10, &read[head.len() + 2..]);
        assert_eq!([named, current], [3, 4].map(|kind| format!("{head}0{kind}{rest}")));
        assert_eq!(write, format!("{head}02{:032x}{:04x}{:016x}{:016x}", 6, 7, 8, 9));
    }

    #[test]
    fn a_truncated_grant_is_invalid() {
        for grant in grants() {
            let bytes = grant.encode();
            for length in 0..bytes.len() {
                assert_eq!(Grant::decode(&bytes[..length]), None, "{length}");
            }
        }
    }
}
