//! Translates policies from MinIO's dialect into AWS's, by which every request is judged (rule I5).
//!
//! The two look alike, but MinIO matches resources and actions differently. `docs/operate/minio-keys.md` lists how.
//!
//! **Invariant**: a translation allows no request that MinIO 2025-01-20 refuses, apart from what that page names. What
//! cannot be expressed is refused. Only imports, which must not stop, narrow a policy instead.

mod actions;
mod bucket;
mod conditions;
mod document;
mod identity;
mod narrowing;
mod statement;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::conditions::Subject;
use self::document::{Document, admin_rights};
use self::identity::{JoinedPolicy, differences};
use self::statement::policy_text;
use crate::error::S3Result;
use crate::limits::POLICY_BYTES_MAX;
use crate::policy::parse::malformed;
use crate::policy::{AccessPolicy, PolicyHolder};

pub use actions::without_unserved_actions;
pub use bucket::{NarrowedBucketPolicy, narrow_bucket_policy};
pub use document::AdminRights;
pub use narrowing::{NarrowedPolicy, boundary_without, narrow_policy};

/// Whether the text of a policy is interpreted by AWS's rules or by MinIO's.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Dialect {
    #[default]
    Aws,
    Minio,
}

impl Dialect {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Aws => "aws",
            Self::Minio => "minio",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Aws, Self::Minio].into_iter().find(|it| it.name() == name)
    }
}

/// A named policy, parsed and translated into AWS's dialect.
#[derive(Debug)]
pub struct Translation {
    /// The dialect in which the policy was written.
    pub dialect: Dialect,
    /// The policy's JSON text in AWS's dialect, for [`PolicyHolder::AccessKey`].
    pub text: String,
    pub policy: AccessPolicy,
    pub admin: AdminRights,
    /// Whether the policy lets its users ask for the list of buckets. In AWS's dialect every policy does.
    pub lists_buckets: bool,
    /// Warnings for people about where the policy does not do what it seems to say.
    pub notes: Vec<String>,
}

/// Parses and translates a new named policy. It is refused with `MalformedPolicy` if Holdfast cannot do what it says.
pub fn translate(text: &str, dialect: Dialect) -> S3Result<Translation> {
    translate_with(text, dialect, AccessPolicy::parse)
}

/// Parses and translates a named policy that was accepted before. It tolerates flaws, so that a later release's
/// stricter review locks out no user.
pub fn translate_stored(text: &str, dialect: Dialect) -> S3Result<Translation> {
    translate_with(text, dialect, AccessPolicy::stored)
}

type Parser = fn(&str, PolicyHolder<'_>) -> S3Result<AccessPolicy>;

fn translate_with(text: &str, dialect: Dialect, parse: Parser) -> S3Result<Translation> {
    if dialect == Dialect::Aws {
        let policy = parse(text, PolicyHolder::AccessKey)?;
        return Ok(Translation {
            dialect,
            text: text.to_owned(),
            notes: policy.warnings(),
            policy,
            admin: AdminRights::None,
            lists_buckets: true,
        });
    }
    let Document { statements, ignored } = Document::parse(text).map_err(|why| malformed(&why))?;
    let mut joined = JoinedPolicy::default();
    add_all(&mut joined, &statements, Subject::AnyUser)?;
    let mut notes = differences("the policy", &statements);
    if !ignored.is_empty() {
        let names = Vec::from_iter(BTreeSet::from_iter(ignored)).join(", ");
        notes.insert(format!("as in MinIO, these elements have no effect: {names}"));
    }
    let text = joined.named_text();
    let mut policy = parse_translated(&text, parse)?;
    // Parses the denials of STS separately, so that they cannot make the translation of a stored policy too long.
    if let Some(denials) = parsed_sts_denials(&joined.sts_denials) {
        policy.identity_denials = denials.identity_denials;
        notes.extend(
            denials
                .findings
                .unenforceable
                .iter()
                .map(|why| format!("among its denials of STS, {why}")),
        );
        policy.findings.unenforceable.extend(denials.findings.unenforceable);
    }
    let printable = |note: &String| format!("{note:.400}").replace(char::is_control, "\u{FFFD}");
    Ok(Translation {
        dialect,
        policy,
        text,
        admin: statements.iter().map(admin_rights).max().unwrap_or_default(),
        lists_buckets: joined.lists_buckets(),
        notes: notes.iter().map(printable).collect(),
    })
}

fn parsed_sts_denials(denials: &[Value]) -> Option<AccessPolicy> {
    AccessPolicy::stored(&policy_text(denials.iter().cloned()), PolicyHolder::AccessKey).ok()
}

/// Translates the `Deny` statements about buckets of a MinIO policy into AWS's dialect. A statement that has no
/// translation is left out, so the result must be added to the policy, and cannot replace it.
pub(crate) fn translate_denials(text: &str) -> Vec<Value> {
    let mut joined = JoinedPolicy::default();
    for statement in Document::parse(text).unwrap_or_default().statements {
        if statement["Effect"] != "Allow" {
            let _ = joined.add(&statement, Subject::AnyUser);
        }
    }
    joined.statements().collect()
}

/// Translates the policy of a MinIO service account into an access key's policy in AWS's dialect.
pub fn translate_for_key(text: &str) -> S3Result<String> {
    joined_for_key(&[text], Subject::AnyUser)
}

/// Joins all policies that apply to the MinIO user `name` into the policy of an access key without a user.
pub fn translate_for_name(texts: &[&str], name: &str) -> S3Result<String> {
    joined_for_key(texts, Subject::User(name))
}

fn joined_for_key(texts: &[&str], subject: Subject<'_>) -> S3Result<String> {
    let mut joined = JoinedPolicy::default();
    for text in texts {
        let document = Document::parse(text).map_err(|why| malformed(&why))?;
        add_all(&mut joined, &document.statements, subject)?;
    }
    let text = joined.key_text();
    parse_translated(&text, AccessPolicy::parse)?;
    Ok(text)
}

fn add_all(joined: &mut JoinedPolicy, statements: &[Value], subject: Subject<'_>) -> S3Result<()> {
    for (index, statement) in statements.iter().enumerate() {
        joined.add(statement, subject).map_err(|what| {
            let number = index + 1;
            malformed(&format!(
                "statement {number} has {what:.250}. Change or remove it; docs/operate/minio-keys.md says what \
                 Holdfast supports of MinIO's dialect"
            ))
        })?;
    }
    Ok(())
}

fn parse_translated(text: &str, parse: Parser) -> S3Result<AccessPolicy> {
    if text.len() > POLICY_BYTES_MAX {
        return Err(malformed(&format!(
            "its translation from MinIO's dialect is longer than {POLICY_BYTES_MAX} bytes; split it, or use fewer \
             resources"
        )));
    }
    parse(text, PolicyHolder::AccessKey)
}
