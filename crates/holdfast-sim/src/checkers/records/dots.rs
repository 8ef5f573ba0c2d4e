//! *A dot names one value for ever*, on all disks and in all messages (rule D1), and no node shows
//! it before its issuer has written it.

use holdfast_core::types::ids::ActorId;
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::wire::message::{Envelope, Message, ReadResult, RecordCopy, ShardRows};

use crate::trace_text::name;
use crate::truth::{KeyIx, NodeIx, Truth};

/// A sibling with a known dot must be the sibling of that dot.
#[must_use]
pub fn check_sibling(truth: &Truth, key: KeyIx, sibling: &Sibling) -> Option<String> {
    let of = truth.of(key);
    let Some(index) = of.by_dot.get(&sibling.dot) else {
        return Some(format!(
            "{} of {:?} was shown before it was issued",
            name(sibling.dot),
            of.place.key
        ));
    };
    let known = &of.dots[index.0];
    let request = truth.write(known.write).request;
    let same = request == sibling.request && known.content == sibling.content;
    (!same).then(|| {
        format!(
            "{} of {:?} stands for {request} with {:?} and for {} with {:?}",
            name(sibling.dot),
            of.place.key,
            known.content,
            sibling.request,
            sibling.content
        )
    })
}

/// A sibling with a new dot must be what a client wrote, and the node must be the dot's own.
pub fn check_new(truth: &mut Truth, key: KeyIx, sibling: &Sibling, actor: ActorId, node: NodeIx) -> Option<String> {
    let name_of_key = truth.of(key).place.key.clone();
    let dot = name(sibling.dot);
    if sibling.dot.actor != actor {
        return Some(format!(
            "n{} wrote {dot} of {name_of_key:?} before its issuer did",
            node.0
        ));
    }
    let owner = truth.node_of_actor(actor, node);
    if owner != node {
        return Some(format!("n{} issues dots as the actor of n{}", node.0, owner.0));
    }
    let Some(write) = truth.write_of(sibling.request) else {
        return Some(format!(
            "n{} issued {dot} of {name_of_key:?} for {}, which no client requested",
            node.0, sibling.request
        ));
    };
    let write = truth.write(write);
    if write.key != key {
        return Some(format!(
            "n{} issued {dot} of {name_of_key:?} for a write of another key",
            node.0
        ));
    }
    if write.refused {
        return Some(format!(
            "{dot} of {name_of_key:?} appears after {} was refused",
            sibling.request
        ));
    }
    (!write.expected.is(&sibling.content)).then(|| {
        format!(
            "{dot} of {name_of_key:?} is {:?}, but the client wrote {:?}",
            sibling.content, write.expected
        )
    })
}

/// Every sibling in a message must be known.
#[must_use]
pub fn check_message(truth: &Truth, envelope: &Envelope) -> Option<String> {
    let of_copy = |place: &holdfast_core::types::place::Place, copy: &RecordCopy| {
        let key = truth.key_of_name(place.bucket, &place.key)?;
        of_record(truth, key, &copy.record)
    };
    match &envelope.message {
        Message::Write(write) => of_copy(&write.place, &write.copy),
        Message::ListReply { result: Ok(shards), .. } => shards.iter().find_map(|shard| {
            let ShardRows::Rows { rows, .. } = shard else {
                return None;
            };
            rows.iter().find_map(|(_, record)| {
                let record = record.decode();
                let request = record.siblings().first()?.request;
                of_record(truth, truth.write(truth.write_of(request)?).key, &record)
            })
        }),
        Message::ReadReply {
            result: Ok(ReadResult::Copy(copy)),
            ..
        } => {
            let request = copy.record.siblings().first()?.request;
            of_record(truth, truth.write(truth.write_of(request)?).key, &copy.record)
        }
        _ => None,
    }
}

fn of_record(truth: &Truth, key: KeyIx, record: &Record) -> Option<String> {
    record
        .siblings()
        .iter()
        .find_map(|sibling| check_sibling(truth, key, sibling))
}
