//! Reads the settings that `mc admin config set` has stored, under the names of their variables.
//!
//! MinIO names each variable `MINIO_SUBSYSTEM_KEY`, and appends `_TARGET` for all but the default target (`getEnvVarName`).

use std::collections::BTreeMap;

use serde_json::Value;

use crate::flaw::{FlawKind, VolumeFlaw};
use crate::unsupported::unsupported_variables;
use crate::volume::{MinioVolume, SYSTEM};

const KEY: &str = "config/config.json";
const DEFAULT_TARGET: &str = "_";
/// The subsystems of MinIO that override its stored users. With LDAP, MinIO does not load its own users. With a plugin,
/// it ignores their policies (`IAMSys.IsAllowed`).
const OVERRIDING_USERS: [&str; 3] = ["identity_ldap", "policy_plugin", "policy_opa"];

/// MinIO's stored settings. It holds secrets, so it has no `Debug`.
#[derive(Default)]
pub struct StoredConfig {
    /// The non-empty values of the stored settings, by the names of their environment variables.
    pub variables: BTreeMap<String, String>,
    /// For each environment variable's name, the subsystem and the key under which MinIO stores the setting.
    origins: BTreeMap<String, (String, String)>,
}

/// A stored setting that Holdfast cannot honour.
#[derive(Debug, PartialEq, Eq)]
pub struct UnsupportedSetting {
    /// The value for `--leave-out` by which the operator accepts losing this setting.
    pub word: String,
    /// The setting's name, worded as the subject of a sentence.
    pub name: String,
    /// A message that names the setting, and says what an import does without it.
    pub what: String,
    /// Whether this setting gave MinIO's stored users other rights than their policies say, or none.
    pub overrides_users: bool,
    /// Whether this setting made MinIO refuse its root user, and that user's service accounts.
    pub disables_root: bool,
}

impl MinioVolume {
    /// Reads the settings that MinIO has stored in the volume. The result is empty if there are none.
    pub fn stored_config(&self) -> Result<StoredConfig, VolumeFlaw> {
        let Some(stored) = self.system_object(KEY)? else {
            return Ok(StoredConfig::default());
        };
        let path = format!("{SYSTEM}/{KEY}");
        let document = serde_json::from_slice(&stored).map_err(|_| FlawKind::Encrypted.at(&path, "is encrypted"))?;
        StoredConfig::of(&document).ok_or_else(|| FlawKind::UnknownFormat.at(&path, "has an unknown format"))
    }
}

impl StoredConfig {
    fn of(document: &Value) -> Option<Self> {
        let mut config = Self::default();
        for (subsystem, targets) in document.as_object()? {
            for (target, pairs) in targets.as_object()? {
                for pair in pairs.as_array().into_iter().flatten() {
                    let (key, value) = (pair["key"].as_str()?, pair["value"].as_str()?.trim());
                    let mut name = format!("MINIO_{subsystem}_{key}").to_ascii_uppercase();
                    if target != DEFAULT_TARGET {
                        name.extend(["_", target.as_str()]);
                    }
                    if !value.is_empty() {
                        config.variables.insert(name.clone(), value.to_owned());
                        config.origins.insert(name, (subsystem.clone(), key.to_owned()));
                    }
                }
            }
        }
        Some(config)
    }

    /// The stored settings that Holdfast cannot honour: those that would stop its start if they were environment
    /// variables.
    #[must_use]
    pub fn unsupported(&self) -> Vec<UnsupportedSetting> {
        let describe = |(name, advice): (&str, &str)| {
            let (subsystem, key) = self.origins.get(name)?;
            let (overrides_users, disables_root) =
                (OVERRIDING_USERS.contains(&subsystem.as_str()), key == "root_access");
            let effect = if overrides_users {
                ". MinIO's users and service accounts then stay behind, because their policies were not in force"
            } else if disables_root {
                ". The root user can then sign in, and its service accounts arrive disabled"
            } else {
                ""
            };
            let name = format!("MinIO's stored setting `{subsystem} {key}` ({name})");
            Some(UnsupportedSetting {
                word: format!("config:{subsystem}"),
                what: format!("{name}, which Holdfast cannot honour{effect}. Instead, {advice}"),
                name,
                overrides_users,
                disables_root,
            })
        };
        unsupported_variables(&self.variables)
            .into_iter()
            .filter_map(describe)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_stored_setting_is_judged_as_its_variable() {
        for (subsystem, target, pairs, expected) in [
            ("api", "_", "root_access=on", None),
            ("api", "_", "root_access=off", Some((false, true))),
            ("policy_plugin", "_", "url=", None),
            ("policy_plugin", "_", "url=http://a", Some((true, false))),
            ("identity_ldap", "_", "enable= server_addr=a", Some((true, false))),
            ("identity_ldap", "_", "enable=off server_addr=a", None),
            ("identity_openid", "dex", "enable=off config_url=a", None),
            ("notify_kafka", "first", "enable=on", Some((false, false))),
        ] {
            let pairs = pairs.split(' ').filter_map(|pair| pair.split_once('='));
            let pairs = Vec::from_iter(pairs.map(|(key, value)| json!({ "key": key, "value": value })));
            let config = StoredConfig::of(&json!({ subsystem: { target: pairs }, "heal": { "_": null } }));
            let found = config.expect("a known format").unsupported().pop();
            assert!(found.iter().all(|it| it.word == format!("config:{subsystem}")));
            let effects = found.map(|it| (it.overrides_users, it.disables_root));
            assert_eq!(effects, expected, "{subsystem} {pairs:?}");
        }
        assert!(StoredConfig::of(&json!({ "version": "33" })).is_none());
    }
}
