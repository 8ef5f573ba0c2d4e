//! What a comparison does with a difference: repairs records, sends what the member lacks, and fetches
//! what this node lacks while its disk is being filled (rules A1, S2).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::anti_entropy::comparisons::compare::CompareOp;
use crate::anti_entropy::comparisons::compare::answer::shared_range;
use crate::anti_entropy::pull::offer::can_pull;
use crate::anti_entropy::read_repair::RepairWaiter;
use crate::bodies::compare::shared_chunks;
use crate::replica::disk::trust::MISSING_MAX;
use crate::replica::parts::Parts;
use crate::replica::rows::multipart::upload_key_of;
use crate::replica::serve::write::serve_write_multipart;
use crate::replica::step::{About, Step};
use crate::types::fingerprint::{Digest, Fingerprint, KeyRange};
use crate::types::ids::{NodeId, SYSTEM_BUCKET};
use crate::types::place::{Place, after_key, bucket_of_row};
use crate::types::storage::Space;
use crate::wire::load::Load;
use crate::wire::message::{ComparisonSubject, Message, MultipartRange, MultipartRow, RangeRows, Refusal};
use crate::wire::operation::{Progress, RESEND_MS};

/// How long a comparison pauses while too many repairs are running, in milliseconds.
pub(super) const REPAIR_WAIT_MS: u64 = 20;

/// The most rows of uploads and parts that a comparison sends between two pauses, or fetches in one request.
pub(super) const MULTIPART_ROWS_AT_ONCE: usize = 64;

/// Fewer differences than this in one list may be writes in flight, and say nothing about the next ranges.
const DENSE_ROWS_MIN: u64 = 8;

/// The work that a comparison must do for a row that differs.
pub(super) enum Task {
    Repair(Place),
    PushMultipart(Space, Vec<u8>),
}

impl Task {
    fn load(&self) -> Load {
        match self {
            Self::Repair(_) => Load::NONE,
            Self::PushMultipart(Space::Parts, key) => {
                Load::row(Space::Parts, key).and(Load::row(Space::Uploads, upload_key_of(key)))
            }
            Self::PushMultipart(space, key) => Load::row(*space, key),
        }
    }
}

/// The digests of this node's rows under `keys`, read one by one because damage prevents a scan of their range.
pub(super) fn read_singly<'k>(
    step: &AntiEntropyStep<'_>,
    what: ComparisonSubject,
    keys: impl Iterator<Item = &'k Vec<u8>>,
) -> BTreeMap<Vec<u8>, Digest> {
    let ComparisonSubject::Rows(space) = what else {
        return BTreeMap::new();
    };
    keys.filter_map(|key| Some((key.clone(), step.rows().digest_of_row(space, key)?)))
        .collect()
}

/// The task for a row that differs.
pub(super) fn task_for_row(what: ComparisonSubject, key: &[u8]) -> Option<Task> {
    match what {
        ComparisonSubject::Rows(Space::Rows) => Place::parse(key).map(|(place, _)| Task::Repair(place)),
        ComparisonSubject::Rows(space) => Some(Task::PushMultipart(space, key.to_vec())),
        ComparisonSubject::Chunks => None,
    }
}

/// Whether a member is known to be a home of a row.
fn is_home_of_row(step: &AntiEntropyStep<'_>, member: NodeId, key: &[u8]) -> bool {
    Place::parse(key).is_some_and(|(place, _)| step.buckets().homes_of(&place).contains(&member))
}

/// Whether a differing record is pulled. Rows of the registry and of unknown buckets need a read repair of all members.
fn is_pulled(step: &AntiEntropyStep<'_>, peer: NodeId, key: &[u8]) -> bool {
    let is_placed = |(_, bucket)| bucket != SYSTEM_BUCKET && step.buckets().known_n(bucket).is_some();
    can_pull(step, peer) && bucket_of_row(key).is_some_and(is_placed)
}

impl CompareOp {
    /// Compares the peer's list of a range with this node's rows, and queues a task for each difference.
    pub(super) fn note_difference(
        &mut self,
        step: &mut AntiEntropyStep<'_>,
        range: &KeyRange,
        own: Fingerprint,
        theirs: RangeRows,
    ) {
        let Some(what) = self.what() else { return };
        // A peer that does not know a bucket may list rows that the two do not share (rule B8).
        let both_hold = |(partition, id)| step.fingerprints().both_hold(self.peer, partition, id);
        let is_shared = |key: &[u8]| what == ComparisonSubject::Chunks || bucket_of_row(key).is_some_and(both_hold);
        let theirs = theirs.rows.into_iter();
        let theirs = BTreeMap::from_iter(theirs.filter(|(key, _)| range.contains(key) && is_shared(key)));
        let is_readable = !own.is_unknown();
        let own: BTreeMap<Vec<u8>, Digest> = if !is_readable && what != ComparisonSubject::Chunks {
            read_singly(step, what, theirs.keys())
        } else {
            let rows = if what == ComparisonSubject::Chunks {
                shared_chunks(step.replica(), self.peer, range, usize::MAX, || {
                    self.has_corrupt_index = true
                })
            } else {
                shared_range(step.replica(), self.peer, what, &range.from, &range.to, usize::MAX)
            };
            if let Some(cut) = rows.as_ref().ok().filter(|rows| rows.to != range.to) {
                self.pending
                    .push((KeyRange::new(cut.to.clone(), range.to.clone()), None));
            }
            // If an unreadable range can be split, the parts that the disk can read are still compared.
            // Otherwise the empty list below hides what the peer lacks, so the comparison must not count as complete.
            match &rows {
                Err(Refusal::Io) if own.is_unknown() => self.failed_reads += 1,
                Err(_) if self.split(step, range) => return,
                Err(Refusal::Io) if what == ComparisonSubject::Chunks => self.failed_reads += 1,
                Err(_) => self.is_partial = true,
                Ok(_) => {}
            }
            rows.map(|range| range.rows.into_iter().collect()).unwrap_or_default()
        };
        self.note_missing(step, what, &own, &theirs);
        let known = self.tasks.len() + self.differing.len();
        let is_of_records = what == ComparisonSubject::Rows(Space::Rows);
        let changed = own.keys().filter(|key| theirs.get(*key) != own.get(*key));
        for key in changed.chain(theirs.keys().filter(|key| is_of_records && !own.contains_key(*key))) {
            if what == ComparisonSubject::Chunks || is_of_records && is_readable && is_pulled(step, self.peer, key) {
                (self.differing).add(step.now().mono_us, (key.clone(), theirs.get(key).copied()));
            } else {
                self.tasks.extend(task_for_row(what, key));
            }
        }
        let found = (self.tasks.len() + self.differing.len() - known) as u64;
        self.is_dense = is_of_records && found >= DENSE_ROWS_MIN && 2 * found > theirs.len() as u64;
        let only_there = self
            .to_fetch
            .iter()
            .filter(|to_fetch| !own.contains_key(&to_fetch.from));
        (step.anti_entropy.repair).note_differences(found + only_there.count() as u64);
        step.anti_entropy.comparisons.differences += found;
    }

    /// Records which of the peer's rows this node lacks. During a refill, such rows keep this node abstaining (rule
    /// S2). Missing chunks do not, because a reader asks every node that may have one. Missing rows of uploads are
    /// fetched during a refill, a repair on demand and the repair of a damaged range, none of which waits until the
    /// peer's own comparison sends them.
    pub(super) fn note_missing(
        &mut self,
        step: &AntiEntropyStep<'_>,
        what: ComparisonSubject,
        own: &BTreeMap<Vec<u8>, Digest>,
        theirs: &BTreeMap<Vec<u8>, Digest>,
    ) {
        let is_filling = step.disk().trust().is_filling();
        let is_wanted = is_filling || step.anti_entropy.repair.is_comparing(self.peer) || step.has_repairable_range();
        if !is_wanted || what == ComparisonSubject::Chunks {
            return;
        }
        let differ = theirs.iter().filter(|(key, digest)| own.get(*key) != Some(*digest));
        let differ = differ.map(|(key, _)| key);
        if let ComparisonSubject::Rows(space) = what
            && space != Space::Rows
        {
            let wanted = differ.clone().filter(|key| is_home_of_row(step, step.me(), key));
            self.to_fetch.extend(wanted.map(|key| MultipartRange {
                space,
                from: key.clone(),
                to: after_key(key),
            }));
        }
        if let Some(missing) = self.missing.as_mut().filter(|_| is_filling) {
            missing.extend(differ.map(|key| (self.stage, key.clone())));
            if missing.len() > MISSING_MAX {
                self.missing = None;
            }
        }
    }

    pub(super) fn fetch(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        self.fetch_count = self.to_fetch.len().min(MULTIPART_ROWS_AT_ONCE);
        self.id = step.new_op();
        self.attempts = 0;
        self.send_fetch(step)
    }

    pub(super) fn send_fetch(&self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let ranges = self.to_fetch[self.to_fetch.len() - self.fetch_count..].to_vec();
        let message = Message::ReadMultipart {
            op: self.id,
            ranges,
            count_max: 1,
        };
        step.send(self.peer, message, About::default());
        Progress::Until(step.now().after_ms(RESEND_MS))
    }

    /// Writes the upload rows fetched from the peer. A row that is missing or fails differs again in the next
    /// comparison.
    pub(super) fn take_fetched(
        &mut self,
        step: &mut AntiEntropyStep<'_>,
        result: Result<Vec<(Vec<MultipartRow>, bool)>, Refusal>,
    ) -> Progress {
        self.to_fetch.truncate(self.to_fetch.len() - self.fetch_count);
        self.fetch_count = 0;
        self.is_partial |= result.is_err();
        let rows = result.into_iter().flatten().flat_map(|(rows, _)| rows);
        let rows: Vec<MultipartRow> = rows.collect();
        match serve_write_multipart(step.replica_mut(), &rows, false, 0) {
            Ok(_) => step.anti_entropy.repair.note_fetched(rows.len() as u64),
            Err(_) => self.is_partial = true,
        }
        self.work(step)
    }

    /// Runs the comparison's queued tasks, then compares the next range.
    pub(super) fn work(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        while let Some(task) = self.tasks.pop_front() {
            if let Some(suspended) = step.await_rows(task.load()) {
                self.tasks.push_front(task);
                return suspended;
            }
            (step.anti_entropy.repair).comparison_progressed(self.peer, step.now().mono_us);
            match task {
                Task::Repair(place) => {
                    self.sought.retain(|_| place.bucket != SYSTEM_BUCKET);
                    // A repair that began before the first request may have read older copies, so another must follow.
                    let repairs = &step.anti_entropy.key_repairs;
                    let asked_us = self.first_asked_us.unwrap_or(self.begun_us);
                    let has_older_repair = repairs.begun_us(&place).is_some_and(|begun_us| begun_us <= asked_us);
                    if has_older_repair || repairs.room() == 0 {
                        self.tasks.push_front(Task::Repair(place));
                        return Progress::Until(step.now().after_ms(REPAIR_WAIT_MS));
                    }
                    step.repair_tracked(&place);
                    step.anti_entropy
                        .key_repairs
                        .track(&place, RepairWaiter::Comparison(self.peer));
                }
                Task::PushMultipart(space, key) => {
                    self.push_multipart(step, space, key);
                    self.pushed = (self.pushed + 1) % MULTIPART_ROWS_AT_ONCE;
                    if self.pushed == 0 {
                        return Progress::Until(step.now().after_ms(REPAIR_WAIT_MS));
                    }
                }
            }
        }
        if !self.to_fetch.is_empty() {
            return self.fetch(step);
        }
        self.next(step)
    }

    /// Sends a row of an upload or part, unconfirmed: a lost row differs again in the next comparison. A part is sent
    /// together with its upload. A member that has collected both would otherwise assume that the part belongs to an
    /// upload that is open elsewhere.
    pub(super) fn push_multipart(&self, step: &mut AntiEntropyStep<'_>, space: Space, key: Vec<u8>) {
        let upload = (space == Space::Parts).then(|| (Space::Uploads, upload_key_of(&key).to_vec()));
        let rows: Vec<MultipartRow> = upload
            .into_iter()
            .chain([(space, key)])
            .filter_map(|(space, key)| step.rows().multipart_row(space, key))
            .collect();
        if (rows.last()).is_none_or(|row| row.space != space || !is_home_of_row(step, self.peer, &row.key)) {
            return;
        }
        let message = Message::WriteMultipart {
            op: step.new_op(),
            rows,
            check_open: false,
        };
        step.send(self.peer, message, About::default());
        step.anti_entropy.repair.note_sent();
    }
}
