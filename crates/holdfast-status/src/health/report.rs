//! The report that a member sends to the others about itself, beyond what gossip carries.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use holdfast_client::types::drive::Drive;
use holdfast_core::types::scrub::{DamageSummary, RegisterDamage};
use holdfast_node::runtime::ReturningNode;
use holdfast_objects::encryption::key_report::MasterKeyReport;
use holdfast_objects::server::CertificateValidity;
use holdfast_objects::server::conditions::RaisedCondition;
use serde::{Deserialize, Serialize};

use super::comparisons::ScheduleReport;
use super::full_disks::RefusalReport;
use super::links::LinkReport;
use crate::wording::bounded_text;

/// The version of this program, which members report to each other.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The maximum length of a path in a member's report, which must fit into a datagram.
pub(crate) const PATH_BYTES_MAX: usize = 200;
/// A path of up to this length is not cut when a report is shortened to fit into a datagram.
const PATH_BYTES_KEPT: usize = 40;

/// A member's report about itself. It travels as JSON in one datagram; other releases may send more fields or fewer.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MemberReport {
    /// The random id of the member's current start, as in gossip. A report is obsolete after a restart.
    pub(crate) run: u64,
    pub(crate) version: String,
    /// The [`short_hash`] of the `--host` with which the member was started. Release 0.5.0 does not send it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) host: Option<u32>,
    /// The member's links to the others. Release 0.5.0 does not send it, and receivers drop it once it is outdated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) links: Option<LinkReport>,
    /// The ids of the first few members that run twice, each with both addresses. Receivers drop them with `links`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) twins: Vec<(u64, [SocketAddr; 2])>,
    /// The member's data directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) path: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) drive: Option<Drive>,
    /// Ids of the member's drives, which are equal for members on one drive.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) drive_ids: Vec<u32>,
    /// Whether the member runs with `--allow-shared-disk`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) may_share_drive: bool,
    /// Whether the member runs with `--capacity`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_set_capacity: bool,
    /// The first few nodes that have asked this member for the place of a dead one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) returning: Vec<ReturnReport>,
    /// The member refills because its disk was rolled back to an older state, not lost (rule T7).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_rolled_back: bool,
    /// The member refills after a mend by `holdfast salvage`, which has given it its intact rows (rule U4).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_last_copy: bool,
    /// Whether the member's refill waits for members that are down or refilling too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_refill_stuck: bool,
    /// Whether a refilling member has no registry to go on with (rule U4). Release 0.5.0 does not send it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lacks_registry: Option<bool>,
    /// The directory of the member's set-aside rows, while it is rolled back or they are unsalvaged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) old_copy: Option<String>,
    /// Whether the member's refill may have missed data, and its set-aside rows wait for a salvage (rule U3).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_unsalvaged: bool,
    /// The id of a peer that must still compare its chunks with this member to end the refill (rule E8).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) refill_awaits: Option<u64>,
    /// The id of a member whose undelivered hints or strays keep this member from completing the refill of another's
    /// lost disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) refill_blocker: Option<u64>,
    /// The hash of the list of data directories that no member serves on this member's host, if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) idle_list: Option<u64>,
    /// Used and total bytes of the member's file system.
    pub(crate) disk_bytes: Option<(u64, u64)>,
    /// Used and total bytes of the member's metadata device, and whether that is full (rule K7).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) metadata: Option<(u64, u64, bool)>,
    /// An id that is equal for members that share a file system.
    pub(crate) file_system: Option<u32>,
    /// Whether the member refuses new data.
    pub(crate) is_full: bool,
    /// Why the member is full, if its file system reports free bytes. Release 0.5.0 does not send it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) refusal: Option<RefusalReport>,
    /// The member's reserve, if it is not the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reserve_bytes: Option<u64>,
    /// For how many seconds the member's disk has not been tested, if it may sleep (rule K8).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) untested_s: Option<u64>,
    /// The space that deleted small objects still take on the member, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) dead_bytes: Option<u64>,
    /// The size of the member's store. Measured only while some member refills its disk, and for a preview.
    pub(crate) stored_bytes: Option<u64>,
    /// The average growth of the member's store while its size is being measured.
    pub(crate) refill_bytes_per_s: u64,
    pub(crate) certificate: Option<CertificateValidity>,
    /// The state of the member's master key.
    pub(crate) master_key: Option<MasterKeyReport>,
    pub(crate) unsafe_no_sync: bool,
    /// Objects that were damaged on several nodes at once, since the member started.
    pub(crate) copies_lost: u64,
    /// Objects that the member's last repair could not restore.
    pub(crate) unhealed: u64,
    /// Damaged copies that the member's running scrub has found.
    pub(crate) damaged: u64,
    /// Whether lasting I/O errors or a corrupt index keep the member from sending chunks that another may lack.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_unreadable_chunks: bool,
    /// The state of the member's damaged registers. Absent while it knows of none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) registers: Option<RegisterReport>,
    /// The member's damage, while its disk counts as damaged (rule R5).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) damage: Option<DamageReport>,
    /// The ids of the homes for which the member holds most hints, each with the number of hints.
    pub(crate) hints: Vec<(u64, u64)>,
    /// How many chunks have their single copy on this member, if any (rule W3).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) single_copies: Option<u64>,
    /// How fast the disk of a witness has filled in the last minutes. Absent until that is measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) witness_bytes_per_s: Option<u64>,
    /// The ids of the first few peers with which the member has not caught up.
    pub(crate) not_caught_up: Vec<u64>,
    /// The comparisons that the member wants. Absent while none waits. Release 0.5.0 does not send it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) schedule: Option<ScheduleReport>,
    pub(crate) moves: Option<MoveReport>,
    /// The member's records that move. Absent while none do, and until they are counted. Release 0.5.0 does not send it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) records: Option<RecordReport>,
    /// What is wrong with the member's pieces. Absent while nothing is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pieces: Option<PieceReport>,
    /// The conditions that the member's components have raised, by the name of their kind.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) conditions: BTreeMap<String, RaisedCondition>,
}

impl MemberReport {
    /// Shortens a report that is too long for a datagram: it drops comparisons, the drive and the records, cuts a long path and
    /// details, then the ends of the lists. Returns false if nothing is left to drop.
    pub(crate) fn shorten(&mut self) -> bool {
        let comparison = self.schedule.as_mut().and_then(|schedule| schedule.listed.pop());
        if comparison.is_some() || self.drive.take().is_some() || self.schedule.take().is_some() {
            return true;
        }
        if self.records.take().is_some() {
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
            None if self.twins.len() > 1 => self.twins.truncate(1),
            None => return self.hints.pop().is_some() || self.path.take().is_some() || self.old_copy.take().is_some(),
        }
        true
    }
}

/// Shortens a name for a report, where it need only be recognised.
pub(crate) fn short_hash(name: &[u8]) -> u32 {
    let [a, b, c, d, ..] = *blake3::hash(name).as_bytes();
    u32::from_be_bytes([a, b, c, d])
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
    /// The version of the layout for which the member moves data: its era, which rises when a layout is forced, and its
    /// epoch.
    pub stamp: (u32, u64),
    pub is_done: bool,
    /// The work left: bytes to send, or while only records move, partitions to copy from each source.
    pub(crate) left: u64,
    pub left_bytes: u64,
    pub(crate) total: u64,
    pub(crate) left_s: Option<u64>,
    /// For how long the member has moved nothing.
    pub(crate) idle_s: u64,
    /// For how long the member's attempts have failed at the same point. Release 0.5.0 does not send it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stalled_s: Option<u64>,
    /// The id of another member that blocks the move.
    pub(crate) waits_for: Option<u64>,
}

/// A member's part in the records that move. Only the sums over all members mean something.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RecordReport {
    /// The records that refilling members and new homes must hold, of those for which this member is the first source.
    pub(crate) wanted: u64,
    /// The records that this member holds as a refilling member or a new home, and how many it gains in a second.
    pub(crate) copied: u64,
    pub(crate) per_s: u64,
    /// The records that this member still holds as a former home, and those that it has handed over in this layout.
    pub(crate) stray: u64,
    pub(crate) dropped: u64,
}

/// What a member knows to be wrong with its pieces.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PieceReport {
    /// Pieces that belong on the member's disk, and that it could not rebuild or knows to be damaged.
    pub(crate) missing: u64,
    /// Chunks with a stray on the member's disk.
    pub(crate) strays: u64,
    /// For how long the member has held strays without dropping one.
    pub(crate) stay_s: u64,
    /// Whether rebuilt blocks or new parity have failed their check in the last hour.
    pub(crate) mismatch: bool,
    /// Whether the member has found pieces of one chunk with different checksums in the last hour.
    pub(crate) conflict: bool,
    /// Whether the member has found an object's chunk with too few fragments in the last hour.
    pub(crate) short: bool,
}
