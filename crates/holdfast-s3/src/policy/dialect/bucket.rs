//! Translates the policy of a bucket that is imported.
//!
//! **Invariant**: rights never grow (rule M10). An `Allow` that cannot be expressed is dropped. If a `Deny` cannot be
//! expressed, every `Allow` is dropped, too. A note reports each case.
//!
//! What `mc anonymous set` writes is kept as it is, because `mc` can neither show nor remove such a statement once it has
//! a further condition. Access keys then gain only what their holders can get by not signing.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::conditions::{Subject, entries, texts};
use super::identity::ADDRESS_NOTE;
use super::statement::{ARN_PREFIX, SourceStatement, Statement, policy_text};

/// The actions of `mc anonymous set download`, which Holdfast serves to unsigned requests.
const UNSIGNED_READS: [&str; 3] = ["s3:GetBucketLocation", "s3:GetObject", "s3:ListBucket"];
/// The further actions of `mc anonymous set upload`, which Holdfast serves to them only with unsigned writes.
const UNSIGNED_WRITES: [&str; 5] = [
    "s3:AbortMultipartUpload",
    "s3:DeleteObject",
    "s3:ListBucketMultipartUploads",
    "s3:ListMultipartUploadParts",
    "s3:PutObject",
];

/// The policy that an imported bucket gets.
#[derive(Debug, Default)]
pub struct NarrowedBucketPolicy {
    /// The translated policy, or `None` if no statement is left.
    pub policy: Option<String>,
    /// One sentence for each thing that was dropped or narrowed. The sentences quote the policy, so escape them for a
    /// terminal.
    pub notes: Vec<String>,
    /// Whether a `Deny` could not be expressed. `policy` then lacks that statement and every `Allow`.
    pub inexpressible_deny: bool,
}

/// Translates an imported bucket's policy, and narrows it where needed. MinIO applies a bucket's policy only to
/// unsigned requests, whereas `"*"` includes every access key in Holdfast. So an `Allow` is limited to unsigned
/// requests, unless Holdfast serves those all that it allows. A `Deny` still binds everybody, as it does in AWS.
pub fn narrow_bucket_policy(json: &str, is_minio: bool, takes_unsigned_writes: bool) -> NarrowedBucketPolicy {
    let mut narrowed = NarrowedBucketPolicy::default();
    let (mut kept, mut unchanged, mut notes) = (Vec::new(), Vec::new(), BTreeSet::new());
    let policy: Value = serde_json::from_str(json.trim_start_matches('\u{FEFF}')).unwrap_or_default();
    if !policy.is_object() {
        narrowed.inexpressible_deny = true;
        notes.insert("the policy is not a JSON object".to_owned());
    }
    for json in entries(&policy["Statement"]) {
        let subject = Subject::Bucket;
        let source = SourceStatement { json, subject };
        let principal = &json["Principal"];
        let translated = if !json["NotPrincipal"].is_null() {
            Err("NotPrincipal".to_owned())
        } else if principal == "*" || texts(&principal["AWS"]).iter().any(|name| name == "*") {
            source.translate()
        } else if is_minio {
            notes.insert("statements for named principals are dropped; MinIO ignores them".to_owned());
            continue;
        } else {
            Err("a named principal".to_owned())
        };
        match translated {
            Ok(statements) if can_stay(json, &statements, takes_unsigned_writes) => unchanged.push(json.clone()),
            Ok(statements) => kept.extend(statements),
            Err(what) if source.denies() => {
                narrowed.inexpressible_deny = true;
                notes.insert(format!("a Deny with {what} cannot be expressed, so no Allow is kept"));
            }
            Err(what) => {
                notes.insert(format!("an Allow with {what} is dropped"));
            }
        }
    }
    kept.retain(|statement| statement.denies || !narrowed.inexpressible_deny);
    unchanged.retain(|_| !narrowed.inexpressible_deny);
    notes.extend(kept.iter().map(|statement| effect_note(statement).to_owned()));
    if kept.iter().any(Statement::tests_address) {
        notes.insert(format!("a {ADDRESS_NOTE}"));
    }
    let statements = Vec::from_iter(unchanged.into_iter().chain(kept.iter().map(for_bucket)));
    narrowed.policy = (!statements.is_empty()).then(|| policy_text(statements));
    narrowed.notes = notes.into_iter().collect();
    narrowed
}

/// Whether a statement is an `Allow` like those of `mc anonymous set`, and means here what its translation means.
fn can_stay(json: &Value, translated: &[Statement], takes_unsigned_writes: bool) -> bool {
    let has_only = |object: &Value, names: &[&str]| {
        (object.as_object().into_iter().flatten()).all(|(name, _)| names.contains(&name.as_str()))
    };
    let is_kept_action = |action: &String| {
        let action = action.as_str();
        (UNSIGNED_READS.contains(&action) || (takes_unsigned_writes && UNSIGNED_WRITES.contains(&action)))
            && (translated.iter()).any(|it| it.actions.iter().any(|ours| action.strip_prefix("s3:") == Some(*ours)))
    };
    let is_kept_resource = |arn: &String| {
        let path = arn.strip_prefix(ARN_PREFIX);
        path.is_some_and(|path| translated.iter().any(|it| it.resources.contains(path)))
    };
    let (principal, condition) = (&json["Principal"], &json["Condition"]);
    let is_on_prefix = |operator: &str| has_only(&condition[operator], &["s3:prefix"]);
    let has_usual_condition = has_only(condition, &["StringEquals", "StringLike"])
        && is_on_prefix("StringEquals")
        && is_on_prefix("StringLike")
        && texts(&json["Action"]) == ["s3:ListBucket"];
    json["Effect"] == "Allow"
        && !translated.is_empty()
        && has_only(json, &["Sid", "Effect", "Principal", "Action", "Resource", "Condition"])
        && (principal == "*" || (has_only(principal, &["AWS"]) && texts(&principal["AWS"]) == ["*"]))
        && texts(&json["Action"]).iter().all(is_kept_action)
        && texts(&json["Resource"]).iter().all(is_kept_resource)
        && (json.get("Condition").is_none() || (condition.is_object() && has_usual_condition))
        && !json.to_string().contains("${")
}

fn effect_note(statement: &Statement) -> &'static str {
    if statement.denies {
        "a Deny for \"*\" binds all keys here; MinIO applies it only to unsigned requests"
    } else {
        "an Allow for \"*\" is narrowed to unsigned requests, so `mc anonymous` cannot show or remove it; it covers older \
         versions only if it names their actions"
    }
}

fn for_bucket(statement: &Statement) -> Value {
    let mut json = statement.to_json();
    json["Principal"] = json!("*");
    if !statement.denies {
        json["Condition"]["StringEquals"]["aws:PrincipalType"] = json!("Anonymous");
    }
    json
}
