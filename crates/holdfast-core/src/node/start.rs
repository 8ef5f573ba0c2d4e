//! Starts a node: reads from its disk its identity, whether the last run ended cleanly, and which buckets and access
//! keys exist.

use super::Node;
use super::operations::Operations;
use crate::anti_entropy::AntiEntropy;
use crate::anti_entropy::known_damage::unreadable_rows::UnreadableRows;
use crate::config::NodeConfig;
use crate::coordinators::Coordinators;
use crate::gc::GarbageCollection;
use crate::gossip::Gossip;
use crate::layout_change::LayoutWork;
use crate::membership::Membership;
use crate::node::stamps::OtherStamps;
use crate::replica::Replica;
use crate::replica::layouts::stored_layout;
use crate::types::storage::{Batch, ReadError, Storage, WriteSeq};

impl Node {
    /// Starts on a disk and raises its boot number. The returned write must be synced before the
    /// first input.
    ///
    /// # Errors
    /// When the disk's identity cannot be read. The node must not start on such a disk.
    pub fn start(mut config: NodeConfig, storage: &mut dyn Storage) -> Result<(Self, WriteSeq), ReadError> {
        let unreadable = UnreadableRows::default();
        let storage = &mut unreadable.watch(storage);
        if let Some(stored) = stored_layout(storage)?.filter(|stored| stored.stamp() > config.layout.stamp()) {
            config.layout = stored;
        }
        let mut batch = Batch::default();
        let replica = Replica::start(&config, storage, &mut batch)?;
        let trust = replica.disk().trust();
        let mut gossip = Gossip::start(&config, trust.announcement(), trust.trust(), storage)?;
        gossip.set_hinted_partitions(&replica.hints().partitions());
        let anti_entropy = AntiEntropy::read(storage);
        let seq = storage.write(batch);
        let mut membership = Membership::new(&config, gossip, storage);
        let facts = replica.chunks().pieces().facts(anti_entropy.is_damaged());
        membership.gossip.set_piece_facts(facts);
        Ok((
            Self {
                config,
                membership,
                replica,
                gc: GarbageCollection::default(),
                anti_entropy,
                coordinators: Coordinators::default(),
                layout_work: LayoutWork::default(),
                unreadable,
                other_stamps: OtherStamps::default(),
                operations: Operations::default(),
            },
            seq,
        ))
    }
}
