//! The true history of a run with versions: every write that a client began, and what became of it.
//!
//! Checkers ask it only what is *sure*: that a version must be there, that it must be gone, or that it
//! is older than another. Whatever the protocol leaves open is not sure:
//!
//! - A write that stand-ins helped to acknowledge has no order with other writes, and reads may miss it
//!   until its hints are delivered. It must be there in the end.
//! - A plain write with an attempt that got no certain answer may take effect late, and so move up.
//! - A round that finds no version removes nothing, even if stand-ins hold that version.
//! - A plain removal loses against a lock, although both were acknowledged (rule V2).

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::types::amendment::{Amendment, Change};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::{BucketId, Dot, ObjectKey, RequestId, VersionId};
use holdfast_core::types::lock::{Lock, Retention, RetentionMode};
use holdfast_core::types::record::Sibling;
use holdfast_core::types::version::VersionRank;

use super::{EPOCH_MS, NodeIx, WrittenObject};

/// How far all clocks together may be ahead, in milliseconds. Only one at a time is off by more.
const CLOCKS_AHEAD_MS: u64 = 21_000;

/// What a write does.
#[derive(Clone, Debug)]
pub enum Action {
    /// Stores a value or a marker.
    Store(WrittenObject, Lock),
    /// A job's marker above the version that it has read (rule V9).
    Hide(VersionRank),
    /// A deletion by id. Deleting an object in a bucket without versioning removes the null version.
    Remove {
        bypasses_governance: bool,
    },
    /// A job's deletion of the null version that it has read.
    Expire,
    Amend(Amendment),
}

/// The condition of a write. It is independent of the core's type, so that the checker does not share a bug in that.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Expected {
    Anything,
    Absent,
    Etag(String),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    /// The write still runs, or its client has given up without knowing.
    Unknown,
    Refused,
    Acked {
        at_us: u64,
        by_homes: bool,
    },
}

#[derive(Clone, Debug)]
pub struct VersionWrite {
    pub request: RequestId,
    pub settings: BucketSettings,
    pub action: Action,
    pub expected: Expected,
    pub is_round: bool,
    /// The version that it makes or names. `None`: no disk has shown its id yet.
    pub version: Option<VersionId>,
    pub begun_us: u64,
    pub fate: Fate,
    /// Some attempt got no certain answer.
    pub is_abandoned: bool,
    /// Every rank that it has had on any disk.
    pub ranks: BTreeSet<VersionRank>,
    /// Whether any disk has marked it as found by a condition, which makes its rank final (rule V7).
    pub is_frozen: bool,
    /// When a strict read first showed it.
    pub shown_us: Option<u64>,
    /// A home has collected its removal.
    pub is_forgotten: bool,
}

/// When a read ran.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    pub begun_us: u64,
    pub ended_us: u64,
    /// All hints have been delivered, so what stand-ins took counts, too.
    pub is_final: bool,
}

/// The writes of one key, in the order in which they began.
#[derive(Clone, Debug, Default)]
pub struct KeyHistory(pub Vec<VersionWrite>);

#[derive(Clone, Debug, Default)]
pub struct VersionsTruth {
    keys: BTreeMap<(BucketId, String), KeyHistory>,
    /// Changes of versioning that every member had synced, as the settings' version and the time.
    pub changes: BTreeMap<BucketId, Vec<(u64, u64)>>,
    /// The puts that a coordinator has answered with stand-ins in the quorum, whether or not the answer arrived.
    pub ranked_by_stand_ins: BTreeSet<(VersionId, Dot)>,
    /// The members that have ever stored a version as its home.
    pub holders: BTreeMap<VersionId, BTreeSet<NodeIx>>,
    /// When a member's scan last ended among the versions of each key.
    pub scans_cut_us: BTreeMap<ObjectKey, u64>,
}

impl VersionsTruth {
    pub fn key(&mut self, key: &ObjectKey) -> &mut KeyHistory {
        self.keys.entry((key.bucket, key.key.clone())).or_default()
    }

    #[must_use]
    pub fn history_of(&self, key: &ObjectKey) -> Option<&KeyHistory> {
        self.keys.get(&(key.bucket, key.key.clone()))
    }

    pub fn keys_of(&self, bucket: BucketId) -> impl Iterator<Item = (&str, &KeyHistory)> {
        let keys = self.keys.range((bucket, String::new())..);
        keys.take_while(move |((of, _), _)| *of == bucket)
            .map(|((_, name), history)| (name.as_str(), history))
    }
}

impl VersionWrite {
    #[must_use]
    pub const fn makes_version(&self) -> bool {
        matches!(self.action, Action::Store(..) | Action::Hide(_))
    }

    #[must_use]
    pub const fn object(&self) -> Option<&WrittenObject> {
        match &self.action {
            Action::Store(object, _) if !object.deletion => Some(object),
            _ => None,
        }
    }

    #[must_use]
    pub fn is_null(&self) -> bool {
        self.version == Some(VersionId::NULL)
    }

    /// When W homes had acknowledged it.
    #[must_use]
    pub const fn acked_us(&self) -> Option<u64> {
        match self.fate {
            Fate::Acked { at_us, by_homes: true } => Some(at_us),
            _ => None,
        }
    }

    /// The time after which the write cannot take effect again. Receipts deduplicate all attempts at a round.
    #[must_use]
    pub fn settled_us(&self) -> Option<u64> {
        self.acked_us().filter(|_| self.is_round || !self.is_abandoned)
    }

    /// Whether a read during this span must reflect the write.
    #[must_use]
    pub fn is_due(&self, span: Span) -> bool {
        let is_acked = matches!(self.fate, Fate::Acked { .. });
        let known_us = self.acked_us().into_iter().chain(self.shown_us).min();
        span.is_final && is_acked || known_us.is_some_and(|at_us| at_us < span.begun_us)
    }

    #[must_use]
    pub fn may_have_happened(&self, by_us: u64) -> bool {
        self.fate != Fate::Refused && self.begun_us <= by_us
    }

    /// Whether this write was settled before the other one began, and the homes have acknowledged both.
    #[must_use]
    pub fn precedes(&self, other: &Self) -> bool {
        self.settled_us().is_some_and(|at_us| at_us < other.begun_us) && other.acked_us().is_some()
    }

    /// This write's amendment, if it amends the given version.
    #[must_use]
    pub fn amendment_of(&self, version: &Self) -> Option<&Amendment> {
        match &self.action {
            Action::Amend(amendment) if amendment.sibling == version.request && self.version == version.version => {
                Some(amendment)
            }
            _ => None,
        }
    }
}

impl KeyHistory {
    /// The write that made a value or marker. A client may use a request id again for another body.
    #[must_use]
    pub fn position_of(&self, sibling: &Sibling) -> Option<usize> {
        self.0.iter().rposition(|write| {
            write.makes_version()
                && write.request == sibling.request
                && write.object().map_or("", |object| &object.etag) == sibling.content.etag
        })
    }

    #[must_use]
    pub fn with_etag(&self, etag: &str) -> Option<&VersionWrite> {
        let has_it = |write: &&VersionWrite| write.object().is_some_and(|object| object.etag == etag);
        self.0.iter().rev().find(has_it)
    }

    pub fn versions(&self) -> impl Iterator<Item = &VersionWrite> {
        self.0.iter().filter(|write| write.makes_version())
    }

    /// The versions that a read must find. For a null version it may find a later one instead.
    pub fn standing(&self, span: Span) -> impl Iterator<Item = &VersionWrite> {
        self.versions()
            .filter(move |version| version.is_due(span) && !self.may_be_removed(version, span.ended_us))
    }

    #[must_use]
    pub fn may_be_removed(&self, version: &VersionWrite, by_us: u64) -> bool {
        let mut writes = self.0.iter();
        writes.any(|write| {
            write.version == version.version
                && write.may_have_happened(by_us)
                && match write.action {
                    Action::Remove { .. } if version.is_null() => !write.precedes(version),
                    Action::Remove { .. } => !self.forbids(version, write, by_us),
                    Action::Expire => version.begun_us <= write.begun_us,
                    _ => false,
                }
        })
    }

    /// Whether no read may show the version any more.
    #[must_use]
    pub fn is_gone(&self, version: &VersionWrite, span: Span) -> bool {
        let mut later = self.0.iter().filter(|write| write.version == version.version);
        later.any(|write| {
            write.is_due(span)
                && match write.action {
                    Action::Store(..) | Action::Remove { .. } if version.is_null() => version.precedes(write),
                    // A late attempt brings the version back only after its removal was collected.
                    Action::Remove { .. } if version.is_forgotten && version.settled_us().is_none() => false,
                    Action::Remove { .. } if write.is_round => {
                        version.acked_us().is_some_and(|at_us| at_us < write.begun_us)
                    }
                    Action::Remove { .. } => self.locks(version).all(|(by, _)| by.fate == Fate::Refused),
                    _ => false,
                }
        })
    }

    /// Whether one version must come below another.
    #[must_use]
    pub fn is_older(&self, older: &VersionWrite, newer: &VersionWrite) -> bool {
        let is_found = !older.is_null()
            && newer.acked_us().is_some()
            && matches!((&newer.expected, older.object()), (Expected::Etag(etag), Some(object)) if *etag == object.etag);
        let is_ranked_below = (older.ranks.last().zip(newer.ranks.first()))
            .is_some_and(|(highest, lowest)| highest < lowest && !(older.is_null() && newer.is_null()));
        match (&older.action, &newer.action) {
            (_, Action::Hide(above)) => is_ranked_below || older.ranks.iter().eq([above]),
            (Action::Hide(above), _) => {
                let mut hidden = self.versions().filter(|version| version.ranks.contains(above));
                is_ranked_below || older.precedes(newer) || hidden.any(|version| version.precedes(newer))
            }
            _ => is_ranked_below || is_found || older.precedes(newer),
        }
    }

    /// The locks that were asked for, each with the put or amendment that asked.
    pub fn locks<'a>(&'a self, version: &'a VersionWrite) -> impl Iterator<Item = (&'a VersionWrite, Lock)> {
        let own = match version.action {
            Action::Store(_, lock) if lock != Lock::default() => Some((version, lock)),
            _ => None,
        };
        own.into_iter().chain(self.0.iter().filter_map(move |write| {
            let mut lock = Lock::default();
            match write.amendment_of(version)?.change {
                Change::Retention(retention) => lock.retention = retention,
                Change::LegalHold(is_on) => lock.legal_hold = Some(is_on),
                Change::Tags(_) | Change::Acl(_) => return None,
            }
            Some((write, lock))
        }))
    }

    /// The part of a write's lock that is guaranteed to be still in force at this time.
    #[must_use]
    pub fn left_of(&self, version: &VersionWrite, (by, lock): (&VersionWrite, Lock), at_us: u64) -> Lock {
        let later = self
            .0
            .iter()
            .filter(|write| write.may_have_happened(at_us) && !write.precedes(by));
        let mut left = lock;
        for amendment in later.filter_map(|write| write.amendment_of(version)) {
            match amendment.change {
                Change::LegalHold(false) => left.legal_hold = None,
                Change::Retention(_) if amendment.bypasses_governance => {
                    left.retention
                        .take_if(|retention| retention.mode == RetentionMode::Governance);
                }
                _ => {}
            }
        }
        let has_ended = |retention: &mut Retention| retention.until_ms <= EPOCH_MS + at_us / 1_000 + CLOCKS_AHEAD_MS;
        left.retention.take_if(has_ended);
        left
    }

    /// The null version that has a legal hold or a retention throughout this span, which no removal may have bypassed.
    #[must_use]
    pub fn locked_null(&self, span: Span) -> Option<&VersionWrite> {
        self.versions().filter(|version| version.is_null()).find(|version| {
            self.locks(version).filter(|(by, _)| by.is_due(span)).any(|set| {
                let left = self.left_of(version, set, span.ended_us);
                let may_bypass = |write: &VersionWrite| {
                    matches!(write.action, Action::Remove { bypasses_governance } if bypasses_governance)
                        && write.is_null()
                        && write.may_have_happened(span.ended_us)
                        && !write.precedes(set.0)
                };
                let holds = |own: Retention| own.mode == RetentionMode::Compliance || !self.0.iter().any(may_bypass);
                left.legal_hold == Some(true) || left.retention.is_some_and(holds)
            })
        })
    }

    /// Whether a lock is sure to have forbidden a removal. An amendment that has succeeded came before
    /// every removal by a round, because it would not have found the version otherwise.
    #[must_use]
    pub fn forbids(&self, version: &VersionWrite, removal: &VersionWrite, by_us: u64) -> bool {
        let bypasses = matches!(
            removal.action,
            Action::Remove {
                bypasses_governance: true
            }
        );
        let at_us = removal.acked_us().map_or(by_us, |acked_us| acked_us.min(by_us));
        let is_set = |(by, _): &(&VersionWrite, Lock)| by.makes_version() || by.acked_us().is_some();
        // Readers see a plain removal until the locking round has ended, so only a lock from the put is sure to stop
        // it.
        let is_in_time = |(by, _): &(&VersionWrite, Lock)| removal.is_round || by.makes_version();
        self.locks(version).filter(is_set).filter(is_in_time).any(|set| {
            let left = self.left_of(version, set, at_us);
            let is_retained = |retention: Retention| retention.mode == RetentionMode::Compliance || !bypasses;
            left.legal_hold == Some(true) || left.retention.is_some_and(is_retained)
        })
    }
}
