//! The conditions of a policy statement: an operator, a key, and the values of which one must match.

use std::cmp::Ordering;
use std::net::IpAddr;

use ipnet::IpNet;

use crate::encoding::time::parse_iso_date;
use crate::model::acl::AclPermission::FullControl;
use crate::policy::context::{ANONYMOUS, Reading, Values};
use crate::policy::keys::{ConditionKey, Fact, WriteFact};
use crate::policy::pattern::{Budget, Pattern, Syntax};
use crate::policy::principal::{Principal, is_partition};
use crate::policy::{Permission, PolicyRequest};

#[derive(Debug)]
pub(super) struct Condition {
    pub(super) key: ConditionKey,
    pub(super) tests: Vec<Test>,
    pub(super) is_negated: bool,
    /// Whether all of a request's values for a multivalued key must pass the condition. If false, one is enough.
    needs_all: bool,
    /// The condition's result for a request that lacks the key.
    pub(super) if_missing: bool,
    /// Whether one of the condition's values is `anonymous`, which stands for requests without a signature.
    names_anonymous: bool,
}

#[derive(Debug)]
pub(super) enum Test {
    Like(Pattern),
    /// Matches a text in any letter case. The text is stored in lower case.
    AnyCase(String),
    AnyCaseWithVariables(Pattern),
    /// Compares the request's value with a number, or with a date in Unix seconds.
    Compared(fn(Ordering) -> bool, f64),
    Within(IpNet),
    /// Matches the one user, key, role or session that an ARN or a `UserId` names, however the client's own is spelled.
    Names(Principal),
    /// The operator `Null`, with its result for a request that has the key.
    Present(bool),
}

impl Condition {
    pub(super) fn parse(
        operator: &str,
        key: ConditionKey,
        values: &[String],
        has_variables: bool,
    ) -> Result<Self, String> {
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
        let mut tests = Vec::new();
        for value in values {
            if positive.starts_with("Arn") && !value.starts_with("arn:") && value != "*" {
                return Err(format!("{positive} needs an ARN, not {value:?}"));
            }
            for value in normalized(key.fact, value) {
                tests.push(Test::parse(&positive, key.fact, &value, has_variables)?);
            }
        }
        let is_negated = positive != base;
        let if_missing = match set {
            "" => is_negated || tests.iter().any(|test| matches!(test, Test::Present(false))),
            "ForAllValues" => true,
            "ForAnyValue" => false,
            _ => return Err(format!("there is no operator {operator}")),
        };
        Ok(Self {
            key,
            tests,
            is_negated,
            needs_all: set == "ForAllValues" || (set.is_empty() && is_negated),
            if_missing: if_missing || base != name,
            names_anonymous: values.iter().any(|value| value.eq_ignore_ascii_case(ANONYMOUS)),
        })
    }

    pub(super) fn holds(&self, request: &PolicyRequest<'_>, effect: Permission, budget: &Budget) -> bool {
        // Fast path: evaluates the usual conditions on time and address without printing the value and parsing it
        // again.
        match (self.key.fact, &self.tests[..], request.source) {
            (Fact::CurrentTime, [Test::Compared(fits, bound)], _) => {
                return fits((request.now_s as f64).total_cmp(bound)) != self.is_negated;
            }
            (Fact::SourceIp, [Test::Within(network)], Some(address)) => {
                return network.contains(&address.to_canonical()) != self.is_negated;
            }
            _ if !budget.spend(self.key.lookup_steps()) => return false,
            _ => {}
        }
        let passes = |value: &str| {
            let fits = |test: &Test| budget.spend(1 + value.len() / 16) && test.passes(value, request, budget);
            self.tests.iter().any(fits) != self.is_negated
        };
        let holds = |reading: &Reading<'_>| reading.as_deref().map_or(self.if_missing, passes);
        let denies = effect == Permission::Denied;
        if denies && self.fits_full_control(request, passes) {
            return true;
        }
        // A user's path can only restrict. Its ARN has never had one, and stored policies must not begin to grant more.
        if self.key.fact == Fact::PrincipalArn
            && denies != self.is_negated
            && request.role.is_none()
            && !request.user_path.is_empty()
            && let Some(user) = request.user
            && passes(&["arn:aws:iam:::user", request.user_path, user].concat()) == denies
        {
            return denies;
        }
        match self.values(request) {
            Values::One(reading) => holds(&reading),
            Values::Implied(_) if self.is_null() => self.if_missing,
            Values::Implied(value) => passes(&value),
            Values::Set(values) if values.is_empty() => self.if_missing,
            Values::Set(values) if self.needs_all => values.iter().all(|value| passes(value)),
            Values::Set(values) => values.iter().any(|value| passes(value)),
            Values::Each(readings) if denies => readings.iter().any(holds),
            Values::AnyOf(readings) if !denies => readings.iter().any(holds),
            Values::Each(readings) | Values::AnyOf(readings) => readings.iter().all(holds),
            Values::Unknown => !denies,
        }
    }

    /// Whether a `FULL_CONTROL` grant in the request matches this condition on another grant header. `FULL_CONTROL`
    /// includes the other permissions, so it must not evade a `Deny` on one of them. But clients routinely give it to
    /// the owner, so a user counts only if the condition names it, and not for `Null` or a negation.
    fn fits_full_control(&self, request: &PolicyRequest<'_>, passes: impl Fn(&str) -> bool) -> bool {
        if !matches!(self.key.fact, Fact::Write(WriteFact::Grant(permission)) if permission != FullControl) {
            return false;
        }
        let Values::Each(grantees) = WriteFact::Grant(FullControl).values(request, "") else {
            return false;
        };
        let counts_users = !self.is_negated && !self.is_null();
        let mut grantees = grantees.iter().filter_map(Option::as_deref);
        grantees.any(|grantee| (counts_users || grantee.starts_with("uri=")) && passes(grantee))
    }

    fn values<'a>(&self, request: &PolicyRequest<'a>) -> Values<'a> {
        let missing_or = |value: &'static str| Values::Each(vec![None, Some(value.into())]);
        match self.key.fact {
            // Unless the condition names `anonymous`, an unsigned request counts both as having that user id and as
            // having none. Stored policies distinguish unsigned requests by `Null` or by `*`, and must not begin to
            // admit them.
            Fact::UserId if request.principal.is_none() && !self.is_null() => {
                if self.names_anonymous {
                    Values::of(ANONYMOUS)
                } else {
                    missing_or(ANONYMOUS)
                }
            }
            // For `Null`, an empty prefix counts both as missing and as present, because it is the same listing as one
            // without a prefix.
            Fact::Prefix if self.is_null() && request.listing.is_some_and(|listing| listing.prefix.is_empty()) => {
                missing_or("")
            }
            Fact::Write(fact) => match self.key.values(request) {
                // The operator `Null` treats a multipart upload's value as either missing or present if a default may
                // have set it, because the upload does not store whether its first request had the header.
                Values::One(Some(value))
                    if self.is_null() && request.continues_upload && fact.may_be_implied(&value) =>
                {
                    Values::AnyOf(vec![None, Some(value)])
                }
                // An implied KMS key also counts as missing for a pattern such as `key/*`, because a request that names
                // no key does not meet a policy that demands one.
                Values::Implied(name) if fact == WriteFact::KmsKey && !self.patterns().all(Pattern::is_fixed) => {
                    Values::Each(vec![None, Some(name)])
                }
                values => values,
            },
            _ => self.key.values(request),
        }
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(self.tests.first(), Some(Test::Present(_)))
    }

    /// The condition keys that the condition uses: its own key, and the variables in its values.
    pub(super) fn keys(&self) -> impl Iterator<Item = &ConditionKey> {
        self.patterns().flat_map(Pattern::variables).chain([&self.key])
    }

    pub(super) fn patterns(&self) -> impl Iterator<Item = &Pattern> {
        self.tests.iter().filter_map(|test| match test {
            Test::Like(pattern) | Test::AnyCaseWithVariables(pattern) => Some(pattern),
            _ => None,
        })
    }

    /// Whether only fixed clients or networks pass the condition, as in AWS's "The meaning of public".
    pub(super) fn excludes_strangers(&self) -> bool {
        let is_narrow = |test: &Test| match (self.key.fact, test) {
            (Fact::SourceIp, Test::Within(network)) => network.prefix_len() >= network.max_prefix_len() / 4,
            (
                Fact::UserId | Fact::UserName | Fact::PrincipalArn | Fact::PrincipalAccount | Fact::Claim,
                Test::Like(pattern),
            ) => pattern.is_fixed(),
            (Fact::Absent(_), _) | (_, Test::Names(_)) => true,
            _ => false,
        };
        let admits_anonymous = self.names_anonymous && matches!(self.key.fact, Fact::UserId | Fact::PrincipalAccount);
        !self.is_negated && !self.if_missing && !admits_anonymous && self.tests.iter().all(is_narrow)
    }

    /// Whether only requests without a signature pass the condition.
    pub(super) fn excludes_keys(&self) -> bool {
        self.key.fact == Fact::PrincipalType && self.names_anonymous && !self.is_negated && self.tests.len() == 1
    }

    pub(super) fn networks(&self) -> impl Iterator<Item = IpNet> {
        self.tests.iter().filter_map(|test| match test {
            Test::Within(network) => Some(*network),
            _ => None,
        })
    }
}

/// Normalises a value in a policy to the spelling that a request's value has.
pub(super) fn normalized(fact: Fact, value: &str) -> Vec<String> {
    match (fact, &value.splitn(6, ':').collect::<Vec<_>>()[..]) {
        (Fact::PrincipalArn, ["arn", partition, "iam", "", _account, path]) if is_partition(partition) => {
            vec![["arn:aws:iam:::", *path].concat()]
        }
        (Fact::Write(fact), _) => fact.normalized(value),
        _ => vec![value.to_owned()],
    }
}

impl Test {
    fn parse(operator: &str, fact: Fact, value: &str, has_variables: bool) -> Result<Self, String> {
        let invalid = |kind: &str| format!("{operator} needs {kind}, not {value:?}");
        let truth = || {
            value
                .to_ascii_lowercase()
                .parse::<bool>()
                .map_err(|_| invalid("true or false"))
        };
        let pattern = |has_wildcards| {
            let syntax = Syntax {
                has_wildcards,
                has_variables,
            };
            Pattern::parse(value, syntax)
        };
        let user_id = match operator {
            _ if fact != Fact::UserId => None,
            "StringEquals" | "StringLike" => Principal::of_user_id(value),
            "StringEqualsIgnoreCase" => Principal::of_user_id(&value.to_ascii_uppercase()),
            _ => None,
        };
        if let Some(user) = user_id {
            return Ok(Self::Names(user));
        }
        let order = match operator {
            // Only `StringEquals` is without wildcards: as in AWS, `ArnEquals` has them, too.
            "StringEquals" | "StringLike" | "ArnEquals" | "ArnLike" => {
                return match Principal::of_arn(value).filter(|_| fact == Fact::PrincipalArn) {
                    None | Some(Principal::Everybody | Principal::Account) => {
                        pattern(operator != "StringEquals").map(Self::Like)
                    }
                    Some(principal) => Ok(Self::Names(principal)),
                };
            }
            "StringEqualsIgnoreCase" if value.contains("${") => return pattern(false).map(Self::AnyCaseWithVariables),
            "StringEqualsIgnoreCase" => return Ok(Self::AnyCase(value.to_lowercase())),
            "Bool" => return Ok(Self::AnyCase(truth()?.to_string())),
            "Null" => return Ok(Self::Present(!truth()?)),
            "IpAddress" => {
                let network = value.parse().or_else(|_| value.parse::<IpAddr>().map(IpNet::from));
                return network
                    .map(Self::Within)
                    .map_err(|_| invalid("an address such as 192.0.2.0/24"));
            }
            "BinaryEquals" => return Err("BinaryEquals cannot be used, because no key of S3 is binary".into()),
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
            _ => return Err(format!("there is no operator {operator}")),
        };
        let bound = number_or_date(value).ok_or_else(|| invalid("a number, or a date such as 2030-01-31T00:00:00Z"))?;
        Ok(Self::Compared(fits, bound))
    }

    pub(super) fn passes(&self, value: &str, request: &PolicyRequest<'_>, budget: &Budget) -> bool {
        match self {
            Self::Like(pattern) => pattern.matches(value, request, budget),
            Self::AnyCase(lower) => value.to_lowercase() == *lower,
            Self::AnyCaseWithVariables(pattern) => pattern
                .expand(request, budget)
                .is_some_and(|text| text.to_lowercase() == value.to_lowercase()),
            Self::Compared(fits, bound) => number_or_date(value).is_some_and(|number| fits(number.total_cmp(bound))),
            Self::Within(network) => value.parse::<IpAddr>().is_ok_and(|address| network.contains(&address)),
            Self::Names(principal) => principal.is(request, false),
            Self::Present(passes) => *passes,
        }
    }
}

fn number_or_date(text: &str) -> Option<f64> {
    let date = |rest| parse_iso_date(&format!("{text}{rest}"));
    let whole = (text.parse().ok()).or_else(|| ["", "T00:00:00Z", "-01T00:00:00Z"].into_iter().find_map(date));
    // Adding zero turns -0 into 0, which `total_cmp` would treat as different numbers.
    let decimal = || Some(text.parse::<f64>().ok().filter(|number| number.is_finite())? + 0.0);
    whole.map(|whole| whole as f64).or_else(decimal)
}
