//! The state that all requests and jobs of one server share: its client, its keys and its caches.
//!
//! `config.rs` has the settings, and `configuration_cache.rs`, `policy_cache.rs` and `upload_cache.rs` the caches.
//! [`records`] and [`configurations`] read and write what is stored of a key and of a bucket, without regard to the
//! client. `hooks.rs` names the points at which a request meets the features, which keep their own state.
//! `cluster_facts.rs` and `cluster_defaults.rs` have what other crates may read of the cluster without a proof of
//! rights. `identity` has the rows of users, groups and named policies, and resolves them. `past_time.rs` decides which
//! versions existed at a past time.

pub(crate) mod cluster_defaults;
mod cluster_facts;
mod config;
mod configuration_cache;
pub mod configurations;
pub(crate) mod hooks;
pub(crate) mod identity;
pub mod oidc;
pub(crate) mod past_time;
pub(crate) mod policy_cache;
pub mod records;
pub(crate) mod trusted_time;
mod upload_cache;

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use holdfast_core::types::bucket::{Bucket, BucketOwnership, BucketSettings};
use holdfast_core::types::ids::BucketId;
use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::ClusterClient;
use holdfast_node::runtime::RunningNode;
use holdfast_s3::policy::dialect::Dialect;
use http::StatusCode;

use crate::encryption::key_report::MasterKeyState;
use crate::encryption::keyring::EncryptionKeys;
use crate::error::{RequestError, RequestResult};
use crate::server::conditions::MemberConditions;
use crate::server::fairness::Fairness;
use crate::server::load::LoadMeter;
use crate::server::samples::RequestSamples;
use crate::server::{NodeControl, NotReady, Operator, PreferenceLists, Server, SharedReadiness};
use cluster_defaults::DefaultsCache;
use configuration_cache::ConfigurationCache;
use hooks::Hooks;
use identity::cache::IdentityCache;
use oidc::discovery::MetadataCache;
use policy_cache::PolicyCache;
use upload_cache::{EncryptedUploads, UploadOrigins};

pub use cluster_defaults::ClusterDefaults;
pub use cluster_facts::CachedRegistry;
pub use config::BackendConfig;
pub(crate) use upload_cache::UploadOrigin;

/// What the front ends of one server share.
pub struct Backend {
    /// The cluster client. It can read and write everything, so other crates get it only from [`Self::client_for`].
    pub(crate) client: ClusterClient,
    pub server: Box<dyn Server>,
    /// How long a client may pause while it sends a body.
    pub body_idle_timeout: Duration,
    pub fairness: Fairness,
    pub samples: RequestSamples,
    pub load: Arc<LoadMeter>,
    /// The problems of this member, which it reports for the cluster status of every node.
    pub conditions: Arc<MemberConditions>,
    pub(crate) configurations: ConfigurationCache,
    defaults: DefaultsCache,
    pub providers: MetadataCache,
    readiness: SharedReadiness,
    pub(crate) policies: PolicyCache,
    pub(crate) identities: IdentityCache,
    pub(crate) upload_origins: UploadOrigins,
    cluster_id: OnceLock<String>,
    pub region: String,
    pub(crate) default_dialect: Dialect,
    pub(crate) trusts_clock: bool,
    pub lifecycle_day_ms: u64,
    pub(crate) usage_day_ms: u64,
    pub keyring: Arc<EncryptionKeys>,
    pub(crate) hooks: Arc<dyn Hooks>,
    pub(crate) encrypted_uploads: EncryptedUploads,
}

impl Backend {
    /// Builds a server's shared state. `features::new_backend` is the only caller, and supplies the hooks.
    pub(crate) fn new(
        server: impl Server,
        config: &BackendConfig,
        new_hooks: impl FnOnce(&ClusterClient, &Arc<EncryptionKeys>) -> Arc<dyn Hooks>,
    ) -> Self {
        let keyring = EncryptionKeys::new(server.client().clone(), config.master_key_file.clone());
        let keyring = keyring.with_master_key(config.master_key.clone());
        let keyring = Arc::new(keyring.with_vault(config.vault.clone()));
        Self {
            client: server.client().clone(),
            hooks: new_hooks(server.client(), &keyring),
            keyring,
            load: Arc::new(LoadMeter::new(server.client().clone())),
            server: Box::new(server),
            body_idle_timeout: config.body_idle_timeout,
            fairness: Fairness::new(config.requests_max),
            region: config.region.clone(),
            default_dialect: config.default_dialect,
            trusts_clock: config.trusts_clock,
            lifecycle_day_ms: config.lifecycle_day_ms,
            usage_day_ms: config.usage_day_ms,
            encrypted_uploads: EncryptedUploads::default(),
            samples: RequestSamples::new(),
            conditions: Arc::default(),
            configurations: ConfigurationCache::default(),
            defaults: DefaultsCache::default(),
            providers: MetadataCache::default(),
            readiness: SharedReadiness::default(),
            policies: PolicyCache::default(),
            identities: IdentityCache::default(),
            upload_origins: UploadOrigins::default(),
            cluster_id: OnceLock::new(),
        }
    }

    /// Gives an operator the cluster client, which no policy restricts.
    pub const fn client_for(&self, _: Operator) -> &ClusterClient {
        &self.client
    }

    /// This node's runtime. `None` on a gateway, and on a node without a network. It takes no proof of rights, so it
    /// must stay private to this crate.
    pub(crate) fn running_node(&self) -> Option<&RunningNode> {
        Some(self.server.node()?.running()?.unchecked())
    }

    /// The time in Unix milliseconds, corrected by the other members' clocks if this node's is wrong (rule S4).
    pub(crate) fn agreed_ms(&self) -> u64 {
        unix_ms().saturating_add_signed(self.server.clock_off_ms().unwrap_or(0).saturating_neg())
    }

    /// The name of the bucket with this id, if this server knows it.
    pub fn bucket_name(&self, id: BucketId) -> Option<String> {
        Some(self.client.registry().bucket_by_id(id)?.name.clone())
    }

    /// The preference lists of the current layout. `None` on a gateway, which does not know the layout.
    pub fn preference_lists(&self) -> Option<PreferenceLists> {
        Some(PreferenceLists::of(&self.server.node()?.layout()))
    }

    /// Reports whether this node's disk hangs or has failed. The call never blocks.
    pub fn disk_trouble(&self) -> Option<NotReady> {
        NotReady::of_disk(self.server.node()?.running()?)
    }

    /// Whether the server can serve requests. The result is cached for a second.
    pub fn ready(&self) -> Result<(), NotReady> {
        if let Some(reason) = self.disk_trouble() {
            return Err(reason);
        }
        self.readiness
            .get(|| self.server.ready().and_then(|()| self.ready_to_decrypt()))
    }

    /// The N, R and W to show for a bucket, which may follow a raised default (rule T2). A gateway has no layout, so it
    /// shows the row's.
    pub fn effective_settings(&self, bucket: &Bucket) -> BucketSettings {
        let layout = self.server.node().map(NodeControl::layout);
        layout.map_or(bucket.settings, |layout| layout.settled_settings(bucket.settings))
    }

    /// Returns this server as a node. A gateway refuses the request, with the message that it has no `what`.
    pub fn require_node(&self, what: &str) -> RequestResult<&dyn NodeControl> {
        self.server.node().ok_or_else(|| {
            RequestError::refused(
                StatusCode::NOT_IMPLEMENTED,
                "not_implemented",
                format!("a gateway has no {what}"),
                "ask a node of the cluster",
            )
        })
    }

    /// Marks a node without the master key as not ready, unless most nodes lack it. A gateway stays ready without the
    /// key, because it cannot know whether any other gateway has it.
    fn ready_to_decrypt(&self) -> Result<(), NotReady> {
        let is_avoided = self.server.node().is_some()
            && !self.keyring.is_missed_widely.load(Ordering::Relaxed)
            && self.keyring.last_report().state == MasterKeyState::Missing;
        if is_avoided { Err(NotReady::NoMasterKey) } else { Ok(()) }
    }

    /// The canonical id of the cluster, which owns the buckets without a user.
    pub fn cluster_id(&self) -> &str {
        self.cluster_id
            .get_or_init(|| blake3::hash(self.server.view().cluster.as_bytes()).to_hex().to_string())
    }

    pub(crate) fn owner_id<'a>(&'a self, ownership: &'a BucketOwnership) -> &'a str {
        ownership.user.as_deref().unwrap_or_else(|| self.cluster_id())
    }
}
