//! Decides whether a record of an old disk returns, and writes it to the key's homes (rule R6).
//!
//! The cluster lacks a record either because the write was lost with its disks, or because the key was deleted and its
//! tombstone collected (rule G3). A record returns only if all of this holds:
//!
//! 1. It is newer than all that the members hold of its key.
//! 2. The key has no sound home: it has lost as many homes as acknowledge a write.
//! 3. The members hold something of the key, or none can have erased its tombstone since the old disk was in use.
//! 4. It changes nothing that has had a lock, and no amended tags or ACL, because its writer has not seen the changes
//!    that were made since.
//! 5. It deletes no data. The client may have deleted a key after it wrote a replacement that cannot return.
//!
//! A home whose record is unreadable counts as having lost it. A home whose record is intact, but whose small body or
//! manifest is damaged, takes that body without these conditions, because the record has its digest.
//!
//! **Weak**: a deletion is missed if all members that erased its tombstone have left since, or ran a release before 0.5.0
//! without being homes in the old disk's layout. So the operator sees a preview first.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use bytes::Bytes;

use crate::layout::{Layout, MemberRole};
use crate::replica::ReplicaLayer;
use crate::replica::old_records::may_return_to;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::poll::{Next, Poll};
use crate::replica::step::{About, Step};
use crate::types::bucket::{BucketSettings, Versioning};
use crate::types::erasure::Piece;
use crate::types::ids::{Dot, NodeId};
use crate::types::quorum::majority;
use crate::types::record::{Record, Sibling};
use crate::types::reserved::{PAST_DAMAGE, RECALL_READ};
use crate::wire::message::{Message, OpId, ReadResult, Refusal, repair_write};
use crate::wire::salvage::{Recollection, RecordOffer, SalvageOutcome};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Asks the key's homes for their records. They usually have the old record, so other members are rarely asked.
    AskingHomes,
    /// Asks all other members, because any may hold a hint, or may have been a home when a tombstone was erased.
    AskingOthers,
    /// Gives the homes with damaged bodies those of the old disk.
    Mending,
    Writing,
}

pub(super) struct RecordTask {
    offer: RecordOffer,
    stage: Stage,
    /// When the first member was queried, in Unix milliseconds. The record's write expires from then on (rule G2).
    asked_ms: u64,
    answers: BTreeMap<NodeId, Recollection>,
    /// The members that have called their copy damaged, and those of them that have not been asked what is left of it.
    damaged: BTreeSet<NodeId>,
    to_ask_again: Vec<NodeId>,
    written: BTreeSet<NodeId>,
    refusal: Option<Refusal>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    Known,
    Withheld,
    Undecided,
    Returns,
}

/// The members' answers about a key, from which a salvage decides whether to restore an old disk's record.
struct Evidence<'a> {
    offer: &'a RecordOffer,
    settings: BucketSettings,
    layout: &'a Layout,
    answers: &'a BTreeMap<NodeId, Recollection>,
    damaged: &'a BTreeSet<NodeId>,
}

impl Evidence<'_> {
    fn present_record(&self) -> Record {
        let mut present = Record::new();
        for answer in self.answers.values().filter(|answer| answer.record.newest().is_some()) {
            present.merge(&answer.record);
        }
        present
    }

    /// The key's record after merging the old disk's. `None` if the members hold the old record, or a newer one.
    fn merged_into(&self, present: &Record) -> Option<Record> {
        let old = &self.offer.copy.record;
        let is_superseded = if old.version().is_null() {
            old.newest().map(|sibling| sibling.dot) < present.newest().map(|sibling| sibling.dot)
        } else {
            present.is_tombstone()
        };
        let mut merged = present.clone();
        merged.merge(old);
        (!is_superseded && merged.siblings() != present.siblings()).then_some(merged)
    }

    fn is_member(&self, node: NodeId) -> bool {
        self.layout.role(node).is_some_and(|role| role != MemberRole::Gone)
    }

    /// The key's current homes, to which a salvaged record is written.
    fn homes(&self) -> impl Iterator<Item = NodeId> {
        let homes = self.layout.homes(self.offer.place.partition, self.settings.copies());
        homes.filter(|home| self.is_member(*home))
    }

    fn has_unreadable_record(&self, member: NodeId) -> bool {
        self.damaged.contains(&member) && (self.answers.get(&member)).is_some_and(|of| of.record.newest().is_none())
    }

    /// The homes with a damaged body whose record names a body of the old record.
    fn homes_to_mend(&self) -> Vec<NodeId> {
        let is_offered = |sibling: &Sibling| {
            sibling.content.body_length().is_some() && self.offer.copy.record.find(sibling.dot).is_some()
        };
        let names_one = |answer: &Recollection| answer.record.siblings().iter().any(is_offered);
        let damaged = self.homes().filter(|home| self.damaged.contains(home));
        (damaged.filter(|home| self.answers.get(home).is_some_and(names_one))).collect()
    }

    fn written_ms(&self) -> u64 {
        let newest = self.offer.copy.record.newest();
        newest.map_or(0, |sibling| sibling.dot.tick.millis())
    }

    /// A time at which the old disk was still a member, in Unix milliseconds. Only contacts with present members count,
    /// because removed disks may have been started together since.
    fn in_use_ms(&self) -> u64 {
        let contacts = (self.offer.disk.contacts.iter()).filter(|(node, _)| self.is_member(*node));
        (contacts.map(|(_, contact_ms)| *contact_ms)).fold(self.written_ms(), u64::max)
    }

    /// The key's homes in the old disk's layout.
    fn former_homes(&self) -> &[NodeId] {
        let (former, partition) = (&self.offer.disk.layout, self.offer.place.partition);
        former.old_list(partition, self.settings.copies())
    }

    /// Whether so many former homes still have their rows that every acknowledged write is on at least one of them.
    fn has_sound_home(&self) -> bool {
        let (homes, in_use_ms) = (self.former_homes(), self.in_use_ms());
        let has_survived = |home: &NodeId| {
            let is_old_enough = self.answers.get(home).is_some_and(|answer| answer.born_ms <= in_use_ms);
            self.is_member(*home) && is_old_enough && !self.has_unreadable_record(*home)
        };
        let lacking = (homes.iter()).filter(|home| !has_survived(home) || self.offer.owed.contains(home));
        // Assume at most a majority of copies, because a round is chosen by a majority, however high W is.
        let w = self.offer.disk.layout.settled_settings(self.settings).w;
        lacking.count() < usize::from(w).clamp(1, majority(homes.len()))
    }

    /// Whether a member may have erased a tombstone of this record. While the old disk was a member, the erasure would
    /// have needed it to hold the tombstone (rules G1, G3), but a damaged disk may have lost just that row.
    fn may_have_been_deleted(&self) -> bool {
        let held_until_ms = if self.offer.disk.is_damaged {
            self.written_ms()
        } else {
            self.in_use_ms()
        };
        let of_former_homes = self.former_homes().iter().filter_map(|home| self.answers.get(home));
        let unlogged = of_former_homes.map(|answer| answer.unlogged_until_ms);
        let logged = self.answers.values().map(|answer| answer.erased_ms);
        logged.chain(unlogged).fold(self.offer.erased_ms, u64::max) >= held_until_ms.max(1)
    }

    /// Whether the key's current and former homes have all answered. If no member holds the key, all members must have,
    /// because any of them may have been a home when its tombstone was erased.
    fn has_all_answers(&self, is_key_unknown: bool) -> bool {
        let everyone = (self.layout.members().iter().map(|member| member.id)).filter(|_| is_key_unknown);
        let mut awaited = self.homes().chain(self.former_homes().iter().copied()).chain(everyone);
        awaited.all(|member| !self.is_member(member) || self.answers.contains_key(&member))
    }

    /// Whether restoring the old record would delete data, or overwrite what may have been changed after the loss.
    fn is_destructive(present: &Record, merged: &Record) -> bool {
        let is_overruled = |sibling: &Sibling| match merged.find(sibling.dot) {
            Some(after) if after == sibling => false,
            after => sibling.content.has_had_lock() || after.is_some() && sibling.content.revision.number > 0,
        };
        present.visible().is_some() && merged.visible().is_none() || present.siblings().iter().any(is_overruled)
    }

    fn verdict(&self) -> Verdict {
        let present = self.present_record();
        let Some(merged) = self.merged_into(&present) else {
            return Verdict::Known;
        };
        let is_key_unknown = present.newest().is_none();
        // An unreadable record may be a later value, which an old deletion must not replace.
        let may_delete = merged.is_tombstone() && self.homes().any(|home| self.has_unreadable_record(home));
        if Self::is_destructive(&present, &merged)
            || may_delete
            || self.has_sound_home()
            || is_key_unknown && self.may_have_been_deleted()
        {
            // An old tombstone of a key that no member holds counts as known, because the key is deleted already.
            if is_key_unknown && merged.is_tombstone() {
                Verdict::Known
            } else {
                Verdict::Withheld
            }
        } else if self.has_all_answers(is_key_unknown) {
            Verdict::Returns
        } else {
            Verdict::Undecided
        }
    }
}

impl RecordTask {
    pub(super) const fn new(offer: RecordOffer) -> Self {
        Self {
            offer,
            stage: Stage::AskingHomes,
            asked_ms: 0,
            answers: BTreeMap::new(),
            damaged: BTreeSet::new(),
            to_ask_again: Vec::new(),
            written: BTreeSet::new(),
            refusal: None,
        }
    }

    /// Whether a salvaged record has data, but its bucket's creation, versioning or object lock was lost too.
    fn lacks_bucket(&self, step: &ReplicaStep<'_>) -> bool {
        let (registry, record) = (step.buckets().registry(), &self.offer.copy.record);
        let is_locked = (record.shown()).is_some_and(|shown| shown.content.lock().is_active(step.now().wall_ms));
        let is_lacking = match registry.bucket_by_id(self.offer.place.bucket) {
            Some(bucket) if !may_return_to(bucket) => false,
            // A bucket without object lock would take the version, but not protect it.
            Some(bucket) if is_locked => bucket.settings.versioning != Versioning::Locked,
            Some(bucket) => !record.version().is_null() && !bucket.settings.versioning.has_versions(),
            None => !registry.is_past(self.offer.place.bucket),
        };
        is_lacking && record.shown().is_some()
    }

    /// The outcome for a record whose bucket accepts none. An object of a deleted bucket is reported if it comes from
    /// rows that were set aside, which have no contacts. Their history may have acknowledged it after that deletion
    /// (rule U5).
    fn outcome_in_closed_bucket(&self, step: &ReplicaStep<'_>) -> SalvageOutcome {
        if !self.offer.disk.contacts.is_empty() || self.offer.copy.record.shown().is_none() {
            return SalvageOutcome::Unneeded;
        }
        let (registry, id) = (step.buckets().registry(), self.offer.place.bucket);
        let bucket = (registry.bucket_by_id(id).cloned()).or_else(|| registry.past_buckets().remove(&id));
        bucket
            .filter(|bucket| !bucket.name.starts_with('_'))
            .map_or(SalvageOutcome::Unneeded, |bucket| {
                SalvageOutcome::Withheld(bucket.name.clone())
            })
    }

    /// Gathers the facts for the verdict on an old record. `None` if the record's bucket accepts no salvaged records.
    fn evidence<'a, 's: 'a>(&'a self, step: &ReplicaStep<'s>) -> Option<Evidence<'a>> {
        let bucket = step.buckets().registry().bucket_by_id(self.offer.place.bucket);
        Some(Evidence {
            offer: &self.offer,
            settings: bucket.filter(|bucket| may_return_to(bucket))?.settings,
            layout: step.layout(),
            answers: &self.answers,
            damaged: &self.damaged,
        })
    }

    /// The offered bodies that a member's own record names.
    fn bodies_for(&self, member: NodeId) -> Vec<(Dot, Bytes)> {
        let is_named = |dot| (self.answers.get(&member)).is_some_and(|answer| answer.record.find(dot).is_some());
        let bodies = self.offer.copy.bodies.iter();
        bodies.filter(|(dot, _)| is_named(*dot)).cloned().collect()
    }

    fn outcome_of_writes(&self, homes: &[NodeId], success: SalvageOutcome) -> Next<SalvageOutcome> {
        Next::Answer(match self.refusal {
            _ if homes.iter().all(|home| self.written.contains(home)) => success,
            Some(refusal) => SalvageOutcome::Refused(refusal),
            None => SalvageOutcome::Undecided,
        })
    }

    fn mended_bodies(&self) -> SalvageOutcome {
        let bodies = Vec::from_iter(self.written.iter().flat_map(|home| self.bodies_for(*home)));
        SalvageOutcome::StoredPieces {
            count: bodies.len() as u64,
            bytes: bodies.iter().map(|(_, body)| body.len() as u64).sum(),
        }
    }
}

/// Interprets a member's reply about a salvaged key. Release 0.5.0 answers [`PAST_DAMAGE`] as any read, so its disk
/// then counts as old as the cluster, and as having logged no erasures.
fn recollection_in(result: ReadResult) -> Recollection {
    let record = match result {
        ReadResult::Recalled(recollection) => return *recollection,
        ReadResult::Copy(copy) => copy.record,
        _ => Record::new(),
    };
    Recollection {
        record,
        born_ms: 0,
        erased_ms: 0,
        unlogged_until_ms: u64::MAX,
    }
}

impl Poll<ReplicaLayer> for RecordTask {
    type Outcome = SalvageOutcome;

    fn begin(&mut self, step: &ReplicaStep<'_>) -> Next<SalvageOutcome> {
        if self.stage != Stage::Writing {
            (self.stage, self.asked_ms, self.answers) = (Stage::AskingHomes, step.now().wall_ms, BTreeMap::new());
            (self.damaged, self.to_ask_again, self.written) = Default::default();
        }
        if self.lacks_bucket(step) {
            return Next::Answer(SalvageOutcome::LacksBucket);
        }
        let Some(evidence) = self.evidence(step) else {
            return Next::Answer(self.outcome_in_closed_bucket(step));
        };
        let (place, version) = (&self.offer.place, self.offer.copy.record.version());
        if step
            .buckets()
            .place(&evidence.settings, &place.object_key())
            .of_version(version)
            != *place
        {
            return Next::Answer(SalvageOutcome::Refused(Refusal::Malformed));
        }
        Next::Ask(evidence.homes().collect())
    }

    fn ask(&self, step: &mut ReplicaStep<'_>, member: NodeId, op: OpId) {
        let (place, copy) = (self.offer.place.clone(), &self.offer.copy);
        let is_damaged = self.damaged.contains(&member);
        let written = match (self.stage, self.answers.get(&member)) {
            (Stage::Writing, _) => Some((copy.record.clone(), copy.bodies.clone())),
            // The home gets its own record back, so the write can change nothing but the bodies.
            (Stage::Mending, Some(answer)) => Some((answer.record.clone(), self.bodies_for(member))),
            _ => None,
        };
        if let Some((record, bodies)) = written {
            let mut about = About::as_of(self.asked_ms);
            if is_damaged {
                about.request = PAST_DAMAGE;
            }
            return step.send(member, Message::Write(repair_write(op, place, record, bodies)), about);
        }
        step.ask_for_copy(member, op, place, if is_damaged { PAST_DAMAGE } else { RECALL_READ });
    }

    fn take_reply(&mut self, from: NodeId, reply: Message) -> bool {
        let result = match reply {
            Message::ReadReply { result, .. } => {
                match &result {
                    Err(Refusal::Damaged) if self.damaged.insert(from) => self.to_ask_again.push(from),
                    // A release that answers as to any read would ignore a mending write, too.
                    Ok(ReadResult::Copy(_) | ReadResult::Absent) => _ = self.damaged.remove(&from),
                    _ => {}
                }
                result.map(|read| _ = self.answers.insert(from, recollection_in(read)))
            }
            Message::WriteReply { result, .. } => {
                self.refusal = result.as_ref().err().copied().or(self.refusal);
                result.map(|_| _ = self.written.insert(from))
            }
            _ => return false,
        };
        result != Err(Refusal::Overloaded)
    }

    fn conclude(&mut self, step: &ReplicaStep<'_>) -> Next<SalvageOutcome> {
        if !self.to_ask_again.is_empty() {
            return Next::Ask(core::mem::take(&mut self.to_ask_again));
        }
        let Some(evidence) = self.evidence(step) else {
            return Next::Answer(SalvageOutcome::Unneeded);
        };
        let (homes, to_mend) = (Vec::from_iter(evidence.homes()), evidence.homes_to_mend());
        match self.stage {
            Stage::Writing => return self.outcome_of_writes(&homes, SalvageOutcome::StoredRecord),
            Stage::Mending => return self.outcome_of_writes(&to_mend, self.mended_bodies()),
            _ if to_mend.is_empty() || !self.offer.is_preview => {}
            _ if self.offer.copy.bodies.is_empty() => {
                return Next::Answer(SalvageOutcome::WantsPieces(Vec::from([Piece::Copy])));
            }
            _ => {
                self.stage = Stage::Mending;
                return Next::Ask(to_mend);
            }
        }
        let bucket = || {
            let bucket = step.buckets().registry().bucket_by_id(self.offer.place.bucket);
            bucket.map(|bucket| bucket.name.clone()).unwrap_or_default()
        };
        match evidence.verdict() {
            Verdict::Known => Next::Answer(SalvageOutcome::Unneeded),
            _ if self.stage == Stage::AskingHomes => {
                self.stage = Stage::AskingOthers;
                let members = step.layout().members().iter().map(|member| member.id);
                Next::Ask(members.filter(|member| !homes.contains(member)).collect())
            }
            Verdict::Withheld => Next::Answer(SalvageOutcome::Withheld(bucket())),
            Verdict::Undecided => Next::Answer(SalvageOutcome::Undecided),
            Verdict::Returns if self.offer.is_preview => Next::Answer(SalvageOutcome::WantsRecord(bucket())),
            Verdict::Returns => {
                self.stage = Stage::Writing;
                Next::Ask(homes)
            }
        }
    }
}

#[cfg(test)]
mod tests;
