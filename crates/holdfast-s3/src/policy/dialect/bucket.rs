//! Translates the policy of a bucket that is imported.
//!
//! **Invariant**: rights never grow (rule M10). An `Allow` that cannot be expressed is dropped. If a `Deny` cannot be
//! expressed, every `Allow` is dropped, too. A note reports each case.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::conditions::{Subject, entries, texts};
use super::identity::ADDRESS_NOTE;
use super::statement::{SourceStatement, Statement, policy_text};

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
/// unsigned requests, whereas `"*"` includes every access key in Holdfast. So each `Allow` is limited to unsigned
/// requests. A `Deny` still binds everybody, as it does in AWS.
pub fn narrow_bucket_policy(json: &str, is_minio: bool) -> NarrowedBucketPolicy {
    let mut narrowed = NarrowedBucketPolicy::default();
    let (mut kept, mut notes) = (Vec::new(), BTreeSet::new());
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
    notes.extend(kept.iter().map(|statement| effect_note(statement).to_owned()));
    if kept.iter().any(Statement::tests_address) {
        notes.insert(format!("a {ADDRESS_NOTE}"));
    }
    narrowed.policy = (!kept.is_empty()).then(|| policy_text(kept.iter().map(for_bucket)));
    narrowed.notes = notes.into_iter().collect();
    narrowed
}

fn effect_note(statement: &Statement) -> &'static str {
    if statement.denies {
        "a Deny for \"*\" binds all keys here; MinIO applies it only to unsigned requests"
    } else {
        "an Allow for \"*\" is narrowed to unsigned requests, and covers older versions only if it names their actions"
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
