//! Shows the checkers what happens to chunks. A chunk is checked only when it can have become
//! less safe: when it is acknowledged, when a piece is removed, and when a member leaves.

use std::collections::BTreeSet;

use holdfast_core::layout::{Layout, Member, MemberRole};
use holdfast_core::types::erasure::{Piece, PieceBody};
use holdfast_core::types::ids::{ChunkId, NodeId};
use holdfast_core::types::quorum::ZoneRule;
use holdfast_core::types::storage::{ChunkToken, Space, Storage};
use holdfast_core::wire::request::{Answer, ClientRequest, ReadFault, Request, WriteFault};

use crate::checkers::chunks::{pieces, witness};
use crate::checkers::garbage::names;
use crate::checkers::records::hosts::HOSTS_OF_RAISED_DEFAULT;
use crate::coverage::Situation;
use crate::exemptions::Exemption;
use crate::judgements::Judgement;
use crate::judgements::Unjudged::Declined;
use crate::machine_set::MachineSet;
use crate::monitor::Monitor;
use crate::plan::most_on_one_host;
use crate::promise::Promise;
use crate::trace_text;
use crate::truth::chunks::{ChunkTruth, HeldPiece, losses_when_complete};
use crate::world::chunks::ChunkRequest;
use crate::world::disk::names_chunk;
use crate::world::reach::{Payload, RECOVERED_US};
use crate::world::{InFlight, PATIENT_DEADLINE_MS, Process, World};

impl World {
    /// Checks a member that calls a chunk lost. No member of its layout may have had a copy during the whole read.
    fn check_copies_lost(&self, asked: &InFlight, id: ChunkId, holders: MachineSet) -> Judgement {
        let of = (self.members.get(asked.member)).filter(|of| of.adopted_us < asked.arrival_us);
        let of = of.ok_or(Declined("the layout by which the read has gone is not known"))?;
        let layout = of.layout.as_ref().unwrap_or(&self.layout);
        let is_member = |holder: usize| layout.serving().any(|member| member.id == self.ids[holder]);
        let holder = (self.holders_of_copy(id).iter()).find(|holder| holders.has(*holder) && is_member(*holder));
        let (member, chunk) = (asked.member, trace_text::chunk(id));
        Ok(holder.map(|holder| format!("n{member} says that {chunk} is lost, but n{holder} has a copy")))
    }

    pub(crate) fn begin_chunk_request(&self, monitor: &mut Monitor, request: &ClientRequest) -> Option<ChunkRequest> {
        match &request.what {
            Request::WriteChunk(write) => {
                let layouts = self.members.iter().filter(|of| of.may_run());
                let layouts = layouts.filter_map(|of| of.layout.as_ref().or(of.first_layout.as_ref()));
                let since = layouts.map(|layout| layout.stamp()).min()?;
                let chunk = monitor.chunks.by_id.entry(write.id);
                chunk.or_insert_with(|| ChunkTruth::new(write, &self.layout, since, self.block_bytes()));
                let (id, deadline_ms) = (write.id, request.deadline_ms);
                Some(ChunkRequest::Write { id, deadline_ms })
            }
            Request::ReadChunk(read) => Some(ChunkRequest::Read {
                id: read.id,
                was_acked: monitor.chunks.by_id.get(&read.id).is_some_and(ChunkTruth::is_kept),
                holders: self.holders_of_copy(read.id),
            }),
            _ => None,
        }
    }

    /// Checks the answer to a request for a chunk. Returns whether the request may fail because the chunk is garbage.
    pub(crate) fn check_chunk_answer(&self, monitor: &mut Monitor, asked: &InFlight, answer: &Answer) -> bool {
        match (asked.chunk, answer) {
            (Some(ChunkRequest::Write { id, .. }), Answer::ChunkWritten) => {
                monitor.kept(Promise::ChunksWritable);
                self.chunk_acknowledged(monitor, asked, id);
            }
            (Some(ChunkRequest::Read { .. }), Answer::ChunkRead(_)) => monitor.kept(Promise::SurvivorsFound),
            (Some(ChunkRequest::Write { id, deadline_ms }), Answer::WriteFailed(error)) => {
                let chunk = &monitor.chunks.by_id[&id];
                if error.fault == WriteFault::CommitDeadlinePassed {
                    return false;
                } else if deadline_ms < PATIENT_DEADLINE_MS {
                    monitor.decline(Promise::ChunksWritable, "the deadline is too short to try all members");
                } else if self.is_gateway(asked.member) || self.layout.is_joint() {
                    monitor.decline(
                        Promise::ChunksWritable,
                        "the coordinator is not known, or the layout is joint",
                    );
                } else if self.lacks_required_zone(asked, chunk) {
                    monitor.decline(
                        Promise::ChunksWritable,
                        "no second zone is reached, but one is required",
                    );
                } else if self.has_reached_w_nodes(asked, chunk) {
                    let (member, chunk) = (asked.member, trace_text::chunk(id));
                    let what = format!("n{member} reaches W nodes, but fails to write {chunk}: {error:?}");
                    monitor.violated(self.now_us, Promise::ChunksWritable, what);
                } else {
                    monitor.decline(
                        Promise::ChunksWritable,
                        "faults or stretches have left fewer than W nodes undisturbed",
                    );
                }
            }
            (Some(ChunkRequest::Read { id, was_acked, holders }), Answer::ReadFailed(fault)) => {
                if monitor.chunks.by_id.get(&id).is_some_and(|chunk| chunk.is_collected) {
                    return true;
                }
                if *fault == ReadFault::Lost {
                    let found =
                        was_acked.then(|| format!("n{} says that {} is lost", asked.member, trace_text::chunk(id)));
                    let judgement =
                        found.map_or_else(|| self.check_copies_lost(asked, id, holders), |what| Ok(Some(what)));
                    monitor.judge(self.now_us, Promise::SurvivorsFound, judgement);
                }
            }
            _ => {}
        }
        false
    }

    /// The nodes that may take a copy and were well, and connected to the coordinator, during a whole request.
    fn reached_takers(&self, asked: &InFlight, chunk: &ChunkTruth) -> Vec<&Member> {
        let is_good = |member: usize| {
            let of = &self.members[member];
            let good_since_us = if member == asked.member {
                of.runs_since(self.now_us)
            } else {
                self.pair(asked.member, member).good_since_us
            };
            good_since_us.is_some_and(|since_us| since_us.max(of.struck_us) + RECOVERED_US <= asked.arrival_us)
                && of.has_sound_disk()
                && !(self.layout.is_witness(of.id) && of.disk.is_nearly_full())
                && of.disk.worklists.disturbed_until_us <= asked.arrival_us
                && self.stretched_until_us(Payload::Chunks, asked.member, member) <= asked.arrival_us
                && of.adopted_us < asked.arrival_us
                && of.layout.as_ref().is_some_and(|own| own.stamp() == self.layout.stamp())
        };
        if !is_good(asked.member) {
            return Vec::new();
        }
        let copies = chunk.settings.copies();
        let takers = self.layout.serving().filter(|member| {
            let may_take = chunk.settings.sloppy || self.layout.is_home(member.id, chunk.partition, copies);
            may_take && self.number_of(member.id).is_some_and(is_good)
        });
        takers.collect()
    }

    /// Whether the layout requires a second zone, which every quorum of the homes has, but the takers lack (rule Z2).
    fn lacks_required_zone(&self, asked: &InFlight, chunk: &ChunkTruth) -> bool {
        let homes = self.layout.new_homes(chunk.partition, chunk.settings.copies());
        let zones = Vec::from_iter(homes.iter().filter_map(|home| Some(&self.layout.member(*home)?.zone)));
        let w = usize::from(self.layout.settled_settings(chunk.settings).w.max(chunk.settings.w));
        let reached = BTreeSet::from_iter(self.reached_takers(asked, chunk).into_iter().map(|taker| &taker.zone));
        self.layout.settings().zones.rule == ZoneRule::Required
            && (zones.iter()).all(|zone| zones.iter().filter(|other| *other == zone).count() < w)
            && reached.len() == 1
    }

    fn has_reached_w_nodes(&self, asked: &InFlight, chunk: &ChunkTruth) -> bool {
        let (takers, copies) = (self.reached_takers(asked, chunk), chunk.settings.copies());
        let w = usize::from(self.layout.settled_settings(chunk.settings).w.max(chunk.settings.w));
        let homes = self.layout.new_homes(chunk.partition, copies);
        // Rule K6: any W disks suffice where W homes share a host, as on a single server. W homes always suffice.
        let is_any_disk_enough = most_on_one_host(&self.layout, homes) >= w;
        let disks = takers
            .iter()
            .filter(|member| is_any_disk_enough || homes.contains(&member.id));
        let hosts: BTreeSet<&String> = takers.iter().map(|member| &member.host).collect();
        let is_capped = self.layout.follows_raised_default(copies) && hosts.len() >= HOSTS_OF_RAISED_DEFAULT.into();
        disks.count() >= w || hosts.len() >= w || is_capped && takers.len() >= w
    }

    /// Whether a write may have gone by this layout and found all its uncovered members down (rule W3). The coordinator
    /// of a gateway's write is not known here.
    fn may_have_missed_uncovered(&self, asked: &InFlight, layout: &Layout) -> bool {
        if self.is_gateway(asked.member) {
            return true;
        }
        let mut uncovered = layout.uncovered_members().iter().filter_map(|id| self.number_of(*id));
        (self.members[asked.member].layout.as_ref()).is_some_and(|own| own.stamp() == layout.stamp())
            && !uncovered.any(|other| self.has_long_reached(asked.member, other, asked.arrival_us))
    }

    fn chunk_acknowledged(&self, monitor: &mut Monitor, asked: &InFlight, id: ChunkId) {
        let chunk = monitor.chunks.by_id.get_mut(&id).expect("it was requested");
        if chunk.losses_owed.is_some() || chunk.is_collected {
            return;
        }
        let layouts = || monitor.layouts.since(chunk.since);
        let losses = layouts().map(|layout| pieces::losses_when_written(chunk, layout)).min();
        let (losses, mut held) = (losses.unwrap_or(0), self.counted_pieces(chunk));
        // After a power cut, nobody would know of a stray whose row was not synced.
        held.retain(|(machine, piece)| {
            let is_home = |layout| chunk.placement(layout).piece_of(self.ids[*machine]) == Some(*piece);
            !self.is_listed_unsynced(*machine, (chunk.partition, id)) || layouts().any(is_home)
        });
        let code_in = |layout: &Layout| chunk.placement(layout).code();
        let has_same_members = |of: &Layout| !of.is_joint() && of.serving().eq(self.layout.serving());
        let is_placement_known = !self.plan.changes_members()
            && (self.plan.witness.is_none() || layouts().all(has_same_members))
            && layouts().all(|of| !of.gives_up() && code_in(of) == code_in(&self.layout));
        let found = pieces::check_disks(chunk, &held, losses).or_else(|| {
            let member_of = |id: &NodeId| {
                self.layout
                    .member(*id)
                    .cloned()
                    .unwrap_or_else(|| self.plan.member(id.0))
            };
            let members = is_placement_known.then(|| self.ids.iter().map(member_of))?;
            let members: Vec<Member> = members.collect();
            let found_in = |layout| pieces::check_sites(chunk, &held, layout, &members, !self.plan.hosts.is_empty());
            layouts().map(found_in).min().flatten()
        });
        let found = found.or_else(|| witness::check_machines(chunk, &held, layouts(), &self.plan.hosts));
        let accepts = |layout: &Layout| {
            witness::is_accepted_single_copy(chunk, &held, layout, &self.ids)
                && self.may_have_missed_uncovered(asked, layout)
        };
        let is_single = found.is_some() && layouts().any(accepts);
        chunk.losses_owed = Some(if is_single { 0 } else { losses });
        monitor.chunks.acked.push(id);
        if !is_placement_known {
            monitor.decline(
                Promise::ChunksSurvive,
                "the placement may have changed, so hosts and zones are not judged",
            );
        }
        self.note_chunk_beside_witness(monitor, &held);
        let excuse = is_single.then_some(Exemption::SingleCopyAccepted);
        monitor.report_unless(self.now_us, Promise::ChunksSurvive, found, excuse);
    }

    /// The pieces on the members' disks, and those that a fault has taken.
    fn counted_pieces(&self, chunk: &ChunkTruth) -> Vec<HeldPiece> {
        let mut held = self.pieces_on(chunk, |of| of.was_removed || self.layout.role(of.id).is_some());
        held.extend(&chunk.lost);
        held
    }

    /// Whether the other members have enough intact pieces of a chunk that must be kept.
    pub(crate) fn survives_without(&self, lost: MachineSet, chunk: &ChunkTruth) -> bool {
        let mut others = self.pieces_on(chunk, |of| !of.was_removed && self.layout.role(of.id).is_some());
        others.retain(|(machine, piece)| {
            !lost.has(*machine) && self.members[*machine].disk.store.has_piece(chunk.piece_id(*piece))
        });
        let wrong = chunk.wrong_parity.as_ref().map(|wrong| wrong.piece);
        let pieces = others.iter().map(|(_, piece)| *piece);
        chunk.is_kept() && pieces::is_recoverable(pieces.filter(|piece| Some(*piece) != wrong))
    }

    /// Checks the pieces that a node has given to its disk in a step.
    pub(crate) fn check_new_pieces(&mut self, monitor: &mut Monitor, member: usize) {
        for (id, body) in self.members[member].disk.take_new_pieces() {
            monitor.chunks.note_stored(id, member);
            let Some(chunk) = monitor.chunks.by_id.get_mut(&id) else {
                monitor.decline(Promise::PiecesRight, "the write of the chunk was not seen");
                continue;
            };
            if body.piece != Piece::Copy {
                monitor.chunks.coded_buckets.insert(chunk.settings.id);
            }
            let of = &self.members[member];
            let is_listed = |space| of.disk.store.rows(space).any(|(key, _)| names_chunk(key, id));
            if let Process::Up(node) = &of.process
                && chunk.placement(node.layout()).piece_of(of.id) != Some(body.piece)
                && ![Space::Strays, Space::ChunkHints].into_iter().any(is_listed)
            {
                let what = format!("n{member} stores a stray of {id:?} without a hint or a row of its worklist");
                monitor.violated(self.now_us, Promise::StraysListed, what);
                continue;
            }
            let found = pieces::check_new(chunk, &body).map(|what| format!("n{member} {what}"));
            let is_mended = |wrong: &PieceBody| body != *wrong && body.piece == wrong.piece;
            let is_mended = chunk.wrong_parity.as_ref().is_some_and(is_mended);
            monitor.coverage.add(Situation::ParityMended, is_mended.into());
            monitor.report(self.now_us, Promise::PiecesRight, found);
        }
    }

    /// Checks the chunks of which a disk has just removed pieces.
    pub(crate) fn check_dropped(&mut self, monitor: &mut Monitor, member: usize, token: ChunkToken, is_done: bool) {
        let Some((ids, stamp)) = self.members[member].disk.take_drop(token).filter(|_| is_done) else {
            return;
        };
        for id in ids {
            let Some(chunk) = monitor.chunks.by_id.get_mut(&id).filter(|chunk| chunk.is_kept()) else {
                continue;
            };
            let layouts = monitor.layouts.since(stamp);
            chunk.losses_owed = layouts.map(|layout| losses_when_complete(chunk, layout)).min();
            let found = pieces::check_disks(chunk, &self.counted_pieces(chunk), chunk.losses_owed.unwrap_or(0));
            let found = found.map(|what| format!("after a drop by n{member}, {what}"));
            monitor.report(self.now_us, Promise::ChunksSurvive, found);
        }
    }

    /// Follows the newest layout. A member that has left in order takes nothing along that was owed.
    pub(crate) fn check_departures(&mut self, monitor: &mut Monitor, before: &Layout) {
        for of in &mut self.members {
            // A leaving member that is no old home is forgotten by the very layout that removes it.
            let was_removed = of.was_removed;
            of.was_removed |= match self.layout.role(of.id) {
                Some(role) => role == MemberRole::Gone,
                None => of.removal_based_on == Some(before.stamp()),
            };
            if of.was_removed && !was_removed && self.layout.role(of.id).is_none() {
                monitor.decline(
                    Promise::ChunksSurvive,
                    "a member that has left may have been removed, so it owes no pieces",
                );
            }
        }
        if before
            .members()
            .iter()
            .all(|member| self.layout.role(member.id).is_some())
        {
            return;
        }
        let mut kept = monitor.chunks.by_id.values().filter(|chunk| chunk.is_kept());
        let found = kept.find_map(|chunk| {
            // A removal may have left a slot empty, and a drain that had begun before does not wait for that (rule E8).
            let losses_in = |layout: &Layout| {
                let slots = chunk.placement(layout).pieces();
                let empty_count = slots.filter(|(_, home)| home.is_none()).count();
                losses_when_complete(chunk, layout).saturating_sub(empty_count)
            };
            // The layout that lets the member go may also begin a step, whose pieces nobody has made yet.
            let losses = losses_in(before).min(losses_in(&self.layout)).min(chunk.losses_owed?);
            pieces::check_disks(chunk, &self.counted_pieces(chunk), losses)
        });
        let found = found.map(|what| format!("after a member has left, {what}"));
        monitor.report(self.now_us, Promise::ChunksSurvive, found);
    }

    /// In a silent cluster each home holds its piece, and nothing else.
    pub fn check_pieces_at_rest(&self, monitor: &mut Monitor) {
        let find = |is_lenient: bool| {
            monitor.chunks.by_id.values().find_map(|chunk| {
                let was_hinted = |machine: usize| self.members[machine].disk.was_hinted(chunk.id);
                // A piece may be synced before its row of the worklist. It was not acknowledged then, and the sweep finds it.
                // A handover also leaves the pieces of garbage that wrong parity makes unreadable (rule E7).
                let is_unreadable_garbage = || {
                    let mut disks = self.members.iter().map(|of| &of.disk.store);
                    chunk.wrong_parity.is_some() && !disks.any(|disk| names::is_named(disk, chunk.id.part))
                };
                let awaits_sweep = |machine: usize| {
                    is_lenient
                        && !self.plan.forgets()
                        && (self.members[machine].has_lost_batches || is_unreadable_garbage())
                };
                pieces::check_at_rest(
                    chunk,
                    &self.pieces_on(chunk, |_| true),
                    &self.layout,
                    &self.ids,
                    was_hinted,
                    awaits_sweep,
                )
            })
        };
        let (found, unexcused) = (find(false), find(true));
        let excuse = unexcused.is_none().then_some(Exemption::StrayAwaitsSweep);
        monitor.report_unless(self.now_us, Promise::PiecesAtHome, unexcused.or(found), excuse);
    }

    /// A wrong sum would hide a missing piece, and a restart would erase the evidence before the end of the run (rule A2).
    pub(crate) fn check_chunk_sums(&mut self, monitor: &mut Monitor, member: usize) {
        let of = &mut self.members[member];
        let now = of.clock.read(self.now_us);
        let Process::Up(node) = &mut of.process else { return };
        let wrong = node.count_wrong_chunk_sums(now, &mut of.disk.store);
        let found = (wrong != Ok(0)).then(|| format!("n{member} keeps {wrong:?} wrong sums of chunks"));
        monitor.report(self.now_us, Promise::Converged, found);
    }
}
