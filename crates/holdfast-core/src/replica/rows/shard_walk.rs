//! Lists one index shard on this node's disk (rule Q4): every row of a range, or with a delimiter
//! the first live row of each group. Seeks past the rest of a group, and past runs of deleted keys (rule X3).

use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;
use core::ops::Range as ByteRange;

use crate::replica::rows::Rows;
use crate::replica::rows::held::Held;
use crate::replica::rows::shard_range::{WALK_BYTES_MAX, WalkRange, after_text};
use crate::replica::rows::skips::{Skips, after_run};
use crate::replica::rows::versions;
use crate::replica::rows::versions::show::VersionsRead;
use crate::replica::step::Step;
use crate::types::fingerprint::Digest;
use crate::types::ids::VersionId;
use crate::types::place::{Place, SHARD_PREFIX_BYTES, escaped, seek_key};
use crate::types::storage::Visit;
use crate::wire::format::encoded::{EncodedRecord, RecordSummary};
use crate::wire::load::{Load, RowLoader};
use crate::wire::message::{Refusal, ShardCursor, ShardRows, ShardWalk, WalkEnd, WalkKind};
use crate::wire::paging::group_of;
use crate::wire::request::WantedBodies;

/// The rows that a listing has found in one shard, where its scan ended, and their digest.
pub(crate) struct Walked {
    pub(crate) rows: Vec<(String, EncodedRecord)>,
    pub(crate) end: WalkEnd,
    pub(crate) digest: Digest,
}

/// Computes the digest of a shard's listing, over the escaped key and the encoded record of each row, as on disk. Rows
/// are buffered first, because BLAKE3 hashes a few large inputs several times faster than many small ones. A scan that
/// returns its rows keeps the buffer, since the rows are slices of it.
struct Digester {
    hasher: blake3::Hasher,
    gathered: Vec<u8>,
    hashed_bytes: usize,
    keeps: bool,
}

impl Digester {
    /// The bytes that are buffered before they are hashed: enough for BLAKE3 to use its widest instructions.
    const PIECE_BYTES: usize = 32 * 1024;

    fn new() -> Self {
        Self {
            hasher: blake3::Hasher::new(),
            gathered: Vec::new(),
            hashed_bytes: 0,
            keeps: false,
        }
    }

    fn keeping() -> Self {
        Self {
            keeps: true,
            ..Self::new()
        }
    }

    /// Adds a row to the digest, and returns where its record lies in the buffer.
    fn add(&mut self, escaped_key: &[u8], record: &[u8]) -> ByteRange<usize> {
        for field in [escaped_key, record] {
            self.gathered.extend_from_slice(&(field.len() as u32).to_be_bytes());
            self.gathered.extend_from_slice(field);
        }
        let end = self.gathered.len();
        if end - self.hashed_bytes >= Self::PIECE_BYTES {
            self.hash();
        }
        end - record.len()..end
    }

    fn hash(&mut self) {
        self.hasher.update(&self.gathered[self.hashed_bytes..]);
        if self.keeps {
            self.hashed_bytes = self.gathered.len();
        } else {
            self.gathered.clear();
        }
    }

    /// Returns the digest of all rows, and the buffer with their bytes if it was kept.
    fn finish(mut self) -> (Digest, Bytes) {
        self.hash();
        let mut digest = Digest::default();
        digest.0.copy_from_slice(&self.hasher.finalize().as_bytes()[..16]);
        (digest, Bytes::from(self.gathered))
    }
}

/// The digest of a shard's listing that has found these rows.
pub(crate) fn rows_digest(rows: &[(String, EncodedRecord)]) -> Digest {
    let mut digester = Digester::new();
    for (key, record) in rows {
        digester.add(&escaped(key), record.as_bytes());
    }
    digester.finish().0
}

/// Whether this copy is compared with a listing that has returned no rows, and so may have skipped tombstones. The
/// coordinator then only wants to know whether the range holds anything but tombstones.
fn checks_skip(walk: &ShardWalk, cursor: &ShardCursor) -> bool {
    walk.skips_runs && (cursor.known.as_ref()).is_some_and(|(_, digest)| *digest == rows_digest(&[]))
}

/// Loads the rows that [`Rows::serve_walk`] visits: as far as another copy's scan came, or else as far as the listing's
/// limits allow. It loads a little more, because keys may be deleted meanwhile.
fn load_walk(loader: &mut dyn RowLoader, held: Held, walk: &ShardWalk, cursor: &ShardCursor, skips: Option<&Skips>) {
    let until = cursor.known.as_ref().map(|(end, _)| end);
    let WalkRange { from, to } = WalkRange::of(walk, cursor, until);
    let is_compared = until.is_some() && walk.delimiter.is_empty();
    let (mut rows, mut live, mut bytes) = (0, 0, 0);
    loader.scan(held.records(), &from, &to, &mut |row_key, row| {
        let is_full = until.is_none() && live > walk.live_max || !is_compared && bytes >= WALK_BYTES_MAX;
        if rows >= walk.rows_max || is_full {
            return Visit::Stop;
        }
        (rows, bytes) = (rows + 1, bytes + row_key.len() + row.len());
        if let Some(run) = skips.and_then(|skips| skips.run_at(&Place::parse(row_key)?.0.key)) {
            return after_run(walk, cursor, run);
        }
        if is_compared || held.record_in(row).and_then(RecordSummary::peek_visible) != Ok(true) {
            return Visit::Next;
        }
        live += 1;
        let place = (!walk.delimiter.is_empty()).then(|| Place::parse(row_key)).flatten();
        place.map_or(Visit::Next, |(place, _)| after_live_key(walk, cursor, &place.key))
    });
}

/// Where a listing continues after a live key: behind the key's common prefix, if it has one.
fn after_live_key(walk: &ShardWalk, cursor: &ShardCursor, key: &str) -> Visit {
    match group_of(key, &walk.prefix, &walk.delimiter).and_then(after_text) {
        Some(beyond) => Visit::SeekTo(seek_key(cursor.partition, walk.bucket, cursor.shard, &beyond)),
        None => Visit::Next,
    }
}

/// The reads that answer a listing's questions about the versions of single keys.
fn questions(held: Held, walk: &ShardWalk, cursor: &ShardCursor) -> impl Iterator<Item = VersionsRead> {
    cursor.questions.iter().map(move |(key, question)| VersionsRead {
        held,
        place: Place {
            partition: cursor.partition,
            bucket: walk.bucket,
            shard: cursor.shard,
            key: key.clone(),
            version: VersionId::NULL,
        },
        question: question.clone(),
        bodies: WantedBodies::None,
        known: None,
        shows_null: true,
    })
}

impl Rows<'_> {
    /// The rows that must be loaded before these shards are listed.
    pub(crate) fn load_for_walks(&self, walk: &ShardWalk, cursors: &[ShardCursor]) -> Load {
        let shards = cursors.iter().map(|cursor| {
            let held = self.held_as(cursor.partition, walk.bucket);
            match walk.kind {
                WalkKind::Records => (
                    held,
                    cursor.clone(),
                    self.skips(walk, cursor, || checks_skip(walk, cursor)),
                ),
                _ => (held, self.behind_run(walk, cursor).into_owned(), None),
            }
        });
        Load::scan((walk.clone(), Vec::from_iter(shards)), |(walk, shards), loader| {
            for (held, cursor, skips) in shards {
                if !cursor.questions.is_empty() {
                    questions(*held, walk, cursor).for_each(|read| read.load().run(loader));
                } else if walk.kind == WalkKind::Records {
                    load_walk(loader, *held, walk, cursor, skips.as_ref());
                } else {
                    versions::walk::load_walk(loader, *held, walk, cursor);
                }
            }
        })
    }

    /// Answers a member's request to list one shard. The caller must have checked that the disk does not abstain.
    pub(crate) fn serve_walk(&mut self, walk: &ShardWalk, cursor: &ShardCursor) -> Result<ShardRows, Refusal> {
        if !cursor.questions.is_empty() {
            let reads = questions(self.held_as(cursor.partition, walk.bucket), walk, cursor);
            let shown = reads.map(|read| Ok(self.show_versions(&read)?.unwrap_or_default()));
            return shown.collect::<Result<_, _>>().map(ShardRows::Versions);
        }
        let Some((end, known)) = &cursor.known else {
            let walked = self.walk_rows(walk, cursor, None)?;
            return Ok(ShardRows::Rows {
                rows: walked.rows,
                end: walked.end,
            });
        };
        let compares_digests = walk.delimiter.is_empty() && !checks_skip(walk, cursor);
        if compares_digests && self.walk_digest(walk, cursor, end)? == Some(*known) {
            return Ok(ShardRows::Same);
        }
        let walked = self.walk_rows(walk, cursor, Some(end))?;
        if walked.digest == *known && walked.end == *end {
            return Ok(ShardRows::Same);
        }
        Ok(ShardRows::Rows {
            rows: walked.rows,
            end: walked.end,
        })
    }

    /// The digest of a shard's listing without a delimiter. Nothing is decoded, which makes the usual case of equal
    /// copies cheap. Returns `None` if the range exceeds the limit of rows, since the other copy may lack millions.
    fn walk_digest(&self, walk: &ShardWalk, cursor: &ShardCursor, until: &WalkEnd) -> Result<Option<Digest>, Refusal> {
        if walk.kind != WalkKind::Records {
            let mut digester = Digester::new();
            let is_skimmed = self.skim_versions(walk, cursor, until, &mut |key, record| {
                digester.add(key, record);
            });
            return Ok(is_skimmed.then(|| digester.finish().0));
        }
        let WalkRange { from, to } = WalkRange::of(walk, cursor, Some(until));
        let held = self.held_as(cursor.partition, walk.bucket);
        let (mut digester, mut damaged, mut rows) = (Digester::new(), false, 0);
        self.io()
            .storage
            .scan(held.records(), &from, &to, &mut |row_key, row| {
                let record = held.record_in(row);
                let (Some(key), Ok(record)) = (row_key.get(SHARD_PREFIX_BYTES..), record) else {
                    damaged = true;
                    return Visit::Stop;
                };
                if rows == walk.rows_max {
                    rows += 1;
                    return Visit::Stop;
                }
                rows += 1;
                digester.add(key, record);
                Visit::Next
            })?;
        if damaged {
            return Err(Refusal::Damaged);
        }
        Ok((rows <= walk.rows_max).then(|| digester.finish().0))
    }

    /// Lists a shard from its cursor: as far as the listing's limits allow, or exactly up to `until`.
    pub(crate) fn walk_rows(
        &mut self,
        walk: &ShardWalk,
        cursor: &ShardCursor,
        until: Option<&WalkEnd>,
    ) -> Result<Walked, Refusal> {
        if walk.kind != WalkKind::Records {
            let (rows, end) = self.walk_versions(walk, cursor, until)?;
            let digest = rows_digest(&rows);
            return Ok(Walked { rows, end, digest });
        }
        let WalkRange { from, to } = WalkRange::of(walk, cursor, until);
        let mut rows: Vec<(String, ByteRange<usize>, RecordSummary)> = Vec::new();
        let (mut live, mut bytes, mut damaged) = (0u32, 0usize, false);
        let mut end = until.cloned().unwrap_or(WalkEnd::Exhausted);
        let mut digester = Digester::keeping();
        let checks_skip = checks_skip(walk, cursor);
        let (skips, mut has_skipped) = (self.skips(walk, cursor, || checks_skip), false);
        let held = self.held_as(cursor.partition, walk.bucket);
        self.io()
            .storage
            .scan(held.records(), &from, &to, &mut |row_key, row| {
                let wanted_all = until.is_some();
                let full = rows.len() >= walk.rows_max as usize || bytes >= WALK_BYTES_MAX;
                if full || (!wanted_all && live >= walk.live_max) {
                    end = rows
                        .last()
                        .map_or(WalkEnd::Exhausted, |(key, ..)| WalkEnd::Cut(key.clone()));
                    return Visit::Stop;
                }
                let record = held.record_in(row);
                let read = record.and_then(|record| RecordSummary::in_record(record).map(|seen| (record, seen)));
                let (Some((place, _)), Ok((record, seen))) = (Place::parse(row_key), read) else {
                    damaged = true;
                    return Visit::Stop;
                };
                let record = digester.add(&row_key[SHARD_PREFIX_BYTES..], record);
                bytes += row_key.len() + row.len();
                let is_live = seen.is_visible();
                let next = if let Some(run) = skips.as_ref().and_then(|skips| skips.run_at(&place.key)) {
                    if !wanted_all {
                        // Skip a run of tombstones only at the start. After other rows, leave it to the next fetch.
                        has_skipped = rows.is_empty();
                        let last = if has_skipped { &run.last } else { &place.key };
                        if last.starts_with(&walk.prefix) {
                            end = WalkEnd::Cut(last.clone());
                        }
                    }
                    after_run(walk, cursor, run)
                } else if is_live {
                    after_live_key(walk, cursor, &place.key)
                } else {
                    Visit::Next
                };
                rows.push((place.key, record, seen));
                live += u32::from(is_live);
                next
            })?;
        if damaged {
            return Err(Refusal::Damaged);
        }
        let (mut digest, kept) = digester.finish();
        let rows = rows
            .into_iter()
            .map(|(key, record, seen)| (key, EncodedRecord::seen(kept.slice(record), seen)));
        let mut rows = Vec::from_iter(rows);
        // Release the shared runs of tombstones first, or `learn_runs` would have to copy them.
        drop(skips);
        self.learn_runs(walk, cursor, &rows);
        if has_skipped || checks_skip && rows.iter().all(|(_, record)| record.is_tombstone()) {
            (rows, digest) = (Vec::new(), rows_digest(&[]));
        }
        Ok(Walked { rows, end, digest })
    }
}
