//! A locked version outlasts stand-ins, wrong clocks, old settings and the deletion of its bucket (rules
//! V8, V11).

use holdfast_core::layout::LayoutEdit;
use holdfast_core::registry::system_settings;
use holdfast_core::replication::client_writes;
use holdfast_core::types::amendment::Change;
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::condition::Unmet;
use holdfast_core::types::ids::{Tick, VersionId};
use holdfast_core::types::import::{ImportState, ImportedValue, ImportedVersion};
use holdfast_core::types::invariant::DeletionCheck;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::registry_change::{BucketDeletion, DeleteBucketFault};
use holdfast_core::wire::request::{Answer, Put, PutValue, Request, StateChange, WriteFault};

use crate::hosts::{beside, three_hosts};
use crate::members::{MINUTE_MS, edits};
use crate::one_key::{bucket, damage, etags, must_put, place, put_without, register_bucket, roles, row_of, stored};
use crate::planted::{holds_only_without, is_saved_by};
use crate::small_cluster::{SmallCluster, member, must_hold, node_at};
use crate::versions::requests::{
    AHEAD_MS, DAY_MS, LostStep, NOTHING, amendment, break_off, by_id, compliance, locked_version, marker, reconnect,
    refusal, removal, settings_of, under, version, with_lock, with_one_copy, with_versions, write,
};

const LOCKED: Option<WriteFault> = Some(WriteFault::Unmet(Unmet::Locked));

fn removal_by_round(id: VersionId) -> Put {
    under(Versioning::Locked, removal(id))
}

/// Changes the lock of the version that request 1 has put.
fn lock_change(id: VersionId, change: Change) -> Put {
    under(Versioning::Locked, amendment(id, 1, change))
}

fn retention(id: VersionId, for_ms: u64) -> Put {
    lock_change(id, Change::Retention(Some(compliance(for_ms))))
}

#[test]
fn a_version_goes_only_when_its_retention_has_ended_and_its_hold_is_lifted() {
    let (mut cluster, [a, b, c, other]) = with_lock(None);
    let cluster = &mut cluster;
    let id = must_put(cluster, 1, a, locked_version("locked", compliance(MINUTE_MS))).version;
    assert_eq!(refusal(cluster, 2, other, removal_by_round(id)), LOCKED);
    put_without(cluster, c, 3, a, retention(id, 2 * MINUTE_MS));
    assert_eq!(refusal(cluster, 4, c, retention(id, MINUTE_MS + 1)), LOCKED);
    cluster.pass_ms(MINUTE_MS);
    assert_eq!(refusal(cluster, 5, c, removal_by_round(id)), LOCKED);
    must_put(cluster, 6, b, lock_change(id, Change::LegalHold(true)));
    cluster.pass_ms(MINUTE_MS);
    assert_eq!(refusal(cluster, 7, b, removal_by_round(id)), LOCKED);
    must_put(cluster, 8, b, lock_change(id, Change::LegalHold(false)));
    assert_eq!(by_id(cluster, c, 2, id), "locked");
    must_put(cluster, 9, other, removal_by_round(id));
    assert_eq!(by_id(cluster, c, 2, id), NOTHING);
}

#[test]
fn a_locked_null_version_outlasts_removal_and_expiry() {
    let (mut cluster, [a, b, c, other]) = with_lock(None);
    let (cluster, null) = (&mut cluster, VersionId::NULL);
    must_put(cluster, 1, a, under(Versioning::Suspended, version("old")));
    cluster.pass_ms(MINUTE_MS);
    must_put(cluster, 3, a, retention(null, 2 * MINUTE_MS));
    put_without(cluster, c, 4, a, retention(null, 4 * MINUTE_MS));
    cluster.pass_ms(MINUTE_MS);
    assert_eq!(refusal(cluster, 5, c, removal_by_round(null)), LOCKED);
    assert_eq!(
        refusal(cluster, 6, c, under(Versioning::Locked, write(PutValue::Expiry))),
        LOCKED
    );
    assert_eq!(by_id(cluster, b, 3, null), "old");
    cluster.pass_ms(2 * MINUTE_MS);
    must_put(cluster, 7, other, removal_by_round(null));
    assert_eq!(by_id(cluster, b, 3, null), NOTHING);
}

/// A put of the null version by a front end that has not heard of object lock.
fn null_version(text: &str) -> Put {
    under(Versioning::Suspended, version(text))
}

const fn sloppy(mut put: Put) -> Put {
    put.settings.sloppy = true;
    put
}

#[track_caller]
fn assert_lock_unavailable(cluster: &mut SmallCluster, id: u128, at: usize) {
    let fault = refusal(cluster, id, at, sloppy(retention(VersionId::NULL, DAY_MS)));
    assert!(matches!(fault, Some(WriteFault::Unavailable { .. })), "{fault:?}");
}

/// All settings have the same version, so rule V4 refuses no write.
fn with_null_version() -> (SmallCluster, [usize; 4]) {
    let (mut cluster, roles) = with_lock(None);
    must_put(&mut cluster, 1, roles[0], null_version("old"));
    cluster.pass_ms(MINUTE_MS);
    (cluster, roles)
}

/// Only the last home and the stand-in get this put. Then `lost` goes down. Gossip reports the hint, which stays undelivered.
fn put_on_minority(cluster: &mut SmallCluster, id: u128, put: Put, lost: usize) -> VersionId {
    let [a, b, c, other] = roles();
    cluster.loses = |_, to, message| roles()[..2].contains(&to) && matches!(message, Message::Write(_));
    cluster.part(c, a);
    cluster.part(c, b);
    let outcome = must_put(cluster, id, c, sloppy(put));
    assert!(row_of(cluster, other, Space::Hints, &place("k").of_version(outcome.version)).is_some());
    reconnect(cluster, c);
    cluster.pass_ms(5_000);
    cluster.isolate(lost);
    outcome.version
}

/// The first lock of a null version was refused while any member was down, because of such a put.
#[test]
fn a_null_version_is_locked_without_a_home_that_holds_an_unacknowledged_put() {
    let (mut cluster, [a, b, c, _]) = with_null_version();
    let (cluster, null) = (&mut cluster, VersionId::NULL);
    cluster.freeze(c);
    assert!(refusal(cluster, 2, c, null_version("unacknowledged")).is_some());
    assert_eq!(etags(&stored(cluster, c, "k").unwrap()), ["unacknowledged"]);
    cluster.isolate(c);
    must_put(cluster, 3, a, retention(null, DAY_MS));
    reconnect(cluster, c);
    cluster.pass_ms(MINUTE_MS);
    // The lock fence must refuse a late put whether its coordinator has the fence (`a`) or not (`c`).
    for (id, at) in [(4, c), (5, a)] {
        assert_eq!(
            refusal(cluster, id, at, null_version("late")),
            Some(WriteFault::SettingsChanged)
        );
    }
    assert_eq!(by_id(cluster, c, 3, null), "old");
    cluster.pass_ms(MINUTE_MS);
    assert_eq!(by_id(cluster, c, 1, null), "old");
    assert_eq!(refusal(cluster, 6, b, removal_by_round(null)), LOCKED);
}

#[test]
fn the_first_lock_of_a_null_version_undoes_no_acknowledged_put() {
    for lost in &roles()[2..] {
        let (mut cluster, [a, b, ..]) = with_null_version();
        let cluster = &mut cluster;
        let null = put_on_minority(cluster, 2, null_version("new"), *lost);
        let hold = |put_id| {
            sloppy(under(
                Versioning::Locked,
                amendment(null, put_id, Change::LegalHold(true)),
            ))
        };
        assert_eq!(
            refusal(cluster, 3, a, hold(1)),
            Some(WriteFault::Unmet(Unmet::NoObject))
        );
        must_put(cluster, 4, a, hold(2));
        assert_eq!(by_id(cluster, b, 2, null), "new");
    }
}

/// Only one member was silent, so the read had no gap. The fence then dropped the last copy of the put.
#[test]
fn a_first_lock_waits_for_the_stand_in_of_a_put_whose_home_was_wiped() {
    let (mut cluster, [a, b, c, other]) = with_null_version();
    let cluster = &mut cluster;
    let null = put_on_minority(cluster, 2, null_version("new"), c);
    // The stand-in is a home of other keys, so the wiped disk needs it to refill its rows.
    cluster.wipe(c, true);
    cluster.loses_comparisons = false;
    cluster.pass_ms(10 * MINUTE_MS);
    cluster.isolate(other);
    cluster.loses = |_, _, _| false;
    assert_eq!(by_id(cluster, c, 3, null), "old");
    assert_lock_unavailable(cluster, 3, a);
    reconnect(cluster, other);
    cluster.pass_ms(MINUTE_MS);
    assert_eq!(by_id(cluster, b, 3, null), "new");
}

/// Such members acknowledged a put after they had answered the read, and the unfinished round later dropped it.
#[test]
fn members_that_have_not_heard_of_object_lock_allow_no_fence() {
    let (mut cluster, [a, b, ..]) = with_versions(None);
    let (cluster, null) = (&mut cluster, VersionId::NULL);
    must_put(cluster, 1, a, null_version("old"));
    cluster.pass_ms(MINUTE_MS);
    assert_lock_unavailable(cluster, 2, a);
    must_put(cluster, 3, b, null_version("new"));
    assert_eq!(by_id(cluster, a, 3, null), "new");
}

/// The retry took the locked sibling for the write of a client that had seen and replaced the put.
#[test]
fn the_retry_of_a_put_that_the_fence_has_dropped_is_not_acknowledged() {
    let (mut cluster, [a, _, c, _]) = with_null_version();
    let (cluster, null) = (&mut cluster, VersionId::NULL);
    cluster.freeze(c);
    assert!(refusal(cluster, 2, c, null_version("dropped")).is_some());
    cluster.isolate(c);
    must_put(cluster, 3, a, retention(null, DAY_MS));
    reconnect(cluster, c);
    cluster.pass_ms(5_000);
    assert_eq!(by_id(cluster, c, 3, null), "old");
    assert_eq!(
        refusal(cluster, 2, c, null_version("dropped")),
        Some(WriteFault::SettingsChanged)
    );
}

/// After the restart nobody knew the dead member's release, so the lock waited for its removal.
#[test]
fn a_null_version_is_locked_after_a_restart_without_a_dead_member() {
    let (mut cluster, [a, b, c, other]) = with_null_version();
    let cluster = &mut cluster;
    cluster.isolate(c);
    for at in [a, b, other] {
        cluster.restart_alone(at);
    }
    for (one, another) in [(a, b), (a, other), (b, other)] {
        cluster.join(one, another);
    }
    cluster.pass_ms(MINUTE_MS);
    must_put(cluster, 2, a, retention(VersionId::NULL, DAY_MS));
}

/// The lock failed between a spare's admission and its start.
#[test]
fn a_spare_that_has_never_run_holds_up_no_lock() {
    let (mut cluster, [a, ..]) = with_null_version();
    let join = LayoutEdit::Join(member(5), "spare:9002".into());
    cluster.change(a, edits(&[join])).expect("joins");
    must_put(&mut cluster, 2, a, retention(VersionId::NULL, DAY_MS));
}

/// A restart of all other members erases their gossip about the spare. They must then assume that it holds a hint with a
/// newer write, which the lock would drop (rule V8).
#[test]
fn a_lost_spare_holds_up_the_first_lock_until_it_is_removed() {
    let (mut cluster, roles @ [a, ..]) = with_null_version();
    let (cluster, spare) = (&mut cluster, roles.len());
    cluster.add_spare();
    cluster.pass_ms(MINUTE_MS);
    cluster.isolate(spare);
    roles.into_iter().for_each(|at| cluster.restart_alone(at));
    for one in 0..spare {
        (0..one).for_each(|another| cluster.join(one, another));
    }
    cluster.pass_ms(MINUTE_MS);
    assert_lock_unavailable(cluster, 2, a);
    let removal = edits(&[LayoutEdit::Remove(node_at(spare))]);
    cluster.change(a, removal).expect("removed");
    cluster.pass_ms(MINUTE_MS);
    must_put(cluster, 3, a, retention(VersionId::NULL, DAY_MS));
}

/// A copy that had read the record before its lock inherited the fence from its coordinator, and replaced the version.
#[test]
fn a_copy_replaces_a_fenced_record_only_if_it_has_read_the_fence() {
    let (mut cluster, [a, b, ..]) = with_null_version();
    let (cluster, null) = (&mut cluster, VersionId::NULL);
    let copy_after_read = |cluster: &SmallCluster| {
        let deletion = ImportedVersion {
            version: null,
            tick: Tick(2),
            date_ms: 0,
            value: ImportedValue::Deletion,
        };
        let mut put = under(Versioning::Locked, write(PutValue::Imported(Box::new(deletion))));
        put.settings.import = ImportState::Replica;
        put.context = client_writes(&stored(cluster, a, "k").unwrap());
        put
    };
    let late = copy_after_read(cluster);
    must_put(cluster, 2, a, lock_change(null, Change::LegalHold(true)));
    assert_eq!(refusal(cluster, 3, a, late), Some(WriteFault::SettingsChanged));
    assert_eq!(by_id(cluster, b, 3, null), "old");
    must_put(cluster, 4, a, lock_change(null, Change::LegalHold(false)));
    let fresh = copy_after_read(cluster);
    must_put(cluster, 5, a, fresh);
    assert_eq!(by_id(cluster, b, 3, null), NOTHING);
}

#[test]
fn a_round_fails_if_silent_members_may_hold_all_copies_of_a_put() {
    let (mut cluster, [a, _, c, other]) = with_null_version();
    let cluster = &mut cluster;
    let id = put_on_minority(cluster, 2, version("hidden"), c);
    cluster.isolate(other);
    for (request, put) in [(3, removal_by_round(id)), (4, retention(VersionId::NULL, DAY_MS))] {
        let fault = refusal(cluster, request, a, sloppy(put));
        assert!(matches!(fault, Some(WriteFault::Unavailable { .. })), "{fault:?}");
    }
}

/// The node that forwarded such a write then ran the round itself, was outbid by the ballots of the refusals, and forwarded
/// the write again. That went on until the deadline, and the client learnt neither the cause nor that nothing had changed.
#[test]
fn a_round_that_the_first_homes_refuse_fails_at_once_with_their_reason() {
    let (mut cluster, [_, _, c, other]) = with_null_version();
    let cluster = &mut cluster;
    cluster.add_spare();
    put_on_minority(cluster, 2, version("hidden"), c);
    cluster.isolate(other);
    let begun_ms = cluster.passed_ms();
    let answer = cluster.ask_as(3, 4, Request::Put(sloppy(retention(VersionId::NULL, DAY_MS))));
    let Answer::WriteFailed(error) = answer else {
        panic!("{answer:?}")
    };
    assert!(matches!(error.fault, WriteFault::Unavailable { .. }), "{error:?}");
    assert_eq!(error.state, StateChange::Unchanged);
    assert!(cluster.passed_ms() < begun_ms + 1_000);
}

/// Each home and then the forwarding node repeated the whole read and its two rounds. Between distant sites that outlasted
/// the deadline, and the client was told that the outcome was unknown.
#[test]
fn a_whole_read_is_not_repeated_for_members_that_the_forwarding_node_misses_too() {
    let (mut cluster, [_, _, c, other]) = with_null_version();
    let cluster = &mut cluster;
    cluster.add_spare();
    cluster.isolate(c);
    cluster.isolate(other);
    (cluster.latency_us, cluster.deadline_ms) = (|_, _| 120_000, 2_500);
    assert_lock_unavailable(cluster, 2, 4);
}

/// One link between sites is cut. The forwarding node and the first home miss the same members, which the last home reaches.
#[test]
fn a_gap_is_left_to_another_coordinator_while_there_is_time() {
    let (mut cluster, [a, b, c, other]) = with_null_version();
    let (cluster, null, spare) = (&mut cluster, VersionId::NULL, 4);
    cluster.add_spare();
    for near in [a, spare] {
        cluster.part(near, b);
        cluster.part(near, other);
    }
    assert_eq!(refusal(cluster, 2, spare, sloppy(retention(null, DAY_MS))), None);
    assert_eq!(refusal(cluster, 3, c, removal_by_round(null)), LOCKED);
}

/// The second coordinator had a gap, and said that nothing had changed. The first one then locked the version.
#[test]
fn a_gap_does_not_hide_an_earlier_attempt() {
    let (mut cluster, [a, b, c, other]) = with_null_version();
    let (cluster, null) = (&mut cluster, VersionId::NULL);
    cluster.delay(move |from, _, message| from == a && matches!(message, Message::Round { .. }));
    cluster.begin(2, b, Request::Put(sloppy(retention(null, DAY_MS))));
    cluster.part(b, a);
    cluster.part(b, other);
    let answer = cluster.answer();
    cluster.end_delays();
    cluster.pass_ms(2_000);
    assert_eq!(refusal(cluster, 3, c, removal_by_round(null)), LOCKED);
    let Answer::WriteFailed(error) = answer else {
        panic!("{answer:?}")
    };
    assert!(matches!(error.fault, WriteFault::Unavailable { .. }), "{error:?}");
    assert_eq!(error.state, StateChange::Unknown);
}

/// Any hint for the partition failed these requests, and the hints for a dead disk stay until it is replaced.
#[test]
fn a_round_decides_about_versions_that_its_homes_lack() {
    for lost in &roles()[2..] {
        let (mut cluster, [a, b, ..]) = with_lock(None);
        let cluster = &mut cluster;
        let id = put_on_minority(cluster, 1, locked_version("locked", compliance(DAY_MS)), *lost);
        assert_eq!(refusal(cluster, 2, a, sloppy(removal_by_round(id))), LOCKED);
        assert_eq!(by_id(cluster, b, 2, id), "locked");
        let absent = VersionId(7);
        must_put(cluster, 3, a, sloppy(removal_by_round(absent)));
        let fault = refusal(cluster, 4, a, sloppy(retention(absent, DAY_MS)));
        assert_eq!(fault, Some(WriteFault::Unmet(Unmet::NoObject)));
    }
}

#[test]
fn a_null_version_is_locked_without_a_whole_host() {
    let (mut cluster, [a, _, c]) = three_hosts(None);
    register_bucket(&mut cluster, "bucket", settings_of(Versioning::Locked));
    must_put(&mut cluster, 1, a, null_version("old"));
    cluster.pass_ms(MINUTE_MS);
    cluster.isolate(c);
    cluster.isolate(beside(c));
    must_put(&mut cluster, 2, a, sloppy(retention(VersionId::NULL, DAY_MS)));
}

#[test]
fn a_round_does_not_remove_a_version_that_only_a_stand_in_has() {
    holds_only_without(Planted::UnreadVersionRemoved, with_lock, |cluster, [a, .., other]| {
        cluster.isolate(other);
        let mut put = with_one_copy(locked_version("locked", compliance(DAY_MS)));
        put.settings.sloppy = true;
        let id = must_put(cluster, 1, other, put).version;
        refusal(cluster, 2, a, removal_by_round(id));
        reconnect(cluster, other);
        cluster.pass_ms(MINUTE_MS);
        by_id(cluster, a, 3, id) == "locked"
    });
}

#[test]
fn a_clock_that_is_ahead_ends_no_retention() {
    holds_only_without(Planted::LockJudgedByOwnClock, with_lock, |cluster, [a, b, ..]| {
        let id = must_put(cluster, 1, a, locked_version("locked", compliance(6_000))).version;
        cluster.set_clock(a, AHEAD_MS);
        refusal(cluster, 2, a, removal_by_round(id));
        cluster.set_clock(a, 0);
        by_id(cluster, b, 3, id) == "locked"
    });
}

/// `b` went by the median, which an outdated reading and one wrong clock can decide.
#[test]
fn a_home_that_follows_the_median_ends_no_retention() {
    let (mut cluster, [a, b, c, other]) = with_lock(None);
    let cluster = &mut cluster;
    let id = must_put(cluster, 1, a, locked_version("locked", compliance(10 * MINUTE_MS))).version;
    for at in [a, c, other] {
        cluster.set_clock(at, DAY_MS as i64);
    }
    cluster.pass_ms(20_000);
    cluster.isolate(c);
    assert!(cluster.nodes[b].0.clock_off_ms().is_some());
    assert_eq!(refusal(cluster, 2, a, removal_by_round(id)), LOCKED);
}

/// No node knows yet that the bucket has a lock, except the front end of the put. `c` has missed the put.
#[test]
fn a_plain_removal_loses_against_a_lock() {
    is_saved_by(
        DeletionCheck::Sibling,
        Planted::RemovalBeatsLock,
        with_versions,
        |cluster, [a, _, c, _]| {
            let id = put_without(cluster, c, 1, a, locked_version("locked", compliance(DAY_MS))).version;
            let is_refused = [(2, c), (3, a)].map(|(request, at)| refusal(cluster, request, at, removal(id)).is_some());
            let is_kept = by_id(cluster, c, 3, id) == "locked";
            assert!(
                cluster.fault.is_some() || is_refused == [true; 2],
                "a removal was confirmed in vain"
            );
            is_kept
        },
    );
}

/// The commit of the lock reaches only `a`, and a round for another version follows. Then `a` is lost.
#[test]
fn a_lock_outlasts_the_only_home_that_has_committed_it() {
    must_hold(with_lock(None), |cluster, [a, b, ..]| {
        let [id, other] = [1, 2].map(|id| must_put(cluster, id, a, under(Versioning::Locked, version("v"))).version);
        break_off(cluster, 3, a, retention(id, DAY_MS), LostStep::Commit);
        must_put(cluster, 4, a, removal_by_round(other));
        cluster.isolate(a);
        must_put(cluster, 3, b, retention(id, DAY_MS));
        refusal(cluster, 5, b, removal_by_round(id)) == LOCKED
    });
}

/// The commit of the lock reaches only `a`, whose record rots and is replaced by that of the others.
#[test]
fn a_lock_outlasts_the_only_record_that_has_it() {
    let (mut cluster, [a, b, ..]) = with_lock(None);
    let cluster = &mut cluster;
    let id = must_put(cluster, 1, a, under(Versioning::Locked, version("v"))).version;
    break_off(cluster, 2, a, retention(id, DAY_MS), LostStep::Commit);
    damage(cluster, a, Space::Rows, &place("k").of_version(id));
    by_id(cluster, a, 2, id);
    must_put(cluster, 2, a, retention(id, DAY_MS));
    assert_eq!(refusal(cluster, 3, b, removal_by_round(id)), LOCKED);
}

/// Only `a` has a plain removal from before the bucket got its lock. A round that answers by it must
/// leave it on a majority.
#[test]
fn a_version_that_a_round_has_found_removed_cannot_be_locked() {
    let (mut cluster, [a, b, ..]) = with_versions(None);
    let id = must_put(&mut cluster, 1, a, version("removed")).version;
    cluster.isolate(a);
    must_put(&mut cluster, 2, a, with_one_copy(removal(id)));
    reconnect(&mut cluster, a);
    must_put(&mut cluster, 3, a, removal_by_round(id));
    cluster.isolate(a);
    assert_eq!(
        refusal(&mut cluster, 4, b, retention(id, DAY_MS)),
        Some(WriteFault::Unmet(Unmet::NoObject))
    );
}

#[test]
fn a_bucket_whose_keys_are_all_hidden_is_not_empty() {
    let setting = |fault| (with_lock(None).0, fault);
    holds_only_without(Planted::MarkersLookEmpty, setting, |cluster, fault| {
        let [a, ..] = roles();
        must_put(cluster, 1, a, locked_version("locked", compliance(DAY_MS)));
        must_put(cluster, 2, a, under(Versioning::Locked, marker()));
        let locked = bucket("bucket", settings_of(Versioning::Locked));
        let mut deletion = BucketDeletion::new(system_settings(4), locked).with_planted(fault);
        let result = (10..30).find_map(|id| {
            let answer = cluster.ask_as(id, a, deletion.request());
            deletion.answered(answer)
        });
        result.expect("the deletion ends") == Err(DeleteBucketFault::NotEmpty)
    });
}
