//! Get and head (rule Q3): asks R homes, merges their records, answers, and repairs homes that differ.
//!
//! This node's own copy counts if this node is a home. The other homes get its digest, so that an equal copy, which is
//! the usual case, costs a few dozen bytes. Nodes that hold hints for the partition are asked as well, but do not count
//! among the R (`hint_holders.rs`). They are asked before the homes (`stages.rs`).
//!
//! The local copy is loaded first. If this node's disk is slow, other homes are asked instead, as for any slow home.
//!
//! **Invariants.** A get succeeds with fewer than R homes only with a proof that they lack no write (`proof.rs`). An
//! error or a damaged copy is never *not found*.

mod bodies;
mod own;
mod proof;
mod stages;
mod versions;

use alloc::boxed::Box;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::anti_entropy::read_repair::ReadRepairOp;
use crate::coordinators::get::stages::Stage;
use crate::coordinators::get::versions::VersionsAsked;
use crate::coordinators::half::read_tally;
use crate::coordinators::hint_holders::{HintHolders, is_in_doubt, patience_ends_us};
use crate::coordinators::survey::HintSurvey;
use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::origin::Origin;
use crate::replica::parts::Parts;
use crate::replica::serve::repair_own_copy;
use crate::replica::step::{About, Step};
use crate::stand_ins::StandIns;
use crate::types::bucket::BucketSettings;
use crate::types::context::Context;
use crate::types::fingerprint::Digest;
use crate::types::ids::{Dot, NodeId};
use crate::types::import::IMPORT_BOUNDARY;
use crate::types::invariant::invariant;
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::quorum::{QuorumState, Tally, Vote};
use crate::types::record::Record;
use crate::types::response_times::DiskWork;
use crate::types::storage::ReadError;
use crate::wire::load::{KeyRows, Load};
use crate::wire::message::{Message, OpId, ReadResult, RecordCopy, Refusal};
use crate::wire::operation::{Operation, Progress, RESEND_MS};
use crate::wire::request::{Answer, Get, GetOutcome, ReadFault, WantedBodies};

/// A get sends a hedged request to another home after this multiple of the usual response time (rule Q2).
const HEDGE_FACTOR: u64 = 6;

/// The shortest delay of a hedged read, in microseconds. Below it, scheduling noise would double the load.
const HEDGE_MIN_US: u64 = 10_000;

/// The longest delay of a hedged read, in microseconds.
const HEDGE_MAX_US: u64 = 300_000;

pub(crate) struct GetOp {
    id: OpId,
    origin: Origin,
    place: Place,
    settings: BucketSettings,
    wanted: WantedBodies,
    tally: Tally,
    stand_ins: StandIns,
    holders: HintHolders,
    /// The record that each node has reported for the key, or `None` if that node has no record.
    copies: Vec<(NodeId, Option<Record>)>,
    bodies: Vec<(Dot, Bytes)>,
    own_digest: Option<Digest>,
    own: Option<Record>,
    begun_us: u64,
    stage: Stage,
    /// When the get asked the holders of hints, or in its second stage the other homes.
    asked_us: u64,
    deadline_us: u64,
    refusal: Option<Refusal>,
    /// How often the get has timed out waiting for replies. Each timeout doubles the next one.
    hedges: u32,
    /// Set once the get requests the bodies of all siblings, because the merged record needs one that no node sent.
    asked_for_all: bool,
    /// Whether this node's copy is excluded from the read quorum. See [`Self::without_own_copy`].
    skips_own: bool,
    /// The state of the search for the current version. `None` if the get reads one known record.
    versions: Option<VersionsAsked>,
    /// Whether the get reads the local copy by a message to this node, so that it waits for rounds again (rule C5).
    asks_itself: bool,
    /// Whether the get queries all homes, because R homes may all have missed a write.
    is_in_doubt: bool,
    /// The members' reports about their hints. Set only if the get could not reach R homes (rule Q6).
    survey: Option<Box<HintSurvey>>,
    /// The writes that the get had seen in replies before it surveyed the members for hints.
    shown_before_survey: Context,
    /// The writes that each member had shown before the get asked it anew.
    shown_earlier: Vec<(NodeId, Context)>,
}

impl GetOp {
    pub(crate) fn new(step: &mut CoordinatorStep<'_>, origin: Origin, deadline_ms: u32, get: &Get) -> Self {
        let mut place = step.buckets().place(&get.settings, &get.key);
        place.version = get.version.unwrap_or_default();
        let seeks_current = get.version.is_none() && get.settings.versioning.has_versions();
        let r = get.r.unwrap_or(get.settings.r);
        let settings = BucketSettings { r, ..get.settings };
        let tally = read_tally(step, place.partition, &settings);
        Self {
            id: step.new_op(),
            origin,
            place,
            settings,
            wanted: get.bodies,
            tally,
            stand_ins: StandIns::default(),
            holders: HintHolders::default(),
            copies: Vec::new(),
            bodies: Vec::new(),
            own_digest: None,
            own: None,
            begun_us: step.now().mono_us,
            stage: Stage::Holders,
            asked_us: step.now().mono_us,
            deadline_us: step.now().after_ms(u64::from(deadline_ms)),
            refusal: None,
            hedges: 0,
            asked_for_all: false,
            skips_own: false,
            versions: seeks_current.then(VersionsAsked::default),
            asks_itself: false,
            is_in_doubt: false,
            survey: None,
            shown_before_survey: Context::new(),
            shown_earlier: Vec::new(),
        }
    }

    /// Excludes this node's copy from the read quorum, because it may lack a value that a round chose (rule C5).
    pub(crate) const fn without_own_copy(&mut self) {
        self.skips_own = true;
    }

    fn begin(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.begun_us = step.now().mono_us;
        if self.survey.is_some() {
            // Look up the homes again, because the layout may have changed during the survey of hints.
            self.tally = read_tally(step, self.place.partition, &self.settings);
            self.is_in_doubt |= is_in_doubt(step, &self.settings, self.place.partition);
            self.holders = self.surveyed_holders(step);
        } else {
            self.is_in_doubt = is_in_doubt(step, &self.settings, self.place.partition);
            self.holders = HintHolders::of(step, &self.settings, self.place.partition);
        }
        self.ask_holders(step)
    }

    /// Begins the second stage, with this node's own copy if that counts.
    fn read_homes(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let me = step.me();
        (self.begun_us, self.hedges) = (step.now().mono_us, 0);
        if self.tally.get(me).is_some() {
            if self.skips_own || self.abstains(step) {
                self.tally.set(me, Vote::Down);
            } else if !self.asks_itself {
                self.stage = Stage::OwnCopy;
                self.tally.set(me, Vote::Asked);
                let load = match self.versions_read() {
                    Some(read) => read.load(),
                    None => Load::key(&self.place, KeyRows::read(self.wanted)),
                };
                step.load_for(self.id, load);
                return self.next_wake(step);
            }
        }
        self.ask_others(step)
    }

    fn abstains(&self, step: &CoordinatorStep<'_>) -> bool {
        let Place { partition, bucket, .. } = self.place;
        step.disk().refuse_if_abstaining(partition, bucket).is_err()
    }

    fn ask_others(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        (self.stage, self.asked_us) = (Stage::Homes, step.now().mono_us);
        self.judge(step)
    }

    fn add_copy(&mut self, node: NodeId, record: Option<Record>) {
        let counts = self.tally.get(node).is_some();
        if (counts || record.is_some()) && self.copies.iter().all(|(held, _)| *held != node) {
            self.copies.push((node, record));
        }
    }

    /// Queries stand-ins in place of unreachable homes, but only as many as the read quorum lacks. The get always waits
    /// for a reachable home, however fast a stand-in replies that it has nothing (rule Q3).
    fn ask_stand_ins(&mut self, step: &mut CoordinatorStep<'_>) {
        if !self.settings.sloppy || self.tally.verdict() != QuorumState::Unreachable {
            return;
        }
        let partition = self.place.partition;
        // Exclude failed stand-ins, or they would replace each other until the deadline, with ever more messages.
        for (_, failed) in self.tally.stand_ins(Vote::No).chain(self.tally.stand_ins(Vote::Down)) {
            self.stand_ins.exclude(failed);
        }
        let mut stand_ins = Vec::new();
        for home in self.tally.vacant(Vote::Down) {
            if self.tally.wants_stand_in(home) {
                stand_ins.extend(self.stand_ins.seat(step, partition, &mut self.tally, &[home]));
            }
        }
        // During a layout change, count new homes as stand-ins too: a write's stand-in may have become a home since.
        self.tally.seat_homes_of_other_set();
        stand_ins.dedup();
        for node in stand_ins {
            self.ask(step, node);
        }
    }

    /// Asks as many further homes as are needed for R answers, and `beyond` more. Unresponsive
    /// homes come last, and near ones first.
    fn ask_needed(&mut self, step: &mut CoordinatorStep<'_>, beyond: usize) {
        let mut spares: Vec<NodeId> = self.tally.with(Vote::Spare).collect();
        spares.sort_by_key(|home| (step.is_unresponsive(*home), step.distance_to(*home)));
        for home in spares {
            if !self.tally.wants(home, beyond) {
                continue;
            }
            if step.is_up(home) {
                self.tally.set(home, Vote::Asked);
                self.ask(step, home);
            } else {
                self.tally.set(home, Vote::Down);
            }
        }
    }

    fn ask(&self, step: &mut CoordinatorStep<'_>, home: NodeId) {
        // Only the first node is asked for the body, because one copy is enough. There are two exceptions: a home that
        // gets our digest sends bodies only if its copy differs, and a hint probably has a unique sibling.
        let first = self.copies.is_empty()
            && self.bodies.is_empty()
            && self.tally.with(Vote::Asked).filter(|node| *node != step.me()).count() <= 1;
        let holds_hints = self.tally.get(home).is_none();
        let is_asked_again = self
            .versions
            .as_ref()
            .is_some_and(|asked| !asked.search.question.asked.is_empty());
        let bodies = if self.asked_for_all {
            WantedBodies::All
        } else if first || is_asked_again || holds_hints || self.own_digest.is_some() {
            self.wanted
        } else {
            WantedBodies::None
        };
        let known = if self.asked_for_all { None } else { self.own_digest };
        let message = Message::Read {
            op: self.id,
            place: self.place.clone(),
            known,
            bodies,
            to_merge: false,
            versions: self.versions.as_ref().map(|asked| asked.search.question.clone()),
        };
        let about = About {
            settings_version: self.settings.version,
            ..About::default()
        };
        step.send(home, message, about);
    }

    fn judge(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        match self.stage {
            Stage::Holders if self.holders.pending().is_empty() => return self.read_homes(step),
            Stage::Holders | Stage::OwnCopy => return self.next_wake(step),
            Stage::Homes => {}
        }
        self.ask_needed(step, if self.is_in_doubt { self.tally.homes().len() } else { 0 });
        self.ask_stand_ins(step);
        match self.tally.verdict_homes_first() {
            QuorumState::Pending => self.next_wake(step),
            QuorumState::Met if self.waits_for_homes(step) => self.next_wake(step),
            QuorumState::Met => self.finish(step),
            QuorumState::Unreachable => self.fail(step, self.unreachable_fault()),
        }
    }

    /// Answers with a fault. After damage it begins a repair, or the next get would fail in the same way.
    fn fail(&mut self, step: &mut CoordinatorStep<'_>, fault: ReadFault) -> Progress {
        if self.refusal == Some(Refusal::Damaged) {
            repair_own_copy(step.replica_mut(), &self.place);
        }
        self.origin.answer(step, Answer::ReadFailed(fault));
        Progress::Done
    }

    fn next_wake(&self, step: &CoordinatorStep<'_>) -> Progress {
        // Back off exponentially, because a frozen node finds every retry queued when it resumes.
        let wait_us = (hedge_us(step) << self.hedges.min(8)).min(RESEND_MS * 1_000);
        let patience_us = patience_ends_us(self.asked_us, self.deadline_us);
        let is_patient = self.is_in_doubt && step.now().mono_us < patience_us;
        Progress::Until((step.now().after_us(wait_us)).min(if is_patient { patience_us } else { self.deadline_us }))
    }

    /// Merges the records and answers the client. Repeats the read if the merged record needs a body that no node sent.
    fn finish(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if self.needs_survey(step) {
            return self.begin_survey(step);
        }
        if self.holders.are_outdated(step, &self.settings, self.place.partition) {
            return self.begin_again(step);
        }
        if self.may_miss_write(step) && self.lacks_earlier_write() {
            return self.fail(step, self.unreachable_fault());
        }
        let Some(version) = self.choose_version(step) else {
            self.asks_itself = self.settings.strict;
            return self.begin_again(step);
        };
        let mut merged = Record::new();
        for record in self.copies.iter().filter_map(|(_, record)| record.as_ref()) {
            merged.merge(record);
        }
        if let Some(fault) = self.unproven_fault(step) {
            return self.fail(step, fault);
        }
        invariant!(
            step,
            self.tally.count(Vote::Yes) > 0 || self.copies.iter().any(|(_, record)| record.is_some()),
            "rule Q3: only the reply of a home shows that a key is absent"
        );
        if self.lacks_a_body(&merged) {
            if self.asked_for_all {
                return self.fail(step, ReadFault::Damaged);
            }
            return self.ask_for_all_bodies(step);
        }
        if self.homes_differ() || matches!(self.refusal, Some(Refusal::Damaged)) {
            ReadRepairOp::spawn(step.anti_entropy_mut(), &self.place.of_version(version));
        }
        let clocks = self.copies.iter().map(|(home, record)| {
            (
                *home,
                record
                    .as_ref()
                    .map_or_else(Context::new, |record| record.context().clone()),
            )
        });
        if let Some(asked) = &self.versions {
            self.bodies.retain(|(dot, _)| merged.find(*dot).is_some());
            if self.settings.has_source()
                && asked.highest >= IMPORT_BOUNDARY
                && !step.is_planted(Planted::RemovalUntold)
            {
                merged.add_client_mark();
            }
        }
        let got = GetOutcome {
            clocks: clocks.collect(),
            record: merged,
            bodies: core::mem::take(&mut self.bodies),
            coordinator: step.me(),
            preference_list: self.tally.homes().collect(),
            down: self.tally.with(Vote::Down).collect(),
            stand_ins: self.tally.stand_ins(Vote::Yes).map(|(_, node)| node).collect(),
            holders_unheard: self.holders.unheard(),
        };
        self.origin.answer(step, Answer::Got(got));
        Progress::Done
    }

    /// Whether the homes hold different records. Hints are ignored, because handoff delivers them to the homes.
    fn homes_differ(&self) -> bool {
        let is_home = |node: NodeId| self.tally.homes().any(|home| home == node);
        let mut homes = self.copies.iter().filter(|(node, _)| is_home(*node));
        let Some((_, first)) = homes.next() else { return false };
        homes.any(|(_, record)| record != first)
    }

    /// Discards the replies of the homes, also those that are still on their way.
    fn forget_homes(&mut self, step: &mut CoordinatorStep<'_>) {
        let shown = (self.copies.iter()).filter_map(|(node, record)| Some((*node, record.as_ref()?.context().clone())));
        self.shown_earlier.extend(shown);
        (self.id, self.own, self.own_digest) = (step.new_op(), None, None);
        self.tally = read_tally(step, self.place.partition, &self.settings);
        self.stand_ins = StandIns::default();
        self.copies.retain(|(node, _)| self.tally.get(*node).is_none());
        if let Some(asked) = &mut self.versions {
            asked.answers.retain(|(node, _)| self.tally.get(*node).is_none());
        }
    }

    fn begin_again(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.forget_homes(step);
        self.copies.clear();
        self.bodies.clear();
        self.versions.iter_mut().for_each(|asked| asked.answers.clear());
        self.begin(step)
    }

    fn note(&mut self, step: &mut CoordinatorStep<'_>, from: NodeId, result: Result<ReadResult, Refusal>) {
        match result {
            Ok(ReadResult::Versions(shown)) => self.add_versions(from, shown),
            Ok(ReadResult::Same) if self.versions.is_some() => self.add_same_versions(step.me(), from),
            Ok(ReadResult::Absent) => self.add_copy(from, None),
            Ok(ReadResult::Same) => self.add_copy(from, self.own.clone()),
            Ok(ReadResult::Copy(RecordCopy { record, bodies })) => {
                self.add_bodies(&record, bodies);
                self.add_copy(from, Some(record));
            }
            Ok(ReadResult::Recalled(_)) => return self.note(step, from, Err(Refusal::Malformed)),
            // A home that abstains may have lost writes, so it counts as down (rule S2).
            Err(Refusal::Abstains) => return self.tally.set(from, Vote::Down),
            Err(refusal) => {
                if self.tally.get(from).is_some() || from == step.me() {
                    self.refusal = Some(refusal);
                }
                return self.tally.set(from, Vote::No);
            }
        }
        step.measure(DiskWork::RecordRead, from, self.asked_us);
        self.tally.set(from, Vote::Yes);
        let took_us = step.now().mono_us.saturating_sub(self.begun_us);
        step.coordinators.read_latency_us = (step.coordinators.read_latency_us * 15 + took_us) / 16;
    }
}

impl Operation<CoordinatorLayer> for GetOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.begin(step)
    }

    fn reply(&mut self, step: &mut CoordinatorStep<'_>, from: NodeId, message: Message) -> Progress {
        if let Message::ReadReply { result, .. } = message {
            let has_answered = !matches!(result, Err(_) | Ok(ReadResult::Recalled(_)));
            let is_late = has_answered && self.stage != Stage::Holders && self.holders.pending().contains(&from);
            self.holders.note_reply(from, has_answered);
            self.note(step, from, result);
            if is_late {
                self.forget_homes(step);
                // The replies of further late holders would find the old id, so they are asked again.
                self.holders.pending().iter().for_each(|node| self.ask(step, *node));
                return self.read_homes(step);
            }
        }
        self.judge(step)
    }

    fn reply_expired(&mut self, step: &mut CoordinatorStep<'_>, from: NodeId) -> Progress {
        self.fail_for_expired_hint(step, from).unwrap_or(Progress::Unchanged)
    }

    fn own_loaded(&mut self, step: &mut CoordinatorStep<'_>, result: Result<(), ReadError>) -> Progress {
        if result.is_ok() {
            step.measure(DiskWork::RecordRead, step.me(), self.begun_us);
        }
        match result {
            Ok(()) => self.read_own_copy(step),
            Err(error) => self.note_own(step.me(), Err(error)),
        }
        if self.stage == Stage::Homes {
            self.judge(step)
        } else {
            self.ask_others(step)
        }
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if step.now().mono_us >= self.deadline_us {
            let (needed, answered) = (self.tally.needed() as u8, self.tally.count(Vote::Yes) as u8);
            self.origin
                .answer(step, Answer::ReadFailed(ReadFault::TimedOut { needed, answered }));
            return Progress::Done;
        }
        if self.stage == Stage::Holders {
            return self.holders_timed_out(step);
        }
        if self.stage == Stage::OwnCopy {
            // This node's disk is slow, so query one more home instead, unless all disks are equally congested.
            self.hedges += 1;
            let is_queued = step.is_queued(DiskWork::RecordRead, step.me(), self.begun_us);
            self.ask_needed(step, usize::from(!is_queued));
            return self.ask_others(step);
        }
        if self.tally.verdict_homes_first() == QuorumState::Met {
            step.note_unanswered(&self.tally.asked(), self.asked_us);
            if !self.waits_for_homes(step) {
                return self.finish(step);
            }
        }
        // A home may be slow or a message lost, so query one more home and resend the pending requests.
        self.hedges += 1;
        let mut asked = self.tally.asked();
        if step.remove_queued(DiskWork::RecordRead, &mut asked, self.asked_us) {
            return self.next_wake(step);
        }
        let beyond = asked.len();
        asked.retain(|node| *node != step.me() || self.asks_itself);
        let others: Vec<NodeId> = asked.iter().copied().filter(|node| *node != step.me()).collect();
        step.note_unanswered(&others, self.asked_us);
        for home in asked {
            self.ask(step, home);
        }
        self.ask_needed(step, beyond.min(1));
        self.next_wake(step)
    }

    fn layout_changed(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        // Skip the local copy if this node, as a new home, has accepted a proposal since the read began (rule C5).
        self.skips_own |=
            self.tally.get(step.me()).is_none() && step.acceptor().unfinished_round(&self.place).is_some();
        self.begin_again(step)
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, node: NodeId) -> Progress {
        self.tally.set(node, Vote::Down);
        self.holders.note_reply(node, false);
        self.judge(step)
    }
}

/// How long a get waits for a reply before it sends a hedged request to the next node, in microseconds.
fn hedge_us(step: &CoordinatorStep<'_>) -> u64 {
    (step.coordinators.read_latency_us * HEDGE_FACTOR).clamp(HEDGE_MIN_US, HEDGE_MAX_US)
}
