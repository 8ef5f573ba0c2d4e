//! Writes an object: receives its body, verifies it, stores it, and then writes the sibling.
//!
//! If the client disconnects, the future is dropped before the last step, and the body with it.

use bytes::Bytes;
use futures_core::Stream;
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::ids::VersionId;
use holdfast_core::wire::request::{PutOutcome, PutValue};
use holdfast_node::cluster::ChunkedWriter;
use holdfast_s3::configuration::notification::{EventContent, EventName};
use holdfast_s3::model::checksum::Checksum;
use holdfast_s3::model::object_headers::sort_and_check;
use holdfast_s3::model::versions::VersionName;

use super::ObjectRef;
use crate::access::audited::AuditedKey;
use crate::attributes;
use crate::backend::hooks::WriteDemand;
use crate::backend::records::WriteOptions;
use crate::encryption::object_key::WHOLE;
use crate::error::{BackendResult, OperationError};
use crate::names::request_id;
use crate::names::versions::own_name;
use crate::operations::ingest::{IncomingBody, ReceivedBody};

/// The result of a put or a copy.
#[derive(Clone, Debug)]
pub struct CommittedObject {
    pub outcome: PutOutcome,
    /// The new object's version id. `None` in a bucket that never had versioning.
    pub version: Option<VersionId>,
    /// The version that a copy has read.
    pub source_version: Option<VersionName>,
    pub size: u64,
    pub checksum: Option<Checksum>,
    /// The stored headers that the answer depends on: tags and encryption.
    pub headers: Vec<(String, String)>,
}

impl ObjectRef<'_> {
    /// The default options of a write to this object. `invocation` is the id that a client sends with every attempt of
    /// one call. Without it, every attempt is a write of its own.
    #[must_use]
    pub fn write_options(self, principal: &str, operation: &str, invocation: Option<&[u8]>) -> WriteOptions {
        // Ignore an empty invocation id: it comes from an unset variable, and would make all calls one write.
        let invocation = invocation.filter(|id| !id.is_empty());
        let derive = |id| request_id::from_invocation(principal, operation, self.bucket.settings.id, self.key, id);
        WriteOptions {
            if_write: None,
            request: invocation.map_or_else(request_id::random, derive),
            context: None,
            w: None,
            wait_all: false,
            condition: None,
            event: EventName::PUT,
            asks_bypass: false,
        }
    }

    /// Refuses an object of this size if a quota has no room for it, before any of it is sent.
    pub async fn check_room_for(self, size: u64) -> BackendResult<()> {
        self.before_body(WriteDemand::Object(size, None)).await
    }

    /// Creates or replaces the object. `headers` are stored with it.
    pub async fn put<S, E>(
        self,
        body: IncomingBody<S>,
        headers: Vec<(String, String)>,
        options: WriteOptions,
    ) -> Result<CommittedObject, E>
    where
        S: Stream<Item = Result<Bytes, E>> + Unpin,
        E: From<OperationError>,
    {
        self.refuse_context(&options)?;
        let received = self.receive_for(body, Some(&options)).await?;
        Ok(self.commit(received, headers, options).await?)
    }

    /// Receives and verifies a put's body without committing it, for a caller that has more to check after the body.
    pub async fn receive<S, E>(self, body: IncomingBody<S>) -> Result<ReceivedBody, E>
    where
        S: Stream<Item = Result<Bytes, E>> + Unpin,
        E: From<OperationError>,
    {
        self.receive_for(body, None).await
    }

    /// Receives a put's body. From `options`, a quota learns which siblings the body will replace.
    async fn receive_for<S, E>(self, body: IncomingBody<S>, options: Option<&WriteOptions>) -> Result<ReceivedBody, E>
    where
        S: Stream<Item = Result<Bytes, E>> + Unpin,
        E: From<OperationError>,
    {
        let fits = move |size| self.before_body(WriteDemand::Object(size, options));
        fits(body.length.unwrap_or(0)).await?;
        let key = self.unjudged().new_key(self.encryption).await?;
        let writer = ChunkedWriter::object(&self.backend.client, self.bucket.settings, self.unjudged().object_key());
        body.receive(
            writer.charged_to(self.tenant()),
            key,
            self.bucket.settings.versioning == Versioning::Locked,
            self.backend.body_idle_timeout,
            fits,
        )
        .await
    }

    /// Adds a client's put to the audit log. Puts without a client are left out: they write the log itself.
    pub(super) fn audit_put(self, outcome: &PutOutcome, size: u64) {
        if let Some(caller) = self.caller.filter(|caller| caller.source.is_audited()) {
            AuditedKey {
                operation: "PutObject",
                bucket: self.bucket,
                key: self.key,
                version: self.shown_name(own_name(outcome.version)).as_ref(),
            }
            .record(self.backend, caller, Ok(Some(size)));
        }
    }

    /// Finishes a put by committing a body from [`Self::receive`] as the object.
    pub async fn commit(
        self,
        received: ReceivedBody,
        mut headers: Vec<(String, String)>,
        mut options: WriteOptions,
    ) -> BackendResult<CommittedObject> {
        let ReceivedBody {
            writer,
            size,
            etag,
            sha256,
            checksum,
            key,
            ..
        } = received;
        if let Some(sha256) = &sha256 {
            options.request = request_id::for_body(options.request, sha256);
        }
        let demand = WriteDemand::Object(size, Some(&options));
        let admission = self.before_write(Some(options.event), Some(demand)).await?;
        if let Some(checksum) = &checksum {
            checksum.store(&mut headers);
        }
        if let Some(key) = &key {
            key.toggle_checksum(WHOLE, &mut headers);
            headers.extend_from_slice(&key.headers);
        }
        if checksum.is_some() || key.is_some() {
            headers = sort_and_check(headers).map_err(OperationError::Invalid)?;
        }
        let (for_answer, event) = (attributes::for_answer(&headers), options.event);
        let for_event = self.headers_for_event(&headers);
        let body = writer.finish().await?;
        let outcome = self.write(PutValue::Object { etag, headers, body }, options).await?;
        drop(admission);
        self.audit_put(&outcome, size);
        let content = EventContent {
            size,
            etag: &outcome.etag,
            headers: &for_event,
        };
        self.after_write(event, outcome.dot.tick, &own_name(outcome.version), Some(content))
            .await?;
        Ok(CommittedObject {
            headers: for_answer,
            version: self.shown_version(outcome.version),
            source_version: None,
            outcome,
            size,
            checksum,
        })
    }
}
