//! The server access logs of buckets, which S3's `PutBucketLogging` turns on.
//!
//! **Invariant**: a log goes only to a bucket of the same owner. Each delivery checks that again, because buckets change
//! owners, and their names are used again.
//!
//! **Weak**: as in AWS, delivery is best effort. Lines that the target refuses are counted and dropped, because keeping
//! them would let a full bucket take memory or disk space without a limit. The lines of strangers are dropped first
//! (`quotas/log_room.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::BucketId;
use holdfast_node::clock::unix_ms;
use holdfast_node::random::unique_id;
use holdfast_s3::configuration::logging::{BucketLogging, LOGGING, LogTarget};
use holdfast_s3::error::ErrorCode::InvalidTargetBucketForLogging;
use holdfast_s3::model::names::check_bucket_name;
use holdfast_s3::server_access_log::ServerAccessLine;
use metrics::counter;
use tracing::info;

use super::buffer::AuditEntry;
use super::setting::AuditSetting;
use super::{SKIPPED_METRIC, cause_of, put_log_object, require_writable};
use crate::access::audit_record::{AuditRecord, JOB};
use crate::access::{self, Caller, OpenBucket, WantedAction};
use crate::backend::Backend;
use crate::backend::records::RecordRef;
use crate::error::{BackendResult, OperationError};
use crate::features::quotas::WriteQuotas;

const DAY_MS: u64 = 86_400_000;
const DELIVERIES_AT_ONCE: usize = 8;
/// The pauses before each retry of an access log object that the cluster has failed to store.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(1)];

/// Records in the cluster's setting that access logs are in use, because requests check for a bucket's log only then.
/// Must succeed before a bucket's logging configuration is stored.
pub(crate) async fn prepare_logging(backend: &Backend) -> BackendResult<()> {
    AuditSetting::change(backend, |setting| setting.bucket_logs = true)
        .await
        .map(drop)
}

/// Turns the server access log of a bucket on or off. The caller must be allowed to write the log objects itself.
pub async fn change_logging(
    backend: &Backend,
    caller: &Caller,
    bucket: &OpenBucket,
    document: Option<&str>,
) -> BackendResult<()> {
    let logging = document.map(|document| backend.parsed::<BucketLogging>(document.into()));
    let logging = logging.transpose()?;
    let Some(target) = logging.as_ref().and_then(|logging| logging.0.as_ref()) else {
        // Skips the registry change if logging is already off, because tools turn it off whenever they manage a bucket.
        if backend.configuration_document(bucket, LOGGING).await?.is_none() {
            return Ok(());
        }
        return backend.set_configuration(bucket, LOGGING, None).await;
    };
    require_writable(&*target_bucket(backend, bucket, target).await?)?;
    let key = target.object_key((&bucket.name, &backend.region), unix_ms(), unix_ms(), 0);
    access::open_bucket(backend, caller, &target.bucket, WantedAction::put(&key)).await?;
    backend.set_configuration(bucket, LOGGING, document).await
}

/// Finds an access log's target bucket. A bucket of another owner gets the same error as a missing one.
async fn target_bucket(backend: &Backend, source: &Bucket, target: &LogTarget) -> BackendResult<Arc<Bucket>> {
    let found = match check_bucket_name(&target.bucket) {
        Ok(()) => backend.client.bucket(&target.bucket).await?,
        Err(_) => None,
    };
    let own = found.filter(|found| found.access.ownership.user == source.access.ownership.user);
    own.ok_or_else(|| {
        let message = "The target bucket for logging does not exist, or has another owner.";
        let error = InvalidTargetBucketForLogging.because(message);
        error.with("TargetBucket", &target.bucket).into()
    })
}

/// The access log lines of one flush, by bucket and day, as keys partitioned by event time hold one day each.
#[derive(Default)]
pub(super) struct BucketLogLines(BTreeMap<(BucketId, u64), LogObject>);

struct LogObject {
    source: Arc<Bucket>,
    event_ms: u64,
    text: String,
    /// The log lines of requests that anybody can send. They are appended to `text` if the quota has room.
    of_strangers: String,
}

/// Whether outsiders can cause this log record: it is unsigned, or another user's that failed or hit a public bucket.
fn is_of_stranger(backend: &Backend, source: &Bucket, record: &AuditRecord) -> bool {
    let owner = source.access.ownership.user.as_deref().unwrap_or_default();
    let is_own = record.user == owner || record.front_end == JOB;
    record.principal.is_empty() || (!is_own && (record.status >= 400 || access::is_public(backend, source)))
}

impl BucketLogLines {
    pub(super) fn add(&mut self, backend: &Backend, entry: &AuditEntry) {
        let (Some((source, details)), record) = (entry.access.as_deref(), &entry.record) else {
            return;
        };
        let event_ms = (entry.at_us / 1_000).saturating_sub(details.total_ms.unwrap_or(0));
        let object = self.0.entry((source.settings.id, event_ms / DAY_MS));
        let object = object.or_insert_with(|| LogObject {
            source: Arc::clone(source),
            event_ms,
            text: String::new(),
            of_strangers: String::new(),
        });
        let is_whole_read = record.operation == "GetObject" && record.status == 200;
        let line = ServerAccessLine {
            bucket_owner: backend.owner_id(&source.access.ownership),
            bucket: &source.name,
            received_ms: event_ms,
            address: &record.address,
            requester: &record.principal,
            request_id: &record.request_id,
            operation: &details.operation,
            key: &record.key,
            request: &details.request,
            status: record.status,
            error: &record.error,
            bytes_sent: record.bytes_out,
            object_size: record.size.or(is_whole_read.then_some(record.bytes_out)),
            total_ms: details.total_ms,
            referer: &details.referer,
            user_agent: &details.user_agent,
            version: &record.version,
            signature: details.signature,
            host: &details.host,
            tls_version: details.tls_version,
        };
        line.write(if is_of_stranger(backend, source, record) {
            &mut object.of_strangers
        } else {
            &mut object.text
        });
    }

    /// Writes the access log objects. Returns how many lines were dropped, for each cause that needs an operator.
    pub(super) async fn deliver(self, backend: &Backend) -> Vec<(u64, String)> {
        let deliveries: Vec<_> = self.0.into_values().map(|object| object.deliver(backend)).collect();
        let outcomes = stream::iter(deliveries).buffer_unordered(DELIVERIES_AT_ONCE);
        outcomes.collect::<Vec<_>>().await.into_iter().flatten().collect()
    }
}

impl LogObject {
    async fn deliver(mut self, backend: &Backend) -> Option<(u64, String)> {
        let (name, mut pauses) = ((unix_ms(), unique_id() as u64), RETRY_PAUSES.into_iter());
        loop {
            let error = self.put(backend, name).await.err()?;
            let is_of_cluster = matches!(error, OperationError::Read(_) | OperationError::Write(_));
            if let Some(pause) = pauses.next().filter(|_| is_of_cluster) {
                tokio::time::sleep(pause).await;
                continue;
            }
            let (count, cause) = (
                self.text.lines().count() + self.of_strangers.lines().count(),
                cause_of(error),
            );
            if is_of_cluster || self.source.access.ownership.user.is_none() {
                return Some((count as u64, format!("the access log of {}: {cause}", self.source.name)));
            }
            self.count_skipped(count, &cause);
            return None;
        }
    }

    fn count_skipped(&self, count: usize, cause: &str) {
        counter!(SKIPPED_METRIC).increment(count as u64);
        info!(
            bucket = self.source.name,
            count, cause, "lines of an access log were skipped"
        );
    }

    async fn put(&mut self, backend: &Backend, (delivery_ms, unique): (u64, u64)) -> BackendResult<()> {
        let logging = backend.rules_of::<BucketLogging>(&self.source).await?;
        let Some(target) = logging.as_ref().and_then(|logging| logging.0.as_ref()) else {
            return Ok(());
        };
        let bucket = target_bucket(backend, &self.source, target).await?;
        let key = target.object_key((&self.source.name, &backend.region), self.event_ms, delivery_ms, unique);
        if !self.of_strangers.is_empty() {
            let quotas = WriteQuotas(RecordRef::new(backend, &bucket, &key));
            let bytes = (self.text.len() + self.of_strangers.len()) as u64;
            if quotas.have_room_for_strangers(self.source.settings.id, bytes).await? {
                self.text += &self.of_strangers;
            } else {
                self.count_skipped(
                    self.of_strangers.lines().count(),
                    "strangers have used up their part of the quota",
                );
            }
            self.of_strangers = String::new();
        }
        if self.text.is_empty() {
            return Ok(());
        }
        let body = Bytes::from(self.text.clone());
        put_log_object(backend, &bucket, &key, ("content-type", "text/plain"), body).await
    }
}
