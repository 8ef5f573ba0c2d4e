//! While this node belongs to half of a machine, compares the records of the lost disks that can be read with those of
//! the half. A disk that has nothing more becomes a [`Guarantor`] (rules T5, R6).
//!
//! **Weak**: every member of the half reads all records of those disks, after each start. Until then, reads fail as they
//! do without such disks, and the disk cannot be unmounted.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_core::node::Guarantor;
use holdfast_core::registry::system_settings;
use holdfast_core::types::ids::{NodeId, SYSTEM_BUCKET};
use holdfast_core::types::place::Place;
use holdfast_core::types::record::Record;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::format::hint::decode_hint;
use holdfast_core::wire::format::record::decode_row;
use holdfast_core::wire::request::{Get, WantedBodies};
use holdfast_store::salvage::RowLoss;
use tokio::task::JoinSet;
use tracing::{info, warn};

use super::POLL_INTERVAL;
use super::disk::ReadOnlyDisk;
use crate::identity::is_removed;
use crate::runtime::{Inner, RunningNode};

/// How many records of a lost disk are compared at once. Each may be a request, so this stays far below the core's
/// limit.
const RECORDS_AT_ONCE: usize = 32;
/// The pause before a lost disk's records are compared again after a read from the surviving half has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How many times a page of a lost disk's records is compared before the surviving half counts as unable to read it.
const ATTEMPTS_MAX: usize = 30;
/// The longest that a node reports "not ready" while it compares lost disks, in microseconds. Most reads work anyway.
const UNREADY_US_MAX: u64 = 10_000_000;

/// Why a lost disk does not prove that the surviving half of the disks has every write.
enum Doubt {
    /// The surviving half of the disks no longer serves as a half, or this node is stopping.
    Obsolete,
    Because(&'static str),
}

const DAMAGED: Doubt = Doubt::Because("some of its records cannot be read");

impl RunningNode {
    /// Whether this node's half of the disks has just begun to serve alone, and still checks the lost disks for writes.
    #[must_use]
    pub fn is_awaiting_guarantors(&self) -> bool {
        let state = &self.inner.read_only;
        let is_pending = |since_us: u64| {
            state.compared_half_us.load(Ordering::Relaxed) != since_us
                && self.inner.mono_us() < since_us + UNREADY_US_MAX
        };
        let has_disks = !state.disks.lock().is_empty();
        has_disks
            && self.half().is_some_and(|half| half.may_be_outdated())
            && self.inner.half_since_us().is_some_and(is_pending)
    }
}

impl Inner {
    fn half_since_us(&self) -> Option<u64> {
        self.lock_core().node.half_since_us()
    }
}

/// Compares each read-only disk with the surviving half of the disks, once each time that half agrees to serve reads.
/// Disks do not wait for each other, since one may hang.
pub(super) async fn follow_half(inner: Weak<Inner>) {
    let (mut comparisons, mut begun_us) = (JoinSet::new(), None);
    while let Some(node) = inner.upgrade() {
        let since_us = node.half_since_us();
        if std::mem::replace(&mut begun_us, since_us) != since_us {
            comparisons = JoinSet::new();
            for (since_us, disk) in since_us.into_iter().cycle().zip(node.read_only.all()) {
                let inner = inner.clone();
                comparisons.spawn(async move {
                    let turn = Arc::clone(&disk.comparison).lock_owned().await;
                    let comparison = Comparison { inner, since_us };
                    let _ = tokio::task::spawn_blocking(move || (comparison.run(&disk), turn)).await;
                });
            }
        }
        while comparisons.try_join_next().is_some() {}
        if let Some(since_us) = since_us.filter(|_| comparisons.is_empty()) {
            node.read_only.compared_half_us.store(since_us, Ordering::Relaxed);
        }
        drop(node);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Compares one lost disk with the surviving half that agreed at `since_us` to serve reads. All its methods block.
struct Comparison {
    inner: Weak<Inner>,
    since_us: u64,
}

impl Comparison {
    fn run(&self, disk: &ReadOnlyDisk) {
        let (Some(member), Some(half)) = (disk.member(), self.node().ok().and_then(|node| node.half())) else {
            return;
        };
        if !half.lost.contains(&member) || half.guarantors.contains(&member) {
            return;
        }
        let path = disk.path.display();
        match self.admit(disk, member) {
            Ok(()) => info!(disk = %path, "the running disks have every record of this idle disk"),
            Err(Doubt::Obsolete) => {}
            Err(Doubt::Because(cause)) => warn!(
                disk = %path,
                cause,
                "this idle disk cannot prove that the running disks have every write, so some reads may fail. Copy it to a \
                 new disk with `cp -a`, and mount that in its place"
            ),
        }
    }

    fn node(&self) -> Result<RunningNode, Doubt> {
        let node = self.inner.upgrade().and_then(|inner| inner.running());
        let is_current = |node: &RunningNode| {
            !node.inner.stopping.load(Ordering::Acquire) && node.inner.half_since_us() == Some(self.since_us)
        };
        node.filter(is_current).ok_or(Doubt::Obsolete)
    }

    fn admit(&self, disk: &ReadOnlyDisk, member: NodeId) -> Result<(), Doubt> {
        // Reopens the disk's store, because one that was opened to read pieces may predate its member's last run.
        let store = disk.open().ok_or(DAMAGED)?;
        let guarantor = Guarantor::read(member, |key| store.get(Space::Meta, key));
        let guarantor = guarantor.filter(|_| !is_removed(&disk.path));
        let guarantor = guarantor.ok_or(Doubt::Because("its member was refilling, or was removed"))?;
        let rows = (store.rows(Space::Rows, &[])).map(|(key, row)| (key, decode_row(row).map(|(_, record)| record)));
        let hints = (store.rows(Space::Hints, &[])).map(|(key, row)| (key, decode_hint(row).map(|hint| hint.record)));
        let mut records = rows
            .chain(hints)
            .map(|(key, record)| Some((Place::parse(&key)?.0, record.ok()?)));
        loop {
            let page: Option<Vec<_>> = records.by_ref().take(RECORDS_AT_ONCE).collect();
            match page.ok_or(DAMAGED)? {
                page if page.is_empty() => break,
                page => self.compare_page(&page)?,
            }
        }
        if store.damage().iter().any(|damage| damage.loss != RowLoss::None) {
            return Err(DAMAGED);
        }
        let is_admitted = self
            .node()?
            .inner
            .lock_core()
            .node
            .admit_guarantor(self.since_us, &guarantor);
        is_admitted.then_some(()).ok_or(Doubt::Because(
            "it is an old copy or has a newer layout, or the layout is changing",
        ))
    }

    fn compare_page(&self, page: &[(Place, Record)]) -> Result<(), Doubt> {
        for _ in 0..ATTEMPTS_MAX {
            let node = self.node()?;
            let elsewhere = Vec::from_iter(page.iter().filter(|(place, record)| !node.holds_as_home(place, record)));
            let reads = elsewhere
                .into_iter()
                .map(|(place, record)| node.half_holds(place, record));
            let answers = node.inner.runtime.block_on(join_all(reads));
            if answers.contains(&Some(false)) {
                // First checks that the surviving half still serves, as one of its disks may have failed during the
                // reads.
                return self.node().and(Err(Doubt::Because("it has a write that they lack")));
            }
            if !answers.contains(&None) {
                return Ok(());
            }
            drop(node);
            std::thread::sleep(RETRY_PAUSE);
        }
        Err(Doubt::Because("they cannot read one of its keys"))
    }
}

impl RunningNode {
    /// Whether this node's copy of a key has all writes of a lost disk's record, which usually saves a request. Blocks.
    fn holds_as_home(&self, place: &Place, record: &Record) -> bool {
        let settings = self.client.registry().settings_of(place.bucket);
        let is_home =
            settings.is_some_and(|settings| self.layout().is_home(self.node(), place.partition, settings.copies()));
        let row = is_home
            .then(|| self.inner.engine.get(Space::Rows, &place.row_key()).ok()?)
            .flatten();
        let own = row.and_then(|row| decode_row(row).ok());
        own.is_some_and(|(_, own)| Guarantor::adds_nothing(record, &own))
    }

    /// Whether the surviving half of the disks has all writes of a lost disk's record. `None`: the read has failed.
    async fn half_holds(&self, place: &Place, record: &Record) -> Option<bool> {
        let registry = self.client.registry();
        let settings = match place.bucket {
            SYSTEM_BUCKET => system_settings(self.layout().members().len()),
            // Records of a deleted bucket whose name was reused count as present, because no client can read them.
            bucket if registry.is_past(bucket) => return Some(true),
            bucket => registry.settings_of(bucket)?,
        };
        let get = Get {
            settings,
            key: place.object_key(),
            r: None,
            bodies: WantedBodies::None,
            version: Some(place.version),
        };
        let (got, gap) = self.client.whole_get(get).await.ok()?;
        let is_held = Guarantor::adds_nothing(record, &got.record);
        (is_held || !gap.silent.iter().any(|member| self.is_up(*member))).then_some(is_held)
    }
}
