//! Parses requests that read, replace or delete a configuration of a bucket.

use super::S3Operation;
use crate::configuration::ConfigurationKind;
use crate::configuration::notification::{NOTIFICATION, drop_repeated_rules, take_read_events};
use crate::encoding::xml;
use crate::error::S3Result;
use crate::request::S3Head;

#[derive(Debug)]
pub enum ConfigurationOperation {
    Get,
    Put {
        /// The validated configuration, as the XML document to store.
        document: String,
        /// Whether the destinations of notification rules are checked. False if the request has S3's
        /// `SkipDestinationValidation`.
        checks_destinations: bool,
        /// A read event that the request named and that was removed from `document`. The cluster's defaults decide
        /// whether such a request is accepted.
        read_event: Option<String>,
    },
    Delete,
}

impl ConfigurationKind {
    pub(crate) const fn get(&'static self) -> S3Result<S3Operation> {
        Ok(S3Operation::Configuration(self, ConfigurationOperation::Get))
    }

    pub(crate) fn put(&'static self, document: &[u8]) -> S3Result<S3Operation> {
        let put = ConfigurationOperation::Put {
            document: self.validate(xml::parse(document, self.root)?)?,
            checks_destinations: true,
            read_event: None,
        };
        Ok(S3Operation::Configuration(self, put))
    }

    pub(crate) const fn delete(&'static self) -> S3Result<S3Operation> {
        Ok(S3Operation::Configuration(self, ConfigurationOperation::Delete))
    }
}

/// Parses `PutBucketNotificationConfiguration`.
pub(crate) fn put_notification(request: &S3Head, document: &[u8]) -> S3Result<S3Operation> {
    let skip = request.header("x-amz-skip-destination-validation");
    let checks_destinations = !skip.is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let mut root = xml::parse(document, NOTIFICATION.root)?;
    let read_event = take_read_events(&mut root);
    drop_repeated_rules(&mut root);
    let put = ConfigurationOperation::Put {
        document: NOTIFICATION.validate(root)?,
        checks_destinations,
        read_event,
    };
    Ok(S3Operation::Configuration(NOTIFICATION, put))
}
