//! What has gone wrong in a cluster, and the step that recovers from it.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::advice::Advice;
use super::cluster::FindingJson;
use super::comparisons::PendingComparison;
use super::drive::Drive;
use super::status::Success;

/// The fields of the cluster's state that tell an operator what to do
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct ClusterGuidance {
    /// Null if nothing needs action
    pub diagnosis: Option<Diagnosis>,
    /// Optional improvements, in sentences. Empty during a failure
    pub tips: Vec<String>,
    /// The drive of each member by its id, where the operating system knows it
    pub drives: BTreeMap<String, Drive>,
    /// The most urgent comparisons that each member still wants. Members before release 0.6.0 report none
    pub comparisons: Vec<PendingComparison>,
    /// The number of further comparisons that members want
    pub comparisons_unlisted: u64,
    /// The links that are cut between running members. Members before release 0.6.0 report none
    pub cuts: Vec<CutLink>,
}

/// A link between two running members that does not work
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct CutLink {
    /// The id of a member that cannot reach `to`
    pub from: String,
    /// The id of the other member
    pub to: String,
    /// Whether the direction from `to` to `from` works
    pub is_one_way: bool,
}

/// The most urgent cause among the findings, together with its consequences
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Diagnosis {
    /// The kind of the finding that is the cause
    pub kind: Cow<'static, str>,
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::levels))]
    pub level: Cow<'static, str>,
    /// What broke
    pub problem: String,
    /// What fails now, and what the next failure would cost
    pub risk: String,
    /// What to do. Commands stand in backticks
    pub action: String,
    /// The steps from which `action` is made. Empty from a node before release 0.6.0
    #[serde(default)]
    pub next: Advice,
    /// Whether a recovery is the next thing to do. False while new hardware should come first
    pub recoverable: bool,
    /// Whether the cluster can take a step of recovery now, even if new hardware should come first
    pub has_proposal: bool,
    /// Findings with another cause that also need action
    pub others: Vec<FindingJson>,
}

/// The state of the cluster, and the safest step from there
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Recovery {
    pub status: Success,
    /// Null if nothing needs action
    pub diagnosis: Option<Diagnosis>,
    /// Null if nothing is broken, or if a person must act first, as the diagnosis says
    pub proposal: Option<RecoveryProposal>,
}

/// A step that the cluster can take now
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RecoveryProposal {
    /// Identifies the proposed recovery action, for these members and this layout
    pub id: String,
    /// The recovery action: `replace`, `remove`, `add`, `admit`, `take_over`, `give_up`, `end_refill` or
    /// `accept_single_copies`
    pub step: Cow<'static, str>,
    pub summary: String,
    pub risks: Vec<String>,
    /// Whether acknowledged writes may be lost for good
    pub gives_up: bool,
    /// Whether no bucket and no access key would be left, so that the step is refused without `accept_empty_registry`
    #[serde(default)]
    pub empties_registry: bool,
    /// The salvage that follows a step which gives up. Empty for any other step
    #[serde(default)]
    pub afterwards: Advice,
}

/// Accepts a recovery proposal that admits no node. [`RecoveryConsent`] has all fields
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RecoveryRequest {
    /// The `id` of the proposal that was shown
    pub id: String,
    /// Must be true if the proposal gives up writes
    #[serde(default)]
    pub give_up: bool,
}

/// Accepts a recovery proposal
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = RecoveryRequest))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RecoveryConsent {
    /// The `id` of the proposal that was shown
    pub id: String,
    /// Must be true if the proposal gives up writes
    #[serde(default)]
    pub give_up: bool,
    /// Must be true if the step is `admit`, which gives a node all keys of the cluster
    #[serde(default)]
    pub admit: bool,
    /// Must be true if the proposal leaves no bucket and no access key
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_empty_registry: bool,
}
