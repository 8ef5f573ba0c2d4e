//! Decides for each property of a bucket and each setting of the registry whether a backup keeps it.
//!
//! **Invariant**: a setting that is not listed here is a gap in every backup, so none is left out silently (rule M11).

use holdfast_core::types::reserved::NODES_NOTES_PREFIX;
use holdfast_node::cluster::NAMED_KEYS;
use holdfast_node::cluster::remotes::{REMOTE_ADDRESSES, REMOTE_SECRETS, REPLICATION_ORDERS};
use holdfast_s3::configuration::{BucketProperty, ConfigurationKind, KINDS};

use crate::access::identity::{GROUP_PREFIX, POLICY_PREFIX, USER_PREFIX};
use crate::access::key_makers;
use crate::access::past_views::COPIED_LIMITS_SETTING;
use crate::access::sts::roles;
use crate::backend::cluster_defaults::DEFAULTS_SETTING;
use crate::backend::oidc::providers;
use crate::buckets::ownership::DEFAULT_OWNERSHIP_SETTING;
use crate::encryption::keyring::DEFAULT_KEY_SIGNED_ONLY;
use crate::encryption::vault::STAGED_KEY;
use crate::features::audit::setting::AUDIT_SETTING;
use crate::features::events::rules::AWS_FORM_SETTING;
use crate::features::events::webhooks::WEBHOOKS_SETTING;
use crate::features::quotas::users;

// In the lists of settings, a name that ends with a slash stands for all names with that prefix.

/// The cluster's settings that a backup keeps, in its access document.
const KEPT: &[&str] = &[
    DEFAULTS_SETTING,
    DEFAULT_KEY_SIGNED_ONLY,
    DEFAULT_OWNERSHIP_SETTING,
    GROUP_PREFIX,
    NAMED_KEYS,
    POLICY_PREFIX,
    REMOTE_SECRETS,
    USER_PREFIX,
    WEBHOOKS_SETTING,
    key_makers::SETTING_PREFIX,
    providers::DELETED_PREFIX,
    providers::SETTING,
    roles::PREFIX,
    users::SETTING_PREFIX,
];

const LEFT_OUT: &[&str] = &[
    // A backup leaves out the cluster's own secrets, on which its sessions and share links depend.
    STAGED_KEY,
    "encryption/cluster-keys",
    NODES_NOTES_PREFIX,
    "secret/admin-token",
    "secret/configured-root-key",
    "secret/gateway-token",
    "secret/root-key",
    "signed-out/",
    "token-key",
    // A backup leaves out the copies of kept settings that gateways read, because a restore writes them again.
    REMOTE_ADDRESSES,
    "webhook/",
    // A backup leaves out the settings that describe the state of one cluster.
    AUDIT_SETTING,
    REPLICATION_ORDERS,
    "backup/last",
    "lost-objects",
    "older-gateway-seen",
];

/// The bucket settings that a backup leaves out. They describe imports and copies, which a restore does not continue.
const LEFT_OUT_OF_BUCKETS: &[&str] = &[
    COPIED_LIMITS_SETTING,
    "import-orders",
    "replica-origin",
    "restore",
    "source",
    "source-has-versions",
];

/// Where a backup keeps a property of a bucket.
enum Saved {
    /// In fields of the bucket's definition.
    Fields,
    /// Among the XML configurations in the bucket's definition.
    Document {
        is_self_acting: bool,
        is_local: bool,
    },
    /// The property is saved in the backup's receipt file, which the client writes from the layout.
    Receipt,
    Nowhere,
}

const fn saved(property: BucketProperty) -> Saved {
    use BucketProperty as P;
    match property {
        P::Copies | P::Consistency | P::Versioning | P::Owner | P::UnsignedWrites => Saved::Fields,
        P::Acl | P::ObjectOwnership | P::PublicAccessBlock | P::Policy => Saved::Fields,
        P::Erasure => Saved::Receipt,
        // Being a replica is not saved: a restored bucket accepts writes, and no other cluster fills it.
        P::Replica => Saved::Nowhere,
        P::Encryption | P::Cors | P::Website | P::Tags | P::Quota | P::Compatibility => Saved::Document {
            is_self_acting: false,
            is_local: false,
        },
        P::Lifecycle => Saved::Document {
            is_self_acting: true,
            is_local: false,
        },
        P::Logging => Saved::Document {
            is_self_acting: false,
            is_local: true,
        },
        P::Notification | P::Replication => Saved::Document {
            is_self_acting: true,
            is_local: true,
        },
    }
}

/// Whether this kind of configuration deletes objects or sends them elsewhere, so that a restore applies it only on
/// request (rule M9).
pub(super) const fn is_self_acting(kind: &ConfigurationKind) -> bool {
    matches!(
        saved(kind.property),
        Saved::Document {
            is_self_acting: true,
            ..
        }
    )
}

/// Whether this kind of configuration names a webhook, a bucket or a remote of its own cluster. A replica does not get
/// it, because that name may belong to somebody else there.
pub(super) const fn is_local(kind: &ConfigurationKind) -> bool {
    matches!(saved(kind.property), Saved::Document { is_local: true, .. })
}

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
