//! Verifies the tokens of OpenID Connect providers (OpenID Connect Core §3.1.3.7).

use holdfast_s3::error::ErrorCode::{ExpiredTokenException, IDPCommunicationError, InvalidIdentityToken};
use holdfast_s3::error::{S3Error, S3Result};
use serde_json::Value;

use super::jwt::{Jwt, texts};
use super::providers::StoredProvider;
use crate::clock::now_ms;
use crate::operations::Backend;

const CLOCK_SKEW_S: f64 = 30.0;
/// OpenID Connect Core §2.
const SUBJECT_BYTES_MAX: usize = 255;

/// A person or program for which a provider vouches.
pub(crate) struct WebIdentity {
    pub(crate) provider_name: String,
    pub(crate) provider: StoredProvider,
    pub(crate) subject: String,
    pub(crate) claims: Value,
}

impl WebIdentity {
    /// Verifies a token of one of these providers.
    pub(crate) async fn verify(
        backend: &Backend,
        providers: impl IntoIterator<Item = (String, StoredProvider)>,
        token: &str,
    ) -> S3Result<Self> {
        let jwt = Jwt::parse(token).ok_or_else(|| invalid("it is no signed JWT, or has critical extensions"))?;
        let found = providers.into_iter().find(|(_, StoredProvider { config, .. })| {
            jwt.claims["iss"] == config.issuer && texts(&jwt.claims["aud"]).any(|audience| audience == config.client_id)
        });
        let (provider_name, provider) = found.ok_or_else(|| invalid("no provider has its issuer and audience"))?;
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
                let subject = subject_at(&jwt.claims, now_ms() as f64 / 1000.0)?.to_owned();
                return Ok(Self {
                    provider_name,
                    provider,
                    subject,
                    claims: jwt.claims,
                });
            }
        }
        Err(invalid(
            "no key of the provider has signed it with RSA, ES256, ES384 or EdDSA",
        ))
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = &str> {
        let claim = self.provider.config.groups_claim.as_deref().unwrap_or("groups");
        // The name of a claim may be a URL, whose dots lead nowhere.
        let nested = || claim.split('.').fold(&self.claims, |value, name| &value[name]);
        texts(self.claims.get(claim).unwrap_or_else(nested))
    }
}

/// The subject of claims that are valid at this time.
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

pub(crate) fn unreachable() -> S3Error {
    IDPCommunicationError.because("The provider cannot be read. Try again; the server's log has the reason.")
}

fn invalid(why: &str) -> S3Error {
    InvalidIdentityToken.because(format!(
        "The provider's token is refused: {why}. Compare it with `holdfast oidc list`."
    ))
}
