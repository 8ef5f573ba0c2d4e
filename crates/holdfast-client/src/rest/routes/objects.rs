//! The routes for objects: where they are, what their replicas know, and grants to move them.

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

    /// Stores a body. Unlike S3, the answer names the replicas that have it.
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

    /// Like [`RestClient::locate`], by the route below the bucket.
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

    /// Where the parts of an object are that begin at byte `from` or later.
    pub async fn read_plan(&self, of: &HfUri, from: u64) -> Result<RestAnswer<ReadPlan>, Error> {
        let from = from.to_string();
        let mut query = version_query(of, false);
        query.push(("from", &from));
        self.ask(Call::new(Method::GET, &["buckets", &of.bucket, "transfers", &of.key]).query(&query))
            .await
    }

    /// Where the copies or fragments of an object's chunks are, from the chunk with this number on.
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

    /// What `r` replicas know about a key, even about one that does not exist. The default is the
    /// bucket's `r`.
    pub async fn key_info(&self, of: &HfUri, r: Option<u8>) -> Result<RestAnswer<KeyInfo>, Error> {
        let r = r.map(|r| r.to_string());
        let mut query = version_query(of, false);
        query.extend(r.as_deref().map(|r| ("r", r)));
        self.ask(Call::new(Method::GET, &["buckets", &of.bucket, "meta", &of.key]).query(&query))
            .await
    }

    /// Which nodes should take these parts of an upload. No part may be longer than `part_bytes`.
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
