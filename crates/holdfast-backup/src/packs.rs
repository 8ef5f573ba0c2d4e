//! Writes bodies into packs, and reads them back. A pack is a file of separately encrypted blocks of one length, so
//! that a restore can read any range, and so that a flipped bit costs only the bodies in its block.

use std::collections::HashMap;
use std::ops::{Range, RangeInclusive};
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_client::Error;

use crate::archive::BackupArchive;
use crate::error::{damaged, split_damage};
use crate::format::{PACKS, PackExtent};
use crate::progress::WorkProgress;
use crate::seal::{TAG_BYTES, random_id};
use crate::store::blocking;

pub(crate) const BLOCK_BYTES: u64 = 16 << 10;
pub(crate) const SEALED_BLOCK_BYTES: u64 = BLOCK_BYTES + TAG_BYTES as u64;
/// The size of a full pack. It fits into one put to any S3 store, and a few fit into memory.
const PACK_BYTES_MAX: u64 = 16 << 20;
/// Largest gap between two wanted ranges of a pack that one read spans, because reading it in vain is cheaper than
/// another request.
const GAP_BYTES_MAX: u64 = 256 << 10;
/// The smallest and largest size of one read from a pack in a restore. A node waits only 30 s for the next byte, so
/// reads grow only while they are quick.
const SPAN_BYTES: RangeInclusive<u64> = (128 << 10)..=(4 << 20);
const QUICK_READ: Duration = Duration::from_secs(2);

/// The file name of a pack. The first two digits of its id name a folder, because some file systems are slow with a
/// million files in one.
pub(crate) fn pack_file(id: &str) -> String {
    format!("{PACKS}/{}/{id}", id.get(..2).unwrap_or_default())
}

/// The lengths of all packs, by id.
pub(crate) async fn stored_packs(archive: &BackupArchive) -> Result<HashMap<String, u64>, Error> {
    let by_id = |(file, length): (String, u64)| {
        let id = file.rsplit('/').next()?;
        (pack_file(id) == file).then(|| (id.to_owned(), length))
    };
    Ok(archive.store.list(PACKS).await?.into_iter().filter_map(by_id).collect())
}

/// The lengths of the packs that are not known to be damaged.
pub(crate) struct SoundPacks(HashMap<String, u64>);

impl SoundPacks {
    pub(crate) async fn list(archive: &BackupArchive) -> Result<Self, Error> {
        let mut packs = stored_packs(archive).await?;
        for id in archive.damaged_packs().await? {
            packs.remove(&id);
        }
        Ok(Self(packs))
    }

    pub(crate) fn hold(&self, extent: &PackExtent) -> bool {
        let needed_bytes = blocks_of(&extent.range()).end * SEALED_BLOCK_BYTES;
        self.0.get(&extent.pack).is_some_and(|length| *length >= needed_bytes)
    }
}

/// The numbers of the blocks of a pack that hold this range of bytes.
pub(crate) const fn blocks_of(range: &Range<u64>) -> Range<u64> {
    range.start / BLOCK_BYTES..range.end.div_ceil(BLOCK_BYTES)
}

pub(crate) struct PackWriter<'a> {
    archive: &'a BackupArchive,
    progress: &'a WorkProgress,
    id: String,
    /// The blocks of the unfinished pack, each with room for its authentication tag.
    content: Vec<u8>,
    length: u64,
}

impl<'a> PackWriter<'a> {
    pub(crate) fn new(archive: &'a BackupArchive, progress: &'a WorkProgress) -> Self {
        Self {
            archive,
            progress,
            id: random_id(),
            content: Vec::new(),
            length: 0,
        }
    }

    /// Appends bytes of a part to the pack, and records their position in `extents`. They are durable after the next
    /// [`Self::flush`].
    pub(crate) async fn append(&mut self, mut data: &[u8], extents: &mut Vec<PackExtent>) -> Result<(), Error> {
        while !data.is_empty() {
            let room = BLOCK_BYTES - self.length % BLOCK_BYTES;
            let (piece, rest) = data.split_at(data.len().min(room as usize));
            let length = piece.len() as u64;
            match extents.last_mut() {
                Some(last) if last.pack == self.id && last.range().end == self.length => last.length += length,
                _ => extents.push(PackExtent {
                    pack: self.id.clone(),
                    offset: self.length,
                    length,
                }),
            }
            if self.length == BLOCK_BYTES {
                let whole_bytes = PACK_BYTES_MAX / BLOCK_BYTES * SEALED_BLOCK_BYTES;
                self.content.reserve_exact(whole_bytes as usize - self.content.len());
            }
            self.content.extend_from_slice(piece);
            if length == room {
                self.content.extend([0; TAG_BYTES]);
            }
            (data, self.length) = (rest, self.length + length);
            if self.length == PACK_BYTES_MAX {
                self.flush().await?;
            }
        }
        Ok(())
    }

    pub(crate) async fn flush(&mut self) -> Result<(), Error> {
        if self.length == 0 {
            return Ok(());
        }
        let full = std::mem::replace(self, Self::new(self.archive, self.progress));
        let (file, mut content) = (pack_file(&full.id), full.content);
        let stored_bytes = full.length.div_ceil(BLOCK_BYTES) * SEALED_BLOCK_BYTES;
        content.resize(stored_bytes as usize, 0);
        let key = self.archive.key.of_file(&file);
        let sealed = blocking(move || {
            for (number, block) in (0..).zip(content.chunks_mut(SEALED_BLOCK_BYTES as usize)) {
                key.seal(number, block);
            }
            content
        });
        self.archive.store.put(&file, sealed.await.into()).await?;
        self.progress.update(|counts| counts.bytes_written += stored_bytes);
        Ok(())
    }
}

/// Consecutive decrypted blocks of a pack, which is an archive file with the bodies of objects.
pub(crate) struct PackSpan {
    pack: String,
    blocks: Range<u64>,
    content: Bytes,
    /// The numbers of the blocks that are missing or fail decryption.
    pub(crate) bad_blocks: Vec<u64>,
    /// The error that describes the damage of `bad_blocks`.
    pub(crate) damage: Error,
}

impl PackSpan {
    pub(crate) async fn read(archive: &BackupArchive, pack: &str, blocks: Range<u64>) -> Result<Self, Error> {
        let file = pack_file(pack);
        let range = blocks.start * SEALED_BLOCK_BYTES..blocks.end * SEALED_BLOCK_BYTES;
        let wanted_bytes = (range.end - range.start) as usize;
        let (mut content, damage) = match split_damage(archive.store.get(&file, Some(range)).await)? {
            Ok(content) if content.len() < wanted_bytes => (content, damaged(&file, "is cut short")),
            Ok(content) => (content, damaged(&file, "is damaged")),
            Err(damage) => (Vec::new(), damage),
        };
        let (key, numbers) = (archive.key.of_file(&file), blocks.clone());
        let (content, bad_blocks) = blocking(move || {
            let mut bad_blocks = Vec::new();
            for (index, number) in numbers.enumerate() {
                let place = index * BLOCK_BYTES as usize..(index + 1) * SEALED_BLOCK_BYTES as usize;
                if !(content.get_mut(place)).is_some_and(|place| key.open(number, place, index * TAG_BYTES)) {
                    bad_blocks.push(number);
                }
            }
            (content.into(), bad_blocks)
        })
        .await;
        Ok(Self {
            pack: pack.to_owned(),
            blocks,
            content,
            bad_blocks,
            damage,
        })
    }

    /// The byte range of the pack file that these decrypted blocks cover.
    const fn range(&self) -> Range<u64> {
        self.blocks.start * BLOCK_BYTES..self.blocks.end * BLOCK_BYTES
    }

    /// The longest prefix of the byte range `wanted` in these decrypted blocks. Fails if it touches a damaged block.
    fn bytes_of(&self, wanted: &Range<u64>) -> Result<Bytes, Error> {
        let Range { start, end } = self.range();
        let held = wanted.start..wanted.end.min(end);
        if self.bad_blocks.iter().any(|number| blocks_of(&held).contains(number)) {
            return Err(self.damage.clone());
        }
        Ok(self
            .content
            .slice((held.start - start) as usize..(held.end - start) as usize))
    }
}

/// Reads ranges of packs that are known in advance. Nearby ranges of one pack share a request.
pub(crate) struct PackReader<'a> {
    archive: &'a BackupArchive,
    extents: Vec<&'a PackExtent>,
    span: Option<PackSpan>,
    span_bytes: u64,
}

impl<'a> PackReader<'a> {
    pub(crate) const fn new(archive: &'a BackupArchive, extents: Vec<&'a PackExtent>) -> Self {
        Self {
            archive,
            extents,
            span: None,
            span_bytes: *SPAN_BYTES.start(),
        }
    }

    /// Reads the next bytes of the pack extent `index`, after its first `done_bytes`.
    pub(crate) async fn read(&mut self, index: usize, done_bytes: u64) -> Result<Bytes, Error> {
        let extent = self.extents[index];
        let wanted = extent.offset + done_bytes..extent.range().end;
        let is_held = |span: &&PackSpan| span.pack == extent.pack && span.range().contains(&wanted.start);
        if let Some(span) = self.span.as_ref().filter(is_held) {
            return span.bytes_of(&wanted);
        }
        self.span = None;
        let mut range = wanted.start..wanted.end.min(wanted.start + self.span_bytes);
        for next in self.extents[index + 1..].iter().take_while(|it| it.pack == extent.pack) {
            let joined = range.start.min(next.offset)..range.end.max(next.range().end);
            let allowed_bytes = range.end - range.start + next.length + GAP_BYTES_MAX;
            if joined.end - joined.start > allowed_bytes.min(self.span_bytes) {
                break;
            }
            range = joined;
        }
        let began = Instant::now();
        let span = PackSpan::read(self.archive, &extent.pack, blocks_of(&range)).await?;
        let read_bytes = range.end - range.start;
        let next_bytes = if began.elapsed() < QUICK_READ {
            self.span_bytes.max(4 * read_bytes)
        } else {
            read_bytes / 2
        };
        self.span_bytes = next_bytes.clamp(*SPAN_BYTES.start(), *SPAN_BYTES.end());
        self.span.insert(span).bytes_of(&wanted)
    }
}
