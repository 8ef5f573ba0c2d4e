//! Answers for a node without a launcher while its disk hangs or has failed (rule K3).
//!
//! A write that hangs keeps the core's lock, and soon every thread of the node's runtime waits for that lock. So the
//! sentinel has a thread and a runtime of its own, and accepts from duplicates of the node's sockets.
//!
//! **Invariant**: that thread never touches the disk or the core's lock.
//!
//! **Weak**: a request that the node had accepted before it was blocked waits for the disk.

use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use holdfast_objects::backend::Backend;
use holdfast_objects::server::{NodeControl, NodeRuntime};
use holdfast_status::host_disks::IdleCause;
use holdfast_status::watch::FailureReporter;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::task::JoinHandle;

use crate::http::client_io::{self, ClientSocket};
use crate::http::tls::Acceptor;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A disk wait of this length is reported to the peers. They show the report only once gossip considers this node down,
/// which takes 6 s.
const REPORTED_AFTER: Duration = Duration::from_secs(2);
/// While the disk hangs, the node counts as blocked once its runtime has ignored a ping for so many polls. A slow disk
/// alone does not block it (rule Q5).
const BLOCKED_AFTER_POLLS: u32 = 2;
/// Most connections that the disk sentinel answers at a time.
const ANSWERS_MAX: usize = 64;
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// The paths of liveness probes. They still succeed, because a restart would not help a node whose disk hangs.
const LIVENESS_PATHS: [&str; 2] = ["/health/live", "/minio/health/live"];

const HANG_ADVICE: &str = "check that disk and the kernel's log. Holdfast runs, and serves again once the disk answers";
const FAILURE_ADVICE: &str = "stop the node, and check the kernel's log. Copy what can be read to a new disk (`cp -a`), \
                              mount that there, and start the node. If that fails, try fsck";

/// A hang or failure of the disk, during which a watchdog thread (the sentinel) answers clients instead of the node.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct DiskOutage {
    code: &'static str,
    message: String,
    advice: &'static str,
    /// Whether the store has stopped. Until it has, S3 clients wait, so that freezing the file system for a snapshot
    /// fails no request.
    is_final: bool,
}

/// Tells a port's accept loop when to leave its connections to the watchdog thread that answers while the disk hangs.
#[derive(Clone)]
pub(super) struct SentinelDuty {
    pub(super) outages: watch::Receiver<Option<DiskOutage>>,
    pub(super) is_s3: bool,
}

impl SentinelDuty {
    /// Waits until the disk watchdog starts (`is_on_duty`) or stops answering clients at this port.
    pub(super) async fn wait_until(&mut self, is_on_duty: bool) {
        let is_s3 = self.is_s3;
        let is_reached = move |outage: &Option<DiskOutage>| {
            outage.as_ref().is_some_and(|outage| outage.is_final || !is_s3) == is_on_duty
        };
        // Once the disk watchdog's thread has ended, it never takes over the port again.
        if self.outages.wait_for(is_reached).await.is_err() && is_on_duty {
            std::future::pending().await
        }
    }
}

/// The disk sentinel's duplicate of one of the node's listening sockets.
pub(super) struct GuardedSocket {
    pub(super) socket: TcpListener,
    pub(super) tls: Option<Acceptor>,
    pub(super) duty: SentinelDuty,
}

/// Keeps the sentinel running, and the node's ports open.
pub struct DiskSentinel {
    _stop: oneshot::Sender<()>,
}

impl DiskSentinel {
    /// Starts the watchdog thread that answers clients while the disk hangs. Call it within the node's tokio runtime.
    pub(super) fn start(
        backend: Arc<Backend>,
        reporter: FailureReporter,
        sockets: Vec<GuardedSocket>,
        outages: watch::Sender<Option<DiskOutage>>,
    ) -> io::Result<Self> {
        let (node_runtime, (stop, stopped)) = (Handle::current(), oneshot::channel());
        let (started, has_started) = std::sync::mpsc::channel();
        let run = move || {
            // The watchdog builds its runtime on its own thread, because dropping a runtime within another panics.
            let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime,
                Err(error) => return drop(started.send(error)),
            };
            drop(started);
            runtime.block_on(async {
                for socket in sockets {
                    tokio::spawn(guard(socket));
                }
                tokio::select! {
                    _ = stopped => {}
                    () = watch_disk(&backend, &node_runtime, &reporter, &outages) => {}
                }
            });
            outages.send_replace(None);
        };
        std::thread::Builder::new().name("disk-sentinel".into()).spawn(run)?;
        has_started.recv().map_or(Ok(Self { _stop: stop }), Err)
    }
}

fn runtime_of(backend: &Backend) -> Option<NodeRuntime<'_>> {
    backend.server.node().and_then(NodeControl::running)
}

async fn watch_disk(
    backend: &Arc<Backend>,
    node_runtime: &Handle,
    reporter: &FailureReporter,
    outages: &watch::Sender<Option<DiskOutage>>,
) {
    // The running ping of the node's runtime, and the number of polls that it has missed.
    let mut ping: Option<(JoinHandle<()>, u32)> = None;
    while let Some(node) = runtime_of(backend) {
        let (wait, failure) = (node.longest_disk_wait(), node.store_failure());
        ping.take_if(|(task, _)| task.is_finished());
        match &mut ping {
            Some((_, missed)) => *missed += 1,
            None if wait >= POLL_INTERVAL / 2 => ping = Some((node_runtime.spawn(lock_core(Arc::clone(backend))), 0)),
            None => {}
        }
        let is_blocked = ping.as_ref().is_some_and(|(_, missed)| *missed >= BLOCKED_AFTER_POLLS);
        let path = reporter.0.own_path().unwrap_or_default();
        let waited = format!("it has not answered for {} s", wait.as_secs());
        if wait >= REPORTED_AFTER {
            reporter.report(IdleCause::Hung, &waited);
        }
        let hang = |is_final| DiskOutage {
            code: "disk_stalled",
            message: format!("the disk at {path} hangs: {waited}"),
            advice: HANG_ADVICE,
            is_final,
        };
        let outage = match failure {
            // The disk watchdog does not take over for a full disk, because the node restarts until it has room.
            Some(failure) if failure.is_disk_full => None,
            Some(failure) if failure.is_hung => Some(hang(true)),
            Some(failure) => Some(DiskOutage {
                code: "disk_failed",
                message: format!(
                    "the disk at {path} has failed while {}: {}",
                    failure.doing, failure.cause
                ),
                advice: FAILURE_ADVICE,
                is_final: true,
            }),
            None => (is_blocked && wait >= REPORTED_AFTER).then(|| hang(false)),
        };
        // Publishes only changes, so that the node's accept loops are not woken needlessly.
        if *outages.borrow() != outage {
            outages.send_replace(outage);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Pings the node. The ping returns only once the node's runtime has a free thread and the core can be locked.
async fn lock_core(backend: Arc<Backend>) {
    let _ = tokio::task::spawn_blocking(move || runtime_of(&backend).map(NodeRuntime::load).is_some()).await;
}

async fn guard(GuardedSocket { socket, tls, mut duty }: GuardedSocket) {
    let permits = Arc::new(Semaphore::new(ANSWERS_MAX));
    loop {
        duty.wait_until(true).await;
        // The sentinel registers the socket only while on duty, or each of the node's connections would wake it.
        let Ok(listener) = socket.try_clone().and_then(tokio::net::TcpListener::from_std) else {
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        };
        while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
            let accepted = tokio::select! {
                biased;
                () = duty.wait_until(false) => break,
                accepted = listener.accept() => accepted,
            };
            let outage = duty.outages.borrow().clone();
            let (Ok((stream, _)), Some(outage)) = (accepted, outage) else {
                tokio::time::sleep(POLL_INTERVAL / 10).await;
                continue;
            };
            let answering = answer(stream, tls.clone(), outage, duty.is_s3);
            tokio::spawn(async move {
                let _ = tokio::time::timeout(ANSWER_WITHIN, answering).await;
                drop(permit);
            });
        }
    }
}

async fn answer(stream: TcpStream, tls: Option<Acceptor>, outage: DiskOutage, is_s3: bool) -> io::Result<()> {
    let mut stream = match tls {
        None => ClientSocket::Plain(stream),
        Some(acceptor) => ClientSocket::Tls(Box::new(acceptor.accept(stream).await?)),
    };
    // The buffer holds the request line of a liveness probe. All other requests get the same answer.
    let mut start = [0; 64];
    let length = stream.read(&mut start).await?;
    let response = response(&String::from_utf8_lossy(&start[..length]), &outage, is_s3);
    stream.write_all(response.as_bytes()).await?;
    client_io::linger(&mut stream).await
}

fn response(
    request: &str,
    DiskOutage {
        code, message, advice, ..
    }: &DiskOutage,
    is_s3: bool,
) -> String {
    const UNAVAILABLE: &str = "503 Service Unavailable\r\nretry-after: 5";
    let mut words = request.split(' ');
    let (method, target) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let (status, kind, body) = if matches!(method, "GET" | "HEAD") && LIVENESS_PATHS.contains(&target) {
        ("200 OK", "json", r#"{"status":"success"}"#.to_owned())
    } else if is_s3 {
        let text = format!("This node cannot serve: {message}. Use another node, and {advice}.");
        let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        let error = format!("<Error><Code>ServiceUnavailable</Code><Message>{text}</Message></Error>");
        (
            UNAVAILABLE,
            "xml",
            format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n{error}"),
        )
    } else {
        let problem = serde_json::json!({
            "status": "failure", "error": code, "message": message, "what_to_do": advice, "state_changed": false,
        });
        (UNAVAILABLE, "json", problem.to_string())
    };
    format!(
        "HTTP/1.1 {status}\r\ncontent-type: application/{kind}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{}",
        body.len(),
        if method == "HEAD" { "" } else { &body }
    )
}
