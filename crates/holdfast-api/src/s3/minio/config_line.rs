//! Reads a line of `mc admin config set`, and decides what a setting of MinIO's server means here.
//!
//! **Invariants**: no error or warning quotes a value that may be a secret. A setting is ignored only if that
//! lets in nobody, and loses neither events nor audit records.

use std::collections::BTreeMap;

use holdfast_s3::configuration::cors::default_origins;
use holdfast_s3::error::ErrorCode::NotImplemented;

use super::errors::{MinioError, MinioResult};

/// Subsystems that tune MinIO's own storage, console or support.
const WITHOUT_MEANING: [&str; 12] = [
    "batch",
    "browser",
    "cache",
    "callhome",
    "compression",
    "drive",
    "heal",
    "ilm",
    "logger_webhook",
    "scanner",
    "storage_class",
    "subnet",
];
/// All keys of MinIO's subsystem `api`. They are listed so that a misspelt restriction is refused.
const API_KEYS: [&str; 21] = [
    "cors_allow_origin",
    "root_access",
    "cluster_deadline",
    "comment",
    "delete_cleanup_interval",
    "gzip_objects",
    "list_quorum",
    "object_max_versions",
    "odirect",
    "remote_transport_deadline",
    "replication_failed_workers",
    "replication_max_lrg_workers",
    "replication_max_workers",
    "replication_priority",
    "replication_workers",
    "requests_deadline",
    "requests_max",
    "stale_uploads_cleanup_interval",
    "stale_uploads_expiry",
    "sync_events",
    "transition_workers",
];
/// The keys of MinIO's configuration whose values may have spaces.
const TEXT_KEYS: [&str; 3] = ["auth_token", "comment", "cors_allow_origin"];
/// Maps the start of a refused MinIO subsystem's name to advice on what to do instead.
const COUNTERPARTS: [(&str, &str); 5] = [
    ("identity_", "Sign in by OpenID Connect: see `holdfast oidc --help`"),
    ("policy_", "Give each user policies: see `mc admin policy --help`"),
    (
        "notify_nats",
        "Set the variables MINIO_NOTIFY_NATS_*, or run `holdfast webhook set ID.nats nats://HOST/SUBJECT`",
    ),
    ("notify_", "Have the events sent to a webhook: set notify_webhook"),
    ("audit_", "Set up the audit log: see `holdfast audit --help`"),
];

/// A line of MinIO's configuration: `SUBSYSTEM[:TARGET] KEY=VALUE…`.
pub(super) struct ConfigLine<'a> {
    pub(super) subsystem: &'a str,
    pub(super) target: Option<&'a str>,
    assignments: &'a str,
}

#[derive(Default, PartialEq, Eq, Debug)]
pub(super) struct ServerChange {
    /// The cluster's new default CORS origins.
    pub(super) cors_origins: Option<Vec<String>>,
    /// The names of the settings that have no effect.
    pub(super) ignored: Vec<String>,
}

impl<'a> ConfigLine<'a> {
    pub(super) fn parse(text: &'a str) -> MinioResult<Self> {
        let text = text.trim();
        if text.contains('\n') {
            return Err(refusal(
                "takes only one line of MinIO's configuration in a call. Send each line alone",
            ));
        }
        let (name, assignments) = text.split_once(' ').unwrap_or((text, ""));
        let parts = name.split_once(':');
        Ok(Self {
            subsystem: parts.map_or(name, |(subsystem, _)| subsystem),
            target: parts.map(|(_, target)| target),
            assignments,
        })
    }

    /// Parses the line's assignments. mc drops the shell's quotes, so a text value runs up to the next of the `keys`.
    pub(super) fn fields(&self, keys: &[&'static str]) -> MinioResult<BTreeMap<&'static str, String>> {
        let mut fields: Vec<(&'static str, String)> = Vec::new();
        for word in self.assignments.split(' ').filter(|word| !word.is_empty()) {
            let pair = word.split_once('=');
            let known = pair.and_then(|(key, value)| Some((*keys.iter().find(|known| **known == key)?, value)));
            if let Some((key, value)) = known {
                fields.push((key, value.to_owned()));
            } else if let Some((_, value)) = fields.last_mut().filter(|last| TEXT_KEYS.contains(&last.0)) {
                value.extend([" ", word]);
            } else {
                let (subsystem, keys) = (self.subsystem, keys.join(", "));
                return Err(MinioError::invalid(format!(
                    "A key of {subsystem} is unknown. Use only {keys}"
                )));
            }
        }
        let unquoted = |(key, value): (&'static str, String)| (key, value.trim_matches(['"', '\'']).to_owned());
        Ok(fields.into_iter().map(unquoted).collect())
    }

    /// What a line of MinIO's configuration asks of a server in `region`, for any subsystem but `notify_webhook`.
    pub(super) fn server_change(&self, region: &str) -> MinioResult<ServerChange> {
        let (subsystem, mut change) = (self.subsystem, ServerChange::default());
        let keys: &[&'static str] = match subsystem {
            "api" => &API_KEYS,
            "region" => &["name", "comment"],
            "site" => &["name", "region", "comment"],
            _ if WITHOUT_MEANING.contains(&subsystem) => {
                change.ignored.push(subsystem.to_owned());
                return Ok(change);
            }
            _ => {
                let known = COUNTERPARTS.iter().find(|(start, _)| subsystem.starts_with(start));
                let advice = known.map_or("Check its name, or remove the line", |(_, advice)| advice);
                return Err(refusal(&format!("lacks this subsystem of MinIO's. {advice}")));
            }
        };
        for (key, value) in self.fields(keys)? {
            match (subsystem, key) {
                (_, "cors_allow_origin") => {
                    change.cors_origins = Some(default_origins(&Vec::from_iter(value.split(',').map(str::to_owned)))?);
                }
                (_, "root_access") if !matches!(value.as_str(), "on" | "true") => {
                    return Err(refusal(
                        "cannot turn off the root user. Give it a password that nobody keeps",
                    ));
                }
                ("region", "name") | (_, "region") if !value.is_empty() && value != region => {
                    return Err(refusal(&format!(
                        "has the region {region} until it restarts. Start it with MINIO_SITE_REGION or --region"
                    )));
                }
                ("region", "name") | (_, "region" | "root_access" | "comment") => {}
                _ => change.ignored.push(format!("{subsystem} {key}")),
            }
        }
        Ok(change)
    }
}

fn refusal(why: &str) -> MinioError {
    NotImplemented.because(format!("This is Holdfast, which {why}")).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(line: &str) -> Result<String, u16> {
        let change = ConfigLine::parse(line).and_then(|line| line.server_change("us-east-1"));
        let change = change.map_err(|error| error.status.as_u16())?;
        let origins = change.cors_origins.unwrap_or_default();
        Ok(format!("{}|{}", origins.join(","), change.ignored.join(",")))
    }

    /// Init jobs ended at lines that asked for what was already so, and never made their users and buckets.
    #[test]
    fn a_setting_is_applied_or_ignored_unless_it_would_protect_or_change_something() {
        for (line, expected) in [
            ("api cors_allow_origin='*'", Ok("*|")),
            (
                "api cors_allow_origin=\"https://A.example/, http://b\" requests_max=9",
                Ok("https://a.example,http://b|api requests_max"),
            ),
            ("api root_access=on", Ok("|")),
            ("region name=us-east-1", Ok("|")),
            ("site name=rack region=us-east-1", Ok("|site name")),
            ("logger_webhook:a auth_token=secret", Ok("|logger_webhook")),
            ("api cors_allow_origin=a.example", Err(400)),
            ("api cors_allow_origin=* root_acess=off", Err(400)),
            ("api root_acess=off", Err(400)),
            ("api cors_allow_origin=* root_access=off", Err(501)),
            ("region name=eu-west-3", Err(501)),
            ("site region=eu-west-3", Err(501)),
            ("notify_kafka:a brokers=b", Err(501)),
            ("policy_plugin url=http://a", Err(501)),
            ("scanner speed=slow\nidentity_ldap server_addr=b", Err(501)),
        ] {
            assert_eq!(outcome(line), expected.map(str::to_owned), "{line}");
        }
    }
}
