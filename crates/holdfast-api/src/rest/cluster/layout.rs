//! The layout: the preference list of each partition.

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use holdfast_client::types::status::Success;
use holdfast_objects::server::PreferenceLists;
use holdfast_s3::model::preconditions::{PreconditionResult, Preconditions};
use http::header::{CACHE_CONTROL, ETAG, HeaderMap, HeaderValue, IF_NONE_MATCH};
use http::{HeaderName, StatusCode};
use serde::Serialize;
use utoipa::ToSchema;

use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::App;
use crate::rest::objects::object::ascii;
use crate::rest::problem_responses::NotThisNode;

/// The layout of the cluster
#[derive(Serialize, ToSchema)]
pub(crate) struct Layout {
    status: Success,
    /// Version of the layout
    epoch: u64,
    /// log₂ of the number of partitions. Partition p begins at position p·2^(64 − this)
    partition_bits: u8,
    /// All members, sorted by id
    members: Vec<LayoutMember>,
    /// Whether each member is one disk of a host
    members_are_disks: bool,
    /// For each partition, the first four serving members of its list, as indexes into `members`
    lists: Vec<Vec<u16>>,
}

/// A member of the layout
#[derive(Serialize, ToSchema)]
#[schema(as = Placed)]
struct LayoutMember {
    id: String,
    /// Null if the node asked does not know it
    name: Option<String>,
    /// Failure zone. Replicas are placed in different zones
    zone: Option<String>,
    /// The machine that it runs on
    host: Option<String>,
    /// Bytes that it offers to store
    capacity_bytes: Option<u64>,
    /// Whether it is a witness, which is third in every list, and a home of records but not of chunks. Absent if not
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    witness: bool,
}

/// Get the layout
///
/// Returns the preference list of each partition. It changes only with the epoch, so use
/// `If-None-Match`.
#[utoipa::path(
    get, path = "/v1/layout", operation_id = "layout", tag = "cluster",
    params(("If-None-Match" = Option<String>, Header, nullable = false, description = "Return the layout only if it has another ETag, else 304")),
    responses(
        (status = 200, description = "The layout", body = Layout, headers(("ETag" = String), ("Cache-Control" = String))),
        (status = 304, description = "Not modified", headers(("ETag" = String))),
        NotThisNode,
    )
)]
pub(crate) async fn read(State(app): App, headers: HeaderMap) -> ApiResult {
    let layout = app.backend.require_node("layout")?.layout();
    let ring = PreferenceLists::of(&layout);
    let view = app.backend.server.view();
    let tag = match layout.era() {
        1 => format!("{}-{}", view.cluster, ring.epoch),
        era => format!("{}-{era}-{}", view.cluster, ring.epoch),
    };
    let cached: [(HeaderName, HeaderValue); 2] = [
        (ETAG, ascii(&format!("\"{tag}\""))),
        (CACHE_CONTROL, HeaderValue::from_static("no-cache")),
    ];
    let conditions = Preconditions {
        if_none_match: holdfast_s3::encoding::headers::value(&headers, IF_NONE_MATCH).map(String::from),
        ..Preconditions::default()
    };
    if conditions.evaluate(&tag, 0) == PreconditionResult::NotModified {
        return Ok((StatusCode::NOT_MODIFIED, cached).into_response());
    }
    let members = ring.members.iter().map(|id| {
        let known = view.members.iter().find(|member| member.id == *id);
        LayoutMember {
            id: id.to_string(),
            name: known.map(|member| member.name.clone()),
            zone: known.map(|member| member.zone.clone()),
            host: layout.member(*id).map(|member| member.host.clone()),
            capacity_bytes: known.map(|member| member.capacity_bytes),
            witness: layout.is_witness(*id),
        }
    });
    let response = SortedJson(Layout {
        status: Success::Success,
        epoch: ring.epoch,
        partition_bits: ring.partition_bits,
        members: members.collect(),
        members_are_disks: layout.settings().members_are_disks,
        lists: ring.lists,
    });
    Ok::<Response, Problem>((cached, response).into_response())
}
