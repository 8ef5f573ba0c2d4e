//! Decides whether the clock may be trusted with deleting by age, and with ending a retention (rule J2).
//!
//! Most hosts must agree with it, and it must continue the time that the registry has stored. The second test also
//! protects a single machine, and a cluster whose time server is wrong.
//!
//! **Weak**: a long shutdown looks like a jump, and a jump of less than [`AHEAD_MS_MAX`] looks like a shutdown.

use std::sync::Arc;

use holdfast_core::gossip::CLOCK_OFF_MS;
use holdfast_node::clock::unix_ms;
use http::StatusCode;

use crate::backend::Backend;
use crate::error::{BackendResult, OperationError, RequestError, RequestResult};
use crate::server::HostClocks;
use crate::server::conditions::CLOCK_JUMPED;

/// The cluster setting with the last trusted time, in Unix milliseconds. Gateways cannot write below this prefix, and
/// backups leave it out. Release 0.3.0 would report a setting with a new prefix as a gap of each backup.
pub(crate) const TIME_SETTING: &str = "replaced/trusted-time";

const HOUR_MS: u64 = 3_600_000;
/// A machine that was switched off over a weekend needs no operator.
const AHEAD_MS_MAX: u64 = 72 * HOUR_MS;
/// Time never runs backwards, so this only allows for the correction of a clock that has drifted.
const BEHIND_MS_MAX: u64 = HOUR_MS / 4;

/// How a clock relates to the stored time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TimeVerdict {
    /// No time is stored, or this node has not received it yet.
    Unknown,
    Behind,
    Fresh,
    /// The clock is plausible, and the stored time is due to be renewed.
    Stale,
    Ahead,
}

impl TimeVerdict {
    pub(crate) const fn of(stored_ms: Option<u64>, now_ms: u64) -> Self {
        match stored_ms {
            None => Self::Unknown,
            Some(stored_ms) if stored_ms.saturating_sub(now_ms) > BEHIND_MS_MAX => Self::Behind,
            Some(stored_ms) if now_ms.saturating_sub(stored_ms) > AHEAD_MS_MAX => Self::Ahead,
            Some(stored_ms) if now_ms.saturating_sub(stored_ms) > HOUR_MS => Self::Stale,
            Some(_) => Self::Fresh,
        }
    }

    pub(crate) const fn is_trusted(self) -> bool {
        matches!(self, Self::Fresh | Self::Stale)
    }
}

pub(crate) fn stored_ms(setting: Option<&Arc<str>>) -> Option<u64> {
    setting?.parse().ok()
}

impl Backend {
    /// Whether most members are up, and most hosts agree with this node's clock.
    pub(crate) fn is_clock_agreed(&self) -> bool {
        let Some(node) = self.server.node() else { return false };
        let view = self.server.view();
        let up = view.members.iter().filter(|member| member.up).count();
        view.clock_off_ms.is_none()
            && 2 * up > view.members.len()
            && HostClocks::of(&view, &node.layout()).most_are(|distance_ms| distance_ms <= CLOCK_OFF_MS)
    }

    /// The time in Unix milliseconds, if jobs may delete by it.
    pub(crate) fn trusted_clock_ms(&self) -> Option<u64> {
        let (stored, now_ms) = (stored_ms(self.client.registry().setting(TIME_SETTING)), unix_ms());
        (TimeVerdict::of(stored, now_ms).is_trusted() && self.is_clock_agreed()).then_some(now_ms)
    }

    /// The last trusted time, if the clock is far ahead of it.
    pub(crate) async fn time_before_jump(&self) -> BackendResult<Option<u64>> {
        let stored = stored_ms(self.client.setting(TIME_SETTING).await?.as_ref());
        Ok(stored.filter(|_| TimeVerdict::of(stored, unix_ms()) == TimeVerdict::Ahead))
    }

    /// Stores the present time as trusted, and returns it. The caller must have checked that the client is an operator.
    pub async fn accept_clock(&self) -> RequestResult<u64> {
        self.require_node("clock that the cluster goes by")?;
        if !self.is_clock_agreed() {
            return Err(RequestError::refused(
                StatusCode::CONFLICT,
                "clock_off",
                "no majority of the hosts is up and agrees with this node's clock",
                "start the hosts that are down, and set the clocks that `holdfast cluster status` names",
            ));
        }
        let now_ms = unix_ms();
        let stored = self
            .client
            .change_setting(TIME_SETTING, |_| Some(now_ms.to_string().into()));
        stored.await.map_err(OperationError::from)?;
        self.conditions.clear(CLOCK_JUMPED);
        Ok(now_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::TimeVerdict::{Ahead, Behind, Fresh, Stale};
    use super::*;

    #[test]
    fn a_clock_is_trusted_only_near_the_stored_time() {
        const STORED_MS: u64 = 1_800_000_000_000;
        for (hours, expected) in [
            (-720, Behind),
            (-1, Behind),
            (0, Fresh),
            (2, Stale),
            (72, Stale),
            (73, Ahead),
            (43_800, Ahead),
        ] {
            let verdict = TimeVerdict::of(Some(STORED_MS), STORED_MS.saturating_add_signed(hours * 3_600_000));
            assert_eq!((verdict, verdict.is_trusted()), (expected, (0..=72).contains(&hours)));
        }
        assert!(!TimeVerdict::of(None, STORED_MS).is_trusted());
    }
}
