//! Judges every request of every front end by the policies of its key and its bucket.
//!
//! A `Deny` in either policy refuses. Otherwise an `Allow` in either is enough, and a key without a
//! policy allows itself everything.
//!
//! **Invariant**: a front end gets a bucket only by saying who wants to do what with it. A refusal is
//! the same whether or not the bucket exists.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, PoisonError, RwLock};

use holdfast_core::bucket::{AccessKey, Bucket, BucketAccess};
use holdfast_core::request::ReadFault;
use holdfast_s3::error::ErrorCode;
use holdfast_s3::policy::public_access::PublicAccessBlock;
use holdfast_s3::policy::{AccessPolicy, ListingScope, Permission, PolicyHolder, PolicyRequest};
use http::header::{REFERER, USER_AGENT};
use http::{HeaderMap, HeaderValue};
use tracing::warn;

use super::{Backend, BackendResult, OperationError};
use crate::clock::now_ms;

/// Parsed policies that are kept. Beyond this number all are parsed again.
const POLICIES_KEPT_MAX: usize = 4_096;

/// The client of a request.
#[derive(Clone, Default, Debug)]
pub struct Caller {
    /// An access key id, or `admin`. Empty: the request is not signed.
    pub principal: String,
    /// An access key may have the id `admin`, too.
    pub is_admin_token: bool,
    /// Whether it may manage access keys, mark members and repair nodes.
    pub manages_keys: bool,
    /// The user to whose buckets it is limited.
    pub user: Option<Arc<str>>,
    /// The names of the roles that it has assumed.
    pub roles: Vec<Arc<str>>,
    /// Its own policies, of which one must allow a request. `None`: it needs none.
    pub policies: Option<Vec<Arc<str>>>,
    /// The policy of a temporary key, which must allow every request, too.
    pub session_policy: Option<Arc<str>>,
    /// The policy of the key that assumed its role. Only what that denies counts.
    pub denying_policy: Option<Arc<str>>,
    pub source: RequestSource,
}

/// Where a request came from, for the conditions of policies.
#[derive(Clone, Default, Debug)]
pub struct RequestSource {
    address: Option<IpAddr>,
    is_tls: bool,
    referer: Option<HeaderValue>,
    user_agent: Option<HeaderValue>,
}

impl RequestSource {
    /// The client's address, if others on the network can read what it sends.
    pub(crate) fn plain_remote_address(&self) -> Option<IpAddr> {
        self.address
            .filter(|address| !self.is_tls && !address.to_canonical().is_loopback())
    }

    /// Address and TLS are those of the connection. Any client could forge `X-Forwarded-For`.
    pub fn new(address: IpAddr, is_tls: bool, headers: &HeaderMap) -> Self {
        Self {
            address: Some(address),
            is_tls,
            referer: headers.get(REFERER).cloned(),
            user_agent: headers.get(USER_AGENT).cloned(),
        }
    }
}

/// What a client wants to do in a bucket.
#[derive(Clone, Copy, Debug)]
pub struct WantedAction<'a> {
    /// As policies name it, without `s3:`.
    pub action: &'static str,
    /// Empty for an action on the bucket itself.
    pub key: &'a str,
    pub listing: Option<ListingScope<'a>>,
}

impl<'a> WantedAction<'a> {
    pub const fn on_object(action: &'static str, key: &'a str) -> Self {
        Self {
            action,
            key,
            listing: None,
        }
    }

    pub const fn on_bucket(action: &'static str) -> Self {
        Self::on_object(action, "")
    }

    pub const fn get(key: &'a str) -> Self {
        Self::on_object("GetObject", key)
    }

    pub const fn put(key: &'a str) -> Self {
        Self::on_object("PutObject", key)
    }

    pub const fn delete(key: &'a str) -> Self {
        Self::on_object("DeleteObject", key)
    }

    pub const fn list(prefix: &'a str, delimiter: &'a str, keys_max: u64) -> Self {
        Self {
            listing: Some(ListingScope {
                prefix,
                delimiter,
                keys_max,
            }),
            ..Self::on_bucket("ListBucket")
        }
    }

    fn resource(&self, bucket: &str) -> String {
        if self.key.is_empty() {
            bucket.to_owned()
        } else {
            [bucket, "/", self.key].concat()
        }
    }
}

impl Caller {
    /// The client that has proved to have this key.
    pub fn of_key(key: &AccessKey, is_root: bool, source: RequestSource) -> Self {
        Self {
            principal: key.id.clone(),
            manages_keys: is_root,
            user: key.user.clone(),
            policies: key.policy.clone().map(|policy| vec![policy]),
            source,
            ..Self::default()
        }
    }

    fn request<'a>(&'a self, wanted: WantedAction<'a>, resource: &'a str) -> PolicyRequest<'a> {
        let text = |value: &'a Option<HeaderValue>| str::from_utf8(value.as_ref()?.as_bytes()).ok();
        PolicyRequest {
            principal: (!self.principal.is_empty()).then_some(&self.principal),
            action: wanted.action,
            resource,
            listing: wanted.listing,
            source: self.source.address,
            is_tls: self.source.is_tls,
            now_s: now_ms() / 1_000,
            referer: text(&self.source.referer),
            user_agent: text(&self.source.user_agent),
        }
    }

    fn denied(&self, bucket: &str, wanted: WantedAction<'_>) -> OperationError {
        let who = if self.principal.is_empty() {
            "a request that is not signed"
        } else {
            &self.principal
        };
        OperationError::Denied(format!(
            "{who} may not s3:{} on arn:aws:s3:::{}",
            wanted.action,
            wanted.resource(bucket)
        ))
    }
}

/// Parsed policies by their text. No text is valid for both a key and a bucket.
#[derive(Default)]
pub(super) struct PolicyCache(RwLock<HashMap<Arc<str>, Arc<AccessPolicy>>>);

impl PolicyCache {
    /// A stored policy that cannot be parsed is one of a newer release. It allows nothing here.
    fn get(&self, text: &Arc<str>, holder: PolicyHolder<'_>) -> BackendResult<Arc<AccessPolicy>> {
        if let Some(policy) = self.0.read().unwrap_or_else(PoisonError::into_inner).get(text) {
            return Ok(Arc::clone(policy));
        }
        let policy = Arc::new(AccessPolicy::parse(text, holder).map_err(|_| ReadFault::Damaged)?);
        let mut kept = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if kept.len() >= POLICIES_KEPT_MAX {
            kept.clear();
        }
        kept.insert(Arc::clone(text), Arc::clone(&policy));
        Ok(policy)
    }

    fn of_key(&self, caller: &Caller) -> BackendResult<Option<Vec<Arc<AccessPolicy>>>> {
        let parse = |texts: &Vec<Arc<str>>| {
            texts
                .iter()
                .map(|text| self.get(text, PolicyHolder::AccessKey))
                .collect()
        };
        caller.policies.as_ref().map(parse).transpose()
    }

    fn of_bucket(&self, bucket: &Bucket) -> BackendResult<Option<Arc<AccessPolicy>>> {
        bucket
            .access
            .policy
            .as_ref()
            .map(|text| self.get(text, PolicyHolder::Bucket(&bucket.name)))
            .transpose()
    }
}

fn block_of(access: &BucketAccess) -> PublicAccessBlock {
    PublicAccessBlock(access.public_access_block.unwrap_or(0))
}

impl Backend {
    /// The bucket of this name, if the client may do this in it.
    pub async fn bucket(&self, caller: &Caller, name: &str, wanted: WantedAction<'_>) -> BackendResult<Arc<Bucket>> {
        let bucket = if caller.principal.is_empty() {
            self.client.bucket_for_stranger(name).await?
        } else {
            self.client.bucket(name).await?
        };
        self.authorize(caller, name, bucket.as_deref(), wanted)?;
        bucket.ok_or_else(|| OperationError::NoSuchBucket(name.to_owned()))
    }

    /// The same for a request that deletes several keys, with the judgement on each. If the client may
    /// delete none, the whole request is refused.
    pub async fn bucket_for_deletions(
        &self,
        caller: &Caller,
        name: &str,
        keys: &[&str],
    ) -> BackendResult<(Arc<Bucket>, Vec<BackendResult<()>>)> {
        let bucket = self.client.bucket(name).await?;
        let judge = |key: &&str| self.authorize(caller, name, bucket.as_deref(), WantedAction::delete(key));
        let judged: Vec<_> = keys.iter().map(judge).collect();
        if !judged.iter().any(Result::is_ok) {
            return Err(caller.denied(name, WantedAction::delete(keys.first().unwrap_or(&""))));
        }
        Ok((
            bucket.ok_or_else(|| OperationError::NoSuchBucket(name.to_owned()))?,
            judged,
        ))
    }

    fn authorize(
        &self,
        caller: &Caller,
        name: &str,
        bucket: Option<&Bucket>,
        wanted: WantedAction<'_>,
    ) -> BackendResult<()> {
        match self.permission(caller, name, bucket, wanted)? {
            Permission::Allowed => Ok(()),
            Permission::Unstated | Permission::Denied => Err(caller.denied(name, wanted)),
        }
    }

    fn permission(
        &self,
        caller: &Caller,
        name: &str,
        bucket: Option<&Bucket>,
        wanted: WantedAction<'_>,
    ) -> BackendResult<Permission> {
        // No policy can lock the operator out of changing it.
        if caller.manages_keys && wanted.action.ends_with("BucketPolicy") {
            return Ok(Permission::Allowed);
        }
        let of_key = self.policies.of_key(caller)?;
        let of_bucket = bucket.map_or(Ok(None), |bucket| self.policies.of_bucket(bucket))?;
        let is_signed = !caller.principal.is_empty();
        let without_policies = if is_signed && of_key.is_none() {
            Permission::Allowed
        } else {
            Permission::Unstated
        };
        if of_key.is_none() && of_bucket.is_none() && caller.session_policy.is_none() && caller.denying_policy.is_none()
        {
            return Ok(without_policies);
        }
        if !is_signed && !matches!(wanted.action, "GetObject" | "ListBucket" | "GetBucketLocation") {
            return Ok(Permission::Denied);
        }
        let resource = wanted.resource(name);
        let request = caller.request(wanted, &resource);
        if let Some(text) = &caller.denying_policy
            && self.policies.get(text, PolicyHolder::AccessKey)?.permission(&request) == Permission::Denied
        {
            return Ok(Permission::Denied);
        }
        if let Some(text) = &caller.session_policy {
            let by_session = self.policies.get(text, PolicyHolder::AccessKey)?.permission(&request);
            if by_session != Permission::Allowed {
                return Ok(by_session);
            }
        }
        let by_key = of_key
            .iter()
            .flatten()
            .map(|policy| policy.permission(&request))
            .max()
            .unwrap_or(without_policies);
        let Some(policy) = of_bucket else { return Ok(by_key) };
        let is_restricted = bucket.is_some_and(|bucket| block_of(&bucket.access).restricts_public_buckets());
        Ok(match policy.permission(&request) {
            Permission::Allowed if is_restricted && policy.is_public() => by_key,
            by_bucket => by_key.max(by_bucket),
        })
    }

    /// Refuses a client that may not create a bucket. Returns the bucket if it exists and the client
    /// may only use it: tools such as rclone create their bucket before every upload.
    pub(super) async fn authorize_creation(&self, caller: &Caller, name: &str) -> BackendResult<Option<Arc<Bucket>>> {
        let wanted = WantedAction::on_bucket("CreateBucket");
        // If the registry cannot be read, the creation will say so.
        let existing = self.client.bucket(name).await.unwrap_or(None);
        let is_its_own = self
            .policies
            .of_key(caller)?
            .iter()
            .flatten()
            .any(|policy| policy.opens_bucket(&caller.request(wanted, name)));
        match self.permission(caller, name, existing.as_deref(), wanted)? {
            Permission::Allowed => Ok(None),
            Permission::Unstated if is_its_own && existing.is_some() => Ok(existing),
            _ => Err(caller.denied(name, wanted)),
        }
    }

    /// All buckets. A key without `ListAllMyBuckets` gets those that its policy names or that it may list.
    pub async fn visible_buckets(&self, caller: &Caller) -> BackendResult<Vec<Arc<Bucket>>> {
        let wanted = WantedAction::on_bucket("ListAllMyBuckets");
        let policy = match (
            self.permission(caller, "", None, wanted)?,
            self.policies.of_key(caller)?,
        ) {
            (Permission::Allowed, _) => return Ok(self.client.buckets().await?),
            (Permission::Unstated, Some(policy)) => policy,
            _ => return Err(caller.denied("*", wanted)),
        };
        let mut buckets = self.client.buckets().await?;
        buckets.retain(|bucket| {
            policy
                .iter()
                .any(|policy| policy.opens_bucket(&caller.request(wanted, &bucket.name)))
                || self
                    .authorize(
                        caller,
                        &bucket.name,
                        Some(bucket),
                        WantedAction::on_bucket("ListBucket"),
                    )
                    .is_ok()
        });
        Ok(buckets)
    }

    /// Whether the bucket's policy allows something to strangers.
    pub fn has_public_policy(&self, bucket: &Bucket) -> bool {
        self.policies
            .of_bucket(bucket)
            .is_ok_and(|policy| policy.is_some_and(|policy| policy.is_public()))
    }

    /// Replaces or removes the policy of a bucket.
    pub async fn set_bucket_policy(&self, bucket: &Bucket, text: Option<&str>) -> BackendResult<()> {
        let parsed = text
            .map(|text| AccessPolicy::parse(text, PolicyHolder::Bucket(&bucket.name)))
            .transpose();
        let parsed = parsed.map_err(OperationError::Invalid)?;
        // A `Deny` for the name of a key, or for a mistyped id, would stop no client.
        for id in parsed.as_ref().map(AccessPolicy::named_keys).unwrap_or_default() {
            if self.client.access_key(&id).await?.is_none() {
                let message = format!("Invalid principal in policy: no access key has the id {id:.128}.");
                return Err(OperationError::Invalid(ErrorCode::MalformedPolicy.because(message)));
            }
        }
        let is_public = parsed.is_some_and(|policy| policy.is_public());
        let is_blocked = |access: &BucketAccess| is_public && block_of(access).blocks_public_policy();
        let change = |access: &mut BucketAccess| {
            if !is_blocked(access) {
                access.policy = text.map(Arc::from);
            }
        };
        if is_blocked(&self.client.change_bucket_access(bucket, change).await?) {
            return Err(OperationError::Denied(
                "the policy is public, and the bucket's public access block has BlockPublicPolicy".into(),
            ));
        }
        if is_public {
            warn!(
                bucket = bucket.name,
                "this bucket has a public policy now; delete the policy if that is not meant"
            );
        }
        Ok(())
    }
}
