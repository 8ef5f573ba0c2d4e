//! Judges all that a client does outside buckets: operating the cluster, managing its own keys, and asking STS (rule I8).
//!
//! A `Deny` of any part of an operator's work takes all of it away, because an operator can give itself any right.
//!
//! **Invariant**: no front end calls this. The code that makes an operator, a key or a temporary key does, so every
//! interface gets the same answer.

use holdfast_node::clock::unix_ms;
use holdfast_s3::policy::{IdentityAction, Permission, PolicyRequest};

use super::{Caller, WantedAction};
use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};

impl Caller {
    /// Refuses an action that any policy of the client denies. `name` is the action's resource: the role for
    /// `AssumeRole`, and otherwise the client's user.
    pub(crate) fn require_undenied(&self, backend: &Backend, action: IdentityAction, name: &str) -> BackendResult<()> {
        if !self.has_policy() {
            return Ok(());
        }
        let resource = action.resource(name);
        let mut request = PolicyRequest {
            cluster_id: backend.cluster_id(),
            region: &backend.region,
            ..self.request(WantedAction::on_bucket(action.name()), &resource)
        };
        // Evaluate as if for a temporary key, so that a policy that denies all other keys still lets its user get one.
        if matches!(
            action,
            IdentityAction::GetSessionToken | IdentityAction::AssumeRoleWithWebIdentity
        ) {
            request.token_issued_s = Some(unix_ms() / 1_000);
        }
        let answers = self.ask_policies(&backend.policies, &request, &|policy, request| {
            policy.parsed.identity_permission(request)
        })?;
        if answers.granted(false).max(answers.limits) != Permission::Denied {
            return Ok(());
        }
        let message = format!(
            "a policy of {} denies {} on arn:aws:iam:::{resource}; ask an operator to change it",
            self.principal,
            action.name()
        );
        Err(OperationError::Denied(message.as_str().into()))
    }
}
