//! Warns of input that is valid, but probably not meant: an odd prefix, or a name that nothing has.
//!
//! These are no errors, because keys may contain any character, and a bucket may be created later. Servers, commands
//! and `apply` all take the wording from here. `prefixInput` in the console's `form.js` repeats it for prefixes.

use crate::model::addresses::path_in;

/// Longer input is cut before it is compared with all known words, because that would only cost time.
const WORD_CHARS_MAX: usize = 200;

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

/// The known word of which `word` is probably a misspelling.
pub fn close_word<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let word: String = word.to_lowercase().chars().take(WORD_CHARS_MAX).collect();
    let distance = |known: &str| strsim::damerau_levenshtein(&known.to_lowercase(), &word);
    let (distance, nearest) = known.into_iter().map(|known| (distance(known), known)).min()?;
    (distance <= word.len().div_ceil(3)).then_some(nearest)
}
