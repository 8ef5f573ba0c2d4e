//! Creates a bucket from its definition in a backup, and lets clients in when its versions are stored (rules M4, M9).
//!
//! **Invariants.** Every step may be repeated. A bucket belongs to the first restore that claims it, and counts as
//! finished only if that restore has said so. Configurations that act by themselves are applied only on request.

use std::sync::Arc;

use holdfast_core::registry::{IDENTITY_TOMBSTONE, N_DEFAULT, Registry, bucket_setting_name};
use holdfast_core::types::bucket::{Bucket, BucketAccess, Versioning};
use holdfast_core::types::import::ImportState;
use holdfast_node::cluster::CreateBucket;
use holdfast_s3::configuration::encryption::ENCRYPTION;
use holdfast_s3::configuration::lifecycle::LifecycleRules;
use holdfast_s3::configuration::notification::{NOTIFICATION, NotificationRules};
use holdfast_s3::configuration::replication::REPLICATION;
use holdfast_s3::configuration::{BucketConfiguration, ConfigurationKind, KINDS};
use holdfast_s3::encoding::time::parse_iso_date_ms;
use holdfast_s3::error::ErrorCode::KmsNotFound;
use holdfast_s3::model::acl::Acl;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tracing::info;

use super::catalog::is_self_acting;
use super::definition::BucketDefinition;
use super::format::{ClusterIdentity, invalid_document};
use super::translation::Translation;
use crate::access::identity::USER_PREFIX;
use crate::access::keys::require_tenant;
use crate::access::past_views::{RESTORE_SETTING, RestoredPast};
use crate::access::{Caller, OpenBucket};
use crate::backend::Backend;
use crate::backend::oidc::parse_setting;
use crate::buckets::versioning::check_new_bucket;
use crate::error::{BackendResult, OperationError, RequestError, RequestResult};
use crate::features::events::rules::AWS_FORM_SETTING;
use crate::features::events::rules::receiver_of;
use crate::features::events::webhooks;
use crate::features::imports::fence;
use crate::features::imports::state::forget_import;
use crate::features::replication::rules::change_replication;
use crate::server::Operator;
use crate::storage::hidden_buckets::HiddenBucket;

const SOURCE_BYTES_MAX: usize = 1024;

pub struct BucketRestore {
    /// Identifies the backup and the bucket in it that is restored.
    pub source: String,
    pub definition: BucketDefinition,
    pub activate: Vec<String>,
    pub dry_run: bool,
}

#[derive(Default, Debug)]
pub struct RestoreOutcome {
    pub is_continued: bool,
    pub is_finished: bool,
    pub inactive: Vec<String>,
    pub warnings: Vec<String>,
}

/// The setting that ties a bucket to its restore. It stays as long as the bucket, so that a restore of many buckets
/// can skip those that it has finished.
#[derive(Clone, Default, Serialize, Deserialize)]
struct RestoreClaim {
    source: String,
    /// The kinds of the backup's configurations that act by themselves, and that a restore therefore leaves inactive.
    withheld: Vec<String>,
    is_abandoned: bool,
    #[serde(flatten)]
    past: RestoredPast,
}

impl RestoreClaim {
    fn setting_of(bucket: &Bucket) -> String {
        bucket_setting_name(bucket.settings.id, RESTORE_SETTING)
    }

    async fn read(backend: &Backend, bucket: &Bucket) -> BackendResult<Option<Self>> {
        let stored = backend.client.confirmed_setting(&Self::setting_of(bucket)).await?;
        Ok(stored.as_deref().map(parse_setting).transpose()?)
    }

    /// The kinds of configuration that the restore has left inactive, and that the bucket still lacks.
    async fn inactive(&self, backend: &Backend, bucket: &Bucket) -> BackendResult<Vec<String>> {
        let mut inactive = Vec::new();
        for kind in KINDS {
            if self.withheld.iter().any(|name| name == kind.name)
                && backend.configuration_document(bucket, kind).await?.is_none()
            {
                inactive.push(kind.name.to_owned());
            }
        }
        Ok(inactive)
    }
}

/// Begins or continues the restore of a bucket, or activates configurations after its end.
pub async fn start(
    backend: &Backend,
    _: Operator,
    caller: &Caller,
    name: &str,
    mut asked: BucketRestore,
) -> RequestResult<RestoreOutcome> {
    backend.require_node("backups")?;
    asked.check()?;
    let new = asked.definition.new_bucket();
    check_new_bucket(backend, &new)?;
    let mut warnings = translate(backend, name, &mut asked.definition).await?;
    let definition = &asked.definition;
    let kinds = definition.configurations().filter(|(kind, _)| is_self_acting(kind));
    let claim = RestoreClaim {
        source: asked.source.clone(),
        withheld: kinds.map(|(kind, _)| kind.name.to_owned()).collect(),
        is_abandoned: false,
        past: restored_past(backend, &asked.source, definition)?,
    };
    let existing = backend.client.read_bucket(name).await?;
    if let Some(bucket) = &existing {
        require_own(bucket, RestoreClaim::read(backend, bucket).await?, &claim, &new)?;
        if bucket.settings.import == ImportState::Finished {
            return activate(backend, caller, bucket, &asked, &claim).await;
        }
    }
    if !asked.activate.is_empty() {
        let message = format!("the restore of {name} is not finished, so its configurations cannot be activated");
        return Err(RequestError::conflict(
            "restore_unfinished",
            message,
            "finish the restore first",
        ));
    }
    warnings.extend(review(backend, name, definition).await?);
    if !asked.dry_run {
        let bucket = create(backend, name, &new, &claim).await?;
        let configured = configure(backend, &bucket, definition).await;
        configured.map_err(|error| RequestError::from(error).unfinished("repeat the restore"))?;
        info!(bucket = name, continued = existing.is_some(), "a restore has begun");
    }
    Ok(RestoreOutcome {
        is_continued: existing.is_some(),
        is_finished: false,
        inactive: claim.withheld,
        warnings,
    })
}

/// The times that tell keys which see the past what a bucket lacks if it is restored now.
fn restored_past(backend: &Backend, source: &str, definition: &BucketDefinition) -> BackendResult<RestoredPast> {
    // The source begins with the backup's id, which is `DATE-TIME-RANDOM`. Other clients may send any text.
    let mut fields = source.split('-');
    let time = fields.next().zip(fields.next());
    let backup_ms = time.and_then(|(date, time)| parse_iso_date_ms(&format!("{date}T{time}Z")));
    let document = definition.configuration(LifecycleRules::KIND);
    let rules = document
        .map(|text| backend.parsed::<LifecycleRules>(text.into()))
        .transpose()?;
    let (restored_ms, day_ms) = (backend.agreed_ms(), backend.lifecycle_day_ms);
    let kept_since =
        |rules: Arc<LifecycleRules>| rules.versions_kept_since_ms(|_| true, backup_ms.unwrap_or(restored_ms), day_ms);
    Ok(RestoredPast {
        restored_ms: Some(restored_ms),
        backup_ms,
        kept_since_ms: rules.and_then(kept_since),
    })
}

/// Ends a restore: lets clients use the bucket, and makes every home refuse the restore's late writes (rule M4).
pub async fn finish(backend: &Backend, _: Operator, name: &str, abandons: bool) -> RequestResult<RestoreOutcome> {
    backend.require_node("backups")?;
    let bucket = backend.client.read_bucket(name).await?;
    let bucket = bucket.ok_or_else(|| OperationError::NoSuchBucket(name.to_owned()))?;
    let is_restoring = bucket.settings.import == ImportState::Restoring;
    let claim = match RestoreClaim::read(backend, &bucket).await? {
        claim if is_restoring && abandons => {
            // Marks the restore as abandoned before the fence, so that a partial bucket never counts as restored.
            let claim = RestoreClaim {
                is_abandoned: true,
                ..claim.unwrap_or_default()
            };
            let (setting, value) = (RestoreClaim::setting_of(&bucket), Arc::from(json!(claim).to_string()));
            let mark = |_: Option<&Arc<str>>| Some(Arc::clone(&value));
            backend.client.change_setting(&setting, mark).await?;
            claim
        }
        Some(claim) if claim.is_abandoned && !abandons => return Err(abandoned(name)),
        Some(claim) => claim,
        None => {
            let message = format!("no restore has begun in the bucket {name}");
            return Err(RequestError::conflict(
                "no_restore",
                message,
                "check the name of the bucket",
            ));
        }
    };
    // Finishing a restore again repeats the fence, as the first attempt may have failed before every server knew of it.
    let bucket = fence(backend, &bucket, ImportState::Finished).await?;
    if is_restoring {
        info!(bucket = name, abandoned = claim.is_abandoned, "a restore has ended");
    }
    forget_import(backend, bucket.settings.id).await?;
    let incomplete =
        format!("{name} may lack objects, and clients can use it now; delete it with `holdfast rb --force`");
    Ok(RestoreOutcome {
        is_continued: true,
        is_finished: !claim.is_abandoned,
        inactive: claim.inactive(backend, &bucket).await?,
        warnings: Vec::from_iter(claim.is_abandoned.then_some(incomplete)),
    })
}

impl BucketRestore {
    fn check(&self) -> RequestResult<()> {
        if !(1..=SOURCE_BYTES_MAX).contains(&self.source.len()) {
            return Err(RequestError::bad_request(
                format!("`source` must have 1 to {SOURCE_BYTES_MAX} bytes"),
                "name the backup and its bucket in it",
            ));
        }
        let is_withheld = |name: &str| KINDS.iter().any(|kind| kind.name == name && is_self_acting(kind));
        match self.activate.iter().find(|name| !is_withheld(name)) {
            Some(kind) => Err(RequestError::bad_request(
                format!("{kind:.64} is no configuration that a restore leaves inactive"),
                "activate lifecycle, notification or replication",
            )),
            None => Ok(()),
        }
    }
}

/// Refuses an existing bucket unless it belongs to this restore.
fn require_own(
    bucket: &Bucket,
    stored: Option<RestoreClaim>,
    wanted: &RestoreClaim,
    new: &CreateBucket,
) -> RequestResult<()> {
    let (name, settings) = (&bucket.name, bucket.settings);
    let is_restoring = settings.import == ImportState::Restoring;
    // Accepts an unclaimed bucket with the same settings: a restore that failed before its claim has left it empty.
    let fits = (Some(settings.n), Some(settings.r), Some(settings.w)) == (new.n, new.r, new.w)
        && (Some(settings.sloppy), settings.strict, bucket.conflict) == (new.sloppy, new.strict, new.conflict)
        && (settings.versioning, bucket.versions.default_retention) == (new.versioning, new.default_retention);
    match stored {
        Some(claim) if claim.is_abandoned => Err(abandoned(name)),
        Some(claim) if claim.source == wanted.source => Ok(()),
        Some(RestoreClaim { source, .. }) => Err(RequestError::conflict(
            "bucket_exists",
            format!("the bucket {name} belongs to the restore of another backup or bucket: {source}"),
            "to continue that restore or to activate it, name its backup with `--backup ID`; otherwise choose another name with \
             `--bucket BUCKET --as NEW`",
        )),
        None if is_restoring && fits => Ok(()),
        _ if is_restoring => Err(RequestError::conflict(
            "bucket_exists",
            format!("the bucket {name} is being restored from another backup"),
            "choose another name with `--as`, or end that restore with `holdfast restore --abandon --bucket BUCKET` \
             and delete the bucket",
        )),
        _ => Err(RequestError::conflict(
            "bucket_exists",
            format!("the bucket {name} exists, and a restore only fills new buckets"),
            "choose another name with `--bucket BUCKET --as NEW`, or delete the bucket first",
        )),
    }
}

/// Creates and claims a restored bucket. Its user's limit of buckets does not apply, as the user had it before.
async fn create(backend: &Backend, name: &str, new: &CreateBucket, claim: &RestoreClaim) -> RequestResult<Arc<Bucket>> {
    let client = &backend.client;
    HiddenBucket::Imports.create(client).await?;
    let bucket = client.create_bucket(name, new.clone()).await?.bucket;
    // Checks the claim again, because another client may have taken the bucket's name since it was read.
    require_own(&bucket, RestoreClaim::read(backend, &bucket).await?, claim, new)?;
    let value = json!(claim).to_string().into();
    (client.create_setting_once(RestoreClaim::setting_of(&bucket), value)).await?;
    require_own(&bucket, RestoreClaim::read(backend, &bucket).await?, claim, new)?;
    Ok(bucket)
}

async fn configure(backend: &Backend, bucket: &Bucket, definition: &BucketDefinition) -> BackendResult<()> {
    let access = definition.access();
    let apply = |row: &mut Bucket| {
        if row.settings.import == ImportState::Restoring {
            row.created_ms = definition.created_ms;
            row.access = BucketAccess {
                features: row.access.features | access.features,
                ..access.clone()
            };
        }
    };
    backend.client.change_bucket_everywhere(bucket, apply).await?;
    for (kind, document) in definition.configurations() {
        if !is_self_acting(kind) {
            backend.store_configuration(bucket, kind, Some(document)).await?;
        }
    }
    Ok(())
}

/// Activates the requested configurations of a restored bucket, except kinds that it has been given meanwhile.
async fn activate(
    backend: &Backend,
    caller: &Caller,
    bucket: &Bucket,
    asked: &BucketRestore,
    claim: &RestoreClaim,
) -> RequestResult<RestoreOutcome> {
    let (mut inactive, mut warnings) = (claim.inactive(backend, bucket).await?, Vec::new());
    for (kind, document) in asked.definition.configurations() {
        if !asked.activate.iter().any(|name| name == kind.name) {
            continue;
        }
        match backend.configuration_document(bucket, kind).await? {
            Some(own) if *own == *document => {}
            Some(_) => warnings.push(format!("{} keeps its own {} configuration", bucket.name, kind.name)),
            None => {
                warnings.extend(missing_webhooks(backend, kind, document).await?);
                if !asked.dry_run {
                    apply_withheld(backend, caller, bucket, &asked.definition, kind, document).await?;
                }
                inactive.retain(|name| name != kind.name);
            }
        }
    }
    Ok(RestoreOutcome {
        is_continued: true,
        is_finished: true,
        inactive,
        warnings,
    })
}

async fn apply_withheld(
    backend: &Backend,
    caller: &Caller,
    bucket: &Bucket,
    definition: &BucketDefinition,
    kind: &ConfigurationKind,
    document: &str,
) -> BackendResult<()> {
    if kind.name == REPLICATION.name {
        let bucket = OpenBucket::unchecked(Bucket::clone(bucket).into());
        return change_replication(backend, caller, &bucket, Some(document)).await;
    }
    if kind.name == NOTIFICATION.name {
        let aws_form = definition.notification_aws_form.as_ref();
        let value = |_: Option<&Arc<str>>| aws_form.map(|webhooks| json!(webhooks).to_string().into());
        let name = bucket_setting_name(bucket.settings.id, AWS_FORM_SETTING);
        backend.client.change_setting(&name, value).await?;
    }
    backend.store_configuration(bucket, kind, Some(document)).await?;
    info!(
        bucket = bucket.name,
        kind = kind.name,
        "a restored configuration is active"
    );
    Ok(())
}

async fn missing_webhooks(backend: &Backend, kind: &ConfigurationKind, document: &str) -> BackendResult<Vec<String>> {
    let mut warnings = Vec::new();
    if kind.name == NOTIFICATION.name {
        for rule in &backend.parsed::<NotificationRules>(document.into())?.0 {
            let name = receiver_of(backend, rule).await?;
            if !webhooks::exists(&backend.client, name).await? {
                warnings.push(format!(
                    "there is no webhook {name}; add it with `holdfast webhook set`"
                ));
            }
        }
    }
    warnings.dedup();
    Ok(warnings)
}

/// Adapts a definition's policy and ACL to this cluster and the bucket's new name, and returns warnings. Refuses an
/// owner that is a shared user here.
pub(super) async fn translate(
    backend: &Backend,
    name: &str,
    definition: &mut BucketDefinition,
) -> RequestResult<Vec<String>> {
    if let Some(user) = &definition.user {
        let remedy = "Delete that user and restore again, or restore only the other buckets.";
        require_tenant(backend, user, name, remedy).await?;
    }
    let (old, mut warnings) = (definition.name.as_str(), Vec::new());
    let mut translation = Translation {
        from: &definition.origin,
        to: &ClusterIdentity::of(backend).await?,
        renaming: None,
    };
    if let Some(acl) = &mut definition.acl {
        translation.replace_canonical_id(acl);
    }
    if let Some(policy) = &mut definition.policy {
        AccessPolicy::stored(policy, PolicyHolder::Bucket(old)).map_err(|error| invalid_document(error.message))?;
        if translation.apply_to_policy(policy) {
            warnings.push(format!(
                "the policy of {name} named the old cluster or its root key, and names this one's instead"
            ));
        }
        translation.renaming = (old != name).then_some((old, name));
        if old != name && translation.apply_to_policy(policy) {
            warnings.push(format!("the policy of {name} has this name in place of {old}"));
        }
        AccessPolicy::stored(policy, PolicyHolder::Bucket(name)).map_err(|error| {
            let message = format!("the policy of {old} does not fit the bucket {name}: {}", error.message);
            RequestError::bad_request(message, "restore the bucket under its own name, or a shorter one")
        })?;
    }
    if old != name {
        warnings.push(format!(
            "what the policies of keys and roles allow or deny in {old} by name does not hold in {name}"
        ));
    }
    Ok(warnings)
}

/// The warnings that an operator should read before the bucket is restored.
async fn review(backend: &Backend, name: &str, definition: &BucketDefinition) -> BackendResult<Vec<String>> {
    let mut warnings = Vec::new();
    if definition.new_bucket().versioning == Versioning::Locked {
        warnings.push(format!(
            "{name} has object lock: nobody can delete a version under compliance retention before its date, even \
             after a rehearsal"
        ));
    }
    let (copies, nodes) = (definition.n, backend.client.cluster_size().await?.members);
    let has_witness = backend
        .server
        .node()
        .is_some_and(|node| node.layout().witness().is_some());
    if has_witness && copies > N_DEFAULT {
        warnings.push(format!(
            "{name} asks for {copies} copies, and gets only {N_DEFAULT} beside a witness, or 2 of large objects; a \
             majority of {copies} then needs all 3 machines, so run `holdfast cluster copies {name} {N_DEFAULT}` \
             after the restore"
        ));
    } else if nodes < copies.into() {
        warnings.push(format!(
            "{name} asks for {copies} copies, and gets only {nodes} until more nodes join"
        ));
    }
    let mut named = review_access(name, definition, &mut warnings);
    let (registry, identity) = (backend.client.registry(), ClusterIdentity::of(backend).await?);
    named.retain(|who| !is_client(&registry, &identity, who));
    warnings.extend(named.iter().map(|who| {
        format!(
            "{name} names the user or key {who}, which this cluster lacks so far; whoever gets the name gets its rights"
        )
    }));
    if definition.uses_encryption && !backend.keyring.is_given_master_key() {
        warnings.push(format!(
            "{name} uses encryption, and this node has no --master-key-file, so the master key lies on the same disks \
             as the objects"
        ));
    }
    if let Some((kind, document)) = definition
        .configurations()
        .find(|(kind, _)| kind.name == ENCRYPTION.name)
    {
        match backend.check_named_key(kind, document).await {
            Err(OperationError::Invalid(error)) if error.code == KmsNotFound => warnings.push(format!(
                "this cluster lacks the default encryption key of {name} so far, and puts will fail without it"
            )),
            checked => checked?,
        }
    }
    Ok(warnings)
}

/// Warns of public access, and returns the users and keys that the bucket's policy, ACL and owner name.
pub(super) fn review_access(name: &str, definition: &BucketDefinition, warnings: &mut Vec<String>) -> Vec<String> {
    let parse = |text: &String| AccessPolicy::stored(text, PolicyHolder::Bucket(name)).ok();
    let (policy, acl) = (
        definition.policy.as_ref().and_then(parse),
        Acl::stored(definition.acl.as_deref()),
    );
    if acl.is_public() || policy.as_ref().is_some_and(AccessPolicy::is_public) {
        warnings.push(format!("{name} has a public policy or ACL"));
    }
    if definition.unsigned_writes {
        warnings.push(format!(
            "{name} takes unsigned writes where its policy or ACL allows them"
        ));
    }
    let mut named = policy.map(|policy| policy.named_users()).unwrap_or_default();
    named.extend(acl.named_ids().into_iter().map(str::to_owned));
    named.extend(definition.user.clone());
    named.sort();
    named.dedup();
    named
}

fn is_client(registry: &Registry, cluster: &ClusterIdentity, name: &str) -> bool {
    name == cluster.canonical_id
        || name == cluster.root_key_id
        || registry
            .setting(&[USER_PREFIX, name].concat())
            .is_some_and(|row| &**row != IDENTITY_TOMBSTONE)
        || (registry.access_keys()).any(|key| key.id == name || key.user.as_deref() == Some(name))
}

fn abandoned(name: &str) -> RequestError {
    RequestError::conflict(
        "restore_abandoned",
        format!("the restore of {name} was abandoned, so the bucket may lack objects"),
        "delete the bucket with `holdfast rb --force` and restore it again, or choose another name with `--as`",
    )
}
