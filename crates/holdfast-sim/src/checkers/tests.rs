//! The checkers on invented histories: they find what is wrong, and accept what is right.

use bytes::Bytes;
use holdfast_core::layout::{Layout, Member};
use holdfast_core::types::bucket::{BucketSettings, Versioning};
use holdfast_core::types::content::{BodyForm, Content, Revision, SiblingKind};
use holdfast_core::types::context::Context;
use holdfast_core::types::ids::{ActorId, BucketId, Dot, NodeId, RequestId, Tick, UploadId, VersionId};
use holdfast_core::types::place::Place;
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::types::storage::Space;
use holdfast_core::wire::format::encoded::EncodedRecord;
use holdfast_core::wire::request::{List, ListOutcome, Listed, PageEntry, PutOutcome, UploadInfo, UploadState};

use crate::checkers::chunks::uploads;
use crate::checkers::reads::listing;
use crate::checkers::records::acked_kept::{self, AckScope};
use crate::checkers::records::{contexts, dots, hosts, lives, replaced};
use crate::monitor::Monitor;
use crate::trace::{Trace, TraceDetail};
use crate::truth::chunks::bytes_of;
use crate::truth::{ClientContext, KeyIx, WriteIx, WrittenObject};

const HOMES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

fn settings() -> BucketSettings {
    BucketSettings {
        id: BucketId(7),
        version: 1,
        shards: 1,
        n: 3,
        r: 2,
        w: 2,
        sloppy: true,
        strict: false,
        versioning: Versioning::Off,
        import: Default::default(),
    }
}

/// A history of one bucket. The actor of one node issues every write, in one life unless a test
/// says otherwise.
struct History {
    monitor: Monitor,
    now_us: u64,
}

/// A write, with the sibling that it made.
struct Made {
    write: WriteIx,
    sibling: Sibling,
}

impl History {
    fn new() -> Self {
        Self {
            monitor: Monitor::new(HOMES.len(), Trace::new(TraceDetail::Hash)),
            now_us: 0,
        }
    }

    fn key(&mut self, name: &str) -> KeyIx {
        let place = Place::of(&settings(), name, 0);
        self.monitor.truth.key(place, settings(), HOMES.to_vec())
    }

    fn later(&mut self) -> u64 {
        self.now_us += 1_000;
        self.now_us
    }

    /// A client begins a write, and a node issues its dot.
    fn make(&mut self, key: KeyIx, deletion: bool, known: Option<ClientContext>) -> Made {
        let now_us = self.later();
        let request = RequestId(u128::from(now_us));
        let expected = WrittenObject {
            deletion,
            ..WrittenObject::deletion()
        };
        let write = self.monitor.truth.begin_write(now_us, request, key, expected, known);
        let dot = Dot {
            actor: ActorId(1),
            life: Tick(1),
            tick: Tick(now_us),
        };
        let content = Content {
            kind: if deletion {
                SiblingKind::Deleted
            } else {
                SiblingKind::Value
            },
            size: 0,
            etag: String::new(),
            headers: Vec::new(),
            body: BodyForm::Empty,
            revision: Revision::default(),
        };
        self.monitor.truth.issue(key, write, dot, content.clone());
        let sibling = Sibling { dot, request, content };
        Made { write, sibling }
    }

    /// The client learns that its write is done, and gets a context.
    fn acknowledge(&mut self, made: &Made, context: Context) {
        self.acknowledge_by(made, context, &HOMES);
    }

    /// Only these homes have the write. Stand-ins have it for the others.
    fn acknowledge_by(&mut self, made: &Made, context: Context, homes: &[NodeId]) {
        let now_us = self.later();
        let outcome = PutOutcome {
            dot: made.sibling.dot,
            context,
            etag: String::new(),
            siblings: 1,
            coordinator: HOMES[0],
            preference_list: HOMES.to_vec(),
            written: homes.to_vec(),
            pending: Vec::new(),
            down: Vec::new(),
            hinted: Vec::new(),
            clocks: Vec::new(),
            version: VersionId::NULL,
        };
        self.monitor.acknowledged(now_us, made.write, &outcome);
    }
}

fn context(dots: &[Dot]) -> Context {
    let mut context = Context::new();
    for dot in dots {
        context.add(*dot);
    }
    context
}

fn record(siblings: &[&Made]) -> Record {
    Record::from_parts(
        Context::new(),
        siblings.iter().map(|made| made.sibling.clone()).collect(),
    )
}

#[test]
fn an_acknowledged_write_must_be_there_or_replaced() {
    let mut history = History::new();
    let key = history.key("k");
    let first = history.make(key, false, None);
    history.acknowledge(&first, context(&[first.sibling.dot]));
    // A client that has seen nothing writes a sibling.
    let beside = history.make(key, false, Some(ClientContext::default()));
    let blind = history.make(key, false, None);
    let asked_us = history.later();
    let found = |siblings: &[&Made]| {
        acked_kept::check_record(
            &history.monitor.truth,
            key,
            asked_us,
            &record(siblings),
            AckScope::ByHomes,
        )
    };
    assert_eq!(found(&[&first]), None);
    assert_eq!(found(&[&first, &beside]), None);
    assert_eq!(found(&[&blind]), None, "a blind write may have replaced it");
    assert!(found(&[&beside]).is_some(), "its client had not seen what it replaced");
    assert!(found(&[]).is_some());
}

#[test]
fn what_stand_ins_took_is_asked_of_reads_only_at_the_end() {
    let mut history = History::new();
    let key = history.key("k");
    let hinted = history.make(key, false, None);
    history.acknowledge_by(&hinted, context(&[hinted.sibling.dot]), &HOMES[..1]);
    let asked_us = history.later();
    let found = |counted| acked_kept::check_record(&history.monitor.truth, key, asked_us, &record(&[]), counted);
    assert_eq!(found(AckScope::ByHomes), None);
    assert!(found(AckScope::All).is_some());
}

#[test]
fn a_collected_tombstone_may_return_only_below_a_later_write() {
    let mut history = History::new();
    let key = history.key("k");
    let deletion = history.make(key, true, None);
    history.acknowledge(&deletion, context(&[deletion.sibling.dot]));
    let put = history.make(key, false, None);
    history.acknowledge(&put, context(&[deletion.sibling.dot, put.sibling.dot]));
    let (after_us, both, alone) = (history.later(), record(&[&deletion, &put]), record(&[&deletion]));
    let truth = &mut history.monitor.truth;
    assert!(replaced::check_record(truth, key, after_us, &both).is_some());
    truth.forget(key, &alone);
    assert_eq!(replaced::check_record(truth, key, after_us, &both), None);
    assert!(replaced::check_record(truth, key, after_us, &alone).is_some());
}

#[test]
fn what_was_replaced_must_not_be_shown_again() {
    let mut history = History::new();
    let key = history.key("k");
    let first = history.make(key, false, None);
    history.acknowledge(&first, context(&[first.sibling.dot]));
    let second = history.make(key, false, None);
    let between_us = history.later();
    history.acknowledge(&second, context(&[first.sibling.dot, second.sibling.dot]));
    let after_us = history.later();
    let both = record(&[&first, &second]);
    let truth = &history.monitor.truth;
    assert_eq!(
        replaced::check_record(truth, key, between_us, &both),
        None,
        "the read began before"
    );
    assert!(replaced::check_record(truth, key, after_us, &both).is_some());
    assert_eq!(replaced::check_record(truth, key, after_us, &record(&[&second])), None);
    assert!(history.monitor.violations.is_empty());
}

#[test]
fn a_blind_write_must_cover_what_was_acknowledged_before() {
    let mut history = History::new();
    let key = history.key("k");
    let first = history.make(key, false, None);
    history.acknowledge(&first, context(&[first.sibling.dot]));
    let second = history.make(key, false, None);
    history.acknowledge(&second, Context::new());
    assert_eq!(history.monitor.violations.len(), 1, "{:?}", history.monitor.violations);
}

#[test]
fn a_context_must_not_claim_what_nothing_replaced() {
    let mut history = History::new();
    let key = history.key("k");
    let first = history.make(key, false, None);
    let beside = history.make(key, false, Some(ClientContext::default()));
    let truth = &history.monitor.truth;
    // The dots have the same life, so a context with the later one covers the earlier one.
    assert!(contexts::check_copy(truth, key, &record(&[&beside])).is_some());
    assert_eq!(contexts::check_copy(truth, key, &record(&[&first, &beside])), None);
}

#[test]
fn a_life_goes_on_only_where_its_dots_are_known() {
    let mut history = History::new();
    let key = history.key("k");
    let first = history.make(key, false, None);
    let next = Dot {
        tick: Tick(first.sibling.dot.tick.0 + 1),
        ..first.sibling.dot
    };
    let truth = &history.monitor.truth;
    assert_eq!(lives::check_issue(truth, key, Some(&record(&[&first])), next), None);
    assert!(
        lives::check_issue(truth, key, None, next).is_some(),
        "the copy has forgotten"
    );
    let new_life = Dot {
        life: next.tick,
        ..next
    };
    assert_eq!(lives::check_issue(truth, key, None, new_life), None);
    let backwards = Dot {
        life: Tick(9),
        tick: Tick(0),
        ..next
    };
    assert!(lives::check_issue(truth, key, Some(&record(&[&first])), backwards).is_some());
}

#[test]
fn a_dot_names_one_value() {
    let mut history = History::new();
    let key = history.key("k");
    let made = history.make(key, false, None);
    let truth = &history.monitor.truth;
    assert_eq!(dots::check_sibling(truth, key, &made.sibling), None);
    let mut other = made.sibling.clone();
    other.content.etag = "other".to_owned();
    assert!(dots::check_sibling(truth, key, &other).is_some());
    other.dot.tick = Tick(3);
    assert!(dots::check_sibling(truth, key, &other).is_some(), "nobody issued it");
}

#[test]
fn a_write_that_only_the_disks_of_one_host_have_is_at_risk() {
    let mut history = History::new();
    let key = history.key("k");
    let made = history.make(key, false, None);
    let (seq, written) = (holdfast_core::types::storage::WriteSeq(1), context(&[made.sibling.dot]));
    for copies in &mut history.monitor.truth.copies[..2] {
        copies.written(seq, key, Space::Rows, written.clone());
        copies.synced(seq);
    }
    let check = |history: &History, lost: &[usize]| {
        hosts::check_losses(&history.monitor.truth, &[lost.iter().copied().collect()])
    };
    assert_eq!(check(&history, &[0, 1]), None, "nothing was promised yet");
    history.acknowledge_by(&made, written, &HOMES[..2]);
    assert!(check(&history, &[0, 1]).is_some());
    assert_eq!(check(&history, &[1, 2]), None);
}

#[test]
fn a_write_may_be_refused_only_where_too_few_hosts_are_reached() {
    let member = |(id, host): (NodeId, &str)| Member {
        id,
        name: id.to_string(),
        zone: String::new(),
        host: host.to_owned(),
        capacity_bytes: 1,
        is_witness: false,
    };
    let layout = Layout::of_disks(HOMES.into_iter().zip(["a", "a", "b"]).map(member).collect(), 2);
    let check = |down| hosts::check_refusal(&layout, HOMES[0], |node| node != down, 2);
    assert_eq!(check(HOMES[2]), Ok(None));
    assert!(matches!(check(HOMES[1]), Ok(Some(_))));
}

fn list(prefix: &str, delimiter: &str, after: &str) -> List {
    List {
        settings: settings(),
        prefix: prefix.to_owned(),
        delimiter: delimiter.to_owned(),
        after: after.to_owned(),
        count_max: 3,
        what: Listed::Objects,
        scope: Default::default(),
    }
}

#[test]
fn listings_show_all_that_is_there_in_order_and_nothing_else() {
    let mut history = History::new();
    let mut made = Vec::new();
    for name in ["a", "b/1", "b/2", "c"] {
        let key = history.key(name);
        let value = history.make(key, false, None);
        history.acknowledge(&value, context(&[value.sibling.dot]));
        made.push((name, value));
    }
    let gone = history.key("d");
    let value = history.make(gone, false, None);
    history.acknowledge(&value, context(&[value.sibling.dot]));
    let deletion = history.make(gone, true, None);
    history.acknowledge(&deletion, context(&[value.sibling.dot, deletion.sibling.dot]));
    let asked_us = history.later();
    let object = |wanted: &str| {
        let (name, value) = made.iter().find(|(name, _)| *name == wanted).expect("made above");
        PageEntry::Object {
            key: (*name).to_owned(),
            record: EncodedRecord::of(&record(&[value])),
        }
    };
    let group = |prefix: &str| PageEntry::CommonPrefix(prefix.to_owned());
    let check = |list: &List, entries: Vec<PageEntry>, next: Option<&str>| {
        let page = ListOutcome {
            entries,
            next: next.map(str::to_owned),
            by_stand_ins: false,
        };
        listing::check_page(&history.monitor.truth, list, &page, asked_us)
    };
    let folded = list("", "/", "");
    assert_eq!(check(&folded, vec![object("a"), group("b/"), object("c")], None), None);
    assert_eq!(
        check(&folded, vec![object("a"), group("b/")], Some("b/")),
        None,
        "the rest comes later"
    );
    assert_eq!(
        check(&list("", "", "b/1"), vec![object("b/2"), object("c")], None),
        None
    );
    for (wrong, entries, next) in [
        ("a key is missing", vec![object("a"), group("b/")], None),
        ("a group is missing", vec![object("a"), object("c")], None),
        ("not folded", vec![object("a"), object("b/1"), object("c")], None),
        ("out of order", vec![group("b/"), object("a"), object("c")], None),
        (
            "empty group",
            vec![object("a"), group("b/"), object("c"), group("d/")],
            None,
        ),
        ("goes back", vec![object("a"), group("b/"), object("c")], Some("a")),
    ] {
        assert!(check(&folded, entries, next).is_some(), "{wrong}");
    }
    let shown_again = PageEntry::Object {
        key: "d".to_owned(),
        record: EncodedRecord::of(&record(&[&value])),
    };
    assert!(
        check(&list("d", "", ""), vec![shown_again], None).is_some(),
        "it was deleted"
    );
}

#[test]
fn uploads_stay_until_closed_and_closed_then() {
    let mut history = History::new();
    let key = history.key("k");
    let id = UploadId(5);
    history.monitor.truth.uploads.begin(id, key);
    let opened_us = history.later();
    history.monitor.truth.uploads.get_mut(id).expect("begun").created_us = Some(opened_us);
    let asked_us = history.later();
    let info = UploadInfo {
        id,
        key: "k".to_owned(),
        state: UploadState::Open,
        headers: Vec::new(),
        initiator: String::new(),
        created_ms: 1,
        commit_deadline_ms: 2,
    };
    let start = (String::new(), None);
    let listed = |history: &History, page: &[UploadInfo], asked_us| {
        uploads::check_list(&history.monitor.truth, BucketId(7), "", &start, page, false, asked_us)
    };
    assert_eq!(
        uploads::check_read(&history.monitor.truth, id, asked_us, &info, &[]),
        None
    );
    assert!(uploads::check_missing(&history.monitor.truth, id, asked_us).is_some());
    assert!(listed(&history, &[], asked_us).is_some());
    assert_eq!(listed(&history, std::slice::from_ref(&info), asked_us), None);
    let closed_us = history.later();
    let upload = history.monitor.truth.uploads.get_mut(id).expect("begun");
    (upload.closing_us, upload.closed_us) = (Some(closed_us), Some(closed_us));
    let asked_us = history.later();
    assert!(uploads::check_read(&history.monitor.truth, id, asked_us, &info, &[]).is_some());
    assert!(listed(&history, std::slice::from_ref(&info), asked_us).is_some());
    assert_eq!(listed(&history, &[], asked_us), None);
    assert_eq!(uploads::check_missing(&history.monitor.truth, id, asked_us), None);
}

#[test]
fn bytes_that_differ_are_noticed() {
    let name = bytes_of(7, 0, 40);
    assert_eq!(name, bytes_of(7, 0, 40));
    assert_ne!(name, bytes_of(7, 1, 40));
    assert_ne!(name, bytes_of(8, 0, 40));
    assert_ne!(name, Bytes::from(vec![0; 40]));
}
