//! The query parameters that name a version, a time, or the bypass of a lock. Many routes share them.

use holdfast_s3::encoding::written_time::WrittenTime;
use holdfast_s3::model::versions::VersionName;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::problem::{ApiResult, Problem};
use crate::validation::object::version_of;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct VersionQuery {
    /// This version of the object: 32 hex digits, `null`, or an imported version's id at its source. Default: the
    /// current one
    version_id: Option<String>,
}

impl VersionQuery {
    pub(crate) fn id(&self) -> ApiResult<Option<VersionName>> {
        version_of(self.version_id.as_deref())
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct BypassQuery {
    /// Override a retention in the mode `governance`. It has no effect without the right
    /// `s3:BypassGovernanceRetention`
    #[serde(default)]
    pub(crate) bypass_governance: bool,
}

/// Parses the RFC 3339 time in the request's input `name`.
pub(crate) fn time_of(name: &str, text: &str) -> ApiResult<WrittenTime> {
    WrittenTime::parse_with_zone(text).ok_or_else(|| {
        Problem::bad_request(
            format!("`{name}` is not a time with a zone"),
            "write it as in RFC 3339, such as 2026-03-01T14:30:00Z; in a query, write + as %2B",
        )
    })
}
