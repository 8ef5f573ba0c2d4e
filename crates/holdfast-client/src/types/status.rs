//! The status that every REST answer carries: success, or a problem.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

/// The request succeeded
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum Success {
    #[default]
    Success,
}

/// What happened, what to do about it, and whether state changed
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Problem))]
pub struct ProblemJson {
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::failure))]
    pub status: Cow<'static, str>,
    /// Error code: a word that does not change between releases
    #[cfg_attr(feature = "openapi", schema(example = "unavailable"))]
    pub error: Cow<'static, str>,
    /// What went wrong
    #[cfg_attr(
        feature = "openapi",
        schema(example = "too few replicas can be reached: 1 of 2 needed")
    )]
    pub message: String,
    /// What to do about it
    #[cfg_attr(
        feature = "openapi",
        schema(example = "see `holdfast cluster status` or the console's Overview, and try again")
    )]
    pub what_to_do: Cow<'static, str>,
    /// Whether state changed. Null if that is unknown: the write may still take effect
    pub state_changed: Option<bool>,
    /// Ids of the homes that could not be reached
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "openapi", schema(required = false))]
    pub down: Vec<String>,
}
