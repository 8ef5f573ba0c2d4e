//! Messages between members: of all sizes, in both directions, in order, and through restarts.

use crate::cluster::{Event, TestDirectory, TestNode, founded, running};
use bytes::Bytes;
use holdfast_core::types::ids::NodeId;
use holdfast_node::peer::frame::{HEAD_BYTES_MAX, MESSAGE_BYTES_MAX, SMALL_BYTES_MAX};
use holdfast_node::peer::{PeerAddress, PeerLimits, PeerStatus, SendOutcome};
use std::time::{Duration, Instant};

/// Bytes that differ from position to position, so that a misplaced piece is noticed.
pub fn body(length: usize) -> Bytes {
    let mut bytes = vec![0; length];
    blake3::Hasher::new().finalize_xof().fill(&mut bytes);
    bytes.into()
}

/// Waits until this many messages are counted as sent. That happens after the write, so possibly
/// after they arrived.
async fn sent(node: &TestNode, messages: u64) -> PeerStatus {
    loop {
        let status = node.peers().status()[0];
        assert!(status.sent <= messages);
        if status.sent == messages {
            return status;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_exchange_messages_of_all_sizes_both_ways() {
    let scratch = TestDirectory::new();
    let mut nodes = running(&scratch, 3).await;
    let ids: Vec<NodeId> = nodes.iter().map(TestNode::id).collect();
    let sizes = [
        0,
        1,
        100,
        16_384,
        16_385,
        70_000,
        SMALL_BYTES_MAX - 4,
        SMALL_BYTES_MAX,
        1 << 20,
        MESSAGE_BYTES_MAX - 4,
    ];
    for size in sizes {
        let payload = body(size);
        for (from, node) in nodes.iter().enumerate() {
            for to in (0..3).filter(|to| *to != from) {
                let head = u32::try_from(size).expect("small").to_le_bytes().to_vec();
                assert_eq!(node.peers().send(ids[to], head, payload.clone()), SendOutcome::Queued);
            }
        }
        for (at, node) in nodes.iter_mut().enumerate() {
            let mut senders = Vec::new();
            for _ in 0..2 {
                let (from, head, received) = node.message().await;
                assert_eq!(head[..], u32::try_from(size).expect("small").to_le_bytes());
                assert_eq!(received.len(), size);
                assert!(received == payload, "payload of {size} bytes arrived damaged");
                senders.push(from);
            }
            senders.sort_unstable();
            let mut others: Vec<NodeId> = ids.iter().copied().filter(|id| *id != ids[at]).collect();
            others.sort_unstable();
            assert_eq!(senders, others);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_messages_of_a_session_arrive_in_order_large_ones_all() {
    let scratch = TestDirectory::new();
    let mut nodes = running(&scratch, 2).await;
    let to = nodes[1].id();
    for number in 0..3000_u32 {
        let size = usize::try_from(number).expect("small") * 7 % 2000;
        assert_eq!(
            nodes[0].peers().send(to, number.to_le_bytes().to_vec(), body(size)),
            SendOutcome::Queued
        );
    }
    for number in 0..40_u32 {
        let head = (1_000_000 + number).to_le_bytes().to_vec();
        assert_eq!(nodes[0].peers().send(to, head, body(300_000)), SendOutcome::Queued);
    }
    let (mut next, mut large) = (0_u32, Vec::new());
    for _ in 0..3040 {
        let (_, head, payload) = nodes[1].message().await;
        let number = u32::from_le_bytes(head[..].try_into().expect("four bytes"));
        if number >= 1_000_000 {
            assert_eq!(payload, body(300_000));
            large.push(number - 1_000_000);
        } else {
            assert_eq!(number, next);
            assert_eq!(payload.len(), usize::try_from(number).expect("small") * 7 % 2000);
            next += 1;
        }
    }
    large.sort_unstable();
    assert_eq!(large, (0..40).collect::<Vec<u32>>());
    let status = sent(&nodes[0], 3040).await;
    assert_eq!((status.dropped_full, status.dropped_down), (0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_node_is_detected_at_once_and_reconnected() {
    let scratch = TestDirectory::new();
    let mut nodes = running(&scratch, 3).await;
    let dead = nodes[2].id();
    for round in 0..3 {
        let killed = Instant::now();
        nodes[2].stop();
        for node in &mut nodes[..2] {
            assert_eq!(node.wait_down().await, dead);
        }
        assert!(
            killed.elapsed() < Duration::from_secs(3),
            "noticed after {:?}",
            killed.elapsed()
        );
        assert_eq!(nodes[0].peers().send(dead, vec![1], Bytes::new()), SendOutcome::Down);
        nodes[2].start(2 + round, PeerLimits::default());
        nodes[2].wait_up(2).await;
        for node in &mut nodes[..2] {
            let Event::Up(greeting) = node.event().await else {
                panic!("expected up")
            };
            assert_eq!((greeting.node, greeting.boot), (dead, 2 + round));
        }
        assert_eq!(nodes[0].peers().send(dead, vec![7], body(500_000)), SendOutcome::Queued);
        let (from, head, payload) = nodes[2].message().await;
        assert_eq!((from, &head[..], payload.len()), (nodes[0].id(), &[7][..], 500_000));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queues_are_bounded_and_what_they_drop_is_counted() {
    let scratch = TestDirectory::new();
    let mut nodes = founded(&scratch, 2).await;
    let limits = PeerLimits {
        small_queue_bytes_max: 64 << 10,
        bulk_queue_bytes_max: 1 << 20,
        ..PeerLimits::default()
    };
    for node in &mut nodes {
        node.start(1, limits);
    }
    nodes[0].wait_up(1).await;
    let to = nodes[1].id();
    // At most one worker thread drains the queue while this one fills it, so the queue overflows.
    let payload = body(16 << 10);
    let outcomes: Vec<SendOutcome> = (0..20_000)
        .map(|_| nodes[0].peers().send(to, vec![0; 64], payload.clone()))
        .collect();
    let full = outcomes.iter().filter(|outcome| **outcome == SendOutcome::Full).count();
    let queued = outcomes
        .iter()
        .filter(|outcome| **outcome == SendOutcome::Queued)
        .count();
    assert_eq!(full + queued, 20_000);
    assert!(full > 0, "320 MiB went through a queue of 64 KiB without loss");
    for _ in 0..queued {
        assert_eq!(nodes[1].message().await.2.len(), 16 << 10);
    }
    assert_eq!(sent(&nodes[0], queued as u64).await.dropped_full, full as u64);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_that_are_too_long_or_to_unknown_nodes_are_dropped() {
    let scratch = TestDirectory::new();
    let nodes = running(&scratch, 2).await;
    let to = nodes[1].id();
    assert_eq!(
        nodes[0].peers().send(to, vec![0; HEAD_BYTES_MAX + 1], Bytes::new()),
        SendOutcome::TooLong
    );
    assert_eq!(
        nodes[0].peers().send(to, vec![0], body(MESSAGE_BYTES_MAX)),
        SendOutcome::TooLong
    );
    // An unknown receiver might be a gateway that has gone.
    assert_eq!(
        nodes[0].peers().send(NodeId(12345), vec![0], Bytes::new()),
        SendOutcome::Down
    );
    assert_eq!(
        nodes[0].peers().send(nodes[0].id(), vec![0], Bytes::new()),
        SendOutcome::Unknown
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_may_move_and_may_leave() {
    let scratch = TestDirectory::new();
    let mut nodes = running(&scratch, 2).await;
    let moved = nodes[1].id();
    nodes[1].stop();
    nodes[0].wait_down().await;
    let (listener, address) = crate::cluster::listener().await;
    nodes[1].listener = listener;
    let mut members = nodes[0].founding.peers();
    members[1].address = address.to_string();
    nodes[1].start_with(2, PeerLimits::default(), members.clone(), (1, 1));
    nodes[0].peers().set_members(members.clone());
    nodes[0].wait_up(1).await;
    nodes[1].wait_up(1).await;
    assert!(nodes[0].peers().is_up(moved));
    members.pop();
    nodes[0].peers().set_members(members);
    assert_eq!(nodes[0].wait_down().await, moved);
    assert_eq!(nodes[0].peers().send(moved, vec![1], Bytes::new()), SendOutcome::Down);
    assert_eq!(nodes[1].wait_down().await, nodes[0].id());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_peer_is_detected_within_ten_seconds() {
    let scratch = TestDirectory::new();
    let mut nodes = founded(&scratch, 2).await;
    // A relay between the two that can stop to pass bytes on without closing a connection, like a
    // cut cable.
    let (relay, address) = crate::cluster::listener().await;
    let (cut, frozen) = tokio::sync::watch::channel(false);
    let target = nodes[1].address;
    let relaying = tokio::spawn(async move {
        let mut pipes = tokio::task::JoinSet::new();
        while let Ok((mut near, _)) = relay.accept().await {
            let mut frozen = frozen.clone();
            pipes.spawn(async move {
                let Ok(mut far) = tokio::net::TcpStream::connect(target).await else {
                    return;
                };
                let is_frozen = async { frozen.wait_for(|frozen| *frozen).await.is_ok() };
                tokio::select! {
                    _ = tokio::io::copy_bidirectional(&mut near, &mut far) => return,
                    _ = is_frozen => {}
                }
                std::future::pending::<()>().await;
            });
        }
    });
    let mut members = nodes[0].founding.peers();
    members[1].address = address.to_string();
    nodes[0].start_with(1, PeerLimits::default(), members, (1, 1));
    nodes[1].start(1, PeerLimits::default());
    nodes[0].wait_up(1).await;
    cut.send_replace(true);
    let began = Instant::now();
    nodes[0].wait_down().await;
    assert!(
        began.elapsed() < Duration::from_millis(10_500),
        "noticed after {:?}",
        began.elapsed()
    );
    relaying.abort();
}

/// 96 members on two cores never formed a cluster. Each dialled all others at once, and all handshakes timed out
/// together, again and again. Now only four retry at once, and silent members do not keep their turns for ever.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_dials_after_a_slow_failure_take_turns() {
    const MEMBERS: usize = 16;
    let scratch = TestDirectory::new();
    let nodes = running(&scratch, 2).await;
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = silent.local_addr().expect("bound").to_string();
    let members = (1..).take(MEMBERS).map(|id| PeerAddress {
        id: NodeId(id),
        address: address.clone(),
    });
    let (began, mut connections, mut times) = (Instant::now(), Vec::new(), Vec::new());
    nodes[0].peers().set_members(members.collect());
    while connections.len() < MEMBERS + 5 {
        connections.push(silent.accept().await.expect("dialled"));
        times.push(began.elapsed());
    }
    // A dial times out after 5 s, and a turn lasts 2 s. In turns, the first dials would take 6 s.
    assert!(times[MEMBERS - 1] < Duration::from_secs(5), "{times:?}");
    // The fifth retry waits for a turn. If the first four kept theirs until their timeout, it would come after 10 s.
    let after_one_turn = Duration::from_millis(6_500)..Duration::from_millis(9_900);
    assert!(after_one_turn.contains(&times[MEMBERS + 4]), "{times:?}");
    let waits = nodes[0]
        .peers()
        .status()
        .iter()
        .map(|peer| peer.dial_waits)
        .sum::<u64>();
    assert_eq!(waits, MEMBERS as u64 - 4, "all retries but the first four have waited");
}
