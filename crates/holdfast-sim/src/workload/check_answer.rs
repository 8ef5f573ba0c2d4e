//! Takes what a client learned from a reply into the true history, and lets the checkers look at
//! what it was shown.

use holdfast_core::wire::request::{Answer, GetOutcome, PageEntry, Request, UploadStep, WantedBodies, WriteFault};

use super::operation::Operation;
use crate::checkers::chunks::uploads;
use crate::checkers::reads::listing;
use crate::checkers::records::acked_kept::{self, AckScope};
use crate::checkers::records::{bodies, dots, replaced};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::trace_text;

/// A reply that is no failure.
pub(super) fn answer(now_us: u64, monitor: &mut Monitor, operation: &Operation, answer: &Answer) {
    let asked_us = operation.asked_us;
    match (answer, &operation.ask.what) {
        (Answer::Put(outcome), what) => {
            monitor.coverage.note(Situation::WritesAcked);
            if let Some((write, _)) = operation.ask.write {
                monitor.acknowledged(now_us, write, outcome);
            }
            if let Request::Upload(upload) = what {
                monitor.coverage.note(Situation::UploadsCompleted);
                note_step(now_us, monitor, &upload.step);
            }
        }
        (Answer::Got(got), Request::Get(get)) => {
            monitor.coverage.note(Situation::ReadsAnswered);
            if let Some(key) = monitor.truth.key_of_name(get.key.bucket, &get.key.key) {
                got_record(now_us, monitor, key, asked_us, got, get.bodies);
            }
        }
        (Answer::Page(page), Request::List(list)) => {
            monitor.coverage.note(Situation::ReadsAnswered);
            let prefixes = page
                .entries
                .iter()
                .filter(|entry| matches!(entry, PageEntry::CommonPrefix(_)));
            monitor.coverage.add(Situation::CommonPrefixes, prefixes.count() as u64);
            let found = listing::check_page(&monitor.truth, list, page, asked_us);
            monitor.report(now_us, Promise::ListingsMatch, found);
        }
        (Answer::ChunkRead(read), _) => {
            let differs = operation.ask.bytes.as_ref().is_some_and(|expected| expected != read);
            let found = differs.then(|| format!("{} returned {} wrong bytes", operation.describe(), read.len()));
            monitor.report(now_us, Promise::BytesMatch, found);
        }
        (Answer::Upload(info, parts), Request::Upload(upload)) => {
            let UploadStep::Read { id } = upload.step else { return };
            let found = uploads::check_read(&monitor.truth, id, asked_us, info, parts);
            monitor.report(now_us, Promise::UploadsKept, found);
        }
        (Answer::ReadFailed(_), Request::Upload(upload)) => {
            let UploadStep::Read { id } = upload.step else { return };
            let found = uploads::check_missing(&monitor.truth, id, asked_us);
            monitor.report(now_us, Promise::UploadsKept, found);
        }
        (Answer::Uploads(page, more), Request::Upload(upload)) => {
            let UploadStep::List { prefix, after, .. } = &upload.step else {
                return;
            };
            let bucket = upload.settings.id;
            let found = uploads::check_list(&monitor.truth, bucket, prefix, after, page, *more, asked_us);
            monitor.report(now_us, Promise::UploadsKept, found);
        }
        (Answer::UploadCreated | Answer::PartStored | Answer::UploadAborted, Request::Upload(upload)) => {
            note_step(now_us, monitor, &upload.step);
        }
        _ => {}
    }
}

fn note_step(now_us: u64, monitor: &mut Monitor, step: &UploadStep) {
    match step {
        UploadStep::Create { id, .. } => {
            if let Some(upload) = monitor.truth.uploads.get_mut(*id) {
                upload.created_us = Some(now_us);
            }
        }
        UploadStep::PutPart { id, part } => {
            let named = monitor.truth.uploads.get_mut(*id);
            let named = named.and_then(|upload| upload.parts.iter_mut().find(|known| known.part == part.part));
            if let Some(named) = named {
                named.acked_us = Some(now_us);
            }
        }
        UploadStep::Complete { id, .. } | UploadStep::Abort { id } => {
            if matches!(step, UploadStep::Abort { .. }) {
                monitor.coverage.note(Situation::UploadsAborted);
            }
            if let Some(upload) = monitor.truth.uploads.get_mut(*id) {
                upload.closed_us = Some(now_us);
            }
        }
        UploadStep::Read { .. } | UploadStep::List { .. } => {}
    }
}

fn got_record(
    now_us: u64,
    monitor: &mut Monitor,
    key: crate::truth::KeyIx,
    asked_us: u64,
    got: &GetOutcome,
    wanted: WantedBodies,
) {
    for sibling in got.record.siblings() {
        let found = dots::check_sibling(&monitor.truth, key, sibling);
        monitor.report(now_us, Promise::OneDotOneValue, found);
    }
    if got.stand_ins.is_empty() {
        let found = acked_kept::check_record(&monitor.truth, key, asked_us, &got.record, AckScope::ByHomes);
        monitor.report(now_us, Promise::AckedKept, found);
        let found = replaced::check_record(&monitor.truth, key, asked_us, &got.record);
        monitor.report(now_us, Promise::ReplacedNeverReturns, found);
    } else {
        monitor.coverage.note(Situation::SloppyReads);
    }
    let visible = got.record.visible().map(|sibling| sibling.dot);
    for sibling in got.record.siblings() {
        let row = got
            .bodies
            .iter()
            .find(|(dot, _)| *dot == sibling.dot)
            .map(|(_, row)| row);
        let must_come = wanted == WantedBodies::All || wanted == WantedBodies::Newest && visible == Some(sibling.dot);
        if row.is_some() || must_come {
            let found = bodies::check_body_row(&monitor.truth, sibling, row);
            monitor.report(now_us, Promise::BytesMatch, found);
        }
    }
    if got.record.is_tombstone() {
        monitor.coverage.note(Situation::Tombstones);
    }
}

/// A reply that is a failure.
pub(super) fn failure(monitor: &mut Monitor, answer: &Answer) {
    if matches!(answer, Answer::WriteFailed(error) if error.fault == WriteFault::TooManySiblings) {
        monitor.coverage.note(Situation::SiblingsCapped);
    }
}

/// An attempt got no certain reply, so it may take effect late.
pub(super) fn uncertain(monitor: &mut Monitor, operation: &Operation) {
    if let Some((write, _)) = operation.ask.write {
        monitor.truth.abandon(write);
    }
    if let Request::Upload(upload) = &operation.ask.what
        && let UploadStep::PutPart { id, part } = &upload.step
        && let Some(upload) = monitor.truth.uploads.get_mut(*id)
    {
        let of_part = upload.parts.iter_mut().filter(|known| known.part == part.part);
        of_part.for_each(|known| known.abandoned = true);
    }
}

/// The client gave up.
pub(super) fn given_up(now_us: u64, monitor: &mut Monitor, operation: &Operation) {
    let Some((write, _)) = operation.ask.write else {
        return monitor.coverage.note(Situation::ReadsFailed);
    };
    if operation.may_have_changed {
        return monitor.coverage.note(Situation::WritesUnknown);
    }
    monitor.coverage.note(Situation::WritesRefused);
    monitor.truth.refuse(write);
    let of = monitor.truth.write(write);
    if let Some(dot) = of.dots.last() {
        let dot = monitor.truth.of(of.key).dots[dot.0].dot;
        let what = format!(
            "{} was reported as *nothing changed*, but issued {}",
            operation.describe(),
            trace_text::name(dot)
        );
        monitor.violated(now_us, Promise::HonestAnswers, what);
    }
}
