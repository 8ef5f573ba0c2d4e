//! The routes for objects: their locations, the state of their replicas, and the grants for direct transfers.

use std::ops::RangeInclusive;

use reqwest::Method;

use crate::error::Error;
use crate::rest::routes::versions::version_query;
use crate::rest::{Call, RestAnswer, RestClient};
use crate::types::objects::{KeyInfo, ObjectPage, SharedLink, WriteResultJson};
use crate::types::ring::{ChunkLocations, KeyLocation};
use crate::types::transfers::{ReadPlan, WritePlan};
use crate::uri::HfUri;

impl RestClient {
    /// The first keys that begin with `prefix`, at most `limit` of them.
    pub async fn objects(&self, prefix: &HfUri, limit: u32) -> Result<RestAnswer<ObjectPage>, Error> {
        self.ask(
            Call::new(Method::GET, &["buckets", &prefix.bucket, "objects"])
                .query(&[("prefix", &prefix.key), ("limit", &limit.to_string())]),
        )
        .await
    }

    /// Stores an object. Unlike in S3, the answer names the replicas that have stored it.
    pub async fn put_object(
        &self,
        to: &HfUri,
        content_type: &str,
        body: Vec<u8>,
    ) -> Result<RestAnswer<WriteResultJson>, Error> {
        self.ask(Call::new(Method::PUT, &["buckets", &to.bucket, "objects", &to.key]).body(content_type, body))
            .await
    }

    pub async fn delete_object(&self, uri: &HfUri) -> Result<RestAnswer<WriteResultJson>, Error> {
        let path = ["buckets", &uri.bucket, "objects", &uri.key];
        self.ask(Call::new(Method::DELETE, &path).query(&version_query(uri, false)))
            .await
    }

    /// The nodes that store a key, and those that can stand in for them.
    pub async fn locate(&self, of: &HfUri) -> Result<RestAnswer<KeyLocation>, Error> {
        let query = [("bucket", of.bucket.as_str()), ("key", &of.key)];
        self.ask(Call::new(Method::GET, &["locate"]).query(&query)).await
    }

    /// Like [`RestClient::locate`], but uses the route `buckets/BUCKET/locate`.
    pub async fn locate_in_bucket(&self, of: &HfUri) -> Result<RestAnswer<KeyLocation>, Error> {
        self.ask(Call::new(Method::GET, &["buckets", &of.bucket, "locate"]).query(&[("key", &of.key)]))
            .await
    }

    /// Creates a link with which anybody can read an object for `expires_s` seconds.
    pub async fn share(&self, uri: &HfUri, expires_s: u64) -> Result<RestAnswer<SharedLink>, Error> {
        let expires_s = expires_s.to_string();
        let mut query = version_query(uri, false);
        query.push(("expires_s", &expires_s));
        self.ask(
            Call::new(Method::POST, &["buckets", &uri.bucket, "share", &uri.key])
                .query(&query)
                .repeatable(),
        )
        .await
    }

    /// Plans a direct download: the locations of the object's parts that begin at byte `from` or later.
    pub async fn read_plan(&self, of: &HfUri, from: u64) -> Result<RestAnswer<ReadPlan>, Error> {
        let from = from.to_string();
        let mut query = version_query(of, false);
        query.push(("from", &from));
        self.ask(Call::new(Method::GET, &["buckets", &of.bucket, "transfers", &of.key]).query(&query))
            .await
    }

    /// Lists the locations of the copies or fragments of an object's chunks, beginning with chunk number `from`.
    pub async fn chunk_locations(&self, of: &HfUri, from: u64) -> Result<RestAnswer<ChunkLocations>, Error> {
        let from = from.to_string();
        let mut query = version_query(of, false);
        query.push(("from", &from));
        self.ask(Call::new(Method::GET, &["buckets", &of.bucket, "chunks", &of.key]).query(&query))
            .await
    }

    /// Like [`RestClient::put_object`], but fails with the code `precondition_failed` if the object exists.
    pub async fn create_object(
        &self,
        to: &HfUri,
        content_type: &str,
        body: Vec<u8>,
    ) -> Result<RestAnswer<WriteResultJson>, Error> {
        let path = ["buckets", &to.bucket, "objects", &to.key];
        let call = Call::new(Method::PUT, &path).body(content_type, body);
        self.ask(Call {
            header: Some(("if-none-match", "*")),
            ..call
        })
        .await
    }

    /// Reads what `r` replicas know about a key, even if no such object exists. `r` defaults to the bucket's read
    /// quorum.
    pub async fn key_info(&self, of: &HfUri, r: Option<u8>) -> Result<RestAnswer<KeyInfo>, Error> {
        let r = r.map(|r| r.to_string());
        let mut query = version_query(of, false);
        query.extend(r.as_deref().map(|r| ("r", r)));
        self.ask(Call::new(Method::GET, &["buckets", &of.bucket, "meta", &of.key]).query(&query))
            .await
    }

    /// Plans a direct upload: which node should receive each of the parts `numbers`. No part may be longer than
    /// `part_bytes`.
    pub async fn write_plan(
        &self,
        to: &HfUri,
        upload: &str,
        numbers: RangeInclusive<u64>,
        part_bytes: u64,
    ) -> Result<RestAnswer<WritePlan>, Error> {
        let count = (numbers.end() + 1).saturating_sub(*numbers.start());
        let [first, count, part_bytes] = [*numbers.start(), count, part_bytes].map(|number| number.to_string());
        let query = [
            ("upload", upload),
            ("part", &first),
            ("count", &count),
            ("part_bytes", &part_bytes),
        ];
        let path = ["buckets", &to.bucket, "transfers", &to.key];
        self.ask(Call::new(Method::POST, &path).query(&query).repeatable())
            .await
    }
}
