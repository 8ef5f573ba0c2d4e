//! Decides who gets a temporary key, with which roles and for how long.

use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::ClusterClient;
use holdfast_s3::admin::chosen_keys::TEMPORARY_ID_PREFIX;
use holdfast_s3::error::ErrorCode::AccessDenied;
use holdfast_s3::error::S3Result;

use super::claims::CarriedClaims;
use super::id_token::WebIdentity;
use super::rights::PARENT_TICKETS;
use super::roles::{self, StoredRole};
use super::token::{KeyOrigin, SessionToken, TokenDetails};
use crate::access::{Authenticator, Caller};
use crate::backend::oidc::new_stamp;
use crate::error::OperationError;

/// With more roles, a console session would not fit into a cookie.
const ROLES_MAX: usize = 10;

/// What a client asks for.
pub struct WantedKey<'a> {
    pub role: Option<&'a str>,
    pub name: &'a str,
    pub duration_s: u64,
    pub policy: Option<&'a str>,
}

/// The names under which a role may trust an access key.
pub(crate) fn names_of(parent: &Caller) -> Vec<String> {
    let user = parent.user.iter().map(|user| format!("user:{user}"));
    user.chain([format!("key:{}", parent.principal)]).collect()
}

impl WantedKey<'_> {
    pub async fn for_key(&self, verifier: &Authenticator, parent: &Caller) -> S3Result<SessionToken> {
        if parent.temporary.is_some() {
            return Err(AccessDenied.because("A temporary key cannot get another one. Ask with an access key."));
        }
        let client = &verifier.backend().client;
        let ticket = verifier.ticket(parent, PARENT_TICKETS).await;
        let origin = KeyOrigin::Parent(ticket.map_err(OperationError::Read)?);
        let Some(role) = self.role else {
            return Ok(self.token(origin, &[], &[]));
        };
        let token = self.token(origin, &stored(client, role).await?, &names_of(parent));
        // Tools written for MinIO invent an ARN. Where no role was ever stored, none can be meant.
        if token.roles.is_empty() && !stored(client, "").await?.is_empty() {
            return Err(AccessDenied.because(format!(
                "{} may not assume the role {role}. See `holdfast role list`, or ask for the key's own rights with the \
                 RoleArn arn:xxx:xxx:xxx:xxxx.",
                parent.principal
            )));
        }
        Ok(token)
    }

    /// Without a role, the key gets all roles that trust the identity.
    pub async fn for_web(&self, verifier: &Authenticator, who: &WebIdentity) -> S3Result<SessionToken> {
        let provider = &who.provider_name;
        let groups = who
            .groups()
            .into_iter()
            .map(|group| format!("group:{provider}:{group}"));
        let names: Vec<_> = [format!("subject:{provider}:{}", who.subject)]
            .into_iter()
            .chain(groups)
            .collect();
        let origin = KeyOrigin::Web {
            provider: [provider.clone(), who.provider.stamp.clone()],
            subject: who.subject.clone(),
        };
        let roles = stored(&verifier.backend().client, self.role.unwrap_or_default()).await?;
        let token = self.token(origin, &roles, &names);
        match token.roles.len() {
            0 => Err(AccessDenied.because(format!(
                "No role{} trusts {:.1000}.{} An operator can change that with `holdfast role set`.",
                self.role.map(|role| format!(" named {role}")).unwrap_or_default(),
                names.join(" or "),
                match names.len() {
                    1 => format!(" The token has no groups in its claim {}.", who.groups_claim()),
                    _ => String::new(),
                }
            ))),
            1..=ROLES_MAX => with_claims(token, who, &roles),
            _ => Err(AccessDenied.because("More than 10 roles trust you. Ask for one of them, or have some merged.")),
        }
    }

    /// A token with those of the roles that are wanted, and that trust one of the client's names.
    fn token(&self, origin: KeyOrigin, stored: &[(String, Option<StoredRole>)], names: &[String]) -> SessionToken {
        let now_s = unix_ms() / 1000;
        let (mut roles, mut duration_s) = (Vec::new(), self.duration_s);
        for (name, role) in stored {
            if self.role.is_none_or(|wanted| wanted == name)
                && let Some(role) = role.as_ref().filter(|role| role.is_open(now_s))
                && let Some(stamp) = names.iter().find_map(|name| role.trusted.get(name))
            {
                duration_s = duration_s.min(role.duration_s_max);
                roles.push([name.clone(), stamp.clone()]);
            }
        }
        SessionToken {
            key_id: [TEMPORARY_ID_PREFIX, &new_stamp().to_uppercase()].concat(),
            until_s: now_s + duration_s,
            name: self.name.to_owned(),
            origin,
            roles,
            policy: self.policy.map(str::to_owned),
            details: Some(TokenDetails {
                issued_s: now_s,
                claims: None,
            }),
        }
    }
}

fn with_claims(
    mut token: SessionToken,
    who: &WebIdentity,
    roles: &[(String, Option<StoredRole>)],
) -> S3Result<SessionToken> {
    let policies: Vec<&str> = roles
        .iter()
        .filter(|(name, _)| token.roles.iter().any(|[held, _]| held == name))
        .filter_map(|(_, role)| Some(role.as_ref()?.policy.as_str()))
        .chain(token.policy.as_deref())
        .collect();
    let room = token.room_for_claims();
    let claims = CarriedClaims::select(&who.claims, &policies, room).map_err(|name| {
        AccessDenied.because(format!(
            "A policy needs the claim {name:.100}, which does not fit into the {room} bytes that this key has for \
             claims. Have the provider send fewer values, or let roles trust groups instead."
        ))
    })?;
    if let Some(details) = &mut token.details {
        details.claims = Some(claims);
    }
    Ok(token)
}

async fn stored(client: &ClusterClient, start: &str) -> S3Result<Vec<(String, Option<StoredRole>)>> {
    Ok(roles::list(client, start).await.map_err(OperationError::Read)?)
}
