//! Decides whether a record of an old disk returns, and writes it to the key's homes (rule R6).
//!
//! The cluster lacks a record either because the write was lost with its disks, or because the key was deleted and its
//! tombstone collected (rule G3). A record returns only if all of this holds:
//!
//! 1. It is newer than all that the members hold of its key.
//! 2. The key has no sound home: it has lost as many homes as acknowledge a write.
//! 3. The members hold something of the key, or none can have erased its tombstone since the old disk was in use.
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
use crate::types::record::Record;
use crate::wire::message::{Message, OpId, ReadResult, Refusal, repair_write};
use crate::wire::request::{RECALL_READ, WantedBodies};
use crate::wire::salvage::{Recollection, RecordOffer, SalvageOutcome};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The homes have most records, so the other members are asked only about the rest.
    AskingHomes,
    /// Any member may hold a hint, or may have been a home when a tombstone was erased.
    AskingOthers,
    Writing,
}

pub(super) struct RecordTask {
    offer: RecordOffer,
    stage: Stage,
    /// When the first question was sent, in Unix milliseconds. The write expires as if it had been read then (rule G2).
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

/// What the members have answered about the key of an old record.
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

    fn is_newer_than(&self, present: &Record) -> bool {
        let old = &self.offer.copy.record;
        let is_superseded = if old.version().is_null() {
            old.newest().map(|sibling| sibling.dot) < present.newest().map(|sibling| sibling.dot)
        } else {
            present.is_tombstone()
        };
        let mut merged = present.clone();
        merged.merge(old);
        !is_superseded && merged.siblings() != present.siblings()
    }

    fn is_member(&self, node: NodeId) -> bool {
        self.layout.role(node).is_some_and(|role| role != MemberRole::Gone)
    }

    /// The homes to which the record is written.
    fn homes(&self) -> impl Iterator<Item = NodeId> {
        let homes = self.layout.homes(self.offer.place.partition, self.settings.copies());
        homes.filter(|home| self.is_member(*home))
    }

    /// A time before which the record's tombstone cannot have been erased, in Unix milliseconds. While the old disk was a
    /// member, the erasure would have needed it to hold the tombstone (rules G1, G3). Only contacts with present members
    /// count, because removed disks may have been started together since.
    fn held_until_ms(&self) -> u64 {
        let contacts = self
            .offer
            .disk
            .contacts
            .iter()
            .filter(|(node, _)| self.is_member(*node));
        let written_ms = self
            .offer
            .copy
            .record
            .newest()
            .map_or(0, |sibling| sibling.dot.tick.millis());
        contacts.map(|(_, contact_ms)| *contact_ms).fold(written_ms, u64::max)
    }

    fn verdict(&self) -> Verdict {
        let (present, former) = (self.present_record(), &self.offer.disk.layout);
        if !self.is_newer_than(&present) {
            return Verdict::Known;
        }
        let (former_homes, held_until_ms) = (
            former.old_list(self.offer.place.partition, self.settings.copies()),
            self.held_until_ms(),
        );
        let survivor = |home: &NodeId| {
            let answer = self.answers.get(home).filter(|_| self.is_member(*home));
            answer.filter(|answer| answer.born_ms <= held_until_ms)
        };
        let lacking = former_homes
            .iter()
            .filter(|home| survivor(home).is_none() || self.offer.owed.contains(home));
        // A round is chosen by a majority, however high W is.
        let acknowledging =
            usize::from(former.settled_settings(self.settings).w).clamp(1, majority(former_homes.len()));
        let unlogged = former_homes
            .iter()
            .filter_map(survivor)
            .map(|answer| answer.unlogged_until_ms);
        let logged = self.answers.values().map(|answer| answer.erased_ms);
        let erased_ms = logged.chain(unlogged).fold(self.offer.erased_ms, u64::max);
        let mut witnesses = self
            .homes()
            .chain(former_homes.iter().copied().filter(|home| self.is_member(*home)));
        if lacking.count() < acknowledging || present.newest().is_none() && erased_ms >= held_until_ms.max(1) {
            Verdict::Withheld
        } else if witnesses.all(|home| self.answers.contains_key(&home)) {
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

    /// `None`: the record's bucket takes no old records.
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

/// A member of a release before 0.5.0 answers as to any read. It may be as old as the cluster, and has logged nothing.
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
