//! *A member confirms a write or a vote only when its disk has synced all of it* (rules Q1, H1, H3, C1, C3, C8, D9).
//!
//! A reply that leaves too early loses data only if the power fails at that moment, and other homes fail too. So each
//! reply is compared with what a power cut would leave.

use bytes::Bytes;
use holdfast_core::types::ids::RequestId;
use holdfast_core::types::paxos::AcceptorState;
use holdfast_core::types::place::Place;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::format::hint::decode_hint;
use holdfast_core::wire::message::{Message, MultipartRow, Refusal, ReplicaWrite, WriteReceipt};
use holdfast_core::wire::round_message::{Proposal, RoundId, RoundReply, RoundRequest};

use super::inclusion::{includes, includes_multipart, register_in};
use super::replies::space_of;
use super::requests::{Asked, judge_reply};
use super::{MemberStep, Objection, Ruling, Rulings, require_known};
use crate::promise::Promise;

pub fn check(step: &MemberStep<'_>, asked: &[Asked], reply: &Message, verdicts: &mut Rulings) {
    let (promise, verdict) = match reply {
        Message::WriteReply {
            result: Ok(receipt), ..
        } => {
            let verdict = judge_reply(asked, |asked| match &asked.message {
                Message::Write(write) if write.stands_for.len() == usize::from(receipt.stands_for) => {
                    Some(check_write(step, asked, write, receipt))
                }
                _ => None,
            });
            (Promise::WritesSynced, verdict)
        }
        Message::WriteMultipartReply { result: Ok(()), .. } => {
            let verdict = judge_reply(asked, |asked| match &asked.message {
                Message::WriteMultipart { rows, .. } => Some(check_multipart(step, asked.since_us, rows)),
                _ => None,
            });
            (Promise::WritesSynced, verdict)
        }
        Message::RoundReply {
            result: Ok(RoundReply::Promised(_) | RoundReply::Stored),
            ..
        } => {
            let verdict = judge_reply(asked, |asked| match &asked.message {
                Message::Round { ask, .. } => check_vote(step, asked.since_us, ask),
                _ => None,
            });
            (Promise::VotesSynced, verdict)
        }
        Message::WriteReply {
            result: Err(Refusal::Malformed),
            ..
        }
        | Message::WriteMultipartReply {
            result: Err(Refusal::Malformed),
            ..
        }
        | Message::RoundReply {
            result: Err(Refusal::Malformed),
            ..
        } => {
            let what = format!("{} was sent a record that is not whole: {reply:?}", step.me);
            (Promise::RecordsWhole, Some(Err(Objection::Broken(what))))
        }
        _ => return,
    };
    let unasked = || Err(Objection::Broken(format!("{} was not asked for {reply:?}", step.me)));
    verdicts.push((promise, verdict.unwrap_or_else(unasked)));
}

fn check_write(step: &MemberStep<'_>, asked: &Asked, write: &ReplicaWrite, receipt: &WriteReceipt) -> Ruling {
    let (disk, place, since_us) = (step.disk(), &write.place, asked.since_us);
    let has_all = |held: &_| includes(held, &write.copy.record) && held.context().includes(&receipt.context);
    let in_hint = |row: &Bytes| {
        decode_hint(row)
            .is_ok_and(|hint| has_all(&hint.record) && write.stands_for.iter().all(|home| hint.owed.contains(home)))
    };
    let as_home = || disk.has_synced_record(Space::Rows, place, since_us, has_all);
    let is_synced = match &write.stands_for[..] {
        [] => as_home(),
        // A member that takes itself for a home stores the write as one (rules L6, S2).
        homes => match disk.has_synced(Space::Hints, &place.row_key(), since_us, in_hint) {
            Some(false) if homes == [step.me] || space_of(step, asked, place) != Ok(Space::Hints) => as_home(),
            is_synced => is_synced,
        },
    };
    require_known(is_synced, || {
        format!("{} confirms {write:?} before it has synced that", step.me)
    })?;
    check_multipart(step, since_us, &write.multipart)
}

fn check_multipart(step: &MemberStep<'_>, since_us: u64, rows: &[MultipartRow]) -> Ruling {
    rows.iter().try_for_each(|row| {
        let has_all = |held: &Bytes| includes_multipart(row.space, held, &row.value);
        require_known(step.disk().has_synced(row.space, &row.key, since_us, has_all), || {
            format!("{} confirms {row:?} before it has synced that", step.me)
        })
    })
}

fn check_vote(step: &MemberStep<'_>, since_us: u64, ask: &RoundRequest) -> Option<Ruling> {
    let check = |round: &RoundId, what: &str, ballot_of: fn(&AcceptorState) -> _| {
        let has_voted = |row: &Bytes| register_in(row).is_some_and(|register| ballot_of(&register) >= round.ballot);
        let is_synced = (step.disk()).has_synced(Space::Registers, &round.place.row_key(), since_us, has_voted);
        require_known(is_synced, || {
            format!("{} has not synced its {what} for {round:?}", step.me)
        })
    };
    Some(match ask {
        RoundRequest::Prepare { round, .. } => check(round, "promise", |register| register.promised),
        RoundRequest::Accept(round, _) => check(round, "acceptance", |register| register.accepted),
        RoundRequest::Commit(round, proposal) => check(round, "commit", |register| register.committed)
            .and_then(|()| check_commit(step, since_us, &round.place, proposal)),
        RoundRequest::Copy(_) => return None,
    })
}

fn check_commit(step: &MemberStep<'_>, since_us: u64, key: &Place, proposal: &Proposal) -> Ruling {
    let (disk, me) = (step.disk(), step.me);
    let records = proposal
        .versions
        .iter()
        .chain([&proposal.copy])
        .map(|copy| &copy.record);
    for record in records.filter(|record| !record.context().is_empty()) {
        let place = key.of_version(record.version());
        let is_synced = disk.has_synced_record(Space::Rows, &place, since_us, |held| includes(held, record));
        require_known(is_synced, || {
            format!("{me} confirms a commit of {:?} without {record:?}", key.key)
        })?;
    }
    for receipt in &proposal.receipts {
        let is_synced = disk.has_synced(Space::Receipts, &receipt_key(key, receipt.request), since_us, |_| true);
        require_known(is_synced, || {
            format!("{me} confirms a commit of {:?} without {receipt:?}", key.key)
        })?;
    }
    check_multipart(step, since_us, &proposal.uploads)
}

/// The key of a row of [`Space::Receipts`] (docs/internals/format.md).
pub fn receipt_key(key: &Place, request: RequestId) -> Vec<u8> {
    [&key.row_key()[..], &request.0.to_be_bytes()].concat()
}
