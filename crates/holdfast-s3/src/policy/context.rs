//! The values that condition keys have for a request: what the IAM user guide calls its context.
//!
//! **Invariant**: a value says what the request means, so that no other spelling evades a `Deny`.

use std::borrow::Cow;

use crate::encoding::time::iso_date;
use crate::model::names::ACCOUNT;
use crate::model::tags::Tags;
use crate::policy::PolicyRequest;
use crate::policy::keys::{ConditionKey, Fact, WriteFact};
use crate::signature::AuthType;

/// The user id and the account of a request that is not signed.
pub(super) const ANONYMOUS: &str = "anonymous";
const UNSIGNED_PAYLOAD: &str = "UNSIGNED-PAYLOAD";

/// One possible value of a condition key for a request, or `None` if the key is missing.
pub(super) type Reading<'a> = Option<Cow<'a, str>>;

pub(super) enum Values<'a> {
    One(Reading<'a>),
    /// A value that the request has without stating it. The operator `Null` treats the key as missing.
    Implied(Cow<'a, str>),
    /// The values of a multivalued condition key. An empty set means that the key is missing.
    Set(Vec<Cow<'a, str>>),
    /// Several values that all hold for the request. A `Deny` applies if one matches, and an `Allow` only if all do.
    Each(Vec<Reading<'a>>),
    /// The values that a multipart upload's first request may have had, all with the same effect. A policy condition
    /// uses the one most favourable to the client.
    AnyOf(Vec<Reading<'a>>),
    /// The condition key's value is not known for this request, so the condition is no reason to refuse it.
    Unknown,
}

impl<'a> Values<'a> {
    pub(super) const MISSING: Self = Self::One(None);

    pub(super) fn of(value: impl Into<Cow<'a, str>>) -> Self {
        Self::One(Some(value.into()))
    }

    pub(super) fn of_option(value: Option<impl Into<Cow<'a, str>>>) -> Self {
        Self::One(value.map(Into::into))
    }

    pub(super) fn of_bool(value: bool) -> Self {
        Self::of(if value { "true" } else { "false" })
    }

    /// The values of the tags named `name`. Condition keys ignore letter case but tags do not, so several tags can
    /// match one name.
    pub(super) fn of_tag(tags: &Tags, name: &str) -> Self {
        let lower = name.to_lowercase();
        let named = tags.0.iter().filter(|(key, _)| key.to_lowercase() == lower);
        let values: Vec<_> = named.map(|(_, value)| Some(value.clone().into())).collect();
        if values.is_empty() {
            Self::MISSING
        } else {
            Self::Each(values)
        }
    }
}

impl ConditionKey {
    pub(super) fn values<'a>(&self, request: &PolicyRequest<'a>) -> Values<'a> {
        let (listing, signature) = (request.listing, request.signature);
        let date = |unix_s: u64| iso_date(unix_s.saturating_mul(1_000));
        match self.fact {
            Fact::CurrentTime => Values::of(date(request.now_s)),
            Fact::EpochTime => Values::of(request.now_s.to_string()),
            Fact::SecureTransport => Values::of_bool(request.is_tls),
            Fact::TlsVersion => Values::of_option(request.tls_version),
            Fact::SourceIp => Values::of_option(request.source.map(|address| address.to_canonical().to_string())),
            Fact::Referer => Values::of_option(request.referer),
            Fact::UserAgent => Values::of_option(request.user_agent),
            // `aws:userid` is missing for an unsigned request here; `Condition::values` decides whether it reads as
            // `anonymous`.
            Fact::UserId => Values::of_option(request.principal),
            Fact::UserName => Values::of_option(request.user),
            Fact::PrincipalArn => Values::of_option(match request.role {
                Some(role) => Some(["arn:aws:iam:::role/", role].concat()),
                None => (request.user.or(request.principal)).map(|name| ["arn:aws:iam:::user/", name].concat()),
            }),
            Fact::PrincipalAccount => Values::of(request.principal.map_or(ANONYMOUS, |_| ACCOUNT)),
            Fact::PrincipalType => Values::of(match (request.principal, request.role) {
                (None, _) => "Anonymous",
                (_, Some(_)) => "AssumedRole",
                (_, None) => "User",
            }),
            // For an unsigned request, the key counts both as missing and as false. AWS omits it, and unsigned requests
            // would then pass a `Deny` that only means to spare AWS's services.
            Fact::IsAwsService if request.principal.is_none() => Values::Each(vec![None, Some("false".into())]),
            Fact::IsAwsService => Values::of_bool(false),
            Fact::HasMfa => Values::of_option(request.token_issued_s.map(|_| "false")),
            Fact::TokenIssueTime => Values::of_option(request.token_issued_s.map(date)),
            Fact::Claim => {
                let (claims, wanted) = (request.claims, self.suffix());
                let exact = claims.iter().find(|(name, _)| name == wanted);
                let claim = exact.or_else(|| claims.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted)));
                let values = claim.into_iter().flat_map(|(_, values)| values);
                Values::Set(values.map(|value| value.as_str().into()).collect())
            }
            Fact::ResourceAccount => Values::of(ACCOUNT),
            Fact::Region => Values::of(request.region),
            Fact::SignatureVersion => {
                Values::of_option(signature.map(|signature| signature.signed_s.map_or("AWS", |_| "AWS4-HMAC-SHA256")))
            }
            Fact::AuthType => Values::of_option(signature.map(|signature| match signature.auth_type {
                AuthType::Header => "REST-HEADER",
                AuthType::Query => "REST-QUERY-STRING",
                AuthType::Form => "POST",
            })),
            // A SigV2 signature has the age 0, as in AWS, because it does not say when it was made.
            Fact::SignatureAge => Values::of_option(signature.map(|signature| {
                let age_s = request.now_s.saturating_sub(signature.signed_s.unwrap_or(u64::MAX));
                age_s.saturating_mul(1_000).to_string()
            })),
            Fact::ContentSha256 => content_sha256(request),
            Fact::Prefix => Values::of_option(listing.map(|listing| listing.prefix)),
            Fact::Delimiter => Values::of_option(listing.map(|listing| listing.delimiter).filter(|it| !it.is_empty())),
            Fact::MaxKeys => Values::of_option(listing.map(|listing| listing.keys_max.to_string())),
            Fact::ObjectTag | Fact::Write(WriteFact::RequestTag) if self.lacks_exact_tag(request) => Values::MISSING,
            Fact::ObjectTag => request
                .object_tags
                .map_or(Values::MISSING, |tags| Values::of_tag(tags.ask(), self.suffix())),
            Fact::Version => Values::of_option(request.version.map(|version| version.to_string())),
            Fact::Write(fact) => fact.values(request, self.suffix()),
            Fact::Absent(_) => Values::MISSING,
        }
    }

    fn lacks_exact_tag(&self, request: &PolicyRequest<'_>) -> bool {
        if !self.is_case_sensitive() {
            return false;
        }
        let name = self.suffix();
        if self.fact == Fact::ObjectTag {
            return request.object_tags.is_some_and(|tags| !tags.ask().0.contains_key(name));
        }
        matches!(WriteFact::RequestTagKeys.values(request, ""), Values::Set(keys) if keys.iter().all(|key| key != name))
    }

    /// The key's value as a policy variable, or `None` if it has none or several.
    pub(super) fn variable<'a>(&self, request: &PolicyRequest<'a>) -> Reading<'a> {
        match self.values(request) {
            Values::One(value) => value,
            Values::Implied(value) => Some(value),
            // An empty claim counts as missing, because `home/${jwt:name}*` would otherwise match everybody's folder.
            Values::Set(mut values) if values.len() == 1 => values.pop().filter(|value| !value.is_empty()),
            Values::Each(mut readings) if readings.len() == 1 => readings.pop()?,
            _ => None,
        }
    }
}

/// The value of the condition key `s3:x-amz-content-sha256`. It is `UNSIGNED-PAYLOAD` unless the signature is in the
/// header, because the holder of a presigned URL can send any hash.
fn content_sha256<'a>(request: &PolicyRequest<'a>) -> Values<'a> {
    let Some(signature) = request.signature else {
        return Values::MISSING;
    };
    match request.content_sha256 {
        _ if signature.auth_type != AuthType::Header => Values::of(UNSIGNED_PAYLOAD),
        Some(sent) if sent.starts_with("STREAMING-UNSIGNED") => {
            Values::Each(vec![Some(sent.into()), Some(UNSIGNED_PAYLOAD.into())])
        }
        sent => Values::of_option(sent),
    }
}
