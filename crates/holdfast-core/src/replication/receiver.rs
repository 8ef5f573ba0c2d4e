//! Decides how a bucket stores the versions that a restore or a replication sends it (rules M1, M12, M14).
//!
//! A receiver reads the record of each offered version, and writes `PutValue::Imported` with the tick chosen here, in
//! strict buckets too. It removes a version with an id by `PutValue::Removal { by_import: true }`, even if the bucket
//! lacks that version, because its put may be in transit. In a replica such a removal is always stored.
//!
//! **Invariant**: a null version or its deletion ranks by the time at which its sender read it. So a request that
//! arrives late or twice cannot replace a later state.
//!
//! **Weak:** a deletion orders late requests only until it is collected, an hour later. Tags and locks have no order.

use crate::import::{HeldVersion, VersionFacts};
use crate::types::context::Context;
use crate::types::ids::{Dot, Tick};
use crate::types::import::{date_of_tick, hidden_tick_from, is_hidden_tick, tick_of_date};
use crate::types::record::{Record, Sibling};
use crate::wire::format::encoded::EncodedRecord;

/// What a replica or a restored bucket does with a version or a deletion that it is offered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReceiveStep {
    Write(Tick),
    Present,
    /// The replicated null version is outdated: the bucket has a state that the sender read at `read_ms` or later.
    Outdated {
        read_ms: u64,
    },
    /// The receiving bucket has other content under the offered version id (rule M5).
    OtherContent,
    /// The bucket has the received version, but too early in the key's history. Rewrite it under this tick, with its
    /// stored body and headers. A received body may not fit the ETag, and so could replace locked bytes (rule V8).
    Move(Tick),
    /// The receiving bucket has deleted this version, and its tombstone beats every write until it is collected.
    Removed,
}

/// Where received versions rank, compared with those that clients have written to the bucket.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum ChainRanking {
    /// Replicated or restored versions get ticks below the import boundary, as no client has written here (rule M1).
    #[default]
    BelowClients,
    /// This bucket took clients' writes until it became a replica at `since_ms`, and later versions rank above those.
    /// An earlier version ranks as low as its predecessor allows, so that no version of a client has to move (rule
    /// M14).
    Demoted { since_ms: u64 },
    /// A failback copies versions back to this former replication source, which became a replica at `since_ms`. All
    /// ticks lie above that time, so that the failback recognises its own writes.
    Returning { since_ms: u64 },
}

impl ChainRanking {
    fn tick_of_read(self, read_ms: u64) -> Tick {
        match self {
            Self::BelowClients => tick_of_date(read_ms),
            Self::Demoted { .. } | Self::Returning { .. } => Tick::from_millis(read_ms),
        }
    }

    fn time_of_read(self, tick: Tick) -> u64 {
        match self {
            Self::BelowClients => date_of_tick(tick),
            Self::Demoted { .. } | Self::Returning { .. } => tick.millis(),
        }
    }

    fn tick_of_version(self, date_ms: u64, read_tick: Option<Tick>) -> Tick {
        match (self, read_tick) {
            // Cap the date at the time of the read, because homes refuse a tick from the future (rule S4).
            (Self::Demoted { since_ms }, Some(read)) if date_ms >= since_ms => {
                Tick::from_millis(date_ms.min(read.millis()))
            }
            (Self::Returning { since_ms }, _) => Tick::from_millis(since_ms),
            _ => tick_of_date(date_ms),
        }
    }
}

/// The context with which a received null version replaces the values of clients, or `None` if it needs none. The
/// context covers no imported sibling, because the other siblings of the same offer must stay.
#[must_use]
pub fn client_writes(record: &Record) -> Option<Context> {
    let dots = record
        .context()
        .entries()
        .map(|(actor, life, tick)| Dot { actor, life, tick });
    let mut context = Context::new();
    dots.filter(|dot| !dot.is_imported()).for_each(|dot| context.add(dot));
    let has_client_write = record.siblings().iter().any(|own| !own.dot.is_imported());
    // The context must carry a record's lock fence, or the received version would lose every merge (rule V8).
    (record.version().is_null() && (has_client_write || context.has_lock_fence())).then_some(context)
}

/// Chooses the ticks that keep one key's replicated or restored versions in order. They arrive oldest first.
#[derive(Clone, Copy, Debug)]
pub struct VersionChain {
    ranking: ChainRanking,
    previous: Tick,
    read_tick: Option<Tick>,
    /// The tick given to the older siblings of a replicated null version, until its newest sibling arrives.
    hidden: Option<Tick>,
}

impl VersionChain {
    /// Begins to rank a key's versions, read by the sender at `read_ms`. `None` for a backup, which never changes.
    #[must_use]
    pub fn new(read_ms: Option<u64>) -> Self {
        Self::ranked(ChainRanking::BelowClients, read_ms)
    }

    #[must_use]
    pub fn ranked(ranking: ChainRanking, read_ms: Option<u64>) -> Self {
        Self {
            ranking,
            previous: Tick(0),
            read_tick: read_ms.map(|ms| ranking.tick_of_read(ms)),
            hidden: None,
        }
    }

    /// Decides what to do with the key's next offered version. `record` is what the bucket has under the version's id.
    /// `has_other_metadata` tells apart two null versions whose [`VersionFacts`] are equal.
    pub fn offer(&mut self, offered: &VersionFacts, record: &Record, has_other_metadata: bool) -> ReceiveStep {
        let is_null = offered.version.is_null();
        let hidden = self.hidden.take().filter(|_| is_null);
        let held = record.shown().and_then(|_| HeldVersion::of(&EncodedRecord::of(record)));
        // Compare Last-Modified only for the null version: a put's second fan-out can change it for others (rule V3).
        let is_same = held.as_ref().is_some_and(|own| {
            own.summary.is_same(offered) && !(is_null && (has_other_metadata || own.summary != *offered))
        });
        let refusal = match &held {
            Some(own) if is_same && own.dot.tick > self.previous => Some(ReceiveStep::Present),
            Some(_) if !is_same && !is_null => Some(ReceiveStep::OtherContent),
            None if !is_null && record.is_tombstone() => Some(ReceiveStep::Removed),
            _ => self.outdated(record).filter(|_| is_null),
        };
        if let Some(refusal) = refusal {
            self.previous = held.map_or(self.previous, |own| own.dot.tick.max(self.previous));
            return refusal;
        }
        let above_hidden = hidden.filter(|tick| *tick >= record.tick_max()).map(Tick::next);
        self.previous = above_hidden.unwrap_or_else(|| self.free_tick(offered, record));
        debug_assert!(
            self.previous > record.tick_max(),
            "rule M12: a received version ranks above the state that it replaces"
        );
        if is_same && !is_null {
            ReceiveStep::Move(self.previous)
        } else {
            ReceiveStep::Write(self.previous)
        }
    }

    /// Like [`Self::offer`], for a sibling of the null version that S3 does not show. Offer all such siblings directly
    /// before the shown one, and write each like any null version. They share one tick, under which neither they nor
    /// the shown version supersede each other (rule M2). `record` may be from before the first of these writes.
    ///
    /// If only the shown version changes later, it supersedes the hidden siblings until they are offered again.
    pub fn offer_hidden(&mut self, offered: &VersionFacts, record: &Record) -> ReceiveStep {
        let is_same = |own: &&Sibling| {
            (&own.content.etag, own.content.size, own.modified_ms()) == (&offered.etag, offered.size, offered.date_ms)
        };
        let is_in_place = |tick: &Tick| self.hidden.map_or(*tick > self.previous, |hidden| hidden == *tick);
        let same = record.siblings().iter().filter(is_same).map(|own| own.dot.tick);
        let held = same.filter(|tick| is_hidden_tick(*tick)).find(is_in_place);
        if let (None, Some(outdated)) = (held, self.outdated(record)) {
            return outdated;
        }
        // Older siblings get a tick just below the sender's read time, or the newest would be refused as outdated.
        let lowest = Tick(self.free_tick(offered, record).0 - 1).max(self.lowest_tick(record));
        let tick = held.or(self.hidden).unwrap_or_else(|| hidden_tick_from(lowest));
        (self.previous, self.hidden) = (tick, Some(tick));
        held.map_or(ReceiveStep::Write(tick), |_| ReceiveStep::Present)
    }

    fn lowest_tick(&self, record: &Record) -> Tick {
        self.previous.max(record.tick_max()).next()
    }

    fn free_tick(&self, offered: &VersionFacts, record: &Record) -> Tick {
        let own_tick = self.read_tick.filter(|_| offered.version.is_null());
        let own_tick = own_tick.unwrap_or_else(|| self.ranking.tick_of_version(offered.date_ms, self.read_tick));
        own_tick.max(self.lowest_tick(record))
    }

    /// Decides on a received deletion of the null version. Write it as `ImportedValue::Deletion` even if nothing
    /// exists, because an older put may be in transit. Its tombstone beats every imported put with a lower tick.
    #[must_use]
    pub fn delete_null(&self, record: &Record) -> ReceiveStep {
        let tick = self.read_tick.unwrap_or(record.tick_max().next());
        self.outdated(record).unwrap_or(ReceiveStep::Write(tick))
    }

    fn outdated(&self, record: &Record) -> Option<ReceiveStep> {
        let read_ms = self.ranking.time_of_read(record.tick_max());
        (self.read_tick? <= record.tick_max()).then_some(ReceiveStep::Outdated { read_ms })
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;
    use alloc::vec::Vec;

    use super::*;
    use crate::types::content::{Content, DATE_HEADER, SiblingKind};
    use crate::types::ids::{ActorId, RequestId, VersionId};
    use crate::types::import::imported_dot;

    fn facts(version: u128, etag: &str, date_ms: u64) -> VersionFacts {
        VersionFacts {
            version: VersionId(version),
            is_marker: false,
            etag: etag.into(),
            size: 0,
            date_ms,
        }
    }

    /// Carries out a step. `None` stands for a deletion. Later writes get lower actors, so no order rests on those.
    fn apply(record: &mut Record, offered: Option<&VersionFacts>, step: ReceiveStep) {
        let ReceiveStep::Write(tick) = step else { return };
        let mut content = Content::deletion();
        if let Some(offered) = offered {
            (content.kind, content.etag) = (SiblingKind::Value, offered.etag.clone());
            content.set_header(DATE_HEADER, &offered.date_ms.to_string());
        }
        let actor = u64::MAX - record.context().len() as u64;
        let (dot, request) = (imported_dot(ActorId(actor), tick), RequestId(actor.into()));
        let version = offered.map_or(VersionId::NULL, |offered| offered.version);
        record.merge(&Record::of_version(version, Sibling { dot, request, content }));
    }

    fn etags(record: &Record) -> Vec<&str> {
        record.siblings().iter().map(|own| own.content.etag.as_str()).collect()
    }

    #[test]
    fn a_put_that_was_read_before_a_deletion_never_follows_it() {
        let (put, mut record) = (facts(0, "a", 900), Record::new());
        let planned_early = VersionChain::new(Some(10)).offer(&put, &record, false);
        let deletion = VersionChain::new(Some(20)).delete_null(&record);
        apply(&mut record, None, deletion);
        apply(&mut record, Some(&put), planned_early);
        assert!(record.is_tombstone());
        let offer = |read_ms| VersionChain::new(Some(read_ms)).offer(&put, &record, false);
        assert_eq!([10, 20].map(offer), [ReceiveStep::Outdated { read_ms: 20 }; 2]);
        assert_eq!(offer(21), ReceiveStep::Write(tick_of_date(21)));
    }

    #[test]
    fn versions_keep_the_order_of_their_chain_and_their_content() {
        let chain = [facts(1, "a", 5), facts(2, "b", 5), facts(3, "c", 4)];
        let mut records = [const { Record::new() }; 3];
        for is_repeated in [false, true] {
            let mut ranks = VersionChain::new(None);
            for (offered, record) in chain.iter().zip(&mut records) {
                let step = ranks.offer(offered, record, false);
                assert_eq!(step == ReceiveStep::Present, is_repeated);
                apply(record, Some(offered), step);
            }
        }
        assert!(records.is_sorted_by_key(Record::rank));
        let step = VersionChain::new(None).offer(&facts(1, "other", 5), &records[0], false);
        assert_eq!(step, ReceiveStep::OtherContent);
        let lifted = VersionChain::new(None).offer(&facts(1, "a", 6), &records[0], false);
        assert_eq!(lifted, ReceiveStep::Present);
    }

    #[test]
    fn hidden_siblings_survive_below_the_shown_one_wherever_a_request_is_cut() {
        let offers = [facts(0, "a", 7), facts(0, "b", 9), facts(0, "shown", 8)];
        for (read_ms, cut) in [None, Some(50)]
            .into_iter()
            .flat_map(|ms| [0, 1, 2, 3].map(|cut| (ms, cut)))
        {
            let mut record = Record::new();
            for length in [cut, 3, 3] {
                let mut chain = VersionChain::new(read_ms);
                for offered in &offers[..length] {
                    let step = match offered.etag.as_str() {
                        "shown" => chain.offer(offered, &record, false),
                        _ => chain.offer_hidden(offered, &record),
                    };
                    apply(&mut record, Some(offered), step);
                }
            }
            assert_eq!(etags(&record), ["b", "a", "shown"], "{read_ms:?} {cut}");
            assert_eq!(record.context().len(), 3, "each was written once");
            let later = facts(0, "later", 1);
            let step = VersionChain::new(read_ms.map(|ms| ms + 1)).offer(&later, &record, false);
            apply(&mut record, Some(&later), step);
            assert_eq!(etags(&record), ["later"]);
        }
    }
}
