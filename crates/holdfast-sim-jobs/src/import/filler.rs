//! Fills most of the first page of a bucket's listing, so that the page ends among the versions of the keys under test.
//!
//! Clients write the filler, because a verification would read imported versions one by one in every pass.

use futures_util::future::join_all;
use holdfast_objects::backend::records::WriteOptions;
use holdfast_objects::operations::ObjectRef;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;

use super::bucket_import::BucketImport;
use crate::objects::{bucket, put};

pub(super) const PAGE_FILLED: &str = "filled the first page of a listing";

const FILLER_KEYS: u64 = 50;

impl BucketImport {
    pub(super) async fn fill_first_page(&self) {
        let (name, count) = (self.name, u64::from(PAGE_ENTRIES_MAX) - self.sim.rng().between(1, 6));
        let keys = (0..FILLER_KEYS).map(|number| async move {
            for _ in (number..count).step_by(FILLER_KEYS as usize) {
                let write = self.site.retry("put a filler", move |backend| async move {
                    // A digit sorts before the keys under test.
                    let (bucket, key) = (bucket(&backend, name).await?, format!("{number}-filler"));
                    let object = ObjectRef::new(&backend, &bucket, &key);
                    put(object, "".into(), Vec::new(), WriteOptions::default()).await
                });
                write.await;
            }
        });
        join_all(keys).await;
        self.sim.cover(PAGE_FILLED);
    }
}
