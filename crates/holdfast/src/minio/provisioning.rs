//! Translates the variables and files that describe what the cluster holds: its encryption key, webhooks and first buckets.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use holdfast_minio_volume::target_suffix;
use holdfast_objects::encryption::MasterKey;
use holdfast_objects::features::events::webhooks::Webhook;
use holdfast_s3::limits::POLICY_BYTES_MAX;
use holdfast_s3::model::names::check_bucket_name;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use holdfast_s3::sts::is_name;
use holdfast_terminal::failure::Failure;
use holdfast_text::text_file;
use serde_json::json;

use crate::config::{NodeSettings, Provisioning, PublicBucket, WebhookTarget};
use crate::minio::variables::{MinioVariables, is_on, items};
use crate::minio::volumes::{MINIO_BUCKETS, MINIO_DIRECTORY, VolumeSet};

const WEBHOOK: &str = "MINIO_NOTIFY_WEBHOOK";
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
        webhooks: webhooks(variables)?,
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
    let switch = format!("{WEBHOOK}_ENABLE");
    for name in untrimmed.keys().filter(|name| target_suffix(name, &switch).is_some()) {
        let mut alone = MinioVariables(variables.0.clone());
        (alone.0).retain(|other, _| other == name || target_suffix(other, &switch).is_none());
        if let Err(failure) = webhooks(&mut alone) {
            warnings.push(format!("{}, so it counts as off", failure.what));
            variables.0.insert(name.clone(), "off".to_owned());
        }
    }
}

fn webhooks(variables: &mut MinioVariables) -> Result<BTreeMap<String, Option<WebhookTarget>>, Failure> {
    let switch = format!("{WEBHOOK}_ENABLE");
    let suffixes = variables.0.keys().filter_map(|name| target_suffix(name, &switch));
    let suffixes = Vec::from_iter(suffixes.map(str::to_owned));
    let mut webhooks = BTreeMap::new();
    for suffix in suffixes {
        let mut take = |key: &str| variables.take(&format!("{WEBHOOK}_{key}{suffix}"));
        let (url, token, certificate) = (take("ENDPOINT"), take("AUTH_TOKEN"), take("CLIENT_CERT"));
        // Discards `QUEUE_DIR` without a warning, because the cluster queues the events itself.
        take("QUEUE_DIR");
        let name = suffix.strip_prefix('_').unwrap_or(DEFAULT_TARGET);
        if !take("ENABLE").is_some_and(|value| is_on(&value)) {
            webhooks.insert(name.to_owned(), None);
            continue;
        }
        let refuse = |why: &str| {
            let what = format!("the webhook of {switch}{suffix} cannot be used: {why}");
            Failure::usage(what, "correct its variables, or turn it off")
        };
        if !is_name(name) {
            return Err(refuse("its id needs 1 to 64 letters, digits, `_` and `-`"));
        }
        if certificate.is_some() {
            return Err(refuse(
                "Holdfast shows no client certificate, so give it a token instead",
            ));
        }
        let url = url.ok_or_else(|| refuse(&format!("{WEBHOOK}_ENDPOINT{suffix} is not set")))?;
        // Validates the token without spaces. A space sets the token's own scheme, which only this variable may do.
        let checked = Webhook {
            url,
            token: token.as_ref().map(|token| token.replace(' ', "")),
            ..Webhook::default()
        };
        checked.validate().map_err(|why| refuse(&why.to_string()))?;
        webhooks.insert(name.to_owned(), Some((checked.url, token)));
    }
    Ok(webhooks)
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
        let expected = [
            (
                "_".to_owned(),
                Some(("http://a".to_owned(), Some("Basic x".to_owned()))),
            ),
            ("My_b".to_owned(), Some(("http://b".to_owned(), None))),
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
