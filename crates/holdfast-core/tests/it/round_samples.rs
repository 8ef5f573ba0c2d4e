//! An example of every row and message of format level 2.

use holdfast_core::types::bucket::{Bucket, BucketSettings, BucketState};
use holdfast_core::types::condition::{Etags, Unmet, WriteCondition};
use holdfast_core::types::fingerprint::Digest;
use holdfast_core::types::ids::{RequestId, Tick, UploadId};
use holdfast_core::types::paxos::{AcceptorState, Ballot, Receipt};
use holdfast_core::wire::format::round::ReceiptRow;
use holdfast_core::wire::message::{Message, OpId, ReadResult, Refusal};
use holdfast_core::wire::request::{
    Answer, ClientRequest, Put, PutValue, Request, StateChange, Upload, UploadStep, WriteError, WriteFault,
};
use holdfast_core::wire::round_message::{
    AcceptorCopy, AcceptorCursor, AcceptorPage, PrepareReply, Proposal, RoundId, RoundReply, RoundRequest,
};

use crate::samples::{bucket, copy, manifest, multipart_row, object_key, place, settings};

const OP: OpId = OpId(0x0102);

const fn ballot(number: u64) -> Ballot {
    Ballot {
        number,
        run: 0xb0b0 + number,
    }
}

fn receipts() -> Vec<Receipt> {
    let outcomes = [Ok(Tick(0x71c4)), Err(Unmet::NoObject), Err(Unmet::OtherObject)];
    outcomes
        .map(|outcome| Receipt {
            request: RequestId(0x1d),
            fingerprint: 0xf1f2,
            outcome,
            version: Default::default(),
        })
        .into()
}

pub fn receipt_row() -> ReceiptRow {
    ReceiptRow {
        receipt: receipts()[0],
        run: 5,
        stored_us: 6,
    }
}

pub fn acceptor_state() -> AcceptorState {
    AcceptorState {
        n: 3,
        promised: ballot(9),
        accepted: ballot(8),
        committed: ballot(7),
        committed_tick: Tick(0x71c4),
        receipts: receipts(),
    }
}

pub fn proposal() -> Proposal {
    Proposal {
        copy: copy(),
        receipts: receipts(),
        uploads: vec![multipart_row()],
        versions: Default::default(),
    }
}

pub fn strict_bucket() -> Bucket {
    Bucket {
        settings: BucketSettings {
            sloppy: false,
            strict: true,
            ..settings()
        },
        state: BucketState::Deleting,
        ..bucket()
    }
}

pub fn messages() -> Vec<(&'static str, Message)> {
    let ask = |ask| Message::Round {
        op: OP,
        ask: Box::new(ask),
    };
    let reply = |result| Message::RoundReply { op: OP, result };
    let round = || RoundId {
        place: place(),
        n: 3,
        ballot: ballot(9),
    };
    let held = || AcceptorCopy {
        state: acceptor_state(),
        unfinished: Some(proposal()),
    };
    let cursor = || AcceptorCursor {
        only: Some(place()),
        is_at_receipts: true,
        from: vec![1, 2],
    };
    let promise = PrepareReply {
        acceptor: held(),
        record: ReadResult::Same,
        receipts: receipts(),
        versions: Default::default(),
    };
    let page = AcceptorPage {
        states: vec![(place(), Some(held())), (place(), None)],
        receipts: vec![(place(), receipts()[0])],
        next: Some(cursor()),
    };
    let of_rounds = vec![
        (
            "round-prepare",
            ask(RoundRequest::Prepare {
                round: round(),
                known: Some(Digest([7; 16])),
                requests: vec![RequestId(1)],
                adds_data: true,
                versions: Default::default(),
            }),
        ),
        ("round-accept", ask(RoundRequest::Accept(round(), proposal()))),
        ("round-commit", ask(RoundRequest::Commit(round(), proposal()))),
        ("round-copy", ask(RoundRequest::Copy(cursor()))),
        ("round-promised", reply(Ok(RoundReply::Promised(Box::new(promise))))),
        ("round-stored", reply(Ok(RoundReply::Stored))),
        ("round-outbid", reply(Ok(RoundReply::Outbid(ballot(10))))),
        ("round-page", reply(Ok(RoundReply::Page(Box::new(page))))),
        ("round-bucket-deleting", reply(Err(Refusal::BucketDeleting))),
        ("round-bucket-deleted", reply(Err(Refusal::BucketDeleted))),
    ];
    [of_rounds, forwarded()].concat()
}

fn forwarded() -> Vec<(&'static str, Message)> {
    let forward = |what| Message::Forward {
        op: OP,
        granted_up_to: Tick(0),
        request: ClientRequest {
            request: RequestId(1),
            deadline_ms: 2,
            what,
        },
    };
    let failed = |fault| Message::ForwardReply {
        op: OP,
        answer: Answer::WriteFailed(WriteError {
            state: StateChange::Unchanged,
            fault,
        }),
    };
    let condition = Some(Box::new(WriteCondition {
        if_match: Some(Etags::OneOf(vec!["a".into(), "b".into()])),
        if_none_match: Some(Etags::Any),
        size: Some(3),
        modified_s: Some(4),
        shows_siblings: true,
        amendments: None,
    }));
    let step = UploadStep::Complete {
        id: UploadId(5),
        etag: "e-2".into(),
        headers: Vec::new(),
        manifest: manifest(),
        condition: condition.clone(),
    };
    let put = Put {
        settings: settings(),
        key: object_key(),
        context: None,
        value: PutValue::Deletion,
        w: None,
        wait_all: false,
        condition,
    };
    let mut unless_amended = put.clone();
    unless_amended.condition.get_or_insert_default().amendments = Some(6);
    vec![
        ("put-unless-amended", forward(Request::Put(unless_amended))),
        ("conditional-put", forward(Request::Put(put))),
        (
            "conditional-completion",
            forward(Request::Upload(Upload {
                settings: settings(),
                key: object_key(),
                step,
            })),
        ),
        ("failed-no-object", failed(WriteFault::Unmet(Unmet::NoObject))),
        ("failed-other-object", failed(WriteFault::Unmet(Unmet::OtherObject))),
        ("failed-contended", failed(WriteFault::Contended)),
        ("failed-needs-upgrade", failed(WriteFault::NeedsUpgrade)),
        ("failed-bucket-deleting", failed(WriteFault::BucketDeleting)),
        ("failed-bucket-deleted", failed(WriteFault::BucketDeleted)),
    ]
}
