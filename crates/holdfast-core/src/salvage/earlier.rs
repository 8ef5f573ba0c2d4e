//! Decides whether an object of an old disk may replace the later one of its key, whose data are lost (rule U1).
//!
//! Only a null version is ever overwritten. Where versioning is enabled, the earlier version still exists.

use crate::types::bucket::BucketSettings;
use crate::types::content::BodyForm;
use crate::types::record::{Record, Sibling};

/// The object in `old` that may replace the key's current record, if the caller has proved that record lost. A record
/// with several siblings stays, because one of them may be intact.
#[must_use]
pub fn earlier_object<'a>(settings: &BucketSettings, current: &Record, old: &'a Record) -> Option<&'a Sibling> {
    let (lost, earlier) = (current.visible()?, old.visible()?);
    let is_overwritten = !settings.versioning.is_enabled() && current.version().is_null() && old.version().is_null();
    let is_replaceable = current.sibling_count() == 1 && !lost.content.has_had_lock();
    // An import leaves an object without a body while its bytes are only at the source.
    let has_data = earlier.content.body != BodyForm::Empty || earlier.content.size == 0;
    let is_earlier = earlier.dot < lost.dot && earlier.request != lost.request;
    (is_overwritten && is_replaceable && has_data && is_earlier).then_some(earlier)
}
