//! *Every missed write leaves a hint, and the hint stays until its home has synced it* (rules H1 to H4).
//!
//! A missing hint is noticed only by a read that reaches no other home, and a comparison soon makes up for it. So the
//! coordinator's messages and the stand-in's batches are judged themselves.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use holdfast_core::layout::LayoutStamp;
use holdfast_core::types::ids::{Dot, NodeId};
use holdfast_core::types::place::Place;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::format::hint::{decode_hint, decode_owed};
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, Request};

use super::inclusion::includes;
use super::proposals::Commit;
use super::requests::Served;
use super::{MemberStep, Objection, Ruling, Rulings, require, require_known};
use crate::promise::Promise;
use crate::truth::n_of_any;
use crate::truth::row_history::{BatchChange, record_in};

/// A slow home gets its hint at the latest when the write ends: at its deadline, or 5 s after the commit of a round.
const AFTER_DEADLINE_US: u64 = 6_000_000;
const DAMAGED_HINT: Objection = Objection::Declined("a damaged hint goes once the homes are equal");

/// Checks the homes that one of the `writes` of a step no longer names in a hint.
pub fn check_settled(step: &MemberStep<'_>, write: &BatchChange, writes: &[BatchChange], verdicts: &mut Rulings) {
    if write.space != Space::Hints {
        return;
    }
    let Ok(before) = &write.before else {
        return verdicts.push((Promise::HintsKept, Err(DAMAGED_HINT)));
    };
    let (Some(Ok(hint)), Some((place, _))) = (before.as_ref().map(decode_hint), Place::parse(&write.key)) else {
        return;
    };
    let owed = (write.after.as_ref()).and_then(|row| decode_owed(row).ok());
    let owed = owed.unwrap_or_default();
    let has_all = |row: &Bytes| record_in(Space::Rows, row).is_some_and(|held| includes(&held, &hint.record));
    let has_hint = |home: NodeId| {
        let disk = step.disks.disk(home);
        if home == step.me {
            // Batches are synced in order, so the member's own row is durable before this one is.
            let rows = disk.values_since(Space::Rows, &write.key, step.now_us);
            return Some(rows.flatten().flatten().any(|row| has_all(&row)));
        }
        disk.has_ever_synced(Space::Rows, &write.key, has_all)
    };
    let check = |home: NodeId| {
        require_known(has_hint(home), || {
            format!(
                "{} no longer owes {home} {:?} of {:?}, which that has never synced",
                step.me, hint.record, place.key
            )
        })
    };
    let removes_damaged_body = |other: &BatchChange| {
        other.space == Space::HintBodies && other.key.starts_with(&write.key) && other.before.is_err()
    };
    for home in hint.owed.iter().filter(|home| !owed.contains(home)) {
        let verdict = check(*home).or_else(|finding| {
            if write.after.is_none() && writes.iter().any(removes_damaged_body) {
                return Err(DAMAGED_HINT);
            }
            // The hint for a former home goes to all present ones (rule H2).
            let copies =
                n_of_any(&step.node.registry(), place.bucket).ok_or(Objection::Declined("the bucket is not known"))?;
            let homes = Vec::from_iter(step.node.layout().homes(place.partition, copies));
            if homes.contains(home) {
                return Err(finding);
            }
            homes
                .into_iter()
                .filter(|home| !owed.contains(home))
                .try_for_each(check)
        });
        verdicts.push((Promise::HintsKept, verdict));
    }
}

/// A home that had not confirmed a write when that was acknowledged.
struct Missed {
    place: Place,
    dot: Dot,
    home: NodeId,
    since_us: u64,
    stamp: LayoutStamp,
    /// The members that may stand in.
    others: Vec<NodeId>,
}

/// The writes that one process has acknowledged without all homes, and the hints that it has tried to leave.
#[derive(Default)]
pub struct MissedWrites {
    /// By the time at which the hint is due.
    due: BTreeMap<u64, Vec<Missed>>,
    /// When the process last gave a stand-in, or itself, a record of a key for a home.
    hinted_us: BTreeMap<(Place, NodeId), u64>,
    /// When it last took each member for down.
    down_us: BTreeMap<NodeId, u64>,
}

impl MissedWrites {
    pub fn note_sent(&mut self, step: &MemberStep<'_>, message: &Message) {
        if let Message::Write(write) = message {
            self.note_hint(step, &write.place, &write.stands_for);
        }
    }

    pub fn note_write(&mut self, step: &MemberStep<'_>, write: &BatchChange) {
        if let (Space::Hints, Some(row)) = (write.space, &write.after)
            && let (Some((place, _)), Ok(owed)) = (Place::parse(&write.key), decode_owed(row))
        {
            self.note_hint(step, &place, &owed);
        }
    }

    fn note_hint(&mut self, step: &MemberStep<'_>, place: &Place, homes: &[NodeId]) {
        self.hinted_us
            .extend(homes.iter().map(|home| ((place.of_key(), *home), step.now_us)));
    }

    pub fn note_answer(&mut self, step: &MemberStep<'_>, served: &Served, answer: &Answer, commit: Option<Commit>) {
        let (Some((settings, key)), Answer::Put(outcome)) = (served.written(step), answer) else {
            return;
        };
        let has_record = !served.needs_round() || commit.is_some_and(|commit| commit.has_records);
        // Only homes take the writes of an import (rule M4).
        let is_by_import = matches!(&served.request.what, Request::Put(put) if put.is_by_import());
        if !settings.sloppy || settings.strict || !has_record || is_by_import {
            return;
        }
        let (layout, homes) = (step.node.layout(), BTreeSet::from_iter(&outcome.preference_list));
        let others = Vec::from_iter(
            layout
                .serving()
                .map(|member| member.id)
                .filter(|node| !homes.contains(node)),
        );
        for home in homes
            .into_iter()
            .filter(|home| !outcome.written.contains(home) && !others.is_empty())
        {
            let wait_us = if outcome.down.contains(home) {
                0
            } else {
                u64::from(served.request.deadline_ms) * 1_000 + AFTER_DEADLINE_US
            };
            self.due.entry(step.now_us + wait_us).or_default().push(Missed {
                place: key.of_version(outcome.version),
                dot: outcome.dot,
                home: *home,
                since_us: served.since_us,
                stamp: layout.stamp(),
                others: others.clone(),
            });
        }
    }

    pub fn check_due(&mut self, step: &MemberStep<'_>, verdicts: &mut Rulings) {
        for member in step.node.layout().members() {
            if !step.node.is_up(member.id) {
                self.down_us.insert(member.id, step.now_us);
            }
        }
        while let Some(due) = self.due.first_entry().filter(|due| *due.key() <= step.now_us) {
            for missed in due.remove() {
                verdicts.push((Promise::HintsLeft, self.check(step, &missed)));
            }
        }
    }

    fn check(&self, step: &MemberStep<'_>, missed: &Missed) -> Ruling {
        let Missed {
            place,
            dot,
            home,
            since_us,
            ..
        } = missed;
        let disk = step.disks.disk(*home);
        // An amendment leaves no dot in the record, but it changes the register.
        let is_held = disk.has_synced_record(Space::Rows, place, *since_us, |held| held.context().covers(*dot));
        let is_committed = || {
            let key = place.of_key().row_key();
            disk.values_since(Space::Registers, &key, *since_us).count() > 1
        };
        if self.hinted_us.get(&(place.of_key(), *home)) >= Some(since_us) || is_held == Some(true) || is_committed() {
            return Ok(());
        }
        let was_up = |node: &NodeId| self.down_us.get(node) < Some(since_us);
        if missed.stamp != step.node.layout().stamp() || step.runs_since_us > *since_us {
            return Err(Objection::Declined("the coordinator was paused, or has another layout"));
        }
        if missed.others.contains(&step.me) || !missed.others.iter().any(was_up) {
            return Err(Objection::Declined("no other member was up to stand in"));
        }
        is_held.ok_or(super::UNKNOWN_PAST)?;
        require(false, || {
            format!(
                "{} has acknowledged {dot:?} of {:?}, and leaves no hint for {home}",
                step.me, place.key
            )
        })
    }
}
