//! Reads the archive that `mc admin cluster iam export` writes: one JSON file for each kind of entity.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, Read, Seek};
use std::path::Path;

use holdfast_node::text_file;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use zip::ZipArchive;

use crate::failure::Failure;

/// Limits one unpacked file. It is enough for some 100,000 service accounts with policies.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// The entities by their names. It holds secrets, so it has no `Debug`.
#[derive(Default)]
pub(super) struct IamExport {
    pub policies: BTreeMap<String, Value>,
    pub users: BTreeMap<String, MinioUser>,
    pub groups: BTreeMap<String, MinioGroup>,
    pub service_accounts: BTreeMap<String, ServiceAccount>,
    pub user_policies: BTreeMap<String, AttachedPolicies>,
    pub group_policies: BTreeMap<String, AttachedPolicies>,
    /// The policies of users of LDAP and OpenID Connect.
    pub external_policies: BTreeMap<String, AttachedPolicies>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct MinioUser {
    pub secret_key: String,
    pub status: String,
}

#[derive(Deserialize)]
pub(super) struct MinioGroup {
    pub status: String,
    pub members: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ServiceAccount {
    pub parent: String,
    pub secret_key: String,
    pub status: String,
    pub groups: Option<Vec<String>>,
    pub claims: Option<BTreeMap<String, Value>>,
    pub session_policy: Option<Value>,
    pub name: Option<String>,
    pub expiration: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct AttachedPolicies {
    /// Names with commas between them.
    policy: String,
}

impl AttachedPolicies {
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.policy.split(',').map(str::trim).filter(|name| !name.is_empty())
    }
}

impl ServiceAccount {
    /// `None`: it has the rights of its parent. MinIO's console stores a policy without any element for that.
    pub fn own_policy(&self) -> Option<&Value> {
        let is_blank = |policy: &Value| {
            policy["Statement"].is_null()
                && policy["Version"].as_str().is_none_or(str::is_empty)
                && policy["ID"].is_null()
        };
        self.session_policy.as_ref().filter(|policy| !is_blank(policy))
    }

    /// Whether its parent signed in by LDAP, OpenID Connect or a certificate.
    pub fn has_external_parent(&self) -> bool {
        let mut claims = self.claims.iter().flat_map(BTreeMap::keys);
        claims.any(|name| name.starts_with("ldap") || ["sub", "iss", "roleArn"].contains(&name.as_str()))
    }
}

impl IamExport {
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let file =
            File::open(path).map_err(|error| Failure::io(format!("{} cannot be read", path.display()), &error))?;
        Self::unpack(BufReader::new(file)).map_err(|why| {
            Failure::usage(
                format!("{} is not an export of MinIO's users: {why}", path.display()),
                "make one with `mc admin cluster iam export ALIAS`, and pass the zip file as it is",
            )
        })
    }

    /// Every file that can hold a `Deny` or lead to one must be there, or a key would get more rights than it had.
    pub fn unpack(file: impl Read + Seek) -> Result<Self, String> {
        let archive = &mut ZipArchive::new(file).map_err(|error| error.to_string())?;
        Ok(Self {
            policies: entities(archive, "policies.json")?,
            users: entities(archive, "users.json")?,
            groups: entities(archive, "groups.json")?,
            service_accounts: entities(archive, "svcaccts.json")?,
            user_policies: entities(archive, "user_mappings.json")?,
            group_policies: entities(archive, "group_mappings.json")?,
            external_policies: entities(archive, "stsuser_mappings.json").unwrap_or_default(),
        })
    }
}

fn entities<T: DeserializeOwned>(
    archive: &mut ZipArchive<impl Read + Seek>,
    name: &str,
) -> Result<BTreeMap<String, T>, String> {
    let path = format!("iam-assets/{name}");
    let file = archive.by_name(&path).map_err(|error| format!("{path}: {error}"))?;
    let text = text_file::read_from(file, FILE_BYTES_MAX).map_err(|error| format!("{path}: {error}"))?;
    // The parser's own message may quote a secret.
    let parsed: Option<_> = serde_json::from_str(&text)
        .map_err(|error| format!("{path} is invalid at line {}, column {}", error.line(), error.column()))?;
    Ok(parsed.unwrap_or_default())
}
