//! Requests of AWS's Security Token Service, version 2011-06-15. They arrive as `POST /` or `GET /`,
//! with their parameters in a form or in the query, and may be presigned.
//!
//! **Invariant**: a parameter is kept or refused. Only `ExternalId` has no effect, as with a role of
//! AWS that does not ask for it.

use http::header::AUTHORIZATION;
use http::request::Parts;
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::encoding::binary::hex;
use crate::encoding::url::Parameters;
use crate::encoding::{headers, json};
use crate::error::ErrorCode::{
    InvalidAction, MalformedPolicyDocument, MissingAuthenticationToken, PackedPolicyTooLarge, ValidationError,
};
use crate::error::{S3Error, S3Result};
use crate::policy::dialect::{Dialect, translate_denials, translate_for_key, without_unserved_actions};
use crate::policy::{AccessPolicy, PolicyHolder};
use crate::signature::{CONTENT_SHA256, SECURITY_TOKEN, Signature, v4};

pub const REQUEST_BYTES_MAX: usize = 64 * 1024;
/// The longest lifetime of a temporary key: the longest that MinIO's clients ask for.
pub const DURATION_S_MAX: u64 = 7 * 24 * 3600;
/// The largest session policy, not counting white space. It is small because the policy travels in the token of every
/// request.
pub const SESSION_POLICY_BYTES_MAX: usize = 2048;
const WEB_TOKEN_BYTES_MAX: usize = 20_000;
/// The query parameters that presigning adds to a URL.
const PRESIGNING: &str = "X-Amz-Algorithm X-Amz-Credential X-Amz-Date X-Amz-Expires X-Amz-SignedHeaders X-Amz-Signature \
                          X-Amz-Security-Token X-Amz-Content-Sha256";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StsAction {
    AssumeRole,
    AssumeRoleWithWebIdentity,
    GetCallerIdentity,
    GetSessionToken,
}

const ACTIONS: [(StsAction, &str, &str); 4] = [
    (
        StsAction::AssumeRole,
        "AssumeRole",
        "DurationSeconds Policy RoleArn RoleSessionName ExternalId",
    ),
    (
        StsAction::AssumeRoleWithWebIdentity,
        "AssumeRoleWithWebIdentity",
        "DurationSeconds Policy RoleArn RoleSessionName WebIdentityToken",
    ),
    (StsAction::GetCallerIdentity, "GetCallerIdentity", ""),
    (StsAction::GetSessionToken, "GetSessionToken", "DurationSeconds"),
];

pub struct StsRequest {
    pub action: StsAction,
    pub action_name: &'static str,
    pub duration_s: u64,
    /// The name of the role to assume. `None` if `RoleArn` is absent, or a placeholder such as MinIO's
    /// `arn:xxx:xxx:xxx:xxxx`.
    pub role: Option<String>,
    pub session_name: String,
    /// The session policy, checked only to be JSON of a permitted size. [`session_policy`] parses it once the client,
    /// and so its dialect, is known.
    pub policy: Option<String>,
    pub web_token: String,
}

impl StsRequest {
    pub fn parse(head: &Parts, body: &[u8]) -> S3Result<Self> {
        let form = str::from_utf8(body).map_err(|_| ValidationError.because("The form must be UTF-8."))?;
        let given = Parameters::parse(Some(&[head.uri.query().unwrap_or_default(), form].join("&")))?;
        let known = ACTIONS.into_iter().find(|row| given.get("Action") == Some(row.1));
        let (action, action_name, kept) = known.ok_or_else(|| {
            InvalidAction.because(format!(
                "Action must be one of {}.",
                ACTIONS.map(|row| row.1).join(", ")
            ))
        })?;
        for (name, value) in given.iter() {
            if given.get(name) != Some(value) {
                return Err(ValidationError.because(format!("Send the parameter {name:.64} only once.")));
            }
            // Tolerates an unknown parameter with an empty value, which is how the STS protocol writes an empty list.
            let mut kept = kept
                .split(' ')
                .chain(["Action", "Version"])
                .chain(PRESIGNING.split(' '));
            if !value.is_empty() && !kept.any(|kept| kept == name) {
                return Err(S3Error::not_implemented(&format!("{action_name} with {name:.64}")));
            }
        }
        let duration_s = match given.get("DurationSeconds").map(headers::number) {
            None if action == StsAction::GetSessionToken => 12 * 3600,
            None => 3600,
            Some(Some(seconds @ 1..=DURATION_S_MAX)) => seconds,
            Some(_) => return Err(ValidationError.because("DurationSeconds must be from 1 to 604800: one week.")),
        };
        let session_name = given.get("RoleSessionName").unwrap_or("session");
        if !is_name(session_name) {
            return Err(ValidationError.because(format!("RoleSessionName must have {NAME_RULE}.")));
        }
        // Trims the web identity token, because a token from a file ends in a newline.
        let web_token = given.get("WebIdentityToken").unwrap_or_default();
        let web_token = web_token.trim_start_matches('\u{FEFF}').trim();
        if action == StsAction::AssumeRoleWithWebIdentity && !(1..=WEB_TOKEN_BYTES_MAX).contains(&web_token.len()) {
            return Err(ValidationError.because("WebIdentityToken must be a token of at most 20000 bytes."));
        }
        Ok(Self {
            action,
            action_name,
            duration_s,
            role: given.get("RoleArn").map_or(Ok(None), role_in)?,
            session_name: session_name.to_owned(),
            policy: given.get("Policy").map(packed_json).transpose()?,
            web_token: web_token.to_owned(),
        })
    }

    /// Reads the signature of an STS request. It always covers the body, because an attacker in between could otherwise
    /// remove the session policy.
    pub fn signature(head: &Parts, body: &[u8], now_s: u64) -> S3Result<Signature> {
        let query = Parameters::parse(head.uri.query())?;
        let declared = headers::value(&head.headers, CONTENT_SHA256);
        let declared = declared.as_deref().or_else(|| query.get("X-Amz-Content-Sha256"));
        // Accepts `UNSIGNED-PAYLOAD`, which signers written for S3 may declare, only for an empty body, where nothing
        // stays unsigned.
        let payload = match declared {
            Some(unsigned @ "UNSIGNED-PAYLOAD") if body.is_empty() => unsigned.to_owned(),
            _ => hex(&Sha256::digest(body)),
        };
        if query.get("X-Amz-Signature").is_some() {
            let mut signature = v4::of_service_url(head, &query, "sts", &payload, now_s)?;
            if let Some((_, token)) = query.iter().find(|(name, _)| name.eq_ignore_ascii_case(SECURITY_TOKEN)) {
                signature.session_token = Some(token.to_owned());
            }
            return Ok(signature);
        }
        if !head.headers.contains_key(AUTHORIZATION) {
            return Err(MissingAuthenticationToken.because("Sign the request with an access key, for the service sts."));
        }
        v4::of_service(head, &query, "sts", &payload, now_s)
    }
}

pub const NAME_RULE: &str = "1 to 64 letters, digits or characters of _+=,.@-, and not only dots";

/// Whether a role, a session or a provider may have this name. It must be fit for the path of a URL.
pub fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_+=,.@-".contains(&byte);
    name.len() <= 64 && name.bytes().all(is_allowed) && name.bytes().any(|byte| byte != b'.')
}

/// The role's name in `RoleArn`, or `None` for a placeholder. A mistyped ARN of a role is refused, because a
/// placeholder has all rights of the caller.
fn role_in(arn: &str) -> S3Result<Option<String>> {
    match arn.split_once(":role/").and_then(|(_, path)| path.rsplit('/').next()) {
        Some(name) if is_name(name) => Ok(Some(name.to_owned())),
        None if arn.starts_with("arn:") && !arn.starts_with("arn:aws") && !arn.contains('/') => Ok(None),
        _ => Err(ValidationError
            .because("RoleArn must be arn:aws:iam:::role/NAME, or arn:xxx:xxx:xxx:xxxx for no particular role.")),
    }
}

/// The policy that a temporary key carries, in AWS's dialect. `dialects` are those of its client's policies (rule I5).
///
/// With both dialects, or if the translation fails or does not fit, the policy allows what AWS would allow, and denies
/// what either would deny. A `Deny` that cannot be translated has only AWS's meaning.
pub fn session_policy(text: &str, dialects: &[Dialect]) -> S3Result<String> {
    let malformed = |error: S3Error| MalformedPolicyDocument.because(error.message);
    let has_minio = dialects.contains(&Dialect::Minio);
    let text = &*without_unserved_actions(text);
    if has_minio
        && !dialects.contains(&Dialect::Aws)
        && let Ok(translation) = translate_for_key(text)
        && translation.len() <= SESSION_POLICY_BYTES_MAX
    {
        return Ok(translation);
    }
    let parsed = AccessPolicy::parse(text, PolicyHolder::AccessKey).map_err(malformed)?;
    parsed.require_enforceable(text, None).map_err(malformed)?;
    let mut policy: Value = serde_json::from_str(text).unwrap_or_default();
    if has_minio && denials_in(text).is_some() {
        let denials = translate_denials(text);
        policy["Statement"] = [take_statements(&mut policy).unwrap_or_default(), denials]
            .concat()
            .into();
    }
    packed(&policy)
}

fn packed_json(text: &str) -> S3Result<String> {
    let policy = json::parse(AccessPolicy::text_of(text.as_bytes())?);
    packed(
        &policy.map_err(|why| MalformedPolicyDocument.because(format!("The policy is not valid JSON: {why:.400}.")))?,
    )
}

fn packed(policy: &Value) -> S3Result<String> {
    let packed = policy.to_string();
    if packed.len() > SESSION_POLICY_BYTES_MAX {
        return Err(PackedPolicyTooLarge.because("A session policy may have 2048 bytes. Put a longer one into a role."));
    }
    Ok(packed)
}

/// The `Deny` statements of a valid policy, as a policy. `None` if it has none.
pub fn denials_in(policy: &str) -> Option<String> {
    let mut policy: Value = serde_json::from_str(policy).ok()?;
    let mut statements = take_statements(&mut policy)?;
    statements.retain(|statement| statement["Effect"] == "Deny");
    statements.first()?;
    policy["Statement"] = statements.into();
    Some(policy.to_string())
}

fn take_statements(policy: &mut Value) -> Option<Vec<Value>> {
    Some(match policy.get_mut("Statement")?.take() {
        Value::Array(statements) => statements,
        one => vec![one],
    })
}
