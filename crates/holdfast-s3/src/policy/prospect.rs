//! Decides whether a policy could allow a request whose body, and so whose keys or tags, are not known yet.

use super::{AccessPolicy, PolicyRequest};

impl AccessPolicy {
    /// Whether the policy may allow the request's action on some resource that begins with `request.resource`.
    /// Conditions and every `Deny` are left to the evaluation of the complete request.
    pub fn could_allow(&self, request: &PolicyRequest<'_>) -> bool {
        self.allowing(request).any(|statement| {
            let resources = &statement.resources;
            statement.has_action(request.action)
                && (resources.is_negated || resources.has(|pattern| pattern.could_begin_with(request.resource)))
        })
    }
}
