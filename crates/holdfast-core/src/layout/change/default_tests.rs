//! Raising and lowering the default's N, and the code that `auto` chooses (rule T2).

use super::tests::{change, member};
use super::{LayoutEdit, LayoutRefusal};
use crate::layout::{CodeFacts, Layout, Member};
use crate::registry::system_settings;
use crate::types::bucket::BucketSettings;
use crate::types::erasure::Code;
use crate::types::ids::{BucketId, NodeId};

fn row(id: u64, [n, r, w]: [u8; 3]) -> BucketSettings {
    BucketSettings {
        id: BucketId(id),
        n,
        r,
        w,
        ..system_settings(3)
    }
}

fn machine(capacities: &[u64]) -> Layout {
    let disk = |(id, capacity_bytes): (u64, &u64)| Member {
        host: "a".into(),
        capacity_bytes: *capacity_bytes,
        ..member(id)
    };
    Layout::of_disks((1..).zip(capacities).map(disk).collect(), 8)
}

fn coded() -> Layout {
    let code = Code::new(4, 2).expect("a code");
    machine(&[100; 6]).with_default_code(code).expect("fits")
}

fn after(layout: &Layout, edit: LayoutEdit, rows: &[BucketSettings]) -> Result<Layout, LayoutRefusal> {
    let facts = CodeFacts {
        buckets: rows.to_vec(),
        ..CodeFacts::default()
    };
    let next = layout.changed_with(&change(&[edit]), &[(3, 2)].into(), &facts)?;
    next.assert_follows(layout);
    Ok(next)
}

fn quorums(layout: &Layout, row: BucketSettings) -> [u8; 3] {
    let BucketSettings { n, r, w, .. } = layout.settled_settings(row);
    [n, r, w]
}

#[test]
fn buckets_with_their_own_quorums_keep_them_and_all_keep_their_rows_and_codes() {
    let rows @ [plain, fast, wide, thin] = [
        row(1, [3, 2, 2]),
        row(2, [3, 1, 1]),
        row(3, [5, 3, 3]),
        row(4, [3, 2, 2]),
    ];
    let (bucket, choice) = (Some(thin.id), Code::new(4, 1).into());
    let before = after(&coded(), LayoutEdit::Code { bucket, choice }, &rows)
        .expect("fits")
        .converted();
    let joint = after(&before, LayoutEdit::default_copies(5), &rows).expect("allowed");
    assert!(joint.is_joint() && quorums(&joint, plain) == [3, 2, 2]);
    let (raised, unknown) = (joint.converted(), row(9, [3, 2, 2]));
    assert_eq!(
        [plain, unknown, fast, wide, thin].map(|row| quorums(&raised, row)),
        [[5, 3, 3], [5, 3, 3], [3, 1, 1], [5, 3, 3], [3, 2, 2]]
    );
    let lowered = after(&raised, LayoutEdit::default_copies(3), &rows)
        .expect("allowed")
        .converted();
    let cancelled = after(&joint, LayoutEdit::Cancel, &rows).expect("allowed");
    for row in rows {
        for layout in [&joint, &raised, &lowered, &cancelled] {
            assert_eq!(layout.settings_for_row(row), row);
            assert_eq!(layout.codes_of(row.copies()), before.codes_of(row.copies()));
        }
        assert_eq!(
            [&lowered, &cancelled].map(|layout| layout.settled_settings(row)),
            [row; 2]
        );
    }
}

#[test]
fn quorums_that_overlap_among_three_homes_do_among_five() {
    let layout = coded().with_raised_default();
    for (r, w) in (1..=3).flat_map(|r| (1..=3).map(move |w| (r, w))) {
        let [n, effective_r, effective_w] = quorums(&layout, row(1, [3, r, w]));
        assert_eq!(effective_r + effective_w > n, r + w > 3, "R={r}, W={w}");
        assert_eq!(effective_w, if w == 1 { 1 } else { 3 });
        // A put with `?w=3` and a get with `?r=1` became three and one of five.
        let of_request = |wanted| {
            let overruled = layout.overruled_quorum(&row(1, [3, r, w]), wanted);
            overruled.map_or(wanted.into(), |beyond| beyond.clamp(3, 5))
        };
        assert!(of_request(1) + of_request(3) > 5, "R={r}, W={w}");
    }
}

#[test]
fn a_bucket_leaves_the_default_through_a_joint_layout_and_keeps_its_code() {
    let (layout, plain) = (coded().with_raised_default(), row(1, [3, 2, 2]));
    let (bucket, from) = (plain.id, plain.n);
    // Six copies have W=4, for which the code has too little parity.
    let refused = after(&layout, LayoutEdit::Copies { bucket, from, to: 6 }, &[plain]);
    assert!(matches!(refused, Err(LayoutRefusal::CodeMisfit { .. })));
    for to in [3, 4] {
        let joint = after(&layout, LayoutEdit::Copies { bucket, from, to }, &[plain]).expect("allowed");
        assert_eq!(joint.n_of(plain.copies()), [5, to]);
        let settled = joint.converted();
        assert_eq!(
            settled.homes_count(settled.chunk_copies(plain.copies())),
            usize::from(to)
        );
        assert_eq!(settled.codes_of(plain.copies()), [Code::new(4, 2)].into());
    }
}

#[test]
fn one_parity_fragment_does_not_go_with_a_raised_default() {
    let thin = LayoutEdit::Code {
        bucket: None,
        choice: Code::new(4, 1).into(),
    };
    let converted = after(&coded(), thin.clone(), &[]).expect("fits").converted();
    for (layout, edit) in [
        (coded().with_raised_default(), thin),
        (converted, LayoutEdit::default_copies(5)),
    ] {
        assert!(matches!(
            after(&layout, edit, &[]),
            Err(LayoutRefusal::CodeMisfit { bucket: None, .. })
        ));
    }
}

#[test]
fn a_founding_layout_with_a_raised_default_differs_only_in_its_format() {
    let (raised, mut bytes) = (coded().with_raised_default(), coded().encode());
    bytes[0] = 6;
    assert_eq!(raised.encode(), bytes);
    assert_eq!(Layout::decode(&bytes), Ok(raised));
    // The code 4+1.
    *bytes.last_mut().expect("a code") = 0x41;
    assert!(Layout::decode(&bytes).is_err());
}

/// Two disks of 100 MiB and four of 300 got 4+2, which had less room than three copies.
#[test]
fn auto_chooses_by_room() {
    let unequal = machine(&[100, 100, 300, 300, 300, 300]);
    assert_eq!(unequal.auto_code(3, 2), Code::new(2, 2));
    assert_eq!(unequal.unusable_bytes(6), 800);
    assert_eq!(machine(&[99, 100, 100, 100, 100, 101]).auto_code(3, 2), Code::new(4, 2));
    assert_eq!(machine(&[10, 300, 300, 300]).auto_code(3, 2), None);
}

/// Rule T5: the absent half of the disks may have finished the layout change alone, and written to the new homes.
#[test]
fn a_half_does_not_read_after_a_vote_that_moves_homes_to_the_absent_disks() {
    let joint = after(&machine(&[100; 8]), LayoutEdit::Drain(NodeId(8)), &[]).expect("allowed");
    let is_up = |node: NodeId| node.0 <= 4;
    assert!(joint.may_be_outrun_in(&joint.settled(), is_up));
    assert!(!joint.may_be_outrun_in(&joint, is_up));
}
