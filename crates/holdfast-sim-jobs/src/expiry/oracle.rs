//! What lifecycle rules may and must do to a key, judged by what its client was told (rules V8, V9, J1, J2).
//!
//! All times are Unix milliseconds. The rules are computed here again, without the product's code.

use bytes::Bytes;
use holdfast_core::types::ids::VersionId;

use crate::site::DAY_MS;

pub(super) const NEVER: u64 = u64::MAX;
/// No run reaches this age, but a clock that has jumped does.
const ARCHIVE_DAYS: u64 = 100_000;

/// The prefix of a key, which selects its rule.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Folder {
    /// Versions expire if they have the tag `t=expire`.
    Tagged,
    /// All versions expire.
    Scratch,
    Archive,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    pub(super) days: u64,
    pub(super) noncurrent_days: u64,
    /// When the operator begins to set them.
    pub(super) from_ms: u64,
}

/// An acknowledged put.
#[derive(Clone)]
pub(super) struct Version {
    pub(super) id: VersionId,
    pub(super) body: Bytes,
    /// Its `Last-Modified`, from which its age counts.
    pub(super) modified_ms: u64,
    /// Whether a majority of the homes has acknowledged it, so that every majority knows it.
    pub(super) is_at_homes: bool,
    /// No rule may hide it any more.
    pub(super) stays_visible: bool,
    /// A lock or a tag forbids its removal until this time.
    pub(super) kept_until_ms: u64,
    /// A tag or a legal hold may protect it, so it need not expire.
    pub(super) may_stay: bool,
    /// If such a version expires, the job has not lost a race, but believed an outdated read.
    pub(super) is_retagged_early: bool,
}

pub(super) struct KeyHistory {
    pub(super) key: String,
    pub(super) folder: Folder,
    /// Oldest first. Without versioning there is only the last one.
    pub(super) versions: Vec<Version>,
    /// False once a put has an unknown outcome, or has no order with another one because stand-ins took either.
    pub(super) is_ordered: bool,
}

/// As in S3, a period ends at the next midnight.
const fn after_days(since_ms: u64, days: u64) -> u64 {
    (since_ms / DAY_MS + 1 + days) * DAY_MS
}

impl Rules {
    pub(super) fn document(self) -> String {
        let rule = |folder: Folder| {
            let (prefix, (days, noncurrent_days)) = (format!("<Prefix>{folder:?}/</Prefix>"), self.days_in(folder));
            let filter = match folder {
                Folder::Tagged => format!("<And>{prefix}<Tag><Key>t</Key><Value>expire</Value></Tag></And>"),
                Folder::Scratch | Folder::Archive => prefix,
            };
            format!(
                "<Rule><ID>{folder:?}</ID><Status>Enabled</Status><Filter>{filter}</Filter>\
                 <Expiration><Days>{days}</Days></Expiration><NoncurrentVersionExpiration>\
                 <NoncurrentDays>{noncurrent_days}</NoncurrentDays></NoncurrentVersionExpiration></Rule>"
            )
        };
        [Folder::Tagged, Folder::Scratch, Folder::Archive].map(rule).concat()
    }

    const fn days_in(self, folder: Folder) -> (u64, u64) {
        match folder {
            Folder::Tagged | Folder::Scratch => (self.days, self.noncurrent_days),
            Folder::Archive => (ARCHIVE_DAYS, ARCHIVE_DAYS),
        }
    }
}

impl KeyHistory {
    /// From when on a rule may expire this version while it is current. Clocks may be `lead_ms` ahead.
    pub(super) fn hidden_from_ms(&self, at: usize, rules: Rules, lead_ms: u64) -> u64 {
        let version = &self.versions[at];
        if version.stays_visible {
            return NEVER;
        }
        (after_days(version.modified_ms, rules.days_in(self.folder).0) - lead_ms).max(rules.from_ms)
    }

    /// From when on a version with an id may be gone for good.
    pub(super) fn removed_from_ms(&self, at: usize, rules: Rules, lead_ms: u64) -> u64 {
        let (version, (days, noncurrent_days)) = (&self.versions[at], rules.days_in(self.folder));
        let noncurrent_ms = if self.is_ordered {
            let later = self.versions[at + 1..].iter().map(|later| later.modified_ms);
            later.fold(after_days(version.modified_ms, days), u64::min)
        } else {
            version.modified_ms
        };
        (after_days(noncurrent_ms, noncurrent_days).max(version.kept_until_ms) - lead_ms).max(rules.from_ms)
    }

    /// The versions that must go. A key that a clock has dated after `until_ms` is too young.
    pub(super) fn doomed(&self, until_ms: u64) -> impl Iterator<Item = &Version> {
        let is_due = self.folder != Folder::Archive
            && self.is_ordered
            && self.versions.iter().all(|version| version.modified_ms <= until_ms);
        self.versions.iter().filter(move |version| is_due && !version.may_stay)
    }
}
