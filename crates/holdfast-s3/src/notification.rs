//! Which events of a bucket go to which webhook, and the message that tells of one.
//!
//! Queues, topics and functions are all webhooks here. Their ARN holds the webhook's name.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::json;

use crate::configuration::{BucketConfiguration, ConfigurationKind, JsonForm};
use crate::error::{S3Error, S3Result};
use crate::time::iso_date;
use crate::url::encode_path;
use crate::xml::{Element, malformed};

const RULES_MAX: usize = 100;
const ID_BYTES_MAX: usize = 255;

pub const NOTIFICATION: &ConfigurationKind = &ConfigurationKind {
    name: "notification",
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

/// What has happened to an object, by its name in S3.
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
    /// The last two never happen in a bucket without versioning.
    const ALL: [Self; 11] = [
        Self::PUT,
        Self::POST,
        Self::COPY,
        Self::COMPLETE,
        Self::DELETE,
        Self::EXPIRE,
        Self::PUT_TAGS,
        Self::DELETE_TAGS,
        Self::PUT_ACL,
        Self("ObjectRemoved:DeleteMarkerCreated"),
        Self("LifecycleExpiration:DeleteMarkerCreated"),
    ];

    fn matching(pattern: &str) -> S3Result<Vec<Self>> {
        let wanted = pattern.trim().strip_prefix("s3:").unwrap_or_default();
        let fits = |name: &Self| name.0 == wanted || name.0.split(':').next() == wanted.strip_suffix(":*");
        let names: Vec<Self> = Self::ALL.into_iter().filter(fits).collect();
        if names.is_empty() {
            let known = "must be one of s3:ObjectCreated:*, s3:ObjectRemoved:*, s3:LifecycleExpiration:*, \
                         s3:ObjectTagging:* and s3:ObjectAcl:Put, or a single event of these";
            return Err(S3Error::invalid_argument("Event", pattern, known));
        }
        Ok(names)
    }
}

pub struct NotificationRules(pub Vec<NotificationRule>);

impl BucketConfiguration for NotificationRules {
    const KIND: &'static ConfigurationKind = NOTIFICATION;
}

pub struct NotificationRule {
    pub webhook: String,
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
}

impl NotificationRule {
    fn parse(mut element: Element, target: &str) -> S3Result<Self> {
        let arn = element.take_required(target)?;
        let webhook = match arn.trim().split(':').collect::<Vec<_>>()[..] {
            ["arn", "minio", _, _, name, "webhook"] | ["arn", _, _, _, _, .., name] => name.to_owned(),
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
            id,
            events,
            prefix,
            suffix,
        })
    }

    /// AWS compares with the key as the message encodes it, and MinIO with the key itself. Both fit here.
    pub fn applies_to(&self, name: EventName, key: &str) -> bool {
        let fits = |key: &str| key.starts_with(&self.prefix) && key.ends_with(&self.suffix);
        self.events.contains(&name) && (fits(key) || fits(&encoded(key)))
    }

    /// The JSON of AWS's "Event message structure".
    pub fn message(&self, event: &ObjectEvent<'_>) -> String {
        let mut object = json!({ "key": encoded(event.key), "sequencer": format!("{:016X}", event.sequence) });
        if let Some((size, etag)) = event.content {
            (object["size"], object["eTag"]) = (size.into(), etag.into());
        }
        let is_basic = event.name == EventName::DELETE || event.name.0.starts_with("ObjectCreated");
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
            "eventName": event.name.0,
            "userIdentity": { "principalId": event.principal },
            "requestParameters": { "sourceIPAddress": event.address },
            "responseElements": { "x-amz-request-id": event.id, "x-amz-id-2": "" },
            "s3": { "s3SchemaVersion": "1.0", "configurationId": self.id, "bucket": bucket, "object": object },
        });
        json!({ "Records": [record] }).to_string()
    }
}

pub struct ObjectEvent<'a> {
    pub name: EventName,
    /// The same in every delivery of this event.
    pub id: &'a str,
    pub at_ms: u64,
    pub region: &'a str,
    pub principal: &'a str,
    pub address: String,
    pub bucket: &'a str,
    pub owner: &'a str,
    pub key: &'a str,
    /// Size and ETag.
    pub content: Option<(u64, &'a str)>,
    /// Orders the writes of one key.
    pub sequence: u64,
}

fn encoded(key: &str) -> String {
    encode_path(key).replace("%20", "+")
}

/// Prefix and suffix.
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
