//! Decides again which homes a stand-in owes a chunk to, after the layout has changed or the hint was
//! damaged (rules H2, H3).

use alloc::vec::Vec;

use crate::bodies::placement::Placement;
use crate::replica::chunks::keys::parse_chunk_key;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::ids::NodeId;

/// Rewrites a damaged hint so that it names all other homes of its chunk. Returns whether the row was
/// written.
pub(crate) fn owe_chunk_anew(step: &mut ReplicaStep<'_>, key: &[u8]) -> bool {
    let Some((partition, id)) = parse_chunk_key(key) else {
        return false;
    };
    let Ok(header) = step.chunks().header(partition, id) else {
        return false;
    };
    let mut others: Vec<NodeId> = match header.filter(|header| !step.buckets().is_lost(header.owner.bucket)) {
        Some(header) => match step.buckets().known_n(header.owner.bucket) {
            Some(n) => Placement::of_partition(step.layout(), partition, n).homes().collect(),
            None => return false,
        },
        None if step.chunks().are_changing(partition) => return false,
        // A chunk that was never stored, is gone, or has lost its bucket is owed to no home.
        None => Vec::new(),
    };
    others.retain(|home| *home != step.me());
    others.sort_unstable();
    step.hints_mut().replace_damaged_chunk_hint(key, &others);
    true
}

/// Removes former homes from a hint (rule H2). New homes get the chunk when the layout is settled. `None`:
/// the hint cannot be updated yet, and the caller must retry.
pub(crate) fn redirect_chunk_hint(step: &mut ReplicaStep<'_>, key: &[u8]) -> Option<()> {
    let ((partition, id), before) = (parse_chunk_key(key)?, step.hints().read_chunk_hint(key).ok()?);
    let mut after = before.clone();
    match step.chunks().header(partition, id) {
        Ok(Some(header)) if !step.buckets().is_lost(header.owner.bucket) => {
            let placement =
                Placement::of_partition(step.layout(), partition, step.buckets().known_n(header.owner.bucket)?);
            after.retain(|home| placement.is_home(*home));
        }
        _ if step.chunks().are_changing(partition) => return None,
        _ => after.clear(),
    }
    step.hints_mut().write_chunk_hint(key, &before, &after);
    Some(())
}
