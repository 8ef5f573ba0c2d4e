//! The true history of a run with replication: what clients have written to the origin.

use holdfast_core::types::ids::{Dot, RequestId, VersionId};

#[derive(Clone, Debug, Default)]
pub struct OriginKey {
    pub writes: Vec<OriginWrite>,
    /// The job has acted on a read that lacked a write, for a reason that the rules allow.
    pub is_misread: bool,
}

#[derive(Clone, Debug)]
pub struct OriginWrite {
    pub request: RequestId,
    /// `None`: the put of a new version has not been acknowledged.
    pub version: Option<VersionId>,
    pub kind: OriginWriteKind,
    pub begun_us: u64,
    /// `None`: it may take effect later, or never.
    pub acked: Option<(u64, Dot)>,
    /// A stand-in has helped to acknowledge it.
    pub is_hinted: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OriginWriteKind {
    /// It stores a value or a marker.
    Put,
    Deletion,
    /// A deletion that is not queued. It stands for the loss of a version by `--give-up`.
    Loss,
}

impl OriginKey {
    pub fn writes_of(&self, version: VersionId) -> impl Iterator<Item = &OriginWrite> {
        self.writes.iter().filter(move |write| write.version == Some(version))
    }
}
