//! Finds namesakes: users, keys, webhooks and remotes that would get a restored bucket's objects only because they have
//! a name that the bucket's settings use (rule I4).
//!
//! Owners, policies and ACLs name users and keys, and rules name webhooks and remotes. The cluster's current settings
//! are read in the form that a backup stores, so archives of all releases can be compared with them.
//!
//! **Weak**: a tenant that only its keys imply has no other identity. It counts as a namesake once it has none of the
//! backup's keys left, unless it still owns the original bucket. An encryption key that an earlier restore has created
//! counts as a namesake, too.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::Error;
use holdfast_client::types::backups::{BackupSettings, RestoredBucket};
use holdfast_s3::configuration::notification::{NOTIFICATION, NotificationRules};
use holdfast_s3::configuration::replication::{REPLICATION, ReplicationRules};
use holdfast_s3::model::acl::Acl;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use holdfast_types::amended_header::AmendedHeader;
use serde_json::Value;

use super::{BackupRestore, RestoreTarget};
use crate::error::split_damage;
use crate::format::{SavedBucket, VersionList, key_fingerprints, names_key};
use crate::nodes::ANSWER_TIMEOUT;

/// One warning for each user, key or destination in the cluster that shares only its name with one in the backup.
#[derive(Default)]
pub struct NamesakeWarnings {
    /// The users, keys, webhooks and remotes that would get restored objects or their events.
    pub receivers: Vec<String>,
    /// Warnings about encryption keys that may differ from the backup's, so that a restore could bring erased objects
    /// back.
    pub encryption_keys: Vec<String>,
}

impl BackupRestore<'_> {
    /// Finds the cluster's users, keys, webhooks and remotes that share only their names with the backup's. `previews`
    /// are the answers of dry runs of [`Self::start`], and `activate` has the kinds of bucket configurations that the
    /// restore is to turn on.
    pub async fn namesakes(
        &self,
        previews: &[(RestoreTarget<'_>, RestoredBucket)],
        activate: &[String],
    ) -> Result<NamesakeWarnings, Error> {
        let here = self
            .nodes
            .ask(ANSWER_TIMEOUT, async |node| node.backup_settings().await);
        let (here, saved) = (here.await?, &self.backup.access);
        let fingerprints = key_fingerprints(here.json());
        let (strangers, mut warnings) = (strangers(saved, &here.access), NamesakeWarnings::default());
        for (target, preview) in previews {
            let (name, definition) = (target.name, &target.saved.definition);
            if !preview.is_continued {
                warnings
                    .encryption_keys
                    .extend(encryption_key_warnings(*target, &here.access, &fingerprints));
            }
            if !preview.is_continued && !strangers.is_empty() {
                let (mut named, owner) = (named_clients(definition), recognised_owner(target.saved, saved, &here));
                named.retain(|who| Some(who.as_str()) != owner);
                named.extend(self.clients_of_objects(target.saved).await?);
                warnings.receivers.extend(named.intersection(&strangers).map(|who| {
                    format!("{name} gives rights to {who}, and the user or key of that name here is not the backup's")
                }));
            }
            for kind in activate.iter().filter(|kind| preview.inactive.contains(kind)) {
                for (table, noun, one) in destinations(definition, kind) {
                    let url = &here.access[table][&one]["url"];
                    if !url.is_null() && *url != saved[table][&one]["url"] {
                        warnings.receivers.push(format!(
                            "{name} sends to the {noun} {one}, which has another address here than in the backup"
                        ));
                    }
                }
            }
        }
        Ok(warnings)
    }

    /// The owners and grantees in the ACLs of a bucket's versions. Damaged lists are skipped, because the restore
    /// reports them.
    async fn clients_of_objects(&self, bucket: &SavedBucket) -> Result<BTreeSet<String>, Error> {
        let (ownership, mut named) = (bucket.definition["object_ownership"].as_str(), BTreeSet::new());
        if matches!(ownership, None | Some("bucket_owner_enforced")) {
            return Ok(named);
        }
        for address in &bucket.lists {
            let list = split_damage(self.archive.read::<VersionList>(&address.file).await)?;
            let versions = list.iter().flat_map(|list| &list.versions);
            for (header, acl) in versions.flat_map(|saved| &saved.version.headers) {
                if header == AmendedHeader::Acl.name() {
                    named.extend(Acl::stored_owner(acl).map(str::to_owned));
                    named.extend(Acl::stored(Some(acl)).named_ids().into_iter().map(str::to_owned));
                }
            }
        }
        Ok(named)
    }
}

/// The names of the cluster's users and keys that cannot be shown to be those of the backup. A user is recognised by
/// the time of its creation or by one of its keys, and a key by the time of its creation or by its secret.
fn strangers(saved: &Value, here: &Value) -> BTreeSet<String> {
    let (mut all, mut known) = (BTreeSet::new(), BTreeSet::new());
    for (name, user) in live_entries(&here["identities"]["users"]) {
        all.insert(name);
        if user["labels"]["created_ms"] == saved["identities"]["users"][name]["labels"]["created_ms"] {
            known.insert(name);
        }
    }
    for (id, key) in live_entries(&here["keys"]) {
        let (old, user) = (&saved["keys"][id], key["user"].as_str());
        all.extend(user.into_iter().chain([id]));
        if ["created_ms", "secret"].iter().any(|field| key[field] == old[field]) {
            known.extend(user.filter(|_| key["user"] == old["user"]).into_iter().chain([id]));
        }
    }
    all.difference(&known).map(|name| (*name).to_owned()).collect()
}

/// The entries of a table of settings, without the deleted ones, which are null.
fn live_entries(table: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let entries = table.as_object().into_iter().flatten();
    entries.filter_map(|(name, entry)| (!entry.is_null()).then_some((name.as_str(), entry)))
}

/// The owner of a bucket, and the users and keys that its policy and its ACL name.
fn named_clients(definition: &Value) -> BTreeSet<String> {
    let holder = PolicyHolder::Bucket(definition["name"].as_str().unwrap_or_default());
    let policy = (definition["policy"].as_str()).and_then(|text| AccessPolicy::stored(text, holder).ok());
    let acl = Acl::stored(definition["acl"].as_str());
    let others = acl.named_ids().into_iter().chain(definition["user"].as_str());
    let of_policy = policy.iter().flat_map(AccessPolicy::named_users);
    of_policy.chain(others.map(str::to_owned)).collect()
}

/// The saved bucket's owner, if that tenant has no user entry and still owns the original bucket in the cluster. Such a
/// tenant may have replaced all its access keys, so only the bucket identifies it.
fn recognised_owner<'a>(saved: &'a SavedBucket, access: &Value, here: &BackupSettings) -> Option<&'a str> {
    let owner = saved.definition["user"].as_str()?;
    let has_row = |access: &Value| !access["identities"]["users"][owner].is_null();
    let owns_original = here.buckets.iter().any(|bucket| {
        (&*bucket.name, bucket.definition["created_ms"].as_u64()) == saved.identity()
            && bucket.definition["user"] == owner
    });
    (owns_original && !has_row(access) && !has_row(&here.access)).then_some(owner)
}

/// Warns of each encryption key of the bucket's versions that exists in the cluster, but cannot be shown to be the
/// backup's. The cluster itself warns of a key that is deleted and has no successor.
fn encryption_key_warnings(
    target: RestoreTarget<'_>,
    here: &Value,
    fingerprints: &BTreeMap<String, String>,
) -> Vec<String> {
    let (RestoreTarget { saved, name: bucket }, mut warnings) = (target, Vec::new());
    for (name, _) in live_entries(&here["encryption_keys"]) {
        if !saved.encryption_keys.iter().any(|id| names_key(id, name)) {
            continue;
        }
        let finding = match (saved.key_fingerprint(name), fingerprints.get(name)) {
            (Some(old), Some(present)) if old == present => continue,
            (Some(_), Some(_)) => "is not the backup's",
            _ => "cannot be verified, because the backup or the node is of a release before 0.5.0",
        };
        warnings.push(format!(
            "{bucket} uses the encryption key {name}, and the key of that name here {finding}; if the backup's key was \
             deleted to erase objects, delete them again after the restore"
        ));
    }
    warnings
}

/// The webhooks or the remote to which a bucket's configuration sends data, each as a triple: its section in the
/// backup's settings, a noun for messages, and its name.
fn destinations(definition: &Value, kind: &str) -> BTreeSet<(&'static str, &'static str, String)> {
    let known = [NOTIFICATION, REPLICATION].into_iter().find(|known| known.name == kind);
    let document = known.zip(definition["configurations"][kind].as_str());
    let Some(parsed) = document.and_then(|(kind, document)| kind.parse(document).ok()) else {
        return BTreeSet::new();
    };
    let events = parsed.downcast_ref::<NotificationRules>().into_iter();
    let names =
        (events.flat_map(|rules| &rules.0)).flat_map(|rule| [Some(rule.webhook.as_str()), rule.former_receiver()]);
    let webhooks = names.flatten().map(|name| ("webhooks", "webhook", name.to_owned()));
    let remote = (parsed.downcast_ref::<ReplicationRules>()).map(|rules| ("remotes", "remote", rules.remote.clone()));
    webhooks.chain(remote).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_client_is_recognised_by_its_creation_or_its_secret() {
        let key = |user: &str, created_ms: u64, secret: &str| json!({ "user": user, "created_ms": created_ms, "secret": secret });
        let ada = |created_ms: u64| json!({ "users": { "ada": { "labels": { "created_ms": created_ms } } } });
        let saved = json!({ "keys": { "k": key("bob", 1, "s"), "gone": null }, "identities": ada(5) });
        for (here, expected) in [
            (saved.clone(), ""),
            (json!({ "identities": ada(6) }), "ada"),
            (json!({ "identities": { "users": { "ada": null } } }), ""),
            (json!({ "keys": { "k": key("bob", 1, "replaced") } }), ""),
            (json!({ "keys": { "k": key("bob", 2, "s") } }), ""),
            (json!({ "keys": { "k": key("bob", 2, "other") } }), "bob k"),
            (json!({ "keys": { "k": key("ada", 1, "s") } }), "ada"),
            (json!({ "keys": { "gone": key("bob", 1, "s") } }), "bob gone"),
        ] {
            assert_eq!(Vec::from_iter(strangers(&saved, &here)).join(" "), expected, "{here}");
        }
    }
}
