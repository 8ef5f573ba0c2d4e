//! Talks to an OpenID Connect provider: reads its endpoints and keys (OpenID Connect Discovery §4),
//! and redeems authorization codes (RFC 6749 §4.1.3).
//!
//! **Invariant**: a server connects only to origins that the operator has named. Tokens and redirects
//! lead nowhere, and however many tokens arrive, keys are fetched once in [`FETCH_INTERVAL`].

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_remote::http_client::{self, HttpError};
use holdfast_s3::encoding::url::encode_component;
use http::StatusCode;
use http::header::{ACCEPT, CONTENT_TYPE};
use parking_lot::Mutex;
use reqwest::{Client, RequestBuilder, Url};
use serde_json::Value;
use tokio::sync::Semaphore;
use tracing::warn;

use super::jwt::{is_verifying_key, texts};
use super::providers::ProviderConfig;

const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";
const JSON: &str = "application/json";
/// The `Accept` header for a provider's keys. Kubernetes serves them only as the first type (RFC 7517 §8.5.1).
const KEY_SET_TYPES: &str = "application/jwk-set+json, application/json";
/// The advice for a provider that serves its keys only to authenticated clients.
const KUBERNETES_ADVICE: &str = "For Kubernetes, save `kubectl get --raw /openid/v1/jwks` and give it with --keys-file, or \
                                 bind the cluster role system:service-account-issuer-discovery to the group \
                                 system:unauthenticated";
const ANSWER_BYTES_MAX: usize = 256 * 1024;
/// Most concurrent redemptions of authorization codes. Anybody can invent a code, and each costs the provider a call.
const REDEEMING_MAX: usize = 8;
const KEYS_MAX: usize = 100;
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
const FETCH_INTERVAL: Duration = Duration::from_secs(5);
/// The provider's keys are cached for this long, so a withdrawn key is still accepted until then.
const FRESH_FOR: Duration = Duration::from_secs(5 * 60);
/// While the provider does not answer, its cached keys are used for this long.
const KEPT_FOR: Duration = Duration::from_secs(3600);

/// Why an OpenID Connect provider cannot be used. Texts from it are truncated, because it chooses their length.
#[derive(Debug, thiserror::Error)]
pub enum ProviderError {
    #[error(transparent)]
    Http(#[from] HttpError),
    /// The provider has answered with an error status, or without JSON. The text has the URL, status and any advice.
    #[error("{0}")]
    Answered(String),
    #[error("{0} sends more than 256 KiB")]
    TooLong(String),
    #[error("the provider says that its issuer is {0:.300}")]
    OtherIssuer(String),
    #[error("`{0:.300}` must be a URL that begins with https://")]
    InsecureUrl(String),
    #[error("the provider names no {0}")]
    NoEndpoint(&'static str),
    #[error("its {name} is not at the issuer; if that is right, add --other-origin {origin:.300}")]
    OtherOrigin { name: &'static str, origin: String },
    #[error("the provider has no page for signing in")]
    NoSignInPage,
    #[error("its keys must be a JWK Set, such as `kubectl get --raw /openid/v1/jwks` prints")]
    NoKeySet,
    #[error("its keys include a private or shared key; give only the public ones")]
    SecretKey,
    #[error("too many people are signing in at once")]
    Busy,
    #[error("the provider sent no ID token")]
    NoIdToken,
}

/// The discovery document and the public keys of an OpenID Connect provider.
pub struct ProviderMetadata {
    http: Client,
    document: Value,
    pub keys: Vec<Value>,
    fetched: Instant,
    redeeming: Semaphore,
}

impl ProviderMetadata {
    /// Fetches the metadata of a provider that is being configured. If `config.issuer` is the URL of the discovery
    /// document, as in MinIO's settings, it is replaced by the issuer that this document names.
    pub async fn discover(config: &mut ProviderConfig) -> Result<Self, ProviderError> {
        let Some(issuer) = config.issuer.trim_end_matches('/').strip_suffix(DISCOVERY_PATH) else {
            return Self::fetch(config).await;
        };
        config.issuer = issuer.to_owned();
        match Self::fetch(config).await {
            // Retry with a trailing slash, because such an issuer has its discovery document at the same URL.
            Err(ProviderError::OtherIssuer(_)) => {
                config.issuer.push('/');
                Self::fetch(config).await
            }
            outcome => outcome,
        }
    }

    fn new(http: Client, document: Value, key_set: &Value) -> Self {
        let keys = key_set["keys"].as_array().into_iter().flatten();
        Self {
            http,
            document,
            keys: keys
                .filter(|key| is_verifying_key(key))
                .take(KEYS_MAX)
                .cloned()
                .collect(),
            fetched: Instant::now(),
            redeeming: Semaphore::new(REDEEMING_MAX),
        }
    }

    async fn fetch(config: &ProviderConfig) -> Result<Self, ProviderError> {
        if let Some(keys) = &config.keys {
            let unused = http_client::builder(None, false)?.build().map_err(HttpError::Failed)?;
            return Ok(Self::new(unused, Value::Null, &given_key_set(keys)?));
        }
        let issuer = config.issuer.trim_end_matches('/');
        let needs_tls = secure_url(issuer)?.scheme() == "https" || !config.other_origins.is_empty();
        let http = http_client::builder(config.ca.as_deref(), needs_tls)?
            .timeout(ANSWER_WITHIN)
            .pool_max_idle_per_host(0)
            .build()
            .map_err(HttpError::Failed)?;
        let document = json_of(http.get(format!("{issuer}{DISCOVERY_PATH}")), JSON, KUBERNETES_ADVICE).await?;
        if document["issuer"] != config.issuer {
            return Err(ProviderError::OtherIssuer(document["issuer"].to_string()));
        }
        let keys_url = endpoint(config, &document, "jwks_uri")?;
        let key_set = json_of(http.get(keys_url), KEY_SET_TYPES, KUBERNETES_ADVICE).await?;
        let metadata = Self::new(http, document, &key_set);
        if config.console {
            metadata.authorization_endpoint()?;
            endpoint(config, &metadata.document, "token_endpoint")?;
        }
        Ok(metadata)
    }

    /// The URL of the provider's sign-in page. Only browsers go there, so it may be at any origin.
    pub fn authorization_endpoint(&self) -> Result<Url, ProviderError> {
        secure_url(
            self.document["authorization_endpoint"]
                .as_str()
                .ok_or(ProviderError::NoSignInPage)?,
        )
    }

    /// Exchanges an authorization code for an ID token at the provider's token endpoint.
    pub async fn redeem(&self, config: &ProviderConfig, grant: &[(&str, &str)]) -> Result<String, ProviderError> {
        let _turn = self.redeeming.try_acquire().map_err(|_| ProviderError::Busy)?;
        let mut request = self.http.post(endpoint(config, &self.document, "token_endpoint")?);
        let mut form = grant.to_vec();
        let supports = |method| texts(&self.document["token_endpoint_auth_methods_supported"]).any(|its| its == method);
        match config.client_secret.as_deref() {
            Some(secret) if supports("client_secret_basic") || !supports("client_secret_post") => {
                request = request.basic_auth(encode_component(&config.client_id), Some(encode_component(secret)));
            }
            Some(secret) => form.extend([("client_id", config.client_id.as_str()), ("client_secret", secret)]),
            None => form.push(("client_id", &config.client_id)),
        }
        let form: Vec<_> = form
            .iter()
            .map(|(name, value)| format!("{name}={}", encode_component(value)))
            .collect();
        let answer = json_of(
            request
                .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
                .body(form.join("&")),
            JSON,
            "Check the client id and the client secret",
        )
        .await?;
        Ok(answer["id_token"].as_str().ok_or(ProviderError::NoIdToken)?.to_owned())
    }
}

/// The metadata of each provider by its name, as this server has last read it.
#[derive(Default)]
pub struct MetadataCache(Mutex<HashMap<String, Arc<CachedMetadata>>>);

#[derive(Default)]
struct CachedMetadata {
    config: ProviderConfig,
    metadata: Mutex<Option<Arc<ProviderMetadata>>>,
    /// When the last fetch of the provider's metadata ended. The mutex is held during a fetch.
    tried: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

impl CachedMetadata {
    fn younger_than(&self, age: Duration) -> Option<Arc<ProviderMetadata>> {
        let metadata = self.metadata.lock().clone();
        metadata.filter(|metadata| metadata.fetched.elapsed() < age)
    }
}

impl MetadataCache {
    /// Returns a provider's metadata, or `None` if the provider cannot be read; the log says why. `is_doubted` asks for
    /// a new fetch, because no cached key fits a token.
    pub async fn get(&self, name: &str, config: &ProviderConfig, is_doubted: bool) -> Option<Arc<ProviderMetadata>> {
        let cached = self.entry(name, config);
        if !is_doubted && let Some(metadata) = cached.younger_than(FRESH_FOR) {
            return Some(metadata);
        }
        let mut tried = Arc::clone(&cached.tried).lock_owned().await;
        if tried.is_none_or(|tried| tried.elapsed() >= FETCH_INTERVAL) {
            let cached = Arc::clone(&cached);
            // Fetch in a task of its own, so that a client that hangs up neither stops nor repeats the fetch.
            let fetch = tokio::spawn(async move {
                match ProviderMetadata::fetch(&cached.config).await {
                    Ok(new) => *cached.metadata.lock() = Some(Arc::new(new)),
                    Err(why) => warn!(
                        issuer = cached.config.issuer,
                        why = why.to_string(),
                        "an OpenID Connect provider cannot be read; check that this server reaches it"
                    ),
                }
                *tried = Some(Instant::now());
            });
            fetch.await.ok()?;
        }
        cached.younger_than(KEPT_FOR)
    }

    fn entry(&self, name: &str, config: &ProviderConfig) -> Arc<CachedMetadata> {
        let mut all = self.0.lock();
        let cached = all.entry(name.to_owned()).or_default();
        if cached.config != *config {
            *cached = Arc::new(CachedMetadata {
                config: config.clone(),
                ..CachedMetadata::default()
            });
        }
        Arc::clone(cached)
    }
}

fn secure_url(text: &str) -> Result<Url, ProviderError> {
    let is_loopback = |host: &str| {
        host == "localhost"
            || host
                .trim_matches(['[', ']'])
                .parse::<IpAddr>()
                .is_ok_and(|ip| ip.is_loopback())
    };
    let is_secure =
        |url: &Url| url.scheme() == "https" || url.scheme() == "http" && url.host_str().is_some_and(is_loopback);
    let url = Url::parse(text).ok().filter(is_secure);
    url.ok_or_else(|| ProviderError::InsecureUrl(text.to_owned()))
}

fn endpoint(config: &ProviderConfig, document: &Value, name: &'static str) -> Result<Url, ProviderError> {
    let url = secure_url(document[name].as_str().ok_or(ProviderError::NoEndpoint(name))?)?;
    let mut allowed = config.other_origins.iter().chain([&config.issuer]);
    if allowed.any(|origin| Url::parse(origin).is_ok_and(|allowed| allowed.origin() == url.origin())) {
        return Ok(url);
    }
    let origin = url.origin().ascii_serialization();
    Err(ProviderError::OtherOrigin { name, origin })
}

fn given_key_set(text: &str) -> Result<Value, ProviderError> {
    let set: Value = serde_json::from_str(text).unwrap_or_default();
    let keys = set["keys"].as_array();
    let keys = keys.ok_or(ProviderError::NoKeySet)?;
    // Refuse private and shared keys, because the listing of providers shows this key set.
    if keys.iter().any(|key| key.get("d").is_some() || key.get("k").is_some()) {
        return Err(ProviderError::SecretKey);
    }
    Ok(set)
}

/// Sends a request to a provider, and parses its JSON response. `if_denied` is the advice for a 401 or 403.
async fn json_of(request: RequestBuilder, accepted: &str, if_denied: &str) -> Result<Value, ProviderError> {
    let mut response = request
        .header(ACCEPT, accepted)
        .send()
        .await
        .map_err(HttpError::Failed)?;
    let mut body = Vec::new();
    while let Some(piece) = response.chunk().await.map_err(HttpError::Failed)? {
        body.extend_from_slice(&piece);
        if body.len() > ANSWER_BYTES_MAX {
            return Err(ProviderError::TooLong(response.url().to_string()));
        }
    }
    let (url, status) = (response.url(), response.status());
    let detail = match serde_json::from_slice::<Value>(&body) {
        Ok(answer) if status.is_success() => return Ok(answer),
        Ok(answer) => answer["error"]
            .as_str()
            .unwrap_or_default()
            .replace(char::is_control, " "),
        Err(_) => "without JSON".to_owned(),
    };
    let why = format!("{url} answers {status} {detail:.100}");
    Err(ProviderError::Answered(match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => format!("{}. {if_denied}", why.trim_end()),
        _ => why,
    }))
}

#[cfg(test)]
mod tests {
    #[test]
    fn plain_http_is_for_loopback_only() {
        for url in [
            "https://id.example/a",
            "http://localhost:1",
            "http://127.0.0.2",
            "http://[::1]:1/",
        ] {
            assert!(super::secure_url(url).is_ok(), "{url}");
        }
        for url in [
            "http://localhost.example",
            "http://127.0.0.1@id.example",
            "http://192.0.2.1",
            "javascript:1",
            "",
        ] {
            assert!(super::secure_url(url).is_err(), "{url}");
        }
    }
}
