//! What the phases of a run need from its clients, so that all kinds of clients share them.

use std::collections::BTreeMap;

use holdfast_core::registry::bucket_id;
use holdfast_core::types::bucket::{Bucket, BucketSettings, BucketState};
use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::request::ObjectCount;

use crate::monitor::Monitor;
use crate::rng::Rng;
use crate::world::{ClientEvent, World};

/// The row of a new bucket without versions, whose R and W are a majority.
pub(crate) fn draw_bucket(rng: &mut Rng, name: &str, n: u8, may_be_sloppy: bool) -> Bucket {
    Bucket {
        name: name.to_owned(),
        settings: BucketSettings {
            id: bucket_id(name, 0),
            version: 1,
            shards: *rng.pick(&[1, 2, 4]),
            n,
            r: n / 2 + 1,
            w: n / 2 + 1,
            sloppy: may_be_sloppy && rng.per_mille(650),
            strict: false,
            versioning: Default::default(),
            import: Default::default(),
        },
        owner: "somebody".to_owned(),
        created_ms: 1,
        conflict: Default::default(),
        state: BucketState::Live,
        deletions: 0,
        access: Default::default(),
        versions: Default::default(),
    }
}

pub(crate) trait Clients {
    /// The first client begins to create the buckets.
    fn begin(&mut self, world: &mut World);

    fn begin_all(&mut self, world: &mut World);

    /// Whether all buckets are created.
    fn is_working(&self) -> bool;

    /// Whether all calls have ended that need no repair of the cluster.
    fn is_idle(&self) -> bool;

    /// Whether all calls have ended, and none is planned.
    fn has_probed(&self) -> bool;

    /// From now on, clients begin nothing new.
    fn finish(&mut self);

    /// From now on, every request must succeed at the first attempt: clients write through random nodes.
    fn probe_writes(&mut self, world: &mut World);

    /// From now on, every request must succeed at the first attempt: each bucket is counted, listed
    /// in full and read.
    fn probe_reads(&mut self, world: &mut World);

    /// Whether one of these clients waits for the answer to this attempt.
    fn awaits(&self, token: ClientToken) -> bool;

    fn on(&mut self, event: ClientEvent, world: &mut World, monitor: &mut Monitor);

    /// The replies to the probes that count a bucket.
    fn counts(&self) -> &BTreeMap<BucketId, ObjectCount>;

    /// Checks all disks of a silent cluster, and returns what each bucket holds.
    fn check_disks(&self, world: &mut World, monitor: &mut Monitor) -> BTreeMap<BucketId, ObjectCount>;
}
