//! One pass of an import: walks the listings of the source and of the bucket side by side, and copies the keys that
//! differ, many at once.
//!
//! **Invariants.** Results are counted in the order of the listing, so the position and the findings of a pass can be
//! saved together, and continued by another node. Memory does not grow with the number of keys.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use holdfast_core::import::HeldVersion;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::ReadFault;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::remote::RemoteWalk;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::warn;

use super::copy::{CopyOutcome, Inspected, KeyCopy, is_copied};
use super::source::{ImportError, ImportResult, Source};
use super::source_object::SourceVersion;
use super::state::{Amount, ImportOrders, ImportProgress, Verdict};
use crate::backend::Backend;
use crate::backend::records::RecordRef;
use crate::error::OperationError;
use crate::features::FeatureState;
use crate::storage::listing::{VersionPosition, VersionQuery, page_of_versions};

const COPIES_AT_ONCE: usize = 32;
/// How many later keys an import pass may finish while an earlier key is still being copied.
const KEYS_AHEAD_MAX: usize = 4_096;
/// A key becomes a problem when this many attempts have failed although the source answers other requests.
const ATTEMPTS_MAX: u32 = 6;

/// What the tasks of a pass share.
pub(crate) struct PassContext {
    pub(crate) backend: Arc<Backend>,
    /// The bucket's settings when the import pass began, by which homes can refuse its late writes (rule M4).
    pub(crate) bucket: Bucket,
    orders: ImportOrders,
    inspected: Inspected,
    deletion_budget: AtomicU64,
    pub(crate) bytes_read: AtomicU64,
    is_unsorted: AtomicBool,
    /// The total of versions and bytes that the source lists, once it is counted.
    total: Mutex<Option<Amount>>,
    /// The error that the import pass is retrying, and since when nothing has succeeded.
    pub(crate) failure: Mutex<Option<(String, Instant)>>,
}

/// A key and its versions in the source's and the bucket's listing. `None` if that listing does not show them.
struct ListedKey {
    key: String,
    theirs: Option<Vec<SourceVersion>>,
    held: Option<Vec<HeldVersion>>,
}

struct KeyResult {
    key: String,
    listed: Amount,
    held: u64,
    outcome: CopyOutcome,
}

/// One running pass of an import. Dropping it ends all its tasks.
pub(crate) struct ImportPass {
    pub(crate) context: Arc<PassContext>,
    listed: mpsc::Receiver<Option<ListedKey>>,
    is_listed: bool,
    _walks: JoinSet<()>,
    copies: JoinSet<(u64, KeyResult)>,
    /// Results that wait for those of earlier keys, by the key's number in the listing.
    results: BTreeMap<u64, KeyResult>,
    keys_begun: u64,
    keys_counted: u64,
    /// The bytes copied for the keys whose results are already added to the progress.
    bytes_counted: u64,
}

impl ImportPass {
    /// Starts an import pass at the saved position. A verifying pass asks all homes about every version (rule M4).
    pub(crate) fn start(
        backend: &Arc<Backend>,
        bucket: &Bucket,
        orders: &ImportOrders,
        progress: &ImportProgress,
    ) -> Self {
        let verifies = progress.is_verifying(orders);
        // Keep comparing metadata after verification: the import may wait for hours, and the source may set a lock.
        let inspects = verifies || progress.verdict == Some(Verdict::Equal);
        let mut bucket = bucket.clone();
        if verifies && !backend.client.is_planted(Planted::LastPassAsksQuorum) {
            bucket.settings = bucket.settings.on_all_homes();
        }
        let context = Arc::new(PassContext {
            backend: Arc::clone(backend),
            bucket,
            orders: orders.clone(),
            inspected: if inspects { Inspected::All } else { Inspected::None },
            deletion_budget: AtomicU64::new(progress.deletion_budget),
            bytes_read: AtomicU64::new(0),
            is_unsorted: AtomicBool::new(progress.is_unsorted),
            total: Mutex::new(progress.total),
            failure: Mutex::default(),
        });
        let (sender, listed) = mpsc::channel(PAGE_ENTRIES_MAX as usize);
        let mut walks = JoinSet::new();
        walks.spawn(Arc::clone(&context).join_listings(progress.position.clone().unwrap_or_default(), sender));
        if progress.total.is_none() {
            walks.spawn(Arc::clone(&context).count_source());
        }
        Self {
            context,
            listed,
            is_listed: false,
            _walks: walks,
            copies: JoinSet::new(),
            results: BTreeMap::new(),
            keys_begun: 0,
            keys_counted: 0,
            bytes_counted: 0,
        }
    }

    /// Works until the deadline, and adds the results to `progress`. Returns whether the pass has ended.
    pub(crate) async fn run_until(&mut self, deadline: Instant, progress: &mut ImportProgress) -> ImportResult<bool> {
        let panicked = || ImportError::from(ReadFault::Damaged);
        let is_over = loop {
            while let Some(result) = self.results.remove(&self.keys_counted) {
                self.keys_counted += 1;
                self.count(result, progress);
            }
            if self.is_listed && self.copies.is_empty() {
                break true;
            }
            let has_room = self.copies.len() < COPIES_AT_ONCE && self.results.len() < KEYS_AHEAD_MAX;
            tokio::select! {
                () = sleep_until(deadline) => break false,
                Some(copied) = self.copies.join_next() => self.results.extend([copied.map_err(|_| panicked())?]),
                listed = self.listed.recv(), if has_room && !self.is_listed => match listed.ok_or_else(panicked)? {
                    Some(listed) => self.begin(listed),
                    None => self.is_listed = true,
                },
            }
        };
        let context = &self.context;
        progress.total = *context.total.lock();
        progress.is_unsorted = context.is_unsorted.load(Ordering::Relaxed);
        progress.deletion_budget = context.deletion_budget.load(Ordering::Relaxed);
        progress.done = progress.running.listed;
        progress.done += Amount {
            versions: self.results.values().map(|result| result.listed.versions).sum(),
            bytes: context
                .bytes_read
                .load(Ordering::Relaxed)
                .saturating_sub(self.bytes_counted),
        };
        Ok(is_over)
    }

    fn begin(&mut self, listed: ListedKey) {
        let (number, context) = (self.keys_begun, Arc::clone(&self.context));
        self.keys_begun += 1;
        let is_listing_enough = context.inspected == Inspected::None
            || context.backend.client.is_planted(Planted::ChangedAttributesSkipped);
        let is_equal = match (&listed.theirs, &listed.held) {
            (Some(theirs), Some(held)) => is_listing_enough && is_copied(theirs, held),
            (None, Some(held)) => held.iter().all(|own| !own.dot.is_imported()),
            (_, None) => false,
        };
        if is_equal {
            self.results.insert(number, listed.into_result(CopyOutcome::default()));
        } else {
            self.copies.spawn(async move {
                let outcome = context.copy(&listed).await;
                (number, listed.into_result(outcome))
            });
        }
    }

    fn count(&mut self, result: KeyResult, progress: &mut ImportProgress) {
        let KeyResult {
            key,
            listed,
            held,
            outcome,
        } = result;
        // Only the first pass and verifications log problems, because every pass finds the same keys again.
        let is_logged = progress.passes == 0 || progress.is_verifying(&self.context.orders);
        let (found, bucket) = (&mut progress.running, self.context.bucket.name.as_str());
        self.bytes_counted += outcome.copied.bytes;
        progress.copied += outcome.copied;
        found.listed += listed;
        found.held += held;
        // A key does not count as unlisted if the source lists out of order, because it may still be listed later.
        let is_unlisted = listed.versions == 0 && !self.context.is_unsorted.load(Ordering::Relaxed);
        found.unlisted += outcome.unlisted + if is_unlisted { outcome.found } else { 0 };
        found.changes += outcome.changes;
        found.deferred_deletions += outcome.deferred_deletions;
        match outcome.problem {
            Some(_) if self.context.orders.leaves_out(&key) => found.left_out += 1,
            Some(problem) => {
                if is_logged {
                    warn!(bucket, object = key, problem, "an import cannot copy a key as it is");
                }
                found.problems.add(&key, &problem);
            }
            None => {}
        }
        if outcome.is_conflict {
            if is_logged {
                warn!(
                    bucket,
                    object = key,
                    "a key has changed at the source after a client wrote it here"
                );
            }
            found.conflicts.add(&key, "");
        }
        progress.position = Some(key);
    }
}

impl ListedKey {
    fn into_result(self, outcome: CopyOutcome) -> KeyResult {
        let imported = self.held.iter().flatten().filter(|own| own.dot.is_imported());
        KeyResult {
            listed: amount_of(self.theirs.iter().flatten()),
            held: imported.count() as u64,
            key: self.key,
            outcome,
        }
    }
}

fn amount_of<'a>(versions: impl Iterator<Item = &'a SourceVersion>) -> Amount {
    let mut amount = Amount::default();
    for version in versions {
        amount += Amount {
            versions: 1,
            bytes: version.summary.size,
        };
    }
    amount
}

/// The listing of the bucket, key by key.
struct HeldWalk {
    keys: VecDeque<(String, Vec<HeldVersion>)>,
    next: Option<VersionPosition>,
}

impl PassContext {
    async fn source(&self) -> ImportResult<Source<'_>> {
        Source::of(&self.backend, &self.bucket).await
    }

    /// Merges the source's and the bucket's listing: sends every key of either, and then `None`.
    async fn join_listings(self: Arc<Self>, after: String, keys: mpsc::Sender<Option<ListedKey>>) {
        let mut theirs = self.walk_source(&after).await;
        let mut held = HeldWalk {
            keys: VecDeque::new(),
            next: Some(VersionPosition {
                key: after.clone(),
                below: None,
            }),
        };
        // Sending cannot fail, because the receiver is dropped only together with this task.
        let send = async |key, theirs, held| drop(keys.send(Some(ListedKey { key, theirs, held })).await);
        let mut highest = after;
        while !theirs.is_over {
            for (key, versions) in self.next_keys(&mut theirs).await {
                if key <= highest {
                    self.is_unsorted.store(true, Ordering::Relaxed);
                    send(key, Some(versions), None).await;
                    continue;
                }
                let mut own = Vec::new();
                while let Some((its, versions)) = self.next_held(&mut held, Some(&key)).await {
                    if its == key {
                        own = versions;
                    } else {
                        send(its, None, Some(versions)).await;
                    }
                }
                highest.clone_from(&key);
                send(key, Some(versions), Some(own)).await;
            }
        }
        while let Some((key, versions)) = self.next_held(&mut held, None).await {
            send(key, None, Some(versions)).await;
        }
        drop(keys.send(None).await);
    }

    /// Counts the source's versions ahead of the first pass, which would otherwise not know how much is left.
    async fn count_source(self: Arc<Self>) {
        let (mut walk, mut total) = (self.walk_source("").await, Amount::default());
        while !walk.is_over {
            total += amount_of(self.next_keys(&mut walk).await.values().flatten());
        }
        *self.total.lock() = Some(total);
    }

    async fn walk_source(&self, after: &str) -> RemoteWalk {
        let mut attempt = 0;
        loop {
            match self.source().await {
                Ok(source) => return RemoteWalk::after(after, source.has_versions),
                Err(error) => self.back_off(error.to_string(), &mut attempt).await,
            }
        }
    }

    async fn next_keys(&self, walk: &mut RemoteWalk) -> BTreeMap<String, Vec<SourceVersion>> {
        let mut attempt = 0;
        loop {
            match async { self.source().await?.next_page(walk).await }.await {
                Ok(page) => {
                    self.failure.lock().take_if(|_| attempt > 0);
                    return page.keys;
                }
                Err(error) => self.back_off(error.to_string(), &mut attempt).await,
            }
        }
    }

    /// The bucket's next key with all its versions, unless it lies beyond `up_to`.
    async fn next_held(&self, walk: &mut HeldWalk, up_to: Option<&String>) -> Option<(String, Vec<HeldVersion>)> {
        let mut attempt = 0;
        // Lists until two keys are buffered, because the versions of a page's last key may continue on the next page.
        while let Some(after) = walk.next.clone().filter(|_| walk.keys.len() < 2) {
            let query = VersionQuery {
                prefix: "",
                delimiter: "",
                after,
                count_max: PAGE_ENTRIES_MAX,
            };
            let page = match page_of_versions(&self.backend.client, &self.bucket, query).await {
                Ok(page) => page,
                Err(fault) => {
                    self.back_off(ImportError::from(fault).to_string(), &mut attempt).await;
                    continue;
                }
            };
            self.failure.lock().take_if(|_| attempt > 0);
            for (key, record) in page.encoded() {
                match walk.keys.back_mut() {
                    Some((last, versions)) if last == key => versions.extend(HeldVersion::of(record)),
                    _ => walk
                        .keys
                        .push_back((key.to_owned(), Vec::from_iter(HeldVersion::of(record)))),
                }
            }
            walk.next = page.next;
        }
        let (next, _) = walk.keys.front()?;
        up_to.is_none_or(|up_to| next <= up_to).then(|| walk.keys.pop_front())?
    }

    /// Copies a key, and retries for as long as the failure is not specific to that key.
    async fn copy(&self, listed: &ListedKey) -> CopyOutcome {
        let (mut outcome, mut attempt, mut own_failures) = (CopyOutcome::default(), 0, 0);
        let _turn = FeatureState::of(&self.backend)
            .imports
            .lock_key(self.bucket.settings.id, &listed.key)
            .await;
        loop {
            // Resets what each attempt counts again. Changes stay counted, as a failed write may still take effect.
            (outcome.unlisted, outcome.deferred_deletions) = (0, 0);
            let copied_before = outcome.copied;
            let Err(error) = self.copy_once(listed, attempt == 0, &mut outcome).await else {
                *self.failure.lock() = None;
                return outcome;
            };
            own_failures += match &error {
                _ if self.orders.leaves_out(&listed.key) => ATTEMPTS_MAX,
                ImportError::Unsupported(_) | ImportError::Cluster(OperationError::Invalid(_)) => ATTEMPTS_MAX,
                ImportError::Cluster(_) | ImportError::NoSource => 0,
                _ if outcome.copied != copied_before => 0,
                _ if error.is_throttling() || !self.is_source_up().await => 0,
                _ if error.is_lasting_refusal() => ATTEMPTS_MAX / 2,
                _ => 1,
            };
            if own_failures >= ATTEMPTS_MAX {
                *self.failure.lock() = None;
                outcome.problem = Some(error.to_string());
                return outcome;
            }
            self.back_off(format!("{error} (at the key {:.100})", listed.key), &mut attempt)
                .await;
        }
    }

    async fn copy_once(&self, listed: &ListedKey, is_first: bool, outcome: &mut CopyOutcome) -> ImportResult<()> {
        let _turn = FeatureState::of(&self.backend).imports.pass_copies.acquire().await;
        let copy = KeyCopy {
            source: self.source().await?,
            target: RecordRef::new(&self.backend, &self.bucket, &listed.key),
            inspected: self.inspected,
            deletion_budget: &self.deletion_budget,
            bytes_read: &self.bytes_read,
            large_bodies: &FeatureState::of(&self.backend).imports.pass_bodies,
        };
        if is_first {
            return copy
                .run(listed.theirs.as_deref(), listed.held.as_deref(), outcome)
                .await;
        }
        // A retry lists the key again, because the attempt may have failed when the key changed after its listing.
        copy.run(None, None, outcome).await
    }

    async fn is_source_up(&self) -> bool {
        match self.source().await {
            Ok(source) => source.is_up().await,
            Err(_) => false,
        }
    }

    /// Reports the failure and waits. The jitter keeps the copies from returning to a throttling source all at once.
    async fn back_off(&self, why: String, attempt: &mut u32) {
        {
            let mut failure = self.failure.lock();
            let since = failure.as_ref().map_or_else(Instant::now, |(_, since)| *since);
            *failure = Some((why, since));
        }
        sleep(holdfast_remote::backoff(*attempt)).await;
        *attempt = attempt.saturating_add(1);
    }
}
