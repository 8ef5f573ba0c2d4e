//! The operations on objects, each written once. S3, REST and gRPC parse a request, call one of
//! them, and print its result.
//!
//! Operations on one key are methods of [`ObjectRef`]. Those on a bucket are functions.
//! All of them reach the cluster through its [`ClusterClient`], on a node as on a
//! gateway.
//!
//! An operation that takes a body returns the error type of the body's stream. So a front end gets
//! its own errors back unchanged, and converts an [`OperationError`] with `From`.

mod conditions;
pub mod copy;
mod delete;
mod encryption;
mod get;
pub mod history;
mod hooks;
pub mod ingest;
mod list;
mod listed_details;
mod locks;
mod move_object;
mod multipart;
mod object_acls;
mod purge;
mod put;
mod response_body;
mod restore;
mod tags;
pub(crate) mod write;

pub use delete::{DeletedObject, delete_many};
pub use get::{ChosenSibling, FoundObject};
pub use list::{
    UploadPage, list, list_uploads, list_versions, list_versions_in_time, stored_keys, stored_versions,
    version_position,
};
pub use move_object::{MoveError, ObjectMove, move_object};
pub use multipart::{CompletedObject, PartPage};
pub use put::CommittedObject;
pub use response_body::{BodyInterrupted, ResponseBody};
pub use restore::open_bucket_for_restore;

use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::context::Context;
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::record::Record;
use holdfast_core::wire::request::PutOutcome;
use holdfast_node::cluster::{OpenedContext, Tenant, confirmed_part};
use holdfast_s3::model::encryption::Encryption;
use holdfast_s3::model::versions::VersionName;

use crate::access::open_object::PendingRuling;
use crate::access::{Caller, OpenBucket, OpenObject};
use crate::backend::Backend;
use crate::backend::records::{RecordRef, is_shown, named_version, shown_version};
use crate::error::{BackendResult, OperationError};
use crate::names::versions::{own_name, record_name};

/// The object that a request is about. Its fields are private, so other crates cannot insert an unopened bucket.
#[derive(Clone, Copy)]
pub struct ObjectRef<'a> {
    pub(crate) backend: &'a Backend,
    pub(crate) bucket: &'a Bucket,
    pub(crate) key: &'a str,
    /// The version that is read, changed or removed. `None`: the current one.
    pub(crate) version: Option<VersionId>,
    /// The name of `version`, if a client has named it. Policies and answers use it.
    name: Option<&'a VersionName>,
    /// The time at which reads see the object, for a client whose key sees the past.
    past_ms: Option<u64>,
    /// The authorization that depends on the object's ACL or tags, and must pass before a read returns anything.
    pending: Option<&'a PendingRuling<'a>>,
    /// The client of the request, which events name. `None` for a job of the cluster.
    caller: Option<&'a Caller>,
    /// The encryption that the request asks for, or its SSE-C key.
    encryption: Option<&'a Encryption>,
}

impl<'a> ObjectRef<'a> {
    /// Refers to the object with this key, which need not exist. The caller must have validated the key.
    #[must_use]
    pub fn new(backend: &'a Backend, bucket: &'a OpenBucket, key: &'a str) -> Self {
        Self {
            past_ms: bucket.past_ms,
            ..Self::unchecked(backend, bucket, key)
        }
    }

    /// Like [`Self::new`], for code that has authorized its client itself, or has no client.
    pub(crate) const fn unchecked(backend: &'a Backend, bucket: &'a Bucket, key: &'a str) -> Self {
        Self {
            backend,
            bucket,
            key,
            version: None,
            name: None,
            past_ms: None,
            pending: None,
            caller: None,
            encryption: None,
        }
    }

    /// Refers to an object that a client has opened, with any authorization that is still pending.
    #[must_use]
    pub fn of(opened: &'a OpenObject<'_>) -> Self {
        Self {
            pending: opened.pending.as_deref(),
            ..Self::new(opened.backend, &opened.bucket, opened.key).named(opened.version)
        }
    }

    pub const fn backend(self) -> &'a Backend {
        self.backend
    }

    pub const fn bucket(self) -> &'a Bucket {
        self.bucket
    }

    pub const fn key(self) -> &'a str {
        self.key
    }

    /// The selected version of the object, or `None` for the current one.
    pub const fn version(self) -> Option<VersionId> {
        self.version
    }

    #[must_use]
    pub const fn with_caller(self, caller: &'a Caller) -> Self {
        Self {
            caller: Some(caller),
            ..self
        }
    }

    #[must_use]
    pub const fn with_encryption(self, encryption: Option<&'a Encryption>) -> Self {
        Self { encryption, ..self }
    }

    /// Selects another version of the object, without authorization. Front ends authorize a version when they open it.
    #[must_use]
    pub fn at(self, version: Option<VersionId>) -> Self {
        let version = named_version(self.bucket, version);
        Self {
            version,
            name: None,
            ..self
        }
    }

    /// Like [`Self::at`], for a version that a client has named.
    #[must_use]
    pub fn named(self, name: Option<&'a VersionName>) -> Self {
        let RecordRef { version, name, .. } = self.unjudged().named(name);
        Self { version, name, ..self }
    }

    /// The name of the selected version.
    fn version_name(self) -> Option<VersionName> {
        self.name.cloned().or(self.version.map(own_name))
    }

    /// The version name to report to clients. `None` in a bucket that never had versioning.
    pub fn shown_name(self, name: VersionName) -> Option<VersionName> {
        is_shown(self.bucket, &name).then_some(name)
    }

    /// The name of the version that a write has made or removed. `None` in a bucket that never had versioning.
    pub fn written_name(self, outcome: &PutOutcome) -> Option<VersionName> {
        let removed = self.name.filter(|_| self.version == Some(outcome.version));
        self.shown_name(removed.cloned().unwrap_or(own_name(outcome.version)))
    }

    /// The version id to report to clients. `None` in a bucket that never had versioning.
    pub fn shown_version(self, version: VersionId) -> Option<VersionId> {
        shown_version(self.bucket, version)
    }

    /// The version name of the object or delete marker in `record`. `None` in a bucket that never had versioning.
    pub fn version_of(self, record: &Record) -> Option<VersionName> {
        self.shown_name(record_name(record)?)
    }

    /// The error for a read of this object that has found nothing, or a delete marker.
    pub fn absence(self, record: &Record) -> OperationError {
        self.unjudged().absence(record)
    }

    /// Encodes a causal context as a token that is valid for this object only (rule D8).
    #[must_use]
    pub fn token(self, context: &Context) -> String {
        self.backend
            .client
            .seal_context(self.bucket.settings.id, self.key, context)
    }

    /// Decodes a token. `None` if it is forged, damaged or for another object.
    pub async fn context(self, token: &str) -> BackendResult<Option<Context>> {
        let claimed = match self
            .backend
            .client
            .open_context(self.bucket.settings.id, self.key, token)
        {
            None => return Ok(None),
            Some(OpenedContext::Proven(context)) => return Ok(Some(context)),
            Some(OpenedContext::Claimed(context)) => context,
        };
        let got = self
            .record(None, holdfast_core::wire::request::WantedBodies::None)
            .await?;
        Ok(Some(confirmed_part(&claimed, got.record.context())))
    }

    /// Gives access to the record without the pending authorization, for steps that reveal nothing to the client.
    pub(crate) const fn unjudged(self) -> RecordRef<'a> {
        RecordRef {
            version: self.version,
            name: self.name,
            past_ms: self.past_ms,
            ..RecordRef::new(self.backend, self.bucket, self.key)
        }
    }

    /// The tenant that is charged for the memory of the object's body.
    fn tenant(self) -> Tenant {
        self.caller.map(Caller::tenant).unwrap_or_default()
    }
}
