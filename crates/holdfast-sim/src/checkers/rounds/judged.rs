//! *A round decides only by versions that a majority will have when it answers* (rules C3, V7).
//!
//! A version that only one home has may be missed by the next get, which then contradicts the round's answer. So the
//! proposal must hold each record that the decision depends on, unless all homes that promised had it. The checker
//! takes those records from the disks at the moment of each promise.
//!
//! **Weak**: a round is skipped if the world cannot tell which promises it has counted, and a condition is skipped if
//! its round decides several writes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use holdfast_core::layout::Layout;
use holdfast_core::types::bucket::Copies;
use holdfast_core::types::ids::{RequestId, VersionId};
use holdfast_core::types::paxos::Receipt;
use holdfast_core::types::record::Record;
use holdfast_core::wire::format::record::decode_row;
use holdfast_core::wire::message::OpId;
use holdfast_core::wire::round_message::{Proposal, RoundId};

use crate::judgements::Judgement;
use crate::judgements::Unjudged::{Declined, NoCase};
use crate::observation::{RoundKey, VersionRows};
use crate::truth::versions::{Action, Expected, KeyHistory, VersionWrite};

type Versions = BTreeMap<VersionId, Record>;

#[derive(Default, Debug)]
struct Prepared {
    requests: Vec<RequestId>,
    /// The rows of the key's versions on each member's disk when it answered the round's Paxos prepare.
    held: BTreeMap<usize, VersionRows>,
    /// The members whose promises have reached the coordinator.
    heard: BTreeSet<usize>,
}

/// The rounds that have not proposed yet.
#[derive(Default, Debug)]
pub struct Promises {
    rounds: BTreeMap<RoundKey, Prepared>,
    /// The round that each prepare belongs to, by coordinator and operation.
    preparing: BTreeMap<(usize, OpId), RoundKey>,
    /// The requests whose receipts some proposal has held. Later rounds only repeat their outcomes.
    decided: BTreeSet<RequestId>,
}

impl Promises {
    pub fn note_prepare(&mut self, coordinator: usize, op: OpId, round: &RoundId, requests: &[RequestId]) {
        let key = (round.place.row_key(), round.ballot);
        self.rounds.entry(key.clone()).or_default().requests = requests.to_vec();
        self.preparing.insert((coordinator, op), key);
    }

    /// If a home answers a resent prepare with other rows, it is not known which answer counts.
    pub fn note_promise(&mut self, member: usize, round: RoundKey, rows: VersionRows) {
        let held = self.rounds.entry(round).or_default().held.entry(member);
        held.or_insert_with(|| rows.clone())
            .take_if(|first| Some(&*first) != rows.as_ref());
    }

    pub fn note_arrival(&mut self, home: usize, coordinator: usize, op: OpId) {
        let key = self.preparing.get(&(coordinator, op));
        if let Some(round) = key.and_then(|key| self.rounds.get_mut(key)) {
            round.heard.insert(home);
        }
    }

    /// Checks a proposal that a coordinator sends while it has this layout.
    pub fn check_proposal(
        &mut self,
        (coordinator, layout): (usize, &Layout),
        (round, proposal): (&RoundId, &Proposal),
        history: &KeyHistory,
    ) -> Judgement {
        let is_new = |receipt: &&Receipt| self.decided.insert(receipt.request);
        let new = Vec::from_iter(proposal.receipts.iter().filter(is_new));
        let prepared = self
            .rounds
            .remove(&(round.place.row_key(), round.ballot))
            .ok_or(NoCase)?;
        if layout.is_joint() {
            return Err(Declined("the layout is joint"));
        }
        let homes = layout.new_homes(round.place.partition, Copies::of(round.place.bucket, round.n));
        let held = prepared
            .majority(coordinator, homes.len())
            .ok_or(Declined("it is not known which promises the round has counted"))?;
        let mut merged = Versions::new();
        for (version, record) in held.iter().flatten() {
            merged.entry(*version).or_default().merge(record);
        }
        let write_of = |request: &RequestId| {
            history
                .0
                .iter()
                .rfind(|write| write.is_round && write.request == *request)
        };
        let receipt_of = |request: &RequestId| new.iter().find(|receipt| receipt.request == *request);
        let mut judged = Vec::new();
        for request in prepared.requests.iter().filter(|request| receipt_of(request).is_some()) {
            let names_version =
                |write: &&VersionWrite| matches!(write.action, Action::Remove { .. } | Action::Amend(_));
            judged.extend(write_of(request).filter(names_version).and_then(|write| write.version));
        }
        // A completion asks for a second receipt, whose id is that of no request.
        let (first, others) = prepared.requests.split_first().ok_or(NoCase)?;
        let is_alone = others.len() <= usize::from(others.iter().all(|other| write_of(other).is_none()));
        if let Some(write) = write_of(first)
            && is_alone
            && let Some(receipt) = receipt_of(others.first().unwrap_or(first))
        {
            judged.extend(judged_by_condition(write, receipt, proposal, &held, &merged));
        }
        if judged.is_empty() {
            return Err(if is_alone {
                NoCase
            } else {
                Declined("the round decides several writes")
            });
        }
        let is_carried = |record: &Record| {
            let mut copies = proposal.versions.iter();
            copies.any(|copy| copy.record.version() == record.version() && !copy.record.clone().merge(record))
        };
        let mut records = judged.iter().filter_map(|version| merged.get(version));
        let is_stale = |record: &Record| held.iter().any(|own| own.get(&record.version()) != Some(record));
        let version = records
            .find(|record| is_stale(record) && !is_carried(record))
            .map(Record::version);
        Ok(version.map(|version| {
            format!(
                "the round {:?} of {:?} decides by version {version}, but does not carry it to the homes that lack it",
                round.ballot, round.place.key
            )
        }))
    }
}

impl Prepared {
    /// The versions on each home that the round has counted. `None` if more than a majority may have been counted.
    fn majority(&self, coordinator: usize, homes_count: usize) -> Option<Vec<Versions>> {
        let own = self.held.contains_key(&coordinator).then_some(&coordinator);
        let counted = BTreeSet::from_iter(self.heard.iter().chain(own));
        let decode = |row: &Bytes| decode_row(row).ok().map(|(_, record)| (record.version(), record));
        let versions = |member: &&usize| self.held.get(member)?.as_ref()?.iter().map(decode).collect();
        (counted.len() == homes_count / 2 + 1).then(|| counted.iter().map(versions).collect())?
    }
}

/// The key's current version before this write, and the versions that some home showed above it.
fn judged_by_condition(
    write: &VersionWrite,
    receipt: &Receipt,
    proposal: &Proposal,
    held: &[Versions],
    merged: &Versions,
) -> Vec<VersionId> {
    let is_conditional = match write.action {
        Action::Store(..) => write.settings.versioning.has_versions() && write.expected != Expected::Anything,
        Action::Hide(_) => true,
        _ => false,
    };
    // A write that has replaced the null version has left no trace of that version's rank.
    if !is_conditional || receipt.outcome.is_ok() && receipt.version.is_none() {
        return Vec::new();
    }
    let mut before = merged.clone();
    for copy in proposal.versions.iter().chain([&proposal.copy]) {
        before.entry(copy.record.version()).or_default().merge(&copy.record);
    }
    before.retain(|version, _| Some(*version) != receipt.version);
    let current = before.values().filter_map(Record::rank).max();
    let shown = held.iter().flat_map(Versions::values).filter_map(Record::rank);
    let judged = shown.filter(|rank| Some(*rank) >= current);
    judged.map(|rank| rank.version).collect()
}
