//! Turns the rows of a user, its groups and their policies into the user's rights, without any read (rules I2 to I6).
//!
//! **Invariant**: a reference that leads nowhere locks the user out, because a lost `Deny` would add rights (rule I3).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use holdfast_core::types::bucket::AccessKey;
use holdfast_core::wire::request::ReadFault;
use holdfast_s3::policy::built_in::FULL_ACCESS;
use holdfast_s3::policy::dialect::{AdminRights, Dialect, Translation, translate_stored};
use tracing::warn;

use super::rows::{Grants, Row, StoredGroup, StoredUser, UserKind};

/// A parsed policy that has a name: one with a row, a built-in one, or an inline one.
pub(crate) struct NamedPolicy {
    pub name: Arc<str>,
    pub stamp: u64,
    /// The dialect in which the policy was written, before its translation.
    pub dialect: Dialect,
    pub translation: Translation,
}

impl NamedPolicy {
    /// Parses a stored policy. A failure is logged: it means that a newer release has stored the policy.
    pub(crate) fn parse(name: &str, stamp: u64, text: &str, dialect: Dialect) -> Result<Arc<Self>, ReadFault> {
        let translation = translate_stored(text, dialect).map_err(|error| {
            warn!(
                policy = name,
                why = error.message,
                "a stored policy cannot be read, so its users' requests fail here; upgrade this node, or replace the policy"
            );
            ReadFault::Damaged
        })?;
        Ok(Arc::new(Self {
            name: name.into(),
            stamp,
            dialect,
            translation,
        }))
    }
}

impl fmt::Debug for NamedPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (f.debug_struct("NamedPolicy").field("name", &self.name)).finish_non_exhaustive()
    }
}

/// The row of a user or a group, with its inline policies parsed.
pub(super) struct ParsedRow<T> {
    pub(super) row: T,
    inline: Vec<Arc<NamedPolicy>>,
}

impl<T> ParsedRow<T> {
    pub(super) fn new(row: T, grants_of: fn(&T) -> &Grants) -> Result<Self, ReadFault> {
        let texts = grants_of(&row).inline.iter();
        let inline = texts.map(|(name, text)| NamedPolicy::parse(name, 0, text, Dialect::Aws));
        let inline = inline.collect::<Result<_, _>>()?;
        Ok(Self { row, inline })
    }
}

/// The live groups and policies that a user's row leads to, by name.
#[derive(Default)]
pub(super) struct References {
    pub(super) groups: BTreeMap<String, Arc<ParsedRow<StoredGroup>>>,
    pub(super) policies: BTreeMap<String, Arc<NamedPolicy>>,
}

/// A policy of a user, and whether it is inline or comes through a group.
#[derive(Debug)]
pub(crate) struct HeldPolicy {
    pub(crate) policy: Arc<NamedPolicy>,
    pub(crate) group: Option<Arc<str>>,
    pub(crate) is_inline: bool,
}

impl HeldPolicy {
    /// Whether this is the built-in policy `full-access`, which allows everything and cannot be changed.
    pub(crate) fn is_full_access(&self) -> bool {
        !self.is_inline && *self.policy.name == *FULL_ACCESS
    }
}

/// The rights that an enabled user's row, groups and policies give to all its keys.
#[derive(Debug)]
pub(crate) struct UserRights {
    pub(crate) stamp: u64,
    pub(crate) kind: UserKind,
    /// The user's IAM path. Empty means `/`.
    pub(crate) path: String,
    /// The policies of the user and its groups, each once. One must allow a request, and none deny it (rule I1).
    pub(crate) policies: Vec<HeldPolicy>,
    pub(crate) boundary: Option<Arc<str>>,
    admin: AdminRights,
}

impl UserRights {
    /// Whether the user has all admin rights and no boundary (rule I6). A `Deny` in AWS's dialect may have conditions,
    /// so it is evaluated for each request instead (rule I8).
    pub(crate) fn is_operator(&self) -> bool {
        self.admin == AdminRights::All && self.boundary.is_none()
    }

    /// Whether the user's rights differ from plain `full-access`, which a tenant without a row has.
    pub(crate) fn is_restricted(&self) -> bool {
        self.boundary.is_some() || !matches!(&self.policies[..], [only] if only.is_full_access())
    }

    /// Whether the user may manage its own keys: it has a policy (rule I2), and none denies an admin action. In MinIO,
    /// the denied action may be the creation of keys.
    pub(crate) fn may_manage_own_keys(&self) -> bool {
        !self.policies.is_empty() && self.admin != AdminRights::Denied
    }

    pub(crate) fn has_only_minio_policies(&self) -> bool {
        (self.policies.iter()).all(|held| held.policy.translation.dialect == Dialect::Minio)
    }

    pub(crate) fn lists_buckets(&self) -> bool {
        self.policies.iter().any(|held| held.policy.translation.lists_buckets)
    }

    fn add(
        &mut self,
        grants: &Grants,
        inline: &[Arc<NamedPolicy>],
        group: Option<&Arc<str>>,
        found: &References,
    ) -> Result<(), Lockout> {
        let held = |policy: &Arc<NamedPolicy>, is_inline| HeldPolicy {
            policy: policy.clone(),
            group: group.cloned(),
            is_inline,
        };
        for (name, stamp) in &grants.policies {
            let policy = found.policies.get(name).filter(|policy| policy.stamp == *stamp);
            let policy = policy.ok_or_else(|| Lockout::MissingPolicy {
                name: name.clone(),
                group: group.cloned(),
            })?;
            if !self.policies.iter().any(|known| Arc::ptr_eq(&known.policy, policy)) {
                self.admin = self.admin.max(policy.translation.admin);
                self.policies.push(held(policy, false));
            }
        }
        self.policies.extend(inline.iter().map(|policy| held(policy, true)));
        Ok(())
    }
}

/// Why every request of an active access key is refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Lockout {
    DisabledUser,
    /// The key's user was deleted. Another user may have the name by now.
    DeletedUser,
    DisabledGroup(String),
    MissingGroup(String),
    MissingPolicy {
        name: String,
        group: Option<Arc<str>>,
    },
}

impl Lockout {
    /// Whether the client gets the same error as for a disabled key, which does not reveal the cause.
    pub(crate) const fn disables_key(&self) -> bool {
        matches!(self, Self::DisabledUser | Self::DeletedUser)
    }
}

impl fmt::Display for Lockout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DisabledUser => f.write_str("the key's user is disabled"),
            Self::DeletedUser => f.write_str("the key's user was deleted"),
            Self::DisabledGroup(name) => write!(f, "the key's user is in the group {name}, which is disabled"),
            Self::MissingGroup(name) => write!(f, "the key's user is in the group {name}, which was deleted"),
            Self::MissingPolicy { name, group } => {
                let through = group.as_ref().map(|group| format!(" through the group {group}"));
                let through = through.unwrap_or_default();
                write!(
                    f,
                    "the key's user has the policy {name}{through}, and that policy was deleted"
                )
            }
        }
    }
}

/// The rights of a key's user, or why the key is locked out. `None`: it has no user, or a tenant without a row.
pub(crate) type RightsOfKey = Result<Option<Arc<UserRights>>, Lockout>;

/// The result of looking up a user's name: its incarnation, its kind, and its rights or why it has none.
pub(super) struct ResolvedUser {
    stamp: u64,
    kind: UserKind,
    pub(super) rights: RightsOfKey,
}

impl ResolvedUser {
    pub(super) fn new(user: &Row<Arc<ParsedRow<StoredUser>>>, found: &References) -> Self {
        let (stamp, kind, rights) = match user {
            Row::Unwritten => (0, UserKind::Tenant, Ok(None)),
            Row::Deleted => (0, UserKind::Tenant, Err(Lockout::DeletedUser)),
            Row::Live(user) => (user.row.stamp, user.row.kind, rights_of(user, found)),
        };
        Self { stamp, kind, rights }
    }

    /// The user's rights for an access key. Refuses a key of a deleted user of the same name (rule I4), and a key
    /// without the `identity` field unless the user is a tenant.
    pub(super) fn rights_of_key(&self, key: &AccessKey) -> RightsOfKey {
        if key.user_stamp() != self.stamp || (key.identity.is_none() && self.kind != UserKind::Tenant) {
            return Err(Lockout::DeletedUser);
        }
        self.rights.clone()
    }

    pub(super) fn policy_count(&self) -> usize {
        (self.rights.iter().flatten()).map(|rights| rights.policies.len()).sum()
    }
}

fn rights_of(user: &ParsedRow<StoredUser>, found: &References) -> RightsOfKey {
    let row = &user.row;
    if !row.is_enabled {
        return Err(Lockout::DisabledUser);
    }
    let mut rights = UserRights {
        stamp: row.stamp,
        kind: row.kind,
        path: row.labels.path.clone(),
        policies: Vec::new(),
        boundary: row.boundary.as_deref().map(Arc::from),
        admin: AdminRights::None,
    };
    rights.add(&row.grants, &user.inline, None, found)?;
    for (name, stamp) in &row.groups {
        let group = found.groups.get(name).filter(|group| group.row.stamp == *stamp);
        let group = group.ok_or_else(|| Lockout::MissingGroup(name.clone()))?;
        if !group.row.is_enabled {
            return Err(Lockout::DisabledGroup(name.clone()));
        }
        rights.add(&group.row.grants, &group.inline, Some(&Arc::from(name.as_str())), found)?;
    }
    Ok(Some(Arc::new(rights)))
}
