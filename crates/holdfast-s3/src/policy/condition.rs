//! The conditions of a statement: an operator, a key, and the values of which one must fit.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::net::IpAddr;

use ipnet::IpNet;

use crate::policy::PolicyRequest;
use crate::policy::pattern::{Budget, Pattern, Syntax};
use crate::tags::Tags;
use crate::time::{iso_date, parse_iso_date};
use crate::{headers, url};

/// What a condition can ask of a request. Every front end knows all of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ConditionKey {
    CurrentTime,
    EpochTime,
    SecureTransport,
    SourceIp,
    Referer,
    UserAgent,
    UserId,
    UserName,
    PrincipalArn,
    Prefix,
    Delimiter,
    MaxKeys,
    Header(&'static str),
    /// The keys for tags are no variables. The name of their tag stands in the condition.
    ObjectTag,
    RequestTag,
    RequestTagKeys,
}

const KEYS: [(&str, ConditionKey); 12] = [
    ("aws:CurrentTime", ConditionKey::CurrentTime),
    ("aws:EpochTime", ConditionKey::EpochTime),
    ("aws:SecureTransport", ConditionKey::SecureTransport),
    ("aws:SourceIp", ConditionKey::SourceIp),
    ("aws:Referer", ConditionKey::Referer),
    ("aws:UserAgent", ConditionKey::UserAgent),
    ("aws:userid", ConditionKey::UserId),
    ("aws:username", ConditionKey::UserName),
    ("aws:PrincipalArn", ConditionKey::PrincipalArn),
    ("s3:prefix", ConditionKey::Prefix),
    ("s3:delimiter", ConditionKey::Delimiter),
    ("s3:max-keys", ConditionKey::MaxKeys),
];

const COPY_SOURCE: &str = "x-amz-copy-source";
/// With `s3:` before it, each of these headers is a key.
const HEADERS: &str = "x-amz-acl x-amz-grant-read x-amz-grant-write x-amz-grant-read-acp x-amz-grant-write-acp \
    x-amz-grant-full-control x-amz-object-ownership x-amz-copy-source x-amz-metadata-directive x-amz-storage-class \
    x-amz-website-redirect-location x-amz-server-side-encryption x-amz-server-side-encryption-aws-kms-key-id \
    x-amz-server-side-encryption-customer-algorithm";

/// The value as the operation understands it, so that no other spelling gets round a `Deny`.
fn header_value<'a>(name: &str, request: &PolicyRequest<'a>) -> Option<Cow<'a, str>> {
    let value = headers::value(request.headers?, name).filter(|value| !value.is_empty())?;
    Some(match name {
        "x-amz-acl" => value.to_ascii_lowercase().into(),
        "x-amz-storage-class" => value.to_ascii_uppercase().into(),
        COPY_SOURCE => {
            let path = url::decode(value.split("?versionId=").next()?).ok()?;
            path.trim_start_matches('/').to_owned().into()
        }
        _ => value,
    })
}

impl ConditionKey {
    pub(super) fn parse(name: &str) -> Result<Self, String> {
        let known = KEYS.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
        let is_named = |header: &&str| name.eq_ignore_ascii_case(&format!("s3:{header}"));
        let header = || HEADERS.split(' ').find(is_named).map(Self::Header);
        known.map(|(_, key)| *key).or_else(header).ok_or_else(|| {
            format!(
                "the key {name} is not implemented; there are {}, headers such as s3:x-amz-acl, and tags",
                KEYS.map(|(name, _)| name).join(", ")
            )
        })
    }

    /// The key of a condition, and the tag that it names.
    fn parse_with_tag(name: &str) -> Result<(Self, &str), String> {
        let (key, tag) = name.split_once('/').unwrap_or((name, ""));
        match (key.to_ascii_lowercase().as_str(), tag.is_empty()) {
            ("s3:existingobjecttag", false) => Ok((Self::ObjectTag, tag)),
            ("s3:requestobjecttag", false) => Ok((Self::RequestTag, tag)),
            ("s3:requestobjecttagkeys", true) => Ok((Self::RequestTagKeys, "")),
            _ => Ok((Self::parse(name)?, "")),
        }
    }

    /// A value of a policy, spelt as [`Self::value`] spells it.
    fn normalized(self, value: &str) -> Cow<'_, str> {
        match (
            self,
            value
                .strip_prefix("arn:aws:iam::")
                .and_then(|rest| rest.split_once(':')),
        ) {
            (Self::PrincipalArn, Some((_account, path))) => ["arn:aws:iam:::", path].concat().into(),
            (Self::Header(COPY_SOURCE), _) => value.trim_start_matches('/').into(),
            _ => value.into(),
        }
    }

    pub(super) fn value<'a>(self, request: &PolicyRequest<'a>) -> Option<Cow<'a, str>> {
        Some(match self {
            Self::CurrentTime => iso_date(request.now_s * 1_000).into(),
            Self::EpochTime => request.now_s.to_string().into(),
            Self::SecureTransport => if request.is_tls { "true" } else { "false" }.into(),
            Self::SourceIp => request.source?.to_canonical().to_string().into(),
            Self::Referer => request.referer?.into(),
            Self::UserAgent => request.user_agent?.into(),
            Self::UserId => request.principal?.into(),
            Self::UserName => request.user?.into(),
            Self::PrincipalArn => match request.role {
                Some(role) => ["arn:aws:iam:::role/", role].concat().into(),
                None => ["arn:aws:iam:::user/", request.user.or(request.principal)?]
                    .concat()
                    .into(),
            },
            Self::Header(name) => header_value(name, request)?,
            Self::ObjectTag | Self::RequestTag | Self::RequestTagKeys => return None,
            Self::Prefix => request.listing?.prefix.into(),
            Self::Delimiter => Some(request.listing?.delimiter)
                .filter(|delimiter| !delimiter.is_empty())?
                .into(),
            Self::MaxKeys => request.listing?.keys_max.to_string().into(),
        })
    }
}

#[derive(Debug)]
pub(super) struct Condition {
    key: ConditionKey,
    tag: String,
    tests: Vec<Test>,
    is_negated: bool,
    /// Of a key with several values, all must pass. Otherwise one is enough.
    needs_all: bool,
    /// The result for a request without the key.
    if_missing: bool,
}

#[derive(Debug)]
enum Test {
    Like(Pattern),
    /// In lower case.
    AnyCase(String),
    /// A number, or a date as Unix seconds.
    Compared(fn(Ordering) -> bool, u64),
    Within(IpNet),
    /// `Null`: whether a key that is there passes.
    Present(bool),
}

impl Condition {
    pub(super) fn parse(operator: &str, key: &str, values: &[String], has_variables: bool) -> Result<Self, String> {
        let (set, name) = operator.split_once(':').unwrap_or(("", operator));
        let base = name
            .strip_suffix("IfExists")
            .filter(|base| *base != "Null")
            .unwrap_or(name);
        let positive = match base {
            "StringNotEquals"
            | "StringNotEqualsIgnoreCase"
            | "StringNotLike"
            | "ArnNotEquals"
            | "ArnNotLike"
            | "NumericNotEquals"
            | "DateNotEquals"
            | "NotIpAddress" => base.replace("Not", ""),
            _ => base.to_owned(),
        };
        let (key, tag) = ConditionKey::parse_with_tag(key)?;
        let tests = values
            .iter()
            .map(|value| Test::parse(&positive, &key.normalized(value), has_variables))
            .collect::<Result<Vec<_>, _>>()?;
        let is_negated = positive != base;
        let if_missing = match set {
            "" => is_negated || tests.iter().any(|test| matches!(test, Test::Present(false))),
            "ForAllValues" => true,
            "ForAnyValue" => false,
            _ => return Err(format!("there is no operator {operator}")),
        };
        Ok(Self {
            key,
            tag: tag.to_owned(),
            tests,
            is_negated,
            needs_all: set == "ForAllValues" || (set.is_empty() && is_negated),
            if_missing: if_missing || base != name,
        })
    }

    /// Whether it asks about a header that only the first request of an upload has.
    pub(super) fn is_on_new_object(&self) -> bool {
        matches!(self.key, ConditionKey::Header(name) if name != COPY_SOURCE)
            || matches!(self.key, ConditionKey::RequestTag | ConditionKey::RequestTagKeys)
    }

    pub(super) fn holds(&self, request: &PolicyRequest<'_>, budget: &Budget) -> bool {
        // The usual conditions on time and address need not print the value and parse it again.
        match (self.key, &self.tests[..], request.source) {
            (ConditionKey::CurrentTime, [Test::Compared(fits, bound)], _) => {
                return fits(request.now_s.cmp(bound)) != self.is_negated;
            }
            (ConditionKey::SourceIp, [Test::Within(network)], Some(address)) => {
                return network.contains(&address.to_canonical()) != self.is_negated;
            }
            _ => {}
        }
        let passes = |value: &str| {
            let fits = |test: &Test| budget.spend(1 + value.len() / 16) && test.passes(value, request, budget);
            self.tests.iter().any(fits) != self.is_negated
        };
        let tags = match (self.key, request.request_tags) {
            (ConditionKey::ObjectTag, _) => request.object_tags.map(|tags| Cow::Borrowed(tags.ask())),
            (ConditionKey::RequestTag | ConditionKey::RequestTagKeys, Some(tags)) => Some(Cow::Borrowed(tags)),
            (ConditionKey::RequestTag | ConditionKey::RequestTagKeys, None) => request
                .headers
                .and_then(|sent| Tags::from_headers(sent).ok())
                .map(Cow::Owned),
            _ => return self.key.value(request).map_or(self.if_missing, |value| passes(&value)),
        };
        let Tags(tags) = &*tags.unwrap_or_default();
        match self.key {
            ConditionKey::RequestTagKeys if tags.is_empty() => self.if_missing,
            ConditionKey::RequestTagKeys if self.needs_all => tags.keys().all(|key| passes(key)),
            ConditionKey::RequestTagKeys => tags.keys().any(|key| passes(key)),
            _ => tags.get(&self.tag).map_or(self.if_missing, |value| passes(value)),
        }
    }

    /// Whether only fixed keys or networks pass, as in AWS's "The meaning of public".
    pub(super) fn excludes_strangers(&self) -> bool {
        let is_narrow = |test: &Test| match (self.key, test) {
            (ConditionKey::SourceIp, Test::Within(network)) => network.prefix_len() >= network.max_prefix_len() / 4,
            (ConditionKey::UserId | ConditionKey::UserName | ConditionKey::PrincipalArn, Test::Like(pattern)) => {
                pattern.is_fixed()
            }
            _ => false,
        };
        !self.is_negated && !self.if_missing && self.tests.iter().all(is_narrow)
    }
}

impl Test {
    fn parse(operator: &str, value: &str, has_variables: bool) -> Result<Self, String> {
        let invalid = |kind: &str| format!("{operator} needs {kind}, not {value:?}");
        let truth = || {
            value
                .to_ascii_lowercase()
                .parse::<bool>()
                .map_err(|_| invalid("true or false"))
        };
        let order = match operator {
            "ArnEquals" | "ArnLike" if !value.starts_with("arn:") && value != "*" => return Err(invalid("an ARN")),
            // As in AWS, `ArnEquals` has wildcards, too.
            "StringEquals" | "StringLike" | "ArnEquals" | "ArnLike" => {
                return Pattern::parse(
                    value,
                    Syntax {
                        has_wildcards: operator != "StringEquals",
                        has_variables,
                    },
                )
                .map(Self::Like);
            }
            "StringEqualsIgnoreCase" if value.contains("${") => return Err(invalid("a text without variables")),
            "StringEqualsIgnoreCase" => return Ok(Self::AnyCase(value.to_lowercase())),
            "Bool" => return Ok(Self::AnyCase(truth()?.to_string())),
            "Null" => return Ok(Self::Present(!truth()?)),
            "IpAddress" => {
                let network = value.parse().or_else(|_| value.parse::<IpAddr>().map(IpNet::from));
                return network
                    .map(Self::Within)
                    .map_err(|_| invalid("an address such as 192.0.2.0/24"));
            }
            _ => operator
                .strip_prefix("Numeric")
                .or_else(|| operator.strip_prefix("Date")),
        };
        let fits = match order {
            Some("Equals") => Ordering::is_eq,
            Some("LessThan") => Ordering::is_lt,
            Some("LessThanEquals") => Ordering::is_le,
            Some("GreaterThan") => Ordering::is_gt,
            Some("GreaterThanEquals") => Ordering::is_ge,
            _ => return Err(format!("the operator {operator} is not implemented")),
        };
        let bound =
            number_or_date(value).ok_or_else(|| invalid("a whole number, or a date such as 2030-01-31T00:00:00Z"))?;
        Ok(Self::Compared(fits, bound))
    }

    fn passes(&self, value: &str, request: &PolicyRequest<'_>, budget: &Budget) -> bool {
        match self {
            Self::Like(pattern) => pattern.matches(value, request, budget),
            Self::AnyCase(lower) => value.to_lowercase() == *lower,
            Self::Compared(fits, bound) => number_or_date(value).is_some_and(|number| fits(number.cmp(bound))),
            Self::Within(network) => value.parse::<IpAddr>().is_ok_and(|address| network.contains(&address)),
            Self::Present(passes) => *passes,
        }
    }
}

fn number_or_date(text: &str) -> Option<u64> {
    text.parse()
        .ok()
        .or_else(|| parse_iso_date(text))
        .or_else(|| parse_iso_date(&format!("{text}T00:00:00Z")))
}
