//! Checks the settings of a webhook, and sends messages to it.
//!
//! The scheme of its URL decides a webhook's kind, and the URL holds all that only this kind needs. So the settings,
//! REST, the commands and backups are the same for all kinds, and a further one is a module and a variant here.

mod nats;
mod post;

use http::StatusCode;
use reqwest::Url;

use crate::http_client::HttpError;
use nats::{NatsError, NatsPublisher, NatsUrl, has_seed};
use post::PostSender;

pub struct WebhookSender(Kind);

enum Kind {
    Post(PostSender),
    Nats(NatsPublisher),
}

pub struct WebhookMessage<'a> {
    /// The same in each attempt to send this message, so that a broker can drop repeats. It is visible ASCII.
    pub id: &'a str,
    pub content_type: &'static str,
    pub body: String,
}

/// Why a webhook cannot be used. Each text continues a sentence about the webhook, and quotes no secret.
#[derive(Debug, thiserror::Error)]
pub enum WebhookError {
    #[error(
        "it has a token and a user or password in its URL, but a request can have only one Authorization header; \
         leave one of them out"
    )]
    TwoAuthorizations,
    #[error("its URL must begin with https:// or http://, or for NATS with tls:// or nats://")]
    BadUrl,
    #[error("its token must be ASCII without spaces")]
    BadToken,
    #[error("it has an NKey seed, which HTTP would send; for NATS, begin its URL with tls:// or nats://")]
    SeedOverHttp,
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error("it answers {0}")]
    Refused(StatusCode),
    #[error(transparent)]
    Nats(#[from] NatsError),
}

impl WebhookError {
    /// Whether the receiver has refused the message for its size, so that it may take the content in smaller parts.
    pub fn is_too_large(&self) -> bool {
        match self {
            Self::Refused(status) => *status == StatusCode::PAYLOAD_TOO_LARGE,
            Self::Nats(error) => error.is_too_large(),
            _ => false,
        }
    }
}

impl WebhookSender {
    /// Whether a URL names a message broker, and not a receiver of HTTP requests.
    pub fn is_broker(url: &str) -> bool {
        NatsUrl::is_meant(url)
    }

    /// The part of a URL that may be shown. Of HTTP, that is not the path or the query, which often hold a secret.
    pub fn origin(url: &str) -> String {
        let shown = if NatsUrl::is_meant(url) {
            NatsUrl::parse(url).ok().map(|url| url.shown)
        } else {
            Url::parse(url).ok().map(|url| url.origin().ascii_serialization())
        };
        shown.unwrap_or_default()
    }

    /// What an operator must know who sets a webhook with this URL.
    pub fn warning(url: &str) -> Option<&'static str> {
        NatsUrl::parse(url).ok()?.warning()
    }

    /// Whether a message to this URL counts as delivered although nobody may have stored or received it.
    pub fn is_lossy(url: &str) -> bool {
        NatsUrl::parse(url).is_ok_and(|url| !url.has_jetstream)
    }

    /// Checks the settings of a new webhook. It is stricter than [`Self::new`], which must accept what is stored.
    pub fn validate(url: &str, token: Option<&str>, ca: Option<&str>) -> Result<(), WebhookError> {
        if !NatsUrl::is_meant(url) {
            post::check_new(url, token)?;
        }
        Self::new(url, token, ca).map(drop)
    }

    /// Creates the sender for a webhook, without connecting. `ca`, if given, is the only authority to trust, in PEM.
    pub fn new(url: &str, token: Option<&str>, ca: Option<&str>) -> Result<Self, WebhookError> {
        Ok(Self(if NatsUrl::is_meant(url) {
            Kind::Nats(NatsPublisher::new(url, token, ca)?)
        } else if token.into_iter().chain([url]).any(has_seed) {
            return Err(WebhookError::SeedOverHttp);
        } else {
            Kind::Post(PostSender::new(url, token, ca)?)
        }))
    }

    /// Returns once the receiver has confirmed the message. After an error, it may have the message all the same.
    pub async fn send(&self, message: WebhookMessage<'_>) -> Result<(), WebhookError> {
        match &self.0 {
            Kind::Post(sender) => sender.send(message).await,
            Kind::Nats(publisher) => Ok(publisher.publish(message).await?),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unusable_webhook_is_refused() {
        let problem = |url, token, ca| WebhookSender::validate(url, token, ca).err();
        assert!(problem("http://example.org/events", Some("token"), None).is_none());
        let with_scheme = Some("Basic abc");
        assert!(problem("http://example.org", with_scheme, None).is_some());
        assert!(WebhookSender::new("http://example.org", with_scheme, None).is_ok());
        assert!(matches!(
            problem("ftp://example.org", None, None),
            Some(WebhookError::BadUrl)
        ));
        assert!(matches!(
            problem("http://user@example.org", Some("token"), None),
            Some(WebhookError::TwoAuthorizations)
        ));
        assert!(matches!(
            problem("https://example.org", None, Some("no PEM")),
            Some(WebhookError::Http(HttpError::BadAuthority))
        ));
    }
}
