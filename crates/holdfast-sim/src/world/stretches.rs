//! Stretches steps of the protocol, and aims faults into them.
//!
//! A simulated member has few keys, so a handover or a refill that takes hours in a real cluster would end within
//! milliseconds, and no fault would meet it. During a *stretch*, messages or disk operations of one kind get through only
//! on a beat. An exchange of many messages then stays open for many beats, and still advances unless its timeouts are
//! shorter. All other work keeps its speed. FoundationDB's `BUGGIFY` has the same aim, but switches inside the product.
//!
//! A stretch loses nothing, and delays each message by less than the shortest message life (rule G2).

use std::ops::Range;

use holdfast_core::node::Input;
use holdfast_core::types::disk_class::DiskClass;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::wire::layout_message::{LayoutReply, LayoutRequest};
use holdfast_core::wire::link::Transfer;
use holdfast_core::wire::message::{Envelope, Message, WritePurpose};
use holdfast_core::wire::piece_message::PieceRequest;
use holdfast_core::wire::round_message::RoundRequest;

use super::reach::Payload;
use super::{Event, World};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::plan::SlowStep;
use crate::rng::{Rng, Stream};

/// The shortest and the longest time between two beats.
const BEAT_US: (u64, u64) = (150_000, 4_000_000);
/// The shortest and the longest stretch.
const LASTS_US: (u64, u64) = (2_000_000, 16_000_000);
/// The longest time before the first stretch of a kind, and between two of them.
const REST_US_MAX: u64 = 12_000_000;
/// So many of a thousand stretches get a fault, which strikes within this many beats.
const AIMED_PER_MILLE: u64 = 600;
const AIMED_WITHIN_BEATS: u64 = 3;
/// A fault that is aimed at a step outside a stretch follows it within this time.
const FOLLOWS_US_MAX: u64 = 50_000;

/// A time in which the steps of one kind wait for a beat. The last beat is at its end.
#[derive(Clone, Debug)]
pub(super) struct Stretch {
    pub(super) step: SlowStep,
    /// The sender and the receiver whose steps wait. `None`: any. A disk's machine is both.
    pub(super) ends: [Option<usize>; 2],
    pub(super) during_us: Range<u64>,
    pub(super) beat_us: u64,
    /// Whether the checkers accept it as a cause of a late answer.
    pub(super) is_excuse: bool,
}

impl Stretch {
    /// The beat for which a step waits that would otherwise end at `at_us`.
    fn beat_after(&self, step: SlowStep, [from, to]: [usize; 2], at_us: u64) -> Option<u64> {
        let is_meant = self.ends[0].is_none_or(|end| end == from) && self.ends[1].is_none_or(|end| end == to);
        (self.step == step && is_meant && self.during_us.contains(&at_us)).then(|| {
            let beats = (at_us - self.during_us.start) / self.beat_us + 1;
            (self.during_us.start + beats * self.beat_us).min(self.during_us.end)
        })
    }
}

pub(super) struct Stretches {
    rng: Rng,
    /// Those that have not ended yet.
    planned: Vec<Stretch>,
    /// The kinds that the seed has drawn, each with the time from which such a step begins the next stretch.
    rests: Vec<(SlowStep, u64)>,
}

impl Stretches {
    pub(super) fn new(seed: u64, steps: &[SlowStep]) -> Self {
        let mut rng = Rng::numbered(seed, Stream::Stretches, 1);
        Self {
            planned: Vec::new(),
            rests: steps.iter().map(|step| (*step, rng.below(REST_US_MAX))).collect(),
            rng,
        }
    }

    pub(super) fn add(&mut self, now_us: u64, stretch: Stretch) {
        self.planned.retain(|planned| now_us < planned.during_us.end);
        self.planned.push(stretch);
    }
}

impl SlowStep {
    fn of(envelope: &Envelope) -> Option<Self> {
        let is_background = DiskClass::of_request(envelope.header.request) == DiskClass::Background;
        let is_of_layout = matches!(envelope.message, Message::Layout { .. } | Message::LayoutReply { .. });
        Some(match &envelope.message {
            Message::Write(write) => match write.purpose {
                WritePurpose::Handoff if write.stands_for.is_empty() => Self::Handoff,
                WritePurpose::Repair if write.stands_for.is_empty() => Self::Repair,
                _ => Self::Replication,
            },
            Message::Pull { .. } | Message::PullReply { .. } => Self::Repair,
            other if Transfer::of(other).is_some() && is_background && !is_of_layout => Self::Transfer,
            other if matches!(Transfer::of(other), Some(Transfer::Piece(_))) => Self::Replication,
            Message::WriteMultipart { check_open: true, .. } => Self::Replication,
            Message::WriteMultipart { .. } | Message::Read { to_merge: true, .. } => Self::Repair,
            Message::ReadReply { .. } | Message::ListReply { .. } => Self::ReadReply,
            Message::Forward { .. } | Message::GoAheadRequest { .. } | Message::GoAheadGrant { .. } => Self::Forwarding,
            Message::Compare { .. } | Message::CompareReply { .. } => Self::Comparison,
            Message::Announce { .. } | Message::Announced { .. } => Self::Announcement,
            Message::GcRequest { .. } | Message::GcReply { .. } => Self::Collection,
            Message::Piece { ask, .. } if matches!(**ask, PieceRequest::Confirm(_)) => Self::Handover,
            Message::Piece { .. } | Message::PieceReply { .. } => Self::Rebuild,
            Message::Round { ask, .. } => match **ask {
                RoundRequest::Prepare { .. } | RoundRequest::Accept(..) => Self::Ballot,
                RoundRequest::Commit(..) => Self::Commit,
                RoundRequest::Copy(_) => Self::Refill,
            },
            Message::RoundReply { .. } => Self::Ballot,
            Message::Layout { ask, .. } => match **ask {
                LayoutRequest::Prepare(_) | LayoutRequest::Accept(..) => Self::Vote,
                LayoutRequest::Adopt(_) | LayoutRequest::Report | LayoutRequest::Half(_) => Self::LayoutNews,
                LayoutRequest::Digests(..) | LayoutRequest::Fetch(..) => Self::Fill,
                LayoutRequest::Lacks(..) | LayoutRequest::Merge(_) | LayoutRequest::Turn(_) => Self::Handover,
            },
            Message::LayoutReply { result: Ok(reply), .. } => match reply {
                LayoutReply::Vote(_) => Self::Vote,
                LayoutReply::Report(_) | LayoutReply::Half(_) => Self::LayoutNews,
                LayoutReply::Digests(_) | LayoutReply::Rows(_) => Self::Fill,
                LayoutReply::Lacking(_) | LayoutReply::Merged | LayoutReply::Wait(_) => Self::Handover,
            },
            _ => return None,
        })
    }

    /// The requests of clients that may wait for it. Its delay excuses no others.
    const fn delays(self) -> &'static [Payload] {
        match self {
            Self::Replication | Self::Sync | Self::Load | Self::LayoutNews => &[Payload::Records, Payload::Chunks],
            Self::Forwarding | Self::ReadReply | Self::Ballot | Self::Commit | Self::Announcement => {
                &[Payload::Records]
            }
            Self::ChunkOperation => &[Payload::Chunks],
            Self::Vote
            | Self::Fill
            | Self::Handover
            | Self::Handoff
            | Self::Transfer
            | Self::Rebuild
            | Self::Comparison
            | Self::Repair
            | Self::Refill
            | Self::Collection => &[],
        }
    }

    /// So many of a thousand get a fault in any seed, because a change of the layout has so few of them.
    const fn aimed_per_mille(self) -> u64 {
        match self {
            Self::Vote | Self::Fill | Self::Handover => 8,
            _ => 0,
        }
    }

    const fn situation(self) -> Situation {
        match self {
            Self::Vote => Situation::VotesStretched,
            Self::Handover => Situation::HandoversStretched,
            Self::Handoff => Situation::HandoffsStretched,
            Self::Comparison => Situation::ComparisonsStretched,
            Self::Refill => Situation::RefillsStretched,
            Self::Commit => Situation::CommitsStretched,
            Self::Collection => Situation::CollectionsStretched,
            Self::Sync | Self::ChunkOperation | Self::Load => Situation::DiskStepsStretched,
            _ => Situation::OtherStepsStretched,
        }
    }
}

impl World {
    /// When a message arrives that its link would deliver at `at_us`.
    pub(super) fn stretch_message(
        &mut self,
        monitor: &mut Monitor,
        ends: [usize; 2],
        sent: &Envelope,
        at_us: u64,
    ) -> u64 {
        let is_filling =
            |end: usize| !self.is_gateway(end) && self.node_of(end).is_some_and(|node| node.trust() == Trust::Filling);
        let step = match SlowStep::of(sent) {
            Some(SlowStep::Comparison | SlowStep::Repair) if ends.into_iter().any(is_filling) => SlowStep::Refill,
            Some(step) => step,
            None => return at_us,
        };
        self.stretch(monitor, step, ends, at_us)
    }

    /// When a step ends that would otherwise end at `at_us`. It may begin a stretch.
    pub(super) fn stretch(&mut self, monitor: &mut Monitor, step: SlowStep, ends: [usize; 2], at_us: u64) -> u64 {
        if !self.are_faults_striking() {
            return at_us;
        }
        let is_rested = |(kind, from_us): &(SlowStep, u64)| *kind == step && *from_us <= self.now_us;
        if let Some(at) = self.stretches.rests.iter().position(is_rested) {
            self.stretches.rests[at].1 = self.begin_stretch(monitor, step, ends, at_us);
        } else if step.aimed_per_mille() > 0 && self.stretches.rng.per_mille(step.aimed_per_mille()) {
            let after_us = self.stretches.rng.spread(10, FOLLOWS_US_MAX);
            self.aim_fault(monitor, ends, self.now_us + after_us);
        }
        let planned = self.stretches.planned.iter();
        let beats = planned.filter_map(|it| Some((it.beat_after(step, ends, at_us)?, it.is_excuse)));
        let Some((beat_us, is_excuse)) = beats.max() else {
            return at_us;
        };
        for payload in step.delays().iter().filter(|_| is_excuse) {
            let until_us = &mut self.contacts[ends[0]][ends[1]].stretched_us[*payload as usize];
            *until_us = beat_us.max(*until_us);
        }
        beat_us
    }

    /// Stretches this step and its like: all of them, those of its sender, or those of its receiver. Returns when the next
    /// stretch of the kind may begin.
    fn begin_stretch(&mut self, monitor: &mut Monitor, step: SlowStep, [from, to]: [usize; 2], from_us: u64) -> u64 {
        let rng = &mut self.stretches.rng;
        let stretch = Stretch {
            step,
            ends: *rng.pick(&[[None, None], [Some(from), None], [None, Some(to)]]),
            during_us: from_us..from_us + rng.between(LASTS_US.0, LASTS_US.1),
            beat_us: rng.spread(BEAT_US.0, BEAT_US.1),
            is_excuse: !step.delays().is_empty(),
        };
        let rests_until_us = stretch.during_us.end + rng.below(REST_US_MAX);
        if rng.per_mille(AIMED_PER_MILLE) {
            let at_us = rng.between(
                from_us,
                stretch
                    .during_us
                    .end
                    .min(from_us + AIMED_WITHIN_BEATS * stretch.beat_us),
            );
            self.aim_fault(monitor, [from, to], at_us);
        }
        monitor.coverage.note(step.situation());
        monitor.trace.line(self.now_us, || format!("FAULT {stretch:?}"));
        self.stretches.add(self.now_us, stretch);
        rests_until_us
    }

    /// Plans a fault for one end of a step: mostly one of the seed's kinds, and otherwise the loss of its connections.
    fn aim_fault(&mut self, monitor: &mut Monitor, ends: [usize; 2], at_us: u64) {
        let member = *self.stretches.rng.pick(&ends);
        if !self.is_gateway(member) {
            monitor.coverage.note(Situation::FaultsAimed);
            let event = if self.stretches.rng.per_mille(250) {
                Event::DropConnections(member)
            } else {
                Event::BeginFault(Some(member))
            };
            self.queue.push(at_us, event);
        }
    }

    /// A running member loses all its connections, and makes them again within seconds.
    pub(super) fn drop_connections(&mut self, monitor: &mut Monitor, member: usize) {
        if !self.are_faults_striking() || self.members[member].running(self.now_us).is_none() {
            return;
        }
        self.members[member].struck_us = self.now_us;
        (monitor.trace).line(self.now_us, || format!("FAULT n{member} loses its connections"));
        for peer in (0..self.members.len()).filter(|peer| *peer != member) {
            if self.members[member].connected_to[peer].take().is_some() {
                self.feed(monitor, member, Input::PeerDown(self.ids[peer]));
                self.plan_detection(member, peer, 200_000, 3_000_000);
            }
        }
    }

    /// Until when a stretch delays a request of one member to another: on its way, on the other's disk, or in its reply.
    pub(crate) fn stretched_until_us(&self, payload: Payload, from: usize, to: usize) -> u64 {
        let until_us = |one: usize, other: usize| self.contacts[one][other].stretched_us[payload as usize];
        until_us(from, to).max(until_us(to, to)).max(until_us(to, from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_waits_for_the_next_beat_but_not_beyond_the_end_and_others_pass() {
        let stretch = Stretch {
            step: SlowStep::Handover,
            ends: [Some(1), None],
            during_us: 100..350,
            beat_us: 100,
            is_excuse: false,
        };
        let beats = [99, 100, 199, 200, 300, 350].map(|at_us| stretch.beat_after(SlowStep::Handover, [1, 2], at_us));
        assert_eq!(beats, [None, Some(200), Some(200), Some(300), Some(350), None]);
        assert_eq!(stretch.beat_after(SlowStep::Handover, [2, 1], 100), None);
        assert_eq!(stretch.beat_after(SlowStep::Fill, [1, 2], 100), None);
    }
}
