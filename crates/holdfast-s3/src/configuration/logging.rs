//! Where the server access log of a bucket goes, and how its objects are named.
//!
//! It follows "Logging requests with server access logging" in the S3 User Guide.

use std::sync::Arc;

use super::{BucketConfiguration, BucketProperty, ConfigurationKind, JsonForm};
use crate::encoding::time::iso_date;
use crate::encoding::xml::{Element, malformed};
use crate::error::ErrorCode::InvalidArgument;
use crate::error::{S3Error, S3Result};
use crate::model::names::ACCOUNT;

/// The longest `TargetPrefix`. It leaves room in a key for the longest partitioned name of a log object.
const PREFIX_BYTES_MAX: usize = 800;

pub const LOGGING: &ConfigurationKind = &ConfigurationKind {
    name: "logging",
    property: BucketProperty::Logging,
    get_action: "GetBucketLogging",
    put_action: "PutBucketLogging",
    delete_action: "PutBucketLogging",
    title: "access logging",
    missing: None,
    root: "BucketLoggingStatus",
    json: JsonForm {
        wrapped_lists: &[("TargetGrants", "Grant")],
        objects: &[
            "BucketLoggingStatus",
            "TargetObjectKeyFormat",
            "SimplePrefix",
            "PartitionedPrefix",
        ],
        ..JsonForm::PLAIN
    },
    complete: |_| {},
    parser: |mut root| {
        let target = take_one(&mut root, "LoggingEnabled")?.map(LogTarget::parse);
        root.finish_without_text()?;
        Ok(Arc::new(BucketLogging(target.transpose()?)))
    },
};

/// The access logging configuration of a bucket: its target, or `None` if logging is off.
#[derive(Debug)]
pub struct BucketLogging(pub Option<LogTarget>);

impl BucketConfiguration for BucketLogging {
    const KIND: &'static ConfigurationKind = LOGGING;
}

#[derive(Debug)]
pub struct LogTarget {
    pub bucket: String,
    prefix: String,
    key_format: LogKeyFormat,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LogKeyFormat {
    Simple,
    ByEventTime,
    ByDeliveryTime,
}

impl LogTarget {
    fn parse(mut element: Element) -> S3Result<Self> {
        if take_one(&mut element, "TargetGrants")?.is_some_and(|grants| !grants.is_empty()) {
            return Err(S3Error::not_implemented("TargetGrants"));
        }
        let key_format = take_one(&mut element, "TargetObjectKeyFormat")?.map(LogKeyFormat::parse);
        let target = Self {
            bucket: element.take_required("TargetBucket")?,
            prefix: element.take_text("TargetPrefix")?.unwrap_or_default(),
            key_format: key_format.transpose()?.unwrap_or(LogKeyFormat::Simple),
        };
        if target.prefix.len() > PREFIX_BYTES_MAX {
            return Err(InvalidArgument.because(format!("TargetPrefix may have {PREFIX_BYTES_MAX} bytes.")));
        }
        element.finish_without_text().map(|()| target)
    }

    /// The key of a log object for the bucket `source`. All requests in that object must be from the same day as
    /// `event_ms`.
    #[must_use]
    pub fn object_key(&self, (source, region): (&str, &str), event_ms: u64, delivery_ms: u64, unique: u64) -> String {
        const DAY_MS: u64 = 86_400_000;
        let time = iso_date(match self.key_format {
            LogKeyFormat::ByEventTime => event_ms - event_ms % DAY_MS,
            LogKeyFormat::Simple | LogKeyFormat::ByDeliveryTime => delivery_ms,
        });
        let (day, seconds) = (&time[.."2026-01-02".len()], &time[.."2026-01-02T03:04:05".len()]);
        let (prefix, name) = (&self.prefix, seconds.replace(['T', ':'], "-"));
        if self.key_format == LogKeyFormat::Simple {
            return format!("{prefix}{name}-{unique:016X}");
        }
        let day = day.replace('-', "/");
        format!("{prefix}{ACCOUNT}/{region}/{source}/{day}/{name}-{unique:016X}")
    }
}

impl LogKeyFormat {
    fn parse(mut element: Element) -> S3Result<Self> {
        let simple = take_one(&mut element, "SimplePrefix")?;
        let partitioned = take_one(&mut element, "PartitionedPrefix")?;
        element.finish_without_text()?;
        match (simple, partitioned) {
            (Some(_), Some(_)) => Err(malformed("choose either SimplePrefix or PartitionedPrefix")),
            (simple, None) => simple.unwrap_or_default().finish_without_text().map(|()| Self::Simple),
            (None, Some(mut partitioned)) => {
                let format = match partitioned.take_text("PartitionDateSource")?.as_deref() {
                    None | Some("EventTime") => Self::ByEventTime,
                    Some("DeliveryTime") => Self::ByDeliveryTime,
                    Some(_) => return Err(malformed("PartitionDateSource must be EventTime or DeliveryTime")),
                };
                partitioned.finish_without_text().map(|()| format)
            }
        }
    }
}

fn take_one(parent: &mut Element, name: &str) -> S3Result<Option<Element>> {
    let mut all = parent.take_all(name);
    if all.len() > 1 {
        return Err(malformed(format!("{name} must stand once")));
    }
    Ok(all.pop())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{BucketLogging, LOGGING};

    fn key_with(format: &Value) -> Option<String> {
        let enabled = json!({"TargetBucket": "logs", "TargetPrefix": "p/", "TargetObjectKeyFormat": format});
        let given = json!({ "LoggingEnabled": enabled });
        let stored = LOGGING.document_of(&given.to_string()).ok()?;
        assert_eq!(LOGGING.json_of(&stored).unwrap(), given);
        let parsed = LOGGING.parse(&stored).unwrap();
        let target = parsed.downcast_ref::<BucketLogging>()?.0.as_ref()?;
        Some(target.object_key(("photos", "eu"), 86_399_000, 86_401_000, 0xAB))
    }

    #[test]
    fn each_format_names_objects_as_aws_does() {
        let partitioned = |source| json!({"PartitionedPrefix": {"PartitionDateSource": source}});
        for (format, end) in [
            (json!({"SimplePrefix": {}}), "p/1970-01-02-00-00-01"),
            (partitioned("DeliveryTime"), "/eu/photos/1970/01/02/1970-01-02-00-00-01"),
            (partitioned("EventTime"), "/eu/photos/1970/01/01/1970-01-01-00-00-00"),
            (json!({"PartitionedPrefix": {}}), "/1970/01/01/1970-01-01-00-00-00"),
        ] {
            let key = key_with(&format).unwrap();
            assert!(key.ends_with(&format!("{end}-00000000000000AB")), "{key}");
        }
        assert_eq!(key_with(&partitioned("Noon")), None);
        assert_eq!(key_with(&json!({"SimplePrefix": {}, "PartitionedPrefix": {}})), None);
    }
}
