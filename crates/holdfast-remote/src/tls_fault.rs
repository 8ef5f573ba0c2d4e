//! Finds out from the types in a chain of errors why a TLS handshake failed.

use std::error::Error;
use std::io;

use rustls::{AlertDescription, CertificateError, InvalidMessage};

/// The failures of a TLS handshake for which a client has advice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TlsFault {
    /// The port speaks another protocol, such as plain HTTP.
    NotTls,
    Expired,
    /// The certificate is for another host name.
    OtherName,
    /// Any other failure of certificate validation, such as an unknown issuer.
    Untrusted,
}

impl TlsFault {
    /// Finds the TLS failure in a chain of errors. Returns `None` if the error has another cause.
    pub fn of(error: &(dyn Error + 'static)) -> Option<Self> {
        let mut causes = std::iter::successors(Some(error), |error| cause_of(*error));
        match causes.find_map(|cause| cause.downcast_ref::<rustls::Error>())? {
            rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => Some(Self::NotTls),
            rustls::Error::InvalidCertificate(fault) => Some(match fault {
                CertificateError::Expired | CertificateError::ExpiredContext { .. } => Self::Expired,
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => Self::OtherName,
                _ => Self::Untrusted,
            }),
            rustls::Error::NoCertificatesPresented
            | rustls::Error::AlertReceived(AlertDescription::BadCertificate | AlertDescription::CertificateRequired) => {
                Some(Self::Untrusted)
            }
            _ => None,
        }
    }
}

/// The next error in a chain. Unlike `source`, it does not skip the error that an `io::Error` wraps, which is where
/// tokio-rustls puts the error of rustls.
fn cause_of<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(wrapped) => Some(wrapped),
        None => error.source(),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;
    use crate::http_client;

    #[test]
    fn what_is_wrong_with_a_certificate_is_told_apart() {
        for (fault, expected) in [
            (CertificateError::Expired, TlsFault::Expired),
            (CertificateError::NotValidForName, TlsFault::OtherName),
            (CertificateError::UnknownIssuer, TlsFault::Untrusted),
        ] {
            let wrapped = io::Error::new(io::ErrorKind::InvalidData, rustls::Error::InvalidCertificate(fault));
            assert_eq!(TlsFault::of(&io::Error::other(wrapped)), Some(expected));
        }
        assert_eq!(TlsFault::of(&io::Error::from(io::ErrorKind::ConnectionRefused)), None);
    }

    /// An update of reqwest or hyper could wrap the error of rustls in a way that hides its type.
    #[tokio::test]
    async fn the_fault_is_found_in_the_error_of_a_real_request() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("https://{}/", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            stream.read_exact(&mut [0]).unwrap();
            stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").unwrap();
            // Closing with unread bytes would reset the connection before the client has read the answer.
            let _ = io::copy(&mut stream, &mut io::sink());
        });
        let client = http_client::builder(None, false).unwrap().build().unwrap();
        let error = client.get(url).send().await.unwrap_err();
        assert_eq!(TlsFault::of(&error), Some(TlsFault::NotTls), "{error:?}");
    }
}
