//! *An acknowledged version is neither lost nor hidden behind an older one, a removed one never
//! returns, one put leaves one version, and a lock holds* (rules V1 to V11).
//!
//! These checkers use only facts that the history guarantees, so they report no false positives. Reads that stand-ins
//! answered are checked for their bytes only.

use holdfast_core::types::amendment::Change;
use holdfast_core::types::content::DATE_HEADER;
use holdfast_core::types::ids::{SYSTEM_BUCKET, VersionId};
use holdfast_core::types::lock::{LOCK_HEADER, Lock};
use holdfast_core::types::place::Place;
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::types::storage::Space;
use holdfast_core::types::version::VersionRank;
use holdfast_core::wire::format::record::decode_row;

use crate::coverage::{Coverage, Situation};
use crate::judgements::JudgementCounts;
use crate::monitor::Monitor;
use crate::observation::RowChange;
use crate::promise::Promise;
use crate::truth::versions::{Action, Expected, Fate, KeyHistory, Span, VersionWrite, VersionsTruth};

const TAGS_HEADER: &str = "holdfast-tags";

/// `Err`: the promise that is broken, and how.
pub type Verdict = Result<(), (Promise, String)>;

fn broken(promise: Promise, write: &VersionWrite, what: &str) -> Verdict {
    Err((promise, format!("{} {what}", describe(write))))
}

fn describe(write: &VersionWrite) -> String {
    let version = write
        .version
        .map_or_else(|| "?".to_owned(), |version| version.to_string());
    format!(
        "{:08x} (version {version:.8}, begun at {} us, {:?})",
        write.request.0 >> 96,
        write.begun_us,
        write.fate
    )
}

fn lost(history: &KeyHistory, version: &VersionWrite, what: &str) -> Verdict {
    let is_locked = history.locks(version).next().is_some();
    broken(
        if is_locked {
            Promise::LocksKept
        } else {
            Promise::VersionsKept
        },
        version,
        what,
    )
}

/// Checks a row that a node wrote, and notes the ids and ranks in it.
pub fn check_row(truth: &mut VersionsTruth, coverage: &mut Coverage, change: &RowChange) -> Verdict {
    let place = Place::parse(&change.key).map(|(place, _)| place);
    let Some(place) = place.filter(|place| place.bucket != SYSTEM_BUCKET) else {
        return Ok(());
    };
    let history = truth.key(&place.object_key());
    let [before, after] = [&change.before, &change.after].map(|row| Some(decode_row(row.as_ref()?).ok()?.1));
    let Some(after) = after else {
        if change.space == Space::Rows && !place.version.is_null() && before.is_some_and(|row| row.shown().is_none()) {
            coverage.note(Situation::RemovalsForgotten);
            let removed = history
                .0
                .iter_mut()
                .filter(|write| write.version == Some(place.version));
            removed.for_each(|write| write.is_forgotten = true);
        }
        return Ok(());
    };
    let stored = |sibling: &&Sibling| !sibling.content.is_deletion() || sibling.content.is_marker();
    for sibling in after.siblings().iter().filter(stored) {
        let Some(at) = history.position_of(sibling) else {
            return Err((Promise::OnePutOneVersion, format!("no client wrote {sibling:?}")));
        };
        let write = &mut history.0[at];
        if *write.version.get_or_insert(place.version) != place.version {
            return broken(Promise::OnePutOneVersion, write, &format!("is also {}", place.version));
        }
        let rank = VersionRank {
            dot: sibling.dot,
            version: place.version,
        };
        if write.ranks.insert(rank) && write.ranks.len() > 1 {
            coverage.note(Situation::VersionsLifted);
            if write.is_round {
                return broken(Promise::OneOutcome, write, "was decided twice");
            }
        }
        let revision = sibling.content.revision;
        write.is_frozen |= revision.is_found;
        // Only a copy that an amendment has locked may replace one that a condition has found (rule V2).
        let was = before.as_ref().and_then(Record::shown).map(|was| was.content.revision);
        if !revision.is_found && was.is_some_and(|was| was.is_found && was.headers == revision.headers) {
            return broken(Promise::RanksKept, write, "is no longer marked as found");
        }
        if write.fate == Fate::Refused {
            return broken(Promise::HonestAnswers, write, "is on a disk");
        }
        let mut others = history.versions().filter(|other| other.version == Some(place.version));
        if let Some(second) = others.nth(1).filter(|_| !place.version.is_null()) {
            return broken(Promise::OnePutOneVersion, second, "has the id of another put");
        }
    }
    Ok(())
}

/// Checks a write that has just been acknowledged. `changes` lists the changes of its bucket's versioning.
pub fn check_ack(history: &KeyHistory, write: &VersionWrite, named: VersionId, changes: &[(u64, u64)]) -> Verdict {
    // One round may decide several writes of the null version and store only the last, so an acknowledged one may never
    // reach a disk.
    let is_stored = !write.ranks.is_empty() || write.is_round && write.is_null();
    if write.makes_version() && (write.version != Some(named) || !is_stored) {
        return broken(Promise::OnePutOneVersion, write, &format!("is acknowledged as {named}"));
    }
    let Some(ended_us) = write.acked_us() else {
        return Ok(());
    };
    let is_stale = |(version, at_us): &(u64, u64)| write.settings.version < *version && *at_us < write.begun_us;
    if changes.iter().any(is_stale) {
        return broken(
            Promise::StaleSettingsRefused,
            write,
            "has settings that every member knew to be old",
        );
    }
    let span = Span {
        begun_us: write.begun_us,
        ended_us,
        is_final: false,
    };
    if write.is_null()
        && matches!(write.action, Action::Store(..) | Action::Remove { .. })
        && let Some(locked) = history.locked_null(span)
    {
        return broken(
            Promise::LocksKept,
            locked,
            &format!("is replaced by {}", describe(write)),
        );
    }
    if matches!(write.action, Action::Remove { .. }) {
        let mut named = history
            .standing(span)
            .filter(|version| version.version == write.version);
        return match named.find(|version| history.forbids(version, write, ended_us)) {
            Some(version) => broken(
                Promise::LocksKept,
                version,
                &format!("is removed by {}", describe(write)),
            ),
            None => Ok(()),
        };
    }
    if has_outdated_view(history, write) {
        return Ok(());
    }
    check_condition(history, write, span).map_err(|(promise, what)| {
        (
            promise,
            format!("{what}, as the condition of {} found", describe(write)),
        )
    })
}

/// Checks a successful conditional write as a read of the current version, and that no other write with the same
/// condition has also succeeded.
fn check_condition(history: &KeyHistory, write: &VersionWrite, span: Span) -> Verdict {
    let found = match &write.expected {
        Expected::Anything => return Ok(()),
        Expected::Absent => return check_absent(history, span),
        Expected::Etag(etag) => history.with_etag(etag),
    };
    let Some(found) = found else { return Ok(()) };
    check_current(history, Some(found), span)?;
    // A removal or a locked copy wins the merge against the mark (rule V2). A round's own version never rises.
    let may_beat_mark = |other: &VersionWrite| other.version == found.version && !other.makes_version();
    if !found.is_frozen && !found.is_round && !found.is_null() && !history.0.iter().any(may_beat_mark) {
        return broken(Promise::RanksKept, found, "is marked on no disk, and so may still rise");
    }
    let stays = |write: &VersionWrite| write.makes_version() && !history.may_be_removed(write, span.ended_us);
    let is_rival = |other: &&VersionWrite| {
        other.request != write.request && other.expected == write.expected && other.acked_us().is_some() && stays(other)
    };
    match history.0.iter().find(is_rival) {
        // The null version is exempt, because the second fan-out of a plain put may supersede a round that has matched it.
        Some(rival) if stays(write) && !found.is_null() => broken(Promise::Linearizable, rival, "has won, too"),
        _ => Ok(()),
    }
}

/// Finds the write that produced a record's value or marker, and checks that the record matches that write.
pub fn written<'h>(history: &'h KeyHistory, record: &Record) -> Result<Option<&'h VersionWrite>, (Promise, String)> {
    let Some(sibling) = record.shown() else { return Ok(None) };
    let Some(write) = history.position_of(sibling).map(|at| &history.0[at]) else {
        return Err((Promise::OnePutOneVersion, format!("no client wrote {sibling:?}")));
    };
    let fixed = |headers: &[(String, String)]| -> Vec<(String, String)> {
        let is_fixed =
            |(name, _): &&(String, String)| ![TAGS_HEADER, LOCK_HEADER, DATE_HEADER].contains(&name.as_str());
        headers.iter().filter(is_fixed).cloned().collect()
    };
    let content = &sibling.content;
    let is_same = write.object().map_or_else(
        || content.is_marker(),
        |object| object.size == content.size && fixed(&object.headers) == fixed(&content.headers),
    );
    if !is_same || write.version != Some(record.version()) {
        broken(Promise::BytesMatch, write, &format!("is shown as {record:?}"))?;
    }
    Ok(Some(write))
}

/// Checks the tags and the lock that a read shows of a version.
pub fn check_amendments(history: &KeyHistory, version: &VersionWrite, sibling: &Sibling, span: Span) -> Verdict {
    // A late retry of the put restores its original headers, if its record was replaced or collected meanwhile.
    let may_be_put_again = version.is_null() || version.is_forgotten;
    let is_due = |write: &VersionWrite| write.is_due(span) && (!may_be_put_again || version.precedes(write));
    let tagged = || {
        history
            .0
            .iter()
            .filter_map(|write| match &write.amendment_of(version)?.change {
                Change::Tags(tags) => Some((write, tags.as_str())),
                _ => None,
            })
    };
    let shown = sibling.content.header(TAGS_HEADER);
    let by = tagged().rfind(|(write, tags)| write.fate != Fate::Refused && Some(*tags) == shown);
    if shown.is_some() && by.is_none() {
        return broken(Promise::AmendmentsKept, version, "has tags that no round gave it");
    }
    if let Some((missed, _)) = tagged().find(|(write, _)| is_due(write) && by.is_none_or(|(by, _)| by.precedes(write)))
    {
        return broken(
            Promise::AmendmentsKept,
            version,
            &format!("lacks the tags of {}", describe(missed)),
        );
    }
    let lock = sibling.content.lock();
    let is_weaker = |left: Lock| {
        left.legal_hold == Some(true) && lock.legal_hold != Some(true)
            || left.retention.map(|retention| retention.until_ms) > lock.retention.map(|retention| retention.until_ms)
    };
    let mut locks = history
        .locks(version)
        .filter(|(by, _)| by.makes_version() || is_due(by));
    match locks.find(|set| is_weaker(history.left_of(version, *set, span.ended_us))) {
        Some((by, _)) => broken(
            Promise::LocksKept,
            version,
            &format!("has {lock:?} after {}", describe(by)),
        ),
        None => Ok(()),
    }
}

fn check_not_gone(history: &KeyHistory, shown: Option<&VersionWrite>, span: Span) -> Verdict {
    match shown {
        Some(shown) if history.is_gone(shown, span) => broken(Promise::RemovedNeverReturns, shown, "has returned"),
        _ => Ok(()),
    }
}

/// Checks what a read shows of the versions that `is_asked` selects: the newest one, or none.
fn check_newest(
    history: &KeyHistory,
    shown: Option<&VersionWrite>,
    span: Span,
    is_asked: impl Fn(&VersionWrite) -> bool,
) -> Verdict {
    check_not_gone(history, shown, span)?;
    let is_missed = |version: &&VersionWrite| {
        is_asked(version)
            && version.is_due(span)
            && shown.is_none_or(|shown| history.is_older(shown, version))
            && !history.may_be_removed(version, span.ended_us)
    };
    match (history.versions().find(is_missed), shown) {
        (None, _) => Ok(()),
        (Some(missed), None) => lost(history, missed, "is lost"),
        (Some(missed), Some(shown)) => lost(history, missed, &format!("is hidden behind {}", describe(shown))),
    }
}

/// Checks the value or marker that a read takes for the current version.
pub fn check_current(history: &KeyHistory, shown: Option<&VersionWrite>, span: Span) -> Verdict {
    check_newest(history, shown, span, |_| true)
}

/// Checks what a read finds under an id.
pub fn check_named(history: &KeyHistory, id: VersionId, shown: Option<&VersionWrite>, span: Span) -> Verdict {
    if id.is_null()
        && let Some(locked) = history.locked_null(span)
        && shown.is_none_or(|shown| shown.request != locked.request)
    {
        return broken(Promise::LocksKept, locked, "is no longer the null version");
    }
    match shown {
        Some(shown) if shown.version != Some(id) => broken(Promise::VersionsKept, shown, &format!("is shown for {id}")),
        _ => check_newest(history, shown, span, |version| version.version == Some(id)),
    }
}

/// Checks that a key may have no current value: it has no version, or a marker on top.
pub fn check_absent(history: &KeyHistory, span: Span) -> Verdict {
    let may_be_on_top = |marker: &VersionWrite| {
        marker.object().is_none()
            && marker.may_have_happened(span.ended_us)
            && check_current(history, Some(marker), span).is_ok()
    };
    check_current(history, None, span).or_else(|found| {
        let is_hidden = history
            .0
            .iter()
            .rev()
            .filter(|write| write.makes_version())
            .any(may_be_on_top);
        if is_hidden { Ok(()) } else { Err(found) }
    })
}

/// Checks all versions of a key as a listing shows them, newest first. Between two scans a version may
/// move, and then be missed or shown twice.
pub fn check_listed(history: &KeyHistory, listed: &[&VersionWrite], span: Span, is_one_scan: bool) -> Verdict {
    let is_open = |write: &VersionWrite| {
        write.may_have_happened(span.ended_us) && write.settled_us().is_none_or(|at_us| at_us >= span.begun_us)
    };
    // A put that is under way may still have the rank of its first fan-out (rule V3).
    let is_rising = |version: &VersionWrite| version.ranks.len() > 1 && is_open(version);
    let may_move = |version: &VersionWrite| {
        let may_find_it = |write: &VersionWrite| write.is_round && !version.precedes(write) && is_open(write);
        if version.is_null() {
            history.0.iter().any(|write| write.is_null() && is_open(write))
        } else {
            version.ranks.len() > 1 && (is_open(version) || history.0.iter().any(may_find_it))
        }
    };
    let stays = |version: &&VersionWrite| is_one_scan || !may_move(version);
    let staying: Vec<&VersionWrite> = listed.iter().copied().filter(stays).collect();
    for (at, version) in staying.iter().enumerate() {
        for below in &staying[at + 1..] {
            if below.version == version.version {
                return broken(Promise::ListingsMatch, version, "is listed twice");
            }
            if history.is_older(version, below) && !is_rising(below) {
                return broken(
                    Promise::VersionsKept,
                    version,
                    &format!("is listed above {}", describe(below)),
                );
            }
        }
    }
    listed
        .iter()
        .try_for_each(|version| check_not_gone(history, Some(version), span))?;
    let find = |id| listed.iter().copied().find(|version| version.version == id);
    for version in history.standing(span).filter(stays) {
        match find(version.version) {
            None => return lost(history, version, "is not listed"),
            Some(shown) if history.is_older(shown, version) => {
                return lost(history, version, "is listed as an older one");
            }
            Some(_) => {}
        }
    }
    Ok(())
}

/// Reports what a checker found about a key.
pub(crate) fn report(monitor: &mut Monitor, now_us: u64, (bucket, key): (&str, &str), verdict: Verdict) {
    if let Err((promise, what)) = verdict {
        monitor.violated(now_us, promise, format!("{key:?} in {bucket}: {what}"));
    }
}

/// Counts the promises for which a read of a key in this span is a case, and those that the history leaves open.
pub(crate) fn count_read(counts: &mut JudgementCounts, history: &KeyHistory, span: Span) {
    let is_acked = |write: &&VersionWrite| matches!(write.fate, Fate::Acked { at_us, .. } if at_us < span.begun_us);
    match history
        .0
        .iter()
        .rev()
        .filter(is_acked)
        .find(|write| write.makes_version())
    {
        Some(last) if !last.is_due(span) => counts.note_declined(
            Promise::VersionsKept,
            "stand-ins helped to acknowledge the last version",
        ),
        Some(last) if last.is_abandoned && !last.is_round => counts.note_declined(
            Promise::VersionsKept,
            "an attempt at the last version may take effect late",
        ),
        Some(_) => counts.note_judged(Promise::VersionsKept),
        None => {}
    }
    let promise_of = |write: &VersionWrite| match &write.action {
        Action::Remove { .. } => Some(Promise::RemovedNeverReturns),
        Action::Amend(amendment) if matches!(amendment.change, Change::Tags(_)) => Some(Promise::AmendmentsKept),
        Action::Amend(_) => Some(Promise::LocksKept),
        Action::Store(_, lock) => (*lock != Lock::default()).then_some(Promise::LocksKept),
        Action::Hide(_) | Action::Expire => None,
    };
    for promise in [
        Promise::RemovedNeverReturns,
        Promise::AmendmentsKept,
        Promise::LocksKept,
    ] {
        match history
            .0
            .iter()
            .rev()
            .filter(is_acked)
            .find(|write| promise_of(write) == Some(promise))
        {
            Some(last) if last.is_due(span) => counts.note_judged(promise),
            Some(_) => counts.note_declined(promise, "stand-ins helped to acknowledge the last such write"),
            None => {}
        }
    }
}

/// A round whose settings predate versioning reads only the null version, so its condition cannot be checked.
pub(crate) fn has_outdated_view(history: &KeyHistory, write: &VersionWrite) -> bool {
    !write.settings.versioning.has_versions() && history.versions().any(|version| !version.is_null())
}
