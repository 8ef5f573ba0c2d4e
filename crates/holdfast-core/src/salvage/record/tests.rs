//! Three nodes with W=2. The old disk holds a record that was written at 1,000 ms, and it was in use until 2,000 ms.

use alloc::string::String;
use alloc::sync::Arc;

use super::*;
use crate::layout::Member;
use crate::types::amendment::AmendedHeader;
use crate::types::content::{Content, SiblingKind};
use crate::types::context::Context;
use crate::types::ids::{ActorId, ClusterId, Dot, RequestId, Tick, VersionId};
use crate::types::lock::LOCK_HEADER;
use crate::types::place::Place;
use crate::wire::message::RecordCopy;
use crate::wire::salvage::{OldDisk, SalvageBatch, SalvageOffer};

fn layout(ids: &[u64]) -> Layout {
    let member = |id: &u64| Member {
        id: NodeId(*id),
        name: alloc::format!("n{id}"),
        zone: String::new(),
        host: alloc::format!("h{id}"),
        capacity_bytes: 1,
        is_witness: false,
    };
    Layout::new(ids.iter().map(member).collect(), 1)
}

fn written_at(written_ms: u64) -> Record {
    let (actor, tick) = (ActorId(1), Tick::from_millis(written_ms));
    let content = Content {
        kind: SiblingKind::Value,
        ..Content::deletion()
    };
    let sibling = Sibling {
        dot: Dot {
            actor,
            life: tick,
            tick,
        },
        request: RequestId(written_ms.into()),
        content,
    };
    Record::from_parts(Context::new(), Vec::from([sibling]))
}

struct Story {
    members: Vec<u64>,
    offer: RecordOffer,
    answers: BTreeMap<NodeId, Recollection>,
    damaged: BTreeSet<NodeId>,
}

impl Story {
    /// These members are left, and each answers that it lacks the key. Those above 3 have joined at 5,000 ms.
    fn with_members(members: &[u64]) -> Self {
        let former = layout(&[1, 2, 3]);
        let offer = RecordOffer {
            place: Place::of(&former.default_settings(), "key", 1),
            copy: RecordCopy {
                record: written_at(1_000),
                bodies: Vec::new(),
            },
            disk: Arc::new(OldDisk {
                layout: Arc::new(former),
                contacts: Vec::from([(NodeId(2), 9_000), (NodeId(3), 2_000)]),
                is_damaged: false,
            }),
            owed: Vec::new(),
            erased_ms: 0,
            is_preview: true,
        };
        let answer = |id: &u64| Recollection {
            record: Record::new(),
            born_ms: if *id > 3 { 5_000 } else { 10 },
            erased_ms: 0,
            unlogged_until_ms: 0,
        };
        Self {
            members: members.to_vec(),
            offer,
            answers: members.iter().map(|id| (NodeId(*id), answer(id))).collect(),
            damaged: BTreeSet::new(),
        }
    }

    fn where_member(mut self, id: u64, change: impl FnOnce(&mut Recollection)) -> Self {
        change(self.answers.get_mut(&NodeId(id)).expect("a member"));
        self
    }

    fn verdict(&self) -> Verdict {
        let layout = layout(&self.members);
        let evidence = Evidence {
            offer: &self.offer,
            settings: self.offer.disk.layout.default_settings(),
            layout: &layout,
            answers: &self.answers,
            damaged: &self.damaged,
        };
        evidence.verdict()
    }
}

fn two_lost() -> Story {
    Story::with_members(&[3, 4, 5])
}

#[test]
fn a_record_returns_only_if_as_many_homes_lack_it_as_acknowledge_a_write() {
    assert_eq!(two_lost().verdict(), Verdict::Returns);
    let mut one_lost = Story::with_members(&[2, 3, 4]);
    assert_eq!(one_lost.verdict(), Verdict::Withheld);
    one_lost.offer.owed.push(NodeId(3));
    assert_eq!(one_lost.verdict(), Verdict::Returns);
    let wiped = Story::with_members(&[1, 3, 4]).where_member(1, |answer| answer.born_ms = 5_000);
    assert_eq!(wiped.verdict(), Verdict::Returns);
}

#[test]
fn a_home_with_an_unreadable_record_has_lost_it() {
    let mut story = Story::with_members(&[2, 3, 4]);
    story.damaged.insert(NodeId(3));
    assert_eq!(story.verdict(), Verdict::Returns);
    let mut deleted = story.where_member(3, |answer| answer.erased_ms = 10_000);
    assert_eq!(deleted.verdict(), Verdict::Withheld);
    deleted = deleted.where_member(3, |answer| answer.erased_ms = 0);
    let removal = Sibling::removal(sibling_at(1_000).dot);
    deleted.offer.copy.record = Record::from_parts(Context::new(), Vec::from([removal]));
    assert_eq!(deleted.verdict(), Verdict::Known);
}

#[test]
fn a_record_never_replaces_a_newer_one() {
    let beside = |written_ms| two_lost().where_member(3, |answer| answer.record = written_at(written_ms));
    assert_eq!(beside(1_000).verdict(), Verdict::Known);
    assert_eq!(beside(3_000).verdict(), Verdict::Known);
    assert_eq!(beside(500).verdict(), Verdict::Returns);
}

/// The contact with the lost member 2 at 9,000 ms must not hide the erasures before that.
#[test]
fn a_record_stays_out_if_its_tombstone_may_have_been_erased_since_the_disk_was_in_use() {
    let erased = |id, erased_ms| two_lost().where_member(id, |answer| answer.erased_ms = erased_ms);
    assert_eq!(erased(3, 2_000).verdict(), Verdict::Withheld);
    assert_eq!(erased(5, 6_000).verdict(), Verdict::Withheld);
    assert_eq!(erased(3, 1_999).verdict(), Verdict::Returns);
    let upgraded = |until_ms| two_lost().where_member(3, |answer| answer.unlogged_until_ms = until_ms);
    assert_eq!(upgraded(6_000).verdict(), Verdict::Withheld);
    assert_eq!(upgraded(1_500).verdict(), Verdict::Returns);
    let mut on_another_old_disk = two_lost();
    on_another_old_disk.offer.erased_ms = 3_000;
    assert_eq!(on_another_old_disk.verdict(), Verdict::Withheld);
}

#[test]
fn a_silent_home_leaves_the_record_undecided() {
    let mut story = two_lost();
    story.answers.remove(&NodeId(3));
    assert_eq!(story.verdict(), Verdict::Undecided);
}

#[test]
fn every_member_must_answer_about_a_key_that_none_holds() {
    for silent in 3..=8 {
        let mut story = Story::with_members(&[3, 4, 5, 6, 7, 8]);
        assert_eq!(story.verdict(), Verdict::Returns);
        story.answers.remove(&NodeId(silent));
        assert_eq!(story.verdict(), Verdict::Undecided);
    }
}

/// Imported records have ticks from before the birth of every member.
#[test]
fn damage_to_the_old_disk_does_not_bring_back_what_was_deleted() {
    let damaged = |mut story: Story| {
        Arc::make_mut(&mut story.offer.disk).is_damaged = true;
        story.offer.copy.record = written_at(1);
        story.verdict()
    };
    assert_eq!(damaged(two_lost()), Verdict::Returns);
    assert_eq!(damaged(Story::with_members(&[2, 3, 4])), Verdict::Withheld);
    let upgraded = two_lost().where_member(3, |answer| answer.unlogged_until_ms = 1_500);
    assert_eq!(damaged(upgraded), Verdict::Withheld);
}

/// The verdict on an old record of a version of which the surviving home has another.
fn verdict_on_version(present: Sibling, old: Sibling) -> Verdict {
    let version = |sibling| Record::of_version(VersionId(500), sibling);
    let mut story = two_lost().where_member(3, |answer| answer.record = version(present));
    story.offer.copy.record = version(old);
    story.verdict()
}

fn sibling_at(written_ms: u64) -> Sibling {
    written_at(written_ms).siblings()[0].clone()
}

/// A client had renamed an object. The deletion returned and the copy did not, so the salvage destroyed the last one.
#[test]
fn a_lost_deletion_stays_out() {
    let removal = Sibling::removal(sibling_at(1_000).dot);
    assert_eq!(verdict_on_version(sibling_at(500), removal.clone()), Verdict::Withheld);
    let mut story = two_lost().where_member(3, |answer| answer.record = written_at(500));
    story.offer.copy.record = Record::from_parts(Context::new(), Vec::from([removal]));
    assert_eq!(story.verdict(), Verdict::Withheld);
}

/// The lost revision had the higher number, so it overwrote the tags that were set after the loss.
#[test]
fn a_lost_amendment_leaves_a_version_that_is_amended_or_locked_now() {
    let amended = |times| {
        let mut sibling = sibling_at(500);
        (0..times).for_each(|_| sibling.content.amend(AmendedHeader::Tags, "a=b", false));
        sibling
    };
    let locked = |mut sibling: Sibling| {
        sibling.content.set_header(LOCK_HEADER, "held");
        sibling
    };
    assert_eq!(verdict_on_version(amended(0), amended(2)), Verdict::Returns);
    assert_eq!(verdict_on_version(amended(1), amended(2)), Verdict::Withheld);
    assert_eq!(
        verdict_on_version(locked(amended(0)), locked(amended(2))),
        Verdict::Withheld
    );
}

#[test]
fn a_batch_carries_the_old_disk_of_its_offers_once() {
    let offer = SalvageOffer::Record(two_lost().offer);
    let batch = |count| SalvageBatch {
        cluster: ClusterId(7),
        offers: alloc::vec![offer.clone(); count],
    };
    let bytes = batch(2).encode();
    let read = SalvageBatch::decode(&bytes).expect("its own bytes");
    let [SalvageOffer::Record(first), SalvageOffer::Record(second)] = read.offers.as_slice() else {
        panic!("two records were written");
    };
    assert!(Arc::ptr_eq(&first.disk, &second.disk) && read == batch(2));
    assert!((0..bytes.len()).all(|length| SalvageBatch::decode(&bytes[..length]).is_err()));
}
