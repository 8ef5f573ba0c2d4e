//! Warns of input that is valid, but probably not meant: an odd prefix, or a name that nothing has.
//!
//! These are no errors, because keys may contain any character, and a bucket may be created later. Servers, commands
//! and `apply` all take the wording from here. `prefixInput` in the console's `form.js` repeats it for prefixes.

use crate::model::addresses::path_in;

/// Longer input is cut before it is compared with all known words, because that would only cost time.
const WORD_CHARS_MAX: usize = 200;
/// A shorter word begins too many others, and one edit turns it into another, such as `mv` into `mb`.
const WORD_CHARS_MIN: usize = 3;
/// A misspelling may have one edit for each four of its characters. An edit inserts, deletes or replaces a character,
/// or swaps two neighbours (Damerau-Levenshtein distance).
const CHARS_PER_EDIT: usize = 4;

const PREFIX_START: &str = "the prefix \"";
const UNKNOWN: &str = " does not exist; ";

/// Warns of a prefix that covers other keys than it seems to. A folder such as `web/` and the empty prefix get `None`.
pub fn prefix_warning(prefix: &str) -> Option<String> {
    let address = path_in(prefix).map(|path| path.split_once('/').map_or("", |(_, key)| key));
    let why = if address.is_some() {
        "is the beginning of a key, and takes no address".to_owned()
    } else if prefix.contains(['*', '?']) {
        "has no wildcards, so * and ? match only themselves".to_owned()
    } else if prefix.starts_with('/') || prefix.starts_with("./") {
        "is no path, so it covers only keys that begin with that slash".to_owned()
    } else if !prefix.is_empty() && !prefix.ends_with('/') {
        format!("is no folder, so it also covers keys such as \"{prefix}-other/a\"")
    } else {
        return None;
    };
    let fixed = address.unwrap_or(prefix).split(['*', '?']).next().unwrap_or_default();
    let advice = match fixed.trim_start_matches("./").trim_matches('/') {
        "" => "for all objects, leave it out".to_owned(),
        folder => format!("for a folder, write \"{folder}/\""),
    };
    Some(format!("{PREFIX_START}{prefix}\" {why}; {advice}"))
}

/// Warns that rights name a `bucket` or `user` that does not exist, and suggests the nearest of the `known` ones.
pub fn unknown_name_warning<'a>(kind: &str, name: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    match close_word(name, known) {
        Some(nearest) => format!("the {kind} {name}{UNKNOWN}did you mean {nearest}?"),
        None => format!("the {kind} {name}{UNKNOWN}check its name, or create it"),
    }
}

/// Whether a warning comes from this module.
pub fn is_slip(warning: &str) -> bool {
    let after_name = || Some(&warning[warning.match_indices(' ').nth(2)?.0..]);
    warning.starts_with(PREFIX_START) || after_name().is_some_and(|rest| rest.starts_with(UNKNOWN))
}

/// The known word that was most probably meant by `word`.
pub fn close_word<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    close_words(word, known).first().copied()
}

/// The known words that begin with `word`, or that it misspells slightly, nearest first. Case is ignored.
///
/// Every "did you mean" for a word follows this rule. It is strict, because no suggestion is better than a wrong one.
pub fn close_words<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let word: String = word.to_lowercase().chars().take(WORD_CHARS_MAX).collect();
    let chars = word.chars().count();
    let if_close = |known: &'a str| {
        let lower = known.to_lowercase();
        let edits = strsim::damerau_levenshtein(&lower, &word);
        let is_similar = lower.starts_with(&word) || edits <= (chars / CHARS_PER_EDIT).max(1);
        (edits == 0 || (chars >= WORD_CHARS_MIN && is_similar)).then_some((edits, known))
    };
    let mut close = Vec::from_iter(known.into_iter().filter_map(if_close));
    close.sort_unstable();
    close.into_iter().map(|(_, known)| known).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_close_to_its_completions_and_to_slight_misspellings() {
        let known = ["mb", "lock", "status", "stat", "versioning"];
        for (word, close) in [
            ("MB", &["mb"][..]),
            ("sta", &["stat", "status"]),
            ("stauts", &["status"]),
            ("verisonning", &["versioning"]),
            ("mv", &[]),
            ("unlock", &[]),
            ("", &[]),
        ] {
            assert_eq!(close_words(word, known), close, "{word}");
        }
    }
}
