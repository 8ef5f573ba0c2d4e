//! Checks a page of the cluster's objects for a caller that wants the names of all that cannot be read (rule R6).
//!
//! Unlike an audit, the check also names objects that wait for a member that is down, and is stateless.

use futures_util::{StreamExt, stream};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::wire::request::ReadFault;

use super::audit::OBJECTS_AT_ONCE;
use super::{CheckDepth, LostKey, LostObjects};
use crate::server::Operator;
use crate::storage::listing::{VersionPosition, VersionQuery, page_of_versions, parse_rank};

/// The versions checked per page: fewer than in a listing, because each may cost a survey of all members.
const PAGE_VERSIONS: u32 = 250;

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
    /// Objects that cannot be read now, but that a member that has not answered may have.
    pub unavailable: Vec<LostKey>,
    /// The bucket whose remaining objects cannot be listed.
    pub unlisted: Option<String>,
    pub next: Option<CheckPosition>,
}

impl LostObjects {
    /// Checks a page of objects, and marks the lost ones. The last page drops the marks of objects readable again.
    pub async fn check_page(&self, _: Operator, from: CheckPosition) -> CheckedPage {
        let registry = self.client.registry();
        // Skips the cluster's own buckets, which have no chunks.
        let is_left = |bucket: &Bucket| !bucket.name.starts_with('_') && bucket.name >= from.bucket;
        let mut buckets =
            Vec::from_iter(registry.buckets().filter(|bucket| is_left(bucket)).take(2).cloned()).into_iter();
        let mut page = CheckedPage::default();
        if let Some(bucket) = buckets.next() {
            let after = Some(from.after)
                .filter(|_| bucket.name == from.bucket)
                .unwrap_or_default();
            let listed = self.check_versions(&bucket, after, &mut page).await;
            page.unlisted = listed.is_err().then(|| bucket.name.clone());
            let within = listed.ok().flatten().map(|after| (bucket, after));
            let next = within.or_else(|| Some((buckets.next()?, VersionPosition::default())));
            page.next = next.map(|(bucket, after)| CheckPosition {
                bucket: bucket.name.clone(),
                after,
            });
        }
        if page.next.is_none() {
            // Ignore a failure, because a background job also unmarks the objects that are no longer lost.
            let _ = self.review_marks().await;
        }
        page
    }

    async fn check_versions(
        &self,
        bucket: &Bucket,
        after: VersionPosition,
        page: &mut CheckedPage,
    ) -> Result<Option<VersionPosition>, ReadFault> {
        let query = VersionQuery {
            prefix: "",
            delimiter: "",
            after,
            count_max: PAGE_VERSIONS,
        };
        let listed = page_of_versions(&self.client, bucket, query).await?;
        page.checked = listed.versions().filter(|version| !version.is_marker).count() as u64;
        let objects = stream::iter(self.versions_to_check(bucket, &listed).await);
        let mut checks = objects
            .map(|object| self.check_object(bucket, object))
            .buffered(OBJECTS_AT_ONCE);
        while let Some((object, is_lost)) = checks.next().await {
            match is_lost {
                Ok(true) => page.lost.push(object),
                Ok(false) => {}
                Err(_) => page.unavailable.push(object),
            }
        }
        Ok(listed.next)
    }

    async fn check_object(&self, bucket: &Bucket, object: LostKey) -> (LostKey, Result<bool, ReadFault>) {
        let suspect = self.suspect_span(&object).await;
        let loss = self.find_loss(bucket, &object, suspect, CheckDepth::Index).await;
        if let Ok(Some(span)) = loss {
            // The caller learns of the loss even if the mark cannot be written.
            let _ = self.mark(&object, span).await;
        }
        (object, loss.map(|span| span.is_some()))
    }
}
