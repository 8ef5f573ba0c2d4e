//! Reads a declared file, in TOML or JSON, and knows the line of each table and field in it.
//!
//! **Invariant**: no message quotes a line of the file, because somebody may have written a secret there.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use holdfast_terminal::failure::{Exit, Failure};
use holdfast_text::text_file;
use serde_json::Value;
use toml::de::DeTable;

use super::state::{Mistake, toml_key};

/// The largest file to read. It fits 10,000 buckets with policies, and keeps a wrong path from filling the memory.
const FILE_BYTES_MAX: u64 = 32 << 20;
/// How deep the offsets of names are recorded: a table, an entry and a field.
const PATH_DEPTH_MAX: usize = 3;
/// The short form that a file may have used for a field.
const SHORT_FORMS: [(&str, &str); 5] = [
    ("policy", "public"),
    ("policy", "rights"),
    ("notification", "notify"),
    ("logging", "log_to"),
    ("replication", "replicate_to"),
];

/// The byte offset in the file of each table, entry and field, by its path.
type Offsets = BTreeMap<Vec<String>, usize>;

pub struct Source {
    pub tree: Value,
    /// The directory in which the file's relative paths begin.
    pub directory: PathBuf,
    name: String,
    text: String,
    offsets: Offsets,
}

impl Source {
    /// Reads and parses a declared file. The path `-` is standard input.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let (name, text) = if path == Path::new("-") {
            let text = text_file::read_from(std::io::stdin(), FILE_BYTES_MAX);
            ("standard input".to_owned(), text)
        } else {
            (path.display().to_string(), text_file::read(path, FILE_BYTES_MAX))
        };
        let text = text.map_err(|error| {
            Failure::io(format!("{name} cannot be read"), &error)
                .with_advice("name a text file of at most 32 MiB; `holdfast export` writes one")
                .exit(Exit::Usage)
        })?;
        Self::parse(name, text, path.parent().unwrap_or(Path::new("")))
    }

    pub fn parse(name: String, text: String, directory: &Path) -> Result<Self, Failure> {
        let (format, parsed) = if text.trim_start().starts_with('{') {
            ("JSON", parse_json(&text))
        } else {
            ("TOML", parse_toml(&text))
        };
        let (tree, offsets) = parsed.map_err(|(line, why)| {
            let written = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
            let advice = syntax_advice(format, written.trim_start());
            Failure::usage(
                format!("{name}, line {line}: this is not valid {format}: {why}"),
                advice,
            )
        })?;
        Ok(Self {
            tree,
            directory: directory.to_owned(),
            name,
            text,
            offsets,
        })
    }

    /// The byte offset in the file of the field that a mistake blames, or else of its entry.
    pub fn offset_of(&self, mistake: &Mistake) -> usize {
        let Some((field, entry)) = mistake.path.split_last() else {
            return 0;
        };
        let short_forms = SHORT_FORMS.iter().filter(|(long, _)| long == field);
        let spellings = ["", "_env", "_file"].map(|suffix| format!("{field}{suffix}"));
        let mut spellings = (spellings.into_iter()).chain(short_forms.map(|(_, short)| (*short).to_owned()));
        let written = spellings.find_map(|spelling| self.offsets.get(&[entry, &[spelling]].concat()));
        written.or_else(|| self.offsets.get(entry)).copied().unwrap_or(0)
    }

    pub fn failure(&self, mistake: &Mistake) -> Failure {
        let line = line_at(&self.text, self.offset_of(mistake));
        let path: Vec<String> = mistake.path.iter().map(|part| toml_key(part)).collect();
        let what = format!("{}, line {line}, {}: {}", self.name, path.join("."), mistake.why);
        Failure::usage(what, &mistake.advice)
    }
}

/// Names the likely cause of a syntax error in this line.
fn syntax_advice(format: &str, line: &str) -> &'static str {
    if line.contains(['“', '”', '‘', '’', '\u{A0}']) {
        "replace the curly quotes or no-break spaces in that line by plain ones"
    } else if line.starts_with("```") {
        "remove the lines with ```, which belong to Markdown"
    } else if line.starts_with("//") || line.starts_with("/*") {
        "remove the comment: JSON has none, and those of TOML begin with #"
    } else if format == "JSON" {
        "correct that line; JSON has no comments, and no comma before a closing bracket"
    } else if line.starts_with("[{") || line.trim_end() == "[" {
        "write one JSON object, such as {\"buckets\": {\"photos\": {}}}, and not a list"
    } else if line.contains('\\') {
        "write a path with backslashes in single quotes"
    } else if line.starts_with("---") || (line.contains(':') && !line.contains('=')) {
        "write `name = value`: the file must be TOML or JSON, not YAML"
    } else {
        "correct that line; text needs quotes, as in quota = \"2TB\", and a name may stand only once"
    }
}

fn line_at(text: &str, offset: usize) -> usize {
    text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1
}

/// A parsed file's tree and offsets, or the line and the cause of a syntax error.
type Parsed = Result<(Value, Offsets), (usize, String)>;

fn parse_toml(text: &str) -> Parsed {
    let explain = |error: toml::de::Error| {
        let offset = error.span().map_or(0, |span| span.start);
        (line_at(text, offset), error.message().to_owned())
    };
    let mut offsets = Offsets::new();
    record_toml_offsets(DeTable::parse(text).map_err(explain)?.get_ref(), &[], &mut offsets);
    let table: toml::Table = toml::from_str(text).map_err(explain)?;
    Ok((json_of(toml::Value::Table(table)), offsets))
}

fn record_toml_offsets(table: &DeTable<'_>, parent: &[String], offsets: &mut Offsets) {
    for (name, value) in table {
        let path = [parent, &[name.get_ref().to_string()]].concat();
        if let Some(table) = value.get_ref().as_table().filter(|_| path.len() < PATH_DEPTH_MAX) {
            record_toml_offsets(table, &path, offsets);
        }
        offsets.insert(path, name.span().start);
    }
}

fn json_of(value: toml::Value) -> Value {
    match value {
        toml::Value::String(text) => text.into(),
        toml::Value::Integer(number) => number.into(),
        // NaN and infinity become strings, because JSON would turn them into null, which means "left out".
        toml::Value::Float(number) if !number.is_finite() => number.to_string().into(),
        toml::Value::Float(number) => number.into(),
        toml::Value::Boolean(truth) => truth.into(),
        toml::Value::Datetime(time) => time.to_string().into(),
        toml::Value::Array(items) => items.into_iter().map(json_of).collect(),
        toml::Value::Table(table) => table.into_iter().map(|(name, value)| (name, json_of(value))).collect(),
    }
}

/// Parses a JSON file. Refuses duplicate names in an object, of which `serde_json` would silently keep the last.
fn parse_json(text: &str) -> Parsed {
    let tree = serde_json::from_str(text).map_err(|error| (error.line(), error.to_string()))?;
    let (mut offsets, mut at) = (Offsets::new(), 0);
    // For each open JSON object: the field names seen so far, and the last of those names.
    let mut open: Vec<(BTreeSet<String>, String)> = Vec::new();
    let mut last_string = (0, String::new());
    while let Some(found) = text[at..].find(['"', '{', '}', ':']) {
        at += found;
        match text.as_bytes()[at] {
            b'"' => {
                let mut strings = serde_json::Deserializer::from_str(&text[at..]).into_iter::<String>();
                last_string = (at, strings.next().and_then(Result::ok).unwrap_or_default());
                at += strings.byte_offset().saturating_sub(1);
            }
            b'{' => open.push(Default::default()),
            b'}' => drop(open.pop()),
            _ => {
                let (offset, name) = std::mem::take(&mut last_string);
                if let Some((names, last)) = open.last_mut() {
                    if !names.insert(name.clone()) {
                        return Err((line_at(text, offset), format!("the name {name:.64} stands twice")));
                    }
                    *last = name;
                }
                if open.len() <= PATH_DEPTH_MAX {
                    offsets.insert(open.iter().map(|(_, name)| name.clone()).collect(), offset);
                }
            }
        }
        at += 1;
    }
    Ok((tree, offsets))
}
