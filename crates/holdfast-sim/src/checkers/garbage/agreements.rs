//! *Garbage goes only after the right members have agreed at both ends of a gate, and they agree only to what their disks
//! allow* (rules D10, G1, G3, X1).
//!
//! Nearly all that a collector asks about is garbage indeed, so a home that it forgets to ask would seldom have objected. So
//! each order is compared with the answers that were really sent. The collector's answers to itself are no messages.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::layout::{Layout, LayoutStamp};
use holdfast_core::node::HandoverStage;
use holdfast_core::types::garbage::{AbsentMember, GcReply, GcRequest, HintsHeld, ReplacedBody};
use holdfast_core::types::ids::{NodeId, PartId};
use holdfast_core::types::place::Place;
use holdfast_core::types::quorum::majority;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::format::record::decode_row;
use holdfast_core::wire::format::rows::decode_manifest;
use holdfast_core::wire::message::Message;

use crate::checkers::garbage::names::is_named;
use crate::checkers::layouts::fences::{Arrivals, CLOCKS_DISAGREE, Passed};
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::world::World;

/// A gate lasts five message lives. The collector's clock drifts, so the check demands this many milliseconds of a thousand.
const GATE_PER_MILLE: u64 = 5 * 950;

/// All attempts at a put end within a minute, or within this many message lives if that is shorter (rule X1).
const COMMIT_SPAN_MS: u64 = 60_000;
const COMMIT_SPAN_LIVES: u64 = 8;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Question {
    Named(PartId),
    Replaced(PartId),
    /// A tombstone, by its digest.
    Tombstone([u8; 16]),
}

type AbsentMembers = Vec<NodeId>;

#[derive(Debug, Default)]
pub struct Agreements {
    /// When each member has first and last agreed, by collector, question and member.
    agreed_us: BTreeMap<(NodeId, Question, NodeId), (u64, u64)>,
    /// The key of each part about which a collector has asked, and the members that it last meant to do without.
    asked: BTreeMap<(NodeId, PartId), (Place, Option<AbsentMembers>)>,
    /// The parts whose removal has been judged. It is repeated for members that were absent.
    removed: BTreeSet<PartId>,
}

/// Whether an attempt at a body's put may have reached an absent member after the last comparison with it.
fn may_have_second_sibling(member: &AbsentMember, body: &ReplacedBody, span_ms: u64) -> bool {
    let written_ms = body.dot.tick.millis();
    if body.is_new {
        written_ms <= member.left_ms + span_ms
    } else {
        !body.dot.is_imported() && written_ms + span_ms >= member.compared_ms
    }
}

impl World {
    /// Checks a member's answer to a collector, and notes to what it agrees.
    pub(crate) fn check_agreement(
        &mut self,
        monitor: &mut Monitor,
        (member, collector): (usize, NodeId),
        request: &Arrivals,
        reply: &Message,
    ) {
        let Message::GcReply { result: Ok(reply), .. } = reply else {
            return;
        };
        if let GcReply::Hints(held) = reply {
            return self.check_gate_shut(monitor, member, held);
        }
        let Some(Message::GcRequest { ask, .. }) = request.messages.first() else {
            return;
        };
        let agreed: Vec<Question> = match (ask, reply) {
            (GcRequest::Named(asked), GcReply::Named(named)) => {
                let unnamed = asked.iter().filter(|(_, part)| !named.contains(part));
                unnamed.map(|(_, part)| Question::Named(*part)).collect()
            }
            (GcRequest::Tombstones(asked), GcReply::Otherwise(differing)) => {
                let same = (0..).zip(asked).filter(|(at, _)| !differing.contains(at));
                same.map(|(_, tombstone)| Question::Tombstone(tombstone.digest.0))
                    .collect()
            }
            (GcRequest::Replaced(_, bodies), GcReply::Otherwise(objections)) => {
                let agreed = (0..).zip(bodies).filter(|(at, _)| !objections.contains(at));
                for (at, body) in agreed.clone() {
                    let found = (request.unconfirmable.contains(&(at as usize)) && self.must_object(member, body))
                        .then(|| {
                            format!(
                                "n{member} lets {:?} go, but names them or has not replaced their sibling",
                                body.parts
                            )
                        });
                    monitor.report(self.now_us, Promise::NamesReported, found);
                }
                agreed
                    .flat_map(|(_, body)| &body.parts)
                    .map(|part| Question::Replaced(*part))
                    .collect()
            }
            _ => return,
        };
        for question in agreed {
            let times = self
                .rules
                .claims
                .agreements
                .agreed_us
                .entry((collector, question, self.ids[member]));
            times.or_insert((self.now_us, 0)).1 = self.now_us;
        }
    }

    /// Whether a member's disk still names a body, or is a home on which its sibling could return.
    pub(crate) fn must_object(&self, member: usize, body: &ReplacedBody) -> bool {
        let (of, place) = (&self.members[member], &body.place);
        let is_home = (self.node_of(member).zip(self.live_bucket(member, place.bucket)))
            .is_some_and(|(node, settings)| node.layout().is_home(of.id, place.partition, settings.copies()));
        let row = of.disk.store.get(Space::Rows, &place.row_key()).ok().flatten();
        let is_replaced = row.and_then(|row| decode_row(row).ok()).is_some_and(|(_, record)| {
            record.find(body.dot).is_none() && (!place.version.is_null() || record.context().covers(body.dot))
                || !place.version.is_null() && record.is_tombstone()
        });
        let hinted = of
            .disk
            .store
            .rows(Space::HintBodies)
            .filter_map(|(_, row)| decode_manifest(row).ok());
        is_home && !is_replaced
            || hinted
                .flat_map(|manifest| manifest.parts)
                .any(|part| body.parts.contains(&part.id))
            || !of.disk.has_rotted(place) && body.parts.iter().any(|part| is_named(&of.disk.store, *part))
    }

    /// The rows of a former home could bring back what is deleted, and in a joint layout any member may become one (rule L5).
    fn check_gate_shut(&self, monitor: &mut Monitor, member: usize, held: &HintsHeld) {
        let Some(node) = self.node_of(member) else { return };
        // The end of the handover has been checked for such rows, except those that a damaged block hides.
        let has_handed_over = !node.layout().is_joint() && node.move_progress().0 == HandoverStage::Done;
        if has_handed_over && !self.members[member].disk.store.has_damaged_table {
            return;
        }
        let open = BTreeSet::from_iter(
            held.partitions
                .iter()
                .filter(|(_, holds, _)| !holds)
                .map(|(at, ..)| *at),
        );
        let is_wrong = !open.is_empty()
            && (node.layout().is_joint()
                || self
                    .former_rows(member)
                    .any(|(_, place)| open.contains(&place.partition)));
        let found = is_wrong
            .then(|| format!("n{member} opens the gate in a joint layout, or beside rows of which it is no home"));
        monitor.report(self.now_us, Promise::GateHeld, found);
    }

    /// Notes a collector's question, or checks its order.
    pub(crate) fn check_collector(
        &mut self,
        monitor: &mut Monitor,
        member: usize,
        ask: &GcRequest,
        stamp: LayoutStamp,
    ) {
        let Some(layout) = self
            .node_of(member)
            .map(|node| node.layout().clone())
            .filter(|own| own.stamp() == stamp)
        else {
            return;
        };
        let (collector, asked) = (self.ids[member], &mut self.rules.claims.agreements.asked);
        match ask {
            GcRequest::Named(parts) => {
                for (place, part) in parts {
                    asked.entry((collector, *part)).or_insert_with(|| (place.clone(), None));
                }
            }
            GcRequest::Replaced(absent, bodies) => {
                let span_ms = COMMIT_SPAN_MS.min(COMMIT_SPAN_LIVES * self.plan.message_life_ms);
                let risky = bodies.iter().find(|body| {
                    absent
                        .iter()
                        .any(|member| may_have_second_sibling(member, body, span_ms))
                });
                let found = risky.map(|body| {
                    format!(
                        "n{member} would collect {:?}, which is neither old nor new for {absent:?}",
                        body.parts
                    )
                });
                monitor.report(self.now_us, Promise::HomesAgreed, found);
                for (body, part) in bodies
                    .iter()
                    .flat_map(|body| body.parts.iter().map(move |part| (body, part)))
                {
                    let absent = absent.iter().map(|member| member.node).collect();
                    asked.insert((collector, *part), (body.place.clone(), Some(absent)));
                }
            }
            GcRequest::Committed(parts) => self.check_swept(monitor, member, parts),
            GcRequest::Erase(tombstones) => {
                for tombstone in tombstones {
                    let question = Question::Tombstone(tombstone.digest.0);
                    let unasked = self
                        .homes_of(member, &layout, &tombstone.place)
                        .map(|homes| self.find_unagreed(collector, &question, homes));
                    self.report_order(monitor, member, &tombstone.place, unasked);
                }
            }
            GcRequest::Remove(ranges) => {
                for range in ranges {
                    if self.rules.claims.agreements.removed.insert(range.part) {
                        self.check_removal_order(monitor, member, &layout, range.part);
                    }
                }
            }
            _ => {}
        }
    }

    fn homes_of(&self, member: usize, layout: &Layout, place: &Place) -> Option<Vec<NodeId>> {
        Some(
            layout
                .homes(place.partition, self.live_bucket(member, place.bucket)?.copies())
                .collect(),
        )
    }

    fn find_unagreed(&self, collector: NodeId, question: &Question, members: Vec<NodeId>) -> Option<String> {
        let gate_us = GATE_PER_MILLE * self.plan.message_life_ms;
        let has_agreed = |member: &NodeId| {
            let times = self
                .rules
                .claims
                .agreements
                .agreed_us
                .get(&(collector, question.clone(), *member));
            *member == collector || times.is_some_and(|(first_us, last_us)| first_us + gate_us <= *last_us)
        };
        let member = members.into_iter().find(|member| !has_agreed(member))?;
        Some(format!(
            "{member} has not agreed to {question:?} at both ends of a gate"
        ))
    }

    /// `verdict` is `None` if the homes are unknown.
    #[allow(clippy::option_option, reason = "a verdict may be missing, or find nothing")]
    fn report_order(&self, monitor: &mut Monitor, member: usize, place: &Place, verdict: Option<Option<String>>) {
        let Some(found) = verdict else {
            return monitor.decline(Promise::HomesAgreed, "the bucket is unknown or deleted");
        };
        let found = found.map(|why| format!("n{member} collects garbage of {:?}, but {why}", place.key));
        monitor.report(self.now_us, Promise::HomesAgreed, found);
    }

    fn check_removal_order(&self, monitor: &mut Monitor, member: usize, layout: &Layout, part: PartId) {
        let collector = self.ids[member];
        let Some((place, absent)) = self.rules.claims.agreements.asked.get(&(collector, part)) else {
            return monitor.decline(
                Promise::HomesAgreed,
                "the collector has asked no other member about the part",
            );
        };
        let by_all_homes = self
            .homes_of(member, layout, place)
            .map(|homes| self.find_unagreed(collector, &Question::Named(part), homes));
        let verdict = match (by_all_homes, absent, self.live_bucket(member, place.bucket)) {
            (Some(Some(_)), Some(absent), Some(row)) => {
                let sets = [
                    layout.old_homes(place.partition, row.copies()).collect(),
                    layout.new_homes(place.partition, row.copies()).to_vec(),
                ];
                let is_outvoted =
                    sets.iter()
                        .zip(layout.effective_settings(row))
                        .all(|(homes, settings): (&Vec<_>, _)| {
                            let present = homes.iter().filter(|home| !absent.contains(home)).count();
                            homes.len() - present < settings.r.into()
                                && present >= majority(homes.len()).max(homes.len().min(settings.w.into()))
                        });
                let present = layout
                    .members()
                    .iter()
                    .map(|member| member.id)
                    .filter(|node| !absent.contains(node));
                let unagreed = self.find_unagreed(collector, &Question::Replaced(part), present.collect());
                Some(
                    unagreed.or_else(|| (!is_outvoted).then(|| format!("the present homes do not outvote {absent:?}"))),
                )
            }
            (verdict, ..) => verdict,
        };
        self.report_order(monitor, member, place, verdict);
    }

    /// A sweep asks only about parts that no message can commit any more.
    fn check_swept(&self, monitor: &mut Monitor, member: usize, parts: &[(Place, PartId)]) {
        let (of, mut deadlines_ms) = (&self.members[member], BTreeMap::<PartId, u64>::new());
        for piece in of.disk.store.pieces() {
            let deadline_ms = deadlines_ms.entry(piece.header.id.part).or_insert(u64::MAX);
            *deadline_ms = piece.header.commit_deadline_ms.min(*deadline_ms);
        }
        let held = parts
            .iter()
            .filter_map(|(_, part)| Some((*deadlines_ms.get(part)?, part)));
        let Some((deadline_ms, part)) = held.max() else {
            return monitor.decline(Promise::DeadlinesKept, "the swept pieces have left the disk");
        };
        let due_ms = deadline_ms.saturating_add(2 * self.plan.message_life_ms);
        match self.has_passed(member, due_ms) {
            Passed::ByBoth => monitor.kept(Promise::DeadlinesKept),
            Passed::ByOne => monitor.decline(Promise::DeadlinesKept, CLOCKS_DISAGREE),
            // The sweep may have chosen the part some time before it asks.
            Passed::ByNeither if self.rules.claims.latest_wall_ms[member] > due_ms => {
                monitor.decline(Promise::DeadlinesKept, "the member's clock has gone back");
            }
            Passed::ByNeither => {
                let what = format!("n{member} sweeps {part:?}, which may still be committed");
                monitor.violated(self.now_us, Promise::DeadlinesKept, what);
            }
        }
    }
}
