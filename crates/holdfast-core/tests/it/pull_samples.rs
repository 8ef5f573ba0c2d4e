//! One sample of each message by which a home pulls records.

use holdfast_core::types::fingerprint::Digest;
use holdfast_core::wire::layout_message::MovedRows;
use holdfast_core::wire::message::{Message, OpId};
use holdfast_core::wire::pull_message::{PullReply, PullRequest};

use crate::samples::{context, copy, place};

pub fn messages() -> Vec<(&'static str, Message)> {
    let op = OpId(0x0102_0304_0506_0708);
    let ask = |ask| Message::Pull { op, ask: Box::new(ask) };
    let reply = |reply| Message::PullReply {
        op,
        reply: Box::new(reply),
    };
    let fetched = MovedRows {
        key_count: 2,
        records: vec![(place(), copy())],
        multipart: Vec::new(),
    };
    vec![
        ("pull-offer", ask(PullRequest::Offer(vec![(place(), Digest([7; 16]))]))),
        ("pull-fetch", ask(PullRequest::Fetch(vec![(place(), context())]))),
        ("pull-pending", reply(PullReply::Pending)),
        ("pull-held", reply(PullReply::Held(vec![true, false]))),
        ("pull-records", reply(PullReply::Records(fetched))),
    ]
}
