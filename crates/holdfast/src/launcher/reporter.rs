//! Reports a worker's node to the launcher, and carries out the launcher's orders.
//!
//! **Invariant:** a heartbeat proves that the worker can work (rule K3). While the node runs, each one
//! takes the lock of the core. Before that, opening a large store may block the node's task for minutes,
//! so each heartbeat follows a sync on the disk instead.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use holdfast_api::frontends::OwnMetrics;
use holdfast_core::layout::MemberRole;
use holdfast_core::layout::duty::DiskDuty;
use holdfast_core::types::ids::NodeId;
use holdfast_node::runtime::RunningNode;
use holdfast_status::host_disks::{IdleCause, IdleDisk};
use holdfast_terminal::failure::Failure;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::MissedTickBehavior;
use tracing::warn;

use crate::config::ServerConfig;
use crate::launcher::channel::{Invitation, Order, Report};
use crate::launcher::directories::inspect;
use crate::launcher::fault::DiskFault;
use crate::launcher::link::LauncherLink;
use crate::launcher::restarts::TICKS_PER_TIMEOUT;
use crate::launcher::roster::{DiskRole, Roster};
use crate::server::data_dir::DataDir;
use crate::server::signals::SignalRequest;
use crate::server::worker::NodeProgress;

/// Inspects a directory, and builds the report for the launcher. May hang on a dead disk.
pub fn inspection_report(path: &Path) -> Report {
    Report::Inspected {
        inspection: Box::new(inspect(path)),
        has_begun_founding: path.join("identity.founding").exists(),
        roster: Roster::load(path),
    }
}

pub struct NodeReporter<'a> {
    link: &'a Arc<LauncherLink>,
    config: &'a ServerConfig,
    data_dir: &'a DataDir,
    signals: mpsc::UnboundedSender<SignalRequest>,
    idle: watch::Sender<Vec<IdleDisk>>,
    roster: watch::Sender<Roster>,
    early_heartbeat: JoinHandle<()>,
    inviting: Option<JoinHandle<()>>,
    /// Holds the running node, so that it is not dropped, which would block on a hung disk.
    node: Option<RunningNode>,
    metrics: Option<OwnMetrics>,
    opened: Option<oneshot::Sender<()>>,
}

impl<'a> NodeReporter<'a> {
    pub fn new(
        link: &'a Arc<LauncherLink>,
        config: &'a ServerConfig,
        data_dir: &'a DataDir,
        signals: mpsc::UnboundedSender<SignalRequest>,
        idle: watch::Sender<Vec<IdleDisk>>,
    ) -> Self {
        let (roster, rosters) = watch::channel(Roster::default());
        tokio::spawn(save_rosters(config.data.clone(), rosters));
        let period = config.disk_timeout / TICKS_PER_TIMEOUT;
        Self {
            link,
            config,
            data_dir,
            signals,
            idle,
            roster,
            early_heartbeat: tokio::spawn(beat_while_disk_syncs(
                Arc::clone(link),
                config.data.join("lock"),
                period,
            )),
            inviting: None,
            node: None,
            metrics: None,
            opened: None,
        }
    }

    /// Sends reports and heartbeats, and executes orders. Returns only if the directory is gone or unreadable.
    pub async fn run(
        &mut self,
        mut progress: mpsc::UnboundedReceiver<NodeProgress>,
        mut orders: mpsc::UnboundedReceiver<Order>,
    ) -> DiskFault {
        let mut heartbeats = tokio::time::interval(self.config.disk_timeout / TICKS_PER_TIMEOUT);
        heartbeats.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some(step) = progress.recv() => self.report(step),
                Some(order) = orders.recv() => self.obey(order),
                _ = heartbeats.tick() => if let Err(fault) = self.beat() {
                    return fault;
                },
            }
        }
    }

    fn beat(&self) -> Result<(), DiskFault> {
        match self.data_dir.is_at_its_path() {
            Ok(true) => {}
            Ok(false) => return Err(DiskFault::unmounted()),
            Err(error) => {
                let failure = Failure::advising(
                    format!("the directory cannot be read: {error}"),
                    DiskFault::check_disk(),
                );
                return Err(DiskFault::new(IdleCause::Failed, failure));
            }
        }
        if let Some(node) = &self.node {
            let _ = node.load();
            self.link.send(&Report::Alive);
        }
        Ok(())
    }

    fn report(&mut self, step: NodeProgress) {
        match step {
            NodeProgress::Founding(token) => self.link.send(&Report::Invitation(Invitation {
                address: self.config.node_advertise.clone(),
                token: token.to_string(),
                host: self.config.host.clone(),
                zone: self.config.zone.clone(),
                names: Vec::new(),
                takes_disks: true,
            })),
            NodeProgress::Running(node) => {
                self.early_heartbeat.abort();
                // Reports the directory to the launcher again: if it has just become a member, others may be judged
                // anew.
                self.link.send(&inspection_report(&self.config.data));
                self.link.send(&member_report(&node, Vec::new()));
                tokio::spawn(report_layouts(
                    Arc::clone(self.link),
                    node.clone(),
                    self.config.data.clone(),
                ));
                self.node = Some(node);
            }
            NodeProgress::Opening(metrics, code, opened) => {
                (self.metrics, self.opened) = (Some(metrics), Some(opened));
                self.link.send(&Report::Opening { code });
            }
            NodeProgress::Closed => self.link.send(&Report::Closed),
            NodeProgress::Hung(_) | NodeProgress::StopOverdue => unreachable!("the callback has ended the process"),
        }
    }

    fn obey(&mut self, order: Order) {
        match (order, self.node.clone()) {
            (Order::Signal(request), _) => drop(self.signals.send(request)),
            (Order::Idle(disks), _) => drop(self.idle.send_replace(disks)),
            (Order::Roster(roster), Some(_)) => drop(self.roster.send_replace(roster)),
            (Order::Accept { predecessor }, Some(node)) => {
                let _ = self.opened.take().map(|opened| opened.send(()));
                if let Some(predecessor) = predecessor {
                    node.assign_duty(DiskDuty::Replace(NodeId(predecessor)));
                }
            }
            (Order::DeclareDisks, Some(node)) => node.assign_duty(DiskDuty::DeclareDisks),
            (Order::Invite, Some(node)) if self.inviting.as_ref().is_none_or(JoinHandle::is_finished) => {
                let address = self.config.node_advertise.clone();
                self.inviting = Some(tokio::spawn(invite(Arc::clone(self.link), node, address)));
            }
            (Order::RenderMetrics { asker, request }, Some(node)) => {
                let (link, metrics) = (Arc::clone(self.link), self.metrics.clone());
                let layout = node.layout();
                let own = layout.member(node.node()).map(|own| own.name.clone());
                let (Some(metrics), Some(name)) = (metrics, own) else {
                    return;
                };
                tokio::spawn(async move {
                    let page = metrics.page().await;
                    link.send(&Report::Metrics {
                        asker,
                        request,
                        name,
                        page,
                    });
                });
            }
            (answer @ (Order::ExpectMetrics { request, .. } | Order::Metrics { request, .. }), _) => {
                self.link.deliver(request, answer);
            }
            _ => {}
        }
    }
}

async fn beat_while_disk_syncs(link: Arc<LauncherLink>, lock: PathBuf, period: Duration) {
    loop {
        tokio::time::sleep(period).await;
        let lock = lock.clone();
        // A failed sync also proves that the disk does not hang. The node will hit the error, and report it better.
        let _ = spawn_blocking(move || {
            let file = File::open(lock)?;
            file.set_modified(SystemTime::now())?;
            file.sync_all()
        })
        .await;
        link.send(&Report::Alive);
    }
}

fn member_report(node: &RunningNode, removed: Vec<u64>) -> Report {
    let role = match node.layout().role(node.node()) {
        Some(MemberRole::Spare) => DiskRole::Spare,
        Some(MemberRole::Leaving) | None => DiskRole::Leaving,
        Some(_) => DiskRole::Serving,
    };
    Report::Member {
        id: node.node().0,
        role,
        host: node.layout().member(node.node()).map(|own| own.host.clone()),
        removed,
    }
}

async fn report_layouts(link: Arc<LauncherLink>, node: RunningNode, data: PathBuf) {
    let members = || -> BTreeSet<u64> { node.layout().members().iter().map(|member| member.id.0).collect() };
    let (mut layouts, mut before) = (node.layouts(), members());
    while layouts.changed().await.is_ok() {
        let now = members();
        // A removed member sends the launcher no report: listed as leaving, it could not be replaced by a spare.
        if now.contains(&node.node().0) {
            link.send(&member_report(&node, before.difference(&now).copied().collect()));
        }
        before = now;
        // After a take-over, the launcher must check its other directories for a forked cluster again (rule T6).
        if node.layout().lists_eras() {
            let (link, data) = (Arc::clone(&link), data.clone());
            spawn_blocking(move || link.send(&inspection_report(&data)));
        }
    }
}

async fn invite(link: Arc<LauncherLink>, node: RunningNode, address: String) {
    let (token, _) = node.join_token().await;
    let layout = node.layout();
    let Some(own) = layout.member(node.node()) else { return };
    link.send(&Report::Invitation(Invitation {
        address,
        token: token.to_string(),
        host: own.host.clone(),
        zone: own.zone.clone(),
        names: layout.members().iter().map(|member| member.name.clone()).collect(),
        takes_disks: layout.settings().members_are_disks,
    }));
}

async fn save_rosters(data: PathBuf, mut rosters: watch::Receiver<Roster>) {
    while rosters.changed().await.is_ok() {
        let (roster, data) = (rosters.borrow_and_update().clone(), data.clone());
        if let Ok(Err(failure)) = spawn_blocking(move || roster.save(&data)).await {
            warn!(
                "only the other disks record which member serves at which path: {}",
                failure.what
            );
        }
    }
}
