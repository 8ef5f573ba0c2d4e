//! Finds the data directory that a typed path means. People also name the store inside one, because errors do, or the
//! mount point of its disk.

use std::path::{Path, PathBuf};

use holdfast_client::shell_quote::quote;
use holdfast_terminal::failure::{Exit, Failure};

use crate::server::unfinished_copy::UnfinishedCopy;

/// How many levels below a mount point `salvage` searches for a data directory, as in `var/lib/holdfast/d1`.
const DEPTH_MAX: u32 = 4;

/// The most entries searched on each level below a path, which may be the root of a large file system.
const ENTRIES_MAX: usize = 10_000;

fn is_data_directory(path: &Path) -> bool {
    let signs = [
        "identity/node",
        "identity/node.key",
        "store/FORMAT",
        "store/segments",
        "store/rows",
    ];
    signs.iter().any(|sign| path.join(sign).exists()) || UnfinishedCopy::at(path).is_some()
}

/// The data directory for each path, without repetitions.
pub fn data_directories(typed: &[PathBuf]) -> Result<Vec<PathBuf>, Failure> {
    let mut found: Vec<PathBuf> = Vec::new();
    for path in typed {
        let data = data_directory(path)?;
        if !found
            .iter()
            .any(|other| other.canonicalize().ok() == data.canonicalize().ok())
        {
            found.push(data);
        }
    }
    Ok(found)
}

fn data_directory(typed: &Path) -> Result<PathBuf, Failure> {
    if is_data_directory(typed) {
        return Ok(typed.to_owned());
    }
    let advice = "name the directory that the server had as --data, and check that its disk is mounted";
    let no_data = |why: &str| Failure::new(format!("{} is no data directory: {why}", typed.display()), advice);
    if let Err(error) = std::fs::read_dir(typed) {
        return Err(no_data(&error.to_string()).exit(Exit::NotFound));
    }
    if let Some(around) = around_store(typed).or_else(|| around_store(&typed.canonicalize().ok()?)) {
        return Ok(around);
    }
    match below(typed).as_slice() {
        [] => Err(no_data("it has neither `identity` nor `store`").exit(Exit::NotFound)),
        [only] => Ok(only.clone()),
        several => {
            let paths = Vec::from_iter(several.iter().map(|path| quote(&path.to_string_lossy()))).join(" ");
            let advice = format!("name those that you mean: {paths}");
            Err(no_data("it holds several").with_advice(advice).exit(Exit::Usage))
        }
    }
}

/// The data directory whose store is this path, or contains it.
fn around_store(path: &Path) -> Option<PathBuf> {
    let parent = path
        .ancestors()
        .find(|ancestor| ancestor.ends_with("store"))?
        .parent()?;
    let parent = if parent.as_os_str().is_empty() {
        Path::new(".")
    } else {
        parent
    };
    is_data_directory(parent).then(|| parent.to_owned())
}

/// The data directories below `top`, on the highest level that has any. Skips links, which may lead to other disks.
fn below(top: &Path) -> Vec<PathBuf> {
    let mut level = vec![top.to_owned()];
    for _ in 0..DEPTH_MAX {
        let entries = level
            .iter()
            .flat_map(std::fs::read_dir)
            .flatten()
            .flatten()
            .take(ENTRIES_MAX);
        let directories = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        level = directories.map(|entry| entry.path()).collect();
        let mut found = Vec::from_iter(level.iter().filter(|path| is_data_directory(path)).cloned());
        if !found.is_empty() {
            found.sort();
            return found;
        }
    }
    Vec::new()
}
