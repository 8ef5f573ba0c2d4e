//! Converts the core's types into messages of `holdfast.v1`.

use holdfast_client::types::versions::{RetentionModeJson, VersioningJson, VersioningState};
use holdfast_core::types::bucket::{Bucket, Conflict};
use holdfast_core::types::context::Context;
use holdfast_core::types::dot_text::{actor_text, dot_text};
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::request::{GetOutcome, PutOutcome};
use holdfast_node::clock::{date_of_new_write_ms, shown_date_ms};
use holdfast_objects::access;
use holdfast_objects::backend::Backend;
use holdfast_objects::operations::ObjectRef;
use holdfast_proto::v1;
use prost_types::Timestamp;

use crate::json;
use crate::problem::{ApiResult, Problem};
use crate::versioning::settings_of;

/// Names of the members by id.
pub(super) struct NodeNames(json::NodeNames);

impl NodeNames {
    pub(super) fn of(backend: &Backend) -> Self {
        Self(json::NodeNames::of(backend))
    }

    pub(super) fn node(&self, id: NodeId) -> v1::Node {
        v1::Node {
            id: id.to_string(),
            name: self.0.name(id),
        }
    }

    pub(super) fn nodes(&self, ids: &[NodeId]) -> Vec<v1::Node> {
        ids.iter().map(|id| self.node(*id)).collect()
    }

    fn hinted(&self, hinted: &[(NodeId, NodeId)]) -> Vec<v1::Hinted> {
        let hinted = hinted.iter();
        hinted
            .map(|(home, holder)| v1::Hinted {
                home: Some(self.node(*home)),
                holder: Some(self.node(*holder)),
            })
            .collect()
    }

    fn clocks(&self, clocks: &[(NodeId, Context)]) -> Vec<v1::NodeClock> {
        let clocks = clocks.iter();
        clocks
            .map(|(id, context)| v1::NodeClock {
                node: Some(self.node(*id)),
                clock: Some(clock(context)),
            })
            .collect()
    }
}

/// Converts a version vector into its gRPC message.
pub(super) fn clock(context: &Context) -> v1::Clock {
    let entries = context.lives().map(|(actor, life, tick)| v1::ClockEntry {
        actor: actor_text(actor),
        life: life.to_string(),
        tick: tick.to_string(),
    });
    v1::Clock {
        entries: entries.collect(),
    }
}

pub(super) fn time(unix_ms: u64) -> Timestamp {
    Timestamp {
        seconds: i64::try_from(unix_ms / 1_000).unwrap_or(i64::MAX),
        nanos: i32::try_from(unix_ms % 1_000 * 1_000_000).unwrap_or(0),
    }
}

/// Reads the time in the field `name`, as Unix milliseconds.
pub(super) fn unix_ms_of(name: &str, time: Option<Timestamp>) -> ApiResult<u64> {
    /// The end of the year 9999, which is the last time that a `Timestamp` may have.
    const SECONDS_MAX: i64 = 253_402_300_799;
    let time =
        time.filter(|time| (0..=SECONDS_MAX).contains(&time.seconds) && (0..1_000_000_000).contains(&time.nanos));
    let time = time.ok_or_else(|| {
        Problem::bad_request(
            format!("`{name}` is missing or out of range"),
            "send a time between the years 1970 and 9999",
        )
    })?;
    Ok(time.seconds.unsigned_abs() * 1_000 + u64::from(time.nanos.unsigned_abs()) / 1_000_000)
}

pub(super) fn version(sibling: &Sibling) -> v1::Version {
    let content = &sibling.content;
    v1::Version {
        dot: dot_text(sibling.dot),
        deleted: content.is_deletion(),
        size: content.size,
        etag: content.etag.clone(),
        modified: Some(time(shown_date_ms(sibling.modified_ms()))),
        headers: holdfast_s3::model::object_headers::shown(&content.headers),
    }
}

/// Converts a count, saturating at `u32::MAX`. Real counts are some hundreds at most.
pub(super) fn count(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// Builds the gRPC response to a write.
pub(super) fn outcome(object: ObjectRef<'_>, outcome: &PutOutcome) -> v1::WriteOutcome {
    let names = NodeNames::of(object.backend());
    v1::WriteOutcome {
        bucket: object.bucket().name.clone(),
        key: object.key().to_owned(),
        version_id: object.written_name(outcome).map(|id| id.to_string()),
        dot: dot_text(outcome.dot),
        etag: outcome.etag.clone(),
        modified: Some(time(date_of_new_write_ms(outcome.dot))),
        siblings: outcome.siblings,
        context: object.token(&outcome.context),
        node: Some(names.node(outcome.coordinator)),
        preference_list: names.nodes(&outcome.preference_list),
        replicas_written: names.nodes(&outcome.written),
        pending: names.nodes(&outcome.pending),
        down: names.nodes(&outcome.down),
        hinted: names.hinted(&outcome.hinted),
        clocks: names.clocks(&outcome.clocks),
    }
}

/// Builds the gRPC response to a read, without bodies.
pub(super) fn found(object: ObjectRef<'_>, got: &GetOutcome) -> v1::Found {
    let names = NodeNames::of(object.backend());
    v1::Found {
        bucket: object.bucket().name.clone(),
        key: object.key().to_owned(),
        version_id: object.version_of(&got.record).map(|id| id.to_string()),
        delete_marker: got.record.shown().is_some_and(|sibling| sibling.content.is_marker()),
        exists: got.record.visible().is_some(),
        siblings: count(got.record.sibling_count()),
        versions: got.record.siblings().iter().rev().map(version).collect(),
        context: object.token(got.record.context()),
        node: Some(names.node(got.coordinator)),
        preference_list: names.nodes(&got.preference_list),
        down: names.nodes(&got.down),
        stand_ins: names.nodes(&got.stand_ins),
        holders_unheard: names.nodes(&got.holders_unheard),
        clocks: names.clocks(&got.clocks),
    }
}

pub(super) fn bucket(backend: &Backend, bucket: &Bucket) -> v1::Bucket {
    let conflict = match bucket.conflict {
        Conflict::Newest => v1::Conflict::Newest,
        Conflict::Siblings => v1::Conflict::Siblings,
    };
    let mode = if bucket.settings.strict {
        v1::BucketMode::Strict
    } else {
        v1::BucketMode::Available
    };
    let quorums = backend.effective_settings(bucket);
    v1::Bucket {
        name: bucket.name.clone(),
        id: bucket.settings.id.to_string(),
        owner: bucket.owner.clone(),
        created: Some(time(shown_date_ms(bucket.created_ms))),
        n: quorums.n.into(),
        r: quorums.r.into(),
        w: quorums.w.into(),
        shards: bucket.settings.shards.into(),
        sloppy: bucket.settings.sloppy,
        conflict: conflict.into(),
        mode: mode.into(),
        settings_version: quorums.version,
        public: access::is_public(backend, bucket),
        user: bucket.access.ownership.user.as_deref().unwrap_or_default().to_owned(),
        object_ownership: holdfast_objects::access::ownership_of(&bucket.access).name().to_owned(),
        versioning: Some(versioning(settings_of(bucket))),
    }
}

pub(super) fn versioning(settings: VersioningJson) -> v1::Versioning {
    let state = match settings.versioning {
        VersioningState::Off => v1::VersioningState::Off,
        VersioningState::Enabled => v1::VersioningState::Enabled,
        VersioningState::Suspended => v1::VersioningState::Suspended,
    };
    v1::Versioning {
        state: state.into(),
        object_lock: settings.object_lock,
        default_retention: settings.default_retention.map(|retention| v1::DefaultRetention {
            mode: retention_mode(retention.mode),
            days: retention.days,
            years: retention.years,
        }),
    }
}

pub(super) fn retention_mode(mode: RetentionModeJson) -> i32 {
    match mode {
        RetentionModeJson::Governance => v1::RetentionMode::Governance.into(),
        RetentionModeJson::Compliance => v1::RetentionMode::Compliance.into(),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn times_have_milliseconds() {
        let time = super::time(1_767_323_045_678);
        assert_eq!((time.seconds, time.nanos), (1_767_323_045, 678_000_000));
    }
}
