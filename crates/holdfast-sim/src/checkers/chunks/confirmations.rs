//! *A member confirms only a piece that is safe on its disk, and drops one only after every home has confirmed its own*
//! (rules D9, E6 to E8, L5, W3).
//!
//! A wrong confirmation or an early drop loses a chunk only if disks fail as well. So each confirmation is compared with
//! the sender's disk, and each drop with the confirmations that the homes have really sent under that stamp.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::layout::{Layout, LayoutStamp};
use holdfast_core::types::erasure::{ChecksumsDigest, Piece, PieceId};
use holdfast_core::types::ids::{ChunkId, NodeId, Partition};
use holdfast_core::types::quorum::majority;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::message::{Envelope, Message, OpId, Refusal};
use holdfast_core::wire::piece_message::{HeldPieces, MakeOutcome, PieceReply, PieceRequest};

use crate::checkers::chunks::pieces::is_recoverable;
use crate::checkers::garbage::names::is_named;
use crate::checkers::layouts::fences::{Arrivals, stamp_of};
use crate::exemptions::Exemption;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::trace_text;
use crate::truth::chunks::ChunkTruth;
use crate::world::World;
use crate::world::disk_history::PieceOperation;
use crate::world::worklists::row_of_chunk;

/// How long a confirmation counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Validity {
    /// Its connection has ended, so the home's disk may have been wiped since.
    Ended,
    WhileConnected,
}

/// The operation of a survey, and the number of its pass.
type SurveyPass = (OpId, u32);

/// What members have told each other about their pieces.
#[derive(Debug, Default)]
pub struct Confirmations {
    /// By asker and home.
    given: BTreeMap<(NodeId, NodeId), BTreeMap<(LayoutStamp, ChunkId), Validity>>,
    /// The passes of surveys that each member has answered while no piece changed, by asker, member and chunk.
    calm_surveys: BTreeMap<(NodeId, NodeId, LayoutStamp, ChunkId), BTreeSet<SurveyPass>>,
}

impl Confirmations {
    fn note(&mut self, ends: (NodeId, NodeId), stamp: LayoutStamp, chunk: ChunkId) {
        let given = self.given.entry(ends).or_default();
        given.insert((stamp, chunk), Validity::WhileConnected);
    }

    fn validity(&self, ends: (NodeId, NodeId), stamp: LayoutStamp, chunk: ChunkId) -> Option<Validity> {
        self.given.get(&ends)?.get(&(stamp, chunk)).copied()
    }

    pub(crate) fn end_connection(&mut self, asker: NodeId, home: NodeId) {
        let given = self
            .given
            .get_mut(&(asker, home))
            .into_iter()
            .flat_map(BTreeMap::values_mut);
        given.for_each(|given| *given = Validity::Ended);
    }
}

/// The piece that a request asks to store, and whether its receiver is to keep a hint.
fn written_piece(request: &Message) -> Option<(PieceId, bool)> {
    match request {
        Message::WriteChunk { header, stands_for, .. } => Some((header.piece_id(Piece::Copy), !stands_for.is_empty())),
        Message::Piece { ask, .. } => match &**ask {
            PieceRequest::Write(header, body) => Some((header.piece_id(body.piece), false)),
            _ => None,
        },
        _ => None,
    }
}

fn name(id: PieceId) -> String {
    format!("{} of {}", trace_text::piece(id.piece), trace_text::chunk(id.chunk))
}

impl World {
    /// Checks what a reply says of the sender's pieces.
    pub(crate) fn check_piece_claim(
        &mut self,
        monitor: &mut Monitor,
        (member, asker): (usize, NodeId),
        request: &Arrivals,
        sent: &Envelope,
    ) {
        match &sent.message {
            Message::WriteChunkReply { .. } => {
                let written = Vec::from_iter(request.messages.iter().filter_map(written_piece));
                let found = written
                    .iter()
                    .map(|(id, is_hinted)| self.find_unstored(member, *id, *is_hinted, request));
                monitor.report(self.now_us, Promise::PieceClaimsTrue, found.min().flatten());
            }
            Message::PieceReply { .. } => self.check_piece_reply(monitor, (member, asker), request, sent),
            _ => {}
        }
    }

    fn check_piece_reply(
        &mut self,
        monitor: &mut Monitor,
        (member, asker): (usize, NodeId),
        request: &Arrivals,
        sent: &Envelope,
    ) {
        let Message::PieceReply { op, reply } = &sent.message else {
            return;
        };
        let (ends, stamp) = ((asker, self.ids[member]), stamp_of(&sent.header));
        match (&**reply, request.messages.first()) {
            (PieceReply::Confirmed(digests), Some(Message::Piece { ask, .. })) => {
                let PieceRequest::Confirm(wanted) = &**ask else { return };
                for (wanted, digest) in wanted.iter().zip(digests).filter_map(|(one, of)| Some((one, (*of)?))) {
                    // Strays that wait for one home are offered to the others again and again.
                    let is_repeated = self
                        .rules
                        .claims
                        .confirmations
                        .validity(ends, stamp, wanted.id.chunk)
                        .is_some();
                    if is_repeated && self.flaw_of(member, wanted.id).is_none() {
                        monitor.kept(Promise::PieceClaimsTrue);
                    } else {
                        self.check_confirmation(monitor, member, (wanted.id.chunk, digest), request, stamp);
                    }
                    self.rules.claims.confirmations.note(ends, stamp, wanted.id.chunk);
                }
            }
            (PieceReply::Made(chunk, MakeOutcome::Confirmed(digest)), _) => {
                self.check_confirmation(monitor, member, (*chunk, *digest), request, stamp);
                self.rules.claims.confirmations.note(ends, stamp, *chunk);
            }
            (PieceReply::Made(chunk, MakeOutcome::Short), _) => self.check_short(monitor, member, *chunk),
            (PieceReply::Survey { pass, result: Ok(held) }, Some(Message::Piece { ask, .. })) => {
                let PieceRequest::Survey { partition, chunk, .. } = **ask else {
                    return;
                };
                monitor.report(
                    self.now_us,
                    Promise::SurveysTrue,
                    self.check_survey(member, (partition, chunk), held),
                );
                let passes = self
                    .rules
                    .claims
                    .confirmations
                    .calm_surveys
                    .entry((ends.0, ends.1, stamp, chunk));
                passes.or_default().extend((!held.is_busy).then_some((*op, *pass)));
            }
            _ => {}
        }
    }

    /// Why a member must not count on a piece of its disk, if it can know that.
    fn flaw_of(&self, member: usize, id: PieceId) -> Option<&'static str> {
        let disk = &self.members[member].disk;
        if disk.store.piece(id).is_none() {
            Some("is not on its disk")
        } else if disk.history.has_found_corrupt(id) {
            Some("it has found corrupt")
        } else {
            disk.history.is_removing(id).then_some("it is removing")
        }
    }

    /// Whether a chunk's hint or its row in the worklist of strays is written, but would not survive a power cut.
    pub(crate) fn is_listed_unsynced(&self, member: usize, chunk: (Partition, ChunkId)) -> bool {
        let (store, key) = (&self.members[member].disk.store, row_of_chunk(chunk));
        let lists = [Space::Strays, Space::ChunkHints];
        lists.iter().all(|space| store.synced_row(*space, &key).is_none())
            && lists.iter().any(|space| store.get(*space, &key) != Ok(None))
    }

    /// Checks a member that acknowledges the write of a piece.
    fn find_unstored(&self, member: usize, id: PieceId, is_hinted: bool, request: &Arrivals) -> Option<String> {
        let disk = &self.members[member].disk;
        request.unacknowledged.update(|count| count.saturating_sub(1));
        if !disk.history.has_verified_since(id, request.arrived_us) && self.flaw_of(member, id).is_some() {
            return Some(format!("n{member} acknowledges {}, which it has not stored", name(id)));
        }
        // A piece that was at home when it arrived may have been listed since, under a later layout.
        let layout = self
            .node_of(member)
            .map(|node| node.layout())
            .filter(|own| request.stamps == [own.stamp()])?;
        let placement = self.placement_of(member, layout, &disk.store.piece(id)?.header)?;
        let needs_row = is_hinted || placement.piece_of(self.ids[member]) != Some(id.piece);
        // On a slow disk, the homes may confirm a stray before its write is acknowledged. If the removal of its row is
        // synced, the row was, too. An unsynced row then belongs to a later arrival, which gets a reply of its own.
        let row = row_of_chunk((id.partition, id.chunk));
        let is_last_reply = request.unacknowledged.get() == 0;
        let since = if is_last_reply {
            request.latest_write
        } else {
            request.last_write
        };
        let is_delivered = disk.history.has_delisted_durably(&disk.store, &row, since);
        (needs_row && !is_delivered && self.is_listed_unsynced(member, (id.partition, id.chunk))).then(|| {
            format!(
                "n{member} acknowledges {} before its hint or its row of the worklist is synced",
                name(id)
            )
        })
    }

    /// Checks a home that confirms its piece of a chunk.
    fn check_confirmation(
        &self,
        monitor: &mut Monitor,
        member: usize,
        (chunk, digest): (ChunkId, ChecksumsDigest),
        request: &Arrivals,
        stamp: LayoutStamp,
    ) {
        let (disk, layout) = (
            &self.members[member].disk,
            self.node_of(member).map(|node| node.layout()),
        );
        let Some(layout) = layout.filter(|layout| layout.stamp() == stamp) else {
            return monitor.decline(Promise::PieceClaimsTrue, "the layout changed in the same step");
        };
        // The removal of garbage may begin while a piece is being made.
        let Some(truth) = monitor.chunks.by_id.get(&chunk).filter(|truth| !truth.is_collected) else {
            return monitor.decline(Promise::PieceClaimsTrue, "the chunk is garbage");
        };
        let placement = truth.placement(layout);
        let flaw = placement
            .piece_of(self.ids[member])
            .map_or(Some("belongs on other members"), |piece| {
                let id = truth.piece_id(piece);
                let is_scarce =
                    placement.code().is_none() && (placement.homes().count() == 1 || layout.serving().count() < 3);
                let must_read = is_scarce && placement.homes().next() == Some(self.ids[member]);
                let is_unread = must_read && !disk.history.has_verified_since(id, request.arrived_us);
                let differs = disk
                    .store
                    .piece(id)
                    .is_some_and(|stored| stored.body.checksums.of_chunk.digest() != digest);
                (self.flaw_of(member, id).or(differs.then_some("has other checksums")))
                    .or(is_unread.then_some("it has not read, although no other home could repair it"))
            });
        let found = flaw.map(|flaw| {
            format!(
                "n{member} confirms a piece of {}, which {flaw}",
                trace_text::chunk(chunk)
            )
        });
        monitor.report(self.now_us, Promise::PieceClaimsTrue, found);
    }

    fn check_survey(&self, member: usize, chunk: (Partition, ChunkId), held: &HeldPieces) -> Option<String> {
        let disk = &self.members[member].disk;
        (held.chunk != disk.stored(chunk) || disk.history.is_changing(chunk.1) && !held.is_busy).then(|| {
            format!(
                "n{member} hides a piece of {}, or its change, from a survey",
                trace_text::chunk(chunk.1)
            )
        })
    }

    /// Whether a chunk must be kept, and the members' intact pieces give it back.
    pub(crate) fn can_be_rebuilt(&self, chunk: &ChunkTruth) -> bool {
        let members = self
            .members
            .iter()
            .filter(|of| !of.was_removed && self.layout.role(of.id).is_some());
        let intact = members.flat_map(|of| {
            let pieces = of
                .disk
                .stored((chunk.partition, chunk.id))
                .into_iter()
                .flat_map(|stored| stored.pieces);
            pieces
                .map(|stored| stored.piece)
                .filter(|piece| of.disk.store.has_piece(chunk.piece_id(*piece)))
        });
        let wrong = chunk.wrong_parity.as_ref().map(|wrong| wrong.piece);
        chunk.is_kept() && is_recoverable(Vec::from_iter(intact.filter(|piece| Some(*piece) != wrong)).into_iter())
    }

    /// Checks a member that calls a chunk short.
    fn check_short(&self, monitor: &mut Monitor, member: usize, chunk: ChunkId) {
        let Some(layout) = self.node_of(member).map(|node| node.layout()) else {
            return;
        };
        let (me, surveys) = (self.ids[member], &self.rules.claims.confirmations.calm_surveys);
        let count_of = |other| {
            surveys
                .get(&(me, other, layout.stamp(), chunk))
                .map_or(0, BTreeSet::len)
        };
        let unheard = layout
            .members()
            .iter()
            .find(|other| other.id != me && count_of(other.id) < 2);
        let exists = monitor
            .chunks
            .by_id
            .get(&chunk)
            .is_some_and(|truth| self.can_be_rebuilt(truth));
        let why = unheard.map(|other| format!("{} has not answered two surveys", other.id));
        let why = why.or_else(|| exists.then(|| "enough pieces are intact".into()));
        let found = why.map(|why| format!("n{member} calls {} short, but {why}", trace_text::chunk(chunk)));
        monitor.report(self.now_us, Promise::SurveysTrue, found);
    }

    /// Checks an operation on pieces that a member has just begun.
    pub(crate) fn check_piece_operation(&self, monitor: &mut Monitor, member: usize, operation: &PieceOperation) {
        let (of, Some(node)) = (&self.members[member], self.node_of(member)) else {
            return;
        };
        match operation {
            PieceOperation::Drop(_) if of.disk.stamp != Some(node.layout().stamp()) => {
                monitor.decline(Promise::DropsConfirmed, "the layout changed in the same step");
            }
            PieceOperation::Drop(ids) => {
                for id in ids {
                    let found = self.find_unconfirmed(member, node.layout(), *id);
                    let found = found.map(|why| format!("n{member} drops {}, but {why}", name(*id)));
                    monitor.report(self.now_us, Promise::DropsConfirmed, found);
                }
            }
            // The repair of a damaged piece takes no further room.
            PieceOperation::Write(id) if node.layout().witness() == Some(of.id) && !node.layout().is_joint() => {
                let takes_reserve = of.disk.store.is_nearly_full() && of.disk.store.piece(*id).is_none();
                let found = takes_reserve
                    .then(|| format!("the witness n{member} stores {} in the room for records", name(*id)));
                monitor.report(self.now_us, Promise::WitnessKeepsRoom, found);
            }
            _ => {}
        }
    }

    fn find_unconfirmed(&self, member: usize, layout: &Layout, dropped: PieceId) -> Option<String> {
        let of = &self.members[member];
        let Some(placement) = self.placement_of(member, layout, &of.disk.store.piece(dropped)?.header) else {
            return Some("does not know its bucket".into());
        };
        placement.pieces().find_map(|(piece, home)| match home {
            None => Some("a slot is empty".into()),
            Some(home) if home == of.id && piece == dropped.piece => Some("is its home".into()),
            Some(home) if home == of.id => {
                let own = PieceId { piece, ..dropped };
                let is_missing =
                    of.disk.store.piece(own).is_none() && !of.disk.removed.contains(&(own.partition, own.chunk));
                is_missing.then(|| "lacks its own piece".into())
            }
            Some(home) => match self
                .rules
                .claims
                .confirmations
                .validity((of.id, home), layout.stamp(), dropped.chunk)
            {
                None => Some(format!("{home} has not confirmed its piece in this layout")),
                Some(Validity::Ended) => Some(format!("{home} has been down since it confirmed its piece")),
                Some(_) => None,
            },
        })
    }

    /// Checks a member that ends its handover, for a chunk that it held when that began. A home that keeps a plain copy in a
    /// settled layout owes only the copies that the budget counts on, because comparisons reach the homes that are down.
    pub(crate) fn check_handed_chunk(&self, monitor: &mut Monitor, member: usize, chunk: (Partition, ChunkId)) {
        let (of, Some(node)) = (&self.members[member], self.node_of(member)) else {
            return;
        };
        let (layout, stored) = (
            node.layout(),
            of.disk.stored(chunk).filter(|_| !of.disk.removed.contains(&chunk)),
        );
        // The check of drops and that of garbage have judged a chunk that is gone.
        let Some(stored) = stored else { return };
        let Some(placement) = self.placement_of(member, layout, &stored.header) else {
            return monitor.decline(Promise::HandedOver, "the member does not know the chunk's bucket");
        };
        let is_plain = placement.code().is_none() && stored.pieces.iter().all(|stored| stored.piece == Piece::Copy);
        let is_due = layout.is_moving_chunks() || layout.is_converting_in(chunk.0);
        if !is_plain && (layout.is_joint() || !is_due) || layout.has_conversion_step() && !layout.is_joint() && !is_due
        {
            return;
        }
        let is_sound = |truth: &ChunkTruth| self.can_be_rebuilt(truth) && truth.wrong_parity.is_none();
        if !is_plain && !monitor.chunks.by_id.get(&chunk.1).is_some_and(is_sound) {
            return monitor.decline(
                Promise::HandedOver,
                "the coded chunk may be short, or have wrong parity",
            );
        }
        let copies = node
            .registry()
            .settings_of(stored.header.owner.bucket)
            .map(|settings| settings.copies());
        let homes = match copies.filter(|_| is_plain) {
            Some(copies) => layout.new_homes(chunk.0, layout.chunk_copies(copies)).to_vec(),
            None => placement.homes().collect(),
        };
        // A member cannot send a rotten copy. If it keeps that copy, it counts as damaged instead (rule R5).
        let is_rotten = is_plain && !of.disk.store.has_chunk(chunk.0, chunk.1);
        let needed = match (
            is_plain && homes.contains(&of.id) && !layout.is_joint(),
            layout.is_moving_chunks(),
        ) {
            (false, _) if layout.is_joint() && is_rotten => 0,
            (true, true) if !is_rotten => homes.len() / 2 + 1,
            (true, _) => 1,
            (false, _) => homes.len(),
        };
        let has_confirmed = |home: NodeId| {
            self.rules
                .claims
                .confirmations
                .validity((of.id, home), layout.stamp(), chunk.1)
                .is_some()
        };
        let served = homes
            .iter()
            .filter(|home| **home == of.id || has_confirmed(**home))
            .count();
        let chunk = trace_text::chunk(chunk.1);
        let found = (served < needed)
            .then(|| format!("n{member} ends its handover, but only {served} of {homes:?} have confirmed {chunk}"));
        monitor.report(self.now_us, Promise::HandedOver, found);
    }

    /// Notes that a member cannot reach the sources of a piece that it has lost, if its message says so.
    pub(crate) fn note_unreached_sources(&self, monitor: &mut Monitor, member: usize, sent: &Message) {
        if let Message::PieceReply { reply, .. } = sent
            && let PieceReply::Made(id, MakeOutcome::Refused(Refusal::Absent)) = **reply
            && let Some(chunk) = monitor.chunks.by_id.get(&id)
            && chunk.lost.iter().any(|(machine, _)| *machine == member)
        {
            let was_unnamed = monitor.chunks.unreached.entry((id, member)).or_default();
            *was_unnamed = *was_unnamed || self.is_unnamed_by_majority(member, chunk);
        }
    }

    /// Whether a chunk's bucket is deleted, or a majority of its key's homes do not name it.
    fn is_unnamed_by_majority(&self, member: usize, chunk: &ChunkTruth) -> bool {
        self.live_bucket(member, chunk.settings.id).is_none_or(|settings| {
            let homes = self.layout.new_homes(chunk.partition, settings.copies()).len();
            let present = self.members.iter().filter(|of| self.layout.role(of.id).is_some());
            present.filter(|of| is_named(&of.disk.store, chunk.id.part)).count() + majority(homes) <= homes
        })
    }

    /// Checks a member that ends the refill of its pieces. It must have again what it has lost.
    pub(crate) fn check_refilled_pieces(&self, monitor: &mut Monitor, member: usize) {
        let (of, layout) = (&self.members[member], &self.layout);
        if layout.is_joint() || layout.is_moving_chunks() || layout.is_converting() {
            return monitor.decline(Promise::PiecesRefilled, "a handover may still bring the pieces");
        }
        let is_owed = |chunk: &&ChunkTruth| {
            chunk.lost.iter().any(|(machine, piece)| {
                *machine == member
                    && of.disk.store.piece(chunk.piece_id(*piece)).is_none()
                    && chunk.placement(layout).piece_of(of.id) == Some(*piece)
            })
        };
        let is_readable =
            |chunk: &&ChunkTruth| !chunk.had_read_error && chunk.wrong_parity.is_none() && self.can_be_rebuilt(chunk);
        // The key's homes were asked between the refusal and now, and a put or a deletion may have come meanwhile.
        let is_excused = |chunk: &ChunkTruth| {
            let unreached = monitor.chunks.unreached.get(&(chunk.id, member));
            chunk.placement(layout).code().is_some()
                && unreached.is_some_and(|was_unnamed| *was_unnamed || self.is_unnamed_by_majority(member, chunk))
        };
        let missing = monitor.chunks.by_id.values().filter(is_owed).filter(is_readable);
        let worst = missing.min_by_key(|chunk| is_excused(chunk));
        let excuse = worst
            .is_some_and(is_excused)
            .then_some(Exemption::UnnamedChunkOutOfReach);
        let found = worst.map(|chunk| {
            format!(
                "n{member} ends its refill without its piece of {}",
                trace_text::chunk(chunk.id)
            )
        });
        monitor.report_unless(self.now_us, Promise::PiecesRefilled, found, excuse);
    }
}
