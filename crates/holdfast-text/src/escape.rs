//! Escapes control characters in all text that reaches a terminal or a log.
//!
//! Keys, paths and names come from clients. Unescaped, they could clear a screen, type into a terminal, forge a log
//! line, or make a name read backwards.

use std::borrow::Cow;

/// Replaces control characters by visible escapes. Tabs stay, because they are harmless.
#[must_use]
pub fn escape_control(text: &str) -> Cow<'_, str> {
    replace(text, is_unsafe, |code| match code {
        ..=0xFF => format!("\\x{code:02x}"),
        _ => format!("\\u{{{code:x}}}"),
    })
}

/// Escapes in serialised JSON the characters that [`escape_control`] does, because JSON's own rules cover only those
/// below U+0020. A parser reads the same values as before.
#[must_use]
pub fn escape_control_in_json(json: &str) -> Cow<'_, str> {
    replace(json, |c| c >= ' ' && is_unsafe(c), |code| format!("\\u{code:04x}"))
}

/// Whether a character must be escaped: control characters, Unicode's line separators, and its overrides of the writing
/// direction.
fn is_unsafe(c: char) -> bool {
    (c.is_control() && c != '\t') || matches!(c, '\u{2028}'..='\u{202E}' | '\u{2066}'..='\u{2069}')
}

fn replace(text: &str, must_escape: impl Fn(char) -> bool, escape: impl Fn(u32) -> String) -> Cow<'_, str> {
    // A fast path for printable ASCII, which nearly all lines of the access log are. The fold has no early exit, so
    // that the compiler checks many bytes at once.
    let is_printable = text.bytes().fold(true, |all, byte| all & matches!(byte, b' '..=b'~'));
    if is_printable || !text.contains(&must_escape) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        if must_escape(c) {
            shown.push_str(&escape(c.into()));
        } else {
            shown.push(c);
        }
    }
    Cow::Owned(shown)
}

#[cfg(test)]
mod tests {
    use super::{escape_control, escape_control_in_json};

    /// A key with an escape sequence could delete the line before it, or type into the terminal.
    #[test]
    fn what_a_terminal_obeys_is_shown() {
        assert_eq!(escape_control("a\x1b[2Kb\r\nc\x7f"), "a\\x1b[2Kb\\x0d\\x0ac\\x7f");
        assert_eq!(escape_control("\u{9b}1A"), "\\x9b1A");
        assert_eq!(escape_control("a\u{202e}gpj.exe"), "a\\u{202e}gpj.exe");
        assert_eq!(escape_control("a\tkelp ü\\x1b"), "a\tkelp ü\\x1b");
    }

    #[test]
    fn json_keeps_its_values_and_its_line_end() {
        let json = "{\"key\":\"ü\u{9b}\x7f\u{202e}\"}\n";
        assert_eq!(escape_control_in_json(json), "{\"key\":\"ü\\u009b\\u007f\\u202e\"}\n");
    }
}
