//! The settings for the links between zones, and a change of the layout that includes them.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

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

/// The request body of a layout change, together with zone settings. It is a separate type because a new field in
/// [`ChangeRequest`] would break programs that construct it.
#[derive(Default, Debug, Serialize)]
pub struct ChangeWithZones {
    #[serde(flatten)]
    pub change: ChangeRequest,
    #[serde(flatten)]
    pub zones: ZoneTuning,
}

// Deserializes by hand, because with serde's `flatten`, `ChangeRequest` would not see a misspelt field, and so could
// not refuse it.
impl<'de> Deserialize<'de> for ChangeWithZones {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut fields = Map::<String, Value>::deserialize(deserializer)?;
        let of_zones = ["second_zone", "uplink_bytes_per_s"].map(|name| fields.remove_entry(name));
        let of_zones = Value::Object(of_zones.into_iter().flatten().collect());
        Ok(Self {
            change: serde_json::from_value(Value::Object(fields)).map_err(D::Error::custom)?,
            zones: serde_json::from_value(of_zones).map_err(D::Error::custom)?,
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
}
