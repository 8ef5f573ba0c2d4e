//! Judges all versions of all buckets, page by page, and marks the lost ones (rule U1). A repair and the last check of a
//! salvage both take this walk. It keeps no state, so a caller may fetch the pages one by one.
//!
//! **Weak**: a listing that fails leaves the rest of its bucket unchecked. The buckets are those that a majority lists, so
//! after that majority has skipped its refill, the walk misses the buckets that it has not copied yet.

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::content::BodyForm;
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::wire::request::ReadFault;

use super::check::{Check, Verdict};
use super::{CheckDepth, LostKey, LostObjects};
use crate::attributes::Attributes;
use crate::error::OperationError;
use crate::server::Operator;
use crate::storage::listing::{VersionPosition, VersionQuery, page_of_versions, parse_rank};

/// The versions checked per page: fewer than in a listing, because each may cost a survey of all members.
const PAGE_VERSIONS: u32 = 250;

/// A page ends once it has read this many bytes of objects, so that its request stays short.
const PAGE_BYTES: u64 = 1 << 30;

/// How many versions are judged at a time. Those with chunks count as [`CHUNKED_WEIGHT`], as they need many reads.
const VERSIONS_AT_ONCE: usize = 32;
const CHUNKED_WEIGHT: usize = 4;

/// Chooses how much of an object's chunks a walk reads, by its bucket and key.
pub(super) type DepthOf<'a> = &'a (dyn Fn(&Bucket, &str) -> CheckDepth + Sync);

/// Where a check for unreadable objects continues. The default is the beginning.
#[derive(Clone, Default, Debug)]
pub struct CheckPosition {
    bucket: String,
    after: VersionPosition,
}

impl CheckPosition {
    /// Parses what [`Self::text`] wrote. An empty text is the beginning.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        if text.is_empty() {
            return Some(Self::default());
        }
        let (bucket, rest) = text.split_once('/')?;
        let (rank, key) = rest.split_once('/')?;
        let below = if rank.is_empty() { None } else { Some(parse_rank(rank)?) };
        let (bucket, key) = (bucket.to_owned(), key.to_owned());
        Some(Self {
            bucket,
            after: VersionPosition { key, below },
        })
    }

    /// Encodes the position as `bucket/rank/key`. The key comes last, because only it can contain a slash.
    #[must_use]
    pub fn text(&self) -> String {
        let rank = self.after.version_marker().unwrap_or_default();
        format!("{}/{rank}/{}", self.bucket, self.after.key)
    }
}

#[derive(Default, Debug)]
pub struct CheckedPage {
    pub checked: u64,
    pub lost: Vec<LostKey>,
    /// Objects that cannot be read now, but whose data or key may be within reach later.
    pub unchecked: Vec<LostKey>,
    /// The bucket whose remaining objects cannot be listed.
    pub unlisted: Option<String>,
    pub next: Option<CheckPosition>,
    /// Why objects are unchecked or unlisted, or why the marks of lost ones could not be stored.
    pub(super) errors: Vec<OperationError>,
}

/// Whether clients store objects in the bucket. The names of the cluster's own begin with an underscore.
pub(super) fn is_of_clients(bucket: &Bucket) -> bool {
    !bucket.name.starts_with('_')
}

impl LostObjects {
    /// Checks a page of objects by reading all their data, because its caller may go on to erase other copies. The last
    /// page drops the marks of objects that are readable again.
    pub async fn check_page(&self, _: Operator, from: CheckPosition) -> CheckedPage {
        let confirmed = self.client.buckets().await;
        let is_confirmed = confirmed.is_ok();
        // Without a majority, this server's own list still names the buckets that cannot be checked.
        let buckets = confirmed.unwrap_or_else(|_| self.client.registry().buckets().cloned().collect());
        let mut page = self.walk_page(&buckets, from, &|_, _| CheckDepth::Whole).await;
        if page.next.is_none() {
            if !is_confirmed {
                page.unlisted.get_or_insert_with(|| "any further bucket".to_owned());
            }
            // Ignore a failure, because a background job also unmarks the objects that are no longer lost.
            let _ = self.review_marks().await;
        }
        page
    }

    /// Checks the page that begins at `from`. The buckets must be sorted by name.
    pub(super) async fn walk_page(
        &self,
        buckets: &[Arc<Bucket>],
        from: CheckPosition,
        depth: DepthOf<'_>,
    ) -> CheckedPage {
        let left = &buckets[buckets.partition_point(|bucket| bucket.name < from.bucket)..];
        let mut page = CheckedPage::default();
        let Some(at) = left.iter().position(|bucket| is_of_clients(bucket)) else {
            return page;
        };
        let bucket = &left[at];
        let after = Some(from.after).filter(|_| bucket.name == from.bucket);
        let within = match self
            .check_versions(bucket, after.unwrap_or_default(), depth, &mut page)
            .await
        {
            Ok(within) => within.map(|after| (bucket, after)),
            Err(fault) => {
                page.unlisted = Some(bucket.name.clone());
                page.errors.push(fault.into());
                None
            }
        };
        let following = left[at + 1..].iter().find(|bucket| is_of_clients(bucket));
        let next = within.or_else(|| Some((following?, VersionPosition::default())));
        page.next = next.map(|(bucket, after)| CheckPosition {
            bucket: bucket.name.clone(),
            after,
        });
        page
    }

    async fn check_versions(
        &self,
        bucket: &Bucket,
        after: VersionPosition,
        depth: DepthOf<'_>,
        page: &mut CheckedPage,
    ) -> Result<Option<VersionPosition>, ReadFault> {
        let query = VersionQuery {
            prefix: "",
            delimiter: "",
            after,
            count_max: PAGE_VERSIONS,
        };
        let listed = page_of_versions(&self.client, bucket, query).await?;
        let (mut next, mut versions, mut read_bytes, mut weight) = (listed.next.clone(), Vec::new(), 0, 1);
        for (key, record) in listed.records() {
            let (depth, below) = (depth(bucket, key), record.rank());
            page.checked += u64::from(record.visible().is_some());
            for sibling in record.siblings() {
                if matches!(sibling.content.body, BodyForm::Manifest { .. }) {
                    weight = CHUNKED_WEIGHT;
                    read_bytes += u64::from(depth == CheckDepth::Whole) * sibling.content.size;
                }
            }
            if record.siblings().iter().any(needs_more_than_record) {
                versions.push((LostKey::of(bucket, key, record.version()), record, depth));
            }
            if read_bytes >= PAGE_BYTES {
                let key = key.to_owned();
                next = Some(VersionPosition { key, below });
                break;
            }
        }
        let mut checks = stream::iter(versions)
            .map(|(object, record, depth)| self.check_listed(bucket, object, record, depth))
            .buffered(VERSIONS_AT_ONCE / weight);
        while let Some((object, verdict, marking_error)) = checks.next().await {
            match verdict {
                Verdict::Readable => {}
                Verdict::Lost(_) => page.lost.push(object),
                Verdict::Unchecked(doubt) => {
                    page.unchecked.push(object);
                    page.errors.push(doubt.into());
                }
            }
            page.errors.extend(marking_error);
        }
        Ok(next)
    }

    async fn check_listed(
        &self,
        bucket: &Bucket,
        object: LostKey,
        listed: Record,
        depth: CheckDepth,
    ) -> (LostKey, Verdict, Option<OperationError>) {
        let mut check = Check {
            depth,
            suspect: None,
            listed: Some(&listed),
        };
        // Only a shallow check of chunks can miss what a mark names.
        let has_chunks = |sibling: &Sibling| matches!(sibling.content.body, BodyForm::Manifest { .. });
        if depth != CheckDepth::Whole && listed.siblings().iter().any(has_chunks) {
            check.suspect = self.suspect_span(&object).await;
        }
        let verdict = self.judge(bucket, &object, check).await;
        // The caller learns of the loss even if the mark cannot be written.
        let marking_error = match verdict {
            Verdict::Lost(span) => self.mark(&object, span).await.err(),
            _ => None,
        };
        (object, verdict, marking_error)
    }
}

/// Whether reading the sibling needs a body or a key. Otherwise the listing has proved it readable.
fn needs_more_than_record(sibling: &Sibling) -> bool {
    sibling.content.body != BodyForm::Empty || Attributes::of(sibling).is_sealed()
}
