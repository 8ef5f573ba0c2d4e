//! The last step of a client's write, which depends on the bucket's versioning and object lock.
//!
//! Those settings may change while a body arrives. Homes then refuse the write (rule V4), and it is retried once with
//! the new settings. A job must not retry, because it has decided by the old ones, so it writes the record directly.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::types::amendment::{Amender, Amendment, Change};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::context::Context;
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::import::ImportState;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::request::{Put, PutOutcome, PutValue, StateChange, WantedBodies, WriteError, WriteFault};
use holdfast_s3::error::ErrorCode::InvalidRequest;
use holdfast_s3::model::acl::Acl;
use holdfast_s3::model::object_headers;
use holdfast_s3::model::tags::Tags;
use tokio::time::{Duration, Instant};

use super::ObjectRef;
use crate::attributes::Attribute;
use crate::backend::records::WriteOptions;
use crate::error::{BackendResult, OperationError};
use crate::names::request_id::public_write_id;
use crate::names::versions::sibling_name;

/// The error for a change that lost to concurrent changes in every attempt.
pub(crate) const CONTENDED: OperationError = OperationError::Write(WriteError {
    state: StateChange::Unchanged,
    fault: WriteFault::Contended,
});

/// How soon after a first attempt with an unknown outcome the same chunks may be committed again. Garbage collection
/// relies on all siblings of a body being written within a minute (rule X1). Later, the client resends the body.
const RECOMMIT_WITHIN: Duration = Duration::from_secs(10);

impl ObjectRef<'_> {
    pub(crate) async fn write(self, value: PutValue, options: WriteOptions) -> BackendResult<PutOutcome> {
        let has_chunks = matches!(
            &value,
            PutValue::Object {
                body: StoredBody::Chunked { .. },
                ..
            }
        );
        let began = has_chunks.then(Instant::now);
        match self.write_once(value.clone(), options.clone()).await {
            Err(OperationError::Write(refusal)) if refusal.fault == WriteFault::SettingsChanged => {
                // The box keeps the second attempt from enlarging the future of every write.
                Box::pin(async {
                    let bucket = &self.changed_bucket(&refusal, Some(&value)).await?;
                    if refusal.state == StateChange::Unknown
                        && began.is_some_and(|began| began.elapsed() > RECOMMIT_WITHIN)
                    {
                        return Err(OperationError::Write(refusal));
                    }
                    let written = ObjectRef { bucket, ..self }.write_once(value, options).await;
                    written.map_err(|error| after_refusal(&refusal, error))
                })
                .await
            }
            written => written,
        }
    }

    async fn write_once(self, mut value: PutValue, mut options: WriteOptions) -> BackendResult<PutOutcome> {
        self.refuse_context(&options)?;
        if let Some(write) = options.if_write.take() {
            options.context = Some(Box::pin(self.context_of_write(&write)).await?);
        }
        // During an import, copy the affected version first: the homes judge a write only by what they hold (rule M6).
        let record = self.unjudged();
        match &value {
            PutValue::Amendment(amendment) => record.at(Some(amendment.version)).copy_first().await?,
            PutValue::Removal { .. } if self.backend.client.is_planted(Planted::RemovalBeforeCopy) => {}
            PutValue::Removal { version, .. } => record.at(Some(*version)).copy_first().await?,
            _ if options.condition.is_some() => record.at(None).copy_first().await?,
            _ => {}
        }
        if let PutValue::Object { headers, .. } = &mut value {
            self.backend.require_addressable(self.bucket, self.key).await?;
            self.finish_lock(headers).await?;
        }
        record.write(value, options).await
    }

    /// The causal context for replacing only the object that the write with the id `write` has made. For another object
    /// it is empty, so the Paxos round refuses. Only the round may refuse, as the request may be a retry (rule C8).
    async fn context_of_write(self, write: &str) -> BackendResult<Context> {
        self.unjudged().copy_first().await?;
        let mut bucket = self.bucket.clone();
        bucket.settings = bucket.settings.on_majority();
        let object = ObjectRef {
            bucket: &bucket,
            ..self
        };
        let record = object.unjudged().read(None, WantedBodies::None).await?.record;
        let Some(sibling) = record
            .visible()
            .filter(|sibling| public_write_id(sibling.request) == write)
        else {
            return Ok(Context::new());
        };
        let mut context = record.context().clone();
        context.add(sibling.dot);
        Ok(context)
    }

    /// Refuses a write with a context in a bucket with versioning, where a write replaces no siblings.
    pub(super) fn refuse_context(self, options: &WriteOptions) -> BackendResult<()> {
        if options.context.is_some() && self.bucket.settings.versioning.has_versions() {
            let message = "A write to a bucket with versioning cannot have a context. Send it without one, or with \
                           If-Match.";
            return Err(InvalidRequest.because(message).into());
        }
        Ok(())
    }

    /// Reads the bucket from a majority, after a home has refused a write because of outdated bucket settings.
    /// `value` is what the refused write would store, or `None` for `CompleteMultipartUpload`.
    pub(super) async fn changed_bucket(
        self,
        refusal: &WriteError,
        value: Option<&PutValue>,
    ) -> BackendResult<Arc<Bucket>> {
        let Ok(bucket) = self.backend.client.read_bucket(&self.bucket.name).await else {
            return Err(refusal.clone().into());
        };
        let (state, fault) = (refusal.state, WriteFault::BucketDeleted);
        let same = bucket.filter(|bucket| bucket.settings.id == self.bucket.settings.id);
        let bucket = same.ok_or(WriteError { state, fault })?;
        // Do not retry if a failback has made the bucket a replica meanwhile (rule M14). The client's retry learns why.
        let is_demoted = bucket.settings.import == ImportState::Replica;
        // Do not retry either if a home may hold the first attempt in another form. One answered write would then have
        // two versions, or conflict with itself (rule V4).
        let retry = ObjectRef {
            bucket: &bucket,
            ..self
        };
        if is_demoted || state == StateChange::Unknown && !self.attempt(value)?.is_same_write(&retry.attempt(value)?) {
            return Err(refusal.clone().into());
        }
        Ok(bucket)
    }

    /// The parts of a write that depend on this bucket's settings. A completion (`None`) keeps its upload's headers, so
    /// any fixed object can stand for it.
    fn attempt(self, value: Option<&PutValue>) -> BackendResult<Put> {
        let mut value = value.cloned();
        if let Some(PutValue::Object { headers, .. }) = &mut value {
            self.add_default_retention(headers)?;
        }
        Ok(Put {
            settings: self.bucket.settings,
            key: self.unjudged().object_key(),
            context: None,
            value: value.unwrap_or_else(|| PutValue::Object {
                etag: String::new(),
                headers: Vec::new(),
                body: StoredBody::Inline(Bytes::new()),
            }),
            w: None,
            wait_all: false,
            condition: None,
        })
    }

    /// Changes the tags, the ACL or the lock of a sibling that was read (rule V6). Returns false if it is gone.
    pub(super) async fn amend(
        self,
        (version, sibling): (VersionId, &Sibling),
        change: Change,
        bypasses_governance: bool,
    ) -> BackendResult<bool> {
        if let Some(caller) = self.caller.filter(|_| self.bucket.settings.versioning.has_versions()) {
            // Overwrite the audit record's version on each attempt, because a retry may find another current one.
            caller
                .source
                .audit(|record| record.version = sibling_name(version, sibling).to_string());
        }
        check_size(sibling, &change)?;
        self.unjudged().close_side_records().await?;
        let amendment = Amendment {
            version,
            sibling: sibling.request,
            change,
            bypasses_governance,
            by: Amender::Client,
        };
        let value = PutValue::Amendment(Box::new(amendment));
        match self.write(value, WriteOptions::default()).await {
            Err(OperationError::NoSuchKey(_)) => Ok(false),
            written => written.map(|_| true),
        }
    }
}

/// The error of a write's second attempt. Its outcome is unknown if the first attempt may still take effect, unless
/// what it was to change is gone.
pub(super) fn after_refusal(refusal: &WriteError, error: OperationError) -> OperationError {
    let state = refusal.state;
    match error {
        _ if state != StateChange::Unknown => error,
        OperationError::NoSuchKey(_) | OperationError::NoSuchVersion { .. } | OperationError::NoSuchUpload => error,
        OperationError::Write(second) => WriteError { state, ..second }.into(),
        _ => refusal.clone().into(),
    }
}

/// Refuses tags or an ACL that make the headers larger than a put's limit. Oversized migrated ones may still shrink.
fn check_size(sibling: &Sibling, change: &Change) -> BackendResult<()> {
    let (name, text) = match change {
        Change::Tags(text) => (Tags::HEADER, text),
        Change::Acl(text) => (Acl::HEADER, text),
        Change::Retention(_) | Change::LegalHold(_) => return Ok(()),
    };
    if text.len() <= object_headers::get(&sibling.content.headers, name).map_or(0, str::len) {
        return Ok(());
    }
    let mut headers = sibling.content.headers.clone();
    object_headers::set(&mut headers, name, text.clone());
    object_headers::sort_and_check(headers)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::bucket::Versioning::{Enabled, Locked, Off, Suspended};
    use holdfast_core::types::lock::{DefaultRetention, RetentionMode, RetentionPeriod};
    use holdfast_core::wire::request::ReadFault;
    use holdfast_core::wire::request::StateChange::{Unchanged, Unknown};
    use holdfast_node::cluster::CreateBucket;

    use super::*;
    use crate::backend::BackendConfig;
    use crate::features::new_backend;
    use crate::server::MemoryNode;

    /// Regression: a client was told that nothing had changed, although its first attempt had lifted a legal hold.
    #[test]
    fn a_failed_read_before_the_second_attempt_leaves_the_outcome_unknown() {
        let (fault, read) = (WriteFault::SettingsChanged, || ReadFault::Damaged.into());
        let after = |state| {
            after_refusal(
                &WriteError {
                    state,
                    fault: fault.clone(),
                },
                read(),
            )
        };
        assert!(matches!(after(Unknown), OperationError::Write(error) if error.state == Unknown));
        assert!(matches!(after(Unchanged), OperationError::Read(_)));
    }

    /// Regression: one acknowledged put was stored as two versions, because versioning or the default retention
    /// changed between its first commit and the retry. A deletion that became a delete marker got the answer 409.
    #[tokio::test(start_paused = true)]
    async fn a_write_that_may_be_stored_is_not_committed_again_as_another_version() {
        let backend = new_backend(MemoryNode::start("key", "secret"), &BackendConfig::default());
        let put = PutValue::Object {
            etag: "e".into(),
            headers: Vec::new(),
            body: StoredBody::Inline(Bytes::new()),
        };
        let removal = PutValue::Removal {
            version: VersionId::NULL,
            bypasses_governance: false,
            by_import: false,
        };
        let retention = Some(DefaultRetention {
            mode: RetentionMode::Compliance,
            period: RetentionPeriod::Days(1),
        });
        let (put, deletion, completion) = (Some(&put), Some(&PutValue::Deletion), None);
        let cases = [
            (put, (Off, None), Enabled, Unknown, false),
            (put, (Suspended, None), Enabled, Unknown, false),
            (put, (Off, None), Enabled, Unchanged, true),
            (put, (Off, None), Suspended, Unknown, true),
            (put, (Enabled, None), Locked, Unknown, true),
            (put, (Locked, retention), Locked, Unknown, false),
            (put, (Locked, retention), Locked, Unchanged, true),
            (deletion, (Off, None), Enabled, Unknown, false),
            (deletion, (Off, None), Suspended, Unknown, false),
            (deletion, (Enabled, None), Locked, Unknown, true),
            (Some(&removal), (Off, None), Enabled, Unknown, true),
            (completion, (Off, None), Enabled, Unknown, false),
            (completion, (Locked, retention), Locked, Unknown, true),
        ];
        for (index, (value, before, versioning, state, is_repeated)) in cases.into_iter().enumerate() {
            let wanted = CreateBucket {
                versioning,
                ..CreateBucket::default()
            };
            let created = backend.client.create_bucket(&format!("case-{index}"), wanted).await;
            let mut outdated = Bucket::clone(&created.unwrap().bucket);
            (outdated.settings.versioning, outdated.versions.default_retention) = before;
            let fault = WriteFault::SettingsChanged;
            let object = ObjectRef::unchecked(&backend, &outdated, "key");
            let changed = object.changed_bucket(&WriteError { state, fault }, value).await;
            assert_eq!(changed.is_ok(), is_repeated, "{:?}", cases[index]);
        }
    }
}
