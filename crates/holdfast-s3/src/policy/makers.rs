//! Judges an access key that a user has created also as each key in its chain of creators (its makers), so that a new
//! id gains no rights.
//!
//! **Invariant**: a statement denies what it would deny to any maker, and allows only what it would allow to all. The
//! exception is a statement that spells out the key's id. A user cannot choose an id that a policy has, so its author
//! knew this very key.

use super::condition::{Condition, Test};
use super::keys::Fact;
use super::pattern::Budget;
use super::principal::Principal;
use super::{Permission, PolicyRequest, Statement};

impl Statement {
    pub(super) fn applies_with_makers(&self, request: &PolicyRequest<'_>, budget: &Budget) -> bool {
        let mut applies = self.applies(request, budget);
        if request.makers.is_empty() || !self.can_tell_keys_apart(request.user) {
            return applies;
        }
        let (denies, mut judged) = (self.effect == Permission::Denied, *request);
        for maker in request.makers.split(' ') {
            let is_decided = applies == denies || self.names_key(&judged, budget);
            if is_decided || !budget.spend(self.principals.listed.len()) {
                break;
            }
            judged.principal = Some(maker);
            applies = self.applies(&judged, budget);
        }
        applies
    }

    /// Whether the statement may treat two access keys of one user differently. Most statements do not, and need only
    /// one evaluation.
    fn can_tell_keys_apart(&self, user: Option<&str>) -> bool {
        let may_be_key = |listed: &Principal| matches!(listed, Principal::User(name) if user != Some(name));
        self.principals.listed.iter().any(may_be_key)
            || self
                .keys()
                .any(|key| matches!(key.fact, Fact::UserId | Fact::PrincipalArn))
    }

    fn names_key(&self, request: &PolicyRequest<'_>, budget: &Budget) -> bool {
        let id = request.principal.unwrap_or_default();
        let is_key = |listed: &Principal| matches!(listed, Principal::User(name) if name == id);
        let has_id = |condition: &Condition| {
            budget.spend(condition.tests.len())
                && condition.tests.iter().any(|test| match (condition.key.fact, test) {
                    (Fact::UserId, Test::Like(pattern)) => pattern.is_fixed() && pattern.matches(id, request, budget),
                    (Fact::UserId, Test::AnyCase(text)) => text.eq_ignore_ascii_case(id),
                    (_, Test::Names(listed)) => is_key(listed),
                    _ => false,
                })
        };
        self.principals.listed.iter().any(is_key) || self.conditions.iter().any(has_id)
    }
}
