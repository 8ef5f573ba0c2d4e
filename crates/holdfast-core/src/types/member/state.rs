//! The states of a member in gossip (rules F1, F5).

/// Whether a member is up, as this node sees it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MemberState {
    /// The member answers, or other members report that it does.
    Up,
    /// The member does not answer, and has some seconds to refute the suspicion. Requests still use it.
    Suspect,
    /// The member has not been heard from since this node's recent start. Requests use it if it can be reached.
    Unheard,
    /// The member is dead, or cannot be reached from this node.
    Down,
    /// The member has shut down cleanly, and announced that.
    Stopped,
}

impl MemberState {
    /// Whether the member is down or stopped, so that requests cannot use it.
    #[must_use]
    pub const fn is_down(self) -> bool {
        matches!(self, Self::Down | Self::Stopped)
    }
}
