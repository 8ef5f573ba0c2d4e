//! Reads the settings of a bucket, which MinIO stores as S3's own documents in `.metadata.bin`.

use std::collections::BTreeMap;

use crate::flaw::{FlawKind, VolumeFlaw};
use crate::msgpack::Packed;
use crate::volume::{MinioVolume, SYSTEM};

/// A bucket's configuration documents, by the name of their S3 sub-resource.
pub(crate) type StoredSettings = BTreeMap<&'static str, Vec<u8>>;

/// Each S3 sub-resource, with the field of MinIO's `.metadata.bin` that holds its document.
const FIELDS: [(&str, &str); 9] = [
    ("policy", "PolicyConfigJSON"),
    ("notification", "NotificationConfigXML"),
    ("lifecycle", "LifecycleConfigXML"),
    ("object-lock", "ObjectLockConfigXML"),
    ("versioning", "VersioningConfigXML"),
    ("encryption", "EncryptionConfigXML"),
    ("tagging", "TaggingConfigXML"),
    ("replication", "ReplicationConfigXML"),
    ("quota", "QuotaConfigJSON"),
];

/// Each S3 sub-resource, with the separate file in which early releases of MinIO stored it.
const EARLY_FILES: [(&str, &str); 3] = [
    ("policy", "policy.json"),
    ("notification", "notification.xml"),
    ("lifecycle", "lifecycle.xml"),
];

pub(crate) fn read(volume: &MinioVolume, bucket: &str) -> Result<StoredSettings, VolumeFlaw> {
    let key = format!("buckets/{bucket}/.metadata.bin");
    if let Some(stored) = volume.system_object(&key)? {
        let unknown = || FlawKind::UnknownFormat.at(&format!("{SYSTEM}/{key}"), "is damaged, or has an unknown format");
        return parse(&stored).ok_or_else(unknown);
    }
    let mut settings = StoredSettings::new();
    for (name, file) in EARLY_FILES {
        let document = volume.system_object(&format!("buckets/{bucket}/{file}"))?;
        settings.extend(document.map(|document| (name, document)));
    }
    Ok(settings)
}

pub(crate) fn parse(stored: &[u8]) -> Option<StoredSettings> {
    // `.metadata.bin` begins with its format and its version, which are both 1, in 16 bits each.
    let fields = Packed::read(&mut stored.strip_prefix(&[1, 0, 1, 0])?)?;
    fields.get("Name").bytes()?;
    let document = |(name, field)| Some((name, fields.get(field).bytes().filter(|it| !it.is_empty())?.to_vec()));
    Some(FIELDS.into_iter().filter_map(document).collect())
}
