//! The routes for buckets that another cluster fills. Each method answers with that one replica.

use reqwest::Method;

use crate::error::Error;
use crate::rest::{Call, RestAnswer, RestClient};
use crate::types::buckets::NewBucket;
use crate::types::replication::ReplicationList;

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

    /// Opens a replica to clients' writes, and closes it to its origin for good.
    pub async fn promote_replica(&self, bucket: &str) -> Result<RestAnswer<ReplicationList>, Error> {
        self.ask(Call::new(Method::POST, &["replicas", bucket, "promote"]))
            .await
    }
}
