//! The versions that this cluster already stores of a key that is being imported, and which of them are locked.

use holdfast_core::types::record::Record;
use holdfast_core::wire::format::encoded::EncodedRecord;
use holdfast_core::wire::request::ReadFault;

use crate::backend::records::RecordRef;
use crate::storage::listing::{SINGLE_KEY_ENTRIES, VersionPosition, VersionQuery, page_of_versions};

/// Lists all versions of the key from new to old, without asking the source. Keeps only what `select` returns.
pub(super) async fn held_versions<T>(
    target: RecordRef<'_>,
    select: impl Fn(&EncodedRecord) -> Option<T>,
) -> Result<Vec<T>, ReadFault> {
    let (mut held, mut listed, mut next) = (Vec::new(), 0, Some(VersionPosition::top_of(target.key)));
    while let Some(after) = next {
        let query = VersionQuery {
            prefix: target.key,
            delimiter: "",
            after,
            count_max: SINGLE_KEY_ENTRIES.max(listed),
        };
        let page = page_of_versions(&target.backend.client, target.bucket, query)
            .await?
            .of_key(target.key);
        listed += page.encoded().count() as u32;
        held.extend(page.encoded().filter_map(|(_, record)| select(record)));
        next = page.next;
    }
    Ok(held)
}

/// Whether an imported version is locked, and so stays visible to clients even if the source removes it (rule M7).
pub(super) fn is_locked_copy(record: &Record, now_ms: u64) -> bool {
    record
        .shown()
        .is_some_and(|own| own.dot.is_imported() && own.content.lock().is_active(now_ms))
}
