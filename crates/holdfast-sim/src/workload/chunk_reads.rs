//! Reads of acknowledged chunks: whole or in ranges, with and without the chunk's length.

use holdfast_core::wire::request::{ReadChunk, Request};

use super::TaskContext;
use super::operation::PlannedRequest;

/// Half of the reads take one of so many newest chunks, whose stripes may still be incomplete.
const RECENT_COUNT: usize = 6;

/// `None`: the chunk that was drawn has been collected, or there is none yet.
pub(super) fn any_read(cx: &mut TaskContext<'_>) -> Option<PlannedRequest> {
    let (chunks, rng) = (&cx.monitor.chunks, &mut *cx.rng);
    let count = chunks.acked.len();
    let among = if rng.per_mille(500) {
        count.min(RECENT_COUNT)
    } else {
        count
    };
    let id = chunks.acked.iter().nth_back(rng.below(among as u64) as usize)?;
    let chunk = chunks.by_id.get(id).filter(|chunk| chunk.is_kept())?;
    let chunk_length = chunk.body.len() as u64;
    // A range may reach beyond the end, or be empty.
    let (from, length) = match rng.weighted(&[35, 35, 30]) {
        0 => (0, chunk_length),
        1 => (rng.below(chunk_length), rng.between(1, chunk_length)),
        _ => (
            rng.between(0, chunk_length),
            rng.below(2 * u64::from(chunk.block_bytes)),
        ),
    };
    let bytes = chunk
        .body
        .slice(from as usize..(from + length).min(chunk_length) as usize);
    let read = ReadChunk {
        settings: chunk.settings,
        id: chunk.id,
        from: from as u32,
        length: length as u32,
        chunk_length: rng.per_mille(700).then_some(chunk_length as u32),
    };
    Some(PlannedRequest {
        bytes: Some(bytes),
        ..PlannedRequest::read(cx, Request::ReadChunk(read))
    })
}
