//! Fields that stand for a whole document, such as `rights` for a policy: expands them, and recognises their documents.
//!
//! **Invariant**: a document is shown in its short form only if that expands to exactly this document.

use holdfast_s3::configuration::lifecycle::{LIFECYCLE, keep_versions};
use holdfast_s3::configuration::logging::LOGGING;
use holdfast_s3::configuration::notification::NOTIFICATION;
use holdfast_s3::configuration::replication::REPLICATION;
use holdfast_s3::encoding::written_time::WrittenTime;
use holdfast_s3::model::addresses::{S3_ARN, bucket_in};
use holdfast_s3::policy::past_view::{self, PastView};
use holdfast_s3::policy::ready_made::{KeyRight, KeyScope, RIGHTS, public_read, scope_of};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::grammar::FieldSpec;
use super::state::{Wrong, wrong};
use super::tables::Section;
use super::values::{self, TIME_FORM, configuration, is_off, refused, unusable};
use crate::commands::buckets::rule_templates::{abort_uploads_rule, event_rule, expiry_rule, replication_rule};

/// The fields for the lifecycle rules of `bucket set`. The field `lifecycle` has all other rules.
const DAY_FIELDS: [&str; 3] = ["expire", "keep_versions", "abort_uploads"];

/// Replaces the short forms among the values that a file gives an entry. `public = false` stays, because its effect depends on the
/// bucket's policy. An error names its field.
pub fn expand(section: Section, name: &str, fields: &mut Value) -> Result<(), (&'static str, Wrong)> {
    match section {
        Section::Buckets => {
            if fields["public"].is_string() && is_off(&fields["public"]) {
                fields["public"] = json!(false);
            }
            if fields["public"] != false {
                replace(fields, "public", "policy", |given| public_policy(name, given))?;
            }
            replace(fields, "notify", "notification", notification)?;
            replace(fields, "replicate_to", "replication", replication)?;
            replace(fields, "log_to", "logging", logging)?;
            // A `lifecycle` document declares all rules, so the short forms that it and the file omit are off.
            if let Some(document) = take(fields, "lifecycle") {
                let (days, other_rules) = split_lifecycle(&document);
                for (field, days) in DAY_FIELDS.into_iter().zip(days) {
                    match fields.get(field) {
                        None => fields[field] = json!(days),
                        Some(_) if days.is_none() => {}
                        Some(_) => return Err((field, both(field, "its rule in lifecycle"))),
                    }
                }
                fields[LIFECYCLE.name] = other_rules;
            }
        }
        Section::Keys | Section::Roles | Section::Policies => {
            let mut scope = json!({});
            for limit in limits_of(section) {
                let Some(value) = take(fields, limit) else { continue };
                if fields.get("rights").is_none_or(|rights| rights == "all") {
                    let advice = "add rights = [\"read\", \"write\"] or [\"admin\"], or put the limit into the policy";
                    return Err((limit, ("it needs a list of rights".to_owned(), advice.to_owned())));
                }
                scope[limit] = value;
            }
            replace(fields, "rights", "policy", |rights| rights_policy(rights, &scope))
                .map_err(|(field, wrong)| (faulty_limit(section, &scope, &wrong).unwrap_or(field), wrong))?;
            replace(fields, "past", "boundary", past_boundary)?;
        }
        _ => {}
    }
    Ok(())
}

/// The fields that restrict the policy shorthand `rights`. For a role, `until` is instead a setting of its own.
pub const fn limits_of(section: Section) -> &'static [&'static str] {
    match section {
        Section::Keys => &["buckets", "prefix", "until"],
        Section::Roles | Section::Policies => &["buckets", "prefix"],
        _ => &[],
    }
}

pub fn take(fields: &mut Value, field: &str) -> Option<Value> {
    fields.as_object_mut()?.remove(field)
}

pub fn both(one: &str, other: &str) -> Wrong {
    (
        format!("{one} and {other} set the same thing"),
        "keep one of them".to_owned(),
    )
}

fn replace(
    fields: &mut Value,
    short: &'static str,
    long: &str,
    expand: impl FnOnce(&Value) -> Result<Value, Wrong>,
) -> Result<(), (&'static str, Wrong)> {
    let Some(given) = take(fields, short) else {
        return Ok(());
    };
    if fields.get(long).is_some() {
        return Err((short, both(short, long)));
    }
    fields[long] = expand(&given).map_err(|wrong| (short, wrong))?;
    Ok(())
}

fn public_policy(bucket: &str, given: &Value) -> Result<Value, Wrong> {
    let prefix = match given {
        Value::Bool(true) => "",
        // A prefix must end in a slash, or an unset template variable or a quoted "false" would open the bucket.
        Value::String(prefix) if prefix.ends_with('/') => prefix,
        _ => return Err(unusable(given, "write true, false, or a folder such as \"web/\"")),
    };
    let text = public_read(bucket, prefix).map_err(refused)?;
    Ok(serde_json::from_str(&text).expect("a ready-made policy is JSON"))
}

fn past_boundary(given: &Value) -> Result<Value, Wrong> {
    const FORM: &str = "write { bucket = \"backups\", at = \"2026-03-01T14:30:00Z\" }, and perhaps a prefix";
    let is_known =
        |(name, value): (&String, &Value)| ["bucket", "at", "prefix"].contains(&&**name) && value.is_string();
    let is_table = given.as_object().is_some_and(|fields| fields.iter().all(is_known));
    let (true, Some(bucket), Some(at)) = (is_table, given["bucket"].as_str(), given["at"].as_str()) else {
        return Err(unusable(given, FORM));
    };
    let view = PastView::new(bucket_in(bucket), given["prefix"].as_str().unwrap_or_default(), at);
    view.map(|view| view.document()).or_else(|why| wrong(why, FORM))
}

/// Whether a key's boundary is a view of the past, rather than a policy.
pub fn sees_past(boundary: &Value) -> bool {
    boundary.get(past_view::ELEMENT).is_some()
}

fn notification(given: &Value) -> Result<Value, Wrong> {
    match given.as_str() {
        _ if is_off(given) => Ok(Value::Null),
        Some(webhook) => {
            let rule = event_rule("notify", "", webhook);
            configuration(NOTIFICATION, &json!({ "QueueConfigurations": [rule] }))
        }
        None => Err(unusable(given, "write the name of a webhook, or false")),
    }
}

fn replication(given: &Value) -> Result<Value, Wrong> {
    match given.as_str().and_then(|target| target.split_once('/')) {
        _ if is_off(given) => Ok(Value::Null),
        Some((remote, bucket)) => {
            let rule = replication_rule("replicate", "", bucket, false);
            configuration(REPLICATION, &json!({ "Role": remote, "Rules": [rule] }))
        }
        None => Err(unusable(given, "write \"REMOTE/BUCKET\", or false")),
    }
}

fn logging(given: &Value) -> Result<Value, Wrong> {
    match given
        .as_str()
        .map(|target| target.split_once('/').unwrap_or((target, "")))
    {
        _ if is_off(given) => Ok(Value::Null),
        Some((bucket, prefix)) => {
            let target = json!({ "TargetBucket": bucket, "TargetPrefix": prefix });
            configuration(LOGGING, &json!({ "LoggingEnabled": target }))
        }
        None => Err(unusable(given, "write \"BUCKET/PREFIX\", or false")),
    }
}

/// Expands `rights` and its limits to a policy. Refuses an empty limit, which may be an unset template variable.
fn rights_policy(rights: &Value, scope: &Value) -> Result<Value, Wrong> {
    if rights == "all" {
        return Ok(Value::Null);
    }
    let mut key_scope = KeyScope {
        rights: Vec::new(),
        buckets: Vec::new(),
        prefix: String::new(),
        until_s: None,
    };
    for right in values::list(rights)? {
        let name = values::word(&json!(right), &RIGHTS.map(|(name, _)| name))?;
        let named = RIGHTS.iter().filter(|(known, _)| *known == name);
        key_scope.rights.extend(named.map(|(_, right)| *right));
    }
    if let Some(buckets) = scope.get("buckets") {
        key_scope.buckets = values::list(buckets)?;
        if key_scope.buckets.is_empty() {
            return wrong("buckets is empty", "name a bucket, or leave buckets out to allow all");
        }
    }
    if let Some(prefix) = scope.get("prefix") {
        let Some(prefix) = prefix.as_str().filter(|prefix| !prefix.is_empty()) else {
            return wrong(
                "prefix has no text",
                "write a prefix such as \"2026/\", or leave it out",
            );
        };
        prefix.clone_into(&mut key_scope.prefix);
    }
    if let Some(until) = scope.get("until") {
        key_scope.until_s = Some(unix_second(until).ok_or_else(|| unusable(until, TIME_FORM))?);
    }
    let text = key_scope.policy().map_err(refused)?;
    Ok(serde_json::from_str(&text).expect("a ready-made policy is JSON"))
}

/// The limit that causes a mistake of `rights`: the first with which valid rights have the same mistake.
fn faulty_limit(section: Section, scope: &Value, mistake: &Wrong) -> Option<&'static str> {
    let mut tried = json!({});
    limits_of(section).iter().copied().find(|limit| {
        scope.get(limit).is_some_and(|value| {
            tried[limit] = value.clone();
            rights_policy(&json!("read"), &tried).is_err_and(|wrong| wrong == *mistake)
        })
    })
}

fn unix_second(time: &Value) -> Option<u64> {
    u64::try_from(WrittenTime::parse_with_zone(time.as_str()?)?.time.as_second()).ok()
}

fn day_rule(field: &str, days: u64) -> Value {
    match field {
        "expire" => expiry_rule("expire", "", days),
        "abort_uploads" => abort_uploads_rule("abort-uploads", "", days),
        _ => {
            let mut document = Value::Null;
            keep_versions(&mut document, "", Some(days));
            document["Rules"][0].take()
        }
    }
}

/// Divides a lifecycle document among the [`DAY_FIELDS`] and `lifecycle`.
pub fn split_lifecycle(document: &Value) -> ([Option<u64>; 3], Value) {
    const DAYS_AT: [&str; 3] = [
        "/Expiration/Days",
        "/NoncurrentVersionExpiration/NoncurrentDays",
        "/AbortIncompleteMultipartUpload/DaysAfterInitiation",
    ];
    let mut rules = document["Rules"].as_array().cloned().unwrap_or_default();
    let mut found = [None; 3];
    for ((field, pointer), found) in DAY_FIELDS.into_iter().zip(DAYS_AT).zip(&mut found) {
        let days_of = |rule: &Value| {
            rule.pointer(pointer)?
                .as_u64()
                .filter(|days| day_rule(field, *days) == *rule)
        };
        *found = rules.iter().find_map(days_of);
        rules.retain(|rule| days_of(rule).is_none());
    }
    (found, rules_document(rules))
}

/// The opposite of [`split_lifecycle`].
pub fn joined_lifecycle(days: [Option<u64>; 3], other_rules: &Value) -> Value {
    let mut rules = other_rules["Rules"].as_array().cloned().unwrap_or_default();
    let days = DAY_FIELDS.into_iter().zip(days);
    rules.extend(days.filter_map(|(field, days)| Some(day_rule(field, days?))));
    rules_document(rules)
}

fn rules_document(rules: Vec<Value>) -> Value {
    json!((!rules.is_empty()).then(|| json!({ "Rules": rules })))
}

/// The fields that declare a value in a file: its short form if one expands to exactly that value, or else itself.
pub fn written(section: Section, name: &str, field: &FieldSpec, value: &Value) -> Vec<(&'static str, Value)> {
    let after = |text: &Value, start: &str| text.as_str().unwrap_or_default().replacen(start, "", 1);
    let guesses = match (section, field.name) {
        (Section::Keys, "policy") if value.is_null() => vec![vec![("rights", json!("all"))]],
        _ if value.is_null() => Vec::new(),
        (Section::Keys | Section::Roles | Section::Policies, "policy") => {
            Vec::from_iter(scope_of(value).map(written_scope))
        }
        (Section::Keys, "boundary") => {
            let fields = value[past_view::ELEMENT].as_object().into_iter().flatten();
            let given = fields.map(|(name, value)| (name.to_ascii_lowercase(), value.clone()));
            vec![vec![("past", given.collect())]]
        }
        (Section::Buckets, "policy") => {
            let prefix = after(&value["Statement"][0]["Resource"], &format!("{S3_ARN}{name}/"));
            let given = [json!(true), json!(prefix.trim_end_matches('*'))];
            given.map(|given| vec![("public", given)]).into()
        }
        (_, "notification") => {
            let webhook = after(&value["QueueConfigurations"][0]["QueueArn"], "arn:aws:sqs:::");
            vec![vec![("notify", json!(webhook))]]
        }
        (_, "logging") => {
            let target =
                ["TargetBucket", "TargetPrefix"].map(|part| value["LoggingEnabled"][part].as_str().unwrap_or_default());
            vec![vec![("log_to", json!(target.join("/")))]]
        }
        (_, "replication") => {
            let bucket = after(&value["Rules"][0]["Destination"]["Bucket"], S3_ARN);
            let remote = value["Role"].as_str().unwrap_or_default();
            vec![vec![("replicate_to", json!(format!("{remote}/{bucket}")))]]
        }
        _ => Vec::new(),
    };
    let is_exact = |guess: &Vec<(&str, Value)>| {
        let mut fields = Value::from_iter(guess.iter().cloned());
        expand(section, name, &mut fields).is_ok() && fields == Value::from_iter([(field.name, value.clone())])
    };
    let short = guesses.into_iter().find(is_exact);
    short.unwrap_or_else(|| vec![(field.name, values::written(field.kind, value))])
}

fn written_scope(scope: KeyScope) -> Vec<(&'static str, Value)> {
    let rights = RIGHTS.iter().filter(|(_, right)| scope.rights.contains(right));
    let until = (scope.until_s).and_then(|second| Timestamp::from_second(second.try_into().ok()?).ok());
    let mut fields = vec![("rights", rights.map(|(name, _)| *name).collect())];
    fields.extend((!scope.buckets.is_empty()).then(|| ("buckets", json!(scope.buckets))));
    fields.extend((!scope.prefix.is_empty()).then(|| ("prefix", json!(scope.prefix))));
    fields.extend(until.map(|until| ("until", json!(until.to_string()))));
    fields
}

/// Whether a new policy may allow more than the old one. Only short forms can be proved narrower. Null is no limit.
pub fn may_allow_more(old: &Value, new: &Value) -> bool {
    if old.is_null() || old == new {
        return false;
    }
    let (Some(old), Some(new)) = (scope_of(old), scope_of(new)) else {
        return true;
    };
    let was_admin = old.rights.contains(&KeyRight::Admin);
    let had_right = |right| old.rights.contains(right) || (was_admin && *right != KeyRight::Replicate);
    let keeps_buckets = !new.buckets.is_empty() && new.buckets.iter().all(|name| old.buckets.contains(name));
    let is_narrower = new.rights.iter().all(had_right)
        && (old.buckets.is_empty() || keeps_buckets)
        && new.prefix.starts_with(&old.prefix)
        && new.until_s.unwrap_or(u64::MAX) <= old.until_s.unwrap_or(u64::MAX);
    !is_narrower
}
