//! The cluster's certificate authority, which is made at the founding (rule L7), and the
//! certificates that it signs.
//!
//! A node's certificate names its id and its cluster as DNS names. So the ordinary check of a
//! server's name also proves which node it is, and no code here parses certificates.
//!
//! Every founding member has the authority's key, beside its node key and with the same protection
//! (mode 0600). Any node may have to admit a replacement after the founder is lost for good
//! (promise P6). And an attacker who controls a member has the cluster's secret and the member's
//! certificate anyway. But such an attacker can also sign further certificates, so only a new
//! authority is sure to shut the attacker out. Encrypting the key would only move the problem to the
//! passphrase.
//!
//! **Weak:** no single certificate can be revoked. The whole authority is replaced (rule L9).

use std::time::Duration;

use super::gateway_terms::GatewayTerms;
use aws_lc_rs::digest::{SHA256, digest};
use holdfast_core::types::ids::{ClusterId, NodeId};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm, date_time_ymd,
};

pub(crate) const DAY_S: u64 = 24 * 3600;
/// How long the certificates of a running node are valid.
pub(crate) const CERTIFICATE_LIFE_S: u64 = 90 * DAY_S;

/// A key or certificate could not be made or read. Nothing was changed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct AuthorityError(String);

impl AuthorityError {
    pub(crate) fn missing(what: &str) -> Self {
        Self(format!("{what} is missing"))
    }
}

impl From<rcgen::Error> for AuthorityError {
    fn from(error: rcgen::Error) -> Self {
        Self(format!("certificate: {error}"))
    }
}

/// The name in a node's certificate.
#[must_use]
pub fn node_name(node: NodeId, cluster: ClusterId) -> String {
    format!("node-{node}.{cluster}.holdfast")
}

/// The name in a gateway's certificate. No gateway can pass for a node.
#[must_use]
pub fn gateway_name(gateway: NodeId, cluster: ClusterId) -> String {
    format!("gateway-{gateway}.{cluster}.holdfast")
}

/// The name that every node's certificate has in addition to its own.
#[must_use]
pub fn cluster_name(cluster: ClusterId) -> String {
    format!("{cluster}.holdfast")
}

/// SHA-256 of a certificate. A join token pins the authority by it.
#[must_use]
pub fn fingerprint(certificate_der: &[u8]) -> [u8; 32] {
    let mut out = [0; 32];
    out.copy_from_slice(digest(&SHA256, certificate_der).as_ref());
    out
}

/// A new private key, PKCS #8 in DER.
pub fn generate_key() -> Result<Vec<u8>, AuthorityError> {
    Ok(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?.serialize_der())
}

/// The public half of a key that [`generate_key`] made, in the form that a registration carries.
pub fn public_key(key_der: &[u8]) -> Result<Vec<u8>, AuthorityError> {
    Ok(KeyPair::try_from(key_der)?.public_key_raw().to_vec())
}

/// The length of a node's public key, an uncompressed P-256 point. No other form is accepted.
const PUBLIC_KEY_BYTES: usize = 65;

/// The public key of another node, for its certificate.
struct NodeKey<'a>(&'a [u8]);

impl PublicKeyData for NodeKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

/// The authority: its self-signed certificate and the key that signs.
pub struct Authority {
    cluster: ClusterId,
    certificate: Vec<u8>,
    key: KeyPair,
}

impl std::fmt::Debug for Authority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Authority")
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}

impl Authority {
    /// Makes the authority of a new cluster.
    pub fn generate(cluster: ClusterId) -> Result<Self, AuthorityError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let certificate = authority_params(cluster).self_signed(&key)?.der().to_vec();
        Ok(Self {
            cluster,
            certificate,
            key,
        })
    }

    /// Loads an authority that was made earlier.
    pub fn load(cluster: ClusterId, certificate: Vec<u8>, key_der: &[u8]) -> Result<Self, AuthorityError> {
        Ok(Self {
            cluster,
            certificate,
            key: KeyPair::try_from(key_der)?,
        })
    }

    /// The authority's certificate, in DER.
    #[must_use]
    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    /// The signing key, PKCS #8 in DER.
    #[must_use]
    pub fn key(&self) -> Vec<u8> {
        self.key.serialize_der()
    }

    /// Signs a certificate that binds a public key to a node id. In DER.
    pub fn admit(&self, node: NodeId, public_key: &[u8]) -> Result<Vec<u8>, AuthorityError> {
        self.admit_until(node, public_key, None)
    }

    /// Signs a successor, so that a client that trusts this authority trusts that one, too.
    pub(crate) fn cross_sign(&self, successor: &Self) -> Result<Vec<u8>, AuthorityError> {
        let mut params = authority_params(self.cluster);
        params.use_authority_key_identifier_extension = true;
        // The cross-certificate needs a serial number of its own: the default would repeat that of the successor's
        // self-signed certificate, whose issuer has the same name.
        params.serial_number = Some(fingerprint(&successor.certificate)[..16].to_vec().into());
        let issuer = Issuer::new(authority_params(self.cluster), &self.key);
        Ok(params.signed_by(&successor.key, &issuer)?.der().to_vec())
    }

    /// Signs a certificate for the public ports, which is also valid for clocks that are behind.
    pub(crate) fn certify_hosts(
        &self,
        hosts: Vec<String>,
        public_key: &[u8],
        now_s: u64,
    ) -> Result<Vec<u8>, AuthorityError> {
        let valid_s = now_s.saturating_sub(CERTIFICATE_LIFE_S)..now_s + CERTIFICATE_LIFE_S;
        self.sign(
            public_key,
            hosts,
            vec![ExtendedKeyUsagePurpose::ServerAuth],
            Some(valid_s),
        )
    }

    /// Like [`Self::admit`], with an end in Unix seconds.
    pub(crate) fn admit_until(
        &self,
        node: NodeId,
        public_key: &[u8],
        until_s: Option<u64>,
    ) -> Result<Vec<u8>, AuthorityError> {
        let names = vec![node_name(node, self.cluster), cluster_name(self.cluster)];
        let usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        self.sign(public_key, names, usages, until_s.map(|until_s| 0..until_s))
    }

    /// Signs a certificate for a gateway. It is good for clients only, because nobody dials a
    /// gateway.
    pub fn admit_gateway(
        &self,
        gateway: NodeId,
        terms: GatewayTerms,
        public_key: &[u8],
    ) -> Result<Vec<u8>, AuthorityError> {
        let mut names = vec![gateway_name(gateway, self.cluster)];
        names.extend(terms.name(self.cluster));
        let valid_s = terms.expires().then_some(0..terms.until_s);
        self.sign(public_key, names, vec![ExtendedKeyUsagePurpose::ClientAuth], valid_s)
    }

    fn sign(
        &self,
        public_key: &[u8],
        names: Vec<String>,
        usages: Vec<ExtendedKeyUsagePurpose>,
        valid_s: Option<std::ops::Range<u64>>,
    ) -> Result<Vec<u8>, AuthorityError> {
        if public_key.len() != PUBLIC_KEY_BYTES || public_key[0] != 4 {
            return Err(AuthorityError(
                "the node's public key is not an uncompressed P-256 point".into(),
            ));
        }
        let own_name = names.first().cloned().unwrap_or_default();
        let mut params = CertificateParams::new(names)?;
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, own_name);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages;
        if let Some(valid_s) = valid_s {
            // Dates are capped, because a wrong clock may show a year that no certificate can hold.
            let date = |unix_s: u64| date_time_ymd(1970, 1, 1) + Duration::from_secs(unix_s.min(1 << 37));
            (params.not_before, params.not_after) = (date(valid_s.start), date(valid_s.end));
        }
        params.use_authority_key_identifier_extension = true;
        let issuer = Issuer::new(authority_params(self.cluster), &self.key);
        Ok(params.signed_by(&NodeKey(public_key), &issuer)?.der().to_vec())
    }
}

/// The contents of the authority's certificate. They follow from the cluster id, so signing needs no parsing of that
/// certificate.
fn authority_params(cluster: ClusterId) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::CommonName, format!("Holdfast cluster {cluster}"));
    // The path length is 1, because the only authority below this one is its cross-signed successor.
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

#[cfg(test)]
mod tests {
    use super::{Authority, generate_key, public_key};
    use holdfast_core::types::ids::{ClusterId, NodeId};

    #[test]
    fn a_malformed_public_key_is_refused() {
        let authority = Authority::generate(ClusterId(7)).expect("authority");
        assert!(authority.admit(NodeId(1), b"short").is_err());
        assert!(authority.admit(NodeId(1), &[0; 65]).is_err());
        let key = generate_key().expect("key");
        assert!(authority.admit(NodeId(1), &public_key(&key).expect("public")).is_ok());
    }

    #[test]
    fn an_authority_signs_alike_after_a_restart() {
        let made = Authority::generate(ClusterId(7)).expect("authority");
        let again = Authority::load(ClusterId(7), made.certificate().to_vec(), &made.key()).expect("load");
        assert_eq!(made.key(), again.key());
        assert!(Authority::load(ClusterId(7), made.certificate().to_vec(), b"no key").is_err());
    }
}
