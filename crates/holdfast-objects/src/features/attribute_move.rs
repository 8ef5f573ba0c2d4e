//! Migrates the changed tags and ACLs of a bucket from side records in `_beside` into the objects' own records (rule
//! V6). An *entry* is what a side record holds for one sibling.
//!
//! The bucket's row has the migration's state ([`AttributeStore`]). A bucket begins it with its first amendment or with
//! versioning. This job begins it for the other buckets that may have entries.
//!
//! **Invariant**: readers stop reading entries only after a pass that met no failure, while all members were up and
//! held no hints. The pass fills only headers that no client has amended, so it never undoes a change. All listings and
//! deletions rest on confirmed reads (rule J1).
//!
//! **Weak**: a pass keeps eight bytes for each key with an entry in memory.

use std::collections::HashSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use holdfast_core::registry::Registry;
use holdfast_core::types::amendment::{AmendedHeader, Amender, Amendment, Change};
use holdfast_core::types::bucket::{AttributeStore, Bucket};
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::member::facts::Hinted;
use holdfast_core::wire::request::WantedBodies;
use holdfast_node::clock::unix_ms;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::model::acl::Acl;
use holdfast_s3::model::tags::Tags;
use tracing::{info, warn};

use crate::attributes::MutableAttribute;
use crate::backend::Backend;
use crate::backend::configurations::BucketFeature;
use crate::backend::records::RecordRef;
use crate::error::{BackendResult, OperationError};
use crate::jobs::{Job, await_registry};
use crate::storage::hidden_buckets::HiddenBucket;
use crate::storage::listing::{
    VersionPosition, VersionQuery, confirmed_page_of_keys, confirmed_page_of_versions, visible_in,
};

/// How often the migration of side records checks whether a bucket's next pass is due.
const POLL_MS: u64 = 30_000;

/// Side records are migrated only this many message lifetimes after writing them was stopped, so that no late write to
/// one can still arrive (rule G1).
const MESSAGE_LIVES: u64 = 5;

/// Defines an hour: migrated side records stay that long, since readers may have cached the bucket's old row. A failed
/// migration pass is also retried after an hour.
const HOURS_PER_DAY: u64 = 24;

/// The final state of the migration of side records, in which the bucket has none left.
const DONE: AttributeStore = AttributeStore::Moved { since_ms: 0 };

pub(crate) struct AttributeMove {
    pub(crate) backend: Arc<Backend>,
    pub(crate) message_life_ms: u64,
}

/// One pass of the migration of side records, which advances one bucket to its next state.
pub(crate) struct AttributeMovePass {
    name: String,
    from: AttributeStore,
    at_ms: u64,
    stage: Stage,
    /// The 64-bit hash prefixes of the keys that have side records. A side record names its object only by that hash.
    hashes: HashSet<u64>,
    /// The keys of the last listed page whose side records are still to be migrated, or deleted.
    keys: Vec<String>,
    due_ms: u64,
    failure: Option<OperationError>,
}

enum Stage {
    Begin,
    /// Lists the side records after the given key, to collect their hashes.
    Collect(String),
    /// Lists the bucket's versions from the given position, which is `None` after the last page.
    Walk(Option<VersionPosition>),
    Delete,
}

impl Job for AttributeMove {
    const NAME: &'static str = "attribute-move";
    const PAUSE_FACTOR: u32 = 3;
    type Plan = AttributeStore;
    type Checkpoint = AttributeMovePass;

    fn units(&self) -> Vec<(String, AttributeStore)> {
        let registry = self.backend.client.registry();
        let units = unfinished(&registry).map(|bucket| (bucket.name.clone(), bucket.versions.attributes));
        units.collect()
    }

    async fn await_units(&self) {
        await_registry(&self.backend, |registry| unfinished(registry).next().is_some()).await;
    }

    fn poll_interval(&self) -> Duration {
        Duration::from_millis(POLL_MS.min(self.backend.lifecycle_day_ms / 10))
    }

    fn begin(&self, name: &str, plan: &AttributeStore, at_ms: u64) -> AttributeMovePass {
        AttributeMovePass {
            name: name.to_owned(),
            from: *plan,
            at_ms,
            stage: Stage::Begin,
            hashes: HashSet::new(),
            keys: Vec::new(),
            due_ms: at_ms + hour_ms(&self.backend),
            failure: None,
        }
    }

    async fn step(&self, pass: &mut AttributeMovePass) -> ControlFlow<()> {
        self.advance(pass).await.unwrap_or_else(|error| {
            pass.failure = Some(error);
            ControlFlow::Break(())
        })
    }

    async fn finish(&self, pass: AttributeMovePass) -> u64 {
        if let Some(error) = pass.failure {
            warn!(
                bucket = pass.name,
                "changed tags and ACLs stay in the internal bucket {} until a retry within an hour: {error}",
                HiddenBucket::Side.name()
            );
        }
        pass.due_ms
    }
}

impl AttributeMove {
    async fn advance(&self, pass: &mut AttributeMovePass) -> BackendResult<ControlFlow<()>> {
        let backend = &*self.backend;
        let bucket = backend.client.bucket(&pass.name).await?;
        let Some(mut bucket) = bucket.filter(|bucket| bucket.versions.attributes == pass.from) else {
            return Ok(ControlFlow::Break(()));
        };
        if matches!(pass.stage, Stage::Begin) {
            return self.begin_if_due(pass, &bucket).await;
        }
        let Some(side) = HiddenBucket::Side.find(&backend.client).await? else {
            return pass.enter(backend, &bucket, DONE).await;
        };
        // We read from all N homes, so that we also find a sibling that only one of them has.
        let settings = &mut Arc::make_mut(&mut bucket).settings;
        *settings = settings.on_all_homes();
        let prefix = format!("{}/", bucket.settings.id);
        match (&pass.stage, pass.keys.pop()) {
            (Stage::Delete, Some(entry)) => {
                let entry = RecordRef::new(backend, &side, &entry);
                let read = entry.read_confirmed(WantedBodies::None).await?;
                entry.remove_confirmed(&read).await?;
            }
            (_, Some(key)) => move_key(RecordRef::new(backend, &bucket, &key)).await?,
            (Stage::Collect(after), None) => {
                let page = confirmed_page_of_keys(&backend.client, &side, &prefix, after).await?;
                let hashes = visible_in(&page).filter_map(|entry| short_hash(entry.key.strip_prefix(&prefix)?));
                pass.hashes.extend(hashes);
                pass.stage = match page.next.clone() {
                    Some(after) => Stage::Collect(after),
                    None if pass.hashes.is_empty() => return pass.enter(backend, &bucket, DONE).await,
                    None if !is_settled(backend) => return Ok(pass.postpone()),
                    None => Stage::Walk(Some(VersionPosition::default())),
                };
            }
            (Stage::Walk(Some(after)), None) => pass.list_keys(backend, &bucket, after.clone()).await?,
            (Stage::Walk(None), None) if !is_settled(backend) => return Ok(pass.postpone()),
            (Stage::Walk(None), None) => {
                let moved = AttributeStore::Moved { since_ms: unix_ms() };
                return pass.enter(backend, &bucket, moved).await;
            }
            (Stage::Begin | Stage::Delete, None) => {
                let page = confirmed_page_of_keys(&backend.client, &side, &prefix, "").await?;
                pass.keys.extend(visible_in(&page).map(|entry| entry.key.to_owned()));
                if pass.keys.is_empty() {
                    return pass.enter(backend, &bucket, DONE).await;
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    async fn begin_if_due(&self, pass: &mut AttributeMovePass, bucket: &Bucket) -> BackendResult<ControlFlow<()>> {
        let backend = &*self.backend;
        let (due_ms, stage) = match pass.from {
            AttributeStore::Beside => (0, None),
            AttributeStore::Moving { since_ms } => (
                since_ms + MESSAGE_LIVES * self.message_life_ms,
                Some(Stage::Collect(String::new())),
            ),
            AttributeStore::Moved { since_ms } => (since_ms + hour_ms(backend), Some(Stage::Delete)),
        };
        if pass.at_ms < due_ms {
            pass.due_ms = due_ms;
            return Ok(ControlFlow::Break(()));
        }
        let Some(stage) = stage else {
            let moving = AttributeStore::Moving { since_ms: unix_ms() };
            return pass.enter(backend, bucket, moving).await;
        };
        pass.stage = stage;
        Ok(ControlFlow::Continue(()))
    }
}

impl AttributeMovePass {
    /// Finds the next page's keys that may have side records. Only null versions have any, and may be noncurrent.
    async fn list_keys(&mut self, backend: &Backend, bucket: &Bucket, after: VersionPosition) -> BackendResult<()> {
        let query = VersionQuery {
            prefix: "",
            delimiter: "",
            after,
            count_max: PAGE_ENTRIES_MAX,
        };
        // A listing tolerates fewer than W silent homes, so W = 1 makes it wait for every home.
        let mut bucket = bucket.clone();
        bucket.settings.w = 1;
        let page = confirmed_page_of_versions(&backend.client, &bucket, query).await?;
        let has_entry = |key: &str| {
            short_hash(&blake3::hash(key.as_bytes()).to_hex()).is_some_and(|hash| self.hashes.contains(&hash))
        };
        let found = page
            .versions()
            .filter(|listed| listed.version.is_null() && has_entry(listed.key));
        self.keys = found.map(|listed| listed.key.to_owned()).collect();
        self.stage = Stage::Walk(page.next);
        Ok(())
    }

    fn postpone(&self) -> ControlFlow<()> {
        info!(
            bucket = self.name,
            "changed tags and ACLs will leave the internal bucket {} once all members are up and hold no hints",
            HiddenBucket::Side.name()
        );
        ControlFlow::Break(())
    }

    /// Ends the pass by storing the next state of the side record migration, unless another node was faster.
    async fn enter(&self, backend: &Backend, bucket: &Bucket, next: AttributeStore) -> BackendResult<ControlFlow<()>> {
        let change = |row: &mut Bucket| {
            if row.versions.attributes == self.from {
                row.versions.attributes = next;
            }
        };
        backend.client.change_bucket_everywhere(bucket, change).await?;
        match next {
            DONE => info!(
                bucket = self.name,
                "the bucket keeps all tags and ACLs with its objects"
            ),
            _ => info!(bucket = self.name, state = ?next, "changed tags and ACLs are moving to their objects"),
        }
        Ok(ControlFlow::Break(()))
    }
}

/// Copies the tags and ACLs in a key's side records into the headers of its siblings.
async fn move_key(object: RecordRef<'_>) -> BackendResult<()> {
    let tags = object.side_record(Tags::FIELD).await?;
    let acls = object.side_record(Acl::FIELD).await?;
    let null = object
        .bucket
        .settings
        .versioning
        .has_versions()
        .then_some(VersionId::NULL);
    let got = object.at(null).read_confirmed(WantedBodies::None).await?;
    for sibling in got
        .record
        .siblings()
        .iter()
        .filter(|sibling| !sibling.content.is_deletion())
    {
        let changes = [
            (
                AmendedHeader::Tags,
                tags.text_of(sibling).map(str::to_owned).map(Change::Tags),
            ),
            (
                AmendedHeader::Acl,
                acls.text_of(sibling).map(str::to_owned).map(Change::Acl),
            ),
        ];
        for (header, change) in changes {
            if let Some(change) = change.filter(|_| !sibling.content.is_amended(header)) {
                let amendment = Amendment {
                    version: VersionId::NULL,
                    sibling: sibling.request,
                    change,
                    bypasses_governance: false,
                    by: Amender::Migration,
                };
                object.amend(amendment).await?;
            }
        }
    }
    Ok(())
}

/// The buckets that have, or may have, side records.
fn unfinished(registry: &Registry) -> impl Iterator<Item = &Arc<Bucket>> {
    registry.buckets().filter(|bucket| match bucket.versions.attributes {
        AttributeStore::Beside => {
            BucketFeature::ChangedTags.is_in(bucket) || bucket.access.ownership.of_objects.is_some()
        }
        state => state != DONE,
    })
}

/// Whether all members are up and hold no hints. Only then is every sibling on its homes, where a listing finds it.
fn is_settled(backend: &Backend) -> bool {
    backend.server.view().members.iter().all(|member| {
        let hinted = member.facts.as_ref().map(|facts| &facts.hinted);
        member.up && matches!(hinted, Some(Hinted::Only(partitions)) if partitions.is_empty())
    })
}

fn short_hash(hex: &str) -> Option<u64> {
    u64::from_str_radix(hex.get(..16)?, 16).ok()
}

fn hour_ms(backend: &Backend) -> u64 {
    backend.lifecycle_day_ms / HOURS_PER_DAY
}
