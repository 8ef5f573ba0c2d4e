//! Requests of clients as bytes, for nodes that forward them (`Forward`).

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::content::StoredBody;
use crate::wire::format::content::HEADERS;
use crate::wire::format::encoding::{
    Added, BODY_ROW, ETAG, Encoding, Omitted, Optional, Payload, SEARCH, UnlessDefault, Varint,
};
use crate::wire::format::field::Field;
use crate::wire::format::message::chunk::CHUNK_LENGTH;
use crate::wire::format::table::{in_order, tagged};
use crate::wire::request::{
    ClientRequest, Get, List, ListScope, Listed, Put, PutValue, ReadChunk, Request, WriteChunk,
};

// The omitted fields were added later, and are written with the tag of the `Request`.
in_order! {
    ClientRequest: request, deadline_ms, what;
    Put: settings, key, context, value, w, wait_all, condition as Omitted(None);
    Get: settings, key, r, version as Added, bodies;
    List: settings, prefix as SEARCH, delimiter as SEARCH, after as SEARCH, count_max,
        what as Omitted(Listed::Objects), scope as Omitted(ListScope::default());
    ListScope: allows_short_page, resumes_group, shard as Optional(Varint);
    WriteChunk: settings, owner, id, commit_deadline_ms, body as Payload;
    ReadChunk: settings, id, from, length, chunk_length as Omitted(None);
}

tagged! {
    PutValue, "value put":
    0 Deletion;
    1 Object { etag as ETAG, headers as HEADERS, body };
    2 Expiry;
    7 Removal { version, bypasses_governance, by_import as Omitted(true) } if *by_import;
    3 Removal { version, bypasses_governance, by_import as Omitted(false) };
    4 ExpiryMarker { above, date_ms };
    5 Amendment(amendment);
    6 Imported(imported);
}

tagged! {
    StoredBody, "stored body":
    0 Inline(body as BODY_ROW);
    1 Chunked { manifest, commit_deadline_ms };
}

impl Field for Request {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        if let Self::List(list) | Self::WholeList(list) = self {
            UnlessDefault.write(&list.scope, to);
        }
        match self {
            Self::Put(put) => {
                to.u8(if put.condition.is_some() { 7 } else { 0 });
                put.condition.iter().for_each(|condition| condition.write(to));
                put.write(to);
            }
            Self::Get(get) => {
                to.u8(1);
                get.write(to);
            }
            Self::List(list) => {
                match &list.what {
                    Listed::Objects => to.u8(2),
                    Listed::Versions { below } => {
                        to.u8(8);
                        below.write(to);
                    }
                }
                list.write(to);
            }
            Self::WriteChunk(chunk) => {
                to.u8(3);
                chunk.write(to);
            }
            Self::ReadChunk(chunk) => {
                to.u8(if chunk.chunk_length.is_some() { 11 } else { 4 });
                chunk.chunk_length.iter().for_each(|length| to.u32(*length));
                chunk.write(to);
            }
            Self::Upload(upload) => {
                to.u8(5);
                upload.write(to);
            }
            Self::Count(settings) => {
                to.u8(6);
                settings.write(to);
            }
            Self::WholeGet(get) => {
                to.u8(9);
                get.write(to);
            }
            Self::WholeList(list) => {
                to.u8(10);
                match list.what {
                    Listed::Objects => None,
                    Listed::Versions { below } => Some(below),
                }
                .write(to);
                list.write(to);
            }
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let scope = UnlessDefault.read(from)?;
        let mut what = match from.u8()? {
            0 => Self::Put(Field::read(from)?),
            1 => Self::Get(Field::read(from)?),
            2 => Self::List(Field::read(from)?),
            3 => Self::WriteChunk(Field::read(from)?),
            4 => Self::ReadChunk(Field::read(from)?),
            5 => Self::Upload(Field::read(from)?),
            6 => Self::Count(Field::read(from)?),
            7 => {
                let condition = Some(Field::read(from)?);
                Self::Put(Put {
                    condition,
                    ..Field::read(from)?
                })
            }
            8 => Self::List(List {
                what: Listed::Versions {
                    below: Field::read(from)?,
                },
                ..Field::read(from)?
            }),
            9 => Self::WholeGet(Field::read(from)?),
            10 => Self::WholeList(List {
                what: Option::read(from)?.map_or(Listed::Objects, |below| Listed::Versions { below }),
                ..Field::read(from)?
            }),
            11 => Self::ReadChunk(ReadChunk {
                chunk_length: Some(CHUNK_LENGTH.read(from)?),
                ..Field::read(from)?
            }),
            tag => return Err(DecodeError::BadTag { what: "request", tag }),
        };
        match &mut what {
            Self::List(list) | Self::WholeList(list) => list.scope = scope,
            _ if scope == ListScope::default() => {}
            _ => {
                return Err(DecodeError::NotCanonical {
                    what: "scope of a listing",
                });
            }
        }
        Ok(what)
    }
}

/// Estimates the encoded length of a request, to size its buffer.
pub fn capacity_of(request: &ClientRequest) -> usize {
    match &request.what {
        Request::Put(put) => match &put.value {
            PutValue::Object {
                body: StoredBody::Inline(body),
                ..
            } => 512 + put.key.key.len() + body.len(),
            _ => 512 + put.key.key.len(),
        },
        _ => 256,
    }
}
