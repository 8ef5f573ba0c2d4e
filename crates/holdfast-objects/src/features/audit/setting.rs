//! The cluster's setting of the audit log, and how a request learns what to record without waiting for a read.

use std::sync::Arc;

use holdfast_core::wire::request::ReadFault;
use serde::{Deserialize, Serialize};

use super::buffer::AuditCertainty;
use crate::backend::Backend;
use crate::error::BackendResult;

pub(crate) const AUDIT_SETTING: &str = "audit";

/// The audit log's setting. It stays when the log is off, as stored records still expire and reach their target.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct AuditSetting {
    pub enabled: bool,
    /// Whether reads that were not refused are recorded.
    pub reads: bool,
    /// For how many days audit records are kept. Zero if the log was never on.
    pub keep_days: u32,
    pub target: Option<AuditTarget>,
    /// When the log was last turned on or off, in Unix milliseconds.
    pub since_ms: u64,
    /// Whether any bucket has ever had a server access log. If not, requests do not check for one.
    pub bucket_logs: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuditTarget {
    /// A target bucket. Its id keeps the audit log from whoever later creates a bucket of the same name.
    Bucket {
        name: String,
        id: u64,
        prefix: String,
    },
    Webhook {
        name: String,
    },
}

impl AuditSetting {
    pub(crate) fn parse(stored: Option<&Arc<str>>) -> BackendResult<Self> {
        Ok(serde_json::from_str(stored.map_or("{}", |text| text)).map_err(|_| ReadFault::Damaged)?)
    }

    pub async fn read(backend: &Backend) -> BackendResult<Self> {
        Self::parse(backend.client.setting(AUDIT_SETTING).await?.as_ref())
    }

    /// Edits the audit setting, and returns it once it is in force on every server.
    pub(crate) async fn change(backend: &Backend, edit: impl Fn(&mut Self) + Sync) -> BackendResult<Self> {
        let edited = |stored: Option<&Arc<str>>| {
            let mut setting = Self::parse(stored).unwrap_or_default();
            edit(&mut setting);
            serde_json::to_string(&setting).ok().map(Arc::from)
        };
        Self::parse(backend.client.change_setting(AUDIT_SETTING, edited).await?.as_ref())
    }

    /// Whether a record that was buffered while the audit setting was unknown belongs in the log.
    pub(crate) const fn wants(&self, at_us: u64, is_read: bool) -> bool {
        self.enabled == (at_us / 1_000 >= self.since_ms) && self.keep_days > 0 && (self.reads || !is_read)
    }
}

/// Which requests a server records at one moment, in the audit log and in access logs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AuditScope {
    writes: AuditCertainty,
    reads: AuditCertainty,
    pub(super) has_bucket_logs: bool,
}

impl AuditScope {
    const NOTHING: Self = Self {
        writes: AuditCertainty::Unwanted,
        reads: AuditCertainty::Unwanted,
        has_bucket_logs: false,
    };
    const UNKNOWN: Self = Self {
        writes: AuditCertainty::Unknown,
        reads: AuditCertainty::Unknown,
        has_bucket_logs: true,
    };

    /// Derives the scope by searching the setting's JSON, because parsing it would cost every request a microsecond. A
    /// JSON string cannot contain these patterns, because its quotes are escaped.
    fn of(stored: &str) -> Self {
        let wanted_if = |is_wanted| match is_wanted {
            true => AuditCertainty::Wanted,
            false => AuditCertainty::Unwanted,
        };
        let is_enabled = stored.contains(r#""enabled":true"#);
        Self {
            writes: wanted_if(is_enabled),
            reads: wanted_if(is_enabled && stored.contains(r#""reads":true"#)),
            has_bucket_logs: stored.contains(r#""bucket_logs":true"#),
        }
    }

    pub fn is_empty(self) -> bool {
        self == Self::NOTHING
    }

    pub(crate) fn is_unknown(self) -> bool {
        self == Self::UNKNOWN
    }

    /// The scope for a request that began under `self` and ends under `later`. The requests that turn the log on and
    /// off are thus both recorded.
    pub(super) fn until(self, later: impl FnOnce() -> Self) -> Self {
        if self.writes == AuditCertainty::Wanted {
            self
        } else {
            later()
        }
    }

    pub(super) const fn certainty(self, is_read: bool) -> AuditCertainty {
        if is_read { self.reads } else { self.writes }
    }
}

pub fn audit_scope(backend: &Backend) -> AuditScope {
    match known_setting(backend, AUDIT_SETTING) {
        None => AuditScope::UNKNOWN,
        Some(None) => AuditScope::NOTHING,
        Some(Some(stored)) => AuditScope::of(&stored),
    }
}

/// Reads a setting from memory only. `None` on a gateway that has no lease for it; a node learns of every change.
pub(super) fn known_setting(backend: &Backend, name: &str) -> Option<Option<Arc<str>>> {
    match backend.server.node() {
        Some(_) => Some(backend.client.registry().setting(name).cloned()),
        None => backend.client.leased_setting(name),
    }
}

#[cfg(test)]
mod tests {
    use super::{AuditCertainty, AuditScope, AuditSetting, AuditTarget};

    #[test]
    fn the_scope_agrees_with_the_parsed_setting() {
        for bits in 0..8 {
            let setting = AuditSetting {
                enabled: bits & 1 != 0,
                reads: bits & 2 != 0,
                bucket_logs: bits & 4 != 0,
                target: Some(AuditTarget::Bucket {
                    name: "b".to_owned(),
                    id: 1,
                    prefix: r#""enabled":true,"reads":true,"bucket_logs":true"#.to_owned(),
                }),
                ..AuditSetting::default()
            };
            let scope = AuditScope::of(&serde_json::to_string(&setting).unwrap());
            assert_eq!(scope.writes == AuditCertainty::Wanted, setting.enabled);
            assert_eq!(scope.reads == AuditCertainty::Wanted, setting.enabled && setting.reads);
            assert_eq!(scope.has_bucket_logs, setting.bucket_logs);
        }
    }
}
