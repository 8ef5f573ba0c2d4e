//! Finds the slips in what an entry changes: buckets and users that will not exist, and odd prefixes.

use holdfast_s3::admin::slips::{prefix_warning, unknown_name_warning};
use holdfast_s3::policy::dialect::{Dialect, translate_stored};
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use serde_json::Value;

use super::Names;
use crate::commands::apply::difference::EntryDifference;
use crate::commands::apply::grammar::FieldKind;
use crate::commands::apply::identities::dialect_of;
use crate::commands::apply::short_forms::sees_past;
use crate::commands::apply::tables::{PolicyFields, RoleFields, Section, TableFields};

/// Returns the warnings that a server would give for the entry, if the rest of the file were applied already.
pub(super) fn of_entry(entry: &EntryDifference, names: &Names, suggests: bool) -> Vec<String> {
    let unknown = |kind: &str, section: Section, name: &str| {
        let known = names.get(&section).filter(|known| !known.contains(name))?;
        let candidates = known.iter().map(String::as_str).filter(|_| suggests);
        Some(unknown_name_warning(kind, name, candidates))
    };
    let (mut slips, mut policies) = (Vec::new(), Vec::new());
    for field in entry.changed_fields() {
        let value = entry.new.get(field);
        match field.kind {
            FieldKind::Policy if sees_past(&value) => add_prefix_warnings("", &value, &mut slips),
            FieldKind::Policy => policies.push(value),
            FieldKind::InlinePolicies => {
                policies.extend(value.as_object().into_iter().flatten().map(|it| it.1.clone()))
            }
            FieldKind::Configuration(_) | FieldKind::Text => add_prefix_warnings(field.name, &value, &mut slips),
            _ => {}
        }
    }
    for policy in policies.iter().filter_map(|policy| parsed(entry, policy)) {
        let buckets = policy.mentioned_buckets().into_iter();
        slips.extend(buckets.filter_map(|name| unknown("bucket", Section::Buckets, name)));
        slips.extend(policy.prefix_warnings());
    }
    if let Some((old, new)) = entry.of::<RoleFields>() {
        let added = new.trust.iter().filter(|who| !old.trust.contains(who));
        slips.extend(added.filter_map(|who| unknown("user", Section::Users, who.strip_prefix("user:")?)));
    }
    slips.sort();
    slips.dedup();
    slips
}

fn parsed(entry: &EntryDifference, policy: &Value) -> Option<AccessPolicy> {
    let text = policy.to_string();
    if entry.section == Section::Buckets {
        return AccessPolicy::stored(&text, PolicyHolder::Bucket(&entry.name)).ok();
    }
    let dialect = PolicyFields::of(&entry.new).map_or(Dialect::Aws, dialect_of);
    Some(translate_stored(&text, dialect).ok()?.policy)
}

/// Checks the prefixes in the value of a field. A rule for events has its prefix as the `Value` of a filter.
fn add_prefix_warnings(name: &str, value: &Value, slips: &mut Vec<String>) {
    match value {
        Value::String(prefix) if ["prefix", "Prefix", "TargetPrefix"].contains(&name) => {
            slips.extend(prefix_warning(prefix));
        }
        Value::Array(items) => {
            for item in items {
                add_prefix_warnings(name, item, slips);
            }
        }
        Value::Object(fields) => {
            let filter = value["Name"].as_str();
            for (name, field) in fields {
                add_prefix_warnings(filter.filter(|_| name == "Value").unwrap_or(name), field, slips);
            }
        }
        _ => {}
    }
}
