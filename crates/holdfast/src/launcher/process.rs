//! A worker's process, as the launcher sees it.
//!
//! **Invariant:** nothing here blocks. A killed process may stay in the kernel for as long as its disk
//! hangs, so a task of its own reaps it.

use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{ExitStatus, Stdio};

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::process::{Child, Command};
use tokio::sync::{mpsc, oneshot};

use crate::launcher::channel::{Order, Report, StartOrder, encode, send_sockets};
use crate::server::reexec::own_program;

/// The most orders queued for one worker. Only a worker that hangs has more than a few.
const ORDERS_MAX: usize = 1024;

/// A report from a worker process, or its exit.
pub struct ProcessEvent {
    /// The position of the worker's directory in `--data`.
    pub index: usize,
    pub pid: u32,
    pub kind: ProcessEventKind,
}

pub enum ProcessEventKind {
    Reported(Box<Report>),
    /// The process has exited and was reaped.
    Exited(io::Result<ExitStatus>),
}

/// The launcher's handle of a worker process. Dropping the handle kills the process.
pub struct WorkerProcess {
    pub pid: u32,
    channel: UnixStream,
    orders: mpsc::Sender<Vec<u8>>,
    _kill: oneshot::Sender<()>,
}

impl WorkerProcess {
    /// Spawns a worker. Call this on the main thread: Linux kills a worker when the thread that spawned it ends.
    pub fn spawn(index: usize, path: &Path, events: mpsc::UnboundedSender<ProcessEvent>) -> io::Result<Self> {
        let (channel, theirs) = UnixStream::pair()?;
        channel.set_nonblocking(true)?;
        let (reader, writer) = tokio::net::UnixStream::from_std(channel.try_clone()?)?.into_split();
        let child = Command::new(own_program()?)
            .arg0("holdfast")
            .args(["worker", "--"])
            .arg(path)
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::from(OwnedFd::from(theirs)))
            .spawn()?;
        let pid = child.id().unwrap_or_default();
        let ((kill, killed), (orders, queued)) = (oneshot::channel(), mpsc::channel(ORDERS_MAX));
        tokio::spawn(write_orders(writer, queued));
        tokio::spawn(watch(child, reader, killed, move |kind| {
            let _ = events.send(ProcessEvent { index, pid, kind });
        }));
        Ok(Self {
            pid,
            channel,
            orders,
            _kill: kill,
        })
    }

    pub fn start(&self, order: &StartOrder, sockets: [BorrowedFd<'_>; 5]) -> io::Result<()> {
        send_sockets(&self.channel, sockets)?;
        self.orders.try_send(encode(order)?).map_err(io::Error::other)
    }

    /// Queues an order. A worker that has exited or hangs misses it, and the launcher detects both by other means.
    pub fn send(&self, order: &Order) {
        if let Ok(line) = encode(order) {
            let _ = self.orders.try_send(line);
        }
    }

    /// Whether the worker's queue is over half full, so that metrics requests must leave room for other orders.
    pub fn is_congested(&self) -> bool {
        self.orders.capacity() < ORDERS_MAX / 2
    }
}

async fn write_orders(mut writer: OwnedWriteHalf, mut queued: mpsc::Receiver<Vec<u8>>) {
    while let Some(line) = queued.recv().await {
        if writer.write_all(&line).await.is_err() {
            return;
        }
    }
}

/// Forwards a worker's reports as events, and then its exit. Kills the worker once `killed` resolves.
async fn watch(
    mut child: Child,
    reader: OwnedReadHalf,
    killed: oneshot::Receiver<()>,
    emit: impl Fn(ProcessEventKind),
) {
    let mut lines = BufReader::new(reader).lines();
    let reading = async {
        while let Ok(Some(line)) = lines.next_line().await {
            if let Ok(report) = serde_json::from_str(&line) {
                emit(ProcessEventKind::Reported(report));
            }
        }
        let _ = child.wait().await;
    };
    tokio::select! {
        () = reading => {}
        _ = killed => {}
    }
    let _ = child.start_kill();
    let status = child.wait().await;
    emit(ProcessEventKind::Exited(status));
}
