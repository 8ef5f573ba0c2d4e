//! What both documents of a backup's settings share: the number of their format, and the cluster that they come from.
//!
//! **Invariant**: every later release reads what this one writes. An unknown field is refused, because ignoring it
//! could drop a protection.

use holdfast_s3::error::ErrorReason;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::backend::Backend;
use crate::error::{BackendResult, RequestError, RequestResult};

pub(super) const FORMAT: u64 = 1;

/// The ids by which policies and ACLs can name a cluster and its operator.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ClusterIdentity {
    pub(super) canonical_id: String,
    pub(super) root_key_id: String,
}

impl ClusterIdentity {
    pub(super) async fn of(backend: &Backend) -> BackendResult<Self> {
        Ok(Self {
            canonical_id: backend.cluster_id().to_owned(),
            root_key_id: backend.client.root_key().await?.id,
        })
    }
}

/// Reads a document of any format up to [`FORMAT`].
pub(super) fn parse_document<T: DeserializeOwned>(document: Value) -> RequestResult<T> {
    match document["format"].as_u64() {
        Some(FORMAT) => serde_json::from_value(document).map_err(invalid_document),
        Some(newer) if newer > FORMAT => Err(RequestError::bad_request(
            format!("the backup's settings have the format {newer}, and this node reads only up to {FORMAT}"),
            "upgrade the cluster to the release that made the backup",
        )),
        _ => Err(invalid_document("they have no `format`")),
    }
}

pub(super) fn invalid_document(why: impl std::fmt::Display) -> RequestError {
    RequestError::bad_request(
        format!("the backup's settings are not valid: {:.500}", why.to_string()),
        "send them as GET /v1/backup/settings returned them, to a cluster of the same or a later release",
    )
    .with_reason(ErrorReason::AdviceNamesRoute)
}
