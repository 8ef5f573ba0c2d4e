//! Other S3 stores with their options. The types in [`imports`](super::imports) are the same documents without options;
//! they remain because programs construct them with struct literals.

use serde::{Deserialize, Serialize};

use super::status::Success;

/// Another S3 store and the key to it
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", schema(as = Remote))]
#[serde(expecting = "struct Remote")]
pub struct RemoteDefinition {
    /// Scheme, host and port
    #[cfg_attr(feature = "openapi", schema(example = "http://127.0.0.1:9100"))]
    pub url: String,
    /// The region to sign for. Default: us-east-1
    pub region: Option<String>,
    pub access_key_id: String,
    pub secret_access_key: String,
    /// The authority of the store's certificate, in PEM. Default: those of each node's system
    pub ca: Option<String>,
    /// The token of a temporary key
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub session_token: Option<String>,
    /// The URL of an HTTP proxy for all requests to the store
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub proxy: Option<String>,
    /// Addresses buckets as `BUCKET.HOST` rather than by path
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub virtual_hosts: bool,
    /// Writes objects without their tags, for a store that has none
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_tags: bool,
}

/// A remote without its secret
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = RemoteSummary))]
pub struct ListedRemote {
    pub name: String,
    pub url: String,
    pub region: String,
    pub access_key_id: String,
    /// The authority of the store's certificate, in PEM. Absent: those of each node's system
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub ca: Option<String>,
    /// The URL of an HTTP proxy for all requests to the store
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub proxy: Option<String>,
    /// Addresses buckets as `BUCKET.HOST` rather than by path
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub virtual_hosts: bool,
    /// Writes objects without their tags, for a store that has none
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_tags: bool,
}

/// All remotes, or the one that was set
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = RemoteList))]
pub struct ListedRemotes {
    pub status: Success,
    pub remotes: Vec<ListedRemote>,
}

/// A remote with its secret
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = RemoteKey))]
pub struct RemoteWithKey {
    pub status: Success,
    pub remote: RemoteDefinition,
}
