//! Streams the cluster's events until the client disconnects, its key is disabled or gets a policy,
//! or the node stops.
//!
//! HTTP/2 pings detect a client that has vanished, so the stream needs no keep-alive messages.

use std::future;
use std::sync::Arc;

use futures_core::stream::BoxStream;
use futures_util::{FutureExt, StreamExt, stream};
use holdfast_core::bodies::placement::chunk_position;
use holdfast_core::types::event::ClusterEvent;
use holdfast_core::types::ids::{ChunkId, ObjectKey};
use holdfast_objects::backend::Backend;
use holdfast_objects::error::{OperationError, RequestError};
use holdfast_objects::server::EventNotice;
use holdfast_proto::v1;
use holdfast_proto::v1::event::What;
use tonic::Status;

use super::cluster::{held_why, member_state};
use super::messages::{NodeNames, time};
use super::status::{status_of, unverified};
use crate::http::ShutdownSignal;

pub(super) fn watch(
    backend: Arc<Backend>,
    stopping: Option<ShutdownSignal>,
    revoked: impl Future<Output = RequestError> + Send + 'static,
) -> BoxStream<'static, Result<v1::Event, Status>> {
    let notices = backend.server.events();
    let names = NodeNames::of(&backend);
    let node = names.node(backend.server.view().node);
    let events = notices.map(move |notice| Ok(event(&notice, &backend, &names, &node)));
    let stopped = match stopping {
        Some(stopping) => stopping.requested().boxed(),
        None => future::pending().boxed(),
    };
    let farewell = stream::once(async { Err(status_of(OperationError::ShuttingDown)) });
    // A revocation is sent as an error, because the first error ends the call.
    let revoked = stream::once(revoked).map(|error| Err(unverified(error.into())));
    stream::select(events.take_until(stopped).chain(farewell), revoked).boxed()
}

fn event(notice: &EventNotice, backend: &Backend, names: &NodeNames, node: &v1::Node) -> v1::Event {
    let (at, what) = match notice {
        EventNotice::Missed(count) => (None, What::Missed(*count)),
        EventNotice::Happened { at_ms, event } => (Some(time(*at_ms)), happened(event, backend, names)),
    };
    v1::Event {
        at,
        node: Some(node.clone()),
        what: Some(what),
    }
}

fn happened(event: &ClusterEvent, backend: &Backend, names: &NodeNames) -> What {
    let node = |id| names.node(id);
    let key_name = |of: &ObjectKey| v1::KeyName {
        bucket: backend.bucket_name(of.bucket),
        key: of.key.clone(),
    };
    let chunk_name = |bucket, chunk: &ChunkId| v1::ChunkName {
        bucket: backend.bucket_name(bucket),
        chunk: chunk_position(*chunk).to_string(),
    };
    let hint = |of, home| v1::Hint {
        of: Some(key_name(of)),
        home: Some(node(home)),
    };
    let key_and_nodes = |of, nodes| v1::KeyAndNodes {
        of: Some(key_name(of)),
        nodes: names.nodes(nodes),
    };
    match event {
        ClusterEvent::MemberSuspect(id) => What::Suspect(node(*id)),
        ClusterEvent::MemberDown(id) => What::Down(node(*id)),
        ClusterEvent::MemberStopped(id) => What::Stopped(node(*id)),
        ClusterEvent::MemberUp { node: id, was } => What::Up(v1::MemberUp {
            member: Some(node(*id)),
            was: member_state(*was).into(),
        }),
        ClusterEvent::Maintenance { node: id, on } => What::Maintenance(v1::Maintenance {
            member: Some(node(*id)),
            on: *on,
        }),
        ClusterEvent::AutopilotRemoves { member } => What::AutopilotRemoves(node(*member)),
        ClusterEvent::Rejoined => What::Rejoined(v1::Rejoined {}),
        ClusterEvent::ClockOff { ahead_ms } => What::ClockOff(v1::ClockOff { ahead_ms: *ahead_ms }),
        ClusterEvent::ClockRight => What::ClockRight(v1::ClockRight {}),
        ClusterEvent::OldCopyFound { by } => What::OldCopyFound(node(*by)),
        ClusterEvent::Filling => What::Filling(v1::Filling {}),
        ClusterEvent::Filled => What::Filled(v1::Filled {}),
        ClusterEvent::HintStored { home, of } => What::HintStored(hint(of, *home)),
        ClusterEvent::HintDelivered { home, of } => What::HintDelivered(hint(of, *home)),
        ClusterEvent::Repaired { of, nodes } => What::Repaired(key_and_nodes(of, nodes)),
        ClusterEvent::RegisterDamaged { of } => What::RegisterDamaged(key_name(of)),
        ClusterEvent::Mended { of } => What::Mended(key_name(of)),
        ClusterEvent::CopiesLost { of, nodes } => What::CopiesLost(key_and_nodes(of, nodes)),
        ClusterEvent::PiecesDiffer { bucket, chunk } => What::PiecesDiffer(chunk_name(*bucket, chunk)),
        ClusterEvent::CodingMismatch { bucket, chunk } => What::CodingMismatch(chunk_name(*bucket, chunk)),
        ClusterEvent::ChunkShort { of } => What::ChunkShort(key_name(of)),
        ClusterEvent::RepairBegun => What::RepairBegun(v1::RepairBegun {}),
        ClusterEvent::RepairEnded {
            damaged,
            differences,
            healed,
            unhealed,
        } => What::RepairEnded(v1::RepairEnded {
            damaged: *damaged,
            differences: *differences,
            records_healed: healed.records,
            chunks_healed: healed.chunks,
            sent: healed.sent,
            unhealed: *unhealed,
        }),
        ClusterEvent::SiblingsMade { of, count } => What::SiblingsMade(v1::SiblingsMade {
            of: Some(key_name(of)),
            count: *count,
        }),
        ClusterEvent::SiblingsResolved { of } => What::SiblingsResolved(key_name(of)),
        ClusterEvent::GateHeld { by, why } => What::GateHeld(v1::GateHeld {
            by: Some(node(*by)),
            why: held_why(*why).into(),
        }),
        ClusterEvent::Forgotten { bodies, bytes } => What::Forgotten(v1::Forgotten {
            bodies: u64::from(*bodies),
            bytes: *bytes,
        }),
    }
}
