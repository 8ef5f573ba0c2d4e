//! A multipart upload: parts in any order, some sent twice, then completed, aborted or left open, and read
//! afterwards. Clients also send completions that come too late: after an abort, or after the object was replaced.

use holdfast_core::types::content::Manifest;
use holdfast_core::types::ids::{ObjectKey, RequestId, UploadId};
use holdfast_core::wire::request::{Answer, Request, Upload as UploadRequest, UploadPart, UploadStep};

use super::TaskContext;
use super::buckets::TestBucket;
use super::chunked::Chunks;
use super::operation::{OperationResult, PlannedRequest};
use crate::checkers::chunks::uploads::is_replaced_for_good;
use crate::coverage::Situation;
use crate::rng::Rng;
use crate::truth::{EPOCH_MS, PartTruth, WriteIx, WrittenObject};

/// Time for a part to join its upload, counted from the part's beginning (rule D10).
const PART_COMMIT_MS: u64 = 24 * 3_600 * 1_000;

/// That time in an upload that is never completed, so that sweeps ask about its parts within the run.
const SHORT_PART_COMMIT_MS: u64 = 60_000;

/// All attempts to store a part end within this time. As a front end does, a client stores no part after its deadline.
const ATTEMPTS_MS_MAX: u64 = 40_000;

/// A client repeats one of so many newest completions, because the rows of older ones may be collected.
const RECENT_COUNT: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Complete,
    Abort,
    LeaveOpen,
}

enum Stage {
    Begin,
    Create,
    Created,
    Chunks(Chunks),
    Part(Chunks),
    Reread,
    Completing(WriteIx, Box<Request>),
    Aborting,
    Deleting,
    Closed,
}

pub(super) struct Upload {
    target: TestBucket,
    key: String,
    id: UploadId,
    stage: Stage,
    parts_left: u64,
    parts: Vec<Chunks>,
    ending: Ending,
}

impl Upload {
    pub(super) fn new(rng: &mut Rng, target: TestBucket) -> Self {
        let key = rng.pick(&target.keys).clone();
        Self {
            target,
            key,
            id: UploadId(rng.next_u128()),
            stage: Stage::Begin,
            parts_left: rng.between(1, 4),
            parts: Vec::new(),
            ending: [Ending::Complete, Ending::Abort, Ending::LeaveOpen][rng.weighted(&[65, 23, 12])],
        }
    }

    fn ask(&self, cx: &mut TaskContext<'_>, step: UploadStep) -> PlannedRequest {
        let upload = UploadRequest {
            settings: self.target.settings,
            key: ObjectKey {
                bucket: self.target.settings.id,
                key: self.key.clone(),
            },
            step,
        };
        PlannedRequest::read(cx, Request::Upload(upload))
    }

    pub(super) fn next(
        &mut self,
        cx: &mut TaskContext<'_>,
        outcome: Option<OperationResult>,
    ) -> Option<PlannedRequest> {
        let failed = matches!(outcome, Some(OperationResult::GaveUp));
        let stage = std::mem::replace(&mut self.stage, Stage::Closed);
        match stage {
            Stage::Begin => {
                self.stage = Stage::Create;
                repeated_completion(cx).or_else(|| self.next(cx, None))
            }
            Stage::Create => {
                let key = cx.key(&self.target, &self.key);
                cx.monitor.truth.uploads.begin(self.id, key);
                self.stage = Stage::Created;
                let create = UploadStep::Create {
                    id: self.id,
                    headers: vec![("content-type".to_owned(), "text/plain".to_owned())],
                    initiator: "somebody".to_owned(),
                };
                Some(self.ask(cx, create))
            }
            Stage::Created if failed => None,
            Stage::Created => self.next_part(cx),
            Stage::Chunks(_) if failed => self.next_part(cx),
            Stage::Chunks(chunks) => self.go_on_with(cx, chunks),
            Stage::Part(chunks) => {
                if matches!(
                    outcome,
                    Some(OperationResult::Answered {
                        answer: Answer::PartStored,
                        ..
                    })
                ) {
                    self.parts.retain(|part| part.part.number != chunks.part.number);
                    self.parts.push(chunks);
                }
                self.next_part(cx)
            }
            Stage::Reread => self.close(cx),
            Stage::Completing(write, completion) if !failed => {
                cx.memory.completions.push((write, *completion));
                if cx.rng.per_mille(700) {
                    return self.read_closed(cx);
                }
                self.stage = Stage::Deleting;
                let key = cx.key(&self.target, &self.key);
                Some(cx.put(&self.target, key, WrittenObject::deletion(), None, None))
            }
            Stage::Deleting => repeated_completion(cx),
            Stage::Aborting if !failed && !self.parts.is_empty() && cx.rng.per_mille(400) => {
                let (write, ask) = self.completion(cx);
                cx.monitor.truth.refuse(write);
                cx.monitor.coverage.note(Situation::LateCompletions);
                Some(ask)
            }
            Stage::Completing(..) | Stage::Aborting => self.read_closed(cx),
            Stage::Closed => None,
        }
    }

    fn read_closed(&self, cx: &mut TaskContext<'_>) -> Option<PlannedRequest> {
        let id = self.id;
        cx.rng.per_mille(400).then(|| self.ask(cx, UploadStep::Read { id }))
    }

    fn next_part(&mut self, cx: &mut TaskContext<'_>) -> Option<PlannedRequest> {
        if self.parts_left == 0 {
            if cx.rng.per_mille(500) {
                self.stage = Stage::Reread;
                let id = self.id;
                return Some(self.ask(cx, UploadStep::Read { id }));
            }
            return self.close(cx);
        }
        self.parts_left -= 1;
        let number = cx.rng.between(1, 4) as u16;
        let is_swept = self.ending != Ending::Complete && cx.world.plain_commit_ms() < PART_COMMIT_MS;
        let commit_ms = if is_swept { SHORT_PART_COMMIT_MS } else { PART_COMMIT_MS };
        let chunks = Chunks::new(cx.rng, cx.world.now_us, number, commit_ms);
        self.go_on_with(cx, chunks)
    }

    fn go_on_with(&mut self, cx: &mut TaskContext<'_>, mut chunks: Chunks) -> Option<PlannedRequest> {
        if chunks.commit_deadline_ms < EPOCH_MS + cx.world.now_us / 1_000 + ATTEMPTS_MS_MAX {
            return self.next_part(cx);
        }
        if let Some(ask) = chunks.next(cx, &self.target, &self.key) {
            self.stage = Stage::Chunks(chunks);
            return Some(ask);
        }
        let part = &chunks.part;
        let named = UploadPart {
            number: part.number,
            part: part.id,
            size: part.size,
            chunk_bytes: part.chunk_bytes,
            etag: format!("{:x}", part.id.0),
            checksums: Vec::new(),
            modified_ms: 0,
        };
        let truth = PartTruth {
            number: part.number,
            part: part.id,
            size: part.size,
            invoked_us: cx.world.now_us,
            acked_us: None,
            abandoned: false,
        };
        if let Some(upload) = cx.monitor.truth.uploads.get_mut(self.id) {
            upload.parts.push(truth);
        }
        self.stage = Stage::Part(chunks);
        let id = self.id;
        Some(self.ask(cx, UploadStep::PutPart { id, part: named }))
    }

    fn close(&mut self, cx: &mut TaskContext<'_>) -> Option<PlannedRequest> {
        if self.ending == Ending::LeaveOpen {
            return None;
        }
        let now_us = cx.world.now_us;
        let id = self.id;
        if let Some(upload) = cx.monitor.truth.uploads.get_mut(id) {
            upload.closing_us = Some(now_us);
        }
        if self.ending == Ending::Abort || self.parts.is_empty() {
            self.stage = Stage::Aborting;
            return Some(self.ask(cx, UploadStep::Abort { id }));
        }
        let (write, mut ask) = self.completion(cx);
        ask.write = Some((write, self.target.settings.w));
        self.stage = Stage::Completing(write, Box::new(ask.what.clone()));
        Some(ask)
    }

    fn completion(&mut self, cx: &mut TaskContext<'_>) -> (WriteIx, PlannedRequest) {
        let (id, now_us) = (self.id, cx.world.now_us);
        self.parts.sort_by_key(|part| part.part.number);
        let parts: Vec<_> = self.parts.iter().map(|chunks| chunks.part.clone()).collect();
        let manifest = Manifest { parts };
        let expected = WrittenObject {
            deletion: false,
            size: manifest.parts.iter().map(|part| part.size).sum(),
            etag: format!("{:x}-{}", id.0, manifest.parts.len()),
            headers: vec![("content-type".to_owned(), "text/plain".to_owned())],
            inline: bytes::Bytes::new(),
            manifest: Some(manifest.clone()),
        };
        let complete = UploadStep::Complete {
            id,
            etag: expected.etag.clone(),
            headers: expected.headers.clone(),
            manifest,
            condition: None,
        };
        let mut ask = self.ask(cx, complete);
        let key = cx.key(&self.target, &self.key);
        // The write has the id of the upload, so that completing it twice is one write.
        ask.request = RequestId(id.0);
        let write = cx.monitor.truth.begin_write(now_us, ask.request, key, expected, None);
        (write, ask)
    }
}

/// A completion whose object has been deleted or overwritten. It must change nothing, so it is no attempt at the write.
fn repeated_completion(cx: &mut TaskContext<'_>) -> Option<PlannedRequest> {
    let newest = cx.memory.completions.iter().rev();
    let replaced = newest.filter(|(write, _)| is_replaced_for_good(&cx.monitor.truth, *write));
    let (write, what) = replaced
        .take(1 + cx.rng.below(RECENT_COUNT as u64) as usize)
        .last()?
        .clone();
    cx.monitor.coverage.note(Situation::LateCompletions);
    Some(PlannedRequest {
        request: cx.monitor.truth.write(write).request,
        ..PlannedRequest::read(cx, what)
    })
}
