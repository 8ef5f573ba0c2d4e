//! The handlers of the operations on single objects, and of the deletion of many.

use axum::body::Body;
use holdfast_core::types::bucket::Versioning;
use holdfast_core::wire::request::WantedBodies;
use holdfast_node::clock::date_of_new_write_ms;
use holdfast_objects::access::{self, WantedAction};
use holdfast_objects::attributes::{StoredHeaders, s3_lock};
use holdfast_objects::backend::records::WriteOptions;
use holdfast_objects::error::{BackendResult, OperationError};
use holdfast_objects::names::versions::{is_possible, own_name};
use holdfast_objects::operations::{self, CommittedObject, DeletedObject, FoundObject, ObjectRef};
use holdfast_s3::configuration::notification::EventName;
use holdfast_s3::encoding::headers;
use holdfast_s3::error::{S3Error, S3Result};
use holdfast_s3::form::FormSuccess;
use holdfast_s3::model::checksum::Checksum;
use holdfast_s3::model::evidence::IF_WRITE_HEADER;
use holdfast_s3::model::tags::Tags;
use holdfast_s3::model::versions::{DELETE_MARKER_HEADER, VersionName};
use holdfast_s3::model::write_conditions::{EtagList, WriteConditions};
use holdfast_s3::operation::documents::DeleteList;
use holdfast_s3::operation::minio::{self, FORCE_DELETE_HEADER};
use holdfast_s3::operation::objects::{AttributesQuery, CopyChanges, CopyFrom, ReadOptions};
use holdfast_s3::response::reads::{ObjectDescription, PartDescription};
use holdfast_s3::response::writes::{self, WriteResult};
use holdfast_s3::response::{S3Response, empty};
use http::{Response, StatusCode};

use super::body::DecodedBody;
use super::data_check::{add_data_check_headers, check_absence};
use super::dispatch::Call;
use super::errors;
use super::object_details::{with_source_version, with_uploaded_version, with_version};

impl Call {
    pub(super) async fn read_object(&self, options: ReadOptions) -> S3Result<Response<Body>> {
        let opened = self.open(self.wanted()).await?;
        let object = self.object(&opened);
        let found = match options.part_number {
            Some(_) => object.get_with_parts().await?,
            None => match object.get(wanted(options.with_body)).await {
                Ok(found) => found,
                Err(error) => return Err(check_absence(object, &self.request.head, error).await.into()),
            },
        };
        let found = object
            .unlock_if(found, options.with_body || options.with_checksum)
            .await?;
        let mut response = send(object, &found, options).await?;
        self.add_sibling_headers(object, &found.sibling, response.headers_mut())
            .await;
        add_data_check_headers(object, &found, &self.request.head, response.headers_mut()).await;
        if object.bucket().settings.versioning == Versioning::Locked {
            let lock = object.readable_part(&self.caller, found.sibling.content.lock());
            s3_lock(lock).write_response(response.headers_mut());
        }
        Ok(with_version(object.shown_name(found.version_name()), response))
    }

    pub(super) async fn put_object(
        &self,
        mut headers: StoredHeaders,
        conditions: WriteConditions,
        body: &mut DecodedBody,
    ) -> S3Result<Response<Body>> {
        let wanted = self.wanted();
        let opened = self.open(wanted).await?;
        let object = self.object(&opened);
        self.add_attributes(object, wanted, &mut headers).await?;
        let options = self.write_options(object, "PutObject", conditions);
        let written = object.put(body.incoming(), headers, options).await?;
        let response = self
            .add_write_headers(object, &written, object_result(&written).put())
            .await;
        Ok(with_uploaded_version(written.version, response).map(Body::from))
    }

    pub(super) async fn post_object(
        &self,
        mut headers: StoredHeaders,
        success: FormSuccess,
        body: &mut DecodedBody,
    ) -> S3Result<S3Response> {
        let opened = self.open(self.wanted()).await?;
        let object = self.object(&opened);
        self.add_attributes(object, self.wanted(), &mut headers).await?;
        let options = WriteOptions {
            event: EventName::POST,
            ..self.write_options(object, "PutObject", WriteConditions::default())
        };
        let written = object.put(body.incoming(), headers, options).await?;
        let url = self.request.object_url(&self.app.endpoint);
        let response = object_result(&written).posted(&self.request, url, &success);
        let response = with_uploaded_version(written.version, response);
        Ok(self.add_write_headers(object, &written, response).await)
    }

    pub(super) async fn copy_object(
        &self,
        source: CopyFrom,
        mut changes: CopyChanges,
        conditions: WriteConditions,
    ) -> S3Result<S3Response> {
        let opened = self.open(self.wanted()).await?;
        let object = self.object(&opened);
        self.add_attributes(object, self.wanted(), &mut changes.headers).await?;
        let options = self.write_options(object, "CopyObject", conditions);
        let written = object
            .copy(&self.caller, self.wanted(), &source, changes, options)
            .await?;
        let response = with_version(written.version.map(own_name), object_result(&written).copied());
        let response = with_source_version(written.source_version.clone(), response);
        Ok(self.add_write_headers(object, &written, response).await)
    }

    pub(super) async fn object_attributes(&self, mut query: AttributesQuery) -> S3Result<S3Response> {
        let opened = self.open(self.wanted()).await?;
        let (object, with_parts) = (self.object(&opened), query.wants("ObjectParts"));
        let found = match with_parts {
            true => object.get_with_parts().await?,
            false => object.get(WantedBodies::None).await?,
        };
        let found = object.unlock(found).await?;
        query.preconditions = found.without_wrong_date(query.preconditions);
        let response = describe(&found, with_parts)?.attributes(&query)?;
        Ok(with_version(object.shown_name(found.version_name()), response))
    }

    pub(super) async fn object_tags(&self) -> S3Result<S3Response> {
        let opened = self.open(self.wanted()).await?;
        let object = self.object(&opened);
        let (version, tags) = object.tags().await?;
        Ok(with_version(object.shown_name(version), tags.response()))
    }

    /// Replaces the object's tags. `None` deletes them.
    pub(super) async fn set_object_tags(&self, tags: Option<Tags>) -> S3Result<S3Response> {
        let wanted = WantedAction {
            request_tags: tags.as_ref(),
            ..self.wanted()
        };
        let opened = self.open(wanted).await?;
        let object = self.object(&opened);
        let version = object.set_tags(tags.clone()).await?;
        let status = tags.as_ref().map_or(StatusCode::NO_CONTENT, |_| StatusCode::OK);
        Ok(with_version(object.shown_name(version), empty(status)))
    }

    pub(super) async fn delete_object(&self, mut conditions: WriteConditions) -> S3Result<S3Response> {
        let opened = self.open(self.wanted()).await?;
        let object = self.object(&opened);
        let if_write = self.request.head.headers.get(IF_WRITE_HEADER);
        if if_write.is_some() {
            conditions.if_match.get_or_insert(EtagList::Any);
        }
        let options = WriteOptions {
            if_write: if_write.map(|name| name.to_str().unwrap_or_default().into()),
            asks_bypass: self.deletion_asks_bypass(object.bucket())?,
            ..self.write_options(object, "DeleteObject", conditions.clone())
        };
        let mut response = empty(StatusCode::NO_CONTENT);
        if self.version.is_none() && minio::is_on(&self.request, FORCE_DELETE_HEADER) {
            Box::pin(object.refuse_purge_of_folder()).await?;
            if object.bucket().settings.versioning.has_versions() {
                if !conditions.is_empty() {
                    return Err(S3Error::minio_extension(
                        "forced deletion with a condition",
                        "Send one of the two.",
                    ));
                }
                Box::pin(object.purge(&self.caller, self.wanted())).await?;
                return Ok(response);
            }
        }
        let Some(deleted) = deleted(object.delete(options).await, &conditions)? else {
            return Ok(response);
        };
        if deleted.is_marker {
            headers::set(response.headers_mut(), DELETE_MARKER_HEADER, "true");
        }
        Ok(with_version(deleted.version, response))
    }

    pub(super) async fn delete_many(&self, mut list: DeleteList) -> S3Result<S3Response> {
        let backend = &self.app.backend;
        let keys: Vec<_> = list
            .entries
            .iter()
            .map(|entry| (entry.key.as_str(), entry.version.as_ref(), &entry.conditions))
            .collect();
        let (bucket, judged) =
            access::open_bucket_for_deletions(backend, &self.caller, &self.request.bucket, self.wanted(), &keys)
                .await?;
        let bucket = &bucket;
        let asks_bypass = self.deletion_asks_bypass(bucket)?;
        for (entry, judged) in list.entries.iter_mut().zip(judged) {
            let has_versions = bucket.settings.versioning.has_versions();
            let can_exist = |name: &VersionName| name.is_null() || has_versions && is_possible(name, Some(bucket));
            let unknown = entry.version.as_ref().filter(|name| !can_exist(name));
            let unknown = unknown.map(|id| S3Error::no_such_version(&entry.key, id));
            entry.error = judged.err().map(Into::into).or(entry.error.take()).or(unknown);
        }
        let accepted: Vec<_> = list.entries.iter_mut().filter(|entry| entry.error.is_none()).collect();
        let keys = accepted.iter().enumerate().map(|(index, entry)| {
            // A key may appear in the list twice. With two conditions these are two writes, which need
            // different ids.
            let operation = if entry.conditions.is_empty() {
                "DeleteObject"
            } else {
                &format!("DeleteObjects {index}")
            };
            let options = self.write_options(
                ObjectRef::new(backend, bucket, &entry.key),
                operation,
                entry.conditions.clone(),
            );
            (
                entry.key.clone(),
                entry.version.clone(),
                WriteOptions { asks_bypass, ..options },
            )
        });
        let results = operations::delete_many(backend, &self.caller, bucket, keys.collect()).await;
        for (result, entry) in results.into_iter().zip(accepted) {
            match deleted(result, &entry.conditions) {
                Ok(deleted) => {
                    entry.marker = deleted
                        .filter(|deleted| deleted.is_marker)
                        .and_then(|deleted| deleted.version);
                }
                Err(error) => {
                    entry.error = Some(errors::retry_conflict(
                        error,
                        &self.request,
                        !entry.conditions.is_empty(),
                    ));
                }
            }
        }
        Ok(writes::deleted(&list))
    }
}

/// Interprets a deletion's result. As in AWS, a missing object fails a condition on the ETag, but not on size or time.
fn deleted(result: BackendResult<DeletedObject>, conditions: &WriteConditions) -> S3Result<Option<DeletedObject>> {
    match result {
        Err(OperationError::NoSuchKey(_) | OperationError::NoSuchVersion { .. }) if conditions.if_match.is_none() => {
            Ok(None)
        }
        result => Ok(Some(result?)),
    }
}

pub(super) async fn send(
    object: ObjectRef<'_>,
    found: &FoundObject,
    mut options: ReadOptions,
) -> S3Result<Response<Body>> {
    options.preconditions = found.without_wrong_date(options.preconditions);
    let (mut response, range) = describe(found, options.part_number.is_some())?.read(options)?;
    if found.sibling_count > 1 {
        response
            .headers_mut()
            .insert("holdfast-siblings", found.sibling_count.into());
    }
    let body = if range.is_empty() {
        Body::empty()
    } else {
        Body::new(object.read(found, range).await?)
    };
    Ok(response.map(|_| body))
}

pub(super) const fn wanted(with_body_row: bool) -> WantedBodies {
    if with_body_row {
        WantedBodies::Newest
    } else {
        WantedBodies::None
    }
}

fn describe(found: &FoundObject, with_parts: bool) -> S3Result<ObjectDescription<'_>> {
    let content = &found.sibling.content;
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
        modified_ms: date_of_new_write_ms(written.outcome.dot),
        checksum: written.checksum.clone(),
    }
}
