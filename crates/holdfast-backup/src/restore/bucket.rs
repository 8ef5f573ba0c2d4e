//! Splits a bucket's saved versions into restore requests. Keys run concurrently, and a key's versions oldest first.
//!
//! **Invariant**: a request that continues a key begins with the last version that was sent, so that the node ranks the
//! new versions above it.

use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::Error;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::request::VersionSender;
use crate::error::split_damage;
use crate::format::{ListAddress, SavedVersion, VersionList};

const REQUESTS_AT_ONCE: usize = 4;
/// Most versions in one request of a restore. The limit leaves room for the repeated previous version, and for the
/// hidden siblings of the last one.
const REQUEST_VERSIONS_MAX: usize = 500;
/// A request of a restore takes no further keys once its bodies have this many bytes.
const REQUEST_BYTES_MAX: u64 = 32 << 20;
const REASONS_MAX: usize = 20;

/// What a restore could not store.
#[derive(Default, Debug)]
pub struct UnrestoredVersions {
    /// The number of versions that could not be restored. A damaged list counts as one.
    pub count: usize,
    /// The first few versions that could not be restored, each with its cause.
    pub reasons: Vec<String>,
}

struct BucketFill<'a> {
    sender: &'a VersionSender<'a>,
    requests: Semaphore,
    missing: Mutex<UnrestoredVersions>,
}

pub(super) async fn fill(sender: &VersionSender<'_>, lists: &[ListAddress]) -> Result<UnrestoredVersions, Error> {
    let fill = BucketFill {
        sender,
        requests: Semaphore::new(REQUESTS_AT_ONCE),
        missing: Mutex::default(),
    };
    let chains = stream::iter(lists.chunk_by(|a, b| a.last_key == b.first_key));
    let filled = chains.map(|chain| fill.send_chain(chain));
    filled.buffer_unordered(REQUESTS_AT_ONCE).try_collect::<()>().await?;
    Ok(fill.missing.into_inner())
}

impl BucketFill<'_> {
    /// Restores a chain of lists, each of which shares a key with the next. It goes backwards, because the last list
    /// has that key's oldest versions.
    async fn send_chain(&self, chain: &[ListAddress]) -> Result<(), Error> {
        let mut before = None::<SavedVersion>;
        for address in chain.iter().rev() {
            let mut versions = match split_damage(self.sender.archive.read::<VersionList>(&address.file).await)? {
                Ok(list) => list.versions,
                Err(damage) => {
                    let ListAddress {
                        first_key, last_key, ..
                    } = address;
                    let bucket = self.sender.bucket;
                    self.add_missing(vec![format!("{bucket}/{first_key} to {bucket}/{last_key}: {damage}")]);
                    continue;
                }
            };
            let newest = versions.first().cloned();
            versions.chunk_by_mut(has_same_key).for_each(<[_]>::reverse);
            let batches = batches(&versions).into_iter();
            try_join_all(batches.map(|batch| self.send_batch(batch, before.as_ref()))).await?;
            before = newest;
        }
        Ok(())
    }

    /// Restores a batch of versions in one or more requests. If a key's versions span several list files, `before` is
    /// the last of them that was already sent.
    async fn send_batch<'v>(
        &self,
        mut batch: &'v [SavedVersion],
        mut before: Option<&'v SavedVersion>,
    ) -> Result<(), Error> {
        let _permit = self.requests.acquire().await;
        while !batch.is_empty() {
            let (now, later) = batch.split_at(request_length(batch));
            let mut versions = Vec::from_iter(now);
            let continued =
                before.and_then(|before| now.iter().position(|it| has_same_key(it, before)).zip(Some(before)));
            if let Some((index, before)) = continued {
                versions.insert(index, before);
            }
            self.add_missing(self.sender.send(&versions, continued.map(|(index, _)| index)).await?);
            (batch, before) = (later, now.last());
        }
        Ok(())
    }

    fn add_missing(&self, reasons: Vec<String>) {
        let mut missing = self.missing.lock();
        missing.count += reasons.len();
        missing.reasons.extend(reasons);
        missing.reasons.truncate(REASONS_MAX);
    }
}

fn has_same_key(a: &SavedVersion, b: &SavedVersion) -> bool {
    a.version.key == b.version.key
}

/// Splits versions into batches, cutting only between keys. Only a batch of a single key may be longer than one
/// request.
fn batches(versions: &[SavedVersion]) -> Vec<&[SavedVersion]> {
    let (mut batches, mut start, mut end, mut bytes) = (Vec::new(), 0, 0, 0);
    for of_key in versions.chunk_by(has_same_key) {
        if end > start && (end - start + of_key.len() > REQUEST_VERSIONS_MAX || bytes >= REQUEST_BYTES_MAX) {
            batches.push(&versions[start..end]);
            (start, bytes) = (end, 0);
        }
        end += of_key.len();
        bytes += of_key.iter().map(|saved| saved.version.size).sum::<u64>();
    }
    batches.push(&versions[start..]);
    batches
}

/// How many versions of a batch go into the next restore request. A request never ends at a sibling that S3 hides,
/// because that must travel with the visible version that follows it.
fn request_length(batch: &[SavedVersion]) -> usize {
    let can_end = |length: &usize| !batch[length - 1].version.is_hidden_sibling;
    (REQUEST_VERSIONS_MAX..batch.len()).find(can_end).unwrap_or(batch.len())
}
