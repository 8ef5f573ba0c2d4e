//! Requests of clients as bytes, for nodes that forward them (`Forward`).

use crate::types::bucket::BucketSettings;
use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::content::StoredBody;
use crate::types::ids::{ChunkId, ObjectKey};
use crate::wire::format::content::{read_headers, write_headers};
use crate::wire::format::field::{Field, read_added, read_or_default, write_added, write_unless_default};
use crate::wire::format::limit::{BODY_ROW_BYTES_MAX, ETAG_BYTES_MAX, SEARCH_BYTES_MAX};
use crate::wire::format::message::Payload;
use crate::wire::format::message::chunk::read_chunk_length;
use crate::wire::request::{
    ClientRequest, Get, List, ListScope, Listed, Put, PutValue, ReadChunk, Request, WriteChunk,
};

/// Writes a request. The body of a chunk travels as the payload.
pub fn write_client_request(to: &mut Encoder, request: &ClientRequest) {
    request.request.write(to);
    to.u32(request.deadline_ms);
    if let Request::List(list) | Request::WholeList(list) = &request.what {
        write_unless_default(to, &list.scope);
    }
    match &request.what {
        Request::Put(put) => {
            to.u8(if put.condition.is_some() { 7 } else { 0 });
            put.condition.iter().for_each(|condition| condition.write(to));
            put.write(to);
        }
        Request::Get(get) => {
            to.u8(1);
            get.write(to);
        }
        Request::List(list) => {
            match &list.what {
                Listed::Objects => to.u8(2),
                Listed::Versions { below } => {
                    to.u8(8);
                    below.write(to);
                }
            }
            list.write(to);
        }
        Request::WriteChunk(chunk) => {
            to.u8(3);
            write_chunk(to, chunk);
        }
        Request::ReadChunk(chunk) => {
            to.u8(if chunk.chunk_length.is_some() { 11 } else { 4 });
            chunk.chunk_length.iter().for_each(|length| to.u32(*length));
            chunk.write(to);
        }
        Request::Upload(upload) => {
            to.u8(5);
            upload.write(to);
        }
        Request::Count(settings) => {
            to.u8(6);
            settings.write(to);
        }
        Request::WholeGet(get) => {
            to.u8(9);
            get.write(to);
        }
        Request::WholeList(list) => {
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

pub fn read_client_request(from: &mut Decoder<'_>, payload: &mut Payload) -> Result<ClientRequest, DecodeError> {
    let (request, deadline_ms, scope) = (Field::read(from)?, from.u32()?, read_or_default(from)?);
    let mut what = match from.u8()? {
        0 => Request::Put(Field::read(from)?),
        1 => Request::Get(Field::read(from)?),
        2 => Request::List(Field::read(from)?),
        3 => Request::WriteChunk(read_chunk(from, payload)?),
        4 => Request::ReadChunk(Field::read(from)?),
        5 => Request::Upload(Field::read(from)?),
        6 => Request::Count(Field::read(from)?),
        7 => {
            let condition = Some(Field::read(from)?);
            Request::Put(Put {
                condition,
                ..Field::read(from)?
            })
        }
        8 => Request::List(List {
            what: Listed::Versions {
                below: Field::read(from)?,
            },
            ..Field::read(from)?
        }),
        9 => Request::WholeGet(Field::read(from)?),
        10 => Request::WholeList(List {
            what: Option::read(from)?.map_or(Listed::Objects, |below| Listed::Versions { below }),
            ..Field::read(from)?
        }),
        11 => Request::ReadChunk(ReadChunk {
            chunk_length: Some(read_chunk_length(from)?),
            ..Field::read(from)?
        }),
        tag => return Err(DecodeError::BadTag { what: "request", tag }),
    };
    match &mut what {
        Request::List(list) | Request::WholeList(list) => list.scope = scope,
        _ if scope == ListScope::default() => {}
        _ => {
            return Err(DecodeError::NotCanonical {
                what: "scope of a listing",
            });
        }
    }
    Ok(ClientRequest {
        request,
        deadline_ms,
        what,
    })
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

fn write_chunk(to: &mut Encoder, chunk: &WriteChunk) {
    chunk.settings.write(to);
    chunk.owner.write(to);
    chunk.id.write(to);
    to.u64(chunk.commit_deadline_ms);
    Payload::write_length(to, &chunk.body);
}

fn read_chunk(from: &mut Decoder<'_>, payload: &mut Payload) -> Result<WriteChunk, DecodeError> {
    Ok(WriteChunk {
        settings: Field::read(from)?,
        owner: Field::read(from)?,
        id: Field::read(from)?,
        commit_deadline_ms: from.u64()?,
        body: payload.take(from)?,
    })
}

impl Field for u8 {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        to.u8(*self);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        from.u8()
    }
}

impl Field for Put {
    const BYTES_MIN: usize = BucketSettings::BYTES_MIN + ObjectKey::BYTES_MIN + 4;

    fn write(&self, to: &mut Encoder) {
        self.settings.write(to);
        self.key.write(to);
        self.context.write(to);
        self.value.write(to);
        self.w.write(to);
        to.flag(self.wait_all);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            settings: Field::read(from)?,
            key: Field::read(from)?,
            context: Field::read(from)?,
            value: Field::read(from)?,
            w: Field::read(from)?,
            wait_all: from.flag("wait for all homes")?,
            // A put's condition is decoded by the caller, because the request's tag says whether there is one.
            condition: None,
        })
    }
}

impl Field for PutValue {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        match self {
            Self::Deletion => to.u8(0),
            Self::Expiry => to.u8(2),
            Self::Removal {
                version,
                bypasses_governance,
                by_import,
            } => {
                to.u8(if *by_import { 7 } else { 3 });
                (*version, *bypasses_governance).write(to);
            }
            Self::ExpiryMarker { above, date_ms } => {
                to.u8(4);
                (*above, *date_ms).write(to);
            }
            Self::Amendment(amendment) => {
                to.u8(5);
                amendment.write(to);
            }
            Self::Imported(imported) => {
                to.u8(6);
                imported.write(to);
            }
            Self::Object { etag, headers, body } => {
                to.u8(1);
                to.str(etag);
                write_headers(to, headers);
                body.write(to);
            }
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        match from.u8()? {
            0 => Ok(Self::Deletion),
            2 => Ok(Self::Expiry),
            6 => Field::read(from).map(Self::Imported),
            tag @ (3 | 7) => Ok(Self::Removal {
                version: Field::read(from)?,
                bypasses_governance: Field::read(from)?,
                by_import: tag == 7,
            }),
            4 => Ok(Self::ExpiryMarker {
                above: Field::read(from)?,
                date_ms: Field::read(from)?,
            }),
            5 => Field::read(from).map(Self::Amendment),
            1 => Ok(Self::Object {
                etag: from.str("etag", ETAG_BYTES_MAX)?,
                headers: read_headers(from)?,
                body: Field::read(from)?,
            }),
            tag => Err(DecodeError::BadTag { what: "value put", tag }),
        }
    }
}

impl Field for StoredBody {
    const BYTES_MIN: usize = 2;

    fn write(&self, to: &mut Encoder) {
        match self {
            Self::Inline(body) => {
                to.u8(0);
                to.bytes(body);
            }
            Self::Chunked {
                manifest,
                commit_deadline_ms,
            } => {
                to.u8(1);
                manifest.write(to);
                to.u64(*commit_deadline_ms);
            }
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        match from.u8()? {
            0 => from.bytes("inline body", BODY_ROW_BYTES_MAX).map(Self::Inline),
            1 => Ok(Self::Chunked {
                manifest: Field::read(from)?,
                commit_deadline_ms: from.u64()?,
            }),
            tag => Err(DecodeError::BadTag {
                what: "stored body",
                tag,
            }),
        }
    }
}

impl Field for Get {
    const BYTES_MIN: usize = BucketSettings::BYTES_MIN + ObjectKey::BYTES_MIN + 2;

    fn write(&self, to: &mut Encoder) {
        self.settings.write(to);
        self.key.write(to);
        self.r.write(to);
        write_added(to, self.version.as_ref());
        self.bodies.write(to);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            settings: Field::read(from)?,
            key: Field::read(from)?,
            r: Field::read(from)?,
            version: read_added(from)?,
            bodies: Field::read(from)?,
        })
    }
}

impl Field for List {
    const BYTES_MIN: usize = BucketSettings::BYTES_MIN + 3 + 4;

    fn write(&self, to: &mut Encoder) {
        self.settings.write(to);
        to.str(&self.prefix);
        to.str(&self.delimiter);
        to.str(&self.after);
        to.u32(self.count_max);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            settings: Field::read(from)?,
            prefix: from.str("prefix", SEARCH_BYTES_MAX)?,
            delimiter: from.str("delimiter", SEARCH_BYTES_MAX)?,
            after: from.str("start of a page", SEARCH_BYTES_MAX)?,
            count_max: from.u32()?,
            // The caller sets what is listed, because the request's tag says whether versions are wanted.
            what: Listed::Objects,
            scope: ListScope::default(),
        })
    }
}

impl Field for ListScope {
    const BYTES_MIN: usize = 3;

    fn write(&self, to: &mut Encoder) {
        to.flag(self.allows_short_page);
        to.flag(self.resumes_group);
        to.flag(self.shard.is_some());
        self.shard.iter().for_each(|shard| to.varint(u64::from(*shard)));
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            allows_short_page: from.flag("short page")?,
            resumes_group: from.flag("resumed group")?,
            shard: from
                .flag("one shard")?
                .then(|| from.varint_u16("index shard"))
                .transpose()?,
        })
    }
}

impl Field for ReadChunk {
    const BYTES_MIN: usize = BucketSettings::BYTES_MIN + ChunkId::BYTES_MIN + 4 + 4;

    fn write(&self, to: &mut Encoder) {
        self.settings.write(to);
        self.id.write(to);
        to.u32(self.from);
        to.u32(self.length);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            settings: Field::read(from)?,
            id: Field::read(from)?,
            from: from.u32()?,
            length: from.u32()?,
            chunk_length: None,
        })
    }
}
