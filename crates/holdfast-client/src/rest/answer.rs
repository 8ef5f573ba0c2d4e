//! An answer of the REST API in two forms: typed, and as the JSON that the server sent.
//!
//! The JSON keeps the fields of a later release, and shows which fields an earlier one lacks.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::error::Error;
use crate::rest::lenient;
use crate::rest::problem::unreadable;

/// An answer of a server. It dereferences to its typed form.
pub struct RestAnswer<T> {
    typed: T,
    json: Value,
}

impl<T: DeserializeOwned> RestAnswer<T> {
    pub fn from_json(json: Value) -> Result<Self, Error> {
        let typed = lenient::from_json(&json).map_err(|error| unreadable(&error.to_string()))?;
        Ok(Self { typed, json })
    }
}

impl<T> RestAnswer<T> {
    pub fn json(&self) -> &Value {
        &self.json
    }

    pub fn into_json(self) -> Value {
        self.json
    }

    pub fn into_typed(self) -> T {
        self.typed
    }

    /// The whole answer as an [`AnswerField`], from which nested fields can be selected.
    pub fn as_field(&self) -> AnswerField<'_, T> {
        AnswerField {
            typed: &self.typed,
            json: Some(&self.json),
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for RestAnswer<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.typed.fmt(f)
    }
}

impl<T> Deref for RestAnswer<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.typed
    }
}

/// Selects a field of a [`RestAnswer`] or of an [`AnswerField`], as in `field!(cluster.members)`. The compiler
/// checks the field names against the type.
///
/// **Weak**: it looks the JSON up by the Rust name, so a field that serde renames (`is_self`) seems
/// absent. Use [`AnswerField::flattened`] for a flattened field.
#[macro_export]
macro_rules! field {
    ($answer:ident $(.$name:ident)+) => {
        $answer.as_field()$(.named(stringify!($name), |typed| &typed.$name))+
    };
}

pub(super) use field;

/// A value within a [`RestAnswer`], both typed and as JSON. It dereferences to its typed form.
pub struct AnswerField<'a, T> {
    typed: &'a T,
    json: Option<&'a Value>,
}

impl<'a, T> AnswerField<'a, T> {
    pub fn typed(&self) -> &'a T {
        self.typed
    }

    /// The field's JSON value, or null if the server did not send the field.
    pub fn json(&self) -> &'a Value {
        self.json.unwrap_or(&Value::Null)
    }

    /// The field's typed value, or `None` if the server did not send the field, as an earlier release may not.
    pub fn if_sent(&self) -> Option<&'a T> {
        self.json.map(|_| self.typed)
    }

    /// Selects a struct whose fields stand directly in this JSON object (`#[serde(flatten)]`).
    pub fn flattened<U>(&self, select: impl FnOnce(&'a T) -> &'a U) -> AnswerField<'a, U> {
        AnswerField {
            typed: select(self.typed),
            json: self.json,
        }
    }

    #[doc(hidden)]
    pub fn as_field(&self) -> &Self {
        self
    }

    #[doc(hidden)]
    pub fn named<U>(&self, name: &str, select: impl FnOnce(&'a T) -> &'a U) -> AnswerField<'a, U> {
        AnswerField {
            typed: select(self.typed),
            json: self.json().get(name),
        }
    }
}

impl<'a, T> AnswerField<'a, Option<T>> {
    /// Unwraps an optional field. Returns `None` if the field is null or absent.
    pub fn some(&self) -> Option<AnswerField<'a, T>> {
        self.typed.as_ref().map(|typed| AnswerField { typed, json: self.json })
    }
}

impl<'a, T> AnswerField<'a, Vec<T>> {
    pub fn items(&self) -> impl Iterator<Item = AnswerField<'a, T>> + use<'a, T> {
        let list = self.json();
        self.typed.iter().enumerate().map(move |(index, typed)| AnswerField {
            typed,
            json: list.get(index),
        })
    }
}

impl<'a, T> AnswerField<'a, BTreeMap<String, T>> {
    pub fn entries(&self) -> impl Iterator<Item = (&'a str, AnswerField<'a, T>)> + use<'a, T> {
        let object = self.json();
        self.typed.iter().map(move |(name, typed)| {
            (
                name.as_str(),
                AnswerField {
                    typed,
                    json: object.get(name),
                },
            )
        })
    }
}

impl<T> Deref for AnswerField<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.typed
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::RestAnswer;
    use crate::types::cluster::ClusterJson;

    #[test]
    fn a_field_keeps_what_its_type_lacks_and_knows_whether_it_was_sent() {
        let member = json!({ "name": "a", "later": 1, "version": null });
        let cluster = RestAnswer::<ClusterJson>::from_json(json!({ "members": [member] })).expect("readable");
        let first = field!(cluster.members).items().next().expect("a member");
        assert_eq!((first.name.as_str(), first.json()), ("a", &member));
        assert_eq!(field!(first.version).if_sent(), Some(&None));
        assert_eq!(field!(first.since).if_sent(), None);
    }
}
