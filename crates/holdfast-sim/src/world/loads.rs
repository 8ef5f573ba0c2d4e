//! Loads of rows (rule Q5). Cached rows are there at once, as in the runtime. The others take a
//! while each, so loads overtake each other, and a slow disk refuses some.

use std::sync::Arc;

use holdfast_core::layout::Layout;
use holdfast_core::node::Input;
use holdfast_core::registry::Registry;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::storage::ReadError;
use holdfast_core::wire::effect::Effect;
use holdfast_core::wire::load::{Load, LoadToken};
use holdfast_core::wire::message::{Envelope, Message};
use holdfast_store::LoadedRows;

use super::effects::DISK_US_MAX;
use super::situations::note_input;
use super::{Event, Process, World};
use crate::exemptions::Exemption;
use crate::monitor::Monitor;
use crate::observation::Cause;
use crate::plan::SlowStep;
use crate::trace_text;

/// Loads that a slow disk refuses because too many wait, per mille.
const REFUSED_PER_MILLE: u64 = 20;

pub(crate) struct PendingLoad {
    pub(super) member: usize,
    incarnation: u32,
    token: LoadToken,
    load: Arc<Load>,
    /// The step that follows has the cause of the one that asked.
    cause: Cause,
    result: Result<(), ReadError>,
    /// What said, when the load began, which rows the node shares with which member.
    homes: Option<(Arc<Layout>, Arc<Registry>)>,
}

impl World {
    pub(super) fn begin_loads(
        &mut self,
        monitor: &mut Monitor,
        member: usize,
        cause: Cause,
        loads: Vec<(LoadToken, Arc<Load>)>,
    ) {
        let (incarnation, slowness) = (self.members[member].incarnation, self.members[member].slowness);
        for (token, load) in loads {
            let mut pending = PendingLoad {
                member,
                incarnation,
                token,
                load,
                cause,
                result: Ok(()),
                homes: self.homes_known_to(member),
            };
            let begins_us = self.stretch(monitor, SlowStep::Load, [member; 2], self.now_us);
            if self.refuses_handed_over_write(monitor, member, cause) {
                pending.result = Err(ReadError::Overloaded);
            } else if begins_us == self.now_us && !self.load_rng.per_mille(self.plan.cold_loads) {
                self.load_done(monitor, pending);
                continue;
            }
            if slowness > 1 && self.load_rng.per_mille(REFUSED_PER_MILLE) {
                pending.result = Err(ReadError::Overloaded);
            }
            let mut latency_us = self.load_rng.below(self.plan.sync_us * slowness);
            if self.plan.has_disk_queues {
                latency_us = self.members[member].queue_for_arm(self.now_us, latency_us);
            }
            let latency_us = latency_us.min(DISK_US_MAX);
            self.queue
                .push(begins_us + latency_us, Event::LoadDone(Box::new(pending)));
        }
    }

    /// The rows are read only now. The checker asks whether a load names what its step reads, and
    /// `holdfast-store` has tests of its own for rows that change during a load.
    pub(super) fn load_done(&mut self, monitor: &mut Monitor, pending: PendingLoad) {
        let of = &self.members[pending.member];
        if of.incarnation != pending.incarnation || !of.is_up() {
            return;
        }
        let mut rows = LoadedRows::read(&of.disk.store, &pending.load);
        if pending.result.is_err() {
            let refused = (self.now_us, pending.member, std::mem::take(&mut rows));
            self.reads.refused_loads.push(refused);
        }
        let excuse = (pending.homes != self.homes_known_to(pending.member)).then_some(Exemption::LoadOvertaken);
        let input = Input::Loaded(pending.token, pending.result);
        self.feed_loaded(monitor, pending.member, input, pending.cause, rows, excuse);
    }

    /// Gives a node an input for which these rows were loaded. It may read others only with an `excuse`.
    pub(super) fn feed_loaded(
        &mut self,
        monitor: &mut Monitor,
        member: usize,
        input: Input,
        cause: Cause,
        rows: LoadedRows,
        excuse: Option<Exemption>,
    ) {
        note_input(self, monitor, member, &input);
        self.age_writes();
        if let Input::PeerUp(peer) | Input::PeerDown(peer) = &input
            && let Some(peer) = self.number_of(*peer)
        {
            self.contacts[member][peer].connected_us = self.now_us;
        }
        self.note_input_for_claims(member, &input);
        let of = &mut self.members[member];
        let now = of.clock.read(self.now_us);
        let (mut effects, is_loaded) = (Vec::new(), matches!(input, Input::Loaded(..)));
        if let Process::Up(node) = &mut of.process {
            let (kind, trust) = (trace_text::input_kind(&input), node.trust());
            of.disk.reads.begin_step(rows);
            let index_errors = of.disk.index_errors.get();
            node.handle(now, input, &mut of.disk, &mut effects);
            if node.trust() != Trust::Sound {
                of.abstained_us = u64::MAX;
            } else if trust != Trust::Sound || of.abstained_us == u64::MAX {
                of.abstained_us = self.now_us;
            }
            let has_index_failed = of.disk.index_errors.get() != index_errors;
            self.check_loaded(monitor, member, kind, has_index_failed, excuse);
        }
        // Once a request has sent its write, its further loads are for replies, which may demand a second fan-out (rule D4).
        let is_of_cause = |request| matches!(cause, Cause::Granted(_)) || cause.request() == Some(request);
        let sends_write = |effect: &Effect| matches!(effect, Effect::Send(_, Envelope { header, message: Message::Write(_) }) if is_of_cause(header.request));
        let has_begun = is_loaded && effects.iter().any(sends_write);
        let mut for_replies = Vec::new();
        effects.retain(|effect| match effect {
            Effect::Load(token, load) if has_begun => {
                for_replies.push((*token, load.clone()));
                false
            }
            _ => true,
        });
        self.after_step(monitor, member, cause, effects);
        if !self.members[member].has_left {
            self.begin_loads(monitor, member, Cause::Other, for_replies);
        }
    }

    fn homes_known_to(&self, member: usize) -> Option<(Arc<Layout>, Arc<Registry>)> {
        match &self.members[member].process {
            Process::Up(node) => Some((node.layout().clone(), node.registry())),
            _ => None,
        }
    }
}
