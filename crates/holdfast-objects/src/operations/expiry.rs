//! Tells when an object or an old version expires, and deletes one that has.
//!
//! In a bucket with versions (rule V9), an expired object gets a marker, and old versions and last markers are
//! removed.
//!
//! **Invariant**: an expiry deletes or hides only the siblings that it has read and judged (rule D6).
//!
//! **Weak**: a version is still removed if a client makes it current again between our last read and the removal.

use holdfast_core::types::bucket::{Bucket, Conflict};
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::ids::{Tick, VersionId};
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::types::version::VersionRank;
use holdfast_core::wire::request::{PutValue, WantedBodies};
use holdfast_node::clock::unix_ms;
use holdfast_s3::configuration::lifecycle::{AgingObject, Expiration, LifecycleRules, Noncurrent};
use holdfast_s3::configuration::notification::EventName;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::model::tags::Tags;
use holdfast_s3::model::versions::VersionName;

use super::ObjectRef;
use crate::access::audited::AuditedKey;
use crate::attributes::Attributes;
use crate::backend::Backend;
use crate::error::BackendResult;
use crate::listing::{ListedVersion, VersionPage, VersionPosition, VersionQuery, page_of_versions};
use crate::records::WriteOptions;
use crate::records::side_records::has_tag_lines;
use crate::version_names::{own_name, sibling_name};

/// No object younger than an hour expires. Its put may still be retried, and its tick may be ahead of the clocks.
const HOURS_OF_DAY: u64 = 24;

/// The version right above a noncurrent one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Successor {
    pub rank: VersionRank,
    /// The age and position of the noncurrent version below this one.
    pub noncurrent: Noncurrent,
}

impl Successor {
    /// A version as the successor of the next older one. `own` is its own successor.
    pub fn new(rank: VersionRank, modified_ms: u64, own: Option<Self>) -> Self {
        let noncurrent = Noncurrent {
            since_ms: modified_ms,
            newer: own.map_or(0, |own| own.noncurrent.newer + 1),
        };
        Self { rank, noncurrent }
    }
}

impl ListedVersion<'_> {
    /// The version as lifecycle rules see it.
    pub fn aging<'a>(&'a self, successor: Option<Successor>, tags: Option<&'a Tags>) -> AgingObject<'a> {
        AgingObject {
            key: self.key,
            size: self.content.size,
            modified_ms: self.modified_ms,
            tags,
            is_marker: self.is_marker,
            noncurrent: successor.map(|successor| successor.noncurrent),
        }
    }
}

impl Backend {
    /// The earliest that a listed version can expire. That is exact unless it depends on tags, and
    /// [`Self::lists_tags`] is false.
    pub fn earliest_expiration<'r>(
        &self,
        bucket: &Bucket,
        rules: &'r LifecycleRules,
        listed: &ListedVersion<'_>,
        successor: Option<Successor>,
    ) -> Option<Expiration<'r>> {
        let tags = Self::lists_tags(bucket).then(|| Attributes::listed(&listed.content).get::<Tags>());
        rules.of_object(listed.aging(successor, tags.as_ref()), self.lifecycle_day_ms)
    }

    /// Whether a listing of the bucket shows the present tags of its objects.
    pub fn lists_tags(bucket: &Bucket) -> bool {
        !has_tag_lines(bucket)
    }
}

impl ObjectRef<'_> {
    /// When the current version expires.
    pub fn expiration<'r>(
        self,
        rules: &'r LifecycleRules,
        size: u64,
        modified_ms: u64,
        tags: &Tags,
    ) -> Option<Expiration<'r>> {
        let object = AgingObject {
            key: self.key,
            size,
            modified_ms,
            tags: Some(tags),
            is_marker: false,
            noncurrent: None,
        };
        rules.of_object(object, self.backend.lifecycle_day_ms)
    }

    /// The expiration of a sibling, if its time has come.
    fn due<'r>(
        self,
        rules: &'r LifecycleRules,
        (sibling, tags): (&Sibling, &Tags),
        noncurrent: Option<Noncurrent>,
        now_ms: u64,
    ) -> Option<Expiration<'r>> {
        let (modified_ms, day_ms) = (sibling.modified_ms(), self.backend.lifecycle_day_ms);
        let object = AgingObject {
            key: self.key,
            size: sibling.content.size,
            modified_ms,
            tags: Some(tags),
            is_marker: sibling.content.is_marker(),
            noncurrent,
        };
        let expiration = rules.of_object(object, day_ms)?;
        (expiration.at_ms <= now_ms && modified_ms + day_ms / HOURS_OF_DAY <= now_ms).then_some(expiration)
    }

    /// Deletes or hides the current version if it has expired by this time. Returns whether it has.
    pub(crate) async fn expire(self, rules: &LifecycleRules, now_ms: u64) -> BackendResult<bool> {
        let changed = self.changed_tags().await?;
        let record = self.record(None, WantedBodies::None).await?.record;
        let has_expired = |sibling: &Sibling| self.due(rules, (sibling, &changed.of(sibling)), None, now_ms).is_some();
        let is_kept = |sibling: &Sibling| {
            self.bucket.conflict == Conflict::Siblings && !sibling.content.is_deletion() && !has_expired(sibling)
        };
        let Some((sibling, rank)) = record
            .shown()
            .filter(|sibling| has_expired(sibling) && !record.siblings().iter().any(is_kept))
            .zip(record.rank())
        else {
            return Ok(false);
        };
        if sibling.content.is_marker() {
            return Ok(self.is_only_version(rank).await? && self.remove_expired(&record, sibling).await?);
        }
        if self.bucket.settings.versioning.has_versions() {
            return self.hide_expired(rank).await;
        }
        self.remove_expired(&record, sibling).await
    }

    /// Removes a listed version if it is still noncurrent, and has expired by this time. Returns whether it has.
    pub(crate) async fn expire_noncurrent(
        self,
        rules: &LifecycleRules,
        (rank, successor): (VersionRank, Successor),
        now_ms: u64,
    ) -> BackendResult<bool> {
        let read = async |version| self.at(Some(version)).record(None, WantedBodies::None).await;
        let changed = self.at(Some(rank.version)).changed_tags().await?;
        let record = read(rank.version).await?.record;
        let Some(sibling) = record.shown().filter(|_| record.rank() == Some(rank)) else {
            return Ok(false);
        };
        let due = self.due(
            rules,
            (sibling, &changed.of(sibling)),
            Some(successor.noncurrent),
            now_ms,
        );
        // The round would refuse to remove a locked version, too, but the expiry event would already be queued by then.
        let Some(Expiration { newer_kept, .. }) = due.filter(|_| !sibling.content.lock().is_active(now_ms)) else {
            return Ok(false);
        };
        // A client may have removed newer versions since the listing. The current one does not count as kept.
        if newer_kept > 0 {
            let page = self.newest_versions(self.bucket, newer_kept.saturating_add(1)).await?;
            let newer = page.versions().filter(|one| one.key == self.key && one.rank > rank);
            if newer.count() as u64 <= newer_kept {
                return Ok(false);
            }
        }
        if read(successor.rank.version).await?.record.rank() != Some(successor.rank) {
            return Ok(false);
        }
        self.remove_expired(&record, sibling).await
    }

    /// A page that begins with the versions of this key. Longer keys may follow them.
    async fn newest_versions(self, bucket: &Bucket, count: u64) -> BackendResult<VersionPage> {
        let query = VersionQuery {
            prefix: self.key,
            delimiter: "",
            after: VersionPosition::default(),
            count_max: u32::try_from(count).unwrap_or(PAGE_ENTRIES_MAX),
        };
        Ok(page_of_versions(&self.backend.client, bucket, query).await?)
    }

    /// Whether no node has another version of the key. A version that only one home or a stand-in has would
    /// become current without the marker, and the deleted object would return.
    async fn is_only_version(self, marker: VersionRank) -> BackendResult<bool> {
        // Hints are checked before the homes, so that a hint that is handed off meanwhile is found on its home.
        let partition = self.backend.server.locate(self.bucket, self.key).await?.partition;
        let view = self.backend.server.view();
        let may_have_hints = view.members.iter().any(|member| {
            // A member that is down may hold a hint that it has not gossiped yet.
            let has_none = member.facts.as_ref().map(|facts| !facts.hinted.may_hold(partition));
            !(member.up && has_none.unwrap_or(member.id == view.node))
        });
        if may_have_hints {
            return Ok(false);
        }
        let mut on_all_homes = self.bucket.clone();
        (on_all_homes.settings.r, on_all_homes.settings.sloppy) = (self.bucket.settings.n, false);
        let page = self.newest_versions(&on_all_homes, 2).await?;
        let ranks = page.versions().filter(|one| one.key == self.key).map(|one| one.rank);
        Ok(ranks.eq([marker]))
    }

    /// Puts a marker right above the version that was read, so a put that came meanwhile stays current.
    async fn hide_expired(self, above: VersionRank) -> BackendResult<bool> {
        self.announce_expiry(EventName::EXPIRE_MARK, above.dot.tick, &own_name(above.marker_id()))
            .await?;
        let date_ms = unix_ms();
        let marker = PutValue::ExpiryMarker { above, date_ms };
        let is_written = self.unjudged().write_if_met(marker, WriteOptions::default()).await?;
        if is_written {
            self.log_expiry(Some(&own_name(above.marker_id())), "S3.CREATE.DELETEMARKER");
        }
        Ok(is_written)
    }

    /// `logged_as` is the operation in the bucket's server access log.
    fn log_expiry(self, version: Option<&VersionName>, logged_as: &str) {
        self.log_deletion(version);
        AuditedKey::deletion(self.bucket, self.key, version).record_job(self.backend, "lifecycle", Some(logged_as));
    }

    /// Queues the event before the write. In the other order a crash would lose the event, because no later pass would
    /// find the object again.
    async fn announce_expiry(self, name: EventName, read: Tick, version: &VersionName) -> BackendResult<()> {
        self.events().require_room(name).await?;
        self.events().announce(name, Tick(read.0 + 1), version, None).await
    }

    async fn remove_expired(self, record: &Record, sibling: &Sibling) -> BackendResult<bool> {
        let (version, has_versions) = (
            &sibling_name(record.version(), sibling),
            self.bucket.settings.versioning.has_versions(),
        );
        let (value, options) = self.removal_of(record, sibling);
        self.announce_expiry(EventName::EXPIRE, record.tick_max(), version)
            .await?;
        let is_written = self.unjudged().write_if_met(value, options).await?;
        if is_written {
            let version = has_versions.then_some(version);
            self.named(version).log_expiry(version, "S3.EXPIRE.OBJECT");
        }
        self.unjudged().tidy_side_records().await;
        Ok(is_written)
    }

    /// A write that removes what was read and nothing else. An id names one version for ever, but a put may replace
    /// the null version.
    fn removal_of(self, record: &Record, sibling: &Sibling) -> (PutValue, WriteOptions) {
        let (settings, mut options) = (self.bucket.settings, WriteOptions::default());
        let removal = PutValue::Removal {
            version: record.version(),
            bypasses_governance: false,
            by_import: false,
        };
        if record.version() != VersionId::NULL {
            return (removal, options);
        }
        if !settings.strict {
            options.context = Some(record.context().clone());
            return (PutValue::Expiry, options);
        }
        // In a strict bucket a write is a Paxos round, which replaces all siblings, so it needs a condition instead
        // of a context.
        options.condition = Some(Box::new(if sibling.content.is_marker() {
            WriteCondition::absent()
        } else {
            WriteCondition {
                modified_s: Some(sibling.modified_ms() / 1_000),
                ..WriteCondition::matching(sibling.content.etag.clone())
            }
        }));
        let has_versions = settings.versioning.has_versions();
        (if has_versions { removal } else { PutValue::Expiry }, options)
    }
}
