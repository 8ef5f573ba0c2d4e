//! The TLS handshake on a socket, up to the point from which this crate protects the records
//! itself.
//!
//! rustls' unbuffered interface says what to do (send this, read more), and at the end hands over
//! the traffic keys (`rustls::kernel`). After the handshake the accepting side speaks first, and
//! the dialling side waits for that. So when the handshake ends, nothing else can be in the buffer
//! on either side. If there is something, the other side is no peer.

use super::frame_io::{FrameReader, FrameWriter};
use super::record::{RecordError, RecordOpener, RecordSealer, Rekey, SharedKeys};
use parking_lot::Mutex;
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, UnbufferedStatus};
use rustls::{ClientConfig, CommonState, ExtractedSecrets, ServerConfig};
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The most handshake bytes that are buffered. rustls itself accepts no longer handshake message.
const FLIGHT_BYTES_MAX: usize = 64 << 10;
const READ_BYTES: usize = 4 << 10;

/// Why a handshake failed. There is no connection.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The network failed, or the other side closed the connection.
    #[error("{}", explain_io(.0))]
    Io(io::Error),
    /// TLS failed.
    #[error("{}", explain_tls(.0))]
    Tls(rustls::Error),
    /// The agreed keys cannot be used.
    #[error("{0}")]
    Record(RecordError),
    /// The other side sent something when it should not have.
    #[error("the other side sent unexpected data during the handshake")]
    OutOfTurn,
}

fn explain_io(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => "the other side closed the connection during the handshake".to_owned(),
        _ => error.to_string(),
    }
}

fn explain_tls(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidMessage(_) => {
            "the other side does not speak TLS; another program may use this port".to_owned()
        }
        rustls::Error::InvalidCertificate(why) => {
            format!("the other side's certificate is that of another cluster or another node ({why:?})")
        }
        _ => format!("TLS failed: {error}"),
    }
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl From<rustls::Error> for HandshakeError {
    fn from(error: rustls::Error) -> Self {
        Self::Tls(error)
    }
}

impl From<RecordError> for HandshakeError {
    fn from(error: RecordError) -> Self {
        Self::Record(error)
    }
}

/// A connection after its TLS handshake.
pub struct TlsConnection {
    pub reader: FrameReader,
    pub writer: FrameWriter,
    /// The other side's verified certificate, or `None` if it presented none.
    pub certificate: Option<CertificateDer<'static>>,
    /// Further certificates that the other side sent. A node sends the certificate of its authority.
    pub sent_along: Vec<CertificateDer<'static>>,
    /// The protocol that the other side wants to speak.
    pub alpn: Option<Vec<u8>>,
}

/// Runs the server side of a TLS handshake.
pub async fn accept(stream: TcpStream, config: Arc<ServerConfig>) -> Result<TlsConnection, HandshakeError> {
    shake(stream, UnbufferedServerConnection::new(config)?).await
}

/// Runs the client side of a TLS handshake, and checks that the server's certificate bears this name.
pub async fn dial(
    stream: TcpStream,
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
) -> Result<TlsConnection, HandshakeError> {
    shake(stream, UnbufferedClientConnection::new(config, name)?).await
}

/// What the handshake needs next.
enum Step {
    /// Send the outgoing buffer.
    Send,
    /// Take the handshake's next step at once, without I/O.
    Continue,
    /// Read more from the other side.
    Read,
    /// The handshake is complete, and the keys are agreed.
    Done,
}

/// What a client's and a server's handshake have in common. rustls has no trait for it.
trait Handshaking: Send {
    /// Advances the handshake over the bytes that arrived. Also returns how many of them were consumed.
    fn step(&mut self, incoming: &mut [u8], outgoing: &mut Vec<u8>) -> (usize, Result<Step, HandshakeError>);
    fn common(&self) -> &CommonState;
    fn finish(self) -> Result<(ExtractedSecrets, Box<dyn Rekey + Send>), rustls::Error>;
}

impl Handshaking for UnbufferedClientConnection {
    fn step(&mut self, incoming: &mut [u8], outgoing: &mut Vec<u8>) -> (usize, Result<Step, HandshakeError>) {
        step(self.process_tls_records(incoming), outgoing)
    }

    fn common(&self) -> &CommonState {
        self
    }

    fn finish(self) -> Result<(ExtractedSecrets, Box<dyn Rekey + Send>), rustls::Error> {
        let (secrets, keys) = self.dangerous_into_kernel_connection()?;
        Ok((secrets, Box::new(keys)))
    }
}

impl Handshaking for UnbufferedServerConnection {
    fn step(&mut self, incoming: &mut [u8], outgoing: &mut Vec<u8>) -> (usize, Result<Step, HandshakeError>) {
        step(self.process_tls_records(incoming), outgoing)
    }

    fn common(&self) -> &CommonState {
        self
    }

    fn finish(self) -> Result<(ExtractedSecrets, Box<dyn Rekey + Send>), rustls::Error> {
        let (secrets, keys) = self.dangerous_into_kernel_connection()?;
        Ok((secrets, Box::new(keys)))
    }
}

fn step<Data>(status: UnbufferedStatus<'_, '_, Data>, outgoing: &mut Vec<u8>) -> (usize, Result<Step, HandshakeError>) {
    let state = match status.state {
        Ok(state) => state,
        Err(error) => return (status.discard, Err(error.into())),
    };
    let step = match state {
        ConnectionState::EncodeTlsData(mut data) => encode(|out| data.encode(out), outgoing).map(|()| Step::Continue),
        ConnectionState::TransmitTlsData(data) => {
            data.done();
            Ok(Step::Send)
        }
        ConnectionState::BlockedHandshake => Ok(Step::Read),
        ConnectionState::WriteTraffic(_) => Ok(Step::Done),
        _ => Err(HandshakeError::OutOfTurn),
    };
    (status.discard, step)
}

/// Appends the TLS handshake bytes that `encode` writes, after growing `outgoing` by the size that it asks for.
fn encode(
    mut encode: impl FnMut(&mut [u8]) -> Result<usize, EncodeError>,
    outgoing: &mut Vec<u8>,
) -> Result<(), HandshakeError> {
    let start = outgoing.len();
    let written = match encode(&mut []) {
        Err(EncodeError::InsufficientSize(error)) => {
            outgoing.resize(start + error.required_size, 0);
            encode(&mut outgoing[start..])
        }
        other => other,
    };
    let written = written.map_err(|error| rustls::Error::General(error.to_string()))?;
    outgoing.truncate(start + written);
    Ok(())
}

async fn shake(mut stream: TcpStream, mut tls: impl Handshaking) -> Result<TlsConnection, HandshakeError> {
    let (mut incoming, mut outgoing) = (Vec::new(), Vec::new());
    loop {
        let (discard, step) = tls.step(&mut incoming, &mut outgoing);
        incoming.drain(..discard.min(incoming.len()));
        match step {
            Ok(Step::Continue) => {}
            Ok(Step::Send) => {
                stream.write_all(&outgoing).await?;
                outgoing.clear();
            }
            Ok(Step::Read) => {
                if incoming.len() >= FLIGHT_BYTES_MAX {
                    return Err(HandshakeError::OutOfTurn);
                }
                incoming.reserve(READ_BYTES);
                if stream.read_buf(&mut incoming).await? == 0 {
                    return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
                }
            }
            Ok(Step::Done) => break,
            Err(error) => {
                send_alert(&mut stream, tls, outgoing).await;
                return Err(error);
            }
        }
    }
    if !incoming.is_empty() || tls.common().is_handshaking() {
        return Err(HandshakeError::OutOfTurn);
    }
    let mut shown = tls.common().peer_certificates().unwrap_or_default().iter();
    let certificate = shown.next().map(|own| own.clone().into_owned());
    let sent_along = shown.map(|further| further.clone().into_owned()).collect();
    let alpn = tls.common().alpn_protocol().map(<[u8]>::to_vec);
    let (ExtractedSecrets { tx, rx }, keys) = tls.finish()?;
    let keys: SharedKeys = Arc::new(Mutex::new(keys));
    let sealer = RecordSealer::new(tx.0, &tx.1, keys.clone())?;
    let opener = RecordOpener::new(rx.0, &rx.1, keys)?;
    let (read, write) = stream.into_split();
    Ok(TlsConnection {
        reader: FrameReader::new(read, opener),
        writer: FrameWriter::new(write, sealer),
        certificate,
        sent_along,
        alpn,
    })
}

/// Sends the alert that rustls may have after an error. It does not matter whether the alert
/// arrives.
async fn send_alert(stream: &mut TcpStream, mut tls: impl Handshaking, mut outgoing: Vec<u8>) {
    // After an error, rustls' next handshake step encodes the TLS alert, if there is one.
    if let (_, Ok(Step::Continue)) = tls.step(&mut [], &mut outgoing)
        && !outgoing.is_empty()
        && stream.write_all(&outgoing).await.is_ok()
    {
        let _ = stream.shutdown().await;
    }
}

#[cfg(test)]
mod tests {
    use super::{TlsConnection, accept, dial};
    use crate::peer::frame::{FrameHeader, FrameKind, HEADER_BYTES};
    use crate::tls::authority::{Authority, generate_key, public_key};
    use crate::tls::{TlsCredentials, server_name};
    use holdfast_core::types::ids::{ClusterId, NodeId};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    const CLUSTER: ClusterId = ClusterId(7);

    fn members(count: u64) -> Vec<TlsCredentials> {
        let authority = Authority::generate(CLUSTER).expect("authority");
        let member = |node| {
            let key = generate_key().expect("key");
            let certificate = authority
                .admit(node, &public_key(&key).expect("public key"))
                .expect("certificate");
            TlsCredentials {
                cluster: CLUSTER,
                node,
                authority: authority.certificate().to_vec(),
                certificate,
                key,
            }
        };
        (1..=count).map(|node| member(NodeId(node))).collect()
    }

    async fn sockets() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let dialled = TcpStream::connect(listener.local_addr().expect("address"))
            .await
            .expect("connect");
        (dialled, listener.accept().await.expect("accept").0)
    }

    #[tokio::test]
    async fn both_sides_update_their_keys() {
        let members = members(2);
        let (near, far) = sockets().await;
        let name = server_name(NodeId(2), CLUSTER).expect("name");
        let (near, far) = tokio::join!(
            dial(near, members[0].client().expect("client"), name),
            accept(far, members[1].server().expect("server")),
        );
        let (TlsConnection { mut writer, .. }, TlsConnection { mut reader, .. }) =
            (near.expect("dial"), far.expect("accept"));
        writer.update_keys_every(2);
        for number in 0..50_u8 {
            writer.put(FrameKind::Message, &[number], &[]).await.expect("put");
            writer.flush().await.expect("flush");
            assert_eq!(reader.next().await.expect("frame").head[..], [number]);
        }
    }

    #[tokio::test]
    async fn connections_speak_standard_tls() {
        let members = members(2);
        let (near, far) = sockets().await;
        let theirs = tokio_rustls::TlsConnector::from(members[0].client().expect("client"));
        let name = server_name(NodeId(2), CLUSTER).expect("name");
        let (near, far) = tokio::join!(
            theirs.connect(name, near),
            accept(far, members[1].server().expect("server"))
        );
        let (
            mut near,
            TlsConnection {
                mut reader,
                mut writer,
                certificate,
                ..
            },
        ) = (near.expect("dial"), far.expect("accept"));
        assert_eq!(certificate.expect("certificate")[..], members[0].certificate[..]);
        let payload: Vec<u8> = (0..100_000_u32)
            .map(|i| u8::try_from(i % 251).expect("a byte"))
            .collect();
        writer.put(FrameKind::Message, b"head", &payload).await.expect("put");
        writer.flush().await.expect("flush");
        let mut frame = vec![0; HEADER_BYTES + 4 + payload.len()];
        near.read_exact(&mut frame).await.expect("read");
        assert_eq!(
            frame[..HEADER_BYTES],
            FrameHeader::new(FrameKind::Message, 4, payload.len()).encode()
        );
        assert!(frame[HEADER_BYTES + 4..] == payload);
        near.write_all(&frame).await.expect("write");
        near.flush().await.expect("flush");
        assert!(reader.next().await.expect("frame").payload[..] == payload);
        near.shutdown().await.expect("close");
        assert!(
            matches!(reader.next().await, Err(crate::peer::WireError::Closed)),
            "an alert reports it"
        );
    }
}
