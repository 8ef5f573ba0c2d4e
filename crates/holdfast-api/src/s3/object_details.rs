//! Adds the response headers that report an object's version, encryption, tags, expiry and replication.
//!
//! Tags and expiry are left out if they cannot be read within a short timeout. A read must not fail because
//! of them, and a committed write must not be reported as failed.

use std::time::Duration;

use holdfast_core::types::ids::{UploadId, VersionId};
use holdfast_core::types::import::ImportState;
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::request::WantedBodies;
use holdfast_node::clock::date_of_new_write_ms;
use holdfast_objects::attributes::{Attributes, shown_encryption};
use holdfast_objects::backend::configurations::BucketFeature;
use holdfast_objects::features::expiry::expiration;
use holdfast_objects::features::replication::status::version_status;
use holdfast_objects::names::versions::own_name;
use holdfast_objects::operations::{CommittedObject, ObjectRef};
use holdfast_s3::configuration::lifecycle::LifecycleRules;
use holdfast_s3::configuration::replication::STATUS_HEADER;
use holdfast_s3::encoding::headers;
use holdfast_s3::model::encryption::{CONTEXT_HEADER, CUSTOMER_MD5_HEADER};
use holdfast_s3::model::tags::Tags;
use holdfast_s3::model::versions::{SOURCE_VERSION_HEADER, VersionName};
use holdfast_s3::response::S3Response;
use http::{HeaderMap, HeaderName, Response};

use super::dispatch::Call;

const TAGS_WITHIN: Duration = Duration::from_millis(500);

impl Call {
    pub(super) async fn add_write_headers(
        &self,
        object: ObjectRef<'_>,
        written: &CommittedObject,
        mut response: S3Response,
    ) -> S3Response {
        self.add_encryption_headers(&written.headers, response.headers_mut());
        let tags: Tags = Attributes::new(&written.headers).get();
        add_expiry_headers(
            object,
            written.size,
            date_of_new_write_ms(written.outcome.dot),
            &tags,
            response.headers_mut(),
        )
        .await;
        response
    }

    pub(super) async fn add_upload_headers(
        &self,
        object: ObjectRef<'_>,
        id: u128,
        mut response: S3Response,
    ) -> S3Response {
        self.add_encryption_headers(
            &object.upload_encryption(UploadId(id)).await.unwrap_or_default(),
            response.headers_mut(),
        );
        response
    }

    pub(super) async fn add_sibling_headers(&self, object: ObjectRef<'_>, sibling: &Sibling, response: &mut HeaderMap) {
        self.add_encryption_headers(&sibling.content.headers, response);
        let (backend, bucket, key) = (object.backend(), object.bucket(), object.key());
        if BucketFeature::Replication.is_in(bucket) || bucket.settings.import == ImportState::Replica {
            let status = version_status(backend, bucket, key, sibling.modified_ms(), object.version().is_none());
            // The box keeps replication from enlarging the future of every get.
            if let Some(status) = Box::pin(status).await {
                headers::set(response, STATUS_HEADER, status);
            }
        }
        if object.bucket().access.features == 0 && !Attributes::of(sibling).has::<Tags>() {
            return;
        }
        let Ok(Ok(changed)) = tokio::time::timeout(TAGS_WITHIN, object.changed_tags()).await else {
            return;
        };
        let tags = changed.of(sibling);
        if !tags.0.is_empty() && object.require_reading(&self.caller, &tags).is_ok() {
            response.insert("x-amz-tagging-count", tags.0.len().into());
        }
        // As in AWS, a request with a version id gets no expiration header, even if that version is current.
        // Neither does a read of the past, whose version may be an old one.
        if self.version.is_none() && self.caller.past_ms().is_none() {
            add_expiry_headers(object, sibling.content.size, sibling.modified_ms(), &tags, response).await;
        }
    }

    pub(super) async fn add_completion_headers(
        &self,
        object: ObjectRef<'_>,
        id: u128,
        mut response: S3Response,
    ) -> S3Response {
        if BucketFeature::Lifecycle.is_in(object.bucket())
            && let Ok(found) = object.get(WantedBodies::None).await
        {
            self.add_sibling_headers(object, &found.sibling, response.headers_mut())
                .await;
        }
        self.add_upload_headers(object, id, response).await
    }

    fn add_encryption_headers(&self, stored: &[(String, String)], response: &mut HeaderMap) {
        for (name, value) in shown_encryption(stored) {
            if let Ok(name) = HeaderName::try_from(name) {
                headers::set(response, name, value);
            }
        }
        for name in [CUSTOMER_MD5_HEADER, CONTEXT_HEADER]
            .into_iter()
            .filter(|_| self.encryption.is_some())
        {
            if let Some(value) = self.request.head.headers.get(name) {
                response.insert(name, value.clone());
            }
        }
    }
}

/// Adds the version id header to a response. `version` is `None` in a bucket that never had versioning.
pub(super) fn with_version<B>(version: Option<VersionName>, mut response: Response<B>) -> Response<B> {
    if let Some(version) = version {
        version.write_response(response.headers_mut());
    }
    response
}

/// Adds an upload's version id unless it is null: AWS omits it in a suspended bucket, although not for a copy.
pub(super) fn with_uploaded_version(version: Option<VersionId>, response: S3Response) -> S3Response {
    with_version(version.filter(|id| !id.is_null()).map(own_name), response)
}

/// Adds the version id of a copy's source, unless that is the null version, as in AWS.
pub(super) fn with_source_version(version: Option<VersionName>, mut response: S3Response) -> S3Response {
    if let Some(version) = version.filter(|id| !id.is_null()) {
        headers::set(response.headers_mut(), SOURCE_VERSION_HEADER, version.to_string());
    }
    response
}

async fn add_expiry_headers(object: ObjectRef<'_>, size: u64, modified_ms: u64, tags: &Tags, response: &mut HeaderMap) {
    if let Ok(Some(rules)) = object.backend().rules_of::<LifecycleRules>(object.bucket()).await
        && let Some(expiration) = expiration(object, &rules, size, modified_ms, tags)
    {
        expiration.write_for_object(response);
    }
}

pub(super) async fn add_abort_headers(object: ObjectRef<'_>, created_ms: u64, mut response: S3Response) -> S3Response {
    if let Ok(Some(rules)) = object.backend().rules_of::<LifecycleRules>(object.bucket()).await
        && let Some(expiration) = rules.of_upload(object.key(), created_ms, object.backend().lifecycle_day_ms)
    {
        expiration.write_for_upload(response.headers_mut());
    }
    response
}
