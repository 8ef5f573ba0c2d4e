//! Collects the deletions for a replication target. Each needs a queued write or a confirmed read (rules J1, M12).

use std::collections::BTreeSet;

use holdfast_core::evidence::Confirmed;
use holdfast_core::types::ids::VersionId;
use holdfast_core::wire::request::GetOutcome;
use holdfast_s3::model::versions::VersionName;

use super::queue::QueueEntry;
use crate::names::versions::id_of;

/// The version ids of one key to delete at the target. At a store that is no replica, any id deletes the key.
#[derive(Default, Debug)]
pub(super) struct TargetDeletions {
    ids: BTreeSet<String>,
    in_order: Vec<String>,
}

pub(super) fn version_id(name: &str) -> VersionId {
    VersionName::parse(name).map_or(VersionId::NULL, |name| id_of(&name))
}

impl TargetDeletions {
    pub(super) const fn ids(&self) -> &BTreeSet<String> {
        &self.ids
    }

    /// The version ids in the order in which they were added, and in which the target must delete them.
    pub(super) fn in_order(&self) -> &[String] {
        &self.in_order
    }

    fn add(&mut self, id: String) {
        if self.ids.insert(id.clone()) {
            self.in_order.push(id);
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    pub(super) fn add_queued(&mut self, entry: &QueueEntry) {
        self.add(entry.write.version.clone());
    }

    /// Adds the deletion of a replica's version, if the confirmed read does not show that version in this cluster.
    pub(super) fn add_surplus_version(&mut self, id: &str, read: &Confirmed<GetOutcome>) {
        // Also checks the id, because a bucket without versioning answers with its object for any id.
        if read.record.shown().is_none() || read.record.version().is_null() && !version_id(id).is_null() {
            self.add(id.to_owned());
        }
    }

    /// Adds the deletion of another store's object, if the confirmed read shows no current object in this cluster.
    pub(super) fn add_surplus_object(&mut self, read: &Confirmed<GetOutcome>) {
        if read.record.visible().is_none() {
            self.add(VersionName::NULL.to_string());
        }
    }
}
