//! Small JSON documents in hidden buckets, such as a job's progress. They are written often, so without a Paxos round.

use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::content::StoredBody;
use holdfast_core::wire::request::{GetOutcome, PutValue, WantedBodies};
use holdfast_node::random::unique_id;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{RecordRef, WriteOptions};
use crate::backend::Backend;
use crate::error::BackendResult;
use crate::storage::listing::{page_of_keys, visible_in};

pub(crate) async fn document_keys(backend: &Backend, bucket: &Bucket, prefix: &str) -> BackendResult<Vec<String>> {
    let (mut keys, mut next) = (Vec::new(), Some(String::new()));
    while let Some(after) = next {
        let page = page_of_keys(&backend.client, bucket, prefix, &after).await?;
        keys.extend(visible_in(&page).map(|entry| entry.key.to_owned()));
        next = page.next;
    }
    Ok(keys)
}

/// Reads a job's JSON document. One that cannot be parsed counts as absent, which only repeats work.
pub(crate) async fn read_document<T: DeserializeOwned>(
    backend: &Backend,
    bucket: &Bucket,
    key: &str,
) -> BackendResult<Option<T>> {
    let got = RecordRef::new(backend, bucket, key)
        .read(None, WantedBodies::Newest)
        .await?;
    Ok(document_in(&got))
}

fn document_in<T: DeserializeOwned>(got: &GetOutcome) -> Option<T> {
    let dot = got.record.visible().map(|entry| entry.dot);
    let body = got.bodies.iter().find(|(its, _)| Some(*its) == dot);
    body.and_then(|(_, json)| serde_json::from_slice(json).ok())
}

pub(crate) async fn write_document(
    backend: &Backend,
    bucket: &Bucket,
    key: &str,
    value: &(impl Serialize + Sync),
) -> BackendResult<()> {
    let entry = PutValue::Object {
        etag: format!("{:032x}", unique_id()),
        headers: Vec::new(),
        body: StoredBody::Inline(serde_json::to_vec(value).unwrap_or_default().into()),
    };
    let record = RecordRef::new(backend, bucket, key);
    record.write(entry, WriteOptions::default()).await.map(drop)
}

pub(crate) async fn delete_document(backend: &Backend, bucket: &Bucket, key: &str) -> BackendResult<()> {
    let record = RecordRef::new(backend, bucket, key);
    record
        .write(PutValue::Deletion, WriteOptions::default())
        .await
        .map(drop)
}
