//! The two calls to Vault's transit engine, `encrypt` and `decrypt`.
//!
//! **Invariant**: no error holds the token, even if a proxy echoes it.
//!
//! **Weak**: reading the token file has no timeout, because each retry would leave another thread hanging.

use std::path::PathBuf;
use std::time::Duration;

use base64_simd::STANDARD;
use holdfast_node::cluster::IN_VAULT;
use holdfast_node::random::random_bytes;
use holdfast_remote::http_client::{self, HttpError};
use holdfast_text::text_file;
use http::{HeaderValue, StatusCode};
use reqwest::{Client, RequestBuilder};
use serde_json::{Value, json};

use super::fault::{VaultError, VaultFault};
use crate::encryption::MasterKey;
use crate::encryption::master_key::NewMasterKey;

pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// Vault's answers to both calls have less than 2 KiB. The rest of a longer one is not read.
const ANSWER_BYTES_MAX: usize = 64 * 1024;
/// The room that the most cluster keys leave in their setting. The ciphertext of an RSA key of 4096 bits fits.
const CIPHERTEXT_BYTES_MAX: usize = 768;
/// Limits the text that an error quotes from Vault.
const CAUSE_CHARS_MAX: usize = 200;
const TOKEN_BYTES_MAX: u64 = 16 * 1024;
const CA_BYTES_MAX: u64 = 1 << 20;

/// Where Vault is, and which of its keys wraps the master key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VaultSettings {
    /// Vault's address, without a slash at its end.
    pub url: String,
    /// The path at which the transit engine is mounted.
    pub mount: String,
    pub key: String,
    pub namespace: Option<String>,
    pub token_file: PathBuf,
    /// A PEM file with the CA that must have signed Vault's certificate. `None` uses the system's CAs.
    pub ca_file: Option<PathBuf>,
    /// The time between two checks, of which the other waits are multiples. Only tests shorten it.
    pub check_every: Duration,
}

pub(super) fn unreachable(cause: impl Into<String>) -> VaultError {
    let (fault, cause) = (VaultFault::Unreachable, cause.into());
    VaultError { fault, cause }
}

fn no_token(cause: impl Into<String>) -> VaultError {
    let (fault, cause) = (VaultFault::NoToken, cause.into());
    VaultError { fault, cause }
}

impl VaultSettings {
    /// Draws a master key, has Vault wrap it, and proves that Vault unwraps it again.
    pub(super) async fn new_key(&self) -> Result<NewMasterKey, VaultError> {
        let key = MasterKey(random_bytes());
        let plaintext = STANDARD.encode_to_string(key.0);
        let ciphertext = self
            .call("encrypt", json!({ "plaintext": plaintext }), "ciphertext")
            .await?;
        if ciphertext.len() > CIPHERTEXT_BYTES_MAX || !ciphertext.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(unreachable("its ciphertext is too long, or not ASCII"));
        }
        let label = format!("{IN_VAULT}{ciphertext}");
        if self.unwrap_key(&label).await?.0 != key.0 {
            return Err(unreachable("it has unwrapped another key than it had wrapped"));
        }
        Ok(NewMasterKey { label, key })
    }

    pub(super) async fn unwrap_key(&self, label: &str) -> Result<MasterKey, VaultError> {
        let ciphertext = label.strip_prefix(IN_VAULT).unwrap_or(label);
        let plaintext = self
            .call("decrypt", json!({ "ciphertext": ciphertext }), "plaintext")
            .await?;
        MasterKey::parse(&plaintext).ok_or_else(|| unreachable("its plaintext is no key of 32 bytes"))
    }

    /// Checks that Vault unwraps the master key with this label, or without a label, that it wraps a new one.
    pub async fn try_out(&self, label: Option<&str>) -> Result<(), VaultError> {
        match label {
            Some(label) => self.unwrap_key(label).await.map(drop),
            None => self.new_key().await.map(drop),
        }
    }

    /// Builds a client that trusts the CA file as it is now. Blocks while it reads certificates.
    pub fn http_client(&self) -> Result<Client, VaultError> {
        let unusable = |why: String| unreachable(format!("--vault-ca cannot be used: {why}"));
        let ca = (self.ca_file.as_deref()).map(|path| text_file::read(path, CA_BYTES_MAX));
        let ca = ca.transpose().map_err(|error| unusable(error.to_string()))?;
        let builder = http_client::builder(ca.as_deref(), self.url.starts_with("https:"))
            .map_err(|_| unusable("it holds no certificate in PEM".to_owned()))?;
        builder.timeout(ANSWER_WITHIN).build().map_err(no_answer)
    }

    /// Reads the token anew, because Vault's agent replaces it.
    fn token(&self) -> Result<String, VaultError> {
        let text = text_file::read(&self.token_file, TOKEN_BYTES_MAX)
            .map_err(|error| no_token(format!("--vault-token-file cannot be read: {error}")))?;
        let token = text.trim();
        // Catch two common mistakes: a file with Vault's JSON response, or with a line `VAULT_TOKEN=...`.
        let has_other_form = token.starts_with('{') || token.contains("_TOKEN=");
        if token.is_empty() || has_other_form || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(no_token("--vault-token-file must hold a token, and nothing else"));
        }
        Ok(token.to_owned())
    }

    /// Posts `body` to an operation of the transit key, and returns a field of the answer's data.
    async fn call(&self, operation: &str, body: Value, field: &str) -> Result<String, VaultError> {
        let settings = self.clone();
        let reading =
            tokio::task::spawn_blocking(move || Ok::<_, VaultError>((settings.http_client()?, settings.token()?)));
        let (http, token) = reading.await.map_err(|_| unreachable("this server is stopping"))??;
        let mut header = HeaderValue::from_str(&token).expect("the token is visible ASCII");
        header.set_sensitive(true);
        let path = format!("{}/{operation}/{}", self.mount, self.key);
        let url = format!("{}/v1/{path}", self.url);
        // Vault's agent and proxy can be set to demand the second header.
        let mut request = http
            .post(url)
            .header("x-vault-token", header)
            .header("x-vault-request", "true");
        if let Some(namespace) = &self.namespace {
            request = request.header("x-vault-namespace", namespace);
        }
        let (status, answer) = send(request.json(&body)).await.map_err(no_answer)?;
        match answer["data"][field].as_str() {
            Some(value) if status.is_success() => Ok(value.to_owned()),
            _ => {
                let mut failure = failure_of(status, &answer, &token);
                if failure.fault.is_refusal() {
                    failure.cause = format!("{} (at {path})", failure.cause);
                }
                Err(failure)
            }
        }
    }
}

/// Returns the status and the body of the answer. A body that is not JSON becomes null.
async fn send(request: RequestBuilder) -> reqwest::Result<(StatusCode, Value)> {
    let (mut response, mut body) = (request.send().await?, Vec::new());
    while body.len() < ANSWER_BYTES_MAX
        && let Some(piece) = response.chunk().await?
    {
        body.extend_from_slice(&piece);
    }
    Ok((response.status(), serde_json::from_slice(&body).unwrap_or_default()))
}

fn no_answer(error: reqwest::Error) -> VaultError {
    unreachable(HttpError::Failed(error.without_url()).to_string())
}

/// Classifies an answer. Only one with Vault's list `errors` is a refusal, so the error page of a proxy costs no key.
fn failure_of(status: StatusCode, answer: &Value, token: &str) -> VaultError {
    if status.is_redirection() {
        return unreachable(format!("{status}, and no redirect is followed: name the active node"));
    }
    let Some(errors) = answer["errors"].as_array() else {
        return unreachable(format!("{status}, which is no answer of a transit engine"));
    };
    let words = errors.iter().filter_map(Value::as_str).flat_map(str::split_whitespace);
    let text = Vec::from_iter(words).join(" ").replace(token, "TOKEN");
    let fault = VaultFault::of_answer(status.as_u16(), &text);
    let shown = text.chars().filter(|letter| !letter.is_control()).take(CAUSE_CHARS_MAX);
    let cause = format!("{status}, {}", String::from_iter(shown));
    VaultError { fault, cause }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_decision_of_vault_is_a_refusal_and_no_error_has_the_token() {
        let errors = |text: &str| json!({ "errors": [text] });
        for (status, answer, fault) in [
            (503, errors("Vault is sealed"), VaultFault::Sealed),
            (
                403,
                errors("permission denied for hvs.secret"),
                VaultFault::TokenRejected,
            ),
            (400, errors("encryption key not found"), VaultFault::KeyAbsent),
            (404, errors("no handler for route"), VaultFault::KeyAbsent),
            (
                400,
                errors("invalid ciphertext: version is too new"),
                VaultFault::KeyRejected,
            ),
            (
                400,
                errors("version is disallowed by policy (too old)"),
                VaultFault::KeyRetired,
            ),
            (
                500,
                errors("failed to RSA decrypt the ciphertext"),
                VaultFault::KeyRejected,
            ),
            (
                400,
                errors("cipher: message authentication failed"),
                VaultFault::KeyRejected,
            ),
            (
                400,
                errors("refusing to use soft-deleted key"),
                VaultFault::OtherRefusal,
            ),
            (400, errors("missing client token"), VaultFault::OtherRefusal),
            (429, errors("rate limit quota exceeded"), VaultFault::Unreachable),
            (500, errors("internal error"), VaultFault::Unreachable),
            (403, Value::Null, VaultFault::Unreachable),
            (307, Value::Null, VaultFault::Unreachable),
        ] {
            let error = failure_of(StatusCode::from_u16(status).unwrap(), &answer, "hvs.secret");
            assert_eq!(error.fault, fault, "{error}");
            assert_eq!(VaultFault::of_condition(fault.condition(), &error.cause), Some(fault));
            assert!(!error.to_string().contains("hvs.secret"), "{error}");
        }
    }
}
