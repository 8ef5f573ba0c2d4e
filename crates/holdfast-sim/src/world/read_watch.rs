//! Records which rows a step reads that were not loaded for it (rule Q5).
//!
//! The rows of `Space::Meta` and those that the step itself wrote do not count, because a real node has them in memory.

use std::cell::{Cell, RefCell};
use std::panic::Location;

use holdfast_core::types::ids::{ChunkId, Partition};
use holdfast_core::types::storage::{ReadError, Space, Storage, Visit};
use holdfast_store::LoadedRows;

/// Watches the reads of one disk.
#[derive(Default)]
pub struct ReadWatch {
    /// `None` between two steps.
    loaded: Option<LoadedRows>,
    written: Vec<(Space, Vec<u8>)>,
    has_met_damage: Cell<bool>,
    /// The first read of this step that was not loaded.
    found: RefCell<Option<String>>,
}

impl std::fmt::Debug for ReadWatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReadWatch").finish_non_exhaustive()
    }
}

impl ReadWatch {
    pub fn begin_step(&mut self, loaded: LoadedRows) {
        self.loaded = Some(loaded);
        self.written.clear();
    }

    /// Describes a read of the step that was not loaded, if there was one.
    pub fn end_step(&mut self) -> Option<String> {
        self.loaded = None;
        self.found.take()
    }

    pub fn has_met_damage(&self) -> bool {
        self.has_met_damage.get()
    }

    pub fn written(&mut self, space: Space, key: &[u8]) {
        if self.loaded.is_some() {
            self.written.push((space, key.to_vec()));
        }
    }

    #[track_caller]
    pub fn row(&self, space: Space, key: &[u8], is_damaged: bool) {
        self.note_damage(is_damaged);
        let is_written = || self.written.iter().any(|(of, written)| *of == space && written == key);
        if let Some(loaded) = self.watched(space)
            && loaded.get(space, key).is_none()
            && !is_written()
        {
            self.note(|| format!("a row of {space:?}"));
        }
    }

    /// Scans a disk, and checks that the scan stays within the loaded ranges.
    #[track_caller]
    pub fn scan(
        &self,
        disk: &dyn Storage,
        space: Space,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), ReadError> {
        let Some(loaded) = self.watched(space).filter(|_| from < to) else {
            return disk.scan(space, from, to, visit);
        };
        let (mut end, mut is_loaded, mut has_ended) = (loaded.end_of_range(space, from), true, false);
        let scanned = disk.scan(space, from, to, &mut |key, value| {
            is_loaded &= end.is_some_and(|end| key < end);
            let next = visit(key, value);
            match &next {
                Visit::Next => {}
                Visit::SeekTo(target) if target.as_slice() < to => end = loaded.end_of_range(space, target),
                Visit::SeekTo(_) | Visit::Stop => has_ended = true,
            }
            next
        });
        self.note_damage(scanned.is_err());
        if !is_loaded || !has_ended && end.is_none_or(|end| end < to) {
            self.note(|| format!("a range of {space:?}"));
        }
        scanned
    }

    #[track_caller]
    pub fn chunks(&self, partition: Partition, after: Option<ChunkId>, last: Option<ChunkId>) {
        if self
            .loaded
            .as_ref()
            .is_some_and(|loaded| !loaded.has_chunks(partition, after, last))
        {
            self.note(|| "headers of chunks".to_owned());
        }
    }

    fn watched(&self, space: Space) -> Option<&LoadedRows> {
        self.loaded.as_ref().filter(|_| space != Space::Meta)
    }

    pub fn note_damage(&self, is_damaged: bool) {
        self.has_met_damage.set(self.has_met_damage.get() || is_damaged);
    }

    #[track_caller]
    fn note(&self, what: impl FnOnce() -> String) {
        let at = Location::caller();
        if self.found.borrow().is_none() {
            self.found.replace(Some(format!("{} at {at}", what())));
        }
    }
}
