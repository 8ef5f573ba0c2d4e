//! Turns a session token into a client, with the rights that its parent and its roles have now.

use std::collections::BTreeMap;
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
use crate::access::identity::NamedPolicy;
use crate::access::{Authenticator, Caller, RequestSource};
use crate::backend::Backend;
use crate::backend::oidc::providers;

/// Begins the `Caller::subject` of a temporary key. The session token follows.
pub(crate) const SUBJECT_PREFIX: &str = "sts/";
pub(crate) const PARENT_TICKETS: &str = "parents of temporary keys";
const TOKENS: &str = "session tokens";

#[derive(Debug)]
pub struct TemporaryKey {
    pub subject: String,
    pub token: SessionToken,
}

impl Authenticator {
    /// Issues the temporary key for a session token, and also returns the `Caller` that holds this key.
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

    /// Rebuilds the client of a console session, transfer grant or share link that a temporary key has created. The
    /// future is boxed because it is recursive: it rebuilds the parent key's client, too.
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

    /// Builds the `Caller` of a session token. `None` if its parent key, provider, last role or a named policy is gone.
    async fn token_holder(
        &self,
        token: SessionToken,
        text: &str,
        source: RequestSource,
    ) -> Result<Option<Caller>, ReadFault> {
        let client = &self.backend().client;
        let none = CarriedClaims::default();
        let details = token.details.as_ref();
        let claims = details.and_then(|details| details.claims.as_ref()).unwrap_or(&none);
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
                let named = |names| Box::pin(named_by_groups(self.backend(), names, claims));
                let denying = match details {
                    Some(details) => named(&details.denials_of).await?,
                    None => Some(Vec::new()),
                };
                let Some((role_policies, denying)) = named(&token.named_policies).await?.zip(denying) else {
                    return Ok(None);
                };
                let denials = denying.iter().filter_map(|policy| denials_in(&policy.translation.text));
                let principal = format!("{name}:{subject}");
                (
                    Caller {
                        principal,
                        policies: Some(denials.map(Arc::from).collect()),
                        has_only_named_policies: !role_policies.is_empty(),
                        role_policies,
                        source,
                        ..Caller::default()
                    },
                    None,
                )
            }
        };
        if !token.roles.is_empty() {
            let held = Box::pin(HeldRoles::of(self.backend(), &token, parent_names.as_deref(), claims));
            let Some(held) = held.await? else {
                return Ok(None);
            };
            let named = [std::mem::take(&mut caller.role_policies), held.named_policies].concat();
            caller = caller.assume_roles(held.names, held.policies, named, parent_names.is_some());
        }
        let subject = [SUBJECT_PREFIX, text].concat();
        Ok(Some(Caller {
            manages_keys: false,
            is_admin_token: false,
            claims: claims.for_policies(),
            // A token without an issue time counts as the oldest that it can be, so that revoking by date ends it.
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

/// The roles that a session token still has, and their policies.
#[derive(Default)]
struct HeldRoles {
    names: Vec<Arc<str>>,
    policies: Vec<Arc<str>>,
    named_policies: Vec<Arc<NamedPolicy>>,
}

impl HeldRoles {
    /// Looks up the roles that a session token still has. `None` if no role is left, or one has lost a named policy.
    /// `parent_names` is `None` for a key that was issued for an ID token.
    async fn of(
        backend: &Backend,
        token: &SessionToken,
        parent_names: Option<&[(String, u64)]>,
        claims: &CarriedClaims,
    ) -> Result<Option<Self>, ReadFault> {
        let mut held = Self::default();
        for [name, stamp] in &token.roles {
            let Some(role) = roles::get(&backend.client, name).await? else {
                continue;
            };
            let is_trusted = match parent_names {
                // Check the trust again, because the parent key may have left the user that the role trusts.
                Some(names) => names.iter().any(|(who, life)| role.trust_in(who, *life) == Some(stamp)),
                None => role.trusted.values().any(|its| its == stamp),
            };
            if !is_trusted || !role.is_open(unix_ms() / 1000) {
                continue;
            }
            let Some(named) = roles::resolve(backend, &role.policies).await? else {
                return Ok(None);
            };
            // Only a key from an ID token can lack a claim that the role's policies need. An access key has no claims.
            if parent_names.is_some() || (claims.suffice_for(&role.policy) && suffice_for_all(claims, &named)) {
                held.names.push(name.as_str().into());
                held.named_policies.extend(named);
                if !role.policy.is_empty() {
                    held.policies.push(role.policy.into());
                }
            }
        }
        Ok((!held.names.is_empty()).then_some(held))
    }
}

/// The policies that the groups of a provider's token have named. `None` if one is gone, or now needs a claim that the
/// key does not carry. Without that policy, the key might miss a `Deny`.
async fn named_by_groups(
    backend: &Backend,
    names: &BTreeMap<String, u64>,
    claims: &CarriedClaims,
) -> Result<Option<Vec<Arc<NamedPolicy>>>, ReadFault> {
    let named = roles::resolve(backend, names).await?;
    Ok(named.filter(|named| suffice_for_all(claims, named)))
}

fn suffice_for_all(claims: &CarriedClaims, policies: &[Arc<NamedPolicy>]) -> bool {
    (policies.iter()).all(|policy| claims.suffice_for(&policy.translation.text))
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
        .because("The temporary key has lost its access key, role, policy or provider. Ask for a new one.")
        .into()
}
