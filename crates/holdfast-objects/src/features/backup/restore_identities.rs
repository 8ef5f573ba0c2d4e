//! Adds the named policies, groups and users of a backup, in this order, so that each finds what it refers to.
//!
//! **Invariant**: nobody gets other rights than in the backup. A reference leads only to a row that this restore has
//! added, or to one that gives the same rights. Otherwise its holder is left out, and a repeated restore adds it once the
//! conflict is resolved. No user adopts a key or a quota of this cluster, or a bucket that no restore has made.
//!
//! **Weak**: a restore may exceed the limits on the numbers of users, groups and policies. A tenant that an operator
//! implies during the restore may be adopted by the backup's user of that name.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::registry::{SETTING_BYTES_MAX, bucket_setting_name};
use holdfast_core::types::bucket::KeyState;
use holdfast_node::cluster::ClusterClient;
use holdfast_node::random::random_u64;
use serde_json::{Value, json};

use super::additions::{Additions, WRITES_AT_ONCE};
use super::export::RegistryContents;
use super::identities::{Fingerprints, IdentityRows, References, SavedIdentities, Stamps};
use crate::access::identity::{GROUP_PREFIX, POLICY_PREFIX, Row, USER_PREFIX};
use crate::access::past_views::RESTORE_SETTING;
use crate::access::sts::roles;
use crate::error::{RequestError, RequestResult};
use crate::features::quotas::users::SETTING_PREFIX as QUOTA_PREFIX;

/// The policies, groups and users of this cluster that match those of the backup, with their incarnations here.
#[derive(Default)]
pub(super) struct Counterparts {
    pub(super) policies: Stamps,
    groups: Stamps,
    pub(super) users: Stamps,
    /// The names of the backup's users that have no match in this cluster, for example because a namesake exists. The
    /// restore skips their keys, quotas and role trusts.
    pub(super) strangers: BTreeSet<String>,
    /// Whether this cluster has exactly the backup's policies now.
    pub(super) has_same_policies: bool,
}

pub(super) struct IdentityRestore<'a> {
    pub(super) client: &'a ClusterClient,
    pub(super) saved: &'a SavedIdentities,
    pub(super) here: &'a RegistryContents,
    pub(super) root_key_id: &'a str,
    /// An identity provider that the backup lacks, and whose groups would get any restored policy of the same name.
    pub(super) naming_provider: Option<String>,
}

/// This cluster's identity rows, and the fingerprints of its identities and of the backup's.
struct Comparison {
    rows: IdentityRows,
    ours: Fingerprints,
    theirs: Fingerprints,
}

/// An incarnation that no policy or group has, so that a user or role that refers to it is locked out (rule I3).
pub(super) fn dangling_stamp() -> u64 {
    random_u64().max(1)
}

/// Resolves a backup's references to policies or groups to incarnations here, or says why their holder is not restored.
fn resolve(kind: &str, references: &References, counterparts: &Stamps) -> Result<Stamps, String> {
    let mut stamps = Stamps::new();
    for (name, is_intact) in references {
        let stamp = match counterparts.get(name) {
            _ if !is_intact => dangling_stamp(),
            Some(stamp) => *stamp,
            None => {
                return Err(format!(
                    "its {kind} {name} differs here from the backup's, or is missing"
                ));
            }
        };
        stamps.insert(name.clone(), stamp);
    }
    Ok(stamps)
}

async fn create_row(client: &ClusterClient, setting: String, text: String) -> RequestResult<()> {
    let advice = "create it by hand";
    if text.len() > SETTING_BYTES_MAX {
        return Err(RequestError::bad_request("it is too large for a row", advice));
    }
    client
        .create_setting_once(setting.clone(), text.as_str().into())
        .await?;
    if client.setting(&setting).await?.as_deref() != Some(text.as_str()) {
        let message = "another one of its name was created meanwhile";
        return Err(RequestError::bad_request(message, advice));
    }
    Ok(())
}

/// Adds the names of restored rows to `stamps`, with incarnation 0, as each is the first of its name in this cluster.
fn with_added(stamps: &mut Stamps, kind: &str, added: &BTreeSet<String>) {
    let names = added
        .iter()
        .filter_map(|entry| entry.strip_prefix(kind)?.strip_prefix(' '));
    stamps.extend(names.map(|name| (name.to_owned(), 0)));
}

impl<'a> IdentityRestore<'a> {
    pub(super) async fn run(&self, additions: &mut Additions<'a>) -> RequestResult<Counterparts> {
        let rows = IdentityRows::of(&self.here.values)?;
        let both = Comparison {
            ours: Fingerprints::of(&rows.saved()),
            theirs: Fingerprints::of(self.saved),
            rows,
        };
        let mut found = Counterparts::default();
        let held = self.held_policies(&both.rows).await?;
        self.plan_policies(&both, &held, &mut found, additions)?;
        let added = additions.write(WRITES_AT_ONCE).await?;
        with_added(&mut found.policies, "policy", &added);
        self.plan_groups(&both, &mut found, additions);
        let added = additions.write(WRITES_AT_ONCE).await?;
        with_added(&mut found.groups, "group", &added);
        self.plan_users(&both, &mut found, additions);
        let added = additions.write(WRITES_AT_ONCE).await?;
        with_added(&mut found.users, "user", &added);
        for name in self.saved.users.keys().chain(both.rows.users.keys()) {
            if !found.users.contains_key(name) {
                found.strangers.insert(name.clone());
            }
        }
        let mut policies = both.ours.policies.keys().chain(both.theirs.policies.keys());
        found.has_same_policies = policies.all(|name| found.policies.contains_key(name));
        Ok(found)
    }

    /// The policies that are attached to users, groups and roles of this cluster.
    async fn held_policies(&self, rows: &IdentityRows) -> RequestResult<BTreeSet<String>> {
        let mut held = BTreeSet::new();
        for (_, role) in roles::list(self.client, "").await? {
            held.extend(role.into_iter().flat_map(|role| role.policies.into_keys()));
        }
        for row in rows.groups.values() {
            if let Row::Live(group) = row {
                held.extend(group.grants.policies.keys().cloned());
            }
        }
        for row in rows.users.values() {
            if let Row::Live(user) = row {
                held.extend(user.grants.policies.keys().cloned());
            }
        }
        Ok(held)
    }

    fn knows(&self, prefix: &str, name: &str) -> bool {
        self.here.values.contains_key(&[prefix, name].concat())
    }

    /// Plans the creation of a policy's, group's or user's row. `Value::Null` marks the name as deleted.
    fn plan_row(&self, prefix: &str, name: &str, row: &Value, additions: &mut Additions<'a>) {
        let entry = (!row.is_null()).then(|| format!("{} {name}", prefix.trim_end_matches('/')));
        let create = create_row(self.client, [prefix, name].concat(), row.to_string());
        additions.plan(entry, self.knows(prefix, name), create);
    }

    fn plan_policies(
        &self,
        both: &Comparison,
        held: &BTreeSet<String>,
        found: &mut Counterparts,
        additions: &mut Additions<'a>,
    ) -> RequestResult<()> {
        for (name, fingerprint) in &both.theirs.policies {
            let stamp = both.rows.policy_stamp(name);
            match stamp.filter(|_| both.ours.policies.get(name) == Some(fingerprint)) {
                Some(stamp) => {
                    found.policies.insert(name.clone(), stamp);
                }
                None if stamp.is_some() && self.knows(POLICY_PREFIX, name) => {
                    additions.warn(format!("the policy {name} exists here, and keeps its own text"));
                }
                None => {}
            }
        }
        for (name, policy) in &self.saved.policies {
            let Some(policy) = policy else {
                self.plan_row(POLICY_PREFIX, name, &Value::Null, additions);
                continue;
            };
            let entry = format!("policy {name}");
            if self.knows(POLICY_PREFIX, name) || found.policies.contains_key(name) {
                additions.outcome.kept.push(entry);
            } else if held.contains(name) {
                additions.leave_out(&entry, "it would change the rights of those who have that policy here");
            } else if let Some(provider) = &self.naming_provider {
                let why =
                    format!("a group of the provider {provider} could get it; turn off its `groups_name_policies`");
                additions.leave_out(&entry, &why);
            } else {
                self.plan_row(POLICY_PREFIX, name, &json!(policy.restored()?), additions);
            }
        }
        Ok(())
    }

    fn plan_groups(&self, both: &Comparison, found: &mut Counterparts, additions: &mut Additions<'a>) {
        for (name, group) in &self.saved.groups {
            let Some(group) = group else {
                self.plan_row(GROUP_PREFIX, name, &Value::Null, additions);
                continue;
            };
            let entry = format!("group {name}");
            if self.knows(GROUP_PREFIX, name) {
                match both.rows.group_stamp(name) {
                    Some(stamp) if both.ours.groups.get(name) == both.theirs.groups.get(name) => {
                        found.groups.insert(name.clone(), stamp);
                    }
                    Some(_) => additions.warn(format!("the {entry} exists here, and keeps its own rights")),
                    None => {}
                }
                additions.outcome.kept.push(entry);
                continue;
            }
            match resolve("policy", &group.policies, &found.policies) {
                Ok(policies) => self.plan_row(GROUP_PREFIX, name, &json!(group.restored(policies)), additions),
                Err(why) => additions.leave_out(&entry, &why),
            }
        }
    }

    fn plan_users(&self, both: &Comparison, found: &mut Counterparts, additions: &mut Additions<'a>) {
        let taken = self.taken_names();
        for (name, user) in &self.saved.users {
            let taken = taken.get(name.as_str());
            let Some(user) = user else {
                if taken.is_none() {
                    self.plan_row(USER_PREFIX, name, &Value::Null, additions);
                }
                continue;
            };
            let entry = format!("user {name}");
            if self.knows(USER_PREFIX, name) {
                if let Some(Row::Live(here)) = both.rows.users.get(name) {
                    // Only the time of its creation distinguishes a user from a namesake.
                    let is_same_user = here.created_ms == user.labels.created_ms;
                    if is_same_user && both.ours.users.get(name) == both.theirs.users.get(name) {
                        found.users.insert(name.clone(), here.stamp);
                    } else {
                        additions.warn(format!("the {entry} exists here, and keeps its own keys and rights"));
                    }
                }
                additions.outcome.kept.push(entry);
                continue;
            }
            if taken.is_some_and(|only_by_restore| user.is_shared || !only_by_restore) {
                additions.leave_out(&entry, "a tenant or an access key of this cluster has or had its name");
                continue;
            }
            let policies = resolve("policy", &user.policies, &found.policies);
            match (policies, resolve("group", &user.groups, &found.groups)) {
                (Ok(policies), Ok(groups)) => {
                    self.plan_row(USER_PREFIX, name, &json!(user.restored(policies, groups)), additions);
                }
                (Err(why), _) | (_, Err(why)) => additions.leave_out(&entry, &why),
            }
        }
    }

    /// The user names that access keys, quotas and buckets already use in this cluster. `true` marks a name that only
    /// owns restored buckets, which the restored user may adopt.
    fn taken_names(&self) -> BTreeMap<&'a str, bool> {
        let here = self.here;
        let mut taken = BTreeMap::from([(self.root_key_id, false)]);
        for bucket in &here.buckets {
            if let Some(user) = bucket.access.ownership.user.as_deref() {
                let claim = bucket_setting_name(bucket.settings.id, RESTORE_SETTING);
                *taken.entry(user).or_insert(true) &= here.values.contains_key(&claim);
            }
        }
        for key in &here.keys {
            let id = (key.state != KeyState::Deleted).then_some(key.id.as_str());
            taken.extend(key.user.as_deref().into_iter().chain(id).map(|name| (name, false)));
        }
        for (name, value) in &here.values {
            let user = name.strip_prefix(QUOTA_PREFIX).filter(|_| value.is_some());
            taken.extend(user.map(|user| (user, false)));
        }
        taken
    }
}
