//! Turns the values of `--data` into a list of directories.
//!
//! Variables, configuration files and unit files pass no shell, so braces are expanded here:
//! `{1..12}` and `{a,b}` as in bash, and `{1...12}` as in MinIO. Spaces and other commas belong to
//! the path. A path that exists as it is written is not expanded, because earlier releases took
//! every path literally.
//!
//! **Weak:** paths are compared as text, because resolving a link on a dead disk can hang. The
//! launcher finds two names of one directory later (rule K1).

use std::path::{Path, PathBuf};

use holdfast_core::layout::MEMBERS_MAX;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::flags::local_path;
use serde::{Deserialize, Deserializer};

const DEFAULT_DIRECTORY: &str = "holdfast-data";
/// The longest value of `--data`: Linux's `PATH_MAX`. The limit also bounds the work of a brace expansion.
const PATTERN_BYTES_MAX: usize = 4_096;

/// Expands the values of `--data` into directories, in their order. Returns at least one.
pub fn data_directories(values: Option<&[PathBuf]>) -> Result<Vec<PathBuf>, Failure> {
    match values {
        None => Ok(vec![PathBuf::from(DEFAULT_DIRECTORY)]),
        Some(values) => expand_all(values, &Path::exists),
    }
}

/// Reads the key `data` of a configuration file.
pub fn one_or_several<'de, D: Deserializer<'de>>(file: D) -> Result<Option<Vec<PathBuf>>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a path, or a list of paths")]
    enum Written {
        One(PathBuf),
        Several(Vec<PathBuf>),
    }
    Ok(Some(match Written::deserialize(file)? {
        Written::One(path) => vec![path],
        Written::Several(paths) => paths,
    }))
}

fn expand_all(values: &[PathBuf], exists: &dyn Fn(&Path) -> bool) -> Result<Vec<PathBuf>, Failure> {
    let mut directories = Vec::new();
    for value in values {
        match value.to_str() {
            Some(text) if text.len() > PATTERN_BYTES_MAX => {
                return Err(Failure::usage(
                    format!("a value of --data is longer than {PATTERN_BYTES_MAX} bytes"),
                    "give each directory as a value of its own",
                ));
            }
            Some(text) if is_url(text) && !exists(value) => {
                return Err(Failure::usage(
                    format!("--data takes directories of this machine, and {text} is a URL"),
                    "give each machine its own directories, as in --data /mnt/d{1..4}, and connect the machines with \
                     --cluster-of and --join",
                ));
            }
            Some(text) if first_group(text).is_some() && !exists(value) => directories.extend(expand(text)?),
            _ => directories.push(value.clone()),
        }
        if directories.len() > MEMBERS_MAX {
            return Err(too_many());
        }
    }
    let directories = directories.iter().map(local_path).collect::<Result<Vec<_>, _>>()?;
    check_distinct(&directories)?;
    Ok(directories)
}

fn is_url(text: &str) -> bool {
    text.starts_with("http://") || text.starts_with("https://")
}

fn too_many() -> Failure {
    Failure::usage(
        format!("--data names more than {MEMBERS_MAX} directories"),
        format!("name fewer: each is a member, and a cluster has at most {MEMBERS_MAX} members"),
    )
}

fn expand(pattern: &str) -> Result<Vec<PathBuf>, Failure> {
    let mut expanded = Vec::new();
    let mut pending = vec![pattern.to_owned()];
    while let Some(text) = pending.pop() {
        match first_group(&text) {
            None => expanded.push(PathBuf::from(text)),
            Some((before, choices, after)) => {
                pending.extend(choices.iter().rev().map(|choice| format!("{before}{choice}{after}")));
            }
        }
        // Each pending pattern yields at least one directory, so an expansion that is too large is refused early.
        if expanded.len() + pending.len() > MEMBERS_MAX {
            return Err(too_many());
        }
    }
    Ok(expanded)
}

/// Splits `text` at the first braces that hold a list or a range. Other braces are part of a name.
fn first_group(text: &str) -> Option<(&str, Vec<String>, &str)> {
    text.match_indices('{').find_map(|(open, _)| {
        let (items, after) = split_items(&text[open + 1..])?;
        let choices = match items[..] {
            [only] => range(only)?,
            _ => items.into_iter().map(str::to_owned).collect(),
        };
        Some((&text[..open], choices, after))
    })
}

/// Splits the rest of a brace list, such as `a,b}/x`, into its items and the text after the closing brace.
fn split_items(text: &str) -> Option<(Vec<&str>, &str)> {
    let (mut items, mut start, mut depth) = (Vec::new(), 0, 0_usize);
    for (at, byte) in text.bytes().enumerate() {
        match (byte, depth) {
            (b'{', _) => depth += 1,
            (b',' | b'}', 0) => {
                items.push(&text[start..at]);
                start = at + 1;
                if byte == b'}' {
                    return Some((items, &text[start..]));
                }
            }
            (b'}', _) => depth -= 1,
            _ => {}
        }
    }
    None
}

/// Expands a range such as `1..12`, `01...12` or `b..m`. A range that is too long stops one past `MEMBERS_MAX`.
fn range(text: &str) -> Option<Vec<String>> {
    let (first, last) = text.split_once("...").or_else(|| text.split_once(".."))?;
    let steps = |from: u64, to: u64| {
        let counted = (0..=from.abs_diff(to)).take(MEMBERS_MAX + 1);
        counted.map(move |step| if from <= to { from + step } else { from - step })
    };
    if let (&[from], &[to]) = (first.as_bytes(), last.as_bytes())
        && (from.is_ascii_lowercase() && to.is_ascii_lowercase()
            || from.is_ascii_uppercase() && to.is_ascii_uppercase())
    {
        let letters = steps(from.into(), to.into()).filter_map(|code| u8::try_from(code).ok());
        return Some(letters.map(|letter| char::from(letter).to_string()).collect());
    }
    let is_padded = [first, last].iter().any(|end| end.len() > 1 && end.starts_with('0'));
    let width = if is_padded { first.len().max(last.len()) } else { 0 };
    let numbers = steps(first.parse().ok()?, last.parse().ok()?);
    Some(numbers.map(|number| format!("{number:0width$}")).collect())
}

fn check_distinct(directories: &[PathBuf]) -> Result<(), Failure> {
    const ADVICE: &str = "name one directory on each disk";
    if directories.len() == 1 {
        return Ok(());
    }
    if directories.is_empty() || directories.iter().any(|path| path.as_os_str().is_empty()) {
        return Err(Failure::usage("--data is empty, or has an empty entry", ADVICE));
    }
    let absolute = |path: &PathBuf| std::path::absolute(path).unwrap_or_else(|_| path.clone());
    let mut sorted: Vec<PathBuf> = directories.iter().map(absolute).collect();
    // Paths sort by their components, so a directory comes right before its contents.
    sorted.sort();
    for (outer, inner) in sorted.iter().zip(&sorted[1..]) {
        let what = match inner.strip_prefix(outer) {
            Ok(rest) if rest.as_os_str().is_empty() => format!("--data names {} twice", outer.display()),
            Ok(rest) if !rest.starts_with("..") => {
                format!("--data names {}, and {} inside it", outer.display(), inner.display())
            }
            _ => continue,
        };
        return Err(Failure::usage(what, ADVICE));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(values: &[&str]) -> Result<String, String> {
        let values: Vec<PathBuf> = values.iter().map(PathBuf::from).collect();
        let directories = expand_all(&values, &|path| path == Path::new("/old{1..2}")).map_err(|why| why.what)?;
        let shown: Vec<_> = directories.iter().map(|path| path.to_string_lossy()).collect();
        Ok(shown.join("|"))
    }

    #[test]
    fn braces_expand_as_in_bash_and_minio() {
        for (pattern, expected) in [
            ("/d{1..3}", "/d1|/d2|/d3"),
            ("/d{9...11}/x", "/d9/x|/d10/x|/d11/x"),
            ("/d{09...11}", "/d09|/d10|/d11"),
            ("/d{2..0}", "/d2|/d1|/d0"),
            ("/sd{b..d}", "/sdb|/sdc|/sdd"),
            ("/{1..2}/{a,b}", "/1/a|/1/b|/2/a|/2/b"),
            ("{/var/old,/d{1..2}}", "/var/old|/d1|/d2"),
            ("/{x}/é{1..2}", "/{x}/é1|/{x}/é2"),
        ] {
            assert_eq!(listed(&[pattern]).as_deref(), Ok(expected));
        }
        assert_eq!(listed(&["/z", "/d{1..2}"]).as_deref(), Ok("/z|/d1|/d2"));
        assert_eq!(listed(&["/d{1..255}"]).expect("fits").split('|').count(), 255);
    }

    #[test]
    fn paths_of_earlier_releases_stay_one_directory() {
        for path in [
            "/my data",
            "/a,b",
            "/old{1..2}",
            "/{x}",
            "/{1..",
            "/}{",
            "/{1..b}",
            "/a..b",
        ] {
            assert_eq!(listed(&[path]).as_deref(), Ok(path));
        }
    }

    #[test]
    fn refusals_name_their_cause() {
        let (doubling, long) = ("{a,b}".repeat(800), "{".repeat(5_000));
        let refused: [(&[&str], &str); 10] = [
            (&["/d{1..3}", "/d2/"], "/d2 twice"),
            (&["/d1/x", "/d1-b", "/d1"], "/d1/x inside"),
            (&["http://minio{1...4}/d{1...4}"], "is a URL"),
            (&["/d{1..256}"], "more than 255"),
            (&["/d{0..18446744073709551615}"], "more than 255"),
            (&["/d{1..200}", "/e{1..200}"], "more than 255"),
            (&[&doubling], "more than 255"),
            (&[&long], "longer than"),
            (&["{/a,}"], "empty"),
            (&[], "empty"),
        ];
        for (values, cause) in refused {
            let what = listed(values).expect_err(cause);
            assert!(what.contains(cause), "{what}");
        }
    }
}
