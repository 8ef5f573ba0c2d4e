//! The cluster as one server sees it.

use std::collections::BTreeSet;

use holdfast_core::layout::{Half, Layout};
use holdfast_core::node::NodeLoad;
use holdfast_core::types::garbage::GarbageStats;
use holdfast_core::types::ids::{NodeId, Partition};
use holdfast_core::types::member::facts::{NodeFacts, Trust};
use holdfast_core::types::member::state::MemberState;
use holdfast_core::types::scrub::DiskHealth;

/// The cluster, as one node sees it.
#[derive(Clone, Debug)]
pub struct ClusterView {
    /// The node whose view this is.
    pub node: NodeId,
    pub cluster: String,
    /// Version of the layout.
    pub epoch: u64,
    /// Number of partitions: equal arcs of the ring.
    pub partitions: u32,
    /// All members, including the node whose view this is.
    pub members: Vec<MemberStatus>,
    /// The founder with which this node registered, and its address. The founder names itself. A view has this only for
    /// its own node.
    pub registered_with: Option<(NodeId, String)>,
    /// Whether this node acknowledges writes before they are on disk, so that a power cut can lose them. A view has
    /// this only for its own node.
    pub unsafe_no_sync: bool,
    /// How far this node's clock is ahead of most members', in milliseconds (negative: behind).
    /// `None` if that is within the limit (rule S4).
    pub clock_off_ms: Option<i64>,
    /// Overwritten and deleted bodies on this node that wait for garbage collection.
    pub forgetting: GarbageStats,
    /// What scrubs and repairs found on this node's disk.
    pub checked: DiskHealth,
    /// Whether this node may answer for the data on its disk.
    pub soundness: Trust,
    /// Set while half of a single machine's disks serve reads without the other half (rule T5).
    pub half: Option<Half>,
    /// Requests that this node is working on.
    pub load: NodeLoad,
    /// Members with which this node has not caught up since one of the two was away.
    pub not_caught_up: Vec<NodeId>,
    /// Members whose removal this node has proposed or voted for.
    pub pending_removals: BTreeSet<NodeId>,
    /// Members that have returned after single copies were accepted, and may still lack those (rule W3).
    pub returned: BTreeSet<NodeId>,
}

/// A member, as another node sees it.
#[derive(Clone, Debug)]
pub struct MemberStatus {
    pub id: NodeId,
    pub name: String,
    /// The member's failure zone. Placement spreads copies over zones.
    pub zone: String,
    /// The address at which other nodes reach the member.
    pub address: String,
    /// S3 endpoint, if the member announced one.
    pub s3: String,
    /// REST endpoint, if the member announced one.
    pub rest: String,
    /// The bytes that the member offers to store.
    pub capacity_bytes: u64,
    /// Whether the layout names the member a witness, which has no share of the chunks (rule W1).
    pub is_witness: bool,
    /// Whether this node uses the member: there is a connection, and gossip does not report it as down.
    pub up: bool,
    /// Whether it runs, but this node refuses to connect to its release (rule L8).
    pub is_too_old: bool,
    /// The member's state according to gossip.
    pub state: MemberState,
    /// Since when the member has had its gossip state, in Unix milliseconds. 0 if unknown.
    pub since_ms: u64,
    /// Whether an operator has marked the member as in maintenance.
    pub maintenance: bool,
    /// How far the member's clock is ahead of this node's, in milliseconds (negative: behind). `None` if the member was
    /// not heard from recently.
    pub clock_ahead_ms: Option<i64>,
    /// What the member has last reported about itself.
    pub facts: Option<NodeFacts>,
    /// The number of hints that this node holds for the member, for records and chunks together.
    pub hints_owed: u64,
    /// For how many seconds without a break this node has held hints for the member.
    pub hints_owed_for_s: u64,
}

impl ClusterView {
    /// Whether a member may answer for the data on its disk. `None` before it was heard of.
    pub fn trust_of(&self, member: &MemberStatus) -> Option<Trust> {
        if member.id == self.node {
            return Some(self.soundness);
        }
        member.facts.as_ref().map(|facts| facts.trust)
    }

    /// The view of a server that has no disk to report on.
    pub fn without_disk(node: NodeId, cluster: String, partitions: u32, members: Vec<MemberStatus>) -> Self {
        Self {
            node,
            cluster,
            epoch: 0,
            partitions,
            members,
            unsafe_no_sync: false,
            clock_off_ms: None,
            forgetting: GarbageStats::default(),
            checked: DiskHealth::default(),
            soundness: Trust::Sound,
            half: None,
            load: NodeLoad::default(),
            not_caught_up: Vec::new(),
            pending_removals: BTreeSet::new(),
            returned: BTreeSet::new(),
            registered_with: None,
        }
    }
}

impl MemberStatus {
    /// The status of a node of which only the address is known.
    pub fn at(id: NodeId, address: String, up: bool) -> Self {
        Self {
            id,
            name: id.to_string(),
            zone: String::new(),
            address,
            s3: String::new(),
            rest: String::new(),
            capacity_bytes: 0,
            is_witness: false,
            up,
            is_too_old: false,
            state: if up { MemberState::Up } else { MemberState::Unheard },
            since_ms: 0,
            maintenance: false,
            clock_ahead_ms: None,
            facts: None,
            hints_owed: 0,
            hints_owed_for_s: 0,
        }
    }
}

/// The preference lists of all partitions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PreferenceLists {
    /// Version of the layout.
    pub epoch: u64,
    /// log₂ of the number of partitions.
    pub partition_bits: u8,
    /// All members, sorted by id.
    pub members: Vec<NodeId>,
    /// For each partition, the first members of its preference list as indexes into `members`:
    /// three homes and the first stand-in.
    pub lists: Vec<Vec<u16>>,
}

/// Length of each list in [`PreferenceLists`].
const PREFERENCE_LIST_LEN: usize = 4;

impl PreferenceLists {
    pub fn of(layout: &Layout) -> Self {
        let members: Vec<NodeId> = layout.members().iter().map(|member| member.id).collect();
        let index = |id: NodeId| members.binary_search(&id).unwrap_or_default() as u16;
        let lists = (0..layout.partition_count()).map(|partition| {
            let list = layout.preference_list(Partition(partition as u16));
            list.filter(|node| layout.is_serving(*node))
                .take(PREFERENCE_LIST_LEN)
                .map(index)
                .collect()
        });
        Self {
            epoch: layout.epoch(),
            partition_bits: layout.partition_bits(),
            lists: lists.collect(),
            members,
        }
    }
}
