//! Runs a callback on fjall's own thread when the node becomes idle, because only that thread can
//! return the memory that its allocator keeps.
//!
//! fjall has no call for that, but it runs a *compaction filter* on the thread that compacts. The
//! keyspace `Marks` is flushed only when the engine becomes idle
//! ([`super::RowStore::release_idle`]), and compacted at once. Its filter keeps every row and runs
//! the callback. After a load of 700,000 objects of 4 KiB, 16 of the 68 MB of an idle node were
//! that thread's.

use fjall::compaction::filter::{CompactionFilter, CompactionFilterResult, Context, Factory, ItemAccessor, Verdict};

/// A compaction filter that keeps every row, and runs the engine's idle callback when the compaction ends.
#[derive(Clone, Copy)]
pub(super) struct IdleCallback(pub(super) fn());

impl Factory for IdleCallback {
    fn name(&self) -> &str {
        "calls at rest"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(*self)
    }
}

impl CompactionFilter for IdleCallback {
    fn filter_item(&mut self, _: ItemAccessor<'_>, _: &Context) -> CompactionFilterResult {
        Ok(Verdict::Keep)
    }

    fn finish(self: Box<Self>) {
        (self.0)();
    }
}
