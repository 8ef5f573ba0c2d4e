//! Says who may do what, by rules I1 to I4 and I6 of the protocol. It shares no code with the server.
//!
//! Users, keys and roles are only ever appended, and refer to each other by index. So a name that returns is another
//! entry, and the oracle needs no stamps. Only the policies of buckets refer to users by name.

use std::collections::{BTreeMap, BTreeSet};

/// The variants are spelled as in policies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Action {
    GetObject,
    PutObject,
    ListBucket,
    CreateBucket,
    PutBucketPolicy,
}

/// Only `s3:*` allows the other actions.
pub const PROBED: [Action; 3] = [Action::GetObject, Action::PutObject, Action::ListBucket];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Right {
    Manage,
    InBucket(usize, Action),
}

pub type Rights = BTreeSet<Right>;

/// A field that is `None` matches everything.
#[derive(Clone, Copy, Default)]
pub struct Statement {
    pub denies: bool,
    pub action: Option<Action>,
    pub bucket: Option<usize>,
    /// The principal, in the policy of a bucket.
    pub user: Option<&'static str>,
}

pub type Policy = Vec<Statement>;

/// What a named policy says about `admin:` actions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Admin {
    Nothing,
    AllowsAll,
    DeniesOne,
}

#[derive(Default)]
pub struct Grants {
    pub named: Vec<&'static str>,
    pub inline: Option<Policy>,
}

pub struct Group {
    pub is_enabled: bool,
    pub grants: Grants,
}

pub struct User {
    pub name: &'static str,
    pub is_shared: bool,
    pub is_enabled: bool,
    pub is_deleted: bool,
    pub grants: Grants,
    pub groups: Vec<&'static str>,
    pub boundary: Option<Policy>,
}

#[derive(Default)]
pub struct StoredKey {
    pub id: String,
    pub user: Option<usize>,
    pub is_disabled: bool,
    pub is_deleted: bool,
    pub policy: Option<Policy>,
    pub boundary: Option<Policy>,
    /// How often its secret was replaced.
    pub generation: usize,
    /// The keys that made it, directly or through others.
    pub makers: Vec<usize>,
}

pub struct Role {
    pub name: &'static str,
    pub is_deleted: bool,
    pub grants: Grants,
    pub trusted_user: usize,
    pub trusted_key: usize,
}

pub struct Bucket {
    pub owner: Option<usize>,
    pub policy: Policy,
}

/// What a client signs with: one secret of a stored key, or a temporary key that it got with that secret.
#[derive(Default)]
pub struct Credential {
    pub key: usize,
    pub generation: usize,
    pub is_temporary: bool,
    pub role: Option<usize>,
    pub session_policy: Option<Policy>,
}

#[derive(Default)]
pub struct Oracle {
    pub policies: BTreeMap<&'static str, (Policy, Admin)>,
    pub groups: BTreeMap<&'static str, Group>,
    pub users: Vec<User>,
    pub keys: Vec<StoredKey>,
    pub roles: Vec<Role>,
    pub buckets: Vec<Bucket>,
    pub credentials: Vec<Credential>,
}

impl Oracle {
    pub fn key_of(&self, credential: usize) -> &StoredKey {
        &self.keys[self.credentials[credential].key]
    }

    /// The user of the credential's stored key. A role does not act as that user.
    pub fn user_of(&self, credential: usize) -> Option<&User> {
        self.key_of(credential).user.map(|user| &self.users[user])
    }

    /// The owner of the buckets that it creates.
    pub fn tenant_of(&self, credential: usize) -> Option<usize> {
        let is_role = self.credentials[credential].role.is_some();
        (self.key_of(credential).user).filter(|&user| !is_role && !self.users[user].is_shared)
    }

    /// Rules I3 and I4.
    pub fn is_valid(&self, credential: usize) -> bool {
        let (held, key) = (&self.credentials[credential], self.key_of(credential));
        let is_active = |user: &User| {
            user.is_enabled && !user.is_deleted && user.groups.iter().all(|name| self.groups[name].is_enabled)
        };
        !key.is_deleted
            && !key.is_disabled
            && key.generation == held.generation
            && self.user_of(credential).is_none_or(is_active)
            && held.role.is_none_or(|role| !self.roles[role].is_deleted)
    }

    /// Whether it is a valid stored key with all rights of a user.
    pub fn has_whole_user(&self, credential: usize) -> bool {
        let key = self.key_of(credential);
        self.is_valid(credential)
            && !self.credentials[credential].is_temporary
            && key.user.is_some()
            && key.policy.is_none()
            && key.boundary.is_none()
    }

    /// Rule I6.
    pub fn manages(&self, credential: usize) -> bool {
        let is_operator = |user: &User| {
            let names = self.grants_of(user).into_iter().flat_map(|grants| &grants.named);
            let admin: Vec<Admin> = names.map(|name| self.policies[name].1).collect();
            user.boundary.is_none() && admin.contains(&Admin::AllowsAll) && !admin.contains(&Admin::DeniesOne)
        };
        self.has_whole_user(credential) && self.user_of(credential).is_some_and(is_operator)
    }

    pub fn may_assume(&self, credential: usize, role: usize) -> bool {
        let (held, role) = (&self.credentials[credential], &self.roles[role]);
        let is_trusted = held.key == role.trusted_key || self.keys[held.key].user == Some(role.trusted_user);
        self.is_valid(credential) && !held.is_temporary && !role.is_deleted && is_trusted
    }

    fn grants_of<'a>(&'a self, user: &'a User) -> Vec<&'a Grants> {
        let of_groups = user.groups.iter().map(|name| &self.groups[name].grants);
        of_groups.chain([&user.grants]).collect()
    }

    fn joined(&self, all: &[&Grants]) -> Policy {
        let mut joined = Policy::new();
        for grants in all {
            joined.extend(grants.named.iter().flat_map(|name| &self.policies[name].0));
            joined.extend(grants.inline.iter().flatten());
        }
        joined
    }

    /// Rules I1 and I2. The bucket need not exist for `CreateBucket`.
    pub fn allows(&self, credential: usize, bucket: usize, action: Action) -> bool {
        let (held, key, user) = (
            &self.credentials[credential],
            self.key_of(credential),
            self.user_of(credential),
        );
        let acting_user = user.filter(|_| held.role.is_none());
        let says = |policy: &Policy, denies: bool| {
            policy.iter().any(|statement| {
                statement.denies == denies
                    && statement.action.is_none_or(|named| named == action)
                    && statement.bucket.is_none_or(|named| named == bucket)
                    && (statement.user).is_none_or(|named| acting_user.is_some_and(|user| user.name == named))
            })
        };
        let of_user = user.map(|user| self.joined(&self.grants_of(user)));
        let of_role = held.role.map(|role| self.joined(&[&self.roles[role].grants]));
        let of_bucket = self.buckets.get(bucket).map(|bucket| &bucket.policy);
        let user_boundary = user.and_then(|user| user.boundary.as_ref());
        let limits = [user_boundary, key.boundary.as_ref(), held.session_policy.as_ref()];
        let others = [of_user.as_ref(), of_role.as_ref(), key.policy.as_ref(), of_bucket];
        if !self.is_valid(credential)
            || limits
                .into_iter()
                .chain(others)
                .flatten()
                .any(|policy| says(policy, true))
            || !limits.into_iter().flatten().all(|policy| says(policy, false))
        {
            return false;
        }
        let by_bucket = of_bucket.is_some_and(|policy| says(policy, false));
        let by_key = key.policy.as_ref().is_none_or(|policy| says(policy, false));
        let is_at_home = (self.buckets.get(bucket)).is_none_or(|bucket| bucket.owner == self.tenant_of(credential));
        match (held.role.zip(of_role), &of_user) {
            // Named policies give the rights of a shared user, and a role's own policy those of a key without a user.
            (Some((role, all)), _) => match &self.roles[role].grants.inline {
                None => says(&all, false) && (is_at_home || by_bucket),
                Some(own) => says(own, false) || by_bucket || (says(&all, false) && is_at_home),
            },
            (None, Some(of_user)) => says(of_user, false) && by_key && (is_at_home || by_bucket),
            (None, None) => by_key || by_bucket,
        }
    }

    pub fn rights(&self, credential: usize) -> Rights {
        let mut rights = Rights::from_iter(self.manages(credential).then_some(Right::Manage));
        for bucket in 0..self.buckets.len() {
            let allowed = PROBED
                .into_iter()
                .filter(|&action| self.allows(credential, bucket, action));
            rights.extend(allowed.map(|action| Right::InBucket(bucket, action)));
        }
        rights
    }

    pub fn is_attached(&self, policy: &'static str) -> bool {
        let users = self
            .users
            .iter()
            .filter(|user| !user.is_deleted)
            .map(|user| &user.grants);
        let roles = self
            .roles
            .iter()
            .filter(|role| !role.is_deleted)
            .map(|role| &role.grants);
        let mut all = users
            .chain(roles)
            .chain(self.groups.values().map(|group| &group.grants));
        all.any(|grants| grants.named.contains(&policy))
    }
}
