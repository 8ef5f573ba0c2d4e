//! One change of a row as a journal or a table of an old store holds it. Values stay on the disk until they are wanted.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

#[derive(Clone)]
pub(super) struct StoredRow {
    pub key: Bytes,
    /// The change's sequence number. Of two changes of a row, the one with the higher number wins.
    pub seqno: u64,
    /// The row's new value, or `None` if the change removes the row.
    pub value: Option<StoredValue>,
}

#[derive(Clone)]
pub(super) enum StoredValue {
    Inline(Bytes),
    InJournal {
        path: Arc<Path>,
        offset: u64,
        length: usize,
    },
    /// lsm-tree's pointer into a blob file.
    InBlob(Bytes),
}

impl StoredValue {
    pub(super) fn in_file(path: &Arc<Path>, offset: usize, length: usize) -> Self {
        let (path, offset) = (Arc::clone(path), offset as u64);
        Self::InJournal { path, offset, length }
    }
}
