//! Finds the changes of a bucket that the cluster would refuse.

use std::collections::BTreeMap;

use holdfast_core::layout::CodeMisfit;
use holdfast_s3::configuration::KINDS;
use holdfast_s3::configuration::notification::NotificationRules;
use holdfast_s3::configuration::replication::ReplicationRules;
use holdfast_s3::limits::LOCKED_COPIES_MIN;
use serde_json::Value;

use super::EntryCheck;
use crate::commands::apply::difference::{EntryAction, grantees, is_public_acl, is_public_policy};
use crate::commands::apply::grammar::{DEFAULT_COPIES, NO_ACLS, OPERATOR_FIELDS, majority};
use crate::commands::apply::state::{LiveState, Section, strings};
use crate::commands::apply::steps::{changed_configurations, switches_in_the_way};
use crate::commands::apply::values::{named_code, refused};

impl EntryCheck<'_> {
    pub(super) fn bucket_references(&mut self, live: &LiveState) {
        let entry = self.entry;
        if let Some(target) = entry.new["logging"]["LoggingEnabled"]["TargetBucket"].as_str() {
            self.lasting_reference("logging", Section::Buckets, target, live);
        }
        for kind in KINDS
            .iter()
            .filter(|kind| ["notification", "replication"].contains(&kind.name))
        {
            let rules = &entry.new[kind.name];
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
    pub(super) fn log_target(&mut self, buckets: &BTreeMap<&str, &Value>) {
        let entry = self.entry;
        let name = entry.new["logging"]["LoggingEnabled"]["TargetBucket"].as_str();
        let Some((name, target)) = name
            .filter(|_| entry.changes("logging"))
            .and_then(|name| buckets.get_key_value(name))
        else {
            return;
        };
        if target["owner"] != entry.new["owner"] {
            let why = format!("the target {name} has another owner than this bucket");
            self.refuse("logging", why, "give both the same owner, or choose another target");
        } else if target["replica"] == true {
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
        // The switches of a public access block may cancel a public grant. We leave that case to the server.
        let is_public = target["block_public_access"].is_null()
            && (is_public_policy(name, &target["policy"]) || is_public_acl(&target["acl"]));
        let why = match target["owner"].as_str() {
            Some(user) => format!("{name} belongs to {user}"),
            None if is_public => format!("{name} is public"),
            None if target["replica"] == true => format!("{name} is a replica"),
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
    pub(super) fn codes(&mut self, default: &Value, live: &LiveState) {
        let (entry, old, new) = (self.entry, &self.entry.old, &self.entry.new);
        let is_new = entry.action == EntryAction::Create;
        if !is_new && !entry.changes("object_lock") {
            return;
        }
        let misfit = |fields: &Value, own: &Value, default: &Value| {
            let n = fields["copies"].as_u64().unwrap_or(DEFAULT_COPIES);
            let w = fields["write_quorum"].as_u64().unwrap_or(majority(&fields["copies"]));
            let code = named_code(if own.is_null() && n == DEFAULT_COPIES {
                default
            } else {
                own
            })?;
            let cause = CodeMisfit::of(
                code,
                (n.try_into().ok()?, w.try_into().ok()?),
                new["object_lock"] == true,
            )?;
            Some(format!("{cause}, and the bucket would have the code {code}"))
        };
        if let Some(why) = misfit(new, &new["erasure"], default) {
            self.refuse("erasure", why, "choose another code, or \"off\"");
        } else if let Some(why) = misfit(if is_new { new } else { old }, &old["erasure"], &live.default_erasure) {
            self.refuse("erasure", why, "change that code in a run of its own first");
        } else if let Some((code, serving)) = named_code(&new["erasure"]).zip(live.serving_members)
            && is_new
            && serving < code.width().into()
        {
            let why = format!("{code} needs {} members, and the cluster has {serving}", code.width());
            self.refuse("erasure", why, "choose a narrower code, or add members");
        }
    }

    pub(super) fn private_bucket(&mut self) {
        let entry = self.entry;
        if is_public_policy(&entry.name, &entry.new["policy"]) || is_public_acl(&entry.new["acl"]) {
            self.refuse(
                "public",
                "it is false, but the policy or the ACL is public",
                "change one of them",
            );
        }
    }

    pub(super) fn bucket(&mut self, is_operator: bool) {
        let entry = self.entry;
        for field in OPERATOR_FIELDS.iter().chain(&["copies"]) {
            let is_free = *field == "copies" && entry.action == EntryAction::Create;
            if !is_operator && entry.changes(field) && !is_free {
                let advice = "leave it out, or set HOLDFAST_ADMIN_TOKEN";
                self.refuse(field, "only an operator may change it", advice);
            }
        }
        self.copies();
        self.versioning();
        self.access();
        for (name, document) in changed_configurations(entry) {
            let Some(kind) = KINDS.iter().find(|kind| kind.name == name && !document.is_null()) else {
                continue;
            };
            let field = if name == "tagging" { "tags" } else { name };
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
        let key = entry.new["encryption"]["Rules"][0]["ApplyServerSideEncryptionByDefault"]["KMSMasterKeyID"].as_str();
        if let Some(name) = key.filter(|name| entry.changes("encryption") && !name.contains([':', '/'])) {
            self.reference("encryption", Section::EncryptionKeys, name);
        }
    }

    fn copies(&mut self) {
        let (entry, new) = (self.entry, &self.entry.new);
        let (copies, majority) = (
            new["copies"].as_u64().unwrap_or(DEFAULT_COPIES),
            majority(&new["copies"]),
        );
        let is_strict = new["mode"] == "strict";
        for field in ["read_quorum", "write_quorum"] {
            let quorum = new[field].as_u64().unwrap_or(majority);
            if entry.action == EntryAction::Change && entry.changes("copies") && quorum != majority {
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
        if entry.action == EntryAction::Create && is_strict && (new["sloppy"] == true || new["conflict"] == "siblings")
        {
            let why = "a strict bucket has neither siblings nor a sloppy quorum";
            self.refuse("mode", why, "leave out conflict and sloppy");
        }
    }

    fn versioning(&mut self) {
        let (entry, old, new) = (self.entry, &self.entry.old, &self.entry.new);
        let is_locked = new["object_lock"] == true;
        if old["object_lock"] == true && !is_locked {
            let advice = "keep it; retention = false stops locking new versions";
            self.refuse("object_lock", "it can never be turned off", advice);
        } else if !is_locked && !new["retention"].is_null() {
            self.refuse("retention", "it needs object lock", "write object_lock = true");
        } else if is_locked && new["versioning"] != true {
            self.refuse(
                "versioning",
                "a bucket with object lock keeps it on",
                "write versioning = true",
            );
        }
        let has_too_few = |fields: &Value| fields["copies"].as_u64().is_some_and(|n| n < LOCKED_COPIES_MIN.into());
        if is_locked && (has_too_few(old) || has_too_few(new)) {
            let advice = "give the bucket more copies, and turn the lock on once they are made";
            self.refuse(
                "object_lock",
                format!("it needs at least {LOCKED_COPIES_MIN} copies"),
                advice,
            );
        }
        if new["conflict"] == "siblings" && !new["versioning"].is_null() {
            self.refuse(
                "versioning",
                "a bucket with siblings cannot have it",
                "leave out one of them",
            );
        }
        if new["replica"] == true && (entry.changes("versioning") || entry.changes("replication")) {
            let why = "a replica gets its versioning from its origin, and cannot be replicated";
            self.refuse("replica", why, "leave out versioning, locks and replication");
        }
    }

    fn access(&mut self) {
        let (entry, new) = (self.entry, &self.entry.new);
        if let Some(owner) = new["owner"].as_str().filter(|_| entry.changes("owner")) {
            self.reference("owner", Section::Users, owner);
        }
        if entry.changes("acl") && !new["acl"].is_null() {
            if new["object_ownership"].as_str().is_none_or(|name| name == NO_ACLS) {
                let advice = "add object_ownership = \"BucketOwnerPreferred\", or use a policy";
                self.refuse("acl", "the bucket has ACLs turned off", advice);
            }
            for user in grantees(&new["acl"]).filter(|grantee| !grantee.starts_with("group:")) {
                if new["owner"] == *user {
                    self.refuse(
                        "acl",
                        format!("{user} owns the bucket"),
                        "leave the owner out: it has full control",
                    );
                }
                self.reference("acl", Section::Users, &user);
            }
        }
        for switch in switches_in_the_way(entry) {
            let has = |fields: &Value| {
                strings(&fields["block_public_access"])
                    .iter()
                    .any(|name| name == switch)
            };
            if has(&entry.old) && has(new) {
                let why = format!("{switch} refuses the public policy or ACL");
                self.refuse("block_public_access", why, "turn it off, or keep the bucket private");
            }
        }
    }
}
