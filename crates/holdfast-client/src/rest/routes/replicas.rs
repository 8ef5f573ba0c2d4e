//! The routes for buckets that another cluster fills.

use reqwest::Method;

use crate::error::Error;
use crate::rest::{Call, RestAnswer, RestClient};
use crate::types::buckets::NewBucket;
use crate::types::replication::{CopiedSettings, CopySettings, DemoteBucket, ReplicationList};

impl RestClient {
    /// Creates a bucket that only another cluster can write to.
    pub async fn create_replica(&self, bucket: &str) -> Result<RestAnswer<ReplicationList>, Error> {
        self.ask(Call::new(Method::PUT, &["replicas", bucket])).await
    }

    /// Like [`RestClient::create_replica`], with other settings than the defaults.
    pub async fn create_replica_with(
        &self,
        bucket: &str,
        settings: &NewBucket,
    ) -> Result<RestAnswer<ReplicationList>, Error> {
        self.ask(Call::new(Method::PUT, &["replicas", bucket]).json(settings))
            .await
    }

    /// Demotes a bucket to a replica: closes it to clients' writes, and opens it to the given origin. The bucket keeps
    /// its objects and settings.
    pub async fn demote_bucket(&self, bucket: &str, to: &DemoteBucket) -> Result<RestAnswer<ReplicationList>, Error> {
        self.ask(
            Call::new(Method::POST, &["replicas", bucket, "demote"])
                .json(to)
                .repeatable(),
        )
        .await
    }

    /// Gives a replica bucket the settings of its origin, and copies of access keys that work only in that bucket.
    pub async fn copy_replica_settings(
        &self,
        bucket: &str,
        copy: &CopySettings,
    ) -> Result<RestAnswer<CopiedSettings>, Error> {
        let path = ["replicas", bucket, "settings"];
        self.ask(Call::new(Method::POST, &path).json(copy).repeatable()).await
    }

    /// Opens a replica to clients' writes, and closes it to its origin.
    pub async fn promote_replica(&self, bucket: &str) -> Result<RestAnswer<ReplicationList>, Error> {
        self.ask(Call::new(Method::POST, &["replicas", bucket, "promote"]))
            .await
    }
}
