//! Chord: a node's routing table, and lookups hop by hop.

use axum::extract::State;
use holdfast_client::types::ring::{ChordNode, ChordRoute, ChordTableJson, Finger};
use holdfast_client::types::status::Success;
use holdfast_core::chord::ChordPeer;
use holdfast_core::types::ids::Position;
use holdfast_core::wire::request::ReadFault;
use serde::Deserialize;
use utoipa::IntoParams;

use super::locate::located;
use crate::json::{NodeNames, SortedJson};
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{BadRequest, NoSuchBucket, NotThisNode, ReadFaults};
use crate::rest::query::Query;
use crate::rest::{App, By};
use crate::validation::position;

/// What to look up.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct LookupQuery {
    /// A position, 16 hex digits. Alternative: `bucket` and `key`
    #[param(nullable = false, example = "8208e2008e2ff716")]
    position: Option<String>,
    /// Name of the bucket
    #[param(nullable = false, example = "photos")]
    bucket: Option<String>,
    /// The key
    #[param(nullable = false, example = "cat.jpg")]
    key: Option<String>,
}

fn place(names: &NodeNames, peer: ChordPeer) -> ChordNode {
    ChordNode {
        node: names.node(peer.node),
        position: peer.at.to_string(),
    }
}

/// Get the node's Chord routing table
#[utoipa::path(
    get, path = "/v1/chord", operation_id = "chord", tag = "cluster",
    responses((status = 200, description = "The routing table", body = ChordTableJson), NotThisNode)
)]
pub(crate) async fn table(State(app): App) -> ApiResult<SortedJson<ChordTableJson>> {
    let table = app.backend.require_node("place on the ring of Chord")?.chord_table();
    let names = NodeNames::of(&app.backend);
    let me = table.me();
    let fingers = table.fingers().map(|(power, peer)| Finger {
        power,
        start: Position(me.at.0.wrapping_add(1 << power)).to_string(),
        node: names.node(peer.node),
        position: peer.at.to_string(),
    });
    Ok(SortedJson(ChordTableJson {
        status: Success::Success,
        node: names.node(me.node),
        position: me.at.to_string(),
        predecessor: table.predecessor().map(|peer| place(&names, peer)),
        successors: table.successors().iter().map(|peer| place(&names, *peer)).collect(),
        fingers: fingers.collect(),
    }))
}

/// Look up a position or a key in Chord, hop by hop
#[utoipa::path(
    get, path = "/v1/chord/lookup", operation_id = "chord_lookup", tag = "cluster", params(LookupQuery),
    responses((status = 200, description = "The result of the lookup", body = ChordRoute), BadRequest, NoSuchBucket, ReadFaults)
)]
pub(crate) async fn lookup(
    State(app): App,
    caller: By,
    Query(query): Query<LookupQuery>,
) -> ApiResult<SortedJson<ChordRoute>> {
    let (to, location) = match (query.position, query.bucket) {
        (Some(digits), None) => (position::parse(&digits)?, None),
        (None, Some(bucket)) => {
            let (to, location) = located(&app, &caller, &bucket, query.key.as_deref()).await?;
            (to, Some(location))
        }
        _ => {
            return Err(Problem::bad_request(
                "set either a position or a key",
                "use ?position= or ?bucket=&key=",
            ));
        }
    };
    let Some(found) = app.backend.server.chord_lookup(to).await else {
        return Err(Problem::read_failed(&ReadFault::Overloaded));
    };
    let names = NodeNames::of(&app.backend);
    Ok(SortedJson(ChordRoute {
        status: Success::Success,
        position: to.to_string(),
        path: found.path.iter().map(|peer| place(&names, *peer)).collect(),
        timeouts: found.timeouts,
        found: found.owner.map(|peer| place(&names, peer)),
        location,
    }))
}
