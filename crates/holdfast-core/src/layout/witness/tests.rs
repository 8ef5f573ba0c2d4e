//! Layouts of two servers and a witness: their homes, votes, encoding, changes and budget.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use alloc::{format, vec};

use super::WitnessMisfit;
use crate::layout::LayoutEdit::{
    AcceptSingleCopies, Add, Cancel, CancelConversion, Drain, Join, Remove, Replace, Update,
};
use crate::layout::{
    Budget, CodeChoice, CodeFacts, DEFAULT_COPIES, Layout, LayoutChange, LayoutDecodeError, LayoutEdit, LayoutRefusal,
    Losses, Member, MemberRole, N_ALL, N_RAISED, QuorumsInUse, Service, ZoneSettings,
};
use crate::types::codec::DecodeError;
use crate::types::erasure::Code;
use crate::types::ids::{BucketId, NodeId, Partition};
use crate::types::quorum::{QuorumState, Vote, ZoneRule, majority};

const PARTITION_BITS: u8 = 6;
/// The first disk of each server, and the witness. The tens of an id name its machine.
const FIRST: NodeId = NodeId(1);
const SECOND: NodeId = NodeId(11);
const WITNESS: NodeId = NodeId(21);
const NEW_WITNESS: NodeId = NodeId(31);
const NEW_SERVER: NodeId = NodeId(41);
/// The numbers of disks of the two servers.
const SHAPES: [[u64; 2]; 4] = [[1, 1], [6, 6], [1, 6], [6, 1]];

const fn machine_of(node: NodeId) -> u64 {
    node.0 / 10
}

fn member(id: NodeId) -> Member {
    Member {
        id,
        name: format!("n{}", id.0),
        zone: "z".into(),
        host: format!("h{}", machine_of(id)),
        capacity_bytes: 1_000,
        is_witness: [WITNESS, NEW_WITNESS].contains(&id),
    }
}

fn disks(first: NodeId, count: u64) -> Vec<NodeId> {
    (first.0..first.0 + count).map(NodeId).collect()
}

fn machines([first, second]: [u64; 2]) -> [Vec<NodeId>; 3] {
    [disks(FIRST, first), disks(SECOND, second), vec![WITNESS]]
}

fn founded_with(shape: [u64; 2], member: impl Fn(NodeId) -> Member) -> Layout {
    let members = machines(shape).concat().into_iter().map(member).collect();
    if shape == [1, 1] {
        Layout::new(members, PARTITION_BITS)
    } else {
        Layout::of_disks(members, PARTITION_BITS)
    }
}

fn founded(shape: [u64; 2]) -> Layout {
    founded_with(shape, member)
}

fn in_three_sites(shape: [u64; 2]) -> Layout {
    founded_with(shape, |id| Member {
        zone: format!("z{}", machine_of(id)),
        ..member(id)
    })
}

fn quorums() -> QuorumsInUse {
    [(3, 2), (N_ALL, N_ALL)].into()
}

fn after(layout: &Layout, edits: &[LayoutEdit]) -> Result<Layout, LayoutRefusal> {
    let change = LayoutChange {
        edits: edits.to_vec(),
        ..LayoutChange::default()
    };
    layout.changed(&change, &quorums())
}

/// Also checks the invariants between the two layouts, among which is that the new one decodes as it was encoded.
fn edited(layout: &Layout, edits: &[LayoutEdit]) -> Layout {
    let next = after(layout, edits).expect("allowed");
    next.assert_follows(layout);
    next
}

fn settled(joint: &Layout) -> Layout {
    let next = joint.settled();
    next.assert_follows(joint);
    next
}

fn with_spares(layout: &Layout, spares: &[NodeId]) -> Layout {
    let join = |id: &NodeId| Join(member(*id), format!("n{}:1", id.0));
    edited(layout, &Vec::from_iter(spares.iter().map(join)))
}

fn chunk_homes(layout: &Layout, partition: Partition) -> BTreeSet<NodeId> {
    layout.homes(partition, layout.chunk_copies(DEFAULT_COPIES)).collect()
}

fn budget(layout: &Layout, down: &[NodeId]) -> Budget {
    let losses = Losses {
        down: down.iter().copied().collect(),
        ..Losses::default()
    };
    layout.budget(&CodeFacts::default(), &losses)
}

fn is_registry_majority(layout: &Layout, up: &[NodeId]) -> bool {
    let mut tally = layout.tally(Partition(7), N_ALL, majority);
    up.iter().for_each(|node| tally.set(*node, Vote::Yes));
    tally.verdict() == QuorumState::Met
}

fn four_and_two() -> Code {
    Code::new(4, 2).expect("a code")
}

/// A machine of six disks with 4+2 and N=5, beside which a second server and a witness wait as spares.
fn before_growth(second_disks: u64) -> (Layout, Vec<LayoutEdit>) {
    let alone = Layout::of_disks(disks(FIRST, 6).into_iter().map(member).collect(), PARTITION_BITS);
    let coded = alone.with_default_code(four_and_two()).expect("six disks");
    let spares = [disks(SECOND, second_disks), vec![WITNESS]].concat();
    let waiting = with_spares(&coded.with_raised_default(), &spares);
    (waiting, spares.into_iter().map(Add).collect())
}

/// Each chunk has a home on each server, and each record a third one on the witness, whatever N the bucket asks for.
#[track_caller]
fn assert_has_the_shape(layout: &Layout) {
    for partition in layout.partitions() {
        let homes = layout.new_homes(partition, DEFAULT_COPIES);
        assert_eq!(homes[2..], [WITNESS]);
        assert_eq!(layout.new_homes(partition, 5), homes);
        assert_eq!(layout.new_homes(partition, 1), &homes[..1]);
        assert_eq!(layout.new_homes(partition, layout.chunk_copies(5.into())), &homes[..2]);
        let servers = Vec::from_iter(chunk_homes(layout, partition).into_iter().map(machine_of));
        assert_eq!(servers, [0, 1]);
    }
    let voters = Vec::from_iter(layout.voters());
    assert_eq!(voters, layout.new_homes(Partition(0), DEFAULT_COPIES));
}

#[test]
fn chunks_lie_on_both_servers_and_records_also_on_the_witness() {
    for shape in SHAPES {
        // The witness's disk gives it no share, even if it is the largest.
        let unequal = founded_with(shape, |id| Member {
            capacity_bytes: 1_000 << (2 * machine_of(id)),
            ..member(id)
        });
        for layout in [founded(shape), in_three_sites(shape), unequal] {
            assert_has_the_shape(&layout);
            let used = BTreeSet::from_iter(layout.partitions().flat_map(|at| chunk_homes(&layout, at)));
            assert_eq!(Vec::from_iter(used), machines(shape)[..2].concat());
        }
    }
}

#[test]
fn only_the_smaller_server_limits_the_capacity() {
    let with_capacities = |capacities: [u64; 3]| {
        founded_with([1, 1], |id| Member {
            capacity_bytes: capacities[machine_of(id) as usize],
            ..member(id)
        })
    };
    assert_eq!(with_capacities([1_000, 1_000, 1]).unusable_bytes(3), 0);
    assert_eq!(with_capacities([1_000, 3_000, 9_000]).unusable_bytes(3), 2_000);
}

#[test]
fn any_two_machines_are_a_majority_and_no_single_one_is() {
    for shape in SHAPES {
        let (layout, machines) = (founded(shape), machines(shape));
        let everyone = machines.concat();
        for machine in &machines {
            let others = Vec::from_iter(everyone.iter().copied().filter(|node| !machine.contains(node)));
            assert!(is_registry_majority(&layout, &others) && !is_registry_majority(&layout, machine));
            assert_eq!(layout.voters().filter(|voter| machine.contains(voter)).count(), 1);
        }
        assert_eq!(Vec::from_iter(BTreeSet::from_iter(layout.old_members())), everyone);
        assert!(everyone.iter().all(|node| layout.is_home(*node, Partition(7), N_ALL)));
    }
}

#[test]
fn a_new_voter_counts_only_beside_a_majority_of_the_old_ones() {
    let layout = founded([6, 6]);
    let of_machine = |machine| layout.voters().find(|voter| machine_of(*voter) == machine);
    let (old, other, new) = (
        of_machine(0).expect("a voter"),
        of_machine(1).expect("a voter"),
        NodeId(7),
    );
    let joint = edited(&with_spares(&layout, &[new]), &[Replace { old, new }]);
    assert!(joint.voters().eq(layout.voters()));
    assert!(!is_registry_majority(&joint, &[old, WITNESS]) && !is_registry_majority(&joint, &[new, WITNESS]));
    assert!(is_registry_majority(&joint, &[other, WITNESS]));
    assert!(!joint.may_settle(N_ALL, |node| node != new));
    assert!(is_registry_majority(&settled(&joint), &[new, WITNESS]));
}

/// Only three members vote, so the survivors of a disaster may include none of them, and must still be able to go on.
#[test]
fn the_other_disks_vote_once_all_three_voters_are_given_up() {
    let layout = founded([6, 6]);
    let change = LayoutChange {
        edits: layout.voters().map(Remove).collect(),
        force: Some(7),
        ..LayoutChange::default()
    };
    let forced = layout.changed(&change, &quorums()).expect("ten disks are left");
    assert_eq!(forced.voters().count(), 10);
    assert!(forced.voters().all(|voter| forced.is_serving(voter)));
}

#[test]
fn layouts_with_a_witness_are_read_as_they_were_written() {
    let zones = ZoneSettings {
        rule: ZoneRule::Required,
        uplink_bytes_per_s: 0,
    };
    let plain = Layout::new([FIRST, SECOND].map(member).into(), PARTITION_BITS);
    let waiting = with_spares(&plain, &[WITNESS]);
    let joint = edited(&waiting, &[Add(WITNESS)]);
    let uncovered = edited(&founded([6, 6]), &[AcceptSingleCopies(disks(SECOND, 6))]);
    let with_zones = in_three_sites([1, 6]).with_zone_settings(zones);
    for layout in [founded([1, 1]), founded([6, 1]), with_zones, waiting, joint, uncovered] {
        let bytes = layout.encode();
        assert_eq!(bytes[0], 8);
        assert!((0..bytes.len()).all(|length| Layout::decode(&bytes[..length]).is_err()));
        assert_eq!(Layout::decode(&bytes), Ok(layout));
    }
    assert_eq!(plain.encode()[0], 1);
}

/// Decodes `layout` with other lists of witnesses, of witnesses among the old homes, and of uncovered members.
fn decoded_with(layout: &Layout, lists: [&[u64]; 3]) -> Result<Layout, LayoutDecodeError> {
    let mut bytes = vec![8];
    for ids in lists {
        bytes.push(ids.len() as u8);
        bytes.extend(ids.iter().flat_map(|id| id.to_be_bytes()));
    }
    // The version, three lengths, the witness and the uncovered members.
    bytes.extend(&layout.encode()[4 + 8 * (1 + layout.uncovered_members().len())..]);
    Layout::decode(&bytes)
}

#[test]
fn a_layout_has_no_second_encoding_of_its_witness() {
    let refused = Err(LayoutDecodeError::Malformed(DecodeError::NotCanonical {
        what: "witness",
    }));
    let founding = founded([6, 6]);
    let stored = edited(&founding, &[AcceptSingleCopies(disks(SECOND, 2))]);
    assert_eq!(decoded_with(&founding, [&[21], &[], &[]]).as_ref(), Ok(&founding));
    assert_eq!(decoded_with(&stored, [&[21], &[], &[11, 12]]).as_ref(), Ok(&stored));
    let wrong_lists: [[&[u64]; 3]; 8] = [
        [&[], &[], &[]],
        [&[99], &[], &[]],
        [&[21, 21], &[], &[]],
        [&[11, 21], &[], &[]],
        [&[21], &[21], &[]],
        [&[21], &[], &[99]],
        [&[21], &[], &[11, 11]],
        [&[21], &[], &[12, 11]],
    ];
    for lists in wrong_lists {
        assert_eq!(decoded_with(&founding, lists), refused, "{lists:?}");
        assert_eq!(decoded_with(&stored, lists), refused, "{lists:?}");
    }
    assert_eq!(decoded_with(&founding, [&[21], &[], &[11]]), refused);
    // A disk of a server does not have the witness's rank in the lists.
    assert_eq!(decoded_with(&stored, [&[1], &[], &[]]), refused);
    assert_eq!(
        decoded_with(&founding, [&[1], &[], &[]]),
        Err(LayoutDecodeError::OtherLists)
    );
}

#[test]
fn one_machine_grows_into_the_shape_and_can_lose_a_host_once_its_code_is_converted() {
    for second_disks in [1, 6] {
        let (waiting, edits) = before_growth(second_disks);
        let joint = edited(&waiting, &edits);
        assert_eq!((joint.old_witness(), joint.witness()), (None, Some(WITNESS)));
        assert_eq!(
            (joint.default_n(), joint.default_code()),
            ([5, 3], Some(four_and_two()))
        );
        assert!(joint.voters().eq(waiting.voters()));
        assert!(!is_registry_majority(&joint, &disks(FIRST, 6)));

        let moving = settled(&joint);
        assert_eq!((moving.default_n(), moving.default_code()), ([3, 3], None));
        assert!((moving.partitions()).all(|at| !moving.slots(at, four_and_two()).contains(&Some(WITNESS))));
        assert_eq!(after(&moving, &[CancelConversion]), Err(WitnessMisfit::Code.into()));
        let converting = moving.after_step(1).expect("a step");
        converting.assert_follows(&moving);
        assert!(
            [&joint, &moving, &converting]
                .iter()
                .all(|layout| budget(layout, &[]).hosts == 0)
        );

        let converted = converting.converted();
        assert_has_the_shape(&converted);
        assert_eq!(
            (converted.codes_in_use().count(), budget(&converted, &[]).hosts),
            (0, 1)
        );
    }
}

#[test]
fn a_cancelled_growth_keeps_the_code_and_the_five_copies() {
    let (waiting, edits) = before_growth(6);
    let cancelled = edited(&edited(&waiting, &edits), &[Cancel]);
    let stamp = waiting.stamp();
    assert_eq!(Layout { stamp, ..cancelled }, waiting);
}

#[test]
fn a_witness_becomes_a_full_member_and_a_witness_again_through_joint_layouts() {
    for shape in SHAPES {
        let full = Member {
            is_witness: false,
            ..member(WITNESS)
        };
        let promoting = edited(&founded(shape), &[Update(full)]);
        assert_eq!((promoting.old_witness(), promoting.witness()), (Some(WITNESS), None));
        assert_eq!(promoting.voters().count(), 3);
        assert_has_the_shape(&edited(&promoting, &[Cancel]));

        let promoted = settled(&promoting).converted();
        assert_eq!(promoted.voters().count(), promoted.members().len());
        assert!(
            promoted
                .partitions()
                .all(|at| chunk_homes(&promoted, at).contains(&WITNESS))
        );

        let demoting = edited(&promoted, &[Update(member(WITNESS))]);
        assert!(demoting.is_joint() && demoting.voters().eq(promoted.voters()));
        assert!(
            demoting
                .partitions()
                .all(|at| chunk_homes(&demoting, at).contains(&WITNESS))
        );
        assert_has_the_shape(&settled(&demoting));
    }
}

#[test]
fn a_dead_witness_is_replaced_without_moving_a_chunk_but_not_without_a_handover() {
    for shape in SHAPES {
        let layout = with_spares(&founded(shape), &[NEW_WITNESS, NEW_SERVER]);
        let (old, new) = (WITNESS, NEW_WITNESS);
        assert_eq!(layout.pair_with_spares(&[old], &[NEW_SERVER, new]), [(old, new)]);
        assert_eq!(layout.pair_with_spares(&[FIRST], &[new]), []);

        let joint = edited(&layout, &[Remove(old), Replace { old, new }]);
        assert!(
            joint
                .partitions()
                .all(|at| chunk_homes(&joint, at) == chunk_homes(&layout, at))
        );
        assert!(joint.may_settle(3, |node| node == new) && !joint.may_settle(3, |node| node != new));

        // The dead witness may have held the second copy of a chunk.
        let moving = settled(&joint);
        assert_eq!((moving.witness(), budget(&moving, &[]).hosts), (Some(new), 0));
        assert_eq!(budget(&moving.converted(), &[]).hosts, 1);
    }
}

#[test]
fn a_destroyed_server_is_replaced_within_the_budget() {
    let layout = with_spares(&founded([6, 6]), &disks(NEW_SERVER, 6));
    let pairs = disks(SECOND, 6).into_iter().zip(disks(NEW_SERVER, 6));
    let edits = Vec::from_iter(pairs.flat_map(|(old, new)| [Remove(old), Replace { old, new }]));
    let joint = edited(&layout, &edits);
    assert!(!joint.gives_up() && is_registry_majority(&joint, &[disks(FIRST, 6), vec![WITNESS]].concat()));
    assert_eq!(budget(&settled(&joint), &[]).hosts, 0);
    assert_eq!(budget(&joint.converted(), &[]).hosts, 1);
}

#[test]
fn changes_that_do_not_fit_a_witness_are_refused() {
    let small = with_spares(&founded([1, 1]), &[NEW_WITNESS]);
    let large = founded([6, 6]);
    let plain = Layout::new([FIRST, SECOND].map(member).into(), PARTITION_BITS);
    let alone = with_spares(&Layout::new(vec![member(FIRST)], PARTITION_BITS), &[WITNESS]);
    let code_for = |bucket| LayoutEdit::Code {
        bucket,
        choice: CodeChoice::Code(four_and_two()),
    };
    for (layout, edit, misfit) in [
        (&small, Add(NEW_WITNESS), WitnessMisfit::SecondWitness),
        (&small, Drain(SECOND), WitnessMisfit::TooFewMembers),
        (&small, Remove(SECOND), WitnessMisfit::TooFewMembers),
        (&alone, Add(WITNESS), WitnessMisfit::TooFewMembers),
        (&large, code_for(None), WitnessMisfit::Code),
        (&large, code_for(Some(BucketId(7))), WitnessMisfit::Code),
        (
            &large,
            LayoutEdit::default_copies(N_RAISED),
            WitnessMisfit::RaisedDefault,
        ),
        (&plain, AcceptSingleCopies(vec![SECOND]), WitnessMisfit::NoWitness),
        (&small, AcceptSingleCopies(vec![WITNESS]), WitnessMisfit::NoWitness),
    ] {
        assert_eq!(after(layout, &[edit]), Err(misfit.into()));
    }
    assert_eq!(
        after(&small, &[AcceptSingleCopies(vec![NEW_SERVER])]),
        Err(LayoutRefusal::NoSuchMember(NEW_SERVER))
    );
    assert_eq!(
        after(&small, &[AcceptSingleCopies(vec![NEW_WITNESS])]),
        Err(LayoutRefusal::WrongRole(NEW_WITNESS, MemberRole::Spare))
    );
    assert_eq!(large.auto_code(3, 2), None);
    assert_eq!(large.with_default_code(four_and_two()), Err(WitnessMisfit::Code.into()));
}

#[test]
fn the_budget_covers_any_one_machine_and_no_two() {
    for shape in SHAPES {
        let (layout, machines) = (founded(shape), machines(shape));
        let whole = budget(&layout, &[]);
        assert_eq!((whole.disks, whole.hosts, whole.zones), (1, 1, 0));
        assert_eq!(budget(&in_three_sites(shape), &[]).zones, 1);
        for (at, machine) in machines.iter().enumerate() {
            let spent = budget(&layout, machine);
            assert_eq!((spent.disks, spent.hosts, spent.is_exceeded), (0, 0, false));
            assert_eq!(spent.service, Service::Full);
            let with_another = [machine.as_slice(), &machines[(at + 1) % 3][..1]].concat();
            assert!(budget(&layout, &with_another).is_exceeded);
        }
    }
}

#[test]
fn a_refilling_witness_spends_the_budget() {
    let facts = CodeFacts {
        refilling: [WITNESS].into(),
        ..CodeFacts::default()
    };
    assert_eq!(founded([6, 6]).budget(&facts, &Losses::default()).hosts, 0);
}

#[test]
fn single_copies_spend_the_budget_until_the_handover_after_the_return() {
    for shape in SHAPES {
        let (layout, absent) = (founded(shape), disks(SECOND, shape[1]));
        assert_eq!(layout.after_return(|_| true), None);
        let accepted = edited(&layout, &[AcceptSingleCopies(absent.clone())]);
        assert!(accepted.keeps_homes_of(&layout) && !budget(&accepted, &absent).is_exceeded);
        // The server counts as lost although it is up.
        assert!(budget(&accepted, &[]).hosts == 0 && budget(&accepted, &[FIRST]).is_exceeded);
        assert_eq!(accepted.after_return(|node| node != SECOND), None);

        let returned = accepted
            .after_return(|node| absent.contains(&node))
            .expect("all are up");
        returned.assert_follows(&accepted);
        assert!(returned.uncovered_members().is_empty() && !returned.keeps_homes_of(&accepted));
        assert!(budget(&returned, &[]).hosts == 0 && budget(&returned, &[FIRST]).is_exceeded);
        assert_eq!(returned.after_handover(|node| node != FIRST), None);
        let handed_over = returned.after_handover(|_| true).expect("the chunks have moved");
        assert_eq!(budget(&handed_over, &[]), budget(&layout, &[]));
    }
}

/// A member with a damaged table waited for the end of that handover, which its damage prevented.
#[test]
fn single_copies_keep_no_member_from_setting_its_rows_aside() {
    let layout = with_spares(&founded([1, 1]), &[NEW_SERVER]);
    let accepted = edited(&layout, &[AcceptSingleCopies(vec![SECOND])]);
    let returned = accepted.after_return(|_| true).expect("all are up");
    assert_eq!(Layout::decode(&returned.encode()), Ok(returned.clone()));
    let covers =
        |layout: &Layout, lost: &[NodeId]| layout.covers_rows(&lost.iter().copied().collect(), &[(3, 2)].into(), None);
    assert!(covers(&returned, &[SECOND]) && !covers(&returned, &[FIRST, SECOND]));
    // A removed member may have held the second copy of a record.
    let (old, new) = (SECOND, NEW_SERVER);
    let change = LayoutChange {
        edits: vec![Remove(old), Replace { old, new }],
        gives_up: true,
        ..LayoutChange::default()
    };
    let joint = returned
        .changed(&change, &[(3, 2)].into())
        .expect("the operator gives up");
    assert!(!covers(&joint.settled(), &[FIRST]));
}

#[test]
fn only_an_unbroken_line_of_layouts_tells_who_has_returned() {
    let (layout, nobody) = (founded([1, 1]), BTreeSet::new());
    let accepted = edited(&layout, &[AcceptSingleCopies(vec![SECOND])]);
    let returned = accepted.after_return(|_| true).expect("all are up");
    let known = returned.returned_members(&accepted, &nobody);
    assert_eq!(known, [SECOND].into());
    let is_safe = |layout: &Layout, returned: &BTreeSet<NodeId>, gone: &[NodeId]| {
        let facts = CodeFacts {
            returned: returned.clone(),
            ..CodeFacts::default()
        };
        layout.at_risk_with(gone, &quorums(), &facts).is_empty()
    };
    assert!(is_safe(&returned, &known, &[SECOND]) && !is_safe(&returned, &nobody, &[SECOND]));
    assert!(!is_safe(&returned, &known, &[FIRST]) && !is_safe(&returned, &known, &[SECOND, WITNESS]));

    let joined = with_spares(&returned, &[NEW_SERVER]);
    assert_eq!(joined.returned_members(&returned, &known), known);
    assert_eq!(joined.returned_members(&accepted, &nobody), nobody);
    // After a change of homes, a former home may hold the second copy of any chunk.
    let joint = edited(&joined, &[Add(NEW_SERVER)]);
    assert_eq!(settled(&joint).returned_members(&joint, &known), nobody);
    // Now each server may hold single copies.
    let other = edited(&returned, &[AcceptSingleCopies(vec![FIRST])]);
    let again = other.after_return(|_| true).expect("all are up");
    let both = again.returned_members(&other, &known);
    for gone in [FIRST, SECOND] {
        assert!(!is_safe(&other, &known, &[gone]) && !is_safe(&again, &both, &[gone]));
    }
    assert_eq!(again.returned_members(&other, &nobody), nobody);
}

#[test]
fn an_uncovered_server_that_is_replaced_is_uncovered_no_more() {
    let layout = with_spares(&founded([1, 1]), &[NEW_SERVER]);
    let accepted = edited(&layout, &[AcceptSingleCopies(vec![SECOND])]);
    let (old, new) = (SECOND, NEW_SERVER);
    let joint = edited(&accepted, &[Remove(old), Replace { old, new }]);
    assert_eq!(joint.after_return(|_| true), None);
    let moving = settled(&joint);
    assert!(moving.uncovered_members().is_empty() && budget(&moving, &[]).hosts == 0);
    assert_eq!(budget(&moving.converted(), &[]).hosts, 1);
}

/// A server returns without one of its disks, so it stays uncovered. Then a disk of the other server dies. Its
/// partitions have two homes left, but neither has the single copies.
#[test]
fn a_disk_with_single_copies_is_not_removed_unasked() {
    let layout = founded([6, 6]);
    let accepted = edited(&layout, &[AcceptSingleCopies(disks(SECOND, 6))]);
    // The loss of a voter would put the registry at risk, and with it all partitions.
    let is_no_voter = |disk: &NodeId| layout.voters().all(|voter| voter != *disk);
    let dead = disks(FIRST, 6).into_iter().find(is_no_voter).expect("one disk votes");
    assert!(after(&layout, &[Remove(dead)]).is_ok() && after(&accepted, &[Remove(SECOND)]).is_ok());
    let its_partitions = layout.partitions().filter(|at| layout.is_home(dead, *at, 3));
    assert_eq!(
        after(&accepted, &[Remove(dead)]),
        Err(LayoutRefusal::WouldLoseData(its_partitions.collect()))
    );
}
