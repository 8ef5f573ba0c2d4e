//! Stores the buffered audit records. Each node and each gateway runs one writer.
//!
//! **Invariant**: a batch that cannot be stored is retried until the server stops. It keeps its memory meanwhile, so
//! new records are dropped and counted once the buffer is full.
//!
//! **Weak**: a crash loses the buffer, which is at most [`WRITE_EVERY`] of records while the cluster accepts writes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use holdfast_node::clock::unix_us;
use metrics::{counter, describe_counter};
use tokio::sync::oneshot;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::batch::SealedBatch;
use super::bucket_logs::BucketLogLines;
use super::buffer::{AuditCertainty, AuditIntake};
use super::setting::{AuditSetting, audit_scope};
use super::{AUDIT_DROPPED, DROPPED_METRIC, FAILURES_METRIC, SKIPPED_METRIC, cause_of, set_audit_failure};
use crate::access::audit_record::{AuditRecord, RECORDS_DROPPED};
use crate::backend::Backend;
use crate::error::BackendResult;
use crate::features::FeatureState;
use crate::server::conditions::DROPS_SHOW_FOR;

/// How often a busy server flushes its audit buffer. More batches would make searches slower.
const WRITE_EVERY: Duration = Duration::from_secs(2);
/// After a quiet time, the first record waits only this long for the rest of its burst, so a search finds it soon.
const GATHER_FOR: Duration = Duration::from_millis(200);
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How long a shutdown waits for the last audit batches to be stored.
const LAST_WRITE_MAX: Duration = Duration::from_secs(5);
const WRITES_AT_ONCE: usize = 4;

const RECORDS_METRIC: &str = "holdfast_audit_records_total";

/// The task that stores this server's audit records. It runs until it is finished or dropped.
pub struct AuditWriter {
    task: JoinSet<()>,
    stop: oneshot::Sender<()>,
}

impl AuditWriter {
    pub fn start(backend: &Arc<Backend>) -> Self {
        describe_counter!(RECORDS_METRIC, "Audit records that this server has stored.");
        describe_counter!(
            DROPPED_METRIC,
            "Records that are missing in the audit log or in a bucket's access log."
        );
        describe_counter!(
            FAILURES_METRIC,
            "Attempts to store or deliver audit records that failed and will be repeated."
        );
        describe_counter!(
            SKIPPED_METRIC,
            "Lines that access logs lack because of a user's own target, or of requests of strangers."
        );
        // Starts the counters at zero, because an alert on their growth needs a first value.
        for name in [RECORDS_METRIC, DROPPED_METRIC, FAILURES_METRIC, SKIPPED_METRIC] {
            counter!(name).absolute(0);
        }
        let (stop, stopped) = oneshot::channel();
        let mut task = JoinSet::new();
        task.spawn(run(Arc::clone(backend), stopped));
        Self { task, stop }
    }

    /// Stores the remaining audit records, and stops the writer. Call it after the last request has ended.
    pub async fn finish(mut self) {
        let _ = self.stop.send(());
        if timeout(LAST_WRITE_MAX, self.task.join_next()).await.is_err() {
            warn!("the last audit records could not be stored before the shutdown");
        }
    }
}

async fn run(backend: Arc<Backend>, mut stopped: oneshot::Receiver<()>) {
    let (buffer, mut next_write) = (&FeatureState::of(&backend).audit_buffer, Instant::now());
    let mut is_stopping = false;
    while !is_stopping {
        let due = async {
            buffer.filled().await;
            let _ = tokio::time::timeout_at(next_write.max(Instant::now() + GATHER_FOR), buffer.crowded()).await;
        };
        tokio::select! {
            () = due => {}
            _ = &mut stopped => is_stopping = true,
        }
        next_write = Instant::now() + WRITE_EVERY;
        let drops = write(&backend, buffer.take()).await;
        if let Some((_, why)) = drops.last() {
            let count: u64 = drops.iter().map(|(count, _)| count).sum();
            counter!(DROPPED_METRIC).increment(count);
            if backend.conditions.count_for(DROPS_SHOW_FOR, AUDIT_DROPPED, count, why) {
                warn!(count, why, "audit records were dropped; see `holdfast audit status`");
            }
        }
    }
}

/// Stores buffered entries in the audit log and the access logs. Returns how many were dropped, for each cause.
async fn write(backend: &Backend, intake: AuditIntake) -> Vec<(u64, String)> {
    if intake.is_empty() {
        return Vec::new();
    }
    counter!(SKIPPED_METRIC).increment(intake.skipped);
    let setting = retried(backend, || AuditSetting::read(backend)).await;
    let AuditIntake {
        entries,
        shares: _memory,
        dropped,
        ..
    } = intake;
    let (mut records, mut lines) = (Vec::with_capacity(entries.len()), BucketLogLines::default());
    for entry in entries {
        if setting.bucket_logs {
            lines.add(backend, &entry);
        }
        let is_wanted = match entry.certainty {
            AuditCertainty::Unknown => setting.wants(entry.at_us, entry.is_read),
            certainty => certainty == AuditCertainty::Wanted,
        };
        records.extend(is_wanted.then_some((entry.at_us, entry.record)));
    }
    let mut drops = Vec::new();
    // Ignores drops if all logs are off: a gateway that did not know the setting buffers records that nobody wants.
    for (who, count) in dropped.into_iter().filter(|_| setting.enabled || setting.bucket_logs) {
        let record = AuditRecord {
            detail: format!("{count} records of {who} came faster than they could be stored"),
            ..AuditRecord::of_job("audit", RECORDS_DROPPED)
        };
        records.extend(setting.enabled.then(|| (unix_us(), record)));
        drops.push((count, format!("too many requests of {who}")));
    }
    let ((), undelivered) = tokio::join!(store(backend, records, &setting), lines.deliver(backend));
    drops.extend(undelivered);
    drops
}

async fn store(backend: &Backend, records: Vec<(u64, AuditRecord)>, setting: &AuditSetting) {
    if records.is_empty() {
        return;
    }
    let view = backend.server.view();
    let own = view.members.into_iter().find(|member| member.id == view.node);
    let node = own.map(|own| own.name).unwrap_or_default();
    // Compresses on a blocking thread, whose task fails only if the runtime is shutting down.
    let batches = spawn_blocking(move || SealedBatch::all_of(records, &node)).await;
    let store_one = |batch: SealedBatch| async move {
        retried(backend, || batch.store(backend, setting.target.is_some())).await;
        counter!(RECORDS_METRIC).increment(batch.count);
    };
    let batches = stream::iter(batches.unwrap_or_default());
    batches.for_each_concurrent(WRITES_AT_ONCE, store_one).await;
}

/// Repeats an attempt until it succeeds, and shows its failure in the status meanwhile.
async fn retried<T, F: Future<Output = BackendResult<T>>>(backend: &Backend, attempt: impl Fn() -> F) -> T {
    const PART: &str = "store";
    loop {
        match attempt().await {
            Ok(done) => {
                set_audit_failure(backend, PART, None);
                return done;
            }
            // Reports no failure on a gateway that is cut off, because it has no reason to believe that the log is on.
            Err(_) if audit_scope(backend).is_unknown() => {}
            Err(error) => {
                counter!(FAILURES_METRIC).increment(1);
                let why = cause_of(error);
                if set_audit_failure(backend, PART, Some(format!("records cannot be stored: {why}"))) {
                    warn!(why, "audit records cannot be stored, and wait in memory");
                }
            }
        }
        sleep(RETRY_AFTER).await;
    }
}
