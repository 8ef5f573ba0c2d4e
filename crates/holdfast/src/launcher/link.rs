//! A worker's end of the channel. Reports are written by blocking calls, so that they get out even
//! when a hung disk has blocked every thread of the runtime.

use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use holdfast_api::http::Siblings;
use holdfast_terminal::failure::Exit;
use tokio::sync::mpsc;

use crate::launcher::channel::{Ending, Order, Report, StartOrder, encode, receive_sockets};
use crate::server::logging;

/// How long a request for metrics waits for the other workers. Prometheus gives up after 10 s.
const METRICS_WITHIN: Duration = Duration::from_secs(2);

pub struct LauncherLink {
    channel: Mutex<UnixStream>,
    next_request: AtomicU64,
    /// The metrics requests that still wait for the pages of other workers, by request id.
    gathering: Mutex<HashMap<u64, mpsc::UnboundedSender<Order>>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl LauncherLink {
    /// Opens the channel to the launcher, which is standard input. Fails if that is not a Unix socket.
    pub fn open() -> io::Result<Self> {
        let channel = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
        channel.local_addr()?;
        Ok(Self {
            channel: Mutex::new(channel),
            next_request: AtomicU64::new(0),
            gathering: Mutex::default(),
        })
    }

    /// Blocks until the launcher starts this worker. Later orders arrive through the receiver, and the
    /// process ends when the launcher does.
    pub fn await_start(&self) -> io::Result<(StartOrder, [OwnedFd; 5], mpsc::UnboundedReceiver<Order>)> {
        let channel = lock(&self.channel).try_clone()?;
        let sockets = receive_sockets(&channel)?;
        let mut lines = BufReader::new(channel).lines();
        let start = serde_json::from_str(&lines.next().ok_or(io::ErrorKind::UnexpectedEof)??)?;
        let (sender, orders) = mpsc::unbounded_channel();
        std::thread::Builder::new().name("launcher".into()).spawn(move || {
            for order in lines.map_while(Result::ok).flat_map(|line| serde_json::from_str(&line)) {
                let _ = sender.send(order);
            }
            std::process::exit(Exit::Failed as i32);
        })?;
        Ok((start, sockets, orders))
    }

    /// Sends a report to the launcher. Errors are ignored, because this process ends anyway if the launcher has.
    pub fn send(&self, report: &Report) {
        let _ = encode(report).and_then(|line| lock(&self.channel).write_all(&line));
    }

    /// Ends the process without running destructors, which might touch a hung disk.
    pub fn end(&self, ending: Ending) -> ! {
        logging::flush();
        let code = match &ending {
            Ending::Idle(fault) => fault.failure.exit as i32,
            Ending::Stopped | Ending::Restart | Ending::Drained => 0,
        };
        self.send(&Report::Ended(ending));
        std::process::exit(code)
    }

    /// Passes an answer to the metrics request with this id, unless that request has stopped waiting.
    pub fn deliver(&self, request: u64, answer: Order) {
        if let Some(waiting) = lock(&self.gathering).get(&request) {
            let _ = waiting.send(answer);
        }
    }

    async fn gather_metrics(&self) -> Vec<(String, String)> {
        let request = self.next_request.fetch_add(1, Ordering::Relaxed);
        let (sender, mut answers) = mpsc::unbounded_channel();
        {
            let mut gathering = lock(&self.gathering);
            gathering.retain(|_, earlier| !earlier.is_closed());
            gathering.insert(request, sender);
        }
        self.send(&Report::GatherMetrics { request });
        let (mut pages, mut expected) = (Vec::new(), usize::MAX);
        let collecting = async {
            while pages.len() < expected {
                match answers.recv().await {
                    Some(Order::ExpectMetrics { count, .. }) => expected = count,
                    Some(Order::Metrics { name, page, .. }) => pages.push((name, page)),
                    _ => break,
                }
            }
        };
        let _ = tokio::time::timeout(METRICS_WITHIN, collecting).await;
        pages
    }
}

impl Siblings for LauncherLink {
    fn metrics(&self) -> Pin<Box<dyn Future<Output = Vec<(String, String)>> + Send + '_>> {
        Box::pin(self.gather_metrics())
    }
}
