//! A gateway without network: which nodes it asks, how long it waits, and what clients are told when
//! no node answers.

use alloc::vec;
use alloc::vec::Vec;

use crate::chord::{ChordPeer, Hop};
use crate::gateway::{Gateway, GatewayEffect, GatewayInput};
use crate::registry::N_DEFAULT;
use crate::types::ids::{BucketId, ClusterId, NodeId, ObjectKey, Partition, Position, RequestId, Tick};
use crate::types::time::Now;
use crate::wire::effect::ClientToken;
use crate::wire::message::{Envelope, Message, MessageHeader, OpId};
use crate::wire::request::{
    Answer, ClientRequest, Get, Put, PutValue, ReadFault, Request, StateChange, WantedBodies, WriteError, WriteFault,
};
use crate::wire::route_reply::{KeyRoute, RouteReply};

/// A gateway, the time, and its effects that the test has not looked at yet.
struct TestGateway {
    gateway: Gateway,
    now: Now,
    effects: Vec<GatewayEffect>,
}

const CLUSTER: ClusterId = ClusterId(7);

fn settings() -> crate::types::bucket::BucketSettings {
    crate::types::bucket::BucketSettings {
        id: BucketId(5),
        version: 1,
        shards: 1,
        n: N_DEFAULT,
        r: 2,
        w: 2,
        sloppy: true,
        strict: false,
        versioning: Default::default(),
        import: Default::default(),
    }
}

fn key() -> ObjectKey {
    ObjectKey {
        bucket: BucketId(5),
        key: "k".into(),
    }
}

fn get() -> ClientRequest {
    let get = Get {
        settings: settings(),
        key: key(),
        r: None,
        bodies: WantedBodies::None,
        version: Default::default(),
    };
    ClientRequest {
        request: RequestId(1),
        deadline_ms: 20_000,
        what: Request::Get(get),
    }
}

fn put() -> ClientRequest {
    let put = Put {
        settings: settings(),
        key: key(),
        context: None,
        value: PutValue::Deletion,
        w: None,
        wait_all: false,
        condition: None,
    };
    ClientRequest {
        request: RequestId(2),
        deadline_ms: 30_000,
        what: Request::Put(put),
    }
}

impl TestGateway {
    /// A gateway that is connected to these nodes.
    fn new(nodes: &[u64]) -> Self {
        let known_nodes: Vec<_> = nodes.iter().map(|node| (NodeId(*node), "host:1".into())).collect();
        let now = Now {
            wall_ms: 1_000_000,
            mono_us: 5_000_000,
        };
        let gateway = Gateway::new(now, CLUSTER, 3, &known_nodes);
        let effects = Vec::new();
        let mut test = Self { gateway, now, effects };
        for node in nodes {
            test.input(GatewayInput::PeerUp(NodeId(*node)));
        }
        test.effects.clear();
        test
    }

    fn input(&mut self, input: GatewayInput) {
        self.gateway.handle(self.now, input, &mut self.effects);
    }

    fn receive(&mut self, from: u64, message: Message) {
        let header = MessageHeader {
            cluster: CLUSTER,
            ..MessageHeader::default()
        };
        self.input(GatewayInput::Peer(NodeId(from), Envelope { header, message }));
    }

    /// The next message that was sent, and its receiver.
    fn sent(&mut self) -> (u64, Message) {
        let at = self
            .effects
            .iter()
            .position(|effect| matches!(effect, GatewayEffect::Send(..)));
        match at.map(|at| self.effects.remove(at)) {
            Some(GatewayEffect::Send(to, envelope)) => (to.0, envelope.message),
            _ => panic!("nothing was sent: {:?}", self.effects),
        }
    }

    fn sent_find(&mut self) -> (u64, OpId) {
        match self.sent() {
            (to, Message::Find { op, .. }) => (to, op),
            other => panic!("no lookup: {other:?}"),
        }
    }

    fn sent_forward(&mut self) -> (u64, OpId, Tick) {
        match self.sent() {
            (to, Message::Forward { op, granted_up_to, .. }) => (to, op, granted_up_to),
            other => panic!("nothing was forwarded: {other:?}"),
        }
    }

    fn answer(&mut self) -> Answer {
        match self.effects.pop() {
            Some(GatewayEffect::Answer(_, answer)) => answer,
            other => panic!("no answer: {other:?}"),
        }
    }

    /// Moves the time to the next timer.
    fn pass_time(&mut self) {
        let until_us = self.gateway.next_timer_us().expect("a timer");
        self.now.mono_us = self.now.mono_us.max(until_us);
        self.input(GatewayInput::Timer);
    }

    /// Answers the lookup with the nodes that have the key.
    fn answer_route(&mut self, nodes: &[u64]) {
        let (to, op) = self.sent_find();
        let nodes: Vec<NodeId> = nodes.iter().copied().map(NodeId).collect();
        let route = RouteReply {
            hop: Hop::Owners(vec![ChordPeer::of(NodeId(to))]),
            addresses: nodes.iter().map(|node| (*node, "host:1".into())).collect(),
            key_route: Some(KeyRoute {
                partition_bits: 0,
                partition: Partition(0),
                members: 5,
                nodes,
            }),
        };
        self.receive(to, Message::FindReply { op, route });
    }
}

fn damaged() -> Answer {
    Answer::ReadFailed(ReadFault::Damaged)
}

#[test]
fn a_route_is_looked_up_once_and_requests_alternate_between_homes() {
    let mut test = TestGateway::new(&[1, 2, 3]);
    test.input(GatewayInput::Client(ClientToken(1), get()));
    test.answer_route(&[1, 2, 3]);
    let (first, op, _) = test.sent_forward();
    let answer = Answer::ReadFailed(ReadFault::NoSuchUpload);
    test.receive(
        first,
        Message::ForwardReply {
            op,
            answer: answer.clone(),
        },
    );
    assert_eq!(test.answer(), answer);
    test.input(GatewayInput::Client(ClientToken(2), get()));
    let (second, ..) = test.sent_forward();
    assert_ne!(first, second, "the route is known, and another home has its turn");
    assert_eq!((test.gateway.sizes(), test.gateway.requests()), (Some((5, 1)), 1));
}

#[test]
fn a_lookup_connects_to_new_nodes_and_bypasses_silent_ones() {
    let mut test = TestGateway::new(&[1]);
    test.input(GatewayInput::Client(ClientToken(1), get()));
    let (to, op) = test.sent_find();
    let route = RouteReply {
        hop: Hop::Closer(vec![ChordPeer::of(NodeId(8)), ChordPeer::of(NodeId(9))]),
        key_route: None,
        addresses: vec![(NodeId(8), "eight:1".into()), (NodeId(9), "nine:1".into())],
    };
    test.receive(to, Message::FindReply { op, route });
    let wanted = |effect: &GatewayEffect| matches!(effect, GatewayEffect::Connect(list) if list.len() == 3);
    assert!(test.effects.iter().any(wanted), "{:?}", test.effects);
    test.input(GatewayInput::PeerUp(NodeId(8)));
    test.input(GatewayInput::PeerUp(NodeId(9)));
    let (asked, _) = test.sent_find();
    test.pass_time();
    let (then, op) = test.sent_find();
    assert!(asked != then && [8, 9].contains(&asked) && [8, 9, 1].contains(&then));
    assert!(op.0 > 0);
}

#[test]
fn a_home_with_a_go_ahead_is_waited_for_and_the_next_one_learns_its_highest_tick() {
    let mut test = TestGateway::new(&[1, 2, 3]);
    test.input(GatewayInput::Client(ClientToken(1), put()));
    test.answer_route(&[1, 2, 3]);
    let (first, op, granted_up_to) = test.sent_forward();
    assert_eq!(granted_up_to, Tick(0));
    let go_ahead = OpId(77);
    let (forward, up_to) = (op, Tick(500));
    test.receive(
        first,
        Message::GoAheadRequest {
            op: go_ahead,
            forward,
            up_to,
        },
    );
    assert_eq!(test.sent(), (first, Message::GoAheadGrant { op: go_ahead, up_to }));
    test.input(GatewayInput::PeerDown(NodeId(first)));
    assert!(test.effects.is_empty(), "the first home may be writing");
    test.pass_time();
    let (second, again, granted_up_to) = test.sent_forward();
    assert!(second != first && again != op);
    assert_eq!(granted_up_to, Tick(500));
    test.receive(
        first,
        Message::GoAheadRequest {
            op: go_ahead,
            forward,
            up_to,
        },
    );
    assert!(test.effects.is_empty(), "its lease has expired");
    let fault = WriteFault::TooManySiblings;
    let state = StateChange::Unchanged;
    let answer = Answer::WriteFailed(WriteError {
        state,
        fault: fault.clone(),
    });
    test.receive(second, Message::ForwardReply { op: again, answer });
    let state = StateChange::Unknown;
    assert_eq!(
        test.answer(),
        Answer::WriteFailed(WriteError { state, fault }),
        "the first home may have written"
    );
}

#[test]
fn a_home_that_requests_no_go_ahead_is_passed_over_soon() {
    let mut test = TestGateway::new(&[1, 2, 3]);
    test.input(GatewayInput::Client(ClientToken(1), put()));
    test.answer_route(&[1, 2, 3]);
    let (first, ..) = test.sent_forward();
    let asked_us = test.now.mono_us;
    test.pass_time();
    let (second, op, granted_up_to) = test.sent_forward();
    assert!(second != first && test.now.mono_us - asked_us <= 300_000);
    assert_eq!(granted_up_to, Tick(0));
    let fault = WriteFault::DiskFull;
    let state = StateChange::Unchanged;
    test.receive(
        second,
        Message::ForwardReply {
            op,
            answer: Answer::WriteFailed(WriteError { state, fault }),
        },
    );
    let (third, ..) = test.sent_forward();
    assert!(third != first && third != second);
}

#[test]
fn a_read_tries_every_home_and_returns_the_last_answer() {
    let mut test = TestGateway::new(&[1, 2, 3]);
    test.input(GatewayInput::Client(ClientToken(1), get()));
    test.answer_route(&[1, 2]);
    for _ in 0..2 {
        let (to, op, _) = test.sent_forward();
        test.receive(to, Message::ForwardReply { op, answer: damaged() });
    }
    assert_eq!(test.answer(), damaged());
    test.input(GatewayInput::Client(ClientToken(2), get()));
    test.sent_find();
}

#[test]
fn a_write_that_reaches_no_node_fails_unchanged() {
    let mut test = TestGateway::new(&[1]);
    test.input(GatewayInput::PeerDown(NodeId(1)));
    test.input(GatewayInput::Client(ClientToken(1), put()));
    while test.effects.is_empty() {
        test.pass_time();
    }
    let Answer::WriteFailed(error) = test.answer() else {
        panic!("not a failed write")
    };
    assert_eq!(error.state, StateChange::Unchanged);
    assert!(matches!(error.fault, WriteFault::Unavailable { .. }));
    assert_eq!((test.gateway.next_timer_us(), test.gateway.requests()), (None, 0));
}

#[test]
fn a_request_waits_for_a_connection() {
    let mut test = TestGateway::new(&[1]);
    test.input(GatewayInput::PeerDown(NodeId(1)));
    test.input(GatewayInput::Client(ClientToken(1), get()));
    test.pass_time();
    test.input(GatewayInput::PeerUp(NodeId(1)));
    test.answer_route(&[1]);
    assert_eq!(test.sent_forward().0, 1);
}

#[test]
fn a_write_that_only_other_nodes_have_refused_waits_for_the_connection_to_its_home() {
    let refuse = |test: &mut TestGateway, down: &[NodeId]| {
        let (to, op, _) = test.sent_forward();
        let fault = WriteFault::Unavailable {
            needed: 1,
            reached: 1,
            down: down.to_vec(),
        };
        let state = StateChange::Unchanged;
        let answer = Answer::WriteFailed(WriteError { state, fault });
        test.receive(to, Message::ForwardReply { op, answer });
    };
    let refused = |down: &[NodeId]| {
        let mut test = TestGateway::new(&[1]);
        test.input(GatewayInput::Client(ClientToken(1), put()));
        test.answer_route(&[2, 1]);
        refuse(&mut test, down);
        test
    };
    let mut test = refused(&[]);
    test.input(GatewayInput::PeerUp(NodeId(2)));
    assert_eq!(test.sent_forward().0, 2);

    let mut test = refused(&[]);
    test.pass_time();
    refuse(&mut test, &[]);
    assert!(matches!(test.answer(), Answer::WriteFailed(_)), "the wait has an end");
    assert!(
        matches!(refused(&[NodeId(2)]).answer(), Answer::WriteFailed(_)),
        "nobody waits for a dead home"
    );
}

#[test]
fn a_home_that_was_slow_is_asked_before_one_that_has_refused() {
    let mut test = TestGateway::new(&[1, 2]);
    test.input(GatewayInput::Client(ClientToken(1), get()));
    let (slow, _) = test.sent_find();
    test.pass_time();
    test.answer_route(&[1, 2]);
    let (other, op, _) = test.sent_forward();
    assert_ne!(other, slow);
    test.receive(other, Message::ForwardReply { op, answer: damaged() });
    assert_eq!(test.sent_forward().0, slow);
}

#[test]
fn a_client_can_look_up_a_position() {
    let mut test = TestGateway::new(&[1, 2]);
    test.input(GatewayInput::Find(ClientToken(9), Position(1 << 40)));
    test.answer_route(&[1, 2]);
    let Some(GatewayEffect::Found(ClientToken(9), found)) = test.effects.pop() else {
        panic!("not found: {:?}", test.effects)
    };
    assert_eq!((found.path.len(), found.timeouts), (1, 0));
    assert_eq!(found.owner, found.path.first().copied());
}
