//! TLS for the API ports. Certificates are replaced while the server runs, when their files change or on request.
//!
//! If a reload fails, the old certificate stays in use. Open connections keep the certificate that
//! they began with.
//!
//! The files are polled and compared by content. inotify and times of change would miss a swapped symbolic link, as
//! Kubernetes and certbot renew, or a change on a network file system.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use holdfast_objects::server::CertificateValidity;
use holdfast_text::text_file;
use parking_lot::RwLock;
use rustls::client::verify_server_name;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::task::{JoinSet, spawn_blocking};
use tokio_rustls::TlsAcceptor;
use tracing::{info, warn};

use super::TlsFiles;

/// The maximum size of a PEM file. A longer file is not a certificate chain or a key.
const PEM_BYTES_MAX: u64 = 1 << 20;
/// How often certificate files are polled. Reading two small cached files costs an idle node next to nothing.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Changed certificate files must be stable for this long, because a renewal writes one after the other.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// Marks of an encrypted key, in PKCS #8 (RFC 7468 §11) and in OpenSSL's older form (RFC 1421 §4.6.1.1).
const ENCRYPTION_MARKS: [&str; 2] = ["BEGIN ENCRYPTED PRIVATE KEY", "Proc-Type: 4,ENCRYPTED"];

/// Why a certificate could not be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TlsError {
    /// A file could not be read as PEM.
    #[error("cannot read {}: {reason}", .path.display())]
    Read {
        /// The file that could not be read.
        path: PathBuf,
        /// Why the file could not be read.
        reason: String,
    },
    /// The file contains no certificate.
    #[error("{} contains no certificate", .path.display())]
    NoCertificate {
        /// The certificate file.
        path: PathBuf,
    },
    /// The key is protected by a password.
    #[error("the key in {} is encrypted, and Holdfast takes no password for it", .path.display())]
    EncryptedKey {
        /// The key file.
        path: PathBuf,
    },
    /// The first certificate of the file is not valid DER.
    #[error("the certificate in {} is damaged", .path.display())]
    DamagedCertificate {
        /// The certificate file.
        path: PathBuf,
    },
    /// The key belongs to a certificate of the file, but not to the first.
    #[error("the server's own certificate is not the first in {}", .path.display())]
    ChainOrder {
        /// The certificate file.
        path: PathBuf,
    },
    /// The key is damaged, or has a type or size that the TLS library refuses.
    #[error("the key in {} is not RSA of 2048 to 8192 bits, ECDSA on P-256, P-384 or P-521, or Ed25519", .path.display())]
    UnsupportedKey {
        /// The key file.
        path: PathBuf,
    },
    /// Certificate and key do not match.
    #[error("certificate and key cannot be used: {reason}")]
    Unusable {
        /// The TLS library's error.
        reason: String,
    },
}

impl TlsError {
    /// What the operator should do about this error.
    #[must_use]
    pub const fn advice(&self) -> &'static str {
        match self {
            Self::Read { .. } => "use a PEM file that this process's user can read",
            Self::NoCertificate { .. } => {
                "use a PEM file with a BEGIN CERTIFICATE line; `openssl x509 -inform der -in CERT` converts a binary one"
            }
            Self::DamagedCertificate { .. } => {
                "copy the file again, and check it with `openssl x509 -in CERT -noout -text`"
            }
            Self::ChainOrder { .. } => "put the server's certificate first, as with `cat SERVER.crt AUTHORITY.crt`",
            Self::UnsupportedKey { .. } => {
                "make a key with `openssl genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:3072`, and a certificate for it"
            }
            Self::EncryptedKey { .. } => {
                "decrypt it with `openssl pkey -in KEY -out PLAIN`, put the result in its place, and let only this \
                 process's user read that"
            }
            Self::Unusable { .. } => {
                "check that the certificate and the key belong together: `openssl x509 -in CERT -noout -pubkey` and \
                 `openssl pkey -in KEY -pubout` must print the same"
            }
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

/// Reloads certificates and keys from their files.
#[derive(Clone, Debug)]
pub struct TlsReloader {
    first: Arc<KeyPair>,
    /// Further certificates, for host names that the first one does not cover.
    further: Vec<Arc<KeyPair>>,
}

/// A certificate with its key, as last read without an error.
#[derive(Debug)]
struct KeyPair {
    files: TlsFiles,
    current: RwLock<Arc<CertifiedKey>>,
}

/// The contents of a certificate file and its key file. It has no `Debug`, which would show the key.
#[derive(PartialEq, Eq)]
struct PemTexts {
    certificate: Vec<u8>,
    key: Vec<u8>,
}

impl ResolvesServerCert for TlsReloader {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let name = hello.server_name().filter(|_| !self.further.is_empty());
        let name = name.and_then(|name| ServerName::try_from(name).ok());
        let covering = name.and_then(|name| self.pairs().map(|pair| pair.current()).find(|key| covers(key, &name)));
        Some(covering.unwrap_or_else(|| self.first.current()))
    }
}

impl TlsReloader {
    /// Reads certificate and key at startup.
    ///
    /// # Errors
    /// When a file cannot be read, or certificate and key do not match.
    pub fn load(files: TlsFiles) -> Result<Self, TlsError> {
        Ok(Self {
            first: KeyPair::load(files)?,
            further: Vec::new(),
        })
    }

    /// Adds certificates that clients choose by the server's name (RFC 6066 §3). An unusable one costs only its own names.
    pub(crate) fn with_further(mut self, further: &[TlsFiles]) -> Self {
        for files in further {
            match KeyPair::load(files.clone()) {
                Ok(pair) => self.further.push(pair),
                Err(error) => warn!(
                    file = %files.certificate.display(), advice = error.advice(),
                    "this certificate is not served until it is corrected and the server restarts: {error}"
                ),
            }
        }
        self
    }

    /// Reads all files again, for new connections.
    ///
    /// # Errors
    /// When a file cannot be read, or certificate and key do not match. That pair's old certificate stays
    /// in use.
    pub fn reload(&self) -> Result<(), TlsError> {
        let mut outcome = Ok(());
        for pair in self.pairs() {
            let reloaded = read(&pair.files).and_then(|texts| pair.replace(&texts));
            outcome = outcome.and(reloaded.map(drop));
        }
        outcome
    }

    /// Starts the tasks that reload each pair when its files change. They end when the result is dropped.
    pub(crate) fn follow_files(&self) -> JoinSet<()> {
        self.pairs().map(|pair| Arc::clone(pair).follow_files()).collect()
    }

    /// The validity period of the first certificate.
    pub(crate) fn validity(&self) -> Option<CertificateValidity> {
        CertificateValidity::of(self.first.current().cert.first()?)
    }

    /// Whether a client that asks for this host gets a certificate that names it.
    pub(crate) fn covers(&self, host: &str) -> bool {
        ServerName::try_from(host).is_ok_and(|name| self.pairs().any(|pair| covers(&pair.current(), &name)))
    }

    fn pairs(&self) -> impl Iterator<Item = &Arc<KeyPair>> {
        std::iter::once(&self.first).chain(&self.further)
    }

    pub(crate) fn acceptor(&self, alpn: Alpn) -> Result<Acceptor, TlsError> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let builder = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| TlsError::Unusable {
                reason: error.to_string(),
            })?;
        let resolver: Arc<dyn ResolvesServerCert> = Arc::new(self.clone());
        let mut config = builder.with_no_client_auth().with_cert_resolver(resolver);
        config.alpn_protocols = match alpn {
            Alpn::Http1 => vec![b"http/1.1".to_vec()],
            Alpn::Http2 => vec![b"h2".to_vec(), b"http/1.1".to_vec()],
        };
        // TLS session tickets let clients resume sessions that the server does not store.
        if let Ok(ticketer) = aws_lc_rs::Ticketer::new() {
            config.ticketer = ticketer;
        }
        Ok(Acceptor(TlsAcceptor::from(Arc::new(config))))
    }
}

impl KeyPair {
    fn load(files: TlsFiles) -> Result<Arc<Self>, TlsError> {
        let current = RwLock::new(parse(&files, &read(&files)?)?);
        Ok(Arc::new(Self { files, current }))
    }

    fn current(&self) -> Arc<CertifiedKey> {
        Arc::clone(&self.current.read())
    }

    /// Replaces the certificate and key, and returns whether the certificate has changed.
    fn replace(&self, texts: &PemTexts) -> Result<bool, TlsError> {
        let new = parse(&self.files, texts)?;
        let old = std::mem::replace(&mut *self.current.write(), Arc::clone(&new));
        Ok(old.cert != new.cert)
    }

    /// Reloads the pair whenever its files change. Each content is tried once, so a bad pair is logged once.
    async fn follow_files(self: Arc<Self>) {
        let mut tried = None;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let texts = self.read_aside().await;
            if texts == tried {
                continue;
            }
            tokio::time::sleep(SETTLE_TIME).await;
            if self.read_aside().await != texts {
                continue;
            }
            let file = self.files.certificate.display();
            let replace = |read: &Result<PemTexts, TlsError>| self.replace(read.as_ref().map_err(TlsError::clone)?);
            match texts.as_ref().map(replace) {
                Some(Ok(true)) => info!(%file, "the certificate was renewed; new connections use it"),
                Some(Err(error)) => warn!(
                    %file, advice = error.advice(),
                    "the files have changed, but the old certificate stays in use: {error}"
                ),
                Some(Ok(false)) | None => {}
            }
            tried = texts;
        }
    }

    /// Reads the PEM files on a blocking thread, as the file system may hang. `None` while the runtime shuts down.
    async fn read_aside(&self) -> Option<Result<PemTexts, TlsError>> {
        let files = self.files.clone();
        spawn_blocking(move || read(&files)).await.ok()
    }
}

fn covers(key: &CertifiedKey, name: &ServerName<'_>) -> bool {
    let parsed = key.end_entity_cert().and_then(ParsedCertificate::try_from);
    parsed.and_then(|parsed| verify_server_name(&parsed, name)).is_ok()
}

fn unreadable(path: &Path, error: &dyn std::error::Error) -> TlsError {
    TlsError::Read {
        path: path.to_owned(),
        reason: error.to_string(),
    }
}

fn read(files: &TlsFiles) -> Result<PemTexts, TlsError> {
    let pem = |path: &Path| text_file::read_or_raw(path, PEM_BYTES_MAX).map_err(|error| unreadable(path, &error));
    Ok(PemTexts {
        certificate: pem(&files.certificate)?,
        key: pem(&files.key)?,
    })
}

fn parse(files: &TlsFiles, texts: &PemTexts) -> Result<Arc<CertifiedKey>, TlsError> {
    let key = PrivateKeyDer::from_pem_slice(&texts.key);
    let is_in_key = |mark: &&str| String::from_utf8_lossy(&texts.key).contains(mark);
    if key.is_err() && ENCRYPTION_MARKS.iter().any(is_in_key) {
        return Err(TlsError::EncryptedKey {
            path: files.key.clone(),
        });
    }
    let chain: Vec<CertificateDer<'static>> = CertificateDer::pem_slice_iter(&texts.certificate)
        .collect::<Result<_, _>>()
        .map_err(|error| unreadable(&files.certificate, &error))?;
    if chain.is_empty() {
        return Err(TlsError::NoCertificate {
            path: files.certificate.clone(),
        });
    }
    let key = key.map_err(|error| unreadable(&files.key, &error))?;
    let key = aws_lc_rs::default_provider().key_provider.load_private_key(key);
    let key = key.map_err(|_| TlsError::UnsupportedKey {
        path: files.key.clone(),
    })?;
    let certified = CertifiedKey::new(chain, key);
    check_pair(&certified, &files.certificate)?;
    Ok(Arc::new(certified))
}

/// Checks that the first certificate has the key's public half. rustls's own check needs a certificate that it would
/// accept as a client, but a server only sends the bytes, and OpenSSL's clients also accept one of version 1.
fn check_pair(pair: &CertifiedKey, path: &Path) -> Result<(), TlsError> {
    let Err(refusal) = pair.keys_match() else { return Ok(()) };
    let Some(public) = pair.key.public_key() else {
        return Ok(());
    };
    let has_key = |certificate: &CertificateDer<'_>| certificate.windows(public.len()).any(|part| *part == *public);
    let path = path.to_owned();
    if pair
        .cert
        .first()
        .and_then(|first| CertificateValidity::of(first))
        .is_none()
    {
        return Err(TlsError::DamagedCertificate { path });
    }
    match pair.cert.iter().position(has_key) {
        Some(0) => {
            warn!(
                file = %path.display(), cause = %refusal,
                advice = "issue it again with its host names: `openssl x509 -req -extfile <(echo subjectAltName=DNS:HOST)`",
                "this certificate is served, but Holdfast's commands and other strict clients refuse it, because it has \
                 version 1 or an unusual extension"
            );
            Ok(())
        }
        Some(_) => Err(TlsError::ChainOrder { path }),
        None => Err(TlsError::Unusable {
            reason: "the certificate was issued for another key".to_owned(),
        }),
    }
}
