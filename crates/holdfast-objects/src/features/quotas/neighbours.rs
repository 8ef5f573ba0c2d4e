//! Shares the measurements of quotas among the workers of a host, so that one of them measures for all.
//!
//! **Invariant**: a neighbour's measurement only lets a write that fits skip a measurement. A refusal rests on the
//! server's own figures, and a lost or late datagram only costs a measurement.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use holdfast_core::types::ids::{BucketId, NodeId};
use holdfast_core::types::planted::Planted;
use holdfast_node::clock::unix_ms;
use holdfast_s3::configuration::quota::Usage;
use serde::{Deserialize, Serialize};

use super::meters::{MEASURED_EVERY, NeighbourUsage, OpenUploads, QuotaScope, REST_FACTOR, SHARED_EVERY, StoredUsage};
use crate::backend::Backend;
use crate::features::FeatureState;

/// The prefix of a quota datagram. Other datagrams between members are plain JSON, so their readers ignore it.
const DATAGRAM_TAG: &[u8] = b"quota";

#[derive(Serialize, Deserialize)]
struct SharedMeasurement {
    /// The user whose quota was measured, or `None` for the quota of `bucket`.
    user: Option<String>,
    bucket: u64,
    /// In order: objects, their bytes, open uploads, their parts, and the parts' bytes.
    usage: [u64; 5],
    /// From when until when the measurement is valid, in Unix milliseconds. The workers of a host share its clock.
    valid_ms: (u64, u64),
}

/// Sends a complete measurement to the other members on this host. Returns whether there are any.
pub(super) fn share_measurement(backend: &Backend, scope: &QuotaScope, used: StoredUsage, took: Duration) -> bool {
    let Some(node) = backend
        .server
        .node()
        .filter(|_| !backend.client.is_planted(Planted::WorkNotShared))
    else {
        return false;
    };
    let (layout, me, now_ms) = (node.layout(), backend.server.view().node, unix_ms());
    let host = layout.member(me).map(|own| (&own.zone, &own.host));
    let members = layout.members().iter();
    let neighbours = Vec::from_iter(members.filter(|other| other.id != me && Some((&other.zone, &other.host)) == host));
    let (user, bucket) = match scope {
        QuotaScope::Bucket(id) => (None, id.0),
        QuotaScope::User(name) => (Some(name.to_string()), 0),
    };
    let StoredUsage { objects, uploads } = used;
    for neighbour in &neighbours {
        // Workers with higher ids may use our quota usage until we have measured again, or all would measure at once.
        let valid_for = if neighbour.id > me {
            MEASURED_EVERY.max(took * (REST_FACTOR + 2))
        } else {
            SHARED_EVERY.max(took * REST_FACTOR)
        };
        let shared = SharedMeasurement {
            user: user.clone(),
            bucket,
            usage: [
                objects.objects,
                objects.bytes,
                uploads.count,
                uploads.parts,
                uploads.bytes,
            ],
            valid_ms: (now_ms, now_ms + valid_for.as_millis() as u64),
        };
        let json = serde_json::to_vec(&shared).unwrap_or_default();
        node.send_datagram(Some(neighbour.id), &[DATAGRAM_TAG, &json].concat());
    }
    !neighbours.is_empty()
}

pub(crate) async fn receive_measurements(backend: Arc<Backend>, mut datagrams: BoxStream<'static, (NodeId, Bytes)>) {
    while let Some((_, datagram)) = datagrams.next().await {
        let Some(Ok(shared)) = datagram
            .strip_prefix(DATAGRAM_TAG)
            .map(serde_json::from_slice::<SharedMeasurement>)
        else {
            continue;
        };
        let scope = shared.user.map_or(QuotaScope::Bucket(BucketId(shared.bucket)), |user| {
            QuotaScope::User(user.into())
        });
        let ([objects, bytes, count, parts, part_bytes], (from_ms, until_ms)) = (shared.usage, shared.valid_ms);
        let used = StoredUsage {
            objects: Usage { bytes, objects },
            uploads: OpenUploads {
                count,
                parts,
                bytes: part_bytes,
            },
        };
        let meter = FeatureState::of(&backend).usage_meters.meters.of(scope);
        let mut known = meter.neighbour.lock();
        if until_ms > known.valid_ms.end || !known.valid_ms.contains(&unix_ms()) {
            *known = NeighbourUsage {
                used,
                valid_ms: from_ms..until_ms,
            };
        }
    }
}
