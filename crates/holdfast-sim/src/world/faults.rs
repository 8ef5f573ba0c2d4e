//! Faults: which one strikes which machine, for how long, and how it ends.

use holdfast_core::node::EndCause;

use super::absence::EARLY_CHANGES_US;
use super::{Event, World};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::plan::FaultKind;

/// Most clocks jump to within this many milliseconds of true time.
const NEAR_MS: u64 = 20_000;
/// A few jump to within two years of it.
const FAR_MS: u64 = 2 * 365 * 86_400_000;

/// A machine encodes a chunk only every few seconds, so a shorter fault of its codec would mostly hit nothing.
const WRONG_CODEC_US_MIN: u64 = 15_000_000;

/// Only some writes need stand-ins, so a disk that is full for a shorter time would mostly refuse none of those.
const DISK_FULL_US_MIN: u64 = 3_000_000;

/// The repair of a register waits for up to 30 s (rule C6), so it meets other faults only after early rot.
const EARLY_US: u64 = 15_000_000;

/// A fault that will end.
#[derive(Clone, Debug)]
pub struct ActiveFault {
    pub(super) kind: FaultKind,
    /// The links that it affects.
    pub(super) links: Vec<(usize, usize)>,
    pub(super) member: usize,
}

impl World {
    /// Plans all faults of the run, spread over this time.
    pub fn plan_faults(&mut self, over_us: u64) {
        for _ in 0..self.faults_left {
            let at_us = self.now_us + self.fault_rng.below(over_us);
            self.queue.push(at_us, Event::BeginFault(None));
        }
        self.faults_from_us = Some(self.now_us);
        self.plan_absence();
        // `OldCopy` needs an outdated backup of the disk, so the backup is taken early. If `DeadMember` kills the same
        // machine, that is postponed to leave time for the restore.
        let has_backup = self.plan.has(FaultKind::OldCopy);
        if has_backup {
            let at_us = self.now_us + self.fault_rng.below(over_us / 8);
            self.queue.push(at_us, Event::AdvanceBackup);
        }
        if let Some(changes) = self.plan.changes {
            let connected_us = self.now_us + super::members::CONNECTED_US;
            if self.plan.changes_members() {
                self.queue.push(connected_us, Event::Operate);
            }
            if self.has_codes() {
                let at_us = connected_us + self.code_rng.below(over_us / 4);
                self.queue.push(at_us, Event::ChangeCode);
            }
            self.plan_tending(connected_us, over_us);
            if changes.has_death {
                let over_us = if self.has_early_changes() && !has_backup {
                    EARLY_CHANGES_US / 2
                } else {
                    over_us
                };
                // The operator needs some time to turn on the autopilot, and to give it a spare.
                let earliest_us = if has_backup || changes.has_autopilot {
                    over_us / 3
                } else {
                    0
                };
                let at_us = self.now_us + self.change_rng.between(earliest_us, over_us * 2 / 3);
                self.queue.push(at_us, Event::VictimDies);
            }
        }
    }

    /// Prefers kinds that have not taken effect yet, so that a seed meets most of the pairs that it has drawn.
    fn draw_kind(&mut self, monitor: &Monitor) -> FaultKind {
        let is_early = self
            .faults_from_us
            .is_some_and(|from_us| self.now_us < from_us + EARLY_US);
        if is_early && self.plan.has(FaultKind::Rot) && self.fault_rng.per_mille(500) {
            return FaultKind::Rot;
        }
        let (met, kinds) = (
            monitor.coverage.factors_met(),
            [(); 3].map(|()| *self.fault_rng.pick(&self.plan.faults)),
        );
        kinds.into_iter().find(|kind| !met.has(*kind)).unwrap_or(kinds[0])
    }

    pub(super) fn begin_fault(&mut self, monitor: &mut Monitor, aimed_at: Option<usize>) {
        if self.healed {
            return;
        }
        let kind = self.draw_kind(monitor);
        let entrances = self.entrances();
        let member = aimed_at.unwrap_or_else(|| *self.fault_rng.pick(&entrances));
        let mut lasts_us = self.fault_rng.spread(300_000, 15_000_000);
        monitor.coverage.note_fault(kind);
        monitor.trace.mix([self.now_us, 4, kind as u64, member as u64]);
        monitor.trace.line(self.now_us, || {
            format!("FAULT {kind:?} n{member} for {} ms", lasts_us / 1_000)
        });
        self.check_loss_of_hosts(monitor);
        self.members[member].struck_us = self.now_us;
        let mut links = Vec::new();
        match kind {
            FaultKind::Kill => return self.kill(monitor, member, false, lasts_us / 2),
            FaultKind::PowerCut => return self.power_cut(monitor, member, lasts_us),
            FaultKind::CleanRestart => return self.stop(monitor, member, EndCause::Operator, lasts_us / 2),
            FaultKind::ClockJump => return self.clock_jump(monitor, member),
            FaultKind::FalseNews => return self.false_news(monitor, member),
            FaultKind::Rot => return self.rot(monitor),
            FaultKind::DiskLost => return self.lose_disk(monitor, self.victim(), lasts_us / 2),
            FaultKind::TwoDisksLost => self.lose_disk(monitor, self.victim(), lasts_us / 2),
            FaultKind::ShiftingOutage => match self.begin_outage(monitor) {
                Some(away_us) => lasts_us = away_us,
                None => return,
            },
            FaultKind::OldCopy => return self.advance_backup(monitor),
            FaultKind::RowsLost | FaultKind::PiecesLost => return self.begin_damage(monitor, kind, lasts_us / 2),
            FaultKind::TableDamaged => return self.damage_table(monitor),
            FaultKind::DiskHangs => return self.hang_disk(monitor, member, false),
            FaultKind::DiskRefusesWrites => self.members[member].refuses_writes = true,
            FaultKind::Pause => return self.pause(member, lasts_us),
            FaultKind::SlowDisk => self.members[member].slowness = self.fault_rng.spread(10, 500),
            FaultKind::DiskFull => return self.fill_disks(monitor, member, lasts_us + DISK_FULL_US_MIN),
            FaultKind::WitnessFull => return self.fill_witness(monitor, lasts_us),
            FaultKind::ChunkErrors => self.members[member].chunk_errors = self.fault_rng.between(100, 900),
            FaultKind::WrongCodec => {
                self.members[member].coding_errors = self.fault_rng.between(300, 1_000);
                lasts_us += WRONG_CODEC_US_MIN;
            }
            FaultKind::WrongParity => return self.falsify_parity(monitor, member),
            FaultKind::LostAnswers => self.lost_answers = self.fault_rng.between(50, 600),
            FaultKind::HostPowerCut => return self.cut_power_of_host(monitor, member, lasts_us),
            FaultKind::HostLost => return self.lose_host(monitor, lasts_us / 2),
            FaultKind::HostCutOff => links = self.links_of_host(member),
            FaultKind::Partition => links = self.two_sides(monitor, member),
            FaultKind::Deaf => links = self.links_into(member),
            FaultKind::OneWayCut => links = vec![(member, self.draw_peer(member))],
            FaultKind::Loss | FaultKind::LateDelivery | FaultKind::Duplication | FaultKind::Reorder => {
                links = self.some_links(member);
                self.change_faults(kind, &links);
            }
        }
        if matches!(
            kind,
            FaultKind::Partition | FaultKind::OneWayCut | FaultKind::Deaf | FaultKind::HostCutOff
        ) {
            self.cut(&links, true);
        }
        let fault = Box::new(ActiveFault { kind, links, member });
        self.queue.push(self.now_us + lasts_us, Event::EndFault(fault));
    }

    pub(super) fn end_fault(&mut self, monitor: &mut Monitor, fault: &ActiveFault) {
        if self.healed {
            return;
        }
        monitor
            .trace
            .line(self.now_us, || format!("RELIEF {:?} n{}", fault.kind, fault.member));
        self.check_loss_of_hosts(monitor);
        let member = &mut self.members[fault.member];
        member.struck_us = self.now_us;
        match fault.kind {
            FaultKind::TwoDisksLost => self.lose_second_disk(monitor),
            FaultKind::ShiftingOutage => self.shift_outage(monitor),
            FaultKind::WrongCodec => member.coding_errors = 0,
            FaultKind::SlowDisk => member.slowness = 1,
            FaultKind::DiskFull => member.disk.store.set_full(false),
            FaultKind::WitnessFull => member.disk.store.set_nearly_full(false),
            FaultKind::ChunkErrors => member.chunk_errors = 0,
            FaultKind::DiskRefusesWrites => member.refuses_writes = false,
            FaultKind::LostAnswers => self.lost_answers = 0,
            FaultKind::Partition | FaultKind::OneWayCut | FaultKind::Deaf | FaultKind::HostCutOff => {
                self.cut(&fault.links, false)
            }
            FaultKind::Loss | FaultKind::LateDelivery | FaultKind::Duplication | FaultKind::Reorder => {
                for (from, to) in &fault.links {
                    self.network
                        .change_faults(self.now_us, *from, *to, |trouble| match fault.kind {
                            FaultKind::Loss => trouble.loss = 0,
                            FaultKind::LateDelivery => trouble.late = 0,
                            FaultKind::Duplication => trouble.double = 0,
                            _ => trouble.disorder = 0,
                        });
                }
            }
            _ => {}
        }
    }

    /// Ends all faults and begins the liveness phase. Machines that are down start, and the clocks
    /// agree.
    pub fn heal(&mut self, monitor: &mut Monitor) {
        monitor.trace.line(self.now_us, || "HEALED".to_owned());
        (self.healed, self.healed_us) = (true, Some(self.now_us));
        self.revive_if_awaited();
        for (from, contacts) in self.contacts.iter_mut().enumerate() {
            let cut = contacts
                .iter_mut()
                .enumerate()
                .filter(|(to, _)| self.network.is_cut(from, *to));
            cut.for_each(|(_, contact)| contact.cut_us = self.now_us);
        }
        self.network.heal(self.now_us);
        self.resume_disks(monitor);
        self.lost_answers = 0;
        for member in 0..self.members.len() {
            let at_us = self.now_us + self.rng.below(500_000);
            self.queue.push(at_us, Event::Start { member });
            let offset_ms = self.rng.around_zero(200);
            let of = &mut self.members[member];
            of.paused_until_us = of.paused_until_us.min(self.now_us);
            of.slowness = 1;
            of.doomed_us = None;
            (of.chunk_errors, of.coding_errors, of.struck_us) = (0, 0, self.now_us);
            of.refuses_writes = false;
            of.disk.store.set_full(false);
            of.full_until_us = of.full_until_us.map(|until_us| until_us.min(self.now_us));
            of.disk.store.set_nearly_full(false);
            of.disk.index_errors.set(None);
            of.clock.jump(self.now_us, offset_ms);
            for peer in (0..self.members.len()).filter(|peer| *peer != member) {
                self.plan_detection(member, peer, 1_000, 2_000_000);
            }
        }
    }

    /// Disks of one size fill up together, so most of these faults spare only one or two members.
    fn fill_disks(&mut self, monitor: &mut Monitor, first: usize, lasts_us: u64) {
        let mut full = vec![first];
        if self.fault_rng.per_mille(700) {
            let others = Vec::from_iter(self.entrances().into_iter().filter(|member| *member != first));
            let spared = [(); 2].map(|()| self.fault_rng.below(others.len().max(1) as u64) as usize);
            full.extend((0..others.len()).filter(|at| !spared.contains(at)).map(|at| others[at]));
        }
        monitor
            .trace
            .line(self.now_us, || format!("the disks {full:?} are full"));
        for member in full {
            self.members[member].disk.store.set_full(true);
            self.members[member].full_until_us = Some(self.now_us + lasts_us);
            self.members[member].struck_us = self.now_us;
            let (kind, links) = (FaultKind::DiskFull, Vec::new());
            let fault = Box::new(ActiveFault { kind, links, member });
            self.queue.push(self.now_us + lasts_us, Event::EndFault(fault));
        }
    }

    fn power_cut(&mut self, monitor: &mut Monitor, member: usize, lasts_us: u64) {
        // A few power cuts hit every machine.
        let everywhere = self.fault_rng.per_mille(80);
        let members = if everywhere {
            0..self.members.len()
        } else {
            member..member + 1
        };
        for member in members {
            let restart_after_us = lasts_us + self.fault_rng.below(500_000);
            let of = &mut self.members[member];
            if of.is_up() && self.fault_rng.per_mille(700) {
                of.doomed_us = Some(restart_after_us);
                let incarnation = of.incarnation;
                let latest_us = self.now_us + self.fault_rng.below(3_000_000);
                self.queue.push(latest_us, Event::PowerFails { member, incarnation });
            } else {
                self.kill(monitor, member, true, restart_after_us);
            }
        }
    }

    pub(super) fn power_fails(&mut self, monitor: &mut Monitor, member: usize, incarnation: u32) {
        let of = &self.members[member];
        if of.incarnation == incarnation
            && !self.healed
            && let Some(restart_after_us) = of.doomed_us
        {
            self.kill(monitor, member, true, restart_after_us);
        }
    }

    fn clock_jump(&mut self, monitor: &mut Monitor, member: usize) {
        // A clock jumps by seconds, as after a bad time server, or by years, as after a dead
        // battery. Only one clock jumps at a time: most clocks must agree for a node to know which
        // one is wrong.
        let mut others = (0..self.members.len()).filter(|other| *other != member);
        let is_only_one = others.all(|other| self.members[other].clock.offset_ms.unsigned_abs() <= NEAR_MS);
        let has_three = self.plan.members > 2
            && self
                .plan
                .changes
                .is_none_or(|changes| changes.serving_min > 2 && !changes.has_death);
        let is_far = self.fault_rng.per_mille(250) && is_only_one && has_three;
        let offset_ms = self.fault_rng.around_zero(if is_far { FAR_MS } else { NEAR_MS });
        monitor.trace.line(self.now_us, || {
            format!("the clock of n{member} is now off by {offset_ms} ms")
        });
        self.members[member].clock.jump(self.now_us, offset_ms);
    }

    fn pause(&mut self, member: usize, lasts_us: u64) {
        let of = &mut self.members[member];
        if of.is_paused(self.now_us) || of.is_down() {
            return;
        }
        of.paused_since_us = self.now_us;
        of.paused_until_us = self.now_us + lasts_us;
        for peer in (0..self.members.len()).filter(|peer| *peer != member) {
            self.plan_detection(peer, member, 3_000_000, 10_000_000);
            let after_us = self.now_us + lasts_us + self.rng.spread(1_000, 2_000_000);
            self.queue.push(after_us, Event::Detect { from: peer, to: member });
        }
    }

    fn draw_peer(&mut self, member: usize) -> usize {
        let count = self.plan.machines_under_faults();
        (member + 1 + self.fault_rng.below(count as u64 - 1) as usize) % count
    }

    fn false_news(&mut self, monitor: &mut Monitor, member: usize) {
        use holdfast_core::node::Input;
        let peer = self.draw_peer(member);
        let id = self.ids[peer];
        if self.fault_rng.per_mille(700) {
            self.members[member].connected_to[peer] = None;
            self.feed(monitor, member, Input::PeerDown(id));
        } else {
            self.feed(monitor, member, Input::PeerUp(id));
            self.members[member].connected_to[peer].get_or_insert(u32::MAX);
        }
        self.plan_detection(member, peer, 10_000, 5_000_000);
    }

    pub(super) fn cut(&mut self, links: &[(usize, usize)], on: bool) {
        for (from, to) in links {
            self.network.cut(self.now_us, *from, *to, on);
            self.contacts[*from][*to].cut_us = self.now_us;
            for (from, to) in [(*from, *to), (*to, *from)] {
                self.plan_detection(from, to, 100_000, 8_000_000);
            }
        }
    }

    /// Both directions of every link between two groups of members. `member` is in the first group. Where its site has
    /// several founders, that group is mostly the site.
    fn two_sides(&mut self, monitor: &mut Monitor, member: usize) -> Vec<(usize, usize)> {
        let (count, sites) = (self.plan.machines_under_faults(), self.plan.sites());
        let mut side = Vec::from_iter(sites[..count].iter().map(|site| *site == sites[member]));
        let founders_count = side[..self.plan.members].iter().filter(|is_inside| **is_inside).count();
        if (2..self.plan.members).contains(&founders_count) && self.fault_rng.per_mille(600) {
            monitor.coverage.note(Situation::ZonesCutOff);
        } else {
            side.fill_with(|| self.fault_rng.per_mille(400));
        }
        side[member] = true;
        if side.iter().all(|side| *side) {
            side[(member + 1) % count] = false;
        }
        let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        pairs.filter(|(from, to)| side[*from] != side[*to]).collect()
    }

    /// Every link to a machine.
    fn links_into(&self, member: usize) -> Vec<(usize, usize)> {
        let others = (0..self.members.len()).filter(|from| *from != member);
        others.map(|from| (from, member)).collect()
    }

    /// All links, or those of one machine.
    fn some_links(&mut self, member: usize) -> Vec<(usize, usize)> {
        let all = self.fault_rng.per_mille(500);
        let count = self.members.len();
        let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        pairs
            .filter(|(from, to)| from != to && (all || *from == member || *to == member))
            .collect()
    }

    fn change_faults(&mut self, kind: FaultKind, links: &[(usize, usize)]) {
        let chance = self.fault_rng.spread(10, 500);
        let late = self.fault_rng.spread(2, 100);
        let disorder = self.fault_rng.spread(10, 400);
        for (from, to) in links {
            self.network
                .change_faults(self.now_us, *from, *to, |trouble| match kind {
                    FaultKind::Loss => trouble.loss = chance,
                    FaultKind::LateDelivery => trouble.late = late,
                    FaultKind::Duplication => trouble.double = chance,
                    _ => trouble.disorder = disorder,
                });
        }
    }
}
