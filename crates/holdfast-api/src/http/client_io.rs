//! A client's socket, below hyper.
//!
//! It adds what hyper lacks:
//!
//! - It sends `100 Continue` for requests without a body. Without it, the aws cli waits a second.
//! - It replaces hyper's bare 431 by one with an explanation, and capitalises the headers of its other refusals.
//! - It reads the rest of a request before it closes. If a socket is closed with unread bytes, the
//!   kernel resets the connection, and the client never sees the error response.
//! - It detects HTTP/2 within a timeout. The detection in `hyper-util` waits for ever.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, Bytes};
use http::StatusCode;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio_rustls::server::TlsStream;

use super::RequestInfo;
use super::header_case::capitalise;
use super::prometheus::count_if_timed_out;

/// A permit for one connection, and for REST a second one from REST's own limit. Dropping releases both.
pub(crate) type ConnectionPermit = (OwnedSemaphorePermit, Option<OwnedSemaphorePermit>);

/// Most unread bytes to discard before closing a socket.
const LINGER_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Limits how long we discard unread bytes before closing.
const LINGER: Duration = Duration::from_secs(2);

/// First bytes of an HTTP/2 connection (RFC 9113, §3.4). HTTP/1 cannot begin like this.
const PREFACE: [u8; 24] = *b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Idle time before the kernel sends a keep-alive probe, and the interval between probes. The user
/// timeout decides when the peer is gone.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(60);
const KEEPALIVE_EVERY: Duration = Duration::from_secs(15);

/// The most unsent bytes that the kernel takes for a connection with large buffers, and for one with small buffers.
/// Without a bound it takes up to 4 MiB for a slow client. Bytes in flight do not count, so distance costs no speed.
const UNSENT_BYTES_MAX: u32 = 512 << 10;
const SMALL_UNSENT_BYTES_MAX: u32 = 16 << 10;

const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";

/// Identifies hyper's own refusal of a request that it cannot parse, by its status line and its empty body.
const BARE_REFUSAL: (&[u8], &[u8]) = (b"HTTP/1.1 4", b"content-length: 0\r\n");

/// The response that replaces hyper's bare 431, for headers that exceed its buffer.
const TOO_LARGE: &[u8] = b"HTTP/1.1 431 Request Header Fields Too Large\r\n\
    Content-Type: application/xml\r\nConnection: close\r\nContent-Length: 197\r\n\r\n\
    <?xml version=\"1.0\" encoding=\"UTF-8\"?><Error><Code>RequestHeaderSectionTooLarge</Code>\
    <Message>Your request header section exceeds the maximum allowed request header section size.</Message></Error>";

/// Sets socket options: no delay for small responses, a bound on unsent bytes, and detection of dead peers.
pub(crate) fn tune(stream: &TcpStream, send_timeout: Duration, has_small_buffers: bool) {
    // Errors are ignored, because the socket works without these options.
    let _ = stream.set_nodelay(true);
    let socket = socket2::SockRef::from(stream);
    let _ = socket.set_tcp_user_timeout(Some(send_timeout));
    let _ = socket.set_tcp_notsent_lowat(if has_small_buffers {
        SMALL_UNSENT_BYTES_MAX
    } else {
        UNSENT_BYTES_MAX
    });
    let keepalive = socket2::TcpKeepalive::new()
        .with_time(KEEPALIVE_AFTER)
        .with_interval(KEEPALIVE_EVERY);
    let _ = socket.set_tcp_keepalive(&keepalive);
}

/// Shuts down the sending side, then reads until the client closes.
pub(crate) async fn linger<S: AsyncRead + AsyncWrite + Unpin>(stream: &mut S) -> io::Result<()> {
    stream.shutdown().await?;
    let mut sink = vec![0_u8; 16 * 1024];
    let mut bytes = 0;
    while bytes < LINGER_BYTES_MAX {
        match stream.read(&mut sink).await? {
            0 => break,
            read => bytes += read,
        }
    }
    Ok(())
}

/// A socket with or without TLS.
pub(crate) enum ClientSocket {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

/// Requests that the connection sends `100 Continue` before its next bytes.
#[derive(Clone, Default)]
pub(crate) struct PendingContinue(Arc<AtomicBool>);

impl PendingContinue {
    /// Queues `100 Continue` for a request that announces an empty body. hyper never reads such a body, so
    /// it would send none.
    pub(crate) fn ask_unless_denied(&self, status: StatusCode, request: &RequestInfo) {
        if matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            request.close_after_response();
        } else {
            self.0.store(true, Ordering::Release);
        }
    }

    fn taken(&self) -> bool {
        self.0.load(Ordering::Relaxed) && self.0.swap(false, Ordering::AcqRel)
    }
}

/// Tracks whether one of our responses is being sent. While it is, hyper's output must not be
/// replaced: an object may contain the same bytes as hyper's refusal.
#[derive(Clone, Default)]
pub(crate) struct ResponseTracker(Arc<AtomicU8>);

/// No response is being sent.
const NONE: u8 = 0;
/// A response is being created or sent.
const SENDING: u8 = 1;
/// hyper has received the whole response and may not have written it yet.
const BUFFERED: u8 = 2;

impl ResponseTracker {
    /// Marks a response as being sent, from its request until the returned guard is dropped.
    pub(crate) fn begin(&self) -> ResponseGuard {
        self.0.store(SENDING, Ordering::Release);
        ResponseGuard(self.clone())
    }

    /// Records that hyper has written everything that it received.
    fn flushed(&self) {
        let _ = self
            .0
            .compare_exchange(BUFFERED, NONE, Ordering::AcqRel, Ordering::Relaxed);
    }

    fn is_none(&self) -> bool {
        self.0.load(Ordering::Acquire) == NONE
    }
}

/// Marks a response as handed to hyper when it is dropped together with the response's body.
pub(crate) struct ResponseGuard(ResponseTracker);

impl Drop for ResponseGuard {
    fn drop(&mut self) {
        self.0.0.store(BUFFERED, Ordering::Release);
    }
}

pub(crate) struct ClientIo {
    stream: Option<ClientSocket>,
    peer_ended: bool,
    /// Bytes that were read to detect the HTTP version, and that the next read returns first.
    buffered: Bytes,
    /// Whether the connection uses HTTP/2, which has many concurrent responses and gets no bare 431 from hyper.
    pub(crate) speaks_http2: bool,
    continue_first: PendingContinue,
    responses: ResponseTracker,
    pending: Bytes,
    /// The connection's permit. Held until the socket is closed, because it uses a file descriptor
    /// until then.
    permit: Option<ConnectionPermit>,
}

impl ClientIo {
    pub(crate) fn new(
        stream: ClientSocket,
        continue_first: PendingContinue,
        responses: ResponseTracker,
        permit: ConnectionPermit,
    ) -> Self {
        Self {
            stream: Some(stream),
            peer_ended: false,
            buffered: Bytes::new(),
            speaks_http2: false,
            continue_first,
            responses,
            pending: Bytes::new(),
            permit: Some(permit),
        }
    }

    /// Reads until HTTP/2 and HTTP/1 can be told apart, or the client closes. The next reader gets
    /// all bytes.
    pub(crate) async fn detect_http_version(&mut self) -> io::Result<()> {
        let mut buffered = [0_u8; PREFACE.len()];
        let mut count = 0;
        while count < buffered.len() && buffered[..count] == PREFACE[..count] {
            match self.read(&mut buffered[count..]).await? {
                0 => break,
                read => count += read,
            }
        }
        self.speaks_http2 = count == PREFACE.len() && buffered == PREFACE;
        self.buffered = Bytes::copy_from_slice(&buffered[..count]);
        Ok(())
    }

    fn inner(&mut self) -> io::Result<Pin<&mut ClientSocket>> {
        match &mut self.stream {
            Some(stream) => Ok(Pin::new(stream)),
            None => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    /// Whether hyper is writing a bare refusal. If so, queues our own response instead.
    fn replaces(&mut self, bytes: &[u8]) -> bool {
        if self.speaks_http2 || !self.responses.is_none() {
            return false;
        }
        let (beginning, mark) = BARE_REFUSAL;
        let bare = bytes.starts_with(beginning) && bytes.windows(mark.len()).any(|window| window == mark);
        if bare {
            self.pending = if bytes.starts_with(b"HTTP/1.1 431 ") {
                Bytes::from_static(TOO_LARGE)
            } else {
                capitalise(bytes).into()
            };
        }
        bare
    }

    /// Writes our queued `100 Continue` or refusal before hyper's next bytes.
    fn poll_pending(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.continue_first.taken() {
            self.pending = Bytes::from_static(CONTINUE);
        }
        while !self.pending.is_empty() {
            let pending = self.pending.clone();
            let written = std::task::ready!(self.inner()?.poll_write(cx, &pending))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.pending.advance(written);
        }
        Poll::Ready(Ok(()))
    }
}

impl Drop for ClientIo {
    fn drop(&mut self) {
        let (Some(mut stream), false) = (self.stream.take(), self.peer_ended) else {
            return;
        };
        let Ok(runtime) = tokio::runtime::Handle::try_current() else {
            return;
        };
        let permit = self.permit.take();
        runtime.spawn(async move {
            let _place = permit;
            // The result of draining the socket is ignored, because the client may be gone.
            let _ = tokio::time::timeout(LINGER, linger(&mut stream)).await;
        });
    }
}

impl AsyncRead for ClientIo {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.buffered.is_empty() {
            let count = self.buffered.len().min(buf.remaining());
            buf.put_slice(&self.buffered[..count]);
            self.buffered.advance(count);
            return Poll::Ready(Ok(()));
        }
        let before = buf.filled().len();
        let read = std::task::ready!(self.inner()?.poll_read(cx, buf));
        if read.is_err() || buf.filled().len() == before {
            self.peer_ended = true;
        }
        Poll::Ready(read.inspect_err(count_if_timed_out))
    }
}

impl AsyncWrite for ClientIo {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        std::task::ready!(self.poll_pending(cx))?;
        if self.replaces(buf) {
            return Poll::Ready(Ok(buf.len()));
        }
        self.inner()?
            .poll_write(cx, buf)
            .map(|written| written.inspect_err(count_if_timed_out))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        std::task::ready!(self.poll_pending(cx))?;
        if bufs.first().is_some_and(|first| self.replaces(first)) {
            return Poll::Ready(Ok(bufs.iter().map(|buf| buf.len()).sum()));
        }
        let written = std::task::ready!(self.inner()?.poll_write_vectored(cx, bufs));
        Poll::Ready(written.inspect_err(count_if_timed_out))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.as_ref().is_some_and(AsyncWrite::is_write_vectored)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        std::task::ready!(self.poll_pending(cx))?;
        std::task::ready!(self.inner()?.poll_flush(cx)).inspect_err(count_if_timed_out)?;
        self.responses.flushed();
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        std::task::ready!(self.poll_pending(cx))?;
        self.inner()?.poll_shutdown(cx)
    }
}

impl AsyncRead for ClientSocket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(cx, buf),
            Self::Tls(stream) => Pin::new(stream).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for ClientSocket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write(cx, buf),
            Self::Tls(stream) => Pin::new(stream).poll_write(cx, buf),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write_vectored(cx, bufs),
            Self::Tls(stream) => Pin::new(stream).poll_write_vectored(cx, bufs),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain(stream) => stream.is_write_vectored(),
            Self::Tls(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tls(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::TOO_LARGE;

    #[test]
    fn a_body_must_have_the_announced_length() {
        let text = std::str::from_utf8(TOO_LARGE).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        assert!(head.ends_with(&format!("Content-Length: {}", body.len())));
    }
}
