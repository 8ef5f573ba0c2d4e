//! Reads the configuration file, and names the line and key of a mistake in it.

use std::path::Path;

use holdfast_terminal::failure::{Exit, Failure};

use crate::config::NodeSettings;

/// The size limit of a configuration file. A longer file cannot be meant as one.
const FILE_BYTES_MAX: u64 = 1 << 20;

pub fn read(path: &Path) -> Result<NodeSettings, Failure> {
    let text = holdfast_text::text_file::read(path, FILE_BYTES_MAX).map_err(|error| {
        Failure::io(format!("the configuration {} cannot be read", path.display()), &error).exit(Exit::Usage)
    })?;
    parse(&text).map_err(|why| Failure::usage(format!("{}, {why}", path.display()), ADVICE))
}

const ADVICE: &str =
    "correct the file; `holdfast server --help` lists all settings, and `holdfast server --check` tries the file out";

/// A mistake in a configuration file.
#[derive(Debug, thiserror::Error)]
#[error("line {line}{}: {problem}", .key.as_ref().map(|key| format!(", {key}")).unwrap_or_default())]
struct FileError {
    line: usize,
    /// The key on the faulty line, or `None` if `problem` already names it.
    key: Option<String>,
    problem: String,
}

fn parse(text: &str) -> Result<NodeSettings, FileError> {
    toml::from_str(text).map_err(|error| {
        let at = error.span().map_or(0, |span| span.start.min(text.len()));
        let before = &text.as_bytes()[..at];
        let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
        let written = text.lines().nth(line - 1).unwrap_or_default();
        let key = written.split('=').next().unwrap_or_default().trim();
        // Cuts off the parser's list of all valid keys, which would hide the wrong key.
        let problem = error.message().split(", expected one of").next().unwrap_or_default();
        let mut problem = problem.replace("unknown field", "unknown key");
        if written.contains(['“', '”', '‘', '’', '\u{A0}']) {
            problem.push_str("; replace the curly quotes or no-break spaces in that line by plain ones");
        }
        let is_named = key.is_empty() || problem.contains(&format!("`{key}`"));
        FileError {
            line,
            key: (!is_named).then(|| key.to_owned()),
            problem,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_terminal::input::byte_size::ByteSize;

    #[test]
    fn every_kind_of_value_is_read() {
        let text = "data = '/srv/holdfast'\ncapacity = '2TB'\nbind = '::1'\ns3_bind = '[::]:9000'\n\
                    base_domains = ['s3.example.org']\nunsafe_no_sync = false\nlog_format = 'json'\nfound = 3\n";
        let settings = parse(text).expect("valid");
        assert_eq!(settings.capacity, Some(ByteSize(2_000_000_000_000)));
        assert_eq!(settings.bind, Some("::1".parse().expect("an address")));
        assert_eq!(settings.found, Some(3));
        for text in ["dead_wait_s = 7200", "dead_wait_s = '2h'"] {
            assert_eq!(parse(text).expect("valid").dead_wait_s, Some(7_200));
        }
        assert_eq!(parse("capacity = 5").expect("valid").capacity, Some(ByteSize(5)));
        let listed = parse("data = ['/a', '/b']").expect("valid");
        assert_eq!(listed.data, Some(vec!["/a".into(), "/b".into()]));
        assert_eq!(parse("").expect("valid"), NodeSettings::default());
    }

    #[test]
    fn a_no_break_space_is_named() {
        let error = parse("region =\u{A0}'eu'").expect_err("invalid");
        assert!(error.to_string().contains("no-break spaces"), "{error}");
    }

    #[test]
    fn errors_name_line_and_key() {
        for (text, start) in [
            ("data = 'x'\n\ntls_crt = 'y'\n", "line 3: unknown key `tls_crt`"),
            ("data = 'x'\ns3_bind = 'here'\n", "line 2, s3_bind: "),
            ("data = \n", "line 1"),
            ("data = 3\n", "line 1, data: expected a path"),
            ("capacity = '1,5TB'", "line 1, capacity: "),
        ] {
            let error = parse(text).expect_err(text).to_string();
            assert!(error.starts_with(start), "{error}");
        }
    }
}
