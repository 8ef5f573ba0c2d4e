//! Replaces the secrets that nodes share among themselves (rule L9).

use holdfast_node::identity::keyring::{Keyring, SharedKey};
use holdfast_node::identity::rotation::RotationPhase;
use holdfast_node::runtime::{RotationError, RunningNode};
use holdfast_s3::admin::secret_names::{ADMIN_TOKEN, CERTIFICATES, CLUSTER_SECRET, GATEWAY_TOKEN};
use http::StatusCode;

use crate::error::{RequestError, RequestResult};

pub(super) fn named(name: &str) -> Option<SharedKey> {
    match name {
        CLUSTER_SECRET => Some(SharedKey::Secret),
        CERTIFICATES => Some(SharedKey::Authority),
        _ => None,
    }
}

/// Describes the current step of a shared key's replacement. `None` if no replacement is under way.
pub(super) fn progress(keyring: &Keyring, key: SharedKey) -> Option<&'static str> {
    match keyring.phase_of(key) {
        RotationPhase::Settled => None,
        RotationPhase::Distributing => Some("step 1 of 3: the nodes store the new keys"),
        RotationPhase::Switching => Some("step 2 of 3: the nodes switch to the new keys"),
        RotationPhase::Draining => Some("step 3 of 3: the gateways switch, and the old keys end"),
    }
}

pub(super) async fn replace(node: &RunningNode, key: SharedKey) -> RequestResult<()> {
    node.finish_rotation().await.map_err(unfinished)?;
    if key == SharedKey::Secret {
        // The admin and gateway tokens must be replaced first, or a new cluster secret would lock their holders out.
        for name in [ADMIN_TOKEN, GATEWAY_TOKEN] {
            if node.client().replaced_ms(name).await?.is_none() {
                return Err(RequestError::bad_request(
                    format!("the {name} was never replaced, and its first value derives from the cluster secret"),
                    "first run `holdfast secret replace` for admin-token and for gateway-token",
                ));
            }
        }
        // Replace the token key before the rotation, because after a crash the members finish only the rotation.
        node.client().replace_token_key().await?;
    }
    node.rotate(key).await.map_err(unfinished)
}

fn unfinished(error: RotationError) -> RequestError {
    let refusal = |advice| RequestError::refused(StatusCode::SERVICE_UNAVAILABLE, "unavailable", error.reason, advice);
    if error.has_begun {
        let advice = "start that node; the nodes then finish by themselves, as `holdfast secret list` shows";
        refusal(advice).unfinished(advice)
    } else {
        refusal("try again when all nodes are up and upgraded")
    }
}
