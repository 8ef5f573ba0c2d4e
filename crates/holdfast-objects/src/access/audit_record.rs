//! One record of the audit log, as it is stored and delivered: a line of JSON.
//!
//! **Invariant**: no field holds a secret, a signature or a token. `docs/operate/audit.md` promises the names of the fields.

use serde::{Deserialize, Serialize};

/// The `front_end` of audit records that a background job writes, rather than a client's request.
pub const JOB: &str = "job";
/// The `operation` of the audit record that reports how many audit records a server has dropped.
pub const RECORDS_DROPPED: &str = "RecordsDropped";
/// The `operation` of the audit record that a copy request writes for its source key.
pub(crate) const COPY_SOURCE: &str = "CopySource";
/// The audit `detail` of a deletion that can be undone. The record's `version` is that of the delete marker.
pub(crate) const ADDED_MARKER: &str = "added a delete marker";
/// The audit `detail` of a deletion that has permanently removed a version.
pub(crate) const DESTROYED_VERSION: &str = "destroyed the version";
/// Appended to the audit `detail` of a request that asked to bypass governance retention, and had the right to.
pub(crate) const WITH_BYPASS: &str = ", bypassing governance";

/// One record of the audit log. Fields that are empty or zero are left out of the JSON.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct AuditRecord {
    /// When the request ended, in UTC with microseconds. All times have one length, so they compare as text.
    pub time: String,
    pub operation: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub bucket: String,
    /// The bucket's id, which distinguishes it from an earlier bucket of the same name.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub bucket_id: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub key: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub version: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub copy_source: String,
    /// The access key, user, role or other named thing that the request is about.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub subject: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub detail: String,
    /// Who sent the request. Empty unless the client is authenticated.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub principal: String,
    /// The id of an existing access key that the client has named, but failed to authenticate with.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub claimed_key: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub user: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub session: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub address: String,
    pub status: u16,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
    /// The size of the object that was written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    #[serde(skip_serializing_if = "is_zero")]
    pub bytes_in: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub bytes_out: u64,
    pub front_end: String,
    pub node: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub request_id: String,
}

const fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl AuditRecord {
    /// Builds the audit record of an operation that the background job `job` has performed.
    pub(crate) fn of_job(job: &str, operation: &str) -> Self {
        Self {
            operation: operation.to_owned(),
            principal: format!("({job})"),
            front_end: JOB.to_owned(),
            status: 200,
            ..Self::default()
        }
    }

    /// Whether the request was refused for lack of credentials or rights (401 or 403).
    pub const fn is_refusal(&self) -> bool {
        matches!(self.status, 401 | 403)
    }

    /// The names by which a search of the audit log for a client matches this record.
    pub(crate) fn client_names(&self) -> impl Iterator<Item = &str> {
        // Strip `role/`, so that a search for an access key also finds what the key did in an assumed role.
        let own = [self.principal.trim_start_matches("role/"), &self.principal];
        let others = [&self.claimed_key, &self.user, &self.session, &self.address];
        let others = others.into_iter().chain(&self.roles).map(String::as_str);
        own.into_iter().chain(others).filter(|name| !name.is_empty())
    }

    /// The total length of the audit record's fields whose length a client can choose.
    pub(crate) fn text_bytes(&self) -> usize {
        let texts = [&self.key, &self.version, &self.copy_source, &self.subject, &self.detail];
        let names = [&self.principal, &self.session].into_iter().chain(&self.roles);
        texts.into_iter().chain(names).map(String::len).sum()
    }
}
