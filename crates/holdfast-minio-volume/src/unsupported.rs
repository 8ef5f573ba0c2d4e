//! Finds the settings of MinIO that rely on something that Holdfast lacks. Ignoring them would admit users whom MinIO
//! kept out, or silently lose events, audit records or encryption.
//!
//! Stored settings are checked under the names of their environment variables, so both kinds pass the same guard.

use std::collections::BTreeMap;

const ON_WORDS: [&str; 7] = ["on", "true", "t", "yes", "1", "enable", "enabled"];
const OFF_WORDS: [&str; 7] = ["off", "false", "f", "no", "0", "disable", "disabled"];
const SUPPORTED_SWITCHES: [&str; 2] = ["MINIO_NOTIFY_WEBHOOK_ENABLE", "MINIO_NOTIFY_NATS_ENABLE"];

const SIGN_IN: &str = "sign in by OpenID Connect: see `holdfast oidc --help`";
const POLICIES: &str = "give each key a policy: see `holdfast key rights --help`";
const KEYS: &str = "give the master key as MINIO_KMS_SECRET_KEY or --master-key-file";
const EVENTS: &str =
    "have the events sent to a webhook or to NATS: set MINIO_NOTIFY_WEBHOOK_ENDPOINT or MINIO_NOTIFY_NATS_ADDRESS";
const AUDIT: &str = "set up the audit log with `holdfast audit`";
const CLUSTER: &str = "connect several machines with `holdfast server --cluster-of N --join HOST`";

/// MinIO's on/off variables that Holdfast cannot honour when they are on, each with advice. MinIO appends `_ID` for a
/// second target of a kind.
const SWITCHES: [(&str, &str); 15] = [
    ("MINIO_IDENTITY_TLS_ENABLE", SIGN_IN),
    ("MINIO_NOTIFY_AMQP_ENABLE", EVENTS),
    ("MINIO_NOTIFY_ELASTICSEARCH_ENABLE", EVENTS),
    ("MINIO_NOTIFY_KAFKA_ENABLE", EVENTS),
    ("MINIO_NOTIFY_MQTT_ENABLE", EVENTS),
    ("MINIO_NOTIFY_MYSQL_ENABLE", EVENTS),
    ("MINIO_NOTIFY_NSQ_ENABLE", EVENTS),
    ("MINIO_NOTIFY_POSTGRES_ENABLE", EVENTS),
    ("MINIO_NOTIFY_REDIS_ENABLE", EVENTS),
    ("MINIO_AUDIT_KAFKA_ENABLE", AUDIT),
    ("MINIO_AUDIT_WEBHOOK_ENABLE", AUDIT),
    ("MINIO_DISTRIBUTED_MODE_ENABLED", CLUSTER),
    (
        "MINIO_LAMBDA_WEBHOOK_ENABLE",
        "transform the objects in the application",
    ),
    ("MINIO_KMS_AUTO_ENCRYPTION", "give each bucket a default encryption"),
    ("MINIO_WORM", "create the buckets with object lock"),
];

/// MinIO's variables that Holdfast cannot honour when they are set, each as a subsystem, a key and advice.
/// `SUBSYSTEM_ENABLE` can turn them off.
const SERVICES: [(&str, &str, &str); 10] = [
    ("MINIO_IDENTITY_LDAP", "SERVER_ADDR", SIGN_IN),
    ("MINIO_IDENTITY_OPENID", "CONFIG_URL", SIGN_IN),
    ("MINIO_IDENTITY_PLUGIN", "URL", SIGN_IN),
    ("MINIO_POLICY_PLUGIN", "URL", POLICIES),
    ("MINIO_POLICY_OPA", "URL", POLICIES),
    ("MINIO_IAM_OPA", "URL", POLICIES),
    ("MINIO_KMS_KES", "ENDPOINT", KEYS),
    ("MINIO_KMS", "SERVER", KEYS),
    ("MINIO_KMS", "MASTER_KEY", KEYS),
    ("MINIO_ETCD", "ENDPOINTS", CLUSTER),
];

/// Whether the value of one of MinIO's on/off variables means on.
#[must_use]
pub fn is_on(value: &str) -> bool {
    ON_WORDS.contains(&value.to_ascii_lowercase().as_str())
}

/// Whether the value of one of MinIO's on/off variables clearly means off.
#[must_use]
pub fn is_off(value: &str) -> bool {
    OFF_WORDS.contains(&value.to_ascii_lowercase().as_str())
}

/// The name of each variable that Holdfast cannot honour, and what to do instead.
#[must_use]
pub fn unsupported_variables(variables: &BTreeMap<String, String>) -> Vec<(&str, &'static str)> {
    let judged = variables.iter();
    Vec::from_iter(judged.filter_map(|(name, value)| Some((name.as_str(), advice_for(name, value, variables)?))))
}

/// The on/off variables whose values mean neither on nor off. They count as off, so a typo would drop a protection or a
/// webhook.
#[must_use]
pub fn unclear_switches(variables: &BTreeMap<String, String>) -> Vec<&str> {
    let of_services = SERVICES.map(|(subsystem, ..)| format!("{subsystem}_ENABLE"));
    let is_switch = |name: &str| {
        let plain = SWITCHES.iter().map(|(switch, _)| *switch).chain(SUPPORTED_SWITCHES);
        let mut all = plain.chain(of_services.iter().map(String::as_str));
        all.any(|switch| target_suffix(name, switch).is_some())
    };
    let is_clear = |value: &str| is_on(value) || is_off(value);
    let unclear = variables
        .iter()
        .filter(|(name, value)| is_switch(name) && !is_clear(value));
    unclear.map(|(name, _)| name.as_str()).collect()
}

fn advice_for(name: &str, value: &str, variables: &BTreeMap<String, String>) -> Option<&'static str> {
    for (switch, advice) in SWITCHES {
        if target_suffix(name, switch).is_some() && is_on(value) {
            return Some(advice);
        }
    }
    for (subsystem, key, advice) in SERVICES {
        if let Some(suffix) = target_suffix(name, &format!("{subsystem}_{key}")) {
            let switch = variables.get(&format!("{subsystem}_ENABLE{suffix}"));
            return switch.is_none_or(|switch| is_on(switch)).then_some(advice);
        }
    }
    match name {
        "MINIO_CONFIG" => Some("give the directories and addresses on the command line"),
        "MINIO_API_ROOT_ACCESS" if !is_on(value) => Some("give the root user a password that nobody keeps"),
        _ => None,
    }
}

/// The suffix by which a variable names one of several targets: `_APP` in `MINIO_NOTIFY_WEBHOOK_ENABLE_APP`. It is empty
/// for the default target, and `None` if `name` is not a form of the variable `plain`.
#[must_use]
pub fn target_suffix<'a>(name: &'a str, plain: &str) -> Option<&'a str> {
    name.strip_prefix(plain)
        .filter(|suffix| suffix.is_empty() || suffix.starts_with('_'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(line: &str) -> BTreeMap<String, String> {
        let pairs = line.split('|').filter_map(|pair| pair.split_once('='));
        BTreeMap::from_iter(pairs.map(|(name, value)| (format!("MINIO_{name}"), value.to_owned())))
    }

    #[test]
    fn a_switch_must_be_on_or_off() {
        let given = variables("NOTIFY_WEBHOOK_ENABLE_a=onn|IDENTITY_LDAP_ENABLE=Off|WORM=no|NOTIFY_KAFKA_TOPIC=x");
        assert_eq!(unclear_switches(&given), ["MINIO_NOTIFY_WEBHOOK_ENABLE_a"]);
    }

    #[test]
    fn a_variable_stops_the_start_only_if_it_turns_something_on() {
        for (line, is_refused) in [
            ("IDENTITY_LDAP_SERVER_ADDR=ldap:636", true),
            ("IDENTITY_OPENID_CONFIG_URL_dex=https://a", true),
            (
                "IDENTITY_OPENID_CONFIG_URL_dex=https://a|IDENTITY_OPENID_ENABLE=off",
                true,
            ),
            (
                "IDENTITY_OPENID_CONFIG_URL_dex=https://a|IDENTITY_OPENID_ENABLE_dex=off",
                false,
            ),
            ("NOTIFY_KAFKA_ENABLE_primary=ON", true),
            ("NOTIFY_KAFKA_ENABLE=off|NOTIFY_KAFKA_BROKERS=kafka:9092", false),
            ("KMS_KES_ENDPOINT=https://kes", true),
            ("API_ROOT_ACCESS=off", true),
            (
                "API_ROOT_ACCESS=on|DISTRIBUTED_MODE_ENABLED=no|KMS_SECRET_KEY=a:b",
                false,
            ),
        ] {
            assert_eq!(
                !unsupported_variables(&variables(line)).is_empty(),
                is_refused,
                "{line}"
            );
        }
    }
}
