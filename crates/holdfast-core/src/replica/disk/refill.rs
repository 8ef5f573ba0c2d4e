//! Decides when a refill is stuck, and ends it if an operator gives up (rules S2, T7).
//!
//! A rolled-back disk then takes its old records, but only where no *sound home* is left. A sound home may have
//! forgotten a deletion (rule G3), so a record that it lacks must not return.
//!
//! **Invariants**: a rolled-back disk abstains until each of its keys has come from a sound home, or from its old
//! records. Otherwise the sweep would delete the pieces that only those records name. No refill is given up while that
//! would leave the cluster without a registry, unless an operator has accepted just that (rule U4).

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::config::NodeConfig;
use crate::layout::LayoutStamp;
use crate::registry::RegistryEntry;
use crate::replica::disk::Disk;
use crate::replica::disk::identity::{DataState, IDENTITY_KEY, Identity};
use crate::replica::disk::peer_history::HEARD_KEY;
use crate::replica::step::Step;
use crate::types::bucket::{BucketState, Copies};
use crate::types::ids::{NodeId, Partition};
use crate::types::member::facts::Trust;
use crate::types::old_copy::{LAST_COPY_KEY, MARK_DUE_KEY, OLD_ROWS_BORN_KEY, OldRecordsCursor, ROLLED_BACK_KEY};
use crate::types::place::Place;
use crate::types::reserved::GIVEN_UP_PREFIX;
use crate::types::storage::{Batch, Space, Storage};
use crate::wire::effect::{Effect, Notice};

/// What the status shows of a disk's refill. All flags are false on a disk that is not refilling.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct RefillStatus {
    /// The disk was an old copy. It has kept its pieces, and its records have been moved aside.
    pub is_rolled_back: bool,
    /// The disk was mended by `holdfast salvage`, so it has its intact rows, with those of the registry.
    pub is_last_copy: bool,
    /// The refill has copied from every reachable member with complete data, but needs further members to finish.
    pub is_stuck: bool,
    /// This disk has no row of the registry, and no sound member is up that could supply one (rule U4).
    pub lacks_registry: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
enum GivingUp {
    #[default]
    No,
    /// An operator has accepted the loss of data that the refill cannot get. That takes effect once it is stuck.
    Ordered,
    /// The giving up is being recorded, and any old records merged, under this layout. A new layout has other homes,
    /// so it restarts the merge.
    TakingOldRecords(LayoutStamp),
}

/// How far the runtime is with marking set-aside rows as unsalvaged. That may outlast the refill.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OldRowsMark {
    None,
    Requested,
    /// An earlier process has requested the mark, and has ended without an answer.
    Interrupted,
}

impl OldRowsMark {
    pub(super) fn read(storage: &dyn Storage) -> Self {
        match storage.get(Space::Meta, MARK_DUE_KEY) {
            Ok(Some(_)) => Self::Interrupted,
            _ => Self::None,
        }
    }
}

#[derive(Default, Debug)]
pub(crate) struct RefillState {
    pub(super) status: RefillStatus,
    /// The members that were seen refilling since this disk was rolled back. They never count as sound homes.
    /// Otherwise, once one of them had given up, the others would skip their own old records, which may be newer.
    fellows: BTreeSet<NodeId>,
    /// When the rows that this disk has set aside were created, in Unix milliseconds, or zero if that is unknown. It is
    /// `None` without such rows, and once the runtime has been told that they need a salvage.
    old_rows_born_ms: Option<u64>,
    giving_up: GivingUp,
    /// An operator has accepted that giving up leaves no bucket and no access key.
    accepts_empty_registry: bool,
    has_reported_refusal: bool,
}

/// Whether this store has replaced an old copy, and has not finished its refill.
pub(crate) fn is_rolled_back(storage: &dyn Storage) -> bool {
    storage.get(Space::Meta, ROLLED_BACK_KEY) != Ok(None)
}

/// The rows of [`Space::Meta`] with which a store begins after it has set its rows aside. `old_row` reads one of those.
pub fn rows_after_rollback(old_row: &dyn Fn(&[u8]) -> Option<Bytes>) -> Vec<(&'static [u8], Bytes)> {
    let identity = old_row(IDENTITY_KEY).and_then(|row| Identity::decode(&row).map(|(identity, _)| identity));
    // Rows that are set aside during a refill have not replaced the ones before them yet.
    let born_ms = match old_row(ROLLED_BACK_KEY) {
        Some(_) => old_row(OLD_ROWS_BORN_KEY),
        None => identity.map(|identity| Bytes::copy_from_slice(&identity.born_ms.to_be_bytes())),
    };
    // Damage does not falsify what a disk has heard of the others, and that may be all that exposes their snapshots (rule
    // S1). An old copy may have heard it in another history (rule U5).
    let heard = old_row(HEARD_KEY).filter(|_| identity.is_some_and(|identity| identity.disk != DataState::Old));
    let rows = [
        (ROLLED_BACK_KEY, Some(Bytes::new())),
        (OLD_ROWS_BORN_KEY, born_ms),
        (HEARD_KEY, heard),
    ];
    rows.into_iter().filter_map(|(key, row)| Some((key, row?))).collect()
}

impl RefillState {
    /// Reads the stored refill state of a disk that is refilling.
    pub(super) fn read(config: &NodeConfig, storage: &dyn Storage) -> Self {
        let row = storage.get(Space::Meta, ROLLED_BACK_KEY).ok().flatten();
        let (ids, _) = row.as_deref().unwrap_or_default().as_chunks();
        let born = storage.get(Space::Meta, OLD_ROWS_BORN_KEY).ok().flatten();
        let born_ms = born.and_then(|row| row.first_chunk().copied().map(u64::from_be_bytes));
        Self {
            status: RefillStatus {
                is_rolled_back: is_rolled_back(storage),
                is_last_copy: matches!(storage.get(Space::Meta, LAST_COPY_KEY), Ok(Some(_))),
                ..RefillStatus::default()
            },
            fellows: ids.iter().map(|id| NodeId(u64::from_be_bytes(*id))).collect(),
            old_rows_born_ms: is_rolled_back(storage).then_some(born_ms.unwrap_or(0)),
            giving_up: if config.gives_up_lost_data {
                GivingUp::Ordered
            } else {
                GivingUp::No
            },
            ..Self::default()
        }
    }
}

impl Disk<'_> {
    pub(crate) fn give_up_refill(&mut self) {
        if self.state.trust.is_filling() && self.state.refill.giving_up == GivingUp::No {
            self.state.refill.giving_up = GivingUp::Ordered;
        }
    }

    pub(crate) const fn accept_empty_registry(&mut self) {
        self.state.refill.accepts_empty_registry = self.state.trust.is_filling();
    }

    /// Whether rows that this disk has set aside wait for a salvage, and so keep the gate shut (rule U3).
    pub(crate) const fn has_unsalvaged_rows(&self) -> bool {
        self.state.has_unsalvaged_rows
    }

    pub(crate) const fn note_unsalvaged_rows(&mut self, exist: bool) {
        self.state.has_unsalvaged_rows = exist;
    }

    pub(crate) fn note_old_rows_marked(&mut self) {
        self.state.mark = OldRowsMark::None;
        let mut batch = Batch::default();
        batch.remove(Space::Meta, MARK_DUE_KEY.to_vec());
        self.write_changes(batch);
    }

    fn request_mark(&mut self) {
        self.state.mark = OldRowsMark::Requested;
        self.emit(Effect::Notice(Notice::OldRowsNeedSalvage));
    }

    /// Checks whether this disk's refill has run out of sources. Returns true if it must now be given up, because an
    /// operator has accepted the data loss.
    pub(crate) fn judge_refill(&mut self) -> bool {
        if self.state.mark == OldRowsMark::Interrupted {
            self.request_mark();
        }
        if !self.state.trust.is_filling() {
            return false;
        }
        self.note_fellows();
        self.judge_old_rows();
        let (is_stuck, stamp) = (self.has_exhausted_sources(), self.layout().stamp());
        let (lacks_registry, is_ordered_at_start) = (self.lacks_registry(), self.config().gives_up_lost_data);
        let refill = &mut self.state.refill;
        // A disk without old records has nothing to merge, so an order from the start does not wait until it is stuck.
        let skips_refill = is_ordered_at_start && !refill.status.is_rolled_back;
        let is_due = match refill.giving_up {
            GivingUp::No => skips_refill,
            GivingUp::Ordered => skips_refill || is_stuck,
            GivingUp::TakingOldRecords(_) => false,
        };
        let is_refused = is_due && lacks_registry && !refill.accepts_empty_registry;
        refill.status.lacks_registry = lacks_registry;
        refill.status.is_stuck = is_stuck && (is_refused || refill.giving_up == GivingUp::No);
        if is_refused {
            // The order stays, because another member may have a registry, and be giving up at this moment.
            if is_stuck && is_ordered_at_start && !core::mem::replace(&mut refill.has_reported_refusal, true) {
                self.emit(Effect::Notice(Notice::GivingUpRefused));
            }
        } else if is_due {
            refill.giving_up = GivingUp::TakingOldRecords(stamp);
        }
        is_due && !is_refused
    }

    /// A member that has given up counts as complete although it may lack writes. So a refill does not replace rows
    /// that are older than a giving up, wherever and whenever that has happened (rule U3).
    fn judge_old_rows(&mut self) {
        let Some(born_ms) = self.state.refill.old_rows_born_ms else {
            return;
        };
        let is_later = |name: &str| {
            name[GIVEN_UP_PREFIX.len()..]
                .parse()
                .is_ok_and(|at_ms: u64| at_ms >= born_ms)
        };
        if self.layout().gives_up()
            || (self.buckets().registry().settings(GIVEN_UP_PREFIX)).any(|(name, _)| is_later(name))
        {
            self.require_salvage_of_old_rows();
        }
    }

    /// Notes that the refill does not replace the rows that this disk has set aside, if there are any (rule U3).
    pub(in crate::replica) fn require_salvage_of_old_rows(&mut self) {
        if self.state.refill.old_rows_born_ms.take().is_some() {
            let mut batch = Batch::default();
            batch.put(Space::Meta, MARK_DUE_KEY.to_vec(), Bytes::new());
            self.write_changes(batch);
            self.request_mark();
        }
    }

    /// Whether fewer than `needed` of the other `homes` have been complete ever since this disk was rolled back. Its
    /// refill can then end only because one of them has given up, whose setting may not have arrived, or may not exist
    /// because it runs release 0.5.0.
    pub(super) fn depends_on_fellows(&self, homes: &[NodeId], needed: usize) -> bool {
        let sound = (homes.iter()).filter(|home| **home != self.me() && !self.state.refill.fellows.contains(home));
        homes.contains(&self.me()) && sound.count() < needed
    }

    /// Returns true once for each layout change that gives members or damaged rows up, so that it is recorded (rule U3).
    pub(crate) fn notices_change_that_gives_up(&mut self) -> bool {
        let gives_up = self.layout().gives_up() && self.layout().voters().any(|voter| voter == self.me());
        !core::mem::replace(&mut self.state.has_seen_giving_up, gives_up) && gives_up
    }

    /// A refilling disk has rows of the registry only from a sound member, or from an operator's salvage (rule R4).
    fn lacks_registry(&self) -> bool {
        let is_sound = |node| self.trust_of(node) == Some(Trust::Sound);
        let is_giving_up =
            |entry| matches!(entry, RegistryEntry::Setting(one) if one.name.starts_with(GIVEN_UP_PREFIX));
        self.buckets().registry().entries().all(is_giving_up) && !self.others_up().any(is_sound)
    }

    fn others_up(&self) -> impl Iterator<Item = NodeId> {
        let members = self.layout().members().iter().map(|member| member.id);
        members.filter(|node| *node != self.me() && self.is_up(*node))
    }

    fn has_exhausted_sources(&self) -> bool {
        let is_refilling = |node| self.trust_of(node) == Some(Trust::Filling);
        self.may_fill_at(self.now().mono_us)
            && (self.others_up()).all(|node| is_refilling(node) || self.state.trust.has_copied(node))
            && (self.sources_to_fill_from().into_iter()).all(|node| is_refilling(node) || !self.is_up(node))
    }

    fn note_fellows(&mut self) {
        if !self.state.refill.status.is_rolled_back {
            return;
        }
        let unnoted = self
            .others_up()
            .filter(|node| !self.state.refill.fellows.contains(node));
        let new = Vec::from_iter(unnoted.filter(|node| self.trust_of(*node) == Some(Trust::Filling)));
        if !new.is_empty() {
            self.state.refill.fellows.extend(new);
            let ids = self.state.refill.fellows.iter().flat_map(|node| node.0.to_be_bytes());
            let mut batch = Batch::default();
            batch.put(Space::Meta, ROLLED_BACK_KEY.to_vec(), Vec::from_iter(ids));
            self.write_changes(batch);
        }
    }

    /// Whether this disk is a home in this partition, and has copied it from no home with complete data. For a lost disk
    /// the count of compared homes decides instead, unless it is empty and the partition has no other home (rule U4).
    pub(super) fn lacks_sound_home(&self, partition: Partition, n: Copies) -> bool {
        let (refill, homes) = (&self.state.refill, || self.layout().old_homes(partition, n));
        let is_empty_in_cluster = !refill.status.is_last_copy && self.layout().members().len() > 1;
        (refill.status.is_rolled_back || is_empty_in_cluster && homes().count() == 1)
            && homes().any(|home| home == self.me())
            && !homes().any(|home| self.state.trust.has_copied(home) && !refill.fellows.contains(&home))
    }

    /// Whether a record from before the rollback may be merged.
    pub(in crate::replica) fn takes_old_record(&self, place: &Place) -> bool {
        let bucket = self.buckets().registry().bucket_by_id(place.bucket);
        self.state.refill.giving_up == GivingUp::TakingOldRecords(self.layout().stamp())
            && bucket.is_some_and(|of| {
                of.state != BucketState::Deleted && self.lacks_sound_home(place.partition, of.settings.copies())
            })
    }

    /// Continues after a page of old records is synced: reads the page at `next`, or ends the refill if that is `None`.
    pub(in crate::replica) fn old_records_taken(&mut self, next: Option<OldRecordsCursor>) {
        let GivingUp::TakingOldRecords(stamp) = self.state.refill.giving_up else {
            return;
        };
        match next {
            _ if stamp != self.layout().stamp() => self.state.refill.giving_up = GivingUp::Ordered,
            Some(next) => self.emit(Effect::ReadOldRecords(next)),
            None => {
                self.end_filling();
                let up = Vec::from_iter(self.others_up());
                self.io_mut().follow_ups.catch_up.extend(up);
            }
        }
    }

    /// Cancels the order to give up because the old records are unreadable, so the refill waits for an operator again.
    pub(crate) const fn old_records_failed(&mut self) {
        self.state.refill.giving_up = GivingUp::No;
    }

    pub(super) fn forget_refill(&mut self) {
        self.judge_old_rows();
        let status = core::mem::take(&mut self.state.refill).status;
        if status.is_rolled_back || status.is_last_copy {
            let mut batch = Batch::default();
            for key in [LAST_COPY_KEY, ROLLED_BACK_KEY, OLD_ROWS_BORN_KEY] {
                batch.remove(Space::Meta, key.to_vec());
            }
            self.write_changes(batch);
        }
    }
}
