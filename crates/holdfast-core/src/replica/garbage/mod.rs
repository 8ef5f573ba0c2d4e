//! The notes of garbage on this node's disk (rule D10): the chunks that siblings and uploads leave behind,
//! and tombstones (`tombstones.rs`). `replica/serve/garbage.rs` answers the nodes that collect them.
//! `erasure_log.rs` remembers which tombstones may have been collected, and `absences.rs` which bodies an absent member may name.

pub(crate) mod absences;
pub(crate) mod erasure_log;
pub(crate) mod index;
pub(crate) mod tombstones;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::replica::buckets::Buckets;
use crate::replica::disk::Disk;
use crate::replica::garbage::index::{GarbageIndex, read_page};
use crate::replica::layouts::Layouts;
use crate::replica::scan_skipping_corruption::{END, ScannedRow, scan_skipping_corruption};
use crate::replica::step::Step;
use crate::types::content::{BodyForm, Manifest, ManifestPart};
use crate::types::garbage::{GarbageBody, OWED_PREFIX, PART_OF_OBJECT};
use crate::types::ids::{ActorId, Dot, PartId, Tick, UploadId};
use crate::types::place::{Place, after_prefix};
use crate::types::record::{Record, Sibling};
use crate::types::storage::{Batch, ReadError, Space};
use crate::wire::format::garbage::{decode_garbage, encode_garbage, garbage_row, garbage_since};
use crate::wire::format::rows::decode_part;

/// A page of garbage notes ends early once it names this many parts, because one note can name 10,000.
const PAGE_PARTS: usize = 256;

/// The kind byte, after the record's key, of a garbage note (a to-be-freed row) for a dropped sibling's body.
const LEFT_BY_SIBLING: u8 = 1;

/// Marks a garbage note for the parts of a closed upload.
pub(super) const LEFT_BY_UPLOAD: u8 = 2;

/// Marks a garbage note for a body that never became a sibling.
const ABANDONED: u8 = 3;

/// The chunks and bytes of an abandoned part that a sweep has found on this disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PartSeen {
    /// One more than the highest index among the part's chunks that were found.
    pub(crate) chunks: u32,
    pub(crate) bytes: u64,
}

/// A stored garbage note: its key, the place of its object, and its content.
pub(crate) type FiledGarbage = (Vec<u8>, Place, GarbageBody);

/// The key of a garbage note: the record's key, a byte for the kind of garbage, and the id of what left it.
pub(crate) fn garbage_key(place: &Place, left_by: u8, what: &[u8]) -> Vec<u8> {
    let mut key = place.row_key();
    key.push(left_by);
    key.extend_from_slice(what);
    key
}

/// The key of the garbage row of a part that never became a sibling.
pub(crate) fn abandoned_key(place: &Place, part: PartId) -> Vec<u8> {
    garbage_key(place, ABANDONED, &part.0.to_be_bytes())
}

/// The key of the garbage row that a sibling leaves when it is dropped.
pub(super) fn dropped_sibling_key(place: &Place, dot: Dot) -> Vec<u8> {
    garbage_key(place, LEFT_BY_SIBLING, &place.body_key(dot)[place.row_key().len()..])
}

/// The dot in a key that [`dropped_sibling_key`] has built, or `None` for another kind of garbage note.
pub(crate) fn dropped_dot(key: &[u8]) -> Option<Dot> {
    let (_, [LEFT_BY_SIBLING, dot @ ..]) = Place::parse(key)? else {
        return None;
    };
    let ([actor, life, tick], []) = dot.as_chunks() else {
        return None;
    };
    Some(Dot {
        actor: ActorId(u64::from_be_bytes(*actor)),
        life: Tick(u64::from_be_bytes(*life)),
        tick: Tick(u64::from_be_bytes(*tick)),
    })
}

/// The number of chunks and of bytes that the garbage note of an abandoned part names.
fn extent(body: &GarbageBody) -> Option<(u64, u64)> {
    let part = body.manifest.parts.first()?;
    Some((part.size.div_ceil(part.chunk_bytes.max(1).into()), part.size))
}

/// Writes, lists and removes the notes of garbage.
pub(crate) struct Garbage<'a> {
    pub(super) layouts: Layouts<'a>,
    state: &'a mut GarbageIndex,
}

impl<'a> Garbage<'a> {
    pub(super) const fn new(layouts: Layouts<'a>, state: &'a mut GarbageIndex) -> Self {
        Self { layouts, state }
    }

    const fn disk(&self) -> &Disk<'a> {
        &self.layouts.disk
    }

    const fn disk_mut(&mut self) -> &mut Disk<'a> {
        &mut self.layouts.disk
    }

    const fn buckets(&self) -> &Buckets<'a> {
        &self.layouts.disk.fingerprints.chunks.buckets
    }
}

impl Garbage<'_> {
    pub(crate) const fn index(&self) -> &GarbageIndex {
        self.state
    }

    /// Counts the next page of the garbage notes that were not counted at the start.
    pub(crate) fn count_more(&mut self) {
        self.state.count_more(self.layouts.io().storage);
    }

    /// Writes garbage notes for parts that no sibling and no upload names. Returns the parts whose note has grown.
    pub(crate) fn note_abandoned(&mut self, parts: BTreeMap<(Place, PartId), PartSeen>) -> Vec<PartId> {
        let (mut batch, mut grown) = (Batch::default(), Vec::new());
        for ((place, id), met) in parts {
            // The abandoned part's length is unknown, so make up sizes that cover at least the chunks that were found.
            let size = met.bytes.max(u64::from(met.chunks));
            let part = ManifestPart {
                id,
                number: 1,
                size,
                chunk_bytes: (size / u64::from(met.chunks.max(1))) as u32,
                checksums: Vec::new(),
            };
            let body = GarbageBody {
                since_ms: self.now().wall_ms,
                homes: 0,
                manifest: Manifest {
                    parts: alloc::vec![part],
                },
            };
            let key = abandoned_key(&place, id);
            let known = self.io().storage.get(Space::Dead, &key).ok().flatten();
            match known.and_then(|row| decode_garbage(row).ok()) {
                // Extend the note if an earlier batch of the sweep found fewer chunks of this part.
                Some(known) if extent(&known) < extent(&body) => {
                    self.replace_note(key, &known, &body, &mut batch);
                    grown.push(id);
                }
                Some(_) => {}
                None => self.put_note(key, &body, &mut batch),
            }
        }
        self.disk_mut().write_changes(batch);
        grown
    }

    /// Adds garbage notes to a batch for the chunked bodies of the siblings that a record's change drops.
    pub(super) fn note_dropped_siblings(&mut self, place: &Place, before: &Record, after: &Record, batch: &mut Batch) {
        let has_chunks = |sibling: &&Sibling| matches!(sibling.content.body, BodyForm::Manifest { .. });
        let mut added = after.siblings().iter().filter(has_chunks);
        if let Some(sibling) = added.rfind(|sibling| before.find(sibling.dot).is_none()) {
            self.body_stored(sibling.dot.tick);
        }
        let gone = before.siblings().iter().filter(has_chunks);
        for sibling in gone.filter(|sibling| after.find(sibling.dot).is_none()) {
            let row = self.io().storage.get(Space::Bodies, &place.body_key(sibling.dot));
            // If the manifest cannot be read, its chunks stay until another home, which has the
            // manifest, collects them.
            let Some(manifest) = row.ok().flatten() else { continue };
            let row = garbage_row(self.now().wall_ms, &manifest);
            if let Ok(body) = decode_garbage(&row) {
                self.put_note(dropped_sibling_key(place, sibling.dot), &body, batch);
            }
        }
    }

    /// Adds a garbage note for the parts of an upload to the batch that closes the upload.
    pub(super) fn note_closed_upload(
        &mut self,
        place: &Place,
        upload: UploadId,
        is_completed: bool,
        batch: &mut Batch,
    ) -> Result<(), ReadError> {
        let prefix = place.upload_key(upload);
        let mut parts = Vec::new();
        let to = after_prefix(prefix.clone());
        // Skip damaged part rows. The periodic sweep for unreferenced chunks collects their chunks.
        scan_skipping_corruption(self.io().storage, Space::Parts, &prefix, &to, &mut |_, row| {
            if let ScannedRow::Sound(row) = row
                && let Ok(row) = decode_part(row)
            {
                parts.push(ManifestPart {
                    id: row.part.part,
                    number: if is_completed { PART_OF_OBJECT } else { row.part.number },
                    size: row.part.size,
                    chunk_bytes: row.part.chunk_bytes,
                    checksums: Vec::new(),
                });
            }
            true
        })?;
        if !parts.is_empty() {
            let body = GarbageBody {
                since_ms: self.now().wall_ms,
                homes: 0,
                manifest: Manifest { parts },
            };
            let key = garbage_key(place, LEFT_BY_UPLOAD, &upload.0.to_be_bytes());
            self.put_note(key, &body, batch);
        }
        Ok(())
    }

    /// Records collected parts that absent members must still delete. Each is collected once, so this reads nothing.
    pub(crate) fn note_owed(&mut self, parts: Vec<ManifestPart>, batch: &mut Batch) {
        let Some(first) = parts.first() else { return };
        let key = [&OWED_PREFIX[..], &first.id.0.to_be_bytes()].concat();
        let body = GarbageBody {
            since_ms: self.now().wall_ms,
            homes: 0,
            manifest: Manifest { parts },
        };
        self.state.add(&key, &body);
        batch.put(Space::Dead, key, encode_garbage(&body));
    }

    /// Reads a page of the notes of parts that absent members must remove. Returns keys, parts and the next page's key.
    pub(crate) fn owed_from(&self, from: &[u8]) -> (Vec<Vec<u8>>, Vec<ManifestPart>, Option<Vec<u8>>) {
        let (mut keys, mut parts) = (Vec::new(), Vec::new());
        let next = read_page(self.io().storage, from, &END, |key, row| {
            keys.push(key.to_vec());
            parts.extend(decode_garbage(row).into_iter().flat_map(|body| body.manifest.parts));
            parts.len() < PAGE_PARTS
        });
        (keys, parts, next)
    }

    /// Deletes a page of the list of parts that absent members had to delete. The last page resets the list's count,
    /// because a repeated collection counts an entry twice.
    pub(crate) fn forget_owed(&mut self, keys: Vec<Vec<u8>>, is_last_page: bool) {
        self.state
            .forget_owed(if is_last_page { u64::MAX } else { keys.len() as u64 });
        let mut batch = Batch::default();
        keys.into_iter().for_each(|key| batch.remove(Space::Dead, key));
        self.disk_mut().write_changes(batch);
    }

    fn replace_note(&mut self, key: Vec<u8>, known: &GarbageBody, body: &GarbageBody, batch: &mut Batch) {
        self.state.subtract(&key, known);
        self.state.add(&key, body);
        batch.put(Space::Dead, key, encode_garbage(body));
    }

    fn put_note(&mut self, key: Vec<u8>, body: &GarbageBody, batch: &mut Batch) {
        if self
            .io()
            .storage
            .get(Space::Dead, &key)
            .is_ok_and(|known| known.is_none())
        {
            self.state.add(&key, body);
            batch.put(Space::Dead, key, encode_garbage(body));
        }
    }

    /// Adds the removal of a garbage note to a batch. `body` is the note's content, if it is readable.
    pub(super) fn remove_note(&mut self, key: Vec<u8>, body: Option<&GarbageBody>, batch: &mut Batch) {
        if let Some(body) = body {
            self.state.free(&key, body);
        }
        batch.remove(Space::Dead, key);
    }

    /// Reads one page of the garbage notes with `from <= key < to`, and returns those that were written until
    /// `until_ms`. Also returns where the next page begins, if there is one.
    ///
    /// A note from a clock that was ahead gets the present time. It could otherwise wait for years.
    pub(crate) fn noted_until(
        &mut self,
        from: &[u8],
        to: &[u8],
        until_ms: u64,
    ) -> (Vec<FiledGarbage>, Option<Vec<u8>>) {
        let (mut notes, mut ahead, mut parts) = (Vec::new(), Vec::new(), 0);
        let future_ms = self.now().wall_ms.saturating_add(self.config().message_life_ms);
        let next = read_page(self.io().storage, from, to, |key, row| {
            if garbage_since(row).is_some_and(|since_ms| since_ms <= until_ms || since_ms > future_ms)
                && let (Some((place, _)), Ok(body)) = (Place::parse(key), decode_garbage(row))
            {
                parts += body.manifest.parts.len();
                if body.since_ms <= until_ms {
                    notes.push((key.to_vec(), place, body));
                } else {
                    ahead.push((key.to_vec(), body));
                }
            }
            parts < PAGE_PARTS
        });
        let mut batch = Batch::default();
        for (key, known) in ahead {
            let body = GarbageBody {
                since_ms: self.now().wall_ms,
                ..known.clone()
            };
            self.replace_note(key, &known, &body, &mut batch);
        }
        self.disk_mut().write_changes(batch);
        (notes, next)
    }
}
