//! What direct transfers need from a node. In a direct transfer a client sends chunks to the nodes
//! that hold them, or reads them there.
//!
//! A node tells the homes of a chunk, authenticates grants, and finds ids for new parts such that
//! this node is a home of all their chunks. The id of a part determines where its chunks live, and
//! ids are random. So the node that receives a part draws ids until one fits. The bytes then cross
//! the network to one home only once, and from there to the others. The protocol does not change
//! (rule D9): the id might have been drawn anyway.

use holdfast_core::bodies::placement::Placement;
use holdfast_core::layout::Layout;
use holdfast_core::types::bucket::Copies;
use holdfast_core::types::content::CHUNK_BYTES;
use holdfast_core::types::erasure::BLOCK_BYTES;
use holdfast_core::types::ids::{ChunkId, NodeId, PartId};

use super::{Inner, RunningNode};
use crate::random::random_u128;

/// How many chunk positions the search for a local part id tries before it takes the best so far: about 2 ms. That is
/// enough for two chunks among hundreds of nodes. A part with very many chunks is never held by one node.
const POSITIONS_MAX: u32 = 16 * 1024;

/// Length of a grant's authentication code in bytes.
pub const GRANT_CODE_BYTES: usize = 16;

impl RunningNode {
    /// The members that hold bytes of a chunk: the homes of its copies, best first, or of its data fragments.
    /// Each of them can serve the whole chunk, and fetches what it lacks.
    #[must_use]
    pub fn chunk_homes(&self, n: Copies, chunk: ChunkId, chunk_length: u32) -> Vec<NodeId> {
        let layout = self.layout();
        let placement = Placement::of_chunk(&layout, chunk, n).with_length(chunk_length, BLOCK_BYTES);
        let data = placement.pieces().filter(|(piece, _)| !piece.is_parity());
        let homes: Vec<NodeId> = data.filter_map(|(_, home)| home).collect();
        if homes.is_empty() {
            // Falls back to all homes, because with as many parity as data fragments, no data fragment may have a home.
            return placement.homes().collect();
        }
        homes
    }

    /// The authentication code of a transfer grant. Every member computes the same code, and only
    /// members can.
    #[must_use]
    pub fn grant_code(&self, grant: &[u8]) -> [u8; GRANT_CODE_BYTES] {
        let key = self.identity().secret.derive("transfer grants");
        let mut code = [0; GRANT_CODE_BYTES];
        code.copy_from_slice(&blake3::keyed_hash(&key, grant).as_bytes()[..GRANT_CODE_BYTES]);
        code
    }
}

impl Inner {
    /// An id for a new part of this many chunks, such that this node is a home of all of them. If
    /// no such id is found, this node is a home of the first ones.
    pub(super) fn part_held_here(&self, n: Copies, chunks: u32) -> PartId {
        part_held_by(&self.layout(), self.identity.node, n, chunks, random_u128)
    }
}

fn part_held_by(layout: &Layout, node: NodeId, n: Copies, chunks: u32, mut draw: impl FnMut() -> u128) -> PartId {
    // A witness is a home of no chunk, so the search would use up all its draws for every part (rule W2).
    if layout.is_witness(node) {
        return PartId(draw());
    }
    let holds = |part: PartId, index: u32| {
        let copies = Placement::of_chunk(layout, ChunkId { part, index }, n);
        copies.with_length(CHUNK_BYTES, BLOCK_BYTES).is_home(node)
    };
    let mut left = POSITIONS_MAX;
    let mut best = (PartId(draw()), 0);
    let mut part = best.0;
    loop {
        let held = (0..chunks).take_while(|index| holds(part, *index)).count() as u32;
        if held > best.1 {
            best = (part, held);
        }
        left = left.saturating_sub(held + 1);
        if best.1 >= chunks || left == 0 {
            return best.0;
        }
        part = PartId(draw());
    }
}

#[cfg(test)]
mod tests {
    use holdfast_core::bodies::placement::chunk_position;
    use holdfast_core::layout::{Layout, Member};
    use holdfast_core::types::place::partition_of;

    use super::*;

    fn layout(nodes: u64) -> Layout {
        let member = |id| Member {
            id: NodeId(id),
            name: format!("node-{id}"),
            zone: "z".to_owned(),
            host: format!("host-{id}"),
            capacity_bytes: 1 << 40,
            is_witness: false,
        };
        Layout::new((1..=nodes).map(member).collect(), 10)
    }

    /// A counter spread over all bits: random enough for a test that must be repeatable.
    fn drawn() -> impl FnMut() -> u128 {
        let mut count = 0_u128;
        move || {
            count += 1;
            count.wrapping_mul(0x9E37_79B9_7F4A_7C15_F39C_C060_5CED_C835)
        }
    }

    #[test]
    fn the_receiving_node_is_a_home_of_all_chunks_of_a_part() {
        for nodes in [1, 3, 5, 40] {
            let layout = layout(nodes);
            for node in layout.members() {
                let part = part_held_by(&layout, node.id, 3.into(), 2, drawn());
                for index in 0..2 {
                    let position = chunk_position(ChunkId { part, index });
                    let partition = partition_of(position, layout.partition_bits());
                    assert!(layout.is_home(node.id, partition, 3), "{nodes} nodes, chunk {index}");
                }
            }
        }
    }

    #[test]
    fn a_witness_does_not_search_for_a_part_id() {
        let mut members = layout(3).members().to_vec();
        members[2].is_witness = true;
        let part = part_held_by(&Layout::new(members, 4), NodeId(3), 3.into(), 2, {
            let mut only = Some(7);
            move || only.take().expect("one draw is enough")
        });
        assert_eq!(part, PartId(7));
    }

    #[test]
    fn the_search_for_a_part_id_ends_when_no_node_can_hold_everything() {
        let layout = layout(40);
        let mut draws = 0;
        let mut draw = drawn();
        let count = || {
            draws += 1;
            draw()
        };
        part_held_by(&layout, NodeId(1), 3.into(), 1_280, count);
        assert!(draws <= POSITIONS_MAX + 1, "{draws}");
    }
}
