//! Describes damage in a file of an old store, and which rows are lost by it.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::open_error::OpenError;
use crate::rows_link::{RowsLink, generation_of};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Damage {
    pub path: PathBuf,
    pub what: String,
    pub loss: RowLoss,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RowLoss {
    /// No rows were lost by this damage to a file of the store.
    None,
    /// Rows of any age may have been lost by this damage to a file of the store.
    Rows,
    /// The writes in one part of the journal may be lost. `before` and `after` are the values of the nearest rows of
    /// `Space::Rows` around that gap, from which the core can date it.
    Writes {
        before: Option<Bytes>,
        after: Option<Bytes>,
    },
}

impl Damage {
    pub(crate) fn new(path: &Path, what: impl Into<String>, loss: RowLoss) -> Self {
        let (path, what) = (path.to_owned(), what.into());
        Self { path, what, loss }
    }

    pub(crate) fn of_error(path: &Path, error: OpenError, loss: RowLoss) -> Self {
        match error {
            OpenError::Damaged { path, what } => Self { path, what, loss },
            other => Self::new(path, other.to_string(), loss),
        }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path.display(), self.what)
    }
}

/// Reports rows on a metadata device that may lack writes, because their generation is unknown or older than the data
/// disk's. Neither locks nor writes.
pub(super) fn doubt_on_age(root: &Path) -> Option<Damage> {
    let link = RowsLink::read(root).ok().filter(|link| link.home != root)?;
    let what = match generation_of(&link.home) {
        None => "its file OWNER is lost or damaged, so the rows may be from an old snapshot",
        Some(of_rows) if of_rows + 1 < link.generation => "its rows are older than their data disk",
        Some(_) => return None,
    };
    Some(Damage::new(&link.home, what, RowLoss::Rows))
}

/// The damage that reads have met so far. Each finding is kept once, however often it is met.
#[derive(Default)]
pub(super) struct Findings(Mutex<BTreeMap<(PathBuf, String), RowLoss>>);

impl Findings {
    pub(super) fn add(&self, Damage { path, what, loss }: Damage) {
        self.0.lock().insert((path, what), loss);
    }

    pub(super) fn note(&self, path: &Path, what: impl Into<String>, loss: RowLoss) {
        self.add(Damage::new(path, what, loss));
    }

    pub(super) fn list(&self) -> Vec<Damage> {
        let found = self.0.lock();
        let damage = |((path, what), loss): (&(PathBuf, String), &RowLoss)| Damage::new(path, what, loss.clone());
        found.iter().map(damage).collect()
    }
}
