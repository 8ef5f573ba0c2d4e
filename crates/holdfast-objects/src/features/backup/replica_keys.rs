//! Plans the copies of an origin's access keys in the cluster of its replica.
//!
//! **Invariants.** A copy has a boundary that confines it to the replicas for which it was copied. That boundary names the
//! origin's cluster, and a key without such a boundary is never changed. No copy is ever enabled again by this module.
//! Users are not copied, so a key is copied only if its user has the same rights in both clusters.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::types::bucket::{AccessKey, KeyState, is_valid_key_id};
use holdfast_node::random::random_u64;
use holdfast_s3::policy::past_view::PastView;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use serde_json::{Value, json};

use super::export::RegistryContents;
use super::format::invalid_document;
use super::identities::{Fingerprints, IdentityRows};
use super::restore_access::{ambiguous_name, names_in_use};
use super::saved_keys::SavedKey;
use super::translation::Translation;
use crate::access::key_makers;
use crate::backend::Backend;
use crate::error::{RequestError, RequestResult};

pub(super) struct AccessKeyCopy {
    pub(super) old: Option<AccessKey>,
    pub(super) new: AccessKey,
    makers: Option<String>,
}

impl AccessKeyCopy {
    fn with_state(old: &AccessKey, state: KeyState) -> Self {
        Self {
            old: Some(old.clone()),
            new: AccessKey { state, ..old.clone() },
            makers: None,
        }
    }

    pub(super) fn conflict(&self) -> Option<String> {
        let old = self.old.as_ref().filter(|old| old.policy != self.new.policy)?;
        let is_copied = old
            .boundary
            .as_deref()?
            .contains(policy_hash(old.policy.as_deref()).as_str());
        (!is_copied).then(|| format!("the key {} loses the policy that it was given at the replica", old.id))
    }

    pub(super) async fn store(&self, backend: &Backend) -> RequestResult<()> {
        let id = &self.new.id;
        if let Some(makers) = &self.makers {
            key_makers::store(&backend.client, id, makers).await?;
        }
        let replace = |stored: Option<AccessKey>| (stored == self.old).then(|| self.new.clone());
        let stored = backend.client.change_access_key(id, replace).await?;
        if stored.as_ref() == Some(&self.new) {
            Ok(())
        } else {
            Err(refusal(id, "has been changed meanwhile"))
        }
    }
}

fn refusal(id: &str, why: &str) -> RequestError {
    RequestError::conflict("not_copied", format!("the key {id} {why}"), "leave this key out")
}

/// The policy hash that a copied key's boundary stores, so that the next copy detects an edit at the replica.
fn policy_hash(policy: Option<&str>) -> String {
    blake3::hash(policy.unwrap_or_default().as_bytes()).to_string()
}

fn statement_id(translation: &Translation<'_>) -> String {
    format!("CopiedFrom{}", translation.from.canonical_id)
}

/// The resources to which a copied access key is confined. `None` if the key is no copy from the origin's cluster.
pub(super) fn scope_of_copy(key: &AccessKey, translation: &Translation<'_>) -> Option<BTreeSet<String>> {
    let boundary: Value = serde_json::from_str(key.boundary.as_deref()?).ok()?;
    let (last, id) = (boundary["Statement"].as_array()?.last()?, statement_id(translation));
    let resources = last.get("Resource").or_else(|| last.get("NotResource"));
    serde_json::from_value(
        resources
            .filter(|_| last["Sid"].as_str().is_some_and(|sid| sid.starts_with(id.as_str())))?
            .clone(),
    )
    .ok()
}

/// Builds a permissions boundary that confines an access key to `scope`. Adds a `Deny` to an existing boundary; a new
/// one uses an `Allow`, which keeps buckets listable.
fn confined(boundary: Option<&str>, id: &str, scope: &BTreeSet<String>) -> Option<String> {
    let Some(boundary) = boundary else {
        let allow = json!({"Sid": id, "Effect": "Allow", "Action": "s3:*", "Resource": scope});
        return Some(json!({"Version": "2012-10-17", "Statement": [allow]}).to_string());
    };
    let mut boundary: Value = serde_json::from_str(boundary).ok()?;
    let statements = boundary.get_mut("Statement")?;
    if !statements.is_array() {
        *statements = Value::Array(vec![statements.take()]);
    }
    statements
        .as_array_mut()?
        .push(json!({"Sid": id, "Effect": "Deny", "Action": "s3:*", "NotResource": scope}));
    Some(boundary.to_string())
}

fn copy_of(
    id: &str,
    saved: &mut SavedKey,
    user_stamp: Option<u64>,
    scope: &BTreeSet<String>,
    translation: &Translation<'_>,
) -> RequestResult<AccessKey> {
    if saved.boundary.as_deref().and_then(PastView::stored).is_some() {
        return Err(refusal(
            id,
            "sees the past, and a replica may keep other versions than its origin",
        ));
    }
    for policy in saved.policy.iter_mut().chain(&mut saved.boundary) {
        translation.apply_to_policy(policy);
    }
    let sid = [statement_id(translation), policy_hash(saved.policy.as_deref())].concat();
    let boundary = confined(saved.boundary.as_deref(), &sid, scope);
    if boundary.is_none() || !is_valid_key_id(id) || saved.is_wrong() {
        return Err(invalid_document(format!("the key {id:?} is malformed")));
    }
    saved.boundary = boundary;
    // Only the origin may change a copied access key. Drop its unadapted MinIO policy text, as registry rows are small.
    (saved.is_self_managed, saved.minio_policy) = (false, None);
    let parse = |text: &str| {
        AccessPolicy::stored(text, PolicyHolder::AccessKey)
            .map_err(|error| refusal(id, &format!("cannot get its rights here: {}", error.message)))
    };
    saved.boundary.as_deref().map(parse).transpose()?;
    if saved
        .policy
        .as_deref()
        .map(parse)
        .transpose()?
        .is_some_and(|policy| policy.could_allow_replication())
    {
        return Err(refusal(id, "may replicate, so it could write to the replica"));
    }
    Ok(saved.restored(id, user_stamp))
}

fn other_user(id: &str, user: &str) -> RequestError {
    RequestError::conflict(
        "not_copied",
        format!("the key {id} belongs to {user}, whose kind, state, groups or policies differ at the replica"),
        "give the user the same ones in both clusters, as `holdfast apply` does, or leave this key out",
    )
}

/// Keeps a copied access key's incarnation. If the origin has reused the id, a new one ends old sessions (rule I4).
fn keep_life(old: &AccessKey, new: &mut AccessKey) {
    if old.created_ms != new.created_ms {
        new.identity.get_or_insert_default().stamp = random_u64().max(1);
    } else if old.stamp() != 0 {
        new.identity.get_or_insert_default().stamp = old.stamp();
    }
}

/// Plans the access keys that must change at the replica. In `offered`, `None` is a key that the origin has deleted.
pub(super) fn plan_keys(
    bucket: &str,
    offered: BTreeMap<String, Option<SavedKey>>,
    here: &RegistryContents,
    translation: &Translation<'_>,
    warnings: &mut Vec<String>,
) -> RequestResult<Vec<AccessKeyCopy>> {
    let (arn, mut copies) = (format!("arn:aws:s3:::{bucket}"), Vec::new());
    let rows = IdentityRows::of(&here.values)?;
    let is_live = |key: &AccessKey| key.state != KeyState::Deleted && !rows.is_orphan(key);
    for key in here.keys.iter().filter(|key| is_live(key)) {
        match (scope_of_copy(key, translation), offered.get(&key.id)) {
            (Some(_), Some(None)) => copies.push(AccessKeyCopy::with_state(key, KeyState::Deleted)),
            // A copied access key must be copied again, or it would keep rights that the origin has revoked.
            (Some(scope), None) if scope.contains(&arn) && key.state == KeyState::Enabled => {
                let message = format!("the key {} was copied earlier, and would not be updated", key.id);
                return Err(RequestError::conflict(
                    "not_copied",
                    message,
                    "name it with --key, or disable it at the replica",
                ));
            }
            _ => {}
        }
    }
    let (users, ids) = names_in_use(here, translation.to);
    let rights = Fingerprints::of(&rows.saved());
    let by_id: BTreeMap<&str, &AccessKey> = here.keys.iter().map(|key| (key.id.as_str(), key)).collect();
    for (id, mut saved) in offered.into_iter().filter_map(|(id, saved)| Some((id, saved?))) {
        if translation.renaming.is_some() {
            return Err(refusal(
                &id,
                "cannot be copied, because the replica has another name than its origin",
            ));
        }
        let old = by_id.get(id.as_str()).copied();
        let user = saved.user.clone().unwrap_or_default();
        let user_stamp = rows.user_stamp(&user).filter(|_| rows.users.contains_key(&user));
        let is_ambiguous = ambiguous_name(&id, &saved, user_stamp.is_some(), &users, &ids).is_some();
        let scope = match old {
            _ if rows.user_stamp(&user).is_none() => None,
            Some(old) => scope_of_copy(old, translation).filter(|_| is_live(old)),
            None if ids.contains(id.as_str()) || is_ambiguous => None,
            None => Some(BTreeSet::new()),
        };
        let mut scope =
            scope.ok_or_else(|| refusal(&id, "collides with a key or user that the replica's cluster has or had"))?;
        if saved.user_rights.as_ref() != rights.users.get(&user) {
            // Disables an earlier copy of the key, because a refusal would leave it rights that the origin has revoked.
            let old = old.ok_or_else(|| other_user(&id, &user))?;
            warnings.push(format!(
                "the key {id} is disabled at the replica, because {user} has other rights there"
            ));
            let is_enabled = old.state == KeyState::Enabled;
            copies.extend(is_enabled.then(|| AccessKeyCopy::with_state(old, KeyState::Disabled)));
            continue;
        }
        scope.extend([arn.clone(), format!("{arn}/*")]);
        let mut new = copy_of(&id, &mut saved, user_stamp, &scope, translation)?;
        if let Some(old) = old {
            keep_life(old, &mut new);
        }
        if new.state == KeyState::Enabled && old.is_some_and(|old| old.state == KeyState::Disabled) {
            new.state = KeyState::Disabled;
            warnings.push(format!(
                "the key {id} stays disabled at the replica until you enable it there"
            ));
        }
        if old != Some(&new) {
            copies.push(AccessKeyCopy {
                old: old.cloned(),
                new,
                makers: saved.makers,
            });
        }
    }
    Ok(copies)
}
