//! What will expire in a bucket, and when: by its lifecycle rules, or by rules that are not set yet.

use std::collections::{BTreeMap, BinaryHeap};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::{Path, State};
use holdfast_client::types::buckets::{ExpirationQuery, Expirations, ExpiringDay, ExpiringObject};
use holdfast_client::types::status::Success;
use holdfast_core::types::lock::{LOCK_HEADER, Lock};
use holdfast_node::clock::unix_ms;
use holdfast_objects::access::{self, OpenBucket, WantedAction};
use holdfast_objects::backend::Backend;
use holdfast_objects::error::{BackendResult, OperationError};
use holdfast_objects::features::expiry::{Successor, aging, earliest_expiration, lists_tags};
use holdfast_objects::operations::{ObjectRef, stored_versions};
use holdfast_objects::storage::listing::{ListedVersion, VersionPosition, VersionQuery};
use holdfast_s3::configuration::lifecycle::{LIFECYCLE, LifecycleRules};
use holdfast_s3::limits::PAGE_ENTRIES_MAX;

use super::InBucket;
use super::configuration::document_of;
use crate::http::document;
use crate::json::{SortedJson, time};
use crate::problem::ApiResult;
use crate::rest::problem_responses::{BadRequest, NoSuchBucket, ReadFaults};
use crate::rest::{App, By};

const ANSWER_AFTER: Duration = Duration::from_secs(1);
const SOONEST_MAX: usize = 20;

#[derive(Default)]
struct Forecast {
    /// The objects and bytes that expire on each day. The key is the day in Unix milliseconds.
    days: BTreeMap<u64, (u64, u64)>,
    soonest: BinaryHeap<ExpiringObject>,
    examined: u64,
    today_ms: u64,
}

impl Forecast {
    /// Adds the objects after `from` to the forecast. If time runs out, returns the key from which to continue.
    async fn add(
        &mut self,
        backend: &Backend,
        bucket: &OpenBucket,
        rules: &LifecycleRules,
        from: &str,
    ) -> BackendResult<Option<String>> {
        let begun = Instant::now();
        for prefix in rules.prefixes(bucket.settings.versioning.has_versions()) {
            let mut next = Some(VersionPosition {
                key: from.to_owned(),
                below: None,
            });
            let (mut key, mut successor) = (String::new(), None);
            while let Some(after) = next {
                let query = VersionQuery {
                    prefix,
                    delimiter: "",
                    after,
                    count_max: PAGE_ENTRIES_MAX,
                };
                let page = stored_versions(backend, bucket, query).await?;
                for listed in page.versions().collect::<Vec<_>>() {
                    if listed.key != key {
                        // A response never ends inside a key, because a version's expiry depends on the newer versions.
                        if !key.is_empty() && begun.elapsed() >= ANSWER_AFTER {
                            return Ok(Some(key));
                        }
                        (key, successor) = (listed.key.to_owned(), None);
                        self.examined += 1;
                    }
                    if !listed.is_marker {
                        self.add_version(backend, bucket, rules, (&listed, successor)).await?;
                    }
                    successor = Some(Successor::new(listed.rank, listed.modified_ms, successor));
                }
                next = page.next;
            }
        }
        Ok(None)
    }

    async fn add_version(
        &mut self,
        backend: &Backend,
        bucket: &OpenBucket,
        rules: &LifecycleRules,
        (listed, successor): (&ListedVersion<'_>, Option<Successor>),
    ) -> BackendResult<()> {
        let (noncurrent, size) = (successor.map(|_| listed.version), listed.content.size);
        let mut expiration = earliest_expiration(backend, bucket, rules, listed, successor);
        if expiration.is_some_and(|earliest| earliest.depends_on_tags) && !lists_tags(bucket) {
            expiration = match ObjectRef::new(backend, bucket, listed.key).at(noncurrent).tags().await {
                Err(
                    OperationError::NoSuchKey(_)
                    | OperationError::NoSuchVersion { .. }
                    | OperationError::DeleteMarker { .. },
                ) => None,
                tags => rules.of_object(aging(listed, successor, Some(&tags?.1)), backend.lifecycle_day_ms),
            };
        }
        let Some(expiration) = expiration else { return Ok(()) };
        // A lock delays only the removal of a noncurrent version. The current version expires on time even if it is
        // locked, because its expiry only adds a delete marker.
        let header = listed.content.headers().find(|(name, _)| *name == LOCK_HEADER);
        let lock = Lock::decode(noncurrent.and(header).map(|(_, value)| value));
        if lock.legal_hold == Some(true) {
            return Ok(());
        }
        let until_ms = lock.retention.map_or(0, |retention| retention.until_ms);
        let at_ms = expiration
            .at_ms
            .max(until_ms.next_multiple_of(backend.lifecycle_day_ms));
        let (objects, bytes) = self.days.entry(at_ms.max(self.today_ms)).or_default();
        (*objects, *bytes) = (*objects + 1, *bytes + size);
        self.soonest.push(ExpiringObject {
            at: time(at_ms),
            key: listed.key.to_owned(),
            size,
            rule: expiration.rule.to_owned(),
            version_id: noncurrent.map(|_| listed.version_name().to_string()),
        });
        if self.soonest.len() > SOONEST_MAX {
            self.soonest.pop();
        }
        Ok(())
    }
}

/// Preview what will expire
///
/// Changes nothing. It looks at keys for about a second; ask again with `after`, and add the answers up.
/// Old versions count as objects, and delete markers do not count.
#[utoipa::path(
    post, path = "/v1/buckets/{bucket}/expirations", operation_id = "preview_expirations", tag = "buckets",
    params(InBucket), request_body(content = Option<ExpirationQuery>),
    responses((status = 200, description = "What expires", body = Expirations), BadRequest, NoSuchBucket, ReadFaults)
)]
pub(crate) async fn preview(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    body: Body,
) -> ApiResult<SortedJson<Expirations>> {
    let (backend, query) = (&app.backend, document::<ExpirationQuery>(body).await?);
    // A caller could discover the tags of objects by previewing its own rules, so that needs the right to
    // set rules.
    let action = if query.configuration.is_some() {
        LIFECYCLE.put_action
    } else {
        LIFECYCLE.get_action
    };
    access::open_bucket(backend, &caller, &bucket, WantedAction::list("", "", 1_000)).await?;
    let bucket = access::open_bucket(backend, &caller, &bucket, WantedAction::on_bucket(action)).await?;
    let rules = match query.configuration {
        Some(given) => Some(backend.parsed(document_of(LIFECYCLE, given)?.into())?),
        None => backend.rules_of::<LifecycleRules>(&bucket).await?,
    };
    let today_ms = unix_ms() / backend.lifecycle_day_ms * backend.lifecycle_day_ms;
    let mut forecast = Forecast {
        today_ms,
        ..Forecast::default()
    };
    let next = match rules {
        Some(rules) => {
            forecast
                .add(backend, &bucket, &rules, &query.after.unwrap_or_default())
                .await?
        }
        None => None,
    };
    let days = forecast.days.into_iter().map(|(at_ms, (objects, bytes))| ExpiringDay {
        at: time(at_ms),
        due: at_ms == today_ms,
        objects,
        bytes,
    });
    Ok(SortedJson(Expirations {
        status: Success::Success,
        days: days.collect(),
        soonest: forecast.soonest.into_sorted_vec(),
        examined: forecast.examined,
        next,
    }))
}
