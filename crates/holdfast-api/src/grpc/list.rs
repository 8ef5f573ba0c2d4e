//! Lists keys as a stream of pages. Only one page is in memory at a time, whatever the length of
//! the listing.

use std::sync::Arc;

use futures_core::stream::BoxStream;
use futures_util::{StreamExt, stream};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::dot_text::dot_text;
use holdfast_core::wire::request::{List, Listed, PageEntry};
use holdfast_node::clock::shown_date_ms;
use holdfast_node::cluster::PoolShare;
use holdfast_objects::access::{self, Caller, OpenBucket, WantedAction};
use holdfast_objects::backend::Backend;
use holdfast_objects::names::versions::record_name;
use holdfast_objects::operations;
use holdfast_objects::operations::history::{KeyRange, VersionHistory};
use holdfast_proto::v1;
use tonic::Status;

use super::messages;
use crate::problem::{ApiResult, Problem};

/// Most entries in one message. With keys of full length a message stays well below the 4 MiB that
/// clients accept.
const PAGE_ENTRIES_MAX: u32 = 500;
/// The approximate size of a listing's entry without its key.
const ENTRY_OVERHEAD_BYTES: usize = 200;

/// The state of a streamed listing between two pages.
struct ListPager {
    backend: Arc<Backend>,
    bucket: OpenBucket,
    settings: BucketSettings,
    request: v1::ListObjectsRequest,
    /// Set for a point-in-time listing: the time, and the client, who is authorized again for each page.
    past: Option<(u64, Caller)>,
    /// How many more entries the client wants.
    left: u64,
}

pub(super) async fn list(
    backend: Arc<Backend>,
    caller: &Caller,
    request: v1::ListObjectsRequest,
) -> ApiResult<BoxStream<'static, Result<v1::ListObjectsResponse, Status>>> {
    let left = if request.limit == 0 { u64::MAX } else { request.limit };
    let at_ms = request.at.map(|at| messages::unix_ms_of("at", Some(at))).transpose()?;
    let wanted = match at_ms {
        None => WantedAction::list(&request.prefix, &request.delimiter, left),
        Some(_) => WantedAction::list_versions(&request.prefix, &request.delimiter, left),
    };
    let bucket = access::open_bucket(&backend, caller, &request.bucket, wanted).await?;
    let walk = ListPager {
        settings: backend.settings_for_listing(&bucket),
        backend,
        bucket,
        request,
        past: at_ms.map(|at_ms| (at_ms, caller.clone())),
        left,
    };
    let tenant = caller.tenant();
    // The stream's state keeps a page's memory reserved until the next page is requested.
    let pages = stream::try_unfold(
        (Some(walk), None),
        move |(walk, memory): (Option<ListPager>, Option<PoolShare>)| {
            drop(memory);
            async move {
                let Some(walk) = walk else { return Ok(None) };
                let backend = Arc::clone(&walk.backend);
                let charged = async {
                    let (page, rest) = walk.page().await?;
                    let names = page.objects.iter().map(|object| &object.key).chain(&page.prefixes);
                    let bytes = names.map(|name| name.len() + ENTRY_OVERHEAD_BYTES).sum();
                    let memory = backend.fairness.reserve_answer(tenant, bytes).await;
                    let memory = memory.map_err(Problem::from)?;
                    Ok::<_, Status>(Some((page, (rest, memory))))
                };
                backend.fairness.costly.run(tenant, charged).await
            }
        },
    );
    Ok(pages.boxed())
}

impl ListPager {
    /// Returns the listing's next page, and the state to continue from if there is more.
    async fn page(mut self) -> ApiResult<(v1::ListObjectsResponse, Option<Self>)> {
        let count_max = u32::try_from(self.left)
            .unwrap_or(PAGE_ENTRIES_MAX)
            .min(PAGE_ENTRIES_MAX);
        let response = match &self.past {
            None => self.page_now(count_max).await?,
            Some((at_ms, caller)) => self.page_at(*at_ms, caller, count_max).await?,
        };
        let entries = response.objects.len() + response.prefixes.len();
        self.left = self.left.saturating_sub(entries as u64);
        let rest = match &response.next {
            Some(next) if self.left > 0 => {
                self.request.after.clone_from(next);
                Some(self)
            }
            _ => None,
        };
        Ok((response, rest))
    }

    async fn page_now(&self, count_max: u32) -> ApiResult<v1::ListObjectsResponse> {
        let page = List {
            settings: self.settings,
            prefix: self.request.prefix.clone(),
            delimiter: self.request.delimiter.clone(),
            after: self.request.after.clone(),
            what: Listed::Objects,
            count_max,
            scope: Default::default(),
        };
        let page = operations::list(&self.backend, &self.bucket, page).await?;
        let has_versions = self.bucket.settings.versioning.has_versions();
        let mut response = v1::ListObjectsResponse {
            next: page.next,
            by_stand_ins: page.by_stand_ins,
            ..v1::ListObjectsResponse::default()
        };
        for entry in page.entries {
            match entry {
                PageEntry::CommonPrefix(prefix) => response.prefixes.push(prefix),
                PageEntry::Object { key, record } => {
                    let record = record.decode();
                    let Some(sibling) = record.visible() else { continue };
                    response.objects.push(v1::ListedObject {
                        key,
                        version_id: record_name(&record)
                            .filter(|_| has_versions)
                            .map(|name| name.to_string()),
                        size: sibling.content.size,
                        etag: sibling.content.etag.clone(),
                        modified: Some(messages::time(shown_date_ms(sibling.modified_ms()))),
                        dot: dot_text(sibling.dot),
                        siblings: messages::count(record.sibling_count()),
                        clock: Some(messages::clock(record.context())),
                    });
                }
            }
        }
        Ok(response)
    }

    async fn page_at(&self, at_ms: u64, caller: &Caller, count_max: u32) -> ApiResult<v1::ListObjectsResponse> {
        let keys = KeyRange::Prefix {
            prefix: &self.request.prefix,
            delimiter: &self.request.delimiter,
        };
        let history = VersionHistory::open(&self.backend, caller, &self.bucket.name, keys, count_max).await?;
        let page = history.page_at(at_ms, &self.request.after, count_max).await?;
        let objects = page.keys.into_iter().filter_map(|key| key.then);
        let objects = objects.map(|entry| v1::ListedObject {
            key: entry.key,
            version_id: Some(entry.version.to_string()),
            size: entry.size,
            etag: entry.etag,
            modified: Some(messages::time(entry.modified_ms)),
            dot: dot_text(entry.dot),
            siblings: 1,
            clock: None,
        });
        Ok(v1::ListObjectsResponse {
            objects: objects.collect(),
            prefixes: page.prefixes,
            next: page.next,
            by_stand_ins: page.by_stand_ins,
            warnings: page.warnings,
        })
    }
}
