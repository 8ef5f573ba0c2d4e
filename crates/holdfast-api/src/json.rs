//! Builds the JSON that many responses share: nodes, clocks, siblings and times. Its types, like most of
//! the REST API, are those of `holdfast_client::types`.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::response::{IntoResponse, Response};
use holdfast_client::types::cluster::NodeJson;
use holdfast_client::types::objects::{ClockEntry, SiblingJson};
use holdfast_core::layout::Layout;
use holdfast_core::types::context::Context;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::record;
use holdfast_objects::backend::Backend;
use holdfast_objects::names::dots::actor_text;
use http::StatusCode;
use serde::Serialize;

pub(crate) use holdfast_objects::names::dots::dot_text;
pub(crate) use holdfast_s3::encoding::time::iso_date as time;

/// Serializes with sorted field names at every depth. People compare responses as text, so the
/// order of fields in a Rust type must not matter.
pub(crate) struct SortedJson<T>(pub(crate) T);

impl<T: Serialize> IntoResponse for SortedJson<T> {
    fn into_response(self) -> Response {
        match serde_json::to_value(self.0) {
            Ok(value) => Json(value).into_response(),
            // Serialization only fails for maps whose keys are not strings. There are none.
            Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
        }
    }
}

/// Names of the members. Every put and get of REST and gRPC needs a few of them.
pub(crate) enum NodeNames {
    /// On a node. Unlike a view of the cluster, the layout is shared, so its cost does not grow with the members.
    OfLayout(Arc<Layout>),
    /// On a gateway, which has no layout.
    OfView(BTreeMap<NodeId, String>),
}

impl NodeNames {
    pub(crate) fn of(backend: &Backend) -> Self {
        if let Some(node) = backend.server.node() {
            return Self::OfLayout(node.layout());
        }
        let members = backend.server.view().members;
        Self::OfView(members.into_iter().map(|member| (member.id, member.name)).collect())
    }

    /// Empty for a node that is no member.
    pub(crate) fn name(&self, id: NodeId) -> String {
        let name = match self {
            Self::OfLayout(layout) => layout.member(id).map(|member| &member.name),
            Self::OfView(names) => names.get(&id),
        };
        name.cloned().unwrap_or_default()
    }

    pub(crate) fn node(&self, id: NodeId) -> NodeJson {
        NodeJson {
            id: id.to_string(),
            name: self.name(id),
        }
    }

    pub(crate) fn nodes(&self, ids: &[NodeId]) -> Vec<NodeJson> {
        ids.iter().map(|id| self.node(*id)).collect()
    }
}

/// Converts a version vector.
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
        modified: time(sibling.modified_ms()),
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
