//! Deleted names: their list, and the option not to use them again. Imports need both, because they may be repeated.

use axum::extract::State;
use holdfast_client::types::identity::DeletedNames;
use holdfast_objects::admin::identity::Identities;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::json::SortedJson;
use crate::problem::ApiResult;
use crate::rest::problem_responses::ReadFaults;
use crate::rest::{App, By};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ReuseQuery {
    /// With `false`, the request is refused if the cluster has or had this name or id. Default: `true`
    reuse: Option<bool>,
}

impl ReuseQuery {
    pub(super) fn reuses(&self) -> bool {
        self.reuse != Some(false)
    }
}

/// List the deleted names
///
/// A request with `reuse=false` cannot take them.
#[utoipa::path(
    get, path = "/v1/deleted-names", operation_id = "list_deleted_names", tag = "keys",
    responses((status = 200, description = "The names, sorted", body = DeletedNames), ReadFaults)
)]
pub(crate) async fn list(State(app): App, caller: By) -> ApiResult<SortedJson<DeletedNames>> {
    let identities = Identities::of(&app.backend, caller.require_operator()?);
    let (found, mut names) = (identities.tombstones().await?, DeletedNames::default());
    (names.users, names.groups) = (found.users, found.groups);
    (names.policies, names.keys) = (found.policies, found.keys);
    Ok(SortedJson(names))
}
