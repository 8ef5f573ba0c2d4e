//! A home's part in a round: it promises, accepts and commits (rules C1, C3).
//!
//! **Invariants**: a vote is answered only when it is synced. A home that may have forgotten a vote
//! does not vote (rule C6). Only a commit changes the record, so readers and anti-entropy never meet
//! a value that was not chosen.
//!
//! A round decides by records alone, and carries bodies only for the homes that lack them. So it goes on without a body
//! that no home can repair, or else the key could never be overwritten or deleted (rule U1).

use alloc::boxed::Box;

use crate::replica::acceptor::Acceptor;
use crate::replica::acceptor::receipts::receipt_key;
use crate::replica::acceptor::rejoin::RejoinOp;
use crate::replica::rows::copies::MissingBody;
use crate::replica::rows::held::Held;
use crate::replica::rows::versions::show::VersionsRead;
use crate::replica::step::{About, Step};
use crate::types::fingerprint::Digest;
use crate::types::ids::{Dot, NodeId, RequestId, SYSTEM_BUCKET, Tick};
use crate::types::invariant::invariant;
use crate::types::paxos::round_tick;
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::record::Record;
use crate::types::storage::{Batch, ReadError, Space, WriteSeq};
use crate::types::version::VersionQuestion;
use crate::wire::load::{KeyChange, KeyRows, Load};
use crate::wire::message::{Message, MessageHeader, OpId, ReadResult, RecordCopy, Refusal};
use crate::wire::request::WantedBodies;
use crate::wire::round_message::{PrepareReply, Proposal, RoundId, RoundReply, RoundRequest};

/// An acceptor's reply, and the batch that must be synced before the reply is sent.
type Voted = Result<(RoundReply, WriteSeq), Refusal>;

/// Builds the read of the versions that a round asks for. It includes all bodies, because a proposal may need any.
fn versions_read(round: &RoundId, question: &VersionQuestion) -> VersionsRead {
    VersionsRead {
        held: Held::AsHome,
        place: round.place.clone(),
        question: question.clone(),
        bodies: WantedBodies::All,
        known: None,
        shows_null: false,
    }
}

impl RoundRequest {
    /// The rows that must be loaded before a home answers this request of a round.
    pub(in crate::replica) fn load(&self) -> Load {
        match self {
            Self::Prepare {
                round,
                known,
                requests,
                versions,
                ..
            } => {
                let rows = KeyRows {
                    bodies: WantedBodies::All,
                    unless_digest: *known,
                    ..KeyRows::ROUNDS
                };
                let receipt = |request: &RequestId| Load::row(Space::Receipts, &receipt_key(&round.place, *request));
                requests
                    .iter()
                    .map(receipt)
                    .chain(versions.iter().map(|question| versions_read(round, question).load()))
                    .fold(Load::key(&round.place, rows), Load::and)
            }
            Self::Accept(round, _) => Load::row(Space::Registers, &round.place.row_key()),
            Self::Commit(round, proposal) => {
                let rows = KeyRows {
                    change: KeyChange::Any,
                    ..KeyRows::ROUNDS
                };
                let places = proposal
                    .copies()
                    .map(|copy| round.place.of_version(copy.record.version()));
                let index = Load::index_for_changes(Held::AsHome, &round.place, proposal.versions.len());
                let records = places.map(|place| Load::key(&place, rows));
                records.fold(index, Load::and).and(Load::multipart(&proposal.uploads))
            }
            Self::Copy(cursor) => cursor.load(),
        }
    }
}

impl Acceptor<'_> {
    /// Sends a round's request to a home, which may be this node.
    pub(crate) fn ask_home(&mut self, home: NodeId, op: OpId, ask: &RoundRequest, about: About) {
        self.send(
            home,
            Message::Round {
                op,
                ask: Box::new(ask.clone()),
            },
            about,
        );
    }

    pub(in crate::replica) fn serve_round(
        &mut self,
        from: NodeId,
        op: OpId,
        ask: &RoundRequest,
        header: &MessageHeader,
    ) {
        let settings_version = header.settings_version;
        let written_before = self.io().storage.last_write();
        let voted = match ask {
            _ if self.disk_mut().refuses_more() => Err(Refusal::Overloaded),
            RoundRequest::Commit(round, proposal) => self.commit(round, proposal, settings_version),
            _ if self.disk().abstains() => Err(Refusal::Abstains),
            RoundRequest::Prepare { adds_data: true, .. } if self.io().storage.is_full() => Err(Refusal::DiskFull),
            RoundRequest::Prepare {
                round,
                known,
                requests,
                versions,
                ..
            } => self
                .buckets()
                .refuse_if_versioning_changed(round.place.bucket, settings_version)
                .and_then(|()| self.promise(round, header.content_ms, *known, requests, versions.as_ref())),
            RoundRequest::Accept(round, proposal) => self
                .buckets()
                .refuse_if_fenced(round.place.bucket, settings_version)
                .and_then(|()| self.accept(round, proposal)),
            RoundRequest::Copy(cursor) => self
                .read_page(from, cursor)
                .map(|page| (RoundReply::Page(Box::new(page)), self.io().storage.last_write())),
        };
        if let RoundRequest::Prepare { round, .. } | RoundRequest::Accept(round, _) | RoundRequest::Commit(round, _) =
            ask
            && voted == Err(Refusal::Damaged)
        {
            self.io_mut().follow_ups.read_repairs.push(round.place.clone());
            RejoinOp::spawn_if_needed(self, &round.place, round.n);
        }
        if let Ok((RoundReply::Page(page), _)) = &voted
            && self.layout().is_joint()
        {
            self.repair_states_of(page);
        }
        let seq = voted.as_ref().map_or(WriteSeq(0), |(_, seq)| *seq);
        invariant!(
            self,
            voted.is_err() || self.io().storage.last_write() == written_before.max(seq),
            "rule C1: a vote is answered only when all that it has written is synced"
        );
        invariant!(
            self,
            !matches!(voted, Ok((RoundReply::Promised(_) | RoundReply::Stored, _))) || !self.disk().abstains(),
            "rule C6: a home that may have forgotten a vote does not vote"
        );
        let result = voted.map(|(reply, _)| reply);
        self.disk_mut()
            .reply_when_synced(seq, from, Message::RoundReply { op, result });
    }

    /// Refuses to vote if this node is no home, or its disk has no room. A proposal may use as much of the disk's
    /// reserve as a repair, because it may be chosen already, and readers wait for it. Deletions and changes of the
    /// registry may use the last of the reserve.
    fn refuse_round(&self, round: &RoundId, proposal: Option<&Proposal>) -> Result<(), Refusal> {
        if !self
            .layout()
            .is_home(self.me(), round.place.partition, round.place.copies(round.n))
            && !self.is_planted(Planted::StandInVotes)
        {
            return Err(Refusal::NotHome);
        }
        let has_object = round.place.bucket != SYSTEM_BUCKET
            && proposal.is_some_and(|proposal| proposal.copies().any(|copy| copy.record.visible().is_some()));
        if self.io().storage.refuses_deletions() || has_object && self.io().storage.is_exhausted() {
            return Err(Refusal::DiskFull);
        }
        Ok(())
    }

    fn promise(
        &mut self,
        round: &RoundId,
        proposer_ms: u64,
        known: Option<Digest>,
        requests: &[RequestId],
        versions: Option<&VersionQuestion>,
    ) -> Voted {
        self.refuse_round(round, None)?;
        let place = &round.place;
        let mut held = self.read_state_copy(place)?;
        if round.ballot < held.state.promised {
            return Ok((RoundReply::Outbid(held.state.promised), WriteSeq(0)));
        }
        let own = self.rows.read_copy_and_digest(place)?;
        if own
            .as_ref()
            .map_or(Tick(0), |(copy, _)| round_tick(copy.record.context()))
            < held.state.committed_tick
        {
            return Err(Refusal::Damaged);
        }
        let null_highest = own.as_ref().map(|(copy, _)| copy.record.tick_max());
        let record = match own {
            None => ReadResult::Absent,
            Some((_, digest)) if known == Some(digest) => ReadResult::Same,
            Some((copy, _)) => ReadResult::Copy(self.with_bodies(place, copy.record)?),
        };
        let receipts = self.read_receipts(place, requests)?;
        let shown = versions.map(|question| {
            self.rows
                .show_versions_with(&versions_read(round, question), MissingBody::Accepted)
        });
        // Stale readings of other members' clocks can put the corrected time (rule S4) into the future. Report the earlier
        // of the corrected and the local time, so that no retention expires early (rule V8).
        let wall_ms = self.now().wall_ms.min(self.io().clock.wall_ms);
        let versions = shown.transpose()?.flatten().map(|shown| (wall_ms, shown));

        (held.state.n, held.state.promised) = (round.n, round.ballot);
        let highest = null_highest.max(versions.as_ref().map(|(_, shown)| shown.highest));
        self.open_promise(place, &held.state, proposer_ms, highest.unwrap_or_default());
        let mut batch = Batch::default();
        self.put_state(place, &held.state, &mut batch);
        let seq = self.disk_mut().write_vote(batch);
        Ok((
            RoundReply::Promised(Box::new(PrepareReply {
                acceptor: held,
                record,
                receipts,
                versions,
            })),
            seq,
        ))
    }

    /// A record with its bodies, except those that no home can repair.
    fn with_bodies(&self, place: &Place, record: Record) -> Result<RecordCopy, ReadError> {
        match self.rows.read_bodies(place, &record, WantedBodies::All) {
            Err(ReadError::Corrupt) if self.rows.votes_without_bodies(place) => {
                self.rows.with_intact_bodies(place, record)
            }
            bodies => bodies.map(|bodies| RecordCopy { record, bodies }),
        }
    }

    /// Merges a chosen record. A home that refused it for a lost body would leave the round unfinished for ever.
    fn merge_chosen(&mut self, place: &Place, copy: &RecordCopy, batch: Batch) -> Result<WriteSeq, Refusal> {
        if !copy.has_all_bodies() {
            // The repair makes the damage known (rule R5).
            self.io_mut().follow_ups.read_repairs.push(place.clone());
        }
        Ok(self
            .rows
            .merge_copy_with(place, copy, batch, MissingBody::Accepted)?
            .seq)
    }

    fn accept(&mut self, round: &RoundId, proposal: &Proposal) -> Voted {
        self.refuse_round(round, Some(proposal))?;
        let mut state = self.read_state(&round.place)?;
        if round.ballot < state.promised {
            return Ok((RoundReply::Outbid(state.promised), WriteSeq(0)));
        }
        if round.ballot == state.accepted {
            if self.is_planted(Planted::RepeatedAcceptUnsynced) {
                return Ok((RoundReply::Stored, WriteSeq(0)));
            }
            return Ok((RoundReply::Stored, self.io().storage.last_write()));
        }
        invariant!(
            self,
            self.unfinished_round(&round.place).and_then(|open| open.ballot) < Some(round.ballot),
            "rule C1: a proposal replaces only one with a lower ballot"
        );
        (state.n, state.promised, state.accepted) = (round.n, round.ballot, round.ballot);
        let mut batch = Batch::default();
        self.put_state(&round.place, &state, &mut batch);
        self.put_proposal(&round.place, &state, proposal, &mut batch);
        invariant!(
            self,
            state.is_unfinished() && self.unfinished_round(&round.place).is_some(),
            "rule C5: strict reads know of every accepted proposal"
        );
        Ok((RoundReply::Stored, self.disk_mut().write_vote(batch)))
    }

    /// Stores a chosen value. It is valid on any disk, so even an abstaining home stores it, but then refuses to
    /// confirm.
    fn commit(&mut self, round: &RoundId, proposal: &Proposal, settings_version: u64) -> Voted {
        self.refuse_round(round, Some(proposal))?;
        if self.disk().trust().is_condemned() {
            return Err(Refusal::Abstains);
        }
        // Each version changes the index, and so needs a batch of its own. The acceptor state is written last, so it
        // never records a commit that a power cut has left incomplete.
        for copy in &proposal.versions {
            let place = round.place.of_version(copy.record.version());
            if let Err(refusal) = self.merge_chosen(&place, copy, Batch::default()) {
                self.io_mut().follow_ups.read_repairs.push(place);
                return Err(refusal);
            }
        }
        let (place, mut batch) = (&round.place, Batch::default());
        let mut state = self.read_state(place);
        let newer = state.as_mut().ok().filter(|state| round.ballot >= state.committed);
        let newer = newer.map(|state| {
            state.n = round.n;
            let promised = if self.is_planted(Planted::PromiseLoweredByCommit) {
                state.accepted
            } else {
                state.promised
            };
            state.promised = promised.max(round.ballot);
            state.accepted = state.accepted.max(round.ballot);
            state.committed = round.ballot;
            state.committed_tick = round_tick(proposal.copy.record.context());
            state.receipts.clone_from(&proposal.receipts);
            &*state
        });
        if let Some(state) = newer {
            self.put_state(place, state, &mut batch);
            if !state.is_unfinished() {
                invariant!(
                    self,
                    self.unfinished_round(place).and_then(|open| open.ballot) <= Some(round.ballot),
                    "rule C1: a commit removes no proposal with a higher ballot"
                );
                batch.remove(Space::Proposals, place.row_key());
            }
        }
        for receipt in &proposal.receipts {
            self.put_receipt(place, *receipt, &mut batch);
        }
        self.rows.merge_multipart_rows(&proposal.uploads, &mut batch)?;
        let seq = if proposal.copy.record.context().is_empty() {
            self.disk_mut().write_changes(batch)
        } else {
            self.merge_chosen(place, &proposal.copy, batch)?
        };
        if let Some(state) = newer {
            self.note_committed(place, state);
            self.close_promise(place, state.committed);
        }

        state?;
        self.buckets().refuse_if_bucket_closed(place.bucket, settings_version)?;
        if self.disk().abstains() {
            return Err(Refusal::Abstains);
        }
        Ok((RoundReply::Stored, seq))
    }

    /// Whether a round has replaced the sibling of a put that is still under way. The reply to the put then hides the
    /// unknown siblings, or its second fan-out would overwrite the round's result (rule C4).
    pub(crate) fn is_replaced_by_round(&self, dot: Dot, record: &Record) -> bool {
        round_tick(record.context()) > dot.tick
            && record.context().covers(dot)
            && record.find(dot).is_none()
            && !self.is_planted(Planted::PutRisesAboveRound)
    }
}
