//! The file `root-key`, as a node keeps it in its data directory and `holdfast setup` on an operator's machine.

use std::path::Path;

use holdfast_text::text_file;

use crate::failure::Failure;

const FILE_BYTES_MAX: u64 = 4096;

pub fn text(id: &str, secret: &str) -> String {
    format!("AWS_ACCESS_KEY_ID={id}\nAWS_SECRET_ACCESS_KEY={secret}\n")
}

/// Parses the id and the secret of the root key from the text of a file `root-key`.
pub fn parse(text: &str) -> Option<(String, String)> {
    let value = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
    Some((
        value("AWS_ACCESS_KEY_ID")?.to_owned(),
        value("AWS_SECRET_ACCESS_KEY")?.to_owned(),
    ))
}

/// Reads the id and the secret of the root key from a file.
pub fn read(path: &Path) -> Result<(String, String), Failure> {
    let wrong = |problem: String| {
        let advice = "name a copy of the file root-key in a node's data directory, which this user may read";
        Failure::usage(format!("{} {problem}", path.display()), advice)
    };
    let text = text_file::read(path, FILE_BYTES_MAX).map_err(|error| wrong(format!("cannot be read: {error}")))?;
    parse(&text).ok_or_else(|| wrong("does not hold a key".to_owned()))
}
