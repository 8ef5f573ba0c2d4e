//! *A new dot follows its coordinator's clock, lies below the bound on disk, and has a go-ahead* (rules D1, D7, V3).
//!
//! A sibling is judged where it first appears: on its coordinator's disk, or in the proposal of its round. It has the
//! header `holdfast-date` exactly if its tick is more than 10 s ahead of that clock, and then with the clock's time.

use std::collections::BTreeSet;

use bytes::Bytes;
use holdfast_core::types::content::{DATE_HEADER, SiblingKind};
use holdfast_core::types::ids::SYSTEM_BUCKET;
use holdfast_core::types::ids::{Dot, RequestId};
use holdfast_core::types::paxos::ROUND_ACTOR;
use holdfast_core::types::place::Place;
use holdfast_core::types::record::Sibling;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::format::rows::decode;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::round_message::{Proposal, RoundRequest};

use super::requests::{ArrivedRequests, Permit};
use super::{MemberStep, Objection, Ruling, Rulings, UNKNOWN_PAST, require, require_known};
use crate::promise::Promise;
use crate::truth::row_history::{BatchChange, TICK_BOUND_KEY, record_in};

const DATE_AHEAD_MAX_MS: u64 = 10_000;
/// The forwarding node tries the next home this long after a go-ahead.
pub const GO_AHEAD_US: u64 = 2_000_000;
const CORRECTED: Objection = Objection::Declined("the step has corrected its clock");

/// The dots that have been judged, each with its write.
#[derive(Default)]
pub struct IssuedDots(BTreeSet<(Dot, RequestId)>);

impl IssuedDots {
    pub fn check_write(
        &mut self,
        step: &MemberStep<'_>,
        requests: &ArrivedRequests,
        wall_ms: Option<u64>,
        write: &BatchChange,
        verdicts: &mut Rulings,
    ) {
        let Some(row) = &write.after else { return };
        if write.space == Space::Proposals {
            // An only home sends its proposals to nobody, and a later round may continue them.
            if let Ok(proposal) = decode::<Proposal>("row of a round", row) {
                self.0
                    .extend(round_siblings(&proposal).map(|own| (own.dot, own.request)));
            }
        }
        if !matches!(write.space, Space::Rows | Space::Hints) {
            return;
        }
        let Some(((place, _), record)) = Place::parse(&write.key).zip(record_in(write.space, row)) else {
            return;
        };
        for sibling in record
            .siblings()
            .iter()
            .filter(|own| own.dot.actor == step.node.actor())
        {
            if self.0.insert((sibling.dot, sibling.request))
                && let Some(permit) = requests.permit(sibling.request)
            {
                let dated = wall_ms
                    .ok_or(CORRECTED)
                    .and_then(|wall_ms| check_date(sibling, wall_ms));
                verdicts.push((Promise::DatesRight, dated));
                verdicts.push((Promise::TicksBounded, check_bound(step, sibling.dot)));
                if !permit.is_direct {
                    verdicts.push((Promise::GoAheadsKept, check_go_ahead(step, sibling, permit)));
                }
                if !place.version.is_null() {
                    verdicts.push((Promise::RanksKept, check_rank(step, write.space, &place, sibling.dot)));
                }
            }
        }
    }

    /// Checks the new siblings of a proposal. Its round reads the clock when it prepares, and again when it proposes.
    pub fn check_proposal(
        &mut self,
        requests: &ArrivedRequests,
        accept: &Message,
        walls_ms: [Option<u64>; 2],
        verdicts: &mut Rulings,
    ) {
        let Message::Round { ask, .. } = accept else { return };
        let RoundRequest::Accept(round, proposal) = &**ask else {
            return;
        };
        for sibling in round_siblings(proposal) {
            if self.0.insert((sibling.dot, sibling.request))
                && requests.permit(sibling.request).is_some()
                && round.place.bucket != SYSTEM_BUCKET
            {
                let verdict = match walls_ms {
                    [Some(prepared_ms), Some(wall_ms)] => {
                        check_date(sibling, prepared_ms).or_else(|_| check_dated_later(sibling, prepared_ms, wall_ms))
                    }
                    _ => Err(CORRECTED),
                };
                verdicts.push((Promise::DatesRight, verdict));
            }
        }
    }
}

fn round_siblings(proposal: &Proposal) -> impl Iterator<Item = &Sibling> {
    let copies = proposal.versions.iter().chain([&proposal.copy]);
    copies
        .flat_map(|copy| copy.record.siblings())
        .filter(|own| own.dot.actor == ROUND_ACTOR)
}

fn check_date(sibling: &Sibling, wall_ms: u64) -> Ruling {
    check_dated_later(sibling, wall_ms, wall_ms)
}

/// Checks a sibling that took its tick at one reading of the clock, and its date at another.
fn check_dated_later(sibling: &Sibling, ticked_ms: u64, wall_ms: u64) -> Ruling {
    let (tick_ms, content) = (sibling.dot.tick.millis(), &sibling.content);
    let is_dated = tick_ms > wall_ms + DATE_AHEAD_MAX_MS && content.kind != SiblingKind::Deleted;
    let due = is_dated.then(|| wall_ms.to_string());
    require(
        tick_ms >= ticked_ms.min(wall_ms) && content.header(DATE_HEADER) == due.as_deref(),
        || format!("{sibling:?} is written at {wall_ms} by its coordinator's clock, and its date must be {due:?}"),
    )
}

fn check_bound(step: &MemberStep<'_>, dot: Dot) -> Ruling {
    let is_above = |row: &Bytes| {
        row.last_chunk()
            .is_some_and(|bound| u64::from_be_bytes(*bound) > dot.tick.max(dot.life).0)
    };
    require_known(
        step.disk()
            .has_synced(Space::Meta, TICK_BOUND_KEY, step.now_us, is_above),
        || format!("{} issues {dot:?} before it has synced a higher bound", step.me),
    )
}

/// The go-ahead of a completion does not expire, because a closed upload stays closed.
fn check_go_ahead(step: &MemberStep<'_>, sibling: &Sibling, permit: Permit) -> Ruling {
    let is_in_time = permit.is_completion || step.now_us < permit.asked_us + GO_AHEAD_US;
    require(sibling.dot.tick <= permit.up_to && is_in_time, || {
        format!(
            "{} issues {:?} for the forwarded {}, but has only {permit:?}",
            step.me, sibling.dot, sibling.request
        )
    })
}

fn check_rank(step: &MemberStep<'_>, space: Space, place: &Place, dot: Dot) -> Ruling {
    let disk = step.disk();
    let mut held = disk.steady_versions(space, place, step.now_us).ok_or(UNKNOWN_PAST)?;
    let null = disk
        .value_at(space, &place.of_key().row_key(), step.now_us)
        .map_err(|_| UNKNOWN_PAST)?;
    held.extend(null.and_then(|row| record_in(space, &row)));
    let highest = held.iter().map(|record| record.context().highest_dot().tick).max();
    require(Some(dot.tick) > highest, || {
        format!(
            "{} issues {dot:?} for {place:?}, although it holds the tick {highest:?}",
            step.me
        )
    })
}
