//! *Every byte read is a byte written.* Bodies are compared with what the client of the request
//! sent.

use bytes::Bytes;
use holdfast_core::types::content::Manifest;
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::format::rows::decode_manifest;
use holdfast_core::wire::request::{Answer, ReadChunk};

use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::trace_text;
use crate::truth::chunks::bytes_of;
use crate::truth::{Truth, WrittenObject};

/// Checks the body row of a sibling.
#[must_use]
pub fn check_body_row(truth: &Truth, sibling: &Sibling, row: Option<&Bytes>) -> Option<String> {
    let write = truth.write_of(sibling.request)?;
    check_body(&truth.write(write).expected, sibling, row)
}

/// Checks the body row of a sibling that stands for this object.
#[must_use]
pub fn check_body(expected: &WrittenObject, sibling: &Sibling, row: Option<&Bytes>) -> Option<String> {
    match (&expected.manifest, row) {
        (Some(manifest), Some(row)) => {
            let read: Option<Manifest> = decode_manifest(row).ok();
            (read.as_ref() != Some(manifest)).then(|| {
                format!(
                    "{} has manifest {read:?}, but the client wrote {manifest:?}",
                    sibling.request
                )
            })
        }
        (None, Some(row)) => (*row != expected.inline).then(|| {
            format!(
                "{} has {} bytes that differ from what the client wrote",
                sibling.request,
                row.len()
            )
        }),
        (Some(_), None) => Some(format!("{} has no manifest", sibling.request)),
        (None, None) => (!expected.inline.is_empty()).then(|| format!("{} has no body", sibling.request)),
    }
}

/// Checks the read of a whole chunk, and returns whether its bytes are right.
pub(crate) fn check_chunk_read(monitor: &mut Monitor, now_us: u64, read: &ReadChunk, answer: &Answer) -> bool {
    let is_right = *answer == Answer::ChunkRead(bytes_of(read.id.part.0, read.id.index, read.length as usize));
    let found = (!is_right).then(|| format!("a read of {} returned wrong bytes", trace_text::chunk(read.id)));
    monitor.report(now_us, Promise::BytesMatch, found);
    is_right
}
