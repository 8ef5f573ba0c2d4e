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
pub(crate) struct OnceQuery {
    /// Refuse to create the item if its name is in use, or was used and deleted. Default: `false`
    #[serde(default)]
    pub(super) once: bool,
}

/// List the deleted names
///
/// A request with `once=true` cannot take them.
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
