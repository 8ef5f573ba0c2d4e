//! Says which features work at each point of a request, and in which order. `backend/hooks.rs` describes the points.
//!
//! **Invariant**: a hook decides from the bucket's row whether a feature applies, before it allocates anything.

use std::ops::Range;

use bytes::Bytes;
use futures_core::stream::BoxStream;
use futures_util::FutureExt;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::{Dot, VersionId};
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::request::{GetOutcome, List, ListOutcome, PutValue, ReadChunk, ReadFault, WantedBodies};
use holdfast_node::cluster::{CreateBucket, CreateBucketOutcome};
use holdfast_s3::configuration::ConfigurationKind;
use holdfast_s3::configuration::logging::LOGGING;
use holdfast_s3::configuration::notification::EventName;

use super::lost_objects::{ChunkSpan, LostKey};
use super::quotas::WriteQuotas;
use super::replication::enqueue;
use super::{FeatureState, audit, events, imports, past_keys, quotas};
use crate::backend::Backend;
use crate::backend::hooks::{FinishedWrite, Hook, HookFuture, Hooks, PendingStore, WriteAdmission, WriteDemand};
use crate::backend::records::RecordRef;
use crate::error::BackendResult;

impl Hooks for FeatureState {
    fn before_body<'a>(&self, record: RecordRef<'a>, demand: WriteDemand<'a>) -> Hook<'a, ()> {
        quotas::may_apply(record.bucket).then(|| WriteQuotas(record).check(demand).boxed())
    }

    fn before_write<'a>(
        &self,
        record: RecordRef<'a>,
        event: Option<EventName>,
        demand: Option<WriteDemand<'a>>,
    ) -> Hook<'a, WriteAdmission> {
        let event = event.filter(|_| events::may_apply(record.bucket));
        let demand = demand.filter(|_| quotas::may_apply(record.bucket));
        if event.is_none() && demand.is_none() {
            return None;
        }
        Some(Box::pin(async move {
            if let Some(event) = event {
                events::require_room(record, event).await?;
            }
            match demand {
                Some(demand) => WriteQuotas(record).take(demand).await,
                None => Ok(WriteAdmission::default()),
            }
        }))
    }

    fn before_store<'a>(
        &self,
        record: RecordRef<'a>,
        value: Option<&'a PutValue>,
        by_job: bool,
    ) -> Hook<'a, Box<dyn PendingStore>> {
        let is_queued = enqueue::may_apply(record.bucket) && !value.is_some_and(enqueue::is_migration);
        is_queued.then(|| enqueue::begin_write(record, value, by_job).boxed())
    }

    fn after_store(&self, record: RecordRef<'_>) -> BackendResult<()> {
        enqueue::refuse_if_demoted(record)
    }

    fn after_repeated_completion<'a>(&self, record: RecordRef<'a>, version: VersionId, sibling: Dot) -> Hook<'a, ()> {
        enqueue::may_apply(record.bucket).then(|| enqueue::queue_completed(record, version, sibling).boxed())
    }

    fn after_write<'a>(&self, record: RecordRef<'a>, write: FinishedWrite<'a>) -> Hook<'a, ()> {
        events::may_apply(record.bucket).then(|| events::announce(record, write).boxed())
    }

    fn read_on_miss<'a>(
        &self,
        record: RecordRef<'a>,
        r: Option<u8>,
        bodies: WantedBodies,
    ) -> HookFuture<'a, GetOutcome> {
        imports::serve::read_beside_source(record, r, bodies).boxed()
    }

    fn list_on_miss<'a>(&self, backend: &'a Backend, bucket: &'a Bucket, list: List) -> HookFuture<'a, ListOutcome> {
        imports::serve_listing::list_beside_source(backend, bucket, list).boxed()
    }

    fn fetch_on_miss<'a>(&self, record: RecordRef<'a>) -> HookFuture<'a, ()> {
        imports::serve::copy_first(record).boxed()
    }

    fn stream_on_miss<'a>(
        &self,
        record: RecordRef<'a>,
        sibling: (VersionId, &'a Sibling),
        range: Range<u64>,
    ) -> HookFuture<'a, BoxStream<'static, Result<Bytes, ReadFault>>> {
        imports::serve::stream_from_source(record, sibling, range).boxed()
    }

    fn read_past<'a>(
        &self,
        record: RecordRef<'a>,
        at_ms: u64,
        r: Option<u8>,
        bodies: WantedBodies,
    ) -> HookFuture<'a, GetOutcome> {
        past_keys::reads::read(record, at_ms, r, bodies).boxed()
    }

    fn list_past<'a>(&self, backend: &'a Backend, list: List, at_ms: u64) -> HookFuture<'a, ListOutcome> {
        past_keys::reads::list(backend, list, at_ms).boxed()
    }

    fn confirm_past_absence<'a>(&self, record: RecordRef<'a>, at_ms: u64) -> HookFuture<'a, bool> {
        past_keys::reads::is_absent(record, at_ms).boxed()
    }

    fn on_loss(&self, bucket: String, key: String, version: VersionId, range: ReadChunk) {
        let ReadChunk { id, from, length, .. } = range;
        self.lost
            .report(LostKey { bucket, key, version }, ChunkSpan { id, from, length });
    }

    fn on_new_bucket<'a>(
        &self,
        backend: &'a Backend,
        name: &'a str,
        new: &'a CreateBucket,
    ) -> Hook<'a, CreateBucketOutcome> {
        let user = new.ownership.user.clone()?;
        Some(quotas::users::create_within_limit(backend, user, name, new.clone()).boxed())
    }

    fn before_configuration<'a>(&self, backend: &'a Backend, kind: &ConfigurationKind) -> Hook<'a, ()> {
        (kind.name == LOGGING.name).then(|| audit::bucket_logs::prepare_logging(backend).boxed())
    }
}
