//! Passes on a node in memory: they take turns, and continue after a restart.

use bytes::Bytes;
use futures_util::stream;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::place::shard_of;
use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::CreateBucket;
use holdfast_s3::configuration::lifecycle::DAY_MS;
use holdfast_s3::model::digests::DeclaredDigests;

use super::*;
use crate::backend::BackendConfig;
use crate::features;
use crate::jobs::runner::Runner;
use crate::operations::ObjectRef;
use crate::operations::ingest::IncomingBody;
use crate::server::MemoryNode;

fn new_backend() -> Arc<Backend> {
    Arc::new(features::new_backend(
        MemoryNode::start("key", "secret"),
        &BackendConfig::default(),
    ))
}

/// A bucket whose objects expire after a day. All of them lie in its first shard.
async fn bucket_with(backend: &Backend, name: &str, objects: usize) -> BucketSettings {
    let created = backend.client.create_bucket(name, CreateBucket::default()).await;
    let bucket = created.unwrap().bucket;
    let keys = (0u32..).map(|number| number.to_string());
    for key in Vec::from_iter(
        keys.filter(|key| shard_of(key, bucket.settings.shards) == 0)
            .take(objects),
    ) {
        let body = IncomingBody::new(
            stream::empty::<BackendResult<Bytes>>(),
            None,
            DeclaredDigests::default(),
        );
        let object = ObjectRef::unchecked(backend, &bucket, &key);
        let options = object.write_options("", "", None);
        object.put(body, Vec::new(), options).await.unwrap();
    }
    let rules = r#"{"Rules": [{"Status": "Enabled", "Prefix": "", "Expiration": {"Days": 1}}]}"#;
    let rules = LIFECYCLE.document_of(rules).unwrap();
    backend
        .set_configuration(&bucket, LIFECYCLE, Some(&rules))
        .await
        .unwrap();
    bucket.settings
}

/// Passes once ran one after another, so a large bucket delayed the expiry of all that came after it.
#[tokio::test(start_paused = true)]
async fn a_small_bucket_does_not_wait_for_a_large_one() {
    let backend = new_backend();
    let buckets = [
        bucket_with(&backend, "a-large", 8 * AT_ONCE).await,
        bucket_with(&backend, "b-small", 1).await,
    ];
    let (mut runner, later_ms) = (
        Runner::new(Lifecycle::new(&backend), Arc::new(|_: &str| true), Arc::default()),
        unix_ms() + 3 * DAY_MS,
    );
    for _poll in 0..2 {
        runner.start_due(later_ms);
    }
    assert_eq!(runner.passes.len(), 2, "a bucket has one pass at a time");
    let left = async |at: usize| backend.client.count(buckets[at]).await.unwrap().objects;
    runner.passes.join_next().await;
    assert_eq!((left(0).await > 0, left(1).await), (true, 0));
    runner.passes.join_next().await;
    assert_eq!(left(0).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_pass_continues_behind_the_last_page_that_was_done() {
    let (backend, later_ms) = (new_backend(), unix_ms() + 3 * DAY_MS);
    let bucket = bucket_with(&backend, "large", 1_100).await;
    let restart = || {
        let job = Lifecycle::new(&backend);
        let pass = job.begin("", &job.units()[0].1, later_ms);
        (job, pass)
    };
    let (job, mut pass) = restart();
    while pass.expired < 1_020 {
        assert!(job.step(&mut pass).await.is_continue());
    }
    job.save(&mut pass).await;

    let (job, mut pass) = restart();
    assert!(pass.advance(&job).await.unwrap().is_continue() && !pass.walk.after_key().is_empty());
    while job.step(&mut pass).await.is_continue() {}
    assert_eq!(backend.client.count(bucket).await.unwrap().objects, 0);
    let next_ms = job.finish(pass).await;

    let (job, mut pass) = restart();
    while pass.advance(&job).await.unwrap().is_continue() {
        assert_eq!(pass.shard, None, "a shard that is done is not walked again");
    }
    assert_eq!(
        [job.finish(pass).await, next_ms],
        [(later_ms + 1).next_multiple_of(DAY_MS); 2]
    );
}
