//! The settings for the links between zones, and a change of the layout that includes them and the edits for a witness.

use std::collections::BTreeMap;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value, json};

use super::layout::ChangeRequest;

/// The values of [`ZoneTuning::second_zone`], from the weakest to the strictest.
pub const SECOND_ZONE_WORDS: [&str; 3] = ["off", "wait", "require"];

/// New settings for the links between zones. An absent one stays as it is
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ZoneTuning {
    /// `wait`: a write waits for a second zone, unless none can be reached. `require`: it fails without one. `off`:
    /// zones do not count
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second_zone: Option<String>,
    /// The most bytes of background work that leave each zone in a second, at least 65536. 0: no limit
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(maximum = 18446744073709551615u64))]
    pub uplink_bytes_per_s: Option<u64>,
}

/// The request body of a layout change, together with zone settings and the edits for a witness. It is a separate type
/// because a new field in [`ChangeRequest`] would break programs that construct it.
#[derive(Default, Debug)]
#[non_exhaustive]
pub struct ChangeWithZones {
    pub change: ChangeRequest,
    pub zones: ZoneTuning,
    /// The members of an absent server. Until they return, new chunks get one copy, and none on the witness.
    pub accept_single_copies: Vec<String>,
    /// Whether a member shall be a witness, by the `member` of an entry in [`ChangeRequest::set`]. It is sent as the
    /// field `witness` of that entry, so a name without an entry has no effect.
    pub witness: BTreeMap<String, bool>,
}

const ACCEPT_SINGLE_COPIES: &str = "accept_single_copies";
const WITNESS: &str = "witness";

impl From<ChangeRequest> for ChangeWithZones {
    fn from(change: ChangeRequest) -> Self {
        Self {
            change,
            ..Self::default()
        }
    }
}

/// The entries of `set` in the JSON of a request, each with its member's name.
fn member_updates(fields: &mut Map<String, Value>) -> impl Iterator<Item = (String, &mut Map<String, Value>)> {
    let updates = fields
        .get_mut("set")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten();
    updates.filter_map(|update| Some((update.get("member")?.as_str()?.to_owned(), update.as_object_mut()?)))
}

impl Serialize for ChangeWithZones {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = Map::new();
        for part in [json!(self.change), json!(self.zones)] {
            if let Value::Object(part) = part {
                fields.extend(part);
            }
        }
        for (member, update) in member_updates(&mut fields) {
            update.extend((self.witness.get(&member)).map(|is_witness| (WITNESS.to_owned(), json!(is_witness))));
        }
        if !self.accept_single_copies.is_empty() {
            fields.insert(ACCEPT_SINGLE_COPIES.to_owned(), json!(self.accept_single_copies));
        }
        fields.serialize(serializer)
    }
}

// Deserializes by hand, because with serde's `flatten`, `ChangeRequest` would not see a misspelt field, and so could
// not refuse it.
impl<'de> Deserialize<'de> for ChangeWithZones {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut fields = Map::<String, Value>::deserialize(deserializer)?;
        let of_zones = ["second_zone", "uplink_bytes_per_s"].map(|name| fields.remove_entry(name));
        let of_zones = Value::Object(of_zones.into_iter().flatten().collect());
        let absent = fields.remove(ACCEPT_SINGLE_COPIES).unwrap_or_else(|| json!([]));
        let mut witness = BTreeMap::new();
        for (member, update) in member_updates(&mut fields) {
            let wanted = serde_json::from_value::<Option<bool>>(update.remove(WITNESS).unwrap_or_default());
            witness.extend(wanted.map_err(D::Error::custom)?.map(|is_witness| (member, is_witness)));
        }
        Ok(Self {
            change: serde_json::from_value(Value::Object(fields)).map_err(D::Error::custom)?,
            zones: serde_json::from_value(of_zones).map_err(D::Error::custom)?,
            accept_single_copies: serde_json::from_value(absent).map_err(D::Error::custom)?,
            witness,
        })
    }
}

/// Describes `ChangeWithZones` in the OpenAPI document as one object under the released name of `ChangeRequest`,
/// because `allOf` cannot extend a closed object.
#[cfg(feature = "openapi")]
mod openapi {
    use std::borrow::Cow;

    use utoipa::openapi::{RefOr, Schema};
    use utoipa::{PartialSchema, ToSchema};

    use super::{ChangeRequest, ChangeWithZones, ZoneTuning};

    impl PartialSchema for ChangeWithZones {
        fn schema() -> RefOr<Schema> {
            let mut whole = ChangeRequest::schema();
            if let RefOr::T(Schema::Object(change)) = &mut whole
                && let RefOr::T(Schema::Object(zones)) = ZoneTuning::schema()
            {
                change.properties.extend(zones.properties);
            }
            whole
        }
    }

    impl ToSchema for ChangeWithZones {
        fn name() -> Cow<'static, str> {
            ChangeRequest::name()
        }

        fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
            ChangeRequest::schemas(schemas);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::{ChangeRequest, ChangeWithZones};

    #[test]
    fn both_parts_share_one_object_that_refuses_unknown_fields() {
        let both: ChangeWithZones = from_value(json!({"cancel": true, "second_zone": "wait"})).unwrap();
        assert!(both.change.cancel && both.zones.second_zone.as_deref() == Some("wait"));
        assert!(from_value::<ChangeWithZones>(json!({"second_zones": "wait"})).is_err());
        // Release 0.4.0 refuses fields that it does not know.
        assert_eq!(json!(ChangeWithZones::default()), json!(ChangeRequest::default()));
    }

    #[test]
    fn the_edits_for_a_witness_return_from_a_preview_as_they_were_sent() {
        let set = json!([
            {"member": "a", "zone": "z", "capacity_bytes": null},
            {"member": "w", "zone": null, "capacity_bytes": null, "witness": false},
        ]);
        let read: ChangeWithZones = from_value(json!({"set": set, "accept_single_copies": ["b"]})).unwrap();
        assert_eq!(read.witness, [("w".to_owned(), false)].into());
        let written = json!(read);
        assert_eq!(
            [&written["set"], &written["accept_single_copies"]],
            [&set, &json!(["b"])]
        );
        for wrong in [
            json!({"set": [{"member": "w", "witness": "on"}]}),
            json!({"set": [{"witness": true}]}),
            json!({"witness": true}),
            json!({"accept_single_copies": "b"}),
        ] {
            assert!(from_value::<ChangeWithZones>(wrong.clone()).is_err(), "{wrong}");
        }
    }
}
