//! Converts stored siblings into portable versions, and describes which writes a read may have missed.

use holdfast_core::types::amendment::AmendedHeader;
use holdfast_core::types::dot_text::dot_text;
use holdfast_core::types::ids::{NodeId, VersionId};
use holdfast_core::types::record::{Record, Sibling};
use holdfast_s3::model::checksum::Algorithm;
use holdfast_s3::model::encryption::Encryption;
use holdfast_s3::model::object_headers;
use holdfast_s3::portable::{PortableEncryption, PortableVersion};

use crate::attributes::{Attributes, KeySource, is_of_encryption};
use crate::backend::Backend;
use crate::backend::records::RecordRef;
use crate::backend::records::side_records::KeyEntries;
use crate::encryption::object_key::{BodyKey, WHOLE};
use crate::error::{BackendResult, OperationError};
use crate::names::versions::sibling_name;

/// Whether a stored header is exported among a version's headers. The id, the date and the encryption have fields of
/// their own.
pub(super) fn is_portable(name: &str) -> bool {
    object_headers::is_stored(name)
        || Algorithm::from_header(name).is_some()
        || AmendedHeader::ALL.iter().any(|header| header.name() == name)
}

/// The siblings to export: the one that the record shows, then its hidden values, newest first. Retries of one write
/// count once (rule D7).
pub(super) fn exported_siblings(record: &Record) -> impl Iterator<Item = &Sibling> {
    let hidden = record.siblings().iter().rev().skip(1).filter(|sibling| {
        let is_last_attempt = || record.find_request(sibling.request).map(|last| last.dot) == Some(sibling.dot);
        record.shown().is_some() && !sibling.content.is_deletion() && (sibling.dot.is_imported() || is_last_attempt())
    });
    record.shown().into_iter().chain(hidden)
}

/// A warning that names the silent members, whose writes a read may have missed. `None` if no member was silent.
pub(super) fn gap_in_words(backend: &Backend, silent: &[NodeId]) -> Option<String> {
    silent.first()?;
    let members = backend.server.view().members;
    let name = |id: &NodeId| {
        let member = members.iter().find(|member| member.id == *id);
        member.map_or_else(|| id.to_string(), |member| member.name.clone())
    };
    let names = Vec::from_iter(silent.iter().map(name)).join(", ");
    Some(format!(
        "writes may be missing that only nodes hold which do not answer: {names}"
    ))
}

/// The dots of the versions whose named encryption key does not decrypt them, or cannot be looked up. Deleting that key
/// may have erased them, so a backup must not reuse their bodies from an earlier backup.
pub(super) async fn erased_stamps(backend: &Backend, records: &[(String, Record)]) -> Vec<String> {
    let siblings = records.iter().flat_map(|(_, record)| exported_siblings(record));
    let named = Vec::from_iter(siblings.filter(|it| matches!(Attributes::of(it).key_source(), KeySource::Named(_))));
    let mut stamps = Vec::new();
    for sibling in named {
        let key = Box::pin(BodyKey::stored(&backend.keyring, &sibling.content.headers, None)).await;
        if key.is_err() {
            stamps.push(dot_text(sibling.dot));
        }
    }
    stamps
}

pub(super) async fn describe(
    source: RecordRef<'_>,
    side_entries: &KeyEntries,
    record: &Record,
    sibling: &Sibling,
) -> BackendResult<PortableVersion> {
    let (content, attributes) = (&sibling.content, Attributes::of(sibling));
    let only = |keeps: fn(&str) -> bool| Vec::from_iter(content.headers.iter().filter(|it| keeps(&it.0)).cloned());
    let mut headers = only(is_portable);
    if record.version() == VersionId::NULL {
        side_entries.apply(sibling, &mut headers);
    }
    let encryption = match attributes.encryption() {
        Some(Encryption::NamedKey { id, context }) => Some(PortableEncryption::NamedKey { id, context }),
        Some(_) => Some(PortableEncryption::ClusterKey),
        None if attributes.key_source() == KeySource::Customer => Some(PortableEncryption::CustomerKey {
            headers: only(is_of_encryption),
        }),
        None => None,
    };
    let is_checksum = |name: &str| Algorithm::from_header(name).is_some();
    if matches!(encryption, Some(PortableEncryption::NamedKey { .. })) && headers.iter().any(|it| is_checksum(&it.0)) {
        match Box::pin(BodyKey::stored(&source.backend.keyring, &content.headers, None)).await {
            Ok(key) => key.iter().for_each(|key| key.toggle_checksum(WHOLE, &mut headers)),
            // The encryption key is gone. The version is listed without checksums, and its body's export says why.
            Err(OperationError::Invalid(_)) => headers.retain(|(name, _)| !is_checksum(name)),
            Err(error) => return Err(error),
        }
    }
    Ok(PortableVersion {
        key: source.key.to_owned(),
        id: sibling_name(record.version(), sibling).to_string(),
        stamp: dot_text(sibling.dot),
        date_ms: sibling.modified_ms(),
        is_marker: content.is_marker(),
        is_hidden_sibling: record.newest().is_some_and(|shown| shown.dot != sibling.dot),
        etag: content.etag.clone(),
        size: content.size,
        headers,
        encryption,
    })
}
