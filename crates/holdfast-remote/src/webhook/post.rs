//! Posts the messages of a webhook over HTTP.

use std::time::Duration;

use http::header::{AUTHORIZATION, CONTENT_TYPE};
use reqwest::{Client, Url};

use super::{WebhookError, WebhookMessage};
use crate::http_client::{self, HttpError};

const ANSWER_WITHIN: Duration = Duration::from_secs(10);

pub(super) struct PostSender {
    url: String,
    token: Option<String>,
    http: Client,
}

/// Refuses what only a stored webhook may have: both a password and a token, or a token that begins with its own
/// scheme, such as `Basic `.
pub(super) fn check_new(url: &str, token: Option<&str>) -> Result<(), WebhookError> {
    let has_user = Url::parse(url).is_ok_and(|url| !url.username().is_empty() || url.password().is_some());
    if has_user && token.is_some() {
        return Err(WebhookError::TwoAuthorizations);
    }
    if token.is_some_and(|token| token.contains(' ')) {
        return Err(WebhookError::BadToken);
    }
    Ok(())
}

impl PostSender {
    pub(super) fn new(url: &str, token: Option<&str>, ca: Option<&str>) -> Result<Self, WebhookError> {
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

    pub(super) async fn send(&self, message: WebhookMessage<'_>) -> Result<(), WebhookError> {
        let mut request = self
            .http
            .post(&self.url)
            .header(CONTENT_TYPE, message.content_type)
            .body(message.body);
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
