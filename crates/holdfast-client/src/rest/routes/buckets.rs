//! The routes for buckets, their settings, and the webhooks that receive their events.

use reqwest::Method;

use crate::error::Error;
use crate::rest::{Call, JSON, RestAnswer, RestClient};
use crate::types::buckets::{
    BucketDefaults, BucketInfo, BucketMade, BucketPolicyJson, Buckets, ConfigurationJson, DefaultsChange, DefaultsJson,
    ExpirationQuery, Expirations, NewBucket, NewBucketDefaults, NewBucketPolicy, NewConfiguration, OwnershipAnswer,
    OwnershipChange,
};
use crate::types::webhooks::{WebhookDetailsList, WebhookJson, WebhookList};

impl RestClient {
    pub async fn buckets(&self) -> Result<RestAnswer<Buckets>, Error> {
        self.ask(Call::new(Method::GET, &["buckets"])).await
    }

    /// A bucket with its settings and its size.
    pub async fn bucket(&self, bucket: &str) -> Result<RestAnswer<BucketInfo>, Error> {
        self.ask(Call::new(Method::GET, &["buckets", bucket])).await
    }

    /// Creates a bucket with the default settings, unless it exists.
    pub async fn create_bucket(&self, bucket: &str) -> Result<RestAnswer<BucketMade>, Error> {
        self.ask(Call::new(Method::PUT, &["buckets", bucket]).body(JSON, Vec::new()))
            .await
    }

    /// Creates a bucket with the given settings. A bucket that already exists keeps its own.
    pub async fn create_bucket_with(
        &self,
        bucket: &str,
        settings: &NewBucket,
    ) -> Result<RestAnswer<BucketMade>, Error> {
        self.ask(Call::new(Method::PUT, &["buckets", bucket]).json(settings))
            .await
    }

    /// Deletes a bucket that has neither objects nor versions, and aborts its open uploads.
    pub async fn delete_bucket(&self, bucket: &str) -> Result<(), Error> {
        self.send(&Call::new(Method::DELETE, &["buckets", bucket]))
            .await
            .map(drop)
    }

    /// One configuration of a bucket. `kind` is its name, such as `lifecycle` or `cors`.
    pub async fn configuration(&self, bucket: &str, kind: &str) -> Result<RestAnswer<ConfigurationJson>, Error> {
        self.ask(Call::new(Method::GET, &["buckets", bucket, "configurations", kind]))
            .await
    }

    pub async fn set_configuration(
        &self,
        bucket: &str,
        kind: &str,
        new: &NewConfiguration,
    ) -> Result<RestAnswer<ConfigurationJson>, Error> {
        self.ask(Call::new(Method::PUT, &["buckets", bucket, "configurations", kind]).json(new))
            .await
    }

    pub async fn delete_configuration(&self, bucket: &str, kind: &str) -> Result<RestAnswer<ConfigurationJson>, Error> {
        self.ask(Call::new(Method::DELETE, &["buckets", bucket, "configurations", kind]))
            .await
    }

    pub async fn bucket_policy(&self, bucket: &str) -> Result<RestAnswer<BucketPolicyJson>, Error> {
        self.ask(Call::new(Method::GET, &["buckets", bucket, "policy"])).await
    }

    /// Sets a bucket's policy. A public policy fails with the code `would_be_public` unless the request confirms it.
    pub async fn set_bucket_policy(
        &self,
        bucket: &str,
        new: &NewBucketPolicy,
    ) -> Result<RestAnswer<BucketPolicyJson>, Error> {
        self.ask(Call::new(Method::PUT, &["buckets", bucket, "policy"]).json(new))
            .await
    }

    pub async fn delete_bucket_policy(&self, bucket: &str) -> Result<RestAnswer<BucketPolicyJson>, Error> {
        self.ask(Call::new(Method::DELETE, &["buckets", bucket, "policy"]))
            .await
    }

    pub async fn ownership(&self, bucket: &str) -> Result<RestAnswer<OwnershipAnswer>, Error> {
        self.ask(Call::new(Method::GET, &["buckets", bucket, "ownership"]))
            .await
    }

    pub async fn change_ownership(
        &self,
        bucket: &str,
        change: &OwnershipChange,
    ) -> Result<RestAnswer<OwnershipAnswer>, Error> {
        self.ask(Call::new(Method::PUT, &["buckets", bucket, "ownership"]).json(change))
            .await
    }

    pub async fn bucket_defaults(&self) -> Result<RestAnswer<BucketDefaults>, Error> {
        self.ask(Call::new(Method::GET, &["cluster", "bucket-defaults"])).await
    }

    pub async fn set_bucket_defaults(&self, new: &NewBucketDefaults) -> Result<RestAnswer<BucketDefaults>, Error> {
        self.ask(Call::new(Method::PUT, &["cluster", "bucket-defaults"]).json(new))
            .await
    }

    /// Like [`Self::bucket_defaults`], but returns all of the cluster's defaults. Those that an older server lacks read
    /// as off.
    pub async fn cluster_defaults(&self) -> Result<RestAnswer<DefaultsJson>, Error> {
        self.ask(Call::new(Method::GET, &["cluster", "bucket-defaults"])).await
    }

    pub async fn change_cluster_defaults(&self, change: &DefaultsChange) -> Result<RestAnswer<DefaultsJson>, Error> {
        self.ask(Call::new(Method::PUT, &["cluster", "bucket-defaults"]).json(change))
            .await
    }

    /// Replaces or removes a bucket's policy. The bucket's setting for unsigned writes stays unchanged, whatever the
    /// cluster's defaults say.
    pub async fn set_only_bucket_policy(
        &self,
        bucket: &str,
        new: Option<&NewBucketPolicy>,
    ) -> Result<RestAnswer<BucketPolicyJson>, Error> {
        let (path, query) = (["buckets", bucket, "policy"], [("keep_unsigned_writes", "true")]);
        let call = match new {
            Some(new) => Call::new(Method::PUT, &path).json(new),
            None => Call::new(Method::DELETE, &path),
        };
        self.ask(call.query(&query)).await
    }

    /// Previews what lifecycle rules will delete in one page of a bucket's keys. Changes nothing.
    pub async fn expirations(&self, bucket: &str, query: &ExpirationQuery) -> Result<RestAnswer<Expirations>, Error> {
        self.ask(Call::new(Method::POST, &["buckets", bucket, "expirations"]).json(query))
            .await
    }

    pub async fn webhooks(&self) -> Result<RestAnswer<WebhookList>, Error> {
        self.ask(Call::new(Method::GET, &["webhooks"])).await
    }

    pub async fn set_webhook(&self, name: &str, webhook: &WebhookJson) -> Result<RestAnswer<WebhookList>, Error> {
        self.ask(Call::new(Method::PUT, &["webhooks", name]).json(webhook))
            .await
    }

    /// Like [`RestClient::set_webhook`], with the warnings.
    pub async fn define_webhook(
        &self,
        name: &str,
        webhook: &WebhookJson,
    ) -> Result<RestAnswer<WebhookDetailsList>, Error> {
        self.ask(Call::new(Method::PUT, &["webhooks", name]).json(webhook))
            .await
    }

    /// Like [`RestClient::define_webhook`], for a change that the cluster has refused with `backlog_at_risk`.
    pub async fn define_webhook_accepting_loss(
        &self,
        name: &str,
        webhook: &WebhookJson,
    ) -> Result<RestAnswer<WebhookDetailsList>, Error> {
        let query = &[("accept_loss", "true")];
        self.ask(Call::new(Method::PUT, &["webhooks", name]).query(query).json(webhook))
            .await
    }

    /// Makes the contacted node send a test event to a webhook.
    pub async fn test_webhook(&self, name: &str) -> Result<RestAnswer<WebhookList>, Error> {
        self.ask(Call::new(Method::POST, &["webhooks", name, "test"]).empty_json())
            .await
    }

    pub async fn delete_webhook(&self, name: &str) -> Result<RestAnswer<WebhookList>, Error> {
        self.ask(Call::new(Method::DELETE, &["webhooks", name])).await
    }
}
