//! Datagrams that the API servers of the members exchange: JSON objects with one field, the message
//! type.
//!
//! They are encrypted with the cluster's secret, so they come from members. Unknown messages are
//! ignored, because a newer version may have sent them.

use holdfast_client::types::words::one_of;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::place::partition_of;
use holdfast_node::runtime::FRONTEND_DATAGRAM_BYTES_MAX;
use holdfast_objects::features::usage_history::UnsavedLoad;
use holdfast_objects::server::PreferenceLists;
use holdfast_objects::server::load::LoadEntry;
use holdfast_objects::server::samples::{RequestSample, SampledOperation};
use holdfast_objects::storage::hidden_buckets::HiddenBucket;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;
use utoipa::openapi::schema::Object;

use crate::health::MemberReport;
use crate::host_disks::IdleDisk;

/// Limits the combined length of bucket and key in a sampled request, because several must fit into a
/// datagram.
const NAME_BYTES_MAX: usize = 240;

/// Most sampled requests in one datagram.
pub(super) const REQUESTS_MAX: usize = 3;

/// A message between API servers.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum WatchMessage {
    /// The sender has watching clients and wants statistics.
    Watching,
    /// The sender's statistics of its load.
    Stats(Value),
    /// A sample of the requests that the sender answered.
    Requests(Vec<Value>),
    /// A cluster event that the sender has seen.
    Happened(Value),
    /// A console session was ended.
    SignedOut(String),
    /// The sender asks for the receiver's report.
    ReportWanted,
    /// The sender asks for a report with the size of the store.
    SizeWanted,
    /// The sender's report about itself.
    Report(Box<MemberReport>),
    /// The sender asks for the list of unserved data directories whose hash is in the receiver's report.
    IdleWanted,
    IdlePart(IdleListPart),
    /// The sender is stopping because its disk has failed.
    Failed(FailureReport),
    /// The sender subscribes to the receiver's request load for the next seconds, for `holdfast top`.
    LoadWanted,
    Load(LoadPart),
    /// The sender is about to read the usage history, so the receiver should save its load.
    SaveWanted,
    /// The answer to `SaveWanted`, also if there was nothing to save or the write has failed.
    LoadSaved,
    /// Tells the receiver to end its refill without the data that it cannot fetch. Only an operator causes this.
    /// Release 0.5.0 ignores the field, and always accepts.
    GiveUpRefill {
        accepts_empty_registry: bool,
    },
    /// Tells the receiver to admit this returning node. Only an operator causes this.
    ApproveReturn(NodeId),
    /// The load that the sender could not save. It precedes `LoadSaved`.
    LoadUnsaved(UnsavedLoad),
}

/// One datagram of the request load that a member has measured in one interval, for `holdfast top`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct LoadPart {
    /// The number of the measuring interval, which all its datagrams share.
    pub(super) window: u64,
    /// The length of the window, in milliseconds.
    pub(super) ms: u64,
    pub(super) index: usize,
    pub(super) parts: usize,
    pub(super) entries: Vec<LoadEntry>,
}

/// One of the data directories on the sender's host that no member serves.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct IdleListPart {
    /// The hash of the host's whole list of unserved data directories, as in the sender's report.
    pub(super) hash: u64,
    pub(super) index: u8,
    pub(super) count: u8,
    pub(super) disk: IdleDisk,
}

/// The last report of a member whose disk has failed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct FailureReport {
    pub(super) disk: IdleDisk,
    pub(super) has_launcher: bool,
}

impl WatchMessage {
    pub(super) fn encode(&self) -> Vec<u8> {
        let value = match self {
            Self::ReportWanted => json!({ "report_wanted": true }),
            Self::SizeWanted => json!({ "report_wanted": true, "size_wanted": true }),
            Self::Report(report) => return encode_report(MemberReport::clone(report)),
            Self::IdleWanted => json!({ "idle_wanted": true }),
            Self::IdlePart(part) => json!({ "idle_part": part }),
            Self::Failed(report) => json!({ "failed": report }),
            Self::Watching => json!({ "watching": true }),
            Self::Stats(stats) => json!({ "stats": stats }),
            Self::Requests(requests) => json!({ "requests": requests }),
            Self::Happened(event) => json!({ "happened": event }),
            Self::SignedOut(session) => json!({ "signed_out": session }),
            Self::LoadWanted => json!({ "load_wanted": true }),
            Self::Load(part) => json!({ "load": part }),
            Self::SaveWanted => json!({ "save_wanted": true }),
            Self::GiveUpRefill { accepts_empty_registry } => {
                json!({ "give_up_refill": true, "accept_empty_registry": accepts_empty_registry })
            }
            Self::ApproveReturn(node) => json!({ "approve_return": node.0 }),
            Self::LoadSaved => json!({ "load_saved": true }),
            Self::LoadUnsaved(load) => json!({ "load_unsaved": load }),
        };
        value.to_string().into_bytes()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let Ok(Value::Object(mut fields)) = serde_json::from_slice(bytes) else {
            return None;
        };
        let mut take = |name: &str| fields.remove(name);
        if take("watching").is_some() {
            return Some(Self::Watching);
        }
        if let Some(stats @ Value::Object(_)) = take("stats") {
            return Some(Self::Stats(stats));
        }
        if let Some(Value::Array(requests)) = take("requests") {
            return Some(Self::Requests(requests));
        }
        if let Some(event @ Value::Object(_)) = take("happened") {
            return Some(Self::Happened(event));
        }
        if let Some(load) = take("load_unsaved") {
            return serde_json::from_value(load).ok().map(Self::LoadUnsaved);
        }
        if take("size_wanted").is_some() {
            return Some(Self::SizeWanted);
        }
        if take("report_wanted").is_some() {
            return Some(Self::ReportWanted);
        }
        if let Some(report) = take("report") {
            return serde_json::from_value(report).ok().map(Self::Report);
        }
        if let Some(part) = take("load") {
            return serde_json::from_value(part).ok().map(Self::Load);
        }
        if let Some(part) = take("idle_part") {
            return serde_json::from_value(part).ok().map(Self::IdlePart);
        }
        if let Some(report) = take("failed") {
            return serde_json::from_value(report).ok().map(Self::Failed);
        }
        if let Some(node) = take("approve_return") {
            return node.as_u64().map(NodeId).map(Self::ApproveReturn);
        }
        let accepts_empty_registry = take("accept_empty_registry") == Some(Value::Bool(true));
        let flags = [
            ("idle_wanted", Self::IdleWanted),
            ("load_wanted", Self::LoadWanted),
            ("save_wanted", Self::SaveWanted),
            ("load_saved", Self::LoadSaved),
            ("give_up_refill", Self::GiveUpRefill { accepts_empty_registry }),
        ];
        if let Some((_, message)) = flags.into_iter().find(|(name, _)| take(name).is_some()) {
            return Some(message);
        }
        match take("signed_out") {
            Some(Value::String(session)) => Some(Self::SignedOut(session)),
            _ => None,
        }
    }
}

/// Shortens the report until it fits. A datagram that is too long is not sent, which would hide the
/// member's conditions.
fn encode_report(mut report: MemberReport) -> Vec<u8> {
    loop {
        let bytes = json!({ "report": report }).to_string().into_bytes();
        if bytes.len() <= FRONTEND_DATAGRAM_BYTES_MAX || !report.shorten() {
            return bytes;
        }
    }
}

/// A request that a node answered. Members are indexes into the members of `GET /v1/layout`
#[derive(Serialize, ToSchema)]
#[schema(as = Request)]
pub struct SampledRequest {
    #[schema(schema_with = verbs)]
    verb: &'static str,
    bucket: String,
    key: String,
    /// Partition that contains the key
    partition: u16,
    /// The node that the client asked
    via: Option<usize>,
    coordinator: Option<usize>,
    homes: Vec<usize>,
    /// Replicas that answered in time
    answered: Vec<usize>,
    /// Replicas that could not be reached
    down: Vec<usize>,
    /// Hints: pairs of the replica that is down and the node that stores its hint
    hinted: Vec<[usize; 2]>,
    took_us: u64,
}

const PUT: &str = "put";
const GET: &str = "get";
const DELETE: &str = "delete";

fn verbs() -> Object {
    one_of([PUT, GET, DELETE])
}

/// Converts a sample into a [`SampledRequest`]. `None` if bucket and key are too long, and for the usage history, which
/// the console itself reads.
pub(super) fn request(sample: &RequestSample, via: NodeId, ring: &PreferenceLists) -> Option<Value> {
    if sample.bucket.len() + sample.key.len() > NAME_BYTES_MAX || sample.bucket == HiddenBucket::Usage.name() {
        return None;
    }
    let index = |id: &NodeId| ring.members.binary_search(id).ok();
    let indexes = |ids: &[NodeId]| ids.iter().filter_map(index).collect();
    let hinted = sample.hinted.iter();
    let shown = SampledRequest {
        verb: match sample.verb {
            SampledOperation::Put => PUT,
            SampledOperation::Get => GET,
            SampledOperation::Delete => DELETE,
        },
        bucket: sample.bucket.clone(),
        key: sample.key.clone(),
        partition: partition_of(sample.position, ring.partition_bits).0,
        via: index(&via),
        coordinator: index(&sample.coordinator),
        homes: indexes(&sample.homes),
        answered: indexes(&sample.answered),
        down: indexes(&sample.down),
        hinted: hinted
            .filter_map(|(home, at)| Some([index(home)?, index(at)?]))
            .collect(),
        took_us: sample.took_us,
    };
    serde_json::to_value(shown).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{FRONTEND_DATAGRAM_BYTES_MAX, WatchMessage};
    use crate::health::{FindingKind, MemberReport};
    use holdfast_objects::server::conditions::MemberConditions;

    #[test]
    fn a_long_report_fits_a_datagram_and_keeps_its_conditions() {
        let conditions = MemberConditions::default();
        for kind in &FindingKind::ALL[..8] {
            conditions.raise(kind.name(), 1_000_000, "é\"".repeat(500));
        }
        let report = MemberReport {
            path: Some("\"".repeat(200)),
            idle_list: Some(u64::MAX),
            metadata: Some((1 << 42, 1 << 43, false)),
            hints: vec![(u64::MAX, 1_000_000); 8],
            not_caught_up: vec![u64::MAX; 8],
            moves: Some(Default::default()),
            pieces: Some(Default::default()),
            conditions: conditions.all(),
            ..MemberReport::default()
        };
        let bytes = WatchMessage::Report(Box::new(report)).encode();
        assert!(bytes.len() <= FRONTEND_DATAGRAM_BYTES_MAX);
        let arrived = WatchMessage::decode(&bytes);
        assert!(matches!(arrived, Some(WatchMessage::Report(report)) if report.conditions.len() == 8));
    }

    #[test]
    fn unknown_messages_are_ignored() {
        for message in [
            WatchMessage::Watching,
            WatchMessage::ReportWanted,
            WatchMessage::SizeWanted,
            WatchMessage::IdleWanted,
            WatchMessage::LoadWanted,
            WatchMessage::SaveWanted,
            WatchMessage::LoadSaved,
            WatchMessage::GiveUpRefill {
                accepts_empty_registry: false,
            },
            WatchMessage::GiveUpRefill {
                accepts_empty_registry: true,
            },
            WatchMessage::ApproveReturn(super::NodeId(u64::MAX)),
            WatchMessage::Report(Box::default()),
            WatchMessage::Stats(json!({"a": 1})),
            WatchMessage::Requests(vec![json!(1)]),
            WatchMessage::Happened(json!({"event": "up"})),
            WatchMessage::SignedOut("aa".to_owned()),
        ] {
            assert_eq!(WatchMessage::decode(&message.encode()), Some(message));
        }
        for other in ["", "{}", "[]", "{\"stats\":3}", "{\"later\":{}}", "\u{1}\u{2}"] {
            assert_eq!(WatchMessage::decode(other.as_bytes()), None, "{other}");
        }
    }
}
