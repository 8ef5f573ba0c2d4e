//! The entries into which both a file and a cluster are read, so that they can be compared, and the mistakes of a file.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_s3::admin::slips::close_word;
use holdfast_text::escape::escape_control_in_json;
use serde_json::Value;

use super::tables::{EntryFields, Section, TableFields};

impl Section {
    /// Whether the section has exactly one entry, whose name is empty.
    pub const fn is_single(self) -> bool {
        matches!(self, Self::Cluster | Self::Audit)
    }

    /// The name of an entry's table, such as `buckets.photos`.
    pub fn title(self, name: &str) -> String {
        if self.is_single() {
            return self.name().to_owned();
        }
        format!("{}.{}", self.name(), toml_key(name))
    }
}

/// Formats a name as a TOML key, in quotes unless it is a valid bare key.
pub fn toml_key(name: &str) -> String {
    let is_bare = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    if !name.is_empty() && name.chars().all(is_bare) {
        return name.to_owned();
    }
    escape_control_in_json(&Value::from(name).to_string()).into_owned()
}

/// One entry of a file or a cluster, such as a bucket, a key or a role.
#[derive(Clone)]
pub struct Entry {
    pub fields: EntryFields,
    /// The fields that the file declares. Undeclared ones are off in `fields`, but stay unchanged in the cluster.
    pub named: BTreeSet<&'static str>,
    /// The file's secret fields whose environment variable is not set, each with the phrase that names the variable.
    pub unset: BTreeMap<&'static str, String>,
    /// The fields that the applied file sets to null. Empty for an entry that was read from the cluster.
    pub nulls: Vec<&'static str>,
    /// The fields that a policy forbids this client to read from the cluster. Empty for an entry of a file.
    pub denied: Vec<&'static str>,
    /// In a cluster: why `--prune` must keep the entry.
    pub kept_because: Option<String>,
    /// The comment that `holdfast export` writes with this entry. Set only for an entry read from the cluster.
    pub comment: Option<String>,
}

impl From<EntryFields> for Entry {
    fn from(fields: EntryFields) -> Self {
        Self {
            fields,
            named: BTreeSet::new(),
            unset: BTreeMap::new(),
            nulls: Vec::new(),
            denied: Vec::new(),
            kept_because: None,
            comment: None,
        }
    }
}

/// Entries by name. The keys of a cluster are named by their ids.
pub type Entries = BTreeMap<String, Entry>;

/// Entries by section. A section that the file lacks, or that was not read from the cluster, is absent.
pub type Sections = BTreeMap<Section, Entries>;

/// The name and the fields of each entry in the section of `T`.
pub fn entries<T: TableFields>(sections: &Sections) -> impl Iterator<Item = (&str, &T)> {
    let all = sections.get(&T::SECTION).into_iter().flatten();
    all.filter_map(|(name, entry)| Some((name.as_str(), T::of(&entry.fields)?)))
}

/// The cluster's present state, to which the file is compared.
#[derive(Default)]
pub struct LiveState {
    pub sections: Sections,
    /// Whether the client has the admin token or the root key.
    pub is_operator: bool,
    /// Whether the server's release has no groups and named policies yet.
    pub lacks_identities: bool,
    /// The id of the root key, which has no entry, because none of its fields can be changed.
    pub root_key_id: Option<String>,
    pub root_key_name: String,
    /// The ids of deleted keys that another key has as its name.
    pub deleted_key_ids: Vec<String>,
    /// The default erasure code. It and `serving_members` are known only to an operator who asks a node.
    pub default_erasure: Option<String>,
    pub serving_members: Option<usize>,
    /// Whether a witness is known to serve, beside which there is no erasure code, and no record has over three copies.
    pub has_witness: bool,
}

/// Why a file cannot be applied.
#[derive(Debug)]
pub struct Mistake {
    /// Where in the file the mistake is: the table, the entry and the field, as far as they are known.
    pub path: Vec<String>,
    pub why: String,
    pub advice: String,
}

/// A mistake without its place in the file: what is wrong, and what to do.
pub type Wrong = (String, String);

pub fn wrong<T>(why: impl Into<String>, advice: impl Into<String>) -> Result<T, Wrong> {
    Err((why.into(), advice.into()))
}

/// The mistake of a null limit. It is refused because an empty YAML value or unset template variable becomes null.
pub fn null_limit() -> Wrong {
    let advice = "give it a value, or leave the field out if there shall be no limit";
    ("it is null, which would set no limit".to_owned(), advice.to_owned())
}

impl Mistake {
    /// Creates a mistake in one field of an entry. An empty `field` blames the whole entry.
    pub fn new(section: Section, name: &str, field: &str, (why, advice): Wrong) -> Self {
        let path = [section.name(), name, field]
            .into_iter()
            .filter(|part| !part.is_empty());
        Self {
            path: path.map(str::to_owned).collect(),
            why,
            advice,
        }
    }
}

/// Advice for an unknown word: "did you mean …?" if a known word is close, or else the list of known words.
pub fn suggestion<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    const LISTED_MAX: usize = 40;
    let known: Vec<&str> = known.into_iter().collect();
    match close_word(word, known.iter().copied()) {
        Some(nearest) => format!("did you mean {nearest}?"),
        None if known.is_empty() => "leave it out".to_owned(),
        None => format!("choose from {}", known[..known.len().min(LISTED_MAX)].join(", ")),
    }
}

/// The strings of a list. Null is an empty list.
pub fn strings(list: &Value) -> Vec<String> {
    let items = list.as_array().into_iter().flatten();
    items.filter_map(Value::as_str).map(str::to_owned).collect()
}

/// Turns false, an empty list and an empty table into null, which stands for a disabled setting.
pub fn or_null(value: Value) -> Value {
    match &value {
        Value::Bool(false) => Value::Null,
        Value::Array(items) if items.is_empty() => Value::Null,
        Value::Object(fields) if fields.is_empty() => Value::Null,
        _ => value,
    }
}
