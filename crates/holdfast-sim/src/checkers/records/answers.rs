//! Takes what a client learned from a reply into the true history, and lets the checkers look at
//! what it was shown.

use bytes::Bytes;
use holdfast_core::types::ids::RequestId;
use holdfast_core::wire::request::{Answer, GetOutcome, PageEntry, Request, UploadStep, WantedBodies, WriteFault};

use crate::checkers::chunks::uploads;
use crate::checkers::reads::listing;
use crate::checkers::records::acked_kept::{self, AckScope};
use crate::checkers::records::{bodies, dots, replaced};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::trace_text;
use crate::truth::WriteIx;

/// A request of a plain client, with all its attempts so far.
pub(crate) struct PlainCall<'a> {
    pub(crate) what: &'a Request,
    pub(crate) request: RequestId,
    pub(crate) write: Option<WriteIx>,
    /// The bytes that a chunk must have.
    pub(crate) bytes: Option<&'a Bytes>,
    /// When the last attempt began.
    pub(crate) asked_us: u64,
    pub(crate) may_have_changed: bool,
}

/// A reply that is no failure.
pub(crate) fn answer(now_us: u64, monitor: &mut Monitor, call: &PlainCall<'_>, answer: &Answer) {
    let asked_us = call.asked_us;
    match (answer, call.what) {
        (Answer::Put(outcome), what) => {
            monitor.coverage.note(Situation::WritesAcked);
            if let Some(write) = call.write {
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
            let differs = call.bytes.is_some_and(|expected| expected != read);
            let found = differs.then(|| format!("{} returned {} wrong bytes", call.request, read.len()));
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
        for promise in [Promise::AckedKept, Promise::ReplacedNeverReturns] {
            monitor.decline(promise, "stand-ins answered, which ReadsCurrent judges");
        }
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
pub(crate) fn failure(monitor: &mut Monitor, answer: &Answer) {
    if matches!(answer, Answer::WriteFailed(error) if error.fault == WriteFault::TooManySiblings) {
        monitor.coverage.note(Situation::SiblingsCapped);
    }
}

/// An attempt got no certain reply, so it may take effect late.
pub(crate) fn uncertain(monitor: &mut Monitor, call: &PlainCall<'_>) {
    if let Some(write) = call.write {
        monitor.truth.abandon(write);
    }
    if let Request::Upload(upload) = call.what
        && let UploadStep::PutPart { id, part } = &upload.step
        && let Some(upload) = monitor.truth.uploads.get_mut(*id)
    {
        let of_part = upload.parts.iter_mut().filter(|known| known.part == part.part);
        of_part.for_each(|known| known.abandoned = true);
    }
}

/// The client gave up.
pub(crate) fn given_up(now_us: u64, monitor: &mut Monitor, call: &PlainCall<'_>) {
    let Some(write) = call.write else {
        return monitor.coverage.note(Situation::ReadsFailed);
    };
    if call.may_have_changed {
        return monitor.coverage.note(Situation::WritesUnknown);
    }
    monitor.coverage.note(Situation::WritesRefused);
    monitor.truth.refuse(write);
    let of = monitor.truth.write(write);
    let found = of.dots.last().map(|dot| {
        let dot = trace_text::name(monitor.truth.of(of.key).dots[dot.0].dot);
        format!("{} was reported as *nothing changed*, but issued {dot}", call.request)
    });
    monitor.report(now_us, Promise::HonestAnswers, found);
}
