//! Checks the address of a webhook, and posts messages to it.

use std::time::Duration;

use http::StatusCode;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use reqwest::{Client, Url};

use crate::http_client::{self, HttpError};

const ANSWER_WITHIN: Duration = Duration::from_secs(10);

pub struct WebhookSender {
    url: String,
    token: Option<String>,
    http: Client,
}

/// Why a webhook cannot be used. Each text continues a sentence about the webhook.
#[derive(Debug, thiserror::Error)]
pub enum WebhookError {
    #[error(
        "it has a token and a user or password in its URL, but a request can have only one Authorization header; \
         leave one of them out"
    )]
    TwoAuthorizations,
    #[error("its URL must begin with https:// or http://")]
    BadUrl,
    #[error("its token must be ASCII without spaces")]
    BadToken,
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error("it answers {0}")]
    Refused(StatusCode),
}

impl WebhookSender {
    /// Checks the settings of a new webhook. It is stricter than [`Self::new`], because a stored webhook may have both
    /// a password and a token, or a token that begins with its own scheme, such as `Basic `.
    pub fn validate(url: &str, token: Option<&str>, ca: Option<&str>) -> Result<(), WebhookError> {
        let has_user = Url::parse(url).is_ok_and(|url| !url.username().is_empty() || url.password().is_some());
        if has_user && token.is_some() {
            return Err(WebhookError::TwoAuthorizations);
        }
        if token.is_some_and(|token| token.contains(' ')) {
            return Err(WebhookError::BadToken);
        }
        Self::new(url, token, ca).map(drop)
    }

    /// Creates the sender for a webhook. `ca`, if given, is the only authority to trust, in PEM.
    pub fn new(url: &str, token: Option<&str>, ca: Option<&str>) -> Result<Self, WebhookError> {
        let parsed = Url::parse(url)
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https"));
        let parsed = parsed.ok_or(WebhookError::BadUrl)?;
        if token.is_some_and(|token| !token.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ')) {
            return Err(WebhookError::BadToken);
        }
        let builder = http_client::builder(ca, parsed.scheme() == "https")?;
        Ok(Self {
            url: url.to_owned(),
            token: token.map(str::to_owned),
            http: builder.timeout(ANSWER_WITHIN).build().map_err(HttpError::Failed)?,
        })
    }

    pub async fn send(&self, message: String) -> Result<(), WebhookError> {
        self.send_as("application/json", message).await
    }

    pub async fn send_as(&self, content_type: &str, message: String) -> Result<(), WebhookError> {
        let mut request = self
            .http
            .post(&self.url)
            .header(CONTENT_TYPE, content_type)
            .body(message);
        if let Some(token) = &self.token {
            request = if token.contains(' ') {
                request.header(AUTHORIZATION, token)
            } else {
                request.bearer_auth(token)
            };
        }
        let status = request
            .send()
            .await
            .map_err(|error| HttpError::Failed(error.without_url()))?
            .status();
        if status.is_success() {
            Ok(())
        } else {
            Err(WebhookError::Refused(status))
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
