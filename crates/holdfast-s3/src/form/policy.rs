//! The policy of a browser form: what its signer allows a visitor to upload ("POST Policy" in the
//! S3 API reference).

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use serde_json::Value;

use super::FormFields;
use crate::encoding::binary::from_base64;
use crate::encoding::name_list::lists;
use crate::encoding::time;
use crate::error::ErrorCode::{AccessDenied, InvalidPolicyDocument};
use crate::error::{S3Error, S3Result};
use crate::limits::BODY_BYTES_MAX;

/// The form fields that need no condition in the form's policy.
const FREE_FIELDS: &str = "awsaccesskeyid policy signature submit x-amz-signature x-ignore-*";

/// Checks a form's fields against its policy. Returns the lengths that the file may have.
pub(super) fn check(form: &FormFields, now_s: u64) -> S3Result<RangeInclusive<u64>> {
    let encoded: String = form.required("policy")?.split_ascii_whitespace().collect();
    let text = from_base64(&encoded).ok_or_else(|| invalid("it is not base64"))?;
    let policy: Value = serde_json::from_slice(&strict_json(&text)).map_err(|error| invalid(&error.to_string()))?;
    let expires_s = policy["expiration"].as_str().and_then(time::parse_iso_date);
    let expires_s = expires_s.ok_or_else(|| invalid("it needs an expiration such as 2026-01-02T03:04:05Z"))?;
    let conditions = policy["conditions"]
        .as_array()
        .ok_or_else(|| invalid("it needs a list of conditions"))?;
    if now_s >= expires_s {
        return Err(denied("Policy expired"));
    }
    let mut covered = BTreeSet::new();
    let mut lengths = 0..=BODY_BYTES_MAX;
    for condition in conditions {
        let unreadable = || invalid(&format!("{condition} is no condition"));
        let (operator, field, operand) = terms(condition).ok_or_else(unreadable)?;
        let name = field.strip_prefix('$').unwrap_or(&field).to_ascii_lowercase();
        let value = form.get(&name).unwrap_or_default();
        let holds = match operator.to_ascii_lowercase().as_str() {
            "eq" => value == operand,
            // Requires every type in a comma-separated `Content-Type` to match, because browsers use the last type of a
            // list.
            "starts-with" if name == "content-type" && !operand.is_empty() => {
                value.split(',').all(|kind| kind.trim().starts_with(&operand))
            }
            "starts-with" => value.starts_with(&operand),
            "content-length-range" => {
                let bounds = field.parse::<u64>().ok().zip(operand.parse::<u64>().ok());
                let (least, most) = bounds.filter(|(least, most)| least <= most).ok_or_else(unreadable)?;
                lengths = least.max(*lengths.start())..=most.min(*lengths.end());
                continue;
            }
            _ => return Err(unreadable()),
        };
        if !holds {
            return Err(denied(&format!("Policy Condition failed: {condition}")));
        }
        covered.insert(name);
    }
    match form
        .0
        .keys()
        .find(|name| !covered.contains(*name) && !lists(FREE_FIELDS, name, ""))
    {
        Some(name) => Err(denied(&format!("Extra input fields: {name}"))),
        None => Ok(lengths),
    }
}

/// The three terms of a condition. `{"acl": "private"}` is short for `["eq", "$acl", "private"]`.
fn terms(condition: &Value) -> Option<(&str, String, String)> {
    let text = |term: &Value| {
        term.as_str()
            .map(str::to_owned)
            .or_else(|| Some(term.as_number()?.to_string()))
    };
    match condition {
        Value::Array(terms) if terms.len() == 3 => Some((terms[0].as_str()?, text(&terms[1])?, text(&terms[2])?)),
        Value::Object(pair) if pair.len() == 1 => pair
            .iter()
            .find_map(|(name, value)| Some(("eq", name.clone(), text(value)?))),
        _ => None,
    }
}

/// Rewrites a form's policy into strict JSON. S3 also accepts the escapes `\$` and `\v`, and a comma at the end of a
/// list, which the example in its reference has.
fn strict_json(policy: &[u8]) -> Vec<u8> {
    let mut json = Vec::with_capacity(policy.len());
    let mut in_string = false;
    let mut bytes = policy.iter();
    while let Some(byte) = bytes.next() {
        in_string ^= *byte == b'"';
        match byte {
            b'\\' => match bytes.next() {
                Some(b'$') => json.push(b'$'),
                Some(b'v') => json.extend(b"\\u000b"),
                other => json.extend([byte].into_iter().chain(other)),
            },
            b',' if !in_string && matches!(bytes.as_slice().trim_ascii_start(), [b']' | b'}', ..]) => {}
            _ => json.push(*byte),
        }
    }
    json
}

fn invalid(why: &str) -> S3Error {
    InvalidPolicyDocument.because(format!("Invalid Policy: {why}."))
}

pub(super) fn denied(why: &str) -> S3Error {
    AccessDenied.because(format!("Invalid according to Policy: {why}."))
}
