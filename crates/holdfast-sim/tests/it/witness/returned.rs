//! A server returns after single copies were accepted, and one machine is lost before the second copies exist (rule W3).

use holdfast_core::layout::LayoutEdit::{AcceptSingleCopies, Remove};
use holdfast_core::layout::{LayoutEdit, LayoutRefusal};

use super::{
    FIRST, HOSTS, Machines, OBJECTS, SECOND, WITNESS, change, cut, lie_on, links_of, mend, must_read,
    must_regain_budget, servers, write,
};
use crate::members::{edits, replace};
use crate::small_cluster::{SmallCluster, node_at};

/// The second server is back, but stores no chunk, so the handover does not end.
fn returned(disks: [usize; 2]) -> (SmallCluster, Machines) {
    let (mut cluster, machines) = servers(disks, None);
    let away = links_of(&machines, SECOND);
    cut(&mut cluster, &away);
    cluster.pass_ms(10_000);
    let absent = machines[SECOND].iter().copied().map(node_at).collect();
    change(&mut cluster, 0, &[AcceptSingleCopies(absent)]);
    cluster.pass_ms(5_000);
    write(&mut cluster, &[0], OBJECTS);
    cluster.failing_chunks.clone_from(&machines[SECOND]);
    mend(&mut cluster, &away);
    cluster.pass_ms(12_000);
    assert!(cluster.nodes[0].0.layout().uncovered_members().is_empty());
    assert!(lie_on(&cluster, &machines, OBJECTS, &[FIRST]));
    (cluster, machines)
}

/// Destroys a server, lets a new one join in its place, and returns the edits that replace it.
fn destroy(cluster: &mut SmallCluster, machines: &mut Machines, lost: usize) -> Vec<LayoutEdit> {
    let (entrance, old) = (machines[WITNESS][0], machines[lost].clone());
    machines[lost] = Vec::from_iter(cluster.nodes.len()..cluster.nodes.len() + old.len());
    for _ in &old {
        cluster.add_spare_through(entrance, HOSTS[lost], false);
    }
    cluster.pass_ms(10_000);
    old.iter().for_each(|at| cluster.isolate(*at));
    cluster.pass_ms(30_000);
    let pairs = old.iter().zip(&machines[lost]);
    Vec::from_iter(pairs.flat_map(|(old, new)| [Remove(node_at(*old)), replace(*old, *new)]))
}

/// Its replacement needed `--give-up`, although it held no single copy.
#[test]
fn the_server_that_was_away_is_replaced_without_giving_up() {
    for disks in [[1, 1], [2, 2]] {
        let (mut cluster, mut machines) = returned(disks);
        cluster.restart(0);
        cluster.pass_ms(10_000);
        let replacements = destroy(&mut cluster, &mut machines, SECOND);
        assert!(!cluster.nodes[0].0.budget().is_exceeded);
        change(&mut cluster, 0, &replacements);
        assert!(!cluster.nodes[0].0.budget().is_exceeded);
        must_regain_budget(&mut cluster, 0);
        assert!(lie_on(&cluster, &machines, OBJECTS, &[FIRST, SECOND]));
        must_read(&mut cluster, 0, OBJECTS);
    }
}

#[test]
fn the_server_with_the_single_copies_is_not() {
    let (mut cluster, mut machines) = returned([1, 1]);
    let replacements = destroy(&mut cluster, &mut machines, FIRST);
    let refusal = cluster.change(machines[WITNESS][0], edits(&replacements));
    assert!(matches!(refusal, Err(LayoutRefusal::WouldLoseData(_))), "{refusal:?}");
}
