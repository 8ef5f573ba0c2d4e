//! Shows a difference to people and to scripts.
//!
//! **Invariant**: no secret is shown, only that it changes.

use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::{Printer, escape_control};
use holdfast_terminal::wording::grouped;
use serde_json::{Value, json};

use super::cautions::cautions;
use super::difference::{EntryAction, EntryDifference};
use super::grammar::{FieldKind, FieldRule, FieldSpec};
use super::short_forms::written;
use super::tables::{EntryFields, Section};
use super::values;

/// The longest value that the preview prints on one line. A longer one is shown as indented JSON.
const INLINE_CHARS_MAX: usize = 90;
/// The most unchanged entries that the preview lists. With more it only counts them, so as not to bury the changes.
const UNCHANGED_LISTED_MAX: usize = 20;
const CONTEXT_LINES: usize = 2;

/// Each action, with its label in the preview and its phrase in the summary.
const ACTIONS: [(EntryAction, &str, &str); 5] = [
    (EntryAction::Create, "create", "to create"),
    (EntryAction::Change, "change", "to change"),
    (EntryAction::Delete, "delete", "to delete"),
    (EntryAction::Unchanged, "unchanged", "unchanged"),
    (EntryAction::NotInFile, "not_in_file", "not in the file"),
];

pub fn action_word(action: EntryAction) -> &'static str {
    ACTIONS
        .iter()
        .find(|(known, ..)| *known == action)
        .map_or("", |(_, word, _)| word)
}

pub fn print(all: &[EntryDifference], out: &mut Printer) -> Result<(), Failure> {
    for (text, value) in results(all, out.is_json()) {
        out.lines(text, || value)?;
    }
    out.flush()
}

/// The text and the JSON of each listed entry, and then those of the summary.
pub fn results(all: &[EntryDifference], is_json: bool) -> Vec<(String, Value)> {
    let count = |action: EntryAction| all.iter().filter(|entry| entry.action == action).count();
    let lists_unchanged = is_json || count(EntryAction::Unchanged) <= UNCHANGED_LISTED_MAX;
    let mut results = Vec::new();
    for entry in all {
        let has_remarks = !entry.not_in_file.is_empty() || !entry.unnamed_owners.is_empty();
        if entry.action != EntryAction::Unchanged || lists_unchanged || has_remarks {
            let lines = Vec::from_iter(lines(entry).iter().map(|line| escape_control(line).into_owned()));
            results.push((lines.join("\n"), entry_json(entry)));
        }
    }
    let counted = ACTIONS.iter().filter(|(action, ..)| count(*action) > 0);
    let counted = counted.map(|(action, _, words)| format!("{} {words}", grouped(count(*action) as u64)));
    let mut summary = counted.collect::<Vec<_>>().join(", ");
    if all.is_empty() {
        summary = "The file declares nothing".to_owned();
    } else if !all.iter().any(EntryDifference::has_work) {
        summary = format!("Nothing to do: {summary}");
    }
    let counts = Value::from_iter(ACTIONS.map(|(action, word, _)| (word, count(action))));
    results.push((format!("\n{summary}."), json!({ "summary": counts })));
    results
}

fn entry_json(entry: &EntryDifference) -> Value {
    let change = |field: &FieldSpec| {
        let shown = |fields: &EntryFields| match fields.get(field) {
            Value::Null => Value::Null,
            _ if field.kind.is_secret() => json!("(secret)"),
            value if matches!(field.kind, FieldKind::Versioning) => values::written(field.kind, &value),
            value => value,
        };
        json!({ "field": field.name, "old": shown(&entry.old), "new": shown(&entry.new) })
    };
    json!({
        "action": action_word(entry.action), "table": entry.section.name(), "name": entry.name,
        "changes": entry.changed_fields().map(change).collect::<Vec<_>>(),
        "cautions": cautions(entry), "not_in_file": entry.not_in_file, "kept_because": entry.kept_because,
    })
}

fn lines(entry: &EntryDifference) -> Vec<String> {
    let mut title = entry.title();
    if let EntryFields::Keys(key) = &entry.old
        && key.id.as_ref() == Some(&entry.name)
        && let Some(name) = key.name.as_ref().filter(|name| **name != entry.name)
    {
        title += &format!(" ({name})");
    }
    let mut lines = vec![match (entry.action, &entry.kept_because) {
        (EntryAction::NotInFile, Some(why)) => format!("keep      {title}: not in the file, but {why}"),
        (EntryAction::NotInFile, None) => format!("keep      {title}: not in the file"),
        (action, _) => format!("{:9} {title}", action_word(action)),
    }];
    for field in entry.changed_fields() {
        if !field.is(FieldRule::Title) || entry.new.get(field) != *entry.name {
            lines.extend(field_lines(entry, field).iter().map(|line| format!("    {line}")));
        }
    }
    lines.extend(cautions(entry).iter().map(|caution| format!("    ! {caution}")));
    if !entry.not_in_file.is_empty() {
        let fields = entry.not_in_file.join(", ");
        lines.push(format!("    not in the file, and kept without --prune: {fields}"));
    }
    lines
}

fn field_lines(entry: &EntryDifference, field: &FieldSpec) -> Vec<String> {
    let (name, old, new) = (field.name, &entry.old.get(field), &entry.new.get(field));
    if field.kind.is_secret() {
        let url = new.as_str().filter(|_| matches!(field.kind, FieldKind::SecretUrl));
        let origin = url
            .and_then(|url| reqwest::Url::parse(url).ok())
            .map(|url| url.origin())
            .filter(|origin| origin.is_tuple());
        let shown = origin.map_or("(secret)".to_owned(), |origin| {
            format!("{}/…", origin.ascii_serialization())
        });
        return vec![match (old, new) {
            (Value::Null, _) => format!("+ {name} = {shown}"),
            (_, Value::Null) => format!("- {name}"),
            _ => format!("~ {name} is replaced by {shown}"),
        }];
    }
    let side = |value: &Value| written(entry.section, &entry.name, field, value);
    let is_unlimited_key = entry.section == Section::Keys && name == "policy";
    let has_old = entry.action != EntryAction::Create && (!old.is_null() || is_unlimited_key);
    let has_new = !new.is_null() || is_unlimited_key || !has_old;
    let (old, new) = (has_old.then(|| side(old)), has_new.then(|| side(new)));
    if let (Some([(one, old)]), Some([(other, new)])) = (old.as_deref(), new.as_deref())
        && one == other
        && old.to_string().len() + new.to_string().len() <= INLINE_CHARS_MAX
    {
        return vec![format!("~ {one}: {old} -> {new}")];
    }
    changed_lines(
        &text_lines(old.unwrap_or_default()),
        &text_lines(new.unwrap_or_default()),
    )
}

fn text_lines(fields: Vec<(&str, Value)>) -> Vec<String> {
    let text = |(name, value): (&str, Value)| match value {
        Value::String(text) if text.contains('\n') => format!("{name} =\n{text}"),
        value if value.to_string().len() <= INLINE_CHARS_MAX => format!("{name} = {value}"),
        value => format!("{name} = {value:#}"),
    };
    let text: Vec<String> = fields.into_iter().map(text).collect();
    text.join("\n").lines().map(str::to_owned).collect()
}

/// A diff of two texts. It omits their common head and tail, apart from the first line and some context.
fn changed_lines(old: &[String], new: &[String]) -> Vec<String> {
    let head = old.iter().zip(new).take_while(|(old, new)| old == new).count();
    let tails = old[head..].iter().rev().zip(new[head..].iter().rev());
    let tail = tails.take_while(|(old, new)| old == new).count();
    let marked = |mark: char, lines: &[String]| Vec::from_iter(lines.iter().map(|line| format!("{mark} {line}")));
    let before = if head > CONTEXT_LINES + 2 {
        [&old[..1], &["  …".to_owned()], &old[head - CONTEXT_LINES..head]].concat()
    } else {
        old[..head].to_vec()
    };
    [
        marked(' ', &before),
        marked('-', &old[head..old.len() - tail]),
        marked('+', &new[head..new.len() - tail]),
        marked(' ', &old[old.len() - tail..][..tail.min(CONTEXT_LINES)]),
    ]
    .concat()
}
