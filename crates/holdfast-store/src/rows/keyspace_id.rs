//! The keyspaces of the row store, with the names and numbers that are part of the disk format.

use std::path::Path;

use holdfast_core::types::storage::Space;

use super::keyspaces;
use crate::options::Options;
use crate::row;
use crate::space::DiskBytes;

/// A keyspace of the core or of this crate.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum KeyspaceId {
    Space(Space),
    /// The chunk index.
    Chunks,
    /// A keyspace with one dummy row, whose flush releases memory: see [`RowStore::release_idle`].
    Marks,
}

impl KeyspaceId {
    pub(super) const COUNT: usize = Space::ALL.len() + 2;

    /// The keyspace's number in row checksums, which is part of the disk format. This crate's keyspaces count down from
    /// 255, so that the core can add more.
    pub(crate) fn number(self) -> u8 {
        match self {
            Self::Space(space) => space as u8,
            Self::Chunks => 255,
            Self::Marks => 254,
        }
    }

    pub(super) fn index(self) -> usize {
        match self {
            Self::Space(space) => space as usize,
            Self::Chunks => Space::ALL.len(),
            Self::Marks => Space::ALL.len() + 1,
        }
    }

    /// The keyspace's name, which is part of the disk format.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Space(Space::Meta) => "meta",
            Self::Space(Space::Rows) => "rows",
            Self::Space(Space::Bodies) => "bodies",
            Self::Space(Space::Uploads) => "uploads",
            Self::Space(Space::Parts) => "parts",
            Self::Space(Space::Counts) => "counts",
            Self::Space(Space::Hints) => "hints",
            Self::Space(Space::HintBodies) => "hint-bodies",
            Self::Space(Space::ChunkHints) => "chunk-hints",
            Self::Space(Space::Dead) => "dead",
            Self::Space(Space::Registers) => "registers",
            Self::Space(Space::Proposals) => "proposals",
            Self::Space(Space::Receipts) => "receipts",
            Self::Space(Space::Versions) => "versions",
            Self::Space(Space::HintVersions) => "hint-versions",
            Self::Space(Space::Strays) => "strays",
            Self::Chunks => "chunks",
            Self::Marks => "marks",
        }
    }

    pub(super) fn all_sized(options: &Options, directory: &Path) -> [u64; Self::COUNT] {
        // Caps each memtable by the disk's reserve, because it becomes a file, and even a small, full disk must have
        // room to rewrite that file.
        let bytes_max = DiskBytes::of(directory).map_or(u64::MAX, |disk| (disk.reserve / 4).max(1 << 20));
        let mut sizes = [0; Self::COUNT];
        for id in Self::all() {
            sizes[id.index()] = keyspaces::memtable_bytes_max(id, options).min(bytes_max);
        }
        sizes
    }

    /// The keyspace under which the stored form of a row matches its checksum.
    pub(crate) fn of_row(key: &[u8], stored: &[u8]) -> Option<Self> {
        Self::all().find(|id| row::check(id.number(), key, stored).is_some())
    }

    pub(super) fn all() -> impl Iterator<Item = Self> {
        Space::ALL
            .into_iter()
            .map(Self::Space)
            .chain([Self::Chunks, Self::Marks])
    }
}
