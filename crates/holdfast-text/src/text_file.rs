//! The one reader for files that people save: configurations, policies, secrets and certificates.
//!
//! Editors and shells add things that nobody sees. Notepad may write a byte order mark, Windows
//! PowerShell redirects output as UTF-16, and both end lines with CRLF. All of these read as the
//! same text. White space around the text is left to the caller.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// Reads a text file, with `\n` at the end of each line and without a byte order mark.
///
/// # Errors
/// Besides the errors of the file system: the file is longer than `bytes_max`, or is not text.
pub fn read(path: &Path, bytes_max: u64) -> io::Result<String> {
    read_from(File::open(path)?, bytes_max)
}

/// Reads text from standard input or another stream, as [`read`] does from a file.
pub fn read_from(source: impl Read, bytes_max: u64) -> io::Result<String> {
    let message = "it is not text in UTF-8 or UTF-16; save it as UTF-8";
    decode(&bounded(source, bytes_max)?).ok_or_else(|| io::Error::new(ErrorKind::InvalidData, message))
}

/// Reads a file like [`read`], but returns its bytes unchanged if it is not text. A secret may be random bytes, and a
/// PEM file may have comments in any encoding.
pub fn read_or_raw(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let bytes = bounded(File::open(path)?, bytes_max)?;
    Ok(decode(&bytes).map_or(bytes, String::into_bytes))
}

/// Reads a stream, and fails beyond `bytes_max`, so that a wrong path such as a device cannot fill the memory.
fn bounded(source: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        let message = format!("it is longer than {} KiB, so it is the wrong file", bytes_max / 1024);
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}

fn decode(bytes: &[u8]) -> Option<String> {
    let text = match bytes {
        // Recognises UTF-16 without a byte order mark by the zero bytes of its first two characters. Testing only one
        // would misread, and so change, one in a few hundred random secrets.
        [0xFF, 0xFE, ..] | [1..=0x7F, 0, _, 0, ..] => from_utf16(bytes, u16::from_le_bytes)?,
        [0xFE, 0xFF, ..] | [0, 1..=0x7F, 0, ..] => from_utf16(bytes, u16::from_be_bytes)?,
        _ => str::from_utf8(bytes).ok()?.to_owned(),
    };
    let text = text.trim_start_matches('\u{FEFF}');
    // Rejects text with NUL characters, which reveal UTF-32 and binary files that passed for UTF-8 or UTF-16.
    (!text.contains('\0')).then(|| text.replace("\r\n", "\n").replace('\r', "\n"))
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, []) = bytes.as_chunks() else { return None };
    char::decode_utf16(pairs.iter().copied().map(unit))
        .collect::<Result<_, _>>()
        .ok()
}

#[cfg(test)]
mod tests {
    use super::{ErrorKind, read_from};

    #[test]
    fn every_way_to_save_a_text_reads_the_same() {
        const TEXT: &str = "name = 'Köln 🌊'\nzone = 'b'\n";
        for mark in ["", "\u{FEFF}"] {
            for line_end in ["\n", "\r\n", "\r"] {
                let saved = format!("{mark}{}", TEXT.replace('\n', line_end));
                let little: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
                let big: Vec<u8> = saved.encode_utf16().flat_map(u16::to_be_bytes).collect();
                for bytes in [saved.as_bytes(), &little, &big] {
                    assert_eq!(read_from(bytes, 1024).expect("text"), TEXT, "{bytes:?}");
                }
            }
        }
    }

    #[test]
    fn what_is_not_text_is_refused_with_the_remedy() {
        let (latin_1, utf_32, cut) = (&b"K\xF6ln"[..], &b"\xFF\xFE\0\0a\0\0\0"[..], &b"\xFF\xFEa\0b"[..]);
        let random = &b"a\0\x91\x4E\x13\x77"[..];
        for bytes in [latin_1, utf_32, cut, random] {
            let error = read_from(bytes, 1024).expect_err("not text");
            assert!(error.to_string().ends_with("save it as UTF-8"), "{bytes:?}");
        }
    }

    #[test]
    fn an_endless_file_is_refused_at_the_limit() {
        let error = read_from(std::io::repeat(b'a'), 4096).expect_err("too long");
        assert_eq!(error.kind(), ErrorKind::FileTooLarge);
        assert_eq!(read_from(&[b'a'; 4096][..], 4096).expect("fits").len(), 4096);
    }
}
