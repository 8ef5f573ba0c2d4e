//! What a field of the file can hold, the rules for it, and the macro that declares the tables in `tables.rs`.

use holdfast_s3::configuration::ConfigurationKind;

#[derive(Clone, Copy)]
pub enum FieldKind {
    Flag,
    /// A size in bytes.
    Size,
    Count,
    /// A number of copies.
    Copies,
    /// An erasure code or `off`. It is null if a bucket follows the default.
    Code,
    /// A duration in seconds.
    Duration,
    Days,
    Time,
    Word(&'static [&'static str]),
    Text,
    /// A text that may be empty.
    Label,
    User,
    /// The id of an access key.
    KeyId,
    List,
    /// A list that is kept sorted, because its order means nothing.
    Set,
    Secret,
    /// A secret that may have several lines.
    SecretLines,
    /// A URL, whose path may hold a secret.
    SecretUrl,
    /// A URL without a path.
    Origin,
    /// A certificate or a key set.
    FileText,
    Policy,
    /// A table of policies by name.
    InlinePolicies,
    Configuration(&'static ConfigurationKind),
    Tags,
    Acl,
    PublicAccessBlock,
    Versioning,
    Retention,
    /// A shorter way to write another field. `short_forms.rs` expands it, so no struct has a member for it.
    ShortForm,
}

impl FieldKind {
    pub const fn is_secret(self) -> bool {
        matches!(self, Self::Secret | Self::SecretLines | Self::SecretUrl)
    }

    /// Whether a field of this kind cannot be turned off with `false`.
    pub const fn needs_value(self) -> bool {
        use FieldKind::{Code, Copies, KeyId, Label, ShortForm, Word};
        matches!(self, Copies | Code | Word(_) | Label | KeyId | ShortForm)
    }

    /// The suffixes with which a field names a variable or a file that holds its value.
    pub const fn suffixes(self) -> &'static [&'static str] {
        match self {
            Self::Secret | Self::SecretLines | Self::SecretUrl | Self::KeyId => &["_env", "_file"],
            Self::FileText | Self::Policy | Self::Configuration(_) => &["_file"],
            _ => &[],
        }
    }
}

/// How `apply` and `export` treat a field. Each field is `Pruned`, `Kept` or `Fixed`, and may have more rules.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum FieldRule {
    /// If the file leaves the field out, `--prune` resets it.
    Pruned,
    /// The field changes only if the file names it, because a reset would grant rights or move data.
    Kept,
    /// The field cannot change after its entry is created.
    Fixed,
    /// An entry cannot exist without the field.
    Required,
    /// Only an operator may change this field of a bucket.
    Operator,
    /// The field is set through a change of the cluster's layout.
    Layout,
    /// The field exists only on servers whose release has groups and named policies.
    Identities,
    /// While this field is off, the other fields of its entry have no meaning.
    Switch,
    /// The field defaults to its entry's name in the file, and is not shown while it equals that name.
    Title,
    /// `export` never writes the field.
    Unexported,
}

pub struct FieldSpec {
    pub name: &'static str,
    pub kind: FieldKind,
    pub rules: &'static [FieldRule],
}

impl FieldSpec {
    pub fn is(&self, rule: FieldRule) -> bool {
        self.rules.contains(&rule)
    }
}

/// Declares one struct for each table, and the enums through which code treats all tables alike. A field is written as
/// `name: Type = FieldKind, FieldRule | FieldRule, default;`. The optional default is a function of the other fields.
macro_rules! tables {
    ($($section:ident($title:literal) => $table:ident {
        $($field:ident $(: $type:ty)? = $kind:expr, $($rule:ident)|+ $(, $default:expr)?;)*
    })*) => {
        /// A top-level table of the file.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Section { $($section),* }

        /// The fields of an entry of any section. It has no `Debug`, because it may hold secrets.
        #[derive(Clone)]
        #[expect(clippy::large_enum_variant, reason = "most entries are buckets, which are the largest variant")]
        pub enum EntryFields { $($section($table)),* }

        /// The fields of one entry before and after a change.
        #[expect(dead_code, reason = "some sections need only generic code")]
        pub enum EntrySides<'a> { $($section(&'a $table, &'a $table)),* }

        $(
            #[derive(Clone, Default)]
            pub struct $table { $($(pub $field: $type,)?)* }

            impl TableFields for $table {
                const SECTION: Section = Section::$section;

                fn of(fields: &EntryFields) -> Option<&Self> {
                    if let EntryFields::$section(fields) = fields { Some(fields) } else { None }
                }
            }
        )*

        impl Section {
            pub const ALL: &[Self] = &[$(Self::$section),*];

            pub const fn name(self) -> &'static str {
                match self { $(Self::$section => $title),* }
            }

            pub const fn fields(self) -> &'static [FieldSpec] {
                match self {
                    $(Self::$section => const {
                        &[$(FieldSpec { name: stringify!($field), kind: $kind, rules: &[$(FieldRule::$rule),+] }),*]
                    }),*
                }
            }

            /// An entry in which every setting is off.
            pub fn blank(self) -> EntryFields {
                match self { $(Self::$section => EntryFields::$section($table::default())),* }
            }
        }

        #[allow(unused_variables, unused_mut, reason = "some tables have no fields, or no defaults")]
        impl EntryFields {
            /// The value of a field as JSON, in which a setting that is off is null.
            pub fn get(&self, field: &FieldSpec) -> Value {
                match self {
                    $(Self::$section(table) => match field.name {
                        $($(stringify!($field) => to_json::<$type>(&table.$field),)?)*
                        _ => Value::Null,
                    }),*
                }
            }

            /// Sets a field. `value` must have the field's type, as it does from [`Self::get`] or `values::parse`.
            pub fn set(&mut self, field: &FieldSpec, value: Value) {
                match self {
                    $(Self::$section(table) => match field.name {
                        $($(stringify!($field) => table.$field = from_json::<$type>(value),)?)*
                        _ => {}
                    }),*
                }
            }

            /// The cluster's default for each field. Some defaults depend on the fields of `self`.
            #[expect(clippy::redundant_closure_call, reason = "each closure is an argument of the macro")]
            pub fn defaults(&self) -> Self {
                match self {
                    $(Self::$section(table) => {
                        let mut defaults = $table::default();
                        $($(let default: fn(&$table) -> _ = $default; defaults.$field = default(table);)?)*
                        Self::$section(defaults)
                    }),*
                }
            }

            pub fn paired_with<'a>(&'a self, new: &'a Self) -> EntrySides<'a> {
                match (self, new) {
                    $((Self::$section(old), Self::$section(new)) => EntrySides::$section(old, new),)*
                    _ => unreachable!("an entry never changes its section"),
                }
            }
        }
    };
}
pub(super) use tables;
