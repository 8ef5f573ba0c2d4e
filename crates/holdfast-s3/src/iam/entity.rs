//! The ARNs and ids by which IAM knows users, groups and policies.

use std::collections::BTreeMap;

use super::answer::{Elements, Value};
use crate::error::ErrorCode::{InvalidInput, NoSuchEntity};
use crate::error::S3Result;
use crate::model::names::{ACCOUNT, USER_ID_PREFIX, entity_id};
use crate::policy::built_in::{FULL_ACCESS, READ_ACCESS, built_in};

/// The built-in policies that AWS has under another name: Holdfast's name, then AWS's.
const AWS_NAMES: [(&str, &str); 2] = [
    (FULL_ACCESS, "AmazonS3FullAccess"),
    (READ_ACCESS, "AmazonS3ReadOnlyAccess"),
];

#[derive(Clone, Copy)]
pub enum EntityKind {
    User,
    Group,
    Policy,
}

impl EntityKind {
    /// IAM's names for this kind of entity: its word in an ARN, the prefix of its ids, and the XML elements for its
    /// name and its id.
    const fn words(self) -> [&'static str; 4] {
        match self {
            Self::User => ["user", USER_ID_PREFIX, "UserName", "UserId"],
            Self::Group => ["group", "AGPA", "GroupName", "GroupId"],
            Self::Policy => ["policy", "ANPA", "PolicyName", "PolicyId"],
        }
    }
}

pub struct Entity<'a> {
    pub kind: EntityKind,
    pub name: &'a str,
    pub stamp: u64,
    /// The entity's IAM path. Empty means `/`.
    pub path: &'a str,
    pub tags: &'a BTreeMap<String, String>,
    pub created_ms: u64,
}

impl Entity<'_> {
    /// The elements of an IAM answer that users, groups and policies have in common.
    #[must_use]
    pub fn elements(&self) -> Elements {
        let (name, arn) = name_and_arn(self.kind, self.name, self.path);
        let [_, prefix, name_element, id_element] = self.kind.words();
        let id = entity_id(prefix, self.name, self.stamp);
        let mut elements = vec![
            (name_element, Value::text(name)),
            (id_element, Value::Text(id)),
            ("Arn", Value::Text(arn)),
            ("Path", Value::text(shown_path(self.path))),
            ("CreateDate", Value::Date(self.created_ms)),
        ];
        if !self.tags.is_empty() {
            let tags = self.tags.iter().map(|(key, value)| Value::tag(key, value));
            elements.push(("Tags", Value::List(tags.collect())));
        }
        elements
    }
}

const fn shown_path(path: &str) -> &str {
    if path.is_empty() { "/" } else { path }
}

/// The name and ARN that IAM shows for an entity. Built-in policies belong to the account `aws`, so that tools do not
/// mistake them for policies that they may delete.
fn name_and_arn<'a>(kind: EntityKind, name: &'a str, path: &str) -> (&'a str, String) {
    let (account, name) = if matches!(kind, EntityKind::Policy) && built_in(name).is_some() {
        let known = AWS_NAMES.into_iter().find(|(own, _)| *own == name);
        ("aws", known.map_or(name, |(_, at_aws)| at_aws))
    } else {
        (ACCOUNT, name)
    };
    // Leaves the path out of a user's ARN: `GetCallerIdentity` has none, and in `aws:PrincipalArn` the path counts
    // only for restrictions.
    let path = if matches!(kind, EntityKind::User) { "" } else { path };
    let arn = format!("arn:aws:iam::{account}:{}{}{name}", kind.words()[0], shown_path(path));
    (name, arn)
}

/// The policy that an ARN names.
pub struct PolicyArn<'a> {
    pub name: &'a str,
    /// The policy's IAM path. Empty means `/`.
    pub path: &'a str,
}

impl<'a> PolicyArn<'a> {
    /// Parses the ARN of a policy. Any account number is accepted, because a cluster is one account.
    pub fn parse(arn: &'a str) -> S3Result<Self> {
        let parts = arn.strip_prefix("arn:aws:iam::").and_then(|rest| rest.split_once(':'));
        let parts = parts.filter(|(_, resource)| resource.starts_with("policy/"));
        let Some((account, resource)) = parts else {
            return Err(InvalidInput.because(format!("PolicyArn must look like arn:aws:iam::{ACCOUNT}:policy/NAME.")));
        };
        let name_start = resource.rfind('/').map_or(0, |slash| slash + 1);
        let (path, mut name) = (&resource["policy".len()..name_start], &resource[name_start..]);
        if account == "aws" {
            let known = AWS_NAMES.into_iter().find(|(_, at_aws)| *at_aws == name);
            name = known.map_or(name, |(own, _)| own);
            if built_in(name).is_none() {
                return Err(NoSuchEntity.because(
                    "Of AWS's own policies, this server has only AmazonS3FullAccess and AmazonS3ReadOnlyAccess. \
                     Use one of those, or create a policy.",
                ));
            }
        }
        let path = if path == "/" { "" } else { path };
        Ok(Self { name, path })
    }

    /// Describes the policy as an entry of the list `AttachedPolicies` in an IAM answer.
    #[must_use]
    pub fn attached(&self) -> Value {
        let (name, arn) = name_and_arn(EntityKind::Policy, self.name, self.path);
        Value::Structure(vec![("PolicyName", Value::text(name)), ("PolicyArn", Value::Text(arn))])
    }
}
