//! The settings of a server on which operations and authentication depend.

use std::path::PathBuf;
use std::time::Duration;

use holdfast_s3::policy::dialect::Dialect;

use crate::encryption::vault::VaultSettings;

#[derive(Clone, Debug)]
pub struct BackendConfig {
    pub region: String,
    /// The policy dialect that clients of this server write, unless their named policies have another (rule I5).
    pub default_dialect: Dialect,
    /// The admin token, for `Authorization: Bearer`. `None`: only signatures are accepted.
    pub admin_token: Option<String>,
    /// Whether secrets may travel over plain HTTP beyond loopback. `None`: yes, with a warning.
    pub secrets_without_tls: Option<bool>,
    /// The id of the root access key, which may manage keys like the admin token.
    pub root_key_id: Option<String>,
    /// The file that gives the master key. `None`: the cluster stores one itself.
    pub master_key_file: Option<PathBuf>,
    /// A master key in hex or base64, which is tried after the keys in `master_key_file`.
    pub master_key: Option<String>,
    /// The Vault that wraps the master key, if any.
    pub vault: Option<VaultSettings>,
    /// Whether a clock that is far ahead of the stored time counts as right, as after a long shutdown (rule J2).
    pub trusts_clock: bool,
    /// The length of a day in lifecycle rules. Only tests shorten it.
    pub lifecycle_day_ms: u64,
    /// The length of a day in the usage history. Only tests shorten it.
    pub usage_day_ms: u64,
    /// Most concurrent requests of all tenants together.
    pub requests_max: usize,
    /// How long a client may pause while it sends a body.
    pub body_idle_timeout: Duration,
    /// How often an endless response checks that its client may still read it.
    pub recheck_interval: Duration,
}

impl Default for BackendConfig {
    fn default() -> Self {
        Self {
            region: "us-east-1".to_owned(),
            default_dialect: Dialect::Aws,
            admin_token: None,
            secrets_without_tls: None,
            root_key_id: None,
            master_key_file: None,
            master_key: None,
            vault: None,
            trusts_clock: false,
            lifecycle_day_ms: holdfast_s3::configuration::lifecycle::DAY_MS,
            usage_day_ms: holdfast_s3::configuration::lifecycle::DAY_MS,
            requests_max: 4096,
            body_idle_timeout: Duration::from_secs(30),
            recheck_interval: Duration::from_secs(60),
        }
    }
}
