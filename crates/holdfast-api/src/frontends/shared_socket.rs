//! Accepts from a listening socket that all workers of a machine share (rule K4).
//!
//! The kernel wakes every worker for a new connection, and the first to call `accept` gets it. So a worker pauses
//! longer the more connections it has, which approximates least-connections balancing without shared state.
//!
//! An unfit worker leaves new connections to the others. It still takes them if the backlog has not been empty for
//! a while, because then all workers are unfit, and a late answer or a refusal is better than none.
//!
//! **Invariant**: a worker never shuts the socket down, which would end it for all. It only closes its duplicate.
//!
//! **Weak**: the pause delays a new connection by up to 7 ms, or 25 ms while all workers are short of memory.
//! Connections are balanced, their requests are not.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use holdfast_objects::backend::Backend;
use holdfast_objects::server::NodeControl;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

/// A disk operation that has taken this long makes a worker unfit. Requests avoid a disk after as long (rule Q5).
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// The longest pause of a worker before it accepts a connection. It is reached with 63 open connections.
const PAUSE_MS_MAX: u32 = 6;
/// How often a worker that leaves new connections to healthier workers checks whether some still wait in the listen
/// queue.
const BACKLOG_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Why a worker leaves new connections to other workers. Variants sort from the mildest to the gravest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Unfit {
    /// A large body would wait for memory. Other requests would not, so the worker keeps its connections.
    ShortOfMemory,
    /// The worker has announced its shutdown, but still serves every request.
    Draining,
    /// The worker's readiness check fails, for example because its disk is full.
    NotReady,
    AtConnectionLimit,
    /// The worker's disk has stalled or failed.
    DiskStalled,
}

impl Unfit {
    /// Returns why this worker would serve requests worse than another might, or `None` if it is fit.
    pub(super) fn of(backend: &Backend) -> Option<Self> {
        let node = backend.server.node().and_then(NodeControl::running);
        // The disk is checked first, because the readiness check locks the core, which a hung disk may block.
        if node.is_some_and(|node| node.is_stopping() || node.longest_disk_wait() >= STALLED_AFTER) {
            return Some(Self::DiskStalled);
        }
        backend.ready().is_err().then_some(Self::NotReady)
    }

    /// How long a worker with this problem leaves waiting connections to other workers. A graver problem waits longer,
    /// so that the healthiest worker gets them.
    const fn patience(self) -> Duration {
        Duration::from_millis(match self {
            Self::ShortOfMemory => 25,
            Self::Draining => 50,
            Self::NotReady => 200,
            Self::AtConnectionLimit => 400,
            Self::DiskStalled => 1_000,
        })
    }
}

/// Ends keep-alive on a connection from a shared port when another worker would serve its client better.
#[derive(Clone)]
pub(super) struct Rebalancer(pub(super) Arc<Backend>);

impl Rebalancer {
    /// Makes a response the last one of its HTTP/1 connection if this worker has become unfit.
    pub(super) fn end_keep_alive<B>(&self, version: http::Version, response: &mut http::Response<B>) {
        if version < http::Version::HTTP_2 && Unfit::of(&self.0).is_some() {
            let close = http::HeaderValue::from_static("close");
            response.headers_mut().insert(http::header::CONNECTION, close);
        }
    }
}

/// This worker's duplicate of a shared socket.
pub(super) struct SharedSocket {
    socket: AsyncFd<TcpListener>,
    /// Connections that may be accepted before the next pause.
    batch_left: usize,
    /// How many connections the next batch accepts. It doubles while more are waiting, so that the pauses between
    /// batches do not limit the rate.
    batch_next: usize,
    /// When the pause before the next accept ends. It is stored because the caller may cancel an accept and retry.
    pause_ends: Option<Instant>,
    /// When this worker first saw connections in the listen queue that it leaves to healthier workers.
    filled_since: Option<Instant>,
}

impl SharedSocket {
    #[expect(
        deprecated,
        reason = "its successor is unsafe, and a `TcpListener` owns its descriptor, as both demand"
    )]
    pub(super) fn new(socket: TcpListener) -> io::Result<Self> {
        Ok(Self {
            socket: AsyncFd::with_interest(socket, Interest::READABLE)?,
            batch_left: 0,
            batch_next: 1,
            pause_ends: None,
            filled_since: None,
        })
    }

    pub(super) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.get_ref().local_addr()
    }

    /// Accepts this worker's next connection, pausing longer the higher its `open_count` is. Cancel safe.
    pub(super) async fn accept(
        &mut self,
        open_count: usize,
        unfit: impl Fn() -> Option<Unfit>,
    ) -> io::Result<(TcpStream, SocketAddr)> {
        loop {
            let mut readiness = self.socket.readable().await?;
            if !has_backlog(self.socket.get_ref())? {
                (self.batch_left, self.batch_next) = (0, 1);
                (self.pause_ends, self.filled_since) = (None, None);
                readiness.clear_ready();
                continue;
            }
            // Lack of memory only slows accepting: a burst fills the listen queue even if other workers have memory.
            let unfit = unfit();
            if let Some(unfit) = unfit.filter(|unfit| *unfit > Unfit::ShortOfMemory) {
                if self.filled_since.get_or_insert_with(Instant::now).elapsed() < unfit.patience() {
                    sleep(BACKLOG_POLL_INTERVAL).await;
                    continue;
                }
            } else if self.batch_left == 0 {
                let pause = unfit.map_or_else(|| pause_before_accept(open_count), Unfit::patience);
                if !pause.is_zero() {
                    tokio::time::sleep_until(*self.pause_ends.get_or_insert_with(|| Instant::now() + pause)).await;
                }
                (self.batch_left, self.batch_next) = (self.batch_next, self.batch_next.saturating_mul(2));
                (self.pause_ends, self.filled_since) = (None, None);
            }
            self.batch_left = self.batch_left.saturating_sub(1);
            match self.socket.get_ref().accept() {
                Ok((stream, remote)) => {
                    stream.set_nonblocking(true)?;
                    return Ok((TcpStream::from_std(stream)?, remote));
                }
                // Another worker accepted the connection first.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
    }
}

/// The pause before a worker accepts: one millisecond for each doubling of its open connections.
fn pause_before_accept(open_count: usize) -> Duration {
    Duration::from_millis(open_count.saturating_add(1).ilog2().min(PAUSE_MS_MAX).into())
}

fn has_backlog(socket: &TcpListener) -> io::Result<bool> {
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    let ready_count = rustix::io::retry_on_intr(|| poll(&mut [PollFd::new(socket, PollFlags::IN)], Some(&at_once)))?;
    Ok(ready_count > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two workers' duplicates of one socket, and a client that waits in its backlog.
    fn two_workers() -> ([SharedSocket; 2], std::net::TcpStream) {
        let socket = TcpListener::bind("127.0.0.1:0").expect("bound");
        socket.set_nonblocking(true).expect("set");
        let client = std::net::TcpStream::connect(socket.local_addr().expect("bound")).expect("connected");
        while !has_backlog(&socket).expect("polled") {}
        let worker = |()| SharedSocket::new(socket.try_clone().expect("duplicated")).expect("registered");
        ([(); 2].map(worker), client)
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_goes_to_the_fitter_worker_then_to_the_one_with_fewer_connections() {
        let (stalled, full) = (Some(Unfit::DiskStalled), Some(Unfit::NotReady));
        for (loser, winner) in [
            ((8, None), (1, None)),
            ((0, Some(Unfit::Draining)), (1_000, None)),
            ((0, Some(Unfit::AtConnectionLimit)), (1_000, None)),
            ((0, Some(Unfit::ShortOfMemory)), (1_000, None)),
            ((0, stalled), (0, full)),
        ] {
            let ([mut first, mut second], _client) = two_workers();
            tokio::select! {
                biased;
                _ = first.accept(loser.0, || loser.1) => panic!("{loser:?} was preferred to {winner:?}"),
                accepted = second.accept(winner.0, || winner.1) => drop(accepted.expect("accepted")),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_worker_accepts_although_it_is_unfit_and_the_socket_outlives_the_others() {
        let ([first, mut last], client) = two_workers();
        drop(first);
        let (_, remote) = last.accept(0, || Some(Unfit::DiskStalled)).await.expect("accepted");
        assert_eq!(remote, client.local_addr().expect("bound"));
    }
}
