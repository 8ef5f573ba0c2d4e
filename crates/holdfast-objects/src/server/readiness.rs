//! Whether a server can serve requests.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::runtime::NodeRuntime;

const READING_VALID_FOR: Duration = Duration::from_secs(1);
/// The disk counts as hung once an operation has taken this long. The status uses the same threshold.
const HANGS_AFTER: Duration = Duration::from_secs(5);

/// Caches the readiness for a second. Health checks need no credentials, and each evaluation locks the core once
/// for each member.
#[derive(Default)]
pub(crate) struct SharedReadiness(Mutex<Option<(Instant, Result<(), NotReady>)>>);

impl SharedReadiness {
    pub(crate) fn get(&self, read: impl FnOnce() -> Result<(), NotReady>) -> Result<(), NotReady> {
        let mut last = self.0.lock();
        last.take_if(|(at, _)| at.elapsed() >= READING_VALID_FOR);
        last.get_or_insert_with(|| (Instant::now(), read())).1
    }
}

/// Why a server cannot serve requests now.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotReady {
    /// This node reaches no majority of the members.
    #[error("this node reaches only {reached} of {members} members, and needs {}", .members / 2 + 1)]
    Minority {
        /// The number of members that this node reaches, itself included.
        reached: usize,
        /// The number of members in the cluster.
        members: usize,
    },
    /// A member runs a release that is too old to connect, so this node refuses requests (rule L8).
    #[error("this node refuses requests while a member of a release before 0.5.0 runs")]
    OlderMember,
    /// The members have not answered the announcement of this node's start, so it abstains from reads (rule S1).
    #[error("this node has just started, and waits for the members to confirm its disk")]
    Unconfirmed,
    /// This node has only the reserve of its disk left, and refuses writes.
    #[error("this node has too little free disk space, and refuses writes")]
    DiskFull,
    /// An operation of this node's disk has not returned for some seconds (rule K3).
    #[error("this node's disk hangs")]
    DiskHangs,
    /// This node's store has stopped.
    #[error("this node's disk has failed")]
    DiskFailed,
    /// This node's clock is so far from those of most hosts that signatures seem to be outdated.
    #[error("this node's clock is so wrong that it refuses signed requests")]
    ClockOff,
    /// This node lacks the master key, which at least half of the nodes have.
    #[error("this node lacks the master key, and cannot serve encrypted objects")]
    NoMasterKey,
    /// This gateway reaches none of the nodes that it knows.
    #[error("this gateway reaches none of the {known} nodes that it knows")]
    NoNode {
        /// The number of nodes that the gateway knows.
        known: usize,
    },
}

impl NotReady {
    /// Checks whether the disk is full, failed or hung, without the core's lock, which a hung disk may block.
    pub(crate) fn of_disk(node: NodeRuntime<'_>) -> Option<Self> {
        match node.store_failure() {
            Some(failure) if failure.is_disk_full => Some(Self::DiskFull),
            Some(failure) if !failure.is_hung => Some(Self::DiskFailed),
            hang => (hang.is_some() || node.longest_disk_wait() >= HANGS_AFTER).then_some(Self::DiskHangs),
        }
    }

    /// What the client or the operator should do about a server that is not ready for this reason.
    #[must_use]
    pub const fn advice(self) -> &'static str {
        match self {
            Self::Minority { .. } => "use another node; start the missing nodes or repair the network",
            Self::OlderMember => "upgrade or stop that member; `holdfast cluster status` names it",
            Self::Unconfirmed => {
                "use another node, or wait a few seconds; `holdfast cluster status` names slow members"
            }
            Self::DiskFull => "use another node; delete objects or give this node a larger disk",
            Self::DiskHangs | Self::DiskFailed => "use another node; check this node's disk and the kernel's log",
            Self::ClockOff => "use another node; run `timedatectl set-ntp true` on this one",
            Self::NoMasterKey => {
                "use another node; put the master key into this node's --master-key-file, or check its Vault"
            }
            Self::NoNode { .. } => "use another gateway or a node; check this gateway's network to the nodes",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn all_checks_of_one_second_share_a_reading() {
        let shared = SharedReadiness::default();
        assert_eq!(shared.get(|| Ok(())), Ok(()));
        tokio::time::advance(Duration::from_millis(999)).await;
        assert_eq!(shared.get(|| panic!("the core was asked again")), Ok(()));
        tokio::time::advance(Duration::from_millis(1)).await;
        assert_eq!(shared.get(|| Err(NotReady::DiskFull)), Err(NotReady::DiskFull));
    }
}
