//! Keeps the cached registry equal to the rows of the system bucket (rule B3).
//!
//! `anti_entropy/damage/registry.rs` repairs the rows that are damaged.

use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::config::NodeConfig;
use crate::registry::{Registry, RegistryEntry, system_settings};
use crate::replica::buckets::{Buckets, RegistryCache};
use crate::replica::step::Step;
use crate::types::content::{BodyForm, Content, Revision, SiblingKind};
use crate::types::ids::{Dot, RequestId, SYSTEM_BUCKET, Tick};
use crate::types::paxos::round_dot;
use crate::types::place::{Place, after_prefix, shard_prefix};
use crate::types::record::{Record, Sibling};
use crate::types::storage::{ReadError, Space, Storage, Visit};
use crate::wire::effect::Effect;
use crate::wire::format::record::{bytes_digest, decode_row};
use crate::wire::format::rows::{EntryRow, decode_entry_row, encode_entry};
use crate::wire::message::RecordCopy;

impl Buckets<'_> {
    /// Applies a changed row of the system bucket to the registry in memory. The visible sibling's body is read from
    /// the disk, where this batch is already visible, because that sibling may have arrived in an earlier write.
    pub(in crate::replica) fn apply_to_registry(&mut self, place: &Place, record: &Record) {
        self.state.entries_damaged.retain(|damaged| damaged != place);
        if self.state.is_registry_cut
            && let Ok(read) = self.state.read_again(self.config(), self.io().storage)
        {
            // Replace the list of damaged registry rows too, because the newly readable range may contain further ones.
            self.state.is_registry_cut = read.is_registry_cut;
            self.state.entries_damaged = read.entries_damaged;
            self.state.history = read.history;
            self.publish(read.registry);
        }
        let Some(newest) = record.visible() else { return };
        let body = self.io().storage.get(Space::Bodies, &place.body_key(newest.dot));
        let mut registry = (*self.state.registry).clone();
        match body.ok().flatten().and_then(|body| decode_entry_row(body).ok()) {
            Some(row) => {
                self.state.history.record(&row.entry.row_key(), newest.dot);
                row.apply_to(&mut registry);
            }
            None => {
                self.state.entries_unreadable += 1;
                if !self.state.entries_damaged.contains(place) {
                    self.state.entries_damaged.push(place.clone());
                }
                if !registry.forget_key(&place.key) {
                    return;
                }
            }
        }
        self.publish(Arc::new(registry));
    }

    fn publish(&mut self, registry: Arc<Registry>) {
        (self.state.sought.get_mut()).retain(|id, _| registry.known_n(*id).is_none());
        self.state.lost.retain(|id| registry.known_n(*id).is_none());
        self.state.registry = registry.clone();
        self.emit(Effect::RegistryChanged(registry));
    }

    pub(crate) fn damaged_entries(&self) -> &[Place] {
        &self.state.entries_damaged
    }

    /// Whether the registry may lack rows that only a comparison can find, because this node cannot name them.
    pub(crate) fn may_lack_rows(&self) -> bool {
        self.state.is_registry_cut || self.seeks_bucket()
    }
}

impl RegistryCache {
    /// Builds the registry from the rows of the system bucket. Damaged rows are skipped, because other homes hold them.
    pub(in crate::replica) fn read(config: &NodeConfig, storage: &dyn Storage) -> Result<Self, ReadError> {
        Self::default().read_again(config, storage)
    }

    /// Applies the readable rows to a copy of this registry. A new one would lack the rows that were written behind
    /// the damage since the start, because the scan ends there.
    fn read_again(&self, config: &NodeConfig, storage: &dyn Storage) -> Result<Self, ReadError> {
        let settings = system_settings(config.layout.members().len());
        let place = Place::of(&settings, "", config.layout.partition_bits());
        let prefix = shard_prefix(place.partition, SYSTEM_BUCKET, place.shard);
        let (mut registry, mut history) = ((*self.registry).clone(), self.history.clone());
        let mut damaged = Vec::new();
        let scanned = storage.scan(Space::Rows, &prefix, &after_prefix(prefix.clone()), &mut |key, row| {
            match read_entry(key, row, storage) {
                Some(Some((row, dot))) => {
                    history.record(&row.entry.row_key(), dot);
                    row.apply_to(&mut registry);
                }
                Some(None) => {}
                None => damaged.extend(Place::parse(key).map(|(place, _)| place)),
            }
            Visit::Next
        });
        let is_cut = scanned == Err(ReadError::Corrupt);
        if !is_cut {
            scanned?;
        }
        for place in &damaged {
            registry.forget_key(&place.key);
        }
        Ok(Self {
            registry: Arc::new(registry),
            history,
            entries_unreadable: damaged.len() as u64 + u64::from(is_cut),
            entries_damaged: damaged,
            is_registry_cut: is_cut,
            ..Self::default()
        })
    }
}

/// Decodes a row of the system bucket. `None`: it cannot be read. `Some(None)`: the entry was
/// deleted.
pub(in crate::replica) fn read_entry(key: &[u8], row: &[u8], storage: &dyn Storage) -> Option<Option<(EntryRow, Dot)>> {
    let (place, _) = Place::parse(key)?;
    let (_, record) = decode_row(row).ok()?;
    let Some(newest) = record.visible() else {
        return Some(None);
    };
    let body = storage.get(Space::Bodies, &place.body_key(newest.dot)).ok()??;
    decode_entry_row(body).ok().map(|entry| Some((entry, newest.dot)))
}

/// Writes an entry into a record as a round would, for a node that cannot wait for a majority.
pub(in crate::replica) fn copy_without_round(entry: &RegistryEntry, mut record: Record, tick: Tick) -> RecordCopy {
    let (dot, body) = (round_dot(tick), encode_entry(entry));
    let (digest, length) = (bytes_digest(&body).0, body.len() as u32);
    let content = Content {
        kind: SiblingKind::Value,
        size: length.into(),
        etag: format!("{:032x}", u128::from_be_bytes(digest)),
        headers: Vec::new(),
        body: BodyForm::Inline { length, digest },
        revision: Revision::default(),
    };
    let (seen, request) = (record.context().clone(), RequestId(u128::from_be_bytes(digest)));
    record.put(&seen, Sibling { dot, request, content });
    let bodies = Vec::from([(dot, body.into())]);
    RecordCopy { record, bodies }
}
