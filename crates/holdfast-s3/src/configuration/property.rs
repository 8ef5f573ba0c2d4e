//! The one list of what can be set on a bucket, wherever it is stored.
//!
//! **Invariant**: backups, imports, `bucket set` and `apply` each match on [`BucketProperty`] without a wildcard. So a
//! new property does not compile until each of them carries it, or says why it does not.

/// A setting of a bucket, or several that are read and written together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BucketProperty {
    /// A bucket's number of copies, and its read and write quorums.
    Copies,
    Erasure,
    /// Whether the bucket is strict, keeps siblings, and has a sloppy quorum.
    Consistency,
    /// Whether another cluster fills the bucket.
    Replica,
    Owner,
    UnsignedWrites,
    /// Versioning, object lock and the default retention.
    Versioning,
    Encryption,
    Cors,
    Website,
    Tags,
    Lifecycle,
    Notification,
    Acl,
    ObjectOwnership,
    PublicAccessBlock,
    Policy,
    Quota,
    Replication,
    Logging,
    Compatibility,
}

impl BucketProperty {
    /// All bucket properties, in the order in which an import reads and reports them.
    pub const ALL: [Self; 21] = [
        Self::Copies,
        Self::Erasure,
        Self::Consistency,
        Self::Replica,
        Self::Owner,
        Self::UnsignedWrites,
        Self::Versioning,
        Self::Encryption,
        Self::Cors,
        Self::Website,
        Self::Tags,
        Self::Lifecycle,
        Self::Notification,
        Self::Acl,
        Self::ObjectOwnership,
        Self::PublicAccessBlock,
        Self::Policy,
        Self::Quota,
        Self::Replication,
        Self::Logging,
        Self::Compatibility,
    ];
}

#[cfg(test)]
mod tests {
    use super::BucketProperty;
    use crate::configuration::KINDS;

    #[test]
    fn each_kind_of_configuration_has_its_own_listed_property() {
        let is_kind = |property: &BucketProperty| KINDS.iter().any(|kind| kind.property == *property);
        assert_eq!(BucketProperty::ALL.into_iter().filter(is_kind).count(), KINDS.len());
    }
}
