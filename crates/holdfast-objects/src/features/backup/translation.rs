//! Adapts the policies of a backup to the cluster and the bucket name that they are restored to.
//!
//! **Invariant**: a policy allows and denies afterwards what it did before. The new cluster takes the place of the old
//! one, the new root key that of the old one, and a bucket's new name that of its old one.
//!
//! **Weak**: a condition that matches the root key's id by a wildcard stays as it is.

use std::collections::BTreeSet;

use serde_json::Value;

use super::format::ClusterIdentity;

/// The length of a cluster's canonical id in hex digits, which is so long that no other text contains one by chance.
const CANONICAL_ID_BYTES: usize = 64;

pub(super) struct Translation<'a> {
    pub(super) from: &'a ClusterIdentity,
    pub(super) to: &'a ClusterIdentity,
    /// The bucket's old and new name, if it is restored under another name.
    pub(super) renaming: Option<(&'a str, &'a str)>,
}

impl Translation<'_> {
    /// Translates a policy, and returns whether it changed. If not, it keeps its bytes, which tools compare.
    pub(super) fn apply_to_policy(&self, text: &mut String) -> bool {
        let Ok(old) = serde_json::from_str::<Value>(text) else {
            return false;
        };
        let mut new = old.clone();
        self.apply_to_element("", &mut new);
        if new != old {
            *text = new.to_string();
        }
        new != old
    }

    pub(super) fn replace_canonical_id(&self, text: &mut String) {
        if self.from.canonical_id.len() == CANONICAL_ID_BYTES {
            *text = text.replace(&self.from.canonical_id, &self.to.canonical_id);
        }
    }

    fn apply_to_element(&self, name: &str, value: &mut Value) {
        if let ("Resource" | "NotResource", Some((old, new))) = (name, self.renaming) {
            return rename_resources(value, old, new);
        }
        match value {
            Value::Object(fields) => (fields.iter_mut()).for_each(|(name, value)| self.apply_to_element(name, value)),
            Value::Array(items) => items.iter_mut().for_each(|item| self.apply_to_element(name, item)),
            Value::String(text) => {
                self.replace_canonical_id(text);
                self.replace_root_key(name, text);
            }
            _ => {}
        }
    }

    /// Replaces the root key's id only in elements that name clients, because the id may be a common word.
    fn replace_root_key(&self, element: &str, text: &mut String) {
        let Some(before) = text.strip_suffix(&self.from.root_key_id) else {
            return;
        };
        let names_root = match &*element.to_ascii_lowercase() {
            "aws" | "aws:principalarn" => before.contains(":user/") && before.ends_with('/'),
            "aws:userid" => before.is_empty(),
            _ => false,
        };
        if names_root {
            *text = [before, &self.to.root_key_id].concat();
        }
    }
}

fn rename_resources(value: &mut Value, old: &str, new: &str) {
    let arns = value.as_array().map_or(std::slice::from_ref(&*value), Vec::as_slice);
    let renamed = |arn: &str| match arn.splitn(6, ':').collect::<Vec<_>>()[..] {
        [_, _, _, _, _, path] if path != "*" => {
            let start = &arn[..arn.len() - path.len()];
            let rests = rests_after(path, old).into_iter();
            rests.map(|rest| [start, new, &rest].concat()).collect()
        }
        _ => vec![arn.to_owned()],
    };
    let mut arns: Vec<String> = arns.iter().filter_map(Value::as_str).flat_map(renamed).collect();
    *value = if value.is_string() && arns.len() == 1 {
        arns.remove(0).into()
    } else {
        arns.into()
    };
}

/// What can remain of a pattern after it has matched a bucket's name: `pho*/a` leaves `*/a` after `photos`. The
/// remainders match the same keys behind any other name.
fn rests_after(pattern: &str, bucket: &str) -> BTreeSet<String> {
    let mut rests = BTreeSet::from([pattern]);
    for wanted in bucket.chars() {
        let advance = |rest: &&'_ str| -> [Option<usize>; 2] {
            let after_stars = rest.trim_start_matches('*');
            let consumed = after_stars.strip_prefix([wanted, '?']);
            [rest.starts_with('*').then_some(rest.len()), consumed.map(str::len)]
        };
        let lengths = rests.iter().flat_map(advance).flatten();
        rests = lengths.map(|length| &pattern[pattern.len() - length..]).collect();
    }
    // A bucket's name is followed by a slash or by nothing, so other remainders match nothing.
    let possible = |rest: &str| match rest.chars().next() {
        None | Some('/' | '*') => Some(rest.to_owned()),
        Some('?') => Some(rest.replacen('?', "/", 1)),
        Some(_) => None,
    };
    rests.into_iter().filter_map(possible).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn identity(digit: &str, root_key_id: &str) -> ClusterIdentity {
        ClusterIdentity {
            canonical_id: digit.repeat(CANONICAL_ID_BYTES),
            root_key_id: root_key_id.to_owned(),
        }
    }

    #[test]
    fn resources_follow_the_bucket_to_its_new_name() {
        for (old, new) in [
            ("photos", &["copy"][..]),
            ("photos/photos/*", &["copy/photos/*"]),
            ("pho*", &["copy*"]),
            ("p?otos/a", &["copy/a"]),
            ("*s/a", &["copy*s/a", "copy/a"]),
            ("*", &["*"]),
        ] {
            let mut resources = json!([format!("arn:aws:s3:::{old}"), "*"]);
            rename_resources(&mut resources, "photos", "copy");
            let wanted = new.iter().map(|path| format!("arn:aws:s3:::{path}"));
            assert_eq!(resources, json!(wanted.chain(["*".into()]).collect::<Vec<_>>()));
        }
    }

    #[test]
    fn the_cluster_and_its_root_key_are_replaced_only_where_they_are_meant() {
        let policy = |cluster: &ClusterIdentity| {
            let arn = format!("arn:aws:iam:::user/{}", cluster.root_key_id);
            json!({"Statement": [{
                "Sid": "admin",
                "NotPrincipal": {"AWS": [arn, "arn:aws:iam:::user/sysadmin"], "CanonicalUser": cluster.canonical_id},
                "Resource": "arn:aws:s3:::admin/admin",
                "Condition": {"StringEquals": {"aws:userId": cluster.root_key_id, "s3:prefix": "admin"}},
            }]})
        };
        let (from, to) = (&identity("a", "admin"), &identity("b", "HFNEW"));
        let written = format!("{:#}", policy(from));
        for (to, wanted) in [(from, written.clone()), (to, policy(to).to_string())] {
            let (mut text, renaming) = (written.clone(), None);
            assert_eq!(
                Translation { from, to, renaming }.apply_to_policy(&mut text),
                from != to
            );
            assert_eq!(text, wanted);
        }
    }
}
