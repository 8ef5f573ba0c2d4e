//! Finds the changes of a bucket that the cluster would refuse.

use std::collections::BTreeMap;

use holdfast_client::types::versions::VersioningState;
use holdfast_s3::configuration::BucketProperty;
use holdfast_s3::configuration::notification::{NOTIFICATION, NotificationRules};
use holdfast_s3::configuration::replication::{REPLICATION, ReplicationRules};
use holdfast_s3::limits::LOCKED_COPIES_MIN;
use holdfast_types::code::CodeMisfit;
use serde_json::Value;

use super::EntryCheck;
use crate::commands::apply::description::BucketDescription;
use crate::commands::apply::difference::{EntryAction, is_public_acl, is_public_policy};
use crate::commands::apply::grammar::{DEFAULT_COPIES, NO_ACLS, OPERATOR_FIELDS};
use crate::commands::apply::state::{LiveState, Section};
use crate::commands::apply::steps::{changed_configurations, switches_in_the_way};
use crate::commands::apply::values::{named_code, refused};

impl EntryCheck<'_> {
    pub(super) fn bucket_references(&mut self, new: &BucketDescription, live: &LiveState) {
        if let Some(target) = new.log_target() {
            self.lasting_reference("logging", Section::Buckets, target, live);
        }
        for (kind, rules) in [(NOTIFICATION, &new.notification), (REPLICATION, &new.replication)] {
            let parsed = kind
                .document_of(&rules.to_string())
                .and_then(|document| kind.parse(&document));
            let Ok(parsed) = parsed else { continue };
            for rule in parsed
                .downcast_ref::<NotificationRules>()
                .iter()
                .flat_map(|rules| &rules.0)
            {
                self.lasting_reference(kind.name, Section::Webhooks, &rule.webhook, live);
            }
            if let Some(rules) = parsed.downcast_ref::<ReplicationRules>() {
                self.lasting_reference(kind.name, Section::Remotes, &rules.remote, live);
            }
        }
    }

    /// `buckets` has the fields that each bucket will have.
    pub(super) fn log_target(
        &mut self,
        old: &BucketDescription,
        new: &BucketDescription,
        buckets: &BTreeMap<&str, &Value>,
    ) {
        let name = new.log_target().filter(|_| old.logging != new.logging);
        let Some((name, target)) = name.and_then(|name| buckets.get_key_value(name)) else {
            return;
        };
        let target = BucketDescription::of(target);
        if target.owner != new.owner {
            let why = format!("the target {name} has another owner than this bucket");
            self.refuse("logging", why, "give both the same owner, or choose another target");
        } else if target.replica {
            self.refuse(
                "logging",
                format!("the target {name} is a replica"),
                "choose a bucket that takes writes",
            );
        }
    }

    pub(super) fn audit_target(&mut self, buckets: &BTreeMap<&str, &Value>) {
        let name = self.entry.new["bucket"].as_str().filter(|_| self.entry.has_work());
        let Some((name, target)) = name.and_then(|name| buckets.get_key_value(name)) else {
            return;
        };
        let target = BucketDescription::of(target);
        // The switches of a public access block may cancel a public grant. We leave that case to the server.
        let is_public = target.block_public_access.is_empty()
            && (is_public_policy(name, &target.policy) || is_public_acl(&target.acl));
        let why = match &target.owner {
            Some(user) => format!("{name} belongs to {user}"),
            None if is_public => format!("{name} is public"),
            None if target.replica => format!("{name} is a replica"),
            None => return,
        };
        self.refuse(
            "bucket",
            why,
            "choose a private bucket that takes writes and belongs to no user",
        );
    }

    /// The layout changes last, so a new bucket or lock must fit the present code as well as the declared one. The
    /// server previews all other changes of a code. `default` is the cluster's code afterwards.
    pub(super) fn codes(
        &mut self,
        old: &BucketDescription,
        new: &BucketDescription,
        default: Option<&str>,
        live: &LiveState,
    ) {
        let is_new = self.entry.action == EntryAction::Create;
        if !is_new && old.object_lock == new.object_lock {
            return;
        }
        let misfit = |bucket: &BucketDescription, own: Option<&str>, default: Option<&str>| {
            let (n, w) = (
                bucket.copies_or_default(),
                bucket.write_quorum.unwrap_or(bucket.majority()),
            );
            let code = named_code(own.or(default.filter(|_| n == DEFAULT_COPIES))?)?;
            let cause = CodeMisfit::of(code, (n, w), new.object_lock)?;
            Some(format!("{cause}, and the bucket would have the code {code}"))
        };
        let (old_code, new_code) = (old.erasure.as_deref(), new.erasure.as_deref());
        if let Some(why) = misfit(new, new_code, default) {
            self.refuse("erasure", why, "choose another code, or \"off\"");
        } else if let Some(why) = misfit(if is_new { new } else { old }, old_code, live.default_erasure.as_str()) {
            self.refuse("erasure", why, "change that code in a run of its own first");
        } else if let Some((code, serving)) = new_code.and_then(named_code).zip(live.serving_members)
            && is_new
            && serving < code.width().into()
        {
            let why = format!("{code} needs {} members, and the cluster has {serving}", code.width());
            self.refuse("erasure", why, "choose a narrower code, or add members");
        }
    }

    pub(super) fn private_bucket(&mut self, new: &BucketDescription) {
        if is_public_policy(&self.entry.name, &new.policy) || is_public_acl(&new.acl) {
            self.refuse(
                "public",
                "it is false, but the policy or the ACL is public",
                "change one of them",
            );
        }
    }

    pub(super) fn bucket(&mut self, old: &BucketDescription, new: &BucketDescription, is_operator: bool) {
        let entry = self.entry;
        for field in OPERATOR_FIELDS.iter().chain(&["copies"]) {
            let is_free = *field == "copies" && entry.action == EntryAction::Create;
            if !is_operator && entry.changes(field) && !is_free {
                let advice = "leave it out, or set HOLDFAST_ADMIN_TOKEN";
                self.refuse(field, "only an operator may change it", advice);
            }
        }
        self.copies(old, new);
        self.versioning(old, new);
        self.access(old, new);
        for (kind, document) in changed_configurations(old, new) {
            if document.is_null() {
                continue;
            }
            let field = if kind.property == BucketProperty::Tags {
                "tags"
            } else {
                kind.name
            };
            let stored = kind.document_of(&document.to_string());
            // Only the server can tell which mistakes an existing bucket had before, and may keep.
            let is_first = entry.old[field].is_null();
            let checked = stored.and_then(|new| {
                if is_first {
                    kind.refuse_new_mistakes(&new, None)
                } else {
                    Ok(())
                }
            });
            if let Err((why, advice)) = checked.map_err(refused) {
                self.refuse(field, why, advice);
            }
        }
        let key = new.encryption["Rules"][0]["ApplyServerSideEncryptionByDefault"]["KMSMasterKeyID"].as_str();
        if let Some(name) = key.filter(|name| old.encryption != new.encryption && !name.contains([':', '/'])) {
            self.reference("encryption", Section::EncryptionKeys, name);
        }
    }

    fn copies(&mut self, old: &BucketDescription, new: &BucketDescription) {
        let (entry, copies, majority) = (self.entry, new.copies_or_default(), new.majority());
        let is_strict = new.mode.as_deref() == Some("strict");
        for (field, quorum) in [("read_quorum", new.read_quorum), ("write_quorum", new.write_quorum)] {
            let quorum = quorum.unwrap_or(majority);
            if entry.action == EntryAction::Change && old.copies != new.copies && quorum != majority {
                let why = format!("a change of copies sets it to the majority, {majority}");
                self.refuse(field, why, "leave it out");
            } else if entry.action == EntryAction::Create && (quorum > copies || (is_strict && quorum < majority)) {
                let least = if is_strict { majority } else { 1 };
                self.refuse(
                    field,
                    format!("it must be from {least} to {copies}"),
                    "change it, or copies",
                );
            }
        }
        if entry.action == EntryAction::Create && is_strict && (new.sloppy || new.has_siblings()) {
            let why = "a strict bucket has neither siblings nor a sloppy quorum";
            self.refuse("mode", why, "leave out conflict and sloppy");
        }
    }

    fn versioning(&mut self, old: &BucketDescription, new: &BucketDescription) {
        let is_locked = new.object_lock;
        if old.object_lock && !is_locked {
            let advice = "keep it; retention = false stops locking new versions";
            self.refuse("object_lock", "it can never be turned off", advice);
        } else if !is_locked && new.retention.is_some() {
            self.refuse("retention", "it needs object lock", "write object_lock = true");
        } else if is_locked && new.versioning != VersioningState::Enabled {
            self.refuse(
                "versioning",
                "a bucket with object lock keeps it on",
                "write versioning = true",
            );
        }
        let has_too_few = |bucket: &BucketDescription| bucket.copies.is_some_and(|n| n < LOCKED_COPIES_MIN);
        if is_locked && (has_too_few(old) || has_too_few(new)) {
            let advice = "give the bucket more copies, and turn the lock on once they are made";
            self.refuse(
                "object_lock",
                format!("it needs at least {LOCKED_COPIES_MIN} copies"),
                advice,
            );
        }
        if new.has_siblings() && new.versioning != VersioningState::Off {
            self.refuse(
                "versioning",
                "a bucket with siblings cannot have it",
                "leave out one of them",
            );
        }
        if new.replica && (old.versioning != new.versioning || old.replication != new.replication) {
            let why = "a replica gets its versioning from its origin, and cannot be replicated";
            self.refuse("replica", why, "leave out versioning, locks and replication");
        }
    }

    fn access(&mut self, old: &BucketDescription, new: &BucketDescription) {
        if let Some(owner) = new.owner.as_ref().filter(|_| old.owner != new.owner) {
            self.reference("owner", Section::Users, owner);
        }
        if old.acl != new.acl && !new.acl.is_empty() {
            if new.object_ownership.as_deref().is_none_or(|name| name == NO_ACLS) {
                let advice = "add object_ownership = \"BucketOwnerPreferred\", or use a policy";
                self.refuse("acl", "the bucket has ACLs turned off", advice);
            }
            for user in new
                .acl
                .values()
                .flatten()
                .filter(|grantee| !grantee.starts_with("group:"))
            {
                if new.owner.as_ref() == Some(user) {
                    self.refuse(
                        "acl",
                        format!("{user} owns the bucket"),
                        "leave the owner out: it has full control",
                    );
                }
                self.reference("acl", Section::Users, user);
            }
        }
        for switch in switches_in_the_way(&self.entry.name, old, new) {
            let has = |bucket: &BucketDescription| bucket.block_public_access.iter().any(|name| name == switch);
            if has(old) && has(new) {
                let why = format!("{switch} refuses the public policy or ACL");
                self.refuse("block_public_access", why, "turn it off, or keep the bucket private");
            }
        }
    }
}
