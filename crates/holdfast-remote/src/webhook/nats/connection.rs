//! Opens a connection to one NATS server: its INFO, the change to TLS, and the sign-in.
//!
//! **Invariant**: if the settings ask for TLS, no credential is sent before the server's certificate is verified.

use std::sync::Arc;

use bytes::BytesMut;
use rustls::pki_types::ServerName;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::frames::{Frame, take_frame};
use super::url::Server;
use super::{CONFIRM_WITHIN, NatsError, Target};
use crate::http_client;

const READ_BYTES: usize = 4 << 10;

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

pub(super) struct Connection {
    socket: Box<dyn Socket>,
    unparsed: BytesMut,
    /// The server's limit for the headers and the body of a message.
    pub(super) payload_bytes_max: usize,
    /// The start of the subjects on which this connection gets acknowledgements.
    pub(super) inbox: String,
}

impl Connection {
    pub(super) async fn open(target: &Target, server: &Server) -> Result<Self, NatsError> {
        let socket = TcpStream::connect((server.host.as_str(), server.port)).await?;
        socket.set_nodelay(true)?;
        let mut random = [0; 16];
        aws_lc_rs::rand::fill(&mut random).map_err(|_| NatsError::Io("the system gives no randomness".to_owned()))?;
        let mut connection = Self {
            socket: Box::new(socket),
            unparsed: BytesMut::new(),
            payload_bytes_max: usize::MAX,
            inbox: format!("_INBOX.{:032x}", u128::from_le_bytes(random)),
        };
        let mut has_tls = target.url.is_handshake_first;
        if has_tls {
            connection = connection.with_tls(target, server).await?;
        }
        let Frame::Info(info) = connection.next_frame().await? else {
            return Err(NatsError::NotNats);
        };
        if !has_tls && (target.url.needs_tls || target.named_ca.is_some() || info["tls_required"] == true) {
            if info["tls_required"] != true && info["tls_available"] != true {
                return Err(NatsError::Settings("the server offers no TLS"));
            }
            (connection, has_tls) = (connection.with_tls(target, server).await?, true);
        }
        if has_tls && info["tls_verify"] == true {
            return Err(NatsError::Settings(
                "the server wants a client certificate, and Holdfast shows none",
            ));
        }
        connection.sign_in(target, &info, has_tls).await?;
        Ok(connection)
    }

    async fn with_tls(self, target: &Target, server: &Server) -> Result<Self, NatsError> {
        let config = (target.named_ca.clone()).or_else(|| http_client::socket_tls(None).map(Arc::new));
        let config = config.ok_or(NatsError::Settings("this node's system has no CAs; name the server's"))?;
        let name = ServerName::try_from(server.host.clone())
            .map_err(|_| NatsError::Settings("no certificate can have this host name"))?;
        let socket = TlsConnector::from(config).connect(name, self.socket).await;
        let socket = socket.map_err(|error| match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidMessage(_)) if target.url.is_handshake_first => {
                NatsError::Settings("the server does not begin with TLS; remove handshake_first=on")
            }
            _ => error.into(),
        })?;
        Ok(Self {
            socket: Box::new(socket),
            // Bytes from before the handshake must not pass for the verified server's.
            unparsed: BytesMut::new(),
            payload_bytes_max: self.payload_bytes_max,
            inbox: self.inbox,
        })
    }

    async fn sign_in(&mut self, target: &Target, info: &Value, has_tls: bool) -> Result<(), NatsError> {
        if info["headers"] != true {
            return Err(NatsError::Settings("the server takes no headers, which needs NATS 2.2"));
        }
        // Only with `protocol: 1` does the server send a second INFO, which has the account's own `max_payload`.
        let mut options = json!({
            "name": "holdfast", "lang": "rust", "version": env!("CARGO_PKG_VERSION"), "protocol": 1, "verbose": false,
            "pedantic": false, "tls_required": has_tls, "headers": true, "no_responders": true,
        });
        target.credentials.add_to(&mut options, info["nonce"].as_str())?;
        let subscription = if target.url.has_jetstream {
            format!("SUB {}.* 1\r\n", self.inbox)
        } else {
            String::new()
        };
        self.round_trip(&format!("CONNECT {options}\r\n{subscription}")).await?;
        // That INFO follows the first PONG, so a second round trip waits for it.
        self.round_trip("").await
    }

    /// Sends commands, and waits until the server has accepted them.
    async fn round_trip(&mut self, commands: &str) -> Result<(), NatsError> {
        self.write(&format!("{commands}PING\r\n")).await?;
        loop {
            match self.next_frame().await? {
                Frame::Pong => return Ok(()),
                Frame::Ping => self.write("PONG\r\n").await?,
                Frame::Error(why) => return Err(NatsError::Refused(why)),
                _ => {}
            }
        }
    }

    pub(super) async fn write(&mut self, text: &str) -> Result<(), NatsError> {
        let written = async {
            self.socket.write_all(text.as_bytes()).await?;
            self.socket.flush().await
        };
        Ok(timeout(CONFIRM_WITHIN, written)
            .await
            .map_err(|_| NatsError::Silent)??)
    }

    /// Waits for the server's next frame. Cancelling it loses no bytes.
    pub(super) async fn next_frame(&mut self) -> Result<Frame, NatsError> {
        loop {
            if let Some(frame) = take_frame(&mut self.unparsed)? {
                if let Frame::Info(info) = &frame
                    && let Some(bytes) = info["max_payload"].as_u64()
                {
                    self.payload_bytes_max = usize::try_from(bytes).unwrap_or(usize::MAX);
                }
                return Ok(frame);
            }
            self.unparsed.reserve(READ_BYTES);
            if self.socket.read_buf(&mut self.unparsed).await? == 0 {
                return Err(NatsError::Io("the server has closed it".to_owned()));
            }
        }
    }
}
