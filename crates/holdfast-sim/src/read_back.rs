//! Reads the body that a get has shown, and records which features have been read from erasure-coded chunks.

use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::content::BodyForm;
use holdfast_core::types::erasure::Piece;
use holdfast_core::types::ids::{BucketId, ChunkId};
use holdfast_core::types::lock::LOCK_HEADER;
use holdfast_core::types::paxos::ROUND_ACTOR;
use holdfast_core::wire::format::rows::decode_manifest;
use holdfast_core::wire::request::{Answer, GetOutcome, ReadChunk, Request};

use crate::checkers::records::bodies;
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::world::World;

/// The read of a body that has one chunk.
pub(crate) struct ReadBack {
    read: ReadChunk,
    /// What the read proves if it is served from fragments.
    proves: [(Situation, bool); 4],
}

impl ReadBack {
    /// `None`: the get shows no chunked body.
    pub(crate) fn of(settings: BucketSettings, got: &GetOutcome) -> Option<Self> {
        let sibling = got.record.visible()?;
        let content = Some(&sibling.content).filter(|content| matches!(content.body, BodyForm::Manifest { .. }))?;
        let (_, row) = got.bodies.iter().find(|(dot, _)| *dot == sibling.dot)?;
        let part = decode_manifest(row).ok()?.parts.pop()?;
        let is_locked = content.headers.iter().any(|(name, _)| name == LOCK_HEADER);
        Some(Self {
            read: ReadChunk {
                settings,
                id: ChunkId {
                    part: part.id,
                    index: 0,
                },
                from: 0,
                length: part.size as u32,
                chunk_length: Some(part.size as u32),
            },
            proves: [
                (Situation::CodedVersionsRead, !got.record.version().is_null()),
                (Situation::CodedLocksRead, is_locked),
                (Situation::CodedRoundsRead, sibling.dot.actor == ROUND_ACTOR),
                // Only the ETag of a multipart upload has a dash.
                (Situation::CodedUploadsRead, content.etag.contains('-')),
            ],
        })
    }

    pub(crate) fn request(&self) -> Request {
        Request::ReadChunk(self.read.clone())
    }

    pub(crate) fn check(&self, answer: &Answer, world: &World, monitor: &mut Monitor) {
        let id = self.read.id;
        if !bodies::check_chunk_read(monitor, world.now_us, &self.read, answer) {
            return;
        }
        monitor.coverage.note(Situation::ChunkedBodiesRead);
        let copy = monitor.chunks.by_id.get(&id).map(|chunk| chunk.piece_id(Piece::Copy));
        if copy.is_some_and(|copy| world.members.iter().all(|of| !of.disk.store.has_piece(copy))) {
            for (situation, is_met) in self.proves {
                monitor.coverage.add(situation, is_met.into());
            }
        }
    }
}

pub(crate) fn note_deleted_bucket(monitor: &mut Monitor, bucket: BucketId) {
    monitor.coverage.note(Situation::BucketsDeleted);
    let was_coded = monitor.chunks.coded_buckets.contains(&bucket);
    monitor.coverage.add(Situation::CodedBucketsDeleted, was_coded.into());
}
