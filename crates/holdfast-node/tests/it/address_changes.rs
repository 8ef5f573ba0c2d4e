//! Members that start at another address than the cluster knows.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_node::identity::NodeIdentity;
use holdfast_node::runtime::{MemberAddresses, RunningNode, RuntimeConfig};
use tokio::net::TcpListener;

use crate::cluster::{TestDirectory, listener};
use crate::registry::{config, founded_all, start_when_free};

type Member = (PathBuf, NodeIdentity, Arc<TcpListener>);

async fn start((data, identity, listener): &Member) -> RunningNode {
    let own = MemberAddresses {
        node: identity.node,
        peer: listener.local_addr().expect("address").to_string(),
        s3: "http://127.0.0.1:9000".to_owned(),
        rest: "http://127.0.0.1:9001".to_owned(),
    };
    let config = || RuntimeConfig {
        addresses: Some(own.clone()),
        ..config(data.clone(), identity.clone())
    };
    start_when_free(config, listener).await
}

/// Waits until every member can send to every other.
async fn all_meet(nodes: &[&RunningNode]) {
    let until = Instant::now() + Duration::from_secs(60);
    let meet = |node: &&RunningNode| nodes.iter().all(|other| node.is_up(other.node()));
    while !nodes.iter().all(meet) {
        assert!(
            Instant::now() < until,
            "members do not find each other: {:#?}",
            nodes.iter().map(|node| node.members()).collect::<Vec<_>>()
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Two members are down at the same time and return on other ports. Neither has heard of the
/// other's move, so the third one tells them. Then that third member restarts, and reads the new
/// addresses from its disk.
#[tokio::test(flavor = "multi_thread")]
async fn members_at_new_addresses_find_each_other() {
    let scratch = TestDirectory::new();
    let mut members = founded_all(&scratch, 3).await;
    let (first, second, third) = (
        start(&members[0]).await,
        start(&members[1]).await,
        start(&members[2]).await,
    );
    all_meet(&[&first, &second, &third]).await;
    for gone in [&first, &second] {
        gone.stop().await.expect("stops");
    }
    drop((first, second));
    // The old ports stay in use, by listeners that nobody serves.
    let mut left = Vec::new();
    for member in &mut members[..2] {
        left.push(std::mem::replace(&mut member.2, listener().await.0));
    }
    let (first, second) = (start(&members[0]).await, start(&members[1]).await);
    all_meet(&[&first, &second, &third]).await;
    let wanted: Vec<String> = members
        .iter()
        .map(|member| member.2.local_addr().expect("address").to_string())
        .collect();
    for node in [&first, &second, &third] {
        for (member, address) in members.iter().zip(&wanted) {
            let known = node.addresses().into_iter().find(|at| at.node == member.1.node);
            assert_eq!(&known.expect("listed").peer, address);
        }
    }

    third.stop().await.expect("stops");
    drop(third);
    let third = start(&members[2]).await;
    assert!(third.addresses().iter().all(|at| wanted.contains(&at.peer)));
    for node in [first, second, third] {
        node.stop().await.expect("stops");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_that_finds_nobody_names_the_missing_members() {
    let scratch = TestDirectory::new();
    let members = founded_all(&scratch, 3).await;
    let alone = start(&members[0]).await;
    let error = alone
        .search_members(None, Duration::ZERO)
        .await
        .expect_err("it is alone");
    let is_named = |member: &Member| {
        error
            .to_string()
            .contains(&member.2.local_addr().expect("address").to_string())
    };
    assert_eq!(
        members.iter().map(is_named).collect::<Vec<_>>(),
        [false, true, true],
        "{error}"
    );
    alone.stop().await.expect("stops");
}
