//! Builds the JSON that many responses share: clocks, siblings and times. Its types, like most of
//! the REST API, are those of `holdfast_client::types`.

use axum::Json;
use axum::response::{IntoResponse, Response};
use holdfast_client::types::objects::{ClockEntry, SiblingJson};
use holdfast_core::types::context::Context;
use holdfast_core::types::dot_text::actor_text;
use holdfast_core::types::record;
use holdfast_node::clock::shown_date_ms;
use http::StatusCode;
use serde::Serialize;

pub(crate) use holdfast_core::types::dot_text::dot_text;
pub(crate) use holdfast_s3::encoding::time::iso_date as time;
pub(crate) use holdfast_status::json::NodeNames;

/// Serializes with sorted field names at every depth. People compare responses as text, so the
/// order of fields in a Rust type must not matter.
pub(crate) struct SortedJson<T>(pub(crate) T);

impl<T: Serialize> IntoResponse for SortedJson<T> {
    fn into_response(self) -> Response {
        match serde_json::to_value(self.0) {
            Ok(value) => Json(value).into_response(),
            // Serialization fails only for maps whose keys are not strings, which no response has.
            Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
        }
    }
}

/// Converts a version vector into its JSON entries.
pub(crate) fn clock(context: &Context) -> Vec<ClockEntry> {
    context
        .lives()
        .map(|(actor, life, tick)| ClockEntry {
            actor: actor_text(actor),
            life: life.to_string(),
            tick: tick.to_string(),
        })
        .collect()
}

const VALUE: &str = "value";
const DELETED: &str = "deleted";

/// Converts a sibling into the type that REST calls a version.
pub(crate) fn version(sibling: &record::Sibling) -> SiblingJson {
    let content = &sibling.content;
    SiblingJson {
        dot: dot_text(sibling.dot),
        kind: if content.is_deletion() { DELETED } else { VALUE }.into(),
        size: content.size,
        etag: content.etag.clone(),
        modified: time(shown_date_ms(sibling.modified_ms())),
        headers: holdfast_s3::model::object_headers::shown(&content.headers),
    }
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;
    use serde::Serialize;

    use super::{SortedJson, time};

    #[test]
    fn times_have_milliseconds() {
        assert_eq!(time(1_767_323_045_678), "2026-01-02T03:04:05.678Z");
    }

    #[tokio::test]
    async fn field_names_are_sorted() {
        #[derive(Serialize)]
        struct Shuffled {
            b: u8,
            a: Option<u8>,
        }
        let json = SortedJson([Shuffled { b: 2, a: None }]).into_response();
        let json = axum::body::to_bytes(json.into_body(), 100).await.unwrap();
        assert_eq!(&json[..], br#"[{"a":null,"b":2}]"#);
    }
}
