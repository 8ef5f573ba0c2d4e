//! Divides the index shards of each bucket among the members.
//!
//! Shards are dealt in turn. A bucket has only about two for each member, so hashing would give some member several
//! times its share, and a pass would take as long as that member.

use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::planted::Planted;

use super::is_mine;
use crate::backend::Backend;

/// The shards of a bucket that are assigned to this node. A witness gets none.
pub(crate) fn own_shards(backend: &Backend, bucket: &Bucket) -> Vec<u16> {
    let (mut view, shards) = (backend.server.view(), 0..bucket.settings.shards);
    // A machine on half of its disks gets no work.
    if view.half.is_some() || backend.client.is_planted(Planted::WorkNotShared) {
        return if is_mine(backend, &bucket.name) {
            shards.collect()
        } else {
            Vec::new()
        };
    }
    view.members.retain(|member| !member.is_witness);
    view.members.sort_by_key(|member| member.id);
    let is_up = Vec::from_iter(view.members.iter().map(|member| member.up));
    let first_turn = usize::from(bucket.settings.id.0 as u16);
    let owner = |shard: u16| member_in_turn(&is_up, first_turn + usize::from(shard)).map(|at| view.members[at].id);
    shards.filter(|shard| owner(*shard) == Some(view.node)).collect()
}

/// The member that round-robin assigns to position `turn`. Only a down member's positions are reassigned.
fn member_in_turn(is_up: &[bool], turn: usize) -> Option<usize> {
    let regular = turn.checked_rem(is_up.len())?;
    if is_up[regular] {
        return Some(regular);
    }
    let up = || (0..is_up.len()).filter(|at| is_up[*at]);
    up().nth((regular + turn / is_up.len()).checked_rem(up().count())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_others_keep_their_shards_and_share_those_of_a_member_that_is_down() {
        let owners = |is_up: [bool; 3]| Vec::from_iter((0..6).filter_map(|turn| member_in_turn(&is_up, turn)));
        assert_eq!(owners([true; 3]), [0, 1, 2, 0, 1, 2]);
        assert_eq!(owners([true, false, true]), [0, 2, 2, 0, 0, 2]);
        assert!(owners([false; 3]).is_empty());
    }
}
