//! Lets the core read the records of an old store (rules T7, R6).

use bytes::Bytes;
use holdfast_core::salvage::OldRows;
use holdfast_core::types::storage::{ReadError, Space};

use super::{OldStore, RowLoss};

/// An old store skips what it cannot read, so these reads never fail.
impl OldRows for OldStore {
    fn row(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        Ok(self.get(space, key))
    }

    fn page(&self, space: Space, from: &[u8], count_max: usize) -> Result<Vec<(Vec<u8>, Bytes)>, ReadError> {
        let rows = self.rows(space, from).take(count_max);
        Ok(rows.map(|(key, row)| (key.to_vec(), row)).collect())
    }

    fn has_damage(&self) -> bool {
        self.damage().iter().any(|damage| damage.loss != RowLoss::None)
    }
}
