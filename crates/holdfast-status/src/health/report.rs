//! The report that a member sends to the others about itself, beyond what gossip carries.

use std::collections::BTreeMap;

use holdfast_client::types::drive::Drive;
use holdfast_core::types::scrub::{DamageSummary, RegisterDamage};
use holdfast_node::runtime::ReturningNode;
use holdfast_objects::encryption::key_report::MasterKeyReport;
use holdfast_objects::server::CertificateValidity;
use holdfast_objects::server::conditions::RaisedCondition;
use serde::{Deserialize, Serialize};

use crate::wording::bounded_text;

/// The version of this program.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Limits the paths in reports, which must fit into a datagram.
pub(crate) const PATH_BYTES_MAX: usize = 200;
/// A path of this length is not shortened for the sake of other fields.
const PATH_BYTES_KEPT: usize = 40;

/// A report travels as JSON in one datagram. Other releases may send more fields or fewer.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MemberReport {
    /// Identifies the member's run, as in gossip. A report is not valid for another run.
    pub(crate) run: u64,
    pub(crate) version: String,
    /// Its data directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) path: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) drive: Option<Drive>,
    /// Equal for members on one drive. Release 0.4.0 sends none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) drive_ids: Vec<u32>,
    /// It runs with `--allow-shared-disk`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) may_share_drive: bool,
    /// It runs with `--capacity`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_set_capacity: bool,
    /// The first few nodes that have asked it for the place of a member. Release 0.4.0 sends none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) returning: Vec<ReturnReport>,
    /// The member refills because its disk was rolled back to an older state, not lost (rule T7).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_rolled_back: bool,
    /// Its refill waits for members that are down or refilling too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_refill_stuck: bool,
    /// The id of a peer that must still compare its chunks with this member to end the refill (rule E8).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) refill_awaits: Option<u64>,
    /// The id of a member whose hints or strays keep its comparisons from counting towards another's refill.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) refill_blocker: Option<u64>,
    /// The hash of the list of its host's idle directories, if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) idle_list: Option<u64>,
    /// Used and total bytes of its file system.
    pub(crate) disk_bytes: Option<(u64, u64)>,
    /// Used and total bytes of its metadata device, and whether that is full (rule K7).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) metadata: Option<(u64, u64, bool)>,
    /// Equal for members that share a file system. Release 0.2.0 does not send it.
    pub(crate) file_system: Option<u32>,
    /// Whether it refuses new data.
    pub(crate) is_full: bool,
    /// The space that its deleted small objects still take, if any. Release 0.3.0 does not send it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) dead_bytes: Option<u64>,
    /// The size of its store. Measured only while some member refills its disk, and for a preview.
    pub(crate) stored_bytes: Option<u64>,
    /// The average growth of its store while the size is being measured.
    pub(crate) refill_bytes_per_s: u64,
    pub(crate) certificate: Option<CertificateValidity>,
    /// The state of its master key. Release 0.2.0 does not send it.
    pub(crate) master_key: Option<MasterKeyReport>,
    pub(crate) unsafe_no_sync: bool,
    /// Objects that were damaged on several nodes at once, since its start.
    pub(crate) copies_lost: u64,
    /// Objects that its last repair could not restore.
    pub(crate) unhealed: u64,
    /// Damaged copies that its running scrub has found.
    pub(crate) damaged: u64,
    /// Lasting I/O errors or a corrupt index keep it from sending chunks that another member may lack.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_unreadable_chunks: bool,
    /// Absent while it knows of no damaged register.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) registers: Option<RegisterReport>,
    /// Present while its disk counts as damaged (rule R5). Release 0.4.0 does not send it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) damage: Option<DamageReport>,
    /// The ids of the members for which it holds most hints, each with their number.
    pub(crate) hints: Vec<(u64, u64)>,
    /// The ids of the first few members with which it has not caught up.
    pub(crate) not_caught_up: Vec<u64>,
    pub(crate) moves: Option<MoveReport>,
    /// Absent while nothing is wrong.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pieces: Option<PieceReport>,
    /// The conditions that its components have raised, by the name of their kind.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) conditions: BTreeMap<String, RaisedCondition>,
}

impl MemberReport {
    /// Shortens a report that is too long for a datagram: it drops the drive, cuts a long path and details, then the ends of
    /// the lists. Returns false if nothing is left to drop.
    pub(crate) fn shorten(&mut self) -> bool {
        if self.drive.take().is_some() {
            return true;
        }
        let longest = self.conditions.values_mut().max_by_key(|one| one.detail.len());
        let kept_bytes = longest.as_ref().map_or(0, |one| one.detail.len()).max(PATH_BYTES_KEPT);
        if let Some(path) = self.path.as_mut().filter(|path| path.len() > kept_bytes) {
            *path = bounded_text(path, (path.len() / 2).max(PATH_BYTES_KEPT));
            return true;
        }
        match longest.filter(|one| !one.detail.is_empty()) {
            Some(one) => one.cut_detail(one.detail.len() / 2),
            None if self.not_caught_up.len() > 1 => self.not_caught_up.truncate(1),
            None if self.returning.len() > 1 => self.returning.truncate(1),
            None => return self.hints.pop().is_some() || self.path.take().is_some(),
        }
        true
    }
}

/// A [`ReturningNode`] as it travels in a report.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReturnReport {
    pub(crate) former: u64,
    pub(crate) id: u64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_approved: bool,
}

impl From<ReturningNode> for ReturnReport {
    fn from(node: ReturningNode) -> Self {
        Self {
            former: node.former.0,
            id: node.id.0,
            is_approved: node.is_approved,
        }
    }
}

/// A [`DamageSummary`] as it travels in a report.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct DamageReport {
    pub(crate) rows: u64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_lasting: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_unverified: bool,
}

impl DamageReport {
    pub(crate) fn of(damage: DamageSummary) -> Option<Self> {
        damage.is_damaged.then_some(Self {
            rows: damage.rows,
            is_lasting: damage.is_lasting,
            is_unverified: damage.is_unverified,
        })
    }
}

/// A [`RegisterDamage`] as it travels in a report.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RegisterReport {
    Lost,
    NeedsRemovedHomes,
    #[serde(other)]
    Repairing,
}

impl From<RegisterDamage> for RegisterReport {
    fn from(damage: RegisterDamage) -> Self {
        match damage {
            RegisterDamage::Repairing => Self::Repairing,
            RegisterDamage::Lost => Self::Lost,
            RegisterDamage::NeedsRemovedHomes => Self::NeedsRemovedHomes,
        }
    }
}

/// A member's progress in moving its data for a layout.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct MoveReport {
    /// Era and epoch of that layout.
    pub stamp: (u32, u64),
    pub is_done: bool,
    /// Bytes to send. In a joint layout without such bytes: partitions to copy, counted for each source.
    pub(crate) left: u64,
    pub left_bytes: u64,
    pub(crate) total: u64,
    pub(crate) left_s: Option<u64>,
    /// For how long it has moved nothing.
    pub(crate) idle_s: u64,
    /// The id of a member that blocks its progress.
    pub(crate) waits_for: Option<u64>,
}

/// What a member knows to be wrong with its pieces.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PieceReport {
    /// Pieces that belong on its disk, and that it could not make or knows to be damaged.
    pub(crate) missing: u64,
    /// Chunks with a stray on its disk.
    pub(crate) strays: u64,
    /// For how long it has held strays without dropping one.
    pub(crate) stay_s: u64,
    /// Whether computed bytes have failed their check in the last hour.
    pub(crate) mismatch: bool,
    /// Whether it has met pieces with different checksums in the last hour.
    pub(crate) conflict: bool,
    /// Whether it has found a chunk of an object short in the last hour.
    pub(crate) short: bool,
}
