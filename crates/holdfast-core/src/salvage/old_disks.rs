//! Reads the records and hints of several old disks in key order, and makes one offer for each key (rule R6).
//!
//! **Invariant**: a walk holds one page of each keyspace of each disk, and reads a body only when it is asked to.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::bodies::placement::chunk_partition;
use crate::layout::Layout;
use crate::registry::{RegistryEntry, access_key_row_key, bucket_row_key, system_settings};
use crate::replica::disk::clock::Clock;
use crate::replica::disk::identity::{TICK_BOUND_KEY, decode_tick_bound};
use crate::replica::disk::peer_history::{HEARD_KEY, bounds_heard_in};
use crate::replica::garbage::erasure_log::{CELLS_PREFIX, LogCell};
use crate::replica::layouts::LAYOUT_KEY;
use crate::replica::old_records::{OldRows, may_return_to};
use crate::replica::rows::held::Held;
use crate::replica::rows::moved::PAGE_ROWS_MAX;
use crate::types::bucket::KeyState;
use crate::types::content::BodyForm;
use crate::types::ids::{BucketId, ChunkId, NodeId, SYSTEM_BUCKET, Tick};
use crate::types::place::{Place, after_key};
use crate::types::storage::{ChunkHeader, Space};
use crate::wire::format::hint::decode_owed;
use crate::wire::format::rows::{decode, decode_entry, decode_manifest};
use crate::wire::message::RecordCopy;
use crate::wire::salvage::{OldDisk, RecordOffer};

fn meta_row(rows: &dyn OldRows, key: &[u8]) -> Option<Bytes> {
    rows.row(Space::Meta, key).ok()?
}

/// The newest layout that an old disk has stored. `None` if it knew only the founding layout, or that row is damaged.
#[must_use]
pub fn layout_of(rows: &dyn OldRows) -> Option<Arc<Layout>> {
    decode("row of the layout", &meta_row(rows, LAYOUT_KEY)?).ok()
}

/// The rows of one old disk.
#[derive(Clone)]
pub struct OldSource<'a> {
    rows: &'a dyn OldRows,
    disk: Arc<OldDisk>,
}

impl<'a> OldSource<'a> {
    /// Opens an old disk's rows for a salvage. `layout` is the last layout in which the disk was a member.
    #[must_use]
    pub fn new(rows: &'a dyn OldRows, layout: Arc<Layout>) -> Self {
        let in_use_ms = |bound: Tick| Clock::start(bound).last_run_ms().unwrap_or(0);
        // Date the disk's last contacts no later than its own last write, as an old copy still hears gossip (rule S1).
        let own_bound = meta_row(rows, TICK_BOUND_KEY).and_then(|row| decode_tick_bound(&row).ok());
        let heard = meta_row(rows, HEARD_KEY)
            .map(|row| bounds_heard_in(&row))
            .unwrap_or_default();
        let contact = |(node, bound): (NodeId, Tick)| (node, in_use_ms(bound.min(own_bound.unwrap_or_default())));
        let contacts = heard.into_iter().map(contact).collect();
        Self {
            rows,
            disk: Arc::new(OldDisk {
                layout,
                contacts,
                is_damaged: false,
            }),
        }
    }

    /// Opens rows that a member has set aside (rule U3). They may have been in use in another history than the
    /// cluster's (rule U5), so their contacts prove nothing, and each record is judged by the time of its own write.
    #[must_use]
    pub fn set_aside(rows: &'a dyn OldRows, layout: Arc<Layout>) -> Self {
        let mut source = Self::new(rows, layout);
        Arc::make_mut(&mut source.disk).contacts.clear();
        source
    }

    #[must_use]
    pub fn disk(&self) -> Arc<OldDisk> {
        self.disk.clone()
    }

    /// The readable entries of the old disk's registry whose row keys begin with `prefix`.
    fn entries(&self, prefix: &str) -> impl Iterator<Item = RegistryEntry> {
        let partition_bits = self.disk.layout.partition_count().ilog2() as u8;
        let first = Place::of(&system_settings(1), prefix, partition_bits);
        let mut cursor = Cursor::new(self, Space::Rows, &first.row_key());
        let rows = core::iter::from_fn(move || cursor.take());
        rows.filter_map(|(key, row)| Some((Place::parse(&key)?.0, row)))
            .take_while(move |(place, _)| place.bucket == SYSTEM_BUCKET && place.key.starts_with(&first.key))
            .filter_map(|(place, row)| {
                let dot = Held::AsHome.decode(&row).ok()?.visible()?.dot;
                decode_entry(self.rows.row(Space::Bodies, &place.body_key(dot)).ok()??).ok()
            })
    }

    /// The names of the buckets whose records may be salvaged, as far as the old disk's registry can be read.
    #[must_use]
    pub fn bucket_names(&self) -> BTreeMap<BucketId, String> {
        let prefix = bucket_row_key("");
        let names = self.entries(&prefix).filter_map(|entry| match entry {
            RegistryEntry::Bucket(bucket) if may_return_to(&bucket) => Some((bucket.settings.id, bucket.name)),
            _ => None,
        });
        names.collect()
    }

    /// The id and the state of each access key, as far as the old disk's registry can be read.
    #[must_use]
    pub fn access_keys(&self) -> Vec<(String, KeyState)> {
        let prefix = access_key_row_key("");
        let keys = self.entries(&prefix).filter_map(|entry| match entry {
            RegistryEntry::Key(key) => Some((key.id, key.state)),
            _ => None,
        });
        keys.collect()
    }

    /// Adds a record's bodies from whichever old disks have them intact. Returns false if some body is on no disk.
    pub fn add_bodies(sources: &[Self], offer: &mut RecordOffer) -> bool {
        let siblings = offer.copy.record.siblings().iter();
        let bodies = siblings
            .filter(|sibling| sibling.content.body_length().is_some())
            .map(|sibling| {
                let key = offer.place.body_key(sibling.dot);
                let spaces = sources
                    .iter()
                    .flat_map(|source| [(source, Space::Bodies), (source, Space::HintBodies)]);
                let mut found = spaces.filter_map(|(source, space)| source.rows.row(space, &key).ok()?);
                Some((sibling.dot, found.find(|body| sibling.content.is_body(body))?))
            });
        let Some(bodies) = bodies.collect() else { return false };
        (offer.copy.bodies, offer.is_preview) = (bodies, false);
        true
    }
}

/// The chunks that a salvaged record references. The offer must already have its bodies, which hold the manifests.
pub fn chunks_of(offer: &RecordOffer) -> impl Iterator<Item = ChunkHeader> {
    let manifests = offer.copy.bodies.iter().filter_map(|(dot, row)| {
        let BodyForm::Manifest { commit_deadline_ms, .. } = offer.copy.record.find(*dot)?.content.body else {
            return None;
        };
        let parts = decode_manifest(row).ok()?.parts;
        Some(parts.into_iter().map(move |part| (part, commit_deadline_ms)))
    });
    manifests.flatten().flat_map(move |(part, commit_deadline_ms)| {
        let count = part.size.div_ceil(part.chunk_bytes.max(1).into());
        (0..count).map(move |index| {
            let id = ChunkId {
                part: part.id,
                index: index as u32,
            };
            ChunkHeader {
                id,
                partition: chunk_partition(&offer.disk.layout, id),
                owner: offer.place.object_key(),
                length: part.chunk_length(index),
                commit_deadline_ms,
            }
        })
    })
}

/// A cursor that reads one keyspace of one old disk, page by page.
struct Cursor<'a> {
    source: OldSource<'a>,
    space: Space,
    page: VecDeque<(Vec<u8>, Bytes)>,
    /// The row key at which the next page begins, or `None` if the current page is the last.
    next_page: Option<Vec<u8>>,
}

impl<'a> Cursor<'a> {
    fn new(source: &OldSource<'a>, space: Space, from: &[u8]) -> Self {
        let mut cursor = Self {
            source: source.clone(),
            space,
            page: VecDeque::new(),
            next_page: Some(from.to_vec()),
        };
        cursor.fill();
        cursor
    }

    fn fill(&mut self) {
        let Some(from) = self.next_page.take_if(|_| self.page.is_empty()) else {
            return;
        };
        let OldSource { rows, disk } = &mut self.source;
        self.page = rows.page(self.space, &from, PAGE_ROWS_MAX).unwrap_or_default().into();
        self.next_page = self.page.back().map(|(last, _)| after_key(last));
        if !disk.is_damaged && rows.has_damage() {
            Arc::make_mut(disk).is_damaged = true;
        }
    }

    fn key(&self) -> Option<&[u8]> {
        self.page.front().map(|(key, _)| key.as_slice())
    }

    fn take(&mut self) -> Option<(Vec<u8>, Bytes)> {
        let row = self.page.pop_front();
        self.fill();
        row
    }

    /// Turns the next row into an offer without bodies. `None` if the row is damaged, or belongs to the registry.
    fn take_offer(&mut self) -> Option<RecordOffer> {
        let (key, row) = self.take()?;
        let (place, _) = Place::parse(&key).filter(|(place, _)| place.bucket != SYSTEM_BUCKET)?;
        let (held, owed) = match self.space {
            Space::Hints => (Held::AsStandIn, decode_owed(&row).ok()?),
            _ => (Held::AsHome, Vec::new()),
        };
        Some(RecordOffer {
            place,
            copy: RecordCopy {
                record: held.decode(&row).ok()?,
                bodies: Vec::new(),
            },
            disk: self.source.disk(),
            owed,
            erased_ms: 0,
            is_preview: true,
        })
    }
}

/// Yields each key's newest record on any of the old disks, as an offer without bodies.
pub struct OldRecordWalk<'a> {
    cursors: Vec<Cursor<'a>>,
    /// Each old disk's log of when it erased tombstones, by row key.
    logs: Vec<BTreeMap<Vec<u8>, Bytes>>,
}

impl<'a> OldRecordWalk<'a> {
    #[must_use]
    pub fn new(sources: &[OldSource<'a>]) -> Self {
        let cursors = |source| [Space::Rows, Space::Hints].map(|space| Cursor::new(source, space, &[]));
        let log = |source| {
            let mut cursor = Cursor::new(source, Space::Meta, CELLS_PREFIX);
            let rows = core::iter::from_fn(|| cursor.take());
            rows.take_while(|(key, _)| key.starts_with(CELLS_PREFIX)).collect()
        };
        Self {
            cursors: sources.iter().flat_map(cursors).collect(),
            logs: sources.iter().map(log).collect(),
        }
    }

    fn erased_ms(&self, place: &Place) -> u64 {
        let cell = LogCell::of(place);
        let times = self.logs.iter().filter_map(|log| cell.time_in(log.get(&cell.row_key)));
        times.max().unwrap_or(0)
    }
}

/// The newer of two records of a key. They are merged only if they end in the same write, because the disks may be of
/// different ages, and the newer one may have forgotten the deletion of an older sibling.
fn newer(mut one: RecordOffer, other: RecordOffer) -> RecordOffer {
    let newest = |offer: &RecordOffer| offer.copy.record.newest().map(|sibling| sibling.dot);
    if one.place.version.is_null() && newest(&one) != newest(&other) {
        return core::cmp::max_by_key(one, other, newest);
    }
    one.copy.record.merge(&other.copy.record);
    one.owed.extend(other.owed);
    let last_contact_ms = |disk: &OldDisk| disk.contacts.iter().map(|(_, contact_ms)| *contact_ms).max();
    one.disk = core::cmp::max_by_key(other.disk, one.disk, |disk| (!disk.is_damaged, last_contact_ms(disk)));
    one
}

impl Iterator for OldRecordWalk<'_> {
    type Item = RecordOffer;

    fn next(&mut self) -> Option<RecordOffer> {
        loop {
            let key = self.cursors.iter().filter_map(Cursor::key).min()?.to_vec();
            let at_key = self.cursors.iter_mut().filter(|cursor| cursor.key() == Some(&key));
            if let Some(mut offer) = at_key.filter_map(Cursor::take_offer).reduce(newer) {
                offer.erased_ms = self.erased_ms(&offer.place);
                return Some(offer);
            }
        }
    }
}
