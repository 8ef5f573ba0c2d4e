//! Scrubs all pieces in the order in which they lie on the disk, one bounded step at a time.
//!
//! 1. A pass over the index adds up the entries of each segment (`segment_sums.rs`).
//! 2. Each segment that has entries is read from front to back (`scan.rs`). A record with a damaged body is
//!    named at once. A segment whose records have another sum than its entries is *doubtful*.
//! 3. If any segment is doubtful, another pass over the index names all its pieces. Segments that the start has found
//!    too short have that pass before step 2.
//!
//! **Invariant**: a scrub only names suspects. The core reads each of them as any other piece, and that read
//! decides. So a race with a write or a removal costs reads, and never reports damage.
//!
//! **Weak**: a restart repeats the first pass and one segment.

mod scan;

use std::io;
use std::sync::Arc;

use holdfast_core::types::ids::Partition;
use holdfast_core::types::storage::{ScrubFindings, ScrubPosition, ScrubRequest, Visit};
use parking_lot::Mutex;
use tracing::{info, warn};

use super::{ChunkLocation, SegmentFiles, SegmentNumber, index};
use crate::read_pool::unless_panicked;
use crate::rows::{KeyspaceId, RowStore};
use scan::SegmentScan;

/// Most index entries that one step of the scrub reads, which is about 3 MiB.
const ENTRIES_AT_ONCE: usize = 16_384;
/// Most suspect pieces that one step of the scrub reports.
const SUSPECTS_AT_ONCE: usize = 256;
/// Most segments that disagree with the chunk index that the scrub collects before it reports their pieces, so that its
/// stored position stays small.
const DOUBTFUL_COUNT_MAX: usize = 1_024;

pub(crate) struct Scrubber {
    files: Arc<SegmentFiles>,
    rows: Arc<RowStore>,
    /// What the running scrub is reading at present, or `None` if no scrub is running.
    stage: Mutex<Option<Stage>>,
}

enum Stage {
    Summing(IndexPass),
    Reading(SegmentScan),
    Naming(IndexPass),
}

impl Scrubber {
    pub(crate) fn new(files: Arc<SegmentFiles>, rows: Arc<RowStore>) -> Self {
        let stage = Mutex::default();
        Self { files, rows, stage }
    }

    /// Runs one step of the scrub, and blocks on the disk meanwhile. A panic ends the scrub.
    pub(crate) fn step(&self, request: ScrubRequest) -> ScrubFindings {
        let mut stage = self.stage.lock();
        self.files.suspects.lock().clear();
        let present = stage.take().filter(|_| !request.is_first).unwrap_or_else(|| {
            self.files.sums.clear();
            Stage::Summing(IndexPass::new(request.partition_count))
        });
        let (mut position, mut found) = (request.from, ScrubFindings::default());
        match unless_panicked(|| self.advance(present, request.partition_count, &mut position, &mut found)) {
            Ok(next) => *stage = next,
            Err(_) => found.unreadable_ranges += 1,
        }
        match *stage {
            Some(_) => found.next = Some(position),
            None => self.files.sums.clear(),
        }
        found
    }

    fn advance(
        &self,
        mut stage: Stage,
        partition_count: usize,
        position: &mut ScrubPosition,
        found: &mut ScrubFindings,
    ) -> Option<Stage> {
        let is_over = match &mut stage {
            Stage::Summing(pass) => self.sum_entries(pass, found),
            Stage::Reading(scan) => self.read_segment(scan, position, found),
            Stage::Naming(pass) => self.name_suspects(pass, position, found),
        };
        if !is_over {
            return Some(stage);
        }
        if matches!(stage, Stage::Summing(_)) && *position == ScrubPosition::default() {
            position.doubtful.clone_from(&self.files.short.lock());
            if !position.doubtful.is_empty() {
                return Some(Stage::Naming(IndexPass::new(partition_count)));
            }
        }
        match self.files.sums.first_from(SegmentNumber(position.segment)) {
            Some(number) if position.doubtful.len() < DOUBTFUL_COUNT_MAX => {
                Some(Stage::Reading(SegmentScan::new(number, self.files.sums.of(number))))
            }
            _ if position.doubtful.is_empty() => None,
            _ => Some(Stage::Naming(IndexPass::new(partition_count))),
        }
    }

    fn sum_entries(&self, pass: &mut IndexPass, found: &mut ScrubFindings) -> bool {
        pass.read_page(&self.rows, found, |location, _| self.files.sums.add(&location))
    }

    fn read_segment(&self, scan: &mut SegmentScan, position: &mut ScrubPosition, found: &mut ScrubFindings) -> bool {
        let segment = scan.number.0;
        let read = scan.read_next(&self.files, &self.rows, found);
        // The reads that decide about the suspects must see the same file as the scan, which opens it by its path.
        let close = || self.files.close_if_nameless(scan.number);
        self.files.watchdog.watch("reading a segment", close);
        match read {
            Ok(false) => return false,
            Ok(true) => {}
            Err(error) => {
                warn!(segment, %error, "the scrub cannot read a segment to its end");
                if error.kind() != io::ErrorKind::NotFound {
                    self.files.watchdog.count_failed_read(segment, &error);
                }
            }
        }
        if !scan.matches_index(&self.files) && !self.files.short.lock().contains(&segment) {
            info!(
                segment,
                "a segment has changed or is damaged, so the scrub will read its chunks one by one"
            );
            position.doubtful.push(segment);
        }
        position.segment = segment + 1;
        true
    }

    fn name_suspects(&self, pass: &mut IndexPass, position: &mut ScrubPosition, found: &mut ScrubFindings) -> bool {
        let is_over = pass.read_page(&self.rows, found, |location, found| {
            if position.doubtful.binary_search(&location.segment.0).is_ok() {
                self.files.suspects.lock().push((location.segment, location.offset));
                found.suspects.push((location.header, location.piece));
            }
        });
        if is_over {
            position.doubtful.clear();
        }
        is_over
    }
}

/// The scrub's cursor in a pass over all entries of the chunk index.
struct IndexPass {
    /// The index key at which the next page begins. It lies in `partition`.
    from: Vec<u8>,
    partition: Partition,
    partition_count: usize,
    /// Whether no chunk index entry was read since the last error, so that another error counts as the same damage.
    is_in_damage: bool,
}

impl IndexPass {
    fn new(partition_count: usize) -> Self {
        Self {
            from: index::entry_range(Partition(0), None).0,
            partition: Partition(0),
            partition_count,
            is_in_damage: false,
        }
    }

    /// Visits the scrub's next page of chunk index entries, and returns whether the index has ended.
    fn read_page(
        &mut self,
        rows: &RowStore,
        found: &mut ScrubFindings,
        mut visit: impl FnMut(ChunkLocation, &mut ScrubFindings),
    ) -> bool {
        let (from, to) = (self.from.clone(), index::entry_range(Partition(u16::MAX), None).1);
        let (mut count, mut is_over) = (0, true);
        let scanned = rows.scan(KeyspaceId::Chunks, &from, &to, &mut |key, value| {
            if count == ENTRIES_AT_ONCE || found.suspects.len() == SUSPECTS_AT_ONCE {
                (self.from, is_over) = (key.to_vec(), false);
                return Visit::Stop;
            }
            count += 1;
            found.read_bytes += (key.len() + value.len()) as u64;
            match index::decode_entry(key, value) {
                Some(location) => {
                    (self.partition, self.is_in_damage) = (location.header.partition, false);
                    visit(location, found);
                }
                None => found.unreadable_ranges += 1,
            }
            Visit::Next
        });
        if scanned.is_ok() {
            return is_over;
        }
        // A damaged block of the index hides the keys after it, so the pass continues with the next partition.
        found.unreadable_ranges += u64::from(!std::mem::replace(&mut self.is_in_damage, true));
        if usize::from(self.partition.0) + 1 >= self.partition_count {
            return true;
        }
        self.partition.0 += 1;
        self.from = index::entry_range(self.partition, None).0;
        false
    }
}
