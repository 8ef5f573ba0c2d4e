//! Keeps those lifecycle and notification rules, and parts of rules, that Holdfast can carry out.
//!
//! **Invariant**: a filter is never changed, so a rule deletes no more here than at the source.

use std::collections::BTreeSet;

use holdfast_s3::configuration::ConfigurationKind;
use holdfast_s3::configuration::lifecycle::LIFECYCLE;
use holdfast_s3::configuration::notification::{EventName, NOTIFICATION, NotificationRules};
use holdfast_s3::encoding::xml::Element;

use super::{BucketImport, checked};

/// The names of MinIO's two lifecycle extensions that remove all versions of a key at once.
const ALL_VERSIONS: &str = "ExpiredObjectAllVersions";
const MARKED_KEYS: &str = "DelMarkerExpiration";

impl BucketImport {
    pub(super) fn add_lifecycle(&mut self, mut document: Element) {
        let mut kept = Vec::new();
        for mut rule in document.take_all("Rule") {
            let name = format!("lifecycle rule \"{}\"", rule.child_text("ID").unwrap_or_default());
            let transitions = ["Transition", "NoncurrentVersionTransition"].map(|action| rule.take_all(action));
            if transitions.iter().any(|found| !found.is_empty()) {
                self.omit(
                    "transitions",
                    format!("{name}: Holdfast has no storage classes to move objects to"),
                );
            }
            if !rule.take_all(MARKED_KEYS).is_empty() {
                self.omit(
                    MARKED_KEYS,
                    format!("{name}: the versions of deleted objects would stay"),
                );
            }
            if take_all_versions_flag(&mut rule) {
                self.omit(
                    ALL_VERSIONS,
                    format!("{name}: it would expire only the current version"),
                );
            }
            if add_least_age(&mut rule) {
                self.notes.push(format!("{name} gets NoncurrentDays 1, because a rule here needs an age; surplus versions go that much later"));
            }
            let is_action = |part: &Element| !["ID", "Status", "Filter", "Prefix"].contains(&part.name.as_str());
            if !rule.children.iter().any(is_action) {
                continue;
            }
            match checked(LIFECYCLE, document_of(LIFECYCLE, vec![rule.clone()])) {
                Ok(_) => kept.push(rule),
                Err(why) => self.omit(LIFECYCLE.name, format!("{name}: {why}")),
            }
        }
        if !kept.is_empty() {
            self.configure(LIFECYCLE, document_of(LIFECYCLE, kept));
        }
    }

    pub(super) fn add_notifications(&mut self, document: Element, webhooks: &BTreeSet<String>) {
        let mut kept = Vec::new();
        for mut rule in document.children {
            let target = ["Queue", "Topic", "CloudFunction"]
                .iter()
                .find_map(|name| rule.child_text(name));
            let name = format!("events for {}", target.unwrap_or(&rule.name));
            let (known, unknown): (Vec<_>, Vec<_>) = rule.take_all("Event").into_iter().partition(is_known_event);
            if !unknown.is_empty() {
                let events = Vec::from_iter(unknown.iter().map(|event| event.text.as_str())).join(", ");
                self.omit("unsupported-events", format!("{name}: Holdfast does not send {events}"));
                if known.is_empty() {
                    continue;
                }
            }
            rule.children.extend(known);
            match webhook_of(&rule) {
                Ok(webhook) if webhooks.contains(&webhook) => kept.push(rule),
                Ok(webhook) => self.omit(
                    NOTIFICATION.name,
                    format!("{name}: no webhook here has that name; add it with `holdfast webhook set {webhook} URL`"),
                ),
                Err(why) => self.omit(NOTIFICATION.name, format!("{name}: {why}")),
            }
        }
        if !kept.is_empty() {
            self.configure(NOTIFICATION, document_of(NOTIFICATION, kept));
        }
    }
}

fn document_of(kind: &ConfigurationKind, rules: Vec<Element>) -> Element {
    Element {
        name: kind.root.to_owned(),
        text: String::new(),
        children: rules,
    }
}

/// Removes MinIO's `ExpiredObjectAllVersions` from a lifecycle rule, and returns whether it was on.
fn take_all_versions_flag(rule: &mut Element) -> bool {
    let expirations = rule.children.iter_mut().filter(|part| part.name == "Expiration");
    let flags: Vec<Element> = expirations.flat_map(|part| part.take_all(ALL_VERSIONS)).collect();
    rule.children
        .retain(|part| part.name != "Expiration" || !part.is_empty());
    flags.iter().any(|flag| flag.text.trim() != "false")
}

/// MinIO can limit the number of old versions whatever their age. Gives such a rule the least age that S3 allows, and
/// returns whether it did.
fn add_least_age(rule: &mut Element) -> bool {
    const AGE: &str = "NoncurrentDays";
    let has = |part: &Element, name| part.child_text(name).is_some_and(|number| number.trim() != "0");
    let mut expirations = rule
        .children
        .iter_mut()
        .filter(|part| part.name == "NoncurrentVersionExpiration");
    let Some(part) = expirations.find(|part| has(part, "NewerNoncurrentVersions") && !has(part, AGE)) else {
        return false;
    };
    part.children.retain(|child| child.name != AGE);
    part.children.push(Element {
        name: AGE.to_owned(),
        text: "1".to_owned(),
        children: Vec::new(),
    });
    true
}

fn is_known_event(event: &Element) -> bool {
    EventName::matching(&event.text).is_ok()
}

fn webhook_of(rule: &Element) -> Result<String, String> {
    let webhook = |rules: &NotificationRules| rules.0.iter().map(|rule| rule.webhook.as_str()).collect();
    inspect_notifications(document_of(NOTIFICATION, vec![rule.clone()]), webhook)
}

fn inspect_notifications<T>(document: Element, inspect: impl FnOnce(&NotificationRules) -> T) -> Result<T, String> {
    let parsed = NOTIFICATION.parse(&checked(NOTIFICATION, document)?);
    let parsed = parsed.map_err(|error| error.message)?;
    Ok(inspect(
        parsed.downcast_ref().expect("each kind parses to its own type"),
    ))
}

#[cfg(test)]
mod tests {
    use super::super::element;
    use super::*;

    fn lifecycle(actions: &[&str]) -> BucketImport {
        let rule = |(index, actions)| {
            format!(
                "<Rule><ID>{index}</ID><Status>Enabled</Status><Filter><Prefix>logs/</Prefix></Filter>{actions}</Rule>"
            )
        };
        let mut plan = BucketImport::default();
        plan.add_lifecycle(element(
            LIFECYCLE.root,
            &String::from_iter(actions.iter().enumerate().map(rule)),
        ));
        plan
    }

    #[test]
    fn a_rule_loses_only_the_actions_that_holdfast_lacks() {
        let plan = lifecycle(&[
            "<Transition><Days>1</Days><StorageClass>COLD</StorageClass></Transition>",
            "<Expiration><Days>3</Days><ExpiredObjectAllVersions>true</ExpiredObjectAllVersions></Expiration>",
            "<DelMarkerExpiration><Days>2</Days></DelMarkerExpiration>",
            "<NoncurrentVersionExpiration><NewerNoncurrentVersions>0</NewerNoncurrentVersions></NoncurrentVersionExpiration>",
            "<Expiration><Days>9</Days><ExpiredObjectAllVersions>false</ExpiredObjectAllVersions></Expiration>",
        ]);
        assert_eq!(plan.words(), ["transitions", ALL_VERSIONS, MARKED_KEYS, "lifecycle"]);
        let kept = LIFECYCLE.json_of(&plan.configurations[0].1).expect("valid");
        let rule = |id, days| serde_json::json!({"ID": id, "Status": "Enabled", "Filter": {"Prefix": "logs/"}, "Expiration": {"Days": days}});
        assert_eq!(kept["Rules"], serde_json::json!([rule("1", 3), rule("4", 9)]));
    }

    #[test]
    fn without_a_rule_that_is_left_no_configuration_is_set() {
        assert!(
            lifecycle(&["<Transition><Days>1</Days></Transition>"])
                .configurations
                .is_empty()
        );
    }

    #[test]
    fn events_need_a_webhook_of_the_targets_name() {
        // This is what `mc event add` stores.
        let rule = "<QueueConfiguration><Id></Id><Event>s3:ObjectCreated:*</Event><Event>s3:ObjectAccessed:*</Event>\
                    <Queue>arn:minio:sqs::HOOK:webhook</Queue></QueueConfiguration>";
        let plan_with = |webhook: &str, rules: &str| {
            let mut plan = BucketImport::default();
            plan.add_notifications(element(NOTIFICATION.root, rules), &[webhook.to_owned()].into());
            plan
        };
        let (without, with) = (plan_with("other", rule), plan_with("HOOK", rule));
        assert_eq!(without.words(), ["unsupported-events", "notification"]);
        assert!(without.configurations.is_empty());
        assert_eq!(with.words(), ["unsupported-events"]);
        assert!(with.configurations[0].1.contains("ObjectCreated") && !with.configurations[0].1.contains("Accessed"));
        assert!(!plan_with("HOOK", &rule.repeat(2)).words().contains(&"notification"));
    }

    #[test]
    fn a_limit_on_the_number_of_versions_gets_the_least_age() {
        for (age, days) in [
            ("", 1),
            ("<NoncurrentDays>0</NoncurrentDays>", 1),
            ("<NoncurrentDays>7</NoncurrentDays>", 7),
        ] {
            let (action, newer) = ("NoncurrentVersionExpiration", "NewerNoncurrentVersions");
            let plan = lifecycle(&[&format!("<{action}>{age}<{newer}>3</{newer}></{action}>")]);
            let kept = LIFECYCLE.json_of(&plan.configurations[0].1).expect("valid");
            assert_eq!(
                kept["Rules"][0][action],
                serde_json::json!({ newer: 3, "NoncurrentDays": days })
            );
            assert_eq!((plan.omissions.len(), plan.notes.len()), (0, usize::from(days == 1)));
        }
    }
}
