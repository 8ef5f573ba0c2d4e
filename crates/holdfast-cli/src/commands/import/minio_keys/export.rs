//! Reads the archive that `mc admin cluster iam export` writes: one JSON file for each kind of entity.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Cursor, Read, Seek};
use std::path::Path;

use holdfast_terminal::failure::Failure;
use holdfast_text::text_file;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use zip::ZipArchive;

/// The size limit of MinIO's IAM export and of each file in it. Enough for some 100,000 service accounts with policies.
const FILE_BYTES_MAX: u64 = 256 << 20;
const DIRECTORY: &str = "iam-assets";

/// The users, groups, policies and service accounts of a MinIO, by name. It holds secrets, so it has no `Debug`.
#[derive(Default)]
pub struct IamExport {
    pub(super) policies: BTreeMap<String, Value>,
    pub(super) users: BTreeMap<String, MinioUser>,
    pub(super) groups: BTreeMap<String, MinioGroup>,
    pub(super) service_accounts: BTreeMap<String, ServiceAccount>,
    pub(super) user_policies: BTreeMap<String, AttachedPolicies>,
    pub(super) group_policies: BTreeMap<String, AttachedPolicies>,
    /// The policies of users of LDAP and OpenID Connect.
    pub(super) external_policies: BTreeMap<String, AttachedPolicies>,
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
    pub description: Option<String>,
    pub expiration: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct AttachedPolicies {
    /// The names of the attached policies, separated by commas.
    policy: String,
}

impl AttachedPolicies {
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.policy.split(',').map(str::trim).filter(|name| !name.is_empty())
    }
}

impl ServiceAccount {
    /// The account's own policy, or `None` if it has its parent's rights, which MinIO's console stores as a blank one.
    pub fn own_policy(&self) -> Option<&Value> {
        let is_blank = |policy: &Value| {
            policy["Statement"].is_null()
                && policy["Version"].as_str().is_none_or(str::is_empty)
                && policy["ID"].is_null()
        };
        self.session_policy.as_ref().filter(|policy| !is_blank(policy))
    }

    /// Whether the service account's parent signed in by LDAP, OpenID Connect or a certificate.
    pub fn has_external_parent(&self) -> bool {
        let mut claims = self.claims.iter().flat_map(BTreeMap::keys);
        claims.any(|name| name.starts_with("ldap") || ["sub", "iss", "roleArn"].contains(&name.as_str()))
    }
}

impl IamExport {
    /// Reads MinIO's IAM export from its zip file, or from the unpacked directory.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let export = if path.is_dir() {
            let directory = Some(path.join(DIRECTORY))
                .filter(|inner| inner.is_dir())
                .unwrap_or_else(|| path.to_owned());
            Self::from_files(&mut |name| text_file::read(&directory.join(name), FILE_BYTES_MAX))
        } else {
            // Loads the whole file first, because a zip file is read from its end, which a pipe does not allow.
            let mut archive = Vec::new();
            File::open(path)
                .and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut archive))
                .map_err(|error| Failure::io(format!("{} cannot be read", path.display()), &error))?;
            Self::unpack(Cursor::new(archive))
        };
        export.map_err(|why| {
            Failure::usage(
                format!("{} is not an export of MinIO's users: {why}", path.display()),
                "make one with `mc admin cluster iam export ALIAS`, and pass the zip file or its whole directory",
            )
        })
    }

    /// Parses an IAM export from the text of each of its files, by file name.
    pub fn of_texts(files: &BTreeMap<&str, String>) -> Result<Self, String> {
        Self::from_files(&mut |name| files.get(name).cloned().ok_or_else(|| io::ErrorKind::NotFound.into()))
    }

    pub(super) fn unpack(file: impl Read + Seek) -> Result<Self, String> {
        let mut archive = ZipArchive::new(file).map_err(|error| error.to_string())?;
        // An export that was unpacked and zipped again may lie in a folder. Among several exports, none is chosen.
        let folders = archive.file_names().filter_map(|path| path.strip_suffix("users.json"));
        let folder = match Vec::from_iter(folders.filter(|it| it.is_empty() || it.ends_with('/')))[..] {
            [only] => only.to_owned(),
            _ => format!("{DIRECTORY}/"),
        };
        Self::from_files(&mut |name| text_file::read_from(archive.by_name(&format!("{folder}{name}"))?, FILE_BYTES_MAX))
    }

    /// Parses an export's files. Each that can hold or lead to a `Deny` is required, or a key would gain rights.
    fn from_files(read: &mut impl FnMut(&str) -> io::Result<String>) -> Result<Self, String> {
        Ok(Self {
            policies: entities(read, "policies.json")?,
            users: entities(read, "users.json")?,
            groups: entities(read, "groups.json")?,
            service_accounts: entities(read, "svcaccts.json")?,
            user_policies: entities(read, "user_mappings.json")?,
            group_policies: entities(read, "group_mappings.json")?,
            external_policies: entities(read, "stsuser_mappings.json").unwrap_or_default(),
        })
    }
}

fn entities<T: DeserializeOwned>(
    read: &mut impl FnMut(&str) -> io::Result<String>,
    name: &str,
) -> Result<BTreeMap<String, T>, String> {
    let path = format!("{DIRECTORY}/{name}");
    let text = read(name).map_err(|error| format!("{path}: {error}"))?;
    // Reports only the error's position, because the parser's own message may quote a secret.
    let parsed: Option<_> = serde_json::from_str(&text)
        .map_err(|error| format!("{path} is invalid at line {}, column {}", error.line(), error.column()))?;
    Ok(parsed.unwrap_or_default())
}
