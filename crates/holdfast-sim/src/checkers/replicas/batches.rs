//! *No batch takes a row back, and rows that belong together change together* (rules D3, D9, V2, V6, V8, B3, C5, C7).
//!
//! Other homes hide one disk's mistake from clients, and a comparison mends it before the run ends. So each batch is
//! judged as it is written.

use holdfast_core::registry::Registry;
use holdfast_core::types::bucket::Copies;
use holdfast_core::types::content::{AmendedHeader, BodyForm};
use holdfast_core::types::ids::SYSTEM_BUCKET;
use holdfast_core::types::place::Place;
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::format::rows::decode_entry;

use super::inclusion::{has_lock_fence, includes, includes_multipart, register_in, register_of};
use super::{MemberStep, Objection, Ruling, Rulings, UNKNOWN_PAST, require};
use crate::promise::Promise;
use crate::truth::row_history::{BatchChange, record_in};

/// Checks one of the `writes` of a step.
pub fn check(step: &MemberStep<'_>, write: &BatchChange, writes: &[BatchChange], verdicts: &mut Rulings) {
    let Some((place, _)) = Place::parse(&write.key) else {
        return;
    };
    let in_batch = |space: Space, key: &[u8]| {
        (writes.iter()).rfind(|other| other.seq == write.seq && other.space == space && other.key == key)
    };
    match write.space {
        Space::Rows | Space::Hints => {
            let after = write.after.as_ref().and_then(|row| record_in(write.space, row));
            if place.bucket == SYSTEM_BUCKET && write.space == Space::Rows && after.is_some() {
                verdicts.push((Promise::RegistryFits, check_registry(step, &place)));
            }
            let fenced = after.as_ref().and_then(|after| check_lock_fence(step, &place, after));
            verdicts.extend(fenced.map(|verdict| (Promise::NullLocksFenced, verdict)));
            let Ok(before) = &write.before else {
                return verdicts.push((Promise::RowsGrow, Err(UNKNOWN_PAST)));
            };
            let before = before.as_ref().and_then(|row| record_in(write.space, row));
            if let (Some(before), Some(after)) = (&before, &after) {
                // Garbage collection makes a context forget lives, and has its own checkers (rule G3).
                let holds = includes(after, before) || place.version.is_null() && after.siblings() == before.siblings();
                let what = || format!("{} turns {before:?} into {after:?}", step.me);
                verdicts.push((Promise::RowsGrow, require(holds, what)));
            }
            let records = [before, after].map(Option::unwrap_or_default);
            let bodies = if write.space == Space::Rows {
                Space::Bodies
            } else {
                Space::HintBodies
            };
            let verdict = check_bodies(step, &place, &records, |key| in_batch(bodies, key));
            verdicts.push((Promise::RecordsWhole, verdict));
        }
        Space::Uploads | Space::Parts => {
            if let (Ok(Some(before)), Some(after)) = (&write.before, &write.after) {
                let what = || format!("{} takes a row of {:?} of {:?} back", step.me, write.space, place.key);
                let holds = includes_multipart(write.space, after, before);
                verdicts.push((Promise::RowsGrow, require(holds, what)));
            }
        }
        Space::Registers => verdicts.push((Promise::RegistersKept, check_register(step, &place, write))),
        Space::Proposals if write.after.is_none() => {
            verdicts.push((Promise::RegistersKept, check_proposal_row(step, &place)));
        }
        _ => {}
    }
}

/// Without the fence, a delayed write from before the bucket had object lock would replace the locked sibling. `None`
/// unless this is a null version whose lock a client has changed.
fn check_lock_fence(step: &MemberStep<'_>, place: &Place, record: &Record) -> Option<Ruling> {
    let is_locked = |own: &&Sibling| place.version.is_null() && own.content.is_amended_by_client(AmendedHeader::Lock);
    let locked = record.siblings().iter().find(is_locked)?;
    if locked.dot.is_imported() && !has_lock_fence(record) {
        return Some(Err(Objection::Declined("an import may have brought the first lock")));
    }
    Some(require(has_lock_fence(record), || {
        format!("{} stores {locked:?} of {:?} without a lock fence", step.me, place.key)
    }))
}

fn check_bodies<'a>(
    step: &MemberStep<'_>,
    place: &Place,
    [before, after]: &[Record; 2],
    body_write: impl Fn(&[u8]) -> Option<&'a BatchChange>,
) -> Ruling {
    let has_body = |sibling: &&Sibling| sibling.content.body != BodyForm::Empty;
    for sibling in before.siblings().iter().chain(after.siblings()).filter(has_body) {
        let (was_there, is_there) = (before.find(sibling.dot).is_some(), after.find(sibling.dot).is_some());
        let holds = match body_write(&place.body_key(sibling.dot)).map(|write| &write.after) {
            Some(Some(body)) => is_there && sibling.content.is_body(body),
            Some(None) => !is_there,
            None if was_there == is_there => true,
            // A round or a handover goes on without a body that no home can repair (rules U1, U2).
            None if is_there && step.disks.has_damage() => {
                return Err(Objection::Declined("the body may have rotted everywhere"));
            }
            None => false,
        };
        require(holds, || {
            format!(
                "{} does not change {sibling:?} of {:?} together with its body",
                step.me, place.key
            )
        })?;
    }
    Ok(())
}

/// The registry in memory must have what the disk has after the step.
fn check_registry(step: &MemberStep<'_>, place: &Place) -> Ruling {
    let store = step.disk().store;
    let stored = || {
        let record = record_in(Space::Rows, &store.get(Space::Rows, &place.row_key()).ok()??)?;
        decode_entry(
            store
                .get(Space::Bodies, &place.body_key(record.visible()?.dot))
                .ok()??,
        )
        .ok()
    };
    let stored = stored().ok_or(Objection::Declined("the row has no readable entry"))?;
    let cached = step.node.registry().entry(&place.key);
    // A registry shows no entry that is deleted.
    let mut alone = Registry::default();
    alone.apply(stored.clone());
    require(cached == alone.entry(&place.key), || {
        format!("{} stores {stored:?}, but its registry has {cached:?}", step.me)
    })
}

fn check_register(step: &MemberStep<'_>, place: &Place, write: &BatchChange) -> Ruling {
    if write.after.is_some() {
        return check_proposal_row(step, place);
    }
    let before = write.before.clone().ok().flatten().and_then(|row| register_in(&row));
    let copies = Copies::of(place.bucket, before.ok_or(UNKNOWN_PAST)?.n);
    require(!step.node.layout().is_home(step.me, place.partition, copies), || {
        format!(
            "{} removes its register of {:?}, although it is a home",
            step.me, place.key
        )
    })
}

/// An accepted proposal must stay on the disk until it is committed.
fn check_proposal_row(step: &MemberStep<'_>, place: &Place) -> Ruling {
    let (store, key) = (step.disk().store, place.row_key());
    let register = register_of(store.get(Space::Registers, &key)).ok_or(UNKNOWN_PAST)?;
    require(
        !register.is_unfinished() || store.get(Space::Proposals, &key) != Ok(None),
        || format!("{} has {register:?} for {:?}, but no proposal", step.me, place.key),
    )
}
