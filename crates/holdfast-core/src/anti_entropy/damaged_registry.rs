//! Repairs damaged rows of the registry on this node's disk (rule B3).
//!
//! Until the other members have sent what they hold, this node may not know a bucket, or how many
//! homes its keys have. All members must answer (rule D2), and some may not answer for their disks
//! yet. So they are asked again every second while a row is damaged.

use crate::anti_entropy::AntiEntropyStep;
use crate::anti_entropy::read_repair::ReadRepairOp;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::ids::SYSTEM_BUCKET;

/// The time between two attempts to repair damaged rows of the registry, in milliseconds.
pub(super) const REPAIR_EVERY_MS: u64 = 1_000;

impl AntiEntropyStep<'_> {
    pub(crate) fn repair_registry(&mut self) {
        let n = self.buckets().n_of(SYSTEM_BUCKET);
        for place in self.buckets().damaged_entries().to_vec() {
            ReadRepairOp::spawn(self, &place, n);
        }
    }

    pub(crate) fn repair_registry_if_due(&mut self) {
        if self.buckets().damaged_entries().is_empty() || !self.disk().trust().is_confirmed() {
            self.anti_entropy.next_registry_repair_us = None;
            return;
        }
        let now_us = self.now().mono_us;
        let is_due = self
            .anti_entropy
            .next_registry_repair_us
            .is_some_and(|due_us| due_us <= now_us);
        if is_due {
            self.repair_registry();
        }
        if is_due || self.anti_entropy.next_registry_repair_us.is_none() {
            self.anti_entropy.next_registry_repair_us = Some(self.now().after_ms(REPAIR_EVERY_MS));
        }
    }
}
