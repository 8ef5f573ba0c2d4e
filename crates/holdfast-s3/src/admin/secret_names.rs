//! The names of a cluster's secrets in REST, in commands and in the registry.

/// Name of the root key's secret.
pub const ROOT_KEY: &str = "root-key";
/// Name of the admin token.
pub const ADMIN_TOKEN: &str = "admin-token";
/// Name of the gateway token.
pub const GATEWAY_TOKEN: &str = "gateway-token";
/// Name of the cluster secret, which all nodes share (rule L9).
pub const CLUSTER_SECRET: &str = "cluster-secret";
/// Name of the secret in `--cluster-secret-file`, by which nodes join. It is the operator's, and not [`CLUSTER_SECRET`].
pub const JOIN_SECRET: &str = "join-secret";
/// Name of the cluster's certificate authority, with the certificates that it has issued (rule L9).
pub const CERTIFICATES: &str = "certificates";
