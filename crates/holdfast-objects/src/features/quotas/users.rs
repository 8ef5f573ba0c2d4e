//! The quota of a user over all its buckets, its limit of buckets, and the changes of buckets that could
//! get around a quota: creating, handing over and deleting one.
//!
//! **Weak**: servers do not coordinate. Each can create one bucket too many if all do so at the same moment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_core::types::bucket::{AccessKey, Bucket, KeyState};
use holdfast_core::types::import::ImportState;
use holdfast_core::wire::request::ReadFault;
use holdfast_node::cluster::{CreateBucket, CreateBucketOutcome};
use holdfast_s3::configuration::quota::Quota;
use holdfast_s3::error::ErrorCode::InvalidRequest;
use holdfast_s3::error::ErrorCode::TooManyBuckets;
use holdfast_s3::error::ErrorReason;
use serde::{Deserialize, Serialize};

use super::count_refusal;
use super::meters::StoredUsage;
use super::usage::usage_of;
use crate::access::Caller;
use crate::access::identity::{Row, StoredUser, USER_PREFIX};
use crate::access::keys::keys_where;
use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};
use crate::features::FeatureState;
use crate::server::Operator;
use crate::storage::listing::page_of_keys;

pub(crate) const SETTING_PREFIX: &str = "user-quota/";
/// A user's default limit of buckets. Every server holds all buckets in memory, and a listing reads them all.
const BUCKETS_DEFAULT: u64 = 1_000;
/// A user's default limit of access keys: enough for each of a team's programs, and to replace them one by one.
const KEYS_DEFAULT: u64 = 20;
/// How long to wait for the last deletions to reach the slowest home, before the object count is trusted.
const COUNT_LAG: Duration = Duration::from_secs(1);

/// The stored limits of a user. `None` means no limit on data, and the default limit on buckets and keys.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct UserQuota {
    pub bytes: Option<u64>,
    pub objects: Option<u64>,
    pub buckets: Option<u64>,
    /// The user's default limit of buckets. It is fixed when a user with at least half of [`BUCKETS_DEFAULT`] asks for
    /// another bucket, so a user who had more before there was a limit has room to grow.
    pub default_buckets: Option<u64>,
    /// With this many access keys, the user cannot create another itself. 0: only operators manage its keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<u64>,
}

impl UserQuota {
    pub(crate) const fn on_data(self) -> Quota {
        Quota {
            bytes: self.bytes,
            objects: self.objects,
        }
    }

    pub fn buckets_max(self, owned: usize) -> u64 {
        let limit = self.buckets.or(self.default_buckets);
        limit.unwrap_or_else(|| BUCKETS_DEFAULT.max(2 * owned as u64))
    }

    pub fn keys_max(self) -> u64 {
        self.keys.unwrap_or(KEYS_DEFAULT)
    }

    pub(crate) fn parse(stored: Option<&Arc<str>>) -> BackendResult<Self> {
        let quota = stored.map_or_else(|| Ok(Self::default()), |text| serde_json::from_str(text));
        Ok(quota.map_err(|_| ReadFault::Damaged)?)
    }
}

/// A user with its limits and what it stores.
pub struct UserUsage {
    pub name: Arc<str>,
    pub quota: UserQuota,
    pub buckets: usize,
    /// What the user's buckets store, or `None` if one of them cannot be measured.
    pub used: Option<StoredUsage>,
}

/// Users by name, with their buckets.
pub type UserBuckets = BTreeMap<Arc<str>, Vec<Arc<Bucket>>>;

pub fn by_user(buckets: impl IntoIterator<Item = Arc<Bucket>>) -> UserBuckets {
    let mut users = UserBuckets::new();
    for bucket in buckets {
        if let Some(user) = bucket.access.ownership.user.clone() {
            users.entry(user).or_default().push(bucket);
        }
    }
    users
}

fn is_of(bucket: &Bucket, user: &str) -> bool {
    bucket.access.ownership.user.as_deref() == Some(user)
}

fn too_many_buckets(user: &str, buckets_max: u64) -> OperationError {
    count_refusal("buckets");
    let message = format!(
        "The user {user} may have at most {buckets_max} buckets. Delete one, or ask the operator to run `holdfast user \
         set {user} --max-buckets COUNT`."
    );
    TooManyBuckets.because(message).into()
}

pub(crate) async fn user_quota(backend: &Backend, user: &str) -> BackendResult<UserQuota> {
    let stored = backend.client.setting(&[SETTING_PREFIX, user].concat()).await?;
    UserQuota::parse(stored.as_ref())
}

pub(crate) async fn change_user_quota(
    backend: &Backend,
    user: &str,
    change: impl Fn(UserQuota) -> UserQuota + Sync,
) -> BackendResult<()> {
    let replace = |stored: Option<&Arc<str>>| {
        let new = change(UserQuota::parse(stored).unwrap_or_default());
        let text = serde_json::to_string(&new).ok();
        text.filter(|_| new != UserQuota::default()).map(Arc::from)
    };
    backend
        .client
        .change_setting(&[SETTING_PREFIX, user].concat(), replace)
        .await?;
    Ok(())
}

/// Replaces a user's limits on data and buckets, and keeps its limit on access keys.
pub async fn set_user_quota(backend: &Backend, _: Operator, user: &str, new: UserQuota) -> BackendResult<()> {
    let change = |old: UserQuota| UserQuota {
        default_buckets: old.default_buckets,
        keys: old.keys,
        ..new
    };
    change_user_quota(backend, user, change).await
}

/// The buckets of a user. A node has them in memory, and a gateway reads them from the nodes.
pub(crate) async fn buckets_of(backend: &Backend, user: &str) -> BackendResult<Vec<Arc<Bucket>>> {
    if backend.server.node().is_none() {
        return confirmed_buckets_of(backend, user).await;
    }
    let registry = backend.client.registry();
    Ok(registry
        .buckets()
        .filter(|bucket| is_of(bucket, user))
        .cloned()
        .collect())
}

async fn confirmed_buckets_of(backend: &Backend, user: &str) -> BackendResult<Vec<Arc<Bucket>>> {
    let mut buckets = backend.client.buckets().await?;
    buckets.retain(|bucket| is_of(bucket, user));
    Ok(buckets)
}

/// Every user that has a row, a key, a bucket or a quota, unless it was deleted.
pub async fn all_users(backend: &Backend) -> BackendResult<UserBuckets> {
    let mut users = by_user(backend.client.buckets().await?);
    let is_of_user = |key: &AccessKey| key.user.is_some() && key.state != KeyState::Deleted;
    for key in keys_where(backend, &is_of_user).await? {
        if let Some(user) = key.user {
            users.entry(user).or_default();
        }
    }
    for (name, _) in backend.client.leased_settings(SETTING_PREFIX).await? {
        if let Some(user) = name.strip_prefix(SETTING_PREFIX) {
            users.entry(user.into()).or_default();
        }
    }
    for (name, text) in backend.client.leased_settings(USER_PREFIX).await? {
        let user = &name[USER_PREFIX.len()..];
        if Row::<StoredUser>::decode(Some(&*text))?.live().is_some() {
            users.entry(user.into()).or_default();
        } else {
            users.remove(user);
        }
    }
    Ok(users)
}

pub async fn user_usage(backend: &Backend, name: Arc<str>, buckets: Vec<Arc<Bucket>>) -> BackendResult<UserUsage> {
    Ok(UserUsage {
        quota: user_quota(backend, &name).await?,
        used: usage_of(backend, &buckets).await,
        buckets: buckets.len(),
        name,
    })
}

async fn fix_buckets_max(backend: &Backend, user: &str, owned: usize) -> BackendResult<u64> {
    let quota = user_quota(backend, user).await?;
    let buckets_max = quota.buckets_max(owned);
    if quota.buckets.or(quota.default_buckets).is_none() && owned as u64 >= BUCKETS_DEFAULT / 2 {
        let fix = |old: UserQuota| UserQuota {
            default_buckets: old.default_buckets.or(Some(buckets_max)),
            ..old
        };
        change_user_quota(backend, user, fix).await?;
    }
    Ok(buckets_max)
}

/// Creates a bucket if its user may have another one, or returns the existing one.
pub(crate) async fn create_within_limit(
    backend: &Backend,
    user: Arc<str>,
    name: &str,
    new: CreateBucket,
) -> BackendResult<CreateBucketOutcome> {
    let turn = FeatureState::of(backend).usage_meters.new_buckets.of(user.clone());
    let _turn = turn.lock().await;
    let owned = buckets_of(backend, &user).await?.len();
    let buckets_max = fix_buckets_max(backend, &user, owned).await?;
    if owned as u64 >= buckets_max {
        if let Some(bucket) = backend.client.bucket(name).await? {
            return Ok(CreateBucketOutcome {
                bucket,
                created: false,
                coordinator: backend.server.view().node,
            });
        }
        // Recounts by a confirmed read before refusing, because this node may have missed a bucket's deletion.
        if confirmed_buckets_of(backend, &user).await?.len() as u64 >= buckets_max {
            return Err(too_many_buckets(&user, buckets_max));
        }
    }
    Ok(backend.client.create_bucket(name, new).await?)
}

/// Refuses to give a user a bucket that its limits have no room for.
pub(crate) async fn require_room_for_bucket(backend: &Backend, bucket: &Bucket, user: &str) -> BackendResult<()> {
    if is_of(bucket, user) {
        return Ok(());
    }
    let owned = confirmed_buckets_of(backend, user).await?;
    let buckets_max = fix_buckets_max(backend, user, owned.len()).await?;
    if owned.len() as u64 >= buckets_max {
        return Err(too_many_buckets(user, buckets_max));
    }
    let quota = user_quota(backend, user).await?.on_data();
    if quota.has_limit() {
        let used = usage_of(backend, &owned).await;
        let added = usage_of(backend, &[Arc::new(bucket.clone())]).await;
        let (used, added) = used.zip(added).ok_or(ReadFault::TimedOut { needed: 1, answered: 0 })?;
        quota.check("The new owner's", used.total(), added.total())?;
    }
    Ok(())
}

/// Refuses a bucket's deletion that would evade a quota, unless an operator asks for it: a new bucket of that name
/// would have no quota. Also refuses a bucket whose source may have objects that are not here yet (rule M9).
pub async fn require_deletable(backend: &Backend, caller: &Caller, bucket: &Bucket) -> BackendResult<()> {
    if bucket.settings.has_source() {
        let name = &bucket.name;
        let (state, command) = match bucket.settings.import {
            ImportState::Replica => ("a replica", "replication promote"),
            ImportState::Restoring => ("being restored", "restore --abandon --bucket"),
            _ => ("being imported", "import finish --abandon --bucket"),
        };
        let message = format!("The bucket is {state}. End that first, with `holdfast {command} {name}`.");
        return Err(InvalidRequest.because(message).into());
    }
    if caller.manages_keys {
        return Ok(());
    }
    let refusal = |why: &str| {
        let name = &bucket.name;
        let message = format!("the bucket {name} {why}, so only an operator such as the root key may delete it");
        Err(OperationError::denied(ErrorReason::BucketProtected, message))
    };
    let quota = backend.rules_of::<Quota>(bucket).await?;
    if quota.is_some_and(|quota| quota.has_limit()) {
        return refusal("has a quota");
    }
    if let Some(user) = &bucket.access.ownership.user
        && user_quota(backend, user).await?.on_data().has_limit()
        && holds_only_siblings(backend, bucket).await?
    {
        return refusal("holds versions behind concurrent deletions, which count against its owner's quota");
    }
    Ok(())
}

/// Whether all values in the bucket are siblings hidden behind concurrent deletions. Such a bucket lists as empty
/// and could be deleted, but its bytes would stay on the disks uncounted.
async fn holds_only_siblings(backend: &Backend, bucket: &Bucket) -> BackendResult<bool> {
    if backend.client.count(bucket.settings).await?.objects == 0
        || !page_of_keys(&backend.client, bucket, "", "").await?.entries.is_empty()
    {
        return Ok(false);
    }
    tokio::time::sleep(COUNT_LAG).await;
    Ok(backend.client.count(bucket.settings).await?.objects > 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::BackendConfig;
    use crate::features;
    use crate::server::MemoryNode;

    #[tokio::test(start_paused = true)]
    async fn the_default_limit_leaves_room_for_a_user_who_had_more_buckets_and_then_stays() {
        let backend = features::new_backend(MemoryNode::start("key", "secret"), &BackendConfig::default());
        for (user, owned, buckets_max) in [
            ("new", 0, 1_000),
            ("new", 500, 1_000),
            ("new", 1_000, 1_000),
            ("old", 3_000, 6_000),
            ("old", 6_000, 6_000),
        ] {
            assert_eq!(
                fix_buckets_max(&backend, user, owned).await,
                Ok(buckets_max),
                "{user} {owned}"
            );
        }
        for (buckets, buckets_max) in [(Some(7), 7), (None, 1_000)] {
            let quota = UserQuota {
                buckets,
                ..UserQuota::default()
            };
            set_user_quota(&backend, Operator::CHECKED, "new", quota).await.unwrap();
            assert_eq!(fix_buckets_max(&backend, "new", 1_000).await, Ok(buckets_max));
        }
    }
}
