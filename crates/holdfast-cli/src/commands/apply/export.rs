//! `export`: writes the file that declares what a cluster has now.
//!
//! **Invariant**: the file holds no secret. It names a variable for each one that another cluster would need.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::print::{Printer, note};
use holdfast_text::escape::escape_control_in_json;
use serde_json::{Value, json};

use super::grammar::{FieldKind, FieldRule};
use super::identities::is_as_built_in;
use super::live::LiveReader;
use super::short_forms::written;
use super::state::{Entry, LiveState, entries, toml_key};
use super::tables::{KeyFields, Section};

const HEAD: &str = "# Written by `holdfast export`. `holdfast apply FILE` makes a cluster match it.";

/// Print the buckets, keys, users and settings as a file for `apply`, without secrets
///
/// The file is TOML, or JSON with --json. With the key of a user, it has that user's buckets.
#[derive(Args, Debug)]
pub struct ExportArgs {
    #[command(flatten)]
    rest: RestArgs,
}

/// Runs `export`.
pub async fn run(args: ExportArgs, json: bool) -> Result<(), Failure> {
    let reader = LiveReader {
        rest: &args.rest.client_or_key()?,
        declared: None,
        prunes: false,
        json,
    };
    let live = reader.read().await?;
    let (text, tree) = file_of(&live);
    let mut out = Printer::new(json);
    out.lines(text, || tree)?;
    out.finish()?;
    let buckets = live.sections.get(&Section::Buckets).into_iter().flatten();
    let mut outcome = Ok(());
    for (name, bucket) in buckets.filter(|(_, bucket)| !bucket.denied.is_empty()) {
        let fields = bucket.denied.join(", ");
        note(format_args!(
            "warning: this client may not read these settings of {name}, so the file lacks them: {fields}"
        ));
        outcome = Err(Failure::already_reported(Exit::Partly));
    }
    outcome
}

/// Renders the cluster's state as a file for `apply`, both as TOML and as JSON.
pub fn file_of(live: &LiveState) -> (String, Value) {
    let (mut text, mut tree, mut variables) = (HEAD.to_owned(), json!({}), BTreeSet::new());
    let key_tables = key_tables(live);
    for (&section, entries) in &live.sections {
        let mut tables = Vec::new();
        for (name, entry) in entries
            .iter()
            .filter(|(name, entry)| !is_as_built_in(name, &entry.fields))
        {
            let renamed = key_tables.get(name.as_str()).filter(|_| section == Section::Keys);
            tables.push((renamed.copied().unwrap_or(name), entry));
        }
        tables.sort_by_key(|(name, _)| *name);
        // An empty section is written too, because it tells `--prune` that the section must have no entries.
        tree[section.name()] = json!({});
        if tables.is_empty() {
            text += &format!("\n\n[{}]", section.name());
        }
        for (name, entry) in tables {
            let written = written_fields(section, name, entry, live, &mut variables);
            text += &format!("\n\n[{}]", section.title(name));
            text.extend(entry.comment.iter().map(|comment| format!("\n# {comment}")));
            for (field, value) in &written {
                text += &format!("\n{field} = {}", toml_value(section, field, value));
            }
            match section {
                Section::Cluster | Section::Audit => tree[section.name()] = Value::from_iter(written),
                _ => tree[section.name()][name] = Value::from_iter(written),
            }
        }
    }
    (text, tree)
}

/// The name of each key's table, by the key's id. A key whose name is not unique is missing, and is written under its id.
fn key_tables(live: &LiveState) -> BTreeMap<&str, &str> {
    let mut ids_by_name = BTreeMap::<&str, Vec<&str>>::new();
    for (id, key) in entries::<KeyFields>(&live.sections) {
        ids_by_name
            .entry(key.name.as_deref().unwrap_or(""))
            .or_default()
            .push(id);
    }
    ids_by_name
        .retain(|name, ids| !name.is_empty() && ids.len() == 1 && !live.sections[&Section::Keys].contains_key(*name));
    ids_by_name.into_iter().map(|(name, ids)| (ids[0], name)).collect()
}

fn written_fields(
    section: Section,
    name: &str,
    entry: &Entry,
    live: &LiveState,
    variables: &mut BTreeSet<String>,
) -> Vec<(String, Value)> {
    let (fields, defaults, mut all) = (&entry.fields, entry.fields.defaults(), Vec::new());
    let is_off = (section.fields().iter()).any(|field| field.is(FieldRule::Switch) && fields.get(field).is_null());
    for field in section.fields() {
        let value = &fields.get(field);
        // Exports a field that `--prune` never resets even at its default, or `apply --check` would miss its drift.
        let is_kept = field.is(FieldRule::Kept) && !field.kind.is_secret();
        let is_left_out = field.is(FieldRule::Unexported)
            || (field.is(FieldRule::Identities) && live.lacks_identities)
            || (field.is(FieldRule::Operator) && is_kept && !live.is_operator)
            || (field.is(FieldRule::Title) && value == name)
            || (!field.is(FieldRule::Switch) && is_off)
            || entry.denied.contains(&field.name)
            || (value.is_null() && field.kind.needs_value())
            || (!is_kept && *value == defaults.get(field));
        if is_left_out {
            continue;
        }
        if field.kind.is_secret() {
            let variable = format!("{}_{name}_{}", section.name().trim_end_matches('s'), field.name);
            let mut variable = variable
                .to_ascii_uppercase()
                .replace(|c: char| !c.is_ascii_alphanumeric(), "_");
            // Variable names are made unique, so that webhooks such as `a-b` and `a.b` do not share their secrets.
            while !variables.insert(variable.clone()) {
                variable.push('_');
            }
            all.push((format!("{}_env", field.name), json!(variable)));
        } else {
            let written = written(section, name, field, value);
            all.extend(written.into_iter().map(|(field, value)| (field.to_owned(), value)));
        }
    }
    all
}

/// Formats a value as TOML. Policies and configurations stay JSON, to be copied from and to AWS's manuals and tools.
fn toml_value(section: Section, field: &str, value: &Value) -> String {
    let known = section.fields().iter().find(|known| known.name == field);
    match (known.map(|known| known.kind), value) {
        (Some(FieldKind::Policy | FieldKind::Configuration(_)), Value::Object(_)) => {
            // `'''` would end the TOML string. It occurs only within JSON strings, where it can be escaped.
            let text = format!("{value:#}").replace("'''", "\\u0027\\u0027\\u0027");
            let lines: Vec<String> = text
                .lines()
                .map(|line| escape_control_in_json(line).to_string())
                .collect();
            format!("'''\n{}\n'''", lines.join("\n"))
        }
        _ => inline(value),
    }
}

fn inline(value: &Value) -> String {
    match value {
        Value::Array(items) => format!("[{}]", items.iter().map(inline).collect::<Vec<_>>().join(", ")),
        Value::Object(fields) => {
            let fields = fields
                .iter()
                .map(|(name, value)| format!("{} = {}", toml_key(name), inline(value)));
            format!("{{ {} }}", fields.collect::<Vec<_>>().join(", "))
        }
        // TOML's integers are signed, so a number that is no `i64` is written as a string.
        Value::Number(number) if !number.is_i64() => format!("\"{number}\""),
        // Other values are written as JSON, whose escapes are valid in TOML, too.
        _ => escape_control_in_json(&value.to_string()).to_string(),
    }
}
