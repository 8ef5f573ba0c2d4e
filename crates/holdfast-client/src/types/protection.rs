//! Which failures the cluster can tolerate, and whether a planned stop stays within that.

use serde::{Deserialize, Serialize};

use super::status::Success;

/// What the cluster can still lose. In a cluster of nodes, `disks` are nodes
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Protection {
    /// The figures in words
    #[cfg_attr(feature = "openapi", schema(example = "Can lose 2 disks or 1 host."))]
    pub sentence: String,
    /// Sentences on what limits the figures
    pub notes: Vec<String>,
    /// After the loss of any so many more disks, every acknowledged object can still be read
    pub disks: u64,
    /// The same for whole hosts, instead of disks
    pub hosts: u64,
    /// The same for whole zones. It is at most 1
    #[serde(default)]
    pub zones: u64,
    /// After so many, all requests go on. Below `disks` if the last loss leaves the cluster read-only
    pub writable_disks: u64,
    /// After so many, no object is lost, although requests may fail
    pub durable_disks: u64,
    /// Whether the disks that are away already may hold the only copies of some writes
    pub is_exceeded: bool,
    /// `disks` once all members are up and all data have moved
    pub healthy_disks: u64,
    /// `hosts` once all members are up and all data have moved
    pub healthy_hosts: u64,
    /// The buckets whose own quorums lower the figures
    pub weaker_buckets: Vec<String>,
}

/// What stopping a member or a host would mean
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MaintenancePreview {
    pub status: Success,
    /// Null if all requests would go on
    pub warning: Option<String>,
}

impl MaintenancePreview {
    #[must_use]
    pub const fn new(warning: Option<String>) -> Self {
        Self {
            status: Success::Success,
            warning,
        }
    }
}
