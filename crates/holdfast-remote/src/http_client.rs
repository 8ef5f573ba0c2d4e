//! HTTP requests to other stores, webhooks and identity providers. They go only to addresses that an operator has
//! configured, so they use no proxy of the environment and follow no redirect.

use std::error::Error;
use std::sync::Arc;

use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use rustls_platform_verifier::Verifier as PlatformVerifier;

use crate::certificate::CertificateValidity;

/// Why a request could not be made, or got no answer.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    #[error("its CA is no certificate in PEM")]
    BadAuthority,
    #[error("{}", with_cause(.0))]
    Failed(reqwest::Error),
}

/// Starts an HTTP client without a proxy or redirects. `ca`, if given, is the only authority to trust, in PEM.
pub fn builder(ca: Option<&str>, needs_tls: bool) -> Result<ClientBuilder, HttpError> {
    let builder = Client::builder()
        .no_proxy()
        .redirect(Policy::none())
        .user_agent(concat!("holdfast/", env!("CARGO_PKG_VERSION")));
    match ca {
        Some(pem) => trusting(builder, pem.as_bytes(), SystemAuthorities::Ignored, &[]),
        None if needs_tls => Ok(builder),
        // Loads no certificates for plain HTTP, so that it works on a system that has none.
        None => Ok(builder.tls_certs_only([])),
    }
}

/// Whether the system's certificate authorities are trusted in addition to the given certificates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SystemAuthorities {
    Ignored,
    Trusted,
}

/// Makes a client trust the certificates in `pem`. The `local_hosts` may present one of them even if it names other
/// hosts.
pub fn trusting(
    builder: ClientBuilder,
    pem: &[u8],
    system: SystemAuthorities,
    local_hosts: &[String],
) -> Result<ClientBuilder, HttpError> {
    let verifier = GivenAuthorities::from_pem(pem, system, local_hosts).ok_or(HttpError::BadAuthority)?;
    let tls = tls_with(Arc::new(verifier)).ok_or(HttpError::BadAuthority)?;
    Ok(builder.tls_backend_preconfigured(tls))
}

/// The TLS settings for a protocol other than HTTP, with the same trust as in [`builder`]. `None` if `ca`, or else the
/// system, has no usable certificate.
pub(crate) fn socket_tls(ca: Option<&str>) -> Option<ClientConfig> {
    match ca {
        Some(pem) => {
            let verifier = GivenAuthorities::from_pem(pem.as_bytes(), SystemAuthorities::Ignored, &[])?;
            tls_with(Arc::new(verifier))
        }
        None => {
            let verifier = PlatformVerifier::new(Arc::new(aws_lc_rs::default_provider())).ok()?;
            tls_with(Arc::new(verifier))
        }
    }
}

fn tls_with(verifier: Arc<dyn ServerCertVerifier>) -> Option<ClientConfig> {
    let tls = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
    let tls = tls.with_safe_default_protocol_versions().ok()?.dangerous();
    Some(tls.with_custom_certificate_verifier(verifier).with_no_client_auth())
}

/// A verifier that trusts the given certificates, and those that they have signed.
///
/// `openssl req -x509` marks a self-signed certificate as an authority, and WebPKI refuses an authority as a server's
/// certificate. Its name and dates are still checked here, and the handshake proves that the server has its key.
#[derive(Debug)]
struct GivenAuthorities {
    certificates: Vec<CertificateDer<'static>>,
    chains: Arc<dyn ServerCertVerifier>,
    /// Hosts that skip the name check for a given certificate, because commands reach the node on their machine by an
    /// address that its certificate rarely names.
    local_hosts: Vec<String>,
}

impl GivenAuthorities {
    fn from_pem(pem: &[u8], system: SystemAuthorities, local_hosts: &[String]) -> Option<Self> {
        let certificates: Vec<_> = CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().ok()?;
        let provider = Arc::new(aws_lc_rs::default_provider());
        let chains: Arc<dyn ServerCertVerifier> = match system {
            SystemAuthorities::Trusted => {
                Arc::new(PlatformVerifier::new_with_extra_roots(certificates.clone(), provider).ok()?)
            }
            SystemAuthorities::Ignored => {
                let mut roots = RootCertStore::empty();
                for certificate in &certificates {
                    roots.add(certificate.clone()).ok()?;
                }
                WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider)
                    .build()
                    .ok()?
            }
        };
        Some(Self {
            certificates,
            chains,
            local_hosts: local_hosts.to_vec(),
        })
    }
}

impl ServerCertVerifier for GivenAuthorities {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if !self.certificates.iter().any(|given| given[..] == end_entity[..]) {
            return self
                .chains
                .verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now);
        }
        let validity = CertificateValidity::of(end_entity).ok_or(CertificateError::BadEncoding)?;
        if now.as_secs() < validity.not_before_s {
            return Err(CertificateError::NotValidYet.into());
        }
        if now.as_secs() > validity.not_after_s {
            return Err(CertificateError::Expired.into());
        }
        if !self.local_hosts.iter().any(|host| *host == server_name.to_str()) {
            verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

fn with_cause(error: &reqwest::Error) -> String {
    let cause = std::iter::successors(error.source(), |cause| (*cause).source()).last();
    cause.map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};

    use super::*;

    /// As `openssl req -x509` makes it, valid during 2030.
    fn self_signed() -> rcgen::Certificate {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        (params.not_before, params.not_after) = (date_time_ymd(2030, 1, 1), date_time_ymd(2031, 1, 1));
        params.self_signed(&KeyPair::generate().unwrap()).unwrap()
    }

    #[test]
    fn a_certificate_may_be_its_own_authority() {
        let (given, other) = (self_signed(), self_signed());
        let local_hosts = ["127.0.0.1".to_owned()];
        let verifier =
            GivenAuthorities::from_pem(given.pem().as_bytes(), SystemAuthorities::Ignored, &local_hosts).unwrap();
        for (shown, name, year, is_trusted) in [
            (&given, "localhost", 2030, true),
            (&given, "another.localhost", 2030, false),
            (&given, "localhost", 2029, false),
            (&given, "localhost", 2031, false),
            (&other, "localhost", 2030, false),
            (&given, "127.0.0.1", 2030, true),
            (&given, "127.0.0.2", 2030, false),
            (&other, "127.0.0.1", 2030, false),
        ] {
            let now_s = date_time_ymd(year, 6, 1).unix_timestamp().unsigned_abs();
            let now = UnixTime::since_unix_epoch(Duration::from_secs(now_s));
            let verdict = verifier.verify_server_cert(shown.der(), &[], &name.try_into().unwrap(), &[], now);
            assert_eq!(verdict.is_ok(), is_trusted, "{name} in {year}: {verdict:?}");
        }
        assert!(builder(Some(&given.pem()), true).unwrap().build().is_ok());
        assert!(builder(Some("no PEM"), true).is_err());
    }
}
