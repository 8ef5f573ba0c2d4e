//! Lets an operator give up a stuck refill of a store from its peers, and reads the records that the core then wants
//! from the rows that were set aside (rule T7).
//!
//! Those rows are marked as unsalvaged before they are read, and so before the refill ends. The core hears of the mark
//! until `holdfast salvage` removes it, or an operator removes the rows (rule U3).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Weak;
use std::time::Duration;

use holdfast_core::node::{Input, OldRecords, RefillStatus};
use holdfast_core::types::ids::{BucketId, NodeId, Partition};
use holdfast_core::types::old_copy::{OldRecordsCursor, ROLLED_BACK_KEY};
use holdfast_core::types::storage::Space;
use holdfast_store::salvage::OldStore;
use holdfast_store::{is_unsalvaged, old_copies, set_unsalvaged};
use tracing::{error, warn};

use super::{Inner, RunningNode};

/// How often a member with unsalvaged rows checks their mark, because nobody notifies it of the salvage.
const MARK_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The directory `old-copy-N` that matters most: the latest unsalvaged one, or else the latest.
#[derive(Clone, Debug)]
pub struct SetAsideRows {
    pub path: PathBuf,
    pub is_unsalvaged: bool,
}

/// The set-aside rows that stay open between two pages of their records, and their index among such copies.
pub(super) type OpenOldCopy = Option<(usize, OldStore)>;

impl RunningNode {
    #[must_use]
    pub fn refill_status(&self) -> RefillStatus {
        self.inner.lock_core().node.refill_status()
    }

    #[must_use]
    pub fn refill_awaits(&self) -> Option<NodeId> {
        self.inner.lock_core().node.refill_awaits()
    }

    #[must_use]
    pub fn record_counts(&self) -> Option<Vec<(Partition, BucketId, u64)>> {
        self.inner.lock_core().node.record_counts()
    }

    /// Ends this member's refill as soon as it is stuck. A member that is not refilling ignores that.
    pub fn give_up_refill(&self, accepts_empty_registry: bool) {
        if accepts_empty_registry {
            self.inner.feed(Input::AcceptEmptyRegistry);
        }
        self.inner.feed(Input::GiveUpRefill);
    }

    /// The rows that this member has set aside, as of the last check.
    #[must_use]
    pub fn set_aside_rows(&self) -> Option<SetAsideRows> {
        self.inner.set_aside.lock().clone()
    }

    /// Reads from the disk whether set-aside rows still wait for a salvage. It blocks.
    pub fn check_set_aside_rows(&self) {
        self.inner.check_set_aside_rows();
    }
}

impl Inner {
    fn has_unsalvaged_rows(&self) -> bool {
        self.set_aside.lock().as_ref().is_some_and(|rows| rows.is_unsalvaged)
    }

    /// Reads the marks of the old copies, and reports a change to the core. If they cannot be read, nothing changes.
    pub(super) fn check_set_aside_rows(&self) {
        // The lock keeps two checks from reporting in the wrong order.
        let _turn = self.old_copy.lock();
        let Ok(found) = find_set_aside_rows(&self.data.join("store")) else {
            return;
        };
        let had_unsalvaged = self.has_unsalvaged_rows();
        *self.set_aside.lock() = found;
        if self.has_unsalvaged_rows() != had_unsalvaged {
            self.feed(Input::UnsalvagedRows(!had_unsalvaged));
            if !had_unsalvaged {
                self.runtime.spawn(await_salvage(self.itself.clone()));
            }
        }
    }

    pub(super) fn mark_old_copies(&self) {
        self.runtime.spawn(mark_old_copies(self.itself.clone()));
    }

    pub(super) fn read_old_records(&self, cursor: OldRecordsCursor) {
        let inner = self.itself.clone();
        self.runtime.spawn_blocking(move || {
            let Some(inner) = inner.upgrade() else { return };
            let page = read_page(&inner.data.join("store"), &cursor, &mut inner.old_copy.lock());
            let page = page.inspect_err(|cause| {
                error!(
                    cause,
                    "the old records cannot be read, so this disk goes on waiting. Check the disk, and give up again; \
                     to do without them, first move `store/old-copy-*` away"
                );
            });
            if cursor.from.is_empty() {
                inner.check_set_aside_rows();
            }
            inner.feed(Input::OldRecords(page.ok().map(Box::new)));
        });
    }
}

/// Marks as unsalvaged the old copies that the refill was to replace, and retries until that succeeds.
async fn mark_old_copies(inner: Weak<Inner>) {
    let mut is_logged = false;
    while let Some(inner) = inner.upgrade() {
        let marked = tokio::task::spawn_blocking(move || {
            mark_since_last_refill(&inner.data.join("store"))?;
            inner.check_set_aside_rows();
            inner.feed(Input::OldRowsMarked);
            io::Result::Ok(())
        });
        let Ok(Err(cause)) = marked.await else { return };
        if !std::mem::replace(&mut is_logged, true) {
            error!(
                %cause,
                "the old records may hold the last copies of some writes, and cannot be marked. Run `holdfast salvage` \
                 on `store/old-copy-N` now"
            );
        }
        tokio::time::sleep(MARK_POLL_INTERVAL).await;
    }
}

async fn await_salvage(inner: Weak<Inner>) {
    loop {
        tokio::time::sleep(MARK_POLL_INTERVAL).await;
        let Some(inner) = inner.upgrade().filter(|inner| inner.has_unsalvaged_rows()) else {
            return;
        };
        let _ = tokio::task::spawn_blocking(move || inner.check_set_aside_rows()).await;
    }
}

/// Rows that were set aside during a refill have not replaced the ones before them, so those are marked too.
fn mark_since_last_refill(store: &Path) -> io::Result<()> {
    for (_, path) in old_copies(store)? {
        set_unsalvaged(&path, true)?;
        if OldStore::open(&path).is_ok_and(|rows| rows.get(Space::Meta, ROLLED_BACK_KEY).is_none()) {
            break;
        }
    }
    Ok(())
}

fn find_set_aside_rows(store: &Path) -> io::Result<Option<SetAsideRows>> {
    let mut latest = None;
    // The status shows the path to operators, whose commands run in other directories.
    for (_, path) in old_copies(&std::path::absolute(store)?)? {
        let is_unsalvaged = is_unsalvaged(&path)?;
        let rows = SetAsideRows { path, is_unsalvaged };
        if is_unsalvaged {
            return Ok(Some(rows));
        }
        latest.get_or_insert(rows);
    }
    Ok(latest)
}

fn read_page(store: &Path, cursor: &OldRecordsCursor, open: &mut OpenOldCopy) -> Result<OldRecords, String> {
    let rows = if let Some((_, rows)) = open.take().filter(|(index, _)| *index == cursor.copy_index) {
        rows
    } else {
        let copies = old_copies(store).map_err(|error| error.to_string())?;
        let Some((_, path)) = copies.get(cursor.copy_index) else {
            return Ok(OldRecords::default());
        };
        warn!(old_copy = %path.display(), "an operator has given up, so this disk takes its old records where no sound home is left");
        set_unsalvaged(path, true).map_err(|error| error.to_string())?;
        OldStore::open(path).map_err(|error| error.to_string())?
    };
    let page = OldRecords::read(&rows, cursor).map_err(|_| "the disk has failed a read")?;
    if page
        .next
        .as_ref()
        .is_none_or(|next| next.copy_index != cursor.copy_index)
    {
        for damage in rows.damage() {
            warn!(%damage, "the old records are damaged, and this disk has taken only the intact ones");
        }
    }
    *open = page.next.as_ref().map(|_| (cursor.copy_index, rows));
    Ok(page)
}
