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

use super::grammar::{FieldKind, FieldLife, default_of, fields_of, needs_identities};
use super::identities::is_as_built_in;
use super::live::LiveReader;
use super::short_forms::written;
use super::state::{Entries, Entry, LiveState, Section, toml_key};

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

/// The file as TOML and as JSON.
pub fn file_of(live: &LiveState) -> (String, Value) {
    let (mut text, mut tree, mut variables) = (HEAD.to_owned(), json!({}), BTreeSet::new());
    for (&section, entries) in &live.sections {
        let mut tables: Vec<(&str, &Entry)> = match section {
            Section::Keys => key_tables(entries),
            _ => entries.iter().map(|(name, entry)| (name.as_str(), entry)).collect(),
        };
        tables.retain(|(name, entry)| section != Section::Policies || !is_as_built_in(name, &entry.fields));
        tables.sort_by_key(|(name, _)| *name);
        // An empty table tells `--prune` that there shall be none of these.
        tree[section.name()] = json!({});
        if tables.is_empty() {
            text += &format!("\n\n[{}]", section.name());
        }
        for (name, entry) in tables {
            let written = written_fields(section, name, entry, live, &mut variables);
            text += &format!("\n\n[{}]", section.title(name));
            if let Some(origin) = entry.fields["origin"].as_str() {
                text += &format!("\n# Its URL begins with {origin}");
            }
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

/// A key's table has its name, or its id if the name does not tell it from all others.
fn key_tables(keys: &Entries) -> Vec<(&str, &Entry)> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for name in keys.values().filter_map(|key| key.fields["name"].as_str()) {
        *counts.entry(name).or_default() += 1;
    }
    let is_unique = |name: &&str| !name.is_empty() && counts[name] == 1 && !keys.contains_key(*name);
    let tables = keys
        .iter()
        .map(|(id, key)| (key.fields["name"].as_str().filter(is_unique).unwrap_or(id), key));
    tables.collect()
}

fn written_fields(
    section: Section,
    name: &str,
    entry: &Entry,
    live: &LiveState,
    variables: &mut BTreeSet<String>,
) -> Vec<(String, Value)> {
    let (fields, mut all) = (&entry.fields, Vec::new());
    for field in fields_of(section) {
        let value = &fields[field.name];
        let is_left_out = match (section, field.name) {
            _ if live.lacks_identities && needs_identities(section, field.name) => true,
            (Section::Cluster, _) | (Section::Audit, "enabled") => false,
            // A log that is off has no options.
            (Section::Audit, _) => fields["enabled"].is_null(),
            // Without a variable, another cluster draws a new secret.
            (Section::Keys, "secret") => true,
            (Section::Keys, "name") => value == name,
            (Section::Buckets, "owner") if !live.is_operator => true,
            _ if entry.denied.contains(&field.name) => true,
            // These kinds cannot be written as `false`.
            _ if matches!(
                field.kind,
                FieldKind::ShortForm | FieldKind::Copies | FieldKind::Code | FieldKind::Word(_)
            ) && value.is_null() =>
            {
                true
            }
            // Pruning does not reset such a field, so `--check` finds its drift only if the file names it.
            _ if field.life == FieldLife::Kept && !field.kind.is_secret() => false,
            _ => *value == default_of(field.name, fields),
        };
        if is_left_out {
            continue;
        }
        if field.kind.is_secret() {
            let variable = format!("{}_{name}_{}", section.name().trim_end_matches('s'), field.name);
            let mut variable = variable
                .to_ascii_uppercase()
                .replace(|c: char| !c.is_ascii_alphanumeric(), "_");
            // The webhooks `a-b` and `a.b` must not share their secrets.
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

/// Documents stay JSON, so that they can be copied from and to AWS's manuals and tools.
fn toml_value(section: Section, field: &str, value: &Value) -> String {
    let kind = fields_of(section)
        .iter()
        .find(|known| known.name == field)
        .map(|field| field.kind);
    match (kind, value) {
        (Some(FieldKind::Policy | FieldKind::Configuration(_)), Value::Object(_)) => {
            // Apostrophes occur only within JSON's strings, where an escape means the same.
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
        // TOML's integers have a sign.
        Value::Number(number) if !number.is_i64() => format!("\"{number}\""),
        // JSON's escapes are TOML's, too.
        _ => escape_control_in_json(&value.to_string()).to_string(),
    }
}
