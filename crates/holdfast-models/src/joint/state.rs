//! The state of the model: the chosen layouts, the nodes, and the answers that others count on.

const NODES: usize = 5;

/// One bit for each node.
pub type NodeSet = u8;

pub(super) fn each(set: NodeSet) -> impl Iterator<Item = usize> {
    (0..NODES).filter(move |node| contains(set, *node))
}

pub(super) fn contains(set: NodeSet, node: usize) -> bool {
    set >> node & 1 == 1
}

pub(super) fn majority(set: NodeSet) -> u32 {
    set.count_ones() / 2 + 1
}

pub(super) fn is_majority(some: NodeSet, of: NodeSet) -> bool {
    (some & of).count_ones() >= majority(of)
}

/// So many nodes of a set meet each of its majorities.
pub(super) fn half(set: NodeSet) -> u32 {
    set.count_ones().div_ceil(2)
}

/// A layout. In a settled one both sets are equal.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub struct Homes {
    pub old: NodeSet,
    pub new: NodeSet,
}

impl Homes {
    pub(super) fn settled(set: NodeSet) -> Self {
        Self { old: set, new: set }
    }

    pub(super) fn is_joint(self) -> bool {
        self.old != self.new
    }

    pub(super) fn shrinks(self) -> bool {
        self.new.count_ones() < self.old.count_ones()
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub(super) enum Health {
    #[default]
    Sound,
    /// It lost its disk, and others may still count on its answers.
    Waiting,
    Recovering,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub(super) struct Node {
    pub epoch: u8,
    pub health: Health,
    pub has_row: bool,
    /// The old homes that it has copied from. This and all below is forgotten at a new epoch.
    pub passed: NodeSet,
    /// The present homes that confirmed its row.
    pub confirmed: NodeSet,
    /// The voters that had accepted no proposal.
    pub asked: NodeSet,
    /// It is one of two voters, and votes although it is not sound yet.
    pub votes_early: bool,
    /// Ballots for the next layout. 0 is none.
    pub promised: u8,
    pub accepted: u8,
}

impl Node {
    /// Whether it answers a request with this stamp (rule L4).
    pub fn serves(&self, stamp: u8) -> bool {
        self.health == Health::Sound && self.epoch == stamp
    }
}

/// What the proposer of one ballot knows.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub(super) struct Proposer {
    /// Who has promised or, once there is a proposal, accepted.
    pub votes: NodeSet,
    /// The highest accepted ballot that a promise named.
    pub highest: u8,
    pub proposal: Option<Homes>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub struct JointState {
    /// By epoch, up to `newest`.
    pub(super) layouts: [Homes; 5],
    pub(super) newest: u8,
    pub(super) is_forked: bool,
    pub(super) nodes: [Node; NODES],
    /// By ballot, from 1.
    pub(super) proposers: [Proposer; 2],
    /// Who has reported complete in the newest epoch. A report outlives a lost disk.
    pub(super) reports: NodeSet,
    /// The stamp of the write, and the homes that stored it under that stamp.
    pub(super) stamp: u8,
    pub(super) stored: NodeSet,
    pub(super) is_acknowledged: bool,
    pub(super) lost_disks: u8,
}

impl JointState {
    /// The layout that a node has adopted.
    pub(super) fn homes_at(&self, node: usize) -> Homes {
        self.layouts[usize::from(self.nodes[node].epoch)]
    }

    pub(super) fn those(&self, test: impl Fn(&Node) -> bool) -> NodeSet {
        (0..NODES).fold(0, |set, node| set | u8::from(test(&self.nodes[node])) << node)
    }

    /// Notes that a layout was chosen for an epoch.
    pub(super) fn decide(&mut self, epoch: u8, homes: Homes) {
        if epoch > self.newest {
            self.layouts[usize::from(epoch)] = homes;
            self.newest = epoch;
            self.reports = 0;
        }
        self.is_forked |= self.layouts[usize::from(epoch)] != homes;
    }
}
