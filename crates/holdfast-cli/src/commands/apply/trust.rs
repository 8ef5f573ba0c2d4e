//! Turns the names of keys in a role's `trust` into ids, which is how the cluster stores them. This is pure.
//!
//! **Invariant**: the id of an existing key always means that key. A name means a user's key only if the file declares
//! that key, because users choose the names of their keys, and a file may be applied again and again unattended.

use std::collections::BTreeSet;

use holdfast_terminal::wording::some_of;

use super::state::{LiveState, Wrong, entries, wrong};
use super::tables::{KeyFields, RoleFields};
use crate::commands::access::key_name::KeyName;
use crate::commands::access::role::TrustedClient;

/// The keys that a file declares: the name of each table, and the key's fields after the change.
pub type DeclaredKeys<'a> = [(&'a str, &'a KeyFields)];

enum TrustedKey<'a> {
    Id(&'a str),
    /// The table of a key that gets its id only when it is created.
    New(&'a str),
}

/// Rewrites the role's `trust`. Returns the tables of the new keys in it, each of which stands there as `key:TABLE`.
pub fn resolve(role: &mut RoleFields, declared: &DeclaredKeys<'_>, live: &LiveState) -> Result<Vec<String>, Wrong> {
    let (mut trust, mut new_keys) = (BTreeSet::new(), Vec::new());
    for who in &role.trust {
        trust.insert(match TrustedClient::parse(who) {
            TrustedClient::Other(who) => who,
            TrustedClient::Key(key) => match find(&key, declared, live)? {
                TrustedKey::Id(id) => format!("key:{id}"),
                TrustedKey::New(table) => {
                    new_keys.push(table.to_owned());
                    format!("key:{table}")
                }
            },
        });
    }
    role.trust = trust.into_iter().collect();
    Ok(new_keys)
}

/// Finds a key by its id, else by its table in the file, else by its name. An unknown text counts as an id.
fn find<'a>(key: &'a KeyName, declared: &DeclaredKeys<'a>, live: &'a LiveState) -> Result<TrustedKey<'a>, Wrong> {
    let text = key.as_str();
    let stored = || entries::<KeyFields>(&live.sections);
    let is_id = |text: &str| {
        (stored().map(|(id, _)| id))
            .chain(declared.iter().filter_map(|(_, key)| key.id.as_deref()))
            .chain(live.root_key_id.as_deref())
            .any(|id| id == text)
    };
    if is_id(text) {
        return Ok(TrustedKey::Id(text));
    }
    let has_name = |key: &KeyFields| key.name.as_deref() == Some(text);
    let mut in_file = Vec::from_iter(declared.iter().filter(|(table, _)| *table == text));
    if in_file.is_empty() {
        in_file.extend(declared.iter().filter(|(_, key)| has_name(key)));
    }
    match in_file[..] {
        [] if live.deleted_key_ids.iter().any(|id| id == text) => return Ok(TrustedKey::Id(text)),
        [] => {}
        [&(table, key)] => {
            return match &key.id {
                Some(id) => Ok(TrustedKey::Id(id)),
                None if is_id(table) => wrong(
                    format!("the table of {text} is named like the id of another key"),
                    "rename that table",
                ),
                None => Ok(TrustedKey::New(table)),
            };
        }
        _ => {
            return wrong(
                format!("several keys in the file have the name {text}"),
                "write the name of one key's table",
            );
        }
    }
    let mut named = Vec::from_iter(
        stored()
            .filter(|(_, key)| has_name(key))
            .map(|(id, key)| (id, key.user.as_deref())),
    );
    named.extend(
        (live.root_key_id.as_deref())
            .filter(|_| live.root_key_name == text)
            .map(|id| (id, None)),
    );
    match named[..] {
        [] => Ok(TrustedKey::Id(text)),
        [(id, None)] => Ok(TrustedKey::Id(id)),
        [(id, Some(user))] => wrong(
            format!("the key named {text} belongs to the user {user}, and any user can give a key that name"),
            format!("write key:{id}, or declare the key with its user"),
        ),
        _ => wrong(
            format!("{} keys have the name {text}", named.len()),
            format!(
                "write the id of one: {}",
                some_of(&Vec::from_iter(named.iter().map(|(id, _)| (*id).to_owned())))
            ),
        ),
    }
}
