//! Writes an XML document sequentially into one buffer. All text is escaped.

use std::fmt::{Display, Write};

use bytes::Bytes;

use crate::encoding::{time, url};

pub(crate) const DECLARATION: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";

pub(crate) struct XmlWriter(String);

impl XmlWriter {
    pub(crate) fn document(root: &str, content: impl FnOnce(&mut Self)) -> Bytes {
        // Omits the namespace for errors and `PostResponse`. S3's errors have none, and botocore relies on that.
        let namespace = if matches!(root, "Error" | "PostResponse") {
            ""
        } else {
            " xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\""
        };
        Self::document_in(namespace, root, content)
    }

    pub(crate) fn document_in(namespace: &str, root: &str, content: impl FnOnce(&mut Self)) -> Bytes {
        let mut xml = Self(String::with_capacity(1024));
        xml.0.extend([DECLARATION, "<", root, namespace, ">"]);
        content(&mut xml);
        xml.0.extend(["</", root, ">"]);
        xml.0.into()
    }

    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.0.reserve(bytes);
    }

    #[inline]
    pub(crate) fn element(&mut self, name: &str, content: impl FnOnce(&mut Self)) {
        self.0.push('<');
        self.0.push_str(name);
        self.0.push('>');
        content(self);
        self.0.push_str("</");
        self.0.push_str(name);
        self.0.push('>');
    }

    /// Appends literal XML, without escaping it.
    pub(crate) fn markup(&mut self, markup: &'static str) {
        self.0.push_str(markup);
    }

    /// Writes an element whose content is a number or a boolean.
    pub(crate) fn value(&mut self, name: &str, value: impl Display + Into<u64>) {
        self.element(name, |xml| write!(xml.0, "{value}").expect("a string takes any text"));
    }

    pub(crate) fn date(&mut self, name: &str, unix_ms: u64) {
        self.element(name, |xml| time::push_iso_date(unix_ms, &mut xml.0));
    }

    pub(crate) fn text(&mut self, name: &str, text: &str) {
        self.element(name, |xml| xml.characters(text));
    }

    pub(crate) fn optional(&mut self, name: &str, text: Option<&str>) {
        if let Some(text) = text {
            self.text(name, text);
        }
    }

    /// Appends escaped text. Characters that XML 1.0 cannot hold become U+FFFD, so that every parser reads the answer.
    pub(crate) fn characters(&mut self, text: &str) {
        self.escape(text, false);
    }

    /// Writes a key or prefix of a listing. No character is replaced, because a client would then act on another
    /// object. Control characters become references, as in S3. A client whose parser refuses those asks for
    /// `encoding-type=url`.
    pub(crate) fn listed(&mut self, name: &str, key: &str, is_url_encoded: bool) {
        self.element(name, |xml| {
            if is_url_encoded {
                xml.0.push_str(&url::encode_listed(key))
            } else {
                xml.escape(key, true)
            }
        });
    }

    fn escape(&mut self, text: &str, is_exact: bool) {
        // Checks whether any byte needs escaping, without an early exit so that the compiler can vectorize the scan.
        // 0xEF is the first byte of U+FFFE and U+FFFF.
        if !text.bytes().fold(false, |found, byte| {
            found | matches!(byte, b'&' | b'<' | b'>' | b'"' | ..0x20 | 0xEF)
        }) {
            return self.0.push_str(text);
        }
        for character in text.chars() {
            match character {
                '&' => self.0.push_str("&amp;"),
                '<' => self.0.push_str("&lt;"),
                '>' => self.0.push_str("&gt;"),
                '"' => self.0.push_str("&quot;"),
                '\r' => self.0.push_str("&#13;"),
                '\t' | '\n' if !is_exact => self.0.push(character),
                ..' ' | '\u{FFFE}' | '\u{FFFF}' if is_exact => self.0 += &format!("&#{};", u32::from(character)),
                ..' ' | '\u{FFFE}' | '\u{FFFF}' => self.0.push('\u{FFFD}'),
                _ => self.0.push(character),
            }
        }
    }
}
