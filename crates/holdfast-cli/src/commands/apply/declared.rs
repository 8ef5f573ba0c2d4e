//! Turns a file's tree into entries, with the secrets and documents that it names, and finds all mistakes that can be
//! seen without a cluster.

use std::path::Path;

use holdfast_remote::is_remote_name;
use holdfast_s3::admin::slips::close_word;
use holdfast_s3::model::names::{check_bucket_name, check_group_name, check_policy_name, check_user_name};
use holdfast_s3::sts::is_name;
use holdfast_terminal::input::flags::local_path;
use holdfast_terminal::input::policy_file;
use holdfast_terminal::input::secret_file;
use serde_json::{Value, json};

use super::grammar::{FieldKind, FieldSpec};
use super::short_forms::{self, both};
use super::source::Source;
use super::state::{Entries, Entry, Mistake, Sections, Wrong, null_limit, suggestion, wrong};
use super::tables::Section;
use super::values::{self, unusable};

/// Looks up an environment variable.
pub type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

pub fn read(source: &Source, variables: Variables<'_>) -> Result<Sections, Vec<Mistake>> {
    let mut reader = EntryReader {
        directory: &source.directory,
        variables,
        mistakes: Vec::new(),
    };
    let mut sections = Sections::new();
    for (table, given) in source.tree.as_object().into_iter().flatten() {
        let mistake = |why: &str, advice: String| Mistake {
            path: vec![table.clone()],
            why: why.to_owned(),
            advice,
        };
        match (Section::ALL.iter().find(|known| known.name() == table).copied(), given) {
            (None, _) => {
                let advice = suggestion(table, Section::ALL.iter().map(|known| known.name()));
                reader.mistakes.push(mistake("there is no such table", advice));
            }
            (_, Value::Null) => {}
            (Some(section), _) if section.is_single() => {
                sections.insert(section, [(String::new(), reader.entry(section, "", given))].into());
            }
            (Some(section), Value::Object(entries)) => {
                let read = |(name, given): (&String, &Value)| (name.clone(), reader.entry(section, name, given));
                sections.insert(section, entries.iter().map(read).collect::<Entries>());
            }
            _ => {
                let advice = format!("write one table for each, such as [{table}.NAME]");
                reader.mistakes.push(mistake("it is not a table of names", advice));
            }
        }
    }
    if reader.mistakes.is_empty() {
        Ok(sections)
    } else {
        Err(reader.mistakes)
    }
}

struct EntryReader<'a> {
    directory: &'a Path,
    variables: Variables<'a>,
    mistakes: Vec<Mistake>,
}

impl EntryReader<'_> {
    fn entry(&mut self, section: Section, name: &str, given: &Value) -> Entry {
        // `values` has the parsed value of each field that the file names, including the short forms.
        let (mut entry, mut values, mut found) = (Entry::from(section.blank()), json!({}), Vec::new());
        if let Err(wrong) = check_entry(section, name, given) {
            self.mistakes.push(Mistake::new(section, name, "", wrong));
            return entry;
        }
        for (spelling, value) in given.as_object().into_iter().flatten() {
            if let Err(wrong) = self.field(section, spelling, value, &mut entry, &mut values) {
                found.push(Mistake::new(section, name, spelling, wrong));
            }
        }
        // Refuses null in `buckets`, `prefix` or `until`: `rights` replaces the whole policy, so null would lift a
        // limit.
        if !given["rights"].is_null() && given["rights"] != "all" {
            let limits = short_forms::limits_of(section)
                .iter()
                .filter(|limit| entry.nulls.contains(limit));
            found.extend(limits.map(|limit| Mistake::new(section, name, limit, null_limit())));
        }
        if found.is_empty()
            && let Err((field, wrong)) = short_forms::expand(section, name, &mut values)
        {
            found.push(Mistake::new(section, name, field, wrong));
        }
        self.mistakes.append(&mut found);
        for field in section.fields() {
            if let Some(value) = short_forms::take(&mut values, field.name) {
                entry.fields.set(field, value);
                entry.named.insert(field.name);
            }
        }
        entry
    }

    fn field(
        &self,
        section: Section,
        spelling: &str,
        given: &Value,
        entry: &mut Entry,
        values: &mut Value,
    ) -> Result<(), Wrong> {
        let (field, suffix) = find_field(section, spelling, given)?;
        let name = field.name;
        if given.is_null() {
            entry.nulls.push(name);
            return Ok(());
        }
        if values.get(name).is_some() || entry.unset.contains_key(name) {
            return Err(both(spelling, &format!("another form of {name}")));
        }
        let place = || {
            let place = given.as_str().filter(|place| !place.is_empty());
            place.ok_or_else(|| unusable(given, "write the name of a variable or a file, in quotes"))
        };
        let value = match suffix {
            "" if matches!(field.kind, FieldKind::Secret | FieldKind::SecretLines) && *given != false => {
                let advice = format!("write {name}_env = \"VARIABLE\" or {name}_file = \"PATH\"");
                return wrong("a secret does not belong into this file", advice);
            }
            "" => given.clone(),
            "_env" => {
                let variable = check_variable_name(place()?)?;
                match (self.variables)(variable).filter(|value| !value.trim().is_empty()) {
                    Some(value) => value.trim().into(),
                    // An unset secret is no mistake yet, because only the cluster's state shows whether it is needed.
                    None if field.kind.is_secret() => {
                        entry.unset.insert(name, shown_variable(variable, spelling));
                        return Ok(());
                    }
                    None => return wrong(format!("{} is not set", shown_variable(variable, spelling)), "set it"),
                }
            }
            _ => self.file_text(field, place()?)?.into(),
        };
        let value = values::parse(field.kind, &value)?;
        let is_reset = value.is_null() && !matches!(field.kind, FieldKind::Flag);
        let default = || section.blank().defaults().get(field);
        values[name] = if is_reset { default() } else { value };
        Ok(())
    }

    fn file_text(&self, field: &FieldSpec, path: &str) -> Result<String, Wrong> {
        let beside = self.directory.join(path);
        let path = if beside.exists() {
            beside
        } else {
            (self.directory).join(local_path(path).map_err(|failure| (failure.what, failure.advice))?)
        };
        let text = if matches!(field.kind, FieldKind::SecretLines) {
            secret_file::read_lines(&path)
        } else if field.kind.is_secret() || matches!(field.kind, FieldKind::KeyId) {
            secret_file::read(&path)
        } else {
            policy_file::text(&path)
        };
        let advice = "name a readable text file; a relative path begins at the directory of this file";
        // Line endings are normalised, so that a checkout on Windows declares the same values as any other.
        (text.map(|text| text.replace("\r\n", "\n"))).map_err(|failure| (failure.what, advice.to_owned()))
    }
}

/// Checks the name of an environment variable. The error does not quote the name, which may be a pasted secret.
fn check_variable_name(name: &str) -> Result<&str, Wrong> {
    if name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c)) {
        return Ok(name);
    }
    wrong(
        "it is not the name of a variable",
        "write only the name, without $ or braces",
    )
}

/// Names a variable in a message. Only a conventional name is quoted, since any other may be a pasted secret.
fn shown_variable(name: &str, spelling: &str) -> String {
    const WORD_CHARS_MAX: usize = 15;
    let is_upper_case = name.chars().all(|c| matches!(c, 'A'..='Z' | '0'..='9' | '_'));
    let is_word = name.len() <= WORD_CHARS_MAX && !name.contains(|c: char| c.is_ascii_digit());
    if is_upper_case && (is_word || name.contains('_')) {
        return format!("the variable {name}");
    }
    format!("the variable that {spelling} names")
}

fn check_entry(section: Section, name: &str, given: &Value) -> Result<(), Wrong> {
    let (is_valid, rule) = match section {
        Section::Cluster | Section::Audit => (true, ""),
        Section::Buckets => (
            check_bucket_name(name).is_ok(),
            "3 to 63 lower-case letters, digits, dots and dashes",
        ),
        Section::Keys => (
            !name.is_empty() && values::parse(FieldKind::Label, &json!(name)).is_ok(),
            "1 to 256 characters, without control characters",
        ),
        Section::Users => (check_user_name(name).is_ok(), "1 to 63 letters, digits or _.@+-"),
        Section::Groups => (check_group_name(name).is_ok(), "1 to 128 letters, digits or _.@+=-"),
        Section::Policies => (check_policy_name(name).is_ok(), "1 to 128 letters, digits or _.@+=-"),
        Section::Remotes => (is_remote_name(name), "1 to 64 letters, digits or -_."),
        _ => (is_name(name), "1 to 64 letters, digits or _+=,.@-"),
    };
    if !is_valid {
        return wrong("the name is not valid", format!("use {rule}"));
    }
    if !given.is_object() && !given.is_null() {
        return wrong(
            "it is not a table",
            format!("write its fields below [{}]", section.title(name)),
        );
    }
    Ok(())
}

/// Finds the field that `spelling` names, and the suffix (`_env`, `_file` or none) after the field's name.
fn find_field(section: Section, spelling: &str, given: &Value) -> Result<(&'static FieldSpec, &'static str), Wrong> {
    let spellings = || {
        let fields = section.fields().iter();
        fields.flat_map(|field| {
            [""].iter()
                .chain(field.kind.suffixes())
                .map(move |suffix| (field, *suffix))
        })
    };
    spellings()
        .find(|(field, suffix)| spelling.strip_prefix(field.name) == Some(suffix))
        .ok_or_else(|| {
            let known: Vec<String> = spellings()
                .map(|(field, suffix)| [field.name, suffix].concat())
                .collect();
            let mut advice = suggestion(spelling, known.iter().map(String::as_str));
            if given.is_object()
                && !known.is_empty()
                && close_word(spelling, known.iter().map(String::as_str)).is_none()
            {
                advice = format!("if the name has dots, quote it, as in [buckets.\"example.org\"]; or {advice}");
            }
            ("there is no such field".to_owned(), advice)
        })
}
