//! Searches the audit log of the whole cluster, newest first.
//!
//! Batches are listed by their newest record, and those of different servers overlap. So once a batch is reached, all
//! records after its newest one are known, and a page can end there.
//!
//! **Invariants.** One call does a bounded amount of work. The pages of a search have each matching record once. The owner
//! of a bucket gets only records with that bucket's id.
//!
//! **Weak**: there is no index, so the time grows with the number of batches in the searched period.

use std::ops::Range;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::wire::request::ListOutcome;
use holdfast_s3::configuration::logging::LOGGING;
use holdfast_s3::encoding::time::iso_date_us;

use super::batch::{BatchName, HAS_DROPS, LOG_PREFIX, NAMES_HEADER, SPAN_US_MAX};
use super::name_filter::{NameFilter, SearchTerm, TermHash};
use super::recording::bucket_id_text;
use super::setting::AuditSetting;
use crate::access::audit_record::AuditRecord;
use crate::access::rights::Ruling;
use crate::access::{self, Caller, WantedAction};
use crate::backend::Backend;
use crate::error::{BackendResult, OperationError, RequestResult};
use crate::storage::hidden_buckets::HiddenBucket;
use crate::storage::listing::{page_of_keys, visible_in};

/// The budget of one search call. A listed batch costs 1; reading it costs [`READ_COST`] plus 1 per KiB of lines.
const COST_MAX: usize = 30_000;
const READ_COST: usize = 20;
const READS_AT_ONCE: usize = 8;

/// A search of the audit log. A record must match all conditions.
#[derive(Default, Debug)]
pub struct AuditQuery {
    pub bucket: Option<String>,
    pub key: Option<String>,
    pub prefix: Option<String>,
    /// The client to search for: an access key, user, role, session or address.
    pub who: Option<String>,
    /// The operation to search for, compared case-insensitively.
    pub operation: Option<String>,
    pub is_refused: bool,
    pub since_us: u64,
    /// The exclusive end of the searched period, in Unix microseconds.
    pub until_us: Option<u64>,
    /// The records per page. A page has a few more if several servers wrote a record in the same microsecond.
    pub count_max: usize,
}

#[derive(Default)]
pub struct AuditPage {
    pub is_enabled: bool,
    pub records: Vec<AuditRecord>,
    /// The `until` parameter for the next page, or `None` if the search is complete.
    pub next: Option<String>,
    /// Whether a server has dropped records in the searched period, which may or may not have matched.
    pub has_gaps: bool,
}

pub async fn search(backend: &Backend, caller: &Caller, query: &AuditQuery) -> RequestResult<AuditPage> {
    let bucket_id = match &query.bucket {
        _ if caller.manages_keys => None,
        Some(name) => Some(bucket_id_text(&*own_bucket(backend, caller, name).await?)),
        None => {
            let message = "only operators may search the records of all buckets, so name a bucket of your own";
            return Err(OperationError::Denied(message.into()).into());
        }
    };
    let setting = AuditSetting::read(backend).await?;
    let mut page = AuditPage::default();
    if setting.keep_days > 0 {
        let store = HiddenBucket::Audit.open(&backend.client).await?;
        page = AuditScan::new(query, bucket_id).run(backend, &store).await?;
    }
    if caller.is_limited() {
        // Hides the node names, because a limited caller may learn nothing about the cluster.
        page.records.iter_mut().for_each(|record| record.node.clear());
    }
    page.is_enabled = setting.enabled;
    Ok(page)
}

/// Opens a bucket for its owner's search. It takes the right to turn on the access log, which reveals the same.
async fn own_bucket(backend: &Backend, caller: &Caller, name: &str) -> BackendResult<Arc<Bucket>> {
    let wanted = WantedAction::on_bucket(LOGGING.put_action);
    let bucket = access::open_bucket(backend, caller, name, wanted).await?.into_row();
    // A key without a user may search a user's bucket only if it has the right without the bucket's policy.
    let is_guest = match (&caller.user, &bucket.access.ownership.user) {
        (None, Some(_)) if !caller.role_policies.is_empty() => true,
        (None, Some(_)) => access::rule(backend, caller, name, None, wanted)? != Ruling::Allowed,
        _ => caller.is_guest_in(&bucket),
    };
    if is_guest {
        let message = format!("only the owner of {name} may search its records, whatever its policy allows");
        return Err(OperationError::Denied(message.as_str().into()));
    }
    Ok(bucket)
}

/// A batch in the searched period, as a listing shows it.
#[derive(Clone, Copy)]
struct ListedBatch {
    name: BatchName,
    may_match: bool,
    has_drops: bool,
}

struct AuditScan<'a> {
    query: &'a AuditQuery,
    bucket_id: Option<String>,
    until_us: u64,
    /// The searched period, in the time format of audit records.
    period: Range<String>,
    terms: Vec<TermHash>,
    /// A text that every matching line contains. Searching for it is far cheaper than parsing the line.
    needle: String,
    found: Vec<AuditRecord>,
    has_gaps: bool,
    cost: usize,
}

impl<'a> AuditScan<'a> {
    fn new(query: &'a AuditQuery, bucket_id: Option<String>) -> Self {
        let terms = [
            query.bucket.as_deref().map(SearchTerm::Bucket),
            query.key.as_deref().map(SearchTerm::Key),
            query.who.as_deref().map(SearchTerm::Client),
            query.operation.as_deref().map(SearchTerm::Operation),
            query.is_refused.then_some(SearchTerm::Refusal),
        ];
        let texts = [&query.key, &query.prefix, &query.who, &query.bucket];
        let quoted = serde_json::json!(texts.into_iter().flatten().next().map_or("", String::as_str)).to_string();
        let until_us = query.until_us.unwrap_or(u64::MAX);
        Self {
            query,
            bucket_id,
            until_us,
            period: iso_date_us(query.since_us)..iso_date_us(until_us),
            terms: terms.into_iter().flatten().map(SearchTerm::hashed).collect(),
            needle: quoted[1..quoted.len() - 1].to_owned(),
            found: Vec::new(),
            has_gaps: false,
            cost: 0,
        }
    }

    async fn run(mut self, backend: &Backend, store: &Bucket) -> BackendResult<AuditPage> {
        let mut next = Some(BatchName::position(self.until_us.saturating_add(SPAN_US_MAX)));
        while let Some(after) = next {
            let page = page_of_keys(&backend.client, store, LOG_PREFIX, &after).await?;
            let read = move |batch: ListedBatch| async move {
                if !batch.may_match {
                    return (batch, Ok(String::new()));
                }
                (batch, Box::pin(batch.name.read(backend, store)).await)
            };
            let mut batches = stream::iter(self.batches_in(&page)).map(read).buffered(READS_AT_ONCE);
            while let Some((batch, lines)) = batches.next().await {
                if batch.name.newest_us < self.query.since_us {
                    return Ok(self.into_page(None));
                }
                if self.cost >= COST_MAX || self.is_full_after(batch.name.newest_us) {
                    return Ok(self.into_page(Some(batch.name.newest_us + 1)));
                }
                match lines {
                    // The batch has expired since the listing.
                    Err(OperationError::NoSuchKey(_)) => {}
                    lines => self.take(batch, &lines?),
                }
            }
            next = page.next.clone();
        }
        Ok(self.into_page(None))
    }

    fn batches_in(&self, page: &ListOutcome) -> Vec<ListedBatch> {
        let batches = visible_in(page).filter_map(|object| {
            let name = BatchName::parse(object.key).filter(|name| name.oldest_us < self.until_us)?;
            let header = object.content.headers().find(|(header, _)| *header == NAMES_HEADER);
            let names = header.map_or("", |(_, names)| names);
            let filter = NameFilter::decode(names.trim_start_matches(HAS_DROPS));
            Some(ListedBatch {
                name,
                may_match: name.newest_us >= self.query.since_us
                    && self.terms.iter().all(|term| filter.may_have(*term)),
                has_drops: names.starts_with(HAS_DROPS),
            })
        });
        batches.collect()
    }

    fn take(&mut self, batch: ListedBatch, lines: &str) {
        // Audit batches that the previous page has partly returned are not charged, so every page makes progress.
        if batch.name.newest_us + 1 < self.until_us {
            self.cost += 1 + usize::from(batch.may_match) * READ_COST + lines.len() / 1024;
        }
        self.has_gaps |= batch.has_drops;
        let candidates = lines.lines().rev().filter(|line| line.contains(&self.needle));
        let mut count = 0;
        for record in candidates.filter_map(|line| serde_json::from_str(line).ok()) {
            // Collects one record more than the page holds, to learn whether there is a next page.
            if count > self.query.count_max {
                break;
            }
            if self.matches(&record) {
                self.found.push(record);
                count += 1;
            }
        }
        if count > 0 {
            self.found.sort_by(|one, other| other.time.cmp(&one.time));
            self.found.truncate(self.count_with_ties() + 1);
        }
    }

    fn matches(&self, record: &AuditRecord) -> bool {
        let query = self.query;
        let is = |wanted: &Option<String>, text: &String| wanted.as_ref().is_none_or(|wanted| wanted == text);
        self.period.contains(&record.time)
            && is(&self.bucket_id, &record.bucket_id)
            && is(&query.bucket, &record.bucket)
            && is(&query.key, &record.key)
            && query
                .prefix
                .as_ref()
                .is_none_or(|prefix| record.key.starts_with(prefix))
            && (query.who.as_ref()).is_none_or(|who| record.client_names().any(|name| name == who))
            && (query.operation.as_ref()).is_none_or(|name| name.eq_ignore_ascii_case(&record.operation))
            && (!query.is_refused || record.is_refusal())
    }

    /// How many of the found records the page has. A page cannot end between two records of the same time.
    fn count_with_ties(&self) -> usize {
        match self.found.get(self.query.count_max - 1) {
            Some(last) => self.found.partition_point(|record| record.time >= last.time),
            None => self.found.len(),
        }
    }

    fn is_full_after(&self, at_us: u64) -> bool {
        let last = self.found.get(self.query.count_max - 1);
        last.is_some_and(|last| last.time > iso_date_us(at_us))
    }

    /// Builds the result page. Batches that were not read may have records before `unread_before_us`.
    fn into_page(mut self, unread_before_us: Option<u64>) -> AuditPage {
        let mut next = unread_before_us.map(iso_date_us);
        self.found.retain(|record| Some(&record.time) >= next.as_ref());
        let count = self.count_with_ties();
        if self.found.len() > count {
            self.found.truncate(count);
            next = self.found.last().map(|last| last.time.clone());
        }
        AuditPage {
            is_enabled: false,
            records: self.found,
            next,
            has_gaps: self.has_gaps,
        }
    }
}
