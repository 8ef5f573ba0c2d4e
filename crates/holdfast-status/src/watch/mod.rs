//! Streams the state of the whole cluster to clients such as the console.
//!
//! A node only sees its own requests, statistics and events. While a client is connected, the node
//! asks the others to send theirs, in datagrams that may be lost. So one connection shows the whole
//! cluster.
//!
//! One `task` per process does this, with the datagrams of `messages`. `reports` collects the members'
//! reports, to which `disks`, `master_key`, `move_meter`, `record_meter` and `witness` contribute, and
//! `event_history` keeps recent events. Without clients the task only records recent events. `top` and
//! `overview` ask the members for their load, and `maintenance` ends forgotten marks. No other part of the node
//! depends on this module.

mod disks;
mod event_history;
mod maintenance;
mod master_key;
mod messages;
mod move_meter;
mod overview;
mod piece_meter;
mod record_meter;
mod reports;
mod sizes;
mod task;
mod top;
mod witness;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_client::types::usage::Overview;
use holdfast_core::types::ids::NodeId;
use holdfast_objects::backend::Backend;
use holdfast_objects::features::usage_history::{UnsavedLoad, UsageHistory};
use holdfast_objects::server::CertificateValidity;
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;
use tokio::sync::{Notify, broadcast, watch};
use tokio::task::AbortHandle;

use super::disk_reading::DiskReading;
use crate::host_disks::HostDisks;
use crate::json::events::EventFormatter;
use disks::{IdleLists, ReceivedFailure};
use event_history::EventHistory;
use reports::MemberReports;
use top::TopWindows;

pub use disks::FailureReporter;
pub use messages::SampledRequest;

/// Most server-sent events queued for a slow client: some seconds of a busy cluster.
const FRAMES_KEPT_MAX: usize = 512;

/// How long a member's report is valid.
const REPORT_VALID_FOR: Duration = Duration::from_secs(10);

/// A server-sent event, ready to send.
pub(crate) type SseFrame = Arc<str>;

/// Returns the certificate that the client ports have at this moment. `None` without TLS.
pub type CurrentCertificate = Box<dyn Fn() -> Option<CertificateValidity> + Send + Sync>;

/// The sessions of the console. Their sign-outs travel between the nodes in the datagrams of this module.
pub trait SignOuts: Send + Sync {
    /// Subscribes to the ids of sessions that are signed out on this server from now on.
    fn subscribe_sign_outs(&self) -> broadcast::Receiver<String>;

    /// Signs out a session that was signed out on another node.
    fn end(&self, id: &str, now_ms: u64);
}

/// Recent reports of other members.
#[derive(Default)]
struct PeerReports {
    stats: BTreeMap<NodeId, (Instant, Value)>,
    history: EventHistory,
    members: MemberReports,
    idle_lists: IdleLists,
    failures: BTreeMap<NodeId, ReceivedFailure>,
    /// The members that have saved their load since this server last asked them to.
    load_saved: BTreeSet<NodeId>,
    /// The load figures that members could not save to the usage history.
    load_unsaved: Vec<UnsavedLoad>,
    size_samples: sizes::SizeSamples,
    witness_fill: witness::FillMeter,
}

/// The watch service of this process.
pub struct ClusterWatch {
    state: Arc<WatchState>,
    tasks: [AbortHandle; 5],
}

/// State shared by the watch task and the connected clients.
pub struct WatchState {
    backend: Arc<Backend>,
    /// The channel of server-sent events to the clients. `None` after shutdown was requested.
    frames: Mutex<Option<broadcast::Sender<SseFrame>>>,
    reports: Mutex<PeerReports>,
    report_arrived: watch::Sender<()>,
    top: Mutex<TopWindows>,
    pub usage: UsageHistory,
    /// The latest overview, and when it was finished. The lock is held while the next one is computed.
    overview: tokio::sync::Mutex<Option<(Instant, Overview)>>,
    store_size: DiskReading<Option<u64>>,
    /// The reading of the master key file. It has no value, because the keyring keeps the result.
    master_key_file: DiskReading<()>,
    /// The check of the marks of set-aside rows. The node's runtime keeps the result.
    set_aside_rows: DiskReading<()>,
    certificate: CurrentCertificate,
    disks: HostDisks,
    wake: Notify,
    /// Signals that a member has gone down or come up.
    members_changed: Notify,
    began: Instant,
}

impl ClusterWatch {
    /// Starts the tasks of the watch service. Call it within a tokio runtime.
    pub fn begin(
        backend: Arc<Backend>,
        sessions: Arc<dyn SignOuts>,
        certificate: CurrentCertificate,
        disks: HostDisks,
    ) -> Self {
        let state = Arc::new(WatchState {
            usage: UsageHistory::new(Arc::clone(&backend)),
            top: Mutex::default(),
            overview: tokio::sync::Mutex::default(),
            backend,
            frames: Mutex::new(Some(broadcast::Sender::new(FRAMES_KEPT_MAX))),
            reports: Mutex::new(PeerReports::default()),
            report_arrived: watch::Sender::new(()),
            store_size: DiskReading::default(),
            master_key_file: DiskReading::default(),
            set_aside_rows: DiskReading::default(),
            certificate,
            disks,
            wake: Notify::new(),
            members_changed: Notify::new(),
            began: Instant::now(),
        });
        let task = tokio::spawn(task::run(Arc::clone(&state), sessions)).abort_handle();
        let recorder = Arc::clone(&state);
        let usage = tokio::spawn(async move { recorder.usage.record().await }).abort_handle();
        let tasks = [
            task,
            usage,
            tokio::spawn(maintenance::run(Arc::clone(&state))).abort_handle(),
            tokio::spawn(master_key::run(Arc::clone(&state))).abort_handle(),
            tokio::spawn(witness::run(Arc::clone(&state))).abort_handle(),
        ];
        Self { state, tasks }
    }

    pub fn state(&self) -> &Arc<WatchState> {
        &self.state
    }
}

impl Drop for ClusterWatch {
    fn drop(&mut self) {
        self.tasks.iter().for_each(AbortHandle::abort);
    }
}

impl WatchState {
    /// Recent events, and a receiver for all later frames.
    pub fn listen(&self) -> (Vec<SseFrame>, broadcast::Receiver<SseFrame>) {
        let frames = match &*self.frames() {
            Some(frames) => frames.subscribe(),
            None => broadcast::Sender::new(1).subscribe(),
        };
        self.wake.notify_one();
        let history = self.reports().history.all();
        let formatter = EventFormatter::of(&self.backend);
        let history = history
            .iter()
            .map(|notice| frame("past", &formatter.event_json(&self.backend, notice)));
        (history.collect(), frames)
    }

    /// Time since this process started to serve.
    pub fn uptime(&self) -> Duration {
        self.began.elapsed()
    }

    /// The cluster as in `GET /v1/cluster`, with the statistics of all members.
    pub fn view(&self) -> Value {
        let view = self.backend.server.view();
        let health = self.health(&view);
        let reports = self.reports();
        let fresh = reports
            .stats
            .iter()
            .filter(|(_, (at, _))| at.elapsed() < REPORT_VALID_FOR);
        let stats = fresh.map(|(node, (_, stats))| (node.to_string(), stats.clone()));
        let stats = stats.collect();
        drop(reports);
        crate::json::view::view_json(&self.backend, &view, &health, stats)
    }

    fn reports(&self) -> MutexGuard<'_, PeerReports> {
        self.reports.lock()
    }

    fn frames(&self) -> MutexGuard<'_, Option<broadcast::Sender<SseFrame>>> {
        self.frames.lock()
    }

    /// Sends a datagram to one member or to all. Does nothing on a gateway, which has no peers.
    fn send_datagram(&self, to: Option<NodeId>, message: &[u8]) {
        if let Some(node) = self.backend.server.node() {
            node.send_datagram(to, message);
        }
    }

    fn is_listened_to(&self) -> bool {
        self.frames().as_ref().is_some_and(|frames| frames.receiver_count() > 0)
    }

    fn publish(&self, frame: SseFrame) {
        if let Some(frames) = &*self.frames() {
            // Sending fails if there are no clients, which is the usual case.
            let _ = frames.send(frame);
        }
    }
}

/// Formats a server-sent event (HTML, §9.2).
fn frame(kind: &str, data: &Value) -> SseFrame {
    format!("event: {kind}\ndata: {data}\n\n").into()
}
