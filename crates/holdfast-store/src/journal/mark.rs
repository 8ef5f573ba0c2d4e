//! The sync mark: the file `SYNCED` in the journal's directory, which records how far the journal is durable (rule R1).
//! Its bytes are described in docs/internals/format-store.md.
//!
//! **Invariant**: the mark is written only after the sync that it describes. So every earlier content of the file is
//! true as well, and the file itself needs no sync. It fits into one sector, so a power cut does not tear it.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use xxhash_rust::xxh3::xxh3_64;

use crate::fields::Fields;

pub(crate) const MARK_FILE: &str = "SYNCED";
const MAGIC: [u8; 5] = *b"HFSY\x01";
const MARK_BYTES: usize = 512;
const CHECKSUM_BYTES: usize = 8;
/// Most journal files that the sync mark describes, which are the newest ones. fjall usually keeps three or four.
pub(crate) const JOURNALS_MAX: usize = 8;

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct SyncMark {
    /// A sequence number that lies above all batches before the last synced one, and not above that one. With it, a
    /// salvage can decide whether a short journal has lost its end or its middle.
    pub last_seqno: Option<u64>,
    /// The synced state of each journal file, by the number of the file.
    pub journals: BTreeMap<u64, SyncedJournal>,
    /// The synced state of each keyspace, by fjall's number for the keyspace.
    pub keyspaces: BTreeMap<u64, SyncedKeyspace>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct SyncedJournal {
    /// The sequence number of the journal file's first batch. A start checks each later batch against its predecessor.
    pub first_seqno: Option<u64>,
    /// The offset at which the file's last synced batch ends.
    pub synced_bytes: u64,
    /// Whether fjall has switched to a later journal file, so that this one has no further batches.
    pub is_sealed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SyncedKeyspace {
    /// The number of the keyspace's version file, which rises with every flush and merge.
    pub version: u64,
    /// A journal file that must exist while the keyspace has this `version`, because unflushed rows keep fjall from
    /// removing it.
    pub needed_journal: Option<u64>,
}

impl SyncMark {
    /// Reads the sync mark. Returns `None` if its file is missing, as in stores of release 0.4.0, or cannot be read.
    pub(crate) fn read(directory: &Path) -> Option<Self> {
        Self::decode(&fs::read(directory.join(MARK_FILE)).ok()?)
    }

    /// Whether a journal file whose complete batches end at `whole_bytes` has lost batches that were synced.
    pub(crate) fn is_short(&self, number: u64, whole_bytes: u64) -> bool {
        (self.journals.get(&number)).is_some_and(|journal| whole_bytes < journal.synced_bytes)
    }

    pub(crate) fn is_sealed(&self, number: u64) -> bool {
        self.journals.get(&number).is_some_and(|journal| journal.is_sealed)
    }

    /// Whether the sync mark records another sequence number than `seqno` for the first batch of this journal file.
    pub(crate) fn contradicts_first(&self, number: u64, seqno: u64) -> bool {
        let first = self.journals.get(&number).and_then(|journal| journal.first_seqno);
        first.is_some_and(|first| first != seqno)
    }

    /// The journal files that must exist but do not. `present` is sorted in ascending order, and `versions` holds the
    /// current version of each keyspace.
    pub(crate) fn missing_journals(&self, present: &[u64], versions: &BTreeMap<u64, u64>) -> Vec<u64> {
        let unflushed = (self.keyspaces.iter()).filter(|(id, keyspace)| versions.get(id) == Some(&keyspace.version));
        let needed = unflushed.filter_map(|(_, keyspace)| keyspace.needed_journal);
        // The required journal files form a range up to the newest, because fjall removes them oldest first, and never
        // the newest.
        let newest = self.journals.keys().last().max(present.last()).copied().unwrap_or(0);
        let oldest = needed.chain(present.first().copied()).min().unwrap_or(newest);
        // Caps the list of missing journals, because a foreign file with a huge number would make it very long.
        let absent = (oldest..=newest).filter(|number| !present.contains(number));
        absent.take(JOURNALS_MAX).collect()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        // Encodes an optional number as itself plus one, and `None` as 0.
        let optional = |number: Option<u64>| number.map_or(0, |number| number + 1);
        let mut bytes = Vec::with_capacity(MARK_BYTES);
        bytes.extend(MAGIC);
        bytes.extend(optional(self.last_seqno).to_le_bytes());
        bytes.extend([self.journals.len() as u8, self.keyspaces.len() as u8]);
        for (number, journal) in &self.journals {
            bytes.extend((*number as u32).to_le_bytes());
            bytes.extend(optional(journal.first_seqno).to_le_bytes());
            bytes.push(u8::from(journal.is_sealed));
            bytes.extend(journal.synced_bytes.to_le_bytes());
        }
        for (id, keyspace) in &self.keyspaces {
            bytes.extend((*id as u16).to_le_bytes());
            bytes.extend(keyspace.version.to_le_bytes());
            bytes.extend((optional(keyspace.needed_journal) as u32).to_le_bytes());
        }
        assert!(bytes.len() + CHECKSUM_BYTES <= MARK_BYTES, "the mark fits a sector");
        bytes.resize(MARK_BYTES - CHECKSUM_BYTES, 0);
        bytes.extend(xxh3_64(&bytes).to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (contents, checksum) = bytes.get(..MARK_BYTES)?.split_last_chunk()?;
        let mut fields = Fields(contents);
        (xxh3_64(contents) == u64::from_le_bytes(*checksum) && fields.take()? == MAGIC).then_some(())?;
        let mut mark = Self {
            last_seqno: fields.u64()?.checked_sub(1),
            ..Self::default()
        };
        let [journal_count, keyspace_count] = fields.take()?;
        for _ in 0..journal_count {
            let (number, first_seqno) = (fields.u32()?.into(), fields.u64()?.checked_sub(1));
            let journal = SyncedJournal {
                first_seqno,
                is_sealed: fields.take()? != [0],
                synced_bytes: fields.u64()?,
            };
            mark.journals.insert(number, journal);
        }
        for _ in 0..keyspace_count {
            let (id, version) = (fields.u16()?.into(), fields.u64()?);
            let needed_journal = u64::from(fields.u32()?).checked_sub(1);
            let keyspace = SyncedKeyspace {
                version,
                needed_journal,
            };
            mark.keyspaces.insert(id, keyspace);
        }
        Some(mark)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example() -> SyncMark {
        let journal = |first_seqno, synced_bytes, is_sealed| SyncedJournal {
            first_seqno,
            synced_bytes,
            is_sealed,
        };
        let keyspace = |version, needed_journal| SyncedKeyspace {
            version,
            needed_journal,
        };
        SyncMark {
            last_seqno: Some(9),
            journals: [(4, journal(Some(0), 0x0100, true)), (5, journal(Some(8), 10, false))].into(),
            keyspaces: [(1, keyspace(3, Some(4))), (2, keyspace(6, None))].into(),
        }
    }

    #[test]
    fn a_mark_keeps_its_bytes_and_any_flipped_bit_is_noticed() {
        let bytes = example().encode();
        let golden = "4846535901 0a00000000000000 02 02 04000000 0100000000000000 01 0001000000000000 \
                      05000000 0900000000000000 00 0a00000000000000 \
                      0100 0300000000000000 05000000 0200 0600000000000000 00000000";
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert!(hex.starts_with(&golden.replace(' ', "")), "{hex}");
        assert_eq!(SyncMark::decode(&bytes), Some(example()));
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 4;
            assert_eq!(SyncMark::decode(&flipped), None);
        }
    }

    #[test]
    fn a_journal_may_be_gone_only_after_a_flush() {
        let missing = |present: &[u64], version| example().missing_journals(present, &[(1, version)].into());
        assert_eq!(missing(&[4, 5], 3), [0; 0]);
        assert_eq!(missing(&[5], 3), [4]);
        assert_eq!(missing(&[5], 4), [0; 0]);
        assert_eq!(missing(&[6], 4), [0; 0]);
        assert_eq!(missing(&[4], 4), [5]);
        assert_eq!(missing(&[3, 5], 4), [4]);
        assert_eq!(missing(&[], 4), [5]);
    }
}
