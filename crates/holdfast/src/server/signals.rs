//! Signals to a server or gateway: SIGTERM and SIGINT stop it, SIGHUP reloads its certificate.

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::failure::{Exit, Failure};

pub struct Signals {
    term: Signal,
    int: Signal,
    hup: Signal,
}

/// What a signal asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SignalRequest {
    /// From a supervisor, so a load balancer may still send requests.
    StopAfterDelay,
    /// From a person at a terminal.
    Stop,
    ReloadCertificate,
}

impl Signals {
    /// From here on, none of the signals ends the process by itself.
    pub fn listen() -> Result<Self, Failure> {
        let listen = |kind| signal(kind).map_err(|error| Failure::io("signals cannot be received", &error));
        Ok(Self {
            term: listen(SignalKind::terminate())?,
            int: listen(SignalKind::interrupt())?,
            hup: listen(SignalKind::hangup())?,
        })
    }

    pub async fn stop_requested(&mut self) {
        tokio::select! {
            _ = self.term.recv() => {}
            _ = self.int.recv() => {}
        }
    }

    pub async fn next(&mut self) -> SignalRequest {
        tokio::select! {
            _ = self.term.recv() => SignalRequest::StopAfterDelay,
            _ = self.int.recv() => SignalRequest::Stop,
            _ = self.hup.recv() => SignalRequest::ReloadCertificate,
        }
    }
}

/// Lets one more SIGTERM or SIGINT end the process at once, whatever it is doing.
pub fn exit_on_next_stop() {
    tokio::spawn(async {
        if let Ok(mut signals) = Signals::listen() {
            signals.stop_requested().await;
            tracing::warn!("second request to stop: exiting at once");
            super::logging::flush();
            std::process::exit(Exit::Interrupted as i32);
        }
    });
}
