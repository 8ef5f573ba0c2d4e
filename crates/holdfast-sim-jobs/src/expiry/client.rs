//! The client of one key. It puts, retags, locks, removes and reads versions while the rules expire them.

use holdfast_core::gossip::CLOCK_OFF_MS;
use holdfast_core::types::bucket::{Bucket, Versioning};
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::lock::{Retention, RetentionMode};
use holdfast_node::clock::unix_ms;
use holdfast_objects::access::OpenBucket;
use holdfast_objects::attributes::Attribute;
use holdfast_objects::backend::records::WriteOptions;
use holdfast_objects::operations::ObjectRef;
use holdfast_s3::model::tags::Tags;
use holdfast_sim::rng::Rng;
use holdfast_sim::world::Disconnect;

use super::oracle::{Folder, KeyHistory, NEVER, Rules, Version};
use crate::objects::{self, ReadObject, operator};
use crate::simulation::Simulation;
use crate::site::{DAY_MS, Site};

pub(super) const BUCKET: &str = "expiry";

pub(super) const RETAGGED_EARLY: &str = "a version is retagged before it is due";
pub(super) const RETAGGED_LATE: &str = "a version is retagged when it is due";
pub(super) const LOCKED: &str = "a version is locked";
pub(super) const UNDONE: &str = "a client makes an older version current again before it is due";
pub(super) const HIDDEN: &str = "a current version has expired";
pub(super) const REMOVED: &str = "a noncurrent version has expired";

pub(super) struct KeyClient {
    pub(super) sim: Simulation,
    pub(super) site: Site,
    pub(super) rules: Rules,
    pub(super) versioning: Versioning,
    pub(super) history: KeyHistory,
}

#[derive(Clone, Copy, Debug)]
enum Protection {
    Tag,
    LegalHold,
    RetentionUntil(u64),
}

pub(super) fn tags(value: &str) -> Tags {
    Tags([("t".to_owned(), value.to_owned())].into())
}

impl KeyClient {
    pub(super) async fn work(mut self, begins_in_ms: u64) -> Self {
        let mut rng = self.sim.rng();
        self.sim.sleep_ms(begins_in_ms).await;
        for step in 0..rng.between(2, 5) {
            let count = self.history.versions.len();
            let retags = if self.history.folder == Folder::Tagged { 60 } else { 0 };
            let locks = if self.versioning == Versioning::Locked { 10 } else { 0 };
            let undoes = if self.history.newest_is_removable() { 60 } else { 0 };
            let at = rng.below(count as u64) as usize;
            match if count == 0 {
                0
            } else {
                rng.weighted(&[30, retags, locks, locks, undoes, 20])
            } {
                0 => self.put(&mut rng, step).await,
                1 => self.protect(at, Protection::Tag).await,
                2 => self.protect(at, Protection::LegalHold).await,
                3 => {
                    self.protect(at, Protection::RetentionUntil(unix_ms() + rng.below(6 * DAY_MS)))
                        .await
                }
                4 => self.remove_newest().await,
                _ => drop(self.check(at).await),
            }
            self.sim.sleep_ms(self.draw_pause_ms(&mut rng)).await;
            if self.site.is_healed() {
                break;
            }
        }
        self
    }

    /// Many pauses end just after a version has become due, so that the next request races with its expiry.
    fn draw_pause_ms(&self, rng: &mut Rng) -> u64 {
        let (history, now_ms) = (&self.history, unix_ms());
        let at = rng.below(history.versions.len() as u64) as usize;
        let due_ms = match rng.below(4) {
            0 if at < history.versions.len() => history.hidden_from_ms(at, self.rules, 0),
            1 if at < history.versions.len() => history.removed_from_ms(at, self.rules, 0),
            _ => NEVER,
        };
        if (now_ms..now_ms + 6 * DAY_MS).contains(&due_ms) {
            due_ms - now_ms + rng.between(600, 1_600)
        } else {
            rng.below(DAY_MS)
        }
    }

    async fn put(&mut self, rng: &mut Rng, step: u64) {
        let (history, node) = (&mut self.history, self.site.random_node());
        let is_kept = history.folder == Folder::Tagged && rng.per_mille(if step == 0 { 100 } else { 500 });
        let body = objects::draw_body(rng, &format!("{} {step}", history.key));
        let (key, sent, tag) = (
            history.key.clone(),
            body.clone(),
            if is_kept { "keep" } else { "expire" },
        );
        let sent_ms = unix_ms();
        let put = self.site.call(node, |backend| async move {
            let bucket = objects::bucket(&backend, BUCKET).await?;
            let headers = vec![(Tags::HEADER.to_owned(), tags(tag).encode())];
            objects::put(
                ObjectRef::new(&backend, &bucket, &key),
                sent,
                headers,
                WriteOptions::default(),
            )
            .await
        });
        let outcome = match put.await {
            Ok(Ok(committed)) => committed.outcome,
            Ok(Err(error)) if objects::changed_nothing(&error) => return,
            Err(Disconnect::Refused) => return,
            unknown => {
                history.is_ordered = false;
                return self
                    .sim
                    .trace(format_args!("n{node} puts {}: {unknown:?}", history.key));
            }
        };
        let (tick_ms, lead_ms) = (outcome.dot.tick.millis(), self.site.clock_lead_ms());
        let is_ahead = tick_ms + lead_ms > sent_ms + CLOCK_OFF_MS;
        let version = Version {
            id: outcome.version,
            body,
            modified_ms: tick_ms,
            aging_from_ms: if is_ahead { sent_ms - lead_ms } else { tick_ms },
            has_home_quorum: outcome.hinted.is_empty(),
            stays_visible: is_kept,
            kept_until_ms: if is_kept { NEVER } else { 0 },
            may_be_protected: is_kept,
            is_retagged_early: false,
        };
        self.sim.trace(format_args!(
            "n{node} puts {} {} with t={tag}, dated {}, stand-ins {:?}",
            history.key, version.id, version.modified_ms, outcome.hinted
        ));
        let follows =
            |last: &Version| last.has_home_quorum && version.has_home_quorum || last.modified_ms < version.modified_ms;
        history.is_ordered &= history.versions.last().is_none_or(follows);
        // A later null version would replace this one, and with it the date from which the older versions age.
        history.is_ordered &= !version.id.is_null() || history.versions.iter().all(|old| old.id.is_null());
        history.versions.retain(|old| old.id != version.id);
        history.versions.push(version);
    }

    /// Removes the newest version by its id, so that the one below it is no longer noncurrent.
    async fn remove_newest(&mut self) {
        let history = &mut self.history;
        let at = history.versions.len() - 1;
        let (key, id, node) = (history.key.clone(), history.versions[at].id, self.site.random_node());
        history.removed_by_client.push(id);
        let removal = self.site.call(node, |backend| async move {
            let bucket = objects::bucket(&backend, BUCKET).await?;
            let object = ObjectRef::new(&backend, &bucket, &key).at(Some(id));
            object.delete(WriteOptions::default()).await
        });
        let answer = removal.await.map(|answer| answer.map(|deleted| deleted.outcome.hinted));
        self.sim
            .trace(format_args!("n{node} removes {} {id}: {answer:?}", history.key));
        let lead_ms = self.site.clock_lead_ms();
        let removable_ms = (0..at).map(|older| history.removed_from_ms(older, self.rules, lead_ms));
        let due_ms = removable_ms.fold(history.hidden_from_ms(at, self.rules, lead_ms), u64::min);
        history.versions.pop();
        match answer {
            Ok(Ok(stand_ins)) if unix_ms() < due_ms => {
                // Until the hints are delivered, a majority of the homes may still show the removed version.
                history.versions[at - 1].has_home_quorum &= stand_ins.is_empty();
                self.sim.cover(UNDONE);
            }
            // The job may already have judged the key with this version, or the version may still exist.
            _ => history.is_ordered = false,
        }
    }

    async fn protect(&mut self, at: usize, protection: Protection) {
        let (key, id, node) = (
            self.history.key.clone(),
            self.history.versions[at].id,
            self.site.random_node(),
        );
        let amending = self.site.call(node, |backend| async move {
            let bucket = objects::bucket(&backend, BUCKET).await?;
            let object = ObjectRef::new(&backend, &bucket, &key).at(Some(id));
            match protection {
                Protection::Tag => object.set_tags(Some(tags("keep"))).await,
                Protection::LegalHold => object.set_legal_hold(true).await,
                Protection::RetentionUntil(until_ms) => {
                    let mode = RetentionMode::Compliance;
                    object.set_retention(Some(Retention { mode, until_ms }), false).await
                }
            }
        });
        let answer = amending.await.map(|answer| answer.map(drop));
        self.sim.trace(format_args!(
            "n{node} protects {} {id} with {protection:?}: {answer:?}",
            self.history.key
        ));
        let was_removable = unix_ms() >= self.history.removed_from_ms(at, self.rules, self.site.clock_lead_ms());
        let version = &mut self.history.versions[at];
        version.may_be_protected |= !matches!(protection, Protection::RetentionUntil(_));
        // The removal of a null version is unconditional, so a retag does not stop one that is under way (rule V9).
        if answer != Ok(Ok(())) || id.is_null() && was_removable {
            return;
        }
        version.kept_until_ms = match protection {
            Protection::RetentionUntil(until_ms) => version.kept_until_ms.max(until_ms),
            Protection::Tag | Protection::LegalHold => NEVER,
        };
        match protection {
            Protection::Tag => self.record_retag(at, was_removable).await,
            _ => self.sim.cover(LOCKED),
        }
    }

    /// Records whether a retag protects the version from expiry. If the version was already due, a delete marker may
    /// have come first. A null version expires unconditionally, so only a retag before its due time protects it (rule
    /// V9).
    async fn record_retag(&mut self, at: usize, was_removable: bool) {
        if self.history.versions[at].stays_visible {
            return;
        }
        let is_early = unix_ms() < self.history.hidden_from_ms(at, self.rules, self.site.clock_lead_ms());
        let Version { id, body, .. } = self.history.versions[at].clone();
        let is_saved = match (is_early, id.is_null()) {
            (true, false) => true,
            (false, true) => false,
            // Only a read can decide: the expiry may have won, or the retag may have hit an earlier null version.
            _ => {
                (self.read(None).await.flatten()).is_some_and(|found| found.body == body && found.tags == tags("keep"))
            }
        };
        if is_saved {
            self.history.versions[at].stays_visible = true;
            self.history.versions[at].is_retagged_early = is_early && !was_removable;
            self.sim.cover(if is_early { RETAGGED_EARLY } else { RETAGGED_LATE });
        }
    }

    /// Reads from a majority of the homes. The outer `None` means that the read failed.
    async fn read(&self, version: Option<VersionId>) -> Option<Option<ReadObject>> {
        let key = self.history.key.clone();
        let read = self.site.call(self.site.random_node(), |backend| async move {
            let mut bucket = Bucket::clone(&*objects::bucket(&backend, BUCKET).await?);
            bucket.settings = bucket.settings.on_majority();
            let bucket = OpenBucket::for_operator(operator(), bucket.into());
            objects::read(ObjectRef::new(&backend, &bucket, &key).at(version)).await
        });
        read.await.ok()?.ok()
    }

    /// Checks that a version has not expired early. Returns `None` if a read failed.
    pub(super) async fn check(&self, at: usize) -> Option<()> {
        let (history, version) = (&self.history, &self.history.versions[at]);
        if !version.has_home_quorum {
            return Some(());
        }
        let is_this_version = |found: Option<ReadObject>| found.is_some_and(|found| found.body == version.body);
        let check_due = |case, from_ms: u64| {
            self.sim.cover(case);
            if unix_ms() < from_ms {
                let when = if version.is_retagged_early {
                    "although it was retagged before it was due".to_owned()
                } else if from_ms > NEVER / 2 {
                    "although a tag or lock protects it".to_owned()
                } else {
                    format!("{} ms early", from_ms - unix_ms())
                };
                self.sim.violation(
                    "ExpiresOnlyWhenDue",
                    format_args!("{case} {when}: {} {}", history.key, version.id),
                );
            }
        };
        if !version.id.is_null() && !is_this_version(self.read(Some(version.id)).await?) {
            check_due(
                REMOVED,
                history.removed_from_ms(at, self.rules, self.site.clock_lead_ms()),
            );
        }
        if history.is_ordered && at + 1 == history.versions.len() && !is_this_version(self.read(None).await?) {
            check_due(
                HIDDEN,
                history.hidden_from_ms(at, self.rules, self.site.clock_lead_ms()),
            );
        }
        Some(())
    }
}
