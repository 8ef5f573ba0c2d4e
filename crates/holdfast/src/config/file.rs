//! Reads the configuration file, and names the line and key of a mistake in it.

use std::collections::BTreeMap;
use std::path::Path;

use clap::{Arg, Args, Command};
use holdfast_s3::admin::slips::close_word;
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::input::flags::{path_argument, takes_path};
use serde::Deserialize;
use toml::Spanned;
use toml::de::{DeTable, DeValue, Deserializer};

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
    "correct the file; `holdfast server --help-all` lists all settings, and `holdfast server --check` tries it out";

/// A mistake in a configuration file.
#[derive(Debug, thiserror::Error)]
#[error("line {line}{}: {problem}", .key.as_ref().map(|key| format!(", {key}")).unwrap_or_default())]
struct FileError {
    line: usize,
    /// The key on the faulty line, or `None` if `problem` already names it.
    key: Option<String>,
    problem: String,
}

impl FileError {
    /// The error for a problem at this byte offset of the file.
    fn at(text: &str, offset: usize, mut problem: String) -> Self {
        let line = text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1;
        let written = text.lines().nth(line - 1).unwrap_or_default();
        let key = written.split('=').next().unwrap_or_default().trim();
        if written.contains(['“', '”', '‘', '’', '\u{A0}']) {
            problem.push_str("; replace the curly quotes or no-break spaces in that line by plain ones");
        }
        let is_named = key.is_empty() || problem.contains(&format!("`{key}`"));
        Self {
            line,
            key: (!is_named).then(|| key.to_owned()),
            problem,
        }
    }
}

fn parse(text: &str) -> Result<NodeSettings, FileError> {
    let explain = |error: toml::de::Error| {
        let offset = error.span().map_or(0, |span| span.start);
        FileError::at(text, offset, error.message().to_owned())
    };
    let mut table = DeTable::parse(text).map_err(explain)?;
    let flags = NodeSettings::augment_args(Command::new("server"));
    for (key, value) in table.get_mut().iter_mut() {
        let name: &str = key.get_ref();
        let read = match flags.get_arguments().find(|flag| flag.get_id() == name) {
            Some(flag) => read_as_flag(flag, value),
            None => Err(unknown_key(name, &flags)),
        };
        read.map_err(|problem| FileError::at(text, key.span().start, problem))?;
    }
    NodeSettings::deserialize(Deserializer::from(table)).map_err(explain)
}

/// Gives a value the meaning that it has in its flag: a list may be one text with commas, and a path may begin with `~`.
fn read_as_flag(flag: &Arg, value: &mut Spanned<DeValue<'_>>) -> Result<(), String> {
    let span = value.span();
    let text_value = |text: &str| DeValue::String(text.to_owned().into());
    let meant = match value.get_mut() {
        DeValue::Array(items) if takes_path(flag) => {
            return items.iter_mut().try_for_each(|item| read_as_flag(flag, item));
        }
        DeValue::String(text) if takes_path(flag) => text_value(&path_argument(&**text)?.to_string_lossy()),
        DeValue::String(text) if flag.get_value_delimiter().is_some() => {
            let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
            DeValue::Array(items.map(|item| Spanned::new(span.clone(), text_value(item))).collect())
        }
        DeValue::Array(items) if flag.get_id() == "join" => {
            let seeds: Option<Vec<&str>> = items.iter().map(|item| item.get_ref().as_str()).collect();
            text_value(&seeds.ok_or("write each address in quotes")?.join(","))
        }
        _ => return Ok(()),
    };
    *value.get_mut() = meant;
    Ok(())
}

/// Suggests the key that is nearest to an unknown one. People also write the name of its flag or its variable.
fn unknown_key(key: &str, flags: &Command) -> String {
    let plain = key.to_ascii_lowercase().replace('-', "_");
    let plain = plain.trim_start_matches('_').trim_start_matches("holdfast_");
    let mut keys_by_spelling = BTreeMap::new();
    for flag in flags.get_arguments() {
        let id = flag.get_id().as_str();
        keys_by_spelling.extend([id, flag.get_long().unwrap_or(id)].map(|name| (name.replace('-', "_"), id)));
    }
    match close_word(plain, keys_by_spelling.keys().map(String::as_str)) {
        Some(nearest) => format!("unknown key `{key}`; did you mean {}?", keys_by_spelling[nearest]),
        None => format!("unknown key `{key}`"),
    }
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
