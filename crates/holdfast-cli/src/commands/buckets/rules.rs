//! Describes a bucket's settings as text, from the JSON of its configurations.

use holdfast_client::types::versions::{VersioningJson, VersioningState};
use holdfast_s3::configuration::compatibility::{COMPATIBILITY, DROP_LEADING_SLASHES};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::escape_control;
use serde_json::Value;

use crate::commands::buckets::configuration::{list, text};
use crate::commands::buckets::versioning;
use crate::commands::versions::selection::counted;

/// Describes a bucket's settings, one line for each rule. `all` has the configurations by the names of their kinds.
/// `denied` names the kinds that could not be read.
pub fn in_words(
    all: &Value,
    denied: &[&str],
    versions: Option<VersioningJson>,
    has_unsigned_writes: Option<bool>,
) -> String {
    let (lifecycle, events) = (list(&all["lifecycle"], "Rules"), all["notification"].as_object());
    let events = events.into_iter().flatten().filter_map(|(_, rules)| rules.as_array());
    let topics = [
        (
            "lifecycle",
            "expire",
            "never",
            lifecycle.iter().filter_map(expiry).collect(),
        ),
        (
            "lifecycle",
            "uploads",
            "stay open",
            lifecycle.iter().filter_map(abort).collect(),
        ),
        ("quota", "quota", "none", quota(&all["quota"])),
        (
            "encryption",
            "encrypt",
            "off",
            encryption(&all["encryption"]["Rules"][0]),
        ),
        (
            "tagging",
            "tags",
            "none",
            list(&all["tagging"], "TagSet").iter().map(tag).collect(),
        ),
        (
            "notification",
            "notify",
            "off",
            events.flatten().map(notification).collect(),
        ),
    ];
    let kept = Vec::from_iter(lifecycle.iter().filter_map(kept_versions));
    let has_versions = versions.is_some_and(|versions| versions.versioning != VersioningState::Off);
    let kept = (has_versions || !kept.is_empty()).then_some(("lifecycle", "keep", "old versions for ever", kept));
    let mut lines = Vec::from_iter(versions.into_iter().flat_map(versioning::in_words));
    for (kind, topic, unset, mut rules) in kept.into_iter().chain(topics) {
        let unset = if denied.contains(&kind) {
            "unknown: a policy denies reading it"
        } else {
            unset
        };
        rules.extend(rules.is_empty().then(|| unset.to_owned()));
        lines.extend(rules.iter().map(|rule| format!("{topic:8} {}", escape_control(rule))));
    }
    let rules = list(&all["replication"], "Rules").iter();
    lines.extend(rules.map(|rule| format!("sent     {}", escape_control(&replication(&all["replication"], rule)))));
    if let Some(drops) = all[COMPATIBILITY.name][DROP_LEADING_SLASHES].as_bool() {
        let verb = if drops { "drops" } else { "keeps" };
        lines.push(format!("keys     S3 {verb} their leading slashes"));
    }
    lines.extend(has_unsigned_writes.map(unsigned_writes));
    lines.join("\n")
}

/// The output line on a bucket's erasure code.
pub fn erasure(code: &str) -> String {
    format!("erasure  {} for large objects", escape_control(code))
}

pub fn unsigned_writes(is_on: bool) -> String {
    let state = if is_on {
        "writes are ON, where the policy or the ACL allows them"
    } else {
        "writes are off"
    };
    format!("unsigned {state}")
}

fn days(count: u64) -> String {
    format!("after {}", counted(count, "day"))
}

pub fn expiry(rule: &Value) -> Option<String> {
    let expiration = &rule["Expiration"];
    let when = match expiration["Days"].as_u64() {
        Some(count) => days(count),
        None => format!("from {:.10} on", text(expiration, "Date")?),
    };
    Some(format!("{when}{}", scope(rule)))
}

pub fn kept_versions(rule: &Value) -> Option<String> {
    let expiration = &rule["NoncurrentVersionExpiration"];
    let count = counted(expiration["NoncurrentDays"].as_u64()?, "day");
    let newest = expiration["NewerNoncurrentVersions"].as_u64();
    let newest = newest.map_or(String::new(), |newest| format!(", the newest {newest} for ever"));
    Some(format!("old versions for {count}{newest}{}", scope(rule)))
}

pub fn abort(rule: &Value) -> Option<String> {
    let count = rule["AbortIncompleteMultipartUpload"]["DaysAfterInitiation"].as_u64()?;
    Some(format!("are aborted {}{}", days(count), scope(rule)))
}

/// The conditions of a lifecycle or replication rule.
pub fn filter_of(rule: &Value) -> &Value {
    rule["Filter"].get("And").unwrap_or(&rule["Filter"])
}

pub fn key_prefix(rule: &Value) -> &str {
    text(filter_of(rule), "Prefix")
        .or(text(rule, "Prefix"))
        .unwrap_or_default()
}

fn scope(rule: &Value) -> String {
    let (filter, prefix) = (filter_of(rule), key_prefix(rule));
    let mut words = Vec::from_iter((!prefix.is_empty()).then(|| format!(", under {prefix}")));
    let tags = filter.get("Tag").into_iter().chain(list(filter, "Tags"));
    words.extend(tags.map(|one| format!(", with the tag {}", tag(one))));
    for (field, word) in [("ObjectSizeGreaterThan", "larger"), ("ObjectSizeLessThan", "smaller")] {
        words.extend(
            filter[field]
                .as_u64()
                .map(|bytes| format!(", {word} than {}", show_bytes(bytes))),
        );
    }
    let disabled = if rule["Status"] == "Enabled" { "" } else { ", disabled" };
    format!(
        "{} (rule {}{disabled})",
        words.concat(),
        text(rule, "ID").unwrap_or_default()
    )
}

fn tag(tag: &Value) -> String {
    ["Key", "Value"]
        .map(|field| text(tag, field).unwrap_or_default())
        .join("=")
}

fn quota(quota: &Value) -> Vec<String> {
    let bytes = quota["Bytes"]
        .as_u64()
        .map(|bytes| format!("{} ({bytes} bytes)", show_bytes(bytes)));
    let objects = quota["Objects"].as_u64().map(|count| format!("{count} objects"));
    bytes.into_iter().chain(objects).collect()
}

fn encryption(rule: &Value) -> Vec<String> {
    let by_default = &rule["ApplyServerSideEncryptionByDefault"];
    Vec::from_iter(
        text(by_default, "SSEAlgorithm").map(|_| match text(by_default, "KMSMasterKeyID") {
            Some(name) => format!("new objects, by the key {name}"),
            None => "new objects, by the cluster's key".to_owned(),
        }),
    )
}

pub fn replication(configuration: &Value, rule: &Value) -> String {
    let last_part = |arn: Option<&str>| {
        arn.unwrap_or_default()
            .rsplit(['/', ':'])
            .next()
            .unwrap_or_default()
            .to_owned()
    };
    let arn = text(&rule["Destination"], "Bucket");
    let remote = match last_part(text(configuration, "Role")) {
        // Without a role, takes the remote from the ARN, where MinIO's form names it before the bucket.
        role if role.is_empty() => last_part(arn.and_then(|arn| Some(arn.rsplit_once(':')?.0))),
        role => role,
    };
    let has_removals = rule["DeleteReplication"]["Status"] == "Enabled";
    let removals = if has_removals {
        ", with removals of versions"
    } else {
        ""
    };
    format!("to {remote}/{}{removals}{}", last_part(arn), scope(rule))
}

pub fn notification(rule: &Value) -> String {
    let target = ["QueueArn", "TopicArn", "LambdaFunctionArn"]
        .iter()
        .find_map(|field| text(rule, field));
    let events: Vec<_> = list(rule, "Events").iter().filter_map(Value::as_str).collect();
    let filters = list(&rule["Filter"]["Key"], "FilterRules").iter().filter_map(|filter| {
        let value = text(filter, "Value").filter(|value| !value.is_empty())?;
        Some(format!(
            ", with the {} {value}",
            text(filter, "Name")?.to_ascii_lowercase()
        ))
    });
    format!(
        "{} of {}{}",
        target.unwrap_or_default(),
        events.join(" "),
        String::from_iter(filters)
    )
}
