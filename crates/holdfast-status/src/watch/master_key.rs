//! Watches this server's master key: logs when it is lost or found, and decides whether that affects readiness.
//!
//! The file is polled, because the secret mounts of containers change without a reliable notification.
//! A node with neither a file nor a Vault waits for changes of the registry instead.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use holdfast_node::cluster::MasterKeyPlace;
use holdfast_objects::encryption::key_report::{
    MasterKeyReport, MasterKeyState, MemberKey, is_better_served_elsewhere,
};
use holdfast_objects::server::{ClusterView, MemberStatus};
use tokio::sync::watch::Receiver;
use tracing::{error, info};

use super::WatchState;
use crate::disk_reading::READ_WITHIN;

const POLL_EVERY: Duration = Duration::from_secs(2);
/// How often a gateway polls the cluster for the wrapped keys. It is long, so that an unused cluster stays idle.
const GATEWAY_READS_EVERY: Duration = Duration::from_secs(60);
/// How long a replacement of the master key waits for reports. We ask again each second, as a datagram may be lost.
const REPORTS_WITHIN: Duration = Duration::from_secs(4);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// Watches the master key until the task is dropped.
pub(super) async fn run(state: Arc<WatchState>) {
    let backend = &state.backend;
    let changes = (backend.server.node())
        .filter(|node| node.running().is_some())
        .map(|node| node.registry_changes());
    if changes.is_some() {
        // The client belongs to the watch's backend, so a strong reference would leak both.
        let watch = Arc::downgrade(&state);
        (backend.keyring).judge_first_key_by(Box::new(move || Box::pin(best_place(watch.upgrade()))));
    }
    let vault = backend.keyring.watch_vault(&backend.conditions, changes.clone());
    tokio::join!(vault, follow_state(&state, changes));
}

/// The best protected place that the settings of any member give a new master key.
async fn best_place(state: Option<Arc<WatchState>>) -> MasterKeyPlace {
    let reports = match state {
        Some(state) => state.fresh_master_keys().await,
        None => Vec::new(),
    };
    let places = reports
        .iter()
        .filter_map(|(_, report)| Some(report.as_ref()?.own_place()));
    places.max().unwrap_or(MasterKeyPlace::Disks)
}

async fn follow_state(state: &WatchState, mut changes: Option<Receiver<()>>) {
    let (keyring, node) = (&state.backend.keyring, state.backend.server.node());
    let (mut logged, mut read_at) = (MasterKeyState::Usable, None::<Instant>);
    let mut last = None;
    loop {
        if keyring.has_vault() {
            keyring.await_vault().await;
        }
        state.read_master_key_file().await;
        let mut report = keyring.last_report();
        // A changed key file makes a gateway refresh at once, as it may belong to a replacement that it has not seen.
        let is_due = last.as_ref() != Some(&report) || read_at.is_none_or(|at| at.elapsed() >= GATEWAY_READS_EVERY);
        if node.is_none() && is_due {
            read_at = keyring.refresh().await.ok().map(|()| Instant::now());
            state.read_master_key_file().await;
            report = keyring.last_report();
        }
        let now = last.insert(report).state;
        if std::mem::replace(&mut logged, now) != now {
            log(now);
        }
        let is_missing = now == MasterKeyState::Missing;
        let is_missed_widely = is_missing && node.is_some() && {
            let view = state.backend.server.view();
            state.refresh_old_reports(&view).await;
            !is_better_served_elsewhere(&state.master_keys(&view, None))
        };
        keyring.is_missed_widely.store(is_missed_widely, Ordering::Relaxed);
        let is_polled = keyring.has_file() || keyring.has_vault() || is_missing;
        let is_woken = match changes.as_mut().filter(|_| !is_polled) {
            Some(changes) => changes.changed().await.is_ok(),
            None => false,
        };
        if !is_woken {
            tokio::time::sleep(POLL_EVERY).await;
        }
    }
}

/// The log target of the master key. Operators' filters name it, so it does not follow the path of the module.
const LOG_TARGET: &str = "holdfast_api::status::watch::master_key";

fn log(state: MasterKeyState) {
    match state {
        MasterKeyState::Usable => info!(target: LOG_TARGET, "the master key is in order again"),
        MasterKeyState::FileChanged => error!(
            target: LOG_TARGET,
            "--master-key-file is unreadable or no longer holds the master key. Do not restart this server: restore \
             the file, or put a new key into it on every server and run `holdfast secret replace master-key`"
        ),
        MasterKeyState::Missing => error!(
            target: LOG_TARGET,
            "this server lacks the cluster's master key, so its requests for encrypted objects fail. Put the key \
             into --master-key-file, or check --master-key-vault"
        ),
    }
}

impl WatchState {
    /// Reads the master key file, which updates the keyring's last report.
    pub(super) async fn read_master_key_file(&self) {
        if self.backend.keyring.has_file() {
            let backend = Arc::clone(&self.backend);
            let read = move || drop(backend.keyring.report());
            self.master_key_file.fresh(Duration::ZERO, READ_WITHIN, read).await;
        }
    }

    /// Collects the members' reports on their master keys. None is older than this call.
    pub async fn fresh_master_keys(&self) -> Vec<(MemberStatus, Option<MasterKeyReport>)> {
        let (view, began) = (&self.backend.server.view(), Instant::now());
        loop {
            self.refresh_reports(view).await;
            let has_answered = |member: &MemberStatus| {
                !member.up || member.id == view.node || self.report_of(member.id, Some(began)).is_some()
            };
            if view.members.iter().all(has_answered) || began.elapsed() >= REPORTS_WITHIN {
                let keys = self.master_keys(view, Some(began)).into_iter();
                return keys.map(|(member, report)| (member.clone(), report)).collect();
            }
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
        }
    }

    fn master_keys<'a>(&self, view: &'a ClusterView, since: Option<Instant>) -> Vec<MemberKey<'a>> {
        let keys = view.members.iter().map(|member| {
            let report = if member.id == view.node {
                Some(self.backend.keyring.last_report())
            } else {
                let report = self.report_of(member.id, since).filter(|_| member.up);
                report.and_then(|report| report.master_key)
            };
            (member, report)
        });
        keys.collect()
    }
}
