//! Turns a session token into a client, with the rights that its parent and its roles have now.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use holdfast_core::wire::request::ReadFault;
use holdfast_node::clock::unix_ms;
use holdfast_s3::error::ErrorCode::{AccessDenied, ExpiredToken, InvalidToken};
use holdfast_s3::response::sts::IssuedKey;
use holdfast_s3::signature::{Signature, SignedPayload};
use holdfast_s3::sts::{DURATION_S_MAX, denials_in};

use super::claims::CarriedClaims;
use super::issue::names_of;
use super::roles;
use super::token::{KeyOrigin, SessionToken, secret_of};
use crate::access::authentication::SignerError;
use crate::access::{Authenticator, Caller, RequestSource};
use crate::backend::oidc::providers;

/// The subject of a temporary key is this prefix followed by its token.
pub(crate) const SUBJECT_PREFIX: &str = "sts/";
pub(crate) const PARENT_TICKETS: &str = "parents of temporary keys";
const TOKENS: &str = "session tokens";

/// The temporary key of a client.
#[derive(Debug)]
pub struct TemporaryKey {
    pub subject: String,
    pub token: SessionToken,
}

impl Authenticator {
    /// Makes the key of a token. Also returns the client that has it.
    pub async fn issue(&self, token: SessionToken) -> Result<(IssuedKey, Caller), SignerError> {
        let key = token.seal(&self.backend().client.token_key(TOKENS).await?);
        let caller = self.token_holder(token, &key.token, RequestSource::default()).await?;
        Ok((key, caller.ok_or_else(ended)?))
    }

    pub(crate) async fn temporary_signer(
        &self,
        signature: &Signature,
        text: &str,
        source: RequestSource,
    ) -> Result<(Caller, SignedPayload), SignerError> {
        let key = self.backend().client.token_key(TOKENS).await?;
        let token = SessionToken::open(&key, text).filter(|token| token.key_id == signature.key_id);
        let token = token.ok_or_else(|| {
            InvalidToken.because("The session token is not valid for this key. Get a new temporary key.")
        })?;
        let payload = signature.verify(&secret_of(&key, text))?;
        if has_expired(&token) {
            return Err(ExpiredToken
                .because("The temporary key has expired. Get a new one.")
                .into());
        }
        Ok((
            self.token_holder(token, text, source).await?.ok_or_else(ended)?,
            payload,
        ))
    }

    /// The client of a session, grant or link that a temporary key has begun. The future is boxed because it is
    /// recursive: it resumes the parent key, too.
    pub(crate) fn resume_temporary<'a>(
        &'a self,
        text: &'a str,
        source: RequestSource,
    ) -> BoxFuture<'a, Result<Option<Caller>, ReadFault>> {
        Box::pin(async move {
            match SessionToken::open(&self.backend().client.token_key(TOKENS).await?, text) {
                Some(token) if !has_expired(&token) => self.token_holder(token, text, source).await,
                _ => Ok(None),
            }
        })
    }

    /// `None` if the token has lost its parent, its provider or its last role.
    async fn token_holder(
        &self,
        token: SessionToken,
        text: &str,
        source: RequestSource,
    ) -> Result<Option<Caller>, ReadFault> {
        let client = &self.backend().client;
        let (mut caller, parent_names) = match &token.origin {
            KeyOrigin::Parent(ticket) => {
                let Some(parent) = self.redeem(ticket, PARENT_TICKETS, source).await? else {
                    return Ok(None);
                };
                let names = names_of(&parent);
                (parent, Some(names))
            }
            KeyOrigin::Web {
                provider: [name, stamp],
                subject,
            } => {
                if providers::all(client)
                    .await?
                    .get(name)
                    .is_none_or(|provider| provider.stamp != *stamp)
                {
                    return Ok(None);
                }
                let principal = format!("{name}:{subject}");
                (
                    Caller {
                        principal,
                        policies: Some(Vec::new()),
                        source,
                        ..Caller::default()
                    },
                    None,
                )
            }
        };
        let none = CarriedClaims::default();
        let details = token.details.as_ref();
        let claims = details.and_then(|details| details.claims.as_ref()).unwrap_or(&none);
        if !token.roles.is_empty() {
            let (mut held, mut policies) = (Vec::new(), Vec::new());
            for [name, stamp] in &token.roles {
                // A key may have left the user that the role trusts.
                let is_its_own = |who: &String| parent_names.as_ref().is_none_or(|names| names.contains(who));
                if let Some(role) = roles::get(client, name).await?
                    && role.is_open(unix_ms() / 1000)
                    && role.trusted.iter().any(|(who, its)| its == stamp && is_its_own(who))
                    // An access key has no claims, so none is unknown.
                    && (parent_names.is_some() || claims.suffice_for(&role.policy))
                {
                    held.push(name.as_str().into());
                    policies.push(role.policy.into());
                }
            }
            if held.is_empty() {
                return Ok(None);
            }
            // A key's expiry is a `Deny` in its policy, and must also apply to the roles that it has assumed.
            policies.extend(
                caller
                    .policies
                    .iter()
                    .flatten()
                    .filter_map(|policy| denials_in(policy).map(Arc::from)),
            );
            caller = Caller {
                // The role must not inherit what bucket policies allow to the parent key.
                principal: if parent_names.is_some() {
                    format!("role/{}", caller.principal)
                } else {
                    caller.principal
                },
                makers: caller
                    .makers
                    .map(|makers| format!("role/{}", makers.replace(' ', " role/")).into()),
                roles: held,
                policies: Some(policies),
                boundary: caller.boundary,
                source: caller.source,
                ..Caller::default()
            };
        }
        let subject = [SUBJECT_PREFIX, text].concat();
        Ok(Some(Caller {
            manages_keys: false,
            is_admin_token: false,
            claims: claims.for_policies(),
            // Without a date, a key counts as the oldest that it can be, so that revoking by date ends it.
            token_issued_s: Some(details.map_or_else(
                || token.until_s.saturating_sub(DURATION_S_MAX),
                |details| details.issued_s,
            )),
            session_policy: token.policy.as_deref().map(Arc::from),
            temporary: Some(Arc::new(TemporaryKey { subject, token })),
            ..caller
        }))
    }
}

impl Caller {
    /// This time, or the end of the client's temporary key if that comes first.
    pub fn at_most_until_s(&self, until_s: u64) -> u64 {
        self.temporary
            .as_ref()
            .map_or(until_s, |key| key.token.until_s.min(until_s))
    }
}

fn has_expired(token: &SessionToken) -> bool {
    token.until_s <= unix_ms() / 1000
}

fn ended() -> SignerError {
    AccessDenied
        .because("The temporary key has lost its access key, role or provider. Ask for a new one.")
        .into()
}
