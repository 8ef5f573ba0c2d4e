//! The website configuration of a bucket: its index, error page and redirects. [`crate::website`]
//! applies it to the requests of visitors.

use std::ops::RangeInclusive;
use std::sync::Arc;

use http::StatusCode;
use http::uri::Authority;

use super::{BucketConfiguration, BucketProperty, ConfigurationKind, JsonForm};
use crate::encoding::xml::{Element, malformed};
use crate::error::ErrorCode::{InvalidRequest, NoSuchWebsiteConfiguration};
use crate::error::{S3Error, S3Result};
use crate::model::names::check_key;

const RULES_MAX: usize = 50;

pub const WEBSITE: &ConfigurationKind = &ConfigurationKind {
    name: "website",
    property: BucketProperty::Website,
    get_action: "GetBucketWebsite",
    put_action: "PutBucketWebsite",
    delete_action: "DeleteBucketWebsite",
    title: "website configuration",
    missing: Some(NoSuchWebsiteConfiguration),
    root: "WebsiteConfiguration",
    json: JsonForm {
        wrapped_lists: &[("RoutingRules", "RoutingRule")],
        ..JsonForm::PLAIN
    },
    complete: |_| {},
    parser: |root| Ok(Arc::new(website(root)?)),
};

/// The parsed website configuration of a bucket. `RedirectAllRequestsTo` is held as one rule without a condition.
#[derive(Default)]
pub struct Website {
    pub(crate) index: String,
    pub(crate) error_key: Option<String>,
    pub(crate) rules: Vec<RoutingRule>,
}

impl BucketConfiguration for Website {
    const KIND: &'static ConfigurationKind = WEBSITE;
}

#[derive(Default)]
pub(crate) struct RoutingRule {
    pub(crate) prefix: String,
    /// The error status on which the redirect applies. With `None`, the rule applies before the object is read.
    pub(crate) error: Option<StatusCode>,
    pub(crate) protocol: Option<String>,
    pub(crate) host: Option<String>,
    pub(crate) new_prefix: Option<String>,
    pub(crate) new_key: Option<String>,
    pub(crate) status: Option<StatusCode>,
}

fn website(mut root: Element) -> S3Result<Website> {
    if let Some(rule) = root.take_with("RedirectAllRequestsTo", destination)? {
        if let Some(other) = root.children.first() {
            return Err(S3Error::invalid_argument(
                "RedirectAllRequestsTo",
                &other.name,
                "must stand alone",
            ));
        }
        if rule.host.is_none() {
            return Err(malformed("RedirectAllRequestsTo lacks HostName"));
        }
        return Ok(Website {
            rules: vec![rule],
            ..Website::default()
        });
    }
    let index = root
        .take_with("IndexDocument", |index| index.take_required("Suffix"))?
        .unwrap_or_default();
    let error_key = root.take_with("ErrorDocument", |error| error.take_required("Key"))?;
    let rules = root.take_with("RoutingRules", routing_rules)?.unwrap_or_default();
    root.finish()?;
    if check_key(&index).is_err() || index.contains('/') {
        let rule = "needs a Suffix without a slash, such as index.html";
        return Err(S3Error::invalid_argument("IndexDocument", &index, rule));
    }
    error_key.as_deref().map(check_key).transpose()?;
    Ok(Website {
        index,
        error_key,
        rules,
    })
}

fn routing_rules(list: &mut Element) -> S3Result<Vec<RoutingRule>> {
    let rules = list.take_all("RoutingRule");
    match rules.len() {
        0 => Err(malformed("RoutingRules must have a rule, or be left out")),
        1..=RULES_MAX => rules.into_iter().map(routing_rule).collect(),
        _ => Err(InvalidRequest.because(format!("A website may have {RULES_MAX} routing rules at most."))),
    }
}

fn routing_rule(mut element: Element) -> S3Result<RoutingRule> {
    let (prefix, error) = element.take_with("Condition", condition)?.unwrap_or_default();
    let rule = element.take_with("Redirect", redirect)?;
    element.finish()?;
    Ok(RoutingRule {
        prefix,
        error,
        ..rule.ok_or_else(|| malformed("RoutingRule lacks Redirect"))?
    })
}

fn condition(element: &mut Element) -> S3Result<(String, Option<StatusCode>)> {
    if element.children.is_empty() {
        return Err(InvalidRequest.because("Condition cannot be empty. To redirect all requests, leave it out."));
    }
    let prefix = element.take_text("KeyPrefixEquals")?.unwrap_or_default();
    Ok((prefix, take_status(element, "HttpErrorCodeReturnedEquals", 400..=599)?))
}

fn redirect(element: &mut Element) -> S3Result<RoutingRule> {
    if element.children.is_empty() {
        return Err(InvalidRequest.because("Redirect cannot be empty. Name a host, a protocol or a key."));
    }
    let rule = RoutingRule {
        new_prefix: element.take_text("ReplaceKeyPrefixWith")?,
        new_key: element.take_text("ReplaceKeyWith")?,
        status: take_status(element, "HttpRedirectCode", 301..=399)?,
        ..destination(element)?
    };
    if rule.new_prefix.is_some() && rule.new_key.is_some() {
        return Err(InvalidRequest.because("You can only define ReplaceKeyPrefix or ReplaceKey but not both."));
    }
    Ok(rule)
}

fn destination(element: &mut Element) -> S3Result<RoutingRule> {
    let (protocol, host) = (element.take_text("Protocol")?, element.take_text("HostName")?);
    if !matches!(protocol.as_deref(), None | Some("http" | "https")) {
        return Err(InvalidRequest.because("Invalid protocol, protocol can be http or https."));
    }
    // Validates only the part of `HostName` before the first slash, because a path may follow the host.
    let is_host = |text: &str| {
        !text.contains("://")
            && text
                .split('/')
                .next()
                .is_some_and(|host| host.parse::<Authority>().is_ok())
    };
    if !host.as_deref().is_none_or(is_host) {
        return Err(InvalidRequest.because("HostName must be a name such as example.org, without a protocol."));
    }
    Ok(RoutingRule {
        protocol,
        host,
        ..RoutingRule::default()
    })
}

fn take_status(element: &mut Element, name: &str, valid: RangeInclusive<u16>) -> S3Result<Option<StatusCode>> {
    let Some(text) = element.take_text(name)? else {
        return Ok(None);
    };
    match text.trim().parse::<StatusCode>() {
        Ok(status) if valid.contains(&status.as_u16()) => Ok(Some(status)),
        _ => Err(InvalidRequest.because(format!(
            "{name} must be a number from {} to {}.",
            valid.start(),
            valid.end()
        ))),
    }
}
