//! TLS between nodes: who may connect, and with which ciphers.
//!
//! Only version 1.3, and AES-128-GCM first, which was the cheapest per byte of those measured.
//! There are no session tickets: connections live for days, and resumption would only leave key
//! material behind.
//!
//! A member authenticates itself with a certificate of the cluster's authority. The name in the
//! certificate says which member it is ([`node_name`]). Both sides compare it with the greeting. A
//! client without certificate may only register as a node (rule L7) or ask for admission as a gateway,
//! and says so by its ALPN.
//!
//! [`authority`] signs the certificates, [`gateway_terms`] says what a gateway's certificate states,
//! and `authority_pin` verifies a cluster for a client that has no certificate yet.

pub mod authority;
pub(crate) mod authority_pin;
pub mod gateway_terms;

use crate::tls::authority::{cluster_name, node_name};
use holdfast_core::types::ids::{ClusterId, NodeId};
use rustls::client::danger::ServerCertVerifier;
use rustls::client::verify_server_name;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::sync::Arc;

/// ALPN of a member that wants to send messages.
pub const ALPN_PEER: &[u8] = b"holdfast-peer/1";
/// ALPN of a node without certificate that wants to register.
pub const ALPN_JOIN: &[u8] = b"holdfast-join/2";
/// ALPN of a gateway without certificate that wants one.
pub const ALPN_GATEWAY: &[u8] = b"holdfast-gateway/1";
/// ALPN of a member that offers new keys.
pub const ALPN_KEYS: &[u8] = b"holdfast-keys/1";
/// ALPN of a node that wants to compare lists of members.
pub const ALPN_MEMBERS: &[u8] = b"holdfast-members/1";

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
    /// The node's private key, in PKCS #8.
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
#[derive(Debug, thiserror::Error)]
#[error("the certificate or key cannot be used: {0}")]
pub struct CredentialsError(String);

impl CredentialsError {
    /// What the operator should do about this error.
    #[must_use]
    pub const fn advice(&self) -> &'static str {
        "restore the identity directory from a backup"
    }
}

impl TlsCredentials {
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

    /// The TLS settings that use these credentials, and trust only their authority.
    pub(crate) fn tls(&self) -> Result<MemberTls, CredentialsError> {
        MemberTls::new(self, vec![self.authority.clone()], &[])
    }

    /// The TLS server settings. They accept members, and clients without a certificate, who may only ask to be
    /// admitted.
    pub fn server(&self) -> Result<Arc<ServerConfig>, CredentialsError> {
        Ok(self.tls()?.accepting)
    }

    /// The TLS client settings for dialling members.
    pub fn client(&self) -> Result<Arc<ClientConfig>, CredentialsError> {
        Ok(self.tls()?.dialling)
    }
}

/// The settings for both sides of a handshake.
pub(crate) struct MemberTls {
    pub(crate) accepting: Arc<ServerConfig>,
    pub(crate) authorities: Vec<Vec<u8>>,
    dialling: Arc<ClientConfig>,
    verifier: Arc<dyn ClientCertVerifier>,
}

impl MemberTls {
    /// Builds TLS settings that trust `authorities`. As a server, they present `link` after the node's own chain.
    pub(crate) fn new(
        own: &TlsCredentials,
        authorities: Vec<Vec<u8>>,
        link: &[Vec<u8>],
    ) -> Result<Self, CredentialsError> {
        let mut roots = RootCertStore::empty();
        for authority in &authorities {
            roots.add(authority.as_slice().into()).map_err(unusable)?;
        }
        let roots = Arc::new(roots);
        // The authority is sent as well, because a registering node knows only its fingerprint.
        let chain = [&own.certificate, &own.authority].into_iter().chain(link);
        let chain: Vec<_> = chain.cloned().map(CertificateDer::from).collect();
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider())
            .allow_unauthenticated()
            .build()
            .map_err(unusable)?;
        let mut dialling = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(unusable)?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain[..2].to_vec(), own.private_key())
            .map_err(unusable)?;
        dialling.alpn_protocols = vec![ALPN_PEER.to_vec()];
        dialling.resumption = rustls::client::Resumption::disabled();
        dialling.enable_secret_extraction = true;
        let mut accepting = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(unusable)?
            .with_client_cert_verifier(verifier.clone())
            .with_single_cert(chain, own.private_key())
            .map_err(unusable)?;
        accepting.alpn_protocols = [ALPN_PEER, ALPN_JOIN, ALPN_GATEWAY, ALPN_KEYS, ALPN_MEMBERS]
            .map(<[u8]>::to_vec)
            .into();
        accepting.session_storage = Arc::new(NoServerSessionStorage {});
        accepting.send_tls13_tickets = 0;
        accepting.enable_secret_extraction = true;
        Ok(Self {
            accepting: Arc::new(accepting),
            authorities,
            dialling: Arc::new(dialling),
            verifier,
        })
    }

    /// The TLS settings for dialling a member to send messages.
    pub(crate) fn dialling(&self) -> Arc<ClientConfig> {
        self.dialling.clone()
    }

    /// The TLS settings for dialling a member to offer keys.
    pub(crate) fn offering(&self) -> Arc<ClientConfig> {
        self.dialling_for(ALPN_KEYS)
    }

    /// The TLS settings for dialling a node to compare lists of members.
    pub(crate) fn comparing_members(&self) -> Arc<ClientConfig> {
        self.dialling_for(ALPN_MEMBERS)
    }

    fn dialling_for(&self, alpn: &[u8]) -> Arc<ClientConfig> {
        let mut config = ClientConfig::clone(&self.dialling);
        config.alpn_protocols = vec![alpn.to_vec()];
        Arc::new(config)
    }

    /// Whether a client with this certificate would be accepted now.
    pub(crate) fn trusts(&self, certificate: &CertificateDer<'_>) -> bool {
        self.verifier
            .verify_client_cert(certificate, &[], UnixTime::now())
            .is_ok()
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

/// Whether a certificate that the authority signed is a node's, and no gateway's.
pub fn names_member(certificate: &CertificateDer<'_>, cluster: ClusterId) -> bool {
    names(certificate, cluster_name(cluster))
}

/// Whether a certificate has this name.
pub(crate) fn names(certificate: &CertificateDer<'_>, name: String) -> bool {
    let Ok(name) = ServerName::try_from(name) else {
        return false;
    };
    ParsedCertificate::try_from(certificate).is_ok_and(|parsed| verify_server_name(&parsed, &name).is_ok())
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

pub(crate) fn unusable(error: impl std::fmt::Display) -> CredentialsError {
    CredentialsError(error.to_string())
}
