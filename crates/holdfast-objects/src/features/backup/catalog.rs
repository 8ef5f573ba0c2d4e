//! Decides for each setting of the registry whether a backup keeps it.
//!
//! **Invariant**: a setting that is not listed here is a gap in every backup, so none is left out silently (rule M11).

use holdfast_node::cluster::NAMED_KEYS;
use holdfast_node::cluster::remotes::{REMOTE_ADDRESSES, REMOTE_SECRETS, REPLICATION_ORDERS};
use holdfast_s3::configuration::KINDS;

use crate::access::key_makers;
use crate::access::sts::roles;
use crate::backend::oidc::providers;
use crate::buckets::ownership::DEFAULT_OWNERSHIP_SETTING;
use crate::encryption::keyring::DEFAULT_KEY_SIGNED_ONLY;
use crate::features::audit::setting::AUDIT_SETTING;
use crate::features::events::rules::AWS_FORM_SETTING;
use crate::features::events::webhooks::WEBHOOKS_SETTING;
use crate::features::portable::copied_limits::COPIED_LIMITS_SETTING;
use crate::features::quotas::users;

// In these lists, a name that ends with a slash stands for all that begin with it.

/// The settings of the cluster that `access.rs` reads.
const KEPT: &[&str] = &[
    DEFAULT_KEY_SIGNED_ONLY,
    DEFAULT_OWNERSHIP_SETTING,
    NAMED_KEYS,
    REMOTE_SECRETS,
    WEBHOOKS_SETTING,
    key_makers::SETTING_PREFIX,
    providers::DELETED_PREFIX,
    providers::SETTING,
    roles::PREFIX,
    users::SETTING_PREFIX,
];

const LEFT_OUT: &[&str] = &[
    // Each cluster has its own secrets, and its sessions and tickets depend on them.
    "encryption/cluster-keys",
    "replaced/",
    "secret/admin-token",
    "secret/gateway-token",
    "secret/root-key",
    "signed-out/",
    "token-key",
    // These repeat a part of a kept setting for gateways, and a restore writes them again.
    REMOTE_ADDRESSES,
    "webhook/",
    // These describe the state of one cluster.
    AUDIT_SETTING,
    REPLICATION_ORDERS,
    "backup/last",
    "lost-objects",
    "older-gateway-seen",
];

/// These describe how one bucket is being filled or copied, which a restored bucket does not continue.
const LEFT_OUT_OF_BUCKETS: &[&str] = &[
    COPIED_LIMITS_SETTING,
    "import-orders",
    "replica-origin",
    "restore",
    "source",
    "source-has-versions",
];

/// Whether a backup keeps this setting, or leaves it out on purpose.
pub(super) fn is_catalogued(name: &str) -> bool {
    let is_in = |list: &[&str], name: &str| {
        list.iter()
            .any(|listed| name == *listed || (listed.ends_with('/') && name.starts_with(listed)))
    };
    match name.strip_prefix("bucket/").and_then(|rest| rest.split_once('/')) {
        Some((_, of_bucket)) => {
            KINDS.iter().any(|kind| kind.name == of_bucket)
                || of_bucket == AWS_FORM_SETTING
                || is_in(LEFT_OUT_OF_BUCKETS, of_bucket)
        }
        None => is_in(KEPT, name) || is_in(LEFT_OUT, name),
    }
}

#[cfg(test)]
mod tests {
    use super::is_catalogued;

    #[test]
    fn every_documented_setting_is_catalogued() {
        let page = include_str!("../../../../../docs/internals/format.md").replace('\n', " ");
        let pieces: Vec<&str> = page.split('`').collect();
        let names: Vec<&str> = pieces
            .windows(2)
            .filter(|pair| pair[0].ends_with("etting ") || pair[1].starts_with("bucket/ID/"))
            .map(|pair| pair[1])
            .filter(|name| *name != "bucket/ID/KIND")
            .collect();
        assert!(names.len() > 10, "{names:?}");
        for name in names {
            assert!(is_catalogued(name), "decide in catalog.rs whether backups keep {name}");
        }
        assert!(!is_catalogued("secret/new") && !is_catalogued("bucket/ID/new"));
    }
}
