//! *A proposal continues every chosen one with a lower ballot, and rests on recent votes* (rules C1, C6, C8, V7).
//!
//! This is the condition P2 of Lamport's "Paxos Made Simple". A proposal is chosen once a majority has synced it, whether
//! or not anybody knows that. A round that drops it harms a client only if that one is told of it later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::layout::Layout;
use holdfast_core::types::bucket::Copies;
use holdfast_core::types::ids::{NodeId, RequestId};
use holdfast_core::types::paxos::Ballot;
use holdfast_core::types::place::Place;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::message::{Envelope, Message};
use holdfast_core::wire::round_message::{Proposal, RoundId, RoundRequest};

use super::confirmations::receipt_key;
use super::inclusion::{includes, register_in};
use super::requests::Served;
use super::{MemberStep, Objection, Ruling, Rulings, require};
use crate::promise::Promise;
use crate::truth::row_history::record_in;

/// A vote may be counted for this much longer in true time, in percent, because the coordinator's clock drifts.
const DRIFT_PERCENT: u64 = 1;

struct Prepared {
    at_us: u64,
    /// What the coordinator's clock showed, in Unix milliseconds.
    wall_ms: u64,
    requests: Vec<RequestId>,
}

struct Proposed {
    at_us: u64,
    layout: Arc<Layout>,
    proposal: Proposal,
    requests: Vec<RequestId>,
    is_committed: bool,
}

/// A commit that a coordinator has sent.
#[derive(Clone, Copy)]
pub struct Commit {
    pub ballot: Ballot,
    /// Whether it has records that a stand-in would take.
    pub has_records: bool,
}

#[derive(Default)]
struct KeyRounds {
    prepared: BTreeMap<Ballot, Prepared>,
    /// From the last commit on.
    proposed: BTreeMap<Ballot, Proposed>,
    /// The commits of the rounds in which each coordinator has tried to decide each request, with their times.
    commits: BTreeMap<(NodeId, RequestId), Vec<(u64, Commit)>>,
    /// The rounds of which a prepare or a commit was sent to another node.
    seen: BTreeSet<Ballot>,
    /// The coordinator, time and ballot of each commit whose prepare went to no other node, so its requests are unknown.
    lone_commits: Vec<(NodeId, u64, Ballot)>,
}

#[derive(Default)]
pub struct Proposals(BTreeMap<Place, KeyRounds>);

impl Proposals {
    /// Checks a message of a coordinator. For a new proposal, returns what the clock showed when its round began.
    pub fn check_sent(&mut self, step: &MemberStep<'_>, sent: &Envelope, verdicts: &mut Rulings) -> Option<u64> {
        let Message::Round { ask, .. } = &sent.message else {
            return None;
        };
        match &**ask {
            RoundRequest::Prepare { round, requests, .. } => {
                let rounds = self.0.entry(round.place.clone()).or_default();
                rounds.seen.insert(round.ballot);
                rounds.prepared.entry(round.ballot).or_insert_with(|| Prepared {
                    at_us: step.now_us,
                    wall_ms: sent.header.content_ms,
                    requests: requests.clone(),
                });
                None
            }
            RoundRequest::Accept(round, proposal) => self
                .0
                .get_mut(&round.place)?
                .check_accept(step, round, proposal, verdicts),
            RoundRequest::Commit(round, _) => {
                let rounds = self.0.entry(round.place.clone()).or_default();
                if rounds.seen.insert(round.ballot) {
                    rounds.lone_commits.push((step.me, step.now_us, round.ballot));
                }
                rounds.check_commit(step, round, verdicts);
                None
            }
            RoundRequest::Copy(_) => None,
        }
    }

    /// The first commit since a request arrived of a round that may have decided it. Later ones have higher ballots.
    pub fn commit_of(&self, step: &MemberStep<'_>, served: &Served) -> Option<Commit> {
        let (_, key) = served.written(step)?;
        let rounds = self.0.get(&key)?;
        let commits = rounds.commits.get(&(step.me, served.write_id()))?;
        let (first_us, commit) = commits.iter().find(|(at_us, _)| *at_us >= served.since_us)?;
        let earlier = (rounds.lone_commits.iter())
            .find(|(node, at_us, _)| *node == step.me && (served.since_us..*first_us).contains(at_us));
        Some(earlier.map_or(*commit, |&(.., ballot)| Commit {
            ballot,
            has_records: false,
        }))
    }
}

impl KeyRounds {
    fn check_accept(
        &mut self,
        step: &MemberStep<'_>,
        round: &RoundId,
        proposal: &Proposal,
        verdicts: &mut Rulings,
    ) -> Option<u64> {
        if let Some(first) = self.proposed.get(&round.ballot) {
            let what = || format!("{} makes two proposals in {round:?}", step.me);
            verdicts.push((Promise::ChosenContinued, require(first.proposal == *proposal, what)));
            return None;
        }
        let prepared = self.prepared.remove(&round.ballot)?;
        verdicts.push((Promise::VotesFresh, check_age(step, round, prepared.at_us)));
        let mut earlier = self.proposed.range(..round.ballot);
        let verdict = earlier.try_for_each(|(ballot, earlier)| earlier.check_continued(step, *ballot, round, proposal));
        verdicts.push((Promise::ChosenContinued, verdict));
        let proposed = Proposed {
            at_us: step.now_us,
            layout: step.node.layout().clone(),
            proposal: proposal.clone(),
            requests: prepared.requests,
            is_committed: false,
        };
        self.proposed.insert(round.ballot, proposed);
        Some(prepared.wall_ms)
    }

    fn check_commit(&mut self, step: &MemberStep<'_>, round: &RoundId, verdicts: &mut Rulings) {
        let Some(proposed) = self
            .proposed
            .get_mut(&round.ballot)
            .filter(|proposed| !proposed.is_committed)
        else {
            return;
        };
        proposed.is_committed = true;
        verdicts.push((Promise::VotesFresh, check_age(step, round, proposed.at_us)));
        let Proposal { copy, versions, .. } = &proposed.proposal;
        let commit = Commit {
            ballot: round.ballot,
            has_records: (!copy.record.context().is_empty() || !versions.is_empty()) && !step.disks.has_damage(),
        };
        for request in &proposed.requests {
            self.commits
                .entry((step.me, *request))
                .or_default()
                .push((step.now_us, commit));
        }
        // A lower round may still commit, but only for as long as its votes count.
        self.proposed.retain(|ballot, other| {
            *ballot >= round.ballot || !other.is_committed && step.now_us < other.at_us + 2 * step.vote_life_us
        });
    }
}

fn check_age(step: &MemberStep<'_>, round: &RoundId, asked_us: u64) -> Ruling {
    require(
        step.now_us - asked_us <= step.vote_life_us * (100 + DRIFT_PERCENT) / 100,
        || {
            format!(
                "{} counts votes for {round:?} that it asked for at {asked_us} us",
                step.me
            )
        },
    )
}

impl Proposed {
    /// Checks a later proposal. What it leaves out must be on a majority of the homes, where every round finds it.
    fn check_continued(&self, step: &MemberStep<'_>, ballot: Ballot, round: &RoundId, later: &Proposal) -> Ruling {
        let (key, copies) = (&round.place, Copies::of(round.place.bucket, round.n));
        let is_on_majority = |layout: &Layout, holds: &dyn Fn(NodeId) -> bool| {
            let old = Vec::from_iter(layout.old_homes(key.partition, copies));
            [&old[..], layout.new_homes(key.partition, copies)]
                .map(|homes| 2 * homes.iter().filter(|home| holds(**home)).count() > homes.len())
        };
        let is_stored = |holds: &dyn Fn(NodeId) -> Option<bool>| {
            let layouts = [&self.layout, step.node.layout()];
            layouts
                .iter()
                .any(|layout| is_on_majority(layout, &|home| holds(home) != Some(false)).contains(&true))
        };
        let has_versions = self.proposal.versions.iter().all(|copy| {
            let place = key.of_version(copy.record.version());
            let keeps_value = |home: NodeId| {
                let disk = step.disks.disk(home);
                let row = disk.store.get(Space::Rows, &place.row_key()).ok().flatten();
                let held = row.and_then(|row| record_in(Space::Rows, &row));
                disk.history.begun_us().is_some() && held.is_some_and(|held| held.shown().is_some())
            };
            later
                .versions
                .iter()
                .any(|own| own.record.version() == place.version && includes(&own.record, &copy.record))
                || is_stored(&|home| {
                    let disk = step.disks.disk(home);
                    // The past of a dead or retired disk is discarded, so it is as unknown as that of a replaced one. Later
                    // homes must show a value in its place, but never get a removal that was collected before (rule V10).
                    // It cannot have been collected while a surviving home still has the value.
                    if copy.record.is_tombstone()
                        && disk.history.begun_us().is_none()
                        && !step.node.layout().homes(key.partition, copies).any(keeps_value)
                    {
                        return None;
                    }
                    disk.has_synced_record(Space::Rows, &place, self.at_us, |held| includes(held, &copy.record))
                })
        });
        let has_receipts = self.proposal.receipts.iter().all(|receipt| {
            later.receipts.iter().any(|own| own.request == receipt.request)
                || is_stored(&|home| {
                    let disk = step.disks.disk(home);
                    // A forced layout may have removed the homes that stored the receipt, and their past is discarded.
                    if self.layout.era() != step.node.layout().era() && disk.history.begun_us().is_none() {
                        return None;
                    }
                    disk.has_synced(Space::Receipts, &receipt_key(key, receipt.request), self.at_us, |_| {
                        true
                    })
                })
        });
        if includes(&later.copy.record, &self.proposal.copy.record) && has_versions && has_receipts {
            return Ok(());
        }
        let is_accepted = |row: &Bytes| register_in(row).is_some_and(|register| register.accepted == ballot);
        let has_accepted = |home| {
            step.disks
                .disk(home)
                .has_synced(Space::Registers, &key.row_key(), self.at_us, is_accepted)
                == Some(true)
        };
        if !self.is_committed && is_on_majority(&self.layout, &has_accepted) != [true; 2] {
            return Ok(());
        }
        Err(Objection::Broken(format!(
            "{} proposes {later:?} in {round:?}, which does not continue the chosen {:?} of {ballot:?}",
            step.me, self.proposal
        )))
    }
}
