//! A compact notation for lists of headers or parameters in our source code: names separated by spaces. `name*` is a
//! prefix, and `name=value` matches one value only.

/// Whether a header or parameter `name` with `value` matches an item of the space-separated `list`.
pub(crate) fn lists(list: &str, name: &str, value: &str) -> bool {
    list.split_ascii_whitespace()
        .any(|item| match (item.strip_suffix('*'), item.strip_prefix(name)) {
            (Some(prefix), _) => name.starts_with(prefix),
            (None, Some(rest)) => {
                rest.is_empty()
                    || rest
                        .strip_prefix('=')
                        .is_some_and(|only| only.eq_ignore_ascii_case(value))
            }
            (None, None) => false,
        })
}
