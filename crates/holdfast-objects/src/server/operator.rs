//! The proof that a client may operate the cluster. It is in a lower layer than `access`, which makes it, because the
//! keyring and the backend demand it, too.

use holdfast_node::cluster::ClusterClient;

/// Proof that the client is an operator. Functions for operators take it, so a handler cannot forget the check. A front
/// end gets it from `Caller::require_operator`.
#[derive(Clone, Copy, Debug)]
pub struct Operator(());

impl Operator {
    /// The value that proves a client to be an operator. Only the check of a caller's rights, and tests, may use it.
    pub(crate) const CHECKED: Self = Self(());

    /// Makes the proof for a simulator or a test. Whoever has the `ClusterClient` can do everything already.
    #[must_use]
    pub const fn of_owner(_: &ClusterClient) -> Self {
        Self(())
    }
}
