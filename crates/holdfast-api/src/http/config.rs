//! Configuration of the API servers.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use holdfast_objects::backend::BackendConfig;
use holdfast_objects::encryption::vault::VaultSettings;
use holdfast_s3::policy::dialect::Dialect;
use holdfast_s3::website::WebsiteHosts;
use holdfast_status::host_disks::HostDisks;

use super::{TrustedProxies, WorkerConfig};

/// Configuration of the API servers.
#[derive(Clone, Debug)]
pub struct ApiConfig {
    /// Addresses for S3. `[::]` listens on all interfaces, for IPv4 and IPv6.
    pub s3_addresses: Vec<SocketAddr>,
    /// Addresses for REST, gRPC, `/metrics` and `/health`.
    pub rest_addresses: Vec<SocketAddr>,
    /// The URL at which clients reach S3. If it is empty, the bound port is used.
    pub s3_advertise: String,
    /// Whether links use the host name of the request that asks for them, as clients may not know the advertised one.
    pub links_follow_request: bool,
    /// The URL at which clients reach REST. If it is empty, the bound port is used.
    pub rest_advertise: String,
    /// Host names under which the S3 port serves websites.
    pub website_hosts: WebsiteHosts,
    /// Region of this cluster.
    pub region: String,
    /// The default S3 dialect, which is MinIO's in MinIO mode. See [`BackendConfig::default_dialect`].
    pub default_dialect: Dialect,
    /// Domains under which `bucket.domain` names a bucket. Empty: path style only.
    pub base_domains: Vec<String>,
    /// The origins whose pages may use the buckets that have no CORS rules.
    pub cors_origins: Vec<String>,
    /// Whether pages may send credentials, such as cookies, to the buckets that have no CORS rules.
    pub cors_allows_credentials: bool,
    /// The proxies whose `X-Forwarded-` headers are trusted.
    pub trusted_proxies: TrustedProxies,
    /// Token for `Authorization: Bearer`. `None`: only signatures are accepted.
    pub admin_token: Option<String>,
    /// Whether secrets may travel over plain HTTP beyond loopback. `None`: yes, with a warning.
    pub secrets_without_tls: Option<bool>,
    /// The access key that may manage keys, like the admin token.
    pub root_key_id: Option<String>,
    /// Whether the root key comes from `MINIO_ROOT_USER`, so that the console asks for a user name and a password.
    pub has_minio_root: bool,
    /// Key that authenticates console sessions. If all members have the same key, a session is valid on all
    /// of them. `None`: a random key, so sessions end with the process.
    pub session_key: Option<[u8; 32]>,
    /// Whether presigned URLs with SigV2 are accepted. The aws cli and boto3 create them by default
    /// in `us-east-1`.
    pub presigned_v2: bool,
    /// The TLS certificate and key, or `None` for plain HTTP.
    pub tls: Option<TlsFiles>,
    /// The flags of `holdfast server` that give a new node the same kind of TLS. Empty for plain HTTP.
    pub tls_flags: &'static str,
    /// Additional certificates, selected by SNI for host names that the main certificate in `tls` does not cover.
    pub further_certificates: Vec<TlsFiles>,
    /// The file that contains the master key. `None`: the cluster stores one itself.
    pub master_key_file: Option<PathBuf>,
    /// A master key in hex or base64, which comes after the keys in `master_key_file`.
    pub master_key: Option<String>,
    /// The Vault that wraps the master key, if any.
    pub vault: Option<VaultSettings>,
    /// Whether a clock that is far ahead of the stored time counts as right, as after a long shutdown (rule J2).
    pub trusts_clock: bool,
    /// The length of a day in lifecycle rules. Only tests shorten it.
    pub lifecycle_day_ms: u64,
    /// The length of a day in the usage history. Only tests shorten it.
    pub usage_day_ms: u64,
    /// The data directories of this host, for the status of the cluster.
    pub disks: HostDisks,
    /// Limits on the connections, headers and timeouts of clients.
    pub limits: ApiLimits,
    /// Set in a worker, which accepts from its launcher's sockets and binds no address.
    pub worker: Option<WorkerConfig>,
}

/// Paths of a TLS certificate and its key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsFiles {
    /// PEM file with the certificate chain, leaf first.
    pub certificate: PathBuf,
    /// PEM file with the private key.
    pub key: PathBuf,
}

/// Limits on the connections, headers and timeouts of clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ApiLimits {
    /// Most concurrent connections on all ports together. Further ones get a 503 and are closed.
    pub connections_max: usize,
    /// Maximum size of a request's line and headers, in bytes.
    pub header_bytes_max: usize,
    /// How long a connection may take to send the headers of a request, including idle time before
    /// it.
    pub header_timeout: Duration,
    /// How long a client may pause while it sends a body.
    pub body_idle_timeout: Duration,
    /// How long a client may take no bytes of a response.
    pub send_timeout: Duration,
    /// How often an event stream checks that its client is still authorized.
    pub recheck_interval: Duration,
    /// How long a TLS handshake may take.
    pub handshake_timeout: Duration,
    /// How long running requests may take to finish after a shutdown was requested.
    pub drain_timeout: Duration,
}

impl ApiConfig {
    pub(crate) fn for_backend(&self) -> BackendConfig {
        BackendConfig {
            region: self.region.clone(),
            default_dialect: self.default_dialect,
            admin_token: self.admin_token.clone(),
            secrets_without_tls: self.secrets_without_tls,
            root_key_id: self.root_key_id.clone(),
            master_key_file: self.master_key_file.clone(),
            master_key: self.master_key.clone(),
            vault: self.vault.clone(),
            trusts_clock: self.trusts_clock,
            lifecycle_day_ms: self.lifecycle_day_ms,
            usage_day_ms: self.usage_day_ms,
            requests_max: self.limits.connections_max,
            body_idle_timeout: self.limits.body_idle_timeout,
            recheck_interval: self.limits.recheck_interval,
        }
    }
}

impl Default for ApiLimits {
    fn default() -> Self {
        let backend = BackendConfig::default();
        Self {
            // Many connections are cheap: an idle one costs a few KiB, and the binary raises the limit of 1,024 files.
            connections_max: backend.requests_max,
            // S3 allows 8 KiB of headers, but 1,024-byte encoded keys and presigned URLs with session tokens need more.
            header_bytes_max: 32 * 1024,
            // The header timeout is longer than the SDKs' own idle timeouts, so that the server rarely closes a
            // connection on which a request is arriving.
            header_timeout: Duration::from_secs(75),
            body_idle_timeout: backend.body_idle_timeout,
            recheck_interval: backend.recheck_interval,
            send_timeout: Duration::from_secs(60),
            handshake_timeout: Duration::from_secs(10),
            drain_timeout: Duration::from_secs(25),
        }
    }
}

impl Default for ApiConfig {
    fn default() -> Self {
        let backend = BackendConfig::default();
        let any_port = |port| SocketAddr::from(([127, 0, 0, 1], port));
        Self {
            s3_addresses: vec![any_port(9000)],
            rest_addresses: vec![any_port(9001)],
            website_hosts: WebsiteHosts::default(),
            region: backend.region,
            default_dialect: backend.default_dialect,
            base_domains: Vec::new(),
            cors_origins: Vec::new(),
            cors_allows_credentials: false,
            trusted_proxies: TrustedProxies::default(),
            s3_advertise: String::new(),
            links_follow_request: false,
            rest_advertise: String::new(),
            admin_token: None,
            secrets_without_tls: None,
            master_key_file: None,
            master_key: None,
            vault: None,
            trusts_clock: backend.trusts_clock,
            lifecycle_day_ms: backend.lifecycle_day_ms,
            usage_day_ms: backend.usage_day_ms,
            root_key_id: None,
            has_minio_root: false,
            session_key: None,
            presigned_v2: true,
            tls: None,
            tls_flags: "",
            further_certificates: Vec::new(),
            disks: HostDisks::default(),
            limits: ApiLimits::default(),
            worker: None,
        }
    }
}
