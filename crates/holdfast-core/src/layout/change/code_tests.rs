//! Edits of codes, conversions and their refusals (rules E1, E2, E8, E9).

use alloc::vec;

use proptest::prelude::proptest;

use super::LayoutEdit::{Add, CancelConversion, Drain, Join, Remove};
use super::tests::{change, member};
use super::{LayoutEdit, LayoutRefusal};
use crate::layout::codes::Codes;
use crate::layout::{CodeFacts, CodeMisfit, Layout, Member};
use crate::registry::system_settings;
use crate::types::bucket::{BucketSettings, Versioning};
use crate::types::erasure::Code;
use crate::types::ids::{BucketId, NodeId, Partition};

const PHOTOS: BucketId = BucketId(1);

fn code(k: u8, m: u8) -> Code {
    Code::new(k, m).expect("a code")
}

fn photos() -> BucketSettings {
    BucketSettings {
        id: PHOTOS,
        n: 3,
        w: 2,
        ..system_settings(3)
    }
}

/// The edit that sets the code k+m, or plain copies if k is 0.
fn set(bucket: Option<BucketId>, k: u8, m: u8) -> LayoutEdit {
    let choice = Code::new(k, m).into();
    LayoutEdit::Code { bucket, choice }
}

fn facts_with(row: BucketSettings) -> CodeFacts {
    CodeFacts {
        buckets: vec![row],
        ..CodeFacts::default()
    }
}

fn after_with(layout: &Layout, edit: LayoutEdit, facts: &CodeFacts) -> Result<Layout, LayoutRefusal> {
    layout.changed_with(&change(&[edit]), &[(3, 2)].into(), facts)
}

fn after(layout: &Layout, edit: LayoutEdit) -> Result<Layout, LayoutRefusal> {
    after_with(layout, edit, &facts_with(photos()))
}

/// A layout without erasure codes: 16 partitions on six hosts.
fn copied() -> Layout {
    Layout::new((1..=6).map(member).collect(), 4)
}

fn coded() -> Layout {
    after(&copied(), set(Some(PHOTOS), 4, 2)).expect("allowed").converted()
}

fn coded_count(layout: &Layout) -> usize {
    let is_coded = |at: &Partition| layout.code_of(*at, photos().copies()).is_some();
    layout.partitions().filter(is_coded).count()
}

#[test]
fn a_conversion_goes_in_steps_and_a_cancel_takes_back_only_those() {
    let mut layout = after(&copied(), set(Some(PHOTOS), 4, 2)).expect("allowed");
    for expected in [3, 6] {
        layout = layout.after_step(3).expect("a step");
        assert_eq!(coded_count(&layout), expected);
    }
    // The partitions being converted turn back at once, because they may be unable to finish.
    let cancelled = after(&layout, CancelConversion).expect("allowed");
    assert_eq!(coded_count(&cancelled), 3);
    assert!(cancelled.conversion().is_some_and(|conversion| conversion.is_cancelled));
    let back = cancelled.converted();
    assert_eq!((coded_count(&back), back.codes_in_use().count()), (0, 0));
    assert_eq!(after(&back, CancelConversion), Err(LayoutRefusal::NoConversion));
    assert_eq!(coded_count(&layout.converted()), 16);
}

#[test]
fn a_code_must_fit_the_bucket_and_the_members() {
    let cause = |row, k, m| match after_with(&copied(), set(Some(PHOTOS), k, m), &facts_with(row)) {
        Err(LayoutRefusal::CodeMisfit { cause, .. }) => Some(cause),
        _ => None,
    };
    let (careful, versioning) = (BucketSettings { w: 3, ..photos() }, Versioning::Locked);
    assert_eq!(cause(photos(), 3, 3), Some(CodeMisfit::TooMuchParity { n: 3 }));
    assert_eq!(cause(careful, 4, 1), Some(CodeMisfit::TooLittleParity { w: 3 }));
    let locked = BucketSettings { versioning, ..photos() };
    assert_eq!(cause(locked, 4, 1), Some(CodeMisfit::Locked));
    let (wide, code) = (code(5, 2), code(4, 2));
    let too_few = LayoutRefusal::TooFewMembers { code: wide, serving: 6 };
    assert_eq!(after(&copied(), set(None, 5, 2)), Err(too_few));
    let too_narrow = LayoutRefusal::DrainBelowCode { code, left: 5 };
    assert_eq!(after(&coded(), Drain(NodeId(1))), Err(too_narrow));
}

#[test]
fn a_refilling_member_and_an_empty_slot_count_as_lost() {
    let is_refused = |result| matches!(result, Err(LayoutRefusal::WouldLoseData(_)));
    let refilling = CodeFacts {
        refilling: [NodeId(2)].into(),
        ..facts_with(photos())
    };
    assert!(is_refused(after_with(&coded(), Remove(NodeId(1)), &refilling)));
    let five = after(&coded(), Remove(NodeId(1))).expect("allowed").converted();
    assert_eq!(five.empty_slots_count(code(4, 2)), 1);
    assert!(is_refused(after(&five, Remove(NodeId(2)))));
}

#[test]
fn auto_takes_the_widest_code_that_survives_a_host() {
    let auto = |members: u64, hosts: u64| {
        let on_host = |id| Member {
            host: alloc::format!("h{}", id % hosts),
            ..member(id)
        };
        let layout = Layout::new((1..=members).map(on_host).collect(), 4);
        layout.auto_code(3, 2).map(|code| (code.k(), code.m()))
    };
    let chosen = [(3, 3), (4, 1), (5, 5), (12, 1), (12, 3), (12, 2)].map(|(members, hosts)| auto(members, hosts));
    let expected = [None, Some(2), Some(3), Some(6), Some(4), Some(2)];
    assert_eq!(chosen, expected.map(|k| k.map(|k| (k, 2))));
}

#[test]
fn a_changed_byte_gives_an_error_or_a_layout_with_just_that_encoding() {
    let converting = after(&coded(), set(None, 2, 1)).expect("allowed");
    let bytes = converting.after_step(3).expect("a step").encode();
    for (at, flip) in (0..bytes.len()).flat_map(|at| [(at, 1), (at, 0x10), (at, 0xff)]) {
        let mut changed = bytes.clone();
        changed[at] ^= flip;
        if let Ok(layout) = Layout::decode(&changed) {
            assert_eq!(layout.encode(), changed, "byte {at}");
            assert!(layout.converted().conversion().is_none_or(|rest| rest.pause.is_some()));
        }
        assert!(Layout::decode(&bytes[..at]).is_err());
    }
}

proptest! {
    #[test]
    fn codes_change_only_in_steps_and_members_keep_their_slots(
        steps in proptest::collection::vec((0..10_usize, 1..9_u64, 0..5_u8, 1..3_u8), 0..30),
    ) {
        steps.into_iter().fold(copied(), checked_step);
    }
}

fn checked_step(layout: Layout, (kind, id, k, m): (usize, u64, u8, u8)) -> Layout {
    let edits = [
        set(Some(PHOTOS), k, m),
        set(None, k, m),
        CancelConversion,
        Join(member(id), "h:1".into()),
        Add(NodeId(id)),
        Drain(NodeId(id)),
        Remove(NodeId(id)),
    ];
    let next = match edits.get(kind) {
        Some(edit) => after(&layout, edit.clone()).ok(),
        None if layout.is_joint() => Some(layout.settled()),
        None => layout.after_step(id as usize),
    };
    let Some(next) = next else { return layout };
    // After a range of partitions is converted, unused codes lose their slots. The next range may assign new ones.
    let ends_step = kind >= edits.len() && !layout.is_joint();
    let held = (layout.codes.as_ref()).map(Codes::holding_codes);
    let is_kept = |code: &Code| !ends_step || held.as_ref().is_some_and(|held| held.contains(code));
    for at in next.partitions() {
        let [old, new] = [&layout, &next].map(|layout| layout.code_of(at, photos().copies()));
        assert!(old == new || next.is_converting_in(at));
        for code in next.codes_in_use().filter(is_kept) {
            let (old, new) = (layout.slots(at, code), next.slots(at, code));
            let has_moved = |(old, same): (&Option<NodeId>, _)| old.is_some() && old != same && new.contains(old);
            assert!(!old.iter().zip(new).any(has_moved));
        }
    }
    assert_eq!(Layout::decode(&next.encode()).as_ref(), Ok(&next));
    next
}
