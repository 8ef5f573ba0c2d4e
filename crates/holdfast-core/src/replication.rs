//! The decisions of a bucket that receives versions, from a backup or from another cluster (rules M1, M12). The server
//! and the simulator both follow them.
//!
//! **Invariant**: a null version or its deletion ranks by the time at which its sender read it. So a request that
//! arrives late or twice cannot replace a later state.

use crate::import::{HeldVersion, VersionFacts};
use crate::types::ids::Tick;
use crate::types::import::{date_of_tick, tick_of_date};
use crate::types::record::Record;
use crate::wire::format::encoded::EncodedRecord;

/// What a receiver does with a version or a deletion.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReceiveStep {
    Write(Tick),
    Present,
    /// The bucket has a state of the null version that was read at this Unix millisecond, or later.
    Outdated {
        read_ms: u64,
    },
    /// The id names other content here (rule M5).
    OtherContent,
    /// The version would have to be written again, higher, but has been locked (rule V8).
    Fixed,
    /// The version has been removed here, and a removal beats every write until it is collected.
    Removed,
}

/// Ranks the versions of one key, which a sender offers oldest first.
#[derive(Clone, Copy, Debug)]
pub struct VersionChain {
    previous: Tick,
    read_tick: Option<Tick>,
}

impl VersionChain {
    /// `read_ms` is `None` for a backup, whose versions never change.
    #[must_use]
    pub fn new(read_ms: Option<u64>) -> Self {
        Self {
            previous: Tick(0),
            read_tick: read_ms.map(tick_of_date),
        }
    }

    /// `record` is what the bucket has under the version's id. `has_other_metadata` tells apart two null versions whose
    /// facts are equal.
    pub fn offer(&mut self, offered: &VersionFacts, record: &Record, has_other_metadata: bool) -> ReceiveStep {
        let is_null = offered.version.is_null();
        let held = record.shown().and_then(|_| HeldVersion::of(&EncodedRecord::of(record)));
        let is_same = (held.as_ref()).is_some_and(|own| own.summary == *offered && !(is_null && has_other_metadata));
        let refusal = match &held {
            Some(own) if is_same && own.dot.tick > self.previous => Some(ReceiveStep::Present),
            Some(_) if !is_same && !is_null => Some(ReceiveStep::OtherContent),
            Some(own) if own.is_fixed => Some(ReceiveStep::Fixed),
            None if !is_null && record.is_tombstone() => Some(ReceiveStep::Removed),
            _ => self.outdated(record).filter(|_| is_null),
        };
        if let Some(refusal) = refusal {
            self.previous = held.map_or(self.previous, |own| own.dot.tick.max(self.previous));
            return refusal;
        }
        let own_tick = self.read_tick.filter(|_| is_null);
        let own_tick = own_tick.unwrap_or_else(|| tick_of_date(offered.date_ms));
        self.previous = own_tick.max(self.previous.next()).max(record.tick_max().next());
        ReceiveStep::Write(self.previous)
    }

    /// The deletion of a null version is written even if there is nothing to delete, because an older put may be on its way.
    #[must_use]
    pub fn delete_null(&self, record: &Record) -> ReceiveStep {
        let tick = self.read_tick.unwrap_or(record.tick_max().next());
        self.outdated(record).unwrap_or(ReceiveStep::Write(tick))
    }

    fn outdated(&self, record: &Record) -> Option<ReceiveStep> {
        let read_ms = date_of_tick(record.tick_max());
        (self.read_tick? <= record.tick_max()).then_some(ReceiveStep::Outdated { read_ms })
    }
}
