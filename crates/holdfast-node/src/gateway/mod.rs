//! A running gateway. The core's gateway state machine decides; this module connects it to clients
//! and nodes. A gateway has no disk, and no port for nodes: it dials them. It learns about the
//! cluster when it is admitted, and from the answers of nodes.

pub(crate) mod accepted_tokens;
mod admission;
mod link;
mod registry_cache;
pub(crate) mod registry_filter;
mod registry_lease;
mod secret_lookups;
pub(crate) mod secret_messages;
mod token;

use std::sync::Arc;
use std::time::Instant;

use async_trait::async_trait;
use holdfast_core::chord::lookup::LookupResult;
use holdfast_core::registry::{Registry, RegistryEntry};
use holdfast_core::types::bucket::{AccessKey, is_valid_key_id};
use holdfast_core::types::ids::{BucketId, NodeId, Partition, Position, RequestId, Tick};
use holdfast_core::wire::request::{Answer, ClientRequest, ReadFault, Request};

pub(crate) use admission::{AdmittingNode, GatewayAdmission};
pub use admission::{CERTIFICATE_LIFE_S_MAX, GatewayAdmissionError, GatewayIdentity, request_admission};
pub use token::GatewayToken;

use crate::cluster::remotes::{ReadSignature, SourceRead};
use crate::cluster::{
    CachedEntry, ClusterClient, ClusterClientConfig, ClusterSize, RequestHandler, SecretAnswer, SecretQuestion,
    WeakClusterClient,
};
use crate::tls::CredentialsError;
use link::ClusterLink;
use parking_lot::RwLock;
use registry_lease::RegistryLease;
use secret_lookups::SecretLookups;

/// A running gateway. Clones share it.
#[derive(Clone)]
pub struct RunningGateway {
    inner: Arc<Inner>,
    client: ClusterClient,
}

struct Inner {
    link: RwLock<Arc<ClusterLink>>,
    lease: Arc<RegistryLease>,
    secrets: SecretLookups,
    me: NodeId,
    on_idle: Arc<dyn Fn() + Send + Sync>,
}

impl RunningGateway {
    /// Starts an admitted gateway. `on_idle` is called once each time it becomes idle. Must be
    /// called within a tokio runtime. Fails when the certificate cannot be used.
    pub fn start(
        admitted: &GatewayIdentity,
        body_bytes_max: u64,
        commit_within_ms: u64,
        on_idle: Box<dyn Fn() + Send + Sync>,
    ) -> Result<Self, CredentialsError> {
        let on_idle: Arc<dyn Fn() + Send + Sync> = on_idle.into();
        let lease = Arc::new(RegistryLease::new());
        let inner = Arc::new(Inner {
            link: RwLock::new(ClusterLink::start(admitted, lease.clone(), on_idle.clone())?),
            lease,
            secrets: SecretLookups::new(),
            me: admitted.gateway,
            on_idle,
        });
        let client = ClusterClient::new(
            inner.clone(),
            ClusterClientConfig {
                root: admitted.root.clone(),
                context_key: admitted.context_key,
                body_bytes_max,
                commit_within_ms,
            },
        );
        let _ = inner.lease.client.set(WeakClusterClient::of(&client));
        client.set_second_context_key(admitted.second_context_key);
        Ok(Self { inner, client })
    }

    /// Switches to a renewed certificate as soon as a node answers under it. Requests in flight end on their old
    /// connections. After an error, the gateway is as it was.
    pub async fn renew(&self, admitted: &GatewayIdentity) -> Result<(), String> {
        let link = ClusterLink::start(admitted, self.inner.lease.clone(), self.inner.on_idle.clone())
            .map_err(|error| error.to_string())?;
        link.cluster_size()
            .await
            .map_err(|_| "no node answers at its advertised address")?;
        *self.inner.link.write() = link;
        self.client.set_second_context_key(admitted.second_context_key);
        self.inner.secrets.forget_past_days();
        Ok(())
    }

    /// Resolves when a node has asked this gateway to renew its certificate early.
    pub async fn renewal_wanted(&self) {
        self.inner.link().renewal_wanted.notified().await;
    }

    /// The client through which front ends send requests to the cluster.
    #[must_use]
    pub const fn client(&self) -> &ClusterClient {
        &self.client
    }

    /// The id of this gateway's first certificate.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.inner.me
    }

    /// The nodes to which this gateway keeps connections: id, address, and whether it is connected.
    #[must_use]
    pub fn nodes(&self) -> Vec<(NodeId, String, bool)> {
        self.inner.link().nodes()
    }

    /// The size of the cluster, or `None` if no node has reported it yet.
    #[must_use]
    pub fn cluster_size(&self) -> Option<ClusterSize> {
        self.inner.link().known_size()
    }

    /// Looks up the node that is responsible for a position in the Chord ring. `None`: too much is
    /// in flight.
    pub async fn lookup(&self, to: Position) -> Option<LookupResult> {
        self.inner.link().lookup(to).await
    }

    /// The partition of a position and the nodes that hold it, best first, or `None` if they are not cached.
    #[must_use]
    pub fn cached_placement(&self, to: Position) -> Option<(Partition, Vec<NodeId>)> {
        self.inner.link().cached_placement(to)
    }
}

impl Inner {
    fn link(&self) -> Arc<ClusterLink> {
        self.link.read().clone()
    }
}

#[async_trait]
impl RequestHandler for Inner {
    async fn handle(&self, request: RequestId, deadline_ms: u32, what: Request) -> Option<Answer> {
        let request = ClientRequest {
            request,
            deadline_ms,
            what,
        };
        self.link().handle(request).await
    }

    fn registry(&self) -> Arc<Registry> {
        self.lease.cache.buckets()
    }

    fn cached_entry(&self, row_key: &str) -> CachedEntry {
        self.lease.cache.entry(row_key, Instant::now())
    }

    /// Any valid access key id is read from a majority, because a gateway starts without any cached keys.
    fn is_worth_reading(&self, id: &str) -> bool {
        is_valid_key_id(id)
    }

    fn note_entry(&self, entry: &RegistryEntry, as_of: Instant) {
        self.lease.cache.note_entry(entry, as_of);
    }

    fn lease_start(&self) -> Option<Instant> {
        self.lease.cache.lease_start()
    }

    fn is_covered(&self, row_key: &str) -> bool {
        self.lease.cache.is_covered(row_key)
    }

    fn registry_version(&self) -> Option<u64> {
        Some(self.lease.cache.version())
    }

    async fn renew_lease(&self) -> bool {
        let link = self.link();
        let Some(nodes) = link.connections.get() else {
            return false;
        };
        self.lease.renew(nodes).await
    }

    async fn confirm_change(&self, row_key: &str, tick: Tick) -> bool {
        let link = self.link();
        let Some(nodes) = link.connections.get() else {
            return false;
        };
        self.lease.confirm_change(nodes, row_key, tick).await
    }

    async fn cluster_size(&self) -> Result<ClusterSize, ReadFault> {
        self.link().cluster_size().await
    }

    async fn ask_about_secret(&self, key: &AccessKey, question: SecretQuestion) -> Result<SecretAnswer, ReadFault> {
        self.secrets.ask(&self.link(), key, question).await
    }

    async fn ask_for_signature(&self, bucket: BucketId, read: SourceRead) -> Result<Option<ReadSignature>, ReadFault> {
        self.secrets.ask_for_signature(&self.link(), bucket, read).await
    }
}
