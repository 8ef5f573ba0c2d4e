//! Puts of large bodies: first each chunk to its homes, then a put of the manifest.

use holdfast_core::types::content::{Manifest, ManifestPart, StoredBody};
use holdfast_core::types::ids::{ChunkId, ObjectKey, PartId};
use holdfast_core::wire::request::{Answer, Request, WriteChunk};

use super::TaskContext;
use super::buckets::TestBucket;
use super::operation::{OperationResult, PlannedRequest};
use super::session::choose_known;
use crate::rng::Rng;
use crate::truth::chunks::bytes_of;
use crate::truth::{EPOCH_MS, WrittenObject};
use crate::world::PATIENT_DEADLINE_MS;

/// The chunks of a part that is being written.
#[derive(Clone, Debug)]
pub(super) struct Chunks {
    pub(super) part: ManifestPart,
    pub(super) commit_deadline_ms: u64,
    next: u32,
}

impl Chunks {
    pub(super) fn new(rng: &mut Rng, now_us: u64, number: u16, commit_ms: u64) -> Self {
        let chunk_bytes = rng.between(50, 900) as u32;
        let part = ManifestPart {
            id: PartId(rng.next_u128()),
            number,
            size: rng.between(1, 4 * u64::from(chunk_bytes)),
            chunk_bytes,
            checksums: Vec::new(),
        };
        Self {
            part,
            commit_deadline_ms: EPOCH_MS + now_us / 1_000 + commit_ms,
            next: 0,
        }
    }

    /// The next chunk to write. `None`: all are written.
    pub(super) fn next(&mut self, cx: &mut TaskContext<'_>, target: &TestBucket, key: &str) -> Option<PlannedRequest> {
        let from = u64::from(self.next) * u64::from(self.part.chunk_bytes);
        let left = self.part.size.checked_sub(from).filter(|left| *left > 0)?;
        let length = left.min(u64::from(self.part.chunk_bytes)) as usize;
        let index = self.next;
        self.next += 1;
        let write = WriteChunk {
            settings: target.settings,
            owner: ObjectKey {
                bucket: target.settings.id,
                key: key.to_owned(),
            },
            id: ChunkId {
                part: self.part.id,
                index,
            },
            commit_deadline_ms: self.commit_deadline_ms,
            body: bytes_of(self.part.id.0, index, length),
        };
        let mut ask = PlannedRequest::read(cx, Request::WriteChunk(write));
        if cx.world.writes_many_chunks() && cx.rng.per_mille(500) {
            ask.deadline_ms = PATIENT_DEADLINE_MS;
        }
        Some(ask)
    }
}

pub(super) struct ChunkedPut {
    target: TestBucket,
    key: String,
    chunks: Option<Chunks>,
    put: bool,
}

impl ChunkedPut {
    pub(super) fn new(rng: &mut Rng, target: TestBucket) -> Self {
        let key = rng.pick(&target.keys).clone();
        Self {
            target,
            key,
            chunks: None,
            put: false,
        }
    }

    pub(super) fn next(
        &mut self,
        cx: &mut TaskContext<'_>,
        outcome: Option<OperationResult>,
    ) -> Option<PlannedRequest> {
        match outcome {
            None
            | Some(OperationResult::Answered {
                answer: Answer::ChunkWritten,
                ..
            }) if !self.put => {}
            _ => return None,
        }
        let (now_us, commit_ms) = (cx.world.now_us, cx.world.plain_commit_ms());
        let chunks = self
            .chunks
            .get_or_insert_with(|| Chunks::new(cx.rng, now_us, 1, commit_ms));
        if let Some(ask) = chunks.next(cx, &self.target, &self.key) {
            return Some(ask);
        }
        self.put = true;
        let manifest = Manifest {
            parts: vec![chunks.part.clone()],
        };
        let commit_deadline_ms = chunks.commit_deadline_ms;
        let expected = WrittenObject {
            deletion: false,
            size: chunks.part.size,
            etag: format!("{:x}", chunks.part.id.0),
            headers: Vec::new(),
            inline: bytes::Bytes::new(),
            manifest: Some(manifest.clone()),
        };
        let key = cx.key(&self.target, &self.key);
        let known = choose_known(cx, &self.target, key);
        let body = StoredBody::Chunked {
            manifest,
            commit_deadline_ms,
        };
        Some(cx.put(&self.target, key, expected, known, Some(body)))
    }
}
