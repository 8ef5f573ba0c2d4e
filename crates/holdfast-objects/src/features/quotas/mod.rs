//! Admits or refuses each write by the quota of its bucket and by that of the bucket's user. [`usage`] measures
//! what is stored, and [`users`] has the limits of users. `markers.rs` bounds delete markers, and `log_room.rs` what
//! strangers add to access logs. `neighbours.rs` shares measurements within a host, and `meters.rs` keeps them.
//!
//! Above the quota, an overwrite may be as large as the key's largest value. If it could be as large as their sum,
//! racing writes could double a key again and again. Open uploads do not count as objects, or a bucket at its quota
//! could not be overwritten in parts.
//!
//! **Invariant**: the writes through one server do not exceed a quota, however many run at once. The
//! exception is an overwrite in parts, which needs room for the old object and the parts together.
//!
//! **Weak**: a server does not see what others have admitted since its last measurement (`usage.rs`).
//! `docs/use/buckets.md` states the bound.

mod log_room;
mod markers;
pub(crate) mod meters;
pub(crate) mod neighbours;
pub mod usage;
pub mod users;

pub use meters::{OpenUploads, StoredUsage};

use std::sync::Arc;

use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::context::Context;
use holdfast_core::types::ids::{RequestId, VersionId};
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::wire::request::WantedBodies;
use holdfast_s3::configuration::quota::{Quota, Usage};
use holdfast_s3::error::ErrorCode::QuotaExceeded;
use holdfast_s3::error::S3Result;
use metrics::{counter, describe_counter};

use crate::backend::configurations::BucketFeature;
use crate::backend::hooks::{WriteAdmission, WriteDemand};
use crate::backend::records::RecordRef;
use crate::error::BackendResult;
use crate::features::FeatureState;
use meters::{AdmittedWrite, QuotaScope};
use usage::LockedMeter;
use users::user_quota;

/// The most open uploads under one quota. Even empty ones take rows on disk, and each measurement reads them all.
const OPEN_UPLOADS_MAX: u64 = 10_000;
/// The limit for the parts of open uploads: a hundred uploads with as many parts as S3 allows.
const OPEN_PARTS_MAX: u64 = 1_000_000;

const REFUSALS: &str = "holdfast_quota_refusals_total";

/// The stored data that a write replaces, and so frees under a quota.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
struct ReplacedData {
    /// The bytes of the siblings that the write replaces, and one object if the key holds any value.
    siblings: Usage,
    /// The size up to which an overwrite is accepted although the quota is exceeded. It is not the sum of the replaced
    /// siblings' sizes: two racing writes could then double a key again and again.
    allowance: u64,
    /// The size of the existing part that a new part of the same number replaces.
    part: Option<u64>,
}

impl ReplacedData {
    fn by_sibling(record: &Record, context: Option<&Context>, request: Option<RequestId>) -> Self {
        let is_covered = |sibling: &&Sibling| context.is_none_or(|context| sibling.is_covered_by(context));
        let values = record
            .siblings()
            .iter()
            .filter(|sibling| !sibling.content.is_deletion());
        let sizes = values.clone().filter(is_covered).map(|sibling| sibling.content.size);
        let allowance = match request.and_then(|request| record.find_request(request)) {
            // A retry of a write that has taken effect stores nothing (rule D7).
            Some(earlier) => earlier.content.size,
            None if values.clone().all(|sibling| is_covered(&sibling)) => sizes.clone().max().unwrap_or(0),
            None => 0,
        };
        Self {
            siblings: Usage {
                bytes: sizes.sum(),
                objects: values.count().min(1) as u64,
            },
            allowance,
            part: None,
        }
    }
}

fn added_by(demand: WriteDemand<'_>) -> StoredUsage {
    let mut added = StoredUsage::default();
    match demand {
        WriteDemand::Object(bytes, _) | WriteDemand::Completion(bytes) => added.objects = Usage { bytes, objects: 1 },
        WriteDemand::Upload => added.uploads.count = 1,
        WriteDemand::Part { size, .. } => (added.uploads.parts, added.uploads.bytes) = (1, size),
        WriteDemand::DeleteMarker => {}
    }
    added
}

/// Checks a write against one quota. `key_part_bytes` is what the open uploads of the write's key already hold.
fn judge(
    demand: WriteDemand<'_>,
    limit: &ScopedQuota,
    used: StoredUsage,
    key_part_bytes: u64,
    replaced: ReplacedData,
) -> S3Result<()> {
    let whose = limit.whose();
    let too_many = |what: &str, most: u64| {
        Err(QuotaExceeded.because(format!(
            "{whose} quota allows {most} {what}. Complete or abort some uploads; `holdfast bucket set BUCKET \
             --abort-uploads 1d` aborts forgotten ones."
        )))
    };
    let (OpenUploads { count, parts, .. }, new_keys) = (used.uploads, 1 - replaced.siblings.objects);
    // `new_size` is the least size that the key's next sibling will have.
    let (used, bytes, objects, new_size) = match demand {
        // Delete markers have a limit of their own, in `markers.rs`.
        WriteDemand::DeleteMarker => return Ok(()),
        WriteDemand::Object(size, _) => (used.total(), size, new_keys, size),
        // Completing an upload ignores open uploads' parts, which could fill the quota and block all completions.
        WriteDemand::Completion(size) => (used.objects, size, new_keys, size),
        WriteDemand::Upload if count >= OPEN_UPLOADS_MAX => return too_many("open uploads", OPEN_UPLOADS_MAX),
        WriteDemand::Upload => (used.total(), 0, new_keys, 0),
        WriteDemand::Part { .. } if parts >= OPEN_PARTS_MAX && replaced.part.is_none() => {
            return too_many("parts in open uploads", OPEN_PARTS_MAX);
        }
        WriteDemand::Part { size, .. } => {
            let growth = size.saturating_sub(replaced.part.unwrap_or(0));
            (used.total(), growth, 0, key_part_bytes.saturating_add(growth))
        }
    };
    let bytes = if new_size <= replaced.allowance { 0 } else { bytes };
    let used = used.minus(replaced.siblings);
    limit.quota.check(whose, used, Usage { bytes, objects })
}

struct ScopedQuota {
    scope: QuotaScope,
    quota: Quota,
}

impl ScopedQuota {
    const fn whose(&self) -> &'static str {
        match self.scope {
            QuotaScope::Bucket(_) => "The bucket's",
            QuotaScope::User(_) => "The bucket owner's",
        }
    }

    fn count_refusal(&self) {
        count_refusal(match self.scope {
            QuotaScope::Bucket(_) => "bucket",
            QuotaScope::User(_) => "user",
        });
    }
}

/// Whether the bucket or its user may have a quota.
pub(crate) const fn may_apply(bucket: &Bucket) -> bool {
    BucketFeature::Quota.is_in(bucket) || bucket.access.ownership.user.is_some()
}

/// The quotas that a write of one key must fit.
#[derive(Clone, Copy)]
pub(crate) struct WriteQuotas<'a>(pub(crate) RecordRef<'a>);

impl WriteQuotas<'_> {
    /// Refuses a write that will not fit its quotas, but reserves nothing.
    pub(crate) async fn check(self, demand: WriteDemand<'_>) -> BackendResult<()> {
        self.admit(demand, false).await.map(drop)
    }

    /// Charges a write to its quotas before its commit, or refuses it. It counts as in flight while the result is held.
    pub(crate) async fn take(self, demand: WriteDemand<'_>) -> BackendResult<WriteAdmission> {
        match demand {
            WriteDemand::DeleteMarker => self.take_marker().await.map(|()| WriteAdmission::default()),
            _ => self.admit(demand, true).await,
        }
    }

    /// The quotas that apply: the bucket's, then its user's. All writes lock the meters in this order.
    async fn quotas(self) -> BackendResult<Vec<ScopedQuota>> {
        let mut quotas = Vec::new();
        let mut add = |scope, quota: Quota| quotas.extend(quota.has_limit().then_some(ScopedQuota { scope, quota }));
        if let Some(quota) = self.0.backend.rules_of::<Quota>(self.0.bucket).await? {
            add(QuotaScope::Bucket(self.0.bucket.settings.id), *quota);
        }
        if let Some(user) = &self.0.bucket.access.ownership.user {
            add(
                QuotaScope::User(user.clone()),
                user_quota(self.0.backend, user).await?.on_data(),
            );
        }
        Ok(quotas)
    }

    async fn admit(self, demand: WriteDemand<'_>, is_taken: bool) -> BackendResult<WriteAdmission> {
        let (backend, mut meters, mut locked) = (self.0.backend, Vec::new(), Vec::new());
        for limit in self.quotas().await? {
            meters.push((
                FeatureState::of(backend).usage_meters.meters.of(limit.scope.clone()),
                limit,
            ));
        }
        for (meter, limit) in &meters {
            let fits = |used| judge(demand, limit, used, 0, ReplacedData::default()).is_ok();
            let mut meter = LockedMeter::lock(backend, self.0.bucket, &limit.scope, meter, fits).await;
            self.fit(&mut meter, limit, demand).await?;
            locked.push(meter);
        }
        if !is_taken || locked.is_empty() {
            return Ok(WriteAdmission::default());
        }
        let write = Arc::new(AdmittedWrite {
            bucket: self.0.bucket.settings.id,
            key: self.0.key.to_owned(),
            added: added_by(demand),
        });
        let in_flight: Vec<_> = locked.iter_mut().map(|meter| meter.admit(&write)).collect();
        Ok(WriteAdmission::holding(in_flight))
    }

    /// Checks a write against one quota. Reads what it replaces only if it does not fit without, as most writes do.
    async fn fit(self, meter: &mut LockedMeter<'_>, limit: &ScopedQuota, demand: WriteDemand<'_>) -> BackendResult<()> {
        let judge_now = |meter: &LockedMeter<'_>, replaced| {
            judge(demand, limit, meter.used(), meter.part_bytes_of(self.0.key), replaced)
        };
        if judge_now(meter, ReplacedData::default()).is_ok() {
            return Ok(());
        }
        meter.await_siblings_of(self.0.key).await;
        let replaced = self.replaced_by(demand).await?;
        let mut verdict = judge_now(meter, replaced);
        if verdict.is_err() && meter.confirm().await {
            // Reads the key again, as it may have been deleted meanwhile, and its bytes must not be subtracted twice.
            let replaced = self.replaced_by(demand).await?;
            verdict = judge_now(meter, replaced);
        }
        if verdict.is_err() {
            limit.count_refusal();
        }
        Ok(verdict?)
    }

    async fn replaced_by(self, demand: WriteDemand<'_>) -> BackendResult<ReplacedData> {
        // With versioning enabled, a write replaces nothing. Without, it replaces the null version, current or not.
        let record = if self.0.bucket.settings.versioning.is_enabled() {
            Record::default()
        } else {
            let null = self.0.at(Some(VersionId::NULL));
            let read = null.read(None, WantedBodies::None).await;
            null.or_any_copy(read).await?.record
        };
        let all_siblings = ReplacedData::by_sibling(&record, None, None);
        Ok(match demand {
            // A strict or conditional write is a Paxos round, and replaces all siblings whatever its context.
            WriteDemand::Object(_, Some(options)) if !self.0.bucket.settings.strict && options.condition.is_none() => {
                ReplacedData::by_sibling(&record, options.context.as_ref(), Some(options.request))
            }
            WriteDemand::Part { upload, number, .. } => {
                let (_, parts) = self.0.read_upload(upload).await?;
                ReplacedData {
                    part: parts.iter().find(|part| part.number == number).map(|part| part.size),
                    ..all_siblings
                }
            }
            _ => all_siblings,
        })
    }
}

pub(crate) fn count_refusal(limit: &'static str) {
    describe_counter!(REFUSALS, "Requests that this server has refused because of a quota.");
    counter!(REFUSALS, "limit" => limit).increment(1);
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::ids::UploadId;

    use super::*;

    #[test]
    fn a_write_is_judged_by_what_it_adds() {
        use WriteDemand::{Completion, Object, Upload};
        let limit = ScopedQuota {
            scope: QuotaScope::User("ann".into()),
            quota: Quota {
                bytes: Some(10),
                objects: Some(2),
            },
        };
        let used = |bytes, objects, [count, parts, part_bytes]: [u64; 3]| StoredUsage {
            objects: Usage { bytes, objects },
            uploads: OpenUploads {
                count,
                parts,
                bytes: part_bytes,
            },
        };
        let part = |size| WriteDemand::Part {
            upload: UploadId(1),
            number: 1,
            size,
        };
        let over = |bytes, allowance, part| ReplacedData {
            siblings: Usage { bytes, objects: 1 },
            allowance,
            part,
        };
        let new = ReplacedData::default();
        for (demand, used, replaced, fits) in [
            (Object(6, None), used(4, 1, [0; 3]), new, true),
            (Object(6, None), used(4, 1, [1, 1, 1]), new, false),
            (Object(0, None), used(4, 2, [0; 3]), new, false),
            // Above the quota, only a write that is no larger than the largest sibling passes.
            (Object(9, None), used(18, 3, [0; 3]), over(18, 9, None), true),
            (Object(11, None), used(18, 3, [0; 3]), over(18, 9, None), false),
            (Completion(10), used(0, 0, [2, 2, 20]), new, true),
            (Completion(11), used(0, 0, [0; 3]), new, false),
            (Upload, used(0, 0, [OPEN_UPLOADS_MAX - 1, 0, 0]), new, true),
            (Upload, used(0, 0, [OPEN_UPLOADS_MAX, 0, 0]), new, false),
            (part(0), used(0, 0, [1, OPEN_PARTS_MAX, 0]), new, false),
            (part(4), used(30, 1, [1, 1, 5]), over(9, 9, None), true),
            (part(5), used(30, 1, [1, 1, 5]), over(9, 9, None), false),
            (part(5), used(30, 1, [1, 1, 5]), over(9, 9, Some(5)), true),
        ] {
            let verdict = judge(demand, &limit, used, used.uploads.bytes, replaced);
            assert_eq!(verdict.is_ok(), fits, "{demand:?} {used:?} {replaced:?}");
        }
    }
}
