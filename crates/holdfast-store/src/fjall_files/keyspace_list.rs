//! Checks for missing keyspaces before fjall opens the database.
//!
//! fjall treats a keyspace without the file `current` as one whose creation was interrupted, and removes it, as it does
//! with a keyspace that is not on its list. The list is keyspace 0. If that has no `current`, fjall begins a new list
//! and removes every row. A file system repair or a partial restore that lost one small file must not end like that.
//!
//! The list also says which keyspaces there must be, whatever version of this program created them. fjall adds a name
//! only after the keyspace is on the disk, so no crash leaves a name without a keyspace.
//!
//! **Weak**: where fjall keeps its list may change. `tests/it/open.rs` would then fail.

use std::collections::BTreeMap;
use std::path::Path;

use lsm_tree::{AbstractTree, Config, Guard, SeqNo, SequenceNumberCounter};

use super::manifest::{CURRENT_FILE, numbered_files};
use crate::open_error::OpenError;

/// Refuses a database in which a keyspace or fjall's list of them is missing, because fjall would remove rows or
/// recreate the keyspace empty.
pub(super) fn check(directory: &Path, is_new: bool) -> Result<(), OpenError> {
    let keyspaces = directory.join("keyspaces");
    let list = keyspaces.join("0");
    let has_list = exists(&list.join(CURRENT_FILE))?;
    // Only a new database whose creation was interrupted may lack the list of keyspaces, and it then has no other
    // keyspace either.
    if !has_list && (!is_new || holds_any(&keyspaces)?) {
        return Err(OpenError::damaged(&list, "the list of keyspaces is missing"));
    }
    if is_new {
        return Ok(());
    }
    refuse_unfinished(&keyspaces, &list)
}

/// Refuses a store that lacks a keyspace which is on fjall's list.
fn refuse_unfinished(keyspaces: &Path, list: &Path) -> Result<(), OpenError> {
    let listed = read(list).map_err(|error| OpenError::from_fjall(list, error.into()))?;
    if listed.is_empty() {
        return Err(OpenError::damaged(list, "the list of keyspaces is empty"));
    }
    // Groups the keyspaces by name, because a crash during the very first start may have listed a name twice, the first
    // time unfinished.
    let mut finished: BTreeMap<&str, bool> = BTreeMap::new();
    for (number, name) in &listed {
        let is_finished = exists(&keyspaces.join(number.to_string()).join(CURRENT_FILE))?;
        *finished.entry(name.as_str()).or_default() |= is_finished;
    }
    match finished.iter().find(|(_, is_finished)| !**is_finished) {
        Some((name, _)) => Err(OpenError::damaged(
            keyspaces,
            format!("the keyspace `{name}` is missing"),
        )),
        None => Ok(()),
    }
}

fn exists(path: &Path) -> Result<bool, OpenError> {
    path.try_exists().map_err(|error| OpenError::from_io(path, error))
}

/// Whether the database has any keyspace other than number 0, which is fjall's list of keyspaces.
fn holds_any(keyspaces: &Path) -> Result<bool, OpenError> {
    let found = numbered_files(keyspaces, "").map_err(|error| OpenError::from_io(keyspaces, error))?;
    Ok(found.iter().any(|(number, _)| *number != 0))
}

/// Reads the number and name of each keyspace from fjall's list of keyspaces.
fn read(list: &Path) -> lsm_tree::Result<Vec<(u64, String)>> {
    let (written, visible) = (SequenceNumberCounter::default(), SequenceNumberCounter::default());
    let tree = Config::new(list, written, visible).open()?;
    let mut keyspaces = Vec::new();
    for row in tree.prefix(b"n", SeqNo::MAX, None) {
        let (key, name) = row.into_inner()?;
        // A key in fjall's list is the letter `n` followed by the keyspace's number, big-endian.
        let number: Option<[u8; 8]> = key.get(1..).and_then(|number| number.try_into().ok());
        let number = number.ok_or(lsm_tree::Error::Unrecoverable)?;
        keyspaces.push((u64::from_be_bytes(number), String::from_utf8_lossy(&name).into_owned()));
    }
    Ok(keyspaces)
}
