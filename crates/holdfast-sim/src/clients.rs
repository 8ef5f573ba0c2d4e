//! What the phases of a run need from its clients, so that plain clients and those of versions share them.

use std::collections::BTreeMap;

use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::request::ObjectCount;

use crate::monitor::Monitor;
use crate::world::{ClientEvent, World};

pub(crate) trait Clients {
    /// The first client begins to create the buckets.
    fn begin(&mut self, world: &mut World);

    fn begin_all(&mut self, world: &mut World);

    /// Whether all buckets are created.
    fn is_working(&self) -> bool;

    fn is_idle(&self) -> bool;

    fn has_probed(&self) -> bool;

    /// From now on, clients begin nothing new.
    fn finish(&mut self);

    /// From now on, every request must succeed at the first attempt: clients write through random nodes.
    fn probe_writes(&mut self, world: &mut World);

    /// From now on, every request must succeed at the first attempt: each bucket is counted, listed
    /// in full and read.
    fn probe_reads(&mut self, world: &mut World);

    fn on(&mut self, event: ClientEvent, world: &mut World, monitor: &mut Monitor);

    /// The replies to the probes that count a bucket.
    fn counts(&self) -> &BTreeMap<BucketId, ObjectCount>;

    /// Checks all disks of a silent cluster, and returns what each bucket holds.
    fn check_disks(&self, world: &mut World, monitor: &mut Monitor) -> BTreeMap<BucketId, ObjectCount>;
}
