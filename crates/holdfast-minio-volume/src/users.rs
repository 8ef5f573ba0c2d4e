//! Reads MinIO's users, groups, service accounts and policies, as the files that `mc admin cluster iam export` makes.
//!
//! **Invariant**: either all of them are returned or none, because a missing file could hold a `Deny`.

use std::collections::BTreeMap;

use holdfast_s3::encoding::binary::from_base64;
use holdfast_s3::policy::built_in::BUILT_IN;
use holdfast_s3::policy::dialect::Dialect;
use serde_json::{Value, json};

use crate::flaw::{FlawKind, VolumeFlaw};
use crate::volume::{MinioVolume, SYSTEM};
use crate::walk::KeyWalk;

const DIRECTORY: &str = "config/iam/";

type Conversion = fn(Value) -> Option<Value>;

/// For each file of MinIO's IAM export: its name, the prefix and suffix of the keys under which its entities are
/// stored, and their conversion to the export's form.
const KINDS: [(&str, &str, &str, Conversion); 7] = [
    ("users.json", "users/", "/identity.json", user),
    ("svcaccts.json", "service-accounts/", "/identity.json", service_account),
    ("groups.json", "groups/", "/members.json", Some),
    ("policies.json", "policies/", "/policy.json", policy),
    ("user_mappings.json", "policydb/users/", ".json", Some),
    ("group_mappings.json", "policydb/groups/", ".json", Some),
    ("stsuser_mappings.json", "policydb/sts-users/", ".json", Some),
];

impl MinioVolume {
    /// Builds the files of MinIO's IAM export, by name. Returns `None` if MinIO had no access key but its root's.
    pub fn users(&self) -> Result<Option<BTreeMap<&'static str, String>>, VolumeFlaw> {
        let mut files = BTreeMap::new();
        for (file, folder, suffix, convert) in KINDS {
            let (prefix, mut entities) = (format!("{DIRECTORY}{folder}"), json!({}));
            if file == "policies.json" {
                // Adds MinIO's built-in policies, which it does not store in the volume.
                for policy in BUILT_IN.iter().filter(|policy| policy.dialect == Dialect::Minio) {
                    entities[policy.name] = serde_json::from_str(policy.text).unwrap_or_default();
                }
            }
            for (key, versions) in KeyWalk::new(self, SYSTEM, &prefix) {
                if let Some(flaw) = versions.err().filter(|flaw| flaw.kind != FlawKind::Foreign) {
                    return Err(flaw);
                }
                let name = key.strip_prefix(&prefix).and_then(|rest| rest.strip_suffix(suffix));
                let Some((name, stored)) = name.zip(self.system_object(&key)?) else {
                    continue;
                };
                let path = format!("{SYSTEM}/{key}");
                let stored = serde_json::from_slice(&stored);
                let stored = stored.map_err(|_| FlawKind::Encrypted.at(&path, "is encrypted or damaged"))?;
                entities[name] =
                    convert(stored).ok_or_else(|| FlawKind::UnknownFormat.at(&path, "has an unknown format"))?;
            }
            files.insert(file, entities.to_string());
            if file == "svcaccts.json" && files.values().all(|text| text == "{}") {
                return Ok(None);
            }
        }
        Ok(Some(files))
    }
}

/// The credentials in a stored identity. Early releases of MinIO stored them without a wrapper object.
fn credentials(stored: &Value) -> &Value {
    stored.get("credentials").unwrap_or(stored)
}

fn user(stored: Value) -> Option<Value> {
    let key = credentials(&stored);
    let is_on = matches!(key["status"].as_str()?, "on" | "enabled");
    Some(json!({ "secretKey": key["secretKey"].as_str()?, "status": if is_on { "enabled" } else { "disabled" } }))
}

/// Converts a stored service account. MinIO keeps its inline policy as a claim in the account's session token, which
/// is a JWT (RFC 7519).
fn service_account(stored: Value) -> Option<Value> {
    let key = credentials(&stored);
    let claims = key["sessionToken"].as_str()?.split('.').nth(1)?;
    let padded =
        claims.replace('-', "+").replace('_', "/") + &"=".repeat(claims.len().next_multiple_of(4) - claims.len());
    let claims: Value = serde_json::from_slice(&from_base64(&padded)?).ok()?;
    let own_policy = match &claims["sessionPolicy"] {
        Value::Null if claims["sa-policy"] == "inherited-policy" => Value::Null,
        encoded => serde_json::from_slice(&from_base64(encoded.as_str()?)?).ok()?,
    };
    Some(json!({
        "parent": key["parentUser"].as_str()?,
        "secretKey": key["secretKey"],
        "status": key["status"],
        "groups": key["groups"],
        "name": key["name"],
        "description": key["description"],
        "expiration": key["expiration"],
        "claims": claims,
        "sessionPolicy": own_policy,
    }))
}

/// The document in a stored policy. Early releases of MinIO stored it without a wrapper object.
fn policy(stored: Value) -> Option<Value> {
    Some(stored.get("Policy").unwrap_or(&stored).clone()).filter(Value::is_object)
}
