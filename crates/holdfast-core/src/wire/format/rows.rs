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
use crate::types::ids::{ActorId, PartId, Tick, UploadId};
use crate::types::import::ImportState;
use crate::wire::format::content::{read_headers, write_headers};
use crate::wire::format::field::Field;
use crate::wire::format::limit::{ETAG_BYTES_MAX, EXTENSIONS_BYTES_MAX, NAME_BYTES_MAX, OBJECT_KEY_BYTES_MAX};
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
            write_access_key(&mut writer, key);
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
            write_access_key(&mut writer, key);
            key.policy.write(&mut writer);
            user.write(&mut writer);
        }
        RegistryEntry::Key(
            key @ AccessKey {
                policy: Some(policy), ..
            },
        ) => {
            writer.u8(3);
            write_access_key(&mut writer, key);
            policy.write(&mut writer);
        }
        RegistryEntry::Key(key) => {
            writer.u8(1);
            write_access_key(&mut writer, key);
        }
        RegistryEntry::Setting(setting) => {
            writer.u8(4);
            writer.str(&setting.name);
            setting.value.write(&mut writer);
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
    read_version(&mut reader, "registry entry")?;
    let kind = reader.u8()?;
    let entry = match kind {
        0 | 2 | 5 | 7 | 8 => RegistryEntry::Bucket(read_bucket_entry(&mut reader, kind)?),
        1 => RegistryEntry::Key(read_access_key(&mut reader)?),
        3 => {
            let key = read_access_key(&mut reader)?;
            RegistryEntry::Key(AccessKey {
                policy: Some(Field::read(&mut reader)?),
                ..key
            })
        }
        4 => RegistryEntry::Setting(StoredSetting {
            name: reader.str("name of a setting", OBJECT_KEY_BYTES_MAX)?,
            value: Field::read(&mut reader)?,
        }),
        6 => {
            let key = read_access_key(&mut reader)?;
            RegistryEntry::Key(AccessKey {
                policy: Field::read(&mut reader)?,
                user: Some(Field::read(&mut reader)?),
                ..key
            })
        }
        9 | 10 => {
            let key = read_access_key(&mut reader)?;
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
    read_version(&mut reader, what)?;
    let value = T::read(&mut reader)?;
    reader.finish()?;
    Ok(value)
}

fn read_version(reader: &mut Decoder<'_>, what: &'static str) -> Result<(), DecodeError> {
    match reader.u8()? {
        SIDE_VERSION => Ok(()),
        version => Err(DecodeError::UnknownVersion { what, version }),
    }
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

impl Field for KeyIdentity {
    const BYTES_MIN: usize = 17;

    fn write(&self, to: &mut Encoder) {
        to.u64(self.stamp);
        to.u64(self.user_stamp);
        self.details.write(to);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            stamp: from.u64()?,
            user_stamp: from.u64()?,
            details: Field::read(from)?,
        })
    }
}

impl Field for ObjectCount {
    const BYTES_MIN: usize = 16;

    fn write(&self, to: &mut Encoder) {
        to.u64(self.objects);
        to.u64(self.bytes);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            objects: from.u64()?,
            bytes: from.u64()?,
        })
    }
}

impl Field for Manifest {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        self.parts.write(to);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            parts: Field::read(from)?,
        })
    }
}

impl Field for ManifestPart {
    const BYTES_MIN: usize = PartId::BYTES_MIN + 1 + 1 + 1 + 1;

    fn write(&self, to: &mut Encoder) {
        self.id.write(to);
        to.varint(u64::from(self.number));
        to.varint(self.size);
        to.varint(u64::from(self.chunk_bytes));
        write_headers(to, &self.checksums);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            id: Field::read(from)?,
            number: from.varint_u16("number of a part")?,
            size: from.varint()?,
            chunk_bytes: from.varint_u32("length of a chunk")?,
            checksums: read_headers(from)?,
        })
    }
}

impl Field for UploadPart {
    const BYTES_MIN: usize = PartId::BYTES_MIN + 6;

    fn write(&self, to: &mut Encoder) {
        to.varint(u64::from(self.number));
        self.part.write(to);
        to.varint(self.size);
        to.varint(u64::from(self.chunk_bytes));
        to.str(&self.etag);
        write_headers(to, &self.checksums);
        to.varint(self.modified_ms);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            number: from.varint_u16("number of a part")?,
            part: Field::read(from)?,
            size: from.varint()?,
            chunk_bytes: from.varint_u32("length of a chunk")?,
            etag: from.str("etag", ETAG_BYTES_MAX)?,
            checksums: read_headers(from)?,
            modified_ms: from.varint()?,
        })
    }
}

impl Field for PartRow {
    const BYTES_MIN: usize = Tick::BYTES_MIN + ActorId::BYTES_MIN + UploadPart::BYTES_MIN;

    fn write(&self, to: &mut Encoder) {
        self.stamp.0.write(to);
        self.stamp.1.write(to);
        self.part.write(to);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            stamp: (Field::read(from)?, Field::read(from)?),
            part: Field::read(from)?,
        })
    }
}

impl Field for UploadInfo {
    const BYTES_MIN: usize = UploadId::BYTES_MIN + 6;

    fn write(&self, to: &mut Encoder) {
        self.id.write(to);
        to.str(&self.key);
        to.u8(match self.state {
            UploadState::Open => 0,
            UploadState::Aborted => 1,
            UploadState::Completed => 2,
        });
        write_headers(to, &self.headers);
        to.str(&self.initiator);
        to.varint(self.created_ms);
        to.varint(self.commit_deadline_ms);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            id: Field::read(from)?,
            key: from.str("key", OBJECT_KEY_BYTES_MAX)?,
            state: match from.u8()? {
                0 => UploadState::Open,
                1 => UploadState::Aborted,
                2 => UploadState::Completed,
                tag => {
                    return Err(DecodeError::BadTag {
                        what: "state of an upload",
                        tag,
                    });
                }
            },
            headers: read_headers(from)?,
            initiator: from.str("initiator", NAME_BYTES_MAX)?,
            created_ms: from.varint()?,
            commit_deadline_ms: from.varint()?,
        })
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
    write_bucket(to, bucket);
    if kind >= 2 {
        access.policy.write(to);
        access.public_access_block.write(to);
    }
    if kind >= 5 {
        access.ownership.user.write(to);
        access.ownership.of_objects.write(to);
        access.ownership.acl.write(to);
    }
    if kind >= 7 {
        to.u8(access.features);
    }
    if kind >= 8 {
        bucket.versions.write(to);
    }
}

fn read_bucket_entry(from: &mut Decoder<'_>, kind: u8) -> Result<Bucket, DecodeError> {
    let mut bucket = read_bucket(from)?;
    if kind >= 2 {
        bucket.access.policy = Field::read(from)?;
        bucket.access.public_access_block = Field::read(from)?;
    }
    if kind >= 5 {
        bucket.access.ownership = BucketOwnership {
            user: Field::read(from)?,
            of_objects: Field::read(from)?,
            acl: Field::read(from)?,
        };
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

fn write_bucket(to: &mut Encoder, bucket: &Bucket) {
    to.str(&bucket.name);
    bucket.settings.write(to);
    to.str(&bucket.owner);
    to.varint(bucket.created_ms);
    to.u8(match bucket.conflict {
        Conflict::Newest => 0,
        Conflict::Siblings => 1,
    });
    to.u8(match bucket.state {
        BucketState::Live => 0,
        BucketState::Deleted => 1,
        BucketState::Deleting => 2,
    });
    to.varint(u64::from(bucket.deletions));
}

fn read_bucket(from: &mut Decoder<'_>) -> Result<Bucket, DecodeError> {
    Ok(Bucket {
        name: from.str("name of a bucket", NAME_BYTES_MAX)?,
        settings: Field::read(from)?,
        owner: from.str("owner of a bucket", NAME_BYTES_MAX)?,
        created_ms: from.varint()?,
        conflict: match from.u8()? {
            0 => Conflict::Newest,
            1 => Conflict::Siblings,
            tag => {
                return Err(DecodeError::BadTag {
                    what: "conflict setting",
                    tag,
                });
            }
        },
        state: match from.u8()? {
            0 => BucketState::Live,
            1 => BucketState::Deleted,
            2 => BucketState::Deleting,
            tag => {
                return Err(DecodeError::BadTag {
                    what: "state of a bucket",
                    tag,
                });
            }
        },
        deletions: from.varint_u32("number of deletions")?,
        access: BucketAccess::default(),
        versions: BucketVersions::default(),
    })
}

fn write_access_key(to: &mut Encoder, key: &AccessKey) {
    to.str(&key.id);
    to.str(&key.secret);
    to.str(&key.name);
    to.varint(key.created_ms);
    to.u8(match key.state {
        KeyState::Enabled => 0,
        KeyState::Disabled => 1,
        KeyState::Deleted => 2,
    });
}

fn read_access_key(from: &mut Decoder<'_>) -> Result<AccessKey, DecodeError> {
    Ok(AccessKey {
        id: from.str("id of an access key", NAME_BYTES_MAX)?,
        secret: from.str("secret of an access key", NAME_BYTES_MAX)?,
        name: from.str("name of an access key", NAME_BYTES_MAX)?,
        created_ms: from.varint()?,
        state: match from.u8()? {
            0 => KeyState::Enabled,
            1 => KeyState::Disabled,
            2 => KeyState::Deleted,
            tag => {
                return Err(DecodeError::BadTag {
                    what: "state of an access key",
                    tag,
                });
            }
        },
        policy: None,
        user: None,
        boundary: None,
        expires_s: None,
        identity: None,
    })
}
