//! Manifests, uploads and their parts, registry entries and counts, as bytes (rules B3, D9).
//!
//! Any node, old or new, may read, change and write a registry entry. So an entry ends with an area
//! of extensions, and a program that does not know them writes them back unchanged. All other
//! formats get a new version when they grow, and it is written once every member can read it.

use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::registry::{RegistryEntry, StoredSetting};
use crate::types::bucket::{
    AccessKey, Bucket, BucketAccess, BucketOwnership, BucketSettings, BucketState, BucketVersions, Conflict,
    KeyIdentity, KeyState, Versioning,
};
use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::content::{INLINE_BYTES_MAX, Manifest, ManifestPart};
use crate::types::ids::{ActorId, Tick};
use crate::types::import::ImportState;
use crate::wire::format::content::HEADERS;
use crate::wire::format::encoding::{ETAG, NAME, Omitted, Varint};
use crate::wire::format::field::Field;
use crate::wire::format::limit::EXTENSIONS_BYTES_MAX;
use crate::wire::format::table::{in_order, tagged};
use crate::wire::request::{ObjectCount, UploadInfo, UploadPart, UploadState};

/// First byte of every manifest, upload, part, entry and counts row.
pub const SIDE_VERSION: u8 = 1;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UploadRow {
    pub info: UploadInfo,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartRow {
    /// Orders two uploads of the same part number: the higher value is newer. Concurrent uploads may tie.
    pub stamp: (Tick, ActorId),
    pub part: UploadPart,
}

/// A registry entry with its *extensions*, the fields that newer programs have added to it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EntryRow {
    pub entry: RegistryEntry,
    /// The fields that newer programs have added to the entry. This program writes them back unchanged.
    pub extensions: Bytes,
}

in_order! {
    Manifest: parts;
    ManifestPart: id, number as Varint, size as Varint, chunk_bytes as Varint, checksums as HEADERS;
    UploadInfo: id, key, state, headers as HEADERS, initiator as NAME, created_ms as Varint,
        commit_deadline_ms as Varint;
    UploadPart: number as Varint, part, size as Varint, chunk_bytes as Varint, etag as ETAG, checksums as HEADERS,
        modified_ms as Varint;
    PartRow: stamp, part;
    ObjectCount: objects, bytes;
}

tagged! {
    UploadState, "state of an upload":
    0 Open;
    1 Aborted;
    2 Completed;
}

// The omitted fields follow only in those kinds of registry entries that have them.
in_order! {
    Bucket: name as NAME, settings, owner as NAME, created_ms as Varint, conflict, state, deletions as Varint,
        access as Omitted(BucketAccess::default()), versions as Omitted(BucketVersions::default());
    BucketOwnership: user, of_objects, acl;
    AccessKey: id as NAME, secret as NAME, name as NAME, created_ms as Varint, state, policy as Omitted(None),
        user as Omitted(None), boundary as Omitted(None), expires_s as Omitted(None), identity as Omitted(None);
    KeyIdentity: stamp, user_stamp, details;
    StoredSetting: name, value;
}

tagged! {
    Conflict, "conflict setting":
    0 Newest;
    1 Siblings;
}

tagged! {
    BucketState, "state of a bucket":
    0 Live;
    1 Deleted;
    2 Deleting;
}

tagged! {
    KeyState, "state of an access key":
    0 Enabled;
    1 Disabled;
    2 Deleted;
}

#[must_use]
pub fn encode_manifest(manifest: &Manifest) -> Vec<u8> {
    encode(manifest, 16 + manifest.parts.len() * 64)
}

pub fn decode_manifest(bytes: impl AsRef<[u8]>) -> Result<Manifest, DecodeError> {
    decode("manifest", bytes.as_ref())
}

#[must_use]
pub fn encode_upload(row: &UploadRow) -> Vec<u8> {
    encode(&row.info, 256)
}

pub fn decode_upload(bytes: impl AsRef<[u8]>) -> Result<UploadRow, DecodeError> {
    Ok(UploadRow {
        info: decode("upload", bytes.as_ref())?,
    })
}

#[must_use]
pub fn encode_part(row: &PartRow) -> Vec<u8> {
    encode(row, 160)
}

pub fn decode_part(bytes: impl AsRef<[u8]>) -> Result<PartRow, DecodeError> {
    decode("part", bytes.as_ref())
}

/// Encodes a registry entry without extensions.
#[must_use]
pub fn encode_entry(entry: &RegistryEntry) -> Vec<u8> {
    encode_entry_with(entry, &[])
}

/// Encodes a registry entry with the extensions that it was read with.
#[must_use]
pub fn encode_entry_with(entry: &RegistryEntry, extensions: &[u8]) -> Vec<u8> {
    let mut writer = Encoder::with_capacity(160 + extensions.len());
    writer.u8(SIDE_VERSION);
    match entry {
        RegistryEntry::Bucket(bucket) => write_bucket_entry(&mut writer, bucket),
        RegistryEntry::Key(key) if key.needs_versions_level() => {
            writer.u8(if key.identity.is_some() { 10 } else { 9 });
            key.write(&mut writer);
            key.policy.write(&mut writer);
            key.user.write(&mut writer);
            key.boundary.write(&mut writer);
            key.expires_s.write(&mut writer);
            if let Some(identity) = &key.identity {
                identity.write(&mut writer);
            }
        }
        RegistryEntry::Key(key @ AccessKey { user: Some(user), .. }) => {
            writer.u8(6);
            key.write(&mut writer);
            key.policy.write(&mut writer);
            user.write(&mut writer);
        }
        RegistryEntry::Key(
            key @ AccessKey {
                policy: Some(policy), ..
            },
        ) => {
            writer.u8(3);
            key.write(&mut writer);
            policy.write(&mut writer);
        }
        RegistryEntry::Key(key) => {
            writer.u8(1);
            key.write(&mut writer);
        }
        RegistryEntry::Setting(setting) => {
            writer.u8(4);
            setting.write(&mut writer);
        }
    }
    writer.bytes(extensions);
    writer.into_vec()
}

/// Decodes a registry entry without its extensions, for readers that do not write it back.
pub fn decode_entry(bytes: impl AsRef<[u8]>) -> Result<RegistryEntry, DecodeError> {
    Ok(decode_entry_row(bytes)?.entry)
}

/// Decodes a registry entry with its extensions.
pub fn decode_entry_row(bytes: impl AsRef<[u8]>) -> Result<EntryRow, DecodeError> {
    let mut reader = Decoder::over_slice(bytes.as_ref());
    reader.version("registry entry", SIDE_VERSION)?;
    let kind = reader.u8()?;
    let entry = match kind {
        0 | 2 | 5 | 7 | 8 => RegistryEntry::Bucket(read_bucket_entry(&mut reader, kind)?),
        1 => RegistryEntry::Key(AccessKey::read(&mut reader)?),
        3 => {
            let key = AccessKey::read(&mut reader)?;
            RegistryEntry::Key(AccessKey {
                policy: Some(Field::read(&mut reader)?),
                ..key
            })
        }
        4 => RegistryEntry::Setting(Field::read(&mut reader)?),
        6 => {
            let key = AccessKey::read(&mut reader)?;
            RegistryEntry::Key(AccessKey {
                policy: Field::read(&mut reader)?,
                user: Some(Field::read(&mut reader)?),
                ..key
            })
        }
        9 | 10 => {
            let key = AccessKey::read(&mut reader)?;
            RegistryEntry::Key(AccessKey {
                policy: Field::read(&mut reader)?,
                user: Field::read(&mut reader)?,
                boundary: Field::read(&mut reader)?,
                expires_s: Field::read(&mut reader)?,
                identity: (kind == 10).then(|| Field::read(&mut reader)).transpose()?,
                ..key
            })
        }
        tag => {
            return Err(DecodeError::BadTag {
                what: "kind of registry entry",
                tag,
            });
        }
    };
    if matches!(&entry, RegistryEntry::Key(key) if key.needs_versions_level() != matches!(kind, 9 | 10)) {
        return Err(DecodeError::NotCanonical { what: "access key" });
    }
    let extensions = reader.bytes("extensions", EXTENSIONS_BYTES_MAX)?;
    reader.finish()?;
    Ok(EntryRow { entry, extensions })
}

#[must_use]
pub fn encode_counts(count: ObjectCount) -> Vec<u8> {
    encode(&count, 17)
}

pub fn decode_counts(bytes: impl AsRef<[u8]>) -> Result<ObjectCount, DecodeError> {
    decode("counts", bytes.as_ref())
}

/// Encodes a row that consists of the format version and one value.
pub fn encode<T: Field>(value: &T, capacity: usize) -> Vec<u8> {
    let mut writer = Encoder::with_capacity(capacity);
    writer.u8(SIDE_VERSION);
    value.write(&mut writer);
    writer.into_vec()
}

/// Reads what [`encode`] wrote.
pub fn decode<T: Field>(what: &'static str, bytes: &[u8]) -> Result<T, DecodeError> {
    let mut reader = Decoder::over_slice(bytes);
    reader.version(what, SIDE_VERSION)?;
    let value = T::read(&mut reader)?;
    reader.finish()?;
    Ok(value)
}

/// Encodes a policy or a setting's value. A registry entry is an inline body, which limits the length of both.
impl Field for Arc<str> {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        to.str(self);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        from.text("policy", INLINE_BYTES_MAX).map(Self::from)
    }
}

impl Field for BucketSettings {
    const BYTES_MIN: usize = 8 + 1 + 1 + 4;

    fn write(&self, to: &mut Encoder) {
        self.id.write(to);
        to.varint(self.version);
        to.varint(u64::from(self.shards));
        to.raw(&[self.n, self.r, self.w]);
        let quorum: u8 = if self.strict { 2 } else { self.sloppy.into() };
        to.u8((self.import as u8) << 4 | (self.versioning as u8) << 2 | quorum);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let (id, version) = (Field::read(from)?, from.varint()?);
        let shards = from.varint_u16("number of index shards")?;
        let [n, r, w, tag] = from.array()?;
        if tag & 3 > 2 || tag >> 4 > 5 {
            return Err(DecodeError::BadTag {
                what: "kind of quorum",
                tag,
            });
        }
        Ok(Self {
            id,
            version,
            shards,
            n,
            r,
            w,
            sloppy: tag & 3 == 1,
            strict: tag & 3 == 2,
            versioning: match tag >> 2 & 3 {
                0 => Versioning::Off,
                1 => Versioning::Enabled,
                2 => Versioning::Suspended,
                _ => Versioning::Locked,
            },
            import: match tag >> 4 {
                0 => ImportState::Never,
                1 => ImportState::Running,
                2 => ImportState::Finished,
                3 => ImportState::Restoring,
                4 => ImportState::Replica,
                _ => ImportState::Promoted,
            },
        })
    }
}

/// The lowest kind of registry entry that can encode all features of a bucket. A program refuses a kind that it does
/// not know, and so never serves a bucket whose rules it would ignore.
fn kind_of(bucket: &Bucket) -> u8 {
    let access = &bucket.access;
    if bucket.needs_versions_level() {
        8
    } else if access.features != 0 {
        7
    } else if access.ownership != BucketOwnership::default() {
        5
    } else if *access != BucketAccess::default() {
        2
    } else {
        0
    }
}

fn write_bucket_entry(to: &mut Encoder, bucket: &Bucket) {
    let (kind, access) = (kind_of(bucket), &bucket.access);
    to.u8(kind);
    bucket.write(to);
    if kind >= 2 {
        access.policy.write(to);
        access.public_access_block.write(to);
    }
    if kind >= 5 {
        access.ownership.write(to);
    }
    if kind >= 7 {
        to.u8(access.features);
    }
    if kind >= 8 {
        bucket.versions.write(to);
    }
}

fn read_bucket_entry(from: &mut Decoder<'_>, kind: u8) -> Result<Bucket, DecodeError> {
    let mut bucket = Bucket::read(from)?;
    if kind >= 2 {
        bucket.access.policy = Field::read(from)?;
        bucket.access.public_access_block = Field::read(from)?;
    }
    if kind >= 5 {
        bucket.access.ownership = Field::read(from)?;
    }
    if kind >= 7 {
        bucket.access.features = from.u8()?;
    }
    if kind >= 8 {
        bucket.versions = Field::read(from)?;
    }
    let what = "access to a bucket";
    (kind_of(&bucket) == kind)
        .then_some(bucket)
        .ok_or(DecodeError::NotCanonical { what })
}
