//! *After a loss within the budget every request succeeds, and half of a machine serves reads* (rules T1, T2, T5).
//!
//! No other fault is active then, so a failure has no other cause.

use holdfast_core::layout::{Layout, MemberRole};
use holdfast_core::types::ids::{NodeId, SYSTEM_BUCKET};
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::place::Place;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::request::{Answer, Request, StateChange, WriteFault};
use holdfast_store::MemoryStore;

use crate::checkers::layouts::epochs;
use crate::coverage::Situation;
use crate::machine_set::MachineSet;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::world::losses::ChangedVersion;
use crate::world::{InFlight, World};

/// A cluster of which some disks were destroyed.
struct Survivors<'a> {
    layout: &'a Layout,
    ids: &'a [NodeId],
    stores: Vec<&'a MemoryStore>,
    destroyed: MachineSet,
    /// No majority is left, but half of a single machine.
    is_half: bool,
    has_lost_zone: bool,
}

impl Survivors<'_> {
    /// The promise by which a request must succeed, if there is one.
    fn promise_for(&self, request: &Request, has_restarted: bool) -> Option<Promise> {
        if !self.is_half {
            let wants_all_homes = matches!(request, Request::Put(put) if put.w.is_some());
            return (!wants_all_homes).then_some(Promise::SurvivorsServe);
        }
        let (settings, key) = match request {
            Request::Get(get) => (get.settings, Some(&get.key.key)),
            Request::List(list) => (list.settings, None),
            other => return matches!(other, Request::ReadChunk(_)).then_some(Promise::HalvesRead),
        };
        let proposals = self.stores.iter().flat_map(|store| store.rows(Space::Proposals));
        let mut proposed = proposals.filter_map(|(row, _)| Place::parse(row));
        let awaits_round = (settings.strict || settings.id == SYSTEM_BUCKET)
            && proposed.any(|(place, _)| place.bucket == settings.id && key.is_none_or(|key| *key == place.key));
        let may_fail = awaits_round || settings.strict && has_restarted;
        (!may_fail).then_some(Promise::HalvesRead)
    }

    /// Why a write was allowed to fail with this answer.
    fn excuse(&self, answer: &Answer, changed: Option<ChangedVersion>, is_from_gateway: bool) -> Option<&'static str> {
        let Answer::WriteFailed(error) = answer else {
            return None;
        };
        if error.fault == WriteFault::CommitDeadlinePassed {
            return Some("the client has spent the time of its body on retries during the earlier faults");
        }
        // No budget covers spares, or a zone, which may be taking writes alone (rules V8, Z2).
        let is_uncovered = |node: &NodeId| {
            (self.has_lost_zone || self.layout.role(*node) == Some(MemberRole::Spare))
                && self.destroyed.iter().any(|disk| self.ids[disk] == *node)
        };
        // A member must say that nothing has changed. A gateway that has asked several members reports an unknown outcome,
        // and this check cannot tell that from one which the gateway relays.
        let is_excused = (error.state == StateChange::Unchanged
            || error.state == StateChange::Unknown && is_from_gateway)
            && matches!(&error.fault, WriteFault::Unavailable { needed: 1, reached: 0, down }
                if !down.is_empty() && down.iter().all(is_uncovered))
            && changed.is_some_and(|changed| self.needs_whole_read(&changed));
        is_excused.then_some("a whole read waits for a destroyed spare or zone")
    }

    /// Whether a round cannot do without the destroyed members: it locks a null version, or a surviving home lacks the
    /// version, which a silent zone may hold alone (rules V8, Z2).
    fn needs_whole_read(&self, changed: &ChangedVersion) -> bool {
        let (partition, copies) = (changed.partition, changed.settings.copies());
        let is_left = |machine: &usize| {
            !self.destroyed.has(*machine) && self.layout.is_home(self.ids[*machine], partition, copies)
        };
        let mut homes = (0..self.ids.len()).filter(is_left);
        changed.is_lock && changed.version.is_null()
            || self.has_lost_zone && changed.settings.sloppy && homes.any(|home| !changed.is_held_by(self.stores[home]))
    }
}

/// Checks the answer to a request that had to succeed.
fn check_answer(member: usize, answer: &Answer, took_us: u64) -> Option<String> {
    epochs::check_undisturbed(answer, took_us)
        .map(|_| format!("n{member} fails a request after a loss within the budget: {answer:?}"))
}

impl World {
    fn survivors(&self) -> Option<Survivors<'_>> {
        self.loss.as_ref().map(|loss| Survivors {
            layout: &self.layout,
            ids: &self.ids,
            stores: self.members.iter().map(|of| &of.disk.store).collect(),
            destroyed: loss.disks,
            is_half: loss.leaves_half,
            has_lost_zone: loss.is_zone,
        })
    }

    /// The promise by which a request that begins now must succeed.
    pub(crate) fn promise_of_service(&self, request: &Request) -> Option<Promise> {
        let mut nodes = self.members.iter().filter_map(|of| of.running(self.now_us));
        let survivors = self.is_service_owed().then(|| self.survivors())??;
        survivors.promise_for(request, nodes.any(|node| node.trust() != Trust::Sound))
    }

    pub(crate) fn check_service(&self, monitor: &mut Monitor, asked: &InFlight, answer: &Answer) {
        let Some(promise) = asked.owed_by else { return };
        monitor.coverage.note(if promise == Promise::HalvesRead {
            Situation::ReadsOfHalves
        } else {
            Situation::RequestsAfterLoss
        });
        let excuse =
            (self.survivors()).and_then(|left| left.excuse(answer, asked.changed, self.is_gateway(asked.member)));
        match excuse {
            Some(reason) => monitor.decline(promise, reason),
            None => {
                let found = check_answer(asked.member, answer, self.now_us - asked.arrival_us);
                monitor.report(self.now_us, promise, found);
            }
        }
    }
}
