//! The events that a node reports about the cluster.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::cluster::NodeJson;

/// Something that happened, as seen by the node that reports it
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Event))]
pub struct EventJson {
    /// When it happened. Absent in `missed` events of the node itself
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(format = DateTime, required = false, nullable = false))]
    pub at: Option<String>,
    /// The node that reports it
    pub node: NodeJson,
    #[serde(flatten)]
    pub what: EventKind,
}

/// The key that an event is about
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = About))]
pub struct EventKey {
    /// Null if the reporting node does not know the bucket
    pub bucket: Option<String>,
    pub key: String,
}

/// What happened
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(tag = "event", rename_all = "snake_case")]
#[cfg_attr(feature = "openapi", schema(as = What))]
pub enum EventKind {
    /// The client was too slow for this many events
    Missed { count: u64 },
    /// A member does not answer. The cluster still uses it
    Suspect { member: NodeJson },
    /// A member is down. The cluster does not use it
    Down { member: NodeJson },
    /// A member was shut down
    Stopped { member: NodeJson },
    /// A member is up again
    Up {
        member: NodeJson,
        #[cfg_attr(feature = "openapi", schema(schema_with = super::words::member_states))]
        was: Cow<'static, str>,
    },
    /// A member entered or left maintenance
    Maintenance { member: NodeJson, on: bool },
    /// Others considered the reporting node down. It has rejoined
    Rejoined,
    /// The autopilot proposes a layout without this dead member
    AutopilotRemoves { member: NodeJson },
    /// The reporting node's clock differs from most others. Positive: it is ahead
    ClockOff { ahead_ms: i64 },
    /// The reporting node's clock is right again
    ClockRight,
    /// The reporting node runs on an old copy of its data: a member knows of later writes
    OldCopyFound { by: NodeJson },
    /// The reporting node started to refill its disk from other replicas
    Filling,
    /// The reporting node's disk is complete again
    Filled,
    /// The reporting node stored a hint for a replica that is down
    HintStored {
        #[serde(flatten)]
        of: EventKey,
        #[serde(rename = "for")]
        home: NodeJson,
    },
    /// The hint was delivered
    HintDelivered {
        #[serde(flatten)]
        of: EventKey,
        #[serde(rename = "for")]
        home: NodeJson,
    },
    /// Replicas of a key differed and were repaired
    Repaired {
        #[serde(flatten)]
        of: EventKey,
        nodes: Vec<NodeJson>,
    },
    /// A damaged body on the reporting node's disk was repaired
    Mended {
        #[serde(flatten)]
        of: EventKey,
    },
    /// The reporting node cannot read what it has voted on conditional writes of a key. It copies that
    /// from the other replicas
    RegisterDamaged {
        #[serde(flatten)]
        of: EventKey,
    },
    /// All copies of some data were damaged. What only they contained is lost
    CopiesLost {
        #[serde(flatten)]
        of: EventKey,
        nodes: Vec<NodeJson>,
    },
    /// Pieces of a chunk have different checksums. They are not combined, and none is dropped. `chunk` is its
    /// position on the ring
    PiecesDiffer { bucket: Option<String>, chunk: String },
    /// A rebuilt block or new parity has failed its check, and was not used
    CodingMismatch { bucket: Option<String>, chunk: String },
    /// A chunk of an object has no copy, and too few fragments
    ChunkShort {
        #[serde(flatten)]
        of: EventKey,
    },
    /// An operator started a repair of the node
    RepairBegun,
    /// The repair ended
    RepairEnded {
        damaged: u64,
        differences: u64,
        records_healed: u64,
        chunks_healed: u64,
        sent: u64,
        unhealed: u64,
    },
    /// The reporting node's copy of a key now has concurrent versions
    SiblingsMade {
        #[serde(flatten)]
        of: EventKey,
        count: u32,
    },
    /// The reporting node's copy of a key no longer has concurrent versions
    SiblingsResolved {
        #[serde(flatten)]
        of: EventKey,
    },
    /// Space cannot be freed because of a member
    GateHeld { by: NodeJson, why: Cow<'static, str> },
    /// Space of deleted or overwritten data was freed on all members
    Forgotten { bodies: u32, bytes: u64 },
    /// A value of a later release. No server sends this word
    #[serde(other, skip_serializing)]
    Unknown,
}
