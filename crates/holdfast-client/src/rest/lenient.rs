//! Reads the answers of older and newer servers into the types of this release (promise P9).
//!
//! An absent field reads as zero, empty or `None`, and an absent enum as its last variant, which is
//! `Unknown` if it has one. Unknown fields are ignored, even by types that refuse them in requests.
//! Serde's attributes could not do this: the server reads requests into some of the same types, and
//! derives the OpenAPI document from those attributes.
//!
//! `Lenient` delegates only enums to serde_json's deserializer. Delegating more would make the compiler generate the
//! deserialization code of every response type twice, which slows the build.
//!
//! **Weak**: serde buffers a struct with a `flatten` field, and then reads it by its own rules.

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, Error as _, IntoDeserializer, Unexpected, Visitor};
use serde::forward_to_deserialize_any;
use serde_json::{Error, Value};

pub(super) fn from_json<T: DeserializeOwned>(json: &Value) -> Result<T, Error> {
    T::deserialize(Lenient(json))
}

/// A deserializer over a JSON value that treats null like an absent value.
struct Lenient<'a>(&'a Value);

impl<'de> IntoDeserializer<'de, Error> for Lenient<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// Defines deserializer methods that yield a zero or empty value in place of an absent one.
macro_rules! zero_if_absent {
    ($visit:ident($zero:expr) for $($method:ident)+) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            match self.0 {
                Value::Null => visitor.$visit($zero),
                _ => self.deserialize_any(visitor),
            }
        }
    )+};
}

impl<'de> Deserializer<'de> for Lenient<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Null => visitor.visit_unit(),
            Value::Bool(value) => visitor.visit_bool(*value),
            Value::Number(number) => number.deserialize_any(visitor),
            Value::String(text) => visitor.visit_borrowed_str(text),
            Value::Array(items) => visitor.visit_seq(sequence(items)),
            Value::Object(fields) => visitor.visit_map(map(fields.iter().map(|(name, value)| (name.as_str(), value)))),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    /// Visits exactly the fields that the struct declares, regardless of which fields the JSON has.
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let object = self.0;
        match object {
            Value::Null | Value::Object(_) => visitor.visit_map(map(fields.iter().map(|name| (*name, &object[*name])))),
            _ => Err(Error::invalid_type(
                Unexpected::Other("a value that is no object"),
                &visitor,
            )),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match (self.0, variants.last()) {
            (Value::Null, Some(last)) => visitor.visit_enum((*last).into_deserializer()),
            (value, _) => value.deserialize_enum(name, variants, visitor),
        }
    }

    zero_if_absent!(visit_bool(false) for deserialize_bool);
    zero_if_absent!(visit_u64(0) for deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_i64 deserialize_f64);
    zero_if_absent!(visit_str("") for deserialize_str deserialize_string);
    zero_if_absent!(visit_seq(sequence(&[])) for deserialize_seq);
    zero_if_absent!(visit_map(map(std::iter::empty())) for deserialize_map);

    forward_to_deserialize_any! {
        i8 i16 i32 f32 char bytes byte_buf unit unit_struct newtype_struct tuple tuple_struct identifier ignored_any
    }
}

fn sequence(items: &[Value]) -> SeqDeserializer<impl Iterator<Item = Lenient<'_>>, Error> {
    SeqDeserializer::new(items.iter().map(Lenient))
}

fn map<'a>(
    fields: impl Iterator<Item = (&'a str, &'a Value)>,
) -> MapDeserializer<'a, impl Iterator<Item = (&'a str, Lenient<'a>)>, Error> {
    MapDeserializer::new(fields.map(|(name, value)| (name, Lenient(value))))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::from_json;
    use crate::types::access::{UserList, UserQuotaJson};
    use crate::types::buckets::BucketInfo;
    use crate::types::cluster::{ClusterJson, HealthVerdict};
    use crate::types::events::{EventJson, EventKind};

    #[test]
    fn fields_that_an_older_server_lacks_are_empty() {
        let answer = json!({ "sentence": "All up.", "members": [{ "name": "a", "self": true, "facts": null }] });
        let cluster: ClusterJson = from_json(&answer).expect("readable");
        assert_eq!((cluster.sentence.as_str(), cluster.headline.as_str()), ("All up.", ""));
        assert_eq!(cluster.verdict, HealthVerdict::Unknown);
        assert!(cluster.findings.is_empty() && cluster.members[0].is_self && cluster.members[0].facts.is_none());
    }

    #[test]
    fn a_bucket_of_the_first_release_is_read_although_it_is_flattened() {
        let answer = json!({
            "status": "success", "name": "photos", "id": "1", "owner": "admin", "created": "", "n": 3, "r": 2, "w": 2,
            "shards": 1, "sloppy": true, "conflict": "newest", "settings_version": 1, "objects": 4, "bytes": 5,
        });
        let info: BucketInfo = from_json(&answer).expect("readable");
        assert_eq!((info.bucket.n, &*info.bucket.mode, info.open_uploads), (3, "", None));
    }

    #[test]
    fn unknown_fields_are_refused_in_requests_only() {
        let quota = json!({ "bytes": 7, "later": 1 });
        let list: UserList = from_json(&json!({ "users": [{ "quota": quota }] })).expect("readable");
        assert_eq!(list.users[0].quota.bytes, Some(7));
        assert!(serde_json::from_value::<UserQuotaJson>(quota).is_err());
    }

    #[test]
    fn words_of_a_later_release_are_unknown() {
        let cluster: ClusterJson = from_json(&json!({ "verdict": "later" })).expect("readable");
        assert_eq!(cluster.verdict, HealthVerdict::Unknown);
        let event = json!({ "event": "later", "node": { "id": "1", "name": "a" }, "more": 1 });
        assert!(matches!(
            from_json(&event),
            Ok(EventJson {
                what: EventKind::Unknown,
                ..
            })
        ));
    }

    #[test]
    fn a_value_of_another_type_is_an_error() {
        assert!(from_json::<ClusterJson>(&json!({ "members": 3 })).is_err());
    }
}
