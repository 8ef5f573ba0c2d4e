//! Verifies the tokens of OpenID Connect providers (OpenID Connect Core §3.1.3.7).

use std::sync::Once;

use holdfast_node::clock::unix_ms;
use holdfast_s3::error::ErrorCode::{ExpiredTokenException, IDPCommunicationError, InvalidIdentityToken};
use holdfast_s3::error::{S3Error, S3Result};
use serde_json::Value;
use tracing::warn;

use super::token_purpose::{self, has_audience, is_event, quoted};
use crate::backend::Backend;
use crate::backend::oidc::jwt::{Jwt, texts};
use crate::backend::oidc::providers::StoredProvider;

const CLOCK_SKEW_S: f64 = 30.0;
/// The maximum length of an ID token's `sub` claim (OpenID Connect Core §2).
const SUBJECT_BYTES_MAX: usize = 255;

/// A person or program that an OpenID Connect provider has authenticated.
pub struct WebIdentity {
    pub(crate) provider_name: String,
    pub provider: StoredProvider,
    pub subject: String,
    pub claims: Value,
}

impl WebIdentity {
    /// Verifies a JWT that one of `providers` has issued, and returns the identity in it.
    pub async fn verify(
        backend: &Backend,
        providers: impl IntoIterator<Item = (String, StoredProvider)>,
        token: &str,
    ) -> S3Result<Self> {
        let jwt = Jwt::parse(token).ok_or_else(|| invalid("it is no signed JWT, or has critical extensions"))?;
        let claims = &jwt.claims;
        // Also accept a token that names our client id only in `azp`, as Keycloak's access tokens do.
        let takes_it = |provider: &StoredProvider| {
            let config = &provider.config;
            claims["iss"] == config.issuer
                && (has_audience(claims, &config.client_id)
                    || (provider.is_strict() && claims["azp"] == config.client_id))
        };
        let found = providers.into_iter().filter(|(_, provider)| takes_it(provider));
        // If several providers share the issuer, prefer the one whose client id is in `aud`, and then the one in `azp`.
        let found = found.min_by_key(|(_, provider)| {
            let is_for_another = provider.is_strict() && claims["azp"] != provider.config.client_id;
            (!has_audience(claims, &provider.config.client_id), is_for_another)
        });
        let (provider_name, provider) = found.ok_or_else(|| {
            let [issuer, audience, party] = ["iss", "aud", "azp"].map(|name| quoted(&claims[name]));
            invalid(&format!(
                "no provider has its issuer and audience (iss {issuer}, aud {audience}, azp {party})"
            ))
        })?;
        for is_doubted in [false, true] {
            let metadata = backend
                .providers
                .get(&provider_name, &provider.config, is_doubted)
                .await;
            if metadata
                .ok_or_else(unreachable)?
                .keys
                .iter()
                .any(|key| jwt.is_signed_by(key))
            {
                let now_s = unix_ms() as f64 / 1000.0;
                let subject = subject_at(&jwt.claims, now_s)?.to_owned();
                check_purpose(&jwt, &provider_name, &provider, now_s)?;
                return Ok(Self {
                    provider_name,
                    provider,
                    subject,
                    claims: jwt.claims,
                });
            }
        }
        Err(invalid(
            "no key of the provider has signed it with RSA, ECDSA or Ed25519",
        ))
    }

    /// Whether the token was issued to our own client id. The console refuses access tokens and other clients' tokens.
    pub fn is_id_token_of_this_client(&self) -> bool {
        let client_id = &self.provider.config.client_id;
        has_audience(&self.claims, client_id) && self.claims.get("azp").is_none_or(|party| party == client_id)
    }

    pub(crate) fn groups_claim(&self) -> &str {
        self.provider.config.groups_claim.as_deref().unwrap_or("groups")
    }

    pub(crate) fn groups(&self) -> Vec<&str> {
        let name = self.groups_claim();
        // Try the groups claim's literal name before treating it as a dotted path: it may be a URL, which has dots.
        let nested = || name.split('.').fold(&self.claims, |value, name| &value[name]);
        let claim = self.claims.get(name).unwrap_or_else(nested);
        let mut groups: Vec<&str> = texts(claim).collect();
        if self.provider.is_strict() {
            // Only names with an object as their value are groups, as in Zitadel's `{"ROLE": {"ORG": "DOMAIN"}}`.
            let objects = claim.as_array().into_iter().flatten().chain([claim]);
            let members = objects.filter_map(Value::as_object).flatten();
            groups.extend(
                members
                    .filter(|(_, value)| value.is_object())
                    .map(|(name, _)| name.as_str()),
            );
        }
        groups
    }
}

fn check_purpose(jwt: &Jwt<'_>, provider_name: &str, provider: &StoredProvider, now_s: f64) -> S3Result<()> {
    static WARNED: Once = Once::new();
    if is_event(&jwt.header, &jwt.claims) {
        return Err(invalid("it announces a logout or another event, and signs nobody in"));
    }
    match token_purpose::check(&jwt.header, &jwt.claims, &provider.config, now_s) {
        Err(why) if provider.is_strict() => return Err(invalid(&why)),
        Err(why) => WARNED.call_once(|| {
            warn!(
                provider = provider_name,
                why, "INSECURE: a token was accepted only because release 0.2.0 has set its provider. Run `holdfast oidc set` again"
            );
        }),
        Ok(()) => {}
    }
    Ok(())
}

/// Returns a token's subject, after checking that the token is valid at `now_s`.
fn subject_at(claims: &Value, now_s: f64) -> S3Result<&str> {
    let time = |name: &str| {
        claims[name]
            .as_f64()
            .ok_or_else(|| invalid(&format!("its claim {name} is no number")))
    };
    if time("exp")? + CLOCK_SKEW_S <= now_s {
        return Err(ExpiredTokenException.because("The provider's token has expired. Get a new one."));
    }
    if claims.get("nbf").is_some() && time("nbf")? > now_s + CLOCK_SKEW_S {
        return Err(invalid("it is not valid yet by this server's clock"));
    }
    let is_valid =
        |subject: &&str| (1..=SUBJECT_BYTES_MAX).contains(&subject.len()) && !subject.contains(char::is_control);
    claims["sub"]
        .as_str()
        .filter(is_valid)
        .ok_or_else(|| invalid("its subject must be a line of 1 to 255 bytes"))
}

pub fn unreachable() -> S3Error {
    IDPCommunicationError.because("The provider cannot be read. Try again; the server's log has the reason.")
}

fn invalid(why: &str) -> S3Error {
    InvalidIdentityToken.because(format!(
        "The provider's token is refused: {why}. Compare it with `holdfast oidc list`."
    ))
}
