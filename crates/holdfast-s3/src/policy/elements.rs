//! Reads the elements that statements about buckets and denials of identity actions have in common.

use serde_json::{Map, Value};

use super::PolicyRequest;
use super::condition::Condition;
use super::keys::ConditionKey;
use super::pattern::{Budget, Pattern, Syntax};
use super::review::Findings;

pub(super) type Members = Map<String, Value>;
pub(super) type Parsed<T> = Result<T, String>;

pub(super) fn conditions_in(
    element: Value,
    key_of: fn(&str) -> Parsed<ConditionKey>,
    has_variables: bool,
    denies: bool,
    findings: &mut Findings,
) -> Parsed<Vec<Condition>> {
    let mut conditions = Vec::new();
    for (operator, keys) in members(element, "Condition")? {
        for (name, values) in members(keys, &operator)? {
            let (key, values) = (key_of(&name)?, texts(values)?);
            let condition = Condition::parse(&operator, key, &values, has_variables)?;
            findings.review_values(&operator, &condition, &values, denies);
            conditions.push(condition);
        }
    }
    Ok(conditions)
}

/// Whether field `at` of an ARN, which may have wildcards, matches `actual`. A field that a short ARN lacks matches
/// anything.
pub(super) fn arn_field_fits(fields: &[&str], at: usize, actual: &str) -> bool {
    let matches = |pattern: Pattern| pattern.matches(actual, &PolicyRequest::default(), &Budget::default());
    fields.get(at).is_none_or(|field| wildcards(field).is_ok_and(matches))
}

pub(super) fn wildcards(text: &str) -> Parsed<Pattern> {
    let syntax = Syntax {
        has_wildcards: true,
        has_variables: false,
    };
    Pattern::parse(text, syntax)
}

pub(super) fn members(value: Value, what: &str) -> Parsed<Members> {
    if let Value::Object(members) = value {
        Ok(members)
    } else {
        Err(format!("{what} must be a JSON object"))
    }
}

pub(super) fn one_or_more(value: Value) -> Parsed<Vec<Value>> {
    match value {
        Value::Array(values) if values.is_empty() => Err("a list is empty".into()),
        Value::Array(values) => Ok(values),
        value => Ok(vec![value]),
    }
}

pub(super) fn texts(value: Value) -> Parsed<Vec<String>> {
    let text = |value| match value {
        Value::String(text) => Ok(text),
        Value::Bool(_) | Value::Number(_) => Ok(value.to_string()),
        _ => Err(format!("{value} must be a string")),
    };
    one_or_more(value)?.into_iter().map(text).collect()
}
