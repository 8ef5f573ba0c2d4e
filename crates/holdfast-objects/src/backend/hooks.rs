//! The points at which the path of a request meets the features. `features/hooks.rs` says what each feature does there.
//!
//! **Invariant**: a request to a bucket that uses no feature allocates nothing here. Its [`Hook`] is `None`, and the
//! hooks of a miss are called only during an import. Those of the past are called only for a key that sees it.

use std::any::Any;
use std::net::IpAddr;
use std::ops::Range;

use bytes::Bytes;
use futures_core::future::BoxFuture;
use futures_core::stream::BoxStream;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::{Dot, Tick, UploadId, VersionId};
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::request::{
    GetOutcome, List, ListOutcome, PutOutcome, PutValue, ReadChunk, ReadFault, WantedBodies,
};
use holdfast_node::cluster::{CreateBucket, CreateBucketOutcome};
use holdfast_s3::configuration::ConfigurationKind;
use holdfast_s3::configuration::notification::{EventContent, EventName};
use holdfast_s3::model::versions::VersionName;

use super::Backend;
use super::records::{RecordRef, WriteOptions};
use crate::error::BackendResult;

/// The future of the features' work at one hook. The box keeps it from enlarging the future of every request.
pub(crate) type HookFuture<'a, T> = BoxFuture<'a, BackendResult<T>>;
/// What a hook returns: the features' work, or `None` if no feature has any at this point.
pub(crate) type Hook<'a, T> = Option<HookFuture<'a, T>>;

/// The calls from a request's path into the features. A client's write runs `before_body`, `before_write`,
/// `before_store`, `after_store` and `after_write`, in this order. The `*_store` hooks also see the writes of jobs.
pub(crate) trait Hooks: Any + Send + Sync {
    /// Lets features refuse a write's body before and while it arrives. This hook reserves nothing.
    fn before_body<'a>(&self, record: RecordRef<'a>, demand: WriteDemand<'a>) -> Hook<'a, ()>;

    /// Lets features refuse a write that is about to be committed. `event` is the one that `after_write` will get.
    fn before_write<'a>(
        &self,
        record: RecordRef<'a>,
        event: Option<EventName>,
        demand: Option<WriteDemand<'a>>,
    ) -> Hook<'a, WriteAdmission>;

    /// Runs before a put is sent to the homes of its key. `value` is `None` when a multipart upload is completed.
    /// `by_job` marks a destruction that no client has asked for.
    fn before_store<'a>(
        &self,
        record: RecordRef<'a>,
        value: Option<&'a PutValue>,
        by_job: bool,
    ) -> Hook<'a, Box<dyn PendingStore>>;

    /// Lets features fail a write that the homes have stored, and whose [`PendingStore`] has ended.
    fn after_store(&self, record: RecordRef<'_>) -> BackendResult<()>;

    /// Runs instead of `before_store` and `after_store` if an earlier attempt has completed a multipart upload as this
    /// version. That attempt may have failed before its hooks ran.
    fn after_repeated_completion<'a>(&self, record: RecordRef<'a>, version: VersionId, sibling: Dot) -> Hook<'a, ()>;

    /// Runs after a client's write is stored, and before it is acknowledged.
    fn after_write<'a>(&self, record: RecordRef<'a>, write: FinishedWrite<'a>) -> Hook<'a, ()>;

    /// Reads the record that a client must see during an import, when the cluster may not have the key yet.
    fn read_on_miss<'a>(
        &self,
        record: RecordRef<'a>,
        r: Option<u8>,
        bodies: WantedBodies,
    ) -> HookFuture<'a, GetOutcome>;

    /// Lists the page that a client must see during an import, when the cluster may still lack some of its keys.
    fn list_on_miss<'a>(&self, backend: &'a Backend, bucket: &'a Bucket, list: List) -> HookFuture<'a, ListOutcome>;

    /// Imports a key right now, for a request that the homes must evaluate against the existing object.
    fn fetch_on_miss<'a>(&self, record: RecordRef<'a>) -> HookFuture<'a, ()>;

    /// Streams a range of a sibling that `read_on_miss` has returned without its body.
    fn stream_on_miss<'a>(
        &self,
        record: RecordRef<'a>,
        sibling: (VersionId, &'a Sibling),
        range: Range<u64>,
    ) -> HookFuture<'a, BoxStream<'static, Result<Bytes, ReadFault>>>;

    /// Reads the record that a client sees whose key shows the bucket as it was at `at_ms`.
    fn read_past<'a>(
        &self,
        record: RecordRef<'a>,
        at_ms: u64,
        r: Option<u8>,
        bodies: WantedBodies,
    ) -> HookFuture<'a, GetOutcome>;

    /// Lists the page that such a client sees.
    fn list_past<'a>(&self, backend: &'a Backend, list: List, at_ms: u64) -> HookFuture<'a, ListOutcome>;

    /// Whether a confirmed read lacks an object that `read_past` has not found (rule J1).
    fn confirm_past_absence<'a>(&self, record: RecordRef<'a>, at_ms: u64) -> HookFuture<'a, bool>;

    /// Reports that a read has met a range of a body that no member has. The hook must not block.
    fn on_loss(&self, bucket: String, key: String, version: VersionId, range: ReadChunk);

    /// Lets a feature create the bucket instead of the caller, if a limit must be enforced during the creation.
    fn on_new_bucket<'a>(
        &self,
        backend: &'a Backend,
        name: &'a str,
        new: &'a CreateBucket,
    ) -> Hook<'a, CreateBucketOutcome>;

    /// Runs before a configuration of this kind is stored for a bucket.
    fn before_configuration<'a>(&self, backend: &'a Backend, kind: &ConfigurationKind) -> Hook<'a, ()>;
}

/// What a write adds to its bucket. Sizes are in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WriteDemand<'a> {
    /// A new object of this size. Without `WriteOptions`, it is assumed to replace all siblings of its key.
    Object(u64, Option<&'a WriteOptions>),
    /// A new multipart upload is begun.
    Upload,
    Part {
        upload: UploadId,
        number: u16,
        size: u64,
    },
    Completion(u64),
    DeleteMarker,
}

/// Keeps what the features have reserved for a write. The caller must hold it until the write has ended.
#[derive(Default)]
#[must_use]
pub(crate) struct WriteAdmission {
    _reserved: Option<Box<dyn Send + Sync>>,
}

impl WriteAdmission {
    pub(crate) fn holding(reserved: impl Send + Sync + 'static) -> Self {
        Self {
            _reserved: Some(Box::new(reserved)),
        }
    }
}

/// A write that is on its way to the homes. If it is dropped before it has ended, its outcome is unknown.
pub(crate) trait PendingStore: Send + Sync {
    fn end<'a>(self: Box<Self>, record: RecordRef<'a>, outcome: &'a BackendResult<PutOutcome>) -> HookFuture<'a, ()>;
}

/// Describes a completed put or deletion to the hook `after_write`.
#[derive(Clone, Copy)]
pub(crate) struct FinishedWrite<'a> {
    pub(crate) event: EventName,
    pub(crate) tick: Tick,
    pub(crate) version: &'a VersionName,
    /// The written object's facts for an event. `None` for a deletion.
    pub(crate) content: Option<EventContent<'a>>,
    /// The client that has sent the write. `None` if a job of the cluster has written.
    pub(crate) client: Option<WritingClient<'a>>,
}

#[derive(Clone, Copy)]
pub(crate) struct WritingClient<'a> {
    pub(crate) principal: &'a str,
    pub(crate) address: Option<IpAddr>,
    /// The request id that the response and the access log show.
    pub(crate) request_id: Option<u64>,
}
