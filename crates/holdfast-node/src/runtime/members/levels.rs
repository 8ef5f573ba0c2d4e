//! Raises the format mark of the store before it holds anything that an earlier release would misread (rules V12, E10).
//!
//! Such a release then refuses to start on the store. It could otherwise show deleted objects, or cut off fragments.

use holdfast_core::layout::Layout;
use holdfast_core::types::ids::SYSTEM_BUCKET;
use holdfast_core::types::place::Place;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::format::hint::decode_hint;
use holdfast_core::wire::format::record::{RECORD_VERSION, record_in_row};
use holdfast_core::wire::format::rows::decode_entry;
use holdfast_store::{Engine, StoreFailure, StoreFormat};

use crate::runtime::RunningNode;

/// Whether a release without versions would misread this row. A null record is not decoded, because every put has
/// one. If it has a marker or an amendment, that release reports it as damaged.
pub(in crate::runtime) fn is_row_of_versions(space: Space, key: &[u8], value: &[u8]) -> bool {
    let is_newer = |record: &[u8]| record.first().is_some_and(|format| *format != RECORD_VERSION);
    match space {
        Space::Versions | Space::HintVersions => true,
        Space::Rows => record_in_row(value).is_ok_and(is_newer),
        Space::Hints => decode_hint(value).is_ok_and(|hint| !hint.record.version().is_null()),
        // Decodes the value before the key, because nearly every body fails as a registry entry at its first byte.
        Space::Bodies => {
            decode_entry(value).is_ok_and(|entry| entry.needs_versions_level())
                && Place::parse(key).is_some_and(|(place, _)| place.bucket == SYSTEM_BUCKET)
        }
        _ => false,
    }
}

/// Makes earlier releases refuse the store once the layout has had a code (rule E10), or a witness, whose chunks are
/// strays too (rule W3). Blocks for a sync.
pub(in crate::runtime) fn raise_format_for(layout: &Layout, engine: &Engine) -> Result<(), StoreFailure> {
    if layout.handles_pieces() {
        engine.raise_format(StoreFormat::Fragments)?;
    }
    Ok(())
}

impl RunningNode {
    /// False only if this store has held no row of release 0.3.0 or later, so that no bucket can have had versions.
    #[must_use]
    pub fn has_used_versions(&self) -> bool {
        self.inner.engine.format() >= holdfast_store::StoreFormat::Versions
    }
}
