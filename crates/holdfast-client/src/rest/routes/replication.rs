//! The routes for buckets that are replicated to another store. Their rules are the configuration `replication`.

use reqwest::Method;

use crate::error::Error;
use crate::rest::{Call, RestAnswer, RestClient};
use crate::types::replication::{OrderPass, OrderedPass, ReplicationEnd, ReplicationList};

impl RestClient {
    /// All replicated buckets, and all replicas.
    pub async fn replication(&self) -> Result<RestAnswer<ReplicationList>, Error> {
        self.ask(Call::new(Method::GET, &["replication"])).await
    }

    /// The replication state of one bucket, with a page of the writes that wait to be sent to its target. `after` is
    /// empty, or the `next` of the previous page.
    pub async fn replication_end(&self, bucket: &str, after: &str) -> Result<RestAnswer<ReplicationEnd>, Error> {
        self.ask(Call::new(Method::GET, &["replication", bucket]).query(&[("after", after)]))
            .await
    }

    /// Like [`Self::replication_end`], but lists the writes that the target bucket with the id `target_id` may lack.
    pub async fn replication_end_towards(
        &self,
        bucket: &str,
        after: &str,
        target_id: &str,
    ) -> Result<RestAnswer<ReplicationEnd>, Error> {
        let query = [("after", after), ("target_id", target_id)];
        self.ask(Call::new(Method::GET, &["replication", bucket]).query(&query))
            .await
    }

    /// Starts a replication pass, which compares a bucket with its target. Returns without waiting for the pass.
    pub async fn order_pass(&self, bucket: &str, order: &OrderPass) -> Result<RestAnswer<OrderedPass>, Error> {
        self.ask(Call::new(Method::POST, &["replication", bucket, "passes"]).json(order))
            .await
    }
}
