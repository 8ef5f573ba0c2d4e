//! One directory of `--data`, as the launcher sees it: its ports, its process, and why it is idle.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::PathBuf;

use holdfast_client::types::advice::StepKind;
use holdfast_client::types::drive::Drive;
use holdfast_node::clock::unix_ms;
use holdfast_status::host_disks::{IdleCause, IdleDisk, advice_on_several};
use holdfast_terminal::failure::Failure;
use tokio::sync::mpsc;
use tracing::{error, info, warn};

use crate::advice::{one_step, steps_of};
use crate::config::ServerConfig;
use crate::launcher::channel::{Order, StartOrder};
use crate::launcher::directories::{Directory, DiskContent, Inspection};
use crate::launcher::fault::DiskFault;
use crate::launcher::process::{ProcessEvent, WorkerProcess};
use crate::launcher::roster::Roster;
use crate::launcher::sockets::DiskPorts;
use crate::server::file_system::mounts;
use crate::server::metadata;

/// With this many killed workers stuck in the kernel at one path, only SIGHUP starts another.
const STUCK_MAX: usize = 8;

/// The stage of a directory's worker process, from its spawn to its shutdown.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum WorkerStage {
    /// The directory has no process.
    Idle,
    Inspecting,
    /// The worker has inspected its directory, and waits for the start order.
    Inspected,
    /// The worker founds a cluster, joins one, or opens its store.
    Starting,
    /// The worker's node runs, but accepts no clients yet.
    Running,
    Serving,
    /// The worker accepts no more clients, and finishes its open requests.
    Closing,
}

pub struct ManagedDisk {
    pub path: PathBuf,
    /// The directory's absolute path, which identifies it in the status and the roster.
    pub label: String,
    pub stage: WorkerStage,
    /// The directory's last inspection. `None` if there is none yet, or the last attempt hung.
    pub inspection: Option<Inspection>,
    pub has_begun_founding: bool,
    /// This directory's copy of the record of which member has served at which path.
    pub roster: Roster,
    /// Why the directory is idle. The fault stays set until a worker serves from it again.
    pub fault: Option<DiskFault>,
    /// Why the directory's last node ended. Unlike `fault`, later inspections do not overwrite it.
    pub last_error: String,
    idle_since_ms: u64,
    has_metadata_device: bool,
    node_bind: SocketAddr,
    rest_bind: SocketAddr,
    /// The directory's own ports, or `None` while one of them cannot be opened.
    ports: Option<DiskPorts>,
    process: Option<WorkerProcess>,
    /// Processes that were killed and have not ended yet, each with the member that it ran.
    unreaped: Vec<(u32, Option<u64>)>,
    mounts_at_spawn: String,
}

impl ManagedDisk {
    /// Creates an idle disk from the configuration of its worker, and tries to open its ports.
    pub fn new(config: ServerConfig) -> Self {
        let absolute = std::path::absolute(&config.data).unwrap_or_else(|_| config.data.clone());
        let rest_bind = config.worker.as_ref().expect("the configuration of a worker").rest_bind;
        Self {
            has_metadata_device: metadata::directory(&config).is_some(),
            node_bind: config.node_bind,
            rest_bind,
            ports: DiskPorts::open(config.node_bind, rest_bind).ok(),
            // Collecting the path's components drops a trailing slash.
            label: absolute.components().collect::<PathBuf>().display().to_string(),
            path: config.data,
            stage: WorkerStage::Idle,
            inspection: None,
            has_begun_founding: false,
            roster: Roster::default(),
            fault: None,
            last_error: String::new(),
            idle_since_ms: 0,
            process: None,
            unreaped: Vec::new(),
            mounts_at_spawn: String::new(),
        }
    }

    /// Opens the disk's ports unless they are open. A stuck worker of an earlier launcher may still hold the UDP port.
    pub fn open_ports(&mut self) -> Result<(), Failure> {
        if self.ports.is_none() {
            self.ports = Some(DiskPorts::open(self.node_bind, self.rest_bind)?);
        }
        Ok(())
    }

    pub fn directory(&self) -> Directory<'_> {
        Directory {
            path: &self.path,
            inspection: self.inspection.as_ref(),
            is_running: self.is_started(),
        }
    }

    pub fn is_started(&self) -> bool {
        self.stage >= WorkerStage::Starting
    }

    /// The id of the member that the directory holds.
    pub fn member(&self) -> Option<u64> {
        match self.inspection.as_ref()?.content {
            DiskContent::Member { node, .. } => Some(node),
            _ => None,
        }
    }

    /// The drive beneath the directory at its last inspection.
    pub fn drive(&self) -> Option<Drive> {
        self.inspection.as_ref()?.drive.clone()
    }

    /// Updates the member's host in the inspection, because an operator may rename the host while the worker runs.
    pub fn set_host(&mut self, present: Option<String>) {
        if let Some(DiskContent::Member { host, .. }) = self.inspection.as_mut().map(|found| &mut found.content) {
            *host = present;
        }
    }

    /// Shows an empty replacement disk as waiting to join the cluster, instead of with the former disk's fault.
    pub fn note_swap(&mut self, roster: &Roster) {
        // A disk swapped while the machine was off has left no fault, but its path is still recorded for a member.
        if self.fault.is_some() || roster.member(&self.label).is_some() {
            self.set_fault(DiskFault::not_admitted());
        }
    }

    pub fn has_cause(&self, cause: IdleCause) -> bool {
        self.fault.as_ref().is_some_and(|fault| fault.cause == cause)
    }

    /// Whether to spawn a worker. Where a killed one is stuck, another would hang too, unless the mounts changed.
    pub fn is_worth_trying(&self) -> bool {
        self.unreaped.is_empty() || (self.unreaped.len() < STUCK_MAX && mounts() != self.mounts_at_spawn)
    }

    pub fn spawn(&mut self, index: usize, events: mpsc::UnboundedSender<ProcessEvent>) -> io::Result<()> {
        self.mounts_at_spawn = mounts();
        self.process = Some(WorkerProcess::spawn(index, &self.path, events)?);
        self.stage = WorkerStage::Inspecting;
        Ok(())
    }

    pub fn start(&mut self, order: &StartOrder, [s3, rest]: [BorrowedFd<'_>; 2]) -> io::Result<()> {
        self.stage = WorkerStage::Starting;
        self.update_ports();
        let ports = self.ports.as_ref().ok_or(io::ErrorKind::NotConnected)?;
        ports.discard_datagrams();
        let DiskPorts {
            rest: own,
            node,
            gossip,
        } = ports;
        let process = self.process.as_ref().ok_or(io::ErrorKind::NotFound)?;
        process.start(order, [s3, rest, own.fd(), node.fd(), gossip.as_fd()])
    }

    /// Sends an order to the directory's worker, or drops it if the worker has not been started.
    pub fn send(&self, order: &Order) {
        if let Some(process) = self.process.as_ref().filter(|_| self.is_started()) {
            process.send(order);
        }
    }

    pub fn takes_metrics(&self) -> bool {
        self.stage == WorkerStage::Serving && self.process.as_ref().is_some_and(|process| !process.is_congested())
    }

    pub fn has_process(&self, pid: u32) -> bool {
        self.process.as_ref().is_some_and(|process| process.pid == pid)
    }

    /// Kills the directory's worker, and does not wait for it to exit.
    pub fn kill(&mut self) {
        let member = self.member().filter(|_| self.is_started());
        self.unreaped
            .extend(self.process.take().map(|process| (process.pid, member)));
        self.stage = WorkerStage::Idle;
    }

    pub fn reaped(&mut self, pid: u32) {
        self.unreaped.retain(|(other, _)| *other != pid);
    }

    /// Whether a killed process of the directory's member is stuck in the kernel, and so still has its lock.
    pub fn is_held(&self) -> bool {
        self.unreaped
            .iter()
            .any(|(_, member)| member.is_some() && *member == self.member())
    }

    pub fn has_unreaped(&self) -> bool {
        !self.unreaped.is_empty()
    }

    pub fn update_ports(&mut self) {
        let Some(ports) = &mut self.ports else { return };
        ports.node.set_served(self.stage >= WorkerStage::Starting);
        ports.rest.set_served(self.stage == WorkerStage::Serving);
    }

    /// Records why the directory is idle, and logs it unless the last attempt ended the same way.
    pub fn set_fault(&mut self, mut fault: DiskFault) {
        const SHARED_CAUSE: &str = "if all disks report this, check the metadata device and swap none of them";
        // Returns early if the disk's fault is unchanged, or its advice would get `SHARED_CAUSE` prepended twice.
        if self.fault.as_ref() == Some(&fault) {
            return;
        }
        let may_be_shared = matches!(fault.cause, IdleCause::Failed | IdleCause::Hung | IdleCause::Full);
        if self.has_metadata_device && may_be_shared {
            let mut advice = steps_of(&fault.failure);
            advice
                .ways
                .splice(0..0, one_step(StepKind::CheckDisk, SHARED_CAUSE).ways);
            fault.failure = fault.failure.with_steps(advice);
        }
        let (disk, cause, Failure { what, advice, .. }) = (&self.label, fault.cause.name(), &fault.failure);
        match &self.fault {
            Some(before) if *before == fault => {}
            _ if matches!(fault.cause, IdleCause::Removed | IdleCause::Waiting) => {
                warn!(disk, cause, advice, "this disk is idle: {what}")
            }
            _ => error!(disk, cause, advice, "this disk is idle: {what}"),
        }
        if self.fault.replace(fault).is_none() {
            self.idle_since_ms = unix_ms();
        }
    }

    pub fn clear_fault(&mut self) {
        if self.fault.take().is_some() {
            info!(disk = self.label, "a worker serves from this path again");
        }
    }

    pub fn as_idle(&self, roster: &Roster) -> Option<IdleDisk> {
        let fault = self.fault.as_ref()?;
        let removed = self.member().filter(|_| fault.cause == IdleCause::Removed);
        let member = removed.or_else(|| roster.member(&self.label));
        // Reports the drive now at the path only if it holds the member, or the operator might pull the wrong drive.
        let is_present = self.member().is_some() && self.member() == member && fault.cause != IdleCause::NotMounted;
        let present = self.drive().filter(|_| is_present);
        Some(IdleDisk {
            path: self.label.clone(),
            member,
            drive: present.or_else(|| roster.drive(member?)),
            cause: fault.cause,
            is_readable: is_present && fault.cause != IdleCause::Hung,
            was_killed: fault.was_killed,
            error: fault.failure.what.clone(),
            advice: fault.failure.advice.clone(),
            // The status has its own advice for the other causes.
            next: (fault.cause == IdleCause::Refused).then(|| Box::new(steps_of(&fault.failure))),
            since_ms: self.idle_since_ms,
        })
    }
}

/// The failure of a launcher none of whose members could start. It has the error of the first member, and the remedies
/// for all directories, because any one of them lets the server start. `None` if no member has failed.
pub fn failure_of_all(disks: &[ManagedDisk]) -> Option<Failure> {
    let failure = |disk: &ManagedDisk| Some(disk.fault.as_ref()?.failure_at(&disk.label));
    let first = disks.iter().filter(|disk| disk.member().is_some()).find_map(failure)?;
    let failed = disks
        .iter()
        .filter(|disk| !disk.has_cause(IdleCause::Waiting))
        .filter_map(failure);
    let advice = advice_on_several(failed.map(|failure| steps_of(&failure)));
    Some(if advice.ways.is_empty() {
        first
    } else {
        first.with_steps(advice)
    })
}
