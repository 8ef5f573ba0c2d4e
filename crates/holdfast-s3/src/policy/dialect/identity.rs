//! Joins the translated statements of MinIO's policies for users and service accounts, and reports where Holdfast
//! behaves differently.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::actions::{has_counterpart, matches};
use super::conditions::{self, Subject, admits_empty_prefix, texts};
use super::document::{AdminRights, admin_rights, check_statement};
use super::statement::{ARN_PREFIX, SourceStatement, Statement, policy_text};
use crate::policy::IdentityAction::{self, AssumeRole, AssumeRoleWithWebIdentity, GetSessionToken};

/// The actions by which MinIO decides whether a bucket is in a client's list of buckets.
const SHOWING_ACTIONS: [&str; 4] = ["*", "ListAllMyBuckets", "ListBucket", "GetBucketLocation"];

pub(super) const ADDRESS_NOTE: &str = "condition on aws:SourceIp sees the address of a load balancer or proxy, unless \
                                       the nodes name it with --trusted-proxy";

/// The translated statements of one or more policies.
#[derive(Default)]
pub(super) struct JoinedPolicy {
    statements: Vec<Statement>,
    /// The statements that deny actions of STS, in AWS's dialect.
    pub sts_denials: Vec<Value>,
}

impl JoinedPolicy {
    /// Translates a statement in MinIO's dialect, and adds it. An error names what cannot be expressed, and nothing is
    /// added then.
    pub fn add(&mut self, json: &Value, subject: Subject<'_>) -> Result<(), String> {
        check_statement(json)?;
        let translated = SourceStatement { json, subject }.translate()?;
        translated.into_iter().for_each(|statement| self.merge(statement));
        self.sts_denials.extend(sts_denial(json, subject));
        Ok(())
    }

    /// Adds a statement, merging it into one that differs only in its resources, because the length of a policy is
    /// limited.
    fn merge(&mut self, new: Statement) {
        let is_alike = |old: &&mut Statement| {
            (old.denies, &old.actions, &old.conditions) == (new.denies, &new.actions, &new.conditions)
                && !old.excepts
                && !new.excepts
        };
        match self.statements.iter_mut().find(is_alike) {
            Some(old) => old.resources.extend(new.resources),
            None => self.statements.push(new),
        }
    }

    pub fn lists_buckets(&self) -> bool {
        self.statements.iter().any(shows_buckets)
    }

    pub fn statements(&self) -> impl Iterator<Item = Value> {
        self.statements.iter().map(Statement::to_json)
    }

    /// The JSON text as a named policy, which is evaluated together with a client's other policies.
    pub fn named_text(&self) -> String {
        if self.statements.is_empty() {
            // Writes a statement that matches no request, because a policy must have at least one statement.
            return policy_text([json!({ "Effect": "Allow", "NotAction": "s3:*", "NotResource": "*" })]);
        }
        policy_text(self.statements())
    }

    /// The JSON text as an access key's policy, which alone must refuse all that MinIO refuses.
    pub fn key_text(mut self) -> String {
        if self.statements.iter().all(|statement| statement.denies) {
            return policy_text(
                [Statement::everywhere(true, "*").to_json()]
                    .into_iter()
                    .chain(self.sts_denials),
            );
        }
        // Denies everything to an access key without a user, which has no `aws:username` and so would evade a
        // restriction by that name.
        if (self.statements.iter()).any(|statement| statement.restricts_by("aws:username")) {
            let mut nameless = Statement::everywhere(true, "*");
            nameless
                .conditions
                .insert("Null".to_owned(), json!({ "aws:username": "true" }));
            self.statements.push(nameless);
        }
        // Denies `ListAllMyBuckets` where MinIO would show no bucket, because Holdfast would otherwise list all buckets
        // that the policy names.
        if !self.lists_buckets() {
            self.statements.push(Statement::everywhere(true, "ListAllMyBuckets"));
        }
        policy_text(self.statements().chain(self.sts_denials.iter().cloned()))
    }
}

/// Translates the part of a statement that denies actions of STS. Its resource becomes `*`, because MinIO has no roles
/// that resources could name. A condition that cannot be translated stays unchanged, so that a stored policy still
/// loads and the review of AWS's dialect reports it.
pub(super) fn sts_denial(json: &Value, subject: Subject<'_>) -> Option<Value> {
    let is_in = |element: &str, action: &str| texts(&json[element]).iter().any(|entry| matches(entry, action));
    let covers_unlisted = texts(&json["Action"]).is_empty() && applies_without_bucket(json);
    let mut actions = [AssumeRole, AssumeRoleWithWebIdentity, GetSessionToken]
        .map(IdentityAction::name)
        .to_vec();
    actions.retain(|action| (covers_unlisted || is_in("Action", action)) && !is_in("NotAction", action));
    if json["Effect"] != "Deny" || actions.is_empty() {
        return None;
    }
    let conditions = match conditions::translate(&json["Condition"], &actions, subject) {
        Ok(conditions) => Value::from(conditions?),
        Err(_) => json["Condition"].clone(),
    };
    Some(json!({ "Effect": "Deny", "Action": actions, "Resource": "*", "Condition": conditions }))
}

/// Whether a statement's resources match a request without a bucket, such as one to STS. MinIO ignores the resources
/// only if `Action` names STS. With `NotAction`, it matches them against `/`.
fn applies_without_bucket(json: &Value) -> bool {
    let fits = |arn: &String| matches(arn.strip_prefix(ARN_PREFIX).unwrap_or(arn), "/");
    let listed = texts(&json["Resource"]);
    (listed.is_empty() || listed.iter().any(fits)) && !texts(&json["NotResource"]).iter().any(fits)
}

/// Whether a statement can put a bucket into a client's list of buckets in MinIO.
fn shows_buckets(statement: &Statement) -> bool {
    !statement.denies
        && statement.actions.iter().any(|action| SHOWING_ACTIONS.contains(action))
        && admits_empty_prefix(&statement.conditions)
}

/// Returns a note for each way in which the translated statements behave differently from MinIO. `label` is the
/// policy's name in those notes.
pub(super) fn differences(label: &str, statements: &[Value]) -> BTreeSet<String> {
    let subject = Subject::AnyUser;
    let sources = Vec::from_iter(statements.iter().map(|json| SourceStatement { json, subject }));
    let (mut notes, mut dropped) = (BTreeSet::new(), BTreeSet::new());
    for source in &sources {
        let json = source.json;
        if source.has_every_action() {
            notes.insert(if source.denies() {
                format!("{label} has a Deny of the action *, which as in MinIO covers all resources; s3:* does not")
            } else {
                format!(
                    "{label} has an Allow of the action *, which here covers only its resources and no admin action"
                )
            });
        }
        if source.denies() {
            match (source.has_action("ListBucket"), source.has_action("ListBucketVersions")) {
                (true, false) => notes.extend([format!(
                    "{label} has a Deny of s3:ListBucket, which here covers listings of versions, too"
                )]),
                (false, true) => notes.extend([format!(
                    "{label} has a Deny of s3:ListBucketVersions, which here holds even with s3:ListBucket"
                )]),
                _ => {}
            }
        } else if admin_rights(json) != AdminRights::All {
            dropped.extend(
                texts(&json["Action"])
                    .into_iter()
                    .filter(|entry| !has_counterpart(entry)),
            );
        }
        if !json["Condition"]["Null"]["s3:versionid"].is_null() {
            notes.insert(format!(
                "in {label}, Null on s3:versionid tells requests without a version from others; MinIO 2025-01-20 never \
                 finds that key missing"
            ));
        }
        let mut operators = json["Condition"].as_object().into_iter().flatten();
        if operators.any(|(_, keys)| !keys["aws:SourceIp"].is_null()) {
            notes.insert(format!("in {label}, a {ADDRESS_NOTE}"));
        }
    }
    if writes_without_tags(&sources) {
        notes.insert(format!(
            "{label} does not allow puts with tags or copies of tagged objects: unlike in MinIO, they need \
             s3:PutObjectTagging, and copies s3:GetObjectTagging, too. Add these to it"
        ));
    }
    if !dropped.is_empty() {
        let names = Vec::from_iter(dropped).join(", ");
        notes.insert(format!("{label} loses actions that only MinIO has: {names}"));
    }
    notes
}

/// Whether the statements allow puts or copies in MinIO that Holdfast refuses for tagged objects. MinIO lets every
/// writer tag a new object. Holdfast's action for that also changes the tags of existing objects, so adding it would
/// let rights grow.
fn writes_without_tags(statements: &[SourceStatement<'_>]) -> bool {
    let has = |denies: bool, action: &str| {
        statements
            .iter()
            .any(|it| it.denies() == denies && it.has_action(action))
    };
    let loses = |action: &str, tagging: &str| {
        has(false, action) && !has(false, tagging) || has(true, tagging) && !has(true, action)
    };
    loses("PutObject", "PutObjectTagging") || has(false, "PutObject") && loses("GetObject", "GetObjectTagging")
}
