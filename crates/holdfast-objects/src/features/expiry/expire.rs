//! Computes when an object or a noncurrent version expires, and deletes those that have expired.
//!
//! In a versioned bucket (rule V9), an expired object gets a delete marker, and noncurrent versions and lone delete
//! markers are removed.
//!
//! **Invariant**: an expiry deletes or hides only the siblings that it has judged by a confirmed read (rules D6, J1).
//!
//! **Weak**: some changes between the reads and the write go unnoticed: see [`holdfast_core::evidence`]. The event is
//! queued before the write, so it is also sent for an expiry that is then refused.

use holdfast_core::evidence::{Confirmed, Destruction, EVIDENCE_AGE_MAX};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::{Dot, Tick};
use holdfast_core::types::place::shard_of;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::record::Sibling;
use holdfast_core::types::version::VersionRank;
use holdfast_core::wire::request::{GetOutcome, WantedBodies};
use holdfast_node::clock::unix_ms;
use holdfast_s3::configuration::lifecycle::{AgingObject, Expiration, LifecycleRules, Noncurrent};
use holdfast_s3::configuration::notification::EventName;
use holdfast_s3::error::ErrorCode::ServiceUnavailable;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::model::tags::Tags;
use holdfast_s3::model::versions::VersionName;
use tokio::time::Instant;

use crate::access::audited::AuditedKey;
use crate::attributes::Attributes;
use crate::backend::Backend;
use crate::backend::past_time::written_ms;
use crate::backend::records::side_records::has_tag_entries;
use crate::error::BackendResult;
use crate::features::audit::audit_job_on_key;
use crate::names::versions::{own_name, sibling_name};
use crate::operations::ObjectRef;
use crate::storage::listing::{
    ListedVersion, VersionPosition, VersionQuery, confirmed_page_of_versions, page_of_shard,
};

/// Defines an hour, the least age at which an object expires: a younger put may still be retried, or be postdated.
const HOURS_OF_DAY: u64 = 24;

/// The confirmed read by which a version was judged to have expired.
#[derive(Clone, Copy)]
struct Evidence<'a> {
    read: &'a Confirmed<GetOutcome>,
    /// When the first read for this expiry began.
    began: Instant,
    /// Whether the version has expired only because its tags match a lifecycle rule.
    depends_on_tags: bool,
}

/// The next newer version of a key, from whose date a noncurrent version ages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Successor {
    pub rank: VersionRank,
    /// Since when the next older version has been noncurrent, and how many noncurrent versions are newer.
    pub noncurrent: Noncurrent,
}

impl Successor {
    /// Derives from a version what lifecycle rules need to age the next older one. `own` is from the next newer one.
    pub fn new(rank: VersionRank, modified_ms: u64, own: Option<Self>) -> Self {
        let noncurrent = Noncurrent {
            since_ms: aging_since_ms(rank.dot, modified_ms),
            newer: own.map_or(0, |own| own.noncurrent.newer + 1),
        };
        Self { rank, noncurrent }
    }
}

/// The time from which a version ages. A clock that was behind must not make it older.
pub(super) fn aging_since_ms(dot: Dot, modified_ms: u64) -> u64 {
    written_ms(dot, modified_ms, unix_ms())
}

/// Converts a listed version into the form that lifecycle rules evaluate.
pub fn aging<'a>(
    listed: &'a ListedVersion<'_>,
    successor: Option<Successor>,
    tags: Option<&'a Tags>,
) -> AgingObject<'a> {
    AgingObject {
        key: listed.key,
        size: listed.content.size,
        modified_ms: aging_since_ms(listed.rank.dot, listed.modified_ms),
        tags,
        is_marker: listed.is_marker,
        noncurrent: successor.map(|successor| successor.noncurrent),
    }
}

/// The earliest time at which a listed version can expire. Exact, unless tags matter and [`lists_tags`] is false.
pub fn earliest_expiration<'r>(
    backend: &Backend,
    bucket: &Bucket,
    rules: &'r LifecycleRules,
    listed: &ListedVersion<'_>,
    successor: Option<Successor>,
) -> Option<Expiration<'r>> {
    let tags = lists_tags(bucket).then(|| Attributes::listed(&listed.content).get::<Tags>());
    rules.of_object(aging(listed, successor, tags.as_ref()), backend.lifecycle_day_ms)
}

/// Whether a listing of the bucket shows the present tags of its objects.
pub fn lists_tags(bucket: &Bucket) -> bool {
    !has_tag_entries(bucket)
}

/// When the current version of an object expires under the lifecycle rules.
pub fn expiration<'r>(
    object: ObjectRef<'_>,
    rules: &'r LifecycleRules,
    size: u64,
    modified_ms: u64,
    tags: &Tags,
) -> Option<Expiration<'r>> {
    let aging = AgingObject {
        key: object.key,
        size,
        modified_ms,
        tags: Some(tags),
        is_marker: false,
        noncurrent: None,
    };
    rules.of_object(aging, object.backend.lifecycle_day_ms)
}

/// The expiration of a sibling, if its time has come.
fn due<'r>(
    object: ObjectRef<'_>,
    rules: &'r LifecycleRules,
    (sibling, tags): (&Sibling, &Tags),
    noncurrent: Option<Noncurrent>,
    now_ms: u64,
) -> Option<Expiration<'r>> {
    let modified_ms = aging_since_ms(sibling.dot, sibling.modified_ms());
    let day_ms = object.backend.lifecycle_day_ms;
    let aging = AgingObject {
        key: object.key,
        size: sibling.content.size,
        modified_ms,
        tags: Some(tags),
        is_marker: sibling.content.is_marker(),
        noncurrent,
    };
    let expiration = rules.of_object(aging, day_ms)?;
    (expiration.at_ms <= now_ms && modified_ms + day_ms / HOURS_OF_DAY <= now_ms).then_some(expiration)
}

/// Deletes or hides a listed version if it is still current, and has expired by `now_ms`. Returns whether it did.
pub(crate) async fn expire(
    object: ObjectRef<'_>,
    rules: &LifecycleRules,
    rank: VersionRank,
    now_ms: u64,
) -> BackendResult<bool> {
    let began = Instant::now();
    let changed = object.changed_tags().await?;
    let read = object.unjudged().read_confirmed(WantedBodies::None).await?;
    let has_expired = |sibling: &Sibling| due(object, rules, (sibling, &changed.of(sibling)), None, now_ms).is_some();
    let expired = read.expired(object.bucket.conflict, has_expired);
    let Some(sibling) = expired.filter(|_| read.has_rank(rank)) else {
        return Ok(false);
    };
    let evidence = Evidence {
        read: &read,
        began,
        depends_on_tags: due(object, rules, (sibling, &Tags::default()), None, now_ms).is_none(),
    };
    if sibling.content.is_marker() {
        return Ok(is_only_version(object, rank).await? && remove_expired(object, evidence, sibling).await?);
    }
    if object.bucket.settings.versioning.has_versions() {
        return hide_expired(object, evidence, rank, now_ms).await;
    }
    remove_expired(object, evidence, sibling).await
}

/// Removes a listed version if it is still noncurrent, and has expired by `now_ms`. Returns whether it did.
pub(crate) async fn expire_noncurrent(
    object: ObjectRef<'_>,
    rules: &LifecycleRules,
    (rank, successor): (VersionRank, Successor),
    now_ms: u64,
) -> BackendResult<bool> {
    let began = Instant::now();
    let confirm = |version| object.unjudged().at(Some(version)).read_confirmed(WantedBodies::None);
    let changed = object.at(Some(rank.version)).changed_tags().await?;
    let read = confirm(rank.version).await?;
    let Some(sibling) = read.record.shown().filter(|_| read.has_rank(rank)) else {
        return Ok(false);
    };
    let due = due(
        object,
        rules,
        (sibling, &changed.of(sibling)),
        Some(successor.noncurrent),
        now_ms,
    );
    // The round would refuse to remove a locked version, too, but the expiry event would already be queued by then.
    let Some(Expiration {
        newer_kept,
        depends_on_tags,
        ..
    }) = due.filter(|_| !sibling.content.lock().is_active(now_ms))
    else {
        return Ok(false);
    };
    // Recounts the newer noncurrent versions that the rule keeps: a client may have removed some since the listing.
    if newer_kept > 0 {
        let newest = newest_versions(object.key, newer_kept.saturating_add(1));
        let page = confirmed_page_of_versions(&object.backend.client, object.bucket, newest).await?;
        let newer = page.versions().filter(|one| one.key == object.key && one.rank > rank);
        if newer.count() as u64 <= newer_kept {
            return Ok(false);
        }
    }
    if !object.backend.client.is_planted(Planted::SuccessorUnread)
        && !confirm(successor.rank.version).await?.has_rank(successor.rank)
    {
        return Ok(false);
    }
    let evidence = Evidence {
        read: &read,
        began,
        depends_on_tags,
    };
    remove_expired(object, evidence, sibling).await
}

/// A query for a page that begins with the newest versions of `key`. Longer keys may follow them.
fn newest_versions(key: &str, count: u64) -> VersionQuery<'_> {
    VersionQuery {
        prefix: key,
        delimiter: "",
        after: VersionPosition::default(),
        count_max: u32::try_from(count).unwrap_or(PAGE_ENTRIES_MAX),
    }
}

/// Whether the delete marker is the key's only version on any node. A version that only one home or a stand-in has
/// would become current without the marker, and the deleted object would return.
async fn is_only_version(object: ObjectRef<'_>, marker: VersionRank) -> BackendResult<bool> {
    // Hints are checked before the homes, so that a hint that is handed off meanwhile is found on its home.
    let partition = object.backend.server.locate(object.bucket, object.key).await?.partition;
    let view = object.backend.server.view();
    let may_have_hints = view.members.iter().any(|member| {
        // A member that is down may hold a hint that it has not gossiped yet.
        let has_none = member.facts.as_ref().map(|facts| !facts.hinted.may_hold(partition));
        let counts_as_up = member.up
            || object
                .backend
                .client
                .is_planted(Planted::MarkerExpiresBesideAbsentMember);
        !(counts_as_up && has_none.unwrap_or(member.id == view.node))
    });
    if may_have_hints {
        return Ok(false);
    }
    let mut on_all_homes = object.bucket.clone();
    on_all_homes.settings = object.bucket.settings.on_all_homes();
    let shard = shard_of(object.key, object.bucket.settings.shards);
    let page = page_of_shard(
        &object.backend.client,
        &on_all_homes,
        shard,
        newest_versions(object.key, 2),
    )
    .await?;
    let ranks = page.versions().filter(|one| one.key == object.key).map(|one| one.rank);
    Ok(ranks.eq([marker]))
}

/// Writes an expiry. Only an expiry by tags uses a Paxos round, because its register stays for ever (rule C7).
async fn write_expiry(
    object: ObjectRef<'_>,
    evidence: Evidence<'_>,
    mut write: Option<Destruction>,
) -> BackendResult<bool> {
    if evidence.began.elapsed() > EVIDENCE_AGE_MAX {
        let why = "The cluster answers too slowly: the object may have changed since it was checked.";
        return Err(ServiceUnavailable.because(why).into());
    }
    if evidence.depends_on_tags && !object.backend.client.is_planted(Planted::ExpiryIgnoresRetag) {
        write = write.map(|write| write.unless_amended_since(evidence.read));
    }
    object.unjudged().destroy(write).await
}

async fn hide_expired(
    object: ObjectRef<'_>,
    evidence: Evidence<'_>,
    above: VersionRank,
    judged_ms: u64,
) -> BackendResult<bool> {
    let marker = own_name(object.bucket.settings.expiry_marker_id(above));
    announce_expiry(object, EventName::EXPIRE_MARK, above.dot.tick, &marker).await?;
    let (settings, key) = (object.bucket.settings, object.unjudged().object_key());
    // Date the delete marker now: the old version ages from it, and the clock may have jumped during the pass.
    let date_ms = object.backend.trusted_clock_ms().unwrap_or(judged_ms).max(judged_ms);
    let hiding = evidence.read.hiding(settings, key, date_ms);
    let is_written = write_expiry(object, evidence, hiding).await?;
    if is_written {
        log_expiry(object, Some(&marker), "S3.CREATE.DELETEMARKER");
    }
    Ok(is_written)
}

/// Logs and audits an expiry. `logged_as` is the operation's name in the bucket's server access log.
fn log_expiry(object: ObjectRef<'_>, version: Option<&VersionName>, logged_as: &str) {
    object.log_deletion();
    audit_job_on_key(
        object.backend,
        AuditedKey::deletion(object.bucket, object.key, version),
        "lifecycle",
        Some(logged_as),
    );
}

/// Queues the expiry event, ahead of the write. In the other order a crash would lose the event, because no later pass
/// would find the object again.
async fn announce_expiry(
    object: ObjectRef<'_>,
    name: EventName,
    read: Tick,
    version: &VersionName,
) -> BackendResult<()> {
    object.before_change(name).await?;
    object.after_write(name, Tick(read.0 + 1), version, None).await
}

async fn remove_expired(object: ObjectRef<'_>, evidence: Evidence<'_>, sibling: &Sibling) -> BackendResult<bool> {
    let read = evidence.read;
    let (version, has_versions) = (
        &sibling_name(read.record.version(), sibling),
        object.bucket.settings.versioning.has_versions(),
    );
    announce_expiry(object, EventName::EXPIRE, read.record.tick_max(), version).await?;
    let removal = read.removal(object.bucket.settings, object.unjudged().object_key());
    let is_written = write_expiry(object, evidence, removal).await?;
    if is_written {
        let version = has_versions.then_some(version);
        log_expiry(object.named(version), version, "S3.EXPIRE.OBJECT");
    }
    Ok(is_written)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use holdfast_core::types::bucket::Versioning;
    use holdfast_core::types::content::StoredBody;
    use holdfast_core::wire::request::PutValue;
    use holdfast_node::cluster::CreateBucket;

    use super::*;
    use crate::backend::BackendConfig;
    use crate::backend::records::WriteOptions;
    use crate::features;
    use crate::server::MemoryNode;

    #[tokio::test]
    async fn an_expiry_needs_evidence_that_is_recent_and_still_true() {
        const JUDGED_MS: u64 = 1_700_000_000_000;
        let backend = features::new_backend(MemoryNode::start("key", "secret"), &BackendConfig::default());
        let new = CreateBucket {
            versioning: Versioning::Enabled,
            ..CreateBucket::default()
        };
        let bucket = backend.client.create_bucket("box", new).await.unwrap().bucket;
        let object = ObjectRef::unchecked(&backend, &bucket, "k");
        let value = PutValue::Object {
            etag: "e".into(),
            headers: Vec::new(),
            body: StoredBody::Inline(Bytes::new()),
        };
        object.write(value, WriteOptions::default()).await.unwrap();
        let raw = object.write(PutValue::Expiry, WriteOptions::default()).await;
        assert!(raw.unwrap_err().to_string().contains("confirmed read"));

        let confirm = async || object.unjudged().read_confirmed(WantedBodies::None).await.unwrap();
        let outdated = confirm().await;
        object.set_tags(None).await.unwrap();
        let (current, now) = (confirm().await, Instant::now());
        for (read, began, expected) in [
            (&outdated, now, Some(false)),
            (&current, now - 2 * EVIDENCE_AGE_MAX, None),
            (&current, now, Some(true)),
        ] {
            let evidence = Evidence {
                read,
                began,
                depends_on_tags: true,
            };
            let hidden = hide_expired(object, evidence, read.record.rank().unwrap(), JUDGED_MS).await;
            let removed = remove_expired(object, evidence, read.record.shown().unwrap()).await;
            assert_eq!([hidden.ok(), removed.ok()], [expected; 2]);
            assert_eq!(object.get(WantedBodies::None).await.is_err(), expected == Some(true));
        }
        // This node has no trusted time. A marker once took its date from such a clock.
        assert_eq!(confirm().await.record.shown().unwrap().modified_ms(), JUDGED_MS);
    }
}
