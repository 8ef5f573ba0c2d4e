//! Dots, records, messages, inputs and answers in a few words, for traces.

use std::fmt::{self, Display};

use holdfast_core::layout::Layout;
use holdfast_core::node::Input;
use holdfast_core::types::coding::CodingResult;
use holdfast_core::types::content::Revision;
use holdfast_core::types::context::Context;
use holdfast_core::types::erasure::{Piece, PieceId};
use holdfast_core::types::ids::{ChunkId, Dot, Tick, VersionId};
use holdfast_core::types::record::Record;
use holdfast_core::wire::message::{Envelope, Message, ReadResult, ShardRows, VersionsHeld, WritePurpose};
use holdfast_core::wire::piece_message::{PieceReply, PieceRequest};
use holdfast_core::wire::pull_message::{PullReply, PullRequest};
use holdfast_core::wire::request::{Answer, ClientRequest, PageEntry, PutValue, Request, UploadStep};
use holdfast_core::wire::round_message::{Proposal, RoundRequest};

use crate::truth::EPOCH_MS;

/// A dot as in traces: actor, life and tick, the latter two as milliseconds of the run and a
/// counter.
#[must_use]
pub fn name(dot: Dot) -> impl Display {
    fmt::from_fn(move |f| {
        write!(
            f,
            "({:04x} {} {})",
            dot.actor.0 & 0xffff,
            tick(dot.life),
            tick(dot.tick)
        )
    })
}

/// A tick as in traces: milliseconds of the run and a counter.
#[must_use]
pub fn tick(tick: Tick) -> impl Display {
    fmt::from_fn(move |f| write!(f, "{}.{}", tick.millis() as i64 - EPOCH_MS as i64, tick.0 & 0xffff))
}

/// The first digits of an id. The null version is not named.
fn version(id: VersionId) -> String {
    if id.is_null() {
        String::new()
    } else {
        format!("v{:08x} ", id.0 >> 96)
    }
}

fn held(held: &VersionsHeld) -> String {
    let records: Vec<String> = held.copies.iter().map(|copy| show(&copy.record)).collect();
    format!("{} up to {}", records.join(" "), tick(held.highest))
}

fn proposed(proposal: &Proposal) -> String {
    let versions = proposal.versions.iter().map(|copy| show(&copy.record));
    [record(&proposal.copy.record)]
        .into_iter()
        .chain(versions)
        .collect::<Vec<_>>()
        .join(" ")
}

/// The dots of a record, for messages.
#[must_use]
pub fn show(record: &Record) -> String {
    let dots: Vec<String> = record
        .siblings()
        .iter()
        .map(|sibling| {
            let (content, revision) = (&sibling.content, sibling.content.revision);
            let kind = if content.is_marker() {
                " marker"
            } else if content.is_deletion() {
                " deleted"
            } else {
                ""
            };
            let revision = if revision == Revision::default() {
                String::new()
            } else {
                format!(" {revision:?}")
            };
            format!("{}{kind}{revision}", name(sibling.dot))
        })
        .collect();
    format!("{}[{}]", version(record.version()), dots.join(", "))
}

#[must_use]
pub fn context(context: &Context) -> String {
    let entries = context.entries().map(|(actor, life, tick)| match life.0 >> 63 {
        0 => name(Dot { actor, life, tick }).to_string(),
        // Attempts at a client's write.
        _ => format!("(req {:08x} up to {})", actor.0 >> 32, self::tick(tick)),
    });
    format!("{{{}}}", entries.collect::<Vec<_>>().join(" "))
}

fn record(record: &Record) -> String {
    format!("{} with context {}", show(record), context(record.context()))
}

/// The kind of a message as a number, for the short hash.
#[must_use]
pub fn kind(message: &Message) -> u64 {
    let (tag, op) = match message {
        Message::Write(write) => (1, write.op),
        Message::WriteReply { op, .. } => (2, *op),
        Message::Read { op, .. } => (3, *op),
        Message::ReadReply { op, .. } => (4, *op),
        Message::Forward { op, .. } => (5, *op),
        Message::ForwardReply { op, .. } => (6, *op),
        Message::WriteChunk { op, .. } => (7, *op),
        Message::WriteChunkReply { op, .. } => (8, *op),
        Message::ReadChunk { op, .. } => (9, *op),
        Message::ReadChunkReply { op, .. } => (10, *op),
        Message::List { op, .. } => (11, *op),
        Message::ListReply { op, .. } => (12, *op),
        Message::WriteMultipart { op, .. } => (13, *op),
        Message::WriteMultipartReply { op, .. } => (14, *op),
        Message::ReadMultipart { op, .. } => (15, *op),
        Message::ReadMultipartReply { op, .. } => (16, *op),
        Message::Count { op, .. } => (17, *op),
        Message::CountReply { op, .. } => (18, *op),
        Message::Compare { op, .. } => (19, *op),
        Message::CompareReply { op, .. } => (20, *op),
        Message::GcRequest { op, .. } => (21, *op),
        Message::GcReply { op, .. } => (22, *op),
        Message::GoAheadRequest { op, .. } => (23, *op),
        Message::GoAheadGrant { op, .. } => (24, *op),
        Message::Announce { op, .. } => (25, *op),
        Message::Announced { op, .. } => (26, *op),
        Message::Find { op, .. } => (27, *op),
        Message::FindReply { op, .. } => (28, *op),
        Message::Round { op, .. } => (29, *op),
        Message::RoundReply { op, .. } => (30, *op),
        Message::Layout { op, .. } => (31, *op),
        Message::LayoutReply { op, .. } => (0, *op),
        // All five bits are taken, so these share the numbers of their counterparts for copies.
        Message::Piece { op, .. } => (9, *op),
        Message::PieceReply { op, .. } => (10, *op),
        Message::Pull { op, .. } => (3, *op),
        Message::PullReply { op, .. } => (4, *op),
    };
    op.0 << 5 | tag
}

#[must_use]
pub fn envelope(envelope: &Envelope) -> String {
    let text = match &envelope.message {
        Message::Write(write) => {
            let purpose = match write.purpose {
                WritePurpose::Repair => "repair",
                WritePurpose::Handoff => "handoff",
                WritePurpose::Commit if write.stands_for.is_empty() => "write",
                WritePurpose::Commit => "hint",
            };
            let own = context(&write.own_context);
            format!(
                "{purpose} {:x} {:?} {} own {own}",
                write.op.0,
                write.place.key,
                record(&write.copy.record)
            )
        }
        Message::WriteReply {
            op,
            result: Ok(written),
        } => {
            let beyond = written
                .beyond
                .as_ref()
                .map_or_else(String::new, |beyond| format!(" BEYOND {}", context(beyond)));
            let higher = written
                .higher
                .map_or_else(String::new, |higher| format!(" BELOW {}", tick(higher)));
            format!("written {:x} {}{beyond}{higher}", op.0, context(&written.context))
        }
        Message::Read { op, place, .. } => format!("read {:x} {:?}", op.0, place.key),
        Message::ReadReply {
            op,
            result: Ok(ReadResult::Copy(copy)),
        } => {
            format!("has {:x} {}", op.0, record(&copy.record))
        }
        Message::ReadReply {
            op,
            result: Ok(ReadResult::Versions(versions)),
        } => format!("has {:x} {}", op.0, held(versions)),
        Message::Forward {
            op,
            granted_up_to,
            request,
        } => {
            format!(
                "forward {:x} {} above {}",
                op.0,
                self::request(request),
                tick(*granted_up_to)
            )
        }
        Message::GoAheadRequest { op, forward, up_to } => {
            format!("claim {:x} of {:x} up to {}", op.0, forward.0, tick(*up_to))
        }
        Message::GoAheadGrant { op, up_to } => format!("granted {:x} up to {}", op.0, tick(*up_to)),
        Message::Round { op, ask } => format!("round {:x} {}", op.0, round(ask)),
        Message::Piece { op, ask } => format!("piece {:x} {}", op.0, piece_request(ask)),
        Message::PieceReply { op, reply } => format!("piece reply {:x} {}", op.0, piece_reply(reply)),
        Message::Pull { op, ask } => format!("pull {:x} {}", op.0, pull_request(ask)),
        Message::PullReply { op, reply } => format!("pull reply {:x} {}", op.0, pull_reply(reply)),
        Message::WriteChunk {
            op, header, stands_for, ..
        } => format!("write {:x} copy of {} for {stands_for:?}", op.0, chunk(header.id)),
        Message::ForwardReply { op, answer } => format!("forwarded {:x} {}", op.0, self::answer(answer)),
        Message::ListReply { op, result: Ok(shards) } => {
            let shards = shards.iter().map(|shard| match shard {
                ShardRows::Same => "same".to_owned(),
                ShardRows::Rows { rows, end } => format!("{} rows {end:?}", rows.len()),
                ShardRows::Versions(keys) => keys.iter().map(held).collect::<Vec<_>>().join("; "),
            });
            format!("listed {:x} {}", op.0, shards.collect::<Vec<_>>().join(", "))
        }
        other => short(other),
    };
    format!(
        "{text} [req {:08x}, epoch {}]",
        envelope.header.request.0 >> 96,
        envelope.header.epoch
    )
}

/// The first digits of a chunk's part, and its index.
#[must_use]
pub fn chunk(id: ChunkId) -> String {
    format!("chunk {:08x}.{}", id.part.0 >> 96, id.index)
}

/// `copy`, or the number of a fragment and its code.
#[must_use]
pub fn piece(piece: Piece) -> String {
    match piece {
        Piece::Copy => "copy".to_owned(),
        Piece::Fragment(fragment) => format!("{}/{}", fragment.index(), fragment.code()),
    }
}

#[must_use]
pub fn piece_id(id: PieceId) -> String {
    format!("{} of {}", piece(id.piece), chunk(id.chunk))
}

fn pull_request(ask: &PullRequest) -> String {
    match ask {
        PullRequest::Offer(records) => format!("offer {:?}", Vec::from_iter(records.iter().map(|(of, _)| &of.key))),
        PullRequest::Fetch(records) => format!("fetch {:?}", Vec::from_iter(records.iter().map(|(of, _)| &of.key))),
    }
}

fn pull_reply(reply: &PullReply) -> String {
    let PullReply::Records(fetched) = reply else {
        return short(reply);
    };
    let records = (fetched.records.iter()).map(|(of, copy)| format!("{:?} {}", of.key, record(&copy.record)));
    format!(
        "for {} keys has {}",
        fetched.key_count,
        Vec::from_iter(records).join("; ")
    )
}

fn piece_request(ask: &PieceRequest) -> String {
    match ask {
        PieceRequest::Write(header, body) => format!("write {}", piece_id(header.piece_id(body.piece))),
        PieceRequest::Read(range) => format!("read {} at {}+{}", piece_id(range.id), range.from, range.length),
        PieceRequest::Survey { chunk: id, pass, .. } => format!("survey {pass} of {}", chunk(*id)),
        PieceRequest::Confirm(pieces) => {
            let pieces: Vec<String> = pieces.iter().map(|wanted| piece_id(wanted.id)).collect();
            format!("confirm {}", pieces.join(", "))
        }
        PieceRequest::Make(wanted, _) => format!("make {}", piece_id(wanted.id)),
        PieceRequest::Remake(wanted) => format!("remake {}", piece_id(wanted.id)),
        PieceRequest::Suspect(id) => format!("suspect {}", piece_id(*id)),
        other => short(other),
    }
}

fn piece_reply(reply: &PieceReply) -> String {
    match reply {
        PieceReply::Read { piece: of, result, .. } => {
            format!(
                "{} has {:?}",
                piece(*of),
                result.as_ref().map(|slice| slice.bytes.len())
            )
        }
        PieceReply::Survey { pass, result: Ok(held) } => {
            let pieces = held.chunk.iter().flat_map(|chunk| &chunk.pieces);
            let pieces: Vec<String> = pieces.map(|stored| piece(stored.piece)).collect();
            format!("survey {pass} finds {pieces:?} (busy: {})", held.is_busy)
        }
        PieceReply::Confirmed(digests) => {
            let marks = digests.iter().map(|digest| if digest.is_some() { '+' } else { '-' });
            format!("confirmed {}", marks.collect::<String>())
        }
        PieceReply::Made(id, outcome) => format!("made {} {outcome:?}", chunk(*id)),
        other @ (PieceReply::Survey { .. } | PieceReply::InTransit) => short(other),
    }
}

/// The members go by their numbers in the run, which are one below their ids.
#[must_use]
pub fn layout(layout: &Layout) -> String {
    let members = layout.members().iter().filter_map(|member| {
        let (number, role) = (member.id.0 - 1, layout.role(member.id)?);
        let kind = if member.is_witness { " witness" } else { "" };
        let is_uncovered = layout.uncovered_members().contains(&member.id);
        let cover = if is_uncovered { " uncovered" } else { "" };
        Some(format!("n{number} {role:?}{kind}{cover}"))
    });
    let state = if layout.is_joint() { "joint" } else { "settled" };
    let codes = if layout.handles_pieces() {
        let choices: Vec<_> = layout.code_choices().collect();
        let (default, conversion) = (layout.default_code(), layout.conversion());
        format!(
            " default {default:?}, {choices:?}, {conversion:?}, moving: {}",
            layout.is_moving_chunks()
        )
    } else {
        String::new()
    };
    format!(
        "epoch {} ({state}: {}){codes}",
        layout.epoch(),
        members.collect::<Vec<_>>().join(", ")
    )
}

fn round(ask: &RoundRequest) -> String {
    let (verb, round, value) = match ask {
        RoundRequest::Prepare { round, .. } => ("prepare", round, String::new()),
        RoundRequest::Accept(round, proposal) => ("accept", round, proposed(proposal)),
        RoundRequest::Commit(round, proposal) => ("commit", round, proposed(proposal)),
        RoundRequest::Copy(_) => return short(ask),
    };
    format!(
        "{verb} {:?} ballot {}.{:04x} {value}",
        round.place.key,
        round.ballot.number,
        round.ballot.run & 0xffff
    )
}

#[must_use]
pub fn request(request: &ClientRequest) -> String {
    let id = format!("{:08x}", request.request.0 >> 96);
    match &request.what {
        Request::Put(put) => {
            let verb = match &put.value {
                PutValue::Object { etag, headers, .. } if put.settings.versioning.has_versions() => {
                    format!("put {etag} {:?}", headers.get(1))
                }
                PutValue::Object { .. } => "put".to_owned(),
                PutValue::Deletion => "delete".to_owned(),
                PutValue::Expiry => "expire".to_owned(),
                PutValue::ExpiryMarker { above, .. } => format!("hide {}{}", version(above.version), name(above.dot)),
                PutValue::Imported(imported) => format!("import {} at {}", version(imported.version), imported.tick),
                PutValue::Removal {
                    version: id,
                    bypasses_governance,
                    ..
                } => format!("remove {}(bypass: {bypasses_governance})", version(*id)),
                PutValue::Amendment(amendment) => format!("amend {}{:?}", version(amendment.version), amendment.change),
            };
            let context = put.context.as_ref().map_or_else(|| "blind".to_owned(), context);
            let condition = put
                .condition
                .as_ref()
                .map_or(context, |condition| format!("if {:?}", condition.if_match));
            format!(
                "{verb} {id} {:?} {condition}, versioning {:?}",
                put.key.key, put.settings.versioning
            )
        }
        Request::Get(get) => format!("get {}{:?}", get.version.map(version).unwrap_or_default(), get.key.key),
        Request::List(list) => {
            format!("list {:?} by {:?} after {:?}", list.prefix, list.delimiter, list.after)
        }
        Request::Upload(upload) => match &upload.step {
            UploadStep::Complete { id: upload_id, .. } => {
                format!("complete {id} upload {upload_id} {:?}", upload.key.key)
            }
            step => format!("upload {:?} {}", upload.key.key, short(step)),
        },
        Request::WriteChunk(write) => format!("write {} of {} bytes", chunk(write.id), write.body.len()),
        Request::ReadChunk(read) => {
            let (from, length, of) = (read.from, read.length, read.chunk_length);
            format!("read {} at {from}+{length} of {of:?}", chunk(read.id))
        }
        other => short(other),
    }
}

#[must_use]
pub const fn input_kind(input: &Input) -> &'static str {
    match input {
        Input::Client(..) => "client",
        Input::Peer(..) => "message",
        Input::Datagram(..) => "datagram",
        Input::Find(..) => "find",
        Input::Maintain(..) => "maintain",
        Input::Repair => "repair",
        Input::Duty(_) => "duty",
        Input::GiveUpRefill => "give up",
        Input::AcceptEmptyRegistry => "accept empty registry",
        Input::UnsalvagedRows(_) => "unsalvaged rows",
        Input::OldRowsMarked => "old rows marked",
        Input::Abandon(_) => "abandon",
        Input::Pinged(..) => "ping",
        Input::Link(..) => "link",
        Input::OldRecords(_) => "old records",
        Input::Salvage(..) => "salvage",
        Input::ReadOnlyReply(..) => "read-only reply",
        Input::ChangeLayout(..) => "change layout",
        Input::PeerUp(_) => "peer up",
        Input::PeerDown(_) => "peer down",
        Input::Synced(_) => "synced",
        Input::Loaded(..) => "loaded",
        Input::ChunkWritten(..) => "chunk written",
        Input::ChunkRead(..) => "chunk read",
        Input::PieceRead(..) => "piece read",
        Input::Coded(..) => "coded",
        Input::ChunksScrubbed(..) => "chunks scrubbed",
        Input::ChunksRemoved(..) => "chunks removed",
        Input::Timer => "timer",
    }
}

#[must_use]
pub fn input(input: &Input) -> String {
    match input {
        Input::Client(token, request) => format!("{}: {}", token.0, self::request(request)),
        Input::ChunkRead(token, result) => {
            let length = result.as_ref().map(|bytes| bytes.as_ref().map(bytes::Bytes::len));
            format!("chunk read {} {length:?}", token.0)
        }
        Input::PieceRead(token, result) => {
            let length = result.as_ref().map(|read| read.as_ref().map(|slice| slice.bytes.len()));
            format!("piece read {} {length:?}", token.0)
        }
        Input::Coded(op, CodingResult::Encoded(fragments)) => {
            format!("coded {:x}: {} fragments", op.0, fragments.len())
        }
        Input::Coded(op, CodingResult::Assembled(bytes)) => format!("coded {:x}: {} bytes", op.0, bytes.len()),
        other => short(other),
    }
}

#[must_use]
pub fn answer(answer: &Answer) -> String {
    match answer {
        Answer::Put(outcome) => format!(
            "put {}{} with context {} siblings {} written {:?} pending {:?} down {:?} hinted {:?}",
            version(outcome.version),
            name(outcome.dot),
            context(&outcome.context),
            outcome.siblings,
            outcome.written,
            outcome.pending,
            outcome.down,
            outcome.hinted
        ),
        Answer::Got(got) => format!("got {} down {:?} by {:?}", record(&got.record), got.down, got.stand_ins),
        Answer::Page(page) => {
            let names = page.entries.iter().map(|entry| match entry {
                PageEntry::Object { key, record } => format!("{}{key:?}", version(record.version())),
                PageEntry::CommonPrefix(prefix) => format!("{prefix:?}*"),
            });
            format!("page {} next {:?}", names.collect::<Vec<_>>().join(" "), page.next)
        }
        Answer::ChunkRead(bytes) => format!("chunk of {} bytes", bytes.len()),
        other => short(other),
    }
}

fn short(value: &impl std::fmt::Debug) -> String {
    let mut text = format!("{value:?}");
    if text.len() > 300 {
        let end = (0..=300).rev().find(|end| text.is_char_boundary(*end)).unwrap_or(0);
        text.truncate(end);
        text.push('…');
    }
    text
}
