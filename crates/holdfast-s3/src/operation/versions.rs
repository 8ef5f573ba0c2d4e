//! Parses requests about the versioning and the object lock of a bucket, and about the lock of a version.

use super::S3Operation;
use crate::encoding::time::parse_iso_date_ms;
use crate::encoding::xml::{self, Element, malformed};
use crate::error::ErrorCode::IllegalVersioningConfigurationException;
use crate::error::{S3Error, S3Result};
use crate::model::lock::{DefaultLock, LockMode, LockPeriod, LockRetention, ObjectLock, hold_from_name};
use crate::request::S3Head;

/// The longest default retention in days and in years, as in AWS.
const DAYS_MAX: u32 = 36_500;
const YEARS_MAX: u32 = 100;

#[derive(Clone, Copy, Debug)]
pub enum VersioningOperation {
    GetVersioning,
    /// Enables the bucket's versioning if true, and suspends it if false.
    SetVersioning(bool),
    GetLockConfiguration,
    /// Turns object lock on, and replaces the default retention.
    SetLockConfiguration(Option<DefaultLock>),
}

#[derive(Clone, Copy, Debug)]
pub enum LockOperation {
    GetRetention,
    /// Sets a version's retention, or removes it if `None`.
    SetRetention(Option<LockRetention>),
    GetLegalHold,
    SetLegalHold(bool),
}

impl LockOperation {
    /// The retention or legal hold that the request sets, which the conditions of policies can test.
    #[must_use]
    pub fn requested(self) -> ObjectLock {
        let mut lock = ObjectLock::default();
        match self {
            Self::SetRetention(retention) => lock.retention = retention,
            Self::SetLegalHold(is_held) => lock.legal_hold = Some(is_held),
            Self::GetRetention | Self::GetLegalHold => {}
        }
        lock
    }
}

pub(crate) fn put_versioning(_: &S3Head, document: &[u8]) -> S3Result<S3Operation> {
    let mut root = xml::parse(document, "VersioningConfiguration")?;
    let (status, mfa_delete) = (word(&mut root, "Status")?, word(&mut root, "MfaDelete")?);
    if root.child("ExcludedPrefixes").is_some() || root.take_truth("ExcludeFolders")? == Some(true) {
        let advice = "Give those keys a lifecycle rule with NoncurrentVersionExpiration.";
        return Err(S3Error::minio_extension("ExcludedPrefixes or ExcludeFolders", advice));
    }
    root.finish()?;
    match mfa_delete.as_deref() {
        None | Some("Disabled") => {}
        Some("Enabled") => return Err(S3Error::not_implemented("MFA delete")),
        Some(_) => return Err(malformed("MfaDelete must be Enabled or Disabled")),
    }
    let is_enabled = match status.as_deref() {
        Some("Enabled") => true,
        Some("Suspended") => false,
        Some(_) => return Err(malformed("Status must be Enabled or Suspended")),
        None => return Err(IllegalVersioningConfigurationException.because("The Versioning element must be specified")),
    };
    Ok(S3Operation::Versioning(VersioningOperation::SetVersioning(is_enabled)))
}

pub(crate) fn put_lock_configuration(_: &S3Head, document: &[u8]) -> S3Result<S3Operation> {
    let mut root = required(document, "ObjectLockConfiguration")?;
    if word(&mut root, "ObjectLockEnabled")?.as_deref() != Some("Enabled") {
        return Err(malformed("ObjectLockEnabled must be Enabled"));
    }
    let default = root.take_with("Rule", |rule| {
        let default = rule.take_with("DefaultRetention", default_lock)?;
        default.ok_or_else(|| malformed("Rule lacks DefaultRetention"))
    })?;
    root.finish()?;
    Ok(S3Operation::Versioning(VersioningOperation::SetLockConfiguration(
        default,
    )))
}

fn default_lock(element: &mut Element) -> S3Result<DefaultLock> {
    refuse_event_holds(element)?;
    let mode = mode(&element.take_required("Mode")?)?;
    let period = match (word(element, "Days")?, word(element, "Years")?) {
        (Some(days), None) => LockPeriod::Days(count("Days", &days, DAYS_MAX)?),
        (None, Some(years)) => LockPeriod::Years(count("Years", &years, YEARS_MAX)?),
        _ => return Err(malformed("DefaultRetention must have either Days or Years")),
    };
    Ok(DefaultLock { mode, period })
}

fn count(name: &str, text: &str, count_max: u32) -> S3Result<u32> {
    let number: i64 = text
        .parse()
        .map_err(|_| malformed(format!("{name} must be a whole number")))?;
    let valid = number.try_into().ok().filter(|count| (1..=count_max).contains(count));
    valid.ok_or_else(|| S3Error::invalid_argument(name, text, &format!("must be between 1 and {count_max}")))
}

pub(crate) fn put_retention(_: &S3Head, document: &[u8]) -> S3Result<S3Operation> {
    let mut root = required(document, "Retention")?;
    refuse_event_holds(&root)?;
    let retention = match (word(&mut root, "Mode")?, word(&mut root, "RetainUntilDate")?) {
        (None, None) => None,
        (Some(name), Some(until)) => Some(LockRetention {
            mode: mode(&name)?,
            until_ms: parse_iso_date_ms(&until)
                .ok_or_else(|| malformed("RetainUntilDate must be a date such as 2030-01-31T00:00:00Z"))?,
        }),
        _ => {
            return Err(malformed(
                "Retention must have both Mode and RetainUntilDate, or neither",
            ));
        }
    };
    // Unknown elements are refused, because ignoring a misspelled one would turn the request into a removal.
    root.finish_without_text()?;
    Ok(S3Operation::Lock(LockOperation::SetRetention(retention)))
}

pub(crate) fn put_legal_hold(_: &S3Head, document: &[u8]) -> S3Result<S3Operation> {
    let mut root = required(document, "LegalHold")?;
    let is_held = word(&mut root, "Status")?.as_deref().and_then(hold_from_name);
    root.finish()?;
    let is_held = is_held.ok_or_else(|| malformed("Status must be ON or OFF"))?;
    Ok(S3Operation::Lock(LockOperation::SetLegalHold(is_held)))
}

fn refuse_event_holds(retention: &Element) -> S3Result<()> {
    if retention.children.iter().any(|child| child.name.contains("EventHold")) {
        return Err(S3Error::not_implemented("An event hold"));
    }
    Ok(())
}

/// Parses a required object lock document. Like AWS, it reports a missing one as malformed.
fn required(document: &[u8], root: &str) -> S3Result<Element> {
    if document.is_empty() {
        return Err(malformed(format!("the request needs the document {root}")));
    }
    xml::parse(document, root)
}

/// Removes a child element and returns its trimmed text. An empty element counts as absent, because some clients send
/// one for a field that is not set.
fn word(parent: &mut Element, name: &str) -> S3Result<Option<String>> {
    let text = parent.take_text(name)?.map(|text| text.trim().to_owned());
    Ok(text.filter(|text| !text.is_empty()))
}

fn mode(name: &str) -> S3Result<LockMode> {
    LockMode::from_name(name.trim()).ok_or_else(|| malformed("Mode must be GOVERNANCE or COMPLIANCE"))
}
