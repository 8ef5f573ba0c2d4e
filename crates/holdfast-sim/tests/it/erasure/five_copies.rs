//! A raised default serves and heals without two disks (rule T2), and its writes stay cheap without one (rule T3).

use bytes::Bytes;
use holdfast_core::layout::LayoutEdit::{self, Remove};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::erasure::Piece;
use holdfast_core::types::ids::{BucketId, ObjectKey};
use holdfast_core::types::place::Place;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::{Answer, Request, WriteChunk};

use super::one_chunk::{
    BLOCK_BYTES, body, chunk, commit, copied, destroy, edit, happens, holdings, is_at_rest, is_in_place, is_read,
    is_write, on_hosts, pieces, raised, survives, survives_loss_of, wait_for, wait_for_layout, write, write_as,
};
use crate::members::{edits, replace};
use crate::one_key::{read, register_bucket, sloppy_value};
use crate::planted::holds_only_without;
use crate::small_cluster::{PARTITION_BITS, SmallCluster, key, must_hold, node_at, put, settings};

/// Too short for any code.
fn short_body() -> Bytes {
    body().slice(..BLOCK_BYTES as usize)
}

/// Which of these nodes hold a copy of the chunk.
fn copy_holders(cluster: &SmallCluster, nodes: &[usize]) -> Vec<usize> {
    let has_copy = |at: &usize| pieces(cluster, *at).contains(&Piece::Copy);
    nodes.iter().copied().filter(has_copy).collect()
}

fn raise(cluster: &mut SmallCluster) {
    edit(cluster, 0, LayoutEdit::default_copies(5));
    wait_for_layout(cluster, 0, |layout| layout.default_n() == [5; 2] && is_at_rest(layout));
}

/// Tagging failed with two dead disks, because only the clients' buckets had five copies.
#[test]
fn a_hidden_bucket_takes_writes_without_two_of_its_homes() {
    must_hold(on_hosts::<4, 2, 6, 1>(None), |cluster, _| {
        let hidden = BucketSettings {
            id: BucketId(6),
            sloppy: false,
            ..settings(2)
        };
        register_bucket(cluster, "_beside", hidden);
        raise(cluster);
        let tags = ObjectKey {
            bucket: hidden.id,
            key: "tags".into(),
        };
        let partition = Place::of_object(&hidden, &tags, PARTITION_BITS).partition;
        let list = Vec::from_iter(
            cluster
                .layout
                .preference_list(partition)
                .map(|node| node.0 as usize - 1),
        );
        list[..2].iter().for_each(|home| cluster.isolate(*home));
        matches!(cluster.ask(list[2], put(hidden, tags)), Answer::Put(_))
    });
}

#[test]
fn raising_the_default_completes_older_writes_and_adds_no_copies_of_chunks() {
    let (mut cluster, ranks @ [a, b, c, ..]) = copied::<5>(None);
    write(&mut cluster, a);
    commit(&mut cluster, a);
    raise(&mut cluster);
    assert_eq!(copy_holders(&cluster, &ranks), [a, b, c]);
    let has_record = |at: &usize| crate::one_key::stored(&cluster, *at, "k").is_some();
    assert!(ranks.iter().all(has_record));
}

/// Filling stood at two thirds, because it wanted two of the first three homes as its sources.
#[test]
fn two_dead_disks_are_replaced_without_giving_up() {
    holds_only_without(
        Planted::FillingWaitsForThree,
        raised::<4, 6, 1>,
        |cluster, [a, b, c, ..]| {
            write(cluster, a);
            commit(cluster, a);
            (0..2).for_each(|_| cluster.add_spare());
            cluster.pass_ms(10_000);
            [a, b].into_iter().for_each(|home| destroy(cluster, home));
            let change = edits(&[Remove(node_at(a)), Remove(node_at(b)), replace(a, 6), replace(b, 7)]);
            cluster.change(c, change).expect("chosen");
            happens(cluster, 60_000, |cluster| is_at_rest(cluster.nodes[c].0.layout()))
                && is_in_place(cluster, c)
                && read(cluster, c, 2) == ["large"]
        },
    );
}

#[test]
fn two_of_five_hosts_write() {
    must_hold(raised::<6, 10, 5>(None), |cluster, _| {
        (0..10).filter(|at| at % 5 >= 2).for_each(|at| cluster.isolate(at));
        matches!(
            cluster.ask(0, Request::Put(sloppy_value("minority", 2))),
            Answer::Put(_)
        )
    });
}

#[test]
fn two_of_three_hosts_take_the_copies_of_a_chunk() {
    for body in [body(), short_body()] {
        holds_only_without(
            Planted::FallbackNeedsThreeHosts,
            raised::<4, 9, 3>,
            |cluster, ranks @ [a, b, ..]| {
                (0..9).filter(|at| at % 3 == a % 3).for_each(|at| cluster.isolate(at));
                let write = WriteChunk {
                    settings: settings(2),
                    owner: key("k"),
                    id: chunk(),
                    commit_deadline_ms: u64::MAX,
                    body: body.clone(),
                };
                cluster.ask(b, Request::WriteChunk(write)) == Answer::ChunkWritten
                    && copy_holders(cluster, &ranks).len() == 3
            },
        );
    }
}

/// The stand-in loses its power, so only a synced row of its worklist can bring the fragment home.
#[test]
fn the_fragment_of_an_absent_home_waits_on_a_disk_outside_the_stripe() {
    let (mut cluster, ranks @ [a, b, .., outsider]) = raised::<4, 7, 1>(None);
    cluster.loses_comparisons = true;
    cluster.isolate(b);
    write(&mut cluster, a);
    cluster.cut_power(outsider);
    assert!(copy_holders(&cluster, &ranks).is_empty() && survives(&cluster, 2));
    cluster.restart(b);
    wait_for(&mut cluster, |cluster| is_in_place(cluster, a));
}

#[test]
fn a_reader_finds_the_fragment_on_a_stand_in() {
    let (mut cluster, [a, b, c, d, .., first, second]) = raised::<4, 8, 1>(None);
    cluster.failing_chunks = vec![b, first];
    write(&mut cluster, a);
    assert_eq!(
        (pieces(&cluster, second).len(), holdings(&cluster).concat().len()),
        (1, 6)
    );
    [c, d].into_iter().for_each(|home| destroy(&mut cluster, home));
    assert!(is_read(&mut cluster, a));
}

/// With one disk that took no writes, five fragments were acknowledged, and two lost disks made them useless.
#[test]
fn without_a_disk_outside_the_stripe_three_copies_protect_the_write() {
    holds_only_without(
        Planted::TwoFragmentsOnOneDisk,
        raised::<4, 6, 1>,
        |cluster, ranks @ [a, b, c, d, ..]| {
            cluster.failing_chunks = vec![b];
            write(cluster, a);
            survives(cluster, 2) && copy_holders(cluster, &ranks) == [a, c, d]
        },
    );
}

/// A home and the third disk of its host are away. Any stand-in would put three fragments on one host.
#[test]
fn the_fragments_of_stand_ins_survive_the_loss_of_a_host() {
    holds_only_without(
        Planted::FragmentStandInIgnoresHosts,
        raised::<4, 9, 3>,
        |cluster, [a, b, _, _, _, _, outsiders @ ..]| {
            let beside = outsiders.into_iter().filter(|at| at % 3 == a % 3);
            beside.chain([a]).for_each(|at| cluster.isolate(at));
            write(cluster, b);
            (0..3).all(|host| survives_loss_of(cluster, |at| at % 3 == host))
        },
    );
}

#[test]
fn a_stand_in_on_the_host_of_the_absent_home_spares_the_copies() {
    for rank in 0..3 {
        let (mut cluster, ranks) = raised::<4, 9, 3>(None);
        cluster.isolate(ranks[rank]);
        write(&mut cluster, ranks[4]);
        assert!(copy_holders(&cluster, &ranks).is_empty() && survives(&cluster, 2));
    }
}

#[test]
fn a_short_chunk_has_three_copies_whichever_homes_are_away() {
    for away in 0..3 {
        let (mut cluster, ranks) = raised::<4, 6, 1>(None);
        cluster.loses_comparisons = true;
        ranks[..away].iter().for_each(|home| cluster.isolate(*home));
        write_as(&mut cluster, ranks[5], chunk(), short_body());
        cluster.pass_ms(10_000);
        assert_eq!(copy_holders(&cluster, &ranks), ranks[away..away + 3]);
        ranks[..away].iter().for_each(|home| cluster.restart(*home));
        wait_for(&mut cluster, |cluster| copy_holders(cluster, &ranks) == ranks[..3]);
    }
}

#[test]
fn a_further_copy_follows_one_that_is_late() {
    let (mut cluster, ranks @ [a, b, ..]) = raised::<4, 6, 1>(None);
    cluster.stall_chunks(b, is_write);
    write_as(&mut cluster, a, chunk(), short_body());
    assert!(survives(&cluster, 2));
    cluster.resume_chunks();
    wait_for(&mut cluster, |cluster| copy_holders(cluster, &ranks) == ranks[..3]);
}
