//! The claims of an ID token that a temporary key carries, for the variables and conditions `jwt:NAME` of policies.
//!
//! **Invariant**: a role never judges a key by a claim that was left out for lack of room, because a `Deny` would miss.
//! The claims that its policy names are carried first, and a key that lacks one does not have the role.
//!
//! **Weak**: the policies of buckets are unknown when a key is issued. They see only the claims that fitted.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Claims that describe the ID token and not its subject. A temporary key carries them only if a policy names them.
const PROTOCOL_CLAIMS: [&str; 11] = [
    "at_hash",
    "auth_time",
    "c_hash",
    "exp",
    "iat",
    "jti",
    "nbf",
    "nonce",
    "s_hash",
    "session_state",
    "sid",
];
/// The claims that bucket policies most likely name. A temporary key carries them in preference to other claims.
const COMMON_CLAIMS: [&str; 5] = ["sub", "iss", "preferred_username", "email", "groups"];
/// How deep nested claims are flattened: enough for Keycloak's `resource_access.CLIENT.roles`.
const DEPTH_MAX: usize = 3;

type ValuesByName = BTreeMap<String, Vec<String>>;

#[derive(Serialize, Deserialize, Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct CarriedClaims {
    /// The values of each claim. An empty list means that a policy names the claim, and the ID token lacks it.
    values: ValuesByName,
    /// Whether all claims of the ID token fitted into the temporary key.
    complete: bool,
}

impl CarriedClaims {
    /// Selects as many claims as fit into `bytes_max` of JSON. Fails with a claim that a policy names and that does not
    /// fit.
    pub(crate) fn select(claims: &Value, policies: &[&str], bytes_max: usize) -> Result<Self, String> {
        let mut all = ValuesByName::new();
        flatten(claims, "", DEPTH_MAX, &mut all);
        let named: Vec<String> = policies.iter().flat_map(|policy| named_in(policy)).collect();
        for name in &named {
            if !all.keys().any(|known| known.eq_ignore_ascii_case(name)) {
                all.insert(name.clone(), Vec::new());
            }
        }
        let mut ranked = Vec::new();
        for (name, values) in all {
            let is_named = named.iter().any(|named| named.eq_ignore_ascii_case(&name));
            if is_named || !PROTOCOL_CLAIMS.contains(&name.as_str()) {
                let bytes = json!([name, values]).to_string().len();
                ranked.push((!is_named, !COMMON_CLAIMS.contains(&name.as_str()), bytes, name, values));
            }
        }
        ranked.sort_unstable();
        let (mut values, mut complete) = (ValuesByName::new(), true);
        let mut room = bytes_max.saturating_sub(json!(Self::default()).to_string().len());
        for (is_optional, _, bytes, name, its_values) in ranked {
            match room.checked_sub(bytes) {
                Some(left) => {
                    room = left;
                    values.insert(name, its_values);
                }
                None if is_optional => complete = false,
                None => return Err(name),
            }
        }
        Ok(Self { values, complete })
    }

    /// Whether each claim that the policy names is carried, or known to be absent.
    pub(crate) fn suffice_for(&self, policy: &str) -> bool {
        named_in(policy).iter().all(|name| {
            self.values.keys().any(|known| known.eq_ignore_ascii_case(name))
                || (self.complete && !PROTOCOL_CLAIMS.iter().any(|known| known.eq_ignore_ascii_case(name)))
        })
    }

    /// Like [`Self::for_policies`], for all claims of an ID token.
    pub(crate) fn all_for_policies(claims: &Value) -> Vec<(String, Vec<String>)> {
        let (mut values, complete) = (ValuesByName::new(), true);
        flatten(claims, "", DEPTH_MAX, &mut values);
        Self { values, complete }.for_policies()
    }

    pub(crate) fn for_policies(&self) -> Vec<(String, Vec<String>)> {
        let present = self.values.iter().filter(|(_, values)| !values.is_empty());
        present.map(|(name, values)| (name.clone(), values.clone())).collect()
    }
}

/// The claims that a policy names, as the key `"jwt:NAME"` or the variable `${jwt:NAME}`.
fn named_in(policy: &str) -> Vec<String> {
    let (mut names, mut rest) = (Vec::new(), policy);
    // Each string is decoded, because JSON may escape any character of a name.
    while let Some(start) = rest.find('"') {
        let mut strings = serde_json::Deserializer::from_str(&rest[start..]).into_iter::<String>();
        let Some(Ok(text)) = strings.next() else { break };
        rest = &rest[start + strings.byte_offset()..];
        let variables = text
            .split('{')
            .skip(1)
            .filter_map(|piece| piece.split(['}', ',']).next());
        names.extend(variables.chain([text.as_str()]).filter_map(claim_name));
    }
    names
}

fn claim_name(key: &str) -> Option<String> {
    let (prefix, name) = key.trim().split_at_checked("jwt:".len())?;
    prefix.eq_ignore_ascii_case("jwt:").then(|| name.to_owned())
}

/// Collects the claims by name. Members of nested objects get dotted names, such as `a.b`.
fn flatten(object: &Value, prefix: &str, depth: usize, into: &mut ValuesByName) {
    // Drop empty claims, which would make `home/${jwt:name}*` match every user's folder.
    let text = |value: &Value| match value {
        Value::String(text) if !text.is_empty() => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    };
    for (name, value) in object.as_object().into_iter().flatten() {
        let name = format!("{prefix}{name}");
        let values: Vec<String> = value
            .as_array()
            .into_iter()
            .flatten()
            .chain([value])
            .filter_map(text)
            .collect();
        if !values.is_empty() {
            into.insert(name, values);
        } else if depth > 1 {
            flatten(value, &format!("{name}."), depth - 1, into);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{CarriedClaims, named_in};

    #[test]
    fn names_are_read_as_json_spells_them() {
        for (policy, name) in [
            (r#"{"jwt:https:\/\/a.example\/team": "x"}"#, "https://a.example/team"),
            (r#"{"Sid": "a\"b", "\u006awt:team": "x"}"#, "team"),
            (r#"["home/$\u007bjwt:a\/b, 'none'}"]"#, "a/b"),
            (r#"{"jwt:a,b": "x"}"#, "a,b"),
        ] {
            assert_eq!(named_in(policy), [name], "{policy}");
        }
    }

    #[test]
    fn claims_that_a_policy_names_come_first_and_none_is_silently_missing() {
        let claims = json!({
            "sub": "s", "exp": 9, "empty": "", "long": "x".repeat(300), "team": "t".repeat(100), "a": {"b": [1, true]},
        });
        let policy = r#"{"Resource": "home/${jwt:TEAM, 'none'}/*", "Null": {"JWT:absent": true}}"#;
        let some = CarriedClaims::select(&claims, &[policy], 400).unwrap();
        assert_eq!(
            json!(some.for_policies()),
            json!([["a.b", ["1", "true"]], ["sub", ["s"]], ["team", ["t".repeat(100)]]])
        );
        assert!(json!(some).to_string().len() <= 400);
        assert!(
            some.suffice_for(policy) && some.suffice_for(r#""${jwt:sub}""#) && !some.suffice_for(r#""${jwt:long}""#)
        );
        assert_eq!(
            CarriedClaims::select(&claims, &[r#""${jwt:long}""#], 300),
            Err("long".into())
        );

        let all = CarriedClaims::select(&claims, &[], 1000).unwrap();
        assert!(all.suffice_for(r#""${jwt:long} ${jwt:absent}""#) && !all.suffice_for(r#""${jwt:exp}""#));
        assert!(CarriedClaims::default().suffice_for(r#""arn:aws:s3:::jwt:a""#));
    }
}
