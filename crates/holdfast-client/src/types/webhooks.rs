//! The receivers of the events of buckets.

use std::num::NonZeroU64;

use serde::{Deserialize, Serialize};

use super::status::Success;

/// Where events are sent
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", schema(as = Webhook))]
#[serde(expecting = "struct Webhook")]
pub struct WebhookJson {
    /// Gets one POST for each event. Any status from 200 to 299 confirms it. For NATS, it is
    /// `nats://[USER@]HOST[:PORT]/SUBJECT` or `tls://…`, and needs a stream unless it ends in `?jetstream=off`
    #[cfg_attr(feature = "openapi", schema(example = "http://127.0.0.1:8080/events"))]
    pub url: String,
    /// Sent as `Authorization: Bearer`. For NATS: the user's password, a token, an NKey seed, or a credentials file's text
    pub token: Option<String>,
    /// The CA certificate for the webhook's receiver, in PEM. Default: the CAs of each node's system
    pub ca: Option<String>,
    /// A bucket with this many waiting events refuses writes that would add one. Default: 100,000
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "openapi",
        schema(value_type = Option<u64>, minimum = 1, maximum = 18446744073709551615u64)
    )]
    pub backlog_max: Option<NonZeroU64>,
}

/// A webhook without its secrets
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WebhookSummary {
    pub name: String,
    /// By this a bucket's notification configuration names it
    pub arn: String,
    /// Scheme, host and port of its URL. For NATS, also the subject and the options
    pub origin: String,
    /// The authority of the receiver's certificate, in PEM. Absent: those of each node's system
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub ca: Option<String>,
    /// Events in its queue. Counting stops at 1,000
    pub waiting: usize,
    /// Whether more events are queued than `waiting` has counted
    pub more_waiting: bool,
    /// When the oldest of them was queued
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub waiting_since: Option<String>,
    /// A bucket with this many waiting events refuses writes that would add one
    pub backlog_max: u64,
    /// Late events: the receiver has refused them or is behind. Counted every few seconds, without a limit
    pub late: u64,
    /// The late events of each bucket, for up to 80 buckets
    pub backlog: Vec<EventBacklog>,
    /// Why the last delivery failed. Null unless events or audit records are late
    pub failure: Option<String>,
}

/// The events of one bucket that are late for one webhook
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct EventBacklog {
    pub webhook: String,
    pub bucket: String,
    pub waiting: u64,
    /// When the oldest of them was queued
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub waiting_since: String,
    /// Whether the bucket refuses writes that would add an event
    pub full: bool,
}

/// All webhooks, or the one that was set or tested
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WebhookList {
    pub status: Success,
    pub webhooks: Vec<WebhookSummary>,
}

/// All webhooks, or the one that was set or tested
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = WebhookList))]
#[non_exhaustive]
pub struct WebhookDetailsList {
    pub status: Success,
    pub webhooks: Vec<WebhookSummary>,
    /// What the operator should know about the webhook that was set
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
