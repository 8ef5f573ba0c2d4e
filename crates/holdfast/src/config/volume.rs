//! The two layouts of a volume: a node keeps its files directly in it, or in its subdirectory `.holdfast`. The second
//! leaves all other names free for directories that stand for buckets, of which one may be called `store`.
//!
//! **Invariant:** a node is found in either layout, whichever the settings name. Otherwise an empty cluster would be
//! founded beside it.

use std::path::{Path, PathBuf};

/// The name of the data directory within a volume, if a node's files are nested.
pub const NESTED_DIRECTORY: &str = ".holdfast";

/// Whether a node has used `data` itself. Subdirectories that are merely named like a node's do not count.
pub fn holds_node(data: &Path) -> bool {
    let has = |name: &&str| data.join(name).exists();
    let begun = ["identity", "identity.founding", "identity.joining", "store"];
    data.join("identity/node.key").is_file() || (data.join("lock").is_file() && begun.iter().any(has))
}

/// The volume that contains `data`, or `None` unless `data` is a nested `.holdfast` directory.
pub fn volume_around(data: &Path) -> Option<&Path> {
    let parent = data.parent().filter(|parent| !parent.as_os_str().is_empty());
    parent.filter(|_| data.ends_with(NESTED_DIRECTORY))
}

/// Finds a node's files: in `configured`, unless only the volume's other layout holds a node. May hang on a dead disk.
pub fn locate(configured: &Path) -> PathBuf {
    let other = volume_around(configured).map_or_else(|| configured.join(NESTED_DIRECTORY), Path::to_owned);
    if !holds_node(configured) && holds_node(&other) {
        other
    } else {
        configured.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_found_in_either_layout_and_a_bucket_is_no_node() {
        let volume = std::env::temp_dir().join(format!("holdfast-layouts-{}", std::process::id()));
        let nested = volume.join(NESTED_DIRECTORY);
        let found = || [locate(&volume), locate(&nested)];
        for data in [&volume, &nested] {
            std::fs::create_dir_all(data.join("store")).expect("makes");
            std::fs::create_dir_all(data.join("identity")).expect("makes");
        }
        assert_eq!(found(), [volume.clone(), nested.clone()]);
        for data in [&volume, &nested] {
            std::fs::write(data.join("lock"), "").expect("writes");
            assert_eq!(found(), [data.clone(), data.clone()]);
            std::fs::remove_file(data.join("lock")).expect("removes");
        }
        std::fs::remove_dir_all(&volume).expect("cleans up");
    }
}
