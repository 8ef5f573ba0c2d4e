//! Converts between the id of a version and its name, which is the text that clients see and send. The two differ for
//! an imported version, which keeps the id that it had at its source (rule M5).
//!
//! **Invariant**: only one name leads to a version. So policies judge the text that a request has sent.

use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::import::{ID_HEADER, ImportState};
use holdfast_core::types::record::{Record, Sibling};
use holdfast_s3::model::versions::VersionName;

/// The id of the version that a client has named.
pub fn id_of(name: &VersionName) -> VersionId {
    match name {
        VersionName::Own(id) if !VersionId(*id).is_foreign() => VersionId(*id),
        name => VersionId::of_source(&name.to_string()),
    }
}

/// The name of a version that was written in this cluster, and not imported. It is simply the version's id.
pub const fn own_name(id: VersionId) -> VersionName {
    VersionName::Own(id.0)
}

/// The name of the version with this id and these stored headers.
pub(crate) fn stored_name<'a>(id: VersionId, mut headers: impl Iterator<Item = (&'a str, &'a str)>) -> VersionName {
    let header = id.is_foreign().then(|| headers.find(|(name, _)| *name == ID_HEADER));
    let text = header.flatten().map(|(_, text)| text.into());
    text.map_or(own_name(id), VersionName::Foreign)
}

pub(crate) fn sibling_name(id: VersionId, sibling: &Sibling) -> VersionName {
    let headers = sibling.content.headers.iter();
    stored_name(id, headers.map(|(name, value)| (name.as_str(), value.as_str())))
}

/// The version name of the object or delete marker that a record shows.
pub fn record_name(record: &Record) -> Option<VersionName> {
    Some(sibling_name(record.version(), record.shown()?))
}

/// Whether a version of this bucket could have the name. Only an imported bucket has another store's version ids.
pub fn is_possible(name: &VersionName, bucket: Option<&Bucket>) -> bool {
    matches!(name, VersionName::Own(_)) || bucket.is_some_and(|bucket| bucket.settings.import != ImportState::Never)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_id_at_the_source_names_an_imported_version() {
        let (hex, zeros, upper) = ("1f".repeat(16), "0".repeat(32), "1F".repeat(16));
        let uuid = "0b7c8a52-5f0e-4c1b-9d57-3c2f6f1e8a90";
        let like_a_hash = VersionId::of_source(uuid).to_string();
        let aws = "3/L4kqtJlcpXroDTDmJ+rmSpXd3d.b_Y";
        let mut ids = Vec::new();
        for text in ["null", &hex, &zeros, &upper, uuid, &like_a_hash, aws] {
            let id = VersionId::of_source(text);
            assert_eq!(id_of(&VersionName::parse(text).unwrap()), id, "{text}");
            let header = (id.to_string() != text).then_some((ID_HEADER, text));
            assert_eq!(stored_name(id, header.into_iter()).to_string(), text);
            assert!(!ids.contains(&id), "{text} is a second spelling");
            ids.push(id);
        }
    }
}
