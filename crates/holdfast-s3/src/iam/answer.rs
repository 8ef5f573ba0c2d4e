//! Writes the answers of IAM. Each is a small tree of values, so one function writes them all.

use crate::encoding::url::encode_component;
use crate::encoding::xml::XmlWriter;
use crate::error::S3Error;
use crate::response::{S3Response, sts};

const NAMESPACE: &str = " xmlns=\"https://iam.amazonaws.com/doc/2010-05-08/\"";

/// The named elements of a structure in an IAM answer.
pub type Elements = Vec<(&'static str, Value)>;

/// A value in an IAM answer. It may hold a secret, so it has no `Debug`.
pub enum Value {
    Text(String),
    /// A date, in Unix milliseconds.
    Date(u64),
    Structure(Elements),
    List(Vec<Value>),
}

impl Value {
    #[must_use]
    pub fn text(text: &str) -> Self {
        Self::Text(text.to_owned())
    }

    /// A policy document as the value of an answer. IAM percent-encodes policies, and clients decode them.
    #[must_use]
    pub fn document(policy: &str) -> Self {
        Self::text(&encode_component(policy))
    }

    #[must_use]
    pub fn tag(key: &str, value: &str) -> Self {
        Self::Structure(vec![("Key", Self::text(key)), ("Value", Self::text(value))])
    }

    fn write(&self, name: &str, xml: &mut XmlWriter) {
        match self {
            Self::Text(text) => xml.text(name, text),
            Self::Date(unix_ms) => xml.date(name, *unix_ms),
            Self::Structure(elements) => xml.element(name, |xml| {
                for (name, value) in elements {
                    value.write(name, xml);
                }
            }),
            Self::List(members) => xml.element(name, |xml| {
                for member in members {
                    member.write("member", xml);
                }
            }),
        }
    }
}

/// Builds the XML response to an IAM action. `result` is empty for an action without output.
#[must_use]
pub fn answer(action_name: &str, result: Elements, request_id: &str) -> S3Response {
    sts::document_in(NAMESPACE, &format!("{action_name}Response"), |xml| {
        if !result.is_empty() {
            Value::Structure(result).write(&format!("{action_name}Result"), xml);
        }
        xml.element("ResponseMetadata", |xml| xml.text("RequestId", request_id));
    })
}

#[must_use]
pub fn error_answer(error: &S3Error, request_id: &str) -> S3Response {
    sts::error_in(NAMESPACE, error, request_id)
}
