//! The pause of expiry after a salvage that may have lost rows (rule U6).
//!
//! A rule that was removed or relaxed may be back, and a lock may be gone. So the salvage writes a setting with the saved
//! rows, and no job gets a trusted time until an operator removes it.

use holdfast_core::registry::Registry;
use holdfast_core::types::reserved::EXPIRY_PAUSE_SETTING;
use tracing::info;

use super::job::setting_of;
use crate::backend::Backend;
use crate::error::{OperationError, RequestResult};
use crate::features::audit;
use crate::server::Operator;

/// The condition that expiry is paused. Detail: the names of the buckets with lifecycle rules.
pub const EXPIRY_PAUSED: &str = "expiry_paused";

/// The names of the buckets that have lifecycle rules.
#[must_use]
pub fn buckets_with_rules(registry: &Registry) -> Vec<String> {
    let with_rules = (registry.buckets()).filter(|bucket| registry.setting(&setting_of(bucket)).is_some());
    with_rules.map(|bucket| bucket.name.clone()).collect()
}

/// Whether any objects or audit records expire. If none do, a salvage has nothing to pause.
#[must_use]
pub fn has_expiry(registry: &Registry) -> bool {
    audit::jobs::setting_in(registry).keep_days > 0 || !buckets_with_rules(registry).is_empty()
}

/// Raises or clears [`EXPIRY_PAUSED`] by this node's registry.
pub fn refresh_condition(backend: &Backend) {
    let registry = backend.client.registry();
    if registry.setting(EXPIRY_PAUSE_SETTING).is_some() {
        let names = buckets_with_rules(&registry);
        (backend.conditions).raise(EXPIRY_PAUSED, names.len() as u64, names.join(", "));
    } else {
        backend.conditions.clear(EXPIRY_PAUSED);
    }
}

/// Ends the pause, and returns whether there was one.
pub async fn resume(backend: &Backend, _: Operator) -> RequestResult<bool> {
    backend.require_node("expiry")?;
    let pause = backend.client.confirmed_setting(EXPIRY_PAUSE_SETTING).await;
    if pause.map_err(OperationError::from)?.is_none() {
        return Ok(false);
    }
    let removed = backend.client.change_setting(EXPIRY_PAUSE_SETTING, |_| None).await;
    removed.map_err(OperationError::from)?;
    info!("an operator has resumed expiry");
    Ok(true)
}
