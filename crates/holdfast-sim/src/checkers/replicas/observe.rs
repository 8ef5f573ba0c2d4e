//! Shows these checkers what the world's members do, and reports their verdicts.

use holdfast_core::node::Input;
use holdfast_core::types::ids::{NodeId, ObjectKey};
use holdfast_core::wire::effect::Effect;
use holdfast_core::wire::message::{Envelope, Message, ShardRows, WalkEnd};

use super::{DiskViews, MemberStep, Objection, Ruling};
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::truth::row_history::DiskView;
use crate::world::{Process, SimulatedMachine, World};

/// No coordinator counts a vote for longer, whatever the life of messages (rule C6).
const VOTE_LIFE_MS_MAX: u64 = 10_000;

impl SimulatedMachine {
    pub(crate) fn disk_view(&self) -> DiskView<'_> {
        let disk = &self.disk;
        let lost_us = (self.is_disk_lost).then(|| disk.past_rows.begun_us().unwrap_or(u64::MAX));
        DiskView {
            store: &disk.store,
            history: &disk.past_rows,
            incarnation: self.incarnation,
            replaced_us: lost_us.max(self.retired_us),
            predecessors: &disk.predecessors,
        }
    }
}

impl DiskViews for Vec<SimulatedMachine> {
    fn disk(&self, node: NodeId) -> DiskView<'_> {
        self[node.0 as usize - 1].disk_view()
    }

    fn has_damage(&self) -> bool {
        (self.iter()).any(|of| of.is_disk_lost || !of.disk.rotted.is_empty() || of.disk.store.has_damaged_table)
    }
}

/// `None` unless the member serves.
fn step_of(
    members: &Vec<SimulatedMachine>,
    member: usize,
    now_us: u64,
    message_life_ms: u64,
) -> Option<MemberStep<'_>> {
    let of = &members[member];
    let Process::Up(node) = &of.process else { return None };
    Some(MemberStep {
        now_us,
        me: of.id,
        node,
        clock_ms: of.clock.read(now_us).wall_ms,
        runs_since_us: of.up_since_us.max(of.paused_until_us),
        vote_life_us: message_life_ms.min(VOTE_LIFE_MS_MAX) * 1_000,
        disks: members,
    })
}

fn report(monitor: &mut Monitor, now_us: u64, promise: Promise, verdict: Ruling) {
    match verdict {
        Ok(()) => monitor.report(now_us, promise, None),
        Err(Objection::Broken(what)) => monitor.report(now_us, promise, Some(what)),
        Err(Objection::Declined(reason)) => monitor.decline(promise, reason),
    }
}

impl World {
    pub(crate) fn note_replica_input(&mut self, member: usize, input: &Input) {
        if let Some(step) = step_of(&self.members, member, self.now_us, self.plan.message_life_ms) {
            self.rules.replicas.note_input(&step, input);
        }
    }

    pub(crate) fn check_replica_step(&mut self, monitor: &mut Monitor, member: usize, effects: &[Effect]) {
        let of = &mut self.members[member];
        let writes = of.disk.past_rows.end_step(self.now_us, of.incarnation);
        if let Some(step) = step_of(&self.members, member, self.now_us, self.plan.message_life_ms) {
            for (promise, verdict) in self.rules.replicas.check(&step, &writes, effects) {
                report(monitor, self.now_us, promise, verdict);
            }
        }
    }

    /// Checks a message that a member or the gateway sends.
    pub(crate) fn check_forwarding(&mut self, monitor: &mut Monitor, from: usize, sent: &Envelope) {
        if let Some(verdict) = self.rules.forwards[from].check_sent(self.now_us, sent) {
            report(monitor, self.now_us, Promise::GoAheadsKept, verdict);
        }
    }

    /// Notes the keys within whose versions a reply to a listing ends, because those may move between two scans.
    pub(crate) fn note_cut_scans(&self, monitor: &mut Monitor, from: usize, to: usize, reply: &Message) {
        if let (Message::ListReply { result: Ok(scans), .. }, Some(versions)) = (reply, &mut monitor.versions)
            && let Some(process) = self.rules.replicas.processes.get(&self.id_of(from))
            && let [asked, ..] = process.requests.answered_by(self.id_of(to), reply)
            && let Message::List { walk, .. } = &asked.message
        {
            for scan in scans {
                if let ShardRows::Rows {
                    end: WalkEnd::Within(key, _),
                    ..
                } = scan
                {
                    let (bucket, key) = (walk.bucket, key.clone());
                    versions.scans_cut_us.insert(ObjectKey { bucket, key }, self.now_us);
                }
            }
        }
    }
}
