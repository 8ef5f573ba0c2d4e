//! Where the chunks of an object are stored. Each chunk has its own position, so a large body is
//! spread over the ring.

use std::time::Duration;

use axum::extract::State;
use futures_util::future::join_all;
use holdfast_client::types::cluster::NodeJson;
use holdfast_client::types::status::Success;
use holdfast_client::types::words::one_of;
use holdfast_core::bodies::placement::{Placement, chunk_partition, chunk_position};
use holdfast_core::layout::Layout;
use holdfast_core::types::bucket::Copies;
use holdfast_core::types::content::{BodyForm, ManifestPart};
use holdfast_core::types::erasure::BLOCK_BYTES;
use holdfast_core::types::ids::ChunkId;
use holdfast_core::wire::request::WantedBodies;
use holdfast_objects::access::{self, WantedAction};
use holdfast_objects::features::lost_objects::LossCheck;
use holdfast_objects::operations::{FoundObject, ObjectRef};
use serde::{Deserialize, Serialize};
use utoipa::openapi::schema::Object;
use utoipa::{IntoParams, ToSchema};

use super::put::Target;
use super::version_query::VersionQuery;
use crate::json::{NodeNames, SortedJson, dot_text};
use crate::problem::ApiResult;
use crate::rest::problem_responses::{BadRequest, NoSuchObject, ReadFaults};
use crate::rest::query::Query;
use crate::rest::{App, By};

/// Most chunks in one response.
const CHUNKS_MAX: u32 = 1_000;
const PROBES_AT_ONCE: usize = 16;
/// Chunks that are not probed within this timeout have the state `unknown`.
const PROBED_WITHIN: Duration = Duration::from_secs(5);

/// Selects a page of chunks.
#[derive(Deserialize, Default, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ChunkQuery {
    /// First chunk to return, as in `next` of the previous page
    #[serde(default)]
    #[param(maximum = 18446744073709551615u64)]
    from: u64,
    /// Most chunks to return. Default and maximum: 1,000
    #[param(format = Int64, maximum = 4294967295u32)]
    limit: Option<u32>,
}

/// The chunks of an object's body
#[derive(Serialize, ToSchema)]
pub(crate) struct Chunks {
    status: Success,
    #[schema(example = "photos")]
    bucket: String,
    #[schema(example = "cat.jpg")]
    key: String,
    /// Dot of the version
    dot: String,
    /// How the body is stored: empty, inline with the record, or in chunks
    #[schema(schema_with = forms)]
    form: &'static str,
    /// Length of the body
    size: u64,
    /// Number of parts it was uploaded in
    parts: usize,
    chunks_in_all: u64,
    chunks: Vec<Chunk>,
    /// First chunk of the next page. Null on the last page
    next: Option<u64>,
}

/// A chunk of a body
#[derive(Serialize, ToSchema)]
struct Chunk {
    /// Number of the chunk in the whole body, from 0
    number: u64,
    /// Number of the object's part that contains the chunk
    part: u16,
    /// Length of the chunk
    bytes: u64,
    /// Position on the ring, in hex
    position: String,
    /// Partition that contains the position. Null if the node asked has no layout
    partition: Option<u16>,
    /// Nodes that store the chunk, preferred first. Null if the node asked has no layout
    homes: Option<Vec<NodeJson>>,
    /// Its code, such as `4+2`. Absent if each home has a copy
    #[serde(skip_serializing_if = "Option::is_none")]
    erasure: Option<String>,
    /// The home of each fragment, the data first. Null for an empty slot. Absent if each home has a copy
    #[serde(skip_serializing_if = "Option::is_none")]
    fragments: Option<Vec<Option<NodeJson>>>,
    state: ChunkState,
    #[serde(skip)]
    id: ChunkId,
}

/// `present`: the chunk can be read. `lost`: the members have no intact copy, and too few fragments. `unknown`: no node that
/// answered has it, but others may
#[derive(Clone, Copy, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum ChunkState {
    Present,
    Lost,
    Unknown,
}

const EMPTY: &str = "empty";
const INLINE: &str = "beside its record";
const CHUNKS: &str = "chunks";

fn forms() -> Object {
    one_of([EMPTY, INLINE, CHUNKS])
}

/// List the chunks of an object
///
/// Lists the chunks of a version, in pages. Small bodies have no chunks: they are stored
/// inline with the record.
#[utoipa::path(
    get, path = "/v1/buckets/{bucket}/chunks/{*key}", operation_id = "chunks", tag = "cluster",
    params(Target, ChunkQuery, VersionQuery),
    responses((status = 200, description = "A page of chunks", body = Chunks), BadRequest, NoSuchObject, ReadFaults)
)]
pub(crate) async fn read(
    State(app): App,
    caller: By,
    Target { bucket, key }: Target,
    Query(query): Query<ChunkQuery>,
    Query(version): Query<VersionQuery>,
) -> ApiResult<SortedJson<Chunks>> {
    let version = version.id()?;
    let opened = access::open_object(
        &app.backend,
        &caller,
        &bucket,
        WantedAction::get(&key).at(version.as_ref()),
    )
    .await?;
    let (object, bucket) = (ObjectRef::of(&opened), opened.bucket());
    let found = object.get(WantedBodies::Newest).await?;
    let (sibling, manifest) = (&found.sibling, found.manifest()?);
    let form = sibling.content.body;
    let parts = manifest.map(|manifest| manifest.parts).unwrap_or_default();
    let names = NodeNames::of(&app.backend);
    let layout = app.backend.server.node().map(|node| node.layout());
    let limit = query.limit.unwrap_or(CHUNKS_MAX).clamp(1, CHUNKS_MAX) as usize;
    let mut chunks = Vec::new();
    let mut number = 0;
    for part in &parts {
        let count = chunks_of(part);
        let first = query.from.saturating_sub(number).min(count);
        for index in first..count {
            if chunks.len() == limit {
                break;
            }
            chunks.push(chunk(
                part,
                index,
                number + index,
                bucket.settings.copies(),
                layout.as_deref(),
                &names,
            ));
        }
        number += count;
    }
    let _ = tokio::time::timeout(PROBED_WITHIN, probe(object, &found, &mut chunks)).await;
    let end = query.from + chunks.len() as u64;
    Ok(SortedJson(Chunks {
        status: Success::Success,
        bucket: bucket.name.clone(),
        key,
        dot: dot_text(sibling.dot),
        form: match form {
            BodyForm::Empty => EMPTY,
            BodyForm::Inline { .. } => INLINE,
            BodyForm::Manifest { .. } => CHUNKS,
        },
        size: sibling.content.size,
        parts: parts.len(),
        chunks_in_all: number,
        chunks,
        next: (end < number).then_some(end),
    }))
}

/// Sets the state of each chunk by reading its first byte, or the range that a read has found lost.
async fn probe(object: ObjectRef<'_>, found: &FoundObject, chunks: &mut [Chunk]) {
    let (check, mut is_reported) = (LossCheck::begin(object, found).await, false);
    for some in chunks.chunks_mut(PROBES_AT_ONCE) {
        let mut probes = Vec::new();
        for chunk in &*some {
            probes.push(check.has_chunk(chunk.id, u32::try_from(chunk.bytes).ok()));
        }
        let answers = join_all(probes).await;
        for (chunk, is_stored) in some.iter_mut().zip(answers) {
            chunk.state = match is_stored {
                Ok(true) => ChunkState::Present,
                Ok(false) => ChunkState::Lost,
                Err(_) => ChunkState::Unknown,
            };
            if is_stored == Ok(false) && !std::mem::replace(&mut is_reported, true) {
                check.report(chunk.id);
            }
        }
    }
}

fn chunks_of(part: &ManifestPart) -> u64 {
    part.size.div_ceil(u64::from(part.chunk_bytes.max(1)))
}

fn chunk(
    part: &ManifestPart,
    index: u64,
    number: u64,
    copies: Copies,
    layout: Option<&Layout>,
    names: &NodeNames,
) -> Chunk {
    let id = ChunkId {
        part: part.id,
        index: u32::try_from(index).unwrap_or(u32::MAX),
    };
    let position = chunk_position(id);
    let bytes = u64::from(part.chunk_bytes).min(part.size - index * u64::from(part.chunk_bytes));
    let partition = layout.map(|layout| chunk_partition(layout, id));
    let placement = layout.map(|layout| Placement::of_chunk(layout, id, copies).with_length(bytes as u32, BLOCK_BYTES));
    let homes = placement.map(|placement| names.nodes(&Vec::from_iter(placement.homes())));
    let code = placement.and_then(Placement::code);
    let fragments = placement.filter(|_| code.is_some()).map(|placement| {
        let homes = placement.pieces().map(|(_, home)| home.map(|home| names.node(home)));
        homes.collect()
    });
    Chunk {
        number,
        part: part.number,
        bytes,
        position: position.to_string(),
        partition: partition.map(|partition| partition.0),
        homes,
        erasure: code.map(|code| code.to_string()),
        fragments,
        state: ChunkState::Unknown,
        id,
    }
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::content::ManifestPart;
    use holdfast_core::types::ids::PartId;

    use super::chunks_of;

    #[test]
    fn the_last_chunk_may_be_short() {
        let part = |size| ManifestPart {
            id: PartId(1),
            number: 1,
            size,
            chunk_bytes: 10,
            checksums: Vec::new(),
        };
        let counts: Vec<u64> = [0, 1, 10, 11, 25].map(|size| chunks_of(&part(size))).into();
        assert_eq!(counts, [0, 1, 1, 2, 3]);
    }
}
