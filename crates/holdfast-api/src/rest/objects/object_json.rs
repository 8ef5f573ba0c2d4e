//! JSON for reads and writes of one key: replicas, clocks, hints and siblings (rule Q1).

use std::collections::BTreeSet;

use holdfast_client::types::objects::{Clock, HintedJson, KeyInfo, WriteResultJson};
use holdfast_client::types::status::Success;
use holdfast_core::layout::Layout;
use holdfast_core::types::context::Context;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::quorum::ZoneRule;
use holdfast_core::wire::request::{GetOutcome, PutOutcome};
use holdfast_node::clock::date_of_new_write_ms;
use holdfast_objects::operations::ObjectRef;
use serde::Serialize;
use utoipa::ToSchema;

use crate::json::{NodeNames, clock, dot_text, time, version};

/// Everything known about a write
#[derive(Serialize, ToSchema)]
#[schema(as = Written)]
pub(crate) struct WriteAnswer {
    // Wraps the client's released type, because a new field in it would break programs that construct it.
    #[serde(flatten)]
    copies: WriteResultJson,
    /// Present if all copies that have synced the write are in one zone, although writes wait for a second one. Gateways
    /// know no zones, and never send it
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    in_one_zone: bool,
}

/// Whether the write is stored in only one of several zones, in a cluster that waits for a second zone (rule Z2).
fn is_in_one_zone(layout: &Layout, outcome: &PutOutcome) -> bool {
    if layout.settings().zones.rule == ZoneRule::Ignored {
        return false;
    }
    let holders = outcome
        .written
        .iter()
        .chain(outcome.hinted.iter().map(|(_, stand_in)| stand_in));
    let zones = BTreeSet::from_iter(holders.filter_map(|node| Some(&layout.member(*node)?.zone)));
    zones.len() == 1 && layout.serving().any(|member| !zones.contains(&member.zone))
}

/// Converts the result of a write into REST's JSON.
pub(crate) fn write_result(object: ObjectRef<'_>, outcome: &PutOutcome, token: &str) -> WriteAnswer {
    let names = NodeNames::of(object.backend());
    let hinted = outcome.hinted.iter().map(|(home, stand_in)| HintedJson {
        home: names.node(*home),
        at: names.node(*stand_in),
    });
    let copies = WriteResultJson {
        status: Success::Success,
        bucket: object.bucket().name.clone(),
        key: object.key().to_owned(),
        version_id: object.written_name(outcome).map(|id| id.to_string()),
        dot: dot_text(outcome.dot),
        etag: outcome.etag.clone(),
        modified: time(date_of_new_write_ms(outcome.dot)),
        siblings: outcome.siblings,
        context: token.to_owned(),
        node: names.node(outcome.coordinator),
        preference_list: names.nodes(&outcome.preference_list),
        replicas_written: names.nodes(&outcome.written),
        pending: names.nodes(&outcome.pending),
        down: names.nodes(&outcome.down),
        hinted: hinted.collect(),
        clocks: clocks(&names, &outcome.clocks),
    };
    let node = object.backend().server.node();
    WriteAnswer {
        copies,
        in_one_zone: node.is_some_and(|node| is_in_one_zone(&node.layout(), outcome)),
    }
}

/// Converts the result of a read into REST's JSON, without the bodies.
pub(crate) fn key_info(object: ObjectRef<'_>, got: &GetOutcome, token: &str) -> KeyInfo {
    let names = NodeNames::of(object.backend());
    KeyInfo {
        status: Success::Success,
        bucket: object.bucket().name.clone(),
        key: object.key().to_owned(),
        version_id: object.version_of(&got.record).map(|id| id.to_string()),
        delete_marker: got.record.shown().is_some_and(|sibling| sibling.content.is_marker()),
        exists: got.record.visible().is_some(),
        siblings: got.record.sibling_count(),
        versions: got.record.siblings().iter().rev().map(version).collect(),
        context: token.to_owned(),
        node: names.node(got.coordinator),
        preference_list: names.nodes(&got.preference_list),
        down: names.nodes(&got.down),
        stand_ins: names.nodes(&got.stand_ins),
        holders_unheard: names.nodes(&got.holders_unheard),
        clocks: clocks(&names, &got.clocks),
        expires: None,
    }
}

fn clocks(names: &NodeNames, clocks: &[(NodeId, Context)]) -> Vec<Clock> {
    let clocks = clocks.iter().map(|(id, context)| Clock {
        node: names.node(*id),
        clock: clock(context),
    });
    clocks.collect()
}
