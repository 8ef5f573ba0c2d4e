//! HTTP requests that a server makes itself. They go only where an operator has pointed: through no
//! proxy, and after no redirect.

use std::error::Error;

use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, ClientBuilder};

/// `ca` is the only authority to trust, in PEM.
pub(crate) fn builder(ca: Option<&str>, needs_tls: bool) -> Result<ClientBuilder, String> {
    let builder = Client::builder()
        .no_proxy()
        .redirect(Policy::none())
        .user_agent(concat!("holdfast/", env!("CARGO_PKG_VERSION")));
    match ca.map(|pem| Certificate::from_pem_bundle(pem.as_bytes())) {
        Some(Ok(certificates)) if !certificates.is_empty() => Ok(builder.tls_certs_only(certificates)),
        Some(_) => Err("its CA is no certificate in PEM".to_owned()),
        None if needs_tls => Ok(builder),
        // Plain HTTP works without the system's certificates.
        None => Ok(builder.tls_certs_only([])),
    }
}

pub(crate) fn with_cause(error: reqwest::Error) -> String {
    let cause = std::iter::successors(error.source(), |cause| (*cause).source()).last();
    cause.map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"))
}
