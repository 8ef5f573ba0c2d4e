//! Judges the gets and listings of a run with versions.

use bytes::Bytes;
use holdfast_core::types::ids::ObjectKey;
use holdfast_core::types::record::Record;
use holdfast_core::wire::request::{Get, GetOutcome, List, ListOutcome, Listed, PageEntry, WantedBodies};

use crate::checkers::records::bodies;
use crate::checkers::versions::history::{
    Verdict, check_absent, check_amendments, check_current, check_listed, check_named, count_read, report, written,
};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::truth::versions::{KeyHistory, Span};

/// A listing with more pages than this is in an endless loop, because no run writes so many versions.
const PAGES_MAX: usize = 2_000;

fn check_get(history: &KeyHistory, get: &Get, got: &GetOutcome, span: Span) -> Verdict {
    let shown = written(history, &got.record)?;
    if let (Some(object), Some(sibling)) = (shown.and_then(|shown| shown.object()), got.record.visible()) {
        let row: Option<&Bytes> = got
            .bodies
            .iter()
            .find(|(dot, _)| *dot == sibling.dot)
            .map(|(_, row)| row);
        if let Some(what) = bodies::check_body(object, sibling, row).filter(|_| get.bodies != WantedBodies::None) {
            return Err((Promise::BytesMatch, what));
        }
    }
    if !got.stand_ins.is_empty() {
        return Ok(());
    }
    if let Some((version, sibling)) = shown.zip(got.record.shown()) {
        check_amendments(history, version, sibling, span)?;
    }
    match get.version {
        Some(id) => check_named(history, id, shown, span),
        None => check_current(history, shown, span),
    }
}

const fn name_of(entry: &PageEntry) -> &String {
    let (PageEntry::Object { key: name, .. } | PageEntry::CommonPrefix(name)) = entry;
    name
}

/// Checks what a whole listing shows of one key.
fn check_key(
    history: &KeyHistory,
    name: &str,
    (list, listing): (&List, &Listing),
    records: &[Record],
    span: Span,
    is_one_scan: bool,
) -> Verdict {
    let folder = (name[list.prefix.len()..].find(&list.delimiter))
        .filter(|_| !list.delimiter.is_empty())
        .map(|at| &name[..list.prefix.len() + at + list.delimiter.len()]);
    let folders = listing
        .entries
        .iter()
        .filter(|entry| Some(name_of(entry).as_str()) == folder)
        .count();
    let is_misplaced = records.iter().any(|record| match list.what {
        Listed::Objects => record.visible().is_none() || records.len() > 1,
        Listed::Versions { .. } => record.shown().is_none(),
    });
    if is_misplaced || folders > 1 || folder.is_some() && !records.is_empty() {
        return Err((
            Promise::ListingsMatch,
            format!("{list:?} shows {folders} folders and {records:?}"),
        ));
    }
    let mut shown = Vec::new();
    for record in records {
        if let Some((version, sibling)) = written(history, record)?.zip(record.shown()) {
            check_amendments(history, version, sibling, span)?;
            shown.push(version);
        }
    }
    match (list.what, shown.first()) {
        _ if folders > 0 => Ok(()),
        (Listed::Objects, None) => check_absent(history, span),
        (Listed::Objects, Some(current)) => check_current(history, Some(current), span),
        (Listed::Versions { .. }, _) => check_listed(history, &shown, span, is_one_scan),
    }
}

/// The pages of a listing so far.
#[derive(Default)]
pub(crate) struct Listing {
    pub(crate) begun_us: Option<u64>,
    pub(crate) entries: Vec<PageEntry>,
    pub(crate) pages: usize,
    pub(crate) by_stand_ins: bool,
}

pub(crate) fn check_got(monitor: &mut Monitor, bucket: &str, get: &Get, got: &GetOutcome, span: Span) {
    let history = monitor.versions.get_or_insert_default().key(&get.key);
    let verdict = check_get(history, get, got, span);
    if got.stand_ins.is_empty() {
        count_read(&mut monitor.coverage.judgements, history, span);
    } else {
        monitor.decline(Promise::VersionsKept, "stand-ins answered, which ReadsCurrent judges");
    }
    let verdict = verdict.map_err(|(promise, what)| (promise, format!("{what}, in a get at {} us", span.begun_us)));
    report(monitor, span.ended_us, (bucket, &get.key.key), verdict);
}

/// Checks that a page keeps its limit, and that the listing ends. Returns whether the client should go on.
pub(crate) fn check_length(
    monitor: &mut Monitor,
    now_us: u64,
    (list, listing): (&List, &Listing),
    page: &ListOutcome,
) -> bool {
    let is_too_long = page.entries.len() > list.count_max as usize || listing.pages > PAGES_MAX;
    monitor.report(
        now_us,
        Promise::ListingsMatch,
        is_too_long.then(|| format!("{list:?} is too long")),
    );
    !is_too_long
}

pub(crate) fn check_order(monitor: &mut Monitor, now_us: u64, list: &List, listing: &Listing) {
    let names: Vec<&String> = listing.entries.iter().map(name_of).collect();
    let found = (!names.is_sorted()).then(|| format!("{list:?} shows {names:?}"));
    monitor.report(now_us, Promise::ListingsMatch, found);
}

/// Checks the records that a whole listing shows of one key.
pub(crate) fn check_listed_key(
    monitor: &mut Monitor,
    (bucket, key): (&str, &ObjectKey),
    (list, listing): (&List, &Listing),
    records: &[Record],
    span: Span,
) {
    if listing.by_stand_ins {
        return monitor.decline(Promise::VersionsKept, "stand-ins answered, which ReadsCurrent judges");
    }
    monitor.coverage.add(Situation::VersionsListed, records.len() as u64);
    let truth = monitor.versions.get_or_insert_default();
    let is_one_scan = listing.pages == 1 && truth.scans_cut_us.get(key) < Some(&span.begun_us);
    let history = truth.key(key);
    let verdict = check_key(history, &key.key, (list, listing), records, span, is_one_scan);
    count_read(&mut monitor.coverage.judgements, history, span);
    let verdict = verdict.map_err(|(promise, what)| (promise, format!("{what}, in a listing at {} us", span.begun_us)));
    report(monitor, span.ended_us, (bucket, &key.key), verdict);
}
