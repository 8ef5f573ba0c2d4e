//! Shows the checkers what each member has found or lost, what it reports of that, and how it acts meanwhile (rules R3,
//! R5, S1, S2, F4).

use holdfast_core::node::Node;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::storage::Storage;
use holdfast_core::wire::message::{Envelope, Message};
use holdfast_core::wire::piece_message::PieceRequest;

use crate::checkers::failures::holdings::Stored;
use crate::checkers::failures::trust::{self, Conduct, DiskReport};
use crate::checkers::layouts::fences::stamp_of;
use crate::coverage::Situation;
use crate::exemptions::Exemption;
use crate::machine_set::MachineSet;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::world::findings::Item;
use crate::world::reach::RECOVERED_US;
use crate::world::{Process, World};

impl World {
    /// What a running member gossips about its disk.
    pub(crate) fn own_report(&self, member: usize) -> Option<DiskReport> {
        self.heard_report(member, member)
    }

    /// What a running reader has heard about a member's disk.
    pub(crate) fn heard_report(&self, reader: usize, member: usize) -> Option<DiskReport> {
        DiskReport::heard_by(self.node_of(reader)?, self.ids[member])
    }

    /// Checks a member's reports and its budget after a step, before its messages leave.
    pub(crate) fn watch_reports(&mut self, monitor: &mut Monitor, member: usize) {
        let Some(report) = self.own_report(member) else { return };
        let of = &mut self.members[member];
        let has_started = self.rules.conduct[member].incarnation != of.incarnation;
        if has_started {
            self.rules.conduct[member] = Conduct::of_process(of.incarnation);
            of.disk.findings.note_restart();
        }
        let has_found = of.disk.findings.end_step(self.now_us, &of.disk.store);
        if !of.disk.findings.is_empty() {
            self.check_findings(monitor, member, report);
        }
        let trust = self.node_of(member).map(Node::trust);
        let is_new = self.rules.conduct[member]
            .report
            .is_none_or(|(known, _)| known != report);
        if is_new {
            self.rules.conduct[member].note_report(self.now_us, report);
            self.check_refill_report(monitor, member, report);
        }
        if trust == Some(Trust::Sound) && !std::mem::replace(&mut self.rules.conduct[member].was_sound, true) {
            self.check_trust(monitor, member);
            self.members[member].disk.was_trusted = true;
        }
        self.watch_budget(monitor, member, has_started || has_found);
    }

    fn check_findings(&mut self, monitor: &mut Monitor, member: usize, report: DiskReport) {
        let of = &mut self.members[member];
        let runs_since_us = of.up_since_us.max(of.paused_until_us);
        let missed = (of.disk.findings).unreported(self.now_us, runs_since_us, &of.disk.store, report.is_damaged);
        if missed.is_empty() {
            monitor.kept(Promise::DamageReported);
        }
        for item in missed {
            if let Item::Piece(id) = item {
                let holders = self.disks(monitor).holders(&Stored::Chunk(id.partition, id.chunk));
                if holders.is_none_or(|holders| !holders.survive(MachineSet::default())) {
                    monitor.decline(
                        Promise::DamageReported,
                        "no object may need a piece that is beyond repair",
                    );
                    continue;
                }
            }
            let found = format!("n{member} has found that it cannot read {item}, but reports no damage");
            monitor.report(self.now_us, Promise::DamageReported, Some(found));
        }
    }

    /// Checks a new report of a member that has lost pieces.
    fn check_refill_report(&mut self, monitor: &mut Monitor, member: usize, report: DiskReport) {
        let of = &mut self.members[member];
        let (Process::Up(node), Some(compared)) = (&of.process, &of.disk.compared_since_loss) else {
            return;
        };
        if report.is_refilling {
            return monitor.kept(Promise::RefillReported);
        }
        let found = trust::check_pieces_refilled(node, of.id, compared).map(|what| format!("n{member} {what}"));
        if found.is_some() && of.up_since_us < of.adopted_us && self.now_us < of.adopted_us + RECOVERED_US {
            monitor.decline(
                Promise::RefillReported,
                "the layout has changed while the end of the refill was synced",
            );
        } else {
            monitor.report(self.now_us, Promise::RefillReported, found);
        }
        of.disk.compared_since_loss = None;
    }

    /// Checks a process that trusts its disk for the first time.
    fn check_trust(&self, monitor: &mut Monitor, member: usize) {
        let (of, Some(node)) = (&self.members[member], self.node_of(member)) else {
            return;
        };
        if node.layout().members().len() == 1 || of.up_since_us < of.adopted_us && of.adopted_us == self.now_us {
            return monitor.decline(
                Promise::TrustEarned,
                "the member is alone, or its layout has changed in this step",
            );
        }
        let (conduct, age_us) = (&self.rules.conduct[member], self.now_us - of.up_since_us);
        let is_alive =
            |other: NodeId| node.is_up(other) && self.number_of(other).is_some_and(|at| self.members[at].is_up());
        let unconfirmed = conduct.check_confirmed(node, of.id, age_us, is_alive);
        let excuse = (unconfirmed.is_none() && conduct.has_passed_known_boots(node, &of.known_only_by_boot))
            .then_some(Exemption::OldCopyPassedKnownBoots);
        let found = if of.is_old_copy {
            Some("trusts an old copy of its disk".to_owned())
        } else {
            let refilled = (of.is_disk_lost && !of.disk.was_trusted)
                .then(|| trust::check_refill_time(age_us, self.plan.message_life_ms));
            refilled.flatten().or(unconfirmed)
        };
        let found = found.map(|what| format!("n{member} {what}"));
        monitor.report_unless(self.now_us, Promise::TrustEarned, found, excuse);
    }

    pub(crate) fn check_rows_aside(&self, monitor: &mut Monitor, member: usize) {
        let Some(node) = self.node_of(member) else { return };
        let found = self.rules.conduct[member].check_rows_aside(self.now_us, node, self.members[member].disk.is_full());
        monitor.report(
            self.now_us,
            Promise::RowsExpendable,
            found.map(|what| format!("n{member} {what}")),
        );
    }

    /// Notes a message that reaches a member.
    pub(crate) fn note_for_trust(&mut self, from: usize, to: usize, envelope: &Envelope) {
        let (sender, of) = (self.id_of(from), &mut self.members[to]);
        if let (Message::Piece { ask, .. }, Some(compared)) = (&envelope.message, &mut of.disk.compared_since_loss)
            && matches!(**ask, PieceRequest::Compared)
        {
            compared.insert(sender);
        }
        // A request of a later layout waits for that layout, with which a sole member may begin a refill.
        if let Process::Up(node) = &of.process
            && (node.trust() != Trust::Sound || stamp_of(&envelope.header) > node.layout().stamp())
        {
            self.rules.conduct[to].note_arrival(node, sender, envelope);
        }
    }

    /// Checks a message that a member sends while it does not trust its disk.
    pub(crate) fn check_conduct(&self, monitor: &mut Monitor, from: usize, to: usize, sent: &Envelope) {
        let Some(node) = self.node_of(from).filter(|node| node.trust() != Trust::Sound) else {
            return;
        };
        let (receiver, message) = (self.id_of(to), &sent.message);
        let found = self.rules.conduct[from].check_sent(node, self.ids[from], receiver, message);
        if found.is_some() && trust::is_read_in_half(node, message) {
            return monitor.decline(Promise::UntrustedAbstains, "half of a machine serves reads");
        }
        // A reply that has waited for a sync carries the stamp of the layout in which its request was served.
        let request = self.rules.claims.requests[from].answered_by(receiver, message);
        if found.is_some() && request.is_some_and(|request| request.sound_in == Some(stamp_of(&sent.header))) {
            return monitor.decline(
                Promise::UntrustedAbstains,
                "the request arrived while the disk was trusted",
            );
        }
        let found = found.map(|what| format!("n{from} is {:?}, but {what} for n{to}", node.trust()));
        monitor.report(self.now_us, Promise::UntrustedAbstains, found);
    }

    /// A budget covers no loss that gossip has not reported, so gossip must report each one soon.
    pub(crate) fn check_reports_heard(&self, monitor: &mut Monitor) {
        let present = self.present();
        let is_damaged = |member: &usize| !self.members[*member].disk.findings.is_empty();
        let is_lost = |member: &usize| {
            let of = &self.members[*member];
            of.is_dead || of.has_left || of.disk.compared_since_loss.is_some()
        };
        let are_apart = (present.iter().filter(|member| is_damaged(member)))
            .any(|damaged| present.iter().any(|other| other != damaged && is_lost(other)));
        monitor.coverage.add(Situation::DamageFoundBesideLoss, are_apart.into());
        for &member in &present {
            let (Some(node), Some((report, since_us))) = (self.node_of(member), self.rules.conduct[member].report)
            else {
                continue;
            };
            let is_behind = |observer: &&usize| {
                let heard = self.heard_report(**observer, member);
                let within_us = trust::heard_within_us(report, heard, present.len());
                let is_overdue = |good_us: u64| good_us.max(since_us) + within_us <= self.now_us;
                self.node_of(**observer).is_some()
                    && heard != Some(report)
                    && self.pair(**observer, member).good_since_us.is_some_and(is_overdue)
            };
            if since_us + trust::HEARD_WITHIN_US <= self.now_us {
                let behind = present.iter().find(is_behind);
                let found = behind.map(|observer| {
                    let heard = self.heard_report(*observer, member);
                    format!("n{observer} has not heard that n{member} reports {report:?}, but has {heard:?}")
                });
                let is_untrue = report.trust != node.trust();
                let found = found
                    .or_else(|| is_untrue.then(|| format!("n{member} is {:?}, but reports {report:?}", node.trust())));
                monitor.report(self.now_us, Promise::FactsSpread, found);
            }
        }
    }
}
