//! Object lock as requests and answers spell it: the retention and the legal hold of a version, and a
//! bucket's default retention ("Locking objects with Object Lock" in the S3 user guide).

use http::HeaderMap;

use crate::encoding::headers;
use crate::encoding::time::{iso_date, parse_iso_date_ms};
use crate::error::ErrorCode::{
    AccessDenied, InvalidArgument, InvalidBucketState, InvalidRequest, NoSuchObjectLockConfiguration,
};
use crate::error::{ErrorReason, S3Error, S3Result};

const MODE_HEADER: &str = "x-amz-object-lock-mode";
const UNTIL_HEADER: &str = "x-amz-object-lock-retain-until-date";
const HOLD_HEADER: &str = "x-amz-object-lock-legal-hold";
pub const BYPASS_HEADER: &str = "x-amz-bypass-governance-retention";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LockMode {
    Governance,
    Compliance,
}

impl LockMode {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Governance => "GOVERNANCE",
            Self::Compliance => "COMPLIANCE",
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        [Self::Governance, Self::Compliance]
            .into_iter()
            .find(|mode| mode.name() == name)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LockRetention {
    pub mode: LockMode,
    pub until_ms: u64,
}

impl LockRetention {
    /// Refuses a retention that has already ended. `argument` is the header or element that held the date.
    pub fn require_future(self, argument: &str, now_ms: u64) -> S3Result<()> {
        if self.until_ms > now_ms {
            return Ok(());
        }
        let message = "The retain until date must be in the future!";
        Err(invalid(argument, message).with("ArgumentValue", iso_date(self.until_ms)))
    }
}

/// The lock of a version, or the part of it that a request sets.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct ObjectLock {
    pub retention: Option<LockRetention>,
    /// Whether a legal hold is on, or `None` if no hold was ever set or lifted.
    pub legal_hold: Option<bool>,
}

impl ObjectLock {
    /// The lock that a put, a copy or a new upload asks for.
    pub fn from_headers(sent: &HeaderMap) -> S3Result<Self> {
        let [mode, until, hold] = [MODE_HEADER, UNTIL_HEADER, HOLD_HEADER]
            .map(|name| headers::value(sent, name).filter(|value| !value.is_empty()));
        let lacks = |name| invalid(name, &format!("{UNTIL_HEADER} and {MODE_HEADER} must both be supplied"));
        let retention = match (mode, until) {
            (None, None) => None,
            (Some(_), None) => return Err(lacks(UNTIL_HEADER)),
            (None, Some(_)) => return Err(lacks(MODE_HEADER)),
            (Some(mode), Some(until)) => Some(LockRetention {
                mode: LockMode::from_name(&mode)
                    .ok_or_else(|| invalid(MODE_HEADER, "Unknown wormMode directive.").with("ArgumentValue", &mode))?,
                until_ms: parse_iso_date_ms(&until).ok_or_else(|| {
                    S3Error::invalid_argument(UNTIL_HEADER, &until, "must be a date such as 2030-01-31T00:00:00Z")
                })?,
            }),
        };
        let legal_hold = hold.map(|status| {
            hold_from_name(&status).ok_or_else(|| S3Error::invalid_argument(HOLD_HEADER, &status, "must be ON or OFF"))
        });
        Ok(Self {
            retention,
            legal_hold: legal_hold.transpose()?,
        })
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.retention.is_none() && self.legal_hold.is_none()
    }

    /// Refuses headers whose retention has already ended.
    pub fn require_future(&self, now_ms: u64) -> S3Result<()> {
        self.retention
            .map_or(Ok(()), |retention| retention.require_future(UNTIL_HEADER, now_ms))
    }

    pub fn write_response(&self, response: &mut HeaderMap) {
        if let Some(LockRetention { mode, until_ms }) = self.retention {
            headers::set(response, MODE_HEADER, mode.name());
            headers::set(response, UNTIL_HEADER, iso_date(until_ms));
        }
        if let Some(is_held) = self.legal_hold {
            headers::set(response, HOLD_HEADER, hold_name(is_held));
        }
    }
}

pub(crate) const fn hold_name(is_held: bool) -> &'static str {
    if is_held { "ON" } else { "OFF" }
}

pub(crate) fn hold_from_name(name: &str) -> Option<bool> {
    [true, false].into_iter().find(|is_held| hold_name(*is_held) == name)
}

/// Whether the request asks to bypass governance retention. `None`: it lacks the header.
pub fn asks_for_bypass(sent: &HeaderMap) -> S3Result<Option<bool>> {
    let parse = |text: &str| {
        headers::boolean(text).ok_or_else(|| S3Error::invalid_argument(BYPASS_HEADER, text, "must be true or false"))
    };
    headers::value(sent, BYPASS_HEADER).as_deref().map(parse).transpose()
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LockPeriod {
    Days(u32),
    Years(u32),
}

/// The retention that a bucket gives each new version which asks for none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DefaultLock {
    pub mode: LockMode,
    pub period: LockPeriod,
}

fn invalid(argument: &str, message: &str) -> S3Error {
    InvalidArgument.because(message).with("ArgumentName", argument)
}

/// The errors about object lock. Their messages match those of AWS, because backup tools search for their text.
impl S3Error {
    #[must_use]
    pub fn locked() -> Self {
        AccessDenied
            .because("Access Denied because object protected by object lock.")
            .with_reason(ErrorReason::Locked)
    }

    #[must_use]
    pub fn no_lock_configuration() -> Self {
        InvalidRequest.because("Bucket is missing Object Lock Configuration")
    }

    /// The error for a version that has no retention, or never had a legal hold.
    #[must_use]
    pub fn no_lock() -> Self {
        NoSuchObjectLockConfiguration.because("The specified object does not have a ObjectLock configuration")
    }

    #[must_use]
    pub fn lock_needs_versioning() -> Self {
        InvalidBucketState.because("Versioning must be 'Enabled' on the bucket to apply a Object Lock configuration")
    }

    #[must_use]
    pub fn versioning_is_locked() -> Self {
        InvalidBucketState.because(
            "An Object Lock configuration is present on this bucket, so the versioning state cannot be changed.",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_keep_the_milliseconds_of_a_date() {
        let sent = headers::of(&[
            (MODE_HEADER, "COMPLIANCE"),
            (UNTIL_HEADER, "2030-01-31T00:00:00.250Z"),
            (HOLD_HEADER, "OFF"),
        ]);
        let (lock, mut response) = (ObjectLock::from_headers(&sent).unwrap(), HeaderMap::new());
        lock.write_response(&mut response);
        assert_eq!(response, sent);
        let until_ms = lock.retention.unwrap().until_ms;
        assert!(lock.require_future(until_ms - 1).is_ok() && lock.require_future(until_ms).is_err());
    }

    #[test]
    fn a_lock_that_cannot_be_read_is_refused() {
        let (mode, until) = ((MODE_HEADER, "GOVERNANCE"), (UNTIL_HEADER, "2030-01-31T00:00:00Z"));
        for lines in [
            &[mode][..],
            &[until],
            &[(MODE_HEADER, "governance"), until],
            &[mode, (UNTIL_HEADER, "tomorrow")],
            &[(HOLD_HEADER, "true")],
        ] {
            assert!(ObjectLock::from_headers(&headers::of(lines)).is_err(), "{lines:?}");
        }
    }
}
