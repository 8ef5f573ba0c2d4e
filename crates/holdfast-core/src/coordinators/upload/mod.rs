//! Multipart uploads (rule D9): begins an upload, stores a part, reads, completes or aborts the
//! upload. Each step reads rows from R homes, merges them, and writes changed rows to W homes.
//!
//! Any node may coordinate these steps except completion, which puts a sibling and therefore runs
//! on a home.

mod close;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use crate::coordinators::go_ahead::{go_ahead_tick_max, with_room};
use crate::coordinators::half::read_tally;
use crate::coordinators::put::ask::ask_those_up;
use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::origin::Origin;
use crate::replica::disk::sync_queue::SyncWaiter;
use crate::replica::parts::Parts;
use crate::replica::rows::multipart::{merge_values, range_of, upload_row};
use crate::replica::step::{About, Step};
use crate::types::bucket::BucketSettings;
use crate::types::condition::WriteCondition;
use crate::types::content::Manifest;
use crate::types::garbage::GcRequest;
use crate::types::ids::{NodeId, UploadId};
use crate::types::invariant::invariant;
use crate::types::place::{Place, after_prefix};
use crate::types::quorum::{QuorumState, Tally, Vote};
use crate::types::record::Record;
use crate::types::storage::Space;
use crate::wire::fault::{refused_write, timed_out_read, timed_out_write, unavailable_write, unchanged, unknown};
use crate::wire::format::rows::{PartRow, UploadRow, decode_part, decode_upload, encode_part};
use crate::wire::message::{Message, MultipartRange, MultipartRow, OpId, ReadResult, Refusal};
use crate::wire::operation::{Operation, Progress, RESEND_MS};
use crate::wire::request::{Answer, ReadFault, Upload, UploadInfo, UploadPart, UploadState, UploadStep, WriteFault};

/// An upload must be completed within this time after its beginning or its last part, in
/// milliseconds: seven days.
pub const UPLOAD_LIFE_MS: u64 = 7 * 24 * 3600 * 1000;

/// A new part extends its upload's deadline if fewer milliseconds than this are left. That is an hour less than the
/// full time, so that not every part rewrites the deadline.
const UPLOAD_RENEW_MS: u64 = UPLOAD_LIFE_MS - 3600 * 1000;

/// How long the abort of an expired upload waits for homes, in milliseconds.
const EXPIRE_MS: u64 = 10_000;

/// How often a repeated completion polls whether the read repair of its key has ended, in milliseconds.
const RECHECK_MS: u64 = 20;

/// The most rows that one read of an upload's parts requests. S3 allows 10,000 parts, so no upload has more.
const PARTS_MAX: u32 = 10_001;

/// The step of a multipart upload that an operation carries out.
enum Goal {
    Create(UploadInfo),
    PutPart(UploadPart),
    Read,
    Complete {
        etag: String,
        headers: Vec<(String, String)>,
        manifest: Manifest,
        condition: Option<Box<WriteCondition>>,
    },
    Abort,
    /// Abort the upload if its commit deadline has passed, and nobody can complete it any more.
    Expire,
}

/// One step of an upload. It first reads rows from R homes, and then writes changed rows to W
/// homes.
pub(crate) struct UploadOp {
    id: OpId,
    origin: Origin,
    place: Place,
    settings: BucketSettings,
    upload: UploadId,
    goal: Goal,
    tally: Tally,
    /// The merged rows that homes have returned so far, by row key. An upload's key never collides with a part's.
    rows: BTreeMap<Vec<u8>, MultipartRow>,
    /// The row key at which the read of the parts resumes, because one message may not hold all of them.
    parts_from: Option<Vec<u8>>,
    /// The lowest row key at which some home has truncated its list of parts.
    cut_at: Option<Vec<u8>>,
    /// The rows that the operation is writing to the homes. Empty while it is reading.
    writing: Vec<MultipartRow>,
    refusal: Option<Refusal>,
    /// When the client sent the request, in Unix milliseconds (rule G2).
    content_ms: u64,
    deadline_us: u64,
    answered: bool,
    /// Whether the upload was completed before, so that the operation must find out what became of its object.
    was_completed: bool,
    /// The merged copies of that object's record. Set once the read repair has ended, and R homes are being read.
    object: Option<Record>,
    /// The homes that have shown the upload as completed. Each has its object, or what has replaced that.
    completed_on: Vec<NodeId>,
    /// Whether this node's own copy had that object after the read repair.
    holds_object: bool,
    /// The upload's creation time. Set once the homes are being warned that an old upload is completed (rule X1).
    announced_ms: Option<u64>,
}

impl UploadOp {
    /// Creates the operation for one step of an upload. `None` for a listing of uploads, which has its own operation.
    pub(crate) fn new(step: &mut CoordinatorStep<'_>, origin: Origin, deadline_ms: u32, ask: Upload) -> Option<Self> {
        let place = step.buckets().place(&ask.settings, &ask.key);
        let (upload, goal) = match ask.step {
            UploadStep::Create { id, headers, initiator } => {
                let created_ms = step.now().wall_ms;
                let commit_deadline_ms = created_ms + UPLOAD_LIFE_MS;
                let (key, state) = (place.key.clone(), UploadState::Open);
                let info = UploadInfo {
                    id,
                    key,
                    state,
                    headers,
                    initiator,
                    created_ms,
                    commit_deadline_ms,
                };
                (id, Goal::Create(info))
            }
            UploadStep::PutPart { id, part } => (id, Goal::PutPart(part)),
            UploadStep::Read { id } => (id, Goal::Read),
            UploadStep::Complete {
                id,
                etag,
                headers,
                manifest,
                condition,
            } => (
                id,
                Goal::Complete {
                    etag,
                    headers,
                    manifest,
                    condition,
                },
            ),
            UploadStep::Abort { id } => (id, Goal::Abort),
            UploadStep::List { .. } => return None,
        };
        let tally = match goal {
            Goal::Read => read_tally(step, place.partition, &ask.settings),
            _ => step.buckets().tally(place.partition, &ask.settings, ask.settings.r),
        };
        Some(Self {
            id: step.new_op(),
            origin,
            place,
            settings: ask.settings,
            upload,
            goal,
            tally,
            rows: BTreeMap::new(),
            parts_from: None,
            cut_at: None,
            writing: Vec::new(),
            refusal: None,
            content_ms: step.io().content_ms,
            deadline_us: step.now().after_ms(u64::from(deadline_ms)),
            answered: false,
            was_completed: false,
            object: None,
            completed_on: Vec::new(),
            holds_object: false,
            announced_ms: None,
        })
    }

    /// Creates an operation that aborts an upload whose deadline has passed according to this node's row. It reads all
    /// homes, because any of them may know a later deadline (rule J1).
    pub(crate) fn expire(
        step: &mut CoordinatorStep<'_>,
        settings: BucketSettings,
        place: Place,
        upload: UploadId,
    ) -> Self {
        let settings = settings.on_all_homes();
        let tally = step.buckets().tally(place.partition, &settings, settings.r);
        Self {
            id: step.new_op(),
            origin: Origin::Internal,
            place,
            settings,
            upload,
            goal: Goal::Expire,
            tally,
            rows: BTreeMap::new(),
            parts_from: None,
            cut_at: None,
            writing: Vec::new(),
            refusal: None,
            content_ms: step.now().wall_ms,
            deadline_us: step.now().after_ms(EXPIRE_MS),
            answered: false,
            was_completed: false,
            object: None,
            completed_on: Vec::new(),
            holds_object: false,
            announced_ms: None,
        }
    }

    fn about(&self) -> About {
        About {
            settings_version: self.settings.version,
            ..About::as_of(self.content_ms)
        }
    }

    fn question(&self, step: &CoordinatorStep<'_>) -> Message {
        if self.object.is_some() {
            return self.read_of_object(step);
        }
        if let Some(created_ms) = self.announced_ms {
            let ask = GcRequest::Completing(created_ms);
            return Message::GcRequest { op: self.id, ask };
        }
        if self.writing.is_empty() {
            let ranges = self.ranges();
            return Message::ReadMultipart {
                op: self.id,
                ranges,
                count_max: PARTS_MAX,
            };
        }
        let check_open = matches!(self.goal, Goal::PutPart(_));
        Message::WriteMultipart {
            op: self.id,
            rows: self.writing.clone(),
            check_open,
        }
    }

    /// The rows to read: that of the upload, and only those parts that the step needs, because
    /// there may be 10,000.
    fn ranges(&self) -> Vec<MultipartRange> {
        let key = self.place.upload_key(self.upload);
        let parts = match &self.goal {
            Goal::Read => {
                let mut parts = range_of(Space::Parts, key.clone());
                if let Some(from) = &self.parts_from {
                    parts.from.clone_from(from);
                }
                Some(parts)
            }
            Goal::PutPart(part) => Some(range_of(Space::Parts, self.place.part_key(self.upload, part.number))),
            Goal::Create(_) | Goal::Complete { .. } | Goal::Abort | Goal::Expire => None,
        };
        core::iter::once(range_of(Space::Uploads, key)).chain(parts).collect()
    }

    /// Sends the operation's current read or write to every home that is up, this node included.
    fn ask_all(&mut self, step: &mut CoordinatorStep<'_>) {
        for home in self.tally.homes().collect::<Vec<_>>() {
            if step.is_up(home) {
                self.tally.set(home, Vote::Asked);
                step.send(home, self.question(step), self.about());
            } else {
                self.tally.set(home, Vote::Down);
            }
        }
    }

    fn refuse(&mut self, home: NodeId, refusal: Refusal) {
        self.refusal.get_or_insert(refusal);
        self.tally.set(home, Vote::No);
    }

    fn add_read(&mut self, home: NodeId, ranges: Vec<(Vec<MultipartRow>, bool)>) {
        for (rows, cut) in ranges {
            if let (true, Some(last)) = (cut, rows.last()) {
                let end = after_prefix(last.key.clone());
                self.cut_at = Some(self.cut_at.take().map_or(end.clone(), |cut_at| cut_at.min(end)));
            }
            for row in rows {
                let is_completed = |row: UploadRow| row.info.state == UploadState::Completed;
                if row.space == Space::Uploads && decode_upload(&row.value).is_ok_and(is_completed) {
                    self.completed_on.push(home);
                }
                match self.rows.get_mut(&row.key) {
                    None => {
                        self.rows.insert(row.key.clone(), row);
                    }
                    Some(own) => {
                        if let Some(merged) = merge_values(row.space, Some(&own.value), &row.value) {
                            own.value = merged;
                        }
                    }
                }
            }
        }
        self.tally.set(home, Vote::Yes);
    }

    fn info(&self) -> Option<UploadInfo> {
        let row = self.rows.get(&self.place.upload_key(self.upload))?;
        decode_upload(&row.value).ok().map(|row| row.info)
    }

    fn parts(&self) -> Vec<PartRow> {
        let mut parts: Vec<PartRow> = self
            .rows
            .values()
            .filter(|row| row.space == Space::Parts)
            .filter_map(|row| decode_part(&row.value).ok())
            .collect();
        parts.sort_by_key(|row| row.part.number);
        parts
    }

    fn judge(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if self.answered {
            let wake = Progress::Until(step.now().after_ms(RESEND_MS).min(self.deadline_us));
            return if self.tally.is_settled() { Progress::Done } else { wake };
        }
        match self.tally.verdict() {
            QuorumState::Pending => Progress::Until(step.now().after_ms(RESEND_MS).min(self.deadline_us)),
            QuorumState::Unreachable => {
                let fault = refused_write(&self.tally, self.refusal);
                self.fail(step, fault)
            }
            QuorumState::Met if self.writing.is_empty() => self.decide(step),
            QuorumState::Met => {
                self.answered = true;
                invariant!(
                    step,
                    step.layout()
                        .confirms_quorum(&self.tally, self.place.partition, self.settings.copies()),
                    "rules D9, L4: a step of an upload is acknowledged by W homes of the present layout"
                );
                let answer = match self.goal {
                    Goal::Create(_) => Answer::UploadCreated,
                    Goal::PutPart(_) => Answer::PartStored,
                    Goal::Read | Goal::Complete { .. } | Goal::Abort | Goal::Expire => Answer::UploadAborted,
                };
                self.origin.answer(step, answer);
                self.judge(step)
            }
        }
    }

    fn fail(&mut self, step: &mut CoordinatorStep<'_>, fault: WriteFault) -> Progress {
        self.answered = true;
        let answer = match (&self.goal, fault) {
            (Goal::Read, WriteFault::NoSuchUpload) => Answer::ReadFailed(ReadFault::NoSuchUpload),
            (Goal::Read, WriteFault::Unavailable { needed, reached, down }) => {
                Answer::ReadFailed(ReadFault::Unavailable { needed, reached, down })
            }
            (Goal::Read, WriteFault::TimedOut { needed, synced }) => Answer::ReadFailed(timed_out_read(needed, synced)),
            (Goal::Read, WriteFault::Overloaded) => Answer::ReadFailed(ReadFault::Overloaded),
            (Goal::Read, _) => Answer::ReadFailed(ReadFault::Damaged),
            (_, fault) if self.writing.is_empty() || fault == WriteFault::NoSuchUpload => unchanged(fault),
            (_, fault) => unknown(fault),
        };
        self.origin.answer(step, answer);
        Progress::Done
    }

    /// Carries out the step of the upload, once its rows have been read from R homes.
    fn decide(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let info = self.info();
        match (&self.goal, info) {
            (Goal::Create(info), _) => {
                let row = upload_row(&self.place, info);
                self.write(step, alloc::vec![row])
            }
            (_, None) => self.fail(step, WriteFault::NoSuchUpload),
            (_, Some(info)) if self.object.is_some() => self.complete_unless_replaced(step, info),
            (Goal::Read, Some(_)) if self.cut_at.is_some() => {
                self.parts_from = self.cut_at.take();
                self.ask_anew(step)
            }
            (Goal::Read, Some(info)) => {
                let parts = self.parts().into_iter().map(|row| row.part).collect();
                self.origin.answer(step, Answer::Upload(info, parts));
                Progress::Done
            }
            (Goal::Complete { .. }, Some(info)) if self.must_announce(step, &info) => {
                self.announced_ms = Some(info.created_ms);
                self.ask_anew(step)
            }
            (Goal::Complete { .. }, Some(info)) if info.state == UploadState::Open => self.complete(step, info),
            (Goal::Complete { .. }, Some(info)) if info.state == UploadState::Completed => self.check_completion(step),
            (_, Some(info)) if info.state != UploadState::Open => self.fail(step, WriteFault::NoSuchUpload),
            (Goal::Expire, Some(info)) if !step.rows().has_expired(&info) => Progress::Done,
            (Goal::Abort, Some(info)) if self.settings.strict => self.abort_by_round(step, info),
            (Goal::Abort | Goal::Expire | Goal::Complete { .. }, Some(mut info)) => {
                info.state = UploadState::Aborted;
                let row = upload_row(&self.place, &info);
                self.write(step, alloc::vec![row])
            }
            (Goal::PutPart(part), Some(info)) => {
                let part = part.clone();
                self.put_part(step, part, info)
            }
        }
    }

    /// Stores a part with a tick above every earlier upload of that part number that R homes know. So the later part
    /// wins, whatever the clocks say.
    fn put_part(&mut self, step: &mut CoordinatorStep<'_>, mut part: UploadPart, mut info: UploadInfo) -> Progress {
        let earlier = self.parts().into_iter().find(|row| row.part.number == part.number);
        let seen = earlier
            .map(|row| row.stamp.0)
            .unwrap_or_default()
            .max(self.origin.granted_up_to());
        let tick = match step.disk().clock().tick(step.now().wall_ms, seen) {
            Ok(tick) => tick,
            Err(bound) => {
                let seq = step.disk_mut().await_bound(bound, seen);
                step.disk_mut().wait(seq, SyncWaiter::TickBound(self.id));
                return Progress::Until(self.deadline_us);
            }
        };
        if !self.origin.allows(tick) {
            // A higher tick needs a new go-ahead, because another home may have stored this part by now, and the client
            // may have sent a newer part with the same number.
            self.origin
                .request_go_ahead(step, self.id, go_ahead_tick_max(step).max(with_room(tick)));
            return Progress::Until(step.now().after_ms(RESEND_MS).min(self.deadline_us));
        }
        part.modified_ms = step.now().wall_ms;
        let number = part.number;
        let row = PartRow {
            stamp: (tick, step.disk().identity().actor),
            part,
        };
        let key = self.place.part_key(self.upload, number);
        let mut rows = alloc::vec![MultipartRow {
            space: Space::Parts,
            key,
            value: encode_part(&row).into()
        }];
        if info.commit_deadline_ms < step.now().wall_ms + UPLOAD_RENEW_MS {
            info.commit_deadline_ms = step.now().wall_ms + UPLOAD_LIFE_MS;
            rows.push(upload_row(&self.place, &info));
        }
        self.write(step, rows)
    }

    /// Begins to write rows to W homes.
    fn write(&mut self, step: &mut CoordinatorStep<'_>, rows: Vec<MultipartRow>) -> Progress {
        self.writing = rows;
        self.ask_anew(step)
    }

    fn ask_anew(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let wanted = if self.writing.is_empty() {
            self.settings.r
        } else {
            self.settings.w
        };
        self.id = step.new_op();
        self.tally = match self.goal {
            Goal::Read if self.writing.is_empty() => read_tally(step, self.place.partition, &self.settings),
            _ => step.buckets().tally(self.place.partition, &self.settings, wanted),
        };
        self.refusal = None;
        if !self.answered {
            self.origin.renew_go_ahead(step, self.id);
        }
        self.ask_all(step);
        self.judge(step)
    }
}

impl Operation<CoordinatorLayer> for UploadOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn straggling_bytes(&self) -> Option<usize> {
        self.answered
            .then(|| self.writing.iter().map(|row| row.value.len()).sum())
    }

    fn start(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if let Goal::Create(info) = &self.goal {
            // Fail with *nothing changed* if too few homes are reachable, so that a gateway tries another node.
            let mut reach = step
                .buckets()
                .tally(self.place.partition, &self.settings, self.settings.w);
            ask_those_up(step, &mut reach, false);
            if reach.verdict() == QuorumState::Unreachable {
                self.origin.answer(step, unchanged(unavailable_write(&reach)));
                return Progress::Done;
            }
            let row = upload_row(&self.place, info);
            return self.write(step, alloc::vec![row]);
        }
        self.ask_all(step);
        self.judge(step)
    }

    fn reply(&mut self, step: &mut CoordinatorStep<'_>, from: NodeId, message: Message) -> Progress {
        if let Message::GoAheadGrant { up_to, .. } = message {
            self.origin.allow(up_to);
        }
        if self.awaits_repair() {
            return Progress::Until(step.now().after_ms(RECHECK_MS).min(self.deadline_us));
        }
        match message {
            Message::ReadMultipartReply { result: Ok(ranges), .. } => self.add_read(from, ranges),
            Message::ReadReply { result: Ok(read), .. } => {
                if let (Some(object), ReadResult::Copy(copy)) = (&mut self.object, read) {
                    object.merge(&copy.record);
                }
                self.tally.set(from, Vote::Yes);
            }
            Message::WriteMultipartReply { result: Ok(()), .. } | Message::GcReply { result: Ok(_), .. } => {
                self.tally.set(from, Vote::Yes)
            }
            Message::ReadMultipartReply {
                result: Err(refusal), ..
            }
            | Message::ReadReply {
                result: Err(refusal), ..
            }
            | Message::GcReply {
                result: Err(refusal), ..
            }
            | Message::WriteMultipartReply {
                result: Err(refusal), ..
            } => self.refuse(from, refusal),
            _ => {}
        }
        self.judge(step)
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if step.now().mono_us >= self.deadline_us {
            if self.answered {
                return Progress::Done;
            }
            let (needed, synced) = (self.tally.needed() as u8, self.tally.count(Vote::Yes) as u8);
            return self.fail(step, WriteFault::TimedOut { needed, synced });
        }
        if self.awaits_repair() {
            return self.recheck_completion(step);
        }
        if !self.answered {
            self.origin.request_go_ahead(step, self.id, go_ahead_tick_max(step));
        }
        for home in self.tally.asked() {
            step.send(home, self.question(step), self.about());
        }
        self.judge(step)
    }

    fn layout_changed(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if self.answered {
            return Progress::Done;
        }
        if step.is_outlived(self.content_ms) {
            return self.fail(step, timed_out_write(&self.tally));
        }
        if self.awaits_repair() {
            return Progress::Unchanged;
        }
        self.ask_anew(step)
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, node: NodeId) -> Progress {
        if self.awaits_repair() {
            return Progress::Until(step.now().after_ms(RECHECK_MS).min(self.deadline_us));
        }
        self.tally.set(node, Vote::Down);
        self.judge(step)
    }
}
