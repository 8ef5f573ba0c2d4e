//! Lets an operator give up a stuck refill of a store from its peers, and reads the records that the core then wants
//! from the rows that were set aside (rule T7).

use std::path::Path;

use holdfast_core::node::{Input, OldRecords, RefillStatus, RefillWaits};
use holdfast_core::types::old_copy::OldRecordsCursor;
use holdfast_store::old_copies;
use holdfast_store::salvage::OldStore;
use tracing::{error, warn};

use super::{Inner, RunningNode};

/// The set-aside rows that stay open between two pages of their records, and their index among such copies.
pub(super) type OpenOldCopy = Option<(usize, OldStore)>;

impl RunningNode {
    #[must_use]
    pub fn refill_status(&self) -> RefillStatus {
        self.inner.lock_core().node.refill_status()
    }

    #[must_use]
    pub fn refill_waits(&self) -> RefillWaits {
        self.inner.lock_core().node.refill_waits()
    }

    /// Ends this member's refill as soon as it is stuck. A member that is not refilling ignores that.
    pub fn give_up_refill(&self) {
        self.inner.feed(Input::GiveUpRefill);
    }
}

impl Inner {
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
            inner.feed(Input::OldRecords(page.ok().map(Box::new)));
        });
    }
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
