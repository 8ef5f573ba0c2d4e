//! Decides, for one key, what a failback changes at the origin (rule M14). All functions here are pure.
//!
//! *Ours* are the versions at the origin, and *theirs* those at the promoted replica. Both lists are oldest first.
//!
//! **Invariants.** One of our versions is deleted or replaced only if the replica is known to have had it, or after it has
//! been saved. What clients wrote at the replica ends up above ours. A plan that was carried out leaves nothing to do.
//! An expiry that never arrived does not hold, because clients may have retagged or undeleted its version at the replica.
//! Unless a client's deletion is queued, only the operator decides whether our marker hides what the replica serves.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use holdfast_client::types::replication::{ReplicationLedger, WaitingWrite};
use holdfast_s3::configuration::replication::ReplicationRules;
use holdfast_s3::model::object_headers;
use holdfast_s3::portable::PortableVersion;
use holdfast_types::amended_header::AmendedHeader;
use holdfast_types::dot_text::parse_dot;
use holdfast_types::lock::{LOCK_HEADER, Lock};
use serde::Serialize;

/// What the origin and the replica know of the replication before the failback, with the operator's choices.
pub struct SharedPast {
    pub rules: Arc<ReplicationRules>,
    /// The progress that the origin bucket has recorded of its replication. Its queued writes are in `waiting`.
    pub ledger: ReplicationLedger,
    pub waiting: HashMap<String, Vec<WaitingWrite>>,
    /// When this failback made the origin bucket read-only.
    pub demoted_ms: Option<u64>,
    /// Clients' writes to the replica bucket before this time were already copied back by an earlier failback.
    pub returned_ms: u64,
    pub now_ms: u64,
    /// Set by `--keep-missing`: the failback does not take an object that the replica bucket lacks for a deleted one.
    pub keeps_missing: bool,
    /// Whether the replica was filled from another bucket, so that a version which the origin lacks was not removed
    /// there.
    pub is_new_origin: bool,
    /// Set by `--keep-removed`: the origin keeps its delete markers, and gets back no version older than the failover.
    pub keeps_removed: bool,
}

/// How a failback resolves a write on which the origin bucket and its promoted replica disagree.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum WriteFate {
    /// The origin's version never reached the replica, and stays the current one.
    Current,
    /// The origin's version was never replicated. It is kept as noncurrent, even if the current version is older.
    Noncurrent,
    /// The origin's object never reached the replica, whose object replaces it. It is saved in another bucket.
    Saved,
    /// The origin's deletion never reached the replica, and still holds.
    Deleted,
    /// The origin's deletion was never replicated, and clients have since written the key at the replica.
    Overwritten,
    /// The origin's expiry marker never reached the replica, and would hide the object served there. It is removed.
    Unexpired,
    /// The failback removes the origin's delete marker, because the replica lacks it and serves the object.
    Undeleted,
    /// The replica lacks the origin's delete marker, but `--keep-removed` keeps it, so both sites will hide the object.
    Hidden,
    /// The origin's unreplicated change of tags or ACL is kept. The report shows the replica's old values.
    Amended,
    /// The replica's tags, ACL or legal hold replace the origin's, whose change may never have been replicated.
    Reverted,
    /// The replica has a weaker lock, or has removed the version, but the origin's lock holds.
    Locked,
    /// The replica once had the origin's version, and no longer has it. It is deleted at the origin, too.
    Removed,
    /// The origin has removed or lost a version that the replica still has. It is copied back.
    Restored,
    /// Only the replica has the version, and `--keep-removed` forbids copying it back to the origin.
    Withheld,
}

/// One operation on a version, in the stream that a failback sends to the origin.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyStep {
    Delete(PortableVersion),
    /// Gives a version of the origin new tags, a new ACL or a new lock.
    Amend(PortableVersion),
    /// Names a version that the origin already has, so that the version sent next is stored as newer than it.
    Keep(PortableVersion),
    Copy(PortableVersion),
}

impl KeyStep {
    pub const fn version(&self) -> &PortableVersion {
        let (Self::Delete(version) | Self::Amend(version) | Self::Keep(version) | Self::Copy(version)) = self;
        version
    }
}

#[derive(Default, Debug)]
pub struct KeyPlan {
    /// The origin's objects that must be saved to another bucket before the failback overwrites them.
    pub saved: Vec<PortableVersion>,
    pub steps: Vec<KeyStep>,
    pub fates: Vec<(PortableVersion, WriteFate)>,
    /// Whether the key must stay unchanged, as an older version would become current in place of one not copied back.
    pub uncovers_older: bool,
}

type VersionIdentity<'a> = (&'a str, Option<(&'a str, u64, u64)>);

/// Identifies a write across both sites: by its version id, and for a null version also by ETag, size and date.
fn identity(version: &PortableVersion) -> VersionIdentity<'_> {
    (
        &version.id,
        is_null(version).then_some((&version.etag, version.size, version.date_ms)),
    )
}

fn is_null(version: &PortableVersion) -> bool {
    version.id == "null"
}

fn lock_of(version: &PortableVersion) -> Lock {
    Lock::decode(object_headers::get(&version.headers, LOCK_HEADER))
}

fn is_deletion(write: &WaitingWrite) -> bool {
    matches!(write.kind.as_str(), "deletion" | "removal")
}

fn is_expiry(write: &WaitingWrite) -> bool {
    write.kind == "expiry"
}

/// The version that a get returns: the newest, unless that is a delete marker.
fn served(versions: &[PortableVersion]) -> Option<&PortableVersion> {
    versions.last().filter(|current| !current.is_marker)
}

impl SharedPast {
    fn waiting(&self, key: &str) -> impl Iterator<Item = &WaitingWrite> {
        self.waiting.get(key).into_iter().flatten()
    }

    /// Whether this failback has copied the origin's version from the replica.
    fn is_returned(&self, own: &PortableVersion) -> bool {
        let copied = parse_dot(&own.stamp).filter(|dot| dot.is_imported());
        copied
            .zip(self.demoted_ms)
            .is_some_and(|(dot, ms)| dot.tick.millis() >= ms)
    }

    fn is_replicated(&self, own: &PortableVersion) -> bool {
        self.rules.rule_for(&own.key).is_some_and(|rule| {
            (rule.sends_markers || !own.is_marker) && (rule.sends_existing || own.date_ms >= self.ledger.since_ms)
        })
    }

    /// Whether the replication's queue and progress prove that the origin's version has reached the replica.
    fn was_sent(&self, own: &PortableVersion) -> bool {
        let may_be_it =
            |write: &WaitingWrite| !is_deletion(write) && write.kind != "amendment" && write.date_ms <= own.date_ms;
        self.is_replicated(own)
            && self.ledger.unqueued_since_ms.is_none_or(|ms| own.date_ms < ms)
            && !self.ledger.failed_keys.contains(&own.key)
            // A queue entry that cannot be parsed has an empty key, and may belong to any object.
            && !self.waiting(&own.key).chain(self.waiting("")).any(may_be_it)
    }

    /// Whether the replica has certainly had the origin's version, so that its absence there proves a deletion.
    fn has_arrived(&self, own: &PortableVersion) -> bool {
        self.is_returned(own) || !self.keeps_missing && self.was_sent(own)
    }

    /// What a failback does with an origin's delete marker that the replica lacks, and that would hide the object
    /// served there and let lifecycle rules destroy it. With `None`, the marker is treated like any other version.
    fn marker_fate(
        &self,
        own: &PortableVersion,
        ours: &[PortableVersion],
        theirs: &[PortableVersion],
    ) -> Option<WriteFate> {
        let object =
            served(theirs).filter(|_| own.is_marker && theirs.iter().all(|it| identity(it) != identity(own)))?;
        let is_its_write = |write: &&WaitingWrite| write.version == own.id && write.kind != "amendment";
        let writes = Vec::from_iter(self.waiting(&own.key).filter(is_its_write));
        let fate = if writes.is_empty() {
            self.may_be_undeleted(own, object, ours)
                .then_some(WriteFate::Undeleted)?
        } else {
            writes.into_iter().all(is_expiry).then_some(WriteFate::Unexpired)?
        };
        // A delete marker with the null version id must go, or it would replace the only copy of the replica's object.
        let are_both_null = is_null(own) && is_null(object);
        match fate {
            _ if are_both_null && self.withholds(object) => Some(WriteFate::Withheld),
            // A delete marker that was replicated has since been removed at the replica, so `repeat_deletions` deletes
            // it.
            WriteFate::Undeleted if self.has_arrived(own) && theirs.iter().all(|it| it.id != own.id) => None,
            WriteFate::Undeleted if self.keeps_removed && !are_both_null => Some(WriteFate::Hidden),
            _ => Some(fate),
        }
    }

    /// Whether only the origin's delete marker hides an object that the replica serves, with no deletion queued for it.
    fn may_be_undeleted(&self, marker: &PortableVersion, object: &PortableVersion, ours: &[PortableVersion]) -> bool {
        let is_newer_object =
            |own: &PortableVersion| !own.is_marker && own.id != object.id && own.date_ms >= object.date_ms;
        let deletes = |write: &WaitingWrite| write.kind == "marker" || is_deletion(write) && write.version == object.id;
        self.is_replicated(marker)
            && !self.is_new(object)
            && object.date_ms <= marker.date_ms
            && !ours.iter().any(is_newer_object)
            && !self.waiting(&marker.key).any(deletes)
    }

    /// Whether `--keep-removed` forbids the failback to copy this version from the replica to the origin.
    fn withholds(&self, theirs: &PortableVersion) -> bool {
        self.keeps_removed && !self.is_new_origin && !self.is_new(theirs)
    }

    /// Whether a client has written this version at the replica since the promotion.
    fn is_new(&self, theirs: &PortableVersion) -> bool {
        parse_dot(&theirs.stamp).is_none_or(|dot| !dot.is_imported()) && theirs.date_ms >= self.returned_ms
    }

    /// Whether a failback copies back a version that predates the failover and that the origin lacks. It skips
    /// noncurrent ones, because a replica keeps versions that the origin has removed. It copies the current one unless
    /// the origin's replication queue proves a removal, because the origin may have lost it in the disaster.
    fn is_lost(&self, theirs: &PortableVersion, current: &PortableVersion, top: Option<&PortableVersion>) -> bool {
        let is_served = theirs.id == current.id
            && (top.is_some() || !theirs.is_marker)
            && self.rules.rule_for(&theirs.key).is_some_and(|rule| rule.sends_markers);
        (is_served || !self.ledger.has_passed)
            && top
                .is_none_or(|top| top.date_ms < theirs.date_ms || top.date_ms == theirs.date_ms && top.id != theirs.id)
            && !self
                .waiting(&theirs.key)
                .any(|write| is_deletion(write) && write.version == theirs.id)
    }

    pub fn plan(&self, ours: &[PortableVersion], theirs: &[PortableVersion]) -> KeyPlan {
        let (mut plan, mut others, mut removed) = (KeyPlan::default(), Vec::new(), Vec::new());
        let mut is_withheld = false;
        for own in ours {
            let fate = self.marker_fate(own, ours, theirs);
            is_withheld |= fate == Some(WriteFate::Withheld);
            match fate {
                None | Some(WriteFate::Hidden) => others.push(own.clone()),
                Some(_) => removed.push(own.clone()),
            }
            // Does not report the origin's delete marker if the replica's object is reported as not copied back.
            let listed = fate.filter(|fate| *fate != WriteFate::Withheld);
            plan.fates.extend(listed.map(|fate| (own.clone(), fate)));
        }
        self.plan_versions(&others, theirs, &mut plan);
        is_withheld |= served(theirs).is_some_and(|object| plan.fates.contains(&(object.clone(), WriteFate::Withheld)));
        let stays = |own: &&PortableVersion| !plan.steps.contains(&KeyStep::Delete((*own).clone()));
        plan.uncovers_older =
            is_withheld && served(ours).is_none() && others.iter().rfind(stays).is_some_and(|own| !own.is_marker);
        // The origin's null-version delete marker needs no deletion if copying the replica's null version replaces it.
        let copies_null = (plan.steps.iter()).any(|step| matches!(step, KeyStep::Copy(it) if is_null(it)));
        removed.retain(|marker| !copies_null || !is_null(marker));
        plan.steps.splice(..0, removed.into_iter().map(KeyStep::Delete));
        plan
    }

    fn plan_versions(&self, ours: &[PortableVersion], theirs: &[PortableVersion], plan: &mut KeyPlan) {
        let has_listed_markers = plan.fates.iter().any(|(_, fate)| *fate == WriteFate::Hidden);
        let there: HashMap<_, _> = theirs.iter().enumerate().map(|(at, it)| (identity(it), at)).collect();
        let is_there = |own: &PortableVersion| there.contains_key(&identity(own));
        let mut kept = self.repeat_deletions(ours, theirs, plan);
        let held: HashMap<_, _> = kept.iter().map(|own| (identity(own), *own)).collect();

        // Orders the key's versions: first the origin's, then those of the replica that follow the last shared one.
        let own_count = kept.iter().rposition(|own| !self.is_returned(own) || !is_there(own));
        let mut order = kept[..own_count.map_or(0, |last| last + 1)].to_vec();
        let common = order.iter().filter_map(|own| there.get(&identity(own))).max();
        let top = order.last().copied();
        let later = theirs.iter().enumerate().filter_map(|(at, it)| {
            let is_wanted = || self.is_new(it) || self.is_lost(it, &theirs[theirs.len() - 1], top);
            (Some(&at) > common && (held.contains_key(&identity(it)) || is_wanted())).then_some(it)
        });
        let is_withheld = |it: &&PortableVersion| self.withholds(it) && !held.contains_key(&identity(it));
        let (withheld, mut later): (Vec<_>, Vec<_>) = later.partition(is_withheld);
        plan.fates
            .extend(withheld.into_iter().map(|it| (it.clone(), WriteFate::Withheld)));
        if let Some(at) = later.iter().position(|it| is_null(it)) {
            // All siblings of the replica bucket's null version are copied together, and replace those at the origin.
            later.retain(|it| !is_null(it));
            later.splice(at..at, theirs.iter().filter(|it| is_null(it)));
            order.retain(|own| !is_null(own));
            let replaced = kept
                .iter()
                .filter(|own| is_null(own) && !is_there(own) && !self.has_arrived(own));
            for own in replaced.copied() {
                let fate = if own.is_marker {
                    WriteFate::Overwritten
                } else {
                    WriteFate::Saved
                };
                plan.saved.extend((!own.is_marker).then(|| own.clone()));
                plan.fates.push((own.clone(), fate));
            }
            kept.retain(|own| !is_null(own) || is_there(own));
        }
        order.extend(later);

        let settled = order
            .iter()
            .zip(&kept)
            .take_while(|(one, other)| identity(one) == identity(other))
            .count();
        let offered_from = if settled == order.len() {
            settled
        } else {
            settled.saturating_sub(1)
        };
        let offers_null = order[settled..].iter().any(|it| is_null(it));
        for (at, version) in order.iter().enumerate() {
            let Some(own) = held.get(&identity(version)).copied() else {
                plan.steps.push(KeyStep::Copy((*version).clone()));
                if !self.is_new_origin && !self.is_new(version) {
                    plan.fates.push(((*version).clone(), WriteFate::Restored));
                }
                continue;
            };
            let other = there.get(&identity(own)).map(|at| &theirs[*at]);
            let is_listed = has_listed_markers && plan.fates.iter().any(|(listed, _)| listed == own);
            if other.is_none() && !is_listed && !self.has_arrived(own) && self.is_replicated(own) {
                let fate = if at + 1 == order.len() {
                    WriteFate::Current
                } else {
                    WriteFate::Noncurrent
                };
                plan.fates.push((own.clone(), fate));
            }
            let amended = other
                .filter(|_| !own.is_hidden_sibling)
                .and_then(|other| self.amended(own, other, plan));
            plan.steps.extend(match amended {
                _ if offers_null && is_null(own) => Some(KeyStep::Copy((*version).clone())),
                Some(amended) => Some(KeyStep::Amend(amended)),
                None => (at >= offered_from).then(|| KeyStep::Keep(own.clone())),
            });
        }
        self.list_unsent_deletions(ours, theirs, plan);
    }

    /// Plans the deletion of versions that had reached the replica and are now missing there. Returns the versions that stay.
    fn repeat_deletions<'a>(
        &self,
        ours: &'a [PortableVersion],
        theirs: &[PortableVersion],
        plan: &mut KeyPlan,
    ) -> Vec<&'a PortableVersion> {
        // The siblings of a null version share their id, so none is deleted while one of them is unreplicated.
        let unsent = ours.iter().filter(|own| !self.has_arrived(own));
        let mut staying: HashSet<&String> = theirs.iter().chain(unsent).map(|it| &it.id).collect();
        for own in ours.iter().filter(|own| lock_of(own).is_active(self.now_ms)) {
            if staying.insert(&own.id) {
                plan.fates.push((own.clone(), WriteFate::Locked));
            }
        }
        let (kept, gone): (Vec<_>, Vec<_>) = ours.iter().partition(|own| staying.contains(&own.id));
        for own in gone.into_iter().filter(|own| !own.is_hidden_sibling) {
            plan.steps.push(KeyStep::Delete(own.clone()));
            plan.fates
                .extend((!self.is_returned(own)).then(|| (own.clone(), WriteFate::Removed)));
        }
        kept
    }

    /// The origin's version, updated with the stronger of both object locks, and with the replica's tags and ACL unless
    /// the origin's own change of them awaits replication. `None` if that changes nothing.
    fn amended(&self, own: &PortableVersion, other: &PortableVersion, plan: &mut KeyPlan) -> Option<PortableVersion> {
        let is_queued = self
            .waiting(&own.key)
            .any(|write| write.kind == "amendment" && write.version == own.id);
        let may_be_unsent = !self.is_returned(own) && (is_queued || !self.ledger.has_passed);
        let mut amended = own.clone();
        let mut set = |name: &str, value: Option<&str>| {
            amended.headers.retain(|(own, _)| own != name);
            amended.headers.extend(
                value
                    .filter(|it| !it.is_empty())
                    .map(|it| (name.to_owned(), it.to_owned())),
            );
            amended.headers.sort();
        };
        let mut is_reverted = false;
        for name in [AmendedHeader::Tags.name(), AmendedHeader::Acl.name()] {
            let value = object_headers::get(&other.headers, name);
            if value == object_headers::get(&own.headers, name) {
                continue;
            }
            if is_queued && may_be_unsent {
                plan.fates.push((other.clone(), WriteFate::Amended));
            } else {
                set(name, value);
                is_reverted = may_be_unsent;
            }
        }
        let (ours, theirs) = (lock_of(own), lock_of(other));
        let mut lock = Lock {
            retention: theirs.retention,
            ..ours
        };
        if !lock.is_as_strong_as(&ours, self.now_ms) {
            lock = ours;
        }
        if theirs.legal_hold == Some(true) || !may_be_unsent {
            lock.legal_hold = theirs.legal_hold.or(ours.legal_hold);
        }
        if lock != ours {
            set(
                LOCK_HEADER,
                Some(
                    &Lock {
                        by_default: None,
                        ..lock
                    }
                    .encode(),
                ),
            );
        }
        is_reverted |= is_queued && ours.legal_hold == Some(false) && lock.legal_hold == Some(true);
        plan.fates
            .extend(is_reverted.then(|| (own.clone(), WriteFate::Reverted)));
        plan.fates
            .extend((!theirs.is_as_strong_as(&lock, self.now_ms)).then(|| (own.clone(), WriteFate::Locked)));
        (amended != *own).then_some(amended)
    }

    fn list_unsent_deletions(&self, ours: &[PortableVersion], theirs: &[PortableVersion], plan: &mut KeyPlan) {
        for other in theirs.iter().filter(|it| !it.is_hidden_sibling) {
            let deletion = self
                .waiting(&other.key)
                .filter(|write| is_deletion(write) && write.version == other.id)
                .last();
            if let Some(write) = deletion.filter(|_| ours.iter().all(|own| own.id != other.id || self.is_returned(own)))
            {
                let fate = if self.is_new(other) {
                    WriteFate::Overwritten
                } else {
                    WriteFate::Deleted
                };
                let deleted = PortableVersion {
                    key: other.key.clone(),
                    id: other.id.clone(),
                    date_ms: write.date_ms,
                    ..PortableVersion::default()
                };
                plan.fates.push((deleted, fate));
            } else if self
                .waiting(&other.key)
                .any(|write| is_expiry(write) && write.version == other.id)
            {
                let mut here = ours.iter().chain(plan.steps.iter().map(KeyStep::version));
                if here.all(|own| own.id != other.id) {
                    plan.fates.push((other.clone(), WriteFate::Withheld));
                }
            }
        }
    }
}
