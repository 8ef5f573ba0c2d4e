//! Versions, locks, amendments and imported versions as bytes. All are of format level 5.

use bytes::Bytes;

use crate::types::amendment::{Amender, Amendment, Change};
use crate::types::bucket::{AttributeStore, BucketVersions};
use crate::types::codec::DecodeError;
use crate::types::ids::Dot;
use crate::types::import::{ImportedValue, ImportedVersion};
use crate::types::lock::{DefaultRetention, Retention, RetentionMode, RetentionPeriod};
use crate::types::version::{VersionQuestion, VersionRank};
use crate::wire::format::content::HEADERS;
use crate::wire::format::encoded::EncodedRecord;
use crate::wire::format::encoding::{ETAG, Limited};
use crate::wire::format::field::Field;
use crate::wire::format::limit::HEADER_BYTES_MAX;
use crate::wire::format::table::{in_order, tagged};
use crate::wire::message::VersionsHeld;

/// The first row of a key in the index of versions (rule V3).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NewestRow {
    /// How many versions with an id the key has, removed ones included. The row is erased when this reaches 0.
    pub records: u64,
    /// The highest dot that any of the key's versions with an id has had.
    pub highest: Dot,
    /// The record of the key's newest version that has an id and is not removed.
    pub newest: Option<EncodedRecord>,
}

in_order! {
    NewestRow: records, highest, newest;
    VersionRank: dot, version;
    VersionQuestion: asked, skipped;
    VersionsHeld: highest, newest, copies;
    Amendment: version, sibling, change, bypasses_governance, by;
    Retention: mode, until_ms;
    DefaultRetention: mode, period;
    ImportedVersion: version, tick, date_ms, value;
    BucketVersions: changed_in, default_retention, attributes;
}

/// The bytes of [`NewestRow::newest`] in an encoded row, without decoding it.
pub(crate) fn record_in_newest(row: &[u8]) -> Option<&[u8]> {
    row.get(1 + NewestRow::BYTES_MIN..).filter(|record| !record.is_empty())
}

/// Decodes a row of the index of versions that consists of one record.
pub(crate) fn decode_ranked(row: &[u8]) -> Result<EncodedRecord, DecodeError> {
    EncodedRecord::read_all(Bytes::copy_from_slice(row))
}

tagged! {
    RetentionMode, "mode of retention":
    0 Governance;
    1 Compliance;
}

tagged! {
    RetentionPeriod, "unit of retention":
    0 Days(count);
    1 Years(count);
}

tagged! {
    AttributeStore, "store of attributes":
    0 Beside;
    1 Moving { since_ms };
    2 Moved { since_ms };
}

tagged! {
    Change, "amendment":
    0 Tags(tags as Limited("tags", HEADER_BYTES_MAX));
    1 Acl(acl as Limited("ACL", HEADER_BYTES_MAX));
    2 Retention(retention);
    3 LegalHold(is_on);
}

tagged! {
    Amender, "amender":
    0 Client;
    1 Migration;
    2 Import;
}

tagged! {
    ImportedValue, "imported value":
    0 Deletion;
    1 Object { etag as ETAG, headers as HEADERS, body };
    2 Marker { headers as HEADERS };
}
