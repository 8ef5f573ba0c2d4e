//! Calls the operation that an authenticated request asks for, and hands its result to the writer
//! of the answer.

use std::sync::Arc;

use axum::body::Body;
use holdfast_core::bucket::Bucket;
use holdfast_core::ids::UploadId;
use holdfast_core::request::{UploadPart, WantedBodies};
use holdfast_node::client::CreateBucket;
use holdfast_s3::checksum::Checksum;
use holdfast_s3::error::S3Result;
use holdfast_s3::operation::S3Operation;
use holdfast_s3::operation::documents::DeleteList;
use holdfast_s3::operation::objects::ReadOptions;
use holdfast_s3::request::S3Head;
use holdfast_s3::response::reads::{ObjectDescription, PartDescription};
use holdfast_s3::response::writes::{self, WriteResult};
use holdfast_s3::response::{S3Response, buckets, empty};
use http::{HeaderValue, Response, StatusCode};

use super::body::DecodedBody;
use super::{S3App, errors};
use crate::operations::{CommittedObject, FoundObject, ObjectRef, OperationError, WriteOptions};

pub(super) struct Call {
    pub(super) app: Arc<S3App>,
    pub(super) request: S3Head,
    /// The id of the access key that signed.
    pub(super) principal: String,
}

impl Call {
    pub(super) async fn run(&self, operation: S3Operation, mut body: DecodedBody) -> S3Result<Response<Body>> {
        let (S3App { backend, account, .. }, name) = (&*self.app, &self.request.bucket);
        let response = match operation {
            S3Operation::ListBuckets(query) => {
                let all = backend.client.buckets().await.map_err(OperationError::Read)?;
                buckets::list(
                    account,
                    &query,
                    all.iter().map(|bucket| (bucket.name.as_str(), bucket.created_ms)),
                )
            }
            S3Operation::CreateBucket { region } => {
                buckets::check_region(account, region.as_deref())?;
                let new = CreateBucket {
                    owner: self.principal.clone(),
                    ..CreateBucket::default()
                };
                let outcome = backend
                    .client
                    .create_bucket(name, new)
                    .await
                    .map_err(OperationError::Write)?;
                buckets::created(account, name, outcome.created)?
            }
            operation => {
                let bucket = backend.bucket(name).await?;
                return self
                    .run_in_bucket(backend.object(&bucket, &self.request.key), operation, &mut body)
                    .await;
            }
        };
        Ok(response.map(Body::from))
    }

    async fn run_in_bucket(
        &self,
        object: ObjectRef<'_>,
        operation: S3Operation,
        body: &mut DecodedBody,
    ) -> S3Result<Response<Body>> {
        let (
            S3App {
                backend,
                account,
                endpoint,
                ..
            },
            request,
            bucket,
        ) = (&*self.app, &self.request, object.bucket);
        let options = |operation| self.write_options(object, operation);
        let response = match operation {
            S3Operation::ReadObject(options) => return read(object, options).await,
            S3Operation::PutObject(headers) => {
                object_result(&object.put(body.incoming(), headers, options("PutObject")).await?).put()
            }
            S3Operation::PostObject(headers, success) => {
                let written = object.put(body.incoming(), headers, options("PutObject")).await?;
                object_result(&written).posted(request, request.object_url(endpoint), &success)
            }
            S3Operation::CopyObject(source, changes) => {
                object_result(&object.copy(&source, changes, options("CopyObject")).await?).copied()
            }
            S3Operation::DeleteObject => {
                object.delete(options("DeleteObject")).await?;
                empty(StatusCode::NO_CONTENT)
            }
            S3Operation::DeleteObjects(list) => self.delete_many(bucket, list).await,
            S3Operation::GetObjectAttributes(query) => {
                let with_parts = query.wants("ObjectParts");
                describe(&object.get(wanted(with_parts)).await?, with_parts)?.attributes(&query)?
            }
            S3Operation::CreateMultipartUpload(headers, checksum) => writes::upload_created(
                request,
                object.create_upload(self.principal.clone(), headers, checksum).await?,
            ),
            S3Operation::UploadPart(upload, number) => {
                part_result(&object.put_part(upload, number, body.incoming()).await?).put_part()
            }
            S3Operation::UploadPartCopy(upload, number, source, range) => {
                part_result(&object.copy_part(upload, number, &source, range).await?).copied_part()
            }
            S3Operation::CompleteMultipartUpload(upload, completion) => {
                let whole = object.complete_upload(UploadId(upload.id), &completion).await?;
                writes::upload_completed(
                    request,
                    &request.object_url(endpoint),
                    &whole.etag,
                    whole.checksum.as_ref(),
                )
            }
            S3Operation::AbortMultipartUpload(upload) => {
                object.abort_upload(UploadId(upload.id)).await?;
                empty(StatusCode::NO_CONTENT)
            }
            S3Operation::ListObjects(query) => self.app.list_objects(bucket, &query).await?,
            S3Operation::ListMultipartUploads(query) => self.app.list_uploads(bucket, &query).await?,
            S3Operation::ListParts(upload, query) => self.app.list_parts(object, upload, query).await?,
            S3Operation::HeadBucket => buckets::head(account),
            S3Operation::GetBucketLocation => buckets::location(account),
            S3Operation::DeleteBucket => {
                backend
                    .client
                    .delete_bucket(bucket)
                    .await
                    .map_err(errors::bucket_not_deleted)?;
                empty(StatusCode::NO_CONTENT)
            }
            S3Operation::ListBuckets(_) | S3Operation::CreateBucket { .. } => unreachable!("these need no bucket"),
            S3Operation::Unset(answer) => {
                if !object.key.is_empty() {
                    object.get(WantedBodies::None).await?;
                }
                buckets::unset(account, &bucket.name, answer)?
            }
        };
        Ok(response.map(Body::from))
    }

    /// SDKs send one invocation id with every attempt of a call (rule D7).
    fn write_options(&self, object: ObjectRef<'_>, operation: &str) -> WriteOptions {
        let invocation = self.request.head.headers.get("amz-sdk-invocation-id");
        object.write_options(&self.principal, operation, invocation.map(HeaderValue::as_bytes))
    }

    async fn delete_many(&self, bucket: &Bucket, mut list: DeleteList) -> S3Response {
        let backend = &self.app.backend;
        let accepted: Vec<_> = list.entries.iter_mut().filter(|entry| entry.error.is_none()).collect();
        let options = |key| self.write_options(backend.object(bucket, key), "DeleteObject");
        let keys = accepted
            .iter()
            .map(|entry| (entry.key.clone(), options(&entry.key)))
            .collect();
        for (result, entry) in backend.delete_many(bucket, keys).await.into_iter().zip(accepted) {
            entry.error = result.err().map(Into::into);
        }
        writes::deleted(&list)
    }
}

async fn read(object: ObjectRef<'_>, options: ReadOptions) -> S3Result<Response<Body>> {
    let with_parts = options.part_number.is_some();
    let found = object.get(wanted(options.with_body || with_parts)).await?;
    let (mut response, range) = describe(&found, with_parts)?.read(options)?;
    if found.siblings > 1 {
        response
            .headers_mut()
            .insert("holdfast-siblings", found.siblings.into());
    }
    let body = if range.is_empty() {
        Body::empty()
    } else {
        Body::new(object.read(&found, range).await?)
    };
    Ok(response.map(|_| body))
}

const fn wanted(with_body_row: bool) -> WantedBodies {
    if with_body_row {
        WantedBodies::Newest
    } else {
        WantedBodies::None
    }
}

fn describe(found: &FoundObject, with_parts: bool) -> S3Result<ObjectDescription<'_>> {
    let content = &found.version.content;
    let parts = if with_parts { found.parts()? } else { None };
    let parts = parts.iter().flatten().map(|part| PartDescription {
        number: part.number,
        size: part.size,
        checksum: Checksum::stored(&part.checksums),
    });
    Ok(ObjectDescription {
        etag: &content.etag,
        size: content.size,
        modified_ms: found.modified_ms(),
        headers: &content.headers,
        parts: parts.collect(),
    })
}

fn object_result(written: &CommittedObject) -> WriteResult<'_> {
    WriteResult {
        etag: &written.outcome.etag,
        size: written.size,
        modified_ms: written.outcome.dot.tick.millis(),
        checksum: written.checksum.clone(),
    }
}

pub(super) fn part_result(part: &UploadPart) -> WriteResult<'_> {
    WriteResult {
        etag: &part.etag,
        size: part.size,
        modified_ms: part.modified_ms,
        checksum: Checksum::stored(&part.checksums),
    }
}
