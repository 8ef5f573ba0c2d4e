//! Reads and changes the versioning of a bucket and the lock of a version, and authorizes the client for that. REST and
//! gRPC share this code.

use holdfast_client::types::status::Success;
use holdfast_client::types::versions::{
    DefaultRetentionJson, RetentionModeJson, VersioningJson, VersioningState, VersioningUpdate,
};
use holdfast_core::types::bucket::{Bucket, Versioning};
use holdfast_core::types::lock::{DefaultRetention, Lock, Retention, RetentionMode, RetentionPeriod};
use holdfast_objects::access::{self, Caller, WantedAction};
use holdfast_objects::backend::Backend;
use holdfast_objects::buckets::set_configuration;
use holdfast_objects::buckets::versioning::{self, change_versioning};
use holdfast_objects::operations::ObjectRef;
use holdfast_s3::configuration::lifecycle::{LIFECYCLE, keep_versions, kept_versions_days, shorter_version_rules};
use holdfast_s3::model::versions::VersionName;
use http::StatusCode;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use crate::problem::{ApiResult, Problem};

// The Rust client's `VersioningAnswer` cannot gain a field without breaking the programs that construct it.
/// The versioning of a bucket
#[derive(Serialize, ToSchema)]
pub(crate) struct VersioningAnswer {
    status: Success,
    #[serde(flatten)]
    pub(crate) settings: VersioningJson,
    /// A version is removed so many days after it was replaced or deleted. Absent: no such limit is set, or the
    /// client may not read the lifecycle rules
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(required = false, nullable = false)]
    pub(crate) keep_versions_days: Option<u32>,
    /// Other lifecycle rules that remove old versions sooner than `keep_versions_days` says
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub(crate) warnings: Vec<String>,
}

pub(crate) const fn mode_json(mode: RetentionMode) -> RetentionModeJson {
    match mode {
        RetentionMode::Governance => RetentionModeJson::Governance,
        RetentionMode::Compliance => RetentionModeJson::Compliance,
    }
}

pub(crate) const fn mode_of(mode: RetentionModeJson) -> RetentionMode {
    match mode {
        RetentionModeJson::Governance => RetentionMode::Governance,
        RetentionModeJson::Compliance => RetentionMode::Compliance,
    }
}

pub(crate) fn settings_of(bucket: &Bucket) -> VersioningJson {
    let default_retention = bucket.versions.default_retention.map(|retention| {
        let (days, years) = match retention.period {
            RetentionPeriod::Days(days) => (Some(days), None),
            RetentionPeriod::Years(years) => (None, Some(years)),
        };
        let mode = mode_json(retention.mode);
        DefaultRetentionJson { mode, days, years }
    });
    VersioningJson {
        versioning: match bucket.settings.versioning {
            Versioning::Off => VersioningState::Off,
            Versioning::Enabled | Versioning::Locked => VersioningState::Enabled,
            Versioning::Suspended => VersioningState::Suspended,
        },
        object_lock: bucket.settings.versioning == Versioning::Locked,
        default_retention,
    }
}

pub(crate) async fn read_settings(backend: &Backend, caller: &Caller, name: &str) -> ApiResult<VersioningAnswer> {
    let wanted = WantedAction::on_bucket("GetBucketVersioning");
    let bucket = access::open_bucket(backend, caller, name, wanted).await?;
    let wanted = WantedAction::on_bucket(LIFECYCLE.get_action);
    let rules = match access::open_bucket(backend, caller, name, wanted).await {
        Ok(_) => lifecycle_of(backend, &bucket).await?,
        Err(_) => Value::Null,
    };
    Ok(answer(&bucket, &rules, true))
}

fn answer(bucket: &Bucket, rules: &Value, may_read_rules: bool) -> VersioningAnswer {
    let warning = |(id, days)| {
        if may_read_rules {
            let unit = if days == 1 { "day" } else { "days" };
            format!("the lifecycle rule \"{id}\" still removes the old versions that it covers after {days} {unit}")
        } else {
            "other lifecycle rules still remove old versions sooner".to_owned()
        }
    };
    let mut warnings = Vec::from_iter(shorter_version_rules(rules).into_iter().map(warning));
    warnings.dedup();
    VersioningAnswer {
        status: Success::Success,
        settings: settings_of(bucket),
        keep_versions_days: kept_versions_days(rules, "").and_then(|days| days.try_into().ok()),
        warnings,
    }
}

async fn lifecycle_of(backend: &Backend, bucket: &Bucket) -> ApiResult<Value> {
    let stored = backend.configuration_document(bucket, LIFECYCLE).await?;
    let rules = stored.map(|stored| LIFECYCLE.json_of(&stored)).transpose()?;
    Ok(rules.unwrap_or_default())
}

/// Changes a bucket's versioning settings, after the whole request is authorized and validated.
pub(crate) async fn change_settings(
    backend: &Backend,
    caller: &Caller,
    name: &str,
    asked: &VersioningUpdate,
) -> ApiResult<VersioningAnswer> {
    let change = row_change(asked)?;
    let changes_lock = change.locks || change.default_retention.is_some();
    caller
        .source
        .audit_as(match (change.enabled, asked.keep_versions_days) {
            _ if changes_lock => "PutObjectLockConfiguration",
            (None, Some(_)) => "PutBucketLifecycleConfiguration",
            _ => "PutBucketVersioning",
        });
    caller.source.audit(|record| {
        let mut parts = change.in_words();
        parts.extend(asked.keep_versions_days.map(|days| match days {
            0 => "keep versions for ever".to_owned(),
            _ => format!("keep versions {days}d"),
        }));
        record.detail = parts.join(", ");
    });
    let mut judged = None;
    for (is_needed, action) in [
        (change.enabled.is_some(), "PutBucketVersioning"),
        (changes_lock, "PutBucketObjectLockConfiguration"),
        (asked.keep_versions_days.is_some(), LIFECYCLE.put_action),
    ] {
        if is_needed {
            judged = Some(access::open_bucket(backend, caller, name, WantedAction::on_bucket(action)).await?);
        }
    }
    let mut bucket = judged.ok_or_else(|| {
        Problem::bad_request(
            "the request changes nothing",
            "set versioning, object_lock, default_retention or keep_versions_days",
        )
    })?;
    let may_read_rules = access::open_bucket(backend, caller, name, WantedAction::on_bucket(LIFECYCLE.get_action));
    let may_read_rules = may_read_rules.await.is_ok();
    let mut rules = if asked.keep_versions_days.is_some() || may_read_rules {
        lifecycle_of(backend, &bucket).await?
    } else {
        Value::Null
    };
    let mut document = None;
    if let Some(days) = asked.keep_versions_days {
        keep_versions(&mut rules, "", (days > 0).then_some(days.into()));
        let checked = (!rules.is_null()).then(|| LIFECYCLE.document_of(&rules.to_string()));
        document = Some(checked.transpose()?);
    }
    let changes_row = change.enabled.is_some() || changes_lock;
    if changes_row {
        bucket = change_versioning(backend, &bucket, change).await?;
    }
    if let Some(document) = document {
        let stored = set_configuration(backend, &bucket, LIFECYCLE, document.as_deref()).await;
        stored.map_err(|error| match Problem::from(error) {
            problem if changes_row => problem.with_unknown_state(),
            problem => problem,
        })?;
    }
    Ok(answer(&bucket, &rules, may_read_rules))
}

fn row_change(asked: &VersioningUpdate) -> ApiResult<versioning::VersioningChange> {
    let refuse = |message: &str, advice| Err(Problem::bad_request(message, advice));
    if asked.object_lock == Some(false) {
        return refuse(
            "object lock cannot be turned off",
            "omit object_lock; remove_default_retention stops locking new versions",
        );
    }
    let default_retention = match asked.default_retention {
        Some(_) if asked.remove_default_retention => {
            return refuse("the default retention is both set and removed", "send one of the two");
        }
        Some(DefaultRetentionJson { mode, days, years }) => {
            let period = match (days, years) {
                (Some(days), None) => RetentionPeriod::Days(days),
                (None, Some(years)) => RetentionPeriod::Years(years),
                _ => return refuse("a default retention needs either days or years", "send one of the two"),
            };
            let mode = mode_of(mode);
            require_confirmation(mode, asked.confirm_compliance)?;
            Some(Some(DefaultRetention { mode, period }))
        }
        None => asked.remove_default_retention.then_some(None),
    };
    let locks = asked.object_lock.is_some() || asked.default_retention.is_some();
    let enabled = match asked.versioning {
        Some(VersioningState::Off) => return refuse("versioning cannot be turned off", "suspend it instead"),
        Some(state) => Some(state == VersioningState::Enabled),
        None => locks.then_some(true),
    };
    Ok(versioning::VersioningChange {
        enabled,
        locks,
        default_retention,
    })
}

fn require_confirmation(mode: RetentionMode, is_confirmed: bool) -> ApiResult<()> {
    if mode == RetentionMode::Compliance && !is_confirmed {
        return Err(Problem::new(
            StatusCode::CONFLICT,
            "would_be_irreversible",
            "nobody can shorten or remove a retention in the mode compliance, not even the root key",
            "set confirm_compliance if you mean that, or use the mode governance",
        ));
    }
    Ok(())
}

fn require_object_lock(bucket: &Bucket) -> ApiResult<()> {
    if bucket.settings.versioning == Versioning::Locked {
        return Ok(());
    }
    Err(Problem::bad_request(
        format!("the bucket {} has no object lock", bucket.name),
        "turn it on for good with `holdfast bucket set BUCKET --lock on`",
    ))
}

/// The version whose lock a request is about. Without an id it is the current one.
#[derive(Clone, Copy)]
pub(crate) struct LockTarget<'a> {
    pub(crate) backend: &'a Backend,
    pub(crate) caller: &'a Caller,
    pub(crate) bucket: &'a str,
    pub(crate) key: &'a str,
    pub(crate) version: Option<&'a VersionName>,
}

/// A change of a lock, as a client has sent it. Exactly one of the first three fields must be set.
pub(crate) struct LockRequest {
    pub(crate) retention: Option<Retention>,
    pub(crate) removes_retention: bool,
    pub(crate) legal_hold: Option<bool>,
    pub(crate) confirms_compliance: bool,
    pub(crate) asks_bypass: bool,
}

impl LockTarget<'_> {
    pub(crate) async fn read(self) -> ApiResult<(VersionName, Lock)> {
        let wanted = |action| WantedAction::on_object(action, self.key).at(self.version);
        let opened = access::open_object(self.backend, self.caller, self.bucket, wanted("GetObjectLegalHold"));
        opened.await?.judge(None).await?;
        let opened = access::open_object(self.backend, self.caller, self.bucket, wanted("GetObjectRetention"));
        let opened = opened.await?;
        require_object_lock(opened.bucket())?;
        Ok(ObjectRef::of(&opened).lock().await?)
    }

    /// Changes a version's lock and returns it. The part that was not set is included only if the client may read it.
    pub(crate) async fn change(self, asked: LockRequest) -> ApiResult<(VersionName, Lock)> {
        let action = match (asked.retention, asked.removes_retention, asked.legal_hold) {
            (Some(_), false, None) | (None, true, None) => "PutObjectRetention",
            (None, false, Some(_)) => "PutObjectLegalHold",
            _ => {
                return Err(Problem::bad_request(
                    "a change of a lock needs exactly one of retention, remove_retention and legal_hold",
                    "send one request for each",
                ));
            }
        };
        self.caller.source.audit_as(action);
        if let Some(retention) = asked.retention {
            require_confirmation(retention.mode, asked.confirms_compliance)?;
        }
        let new = Lock {
            retention: asked.retention,
            legal_hold: asked.legal_hold,
            by_default: None,
        };
        let wanted = WantedAction {
            lock: Some(&new),
            ..WantedAction::on_object(action, self.key).at(self.version)
        };
        let opened = access::open_object(self.backend, self.caller, self.bucket, wanted).await?;
        require_object_lock(opened.bucket())?;
        let object = ObjectRef::of(&opened).with_caller(self.caller);
        let version = match asked.legal_hold {
            Some(is_on) => object.set_legal_hold(is_on).await?,
            None => object.set_retention(asked.retention, asked.asks_bypass).await?,
        };
        let changed = ObjectRef::of(&opened).named(Some(&version));
        let stored = changed
            .lock()
            .await
            .map_err(|error| Problem::from(error).with_unknown_state())?;
        let mut lock = object.readable_part(self.caller, stored.1);
        match asked.legal_hold {
            Some(_) => lock.legal_hold = new.legal_hold,
            None => lock.retention = new.retention,
        }
        Ok((version, lock))
    }
}
