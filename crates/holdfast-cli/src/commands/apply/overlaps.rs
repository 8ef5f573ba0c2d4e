//! Warns where no order of the steps keeps every moment within the old or the new rights. This is pure.
//!
//! Some entries change in one request that may both give and take rights. If two of them concern the same client,
//! either order lets what one gives act without what the other takes.
//!
//! **Weak**: it does not check whether any client is subject to both entries, so it may warn needlessly.

use super::difference::{EntryAction, EntryDifference};
use super::short_forms::may_allow_more;
use super::steps::{NeededNames, changes_bucket_access, changes_mixed_reference, changes_role, restricts_bucket};
use super::tables::{EntrySides, RoleFields, Section};

const SPLIT_POLICY: &str = "keep each Deny in a policy of its own";
const SPLIT_RUN: &str = "apply what takes rights away in a run of its own first";

pub fn warnings(all: &[EntryDifference]) -> Vec<String> {
    let (needed, mut warnings) = (NeededNames::of(all), Vec::new());
    let first = |is_wanted: fn(&EntryDifference) -> bool| all.iter().find(|entry| is_wanted(entry));
    let (bucket, restricted) = (first(changes_bucket_access), first(restricts_bucket));
    let provider = first(|entry| {
        entry.section == Section::Oidc && matches!(entry.action, EntryAction::Change | EntryAction::Delete)
    });
    let mixed = Vec::from_iter(all.iter().filter(|entry| changes_mixed_reference(entry)));
    let admitted = first(admits_client);
    for entry in all {
        let (other, advice) = match (entry.sides(), entry.action) {
            (EntrySides::Keys(_, new), EntryAction::Create)
                if !new.disabled && new.policy.is_null() && needed.include(new) =>
            {
                (restricted, "give the key `rights`, or create it with disabled = true")
            }
            (EntrySides::Keys(old, new), EntryAction::Change)
                if !old.disabled && !new.disabled && old.user != new.user =>
            {
                (bucket.or(mixed.first().copied()), "disable the key for this run")
            }
            // A request is judged by the policies of one user and of all its groups. So a group can overlap with a user
            // or with another group, but a user cannot overlap with another user.
            (EntrySides::Groups(..), _) if changes_mixed_reference(entry) => {
                let holder = mixed.iter().copied().find(|other| other.title() != entry.title());
                (bucket.or(holder), SPLIT_POLICY)
            }
            _ if changes_mixed_reference(entry) => (bucket, SPLIT_POLICY),
            (EntrySides::Roles(old, new), _) if changes_role(entry) => {
                let other = bucket.or(provider).or_else(|| mixed.first().copied());
                (
                    other.or_else(|| admitted.filter(|_| restricts_role(old, new))),
                    SPLIT_RUN,
                )
            }
            (EntrySides::Oidc(..), EntryAction::Change | EntryAction::Delete) => (bucket, SPLIT_RUN),
            _ => continue,
        };
        warnings.extend(other.map(|other| {
            format!(
                "{} and {} cannot change in one step, so a client may briefly have rights that it has neither before \
                 nor afterwards; to avoid that, {advice}",
                entry.title(),
                other.title()
            )
        }));
    }
    warnings
}

/// Whether a changed role may allow less afterwards, or trusts fewer clients.
fn restricts_role(old: &RoleFields, new: &RoleFields) -> bool {
    old.policy != new.policy || old.policies != new.policies || old.trust.iter().any(|who| !new.trust.contains(who))
}

/// Whether the change creates, enables or widens an access key, moves it to another user, or enables a user. `apply`
/// changes roles later, so such a client could meanwhile assume a role that still has its old rights.
fn admits_client(entry: &EntryDifference) -> bool {
    match (entry.sides(), entry.action) {
        (EntrySides::Keys(_, new), EntryAction::Create) => !new.disabled,
        (EntrySides::Keys(old, new), EntryAction::Change) => {
            !new.disabled && (old.disabled || old.user != new.user || may_allow_more(&old.policy, &new.policy))
        }
        (EntrySides::Users(old, new), EntryAction::Change) => old.disabled && !new.disabled,
        _ => false,
    }
}
