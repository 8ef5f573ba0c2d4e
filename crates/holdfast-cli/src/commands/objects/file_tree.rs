//! Maps files below a directory to keys below a prefix, and back.
//!
//! **Invariant**: no key leads to a file outside the target directory.

use std::path::{Component, Path, PathBuf};

use holdfast_terminal::failure::Failure;

/// Appends a slash to a key prefix, unless it is empty or ends with one.
pub fn as_folder(key: &str) -> String {
    if key.is_empty() || key.ends_with('/') {
        key.to_owned()
    } else {
        format!("{key}/")
    }
}

pub fn join_key(prefix: &str, rest: &str) -> String {
    format!("{}{rest}", as_folder(prefix))
}

/// Converts a relative path into an object key. Fails if it is not UTF-8.
pub fn key_of(path: &Path) -> Result<String, Failure> {
    let mut parts = Vec::new();
    for part in path.components() {
        let Component::Normal(part) = part else { continue };
        let part = part.to_str().ok_or_else(|| {
            Failure::usage(
                format!("the name of {} is not UTF-8", path.display()),
                "rename the file: keys are UTF-8",
            )
        })?;
        parts.push(part);
    }
    Ok(parts.join("/"))
}

/// The path of a key below the target directory.
pub fn path_below(base: &str, key: &str) -> Result<PathBuf, Failure> {
    let rest = key.strip_prefix(base).unwrap_or(key);
    let path = Path::new(rest);
    // Also rejects empty segments: `a//b` and `a/b` are different keys, but would be the same file.
    let inside = rest.split('/').all(|part| !matches!(part, "" | "." | ".."));
    if !inside || rest.contains('\0') {
        return Err(Failure::new(
            format!("the key `{key}` is not a valid path below the target directory"),
            "copy this object by itself, to a file name of your choice",
        ));
    }
    Ok(path.to_owned())
}

/// The length of a file that is to be copied.
pub fn file_size(path: &Path) -> Result<u64, Failure> {
    let found =
        std::fs::metadata(path).map_err(|error| Failure::io(format!("{} cannot be read", path.display()), &error))?;
    if found.is_dir() {
        return Err(Failure::usage(
            format!("{} is a directory", path.display()),
            "add -r to copy everything in it",
        ));
    }
    Ok(found.len())
}

/// The reason that a copy prints for a directory entry that it skips.
pub const NO_FILE: &str = "it is not a regular file, or a link to a directory, or a broken link";

/// The content of a directory and its subdirectories, in order.
#[derive(Debug, Default)]
pub struct FileTree {
    /// The regular files in the tree, and the symbolic links to files.
    pub files: Vec<PathBuf>,
    /// Entries that are not copied: links to directories, which may loop, broken links, pipes, sockets and devices.
    pub left_out: Vec<PathBuf>,
}

/// Lists a directory recursively. It fails on any unreadable entry, which would otherwise look deleted.
pub fn walk(directory: &Path) -> Result<FileTree, Failure> {
    let mut tree = FileTree::default();
    add_directory(directory, &mut tree)?;
    Ok(tree)
}

fn add_directory(directory: &Path, tree: &mut FileTree) -> Result<(), Failure> {
    let read_failed = |error| Failure::io(format!("{} cannot be read", directory.display()), &error);
    let mut entries: Vec<_> = std::fs::read_dir(directory)
        .map_err(read_failed)?
        .collect::<Result<_, _>>()
        .map_err(read_failed)?;
    entries.sort_by_cached_key(std::fs::DirEntry::file_name);
    for entry in entries {
        let path = entry.path();
        let kind = entry.file_type().map_err(read_failed)?;
        if kind.is_dir() {
            add_directory(&path, tree)?;
            continue;
        }
        // A regular file needs no `stat` here, because the callers read its length themselves.
        if kind.is_file() {
            tree.files.push(path);
            continue;
        }
        match std::fs::metadata(&path) {
            Ok(found) if found.is_file() => tree.files.push(path),
            Ok(_) => tree.left_out.push(path),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => tree.left_out.push(path),
            Err(error) => return Err(Failure::io(format!("{} cannot be read", path.display()), &error)),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trees_keep_their_shape() {
        assert_eq!(join_key("2026", "a/kelp.jpg"), "2026/a/kelp.jpg");
        assert_eq!(join_key("2026/", "kelp.jpg"), "2026/kelp.jpg");
        assert_eq!(join_key("", "kelp.jpg"), "kelp.jpg");
        assert_eq!(key_of(Path::new("./a/kelp.jpg")).expect("utf-8"), "a/kelp.jpg");
    }

    /// An unreadable file looked like a missing one, and `sync --delete` deleted its copy.
    #[test]
    fn what_is_no_file_is_told_and_not_forgotten() {
        let mut name = [0_u8; 8];
        getrandom::fill(&mut name).expect("random");
        let directory = std::env::temp_dir().join(format!("holdfast-tree-{:016x}", u64::from_ne_bytes(name)));
        std::fs::create_dir_all(directory.join("a")).expect("makes");
        std::fs::write(directory.join("a/kelp"), b"x").expect("writes");
        let link = |to: &str, name: &str| std::os::unix::fs::symlink(to, directory.join(name)).expect("links");
        link("a", "b");
        link("a/kelp", "c");
        link("not mounted", "d");
        let path_below = |paths: Vec<PathBuf>| -> Vec<String> {
            let name = |path: &PathBuf| key_of(path.strip_prefix(&directory).expect("below")).expect("utf-8");
            paths.iter().map(name).collect()
        };
        let tree = walk(&directory).expect("readable");
        assert_eq!(path_below(tree.files), ["a/kelp", "c"]);
        assert_eq!(path_below(tree.left_out), ["b", "d"]);
        std::fs::remove_dir_all(&directory).expect("removes");
    }

    #[test]
    fn no_key_leaves_the_target_directory() {
        assert_eq!(path_below("x/", "x/a/b").expect("inside"), Path::new("a/b"));
        for key in [
            "x/../../etc/passwd",
            "x//etc/passwd",
            "x/",
            "/etc/passwd",
            "x/./a/../b",
            "x/a\0b",
            "x/a//b",
            "x/a/",
        ] {
            assert!(path_below("x/", key).is_err(), "{key}");
        }
    }
}
