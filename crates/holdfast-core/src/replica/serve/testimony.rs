//! Reports this member's hints and the outages that it has seen, for a read that cannot reach R homes (rule Q6).

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::replica::layouts::HandoverStage;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::ids::Tick;
use crate::types::member::testimony::Testimony;
use crate::types::place::{Place, VERSION_TAG, after_prefix};
use crate::types::storage::{ReadError, Space, Visit};
use crate::wire::format::hint::decode_hint;
use crate::wire::load::Load;

/// The most hinted versions of one key that this member reads for a get that cannot reach R homes (rule Q6).
const VERSION_HINTS_MAX: usize = 64;

/// The rows that must be loaded before [`testify`] runs for a get.
pub(super) fn load_for_testimony(step: &ReplicaStep<'_>, place: &Place) -> Load {
    if !step.hints().index().are_of(place.partition) {
        return Load::NONE;
    }
    let [from, to] = version_range(place);
    Load::row(Space::Hints, &place.row_key()).and(Load::range(Space::Hints, &from, &to, VERSION_HINTS_MAX))
}

/// Reports the outages that this member has seen and, for a get, its hints of the key.
pub(super) fn testify(step: &ReplicaStep<'_>, place: Option<&Place>) -> Result<Testimony, ReadError> {
    let mut testimony = step.membership().observer.testimony();
    // A former home may have taken writes as a home during those absences, and then it has stored no hints for them.
    if may_hold_former_rows(step) {
        testimony.seen_leaving.clear();
    }
    if let Some(place) = place {
        add_hints_of_key(step, place, &mut testimony)?;
        // A former home may keep a row that is newer than any hint, and answers no read with it.
        if may_hold_former_rows(step) && step.buckets().is_home(place.partition, place.bucket) != Some(true) {
            testimony.former_tick = Tick(u64::MAX);
        }
    }
    Ok(testimony)
}

/// Whether this member may have rows of which it is no home (rule L5). A joint layout drops no rows, even if its
/// handover has gone on to the chunks.
pub(super) fn may_hold_former_rows(step: &ReplicaStep<'_>) -> bool {
    step.layout().is_joint()
        || step.layouts().handover() <= HandoverStage::Rows
        || step.layouts().may_have_missed_rows()
}

/// The range of row keys that holds an object's versions with an id. The null version lies outside it.
fn version_range(place: &Place) -> [Vec<u8>; 2] {
    let from = place.tagged_key(VERSION_TAG);
    [from.clone(), after_prefix(from)]
}

/// Adds to this node's report for a get whether it holds a hint for the key, and for which homes (rule Q6).
fn add_hints_of_key(step: &ReplicaStep<'_>, place: &Place, testimony: &mut Testimony) -> Result<(), ReadError> {
    // A new home reports no hints until it has redirected them, because it answers from its rows (rule H2).
    let is_redirecting = step.layouts().handover() == HandoverStage::Hints
        && step.buckets().is_home(place.partition, place.bucket) == Some(true);
    if is_redirecting || !step.hints().index().are_of(place.partition) {
        return Ok(());
    }
    if let Some(hint) = step.hints().read(place)? {
        (testimony.owed, testimony.hinted) = (hint.owed, hint.record.context().clone());
    }
    if !place.version.is_null() {
        return Ok(());
    }
    // The get may want any version, so report the homes that the key's hints are for; if too many, those of all hints.
    let [from, to] = version_range(place);
    let (mut owed, mut count) = (BTreeSet::from_iter(testimony.owed.drain(..)), 0);
    step.io().storage.scan(Space::Hints, &from, &to, &mut |_, row| {
        owed.extend(decode_hint(row).into_iter().flat_map(|hint| hint.owed));
        count += 1;
        if count < VERSION_HINTS_MAX {
            return Visit::Next;
        }
        owed.extend(step.hints().index().all().map(|owed| owed.home));
        Visit::Stop
    })?;
    testimony.owed.extend(owed);
    Ok(())
}
