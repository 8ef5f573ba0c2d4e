//! Whether one row has all that another has (rules D3, D9, V2, V6). The checkers do not ask the core's merges, because
//! those are what they judge.

use holdfast_core::types::content::{AmendedHeader, SiblingKind};
use holdfast_core::types::ids::{ActorId, Dot, Tick};
use holdfast_core::types::paxos::AcceptorState;
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::types::storage::Space;
use holdfast_core::wire::format::rows::{decode, decode_part, decode_upload};

use crate::truth::row_history::RowValue;

/// The classes of rule V2. Each beats those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum VersionClass {
    Stored,
    Removed,
    Locked,
    RemovedByRound,
}

pub fn class_of(sibling: &Sibling) -> VersionClass {
    let (content, lock) = (&sibling.content, AmendedHeader::Lock);
    match content.kind {
        SiblingKind::Deleted if sibling.dot == Dot::default() => VersionClass::Removed,
        SiblingKind::Deleted => VersionClass::RemovedByRound,
        _ if content.is_amended(lock) || content.header(lock.name()).is_some() => VersionClass::Locked,
        _ => VersionClass::Stored,
    }
}

pub fn has_lock_fence(record: &Record) -> bool {
    record.context().tick_of(ActorId(u64::MAX - 1), Tick(0)).is_some()
}

/// Whether `held` is `other`, or a later state of it.
pub fn includes(held: &Record, other: &Record) -> bool {
    let has_amendments =
        |own: &Sibling, theirs: &Sibling| own.content.revision.number >= theirs.content.revision.number;
    if !held.context().includes(other.context()) {
        return false;
    }
    if !other.version().is_null() {
        let precedence = |one: &Sibling| (class_of(one), one.content.revision.is_found, one.dot);
        return held.newest().zip(other.newest()).is_some_and(|(own, theirs)| {
            precedence(own) >= precedence(theirs) && (class_of(own) > class_of(theirs) || has_amendments(own, theirs))
        });
    }
    // The siblings of a fenced record replace those of an unfenced one (rule V8).
    has_lock_fence(held) && !has_lock_fence(other)
        || held.siblings().iter().all(|own| match other.find(own.dot) {
            Some(theirs) => has_amendments(own, theirs),
            None => !own.is_covered_by(other.context()),
        })
}

/// Like [`includes`], for the rows of an upload or of a part.
pub fn includes_multipart(space: Space, held: &[u8], other: &[u8]) -> bool {
    if space == Space::Parts {
        let [held, other] = [held, other].map(|row| decode_part(row).ok().map(|part| part.stamp));
        return held >= other;
    }
    match (decode_upload(held), decode_upload(other)) {
        (Ok(held), Ok(other)) => {
            held.info.state >= other.info.state && held.info.commit_deadline_ms >= other.info.commit_deadline_ms
        }
        _ => false,
    }
}

/// Like [`includes`], for registers. One that is marked as lost casts no vote (rule C6).
pub fn includes_register(held: &[u8], other: &[u8]) -> bool {
    register_in(held).zip(register_in(other)).is_none_or(|(held, other)| {
        held.promised >= other.promised && held.accepted >= other.accepted && held.committed >= other.committed
    })
}

/// `None` if the row only marks a register as lost.
pub fn register_in(row: &[u8]) -> Option<AcceptorState> {
    decode("row of a round", row).ok()
}

/// `None` if the register is damaged. A key without a row has had no round.
pub fn register_of(value: RowValue) -> Option<AcceptorState> {
    (value.ok()?).map_or_else(|| Some(AcceptorState::default()), |row| register_in(&row))
}
