//! A session on one key: puts, deletions and reads one after another, each through any node. It
//! overwrites, reads its own writes, and writes with fresh and with stale contexts.

use std::collections::VecDeque;

use bytes::Bytes;
use holdfast_core::types::content::{Manifest, StoredBody};
use holdfast_core::types::ids::{ChunkId, ObjectKey};
use holdfast_core::wire::format::rows::decode_manifest;
use holdfast_core::wire::request::{Answer, Get, ReadChunk, Request, WantedBodies};

use super::buckets::{TestBucket, is_system};
use super::operation::{OperationResult, PlannedRequest};
use super::{TaskContext, registry};
use crate::coverage::Situation;
use crate::plan::ContextStyle;
use crate::rng::Rng;
use crate::truth::chunks::bytes_of;
use crate::truth::{ClientContext, KeyIx, WrittenObject};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mode {
    Anything,
    /// Only what must always succeed: blind writes of one key, then a read.
    BlindWrites,
    /// Reads of any keys.
    Reads,
}

pub(super) struct Session {
    target: TestBucket,
    key: String,
    steps_left: u64,
    mode: Mode,
    chunks: VecDeque<(ReadChunk, Bytes)>,
}

impl Session {
    pub(super) fn new(rng: &mut Rng, target: TestBucket) -> Self {
        // Half of the sessions use one of the first three keys.
        let number = if target.style == ContextStyle::Storm {
            0
        } else if rng.per_mille(500) {
            rng.below(3)
        } else {
            rng.below(target.keys.len() as u64)
        };
        let key = target.keys[number.min(target.keys.len() as u64 - 1) as usize].clone();
        let steps_left = if rng.per_mille(400) { 1 } else { rng.between(2, 8) };
        Self {
            target,
            key,
            steps_left,
            mode: Mode::Anything,
            chunks: VecDeque::new(),
        }
    }

    /// Reads some keys, and the chunks of their bodies.
    pub(super) fn reading(rng: &mut Rng, target: TestBucket) -> Self {
        Self {
            steps_left: 3,
            mode: Mode::Reads,
            ..Self::new(rng, target)
        }
    }

    /// Blindly writes some siblings of a key.
    pub(super) fn writing(rng: &mut Rng, target: TestBucket) -> Self {
        Self {
            steps_left: 3,
            mode: Mode::BlindWrites,
            ..Self::new(rng, target)
        }
    }

    pub(super) fn next(
        &mut self,
        cx: &mut TaskContext<'_>,
        outcome: Option<OperationResult>,
    ) -> Option<PlannedRequest> {
        if let Some(OperationResult::Answered {
            answer: Answer::Got(got),
            ..
        }) = &outcome
            && let Some(sibling) = got.record.visible()
            && let Some((_, row)) = got.bodies.iter().find(|(dot, _)| *dot == sibling.dot)
            && matches!(
                sibling.content.body,
                holdfast_core::types::content::BodyForm::Manifest { .. }
            )
            && cx.rng.per_mille(600)
            && let Ok(manifest) = decode_manifest(row)
        {
            self.chunks = reads_of(&self.target, &manifest);
            cx.monitor.coverage.note(Situation::ChunkedBodiesRead);
        }
        if let Some((read, bytes)) = self.chunks.pop_front() {
            let mut ask = PlannedRequest::read(cx, Request::ReadChunk(read));
            ask.bytes = Some(bytes);
            return Some(ask);
        }
        self.steps_left = self.steps_left.checked_sub(1)?;
        if self.mode == Mode::Reads {
            self.key = cx.rng.pick(&self.target.keys).clone();
        }
        let key = cx.key(&self.target, &self.key);
        let reads = match self.mode {
            Mode::Anything => cx.rng.per_mille(330),
            Mode::BlindWrites => self.steps_left == 0,
            Mode::Reads => true,
        };
        if reads {
            return Some(self.get(cx));
        }
        let known = if self.mode == Mode::BlindWrites {
            None
        } else {
            choose_known(cx, &self.target, key)
        };
        // Rows of the registry are never deleted. An entry can say that it is deleted.
        if !self.target.is_system && cx.rng.per_mille(200) {
            return Some(cx.put(&self.target, key, WrittenObject::deletion(), known, None));
        }
        let (expected, body) = if is_system(self.target.settings.id) {
            registry::access_key(cx, &self.key)
        } else {
            small_object(cx.rng)
        };
        Some(cx.put(&self.target, key, expected, known, Some(body)))
    }

    fn get(&self, cx: &mut TaskContext<'_>) -> PlannedRequest {
        let bodies = *cx.rng.pick(&[
            WantedBodies::Newest,
            WantedBodies::Newest,
            WantedBodies::All,
            WantedBodies::None,
        ]);
        let get = Get {
            settings: self.target.settings,
            key: ObjectKey {
                bucket: self.target.settings.id,
                key: self.key.clone(),
            },
            r: None,
            bodies,
            version: None,
        };
        PlannedRequest::read(cx, Request::Get(get))
    }
}

/// The context of a write: none, that of the last read, or an older one, depending on the style of
/// the bucket.
pub(super) fn choose_known(cx: &mut TaskContext<'_>, target: &TestBucket, key: KeyIx) -> Option<ClientContext> {
    let chance = match target.style {
        ContextStyle::Blind => 80,
        ContextStyle::Contexts => 850,
        ContextStyle::Mixed => 450,
        ContextStyle::Storm => 992,
    };
    if !cx.rng.per_mille(chance) {
        return None;
    }
    if target.style == ContextStyle::Storm || cx.rng.per_mille(20) {
        return Some(ClientContext::default());
    }
    let stale = cx.rng.per_mille(350);
    if stale {
        cx.monitor.coverage.note(Situation::StaleContexts);
    }
    cx.memory.recall(key, cx.rng, stale)
}

/// An object whose body is stored with the record.
pub(super) fn small_object(rng: &mut Rng) -> (WrittenObject, StoredBody) {
    let name = rng.next_u128();
    let size = [0, rng.between(1, 300), rng.between(300, 4_000), 32 * 1024][rng.weighted(&[10, 82, 7, 1])];
    let inline = bytes_of(name, 0, size as usize);
    let headers = match rng.below(3) {
        0 => Vec::new(),
        count => (0..count)
            .map(|number| (format!("x-amz-meta-{number}"), format!("{:x}", name >> 100)))
            .collect(),
    };
    let expected = WrittenObject {
        deletion: false,
        size,
        etag: format!("{name:032x}"),
        headers,
        inline: inline.clone(),
        manifest: None,
    };
    (expected, StoredBody::Inline(inline))
}

/// Reads that together cover a chunked body, with the bytes that they must return.
fn reads_of(target: &TestBucket, manifest: &Manifest) -> VecDeque<(ReadChunk, Bytes)> {
    let mut reads = VecDeque::new();
    for part in &manifest.parts {
        let mut left = part.size;
        for index in 0.. {
            if left == 0 {
                break;
            }
            let length = left.min(u64::from(part.chunk_bytes)) as u32;
            left -= u64::from(length);
            let read = ReadChunk {
                settings: target.settings,
                id: ChunkId { part: part.id, index },
                from: length / 3,
                length: length - length / 3,
                chunk_length: (index % 2 == 0).then_some(length),
            };
            reads.push_back((
                read,
                bytes_of(part.id.0, index, length as usize).slice(length as usize / 3..),
            ));
        }
    }
    reads
}
