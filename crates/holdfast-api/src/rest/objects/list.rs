//! Lists the objects of a bucket in pages.

use axum::extract::{Path, State};
use holdfast_client::types::objects::{ListedObjectJson, ObjectPage};
use holdfast_client::types::status::Success;
use holdfast_core::wire::request::{List, Listed, PageEntry};
use holdfast_node::clock::shown_date_ms;
use holdfast_objects::access::{self, OpenBucket, WantedAction};
use holdfast_objects::backend::Backend;
use holdfast_objects::names::versions::record_name;
use holdfast_objects::operations;
use holdfast_objects::operations::history::VersionHistory;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::version_query::time_of;
use crate::json::{SortedJson, clock, dot_text, time};
use crate::problem::{ApiResult, Problem};
use crate::rest::buckets::InBucket;
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchBucket, ReadFaults};
use crate::rest::query::Query;
use crate::rest::{App, By};
use crate::validation::object::{key_range, page_entries};

/// Options of a listing.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ListOptions {
    /// Only keys with this prefix
    #[serde(default)]
    pub(super) prefix: String,
    /// Groups keys by what precedes this delimiter
    #[serde(default)]
    pub(super) delimiter: String,
    /// Only keys after this one, as in `next` of the previous page
    #[serde(default)]
    pub(super) after: String,
    /// Most keys and groups to return. Default and maximum: 1,000
    #[param(format = Int64, maximum = 4294967295u32)]
    limit: Option<u32>,
}

impl ListOptions {
    pub(super) fn count_max(&self) -> u32 {
        page_entries(self.limit)
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct KeyQuery {
    /// List only this key. Not allowed with `prefix` or `delimiter`. A listing of objects accepts it only with `at`
    #[param(min_length = 1, max_length = 1024)]
    pub(super) key: Option<String>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct AtQuery {
    /// List a versioned bucket as it was at this time. Such a page may be empty and have a `next`
    #[param(format = DateTime)]
    at: Option<String>,
}

/// A page of keys
#[derive(Serialize, ToSchema)]
#[schema(as = Page)]
pub(crate) struct PageAnswer {
    // Wraps the client's released type, because a new field in it would break programs that construct it.
    #[serde(flatten)]
    #[schema(inline)]
    page: ObjectPage,
    /// With `at`, on the first page: why the bucket may lack objects of that time
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// List objects
///
/// Returns a page of objects, sorted by key. Continue with `after` = `next`.
#[utoipa::path(
    get, path = "/v1/buckets/{bucket}/objects", operation_id = "list_objects", tag = "objects",
    params(InBucket, ListOptions, AtQuery, KeyQuery),
    responses(
        (status = 200, description = "A page of objects", body = PageAnswer),
        BadRequest, NoSuchBucket, AnyConflict, ReadFaults,
    )
)]
pub(crate) async fn list(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    Query(options): Query<ListOptions>,
    Query(AtQuery { at }): Query<AtQuery>,
    Query(KeyQuery { key }): Query<KeyQuery>,
) -> ApiResult<SortedJson<PageAnswer>> {
    if let Some(at) = at {
        let keys = key_range(key.as_deref(), &options.prefix, &options.delimiter)?;
        let history = VersionHistory::open(&app.backend, &caller, &bucket, keys, options.count_max()).await?;
        return page_at(&history, time_of("at", &at)?.last_unix_ms(), &options).await;
    }
    if key.is_some() {
        return Err(Problem::bad_request(
            "a listing takes `key` only with `at`",
            "use `prefix`",
        ));
    }
    let wanted = WantedAction::list(&options.prefix, &options.delimiter, options.count_max().into());
    let bucket = access::open_bucket(&app.backend, &caller, &bucket, wanted).await?;
    page_of(&app.backend, &bucket, options).await
}

async fn page_at(history: &VersionHistory<'_>, at_ms: u64, options: &ListOptions) -> ApiResult<SortedJson<PageAnswer>> {
    let page = history.page_at(at_ms, &options.after, options.count_max()).await?;
    let objects = page.keys.into_iter().filter_map(|key| key.then);
    let objects = objects.map(|entry| ListedObjectJson {
        key: entry.key,
        version_id: Some(entry.version.to_string()),
        size: entry.size,
        etag: entry.etag,
        modified: time(entry.modified_ms),
        dot: dot_text(entry.dot),
        siblings: 1,
        clock: Vec::new(),
    });
    Ok(SortedJson(PageAnswer {
        page: ObjectPage {
            status: Success::Success,
            bucket: history.bucket.name.clone(),
            objects: objects.collect(),
            prefixes: page.prefixes,
            next: page.next,
        },
        warnings: page.warnings,
    }))
}

pub(crate) async fn page_of(
    backend: &Backend,
    bucket: &OpenBucket,
    options: ListOptions,
) -> ApiResult<SortedJson<PageAnswer>> {
    let page = List {
        settings: bucket.settings,
        count_max: options.count_max(),
        prefix: options.prefix,
        delimiter: options.delimiter,
        after: options.after,
        what: Listed::Objects,
        scope: Default::default(),
    };
    let page = operations::list(backend, bucket, page).await?;
    let has_versions = bucket.settings.versioning.has_versions();
    let (mut objects, mut prefixes) = (Vec::new(), Vec::new());
    for entry in page.entries {
        match entry {
            PageEntry::CommonPrefix(prefix) => prefixes.push(prefix),
            PageEntry::Object { key, record } => {
                let record = record.decode();
                let Some(sibling) = record.visible() else { continue };
                objects.push(ListedObjectJson {
                    key,
                    version_id: record_name(&record)
                        .filter(|_| has_versions)
                        .map(|name| name.to_string()),
                    size: sibling.content.size,
                    etag: sibling.content.etag.clone(),
                    modified: time(shown_date_ms(sibling.modified_ms())),
                    dot: dot_text(sibling.dot),
                    siblings: record.sibling_count(),
                    clock: clock(record.context()),
                });
            }
        }
    }
    Ok(SortedJson(PageAnswer {
        page: ObjectPage {
            status: Success::Success,
            bucket: bucket.name.clone(),
            objects,
            prefixes,
            next: page.next,
        },
        warnings: Vec::new(),
    }))
}
