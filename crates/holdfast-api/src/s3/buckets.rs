//! The handlers that list, create, describe and delete buckets.

use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::import::ImportState;
use holdfast_node::clock::shown_date_ms;
use holdfast_node::cluster::CreateBucket;
use holdfast_objects::access;
use holdfast_objects::buckets::{delete_bucket, ownership};
use holdfast_objects::features::quotas::users::require_deletable;
use holdfast_objects::features::replication::target::{ITSELF, ORIGIN_HEADER, TARGET_HEADER, origin_id};
use holdfast_s3::encoding::headers;
use holdfast_s3::error::S3Result;
use holdfast_s3::operation::Unset;
use holdfast_s3::operation::listings::BucketsQuery;
use holdfast_s3::portable::REPLICA_PARAMETER;
use holdfast_s3::response::{S3Response, buckets, empty};
use http::StatusCode;

use super::dispatch::Call;
use super::{S3App, errors};

impl Call {
    pub(super) async fn list_buckets(&self, query: BucketsQuery) -> S3Result<S3Response> {
        let all = access::visible_buckets(&self.app.backend, &self.caller).await?;
        let entries = all
            .iter()
            .map(|bucket| (bucket.name.as_str(), shown_date_ms(bucket.created_ms)));
        Ok(buckets::list(
            &self.app.account_of(self.caller.bucket_owner().map(Into::into)),
            &query,
            entries,
        ))
    }

    /// Serves `CreateBucket`. `tags` is the document of the bucket's tags.
    pub(super) async fn create_bucket(
        &self,
        region: Option<String>,
        is_strict: bool,
        has_lock: bool,
        tags: Option<String>,
    ) -> S3Result<S3Response> {
        let (S3App { backend, account, .. }, name) = (&*self.app, &self.request.bucket);
        buckets::check_region(account, region.as_deref())?;
        let new = CreateBucket {
            owner: self.caller.principal().to_owned(),
            strict: is_strict,
            versioning: if has_lock { Versioning::Locked } else { Versioning::Off },
            ..CreateBucket::default()
        };
        let (caller, headers) = (&self.caller, &self.request.head.headers);
        let outcome = match tags {
            Some(tags) => ownership::create_tagged_bucket(backend, caller, name, new, headers, &tags).await?,
            None => ownership::create_bucket(backend, caller, name, new, Some(headers)).await?,
        };
        buckets::created(account, name, outcome.created)
    }

    pub(super) async fn head_bucket(&self) -> S3Result<S3Response> {
        let bucket = self.open_bucket(self.wanted()).await?;
        let mut response = buckets::head(&self.app.account, bucket.settings.strict);
        match bucket.settings.import {
            ImportState::Replica => headers::set(response.headers_mut(), REPLICA_PARAMETER, "open"),
            ImportState::Promoted => headers::set(response.headers_mut(), REPLICA_PARAMETER, "promoted"),
            _ => {}
        }
        if let Some(origin) = headers::value(&self.request.head.headers, ORIGIN_HEADER) {
            let own_id = origin_id(&self.app.backend, bucket.settings.id);
            headers::set(response.headers_mut(), TARGET_HEADER, &own_id);
            if origin == own_id {
                headers::set(response.headers_mut(), REPLICA_PARAMETER, ITSELF);
            }
        }
        Ok(response)
    }

    pub(super) async fn bucket_location(&self) -> S3Result<S3Response> {
        self.open(self.wanted()).await?;
        Ok(buckets::location(&self.app.account))
    }

    pub(super) async fn delete_bucket(&self) -> S3Result<S3Response> {
        let (backend, bucket) = (&self.app.backend, self.open_bucket(self.wanted()).await?);
        require_deletable(backend, &self.caller, &bucket).await?;
        delete_bucket(backend, &bucket)
            .await
            .map_err(errors::bucket_not_deleted)?;
        Ok(empty(StatusCode::NO_CONTENT))
    }

    /// Answers a request to read or remove a bucket setting that Holdfast does not have.
    pub(super) async fn unset(&self, answer: Unset) -> S3Result<S3Response> {
        buckets::unset(&self.open(self.wanted()).await?.bucket().name, answer)
    }
}
