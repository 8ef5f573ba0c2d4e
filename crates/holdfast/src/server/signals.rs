//! Signals to a server or gateway: SIGTERM and SIGINT stop it, SIGHUP reloads its certificate.

use std::sync::atomic::{AtomicBool, Ordering};

use holdfast_terminal::failure::{Exit, Failure};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

/// Whether this process is a worker, whose launcher alone judges a second request to stop.
static IS_RELAYED: AtomicBool = AtomicBool::new(false);

pub enum Signals {
    System { term: Signal, int: Signal, hup: Signal },
    Relayed(mpsc::UnboundedReceiver<SignalRequest>),
}

/// What a signal asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SignalRequest {
    /// SIGTERM: stop after the shutdown delay, because a load balancer may still send requests.
    StopAfterDelay,
    /// SIGINT, from a person at a terminal: stop without the shutdown delay.
    Stop,
    ReloadCertificate,
}

impl Signals {
    /// Installs handlers for SIGTERM, SIGINT and SIGHUP, so that none of them ends the process by itself.
    pub fn listen() -> Result<Self, Failure> {
        let listen = |kind| signal(kind).map_err(|error| Failure::io("signals cannot be received", &error));
        Ok(Self::System {
            term: listen(SignalKind::terminate())?,
            int: listen(SignalKind::interrupt())?,
            hup: listen(SignalKind::hangup())?,
        })
    }

    /// A worker ignores its own signals, and follows those that its launcher relays. A terminal or a
    /// supervisor may signal all processes, and the worker would take that for two requests.
    pub fn from_launcher() -> Result<(mpsc::UnboundedSender<SignalRequest>, Self), Failure> {
        // Installing and dropping the handlers ignores the signals for good, because Tokio never removes a handler.
        drop(Self::listen()?);
        IS_RELAYED.store(true, Ordering::Relaxed);
        let (relay, relayed) = mpsc::unbounded_channel();
        Ok((relay, Self::Relayed(relayed)))
    }

    pub async fn stop_requested(&mut self) {
        while self.next().await == SignalRequest::ReloadCertificate {}
    }

    pub async fn next(&mut self) -> SignalRequest {
        match self {
            Self::System { term, int, hup } => tokio::select! {
                _ = term.recv() => SignalRequest::StopAfterDelay,
                _ = int.recv() => SignalRequest::Stop,
                _ = hup.recv() => SignalRequest::ReloadCertificate,
            },
            Self::Relayed(relayed) => relayed.recv().await.unwrap_or(SignalRequest::Stop),
        }
    }
}

/// Lets one more SIGTERM or SIGINT end the process at once, whatever it is doing.
pub fn exit_on_next_stop() {
    if IS_RELAYED.load(Ordering::Relaxed) {
        return;
    }
    tokio::spawn(async {
        if let Ok(mut signals) = Signals::listen() {
            signals.stop_requested().await;
            tracing::warn!("second request to stop: exiting at once");
            super::logging::flush();
            std::process::exit(Exit::Interrupted as i32);
        }
    });
}
