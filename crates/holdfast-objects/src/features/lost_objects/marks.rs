//! Marks of lost objects. They are stored in the cluster, so they survive restarts and removals.
//!
//! A mark is an empty object in the hidden bucket of side records. The number of marks is a setting in
//! the registry, which every member has in memory, so the status costs no request. A cluster without
//! marks has no such setting, and runs no job for them.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use holdfast_core::registry::Registry;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::{ChunkId, ObjectKey, PartId, VersionId};
use holdfast_core::wire::request::{Get, Put, PutValue, ReadFault, WantedBodies};
use holdfast_node::random::random_u128;
use tracing::error;

use super::{ChunkSpan, LostKey, LostObjects};
use crate::backend::Backend;
use crate::error::BackendResult;
use crate::names::request_id;
use crate::server::Operator;
use crate::storage::hidden_buckets::HiddenBucket;
use crate::storage::listing::{page_of_keys, visible_in};

const COUNT_SETTING: &str = "lost-objects";
pub const MARK_PREFIX: &str = "lost/";
/// A loss mark's key holds this many bytes of the object's key, so that marks sort like objects.
const SORTED_BYTES_MAX: usize = 800;
const MARKS_AT_ONCE: usize = 8;
/// The most recounts of the loss marks. One follows each change of the count, as other nodes may change marks too.
const RECOUNTS_MAX: usize = 3;

pub struct LossMark {
    pub object: LostKey,
    /// The range of a chunk that was found lost.
    span: Option<ChunkSpan>,
    etag: String,
}

/// The number of objects that are marked as lost, according to this node's registry.
pub fn lost_count(backend: &Backend) -> u64 {
    lost_count_in(&backend.client.registry())
}

pub(super) fn lost_count_in(registry: &Registry) -> u64 {
    let count = registry.setting(COUNT_SETTING).and_then(|count| count.parse().ok());
    count.unwrap_or(0)
}

impl LostKey {
    fn mark_key(&self, marks: &Bucket) -> ObjectKey {
        let Self { bucket, key, version } = self;
        // A lost null version is stored without an id suffix, under the same key as in older releases.
        let suffix = if version.is_null() {
            String::new()
        } else {
            format!(" {version}")
        };
        let sorted = &key[..key.floor_char_boundary(SORTED_BYTES_MAX)];
        ObjectKey {
            bucket: marks.settings.id,
            key: format!(
                "{MARK_PREFIX}{bucket}/{sorted} {}{suffix}",
                blake3::hash(key.as_bytes())
            ),
        }
    }
}

fn span_text(span: ChunkSpan) -> String {
    format!("{:x} {} {} {}", span.id.part.0, span.id.index, span.from, span.length)
}

fn parse_span(text: &str) -> Option<ChunkSpan> {
    let mut fields = text.split(' ');
    let part = PartId(u128::from_str_radix(fields.next()?, 16).ok()?);
    let mut number = || fields.next()?.parse().ok();
    Some(ChunkSpan {
        id: ChunkId { part, index: number()? },
        from: number()?,
        length: number()?,
    })
}

impl LostObjects {
    pub(super) async fn confirm_and_mark(&self, object: &LostKey, span: ChunkSpan) -> BackendResult<()> {
        let Some(span) = self.check_again(object, Some(span)).await? else {
            return Ok(());
        };
        self.mark(object, span).await?;
        // Store the number of lost objects only if none is stored yet. The review job then keeps it current.
        if self.client.confirmed_setting(COUNT_SETTING).await?.is_none() {
            self.recount().await?;
        }
        Ok(())
    }

    async fn check_again(&self, object: &LostKey, span: Option<ChunkSpan>) -> Result<Option<ChunkSpan>, ReadFault> {
        match self.client.bucket(&object.bucket).await? {
            Some(bucket) => self.find_loss(&bucket, object, span).await,
            None => Ok(None),
        }
    }

    /// The chunk range that an earlier check has marked as lost. The object may have been replaced since.
    pub(crate) async fn marked_span(&self, object: &LostKey) -> Result<Option<ChunkSpan>, ReadFault> {
        let Some(marks) = HiddenBucket::Side.find(&self.client).await? else {
            return Ok(None);
        };
        let get = Get {
            settings: marks.settings,
            key: object.mark_key(&marks),
            version: None,
            r: None,
            bodies: WantedBodies::None,
        };
        let got = self.client.get(get).await?;
        let span = got.record.visible().and_then(|mark| mark.content.header("span"));
        Ok(span.and_then(parse_span))
    }

    /// The chunk range of an object that is marked as lost. Costs no request in a cluster without lost objects.
    pub(super) async fn suspect_span(&self, object: &LostKey) -> Option<ChunkSpan> {
        self.client.setting(COUNT_SETTING).await.ok()??;
        self.marked_span(object).await.ok()?
    }

    /// Whether any version of a key may be marked as lost. Costs no request in a cluster without marks.
    pub(super) async fn may_be_marked(&self, bucket: &Bucket, key: &str) -> bool {
        let marks = HiddenBucket::Side.cached(&self.client);
        let Some(marks) = marks.filter(|_| lost_count_in(&self.client.registry()) > 0) else {
            return false;
        };
        let object = LostKey::of(bucket, key, VersionId::NULL);
        if !bucket.settings.versioning.has_versions() {
            return self.marked_span(&object).await != Ok(None);
        }
        // List by prefix, because the loss marks of all versions begin with the key of the null version's mark.
        let page = page_of_keys(&self.client, &marks, &object.mark_key(&marks).key, "").await;
        page.is_ok_and(|page| visible_in(&page).next().is_some())
    }

    pub(super) async fn mark(&self, object: &LostKey, span: ChunkSpan) -> BackendResult<()> {
        // The placeholders for a lost key and a lost body have the same part.
        let is_same = |known: ChunkSpan| known.id.part == span.id.part && (span.id.part != PartId(0) || known == span);
        if self.marked_span(object).await?.is_some_and(is_same) {
            return Ok(());
        }
        let LostKey { bucket, key, version } = object;
        error!(
            bucket,
            key,
            version = (!version.is_null()).then(|| version.to_string()),
            "the data of an object are lost: no node has an intact copy. Save it from an old disk with `holdfast salvage DIR`, or restore it from a backup"
        );
        let marks = match HiddenBucket::Side.find(&self.client).await? {
            Some(marks) => marks,
            None => HiddenBucket::Side.create(&self.client).await?,
        };
        let headers = [
            ("bucket", bucket.clone()),
            ("key", key.clone()),
            ("span", span_text(span)),
            ("version", version.to_string()),
        ];
        let value = PutValue::Object {
            etag: format!("{:032x}", random_u128()),
            headers: headers.map(|(name, value)| (name.to_owned(), value)).into(),
            body: StoredBody::Inline(Bytes::new()),
        };
        self.write_mark(&marks, object, value, None).await
    }

    async fn write_mark(
        &self,
        marks: &Bucket,
        object: &LostKey,
        value: PutValue,
        condition: Option<WriteCondition>,
    ) -> BackendResult<()> {
        let put = Put {
            settings: marks.settings,
            key: object.mark_key(marks),
            context: None,
            value,
            w: None,
            wait_all: false,
            condition: condition.map(Box::new),
        };
        self.client.put(request_id::random(), put).await?;
        Ok(())
    }

    /// Lists a page of lost objects, after dropping those that are readable again or gone. An operator may delete the
    /// listed objects, so the page must not contain one that was just restored.
    pub async fn current_marks(&self, _: Operator, after: &str) -> Result<(Vec<LossMark>, Option<String>), ReadFault> {
        self.drop_outdated(&self.marks_after(after).await?.0).await;
        self.marks_after(after).await
    }

    /// A page of the objects that are marked as lost, and the position after which the next page begins.
    pub(super) async fn marks_after(&self, after: &str) -> Result<(Vec<LossMark>, Option<String>), ReadFault> {
        let Some(marks) = HiddenBucket::Side.find(&self.client).await? else {
            return Ok((Vec::new(), None));
        };
        let page = page_of_keys(&self.client, &marks, MARK_PREFIX, after).await?;
        let found = visible_in(&page).filter_map(|mark| {
            let header = |wanted: &str| {
                let mut headers = mark.content.headers();
                headers.find_map(|(name, value)| (name == wanted).then(|| value.to_owned()))
            };
            Some(LossMark {
                object: LostKey {
                    bucket: header("bucket")?,
                    key: header("key")?,
                    version: header("version").map_or(Some(VersionId::NULL), |id| VersionId::parse(&id))?,
                },
                span: parse_span(&header("span")?),
                etag: mark.content.etag.to_owned(),
            })
        });
        Ok((found.collect(), page.next.clone()))
    }

    /// Drops the loss marks of objects that are readable again or gone. A mark stays if its check fails.
    pub(super) async fn drop_outdated(&self, marks: &[LossMark]) {
        for some in marks.chunks(MARKS_AT_ONCE) {
            let mut drops = Vec::new();
            for mark in some {
                drops.push(self.drop_if_outdated(mark));
            }
            join_all(drops).await;
        }
    }

    async fn drop_if_outdated(&self, mark: &LossMark) -> BackendResult<()> {
        if self.check_again(&mark.object, mark.span).await?.is_none()
            && let Some(marks) = HiddenBucket::Side.find(&self.client).await?
        {
            // Unmark the lost object only if its mark is unchanged: another node may have marked a later sibling.
            let condition = Some(WriteCondition::matching(mark.etag.clone()));
            self.write_mark(&marks, &mark.object, PutValue::Deletion, condition)
                .await?;
        }
        Ok(())
    }

    /// Unmarks all lost objects that are readable again or gone, and returns how many stay lost.
    pub(super) async fn review_marks(&self) -> BackendResult<u64> {
        let mut next = Some(String::new());
        while let Some(after) = next {
            let (marks, more) = self.marks_after(&after).await?;
            self.drop_outdated(&marks).await;
            next = more;
        }
        self.recount().await
    }

    /// Counts the loss marks, and stores the number in the registry.
    pub(crate) async fn recount(&self) -> BackendResult<u64> {
        let mut count = 0;
        for _ in 0..RECOUNTS_MAX {
            count = 0;
            let mut next = Some(String::new());
            while let Some(after) = next {
                let page = self.marks_after(&after).await?;
                (count, next) = (count + page.0.len() as u64, page.1);
            }
            let value: Option<Arc<str>> = (count > 0).then(|| count.to_string().into());
            if self.client.confirmed_setting(COUNT_SETTING).await? == value {
                break;
            }
            self.client.change_setting(COUNT_SETTING, |_| value.clone()).await?;
        }
        Ok(count)
    }
}
