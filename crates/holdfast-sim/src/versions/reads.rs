//! The gets and listings of a run with versions, and the checks of what they show.

use holdfast_core::types::ids::VersionId;
use holdfast_core::types::record::Record;
use holdfast_core::wire::request::{Get, GetOutcome, List, ListOutcome, Listed, PageEntry, Request, WantedBodies};

use super::buckets::{KEYS, KnownBucket, SeenVersion};
use super::call::{Call, Task, truth};
use crate::checkers::versions::reads as checks;
use crate::checkers::versions::reads::Listing;
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::rng::Rng;
use crate::truth::versions::{KeyHistory, Span};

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
    checks::check_got(monitor, bucket.name(), get, got, span);
    if get.settings.strict {
        note_shown(truth(monitor).key(&get.key), &got.record, now_us);
    }
    monitor
        .coverage
        .note(match (get.settings.strict, got.stand_ins.is_empty()) {
            (true, _) => Situation::StrictReads,
            (false, true) => Situation::ReadsAnswered,
            (false, false) => Situation::SloppyReads,
        });
    if let Some(seen) = seen_in(&got.record) {
        bucket.see(&get.key, seen);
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
    if !checks::check_length(monitor, now_us, (&list, &listing), &page) {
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
    checks::check_order(monitor, now_us, &list, &listing);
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
        if bucket.is_doomed {
            monitor.decline(Promise::VersionsKept, "clients are deleting the bucket");
        } else {
            checks::check_listed_key(monitor, (bucket.name(), &key), (&list, &listing), &records, span);
        }
    }
    None
}
