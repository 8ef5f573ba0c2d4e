//! How processes start and end, and how they learn which peers they can reach.

use holdfast_core::config::{DEAD_WAIT_MS, NodeConfig};
use holdfast_core::node::{EndCause, Input, Node};
use holdfast_core::types::fingerprint::FingerprintKey;
use holdfast_core::types::ids::ActorId;
use holdfast_core::types::storage::{Storage, WriteSeq};

use super::{ClientIx, Event, Process, World};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::observation::Cause;

/// Peers may consider a process dead that is paused for longer than this.
const STILL_US_MAX: u64 = 2_000_000;

/// How long garbage waits if the cluster collects it within the run, in milliseconds.
const DEAD_WAIT_SHORT_MS: u64 = 2_000;
/// Parts and tombstones in one collection. Few, so that several collections wait at the gate at once.
const COLLECTION_PARTS_FEW: usize = 3;
/// In half of the seeds a collection spans several partitions instead, of which hints may block only some.
const COLLECTION_PARTS_MANY: usize = 40;
/// Lives that a record may name before old ones are forgotten. Few, so that a run gets there.
pub(crate) const LIVES_KEPT_FEW: usize = 4;

/// Time between two comparisons with the next member, in milliseconds. Long, because comparisons
/// would hide missing handoffs.
pub(super) const COMPARE_EVERY_SHORT_MS: u64 = 60_000;

/// Time between two scrubs of a disk, in milliseconds.
const SCRUB_EVERY_SHORT_MS: u64 = 120_000;

/// Idle clients use a node within this time after it starts.
const RUSH_US_MAX: u64 = 400_000;

impl World {
    pub(super) fn start(&mut self, monitor: &mut Monitor, member: usize) {
        let fresh_actor = ActorId(self.rng.next_u64());
        let addresses = self.addresses();
        let of = &mut self.members[member];
        let Some(layout) = of.first_layout.clone().filter(|_| of.is_down() && of.may_run()) else {
            return;
        };
        of.clock.started_us = self.now_us;
        if let Some(uplinks) = &mut self.uplinks {
            uplinks.end_process(self.now_us, member);
            self.queue.push(self.now_us, Event::Uplinks);
        }
        let config = NodeConfig {
            cluster: self.cluster,
            node: of.id,
            layout,
            fresh_actor,
            started_ms: of.clock.read(self.now_us).wall_ms,
            is_disk_lost: of.is_disk_lost,
            gives_up_lost_data: false,
            kernel: if self.plan.kernel_unknown { [0; 16] } else { of.kernel },
            message_life_ms: self.plan.message_life_ms,
            dead_wait_ms: if self.plan.forgets() {
                DEAD_WAIT_SHORT_MS
            } else {
                DEAD_WAIT_MS
            },
            // A full disk must not begin a collection in a run whose gates would outlast it.
            dead_wait_min_ms: if self.plan.forgets() { 0 } else { DEAD_WAIT_MS },
            collection_parts_max: if self.plan.seed % 8 < 4 {
                COLLECTION_PARTS_FEW
            } else {
                COLLECTION_PARTS_MANY
            },
            probes_hints: self.plan.seed.is_multiple_of(2),
            lives_kept: LIVES_KEPT_FEW,
            block_bytes: self.plan.block_bytes(),
            fingerprint_key: FingerprintKey([7; 32]),
            compare_every_ms: COMPARE_EVERY_SHORT_MS,
            scrub_every_ms: SCRUB_EVERY_SHORT_MS,
            addresses,
            gossip_seed: self.gossip_rng.next_u64(),
            planted: self.planted,
        };
        of.incarnation += 1;
        self.rules.note_start(self.now_us, member);
        self.note_start_for_claims(member);
        let of = &mut self.members[member];
        of.disk.store.set_block_bytes(config.block_bytes);
        match Node::start(config, &mut of.disk) {
            Ok((node, until)) => {
                let layout = node.layout().clone();
                of.process = Process::Starting(Box::new(node), until);
                self.layout_adopted(monitor, member, &layout);
                self.after_step(monitor, member, Cause::Other, Vec::new());
                let of = &self.members[member];
                if of.disk.store.last_synced() >= until {
                    self.serve(monitor, member, until);
                }
            }
            Err(error) => self.report_failed_start(monitor, member, &error),
        }
    }

    /// The first write of the node is synced, so it begins to serve.
    pub(super) fn serve(&mut self, monitor: &mut Monitor, member: usize, synced: WriteSeq) {
        let of = &mut self.members[member];
        let Process::Starting(node, _) = std::mem::replace(&mut of.process, Process::Down) else {
            return;
        };
        of.process = Process::Up(node);
        of.up_since_us = self.now_us;
        monitor
            .trace
            .mix([self.now_us, member as u64, 3, u64::from(of.incarnation)]);
        monitor.trace.line(self.now_us, || format!("n{member} serves"));
        self.feed(monitor, member, Input::Synced(synced));
        // Clients use a node that has just started, because it knows least then.
        for client in 0..self.plan.clients {
            if self.rng.per_mille(500) {
                let at_us = self.now_us + self.rng.below(RUSH_US_MAX);
                self.queue.push(at_us, Event::Rush(ClientIx(client)));
            }
        }
        for peer in 0..self.members.len() {
            if peer != member {
                self.plan_detection(member, peer, 200, 300_000);
                self.plan_detection(peer, member, 1_000, 2_000_000);
            }
        }
        self.plan_gateway_detection(member, 1_000, 300_000);
    }

    /// Kills a process. With `power`, its machine also loses what was not synced.
    pub fn kill(&mut self, monitor: &mut Monitor, member: usize, power: bool, restart_after_us: u64) {
        let of = &mut self.members[member];
        if !of.is_down() {
            let unsynced = of.disk.store.unsynced_count() as u64;
            let keeps_some = !power || self.fault_rng.per_mille(500);
            let kept = if !power {
                unsynced
            } else if keeps_some {
                self.fault_rng.below(unsynced + 1)
            } else {
                0
            };
            if power && kept > 0 && kept < unsynced {
                monitor.coverage.note(Situation::PrefixesKept);
            }
            monitor.coverage.add(Situation::BatchesLost, unsynced - kept);
            of.has_lost_batches |= kept < unsynced;
            let last_kept = WriteSeq(of.disk.store.last_synced().0 + kept);
            monitor.truth.copies[member].crashed(last_kept);
            if kept < unsynced {
                of.disk.past_rows.note_power_cut(of.incarnation, last_kept);
            }
            let chunks_kept = self.fault_rng.below(4) as usize;
            of.disk.store.crash_keeping(kept as usize, chunks_kept);
            monitor.trace.line(self.now_us, || {
                format!("n{member} is killed (power cut: {power}) and keeps {kept} of {unsynced} unsynced batches")
            });
            of.end_process(self.now_us);
            self.note_surviving_votes(member, last_kept);
        }
        if power {
            self.members[member].kernel = self.fault_rng.next_u128().to_be_bytes();
        } else {
            self.disconnect_clients(member);
        }
        self.in_flight.retain(|_, at| at.member != member);
        monitor
            .coverage
            .note(if power { Situation::PowerCuts } else { Situation::Kills });
        let (soon_us, late_us) = if power { (500_000, 10_000_000) } else { (200, 50_000) };
        for peer in (0..self.members.len()).filter(|peer| *peer != member) {
            self.plan_detection(peer, member, soon_us, late_us);
        }
        self.plan_gateway_detection(member, soon_us, late_us);
        self.queue.push(self.now_us + restart_after_us, Event::Start { member });
    }

    /// Stops a process cleanly.
    pub fn stop(&mut self, monitor: &mut Monitor, member: usize, cause: EndCause, restart_after_us: u64) {
        let of = &mut self.members[member];
        if !of.is_up() {
            return;
        }
        let Process::Up(mut node) = std::mem::replace(&mut of.process, Process::Down) else {
            return;
        };
        // This goodbye is true, although an observer may still hold the facts of a run that has failed.
        of.failed_run.take_if(|_| cause == EndCause::Operator);
        let mut goodbyes = Vec::new();
        let until = node.stop(of.clock.read(self.now_us), cause, &mut of.disk, &mut goodbyes);
        of.restart_after_us = restart_after_us;
        of.process = Process::Stopping(node, until);
        monitor.trace.line(self.now_us, || format!("n{member} stops"));
        self.after_step(monitor, member, Cause::Other, goodbyes);
        if self.members[member].disk.store.last_synced() >= until {
            self.stopped(monitor, member);
        }
        self.disconnect_clients(member);
        for peer in (0..self.members.len()).filter(|peer| *peer != member) {
            self.plan_detection(peer, member, 200, 50_000);
        }
        self.plan_gateway_detection(member, 200, 50_000);
    }

    /// Restarts a process that asked for it.
    pub(super) fn start_again(&mut self, monitor: &mut Monitor, member: usize, incarnation: u32) {
        if self.members[member].incarnation == incarnation && self.members[member].is_up() {
            self.stop(monitor, member, EndCause::Failure, 1_000_000);
        }
    }

    pub(super) fn stopped(&mut self, monitor: &mut Monitor, member: usize) {
        let of = &mut self.members[member];
        let last = of.disk.last_write();
        monitor.truth.copies[member].crashed(last);
        of.disk.store.crash_keeping(usize::MAX, usize::MAX);
        of.end_process(self.now_us);
        let at_us = self.now_us + of.restart_after_us;
        self.note_surviving_votes(member, last);
        self.queue.push(at_us, Event::Start { member });
        monitor.trace.line(self.now_us, || format!("n{member} has stopped"));
    }

    /// Plans that `from` notices whether it can reach `to`.
    pub(super) fn plan_detection(&mut self, from: usize, to: usize, soon_us: u64, late_us: u64) {
        let at_us = self.now_us + self.rng.spread(soon_us, late_us);
        self.queue.push(at_us, Event::Detect { from, to });
    }

    pub(super) fn reaches(&self, from: usize, to: usize) -> bool {
        let peer = &self.members[to];
        let still = peer.is_paused(self.now_us) && self.now_us - peer.paused_since_us > STILL_US_MAX;
        peer.is_up() && !still && !self.network.is_cut(from, to) && !self.network.is_cut(to, from)
    }

    pub(super) fn detect(&mut self, monitor: &mut Monitor, from: usize, to: usize) {
        if self.is_gateway(from) {
            return self.gateway_detects(monitor, to);
        }
        if !self.members[from].is_up() {
            return;
        }
        let reached = self.reaches(from, to).then(|| self.members[to].incarnation);
        let connected_to = self.members[from].connected_to[to];
        match (connected_to, reached) {
            (Some(connected_to), Some(reached)) if connected_to == reached => {}
            (None, None) => {}
            (None, Some(reached)) => {
                self.members[from].connected_to[to] = Some(reached);
                self.feed(monitor, from, Input::PeerUp(self.ids[to]));
                self.ping(monitor, from, to);
            }
            (Some(_), _) => {
                self.members[from].connected_to[to] = None;
                self.feed(monitor, from, Input::PeerDown(self.ids[to]));
                if reached.is_some() {
                    self.plan_detection(from, to, 1_000, 1_000_000);
                }
            }
        }
    }

    /// Makes every connection anew. That sends again what a lossy link has dropped (rule Q1), and begins the
    /// comparisons that a silent world never wakes a node for. Each connection is back at once, because a comparison that
    /// meets absent members leaves its fragments to the next one.
    pub fn reconnect_all(&mut self, monitor: &mut Monitor) {
        for from in 0..self.members.len() {
            for to in (0..self.members.len()).filter(|to| *to != from) {
                if self.members[from].is_up() && self.members[from].connected_to[to].take().is_some() {
                    self.feed(monitor, from, Input::PeerDown(self.ids[to]));
                }
                self.detect(monitor, from, to);
            }
            self.plan_gateway_detection(from, 1_000, 3_000_000);
        }
    }
}
