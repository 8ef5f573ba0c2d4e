//! Decides whether a policy could allow requests of which only a part is known, such as the beginning of their keys.

use super::keys::Fact;
use super::pattern::{Budget, Pattern};
use super::{AccessPolicy, Permission, PolicyRequest, Statement};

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

    /// The index of a `Deny` that refuses every unsigned read of the objects under a prefix. One that spares some
    /// objects, addresses or connections is a deliberate exception, and does not count.
    pub fn denial_of_public_reads(&self, bucket: &str, prefix: &str) -> Option<usize> {
        let resource = format!("{bucket}/{prefix}");
        let request = PolicyRequest {
            action: "GetObject",
            resource: &resource,
            ..PolicyRequest::default()
        };
        let covers_prefix = |Statement { resources, .. }: &Statement| {
            if resources.is_negated {
                return !resources.listed.iter().any(|spared| spared.could_begin_with(&resource));
            }
            let covers = |it: &Pattern| it.ends_with_star() && it.matches(&resource, &request, &Budget::default());
            resources.listed.iter().any(covers)
        };
        // These facts are the same for all unsigned requests.
        let is_about_client = |fact: Fact| {
            matches!(
                fact,
                Fact::UserId | Fact::UserName | Fact::PrincipalArn | Fact::PrincipalAccount | Fact::PrincipalType
            )
        };
        let denial = self.statements.iter().find(|statement| {
            statement.effect == Permission::Denied
                && statement.conditions.iter().all(|it| is_about_client(it.key.fact))
                && statement.applies(&request, &Budget::default())
                && covers_prefix(statement)
        });
        denial.map(|statement| statement.index)
    }
}
