//! Calls the hooks of a client's write, and that of a read that meets a loss. `backend/hooks.rs` describes them.

use std::sync::Arc;

use holdfast_core::types::ids::{Tick, VersionId};
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::request::ReadChunk;
use holdfast_s3::configuration::notification::{EventContent, EventName};
use holdfast_s3::model::versions::VersionName;

use super::ObjectRef;
use crate::access::Caller;
use crate::attributes::StoredHeaders;
use crate::backend::configurations::BucketFeature;
use crate::backend::hooks::{FinishedWrite, WriteAdmission, WriteDemand};
use crate::error::BackendResult;
use crate::names::versions::sibling_name;

impl ObjectRef<'_> {
    pub(super) async fn before_body(self, demand: WriteDemand<'_>) -> BackendResult<()> {
        match self.backend.hooks.before_body(self.unjudged(), demand) {
            Some(hook) => hook.await,
            None => Ok(()),
        }
    }

    pub(super) async fn before_write(
        self,
        event: Option<EventName>,
        demand: Option<WriteDemand<'_>>,
    ) -> BackendResult<WriteAdmission> {
        match self.backend.hooks.before_write(self.unjudged(), event, demand) {
            Some(hook) => hook.await,
            None => Ok(WriteAdmission::default()),
        }
    }

    /// Like [`Self::before_write`], for a write that adds nothing to its bucket.
    pub(crate) async fn before_change(self, event: EventName) -> BackendResult<()> {
        self.before_write(Some(event), None).await.map(drop)
    }

    /// Clones a new object's headers for [`Self::after_write`], but only in a bucket with events, which need them.
    pub(super) fn headers_for_event(self, headers: &[(String, String)]) -> StoredHeaders {
        if BucketFeature::Events.is_in(self.bucket) {
            headers.to_vec()
        } else {
            Vec::new()
        }
    }

    /// Runs the features' hook after a client's write is stored. `content` is `None` for a deletion.
    pub(crate) async fn after_write(
        self,
        event: EventName,
        tick: Tick,
        version: &VersionName,
        content: Option<EventContent<'_>>,
    ) -> BackendResult<()> {
        let write = FinishedWrite {
            event,
            tick,
            version,
            content,
            client: self.caller.map(Caller::as_writing_client),
        };
        match self.backend.hooks.after_write(self.unjudged(), write) {
            Some(hook) => hook.await,
            None => Ok(()),
        }
    }

    /// Like [`Self::after_write`], for a change of an existing sibling, such as new tags.
    pub(super) async fn after_change(
        self,
        event: EventName,
        version: VersionId,
        sibling: &Sibling,
    ) -> BackendResult<()> {
        let content = Some(EventContent {
            size: sibling.content.size,
            etag: &sibling.content.etag,
            headers: &sibling.content.headers,
        });
        self.after_write(event, sibling.dot.tick, &sibling_name(version, sibling), content)
            .await
    }

    /// Returns the callback by which a reader of this version reports a range of the body that no member has.
    pub(super) fn on_loss(self, version: VersionId) -> impl FnOnce(ReadChunk) + Send + Sync + use<> {
        let (hooks, bucket, key) = (
            Arc::clone(&self.backend.hooks),
            self.bucket.name.clone(),
            self.key.to_owned(),
        );
        move |range| hooks.on_loss(bucket, key, version, range)
    }
}
