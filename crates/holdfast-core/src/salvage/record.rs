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
//! **Weak**: a deletion is missed if all members that erased its tombstone have left since, or ran a release before 0.5.0
//! without being homes in the old disk's layout. So the operator sees a preview first.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::layout::{Layout, MemberRole};
use crate::replica::old_records::may_return_to;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::{About, Step};
use crate::salvage::inquiry::{Next, Task};
use crate::types::bucket::BucketSettings;
use crate::types::ids::NodeId;
use crate::types::quorum::majority;
use crate::types::record::{Record, Sibling};
use crate::wire::message::{Message, OpId, ReadResult, Refusal, repair_write};
use crate::wire::request::{RECALL_READ, WantedBodies};
use crate::wire::salvage::{Recollection, RecordOffer, SalvageOutcome};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Asks the key's homes for their records. They usually have the old record, so other members are rarely asked.
    AskingHomes,
    /// Asks all other members, because any may hold a hint, or may have been a home when a tombstone was erased.
    AskingOthers,
    Writing,
}

pub(super) struct RecordTask {
    offer: RecordOffer,
    stage: Stage,
    /// When the first member was queried, in Unix milliseconds. The record's write expires from then on (rule G2).
    asked_ms: u64,
    answers: BTreeMap<NodeId, Recollection>,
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
            self.is_member(*home) && self.answers.get(home).is_some_and(|answer| answer.born_ms <= in_use_ms)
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
        if Self::is_destructive(&present, &merged)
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
            written: BTreeSet::new(),
            refusal: None,
        }
    }

    /// Whether a salvaged record has data, but its bucket's creation or start of versioning was lost too.
    fn lacks_bucket(&self, step: &ReplicaStep<'_>) -> bool {
        let (registry, record) = (step.buckets().registry(), &self.offer.copy.record);
        let is_lacking = match registry.bucket_by_id(self.offer.place.bucket) {
            Some(bucket) if !may_return_to(bucket) => false,
            Some(bucket) => !record.version().is_null() && !bucket.settings.versioning.has_versions(),
            None => !registry.is_past(self.offer.place.bucket),
        };
        is_lacking && record.shown().is_some()
    }

    /// Gathers the facts for the verdict on an old record. `None` if the record's bucket accepts no salvaged records.
    fn evidence<'a, 's: 'a>(&'a self, step: &ReplicaStep<'s>) -> Option<Evidence<'a>> {
        let bucket = step.buckets().registry().bucket_by_id(self.offer.place.bucket);
        Some(Evidence {
            offer: &self.offer,
            settings: bucket.filter(|bucket| may_return_to(bucket))?.settings,
            layout: step.layout(),
            answers: &self.answers,
        })
    }
}

/// Interprets a member's reply about a salvaged key. A release before 0.5.0 answers as to any read, so its disk counts
/// as old as the cluster, and as having logged no erasures.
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

impl Task for RecordTask {
    fn begin(&mut self, step: &ReplicaStep<'_>) -> Next {
        if self.stage != Stage::Writing {
            (self.stage, self.asked_ms, self.answers) = (Stage::AskingHomes, step.now().wall_ms, BTreeMap::new());
        }
        if self.lacks_bucket(step) {
            return Next::Answer(SalvageOutcome::LacksBucket);
        }
        let Some(evidence) = self.evidence(step) else {
            return Next::Answer(SalvageOutcome::Unneeded);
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
        if self.stage == Stage::Writing {
            let write = repair_write(op, place, copy.record.clone(), copy.bodies.clone());
            return step.send(member, Message::Write(write), About::as_of(self.asked_ms));
        }
        let read = Message::Read {
            op,
            place,
            known: None,
            bodies: WantedBodies::None,
            to_merge: true,
            versions: None,
        };
        let about = About {
            request: RECALL_READ,
            ..About::default()
        };
        step.send(member, read, about);
    }

    fn take_reply(&mut self, from: NodeId, reply: Message) -> bool {
        let result = match reply {
            Message::ReadReply { result, .. } => {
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

    fn conclude(&mut self, step: &ReplicaStep<'_>) -> Next {
        let Some(evidence) = self.evidence(step) else {
            return Next::Answer(SalvageOutcome::Unneeded);
        };
        let homes = Vec::from_iter(evidence.homes());
        if self.stage == Stage::Writing {
            return Next::Answer(match self.refusal {
                _ if homes.iter().all(|home| self.written.contains(home)) => SalvageOutcome::StoredRecord,
                Some(refusal) => SalvageOutcome::Refused(refusal),
                None => SalvageOutcome::Undecided,
            });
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
