//! Limits that the commands check before they ask a server.

/// Bodies up to this length lie in a row beside the record. Longer ones are cut into chunks (rule
/// D9).
pub const INLINE_BYTES_MAX: usize = 32 * 1024;

/// Whether an access key may have this id. A request with any other id is refused without a read.
///
/// Signatures, tickets and principals use `/`, `:` and `~` as separators, and policies take `*`, `?` and `$` for patterns.
#[must_use]
pub fn is_valid_key_id(id: &str) -> bool {
    (3..=128).contains(&id.len())
        && id
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.@+".contains(&byte))
}
