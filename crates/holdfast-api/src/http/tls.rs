//! TLS for the API ports. The certificate can be replaced while the server runs.
//!
//! If a reload fails, the old certificate stays in use. Open connections keep the certificate that
//! they began with.

use std::path::PathBuf;
use std::sync::Arc;

use holdfast_objects::server::CertificateValidity;
use holdfast_text::text_file;
use parking_lot::RwLock;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio_rustls::TlsAcceptor;

use super::TlsFiles;

/// A longer file is not a certificate chain or a key.
const PEM_BYTES_MAX: u64 = 1 << 20;

/// Why a certificate could not be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file could not be read as PEM.
    #[error("cannot read {}: {reason}", .path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// The file contains no certificate.
    #[error("{} contains no certificate", .path.display())]
    NoCertificate {
        /// The file.
        path: PathBuf,
    },
    /// Certificate and key do not match, or the key has an unknown type.
    #[error("certificate and key cannot be used: {reason}")]
    Unusable {
        /// The cause.
        reason: String,
    },
}

impl TlsError {
    /// What the operator should do.
    #[must_use]
    pub const fn advice(&self) -> &'static str {
        match self {
            Self::Read { .. } => "use a PEM file that this process's user can read",
            Self::NoCertificate { .. } => "use a PEM file with a BEGIN CERTIFICATE line",
            Self::Unusable { .. } => "check that the certificate and the key belong together",
        }
    }
}

/// Protocols that a port offers in the handshake.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Alpn {
    Http1,
    Http2,
}

/// Performs TLS handshakes.
#[derive(Clone)]
pub(crate) struct Acceptor(TlsAcceptor);

impl Acceptor {
    pub(crate) fn accept(&self, stream: tokio::net::TcpStream) -> tokio_rustls::Accept<tokio::net::TcpStream> {
        self.0.accept(stream)
    }
}

/// Reloads certificate and key from their files.
#[derive(Clone, Debug)]
pub struct TlsReloader {
    files: Arc<TlsFiles>,
    current: Arc<Current>,
}

#[derive(Debug)]
struct Current(RwLock<Arc<CertifiedKey>>);

impl ResolvesServerCert for Current {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.read()))
    }
}

impl TlsReloader {
    /// Reads certificate and key at startup.
    ///
    /// # Errors
    /// When a file cannot be read, or certificate and key do not match.
    pub fn load(files: TlsFiles) -> Result<Self, TlsError> {
        let key = read(&files)?;
        Ok(Self {
            files: Arc::new(files),
            current: Arc::new(Current(RwLock::new(key))),
        })
    }

    /// Reads both files again, for new connections.
    ///
    /// # Errors
    /// When a file cannot be read, or certificate and key do not match. The old certificate stays
    /// in use.
    pub fn reload(&self) -> Result<(), TlsError> {
        let key = read(&self.files)?;
        *self.current.0.write() = key;
        Ok(())
    }

    /// When the certificate in use is valid.
    pub(crate) fn validity(&self) -> Option<CertificateValidity> {
        let current = self.current.0.read();
        CertificateValidity::of(current.cert.first()?)
    }

    pub(crate) fn acceptor(&self, alpn: Alpn) -> Result<Acceptor, TlsError> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let builder = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| TlsError::Unusable {
                reason: error.to_string(),
            })?;
        let resolver: Arc<dyn ResolvesServerCert> = Arc::<Current>::clone(&self.current);
        let mut config = builder.with_no_client_auth().with_cert_resolver(resolver);
        config.alpn_protocols = match alpn {
            Alpn::Http1 => vec![b"http/1.1".to_vec()],
            Alpn::Http2 => vec![b"h2".to_vec(), b"http/1.1".to_vec()],
        };
        // With tickets, clients can resume sessions that the server does not store.
        if let Ok(ticketer) = aws_lc_rs::Ticketer::new() {
            config.ticketer = ticketer;
        }
        Ok(Acceptor(TlsAcceptor::from(Arc::new(config))))
    }
}

fn read(files: &TlsFiles) -> Result<Arc<CertifiedKey>, TlsError> {
    let unreadable = |path: &PathBuf, error: &dyn std::error::Error| TlsError::Read {
        path: path.clone(),
        reason: error.to_string(),
    };
    let pem = |path: &PathBuf| text_file::read_or_raw(path, PEM_BYTES_MAX).map_err(|error| unreadable(path, &error));
    let chain: Vec<CertificateDer<'static>> = CertificateDer::pem_slice_iter(&pem(&files.certificate)?)
        .collect::<Result<_, _>>()
        .map_err(|error| unreadable(&files.certificate, &error))?;
    if chain.is_empty() {
        return Err(TlsError::NoCertificate {
            path: files.certificate.clone(),
        });
    }
    let key = PrivateKeyDer::from_pem_slice(&pem(&files.key)?).map_err(|error| unreadable(&files.key, &error))?;
    let certified = CertifiedKey::from_der(chain, key, &aws_lc_rs::default_provider());
    certified.map(Arc::new).map_err(|error| TlsError::Unusable {
        reason: error.to_string(),
    })
}
