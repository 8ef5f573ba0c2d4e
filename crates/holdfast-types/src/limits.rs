//! Limits that the commands check before they ask a server.

/// The longest body that is stored inline, in a row next to its record. Longer ones are cut into chunks (rule D9).
pub const INLINE_BYTES_MAX: usize = 32 * 1024;

/// Whether an access key may have this id. A request with any other id is refused without a lookup.
///
/// Signatures, tickets and principals use `/`, `:` and `~` as separators, and policies use `*`, `?` and `$` in
/// patterns.
#[must_use]
pub fn is_valid_key_id(id: &str) -> bool {
    (3..=128).contains(&id.len())
        && id
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.@+".contains(&byte))
}
