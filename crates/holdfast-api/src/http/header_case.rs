//! Spells the header names of S3's responses as AWS does. HTTP ignores their case, but some clients do not: samtools
//! looks for `ETag:`, and boto3 takes the names of metadata as they arrive, so `x-amz-meta-` must stay in lower case.
//!
//! hyper writes names in lower case, or all in title case, unless a response carries a table of spellings. The type
//! of that table is private. hyper makes one for a request that it parses with `preserve_header_case`, so that
//! a proxy can pass it on. So each thread lets hyper parse a request with our spellings, and responses get a copy.

use std::cell::Cell;
use std::convert::Infallible;
use std::future::pending;
use std::io::Cursor;

use futures_util::FutureExt;
use http::header::{ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_TYPE, ETAG, LAST_MODIFIED};
use http::{Extensions, HeaderName, Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;

/// The names in the response to a plain put or get, and those that hyper adds. The cost of a copy grows with the
/// table, so these have a table of their own. hyper skips a `Content-Length` that follows a `Transfer-Encoding`.
const USUAL_NAMES: &str =
    "Accept-Ranges Connection Content-Length Content-Type Date ETag Last-Modified Transfer-Encoding";

/// The other names that AWS does not write in lower case.
const RARE_NAMES: &str = "Access-Control-Allow-Credentials Access-Control-Allow-Headers Access-Control-Allow-Methods \
    Access-Control-Allow-Origin Access-Control-Expose-Headers Access-Control-Max-Age Allow Cache-Control \
    Content-Disposition Content-Encoding Content-Language Content-Range Expires Location Retry-After Vary \
    x-amz-server-side-encryption-customer-key-MD5";

thread_local! {
    // A copy changes the table's reference counts, so threads that shared one would contend for them.
    static USUAL_TABLE: Extensions = table_of(USUAL_NAMES);
    static FULL_TABLE: Extensions = table_of(&format!("{USUAL_NAMES} {RARE_NAMES}"));
}

/// Makes hyper write the header names of this response as AWS does.
pub(crate) fn spell_as_aws<B>(response: &mut Response<B>) {
    let table = if response.headers().keys().all(is_usual) {
        USUAL_TABLE.with(Extensions::clone)
    } else {
        FULL_TABLE.with(Extensions::clone)
    };
    response.extensions_mut().extend(table);
}

fn is_usual(name: &HeaderName) -> bool {
    [ETAG, CONTENT_LENGTH, CONTENT_TYPE, LAST_MODIFIED, ACCEPT_RANGES].contains(name)
        || (name.as_str().starts_with("x-") && !name.as_str().ends_with("-md5"))
}

/// The extensions that hyper gives to a request with these header names.
fn table_of(names: &str) -> Extensions {
    let mut request = "GET / HTTP/1.1\r\n".to_owned();
    for name in names.split(' ') {
        let value = if name == "Transfer-Encoding" { "chunked" } else { "0" };
        request.extend([name, ": ", value, "\r\n"]);
    }
    request.push_str("\r\n");
    let table = Cell::new(Extensions::new());
    let service = service_fn(|request: Request<Incoming>| {
        table.set(request.into_parts().0.extensions);
        pending::<Result<Response<String>, Infallible>>()
    });
    let io = TokioIo::new(tokio::io::join(Cursor::new(request), Vec::<u8>::new()));
    // One poll reaches the service, because the whole request is in memory. Nobody needs the response.
    let _ = http1::Builder::new()
        .preserve_header_case(true)
        .header_read_timeout(None)
        .serve_connection(io, service)
        .now_or_never();
    table.take()
}

/// Capitalises the header names in a head that hyper has made by itself, for a request that it could not parse.
pub(super) fn capitalise(head: &[u8]) -> Vec<u8> {
    let mut head = head.to_vec();
    for line in head.split_mut(|byte| *byte == b'\n').skip(1) {
        let name = line.split_mut(|byte| *byte == b':').next().unwrap_or_default();
        for word in name.split_mut(|byte| *byte == b'-') {
            if let Some(first) = word.first_mut() {
                first.make_ascii_uppercase();
            }
        }
    }
    head
}
