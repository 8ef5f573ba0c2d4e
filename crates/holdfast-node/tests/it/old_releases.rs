//! A running node speaks only to members and gateways of release 0.5.0 and later (rule L8).

use std::time::Duration;

use holdfast_core::wire::PEER_LEVEL_MIN;
use holdfast_node::cluster::RootKey;
use holdfast_node::gateway::request_admission;
use holdfast_node::peer::PeerLimits;
use holdfast_node::runtime::{ClusterSpec, RunningNode};
use tokio::time::timeout;

use crate::body_reads::wait_until;
use crate::cluster::{TestDirectory, founded_with};
use crate::gateway::{alone, connected_at_level};
use crate::registry::start;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_member_is_refused_and_reported_until_it_stops_or_is_upgraded() {
    let scratch = TestDirectory::new();
    let mut nodes = founded_with(&scratch, 2, |nodes| {
        let (id, secret) = ("ROOT".to_owned(), "secret".to_owned());
        Ok(ClusterSpec::found(nodes, 4, RootKey { id, secret })?.encode())
    })
    .await;
    let (new, members) = (&nodes[0], nodes[0].founding.peers());
    let new = start(new.data.clone(), new.founding.identity.clone(), new.listener.clone()).await;
    let is_too_old = |node: &RunningNode| node.peers()[0].is_too_old;

    nodes[1].start_with(1, PeerLimits::default(), members.clone(), (1, PEER_LEVEL_MIN - 1));
    wait_until(|| is_too_old(&new)).await;
    assert!(!new.peers()[0].up && !nodes[1].peers().is_up(new.node()));
    nodes[1].stop();
    wait_until(|| !is_too_old(&new)).await;

    nodes[1].start_with(2, PeerLimits::default(), members, (1, PEER_LEVEL_MIN));
    wait_until(|| new.peers()[0].up && nodes[1].peers().is_up(new.node())).await;
    assert!(!is_too_old(&new));
    new.stop().await.expect("stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_gateway_is_refused() {
    let scratch = TestDirectory::new();
    let (node, address, token) = alone(&scratch).await;
    let admit = async || request_admission(address, &token, 600).await.expect("admitted");
    let (_older, mut events_of_older) = connected_at_level(&admit().await, PEER_LEVEL_MIN - 1);
    let (_newer, mut events_of_newer) = connected_at_level(&admit().await, PEER_LEVEL_MIN);
    let is_up = timeout(Duration::from_secs(30), events_of_newer.recv()).await;
    assert!(matches!(is_up, Ok(Some(None))));
    assert!(
        timeout(Duration::from_millis(600), events_of_older.recv())
            .await
            .is_err()
    );
    node.stop().await.expect("stops");
}
