//! The short form "keep old versions for so many days", as one named rule in the JSON of a lifecycle configuration.
//!
//! **Invariant**: the other rules stay as they are, and in their order.

use serde_json::{Value, json};

fn rule_id(prefix: &str) -> String {
    match prefix {
        "" => "keep-versions".to_owned(),
        prefix => format!("keep-versions {prefix}"),
    }
}

/// Sets the lifecycle rule that keeps old versions under `prefix` for `days`, or removes it if `days` is `None`. A null
/// configuration is one without rules.
///
/// The rule also removes a key's last delete marker, because every deleted key would otherwise leave one forever.
pub fn keep_versions(configuration: &mut Value, prefix: &str, days: Option<u64>) {
    let id = rule_id(prefix);
    let rule = days.map(|days| {
        json!({
            "ID": id,
            "Status": "Enabled",
            "Filter": { "Prefix": prefix },
            "Expiration": { "ExpiredObjectDeleteMarker": true },
            "NoncurrentVersionExpiration": { "NoncurrentDays": days },
        })
    });
    let mut rules = configuration["Rules"].as_array().cloned().unwrap_or_default();
    let at = rules.iter().position(|old| old["ID"] == id);
    rules.splice(at.map_or(rules.len()..rules.len(), |at| at..at + 1), rule);
    *configuration = json!((!rules.is_empty()).then(|| json!({ "Rules": rules })));
}

/// The days of the rule that [`keep_versions`] sets, if it is enabled. Other rules may remove versions sooner.
pub fn kept_versions_days(configuration: &Value, prefix: &str) -> Option<u64> {
    let id = rule_id(prefix);
    let mut rules = configuration["Rules"].as_array()?.iter();
    let rule = rules.find(|rule| rule["ID"] == id && rule["Status"] == "Enabled")?;
    rule["NoncurrentVersionExpiration"]["NoncurrentDays"].as_u64()
}

/// The enabled rules that remove old versions sooner than the rule of [`keep_versions`] for the whole bucket does, each
/// with its id and its days. Without that rule, these are all rules that remove old versions.
pub fn shorter_version_rules(configuration: &Value) -> Vec<(&str, u64)> {
    let kept_days = kept_versions_days(configuration, "").unwrap_or(u64::MAX);
    let rules = configuration["Rules"].as_array().into_iter().flatten();
    let shorter = rules.filter(|rule| rule["Status"] == "Enabled").filter_map(|rule| {
        let days = rule["NoncurrentVersionExpiration"]["NoncurrentDays"].as_u64()?;
        (days < kept_days).then(|| (rule["ID"].as_str().unwrap_or_default(), days))
    });
    shorter.collect()
}

#[cfg(test)]
mod tests {
    use super::super::LIFECYCLE;
    use super::*;

    #[test]
    fn the_rule_survives_being_stored_and_leaves_the_others_alone() {
        let own = json!({ "Rules": [{ "ID": "own", "Status": "Enabled", "Filter": {}, "Expiration": { "Days": 9 } }] });
        for before in [Value::Null, own] {
            let mut all = before.clone();
            for (prefix, days) in [("", 7), ("logs/", 2), ("", 30)] {
                keep_versions(&mut all, prefix, Some(days));
            }
            let stored = LIFECYCLE.document_of(&all.to_string()).unwrap();
            assert!(LIFECYCLE.warnings(&stored).is_empty());
            all = LIFECYCLE.json_of(&stored).unwrap();
            let days = ["", "logs/", "other/"].map(|prefix| kept_versions_days(&all, prefix));
            assert_eq!(days, [Some(30), Some(2), None]);
            for prefix in ["", "logs/"] {
                keep_versions(&mut all, prefix, None);
            }
            assert_eq!(all, before);
        }
    }
}
