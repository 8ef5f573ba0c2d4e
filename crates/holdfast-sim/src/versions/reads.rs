//! The gets and listings of a run with versions, and the checks of what they show.

use bytes::Bytes;
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::record::Record;
use holdfast_core::wire::request::{Get, GetOutcome, List, ListOutcome, Listed, PageEntry, Request, WantedBodies};

use super::buckets::{KEYS, KnownBucket, SeenVersion};
use super::call::{Call, Listing, Task, report, truth};
use crate::checkers::records::bodies;
use crate::checkers::versions::history::{
    Verdict, check_absent, check_amendments, check_current, check_listed, check_named, written,
};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::rng::Rng;
use crate::truth::versions::{KeyHistory, Span};

/// A listing with more pages than this is in an endless loop, because no run writes so many versions.
const PAGES_MAX: usize = 2_000;

fn get(bucket: &KnownBucket, name: &str, version: Option<VersionId>, bodies: WantedBodies) -> Call {
    let get = Get {
        settings: bucket.settings(),
        key: bucket.key(name),
        r: None,
        bodies,
        version,
    };
    Call::new(bucket.number, Request::Get(get), Task::Get)
}

pub(super) fn draw_get(rng: &mut Rng, bucket: &KnownBucket) -> Call {
    let key = bucket.draw_key(rng);
    let version = match rng.weighted(&[65, 30, 5]) {
        0 => None,
        1 => bucket.draw_version(rng, &key).map(|seen| seen.id),
        _ => Some(VersionId::NULL),
    };
    get(
        bucket,
        &key.key,
        version,
        *rng.pick(&[WantedBodies::Newest, WantedBodies::Newest, WantedBodies::None]),
    )
}

fn listing(rng: &mut Rng, bucket: &KnownBucket, what: Listed, (prefix, delimiter): (&str, &str)) -> Call {
    let list = List {
        settings: bucket.settings(),
        prefix: prefix.to_owned(),
        delimiter: delimiter.to_owned(),
        after: String::new(),
        count_max: if what == Listed::Objects {
            rng.between(1, 5)
        } else {
            rng.spread(4, 300)
        } as u32,
        what,
        scope: Default::default(),
    };
    Call::new(bucket.number, Request::List(list), Task::List(Listing::default()))
}

pub(super) fn draw_listing(rng: &mut Rng, bucket: &KnownBucket) -> Call {
    let what = if rng.per_mille(400) {
        Listed::Objects
    } else {
        Listed::Versions { below: None }
    };
    let range = *rng.pick(&[("", ""), ("", ""), ("", "/"), ("a/", "/"), ("a\u{0}", "")]);
    listing(rng, bucket, what, range)
}

/// After the faults, every key is read, and the bucket is counted and listed both ways.
pub(super) fn probes(rng: &mut Rng, bucket: &KnownBucket) -> Vec<Call> {
    let mut probes: Vec<Call> = KEYS.map(|name| get(bucket, name, None, WantedBodies::Newest)).into();
    probes.extend([Listed::Objects, Listed::Versions { below: None }].map(|what| listing(rng, bucket, what, ("", ""))));
    probes.push(Call::new(bucket.number, Request::Count(bucket.settings()), Task::Count));
    probes
}

fn seen_in(record: &Record) -> Option<SeenVersion> {
    record.shown().map(|sibling| SeenVersion {
        id: record.version(),
        request: sibling.request,
        etag: sibling.content.etag.clone(),
    })
}

/// Records that a strict read has returned a version, because every later read must then reflect it (rule C5).
fn note_shown(history: &mut KeyHistory, record: &Record, now_us: u64) {
    if let Some(at) = record.shown().and_then(|sibling| history.position_of(sibling)) {
        history.0[at].shown_us.get_or_insert(now_us);
    }
}

pub(super) fn got(call: &Call, got: &GetOutcome, bucket: &mut KnownBucket, now_us: u64, monitor: &mut Monitor) {
    let Request::Get(get) = &call.what else { return };
    let span = Span {
        begun_us: call.begun_us,
        ended_us: now_us,
        is_final: false,
    };
    let history = truth(monitor).key(&get.key);
    let verdict = check_get(history, get, got, span);
    if get.settings.strict {
        note_shown(history, &got.record, now_us);
    }
    monitor
        .coverage
        .note(match (get.settings.strict, got.stand_ins.is_empty()) {
            (true, _) => Situation::StrictReads,
            (false, true) => Situation::ReadsAnswered,
            (false, false) => Situation::SloppyReads,
        });
    let verdict = verdict.map_err(|(promise, what)| (promise, format!("{what}, in a get at {} us", span.begun_us)));
    report(monitor, now_us, (bucket.name(), &get.key.key), verdict);
    if let Some(seen) = seen_in(&got.record) {
        bucket.see(&get.key, seen);
    }
}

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

/// Takes a page. Returns the call for the next one, or checks the whole listing.
pub(super) fn listed(
    call: Call,
    page: ListOutcome,
    bucket: &mut KnownBucket,
    now_us: u64,
    monitor: &mut Monitor,
) -> Option<Call> {
    let (Request::List(mut list), Task::List(mut listing)) = (call.what, call.task) else {
        return None;
    };
    let begun_us = *listing.begun_us.get_or_insert(call.begun_us);
    listing.by_stand_ins |= page.by_stand_ins;
    listing.pages += 1;
    if page.entries.len() > list.count_max as usize || listing.pages > PAGES_MAX {
        monitor.violated(now_us, Promise::ListingsMatch, format!("{list:?} is too long"));
        return None;
    }
    if let Listed::Versions { below } = &mut list.what {
        *below = match page.entries.last() {
            Some(PageEntry::Object { key, record }) if Some(key) == page.next.as_ref() => record.rank(),
            _ => None,
        };
    }
    listing.entries.extend(page.entries);
    if let Some(next) = page.next {
        monitor.coverage.note(Situation::PageContinued);
        list.after = next;
        return Some(Call::new(call.bucket, Request::List(list), Task::List(listing)));
    }
    let names: Vec<&String> = listing.entries.iter().map(name_of).collect();
    let found = (!names.is_sorted()).then(|| format!("{list:?} shows {names:?}"));
    monitor.report(now_us, Promise::ListingsMatch, found);
    let span = Span {
        begun_us,
        ended_us: now_us,
        is_final: false,
    };
    for name in KEYS.into_iter().filter(|name| name.starts_with(&list.prefix)) {
        let records = listing.entries.iter().filter_map(|entry| match entry {
            PageEntry::Object { key, record } if key == name => Some(record.decode()),
            _ => None,
        });
        let (records, mut key) = (records.collect::<Vec<Record>>(), bucket.key(name));
        key.bucket = list.settings.id;
        // Only a listing tells clients of versions whose puts got no answer.
        if list.what != Listed::Objects && list.delimiter.is_empty() && key.bucket == bucket.settings().id {
            bucket
                .seen
                .insert(key.key.clone(), records.iter().rev().filter_map(seen_in).collect());
        }
        if !listing.by_stand_ins && !bucket.is_doomed {
            monitor.coverage.add(Situation::VersionsListed, records.len() as u64);
            let was_cut = truth(monitor).scans_cut_us.get(&key) >= Some(&begun_us);
            let is_one_scan = listing.pages == 1 && !was_cut;
            let verdict = check_key(
                truth(monitor).key(&key),
                name,
                (&list, &listing),
                &records,
                span,
                is_one_scan,
            );
            let verdict =
                verdict.map_err(|(promise, what)| (promise, format!("{what}, in a listing at {begun_us} us")));
            report(monitor, now_us, (bucket.name(), name), verdict);
        }
    }
    None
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
