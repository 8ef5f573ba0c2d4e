//! *A member's reply to a listing has every live key of the range that it has scanned* (rules Q4, X3).
//!
//! A reply that omits a key spoils the page only if the other copies lack that key too, so each reply is judged alone.

use std::collections::BTreeMap;

use holdfast_core::types::fingerprint::Digest;
use holdfast_core::types::ids::ObjectKey;
use holdfast_core::types::place::{Place, after_prefix, seek_key};
use holdfast_core::types::storage::{Space, Storage, Visit};
use holdfast_core::wire::format::hint::decode_hint;
use holdfast_core::wire::format::record::decode_row;
use holdfast_core::wire::message::{Message, OpId, ShardCursor, ShardRows, ShardWalk, WalkEnd, WalkKind};

use crate::judgements::Judgement;
use crate::judgements::Unjudged::{Declined, NoCase};
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::truth::n_of_any;
use crate::world::{Process, World};

/// The digest of a scan without rows, which is the beginning of the BLAKE3 hash of no bytes.
const NO_ROWS: Digest = Digest(0xaf13_49b9_f5f9_a1a6_a040_4dea_36dc_c949_u128.to_be_bytes());

pub(crate) struct AskedWalk {
    /// When the request first arrived. Its reply is computed at some time between then and its departure.
    since_us: u64,
    walk: ShardWalk,
    shards: Vec<ShardCursor>,
}

/// The requests for scans, by member, coordinator and operation.
pub(crate) type AskedWalks = BTreeMap<(usize, usize, OpId), AskedWalk>;

impl World {
    /// Checks that a member's reply has every live key of the range that it claims to have scanned.
    pub(crate) fn check_listing_reply(&self, monitor: &mut Monitor, from: usize, to: usize, message: &Message) {
        let Message::ListReply { op, result: Ok(scans) } = message else {
            return;
        };
        let Some(asked) = self.rules.walks.get(&(from, to, *op)) else {
            return;
        };
        for scan in scans {
            if let (ShardRows::Rows { end, .. }, Some(versions)) = (scan, &mut monitor.versions)
                && let WalkEnd::Within(key, _) = end
            {
                let (bucket, key) = (asked.walk.bucket, key.clone());
                versions.scans_cut_us.insert(ObjectKey { bucket, key }, self.now_us);
            }
        }
        if asked.walk.kind != WalkKind::Records {
            return monitor.decline(Promise::ScansComplete, "the scan is of versions");
        }
        for (cursor, scan) in asked.shards.iter().zip(scans) {
            let (rows, end) = match (scan, &cursor.known) {
                (ShardRows::Rows { rows, end }, _) => (rows.as_slice(), end),
                (ShardRows::Same, Some((end, NO_ROWS))) => (&[][..], end),
                _ => {
                    monitor.decline(Promise::ScansComplete, "the reply has no rows, but confirms a digest");
                    continue;
                }
            };
            // A common prefix needs only its first live key.
            let ShardWalk { prefix, delimiter, .. } = &asked.walk;
            let is_omitted = |key: &str| {
                (delimiter.is_empty() || !key[prefix.len()..].contains(delimiter))
                    && !matches!(end, WalkEnd::Cut(last) if **last < *key)
                    && rows.binary_search_by(|(shown, _)| shown.as_str().cmp(key)).is_err()
            };
            let found = self.find_live_key(from, asked, cursor, is_omitted);
            let found = found.map(|key| key.map(|key| format!("n{from} omits {key:?} from its scan of {cursor:?}")));
            monitor.judge(self.now_us, Promise::ScansComplete, found);
        }
    }

    /// Finds a key from the cursor on that has been live on a member's disk ever since the request arrived.
    fn find_live_key(
        &self,
        member: usize,
        asked: &AskedWalk,
        cursor: &ShardCursor,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Judgement {
        let (of, walk) = (&self.members[member], &asked.walk);
        let Process::Up(node) = &of.process else {
            return Err(NoCase);
        };
        if of.adopted_us >= asked.since_us {
            return Err(Declined("the layout has changed during the scan"));
        }
        let copies = n_of_any(&node.registry(), walk.bucket).ok_or(Declined("the member does not know the bucket"))?;
        let is_home = node.layout().is_home(of.id, cursor.partition, copies);
        let space = if is_home { Space::Rows } else { Space::Hints };
        let row_key = |key: &str| seek_key(cursor.partition, walk.bucket, cursor.shard, key);
        let end = after_prefix(row_key(&walk.prefix));
        let first = row_key(cursor.from.as_str().max(&walk.prefix)).min(end.clone());
        let mut found = None;
        // The scan ends at an unreadable row, and only the rows before it are judged.
        let _ = of.disk.store.scan(space, &first, &end, &mut |row, value| {
            let record = || match space {
                Space::Rows => decode_row(value).ok().map(|(_, record)| record),
                _ => decode_hint(value).ok().map(|hint| hint.record),
            };
            // A listing that began before versioning was enabled scans only null versions. The rows of other versions
            // lie behind those, so the range of an empty prefix includes them, whatever the cursor.
            if let Some((place, _)) = Place::parse(row)
                && place.version.is_null()
                && is_wanted(&place.key)
                && record().is_some_and(|record| record.visible().is_some())
                && !self.reads.has_changed(member, row, asked.since_us)
            {
                found = Some(place.key);
            }
            Visit::Next
        });
        Ok(found)
    }

    /// Notes a request of a listing that reaches a member.
    pub(crate) fn note_walk(&mut self, from: usize, to: usize, message: &Message) {
        let Message::List { op, walk, shards } = message else {
            return;
        };
        let known = self.rules.walks.get(&(to, from, *op));
        if known.is_none_or(|known| known.shards != *shards) {
            let (since_us, walk, shards) = (self.now_us, walk.clone(), shards.clone());
            let asked = AskedWalk { since_us, walk, shards };
            self.rules.walks.insert((to, from, *op), asked);
        }
    }
}
