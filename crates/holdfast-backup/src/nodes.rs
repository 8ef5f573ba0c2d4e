//! Spreads requests over the nodes of a cluster, and retries at another node when one fails.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use holdfast_client::rest::RestClient;
use holdfast_client::{Error, ErrorKind};
use parking_lot::Mutex;

use crate::error::{failure, is_transient};

/// How long a backup or restore waits for a node's answer. A node gives up a request after 30 s and answers, so a much
/// longer silence means that it hangs.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(90);
/// A node that has failed gets no request for this long, unless all have failed.
const AVOIDED_FOR: Duration = Duration::from_secs(60);
/// The backoff after every node has been tried. Together these pauses outlast the restart of a node.
const BACKOFF_S: [u64; 6] = [1, 1, 2, 4, 8, 16];

/// The nodes through which a command reaches its cluster.
pub struct ClusterNodes {
    clients: Vec<RestClient>,
    failed_at: Mutex<Vec<Option<Instant>>>,
    turn: AtomicUsize,
    /// Whether any node has answered yet. Before that, a failure is more likely a wrong address than a restart, and is
    /// reported without a backoff.
    has_answered: AtomicBool,
    on_retry: fn(&Error),
}

impl ClusterNodes {
    /// Creates the set of nodes from one client without a timeout for each endpoint, of which there must be at least
    /// one. `on_retry` receives the error before each backoff.
    pub fn new(clients: Vec<RestClient>, on_retry: fn(&Error)) -> Self {
        assert!(!clients.is_empty(), "a cluster has an endpoint");
        Self {
            failed_at: Mutex::new(vec![None; clients.len()]),
            clients,
            turn: AtomicUsize::new(0),
            has_answered: AtomicBool::new(false),
            on_retry,
        }
    }

    pub(crate) const fn attempts(&self) -> NodeAttempts<'_> {
        NodeAttempts {
            nodes: self,
            current: 0,
            failures: 0,
        }
    }

    /// Sends an idempotent request, and retries it at other nodes after transient failures.
    pub(crate) async fn ask<T>(
        &self,
        timeout: Duration,
        request: impl AsyncFn(&RestClient) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut attempts = self.attempts();
        loop {
            match within(timeout, request(attempts.next_client())).await {
                Ok(answer) => {
                    self.has_answered.store(true, Ordering::Relaxed);
                    return Ok(answer);
                }
                Err(error) => attempts.back_off(error).await?,
            }
        }
    }

    /// Sends a request like [`Self::ask`], and tries the other nodes if the answer is incomplete. They may be on the
    /// larger side of a network partition.
    pub(crate) async fn ask_for_whole<T>(
        &self,
        request: impl AsyncFn(&RestClient) -> Result<T, Error>,
        is_whole: impl Fn(&T) -> bool,
    ) -> Result<T, Error> {
        let first = self.ask(ANSWER_TIMEOUT, &request).await?;
        if is_whole(&first) || self.clients.len() == 1 {
            return Ok(first);
        }
        for (index, client) in self.clients.iter().enumerate() {
            if self.failed_at.lock()[index].is_some_and(|at| at.elapsed() < AVOIDED_FOR) {
                continue;
            }
            match within(ANSWER_TIMEOUT, request(client)).await {
                Ok(answer) if is_whole(&answer) => return Ok(answer),
                Ok(_) => {}
                Err(_) => self.failed_at.lock()[index] = Some(Instant::now()),
            }
        }
        Ok(first)
    }
}

/// The retry state of one piece of work: the current node, and the number of failures.
pub(crate) struct NodeAttempts<'a> {
    nodes: &'a ClusterNodes,
    current: usize,
    failures: usize,
}

impl<'a> NodeAttempts<'a> {
    pub(crate) fn next_client(&mut self) -> &'a RestClient {
        let (nodes, failed_at) = (self.nodes, self.nodes.failed_at.lock());
        let turn = nodes.turn.fetch_add(1, Ordering::Relaxed);
        let in_turn = (0..failed_at.len()).map(|step| (turn + step) % failed_at.len());
        let recent_failure = |index: &usize| failed_at[*index].filter(|at| at.elapsed() < AVOIDED_FOR);
        self.current = in_turn.min_by_key(recent_failure).unwrap_or_default();
        &nodes.clients[self.current]
    }

    /// Records a failed attempt, and sleeps until the next retry is due. Returns the error if it is permanent, or the
    /// retries are used up.
    pub(crate) async fn back_off(&mut self, error: Error) -> Result<(), Error> {
        if !is_transient(&error) {
            return Err(error);
        }
        self.nodes.failed_at.lock()[self.current] = Some(Instant::now());
        self.failures += 1;
        let Some(round) = self.failures.checked_sub(self.nodes.clients.len()) else {
            return Ok(());
        };
        let has_answered = self.nodes.has_answered.load(Ordering::Relaxed);
        let Some(pause_s) = BACKOFF_S.get(round).filter(|_| has_answered) else {
            return Err(error);
        };
        (self.nodes.on_retry)(&error);
        tokio::time::sleep(Duration::from_secs(*pause_s)).await;
        Ok(())
    }

    /// Resets the retry count after progress, so that a long transfer gives up only after consecutive failures.
    pub(crate) const fn note_progress(&mut self) {
        self.failures = 0;
    }
}

pub(crate) async fn within<T>(timeout: Duration, request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    tokio::time::timeout(timeout, request).await.unwrap_or_else(|_| {
        Err(unavailable(format!(
            "a node has not answered for {} s",
            timeout.as_secs()
        )))
    })
}

pub(crate) fn unavailable(message: impl Into<String>) -> Error {
    let advice = "check `holdfast cluster status`, and run the command again, which continues";
    failure(ErrorKind::Unavailable, message, advice)
}
