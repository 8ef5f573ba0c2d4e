//! Renews a running gateway's admission: before its certificate expires, when its token file holds another token, when
//! a node asks for a renewal, and while no node accepts its connections.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use holdfast_node::founding::{JoinToken, Seeds};
use holdfast_node::gateway::{GatewayIdentity, GatewayToken, RunningGateway};
use holdfast_node::tls::authority::fingerprint;
use tokio::time::timeout;
use tracing::warn;

use super::join::{JoinError, TokenSource, read, try_seeds};
use crate::config::NODE_PORT;

/// How often the token file is polled, because nothing signals that a mounted secret has changed.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// A renewal that keeps failing is logged this often.
const WARN_EVERY: Duration = Duration::from_secs(60);

pub struct Renewal<'a> {
    pub running: RunningGateway,
    pub seeds: Seeds,
    pub source: TokenSource<'a>,
    pub life_s: u32,
}

impl Renewal<'_> {
    /// Renews the gateway's admission forever. `token` is the token with which the gateway obtained `admitted`.
    pub async fn run(self, mut admitted: GatewayIdentity, mut token: GatewayToken) -> Infallible {
        let interval = Duration::from_secs(self.life_s.into()) / 3;
        let (mut due_at, mut warn_at) = (Instant::now() + interval, Instant::now());
        loop {
            if timeout(LOOK_EVERY, self.running.renewal_wanted()).await.is_ok() {
                due_at = Instant::now();
            }
            let is_due = due_at <= Instant::now() || !self.running.nodes().iter().any(|(.., is_up)| *is_up);
            let (written, mut failure) = match self.read_again() {
                Ok(written) => (
                    written.filter(|written| !written.0.secret.matches(&token.0.secret) || is_due),
                    None,
                ),
                Err(error) => (None, Some(error)),
            };
            // Uses the fingerprint of the current authority, which may have been replaced since the token was made.
            let fingerprint = fingerprint(&admitted.authority);
            let held = is_due.then_some(GatewayToken(JoinToken { fingerprint, ..token.0 }));
            // Tries the token in use first, so that a mistake in the token file cannot prevent a renewal.
            for candidate in [held, written].into_iter().flatten() {
                match self.renew(&admitted, &candidate).await {
                    Ok(renewed) => {
                        (admitted, token, due_at) = (renewed, candidate, Instant::now() + interval);
                        failure = None;
                        break;
                    }
                    Err(error) => failure = Some(error),
                }
            }
            if let Some(error) = failure.filter(|_| warn_at <= Instant::now()) {
                warn!("this gateway was not admitted anew, and keeps trying: {error}");
                warn_at = Instant::now() + WARN_EVERY;
            }
        }
    }

    /// Rereads the token from a regular file. A pipe can be read only once, and a file may be removed on purpose.
    fn read_again(&self) -> Result<Option<GatewayToken>, JoinError> {
        let is_file = matches!(self.source, TokenSource::File(path) if path.is_file());
        is_file.then(|| read(&self.source)).transpose()
    }

    async fn renew(&self, admitted: &GatewayIdentity, token: &GatewayToken) -> Result<GatewayIdentity, JoinError> {
        let retry = |why: String| JoinError::Retry(vec![why]);
        if token.0.cluster != admitted.cluster {
            return Err(retry(
                "the token is of another cluster; restart the gateway to move it there".into(),
            ));
        }
        // Falls back to the nodes that the gateway knows now, because those of `--via` may be gone by now.
        let known: Vec<String> = self
            .running
            .nodes()
            .into_iter()
            .map(|(_, address, _)| address)
            .collect();
        let renewed = match (
            try_seeds(&self.seeds, token, self.life_s).await,
            Seeds::parse(&known.join(","), NODE_PORT),
        ) {
            (Err(JoinError::Retry(_)), Ok(known)) => try_seeds(&known, token, self.life_s).await?,
            (answer, _) => answer?,
        };
        self.running.renew(&renewed).await.map_err(retry)?;
        Ok(renewed)
    }
}
