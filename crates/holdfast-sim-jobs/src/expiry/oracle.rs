//! Computes when a key's versions may and must expire, from the responses that its client got (rules V8, V9, J1, J2).
//!
//! All times are Unix milliseconds. The lifecycle rules are reimplemented here, independently of the product.

use bytes::Bytes;
use holdfast_core::types::ids::VersionId;

use crate::site::DAY_MS;

pub(super) const NEVER: u64 = u64::MAX;
/// No object reaches this age within a run, except by a clock that has jumped.
pub(super) const ARCHIVE_DAYS: u64 = 100_000;

/// The prefix of a key, which selects its rule.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Folder {
    /// Versions expire if they have the tag `t=expire`.
    Tagged,
    /// All versions expire.
    Scratch,
    /// No version becomes due within a run.
    Archive,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    pub(super) days: u64,
    pub(super) noncurrent_days: u64,
    /// The earliest time at which the rules can be in force.
    pub(super) from_ms: u64,
}

/// An acknowledged put.
#[derive(Clone)]
pub(super) struct Version {
    pub(super) id: VersionId,
    pub(super) body: Bytes,
    /// The time of its tick, which is the latest from which its age may count.
    pub(super) modified_ms: u64,
    /// The earliest time from which its age may count. A put above a tick from the future is dated by the clock (rule D1).
    pub(super) aging_from_ms: u64,
    /// Whether it was acknowledged without stand-ins, so that every majority of the homes has it.
    pub(super) has_home_quorum: bool,
    /// Its tag matches no rule, so it must not expire while it is current.
    pub(super) stays_visible: bool,
    /// A lock or a tag forbids its removal until this time.
    pub(super) kept_until_ms: u64,
    /// A tag or a legal hold may protect it, so it need not expire.
    pub(super) may_be_protected: bool,
    /// It was retagged before it was due. Its expiry would therefore indicate a stale read, and not a race.
    pub(super) is_retagged_early: bool,
}

pub(super) struct KeyHistory {
    pub(super) key: String,
    pub(super) folder: Folder,
    /// Oldest first. Without versioning there is only the last one.
    pub(super) versions: Vec<Version>,
    /// Whether the order of the versions is certain. An unknown outcome, or a sloppy quorum with clock skew, clears it.
    pub(super) is_ordered: bool,
    /// The versions that the client has tried to remove. Every other removal is the job's.
    pub(super) removed_by_client: Vec<VersionId>,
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
    /// Whether the client can remove the newest version, and then knows which one is current.
    pub(super) fn newest_is_removable(&self) -> bool {
        self.is_ordered && matches!(&self.versions[..], [.., _, last] if last.has_home_quorum && !last.id.is_null())
    }

    /// The earliest time at which this version may expire while it is current, if clocks are up to `lead_ms` ahead.
    pub(super) fn hidden_from_ms(&self, at: usize, rules: Rules, lead_ms: u64) -> u64 {
        let version = &self.versions[at];
        if version.stays_visible {
            return NEVER;
        }
        (after_days(version.aging_from_ms, rules.days_in(self.folder).0) - lead_ms).max(rules.from_ms)
    }

    /// The earliest time at which a version other than the null version may be permanently deleted.
    pub(super) fn removed_from_ms(&self, at: usize, rules: Rules, lead_ms: u64) -> u64 {
        let (version, (days, noncurrent_days)) = (&self.versions[at], rules.days_in(self.folder));
        let noncurrent_ms = if self.is_ordered {
            let later = self.versions[at + 1..].iter().map(|later| later.aging_from_ms);
            later.fold(after_days(version.aging_from_ms, days), u64::min)
        } else {
            version.aging_from_ms
        };
        (after_days(noncurrent_ms, noncurrent_days).max(version.kept_until_ms) - lead_ms).max(rules.from_ms)
    }

    /// The versions that must expire. A key is skipped if a fast clock has dated one of its versions after `until_ms`.
    pub(super) fn due_versions(&self, until_ms: u64) -> impl Iterator<Item = &Version> {
        let is_due = self.folder != Folder::Archive
            && self.is_ordered
            && self.versions.iter().all(|version| version.modified_ms <= until_ms);
        self.versions
            .iter()
            .filter(move |version| is_due && !version.may_be_protected)
    }
}
