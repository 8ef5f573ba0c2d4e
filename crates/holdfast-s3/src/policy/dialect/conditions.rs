//! Translates the conditions and variables of MinIO's policies.
//!
//! **Invariant**: only what both stores evaluate alike is passed on. MinIO confuses the tags of a write with the
//! object's existing tags, in both directions, so a condition key for tags is passed on only with the actions for which
//! it means what it says.

use serde_json::{Map, Value};

use super::actions::matches;
use crate::policy::plain_action;

const LISTINGS: &[&str] = &["ListBucket", "ListBucketVersions", "ListBucketMultipartUploads"];
const PUTS: &[&str] = &["PutObject"];
#[rustfmt::skip]
const OF_VERSIONS: &[&str] = &[
    "GetObjectVersion", "DeleteObjectVersion", "GetObjectVersionTagging", "PutObjectVersionTagging",
    "DeleteObjectVersionTagging", "GetObjectRetention", "PutObjectRetention", "GetObjectLegalHold", "PutObjectLegalHold",
];
const LOCKING: &[&str] = &["PutObject", "PutObjectRetention", "BypassGovernanceRetention"];
const STRINGS: &str = "StringEquals StringNotEquals StringEqualsIgnoreCase StringNotEqualsIgnoreCase StringLike \
    StringNotLike";
const STRINGS_OR_NULL: &str = "StringEquals StringNotEquals StringLike StringNotLike Null";
const NUMBERS: &str = "NumericEquals NumericNotEquals NumericLessThan NumericLessThanEquals NumericGreaterThan \
    NumericGreaterThanEquals";
const DATES: &str = "DateEquals DateNotEquals DateLessThan DateLessThanEquals DateGreaterThan DateGreaterThanEquals";
const STRING_SETS: &str = "StringEquals StringLike ForAllValues:StringEquals ForAllValues:StringLike";

/// The condition keys that MinIO and Holdfast share, each with its operators and the actions that have it. An empty
/// list stands for all actions.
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
    (VERSION_ID, STRINGS_OR_NULL, OF_VERSIONS),
    (LOCK_MODE, STRINGS, LOCKING),
    (LOCK_DAYS, NUMBERS, LOCKING),
];

const VERSION_ID: &str = "s3:versionid";
const LOCK_MODE: &str = "s3:object-lock-mode";
const LOCK_DAYS: &str = "s3:object-lock-remaining-retention-days";
/// The condition keys that have the empty value in MinIO where they are missing in Holdfast.
const NEVER_MISSING: [&str; 4] = ["aws:Referer", "aws:UserAgent", VERSION_ID, LOCK_MODE];

const READS_OF_TAGS: &str = "GetObject GetObjectTagging DeleteObjectTagging";
const WRITES_OF_TAGS: &str = "PutObject PutObjectTagging";

/// The condition keys on tags: MinIO's name, our name, the operators, and the only actions that a statement with the
/// key may have. A tag's name follows a `/`.
#[rustfmt::skip]
const TAG_KEYS: [(&str, &str, &str, &str); 3] = [
    ("s3:ExistingObjectTag/", "minio:ExistingObjectTag/", STRINGS_OR_NULL, READS_OF_TAGS),
    ("s3:RequestObjectTag/", "minio:RequestObjectTag/", STRINGS_OR_NULL, WRITES_OF_TAGS),
    ("s3:RequestObjectTagKeys", "s3:RequestObjectTagKeys", STRING_SETS, WRITES_OF_TAGS),
];

/// The kind of holder of the policy that a statement is in.
#[derive(Clone, Copy)]
pub(super) enum Subject<'a> {
    /// The policy applies to whichever user sends the request, so names and claims stay variables.
    AnyUser,
    /// The policy is for an access key imported from this MinIO user, whose name replaces the policy's variables.
    User(&'a str),
    /// A bucket policy. Its source store may not be MinIO, so a statement must also be safe with AWS's meaning of
    /// actions.
    Bucket,
}

/// Whether a condition key holds the user's name in MinIO, where `aws:username` and `aws:userid` both do, even for
/// service accounts. In Holdfast, `aws:userid` is the access key's id.
fn is_user_name(key: &str) -> bool {
    matches!(key, "aws:username" | "aws:userid")
}

fn is_claim(key: &str) -> bool {
    let is_plain = |name: &str| !name.is_empty() && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_');
    key.strip_prefix("jwt:").is_some_and(is_plain)
}

/// Whether only clients of an identity provider have the condition key `key`.
fn is_external(key: &str) -> bool {
    key.starts_with("jwt:") || key.starts_with("ldap:")
}

/// Our name for a condition key on tags, if both stores evaluate it alike with `operator` and all of `actions`.
fn tag_key(key: &str, operator: &str, actions: &[&str]) -> Option<String> {
    let (start, tag) = key.split_at(key.find('/').map_or(key.len(), |slash| slash + 1));
    let (_, ours, operators, its_actions) = TAG_KEYS.into_iter().find(|row| row.0 == start)?;
    let is_among = |words: &str, word: &str| words.split_ascii_whitespace().any(|known| known == word);
    let has_key = actions.iter().all(|action| is_among(its_actions, plain_action(action)));
    // Refuses a tag name with an empty, `.` or `..` segment, because MinIO looks a tag up by a path, in which such
    // segments may get lost.
    let is_clean = tag.is_empty() || tag.split('/').all(|part| !matches!(part, "" | "." | ".."));
    (has_key && is_clean && is_among(operators, operator)).then(|| [ours, tag].concat())
}

/// Translates the variables in a resource, or in a value of a condition.
pub(super) fn translate_variables(text: &str, subject: Subject<'_>) -> Result<String, String> {
    let mut pieces = text.split("${");
    let mut translated = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        match (piece.split_once('}'), subject) {
            (Some((key, rest)), Subject::User(name)) if is_user_name(key) => translated.extend([name, rest]),
            (Some((key, rest)), Subject::AnyUser) if is_user_name(key) => translated.extend(["${aws:username}", rest]),
            (Some((key, _)), Subject::AnyUser) if is_claim(key) => translated.extend(["${", piece]),
            // Keeps an identity provider's variable as literal text, as MinIO does with a variable that has no value.
            _ if is_external(piece) => translated.extend(["${$}{", piece]),
            _ => return Err(format!("the variable in {text}")),
        }
    }
    Ok(translated)
}

/// Translates the `Condition` of a statement about `actions`. Returns `None` if it never holds. An error names what
/// cannot be expressed.
pub(super) fn translate(
    given: &Value,
    actions: &[&str],
    subject: Subject<'_>,
) -> Result<Option<Map<String, Value>>, String> {
    let mut translated = Map::new();
    let mut can_hold = true;
    for (written, keys) in members(given)? {
        // Accepts set qualifiers only without a negation, because the two stores negate sets differently. `ForAnyValue`
        // then equals the plain operator.
        let unqualified = |qualifier: &str| written.strip_prefix(qualifier).filter(|rest| !rest.contains("Not"));
        let for_all = unqualified("ForAllValues:String").is_some();
        let operator = match unqualified("ForAnyValue:") {
            Some(plain) if plain.starts_with("String") => plain,
            _ => written.as_str(),
        };
        let is_among = |operators: &str| operators.split_ascii_whitespace().any(|known| known == operator);
        for (key, values) in members(keys)? {
            let inexpressible = || format!("the condition {written} on {key}");
            let values = texts(values)
                .into_iter()
                .map(|value| translate_variables(&value, subject));
            let mut values = values.collect::<Result<Vec<_>, _>>()?;
            // Sorts the values, whose order means nothing, because imports compare translations.
            values.sort_unstable();
            // Turns a comparison of `s3:versionid` with the empty string into `Null`, because in MinIO a request
            // without a version has the empty id.
            let (operator, values) = match operator {
                "StringEquals" | "StringNotEquals" if key.eq_ignore_ascii_case(VERSION_ID) && values == [""] => {
                    ("Null", vec![(operator == "StringEquals").to_string()])
                }
                _ => (operator, values),
            };
            let if_missing = for_all || operator.contains("Not") || (operator == "Null" && values == ["true"]);
            let of_tag = tag_key(key, operator, actions);
            let name = match subject {
                Subject::AnyUser | Subject::User(_) if of_tag.is_some() => of_tag.as_deref().unwrap_or_default(),
                Subject::AnyUser if is_claim(key) && (for_all || is_among(STRINGS)) => key.as_str(),
                _ if is_external(key) && (for_all || is_among(STRINGS)) => {
                    can_hold &= if_missing;
                    continue;
                }
                Subject::AnyUser if is_user_name(key) && is_among(STRINGS) => "aws:username",
                Subject::User(user) if is_user_name(key) && is_among(STRINGS) => {
                    can_hold &= values.iter().any(|value| fits(operator, value, user)) != operator.contains("Not");
                    continue;
                }
                _ => {
                    let shared = SHARED_KEYS.iter().find(|(name, ..)| name.eq_ignore_ascii_case(key));
                    let &(name, _, its_actions) = shared.filter(|row| is_among(row.1)).ok_or_else(inexpressible)?;
                    if !its_actions.is_empty() && !its_actions.iter().any(|action| actions.contains(action)) {
                        can_hold &= if_missing;
                        continue;
                    }
                    name
                }
            };
            if NEVER_MISSING.contains(&name) && values.iter().any(|value| fits(operator, value, "")) {
                return Err(inexpressible());
            }
            let cell = &mut translated.entry(operator).or_insert(Value::Null)[name];
            if !cell.is_null() {
                return Err(format!("two conditions {operator} on {name}"));
            }
            *cell = values.into();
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

/// The entries of a policy element that holds either one value or a list.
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
