//! Reads lifecycle rules in both forms of S3: with a `Filter`, or with a `Prefix` in the rule itself.
//!
//! **Invariant**: what is not understood is refused. A filter that was ignored would delete
//! the whole bucket.

use std::collections::BTreeSet;

use super::{DAY_MS, Expires, LifecycleRule, LifecycleRules, NoncurrentExpiry, RuleFilter};
use crate::encoding::headers::number;
use crate::encoding::time::parse_iso_date;
use crate::encoding::xml::{Element, malformed};
use crate::error::ErrorCode::{InvalidArgument, InvalidRequest, MalformedXML};
use crate::error::{S3Error, S3Result};
use crate::limits::PAGE_ENTRIES_MAX;
use crate::model::tags::Tags;

const ID_CHARACTERS_MAX: usize = 255;
const TAGS_MAX: usize = 10;

pub(super) fn rules(mut root: Element) -> S3Result<LifecycleRules> {
    let mut rules: Vec<LifecycleRule> = root.take_all("Rule").into_iter().map(rule).collect::<S3Result<_>>()?;
    root.finish()?;
    if rules.is_empty() {
        return Err(malformed("it must have a rule"));
    }
    let mut ids = BTreeSet::new();
    if let Some(rule) = rules
        .iter()
        .find(|rule| !ids.insert(&rule.id) || rule.id.chars().count() > ID_CHARACTERS_MAX)
    {
        return Err(S3Error::invalid_argument(
            "ID",
            &rule.id,
            "must be unique, and may have 255 characters",
        ));
    }
    rules.retain(|rule| rule.is_enabled);
    Ok(LifecycleRules(rules))
}

/// The errors for lifecycle rules that parse but would delete too much. Such a rule is refused unless it is stored
/// already.
pub(crate) fn mistakes(root: &Element) -> Vec<S3Error> {
    let mistake = |element: &Element| {
        // Flags an empty `And`, because a template whose conditions came out empty would delete the whole bucket.
        element.child("Filter")?.child("And").filter(|and| and.is_empty())?;
        let rule = rule(element.clone()).ok()?;
        (rule.is_enabled && (rule.expires.is_some() || rule.noncurrent.is_some())).then(|| {
            MalformedXML.because(format!(
                "The rule {:.255} has an empty And, which selects all objects. Add a condition, or use an empty Filter.",
                rule.id
            ))
        })
    };
    root.children.iter().filter_map(mistake).collect()
}

/// The warnings for a valid lifecycle document: its [`mistakes`], and its actions that never remove anything.
pub(crate) fn warnings(root: &Element) -> Vec<String> {
    let mut warnings: Vec<String> = mistakes(root).into_iter().map(|error| error.message).collect();
    for rule in root.children.iter().cloned().flat_map(rule) {
        let id = &rule.id;
        if rule.removes_markers && !rule.filter.has_only_prefix() {
            warnings.push(format!(
                "The rule {id:.255} limits ExpiredObjectDeleteMarker by tags or by size, but markers have neither. \
                 Use only a prefix."
            ));
        }
        // Warns if a rule keeps a whole page of versions or more, because the expiry job counts newer versions on only
        // one page of a listing.
        if rule
            .noncurrent
            .is_some_and(|expiry| expiry.newer_kept >= u64::from(PAGE_ENTRIES_MAX))
        {
            warnings.push(format!(
                "The rule {id:.255} removes no old version. Set NewerNoncurrentVersions below {PAGE_ENTRIES_MAX}."
            ));
        }
    }
    warnings
}

fn rule(mut element: Element) -> S3Result<LifecycleRule> {
    let id = element.take_required("ID")?;
    let is_enabled = match element.take_required("Status")?.trim() {
        "Enabled" => true,
        "Disabled" => false,
        _ => return Err(malformed("Status must be Enabled or Disabled")),
    };
    let filter = match (element.take_text("Prefix")?, element.take_with("Filter", filter)?) {
        (Some(prefix), None) => RuleFilter {
            prefix,
            ..RuleFilter::default()
        },
        (prefix, Some(filter)) if prefix.as_ref().is_none_or(String::is_empty) => filter,
        _ => {
            return Err(malformed(
                "a rule needs either Filter or Prefix; an empty one means all objects",
            ));
        }
    };
    if element.children.is_empty() {
        return Err(InvalidRequest.because("A rule needs an action, such as Expiration."));
    }
    if element.children.iter().any(|child| child.name.ends_with("Transition")) {
        return Err(S3Error::not_implemented("A transition to another storage class"));
    }
    refuse_minio_actions(&element)?;
    let (expires, removes_markers) = element.take_with("Expiration", expiration)?.unwrap_or_default();
    let abort_days = element.take_with("AbortIncompleteMultipartUpload", |abort| {
        days(abort, "DaysAfterInitiation")
    })?;
    let noncurrent = element.take_with("NoncurrentVersionExpiration", |noncurrent| {
        Ok(NoncurrentExpiry {
            newer_kept: noncurrent.take_number("NewerNoncurrentVersions")?.unwrap_or(0),
            days: days(noncurrent, "NoncurrentDays")?,
        })
    })?;
    if abort_days.is_some() && !filter.has_only_prefix() {
        return Err(InvalidRequest.because("AbortIncompleteMultipartUpload cannot be limited by tags or by size."));
    }
    element.finish()?;
    Ok(LifecycleRule {
        id,
        is_enabled,
        filter,
        expires,
        removes_markers,
        noncurrent,
        abort_days,
    })
}

fn refuse_minio_actions(rule: &Element) -> S3Result<()> {
    let expiration = rule.child("Expiration");
    let flag = expiration.and_then(|action| action.child("ExpiredObjectAllVersions"));
    if let Some(found) = flag
        .or(rule.child("DelMarkerExpiration"))
        .or(rule.child("AllVersionsExpiration"))
    {
        let advice = "Remove old versions by NoncurrentVersionExpiration: in mc, --noncurrent-expire-days.";
        return Err(S3Error::minio_extension(&found.name, advice));
    }
    match rule.child("NoncurrentVersionExpiration") {
        Some(action) if action.child("NoncurrentDays").is_none() => Err(malformed(
            "NoncurrentVersionExpiration needs NoncurrentDays; in mc, add --noncurrent-expire-days 1",
        )),
        _ => Ok(()),
    }
}

fn filter(element: &mut Element) -> S3Result<RuleFilter> {
    // Drops an empty `Prefix`, which some clients send in addition to their condition.
    element
        .children
        .retain(|child| child.name != "Prefix" || !child.text.is_empty() || !child.children.is_empty());
    if element.children.len() > 1 {
        return Err(malformed("several conditions of a Filter must stand in And"));
    }
    let several = element.take_with("And", conditions)?;
    Ok(several.unwrap_or(conditions(element)?))
}

fn conditions(element: &mut Element) -> S3Result<RuleFilter> {
    let filter = RuleFilter {
        prefix: element.take_text("Prefix")?.unwrap_or_default(),
        tags: Tags::take(element, TAGS_MAX)?,
        bytes_above: element.take_number("ObjectSizeGreaterThan")?,
        bytes_below: element.take_number("ObjectSizeLessThan")?,
    };
    if filter
        .bytes_above
        .zip(filter.bytes_below)
        .is_some_and(|(above, below)| above >= below)
    {
        return Err(InvalidArgument.because("ObjectSizeGreaterThan must be less than ObjectSizeLessThan."));
    }
    std::mem::take(element).finish_without_text()?;
    Ok(filter)
}

/// Parses `Expiration`: when objects expire, and whether the rule removes last delete markers. A rule does at most one
/// of the two.
fn expiration(element: &mut Element) -> S3Result<(Option<Expires>, bool)> {
    match (element.take_truth("ExpiredObjectDeleteMarker")?, element.children.len()) {
        (Some(removes_markers), 0) => return Ok((None, removes_markers)),
        (None | Some(false), 1) => {}
        _ => {
            return Err(malformed(
                "Expiration needs one of Days, Date and ExpiredObjectDeleteMarker",
            ));
        }
    }
    let Some(date) = element.take_text("Date")? else {
        return Ok((Some(Expires::AfterDays(days(element, "Days")?)), false));
    };
    let at_s = parse_iso_date(date.trim()).or_else(|| parse_iso_date(&format!("{}T00:00:00Z", date.trim())));
    let at_ms = at_s
        .map(|at_s| at_s * 1_000)
        .filter(|at_ms| at_ms.is_multiple_of(DAY_MS));
    let invalid =
        || S3Error::invalid_argument("Date", &date, "must be a midnight in UTC, such as 2030-01-31T00:00:00Z");
    Ok((Some(Expires::AtMs(at_ms.ok_or_else(invalid)?)), false))
}

fn days(element: &mut Element, name: &str) -> S3Result<u64> {
    let text = element.take_required(name)?;
    number(text.trim())
        .filter(|days| *days > 0)
        .ok_or_else(|| S3Error::invalid_argument(name, &text, "must be a positive integer"))
}
