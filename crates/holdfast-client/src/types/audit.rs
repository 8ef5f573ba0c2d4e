//! The audit log: its options, its state and its records.

use serde::{Deserialize, Serialize};

use super::status::Success;

/// What the audit log records, and where it goes. Without a target, only the cluster keeps it
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AuditOptions {
    /// A private bucket of no user, which gets the records as objects of JSON lines
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket: Option<String>,
    /// The key prefix of the audit log's objects in `bucket`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The name of a webhook that gets the records as POSTs of JSON lines
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub webhook: Option<String>,
    /// Whether reads are recorded. Refused ones always are. Default: true
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reads: Option<bool>,
    /// How long the cluster keeps records for searches and for a target that fails. Default: as before, and 30 at first
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(minimum = 1, maximum = 3650))]
    pub keep_days: Option<u32>,
}

/// The state of the audit log
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AuditStatus {
    pub status: Success,
    pub enabled: bool,
    /// When it was last turned on or off. Null if it was never on
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub since: Option<String>,
    /// The audit log's latest options, also while it is off
    pub options: AuditOptions,
    /// The time of the oldest record that the target has not confirmed
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub waiting_since: Option<String>,
    /// Why records wait or were dropped, in sentences
    pub problems: Vec<String>,
}

/// The conditions of a search, which must all hold.
#[derive(Clone, Default, Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct AuditSearch {
    /// Only this bucket
    pub bucket: Option<String>,
    /// Only this object key
    pub key: Option<String>,
    /// Only object keys that begin with this
    pub prefix: Option<String>,
    /// Only this access key id, user, role, session name or client address
    pub who: Option<String>,
    /// Only this operation, such as `DeleteObject`, in any case
    pub operation: Option<String>,
    /// Only requests that lacked credentials or rights
    pub refused: Option<bool>,
    /// Only records from this time on
    #[cfg_attr(feature = "openapi", param(format = DateTime))]
    pub since: Option<String>,
    /// Only records before this time. For a further page, the `next` of the previous one
    #[cfg_attr(feature = "openapi", param(format = DateTime))]
    pub until: Option<String>,
    /// Records in the page. Default: 100
    #[cfg_attr(feature = "openapi", param(minimum = 1, maximum = 1000))]
    pub limit: Option<u32>,
}

/// A page of audit records
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = AuditPage))]
pub struct AuditPageJson {
    pub status: Success,
    /// Whether the audit log is on now
    pub enabled: bool,
    /// Newest first
    pub records: Vec<AuditRecordJson>,
    /// The search has come back to this time. Send it as `until` for the next page. Null at the end
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub next: Option<String>,
    /// A server has dropped records in the searched period, which may or may not have matched
    pub has_gaps: bool,
}

/// Who did what, to which key, and when
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = AuditRecord))]
pub struct AuditRecordJson {
    /// When the request ended, with microseconds
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub time: String,
    /// S3's name where S3 has the operation, such as `PutObject`
    pub operation: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket: Option<String>,
    /// Tells the bucket from an earlier one of the same name
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket_id: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The version that was read, written or removed
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The `BUCKET/KEY` that a copy has read
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy_source: Option<String>,
    /// The access key, user, role or other named thing that the request is about
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// Details of the audited request, for people
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// An access key id, `admin`, or a job such as `(lifecycle)`. Absent unless the client has proved who it is
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub principal: Option<String>,
    /// An existing access key that the client has named without proving to have it
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claimed_key: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub roles: Option<Vec<String>>,
    /// The session name of a temporary key
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
    /// The client's IP address
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The HTTP status. 499: the client left before the answer
    pub status: u16,
    /// The code of the error
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The size of the object that was written
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_in: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_out: Option<u64>,
    /// `s3`, `rest`, `grpc`, `console` or `job`
    pub front_end: String,
    /// The node or gateway that served it. Keys with a policy or a user do not learn it
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Id of the request, which all its audit records share
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
}
