//! Lets a workload observe the rows that nodes store, and inject a record into a single home.

use holdfast_core::node::Input;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::place::Place;
use holdfast_core::types::record::Record;
use holdfast_core::wire::message::{Envelope, Message, MessageHeader, OpId, RecordCopy, ReplicaWrite, WritePurpose};
use holdfast_sim::observation::RowChange;

use super::Site;

impl Site {
    /// Returns the rows that nodes have written or erased since the previous call. The first call starts the recording.
    pub fn take_row_changes(&self) -> Vec<RowChange> {
        self.cluster
            .lock()
            .monitor
            .watched_rows
            .replace(Vec::new())
            .unwrap_or_default()
    }

    /// Delivers a record without bodies only to the key's last home, as if the coordinator had then lost its own copy
    /// in a power cut. Returns whether the last home was running.
    pub fn write_to_last_home(&self, settings: &BucketSettings, key: &str, record: Record) -> bool {
        let mut cluster = self.cluster.lock();
        let (world, monitor) = cluster.world_now();
        let place = Place::of(settings, key, world.layout.partition_bits());
        let homes = Vec::from_iter(world.layout.homes(place.partition, settings.copies()));
        let last = world
            .ids
            .iter()
            .position(|id| Some(id) == homes.last())
            .expect("a home is a member");
        if world.members[last].runs_since(world.now_us).is_none() {
            return false;
        }
        let header = MessageHeader {
            cluster: world.cluster,
            era: world.layout.stamp().era,
            epoch: world.layout.epoch(),
            settings_version: settings.version,
            content_ms: world.members[last].clock.read(world.now_us).wall_ms,
            deadline_ms: 1_000,
            ..MessageHeader::default()
        };
        let message = Message::Write(ReplicaWrite {
            op: OpId(0),
            place,
            own_context: record.context().clone(),
            copy: RecordCopy {
                record,
                bodies: Vec::new(),
            },
            multipart: Vec::new(),
            purpose: WritePurpose::Commit,
            stands_for: Vec::new(),
            becomes_current: false,
        });
        world.feed(monitor, last, Input::Peer(homes[0], Envelope { header, message }));
        true
    }
}
