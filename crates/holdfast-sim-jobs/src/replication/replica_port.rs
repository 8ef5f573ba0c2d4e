//! Replaces the replica's S3 endpoint: routes each request of the origin to a random node, without checking signatures.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use holdfast_objects::backend::Backend;
use holdfast_objects::error::BackendResult;
use holdfast_objects::features::portable::FrameSource;
use holdfast_objects::features::portable::receive::receipt_frames;
use holdfast_objects::features::replication::replicas::ReplicaAccess;
use holdfast_objects::features::replication::target::{TARGET_HEADER, origin_id};
use holdfast_remote::{BodyPieces, RemoteError, RemoteTransport};
use holdfast_s3::encoding::{headers, url};
use holdfast_s3::portable::{REPLICA_PARAMETER, VersionFrame, VersionFrameReader, encode_frames};
use holdfast_s3::response;
use http::{Method, Request, Response};

use super::plan::BUCKET;
use crate::objects::{bucket, root};
use crate::simulation::Simulation;
use crate::site::Site;

pub(super) struct ReplicaPort {
    pub(super) sim: Simulation,
    pub(super) site: Site,
}

impl RemoteTransport for ReplicaPort {
    fn exchange(&self, request: Request<BodyPieces>) -> BoxFuture<'_, Result<Response<BodyPieces>, RemoteError>> {
        Box::pin(async move {
            let sim = self.sim.clone();
            let served = self
                .site
                .call(self.site.random_node(), move |backend| serve(sim, backend, request));
            let served = served.await.map_err(|_| RemoteError::no_answer("the node is down"))?;
            let response = served.unwrap_or_else(|error| response::error(&error.into(), BUCKET, ""));
            Ok(response.map(|body| stream::iter([Ok(body)]).boxed()))
        })
    }
}

async fn serve(sim: Simulation, backend: Arc<Backend>, request: Request<BodyPieces>) -> BackendResult<Response<Bytes>> {
    let (caller, (head, body)) = (root(), request.into_parts());
    let open = || ReplicaAccess::open(&backend, &caller, BUCKET);
    let frames = match head.method {
        Method::HEAD => Vec::new(),
        Method::GET => {
            let [prefix, after] = ["prefix=", "after="].map(|name| {
                let mut pairs = head.uri.query().unwrap_or_default().split('&');
                url::decode(pairs.find_map(|pair| pair.strip_prefix(name)).unwrap_or_default())
            });
            open().await?.list(&prefix?, &after?).await?.into_frames().collect()
        }
        _ => {
            let mut replica = open().await?;
            let pieces: Vec<_> = body.collect().await;
            let offers = describe_frames(&pieces);
            let receipts = replica.write(FrameSource::new(stream::iter(pieces))).await;
            sim.trace(format_args!("the replica answers {offers} with {receipts:?}"));
            receipt_frames(receipts?).collect()
        }
    };
    let pieces: Vec<Bytes> = encode_frames(stream::iter(frames)).collect().await;
    let mut response = Response::new(Bytes::from(pieces.concat()));
    let settings = bucket(&backend, BUCKET).await?.settings;
    let role = if settings.has_source() { "open" } else { "promoted" };
    headers::set(response.headers_mut(), REPLICA_PARAMETER, role);
    let id = origin_id(&backend, settings.id);
    headers::set(response.headers_mut(), TARGET_HEADER, &id);
    Ok(response)
}

fn describe_frames(pieces: &[std::io::Result<Bytes>]) -> String {
    let (mut reader, mut words) = (VersionFrameReader::default(), Vec::new());
    for mut piece in pieces.iter().flatten().cloned() {
        while let Ok(Some(frame)) = reader.next(&mut piece) {
            words.push(match frame {
                VersionFrame::Origin(origin) => format!("read at {}", origin.read_ms),
                VersionFrame::Version(version) => super::contents::describe_version(&version),
                VersionFrame::Deletion(address) => format!("deletion of [{}] {:.8}", address.key, address.id),
                _ => continue,
            });
        }
    }
    words.join(", ")
}
