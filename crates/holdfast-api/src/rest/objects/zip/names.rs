//! Turns keys into the names of zip entries.
//!
//! **Invariants**: no name leaves the folder into which the archive is extracted, on Unix or on Windows. No two files
//! have one name, and no file has the name of a folder. A path that needs no change keeps its name.
//!
//! **Weak**: names that differ only in case, and names that Windows reserves, are left to the program that extracts.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::Bound;

use holdfast_text::escape::escape_control;

/// Names the entries of one archive.
pub(super) struct EntryNames<'a> {
    /// The paths of all objects in the archive, sorted.
    paths: &'a [Box<str>],
    /// The sanitized forms of the paths that would be unsafe to extract.
    repaired: BTreeSet<String>,
    /// The entry names that were given out and differ from their objects' paths.
    given: HashSet<String>,
    /// The last suffix number tried for each name. Without it, many keys with one safe form would take quadratic time.
    numbers: HashMap<String, u32>,
}

impl<'a> EntryNames<'a> {
    pub(super) fn new(sorted_paths: &'a [Box<str>]) -> Self {
        let repaired = sorted_paths.iter().filter_map(|path| match safe_path(path) {
            Cow::Borrowed(_) => None,
            Cow::Owned(safe) => Some(safe),
        });
        Self {
            paths: sorted_paths,
            repaired: repaired.collect(),
            given: HashSet::new(),
            numbers: HashMap::new(),
        }
    }

    /// Returns the entry name for a path. An empty object whose key ends in a slash becomes a folder, or `None` if
    /// another entry is that folder already.
    pub(super) fn name(&mut self, path: &'a str, size: u64) -> Option<Cow<'a, str>> {
        let safe = safe_path(path);
        match (safe.ends_with('/'), size, safe) {
            (true, 0, Cow::Owned(safe)) => {
                (!self.is_path(&safe) && self.given.insert(safe.clone())).then_some(safe.into())
            }
            (true, 0, safe) => Some(safe),
            (true, _, safe) => Some(self.unused(&format!("{safe}_")).into()),
            (false, _, Cow::Borrowed(safe)) if !self.is_folder(safe) => Some(safe.into()),
            (false, _, safe) => Some(self.unused(&safe).into()),
        }
    }

    /// A file name that nothing else has: the wanted one, or else one like `cat (2).jpg`.
    pub(super) fn unused(&mut self, wanted: &str) -> String {
        let leaf = wanted.rfind('/').map_or(0, |slash| slash + 1);
        let dot = wanted.rfind('.').filter(|dot| *dot > leaf);
        let (stem, ending) = wanted.split_at(dot.unwrap_or(wanted.len()));
        let mut name = wanted.to_owned();
        while self.is_path(&name) || self.is_folder(&name) || self.given.contains(&name) {
            let number = self.numbers.entry(wanted.to_owned()).or_insert(1);
            *number += 1;
            name = format!("{stem} ({number}){ending}");
        }
        self.given.insert(name.clone());
        name
    }

    fn is_path(&self, name: &str) -> bool {
        self.paths.binary_search_by(|path| (**path).cmp(name)).is_ok()
    }

    fn is_folder(&self, name: &str) -> bool {
        let folder = format!("{name}/");
        let next_path = self.paths.get(self.paths.partition_point(|path| **path < *folder));
        let from_folder = (Bound::Included(folder.as_str()), Bound::Unbounded);
        let next_repaired = self.repaired.range::<str, _>(from_folder).next();
        next_path.is_some_and(|path| path.starts_with(&folder))
            || next_repaired.is_some_and(|path| path.starts_with(&folder))
    }
}

/// Replaces by `_` all in a path that an extracting program could interpret as more than a name.
fn safe_path(path: &str) -> Cow<'_, str> {
    let (inner, slash) = path.strip_suffix('/').map_or((path, ""), |inner| (inner, "/"));
    let safe = inner.split('/').map(safe_segment).collect::<Vec<_>>().join("/") + slash;
    if safe == path { path.into() } else { safe.into() }
}

fn safe_segment(segment: &str) -> Cow<'_, str> {
    // Windows drops trailing dots and spaces, so `.. ` is as dangerous as `..`. An empty first segment is the root.
    if segment.bytes().all(|byte| matches!(byte, b'.' | b' ')) {
        return "_".repeat(segment.len().max(1)).into();
    }
    let is_unsafe = |c: char| {
        let is_escaped = || matches!(escape_control(c.encode_utf8(&mut [0; 4])), Cow::Owned(_));
        c == '\\' || c.is_control() || (!c.is_ascii() && is_escaped())
    };
    let mut safe = Cow::Borrowed(segment);
    if segment.contains(is_unsafe) {
        safe = segment.replace(is_unsafe, "_").into();
    }
    // Replaces a colon after the first letter, because `C:` names a drive on Windows.
    if safe.as_bytes().get(1) == Some(&b':') {
        safe = safe.replacen(':', "_", 1).into();
    }
    safe
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(paths: &[&str]) -> Vec<String> {
        let mut sorted: Vec<Box<str>> = paths.iter().map(|path| (*path).into()).collect();
        sorted.sort();
        let mut names = EntryNames::new(&sorted);
        let named = paths.iter().filter_map(|path| names.name(path, 0));
        named.map(Cow::into_owned).collect()
    }

    #[test]
    fn no_name_leaves_the_folder() {
        for (path, name) in [
            ("a/b.txt", "a/b.txt"),
            ("12:30 ü..x/", "12:30 ü..x/"),
            ("../../etc/passwd", "__/__/etc/passwd"),
            ("/etc//passwd", "_/etc/_/passwd"),
            ("..\\..\\x", ".._.._x"),
            ("a/.. /.", "a/___/_"),
            ("C:/x", "C_/x"),
            ("a\0b\n\u{202e}c", "a_b__c"),
            ("/", "_/"),
        ] {
            assert_eq!(names(&[path]), [name]);
        }
    }

    #[test]
    fn every_file_has_a_name_of_its_own() {
        assert_eq!(names(&["a", "a/b", "a (2)"]), ["a (3)", "a/b", "a (2)"]);
        assert_eq!(names(&["a\n.x", "a\t.x", "a_.x"]), ["a_ (2).x", "a_ (3).x", "a_.x"]);
        assert_eq!(names(&["__", "../x"]), ["__ (2)", "__/x"]);
        assert_eq!(names(&["../", "__/"]), ["__/"]);
        assert_eq!(EntryNames::new(&[]).name("full/", 1).unwrap(), "full/_");
    }
}
