//! How a delimiter groups keys, and where a listing continues after a page (rule Q4).

use alloc::format;
use alloc::string::String;

use crate::wire::request::{List, ListOutcome, Listed, PageEntry};

/// A key's *group*, which is S3's common prefix: the key up to and including the first delimiter after the prefix.
pub(crate) fn group_of<'a>(key: &'a str, prefix: &str, delimiter: &str) -> Option<&'a str> {
    if delimiter.is_empty() {
        return None;
    }
    let rest = key.strip_prefix(prefix)?;
    let at = rest.find(delimiter)?;
    Some(&key[..prefix.len() + at + delimiter.len()])
}

impl List {
    /// Advances this listing request to the page after `page`. Returns false if that was the last page.
    pub fn continue_after(&mut self, page: &ListOutcome) -> bool {
        let Some(next) = &page.next else { return false };
        if let Listed::Versions { below } = &mut self.what {
            *below = match page.entries.last() {
                Some(PageEntry::Object { key, record }) if key == next => record.rank(),
                _ => None,
            };
        }
        self.scope.resumes_group = page.entries.is_empty() && group_of(next, &self.prefix, &self.delimiter).is_some();
        self.after.clone_from(next);
        true
    }

    /// A marker just before a key's common prefix, from which every release lists that prefix again. The marker ends
    /// with `char::MAX`. `None` if the key has no common prefix, or no character sorts before the delimiter's last one.
    #[must_use]
    pub fn marker_before_group(&self, key: &str) -> Option<String> {
        let mut group = group_of(key, &self.prefix, &self.delimiter)?.chars();
        let preceding = char::from_u32(u32::from(group.next_back()?).checked_sub(1)?)?;
        Some(format!("{}{preceding}{}", group.as_str(), char::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_end_with_the_first_delimiter_after_the_prefix() {
        assert_eq!(group_of("a/b/c", "", "/"), Some("a/"));
        assert_eq!(group_of("a/b/c", "a/", "/"), Some("a/b/"));
        assert_eq!(group_of("a/b", "a/", "/"), None);
        assert_eq!(group_of("a//b", "a/", "/"), Some("a//"));
        assert_eq!(group_of("a/b", "", ""), None);
    }
}
