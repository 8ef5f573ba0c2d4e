//! Hands each authenticated request to the handler of its operation.

use std::sync::Arc;

use axum::body::Body;
use futures_util::future::BoxFuture;
use holdfast_objects::access::{self, Caller, OpenBucket, OpenObject, WantedAction};
use holdfast_objects::attributes::{StoredHeaders, lock_of};
use holdfast_objects::backend::records::WriteOptions;
use holdfast_objects::operations::ObjectRef;
use holdfast_s3::error::{S3Error, S3Result};
use holdfast_s3::model::encryption::Encryption;
use holdfast_s3::model::lock::ObjectLock;
use holdfast_s3::model::tags::Tags;
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::model::write_conditions::WriteConditions;
use holdfast_s3::operation::S3Operation;
use holdfast_s3::operation::table::EXPECTED_OWNER;
use holdfast_s3::request::S3Head;
use holdfast_s3::response::S3Response;
use http::{HeaderValue, Response};

use super::body::DecodedBody;
use super::{S3App, errors};

pub(super) struct Call {
    pub(super) app: Arc<S3App>,
    pub(super) request: S3Head,
    pub(super) caller: Caller,
    pub(super) encryption: Option<Encryption>,
    /// The version of the object that the request names.
    pub(super) version: Option<VersionName>,
    /// The action that policies must allow.
    pub(super) action: &'static str,
}

impl Call {
    pub(super) async fn run(&self, operation: S3Operation, mut body: DecodedBody) -> S3Result<Response<Body>> {
        let is_conditional = operation.is_conditional_write();
        let marker_use = errors::MarkerUse::of(&operation);
        let result = self.dispatch(operation, &mut body).await;
        result.map_err(|error| {
            let error = marker_use.refusal(error, &self.request);
            errors::retry_conflict(error, &self.request, is_conditional)
        })
    }

    async fn dispatch(&self, operation: S3Operation, body: &mut DecodedBody) -> S3Result<Response<Body>> {
        use S3Operation as Op;
        // Each operation is boxed, so that a request does not pay for copies of the largest future.
        let answer: BoxFuture<'_, S3Result<S3Response>> = match operation {
            Op::ReadObject(options) => return Box::pin(self.read_object(options)).await,
            Op::PutObject(headers, conditions) => return Box::pin(self.put_object(headers, conditions, body)).await,
            Op::PostObject(headers, success) => Box::pin(self.post_object(headers, success, body)),
            Op::CopyObject(source, changes, conditions) => Box::pin(self.copy_object(source, changes, conditions)),
            Op::DeleteObject(conditions) => Box::pin(self.delete_object(conditions)),
            Op::DeleteObjects(list) => Box::pin(self.delete_many(list)),
            Op::GetObjectAttributes(query) => Box::pin(self.object_attributes(query)),
            Op::GetObjectTags => Box::pin(self.object_tags()),
            Op::SetObjectTags(tags) => Box::pin(self.set_object_tags(tags)),
            Op::CreateMultipartUpload(headers, checksum) => Box::pin(self.create_upload(headers, checksum)),
            Op::UploadPart(upload, number) => Box::pin(self.upload_part(upload, number, body)),
            Op::UploadPartCopy(upload, number, source, range) => {
                Box::pin(self.copy_part(upload, number, source, range))
            }
            Op::CompleteMultipartUpload(upload, completion) => Box::pin(self.complete_upload(upload, completion)),
            Op::AbortMultipartUpload(upload, initiated_s) => Box::pin(self.abort_upload(upload, initiated_s)),
            Op::ListParts(upload, query) => Box::pin(self.list_parts(upload, query)),
            Op::ListMultipartUploads(query) => Box::pin(self.list_uploads(query)),
            Op::ListObjects(query) => Box::pin(self.list_objects(query)),
            Op::ListBuckets(query) => Box::pin(self.list_buckets(query)),
            Op::CreateBucket {
                region,
                is_strict,
                has_lock,
                tags,
            } => Box::pin(self.create_bucket(region, is_strict, has_lock, tags)),
            Op::HeadBucket => Box::pin(self.head_bucket()),
            Op::GetBucketLocation => Box::pin(self.bucket_location()),
            Op::DeleteBucket => Box::pin(self.delete_bucket()),
            Op::Configuration(kind, operation) => Box::pin(self.configure(kind, operation)),
            Op::Access(operation) => Box::pin(self.bucket_access(operation)),
            Op::Acl(operation) => Box::pin(self.acl(operation)),
            Op::Versioning(operation) => Box::pin(self.versioning(operation)),
            Op::Lock(operation) => Box::pin(self.lock(operation)),
            Op::Unset(answer) => Box::pin(self.unset(answer)),
        };
        Ok(answer.await?.map(Body::from))
    }

    /// Authorizes the request and opens its bucket. Every handler for an existing bucket must call this
    /// first, except `delete_many`, which authorizes each key.
    pub(super) async fn open<'a>(&'a self, wanted: WantedAction<'a>) -> S3Result<OpenObject<'a>> {
        let backend = &self.app.backend;
        let opened = access::open_object(backend, &self.caller, &self.request.bucket, wanted).await?;
        match &self.version {
            Some(id) if !id.is_null() && !opened.bucket().settings.versioning.has_versions() => {
                Err(S3Error::invalid_version(id))
            }
            _ => Ok(opened),
        }
    }

    /// Like [`Self::open`], for a request about the bucket itself, whose authorization needs no object's record.
    pub(super) async fn open_bucket(&self, wanted: WantedAction<'_>) -> S3Result<OpenBucket> {
        Ok(self.open(wanted).await?.judge(None).await?)
    }

    pub(super) fn object<'a>(&'a self, opened: &'a OpenObject<'_>) -> ObjectRef<'a> {
        ObjectRef::of(opened)
            .with_caller(&self.caller)
            .with_encryption(self.encryption.as_ref())
    }

    /// Adds the ACL, the lock and the tags that the request gives a new object to its stored headers.
    pub(super) async fn add_attributes(
        &self,
        object: ObjectRef<'_>,
        wanted: WantedAction<'_>,
        stored: &mut StoredHeaders,
    ) -> S3Result<()> {
        object.add_acl(&self.caller, wanted, stored).await?;
        let lock = ObjectLock::from_headers(&self.request.head.headers)?;
        if !lock.is_empty() {
            Box::pin(object.add_lock(&self.caller, wanted, lock_of(lock), stored)).await?;
        }
        let tags = Tags::from_headers(&self.request.head.headers)?;
        Ok(object.add_tags(&self.caller, wanted, &tags, stored).await?)
    }

    pub(super) fn wanted(&self) -> WantedAction<'_> {
        let headers = &self.request.head.headers;
        WantedAction {
            headers: Some(headers),
            expected_owner: headers.get(EXPECTED_OWNER).map(|id| id.to_str().unwrap_or_default()),
            ..WantedAction::on_object(self.action, &self.request.key).at(self.version.as_ref())
        }
    }

    /// Builds a write's options. The request id comes from the invocation id that SDKs send with every attempt of a
    /// call, so a retry continues the same write (rule D7).
    pub(super) fn write_options(
        &self,
        object: ObjectRef<'_>,
        operation: &str,
        conditions: WriteConditions,
    ) -> WriteOptions {
        let invocation = self.request.head.headers.get("amz-sdk-invocation-id");
        WriteOptions {
            condition: object.s3_condition(conditions),
            ..object.write_options(
                self.caller.principal(),
                operation,
                invocation.map(HeaderValue::as_bytes),
            )
        }
    }
}
