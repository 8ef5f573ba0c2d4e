//! Sets and removes the replication rules of a bucket, and lets an operator request a replication pass.
//!
//! **Invariants.** Only nodes change a rule, because it makes them write with a remote's secret. Before a bucket's
//! first rule is stored, homes refuse the writes of servers that do not know of the feature (rule V4).

use std::time::Duration;

use holdfast_core::types::bucket::{Bucket, BucketState};
use holdfast_core::wire::request::{StateChange, WriteError, WriteFault};
use holdfast_s3::configuration::replication::{REPLICATION, ReplicationRules};
use holdfast_s3::error::ErrorCode::{InvalidArgument, InvalidBucketState, NotImplemented};
use http::StatusCode;
use tokio::time::timeout;
use tracing::info;

use super::state::{ReplicationOrders, ReplicationProgress};
use super::target::{TargetKind, identify_target};
use crate::access::{Caller, OpenBucket};
use crate::backend::Backend;
use crate::backend::configurations::BucketFeature;
use crate::error::{BackendResult, OperationError, RequestError, RequestResult};
use crate::features::remotes;
use crate::server::Operator;
use crate::storage::hidden_buckets::HiddenBucket;

/// How long a change of the replication rules waits for the target to identify itself.
const PROBE_WITHIN: Duration = Duration::from_secs(2);
/// Permission to delete a target's surplus lapses after an hour plus this multiple of the last pass's duration.
const PRUNE_WITHIN_PASSES: u64 = 3;
const PRUNE_WITHIN_MS: u64 = 3_600_000;

/// Stores a bucket's validated replication rules, or removes them. After a removal, the job deletes their queue.
pub async fn change_replication(
    backend: &Backend,
    caller: &Caller,
    bucket: &OpenBucket,
    document: Option<&str>,
) -> BackendResult<()> {
    let stored = backend.rules_of::<ReplicationRules>(bucket).await?;
    if document.is_none() && stored.is_none() {
        return Ok(());
    }
    if !caller.manages_keys {
        let refusal =
            "only the admin token and the root key may change the replication of a bucket, and users who are operators";
        return Err(OperationError::Denied(refusal.into()));
    }
    if backend.server.node().is_none() {
        let message = "A gateway cannot change the replication of a bucket. Send the request to a node.";
        return Err(NotImplemented.because(message).into());
    }
    let Some(document) = document else {
        backend.set_configuration(bucket, REPLICATION, None).await?;
        info!(bucket = bucket.name, "a bucket is no longer replicated");
        return Ok(());
    };
    let rules = backend.parsed::<ReplicationRules>(document.into())?;
    Box::pin(check_target(backend, bucket, &rules)).await?;
    HiddenBucket::Replication.create(&backend.client).await?;
    fence(backend, bucket).await?;

    let same_target = stored.is_some_and(|old| old.remote == rules.remote && old.target_bucket == rules.target_bucket);
    let (id, now_ms) = (bucket.settings.id, backend.agreed_ms());
    let renewed = |old: Option<ReplicationOrders>| {
        let new = ReplicationOrders {
            since_ms: now_ms,
            ..ReplicationOrders::default()
        };
        old.filter(|_| same_target).or(Some(new))
    };
    let orders = ReplicationOrders::change(backend, id, renewed).await?;
    backend.set_configuration(bucket, REPLICATION, Some(document)).await?;
    // Store the replication's control setting again: if this request was very slow, the job has deleted it as unused.
    if ReplicationOrders::read(backend, id).await?.is_none() {
        ReplicationOrders::change(backend, id, |old| old.or(orders)).await?;
    }
    let (remote, target_bucket) = (&rules.remote, &rules.target_bucket);
    info!(bucket = bucket.name, remote, target_bucket, "a bucket is replicated");
    Ok(())
}

async fn check_target(backend: &Backend, bucket: &Bucket, rules: &ReplicationRules) -> BackendResult<()> {
    if bucket.settings.has_source() {
        let message = "A bucket cannot be replicated while it is imported or restored, or is a replica. Finish or \
                       promote it first.";
        return Err(InvalidBucketState.because(message).into());
    }
    if !remotes::exists(&backend.client, &rules.remote).await? {
        let message = format!(
            "There is no remote {:.64}. Add it with `holdfast remote set`. In S3's form, the Role ends in its name.",
            rules.remote
        );
        return Err(InvalidArgument.because(message).into());
    }
    // An unreachable target is accepted, because the job identifies it again before it sends anything.
    let target = timeout(PROBE_WITHIN, identify_target(backend, rules, bucket.settings.id)).await;
    if matches!(target, Ok(Ok((TargetKind::Itself, _)))) {
        let message = "A bucket cannot be replicated to itself. Name another remote, or another bucket there.";
        return Err(InvalidArgument.because(message).into());
    }
    Ok(())
}

/// Orders a replication pass, and returns the order's number.
pub async fn order_pass(backend: &Backend, _: Operator, name: &str, prune_max: u64) -> RequestResult<u64> {
    backend.require_node("passes of replication")?;
    let bucket = backend.client.bucket(name).await?;
    let bucket = bucket.ok_or_else(|| OperationError::NoSuchBucket(name.to_owned()))?;
    let refusal = || {
        RequestError::refused(
            StatusCode::CONFLICT,
            "no_replication",
            format!("the bucket {name} has no enabled replication rule"),
            "set one with `holdfast bucket set --replicate-to`",
        )
    };
    let rules = backend.rules_of::<ReplicationRules>(&bucket).await?;
    if rules.is_none_or(|rules| rules.is_paused()) {
        return Err(refusal());
    }
    let id = bucket.settings.id;
    let since_ms = ReplicationOrders::read(backend, id)
        .await?
        .ok_or_else(refusal)?
        .since_ms;
    let last = ReplicationProgress::read(backend, id, since_ms).await?.last_pass;
    let pass_ms = last.map_or(0, |last| last.ended_ms.unwrap_or(0).saturating_sub(last.began_ms));
    let prune_until_ms = backend.agreed_ms() + PRUNE_WITHIN_MS + PRUNE_WITHIN_PASSES * pass_ms;
    let raise = |old: Option<ReplicationOrders>| {
        old.map(|old| ReplicationOrders {
            order: old.order + 1,
            prune_max,
            prune_until_ms,
            ..old
        })
    };
    let orders = ReplicationOrders::change(backend, id, raise).await?;
    Ok(orders.ok_or_else(refusal)?.order)
}

/// Marks the bucket as replicated. A write that began earlier is refused and retried, and then queues its key.
async fn fence(backend: &Backend, bucket: &Bucket) -> BackendResult<()> {
    let feature = BucketFeature::Replication;
    let raise = |row: &mut Bucket| {
        // A bucket that is being deleted keeps its settings version, so it cannot be fenced.
        if !feature.is_in(row) && row.state == BucketState::Live {
            row.access.features |= feature as u8;
            row.versions.changed_in = row.settings.version + 1;
        }
    };
    if feature.is_in(bucket) || feature.is_in(&*backend.client.change_bucket_everywhere(bucket, raise).await?) {
        return Ok(());
    }
    let (state, fault) = (StateChange::Unchanged, WriteFault::BucketDeleting);
    Err(WriteError { state, fault }.into())
}
