//! Combines a caller's policies: those of its key, its user, its roles and its session (rule I1).
//!
//! **Invariant**: every evaluation of these policies goes through [`Caller::ask_policies`], so none is overlooked.

use std::fmt;
use std::sync::Arc;

use holdfast_s3::policy::dialect::Dialect;
use holdfast_s3::policy::{AccessPolicy, Permission, PolicyHolder, PolicyRequest};

use super::Caller;
use crate::backend::identity::resolution::{HeldPolicy, NamedPolicy, UserRights};
use crate::backend::policy_cache::PolicyCache;
use crate::error::BackendResult;

/// Where a policy that is being evaluated comes from.
#[derive(Clone, Copy)]
pub(super) enum PolicySource<'a> {
    /// The policy of the access key, or of a role.
    Own,
    OfRole(&'a NamedPolicy),
    OfUser(&'a HeldPolicy),
    UserBoundary,
    KeyBoundary,
    Session,
    Bucket(&'a str),
}

impl PolicySource<'_> {
    /// Whether the policy's text was translated from MinIO's dialect.
    pub(super) fn is_translated(self) -> bool {
        match self {
            Self::OfRole(policy) => policy.dialect == Dialect::Minio,
            Self::OfUser(held) => held.policy.dialect == Dialect::Minio,
            _ => false,
        }
    }
}

impl fmt::Display for PolicySource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Own => f.write_str("the key's own policy"),
            Self::OfRole(policy) => write!(f, "the policy {}", policy.name),
            Self::OfUser(held) => {
                let inline = if held.is_inline { "inline " } else { "" };
                write!(f, "the {inline}policy {}", held.policy.name)?;
                (held.group.iter()).try_for_each(|group| write!(f, ", through the group {group}"))
            }
            Self::UserBoundary => f.write_str("the user's boundary"),
            Self::KeyBoundary => f.write_str("the key's boundary"),
            Self::Session => f.write_str("the session's policy"),
            Self::Bucket(name) => write!(f, "the policy of the bucket {name}"),
        }
    }
}

/// One policy to evaluate: its source, its text and its parsed form.
#[derive(Clone, Copy)]
pub(super) struct AskedPolicy<'a> {
    pub(super) source: PolicySource<'a>,
    /// The policy's JSON, in AWS's dialect.
    pub(super) text: &'a str,
    pub(super) parsed: &'a AccessPolicy,
}

impl<'a> AskedPolicy<'a> {
    fn named(source: PolicySource<'a>, policy: &'a NamedPolicy) -> Self {
        Self {
            source,
            text: &policy.translation.text,
            parsed: &policy.translation.policy,
        }
    }
}

/// The combined verdicts of all policies of a caller on one request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct CallerPermissions {
    /// The verdict of the key's or roles' own policies. A bucket policy can allow instead, unless the key has a user.
    pub(super) own: Permission,
    /// The verdict of the named policies of the caller's roles or ID token groups.
    named: Permission,
    /// The verdict of the user's policies, the boundaries and the session policy. No other `Allow` replaces theirs.
    pub(super) limits: Permission,
}

impl CallerPermissions {
    /// Combines the verdicts of own and named policies. As for a shared user, named ones open no tenant's bucket.
    pub(super) fn granted(self, is_tenants_bucket: bool) -> Permission {
        match self.named {
            Permission::Allowed if is_tenants_bucket => self.own,
            named => self.own.max(named),
        }
    }

    fn narrow(&mut self, by: Permission) {
        if by != Permission::Allowed && self.limits != Permission::Denied {
            self.limits = by;
        }
    }
}

type Ask<'a> = dyn Fn(AskedPolicy<'_>, &PolicyRequest<'_>) -> Permission + 'a;

impl Caller {
    /// Whether any policy restricts the caller, including the policies of its user.
    pub fn has_policy(&self) -> bool {
        self.has_key_policy() || self.user_rights.as_ref().is_some_and(|rights| rights.is_restricted())
    }

    /// Whether a policy limits the caller to less than its user's rights, or, without a user, to less than all rights.
    pub(super) const fn has_key_policy(&self) -> bool {
        self.needs_own_policy() || self.session_policy.is_some() || self.boundary.is_some()
    }

    const fn needs_own_policy(&self) -> bool {
        self.policies.is_some() || !self.role_policies.is_empty()
    }

    /// Whether the caller may list buckets. MinIO's policies must allow that explicitly; AWS's show the buckets named.
    pub(super) fn may_list_buckets(&self) -> bool {
        let by_roles =
            !self.has_only_named_policies || self.role_policies.iter().any(|policy| policy.translation.lists_buckets);
        by_roles && self.user_rights.as_ref().is_none_or(|rights| rights.lists_buckets())
    }

    /// Evaluates each of the caller's policies with `ask`, and combines the verdicts.
    pub(super) fn ask_policies(
        &self,
        cache: &PolicyCache,
        request: &PolicyRequest<'_>,
        ask: &Ask<'_>,
    ) -> BackendResult<CallerPermissions> {
        let ask_text = |source: PolicySource<'static>,
                        text: &Arc<str>,
                        request: &PolicyRequest<'_>|
         -> BackendResult<Permission> {
            let parsed = &*cache.get(text, PolicyHolder::AccessKey)?;
            Ok(ask(AskedPolicy { source, text, parsed }, request))
        };
        let mut answers = CallerPermissions {
            own: if self.needs_own_policy() {
                Permission::Unstated
            } else {
                Permission::Allowed
            },
            named: Permission::Unstated,
            limits: Permission::Allowed,
        };
        for text in self.policies.iter().flatten() {
            answers.own = answers.own.max(ask_text(PolicySource::Own, text, request)?);
        }
        for policy in &self.role_policies {
            let asked = AskedPolicy::named(PolicySource::OfRole(policy), policy);
            answers.named = answers.named.max(ask(asked, request));
        }
        if self.has_only_named_policies {
            answers.narrow(answers.named);
        }
        let of_user = self.request_of_user(request);
        if let Some(rights) = &self.user_rights {
            answers.narrow(self.ask_user(rights, &of_user, ask));
        }
        let mut rights = self.user_rights.as_ref();
        // An assumed role has its own principal and no user. So the assuming key's boundaries and denials are evaluated
        // twice, as the role and as that key, and the stricter verdict counts.
        let (mut for_user, mut for_key) = ([Some(&of_user), None], [Some(request), None]);
        if let Some(parent) = &self.parent {
            rights = parent.rights.as_ref();
            (for_user[1], for_key[1]) = (Some(request), Some(&of_user));
            for text in &parent.denials {
                for request in [request, &of_user] {
                    if ask_text(PolicySource::Own, text, request)? == Permission::Denied {
                        answers.own = Permission::Denied;
                    }
                }
            }
            if rights.is_some_and(|rights| self.ask_user(rights, &of_user, ask) == Permission::Denied) {
                answers.narrow(Permission::Denied);
            }
        }
        let users_boundary = rights.and_then(|rights| rights.boundary.as_ref());
        // `rights.rs` enforces the boundary of a key that sees the past, which is no policy.
        let keys_boundary = self.boundary.as_ref().filter(|_| self.past.is_none());
        for (source, text, requests) in [
            (PolicySource::UserBoundary, users_boundary, for_user),
            (PolicySource::KeyBoundary, keys_boundary, for_key),
            (
                PolicySource::Session,
                self.session_policy.as_ref(),
                [Some(request), None],
            ),
        ] {
            let Some(text) = text else { continue };
            for request in requests.into_iter().flatten() {
                answers.narrow(ask_text(source, text, request)?);
            }
        }
        Ok(answers)
    }

    /// Whether the caller's policies allow a request, where a policy counts as allowing if it passes `test`. A policy
    /// that cannot be parsed allows nothing.
    pub(super) fn policies_pass(
        &self,
        cache: &PolicyCache,
        request: &PolicyRequest<'_>,
        test: fn(&AccessPolicy, &PolicyRequest<'_>) -> bool,
    ) -> bool {
        let answers = self.ask_policies(cache, request, &|policy, request| {
            if test(policy.parsed, request) {
                Permission::Allowed
            } else {
                Permission::Unstated
            }
        });
        answers
            .is_ok_and(|answers| answers.granted(false) == Permission::Allowed && answers.limits == Permission::Allowed)
    }

    /// The request as the policies of a user see it. A denial that names the user or one of its keys also binds the keys
    /// that this key makes, and the roles that it assumes.
    fn request_of_user<'a>(&'a self, request: &PolicyRequest<'a>) -> PolicyRequest<'a> {
        match &self.parent {
            Some(parent) => PolicyRequest {
                user: parent.user.as_deref(),
                user_stamp: parent.rights.as_ref().map_or(0, |rights| rights.stamp),
                user_path: parent.rights.as_ref().map_or("", |rights| rights.path.as_str()),
                makers: &parent.ids,
                ..*request
            },
            None => PolicyRequest {
                makers: self.makers.as_deref().unwrap_or_default(),
                ..*request
            },
        }
    }

    fn ask_user(&self, rights: &UserRights, request: &PolicyRequest<'_>, ask: &Ask<'_>) -> Permission {
        let answers = rights.policies.iter().map(|held| {
            // Do not evaluate the full-access policy: it must allow even after a long batch has used up its step limit.
            if held.is_full_access() && self.recorder.is_none() {
                return Permission::Allowed;
            }
            ask(AskedPolicy::named(PolicySource::OfUser(held), &held.policy), request)
        });
        answers.max().unwrap_or(Permission::Unstated)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_s3::policy::Permission::{Allowed, Denied, Unstated};
    use holdfast_s3::policy::built_in::READ_ACCESS;

    use super::*;
    use crate::access::{RequestSource, WantedAction};
    use crate::backend::identity::rows::{StoredPolicy, StoredUser};
    use crate::backend::identity::tests::{key, rights, user};

    fn policy(effect: &str, action: &str, resource: &str) -> String {
        format!(
            r#"{{"Version":"2012-10-17","Statement":{{"Effect":"{effect}","Action":"s3:{action}","Resource":"arn:aws:s3:::{resource}"}}}}"#
        )
    }

    fn caller(user: StoredUser, key_policy: Option<String>) -> Caller {
        let mut key = key();
        key.policy = key_policy.map(Into::into);
        Caller::of_key(&key, rights(user, &key).unwrap(), RequestSource::default())
    }

    fn answers(caller: &Caller, action: &'static str, key: &str) -> (Permission, Permission) {
        answers_in(false, caller, action, key)
    }

    fn answers_in(is_tenants: bool, caller: &Caller, action: &'static str, key: &str) -> (Permission, Permission) {
        let wanted = WantedAction::on_object(action, key);
        let resource = wanted.resource("bucket");
        let request = caller.request(wanted, &resource);
        let answers = caller.ask_policies(&PolicyCache::default(), &request, &|policy, request| {
            policy.parsed.permission(request)
        });
        answers
            .map(|answers| (answers.granted(is_tenants), answers.limits))
            .unwrap()
    }

    #[test]
    fn a_keys_policy_only_narrows_its_users() {
        let writer = caller(user(&[], &["readers"]), Some(policy("Allow", "PutObject", "*")));
        assert_eq!(answers(&writer, "PutObject", "k"), (Allowed, Unstated));
        assert_eq!(answers(&writer, "GetObject", "k"), (Unstated, Allowed));
        assert_eq!(
            answers(&caller(user(&[], &[]), None), "GetObject", "k"),
            (Allowed, Unstated)
        );
    }

    #[test]
    fn a_role_keeps_only_the_denials_and_the_boundary_of_its_parents_user() {
        let mut user = user(&["read-access"], &[]);
        let denial = policy("Deny", "*", "bucket/${aws:username}");
        user.grants.inline.insert("own".into(), denial);
        user.boundary = Some(policy("Allow", "*", "bucket/a*"));
        let of_role = vec![policy("Allow", "PutObject", "*").into()];
        let role = caller(user, None).assume_roles(vec!["r".into()], of_role, Vec::new(), true);
        assert_eq!(answers(&role, "PutObject", "a"), (Allowed, Allowed));
        assert_eq!(answers(&role, "GetObject", "a"), (Unstated, Allowed));
        assert_eq!(answers(&role, "PutObject", "ann"), (Allowed, Denied));
        assert_eq!(answers(&role, "PutObject", "z"), (Allowed, Unstated));
    }

    #[test]
    fn named_policies_of_a_role_give_the_rights_of_a_shared_user() {
        let text = StoredPolicy::built_in(READ_ACCESS).unwrap().text;
        let named = NamedPolicy::parse(READ_ACCESS, 0, &text, Dialect::Aws).unwrap();
        let role = |own: Vec<Arc<str>>| {
            let parent = caller(user(&[], &[]), Some(policy("Deny", "DeleteObject", "*")));
            parent.assume_roles(vec!["r".into()], own, vec![named.clone()], true)
        };
        let only_named = role(Vec::new());
        assert_eq!(answers_in(false, &only_named, "GetObject", "k"), (Allowed, Allowed));
        assert_eq!(answers_in(true, &only_named, "GetObject", "k"), (Unstated, Allowed));
        // No bucket's policy can stand in for them.
        assert_eq!(answers_in(false, &only_named, "PutObject", "k"), (Unstated, Unstated));
        let with_own = role(vec![policy("Allow", "PutObject", "*").into()]);
        assert_eq!(answers_in(true, &with_own, "PutObject", "k"), (Allowed, Allowed));
        assert_eq!(answers_in(true, &with_own, "GetObject", "k"), (Unstated, Allowed));
    }

    #[test]
    fn only_a_key_with_all_rights_of_an_operator_manages() {
        let whole = caller(user(&["consoleAdmin"], &[]), None);
        assert!(whole.manages_keys() && !whole.is_limited() && whole.bucket_owner().is_none());
        let narrowed = caller(user(&["consoleAdmin"], &[]), Some(policy("Allow", "*", "*")));
        assert!(!narrowed.manages_keys() && !narrowed.manages_own_keys() && narrowed.is_limited());
    }
}
