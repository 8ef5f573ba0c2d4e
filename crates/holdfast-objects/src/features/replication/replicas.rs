//! Creates, promotes and demotes replicas, and admits the cluster that fills one (rules M12, M14).
//!
//! **Invariants.** A replica belongs to the first origin that reaches it. Once it is promoted, homes refuse every write
//! of that origin, including those of requests that began earlier (rule M4).

use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_core::registry::bucket_setting_name;
use holdfast_core::replication::ChainRanking;
use holdfast_core::types::bucket::{Bucket, BucketState, Versioning};
use holdfast_core::types::ids::BucketId;
use holdfast_core::types::import::ImportState;
use holdfast_core::wire::request::ReadFault;
use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::CreateBucket;
use holdfast_s3::error::ErrorCode::{InvalidArgument, InvalidBucketState, InvalidRequest};
use holdfast_s3::portable::{ReplicaOrigin, VersionFrame};
use http::StatusCode;
use serde::{Deserialize, Serialize};
use tracing::{info, warn};

use super::enqueue::CLOCK_OFFSET_MAX_MS;
use super::target::origin_id;
use crate::access::{self, Caller, OpenBucket, WantedAction};
use crate::backend::Backend;
use crate::backend::records::documents::{read_document, write_document};
use crate::buckets::ownership::create_bucket;
use crate::buckets::versioning::{VersioningChange, change_versioning};
use crate::error::{BackendResult, OperationError, RequestError, RequestResult};
use crate::features::FeatureState;
use crate::features::imports::fence;
use crate::features::imports::state::{ORIGIN_SETTING, forget_import};
use crate::features::portable::FrameSource;
use crate::features::portable::copied_limits::without_copied_limits;
use crate::features::portable::export::{self, ExportedPage};
use crate::features::portable::receive::{ReceiveOptions, ReceivedStream, receive};
use crate::server::Operator;
use crate::storage::hidden_buckets::HiddenBucket;

/// Each server stores a replica's last contact at most this often, so that a busy origin causes few extra writes.
const CONTACT_INTERVAL_MS: u64 = 10_000;
const READS_AT_ONCE: usize = 16;
/// The longest id or bucket name of an origin, because both are stored in the registry.
const ORIGIN_TEXT_BYTES_MAX: usize = 255;

#[derive(Debug)]
pub struct ReplicaReport {
    pub bucket: String,
    /// The name of the replica's origin bucket, or `None` until an origin has made contact.
    pub origin: Option<String>,
    pub last_contact_ms: Option<u64>,
    pub is_promoted: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct OriginBinding {
    pub id: String,
    bucket: String,
    /// When the bucket was last demoted, or `None` if it has been a replica since its creation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub demoted_ms: Option<u64>,
    /// The `demoted_ms` of the last finished failback. The origin has all that clients wrote here before that time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returned_ms: Option<u64>,
    /// Whether the bucket was no replica before its demotion, so that a promotion makes it an ordinary bucket again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    was_ordinary: bool,
}

impl OriginBinding {
    fn new(id: &str, bucket: &str) -> BackendResult<Self> {
        let is_plain = |text: &str| {
            (1..=ORIGIN_TEXT_BYTES_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
        };
        if !is_plain(id) || !is_plain(bucket) {
            let message =
                format!("An origin's id and bucket must have 1 to {ORIGIN_TEXT_BYTES_MAX} visible ASCII characters.");
            return Err(InvalidArgument.because(message).into());
        }
        Ok(Self {
            id: id.to_owned(),
            bucket: bucket.to_owned(),
            ..Self::default()
        })
    }

    fn text(&self) -> Arc<str> {
        serde_json::to_string(self).unwrap_or_default().into()
    }

    /// Stores which origin a replica belongs to, if the stored value is still `former`. Returns the resulting value.
    async fn replace(self, backend: &Backend, bucket: BucketId, former: Option<&Self>) -> BackendResult<Self> {
        let (name, former, new) = (
            bucket_setting_name(bucket, ORIGIN_SETTING),
            former.map(Self::text),
            self.text(),
        );
        let edit = |old: Option<&Arc<str>>| Some(Arc::clone(old.filter(|_| old != former.as_ref()).unwrap_or(&new)));
        let stored = backend.client.change_setting(&name, edit).await?;
        Self::parse(&stored.unwrap_or(new))
    }

    fn parse(stored: &str) -> BackendResult<Self> {
        Ok(serde_json::from_str(stored).map_err(|_| ReadFault::Damaged)?)
    }

    async fn read(backend: &Backend, bucket: BucketId) -> BackendResult<Option<Self>> {
        let name = bucket_setting_name(bucket, ORIGIN_SETTING);
        let stored = backend.client.setting(&name).await?;
        stored.as_deref().map(Self::parse).transpose()
    }
}

/// When a failback has last demoted this bucket, in Unix milliseconds.
pub(super) fn last_demotion_ms(backend: &Backend, bucket: BucketId) -> Option<u64> {
    let registry = backend.client.registry();
    let stored = registry.setting(&bucket_setting_name(bucket, ORIGIN_SETTING))?;
    OriginBinding::parse(stored).ok()?.demoted_ms
}

fn contact_key(bucket: BucketId) -> String {
    format!("{bucket}/contact")
}

/// Creates a replica, which is a bucket that only another cluster can write to. Idempotent.
pub async fn create(
    backend: &Backend,
    _: Operator,
    caller: &Caller,
    name: &str,
    new: CreateBucket,
) -> RequestResult<ReplicaReport> {
    backend.require_node("replicas")?;
    if new.strict {
        return Err(RequestError::bad_request(
            "a replica cannot be strict, because it lags behind its origin",
            "choose the mode available",
        ));
    }
    HiddenBucket::Imports.create(&backend.client).await?;
    let new = CreateBucket {
        import: ImportState::Replica,
        ..new
    };
    let outcome = create_bucket(backend, caller, name, new, None).await?;
    if outcome.bucket.settings.import != ImportState::Replica {
        return Err(RequestError::refused(
            StatusCode::CONFLICT,
            "bucket_exists",
            format!("the bucket {name} exists, and only a new bucket can be a replica"),
            "choose another name, or delete that bucket first",
        ));
    }
    Ok(report(backend, &outcome.bucket).await?)
}

/// All replicas, promoted ones too, sorted by name.
pub async fn all(backend: &Backend, _: Operator) -> RequestResult<Vec<ReplicaReport>> {
    backend.require_node("replicas")?;
    let registry = backend.client.registry();
    let replicas = registry.buckets().filter(|bucket| is_or_was_replica(bucket));
    let mut buckets: Vec<Arc<Bucket>> = replicas.cloned().collect();
    buckets.sort_by(|one, other| one.name.cmp(&other.name));
    let reports = stream::iter(buckets).map(|bucket| async move { report(backend, &bucket).await });
    Ok(reports.buffered(READS_AT_ONCE).try_collect().await?)
}

/// Opens a replica to clients' writes, and closes it to its origin. Repeating it changes nothing.
pub async fn promote(backend: &Backend, _: Operator, name: &str) -> RequestResult<ReplicaReport> {
    backend.require_node("replicas")?;
    let bucket = backend.client.read_bucket(name).await?;
    let bucket = bucket.ok_or_else(|| OperationError::NoSuchBucket(name.to_owned()))?;
    if !is_or_was_replica(&bucket) {
        return Err(RequestError::refused(
            StatusCode::CONFLICT,
            "no_replica",
            format!("the bucket {name} is not a replica"),
            "run this on the cluster that has the replica; `holdfast replication status` lists them",
        ));
    }
    let last = report(backend, &bucket).await?;
    let was_ordinary =
        (OriginBinding::read(backend, bucket.settings.id).await?).is_some_and(|bound| bound.was_ordinary);
    let state = if was_ordinary {
        ImportState::Finished
    } else {
        ImportState::Promoted
    };
    fence(backend, &bucket, state).await?;
    if !last.is_promoted {
        info!(bucket = name, origin = last.origin, "a replica has been promoted");
    }
    // A failed cleanup is only logged: the promotion holds without it, and the cluster may have just lost members.
    if let Err(error) = forget_import(backend, bucket.settings.id).await {
        warn!(bucket = name, %error, "notes of a replica's unfinished parts remain; promote it again to delete them");
    }
    Ok(ReplicaReport {
        is_promoted: true,
        ..last
    })
}

/// A bucket as one end of a replication, with what a failback must know about it.
pub struct ReplicationSite {
    pub bucket: Arc<Bucket>,
    pub origin: Option<OriginBinding>,
    pub now_ms: u64,
}

pub async fn site(backend: &Backend, _: Operator, name: &str) -> RequestResult<ReplicationSite> {
    backend.require_node("replicas")?;
    let bucket = backend.client.read_bucket(name).await?;
    let bucket = bucket.ok_or_else(|| OperationError::NoSuchBucket(name.to_owned()))?;
    Ok(ReplicationSite {
        origin: OriginBinding::read(backend, bucket.settings.id).await?,
        now_ms: backend.agreed_ms(),
        bucket,
    })
}

/// Demotes a bucket to a replica of the given origin. It keeps its objects and settings. Idempotent.
pub async fn demote(
    backend: &Backend,
    operator: Operator,
    name: &str,
    origin_id: &str,
    origin_bucket: &str,
) -> RequestResult<ReplicaReport> {
    let new = OriginBinding::new(origin_id, origin_bucket)?;
    let ReplicationSite {
        bucket,
        mut origin,
        now_ms,
    } = site(backend, operator, name).await?;
    let refusal = |why: &str, advice| RequestError::conflict("not_demoted", format!("the bucket {name} {why}"), advice);
    if !bucket.settings.has_source() {
        HiddenBucket::Imports.create(&backend.client).await?;
        let new = OriginBinding {
            demoted_ms: Some(now_ms),
            returned_ms: origin.as_ref().and_then(|former| former.returned_ms),
            was_ordinary: !is_or_was_replica(&bucket),
            ..new
        };
        origin = Some(new.replace(backend, bucket.settings.id, origin.as_ref()).await?);
    }
    if origin.is_none_or(|origin| origin.id != origin_id) {
        return Err(refusal(
            "is filled from another source",
            "finish its import or restore, or promote it",
        ));
    }
    // Raising `changed_in` makes homes refuse the writes that clients began before the demotion (rule V4).
    let close = |row: &mut Bucket| {
        if !row.settings.has_source() && row.state == BucketState::Live {
            (row.settings.import, row.versions.changed_in) = (ImportState::Replica, row.settings.version + 1);
            row.versions.attributes.begin_move(now_ms);
        }
    };
    let closed = backend.client.change_bucket_everywhere(&bucket, close).await?;
    if closed.settings.import != ImportState::Replica {
        return Err(refusal("is being deleted", "try again in a minute"));
    }
    info!(
        bucket = name,
        origin = origin_bucket,
        "a bucket has been demoted to a replica"
    );
    Ok(report(backend, &closed).await?)
}

const fn is_or_was_replica(bucket: &Bucket) -> bool {
    matches!(bucket.settings.import, ImportState::Replica | ImportState::Promoted)
}

async fn report(backend: &Backend, bucket: &Bucket) -> BackendResult<ReplicaReport> {
    let (id, is_promoted) = (bucket.settings.id, bucket.settings.import == ImportState::Promoted);
    let origin = OriginBinding::read(backend, id).await?.map(|origin| origin.bucket);
    let mut last_contact_ms = None;
    if origin.is_some() && !is_promoted {
        // Ignores a failed read of the last contact, which must not keep an operator from promoting the replica.
        let read = read_document(
            backend,
            &*HiddenBucket::Imports.open(&backend.client).await?,
            &contact_key(id),
        )
        .await;
        last_contact_ms = read.unwrap_or_default();
    }
    Ok(ReplicaReport {
        bucket: bucket.name.clone(),
        origin,
        last_contact_ms,
        is_promoted,
    })
}

/// A replica, opened by a client that may replicate into it.
pub struct ReplicaAccess<'a> {
    backend: &'a Backend,
    caller: &'a Caller,
    bucket: OpenBucket,
    is_failback: bool,
}

impl<'a> ReplicaAccess<'a> {
    /// Opens a replica. The client needs `ReplicateObject` for `BUCKET/*`, which is checked before any body is read.
    pub async fn open(backend: &'a Backend, caller: &'a Caller, name: &str) -> BackendResult<Self> {
        let bucket = match access::unjudged_bucket(backend, caller, name).await? {
            Some(bucket) if is_or_was_replica(&bucket) => {
                Some(without_copied_limits(backend, bucket, caller.bucket_owner()).await?)
            }
            other => other,
        };
        let wanted = WantedAction::on_object("ReplicateObject", "*");
        access::require_replicator(backend, caller, name, bucket.as_deref(), wanted)?;
        let bucket = bucket.ok_or_else(|| OperationError::NoSuchBucket(name.to_owned()))?;
        require_replica(&bucket)?;
        Ok(Self {
            backend,
            caller,
            bucket: OpenBucket::unchecked(bucket),
            is_failback: false,
        })
    }

    /// Marks the access as that of an operator's failback, which writes in the name of the origin.
    #[must_use]
    pub fn for_failback(self, _: Operator) -> Self {
        Self {
            is_failback: true,
            ..self
        }
    }

    /// A page of the replica's versions, for a client that may list all of them.
    pub async fn list(&self, prefix: &str, after: &str) -> BackendResult<ExportedPage> {
        let (bucket, wanted) = (&self.bucket, WantedAction::list_versions("", "", 1_000));
        access::authorize(self.backend, self.caller, &bucket.name, Some(bucket), wanted)?;
        match prefix {
            "" => export::page(self.backend, bucket, "", after).await,
            _ => export::short_page(self.backend, bucket, prefix, after).await,
        }
    }

    /// Stores a whole stream of writes, and returns one receipt for each version and deletion.
    pub async fn write(&mut self, mut frames: FrameSource<'_>) -> BackendResult<ReceivedStream> {
        let VersionFrame::Origin(origin) = frames.next().await? else {
            return Err(InvalidRequest
                .because("A stream to a replica must begin with its origin.")
                .into());
        };
        let bound = self.admit_origin(&origin).await?;
        let options = ReceiveOptions {
            ranking: self.ranking(&bound, origin.read_ms).await?,
            read_ms: Some(origin.read_ms),
            rights: Some(&|key, deletes| self.require_write(key, deletes)),
            tenant: self.caller.tenant(),
            // Reports current versions only with versioning. Without it a key has one version, which no other can hide.
            reports_current: origin.has_versions && !self.is_failback,
        };
        let received = receive(self.backend, &self.bucket, frames, options).await;
        self.require_unpromoted().await?;
        let mut received = received?;
        received.end.replica = Some(origin_id(self.backend, self.bucket.settings.id));
        Ok(received)
    }

    /// Decides where received versions rank. The origin's first contact after a demotion marks the failback as finished.
    async fn ranking(&self, bound: &OriginBinding, read_ms: u64) -> BackendResult<ChainRanking> {
        let Some(since_ms) = bound.demoted_ms else {
            return Ok(ChainRanking::BelowClients);
        };
        if read_ms > self.backend.agreed_ms() + CLOCK_OFFSET_MAX_MS {
            let message = "The clock of the origin is more than a minute ahead of this cluster's. Set both clocks.";
            return Err(wrong_state(message.to_owned()));
        }
        if self.is_failback {
            return Ok(ChainRanking::Returning { since_ms });
        }
        if bound.returned_ms != bound.demoted_ms {
            let returned = OriginBinding {
                returned_ms: bound.demoted_ms,
                ..bound.clone()
            };
            returned
                .replace(self.backend, self.bucket.settings.id, Some(bound))
                .await?;
        }
        Ok(ChainRanking::Demoted { since_ms })
    }

    /// Refuses a write of this key that the client may not make. As in AWS, a delete marker counts as a deletion.
    fn require_write(&self, key: &str, deletes: bool) -> BackendResult<()> {
        let action = if deletes { "ReplicateDelete" } else { "ReplicateObject" };
        let (bucket, wanted) = (&*self.bucket, WantedAction::on_object(action, key));
        access::require_replicator(self.backend, self.caller, &bucket.name, Some(bucket), wanted)
    }

    /// Refuses a second origin, and gives the replica the versioning and the object lock that its origin has.
    async fn admit_origin(&mut self, origin: &ReplicaOrigin) -> BackendResult<OriginBinding> {
        let bound = self.bind(origin).await?;
        if bound.id != origin.id {
            return Err(wrong_state(format!(
                "The replica {} belongs to another origin, a bucket named {}. Make a new replica with `holdfast mb \
                 --replica`.",
                self.bucket.name, bound.bucket
            )));
        }
        let versioning = self.bucket.settings.versioning;
        if (origin.has_versions && !versioning.has_versions()) || (origin.has_lock && versioning != Versioning::Locked)
        {
            let change = VersioningChange {
                enabled: Some(true),
                locks: origin.has_lock,
                default_retention: None,
            };
            let changed = change_versioning(self.backend, &self.bucket, change).await?.into_row();
            let changed = without_copied_limits(self.backend, changed, self.caller.bucket_owner()).await?;
            self.bucket = OpenBucket::unchecked(changed);
        }
        self.note_contact().await;
        Ok(bound)
    }

    /// Returns the origin that the replica belongs to, and binds the replica to `origin` if it had none.
    async fn bind(&self, origin: &ReplicaOrigin) -> BackendResult<OriginBinding> {
        let id = self.bucket.settings.id;
        if let Some(bound) = OriginBinding::read(self.backend, id).await? {
            return Ok(bound);
        }
        OriginBinding::new(&origin.id, &origin.bucket)?
            .replace(self.backend, id, None)
            .await
    }

    /// Stores the time of the origin's contact. A failure is ignored, because the time only informs operators.
    async fn note_contact(&self) {
        let (backend, id, now_ms) = (self.backend, self.bucket.settings.id, unix_ms());
        {
            let mut noted = FeatureState::of(backend).replication.replica_contacts.lock();
            noted.retain(|_, at_ms| at_ms.abs_diff(now_ms) < CONTACT_INTERVAL_MS);
            if noted.contains_key(&id) {
                return;
            }
            noted.insert(id, now_ms);
        }
        if let Ok(entries) = HiddenBucket::Imports.open(&backend.client).await {
            let _ = write_document(backend, &entries, &contact_key(id), &now_ms).await;
        }
    }

    /// Refuses a request whose replica was promoted while it ran, so that the origin learns why its writes failed.
    async fn require_unpromoted(&self) -> BackendResult<()> {
        let now = self.backend.client.bucket(&self.bucket.name).await?;
        now.map_or(Ok(()), |bucket| require_replica(&bucket))
    }
}

fn require_replica(bucket: &Bucket) -> BackendResult<()> {
    let name = &bucket.name;
    match bucket.settings.import {
        ImportState::Replica => Ok(()),
        ImportState::Promoted => Err(wrong_state(format!(
            "The replica {name} has been promoted, and refuses its former origin. Move the clients to it, or run \
             `holdfast replication failback`."
        ))),
        _ => Err(wrong_state(format!(
            "The bucket {name} is not a replica. Make one with `holdfast mb --replica`."
        ))),
    }
}

fn wrong_state(message: String) -> OperationError {
    InvalidBucketState.because(message).into()
}
