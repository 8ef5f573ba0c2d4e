//! The writes of a run with versions: which one a client draws, and what it learns from the answer.

use holdfast_core::types::amendment::{Amender, Amendment, Change};
use holdfast_core::types::bucket::{BucketSettings, Versioning};
use holdfast_core::types::condition::{Unmet, WriteCondition};
use holdfast_core::types::content::{Manifest, ManifestPart, StoredBody};
use holdfast_core::types::ids::{ChunkId, ObjectKey, PartId, UploadId, VersionId};
use holdfast_core::types::lock::{LOCK_HEADER, Lock, Retention, RetentionMode};
use holdfast_core::wire::request::{
    Answer, GetOutcome, Put, PutValue, Request, Upload, UploadPart, UploadStep, WriteChunk, WriteFault,
};

use super::buckets::{KnownBucket, SeenVersion};
use super::call::{Call, Task, truth};
use crate::checkers::versions::writes as checks;
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::rng::Rng;
use crate::truth::EPOCH_MS;
use crate::truth::chunks::bytes_of;
use crate::truth::versions::{Action, Fate, KeyHistory, VersionWrite};
use crate::world::World;

const DAY_MS: u64 = 24 * 3_600 * 1_000;

/// What all kinds of write share.
struct Draft {
    bucket: usize,
    settings: BucketSettings,
    key: ObjectKey,
    condition: Option<Box<WriteCondition>>,
    now_ms: u64,
}

pub(super) fn draw(rng: &mut Rng, bucket: &KnownBucket, world: &World, has_uploads: bool) -> Call {
    let mut draft = Draft::new(bucket, bucket.draw_settings(rng), bucket.draw_key(rng), world.now_us);
    // A lock bucket gets no new null versions, so clients must lock the few old ones before they are removed (rule V8).
    let mut known = bucket.seen.get(&draft.key.key).into_iter().flatten();
    if draft.settings.versioning == Versioning::Locked
        && let Some(null) = known.find(|seen| seen.id.is_null() && !seen.etag.is_empty())
        && rng.per_mille(600)
    {
        return draft.amendment(rng, null);
    }
    let seen = bucket.draw_version(rng, &draft.key);
    let value = seen.clone().filter(|seen| !seen.etag.is_empty());
    let versioning = draft.settings.versioning;
    if rng.per_mille(250) {
        let matching = value.as_ref().map(|seen| WriteCondition::matching(seen.etag.clone()));
        draft.condition = Some(Box::new(matching.unwrap_or_else(WriteCondition::absent)));
    }
    let weights = if bucket.is_doomed {
        [4, 6, 2, 6, 80, 2, 0]
    } else if world.writes_many_chunks() {
        [18, 18, 9, 11, 26, 16, 2]
    } else {
        [36, 5, 4, 11, 26, 16, 2]
    };
    match (rng.weighted(&weights), seen, value) {
        (2, ..) if has_uploads => draft.upload(rng),
        (1, ..) if has_uploads && draft.settings.strict => draft.upload(rng),
        (1 | 2, ..) => draft.chunked(rng, world.plain_commit_ms()),
        (3, _, value) => {
            draft.condition.take_if(|_| value.is_none());
            draft.put(PutValue::Deletion)
        }
        (4, Some(seen), value) if versioning.has_versions() => {
            draft.condition.take_if(|_| value.is_none() || rng.per_mille(700));
            draft.put(PutValue::Removal {
                version: seen.id,
                bypasses_governance: rng.per_mille(400),
                by_import: false,
            })
        }
        (5, _, Some(seen)) => draft.amendment(rng, &seen),
        // The same request id with another body must not touch the first version (rule V1). A receipt
        // or the null record would take it for a retry, so only versioning that stays enabled will do.
        (6, _, Some(seen)) if bucket.makes_only_plain_versions() => {
            draft.condition = None;
            let mut call = draft.small(rng);
            call.id = Some(seen.request);
            call
        }
        (4, ..) if world.writes_many_chunks() => draft.chunked(rng, world.plain_commit_ms()),
        _ => draft.small(rng),
    }
}

/// A write that must succeed once the faults have ended.
pub(super) fn probe(rng: &mut Rng, bucket: &KnownBucket) -> Call {
    Draft::new(bucket, bucket.settings(), bucket.draw_key(rng), 0).small(rng)
}

/// Now and then a round follows a write at once, whatever its outcome was, while some homes may still lack it. That is
/// a deletion or the same completion, under a condition that never holds. A new lock is tried by a removal.
pub(super) fn follow_up(rng: &mut Rng, call: &Call) -> Option<Call> {
    let never = || Some(Box::new(WriteCondition::matching("no object".to_owned())));
    match (&call.task, &call.what) {
        (Task::Write(_), Request::Put(put))
            if !put.needs_round() && put.settings.versioning.has_versions() && rng.per_mille(250) =>
        {
            let deletion = Put {
                context: None,
                value: PutValue::Deletion,
                condition: never(),
                ..put.clone()
            };
            Some(Call::new(call.bucket, Request::Put(deletion), Task::Write(Vec::new())))
        }
        (Task::Write(_), Request::Put(put)) => {
            let PutValue::Amendment(amendment) = &put.value else {
                return None;
            };
            let removal = Put {
                value: PutValue::Removal {
                    version: amendment.version,
                    bypasses_governance: rng.per_mille(150),
                    by_import: false,
                },
                ..put.clone()
            };
            let locks = matches!(amendment.change, Change::Retention(Some(_)) | Change::LegalHold(true));
            (locks && rng.per_mille(700))
                .then(|| Call::new(call.bucket, Request::Put(removal), Task::Write(Vec::new())))
        }
        (Task::Write(_), Request::Upload(upload)) if rng.per_mille(500) => {
            let mut upload = upload.clone();
            let UploadStep::Complete { condition, .. } = &mut upload.step else {
                return None;
            };
            *condition = never();
            Some(Call::new(call.bucket, Request::Upload(upload), Task::Repeat))
        }
        _ => None,
    }
}

/// Now and then a client misses the acknowledgement of a plain put, and repeats the put only after a later write, which
/// must stay on top (rule V3). Returns that later write, a marker.
pub(super) fn lose_answer(rng: &mut Rng, call: &mut Call, monitor: &mut Monitor) -> Option<Call> {
    let Request::Put(put) = &call.what else { return None };
    let is_plain = matches!(put.value, PutValue::Object { .. }) && !put.needs_round();
    if !is_plain || !put.settings.versioning.is_enabled() || call.attempts > 1 || !rng.per_mille(50) {
        return None;
    }
    let marker = Put {
        value: PutValue::Deletion,
        ..put.clone()
    };
    call.write(monitor)?.is_abandoned = true;
    call.may_have_changed = true;
    Some(Call::new(call.bucket, Request::Put(marker), Task::Write(Vec::new())))
}

/// Now and then a job expires what a get has just shown (rules D6, V9).
pub(super) fn after_get(
    rng: &mut Rng,
    call: &Call,
    got: &GetOutcome,
    bucket: &mut KnownBucket,
    now_us: u64,
) -> Option<Call> {
    let Request::Get(get) = &call.what else { return None };
    let (value, above) = (got.record.visible()?, got.record.rank()?);
    if !rng.per_mille(200) {
        return None;
    }
    let mut draft = Draft::new(bucket, get.settings, get.key.clone(), now_us);
    match (get.version, get.settings.versioning) {
        (None, Versioning::Off) | (Some(VersionId::NULL), _) => {
            let matching = WriteCondition::matching(value.content.etag.clone());
            draft.condition = get.settings.strict.then(|| Box::new(matching));
            let mut expiry = draft.put(PutValue::Expiry);
            if let Request::Put(put) = &mut expiry.what {
                put.context = (!get.settings.strict).then(|| got.record.context().clone());
            }
            Some(expiry)
        }
        // Each version is expired only once, because two expiries write the same marker, and the history could not
        // attribute it to either.
        (None, _) if bucket.expired.insert((get.key.key.clone(), above)) => {
            let date_ms = draft.now_ms;
            Some(draft.put(PutValue::ExpiryMarker { above, date_ms }))
        }
        _ => None,
    }
}

impl Draft {
    const fn new(bucket: &KnownBucket, settings: BucketSettings, key: ObjectKey, now_us: u64) -> Self {
        Self {
            bucket: bucket.number,
            settings,
            key,
            condition: None,
            now_ms: EPOCH_MS + now_us / 1_000,
        }
    }

    fn request(&self, value: PutValue) -> Request {
        Request::Put(Put {
            settings: self.settings,
            key: self.key.clone(),
            context: None,
            value,
            w: None,
            wait_all: false,
            condition: self.condition.clone(),
        })
    }

    fn put(&self, value: PutValue) -> Call {
        Call::new(self.bucket, self.request(value), Task::Write(Vec::new()))
    }

    /// Draws a retention. Some end within the run, and some are longer than the skew of a wrong clock.
    fn retention(&self, rng: &mut Rng) -> Retention {
        Retention {
            mode: *rng.pick(&[RetentionMode::Governance, RetentionMode::Compliance]),
            until_ms: self.now_ms + *rng.pick(&[1_000, 5_000, 40_000, DAY_MS]),
        }
    }

    fn headers(&self, rng: &mut Rng) -> Vec<(String, String)> {
        let mut headers = vec![("content-type".to_owned(), "text/plain".to_owned())];
        if self.settings.versioning == Versioning::Locked && rng.per_mille(500) {
            let holds = rng.per_mille(200);
            let lock = Lock {
                retention: (!holds).then(|| self.retention(rng)),
                legal_hold: holds.then_some(true),
                by_default: None,
            };
            headers.push((LOCK_HEADER.to_owned(), lock.encode()));
        }
        headers
    }

    fn object(&self, rng: &mut Rng, body: StoredBody) -> PutValue {
        PutValue::Object {
            etag: format!("{:016x}", rng.next_u64()),
            headers: self.headers(rng),
            body,
        }
    }

    fn small(&self, rng: &mut Rng) -> Call {
        let size = [0, rng.between(1, 300), 32 * 1024][rng.weighted(&[10, 89, 1])];
        let body = StoredBody::Inline(bytes_of(rng.next_u128(), 0, size as usize));
        self.put(self.object(rng, body))
    }

    /// A part of one chunk, and the request that stores it.
    fn part(&self, rng: &mut Rng, commit_deadline_ms: u64) -> (ManifestPart, Request) {
        let part = ManifestPart {
            id: PartId(rng.next_u128()),
            number: 1,
            size: rng.between(1, 500),
            chunk_bytes: 500,
            checksums: Vec::new(),
        };
        let write = WriteChunk {
            settings: self.settings,
            owner: self.key.clone(),
            id: ChunkId {
                part: part.id,
                index: 0,
            },
            commit_deadline_ms,
            body: bytes_of(part.id.0, 0, part.size as usize),
        };
        (part, Request::WriteChunk(write))
    }

    fn chunked(&self, rng: &mut Rng, commit_ms: u64) -> Call {
        let commit_deadline_ms = self.now_ms + commit_ms;
        let (part, chunk) = self.part(rng, commit_deadline_ms);
        let body = StoredBody::Chunked {
            manifest: Manifest { parts: vec![part] },
            commit_deadline_ms,
        };
        Call::new(
            self.bucket,
            chunk,
            Task::Write(vec![self.request(self.object(rng, body))]),
        )
    }

    fn upload(&self, rng: &mut Rng) -> Call {
        let (id, (part, chunk)) = (UploadId(rng.next_u128()), self.part(rng, self.now_ms + DAY_MS));
        let step = |step| {
            Request::Upload(Upload {
                settings: self.settings,
                key: self.key.clone(),
                step,
            })
        };
        let create = UploadStep::Create {
            id,
            headers: Vec::new(),
            initiator: "somebody".to_owned(),
        };
        let named = UploadPart {
            number: part.number,
            part: part.id,
            size: part.size,
            chunk_bytes: part.chunk_bytes,
            etag: format!("{:x}", part.id.0),
            checksums: Vec::new(),
            modified_ms: 0,
        };
        let complete = UploadStep::Complete {
            id,
            etag: format!("{:x}-1", id.0),
            headers: self.headers(rng),
            manifest: Manifest { parts: vec![part] },
            condition: self.condition.clone(),
        };
        let rest = vec![step(complete), step(UploadStep::PutPart { id, part: named }), chunk];
        Call::new(self.bucket, step(create), Task::Write(rest))
    }

    fn amendment(mut self, rng: &mut Rng, of: &SeenVersion) -> Call {
        let may_lock = self.settings.versioning == Versioning::Locked;
        // Null versions are few, and a hold or a compliance retention would hide a governance retention for good.
        let governs = if of.id.is_null() { 60 } else { 0 };
        let weights = [25, 35, 10, 30, governs];
        let change = match rng.weighted(if may_lock { &weights } else { &[1] }) {
            0 => Change::Tags(format!("tag={:x}", rng.next_u64())),
            1 => Change::Retention(Some(self.retention(rng))),
            2 => Change::Retention(None),
            3 => Change::LegalHold(rng.per_mille(500)),
            _ => Change::Retention(Some(Retention {
                mode: RetentionMode::Governance,
                until_ms: self.now_ms + 40_000,
            })),
        };
        self.condition = None;
        self.put(PutValue::Amendment(Box::new(Amendment {
            version: of.id,
            sibling: of.request,
            change,
            bypasses_governance: rng.per_mille(300),
            by: Amender::Client,
        })))
    }
}

/// Takes an answer that is no failure, or an unmet condition. Returns the next step of the write.
pub(super) fn answered(
    call: Call,
    answer: &Answer,
    bucket: &mut KnownBucket,
    now_us: u64,
    monitor: &mut Monitor,
) -> Option<Call> {
    let Some((key, at)) = call.entry().cloned() else {
        let Task::Write(mut rest) = call.task else { return None };
        return Some(Call::new(call.bucket, rest.pop()?, Task::Write(rest)));
    };
    // A retry keeps the rank of the first answer, even if homes confirm it.
    let by_homes = matches!(answer, Answer::Put(outcome) if outcome.hinted.is_empty()
        && !truth(monitor).ranked_by_stand_ins.contains(&(outcome.version, outcome.dot)));
    let history = truth(monitor).key(&key);
    let write = &mut history.0[at];
    let Answer::Put(outcome) = answer else {
        write.fate = Fate::Refused;
        checks::check_refused(monitor, now_us, (&key, at), Some(answer));
        let is_locked = matches!(answer, Answer::WriteFailed(error) if error.fault == WriteFault::Unmet(Unmet::Locked));
        monitor.coverage.note(if is_locked {
            Situation::LocksObeyed
        } else {
            Situation::ConditionsUnmet
        });
        return None;
    };
    write.fate = Fate::Acked {
        at_us: now_us,
        by_homes,
    };
    let write = &history.0[at];
    if write.makes_version() {
        let etag = write.object().map(|object| object.etag.clone()).unwrap_or_default();
        bucket.see(
            &key,
            SeenVersion {
                id: outcome.version,
                request: write.request,
                etag,
            },
        );
    } else if let (Action::Remove { .. }, Some(seen)) = (&write.action, bucket.seen.get_mut(&key.key)) {
        seen.retain(|seen| Some(seen.id) != write.version);
    }
    let situation = situation_of(history, write);
    let manifest = write.object().and_then(|object| object.manifest.clone());
    monitor.chunks.commit(manifest.as_ref());
    monitor.coverage.note(situation);
    monitor.coverage.add(Situation::SloppyAcks, (!by_homes).into());
    monitor.coverage.add(
        Situation::UploadsCompleted,
        matches!(call.what, Request::Upload(_)).into(),
    );
    checks::check_acked(monitor, now_us, bucket.name(), (&key, at), outcome.version);
    None
}

fn situation_of(history: &KeyHistory, write: &VersionWrite) -> Situation {
    let was_locked =
        |version: &VersionWrite| version.version == write.version && history.locks(version).next().is_some();
    match write.action {
        Action::Store(..) if write.is_null() => Situation::NullVersionsWritten,
        Action::Store(..) if write.object().is_none() => Situation::MarkersWritten,
        Action::Store(..) if write.is_round => Situation::RoundsWon,
        Action::Store(..) => Situation::VersionsWritten,
        Action::Hide(_) | Action::Expire => Situation::VersionsExpired,
        Action::Remove { .. } if history.versions().any(was_locked) => Situation::LocksEnded,
        Action::Remove { .. } => Situation::VersionsRemoved,
        Action::Amend(Amendment {
            change: Change::Retention(_) | Change::LegalHold(_),
            ..
        }) if write.is_null() => Situation::NullVersionsLocked,
        Action::Amend(_) => Situation::VersionsAmended,
    }
}
