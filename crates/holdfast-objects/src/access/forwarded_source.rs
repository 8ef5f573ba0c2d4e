//! Carries a request's source from a gateway to the node that authorizes it, so that both evaluate conditions alike.

use std::net::IpAddr;

use holdfast_s3::signature::SignatureFacts;
use http::HeaderValue;
use serde::{Deserialize, Serialize};

use super::RequestSource;

/// All that policies can read of a [`RequestSource`].
#[derive(Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ForwardedSource {
    address: Option<IpAddr>,
    is_tls: bool,
    tls_version: Option<String>,
    referer: Option<String>,
    user_agent: Option<String>,
    content_sha256: Option<String>,
    signature: Option<SignatureFacts>,
}

impl From<&RequestSource> for ForwardedSource {
    fn from(source: &RequestSource) -> Self {
        let text = |value: &Option<HeaderValue>| String::from_utf8(value.as_ref()?.as_bytes().to_vec()).ok();
        Self {
            address: source.address,
            is_tls: source.is_tls,
            tls_version: source.tls_version.map(str::to_owned),
            referer: text(&source.referer),
            user_agent: text(&source.user_agent),
            content_sha256: text(&source.content_sha256),
            signature: source.signature,
        }
    }
}

impl From<&ForwardedSource> for RequestSource {
    fn from(sent: &ForwardedSource) -> Self {
        let header = |text: &Option<String>| HeaderValue::from_bytes(text.as_ref()?.as_bytes()).ok();
        let tls_version = ["1.2", "1.3"]
            .into_iter()
            .find(|it| sent.tls_version.as_deref() == Some(*it));
        let mut source = Self::default().with_tls_version(tls_version);
        (source.address, source.is_tls, source.signature) = (sent.address, sent.is_tls, sent.signature);
        (source.referer, source.user_agent) = (header(&sent.referer), header(&sent.user_agent));
        source.content_sha256 = header(&sent.content_sha256);
        source
    }
}
