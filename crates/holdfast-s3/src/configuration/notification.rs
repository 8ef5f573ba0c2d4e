//! Which events of a bucket go to which webhook, and the message that reports an event.
//!
//! Queues, topics and functions are all webhooks here. Their ARN holds the webhook's name.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};

use crate::configuration::{BucketConfiguration, BucketProperty, ConfigurationKind, JsonForm};
use crate::encoding::time::iso_date;
use crate::encoding::url::encode_path;
use crate::encoding::xml::{Element, malformed};
use crate::error::{ErrorCode, S3Error, S3Result};
use crate::limits::OBJECT_HEADERS_BYTES_MAX;
use crate::model::object_headers::{self, CONTENT_TYPE_DEFAULT};
use crate::model::versions::VersionName;

/// MinIO's ARN `arn:minio:sqs::ID:nats` names the webhook `ID.nats`, because MinIO's targets of two kinds may share an id.
pub const NATS_NAME_SUFFIX: &str = ".nats";
const RULES_MAX: usize = 100;
const ID_BYTES_MAX: usize = 255;
/// The longest event message. The event queue stores a message as the value of an object header, so the message and the
/// header's name must fit into the limit for an object's headers, which earlier releases also enforce when they read
/// it.
const MESSAGE_BYTES_MAX: usize = OBJECT_HEADERS_BYTES_MAX - 64;
/// The MD5 of no bytes, which AWS reports for a delete marker.
const EMPTY_ETAG: &str = "d41d8cd98f00b204e9800998ecf8427e";

pub const NOTIFICATION: &ConfigurationKind = &ConfigurationKind {
    name: "notification",
    property: BucketProperty::Notification,
    get_action: "GetBucketNotification",
    put_action: "PutBucketNotification",
    delete_action: "PutBucketNotification",
    title: "notification configuration",
    missing: None,
    root: "NotificationConfiguration",
    json: JsonForm {
        flat_lists: &[
            ("QueueConfigurations", "QueueConfiguration"),
            ("TopicConfigurations", "TopicConfiguration"),
            ("LambdaFunctionConfigurations", "CloudFunctionConfiguration"),
            ("Events", "Event"),
            ("FilterRules", "FilterRule"),
        ],
        renamed: &[
            ("QueueArn", "Queue"),
            ("TopicArn", "Topic"),
            ("LambdaFunctionArn", "CloudFunction"),
            ("Key", "S3Key"),
        ],
        objects: &["NotificationConfiguration", "Filter", "S3Key"],
        ..JsonForm::PLAIN
    },
    complete: |root| root.name_children("Id"),
    parser: |root| Ok(Arc::new(NotificationRules::parse(root)?)),
};

/// The S3 name of an event on an object, such as `ObjectCreated:Put`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EventName(&'static str);

impl EventName {
    pub const PUT: Self = Self("ObjectCreated:Put");
    pub const POST: Self = Self("ObjectCreated:Post");
    pub const COPY: Self = Self("ObjectCreated:Copy");
    pub const COMPLETE: Self = Self("ObjectCreated:CompleteMultipartUpload");
    pub const DELETE: Self = Self("ObjectRemoved:Delete");
    pub const EXPIRE: Self = Self("LifecycleExpiration:Delete");
    pub const PUT_TAGS: Self = Self("ObjectTagging:Put");
    pub const DELETE_TAGS: Self = Self("ObjectTagging:Delete");
    pub const PUT_ACL: Self = Self("ObjectAcl:Put");
    pub const MARK: Self = Self("ObjectRemoved:DeleteMarkerCreated");
    pub const EXPIRE_MARK: Self = Self("LifecycleExpiration:DeleteMarkerCreated");
    pub const PUT_RETENTION: Self = Self("ObjectRetention:Put");
    const ALL: [Self; 12] = [
        Self::PUT,
        Self::POST,
        Self::COPY,
        Self::COMPLETE,
        Self::DELETE,
        Self::EXPIRE,
        Self::PUT_TAGS,
        Self::DELETE_TAGS,
        Self::PUT_ACL,
        Self::MARK,
        Self::EXPIRE_MARK,
        Self::PUT_RETENTION,
    ];

    /// Whether the event reports a change of tags, ACL or retention, and so concerns a sibling that was written
    /// earlier.
    fn is_about_metadata(self) -> bool {
        [Self::PUT_TAGS, Self::DELETE_TAGS, Self::PUT_ACL, Self::PUT_RETENTION].contains(&self)
    }

    /// The events that a pattern in a notification rule stands for, such as `s3:ObjectCreated:*`.
    pub fn matching(pattern: &str) -> S3Result<Vec<Self>> {
        let wanted = pattern.trim().strip_prefix("s3:").unwrap_or_default();
        let fits = |name: &Self| name.0 == wanted || name.0.split(':').next() == wanted.strip_suffix(":*");
        let names: Vec<Self> = Self::ALL.into_iter().filter(fits).collect();
        if names.is_empty() {
            return Err(unsupported_event(pattern));
        }
        Ok(names)
    }
}

pub fn unsupported_event(pattern: &str) -> S3Error {
    // Adds a hint for read events, because `mc event add` asks for them by default.
    let hint = if is_read_event(pattern) {
        " Reads have no events: with `mc event add`, give `--event put,delete`."
    } else {
        ""
    };
    let error = ErrorCode::InvalidArgument.because(format!(
        "The event {:.80} is not supported. Use s3:ObjectCreated:*, s3:ObjectRemoved:*, \
         s3:LifecycleExpiration:*, s3:ObjectTagging:*, s3:ObjectAcl:Put or s3:ObjectRetention:Put, or a \
         single event of these.{hint}",
        pattern.trim()
    ));
    error.with("ArgumentName", "Event").with("ArgumentValue", pattern)
}

fn is_read_event(pattern: &str) -> bool {
    pattern.trim().starts_with("s3:ObjectAccessed")
}

/// Removes MinIO's read events from the notification rules, and returns one of the removed names. A rule that has no
/// other event keeps them and is refused later, because it would never send anything.
pub(crate) fn take_read_events(root: &mut Element) -> Option<String> {
    let is_read = |part: &Element| part.name == "Event" && is_read_event(&part.text);
    let mut taken = None;
    for rule in &mut root.children {
        if rule.children.iter().any(|part| part.name == "Event" && !is_read(part))
            && let Some(read) = rule.children.iter().find(|part| is_read(part))
        {
            taken = Some(read.text.clone());
            rule.children.retain(|part| !is_read(part));
        }
    }
    taken
}

/// Removes each notification rule from mc that repeats an earlier one. mc appends its rule to the stored ones without
/// checking for duplicates, and relies on the server. MinIO refuses the duplicate, but that would fail scripts that
/// Holdfast has accepted.
pub(crate) fn drop_repeated_rules(root: &mut Element) {
    root.name_children("Id");
    let mut kept: Vec<NotificationRule> = Vec::new();
    root.children.retain(|element| {
        let Ok(rule) = NotificationRule::parse(element.clone(), "Queue") else {
            return true;
        };
        let is_original = |earlier: &NotificationRule| earlier.has_minio_arn && earlier.has_effect_of(&rule);
        let is_repeat = rule.is_from_mc() && kept.iter().any(is_original);
        // Remembers at most `RULES_MAX` rules, which bounds the comparisons. A document with more rules is refused
        // later.
        if !is_repeat && kept.len() < RULES_MAX {
            kept.push(rule);
        }
        !is_repeat
    });
}

pub struct NotificationRules(pub Vec<NotificationRule>);

impl BucketConfiguration for NotificationRules {
    const KIND: &'static ConfigurationKind = NOTIFICATION;
}

pub struct NotificationRule {
    pub webhook: String,
    /// Whether the rule names its target in MinIO's form, `arn:minio:sqs::NAME:webhook` or `arn:minio:sqs::ID:nats`.
    pub has_minio_arn: bool,
    /// Whether it is the second of these forms.
    pub has_nats_arn: bool,
    id: String,
    events: Vec<EventName>,
    prefix: String,
    suffix: String,
}

impl NotificationRules {
    fn parse(mut root: Element) -> S3Result<Self> {
        if !root.take_all("EventBridgeConfiguration").is_empty() {
            return Err(S3Error::not_implemented("EventBridge"));
        }
        let mut rules = Vec::new();
        for target in ["Queue", "Topic", "CloudFunction"] {
            for element in root.take_all(&format!("{target}Configuration")) {
                rules.push(NotificationRule::parse(element, target)?);
            }
        }
        root.finish_without_text()?;
        if rules.len() > RULES_MAX {
            return Err(malformed(format!("it may have {RULES_MAX} rules")));
        }
        let mut ids = BTreeSet::new();
        if let Some(rule) = rules
            .iter()
            .find(|rule| !ids.insert(&rule.id) || rule.id.len() > ID_BYTES_MAX)
        {
            return Err(S3Error::invalid_argument(
                "Id",
                &rule.id,
                "must be unique, and may have 255 bytes",
            ));
        }
        Ok(Self(rules))
    }

    /// The notification rules that match an event. Identical rules count once, and so do all of mc's rules for one
    /// webhook, as in MinIO. Other rules each send their own event, because a receiver may distinguish them by their
    /// ids.
    pub fn matching(&self, name: EventName, key: &str) -> Vec<&NotificationRule> {
        let mut matching: Vec<&NotificationRule> = Vec::new();
        for rule in self.0.iter().filter(|rule| rule.applies_to(name, key)) {
            let has_sent = |earlier: &&NotificationRule| {
                earlier.has_effect_of(rule)
                    || (earlier.webhook == rule.webhook && earlier.is_from_mc() && rule.is_from_mc())
            };
            if !matching.iter().any(has_sent) {
                matching.push(rule);
            }
        }
        matching
    }
}

impl NotificationRule {
    /// The fallback webhook for `arn:minio:sqs::ID:nats`. Releases before 0.5.0 sent those events to the webhook `nats`,
    /// which still gets them until the webhook `ID.nats` exists.
    pub fn former_receiver(&self) -> Option<&'static str> {
        self.has_nats_arn.then_some("nats")
    }

    fn parse(mut element: Element, target: &str) -> S3Result<Self> {
        let arn = element.take_required(target)?;
        let (webhook, has_minio_arn, has_nats_arn) = match arn.trim().split(':').collect::<Vec<_>>()[..] {
            ["arn", "minio", _, _, name, "webhook"] => (name.to_owned(), true, false),
            ["arn", "minio", _, _, id, "nats"] => ([id, NATS_NAME_SUFFIX].concat(), true, true),
            ["arn", _, _, _, _, .., name] => (name.to_owned(), false, false),
            _ => {
                return Err(S3Error::invalid_argument(
                    target,
                    &arn,
                    "must be arn:aws:sqs:::NAME, with the name of a webhook",
                ));
            }
        };
        let mut events = Vec::new();
        for event in element.take_all("Event") {
            events.extend(EventName::matching(&event.text)?);
            event.finish()?;
        }
        if events.is_empty() {
            return Err(malformed("a rule needs an Event"));
        }
        let filter = element.take_with("Filter", |filter| filter.take_with("S3Key", key_filter))?;
        let [prefix, suffix] = filter.flatten().unwrap_or_default().map(Option::unwrap_or_default);
        let id = element.take_required("Id")?;
        element.finish()?;
        Ok(Self {
            webhook,
            has_minio_arn,
            has_nats_arn,
            id,
            events,
            prefix,
            suffix,
        })
    }

    /// Whether the rule has MinIO's ARN and came without an id, as the rules of `mc event add` do.
    fn is_from_mc(&self) -> bool {
        let number = self.id.strip_prefix("rule-");
        self.has_minio_arn && number.is_some_and(|number| number.parse::<u64>().is_ok())
    }

    /// Whether two rules send the same events to the same webhook. Ids are ignored, because a rule without one gets a
    /// new id each time that it is put.
    fn has_effect_of(&self, other: &Self) -> bool {
        (&self.webhook, &self.events) == (&other.webhook, &other.events)
            && (&self.prefix, &self.suffix) == (&other.prefix, &other.suffix)
    }

    /// Whether the rule matches an event on `key`. AWS compares the filter with the URL-encoded key, and MinIO with the
    /// plain key, so either form matches.
    fn applies_to(&self, name: EventName, key: &str) -> bool {
        let fits = |key: &str| key.starts_with(&self.prefix) && key.ends_with(&self.suffix);
        self.events.contains(&name) && (fits(key) || fits(&encoded(key)))
    }

    /// Builds the JSON message for an event, in AWS's "Event message structure" or MinIO's variant of it.
    pub fn message(&self, event: &ObjectEvent<'_>) -> String {
        let message = self.message_with(event, event.has_minio_form);
        if message.len() > MESSAGE_BYTES_MAX {
            return self.message_with(event, false);
        }
        message
    }

    fn message_with(&self, event: &ObjectEvent<'_>, has_metadata: bool) -> String {
        let mut object = json!({ "key": encoded(event.key) });
        if let Some(content) = event.content {
            object["eTag"] = content.etag.into();
            if has_metadata {
                content.add_metadata(&mut object);
            }
        }
        if [EventName::MARK, EventName::EXPIRE_MARK].contains(&event.name) {
            object["eTag"] = EMPTY_ETAG.into();
        }
        if let Some(version) = event.version {
            object["versionId"] = version.to_string().into();
        }
        // Omits the sequencer for metadata events: it belongs to the write of the sibling, so it cannot order later
        // changes of the tags.
        if !event.name.is_about_metadata() {
            object["sequencer"] = format!("{:016X}", event.sequence).into();
            if let Some(content) = event.content {
                object["size"] = content.size.into();
            }
        }
        let name = format!("{}{}", if event.has_minio_form { "s3:" } else { "" }, event.name.0);
        let is_basic = event.name.0.starts_with("ObjectRemoved") || event.name.0.starts_with("ObjectCreated");
        let bucket = json!({
            "name": event.bucket,
            "ownerIdentity": { "principalId": event.owner },
            "arn": format!("arn:aws:s3:::{}", event.bucket),
        });
        let record = json!({
            "eventVersion": if is_basic { "2.1" } else { "2.3" },
            "eventSource": "aws:s3",
            "awsRegion": event.region,
            "eventTime": iso_date(event.at_ms),
            "eventName": name,
            "userIdentity": { "principalId": event.principal },
            "requestParameters": { "sourceIPAddress": event.address },
            "responseElements": { "x-amz-request-id": event.request_id, "x-amz-id-2": event.id },
            "s3": { "s3SchemaVersion": "1.0", "configurationId": self.id, "bucket": bucket, "object": object },
        });
        let mut message = json!({ "Records": [record] });
        if event.has_minio_form {
            message["EventName"] = name.into();
            message["Key"] = format!("{}/{}", event.bucket, event.key).into();
        }
        message.to_string()
    }
}

/// Extracts the bucket's name from an event message of this or an earlier release. Empty if there is none.
///
/// It searches the text instead of parsing the JSON, because whole queues are scanned. No key can forge the text that
/// is searched, because quotes within strings are escaped.
pub fn bucket_of_message(message: &str) -> &str {
    let after = message
        .split_once(r#""arn":"arn:aws:s3:::"#)
        .map_or("", |(_, after)| after);
    after.split('"').next().unwrap_or_default()
}

pub struct ObjectEvent<'a> {
    pub name: EventName,
    pub has_minio_form: bool,
    /// The event's unique id, which is the same in every delivery of the event.
    pub id: &'a str,
    /// The request id of the write. The events of one `DeleteObjects` share it.
    pub request_id: &'a str,
    pub at_ms: u64,
    pub region: &'a str,
    pub principal: &'a str,
    pub address: String,
    pub bucket: &'a str,
    pub owner: &'a str,
    pub key: &'a str,
    /// The id of the affected version, or `None` in a bucket without versions.
    pub version: Option<&'a VersionName>,
    /// The object's size, ETag and headers, or `None` for a deletion.
    pub content: Option<EventContent<'a>>,
    /// The event's sequencer, which orders the writes of one key.
    pub sequence: u64,
}

/// What an event says of its object.
#[derive(Clone, Copy)]
pub struct EventContent<'a> {
    pub size: u64,
    pub etag: &'a str,
    /// The object's stored headers. An event message shows only those that a client has sent to describe the object.
    pub headers: &'a [(String, String)],
}

impl EventContent<'_> {
    /// Adds `contentType` and `userMetadata` to an event's object, as MinIO does. MinIO counts the standard headers
    /// among `userMetadata`, and always names a content type.
    fn add_metadata(self, object: &mut Value) {
        let content_type = object_headers::get(self.headers, "content-type").unwrap_or(CONTENT_TYPE_DEFAULT);
        let mut metadata = json!({ "content-type": content_type });
        for (name, value) in self.headers.iter().filter(|(name, _)| object_headers::is_stored(name)) {
            metadata[object_headers::minio_spelling(name)] = value.as_str().into();
        }
        object["contentType"] = content_type.into();
        object["userMetadata"] = metadata;
    }
}

fn encoded(key: &str) -> String {
    encode_path(key).replace("%20", "+")
}

/// Parses the key filter of a notification rule into its prefix and its suffix.
fn key_filter(filter: &mut Element) -> S3Result<[Option<String>; 2]> {
    let mut found = [None, None];
    for mut rule in filter.take_all("FilterRule") {
        let (name, value) = (rule.take_required("Name")?, rule.take_required("Value")?);
        let at = ["prefix", "suffix"]
            .iter()
            .position(|known| known.eq_ignore_ascii_case(name.trim()));
        if at.is_none_or(|at| found[at].replace(value).is_some()) {
            return Err(S3Error::invalid_argument(
                "Name",
                &name,
                "must be prefix or suffix, and each may stand once",
            ));
        }
        rule.finish()?;
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CREATED: &str = "s3:ObjectCreated:*";

    /// Each rule is webhook, event, prefix and suffix.
    fn rules(rules: &[[&str; 4]]) -> S3Result<Arc<NotificationRules>> {
        let rule = |[webhook, event, prefix, suffix]: &[&str; 4]| {
            let filter = json!([{ "Name": "prefix", "Value": prefix }, { "Name": "suffix", "Value": suffix }]);
            json!({ "QueueArn": format!("arn:aws:sqs:::{webhook}"), "Events": [event],
                    "Filter": { "Key": { "FilterRules": filter } } })
        };
        let json = json!({ "QueueConfigurations": rules.iter().map(rule).collect::<Vec<_>>() });
        let stored = NOTIFICATION.document_of(&json.to_string())?;
        Ok(NOTIFICATION.parse(&stored)?.downcast().unwrap())
    }

    #[test]
    fn identical_rules_queue_one_event() {
        let (a, b) = (["a", CREATED, "", ""], ["b", CREATED, "", ""]);
        let stored = rules(&[a, a, b]).unwrap();
        assert_eq!(stored.matching(EventName::PUT, "k").len(), 2);
        let distinct = rules(&[a, ["a", CREATED, "k", ""]]).unwrap();
        assert_eq!(distinct.matching(EventName::PUT, "k").len(), 2);
    }

    /// Each start of an init job added a copy of mc's rule, until the bucket had 100. A changed job doubled the events.
    #[test]
    fn rules_of_mc_are_stored_once_and_send_one_event_to_a_webhook() {
        let rule = |id: &str, arn: &str, more: &str| {
            format!(
                "<QueueConfiguration><Id>{id}</Id><Queue>{arn}</Queue><Event>{CREATED}</Event>{more}</QueueConfiguration>"
            )
        };
        let (a, b, aws) = (
            "arn:minio:sqs::a:webhook",
            "arn:minio:sqs::b:webhook",
            "arn:aws:sqs:::a",
        );
        let removed = "<Event>s3:ObjectRemoved:*</Event>";
        for (sent, stored, events) in [
            (rule("rule-1", a, "") + rule("", a, "<Filter/>").as_str(), 1, 1),
            (rule("", a, "").repeat(RULES_MAX + 1), 1, 1),
            (rule("rule-1", a, "") + rule("", a, removed).as_str(), 2, 1),
            (rule("", a, "") + rule("", b, "").as_str(), 2, 2),
            (rule("x", a, "") + rule("y", a, "").as_str(), 2, 1),
            (rule("x", a, "") + rule("y", a, removed).as_str(), 2, 2),
            (rule("", aws, "").repeat(2), 2, 1),
            (rule("", aws, "") + rule("", aws, removed).as_str(), 2, 2),
        ] {
            let document = format!("<{0}>{sent}</{0}>", NOTIFICATION.root);
            let mut root = crate::encoding::xml::parse(document.as_bytes(), NOTIFICATION.root).unwrap();
            drop_repeated_rules(&mut root);
            let rules = NotificationRules::parse(root).unwrap();
            let found = (rules.0.len(), rules.matching(EventName::PUT, "k").len());
            assert_eq!(found, (stored, events), "{sent}");
        }
    }

    #[test]
    fn the_refusal_of_read_events_names_them_and_the_flag_of_mc() {
        let message = rules(&[["a", "s3:ObjectAccessed:*", "", ""]]).err().unwrap().message;
        assert!(message.contains("s3:ObjectAccessed:*") && message.contains("--event put,delete"));
    }

    fn message(name: EventName, has_minio_form: bool, key: &str) -> String {
        message_with_headers(name, has_minio_form, key, &[])
    }

    fn message_with_headers(name: EventName, has_minio_form: bool, key: &str, headers: &[(String, String)]) -> String {
        rules(&[["a", CREATED, "", ""]]).unwrap().0[0].message(&ObjectEvent {
            name,
            has_minio_form,
            id: "E",
            request_id: "R",
            at_ms: 0,
            region: "",
            principal: "",
            address: String::new(),
            bucket: "photos",
            owner: "",
            key,
            version: None,
            content: Some(EventContent {
                size: 4,
                etag: "e",
                headers,
            }),
            sequence: 1,
        })
    }

    #[test]
    fn events_of_tags_and_acls_have_no_sequencer_or_size() {
        let bare = json!({ "key": "k", "eTag": "e" });
        for (name, object) in [
            (
                EventName::PUT,
                &json!({ "key": "k", "eTag": "e", "size": 4, "sequencer": "0000000000000001" }),
            ),
            (EventName::PUT_TAGS, &bare),
            (EventName::DELETE_TAGS, &bare),
            (EventName::PUT_ACL, &bare),
        ] {
            let message: Value = serde_json::from_str(&message(name, false, "k")).unwrap();
            assert_eq!(&message["Records"][0]["s3"]["object"], object);
        }
    }

    fn object_with(has_minio_form: bool, headers: &[(&str, &str)]) -> Value {
        let headers = Vec::from_iter(headers.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())));
        let message = message_with_headers(EventName::PUT, has_minio_form, "k", &headers);
        assert!(message.len() <= MESSAGE_BYTES_MAX);
        serde_json::from_str::<Value>(&message).unwrap()["Records"][0]["s3"]["object"].take()
    }

    #[test]
    fn only_minios_form_has_metadata_and_none_of_it_is_internal() {
        let headers = [
            ("cache-control", "no-cache"),
            ("holdfast-acl", "~"),
            ("x-amz-checksum-crc32", "AAAAAA=="),
            ("x-amz-meta-two-words_x", "y"),
            ("x-amz-server-side-encryption-customer-key-md5", "k"),
        ];
        let object = object_with(true, &headers);
        assert_eq!(object["contentType"], CONTENT_TYPE_DEFAULT);
        assert_eq!(
            object["userMetadata"],
            json!({ "cache-control": "no-cache", "content-type": CONTENT_TYPE_DEFAULT, "X-Amz-Meta-Two-Words_x": "y" })
        );
        assert_eq!(object_with(false, &headers), object_with(false, &[]));
    }

    #[test]
    fn metadata_that_would_not_fit_the_queue_are_left_out() {
        let long = "x".repeat(9000);
        assert_eq!(
            object_with(true, &[("content-type", long.as_str())]),
            object_with(false, &[])
        );
    }

    #[test]
    fn a_key_cannot_make_its_event_count_for_another_bucket() {
        let forged = r#"","arn":"arn:aws:s3:::other""#;
        assert_eq!(bucket_of_message(&message(EventName::PUT, true, forged)), "photos");
        assert_eq!(bucket_of_message(""), "");
    }
}
