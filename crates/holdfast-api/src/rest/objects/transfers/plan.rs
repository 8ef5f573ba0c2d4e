//! Plans direct transfers: the nodes that store each chunk of an object, or that should receive
//! each part of an upload, with a grant for each part.
//!
//! Any node can answer. It reads the object's record like any read, and computes the location of
//! chunks from their ids. Large objects are described in pages of whole parts.
//!
//! The client is taken to be in the zone of the node that it asks, and is sent to homes in that zone (rule Q7).

use std::collections::BTreeMap;

use axum::extract::State;
use holdfast_client::types::status::Success;
use holdfast_client::types::transfers::{PartToRead, PartToSend, ReadPlan, TransferNode, WritePlan};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::content::{CHUNK_BYTES, Manifest, ManifestPart};
use holdfast_core::types::ids::{ChunkId, NodeId, PartId, UploadId};
use holdfast_core::wire::request::WantedBodies;
use holdfast_node::clock::{shown_date_ms, unix_ms};
use holdfast_node::random::random_u128;
use holdfast_objects::access::tickets::GRANTS;
use holdfast_objects::access::{self, Caller, WantedAction};
use holdfast_objects::backend::Backend;
use holdfast_objects::operations::{FoundObject, ObjectRef};
use holdfast_objects::server::{ClusterView, NodeControl};
use holdfast_s3::limits::{BODY_BYTES_MAX, PART_NUMBER_MAX};
use holdfast_s3::model::checksum::Algorithm;
use serde::Deserialize;
use utoipa::IntoParams;

use super::grant::{Grant, GrantedOperation};
use crate::json::{SortedJson, dot_text, time};
use crate::problem::{ApiResult, Problem};
use crate::rest::App;
use crate::rest::objects::multipart;
use crate::rest::objects::put::Target;
use crate::rest::objects::version_query::VersionQuery;
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchBucket, NoSuchObject, NotThisNode, ReadFaults};
use crate::rest::query::Query;

/// Default and maximum lifetime of a grant (a signed permission to transfer one part), in seconds.
const EXPIRES_S_MAX: u64 = 600;
/// Most chunks, and most parts, that one page of a download plan lists.
const PAGE_CHUNKS: usize = 1_024;
const PAGE_PARTS_MAX: usize = 256;
/// Most parts of an upload for which one request returns grants.
const WRITE_PARTS_MAX: u16 = 64;
/// How many random ring positions we try in order to find a running node to receive a part.
const RECEIVER_DRAWS: usize = 8;

/// Options for reading.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(in crate::rest) struct ReadOptions {
    /// Only parts that begin at or after this byte, as in `next` of the previous page
    #[serde(default)]
    #[param(maximum = 18446744073709551615u64)]
    from: u64,
    /// Lifetime of the grants in seconds. Default and maximum: 600
    #[param(maximum = 18446744073709551615u64)]
    expires_s: Option<u64>,
}

/// Options for sending.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(in crate::rest) struct WriteOptions {
    /// Id of an upload that was created over REST or S3
    #[param(pattern = "^[0-9a-fA-F]{32}(-.*)?$", example = "00000195a3f0c1d2e4b5968700000001")]
    upload: String,
    /// Number of the first part
    #[param(minimum = 1, maximum = 10000, example = 1)]
    part: u16,
    /// Number of parts. Default: 1
    #[param(minimum = 1, maximum = 64)]
    count: Option<u16>,
    /// Maximum size of a part
    #[param(minimum = 1, maximum = 5368709120u64, example = 8388608)]
    part_bytes: u64,
    /// Lifetime of the grants in seconds. Default and maximum: 600
    #[param(maximum = 18446744073709551615u64)]
    expires_s: Option<u64>,
}

/// The nodes that a transfer plan names, without duplicates.
struct NodeTable<'a> {
    view: &'a ClusterView,
    order: Vec<NodeId>,
    index: BTreeMap<NodeId, usize>,
}

impl<'a> NodeTable<'a> {
    /// Creates the table of nodes, which always includes the node that answers.
    fn new(view: &'a ClusterView) -> Self {
        let mut nodes = Self {
            view,
            order: Vec::new(),
            index: BTreeMap::new(),
        };
        nodes.at(view.node);
        nodes
    }

    fn at(&mut self, node: NodeId) -> usize {
        *self.index.entry(node).or_insert_with(|| {
            self.order.push(node);
            self.order.len() - 1
        })
    }

    /// The indexes of a chunk's nearest homes. The table also gets the others, on which a client falls back.
    fn of_nearest(&mut self, homes: Vec<NodeId>) -> Vec<usize> {
        for home in &homes {
            self.at(*home);
        }
        let nearest = nearest_homes(self.view, homes);
        nearest.into_iter().map(|home| self.at(home)).collect()
    }

    fn to_json(&self) -> Vec<TransferNode> {
        let of = |node: &NodeId| {
            let member = self.view.members.iter().find(|member| member.id == *node);
            TransferNode {
                id: node.to_string(),
                name: member.map(|member| member.name.clone()).unwrap_or_default(),
                rest: member.map(|member| member.rest.clone()).unwrap_or_default(),
                up: member.is_some_and(|member| member.up),
            }
        };
        self.order.iter().map(of).collect()
    }
}

/// The homes in this node's zone if one of them is up, or else all. A client spreads its requests over the homes that it
/// is given, and the links between zones may be thin.
fn nearest_homes(view: &ClusterView, homes: Vec<NodeId>) -> Vec<NodeId> {
    let member = |node: NodeId| view.members.iter().find(|member| member.id == node);
    let own_zone = member(view.node).map(|own| &own.zone);
    let is_near = |home: &NodeId| member(*home).is_some_and(|home| Some(&home.zone) == own_zone);
    let near = Vec::from_iter(homes.iter().copied().filter(is_near));
    let can_serve = near.iter().filter_map(|home| member(*home)).any(|home| home.up);
    if can_serve { near } else { homes }
}

/// The fields shared by all grants (signed permissions to transfer one part) of one response.
struct GrantIssuer<'a> {
    backend: &'a Backend,
    bucket: &'a Bucket,
    key: &'a str,
    principal: &'a str,
    expires_ms: u64,
}

impl GrantIssuer<'_> {
    fn seal(&self, may: GrantedOperation) -> ApiResult<String> {
        let grant = Grant {
            principal: self.principal.to_owned(),
            expires_ms: self.expires_ms,
            bucket: self.bucket.name.clone(),
            bucket_id: self.bucket.settings.id,
            key: self.key.to_owned(),
            may,
        };
        Ok(grant.seal(self.node()?))
    }

    fn node(&self) -> ApiResult<&dyn NodeControl> {
        Ok(self.backend.require_node("direct transfers")?)
    }
}

fn expires_ms(wanted_s: Option<u64>) -> u64 {
    unix_ms() + wanted_s.unwrap_or(EXPIRES_S_MAX).clamp(1, EXPIRES_S_MAX) * 1_000
}

/// Plan a direct download
///
/// Returns the nodes that store each chunk of the body, and a grant for each part. These nodes
/// accept the grant without other credentials. Large objects are described in pages of whole parts.
#[utoipa::path(
    get, path = "/v1/buckets/{bucket}/transfers/{*key}", operation_id = "plan_read", tag = "transfers",
    params(Target, ReadOptions, VersionQuery),
    responses(
        (status = 200, description = "The nodes that store the body, and grants", body = ReadPlan),
        BadRequest, NoSuchObject, NotThisNode, ReadFaults,
    )
)]
pub(in crate::rest) async fn read(
    State(app): App,
    axum::Extension(caller): axum::Extension<Caller>,
    Target { bucket, key }: Target,
    Query(options): Query<ReadOptions>,
    Query(version): Query<VersionQuery>,
) -> ApiResult<SortedJson<ReadPlan>> {
    let version = version.id()?;
    let ticket = app.authenticator.verifier.ticket(&caller, GRANTS).await?;
    let opened = access::open_object(
        &app.backend,
        &caller,
        &bucket,
        WantedAction::get(&key).at(version.as_ref()),
    )
    .await?;
    let found = ObjectRef::of(&opened).get(WantedBodies::Newest).await?;
    let shown_version = ObjectRef::of(&opened).shown_name(found.version_name());
    let bucket = opened.bucket();
    // A grant cannot decrypt chunks, so an encrypted object must be read through one node.
    let (sibling, manifest) = (&found.sibling, found.manifest()?.filter(|_| !found.is_sealed()));
    let view = app.backend.server.view();
    let mut nodes = NodeTable::new(&view);
    let granting = GrantIssuer {
        backend: &app.backend,
        bucket,
        key: &key,
        principal: &ticket,
        expires_ms: expires_ms(options.expires_s),
    };
    let page = match &manifest {
        Some(manifest) => page(
            &granting,
            &mut nodes,
            (&found, version.is_some()),
            manifest,
            options.from,
        )?,
        None => ReadPage::default(),
    };
    Ok(SortedJson(ReadPlan {
        status: Success::Success,
        bucket: bucket.name.clone(),
        version_id: shown_version.map(|id| id.to_string()),
        dot: dot_text(sibling.dot),
        etag: sibling.content.etag.clone(),
        size: sibling.content.size,
        modified: time(shown_date_ms(sibling.modified_ms())),
        headers: holdfast_s3::model::object_headers::shown(&sibling.content.headers),
        siblings: found.sibling_count,
        direct: manifest.is_some(),
        nodes: nodes.to_json(),
        parts: page.parts,
        next: page.next,
        expires: time(granting.expires_ms),
        key,
    }))
}

#[derive(Default)]
struct ReadPage {
    parts: Vec<PartToRead>,
    next: Option<u64>,
}

fn page(
    granting: &GrantIssuer<'_>,
    nodes: &mut NodeTable<'_>,
    (found, is_named): (&FoundObject, bool),
    manifest: &Manifest,
    from: u64,
) -> ApiResult<ReadPage> {
    let node = granting.node()?;
    let mut page = ReadPage::default();
    let (mut offset, mut chunks) = (0, 0);
    for part in &manifest.parts {
        let at = offset;
        offset += part.size;
        if at < from {
            continue;
        }
        if chunks >= PAGE_CHUNKS || page.parts.len() >= PAGE_PARTS_MAX {
            page.next = Some(at);
            break;
        }
        let count = part.size.div_ceil(u64::from(part.chunk_bytes.max(1)));
        let homes: Vec<Vec<usize>> = (0..u32::try_from(count).unwrap_or(u32::MAX))
            .map(|index| {
                let chunk = ChunkId { part: part.id, index };
                nodes.of_nearest(node.chunk_homes(granting.bucket, chunk, part.chunk_length(index.into())))
            })
            .collect();
        chunks += homes.len();
        let crc = Algorithm::Crc64Nvme.header();
        let crc = part.checksums.iter().find(|(name, _)| name == crc);
        let part = ManifestPart {
            checksums: Vec::new(),
            ..part.clone()
        };
        page.parts.push(PartToRead {
            number: part.number,
            offset: at,
            size: part.size,
            chunk_bytes: part.chunk_bytes,
            crc64nvme: crc.map(|(_, value)| value.clone()),
            homes,
            grant: granting.seal(GrantedOperation::Read {
                version: found.version,
                is_named,
                dot: found.sibling.dot,
                part,
            })?,
        });
    }
    Ok(page)
}

/// Plan a direct upload
///
/// Returns the node that should receive each part, and a grant for each. Any node accepts the grant
/// without other credentials.
#[utoipa::path(
    post, path = "/v1/buckets/{bucket}/transfers/{*key}", operation_id = "plan_write", tag = "transfers",
    params(Target, WriteOptions),
    responses(
        (status = 200, description = "The nodes that should receive the parts, and grants", body = WritePlan),
        BadRequest, NoSuchBucket, AnyConflict, NotThisNode, ReadFaults,
    )
)]
pub(in crate::rest) async fn write(
    State(app): App,
    axum::Extension(caller): axum::Extension<Caller>,
    Target { bucket, key }: Target,
    Query(options): Query<WriteOptions>,
) -> ApiResult<SortedJson<WritePlan>> {
    let upload = upload_id(&options.upload)?;
    let count = options.count.unwrap_or(1);
    let last = options.part.checked_add(count.saturating_sub(1));
    let is_possible = options.part > 0
        && (1..=WRITE_PARTS_MAX).contains(&count)
        && last.is_some_and(|last| last <= PART_NUMBER_MAX)
        && (1..=BODY_BYTES_MAX).contains(&options.part_bytes);
    if !is_possible {
        return Err(Problem::bad_request(
            "part, count or part_bytes is out of bounds",
            "request 1 to 64 parts, numbered 1 to 10000, of 1 byte to 5 GiB",
        ));
    }
    let ticket = app.authenticator.verifier.ticket(&caller, GRANTS).await?;
    let bucket = access::open_bucket(&app.backend, &caller, &bucket, WantedAction::put_part(&key, upload)).await?;
    let view = app.backend.server.view();
    let mut nodes = NodeTable::new(&view);
    let granting = GrantIssuer {
        backend: &app.backend,
        bucket: &bucket,
        key: &key,
        principal: &ticket,
        expires_ms: expires_ms(options.expires_s),
    };
    let mut parts = Vec::with_capacity(usize::from(count));
    let mut taken = BTreeMap::new();
    for number in (options.part..).take(usize::from(count)) {
        let receiver = receiver(granting.node()?, &bucket, &view, &taken);
        *taken.entry(receiver).or_insert(0) += 1;
        let grant = granting.seal(GrantedOperation::Write {
            upload,
            number,
            receiver,
            bytes_max: options.part_bytes,
        })?;
        parts.push(PartToSend {
            number,
            node: nodes.at(receiver),
            grant,
        });
    }
    Ok(SortedJson(WritePlan {
        status: Success::Success,
        bucket: bucket.name.clone(),
        nodes: nodes.to_json(),
        parts,
        expires: time(granting.expires_ms),
        key,
    }))
}

/// Chooses a receiver for a part: among the nearest homes of a random position, the node with the fewest
/// parts so far. A purely random choice would sometimes send a file of few parts to one or two
/// nodes.
fn receiver(node: &dyn NodeControl, bucket: &Bucket, view: &ClusterView, taken: &BTreeMap<NodeId, usize>) -> NodeId {
    let is_up = |node: &NodeId| view.members.iter().any(|member| member.id == *node && member.up);
    let drawn = (0..RECEIVER_DRAWS).find_map(|_| {
        let part = PartId(random_u128());
        let homes = node.chunk_homes(bucket, ChunkId { part, index: 0 }, CHUNK_BYTES);
        let up = nearest_homes(view, homes).into_iter().filter(is_up);
        up.min_by_key(|home| taken.get(home).copied().unwrap_or(0))
    });
    drawn.unwrap_or(view.node)
}

/// Parses an upload id, or the longer id that S3 clients see.
fn upload_id(text: &str) -> ApiResult<UploadId> {
    multipart::upload_id(text)
        .ok_or_else(|| Problem::bad_request("upload is not an upload id", "create an upload and send its id"))
}
