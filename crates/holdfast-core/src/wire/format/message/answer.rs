//! Answers to clients as bytes, for nodes that forward requests (`ForwardReply`).

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::ids::VersionId;
use crate::wire::format::encoding::{ETAG, Encoding, Omitted, Optional, Payload, SEARCH, UnlessDefault, Varint};
use crate::wire::format::field::Field;
use crate::wire::format::message::replica::{self, BODIES};
use crate::wire::format::record;
use crate::wire::format::table::{in_order, tagged};
use crate::wire::request::{Answer, GetOutcome, ListOutcome, PageEntry, PutOutcome, ReadGap};

tagged! {
    Answer, "answer":
    0 Put(outcome);
    1 Got(got);
    2 Page(page);
    3 ChunkWritten;
    4 ChunkRead(body as Payload);
    5 UploadCreated;
    6 PartStored;
    7 Upload(info, parts);
    8 UploadAborted;
    9 Uploads(uploads, has_more);
    10 Counted(count);
    11 WriteFailed(error);
    12 ReadFailed(fault);
    13 WholeGot(got, gap);
    14 WholePage(page, gap);
}

in_order! {
    // `VersionFirst` writes the version.
    PutOutcome: version as Omitted(VersionId::NULL), dot, context, etag as ETAG, siblings as Varint, coordinator,
        preference_list, written, pending, down, hinted, clocks;
    GetOutcome: record, bodies as BODIES, coordinator, preference_list, clocks, down, stand_ins, holders_unheard;
    ListOutcome: entries, by_stand_ins, next as Optional(SEARCH);
    ReadGap: silent, has_known_holders;
}

tagged! {
    PageEntry, "line of a page":
    0 Object { key, record };
    1 CommonPrefix(prefix as SEARCH);
}

/// An answer, whose tag is preceded by the id of the version that a put has written.
pub(super) struct VersionFirst;

impl Encoding<Answer> for VersionFirst {
    const BYTES_MIN: usize = 1;

    fn write(&self, answer: &Answer, to: &mut Encoder) {
        if let Answer::Put(outcome) = answer {
            UnlessDefault.write(&outcome.version, to);
        }
        answer.write(to);
    }

    fn read(&self, from: &mut Decoder<'_>) -> Result<Answer, DecodeError> {
        let version: VersionId = UnlessDefault.read(from)?;
        match Answer::read(from)? {
            Answer::Put(outcome) => Ok(Answer::Put(PutOutcome { version, ..outcome })),
            answer if version.is_null() => Ok(answer),
            _ => Err(DecodeError::NotCanonical { what: "answer" }),
        }
    }
}

/// Estimates the encoded length of an answer, to size its buffer.
pub fn capacity_of(answer: &Answer) -> usize {
    match answer {
        Answer::Put(_) => 512,
        Answer::Got(got) => 512 + record::capacity_of(&got.record) + replica::capacity_of_bodies(&got.bodies),
        Answer::Page(page) => page.entries.iter().map(capacity_of_entry).sum(),
        Answer::Upload(_, parts) => 512 + parts.len() * 128,
        Answer::Uploads(uploads, _) => uploads.len() * 192,
        _ => 64,
    }
}

fn capacity_of_entry(entry: &PageEntry) -> usize {
    match entry {
        PageEntry::Object { key, record } => key.len() + record.as_bytes().len() + 4,
        PageEntry::CommonPrefix(prefix) => prefix.len() + 4,
    }
}
