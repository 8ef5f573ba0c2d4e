//! *A step reads only rows that were loaded for it* (rule Q5). Any other read would make a real node wait for its disk while
//! it holds the core's lock.
//!
//! Exempt are all reads of a disk on which damage was met, because its repair recounts whole ranges. So is a step whose load
//! was overtaken by a change of the layout or the registry.

use crate::exemptions::Exemption;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::world::World;

impl World {
    /// Checks the step that a member has just taken on an input of this `kind`.
    pub(crate) fn check_loaded(
        &mut self,
        monitor: &mut Monitor,
        member: usize,
        kind: &str,
        has_index_failed: bool,
        excuse: Option<Exemption>,
    ) {
        let of = &mut self.members[member];
        let found = (of.disk.reads.end_step()).map(|read| format!("n{member} reads {read} on the input `{kind}`"));
        let has_met_damage = of.disk.reads.has_met_damage() || has_index_failed;
        let excuse = excuse.or(has_met_damage.then_some(Exemption::DamagedDiskRead));
        monitor.report_unless(self.now_us, Promise::LoadedFirst, found, excuse);
    }
}
