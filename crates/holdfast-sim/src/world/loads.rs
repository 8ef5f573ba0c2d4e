//! Loads of rows (rule Q5). Cached rows are there at once, as in the runtime. The others take a
//! while each, so loads overtake each other, and a slow disk refuses some.

use std::sync::Arc;

use holdfast_core::layout::Layout;
use holdfast_core::node::Input;
use holdfast_core::registry::Registry;
use holdfast_core::types::storage::ReadError;
use holdfast_core::wire::load::{Load, LoadToken};
use holdfast_store::LoadedRows;

use super::effects::DISK_US_MAX;
use super::{Event, Process, World};
use crate::monitor::Monitor;
use crate::observation::Cause;

/// Loads that a slow disk refuses because too many wait, per mille.
const REFUSED_PER_MILLE: u64 = 20;

pub(super) struct PendingLoad {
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
            if !self.load_rng.per_mille(self.plan.cold_loads) {
                self.load_done(monitor, pending);
                continue;
            }
            if slowness > 1 && self.load_rng.per_mille(REFUSED_PER_MILLE) {
                pending.result = Err(ReadError::Overloaded);
            }
            let latency_us = self.load_rng.below(self.plan.sync_us * slowness).min(DISK_US_MAX);
            self.queue
                .push(self.now_us + latency_us, Event::LoadDone(Box::new(pending)));
        }
    }

    /// The rows are read only now. The checker asks whether a load names what its step reads, and
    /// `holdfast-store` has tests of its own for rows that change during a load.
    pub(super) fn load_done(&mut self, monitor: &mut Monitor, pending: PendingLoad) {
        let of = &self.members[pending.member];
        if of.incarnation != pending.incarnation || !of.is_up() {
            return;
        }
        if pending.result.is_err() {
            monitor.gave_up_us.insert(self.ids[pending.member], self.now_us);
        }
        let rows = pending.result.map(|()| LoadedRows::read(&of.disk.store, &pending.load));
        // A scan skips the buckets that it will not need, so a change of homes makes it miss rows.
        let rows = (pending.homes == self.homes_known_to(pending.member)).then(|| rows.unwrap_or_default());
        let input = Input::Loaded(pending.token, pending.result);
        self.feed_loaded(monitor, pending.member, input, pending.cause, rows);
    }

    fn homes_known_to(&self, member: usize) -> Option<(Arc<Layout>, Arc<Registry>)> {
        match &self.members[member].process {
            Process::Up(node) => Some((node.layout().clone(), node.registry())),
            _ => None,
        }
    }
}
