//! Publishes the messages of a webhook to NATS (decision 101), by its [client protocol].
//!
//! One task owns one connection, on which many messages are in flight. It connects when a message waits, and never
//! repeats a message, because the caller's queue does that.
//!
//! **Invariants.** With JetStream, only a stream's acknowledgement confirms a message. Connections go only to the servers
//! in the URL, never to those that a server advertises.
//!
//! **Weak**: without JetStream, a confirmation proves only that a server has read the message.
//!
//! [client protocol]: https://docs.nats.io/reference/protocols/client

mod connection;
mod credentials;
mod frames;
mod url;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rustls::ClientConfig;
use serde_json::Value;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use super::WebhookMessage;
use crate::http_client;
use connection::Connection;
use credentials::Credentials;
use frames::Frame;
pub(super) use url::NatsUrl;

const CONNECT_WITHIN: Duration = Duration::from_secs(5);
const CONFIRM_WITHIN: Duration = Duration::from_secs(10);

/// Why a message was not confirmed. Each text continues a sentence about the webhook.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NatsError {
    /// The settings are wrong, or do not suit the server.
    #[error("{0}")]
    Settings(&'static str),
    /// Each server's address, and why it could not be used.
    #[error("{0}")]
    Unconnected(String),
    #[error("the connection has failed: {0}")]
    Io(String),
    #[error("the server does not speak NATS")]
    NotNats,
    #[error("the server answers {0}")]
    Refused(String),
    #[error("a message has {bytes} bytes, and the server's max_payload is {bytes_max}")]
    TooLarge { bytes: usize, bytes_max: usize },
    #[error("no stream takes its subject; create one, or end the URL with ?jetstream=off")]
    NoStream,
    #[error("the stream refuses the message: {0}")]
    NotStored(String),
    #[error("no stream has acknowledged a message in time; check that one takes the subject")]
    Unacknowledged,
    #[error("the server does not answer in time")]
    Silent,
}

impl From<std::io::Error> for NatsError {
    fn from(error: std::io::Error) -> Self {
        Self::Io(error.to_string())
    }
}

struct Target {
    url: NatsUrl,
    credentials: Credentials,
    /// The TLS settings for a named CA, which makes TLS mandatory. The system's CAs are loaded only if they are needed.
    named_ca: Option<Arc<ClientConfig>>,
}

type Confirmation = oneshot::Sender<Result<(), NatsError>>;

struct Publication {
    headers: String,
    body: String,
    confirmation: Confirmation,
}

/// The callers bound this queue, because each waits for its message.
type Publications = mpsc::UnboundedReceiver<Publication>;

pub(super) struct NatsPublisher {
    target: Arc<Target>,
    /// The first message starts the task, which ends when this sender is dropped.
    task: OnceLock<mpsc::UnboundedSender<Publication>>,
}

impl NatsPublisher {
    pub(super) fn new(url: &str, secret: Option<&str>, ca: Option<&str>) -> Result<Self, NatsError> {
        let url = NatsUrl::parse(url)?;
        let credentials = Credentials::of(&url, secret)?;
        let bad_ca = || NatsError::Settings("its CA is no certificate in PEM");
        let named_ca = ca.map(|pem| http_client::socket_tls(Some(pem)).ok_or_else(bad_ca));
        Ok(Self {
            target: Arc::new(Target {
                url,
                credentials,
                named_ca: named_ca.transpose()?.map(Arc::new),
            }),
            task: OnceLock::new(),
        })
    }

    pub(super) async fn publish(&self, message: WebhookMessage<'_>) -> Result<(), NatsError> {
        let task = self.task.get_or_init(|| {
            let (sender, publications) = mpsc::unbounded_channel();
            tokio::spawn(run(Arc::clone(&self.target), publications));
            sender
        });
        let (confirmation, confirmed) = oneshot::channel();
        let WebhookMessage { id, content_type, body } = message;
        // A failed send drops the confirmation, which is reported below.
        let _ = task.send(Publication {
            headers: format!("NATS/1.0\r\nNats-Msg-Id: {id}\r\nContent-Type: {content_type}\r\n\r\n"),
            body,
            confirmation,
        });
        let stopped = |_| NatsError::Io("this node is stopping".to_owned());
        confirmed.await.map_err(stopped)?
    }
}

async fn run(target: Arc<Target>, mut publications: Publications) {
    let mut next_server = 0;
    while let Some(first) = publications.recv().await {
        let (error, failed) = match connect(&target, &mut next_server).await {
            Ok(connection) => {
                let mut session = Session {
                    url: &target.url,
                    connection,
                    in_flight: BTreeMap::new(),
                    sent_count: 0,
                };
                let Err(error) = session.serve(first, &mut publications).await else {
                    return;
                };
                let in_flight = session.in_flight.into_values();
                (error, Vec::from_iter(in_flight.map(|(_, confirmation)| confirmation)))
            }
            Err(error) => {
                // Fails all that wait, or each of them would wait for the timeouts of those before it.
                let waiting = std::iter::from_fn(|| publications.try_recv().ok()).chain([first]);
                (error, Vec::from_iter(waiting.map(|one| one.confirmation)))
            }
        };
        for confirmation in failed {
            let _ = confirmation.send(Err(error.clone()));
        }
    }
}

/// Tries each server once. It begins after the last one used, which may still accept connections although it has failed.
async fn connect(target: &Target, next_server: &mut usize) -> Result<Connection, NatsError> {
    let (servers, mut causes) = (&target.url.servers, Vec::new());
    for _ in 0..servers.len() {
        let server = &servers[*next_server];
        *next_server = (*next_server + 1) % servers.len();
        let opened = timeout(CONNECT_WITHIN, Connection::open(target, server)).await;
        match opened.unwrap_or(Err(NatsError::Silent)) {
            Ok(connection) => return Ok(connection),
            Err(error) => causes.push(format!("at {server}, {error}")),
        }
    }
    Err(NatsError::Unconnected(causes.join("; ")))
}

/// The life of one connection.
struct Session<'a> {
    url: &'a NatsUrl,
    connection: Connection,
    /// The unconfirmed messages by their numbers, each with its deadline.
    in_flight: BTreeMap<u64, (Instant, Confirmation)>,
    sent_count: u64,
}

impl Session<'_> {
    /// Publishes until the connection fails, or the publisher is dropped.
    async fn serve(&mut self, first: Publication, publications: &mut Publications) -> Result<(), NatsError> {
        self.send(first).await?;
        loop {
            let deadline = self.in_flight.values().next().map(|(deadline, _)| *deadline);
            tokio::select! {
                // Reads first, so that a node that was paused finds its confirmations before their deadline.
                biased;
                frame = self.connection.next_frame() => self.receive(frame?).await?,
                () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                    return Err(if self.url.has_jetstream { NatsError::Unacknowledged } else { NatsError::Silent });
                }
                publication = publications.recv() => match publication {
                    Some(publication) => self.send(publication).await?,
                    None => return Ok(()),
                },
            }
        }
    }

    async fn send(&mut self, publication: Publication) -> Result<(), NatsError> {
        let Publication {
            headers,
            body,
            confirmation,
        } = publication;
        let (bytes, bytes_max) = (headers.len() + body.len(), self.connection.payload_bytes_max);
        // The server would close the connection, and so fail the other messages too.
        if bytes > bytes_max {
            let _ = confirmation.send(Err(NatsError::TooLarge { bytes, bytes_max }));
            return Ok(());
        }
        self.sent_count += 1;
        let (number, subject, header_bytes) = (self.sent_count, &self.url.subject, headers.len());
        let text = if self.url.has_jetstream {
            let inbox = &self.connection.inbox;
            format!("HPUB {subject} {inbox}.{number} {header_bytes} {bytes}\r\n{headers}{body}\r\n")
        } else {
            // NATS handles commands in order, so a PONG without an earlier `-ERR` confirms this message.
            format!("HPUB {subject} {header_bytes} {bytes}\r\n{headers}{body}\r\nPING\r\n")
        };
        let deadline = Instant::now() + CONFIRM_WITHIN;
        self.in_flight.insert(number, (deadline, confirmation));
        self.connection.write(&text).await
    }

    async fn receive(&mut self, frame: Frame) -> Result<(), NatsError> {
        let (answered, outcome) = match frame {
            Frame::Ping => return self.connection.write("PONG\r\n").await,
            // `-ERR` does not identify a message. All in flight share their subject and user, so they all fail.
            Frame::Error(why) => return Err(NatsError::Refused(why)),
            Frame::Pong if !self.url.has_jetstream => (self.in_flight.pop_first().map(|(_, it)| it), Ok(())),
            Frame::Reply { subject, status, body } if self.url.has_jetstream => {
                let number = subject.rsplit('.').next().and_then(|last| last.parse().ok());
                let Some(outcome) = acknowledgement(status, &body) else {
                    return Ok(());
                };
                (number.and_then(|number: u64| self.in_flight.remove(&number)), outcome)
            }
            _ => return Ok(()),
        };
        if let Some((_, confirmation)) = answered {
            let _ = confirmation.send(outcome);
        }
        Ok(())
    }
}

/// What a reply says of a message. `None` if it is not from JetStream, because any subscriber may reply as well.
fn acknowledgement(status: Option<u16>, body: &[u8]) -> Option<Result<(), NatsError>> {
    const NO_RESPONDERS: u16 = 503;
    if status == Some(NO_RESPONDERS) {
        return Some(Err(NatsError::NoStream));
    }
    let reply: Value = serde_json::from_slice(body).ok()?;
    if !reply["stream"].is_string() {
        return None;
    }
    if !reply["error"].is_null() {
        let why = reply["error"]["description"].as_str().unwrap_or_default();
        return Some(Err(NatsError::NotStored(frames::quoted(why))));
    }
    // A replicated stream may answer a repeat with 0 while it has only noted the id. An election can still drop that message.
    match reply["seq"].as_u64()? {
        0 => Some(Err(NatsError::NotStored(
            "it knows the id, but has not stored it".to_owned(),
        ))),
        _ => Some(Ok(())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first three replies are those of nats-server 2.9.
    #[test]
    fn only_a_stream_confirms_a_message() {
        let full = r#"{"error":{"code":503,"err_code":10077,"description":"full"},"stream":"s","seq":0}"#;
        for (body, expected) in [
            (r#"{"stream":"s", "seq":1}"#, Some(Ok(()))),
            (r#"{"stream":"s", "seq":1,"duplicate": true}"#, Some(Ok(()))),
            (full, Some(Err(NatsError::NotStored("full".to_owned())))),
            (r#"{"seq":1}"#, None),
            ("thanks", None),
        ] {
            assert_eq!(acknowledgement(None, body.as_bytes()), expected, "{body}");
        }
        let only_noted = acknowledgement(None, br#"{"stream":"s","seq":0,"duplicate":true}"#);
        assert!(matches!(only_noted, Some(Err(NatsError::NotStored(_)))));
        assert_eq!(acknowledgement(Some(503), b""), Some(Err(NatsError::NoStream)));
    }
}
