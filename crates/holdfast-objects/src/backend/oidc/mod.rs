//! The OpenID Connect providers that the cluster trusts: their stored settings, their published keys, and
//! the signatures of their tokens. `access/sts` decides what a token is good for.

pub mod discovery;
pub(crate) mod jwt;
pub mod providers;

use holdfast_core::wire::request::ReadFault;
use holdfast_node::random::random_bytes;
use serde::de::DeserializeOwned;

/// A random id that distinguishes an identity provider, or a role's trust in a client, from an earlier one of the same
/// name, so that the temporary keys of the earlier one stay revoked.
pub(crate) fn new_stamp() -> String {
    holdfast_s3::encoding::binary::hex(&random_bytes::<8>())
}

/// Parses the setting of a role or of the providers. One from a newer release may fail, and then allows nothing.
pub(crate) fn parse_setting<T: DeserializeOwned>(text: &str) -> Result<T, ReadFault> {
    serde_json::from_str(text).map_err(|_| ReadFault::Damaged)
}
