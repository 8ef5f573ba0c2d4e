//! A simulated machine: its clocks, its disk, and its process with the connections that this
//! believes to have.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_core::layout::{Layout, LayoutStamp};
use holdfast_core::node::Node;
use holdfast_core::types::erasure::PieceStats;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::storage::{Storage, WriteSeq};
use holdfast_store::MemoryStore;

use super::clock::NodeClock;
use super::disk::RecordingDisk;
use super::reach::Isolations;

pub enum Process {
    Down,
    /// The node waits for its first write to be synced.
    Starting(Box<Node>, WriteSeq),
    Up(Box<Node>),
    /// The node waits for its last write to be synced.
    Stopping(Box<Node>, WriteSeq),
}

pub struct SimulatedMachine {
    pub id: NodeId,
    pub clock: NodeClock,
    pub disk: RecordingDisk,
    /// Whether it had another disk before.
    pub is_disk_lost: bool,
    /// Whether a damaged file has ever taken some of its pieces.
    pub has_lost_pieces: bool,
    /// Whether its disk is an old backup and the node has not noticed yet. What such a disk names
    /// may rightly be gone.
    pub is_old_copy: bool,
    /// The members that had heard of no higher tick bound when this old copy was restored, each with the last boot
    /// number that it knew. Such a member recognises the copy only up to that boot (rule S1).
    pub known_only_by_boot: BTreeMap<NodeId, u64>,
    /// Whether every layout so far has promised to survive the loss of its host (rule K6).
    pub is_host_expendable: bool,
    /// The layout that it starts with on an empty disk. `None`: it has not joined.
    pub first_layout: Option<Arc<Layout>>,
    /// The newest layout that it has had with this disk.
    pub layout: Option<Arc<Layout>>,
    /// When it got that layout.
    pub adopted_us: u64,
    /// When it last learned of a new member.
    pub met_member_us: u64,
    /// It does not start until the world revives it.
    pub is_dead: bool,
    /// The run that a failing disk has ended.
    pub failed_run: Option<u64>,
    /// The newest layout from which the operator or the autopilot has asked to remove it.
    pub removal_based_on: Option<LayoutStamp>,
    /// The layout in which this node last proposed an automatic removal, and its incarnation then. A restart forgets a proposal.
    pub proposed_removal: Option<(LayoutStamp, u32)>,
    /// A layout has removed it while it was dead.
    pub was_removed: bool,
    /// When the simulator discarded its disk, because its node had left the cluster or died for good.
    pub retired_us: Option<u64>,
    /// It has found itself outside the layout, or its disk has died for good.
    pub has_left: bool,
    /// A power cut has taken batches that were not synced.
    pub has_lost_batches: bool,
    /// The rows of old copies that it has put aside, the latest last (rule T7).
    pub rows_aside: Vec<MemoryStore>,
    pub process: Process,
    /// Changes with every start and end, so that no event reaches a later process than it was meant
    /// for.
    pub incarnation: u32,
    /// The kernel's boot id. A power cut changes it.
    pub kernel: [u8; 16],
    pub paused_until_us: u64,
    pub paused_since_us: u64,
    pub up_since_us: u64,
    /// When the next `Timer` input is planned.
    pub timer_at_us: Option<u64>,
    /// When the next `Timer` input for gossip is planned.
    pub gossip_at_us: Option<u64>,
    pub down_since_us: u64,
    pub isolations: Isolations,
    /// Power fails during the next sync, and stays off for this long.
    pub doomed_us: Option<u64>,
    /// Time between a clean stop and the next start.
    pub restart_after_us: u64,
    pub syncing: bool,
    /// Factor by which syncs and chunk operations take longer.
    pub slowness: u64,
    /// When the queue of its disk is empty, and the slowness for which that holds.
    arm_free: (u64, u64),
    /// Chunk operations that fail, per mille.
    pub chunk_errors: u64,
    /// Coding jobs that compute a wrong block, per mille.
    pub coding_errors: u64,
    /// What its process has reported last.
    pub piece_stats: PieceStats,
    /// When a fault that was aimed at it last began or ended.
    pub struck_us: u64,
    /// The end of the latest `DiskFull` fault on its disk, which may lie in the future.
    pub full_until_us: Option<u64>,
    /// Until when it refused reads because it did not trust its disk (rules S1, S2).
    pub abstained_us: u64,
    /// No operation of its disk completes until the process or the faults end.
    pub is_disk_hung: bool,
    /// When its disk last began to hang.
    pub hung_since_us: u64,
    /// Syncs and chunk operations fail. A failed sync ends the process.
    pub refuses_writes: bool,
    /// For each member, the incarnation that this process is connected to.
    pub connected_to: Vec<Option<u32>>,
}

impl SimulatedMachine {
    /// A machine that was never started.
    #[must_use]
    pub fn new(id: NodeId, members: usize) -> Self {
        Self {
            id,
            clock: NodeClock::default(),
            disk: RecordingDisk::default(),
            is_disk_lost: false,
            has_lost_pieces: false,
            is_old_copy: false,
            known_only_by_boot: BTreeMap::new(),
            is_host_expendable: true,
            has_lost_batches: false,
            first_layout: None,
            layout: None,
            adopted_us: 0,
            met_member_us: 0,
            is_dead: false,
            failed_run: None,
            removal_based_on: None,
            proposed_removal: None,
            was_removed: false,
            retired_us: None,
            has_left: false,
            rows_aside: Vec::new(),
            process: Process::Down,
            incarnation: 0,
            kernel: [0; 16],
            paused_until_us: 0,
            paused_since_us: 0,
            up_since_us: 0,
            timer_at_us: None,
            gossip_at_us: None,
            down_since_us: 0,
            isolations: Isolations::default(),
            doomed_us: None,
            restart_after_us: 0,
            syncing: false,
            slowness: 1,
            arm_free: (0, 1),
            chunk_errors: 0,
            coding_errors: 0,
            piece_stats: PieceStats::default(),
            struck_us: 0,
            full_until_us: None,
            abstained_us: 0,
            is_disk_hung: false,
            hung_since_us: 0,
            refuses_writes: false,
            connected_to: vec![None; members],
        }
    }

    #[must_use]
    pub const fn may_run(&self) -> bool {
        self.first_layout.is_some() && !self.is_dead && !self.has_left
    }

    #[must_use]
    pub const fn is_up(&self) -> bool {
        matches!(self.process, Process::Up(_))
    }

    #[must_use]
    pub const fn is_down(&self) -> bool {
        matches!(self.process, Process::Down)
    }

    #[must_use]
    pub const fn is_paused(&self, now_us: u64) -> bool {
        self.paused_until_us > now_us
    }

    /// Its node, if that serves and is not frozen.
    #[must_use]
    pub fn running(&self, now_us: u64) -> Option<&Node> {
        match &self.process {
            Process::Up(node) if !self.is_paused(now_us) => Some(node),
            _ => None,
        }
    }

    /// Queues an operation for the disk's arm, and returns how long it takes with the wait. A backlog ends with its fault.
    pub(crate) fn queue_for_arm(&mut self, now_us: u64, work_us: u64) -> u64 {
        let (free_us, slowness) = self.arm_free;
        let wait_us = if slowness == self.slowness {
            free_us.saturating_sub(now_us)
        } else {
            0
        };
        self.arm_free = (now_us + wait_us + work_us, self.slowness);
        wait_us + work_us
    }

    /// Whether its disk takes every write, at the usual speed.
    #[must_use]
    pub fn has_sound_disk(&self) -> bool {
        let fails = self.chunk_errors > 0 || self.is_disk_hung || self.refuses_writes || self.disk.is_full();
        self.slowness == 1 && self.doomed_us.is_none() && !fails
    }

    /// Since when the process has served without a pause, and known all its members.
    #[must_use]
    pub fn runs_since(&self, now_us: u64) -> Option<u64> {
        (self.is_up() && !self.is_paused(now_us))
            .then(|| self.up_since_us.max(self.paused_until_us).max(self.met_member_us))
    }

    /// Ends the process, whatever it was doing.
    pub fn end_process(&mut self, now_us: u64) {
        self.down_since_us = now_us;
        self.gossip_at_us = None;
        self.process = Process::Down;
        self.incarnation += 1;
        self.timer_at_us = None;
        self.doomed_us = None;
        self.is_disk_hung = false;
        self.syncing = false;
        self.arm_free.0 = 0;
        self.paused_until_us = 0;
        self.piece_stats = PieceStats::default();
        self.connected_to.fill(None);
    }
}
