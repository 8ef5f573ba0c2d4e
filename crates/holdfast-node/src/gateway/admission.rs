//! How a gateway gets its certificate. It dials any node, authenticates that node by the authority
//! that the gateway token pins, and shows the secret of the token. The node signs a certificate for
//! a *gateway*, which is good for nothing else, and sends what a gateway needs to know.
//!
//! A gateway stores nothing. It is admitted anew at each start, and before its certificate expires.
//! It can read and write whatever clients may. But it cannot pass for a node, and learns neither the
//! cluster's secret, nor the authority's key, nor the root secret.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use holdfast_core::types::ids::{ClusterId, NodeId};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tracing::{info, warn};

use super::accepted_tokens::AcceptedTokens;
use super::token::GatewayToken;
use crate::clock::unix_s;
use crate::cluster::{RootKey, secret_fingerprint};
use crate::encoding::{FieldReader, Malformed, put_bytes};
use crate::identity::NodeIdentity;
use crate::peer::frame::FrameKind;
use crate::peer::{
    FrameReader, FrameWriter, HandshakeError, LogLimiter, TlsConnection, UnauthenticatedHandler, configure_socket,
    dial_tls,
};
use crate::random::random_u64;
use crate::tls::authority::{Authority, generate_key, public_key};
use crate::tls::authority_pin::TrustedAuthority;
use crate::tls::gateway_terms::GatewayTerms;
use crate::tls::{ALPN_GATEWAY, anonymous_client_config, any_member_name};

/// The longest life of a gateway's certificate.
pub const CERTIFICATE_LIFE_S_MAX: u32 = 24 * 3600;
/// The timeout of one message of a gateway's admission. Each fits into a few packets.
const WITHIN: Duration = Duration::from_secs(5);
/// The most concurrent admissions of gateways. A new connection evicts the oldest, because anybody can connect and stay
/// silent, while a gateway needs only two messages.
const CONNECTIONS_MAX: usize = 32;
/// The most node addresses that a gateway is given at its start.
const KNOWN_NODES_MAX: usize = 16;
const REQUEST_BYTES_MAX: usize = 512;
const ANSWER_BYTES_MAX: usize = 32 << 10;
const DER_BYTES_MAX: usize = 4096;
const TEXT_BYTES_MAX: usize = 1024;
const WRONG_CLUSTER: &str = "the node at this address is not of the cluster that the gateway token is for";
const VERSION: u8 = 2;
const ADMITTED: u8 = 1;
const REFUSED: u8 = 2;
/// The answer tag by which a node says that it cannot admit the gateway, but another node may.
const ELSEWHERE: u8 = 3;

/// What a gateway needs to start.
#[derive(Clone)]
pub struct GatewayIdentity {
    pub cluster: ClusterId,
    /// The gateway's id, drawn for this certificate.
    pub gateway: NodeId,
    /// The gateway's certificate.
    pub certificate: Vec<u8>,
    /// The token generation and the expiry that the certificate states.
    pub terms: GatewayTerms,
    /// The gateway's private key.
    pub key: Vec<u8>,
    /// The authority's certificate.
    pub authority: Vec<u8>,
    /// The key that authenticates context tokens.
    pub context_key: [u8; 32],
    /// The key of the second MAC of context tokens, once the cluster secret has been replaced.
    pub second_context_key: Option<[u8; 32]>,
    /// The root access key, with a fingerprint in place of its secret.
    pub root: RootKey,
    /// The nodes that the gateway dials first, with their addresses.
    pub known_nodes: Vec<(NodeId, String)>,
}

/// Why a gateway was not admitted. Nothing was changed anywhere.
#[derive(Debug, thiserror::Error)]
pub enum GatewayAdmissionError {
    /// Another attempt may succeed, at this node or at another one.
    #[error("{0}")]
    Retry(String),
    /// The node belongs to another cluster than the token.
    #[error("{0}")]
    WrongCluster(String),
    /// A node of the cluster refused, as every other would. The operator must act.
    #[error("{0}")]
    Refused(String),
}

fn retry(error: impl std::fmt::Display) -> GatewayAdmissionError {
    GatewayAdmissionError::Retry(error.to_string())
}

/// Asks the node at this address for a certificate that lasts `life_s`. The error tells whether
/// another attempt may succeed.
pub async fn request_admission(
    address: SocketAddr,
    token: &GatewayToken,
    life_s: u32,
) -> Result<GatewayIdentity, GatewayAdmissionError> {
    let key = generate_key().map_err(retry)?;
    let public_key = public_key(&key).map_err(retry)?;
    let request = write_request(token.0.secret.0, &public_key, life_s);
    let answer = timeout(2 * WITHIN, exchange(address, token, request)).await;
    let answer = answer.map_err(|_| retry("the node did not answer in time"))??;
    let refused = GatewayAdmissionError::Refused;
    match read_answer(&answer, token.0.cluster, key) {
        Ok(Ok(admitted)) => Ok(admitted),
        Ok(Err(Refusal::ThisNode(reason))) => Err(GatewayAdmissionError::Retry(reason)),
        Ok(Err(Refusal::AllNodes(reason))) => Err(refused(format!("the node refuses this gateway: {reason}"))),
        Err(Malformed) => Err(refused(
            "the node sent an unexpected answer; run gateway and nodes in the same version".into(),
        )),
    }
}

fn write_request(secret: [u8; 16], public_key: &[u8], life_s: u32) -> Vec<u8> {
    let mut request = vec![VERSION];
    request.extend_from_slice(&secret);
    put_bytes(&mut request, public_key);
    request.extend(life_s.to_le_bytes());
    request
}

async fn exchange(
    address: SocketAddr,
    token: &GatewayToken,
    request: Vec<u8>,
) -> Result<bytes::Bytes, GatewayAdmissionError> {
    let token = token.0;
    let stream = TcpStream::connect(address).await.map_err(retry)?;
    configure_socket(&stream).map_err(retry)?;
    let tls =
        anonymous_client_config(Arc::new(TrustedAuthority::Pinned(token.fingerprint)), ALPN_GATEWAY).map_err(retry)?;
    let name =
        any_member_name(token.cluster).ok_or_else(|| retry("the id of the cluster makes no valid server name"))?;
    let TlsConnection {
        mut reader, mut writer, ..
    } = dial_tls(stream, tls, name).await.map_err(not_secured)?;
    // The gateway awaits `Welcome` before it sends, because no data may arrive together with the end of the handshake.
    reader.expect(FrameKind::Welcome).await.map_err(retry)?;
    writer.put(FrameKind::Join, &[], &request).await.map_err(retry)?;
    writer.flush().await.map_err(retry)?;
    reader.limit(ANSWER_BYTES_MAX);
    Ok(reader.expect(FrameKind::Join).await.map_err(retry)?.payload)
}

/// Classifies a failed TLS handshake. A certificate of another authority than the token's is not worth a retry.
fn not_secured(error: HandshakeError) -> GatewayAdmissionError {
    match error {
        HandshakeError::Tls(rustls::Error::InvalidCertificate(_)) => {
            GatewayAdmissionError::WrongCluster(WRONG_CLUSTER.into())
        }
        error => retry(error),
    }
}

/// A node's refusal to admit a gateway, with the reason.
#[derive(PartialEq, Eq, Debug)]
enum Refusal {
    /// Another node may admit the gateway.
    ThisNode(String),
    /// Every node would refuse to admit the gateway.
    AllNodes(String),
}

fn read_answer(bytes: &[u8], cluster: ClusterId, key: Vec<u8>) -> Result<Result<GatewayIdentity, Refusal>, Malformed> {
    let mut fields = FieldReader(bytes);
    if fields.u8()? != VERSION {
        return Err(Malformed);
    }
    match fields.u8()? {
        ADMITTED => {}
        REFUSED => return Ok(Err(Refusal::AllNodes(fields.text(TEXT_BYTES_MAX)?))),
        ELSEWHERE => return Ok(Err(Refusal::ThisNode(fields.text(TEXT_BYTES_MAX)?))),
        _ => return Err(Malformed),
    }
    let admitted = GatewayIdentity {
        cluster,
        key,
        gateway: NodeId(fields.u64()?),
        certificate: fields.bytes(DER_BYTES_MAX)?.to_vec(),
        authority: fields.bytes(DER_BYTES_MAX)?.to_vec(),
        context_key: fields.array()?,
        root: RootKey {
            id: fields.text(TEXT_BYTES_MAX)?,
            secret: fields.text(TEXT_BYTES_MAX)?,
        },
        known_nodes: (0..fields.u32()?.min(KNOWN_NODES_MAX as u32))
            .map(|_| Ok((NodeId(fields.u64()?), fields.text(TEXT_BYTES_MAX)?)))
            .collect::<Result<_, Malformed>>()?,
        terms: GatewayTerms {
            generation: fields.u64()?,
            until_s: fields.u64()?,
        },
        second_context_key: fields.array().ok(),
    };
    fields.end()?;
    Ok(Ok(admitted))
}

fn write_answer(admitted: &GatewayIdentity) -> Vec<u8> {
    let mut out = vec![VERSION, ADMITTED];
    out.extend_from_slice(&admitted.gateway.0.to_le_bytes());
    put_bytes(&mut out, &admitted.certificate);
    put_bytes(&mut out, &admitted.authority);
    out.extend_from_slice(&admitted.context_key);
    put_bytes(&mut out, admitted.root.id.as_bytes());
    put_bytes(&mut out, admitted.root.secret.as_bytes());
    let known_nodes = &admitted.known_nodes[..admitted.known_nodes.len().min(KNOWN_NODES_MAX)];
    out.extend_from_slice(&(known_nodes.len() as u32).to_le_bytes());
    for (node, address) in known_nodes {
        out.extend_from_slice(&node.0.to_le_bytes());
        put_bytes(&mut out, address.as_bytes());
    }
    out.extend_from_slice(&admitted.terms.generation.to_le_bytes());
    out.extend_from_slice(&admitted.terms.until_s.to_le_bytes());
    out.extend(admitted.second_context_key.iter().flatten());
    out
}

fn write_refusal(version: u8, refusal: &Refusal) -> Vec<u8> {
    let (tag, reason) = match refusal {
        Refusal::ThisNode(reason) => (ELSEWHERE, reason),
        Refusal::AllNodes(reason) => (REFUSED, reason),
    };
    let mut out = vec![version, tag];
    put_bytes(&mut out, reason.as_bytes());
    out
}

/// A snapshot of what a node needs to admit one gateway.
pub(crate) struct AdmittingNode {
    pub(crate) identity: NodeIdentity,
    pub(crate) second_context_key: Option<[u8; 32]>,
    /// The root key as of the founding. A gateway reads a replaced one from the registry.
    pub(crate) root: RootKey,
    pub(crate) tokens: AcceptedTokens,
    /// The addresses of all members, this node included.
    pub(crate) members: Vec<(NodeId, String)>,
}

impl AdmittingNode {
    /// Admits or refuses a gateway by its request.
    fn decide(&self, request: &[u8], now_s: u64) -> Result<GatewayIdentity, Refusal> {
        let mut fields = FieldReader(request);
        let mut read = || {
            if fields.u8()? != VERSION {
                return Err(Malformed);
            }
            let (secret, public_key) = (fields.array()?, fields.bytes(DER_BYTES_MAX)?);
            let life_s = fields.u32()?.min(CERTIFICATE_LIFE_S_MAX);
            fields.end()?;
            Ok((crate::founding::TokenSecret(secret), public_key, life_s))
        };
        let refuse = |why: &str| Refusal::AllNodes(why.to_owned());
        let (secret, public_key, life_s) = read().map_err(|Malformed| {
            refuse("the request for admission is malformed; run gateway and nodes in the same version")
        })?;
        let generation = self.tokens.generation_of(&secret, now_s).ok_or_else(|| {
            refuse("the gateway token is not valid, or was replaced; copy it again from a node's data directory (gateway-token)")
        })?;
        let (until_s, secret) = (now_s + u64::from(life_s), secret_fingerprint(&self.root.secret));
        let (terms, id) = (GatewayTerms { generation, until_s }, self.root.id.clone());
        let Some(authority_key) = &self.identity.authority_key else {
            let why = "this node cannot sign certificates; ask a node that founded the cluster";
            return Err(Refusal::ThisNode(why.into()));
        };
        let cluster = self.identity.cluster;
        let gateway = NodeId(random_u64());
        let authority = Authority::load(cluster, self.identity.authority.clone(), authority_key);
        let certificate = authority.and_then(|authority| authority.admit_gateway(gateway, terms, public_key));
        Ok(GatewayIdentity {
            cluster,
            gateway,
            certificate: certificate.map_err(|error| Refusal::ThisNode(error.to_string()))?,
            terms,
            key: Vec::new(),
            authority: self.identity.authority.clone(),
            context_key: self.identity.secret.context_key(),
            second_context_key: self.second_context_key,
            root: RootKey { id, secret },
            known_nodes: self.nodes_for(gateway),
        })
    }

    /// Some members, in an order that differs between gateways. This node comes first, since the
    /// gateway can reach it.
    fn nodes_for(&self, gateway: NodeId) -> Vec<(NodeId, String)> {
        let mut known_nodes = self.members.clone();
        let first = gateway.0.checked_rem(known_nodes.len() as u64).unwrap_or(0);
        known_nodes.rotate_left(first as usize);
        let me = self.identity.node;
        known_nodes.sort_by_key(|(node, _)| *node != me);
        known_nodes.truncate(KNOWN_NODES_MAX);
        known_nodes
    }
}

/// Reads what a node needs to admit one gateway. Yields `None` if the node is stopping, or cannot read the token.
type ReadNode = Box<dyn Fn() -> BoxFuture<'static, Option<AdmittingNode>> + Send + Sync>;

/// The node's side: admits gateways that know the token.
pub(crate) struct GatewayAdmission {
    node: ReadNode,
    /// The connections of gateways that are being admitted, oldest first.
    connections: Mutex<VecDeque<AbortHandle>>,
    log_limiter: LogLimiter,
}

impl GatewayAdmission {
    pub(crate) fn new(node: ReadNode) -> Arc<Self> {
        Arc::new(Self {
            node,
            connections: Mutex::default(),
            log_limiter: LogLimiter::default(),
        })
    }

    async fn serve_connection(&self, mut reader: FrameReader, mut writer: FrameWriter, address: SocketAddr) {
        reader.limit(REQUEST_BYTES_MAX);
        let request = match timeout(WITHIN, reader.expect(FrameKind::Join)).await {
            Ok(Ok(request)) => request,
            Ok(Err(error)) => return self.log_refusal("no request", address, &error.to_string()),
            Err(_) => return self.log_refusal("no request", address, "it sent no request in time"),
        };
        let node = (self.node)()
            .await
            .ok_or_else(|| Refusal::ThisNode("this node cannot read the gateway token".into()));
        let answer = match node.and_then(|node| node.decide(&request.payload, unix_s())) {
            Ok(admitted) => {
                info!(%address, gateway = %admitted.gateway, "gateway admitted");
                write_answer(&admitted)
            }
            Err(refusal) => {
                let (Refusal::ThisNode(reason) | Refusal::AllNodes(reason)) = &refusal;
                self.log_refusal(reason, address, reason);
                // A gateway of release 0.1.0 shows the reason only if the answer has its own version.
                let version = request.payload.first().map_or(VERSION, |theirs| VERSION.min(*theirs));
                write_refusal(version, &refusal)
            }
        };
        let sent = async {
            writer.put(FrameKind::Join, &[], &answer).await?;
            writer.flush().await
        };
        let _ = timeout(WITHIN, sent).await;
    }

    /// Logs a refusal, at most once every few seconds for each cause. Otherwise strangers could
    /// fill the log.
    fn log_refusal(&self, cause: &str, address: SocketAddr, why: &str) {
        if let Some(left_out) = self.log_limiter.allow(cause) {
            warn!(%address, left_out, "a gateway was not admitted: {why}");
        }
    }
}

impl UnauthenticatedHandler for GatewayAdmission {
    fn serve(self: Arc<Self>, reader: FrameReader, writer: FrameWriter, address: SocketAddr) {
        let admission = self.clone();
        let mut connections = self.connections.lock();
        connections.retain(|serving| !serving.is_finished());
        if connections.len() >= CONNECTIONS_MAX
            && let Some(oldest) = connections.pop_front()
        {
            oldest.abort();
            self.log_refusal(
                "too many",
                address,
                "too many connections send no request; the oldest was closed",
            );
        }
        let serving = tokio::spawn(async move { admission.serve_connection(reader, writer, address).await });
        connections.push_back(serving.abort_handle());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::founding::TokenSecret;
    use crate::identity::ClusterSecret;

    const TOKEN: [u8; 16] = [9; 16];

    fn admission() -> AdmittingNode {
        let cluster = ClusterId(7);
        let authority = Authority::generate(cluster).expect("authority");
        let key = generate_key().expect("key");
        let node = NodeId(2);
        let identity = NodeIdentity {
            cluster,
            node,
            name: "two".into(),
            authority: authority.certificate().to_vec(),
            authority_key: Some(authority.key()),
            certificate: authority
                .admit(node, &public_key(&key).expect("public"))
                .expect("certificate"),
            key,
            secret: ClusterSecret([5; 32]),
            layout: Vec::new(),
        };
        let root = RootKey {
            id: "ROOT".into(),
            secret: "secret".into(),
        };
        AdmittingNode {
            second_context_key: None,
            identity,
            root,
            tokens: AcceptedTokens::parse(None, TokenSecret(TOKEN)).expect("first"),
            members: (1..=40).map(|node| (NodeId(node), format!("n{node}:9002"))).collect(),
        }
    }

    fn request(secret: [u8; 16], life_s: u32) -> Vec<u8> {
        let key = generate_key().expect("key");
        write_request(secret, &public_key(&key).expect("public"), life_s)
    }

    /// Version 1 of the exchange handed the root secret to every holder of the first token.
    #[test]
    fn a_gateway_of_the_first_release_is_refused() {
        let mut old = request(TOKEN, 60);
        old[0] = 1;
        old.truncate(old.len() - size_of::<u32>());
        let refused = admission().decide(&old, 1).err();
        assert!(matches!(refused, Some(Refusal::AllNodes(why)) if why.contains("same version")));
    }

    #[test]
    fn a_gateway_with_the_token_gets_what_it_needs_and_no_secret() {
        let admission = admission();
        let admitted = admission.decide(&request(TOKEN, u32::MAX), 1).expect("admitted");
        assert_eq!(admitted.terms.until_s, 1 + u64::from(CERTIFICATE_LIFE_S_MAX));
        assert_eq!(admitted.root.secret, secret_fingerprint("secret"));
        assert_eq!(admitted.known_nodes.len(), KNOWN_NODES_MAX);
        assert_eq!(admitted.known_nodes[0], (NodeId(2), "n2:9002".into()));
        let read = read_answer(&write_answer(&admitted), admitted.cluster, vec![1]);
        let read = read.expect("well formed").expect("no refusal");
        assert_eq!(
            (read.gateway, read.key, &read.known_nodes),
            (admitted.gateway, vec![1], &admitted.known_nodes)
        );
        assert_ne!(read.context_key, admission.identity.secret.0);
        let bytes = write_answer(&admitted);
        for length in 0..bytes.len() {
            assert!(
                read_answer(&bytes[..length], admitted.cluster, Vec::new()).is_err(),
                "cut to {length}"
            );
        }
    }

    #[test]
    fn a_gateway_without_the_token_is_refused() {
        let admission = admission();
        let refused = admission.decide(&request([0; 16], 60), 1).err().expect("refused");
        assert!(
            matches!(&refused, Refusal::AllNodes(why) if why.contains("gateway-token")),
            "{refused:?}"
        );
        let read = read_answer(&write_refusal(VERSION, &refused), ClusterId(7), Vec::new()).expect("well formed");
        assert_eq!(read.err(), Some(refused));
        for nonsense in [&[][..], &[VERSION], &request(TOKEN, 60)[..20]] {
            assert!(admission.decide(nonsense, 1).is_err());
        }
        let mut without = admission;
        without.identity.authority_key = None;
        let refused = without.decide(&request(TOKEN, 60), 1).err().expect("refused");
        assert!(
            matches!(&refused, Refusal::ThisNode(why) if why.contains("founded")),
            "{refused:?}"
        );
        let read = read_answer(&write_refusal(VERSION, &refused), ClusterId(7), Vec::new()).expect("well formed");
        assert_eq!(read.err(), Some(refused));
    }

    #[test]
    fn answers_keep_their_format() {
        let admitted = GatewayIdentity {
            cluster: ClusterId(1),
            gateway: NodeId(2),
            certificate: vec![3],
            terms: GatewayTerms {
                generation: 9,
                until_s: 10,
            },
            key: vec![4],
            authority: vec![5, 6],
            context_key: [7; 32],
            second_context_key: None,
            root: RootKey {
                id: "ROOT".into(),
                secret: "secret".into(),
            },
            known_nodes: vec![(NodeId(8), "n8:9002".into())],
        };
        let refusals = [Refusal::ThisNode("no".into()), Refusal::AllNodes("never".into())];
        let refusals = refusals.map(|refusal| write_refusal(VERSION, &refusal));
        assert_eq!(refusals, [&b"\x02\x03\x02\0\0\0no"[..], b"\x02\x02\x05\0\0\0never"]);
        let exchange = [write_request(TOKEN, &[4], 60), write_answer(&admitted)];
        crate::golden::check("gateway-admission-2", &exchange.concat());
    }
}
