//! The lifecycle rules of a bucket: when objects and their old versions expire, and when open uploads are aborted.
//!
//! As in AWS, an age counts from the write and is rounded up to the next midnight UTC. The age of a noncurrent
//! version counts from the write of its successor.

mod kept_versions;
mod parse;

use std::sync::Arc;

use http::HeaderMap;

use crate::configuration::{BucketConfiguration, BucketProperty, ConfigurationKind, JsonForm};
use crate::encoding::headers;
use crate::encoding::time::http_date;
use crate::encoding::url::encode_component;
use crate::error::ErrorCode::NoSuchLifecycleConfiguration;
use crate::model::tags::Tags;
pub use kept_versions::{keep_versions, kept_versions_days, shorter_version_rules};
pub(crate) use parse::{mistakes, warnings};

pub const DAY_MS: u64 = 86_400_000;
/// The latest expiration date: the last day of the year 9999 that all date formats of this crate can write.
const LAST_DAY_MS: u64 = 2_932_890 * DAY_MS;

pub const LIFECYCLE: &ConfigurationKind = &ConfigurationKind {
    name: "lifecycle",
    property: BucketProperty::Lifecycle,
    get_action: "GetLifecycleConfiguration",
    put_action: "PutLifecycleConfiguration",
    delete_action: "PutLifecycleConfiguration",
    title: "lifecycle configuration",
    missing: Some(NoSuchLifecycleConfiguration),
    root: "LifecycleConfiguration",
    json: JsonForm {
        flat_lists: &[
            ("Rules", "Rule"),
            ("Tags", "And/Tag"),
            ("Transitions", "Transition"),
            ("NoncurrentVersionTransitions", "NoncurrentVersionTransition"),
        ],
        literals: &[
            "Days",
            "DaysAfterInitiation",
            "NoncurrentDays",
            "NewerNoncurrentVersions",
            "ObjectSizeGreaterThan",
            "ObjectSizeLessThan",
            "ExpiredObjectDeleteMarker",
        ],
        objects: &["Filter", "And"],
        ..JsonForm::PLAIN
    },
    complete: |root| {
        // Drops `TransitionDefaultMinimumObjectSize`, which is a header in S3 but which the aws cli prints next to the
        // rules.
        root.take_all("TransitionDefaultMinimumObjectSize");
        root.name_children("ID");
    },
    parser: |root| Ok(Arc::new(parse::rules(root)?)),
};

/// The enabled lifecycle rules of a bucket.
pub struct LifecycleRules(Vec<LifecycleRule>);

impl BucketConfiguration for LifecycleRules {
    const KIND: &'static ConfigurationKind = LIFECYCLE;
}

struct LifecycleRule {
    id: String,
    is_enabled: bool,
    filter: RuleFilter,
    expires: Option<Expires>,
    /// Whether the rule has `ExpiredObjectDeleteMarker`, and so removes a delete marker that is its key's last version.
    removes_markers: bool,
    noncurrent: Option<NoncurrentExpiry>,
    abort_days: Option<u64>,
}

#[derive(Clone, Copy)]
struct NoncurrentExpiry {
    days: u64,
    /// How many of the newest noncurrent versions are kept, whatever their age.
    newer_kept: u64,
}

#[derive(Default)]
struct RuleFilter {
    prefix: String,
    tags: Tags,
    bytes_above: Option<u64>,
    bytes_below: Option<u64>,
}

#[derive(Clone, Copy)]
enum Expires {
    AfterDays(u64),
    AtMs(u64),
}

/// The attributes of an object, or of one of its versions, that lifecycle rules depend on.
#[derive(Clone, Copy)]
pub struct AgingObject<'a> {
    pub key: &'a str,
    pub size: u64,
    pub modified_ms: u64,
    /// The object's tags, or `None` if they were not read yet, in which case any rule on tags may apply.
    pub tags: Option<&'a Tags>,
    /// Whether the version is a delete marker. A current marker expires only once it is the last version of its key,
    /// which the caller must check.
    pub is_marker: bool,
    /// The age and position of a noncurrent version, or `None` for the current version.
    pub noncurrent: Option<Noncurrent>,
}

/// The age and position of a noncurrent version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Noncurrent {
    /// When the version became noncurrent, which is the date of its successor.
    pub since_ms: u64,
    /// How many noncurrent versions of the key are newer. Markers count, too.
    pub newer: u64,
}

/// When an object or upload expires, and by which rule.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Expiration<'a> {
    pub at_ms: u64,
    pub depends_on_tags: bool,
    pub rule: &'a str,
    /// The rule applies only while at least this many noncurrent versions are newer.
    pub newer_kept: u64,
}

impl LifecycleRules {
    /// The earliest expiration that any rule gives the object. `day_ms` is [`DAY_MS`] except in tests.
    pub fn of_object(&self, object: AgingObject<'_>, day_ms: u64) -> Option<Expiration<'_>> {
        let rules = self.0.iter().filter(|rule| rule.filter.selects(object));
        rules.filter_map(|rule| rule.of_object(object, day_ms)).min()
    }

    pub fn of_upload(&self, key: &str, created_ms: u64, day_ms: u64) -> Option<Expiration<'_>> {
        let rules = self.0.iter().filter(|rule| key.starts_with(&rule.filter.prefix));
        rules
            .filter_map(|rule| Some(rule.expiration(Expires::AfterDays(rule.abort_days?), created_ms, day_ms)))
            .min()
    }

    /// The sorted key prefixes under which the rules expire anything, which depends on whether the bucket has versions.
    /// No prefix lies within another.
    pub fn prefixes(&self, has_versions: bool) -> Vec<&str> {
        let expiring = self.0.iter().filter(|rule| {
            rule.expires.is_some() || (has_versions && (rule.removes_markers || rule.noncurrent.is_some()))
        });
        let mut prefixes: Vec<&str> = expiring.map(|rule| rule.filter.prefix.as_str()).collect();
        prefixes.sort_unstable();
        prefixes.dedup_by(|later, earlier| later.starts_with(*earlier));
        prefixes
    }

    /// The time since which the lifecycle rules have kept every version that was current. Only rules whose prefix
    /// passes `applies` count. Returns `None` if they remove no old versions.
    pub fn versions_kept_since_ms(&self, applies: impl Fn(&str) -> bool, now_ms: u64, day_ms: u64) -> Option<u64> {
        Some((now_ms / day_ms).saturating_sub(self.noncurrent_days_min(applies)?) * day_ms)
    }

    /// The inverse of [`Self::versions_kept_since_ms`]: the time from which the rules may remove a version that was
    /// current at `at_ms`.
    pub fn state_kept_until_ms(&self, applies: impl Fn(&str) -> bool, at_ms: u64, day_ms: u64) -> Option<u64> {
        let days = self.noncurrent_days_min(applies)?;
        Some((at_ms / day_ms + 1).saturating_add(days).saturating_mul(day_ms))
    }

    fn noncurrent_days_min(&self, applies: impl Fn(&str) -> bool) -> Option<u64> {
        let rules = self.0.iter().filter(|rule| applies(&rule.filter.prefix));
        rules.filter_map(|rule| Some(rule.noncurrent?.days)).min()
    }

    /// Whether a rule selects old versions by tags or size, and so may remove one while an older one stays.
    pub fn filters_old_versions(&self) -> bool {
        (self.0.iter()).any(|rule| rule.noncurrent.is_some() && !rule.filter.has_only_prefix())
    }

    pub fn aborts_uploads(&self) -> bool {
        self.0.iter().any(|rule| rule.abort_days.is_some())
    }
}

impl RuleFilter {
    fn has_only_prefix(&self) -> bool {
        self.tags.0.is_empty() && self.bytes_above.or(self.bytes_below).is_none()
    }

    /// Whether the filter matches an object. A delete marker has neither tags nor a size, so a filter on those never
    /// matches one.
    fn selects(&self, object: AgingObject<'_>) -> bool {
        object.key.starts_with(&self.prefix)
            && (!object.is_marker || self.has_only_prefix())
            && self.bytes_above.is_none_or(|bound| object.size > bound)
            && self.bytes_below.is_none_or(|bound| object.size < bound)
            && object.tags.is_none_or(|tags| tags.includes(&self.tags))
    }
}

impl LifecycleRule {
    fn of_object(&self, object: AgingObject<'_>, day_ms: u64) -> Option<Expiration<'_>> {
        if let Some(Noncurrent { since_ms, newer }) = object.noncurrent {
            let NoncurrentExpiry { days, newer_kept } = self.noncurrent.filter(|expiry| newer >= expiry.newer_kept)?;
            return Some(Expiration {
                newer_kept,
                ..self.expiration(Expires::AfterDays(days), since_ms, day_ms)
            });
        }
        let expires = match self.expires {
            _ if object.is_marker && self.removes_markers => Expires::AtMs(object.modified_ms),
            // A rule with a `Date` removes no delete markers. In AWS, `Days` also removes a last marker of that age,
            // but its guide says no such thing of `Date`.
            Some(Expires::AtMs(_)) if object.is_marker => return None,
            expires => expires?,
        };
        Some(self.expiration(expires, object.modified_ms, day_ms))
    }

    fn expiration(&self, expires: Expires, since_ms: u64, day_ms: u64) -> Expiration<'_> {
        let at_ms = match expires {
            Expires::AfterDays(days) => (since_ms / day_ms + 1).saturating_add(days).saturating_mul(day_ms),
            Expires::AtMs(at_ms) => at_ms,
        };
        Expiration {
            at_ms: at_ms.min(LAST_DAY_MS),
            depends_on_tags: !self.filter.tags.0.is_empty(),
            rule: &self.id,
            newer_kept: 0,
        }
    }
}

impl Expiration<'_> {
    pub fn write_for_object(&self, response: &mut HeaderMap) {
        let (date, rule) = (http_date(self.at_ms), encode_component(self.rule));
        headers::set(
            response,
            "x-amz-expiration",
            format!("expiry-date=\"{date}\", rule-id=\"{rule}\""),
        );
    }

    pub fn write_for_upload(&self, response: &mut HeaderMap) {
        headers::set(response, "x-amz-abort-date", http_date(self.at_ms));
        headers::set(response, "x-amz-abort-rule-id", encode_component(self.rule));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoding::time::parse_iso_date;
    use crate::error::S3Result;

    fn rules(filter: &str, days: u64) -> S3Result<Arc<LifecycleRules>> {
        let json = format!(r#"[{{"Status": "Enabled", "Filter": {filter}, "Expiration": {{"Days": {days}}}}}]"#);
        Ok(LIFECYCLE.parse(&LIFECYCLE.document_of(&json)?)?.downcast().unwrap())
    }

    fn expiry(rules: &LifecycleRules, size: u64) -> Option<String> {
        let modified_ms = parse_iso_date("2014-01-15T10:30:00Z").unwrap() * 1_000;
        Some(http_date(
            rules
                .of_object(
                    AgingObject {
                        key: "k",
                        size,
                        modified_ms,
                        tags: None,
                        is_marker: false,
                        noncurrent: None,
                    },
                    DAY_MS,
                )?
                .at_ms,
        ))
    }

    #[test]
    fn an_age_ends_at_midnight_as_in_the_example_of_aws() {
        assert_eq!(
            expiry(&rules("{}", 3).unwrap(), 0).unwrap(),
            "Sun, 19 Jan 2014 00:00:00 GMT"
        );
        assert!(expiry(&rules("{}", u64::MAX).unwrap(), 0).unwrap().contains("9999"));
    }

    #[test]
    fn bounds_of_size_exclude_themselves() {
        let rules = rules(r#"{"And": {"ObjectSizeGreaterThan": 1, "ObjectSizeLessThan": 3}}"#, 1).unwrap();
        assert_eq!(
            [1, 2, 3].map(|size| expiry(&rules, size).is_some()),
            [false, true, false]
        );
    }

    /// The day on which a version of day 10 expires.
    fn day_of(rule: &str, is_marker: bool, noncurrent: Option<(u64, u64)>) -> Option<u64> {
        let document = LIFECYCLE.document_of(&format!(r#"[{{"Status": "Enabled", {rule}}}]"#));
        let rules: Arc<LifecycleRules> = LIFECYCLE.parse(&document.unwrap()).unwrap().downcast().unwrap();
        let version = AgingObject {
            key: "k",
            size: 0,
            modified_ms: 10 * DAY_MS + 1,
            tags: None,
            is_marker,
            noncurrent: noncurrent.map(|(day, newer)| Noncurrent {
                since_ms: day * DAY_MS + 1,
                newer,
            }),
        };
        Some(rules.of_object(version, DAY_MS)?.at_ms / DAY_MS)
    }

    #[test]
    fn an_old_version_ages_from_its_successor_unless_it_is_among_the_newest() {
        let rule =
            r#""Filter": {}, "NoncurrentVersionExpiration": {"NoncurrentDays": 3, "NewerNoncurrentVersions": 2}"#;
        let places = [None, Some((50, 1)), Some((50, 2))];
        assert_eq!(places.map(|place| day_of(rule, false, place)), [None, None, Some(54)]);
        assert_eq!(places.map(|place| day_of(rule, true, place)), [None, None, Some(54)]);
        let of_current = r#""Filter": {}, "Expiration": {"Days": 3}"#;
        assert_eq!(day_of(of_current, false, Some((50, 2))), None);
    }

    #[test]
    fn the_past_is_complete_since_the_first_day_whose_old_versions_have_not_expired() {
        let rule = r#""Filter": {}, "NoncurrentVersionExpiration": {"NoncurrentDays": 3}"#;
        let document = LIFECYCLE.document_of(&format!(r#"[{{"Status": "Enabled", {rule}}}]"#));
        let kept: Arc<LifecycleRules> = LIFECYCLE.parse(&document.unwrap()).unwrap().downcast().unwrap();
        let expiry_ms = day_of(rule, false, Some((50, 0))).unwrap() * DAY_MS;
        let since = [expiry_ms - 1, expiry_ms].map(|now_ms| kept.versions_kept_since_ms(|_| true, now_ms, DAY_MS));
        assert_eq!(since, [Some(50 * DAY_MS), Some(51 * DAY_MS)]);
        assert_eq!(kept.versions_kept_since_ms(|_| false, expiry_ms, DAY_MS), None);
        let of_current = rules("{}", 3).unwrap();
        assert_eq!(of_current.versions_kept_since_ms(|_| true, expiry_ms, DAY_MS), None);
    }

    #[test]
    fn a_last_marker_goes_by_its_own_action_or_by_days() {
        for (filter, expiration, of_marker, of_object) in [
            ("{}", r#"{"ExpiredObjectDeleteMarker": true}"#, Some(10), None),
            ("{}", r#"{"ExpiredObjectDeleteMarker": false}"#, None, None),
            ("{}", r#"{"Days": 3}"#, Some(14), Some(14)),
            ("{}", r#"{"Date": "1970-01-21"}"#, None, Some(20)),
            (r#"{"ObjectSizeLessThan": 9}"#, r#"{"Days": 3}"#, None, Some(14)),
        ] {
            let rule = format!(r#""Filter": {filter}, "Expiration": {expiration}"#);
            let days = [true, false].map(|is_marker| day_of(&rule, is_marker, None));
            assert_eq!(days, [of_marker, of_object], "{rule}");
        }
    }

    #[test]
    fn a_mistyped_filter_never_means_all_objects() {
        for filter in [
            r#""logs/""#,
            r#"{"prefix": "logs/"}"#,
            r#"{"And": "logs/"}"#,
            r#"{"Tag": {}}"#,
        ] {
            assert!(rules(filter, 1).is_err(), "{filter}");
        }
    }
}
