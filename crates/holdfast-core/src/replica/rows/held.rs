//! Selects the keyspaces of a home's copies or of a stand-in's hints, and abstracts over where rows are read from.

use alloc::vec::Vec;
use bytes::Bytes;

use crate::replica::rows::Rows;
use crate::replica::step::Step;
use crate::types::codec::DecodeError;
use crate::types::ids::{BucketId, Partition};
use crate::types::place::Place;
use crate::types::record::Record;
use crate::types::storage::{ReadError, Space, Storage, Visit};
use crate::wire::format::hint::row_in_hint;
use crate::wire::format::record::{decode_record, record_in_row};
use crate::wire::load::RowLoader;
use crate::wire::message::Refusal;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Held {
    AsHome,
    AsStandIn,
}

impl Held {
    pub(crate) const fn records(self) -> Space {
        match self {
            Self::AsHome => Space::Rows,
            Self::AsStandIn => Space::Hints,
        }
    }

    pub(crate) const fn bodies(self) -> Space {
        match self {
            Self::AsHome => Space::Bodies,
            Self::AsStandIn => Space::HintBodies,
        }
    }

    pub(crate) const fn index(self) -> Space {
        match self {
            Self::AsHome => Space::Versions,
            Self::AsStandIn => Space::HintVersions,
        }
    }

    /// The encoded record in a row of [`Self::records`].
    pub(crate) fn record_in(self, row: &[u8]) -> Result<&[u8], DecodeError> {
        match self {
            Self::AsHome => record_in_row(row),
            Self::AsStandIn => record_in_row(row_in_hint(row)?),
        }
    }

    pub(crate) fn decode(self, row: &[u8]) -> Result<Record, ReadError> {
        self.record_in(row)
            .and_then(decode_record)
            .map_err(|_| ReadError::Corrupt)
    }

    pub(crate) fn read(self, source: &mut impl RowSource, place: &Place) -> Result<Option<Record>, ReadError> {
        let row = source.row(self.records(), place.row_key())?;
        row.map(|row| self.decode(&row)).transpose()
    }
}

impl Rows<'_> {
    /// Whether this node holds the keys of a bucket in a partition as a home or as a stand-in. For an unknown bucket,
    /// [`Self::refuse_if_role_unknown`] ensures that there are no hints, so its rows are all that it has.
    pub(crate) fn held_as(&self, partition: Partition, bucket: BucketId) -> Held {
        match self.buckets().is_home(partition, bucket) {
            Some(false) => Held::AsStandIn,
            Some(true) | None => Held::AsHome,
        }
    }

    /// Refuses a scan of an unknown bucket if this node has hints in the partition, which may be all that it holds.
    pub(crate) fn refuse_if_role_unknown(&self, partition: Partition, bucket: BucketId) -> Result<(), Refusal> {
        let own = self.membership().gossip.facts_of(self.me());
        let has_hints = own.is_some_and(|own| own.hinted.may_hold(partition));
        if has_hints && self.buckets().known_n(bucket).is_none() {
            return Err(Refusal::Abstains);
        }
        Ok(())
    }
}

/// Reads rows from the disk during a step, or from the loader that prefetches for that step. The same code runs against
/// both, so it prefetches exactly the rows that it will read (rule Q5).
pub(crate) trait RowSource {
    #[track_caller]
    fn row(&mut self, space: Space, key: Vec<u8>) -> Result<Option<Bytes>, ReadError>;

    #[track_caller]
    fn scan(
        &mut self,
        space: Space,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), ReadError>;
}

impl RowSource for &dyn Storage {
    fn row(&mut self, space: Space, key: Vec<u8>) -> Result<Option<Bytes>, ReadError> {
        self.get(space, &key)
    }

    fn scan(
        &mut self,
        space: Space,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), ReadError> {
        Storage::scan(*self, space, from, to, visit)
    }
}

impl RowSource for &mut dyn RowLoader {
    fn row(&mut self, space: Space, key: Vec<u8>) -> Result<Option<Bytes>, ReadError> {
        Ok(RowLoader::row(*self, space, key))
    }

    fn scan(
        &mut self,
        space: Space,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), ReadError> {
        RowLoader::scan(*self, space, from, to, visit);
        Ok(())
    }
}
