//! Translates the variables of one of MinIO's NATS targets into a webhook (`internal/event/target/nats.go` there).

use std::path::Path;

use holdfast_minio_volume::is_off;
use holdfast_objects::features::events::webhooks::WebhookSender;
use holdfast_s3::encoding::url::encode_component;
use holdfast_terminal::input::flags::local_path;
use holdfast_terminal::input::{policy_file, secret_file};

use crate::config::WebhookTarget;
use crate::minio::variables::{MinioVariables, is_on};

pub const NATS: &str = "MINIO_NOTIFY_NATS";
/// The ends of the variables' names that decide anything.
pub const NATS_KEYS: [&str; 15] = [
    "ADDRESS",
    "SUBJECT",
    "JETSTREAM",
    "USERNAME",
    "PASSWORD",
    "TOKEN",
    "NKEY_SEED",
    "USER_CREDENTIALS",
    "TLS",
    "TLS_HANDSHAKE_FIRST",
    "TLS_SKIP_VERIFY",
    "CERT_AUTHORITY",
    "CLIENT_CERT",
    "CLIENT_KEY",
    "STREAMING",
];

/// Translates the target whose variables end in `suffix`. The error continues a sentence about it.
pub fn target(variables: &MinioVariables, suffix: &str) -> Result<WebhookTarget, String> {
    let name = |key: &str| format!("{NATS}_{key}{suffix}");
    let value = |key: &str| variables.0.get(&name(key)).map(String::as_str);
    let is_set_on = |key: &str| value(key).is_some_and(is_on);
    let required = |key: &str| value(key).ok_or_else(|| format!("{} is not set", name(key)));
    // A typo in one of these would silently give up acknowledgements or encryption.
    for key in ["JETSTREAM", "TLS", "TLS_HANDSHAKE_FIRST"] {
        if value(key).is_some_and(|value| !is_on(value) && !is_off(value)) {
            return Err(format!("{} is neither on nor off", name(key)));
        }
    }
    for (key, is_asked, why) in [
        ("STREAMING", is_set_on("STREAMING"), "use JetStream"),
        ("CLIENT_CERT", value("CLIENT_CERT").is_some(), "sign in another way"),
        (
            "TLS_SKIP_VERIFY",
            is_set_on("TLS") && is_set_on("TLS_SKIP_VERIFY"),
            "name the server's CA or certificate in CERT_AUTHORITY",
        ),
    ] {
        if is_asked {
            return Err(format!("Holdfast does not support {}, so {why}", name(key)));
        }
    }
    let (address, subject) = (required("ADDRESS")?, required("SUBJECT")?);
    if address.contains(['/', '@']) {
        return Err(format!("{} must be HOST:PORT", name("ADDRESS")));
    }
    let user = match value("USERNAME").or(value("PASSWORD")) {
        Some(_) => format!("{}@", encode_component(required("PASSWORD").and(required("USERNAME"))?)),
        None => String::new(),
    };
    let secrets = ["PASSWORD", "TOKEN", "NKEY_SEED", "USER_CREDENTIALS"].into_iter();
    let secrets = Vec::from_iter(secrets.filter_map(|key| Some((key, value(key)?))));
    let unread = |key: &str, why: String| format!("{}: {why}", name(key));
    let token = match secrets[..] {
        [] => None,
        [("PASSWORD" | "TOKEN", secret)] => Some(secret.to_owned()),
        // The error omits the path, because people put the seed itself into the variable.
        [(key, path)] => Some(
            local_path(path)
                .and_then(|path| secret_file::read_lines(&path))
                .map_err(|_| unread(key, "it names no readable file".to_owned()))?,
        ),
        [(one, _), (other, _), ..] => return Err(format!("{} and {} are both set", name(one), name(other))),
    };
    let ca = value("CERT_AUTHORITY").map(|path| policy_file::text(Path::new(path)));
    let ca = (ca.transpose()).map_err(|failure| unread("CERT_AUTHORITY", failure.what))?;
    let scheme = if is_set_on("TLS") || ca.is_some() {
        "tls"
    } else {
        "nats"
    };
    let options = [
        (!is_set_on("JETSTREAM")).then_some("jetstream=off"),
        is_set_on("TLS_HANDSHAKE_FIRST").then_some("handshake_first=on"),
    ];
    let options = Vec::from_iter(options.into_iter().flatten()).join("&");
    let url = format!("{scheme}://{user}{address}/{}?{options}", encode_component(subject));
    let url = url.trim_end_matches('?').to_owned();
    WebhookSender::validate(&url, token.as_deref(), ca.as_deref()).map_err(|why| why.to_string())?;
    Ok(WebhookTarget { url, token, ca })
}
