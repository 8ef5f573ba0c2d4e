//! Walks the listings of a bucket and of its target, and sends the keys that differ. The position is saved, so that
//! another node continues there.
//!
//! **Invariant**: a pass only counts the target's surplus, unless an operator has ordered it to prune (rules M7, M12).
//!
//! **Weak**: in a store that is no replica, equal ETags hide different metadata, and keys that are listed out of order
//! are not counted as surplus.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use holdfast_core::types::planted::Planted;
use holdfast_s3::configuration::replication::ReplicationRule;
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::portable::PortableVersion;
use holdfast_s3::remote::{RemotePage, RemoteWalk};
use tokio::time::sleep;
use tracing::info;

use super::differences::{KeyDifference, version_lock};
use super::key_state::{KeyReader, KeyWork, is_null};
use super::run::{FailedLoop, ReplicationRun};
use super::sender::SendPermits;
use super::state::{PassProgress, ReplicationOrders, ReplicationProgress};
use super::target::{SendError, SendResult, TargetCall, shortened};
use super::to_replica::list_replica;
use crate::access::OpenBucket;
use crate::features::imports::state::{Amount, KeyList};
use crate::features::portable::export;

/// The job checks in memory this often whether a pass is due.
const DUE_POLL: Duration = Duration::from_millis(500);
const RETRY_AFTER: Duration = Duration::from_secs(2);
const KEY_ATTEMPTS_MAX: usize = 3;
/// How many times a day a pass that has left keys unsent is repeated, which is every ten minutes.
const REPEATS_PER_DAY: u64 = 144;
/// A pass whose listings may have missed writes (rule M11) is retried after this fraction of a day, which is one minute.
/// The status can report a replication lag until a pass with complete listings has ended.
const GAP_REPEATS_PER_DAY: u64 = 1_440;
/// The backoff before a retry is at least this multiple of the last pass's duration. Otherwise one key that always fails
/// would make the job scan a large bucket continuously.
const REPEAT_PAUSE_FACTOR: u64 = 10;

/// The replication pass to run now, if any: the one under way if it is still valid, or a new one that is due.
fn due_pass(
    progress: &ReplicationProgress,
    orders: ReplicationOrders,
    day_ms: u64,
    now_ms: u64,
) -> Option<PassProgress> {
    let is_current = |pass: &&PassProgress| pass.order >= orders.order && pass.began_ms > progress.unqueued_until_ms;
    if let Some(pass) = progress.pass.as_ref().filter(is_current) {
        return Some(pass.clone());
    }
    let next_ms = progress.last_pass.as_ref().filter(is_current).map_or(0, |last| {
        let ended_ms = last.ended_ms.unwrap_or(last.began_ms);
        let pause_ms = ended_ms.saturating_sub(last.began_ms) * REPEAT_PAUSE_FACTOR;
        let wait_ms = if progress.differing.forgotten_since_ms().is_some() {
            pause_ms
        } else if last.has_gaps {
            pause_ms.max(day_ms / GAP_REPEATS_PER_DAY)
        } else if last.problems.count > 0 {
            pause_ms.max(day_ms / REPEATS_PER_DAY)
        } else {
            day_ms
        };
        ended_ms + wait_ms.min(day_ms)
    });
    let is_ordered = orders.order > progress.last_pass.as_ref().map_or(0, |last| last.order);
    let replaced = progress.pass.as_ref().filter(|pass| pass.order == orders.order);
    (now_ms >= next_ms && now_ms > progress.unqueued_until_ms).then(|| PassProgress {
        order: orders.order,
        began_ms: now_ms,
        // The operator's limit on deletions at the target holds for all attempts at the requested pass together.
        prune_max: replaced.map_or(if is_ordered { orders.prune_max } else { 0 }, |pass| pass.prune_max),
        pruned: replaced.map_or(0, |pass| pass.pruned),
        ..PassProgress::default()
    })
}

impl ReplicationRun {
    fn begin_pass(&self, pass: &PassProgress) {
        self.sender.surplus.lock().begin_pass();
        let mut progress = self.progress.lock();
        progress.pass = Some(pass.clone());
        if pass.after.is_empty() {
            progress.differing.begin_pass();
        }
        // Forgets failures: an operator who orders a pass has probably removed their cause, and awaits the result.
        if pass.order > progress.last_pass.as_ref().map_or(0, |last| last.order) {
            progress.problems = KeyList::default();
            self.backlog.lock().forget_failures();
            self.sender.probes.forget();
        }
    }

    async fn check_hearsay(&self) {
        let Some(key) = self.progress.lock().differing.hearsay() else {
            return;
        };
        let work = KeyWork {
            key,
            is_check: true,
            ..KeyWork::default()
        };
        send_batch(self, &SendPermits::new(), vec![work]).boxed().await;
    }

    pub(crate) async fn run_passes(&self) {
        let due = || {
            due_pass(
                &self.progress.lock(),
                self.orders(),
                self.backend.lifecycle_day_ms,
                self.backend.agreed_ms(),
            )
        };
        loop {
            self.await_connection().await;
            let Some(pass) = due() else {
                self.check_hearsay().await;
                sleep(DUE_POLL).await;
                continue;
            };
            let began_ms = pass.began_ms;
            self.begin_pass(&pass);
            let is_replaced = async {
                while due().is_some_and(|pass| pass.began_ms == began_ms) {
                    sleep(DUE_POLL).await;
                }
            };
            tokio::select! {
                () = Comparison::new(self, pass).run().boxed() => {}
                () = is_replaced => {}
            }
            self.set_failure(FailedLoop::Pass, None);
        }
    }
}

/// The keys of one listing that are not compared yet.
#[derive(Default)]
struct ListedKeys {
    /// For each key, its versions, newest first, and the position of the page on which it begins.
    keys: VecDeque<(Vec<PortableVersion>, String)>,
    /// The position of the next page, or `None` if the listing has ended.
    next: Option<String>,
}

impl ListedKeys {
    fn after(position: String) -> Self {
        Self {
            keys: VecDeque::new(),
            next: Some(position),
        }
    }

    /// The position to list next, if no key is complete yet. The last listed key may continue on the next page.
    fn wanted_page(&self) -> Option<String> {
        self.next.clone().filter(|_| self.keys.len() <= 1)
    }

    fn add_page(&mut self, versions: Vec<PortableVersion>, next: Option<String>, done: &str) {
        let position = std::mem::replace(&mut self.next, next).unwrap_or_default();
        for version in versions.into_iter().filter(|version| version.key.as_str() > done) {
            match self.keys.back_mut() {
                Some((own, _)) if own[0].key == version.key => own.push(version),
                Some((own, _)) if own[0].key > version.key => {}
                _ => self.keys.push_back((vec![version], position.clone())),
            }
        }
    }

    fn first_key(&self) -> Option<&String> {
        self.keys.front().map(|(versions, _)| &versions[0].key)
    }

    fn take(&mut self, key: &str) -> Vec<PortableVersion> {
        if self.first_key().is_none_or(|first| first != key) {
            return Vec::new();
        }
        self.keys.pop_front().unwrap_or_default().0
    }
}

/// Compares a key's listings. Returns whether it must be sent, and the ids that only the target has: oldest first, so
/// that a prune uncovers no version that it deletes later.
fn compare(
    (ours, theirs): (&[PortableVersion], &[PortableVersion]),
    is_covered: impl Fn(&PortableVersion) -> bool,
    keeps_versions: bool,
) -> (bool, Vec<String>) {
    if !keeps_versions {
        let Some(current) = ours.first().filter(|current| !current.is_marker) else {
            return (
                false,
                Vec::from_iter(theirs.first().map(|_| VersionName::NULL.to_string())),
            );
        };
        // Multipart ETags differ, and listings do not show encryption. The sender then compares the object's metadata.
        let has_it = (theirs.first()).is_some_and(|held| {
            (&held.etag, held.size) == (&current.etag, current.size) && held.date_ms >= current.date_ms
        });
        return (
            is_covered(current) && (!has_it || current.encryption.is_some()),
            Vec::new(),
        );
    }
    let wanted = Vec::from_iter(ours.iter().filter(|version| is_covered(version)));
    let wanted_ids: HashSet<&String> = wanted.iter().map(|version| &version.id).collect();
    let held = Vec::from_iter(theirs.iter().filter(|version| wanted_ids.contains(&version.id)));
    let is_equal = |(a, b): (&&PortableVersion, &&PortableVersion)| {
        (&a.id, a.date_ms, a.is_marker, &a.etag, a.size, &a.headers)
            == (&b.id, b.date_ms, b.is_marker, &b.etag, b.size, &b.headers)
    };
    let mut known_ids: HashSet<&String> = ours.iter().map(|version| &version.id).collect();
    let surplus = theirs
        .iter()
        .rev()
        .map(|version| &version.id)
        .filter(|id| known_ids.insert(*id));
    let differs = wanted.len() != held.len() || !wanted.iter().zip(&held).all(is_equal);
    (differs, surplus.cloned().collect())
}

/// Whether a key's current version may differ at the replication target even after the pass has sent the key.
fn may_differ(
    (ours, theirs): (&[PortableVersion], &[PortableVersion]),
    rule: &ReplicationRule,
    keeps_versions: bool,
    now_ms: u64,
) -> bool {
    match ours.first().filter(|current| !current.is_marker) {
        None => rule.sends_markers && theirs.first().is_some_and(|held| !held.is_marker),
        Some(current) if keeps_versions => KeyDifference::at_replica(Some(current), theirs).is_some(),
        Some(current) => version_lock(current).is_active(now_ms),
    }
}

struct Comparison<'a> {
    run: &'a ReplicationRun,
    pass: PassProgress,
    ours: ListedKeys,
    theirs: ListedKeys,
    /// The state of the target's listing, if the target is no Holdfast replica.
    walk: RemoteWalk,
    permits: SendPermits,
}

impl<'a> Comparison<'a> {
    fn new(run: &'a ReplicationRun, pass: PassProgress) -> Self {
        Self {
            run,
            ours: ListedKeys::after(export::position_after(&pass.after)),
            theirs: ListedKeys::after(pass.target_after.clone()),
            walk: RemoteWalk::after(&pass.after, false),
            permits: SendPermits::new(),
            pass,
        }
    }

    async fn run(mut self) {
        let run = self.run;
        if let Ok(count) = run.backend.client.count(run.sender.reader().bucket.settings).await {
            let compared_before = run.progress.lock().last_pass.as_ref().map_or(0, |last| last.compared);
            self.pass.expected = count.objects.max(compared_before);
        }
        while self.ours.next.is_some() || self.theirs.next.is_some() {
            run.await_connection().await;
            let error = self.list().await.err();
            run.set_failure(FailedLoop::Pass, error.clone());
            match error {
                Some(error) => {
                    run.note_error(&error);
                    sleep(RETRY_AFTER).await;
                }
                None => self.compare_listed().await,
            }
        }
        let deleted = run.sender.surplus.lock().end_pass();
        self.pass.surplus = self.pass.surplus.saturating_sub(deleted).max(self.pass.pruned);
        let PassProgress {
            compared,
            sent,
            surplus,
            pruned,
            ..
        } = self.pass;
        let (sent, failed) = (sent.versions, self.pass.problems.count);
        info!(
            bucket = run.name,
            compared, sent, failed, surplus, pruned, "a pass of a replication has ended"
        );
        let mut progress = run.progress.lock();
        if !self.pass.has_gaps && self.pass.began_ms > progress.unqueued_until_ms {
            (progress.unqueued_until_ms, progress.replaced_since_ms) = (0, None);
        }
        progress.differing.end_pass();
        progress.pass = None;
        progress.last_pass = Some(PassProgress {
            ended_ms: Some(run.backend.agreed_ms()),
            after: String::new(),
            target_after: String::new(),
            ..self.pass
        });
    }

    async fn list(&mut self) -> SendResult<()> {
        let sender = &self.run.sender;
        // The target is listed first, so that a version that the queue sends meanwhile is not taken for surplus.
        if let Some(after) = self.theirs.wanted_page() {
            let (versions, next) = match sender.keeps_versions() {
                true => list_replica(&sender.target, "", &after).await?,
                false => self.list_store().await?,
            };
            self.theirs.add_page(versions, next, &self.pass.after);
        }
        if let Some(after) = self.ours.wanted_page() {
            let bucket = OpenBucket::unchecked(Arc::clone(&sender.reader().bucket));
            let page = export::page(&self.run.backend, &bucket, "", &after).await?;
            self.pass.has_gaps |= !page.gaps.is_empty();
            self.ours.add_page(page.versions, page.next, &self.pass.after);
        }
        Ok(())
    }

    async fn list_store(&mut self) -> SendResult<(Vec<PortableVersion>, Option<String>)> {
        let call = TargetCall {
            query: self.walk.query(),
            ..TargetCall::default()
        };
        let answer = self.run.sender.target.send(call).await?.successful()?;
        let unreadable = |why: String| SendError::Retry(shortened(&format!("the target {why}")));
        let page =
            RemotePage::of_objects(&answer.body).map_err(|_| unreadable("has a listing that is not S3's".into()))?;
        let listed = self.walk.advance(page).map_err(|error| unreadable(error.to_string()))?;
        let objects = listed.keys.into_values().flatten().map(|entry| PortableVersion {
            key: entry.key,
            etag: entry.etag,
            size: entry.size,
            date_ms: entry.modified_ms,
            ..PortableVersion::default()
        });
        Ok((objects.collect(), (!self.walk.is_over).then(String::new)))
    }

    /// Compares the keys that both listings have passed, sends and prunes them, and publishes the position.
    async fn compare_listed(&mut self) {
        let (run, reader) = (self.run, self.run.sender.reader());
        let now_ms = run.backend.agreed_ms();
        let (mut differing, mut surplus, mut checks) = (Vec::new(), Vec::new(), Vec::new());
        while self.ours.wanted_page().is_none() && self.theirs.wanted_page().is_none() {
            let Some(key) = self
                .ours
                .first_key()
                .into_iter()
                .chain(self.theirs.first_key())
                .min()
                .cloned()
            else {
                break;
            };
            let (ours, theirs) = (self.ours.take(&key), self.theirs.take(&key));
            self.pass.compared += ours.len() as u64;
            if let Some(rule) = run.sender.target.rules.rule_for(&key) {
                let (to_send, to_prune) = self.works_of(&key, (&ours, &theirs), &reader, rule);
                differing.extend(to_send);
                surplus.extend(to_prune);
                if may_differ((&ours, &theirs), rule, run.sender.keeps_versions(), now_ms) {
                    checks.push(KeyWork {
                        key: key.clone(),
                        is_check: true,
                        ..KeyWork::default()
                    });
                }
            }
            self.pass.after = key;
        }
        let first_unread = self.theirs.keys.front().map(|(_, position)| position);
        if let Some(position) = first_unread.or(self.theirs.next.as_ref()) {
            self.pass.target_after.clone_from(position);
        }
        let sent = self.send_all(differing).await;
        self.pass.sent += sent;
        self.prune(surplus).await;
        self.send_all(checks).await;
        run.progress.lock().pass = Some(self.pass.clone());
    }

    fn works_of(
        &mut self,
        key: &str,
        listed: (&[PortableVersion], &[PortableVersion]),
        reader: &KeyReader,
        rule: &ReplicationRule,
    ) -> (Option<KeyWork>, Option<KeyWork>) {
        let (differs, surplus) = compare(
            listed,
            |version| reader.is_covered(rule, version),
            self.run.sender.keeps_versions(),
        );
        self.pass.surplus += surplus.len() as u64;
        for id in &surplus {
            self.run.sender.surplus.lock().note_counted(key, id);
        }
        let work = |surplus| KeyWork {
            key: key.to_owned(),
            entries: Vec::new(),
            is_missing: listed.1.is_empty(),
            held_null_ms: (listed.1.iter()).find(|held| is_null(held)).map(|held| held.date_ms),
            surplus,
            is_check: false,
        };
        (
            differs.then(|| work(Vec::new())),
            (!surplus.is_empty()).then(|| work(surplus)),
        )
    }

    async fn prune(&mut self, mut works: Vec<KeyWork>) {
        if self.run.backend.client.is_planted(Planted::SurplusDeleted) {
            self.pass.pruned += self.send_all(std::mem::take(&mut works)).await.versions;
        }
        let mut reserved = self.pass.pruned;
        works.retain_mut(|work| {
            let allowed = self.pass.prune_max.saturating_sub(reserved);
            work.surplus.truncate(usize::try_from(allowed).unwrap_or(usize::MAX));
            reserved += work.surplus.len() as u64;
            !work.surplus.is_empty()
        });
        if works.is_empty() || self.run.backend.agreed_ms() > self.run.orders().prune_until_ms {
            return;
        }
        // Stores the count of deletions before pruning, so that a node that takes over cannot exceed the limit.
        if let Some(stored) = &mut self.run.progress.lock().pass {
            stored.pruned = reserved;
        }
        while self.run.save().await.is_err() {
            sleep(RETRY_AFTER).await;
        }
        let failed_before = self.pass.problems.count;
        let deleted = self.send_all(works).await.versions;
        self.pass.pruned += deleted;
        if self.pass.problems.count > failed_before {
            // Failed deletions count against the prune limit, because they may still have taken effect.
            self.pass.prune_max -= reserved.saturating_sub(self.pass.pruned);
        }
    }

    /// Sends keys with retries, and reports those that keep failing as problems. A target's outage only delays them.
    async fn send_all(&mut self, mut works: Vec<KeyWork>) -> Amount {
        let mut sent = Amount::default();
        for attempt in 1..=KEY_ATTEMPTS_MAX {
            let mut batches = Vec::new();
            while !works.is_empty() {
                let batch = works.split_off(works.len().saturating_sub(self.run.sender.batch_keys()));
                batches.push(send_batch(self.run, &self.permits, batch).boxed());
            }
            let outcomes = join_all(batches).await;
            for (work, outcome) in outcomes.into_iter().flatten() {
                match outcome {
                    Ok(amount) => sent += amount,
                    Err(SendError::Refused { why, accepted }) => {
                        sent += accepted.unwrap_or_default();
                        self.pass.problems.add(&work.key, &why);
                    }
                    Err(error) if attempt == KEY_ATTEMPTS_MAX => self.pass.problems.add(&work.key, &error.to_string()),
                    Err(_) => works.push(work),
                }
            }
            if works.is_empty() {
                break;
            }
            sleep(RETRY_AFTER).await;
        }
        sent
    }
}

async fn send_batch(
    run: &ReplicationRun,
    permits: &SendPermits,
    batch: Vec<KeyWork>,
) -> Vec<(KeyWork, SendResult<Amount>)> {
    let permit = run.sender.batch_permit(permits).await;
    run.await_connection().await;
    run.renew_announcement().await;
    let outcomes = join_all(run.sender.send(permits, permit, batch).await).await;
    for error in outcomes.iter().filter_map(|(_, outcome)| outcome.as_ref().err()) {
        run.note_error(error);
    }
    outcomes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn versions(listed: &[(&str, &str)]) -> Vec<PortableVersion> {
        let version = |(key, id): &(&str, &str)| PortableVersion {
            key: (*key).into(),
            id: (*id).into(),
            ..PortableVersion::default()
        };
        listed.iter().map(version).collect()
    }

    #[test]
    fn a_replica_differs_by_missing_versions_and_by_their_order() {
        let ours = versions(&[("a", "2"), ("a", "1")]);
        let compared = |theirs: &[(&str, &str)]| compare((&ours, &versions(theirs)), |_| true, true);
        assert_eq!(
            compared(&[("a", "3"), ("a", "2"), ("a", "1")]),
            (false, vec!["3".to_owned()])
        );
        assert_eq!(compared(&[("a", "1"), ("a", "2")]), (true, Vec::new()));
        assert_eq!(compared(&[("a", "2")]), (true, Vec::new()));
    }

    /// A prune deleted in the order of the ids, so the replica served an expired object once its marker was gone.
    #[test]
    fn the_oldest_surplus_is_pruned_first() {
        let theirs = versions(&[("a", "marker"), ("a", "z-newer"), ("a", "oldest")]);
        assert_eq!(
            compare((&[], &theirs), |_| true, true).1,
            ["oldest", "z-newer", "marker"]
        );
    }

    #[test]
    fn a_key_is_whole_only_when_the_listing_has_passed_it() {
        let mut listed = ListedKeys::after("first".into());
        listed.add_page(versions(&[("a", "1"), ("b", "2")]), Some("second".into()), "a");
        assert_eq!(listed.wanted_page().as_deref(), Some("second"));
        listed.add_page(versions(&[("b", "1")]), None, "a");
        assert_eq!((listed.wanted_page(), listed.keys[0].1.as_str()), (None, "first"));
        assert_eq!(listed.take("b").len(), 2);
    }

    #[test]
    fn only_the_ordered_pass_may_prune_and_a_restart_keeps_its_count() {
        let orders = ReplicationOrders {
            order: 1,
            prune_max: 5,
            ..ReplicationOrders::default()
        };
        let mut progress = ReplicationProgress::default();
        let pass = due_pass(&progress, orders, 1_000, 10).unwrap();
        assert_eq!(pass.prune_max, 5);
        let after_failure = PassProgress {
            pruned: 3,
            prune_max: 4,
            ..pass
        };
        (progress.pass, progress.unqueued_until_ms) = (Some(after_failure), 20);
        assert_eq!(due_pass(&progress, orders, 1_000, 20), None);
        let again = due_pass(&progress, orders, 1_000, 21).unwrap();
        assert_eq!((again.began_ms, again.prune_max, again.pruned), (21, 4, 3));
        (progress.pass, progress.last_pass) = (None, Some(again));
        assert_eq!(due_pass(&progress, orders, 1_000, 1_000), None);
        assert_eq!(due_pass(&progress, orders, 1_000, 1_021).unwrap().prune_max, 0);
    }

    /// One member's clock was a year ahead for some seconds, and no pass ran afterwards.
    #[test]
    fn a_time_from_a_wrong_clock_does_not_stop_the_passes() {
        let mut progress = ReplicationProgress {
            unqueued_until_ms: 1 << 40,
            floor_ms: 1 << 40,
            ..ReplicationProgress::default()
        };
        progress.forget_future(10);
        assert!(due_pass(&progress, ReplicationOrders::default(), 1_000, 11).is_some());
        assert_eq!(progress.floor_ms, 0);
    }

    /// The rules changed after the clock had stepped back by seconds, and their pass waited for a day.
    #[test]
    fn a_pass_that_a_faster_clock_has_dated_does_not_count_as_the_owed_one() {
        let mut progress = ReplicationProgress {
            last_pass: Some(PassProgress {
                began_ms: 25_000,
                ..PassProgress::default()
            }),
            ..ReplicationProgress::default()
        };
        progress.owe_pass(3_000);
        assert!(due_pass(&progress, ReplicationOrders::default(), 86_400_000, 3_001).is_some());
    }

    /// Two nodes were away for seconds during the first pass, and the status reported a growing lag for ten minutes.
    #[test]
    fn a_short_pass_with_gaps_is_repeated_after_a_minute() {
        let progress = ReplicationProgress {
            last_pass: Some(PassProgress {
                began_ms: 1_000,
                has_gaps: true,
                ..PassProgress::default()
            }),
            ..ReplicationProgress::default()
        };
        let is_due = |now_ms| due_pass(&progress, ReplicationOrders::default(), 86_400_000, now_ms).is_some();
        assert!(!is_due(60_999) && is_due(61_000));
    }

    #[test]
    fn an_entry_that_cannot_be_parsed_stays_until_a_later_whole_pass_has_ended() {
        let mut progress = ReplicationProgress {
            last_pass: Some(PassProgress {
                began_ms: 5,
                ..PassProgress::default()
            }),
            ..ReplicationProgress::default()
        };
        let due = |progress: &_| due_pass(progress, ReplicationOrders::default(), 1_000, 20);
        assert_eq!(due(&progress), None);
        assert!(!progress.cover_by_pass(10) && progress.lag_ms(&Default::default()) > 0);
        let pass = due(&progress).unwrap();
        for has_gaps in [true, false] {
            progress.last_pass = Some(PassProgress {
                has_gaps,
                ..pass.clone()
            });
            assert_eq!(progress.cover_by_pass(10), !has_gaps);
        }
    }
}
