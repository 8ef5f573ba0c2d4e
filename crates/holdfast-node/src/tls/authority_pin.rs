//! Which certificate authority a joining node or gateway accepts, before it knows anything else
//! about the cluster.
//!
//! A founder sends its authority's certificate along with its own. A join token pins that
//! certificate by its SHA-256, and it becomes the only root for the connection. With a secret that
//! all nodes were given there is nothing to compare with yet. Then any authority is accepted for
//! the handshake, only proofs travel over the connection, and the certificate is part of what both
//! sides prove (`founding/proof.rs`). In both cases the node's own certificate is verified against that root
//! in the ordinary way.

use crate::tls::authority::fingerprint;
use crate::tls::provider;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme};
use std::sync::Arc;

/// The other side belongs to another cluster than the token.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the node at this address is not of the cluster that the join token is for")]
pub struct WrongAuthority;

/// Which authorities a joining node accepts.
#[derive(Clone, Copy, Debug)]
pub enum TrustedAuthority {
    /// Only the authority with this fingerprint, and the successor that it signed.
    Pinned([u8; 32]),
    /// Any authority. Both sides prove afterwards which one they saw.
    Any,
}

impl TrustedAuthority {
    /// The certificate that counts as the authority's. It is compared with the token, used as root
    /// and included in the proofs, so it must be the same one each time.
    pub fn authority<'a, 'b>(&self, sent_along: &'a [CertificateDer<'b>]) -> Option<&'a CertificateDer<'b>> {
        match self {
            Self::Pinned(pinned) => sent_along
                .iter()
                .find(|certificate| fingerprint(certificate) == *pinned),
            Self::Any => sent_along.first(),
        }
    }
}

impl ServerCertVerifier for TrustedAuthority {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let wrong = || Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(WrongAuthority))));
        let mut roots = RootCertStore::empty();
        roots.add(self.authority(intermediates).ok_or_else(wrong)?.clone().into_owned())?;
        let algorithms = provider().signature_verification_algorithms;
        match self {
            Self::Pinned(_) => WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider())
                .build()
                .map_err(|error| Error::General(error.to_string()))?
                .verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now),
            // Only the certificate's signature is verified, because the cluster's name is not known yet.
            Self::Any => {
                let node = ParsedCertificate::try_from(end_entity)?;
                verify_server_cert_signed_by_trust_anchor(&node, &roots, &[], now, algorithms.all)?;
                Ok(ServerCertVerified::assertion())
            }
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(
            message,
            certificate,
            signed,
            &provider().signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(
            message,
            certificate,
            signed,
            &provider().signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}
