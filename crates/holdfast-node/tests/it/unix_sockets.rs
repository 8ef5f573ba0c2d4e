//! Tests that the workers of one machine exchange messages on Unix sockets, and that other nodes use TLS.

use crate::cluster::{Event, TestDirectory, TestNode, founded};
use crate::sessions::body;
use holdfast_node::peer::frame::{FrameHeader, FrameKind, Lane, MESSAGE_BYTES_MAX, SMALL_BYTES_MAX};
use holdfast_node::peer::{Hello, PeerLimits};
use holdfast_store::shared_buffers::SharedBuffers;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use std::io::IoSlice;
use std::mem::MaybeUninit;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;

/// Two connected nodes, and the greeting of the second.
async fn pair(scratch: &TestDirectory, are_workers: [bool; 2]) -> (Vec<TestNode>, Hello) {
    let mut nodes = founded(scratch, 2).await;
    for (node, is_worker) in nodes.iter_mut().zip(are_workers) {
        node.is_worker = is_worker;
        node.start(1, PeerLimits::default());
    }
    nodes[1].wait_up(1).await;
    let Event::Up(hello) = nodes[0].event().await else {
        panic!("the first event is a connection");
    };
    (nodes, hello)
}

/// The kernel lists an accepted socket under the name of its listener. That name ends the line, whereas the name of the
/// listener for neighbours' reads only begins with it.
fn accepted_count(hello: &Hello) -> usize {
    let sockets = std::fs::read("/proc/net/unix").expect("Linux");
    let name = format!("@holdfast/{:032x}\n", hello.process);
    String::from_utf8_lossy(&sockets)
        .matches(&name)
        .count()
        .saturating_sub(1)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_two_workers_use_a_unix_socket_and_every_message_arrives() {
    for are_workers in [[true, true], [true, false], [false, true]] {
        let scratch = TestDirectory::new();
        let (mut nodes, hello) = pair(&scratch, are_workers).await;
        // More payloads are kept than there are shared buffers, and one is too long for a shared buffer.
        let sizes = Vec::from_iter(
            (0..70)
                .map(|more| SMALL_BYTES_MAX + more)
                .chain([MESSAGE_BYTES_MAX - 4]),
        );
        let (source, mut received) = (body(MESSAGE_BYTES_MAX + 70), Vec::new());
        let payloads = Vec::from_iter((0..).zip(sizes).map(|(from, size)| source.slice(from..from + size)));
        for payload in &payloads {
            nodes[0].peers().send(hello.node, b"head".to_vec(), payload.clone());
            let (from, head, payload) = nodes[1].message().await;
            assert_eq!((from, &head[..]), (nodes[0].id(), &b"head"[..]));
            received.push(payload);
        }
        assert!(received == payloads, "a payload arrived damaged, or has changed since");
        assert_eq!(accepted_count(&hello) > 1, are_workers == [true, true]);
        let counted = nodes[0].peers().status()[0];
        // The small messages and at least one connection for large ones fall back.
        assert_eq!(
            counted.tls_fallbacks.min(2),
            2 * u64::from(are_workers == [true, false])
        );
        // The smallest size class has 32 slots, so that many payloads are shared.
        let unshared = if are_workers == [true, true] {
            payloads.len() - 32
        } else {
            0
        };
        assert_eq!(counted.unshared_payloads, unshared as u64);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_messages_of_workers_keep_their_order_on_one_unix_socket_in_each_session() {
    let scratch = TestDirectory::new();
    let (mut nodes, mut hello) = pair(&scratch, [true, true]).await;
    for boot in [2, 3] {
        let payloads = Vec::from_iter((0..200).map(|number| body(number * 100)));
        for payload in &payloads {
            nodes[0].peers().send(hello.node, b"head".to_vec(), payload.clone());
        }
        for payload in &payloads {
            assert!(nodes[1].message().await.2 == payload);
        }
        assert_eq!(accepted_count(&hello), 1);
        nodes[1].stop();
        assert_eq!(nodes[0].wait_down().await, hello.node);
        nodes[1].start(boot, PeerLimits::default());
        let Event::Up(restarted) = nodes[0].event().await else {
            panic!("the next event is a connection");
        };
        hello = restarted;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_that_names_no_session_is_closed() {
    let scratch = TestDirectory::new();
    let (nodes, theirs) = pair(&scratch, [true, true]).await;
    let ours = Hello {
        node: nodes[0].id(),
        session: 1,
        lane: Lane::Bulk,
        ..theirs
    }
    .encode();
    let name = format!("\0holdfast/{:032x}", theirs.process);
    let mut stream = UnixStream::connect(name).await.expect("a worker listens");
    let buffers = SharedBuffers::create().expect("memory");
    let (files, mut space) = (
        [buffers.file()],
        [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))],
    );
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&files));
    let header = FrameHeader::new(FrameKind::Hello, ours.len(), 0).encode();
    let greeting = [&[0; 17][..], &header, &ours, &[0; 4]].concat();
    sendmsg(&stream, &[IoSlice::new(&greeting)], &mut control, SendFlags::empty()).expect("sent");
    assert_eq!(stream.read(&mut [0]).await.expect("closed in order"), 0);
}
