//! Lets a backup save what is left after more failures than whole reads survive (rule M11).
//!
//! A *salvage read* takes every copy and hint that a running member has, also from a disk that abstains. Its result may
//! be outdated, and may contain what was deleted.
//!
//! **Invariant**: a salvaged page always names a gap. Replication and jobs never salvage.

use std::sync::Arc;

use futures_core::stream::BoxStream;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::wire::request::ReadFault;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::portable::{VersionAddress, VersionFrame};

use super::describe::erased_stamps;
use super::export::{self, ExportedPage, PageGap, describe_with, parse_position, position_text};
use super::export_bodies::stream_bodies;
use crate::access::OpenBucket;
use crate::backend::Backend;
use crate::backend::records::side_records::SideIndex;
use crate::error::{BackendResult, OperationError};
use crate::storage::listing::{VersionQuery, salvaged_page_of_versions};

/// Exports a page of a bucket or key, by a salvage read if a whole read fails or leaves out a running member.
pub async fn page(
    backend: &Backend,
    bucket: &OpenBucket,
    key: Option<&str>,
    after: &str,
) -> BackendResult<ExportedPage> {
    let whole = match key {
        Some(key) => export::page_of_key(backend, bucket, key, after).await,
        None => export::page(backend, bucket, "", after).await,
    };
    let view = backend.server.view();
    let is_abstaining = |member| view.trust_of(member).is_some_and(|trust| trust != Trust::Sound);
    let silent = Vec::from_iter(view.members.iter().filter(|member| !member.up || is_abstaining(member)));
    let may_find_more = match &whole {
        // All running disks have already answered this read (rule T5), so a salvage read would find nothing more.
        Ok(page) if page.gaps == [PageGap::RestartedHalf] => false,
        Ok(page) => !page.gaps.is_empty() && silent.iter().any(|member| member.up),
        Err(error) => matches!(error, OperationError::Read(ReadFault::Unavailable { .. })),
    };
    // If any members are down, the gap names only them, because they are the reason why the running ones abstain.
    let is_any_down = silent.iter().any(|member| !member.up);
    let named = silent.iter().filter(|member| !is_any_down || !member.up);
    let gap = PageGap::of_silent(backend, &Vec::from_iter(named.map(|member| member.id)));
    match gap.filter(|_| may_find_more) {
        Some(gap) => Box::pin(salvaged_page(backend, bucket, key, after, gap))
            .await
            .or(whole),
        None => whole,
    }
}

async fn salvaged_page(
    backend: &Backend,
    bucket: &Bucket,
    key: Option<&str>,
    after: &str,
    gap: PageGap,
) -> BackendResult<ExportedPage> {
    let query = VersionQuery {
        prefix: key.unwrap_or_default(),
        delimiter: "",
        after: parse_position(after)?,
        count_max: PAGE_ENTRIES_MAX,
    };
    let mut page = salvaged_page_of_versions(&backend.client, bucket, query).await?;
    if let Some(key) = key {
        page = page.of_key(key);
    }
    let records = Vec::from_iter(page.records().map(|(key, record)| (key.to_owned(), record)));
    Ok(ExportedPage {
        erased: erased_stamps(backend, &records).await,
        versions: describe_with(backend, bucket, records, &SideIndex::Salvaged).await?,
        next: page.next.as_ref().map(position_text),
        gaps: vec![gap],
    })
}

/// Like [`export::bodies`], but reads a version from any surviving copy if no quorum answers. The backup needs no
/// warning for that, because the body of a version never changes.
pub fn bodies(
    backend: Arc<Backend>,
    bucket: OpenBucket,
    wanted: Vec<VersionAddress>,
) -> BoxStream<'static, VersionFrame> {
    stream_bodies(backend, bucket.into_row(), wanted, true)
}
