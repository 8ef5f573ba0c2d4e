//! Translates the conditions and variables of MinIO's policies.
//!
//! **Invariant**: only what both stores evaluate alike is passed on. They differ on tags, for example: MinIO takes
//! those of a put for the existing ones.

use serde_json::{Map, Value};

use super::actions::matches;

const LISTINGS: &[&str] = &["ListBucket", "ListBucketVersions", "ListBucketMultipartUploads"];
const PUTS: &[&str] = &["PutObject"];
const STRINGS: &str = "StringEquals StringNotEquals StringEqualsIgnoreCase StringNotEqualsIgnoreCase StringLike \
    StringNotLike";
const STRINGS_OR_NULL: &str = "StringEquals StringNotEquals StringLike StringNotLike Null";
const NUMBERS: &str = "NumericEquals NumericNotEquals NumericLessThan NumericLessThanEquals NumericGreaterThan \
    NumericGreaterThanEquals";
const DATES: &str = "DateEquals DateNotEquals DateLessThan DateLessThanEquals DateGreaterThan DateGreaterThanEquals";

/// Each key with its operators, and with the actions that have it. No actions: all have it.
const SHARED_KEYS: &[(&str, &str, &[&str])] = &[
    ("aws:SourceIp", "IpAddress NotIpAddress", &[]),
    ("aws:SecureTransport", "Bool", &[]),
    ("aws:CurrentTime", DATES, &[]),
    ("aws:EpochTime", NUMBERS, &[]),
    ("aws:Referer", STRINGS, &[]),
    ("aws:UserAgent", STRINGS, &[]),
    ("s3:signatureversion", STRINGS, &[]),
    ("s3:authType", STRINGS, &[]),
    ("s3:prefix", STRINGS, LISTINGS),
    ("s3:delimiter", STRINGS, LISTINGS),
    ("s3:max-keys", NUMBERS, LISTINGS),
    ("s3:x-amz-server-side-encryption", STRINGS_OR_NULL, PUTS),
    ("s3:x-amz-server-side-encryption-aws-kms-key-id", STRINGS_OR_NULL, PUTS),
];

/// Fills in the name of the user, which an imported key does not have. `None`: the request is not signed.
pub(super) fn fill_in(text: &str, user: Option<&str>) -> Result<String, String> {
    let mut filled = text.to_owned();
    if let Some(user) = user {
        filled = filled.replace("${aws:username}", user).replace("${aws:userid}", user);
    }
    // MinIO's own users have no claims, so it leaves these variables as text.
    let is_text = |rest: &str| rest.starts_with("jwt:") || rest.starts_with("ldap:");
    if !filled.split("${").skip(1).all(is_text) {
        return Err(format!("the variable in {text}"));
    }
    Ok(filled.replace("${", "${$}{"))
}

/// The `Condition` of a statement about these actions. `None`: it never holds. An error names what cannot be expressed.
pub(super) fn translate(
    given: &Value,
    actions: &[&str],
    user: Option<&str>,
) -> Result<Option<Map<String, Value>>, String> {
    let mut translated = Map::new();
    let mut can_hold = true;
    for (operator, keys) in members(given)? {
        for (key, values) in members(keys)? {
            let inexpressible = || format!("the condition {operator} on {key}");
            let values = texts(values).into_iter().map(|value| fill_in(&value, user));
            let values = values.collect::<Result<Vec<_>, _>>()?;
            let is_among = |operators: &str| operators.split_ascii_whitespace().any(|known| known == operator);
            let if_missing = operator.contains("Not") || (operator == "Null" && values == ["true"]);
            if is_among(STRINGS) && (key.starts_with("jwt:") || key.starts_with("ldap:")) {
                can_hold &= if_missing;
                continue;
            }
            if let Some(user) = user.filter(|_| is_among(STRINGS) && (key == "aws:username" || key == "aws:userid")) {
                can_hold &= values.iter().any(|value| fits(operator, value, user)) != operator.contains("Not");
                continue;
            }
            let shared = SHARED_KEYS.iter().find(|(name, ..)| name.eq_ignore_ascii_case(key));
            let &(name, _, its_actions) = shared.filter(|row| is_among(row.1)).ok_or_else(inexpressible)?;
            // MinIO gives a missing header the empty value, and Holdfast none.
            if matches!(name, "aws:Referer" | "aws:UserAgent") && values.iter().any(|value| fits(operator, value, "")) {
                return Err(inexpressible());
            }
            if its_actions.is_empty() || its_actions.iter().any(|action| actions.contains(action)) {
                translated.entry(operator).or_insert(Value::Null)[name] = values.into();
            } else {
                can_hold &= if_missing;
            }
        }
    }
    Ok(can_hold.then_some(translated))
}

/// Whether translated conditions let a client list the top of a bucket.
pub(super) fn admits_empty_prefix(conditions: &Map<String, Value>) -> bool {
    conditions.iter().all(|(operator, keys)| {
        let values = texts(&keys["s3:prefix"]);
        values.is_empty() || values.iter().any(|value| fits(operator, value, "")) != operator.contains("Not")
    })
}

fn fits(operator: &str, value: &str, actual: &str) -> bool {
    if operator.ends_with("Like") {
        matches(value, actual)
    } else if operator.ends_with("IgnoreCase") {
        value.to_lowercase() == actual.to_lowercase()
    } else {
        value == actual
    }
}

fn members(value: &Value) -> Result<impl Iterator<Item = (&String, &Value)>, String> {
    if !value.is_object() && !value.is_null() {
        return Err("a malformed condition".to_owned());
    }
    Ok(value.as_object().into_iter().flatten())
}

/// The entries of an element that holds one value or a list.
pub(super) fn entries(element: &Value) -> &[Value] {
    match element {
        Value::Null => &[],
        Value::Array(values) => values,
        value => std::slice::from_ref(value),
    }
}

pub(super) fn texts(element: &Value) -> Vec<String> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    entries(element).iter().map(text).collect()
}
