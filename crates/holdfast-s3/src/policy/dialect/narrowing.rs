//! Narrows a policy of MinIO's users until it can be expressed, for an import.
//!
//! **Invariant**: rights never grow (rule M10). An `Allow` that cannot be expressed is dropped, and such a `Deny` is
//! widened. The result is still in MinIO's dialect.

use serde_json::{Value, json};

use super::actions::is_known;
use super::conditions::{Subject, entries, texts};
use super::document::Document;
use super::identity::{JoinedPolicy, differences, sts_denial};
use super::statement::{Statement, policy_text};
use super::{Dialect, parse_translated, parsed_sts_denials, translate};
use crate::error::S3Result;
use crate::policy::{AccessPolicy, PolicyHolder};

/// A policy that [`translate`] accepts. Its messages quote the user's text, so escape them before printing.
#[derive(Debug)]
pub struct NarrowedPolicy {
    pub text: String,
    /// Notes on what was dropped from the policy, or behaves differently than in MinIO.
    pub notes: Vec<String>,
    /// Why nobody should use the policy before an operator has reviewed it, if there is such a reason.
    pub flaw: Option<String>,
}

/// Narrows a MinIO policy until Holdfast can express it. `label` is the policy's name in the notes. With
/// `awaits_upgrade`, the result uses only what release 0.3.0 can parse.
pub fn narrow_policy(label: &str, policy: &Value, awaits_upgrade: bool) -> NarrowedPolicy {
    let check = |statement: &Value| check_statement(statement, awaits_upgrade);
    let refused = |why: &str| NarrowedPolicy {
        text: policy_text([deny_all()]),
        notes: Vec::new(),
        flaw: Some(format!("{label} denies everything here, because it is refused ({why})")),
    };
    let statements = match Document::of(policy) {
        Ok(document) => document.statements,
        Err(why) => return refused(&why),
    };
    let (mut kept, mut notes, mut flaw) = (Vec::new(), Vec::new(), None);
    for mut statement in statements {
        // Drops unknown actions without wildcards instead of the whole statement: a newer MinIO has more actions, and
        // no request to Holdfast matches them.
        let (known, unknown): (Vec<_>, Vec<_>) = texts(&statement["Action"]).into_iter().partition(|it| is_known(it));
        if !unknown.is_empty() && unknown.iter().all(|entry| !entry.contains(['*', '?'])) {
            notes.push(format!(
                "{label} loses actions that only MinIO has: {}",
                unknown.join(", ")
            ));
            if known.is_empty() {
                continue;
            }
            statement["Action"] = known.into();
        }
        let of_sts = parsed_sts_denials(sts_denial(&statement, Subject::AnyUser).as_slice());
        if of_sts.is_some_and(|denial| denial.has_flaws())
            && check(&statement).is_ok()
            && let Some(elements) = statement.as_object_mut()
        {
            elements.remove("Condition");
            notes.push(format!(
                "{label} has a Deny of sts:AssumeRole, which holds here without its condition"
            ));
        }
        match check(&statement) {
            Ok(()) => kept.push(statement),
            Err(what) if statement["Effect"] == "Allow" => notes.push(format!("{label} loses an Allow with {what}")),
            Err(what) => {
                flaw = Some(format!("{label} has a Deny with {what}, which is widened here"));
                kept.push(widened(statement, &|deny| check(deny).is_ok()));
            }
        }
    }
    notes.extend(differences(label, &kept));
    let text = policy_text(kept);
    match translate(&text, Dialect::Minio) {
        Ok(_) => NarrowedPolicy { text, notes, flaw },
        Err(error) => refused(&error.message),
    }
}

fn check_statement(statement: &Value, awaits_upgrade: bool) -> Result<(), String> {
    let mut joined = JoinedPolicy::default();
    joined.add(statement, Subject::AnyUser)?;
    if awaits_upgrade
        && parse_translated(&joined.named_text(), AccessPolicy::parse).is_ok_and(|policy| policy.has_minio_keys())
    {
        return Err("a condition on a tag that only upgraded members can read".to_owned());
    }
    Ok(())
}

/// Widens a `Deny` until it can be expressed, by giving up its conditions, then its resources, then its actions.
fn widened(mut deny: Value, is_expressible: &dyn Fn(&Value) -> bool) -> Value {
    for given_up in ["Condition", "NotResource"] {
        if let Some(elements) = deny.as_object_mut() {
            elements.remove(given_up);
        }
        if is_expressible(&deny) {
            return deny;
        }
    }
    deny["Resource"] = json!(["arn:aws:s3:::*"]);
    if is_expressible(&deny) { deny } else { deny_all() }
}

fn deny_all() -> Value {
    json!({ "Effect": "Deny", "Action": ["*"], "Resource": ["arn:aws:s3:::*"] })
}

/// Extends a permissions boundary in AWS's dialect so that it denies everything in `buckets`. A `boundary` of `None`
/// stands for all rights.
pub fn boundary_without(boundary: Option<&str>, buckets: &[&str]) -> S3Result<String> {
    let mut statements = match boundary {
        Some(text) => entries(&serde_json::from_str::<Value>(text).unwrap_or_default()["Statement"]).to_vec(),
        None => vec![Statement::everywhere(false, "*").to_json()],
    };
    let resources = buckets
        .iter()
        .flat_map(|name| [(*name).to_owned(), format!("{name}/*")]);
    let deny = Statement {
        resources: resources.collect(),
        ..Statement::everywhere(true, "*")
    };
    statements.push(deny.to_json());
    let text = policy_text(statements);
    AccessPolicy::parse(&text, PolicyHolder::AccessKey)?;
    Ok(text)
}
