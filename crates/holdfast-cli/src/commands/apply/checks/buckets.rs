//! Finds the changes of a bucket that the cluster would refuse.

use std::collections::BTreeSet;

use holdfast_client::types::versions::VersioningState;
use holdfast_s3::configuration::notification::{NOTIFICATION, NotificationRule, NotificationRules};
use holdfast_s3::configuration::replication::{REPLICATION, ReplicationRules};
use holdfast_s3::configuration::tags::BUCKET_TAGS;
use holdfast_s3::limits::LOCKED_COPIES_MIN;
use holdfast_types::code::CodeMisfit;

use super::EntryCheck;
use crate::commands::apply::difference::{EntryAction, is_public_acl, is_public_policy};
use crate::commands::apply::grammar::FieldRule;
use crate::commands::apply::steps::{changed_configurations, switches_in_the_way};
use crate::commands::apply::tables::{AuditFields, BucketFields, DEFAULT_COPIES, NO_ACLS, Section};
use crate::commands::apply::values::{named_code, refused};
use crate::commands::buckets::rule_flags::RuleFlag;

/// Warns if a new bucket gets fewer copies beside a witness than it declares, or cannot lose a machine. The server's
/// preview does so for the buckets that exist.
pub(super) fn warning_beside_witness(new: &BucketFields) -> Option<String> {
    let copies = new.copies_or_default();
    let quorums = [new.read_quorum, new.write_quorum].map(|quorum| quorum.unwrap_or(new.majority()));
    let fewer = (copies > DEFAULT_COPIES).then(|| format!("its records get only {DEFAULT_COPIES} of {copies} copies"));
    let needs_all = quorums.iter().any(|quorum| *quorum >= DEFAULT_COPIES);
    let stops = needs_all.then(|| "its quorums need all 3 machines".to_owned());
    let too_few = (copies < DEFAULT_COPIES).then(|| format!("it needs {DEFAULT_COPIES} copies to lose any machine"));
    let flaws = Vec::from_iter(fewer.into_iter().chain(too_few).chain(stops)).join(", and ");
    (!flaws.is_empty()).then(|| format!("beside a witness {flaws}; leave out copies and the quorums"))
}

impl EntryCheck<'_> {
    pub(super) fn bucket_references(&mut self, old: &BucketFields, new: &BucketFields) {
        if let Some(target) = new.log_target() {
            self.lasting_reference("logging", old.logging != new.logging, Section::Buckets, target);
        }
        for (kind, old, new) in [
            (NOTIFICATION, &old.notification, &new.notification),
            (REPLICATION, &old.replication, &new.replication),
        ] {
            let Ok(parsed) = kind.document_of(&new.to_string()).and_then(|it| kind.parse(&it)) else {
                continue;
            };
            if let Some(NotificationRules(rules)) = parsed.downcast_ref() {
                for rule in rules {
                    self.lasting_reference(kind.name, old != new, Section::Webhooks, self.receiver_of(rule));
                }
            } else if let Some(rules) = parsed.downcast_ref::<ReplicationRules>() {
                self.lasting_reference(kind.name, old != new, Section::Remotes, &rules.remote);
            }
        }
    }

    /// The webhook of a notification rule. Like the server, this falls back from `ID.nats` to the webhook `nats`.
    fn receiver_of<'r>(&self, rule: &'r NotificationRule) -> &'r str {
        let live = self.live.sections.get(&Section::Webhooks);
        let exists = |name: &str| self.exists(Section::Webhooks, name);
        let is_live = |name: &str| live.is_some_and(|all| all.contains_key(name));
        (rule.former_receiver())
            .filter(|former| !exists(&rule.webhook) && (exists(former) || is_live(former)))
            .unwrap_or(&rule.webhook)
    }

    fn log_target(&mut self, new: &BucketFields) {
        let Some((name, target)) = new.log_target().and_then(|name| self.buckets.get_key_value(name)) else {
            return;
        };
        if target.owner != new.owner {
            let why = format!("the target {name} has another owner than this bucket");
            self.refuse("logging", why, "give both the same owner, or choose another target");
        } else if target.replica {
            let why = format!("the target {name} is a replica");
            self.refuse("logging", why, "choose a bucket that takes writes");
        }
    }

    pub(super) fn audit_target(&mut self, new: &AuditFields) {
        let Some((name, target)) = new.bucket.as_deref().and_then(|name| self.buckets.get_key_value(name)) else {
            return;
        };
        // A public access block may cancel a public grant, so the server judges buckets that have such a block.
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

    /// Checks that a new bucket or object lock fits both the present erasure code and the declared one, because the
    /// layout changes last. The server previews all other changes of a code. `default` is the cluster's new code.
    fn codes(&mut self, old: &BucketFields, new: &BucketFields, default: Option<&str>) {
        let (is_new, live) = (self.entry.action == EntryAction::Create, self.live);
        if !is_new && old.object_lock == new.object_lock {
            return;
        }
        let misfit = |bucket: &BucketFields, own: Option<&str>, default: Option<&str>| {
            let (n, w) = (
                bucket.copies_or_default(),
                bucket.write_quorum.unwrap_or(bucket.majority()),
            );
            let code = named_code(own.or(default.filter(|_| n == DEFAULT_COPIES))?)?;
            let cause = CodeMisfit::of(code, (n, w), new.object_lock)?;
            Some(format!("{cause}, and the bucket would have the code {code}"))
        };
        let (old_code, new_code) = (old.erasure.as_deref(), new.erasure.as_deref());
        if live.has_witness && new_code.and_then(named_code).is_some() {
            let why = "beside a witness each server keeps a whole copy, so there is no erasure code";
            self.refuse("erasure", why, "leave it out, or write \"off\"");
        } else if let Some(why) = misfit(new, new_code, default) {
            self.refuse("erasure", why, "choose another code, or \"off\"");
        } else if let Some(why) = misfit(
            if is_new { new } else { old },
            old_code,
            live.default_erasure.as_deref(),
        ) {
            self.refuse("erasure", why, "change that code in a run of its own first");
        } else if let Some((code, serving)) = new_code.and_then(named_code).zip(live.serving_members)
            && is_new
            && serving < code.width().into()
        {
            let why = format!("{code} needs {} members, and the cluster has {serving}", code.width());
            self.refuse("erasure", why, "choose a narrower code, or add members");
        }
    }

    pub(super) fn private_bucket(&mut self, new: &BucketFields) {
        if is_public_policy(&self.entry.name, &new.policy) || is_public_acl(&new.acl) {
            self.refuse(
                "public",
                "it is false, but the policy or the ACL is public",
                "change one of them",
            );
        }
    }

    /// Refuses `expire = false` and the like while a rule that the file does not declare goes on doing the same.
    pub(super) fn undeclared_rules(&mut self, new: &BucketFields, named: &BTreeSet<&str>) {
        for (field, days, flag) in [
            ("expire", new.expire, RuleFlag::Expire),
            ("keep_versions", new.keep_versions, RuleFlag::KeepVersions),
            ("abort_uploads", new.abort_uploads, RuleFlag::AbortUploads),
        ] {
            if days.is_none()
                && named.contains(field)
                && !named.contains("lifecycle")
                && let Some(rule) = flag.rules_in(&new.lifecycle).next()
            {
                let why = format!("it is false, but {}", flag.in_words(&new.lifecycle, rule));
                let advice = "declare the rules that shall stay in lifecycle, or end all with lifecycle = false";
                self.refuse(field, why, advice);
            }
        }
    }

    pub(super) fn bucket(&mut self, old: &BucketFields, new: &BucketFields, default_erasure: Option<&str>) {
        let (entry, is_operator) = (self.entry, self.live.is_operator);
        for field in entry.changed_fields().filter(|_| !is_operator) {
            // A user may choose a new bucket's number of copies, but only an operator may change that number later.
            if field.is(FieldRule::Operator) || (field.is(FieldRule::Layout) && entry.action == EntryAction::Change) {
                let advice = "leave it out, or set HOLDFAST_ADMIN_TOKEN";
                self.refuse(field.name, "only an operator may change it", advice);
            }
        }
        self.copies(old, new);
        self.versioning(old, new);
        self.access(old, new);
        self.documents(old, new);
        if old.owner != new.owner && self.is_shared(new.owner.as_deref()) {
            let advice = "leave the owner out: shared users work in the buckets without one";
            self.refuse("owner", "a shared user cannot own buckets", advice);
        }
        self.codes(old, new, default_erasure);
        // Checks the access log's target only for operators: a user's buckets share an owner, which a new one lacks
        // yet.
        if is_operator && old.logging != new.logging {
            self.log_target(new);
        }
    }

    fn documents(&mut self, old: &BucketFields, new: &BucketFields) {
        for (kind, document) in changed_configurations(old, new) {
            if document.is_null() {
                continue;
            }
            let field = if kind.name == BUCKET_TAGS.name {
                "tags"
            } else {
                kind.name
            };
            let mut checked = kind.document_of(&document.to_string());
            // Only a new document is checked strictly: a stored one may keep old mistakes, which only the server knows.
            if (Section::Buckets.fields().iter()).any(|it| it.name == field && self.entry.old.get(it).is_null()) {
                checked = checked.and_then(|new| kind.refuse_new_mistakes(&new, None).map(|()| new));
            }
            if let Err((why, advice)) = checked.map_err(refused) {
                self.refuse(field, why, advice);
            }
        }
        let key = new.encryption["Rules"][0]["ApplyServerSideEncryptionByDefault"]["KMSMasterKeyID"].as_str();
        if let Some(name) = key.filter(|name| old.encryption != new.encryption && !name.contains([':', '/'])) {
            self.reference("encryption", Section::EncryptionKeys, name);
        }
    }

    fn copies(&mut self, old: &BucketFields, new: &BucketFields) {
        let (entry, copies, majority) = (self.entry, new.copies_or_default(), new.majority());
        let is_strict = new.is_strict();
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

    fn versioning(&mut self, old: &BucketFields, new: &BucketFields) {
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
        let has_too_few = |bucket: &BucketFields| bucket.copies.is_some_and(|n| n < LOCKED_COPIES_MIN);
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

    fn access(&mut self, old: &BucketFields, new: &BucketFields) {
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
            let has = |bucket: &BucketFields| bucket.block_public_access.iter().any(|name| name == switch);
            if has(old) && has(new) {
                let why = format!("{switch} refuses the public policy or ACL");
                self.refuse("block_public_access", why, "turn it off, or keep the bucket private");
            }
        }
    }
}
