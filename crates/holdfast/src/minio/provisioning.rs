//! Translates the variables and files that describe what the cluster holds: its encryption key, webhooks and first buckets.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use holdfast_minio_volume::target_suffix;
use holdfast_objects::encryption::MasterKey;
use holdfast_objects::features::events::webhooks::{Webhook, WebhookSender};
use holdfast_s3::configuration::notification::NATS_NAME_SUFFIX;
use holdfast_s3::limits::POLICY_BYTES_MAX;
use holdfast_s3::model::names::check_bucket_name;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use holdfast_s3::sts::is_name;
use holdfast_terminal::failure::Failure;
use holdfast_text::text_file;
use serde_json::json;

use crate::config::{NodeSettings, Provisioning, PublicBucket, WebhookTarget};
use crate::minio::nats::{self, NATS, NATS_KEYS};
use crate::minio::variables::{MinioVariables, is_on, items};
use crate::minio::volumes::{MINIO_BUCKETS, MINIO_DIRECTORY, VolumeSet};

const WEBHOOK: &str = "MINIO_NOTIFY_WEBHOOK";
/// The kinds of MinIO's targets that become webhooks.
const TARGET_KINDS: [TargetKind; 2] = [
    TargetKind {
        prefix: WEBHOOK,
        name_suffix: "",
        keys: &["ENDPOINT", "AUTH_TOKEN", "CLIENT_CERT"],
        translate: http_target,
    },
    TargetKind {
        prefix: NATS,
        name_suffix: NATS_NAME_SUFFIX,
        keys: &NATS_KEYS,
        translate: nats::target,
    },
];
/// The id in the ARN of the webhook whose variables have no suffix.
const DEFAULT_TARGET: &str = "_";

/// What `mc anonymous set` allows everybody, on the bucket and on its objects.
const DOWNLOAD: [&[&str]; 2] = [&["s3:GetBucketLocation", "s3:ListBucket"], &["s3:GetObject"]];
const UPLOAD: [&[&str]; 2] = [
    &["s3:GetBucketLocation", "s3:ListBucketMultipartUploads"],
    &[
        "s3:AbortMultipartUpload",
        "s3:DeleteObject",
        "s3:ListMultipartUploadParts",
        "s3:PutObject",
    ],
];

struct TargetKind {
    /// A target's variables are named `PREFIX_KEY`, or `PREFIX_KEY_ID`.
    prefix: &'static str,
    /// What follows the target's id in the name of its webhook.
    name_suffix: &'static str,
    keys: &'static [&'static str],
    translate: fn(&MinioVariables, &str) -> Result<WebhookTarget, String>,
}

/// Translates the variables for the encryption key, webhooks and buckets. Adds the buckets to `first_buckets`.
pub fn translate(
    variables: &mut MinioVariables,
    settings: &mut NodeSettings,
    warnings: &mut Vec<String>,
) -> Result<Provisioning, Failure> {
    let mut public_buckets = Vec::new();
    // Bitnami's image reads `MINIO_DEFAULT_BUCKETS`, as BUCKET[:POLICY].
    for item in items(&variables.take("MINIO_DEFAULT_BUCKETS").unwrap_or_default()) {
        let (name, access) = item.split_once(':').unwrap_or((item, ""));
        // An invalid bucket name only warns: MinIO's image ignores the variable, so it may have long been wrong.
        if let Err(error) = check_bucket_name(name) {
            warnings.push(format!(
                "`{name}` in MINIO_DEFAULT_BUCKETS is not created: {}",
                error.message
            ));
            continue;
        }
        settings.first_buckets.get_or_insert_default().push(name.to_owned());
        public_buckets.extend(public_bucket(name, access, warnings));
    }
    Ok(Provisioning {
        encryption_key: encryption_key(variables)?,
        webhooks: webhooks(variables, warnings)?,
        public_buckets,
        ..Provisioning::default()
    })
}

fn public_bucket(name: &str, access: &str, warnings: &mut Vec<String>) -> Option<PublicBucket> {
    let grants = match access {
        "" | "none" | "private" => return None,
        "download" => vec![DOWNLOAD],
        "upload" => vec![UPLOAD],
        "public" => vec![DOWNLOAD, UPLOAD],
        _ => {
            warnings.push(format!(
                "`{access}` in MINIO_DEFAULT_BUCKETS is no policy, so {name} is private: write {name}:download, \
                 {name}:upload or {name}:public"
            ));
            return None;
        }
    };
    let statement = |index: usize, resource: String| {
        let mut actions = Vec::from_iter(grants.iter().flat_map(|grant| grant[index]));
        actions.sort_unstable();
        actions.dedup();
        json!({ "Effect": "Allow", "Principal": { "AWS": ["*"] }, "Action": actions, "Resource": [resource] })
    };
    let statements = [
        statement(0, format!("arn:aws:s3:::{name}")),
        statement(1, format!("arn:aws:s3:::{name}/*")),
    ];
    Some(PublicBucket {
        name: name.to_owned(),
        policy: json!({ "Version": "2012-10-17", "Statement": statements }).to_string(),
        takes_unsigned_writes: access != "download",
    })
}

/// Reads the bucket policies that a container's entry point has left for MinIO. Adds their buckets to `first_buckets`.
pub fn seeded_policies(
    volumes: &VolumeSet,
    settings: &mut NodeSettings,
    warnings: &mut Vec<String>,
) -> Vec<PublicBucket> {
    let (directory, mut seeded) = (volumes.paths[0].join(MINIO_DIRECTORY).join(MINIO_BUCKETS), Vec::new());
    for name in &volumes.contents[0].bucket_names {
        let path = directory.join(name).join("policy.json");
        let text = match text_file::read(&path, POLICY_BYTES_MAX as u64) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            read => read.map_err(|error| error.to_string()),
        };
        let bucket = text.and_then(|policy| {
            let parsed = AccessPolicy::parse(&policy, PolicyHolder::Bucket(name)).map_err(|error| error.message)?;
            Ok(PublicBucket {
                name: name.clone(),
                takes_unsigned_writes: parsed.allows_writes_to_everybody(),
                policy,
            })
        });
        match bucket {
            Ok(bucket) => {
                settings.first_buckets.get_or_insert_default().push(name.clone());
                seeded.push(bucket);
            }
            Err(why) => warnings.push(format!("{} has no effect until it is corrected: {why}", path.display())),
        }
    }
    seeded
}

fn encryption_key(variables: &mut MinioVariables) -> Result<Option<(String, String)>, Failure> {
    let Some(value) = variables.take_secret("MINIO_KMS_SECRET_KEY")? else {
        return Ok(None);
    };
    match value.split_once(':') {
        Some((name, key)) if is_name(name) && MasterKey::parse(key).is_some() => Ok(Some((name.into(), key.into()))),
        _ => Err(Failure::usage(
            "MINIO_KMS_SECRET_KEY is not a name, a colon, and 32 bytes in base64",
            "make one with `echo my-key:$(openssl rand -base64 32)`",
        )),
    }
}

/// Turns off each unusable webhook whose switch had white space. Release 0.4.0 took that switch for off, and a cluster with
/// data must still start.
pub fn turn_off_unusable_webhooks(
    variables: &mut MinioVariables,
    untrimmed: &BTreeMap<String, String>,
    warnings: &mut Vec<String>,
) {
    let is_switch = |name: &str| (TARGET_KINDS.iter()).any(|kind| kind.suffix_of_switch(name).is_some());
    for name in untrimmed.keys().filter(|name| is_switch(name)) {
        let mut alone = MinioVariables(variables.0.clone());
        (alone.0).retain(|other, _| other == name || !is_switch(other));
        let Err(failure) = webhooks(&mut alone, &mut Vec::new()) else {
            continue;
        };
        if name.starts_with(WEBHOOK) {
            warnings.push(format!("{}, so it counts as off", failure.what));
            variables.0.insert(name.clone(), "off".to_owned());
        } else {
            // A file of credentials may be missing for a moment, and `off` would delete the waiting events.
            warnings.push(format!("{}, so its variables are ignored", failure.what));
            variables_of_target(name)
                .iter()
                .for_each(|variable| drop(variables.take(variable)));
        }
    }
}

impl TargetKind {
    fn suffix_of_switch<'a>(&self, variable: &'a str) -> Option<&'a str> {
        target_suffix(variable, &format!("{}_ENABLE", self.prefix))
    }
}

/// The names of the variables that describe the target which `switch` turns on, if it is the switch of one.
pub fn variables_of_target(switch: &str) -> Vec<String> {
    let mut names = Vec::new();
    for kind in &TARGET_KINDS {
        if let Some(suffix) = kind.suffix_of_switch(switch) {
            let keys = kind.keys.iter().chain(&["ENABLE"]);
            names.extend(keys.map(|key| format!("{}_{key}{suffix}", kind.prefix)));
        }
    }
    names
}

fn webhooks(
    variables: &mut MinioVariables,
    warnings: &mut Vec<String>,
) -> Result<BTreeMap<String, Option<WebhookTarget>>, Failure> {
    let mut webhooks = BTreeMap::new();
    for (switch, value) in variables.0.clone() {
        let found = (TARGET_KINDS.iter()).find_map(|kind| Some((kind, kind.suffix_of_switch(&switch)?)));
        let Some((kind, suffix)) = found else { continue };
        let name = [suffix.strip_prefix('_').unwrap_or(DEFAULT_TARGET), kind.name_suffix].concat();
        let refuse = |why: String| {
            let what = format!("the webhook of {switch} cannot be used: {why}");
            Failure::usage(what, "correct its variables, or turn it off")
        };
        let mut target = None;
        if is_on(&value) {
            if !is_name(&name) {
                let chars_max = 64 - kind.name_suffix.len();
                return Err(refuse(format!(
                    "its id needs 1 to {chars_max} letters, digits, `_` and `-`"
                )));
            }
            let translated = (kind.translate)(variables, suffix).map_err(refuse)?;
            warnings.extend(WebhookSender::warning(&translated.url).map(|warning| format!("{switch}: {warning}")));
            target = Some(translated);
        }
        webhooks.insert(name, target);
        // Discards `QUEUE_DIR` without a warning, because the cluster queues the events itself.
        variables.take(&format!("{}_QUEUE_DIR{suffix}", kind.prefix));
        for variable in variables_of_target(&switch) {
            variables.take(&variable);
        }
    }
    Ok(webhooks)
}

fn http_target(variables: &MinioVariables, suffix: &str) -> Result<WebhookTarget, String> {
    let value = |key: &str| variables.0.get(&format!("{WEBHOOK}_{key}{suffix}")).cloned();
    if value("CLIENT_CERT").is_some() {
        return Err("Holdfast shows no client certificate, so give it a token instead".to_owned());
    }
    let url = value("ENDPOINT").ok_or_else(|| format!("{WEBHOOK}_ENDPOINT{suffix} is not set"))?;
    let token = value("AUTH_TOKEN");
    // Validates the token without spaces. A space sets the token's own scheme, which only this variable may do.
    let checked = Webhook {
        url,
        token: token.as_ref().map(|token| token.replace(' ', "")),
        ..Webhook::default()
    };
    checked.validate().map_err(|why| why.to_string())?;
    Ok(WebhookTarget {
        url: checked.url,
        token,
        ca: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(line: &str) -> Result<Provisioning, String> {
        translate(
            &mut MinioVariables::of(line),
            &mut NodeSettings::default(),
            &mut Vec::new(),
        )
        .map_err(|failure| failure.what)
    }

    #[test]
    fn only_upload_and_public_let_strangers_write() {
        let public = translated("DEFAULT_BUCKETS=aaa,bbb:none;ccc:download, ddd:upload eee:public fff:open G_g:public")
            .expect("valid");
        let rights = public.public_buckets.iter().map(|bucket| {
            let allows = |action: &str| bucket.policy.contains(&format!("\"s3:{action}\""));
            assert_eq!(allows("PutObject"), bucket.takes_unsigned_writes);
            (bucket.name.as_str(), allows("GetObject"), allows("PutObject"))
        });
        let expected = [("ccc", true, false), ("ddd", false, true), ("eee", true, true)];
        assert_eq!(Vec::from_iter(rights), expected);
    }

    #[test]
    fn an_unknown_access_leaves_its_bucket_private_with_a_warning() {
        let (mut variables, mut warnings) = (MinioVariables::of("DEFAULT_BUCKETS=aaa:open"), Vec::new());
        let wanted = translate(&mut variables, &mut NodeSettings::default(), &mut warnings);
        assert!(wanted.is_ok_and(|wanted| wanted.public_buckets.is_empty()));
        assert!(matches!(&warnings[..], [warning] if warning.contains("so aaa is private")));
    }

    #[test]
    fn webhooks_keep_their_ids_and_tokens_or_are_turned_off() {
        let line = "NOTIFY_WEBHOOK_ENABLE=on|NOTIFY_WEBHOOK_ENDPOINT=http://a|NOTIFY_WEBHOOK_AUTH_TOKEN=Basic x|\
                    NOTIFY_WEBHOOK_ENABLE_My_b=true|NOTIFY_WEBHOOK_ENDPOINT_My_b=http://b|\
                    NOTIFY_WEBHOOK_ENABLE_c=off|NOTIFY_WEBHOOK_ENDPOINT_c=http://c|NOTIFY_WEBHOOK_ENDPOINT_d=http://d";
        let target = |url: &str, token: Option<&str>| WebhookTarget {
            url: url.to_owned(),
            token: token.map(str::to_owned),
            ca: None,
        };
        let expected = [
            ("_".to_owned(), Some(target("http://a", Some("Basic x")))),
            ("My_b".to_owned(), Some(target("http://b", None))),
            ("c".to_owned(), None),
        ];
        assert_eq!(translated(line).expect("valid").webhooks, BTreeMap::from(expected));
    }

    #[test]
    fn refusals_name_the_variable() {
        for (line, cause) in [
            ("KMS_SECRET_KEY=key:AAAA", "MINIO_KMS_SECRET_KEY"),
            ("NOTIFY_WEBHOOK_ENABLE_a=on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_a"),
            ("NOTIFY_WEBHOOK_ENABLE=on|NOTIFY_WEBHOOK_ENDPOINT=a", "its URL"),
        ] {
            assert!(translated(line).expect_err(line).contains(cause), "{line}");
        }
    }
}
