//! The principals that a bucket's policy can name ("Principals" in the S3 user guide).
//!
//! A cluster is one account, so the number of an account is ignored.

use crate::model::names::{ENTITY_ID_DIGITS, USER_ID_PREFIX, entity_id};
use crate::policy::PolicyRequest;

pub(super) const FORMS: &str =
    r#"a principal is "*" or {"AWS": "arn:aws:iam:::user/USER-OR-ACCESS-KEY-ID"}, or the same with role/ROLE"#;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Principal {
    Everybody,
    /// The whole account. As in AWS, an `Allow` for it leaves the decision to the access keys' own policies.
    Account,
    /// A user by its name, or an access key by its id.
    User(String),
    /// A canonical id as in ACLs: the name of a user, or the id of the cluster for the access keys without a user.
    Canonical(String),
    /// The `UserId` that IAM shows. It changes if a user is deleted and created again under the same name.
    UserId(String),
    Role(String),
    Session {
        role: String,
        name: String,
    },
}

impl Principal {
    /// Parses one entry of a principal `{"KIND": [...]}`.
    pub(super) fn parse(kind: &str, name: &str) -> Result<Self, String> {
        let why = match kind {
            "AWS" => match Self::of_arn(name) {
                Some(parsed) => return Ok(parsed),
                None if name.contains(['*', '?']) => "wildcards need a condition with ArnLike on aws:PrincipalArn",
                None if name.contains(":federated-user/") => "Holdfast issues no keys to federated users",
                None => "this form is unknown",
            },
            "CanonicalUser" if name == "*" => return Ok(Self::Everybody),
            "CanonicalUser" => return Ok(Self::Canonical(name.to_owned())),
            "Service" => "no service of AWS sends requests to Holdfast",
            "Federated" => "the users of an identity provider act as a role",
            _ => "this kind is unknown",
        };
        Err(format!(
            "the principal {kind:.32} {name:.128} cannot be used: {why}; {FORMS}"
        ))
    }

    pub(super) fn of_arn(arn: &str) -> Option<Self> {
        if arn == "*" {
            return Some(Self::Everybody);
        }
        if arn.len() == 12 && arn.bytes().all(|byte| byte.is_ascii_digit()) {
            return Some(Self::Account);
        }
        let ["arn", partition, service, "", _account, resource] = arn.splitn(6, ':').collect::<Vec<_>>()[..] else {
            return None;
        };
        if !is_partition(partition) || resource.contains(['*', '?', '$']) || resource.ends_with('/') {
            return None;
        }
        // Ignores the ARN's path between the kind and the name, which only sorts users in AWS's console.
        Some(match (service, &resource.split('/').collect::<Vec<_>>()[..]) {
            ("iam", ["root"]) => Self::Account,
            ("iam", ["user", .., name]) => Self::User((*name).into()),
            ("iam", ["role", .., name]) => Self::Role((*name).into()),
            ("sts", ["assumed-role", role, name @ ..]) if !name.is_empty() => {
                let (role, name) = ((*role).into(), name.join("/"));
                Self::Session { role, name }
            }
            _ => return None,
        })
    }

    pub(super) fn of_user_id(text: &str) -> Option<Self> {
        let digits = text.strip_prefix(USER_ID_PREFIX)?;
        let is_id = digits.len() == ENTITY_ID_DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_id.then(|| Self::UserId(text.to_owned()))
    }

    /// Whether this principal is the request's client. An account matches only with `counts_account`, which is set
    /// where a match removes rights.
    pub(super) fn is(&self, request: &PolicyRequest<'_>, counts_account: bool) -> bool {
        let is_account = counts_account && request.principal.is_some();
        match self {
            Self::Everybody => true,
            Self::Account => is_account,
            Self::User(name) => request.principal == Some(name) || request.user == Some(name),
            Self::Canonical(id) => request
                .user
                .map_or(is_account && id == request.cluster_id, |user| id == user),
            Self::UserId(id) => (request.user.or(request.principal))
                .is_some_and(|name| entity_id(USER_ID_PREFIX, name, request.user_stamp) == *id),
            Self::Role(name) => request.role == Some(name),
            // The ARN of a session with several roles has them all, joined by commas.
            Self::Session { role, name } => {
                request.session_name == Some(name) && (request.role == Some(role) || request.roles.join(",") == *role)
            }
        }
    }
}

/// Whether `text` is the partition of an ARN: `aws`, or that of China or of GovCloud.
pub(super) fn is_partition(text: &str) -> bool {
    text == "aws" || text.starts_with("aws-")
}
