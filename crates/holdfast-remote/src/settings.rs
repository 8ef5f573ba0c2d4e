//! Checks the name and the settings of a remote, and connects by them.

use std::sync::Arc;

use holdfast_s3::remote::RemoteOptions;
use reqwest::Url;

use crate::client::{RemoteClient, RemoteConnection};
use crate::http_client::{self, HttpError};
use crate::request::StoreKey;

const NAME_BYTES_MAX: usize = 64;

/// Whether a remote may have this name. Commands accept `NAME:BUCKET/KEY`, so it must not look like an option or a
/// path.
#[must_use]
pub fn is_remote_name(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

/// What is wrong with the settings of a remote.
pub struct RemoteProblem {
    pub what: String,
    pub advice: &'static str,
}

impl RemoteProblem {
    #[must_use]
    pub fn new(what: &str, advice: &'static str) -> Self {
        Self {
            what: what.to_owned(),
            advice,
        }
    }
}

impl From<HttpError> for RemoteProblem {
    fn from(error: HttpError) -> Self {
        Self {
            what: format!("the remote is unusable: {error}"),
            advice: "give the authority of the store's certificate in PEM",
        }
    }
}

/// Reads an HTTP URL that has nothing after its port.
fn server_url(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    let has_more = url.path() != "/" || url.query().is_some() || url.fragment().is_some();
    (matches!(url.scheme(), "http" | "https") && !has_more).then_some(url)
}

/// Checks a remote, and brings its URL into the form that is signed.
pub fn normalize_settings(
    address: &mut String,
    options: &mut RemoteOptions,
    session_token: Option<&str>,
) -> Result<(), RemoteProblem> {
    let refuse = |what, advice| Err(RemoteProblem::new(what, advice));
    let Some(url) = server_url(address).filter(|url| !url.authority().contains('@')) else {
        return refuse(
            "the URL of a remote has only http:// or https://, a host and a port",
            "write it like https://minio.example.org:9000, without a bucket, a user or a password",
        );
    };
    *address = url.origin().ascii_serialization();
    if options.virtual_hosts && url.domain().is_none() {
        return refuse(
            "a bucket's name cannot precede an IP address",
            "use the store's host name, or turn virtual hosts off",
        );
    }
    if let Some(proxy) = &mut options.proxy {
        let Some(url) = server_url(proxy) else {
            return refuse(
                "the proxy is no HTTP server's URL",
                "write it like http://proxy.example.org:3128",
            );
        };
        url.as_str().trim_end_matches('/').clone_into(proxy);
    }
    let is_token = |token: &str| !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
    if !session_token.is_none_or(is_token) {
        return refuse(
            "the session token is empty, or is not ASCII without spaces",
            "give the token alone",
        );
    }
    Ok(())
}

/// Creates the pool of connections for settings that [`normalize_settings`] has accepted. `ca` is the only authority to
/// trust, in PEM.
pub fn open_connection(
    url: &str,
    ca: Option<&str>,
    options: &RemoteOptions,
) -> Result<Arc<RemoteConnection>, HttpError> {
    let needs_tls = options
        .proxy
        .as_deref()
        .into_iter()
        .chain([url])
        .any(|url| url.starts_with("https:"));
    let builder = http_client::builder(ca, needs_tls)?;
    RemoteConnection::new(builder, url, options.clone()).map_err(HttpError::Failed)
}

/// Checks a remote's settings, and creates a client with its own pool of connections.
pub fn connect(
    mut url: String,
    ca: Option<&str>,
    mut options: RemoteOptions,
    key: StoreKey,
) -> Result<RemoteClient, RemoteProblem> {
    normalize_settings(&mut url, &mut options, key.session_token.as_deref())?;
    Ok(RemoteClient::new(open_connection(&url, ca, &options)?, key))
}
