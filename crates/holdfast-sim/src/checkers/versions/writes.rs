//! Judges what the writers of a run with versions are told.

use holdfast_core::types::ids::{ObjectKey, VersionId};
use holdfast_core::wire::request::Answer;

use crate::checkers::versions::history::{check_ack, has_outdated_view, report};
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::truth::versions::Expected;

/// A round that reports the version of an earlier attempt must have brought it to a majority (rule C3).
pub(crate) fn check_repetition(answer: &Answer, now_us: u64, monitor: &mut Monitor) {
    let Answer::Put(outcome) = answer else { return };
    if outcome.version.is_null() {
        return;
    }
    // While the homes change, an answer lists two sets of them.
    if monitor.truth.has_moved {
        return monitor.decline(
            Promise::JudgedVersionsSpread,
            "a round reports an earlier attempt after a change of the homes",
        );
    }
    let holders = monitor
        .versions
        .get_or_insert_default()
        .holders
        .get(&outcome.version)
        .cloned()
        .unwrap_or_default();
    let found = (2 * holders.len() <= outcome.preference_list.len()).then(|| {
        format!(
            "a round reports version {}, which only {holders:?} have",
            outcome.version
        )
    });
    monitor.report(now_us, Promise::JudgedVersionsSpread, found);
}

/// Checks a write whose client was told that it changed nothing. `at` is its position in the history of its key.
pub(crate) fn check_refused(
    monitor: &mut Monitor,
    now_us: u64,
    (key, at): (&ObjectKey, usize),
    answer: Option<&Answer>,
) {
    let write = &monitor.versions.get_or_insert_default().key(key).0[at];
    let found = (!write.ranks.is_empty()).then(|| format!("{} got {answer:?}, but is on a disk", write.request));
    let promise = if write.is_round {
        Promise::OneOutcome
    } else {
        Promise::HonestAnswers
    };
    monitor.report(now_us, promise, found);
}

/// Checks a write that has just been acknowledged as the version `named`.
pub(crate) fn check_acked(
    monitor: &mut Monitor,
    now_us: u64,
    bucket: &str,
    (key, at): (&ObjectKey, usize),
    named: VersionId,
) {
    let (truth, counts) = (
        monitor.versions.get_or_insert_default(),
        &mut monitor.coverage.judgements,
    );
    let changes = truth.changes.get(&key.bucket).cloned().unwrap_or_default();
    let history = &*truth.key(key);
    let write = &history.0[at];
    if write.makes_version() {
        counts.note_judged(Promise::OnePutOneVersion);
    }
    match write.acked_us() {
        _ if changes.is_empty() => {}
        Some(_) => counts.note_judged(Promise::StaleSettingsRefused),
        None => counts.note_declined(
            Promise::StaleSettingsRefused,
            "stand-ins helped to acknowledge the write",
        ),
    }
    match write.expected {
        Expected::Anything => {}
        _ if has_outdated_view(history, write) => {
            counts.note_declined(Promise::VersionsKept, "the settings of a condition predate versioning")
        }
        _ => counts.note_judged(Promise::VersionsKept),
    }
    let verdict = check_ack(history, write, named, &changes);
    report(monitor, now_us, (bucket, &key.key), verdict);
}
