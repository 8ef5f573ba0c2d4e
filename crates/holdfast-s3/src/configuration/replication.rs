//! The rules by which a bucket is replicated, in both forms of S3: with a `Filter`, or with a `Prefix` in the rule
//! itself. `DeleteReplication` is MinIO's addition.
//!
//! **Invariant**: what is not understood is refused, because a filter that was ignored would send objects that must
//! stay here.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::{BucketConfiguration, BucketProperty, ConfigurationKind, JsonForm};
use crate::encoding::xml::{Element, malformed};
use crate::error::ErrorCode::{InvalidRequest, NotImplemented, ReplicationConfigurationNotFoundError};
use crate::error::{S3Error, S3Result};

/// The replication configuration of a bucket. Only operators may change it, whatever else policies allow.
pub const REPLICATION: &ConfigurationKind = &ConfigurationKind {
    name: "replication",
    property: BucketProperty::Replication,
    get_action: "GetReplicationConfiguration",
    put_action: "PutReplicationConfiguration",
    delete_action: "PutReplicationConfiguration",
    title: "replication configuration",
    missing: Some(ReplicationConfigurationNotFoundError),
    root: "ReplicationConfiguration",
    json: JsonForm {
        flat_lists: &[("Rules", "Rule"), ("Tags", "And/Tag")],
        literals: &["Priority"],
        objects: &["Filter", "And", "Tag", "SourceSelectionCriteria"],
        ..JsonForm::PLAIN
    },
    complete: |root| {
        let roles = root.take_all("Role");
        root.name_children("ID");
        root.children.splice(..0, roles);
    },
    parser: |root| Ok(Arc::new(ReplicationRules::parse(root)?)),
};

/// The header of a GET or HEAD that says whether the version has reached the target.
pub const STATUS_HEADER: &str = "x-amz-replication-status";

const ID_CHARACTERS_MAX: usize = 255;

/// The XML elements of S3's replication rules that Holdfast refuses at any depth, each with the reason.
const REFUSED: [(&str, &str); 9] = [
    ("Tag", "rules select by prefix only"),
    ("Not", "rules select by prefix only"),
    ("Or", "rules select by prefix only"),
    ("Account", "the remote's key decides who owns the copies"),
    (
        "AccessControlTranslation",
        "the remote's key decides who owns the copies",
    ),
    ("SseKmsEncryptedObjects", "encrypted objects are always sent"),
    ("EncryptionConfiguration", "the target encrypts under its own keys"),
    ("ReplicationTime", "no time is guaranteed"),
    ("Metrics", "the lag is always among the nodes' metrics"),
];

#[derive(Debug)]
pub struct ReplicationRules {
    /// The name of the remote to replicate to. The remote need not exist.
    pub remote: String,
    pub target_bucket: String,
    /// The enabled rules, highest priority first.
    rules: Vec<ReplicationRule>,
}

#[derive(Debug)]
pub struct ReplicationRule {
    pub prefix: String,
    /// Whether delete markers are replicated. In a bucket without versioning, a deletion counts as a delete marker.
    pub sends_markers: bool,
    /// Whether the removal of a version by its id is repeated at the target.
    pub sends_removals: bool,
    /// Whether versions that are older than the configuration are sent.
    pub sends_existing: bool,
    priority: u64,
    is_enabled: bool,
}

impl BucketConfiguration for ReplicationRules {
    const KIND: &'static ConfigurationKind = REPLICATION;
}

impl ReplicationRules {
    /// The replication rule of highest priority that matches `key`, or `None` if the key is not replicated.
    #[must_use]
    pub fn rule_for(&self, key: &str) -> Option<&ReplicationRule> {
        self.rules.iter().find(|rule| key.starts_with(&rule.prefix))
    }

    /// Whether any enabled rule repeats the removal of versions at the target.
    #[must_use]
    pub fn sends_removals(&self) -> bool {
        self.rules.iter().any(|rule| rule.sends_removals)
    }

    /// Whether all rules are disabled.
    #[must_use]
    pub const fn is_paused(&self) -> bool {
        self.rules.is_empty()
    }

    fn parse(mut root: Element) -> S3Result<Self> {
        refuse_unsupported(&root)?;
        let role = root.take_text("Role")?.unwrap_or_default();
        let (mut rules, mut ids, mut targets) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        for mut element in root.take_all("Rule") {
            let id = element.take_required("ID")?;
            if id.chars().count() > ID_CHARACTERS_MAX || !ids.insert(id.clone()) {
                let problem = "must be unique, and may have 255 characters";
                return Err(S3Error::invalid_argument("ID", &id, problem));
            }
            let target = element.take_with("Destination", |destination| target(destination, role.trim()))?;
            targets.insert(target.ok_or_else(|| malformed("Rule lacks Destination"))?);
            rules.push(rule(element)?);
        }
        root.finish()?;
        let (remote, target_bucket) = targets.pop_first().ok_or_else(|| malformed("it must have a rule"))?;
        if !targets.is_empty() {
            return Err(NotImplemented.because("All rules must have the same destination; nothing was changed."));
        }
        rules.retain(|rule| rule.is_enabled);
        // Sorts by priority and then by prefix, so that any overlap of prefixes within one priority shows between two
        // neighbours.
        rules.sort_by_cached_key(|rule| (Reverse(rule.priority), rule.prefix.clone()));
        let overlaps = |pair: &[ReplicationRule]| {
            pair[0].priority == pair[1].priority && pair[1].prefix.starts_with(&pair[0].prefix)
        };
        if rules.windows(2).any(overlaps) {
            return Err(InvalidRequest.because("Rules whose prefixes overlap need different values of Priority."));
        }
        Ok(Self {
            remote,
            target_bucket,
            rules,
        })
    }
}

fn refuse_unsupported(parent: &Element) -> S3Result<()> {
    // Ignores empty elements, because MinIO's clients send the elements that they do not use as empty ones.
    for child in parent.children.iter().filter(|child| !child.is_empty()) {
        if let Some((name, reason)) = REFUSED.iter().find(|(name, _)| *name == child.name) {
            return Err(NotImplemented.because(format!(
                "A replication rule cannot have {name}, because {reason}. Remove it; nothing was changed."
            )));
        }
        refuse_unsupported(child)?;
    }
    Ok(())
}

/// Parses a rule's `Destination` into the name of the remote and the name of the bucket there.
fn target(destination: &mut Element, role: &str) -> S3Result<(String, String)> {
    let class = destination.take_text("StorageClass")?.unwrap_or_default();
    if !matches!(class.trim(), "" | "STANDARD") {
        return Err(S3Error::not_implemented("Replication to another storage class"));
    }
    let given = destination.take_required("Bucket")?;
    let (remote, bucket) = match given.trim().split(':').collect::<Vec<_>>()[..] {
        // MinIO's clients leave the role empty, and name the remote in the ARN.
        ["arn", "minio", "replication", _, remote, bucket] if role.is_empty() => (remote, bucket),
        ["arn", _, "s3", "", "", bucket] | [bucket] => (role.rsplit(['/', ':']).next().unwrap_or_default(), bucket),
        _ => ("", ""),
    };
    // Accepts more names for the target bucket than Holdfast does for its own, as other stores do. The name must only
    // stay one segment of a path.
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if !(3..=255).contains(&bucket.len()) || !bucket.bytes().all(is_plain) {
        let problem = "must be the name of a bucket, or arn:aws:s3:::NAME";
        return Err(S3Error::invalid_argument("Bucket", &given, problem));
    }
    if remote.is_empty() {
        return Err(S3Error::invalid_argument(
            "Role",
            role,
            "must end in the name of a remote",
        ));
    }
    Ok((remote.to_owned(), bucket.to_owned()))
}

fn rule(mut element: Element) -> S3Result<ReplicationRule> {
    let is_enabled = status(&mut element)?.ok_or_else(|| malformed("Rule lacks Status"))?;
    let mut switch = |name| element.take_with(name, status).map(Option::flatten);
    let sends_markers = switch("DeleteMarkerReplication")?;
    let sends_removals = switch("DeleteReplication")?.unwrap_or(false);
    let sends_existing = switch("ExistingObjectReplication")?.unwrap_or(true);
    // Accepts and ignores `ReplicaModifications`. Its value makes no difference, because clients cannot modify a
    // replica.
    element.take_with("SourceSelectionCriteria", |criteria| {
        criteria.take_with("ReplicaModifications", status)
    })?;
    let prefix = match (element.take_text("Prefix")?, element.take_with("Filter", filter)?) {
        (prefix, None) => prefix.unwrap_or_default(),
        (Some(prefix), Some(_)) if !prefix.is_empty() => return Err(malformed("a rule has either Filter or Prefix")),
        (_, Some(_)) if sends_markers.is_none() => {
            return Err(InvalidRequest.because("A rule with a Filter needs DeleteMarkerReplication with a Status."));
        }
        (_, Some(prefix)) => prefix,
    };
    let priority = element.take_number("Priority")?.unwrap_or(0);
    element.finish()?;
    Ok(ReplicationRule {
        prefix,
        sends_markers: sends_markers.unwrap_or(true),
        sends_removals,
        sends_existing,
        priority,
        is_enabled,
    })
}

/// Parses the `Filter` of a replication rule, and returns its prefix.
fn filter(element: &mut Element) -> S3Result<String> {
    element.children.retain(|child| match child.name.as_str() {
        "Prefix" | "Tag" | "And" => !child.text.is_empty() || !child.children.is_empty(),
        _ => true,
    });
    if element.children.len() > 1 {
        return Err(malformed("a Filter has one Prefix"));
    }
    let prefix = element.take_with("And", filter)?.or(element.take_text("Prefix")?);
    std::mem::take(element).finish_without_text()?;
    Ok(prefix.unwrap_or_default())
}

fn status(element: &mut Element) -> S3Result<Option<bool>> {
    match element.take_text("Status")?.unwrap_or_default().trim() {
        "" if element.text.trim().is_empty() => Ok(None),
        "Enabled" => Ok(Some(true)),
        "Disabled" => Ok(Some(false)),
        _ => Err(malformed("Status must be Enabled or Disabled")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::error::ErrorCode::{InvalidArgument, MalformedXML};

    fn parsed(text: &str) -> S3Result<Arc<ReplicationRules>> {
        let stored = REPLICATION.document_of(text)?;
        Ok(REPLICATION.parse(&stored)?.downcast().unwrap())
    }

    /// Each rule is an enabled one for the bucket `copy`, with these fields on top.
    fn with_rules(rules: &Value) -> S3Result<Arc<ReplicationRules>> {
        let whole = |fields: &Value| {
            let mut rule = json!({"Status": "Enabled", "Destination": {"Bucket": "arn:aws:s3:::copy"}});
            (rule.as_object_mut().unwrap()).extend(fields.as_object().unwrap().clone());
            rule
        };
        let rules: Vec<Value> = rules.as_array().unwrap().iter().map(whole).collect();
        parsed(&json!({"Role": "arn:aws:iam::1:role/offsite", "Rules": rules}).to_string())
    }

    #[test]
    fn the_enabled_rule_of_the_highest_priority_decides() {
        let rules = with_rules(&json!([
            {"Prefix": "a"},
            {"Priority": 2, "Filter": {"Prefix": "a/b"}, "DeleteMarkerReplication": {"Status": "Disabled"}},
            {"Priority": 3, "Status": "Disabled"},
        ]))
        .unwrap();
        assert_eq!((&*rules.remote, &*rules.target_bucket), ("offsite", "copy"));
        let sends_markers = |key| rules.rule_for(key).map(|rule| rule.sends_markers);
        assert_eq!(["a/a", "a/b", "b"].map(sends_markers), [Some(true), Some(false), None]);
        assert!(with_rules(&json!([{"Status": "Disabled"}])).unwrap().is_paused());
    }

    #[test]
    fn the_form_of_minio_is_read() {
        let rules = parsed(
            "<ReplicationConfiguration><Rule><Status>Enabled</Status><Priority>1</Priority>\
             <DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>\
             <DeleteReplication><Status>Enabled</Status></DeleteReplication>\
             <Destination><Bucket>arn:minio:replication::offsite:copy</Bucket></Destination>\
             <Filter><Prefix>a</Prefix><And></And><Tag></Tag></Filter>\
             <ExistingObjectReplication><Status>Disabled</Status></ExistingObjectReplication>\
             </Rule><Role></Role></ReplicationConfiguration>",
        )
        .unwrap();
        let rule = rules.rule_for("a").unwrap();
        assert!(rules.remote == "offsite" && rule.sends_removals && !rule.sends_existing);
    }

    #[test]
    fn what_would_be_ignored_is_refused() {
        for (rules, code) in [
            (json!([]), MalformedXML),
            (json!([{"Filter": {"Tag": {"Key": "a", "Value": "b"}}}]), NotImplemented),
            (json!([{"Filter": {"Prefix": "a"}}]), InvalidRequest),
            (json!([{"Filter": "a"}]), MalformedXML),
            (json!([{"DeleteMarkerReplication": "Disabled"}]), MalformedXML),
            (json!([{"Prefix": "a"}, {"Prefix": "a/b"}]), InvalidRequest),
            (json!([{}, {"Destination": {"Bucket": "other"}}]), NotImplemented),
            (json!([{"Destination": {"Bucket": "copy/../other"}}]), InvalidArgument),
            (json!([{"ID": "a"}, {"ID": "a", "Priority": 1}]), InvalidArgument),
        ] {
            assert_eq!(with_rules(&rules).unwrap_err().code, code, "{rules}");
        }
    }
}
