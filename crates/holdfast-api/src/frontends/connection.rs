//! Serves one connection, from the TLS handshake to the end.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rustls::ProtocolVersion;

use super::listen::AcceptedConnection;
use super::rest_port::RestPort;
use super::shared_socket::Rebalancer;
use crate::http::client_io::{ClientIo, ClientSocket, PendingContinue, ResponseTracker};
use crate::http::tls::Acceptor;
use crate::http::{ApiLimits, ConnectionInfo, ShutdownSignal, spell_as_aws};
use crate::s3::S3App;

/// Most concurrent requests on an HTTP/2 connection. Browsers use about a hundred, but each can
/// hold a response that the client does not read.
const HTTP2_STREAMS_MAX: u32 = 64;
/// Flow-control windows of an HTTP/2 stream and of a whole connection. That much unread data can be
/// in memory.
const HTTP2_STREAM_BYTES_MAX: u32 = 128 * 1024;
const HTTP2_CONNECTION_BYTES_MAX: u32 = 512 * 1024;

/// A connection with small buffers has half of the HTTP/2 windows. A stream's then equals the protocol's default,
/// which a client may fill before it has seen our settings.
const SMALL_HTTP2_DIVISOR: u32 = 2;
/// hyper's default for the most that an HTTP/1 connection buffers in each direction.
const HTTP1_BUFFER_BYTES: usize = 408 * 1024;
/// A small HTTP/1 buffer exceeds the largest head of a request by this much. hyper refuses a buffer that is smaller.
const SMALL_HTTP1_SPARE_BYTES: usize = 8 * 1024;
/// The most encrypted bytes that a connection with small buffers keeps for its socket, which is one TLS record.
const SMALL_TLS_BYTES: usize = 16 * 1024;

/// Interval between HTTP/2 pings, and how long the client may take to answer one.
const HTTP2_PING_EVERY: Duration = Duration::from_secs(30);
const HTTP2_PONG_WITHIN: Duration = Duration::from_secs(20);

/// The API that a port serves.
#[derive(Clone)]
pub(super) enum Protocol {
    S3(Arc<S3App>),
    Rest(Arc<RestPort>),
}

/// Serves a connection until it ends or shutdown is requested. In the latter case, the current
/// request is finished.
pub(super) async fn serve(
    accepted: AcceptedConnection,
    protocol: Protocol,
    tls: Option<Acceptor>,
    limits: ApiLimits,
    stopping: ShutdownSignal,
) {
    let AcceptedConnection {
        stream,
        remote,
        proxies,
        permit,
        has_small_buffers,
        is_shared_port,
        rebalancer,
        hold,
    } = accepted;
    let is_tls = tls.is_some();
    let stream = match tls {
        None => ClientSocket::Plain(stream),
        Some(acceptor) => match tokio::time::timeout(limits.handshake_timeout, acceptor.accept(stream)).await {
            Ok(Ok(mut stream)) => {
                if has_small_buffers {
                    stream.get_mut().1.set_buffer_limit(Some(SMALL_TLS_BYTES));
                }
                ClientSocket::Tls(Box::new(stream))
            }
            Ok(Err(error)) => {
                tracing::debug!(%remote, %error, "TLS handshake failed");
                return;
            }
            Err(_) => {
                tracing::debug!(%remote, "TLS handshake took too long");
                return;
            }
        },
    };
    let tls_version = match &stream {
        ClientSocket::Tls(stream) if proxies.is_none() => match stream.get_ref().1.protocol_version() {
            Some(ProtocolVersion::TLSv1_3) => Some("1.3"),
            // Any other version is TLS 1.2, because rustls speaks no older one.
            _ => Some("1.2"),
        },
        _ => None,
    };
    let info = ConnectionInfo {
        remote,
        is_tls,
        tls_version,
        proxies,
        is_shared_port,
        continue_first: PendingContinue::default(),
        answers: ResponseTracker::default(),
        stopping,
        hold,
    };
    let io = ClientIo::new(stream, info.continue_first.clone(), info.answers.clone(), permit);
    match protocol {
        Protocol::S3(app) => serve_s3(TokioIo::new(io), app, info, limits, has_small_buffers, rebalancer).await,
        Protocol::Rest(port) => serve_rest(io, port, info, limits, has_small_buffers, rebalancer).await,
    }
}

const fn http1_buffer_bytes(limits: &ApiLimits, has_small_buffers: bool) -> usize {
    if has_small_buffers {
        limits.header_bytes_max.saturating_add(SMALL_HTTP1_SPARE_BYTES)
    } else {
        HTTP1_BUFFER_BYTES
    }
}

async fn serve_s3(
    io: TokioIo<ClientIo>,
    app: Arc<S3App>,
    info: ConnectionInfo,
    limits: ApiLimits,
    has_small_buffers: bool,
    rebalancer: Option<Rebalancer>,
) {
    let (remote, stopping) = (info.remote, info.stopping.clone());
    let service = service_fn(move |mut request: Request<Incoming>| {
        let (app, info) = (Arc::clone(&app), info.of_request(request.headers_mut()));
        let rebalancer = rebalancer.clone();
        let held = info.hold.as_ref().and_then(|hold| hold.delay(&request, &info.stopping));
        async move {
            if let Some(held) = held {
                held.await?;
            }
            let version = request.version();
            let mut response = app.handle(request, &info).await;
            if let Some(rebalancer) = rebalancer {
                rebalancer.end_keep_alive(version, &mut response);
            }
            let mut response = info.stopping.end_keep_alive(version, response);
            spell_as_aws(&mut response);
            Ok::<Response<_>, io::Error>(response)
        }
    });
    let connection = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .max_buf_size(http1_buffer_bytes(&limits, has_small_buffers))
        .header_read_timeout(limits.header_timeout)
        .serve_connection(io, service);
    let mut connection = std::pin::pin!(connection);
    let result = tokio::select! {
        result = connection.as_mut() => result,
        () = stopping.requested() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = result {
        tracing::debug!(%remote, %error, "connection ended early");
    }
}

async fn serve_rest(
    mut io: ClientIo,
    port: Arc<RestPort>,
    info: ConnectionInfo,
    limits: ApiLimits,
    has_small_buffers: bool,
    rebalancer: Option<Rebalancer>,
) {
    let (remote, stopping) = (info.remote, info.stopping.clone());
    let detected = tokio::select! {
        detected = tokio::time::timeout(limits.header_timeout, io.detect_http_version()) => matches!(detected, Ok(Ok(()))),
        () = stopping.requested() => false,
    };
    if !detected {
        tracing::debug!(%remote, "connection ended before its HTTP version was known");
        return;
    }
    let service = service_fn(move |mut request: Request<Incoming>| {
        let port = Arc::clone(&port);
        let (info, rebalancer) = (info.of_request(request.headers_mut()), rebalancer.clone());
        let held = info.hold.as_ref().and_then(|hold| hold.delay(&request, &info.stopping));
        async move {
            if let Some(held) = held {
                held.await?;
            }
            let version = request.version();
            let mut response = port.handle(request, &info).await;
            if let Some(rebalancer) = rebalancer {
                rebalancer.end_keep_alive(version, &mut response);
            }
            Ok::<Response<_>, io::Error>(info.stopping.end_keep_alive(version, response))
        }
    });
    let mut builder = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .max_buf_size(http1_buffer_bytes(&limits, has_small_buffers))
        .header_read_timeout(limits.header_timeout);
    let divisor = if has_small_buffers { SMALL_HTTP2_DIVISOR } else { 1 };
    builder
        .http2()
        .timer(TokioTimer::new())
        // Pings detect a client that vanished without closing, which would keep its permit for ever.
        .keep_alive_interval(HTTP2_PING_EVERY)
        .keep_alive_timeout(HTTP2_PONG_WITHIN)
        .max_concurrent_streams(HTTP2_STREAMS_MAX)
        .initial_stream_window_size(HTTP2_STREAM_BYTES_MAX / divisor)
        .initial_connection_window_size(HTTP2_CONNECTION_BYTES_MAX / divisor)
        .max_send_buf_size((HTTP2_STREAM_BYTES_MAX / divisor) as usize)
        .max_header_list_size(u32::try_from(limits.header_bytes_max).unwrap_or(u32::MAX));
    // GOAWAY loses no request, so HTTP/2 clients get it as soon as the shutdown is announced. A client that
    // connects after that may stay until the ports close, or it would reconnect in a loop.
    let leaves_early = io.speaks_http2 && !stopping.is_announced();
    let must_leave = async {
        if leaves_early {
            stopping.announced().await
        } else {
            stopping.requested().await
        }
    };
    let connection = builder.serve_connection(TokioIo::new(io), service);
    let mut connection = std::pin::pin!(connection);
    let result = tokio::select! {
        result = connection.as_mut() => result,
        () = must_leave => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = result {
        tracing::debug!(%remote, %error, "connection ended early");
    }
}
