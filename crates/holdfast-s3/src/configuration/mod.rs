//! The XML documents that configure a bucket, such as its CORS rules.
//!
//! A new kind needs a parser, a [`ConfigurationKind`] in [`KINDS`], a [`BucketProperty`], and three rows in the table
//! of operations. Storing, caching, JSON and REST are the same for all kinds.

pub mod compatibility;
pub mod cors;
pub mod encryption;
mod json;
pub mod lifecycle;
pub mod logging;
mod mistakes;
pub mod notification;
mod property;
pub mod quota;
pub mod replication;
pub mod tags;
pub mod website;

use std::any::Any;
use std::sync::Arc;

use serde_json::Value;

use crate::encoding::xml::{self, Element, XmlWriter};
use crate::error::{ErrorCode, S3Error, S3Result};
use crate::limits::CONFIGURATION_BYTES_MAX;
pub(crate) use json::JsonForm;
pub use property::BucketProperty;

pub const KINDS: [&ConfigurationKind; 10] = [
    cors::CORS,
    website::WEBSITE,
    tags::BUCKET_TAGS,
    lifecycle::LIFECYCLE,
    encryption::ENCRYPTION,
    notification::NOTIFICATION,
    quota::QUOTA,
    replication::REPLICATION,
    logging::LOGGING,
    compatibility::COMPATIBILITY,
];

/// The parsed form of one kind of configuration.
pub trait BucketConfiguration: Any + Send + Sync {
    const KIND: &'static ConfigurationKind;
}

/// A [`BucketConfiguration`] of any kind.
pub type AnyConfiguration = Arc<dyn Any + Send + Sync>;

#[derive(Debug)]
pub struct ConfigurationKind {
    /// The name of the configuration's S3 sub-resource, such as `cors`. It also names the stored setting and the REST
    /// route.
    pub name: &'static str,
    pub property: BucketProperty,
    pub get_action: &'static str,
    pub put_action: &'static str,
    pub delete_action: &'static str,
    pub(crate) title: &'static str,
    /// The error code for a bucket that lacks this configuration. With `None`, such a bucket counts as having an empty
    /// one.
    pub(crate) missing: Option<ErrorCode>,
    /// The name of the document's root element.
    pub root: &'static str,
    pub(crate) json: JsonForm,
    /// Completes a document before it is stored, as AWS does, for example by giving its rules ids.
    pub(crate) complete: fn(&mut Element),
    /// Parses the configuration from its root element. It must refuse every element that it does not know.
    pub(crate) parser: fn(Element) -> S3Result<AnyConfiguration>,
}

impl ConfigurationKind {
    /// Validates a configuration given in S3's XML or in the JSON of the aws cli, and returns the XML document to
    /// store.
    pub fn document_of(&self, text: &str) -> S3Result<String> {
        let text = text.trim_start_matches('\u{FEFF}').trim();
        if text.starts_with('<') {
            return self.validate_written(xml::parse(text.as_bytes(), self.root)?);
        }
        let value = crate::encoding::json::parse(text)
            .and_then(json::unwrapped)
            .map_err(xml::malformed);
        let stored = value.and_then(|value| self.validate_written(self.json.read_root(self.root, value)?));
        stored.map_err(|mut error| {
            error.message = error.message.replacen("The XML", "The JSON", 1);
            error
        })
    }

    /// Like [`Self::validate`], but first normalises CORS origins. The S3 operation stores origins unchanged instead,
    /// because Terraform compares them with what it has sent.
    fn validate_written(&self, mut root: Element) -> S3Result<String> {
        if self.name == cors::CORS.name {
            cors::normalize_origins(&mut root);
        }
        self.validate(root)
    }

    /// Completes and validates a configuration, and returns the XML to store, without comments and indentation.
    pub fn validate(&self, mut root: Element) -> S3Result<String> {
        (self.complete)(&mut root);
        if !is_printable(&root) {
            return Err(xml::malformed("a value has a control character"));
        }
        let document = XmlWriter::document(self.root, |xml| write_content(xml, &root));
        if document.len() > CONFIGURATION_BYTES_MAX {
            return Err(ErrorCode::MaxMessageLengthExceeded.because(format!(
                "As XML without indentation, the {} has more than {CONFIGURATION_BYTES_MAX} bytes. Use fewer rules.",
                self.title
            )));
        }
        (self.parser)(root)?;
        Ok(String::from_utf8_lossy(&document).into_owned())
    }

    pub fn parse(&self, stored: &str) -> S3Result<AnyConfiguration> {
        (self.parser)(xml::parse(stored.as_bytes(), self.root)?)
    }

    /// Converts a stored XML document to the JSON that the aws cli prints.
    pub fn json_of(&self, stored: &str) -> S3Result<Value> {
        Ok(self.json.write(&xml::parse(stored.as_bytes(), self.root)?))
    }

    pub fn missing_in(&self, bucket: &str) -> S3Error {
        let error = self
            .missing
            .unwrap_or(ErrorCode::NoSuchConfiguration)
            .because(format!("The bucket has no {}.", self.title));
        error.with("BucketName", bucket)
    }
}

/// Whether an element and its children hold only characters that XML 1.0 allows. With other characters, the stored
/// document would differ from the validated one.
fn is_printable(element: &Element) -> bool {
    let is_allowed = |c| matches!(c, '\t' | '\n' | '\r' | ' '..='\u{FFFD}' | '\u{10000}'..);
    element.text.chars().all(is_allowed) && element.children.iter().all(is_printable)
}

fn write_content(xml: &mut XmlWriter, element: &Element) {
    if element.children.is_empty() {
        xml.characters(&element.text);
    }
    for child in &element.children {
        xml.element(&child.name, |xml| write_content(xml, child));
    }
}
