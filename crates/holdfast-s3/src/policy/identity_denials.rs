//! Reads what a `Deny` says about the actions of IAM, STS and MinIO's admin API (rule I8).
//!
//! No `Allow` grants these actions: operators, the owners of keys and the clients that a role trusts have them. But a
//! `Deny` removes them on every interface, by whichever API's name it calls them.
//!
//! **Invariant**: nothing here fails a policy, because earlier releases have stored such statements unread. One that
//! cannot be evaluated is noted as unenforceable.

use serde_json::Value;

use super::elements::{Parsed, arn_field_fits, conditions_in, texts, wildcards};
use super::keys::{ConditionKey, Fact};
use super::pattern::{Budget, Pattern, Syntax};
use super::principal::{Principal, is_partition};
use super::review::Findings;
use super::{Element, Permission, PolicyRequest, Statement};
use crate::model::names::ACCOUNT;

/// The actions of IAM that an operator has here, through the IAM API or through its counterparts in REST.
const OPERATORS_ACTIONS: &str = "admin:* \
    iam:AddClientIDToOpenIDConnectProvider iam:AddUserToGroup iam:AttachGroupPolicy iam:AttachRolePolicy \
    iam:AttachUserPolicy iam:CreateAccessKey iam:CreateGroup iam:CreateOpenIDConnectProvider iam:CreatePolicy \
    iam:CreatePolicyVersion iam:CreateRole iam:CreateUser iam:DeleteAccessKey iam:DeleteGroup iam:DeleteGroupPolicy \
    iam:DeleteLoginProfile iam:DeleteOpenIDConnectProvider iam:DeletePolicy iam:DeletePolicyVersion iam:DeleteRole \
    iam:DeleteRolePolicy iam:DeleteUser iam:DeleteUserPermissionsBoundary iam:DeleteUserPolicy iam:DetachGroupPolicy \
    iam:DetachRolePolicy iam:DetachUserPolicy iam:GetAccountAuthorizationDetails iam:GetGroup iam:GetGroupPolicy \
    iam:GetLoginProfile iam:GetOpenIDConnectProvider iam:GetPolicy iam:GetPolicyVersion iam:GetRole iam:GetRolePolicy \
    iam:GetUser iam:GetUserPolicy iam:ListAccessKeys iam:ListAttachedGroupPolicies iam:ListAttachedRolePolicies \
    iam:ListAttachedUserPolicies iam:ListEntitiesForPolicy iam:ListGroupPolicies iam:ListGroups iam:ListGroupsForUser \
    iam:ListMFADevices iam:ListOpenIDConnectProviders iam:ListPolicies iam:ListPolicyTags iam:ListPolicyVersions \
    iam:ListRolePolicies iam:ListRoles iam:ListSSHPublicKeys iam:ListServiceSpecificCredentials \
    iam:ListSigningCertificates iam:ListUserPolicies iam:ListUserTags iam:ListUsers iam:ListVirtualMFADevices \
    iam:PutGroupPolicy iam:PutRolePolicy iam:PutUserPermissionsBoundary iam:PutUserPolicy \
    iam:RemoveClientIDFromOpenIDConnectProvider iam:RemoveUserFromGroup iam:SetDefaultPolicyVersion \
    iam:SimulatePrincipalPolicy iam:TagPolicy iam:TagUser iam:UntagPolicy iam:UntagUser iam:UpdateAccessKey \
    iam:UpdateAssumeRolePolicy iam:UpdateGroup iam:UpdateOpenIDConnectProvider iam:UpdateRole iam:UpdateUser";

/// What a client can do outside buckets, whichever interface it uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IdentityAction {
    /// Everything that operators can do. They can give themselves any right, so a `Deny` of any part removes all of it
    /// (rule I6).
    Operate,
    GetOwnUser,
    ListOwnKeys,
    CreateOwnKey,
    UpdateOwnKey,
    DeleteOwnKey,
    AssumeRole,
    AssumeRoleWithWebIdentity,
    GetSessionToken,
}

impl IdentityAction {
    const ALL: [Self; 9] = [
        Self::Operate,
        Self::GetOwnUser,
        Self::ListOwnKeys,
        Self::CreateOwnKey,
        Self::UpdateOwnKey,
        Self::DeleteOwnKey,
        Self::AssumeRole,
        Self::AssumeRoleWithWebIdentity,
        Self::GetSessionToken,
    ];

    /// The action's names in AWS's policies and in MinIO's, separated by spaces.
    const fn spellings(self) -> &'static str {
        match self {
            Self::Operate => OPERATORS_ACTIONS,
            Self::GetOwnUser => "iam:GetUser admin:GetUser",
            Self::ListOwnKeys => "iam:ListAccessKeys admin:ListServiceAccounts",
            Self::CreateOwnKey => "iam:CreateAccessKey admin:CreateServiceAccount",
            Self::UpdateOwnKey => "iam:UpdateAccessKey admin:UpdateServiceAccount",
            Self::DeleteOwnKey => "iam:DeleteAccessKey admin:RemoveServiceAccount",
            Self::AssumeRole => "sts:AssumeRole",
            Self::AssumeRoleWithWebIdentity => "sts:AssumeRoleWithWebIdentity",
            Self::GetSessionToken => "sts:GetSessionToken",
        }
    }

    /// The action name by which a request is judged, with its service prefix, such as `iam:GetUser`.
    pub fn name(self) -> &'static str {
        let spellings = self.spellings();
        spellings.split_once(' ').map_or(spellings, |(first, _)| first)
    }

    /// The resource by which a request for this action is judged: `role/NAME` for assuming a role, and otherwise
    /// `user/NAME`.
    pub fn resource(self, name: &str) -> String {
        let is_on_role = matches!(self, Self::AssumeRole | Self::AssumeRoleWithWebIdentity);
        [if is_on_role { "role/" } else { "user/" }, name].concat()
    }

    /// Whether the entries of `Action` or `NotAction`, in lower case, cover this action.
    fn is_among(self, entries: &[String], is_negated: bool) -> bool {
        let patterns: Vec<_> = entries.iter().filter_map(|entry| wildcards(entry).ok()).collect();
        let is_listed = |name: &str| {
            let (name, request) = (name.to_ascii_lowercase(), PolicyRequest::default());
            (patterns.iter()).any(|pattern| pattern.matches(&name, &request, &Budget::default()))
        };
        let mut names = self.spellings().split_ascii_whitespace();
        match (self, is_negated) {
            (Self::Operate, true) => !names.all(is_listed),
            (Self::Operate, false) if entries.iter().any(|entry| entry.starts_with("admin:")) => true,
            _ => names.any(is_listed) != is_negated,
        }
    }
}

/// Whether a `Deny` of this entry of `Action`, in lower case, refuses anything outside buckets.
pub(super) fn is_identity_action(entry: &str) -> bool {
    let entries = [entry.to_owned()];
    IdentityAction::ALL
        .iter()
        .any(|action| action.is_among(&entries, false))
}

/// Extracts the part of a `Deny` that covers identity actions, if it has one.
pub(super) fn read(deny: &Value, has_variables: bool, findings: &mut Findings) -> Option<Statement> {
    try_read(deny, has_variables, findings).unwrap_or_else(|why| {
        findings.note_unenforceable(&why);
        None
    })
}

fn try_read(deny: &Value, has_variables: bool, findings: &mut Findings) -> Parsed<Option<Statement>> {
    let (mut entries, is_negated) = element(deny, "Action")?;
    entries.iter_mut().for_each(|entry| entry.make_ascii_lowercase());
    entries.retain(|entry| !entry.starts_with("s3:"));
    let covered = IdentityAction::ALL
        .into_iter()
        .filter(|it| it.is_among(&entries, is_negated));
    let mut listed: Vec<_> = covered.map(IdentityAction::name).collect();
    if listed.is_empty() {
        return Ok(None);
    }
    listed.sort_unstable();
    let names = |service| {
        !is_negated
            && entries
                .iter()
                .any(|it| it.starts_with(service) && is_identity_action(it))
    };
    let (mut arns, mut excepts) = element(deny, "Resource")?;
    // Applies a `Deny` of admin actions to all resources, because MinIO ignores the resources of such actions.
    if arns.is_empty() || names("admin:") {
        (arns, excepts) = (vec!["*".to_owned()], false);
    }
    let mut patterns = Vec::new();
    for arn in &arns {
        patterns.extend(pattern_of(arn, has_variables, findings)?);
    }
    if excepts && patterns.iter().any(Pattern::is_everything) {
        return Ok(None);
    }
    if patterns.is_empty() && !excepts {
        if names("iam:") || names("sts:") {
            return Err(
                r#"no resource is a user or a role; write "*", or arn:aws:iam::*:role/NAME or user/NAME"#.into(),
            );
        }
        return Ok(None);
    }
    let mut reviewed = Findings {
        statement: findings.statement,
        ..Findings::default()
    };
    let conditions = match deny.get("Condition") {
        Some(given) => conditions_in(given.clone(), condition_key, has_variables, true, &mut reviewed)?,
        None => Vec::new(),
    };
    findings.adopt_as_unenforceable(reviewed);
    let statement = Statement {
        index: findings.statement as usize - 1,
        effect: Permission::Denied,
        principals: Element {
            listed: vec![Principal::Everybody],
            is_negated: false,
        },
        actions: Element {
            listed,
            is_negated: false,
        },
        names_replication: false,
        resources: Element {
            listed: patterns,
            is_negated: excepts,
        },
        conditions,
    };
    findings.review_principal_tags(&statement);
    Ok(Some(statement))
}

/// The entries of an element such as `Action`, and whether it is written as `NotAction`.
pub(super) fn element(statement: &Value, name: &str) -> Parsed<(Vec<String>, bool)> {
    let given = |name: &str| {
        let value = statement.get(name);
        value.filter(|value| !value.as_array().is_some_and(Vec::is_empty))
    };
    match (given(name), given(&format!("Not{name}"))) {
        (Some(value), None) => Ok((texts(value.clone())?, false)),
        (None, Some(value)) => Ok((texts(value.clone())?, true)),
        (None, None) => Ok((Vec::new(), false)),
        _ => Err(format!("there are both {name} and Not{name}; keep one")),
    }
}

/// Refuses the condition keys of IAM and STS. AWS gives them values, so treating them as absent would change the `Deny`.
fn condition_key(name: &str) -> Parsed<ConditionKey> {
    let key = ConditionKey::parse_among_services(name)?;
    let lower = name.to_ascii_lowercase();
    if matches!(key.fact, Fact::Absent(_)) && (lower.starts_with("iam:") || lower.starts_with("sts:")) {
        return Err(format!(
            "the condition key {name:.128} cannot be evaluated; remove the condition, or use the aws: keys"
        ));
    }
    Ok(key)
}

/// Converts an ARN into a pattern such as `role/NAME`. Returns `None` if the ARN names nothing in IAM. As in
/// principals, account and path are ignored.
fn pattern_of(arn: &str, has_variables: bool, findings: &mut Findings) -> Parsed<Option<Pattern>> {
    let arn = arn.replace("${aws:PrincipalAccount}", ACCOUNT);
    let fields: Vec<_> = arn.splitn(6, ':').collect();
    let fits = |at, actual| arn_field_fits(&fields, at, actual);
    let is_iam = fields[0] == "arn" && (fits(1, "aws") || is_partition(fields[1])) && fits(2, "iam") && fits(3, "");
    let resource = match fields[..] {
        ["*"] => "*",
        [_, _, _, _, _, resource] if is_iam => resource,
        [.., "*"] if is_iam => "*",
        _ => return Ok(None),
    };
    // Looks for a path only before the first variable, because a variable may contain a slash.
    let (fixed, variable) = resource.split_at(resource.find("${").unwrap_or(resource.len()));
    let text = match fixed.split('/').collect::<Vec<_>>()[..] {
        [kind @ ("user" | "role"), _, .., name] => {
            if name.contains(['*', '?']) {
                findings.note_unenforceable(&format!(
                    "the resource {arn:.128} selects by a path, which policies cannot see; list the names"
                ));
                return Ok(None);
            }
            format!("{kind}/{name}{variable}")
        }
        _ => resource.to_owned(),
    };
    let syntax = Syntax {
        has_wildcards: true,
        has_variables,
    };
    Pattern::parse(&text, syntax).map(Some)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::IdentityAction::{self, AssumeRole, CreateOwnKey, DeleteOwnKey, Operate};
    use super::*;
    use crate::policy::{AccessPolicy, PolicyHolder};

    fn denial(mut statement: Value) -> (AccessPolicy, String) {
        statement["Effect"] = json!("Deny");
        let text = json!({"Version": "2012-10-17", "Statement": statement}).to_string();
        (AccessPolicy::parse(&text, PolicyHolder::AccessKey).unwrap(), text)
    }

    /// Which of four actions the policy denies to the user `ann`. The role is `job`.
    fn denied(policy: &AccessPolicy) -> Vec<IdentityAction> {
        let mut actions = vec![Operate, CreateOwnKey, DeleteOwnKey, AssumeRole];
        actions.retain(|action| {
            let request = PolicyRequest {
                principal: Some("KEY"),
                user: Some("ann"),
                action: action.name(),
                resource: &action.resource(if *action == AssumeRole { "job" } else { "ann" }),
                ..PolicyRequest::default()
            };
            policy.identity_permission(&request) == Permission::Denied
        });
        actions
    }

    #[test]
    fn a_denial_covers_what_it_names_in_any_spelling() {
        let all = [Operate, CreateOwnKey, DeleteOwnKey, AssumeRole];
        let on = |action: &str, resource: &str| json!({"Action": action, "Resource": resource});
        let if_tls =
            |is_tls| json!({"Action": "*", "Resource": "*", "Condition": {"Bool": {"aws:SecureTransport": is_tls}}});
        for (statement, expected) in [
            (on("*", "*"), &all[..]),
            (on("*", "arn:*"), &all),
            (on("*", "arn:aws:s3:::*"), &[]),
            (on("s3:*", "*"), &[]),
            (on("iam:PassRole", "*"), &[]),
            (on("IAM:*", "*"), &all[..3]),
            (on("iam:create*", "arn:aws:iam::*:user/*/${aws:username}"), &all[..2]),
            (on("iam:CreateAccessKey", "arn:aws:iam::1:user/bob"), &[Operate]),
            (
                on("admin:RemoveServiceAccount", "arn:aws:s3:::*"),
                &[Operate, DeleteOwnKey],
            ),
            (json!({"Action": "admin:Heal"}), &[Operate]),
            (
                on("sts:*", "arn:aws:iam::${aws:PrincipalAccount}:role/team/job"),
                &[AssumeRole],
            ),
            (on("sts:AssumeRole", "arn:aws:iam:::role/other"), &[]),
            (
                json!({"Action": "sts:*", "NotResource": "arn:aws:iam:::role/other"}),
                &[AssumeRole],
            ),
            (json!({"Action": "*", "NotResource": "arn:aws:s3:::box/*"}), &all),
            (json!({"Action": "*", "NotResource": "*"}), &[]),
            (json!({"NotAction": "s3:*", "Resource": "*"}), &all),
            (
                json!({"NotAction": ["sts:*", "iam:CreateAccessKey"], "Resource": "*"}),
                &[Operate, DeleteOwnKey],
            ),
            (if_tls(false), &all),
            (if_tls(true), &[]),
        ] {
            let (policy, text) = denial(statement);
            assert_eq!(denied(&policy), expected, "{text}");
            assert!(policy.require_enforceable(&text, None).is_ok(), "{text}");
        }
    }

    #[test]
    fn a_denial_that_cannot_be_evaluated_is_refused_only_as_a_new_text() {
        let on = |resource: &str| json!({"Action": "sts:AssumeRole", "Resource": resource});
        let when = |operator: &str, key: &str, value: &str| json!({"Action": "sts:AssumeRole", "Resource": "*", "Condition": {operator: {key: value}}});
        for (statement, named) in [
            (on("arn:aws:s3:::*"), "no resource is a user or a role"),
            (on("arn:aws:iam:::role/team/*"), "path"),
            (
                when("StringNotLike", "sts:RoleSessionName", "a*"),
                "sts:RoleSessionName",
            ),
            (when("StringEquals", "aws:ResourceTag/a", "b"), "aws:ResourceTag"),
            (when("StringEquals", "aws:PrincipalTag/a", "b"), "aws:PrincipalTag"),
            (when("StringEquals", "aws:SourceIp", "10.0.0.0/8"), "IpAddress"),
            (when("Resembles", "aws:username", "ann"), "no operator"),
        ] {
            let (policy, text) = denial(statement);
            assert_eq!(denied(&policy), [], "{text}");
            let message = policy.require_enforceable(&text, Some("{}")).unwrap_err().message;
            assert!(message.contains(named) && policy.has_flaws(), "{message}");
            assert!(policy.require_enforceable(&text, Some(&format!(" {text}"))).is_ok());
        }
    }
}
