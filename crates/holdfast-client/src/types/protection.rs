//! Which failures the cluster can tolerate, and whether a planned stop stays within that.

use serde::{Deserialize, Serialize};

use super::status::Success;

/// What the cluster can still lose. In a cluster of nodes, `disks` are nodes
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Protection {
    /// How many failures the cluster survives, in words
    #[cfg_attr(feature = "openapi", schema(example = "Can lose 2 disks or 1 host."))]
    pub sentence: String,
    /// Sentences on what limits the failures that the cluster survives
    pub notes: Vec<String>,
    /// How many more disks may be lost while every acknowledged object stays readable
    pub disks: u64,
    /// How many more hosts may be lost while every acknowledged object stays readable
    pub hosts: u64,
    /// How many more zones may be lost while every acknowledged object stays readable. At most 1
    #[serde(default)]
    pub zones: u64,
    /// How many more disks may be lost while all requests work. Below `disks` if the last loss leaves only reads
    pub writable_disks: u64,
    /// How many more disks may be lost without losing an object, although requests may fail
    pub durable_disks: u64,
    /// Whether the disks that are away already may hold the only copies of some writes
    pub is_exceeded: bool,
    /// How many disks may be lost (`disks`) once all members are up and all data have moved
    pub healthy_disks: u64,
    /// How many hosts may be lost (`hosts`) once all members are up and all data have moved
    pub healthy_hosts: u64,
    /// The buckets that survive fewer failures because of their own quorums
    pub weaker_buckets: Vec<String>,
}

/// What stopping a member or a host would mean
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MaintenancePreview {
    pub status: Success,
    /// What stopping the members would break. Null if all requests would go on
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
