//! The token with which further nodes join the cluster.

use axum::extract::State;
use holdfast_client::types::cluster::JoinInvitation;
use holdfast_client::types::status::Success;
use serde::Serialize;
use tracing::warn;
use utoipa::ToSchema;

use crate::json::{SortedJson, time};
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::NotThisNode;
use crate::rest::{App, By};

/// Make a join token
///
/// A node that joins gets all keys of the cluster. The token ends after a day, or when the secret
/// `token-key` is replaced. Needs an operator.
#[utoipa::path(
    post, path = "/v1/cluster/join-token", operation_id = "create_join_token", tag = "cluster",
    responses((status = 200, description = "The token", body = InvitationAnswer), NotThisNode)
)]
pub(crate) async fn create(State(app): App, caller: By) -> ApiResult<SortedJson<InvitationAnswer>> {
    let operator = caller.require_operator()?;
    let node = app.backend.require_node("join tokens")?.running();
    app.authenticator.verifier.require_private(&caller.source)?;
    let node = node.ok_or_else(|| Problem::not_implemented("a join token on a node without a network"))?;
    let node = node.for_operator(operator);
    let (token, until_ms) = node.join_token().await;
    warn!(by = caller.principal(), "a join token was made");
    let own = node.addresses().into_iter().find(|at| at.node == node.node());
    let invitation = JoinInvitation {
        status: Success::Success,
        token: token.to_string(),
        join: own.map(|at| at.peer).unwrap_or_default(),
        expires: time(until_ms),
    };
    let tls_flags = Some(app.tls_flags).filter(|flags| !flags.is_empty());
    Ok(SortedJson(InvitationAnswer { invitation, tls_flags }))
}

/// What a new node needs to join
#[derive(Serialize, ToSchema)]
#[schema(as = JoinInvitation)]
pub(crate) struct InvitationAnswer {
    // Wraps the client's released type, because a new field in it would break programs that construct it.
    #[serde(flatten)]
    invitation: JoinInvitation,
    /// For `holdfast server`: the flags with which the new node serves TLS as this one does. Absent for plain HTTP
    #[serde(skip_serializing_if = "Option::is_none")]
    tls_flags: Option<&'static str>,
}
