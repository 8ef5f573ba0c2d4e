//! *A reply shows what the disk holds* (rules Q3, V3, C1, C8, D9).
//!
//! A wrong reply spoils an answer only if the other homes of the quorum lack what it hides. So each reply is compared
//! with the disk. A reply to a read leaves in the step that computes it, and one that waits for a sync shows the disk as
//! it was at some time since its request arrived.

use holdfast_core::types::content::BodyForm;
use holdfast_core::types::fingerprint::Digest;
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::place::Place;
use holdfast_core::types::record::Record;
use holdfast_core::types::reserved::LOCK_READ;
use holdfast_core::types::storage::Space;
use holdfast_core::types::version::VersionQuestion;
use holdfast_core::wire::format::record::record_digest;
use holdfast_core::wire::message::{
    Message, MultipartRange, MultipartRow, ReadResult, RecordCopy, ReplicaWrite, VersionsHeld, WritePurpose,
    WriteReceipt,
};
use holdfast_core::wire::request::WantedBodies;
use holdfast_core::wire::round_message::{PrepareReply, RoundReply, RoundRequest};

use super::confirmations::receipt_key;
use super::inclusion::register_of;
use super::requests::{Asked, judge_reply};
use super::{MemberStep, Objection, Ruling, Rulings, UNKNOWN_PAST, require, scans};
use crate::promise::Promise;
use crate::truth::n_of_any;
use crate::truth::row_history::{RowValue, record_in, version_range};

pub const CHANGED: Objection = Objection::Declined("the rows have changed since the request arrived");

pub fn check(step: &MemberStep<'_>, asked: &[Asked], reply: &Message, verdicts: &mut Rulings) {
    let verdict = judge_reply(asked, |asked| match (&asked.message, reply) {
        (Message::Read { .. }, Message::ReadReply { result: Ok(shown), .. }) => check_read(step, asked, shown),
        (Message::ReadMultipart { ranges, .. }, Message::ReadMultipartReply { result: Ok(shown), .. }) => {
            Some(check_multipart(step, ranges, shown))
        }
        (
            Message::Round { .. },
            Message::RoundReply {
                result: Ok(RoundReply::Promised(shown)),
                ..
            },
        ) => Some(check_promise(step, asked, shown)),
        _ => None,
    });
    verdicts.extend(verdict.map(|verdict| (Promise::RepliesFaithful, verdict)));
    let (promise, verdict) = match reply {
        Message::ListReply { result: Ok(shown), .. } => (
            Promise::ScansComplete,
            judge_reply(asked, |asked| scans::check(step, asked, shown)),
        ),
        Message::WriteReply {
            result: Ok(receipt), ..
        } => {
            let verdict = judge_reply(asked, |asked| match &asked.message {
                Message::Write(write) if write.becomes_current && write.purpose == WritePurpose::Commit => {
                    Some(check_higher(step, asked, write, receipt))
                }
                _ => None,
            });
            (Promise::SiblingsReported, verdict)
        }
        _ => return,
    };
    verdicts.extend(verdict.map(|verdict| (promise, verdict)));
}

/// The space from which this member shows a key's versions and listings.
pub fn space_of(step: &MemberStep<'_>, asked: &Asked, place: &Place) -> Result<Space, Objection> {
    let is_home = step
        .is_home(step.me, place)
        .ok_or(Objection::Declined("the bucket is not known"))?;
    if asked.stamp != step.node.layout().stamp() || n_of_any(&asked.registry, place.bucket).is_none() {
        return Err(Objection::Declined(
            "the homes may have changed since the request arrived",
        ));
    }
    Ok(if is_home { Space::Rows } else { Space::Hints })
}

fn check_read(step: &MemberStep<'_>, asked: &Asked, shown: &ReadResult) -> Option<Ruling> {
    let Message::Read {
        place,
        known,
        bodies,
        versions,
        ..
    } = &asked.message
    else {
        return None;
    };
    Some(match (versions, shown) {
        (_, ReadResult::Recalled(_)) => return None,
        (Some(question), ReadResult::Versions(held)) => space_of(step, asked, place)
            .and_then(|space| check_versions(step, (space, place), asked.since_us, question, held, true)),
        (Some(_), _) => Err(Objection::Declined("the reply only confirms a digest of versions")),
        (None, _) => check_record(step, asked, place, *known, shown).and_then(|()| match shown {
            ReadResult::Copy(copy) => check_bodies(step, copy, *bodies),
            _ => Ok(()),
        }),
    })
}

/// Whether a row has been unreadable since a request arrived. It may rot while the reply waits for a sync.
fn has_rotted(step: &MemberStep<'_>, asked: &Asked, spaces: &[Space], key: &[u8]) -> bool {
    let disk = step.disk();
    spaces.iter().any(|space| {
        disk.values_since(*space, key, asked.since_us)
            .any(|value| value.is_err())
    })
}

/// Whether a reply shows this value of a row. No reply shows an unreadable one.
fn shows(space: Space, value: RowValue, known: Option<Digest>, shown: &ReadResult) -> bool {
    let Ok(row) = value else { return false };
    match (row.and_then(|row| record_in(space, &row)), shown) {
        (None, ReadResult::Absent) => true,
        (Some(held), ReadResult::Same) => known == Some(record_digest(&held)),
        (Some(held), ReadResult::Copy(copy)) => held == copy.record,
        _ => false,
    }
}

/// A home shows its row and a stand-in its hint. Each shows the other if it lacks its own.
fn check_record(
    step: &MemberStep<'_>,
    asked: &Asked,
    place: &Place,
    known: Option<Digest>,
    shown: &ReadResult,
) -> Ruling {
    let (disk, key) = (step.disk(), place.row_key());
    if asked.header.request == LOCK_READ && has_rotted(step, asked, &[Space::Rows, Space::Hints], &key) {
        return Err(UNKNOWN_PAST);
    }
    let values = |space| disk.values_since(space, &key, asked.since_us);
    let is_shown = |space| values(space).any(|value| shows(space, value, known, shown));
    let was_absent = |space| values(space).any(|value| value == Ok(None));
    let holds = match (shown, space_of(step, asked, place)) {
        (ReadResult::Absent, _) => was_absent(Space::Rows) && was_absent(Space::Hints),
        (_, Ok(Space::Rows)) => is_shown(Space::Rows) || was_absent(Space::Rows) && is_shown(Space::Hints),
        (_, Ok(_)) => is_shown(Space::Hints) || was_absent(Space::Hints) && is_shown(Space::Rows),
        (_, Err(_)) => is_shown(Space::Rows) || is_shown(Space::Hints),
    };
    require(holds, || {
        format!("{} shows {shown:?} of {place:?}, which its disk does not hold", step.me)
    })
}

fn check_bodies(step: &MemberStep<'_>, copy: &RecordCopy, wanted: WantedBodies) -> Ruling {
    let count = match wanted {
        WantedBodies::None => 0,
        WantedBodies::Newest => 1,
        WantedBodies::All => usize::MAX,
    };
    let mut wanted = copy.record.siblings().iter().rev().take(count);
    let holds =
        wanted.all(|own| own.content.body == BodyForm::Empty || copy.bodies.iter().any(|(dot, _)| *dot == own.dot));
    require(holds, || {
        format!("{} shows {:?} without a body that was asked for", step.me, copy.record)
    })
}

/// Checks what a member shows of a key's versions against its records, and not against its index of them.
pub fn check_versions(
    step: &MemberStep<'_>,
    (space, place): (Space, &Place),
    since_us: u64,
    question: &VersionQuestion,
    shown: &VersionsHeld,
    shows_null: bool,
) -> Ruling {
    let (disk, [from, to]) = (step.disk(), version_range(place));
    let null = place.of_key().row_key();
    if disk.has_changed(space, &from, &to, since_us)
        || shows_null && disk.values_since(space, &null, since_us).count() > 1
    {
        return Err(CHANGED);
    }
    let mut held = disk.steady_versions(space, place, since_us).ok_or(UNKNOWN_PAST)?;
    let ranks = held.iter().filter_map(Record::rank);
    let newest = ranks.filter(|rank| !question.skipped.contains(&rank.version)).max();
    let newest = newest.map(|rank| rank.version);
    let highest = held.iter().map(|record| record.context().highest_dot().tick).max();
    held.retain(|record| Some(record.version()) == newest || question.asked.contains(&record.version()));
    if shows_null || question.asked.contains(&VersionId::NULL) {
        let row = disk.value_at(space, &null, since_us).map_err(|_| UNKNOWN_PAST)?;
        held.extend(row.and_then(|row| record_in(space, &row)));
    }
    let records = || shown.copies.iter().map(|copy| &copy.record);
    let is_equal =
        held.iter().all(|own| records().any(|record| record == own)) && records().all(|record| held.contains(record));
    require(
        is_equal && shown.newest == newest && Some(shown.highest) >= highest,
        || {
            format!(
                "{} shows {shown:?} of {:?} for {question:?}, but holds {held:?} up to {highest:?}",
                step.me, place.key
            )
        },
    )
}

/// A home tells a put of any higher version, unless the put's rank is final.
fn check_higher(step: &MemberStep<'_>, asked: &Asked, write: &ReplicaWrite, receipt: &WriteReceipt) -> Ruling {
    let (disk, place) = (step.disk(), &write.place);
    let space = space_of(step, asked, place)?;
    let is_final = |record: Record| record.shown().is_none_or(|own| own.content.revision.is_found);
    let own = disk
        .values_since(space, &place.row_key(), asked.since_us)
        .collect::<Vec<_>>();
    let mut own = own.into_iter().filter_map(|value| record_in(space, &value.ok()??));
    if !place.version.is_null() && own.any(is_final) {
        return Ok(());
    }
    let mut held = disk.steady_versions(space, place, asked.since_us).ok_or(UNKNOWN_PAST)?;
    if let [Ok(Some(null))] = &Vec::from_iter(disk.values_since(space, &place.of_key().row_key(), asked.since_us))[..] {
        held.extend(record_in(space, null).filter(|_| !place.version.is_null()));
    }
    let highest = held.iter().map(|record| record.context().highest_dot()).max();
    let due = highest.filter(|highest| *highest > write.own_context.highest_dot());
    require(receipt.higher >= due.map(|dot| dot.tick), || {
        format!(
            "{} holds {due:?} of {:?}, but tells a lower put {:?}",
            step.me, place.key, receipt.higher
        )
    })
}

fn check_multipart(step: &MemberStep<'_>, ranges: &[MultipartRange], shown: &[(Vec<MultipartRow>, bool)]) -> Ruling {
    let disk = step.disk();
    require(ranges.len() == shown.len(), || {
        format!("{} leaves out a range of {ranges:?}", step.me)
    })?;
    ranges.iter().zip(shown).try_for_each(|(range, (rows, is_cut))| {
        if disk.has_changed(range.space, &range.from, &range.to, step.now_us) {
            return Err(CHANGED);
        }
        let held = disk.rows(range.space, &range.from, &range.to).ok_or(UNKNOWN_PAST)?;
        let is_equal = rows
            .iter()
            .zip(&held)
            .all(|(row, (key, value))| row.key == *key && row.value == *value);
        let is_complete = if *is_cut {
            rows.len() <= held.len()
        } else {
            rows.len() == held.len()
        };
        require(is_equal && is_complete, || {
            format!("{} shows {rows:?} of {range:?}, but holds {held:?}", step.me)
        })
    })
}

fn check_promise(step: &MemberStep<'_>, asked: &Asked, shown: &PrepareReply) -> Ruling {
    let Message::Round { ask, .. } = &asked.message else {
        return Ok(());
    };
    let RoundRequest::Prepare {
        round,
        known,
        requests,
        versions,
        ..
    } = &**ask
    else {
        return Err(Objection::Broken(format!("{} answers {ask:?} with a promise", step.me)));
    };
    let (disk, key, since_us) = (step.disk(), round.place.row_key(), asked.since_us);
    let what = |part: &str| format!("{} promises {round:?} without its {part}: {shown:?}", step.me);
    if has_rotted(step, asked, &[Space::Registers, Space::Rows], &key) {
        return Err(UNKNOWN_PAST);
    }
    let mut registers = disk.values_since(Space::Registers, &key, since_us).map(register_of);
    let is_shown = registers.any(|register| register.as_ref() == Some(&shown.acceptor.state));
    require(is_shown && shown.acceptor.state.promised == round.ballot, || {
        what("register")
    })?;
    let has_proposal = shown.acceptor.state.is_unfinished() == shown.acceptor.unfinished.is_some();
    require(has_proposal, || what("proposal"))?;
    let mut rows = disk.values_since(Space::Rows, &key, since_us);
    require(rows.any(|row| shows(Space::Rows, row, *known, &shown.record)), || {
        what("record")
    })?;
    for request in requests {
        let row_key = receipt_key(&round.place, *request);
        let is_stored = (disk.values_since(Space::Receipts, &row_key, since_us)).all(|row| matches!(row, Ok(Some(_))));
        let is_shown = shown.receipts.iter().any(|receipt| receipt.request == *request);
        require(is_shown || !is_stored, || what("receipt"))?;
    }
    match (versions, &shown.versions) {
        (Some(question), Some((_, held))) => {
            check_versions(step, (Space::Rows, &round.place), since_us, question, held, false)
        }
        (question, _) => require(question.is_none(), || what("versions")),
    }
}
