//! The proof that a client may operate the cluster. It stands below `access`, which makes it, because the keyring and
//! the backend demand it, too.

use holdfast_node::cluster::ClusterClient;

/// Functions that only an operator may cause take this value, so a handler cannot forget the check. A front end gets it
/// from `Caller::require_operator`.
#[derive(Clone, Copy, Debug)]
pub struct Operator(());

impl Operator {
    /// Only the check of a caller and tests may use this.
    pub(crate) const CHECKED: Self = Self(());

    /// For the owner of a server, such as a simulator or a test. Whoever has the client can do everything already.
    #[must_use]
    pub const fn of_owner(_: &ClusterClient) -> Self {
        Self(())
    }
}
