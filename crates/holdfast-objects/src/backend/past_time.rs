//! Decides when a version was written, for all that look into the past or age a version (rule D1).
//!
//! A version's tick lies above that of the version which it replaced. If its date is earlier than its tick, either its
//! own clock was behind, or an earlier one was ahead. Only a tick that no right clock has reached proves the latter.
//!
//! Only a write whose tick is far ahead of the clock stores a date, because a date in every write would cost 28 bytes.
//! A future date is not shown as the present time (RFC 9110 §8.8.2.1), because the object would then always be newer
//! than the file that should replace it.
//!
//! **Weak**: once the tick of a clock that was ahead has passed, the writes above it count as made at that time.

use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::Dot;
use holdfast_core::types::import::{IMPORT_BOUNDARY, date_of_tick};
use holdfast_core::types::reserved::TIME_SETTING;
use holdfast_core::types::version::VersionRank;
use holdfast_core::wire::request::{List, ListScope, Listed, PageEntry, ReadFault};
use holdfast_node::clock::shown_date_ms;

use super::Backend;
use super::trusted_time::stored_ms;
use crate::storage::listing::SINGLE_KEY_ENTRIES;

/// How far a right clock may be ahead of the trusted time: that is stored every hour, and clocks may differ by a quarter
/// of an hour (rule J2).
const LEAD_MAX_MS: u64 = 75 * 60 * 1_000;

/// When a version became current: not before its tick, unless that lies beyond `reached_ms`, the latest time that a
/// right clock can have shown. An imported version has only its date, because its tick comes from no clock.
pub(crate) fn written_ms(dot: Dot, date_ms: u64, reached_ms: u64) -> u64 {
    let tick_ms = dot.tick.millis();
    if dot.is_imported() || tick_ms > reached_ms {
        date_ms
    } else {
        date_ms.max(tick_ms)
    }
}

/// The time as of which a request reads a bucket.
#[derive(Clone, Copy)]
pub(crate) struct PastTime<'a> {
    backend: &'a Backend,
    settings: BucketSettings,
    at_ms: u64,
    reached_ms: u64,
}

impl<'a> PastTime<'a> {
    pub(crate) fn new(backend: &'a Backend, settings: BucketSettings, at_ms: u64) -> Self {
        // This server's clock may be the one that is behind. The trusted time shows that, and so does a client that asks
        // for a time in this server's future.
        let trusted_ms = stored_ms(backend.client.registry().setting(TIME_SETTING)).unwrap_or(0);
        let reached_ms = backend.agreed_ms().max(trusted_ms).saturating_add(LEAD_MAX_MS);
        Self {
            backend,
            settings,
            at_ms,
            reached_ms: if at_ms > reached_ms { u64::MAX } else { reached_ms },
        }
    }

    /// Like [`written_ms`]. A date that no right clock has reached is replaced by the one that clients see.
    pub(crate) fn written_ms(self, dot: Dot, date_ms: u64) -> u64 {
        if date_ms > self.reached_ms {
            shown_date_ms(date_ms)
        } else {
            written_ms(dot, date_ms, self.reached_ms)
        }
    }

    /// Whether this version of `key` had been written at that time.
    pub(crate) async fn includes(self, key: &str, rank: VersionRank, date_ms: u64) -> Result<bool, ReadFault> {
        if self.written_ms(rank.dot, date_ms) > self.at_ms {
            return Ok(false);
        }
        Ok(!(rank.dot.is_imported() && self.is_ranked_later(rank) && self.follows_later_version(key, rank).await?))
    }

    /// Whether a version's tick allows that it, or one below it, is dated after that time.
    fn is_ranked_later(self, rank: VersionRank) -> bool {
        let tick = rank.dot.tick;
        let tick_ms = if tick < IMPORT_BOUNDARY {
            date_of_tick(tick)
        } else {
            tick.millis()
        };
        tick_ms > self.at_ms
    }

    /// Whether a version below `rank` has a possible date after that time. The tick of an imported version cannot tell,
    /// because a replica also raises it above a null version, which ranks by the time of its transfer (rule M12).
    async fn follows_later_version(self, key: &str, rank: VersionRank) -> Result<bool, ReadFault> {
        let mut list = List {
            settings: self.settings,
            prefix: key.to_owned(),
            delimiter: String::new(),
            after: key.to_owned(),
            count_max: SINGLE_KEY_ENTRIES,
            what: Listed::Versions { below: Some(rank) },
            scope: ListScope::default(),
        };
        loop {
            let page = self.backend.client.list(list.clone()).await?;
            for entry in &page.entries {
                let record = match entry {
                    PageEntry::Object { key: its, record } if its == key => record,
                    _ => return Ok(false),
                };
                let Some((rank, older)) = record.rank().zip(record.shown()) else {
                    continue;
                };
                if !self.is_ranked_later(rank) {
                    return Ok(false);
                }
                let older_ms = written_ms(older.dot, older.modified_ms(), self.reached_ms);
                if self.at_ms < older_ms && older_ms <= self.reached_ms {
                    return Ok(true);
                }
            }
            if !list.continue_after(&page) {
                return Ok(false);
            }
        }
    }
}
