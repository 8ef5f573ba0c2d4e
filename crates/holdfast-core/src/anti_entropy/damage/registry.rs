//! Repairs damaged rows of the registry on this node's disk (rule B3).
//!
//! Until the other members have sent what they hold, this node may not know a bucket, or how many
//! homes its keys have. All members must answer (rule D2), and some may not answer for their disks
//! yet. So they are asked again every second while a row is damaged.

use crate::anti_entropy::AntiEntropyStep;
use crate::anti_entropy::read_repair::ReadRepairOp;
use crate::replica::parts::Parts;
use crate::replica::step::Step;

/// The time between two attempts to repair damaged rows of the registry, in milliseconds.
const REPAIR_EVERY_MS: u64 = 1_000;

impl AntiEntropyStep<'_> {
    pub(crate) fn repair_registry(&mut self) {
        for place in self.buckets().damaged_entries().to_vec() {
            ReadRepairOp::spawn(self, &place);
        }
    }

    pub(crate) fn repair_registry_if_due(&mut self) {
        let (now, me, is_sound) = (self.now(), self.me(), !self.disk().abstains());
        for id in self.buckets().sought() {
            self.buckets_mut().note_unknown_to(me, is_sound, id);
        }
        if !self.buckets().seeks_bucket() {
            self.layouts_mut().check_unplaced_rows();
        }
        let is_wanted = !self.buckets().damaged_entries().is_empty() && self.disk().trust().is_confirmed();
        let next_us = &mut self.anti_entropy.next_registry_repair_us;
        let is_due = next_us.take_if(|due_us| *due_us <= now.mono_us).is_some();
        *next_us = is_wanted.then(|| next_us.unwrap_or(now.after_ms(REPAIR_EVERY_MS)));
        if is_due {
            self.repair_registry();
        }
    }
}
