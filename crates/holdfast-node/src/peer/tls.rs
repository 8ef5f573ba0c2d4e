//! TLS between nodes: who may connect, and with which ciphers.
//!
//! Only version 1.3, and AES-128-GCM first, which was the cheapest per byte of those measured.
//! There are no session tickets: connections live for days, and resumption would only leave key
//! material behind.
//!
//! A member authenticates itself with a certificate of the cluster's authority. The name in the
//! certificate says which member it is ([`node_name`]). Both sides compare it with the greeting. A
//! client without certificate may only register as a node (rule L7) or ask for admission as a
//! gateway, and says so by its ALPN.

use super::Hello;
use crate::identity::authority::{cluster_name, gateway_name, node_name};
use holdfast_core::ids::{ClusterId, NodeId};
use rustls::client::danger::ServerCertVerifier;
use rustls::client::verify_server_name;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::sync::Arc;

/// ALPN of a member that wants to send messages.
pub const ALPN_PEER: &[u8] = b"holdfast-peer/1";
/// ALPN of a node without certificate that wants to register.
pub const ALPN_JOIN: &[u8] = b"holdfast-join/2";
/// ALPN of a gateway without certificate that wants one.
pub const ALPN_GATEWAY: &[u8] = b"holdfast-gateway/1";

/// The certificates and the key of a node or gateway, all in DER.
#[derive(Clone)]
pub struct TlsCredentials {
    /// The cluster the certificate belongs to.
    pub cluster: ClusterId,
    /// The node the certificate names.
    pub node: NodeId,
    /// The certificate of the cluster's authority.
    pub authority: Vec<u8>,
    /// The node's certificate.
    pub certificate: Vec<u8>,
    /// Its private key, PKCS #8.
    pub key: Vec<u8>,
}

impl std::fmt::Debug for TlsCredentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials")
            .field("cluster", &self.cluster)
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}

/// Keys or certificates that cannot be used.
#[derive(Debug)]
pub struct CredentialsError(String);

impl std::fmt::Display for CredentialsError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the certificate or key cannot be used: {}", self.0)
    }
}

impl CredentialsError {
    /// What the operator should do about it.
    #[must_use]
    pub const fn advice(&self) -> &'static str {
        "restore the identity directory from a backup"
    }
}

impl std::error::Error for CredentialsError {}

impl TlsCredentials {
    fn chain(&self) -> Vec<CertificateDer<'static>> {
        // The authority is sent as well, because a registering node knows only its fingerprint.
        vec![
            CertificateDer::from(self.certificate.clone()),
            CertificateDer::from(self.authority.clone()),
        ]
    }

    fn private_key(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(self.key.clone()))
    }

    /// Whether the certificate names this node and this cluster.
    #[must_use]
    pub fn is_consistent(&self) -> bool {
        names_node(
            &CertificateDer::from(self.certificate.as_slice()),
            self.node,
            self.cluster,
        )
    }

    fn roots(&self) -> Result<Arc<RootCertStore>, CredentialsError> {
        let mut roots = RootCertStore::empty();
        roots
            .add(CertificateDer::from(self.authority.clone()))
            .map_err(unusable)?;
        Ok(Arc::new(roots))
    }

    /// Accepts members with a certificate, and clients without one, who may only register or ask
    /// for admission.
    pub fn server(&self) -> Result<Arc<ServerConfig>, CredentialsError> {
        let provider = provider();
        let members = WebPkiClientVerifier::builder_with_provider(self.roots()?, provider.clone())
            .allow_unauthenticated()
            .build()
            .map_err(unusable)?;
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(unusable)?
            .with_client_cert_verifier(members)
            .with_single_cert(self.chain(), self.private_key())
            .map_err(unusable)?;
        config.alpn_protocols = vec![ALPN_PEER.to_vec(), ALPN_JOIN.to_vec(), ALPN_GATEWAY.to_vec()];
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config.enable_secret_extraction = true;
        Ok(Arc::new(config))
    }

    /// Dials members.
    pub fn client(&self) -> Result<Arc<ClientConfig>, CredentialsError> {
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(unusable)?
            .with_root_certificates(self.roots()?)
            .with_client_auth_cert(self.chain(), self.private_key())
            .map_err(unusable)?;
        config.alpn_protocols = vec![ALPN_PEER.to_vec()];
        config.resumption = rustls::client::Resumption::disabled();
        config.enable_secret_extraction = true;
        Ok(Arc::new(config))
    }
}

/// How a node or gateway without a certificate dials. `verifier` decides which certificates it
/// accepts, and `alpn` says what it wants.
pub fn anonymous_client_config(
    verifier: Arc<dyn ServerCertVerifier>,
    alpn: &[u8],
) -> Result<Arc<ClientConfig>, CredentialsError> {
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(unusable)?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.alpn_protocols = vec![alpn.to_vec()];
    config.resumption = rustls::client::Resumption::disabled();
    config.enable_secret_extraction = true;
    Ok(Arc::new(config))
}

/// The server name to expect when dialling a node. Never `None`, because the name consists of
/// hexadecimal digits.
pub fn server_name(node: NodeId, cluster: ClusterId) -> Option<ServerName<'static>> {
    ServerName::try_from(node_name(node, cluster)).ok()
}

/// The server name to expect when any member of the cluster will do.
pub fn any_member_name(cluster: ClusterId) -> Option<ServerName<'static>> {
    ServerName::try_from(cluster_name(cluster)).ok()
}

/// Whether a certificate that the authority signed names this node.
pub fn names_node(certificate: &CertificateDer<'_>, node: NodeId, cluster: ClusterId) -> bool {
    names(certificate, node_name(node, cluster))
}

fn names(certificate: &CertificateDer<'_>, name: String) -> bool {
    let Ok(name) = ServerName::try_from(name) else {
        return false;
    };
    ParsedCertificate::try_from(certificate).is_ok_and(|parsed| verify_server_name(&parsed, &name).is_ok())
}

/// Whether a certificate that the authority signed names the gateway and the terms of this greeting.
pub fn names_gateway(certificate: &CertificateDer<'_>, hello: &Hello) -> bool {
    let terms = hello.gateway_terms().name(hello.cluster);
    names(certificate, gateway_name(hello.node, hello.cluster)) && terms.is_none_or(|terms| names(certificate, terms))
}

/// aws-lc-rs with AES-128-GCM as first choice.
pub fn provider() -> Arc<CryptoProvider> {
    let mut provider = aws_lc_rs::default_provider();
    provider.cipher_suites = vec![
        aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256,
        aws_lc_rs::cipher_suite::TLS13_AES_256_GCM_SHA384,
    ];
    Arc::new(provider)
}

fn unusable(error: impl std::fmt::Display) -> CredentialsError {
    CredentialsError(error.to_string())
}
