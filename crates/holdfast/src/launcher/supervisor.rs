//! The launcher's loop: it follows the reports of the workers, the signals and the ticks, and carries out
//! what `directories`, `entry` and `restarts` decide.

use std::time::Duration;

use holdfast_status::host_disks::{IdleCause, IdleDisk};
use holdfast_terminal::failure::{Changes, Exit, Failure};
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep_until, timeout};
use tracing::{info, warn};

use crate::config::{BootstrapMode, ServerConfig, Sources};
use crate::launcher::channel::{Ending, EntryMode, Invitation, Order, Report, StartOrder};
use crate::launcher::directories::{Directory, DiskContent, DiskVerdict, check_start, judge};
use crate::launcher::disk::{ManagedDisk, WorkerStage, failure_of_all};
use crate::launcher::entry::first_entries;
use crate::launcher::fault::DiskFault;
use crate::launcher::origin::ExpectedOrigin;
use crate::launcher::process::{ProcessEvent, ProcessEventKind};
use crate::launcher::restarts::{Due, RestartPolicy, TICKS_PER_TIMEOUT};
use crate::launcher::roster::Roster;
use crate::launcher::shared_drives;
use crate::launcher::sockets::HeldPort;
use crate::server::bootstrap::check_intended;
use crate::server::file_system::mounts;
use crate::server::signals::{SignalRequest, Signals};
use crate::server::{supervisor as systemd, welcome};

/// How many timer ticks the launcher delays its workers for a data directory that is still being inspected. That
/// directory may turn out to be a duplicate of another member's disk (rule K1).
const INSPECTION_TICKS: u64 = 2;
/// How long workers may take to stop after the shutdown delay: 20 s for requests, 15 s to sync. systemd allows 40 s.
const STOP_WITHIN: Duration = Duration::from_secs(37);
/// How long an exiting launcher waits for its killed workers to exit, which frees their locks and ports.
const REAP_WITHIN: Duration = Duration::from_secs(2);

/// Why the launcher ends without a failure.
pub enum Conclusion {
    Stopped,
    /// No directory holds a member any more.
    Left {
        was_drained: bool,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The directories are inspected for the first time.
    Inspecting,
    /// The machine is founding a cluster: no directory holds a member yet, and any failure ends the launcher.
    Founding,
    Running,
    Stopping,
}

pub struct Supervisor<'a> {
    config: &'a ServerConfig,
    sources: Sources,
    origin: ExpectedOrigin,
    phase: Phase,
    disks: Vec<ManagedDisk>,
    /// The S3 port and the REST port, which all workers share.
    shared: [HeldPort; 2],
    policy: RestartPolicy,
    roster: Roster,
    /// The list of idle disks that was last sent to the workers.
    idle: Vec<IdleDisk>,
    /// The warnings on shared drives that were last logged.
    shared_drives: Vec<String>,
    has_had_member: bool,
    has_served: bool,
    was_drained: bool,
    stop_by: Instant,
    /// The first failure of a worker during the stop.
    stop_failure: Option<Failure>,
    conclusion: Option<Result<Conclusion, Failure>>,
    event_sender: mpsc::UnboundedSender<ProcessEvent>,
    events: mpsc::UnboundedReceiver<ProcessEvent>,
}

impl<'a> Supervisor<'a> {
    /// Opens the ports. Fails only for the shared ones, because each disk's own ports are retried when it starts.
    pub fn open(config: &'a ServerConfig, sources: Sources) -> Result<Self, Failure> {
        let shared = [
            HeldPort::open("S3", "--s3-bind", config.s3_bind)?,
            HeldPort::open("REST", "--rest-bind", config.rest_bind)?,
        ];
        let disks = Vec::from_iter((0..config.directories.len()).map(|index| ManagedDisk::new(config.for_disk(index))));
        let (event_sender, events) = mpsc::unbounded_channel();
        Ok(Self {
            config,
            sources,
            origin: ExpectedOrigin::of(config),
            phase: Phase::Inspecting,
            policy: RestartPolicy::new(disks.len(), mounts()),
            disks,
            shared,
            roster: Roster::default(),
            idle: Vec::new(),
            shared_drives: Vec::new(),
            has_had_member: false,
            has_served: false,
            was_drained: false,
            stop_by: Instant::now(),
            stop_failure: None,
            conclusion: None,
            event_sender,
            events,
        })
    }

    pub async fn run(mut self, signals: &mut Signals) -> Result<Conclusion, Failure> {
        let period = self.config.disk_timeout / TICKS_PER_TIMEOUT;
        let mut ticks = interval_at(Instant::now() + period, period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        (0..self.disks.len()).for_each(|index| self.spawn(index));
        let conclusion = loop {
            self.start_inspected();
            self.conclude_if_done();
            if let Some(conclusion) = self.conclusion.take() {
                break conclusion;
            }
            self.publish();
            tokio::select! {
                // Signals come first: a terminal signals the workers too, and their exits must not count as failures.
                biased;
                request = signals.next() => self.on_signal(request),
                () = sleep_until(self.stop_by), if self.phase == Phase::Stopping => self.give_up_stop(),
                _ = ticks.tick() => self.on_tick(),
                Some(event) = self.events.recv() => self.on_event(event),
            }
        };
        self.disks.iter_mut().for_each(ManagedDisk::kill);
        let _ = timeout(REAP_WITHIN, self.reap()).await;
        conclusion
    }

    async fn reap(&mut self) {
        while self.disks.iter().any(ManagedDisk::has_unreaped)
            && let Some(event) = self.events.recv().await
        {
            self.on_event(event);
        }
    }

    fn on_signal(&mut self, request: SignalRequest) {
        let is_serving = self.disks.iter().any(|disk| disk.stage == WorkerStage::Serving);
        self.broadcast(&Order::Signal(request));
        match (request, self.phase) {
            (SignalRequest::ReloadCertificate, Phase::Running) => {
                self.at_stage(WorkerStage::Idle)
                    .into_iter()
                    .for_each(|index| self.spawn(index));
            }
            (SignalRequest::ReloadCertificate, _) => {}
            // On a second signal, serving workers cut their shutdown delay short, so the launcher keeps waiting.
            (_, Phase::Stopping) if is_serving => {}
            (_, Phase::Stopping) => {
                warn!("second request to stop: exiting at once");
                self.conclusion = Some(Err(Failure::already_reported(Exit::Interrupted)));
            }
            _ => {
                systemd::stopping();
                self.phase = Phase::Stopping;
                let delay = self.config.shutdown_delay.min(Duration::from_secs(u32::MAX.into()));
                self.stop_by = Instant::now() + delay + STOP_WITHIN;
                self.disks
                    .iter_mut()
                    .filter(|disk| !disk.is_started())
                    .for_each(ManagedDisk::kill);
            }
        }
    }

    fn give_up_stop(&mut self) {
        for index in 0..self.disks.len() {
            if self.disks[index].is_started() {
                let failure = Failure::advising(
                    "its worker did not stop in time, and was killed",
                    DiskFault::check_disk(),
                );
                self.end(index, Some(DiskFault::new(IdleCause::Hung, failure)));
            }
        }
    }

    fn on_tick(&mut self) {
        self.policy.note_mounts(mounts());
        for (index, due) in self.policy.tick() {
            let disk = &mut self.disks[index];
            match (due, disk.stage, self.phase) {
                (Due::Try, _, Phase::Running) if disk.is_worth_trying() => self.spawn(index),
                (Due::Try, ..) | (Due::Kill, WorkerStage::Idle, _) => {}
                // A worker that waits for its start order sends no heartbeat, so its silence is no hang.
                (Due::Kill, WorkerStage::Inspected, Phase::Running) => self.end(index, Some(DiskFault::not_admitted())),
                (Due::Kill, WorkerStage::Inspected, _) => self.policy.heard(index),
                (Due::Kill, ..) => {
                    disk.inspection.take_if(|_| disk.stage == WorkerStage::Inspecting);
                    self.end(index, Some(DiskFault::silent(self.config.disk_timeout)));
                }
            }
        }
        self.ask_for_invitation();
    }

    fn on_event(&mut self, ProcessEvent { index, pid, kind }: ProcessEvent) {
        let is_current = self.disks[index].has_process(pid);
        match kind {
            ProcessEventKind::Reported(report) if is_current => {
                self.policy.heard(index);
                self.on_report(index, *report);
            }
            ProcessEventKind::Reported(_) => {}
            ProcessEventKind::Exited(status) => {
                // A worker that the launcher itself has killed is no longer the current one.
                if is_current {
                    self.end(index, Some(DiskFault::exited(status)));
                }
                self.disks[index].reaped(pid);
            }
        }
    }

    fn on_report(&mut self, index: usize, report: Report) {
        let disk = &mut self.disks[index];
        match report {
            Report::Alive => {}
            Report::Inspected {
                inspection,
                has_begun_founding,
                roster,
            } => {
                (disk.inspection, disk.has_begun_founding, disk.roster) =
                    (Some(*inspection), has_begun_founding, roster);
                if disk.stage == WorkerStage::Inspecting {
                    disk.stage = WorkerStage::Inspected;
                    self.start_inspected();
                    self.ask_for_invitation();
                }
            }
            // New disks never join through a disk moved from another machine, or they would get its host (rule K6).
            Report::Invitation(invitation) => {
                if self.other_host(index).is_none() {
                    self.admit(&invitation);
                }
            }
            Report::Member {
                id,
                role,
                host,
                removed,
            } => {
                disk.set_host(host);
                self.policy.hurry();
                disk.stage = disk.stage.max(WorkerStage::Running);
                self.has_had_member = true;
                if self.phase == Phase::Founding {
                    self.phase = Phase::Running;
                }
                let has_changed = self.roster.record(&disk.label, id, role)
                    | self.roster.record_drive(id, disk.drive())
                    | self.roster.record_removals(&removed);
                let told = if has_changed {
                    0..self.disks.len()
                } else {
                    index..index + 1
                };
                let roster = Order::Roster(self.roster.clone());
                self.disks[told].iter().for_each(|disk| disk.send(&roster));
                if !self.at_stage(WorkerStage::Inspected).is_empty() {
                    self.disks[index].send(&Order::Invite);
                }
            }
            Report::Opening { code } => self.open_to_clients(index, code.as_deref()),
            Report::Closed => disk.stage = WorkerStage::Closing,
            Report::GatherMetrics { request } => self.gather_metrics(index, request),
            Report::Metrics {
                asker,
                request,
                name,
                page,
            } => {
                if let Some(asker) = self.disks.get(asker).filter(|asker| asker.takes_metrics()) {
                    asker.send(&Order::Metrics { request, name, page });
                }
            }
            Report::Ended(Ending::Stopped | Ending::Restart) => self.end(index, None),
            Report::Ended(Ending::Drained) => {
                self.was_drained = true;
                self.end(index, Some(DiskFault::drained()));
            }
            Report::Ended(Ending::Idle(fault)) => self.end(index, Some(fault)),
        }
    }

    fn open_to_clients(&mut self, index: usize, code: Option<&str>) {
        self.disks[index].stage = WorkerStage::Serving;
        self.disks[index].clear_fault();
        self.publish();
        let predecessor = self.roster.predecessor(&self.disks[index].label);
        self.disks[index].send(&Order::Accept { predecessor });
        self.declare_disks();
        if !self.config.allow_shared_disk {
            let warnings = shared_drives::warnings(&self.directories(), &self.verdicts());
            for warning in warnings.iter().filter(|one| !self.shared_drives.contains(one)) {
                warn!("{warning}");
            }
            self.shared_drives = warnings;
        }
        if let Some(host) = self.other_host(index) {
            warn!(
                disk = self.disks[index].label,
                host,
                advice = "move it back; or run `holdfast cluster drain` for its member, then erase it and add it here",
                "this disk came from another machine, and still counts for that host. So two copies may lie on this machine"
            );
        }
        if !std::mem::replace(&mut self.has_served, true) && self.phase != Phase::Stopping {
            systemd::ready("serving");
            welcome::show(&self.config.for_disk(index), code);
        }
    }

    fn gather_metrics(&self, asker: usize, request: u64) {
        let can_answer =
            |index: &usize| *index != asker && self.disks[*index].takes_metrics() && !self.policy.is_late(*index);
        let others: Vec<usize> = (0..self.disks.len()).filter(can_answer).collect();
        if self.disks[asker].takes_metrics() {
            let count = others.len();
            self.disks[asker].send(&Order::ExpectMetrics { request, count });
            for other in others {
                self.disks[other].send(&Order::RenderMetrics { asker, request });
            }
        }
    }

    fn spawn(&mut self, index: usize) {
        self.policy.heard(index);
        if let Err(error) = self.disks[index].spawn(index, self.event_sender.clone()) {
            self.fail_to_start(index, &error);
        }
    }

    fn fail_to_start(&mut self, index: usize, error: &std::io::Error) {
        let what = format!("its worker cannot be started: {error}");
        let failure = Failure::new(what, "check the limits on processes, open files and memory");
        self.end(index, Some(DiskFault::new(IdleCause::Failed, failure)));
    }

    fn directories(&self) -> Vec<Directory<'_>> {
        self.disks.iter().map(ManagedDisk::directory).collect()
    }

    fn verdicts(&self) -> Vec<DiskVerdict> {
        judge(&self.directories(), &self.origin, self.config.allow_shared_disk)
    }

    /// The host of this directory's member, if that is not this machine's.
    fn other_host(&self, index: usize) -> Option<&str> {
        let directories = self.directories();
        let host = directories[index].host()?;
        let verdicts = directories.iter().zip(self.verdicts());
        let members = verdicts.filter(|(_, verdict)| *verdict == DiskVerdict::Member);
        let hosts = Vec::from_iter(members.filter_map(|(directory, _)| directory.host()));
        (host != self.origin.own_host(&hosts)).then_some(host)
    }

    /// Starts the inspected workers that hold a member, and ends those whose directory is refused.
    fn start_inspected(&mut self) {
        let waiting = self.at_stage(WorkerStage::Inspected);
        if self.conclusion.is_some() || (waiting.is_empty() && self.phase != Phase::Inspecting) {
            return;
        }
        let verdicts = self.verdicts();
        if self.phase == Phase::Inspecting
            && let Err(failure) = self.begin(&verdicts)
        {
            self.conclusion = Some(Err(failure));
        }
        if self.phase != Phase::Running {
            return;
        }
        for index in waiting.iter().filter(|index| verdicts[**index] == DiskVerdict::Member) {
            let stored = &self.disks[*index].roster;
            // Adopts the newest map from paths to members, unless it comes from a disk of another machine.
            if !self.has_had_member && stored.generation > self.roster.generation && self.other_host(*index).is_none() {
                self.roster = stored.clone();
            }
        }
        for index in waiting {
            let disk = &self.disks[index];
            match &verdicts[index] {
                DiskVerdict::New => self.disks[index].note_swap(&self.roster),
                // A removed member's disk is reported as removed whatever else is wrong, as no repair brings it back.
                _ if disk.member().is_some_and(|id| self.roster.is_removed(id)) => {
                    self.end(index, Some(DiskFault::removed()));
                }
                DiskVerdict::Idle(refusal) => self.end(index, Some(DiskFault::refused(refusal))),
                // While a hung worker holds the lock, a new one would fail on it, and that error would hide the hang.
                DiskVerdict::Member if disk.is_held() => self.end(index, disk.fault.clone()),
                DiskVerdict::Member if self.policy.is_retired(index) => {
                    self.end(index, Some(DiskFault::retired(&disk.last_error)));
                }
                DiskVerdict::Member => self.start(index, EntryMode::Member),
            }
        }
    }

    /// Moves from `Phase::Inspecting` to running or founding, once enough is known of the directories.
    fn begin(&mut self, verdicts: &[DiskVerdict]) -> Result<(), Failure> {
        let is_complete = self.at_stage(WorkerStage::Inspecting).is_empty();
        let has_member = verdicts.contains(&DiskVerdict::Member);
        let is_removed =
            |verdict: &DiskVerdict| matches!(verdict, DiskVerdict::Idle(why) if why.cause == IdleCause::Removed);
        if (has_member && (is_complete || self.policy.now() >= INSPECTION_TICKS)) || verdicts.iter().all(is_removed) {
            self.phase = Phase::Running;
        } else if is_complete {
            check_start(&self.directories(), verdicts, &self.config.bootstrap)?;
            self.disks.iter_mut().try_for_each(ManagedDisk::open_ports)?;
            if matches!(self.config.bootstrap, BootstrapMode::Alone) {
                check_intended(self.config)?;
            }
            let begun = self.disks.iter().position(|disk| disk.has_begun_founding);
            let entries = first_entries(&self.config.bootstrap, self.disks.len(), begun)?;
            self.phase = Phase::Founding;
            let members = u32::try_from(self.disks.len()).unwrap_or(u32::MAX);
            if entries.contains(&Some(EntryMode::Found { members })) {
                warn!(
                    disks = members,
                    "the data directories are empty, so they found a new, empty cluster. If you expected data here, stop \
                     the server, and mount its disks or correct the paths"
                );
            } else {
                // Reports readiness early, or a script that starts machines one by one would wait forever at the first.
                systemd::ready("waiting for the other nodes, to found or join the cluster");
            }
            for (index, entry) in entries.into_iter().enumerate() {
                entry.into_iter().for_each(|entry| self.start(index, entry));
            }
        }
        Ok(())
    }

    fn ask_for_invitation(&self) {
        if self.phase == Phase::Running && !self.at_stage(WorkerStage::Inspected).is_empty() {
            self.declare_disks();
            self.broadcast(&Order::Invite);
        }
    }

    /// Has the layout record that this machine has several disks. That flag rules out a downgrade to earlier releases,
    /// so it is set only once a second directory is a member or waits to join, and not for a mistyped path.
    fn declare_disks(&self) {
        let usable = self.disks.iter().filter(|disk| disk.stage >= WorkerStage::Inspected);
        if usable.count() > 1 {
            let serving = self.disks.iter().filter(|disk| disk.stage == WorkerStage::Serving);
            serving.for_each(|disk| disk.send(&Order::DeclareDisks));
        }
    }

    /// Starts the workers of the empty directories that wait for an invitation.
    fn admit(&mut self, invitation: &Invitation) {
        let verdicts = self.verdicts();
        for index in self.at_stage(WorkerStage::Inspected) {
            // A disk that has begun to join need not wait for the multi-disk flag, whose majority may need that disk.
            let inspection = self.disks[index].inspection.as_ref();
            let has_begun = inspection.is_some_and(|found| found.content == DiskContent::Founding);
            match self.phase {
                _ if verdicts[index] != DiskVerdict::New => {}
                Phase::Founding => self.start(index, EntryMode::Register(invitation.clone())),
                Phase::Running if invitation.takes_disks || has_begun => {
                    info!(
                        disk = self.disks[index].label,
                        "this disk is empty, and joins the cluster"
                    );
                    self.start(index, EntryMode::Spare(invitation.clone()));
                }
                _ => {}
            }
        }
    }

    fn start(&mut self, index: usize, entry: EntryMode) {
        if let Err(failure) = self.disks[index].open_ports() {
            return self.end(index, Some(DiskFault::new(IdleCause::Refused, failure)));
        }
        let (disk, is_member) = (&mut self.disks[index], entry == EntryMode::Member);
        self.policy.heard(index);
        self.policy.started(index, !is_member);
        let sources = self.sources.clone();
        match disk.start(
            &StartOrder { sources, index, entry },
            self.shared.each_ref().map(HeldPort::fd),
        ) {
            Ok(()) => disk.send(&Order::Idle(self.idle.clone())),
            Err(error) => self.fail_to_start(index, &error),
        }
    }

    /// Kills a directory's worker, and records why. `fault` is `None` if the worker has ended in order.
    fn end(&mut self, index: usize, fault: Option<DiskFault>) {
        let disk = &mut self.disks[index];
        if let Some(fault) = fault.as_ref().filter(|_| disk.is_started()) {
            disk.last_error.clone_from(&fault.failure.what);
        }
        disk.kill();
        self.policy.ended(index, fault.as_ref().map(|fault| fault.cause));
        let Some(fault) = fault else { return };
        let failure = fault.failure_at(&disk.label);
        match self.phase {
            // Without an inspection the directory counts as hung, so no cluster is founded without it.
            Phase::Inspecting => disk.inspection = None,
            Phase::Founding => {
                self.conclusion.get_or_insert(Err(failure));
                return;
            }
            Phase::Stopping if !matches!(fault.cause, IdleCause::Full | IdleCause::Removed) => {
                self.stop_failure.get_or_insert(failure.changes(Changes::Unknown));
            }
            Phase::Running | Phase::Stopping => {}
        }
        disk.set_fault(fault);
    }

    /// Decides whether the launcher exits. Once it has served, it outlives all workers, as when a controller stalls.
    fn conclude_if_done(&mut self) {
        if self.conclusion.is_some() {
            return;
        }
        // Counts failed disks by their faults, because workers restart at different times and may never all be idle.
        let has_failed = |disk: &ManagedDisk| match disk.fault {
            Some(_) => !disk.has_cause(IdleCause::Full),
            None => disk.stage == WorkerStage::Inspected,
        };
        let has_left = |disk: &ManagedDisk| disk.stage == WorkerStage::Idle && disk.has_cause(IdleCause::Removed);
        self.conclusion = match self.phase {
            Phase::Stopping if !self.disks.iter().any(ManagedDisk::is_started) => {
                Some(self.stop_failure.take().map_or(Ok(Conclusion::Stopped), Err))
            }
            Phase::Running if self.disks.iter().all(has_left) => {
                let was_drained = self.was_drained;
                Some(Ok(Conclusion::Left { was_drained }))
            }
            Phase::Running if !self.has_served && self.disks.iter().all(has_failed) => {
                failure_of_all(&self.disks).map(Err)
            }
            _ => None,
        };
    }

    /// Updates which ports the launcher refuses itself, and sends the workers the list of idle disks if it has changed.
    fn publish(&mut self) {
        let is_served = self.disks.iter().any(|disk| disk.stage == WorkerStage::Serving);
        self.shared.iter_mut().for_each(|port| port.set_served(is_served));
        self.disks.iter_mut().for_each(ManagedDisk::update_ports);
        let idle: Vec<IdleDisk> = self
            .disks
            .iter()
            .filter_map(|disk| disk.as_idle(&self.roster))
            .collect();
        if idle != self.idle {
            self.broadcast(&Order::Idle(idle.clone()));
            self.idle = idle;
        }
    }

    fn broadcast(&self, order: &Order) {
        self.disks.iter().for_each(|disk| disk.send(order));
    }

    fn at_stage(&self, stage: WorkerStage) -> Vec<usize> {
        (0..self.disks.len())
            .filter(|index| self.disks[*index].stage == stage)
            .collect()
    }
}
