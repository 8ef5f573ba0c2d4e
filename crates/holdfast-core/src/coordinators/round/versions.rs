//! Decides the writes of a round that concern versions: conditions on the current version, new versions, removals and
//! amendments (rules V6 to V9).
//!
//! **Invariant**: a decision uses only records that every home of the majority was asked about, or has reported
//! unasked. Otherwise the round repeats its prepare phase, and asks about the missing versions too.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::coordinators::CoordinatorStep;
use crate::coordinators::current::{Current, VersionAnswers};
use crate::coordinators::put::version::fixed_dot;
use crate::coordinators::round::write::{Intent, RoundWrite};
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::amendment::{Amender, Amendment, Change};
use crate::types::condition::Unmet;
use crate::types::content::Content;
use crate::types::context::Context;
use crate::types::ids::{Dot, RequestId, Tick, VersionId};
use crate::types::import::{IMPORT_BOUNDARY, ImportState, ImportedVersion};
use crate::types::invariant::invariant;
use crate::types::lock::RetentionMode;
use crate::types::paxos::{ROUND_ACTOR, Receipt, round_dot};
use crate::types::planted::Planted;
use crate::types::record::{Record, Sibling};
use crate::types::version::{VersionQuestion, VersionRank};
use crate::wire::message::{RecordCopy, VersionsHeld};
use crate::wire::request::PutValue;
use crate::wire::round_message::Proposal;

/// What a round's draft proposal knows of its key's versions. The null version is the proposal's own record.
pub(super) struct DraftVersions {
    answers: VersionAnswers,
    asked: VersionQuestion,
    /// What the round must ask the homes about the key's versions if it repeats its Paxos prepare.
    next: VersionQuestion,
    /// Whether an earlier round wrote a version that this round must carry on, but did not ask the homes for.
    lacks_inherited: bool,
    /// The object versions whose records the round's Paxos proposal will contain.
    proposed: BTreeSet<VersionId>,
    highest: Tick,
    /// The earliest clock among the homes that promised, in Unix milliseconds. Locks are judged by it, so that one
    /// clock that is far ahead cannot end a retention (rule V8).
    earliest_ms: u64,
}

impl RoundWrite {
    /// Whether the outcome of the write depends on the key's current version.
    fn depends_on_current(&self) -> bool {
        let is_conditional = self.put.becomes_current() && self.put.condition.is_some();
        is_conditional || matches!(self.put.value, PutValue::ExpiryMarker { .. })
    }

    /// Whether a stand-in is known to hold writes for the partition of the key.
    fn may_have_hints(&self, step: &CoordinatorStep<'_>) -> bool {
        let of = step.buckets().place(&self.put.settings, &self.put.key).partition;
        self.put.settings.sloppy
            && (step.hints().index().are_of(of) || step.membership().gossip.hint_holders(of).next().is_some())
    }

    /// Whether the write is a client's first lock on a null version, which plain writes can still replace (rule V8).
    pub(super) fn is_first_null_lock(&self, null: &Record) -> bool {
        let sibling = self
            .null_sibling_to_lock()
            .and_then(|request| null.find_request(request));
        sibling.is_some_and(|own| !own.content.has_had_lock())
    }

    /// The sibling of the null version whose lock a client changes with this write.
    pub(super) fn null_sibling_to_lock(&self) -> Option<RequestId> {
        let PutValue::Amendment(amendment) = &self.put.value else {
            return None;
        };
        let changes_lock = matches!(amendment.change, Change::Retention(_) | Change::LegalHold(_));
        (changes_lock && amendment.version.is_null() && amendment.by == Amender::Client).then_some(amendment.sibling)
    }
}

impl DraftVersions {
    pub(super) fn new(asked: VersionQuestion, now_ms: u64) -> Self {
        Self {
            answers: VersionAnswers::default(),
            next: asked.clone(),
            asked,
            lacks_inherited: false,
            proposed: BTreeSet::new(),
            highest: Tick(0),
            earliest_ms: now_ms,
        }
    }

    pub(super) fn add_promise(&mut self, step: &CoordinatorStep<'_>, wall_ms: u64, held: VersionsHeld) {
        if !step.is_planted(Planted::LockJudgedByOwnClock) {
            self.earliest_ms = self.earliest_ms.min(wall_ms);
        }
        self.highest = self.highest.max(held.highest);
        self.answers.add(held, true);
    }

    /// Inherits the versions of the previous proposal, and those that its receipts name. That proposal's commit may
    /// have reached only one home, and a retry must not report success for a version that the other homes lack.
    pub(super) fn inherit(&mut self, proposal: &mut Proposal) {
        core::mem::take(&mut proposal.versions)
            .into_iter()
            .for_each(|copy| self.propose(copy));
        for version in proposal.receipts.iter().filter_map(|receipt| receipt.version) {
            if !version.is_null() && self.proposed.insert(version) && !self.asked.asks(version) {
                self.next.ask(version);
                self.lacks_inherited = true;
            }
        }
    }

    pub(super) fn propose(&mut self, copy: RecordCopy) {
        self.highest = self.highest.max(copy.record.tick_max());
        self.proposed.insert(copy.record.version());
        self.answers.merge(copy);
    }

    /// Adds a version that a decision relied on to the proposal if a home lacks it, so later reads see it (rule C3).
    fn propose_if_stale(&mut self, version: VersionId) {
        if !version.is_null() && self.answers.is_stale_somewhere(version) {
            self.proposed.insert(version);
        }
    }

    pub(super) const fn highest(&self) -> Tick {
        self.highest
    }

    pub(super) fn body_bytes(&self) -> usize {
        let copies = self.proposed.iter().filter_map(|version| self.answers.copy(*version));
        copies.flat_map(|copy| &copy.bodies).map(|(_, body)| body.len()).sum()
    }

    fn current(&mut self, null: &Record) -> Current {
        self.answers.merge(RecordCopy {
            record: null.clone(),
            bodies: Vec::new(),
        });
        self.answers.current(&self.asked, &mut self.next)
    }

    /// The rank of the key's current version. Valid only after [`Self::suffice_for`] has returned true.
    fn current_rank(&mut self, null: &Record) -> Option<VersionRank> {
        match self.current(null) {
            Current::Known(rank) => rank,
            Current::Unconfirmed(_) | Current::Hidden => None,
        }
    }

    /// Whether the homes' promises say enough about the key's versions to decide a write.
    pub(super) fn suffice_for(&mut self, write: &RoundWrite, null: &Record) -> bool {
        !self.lacks_inherited && (!write.depends_on_current() || matches!(self.current(null), Current::Known(_)))
    }

    /// The query about versions for a repeated prepare, if the round would otherwise be incomplete or decide nothing.
    pub(super) fn missing(&self, has_decided: bool) -> Option<VersionQuestion> {
        (self.lacks_inherited || !has_decided && self.next != self.asked).then(|| self.next.clone())
    }

    /// The dot of the version that an earlier attempt at this put has made.
    pub(super) fn earlier_attempt(&mut self, write: &RoundWrite) -> Option<Dot> {
        let record = self.answers.record(write.version).filter(|_| write.put.is_shown())?;
        let dot = record
            .shown()
            .map_or(record.context().highest_dot(), |sibling| sibling.dot);
        self.propose_if_stale(write.version);
        Some(dot)
    }

    /// Whether the round lacks the version of a removal or an amendment while hints exist for the partition. A stand-in may
    /// then hold the only copy (rule V8).
    pub(super) fn may_be_only_hinted(&self, step: &CoordinatorStep<'_>, write: &RoundWrite, null: &Record) -> bool {
        let record = self.answers.record(write.version);
        let is_missing = match &write.put.value {
            _ if write.intent == Intent::AbortUpload || step.is_planted(Planted::UnreadVersionRemoved) => false,
            PutValue::Amendment(amendment) if write.version.is_null() => null.find_request(amendment.sibling).is_none(),
            // A removal made without a round counts as a missing version, as a locked copy in a hint would override it.
            PutValue::Removal { .. } if !write.version.is_null() => record
                .and_then(Record::newest)
                .is_none_or(|held| held.dot == Dot::default()),
            PutValue::Amendment(_) => record.is_none(),
            _ => false,
        };
        is_missing && write.may_have_hints(step)
    }

    /// Tests the condition of a put, a deletion or an expiry.
    pub(super) fn check(&mut self, step: &CoordinatorStep<'_>, write: &RoundWrite, null: &Record) -> Result<(), Unmet> {
        if !write.depends_on_current() {
            return write.check(null);
        }
        let current = self.current_rank(null);
        let version = current.map_or(VersionId::NULL, |rank| rank.version);
        for judged in self.asked.skipped.clone().into_iter().chain([version]) {
            if !step.is_planted(Planted::JudgedVersionNotProposed) {
                self.propose_if_stale(judged);
            }
        }
        let mut found = self.answers.copy(version).cloned().unwrap_or_default();
        if matches!(write.put.value, PutValue::ExpiryMarker { above, .. } if Some(above) != current) {
            return Err(Unmet::OtherObject);
        }
        write.check(&found.record)?;
        // Freeze the rank of the matched version, or its put's second fan-out could raise it above its replacement.
        // Imported versions are exempt: they stay below the import boundary, and the import may move them (rule M1).
        let may_rise = |sibling: &&Sibling| {
            sibling.dot.actor != ROUND_ACTOR && !sibling.dot.is_imported() && !sibling.content.revision.is_found
        };
        if let Some(request) = found.record.shown().filter(may_rise).map(|sibling| sibling.request)
            && let Some(content) = found.record.content_mut(request)
            && !version.is_null()
        {
            content.revision.is_found = true;
            self.propose(found);
        }
        Ok(())
    }

    /// Adds a write's new version to the proposal, and returns its dot.
    pub(super) fn put(&mut self, step: &CoordinatorStep<'_>, write: &RoundWrite, dot: Dot) -> Dot {
        let dot = fixed_dot(step, &write.put.value, write.request).unwrap_or(dot);
        let sibling = write.sibling(dot, step.now().wall_ms);
        self.propose(RecordCopy {
            record: Record::of_version(write.version, sibling),
            bodies: Vec::from_iter((!write.body.is_empty()).then(|| (dot, write.body.clone()))),
        });
        dot
    }

    /// Removes a version unless its lock forbids that. If the round has not found the version, it writes nothing,
    /// because its removal would supersede a locked version that only stand-ins hold.
    pub(super) fn remove(
        &mut self,
        step: &CoordinatorStep<'_>,
        write: &RoundWrite,
        bypasses_governance: bool,
        dot: Dot,
    ) -> Result<Dot, Unmet> {
        self.propose_if_stale(write.version);
        let record = self.answers.record(write.version).cloned().unwrap_or_default();
        write.check(&record)?;
        // Rewrite an import's removal as a client's, or it would be collected and the version could return (rule M3).
        let replaces_copy = write.put.settings.has_source()
            && record.is_tombstone()
            && record.tick_max() < IMPORT_BOUNDARY
            && !write.put.is_by_import();
        // A replica stores the removal of an absent version, whose put may be in transit but is in no hint (rule M12).
        let precedes_copy = write.put.settings.import == ImportState::Replica
            && write.put.is_by_import()
            && record.siblings().is_empty()
            && !step.is_planted(Planted::AbsentDeletionUnwritten);
        match record.shown() {
            Some(held)
                if !held
                    .content
                    .lock()
                    .allows_removal(self.earliest_ms, bypasses_governance) =>
            {
                return Err(Unmet::Locked);
            }
            None if !replaces_copy && !precedes_copy && !step.is_planted(Planted::UnreadVersionRemoved) => {}
            _ => self.propose(RecordCopy {
                record: Record::of_version(write.version, Sibling::removal(dot)),
                bodies: Vec::new(),
            }),
        }
        Ok(dot)
    }

    /// Fails if a lock protects any sibling of the null version, because a write replaces all of them (rule V8).
    pub(super) fn refuse_if_null_locked(&self, write: &RoundWrite, null: &Record) -> Result<(), Unmet> {
        let bypasses = matches!(write.put.value, PutValue::Removal { bypasses_governance, .. } if bypasses_governance);
        let is_free = |own: &Sibling| own.content.lock().allows_removal(self.earliest_ms, bypasses);
        null.siblings().iter().all(is_free).then_some(()).ok_or(Unmet::Locked)
    }

    /// Merges an imported null version as a plain write would, unless it replaces a locked sibling (rules M2, V8).
    pub(super) fn import_null(
        &self,
        step: &CoordinatorStep<'_>,
        write: &RoundWrite,
        imported: &ImportedVersion,
        null: &mut RecordCopy,
    ) -> Result<(), Unmet> {
        let (dot, new) = (imported.dot(write.request), &write.content);
        let is_protected = |own: &Sibling| {
            let (old, lock) = (&own.content, own.content.lock());
            // An empty object may replace an equal one with no stronger lock, as MinIO rewrites its locked folders.
            let is_renewed = (old.size, new.size, &old.etag) == (0, 0, &new.etag)
                && lock.legal_hold != Some(true)
                && new.lock().is_as_strong_as(&lock, self.earliest_ms);
            own.dot < dot && lock.is_active(self.earliest_ms) && !is_renewed
        };
        if null.record.siblings().iter().any(is_protected) && !step.is_planted(Planted::CopyReplacesLockedNull) {
            return Err(Unmet::Locked);
        }
        // Add the round's dot to the context, so that a home can detect that it has lost this commit.
        let mut context = Context::new();
        context.add(round_dot(dot.tick));
        if null.record.context().has_lock_fence() {
            context.add_lock_fence();
        }
        let (request, content) = (imported.sibling_request(), new.clone());
        null.merge(RecordCopy {
            record: Record::from_parts(context, alloc::vec![Sibling { dot, request, content }]),
            bodies: Vec::from_iter((!write.body.is_empty()).then(|| (dot, write.body.clone()))),
        });
        Ok(())
    }

    /// Changes the tags, the ACL or the lock of a version, or of one sibling of the null version.
    pub(super) fn amend(
        &mut self,
        step: &CoordinatorStep<'_>,
        write: &RoundWrite,
        amendment: &Amendment,
        null: &mut RecordCopy,
    ) -> Result<(), Unmet> {
        let version = amendment.version;
        self.propose_if_stale(version);
        let is_first_null_lock = write.is_first_null_lock(&null.record);
        // Refuse to lock the null version if the sibling that the client means is no longer the visible one.
        if is_first_null_lock && null.record.visible().is_none_or(|own| own.request != amendment.sibling) {
            return Err(Unmet::NoObject);
        }
        let mut other = (!version.is_null()).then(|| self.answers.copy(version).cloned().unwrap_or_default());
        let record = &mut other.as_mut().unwrap_or(null).record;
        let content = record
            .content_mut(amendment.sibling)
            .filter(|content| !content.is_deletion());
        let is_replica = write.put.settings.import == ImportState::Replica;
        let content = content.ok_or(Unmet::NoObject)?;
        let complies_until_ms = |content: &Content| {
            let retention = content
                .lock()
                .retention
                .filter(|it| it.mode == RetentionMode::Compliance);
            retention
                .map_or(0, |retention| retention.until_ms)
                .max(self.earliest_ms)
        };
        let until_ms = complies_until_ms(content);
        amendment.apply(content, self.earliest_ms, is_replica)?;
        invariant!(
            step,
            complies_until_ms(content) >= until_ms,
            "rule V8: no amendment shortens a retention in compliance mode"
        );
        if is_first_null_lock {
            invariant!(
                step,
                write.whole_read.as_ref().is_some_and(|read| read.gap.is_none()),
                "rule V8: a lock fence rests on a whole read without a gap"
            );
            record.add_lock_fence();
        }
        other.into_iter().for_each(|copy| self.propose(copy));
        Ok(())
    }

    /// Adds the versions' records to the Paxos proposal, each with a receipt that makes later rounds carry it on.
    pub(super) fn add_to(self, proposal: &mut Proposal) {
        debug_assert!(
            !self.lacks_inherited,
            "rule V7: a proposal holds no inherited version that the homes were not asked about"
        );
        for version in self.proposed {
            let Some(copy) = self.answers.copy(version) else {
                continue;
            };
            proposal.versions.push(copy.clone());
            if proposal.receipts.iter().all(|receipt| receipt.version != Some(version)) {
                proposal.receipts.push(Receipt {
                    request: RequestId(version.0),
                    fingerprint: 0,
                    outcome: Ok(Tick(0)),
                    version: Some(version),
                });
            }
        }
    }
}
