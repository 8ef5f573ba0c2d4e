//! One record of the audit log, as it is stored and delivered: a line of JSON.
//!
//! **Invariant**: no field holds a secret, a signature or a token. `docs/operate/audit.md` promises the names of the fields.

use serde::{Deserialize, Serialize};

/// The front end of records that no client has caused directly.
pub const JOB: &str = "job";
/// The operation of the record that counts the records that a server has dropped.
pub const RECORDS_DROPPED: &str = "RecordsDropped";
/// The operation of the record that a copy leaves on the key that it reads.
pub(crate) const COPY_SOURCE: &str = "CopySource";
/// The detail of a deletion that can be undone. The record's version is that of the marker.
pub(crate) const ADDED_MARKER: &str = "added a delete marker";
/// The detail of a deletion that has removed the record's version for good.
pub(crate) const DESTROYED_VERSION: &str = "destroyed the version";
/// Follows the detail of a request that has asked to bypass governance retention, and had the right to.
pub(crate) const WITH_BYPASS: &str = ", bypassing governance";

/// A field that is empty or zero is not written.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct AuditRecord {
    /// When the request ended, in UTC with microseconds. All times have one length, so they compare as text.
    pub time: String,
    pub operation: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub bucket: String,
    /// Tells a bucket from an earlier one of the same name.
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
    /// Empty unless the client has proved who it is.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub principal: String,
    /// An existing access key that the client has named without proving to have it.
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
    /// The record of something that the job with this name has done.
    pub(crate) fn of_job(job: &str, operation: &str) -> Self {
        Self {
            operation: operation.to_owned(),
            principal: format!("({job})"),
            front_end: JOB.to_owned(),
            status: 200,
            ..Self::default()
        }
    }

    /// Whether the client lacked credentials or rights.
    pub const fn is_refusal(&self) -> bool {
        matches!(self.status, 401 | 403)
    }

    /// The names under which a search for a client finds this record.
    pub(crate) fn client_names(&self) -> impl Iterator<Item = &str> {
        // A key that has assumed a role is still that key.
        let own = [self.principal.trim_start_matches("role/"), &self.principal];
        let others = [&self.claimed_key, &self.user, &self.session, &self.address];
        let others = others.into_iter().chain(&self.roles).map(String::as_str);
        own.into_iter().chain(others).filter(|name| !name.is_empty())
    }

    /// The bytes of the fields whose length a client can choose.
    pub(crate) fn text_bytes(&self) -> usize {
        let texts = [&self.key, &self.version, &self.copy_source, &self.subject, &self.detail];
        let names = [&self.principal, &self.session].into_iter().chain(&self.roles);
        texts.into_iter().chain(names).map(String::len).sum()
    }
}
