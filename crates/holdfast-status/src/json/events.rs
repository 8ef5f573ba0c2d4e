//! The events of the cluster as JSON, for `GET /v1/cluster/events` and for the stream of the console.

use holdfast_client::types::cluster::NodeJson;
use holdfast_client::types::events::{EventJson, EventKey, EventKind};
use holdfast_core::bodies::placement::chunk_position;
use holdfast_core::types::event::ClusterEvent;
use holdfast_core::types::ids::{NodeId, ObjectKey};
use holdfast_objects::backend::Backend;
use holdfast_objects::server::EventNotice;
use serde_json::Value;

use crate::json::view::state_name;
use crate::json::{NodeNames, time};
use crate::wording::why_name;

/// Formats events for clients. Creating one looks up the names of all members, so reuse it.
pub struct EventFormatter {
    names: NodeNames,
    node: NodeJson,
}

impl EventFormatter {
    pub fn of(backend: &Backend) -> Self {
        let names = NodeNames::of(backend);
        let node = names.node(backend.server.view().node);
        Self { names, node }
    }

    /// Formats an [`Event`], with sorted field names.
    pub fn event_json(&self, backend: &Backend, notice: &EventNotice) -> Value {
        let event = shape(notice, backend, &self.names, &self.node);
        serde_json::to_value(event).unwrap_or_default()
    }
}

fn shape(notice: &EventNotice, backend: &Backend, names: &NodeNames, observer: &NodeJson) -> EventJson {
    let (at, what) = match notice {
        EventNotice::Missed(count) => (None, EventKind::Missed { count: *count }),
        EventNotice::Happened { at_ms, event } => (Some(time(*at_ms)), event_kind(event, backend, names)),
    };
    EventJson {
        at,
        node: observer.clone(),
        what,
    }
}

fn event_kind(event: &ClusterEvent, backend: &Backend, names: &NodeNames) -> EventKind {
    let node = |id: &NodeId| names.node(*id);
    let about = |of: &ObjectKey| EventKey {
        bucket: backend.bucket_name(of.bucket),
        key: of.key.clone(),
    };
    match event {
        ClusterEvent::MemberSuspect(id) => EventKind::Suspect { member: node(id) },
        ClusterEvent::MemberDown(id) => EventKind::Down { member: node(id) },
        ClusterEvent::MemberStopped(id) => EventKind::Stopped { member: node(id) },
        ClusterEvent::MemberUp { node: id, was } => EventKind::Up {
            member: node(id),
            was: state_name(*was).into(),
        },
        ClusterEvent::Maintenance { node: id, on } => EventKind::Maintenance {
            member: node(id),
            on: *on,
        },
        ClusterEvent::AutopilotRemoves { member } => EventKind::AutopilotRemoves { member: node(member) },
        ClusterEvent::Rejoined => EventKind::Rejoined,
        ClusterEvent::ClockOff { ahead_ms } => EventKind::ClockOff { ahead_ms: *ahead_ms },
        ClusterEvent::ClockRight => EventKind::ClockRight,
        ClusterEvent::OldCopyFound { by } => EventKind::OldCopyFound { by: node(by) },
        ClusterEvent::Filling => EventKind::Filling,
        ClusterEvent::Filled => EventKind::Filled,
        ClusterEvent::HintStored { home, of } => EventKind::HintStored {
            of: about(of),
            home: node(home),
        },
        ClusterEvent::HintDelivered { home, of } => EventKind::HintDelivered {
            of: about(of),
            home: node(home),
        },
        ClusterEvent::Repaired { of, nodes } => EventKind::Repaired {
            of: about(of),
            nodes: names.nodes(nodes),
        },
        ClusterEvent::RegisterDamaged { of } => EventKind::RegisterDamaged { of: about(of) },
        ClusterEvent::Mended { of } => EventKind::Mended { of: about(of) },
        ClusterEvent::CopiesLost { of, nodes } => EventKind::CopiesLost {
            of: about(of),
            nodes: names.nodes(nodes),
        },
        ClusterEvent::PiecesDiffer { bucket, chunk } => EventKind::PiecesDiffer {
            bucket: backend.bucket_name(*bucket),
            chunk: chunk_position(*chunk).to_string(),
        },
        ClusterEvent::CodingMismatch { bucket, chunk } => EventKind::CodingMismatch {
            bucket: backend.bucket_name(*bucket),
            chunk: chunk_position(*chunk).to_string(),
        },
        ClusterEvent::ChunkShort { of } => EventKind::ChunkShort { of: about(of) },
        ClusterEvent::RepairBegun => EventKind::RepairBegun,
        ClusterEvent::RepairEnded {
            damaged,
            differences,
            healed,
            unhealed,
        } => EventKind::RepairEnded {
            damaged: *damaged,
            differences: *differences,
            records_healed: healed.records,
            chunks_healed: healed.chunks,
            sent: healed.sent,
            unhealed: *unhealed,
        },
        ClusterEvent::SiblingsMade { of, count } => EventKind::SiblingsMade {
            of: about(of),
            count: *count,
        },
        ClusterEvent::SiblingsResolved { of } => EventKind::SiblingsResolved { of: about(of) },
        ClusterEvent::GateHeld { by, why } => EventKind::GateHeld {
            by: node(by),
            why: why_name(*why).into(),
        },
        ClusterEvent::Forgotten { bodies, bytes } => EventKind::Forgotten {
            bodies: *bodies,
            bytes: *bytes,
        },
    }
}
