//! The flags of `bucket set` for versioning and object lock, and their lines in its output.

use clap::Args;
use holdfast_client::types::versions::{
    DefaultRetentionJson, RetentionModeJson, VersioningJson, VersioningState, VersioningUpdate,
};
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::arguments::{OrOff, or_off};
use holdfast_terminal::input::duration;

use crate::commands::versions::lock::mode_and_time;
use crate::commands::versions::selection::counted;

#[derive(Args, Debug)]
pub struct VersioningArgs {
    /// Keep every version of every object: on, or suspend. Suspending keeps the versions that exist
    #[arg(long, value_name = "STATE", num_args = 0..=1, default_missing_value = "on", value_parser = state)]
    versioning: Option<VersioningState>,
    /// Lock each new version for a time, such as governance:30d or compliance:1y. on: allow locks, and set
    /// none. off: new versions get no lock
    #[arg(long, value_name = "MODE:TIME", value_parser = lock)]
    lock: Option<OrOff<LockFlag>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LockFlag {
    On,
    ByDefault(DefaultRetentionJson),
}

fn state(text: &str) -> Result<VersioningState, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "on" | "enable" | "enabled" => Ok(VersioningState::Enabled),
        "off" | "suspend" | "suspended" => Ok(VersioningState::Suspended),
        _ => Err("write on or suspend, and name the bucket before the flag"),
    }
}

fn lock(text: &str) -> Result<OrOff<LockFlag>, String> {
    or_off(text, |text| {
        if text.eq_ignore_ascii_case("on") {
            return Ok(LockFlag::On);
        }
        default_retention(text).map(LockFlag::ByDefault)
    })
}

/// Parses a default retention such as `compliance:1y`. S3 stores either years or days.
pub fn default_retention(text: &str) -> Result<DefaultRetentionJson, String> {
    let (mode, time) = mode_and_time(text)?;
    let days = u32::try_from(duration::days(time)?).map_err(|_| "write at most 100 years")?;
    let years = duration::years(time);
    let days = years.is_none().then_some(days);
    Ok(DefaultRetentionJson { mode, days, years })
}

impl VersioningArgs {
    pub const fn is_given(&self) -> bool {
        self.versioning.is_some() || self.lock.is_some()
    }

    /// Applies `--versioning` and `--lock` to a bucket's versioning settings.
    pub fn applied_to(&self, before: VersioningJson) -> Result<VersioningJson, Failure> {
        let mut after = before;
        if let Some(OrOff(flag)) = self.lock {
            after.object_lock |= flag.is_some();
            after.default_retention = match flag {
                Some(LockFlag::ByDefault(retention)) => Some(retention),
                Some(LockFlag::On) => before.default_retention,
                None => None,
            };
        }
        after.versioning = match self.versioning {
            Some(VersioningState::Suspended) if after.object_lock => {
                return Err(Failure::usage(
                    "a bucket with object lock cannot suspend versioning",
                    "limit old versions with --keep-versions; --lock off stops locking new ones",
                ));
            }
            _ if after.object_lock => VersioningState::Enabled,
            // Ignores a request to suspend versioning that was never on, because the bucket could never return to off.
            Some(VersioningState::Suspended) if before.versioning == VersioningState::Off => VersioningState::Off,
            state => state.unwrap_or(before.versioning),
        };
        Ok(after)
    }
}

/// The versioning request with only the fields that differ, so that it needs no rights for the others.
pub fn change(before: VersioningJson, after: VersioningJson) -> VersioningUpdate {
    let has_other_retention = after.default_retention != before.default_retention;
    VersioningUpdate {
        versioning: (after.versioning != before.versioning).then_some(after.versioning),
        object_lock: (after.object_lock != before.object_lock).then_some(true),
        default_retention: after.default_retention.filter(|_| has_other_retention),
        remove_default_retention: has_other_retention && after.default_retention.is_none(),
        keep_versions_days: None,
        confirm_compliance: true,
    }
}

/// Asks for confirmation if the change sets a default retention in compliance mode.
pub fn confirm_compliance(bucket: &str, change: &VersioningUpdate) -> Result<(), Failure> {
    match change.default_retention {
        Some(retention) if retention.mode == RetentionModeJson::Compliance => confirm(
            &format!(
                "nobody can then remove a new version in hf://{bucket} for {}, not even the root key, and its \
                 space stays in use",
                period(retention)
            ),
            "try the mode governance first, which can be bypassed",
        ),
        _ => Ok(()),
    }
}

fn period(retention: DefaultRetentionJson) -> String {
    match retention.years {
        Some(years) => counted(years.into(), "year"),
        None => counted(retention.days.unwrap_or_default().into(), "day"),
    }
}

/// The two output lines on a bucket's versioning and object lock.
pub fn in_words(settings: VersioningJson) -> [String; 2] {
    let versions = match settings.versioning {
        VersioningState::Off => "off",
        VersioningState::Enabled => "on",
        VersioningState::Suspended => "suspended: old ones stay, new writes replace each other",
    };
    let lock = match settings.default_retention {
        Some(retention) => format!(
            "{} for {}, on each new version",
            retention.mode.name(),
            period(retention)
        ),
        None if settings.object_lock => "on, without a default retention".to_owned(),
        None => "off".to_owned(),
    };
    [format!("versions {versions}"), format!("lock     {lock}")]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_retention_is_a_mode_and_whole_days_or_years() {
        let period_of = |text| match lock(text) {
            Ok(OrOff(Some(LockFlag::ByDefault(retention)))) => Some(period(retention)),
            _ => None,
        };
        assert_eq!(period_of("Compliance:2w").as_deref(), Some("14 days"));
        assert_eq!(period_of("governance:1y").as_deref(), Some("1 year"));
        for text in [
            "90d",
            "compliance",
            "compliance:90",
            "compliance:1m",
            "compliance:0y",
            "strict:1d",
        ] {
            assert!(lock(text).is_err(), "{text}");
        }
    }
}
