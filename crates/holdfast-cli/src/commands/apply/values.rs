//! Converts one value between the way people write it and the one form in which it is compared.
//!
//! **Invariant**: [`parse`] reads what [`written`] writes, and gives the same value again.

use std::collections::BTreeSet;

use holdfast_client::types::versions::{DefaultRetentionJson, VersioningState};
use holdfast_s3::configuration::ConfigurationKind;
use holdfast_s3::configuration::tags::BUCKET_TAGS;
use holdfast_s3::encoding::json::check_names;
use holdfast_s3::encoding::written_time::WrittenTime;
use holdfast_s3::error::S3Error;
use holdfast_s3::model::acl::RequestedAcl;
use holdfast_s3::policy::public_access::SWITCHES;
use holdfast_terminal::input::arguments::{size, user_name};
use holdfast_terminal::input::duration::{self, DAY_S};
use holdfast_types::code::Code;
use jiff::Timestamp;
use reqwest::Url;
use serde_json::{Value, json};

use super::grammar::FieldKind;
use super::state::{Wrong, or_null, strings, suggestion, wrong};
use crate::commands::buckets::rule_templates::default_encryption;
use crate::commands::buckets::versioning::default_retention;

const RETENTION_DAYS_MAX: u64 = 36_500;
pub const TIME_FORM: &str = "write a time with its zone, such as \"2040-01-31T12:00:00Z\"";

pub fn is_off(given: &Value) -> bool {
    *given == false || given.as_str().is_some_and(|text| text.eq_ignore_ascii_case("off"))
}

/// Parses an erasure code, `off` or `default`. Refuses `auto`, with which a file's meaning would follow the members.
fn code(given: &Value) -> Option<Value> {
    if is_off(given) {
        return Some(json!("off"));
    }
    let text = given.as_str()?.trim();
    if text.eq_ignore_ascii_case("default") {
        return Some(Value::Null);
    }
    Some(json!(named_code(text)?.to_string()))
}

/// Parses a code such as `4+2`. Returns `None` for `off` and for `default`.
pub fn named_code(text: &str) -> Option<Code> {
    let (k, m) = text.split_once(['+', ':'])?;
    Code::new(k.trim().parse().ok()?, m.trim().parse().ok()?)
}

/// Parses a field's value into the one form in which it is compared. The result is null if the setting is off.
pub fn parse(kind: FieldKind, given: &Value) -> Result<Value, Wrong> {
    let is_name = matches!(kind, FieldKind::Text | FieldKind::User);
    if !kind.needs_value() && (*given == false || (is_off(given) && !is_name)) {
        return Ok(Value::Null);
    }
    let or = |value: Option<Value>, advice: &str| value.ok_or_else(|| unusable(given, advice));
    let text = given.as_str();
    match kind {
        FieldKind::Flag => or(given.as_bool().map(Value::from), "write true or false, without quotes"),
        FieldKind::Size => {
            let bytes = whole_number(given).or_else(|| size(text?).ok()?.0);
            or(
                bytes.map(Value::from),
                "write a size such as \"2TB\" or \"1.5TiB\", or false",
            )
        }
        FieldKind::Count => or(whole_number(given).map(Value::from), "write a whole number, or false"),
        FieldKind::Copies => {
            let copies = whole_number(given).filter(|copies| (1..=254).contains(copies));
            or(copies.map(Value::from), "write a number from 1 to 254")
        }
        FieldKind::Code => or(
            code(given),
            "write a code such as \"4+2\", or \"off\"; for a bucket also \"default\"",
        ),
        FieldKind::Duration => {
            let seconds = text
                .and_then(|text| duration::seconds(text).ok())
                .filter(|seconds| u32::try_from(*seconds).is_ok());
            or(
                seconds.map(Value::from),
                "write a time such as \"30m\" or \"12h\", or false",
            )
        }
        FieldKind::Days => or(
            text.and_then(|text| duration::days(text).ok()).map(Value::from),
            "write whole days, such as \"30d\", \"2w\", \"6mo\" or \"1y\", or false",
        ),
        FieldKind::Time => or(text.and_then(time).map(Value::from), TIME_FORM),
        FieldKind::Word(words) => word(given, words).map(Value::from),
        FieldKind::Label => or(
            text.filter(|text| text.chars().count() <= 256 && !text.contains(char::is_control))
                .map(Value::from),
            "write at most 256 characters in quotes, without control characters",
        ),
        FieldKind::Text | FieldKind::KeyId | FieldKind::FileText | FieldKind::SecretLines => or(
            text.map(str::trim).filter(|text| !text.is_empty()).map(Value::from),
            "write a text in quotes",
        ),
        FieldKind::User => user_name(text.unwrap_or_default())
            .map(Value::from)
            .map_err(|why| (sentence(&why), "write the name of a user, or false".to_owned())),
        FieldKind::List => Ok(or_null(json!(list(given)?))),
        FieldKind::Set => Ok(or_null(json!(BTreeSet::from_iter(list(given)?)))),
        FieldKind::Secret | FieldKind::SecretUrl => match text {
            Some(text) if !text.contains(char::is_control) => Ok(text.trim().into()),
            _ => wrong("it is not one line of text", "give the value alone"),
        },
        FieldKind::Origin => text.and_then(origin).ok_or_else(|| {
            let advice = "write it like https://s3.example.org:9000, without a bucket, a user or a password";
            ("it is not the address of a store".to_owned(), advice.to_owned())
        }),
        FieldKind::Policy => policy(given),
        FieldKind::InlinePolicies => inline_policies(given),
        FieldKind::Configuration(kind) => configuration(kind, given),
        FieldKind::Tags => tags(given),
        FieldKind::Acl => acl(given),
        FieldKind::PublicAccessBlock => public_access_block(given),
        FieldKind::Versioning if *given == true => Ok(json!(VersioningState::Enabled)),
        FieldKind::Versioning => match text.map(str::to_ascii_lowercase).as_deref() {
            Some("on" | "enabled") => Ok(json!(VersioningState::Enabled)),
            Some("suspended") => Ok(json!(VersioningState::Suspended)),
            _ => Err(unusable(given, "write true, false or \"suspended\"")),
        },
        FieldKind::Retention => or(
            text.and_then(retention),
            "write a mode and up to 100 years, such as \"governance:90d\" or \"compliance:1y\", or false",
        ),
        FieldKind::ShortForm => Ok(given.clone()),
    }
}

/// The shortest way to write a value that [`parse`] has returned.
pub fn written(kind: FieldKind, value: &Value) -> Value {
    let in_units = |number: u64, units: &[(&str, u64)]| {
        let exact = units
            .iter()
            .find(|(_, unit)| number > 0 && number.is_multiple_of(*unit));
        exact.map_or(json!(number), |(name, unit)| json!(format!("{}{name}", number / unit)))
    };
    match (kind, value.as_u64()) {
        (FieldKind::Code, _) if value.is_null() => json!("default"),
        _ if value.is_null() => json!(false),
        (FieldKind::Size, Some(bytes)) => in_units(
            bytes,
            &[
                ("PiB", 1 << 50),
                ("PB", 10_u64.pow(15)),
                ("TiB", 1 << 40),
                ("TB", 10_u64.pow(12)),
                ("GiB", 1 << 30),
                ("GB", 10_u64.pow(9)),
                ("MiB", 1 << 20),
                ("MB", 10_u64.pow(6)),
                ("KiB", 1 << 10),
            ],
        ),
        (FieldKind::Duration, Some(seconds)) => in_units(seconds, &[("d", DAY_S), ("h", 3600), ("m", 60), ("s", 1)]),
        (FieldKind::Days, Some(days)) => json!(format!("{days}d")),
        (FieldKind::PublicAccessBlock, _) if *value == json!(SWITCHES) => json!(true),
        (FieldKind::Versioning, _) if *value == json!(VersioningState::Enabled) => json!(true),
        (FieldKind::Retention, _) => {
            let mode = value["mode"].as_str().unwrap_or_default();
            json!(match value["years"].as_u64() {
                Some(years) => format!("{mode}:{years}y"),
                None => format!("{mode}:{}d", value["days"]),
            })
        }
        (FieldKind::Configuration(kind), _) => {
            let key = &value["Rules"][0]["ApplyServerSideEncryptionByDefault"]["KMSMasterKeyID"];
            let is_same = |short: &Value| parse(FieldKind::Configuration(kind), short).as_ref() == Ok(value);
            let short = [json!(true), key.clone()].into_iter().find(is_same);
            short.unwrap_or_else(|| value.clone())
        }
        _ => value.clone(),
    }
}

pub fn unusable(given: &Value, advice: &str) -> Wrong {
    (
        format!("{:.80} is not valid here", given.to_string()),
        advice.to_owned(),
    )
}

/// Trims an S3 error message, so that it can be part of a sentence.
fn sentence(message: &str) -> String {
    let message = message.trim_end_matches('.');
    message.trim_end_matches("; nothing was changed").to_owned()
}

pub fn refused(error: S3Error) -> Wrong {
    let advice = "correct it; deploy/declared.toml has an example of each field";
    (sentence(&error.message), advice.to_owned())
}

/// Parses a whole number, also from a float or a string: Helm writes `5e+06`, and people put numbers in quotes.
fn whole_number(given: &Value) -> Option<u64> {
    const EXACT_FLOAT_MAX: f64 = (1_u64 << 53) as f64;
    let is_whole = |number: &f64| number.fract() == 0.0 && (0.0..=EXACT_FLOAT_MAX).contains(number);
    let of_float = || given.as_f64().filter(is_whole).map(|number| number as u64);
    (given.as_u64().or_else(of_float)).or_else(|| given.as_str()?.trim().parse().ok())
}

/// A time in UTC and in whole seconds, as the cluster keeps it. Such texts sort in the order of their times.
pub fn time(text: &str) -> Option<String> {
    let second = WrittenTime::parse_with_zone(text)?.time.as_second();
    Some(Timestamp::from_second(second).ok()?.to_string())
}

pub fn word(given: &Value, words: &[&'static str]) -> Result<&'static str, Wrong> {
    let text = given.as_str().unwrap_or_default();
    let known = words.iter().copied().find(|word| word.eq_ignore_ascii_case(text));
    known.ok_or_else(|| unusable(given, &suggestion(text, words.iter().copied())))
}

/// Parses a list of strings. A single string counts as a list of one.
pub fn list(given: &Value) -> Result<Vec<String>, Wrong> {
    match given {
        Value::String(one) => Ok(vec![one.clone()]),
        Value::Array(items) if items.iter().all(Value::is_string) => Ok(strings(given)),
        _ => Err(unusable(given, "write a list of texts, such as [\"a\", \"b\"]")),
    }
}

fn origin(text: &str) -> Option<Value> {
    let url = Url::parse(text)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https"))?;
    let origin = url.origin().ascii_serialization();
    (url.as_str().strip_suffix('/') == Some(&origin)).then(|| origin.into())
}

fn retention(text: &str) -> Option<Value> {
    let retention = default_retention(text).ok()?;
    (retention_days(retention) <= RETENTION_DAYS_MAX).then(|| json!(retention))
}

/// The length of a default retention, without leap days.
pub fn retention_days(DefaultRetentionJson { days, years, .. }: DefaultRetentionJson) -> u64 {
    u64::from(days.unwrap_or(0)) + 365 * u64::from(years.unwrap_or(0))
}

/// Parses a policy as JSON only, so that an unchanged policy which an earlier release has stored never fails.
fn policy(given: &Value) -> Result<Value, Wrong> {
    const ADVICE: &str = "write a policy in JSON, or name its file in the field that ends in _file";
    let Some(text) = given.as_str() else {
        return Some(given.clone())
            .filter(Value::is_object)
            .ok_or_else(|| unusable(given, ADVICE));
    };
    let parsed = serde_json::from_str::<Value>(text).map_err(|error| error.to_string());
    match parsed.and_then(|policy| check_names(text).map(|()| policy)) {
        // `aws s3api get-bucket-policy` prints the policy as a string in an object.
        Ok(saved) if saved["Policy"].is_string() => policy(&saved["Policy"]),
        Ok(policy) if policy.is_object() => Ok(policy),
        Ok(_) => Err(unusable(given, ADVICE)),
        Err(why) => wrong(format!("the policy is not valid JSON: {why}"), ADVICE),
    }
}

fn inline_policies(given: &Value) -> Result<Value, Wrong> {
    let Some(all) = given.as_object().filter(|all| !all.contains_key("Statement")) else {
        return Err(unusable(given, "write a table with a name for each policy, or false"));
    };
    let mut parsed = serde_json::Map::new();
    for (name, given) in all {
        parsed.insert(name.clone(), policy(given)?);
    }
    Ok(or_null(parsed.into()))
}

/// Normalises a bucket's configuration document to the form in which the cluster returns it.
pub fn configuration(kind: &ConfigurationKind, given: &Value) -> Result<Value, Wrong> {
    let is_document = |text: &str| text.trim_start().starts_with(['{', '[', '<']);
    let encrypted = |key| json!({ "Rules": [{ "ApplyServerSideEncryptionByDefault": default_encryption(key) }] });
    let text = match (kind.name, or_null(given.clone())) {
        (_, Value::Null) => return Ok(Value::Null),
        (_, Value::String(text)) if is_document(&text) => text,
        ("encryption", Value::Bool(true)) => encrypted("").to_string(),
        ("encryption", Value::String(key)) if !key.is_empty() => encrypted(&key).to_string(),
        ("website", Value::Bool(true)) => json!({ "IndexDocument": { "Suffix": "index.html" } }).to_string(),
        (_, document @ (Value::Object(_) | Value::Array(_))) => document.to_string(),
        _ => {
            let advice = "write the JSON that the aws cli takes, or name its file in the field that ends in _file";
            return Err(unusable(given, advice));
        }
    };
    let stored = kind.document_of(&text).and_then(|document| kind.json_of(&document));
    // A document without any element comes back as an empty string.
    Ok(or_null(json!(stored.map_err(refused)?.as_object())))
}

fn tags(given: &Value) -> Result<Value, Wrong> {
    let are_texts = |tags: &&serde_json::Map<_, _>| tags.values().all(Value::is_string);
    if given.as_object().filter(are_texts).is_none() {
        return Err(unusable(given, "write a table of texts, such as { team = \"design\" }"));
    }
    configuration(BUCKET_TAGS, &tag_set(given))?;
    Ok(or_null(given.clone()))
}

/// S3's document for a table of tags.
pub fn tag_set(tags: &Value) -> Value {
    let pairs = tags.as_object().into_iter().flatten();
    let set: Vec<Value> = pairs
        .map(|(key, value)| json!({ "Key": key, "Value": value }))
        .collect();
    json!((!set.is_empty()).then(|| json!({ "TagSet": set })))
}

fn acl(given: &Value) -> Result<Value, Wrong> {
    const PERMISSIONS: &[&str] = &["read", "write", "read_acp", "write_acp", "full_control"];
    let grants = match given.as_str() {
        Some("private") => return Ok(Value::Null),
        Some("public-read") => &json!({ "read": ["group:AllUsers"] }),
        _ => given,
    };
    let grants = (grants.as_object()).ok_or_else(|| unusable(given, "write a table such as { read = [\"alice\"] }"))?;
    let mut sorted = std::collections::BTreeMap::new();
    for (permission, grantees) in grants {
        let (permission, grantees) = (word(&json!(permission), PERMISSIONS)?, list(grantees)?);
        if !grantees.is_empty() {
            sorted.insert(permission.to_owned(), Vec::from_iter(BTreeSet::from_iter(grantees)));
        }
    }
    RequestedAcl::from_named_grants(&sorted).map_err(refused)?;
    Ok(or_null(json!(sorted)))
}

fn public_access_block(given: &Value) -> Result<Value, Wrong> {
    if *given == true {
        return Ok(json!(SWITCHES));
    }
    let named = list(given)?.into_iter().map(|name| word(&json!(name), &SWITCHES));
    let named = named.collect::<Result<Vec<_>, _>>()?;
    Ok(or_null(
        SWITCHES.into_iter().filter(|switch| named.contains(switch)).collect(),
    ))
}
