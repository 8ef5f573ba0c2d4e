//! Decides who gets a temporary key, with which roles and policies, and for how long.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::ClusterClient;
use holdfast_s3::admin::chosen_keys::TEMPORARY_ID_PREFIX;
use holdfast_s3::error::ErrorCode::AccessDenied;
use holdfast_s3::error::S3Result;
use holdfast_s3::limits::ATTACHED_POLICIES_MAX;
use holdfast_s3::model::names::check_policy_name;
use holdfast_s3::policy::dialect::{Dialect, translate_for_key};
use holdfast_s3::policy::{AccessPolicy, IdentityAction, PolicyHolder};
use holdfast_s3::sts::{denials_in, session_policy};
use tracing::warn;

use super::claims::CarriedClaims;
use super::id_token::WebIdentity;
use super::rights::PARENT_TICKETS;
use super::roles::{self, StoredRole};
use super::token::{KeyOrigin, SessionToken, TokenDetails};
use crate::access::identity::{KeyDetails, NamedPolicy, named_policy};
use crate::access::keys::live_key;
use crate::access::{Authenticator, Caller, RequestSource};
use crate::backend::Backend;
use crate::backend::oidc::new_stamp;
use crate::error::OperationError;
use crate::server::conditions::SESSION_POLICY_UNENFORCED;

/// Most roles of one temporary key. With more, a console session would not fit into a cookie.
const ROLES_MAX: usize = 10;
/// Most groups of an ID token that are looked up as policy names, because each costs a read of the registry.
const GROUPS_LOOKED_UP_MAX: usize = 1_000;

/// A client's request to STS for a temporary key.
pub struct WantedKey<'a> {
    /// Whether the request is `AssumeRole`, which need not name a role.
    pub is_assume_role: bool,
    pub role: Option<&'a str>,
    pub name: &'a str,
    pub duration_s: u64,
    pub policy: Option<&'a str>,
}

/// The names (`user:NAME`, `key:ID`) by which a role may trust an access key, each with its incarnation (rule I4).
pub(crate) fn names_of(parent: &Caller) -> Vec<(String, u64)> {
    let user = (parent.user.iter()).map(|user| (format!("user:{user}"), parent.user_stamp()));
    let key = (format!("key:{}", parent.key_id()), parent.key_stamp());
    user.chain([key]).collect()
}

impl WantedKey<'_> {
    pub async fn for_key(&self, verifier: &Authenticator, parent: &Caller) -> S3Result<SessionToken> {
        if parent.temporary.is_some() {
            return Err(AccessDenied.because("A temporary key cannot get another one. Ask with an access key."));
        }
        let (backend, client) = (verifier.backend(), &verifier.backend().client);
        let judged = with_current_translation(client, parent).await?;
        if self.is_assume_role {
            judged.require_undenied(backend, IdentityAction::AssumeRole, self.role.unwrap_or_default())?;
        }
        let ticket = verifier.ticket(parent, PARENT_TICKETS).await;
        let origin = KeyOrigin::Parent(ticket.map_err(OperationError::Read)?);
        let mut token = match self.role {
            Some(role) => self.token(origin, &stored(client, role).await?, &names_of(parent)),
            None => self.token(origin, &[], &[]),
        };
        // Refuse an unknown role only if the cluster has ever had roles, because tools written for MinIO invent an ARN.
        if let Some(role) = self.role.filter(|_| token.roles.is_empty())
            && !stored(client, "").await?.is_empty()
        {
            return Err(AccessDenied.because(format!(
                "{} may not assume the role {role}. See `holdfast role list`, or ask for the key's own rights with the \
                 RoleArn arn:xxx:xxx:xxx:xxxx.",
                parent.principal
            )));
        }
        // Without a role, `AssumeRole` gives what `GetSessionToken` gives.
        if token.roles.is_empty() {
            let name = parent.user().unwrap_or(parent.principal());
            judged.require_undenied(backend, IdentityAction::GetSessionToken, name)?;
        }
        let held = parent.user_rights.iter().flat_map(|rights| &rights.policies);
        token.policy = self.session_policy(backend, held.map(|held| held.policy.dialect).collect())?;
        report_unenforced(backend, &token, parent.principal());
        Ok(token)
    }

    /// Parses the session policy in the dialects of the client's named policies, or else in the server's default.
    fn session_policy(&self, backend: &Backend, mut dialects: Vec<Dialect>) -> S3Result<Option<String>> {
        let Some(text) = self.policy else { return Ok(None) };
        if dialects.is_empty() {
            dialects.push(backend.default_dialect);
        }
        let text = session_policy(text, &dialects)?;
        AccessPolicy::stored(&text, PolicyHolder::AccessKey)?;
        Ok(Some(text))
    }

    /// Builds the session token for a web identity. If the request names no role, the key gets all roles that trust the
    /// identity, and the policies that its groups name. If it names one, the key gets that role, and only the denials
    /// of those policies. The key never gets a role that those policies deny.
    pub async fn for_web(
        &self,
        verifier: &Authenticator,
        who: &WebIdentity,
        source: &RequestSource,
    ) -> S3Result<SessionToken> {
        let (backend, provider) = (verifier.backend(), &who.provider_name);
        let groups = who
            .groups()
            .into_iter()
            .map(|group| (format!("group:{provider}:{group}"), 0));
        let names: Vec<_> = [(format!("subject:{provider}:{}", who.subject), 0)]
            .into_iter()
            .chain(groups)
            .collect();
        let origin = KeyOrigin::Web {
            provider: [provider.clone(), who.provider.stamp.clone()],
            subject: who.subject.clone(),
        };
        let roles = stored(&backend.client, self.role.unwrap_or_default()).await?;
        let mut token = self.token(origin, &roles, &names);
        let mut named = Vec::new();
        if who.provider.config.groups_name_policies {
            named = policies_of_groups(backend, who).await?;
            self.drop_denied_roles(backend, &web_client(who, &named, source), &mut token)?;
            named.retain(|policy| self.role.is_none() || denials_in(&policy.translation.text).is_some());
        }
        if token.roles.len() > ROLES_MAX {
            return Err(AccessDenied.because("More than 10 roles trust you. Ask for one of them, or have some merged."));
        }
        if named.len() > ATTACHED_POLICIES_MAX {
            return Err(AccessDenied.because(format!(
                "Your groups name more than {ATTACHED_POLICIES_MAX} policies. Ask for a role, or have some merged."
            )));
        }
        if token.roles.is_empty() && (named.is_empty() || self.role.is_some()) {
            return Err(AccessDenied.because(self.why_untrusted(who, &names)));
        }
        let stamps = (named.iter().map(|policy| (policy.name.to_string(), policy.stamp))).collect();
        match token.details.as_mut().filter(|_| self.role.is_some()) {
            Some(details) => details.denials_of = stamps,
            None => token.named_policies = stamps,
        }
        if token.room_for_claims() == 0 {
            return Err(AccessDenied.because(
                "The names of your roles and policies do not fit into a temporary key. Ask for one role, or have some \
                 policies merged.",
            ));
        }
        let mut texts: Vec<&str> = Vec::new();
        for (name, role) in &roles {
            if let Some(role) = role
                && token.roles.iter().any(|[held, _]| held == name)
            {
                texts.push(&role.policy);
                // Ignore a role's deleted named policy here: `Authenticator::issue` refuses such a temporary key.
                let of_role = roles::resolve(backend, &role.policies).await;
                named.extend(of_role.map_err(OperationError::Read)?.into_iter().flatten());
            }
        }
        let policy = self.session_policy(backend, named.iter().map(|policy| policy.dialect).collect())?;
        token.policy.clone_from(&policy);
        texts.extend(named.iter().map(|policy| policy.translation.text.as_str()));
        texts.extend(policy.as_deref());
        let token = with_claims(token, who, &texts)?;
        report_unenforced(backend, &token, &format!("{provider}:{}", who.subject));
        Ok(token)
    }

    /// Removes the roles that the client's policies deny. If none is left, fails if they deny the named role, or all.
    fn drop_denied_roles(&self, backend: &Backend, client: &Caller, token: &mut SessionToken) -> S3Result<()> {
        let judge = |role: &str| client.require_undenied(backend, IdentityAction::AssumeRoleWithWebIdentity, role);
        token.roles.retain(|[role, _]| judge(role).is_ok());
        if token.roles.is_empty() {
            judge(self.role.unwrap_or_default())?;
        }
        Ok(())
    }

    fn takes_policies_of_groups(&self, who: &WebIdentity) -> bool {
        self.role.is_none() && who.provider.config.groups_name_policies
    }

    fn why_untrusted(&self, who: &WebIdentity, names: &[(String, u64)]) -> String {
        let names: Vec<&str> = names.iter().map(|(name, _)| name.as_str()).collect();
        let groups = match names.len() {
            1 => format!(" The token has no groups in its claim {}.", who.groups_claim()),
            _ if self.takes_policies_of_groups(who) => " No policy is named like one of these groups.".to_owned(),
            _ => String::new(),
        };
        format!(
            "No role{} trusts {:.1000}.{groups} An operator can change that with `holdfast role set`.",
            self.role.map(|role| format!(" named {role}")).unwrap_or_default(),
            names.join(" or "),
        )
    }

    /// Builds a session token with the requested roles that trust one of the client's `names`.
    fn token(
        &self,
        origin: KeyOrigin,
        stored: &[(String, Option<StoredRole>)],
        names: &[(String, u64)],
    ) -> SessionToken {
        let now_s = unix_ms() / 1000;
        let (mut roles, mut duration_s) = (Vec::new(), self.duration_s);
        for (name, role) in stored {
            if self.role.is_none_or(|wanted| wanted == name)
                && let Some(role) = role.as_ref().filter(|role| role.is_open(now_s))
                && let Some(stamp) = names.iter().find_map(|(who, life)| role.trust_in(who, *life))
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
            named_policies: [].into(),
            policy: None,
            details: Some(TokenDetails {
                issued_s: now_s,
                claims: None,
                denials_of: BTreeMap::new(),
            }),
        }
    }
}

/// Reports a session policy that cannot do what it says, for as long as its key is valid (rule I8). STS has no place
/// for a warning, and the search of the stored policies cannot find this one, because only the client's token holds it.
fn report_unenforced(backend: &Backend, token: &SessionToken, client: &str) {
    let policy = (token.policy.as_ref()).and_then(|text| AccessPolicy::stored(text, PolicyHolder::AccessKey).ok());
    let Some(flaw) = policy.as_ref().and_then(|policy| policy.flaws().next()) else {
        return;
    };
    let valid_for = Duration::from_secs(token.until_s.saturating_sub(unix_ms() / 1000));
    if (backend.conditions).count_for(valid_for, SESSION_POLICY_UNENFORCED, 1, format!("{client:.64}: {flaw}")) {
        warn!(
            client,
            flaw, "a temporary key has a session policy that is not fully enforced"
        );
    }
}

/// Returns the client with its key's MinIO policy translated anew: release 0.4.0 left the denials of STS out.
async fn with_current_translation(client: &ClusterClient, parent: &Caller) -> S3Result<Caller> {
    let mut judged = parent.clone();
    if let Some(policies) = &mut judged.policies {
        let key = live_key(client, parent.key_id()).await.map_err(OperationError::Read)?;
        let text = key.and_then(|key| KeyDetails::of(&key).minio_policy);
        policies.extend(text.and_then(|text| translate_for_key(&text).ok()).map(Arc::from));
    }
    Ok(judged)
}

/// The `Caller` for the holder of an ID token before it has a temporary key, with the policies that its groups name.
fn web_client(who: &WebIdentity, named: &[Arc<NamedPolicy>], source: &RequestSource) -> Caller {
    Caller {
        principal: format!("{}:{}", who.provider_name, who.subject),
        role_policies: named.to_vec(),
        claims: CarriedClaims::all_for_policies(&who.claims),
        ..Caller::anonymous(source.clone())
    }
}

/// The policies named like the ID token's groups. None is left out for lack of room, because it may have a `Deny`.
async fn policies_of_groups(backend: &Backend, who: &WebIdentity) -> S3Result<Vec<Arc<NamedPolicy>>> {
    let mut names = BTreeSet::from_iter(who.groups());
    names.retain(|name| check_policy_name(name).is_ok());
    if names.len() > GROUPS_LOOKED_UP_MAX {
        return Err(AccessDenied.because(format!(
            "The token has more than {GROUPS_LOOKED_UP_MAX} groups. Have the provider send only those that Holdfast needs."
        )));
    }
    let mut policies = Vec::new();
    for name in names {
        policies.extend(named_policy(backend, name, None).await.map_err(OperationError::Read)?);
    }
    Ok(policies)
}

/// Adds to a session token the claims that `policies` name, and as many other claims as fit.
fn with_claims(mut token: SessionToken, who: &WebIdentity, policies: &[&str]) -> S3Result<SessionToken> {
    let room = token.room_for_claims();
    let claims = CarriedClaims::select(&who.claims, policies, room).map_err(|name| {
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
