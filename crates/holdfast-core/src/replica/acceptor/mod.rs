//! This node as an acceptor of Paxos: its state for each key, the proposals that it has accepted, and
//! which keys have an unfinished round.
//!
//! **Invariant**: a key has a row in [`Space::Proposals`] whenever its record here may lack a value
//! that this home has helped to choose. The row is empty if the proposal itself is lost.
//!
//! **Weak**: acceptor states are never collected (rule C7). Damage that hides even the keys of proposals
//! at a start keeps strict reads from waiting for them.

mod promises;
mod receipts;
mod rejoin;
mod vote;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::layout::LayoutStamp;
use crate::replica::acceptor::promises::OpenPromises;
use crate::replica::acceptor::receipts::ReceiptExpiry;
use crate::replica::buckets::Buckets;
use crate::replica::disk::Disk;
use crate::replica::rows::Rows;
use crate::replica::scan_skipping_corruption::{END, ScannedRow, scan_skipping_corruption};
use crate::replica::step::Step;
use crate::types::ids::{BucketId, SYSTEM_BUCKET, Tick};
use crate::types::invariant::invariant;
use crate::types::paxos::{AcceptorState, Ballot, round_tick};
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::record::Record;
use crate::types::scrub::RegisterDamage;
use crate::types::storage::{Batch, ReadError, Space, Storage};
use crate::wire::format::field::Field;
use crate::wire::format::rows::{decode, encode};
use crate::wire::load::Load;
use crate::wire::message::OpId;
use crate::wire::round_message::{AcceptorCopy, Proposal};

/// A home finishes a round itself once it has stayed unfinished for this long, in milliseconds (rule C3).
const FINISH_AFTER_MS: u64 = 10_000;

/// The most overdue rounds that a home begins to finish at once.
const FINISHED_AT_ONCE: usize = 256;

/// The time between two scrubs of the small acceptor states: undetected corruption plus a lost disk costs two copies.
const SCRUB_EVERY_MS: u64 = 24 * 3_600_000;

/// The scrub's pause grows by a day for each this many acceptor states, up to the interval of the disk's scrub.
const SCRUBBED_PER_DAY: u64 = 100_000;

/// The number of acceptor states that the scrub reads per second.
const SCRUBBED_AT_ONCE: usize = 2_000;

/// What a node keeps in memory of its acceptor states.
#[derive(Default)]
pub(crate) struct AcceptorIndex {
    unfinished: BTreeMap<Place, Unfinished>,
    promises: OpenPromises,
    /// When to check for overdue rounds, in monotonic microseconds.
    check_us: u64,
    /// When the scrub of acceptor states resumes, and at which key.
    scrub: Option<(u64, Vec<u8>)>,
    /// The number of acceptor states that the running scrub has read in its earlier steps.
    scrubbed: u64,
    /// Keys whose damaged acceptor state is being replaced, with the operation that may do so.
    rejoining: BTreeMap<Place, OpId>,
    /// Keys whose acceptor state is known to be damaged, with the result of the last failed repair and its layout.
    damaged: BTreeMap<Place, Option<(LayoutStamp, RegisterDamage)>>,
    /// When failed repairs of acceptor states are retried, in monotonic microseconds. Gossip wakes the node for that.
    retry_us: u64,
    receipt_expiry: ReceiptExpiry,
}

#[derive(Default)]
struct Unfinished {
    /// The key's accepted and committed ballots. If they are unknown, readers wait until this entry is removed.
    ballots: Option<(Ballot, Ballot)>,
    due_us: u64,
    /// The key's round became unfinished after this process started, and has never been overdue.
    is_recent: bool,
}

/// An unfinished round that a read of a strict bucket waits for (rule C5).
pub(crate) struct AwaitedRound {
    pub(crate) place: Place,
    ballot: Option<Ballot>,
}

impl AcceptorIndex {
    pub(super) fn read(storage: &dyn Storage) -> Result<Self, ReadError> {
        let mut index = Self::default();
        scan_skipping_corruption(storage, Space::Proposals, &[], &END, &mut |key, _| {
            index
                .unfinished
                .extend(Place::parse(key).map(|(place, _)| (place, Unfinished::default())));
            true
        })?;
        Ok(index)
    }

    pub(crate) fn unfinished_count(&self) -> usize {
        self.unfinished.len()
    }

    /// The worst damage of any acceptor state. A repair that failed in an earlier layout counts as still under way.
    pub(crate) fn worst_damage(&self, layout: LayoutStamp) -> Option<RegisterDamage> {
        let each = self.damaged.values().map(|failure| match failure {
            Some((stamp, damage)) if *stamp == layout => *damage,
            _ => RegisterDamage::Repairing,
        });
        each.max()
    }

    pub(crate) fn has_unfinished_in(&self, bucket: BucketId) -> bool {
        self.unfinished.keys().any(|place| place.bucket == bucket)
    }

    pub(crate) fn next_us(&self) -> Option<u64> {
        let check_us = (!self.unfinished.is_empty()).then_some(self.check_us);
        check_us
            .into_iter()
            .chain(self.scrub.as_ref().map(|(due_us, _)| *due_us))
            .chain(self.receipt_expiry.next_us())
            .min()
    }
}

/// Votes in rounds, and restores lost votes from other homes.
pub(crate) struct Acceptor<'a> {
    pub(super) rows: Rows<'a>,
    state: &'a mut AcceptorIndex,
}

impl<'a> Acceptor<'a> {
    pub(super) const fn new(rows: Rows<'a>, state: &'a mut AcceptorIndex) -> Self {
        Self { rows, state }
    }

    const fn disk(&self) -> &Disk<'a> {
        &self.rows.garbage.layouts.disk
    }

    const fn disk_mut(&mut self) -> &mut Disk<'a> {
        &mut self.rows.garbage.layouts.disk
    }

    const fn buckets(&self) -> &Buckets<'a> {
        &self.rows.garbage.layouts.disk.fingerprints.chunks.buckets
    }
}

impl Acceptor<'_> {
    fn read_decoded<T: Field>(&self, space: Space, key: &[u8]) -> Result<Option<T>, ReadError> {
        let row = self.io().storage.get(space, key)?;
        row.map(|row| decode("row of a round", &row).map_err(|_| ReadError::Corrupt))
            .transpose()
    }

    pub(crate) fn read_state(&self, place: &Place) -> Result<AcceptorState, ReadError> {
        Ok(self
            .read_decoded(Space::Registers, &place.row_key())?
            .unwrap_or_default())
    }

    fn read_state_copy(&self, place: &Place) -> Result<AcceptorCopy, ReadError> {
        let state = self.read_state(place)?;
        let unfinished = if state.is_unfinished() {
            Some(
                self.read_decoded(Space::Proposals, &place.row_key())?
                    .ok_or(ReadError::Corrupt)?,
            )
        } else {
            None
        };
        Ok(AcceptorCopy { state, unfinished })
    }

    /// Adds an acceptor state to a batch.
    fn put_state(&mut self, place: &Place, state: &AcceptorState, batch: &mut Batch) {
        invariant!(
            self,
            state.committed <= state.accepted && state.accepted <= state.promised,
            "rule C1: a home has promised what it accepts, and accepted what it commits"
        );
        // Cancel any copying of this key's state from other homes, because that copy would lack this vote.
        self.state.rejoining.remove(place);
        self.state.damaged.remove(place);
        batch.put(Space::Registers, place.row_key(), encode(state, 128));
    }

    /// Adds an accepted proposal to a batch, and tracks the key's round as unfinished.
    fn put_proposal(&mut self, place: &Place, state: &AcceptorState, proposal: &Proposal, batch: &mut Batch) {
        batch.put(Space::Proposals, place.row_key(), encode(proposal, 512));
        self.note_unfinished(place, Some((state.accepted, state.committed)));
    }

    /// Stores an empty Paxos proposal for a key, which marks that this home may lack the key's last decided value.
    fn put_lost_proposal(&mut self, place: &Place, batch: &mut Batch) {
        batch.put(Space::Proposals, place.row_key(), Bytes::new());
        self.note_unfinished(place, None);
    }

    pub(super) fn drop_proposal(&mut self, place: &Place, batch: &mut Batch) {
        batch.remove(Space::Proposals, place.row_key());
        self.state.unfinished.remove(place);
    }

    fn note_unfinished(&mut self, place: &Place, ballots: Option<(Ballot, Ballot)>) {
        let due_us = self.now().after_ms(FINISH_AFTER_MS);
        let is_recent = self.state.unfinished.get(place).is_none_or(|round| round.is_recent);
        let round = Unfinished {
            ballots,
            due_us,
            is_recent,
        };
        self.state.unfinished.insert(place.clone(), round);
    }

    /// Updates whether a key's round is unfinished, now that its record has all that the Paxos acceptor has committed.
    fn note_committed(&mut self, place: &Place, state: &AcceptorState) {
        if state.is_unfinished() {
            self.note_unfinished(place, Some((state.accepted, state.committed)));
        } else {
            self.state.unfinished.remove(place);
        }
    }

    /// Marks a key's round as unfinished if its damaged record was replaced by a copy that may lack the last commit.
    pub(super) fn note_healed(&mut self, place: &Place, healed: &Record, batch: &mut Batch) {
        let is_covered =
            |state: AcceptorState| state.is_unfinished() || state.committed_tick <= round_tick(healed.context());
        let (key, state) = (place.of_key(), self.read_state(&place.of_key()));
        let names_it = |state: &AcceptorState| {
            state
                .receipts
                .iter()
                .any(|receipt| receipt.version == Some(place.version))
        };
        // No context shows whether the repaired version or amendment is stale. So this home discards its acceptor
        // state, and copies that of the other homes (rule C6).
        if state.as_ref().is_ok_and(names_it) {
            batch.put(Space::Registers, key.row_key(), Bytes::new());
            self.put_lost_proposal(&key, batch);
        } else if place.version.is_null() && !state.is_ok_and(is_covered) {
            self.put_lost_proposal(&key, batch);
        }
    }

    /// Whether an unfinished proposal could resurrect what this record has deleted, so that its tombstone must stay.
    /// For the null version that is true once the key has taken part in a round (rule C7). Any other version can return
    /// only through a proposal that contains it, and each home checks its own proposal (rule V10).
    pub(super) fn may_bring_back(&self, place: &Place, record: &Record) -> bool {
        if !place.version.is_null() {
            let names_it = |proposal: Proposal| proposal.copies().any(|copy| copy.record.version() == place.version);
            let proposal = self.unfinished_proposal(&place.of_key());
            return proposal.map_or(true, |proposal| proposal.is_some_and(names_it))
                && !self.is_planted(Planted::RemovalCollectedBesideProposal);
        }
        let has_state = || self.io().storage.get(Space::Registers, &place.row_key()) != Ok(None);
        (round_tick(record.context()) > Tick(0) || has_state()) && !self.is_planted(Planted::TombstoneBesideRegister)
    }

    /// The proposal that this home has accepted for a key, if it is unfinished.
    pub(super) fn unfinished_proposal(&self, place: &Place) -> Result<Option<Proposal>, ReadError> {
        self.read_decoded(Space::Proposals, &place.row_key())
    }

    /// Whether reads of a bucket may have to wait for unfinished rounds: it is strict, unknown, or being imported. An
    /// import's verification must not miss a copy that a home has only accepted (rule M4).
    pub(crate) fn may_delay_reads(&self, bucket: BucketId) -> bool {
        let may_be_strict = || {
            bucket == SYSTEM_BUCKET
                || self
                    .buckets()
                    .registry()
                    .bucket_by_id(bucket)
                    .is_none_or(|bucket| bucket.settings.strict || bucket.settings.is_importing())
        };
        !self.state.unfinished.is_empty() && may_be_strict()
    }

    pub(crate) fn unfinished_round(&self, place: &Place) -> Option<AwaitedRound> {
        let place = place.of_key();
        let ballots = self.state.unfinished.get(&place)?.ballots;
        Some(AwaitedRound {
            place,
            ballot: ballots.map(|(accepted, _)| accepted),
        })
    }

    /// Whether a proposal has stayed unfinished here for longer than a round takes.
    pub(crate) fn has_stale_proposal(&self) -> bool {
        let now_us = self.now().mono_us;
        (self.state.unfinished.values()).any(|round| !round.is_recent || round.due_us <= now_us)
    }

    /// The unfinished rounds of all keys with a prefix. There are about as many as writes in flight.
    pub(crate) fn unfinished_rounds(&self, bucket: BucketId, prefix: &str) -> Vec<AwaitedRound> {
        let places = self.state.unfinished.keys();
        let places = places.filter(|place| place.bucket == bucket && place.key.starts_with(prefix));
        places.filter_map(|place| self.unfinished_round(place)).collect()
    }

    /// Whether this round, or a later one, is committed on this node. A damaged acceptor state does not count, because
    /// one that was copied from other homes may report a commit that the record lacks.
    pub(crate) fn is_finished(&self, round: &AwaitedRound) -> bool {
        self.state.unfinished.get(&round.place).is_none_or(|now| {
            round
                .ballot
                .zip(now.ballots)
                .is_some_and(|(awaited, (_, committed))| committed >= awaited)
                && !self.is_state_damaged(&round.place)
        })
    }

    pub(crate) fn has_known_damage(&self) -> bool {
        !self.state.damaged.is_empty()
    }

    /// Restarts the scrub of acceptor states from the first one.
    pub(crate) fn scrub_now(&mut self) {
        (self.state.scrub, self.state.scrubbed) = (Some((self.now().mono_us, Vec::new())), 0);
    }

    /// Reads the next acceptor states, and has damaged ones replaced.
    pub(crate) fn scrub_if_due(&mut self) {
        let now = self.now();
        let pause_ms = SCRUB_EVERY_MS.saturating_mul(1 + self.state.scrubbed / SCRUBBED_PER_DAY);
        let next_scrub = (now.after_ms(pause_ms.min(self.config().scrub_every_ms)), Vec::new());
        let scrub = self.state.scrub.get_or_insert_with(|| next_scrub.clone());
        if now.mono_us < scrub.0 {
            return;
        }
        let load = Load::range(Space::Registers, &scrub.1, &END, SCRUBBED_AT_ONCE);
        if !self.has_loaded_due_work(load) {
            return;
        }
        let scrub = self.state.scrub.get_or_insert_default();
        let (_, from) = core::mem::replace(scrub, next_scrub);
        let (mut rows, mut damaged) = (0, Vec::new());
        // Ignore a failed scan. The next scrub reads the acceptor states that this one has missed.
        let _ = scan_skipping_corruption(
            self.rows.io().storage,
            Space::Registers,
            &from,
            &END,
            &mut |key, row| {
                rows += 1;
                if rows > SCRUBBED_AT_ONCE {
                    *scrub = (now.after_ms(1_000), key.to_vec());
                } else if row == ScannedRow::Damaged {
                    damaged.extend(Place::parse(key).map(|(place, _)| place));
                }
                rows <= SCRUBBED_AT_ONCE
            },
        );
        self.state.scrubbed = if rows > SCRUBBED_AT_ONCE {
            self.state.scrubbed + SCRUBBED_AT_ONCE as u64
        } else {
            0
        };
        for place in damaged {
            self.repair_if_damaged(&place);
        }
    }

    /// Keys whose round has stayed unfinished for too long. A later call returns a key again if its round
    /// is still unfinished.
    pub(crate) fn take_overdue_rounds(&mut self) -> Vec<Place> {
        let (now, abstains) = (self.now(), self.disk().abstains());
        if self.state.unfinished.is_empty() || now.mono_us < self.state.check_us {
            return Vec::new();
        }
        // Find overdue rounds as of the scheduled check, so that their keys stay the same while their rows load.
        let check_us = self.state.check_us;
        let is_overdue = |round: &Unfinished| !abstains && round.due_us <= check_us;
        let overdue = self.state.unfinished.iter().filter(|(_, round)| is_overdue(round));
        let states = overdue
            .take(FINISHED_AT_ONCE)
            .map(|(place, _)| Load::row(Space::Registers, &place.row_key()));
        if !self.has_loaded_due_work(states.collect()) {
            return Vec::new();
        }
        self.state.check_us = now.after_ms(FINISH_AFTER_MS / 10);
        let overdue = self.state.unfinished.iter_mut().filter(|(_, round)| is_overdue(round));
        let mut places = Vec::new();
        for (place, round) in overdue.take(FINISHED_AT_ONCE) {
            (round.due_us, round.is_recent) = (now.after_ms(FINISH_AFTER_MS), false);
            places.push(place.clone());
        }
        places
    }
}
