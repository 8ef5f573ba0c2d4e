//! Selects the paths that `sync` copies and deletes: all, except those that match an `--exclude`
//! and no `--include`.
//!
//! Patterns match the whole relative path. `*` stands for any characters, also slashes, and `?` for
//! one.

#[derive(Debug, Clone, Default)]
pub struct PathFilter {
    pub exclude: Vec<String>,
    pub include: Vec<String>,
}

impl PathFilter {
    /// Builds the filter. An `--exclude` that ends in a slash or a plain name also covers a folder's contents. `*.d`
    /// does not, as it is meant for files. Nor does an `--include`, as rsync's `--include '*/'` selects no files.
    pub fn new(exclude: Vec<String>, include: Vec<String>) -> Self {
        // As in rsync, `./a` and `/a` mean `a` at the top, and `**/a` means it at any depth. Keys may begin with a slash.
        let also_at_top = |pattern: String| {
            let at_top = ["./", "/", "**/"].iter().find_map(|start| pattern.strip_prefix(start));
            let at_top = at_top.filter(|rest| !rest.is_empty()).map(str::to_owned);
            at_top.into_iter().chain([pattern])
        };
        let with_contents = |pattern: String| {
            let may_be_folder = pattern
                .rsplit('/')
                .next()
                .is_some_and(|name| !name.contains(['*', '?']));
            let contents = may_be_folder.then(|| format!("{}/*", pattern.trim_end_matches('/')));
            contents.into_iter().chain([pattern])
        };
        Self {
            exclude: exclude
                .into_iter()
                .flat_map(also_at_top)
                .flat_map(with_contents)
                .collect(),
            include,
        }
    }

    pub fn includes(&self, path: &str) -> bool {
        let any = |patterns: &[String]| patterns.iter().any(|pattern| matches(pattern, path));
        !any(&self.exclude) || any(&self.include)
    }
}

/// Matches a pattern with `*` and `?`. Backtracks only to the last star, so the time is at most the lengths' product.
pub fn matches(pattern: &str, path: &str) -> bool {
    let (pattern, path): (Vec<char>, Vec<char>) = (pattern.chars().collect(), path.chars().collect());
    let (mut at, mut of) = (0, 0);
    let mut star: Option<(usize, usize)> = None;
    while of < path.len() {
        match pattern.get(at) {
            Some('*') => {
                star = Some((at, of));
                at += 1;
            }
            Some(wanted) if *wanted == '?' || *wanted == path[of] => {
                at += 1;
                of += 1;
            }
            _ => {
                let Some((star_at, star_of)) = star else { return false };
                at = star_at + 1;
                of = star_of + 1;
                star = Some((star_at, of));
            }
        }
    }
    pattern[at..].iter().all(|rest| *rest == '*')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stars_and_question_marks() {
        for (pattern, path) in [
            ("*", ""),
            ("*.tmp", "a/b.tmp"),
            ("a/*", "a/b/c"),
            ("a?c", "abc"),
            ("*b*d", "abcbd"),
            ("ü*", "über"),
            ("**", "x"),
        ] {
            assert!(matches(pattern, path), "{pattern} {path}");
        }
        for (pattern, path) in [
            ("*.tmp", "a.tmp.x"),
            ("a?c", "ac"),
            ("", "x"),
            ("a/*", "b/a/c"),
            ("?", ""),
        ] {
            assert!(!matches(pattern, path), "{pattern} {path}");
        }
        let (pattern, path) = ("*a".repeat(200), "a".repeat(5_000) + "b");
        assert!(!matches(&pattern, &path), "and in time");
    }

    /// `--exclude cache/` matched nothing, so `--delete` removed what it was meant to protect.
    #[test]
    fn an_excluded_folder_covers_its_contents() {
        let patterns = PathFilter::new(vec!["cache/".to_owned()], vec!["*/".to_owned()]);
        let paths = ["cache/a", "cache/sub/b", "cache", "cached/a"];
        assert_eq!(paths.map(|path| patterns.includes(path)), [false, false, true, true]);
        for spelling in ["./.git", "/.git", "**/.git"] {
            assert!(!PathFilter::new(vec![spelling.to_owned()], Vec::new()).includes(".git/HEAD"));
        }
        let patterns = PathFilter::new([".git", "*/.git", "*.d"].map(str::to_owned).into(), Vec::new());
        let paths = [".git", ".git/HEAD", "a/.git/HEAD", "a.d", ".gitignore", "conf.d/a"];
        assert_eq!(
            paths.map(|path| patterns.includes(path)),
            [false, false, false, false, true, true]
        );
    }

    #[test]
    fn what_is_included_takes_part_all_the_same() {
        let patterns = PathFilter {
            exclude: vec!["*.log".to_owned(), "cache/*".to_owned()],
            include: vec!["*keep.log".to_owned()],
        };
        let admitted = |path| patterns.includes(path);
        assert!(admitted("a") && admitted("x/keep.log") && admitted("cache"));
        assert!(!admitted("x.log") && !admitted("cache/a"));
        assert!(PathFilter::default().includes("anything"));
    }
}
