//! Publishes the messages of a webhook to NATS, by its [client protocol].
//!
//! For each server, one task owns one connection, on which many messages are in flight. It connects when a message waits.
//! A message that fails goes to the next server, because any failure may be one server's: it can be cut off from its
//! cluster, or have other limits and permissions. Once all have failed, the caller's queue repeats the message.
//!
//! We do not use `async-nats`: version 0.53 has 29,000 lines and brings 26 further crates, and its reconnection and
//! buffers would repeat what the queue does.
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
use std::sync::atomic::{AtomicUsize, Ordering};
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
pub(super) use credentials::has_seed;
use frames::Frame;
pub(super) use url::NatsUrl;

const CONNECT_WITHIN: Duration = Duration::from_secs(5);
const CONFIRM_WITHIN: Duration = Duration::from_secs(10);
/// No further server is tried for a message after this time, so that `webhook test` answers before its client gives up.
const TRY_SERVERS_FOR: Duration = Duration::from_secs(25);
/// For how long a connection's `max_payload` may refuse messages. A server that reloads its settings does not announce
/// a new limit, so only a new connection learns it.
const LIMIT_TRUSTED_FOR: Duration = Duration::from_secs(1);
/// JetStream's `err_code` for a message above the stream's `max_msg_size`.
const EXCEEDS_STREAM_LIMIT: u64 = 10054;

/// Why a message was not confirmed. Each text continues a sentence about the webhook.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NatsError {
    /// The settings are wrong, or do not suit the server.
    #[error("{0}")]
    Settings(&'static str),
    /// Each server's address, and why it has failed.
    #[error("{}", Vec::from_iter(.0.iter().map(|(server, why)| format!("at {server}, {why}"))).join("; "))]
    AtServers(Vec<(String, Self)>),
    #[error("the connection has failed: {0}")]
    Io(String),
    #[error("the server does not speak NATS")]
    NotNats,
    #[error("the server answers {0}")]
    Refused(String),
    #[error("a message has {bytes} bytes, and the server's max_payload is {bytes_max}")]
    TooLarge { bytes: usize, bytes_max: usize },
    /// NATS gives the same answer in both cases. Never advise `jetstream=off` here, which would drop the waiting events.
    #[error("no stream takes its subject, or the stream has no leader that this server reaches; check the stream")]
    NoStream,
    #[error("the stream refuses the message: it exceeds the stream's max_msg_size")]
    TooLargeForStream,
    #[error("the stream refuses the message: {0}")]
    NotStored(String),
    #[error("no stream has acknowledged a message in time; check that one takes the subject")]
    Unacknowledged,
    #[error("the server does not answer in time")]
    Silent,
}

impl NatsError {
    pub(super) fn is_too_large(&self) -> bool {
        match self {
            Self::TooLarge { .. } | Self::TooLargeForStream => true,
            Self::AtServers(causes) => causes.iter().any(|(_, why)| why.is_too_large()),
            _ => false,
        }
    }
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
    header_bytes: usize,
    /// The headers, and then the body.
    payload: Arc<str>,
    confirmation: Confirmation,
}

/// The callers bound this queue, because each waits for its message.
type Publications = mpsc::UnboundedReceiver<Publication>;

pub(super) struct NatsPublisher {
    target: Arc<Target>,
    /// The task of each server. Its first message starts it, and it ends when this sender is dropped.
    tasks: Vec<OnceLock<mpsc::UnboundedSender<Publication>>>,
    /// The index of the server that a message tries first. It moves on when that server fails.
    preferred: AtomicUsize,
}

impl NatsPublisher {
    pub(super) fn new(url: &str, secret: Option<&str>, ca: Option<&str>) -> Result<Self, NatsError> {
        let url = NatsUrl::parse(url)?;
        let credentials = Credentials::of(&url, secret)?;
        let bad_ca = || NatsError::Settings("its CA is no certificate in PEM");
        let named_ca = ca.map(|pem| http_client::socket_tls(Some(pem)).ok_or_else(bad_ca));
        Ok(Self {
            tasks: url.servers.iter().map(|_| OnceLock::new()).collect(),
            preferred: AtomicUsize::new(0),
            target: Arc::new(Target {
                url,
                credentials,
                named_ca: named_ca.transpose()?.map(Arc::new),
            }),
        })
    }

    pub(super) async fn publish(&self, message: WebhookMessage<'_>) -> Result<(), NatsError> {
        let WebhookMessage { id, content_type, body } = message;
        let headers = format!("NATS/1.0\r\nNats-Msg-Id: {id}\r\nContent-Type: {content_type}\r\n\r\n");
        let (header_bytes, payload) = (headers.len(), Arc::from(headers + &body));
        let (servers, first) = (&self.target.url.servers, self.preferred.load(Ordering::Relaxed));
        let (begun, mut causes) = (Instant::now(), Vec::new());
        for index in (first..servers.len()).chain(0..first) {
            let Err(why) = self.publish_at(index, header_bytes, Arc::clone(&payload)).await else {
                return Ok(());
            };
            let next = (index + 1) % servers.len();
            let _ = (self.preferred).compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
            causes.push((servers[index].to_string(), why));
            if begun.elapsed() >= TRY_SERVERS_FOR {
                break;
            }
        }
        Err(NatsError::AtServers(causes))
    }

    async fn publish_at(&self, server_index: usize, header_bytes: usize, payload: Arc<str>) -> Result<(), NatsError> {
        let task = self.tasks[server_index].get_or_init(|| {
            let (sender, publications) = mpsc::unbounded_channel();
            tokio::spawn(run(Arc::clone(&self.target), server_index, publications));
            sender
        });
        let (confirmation, confirmed) = oneshot::channel();
        // A failed send drops the confirmation, which is reported below.
        let _ = task.send(Publication {
            header_bytes,
            payload,
            confirmation,
        });
        let stopped = |_| NatsError::Io("this node is stopping".to_owned());
        confirmed.await.map_err(stopped)?
    }
}

async fn run(target: Arc<Target>, server_index: usize, mut publications: Publications) {
    let mut postponed = None;
    loop {
        let first = match postponed.take() {
            Some(publication) => Some(publication),
            None => publications.recv().await,
        };
        let Some(first) = first else { return };
        let opened = timeout(
            CONNECT_WITHIN,
            Connection::open(&target, &target.url.servers[server_index]),
        )
        .await;
        let (error, failed) = match opened.unwrap_or(Err(NatsError::Silent)) {
            Ok(connection) => {
                let mut session = Session {
                    url: &target.url,
                    connection,
                    in_flight: BTreeMap::new(),
                    sent_count: 0,
                    postponed: None,
                };
                let outcome = session.serve(first, &mut publications).await;
                postponed = session.postponed;
                let Err(error) = outcome else { continue };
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

/// The life of one connection.
struct Session<'a> {
    url: &'a NatsUrl,
    connection: Connection,
    /// The unconfirmed messages by their numbers, each with its deadline.
    in_flight: BTreeMap<u64, (Instant, Confirmation)>,
    sent_count: u64,
    /// A message that waits for the next connection, because it exceeds a limit that may be outdated.
    postponed: Option<Publication>,
}

impl Session<'_> {
    /// Publishes until the connection fails, the publisher is dropped, or only a postponed message is left.
    async fn serve(&mut self, first: Publication, publications: &mut Publications) -> Result<(), NatsError> {
        let begun = Instant::now();
        self.send(first).await?;
        while self.postponed.is_none() || !self.in_flight.is_empty() {
            let deadline = self.in_flight.values().next().map(|(deadline, _)| *deadline);
            tokio::select! {
                // Reads first, so that a node that was paused finds its confirmations before their deadline.
                biased;
                frame = self.connection.next_frame() => self.receive(frame?).await?,
                () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                    return Err(if self.url.has_jetstream { NatsError::Unacknowledged } else { NatsError::Silent });
                }
                publication = publications.recv(), if self.postponed.is_none() => {
                    let Some(publication) = publication else { break };
                    let is_too_large = publication.payload.len() > self.connection.payload_bytes_max;
                    if is_too_large && begun.elapsed() > LIMIT_TRUSTED_FOR {
                        self.postponed = Some(publication);
                    } else {
                        self.send(publication).await?;
                    }
                }
            }
        }
        Ok(())
    }

    async fn send(&mut self, publication: Publication) -> Result<(), NatsError> {
        let Publication {
            header_bytes,
            payload,
            confirmation,
        } = publication;
        let (bytes, bytes_max) = (payload.len(), self.connection.payload_bytes_max);
        // The server would close the connection, and so fail the other messages too.
        if bytes > bytes_max {
            let _ = confirmation.send(Err(NatsError::TooLarge { bytes, bytes_max }));
            return Ok(());
        }
        self.sent_count += 1;
        let (number, subject) = (self.sent_count, &self.url.subject);
        let text = if self.url.has_jetstream {
            let inbox = &self.connection.inbox;
            format!("HPUB {subject} {inbox}.{number} {header_bytes} {bytes}\r\n{payload}\r\n")
        } else {
            // NATS handles commands in order, so a PONG without an earlier `-ERR` confirms this message.
            format!("HPUB {subject} {header_bytes} {bytes}\r\n{payload}\r\nPING\r\n")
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
    if reply["error"]["err_code"] == EXCEEDS_STREAM_LIMIT {
        return Some(Err(NatsError::TooLargeForStream));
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
