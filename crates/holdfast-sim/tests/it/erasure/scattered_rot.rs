//! Pieces that have rotted in different blocks still make a whole chunk (rules E5, U2).

use holdfast_core::layout::LayoutEdit::Drain;
use holdfast_core::types::erasure::{Piece, PieceId};
use holdfast_core::wire::request::Answer;

use super::one_chunk::{
    BLOCK_BYTES, CHUNK_BYTES, PARTITION, body, chunk, coded, commit, copied, edit, happens, is_at_rest, is_in_place,
    is_read, pieces, read_range, write,
};
use crate::members::MINUTE_MS;
use crate::small_cluster::{SmallCluster, node_at};

fn rot_block(cluster: &mut SmallCluster, at: usize, block: u32) {
    let id = PieceId {
        partition: PARTITION,
        chunk: chunk(),
        piece: pieces(cluster, at)[0],
    };
    assert!(cluster.nodes[at].1.corrupt_piece_at(id, block * BLOCK_BYTES));
}

fn is_read_by_blocks(cluster: &mut SmallCluster, at: usize) -> bool {
    (0..CHUNK_BYTES).step_by(BLOCK_BYTES as usize).all(|from| {
        let block = body().slice(from as usize..CHUNK_BYTES.min(from + BLOCK_BYTES) as usize);
        read_range(cluster, at, from, BLOCK_BYTES) == Answer::ChunkRead(block)
    })
}

fn is_drained(cluster: &mut SmallCluster, leaving: usize, at: usize) -> bool {
    edit(cluster, at, Drain(node_at(leaving)));
    happens(cluster, 2 * MINUTE_MS, |cluster| {
        is_at_rest(cluster.nodes[at].0.layout())
    })
}

/// No copy was whole, so the chunk counted as short. The drained member left with the only intact first block.
#[test]
fn a_drain_joins_the_intact_blocks_of_two_copies() {
    for is_noticed in [false, true] {
        let (mut cluster, [a, b]) = copied(None);
        write(&mut cluster, a);
        commit(&mut cluster, a);
        rot_block(&mut cluster, a, 0);
        rot_block(&mut cluster, b, 5);
        assert!(!is_noticed || is_read_by_blocks(&mut cluster, a));
        assert!(is_drained(&mut cluster, b, a));
        assert_eq!(pieces(&cluster, a), [Piece::Copy]);
        assert!(is_read(&mut cluster, a));
    }
}

#[test]
fn a_drain_joins_the_intact_blocks_of_fragments() {
    for leaving in 0..3 {
        let (mut cluster, roles @ [.., d]) = coded::<2, 1, 4>(None);
        write(&mut cluster, d);
        commit(&mut cluster, d);
        (0..3).for_each(|rank| rot_block(&mut cluster, roles[rank], rank as u32));
        assert!(is_drained(&mut cluster, roles[leaving], d));
        cluster.pass_ms(MINUTE_MS);
        assert!(is_read(&mut cluster, d) && is_in_place(&cluster, d));
    }
}

#[test]
fn a_block_that_is_rotten_in_all_copies_holds_up_no_drain() {
    let (mut cluster, [a, b]) = copied(None);
    write(&mut cluster, a);
    commit(&mut cluster, a);
    [a, b].into_iter().for_each(|at| rot_block(&mut cluster, at, 5));
    assert!(is_drained(&mut cluster, b, a));
    assert_eq!(pieces(&cluster, a), []);
}
