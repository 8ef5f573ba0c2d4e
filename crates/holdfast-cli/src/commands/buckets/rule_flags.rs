//! The flags of `bucket set` that stand for a rule, and the bucket's other rules that do the same to the same keys.
//!
//! **Invariant**: a rule that was set in another way, such as by S3's calls, changes only with `--all-rules`. It then
//! loses only the action that the flag is about.

use holdfast_s3::configuration::ConfigurationKind;
use holdfast_s3::configuration::lifecycle::LIFECYCLE;
use holdfast_s3::configuration::notification::NOTIFICATION;
use holdfast_s3::configuration::replication::REPLICATION;
use holdfast_terminal::failure::Failure;
use serde_json::Value;

use crate::commands::buckets::configuration::{list, text};
use crate::commands::buckets::rules;

const EXPIRATION: &str = "Expiration";
const OLD_VERSIONS: &str = "NoncurrentVersionExpiration";
const OPEN_UPLOADS: &str = "AbortIncompleteMultipartUpload";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RuleFlag {
    Expire,
    KeepVersions,
    AbortUploads,
    Notify,
    ReplicateTo,
}

/// What a flag asks for the keys that begin with `prefix`.
#[derive(Clone, Copy, Debug)]
pub struct RuleRequest<'a> {
    pub flag: RuleFlag,
    pub prefix: &'a str,
    /// The age at which the flag's rule acts. `None` stands for `off`.
    pub days: Option<u64>,
}

impl RuleFlag {
    const fn name(self) -> &'static str {
        match self {
            Self::Expire => "expire",
            Self::KeepVersions => "keep-versions",
            Self::AbortUploads => "abort-uploads",
            Self::Notify => "notify",
            Self::ReplicateTo => "replicate-to",
        }
    }

    pub const fn kind(self) -> &'static ConfigurationKind {
        match self {
            Self::Expire | Self::KeepVersions | Self::AbortUploads => LIFECYCLE,
            Self::Notify => NOTIFICATION,
            Self::ReplicateTo => REPLICATION,
        }
    }

    /// The id of the rule that this flag sets for a prefix.
    pub fn rule_id(self, prefix: &str) -> String {
        let stem = if self == Self::ReplicateTo {
            "replicate"
        } else {
            self.name()
        };
        match prefix {
            "" => stem.to_owned(),
            prefix => format!("{stem} {prefix}"),
        }
    }

    /// The action of a lifecycle rule that this flag is about, and the field with its age.
    const fn action(self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::Expire => Some((EXPIRATION, "Days")),
            Self::KeepVersions => Some((OLD_VERSIONS, "NoncurrentDays")),
            Self::AbortUploads => Some((OPEN_UPLOADS, "DaysAfterInitiation")),
            Self::Notify | Self::ReplicateTo => None,
        }
    }

    fn has_set(self, rule: &Value) -> bool {
        text(rule, "ID").or(text(rule, "Id")) == Some(self.rule_id(prefix_of(rule)).as_str())
    }

    /// Whether a rule is enabled, and does what this flag is about.
    fn is_done_by(self, rule: &Value) -> bool {
        rule["Status"] != "Disabled"
            && match self.action() {
                // An expiration that only removes delete markers deletes no object.
                Some((EXPIRATION, _)) => rules::expiry(rule).is_some(),
                Some((action, _)) => rule.get(action).is_some(),
                None => true,
            }
    }

    /// The rules of a configuration that do what this flag is about.
    pub fn rules_in(self, configuration: &Value) -> impl Iterator<Item = &Value> {
        let lists = configuration.as_object().into_iter().flat_map(|fields| fields.values());
        let all = lists.filter_map(Value::as_array).flatten();
        all.filter(move |rule| self.is_done_by(rule))
    }

    /// Describes what a rule of `configuration` does, as far as this flag is about it.
    pub fn in_words(self, configuration: &Value, rule: &Value) -> String {
        let (subject, words) = match self {
            Self::Expire => ("objects expire", rules::expiry(rule)),
            Self::KeepVersions => ("the bucket keeps", rules::kept_versions(rule)),
            Self::AbortUploads => ("uploads", rules::abort(rule)),
            Self::Notify => ("events go to", Some(rules::notification(rule))),
            Self::ReplicateTo => ("objects are sent", Some(rules::replication(configuration, rule))),
        };
        format!("{subject} {}", words.unwrap_or_default())
    }

    /// Takes this flag's action out of a rule. Returns whether the rule has another one left.
    fn remove_from(self, rule: &mut Value) -> bool {
        // `--keep-versions` sets a second action, which removes the last delete marker of a key.
        let has_own_expiration = self == Self::KeepVersions && self.has_set(rule) && rules::expiry(rule).is_none();
        let (Some((action, _)), Some(fields)) = (self.action(), rule.as_object_mut()) else {
            return false;
        };
        fields.retain(|name, _| name != action && !(has_own_expiration && name == EXPIRATION));
        [EXPIRATION, OLD_VERSIONS, OPEN_UPLOADS]
            .iter()
            .any(|action| fields.contains_key(*action))
    }
}

impl RuleRequest<'_> {
    /// Whether `off` ends a rule without `--all-rules`. Ending a lifecycle rule only keeps more, so those of longer
    /// prefixes end too. Ending a replication or a notification loses what it would have sent.
    fn ends_by_default(self, rule: &Value) -> bool {
        self.flag.has_set(rule) && (self.flag.action().is_some() || prefix_of(rule) == self.prefix)
    }

    /// Applies `off` to the rules for the prefix and for longer ones. A configuration without rules becomes null.
    pub fn end_rules(self, configuration: &mut Value, ends_all: bool) {
        let Self { flag, prefix, .. } = self;
        let is_meant = |rule: &Value| {
            flag.is_done_by(rule) && prefix_of(rule).starts_with(prefix) && (ends_all || self.ends_by_default(rule))
        };
        let Some(fields) = configuration.as_object_mut() else {
            return;
        };
        for rules in fields.values_mut().filter_map(Value::as_array_mut) {
            rules.retain_mut(|rule| !is_meant(rule) || flag.remove_from(rule));
        }
        fields.retain(|_, value| value.as_array().is_none_or(|rules| !rules.is_empty()));
        if !fields.values().any(Value::is_array) {
            *configuration = Value::Null;
        }
    }

    /// Whether a rule makes this request untrue. Any rule for some of its keys defeats `off`. An age is defeated by a
    /// shorter one for all of its keys, whereas a shorter one for only some of them is a deliberate exception.
    fn is_defeated_by(self, rule: &Value) -> bool {
        let covers_prefix = self.prefix.starts_with(prefix_of(rule));
        let (Some(days), Some((action, field))) = (self.days, self.flag.action()) else {
            return covers_prefix || prefix_of(rule).starts_with(self.prefix);
        };
        let mut conditions = rules::filter_of(rule).as_object().into_iter().flatten();
        covers_prefix
            && conditions.all(|(name, _)| name == "Prefix")
            && rule[action][field].as_u64().is_some_and(|age| age < days)
    }

    /// Fails if a rule of the bucket's new configuration makes this request untrue, and says how to remove that rule.
    pub fn require_true(self, bucket: &str, configuration: &Value) -> Result<(), Failure> {
        let flag = self.flag;
        let others = Vec::from_iter(flag.rules_in(configuration).filter(|rule| self.is_defeated_by(rule)));
        let Some(widest) = others.iter().map(|rule| prefix_of(rule)).min_by_key(|text| text.len()) else {
            return Ok(());
        };
        let is_wider = widest.len() < self.prefix.len();
        let mut command = format!("holdfast bucket set {bucket} --{} off", flag.name());
        let prefix = if is_wider { widest } else { self.prefix };
        match prefix {
            "" => {}
            prefix => command += &format!(" --prefix='{}'", prefix.replace('\'', r"'\''")),
        }
        if others
            .iter()
            .any(|rule| !RuleRequest { prefix, ..self }.ends_by_default(rule))
        {
            command += " --all-rules";
        }
        let next = match (is_wider, self.days) {
            (true, _) => ", which also affects other keys; then set a rule for each prefix that needs one",
            (false, Some(_)) => ", and run this command again",
            (false, None) => "",
        };
        let cause = match self.days {
            Some(_) => "is overruled by a shorter age",
            None => "off leaves other rules",
        };
        let described = Vec::from_iter(others.iter().map(|rule| flag.in_words(configuration, rule)));
        Err(Failure::new(
            format!("--{} {cause}: {}", flag.name(), described.join("; ")),
            format!("end that with `{command}`{next}"),
        ))
    }
}

/// The text with which the keys of a lifecycle, replication or notification rule begin.
fn prefix_of(rule: &Value) -> &str {
    let is_prefix = |filter: &&Value| text(filter, "Name").is_some_and(|name| name.eq_ignore_ascii_case("prefix"));
    match list(&rule["Filter"]["Key"], "FilterRules").iter().find(is_prefix) {
        Some(filter) => text(filter, "Value").unwrap_or_default(),
        None => rules::key_prefix(rule),
    }
}
