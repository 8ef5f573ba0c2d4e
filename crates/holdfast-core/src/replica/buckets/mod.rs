//! What this node knows of buckets: its cached registry, and what follows from a bucket's settings, such as
//! the place of a key, its homes and its quorum (rules B1 to B5). `registry_rows.rs` keeps the cache equal
//! to the disk.

mod registry_rows;

pub(in crate::replica) use registry_rows::{copy_without_round, read_entry};

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::layout::Layout;
use crate::registry::{N_DEFAULT, Registry};
use crate::registry_history::RegistryHistory;
use crate::replica::step::{Io, Step};
use crate::trusted_time::{TIME_SETTING, TrustedTime};
use crate::types::bucket::{BucketSettings, BucketState, Copies, Versioning};
use crate::types::ids::{BucketId, NodeId, ObjectKey, Partition, SYSTEM_BUCKET};
use crate::types::import::ImportState;
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::quorum::{Tally, majority};
use crate::wire::message::Refusal;

/// The registry in memory, as decoded from this node's rows.
pub(crate) struct RegistryCache {
    registry: Arc<Registry>,
    history: RegistryHistory,
    /// How many rows of the registry were unreadable since this process started.
    entries_unreadable: u64,
    /// Rows of the registry that are damaged here, and are fetched from other members.
    entries_damaged: Vec<Place>,
    /// Damage has cut the scan of the registry short, so the rows behind it are unknown until it is repaired.
    is_registry_cut: bool,
}

impl RegistryCache {
    pub(crate) const fn registry(&self) -> &Arc<Registry> {
        &self.registry
    }

    pub(crate) const fn history(&self) -> &RegistryHistory {
        &self.history
    }

    pub(crate) const fn is_damaged(&self) -> bool {
        !self.entries_damaged.is_empty() || self.is_registry_cut
    }

    pub(crate) const fn entries_unreadable(&self) -> u64 {
        self.entries_unreadable
    }
}

/// Answers questions about buckets from the cached registry.
pub(crate) struct Buckets<'a> {
    pub(super) io: Io<'a>,
    state: &'a mut RegistryCache,
}

impl<'a> Buckets<'a> {
    pub(super) const fn new(io: Io<'a>, state: &'a mut RegistryCache) -> Self {
        Self { io, state }
    }
}

impl Buckets<'_> {
    pub(crate) fn registry(&self) -> &Registry {
        &self.state.registry
    }

    /// The trusted time, which the cluster has last stored in the registry (rule J2).
    pub(crate) fn trusted_time(&self) -> Option<TrustedTime> {
        if self.is_planted(Planted::SweptByOwnClock) {
            return Some(TrustedTime::at(self.now().wall_ms));
        }
        TrustedTime::parse(self.registry().setting(TIME_SETTING))
    }

    /// Refuses a client's write while its bucket is closed for deletion (rule B5). If the write carries a
    /// higher version of the settings than this node knows, the deletion was cancelled. Version 0 marks a
    /// repair, which is always accepted.
    pub(crate) fn refuse_if_bucket_closed(&self, id: BucketId, settings_version: u64) -> Result<(), Refusal> {
        if settings_version == 0 || id == SYSTEM_BUCKET || self.is_planted(Planted::ClosedBucketTakesWrites) {
            return Ok(());
        }
        match self
            .registry()
            .bucket_by_id(id)
            .map(|bucket| (bucket.state, bucket.settings.version))
        {
            Some((BucketState::Deleting, version)) if version >= settings_version => Err(Refusal::BucketDeleting),
            Some((BucketState::Deleted, _)) => Err(Refusal::BucketDeleted),
            None if self.registry().is_past(id) => Err(Refusal::BucketDeleted),
            _ => Ok(()),
        }
    }

    /// Refuses a client's write whose settings predate the last change of the bucket's versioning. It could overwrite
    /// the null version, or miss the default retention (rule V4). Repairs pass a `settings_version` of 0.
    pub(crate) fn refuse_if_versioning_changed(&self, id: BucketId, settings_version: u64) -> Result<(), Refusal> {
        if (1..self.versioning_changed_in(id)).contains(&settings_version) {
            return Err(Refusal::SettingsChanged);
        }
        Ok(())
    }

    /// Whether this node has a bucket's settings in this version or a later one, and they include object lock.
    pub(crate) fn knows_lock(&self, id: BucketId, settings_version: u64) -> bool {
        let settings = self.registry().bucket_by_id(id).map(|bucket| bucket.settings);
        settings.is_some_and(|own| own.versioning == Versioning::Locked && own.version >= settings_version)
    }

    /// Refuses a proposal that was prepared before the last fence of an import, because it may hold a copy (rule M4).
    pub(crate) fn refuse_if_fenced(&self, id: BucketId, settings_version: u64) -> Result<(), Refusal> {
        match self.registry().bucket_by_id(id).map(|bucket| bucket.settings.import) {
            Some(ImportState::Running | ImportState::Finished) => {
                self.refuse_if_versioning_changed(id, settings_version)
            }
            _ => Ok(()),
        }
    }

    /// The version of a bucket's settings in which its versioning last changed, or 0.
    pub(crate) fn versioning_changed_in(&self, id: BucketId) -> u64 {
        let bucket = self.registry().bucket_by_id(id);
        let bucket = bucket.filter(|_| !self.is_planted(Planted::StaleSettingsAccepted));
        bucket.map_or(0, |bucket| bucket.versions.changed_in)
    }

    /// The place of the object that owns a chunk, or `None` if its bucket, which defines the sharding, is unknown.
    pub(crate) fn place_of(&self, owner: &ObjectKey) -> Option<Place> {
        let bucket = self.state.registry.bucket_by_id(owner.bucket)?;
        Some(self.place(&bucket.settings, owner))
    }

    /// The values of N that buckets use, and the default N for unknown buckets. In a joint layout, the old values.
    pub(super) fn copies_in_use(&self) -> BTreeSet<u8> {
        self.registry()
            .quorums(self.layout())
            .into_iter()
            .map(|(n, _)| n)
            .chain([self.layout().default_n()[0]])
            .chain(self.is_planted(Planted::FillingWaitsForThree).then_some(N_DEFAULT))
            .collect()
    }

    /// Each N for which the new homes of a joint layout must be filled: those in use, and those that are changing.
    pub(super) fn copies_to_fill(&self) -> impl Iterator<Item = Copies> {
        let changing = self.layout().changing_copies();
        let in_use = self.copies_in_use().into_iter().map(Copies::from);
        in_use.chain(changing.map(|(bucket, [old, _])| Copies::of(bucket, old)))
    }

    /// The highest N of any bucket; in a joint layout, the highest old one. Two members that are not both among that
    /// many homes of a partition have nothing in common there but the registry.
    pub(crate) fn n_max(&self) -> u8 {
        let settings = self.registry().all_bucket_settings();
        settings
            .map(|settings| settings.copies())
            .chain(self.registry().past_copies())
            .map(|copies| self.layout().n_of(copies)[0])
            .fold(self.layout().default_n()[0], u8::max)
    }

    /// The N of a bucket. `None`: this node has not heard of the bucket yet.
    pub(crate) fn known_n(&self, id: BucketId) -> Option<Copies> {
        known_n(self.registry(), id)
    }

    /// A snapshot of the layout and the registry, so that a load on another thread can decide which rows to skip.
    pub(crate) fn homes(&self) -> BucketHomes {
        BucketHomes {
            layout: self.config().layout.clone(),
            registry: self.state.registry.clone(),
        }
    }

    /// Whether a node is a home of a key, as far as this node knows the bucket.
    pub(super) fn is_home_of(&self, node: NodeId, place: &Place) -> bool {
        self.layout()
            .is_home(node, place.partition, self.copies_of(place.bucket))
    }

    pub(crate) fn place(&self, settings: &BucketSettings, key: &ObjectKey) -> Place {
        Place::of_object(settings, key, self.layout().partition_bits())
    }

    /// A quorum tally that needs `wanted` answers from each set of homes. No client can make a strict bucket do with
    /// less than a majority. The registry's majority comes from the layout alone (rule B2).
    pub(crate) fn tally(&self, partition: Partition, settings: &BucketSettings, wanted: u8) -> Tally {
        let overruled = self
            .layout()
            .overruled_quorum(settings, wanted)
            .filter(|_| !self.is_planted(Planted::QuorumOfOutdatedN));
        let needed = |homes| match (settings, overruled) {
            (BucketSettings { id: SYSTEM_BUCKET, .. }, _) => majority(homes),
            (_, Some(wanted)) => majority(homes).max(wanted),
            (BucketSettings { strict: true, .. }, _) => majority(homes).max(wanted.into()),
            _ => wanted.into(),
        };
        if self.is_planted(Planted::OneQuorumWhenJoint) {
            let (layout, new) = (self.layout(), self.layout().new_homes(partition, settings.copies()));
            return Tally::joint(
                layout.homes(partition, settings.copies()),
                [(new, needed(new.len())); 2],
            );
        }
        let tally = self.layout().tally(partition, settings.copies(), needed);
        tally.on_hosts_at_most(self.layout().hosts_max(settings.copies()))
    }

    /// The quorum tally of a write, whose answers may have to come from two zones (rule Z2).
    pub(crate) fn write_tally(&self, partition: Partition, settings: &BucketSettings) -> Tally {
        let tally = self.tally(partition, settings, settings.w);
        tally.with_zone_rule(self.layout().settings().zones.rule)
    }

    pub(crate) fn copies_of(&self, bucket: BucketId) -> Copies {
        Copies::of(bucket, self.n_of(bucket))
    }

    /// The N that a bucket's registry row stores. To look up homes, use [`Self::copies_of`].
    pub(crate) fn n_of(&self, bucket: BucketId) -> u8 {
        self.registry().n_of(bucket)
    }
}

/// A snapshot of the layout and the registry, from which a key's homes can be computed without the node.
#[derive(Clone, Eq)]
pub(crate) struct BucketHomes {
    pub(crate) layout: Arc<Layout>,
    registry: Arc<Registry>,
}

/// Ignores access keys and cluster settings, or every change of one would make a scan load its rows again.
impl PartialEq for BucketHomes {
    fn eq(&self, other: &Self) -> bool {
        let has_same_buckets = || (self.registry.all_bucket_settings()).eq(other.registry.all_bucket_settings());
        self.layout.stamp() == other.layout.stamp()
            && (Arc::ptr_eq(&self.registry, &other.registry) || has_same_buckets())
    }
}

impl BucketHomes {
    /// The N of a bucket, or `None` if the bucket is unknown. See [`Buckets::known_n`].
    pub(crate) fn known_n(&self, id: BucketId) -> Option<Copies> {
        known_n(&self.registry, id)
    }

    pub(crate) fn copies_of(&self, id: BucketId) -> Copies {
        Copies::of(id, self.registry.n_of(id))
    }
}

fn known_n(registry: &Registry, id: BucketId) -> Option<Copies> {
    let is_known = id == SYSTEM_BUCKET || registry.settings_of(id).is_some();
    is_known.then(|| Copies::of(id, registry.n_of(id)))
}
