//! Versions, locks, amendments and imported versions as bytes. All are of format level 5.

use bytes::Bytes;

use crate::types::amendment::{Amender, Amendment, Change};
use crate::types::bucket::{AttributeStore, BucketVersions};
use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::ids::Dot;
use crate::types::import::{ImportedValue, ImportedVersion};
use crate::types::lock::{DefaultRetention, Retention, RetentionMode, RetentionPeriod};
use crate::types::version::{VersionQuestion, VersionRank};
use crate::wire::format::content::{read_headers, write_headers};
use crate::wire::format::encoded::EncodedRecord;
use crate::wire::format::field::{Field, in_order};
use crate::wire::format::limit::{ETAG_BYTES_MAX, HEADER_BYTES_MAX};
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
    NewestRow, 33: records, highest, newest;
    VersionRank, 40: dot, version;
    VersionQuestion, 2: asked, skipped;
    VersionsHeld, 10: highest, newest, copies;
    Amendment, 36: version, sibling, change, bypasses_governance, by;
    Retention, 9: mode, until_ms;
    DefaultRetention, 6: mode, period;
    ImportedVersion, 33: version, tick, date_ms, value;
    BucketVersions, 10: changed_in, default_retention, attributes;
}

/// The bytes of [`NewestRow::newest`] in an encoded row, without decoding it.
pub(crate) fn record_in_newest(row: &[u8]) -> Option<&[u8]> {
    row.get(1 + NewestRow::BYTES_MIN..).filter(|record| !record.is_empty())
}

/// Decodes a row of the index of versions that consists of one record.
pub(crate) fn decode_ranked(row: &[u8]) -> Result<EncodedRecord, DecodeError> {
    EncodedRecord::read_all(Bytes::copy_from_slice(row))
}

impl Field for RetentionMode {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        to.flag(*self == Self::Compliance);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let is_compliance = from.flag("mode of retention")?;
        Ok(if is_compliance {
            Self::Compliance
        } else {
            Self::Governance
        })
    }
}

impl Field for RetentionPeriod {
    const BYTES_MIN: usize = 5;

    fn write(&self, to: &mut Encoder) {
        let (Self::Days(count) | Self::Years(count)) = self;
        to.flag(matches!(self, Self::Years(_)));
        to.u32(*count);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let unit = if from.flag("unit of retention")? {
            Self::Years
        } else {
            Self::Days
        };
        from.u32().map(unit)
    }
}

impl Field for AttributeStore {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        match self {
            Self::Beside => to.u8(0),
            Self::Moving { since_ms } | Self::Moved { since_ms } => {
                to.u8(if matches!(self, Self::Moving { .. }) { 1 } else { 2 });
                to.u64(*since_ms);
            }
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        match from.u8()? {
            0 => Ok(Self::Beside),
            1 => Ok(Self::Moving { since_ms: from.u64()? }),
            2 => Ok(Self::Moved { since_ms: from.u64()? }),
            tag => Err(DecodeError::BadTag {
                what: "store of attributes",
                tag,
            }),
        }
    }
}

impl Field for Change {
    const BYTES_MIN: usize = 2;

    fn write(&self, to: &mut Encoder) {
        match self {
            Self::Tags(value) | Self::Acl(value) => {
                to.flag(matches!(self, Self::Acl(_)));
                to.str(value);
            }
            Self::Retention(retention) => {
                to.u8(2);
                retention.write(to);
            }
            Self::LegalHold(is_on) => {
                to.u8(3);
                to.flag(*is_on);
            }
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        match from.u8()? {
            0 => from.str("tags", HEADER_BYTES_MAX).map(Self::Tags),
            1 => from.str("ACL", HEADER_BYTES_MAX).map(Self::Acl),
            2 => Field::read(from).map(Self::Retention),
            3 => from.flag("legal hold").map(Self::LegalHold),
            tag => Err(DecodeError::BadTag { what: "amendment", tag }),
        }
    }
}

impl Field for Amender {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        to.u8(*self as u8);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        match from.u8()? {
            0 => Ok(Self::Client),
            1 => Ok(Self::Migration),
            2 => Ok(Self::Import),
            tag => Err(DecodeError::BadTag { what: "amender", tag }),
        }
    }
}

impl Field for ImportedValue {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        match self {
            Self::Deletion => to.u8(0),
            Self::Object { etag, headers, body } => {
                to.u8(1);
                to.str(etag);
                write_headers(to, headers);
                body.write(to);
            }
            Self::Marker { headers } => {
                to.u8(2);
                write_headers(to, headers);
            }
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        match from.u8()? {
            0 => Ok(Self::Deletion),
            1 => Ok(Self::Object {
                etag: from.str("etag", ETAG_BYTES_MAX)?,
                headers: read_headers(from)?,
                body: Field::read(from)?,
            }),
            2 => read_headers(from).map(|headers| Self::Marker { headers }),
            tag => Err(DecodeError::BadTag {
                what: "imported value",
                tag,
            }),
        }
    }
}
