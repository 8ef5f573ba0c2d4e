//! Reads an object of MinIO's older format: a plain file, whose metadata lie in an `fs.json` below `.minio.sys`.
//!
//! **Weak**: only the ETag of a single put is known to be a digest, so other bodies are checked by their size at most.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;

use holdfast_s3::encoding::binary::from_hex;
use serde_json::Value;

use crate::flaw::{FlawKind, VolumeFlaw};
use crate::version::{BodyPart, NULL_VERSION, Protection, StoredVersion};

/// The ETag of a file that was put into the directory without MinIO. The `-1` tells clients that it is no MD5.
const UNKNOWN_ETAG: &str = "00000000000000000000000000000000-1";
const EMPTY_ETAG: &str = "d41d8cd98f00b204e9800998ecf8427e";

pub(crate) fn path_of(file: &str) -> String {
    format!(".minio.sys/buckets/{file}/fs.json")
}

/// Builds the version of an object from the `status` of its plain file or empty directory, and from its `fs.json`.
/// `json` is empty if that file is missing.
///
/// An empty `fs.json` is no damage. A failed put or a crash leaves one, and MinIO serves the file as if there were
/// none.
pub(crate) fn read(file: &str, status: &Metadata, json: &[u8]) -> Result<StoredVersion, VolumeFlaw> {
    let json_path = path_of(file);
    let document = match json {
        [] => Value::Null,
        _ => serde_json::from_slice(json).map_err(|_| FlawKind::Damaged.at(&json_path, "is not valid JSON"))?,
    };
    if !json.is_empty() && !document["version"].as_str().is_some_and(|it| it.starts_with("1.0.")) {
        return Err(FlawKind::UnknownFormat.at(&json_path, "has an unknown format version"));
    }
    let pairs = document["meta"].as_object().into_iter().flatten();
    let pairs = pairs.filter_map(|(name, value)| Some((name.to_ascii_lowercase(), value.as_str()?.into())));
    let modified_ms = status
        .mtime()
        .saturating_mul(1_000)
        .saturating_add(status.mtime_nsec() / 1_000_000);
    let mut version = StoredVersion {
        id: NULL_VERSION.to_owned(),
        modified_ms: modified_ms.max(0).unsigned_abs(),
        size: if status.is_dir() { 0 } else { status.len() },
        metadata: pairs.collect(),
        ..StoredVersion::default()
    };
    if version.etag().is_empty() {
        let etag = if version.size == 0 { EMPTY_ETAG } else { UNKNOWN_ETAG };
        version.metadata.insert("etag".to_owned(), etag.into());
    }
    version.protection = from_hex(version.etag()).map_or(Protection::None, Protection::Md5);
    let parts = document["parts"].as_array().filter(|parts| !parts.is_empty());
    let sizes = parts.and_then(|parts| parts.iter().map(|part| part["size"].as_u64()).collect());
    let mut end: u64 = 0;
    for size in sizes.unwrap_or_else(|| vec![version.size]) {
        version.parts.push(BodyPart {
            file: file.to_owned(),
            offset: end,
            size,
        });
        end = end.saturating_add(size);
    }
    let wrong_size = || FlawKind::Damaged.at(file, format!("has {} bytes, but its parts had {end}", version.size));
    version.flaw = (version.transformation(&json_path)).or_else(|| (end != version.size).then(wrong_size));
    Ok(version)
}
