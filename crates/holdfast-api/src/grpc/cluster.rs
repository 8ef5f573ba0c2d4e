//! The gRPC service `Cluster`: members, the placement of keys, and events.

use std::sync::Arc;

use futures_core::stream::BoxStream;
use holdfast_client::types::cluster::HealthVerdict;
use holdfast_core::types::garbage::GcBlocker;
use holdfast_core::types::ids::Position;
use holdfast_core::types::member::facts::{Hinted, NodeFacts, Trust};
use holdfast_core::types::member::state::MemberState;
use holdfast_core::types::scrub::DiskHealth;
use holdfast_objects::access::{self, Authenticator, Caller, WantedAction};
use holdfast_objects::backend::Backend;
use holdfast_objects::server::{ClusterView, MemberStatus};
use holdfast_proto::v1;
use holdfast_proto::v1::cluster_server::Cluster;
use holdfast_status::health::{HealthLevel, HealthSummary};
use holdfast_status::watch::WatchState;
use tonic::{Request, Response, Status};

use super::messages::{NodeNames, time};
use super::status::status_of;
use super::target::caller_at_target;
use super::{caller_of, chord, events};
use crate::http::ShutdownSignal;
use crate::problem::ApiResult;
use crate::validation::object::validate_key;

pub(super) struct Service(
    pub(super) Arc<Backend>,
    pub(super) Authenticator,
    pub(super) Arc<WatchState>,
);

#[tonic::async_trait]
impl Cluster for Service {
    type WatchStream = BoxStream<'static, Result<v1::Event, Status>>;

    async fn view(&self, _: Request<v1::ViewRequest>) -> Result<Response<v1::ClusterView>, Status> {
        let names = NodeNames::of(&self.0);
        let (seen, health) = self.2.current_health().await;
        Ok(Response::new(view(&seen, &health, &names)))
    }

    async fn locate(&self, request: Request<v1::LocateRequest>) -> Result<Response<v1::Location>, Status> {
        let caller = caller_at_target(&request)?;
        let (_, location) = locate(&self.0, &caller, request.into_inner()).await?;
        Ok(Response::new(location))
    }

    async fn chord(&self, _: Request<v1::ChordRequest>) -> Result<Response<v1::ChordTable>, Status> {
        Ok(Response::new(chord::table(&self.0)?))
    }

    async fn lookup(&self, request: Request<v1::LookupRequest>) -> Result<Response<v1::ChordWay>, Status> {
        let caller = caller_of(&request)?;
        Ok(Response::new(
            chord::lookup(&self.0, &caller, request.into_inner()).await?,
        ))
    }

    async fn watch(&self, request: Request<v1::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        self.0.require_node("events").map_err(status_of)?;
        let revoked = self.1.clone().revoked(caller_of(&request)?).await.map_err(status_of)?;
        let stopping = request.extensions().get::<ShutdownSignal>().cloned();
        Ok(Response::new(events::watch(Arc::clone(&self.0), stopping, revoked)))
    }
}

/// Returns the ring position of a key, and the message that describes the key's placement.
pub(super) async fn locate(
    backend: &Backend,
    caller: &Caller,
    request: v1::LocateRequest,
) -> ApiResult<(Position, v1::Location)> {
    validate_key(&request.key)?;
    let bucket = access::open_object(backend, caller, &request.bucket, WantedAction::get(&request.key))
        .await?
        .judge(None)
        .await?;
    let location = backend.server.locate(&bucket, &request.key).await?;
    let names = NodeNames::of(backend);
    let message = v1::Location {
        bucket: request.bucket,
        key: request.key,
        position: location.position.to_string(),
        partition: location.partition.0.into(),
        homes: location.homes.into(),
        preference_list: names.nodes(&location.preference_list),
    };
    Ok((location.position, message))
}

fn view(view: &ClusterView, health: &HealthSummary, names: &NodeNames) -> v1::ClusterView {
    let forgetting = view.forgetting;
    let findings = health.findings.iter().map(|finding| v1::Finding {
        kind: finding.kind.name().to_owned(),
        level: level(finding.kind.level()).into(),
        message: finding.text.clone(),
        what_to_do: finding.advice.text(),
    });
    v1::ClusterView {
        node: Some(names.node(view.node)),
        cluster: view.cluster.clone(),
        epoch: view.epoch,
        partitions: view.partitions,
        members: view.members.iter().map(|known| member(known, view, names)).collect(),
        unsafe_no_sync: view.unsafe_no_sync,
        clock_off_ms: view.clock_off_ms,
        forgetting: Some(v1::Forgetting {
            bodies: forgetting.bodies,
            bytes: forgetting.bytes,
            held_by: forgetting.held.map(|(node, _)| names.node(node)),
            held_because: forgetting
                .held
                .map_or(v1::HeldWhy::Unspecified, |(_, why)| held_why(why))
                .into(),
        }),
        checked: Some(checked(&view.checked)),
        soundness: soundness(view.soundness).into(),
        headline: health.headline.clone(),
        sentence: health.sentence.clone(),
        level: level(health.level()).into(),
        verdict: verdict(health.verdict()).into(),
        findings: findings.collect(),
    }
}

fn member(member: &MemberStatus, view: &ClusterView, names: &NodeNames) -> v1::Member {
    v1::Member {
        node: Some(names.node(member.id)),
        zone: member.zone.clone(),
        address: member.address.clone(),
        s3: member.s3.clone(),
        rest: member.rest.clone(),
        capacity_bytes: member.capacity_bytes,
        is_self: member.id == view.node,
        up: member.up,
        state: member_state(member.state).into(),
        since: (member.since_ms > 0).then(|| time(member.since_ms)),
        maintenance: member.maintenance,
        clock_ahead_ms: member.clock_ahead_ms,
        hints_owed: member.hints_owed,
        facts: member.facts.as_ref().map(facts),
        witness: member.is_witness,
    }
}

fn facts(facts: &NodeFacts) -> v1::MemberFacts {
    let hinted_partitions = match &facts.hinted {
        Hinted::Only(partitions) => partitions.iter().map(|partition| partition.0.into()).collect(),
        Hinted::Many => Vec::new(),
    };
    v1::MemberFacts {
        actor: facts.actor.to_string(),
        boot: facts.boot,
        epoch: facts.epoch,
        format_level: facts.format_level.into(),
        disk_used_bytes: facts.disk_used_bytes,
        disk_total_bytes: facts.disk_total_bytes,
        hinted_partitions,
        hinted_many: matches!(facts.hinted, Hinted::Many),
        soundness: soundness(facts.trust).into(),
    }
}

fn checked(checked: &DiskHealth) -> v1::Checked {
    let scrub = &checked.scrub;
    v1::Checked {
        read_through: checked.is_read,
        differences: checked.differences,
        fingerprints_wrong: checked.fingerprints_wrong,
        scrub: Some(v1::Scrub {
            running: scrub.is_running,
            ended: (scrub.ended_ms > 0).then(|| time(scrub.ended_ms)),
            records: scrub.records,
            chunks: scrub.chunks,
            bytes: scrub.bytes,
            damaged: scrub.damaged,
        }),
        records_repaired: checked.records_repaired,
        chunks_repaired: checked.chunks_repaired,
        copies_lost: checked.copies_lost,
    }
}

pub(super) const fn member_state(state: MemberState) -> v1::MemberState {
    match state {
        MemberState::Up => v1::MemberState::Up,
        MemberState::Suspect => v1::MemberState::Suspect,
        MemberState::Unheard => v1::MemberState::Unheard,
        MemberState::Down => v1::MemberState::Down,
        MemberState::Stopped => v1::MemberState::Stopped,
    }
}

pub(super) const fn held_why(why: GcBlocker) -> v1::HeldWhy {
    match why {
        GcBlocker::Away => v1::HeldWhy::Away,
        GcBlocker::Restarted => v1::HeldWhy::Restarted,
        GcBlocker::ClockOff => v1::HeldWhy::ClockOff,
        GcBlocker::Hints => v1::HeldWhy::Hints,
        GcBlocker::Filling => v1::HeldWhy::Filling,
        GcBlocker::Failed => v1::HeldWhy::Failed,
    }
}

const fn soundness(soundness: Trust) -> v1::Soundness {
    match soundness {
        Trust::Sound => v1::Soundness::Sound,
        Trust::Unconfirmed => v1::Soundness::Unvouched,
        Trust::Filling => v1::Soundness::Filling,
    }
}

const fn level(level: HealthLevel) -> v1::HealthLevel {
    match level {
        HealthLevel::Good => v1::HealthLevel::Good,
        HealthLevel::Warning => v1::HealthLevel::Watch,
        HealthLevel::Alarm => v1::HealthLevel::Alarm,
    }
}

const fn verdict(verdict: HealthVerdict) -> v1::HealthVerdict {
    match verdict {
        HealthVerdict::Ok => v1::HealthVerdict::Ok,
        HealthVerdict::Degraded => v1::HealthVerdict::Degraded,
        HealthVerdict::DataLoss => v1::HealthVerdict::DataLoss,
        HealthVerdict::Unknown => v1::HealthVerdict::Unspecified,
    }
}
